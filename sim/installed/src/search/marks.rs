//! Removes redundant `mark` steps from a generated plan.
//!
//! A `mark` step does nothing. The search adds many of them, so that other steps have something to follow. Most can be
//! dropped afterwards, by making their followers refer to the mark's own predecessor.

use harness::plan::{Nanos, On, Step, When};

use crate::spec::steps::{Action, StepKind};

/// Removes the `mark` steps that are not needed for the timing of other steps.
///
/// Returns the remaining steps, and for each original step its new number, counting from 1. A removed step maps to the
/// remaining step that it followed, or to 0 if it was timed from the start of the run.
pub fn remove_redundant(steps: Vec<Step<Action>>) -> (Vec<Step<Action>>, Vec<usize>) {
    let followers = find_followers(&steps);

    // The time of each original step so far.
    let mut times: Vec<RelativeTime> = Vec::new();
    let mut kept = Vec::new();
    for (Step { when, action }, followers) in steps.into_iter().zip(followers) {
        let time = match when {
            When::At(at) => RelativeTime { step: 0, wait: at },
            When::After { step, wait } => {
                let predecessor = times[step as usize - 1];
                RelativeTime { step: predecessor.step, wait: Nanos(predecessor.wait.0 + wait.0) }
            }
            When::On(on) => {
                let after = on.after.map(|step| times[step as usize - 1].step).filter(|step| *step > 0);
                kept.push(Step { when: When::On(On { after, ..on }), action });
                times.push(RelativeTime { step: kept.len() as u64, wait: Nanos::ZERO });
                continue;
            }
        };

        // A mark's delay can move to its followers, unless one of them waits for an event: a step cannot wait for both
        // a delay and an event. A delayed mark without followers also stays, because `work` steps wait for it.
        let can_move_delay = followers.wait_for_time && !followers.wait_for_event;
        if action.step_kind() == StepKind::Mark && (time.wait == Nanos::ZERO || can_move_delay) {
            times.push(time);
            continue;
        }
        kept.push(Step { when: time.into_when(), action });
        times.push(RelativeTime { step: kept.len() as u64, wait: Nanos::ZERO });
    }

    let new_numbers = times.into_iter().map(|time| time.step as usize).collect();
    (kept, new_numbers)
}

/// Returns, for each step, whether the steps that refer to it in `after` wait for a time or for an event.
fn find_followers(steps: &[Step<Action>]) -> Vec<Followers> {
    let mut followers = vec![Followers::default(); steps.len()];
    for step in steps {
        match step.when {
            When::After { step, .. } => followers[step as usize - 1].wait_for_time = true,
            When::On(On { after: Some(step), .. }) => followers[step as usize - 1].wait_for_event = true,
            When::At(_) | When::On(_) => {}
        }
    }
    followers
}

/// Describes the steps that refer to one step in their `after` key. This decides whether a `mark` step can be removed.
#[derive(Clone, Copy, Default)]
struct Followers {
    /// Whether some follower runs a fixed time after the step. That time may be zero.
    wait_for_time: bool,
    /// Whether some follower waits for an event that occurs after the step.
    wait_for_event: bool,
}

/// A point in time, expressed as a delay after one of the steps that remain in the plan.
#[derive(Clone, Copy)]
struct RelativeTime {
    /// The new number of the remaining step, or 0 for the start of the run.
    step: u64,
    wait: Nanos,
}

impl RelativeTime {
    /// Converts this into a step's timing: an absolute `at`, or `after` with `wait`.
    fn into_when(self) -> When {
        let Self { step, wait } = self;
        if step == 0 { When::At(wait) } else { When::After { step, wait } }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mark_is_kept_only_if_its_delay_cannot_move_to_its_followers() {
        let after = |step, secs| When::After { step, wait: Nanos::secs(secs) };
        let on = |step| When::On(On::new("ready", Nanos::secs(1)).after(step));
        let mark = |when| Step { when, action: Action::Mark {} };
        let other = |when| Step { when, action: Action::Finish {} };
        let first = [mark(When::At(Nanos::ZERO)), other(after(1, 1)), mark(after(2, 2)), other(after(3, 3))];
        let second = [mark(after(4, 1)), other(on(5)), mark(after(6, 0)), other(on(7)), mark(after(8, 9))];

        let (kept, new_numbers) = remove_redundant([&first[..], &second].concat());

        let start = [other(When::At(Nanos::secs(1))), other(after(1, 5)), mark(after(2, 1))];
        assert_eq!(kept, [start, [other(on(3)), other(on(4)), mark(after(5, 9))]].concat());
        assert_eq!(new_numbers, [0, 1, 1, 2, 3, 4, 4, 5, 6]);
    }
}
