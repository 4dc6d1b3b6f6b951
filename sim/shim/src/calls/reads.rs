//! The `read` family of calls, for files, pipes and sockets.

use super::{direct_io, event_reads, net, unix};
use crate::prelude::*;

pub fn read(task: &mut Task, fd: Fd, bytes: Bytes) -> Result {
    read_at(task, fd, Buffers::One(bytes), None)
}

pub fn readv(task: &mut Task, fd: Fd, buffers: Buffers) -> Result {
    read_at(task, fd, buffers, None)
}

pub fn pread64(task: &mut Task, fd: Fd, bytes: Bytes, offset: usize) -> Result {
    read_at(task, fd, Buffers::One(bytes), Some(offset))
}

pub fn preadv(task: &mut Task, fd: Fd, buffers: Buffers, offset: usize) -> Result {
    read_at(task, fd, buffers, Some(offset))
}

pub fn preadv2(task: &mut Task, fd: Fd, buffers: Buffers, offset: i64, _offset_high: usize, flags: u32) -> Result {
    read_at(task, fd, buffers, check_v2_arguments(offset, flags)?)
}

/// Checks the flags of `preadv2` or `pwritev2`, and returns the call's offset. The offset -1, which selects the
/// descriptor's own offset, becomes `None`. Unsupported flags fail with `EOPNOTSUPP`.
pub fn check_v2_arguments(offset: i64, flags: u32) -> Result<Option<usize>> {
    if flags & !(RWF_HIPRI | RWF_DSYNC | RWF_SYNC | RWF_APPEND) != 0 {
        return Err(EOPNOTSUPP);
    }
    Ok((offset != -1).then_some(offset as usize))
}

/// Implements all read calls, according to the kind of file behind `fd`. An `offset` of `None` reads at the
/// descriptor's own offset. For files and pipes, the program's original call is forwarded, so the arguments must
/// describe that call.
fn read_at(task: &mut Task, fd: Fd, buffers: Buffers, offset: Option<usize>) -> Result {
    if let Some(socket) = net::find(task, fd)
        && offset.is_none()
    {
        return net::receive(task, socket, buffers, 0).map(|received| received.count);
    }

    let stat = real::fstat(fd)?;
    // `/dev/random` and `/dev/urandom` return bytes from the run's seeded stream.
    if record::is_system_file(task, &stat, task.kernel.settings.random) {
        for part in buffers.parts() {
            part.fill(|bytes| task.kernel.random_bytes().fill(bytes))?;
        }
        return Ok(buffers.length());
    }
    if stat.is(S_IFSOCK) {
        return if offset.is_none() { unix::read(task, fd, buffers) } else { Err(ESPIPE) };
    }
    if !stat.is(S_IFREG) {
        waits::until_ready(task, fd, POLLIN, NEVER)?;
        let result = task.forward();
        // A read can make a pipe or an eventfd writable. Only the 8-byte result tells an eventfd from a signalfd.
        if stat.is(S_IFIFO) || result == Ok(u64::BYTES) {
            task.schedule().changed();
        } else {
            task.schedule().changed_without_readiness();
        }
        event_reads::rewrite(task, fd, &stat, buffers, result?)?;
        return result;
    }

    direct_io::prepare_read(task, fd, &stat, offset, buffers)?;
    let count = task.forward()?;
    if record::is_on_disk(task, &stat)
        && let Some(costs) = task.kernel.own_costs()
    {
        costs.reads += 1;
        costs.read_bytes += count as u64;
    }
    Ok(count)
}
