//! Runs the plans of a declared cluster on the [runner](crate::runner).

use std::{
    pin::pin,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use cluster::{Definition, Stop, definition::Body};
use env::{BoxFuture, event::Facts};
use futures::future::{Either, select};
use harness::{
    Outcome, Plan, RunOptions,
    run::Failure,
    system::Setup as _,
    verdict::{Class, Verdict},
};

use super::{
    Me, assertions, obligations,
    operator::Operator,
    recovery,
    registers::{Client, Workload},
    restarted_clients,
    steady::Samples,
    system::{Declared, installed},
    traced,
};
use crate::{
    Exit, Handle,
    fabric::Rule,
    run::{Run, RunConfig, Steps},
    runner::{self, Action, Hooks, Lasting, OPERATOR, Runner, knobs, progress},
};

pub(super) fn run<F: Facts>(plan: &Plan<Declared<F>>, options: &RunOptions) -> Outcome {
    let (cluster, times) = (&installed::<F>().cluster, plan.setup.times());
    let mut config = RunConfig::of(plan);
    config.describe_frame = |_, frame| message_kind::<F>(frame).unwrap_or_default().to_owned();
    // Each step may wait for each node, and the recovery for each key, for silent clients and in the calm period.
    let waits = (plan.steps.len() * config.nodes.len()) as u64 + cluster.keys + 3 * harness::run::PATIENCE_FACTOR;
    config.limit += times.patience.duration() * waits as u32;
    if !cluster.operations.is_empty() {
        config = config.with_process(OPERATOR);
    }
    let has_all_checks = options.without_checks.is_empty() && plan.without_checks.is_empty();
    let watchers = Arc::new(OnceLock::new());
    let shared = watchers.clone();
    let mut outcome = crate::run::run(plan, options, &config, move |run: Run<Declared<F>>| {
        shared.get_or_init(|| (run.recorder.clone(), obligations::watch_messages(&run)));
        assertions::watch(&run);
        let (runner, (samples, keeps_majority)) = (Runner::with_times(&run, times), Default::default());
        let workload = Arc::new(Workload::new(recovery::limit(&run.plan)));
        let operator = Operator::new(runner.clone());
        runner::phases(Arc::new(Running {
            cluster,
            runner,
            workload,
            operator,
            samples,
            keeps_majority,
            has_all_checks,
        }))
    });
    // A run without steps was stopped, and may still hold the recorder's lock.
    if let Some((recorder, messages)) = watchers.get().filter(|_| outcome.stats.steps > 0) {
        recorder.with_state(|state| obligations::add_evidence(plan, options, (state, messages), &mut outcome));
    }

    // A random plan has many steps that miss, but a scenario has only those that it is about.
    if outcome.verdict.class == Class::Pass
        && cluster.scenarios.iter().any(|(name, _)| *name == plan.scenario)
        && let Some(idle) = outcome.stats.idle_steps.first()
    {
        let Verdict { step, time_ns, trace, .. } = outcome.verdict;
        let detail = format!("step {} (`{}`) did nothing: {}", idle.step, idle.kind, idle.why);
        outcome.set_verdict(Verdict::new(Class::Unarmed, "steps-took-effect", detail, step, time_ns, trace));
    }
    outcome
}

/// Classifies a frame. The user's function may panic on a frame that it does not expect, such as a client's.
pub(super) fn message_kind<F: Facts>(frame: &[u8]) -> Option<&'static str> {
    let classify = installed::<F>().cluster.message_kind.as_ref()?;
    crate::panics::catch(|| classify(frame)).ok()
}

#[derive(Debug)]
struct StopRequest {
    handle: Handle,
    is_handled: AtomicBool,
}

impl Stop for StopRequest {
    fn requested(&self) -> BoxFuture<'static, ()> {
        self.is_handled.store(true, Relaxed);
        let handle = self.handle.clone();
        Box::pin(async move { handle.stop_requested().await })
    }
}

/// Runs `main`. A request to stop ends it at once, as SIGTERM does without a handler, unless it `handles_stop` or
/// has waited for Ctrl-C.
async fn until_stopped(handle: Handle, main: impl Future<Output: Into<Exit>>, handles_stop: impl Fn() -> bool) -> Exit {
    let (main, requested) = (pin!(main), pin!(handle.stop_requested()));
    let main = match select(main, requested).await {
        Either::Left((ended, _)) => return ended.into(),
        Either::Right(((), main)) => main,
    };
    if handles_stop() || handle.interrupt() { main.await.into() } else { Exit::Done }
}

/// A cluster in one run.
pub(super) struct Running<F: Facts> {
    pub(super) cluster: &'static Definition<F>,
    pub(super) runner: Arc<Runner<Declared<F>>>,
    pub(super) workload: Arc<Workload>,
    pub(super) operator: Arc<Operator<F>>,
    /// Whether the run skips the loss of a majority. It decides that once, at the first of those steps.
    pub(super) keeps_majority: OnceLock<bool>,
    pub(super) samples: Samples,
    pub(super) has_all_checks: bool,
}

impl<F: Facts> Running<F> {
    pub(super) fn role_holder(&self, role: &str) -> Option<String> {
        let position = self.cluster.roles.iter().position(|(name, _)| *name == role)?;
        self.runner.run.recorder.with_state(|state| state.roles[position].clone())
    }

    fn newest_release(&self) -> &'static str {
        let is_running = |release: &&&str| self.peers().iter().any(|it| self.runner.machine(it).release() == **release);
        self.cluster.releases.iter().rfind(is_running).copied().unwrap_or_default()
    }
}

impl<F: Facts> Hooks<Declared<F>> for Running<F> {
    fn runner(&self) -> &Arc<Runner<Declared<F>>> {
        &self.runner
    }

    fn start(&self, name: &str, release: Option<&str>) {
        let (setup, machine) = (&self.runner.run.plan.setup, self.runner.machine(name).clone());
        // A rolling upgrade may have begun before the operation that forbids it.
        if let Some(release) = release.filter(|release| !self.is_forbidden_rollback(name, release)) {
            machine.set_release(release);
        } else if self.operator.is_unused_spare(name) {
            machine.set_release(self.newest_release());
        }
        let clients = self.cluster.clients.iter().map(|group| (group, group.names(*group.range().end())));
        let mut groups = self.cluster.groups.iter().zip(setup.peers()).chain(clients);
        let Some((group, peers)) = groups.find(|(_, peers)| peers.iter().any(|peer| peer == name)) else {
            let (runner, workload) = (self.runner.clone(), self.workload.clone());
            return self
                .runner
                .start(name, move |handle, env| Client::new(runner.clone(), workload.clone(), handle, env).work());
        };

        let is_node = installed::<F>().is_node(name);
        let is_restarted_client = !is_node && self.runner.run.recorder.hides_facts.load(Relaxed);
        if is_node {
            self.workload.disturb(self.runner.run.sim.true_ns());
        }
        let Body::Task(main) = &group.body else { unreachable!("the command line refuses other groups") };
        let (nodes, traced_run) = (setup.node_names(), self.cluster.has_traced_facts.then(|| self.runner.run.clone()));
        let mut founders = peers.clone();
        founders.retain(|peer| self.cluster.spare_operation(peer).is_none());
        let (joins, settings) = (self.operator.on_start(name), setup.named_settings());
        self.runner.start_from(group.place, name, move |handle, env| {
            if let Some(run) = &traced_run {
                traced::watch(run, &handle, &env);
            }
            let stop = Arc::new(StopRequest { handle: handle.clone(), is_handled: AtomicBool::new(false) });
            let mut me =
                Me::new(handle.name().to_string(), peers.clone(), nodes.clone(), machine.release(), stop.clone());
            (me.founders, me.joins, me.settings) = (founders.clone(), joins, settings.clone());
            let main = main(env, me);
            let main = if is_restarted_client { restarted_clients::ignore_failure(main) } else { main };
            until_stopped(handle, main, move || stop.is_handled.load(Relaxed))
        });
    }

    fn general_step(&self, action: &Action) -> Option<Action> {
        Some(action.clone())
    }

    fn admit(&self, action: &Action, steps: &Steps<Declared<F>>) -> Result<(), String> {
        let ends_fault = match action {
            Action::Restart { node, .. } => !self.runner.machine(node.as_str()).process.is_running(),
            Action::Failpoint { action, .. } => action.as_str() == "off",
            _ => !action.is_fault(),
        };
        self.require_allowed(action, steps)?;
        if !ends_fault {
            self.limit_outages(action, steps)?;
            self.runner.run.recorder.with_state(|state| state.on_fault());
            self.workload.disturb(self.runner.run.sim.true_ns());
        }
        Ok(())
    }

    fn is_ready(&self, name: &str) -> bool {
        self.has_started(name)
    }

    fn own_step(&self, action: &Action, steps: &Steps<Declared<F>>) -> Lasting {
        let Action::Admin { operation, node, argument } = action else { unreachable!("all other steps are general") };
        let result = self.operator.call(operation.as_str(), node.as_str(), *argument);
        let (run, position) = (self.runner.run.clone(), steps.acting());
        // An operation such as a transfer of leadership may drop pending requests.
        self.workload.disturb(run.sim.true_ns());
        steps.spawn_before_followers(async move {
            match result.await {
                Ok(()) => run.recorder.command_ended(position, run.sim.true_ns()),
                Err(why) => run.recorder.step_did_nothing(position, why),
            }
        });
        (Vec::new(), None)
    }

    fn role(&self, role: &str) -> Option<String> {
        self.role_holder(role).or_else(|| self.allowed_target(role))
    }

    fn upgraded(&self) -> Vec<String> {
        self.peers().into_iter().filter(|name| !self.operator.is_unused_spare(name)).collect()
    }

    fn suspended_clients(&self) -> Vec<String> {
        self.cluster.own_clients()
    }

    fn select_messages(&self, action: &Action, rule: Rule) -> Result<Rule, String> {
        let Action::Filter { message: Some(kind), .. } = action.clone() else { return Ok(rule) };
        Ok(rule.only(move |frame| message_kind::<F>(frame.bytes) == Some(kind.as_str())))
    }

    fn boot(&self) -> BoxFuture<'_, Result<Duration, Failure>> {
        Box::pin(async {
            if !self.cluster.operations.is_empty() {
                self.operator.boot().await;
            }
            let plan = &self.runner.run.plan;
            for name in plan.setup.endpoints() {
                if self.operator.is_unused_spare(&name) {
                    self.runner.machine(&name).set_lost(true);
                } else {
                    self.start(&name, Some(&plan.setup.release));
                }
            }
            self.sample_activity();
            Ok(knobs::get(plan, knobs::RUN_FOR).duration())
        })
    }

    fn settle(&self) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(async {
            let (runner, nodes) = (&self.runner, self.peers());
            match self.cluster.registers {
                Some(_) => progress::await_change(runner, || runner.run.recorder.with_state(|it| it.successes)).await?,
                None => progress::settle(runner).await?,
            }
            let is_starting = |name: &&String| {
                let process = &runner.machine(name).process;
                process.is_running() && !process.is_paused() && !self.is_ready(name)
            };
            runner.wait_until(runner.times.patience.duration(), || !nodes.iter().any(|name| is_starting(&name))).await;
            if let Some(name) = nodes.iter().find(is_starting) {
                return Err(format!("{name} was not ready within {}", runner.times.patience));
            }
            runner.run.recorder.with_targets(|recording| recording.start_up_ns = runner.run.sim.true_ns());
            Ok(())
        })
    }

    fn converge(&self) -> BoxFuture<'_, Result<(), Failure>> {
        Box::pin(self.await_recovery())
    }
}
