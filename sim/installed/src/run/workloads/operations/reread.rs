//! Decides after each reading of a `survives` invariant whether the reading is final, or when to read again.
//!
//! A replica may lag, and a program may need time after it starts. So a difference only counts if it is still there
//! once the recovery time has passed without a fault. This module only does the bookkeeping: `readings` runs the
//! commands and waits.

use std::collections::BTreeSet;

use harness::plan::Nanos;

use super::state::ReplicaLines;
use crate::check::state::{Exemptions, format_differences};

/// The pause between the first two readings of a `survives` invariant.
pub const FIRST_PAUSE: Nanos = Nanos::millis(50);

/// The factor by which the pause between two readings of a `survives` invariant grows each time.
const PAUSE_GROWTH: u64 = 6;

/// If the output of a `survives` invariant stays the same for this long, the run assumes that no request is in flight.
/// A difference that is a known failure also has only this long to go away, instead of the whole `recovery` timeout.
pub const SETTLE_TIME: Nanos = Nanos::secs(1);

/// Follows the successive readings of one `survives` invariant, and decides when to stop reading: when its lines are
/// correct and stable, or when the recovery time has passed without a fault.
pub struct RereadPolicy {
    /// The time that the system has to reach a correct state, from `recovery` in `[run]`.
    recovery: Nanos,
    /// The numbers of faults, admin tasks and server starts when the latest reading began, or `None` before the first
    /// one.
    activity: Option<Activity>,
    /// The start of the latest reading.
    reading_began_ns: u64,
    /// The start of the first reading after the latest fault or admin task.
    last_disturbance_ns: u64,
    /// The time from which the recovery time is measured.
    recovery_began_ns: u64,
    /// The pause before the next reading, unless less time is left.
    pause: Nanos,
    /// The first of the latest readings that all had the same lines.
    unchanged_since: Option<SavedReading>,
}

/// An earlier reading of a `survives` invariant, kept to see whether later ones differ from it.
struct SavedReading {
    replicas: ReplicaLines,
    began_ns: u64,
}

/// Counts the events in a run that may change the output of a `survives` invariant, or delay the system's recovery.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Activity {
    /// The number of faults and admin tasks so far.
    pub disturbances: u64,
    /// The number of faults, admin tasks and server starts so far.
    pub disturbances_and_starts: u64,
}

/// A reading of a `survives` invariant in which every node responded, and the result of comparing it.
pub struct GradedReading<'r> {
    pub replicas: &'r ReplicaLines,
    /// The Unix time in seconds at which the reading ended. Lines that expire by then may be missing.
    pub unix_time: f64,
    pub grade: Grade,
    /// Whether the reading is only final once its lines have stopped changing.
    pub must_settle: bool,
}

/// The result of comparing a reading of a `survives` invariant with the allowed output, and its replicas with each
/// other.
#[derive(Clone, Copy)]
pub enum Grade {
    Correct,
    /// Lines differ, but the system file lists each difference as a known failure.
    OnlyKnownDifferences,
    Wrong,
}

/// The next thing to do after a reading of a `survives` invariant.
#[derive(Debug, PartialEq, Eq)]
pub enum Decision {
    /// Read again after this pause.
    ReadAgain(Nanos),
    /// The reading is final, and its only differences, if any, are known failures.
    Accept,
    /// The reading is final although it is wrong, because the recovery time is over.
    TimedOut,
    /// The recovery time is over, and the lines in this diff still change from one reading to the next.
    NeverSettles(String),
}

impl RereadPolicy {
    pub fn new(recovery: Nanos) -> Self {
        Self {
            recovery,
            activity: None,
            reading_began_ns: 0,
            last_disturbance_ns: 0,
            recovery_began_ns: 0,
            pause: FIRST_PAUSE,
            unchanged_since: None,
        }
    }

    /// Records that a reading of the invariant starts. If a fault, an admin task or a server start happened since the
    /// previous reading, the system's time to recover starts over.
    pub fn begin_reading(&mut self, now_ns: u64, activity: Activity) {
        let previous = self.activity.replace(activity);
        if previous.is_none_or(|previous| previous.disturbances != activity.disturbances) {
            self.last_disturbance_ns = now_ns;
        }
        // Server starts only count for a limited time, so that a crash loop cannot postpone the verdict forever.
        if previous != self.activity && now_ns - self.last_disturbance_ns <= self.recovery.0 {
            self.recovery_began_ns = now_ns;
            self.pause = FIRST_PAUSE;
            self.unchanged_since = None;
        }
        self.reading_began_ns = now_ns;
    }

    /// Returns how long to wait after a reading in which a node's command failed, or `None` if the recovery time is
    /// over. `disturbances` is the number of faults and admin tasks at the end of the reading.
    pub fn pause_after_failure(&mut self, disturbances: u64) -> Option<Nanos> {
        if self.has_timed_out(disturbances) { None } else { Some(self.next_pause()) }
    }

    /// Decides whether a reading in which every node responded is final, or when to read again. `disturbances` is the
    /// number of faults and admin tasks at the end of the reading.
    pub fn decide(&mut self, disturbances: u64, reading: &GradedReading<'_>) -> Decision {
        let is_acceptable = match reading.grade {
            Grade::Correct => true,
            Grade::OnlyKnownDifferences => self.elapsed() >= SETTLE_TIME,
            Grade::Wrong => false,
        };
        let earlier = self.unchanged_since.as_ref();
        let changes = earlier.and_then(|earlier| describe_changes(reading, &earlier.replicas));
        let has_settled = changes.is_none()
            && earlier.is_some_and(|earlier| self.reading_began_ns >= earlier.began_ns + SETTLE_TIME.0);
        if is_acceptable && (has_settled || !reading.must_settle) {
            return Decision::Accept;
        }

        if self.has_timed_out(disturbances) {
            if !is_acceptable {
                return Decision::TimedOut;
            }
            if let Some(changes) = changes {
                return Decision::NeverSettles(changes);
            }
        }

        if changes.is_some() || earlier.is_none() {
            self.unchanged_since =
                Some(SavedReading { replicas: reading.replicas.clone(), began_ns: self.reading_began_ns });
        }
        Decision::ReadAgain(self.next_pause())
    }

    /// The part of the recovery time that had passed when the latest reading started.
    fn elapsed(&self) -> Nanos {
        Nanos(self.reading_began_ns - self.recovery_began_ns)
    }

    /// Whether the recovery time was already over when the latest reading started, and no fault or admin task happened
    /// during that reading. `disturbances` is their number at its end.
    fn has_timed_out(&self, disturbances: u64) -> bool {
        self.elapsed() >= self.recovery && self.activity.is_some_and(|before| before.disturbances == disturbances)
    }

    /// Returns the pause before the next reading, and lengthens the one after that. A pause is cut short at the end of
    /// the recovery time, but not below [`SETTLE_TIME`].
    fn next_pause(&mut self) -> Nanos {
        let remaining = Nanos(self.recovery.0.saturating_sub(self.elapsed().0));
        let pause = self.pause.min(remaining.max(SETTLE_TIME));
        self.pause = Nanos(self.pause.0.saturating_mul(PAUSE_GROWTH));
        pause
    }
}

/// Returns a diff for the first node whose output of a `survives` invariant changed since the `earlier` reading, or
/// `None` if none did.
fn describe_changes(reading: &GradedReading<'_>, earlier: &ReplicaLines) -> Option<String> {
    let exemptions = Exemptions { now: reading.unix_time, known_keys: &BTreeSet::new() };
    for (node, lines) in reading.replicas {
        let Some(earlier_lines) = earlier.get(node) else { continue };
        let differences = lines.differences(&[earlier_lines], exemptions);
        if !differences.is_empty() {
            return Some(format_differences(&differences));
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::check::state::StateLines;

    /// The `recovery` timeout in these tests.
    const RECOVERY: Nanos = Nanos::secs(10);
    /// The counts of a run without any fault, admin task or server start.
    const NO_ACTIVITY: Activity = Activity { disturbances: 0, disturbances_and_starts: 0 };

    /// Drives a [`RereadPolicy`] with synthetic readings of an invariant until one is final. Returns the last decision
    /// and its time. For each time, `system` returns the counts of faults and starts, the invariant's output, and
    /// whether that output is correct. `must_settle` requires the output to stop changing.
    fn read_until_final(must_settle: bool, system: impl Fn(Nanos) -> (Activity, String, Grade)) -> (Decision, Nanos) {
        let mut policy = RereadPolicy::new(RECOVERY);
        let mut now = Nanos::ZERO;
        loop {
            let (activity, output, grade) = system(now);
            let replicas = ReplicaLines::from([(0, StateLines::parse(&output, &[]).0)]);
            policy.begin_reading(now.0, activity);
            let reading = GradedReading { replicas: &replicas, unix_time: 0.0, grade, must_settle };
            match policy.decide(activity.disturbances, &reading) {
                Decision::ReadAgain(pause) => now = Nanos(now.0 + pause.0),
                decision => return (decision, now),
            }
            assert!(now < Nanos::secs(100), "the readings never end");
        }
    }

    /// Returns a `system` for [`read_until_final`] that has no faults, and whose invariant always prints the same line
    /// with this grade.
    fn constant_system(grade: Grade) -> impl Fn(Nanos) -> (Activity, String, Grade) {
        move |_| (NO_ACTIVITY, "a 1".to_owned(), grade)
    }

    #[test]
    fn correct_lines_are_final_at_once_and_wrong_ones_after_the_recovery_time() {
        assert_eq!(read_until_final(false, constant_system(Grade::Correct)), (Decision::Accept, Nanos::ZERO));
        assert_eq!(read_until_final(false, constant_system(Grade::Wrong)), (Decision::TimedOut, RECOVERY));
    }

    #[test]
    fn known_differences_and_states_that_must_settle_are_reread_for_at_least_a_second() {
        // The readings are at 0, 50, 350 and 2150 ms, so the fourth is the first one after a second.
        let accepted = (Decision::Accept, Nanos::millis(2150));
        assert_eq!(read_until_final(false, constant_system(Grade::OnlyKnownDifferences)), accepted);
        assert_eq!(read_until_final(true, constant_system(Grade::Correct)), accepted);
    }

    #[test]
    fn a_state_that_keeps_changing_never_settles() {
        let (decision, at) = read_until_final(true, |now| (NO_ACTIVITY, format!("a {}", now.0), Grade::Correct));
        assert!(matches!(decision, Decision::NeverSettles(_)) && at == RECOVERY, "{decision:?} at {at}");
    }

    #[test]
    fn a_fault_restarts_the_recovery_time_but_a_crash_loop_only_does_for_a_while() {
        let faults = |now| u64::from(now > Nanos::secs(1));
        let one_fault = |now| {
            (Activity { disturbances: faults(now), disturbances_and_starts: faults(now) }, String::new(), Grade::Wrong)
        };
        assert_eq!(read_until_final(false, one_fault), (Decision::TimedOut, Nanos::millis(12_150)));
        let crash_loop =
            |now: Nanos| (Activity { disturbances_and_starts: now.0, ..NO_ACTIVITY }, String::new(), Grade::Wrong);
        assert_eq!(read_until_final(false, crash_loop), (Decision::TimedOut, Nanos::secs(20)));
    }

    #[test]
    fn a_failed_reading_is_final_only_if_no_fault_happened_during_it() {
        let mut policy = RereadPolicy::new(RECOVERY);
        policy.begin_reading(0, NO_ACTIVITY);
        assert_eq!(policy.pause_after_failure(0), Some(FIRST_PAUSE));
        policy.begin_reading(RECOVERY.0, NO_ACTIVITY);
        assert!(policy.pause_after_failure(1).is_some());
        assert_eq!(policy.pause_after_failure(0), None);
    }
}
