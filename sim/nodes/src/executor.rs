//! Polls the tasks of `env` and of the simulator, inside madsim's main task.
//!
//! madsim's executor and timers would take half of a run's time. This one decides as madsim does, with the same draws
//! from the same generator, but without reference counts or boxed timers. Each task sees its madsim node, so it can use
//! madsim-tokio too. madsim still polls the tasks that madsim-tokio spawns. While one of these is ready, this executor
//! yields after each poll.

pub(crate) mod private_state;

use std::{
    cell::RefCell,
    mem::{self, ManuallyDrop},
    pin::Pin,
    task::{Context, Poll, Waker},
};

use madsim::runtime::NodeHandle;

use self::private_state::{Madsim, NodeContext};
use crate::panics::{self, Panic};

/// Like madsim, the executor jumps this far beyond a timer.
const TIMER_DELAY_NS: u64 = 50;

const NEVER: u64 = u64::MAX;

type BoxedTask = Pin<Box<dyn Future<Output = ()>>>;

thread_local! {
    /// [`Executor::end`] drops the content. No task or waker may be called or dropped while this is borrowed.
    static STATE: RefCell<ManuallyDrop<State>> = const { RefCell::new(ManuallyDrop::new(State::EMPTY)) };
}

struct State {
    slots: Vec<Slot>,
    free: Vec<u32>,
    ready: Vec<u32>,
    groups: Vec<GroupState>,
    spawned: u32,
    /// The time of the one timer, and the task that it wakes.
    alarm: (u64, Task),
    /// madsim's main task, while it waits.
    parked: Option<Waker>,
}

struct Slot {
    future: Option<BoxedTask>,
    serial: u32,
    group: Group,
    phase: Phase,
    is_aborted: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Phase {
    Waiting,
    Ready,
    Running,
    WokenWhileRunning,
    Ended,
}

#[derive(Default)]
struct GroupState {
    context: Option<NodeContext>,
    is_killed: bool,
    /// While the group is paused, the slots whose turn has come.
    paused: Option<Vec<u32>>,
}

#[inline(always)]
fn with<T>(access: impl FnOnce(&mut State) -> T) -> T {
    // Unlike `with`, this function is inlined.
    STATE.try_with(|state| access(&mut state.borrow_mut())).expect("the state has no destructor")
}

/// A task of the simulation on this thread. Elsewhere, it counts as finished.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Task {
    slot: u32,
    serial: u32,
}

impl Task {
    pub(crate) const NONE: Self = Self { slot: u32::MAX, serial: 0 };

    #[inline]
    pub(crate) fn wake(self) {
        with(|state| state.wake(self));
    }

    /// Sets the simulation's only timer, to a time in the future.
    #[inline]
    pub(crate) fn wake_at(self, at_ns: u64) {
        with(|state| {
            state.alarm = (at_ns, self);
            state.unpark();
        });
    }

    pub(crate) fn abort(self) {
        with(|state| state.slot(self).into_iter().for_each(|slot| slot.is_aborted = true));
        self.wake();
    }

    pub(crate) fn is_finished(self) -> bool {
        with(|state| state.slot(self).is_none_or(|slot| slot.is_aborted))
    }
}

/// The tasks of one madsim node. The caller must also tell madsim when it kills, pauses or resumes them.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct Group(u32);

impl Group {
    /// The tasks on madsim's main node.
    pub(crate) const MAIN: Self = Self(0);

    pub(crate) fn new(node: &NodeHandle) -> Self {
        let context = Some(NodeContext::new(node));
        with(|state| {
            state.groups.push(GroupState { context, ..GroupState::default() });
            Self(state.groups.len() as u32 - 1)
        })
    }

    pub(crate) fn spawn(self, future: BoxedTask) -> Task {
        with(|state| {
            state.spawned += 1;
            let (serial, future) = (state.spawned, Some(future));
            let new = Slot { future, serial, group: self, phase: Phase::Waiting, is_aborted: false };
            let slot = state.free.pop().unwrap_or(state.slots.len() as u32);
            match state.slots.get_mut(slot as usize) {
                Some(ended) => *ended = new,
                None => state.slots.push(new),
            }
            state.wake(Task { slot, serial });
            Task { slot, serial }
        })
    }

    /// Drops each task at its next turn.
    pub(crate) fn kill(self) {
        self.resume();
        with(|state| {
            self.change(state, |group| group.is_killed = true);
            let members = (0..).zip(&state.slots).filter(|(_, slot)| slot.group == self);
            let mut tasks: Vec<_> = members.map(|(slot, Slot { serial, .. })| Task { slot, serial: *serial }).collect();
            tasks.sort_unstable_by_key(|task| task.serial);
            tasks.into_iter().for_each(|task| state.wake(task));
        });
    }

    pub(crate) fn pause(self) {
        with(|state| self.change(state, |group| _ = group.paused.get_or_insert_default()));
    }

    pub(crate) fn resume(self) {
        with(|state| {
            let waiting = self.change(state, |group| group.paused.take()).flatten();
            state.ready.extend(waiting.into_iter().flatten());
            state.unpark();
        });
    }

    /// Does nothing after the simulation.
    fn change<T>(self, state: &mut State, change: impl FnOnce(&mut GroupState) -> T) -> Option<T> {
        state.groups.get_mut(self.0 as usize).map(change)
    }
}

impl State {
    const EMPTY: Self = Self {
        slots: Vec::new(),
        free: Vec::new(),
        ready: Vec::new(),
        groups: Vec::new(),
        spawned: 0,
        alarm: (NEVER, Task::NONE),
        parked: None,
    };

    #[inline]
    fn slot(&mut self, task: Task) -> Option<&mut Slot> {
        self.slots.get_mut(task.slot as usize).filter(|slot| slot.serial == task.serial && slot.phase != Phase::Ended)
    }

    #[inline]
    fn wake(&mut self, task: Task) {
        let Some(slot) = self.slot(task) else { return };
        if slot.phase == Phase::Running {
            slot.phase = Phase::WokenWhileRunning;
        } else if slot.phase == Phase::Waiting {
            slot.phase = Phase::Ready;
            self.ready.push(task.slot);
            self.unpark();
        }
    }

    /// madsim's wakers only add a task to its queue.
    #[inline]
    fn unpark(&mut self) {
        if self.parked.is_some() {
            self.parked.take().into_iter().for_each(Waker::wake);
        }
    }

    #[inline]
    fn ring_alarm(&mut self, now_ns: u64) {
        if self.alarm.0 <= now_ns {
            self.alarm.0 = NEVER;
            self.wake(self.alarm.1);
        }
    }

    /// Draws a ready task. The flag says whether it must be dropped instead of polled.
    #[inline]
    fn draw(&mut self, madsim: &Madsim) -> Option<(Task, BoxedTask, bool)> {
        while !self.ready.is_empty() {
            let position = self.ready.swap_remove(madsim.draw_below(self.ready.len() as u64) as usize);
            let slot = &mut self.slots[position as usize];
            let group = &mut self.groups[slot.group.0 as usize];
            let must_end = slot.is_aborted || group.is_killed;
            if let Some(waiting) = group.paused.as_mut().filter(|_| !must_end) {
                waiting.push(position);
                continue;
            }
            slot.phase = Phase::Running;
            madsim.enter(group.context.as_ref());
            return Some((Task { slot: position, serial: slot.serial }, slot.future.take()?, must_end));
        }
        None
    }

    /// Takes a task back after its turn. It has ended if there is no future.
    #[inline]
    fn put_back(&mut self, task: Task, future: Option<BoxedTask>) {
        let slot = &mut self.slots[task.slot as usize];
        slot.phase = match (&future, slot.phase) {
            (None, _) => {
                self.free.push(task.slot);
                Phase::Ended
            }
            (_, Phase::WokenWhileRunning) => {
                self.ready.push(task.slot);
                Phase::Ready
            }
            _ => Phase::Waiting,
        };
        slot.future = future;
    }
}

/// The executor of the simulation on this thread.
pub(crate) struct Executor {
    madsim: Madsim,
    limit_ns: u64,
    /// The times at which madsim will wake its main task, the latest first. It never removes a timer.
    armed: Vec<u64>,
}

impl Executor {
    /// Must be called in madsim's main task. At `limit_ns`, the executor lets madsim end the simulation.
    pub(crate) async fn new(limit_ns: u64) -> Self {
        with(|state| state.groups.push(GroupState::default()));
        Self { madsim: Madsim::current().await, limit_ns, armed: Vec::new() }
    }

    /// Lets the time of one poll pass.
    #[inline]
    pub(crate) fn tick(&mut self) {
        let time_ns = 50 + self.madsim.draw_below(50);
        self.advance_to(self.madsim.now_ns() + time_ns);
    }

    /// Polls tasks until `main` has finished and no other one is ready, or until one panics.
    pub(crate) async fn finish(&mut self, main: Task) -> Result<(), Panic> {
        std::future::poll_fn(|context| self.poll(main, context.waker())).await
    }

    /// Returns the number of tasks that were never dropped.
    pub(crate) fn end(self) -> usize {
        let State { slots, .. } = with(|state| mem::replace(state, State::EMPTY));
        slots.into_iter().filter_map(|slot| slot.future).map(mem::forget).count()
    }

    fn poll(&mut self, main: Task, waker: &Waker) -> Poll<Result<(), Panic>> {
        with(|state| {
            state.parked = None;
            state.ring_alarm(self.madsim.now_ns());
        });
        loop {
            let has_polled = self.poll_one()?;
            if !has_polled && main.is_finished() {
                return Poll::Ready(Ok(()));
            } else if self.madsim.has_ready_tasks() {
                break;
            } else if has_polled {
                self.tick();
            } else {
                let next_ns = with(|state| state.alarm.0).min(self.madsim.next_timer_ns().unwrap_or(NEVER));
                match next_ns.saturating_add(TIMER_DELAY_NS) {
                    // madsim reports a deadlock and the time limit.
                    next_ns if next_ns >= self.limit_ns => break,
                    next_ns => self.advance_to(next_ns),
                }
            }
        }
        self.yield_to_madsim(main, waker);
        Poll::Pending
    }

    /// Returns false if no task is ready.
    #[inline]
    fn poll_one(&mut self) -> Result<bool, Panic> {
        let Some((task, mut future, must_end)) = with(|state| state.draw(&self.madsim)) else {
            return Ok(false);
        };
        let mut unfinished = None;
        let polled = panics::catch(|| {
            let waker = private_state::waker(task);
            let is_pending = !must_end && future.as_mut().poll(&mut Context::from_waker(&waker)).is_pending();
            unfinished = is_pending.then_some(future);
        });
        self.madsim.enter(None);
        with(|state| state.put_back(task, unfinished));
        polled.map(|()| true)
    }

    #[inline]
    fn advance_to(&mut self, time_ns: u64) {
        self.madsim.advance_to(time_ns);
        with(|state| state.ring_alarm(time_ns));
    }

    fn yield_to_madsim(&mut self, main: Task, waker: &Waker) {
        let (is_idle, (alarm_ns, _)) = with(|state| (state.ready.is_empty(), state.alarm));
        if !is_idle || main.is_finished() {
            return waker.wake_by_ref();
        }
        with(|state| state.parked = Some(waker.clone()));
        let now_ns = self.madsim.now_ns();
        while self.armed.pop_if(|at_ns| *at_ns <= now_ns).is_some() {}
        if alarm_ns < self.armed.last().copied().unwrap_or(NEVER) {
            self.armed.push(alarm_ns);
            self.madsim.wake_at(alarm_ns, waker.clone());
        }
    }
}
