//! Prepares the work for an isolated process, and turns it into simulated machines there.

use std::time::{Duration, Instant};

use harness::{
    Plan, RunOptions,
    isolated::Request,
    plan::Nanos,
    pool::{activity, auxiliary_runs},
};
use machine::{Attachment, Bytecode, Survey, cluster::PrivateStallPoints};
use serde::{Deserialize, Serialize, de::DeserializeOwned};

use super::{
    IsolatedRequest, PROGRESS_WATCHER, RunError, cache,
    components::disks::PreparedDisks,
    controls::{expected_state, sweeps},
    counts, enter,
    final_disks::FinalDisks,
    jump_counter, once,
    phases::ScriptInputs,
    state::{self, Stop},
    test::{bytecode, compile, sharing, survey},
    workloads::{self, monitor::Baseline, operations::ExpectedState, test::compile_error::CompileError},
    world::{World, workload::WorkloadStates},
};
use crate::{
    runners::TestCommands,
    spec::{Installed, machines::Machines, secrets, terms::CoverageGap},
};

/// A run is stopped if simulated time hardly advances while the programs use a lot of CPU time. The allowed CPU time is
/// the run's real-time limit divided by this number, which gives 30 seconds by default.
pub(super) const STANDSTILL_DIVISOR: u32 = 20;

/// The CPU time that programs may always use while simulated time stands still, however short the run's time limit is.
const STANDSTILL_MIN: Duration = Duration::from_secs(12);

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
    /// Start a test, and collect the modules that Python compiles before the first case.
    RecordingBytecode,
    /// Record which results of the monitor go on without faults.
    RecordingBaseline,
    /// List the programs' functions, and find out which of them the plan reaches.
    Cover,
    /// List the host files that the system uses.
    ListFiles,
    /// Start the system, and run the user's `learn` command, whose output is the input for generating operations.
    Learn,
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
    pub(super) limit: Option<Duration>,
    /// The real time that a recording run or the `learn` command may take.
    pub(super) auxiliary_limit: Duration,
    /// Whether the nodes' programs run as an ordinary user instead of root.
    #[serde(rename = "has_user")]
    pub(super) as_ordinary_user: bool,
    /// The initial disks that the nodes' `once` commands prepared.
    pub(super) disks: PreparedDisks,
    /// For the `enter` command: on which machine and at what time the user wants to run commands.
    #[serde(rename = "visit")]
    pub(super) enter_request: Option<enter::EnterRequest>,
    /// For [`Purpose::Cover`]: the files whose functions the run counts and describes.
    #[serde(rename = "counts")]
    pub(super) coverage: counts::CoverageRequest,
    /// The commands that run the user's test, or the reason why it does not compile. `None` if the run has no test.
    pub(super) compiled: Option<Result<TestCommands, CompileError>>,
    /// Set if this run confirms a failure that a `sweep` step found: the power loss that it repeats as an ordinary
    /// step.
    pub(super) swept: Option<sweeps::SweptPowerLoss>,
    /// The state that each `begin` step's operation produces if no fault interrupts it, as control runs found it.
    #[serde(rename = "foresight")]
    pub(super) expected_state: ExpectedState,
    /// Overrides the system file's `recovery` time, for a control run that waits longer for a missing item.
    pub(super) recovery_ns: Option<u64>,
    /// The server exits that this run allows, because a control run showed that the server's own watchdog causes them
    /// while a thread is suspended. Each one is identified by its site, which is the last part of its fingerprint.
    pub(super) watchdogs: Vec<String>,
    /// The fingerprints of the test failures that this run tolerates, because they are timing assumptions.
    pub(super) timing_assumptions: Vec<String>,
    /// Set in a control run that looks for an endless loop: the poll of the event loop at which it abandons the plan.
    pub(super) final_poll: Option<u64>,
    /// Set in an experiment on a test: the number of system calls after which it ends without a verdict.
    pub(super) calls_max: Option<u64>,
    /// The instructions at which this run stalls no thread, because they access only private memory. An error means
    /// that the recording run that looks for them failed.
    pub(super) private_places: Result<PrivateStallPoints, sharing::RecordingError>,
    /// Python's compiled modules for a standalone test, or the reason why their recording run failed.
    pub(super) bytecode: Result<Bytecode, sharing::RecordingError>,
    /// The results of the monitor that must go on after the faults.
    pub(super) baseline: Result<Baseline, sharing::RecordingError>,
    /// Where a failing run leaves its disks.
    #[serde(default, skip_serializing_if = "FinalDisks::is_dropped")]
    pub(super) final_disks: FinalDisks,
    /// The directories of a standalone test's project that are too large to copy.
    pub(super) survey: Survey,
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
            auxiliary_limit: auxiliary_runs::limit::<Installed>(),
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
            calls_max: None,
            private_places: sharing::private_stall_points(plan, as_ordinary_user, limit),
            bytecode: match purpose {
                Purpose::Test | Purpose::RecordingPlaces => bytecode::for_plan(plan, as_ordinary_user, limit),
                _ => Ok(Bytecode::default()),
            },
            baseline: match purpose {
                Purpose::Test => super::controls::monitor_baseline::for_plan(plan, as_ordinary_user, limit),
                _ => Ok(Baseline::default()),
            },
            final_disks: FinalDisks::Dropped,
            survey: survey::for_plan(plan),
        };
        job.expected_state = expected_state::find(plan, &job);
        job
    }

    /// Returns the job for a control run, which finds the state that an operation produces if no fault interrupts it.
    /// The new job reuses this job's prepared inputs, such as its disks. `expected_state` names the operation, and
    /// holds the states that are already known.
    pub(super) fn for_state_control(&self, expected_state: ExpectedState) -> Self {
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
            bytecode: self.bytecode.clone(),
            baseline: self.baseline.clone(),
            final_disks: FinalDisks::Dropped,
            survey: self.survey.clone(),
            ..*self
        }
    }

    /// Executes the job in a new isolated process, and returns its response. `T` must match the job's purpose.
    pub fn run_isolated<T: DeserializeOwned>(
        self,
        plan: &Plan<Installed>,
        options: &RunOptions,
    ) -> Result<T, RunError> {
        self.run_with_bytes(plan, options).map(|(response, _)| response)
    }

    /// Executes the job in a new isolated process, and returns its response with the raw bytes that follow it.
    pub(super) fn run_with_bytes<T: DeserializeOwned>(
        self,
        plan: &Plan<Installed>,
        options: &RunOptions,
    ) -> Result<(T, Attachment), RunError> {
        let mut attached = once::disk_bytes(&self.disks);
        attached.push(self.bytecode.clone().unwrap_or_default().bytes.into());
        let request = IsolatedRequest::Run(Box::new(Request::new(plan, options, self)));
        activity::begin_run();
        machine::ask_attached(&request, &attached, &[], PROGRESS_WATCHER).map_err(RunError::IsolatedProcess)
    }

    /// Returns the job's response from the cache if it is there, and otherwise executes the job in a new isolated
    /// process. That process must respond with a [`cache::Cacheable`].
    pub fn run_cached<T: Serialize + DeserializeOwned>(self, plan: &Plan<Installed>) -> Result<T, RunError> {
        // With the values of the variables filled in, the request holds everything that the isolated process learns
        // about the plan, so the request can serve as the cache key.
        let setup = secrets::revealed(&plan.setup).map_err(RunError::missing_variables)?;
        let plan = Plan { setup, ..plan.clone() };
        let attached = once::disk_bytes(&self.disks);
        let limit = self.limit.unwrap_or(self.auxiliary_limit);
        let mut request = Request::new(&plan, &RunOptions::default(), self);
        // A run that times out is not cached, so commands with different timeouts can share an entry.
        let auxiliary_limit = std::mem::take(&mut request.purpose.auxiliary_limit);
        let identity = serde_json::to_string(&request).expect("a request is plain data");
        request.purpose.auxiliary_limit = auxiliary_limit;
        let request = IsolatedRequest::Run(Box::new(request));

        let here = plan.setup.project_entries();
        let cached =
            cache::CachedRequest { system: &plan.setup, here: &here, request: &request, attached: &attached, limit };
        let (response, _) = cached.get_or_compute(&identity)?;
        Ok(response)
    }

    /// Creates the simulated machines for `plan`, and applies the job's limits and prepared inputs to them. Call it
    /// only in the isolated process.
    pub(super) fn create_world<'a>(&self, plan: &'a Plan<Installed>, options: &RunOptions) -> Result<World<'a>, Stop> {
        let mut workload_states = WorkloadStates::default();
        workload_states.add(self.expected_state.clone());
        if let Some(commands) = &self.compiled {
            workload_states.add(workloads::test::CompiledTest(commands.clone()));
        }
        let (private_places, bytecode) = match (&self.private_places, &self.bytecode) {
            (Ok(places), Ok(bytecode)) => (places.clone(), bytecode.clone()),
            (Err(why), _) | (_, Err(why)) => {
                return state::fail("machine", format!("the recording run of the test has no result: {why}"));
            }
        };
        workload_states.add(bytecode);
        let no_baseline = |why| state::fail("machine", format!("the run without faults has no result: {why}"));
        workload_states.add(self.baseline.clone().or_else(no_baseline)?);
        workload_states.add(self.survey.clone());
        if matches!(self.purpose, Purpose::RecordingBytecode) {
            workload_states.add(workloads::test::OnlyImports);
        }
        let mut world = World::new(Machines::new(plan), options, workload_states)?;

        world.cluster().limits.deadline = self.limit.and_then(|limit| Instant::now().checked_add(limit));
        world.cluster().limits.standstill = self.limit.map(|limit| (limit / STANDSTILL_DIVISOR).max(STANDSTILL_MIN));
        world.set_mask(self.mask.clone());
        jump_counter::configure(&mut world, options);

        world.cluster().losses.wanted.clone_from(&options.losses);
        world.cluster().exclude_stall_points(private_places);
        world.limit_calls(self.calls_max);
        world.allow_watchdogs(&self.watchdogs);
        world.computations().stop_at(self.final_poll);
        if self.as_ordinary_user {
            world.record_gap(CoverageGap::Root);
        }
        Ok(world)
    }

    /// Returns the inputs for `phases`, which takes the run through its phases: the initial disks, and the time at
    /// which to halt for a debugger.
    pub(super) fn script_inputs(&self, options: &RunOptions) -> ScriptInputs<'_> {
        ScriptInputs { disks: &self.disks, halt: options.stop_at_ns.map(Nanos) }
    }
}
