//! The simulated clock of a process.
//!
//! Each clock maps true time, the time of the simulation, to monotonic time and wall time.
//! Monotonic time can run fast or slow and never steps. Wall time runs at the same rate and can
//! step in both directions. All conversions are exact integer arithmetic.
//!
//! A process sleeps by its own monotonic time, so a change of the rate moves its timers.
//!
//! The clock continues while the process is paused, as on a real machine after a stop signal. If it
//! stopped, a leader would trust its lease after a pause that is longer than the lease. Timers that
//! expire during the pause fire once when the process resumes. An [`Interval`] skips the ticks that
//! it missed.
//!
//! Not modelled: leap seconds, time zones, a coarse resolution.

pub(crate) mod std_time;

use std::{
    collections::BTreeMap,
    future::Future,
    pin::{Pin, pin},
    sync::Arc,
    task::{Context, Poll, Waker},
    time::Duration,
};

use crate::{
    event::{ClockChange, ClockEvent, Event},
    event_queue::{EventQueue, QueuedEvent},
    lock::Mutex,
    process::{Incarnation, ProcessId},
    simulation::Core,
};

/// The wall time at the start of the simulation, in nanoseconds since 1970: 2023-11-14T22:13:20Z.
pub const WALL_ORIGIN_NS: i64 = 1_700_000_000_000_000_000;

const MILLION: i128 = 1_000_000;

/// A stretch of true time in which a clock keeps its rate.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Segment {
    /// True time at the start, in nanoseconds.
    pub true_ns: u64,
    /// Monotonic time at the start, in nanoseconds.
    pub mono_ns: u64,
    /// Wall time at the start, in nanoseconds since 1970.
    pub wall_ns: i64,
    /// How much faster than true time the clock runs, in parts per million.
    pub drift_ppm: i32,
}

impl Segment {
    fn elapsed_ns(&self, true_ns: u64) -> u64 {
        let elapsed = true_ns.saturating_sub(self.true_ns);
        // Most clocks have no drift, and a 128-bit division is slow.
        if self.drift_ppm == 0 {
            return elapsed;
        }
        if let Some(product) = elapsed.checked_mul((1_000_000 + i64::from(self.drift_ppm)) as u64) {
            return product / 1_000_000;
        }
        (i128::from(elapsed) * (MILLION + i128::from(self.drift_ppm)) / MILLION) as u64
    }

    /// Monotonic time at `true_ns`, which must not be before the segment.
    pub fn mono_ns_at(&self, true_ns: u64) -> u64 {
        self.mono_ns + self.elapsed_ns(true_ns)
    }

    /// Wall time at `true_ns`, which must not be before the segment.
    pub fn wall_ns_at(&self, true_ns: u64) -> i64 {
        self.wall_ns + self.elapsed_ns(true_ns) as i64
    }

    /// The first true time at which monotonic time reaches `mono_ns`, if the rate never changes.
    /// `None` if that time does not fit into 64 bits.
    pub fn true_ns_at(&self, mono_ns: u64) -> Option<u64> {
        let Some(ahead) = mono_ns.checked_sub(self.mono_ns).filter(|&ahead| ahead > 0) else {
            return Some(self.true_ns);
        };
        if self.drift_ppm == 0 {
            return self.true_ns.checked_add(ahead);
        }
        let rate = MILLION + i128::from(self.drift_ppm);
        let true_ahead = (i128::from(ahead) * MILLION + rate - 1) / rate;
        u64::try_from(i128::from(self.true_ns) + true_ahead).ok()
    }
}

/// How a clock has mapped true time since the simulation began. The segments are in order and
/// without gaps.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ClockMap {
    segments: Vec<Segment>,
}

impl ClockMap {
    /// A clock with one segment.
    pub fn new(first: Segment) -> Self {
        ClockMap { segments: vec![first] }
    }

    /// Adds a segment. A check can keep its own map with the segments of [`ClockEvent`].
    pub fn push(&mut self, segment: Segment) {
        self.segments.push(segment);
    }

    /// The segments, oldest first.
    pub fn segments(&self) -> &[Segment] {
        &self.segments
    }

    /// Monotonic time at a true time, in nanoseconds.
    pub fn mono_ns_at(&self, true_ns: u64) -> u64 {
        self.segment_at(true_ns).mono_ns_at(true_ns)
    }

    /// Wall time at a true time, in nanoseconds since 1970.
    pub fn wall_ns_at(&self, true_ns: u64) -> i64 {
        self.segment_at(true_ns).wall_ns_at(true_ns)
    }

    /// The first true time at which monotonic time reaches `mono_ns`. `None` if that time does not
    /// fit into 64 bits.
    pub fn true_ns_at(&self, mono_ns: u64) -> Option<u64> {
        let after = self.segments.partition_point(|segment| segment.mono_ns < mono_ns);
        self.segments[after.saturating_sub(1)].true_ns_at(mono_ns)
    }

    fn segment_at(&self, true_ns: u64) -> &Segment {
        let after = self.segments.partition_point(|segment| segment.true_ns <= true_ns);
        &self.segments[after.saturating_sub(1)]
    }

    fn current(&self) -> &Segment {
        self.segments.last().expect("a clock map has at least one segment")
    }
}

struct Timer {
    waker: Waker,
    incarnation: Arc<Incarnation>,
}

struct State {
    map: ClockMap,
    /// By deadline in monotonic time and then in the order in which they were set.
    timers: BTreeMap<(u64, u64), Timer>,
    sequence: u64,
    /// The event that this clock has in the event queue: its true time and its generation. Events
    /// of older generations are ignored.
    queued: Option<(u64, u64)>,
    generation: u64,
    /// Set while the process is paused.
    held: bool,
}

/// The clock of a process. It outlives the incarnations.
pub(crate) struct ClockCell {
    process: ProcessId,
    queue: Arc<EventQueue>,
    state: Mutex<State>,
}

impl ClockCell {
    pub(crate) fn new(process: ProcessId, queue: Arc<EventQueue>, first: Segment) -> Arc<Self> {
        let state = State {
            map: ClockMap::new(first),
            timers: BTreeMap::new(),
            sequence: 0,
            queued: None,
            generation: 0,
            held: false,
        };
        Arc::new(ClockCell { process, queue, state: Mutex::new(state) })
    }

    pub(crate) fn map(&self) -> ClockMap {
        self.state.lock().map.clone()
    }

    fn mono_ns(&self) -> u64 {
        let state = self.state.lock();
        state.map.current().mono_ns_at(self.queue.now_ns())
    }

    fn wall_ns(&self) -> i64 {
        let state = self.state.lock();
        state.map.current().wall_ns_at(self.queue.now_ns())
    }

    /// Starts a new segment that `edit` changes, and moves the timers.
    pub(crate) fn change(self: &Arc<Self>, core: &Core, change: ClockChange, edit: impl FnOnce(&mut Segment)) {
        let segment = {
            let mut state = self.state.lock();
            let true_ns = self.queue.now_ns();
            let current = *state.map.current();
            let mut segment = Segment {
                true_ns,
                mono_ns: current.mono_ns_at(true_ns),
                wall_ns: current.wall_ns_at(true_ns),
                ..current
            };
            edit(&mut segment);
            state.map.push(segment);
            state.queued = None;
            self.queue_first_timer(&mut state);
            std_time::change(self.process, state.map.segments[0], segment);
            segment
        };
        core.step(self.process, core.incarnation_of(self.process), Event::Clock(ClockEvent { change, segment }));
    }

    /// Fires all expired timers and queues an event for the next one. The event queue calls this.
    pub(crate) fn fire_timers(self: &Arc<Self>, core: &Core, generation: u64) {
        loop {
            let ((deadline_ns, _), timer) = {
                let mut state = self.state.lock();
                if state.queued.is_none_or(|(_, queued)| queued != generation) {
                    return;
                }
                let mono_ns = state.map.current().mono_ns_at(self.queue.now_ns());
                match state.timers.first_entry() {
                    Some(first) if first.key().0 <= mono_ns => first.remove_entry(),
                    _ => {
                        state.queued = None;
                        self.queue_first_timer(&mut state);
                        return;
                    }
                }
            };
            core.step(self.process, timer.incarnation.number, Event::Timer { deadline_ns });
            timer.waker.wake();
        }
    }

    /// Stops the timers until [`release`](ClockCell::release), because the process is paused. The
    /// clock continues.
    pub(crate) fn hold(&self) {
        let mut state = self.state.lock();
        state.held = true;
        state.queued = None;
    }

    /// Lets the timers run again. Those that have expired fire in the order of their deadlines.
    pub(crate) fn release(self: &Arc<Self>) {
        let mut state = self.state.lock();
        state.held = false;
        self.queue_first_timer(&mut state);
    }

    /// Removes all timers, because their incarnation is dead.
    pub(crate) fn clear(&self) {
        let timers = std::mem::take(&mut self.state.lock().timers);
        drop(timers);
    }

    fn queue_first_timer(self: &Arc<Self>, state: &mut State) {
        if state.held {
            return;
        }
        let Some((&(deadline_ns, _), _)) = state.timers.first_key_value() else { return };
        let Some(true_ns) = state.map.current().true_ns_at(deadline_ns) else { return };
        if state.queued.is_some_and(|(queued_ns, _)| queued_ns <= true_ns) {
            return;
        }
        state.generation += 1;
        state.queued = Some((true_ns, state.generation));
        self.queue.push(true_ns, QueuedEvent::Clock(self.clone(), state.generation));
    }
}

/// The clock as the process sees it.
#[derive(Clone)]
pub struct Clock {
    pub(crate) cell: Arc<ClockCell>,
    pub(crate) incarnation: Arc<Incarnation>,
}

impl Clock {
    /// Monotonic time in nanoseconds. The origin is arbitrary: it differs between processes and
    /// stays the same over restarts.
    pub fn now_ns(&self) -> u64 {
        self.cell.mono_ns()
    }

    /// Monotonic time since the arbitrary origin.
    pub fn now(&self) -> Duration {
        Duration::from_nanos(self.now_ns())
    }

    /// Wall time in nanoseconds since 1970. It can step back.
    pub fn wall_ns(&self) -> i64 {
        self.cell.wall_ns()
    }

    /// Completes after `duration` of monotonic time.
    pub fn sleep(&self, duration: Duration) -> Sleep {
        let ns = u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX);
        self.sleep_until_ns(self.now_ns().saturating_add(ns))
    }

    /// Completes when monotonic time has reached `deadline_ns`.
    pub fn sleep_until_ns(&self, deadline_ns: u64) -> Sleep {
        Sleep { clock: self.clone(), deadline_ns, key: None }
    }

    /// The result of `future`, or `None` if it takes longer than `limit`. The future is polled
    /// before the timer.
    pub async fn timeout<F: Future>(&self, limit: Duration, future: F) -> Option<F::Output> {
        let mut future = pin!(future);
        let mut sleep = pin!(self.sleep(limit));
        std::future::poll_fn(|context| {
            if let Poll::Ready(output) = future.as_mut().poll(context) {
                return Poll::Ready(Some(output));
            }
            sleep.as_mut().poll(context).map(|()| None)
        })
        .await
    }

    /// Ticks every `period`. The first tick comes after one period.
    ///
    /// # Panics
    /// If the period is zero.
    pub fn interval(&self, period: Duration) -> Interval {
        let period_ns = u64::try_from(period.as_nanos()).unwrap_or(u64::MAX);
        assert!(period_ns > 0, "the period of an interval is zero");
        Interval { clock: self.clone(), period_ns, next_ns: self.now_ns().saturating_add(period_ns) }
    }
}

/// A sleep by the clock of one process. If the incarnation dies, it never completes.
#[must_use = "a sleep does nothing unless awaited"]
pub struct Sleep {
    clock: Clock,
    deadline_ns: u64,
    key: Option<(u64, u64)>,
}

impl Future for Sleep {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        let this = &mut *self;
        if !this.clock.incarnation.is_alive() {
            return Poll::Pending;
        }
        let cell = &this.clock.cell;
        let mut state = cell.state.lock();
        match this.key {
            None => {
                // A deadline in the past goes through the event queue, too. Otherwise a loop of
                // empty sleeps would stop time.
                let key = (this.deadline_ns, state.sequence);
                state.sequence += 1;
                state
                    .timers
                    .insert(key, Timer { waker: context.waker().clone(), incarnation: this.clock.incarnation.clone() });
                this.key = Some(key);
                cell.queue_first_timer(&mut state);
                Poll::Pending
            }
            Some(key) => match state.timers.get_mut(&key) {
                Some(timer) => {
                    if !timer.waker.will_wake(context.waker()) {
                        timer.waker = context.waker().clone();
                    }
                    Poll::Pending
                }
                None => Poll::Ready(()),
            },
        }
    }
}

impl Drop for Sleep {
    fn drop(&mut self) {
        if let Some(key) = self.key {
            let timer = self.clock.cell.state.lock().timers.remove(&key);
            drop(timer);
        }
    }
}

/// A periodic timer that skips missed ticks.
pub struct Interval {
    clock: Clock,
    period_ns: u64,
    next_ns: u64,
}

impl Interval {
    /// Completes at the next tick.
    pub async fn tick(&mut self) {
        self.clock.sleep_until_ns(self.next_ns).await;
        let late_ns = self.clock.now_ns().saturating_sub(self.next_ns);
        self.next_ns += (late_ns / self.period_ns + 1) * self.period_ns;
    }
}

/// Controls the clock of a process from the test.
#[derive(Clone)]
pub struct ClockControl {
    pub(crate) core: Arc<Core>,
    pub(crate) cell: Arc<ClockCell>,
}

impl ClockControl {
    /// Makes the clock run this much faster than true time, in parts per million.
    ///
    /// # Panics
    /// If `ppm` is −1,000,000 or less: the clock would stop or run backwards.
    pub fn set_drift_ppm(&self, ppm: i32) {
        assert!(ppm > -1_000_000, "a drift of {ppm} ppm stops or reverses the clock");
        self.cell.change(&self.core, ClockChange::Drift, |segment| segment.drift_ppm = ppm);
    }

    /// Steps wall time forwards or backwards. Monotonic time stays as it is.
    pub fn step_wall_ns(&self, by_ns: i64) {
        self.cell.change(&self.core, ClockChange::WallStep, |segment| segment.wall_ns += by_ns);
    }

    /// How the clock has mapped true time so far.
    pub fn map(&self) -> ClockMap {
        self.cell.map()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn conversions_are_exact_in_both_directions() {
        let first = Segment { true_ns: 0, mono_ns: 5, wall_ns: 100, drift_ppm: 0 };
        let mut map = ClockMap::new(first);
        map.push(Segment { true_ns: 1_000, mono_ns: 1_005, wall_ns: 1_100, drift_ppm: 500_000 });
        map.push(Segment { true_ns: 2_000, mono_ns: 2_505, wall_ns: 0, drift_ppm: -500_000 });
        assert_eq!(map.mono_ns_at(1_500), 1_755);
        assert_eq!(map.mono_ns_at(2_100), 2_555);
        assert_eq!(map.wall_ns_at(1_700), 2_150);
        assert_eq!(map.wall_ns_at(2_700), 350);
        for mono_ns in 5..2_600 {
            let true_ns = map.true_ns_at(mono_ns).expect("the time fits into 64 bits");
            assert!(map.mono_ns_at(true_ns) >= mono_ns, "{mono_ns}");
            assert!(true_ns == 0 || map.mono_ns_at(true_ns - 1) < mono_ns, "{mono_ns} is reached before {true_ns}");
        }
    }
}
