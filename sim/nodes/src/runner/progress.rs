//! Requires progress after the faults end. Otherwise a server that never replies would pass.
//!
//! Progress means that a checker tests its property again, and that waiting clients get an answer. A sound system may
//! stop making progress, for example if its checker counts only restarts. So a run without progress fails only if its
//! plan sets `run.recovers-within`, which generators do if the recording run made progress until its end. Otherwise it
//! has no verdict.

use std::{sync::atomic::Ordering::Relaxed, time::Duration};

use env::SILENCE_MAX;
use harness::{
    System,
    check::Violation,
    evidence::{Row, Term},
    plan::{Action as _, Nanos},
    run::Failure,
    system::Setup as _,
    verdict::Class,
};

use super::{Runner, clients::Clients, knobs};
use crate::{
    disk::DiskConfig,
    fabric::{Link, sockets::UNREACHABLE_STEPS},
};

/// The name that reports show in place of a checker.
pub(crate) const CHECK: &str = "recovers";

pub(super) const POLL: Duration = Duration::from_millis(20);

impl<S: System> Runner<S> {
    pub(crate) fn clients(&self) -> Vec<String> {
        let (mut endpoints, nodes) = (self.run.plan.setup.endpoints(), self.run.plan.setup.nodes());
        endpoints.retain(|name| !nodes.contains(name));
        endpoints
    }

    /// Waits until `is_met` returns true, and returns false if `limit` passes before.
    pub(crate) async fn wait_until(&self, limit: Duration, is_met: impl Fn() -> bool) -> bool {
        let deadline_ns = self.run.sim.true_ns() + limit.as_nanos() as u64;
        while !is_met() {
            if self.run.sim.true_ns() >= deadline_ns {
                return false;
            }
            self.run.sim.sleep(POLL).await;
        }
        true
    }

    /// Adds the time for which faults can outlast their end to a limit for the recovery.
    pub(crate) fn allow_for_faults(&self, limit: Nanos) -> Duration {
        limit.duration() + Duration::from_nanos(self.lingering_ns.load(Relaxed))
    }

    /// Gives disks and links their ordinary speed, because a sound system may need that to make progress.
    pub(crate) fn restore_speed(&self) {
        self.run.sim.fabric().set_default_link(Link::default());
        for process in self.run.sim.processes() {
            let capacity_bytes = process.disk().config().capacity_bytes;
            process.disk().set_config(DiskConfig { capacity_bytes, ..DiskConfig::default() });
        }
    }

    /// Completes a recording run with the tasks of the nodes, and the steps that cannot affect them.
    pub(crate) fn complete_recording(&self) {
        let Some(tasks) = self.run.sim.core.task_names.get() else { return };
        let nodes: Vec<_> = self.run.plan.setup.nodes().iter().map(|name| self.id(name)).collect();
        let tasks = tasks.lock();
        let mut names: Vec<_> = tasks.iter().filter(|it| nodes.contains(&it.1)).map(|it| it.0.to_owned()).collect();
        names.dedup();
        let useless = UNREACHABLE_STEPS.iter().filter(|_| self.run.sim.core.uses_only_sockets());
        let useless = useless.map(|kind| (*kind).to_owned()).collect();
        self.run.recorder.with_targets(|recording| (recording.tasks, recording.useless_steps) = (names, useless));
    }
}

/// A count that grows with each sign of progress.
struct Progress<'a, S: System> {
    runner: &'a Runner<S>,
    /// The processes whose facts count too. A checker may test its property only at the end, or may be disabled.
    reporters: Vec<String>,
}

impl<'a, S: System> Progress<'a, S> {
    fn new(runner: &'a Runner<S>, has_all_checks: bool) -> Self {
        let with = |reporters| Self { runner, reporters };
        let (checked, of_clients) = (with(Vec::new()), with(runner.clients()));
        match checked.count() {
            1.. if has_all_checks => checked,
            count if of_clients.count() != count => of_clients,
            _ => with(runner.run.plan.setup.endpoints()),
        }
    }

    fn count(&self) -> u64 {
        let recorder = &self.runner.run.recorder;
        let facts = self.reporters.iter().map(|name| recorder.fact_count(self.runner.id(name)));
        facts.fold(recorder.reached(), u64::wrapping_add)
    }
}

/// Waits for the next sign of progress, while faults go on.
pub(crate) async fn settle<S: System>(runner: &Runner<S>) -> Result<(), String> {
    let progress = Progress::new(runner, true);
    await_change(runner, || progress.count()).await
}

/// Waits until a count of progress changes. At the start of a run, the processes may have been quicker than the step.
pub(crate) async fn await_change<S: System>(runner: &Runner<S>, count: impl Fn() -> u64) -> Result<(), String> {
    let (patience, is_start) = (runner.times.patience, Nanos(runner.run.sim.true_ns()).duration() < POLL);
    let before = if is_start { 0 } else { count() };
    let has_changed = runner.wait_until(patience.duration(), || count() != before).await;
    if has_changed { Ok(()) } else { Err(format!("no checker saw progress within {patience}")) }
}

/// Checks for progress after the faults have ended. `has_all_checks` is false if the user has disabled a checker.
pub(crate) async fn converge<S: System>(runner: &Runner<S>, has_all_checks: bool) -> Result<(), Failure> {
    runner.restore_speed();
    let (progress, clients) = (Progress::new(runner, has_all_checks), Clients::new(runner, runner.clients()));
    let (count_at_healing, clients_at_healing) = (progress.count(), clients.still_running());
    // Both ends of a forgotten connection must notice it before the checkers finish.
    let forgets = runner.run.plan.steps.iter().any(|step| step.action.kind() == "forget");
    runner.run.sim.sleep(runner.times.quiet + if forgets { SILENCE_MAX } else { Duration::ZERO }).await;
    runner.complete_recording();
    // A system without checkers tests only that no process fails.
    if runner.run.recorder.tallies().is_empty() {
        return Ok(());
    }
    let before = progress.count();
    let has_progressed = || progress.count() != if clients.have_returned() { count_at_healing } else { before };
    require(runner, &clients, &clients_at_healing, has_progressed).await
}

/// Checks that these clients get answers again, after other clients have already shown progress.
pub(crate) async fn require_answers<S: System>(runner: &Runner<S>, names: Vec<String>) -> Result<(), Failure> {
    let clients = Clients::new(runner, names);
    require(runner, &clients, &clients.still_running(), || true).await
}

async fn require<S: System>(
    runner: &Runner<S>,
    clients: &Clients<'_, S>,
    at_healing: &Clients<'_, S>,
    has_progressed: impl Fn() -> bool,
) -> Result<(), Failure> {
    let required_within = Some(knobs::get(&runner.run.plan, knobs::RECOVERS_WITHIN)).filter(|it| *it > Nanos::ZERO);
    let limit = required_within.unwrap_or(runner.times.patience);
    let (running, had_returned) = (clients.still_running(), clients.have_returned());
    let is_working = || clients.have_returned() || (has_progressed() && running.are_answered());
    runner.wait_until(runner.allow_for_faults(limit), is_working).await;

    let has_finished = had_returned || running.are_idle();
    if has_finished && clients.were_never_answered() {
        return Err(runner.unarmed(CHECK, "the clients finished without any answer".to_owned()));
    }
    let watched = if clients.have_returned() { at_healing } else { &running };
    if has_finished || (has_progressed() && !watched.lack_answers()) {
        runner.run.recorder.with_targets(|recording| recording.makes_progress = true);
        if let Some(gap) = clients.gap(had_returned && !runner.restarts_clients.load(Relaxed)) {
            runner.run.recorder.note(Row::Gap(Term::of_words(gap)));
        }
        return Ok(());
    }

    let missing = if has_progressed() { "no client got an answer" } else { "no checker saw progress" };
    let missing = format!("{missing} within {limit} after all faults ended");
    match required_within {
        _ if clients.have_returned() => {
            Err(runner.unarmed(CHECK, "the clients returned without any progress after the faults".to_owned()))
        }
        Some(_) => {
            runner.finish_checks();
            let detail = format!("{missing}, although the system keeps working without faults");
            runner.report_liveness_violation(CHECK, *Violation::new("no-progress", detail));
            Ok(())
        }
        // Without a client, no request waits for an answer.
        None if runner.clients().is_empty() => Ok(()),
        None => {
            let remedy = "if the system works, count its answers in a checker, or let the clients return";
            Err(Failure { class: Class::Inconclusive, ..runner.unarmed(CHECK, format!("{missing}; {remedy}")) })
        }
    }
}
