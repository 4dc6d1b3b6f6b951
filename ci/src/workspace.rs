//! Loads the workspace files that the rules check.
//!
//! The rules receive the files as values and never touch the disk, so their tests can pass in a few short files.

use std::fs;
use std::path::Path;

/// The top-level folders that contain crates.
const FOLDERS: [&str; 5] = ["ci", "failpoints", "node", "scenarios", "sim"];

#[derive(Clone, Debug)]
pub struct File {
    /// Relative to the workspace.
    pub path: String,
    pub text: String,
}

impl File {
    fn read(path: String) -> Self {
        let text = fs::read_to_string(root().join(&path)).unwrap_or_else(|error| panic!("cannot read {path}: {error}"));
        Self { path, text }
    }
}

pub fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("the crate is in the workspace")
}

/// `Cargo.lock`, and all `.rs` files and manifests of the workspace's crates, ordered by path.
#[derive(Clone, Debug)]
pub struct Workspace {
    files: Vec<File>,
}

impl Workspace {
    pub fn read() -> Self {
        let mut workspace = Self { files: vec![File::read("Cargo.lock".to_owned())] };
        for folder in FOLDERS {
            workspace.read_folder(folder);
        }
        workspace.files.sort_by(|one, two| one.path.cmp(&two.path));
        workspace
    }

    /// Makes a workspace of pairs of a path and a text.
    pub fn of(files: &[(&str, &str)]) -> Self {
        let file = |(path, text): &(&str, &str)| File { path: (*path).to_owned(), text: (*text).to_owned() };
        Self { files: files.iter().map(file).collect() }
    }

    pub fn rust_files(&self) -> impl Iterator<Item = &File> {
        self.files.iter().filter(|file| file.path.ends_with(".rs"))
    }

    pub fn manifests(&self) -> impl Iterator<Item = &File> {
        // An example with a workspace of its own is a program of a user.
        let all = self.files.iter().filter(|file| file.path.ends_with("/Cargo.toml"));
        let roots = all.clone().filter(|file| file.text.lines().any(|line| line == "[workspace]"));
        let examples: Vec<&str> = roots.map(|file| file.path.trim_end_matches("Cargo.toml")).collect();
        all.filter(move |file| !examples.iter().any(|example| file.path.starts_with(example)))
    }

    pub fn lockfile(&self) -> Option<&File> {
        self.files.iter().find(|file| file.path == "Cargo.lock")
    }

    fn read_folder(&mut self, folder: &str) {
        for entry in fs::read_dir(root().join(folder)).unwrap_or_else(|error| panic!("cannot list {folder}: {error}")) {
            let entry = entry.expect("the directory is readable");
            let path = format!("{folder}/{}", entry.file_name().to_string_lossy());
            if entry.file_type().expect("the entry exists").is_dir() {
                if !path.ends_with("/target") {
                    self.read_folder(&path);
                }
            } else if path.ends_with(".rs") || path.ends_with("/Cargo.toml") {
                self.files.push(File::read(path));
            }
        }
    }
}
