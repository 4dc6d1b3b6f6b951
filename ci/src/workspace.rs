//! Loads the workspace files that the rules check.
//!
//! The rules receive the files as values and never touch the disk, so their tests can pass in a few short files.

use std::fs;
use std::path::Path;

use anyhow::Context;

/// The top-level folders that contain crates.
const FOLDERS: [&str; 5] = ["ci", "failpoints", "node", "scenarios", "sim"];

#[derive(Clone, Debug)]
pub struct File {
    /// Relative to the workspace.
    pub path: String,
    pub text: String,
}

impl File {
    pub fn read(root: &Path, path: String) -> anyhow::Result<Self> {
        let text = fs::read_to_string(root.join(&path)).with_context(|| format!("read {path}"))?;
        Ok(Self { path, text })
    }
}

/// `Cargo.lock`, and all `.rs` files and manifests of the workspace's crates, ordered by path.
#[derive(Clone, Debug, Default)]
pub struct Workspace {
    files: Vec<File>,
}

impl Workspace {
    pub fn read(root: &Path) -> anyhow::Result<Self> {
        let mut workspace = Self::default();
        workspace.files.push(File::read(root, "Cargo.lock".to_owned())?);
        for folder in FOLDERS {
            workspace.read_folder(root, folder)?;
        }
        workspace.files.sort_by(|one, two| one.path.cmp(&two.path));
        Ok(workspace)
    }

    /// Makes a workspace of pairs of a path and a text.
    #[cfg(test)]
    pub fn of(files: &[(&str, &str)]) -> Self {
        let file = |(path, text): &(&str, &str)| File { path: (*path).to_owned(), text: (*text).to_owned() };
        Self { files: files.iter().map(file).collect() }
    }

    pub fn rust_files(&self) -> impl Iterator<Item = &File> {
        self.files.iter().filter(|file| file.path.ends_with(".rs"))
    }

    pub fn manifests(&self) -> impl Iterator<Item = &File> {
        // An example with a workspace of its own is a program of a user.
        self.files.iter().filter(|file| file.path.ends_with("/Cargo.toml") && !file.text.contains("\n[workspace]\n"))
    }

    pub fn lockfile(&self) -> Option<&File> {
        self.files.iter().find(|file| file.path == "Cargo.lock")
    }

    fn read_folder(&mut self, root: &Path, folder: &str) -> anyhow::Result<()> {
        let entries = fs::read_dir(root.join(folder)).with_context(|| format!("list {folder}"))?;
        for entry in entries {
            let entry = entry.with_context(|| format!("list {folder}"))?;
            let path = format!("{folder}/{}", entry.file_name().to_string_lossy());
            if entry.file_type().with_context(|| format!("read the type of {path}"))?.is_dir() {
                if !path.ends_with("/target") {
                    self.read_folder(root, &path)?;
                }
            } else if path.ends_with(".rs") || path.ends_with("/Cargo.toml") {
                self.files.push(File::read(root, path)?);
            }
        }
        Ok(())
    }
}
