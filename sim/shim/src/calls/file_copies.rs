//! `sendfile` and `copy_file_range`, which copy from a file to another descriptor.
//!
//! The real calls would move the data without the shim seeing it. So these handlers copy in chunks through the ordinary
//! read and write handlers, which record each write for the disk model.

use super::{nested_call, path_only, writes::partial_result};
use crate::prelude::*;

/// Copies from a regular file to any descriptor through the read and write handlers, so that the simulation sees the
/// data. Returns the number of bytes copied.
pub fn sendfile(task: &mut Task, to: Fd, from: Fd, offset: Ptr<usize>, count: usize) -> Result {
    path_only::require_open_file(from)?;
    if !real::fstat(from)?.is(S_IFREG) || real::status_flags(to)? & O_APPEND != 0 {
        return Err(EINVAL);
    }
    copy(task, Endpoint { fd: from, offset }, Endpoint { fd: to, offset: Ptr::NULL }, count)
}

/// Copies between two regular files through the read and write handlers, so that the disk model sees the data. Returns
/// the number of bytes copied.
pub fn copy_file_range(
    task: &mut Task,
    from: Fd,
    from_offset: Ptr<usize>,
    to: Fd,
    to_offset: Ptr<usize>,
    mut count: usize,
    _: Flags<0>,
) -> Result {
    path_only::require_open_file(to)?;
    let source_stat = real::fstat(from)?;
    let target_stat = real::fstat(to)?;
    if source_stat.is(S_IFDIR) || target_stat.is(S_IFDIR) {
        return Err(EISDIR);
    }
    if !source_stat.is(S_IFREG) || !target_stat.is(S_IFREG) {
        return Err(EINVAL);
    }
    if real::status_flags(to)? & O_APPEND != 0 {
        return Err(EBADF);
    }
    if source_stat.st_dev != target_stat.st_dev {
        return Err(EXDEV);
    }

    let source = Endpoint { fd: from, offset: from_offset };
    let target = Endpoint { fd: to, offset: to_offset };
    if source_stat.st_ino == target_stat.st_ino {
        // Within one file, the two ranges must not overlap.
        let read_offset = source.current_offset()?;
        let write_offset = target.current_offset()?;
        count = count.min((source_stat.st_size as usize).saturating_sub(read_offset));
        if read_offset.abs_diff(write_offset) < count {
            return Err(EINVAL);
        }
    }
    copy(task, source, target, count)
}

/// The source or the target of a `sendfile` or `copy_file_range` call.
#[derive(Clone, Copy)]
struct Endpoint {
    fd: Fd,
    /// The program's variable with the offset to use and advance. If it is null, the descriptor's own offset is used.
    offset: Ptr<usize>,
}

impl Endpoint {
    /// Returns the file offset at which the copy continues.
    fn current_offset(self) -> Result {
        match self.offset.load_optional()? {
            Some(offset) => Ok(offset),
            None => real::file_offset(self.fd),
        }
    }
}

/// Copies up to `count` bytes through a buffer on the stack, advances both offsets, and returns the number of bytes
/// copied. It stops early at the end of the source, or after a short or failed write.
#[inline(never)]
fn copy(task: &mut Task, source: Endpoint, target: Endpoint, count: usize) -> Result {
    /// The size of the stack buffer, and so the most bytes that one read and write copy.
    const CHUNK_BYTES: usize = 16384;

    let mut buffer = [0u8; CHUNK_BYTES];
    let mut total = 0;
    while total < count {
        let read_offset = source.current_offset()?;
        let explicit_write_offset = target.offset.load_optional()?;
        // SAFETY: both nested calls get a length within the buffer, and nothing else uses it.
        let buffer = unsafe { lend(buffer.as_mut_ptr()) }.address();

        let arguments = [source.fd.word(), buffer, CHUNK_BYTES.min(count - total), read_offset, 0, 0];
        // SAFETY: the only address is that of the lent buffer, and the call writes at most its length.
        let read = match unsafe { nested_call(task, __NR_pread64, arguments) } {
            Ok(read @ 1..) => read,
            eof_or_error => return partial_result(total, eof_or_error),
        };

        let write_call = if explicit_write_offset.is_some() { __NR_pwrite64 } else { __NR_write };
        let write_offset = explicit_write_offset.unwrap_or(0);
        let arguments = [target.fd.word(), buffer, read, write_offset, 0, 0];
        let full_file = task.kernel.pace.failable_calls.full_file;
        // SAFETY: the only address is that of the lent buffer, and the call reads only a part of it.
        let written = match unsafe { nested_call(task, write_call, arguments) } {
            Ok(written) => written,
            Err(ENOSPC) if total > 0 && full_file.is_some() => {
                // The short count hides the injected error, so keep that for the program's next call.
                task.kernel.pace.failable_calls.full_file = full_file;
                break;
            }
            failed => return partial_result(total, failed),
        };

        // The source advances only by the bytes that were written.
        target.offset.store_optional(write_offset + written)?;
        if source.offset.is_null() {
            real::lseek(source.fd, read_offset + written, SEEK_SET)?;
        } else {
            source.offset.store(read_offset + written)?;
        }
        total += written;
        if written < read {
            break;
        }
    }
    Ok(total)
}
