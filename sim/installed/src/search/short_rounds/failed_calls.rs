//! Generates the steps of a short round that makes one system call fail, and then repeats the operation.

use harness::{
    explored::AimSteps,
    plan::{Nanos, On, When},
};

use super::{
    aims::Occurrence,
    steps::{ShortRounds, aim_steps},
};
use crate::{
    search::{log_uniform, points::FaultPoint, recorded_functions::RecordedFunction, situation::Situation},
    spec::{calls::CALLS_FACT, steps::Action},
};

/// If a round makes a system call fail after a thread reaches a function, it picks one of the next this many calls.
const CALLS_AFTER_FUNCTION_MAX: u64 = 6;

/// How long a round that makes a system call fail after a function waits for that call.
const CALL_AFTER_FUNCTION_TIMEOUT: Nanos = Nanos::millis(50);

impl ShortRounds<'_, '_, '_> {
    /// Adds steps that start the activity `situation`, make the system call `point` fail, and repeat the operation.
    /// Returns the steps that must take effect for the coverage summary to count a hit.
    pub(super) fn fail_call(&mut self, situation: Situation, point: &FaultPoint, occurrence: Occurrence) -> AimSteps {
        let node = self.pick_node_for_point(situation, point);
        self.affected_nodes = vec![node.clone().unwrap_or_else(|| point.main_node.clone())];
        let start = self.chain.start_situation(situation, &point.main_node, &self.affected_nodes);

        let nth = self.pick_occurrence(situation, point, occurrence);
        let when = self.chain.when_point_occurs(point, start, node.as_deref(), nth);
        let failure_step = self.chain.branch(when, Action::FailedCall {});
        self.repeat_after_failed_call(situation, &point.main_node);
        aim_steps(start, failure_step)
    }

    /// Adds steps that start the activity `situation`, make one of the first system calls after `function` fail, and
    /// repeat the operation. Returns the steps that must take effect for the coverage summary to count a hit.
    pub(super) fn fail_call_after_function(
        &mut self,
        situation: Situation,
        function: &RecordedFunction,
        main_node: &str,
    ) -> AimSteps {
        let start = self.chain.start_situation(situation, main_node, &self.affected_nodes);
        let when = self.when_function_runs(situation, function, start, None);
        let function_step = self.chain.branch(when, Action::Mark {});

        let nth = log_uniform(&mut self.chain.builder.stream, 1..=CALLS_AFTER_FUNCTION_MAX);
        let on = On { nth, ..On::new(CALLS_FACT, CALL_AFTER_FUNCTION_TIMEOUT).after(function_step) };
        let failure_step = self.chain.branch(When::On(on), Action::FailedCall {});
        self.repeat_after_failed_call(situation, main_node);
        aim_steps(start, failure_step)
    }

    /// Adds steps that test whether the system still works after a failed system call. They wait for another client
    /// write, and if `situation` is an admin command, run that command again.
    fn repeat_after_failed_call(&mut self, situation: Situation, main_node: &str) {
        self.chain.work(1);
        if let Situation::Admin(admin) = situation
            && self.chain.builder.is_command(admin)
        {
            self.chain.add_admin(admin, main_node);
        }
    }
}
