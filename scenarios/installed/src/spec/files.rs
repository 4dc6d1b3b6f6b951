//! The files of the user that programs see in `/here`: the directory of the system file.
//!
//! Reenact's own results are left out. They appear between a run and its replay, and a program that lists the directory
//! would then run differently. So are other files that appear while a command runs.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    io::{self, Read as _},
    path::{Path, PathBuf},
};

/// The most files and directories directly beside a system file. Each one is a mount.
pub const ENTRIES_MAX: usize = 1000;

/// The endings of the files that stand beside the plan of a failure.
const BESIDE_A_PLAN: [&str; 4] = ["toml", "txt", "html", "state"];

/// The directory to which commands write by default. Programs always see it, so that its creation changes nothing.
pub const OUTPUT: &str = "target";

/// Stands for the user's home directory in the names of the files that a run has used.
pub const HOME: &str = "~";

/// The caches of Python's tools, which each real run changes.
const CACHES: [&str; 4] = ["__pycache__", ".pytest_cache", ".mypy_cache", ".ruff_cache"];

/// The file that marks a directory for the results of a test.
const MARK: &str = ".reenact";

/// The variable in which a command tells its workers the files that it has seen at its start.
pub const LISTING: &str = "REENACT_HERE";

/// Linux limits a variable to 128 KiB.
const LISTING_BYTES_MAX: usize = 100_000;

/// Returns the name and the value of the variable `LISTING` for the directory of a system file with this text. Returns
/// `None` if the value is too long.
pub fn listing(text: &str, folder: &Path) -> Option<(&'static str, String)> {
    let value = serde_json::to_string(&(folder, beside(text, folder))).ok()?;
    (value.len() <= LISTING_BYTES_MAX).then_some((LISTING, value))
}

/// The files, links and directories beside a system file with this text.
pub fn beside(text: &str, folder: &Path) -> Vec<PathBuf> {
    let listing =
        std::env::var(LISTING).ok().and_then(|value| serde_json::from_str::<(PathBuf, Vec<PathBuf>)>(&value).ok());
    if let Some((_, all)) = listing.filter(|(listed, _)| listed == folder) {
        return all.into_iter().filter(|path| path.ends_with(OUTPUT) || path.exists()).collect();
    }
    let is_named = |path: &Path| path.file_name().is_some_and(|name| text.contains(&*name.to_string_lossy()));
    // A test may write into an empty directory of its project.
    let has_test = text.lines().any(|line| line.trim() == "[test]");
    let is_shown = |path: &PathBuf| match path.metadata() {
        Ok(file) if file.is_dir() => is_named(path) || has_test && is_empty(path) || !has_only_results(path, 2),
        Ok(file) => file.is_file() && !is_result(path),
        Err(_) => false,
    };
    let output = folder.join(OUTPUT);
    let others = entries(folder).filter(|path| *path != output).filter(is_shown).take(ENTRIES_MAX);
    let mut all: Vec<PathBuf> = others.chain([output.clone()]).collect();
    all.sort();
    all
}

/// Whether a test does not see a path below `/here`. Results and caches change between a run and its replay.
pub fn is_hidden_from_test(path: &Path) -> bool {
    let is_in_output = path.parent() == Some(&Path::new(machine::HERE).join(OUTPUT));
    let is_output = || {
        path.ends_with("reenact")
            || if path.is_dir() { !is_empty(path) && has_only_results(path, 2) } else { is_result(path) }
    };
    CACHES.iter().any(|name| path.ends_with(name)) || is_in_output && is_output() || is_marked(path, 2)
}

/// The same for a path of the project, if the test has the surroundings of a shell. A directory is hidden only if
/// Reenact has written all that is in it.
pub fn is_hidden_in_shell(path: &Path) -> bool {
    fn is_own(path: &Path, depth: u32) -> bool {
        match path.symlink_metadata() {
            Ok(file) if file.is_dir() => {
                let has_only_own =
                    || depth > 0 && !is_empty(path) && entries(path).all(|path| is_own(&path, depth - 1));
                !path.ends_with(OUTPUT) && (is_corpus(path) || has_only_own())
            }
            // It may have vanished, as a file does that is being written.
            file => file.is_err() || is_result(path) || is_by_product(path),
        }
    }
    CACHES.iter().any(|name| path.ends_with(name))
        || path.ends_with(Path::new(OUTPUT).join("reenact"))
        || is_own(path, 3)
}

/// Marks a new or empty directory for results, so that a test sees it neither before nor after the first failure.
pub fn mark(out: &Path) -> io::Result<()> {
    if !is_empty(out) || out.starts_with(Path::new(OUTPUT).join("reenact")) {
        return Ok(());
    }
    fs::create_dir_all(out).and_then(|()| fs::write(out.join(MARK), ""))
}

/// Whether a directory has that mark and only results, or has only such directories down to a depth.
fn is_marked(folder: &Path, depth: u32) -> bool {
    match folder.join(MARK).exists() {
        true => entries(folder).all(|path| is_result(&path) || is_by_product(&path)),
        false => {
            depth > 0
                && !folder.ends_with(OUTPUT)
                && !is_empty(folder)
                && entries(folder).all(|path| is_marked(&path, depth - 1))
        }
    }
}

/// Whether a file is the mark, a result that is still being written, or the file of `--junit`.
fn is_by_product(path: &Path) -> bool {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let is_partial = name
        .strip_suffix(".partial")
        .and_then(|it| it.rsplit_once('.'))
        .is_some_and(|(_, pid)| pid.parse::<u32>().is_ok());
    name == MARK || is_partial || name.ends_with(".xml") && head(path, 256).contains("<testsuites name=\"reenact\"")
}

/// The first bytes of a file.
fn head(path: &Path, bytes: u64) -> String {
    let mut head = Vec::new();
    if path.is_file() {
        // A file that cannot be read is none of Reenact's.
        let _ = fs::File::open(path).and_then(|file| file.take(bytes).read_to_end(&mut head));
    }
    String::from_utf8_lossy(&head).into_owned()
}

fn is_corpus(folder: &Path) -> bool {
    folder.join("campaign.json").is_file() && folder.join("shards").is_dir()
}

/// The names for some paths. Several modules of one directory become one name, such as `/usr/lib/python3/json/*.py`,
/// which keeps plans short. Programs, libraries, and the files beside the system file have names of their own.
pub fn grouped(paths: Vec<PathBuf>) -> Vec<String> {
    let mut groups = BTreeMap::<PathBuf, BTreeSet<PathBuf>>::new();
    for path in paths.into_iter().map(source) {
        let ending = path.extension().and_then(|ending| ending.to_str());
        let is_module = |ending: &&str| ending.bytes().all(|byte| byte.is_ascii_alphabetic()) && *ending != "so";
        let group = match ending.filter(is_module) {
            Some(ending) if path.parent() != Some(Path::new(machine::HERE)) => {
                path.with_file_name(format!("*.{ending}"))
            }
            _ => path.clone(),
        };
        groups.entry(group).or_default().insert(path);
    }
    let name = |(group, mut paths): (PathBuf, BTreeSet<PathBuf>)| match paths.pop_first() {
        Some(only) if paths.is_empty() => only,
        _ => group,
    };
    groups.into_iter().filter_map(|group| name(group).into_os_string().into_string().ok()).collect()
}

/// Returns the source of a compiled Python module, or else the path itself. Python compiles its modules anew on each
/// host, so the source stands for them.
fn source(path: PathBuf) -> PathBuf {
    let folder = path.parent().filter(|folder| folder.ends_with("__pycache__"));
    let module = path.file_name().and_then(|name| name.to_str()?.split('.').next());
    folder.zip(module).map_or(path.clone(), |(folder, module)| folder.with_file_name(format!("{module}.py")))
}

fn is_empty(folder: &Path) -> bool {
    entries(folder).next().is_none()
}

fn entries(folder: &Path) -> impl Iterator<Item = PathBuf> {
    fs::read_dir(folder).into_iter().flatten().flatten().map(|entry| entry.path())
}

/// Whether a directory is a corpus, or has nothing but the files of failures down to a depth.
fn has_only_results(folder: &Path, depth: u32) -> bool {
    let is_one = |path: PathBuf| {
        if path.is_dir() {
            depth > 0 && has_only_results(&path, depth - 1)
        } else {
            is_result(&path) || path.ends_with(MARK)
        }
    };
    is_corpus(folder) || entries(folder).all(is_one)
}

/// Whether a file is a plan, or belongs to one.
fn is_result(path: &Path) -> bool {
    if path.extension().is_none_or(|ending| BESIDE_A_PLAN.iter().all(|known| ending != *known)) {
        return false;
    }
    let head = head(&path.with_extension("toml"), 1 << 16);
    head.lines().find(|line| !line.is_empty() && !line.starts_with('#')) == Some("reenact = 1")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn modules_of_one_folder_share_a_name() {
        let paths = "/here/a.py /here/b.py /lib/a.so /lib/b.so /lib/c.so.6 /py/__pycache__/a.cpython-311.pyc /py/b.py \
                     /py/json/__pycache__/a.cpython-311.pyc";
        let found = grouped(paths.split(' ').map(PathBuf::from).collect());
        assert_eq!(found.join(" "), "/here/a.py /here/b.py /lib/a.so /lib/b.so /lib/c.so.6 /py/*.py /py/json/a.py");
    }

    #[test]
    fn programs_see_everything_but_results() {
        let folder = tempfile::tempdir().expect("a folder can be made");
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
            let path = folder.path().join(name);
            fs::create_dir_all(path.parent().expect("it is in the folder")).expect("the folder is writable");
            fs::write(path, text).expect("the folder is writable");
        }
        let found = beside("", folder.path());
        let names: Vec<_> = found.iter().filter_map(|path| path.file_name()?.to_str()).collect();
        assert_eq!(names, ["client.py", "node_modules", "notes.txt", "system.toml", "target"]);
    }
}
