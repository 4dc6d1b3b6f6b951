//! Linux AIO (`io_setup`, `io_submit` and so on), and the refusal of `io_uring`.
//!
//! `io_submit` runs each request synchronously, as Linux does for files without `O_DIRECT`. It puts the results into a
//! completion ring in the program's memory. The ring has Linux's layout, because libaio and Seastar read it without a
//! system call. The address of the ring serves as the id of its AIO context.
//!
//! Requests complete at once because their order must depend only on the seed. `io_uring` is refused because its I/O
//! would bypass the simulation.

use core::mem::offset_of;

use super::{nested_call, shared::SlotTable, writes::partial_result};
use crate::{kernel::record::Kind, prelude::*};

/// The AIO contexts of one process, each given by the address of its completion ring. A null pointer marks a free slot.
pub type Contexts = SlotTable<Ptr<AioRing>, 256>;

/// The most events that `io_setup` accepts for one context. This is Linux's default for `aio-max-nr`.
const EVENTS_MAX: u32 = 65_536;

/// Fails with `ENOSYS`, so that programs fall back to other calls, as they do on kernels without `io_uring`. The call
/// is logged as missing, because the run then leaves the program's `io_uring` code untested.
pub fn io_uring_setup(task: &mut Task, entries: u32) -> Result {
    record::push(task, Kind::Missing, [__NR_io_uring_setup as u64, entries.into(), 0], &[]);
    super::refuse(task, ENOSYS)
}

/// Returns the size of a completion ring with room for `events` events, including its header, in whole pages.
fn ring_bytes(events: u32) -> usize {
    (AioRing::BYTES + events as usize * IoEvent::BYTES).next_multiple_of(PAGE_SIZE)
}

/// Returns the address of the event at `index` in a completion ring.
fn event_at(ring: Ptr<AioRing>, index: u32) -> Ptr<IoEvent> {
    ring.field::<IoEvent>(AioRing::BYTES).element(index as usize)
}

/// Reads the header of a completion ring. Fails with `EINVAL` if `io_setup` did not create the ring, or if the program
/// has corrupted its indexes.
fn read_header(task: &Task, ring: Ptr<AioRing>) -> Result<AioRing> {
    if ring.is_null() || !task.local.aio_contexts.contains(&ring) {
        return Err(EINVAL);
    }
    let header = ring.load().map_err(|_| EINVAL)?;
    if header.head < header.nr && header.tail < header.nr { Ok(header) } else { Err(EINVAL) }
}

/// Reads the header of a completion ring that can take another event. Fails with `EAGAIN` if it is full or invalid.
fn read_header_if_not_full(task: &Task, ring: Ptr<AioRing>) -> Result<AioRing> {
    match read_header(task, ring) {
        Ok(header) if (header.tail + 1) % header.nr != header.head => Ok(header),
        _ => Err(EAGAIN),
    }
}

/// Creates an AIO context for `events` requests: maps a completion ring in the program's memory, and stores its address
/// in `out`.
pub fn io_setup(task: &mut Task, events: u32, out: Ptr<Ptr<AioRing>>) -> Result<()> {
    /// The number in a ring's header that tells libraries that they may read the ring without a system call.
    const AIO_RING_MAGIC: u32 = 0xa10a_10a1;

    if !out.load()?.is_null() || events == 0 {
        return Err(EINVAL);
    }
    if events > EVENTS_MAX {
        return Err(EAGAIN);
    }

    // Linux allocates twice as many events as the program asks for, and one slot of a ring always stays free.
    let bytes = ring_bytes(2 * events + 1);
    // SAFETY: the mapping is new, and belongs to the program.
    let ring = unsafe { Ptr::from_address(real::map_anonymous(0, bytes, PROT_READ | PROT_WRITE, MAP_PRIVATE)?) };
    if !task.local.aio_contexts.add(ring, Ptr::is_null) {
        // SAFETY: this is the range that was just mapped, and nothing refers to it.
        unsafe { sys!(__NR_munmap, ring, bytes) }?;
        return Err(EAGAIN);
    }

    let nr = ((bytes - AioRing::BYTES) / IoEvent::BYTES) as u32;
    let header_length = AioRing::BYTES as u32;
    ring.store(AioRing { nr, magic: AIO_RING_MAGIC, compat_features: 1, header_length, ..Plain::ZERO })?;
    out.store(ring)
}

/// Removes an AIO context, unmaps its completion ring, and wakes the threads that wait for its events.
pub fn io_destroy(task: &mut Task, ring: Ptr<AioRing>) -> Result {
    let header = read_header(task, ring)?;
    for context in task.local.aio_contexts.iter_mut() {
        if *context == ring {
            *context = Ptr::NULL;
        }
    }
    task.schedule().changed();
    // SAFETY: the ring and its length belong to the program, which could unmap the same range itself.
    unsafe { sys!(__NR_munmap, ring, ring_bytes(header.nr)) }
}

/// Runs the AIO requests one after the other, and puts their results into the completion ring before it returns.
/// Returns the number of requests accepted.
pub fn io_submit(task: &mut Task, ring: Ptr<AioRing>, count: i64, requests: Ptr<Ptr<Iocb>>) -> Result {
    read_header(task, ring)?;
    let count = usize::try_from(count).map_err(|_| EINVAL)?;
    for index in 0..count {
        if let Err(error) = requests.element(index).load().and_then(|request| run_request(task, ring, request)) {
            return partial_result(index, Err(error));
        }
    }
    Ok(count)
}

/// Runs one AIO request through the handler of the equivalent system call, and appends the result to the completion
/// ring. An I/O error goes into the ring. Only a request that cannot be submitted makes this function fail.
fn run_request(task: &mut Task, ring: Ptr<AioRing>, iocb: Ptr<Iocb>) -> Result<()> {
    // Linux's opcodes for AIO requests.
    const IOCB_CMD_PREAD: u16 = 0;
    const IOCB_CMD_PWRITE: u16 = 1;
    const IOCB_CMD_FSYNC: u16 = 2;
    const IOCB_CMD_FDSYNC: u16 = 3;
    const IOCB_CMD_PREADV: u16 = 7;
    const IOCB_CMD_PWRITEV: u16 = 8;
    /// The flag that asks for the request's completion to be signalled on the eventfd in `aio_resfd`.
    const IOCB_FLAG_RESFD: u32 = 1;

    let request = iocb.load()?;
    // A bad descriptor takes precedence over the other errors.
    real::status_flags(Fd(request.aio_fildes))?;
    let number = match request.aio_lio_opcode {
        IOCB_CMD_PREAD | IOCB_CMD_PREADV => __NR_preadv2,
        IOCB_CMD_PWRITE | IOCB_CMD_PWRITEV => __NR_pwritev2,
        IOCB_CMD_FSYNC => __NR_fsync,
        IOCB_CMD_FDSYNC => __NR_fdatasync,
        _ => return Err(EINVAL),
    };
    if request.aio_offset < 0 {
        return Err(EINVAL);
    }
    read_header_if_not_full(task, ring)?;

    // For a plain read or write, `aio_buf` is itself an `iovec`. Otherwise it describes the program's array of them.
    let (iovecs, iovec_count) = if matches!(request.aio_lio_opcode, IOCB_CMD_PREAD | IOCB_CMD_PWRITE) {
        // SAFETY: the nested call only reads this one `iovec`, and `request` outlives it.
        (unsafe { lend(&request.aio_buf) }.address(), 1)
    } else {
        (request.aio_buf.at.address(), request.aio_buf.length)
    };
    let arguments =
        [request.aio_fildes.word(), iovecs, iovec_count, request.aio_offset.word(), 0, request.aio_rw_flags.word()];
    // SAFETY: the array is lent or belongs to the program, and all ranges in it come from the program.
    let res = match unsafe { nested_call(task, number, arguments) } {
        Err(EBADF) => return Err(EBADF),
        result => result.word(),
    };

    // Other threads may have used the ring during the operation.
    let header = read_header_if_not_full(task, ring)?;
    event_at(ring, header.tail).store(IoEvent { data: request.aio_data, obj: iocb.address(), res, res2: 0 })?;
    ring.field(offset_of!(AioRing, tail)).store((header.tail + 1) % header.nr)?;
    if request.aio_flags & IOCB_FLAG_RESFD != 0 {
        real::write(Fd(request.aio_resfd), 1u64.bytes());
    }
    task.schedule().changed();
    Ok(())
}

/// Moves up to `max_events` completions from an AIO ring to `out`, and returns their number. Waits in simulated time
/// until it has `min_events`, or until the timeout.
pub fn io_getevents(
    task: &mut Task,
    ring: Ptr<AioRing>,
    min_events: i64,
    max_events: i64,
    out: Ptr<IoEvent>,
    timeout: Ptr<Timespec>,
) -> Result {
    if !(0..=max_events).contains(&min_events) {
        return Err(EINVAL);
    }
    let until_ns = waits::deadline_from_timeout(task, timeout)?;

    let mut count = 0;
    loop {
        let AioRing { mut head, tail, nr, .. } = read_header(task, ring)?;
        while head != tail && count < max_events as usize {
            out.element(count).store(event_at(ring, head).load()?)?;
            head = (head + 1) % nr;
            count += 1;
        }
        ring.field(offset_of!(AioRing, head)).store(head)?;

        if count >= min_events as usize || task.now_ns() >= until_ns {
            return Ok(count);
        }
        if waits::for_change(task, until_ns, OnSignal::Interrupt) == Err(EINTR) {
            return partial_result(count, Err(EINTR));
        }
    }
}

/// Always fails, because every request completes within `io_submit` and nothing is left to cancel.
pub fn io_cancel(_: &mut Task) -> Result {
    Err(EINVAL)
}
