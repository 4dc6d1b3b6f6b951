//! Decides from one reading of a state after the other whether to wait, or to accept the last one as final.
//!
//! A copy may lag, and a program may need time after its start. So a difference counts only if it is still there when
//! the time of recovery has passed without a fault.

use std::collections::BTreeSet;

use harness::plan::Nanos;

use super::state::Copies;
use crate::check::state::{Leeway, Lines, listing};

/// The first pause between two readings. Each further one is this many times as long.
pub const FIRST_PAUSE: Nanos = Nanos::millis(50);
const GROWTH: u64 = 6;

/// A state that is the same after this time has no request under way. A known difference gets this time, too.
pub const STILL: Nanos = Nanos::secs(1);

/// The readings of one state so far.
pub struct Settler {
    recovery: Nanos,
    /// The activity when the last reading began, and the time of that.
    activity: Option<Activity>,
    asked_ns: u64,
    /// The time at which a reading first followed the last fault or admin table.
    disturbed_ns: u64,
    /// The time from which the time of recovery counts.
    since_ns: u64,
    pause: Nanos,
    /// The first of the readings that have all had the same lines, and its time.
    unchanged: Option<(Copies, u64)>,
}

/// Counts of what may change a state.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Activity {
    /// The faults and admin tables so far.
    pub disturbances: u64,
    /// The faults, admin tables and starts so far.
    pub events: u64,
}

/// A reading in which all nodes have answered.
pub struct Observation<'r> {
    pub copies: &'r Copies,
    /// The Unix time of the reading, in seconds.
    pub now: f64,
    pub lines: Grade,
    /// Whether the lines count only if they have stopped changing.
    pub must_rest: bool,
}

/// How the lines of a reading compare with what they must be.
#[derive(Clone, Copy)]
pub enum Grade {
    Right,
    /// All differences are known failures.
    Known,
    Wrong,
}

/// The decision after a reading.
#[derive(Debug, PartialEq, Eq)]
pub enum Next {
    /// Read again after this time.
    Wait(Nanos),
    /// The reading is final, and has only known differences.
    Right,
    /// The reading is final, because the time is over.
    Wrong,
    /// The time is over, and these lines still change.
    NeverRests(String),
}

impl Settler {
    pub fn new(recovery: Nanos) -> Self {
        Self {
            recovery,
            activity: None,
            asked_ns: 0,
            disturbed_ns: 0,
            since_ns: 0,
            pause: FIRST_PAUSE,
            unchanged: None,
        }
    }

    /// Notes that a reading begins.
    pub fn begin_reading(&mut self, now_ns: u64, activity: Activity) {
        let last = self.activity.replace(activity);
        if last.is_none_or(|last| last.disturbances != activity.disturbances) {
            self.disturbed_ns = now_ns;
        }
        // Each start gets its time, but a program in a crash loop must not put off the verdict for ever.
        if last != self.activity && now_ns - self.disturbed_ns <= self.recovery.0 {
            self.since_ns = now_ns;
            self.pause = FIRST_PAUSE;
            self.unchanged = None;
        }
        self.asked_ns = now_ns;
    }

    /// Returns the pause after a reading in which a node gave no answer, or `None` if the time is over. `disturbances`
    /// is their count at the end of the reading.
    pub fn after_silence(&mut self, disturbances: u64) -> Option<Nanos> {
        (!self.is_late(disturbances)).then(|| self.next_pause())
    }

    /// Decides after a reading. `disturbances` is their count at its end.
    pub fn next(&mut self, disturbances: u64, reading: &Observation<'_>) -> Next {
        let is_right = match reading.lines {
            Grade::Right => true,
            Grade::Known => self.waited() >= STILL,
            Grade::Wrong => false,
        };
        let changes = self.unchanged.as_ref().and_then(|(earlier, _)| changes(reading, earlier));
        let is_old = |(_, since_ns): &(Copies, u64)| self.asked_ns >= since_ns + STILL.0;
        let has_rested = changes.is_none() && self.unchanged.as_ref().is_some_and(is_old);
        let is_late = self.is_late(disturbances);
        match changes {
            _ if is_right && (has_rested || !reading.must_rest) => return Next::Right,
            _ if is_late && !is_right => return Next::Wrong,
            Some(changes) if is_late => return Next::NeverRests(changes),
            None if self.unchanged.is_some() => {}
            _ => self.unchanged = Some((reading.copies.clone(), self.asked_ns)),
        }
        Next::Wait(self.next_pause())
    }

    fn waited(&self) -> Nanos {
        Nanos(self.asked_ns - self.since_ns)
    }

    /// Whether the time of recovery was over when the reading began, and no fault has come during it.
    fn is_late(&self, disturbances: u64) -> bool {
        self.waited() >= self.recovery && self.activity.is_some_and(|before| before.disturbances == disturbances)
    }

    fn next_pause(&mut self) -> Nanos {
        let left = Nanos(self.recovery.0.saturating_sub(self.waited().0));
        let pause = self.pause.min(left.max(STILL));
        self.pause = Nanos(self.pause.0.saturating_mul(GROWTH));
        pause
    }
}

/// The lines that have changed between two readings, if any have.
fn changes(read: &Observation<'_>, earlier: &Copies) -> Option<String> {
    let leeway = Leeway { now: read.now, keys: &BTreeSet::new() };
    let of_node = |(node, lines): (&usize, &Lines)| Some(lines.differences(&[earlier.get(node)?], leeway));
    read.copies.iter().filter_map(of_node).find(|all| !all.is_empty()).map(|all| listing(&all))
}

#[cfg(test)]
mod tests {
    use super::*;

    const RECOVERY: Nanos = Nanos::secs(10);
    const CALM: Activity = Activity { disturbances: 0, events: 0 };

    /// Makes readings until one is final. `at` gives the activity, the text and the grade at a time. Returns the last
    /// decision and its time.
    fn settle(must_rest: bool, at: impl Fn(Nanos) -> (Activity, String, Grade)) -> (Next, Nanos) {
        let mut settler = Settler::new(RECOVERY);
        let mut now = Nanos::ZERO;
        loop {
            let (activity, text, lines) = at(now);
            let copies = Copies::from([(0, Lines::parse(&text, &[]).0)]);
            settler.begin_reading(now.0, activity);
            match settler.next(activity.disturbances, &Observation { copies: &copies, now: 0.0, lines, must_rest }) {
                Next::Wait(pause) => now = Nanos(now.0 + pause.0),
                last => return (last, now),
            }
            assert!(now < Nanos::secs(100), "the readings never end");
        }
    }

    fn always(lines: Grade) -> impl Fn(Nanos) -> (Activity, String, Grade) {
        move |_| (CALM, "a 1".to_owned(), lines)
    }

    #[test]
    fn right_lines_count_at_once_and_wrong_ones_after_the_time_of_recovery() {
        assert_eq!(settle(false, always(Grade::Right)), (Next::Right, Nanos::ZERO));
        assert_eq!(settle(false, always(Grade::Wrong)), (Next::Wrong, RECOVERY));
    }

    #[test]
    fn a_known_difference_and_a_state_that_may_move_get_a_second() {
        assert_eq!(settle(false, always(Grade::Known)), (Next::Right, Nanos::millis(2150)));
        assert_eq!(settle(true, always(Grade::Right)), (Next::Right, Nanos::millis(2150)));
    }

    #[test]
    fn a_state_that_keeps_changing_never_rests() {
        let (next, at) = settle(true, |now| (CALM, format!("a {}", now.0), Grade::Right));
        assert!(matches!(next, Next::NeverRests(_)) && at == RECOVERY, "{next:?} at {at}");
    }

    #[test]
    fn a_fault_begins_the_time_anew_but_a_crash_loop_does_so_only_for_a_while() {
        let fault = |now| u64::from(now > Nanos::secs(1));
        let faulty = |now| (Activity { disturbances: fault(now), events: fault(now) }, String::new(), Grade::Wrong);
        assert_eq!(settle(false, faulty), (Next::Wrong, Nanos::millis(12_150)));
        let looping = |now: Nanos| (Activity { events: now.0, ..CALM }, String::new(), Grade::Wrong);
        assert_eq!(settle(false, looping), (Next::Wrong, Nanos::secs(20)));
    }

    #[test]
    fn silence_counts_only_if_no_fault_came_during_the_reading() {
        let mut settler = Settler::new(RECOVERY);
        settler.begin_reading(0, CALM);
        assert_eq!(settler.after_silence(0), Some(FIRST_PAUSE));
        settler.begin_reading(RECOVERY.0, CALM);
        assert!(settler.after_silence(1).is_some());
        assert_eq!(settler.after_silence(0), None);
    }
}
