//! Finds the inherited variables on which the failure of a user's test may depend.
//!
//! A plan does not store their values, and most of them differ harmlessly between hosts. Reading a variable is no
//! system call, so Reenact looks for its name in the project's source files and C programs that the run used. It also
//! knows the variables that pass options to the test's runner.

use std::{fs, path::Path};

use harness::{Outcome, event::wildcard, evidence::Term};
use machine::HERE;

use crate::{
    run::used::{RunNotes, host_path},
    spec::{SystemFile, terms::Need},
};

/// A larger file is assumed not to be source code.
const SOURCE_BYTES_MAX: u64 = 1 << 20;

/// A program contains shorter names by chance.
const C_STRING_BYTES_MIN: usize = 4;

/// These directories hold other people's code, which mentions many variables.
const FOREIGN_DIRECTORIES: [&str; 5] = [".git", "node_modules", "site-packages", "target", "vendor"];

/// For the programs that may run a test, the patterns for the variables that change what they build or run.
const OPTION_VARIABLES: [(&[&str], &[&str]); 6] = [
    (&["go"], &["GOFLAGS", "GOWORK", "CGO_*", "CC", "CXX"]),
    (&["cargo"], &["*RUSTFLAGS", "RUSTDOCFLAGS", "RUSTC", "CARGO_PROFILE_*", "CC", "CXX", "CFLAGS", "CXXFLAGS"]),
    (&["pytest"], &["PYTEST_ADDOPTS"]),
    (&["node", "npm", "npx"], &["NODE_OPTIONS"]),
    (&["java", "mvn", "gradle"], &["JAVA_TOOL_OPTIONS", "*_JAVA_OPTIONS"]),
    (&["make"], &["CC", "CXX", "CFLAGS", "CXXFLAGS", "CPPFLAGS", "LDFLAGS"]),
];

/// Returns a need for each variable that the failing test inherited, and that its runner or its source code reads.
pub fn needs(system: &SystemFile, result: &Outcome) -> Vec<Term> {
    let Some(shell) = system.shell() else { return Vec::new() };
    let mut unmentioned = shell.setting_outlines();
    let words = system.test.iter().flat_map(|test| &test.command_words);
    let runs = |program: &&str| words.clone().any(|word| Path::new(word).ends_with(program));
    let patterns = OPTION_VARIABLES.iter().filter(|(programs, _)| programs.iter().any(runs)).flat_map(|(_, it)| *it);
    let is_option = |name: &str| patterns.clone().any(|pattern| wildcard::matches(pattern, name));
    let options = unmentioned.extract_if(.., |(name, _)| is_option(name));
    let mut needs: Vec<Term> = options.map(|(name, outline)| Need::Variable.with(&[&name, &outline])).collect();
    let mut search = |text: &str| {
        let mentioned = unmentioned.extract_if(.., |(name, _)| mentions(text, name));
        needs.extend(mentioned.map(|(name, outline)| Need::Variable.with(&[&name, &outline])));
    };
    for name in RunNotes::from_result(result).used {
        if name.starts_with(HERE) && !name.split('/').any(|part| FOREIGN_DIRECTORIES.contains(&part)) {
            read_sources(&host_path(system, &name), &mut search);
        }
    }
    needs
}

/// Passes the text of a file to `search`. The path may end in `*.ext` or `**`, as in a plan's list of used files.
fn read_sources(path: &Path, search: &mut dyn FnMut(&str)) {
    let is_tree = path.ends_with("**");
    if let Some(directory) = path.parent().filter(|_| is_tree || path.file_stem().is_some_and(|stem| stem == "*")) {
        for entry in fs::read_dir(directory).into_iter().flatten().flatten() {
            let child = entry.path();
            if !entry.file_type().is_ok_and(|kind| kind.is_dir()) {
                if is_tree || child.extension() == path.extension() {
                    read_source(&child, search);
                }
            } else if is_tree && !FOREIGN_DIRECTORIES.iter().any(|name| child.ends_with(name)) {
                read_sources(&child.join("**"), search);
            }
        }
    } else {
        read_source(path, search);
    }
}

fn read_source(path: &Path, search: &mut dyn FnMut(&str)) {
    if path.metadata().is_ok_and(|file| file.is_file() && file.len() <= SOURCE_BYTES_MAX)
        && let Ok(bytes) = fs::read(path)
    {
        search(&String::from_utf8_lossy(&bytes));
    }
}

/// Whether `text` has the name as code would read it: in quotes, as a C string in a program, or as in `$NAME`,
/// `${NAME}` and `env.NAME`.
fn mentions(text: &str, name: &str) -> bool {
    text.match_indices(name).any(|(start, _)| {
        let (before, after) = (&text[..start], &text[start + name.len()..]);
        let is_c_string = name.len() >= C_STRING_BYTES_MIN && before.ends_with('\0') && after.starts_with('\0');
        let has_prefix = ["\"", "'", "$", "${", "env."].iter().any(|prefix| before.ends_with(prefix));
        is_c_string || (has_prefix && !after.starts_with(|c: char| c.is_alphanumeric() || c == '_'))
    })
}
