//! All `unsafe` code of the executor: access to madsim's private state, and wakers without reference counts.
//!
//! madsim has no API for its clock's origins, its next timer, its queue or its current task. The types below have the
//! fields of madsim's, in the same order, so one compiler gives them the same layout. Cargo.toml pins the version, and
//! each run checks what it finds. madsim locks this state only to be `Send`. A simulation has one thread, and holds no
//! such lock while the executor runs, so the frequent accesses skip the locks.
#![allow(unsafe_code)]

use std::{
    mem::{self, ManuallyDrop},
    ptr::{self, NonNull},
    sync::{Arc, Weak},
    task::{Poll, RawWaker, RawWakerVTable, Waker},
    time::{Duration, Instant, SystemTime},
};

use harness::pool::worker::layout;
use madsim::{
    rand::GlobalRng,
    runtime::{Handle, NodeHandle},
    task::TaskInfo,
    time::TimeHandle,
};
use rand::Rng as _;
use rand_xoshiro::Xoshiro256PlusPlus;
use spin::mutex::SpinMutex as Mutex;

use super::Task;
use crate::task::spans;

type Runnable = async_task::Runnable<Weak<TaskInfo>>;

#[derive(Clone)]
struct TimeFields {
    timers: Arc<Mutex<naive_timer::Timer>>,
    clock: Arc<Mutex<Clock>>,
}

/// madsim's `ClockInner`.
pub(crate) struct Clock {
    pub(crate) base_time: SystemTime,
    pub(crate) base_instant: Instant,
    pub(crate) advance: Duration,
}

/// The `Inner` of madsim's `GlobalRng`.
struct Random {
    seed: u64,
    generator: Xoshiro256PlusPlus,
    _log: Option<Vec<u8>>,
    _check: Option<(Vec<u8>, usize)>,
    _buggify: bool,
}

struct NodeFields {
    ready: Arc<Mutex<Vec<Runnable>>>,
    _info: Arc<()>,
}

fn time_fields() -> TimeFields {
    let handle = TimeHandle::current();
    const { assert!(size_of::<TimeHandle>() == size_of::<TimeFields>()) };
    // SAFETY: see the module.
    let fields = unsafe { &*ptr::from_ref(&handle).cast::<TimeFields>() }.clone();
    let expected = (handle.now_time(), handle.now_instant(), handle.elapsed());
    let found = fields.clock.try_lock().map(|it| (it.base_time + it.advance, it.base_instant + it.advance, it.advance));
    assert_eq!(found, Some(expected), "the clock of madsim has another layout");
    fields
}

fn node_fields(node: &NodeHandle) -> &NodeFields {
    const { assert!(size_of::<NodeHandle>() == size_of::<NodeFields>()) };
    // SAFETY: see the module.
    unsafe { &*ptr::from_ref(node).cast() }
}

/// Returns the clock of the current runtime.
pub(crate) fn clock() -> Arc<Mutex<Clock>> {
    time_fields().clock
}

/// Reads the true time of a clock.
#[inline]
pub(crate) fn now_ns(clock: &Mutex<Clock>) -> u64 {
    // SAFETY: see the module.
    unsafe { &*clock.as_mut_ptr() }.advance.as_nanos() as u64
}

/// A madsim task that never runs. It tells madsim to which node a call belongs.
pub(super) struct NodeContext(Arc<TaskInfo>);

impl NodeContext {
    pub(super) fn new(node: &NodeHandle) -> Self {
        let id = spans::without_span(|| node.spawn(async {})).id();
        let queued = node_fields(node).ready.lock().pop().and_then(|runnable| runnable.metadata().upgrade());
        Self(queued.filter(|task| task.id == id).expect("the queue of madsim has another layout"))
    }
}

/// The runtime of this thread.
pub(super) struct Madsim {
    time: TimeFields,
    random: Arc<Mutex<Random>>,
    ready: Arc<Mutex<Vec<Runnable>>>,
    /// The thread-local `Option<Arc<TaskInfo>>` that names the current task.
    current_task: NonNull<usize>,
    /// Its value outside of our polls.
    outer_task: std::cell::Cell<usize>,
}

impl Madsim {
    /// Must be called in a task that madsim polls.
    pub(super) async fn current() -> Self {
        let task = std::future::poll_fn(|context| {
            let raw = NonNull::new(context.waker().data().cast_mut()).expect("madsim polls this task");
            // SAFETY: the wakers of `async_task` hold the pointer of their task, which is alive. A `Weak` is a pointer.
            Poll::Ready(unsafe { mem::transmute_copy(ManuallyDrop::new(Runnable::from_raw(raw)).metadata()) })
        })
        .await;
        let handle = Handle::current();
        let main_node = handle.get_node(madsim::plugin::node()).expect("the current node exists");
        let ready = node_fields(&main_node).ready.clone();
        // SAFETY: see the module.
        let random = unsafe { mem::transmute::<GlobalRng, Arc<Mutex<Random>>>(madsim::rand::thread_rng()) };
        assert_eq!(random.try_lock().map(|it| it.seed), Some(handle.seed()), "madsim's generator has another layout");
        Self { time: time_fields(), random, ready, current_task: find_thread_local(task), outer_task: 0.into() }
    }

    /// Makes madsim's functions act on a node until the next call, which must pass `None`.
    #[inline]
    pub(super) fn enter(&self, context: Option<&NodeContext>) {
        // SAFETY: madsim borrows the variable only within its functions, and changes it only between its own polls. The
        // executor keeps each context until the end, so the variable needs no reference of its own.
        unsafe {
            match context {
                Some(context) => self.outer_task.set(self.current_task.replace(mem::transmute_copy(&context.0))),
                None if self.outer_task.get() != 0 => self.current_task.write(self.outer_task.take()),
                None => {}
            }
        }
    }

    /// Draws a number below `end` from madsim's generator. It skips the same numbers as the `gen_range` of rand 0.8.
    #[inline]
    pub(super) fn draw_below(&self, end: u64) -> u64 {
        // SAFETY: see the module.
        let generator = unsafe { &mut (*self.random.as_mut_ptr()).generator };
        loop {
            let product = u128::from(generator.next_u64()) * u128::from(end);
            if (product as u64) < end << end.leading_zeros() {
                return (product >> 64) as u64;
            }
        }
    }

    #[inline]
    pub(super) fn has_ready_tasks(&self) -> bool {
        // SAFETY: see the module.
        !unsafe { &*self.ready.as_mut_ptr() }.is_empty()
    }

    #[inline]
    pub(super) fn now_ns(&self) -> u64 {
        now_ns(&self.time.clock)
    }

    #[inline]
    pub(super) fn next_timer_ns(&self) -> Option<u64> {
        // SAFETY: see the module.
        unsafe { &*self.time.timers.as_mut_ptr() }.next().map(|time| time.as_nanos().try_into().unwrap_or(u64::MAX))
    }

    /// Sets the clock, and fires madsim's timers.
    #[inline]
    pub(super) fn advance_to(&self, time_ns: u64) {
        let time = Duration::from_nanos(time_ns);
        // SAFETY: see the module.
        unsafe { (*self.time.clock.as_mut_ptr()).advance = time };
        if self.next_timer_ns().is_some_and(|timer_ns| timer_ns <= time_ns) {
            self.time.timers.lock().expire(time);
        }
    }

    pub(super) fn wake_at(&self, time_ns: u64, waker: Waker) {
        self.time.timers.lock().add(Duration::from_nanos(time_ns), |_| waker.wake());
    }
}

/// Returns the thread-local word of this thread that has the given value.
fn find_thread_local(value: usize) -> NonNull<usize> {
    let words = layout::thread_local_blocks().into_iter().flat_map(|block| {
        (block.start.next_multiple_of(size_of::<usize>())..block.end + 1 - size_of::<usize>())
            .step_by(size_of::<usize>())
    });
    let mut found = words.filter_map(|address| NonNull::new(ptr::with_exposed_provenance_mut::<usize>(address)));
    // SAFETY: the words belong to this thread. Volatile reads keep the compiler from reasoning about padding.
    found.find(|word| unsafe { word.read_volatile() } == value).expect("madsim keeps its current task elsewhere")
}

/// Returns a waker that consists of the task's number.
#[inline]
pub(super) fn waker(task: Task) -> Waker {
    static TABLE: RawWakerVTable = RawWakerVTable::new(|data| RawWaker::new(data, &TABLE), wake, wake, |_| {});

    fn wake(data: *const ()) {
        Task { slot: data.addr() as u32, serial: (data.addr() >> 32) as u32 }.wake();
    }

    // SAFETY: no function follows the pointer, and on another thread they find no such task.
    unsafe { Waker::new(ptr::without_provenance((task.serial as usize) << 32 | task.slot as usize), &TABLE) }
}
