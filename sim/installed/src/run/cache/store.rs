//! Stores the cache entries on disk, one file each, in a directory that only the user can access.
//!
//! A file consists of a line of JSON, raw bytes and a checksum. It is written under a temporary name and then renamed,
//! so several commands can share the directory. Its modification time is the time of its last use, which determines
//! the eviction order.
//!
//! All errors are ignored, because the worst consequence is that a process computes an entry again.

use std::{
    fs::{self, DirBuilder, File, Permissions, TryLockError},
    io::{self, BufRead as _, BufReader, Read as _, Write as _},
    os::unix::fs::{DirBuilderExt as _, MetadataExt as _, OpenOptionsExt as _, PermissionsExt as _},
    path::PathBuf,
    time::{Duration, Instant, SystemTime},
};

use machine::Attachment;
use rustix::process::{Resource, geteuid, getrlimit};
use serde::{Serialize, de::DeserializeOwned};
use xxhash_rust::xxh3::xxh3_128;

/// The longest wait for another process that is computing the same entry. That process may be suspended or hung.
const LOCK_WAIT_MAX: Duration = Duration::from_secs(60);

/// The time between two attempts to lock a cache entry.
const LOCK_RETRY_INTERVAL: Duration = Duration::from_millis(20);

/// The length of the 128-bit checksum at the end of each entry's file.
const CHECKSUM_BYTES: usize = 16;

/// The permissions of the cache directory. Entries can contain passwords, so only the owner has access.
const PRIVATE_DIRECTORY_MODE: u32 = 0o700;

/// The permission bits that give the group or other users any access.
const GROUP_AND_OTHERS_BITS: u32 = 0o077;

/// The directory that holds the cached responses, with a size limit that is enforced by evicting the least recently
/// used entries.
pub struct Store {
    directory: PathBuf,
    /// The limit on the total size of the entries.
    bytes_max: u64,
}

/// A file lock on one cache entry, which lets one process compute the entry while the others wait. Dropping it releases
/// the lock and removes the lock file.
pub struct EntryLock {
    path: PathBuf,
    _file: File,
}

impl Drop for EntryLock {
    fn drop(&mut self) {
        // A waiting process can still lock the removed file while another one locks a new file with the same name. They
        // may then both compute the entry, which only costs time.
        let _ = fs::remove_file(&self.path);
    }
}

impl Store {
    /// Opens the user's cache directory, which is next to the image cache, and creates it if necessary. Returns `None`
    /// if the cache is disabled, or if the directory cannot be made private to the user.
    pub fn open() -> Option<Self> {
        let bytes_max = harness::cache::size().ok().filter(|bytes| *bytes > 0)?;
        let directory = images::cache_directory().join("runs");
        DirBuilder::new().recursive(true).mode(PRIVATE_DIRECTORY_MODE).create(&directory).ok()?;

        let metadata = directory.metadata().ok()?;
        if metadata.uid() != geteuid().as_raw() {
            return None;
        }
        if metadata.mode() & GROUP_AND_OTHERS_BITS != 0 {
            fs::set_permissions(&directory, Permissions::from_mode(PRIVATE_DIRECTORY_MODE)).ok()?;
        }
        Some(Self { directory, bytes_max })
    }

    /// Locks the entry `key`, and waits if another process holds the lock. Returns `None` if the lock file cannot be
    /// opened, or after `timeout`, which is capped at [`LOCK_WAIT_MAX`].
    pub fn lock(&self, key: &str, timeout: Duration) -> Option<EntryLock> {
        let path = self.directory.join(format!("{key}.lock"));
        let deadline = Instant::now() + timeout.min(LOCK_WAIT_MAX);
        let file = File::options().append(true).create(true).mode(0o600).open(&path).ok()?;
        while matches!(file.try_lock(), Err(TryLockError::WouldBlock)) {
            if Instant::now() >= deadline {
                return None;
            }
            std::thread::sleep(LOCK_RETRY_INTERVAL);
        }
        Some(EntryLock { path, _file: file })
    }

    /// Reads the value and the raw bytes of the entry `key`, and marks it as recently used. Returns `None` if the entry
    /// is missing or corrupted.
    pub fn load<T: DeserializeOwned>(&self, key: &str) -> Option<(T, Attachment)> {
        let file = File::open(self.directory.join(key)).ok()?;
        let (mut reader, mut json_line, mut stored_checksum) = (BufReader::new(&file), Vec::new(), [0; CHECKSUM_BYTES]);
        reader.read_until(b'\n', &mut json_line).ok()?;
        let raw_length = file.metadata().ok()?.len().checked_sub((json_line.len() + CHECKSUM_BYTES) as u64)?;
        let raw_bytes = Attachment::read(&mut reader.by_ref().take(raw_length)).ok()?;
        reader.read_exact(&mut stored_checksum).ok()?;
        if stored_checksum != checksum(key, &json_line, &raw_bytes).ok()? {
            return None;
        }
        let value = serde_json::from_slice(&json_line).ok()?;

        let _ = file.set_modified(SystemTime::now());
        Some((value, raw_bytes))
    }

    /// Writes the entry `key`, and then evicts old entries if the cache exceeds its size limit. An entry that is too
    /// large or cannot be written is silently dropped.
    pub fn save(&self, key: &str, value: &impl Serialize, raw_bytes: &Attachment) {
        let json_line = serde_json::to_string(value).expect("an entry is plain data") + "\n";
        let length = (json_line.len() + CHECKSUM_BYTES) as u64 + raw_bytes.length();
        // Writing beyond `RLIMIT_FSIZE` would kill this process.
        let file_size_limit = getrlimit(Resource::Fsize).current.unwrap_or(u64::MAX);
        if length > self.bytes_max.min(file_size_limit) {
            return;
        }

        let _ = self.write_atomically(key, json_line.as_bytes(), raw_bytes);
        self.evict();
    }

    /// Writes an entry to a temporary file, and renames it to `key`, so that no reader sees a partial entry.
    fn write_atomically(&self, key: &str, json_line: &[u8], raw_bytes: &Attachment) -> io::Result<()> {
        let mut file = tempfile::NamedTempFile::new_in(&self.directory)?;
        file.write_all(json_line)?;
        raw_bytes.write_to(&mut file)?;
        file.write_all(&checksum(key, json_line, raw_bytes)?)?;
        // The kernel's own timestamps are too coarse to tell which entry was used last.
        file.as_file().set_modified(SystemTime::now())?;
        file.persist(self.directory.join(key))?;
        Ok(())
    }

    /// Removes the least recently used files until the rest fit within the size limit. This eventually also removes the
    /// temporary files that killed processes left behind.
    fn evict(&self) {
        let describe = |entry: fs::DirEntry| {
            let metadata = entry.metadata().ok()?;
            Some((metadata.modified().ok()?, metadata.len(), entry.path()))
        };
        let entries = fs::read_dir(&self.directory).into_iter().flatten().flatten();
        let mut oldest_first: Vec<_> = entries.filter_map(describe).collect();
        oldest_first.sort();

        let mut total_bytes: u64 = oldest_first.iter().map(|(_, length, _)| length).sum();
        for (_, length, path) in oldest_first {
            if total_bytes <= self.bytes_max {
                break;
            }
            // Another process may have removed the file already.
            let _ = fs::remove_file(path);
            total_bytes -= length;
        }
    }
}

/// Returns the checksum of a cache entry. It covers the key, so a file under the wrong name counts as corrupted.
fn checksum(key: &str, json_line: &[u8], raw_bytes: &Attachment) -> io::Result<[u8; CHECKSUM_BYTES]> {
    let hashes = [xxh3_128(key.as_bytes()), xxh3_128(json_line), raw_bytes.hash()?].map(u128::to_le_bytes);
    Ok(xxh3_128(hashes.as_flattened()).to_le_bytes())
}
