//! Explains how a file disappeared, if a server's error says that it is missing.
//!
//! The cluster remembers the latest file removals on each machine. If an error mentions one of those files, the report
//! can say whether a program removed it, a power loss took it, or the disk was replaced.

use machine::cluster::{HostId, Removal, Remover};

use super::programs::{Owner, Programs};
use crate::{log_tail::display_line, run::state::RunState};

/// Lower-case phrases with which C, Go, Java, Python, Rust and shells say that a file does not exist.
const NOT_FOUND_PHRASES: [&str; 8] =
    ["no such file", "nosuchfile", "enoent", "not found", "notfound", "not exist", "doesn't exist", "missing"];

/// Returns a clause such as ``; `state` is missing because …``, to append to a node's `error` about a missing file. The
/// result is empty if the error mentions no file that was removed.
pub fn explanation(run: &RunState<'_>, programs: &Programs, node: usize, error: &str) -> String {
    let Some(Removal { path, at_ns, by, .. }) = find_removal(run, node, error) else { return String::new() };

    let faults_began_ns = run.faults_began_ns();
    let time = if faults_began_ns > 0 && at_ns >= faults_began_ns {
        let elapsed_ns = at_ns - faults_began_ns;
        format!("at {}.{:03}s", elapsed_ns / 1_000_000_000, elapsed_ns / 1_000_000 % 1_000)
    } else {
        "during the set-up".to_owned()
    };
    let cause = match by {
        Remover::Program(program, new_path) => {
            let actor = match program.and_then(|program| programs.owner(program)) {
                Some(Owner::Server(_)) => "the program",
                _ => "a command",
            };
            let action = match new_path {
                Some(new_path) => format!("renamed it to `{}`", display_line(&new_path)),
                None => "removed it".to_owned(),
            };
            format!("{actor} of `{}` {action} {time}", run.machine_name(node))
        }
        Remover::PowerLoss => format!("its name was not synced before the power loss {time}"),
        _ => format!("`{}` got another disk {time}", run.machine_name(node)),
    };
    format!("; `{}` is missing because {cause}", display_line(&path))
}

/// If a node's `error` says that something is missing, returns the latest removal of a file that the error mentions.
pub fn find_removal(run: &RunState<'_>, node: usize, error: &str) -> Option<Removal> {
    let lower = error.to_lowercase();
    if node >= run.system.nodes.len() || !NOT_FOUND_PHRASES.iter().any(|phrase| lower.contains(phrase)) {
        return None;
    }
    run.cluster.removals(node as HostId).into_iter().find(|removal| mentions_file(error, &removal.path))
}

/// Whether `error` mentions the file at `path`. The program may spell the path from another directory, so only the file
/// name and, if both have one, the parent directory's name must match.
pub fn mentions_file(error: &str, path: &str) -> bool {
    let matches_path = |word: &str| {
        // The word may end a sentence, or begin with `./`.
        let components = word.trim_end_matches('.').rsplit('/').take_while(|component| *component != ".");
        let mut pairs = components.zip(path.rsplit('/')).take(2).peekable();
        pairs.peek().is_some() && pairs.all(|(mentioned, actual)| mentioned == actual)
    };
    error.split(|c: char| c.is_whitespace() || "\"'`()[]{}<>=,;:\\".contains(c)).any(matches_path)
}

#[cfg(test)]
mod tests {
    use super::mentions_file;

    #[test]
    fn errors_are_matched_by_the_end_of_the_path() {
        for error in ["open /var/lib/db/wal/7.log: ENOENT", "'./7.log' is missing", "cannot find wal/7.log."] {
            assert!(mentions_file(error, "wal/7.log"), "{error}");
        }
        for error in ["open snap/7.log: ENOENT", "17.log is missing", "./ is missing"] {
            assert!(!mentions_file(error, "wal/7.log"), "{error}");
        }
    }
}
