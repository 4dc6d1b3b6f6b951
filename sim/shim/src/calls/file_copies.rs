//! Calls that copy from a file to another descriptor. They read and write in pieces, so the record sees each write.

use super::{perform, writes::partial};
use crate::prelude::*;

pub fn sendfile(task: &mut Task, to: Fd, from: Fd, offset: Ptr<usize>, count: usize) -> Result {
    if !real::fstat(from)?.is(S_IFREG) || real::status(to)? & O_APPEND != 0 {
        return Err(EINVAL);
    }
    copy(task, (from, offset), (to, Ptr::NULL), count)
}

pub fn copy_file_range(
    task: &mut Task,
    from: Fd,
    from_offset: Ptr<usize>,
    to: Fd,
    to_offset: Ptr<usize>,
    count: usize,
    _: Flags<0>,
) -> Result {
    let [one, other] = [real::fstat(from)?, real::fstat(to)?];
    match () {
        () if one.is(S_IFDIR) || other.is(S_IFDIR) => Err(EISDIR),
        () if !one.is(S_IFREG) || !other.is(S_IFREG) => Err(EINVAL),
        () if real::status(to)? & O_APPEND != 0 => Err(EBADF),
        () if one.st_dev != other.st_dev => Err(EXDEV),
        () if one.st_ino == other.st_ino => {
            let (from_at, to_at) = (place((from, from_offset))?, place((to, to_offset))?);
            let count = count.min((one.st_size as usize).saturating_sub(from_at));
            if from_at.abs_diff(to_at) < count {
                Err(EINVAL)
            } else {
                copy(task, (from, from_offset), (to, to_offset), count)
            }
        }
        () => copy(task, (from, from_offset), (to, to_offset), count),
    }
}

/// A descriptor, and the offset that stands for its position unless it is null.
type Side = (Fd, Ptr<usize>);

fn place((fd, offset): Side) -> Result {
    offset.load_optional()?.map_or_else(|| real::position(fd), Ok)
}

#[inline(never)]
fn copy(task: &mut Task, (from, from_offset): Side, (to, to_offset): Side, count: usize) -> Result {
    const PIECE: usize = 16384;
    let (mut buffer, mut total) = ([0u8; PIECE], 0);
    while total < count {
        let (at, to_at) = (place((from, from_offset))?, to_offset.load_optional()?);
        // SAFETY: the calls get the length, and nothing else uses the buffer.
        let buffer = unsafe { lend(buffer.as_mut_ptr()) }.address();
        // SAFETY: the only address is that of the lent buffer, and the call writes at most its length.
        let read =
            match unsafe { perform(task, __NR_pread64, [from.word(), buffer, PIECE.min(count - total), at, 0, 0]) } {
                Ok(read @ 1..) => read,
                end => return partial(total, end),
            };
        let number = if to_at.is_some() { __NR_pwrite64 } else { __NR_write };
        // SAFETY: the only address is that of the lent buffer, of which the call reads a part.
        let written = match unsafe { perform(task, number, [to.word(), buffer, read, to_at.unwrap_or(0), 0, 0]) } {
            Ok(written) => written,
            failed => return partial(total, failed),
        };
        to_offset.store_optional(to_at.unwrap_or(0) + written)?;
        if from_offset.is_null() {
            real::lseek(from, at + written, SEEK_SET)?;
        }
        from_offset.store_optional(at + written)?;
        total += written;
        if written < read {
            break;
        }
    }
    Ok(total)
}
