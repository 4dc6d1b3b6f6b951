//! The parts of a build that are special to Go: its caches, its options and the names of its packages.

use std::{collections::BTreeMap, path::Path, process::Command};

use machine::native::Confined;

use serde::Deserialize;

use super::{Build, Call, RECORD, failure};
use crate::{run::workloads::test::compile_error::BuildError, runners::Part, spec::test::Surroundings};

/// The options of a test program that name its output files. Some of them point into Go's work directory, which no
/// longer exists in a run. A run keeps no file, so it goes without all of them.
const OUTPUTS: [&str; 8] = [
    "-test.blockprofile",
    "-test.coverprofile",
    "-test.cpuprofile",
    "-test.gocoverdir",
    "-test.memprofile",
    "-test.mutexprofile",
    "-test.outputdir",
    "-test.trace",
];

/// Asks Go for its caches, and lets the build write to them.
pub fn add_caches(build: &Build<'_>, limits: &mut Confined) -> Result<(), BuildError> {
    let mut command = build.tool();
    // Another toolchain has the same caches, and could not be downloaded yet.
    command.args(["env", "GOCACHE", "GOMODCACHE", "GOPATH"]).env("GOTOOLCHAIN", "local");
    let finished = limits.run(&command)?;
    let lines: Vec<&str> = finished.output.lines().filter(|_| finished.is_success).collect();
    let [objects, modules, paths] = lines[..] else { return Err(failure(&finished)) };
    let checksums = Path::new(paths.split(':').next().unwrap_or_default()).join("pkg/sumdb");
    let caches = [Path::new(objects), Path::new(modules), &checksums].into_iter().filter(|path| path.is_absolute());
    // Go itself reports a cache that it needs and cannot create.
    limits.writable.extend(caches.filter_map(|path| super::created(path).ok()));
    Ok(())
}

/// Whether an argument of a test program names an output file.
pub fn is_output(argument: &str) -> bool {
    argument.split_once('=').is_some_and(|(option, _)| OUTPUTS.contains(&option))
}

/// A line of `go test -json`.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Event {
    #[serde(default)]
    package: String,
    #[serde(default)]
    output: String,
}

/// Adds `test` with the user's arguments, and with the recorder in the place of their `-exec`.
pub fn add_arguments(build: &Build<'_>, command: &mut Command) {
    let mut words = build.test.words[build.at + 1..].iter().map(String::as_str).peekable();
    command.arg("test");
    // Go accepts this option only as the first one.
    if let Some(first) =
        words.next_if(|word| word.split('=').next().is_some_and(|it| it.trim_start_matches('-') == "C"))
    {
        command.arg(first).args(words.next_if(|_| !first.contains('=')));
    }
    command.args(["-exec", RECORD]).args((build.test.surroundings != Surroundings::Released).then_some("-json"));
    while let Some(word) = words.next() {
        match word.split_once('=').map_or(word, |(option, _)| option) {
            "-args" | "--" => _ = command.arg(word).args(words.by_ref()),
            "-exec" | "--exec" => _ = words.next_if(|_| !word.contains('=')),
            _ => _ = command.arg(word),
        }
    }
}

/// Returns a part for each test program. `output` is that of the build.
pub fn parts(build: &Build<'_>, calls: Vec<Call>, output: &str) -> Vec<Part> {
    let events = output.lines().filter_map(|line| serde_json::from_str::<Event>(line).ok());
    let package = |event: Event| Some((event.output.strip_prefix(RECORD)?.trim().to_owned(), event.package));
    let packages: BTreeMap<String, String> = events.filter_map(package).collect();
    let part = |mut call: Call| {
        let wrapper = flag(build, "exec").unwrap_or_default();
        call.words.splice(..0, compose::words::split(&wrapper).unwrap_or_default());
        let name = call.record.file_name().and_then(|name| packages.get(name.to_str()?));
        build.part(name.unwrap_or(&call.directory).clone(), &call, true)
    };
    calls.into_iter().map(part).collect()
}

/// The most packages that the user's command tests at the same time.
pub fn parallel_max(build: &Build<'_>) -> u64 {
    flag(build, "p").and_then(|value| value.parse().ok()).unwrap_or(u64::MAX).max(1)
}

/// Returns the value of an option, from the command or else from `GOFLAGS`.
fn flag(build: &Build<'_>, name: &str) -> Option<String> {
    let defaults = build.variable("GOFLAGS").unwrap_or_default();
    let words = Vec::from_iter(defaults.split_whitespace().chain(build.options()));
    let value = |at: usize| match words[at].strip_prefix('-')?.trim_start_matches('-').strip_prefix(name)? {
        "" => words.get(at + 1).copied(),
        rest => rest.strip_prefix('='),
    };
    (0..words.len()).rev().find_map(value).map(str::to_owned)
}

/// Returns the output of a build as it would be without `-json`.
pub fn as_text(output: &str) -> String {
    let text =
        |line: &str| serde_json::from_str::<Event>(line).map_or_else(|_| format!("{line}\n"), |event| event.output);
    output.lines().map(text).collect()
}
