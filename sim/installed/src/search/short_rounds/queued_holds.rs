//! Generates holds that begin only when the competing request is already waiting.
//!
//! A tokio worker that finds one ready socket runs its task without waking another worker. If it is then held, no
//! thread polls the sockets, so a request that starts during the hold cannot race. A pause lets both requests queue up
//! first, and the worker then shares them.

use harness::{
    explored::AimSteps,
    plan::{Nanos, On, When},
};

use super::{
    aims::{Aim, DuringHold, Site},
    holds::{OPTIONAL_FUNCTION_WAITS_MAX, SHORT_HOLD_TIME},
    steps::{ShortRounds, aim_steps},
};
use crate::{
    facts::MESSAGE_SENT,
    search::{builder::ANY_NODE, log_uniform_time, recorded_functions::RecordedFunction, situation::Situation},
    spec::steps::{Action, StepKind, Target},
};

/// The limits of the time in which clients send their next requests. The upper one is below most election timeouts.
const CLIENT_TIME_MIN: Nanos = Nanos::millis(20);
const CLIENT_TIME_MAX: Nanos = Nanos::millis(400);

/// The time that an admin command gets to send its request.
const COMMAND_TIME: Nanos = Nanos::millis(50);

/// The longest wait for an answer to a client, which covers a gap between two bursts.
const ANSWER_WAIT: Nanos = Nanos::secs(2);

/// The waiting request may not need the function, and the program may serve the other one first, so a round repeats.
const ATTEMPTS_MAX: usize = 4;

impl ShortRounds<'_, '_, '_> {
    /// In some of the rounds in which two requests compete, adds a pause, both requests, and a hold at the first entry
    /// of the aim's function. Returns `None` if it has added nothing.
    pub(super) fn try_queued_hold(&mut self, aim: &Aim<'_>, during_hold: DuringHold) -> Option<AimSteps> {
        let (Site::Function(function), DuringHold::Situation(other)) = (aim.site, during_hold) else { return None };
        let builder = &mut *self.chain.builder;
        let mut commands = Vec::new();
        for situation in [aim.situation, other] {
            match situation {
                Situation::Work => {}
                Situation::Admin(admin) if builder.is_command(admin) => commands.push(admin),
                _ => return None,
            }
        }
        // Go keeps polling while a goroutine is held.
        if function.holds_only_goroutine || !builder.allows(StepKind::Pause) || !builder.stream.ratio(1, 3) {
            return None;
        }

        let first = self.add_queued_hold(aim.situation, function, &commands);
        for _ in 1..ATTEMPTS_MAX {
            if self.function_wait_count < OPTIONAL_FUNCTION_WAITS_MAX {
                self.add_queued_hold(aim.situation, function, &commands);
            }
        }
        self.chain.work(1);
        Some(first)
    }

    fn add_queued_hold(&mut self, situation: Situation, function: &RecordedFunction, commands: &[usize]) -> AimSteps {
        // Clients work in bursts, so the next request is most likely to follow an answer.
        if commands.len() < 2 {
            self.chain.wait_for(On::new(MESSAGE_SENT, ANSWER_WAIT).with("to", "client*"));
            self.chain.builder.add_overtime(ANSWER_WAIT);
        }

        let client_time = Nanos(4 * self.chain.builder.system.client.every.0).clamp(CLIENT_TIME_MIN, CLIENT_TIME_MAX);
        let pause_time = Nanos(client_time.0 + COMMAND_TIME.0);
        let mut start = 0;
        for node in self.chain.builder.faultable_nodes() {
            start = self.chain.then(Action::Pause { node: Target::new(node), lasting: pause_time });
        }
        for admin in commands {
            let action = self.chain.builder.admin_action(*admin, ANY_NODE);
            self.chain.branch(When::After { step: start, wait: client_time }, action);
        }

        let When::On(on) = self.when_function_runs(situation, function, start, None) else {
            unreachable!("a function is an event")
        };
        let on = On { nth: 1, within: Nanos(on.within.0 + pause_time.0), ..on };
        let lasting = log_uniform_time(&mut self.chain.builder.stream, SHORT_HOLD_TIME);
        let hold = self.chain.branch(When::On(on), Action::Hold { lasting });
        self.chain.builder.add_overtime(Nanos(pause_time.0 + lasting.0));

        self.chain.work(0);
        self.chain.delay(lasting);
        aim_steps(start, hold)
    }
}
