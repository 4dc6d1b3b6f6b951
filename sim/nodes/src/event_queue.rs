//! The event queue: everything that will happen at a later time, in a heap ordered by time and then
//! by the order of queueing.
//!
//! It holds frames in flight, disk calls, timers, restarts and steps. One task, the driver, dispatches the
//! events. madsim wakes the driver for the first event only, so thousands of frames need one madsim
//! timer. The timer itself cannot dispatch them, because madsim holds a lock while it calls back.
//! The queue also keeps delays below one millisecond, which a new madsim sleep rounds up.

use std::{
    cmp::Reverse,
    collections::BinaryHeap,
    future::Future,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, Waker},
};

use madsim::time::{Duration, Instant, Sleep, TimeHandle};
use spin::Mutex;

use crate::{
    clock::{ClockCell, std_time},
    fabric::{Arrival, Packet, Pipe},
    process::ProcessId,
    simulation::Core,
};

/// An event that will happen later.
pub(crate) enum QueuedEvent {
    /// A frame arrives at the other end of its connection.
    Frame(Arc<Pipe>, Packet),
    /// A connection request, its answer or a reset arrives.
    Arrival(Arrival),
    /// The first timer of a clock expires. The event is ignored if the clock has queued another
    /// generation since.
    Clock(Arc<ClockCell>, u64),
    /// A sleep by true time ends.
    Wake(Arc<SleepState>),
    /// The supervisor restarts a process, unless the process was started or stopped since.
    Restart(ProcessId, u64),
    /// A step of the plan begins or ends.
    Call(Box<dyn FnOnce() + Send>),
}

/// The time, the order of queueing, and the index in `State::events`.
type Entry = Reverse<(u64, u64, u32)>;

/// The events are not in the heap itself, because the heap moves its elements.
#[derive(Default)]
struct State {
    heap: BinaryHeap<Entry>,
    events: Vec<Option<QueuedEvent>>,
    free: Vec<u32>,
    sequence: u64,
    wakeup: Option<Wakeup>,
}

/// How madsim wakes the driver.
struct Wakeup {
    waker: Waker,
    sleep: Sleep,
    origin: Instant,
    /// Times at which madsim will wake the driver, the latest first. madsim sets a timer with each poll of a
    /// sleep and never removes one. Each time belongs to a queued event, so the first event is never later.
    armed: Vec<u64>,
    /// The driver sleeps until this time. It is 0 while the driver runs.
    until_ns: u64,
}

impl Wakeup {
    /// Makes madsim wake the driver at a time in the future.
    fn set(&mut self, at_ns: u64) {
        self.until_ns = at_ns;
        if at_ns == u64::MAX || self.armed.last() == Some(&at_ns) {
            return;
        }
        debug_assert!(self.armed.last().is_none_or(|&armed_ns| at_ns < armed_ns));
        self.armed.push(at_ns);
        // A new sleep lasts at least a millisecond; `reset` accepts earlier deadlines.
        Pin::new(&mut self.sleep).reset(std_time::from_true(self.origin + Duration::from_nanos(at_ns)));
        if Pin::new(&mut self.sleep).poll(&mut Context::from_waker(&self.waker)).is_ready() {
            self.waker.wake_by_ref();
        }
    }
}

impl State {
    fn push(&mut self, at_ns: u64, event: QueuedEvent) {
        let slot = self.free.pop().unwrap_or_else(|| {
            self.events.push(None);
            u32::try_from(self.events.len() - 1).expect("fewer than 2^32 events are queued")
        });
        self.events[slot as usize] = Some(event);
        self.heap.push(Reverse((at_ns, self.sequence, slot)));
        self.sequence += 1;
    }

    fn pop(&mut self) -> Option<QueuedEvent> {
        let Reverse((_, _, slot)) = self.heap.pop()?;
        self.free.push(slot);
        self.events[slot as usize].take()
    }

    /// The time of the first event.
    fn next_ns(&self) -> Option<u64> {
        self.heap.peek().map(|Reverse((at_ns, _, _))| *at_ns)
    }
}

/// The queue of a simulation.
pub(crate) struct EventQueue {
    state: Mutex<State>,
    time: TimeHandle,
}

impl EventQueue {
    pub(crate) fn new(time: TimeHandle) -> Self {
        EventQueue { state: Mutex::default(), time }
    }

    /// True time in nanoseconds since the simulation began.
    pub(crate) fn now_ns(&self) -> u64 {
        let elapsed = self.time.elapsed();
        elapsed.as_secs() * 1_000_000_000 + u64::from(elapsed.subsec_nanos())
    }

    /// Queues an event for `at_ns`. It happens at once if that time has passed.
    pub(crate) fn push(&self, at_ns: u64, event: QueuedEvent) {
        let mut state = self.state.lock();
        state.push(at_ns, event);
        if let Some(wakeup) = &mut state.wakeup
            && at_ns < wakeup.until_ns
        {
            wakeup.set(at_ns);
        }
    }

    /// Completes after `ns` of true time. With 0 it completes at once.
    pub(crate) fn sleep(self: &Arc<Self>, ns: u64) -> SimSleep {
        let state = (ns > 0).then(|| {
            let state = Arc::new(SleepState::default());
            self.push(self.now_ns() + ns, QueuedEvent::Wake(state.clone()));
            state
        });
        SimSleep { state }
    }

    /// The next event that is due. Without one, the driver sleeps until the first event.
    fn next_for_driver(&self, now_ns: u64, waker: &Waker) -> Option<QueuedEvent> {
        let mut state = self.state.lock();
        let next_ns = state.next_ns().unwrap_or(u64::MAX);
        // The driver is one task, so its waker stays the same.
        let wakeup = state.wakeup.get_or_insert_with(|| Wakeup {
            waker: waker.clone(),
            sleep: self.time.sleep(Duration::ZERO),
            origin: self.time.now_instant() - self.time.elapsed(),
            armed: Vec::new(),
            until_ns: 0,
        });
        if next_ns <= now_ns {
            wakeup.until_ns = 0;
            return state.pop();
        }
        while wakeup.armed.pop_if(|at_ns| *at_ns <= now_ns).is_some() {}
        wakeup.set(next_ns);
        None
    }

    /// Removes all events at the end of the simulation.
    pub(crate) fn clear(&self) {
        let mut state = self.state.lock();
        let State { heap, events, free, wakeup, .. } = &mut *state;
        heap.clear();
        free.clear();
        let removed = (std::mem::take(events), wakeup.take());
        drop(state);
        drop(removed);
    }
}

/// The state of one sleep by true time.
#[derive(Default)]
pub(crate) struct SleepState {
    state: Mutex<(bool, Option<Waker>)>,
}

impl SleepState {
    pub(crate) fn finish(&self) {
        let waker = {
            let mut state = self.state.lock();
            state.0 = true;
            state.1.take()
        };
        if let Some(waker) = waker {
            waker.wake();
        }
    }
}

/// A sleep by true time; see [`EventQueue::sleep`].
pub(crate) struct SimSleep {
    state: Option<Arc<SleepState>>,
}

impl Future for SimSleep {
    type Output = ();

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        let Some(state) = &self.state else { return Poll::Ready(()) };
        let mut state = state.state.lock();
        if state.0 {
            return Poll::Ready(());
        }
        match &mut state.1 {
            Some(waker) if waker.will_wake(context.waker()) => {}
            slot => *slot = Some(context.waker().clone()),
        }
        Poll::Pending
    }
}

/// The task that dispatches the events. It runs until the simulation ends.
pub(crate) struct Driver {
    core: Arc<Core>,
}

impl Driver {
    pub(crate) fn new(core: Arc<Core>) -> Self {
        Driver { core }
    }
}

impl Future for Driver {
    type Output = ();

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        let queue = &self.core.queue;
        // True time does not pass while a task is polled.
        let now_ns = queue.now_ns();
        while let Some(event) = queue.next_for_driver(now_ns, context.waker()) {
            self.core.dispatch(event);
        }
        Poll::Pending
    }
}
