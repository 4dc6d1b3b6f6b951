//! Notices that a binary is older than its sources, so that runs of it would say nothing about them.

use std::{
    collections::BTreeSet,
    fs, io,
    path::{Path, PathBuf},
    time::SystemTime,
};

use crate::run::TEST_PID_VARIABLE;

/// A `Cluster` lists the sources of the binary `NAME` in the file `NAME.sources`, one on each line. That file's time is
/// the latest one at which cargo has found the binary to be current.
const LIST_SUFFIX: &str = ".sources";

/// A binary that must be built again.
#[derive(Debug, thiserror::Error)]
#[error("{} is older than its source {}; {}", .binary.display(), .changed.display(), .remedy)]
pub struct StaleBinary {
    binary: PathBuf,
    changed: PathBuf,
    remedy: &'static str,
}

/// One rule of a dependency file of cargo or rustc.
#[derive(Debug)]
pub struct Rule {
    /// The built file.
    pub output: PathBuf,
    /// Its sources. A relative path starts at the workspace's root.
    pub sources: Vec<PathBuf>,
}

/// Returns the rules of a dependency file, which has lines such as `BINARY: SOURCE SOURCE`.
pub fn read_rules(file: &Path) -> Vec<Rule> {
    let text = fs::read_to_string(file).unwrap_or_default().replace("\\ ", "\0");
    let path = |word: &str| PathBuf::from(word.replace('\0', " "));
    let rules = text.lines().filter(|line| !line.starts_with('#')).filter_map(|line| line.split_once(": "));
    rules
        .map(|(output, sources)| Rule { output: path(output), sources: sources.split(' ').map(path).collect() })
        .collect()
}

/// Fails if a binary that cargo has built is older than a source in its dependency file.
pub fn require_current(binary: &Path) -> Result<(), StaleBinary> {
    let sources = read_rules(&binary.with_extension("d")).into_iter().take(1).flat_map(|rule| rule.sources);
    require_newer(binary, None, sources.filter(|source| source.is_absolute()), "build it again")
}

/// Lists the sources of a binary beside it. `checked` is a time up to which their changes did not affect it.
pub fn write_list(binary: &Path, sources: &[PathBuf], checked: SystemTime) -> io::Result<()> {
    let mut path = binary.as_os_str().to_owned();
    path.push(LIST_SUFFIX);
    let text: String = sources.iter().map(|source| format!("{}\n", source.display())).collect();
    if fs::read_to_string(&path).ok() != Some(text.clone()) {
        fs::write(&path, text)?;
    }
    fs::File::open(path)?.set_modified(checked)
}

/// Returns the names of the binaries in a directory that have a list of sources.
pub fn listed_binaries(directory: &Path) -> BTreeSet<String> {
    let names = fs::read_dir(directory).into_iter().flatten().flatten().map(|entry| entry.file_name());
    names.filter_map(|name| Some(name.to_str()?.strip_suffix(LIST_SUFFIX)?.to_owned())).collect()
}

/// Applies [`require_listed_current`] to each binary in a directory.
pub fn require_all_listed_current(directory: &Path) -> Result<(), StaleBinary> {
    listed_binaries(directory).iter().try_for_each(|name| require_listed_current(&directory.join(name)))
}

/// Fails if a binary is older than a source that [`write_list`] has listed, unless it is the test that runs this
/// command. Edits during a `cargo test` do not fail it.
pub fn require_listed_current(binary: &Path) -> Result<(), StaleBinary> {
    let test = std::env::var(TEST_PID_VARIABLE).ok().and_then(|pid| fs::read_link(format!("/proc/{pid}/exe")).ok());
    let Some(real) = binary.canonicalize().ok().filter(|real| Some(real) != test.as_ref()) else { return Ok(()) };
    let mut list = binary.as_os_str().to_owned();
    list.push(LIST_SUFFIX);
    let sources = fs::read_to_string(&list).unwrap_or_default();
    let checked = modified(list.as_ref()).filter(|time| *time > SystemTime::UNIX_EPOCH);
    // After a change of its dependencies, a test's binary has another name, which only the test itself knows.
    let remedy = if checked.is_some() { "run its test again" } else { "build it again" };
    require_newer(&real, checked, sources.lines().map(PathBuf::from), remedy)
}

fn require_newer(
    binary: &Path,
    checked: Option<SystemTime>,
    mut sources: impl Iterator<Item = PathBuf>,
    remedy: &'static str,
) -> Result<(), StaleBinary> {
    let Some(built) = modified(binary) else { return Ok(()) };
    let changed = sources.find(|source| modified(source) > Some(built).max(checked));
    changed.map_or(Ok(()), |changed| Err(StaleBinary { binary: binary.to_owned(), changed, remedy }))
}

/// Returns the time of a file's last change.
pub fn modified(path: &Path) -> Option<SystemTime> {
    path.metadata().ok().filter(fs::Metadata::is_file)?.modified().ok()
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn a_binary_is_stale_once_a_source_is_newer_than_it_and_than_the_last_check() {
        let directory = tempfile::tempdir().unwrap();
        let at = |seconds| SystemTime::UNIX_EPOCH + Duration::from_secs(seconds);
        let touch = |name: &str, seconds| {
            let path = directory.path().join(name);
            fs::File::create(&path).unwrap().set_modified(at(seconds)).unwrap();
            path
        };
        let binary = touch("server", 20);
        for (changed, checked, is_current) in [(10, 0, true), (30, 0, false), (30, 30, true), (40, 30, false)] {
            let source = touch("my main.rs", changed);
            write_list(&binary, std::slice::from_ref(&source), at(checked)).unwrap();
            assert_eq!(require_all_listed_current(directory.path()).is_ok(), is_current, "{changed}, {checked}");

            let escaped = source.display().to_string().replace(' ', "\\ ");
            fs::write(binary.with_extension("d"), format!("{}: {escaped}\n", binary.display())).unwrap();
            assert_eq!(require_current(&binary).is_ok(), changed < 20);
        }
    }
}
