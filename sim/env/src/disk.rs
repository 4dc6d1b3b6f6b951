//! The disk of a process: files and directories below one root.

use std::{io, sync::Arc};

use bytes::Bytes;

use crate::BoxFuture;

/// How to open a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Open {
    /// Opens an existing file for reading; `NotFound` if there is none.
    Read,
    /// Opens an existing file for reading and writing; `NotFound` if there is none.
    Write,
    /// Opens a file for reading and writing, and creates it if it is missing.
    Create,
    /// Creates a file for reading and writing; `AlreadyExists` if there is one.
    CreateNew,
    /// Opens a file for reading and writing, and creates or empties it.
    Truncate,
}

/// The result of [`Disk::stat`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stat {
    /// A file with its length in bytes.
    File(u64),
    /// A directory.
    Dir,
}

/// The directory tree of a process.
///
/// Paths are relative and separated by `/`, without `.` or `..`. The empty path is the root.
///
/// [`File::sync`] makes written bytes durable. [`Disk::sync_dir`] makes the names in a directory
/// durable, after files in it were created, renamed or removed.
///
/// A call that has begun takes effect even if its future is dropped. A write that fails may have stored a prefix.
///
/// Errors have the kinds that the operating system gives them: `NotFound`, `AlreadyExists`,
/// `StorageFull`, `DirectoryNotEmpty`. EIO has no kind of its own.
pub trait Disk: Send + Sync {
    /// Opens a file.
    fn open<'a>(&'a self, path: &'a str, how: Open) -> BoxFuture<'a, io::Result<Arc<dyn File>>>;
    /// Creates a directory. Its parent must exist. It is no error if the directory exists.
    fn create_dir<'a>(&'a self, path: &'a str) -> BoxFuture<'a, io::Result<()>>;
    /// Lists the names in a directory, sorted.
    fn list<'a>(&'a self, path: &'a str) -> BoxFuture<'a, io::Result<Vec<String>>>;
    /// Renames a file and replaces the target if there is one.
    fn rename<'a>(&'a self, from: &'a str, to: &'a str) -> BoxFuture<'a, io::Result<()>>;
    /// Removes a file.
    fn remove<'a>(&'a self, path: &'a str) -> BoxFuture<'a, io::Result<()>>;
    /// Removes an empty directory.
    fn remove_dir<'a>(&'a self, path: &'a str) -> BoxFuture<'a, io::Result<()>>;
    /// Describes the file or directory at `path`, or returns `None` if there is none.
    fn stat<'a>(&'a self, path: &'a str) -> BoxFuture<'a, io::Result<Option<Stat>>>;
    /// Makes the names in a directory durable.
    fn sync_dir<'a>(&'a self, path: &'a str) -> BoxFuture<'a, io::Result<()>>;
}

/// An open file. It stays usable when its name is renamed or removed.
#[expect(clippy::len_without_is_empty, reason = "`len` is an I/O call, not a collection's length")]
pub trait File: Send + Sync {
    /// Reads up to `len` bytes at `offset`. It returns fewer at the end of the file, and after a
    /// short read.
    fn read_at(&self, offset: u64, len: usize) -> BoxFuture<'_, io::Result<Bytes>>;
    /// Writes all of `data` at `offset`.
    fn write_at(&self, offset: u64, data: Bytes) -> BoxFuture<'_, io::Result<()>>;
    /// Writes all of `data` at the end of the file and returns the offset of its first byte.
    fn append(&self, data: Bytes) -> BoxFuture<'_, io::Result<u64>>;
    /// Sets the length of the file. New bytes are zero.
    fn truncate(&self, len: u64) -> BoxFuture<'_, io::Result<()>>;
    /// The length of the file in bytes.
    fn len(&self) -> BoxFuture<'_, io::Result<u64>>;
    /// Makes the bytes and the length of the file durable.
    fn sync(&self) -> BoxFuture<'_, io::Result<()>>;
}

/// Reads exactly `len` bytes and repeats short reads. `UnexpectedEof` if the file ends before that.
pub async fn read_exact_at(file: &dyn File, offset: u64, len: usize) -> io::Result<Bytes> {
    let first = file.read_at(offset, len).await?;
    if first.len() == len {
        return Ok(first);
    }
    let mut all = Vec::with_capacity(len);
    all.extend_from_slice(&first);
    while all.len() < len {
        let more = file.read_at(offset + all.len() as u64, len - all.len()).await?;
        if more.is_empty() {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        all.extend_from_slice(&more);
    }
    Ok(all.into())
}
