//! Hashes host files, so that the cache can tell whether the inputs of a stored result are still the same.
//!
//! Every check reads the files in full. XXH3 hashes a database's files in a few hundredths of a second, so skipping
//! files by their timestamps and inodes would save little, and could be wrong.

use std::{
    collections::BTreeSet,
    ffi::OsString,
    fmt::{Debug, Write as _},
    fs::{self, File, Metadata},
    io::Read as _,
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
};

use xxhash_rust::xxh3::xxh3_128;

use crate::processor;

/// The most bytes that one digest reads. Beyond that, hashing could cost more time than the cache saves.
const BYTES_MAX: u64 = 4 << 30;

/// The most files in one snapshot. Beyond that, hashing could cost more time than the cache saves.
const FILES_MAX: usize = 50_000;

/// The size of one read, which is small enough to fit in the CPU's cache.
const CHUNK_BYTES: usize = 1 << 17;

/// A hash of the parts of the host that affect a run even though no simulated program looks them up: this executable
/// and its libraries, the kernel release, the CPU features, the user ID, and the files that the harness copies or
/// mounts.
#[derive(Debug, PartialEq, Eq)]
pub struct Snapshot {
    /// The hash of those properties and of the files' contents, in hexadecimal.
    pub hash: String,
    /// The hash of the files' inodes and ctimes. It makes two snapshots differ even if a file was changed and then
    /// restored between them.
    stamps: String,
}

impl Snapshot {
    /// Takes a snapshot that includes the files at and below `trees`. Returns `None` if there are too many files or
    /// bytes, or if a read fails.
    pub fn take(trees: &[PathBuf]) -> Option<Self> {
        let mut digest = Digest::default();
        let mut stamps = Digest::default();
        digest.add((rustix::system::uname().release(), processor::feature_words(), rustix::process::getuid()));
        digest.add_contents(Path::new("/proc/self/exe"))?;

        let mut pending: Vec<PathBuf> = loaded_libraries()?.into_iter().chain(trees.iter().cloned()).collect();
        let mut file_count = 0;
        while let Some(path) = pending.pop() {
            let Some(metadata) = digest.add_metadata(&path) else { continue };
            stamps.add((metadata.ino(), ctime_ns(&metadata)));
            // Programs see the real mtime of a Python module that is mounted rather than copied.
            let is_python_module = path.extension().is_some_and(|extension| extension == "py");
            digest.add(is_python_module.then(|| metadata.mtime()));
            if metadata.is_file() {
                digest.add_contents(&path)?;
            } else if metadata.is_dir() {
                let names = digest.add_listing(&path);
                pending.extend(names.into_iter().map(|name| path.join(name)));
            }

            file_count += 1;
            if file_count + pending.len() > FILES_MAX {
                return None;
            }
        }
        Some(Self { hash: digest.finish(), stamps: stamps.finish() })
    }
}

/// Returns the paths of the shared libraries that this process has mapped.
fn loaded_libraries() -> Option<BTreeSet<PathBuf>> {
    let maps = fs::read_to_string("/proc/self/maps").ok()?;
    let mapped_paths = maps.lines().filter_map(|line| Some(&line[line.find('/')?..]));
    Some(mapped_paths.filter(|path| path.contains(".so")).map(PathBuf::from).collect())
}

/// Builds one hash from the metadata, contents and listings of many files.
///
/// If a file cannot be found or opened, the error is hashed instead, because programs get the same error.
#[derive(Default)]
pub(crate) struct Digest {
    /// One line for each value added so far. The final hash is computed from this text.
    text: String,
    /// The total size of the files whose contents were added.
    total_bytes: u64,
    /// The read buffer, which is reused for all files.
    chunk: Vec<u8>,
}

impl Digest {
    /// Adds the `Debug` output of `value` to the hash.
    pub(crate) fn add(&mut self, value: impl Debug) {
        writeln!(self.text, "{value:?}").expect("a String takes every write");
    }

    /// Adds a path with its mode, its owner, and its length or symlink target. Does not follow a symlink. Returns the
    /// metadata, if it could be read.
    pub(crate) fn add_metadata(&mut self, path: &Path) -> Option<Metadata> {
        let metadata = fs::symlink_metadata(path).map_err(|error| error.kind());
        let hashed_fields = |metadata: &Metadata| {
            let length = metadata.is_file().then_some(metadata.len());
            let target = metadata.is_symlink().then(|| fs::read_link(path).ok());
            (metadata.mode(), metadata.uid(), metadata.gid(), length, target)
        };
        self.add((path, metadata.as_ref().map(hashed_fields)));
        metadata.ok()
    }

    /// Adds the contents of a regular file. Returns `None` if a read fails or the digest would exceed [`BYTES_MAX`], in
    /// which case the digest must be discarded.
    pub(crate) fn add_contents(&mut self, path: &Path) -> Option<()> {
        let file = File::open(path).map_err(|error| error.kind());
        self.add(file.as_ref().err());
        let Ok(file) = file else { return Some(()) };

        let total_bytes = self.total_bytes.saturating_add(file.metadata().ok()?.len());
        if total_bytes > BYTES_MAX {
            return None;
        }
        self.total_bytes = total_bytes;

        self.chunk.reserve_exact(CHUNK_BYTES);
        while (&file).take(CHUNK_BYTES as u64).read_to_end(&mut self.chunk).ok()? > 0 {
            self.add(xxh3_128(&self.chunk));
            self.chunk.clear();
        }
        Some(())
    }

    /// Adds the name and file type of each entry in a directory. Returns the names, sorted.
    pub(crate) fn add_listing(&mut self, path: &Path) -> Vec<OsString> {
        let entries = fs::read_dir(path).map_err(|error| error.kind());
        self.add(entries.as_ref().err());
        let name_and_type = |entry: fs::DirEntry| {
            (entry.file_name(), entry.file_type().ok().map(|kind| (kind.is_file(), kind.is_dir(), kind.is_symlink())))
        };
        let listing: BTreeSet<_> = entries.into_iter().flatten().flatten().map(name_and_type).collect();
        self.add(&listing);
        listing.into_iter().map(|(name, _)| name).collect()
    }

    /// Returns the hash of everything that was added, as 32 hexadecimal digits.
    pub(crate) fn finish(self) -> String {
        format!("{:032x}", xxh3_128(self.text.as_bytes()))
    }
}

/// Returns the Unix time in nanoseconds at which a file's contents or metadata last changed.
pub(crate) fn ctime_ns(metadata: &Metadata) -> u64 {
    (metadata.ctime() as u64).saturating_mul(1_000_000_000).saturating_add(metadata.ctime_nsec() as u64)
}
