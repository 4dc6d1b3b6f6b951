//! The `write` family of calls, for files, standard output, pipes and sockets.
//!
//! A write to the simulated disk goes to the real file, and is also recorded with its data, so that the disk model can
//! decide what survives a power loss. A write to standard output or standard error is only recorded.

use core::ops::Range;

use super::{direct_io, maps, net, overlays, reads, space, syncs, timers, unix};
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

pub fn pwritev2(task: &mut Task, fd: Fd, buffers: Buffers, offset: i64, _offset_high: usize, flags: u32) -> Result {
    write_at(task, fd, buffers, reads::check_v2_arguments(offset, flags)?, flags)
}

/// Implements all write calls, according to the kind of file behind `fd`. An `offset` of `None` writes at the
/// descriptor's own offset, and `flags` are those of `pwritev2`. For files and pipes, the program's original call may
/// be forwarded, so the arguments must describe that call.
fn write_at(task: &mut Task, fd: Fd, buffers: Buffers, offset: Option<usize>, flags: u32) -> Result {
    if let Some(socket) = net::find(task, fd)
        && offset.is_none()
    {
        return net::send(task, socket, buffers, 0, Msghdr::ZERO)
            .inspect(|count| written::note_sent(task, buffers, *count));
    }

    if timers::is_unwritable(task, fd) {
        return Err(if offset.is_none() { EINVAL } else { ESPIPE });
    }

    let mut stat = real::fstat(fd)?;
    if buffers.length() > 0 && direct_io::wait_for_disk(task, fd, &stat)? {
        stat = real::fstat(fd)?;
    }
    let count = write_by_file_type(task, fd, &stat, buffers, offset, flags)?;
    written::note_write(task, fd, &stat, offset, buffers, count);
    Ok(count)
}

/// Performs the current write call on anything but a network socket. `stat` describes the file as it was before.
fn write_by_file_type(
    task: &mut Task,
    fd: Fd,
    stat: &Stat,
    buffers: Buffers,
    offset: Option<usize>,
    flags: u32,
) -> Result {
    if let Some((kind, stream)) = captured_stream(task, fd, stat) {
        maps::record_changes(task);
        for part in buffers.parts() {
            record::push_from_program(task, kind, [stream, 0, 0], &[part])?;
        }
        // A note may report a failure, which must end the run at once. So the harness runs right after this call.
        task.kernel.pace.has_news |= kind == Kind::Note && task.kernel.settings.cluster;
        return Ok(buffers.length());
    }
    if stat.is(S_IFSOCK) {
        return if offset.is_none() { unix::send(task, fd, buffers, 0, Msghdr::ZERO) } else { Err(ESPIPE) };
    }
    if !stat.is(S_IFREG) {
        return write_pipe_or_device(task, fd, buffers, offset.is_some());
    }
    write_regular_file(task, fd, stat, buffers, offset, flags)
}

/// Checks whether writes to a file are logged for the harness instead of being performed. That applies to standard
/// output, standard error, and the file for messages to the harness.
///
/// If so, returns the kind of log entry and its stream number: 1 for standard output, 2 for standard error, and `fd`
/// for a message.
///
/// The stream is identified by its file and not by its descriptor, because shells move descriptors for `>&2` and
/// `2>&1`.
fn captured_stream(task: &Task, fd: Fd, stat: &Stat) -> Option<(Kind, u64)> {
    let settings = &task.kernel.settings;
    if stat.st_dev != settings.system {
        None
    } else if stat.st_ino == settings.notes {
        Some((Kind::Note, fd.0 as u64))
    } else if stat.st_ino == settings.output {
        Some((Kind::Output, 1))
    } else if stat.st_ino == task.outside.errors {
        Some((Kind::Output, 2))
    } else {
        None
    }
}

/// Performs the current write call on a regular file, which `stat` describes as it was before. On the simulated disk,
/// it first applies injected faults, and afterwards records the data. A synchronous write also waits as long as a sync.
fn write_regular_file(
    task: &mut Task,
    fd: Fd,
    stat: &Stat,
    buffers: Buffers,
    offset: Option<usize>,
    flags: u32,
) -> Result {
    let is_on_disk = record::is_on_disk(task, stat);
    let length = buffers.length();
    let admitted = if is_on_disk { space::admit_write(task, fd, stat, offset, length, flags)? } else { length };
    direct_io::check_alignment(task, fd, offset, buffers)?;

    let count = if admitted < length { write_short(fd, buffers, admitted, offset, flags)? } else { task.forward()? };
    if count == 0 {
        return Ok(0);
    }
    space::count_written(task, count as u64);
    let is_durable = |status: u32| status & O_DSYNC != 0 || flags & (RWF_DSYNC | RWF_SYNC) != 0;
    if !is_on_disk {
        overlays::touch(task, || Ok(*stat));
        if task.kernel.pace.sync_ns > 0 && syncs::has_slow_mounts(task) && is_durable(real::status_flags(fd)?) {
            let has_work = true;
            record::wait_for_sync(task, has_work);
        }
        return Ok(count);
    }

    let status = real::status_flags(fd)?;
    let end = match offset {
        // On Linux, an append ignores the offset.
        Some(_) if status & O_APPEND != 0 || flags & RWF_APPEND != 0 => real::fstat(fd)?.st_size as usize,
        Some(offset) => offset + count,
        None => real::file_offset(fd)?,
    };
    let is_durable = is_durable(status);
    record::file_metadata(task, stat.st_ino).size = stat.st_size.max(end as u64);
    record_write(task, stat.st_ino, end - count..end, is_durable, buffers)?;
    record::touch(task, stat.st_ino, Changed::Contents);
    if is_durable {
        let has_work = true;
        record::wait_for_sync(task, has_work);
    }
    Ok(count)
}

/// Performs a short write on a full disk: writes at most `max_bytes` from the first non-empty buffer.
fn write_short(fd: Fd, buffers: Buffers, max_bytes: usize, offset: Option<usize>, flags: u32) -> Result {
    let first = buffers.parts().find(|part| part.length > 0).ok_or(EFAULT)?;
    let (iovec, _) = first.split(max_bytes);
    // The offset -1 selects the descriptor's own offset.
    let offset = offset.unwrap_or(usize::MAX);
    // SAFETY: the call only reads the `iovec`, and the program's bytes that it describes.
    unsafe { sys!(__NR_pwritev2, fd, lend(&iovec), 1, offset, 0, flags) }
}

/// Records for the disk model that the data in `buffers` was written to `range` of a file. There is one entry per page,
/// because Linux writes page by page, and a power loss can come between two pages.
fn record_write(task: &mut Task, inode: u64, range: Range<usize>, is_durable: bool, buffers: Buffers) -> Result<()> {
    /// A flag of a recorded write: the data was durable when the call returned.
    const DURABLE: u64 = 1;
    /// A flag of a recorded write: further entries from the same call follow.
    const CONTINUES: u64 = 2;

    maps::note_change(task, inode, range.clone());
    maps::record_changes(task);

    // `pieces[..piece_count]` is the data for the next entry, which covers the file offsets `entry_start..offset`.
    let mut pieces = [Bytes::ZERO; 64];
    let mut piece_count = 0;
    let mut entry_start = range.start;
    let mut offset = range.start;
    for part in buffers.parts() {
        // After a short write, only the beginning of the buffers counts.
        let (mut unrecorded, _) = part.split(range.end - offset);
        while unrecorded.length > 0 {
            let (piece, rest) = unrecorded.split(PAGE_SIZE - offset % PAGE_SIZE);
            unrecorded = rest;
            pieces[piece_count] = piece;
            piece_count += 1;
            offset += piece.length;

            if offset == range.end || offset.is_multiple_of(PAGE_SIZE) || piece_count == pieces.len() {
                let durable = if is_durable { DURABLE } else { 0 };
                let continues = if offset < range.end { CONTINUES } else { 0 };
                let fields = [inode, entry_start as u64, durable | continues];
                record::push_from_program(task, Kind::Write, fields, &pieces[..piece_count])?;
                entry_start = offset;
                piece_count = 0;
            }
        }
    }
    Ok(())
}

/// Performs the current write call on a pipe, an `eventfd` or a device, and does any waiting in the model.
///
/// A large real write to a blocking pipe would wait for the reader, which cannot run meanwhile. So the data is written
/// in chunks of `PIPE_BUF`, which always fit once the pipe is writable. Smaller writes stay atomic.
fn write_pipe_or_device(task: &mut Task, fd: Fd, buffers: Buffers, has_offset: bool) -> Result {
    if buffers.length() <= PIPE_BUF || has_offset || !real::is_blocking(fd) {
        return write_when_ready(task, fd, |task| task.forward());
    }
    let mut total = 0;
    for chunk in buffers.parts().flat_map(|part| part.chunks(PIPE_BUF)) {
        match write_when_ready(task, fd, |_| real::write_from(fd, chunk.at, chunk.length)) {
            Ok(count) => total += count,
            failed => return partial_result(total, failed),
        }
    }
    Ok(total)
}

/// Waits until a pipe or a similar descriptor is writable, and then makes the real call `write`. Afterwards, it wakes
/// the machine's waiting threads, and raises `SIGPIPE` if the reader is gone.
fn write_when_ready(task: &mut Task, fd: Fd, write: impl FnOnce(&mut Task) -> Result) -> Result {
    let result = waits::until_ready(task, fd, POLLOUT, NEVER).and_then(|()| write(task));
    task.schedule().changed();
    if result == Err(EPIPE) {
        delivery::raise_sigpipe(task);
    }
    result
}

/// Returns the result of a call that stopped early after transferring `done` bytes or items. As on Linux, progress
/// takes precedence, and the program gets `reason`, an error or end of file, only if there was none.
pub fn partial_result(done: usize, reason: Result) -> Result {
    if done > 0 { Ok(done) } else { reason }
}
