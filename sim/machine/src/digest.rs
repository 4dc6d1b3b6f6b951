//! Hashes files of the host, so that a cache can tell whether the inputs of a result are still the same.
//!
//! Each look reads all bytes. XXH3 hashes the files of a database in a few hundredths of a second, so a table of times
//! and inodes would save little, and could be wrong.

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

/// With more bytes or more files, hashing could cost more than it saves.
const BYTES_MAX: u64 = 4 << 30;
const FILES_MAX: usize = 50_000;

/// The size of one read. It fits into the cache of the CPU.
const CHUNK_BYTES: usize = 1 << 17;

/// The parts of the host that shape a run, although no program looks them up: this program and its libraries, the
/// kernel, the CPU, the user, and files that the harness copies or mounts.
#[derive(Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Snapshot {
    /// The hash of all that.
    pub hash: String,
    /// The hash of the files' inodes and times. With it, two snapshots also differ after a change that was undone.
    stamps: String,
}

impl Snapshot {
    /// Takes a snapshot that includes everything at and below `trees`. `None` if that is too much.
    pub fn take(trees: &[PathBuf]) -> Option<Self> {
        let (mut digest, mut stamps) = (Digest::default(), Digest::default());
        digest.add((rustix::system::uname().release(), processor::words(), rustix::process::getuid()));
        digest.contents(Path::new("/proc/self/exe"))?;
        let maps = fs::read_to_string("/proc/self/maps").ok()?;
        let mapped = maps.lines().filter_map(|line| Some(&line[line.find('/')?..]));
        let libraries: BTreeSet<_> = mapped.filter(|path| path.contains(".so")).map(PathBuf::from).collect();
        let (mut waiting, mut files) = (libraries.into_iter().chain(trees.iter().cloned()).collect::<Vec<_>>(), 0);
        while let Some(path) = waiting.pop() {
            let Some(file) = digest.entry(&path) else { continue };
            stamps.add((file.ino(), changed_ns(&file)));
            // Programs see the real times of Python modules that are mounted, and not copied.
            digest.add(path.extension().is_some_and(|ending| ending == "py").then(|| file.mtime()));
            if file.is_file() {
                digest.contents(&path)?;
            } else if file.is_dir() {
                waiting.extend(digest.names(&path).into_iter().map(|name| path.join(name)));
            }
            files += 1;
            if files + waiting.len() > FILES_MAX {
                return None;
            }
        }
        Some(Self { hash: digest.finish(), stamps: stamps.finish() })
    }
}

/// Collects descriptions of files. An error is a description, too, because programs get the same one.
#[derive(Default)]
pub(crate) struct Digest {
    text: String,
    /// The number of bytes that it has read.
    bytes: u64,
    chunk: Vec<u8>,
}

impl Digest {
    pub(crate) fn add(&mut self, value: impl Debug) {
        writeln!(self.text, "{value:?}").expect("a String takes every write");
    }

    /// Adds a path with its mode, its owner, and its length or its target. Does not follow a link.
    pub(crate) fn entry(&mut self, path: &Path) -> Option<Metadata> {
        let file = fs::symlink_metadata(path).map_err(|error| error.kind());
        let describe = |file: &Metadata| {
            let target = file.is_symlink().then(|| fs::read_link(path).ok());
            (file.mode(), file.uid(), file.gid(), file.is_file().then_some(file.len()), target)
        };
        self.add((path, file.as_ref().map(describe)));
        file.ok()
    }

    /// Adds the bytes of a regular file. `None` if a read fails, or if the digest has too many bytes.
    pub(crate) fn contents(&mut self, path: &Path) -> Option<()> {
        let file = File::open(path).map_err(|error| error.kind());
        self.add(file.as_ref().err());
        let Ok(file) = file else { return Some(()) };
        self.bytes = Some(self.bytes.saturating_add(file.metadata().ok()?.len())).filter(|sum| *sum <= BYTES_MAX)?;
        self.chunk.reserve_exact(CHUNK_BYTES);
        while (&file).take(CHUNK_BYTES as u64).read_to_end(&mut self.chunk).ok()? > 0 {
            self.add(xxh3_128(&self.chunk));
            self.chunk.clear();
        }
        Some(())
    }

    /// Adds the names in a directory with their kinds, and returns the names in order.
    pub(crate) fn names(&mut self, path: &Path) -> Vec<OsString> {
        let entries = fs::read_dir(path).map_err(|error| error.kind());
        self.add(entries.as_ref().err());
        let describe = |entry: fs::DirEntry| {
            (entry.file_name(), entry.file_type().ok().map(|kind| (kind.is_file(), kind.is_dir(), kind.is_symlink())))
        };
        let all: BTreeSet<_> = entries.into_iter().flatten().flatten().map(describe).collect();
        self.add(&all);
        all.into_iter().map(|(name, _)| name).collect()
    }

    pub(crate) fn finish(self) -> String {
        format!("{:032x}", xxh3_128(self.text.as_bytes()))
    }
}

/// The time of the last change of a file or of its attributes.
pub(crate) fn changed_ns(file: &Metadata) -> u64 {
    (file.ctime() as u64).saturating_mul(1_000_000_000).saturating_add(file.ctime_nsec() as u64)
}
