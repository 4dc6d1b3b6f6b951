//! Carries Python's compiled modules from one copy of a project to another.
//!
//! A `.pyc` file names the modification time of its source, which depends on the run's date. So each copy gets the time
//! of its own source, and a hash ensures that this is still the same text.

use std::{
    fs::{self, Metadata},
    io,
    ops::Range,
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
    sync::Arc,
};

use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64;

use super::copy::{SYNTHETIC_TIME_NS, set_file_times};

const CACHE_DIRECTORY: &str = "__pycache__";

/// The part of a `.pyc` header with the flags, and the time and size of the source (PEP 552).
const SOURCE_STAMP: Range<usize> = 4..16;

/// The `.pyc` files that a test wrote into its copy of the project.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct Bytecode {
    modules: Vec<Module>,
    /// The contents of all files. They are too large for JSON, so they travel beside it.
    #[serde(skip)]
    pub bytes: Arc<Vec<u8>>,
}

#[derive(Clone, Serialize, Deserialize)]
struct Module {
    /// The path of the source, relative to the project.
    source: PathBuf,
    source_hash: u64,
    /// The name of the `.pyc` file.
    name: String,
    /// Its place in [`Bytecode::bytes`].
    range: Range<usize>,
}

impl Bytecode {
    /// Collects the files below `project` that match their sources. It leaves out mounted directories.
    pub fn collect(project: &Path) -> Self {
        let device = |path: &Path| path.symlink_metadata().ok().filter(Metadata::is_dir).map(|it| it.dev());
        let project_device = device(project);
        let mut bytecode = Self::default();
        let mut directories = vec![PathBuf::new()];
        while let Some(directory) = directories.pop() {
            let entries = fs::read_dir(project.join(&directory)).into_iter().flatten().flatten();
            let mut names: Vec<String> = entries.filter_map(|entry| entry.file_name().into_string().ok()).collect();
            // The order of creation determines the inodes that programs see.
            names.sort();
            for name in names {
                if directory.ends_with(CACHE_DIRECTORY) {
                    bytecode.add(project, &directory, name);
                } else if device(&project.join(&directory).join(&name)) == project_device {
                    directories.push(directory.join(name));
                }
            }
        }
        bytecode
    }

    fn add(&mut self, project: &Path, cache: &Path, name: String) -> Option<()> {
        let (module, _) = name.strip_suffix(".pyc")?.split_once('.')?;
        let source = cache.with_file_name(format!("{module}.py"));
        let (stamp, source_hash) = inspect(&project.join(&source))?;
        let (_, code) = read_regular_file(&project.join(cache).join(&name))?;
        if code.get(SOURCE_STAMP)? == stamp {
            let range = self.bytes.len()..self.bytes.len() + code.len();
            self.modules.push(Module { source, source_hash, name, range });
            Arc::make_mut(&mut self.bytes).extend(code);
        }
        Some(())
    }

    /// Returns the length that [`Self::bytes`] must have.
    pub fn byte_count(&self) -> usize {
        self.modules.last().map_or(0, |module| module.range.end)
    }

    /// Writes the files into a fresh copy of the project, unless their source is missing or different.
    pub(super) fn restore(&self, project: &Path) -> io::Result<()> {
        for Module { source, source_hash, name, range } in &self.modules {
            let source = project.join(source);
            let Some((stamp, _)) = inspect(&source).filter(|(_, hash)| hash == source_hash) else { continue };
            let mut code = self.bytes.get(range.clone()).ok_or(io::ErrorKind::UnexpectedEof)?.to_vec();
            code[SOURCE_STAMP].copy_from_slice(&stamp);

            let cache = source.with_file_name(CACHE_DIRECTORY);
            fs::create_dir_all(&cache)?;
            let file = cache.join(name);
            fs::write(&file, code)?;
            for changed in [&*file, &*cache].into_iter().chain(cache.parent()) {
                set_file_times(changed, SYNTHETIC_TIME_NS)?;
            }
        }
        Ok(())
    }
}

/// Returns the [`SOURCE_STAMP`] and the hash of a source file.
fn inspect(source: &Path) -> Option<(Vec<u8>, u64)> {
    let (metadata, text) = read_regular_file(source)?;
    let flags = 0;
    let stamp = [flags, metadata.mtime() as u32, metadata.len() as u32].map(u32::to_le_bytes).concat();
    Some((stamp, xxh3_64(&text)))
}

fn read_regular_file(path: &Path) -> Option<(Metadata, Vec<u8>)> {
    let metadata = path.symlink_metadata().ok().filter(Metadata::is_file)?;
    Some((metadata, fs::read(path).ok()?))
}
