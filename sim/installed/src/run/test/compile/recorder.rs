//! The recorder: a shell script that `go test` and `cargo test` call instead of running each test program.
//!
//! For each call, it saves the working directory, the arguments and the environment. This module installs the script
//! and reads these records, from which a build derives the commands for the simulated runs.

use std::{
    collections::BTreeMap,
    fs::{self, File},
    os::unix::fs::PermissionsExt as _,
    path::{Path, PathBuf},
    process::Command,
    time::SystemTime,
};

use machine::native::Confined;
use xxhash_rust::xxh3::xxh3_128;

use super::{Build, go};
use crate::{
    run::{
        state::{IoError, WithPath as _},
        workloads::test::compile_error::BuildError,
    },
    runners::BuildTool,
    spec::test,
};

/// The file name of the script that records the calls of test programs. The build tools find it in their `PATH`.
pub const RECORDER_NAME: &str = "reenact-record";

/// The script that a build tool calls instead of a test program. It creates a new record directory with these files:
///
/// * `call`: the working directory and the arguments, each terminated by NUL.
/// * `program`: a link to or a copy of a Go test program, because Go deletes the original afterwards.
/// * `libtest`: an empty file that exists only if the program uses Rust's default test harness.
///
/// The environment includes the user's secrets, so it goes to a file in [`Confined::MEMORY`] that is named after the
/// record. Finally, the script prints its own name and the record's, which Go reports as the output of the package.
const RECORDER_SCRIPT: &str = r#"#!/bin/sh
set -e
record=$(mktemp -d "${0%/*}/calls/XXXXXX")
env -0 >"@MEMORY@/${record##*/}"
printf '%s\0' "$(pwd -P)" "$@" >"$record/call"
case $1 in *.test) ln "$1" "$record/program" 2>&- || cp "$1" "$record/program" ;; esac
! grep -qF RUST_TEST_TIME_UNIT "$1" || : >"$record/libtest"
echo "${0##*/} ${record##*/}"
"#;

/// The environment variables that are dropped from a recorded call of a test program, because the recorder's own shell
/// sets them, or because their values only make sense on the host.
const IGNORED_VARIABLES: [&str; 6] = ["PATH", "PWD", "OLDPWD", "SHLVL", "_", "GOCOVERDIR"];

/// Writes the recorder script to `directory`, and makes it executable. It saves its records in the subdirectory
/// `calls`, which the caller must create.
pub fn install(directory: &Path) -> Result<(), IoError> {
    let path = directory.join(RECORDER_NAME);
    fs::write(&path, RECORDER_SCRIPT.replace("@MEMORY@", Confined::MEMORY)).with_path(&path)?;
    fs::set_permissions(&path, fs::Permissions::from_mode(0o755)).with_path(&path)
}

/// Describes how `go test` or `cargo test` would have started one test program.
pub struct RecordedCall {
    /// The directory in which the recorder saved the call.
    pub record: PathBuf,
    pub working_directory: String,
    /// The environment variables that the build tool added for the program, as sorted `NAME=VALUE` strings.
    pub variables: Vec<String>,
    /// The program and its arguments.
    pub words: Vec<String>,
}

impl RecordedCall {
    /// Reads the call that the recorder saved in the directory `record`, and moves a Go test program to a permanent
    /// path.
    ///
    /// `tool_command` is the command that ran the build, and `environments` holds the environment of each call, by the
    /// name of its record.
    pub(super) fn read(
        build: &Build<'_>,
        record: PathBuf,
        tool_command: &Command,
        environments: &BTreeMap<PathBuf, String>,
    ) -> Result<Self, BuildError> {
        let call_file = record.join("call");
        let call_bytes = fs::read(&call_file).with_path(&call_file)?;
        let mut words = split_at_nul(&String::from_utf8_lossy(&call_bytes));
        let Some(environment) = record.file_name().and_then(|name| environments.get(Path::new(name))) else {
            return Err(BuildError::MissingVariables { record: record.display().to_string() });
        };

        let working_directory = words.remove(0);
        if build.tool == BuildTool::Go {
            let program = store_go_program(&build.output_directory, &record.join("program"), &words[0])?;
            words[0] = program.display().to_string();
            words.retain(|word| !go::names_output_file(word));
        }
        let variables = variables_added_by_tool(environment, tool_command);
        Ok(Self { record, working_directory, variables, words })
    }
}

/// Splits a list of NUL-terminated strings, as `env -0` prints it.
fn split_at_nul(text: &str) -> Vec<String> {
    text.split_terminator('\0').map(str::to_owned).collect()
}

/// Returns the variables that the build tool added to a test program's environment, as sorted `NAME=VALUE` strings.
///
/// `environment` is the program's whole environment, as `env -0` prints it. The variables that the tool merely passed
/// on, from this process or from `tool_command`, are left out.
fn variables_added_by_tool(environment: &str, tool_command: &Command) -> Vec<String> {
    // The recorded environment was converted to UTF-8 lossily, so convert these in the same way.
    let inherited: Vec<String> =
        std::env::vars_os().map(|(name, value)| format!("{}={}", name.display(), value.display())).collect();
    let is_added_by_tool = |variable: &String| {
        let (name, value) = variable.split_once('=').unwrap_or((variable, ""));
        let is_set_by_reenact =
            tool_command.get_envs().any(|(set_name, set_value)| set_name == name && set_value == Some(value.as_ref()));
        // If cargo also started Reenact, this process can have the same package variables. The test still needs them.
        let is_inherited = inherited.contains(variable) && !test::describes_cargo_package(name);
        !is_set_by_reenact && !is_inherited && !IGNORED_VARIABLES.contains(&name)
    };

    let mut variables: Vec<String> = split_at_nul(environment).into_iter().filter(is_added_by_tool).collect();
    variables.sort();
    variables
}

/// Moves a compiled Go test `program` to a subdirectory of `output_directory` that is named after the hash of its
/// contents, so that another build cannot overwrite it. It keeps the file name of `original_path`. Returns the new
/// path.
fn store_go_program(output_directory: &Path, program: &Path, original_path: &str) -> Result<PathBuf, IoError> {
    let contents = fs::read(program).with_path(program)?;
    let directory = output_directory.join(format!("{:032x}", xxh3_128(&contents)));
    fs::create_dir_all(&directory).with_path(&directory)?;

    let path = directory.join(Path::new(original_path).file_name().unwrap_or_default());
    if !path.exists() {
        fs::rename(program, &path).with_path(&path)?;
    }
    // Builds remove directories by age, so mark this one as recently used.
    File::open(&directory).and_then(|file| file.set_modified(SystemTime::now())).with_path(&directory)?;
    Ok(path)
}
