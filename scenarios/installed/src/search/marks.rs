//! Removes the steps `mark` that only gave other steps something to follow while the plan was drawn.

use harness::plan::{Nanos, On, Step, When};

use crate::spec::steps::{Action, Kind};

/// Returns the remaining steps, and for each given step the number of the one that now stands for it. Zero stands for
/// the beginning of the run.
pub fn remove(steps: Vec<Step<Action>>) -> (Vec<Step<Action>>, Vec<usize>) {
    let mut followed = vec![Followed::default(); steps.len()];
    for step in &steps {
        match step.when {
            When::After { step, .. } => followed[step as usize - 1].by_time = true,
            When::On(On { after: Some(step), .. }) => followed[step as usize - 1].by_event = true,
            When::At(_) | When::On(_) => {}
        }
    }
    // The time of each given step: the number of a remaining one, and the wait after it.
    let mut times: Vec<(u64, Nanos)> = Vec::new();
    let mut kept = Vec::new();
    for (Step { when, action }, followed) in steps.into_iter().zip(followed) {
        let time = match when {
            When::At(at) => (0, at),
            When::After { step, wait } => (times[step as usize - 1].0, Nanos(times[step as usize - 1].1.0 + wait.0)),
            When::On(on) => {
                let after = on.after.map(|step| times[step as usize - 1].0).filter(|step| *step > 0);
                kept.push(Step { when: When::On(On { after, ..on }), action });
                times.push((kept.len() as u64, Nanos::ZERO));
                continue;
            }
        };
        // A step cannot wait both for a time and for an event, and a step `work` waits for a mark that nothing follows.
        if action.sort() == Kind::Mark && (time.1 == Nanos::ZERO || followed.by_time && !followed.by_event) {
            times.push(time);
            continue;
        }
        let when = if time.0 == 0 { When::At(time.1) } else { When::After { step: time.0, wait: time.1 } };
        kept.push(Step { when, action });
        times.push((kept.len() as u64, Nanos::ZERO));
    }
    (kept, times.into_iter().map(|(step, _)| step as usize).collect())
}

/// The ways in which other steps follow a step.
#[derive(Clone, Copy, Default)]
struct Followed {
    by_time: bool,
    by_event: bool,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mark_stays_only_if_its_wait_cannot_move() {
        let after = |step, secs| When::After { step, wait: Nanos::secs(secs) };
        let on = |step| When::On(On::new("ready", Nanos::secs(1)).after(step));
        let mark = |when| Step { when, action: Action::Mark {} };
        let other = |when| Step { when, action: Action::Finish {} };
        let first = [mark(When::At(Nanos::ZERO)), other(after(1, 1)), mark(after(2, 2)), other(after(3, 3))];
        let second = [mark(after(4, 1)), other(on(5)), mark(after(6, 0)), other(on(7)), mark(after(8, 9))];
        let (kept, numbers) = remove([&first[..], &second].concat());
        let start = [other(When::At(Nanos::secs(1))), other(after(1, 5)), mark(after(2, 1))];
        assert_eq!(kept, [start, [other(on(3)), other(on(4)), mark(after(5, 9))]].concat());
        assert_eq!(numbers, [0, 1, 1, 2, 3, 4, 4, 5, 6]);
    }
}
