//! Makes `SystemTime` and `Instant` follow the clock of the process that runs.
//!
//! madsim defines `clock_gettime`, and answers with two origins plus true time. Its timers use the same origins. So
//! this module moves the origins before each poll, which keeps `Instant::now` and `sleep_until` consistent.
//!
//! Unlike `Env::now`, `Instant` has the same origin in all processes, because they share globals that may hold one.

use std::{
    cell::{Cell, RefCell},
    sync::Arc,
    time::{Duration, Instant, SystemTime},
};

use spin::mutex::SpinMutex as Mutex;

use super::{Segment, WALL_ORIGIN_NS};
use crate::{
    executor::private_state::{self, Clock as MadsimClock},
    process::ProcessId,
    task,
};

thread_local! {
    static CLOCKS: RefCell<Option<Clocks>> = const { RefCell::new(None) };
    /// Whether any clock differs from true time.
    static IS_SKEWED: Cell<bool> = const { Cell::new(false) };
    static SHOWN: Cell<Skew> = const { Cell::new(Skew::NONE) };
}

struct Clocks {
    madsim: Arc<Mutex<MadsimClock>>,
    true_origin: Instant,
    /// By the number of the process. A clock that has never changed needs no entry.
    changed: Vec<Option<Changed>>,
}

#[derive(Clone, Copy)]
struct Changed {
    segment: Segment,
    /// The monotonic time of the process at true time 0.
    origin_ns: i64,
}

/// How far a clock is ahead of true time.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Skew {
    monotonic_ns: i64,
    wall_ns: i64,
}

impl Skew {
    const NONE: Self = Self { monotonic_ns: 0, wall_ns: 0 };
}

/// Takes over the clock of the current madsim runtime.
pub(crate) fn begin() {
    let madsim = private_state::clock();
    let true_origin = madsim.lock().base_instant;
    let clocks = Clocks { true_origin, madsim, changed: Vec::new() };
    clocks.write(&mut clocks.madsim.lock(), Skew::NONE);
    CLOCKS.set(Some(clocks));
}

pub(crate) fn end() {
    CLOCKS.set(None);
    IS_SKEWED.set(false);
    SHOWN.set(Skew::NONE);
}

/// Notes that a clock, which began with `first`, has changed.
pub(super) fn change(process: ProcessId, first: Segment, segment: Segment) {
    CLOCKS.with_borrow_mut(|clocks| {
        let Some(Clocks { changed, .. }) = clocks else { return };
        let position = process.number() as usize;
        changed.resize(changed.len().max(position + 1), None);
        changed[position] = Some(Changed { segment, origin_ns: first.mono_ns as i64 - first.true_ns as i64 });
        IS_SKEWED.set(true);
    });
    show(task::polled().map_or(ProcessId::SIMULATOR, |task| task.process));
}

/// Makes `std` show the time of a process, or true time for the simulator.
#[inline]
pub(crate) fn show(process: ProcessId) {
    if IS_SKEWED.get() {
        CLOCKS.with_borrow(|clocks| clocks.iter().for_each(|clocks| clocks.show(process)));
    }
}

/// Converts an instant of true time to the clock that is shown.
fn from_true(instant: Instant) -> Instant {
    let skew_ns = SHOWN.get().monotonic_ns;
    let skew = Duration::from_nanos(skew_ns.unsigned_abs());
    if skew_ns < 0 { instant - skew } else { instant + skew }
}

impl Clocks {
    fn show(&self, process: ProcessId) {
        let changed = self.changed.get(process.number() as usize).and_then(Option::as_ref);
        if changed.is_none() && SHOWN.get() == Skew::NONE {
            return;
        }
        let mut madsim = self.madsim.lock();
        let true_ns = madsim.advance.as_nanos() as u64;
        let skew = changed.map_or(Skew::NONE, |Changed { segment, origin_ns }| {
            let elapsed_ns = segment.elapsed_ns(true_ns) as i64;
            // madsim aborts on a time before 1970.
            let wall_ns = (segment.wall_ns + elapsed_ns).max(0);
            Skew {
                monotonic_ns: segment.mono_ns as i64 + elapsed_ns - origin_ns - true_ns as i64,
                wall_ns: wall_ns - WALL_ORIGIN_NS - true_ns as i64,
            }
        });
        self.write(&mut madsim, skew);
    }

    fn write(&self, madsim: &mut MadsimClock, skew: Skew) {
        SHOWN.set(skew);
        madsim.base_instant = from_true(self.true_origin);
        let base_ns = WALL_ORIGIN_NS + skew.wall_ns;
        let base = Duration::from_nanos(base_ns.unsigned_abs());
        madsim.base_time = if base_ns < 0 { SystemTime::UNIX_EPOCH - base } else { SystemTime::UNIX_EPOCH + base };
    }
}
