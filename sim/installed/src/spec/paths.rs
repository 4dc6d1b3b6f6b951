//! The `[path]` table, which names the host directories that contain the releases under test.
//!
//! `--path` and `--upgrade-path` append this table to the text of the system file, so that plans record it.

use std::{
    collections::BTreeSet,
    fs,
    os::unix::fs::PermissionsExt as _,
    path::{Path, PathBuf},
};

use harness::plan::{Field as _, Fields, PlanError, field::quote};

use super::{SystemError, SystemFile, error::ReleaseError, keys};

/// The maximum size of a project file that is searched for program names, on the assumption that it is a script.
const SCRIPT_BYTES_MAX: u64 = 1 << 20;

/// The `[path]` table: the host directories with the programs of the release under test, and of the release to upgrade
/// to.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Paths {
    /// The first directory in the `PATH` of all machines.
    pub first: Option<String>,
    /// The directory that precedes `first` in the `PATH` of an upgraded machine.
    pub upgrade: Option<String>,
}

impl Paths {
    /// Parses the `[path]` table. Both directories are `None` if the file lacks it.
    pub fn read(file: &Fields<'_, '_>) -> Result<Self, PlanError> {
        let Some(table) = file.spot("path") else { return Ok(Self::default()) };
        let table = table.fields("the table `path`")?;
        table.only(&keys::in_table("path"))?;
        Ok(Self { first: read_directory(&table, "first")?, upgrade: read_directory(&table, "upgrade")? })
    }

    /// Returns the directories that are set, starting with `first`.
    pub fn directories(&self) -> impl Iterator<Item = &String> {
        self.first.iter().chain(&self.upgrade)
    }
}

/// Parses an optional key of `[path]`. Its value goes into `PATH`, so it must be one absolute directory.
fn read_directory(table: &Fields<'_, '_>, key: &str) -> Result<Option<String>, PlanError> {
    let Some(spot) = table.spot(key) else { return Ok(None) };
    let directory = String::read(&spot)?;
    if !directory.starts_with('/') || directory.contains([':', '\0']) {
        return Err(spot.wrong_value("name one directory, with a path that begins with `/` and has no `:`"));
    }
    Ok(Some(directory))
}

/// Returns a copy of the system file with a `[path]` table for the directories given to `--path` and `--upgrade-path`.
/// Fails if the file already sets one of them.
pub fn append_table(
    system: &SystemFile,
    path: Option<&Path>,
    upgrade: Option<&Path>,
) -> Result<SystemFile, SystemError> {
    if system.paths != Paths::default() {
        return Err(SystemError::PathsAlreadySet);
    }
    let mut text = format!("{}\n\n[path]\n", system.text.trim_end());
    for (flag, key, directory) in [("--path", "first", path), ("--upgrade-path", "upgrade", upgrade)] {
        let Some(directory) = directory else { continue };
        let resolved = resolve_release_directory(system, flag, directory)?;
        text.push_str(&format!("{key} = "));
        quote(&resolved.to_string_lossy(), &mut text);
        text.push('\n');
    }
    SystemFile::parse(&text, &system.directory).map_err(SystemError::after_edit)
}

/// Resolves the directory given to `flag` (`--path` or `--upgrade-path`) to the one that goes into `PATH`: either the
/// directory itself or its `bin`.
///
/// Fails if neither contains a program that the system uses. Runs would otherwise pass without testing that release.
pub(super) fn resolve_release_directory(
    system: &SystemFile,
    flag: &'static str,
    directory: &Path,
) -> Result<PathBuf, SystemError> {
    find_program_directory(system, directory).map_err(|error| SystemError::Release {
        flag,
        directory: directory.to_owned(),
        error,
    })
}

/// Returns the canonical path of `directory` or of its `bin`, whichever first contains an executable whose name appears
/// as a word in the system file or in a script next to it.
fn find_program_directory(system: &SystemFile, directory: &Path) -> Result<PathBuf, ReleaseError> {
    let directory = fs::canonicalize(directory).map_err(ReleaseError::NotFound)?;
    if !directory.is_dir() {
        return Err(ReleaseError::NotDirectory);
    }

    // `/` is part of a word, so a program that is named with a path, and so bypasses `PATH`, does not count.
    let is_word_char = |c: char| c.is_alphanumeric() || "-_./".contains(c);
    let texts = system_and_script_texts(system);
    let words: BTreeSet<&str> = texts.iter().flat_map(|text| text.split(|c| !is_word_char(c))).collect();

    let is_used_program = |entry: fs::DirEntry| {
        let is_executable =
            entry.path().metadata().is_ok_and(|file| file.is_file() && file.permissions().mode() & 0o111 != 0);
        is_executable && words.contains(&*entry.file_name().to_string_lossy())
    };
    let has_used_program =
        |candidate: &PathBuf| fs::read_dir(candidate).into_iter().flatten().flatten().any(is_used_program);
    [directory.clone(), directory.join("bin")].into_iter().find(has_used_program).ok_or(ReleaseError::Unused)
}

/// Returns the texts in which a system may name its programs: the system file, and each small UTF-8 file next to it,
/// which might be a script.
fn system_and_script_texts(system: &SystemFile) -> Vec<String> {
    let is_small_file =
        |path: &PathBuf| path.metadata().is_ok_and(|file| file.is_file() && file.len() <= SCRIPT_BYTES_MAX);
    let scripts =
        system.project_entries().into_iter().filter(is_small_file).filter_map(|path| fs::read_to_string(path).ok());
    scripts.chain([system.text.clone()]).collect()
}
