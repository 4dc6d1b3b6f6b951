//! The parts of compiling a test that are specific to Go: its caches, its options and the names of its packages.

use std::{collections::BTreeMap, path::Path, process::Command};

use machine::native::Confined;
use serde::Deserialize;

use super::{Build, RECORDER_NAME, RecordedCall, ensure_directory, tool_error};
use crate::{run::workloads::test::compile_error::BuildError, runners::TestPart};

/// The options of a Go test program that name its output files, such as profiles. They are all removed from a recorded
/// call: some point into Go's work directory, which is gone when a run starts, and a run keeps no files anyway.
const OUTPUT_FILE_OPTIONS: [&str; 8] = [
    "-test.blockprofile",
    "-test.coverprofile",
    "-test.cpuprofile",
    "-test.gocoverdir",
    "-test.memprofile",
    "-test.mutexprofile",
    "-test.outputdir",
    "-test.trace",
];

/// One line of the output of `go test -json`: some text that a package printed.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Event {
    #[serde(default)]
    package: String,
    #[serde(default)]
    output: String,
}

/// Asks `go env` for Go's build, module and checksum caches, and lets the build's `sandbox` write to them.
pub fn allow_cache_writes(build: &Build<'_>, sandbox: &mut Confined) -> Result<(), BuildError> {
    let mut command = build.tool_command();
    // The project may ask for another toolchain. That toolchain uses the same caches, but cannot be downloaded yet, so
    // ask the local one.
    command.args(["env", "GOCACHE", "GOMODCACHE", "GOPATH"]).env("GOTOOLCHAIN", "local");
    let finished = sandbox.run(&command)?;
    if !finished.is_success {
        return Err(tool_error(&finished));
    }
    let values: Vec<&str> = finished.output.lines().collect();
    let [build_cache, module_cache, go_path] = values[..] else { return Err(tool_error(&finished)) };

    let checksum_cache = Path::new(go_path.split(':').next().unwrap_or_default()).join("pkg/sumdb");
    for cache in [Path::new(build_cache), Path::new(module_cache), &checksum_cache] {
        // If a cache cannot be created and Go needs it, Go reports that itself.
        if cache.is_absolute()
            && let Ok(cache) = ensure_directory(cache)
        {
            sandbox.writable.push(cache);
        }
    }
    Ok(())
}

/// Whether an argument of a Go test program names an output file, as `-test.cpuprofile=cpu.out` does.
pub fn names_output_file(argument: &str) -> bool {
    argument.split_once('=').is_some_and(|(option, _)| OUTPUT_FILE_OPTIONS.contains(&option))
}

/// Appends `test` and the user's arguments to a `go` command. It adds `-exec` with Reenact's recorder script, so that
/// Go builds the test programs without running them. It removes the user's own `-exec`, which [`test_parts`] puts back
/// for the runs.
pub fn add_test_arguments(build: &Build<'_>, command: &mut Command) {
    let mut arguments = build.test.command_words[build.subcommand_index + 1..].iter().map(String::as_str).peekable();
    command.arg("test");
    // Go accepts `-C` only as the first option.
    if let Some(argument) = arguments.next_if(|argument| option_name(argument).trim_start_matches('-') == "C") {
        command.arg(argument);
        if !argument.contains('=') {
            command.args(arguments.next());
        }
    }
    command.args(["-exec", RECORDER_NAME, "-json"]);

    while let Some(argument) = arguments.next() {
        match option_name(argument) {
            "-args" | "--" => {
                // Everything that follows is meant for the test programs.
                command.arg(argument).args(arguments.by_ref());
            }
            "-exec" | "--exec" => {
                if !argument.contains('=') {
                    // Skip the option's value too.
                    arguments.next();
                }
            }
            _ => {
                command.arg(argument);
            }
        }
    }
}

/// Returns the part of a command-line argument before the first `=`, or all of it if there is none.
fn option_name(argument: &str) -> &str {
    argument.split_once('=').map_or(argument, |(name, _)| name)
}

/// Turns each recorded call of a Go test program into a part of the test, which a run can start on its own. Each part
/// is named after its package, which is looked up in `build_output`, the output of `go test -json`.
pub fn test_parts(build: &Build<'_>, calls: Vec<RecordedCall>, build_output: &str) -> Vec<TestPart> {
    // The recorder prints its own name and that of the record, and Go attributes this line to the package.
    let mut package_by_record = BTreeMap::new();
    for line in build_output.lines() {
        if let Ok(event) = serde_json::from_str::<Event>(line)
            && let Some(record_name) = event.output.strip_prefix(RECORDER_NAME)
        {
            package_by_record.insert(record_name.trim().to_owned(), event.package);
        }
    }

    let mut parts = Vec::new();
    for mut call in calls {
        let wrapper = flag_value(build, "exec").unwrap_or_default();
        call.words.splice(..0, compose::words::split(&wrapper).unwrap_or_default());
        let package = call.record.file_name().and_then(|name| package_by_record.get(name.to_str()?));
        let name = package.unwrap_or(&call.working_directory).clone();
        let has_cases = true;
        parts.push(build.test_part(name, &call, has_cases));
    }
    parts
}

/// Returns how many Go packages may be tested at the same time: the value of `-p`, or no limit without that flag.
pub fn parallel_max(build: &Build<'_>) -> u64 {
    flag_value(build, "p").and_then(|value| value.parse().ok()).unwrap_or(u64::MAX).max(1)
}

/// Returns the last value of a Go flag in the user's command, or else in `GOFLAGS`. `name` has no leading hyphens.
fn flag_value(build: &Build<'_>, name: &str) -> Option<String> {
    let default_flags = build.variable("GOFLAGS").unwrap_or_default();
    let words: Vec<&str> = default_flags.split_whitespace().chain(build.tool_words()).collect();
    let value_at = |index: usize| {
        let after_name = words[index].strip_prefix('-')?.trim_start_matches('-').strip_prefix(name)?;
        if after_name.is_empty() { words.get(index + 1).copied() } else { after_name.strip_prefix('=') }
    };
    (0..words.len()).rev().find_map(value_at).map(str::to_owned)
}

/// Converts the output of `go test -json` to what Go would have printed without `-json`. Lines that are not JSON are
/// kept as they are.
pub fn json_to_plain_output(output: &str) -> String {
    let plain_text = |line: &str| match serde_json::from_str::<Event>(line) {
        Ok(event) => event.output,
        Err(_) => format!("{line}\n"),
    };
    output.lines().map(plain_text).collect()
}
