//! Calls that write to files, to the output, and to pipes and sockets.

use core::ops::Range;

use super::{maps, net, overlays, reads, space, unix};
use crate::{kernel::record::Kind, prelude::*};

pub fn write(task: &mut Task, fd: Fd, bytes: Bytes) -> Result {
    write_at(task, fd, Buffers::One(bytes), None, 0)
}

pub fn writev(task: &mut Task, fd: Fd, buffers: Buffers) -> Result {
    write_at(task, fd, buffers, None, 0)
}

pub fn pwrite64(task: &mut Task, fd: Fd, bytes: Bytes, offset: usize) -> Result {
    write_at(task, fd, Buffers::One(bytes), Some(offset), 0)
}

pub fn pwritev(task: &mut Task, fd: Fd, buffers: Buffers, offset: usize) -> Result {
    write_at(task, fd, buffers, Some(offset), 0)
}

pub fn pwritev2(task: &mut Task, fd: Fd, buffers: Buffers, offset: i64, _upper: usize, flags: u32) -> Result {
    write_at(task, fd, buffers, reads::offset_with(offset, flags)?, flags)
}

/// `offset` is `None` if the call writes at the position of the descriptor. `flags` are those of `pwritev2`.
fn write_at(task: &mut Task, fd: Fd, buffers: Buffers, offset: Option<usize>, flags: u32) -> Result {
    if let Some(socket) = net::find(task, fd).filter(|_| offset.is_none()) {
        return net::send(task, socket, buffers, 0, Bytes::ZERO);
    }
    let stat = real::fstat(fd)?;
    // The file tells the stream, because a shell moves descriptors for `>&2` and `2>&1`.
    let settings = &task.kernel.settings;
    let special = match () {
        () if stat.st_dev != settings.system => None,
        () if stat.st_ino == settings.notes => Some((Kind::Note, fd.0 as u64)),
        () if stat.st_ino == settings.output => Some((Kind::Output, 1)),
        () => (stat.st_ino == task.outside.errors).then_some((Kind::Output, 2)),
    };
    if let Some((kind, stream)) = special {
        maps::record_changes(task);
        buffers.parts().try_for_each(|part| record::push_from(task, kind, [stream, 0, 0], &[part]))?;
        // A note may be a failure, which ends the run at this moment.
        task.kernel.pace.has_news |= kind == Kind::Note && task.kernel.settings.cluster;
        return Ok(buffers.length());
    }
    if stat.is(S_IFSOCK) {
        return if offset.is_none() { unix::send(task, fd, buffers, 0, Msghdr::ZERO) } else { Err(ESPIPE) };
    }
    if !stat.is(S_IFREG) {
        return write_in_turns(task, fd, buffers, offset.is_some());
    }
    let is_on_disk = record::is_on_disk(task, &stat);
    let length = buffers.length();
    let fitting = if is_on_disk { space::admit_write(task, (fd, &stat), offset, length, flags)? } else { length };
    reads::check_alignment(task, fd, offset, length)?;
    let count = if fitting < length { write_short(fd, buffers, fitting, offset, flags) } else { task.forward() }?;
    if count > 0 && is_on_disk {
        let status = real::status(fd)?;
        let end = match offset {
            Some(_) if status & O_APPEND != 0 || flags & RWF_APPEND != 0 => real::fstat(fd)?.st_size as usize,
            Some(offset) => offset + count,
            None => real::position(fd)?,
        };
        let is_durable = status & O_DSYNC != 0 || flags & (RWF_DSYNC | RWF_SYNC) != 0;
        record::file(task, stat.st_ino).size = stat.st_size.max(end as u64);
        record_pages(task, stat.st_ino, end - count..end, is_durable, buffers)?;
        record::touch(task, stat.st_ino, true);
        if is_durable {
            record::wait_for_sync(task, true);
        }
    } else if count > 0 {
        overlays::touch(task, || Ok(stat));
    }
    Ok(count)
}

/// Writes at most `most` bytes of the first buffer that has any, because the disk has no blocks for more.
fn write_short(fd: Fd, buffers: Buffers, most: usize, offset: Option<usize>, flags: u32) -> Result {
    let part = buffers.parts().find(|part| part.length > 0).ok_or(EFAULT)?.split(most).0;
    // SAFETY: the call only reads the range and the program's bytes. The offset -1 stands for the position.
    unsafe { sys!(__NR_pwritev2, fd, lend(&part), 1, offset.unwrap_or(usize::MAX), 0, flags) }
}

/// Writes down a write. The real kernel writes page after page, and a power loss can come between two of them.
fn record_pages(task: &mut Task, inode: u64, range: Range<usize>, is_durable: bool, buffers: Buffers) -> Result<()> {
    maps::note_change(task, inode, range.clone());
    maps::record_changes(task);
    // The parts of the next entry lie between `begin` and `at`.
    let mut parts = [Bytes::ZERO; 64];
    let mut used = 0;
    let mut begin = range.start;
    let mut at = range.start;
    for part in buffers.parts() {
        let mut rest = part.split(range.end - at).0;
        while rest.length > 0 {
            (parts[used], rest) = rest.split(PAGE_SIZE - at % PAGE_SIZE);
            (at, used) = (at + parts[used].length, used + 1);
            if at == range.end || at.is_multiple_of(PAGE_SIZE) || used == parts.len() {
                let marks = u64::from(is_durable) | u64::from(at < range.end) << 1;
                record::push_from(task, Kind::Write, [inode, begin as u64, marks], &parts[..used])?;
                (begin, used) = (at, 0);
            }
        }
    }
    Ok(())
}

/// Writes to a pipe or the like. A real write of many bytes would wait for a reader, which has no turn then. So they go
/// in pieces, each of which fits at once. No other write comes between the bytes of a small one.
fn write_in_turns(task: &mut Task, fd: Fd, buffers: Buffers, has_offset: bool) -> Result {
    let write = |task: &mut Task, piece: Option<Bytes>| {
        let real = |task: &mut Task| {
            piece.map_or_else(|| task.forward(), |piece| real::write_from(fd, piece.at, piece.length))
        };
        let written = waits::until_ready(task, fd, POLLOUT, NEVER).and_then(|()| real(task));
        task.schedule().changed();
        if written == Err(EPIPE) {
            delivery::break_pipe(task);
        }
        written
    };
    if buffers.length() <= PIPE_BUF || has_offset || !real::blocks(fd) {
        return write(task, None);
    }
    let mut total = 0;
    for piece in buffers.parts().flat_map(|part| part.pieces(PIPE_BUF)) {
        match write(task, Some(piece)) {
            Ok(count) => total += count,
            failed => return partial(total, failed),
        }
    }
    Ok(total)
}

/// The result of a call that stops after `total` bytes. The program learns the reason only if there are none.
pub fn partial(total: usize, reason: Result) -> Result {
    if total > 0 { Ok(total) } else { reason }
}
