//! Runs plans of a [`System`] in the simulator.
//!
//! [`run`] creates a world for one plan, records its events and converts the result into an outcome. The system
//! supplies the phases of a run: it starts its processes, executes the plan's steps ([`Run::steps`]) and checks the
//! result.

mod costs;
pub(crate) mod failed;
mod log;
mod recorder;
mod redraw;
mod roles;
mod steps;
mod translate;

use std::{
    future::Future,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use harness::{
    Outcome, Plan, RunOptions, Seed, System,
    event::Header,
    evidence::{Row, Term},
    plan::When,
    recorder::{EventRecorder, Stamp},
    run::{Ended, Failure},
    system::Setup as _,
};

pub use cluster::action::ROLES;
pub use recorder::Recorder;
pub use steps::{ActiveFault, Actor, Busy, Steps};

use crate::{
    End, Simulation, World,
    event::{Cause, Direction},
    fabric::sockets::{SOCKET_GAPS, UNREACHABLE_STEPS},
};

/// One run of a plan.
pub struct Run<S: System> {
    /// The simulation.
    pub sim: Simulation,
    /// The plan.
    pub plan: Arc<Plan<S>>,
    /// The recorder of the run's events.
    pub recorder: Arc<Recorder<S>>,
}

impl<S: System> Clone for Run<S> {
    fn clone(&self) -> Self {
        Self { sim: self.sim.clone(), plan: self.plan.clone(), recorder: self.recorder.clone() }
    }
}

impl<S: System> Run<S> {
    /// Lets the steps of the plan take effect and completes after the last one. `act` carries out
    /// an action.
    pub async fn steps(&self, act: impl Fn(&S::Action) + Send + Sync + 'static) {
        let steps = Steps::new(self.clone(), steps::Simple(act));
        steps.begin();
        steps.finished().await;
    }
}

/// How a plan is run.
#[derive(Clone, Debug)]
pub struct RunConfig {
    /// All processes, in the order of their numbers. The phases can start no others.
    pub nodes: Vec<String>,
    /// The version of the system, for event files.
    pub version: String,
    /// Simulated time that the phases may take beside the times in the plan.
    pub limit: Duration,
    /// Describes a frame, for the trace that `--record` writes.
    pub describe_frame: fn(Direction, &[u8]) -> String,
}

impl RunConfig {
    /// The processes of the plan, and ten simulated minutes.
    pub fn of<S: System>(plan: &Plan<S>) -> Self {
        Self {
            nodes: plan.setup.endpoints(),
            version: String::new(),
            limit: Duration::from_secs(600),
            describe_frame: |_, _| String::new(),
        }
    }

    /// Adds a process that no step of the plan names, such as a client.
    #[must_use]
    pub fn with_process(mut self, name: &str) -> Self {
        self.nodes.push(name.to_owned());
        self
    }
}

/// Runs a plan on a thread of its own and waits for the outcome. The run ends early when a checker
/// reports a violation.
pub fn run<S, F, Fut>(plan: &Plan<S>, options: &RunOptions, config: &RunConfig, phases: F) -> Outcome
where
    S: System,
    F: FnOnce(Run<S>) -> Fut + Send + 'static,
    Fut: Future<Output = Result<(), Failure>> + Send + 'static,
{
    let plan = Arc::new(plan.clone());
    let header = Header::new(config.nodes.clone(), config.version.clone());
    let events = match EventRecorder::new(&plan, &header, options) {
        Ok(events) => events,
        Err(error) => return Outcome::harness("runner", error.to_string()),
    };
    let log = match options.log.as_deref().map(|filter| log::new(filter, &config.nodes)).transpose() {
        Ok(log) => log,
        Err(error) => return Outcome::harness("log", error),
    };
    let recorder = Recorder::new(events, config.nodes.len(), options.record.is_some());
    let world = World::new(Seed::new(plan.seed)).time_limit(time_limit(&plan, config)).observer(recorder.clone());
    let world = if options.record.is_some() { world.record() } else { world };
    let world = match options.redraw {
        Some(redraw) => world.observer(Arc::new(redraw::Redrawing::new(redraw))),
        None => world,
    };
    let wants_frames = options.record.is_some() || options.report;
    let world = if wants_frames { world.describe_frames(config.describe_frame) } else { world };
    let hashes = !options.without_hash || wants_frames || options.redraw.is_some();
    let mut world = if hashes { world } else { world.without_hash() };
    // The store's log lines have no effects, and it has many.
    (world.log, world.evaluates_logs) = (log, !S::MANAGES_PROCESSES);
    let losses = world.losses.clone();
    losses.lock().wanted.clone_from(&options.losses);
    let uses_sockets = Arc::new(AtomicBool::new(false));
    // `ended.failures` lacks a panic that the runner has waited for, as in a shutdown.
    let awaited_panic = Arc::new(OnceLock::<String>::new());
    let ended = {
        let (plan, recorder, nodes) = (plan.clone(), recorder.clone(), config.nodes.clone());
        let (uses_sockets, awaited_panic) = (uses_sockets.clone(), awaited_panic.clone());
        world.try_run(move |sim| {
            // Processes get their numbers in the order in which they are named.
            nodes.iter().for_each(|name| drop(sim.process(name)));
            let phases = phases(Run { sim: sim.clone(), plan, recorder: recorder.clone() });
            async move {
                let ended = until_violation(phases, &recorder).await;
                uses_sockets.store(sim.core.uses_sockets(), Relaxed);
                if let Some(Cause::Panicked { location, .. }) =
                    sim.core.first_failure.lock().as_ref().map(|it| &it.cause)
                {
                    awaited_panic.get_or_init(|| location.to_string());
                }
                ended
            }
        })
    };
    let ended = match ended {
        Ok(ended) => ended,
        Err(stopped) => return failed::stopped(&stopped, &config.nodes),
    };
    let simulated_ns = u64::try_from(ended.simulated.as_nanos()).unwrap_or(u64::MAX);
    let (steps, trace_hash) = (ended.trace.steps, if hashes { ended.trace.hash } else { 0 });
    let judged_by_system: &[_] = if S::MANAGES_PROCESSES { &[] } else { &ended.failures };
    // `finish` reports at the time of the last step, which may be that of a failure.
    if matches!(ended.end, End::Finished(Ok(()))) && judged_by_system.is_empty() {
        let time_ns = ended.trace.last.last().map_or(simulated_ns, |step| step.true_ns);
        recorder.finish(Stamp { step: steps, time_ns });
    }
    recorder.report_costs();
    let mut recorded = recorder.recorded();
    let events = recorded.file.take();
    // The verdict must not depend on `--known`, which the plan lacks, so the first failure stands alone.
    recorded.failures.truncate(1);
    if uses_sockets.load(Relaxed) {
        let term = Term::new(Term::UNREACHABLE_STEPS, &[&["madsim's sockets"][..], &UNREACHABLE_STEPS].concat());
        recorded.evidence.extend([term, Term::of_words(SOCKET_GAPS)].map(|term| (Row::Gap(term), 1)));
    }
    recorder.add_evidence_to(&mut recorded.evidence);
    let lines = ended.trace.lines().map(|lines| lines.join("\n") + "\n").unwrap_or_default();
    // A checker may only have seen the consequences of an earlier panic, so the earliest failure is the verdict.
    if let Some(first) = judged_by_system.first()
        && recorded.violation.take_if(|violation| first.true_ns < violation.time_ns).is_some()
    {
        recorded.failures.clear();
        if options.timeline.is_none() {
            recorded.timeline.clear();
        }
    }
    // A process that has failed is often the reason why the run did not end as it should.
    let failure = failed::failure(&ended.refused_calls, judged_by_system, &config.nodes).or(failure(ended.end));
    let mut outcome = Outcome::new(&plan, Ended { steps, trace_hash, simulated_ns, failure }, recorded);
    if let Some(Cause::Panicked { location, .. }) = judged_by_system.first().map(|failure| &failure.cause) {
        failed::add_place(&mut outcome, location);
    } else if let Some(location) = awaited_panic.get().filter(|_| !S::MANAGES_PROCESSES) {
        failed::add_place(&mut outcome, location);
    }
    let losses = std::mem::take(&mut losses.lock().happened);
    options.write_files(Outcome { losses, ..outcome }, events.as_deref(), lines.as_bytes())
}

/// Drives the phases until they end or a checker reports a violation.
async fn until_violation<S: System>(
    phases: impl Future<Output = Result<(), Failure>>,
    recorder: &Recorder<S>,
) -> Result<(), Failure> {
    let (phases, violated) = (std::pin::pin!(phases), std::pin::pin!(recorder.violated()));
    match futures::future::select(phases, violated).await {
        futures::future::Either::Left((ended, _)) => ended,
        futures::future::Either::Right(_) => Ok(()),
    }
}

/// Returns the failure of a simulation that did not end as it should.
fn failure(end: End<Result<(), Failure>>) -> Option<Failure> {
    match end {
        End::Finished(ended) => ended.err(),
        End::Panicked { message, location, .. } => {
            Some(Failure::harness("run-panics", format!("outside of any process: {message} at {location}")))
        }
        End::Deadlock => Some(Failure::harness("deadlock", "every task waits, and no event is due")),
        End::TimeLimit => Some(Failure::harness("time-limit", "the run took longer than all its phases may take")),
    }
}

/// The time after which a run counts as hanging: three times the time that its phases may take.
fn time_limit<S: System>(plan: &Plan<S>, config: &RunConfig) -> Duration {
    let waits = plan.steps.iter().map(|step| match &step.when {
        When::At(at) => at.duration(),
        When::After { wait, .. } => wait.duration(),
        When::On(on) => on.within.duration(),
    });
    3 * (config.limit + waits.sum::<Duration>())
}
