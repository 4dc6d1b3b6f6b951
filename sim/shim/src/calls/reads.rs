//! Calls that read from files, pipes and sockets.

use super::{net, unix};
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

pub fn preadv2(task: &mut Task, fd: Fd, buffers: Buffers, offset: i64, _upper: usize, flags: u32) -> Result {
    read_at(task, fd, buffers, offset_with(offset, flags)?)
}

/// The offset of `preadv2` and `pwritev2`, if the machine knows their flags.
pub fn offset_with(offset: i64, flags: u32) -> Result<Option<usize>> {
    let is_known = flags & !(RWF_HIPRI | RWF_DSYNC | RWF_SYNC | RWF_APPEND) == 0;
    if is_known { Ok((offset != -1).then_some(offset as usize)) } else { Err(EOPNOTSUPP) }
}

/// `offset` is `None` if the call reads at the position of the descriptor.
fn read_at(task: &mut Task, fd: Fd, buffers: Buffers, offset: Option<usize>) -> Result {
    if let Some(socket) = net::find(task, fd).filter(|_| offset.is_none()) {
        return net::receive(task, socket, buffers, 0).map(|received| received.count);
    }
    let stat = real::fstat(fd)?;
    if record::is_special(task, &stat, task.kernel.settings.random) {
        buffers.parts().try_for_each(|part| part.fill(|bytes| task.kernel.random.fill(bytes)))?;
        return Ok(buffers.length());
    }
    if stat.is(S_IFSOCK) {
        return if offset.is_none() { unix::read(task, fd, buffers) } else { Err(ESPIPE) };
    }
    if !stat.is(S_IFREG) {
        waits::until_ready(task, fd, POLLIN, NEVER)?;
        let result = task.forward();
        // A read makes room in a pipe, or in an eventfd. Only its eight bytes tell an eventfd from a signalfd.
        if stat.is(S_IFIFO) || result == Ok(u64::BYTES) {
            task.schedule().changed();
        } else {
            task.schedule().changed_without_readiness();
        }
        return result;
    }
    check_alignment(task, fd, offset, buffers.length())?;
    let count = task.forward()?;
    if record::is_on_disk(task, &stat)
        && let Some(costs) = task.kernel.own_costs()
    {
        (costs.reads, costs.read_bytes) = (costs.reads + 1, costs.read_bytes + count as u64);
    }
    Ok(count)
}

/// A call on a file that was opened with `O_DIRECT` must be for whole sectors.
pub fn check_alignment(task: &Task, fd: Fd, offset: Option<usize>, length: usize) -> Result<()> {
    const SECTOR: usize = 512;
    if !task.kernel.has_direct_files || real::status(fd)? & O_DIRECT == 0 {
        return Ok(());
    }
    if (offset.map_or_else(|| real::position(fd), Ok)? | length).is_multiple_of(SECTOR) { Ok(()) } else { Err(EINVAL) }
}
