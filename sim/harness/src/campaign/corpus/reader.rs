//! Reads and writes the files of a corpus, and copes with those that are damaged or were not written by Reenact.
//!
//! A damaged file is reported and renamed, and the campaign continues without it. Two cases stop the command instead,
//! because the file may hold anything: it was written by a newer build, or it exists but cannot be read.

use std::{
    io::ErrorKind,
    path::{Path, PathBuf},
};

use serde::{Serialize, de::DeserializeOwned};

use crate::{campaign::save, error::Refused};

/// The format version of all JSON files in a corpus. A file with a greater version stops the command.
pub const FORMAT_VERSION: u64 = 1;

/// The extension that is appended to a damaged corpus file to move it out of the way. `corpus prune` deletes such
/// files.
pub const DAMAGED_EXTENSION: &str = "damaged";

/// The most damaged copies of one corpus file that get a name of their own, from `NAME.damaged` to `NAME.99.damaged`.
const DAMAGED_COPIES_MAX: u32 = 99;

/// A type that a corpus stores as one JSON file, with a top-level key that identifies it and holds the format version.
pub trait CorpusFile: Serialize + DeserializeOwned {
    /// The top-level JSON key that identifies this kind of file. Its value is the format version.
    const VERSION_KEY: &str;
    /// Whether the JSON is indented for people to read, instead of written on one line.
    const IS_PRETTY: bool = true;
}

/// The reason why the content of a JSON file in a corpus is unusable. Commands note it, and continue without the file.
#[derive(Debug, thiserror::Error)]
pub enum Damage {
    #[error("the file is empty")]
    Empty,
    /// The file is not valid JSON, or lacks the expected structure.
    #[error("the file is damaged: {0}")]
    Malformed(#[source] serde_json::Error),
    /// The file is valid JSON, but has no version number under this key.
    #[error("this is not a file of Reenact: it has no key `{0}`")]
    MissingVersionKey(&'static str),
}

/// Reads corpus files, treats damaged ones as missing, and collects a note about each for the caller to print.
#[derive(Debug)]
pub struct Reader {
    /// Whether damaged files are also renamed, so that later commands do not run into them again.
    is_repairing: bool,
    /// One message for each file that could not be used.
    pub notes: Vec<String>,
}

impl Reader {
    /// Returns a reader of corpus files that only takes notes about damaged ones, and so needs no lock.
    pub fn read_only() -> Self {
        Self { is_repairing: false, notes: Vec::new() }
    }

    /// Returns a reader of corpus files that takes notes about damaged ones, and renames them to `*.damaged`. The
    /// caller must hold the lock that protects these files.
    pub fn repairing() -> Self {
        Self { is_repairing: true, notes: Vec::new() }
    }

    /// Whether the reader may modify the corpus, by renaming damaged files and saving rebuilt records.
    pub fn is_repairing(&self) -> bool {
        self.is_repairing
    }

    /// Reads and parses a JSON file. Returns `None` if it is missing, damaged or not a Reenact file, and an error if it
    /// cannot be read or comes from a newer build.
    pub fn read_json<T: CorpusFile>(&mut self, path: &Path) -> Result<Option<T>, Refused> {
        let Some(bytes) = self.read_bytes(path)? else { return Ok(None) };
        match parse_json(&bytes, path)? {
            Ok(content) => Ok(Some(content)),
            Err(damage) => {
                self.report_damage(path, &damage.to_string());
                Ok(None)
            }
        }
    }

    /// Reads a whole file. Returns `None` if it is missing, or if it is a directory, which counts as damage.
    pub fn read_bytes(&mut self, path: &Path) -> Result<Option<Vec<u8>>, Refused> {
        match std::fs::read(path) {
            Ok(bytes) => Ok(Some(bytes)),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            Err(error) if error.kind() == ErrorKind::IsADirectory => {
                self.report_damage(path, "this is a directory instead of a file");
                Ok(None)
            }
            Err(error) => Err(unreadable_error(path, &error)),
        }
    }

    /// Adds a note about a damaged file or directory. A repairing reader also renames it to `*.damaged`.
    pub fn report_damage(&mut self, path: &Path, problem: &str) {
        let new_path = if self.is_repairing { rename_damaged(path) } else { None };
        let renamed = new_path.map(|new_path| format!("; renamed to {}", new_path.display())).unwrap_or_default();
        self.notes.push(format!("{}: {problem}{renamed}", path.display()));
    }
}

/// Lists the paths in a directory, sorted by name. A missing directory counts as empty.
pub fn list_dir(dir: &Path) -> Result<Vec<PathBuf>, Refused> {
    let entries = match std::fs::read_dir(dir) {
        Ok(entries) => entries,
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
        Err(error) => return Err(unreadable_error(dir, &error)),
    };
    let mut paths = Vec::new();
    for entry in entries {
        paths.push(entry.map_err(|error| unreadable_error(dir, &error))?.path());
    }
    paths.sort();
    Ok(paths)
}

/// Whether the last extension of `path` equals `extension`, which has no leading dot.
pub fn has_extension(path: &Path, extension: &str) -> bool {
    path.extension().is_some_and(|actual| actual == extension)
}

/// Builds the error for a corpus file or directory that exists but cannot be read, with advice for the user.
pub fn unreadable_error(path: &Path, error: &std::io::Error) -> Refused {
    Refused(format!(
        "cannot read {}: {error}. Make it readable, or move it away to continue without it; --corpus names another \
         directory",
        path.display()
    ))
}

/// Parses the content of a JSON file in a corpus. The outer error means that a newer build wrote the file, so the
/// command must stop. The inner error means that the file is unusable, and can be skipped.
pub fn parse_json<T: CorpusFile>(bytes: &[u8], path: &Path) -> Result<Result<T, Damage>, Refused> {
    let value: serde_json::Value = match serde_json::from_slice(bytes) {
        Ok(value) => value,
        Err(_) if bytes.is_empty() => return Ok(Err(Damage::Empty)),
        Err(error) => return Ok(Err(Damage::Malformed(error))),
    };
    match value.get(T::VERSION_KEY).and_then(serde_json::Value::as_u64) {
        None => Ok(Err(Damage::MissingVersionKey(T::VERSION_KEY))),
        Some(version) if version > FORMAT_VERSION => Err(Refused(format!(
            "{}: a newer build wrote this file (version {version}; this build reads version {FORMAT_VERSION}). Use \
             that build, or another directory",
            path.display()
        ))),
        Some(_) => Ok(serde_json::from_value(value).map_err(Damage::Malformed)),
    }
}

/// Atomically creates or replaces a JSON file in a corpus.
pub fn write_json<T: CorpusFile>(path: &Path, content: &T) -> anyhow::Result<()> {
    let mut text = if T::IS_PRETTY { serde_json::to_string_pretty(content)? } else { serde_json::to_string(content)? };
    text.push('\n');
    save::write_atomically(path, &text)
}

/// Renames a damaged file to the first unused name of `NAME.damaged`, `NAME.2.damaged` and so on, and returns the new
/// path. Returns `None` if that fails, in which case the file stays where it is.
fn rename_damaged(path: &Path) -> Option<PathBuf> {
    let name = path.file_name()?.to_string_lossy();
    let numbered_names = (2..=DAMAGED_COPIES_MAX).map(|number| format!("{name}.{number}.{DAMAGED_EXTENSION}"));
    let new_path = std::iter::once(format!("{name}.{DAMAGED_EXTENSION}"))
        .chain(numbered_names)
        .map(|name| path.with_file_name(name))
        .find(|candidate| std::fs::symlink_metadata(candidate).is_err())?;
    std::fs::rename(path, &new_path).ok()?;
    Some(new_path)
}
