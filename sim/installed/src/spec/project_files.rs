//! Decides which of the user's project files a run can see.
//!
//! Programs see the system file's directory as `/here`. Reenact's own results, such as saved plans and reports, are
//! hidden. They appear between a run and its replay, so a program that lists the directory would run differently. For
//! the same reason, a command lists the directory once, and its workers ignore files that appear later.
//!
//! This module also shortens the list of the host files that a run used, which its plan records.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    io::{self, Read as _},
    path::{Path, PathBuf},
};

/// The maximum number of top-level entries in the system file's directory that programs see in `/here`. Each needs its
/// own mount.
pub const ENTRIES_MAX: usize = 1000;

/// The extensions of the files that Reenact writes for a failure: its plan, and the files with the same stem.
const RESULT_EXTENSIONS: [&str; 4] = ["toml", "txt", "html", "state"];

/// The project's subdirectory under which commands write their results by default. Programs always see it, even before
/// it exists, so that creating it does not change a run.
pub const OUTPUT_DIRECTORY: &str = "target";

/// Replaces the user's home directory in a plan's list of the host files that its run used.
pub const HOME_PLACEHOLDER: &str = "~";

/// The cache directories of Python and its tools. They are hidden from tests, because any run outside Reenact changes
/// them.
const PYTHON_CACHES: [&str; 4] = ["__pycache__", ".pytest_cache", ".mypy_cache", ".ruff_cache"];

/// The name of the empty file that marks a directory as holding Reenact's results, so that it is hidden from tests.
const RESULTS_MARKER: &str = ".reenact";

/// How many levels of subdirectories are searched to decide whether a directory holds only Reenact's results.
const RESULTS_DEPTH_MAX: u32 = 2;

/// The environment variable in which a command tells its workers which entries the project directory had when the
/// command started. Its value is JSON for `(directory, entries)`.
pub const LISTING_VARIABLE: &str = "REENACT_HERE";

/// The maximum size of the directory listing that is passed to workers. Linux limits an environment variable to
/// 128 KiB.
const LISTING_BYTES_MAX: usize = 100_000;

/// Returns the name and value of an environment variable that lists the visible entries of `directory`. A command
/// passes it to its workers, so that they ignore files that appear later. `system_text` is the text of the system file
/// in that directory. Returns `None` if the value would be too long.
pub fn listing_for_workers(system_text: &str, directory: &Path) -> Option<(&'static str, String)> {
    let value = serde_json::to_string(&(directory, visible_entries(system_text, directory))).ok()?;
    (value.len() <= LISTING_BYTES_MAX).then_some((LISTING_VARIABLE, value))
}

/// Returns the sorted paths of the entries of `directory` that programs see in `/here`. `system_text` is the text of
/// the system file in it.
///
/// Reenact's results are omitted. So is a subdirectory that contains nothing else, unless the system file mentions its
/// name. `target` is always included. In a worker, the result comes from the listing that the command passed down.
pub fn visible_entries(system_text: &str, directory: &Path) -> Vec<PathBuf> {
    if let Some(listed) = inherited_listing(directory) {
        return listed.into_iter().filter(|path| path.ends_with(OUTPUT_DIRECTORY) || path.exists()).collect();
    }

    let is_mentioned =
        |path: &Path| path.file_name().is_some_and(|name| system_text.contains(&*name.to_string_lossy()));
    // A test may write into an empty directory of its project.
    let has_test = system_text.lines().any(|line| line.trim() == "[test]");
    let is_visible = |path: &PathBuf| match path.metadata() {
        Ok(metadata) if metadata.is_dir() => {
            is_mentioned(path) || (has_test && is_empty(path)) || !has_only_results(path, RESULTS_DEPTH_MAX)
        }
        Ok(metadata) => metadata.is_file() && !is_result(path),
        Err(_) => false,
    };

    let output = directory.join(OUTPUT_DIRECTORY);
    let mut visible: Vec<PathBuf> =
        entries(directory).filter(|path| *path != output).filter(is_visible).take(ENTRIES_MAX).collect();
    visible.push(target_directory(system_text, directory));
    visible.sort_by(|one, other| one.file_name().cmp(&other.file_name()));
    visible
}

/// Returns the host directory that programs see as `/here/target`.
///
/// That is the `target` beside the system file, unless the file names something like `/here/target/debug` that only a
/// Cargo project around it has. The directory is mounted, not copied, and plans hash only the files that a run used.
pub fn target_directory(system_text: &str, directory: &Path) -> PathBuf {
    let prefix = format!("{}/{OUTPUT_DIRECTORY}/", machine::HERE);
    let ends_name = |c: char| !c.is_alphanumeric() && !"-_.".contains(c);
    let mentioned: Vec<&str> =
        system_text.split(&prefix).skip(1).filter_map(|rest| rest.split(ends_name).next()).collect();
    let has_mentioned = |target: &PathBuf| mentioned.iter().any(|name| target.join(name).exists());

    let own = directory.join(OUTPUT_DIRECTORY);
    if mentioned.is_empty() || has_mentioned(&own) {
        return own;
    }
    let Ok(directory) = directory.canonicalize() else { return own };
    let projects = directory.ancestors().filter(|ancestor| ancestor.join("Cargo.toml").is_file());
    projects.map(|project| project.join(OUTPUT_DIRECTORY)).find(has_mentioned).unwrap_or(own)
}

/// Returns the entries of `directory` as the parent command saw them at its start, if it passed a listing of that
/// directory to this worker.
fn inherited_listing(directory: &Path) -> Option<Vec<PathBuf>> {
    let json = std::env::var(LISTING_VARIABLE).ok()?;
    let (listed_directory, entries): (PathBuf, Vec<PathBuf>) = serde_json::from_str(&json).ok()?;
    (listed_directory == directory).then_some(entries)
}

/// Whether a path under `/here` is hidden from a test that runs isolated from the user's environment. Python's caches
/// and Reenact's results are, because they change between a run and its replay.
pub fn is_hidden_from_isolated_test(path: &Path) -> bool {
    if is_python_cache(path) {
        return true;
    }
    let is_in_output = path.parent() == Some(&Path::new(machine::HERE).join(OUTPUT_DIRECTORY));
    let holds_results =
        || if path.is_dir() { !is_empty(path) && has_only_results(path, RESULTS_DEPTH_MAX) } else { is_result(path) };
    if is_in_output && (path.ends_with("reenact") || holds_results()) {
        return true;
    }
    is_marked_for_results(path, RESULTS_DEPTH_MAX)
}

/// Whether a path in the project is hidden from a test with `surroundings = "shell"`. Python's caches and Reenact's
/// results are, because they change between a run and its replay.
pub fn is_hidden_from_shell_test(path: &Path) -> bool {
    let depth = 3;
    is_python_cache(path)
        || path.ends_with(Path::new(OUTPUT_DIRECTORY).join("reenact"))
        || is_written_by_reenact(path, depth)
}

/// Whether a path is a cache directory of Python or one of its tools, such as `__pycache__`.
fn is_python_cache(path: &Path) -> bool {
    PYTHON_CACHES.iter().any(|name| path.ends_with(name))
}

/// Whether `path` is a file that Reenact wrote, or a non-empty directory that contains only such files. This looks at
/// most `depth` levels down. `target` itself never qualifies.
fn is_written_by_reenact(path: &Path, depth: u32) -> bool {
    // A file can vanish after it was listed, as a temporary one does when it is renamed into place.
    let Ok(metadata) = path.symlink_metadata() else { return true };
    if !metadata.is_dir() {
        return is_result(path) || is_auxiliary_output(path);
    }
    if path.ends_with(OUTPUT_DIRECTORY) {
        return false;
    }
    is_corpus(path)
        || (depth > 0 && !is_empty(path) && entries(path).all(|entry| is_written_by_reenact(&entry, depth - 1)))
}

/// Creates `out`, the directory for a command's results, with a marker file that hides it from tests. A test then sees
/// the same project before and after the first failure is saved there.
///
/// Does nothing if `out` already has entries, or if it is under `target/reenact`, which is hidden anyway.
pub fn mark_results_directory(out: &Path) -> io::Result<()> {
    if !is_empty(out) || out.starts_with(Path::new(OUTPUT_DIRECTORY).join("reenact")) {
        return Ok(());
    }
    fs::create_dir_all(out)?;
    fs::write(out.join(RESULTS_MARKER), "")
}

/// Whether a directory was created for a command's results, so that tests must not see it. It must contain the
/// `.reenact` marker and nothing but Reenact's output. A directory other than `target` also qualifies if it contains
/// only such directories, at most `depth` levels down.
fn is_marked_for_results(directory: &Path, depth: u32) -> bool {
    if directory.join(RESULTS_MARKER).exists() {
        return entries(directory).all(|path| is_result(&path) || is_auxiliary_output(&path));
    }
    depth > 0
        && !directory.ends_with(OUTPUT_DIRECTORY)
        && !is_empty(directory)
        && entries(directory).all(|path| is_marked_for_results(&path, depth - 1))
}

/// Whether a directory is a campaign's corpus, or contains nothing but saved failures, at most `depth` levels of
/// subdirectories down. An empty directory qualifies.
fn has_only_results(directory: &Path, depth: u32) -> bool {
    let is_result_entry = |path: PathBuf| {
        if path.is_dir() {
            depth > 0 && has_only_results(&path, depth - 1)
        } else {
            is_result(&path) || path.ends_with(RESULTS_MARKER)
        }
    };
    is_corpus(directory) || entries(directory).all(is_result_entry)
}

/// Whether a file is a plan, or a report or other file that Reenact saves next to a plan under the same stem.
fn is_result(path: &Path) -> bool {
    if !path.extension().is_some_and(|extension| RESULT_EXTENSIONS.iter().any(|known| extension == *known)) {
        return false;
    }
    // A saved plan starts with a comment that describes its failure, so its first key may come late.
    let plan = read_head(&path.with_extension("toml"), 1 << 16);
    plan.lines().find(|line| !line.is_empty() && !line.starts_with('#')) == Some("reenact = 1")
}

/// Whether a file is one that Reenact writes apart from saved failures: the `.reenact` marker, a `NAME.PID.partial`
/// file that is still being written, or a `--junit` report.
fn is_auxiliary_output(path: &Path) -> bool {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let is_partial = name
        .strip_suffix(".partial")
        .and_then(|stem| stem.rsplit_once('.'))
        .is_some_and(|(_, pid)| pid.parse::<u32>().is_ok());
    name == RESULTS_MARKER
        || is_partial
        || (name.ends_with(".xml") && read_head(path, 256).contains("<testsuites name=\"reenact\""))
}

/// Whether a directory is a corpus, in which a `fuzz` campaign stores its state and its failures.
fn is_corpus(directory: &Path) -> bool {
    directory.join("campaign.json").is_file() && directory.join("shards").is_dir()
}

/// Returns up to `bytes` bytes from the start of a file, as text. It is empty if `path` is not a readable regular file.
fn read_head(path: &Path, bytes: u64) -> String {
    let mut head = Vec::new();
    if path.is_file() {
        // Ignore errors: a file that cannot be read is not one of Reenact's.
        let _ = fs::File::open(path).and_then(|file| file.take(bytes).read_to_end(&mut head));
    }
    String::from_utf8_lossy(&head).into_owned()
}

/// Whether a directory has no entries. One that is missing or unreadable counts as empty.
fn is_empty(directory: &Path) -> bool {
    entries(directory).next().is_none()
}

/// Returns the paths of a directory's entries, ignoring all errors.
fn entries(directory: &Path) -> impl Iterator<Item = PathBuf> {
    fs::read_dir(directory).into_iter().flatten().flatten().map(|entry| entry.path())
}

/// Shortens the list of the host files that a run used, so that its plan stays small.
///
/// Files in one directory with the same extension collapse into a pattern, such as `/usr/lib/python3/json/*.py`. Files
/// without an extension, shared libraries and the files directly in `/here` keep their own names. Paths that are not
/// UTF-8 are dropped.
pub fn collapse_to_globs(paths: Vec<PathBuf>) -> Vec<String> {
    let mut groups = BTreeMap::<PathBuf, BTreeSet<PathBuf>>::new();
    for path in paths.into_iter().map(python_source) {
        let pattern = glob_for(&path).unwrap_or_else(|| path.clone());
        groups.entry(pattern).or_default().insert(path);
    }

    let mut names = Vec::new();
    for (pattern, mut members) in groups {
        let name = match members.pop_first() {
            Some(only) if members.is_empty() => only,
            _ => pattern,
        };
        if let Ok(name) = name.into_os_string().into_string() {
            names.push(name);
        }
    }
    names
}

/// Returns the pattern `DIRECTORY/*.EXTENSION` under which a file may be listed together with its siblings. Returns
/// `None` if it must be listed by name: it is directly in `/here`, or its extension is `so`, missing or not alphabetic.
fn glob_for(path: &Path) -> Option<PathBuf> {
    let extension = path.extension()?.to_str()?;
    let is_module = extension.bytes().all(|byte| byte.is_ascii_alphabetic()) && extension != "so";
    let is_beside_system_file = path.parent() == Some(Path::new(machine::HERE));
    (is_module && !is_beside_system_file).then(|| path.with_file_name(format!("*.{extension}")))
}

/// Maps a compiled module in `__pycache__` to its `.py` source, and returns any other path unchanged. Each host
/// compiles the modules for itself, so only the source identifies them.
fn python_source(path: PathBuf) -> PathBuf {
    let cache = path.parent().filter(|parent| parent.ends_with("__pycache__"));
    let module = path.file_name().and_then(|name| name.to_str()?.split('.').next());
    match (cache, module) {
        (Some(cache), Some(module)) => cache.with_file_name(format!("{module}.py")),
        _ => path,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn modules_in_one_directory_collapse_to_a_glob() {
        let paths = "/here/a.py /here/b.py /lib/a.so /lib/b.so /lib/c.so.6 /py/__pycache__/a.cpython-311.pyc /py/b.py \
                     /py/json/__pycache__/a.cpython-311.pyc";
        let found = collapse_to_globs(paths.split(' ').map(PathBuf::from).collect());
        assert_eq!(found.join(" "), "/here/a.py /here/b.py /lib/a.so /lib/b.so /lib/c.so.6 /py/*.py /py/json/a.py");
    }

    #[test]
    fn programs_see_everything_but_results() {
        let directory = tempfile::tempdir().expect("a folder can be made");
        let plan = "# a failure\n\nreenact = 1\n";
        for (name, text) in [
            ("client.py", ""),
            ("notes.txt", ""),
            ("system.toml", "[node.a]"),
            ("node_modules/dep/index.js", ""),
            ("faults-1.toml", plan),
            ("faults-1.html", ""),
            ("failures/faults-2.toml", plan),
            ("failures/faults-2.state", ""),
            ("corpus/campaign.json", ""),
            ("corpus/shards/1.json", ""),
        ] {
            let path = directory.path().join(name);
            fs::create_dir_all(path.parent().expect("it is in the folder")).expect("the folder is writable");
            fs::write(path, text).expect("the folder is writable");
        }
        let found = visible_entries("", directory.path());
        let names: Vec<_> = found.iter().filter_map(|path| path.file_name()?.to_str()).collect();
        assert_eq!(names, ["client.py", "node_modules", "notes.txt", "system.toml", "target"]);
    }
}
