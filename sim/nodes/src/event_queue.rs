//! The event queue: everything that will happen at a later time, in a heap ordered by time and then
//! by the order of queueing.
//!
//! It holds frames in flight, disk calls, timers, restarts and steps. One task, the driver, dispatches the events. The
//! executor's only timer wakes it for the first one.

use std::{
    cmp::Reverse,
    collections::BinaryHeap,
    future::Future,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, Waker},
};

use crate::{
    clock::ClockCell,
    executor::{
        Group, Task,
        private_state::{self, Clock},
    },
    fabric::{Arrival, Packet, Pipe},
    lock::Mutex,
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

/// The time, the order of queueing, and the index in `State::events`. As one number, they compare without branches.
type Entry = Reverse<u128>;

/// The bits of the index. A worker has no memory for more events.
const SLOT_BITS: u32 = 25;

/// The events are not in the heap itself, because the heap moves its elements.
#[derive(Default)]
struct State {
    heap: BinaryHeap<Entry>,
    events: Vec<Option<QueuedEvent>>,
    free: Vec<u32>,
    sequence: u64,
    /// The driver, and the time until which it sleeps. That is 0 while it runs.
    driver: Option<(Task, u64)>,
}

impl State {
    #[inline(always)]
    fn push(&mut self, at_ns: u64, event: QueuedEvent) {
        let slot = self.free.pop().unwrap_or_else(|| {
            self.events.push(None);
            assert!(self.events.len() <= 1 << SLOT_BITS, "too many events are queued");
            self.events.len() as u32 - 1
        });
        self.events[slot as usize] = Some(event);
        self.heap.push(Reverse(u128::from(at_ns) << 64 | u128::from(self.sequence << SLOT_BITS | u64::from(slot))));
        self.sequence += 1;
    }

    #[inline]
    fn pop(&mut self) -> Option<QueuedEvent> {
        let slot = self.heap.pop()?.0 as u32 % (1 << SLOT_BITS);
        self.free.push(slot);
        self.events[slot as usize].take()
    }

    /// The time of the first event.
    fn next_ns(&self) -> Option<u64> {
        self.heap.peek().map(|Reverse(entry)| (entry >> 64) as u64)
    }
}

/// The queue of a simulation.
pub(crate) struct EventQueue {
    state: Mutex<State>,
    /// The outer lock keeps other threads from reading the clock while the executor sets it.
    clock: Mutex<Arc<spin::mutex::SpinMutex<Clock>>>,
}

impl EventQueue {
    pub(crate) fn new() -> Self {
        EventQueue { state: Mutex::default(), clock: Mutex::new(private_state::clock()) }
    }

    /// True time in nanoseconds since the simulation began.
    #[inline]
    pub(crate) fn now_ns(&self) -> u64 {
        private_state::now_ns(&self.clock.lock())
    }

    /// Queues an event for `at_ns`. It happens at once if that time has passed.
    #[inline(always)]
    pub(crate) fn push(&self, at_ns: u64, event: QueuedEvent) {
        let mut state = self.state.lock();
        state.push(at_ns, event);
        if let Some((driver, until_ns)) = &mut state.driver
            && at_ns < *until_ns
        {
            *until_ns = at_ns;
            if at_ns <= self.now_ns() { driver.wake() } else { driver.wake_at(at_ns) }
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
    #[inline]
    fn next_for_driver(&self, now_ns: u64) -> Option<QueuedEvent> {
        let mut state = self.state.lock();
        let next_ns = state.next_ns().unwrap_or(u64::MAX);
        let (driver, until_ns) = state.driver.as_mut()?;
        if next_ns <= now_ns {
            *until_ns = 0;
            return state.pop();
        }
        *until_ns = next_ns;
        driver.wake_at(next_ns);
        None
    }

    /// Removes all events at the end of the simulation.
    pub(crate) fn clear(&self) {
        let removed = std::mem::take(&mut *self.state.lock());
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

/// Starts the task that dispatches the events. It runs until the simulation ends.
pub(crate) fn start_driver(core: Arc<Core>, group: Group) {
    let queue = core.queue.clone();
    let driver = group.spawn(Box::pin(std::future::poll_fn(move |_| {
        // True time does not pass while a task is polled.
        let now_ns = core.queue.now_ns();
        while let Some(event) = core.queue.next_for_driver(now_ns) {
            core.dispatch(event);
        }
        Poll::Pending
    })));
    queue.state.lock().driver = Some((driver, 0));
}
