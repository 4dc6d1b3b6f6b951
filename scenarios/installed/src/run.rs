//! Runs a plan in an isolated process, along with the control runs that its verdict depends on. A control run repeats
//! the plan with one possible cause of a failure removed.
//!
//! The calling process, usually a worker, prepares a [`Job`] and sends it to a new *isolated process*, which has its
//! own namespaces. There, [`serve`] creates the simulated machines, executes the job and responds with JSON. Functions
//! whose names end in `inside` run in the isolated process.
//!
//! The run itself consists of five layers. Each one imports only from those below it.
//!
//! | layer | contents |
//! |---|---|
//! | `workloads` | the workloads, each with its state and its actions in every stage |
//! | `script` | takes a run through its phases, with their requests and waits |
//! | `world` | joins `core` and `parts`, and contains the loop that advances time |
//! | `parts` | servers, clients, operator, invariants, logs and others; each owns its state |
//! | `core` | the state that all parts share (cluster, event recorder, scheduled tasks), and the error types |
//!
//! The other modules prepare runs, start them for various purposes, or process their results.
//!
//! | module | contents |
//! |---|---|
//! | `checked` | executes a run that ends in a verdict, and assembles its result |
//! | `observed` | executes runs without a verdict: recording runs and benchmark runs |
//! | `counts` | executes runs that count how often functions are entered |
//! | `controls` | extra runs that determine what caused a failure, or what a run should expect |
//! | `generator` | runs the user's `learn` and `generate` commands, which generate operations |
//! | `test` | compiles the user's own test, and runs it without the simulation |
//! | `once` | runs the `once` commands, which prepare initial disks that many runs share |
//! | `cache` | keeps those disks and the results of recording runs between commands |
//! | `users` | retries as an ordinary user if the programs refuse to run as root |
//! | `jump_counter` | chooses the processes that count their jumps, and records that choice |
//! | `failures` | adds the kind of machine and the related step to each failure |
//! | `story` | tells what happened to the value that was lost or duplicated |
//! | `summary` | summarises what runs checked, and which failures they tolerated |
//! | `used` | the notes and disks that a failing run leaves, and the host files that runs use |
//! | `stalls` | describes where the threads of a failing run stalled |
//! | `halted` | prints `gdb` commands for the processes of a halted run |

mod cache;
mod checked;
pub mod controls;
mod core;
pub mod counts;
mod failures;
pub mod generator;
mod halted;
pub mod jump_counter;
mod observed;
mod once;
mod parts;
mod script;
pub mod stalls;
mod story;
pub mod summary;
pub mod test;
pub mod used;
mod users;
pub mod workloads;
mod world;

use std::{
    process::ExitCode,
    time::{Duration, Instant},
};

use harness::{
    Plan, RunOptions, System as _,
    cli::{activity, interrupt, provisional},
    isolated::Request,
    plan::Nanos,
    result::RunResult,
    verdict::{Class, Verdict},
};
use machine::{Watcher, cluster::PrivateStallPoints};
use serde::{Deserialize, Serialize, de::DeserializeOwned};

use self::{
    checked::{CheckedRun, OpenQuestions},
    controls::{blame, expected_state, flakiness, sweeps, symptoms, watchdogs},
    core::Stop,
    parts::disks::PreparedDisks,
    script::ScriptInputs,
    test::{compile, sharing},
    workloads::{operations::ExpectedState, test::compile_error::CompileError},
    world::{World, workload::WorkloadStates},
};
use crate::{
    runners::TestCommands,
    spec::{Installed, date, images, knobs, machines::Machines, secrets, terms::CoverageGap},
};

pub use self::{
    cache::Cacheable,
    controls::blame::without_faults,
    core::{IoError, Observer, RunError},
    observed::{Measurement, RecordingOutcome, measure, record_events_inside},
    parts::commands,
    script::{PYTHON_MODULE, closing_steps_start},
    world::enter,
};

/// A run is stopped if simulated time hardly advances while the programs use a lot of CPU time. The allowed CPU time is
/// the run's real-time limit divided by this number, which gives 30 seconds by default.
const STANDSTILL_DIVISOR: u32 = 20;

/// The CPU time that programs may always use while simulated time stands still, however short the run's time limit is.
const STANDSTILL_MIN: Duration = Duration::from_secs(12);

/// Connects an isolated process to the command line, which shows the process's progress and stops it on an interrupt.
const PROGRESS_WATCHER: Watcher = Watcher::new(activity::set, interrupt::should_abort_runs);

/// The reason for running a plan. It determines what the isolated process does, and the type of its response.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub enum Purpose {
    /// Check the system, and reach a verdict.
    Test,
    /// Measure the CPU time on simulated machines, for `bench`.
    Measure,
    /// Measure the CPU time on the real kernel, for `bench`.
    MeasureRealKernel,
    /// Measure the CPU time, operations and faults of a random plan, for `bench`. The faults may end the run early.
    Count,
    /// Record the file operations and log lines at which plans can inject faults.
    Recording,
    /// Record the functions at which plans can suspend threads.
    RecordingFunctions,
    /// Record which instructions of a test access only private memory, so that other runs do not stall threads there.
    RecordingPlaces,
    /// List the programs' functions, and find out which of them the plan reaches.
    Cover,
    /// List the host files that the system uses.
    ListFiles,
    /// Start the system, and run the user's `learn` command, whose output is the input for generating operations.
    Learn,
}

/// The message that tells a new isolated process what to do. It is sent as JSON.
#[derive(Serialize, Deserialize)]
enum IsolatedRequest {
    /// Run a plan.
    Run(Box<Request<Job>>),
    /// Run a node's `once` command, such as `initdb`, and return the disk that it leaves.
    Once(once::OnceRequest),
    /// Check whether the host files that a cache entry depends on are unchanged.
    Compare(cache::InputCheck),
    /// Run the user's `generate` command, which prints the operations for one plan.
    Generate(generator::GenerateRequest),
}

/// Everything that an isolated process needs to run a plan, apart from the plan and its options: the purpose of the
/// run, and the results of the work that was done for it in advance.
///
/// A job is sent as JSON, and that JSON is also part of the cache key.
#[derive(Serialize, Deserialize)]
pub struct Job {
    /// Hides secret values in the isolated process: in a response that will be cached, and in log lines before a report
    /// shortens them.
    pub mask: secrets::Mask,
    pub purpose: Purpose,
    /// The real time that the run may take.
    limit: Option<Duration>,
    /// Whether the nodes' programs run as an ordinary user instead of root.
    #[serde(rename = "has_user")]
    as_ordinary_user: bool,
    /// The initial disks that the nodes' `once` commands prepared.
    disks: PreparedDisks,
    /// For the `enter` command: on which machine and at what time the user wants to run commands.
    #[serde(rename = "visit")]
    enter_request: Option<enter::EnterRequest>,
    /// For [`Purpose::Cover`]: the files whose functions the run counts and describes.
    #[serde(rename = "counts")]
    coverage: counts::CoverageRequest,
    /// The commands that run the user's test, or the reason why it does not compile. `None` if the run has no test.
    compiled: Option<Result<TestCommands, CompileError>>,
    /// Set if this run confirms a failure that a `sweep` step found: the power loss that it repeats as an ordinary
    /// step.
    swept: Option<sweeps::SweptPowerLoss>,
    /// The state that each `begin` step's operation produces if no fault interrupts it, as control runs found it.
    #[serde(rename = "foresight")]
    expected_state: ExpectedState,
    /// Overrides the system file's `recovery` time, for a control run that waits longer for a missing item.
    recovery_ns: Option<u64>,
    /// The server exits that this run allows, because a control run showed that the server's own watchdog causes them
    /// while a thread is suspended. Each one is identified by its site, which is the last part of its fingerprint.
    watchdogs: Vec<String>,
    /// The fingerprints of the test failures that this run tolerates, because they are timing assumptions.
    timing_assumptions: Vec<String>,
    /// Set in a control run that looks for an endless loop: the poll of the event loop at which it abandons the plan.
    final_poll: Option<u64>,
    /// The instructions at which this run stalls no thread, because they access only private memory. An error means
    /// that the recording run that looks for them failed.
    private_places: Result<PrivateStallPoints, sharing::RecordingError>,
}

impl Job {
    /// Prepares a job for `plan`. This can be slow. Depending on the plan, it prepares the initial disks, compiles the
    /// user's test, finds where to stall the test's threads, and performs a control run for each `begin` step, which
    /// starts an operation that a fault may interrupt.
    ///
    /// `limit` is the real time that each of these runs, and the job's own run, may take.
    pub fn new(plan: &Plan<Installed>, purpose: Purpose, as_ordinary_user: bool, limit: Option<Duration>) -> Self {
        let disks = once::prepare_disks(plan, as_ordinary_user, limit);
        // These recording runs end after the faults, before the test would start.
        let ends_before_test = matches!(purpose, Purpose::Recording | Purpose::RecordingFunctions);
        let test = if ends_before_test { None } else { plan.setup.test.as_ref() };
        let mut job = Self {
            mask: secrets::Mask::for_system(&plan.setup),
            purpose,
            limit,
            as_ordinary_user,
            disks,
            enter_request: None,
            coverage: counts::CoverageRequest::default(),
            compiled: test.map(|test| compile::commands_for_plan(plan, test)),
            swept: None,
            expected_state: ExpectedState::default(),
            recovery_ns: None,
            watchdogs: Vec::new(),
            timing_assumptions: Vec::new(),
            final_poll: None,
            private_places: sharing::private_stall_points(plan, as_ordinary_user, limit),
        };
        job.expected_state = expected_state::find(plan, &job);
        job
    }

    /// Returns the job for a control run, which finds the state that an operation produces if no fault interrupts it.
    /// The new job reuses this job's prepared inputs, such as its disks. `expected_state` names the operation, and
    /// holds the states that are already known.
    fn for_state_control(&self, expected_state: ExpectedState) -> Self {
        Self {
            mask: self.mask.clone(),
            purpose: Purpose::Test,
            disks: self.disks.clone(),
            enter_request: None,
            coverage: counts::CoverageRequest::default(),
            compiled: self.compiled.clone(),
            swept: None,
            expected_state,
            watchdogs: self.watchdogs.clone(),
            timing_assumptions: Vec::new(),
            private_places: self.private_places.clone(),
            ..*self
        }
    }

    /// Executes the job in a new isolated process, and returns its response. `T` must match the job's purpose.
    pub fn run_isolated<T: DeserializeOwned>(
        self,
        plan: &Plan<Installed>,
        options: &RunOptions,
    ) -> Result<T, RunError> {
        let disks = self.disks.clone();
        let request = IsolatedRequest::Run(Box::new(Request::new(plan, options, self)));
        let (response, _) = machine::ask_watched(&request, &once::disk_bytes(&disks), &[], PROGRESS_WATCHER)
            .map_err(RunError::IsolatedProcess)?;
        Ok(response)
    }

    /// Returns the job's response from the cache if it is there, and otherwise executes the job in a new isolated
    /// process. That process must respond with a [`Cacheable`].
    pub fn run_cached<T: Serialize + DeserializeOwned>(self, plan: &Plan<Installed>) -> Result<T, RunError> {
        // With the values of the variables filled in, the request holds everything that the isolated process learns
        // about the plan, so the request can serve as the cache key.
        let setup = secrets::revealed(&plan.setup).map_err(RunError::missing_variables)?;
        let plan = Plan { setup, ..plan.clone() };
        let disks = self.disks.clone();
        let limit = self.limit.unwrap_or(Installed::RUN_TIMEOUT);
        let request = IsolatedRequest::Run(Box::new(Request::new(&plan, &RunOptions::default(), self)));

        let attached = once::disk_bytes(&disks);
        let here = plan.setup.project_entries();
        let cached =
            cache::CachedRequest { system: &plan.setup, here: &here, request: &request, attached: &attached, limit };
        let (response, _) = cached.get_or_compute(&request)?;
        Ok(response)
    }

    /// Creates the simulated machines for `plan`, and applies the job's limits and prepared inputs to them. Call it
    /// only in the isolated process.
    fn create_world<'a>(&self, plan: &'a Plan<Installed>, options: &RunOptions) -> Result<World<'a>, Stop> {
        let mut workload_states = WorkloadStates::default();
        workload_states.add(self.expected_state.clone());
        if let Some(commands) = &self.compiled {
            workload_states.add(workloads::test::CompiledTest(commands.clone()));
        }
        let mut world = World::new(Machines::new(plan), options, workload_states)?;

        world.cluster().limits.deadline = self.limit.and_then(|limit| Instant::now().checked_add(limit));
        // A test may legitimately compute for a long time without waiting for a timer, so a standstill must not end
        // its run. With the jump counter, the run only starts again.
        let limit = if plan.setup.test.is_some() && !world.cluster().has_jump_counter() { None } else { self.limit };
        world.cluster().limits.standstill = limit.map(|limit| (limit / STANDSTILL_DIVISOR).max(STANDSTILL_MIN));
        jump_counter::configure(&mut world, options);

        world.cluster().losses.wanted.clone_from(&options.losses);
        match &self.private_places {
            Ok(places) => world.cluster().exclude_stall_points(places.clone()),
            Err(why) => return core::fail("machine", format!("the recording run of the test has no result: {why}")),
        }
        world.allow_watchdogs(&self.watchdogs);
        world.computations().stop_at(self.final_poll);
        if self.as_ordinary_user {
            world.record_gap(CoverageGap::Root);
        }
        Ok(world)
    }

    /// Returns the inputs for `script`, which takes the run through its phases: the initial disks, and the time at
    /// which to halt for a debugger.
    fn script_inputs(&self, options: &RunOptions) -> ScriptInputs<'_> {
        ScriptInputs { disks: &self.disks, halt: options.stop_at_ns.map(Nanos) }
    }
}

/// Runs a plan in an isolated process, along with any control runs (reruns with a changed plan) that its verdict
/// depends on. The result's texts hide the values of secret variables. `limit` is the real time that each of these runs
/// may take.
pub fn run_plan(plan: &Plan<Installed>, options: &RunOptions, limit: Option<Duration>) -> RunResult {
    hide_secrets(plan, run_with_controls(plan, options, limit))
}

/// Runs a variant of a standalone test's plan once, without any control runs.
pub fn run_experiment(plan: &Plan<Installed>, limit: Option<Duration>) -> RunResult {
    let (result, ()) = users::run_as_root_or_user(|as_ordinary_user| {
        let run = Job::new(plan, Purpose::Test, as_ordinary_user, limit).run_isolated(plan, &RunOptions::default());
        (run.unwrap_or_else(|error| CheckedRun::without_verdict(error.check_name(), error.to_string())).result, ())
    });
    hide_secrets(plan, result)
}

/// Hides the values of the plan's secret variables in a result.
fn hide_secrets(plan: &Plan<Installed>, mut result: RunResult) -> RunResult {
    let mask = secrets::Mask::for_system(&plan.setup);
    if !mask.is_empty() {
        result.change_texts(&|text| mask.hide(text));
    }
    if let Some(written) = &mut result.written {
        written.limit_saved(mask.saved_hashes(&plan.setup));
    }
    result
}

/// Runs a plan, and then any control runs (reruns with a changed plan) that its result calls for. They confirm a
/// failure that a `sweep` step found, tell a bug from a mistake in the system file, or show which steps the failure
/// needs. The result may still contain secrets.
fn run_with_controls(plan: &Plan<Installed>, options: &RunOptions, limit: Option<Duration>) -> RunResult {
    if let Err(error) = ensure_variables_and_images(plan) {
        return RunResult::harness(error.check_name(), error.to_string());
    }
    if let Some(stop_at_ns) = options.stop_at_ns {
        std::thread::spawn(move || halted::print_gdb_commands_when_halted(Nanos(stop_at_ns)));
    }

    let (mut result, questions) = run_checked(plan, options, limit, None);
    // The controls must be the same for a plan and for its saved form.
    let plan = &jump_counter::plan_as_run(plan.clone(), used::RunNotes::from_result(&result).counts_all_jumps);
    if let Some(suspect) = questions.sweep_suspect {
        let run_power_loss =
            |loss: &sweeps::SweptPowerLoss| run_checked(&loss.to_ordinary_plan(plan), options, limit, Some(loss)).0;
        return sweeps::confirm_suspect(&suspect, run_power_loss);
    }
    // If the host lacks something that the simulation needs, report that instead, because it is the likeliest reason
    // why the run has no verdict.
    if result.verdict.class == Class::Harness
        && let Some(refusal) = machine::needs::refusal()
    {
        return RunResult::harness("computer", refusal);
    }

    let run_control = |control: &Plan<Installed>| {
        let (result, questions) = run_checked(control, &RunOptions::default(), limit, None);
        (result, questions.possible_mistake)
    };
    if let Some(possible_mistake) = questions.possible_mistake {
        result = blame::decide(plan, result, possible_mistake, run_control);
    }
    symptoms::mark_needless_steps(plan, &mut result, |control| run_control(control).0);

    if result.verdict.class == Class::Harness
        && let Some(hint) = date::certificate_hint(&result.verdict.detail, plan.setup.date_ns)
    {
        result.append_to_message(&hint);
    }
    result
}

/// Runs a plan to a verdict, and writes its event file if `options` ask for one. Also returns the findings that the
/// caller must still check with control runs. `swept` is set if `plan` repeats a power loss that failed in a `sweep`
/// step.
///
/// The plan is run again if its programs refuse root, if a server's own watchdog made it exit, or if the state after an
/// interrupted operation may depend on random numbers.
fn run_checked(
    plan: &Plan<Installed>,
    options: &RunOptions,
    limit: Option<Duration>,
    swept: Option<&sweeps::SweptPowerLoss>,
) -> (RunResult, OpenQuestions) {
    users::run_as_root_or_user(|as_ordinary_user| {
        let new_job =
            |plan: &_| Job { swept: swept.cloned(), ..Job::new(plan, Purpose::Test, as_ordinary_user, limit) };
        let mut run = run_awaiting_loops(plan, options, new_job);
        if let Some(reseeded) = expected_state::find_reseeded(plan, &run.result, &new_job) {
            let new_reseeded_job = |plan: &_| expected_state::job_with_reseeded(plan, &reseeded, &new_job);
            run = run_awaiting_loops(plan, options, new_reseeded_job);
        }
        let accepted = flakiness::accepted_timing_assumptions(plan, &run.result, &|plan| run_experiment(plan, limit));
        if !accepted.is_empty() {
            let new_tolerant_job = |plan: &_| Job { timing_assumptions: accepted.clone(), ..new_job(plan) };
            run = run_awaiting_loops(plan, options, new_tolerant_job);
        }
        run.write_events(options);
        (run.result, run.questions)
    })
}

/// Runs a plan with `recovery` instead of the system file's recovery time, to see whether data that seems to be lost,
/// such as a job or a set element, only arrives late.
pub fn run_with_recovery_time(plan: &Plan<Installed>, recovery: Nanos) -> RunResult {
    let (result, ()) = users::run_as_root_or_user(|as_ordinary_user| {
        let new_job = |plan: &_| Job {
            recovery_ns: Some(recovery.0),
            ..Job::new(plan, Purpose::Test, as_ordinary_user, Some(Installed::RUN_TIMEOUT))
        };
        let (run, _) = run_allowing_watchdogs(plan, &RunOptions::default(), new_job);
        (run.result, ())
    });
    result
}

/// Runs a plan. If it passes, but a thread was killed during a long computation, a control run stops before that
/// kill and waits. If the computation turns out to be endless, that run replaces the first one.
fn run_awaiting_loops(
    plan: &Plan<Installed>,
    options: &RunOptions,
    new_job: impl Fn(&Plan<Installed>) -> Job,
) -> CheckedRun {
    let (run, watchdogs) = run_allowing_watchdogs(plan, options, &new_job);
    if run.result.verdict.class.is_violation() {
        return run;
    }
    for poll in &run.questions.polls_before_kills {
        let job = Job { watchdogs: watchdogs.clone(), final_poll: Some(*poll), ..new_job(plan) };
        let counted_all = true;
        let control = job.run_isolated(&jump_counter::plan_as_run(plan.clone(), counted_all), options);
        let control =
            control.unwrap_or_else(|error| CheckedRun::without_verdict(error.check_name(), error.to_string()));
        if control.questions.has_endless_loop || control.result.verdict.class == Class::Harness {
            return control;
        }
    }
    run
}

/// Runs a plan. If a program exits during a long hold (a suspended thread), and a control run attributes that exit to
/// the program's watchdog, runs the plan again with the exit allowed.
///
/// Returns the last run of the plan, and the exits that it allowed, each identified by the last part of its
/// fingerprint. `new_job` creates the job for each run.
fn run_allowing_watchdogs(
    plan: &Plan<Installed>,
    options: &RunOptions,
    new_job: impl Fn(&Plan<Installed>) -> Job,
) -> (CheckedRun, Vec<String>) {
    let run_allowing = |plan: &Plan<Installed>, options: &RunOptions, watchdogs| {
        let response = Job { watchdogs, ..new_job(plan) }.run_isolated(plan, options);
        response.unwrap_or_else(|error| CheckedRun::without_verdict(error.check_name(), error.to_string()))
    };

    let mut allowed = Vec::new();
    loop {
        let mut run = run_allowing(plan, options, allowed.clone());
        // A run for a report repeats a violation that the command already has.
        if run.result.verdict.class.is_violation() && !options.report {
            // The disks are too large to send twice, and a replay restores them.
            let disks = run.result.state.take();
            provisional::send(&hide_secrets(plan, run.result.clone()));
            run.result.state = disks;
        }
        let Some(exit) = &run.questions.exit_during_hold else { return (run, allowed) };
        if allowed.len() >= watchdogs::WATCHDOGS_MAX {
            return (run, allowed);
        }

        let control = run_allowing(&watchdogs::control_plan(plan, exit), &RunOptions::default(), allowed.clone());
        let control_exit = control.questions.exit_during_hold;
        if !control_exit.is_some_and(|control_exit| watchdogs::is_caused_by_hold(exit, &control_exit)) {
            return (run, allowed);
        }
        allowed.push(exit.site.clone());
    }
}

/// Replays a plan for the `enter` command, which lets the user run commands on its machines. Returns whether one of
/// those commands failed.
pub fn enter(plan: &Plan<Installed>, request: &enter::EnterRequest) -> Result<bool, RunError> {
    /// The isolated process's response to the `enter` command.
    #[derive(Deserialize)]
    #[serde(untagged)]
    enum Visited {
        /// The user left. The value says whether one of their commands failed.
        HasFailed(bool),
        /// The simulation could not continue. The run's verdict gives the reason.
        Ended(Box<CheckedRun>),
    }

    ensure_variables_and_images(plan)?;
    users::try_as_root_or_user(|as_ordinary_user| {
        let new_job = |plan: &_| Job::new(plan, Purpose::Test, as_ordinary_user, None);
        // The user must see the same run as `replay` shows, so first find the exits that `replay` would attribute to a
        // watchdog and allow.
        let watchdogs = if watchdogs::may_trip(plan) {
            run_allowing_watchdogs(plan, &RunOptions::default(), new_job).1
        } else {
            Vec::new()
        };
        let job = Job { enter_request: Some(request.clone()), watchdogs, ..new_job(plan) };
        match job.run_isolated(plan, &RunOptions::default())? {
            Visited::HasFailed(has_failed) => Ok(has_failed),
            Visited::Ended(run) => {
                let Verdict { check, detail, .. } = run.result.verdict;
                Err(RunError::Stopped { check, detail })
            }
        }
    })
}

/// The `main` function of the isolated process: reads one request, executes it and responds.
///
/// `run_other_purpose` executes every job whose purpose is not [`Purpose::Test`], and must end the process with
/// [`respond_and_exit`]. It is a parameter because some purposes belong to layers that this module may not import.
pub fn serve(run_other_purpose: fn(&Plan<Installed>, &Job) -> std::convert::Infallible) -> ExitCode {
    machine::serve(|request| {
        let mut request = match request {
            IsolatedRequest::Run(request) => request,
            IsolatedRequest::Once(request) => once::serve(request),
            IsolatedRequest::Compare(request) => cache::serve_input_check(&request),
            IsolatedRequest::Generate(request) => generator::serve(&request),
        };
        once::receive_disk_bytes(&mut request.purpose.disks);
        let job = &request.purpose;
        let plan = match request.plan() {
            Ok(plan) => plan,
            Err(error) => return CheckedRun::without_verdict("plan", error.to_string()),
        };

        match job.purpose {
            Purpose::Test => match checked::run_inside(&plan, &request.options, job) {
                Ok(run) => run,
                Err(Stop::Failed(failure)) => CheckedRun::without_verdict(failure.check, failure.detail),
                Err(_) => unreachable!("only a run that has begun ends in another way"),
            },
            _ => match run_other_purpose(&resolve_plan(&plan, job), job) {},
        }
    })
}

/// Sends `response` as JSON to the process that started this isolated process, and exits.
pub fn respond_and_exit(response: &impl Serialize) -> ! {
    machine::answer(&serde_json::to_string(response).expect("an answer is plain data"))
}

/// Returns the plan as the isolated process executes it: variables are replaced by their values, the job's user and
/// recovery time apply, and the plan's `time` setting caps the system file's run time.
///
/// Missing variables are ignored here, because [`ensure_variables_and_images`] reports them before the run.
fn resolve_plan(plan: &Plan<Installed>, job: &Job) -> Plan<Installed> {
    let mut plan = plan.clone();
    secrets::reveal_operations(&mut plan);
    let revealed = secrets::revealed(&plan.setup).unwrap_or(plan.setup);
    plan.setup = users::apply_user(revealed, job.as_ordinary_user);

    if let Some(test) = &mut plan.setup.test {
        test.timing_assumptions.clone_from(&job.timing_assumptions);
    }
    let limits = &mut plan.setup.limits;
    limits.time = limits.time.min(plan.knobs.get(knobs::TIME));
    if let Some(recovery_ns) = job.recovery_ns {
        limits.recovery = Nanos(recovery_ns);
    }
    plan
}

/// Checks that the environment variables that the plan refers to are set, and fetches its container images.
fn ensure_variables_and_images(plan: &Plan<Installed>) -> Result<(), RunError> {
    secrets::revealed(&plan.setup).map_err(RunError::missing_variables)?;
    images::fetch(&plan.setup).map_err(RunError::missing_images)
}
