//! Linux AIO, and the refusal of `io_uring`.
//!
//! `io_submit` makes each operation at once, as Linux does for files without `O_DIRECT`. The results lie in a ring in
//! the memory of the program, with the layout of Linux, because libaio and Seastar read it without a call.

use core::mem::offset_of;

use super::{perform, shared::List};
use crate::{kernel::record::Kind, prelude::*};

/// The rings of one process. A null pointer is a free place.
pub type Contexts = List<Ptr<AioRing>, 256>;

/// The most events of a ring: the default of `aio-max-nr`.
const EVENTS_MAX: u32 = 65_536;

/// Programs then use other calls, as on kernels without it. The log says so, because the test leaves out their code
/// for it.
pub fn io_uring_setup(task: &mut Task, entries: u32) -> Result {
    record::push(task, Kind::Missing, [__NR_io_uring_setup as u64, entries.into(), 0], &[]);
    Err(ENOSYS)
}

fn ring_bytes(events: u32) -> usize {
    (AioRing::BYTES + events as usize * IoEvent::BYTES).next_multiple_of(PAGE_SIZE)
}

fn event(ring: Ptr<AioRing>, place: u32) -> Ptr<IoEvent> {
    ring.field::<IoEvent>(AioRing::BYTES).element(place as usize)
}

/// The head of a ring that `io_setup` has made.
fn known(task: &Task, ring: Ptr<AioRing>) -> Result<AioRing> {
    let head = (!ring.is_null() && task.local.contexts.contains(&ring)).then(|| ring.load().ok()).flatten();
    head.filter(|head| head.head < head.nr && head.tail < head.nr).ok_or(EINVAL)
}

pub fn io_setup(task: &mut Task, events: u32, out: Ptr<Ptr<AioRing>>) -> Result<()> {
    const AIO_RING_MAGIC: u32 = 0xa10a_10a1;
    match events {
        _ if !out.load()?.is_null() || events == 0 => return Err(EINVAL),
        ..=EVENTS_MAX => {}
        _ => return Err(EAGAIN),
    }
    // One place always stays free, and Linux gives twice as many as the program wants.
    let bytes = ring_bytes(2 * events + 1);
    // SAFETY: the memory is new, and belongs to the program.
    let ring = unsafe { Ptr::at(real::map_anonymous(0, bytes, PROT_READ | PROT_WRITE, MAP_PRIVATE)?) };
    if !task.local.contexts.add(ring, Ptr::is_null) {
        // SAFETY: the range is the new one, and nothing leads to it.
        return unsafe { sys!(__NR_munmap, ring, bytes) }.and(Err(EAGAIN));
    }
    let (nr, header_length) = (((bytes - AioRing::BYTES) / IoEvent::BYTES) as u32, AioRing::BYTES as u32);
    ring.store(AioRing { nr, magic: AIO_RING_MAGIC, compat_features: 1, header_length, ..Plain::ZERO })?;
    out.store(ring)
}

pub fn io_destroy(task: &mut Task, ring: Ptr<AioRing>) -> Result {
    let head = known(task, ring)?;
    task.local.contexts.iter_mut().filter(|known| **known == ring).for_each(|known| *known = Ptr::NULL);
    task.schedule().changed();
    // SAFETY: the ring and its length belong to the program, which could unmap the same range itself.
    unsafe { sys!(__NR_munmap, ring, ring_bytes(head.nr)) }
}

pub fn io_submit(task: &mut Task, ring: Ptr<AioRing>, count: i64, requests: Ptr<Ptr<Iocb>>) -> Result {
    let count = known(task, ring).and(usize::try_from(count).map_err(|_| EINVAL))?;
    for index in 0..count {
        if let Err(error) = requests.element(index).load().and_then(|request| submit(task, ring, request)) {
            return super::writes::partial(index, Err(error));
        }
    }
    Ok(count)
}

fn submit(task: &mut Task, ring: Ptr<AioRing>, at: Ptr<Iocb>) -> Result<()> {
    const IOCB_FLAG_RESFD: u32 = 1;
    /// The calls for `IOCB_CMD_PREAD`, `PWRITE`, `FSYNC`, `FDSYNC`, three others, `PREADV` and `PWRITEV`.
    const CALLS: [usize; 9] =
        [__NR_preadv2, __NR_pwritev2, __NR_fsync, __NR_fdatasync, 0, 0, 0, __NR_preadv2, __NR_pwritev2];
    let (request, has_room) = (at.load()?, |head: &AioRing| (head.tail + 1) % head.nr != head.head);
    let number = CALLS.get(usize::from(request.aio_lio_opcode)).copied().filter(|number| *number != 0);
    let number = real::status(Fd(request.aio_fildes)).and(number.filter(|_| request.aio_offset >= 0).ok_or(EINVAL))?;
    known(task, ring).ok().filter(has_room).ok_or(EAGAIN)?;
    // SAFETY: the calls only read the one range.
    let one = [unsafe { lend(&request.aio_buf) }.address(), 1];
    let [array, parts] =
        if request.aio_lio_opcode <= 1 { one } else { [request.aio_buf.at.address(), request.aio_buf.length] };
    let arguments =
        [request.aio_fildes.word(), array, parts, request.aio_offset.word(), 0, request.aio_rw_flags.word()];
    // SAFETY: the array is the lent range or the program's, and the program has named all ranges in it.
    let res = match unsafe { perform(task, number, arguments) } {
        Err(EBADF) => return Err(EBADF),
        result => result.word(),
    };
    // Other threads may have run during the operation.
    let head = known(task, ring).ok().filter(has_room).ok_or(EAGAIN)?;
    event(ring, head.tail).store(IoEvent { data: request.aio_data, obj: at.address(), res, res2: 0 })?;
    ring.field(offset_of!(AioRing, tail)).store((head.tail + 1) % head.nr)?;
    if request.aio_flags & IOCB_FLAG_RESFD != 0 {
        real::write(Fd(request.aio_resfd), 1u64.bytes());
    }
    task.schedule().changed();
    Ok(())
}

pub fn io_getevents(
    task: &mut Task,
    ring: Ptr<AioRing>,
    least: i64,
    most: i64,
    out: Ptr<IoEvent>,
    timeout: Ptr<Timespec>,
) -> Result {
    if !(0..=most).contains(&least) {
        return Err(EINVAL);
    }
    let (until_ns, mut count) = (waits::after_timeout(task, timeout)?, 0);
    loop {
        let AioRing { mut head, tail, nr, .. } = known(task, ring)?;
        while head != tail && count < most as usize {
            out.element(count).store(event(ring, head).load()?)?;
            (head, count) = ((head + 1) % nr, count + 1);
        }
        ring.field(offset_of!(AioRing, head)).store(head)?;
        if count >= least as usize || task.now_ns() >= until_ns {
            return Ok(count);
        }
        if waits::change(task, until_ns, Signals::End) == Err(EINTR) {
            return super::writes::partial(count, Err(EINTR));
        }
    }
}

/// Each operation has ended by now.
pub fn io_cancel(_: &mut Task) -> Result {
    Err(EINVAL)
}
