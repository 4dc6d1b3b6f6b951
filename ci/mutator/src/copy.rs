//! Copies the repository. Unchanged files keep their modification times, so that cargo recompiles only what changed.

use std::{
    fs, io,
    path::{Path, PathBuf},
};

use anyhow::Context as _;

/// All files in a folder, without hidden ones and what cargo has made.
pub fn files(folder: &Path) -> io::Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    let mut folders = vec![folder.to_path_buf()];
    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(folder)? {
            let entry = entry?;
            let name = entry.file_name();
            let is_hidden = name.to_string_lossy().starts_with('.') && name != ".cargo";
            match entry.file_type()? {
                _ if is_hidden || name == "target" => {}
                kind if kind.is_dir() => folders.push(entry.path()),
                kind if kind.is_file() => files.push(entry.path()),
                _ => {}
            }
        }
    }
    files.sort();
    Ok(files)
}

/// Copies the repository, but not over files that the program has `changed`. Keeps the `original` of one of
/// them.
pub fn copy(from: &Path, to: &Path, original: &Path, changed: impl Fn(&Path) -> bool) -> anyhow::Result<()> {
    for file in files(from)? {
        let name = file.strip_prefix(from)?;
        let bytes = fs::read(&file).with_context(|| format!("cannot read {}", file.display()))?;
        if !changed(name) || !to.join(name).exists() {
            write(&to.join(name), &bytes)?;
        }
        if name == original {
            write(&to.join(name).with_extension("original"), &bytes)?;
        }
    }
    Ok(())
}

/// Writes a file, unless it has these bytes already.
pub fn write(file: &Path, bytes: &[u8]) -> anyhow::Result<()> {
    if fs::read(file).is_ok_and(|before| before == bytes) {
        return Ok(());
    }
    let folder = file.parent().expect("a file is in a folder");
    fs::create_dir_all(folder)
        .and_then(|()| fs::write(file, bytes))
        .with_context(|| format!("cannot write {}", file.display()))
}
