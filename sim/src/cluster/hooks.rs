//! Runs the plans of a declared cluster on the [runner](crate::runner).

use std::{
    pin::pin,
    sync::{Arc, OnceLock, atomic::Ordering::Relaxed},
    time::Duration,
};

use env::{BoxFuture, Env, event::Facts};
use futures::future::{Either, select};
use harness::{
    Outcome, Plan, RunOptions,
    check::Violation,
    plan::Nanos,
    run::Failure,
    system::Setup as _,
    verdict::{Class, Verdict},
};
use tokio::sync::{Notify, oneshot};

use super::{
    Call, Cluster, Me, plans,
    registers::{Client, Workload},
    system::{Declared, installed},
};
use crate::{
    Exit, Handle,
    fabric::Rule,
    run::{Run, RunConfig, Steps},
    runner::{self, Action, Hooks, Lasting, OPERATOR, Runner, knobs, progress},
};

/// The time after which an admin operation counts as unanswered.
const OPERATION_LIMIT: Duration = Duration::from_secs(10);

pub(super) fn run<F: Facts>(plan: &Plan<Declared<F>>, options: &RunOptions) -> Outcome {
    let cluster = &installed::<F>().cluster;
    let mut config = RunConfig::of(plan);
    config.describe_frame = |_, frame| message_kind::<F>(frame).unwrap_or_default().to_owned();
    if !cluster.operations.is_empty() {
        config = config.with_process(OPERATOR);
    }
    let has_all_checks = options.without_checks.is_empty() && plan.without_checks.is_empty();
    let mut outcome = crate::run::run(plan, options, &config, move |run: Run<Declared<F>>| {
        let (runner, workload, operator) = (Runner::new(&run), Arc::default(), Arc::default());
        runner::phases(Arc::new(Running { cluster, runner, workload, operator, has_all_checks }))
    });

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
fn message_kind<F: Facts>(frame: &[u8]) -> Option<&'static str> {
    let classify = installed::<F>().cluster.message_kind.as_ref()?;
    crate::panics::catch(|| classify(frame)).ok()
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
struct Running<F: Facts> {
    cluster: &'static Cluster<F>,
    runner: Arc<Runner<Declared<F>>>,
    workload: Arc<Workload>,
    /// The operator's environment, and the signal that it is set.
    operator: Arc<(OnceLock<Env<F>>, Notify)>,
    has_all_checks: bool,
}

impl<F: Facts> Hooks<Declared<F>> for Running<F> {
    fn runner(&self) -> &Arc<Runner<Declared<F>>> {
        &self.runner
    }

    fn start(&self, name: &str, release: Option<&str>) {
        let (setup, machine) = (&self.runner.run.plan.setup, self.runner.machine(name).clone());
        if let Some(release) = release {
            machine.set_release(release);
        }
        let clients = self.cluster.clients.iter().map(|group| (group, group.names(*group.range().end())));
        let mut groups = self.cluster.groups.iter().zip(setup.groups()).chain(clients);
        let Some((group, peers)) = groups.find(|(_, peers)| peers.iter().any(|peer| peer == name)) else {
            let (runner, workload) = (self.runner.clone(), self.workload.clone());
            return self.runner.start(name, move |handle, env| {
                Client { runner: runner.clone(), workload: workload.clone(), handle, env, connection: None }.work()
            });
        };

        let number = 1 + peers.iter().take_while(|peer| *peer != name).count() as u64;
        let nodes = setup.node_names();
        self.runner.start_from(group.place, name, move |handle, env| {
            let me = Me {
                name: handle.name().to_string(),
                number,
                peers: peers.clone(),
                nodes: nodes.clone(),
                release: machine.release(),
                handle: handle.clone(),
                handles_stop: Arc::default(),
            };
            let handles_stop = me.handles_stop.clone();
            until_stopped(handle, (group.main)(env, me), move || handles_stop.load(Relaxed))
        });
    }

    fn general_step(&self, action: &Action) -> Option<Action> {
        Some(action.clone())
    }

    fn own_step(&self, action: &Action, steps: &Steps<Declared<F>>) -> Lasting {
        let Action::Admin { operation, node, argument } = action else { unreachable!("all other steps are general") };
        let operations = &self.cluster.operations;
        let (kind, operate) = operations.iter().find(|it| it.0 == operation.as_str()).expect("the parser knows it");
        let nodes = self.runner.run.plan.setup.node_names();
        let lost = nodes.iter().filter(|node| self.runner.machine(node).is_lost()).cloned().collect();
        let call = Call { node: node.to_string(), argument: *argument, nodes, lost };

        let env = self.operator.0.get().expect("the operator has booted").clone();
        let (sender, result) = oneshot::channel();
        env.clone().spawn("admin", async move {
            let _ = sender.send(env.timeout(OPERATION_LIMIT, operate(env.clone(), call)).await);
        });
        let (recorder, position) = (self.runner.run.recorder.clone(), steps.acting());
        recorder.asked(kind);
        steps.spawn_before_followers(async move {
            match result.await {
                Ok(Some(Ok(()))) => recorder.succeeded(kind),
                Ok(Some(Err(why))) => recorder.step_did_nothing(position, why),
                _ => recorder.step_did_nothing(position, format!("no answer within {OPERATION_LIMIT:?}")),
            }
        });
        (Vec::new(), None)
    }

    fn role(&self, role: &str) -> Option<String> {
        let position = self.cluster.roles.iter().position(|(name, _)| *name == role)?;
        self.runner.run.recorder.with_state(|state| state.roles[position].clone())
    }

    fn suspended_clients(&self) -> Vec<String> {
        self.cluster.client_names().split_off(self.cluster.register_clients().len())
    }

    fn select_messages(&self, action: &Action, rule: Rule) -> Result<Rule, String> {
        let Action::Filter { message: Some(kind), .. } = action.clone() else { return Ok(rule) };
        Ok(rule.only(move |frame| message_kind::<F>(frame.bytes) == Some(kind.as_str())))
    }

    fn boot(&self) -> BoxFuture<'_, Result<Duration, Failure>> {
        Box::pin(async {
            if !self.cluster.operations.is_empty() {
                let operator = self.operator.clone();
                self.runner.start(OPERATOR, move |_, env| {
                    operator.0.get_or_init(|| env);
                    operator.1.notify_one();
                    std::future::pending::<()>()
                });
                self.operator.1.notified().await;
            }
            let plan = &self.runner.run.plan;
            plan.setup.endpoints().iter().for_each(|name| self.start(name, Some(&plan.setup.release)));
            Ok(knobs::get(plan, knobs::RUN_FOR).duration())
        })
    }

    fn converge(&self) -> BoxFuture<'_, Result<(), Failure>> {
        Box::pin(async {
            match self.cluster.registers {
                Some(_) => {
                    self.await_final_operations().await;
                    let own = self.suspended_clients();
                    if !own.is_empty() && !self.runner.run.recorder.has_violation() {
                        progress::require_answers(&self.runner, own).await?;
                    }
                }
                None => progress::converge(&self.runner, self.has_all_checks).await?,
            }
            self.await_goals().await
        })
    }
}

impl<F: Facts> Running<F> {
    fn recovery_limit(&self) -> Nanos {
        let in_plan = Some(knobs::get(&self.runner.run.plan, knobs::RECOVERS_WITHIN)).filter(|it| *it > Nanos::ZERO);
        in_plan.or(plans::recovery_limit::<F>()).unwrap_or(progress::RECOVERY_LIMIT)
    }

    async fn await_final_operations(&self) {
        let (runner, clients, limit) = (&self.runner, self.cluster.register_clients(), self.recovery_limit());
        self.workload.is_ending.store(true, Relaxed);
        runner.restore_speed();
        runner.run.sim.sleep(progress::QUIET).await;
        runner.complete_recording();
        let have_finished = || clients.iter().all(|name| !runner.machine(name).process.is_running());
        let successes = || self.workload.final_successes.load(Relaxed);
        while !have_finished() {
            let before = successes();
            if !runner.wait_until(runner.allow_for_faults(limit), || have_finished() || successes() != before).await {
                let why = self.workload.last_error.lock().take().unwrap_or_else(|| "it is too slow".to_owned());
                let detail = format!("a client got no answer for {limit} after all faults ended; {why}");
                runner.finish_checks();
                return runner.report_liveness_violation(progress::CHECK, *Violation::new("no-progress", detail));
            }
        }
    }

    async fn await_goals(&self) -> Result<(), Failure> {
        let (recorder, limit) = (&self.runner.run.recorder, self.recovery_limit());
        recorder.with_state(|state| state.goals.iter_mut().for_each(|it| it.has_held = it.latest == Some(Ok(()))));
        let unmet = || {
            recorder
                .with_state(|state| state.goals.iter().find(|it| !it.has_held).map(|it| (it.name, it.latest.clone())))
        };
        self.runner
            .wait_until(self.runner.allow_for_faults(limit), || recorder.has_violation() || unmet().is_none())
            .await;
        match unmet() {
            None => Ok(()),
            Some((name, Some(Err(why)))) => {
                let detail = format!("`{name}` did not come true within {limit} after all faults ended: {why}");
                self.runner.finish_checks();
                self.runner.report_liveness_violation(name, *Violation::new("never-true", detail));
                Ok(())
            }
            Some((name, _)) => {
                Err(self.runner.unarmed(name, format!("`{name}` returned `None` for every event after the faults")))
            }
        }
    }
}
