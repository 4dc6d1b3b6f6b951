//! The directories of the releases to test. `--path` and `--upgrade-path` add the table `path` to the system file, so
//! plans have them, too.

use std::{
    fs,
    os::unix::fs::PermissionsExt as _,
    path::{Path, PathBuf},
};

use harness::plan::{Fields, PlanError, field::quote};

use super::{SystemError, SystemFile, error::ReleaseError, keys};

/// The most bytes of a file that counts as a script.
const SCRIPT_MAX: u64 = 1 << 20;

/// The table `path`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Paths {
    /// The first directory in the `PATH` of all machines.
    pub first: Option<String>,
    /// The directory that comes before `first` in the `PATH` of a machine that runs the other release.
    pub upgrade: Option<String>,
}

impl Paths {
    /// Reads the table, if the file has it.
    pub fn read(file: &Fields<'_, '_>) -> Result<Self, PlanError> {
        let Some(table) = file.spot("path") else { return Ok(Self::default()) };
        let table = table.fields("the table `path`")?;
        table.only(&keys::of("path"))?;
        let folder = |key| match (table.optional::<String>(key)?, table.spot(key)) {
            (Some(folder), Some(spot)) if !folder.starts_with('/') || folder.contains([':', '\0']) => {
                Err(spot.wrong_value("name one directory, with a path that begins with `/` and has no `:`"))
            }
            (folder, _) => Ok(folder),
        };
        Ok(Self { first: folder("first")?, upgrade: folder("upgrade")? })
    }

    /// The directories that the table names.
    pub fn all(&self) -> impl Iterator<Item = &String> {
        self.first.iter().chain(&self.upgrade)
    }
}

/// The system with the directories of the command line.
pub fn add(system: &SystemFile, path: Option<&Path>, upgrade: Option<&Path>) -> Result<SystemFile, SystemError> {
    if system.paths != Paths::default() {
        return Err(SystemError::PathsTwice);
    }
    let mut text = format!("{}\n\n[path]\n", system.text.trim_end());
    for (flag, key, folder) in [("--path", "first", path), ("--upgrade-path", "upgrade", upgrade)] {
        let Some(folder) = folder else { continue };
        let found = programs_of(system, flag, folder)?;
        text.push_str(&format!("{key} = "));
        quote(&found.to_string_lossy(), &mut text);
        text.push('\n');
    }
    SystemFile::parse(&text, &system.folder).map_err(SystemError::changed)
}

/// The directory, or its `bin`, if it has a program that the system uses. Otherwise, runs would pass for another
/// release.
pub(super) fn programs_of(system: &SystemFile, flag: &'static str, folder: &Path) -> Result<PathBuf, SystemError> {
    find_programs(system, folder).map_err(|error| SystemError::Release { flag, folder: folder.to_owned(), error })
}

fn find_programs(system: &SystemFile, folder: &Path) -> Result<PathBuf, ReleaseError> {
    let folder = fs::canonicalize(folder).map_err(ReleaseError::NotFound)?;
    if !folder.is_dir() {
        return Err(ReleaseError::NotDirectory);
    }
    let is_script = |file: &PathBuf| file.metadata().is_ok_and(|file| file.is_file() && file.len() <= SCRIPT_MAX);
    let scripts = system.here().into_iter().filter(is_script).filter_map(|file| fs::read_to_string(file).ok());
    let texts: Vec<String> = scripts.chain([system.text.clone()]).collect();
    let is_in_word = |c: char| c.is_alphanumeric() || "-_./".contains(c);
    let words: std::collections::BTreeSet<&str> =
        texts.iter().flat_map(|text| text.split(|c| !is_in_word(c))).collect();
    let is_used = |entry: fs::DirEntry| {
        let is_program =
            entry.path().metadata().is_ok_and(|file| file.is_file() && file.permissions().mode() & 0o111 != 0);
        is_program && words.contains(&*entry.file_name().to_string_lossy())
    };
    let has_program = |folder: &PathBuf| fs::read_dir(folder).into_iter().flatten().flatten().any(is_used);
    let found = [folder.clone(), folder.join("bin")].into_iter().find(has_program);
    found.ok_or(ReleaseError::Unused)
}
