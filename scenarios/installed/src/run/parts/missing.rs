//! Says who has removed a file that an error of a program calls missing.

use machine::cluster::{HostId, Removal, Remover};

use super::programs::{Owner, Programs};
use crate::{last_words::shown, run::core::Core};

/// The words with which C, Go, Java, Python, Rust and shells say that a file is missing.
const MISSING: [&str; 8] =
    ["no such file", "nosuchfile", "enoent", "not found", "notfound", "not exist", "doesn't exist", "missing"];

/// Returns a clause such as ``; `state` is missing because …`` for the error of a node, or else an empty text.
pub fn explanation(core: &Core<'_>, programs: &Programs, node: usize, error: &str) -> String {
    let Some(Removal { path, at_ns, by, .. }) = removal(core, node, error) else { return String::new() };
    let time = match at_ns.checked_sub(core.began_ns()).filter(|_| core.began_ns() > 0) {
        Some(since_ns) => format!("at {}.{:03}s", since_ns / 1_000_000_000, since_ns / 1_000_000 % 1_000),
        None => "during the set-up".to_owned(),
    };
    let cause = match by {
        Remover::Program(program, to) => {
            let who = match program.and_then(|program| programs.owner(program)) {
                Some(Owner::Server(_)) => "the program",
                _ => "a command",
            };
            let deed = to.as_ref().map_or("removed it".to_owned(), |to| format!("renamed it to `{}`", shown(to)));
            format!("{who} of `{}` {deed} {time}", core.name(node))
        }
        Remover::PowerLoss => format!("its name was not synced before the power loss {time}"),
        _ => format!("`{}` got another disk {time}", core.name(node)),
    };
    format!("; `{}` is missing because {cause}", shown(&path))
}

/// Returns the removal of the file that the error of a node calls missing, if it has such words and names one.
pub fn removal(core: &Core<'_>, node: usize, error: &str) -> Option<Removal> {
    let lower = error.to_lowercase();
    if node >= core.system.nodes.len() || !MISSING.iter().any(|words| lower.contains(words)) {
        return None;
    }
    core.cluster.removals(node as HostId).into_iter().find(|removal| names(error, &removal.path))
}

/// Whether an error names a file. Its path may begin elsewhere, so only the last directory must be the same.
fn names(error: &str, path: &str) -> bool {
    let is_path = |word: &str| {
        let parts = word.trim_end_matches('.').rsplit('/').take_while(|part| *part != ".");
        let mut pairs = parts.zip(path.rsplit('/')).take(2).peekable();
        pairs.peek().is_some() && pairs.all(|(one, other)| one == other)
    };
    error.split(|c: char| c.is_whitespace() || "\"'`()[]{}<>=,;:\\".contains(c)).any(is_path)
}

#[cfg(test)]
mod tests {
    use super::names;

    #[test]
    fn an_error_names_a_file_by_the_end_of_its_path() {
        for error in ["open /var/lib/db/wal/7.log: ENOENT", "'./7.log' is missing", "cannot find wal/7.log."] {
            assert!(names(error, "wal/7.log"), "{error}");
        }
        for error in ["open snap/7.log: ENOENT", "17.log is missing", "./ is missing"] {
            assert!(!names(error, "wal/7.log"), "{error}");
        }
    }
}
