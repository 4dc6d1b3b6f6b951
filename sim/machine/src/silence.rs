//! Judges a thread that keeps the turn and makes no call.
//!
//! Only its own processor time counts. On a busy computer, a thread may get no processor for a long time. It then
//! neither waits in a loop nor is stuck, and a question would only cost time.

use std::time::Duration;

/// A program that works for so long without a call is stuck.
const STUCK: Duration = Duration::from_secs(10);

/// A thread that gets no processor time at all for so long waits in a real call, which would never end.
const BLOCKED: Duration = Duration::from_secs(60);

/// The next action of the harness for a thread.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    Wait,
    /// It asks the thread whether it waits in a loop.
    Ask,
    GiveUp,
}

/// A time without calls.
pub struct Silence {
    /// The processor time at its beginning, and at the last look.
    began: Duration,
    last: Duration,
    /// The work between two questions. It grows, so a long computation is not disturbed often.
    period: Duration,
    /// The processor time of the next question.
    due: Duration,
    blocked: Duration,
}

impl Silence {
    /// It begins at the processor time `used`. The first question comes after the work `quiet`.
    pub fn new(used: Duration, quiet: Duration) -> Self {
        Self { began: used, last: used, period: quiet, due: used + quiet, blocked: Duration::ZERO }
    }

    /// The first question comes so much later.
    pub fn after(self, grace: Duration) -> Self {
        Self { due: self.due + grace, ..self }
    }

    /// The real time until the next look.
    pub fn pause(&self) -> Duration {
        self.due.saturating_sub(self.last).max(self.period / 4)
    }

    /// The pause is over, and the processor time is `used`.
    pub fn look(&mut self, used: Duration) -> Action {
        self.blocked = if used == self.last { self.blocked + self.pause() } else { Duration::ZERO };
        self.last = used;
        if used.saturating_sub(self.began) > STUCK || self.blocked > BLOCKED {
            return Action::GiveUp;
        }
        if used < self.due {
            return Action::Wait;
        }
        self.period *= 2;
        self.due = used + self.period;
        Action::Ask
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The questions to a thread that gets a share of the processor, and the real time until the harness gives up.
    fn follow(percent: u32) -> (usize, Duration) {
        let mut silence = Silence::new(Duration::ZERO, Duration::from_millis(8));
        let (mut real, mut questions) = (Duration::ZERO, 0);
        loop {
            real += silence.pause();
            match silence.look(real * percent / 100) {
                Action::GiveUp => return (questions, real),
                action => questions += usize::from(action == Action::Ask),
            }
        }
    }

    #[test]
    fn a_busy_computer_changes_neither_the_questions_nor_the_work_that_is_allowed() {
        let ((alone, _), (crowded, real)) = (follow(100), follow(1));
        assert_eq!(alone, crowded);
        assert!(real >= 100 * STUCK);
    }

    #[test]
    fn a_thread_that_never_runs_is_not_asked_but_ends_the_run() {
        assert!(matches!(follow(0), (0, real) if real > BLOCKED));
    }
}
