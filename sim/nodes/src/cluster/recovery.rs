//! Checks that a cluster recovers after the faults: its clients get answers, its nodes are ready, and its `eventually`
//! properties come true.

use std::{sync::atomic::Ordering::Relaxed, time::Duration};

use env::event::Facts;
use harness::{Plan, check::Violation, plan::Nanos, run::Failure, verdict::Class};

use super::{
    hooks::Running,
    observed::Goal,
    system::{Declared, installed},
};
use crate::runner::{knobs, progress};

/// A property counts as periodic if it had a result within this time before the end of the recording run's steps.
const PERIOD_MAX: Nanos = Nanos::secs(16);

impl<F: Facts> Running<F> {
    pub(super) async fn await_recovery(&self) -> Result<(), Failure> {
        self.runner.restarts_clients.store(self.can_restart_clients(), Relaxed);
        // If the clients have given up, that leaves no verdict, but their next start may give one.
        let recovery = self.await_progress().await;
        self.restart_returned_clients().await.and(recovery)
    }

    async fn await_progress(&self) -> Result<(), Failure> {
        self.record_steady_activity();
        match self.cluster.registers {
            Some(_) => {
                self.await_final_operations().await;
                let own = self.cluster.own_clients();
                if !own.is_empty() && !self.runner.run.recorder.has_violation() {
                    progress::require_answers(&self.runner, own).await?;
                }
            }
            None => progress::converge(&self.runner, self.has_all_checks).await?,
        }
        self.await_joins().await;
        self.await_ready_facts().await;
        self.await_listeners().await;
        self.await_steady_activity().await;
        let goals = self.await_goals().await;
        self.require_answers();
        goals?;
        self.require_valid_guards()
    }

    /// Fails the run if a call has stayed open for the recovery time without a fault.
    fn require_answers(&self) {
        let (sim, watched) = (&self.runner.run.sim, self.workload.watched.lock());
        let Some(call) = watched.overdue() else { return };
        let client = sim.processes().into_iter().find(|process| process.id() == call.key.0);
        let detail = watched.describe(call, client.expect("the client is a process").name(), 0);
        drop(watched);
        self.fail(progress::CHECK, "no-answer", detail);
    }

    fn require_valid_guards(&self) -> Result<(), Failure> {
        let mistake = self.runner.run.recorder.with_state(|state| {
            let mut guards = self.cluster.guards.iter().zip(&state.guards);
            guards.find_map(|(declared, it)| {
                Some(format!("the closure that allows `{}` {}", declared.name, it.mistake.as_ref()?))
            })
        });
        mistake.map_or(Ok(()), |detail| Err(Failure { class: Class::Inconclusive, check: "allow", detail }))
    }

    async fn await_joins(&self) {
        let limit = self.runner.times.patience;
        self.recovers_within(limit, || self.operator.unfinished_join().is_none()).await;
        if let Some(join) = self.operator.unfinished_join() {
            self.fail(progress::CHECK, "never-joins", format!("within {limit} after all faults ended, {join}"));
        }
    }

    pub(super) fn recovery_limit(&self) -> Nanos {
        limit(&self.runner.run.plan)
    }

    /// Waits until `is_met`, until the run has a violation, or for `limit` after the effects of the faults.
    pub(super) async fn recovers_within(&self, limit: Nanos, is_met: impl Fn() -> bool) {
        let limit = self.runner.allow_for_faults(limit);
        self.runner.wait_until(limit, || self.runner.run.recorder.has_violation() || is_met()).await;
    }

    pub(super) fn fail(&self, check: &str, rule: &'static str, detail: String) {
        self.runner.finish_checks();
        self.runner.report_liveness_violation(check, *Violation::new(rule, detail));
    }

    async fn await_final_operations(&self) {
        let (runner, clients, limit) = (&self.runner, self.cluster.register_clients(), self.recovery_limit());
        self.workload.is_ending.store(true, Relaxed);
        runner.restore_speed();
        runner.run.sim.sleep(runner.times.quiet).await;
        runner.complete_recording();
        let have_finished = || clients.iter().all(|name| !runner.machine(name).process.is_running());
        let steps = || self.workload.final_steps.load(Relaxed);
        while !have_finished() {
            let before = steps();
            if !runner.wait_until(runner.allow_for_faults(limit), || have_finished() || steps() != before).await {
                let why = self.workload.last_error.lock().take().unwrap_or_else(|| "it is too slow".to_owned());
                let detail = format!("a client got no answer for {limit} after all faults ended; {why}");
                return self.fail(progress::CHECK, "no-progress", detail);
            }
        }
    }

    async fn await_ready_facts(&self) {
        let (runner, nodes) = (&self.runner, self.runner.run.plan.setup.node_names());
        let missing = || {
            nodes.iter().filter(|name| !runner.machine(name).is_lost()).find_map(|name| {
                let position = runner.id(name).number() as usize;
                Some((name, runner.run.recorder.with_state(|state| state.starts[position].missing_fact)?))
            })
        };
        self.recovers_within(self.recovery_limit(), || missing().is_none()).await;
        if let Some((name, fact)) = missing() {
            let detail =
                format!("{name} did not report `{fact}` within {} after all faults ended", self.recovery_limit());
            self.fail(progress::CHECK, "never-ready", detail);
        }
    }

    async fn await_goals(&self) -> Result<(), Failure> {
        let (recorder, limit) = (&self.runner.run.recorder, self.recovery_limit());
        // A result right after the faults may come from a message that they had held back.
        let is_fresh = |goal: &Goal<F>, healed_ns| has_passed(healed_ns, goal.latest_ns, self.runner.times.quiet);
        let must_report = self.must_report();
        recorder.with_state(|state| {
            for goal in &mut state.goals {
                let is_stale = must_report.iter().any(|name| name == goal.name) && !is_fresh(goal, state.healed_ns);
                goal.has_held = goal.latest == Some(Ok(())) && !is_stale;
            }
        });
        self.recovers_within(limit, || recorder.with_state(|state| state.goals.iter().all(|goal| goal.has_held))).await;

        let (lasting, unmet) = recorder.with_state(|state| {
            let is_periodic =
                |goal: &Goal<F>| !has_passed(goal.before_healing_ns, state.healed_ns, PERIOD_MAX.duration());
            let lasting =
                state.goals.iter().filter(|it| it.has_held && (is_fresh(it, state.healed_ns) || is_periodic(it)));
            let unmet = state.goals.iter().filter(|goal| !goal.has_held).map(|goal| (goal.name, goal.latest.clone()));
            (Vec::from_iter(lasting.map(|goal| goal.name.to_owned())), Vec::from_iter(unmet))
        });
        recorder.with_targets(|recording| recording.lasting_properties.extend(lasting));

        let mut result = Ok(());
        for (name, latest) in unmet {
            let start = format!("`{name}` did not come true within {limit} after all faults ended");
            match latest {
                Some(Err(why)) => self.fail(name, "never-true", format!("{start}: {why}")),
                _ if self.must_report().iter().any(|other| other == name) => {
                    self.fail(
                        name,
                        "silent",
                        format!("{start}: its events stopped, although they go on without faults"),
                    );
                }
                Some(Ok(())) => {}
                None => {
                    let detail = format!("`{name}` returned `None` for every event after the faults");
                    result = result.and(Err(self.runner.unarmed(name, detail)));
                }
            }
        }
        result
    }

    /// Returns the properties that must not fall silent. They may once the user's own clients have returned.
    fn must_report(&self) -> &[String] {
        let own = self.cluster.own_clients();
        let have_returned = !own.is_empty() && own.iter().all(|name| !self.runner.machine(name).process.is_running());
        if have_returned { &[] } else { &self.runner.run.plan.setup.must_report }
    }
}

/// Returns the time that a plan's cluster has for its recovery.
pub(super) fn limit<F: Facts>(plan: &Plan<Declared<F>>) -> Nanos {
    let in_plan = Some(knobs::get(plan, knobs::RECOVERS_WITHIN)).filter(|it| *it > Nanos::ZERO);
    in_plan.or(installed::<F>().cluster.recovery_limit()).unwrap_or(plan.setup.times().patience)
}

fn has_passed(from_ns: u64, to_ns: u64, time: Duration) -> bool {
    Nanos(to_ns.saturating_sub(from_ns)).duration() >= time
}
