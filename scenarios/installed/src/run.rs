//! Runs a plan in an isolated process.
//!
//! Each layer imports only from those below it.
//!
//! | layer | contents |
//! |---|---|
//! | `workloads` | each workload, with its state and its part in each stage |
//! | `script` | the course of a run: its phases, with their requests and waits |
//! | `world` | the core with its parts, and the loop that lets time go on |
//! | `parts` | servers, clients, operator, invariants, logs and others; each owns its state |
//! | `core` | the cluster, the recorder and the agenda; the errors of commands, steps and isolated processes |
//!
//! The other modules work around a run.
//!
//! | module | contents |
//! |---|---|
//! | `checked` | a run that checks a plan, inside its isolated process |
//! | `observed` | runs for an observer, and runs that measure costs |
//! | `controls` | further runs that answer a question about a run |
//! | `generator` | runs the commands that draw operations without a model |
//! | `test` | builds a team's own test, and runs it without the simulation |
//! | `once` | prepares the disks of the key `once`, each for many runs |
//! | `cache` | keeps the disks of `once` and recording runs between commands |
//! | `users` | an ordinary user for programs that refuse root |
//! | `failures` | adds the kind of machine and the step to the failures of a run |
//! | `story` | tells what happened to the item that a failure is about |
//! | `summary` | says what runs have checked and excused |
//! | `used` | the state of a failing run, and the files that runs use |
//! | `stalls` | says where the threads of a failing run have stalled |
//! | `counts` | runs that count the entries of functions |
//! | `halted` | names the processes of a run that a debugger can look at |

mod cache;
mod checked;
pub mod controls;
mod core;
pub mod counts;
mod failures;
pub mod generator;
mod halted;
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
    cell::RefCell,
    process::ExitCode,
    time::{Duration, Instant},
};

use harness::{
    Plan, RunOptions, System as _,
    cli::{activity, interrupt},
    isolated::Request,
    plan::Nanos,
    result::RunResult,
    verdict::{Class, Verdict},
};
use machine::{Watcher, cluster::PrivatePlaces};
use serde::{Deserialize, Serialize, de::DeserializeOwned};

use self::{
    checked::Finished,
    controls::{blame, foresight, sweeps, symptoms, watchdogs},
    core::Stop,
    parts::disks::Disks,
    script::Props,
    test::{compile, sharing},
    workloads::{operations::Foresight, test::compile_error::CompileError},
    world::{World, workload::States},
};
use crate::{
    runners::Commands,
    spec::{Installed, date, images, knobs, machines::Machines, secrets, terms::Gap},
};

pub use self::{
    cache::Computed,
    controls::blame::without_faults,
    core::{IoError, Observer, RunError},
    observed::{Measured, Observed, measure, observe},
    parts::commands,
    script::{MODULE, finale},
    world::visit,
};

/// A run ends if its clock stands still for this share of its real time, which is 30 CPU seconds by default.
const STANDSTILL_SHARE: u32 = 20;
const STANDSTILL_MIN: Duration = Duration::from_secs(12);

/// Lets commands show what an isolated process does, and stop it.
const WATCHER: Watcher = Watcher::new(activity::set, interrupt::stops_runs);

/// The purpose of a run.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub enum Purpose {
    /// To find failures.
    Test,
    /// To measure the CPU time on simulated machines.
    Measure,
    /// To measure the CPU time on the real kernel.
    MeasureRealKernel,
    /// To count the CPU time, the operations and the faults of a run.
    Count,
    /// To record the file operations and log lines at which plans can inject faults.
    Recording,
    /// To record the functions at which plans can hold threads.
    RecordingFunctions,
    /// To record the places of a test that use only private memory.
    RecordingPlaces,
    /// To learn the functions of the programs, and those that a plan reaches.
    Cover,
    /// To learn the files that the system uses.
    ListFiles,
    /// To run the command `learn`.
    Learn,
}

/// The request to an isolated process.
#[derive(Serialize, Deserialize)]
enum Work {
    /// The process runs a plan.
    Run(Box<Request<Job>>),
    /// The process prepares the disk of a node with the key `once`.
    Once(once::Order),
    /// The process compares the inputs of an entry of the cache with the present files.
    Compare(cache::Comparison),
    /// The process runs the command `generate`.
    Generate(generator::Order),
}

/// The request for a run.
#[derive(Serialize, Deserialize)]
pub struct Job {
    /// The secrets that an answer for the cache must not contain.
    pub mask: secrets::Mask,
    pub purpose: Purpose,
    /// The real time that the run may take.
    limit: Option<Duration>,
    /// Whether the programs of the system run as an ordinary user, in place of root.
    has_user: bool,
    disks: Disks,
    /// The user who wants to run commands on the machines.
    visit: Option<visit::Wish>,
    /// The functions that a run with `Purpose::Cover` counts and describes.
    counts: counts::Wish,
    /// The commands of the test, or the reason why it does not compile.
    compiled: Option<Result<Commands, CompileError>>,
    /// The power loss of a sweep that this run repeats as an ordinary step.
    swept: Option<sweeps::Moment>,
    foresight: Foresight,
    /// The time of recovery, if a control has another one than the system file.
    recovery_ns: Option<u64>,
    /// The sites of the exits that a control has shown to be those of a watchdog.
    watchdogs: Vec<String>,
    /// The places at which no thread stalls, or the reason why they are unknown.
    private_places: Result<PrivatePlaces, sharing::RecordingError>,
}

impl Job {
    pub fn new(plan: &Plan<Installed>, purpose: Purpose, has_user: bool, limit: Option<Duration>) -> Self {
        let disks = once::disks(plan, has_user, limit);
        let is_whole = !matches!(purpose, Purpose::Recording | Purpose::RecordingFunctions);
        let test = plan.setup.test.as_ref().filter(|_| is_whole);
        let job = Self {
            mask: secrets::Mask::default(),
            purpose,
            limit,
            has_user,
            disks,
            visit: None,
            counts: counts::Wish::default(),
            compiled: test.map(|test| compile::commands(&plan.setup, test)),
            swept: None,
            foresight: Foresight::default(),
            recovery_ns: None,
            watchdogs: Vec::new(),
            private_places: sharing::private(plan, has_user, limit),
        };
        Self { foresight: foresight::of(plan, &job), ..job }
    }

    /// Returns the job of a control that has this foresight.
    fn control(&self, foresight: Foresight) -> Self {
        Self {
            mask: secrets::Mask::default(),
            purpose: Purpose::Test,
            disks: self.disks.clone(),
            visit: None,
            counts: counts::Wish::default(),
            compiled: self.compiled.clone(),
            swept: None,
            foresight,
            watchdogs: self.watchdogs.clone(),
            private_places: self.private_places.clone(),
            ..*self
        }
    }

    /// Lets an isolated process carry out the job, and returns its answer.
    pub fn ask<T: DeserializeOwned>(self, plan: &Plan<Installed>, options: &RunOptions) -> Result<T, RunError> {
        let disks = self.disks.clone();
        let work = Work::Run(Box::new(Request::new(plan, options, self)));
        machine::ask_watched(&work, &once::bytes(&disks), &[], WATCHER)
            .map(|(answer, _)| answer)
            .map_err(RunError::IsolatedProcess)
    }

    /// Returns the answer to the job from the cache, or else from an isolated process. That process must answer with a
    /// [`Computed`].
    pub fn ask_cache_first<T: Serialize + DeserializeOwned>(mut self, plan: &Plan<Installed>) -> Result<T, RunError> {
        self.mask = secrets::Mask::of(&plan.setup);
        // With the values of the variables in it, the request is all that the process learns about the plan.
        let plan = Plan { setup: secrets::revealed(&plan.setup).map_err(RunError::of_variables)?, ..plan.clone() };
        let disks = self.disks.clone();
        let limit = self.limit.unwrap_or(Installed::RUN_TIMEOUT);
        let work = &Work::Run(Box::new(Request::new(&plan, &RunOptions::default(), self)));
        let attached = &once::bytes(&disks);
        let question = cache::Question { system: &plan.setup, here: &plan.setup.here(), work, attached, limit };
        question.answer(work).map(|(answer, _)| answer)
    }

    /// Makes the machines of a plan, in the isolated process.
    fn world<'a>(&self, plan: &'a Plan<Installed>, options: &RunOptions) -> Result<World<'a>, Stop> {
        let mut given = States::default();
        given.add(self.foresight.clone());
        self.compiled.iter().for_each(|commands| given.add(workloads::test::Compiled(commands.clone())));
        let mut world = World::new(Machines::new(plan), options, given)?;
        world.cluster().limits.deadline = self.limit.and_then(|limit| Instant::now().checked_add(limit));
        // A test may well compute for long, and then waits for no timer.
        let limit = self.limit.filter(|_| plan.setup.test.is_none());
        world.cluster().limits.standstill = limit.map(|limit| (limit / STANDSTILL_SHARE).max(STANDSTILL_MIN));
        world.cluster().losses.wanted.clone_from(&options.losses);
        match &self.private_places {
            Ok(places) => world.cluster().leave_out_places(places.clone()),
            Err(why) => return core::fail("machine", format!("the recording run of the test has no result: {why}")),
        }
        world.allow_watchdogs(&self.watchdogs);
        if self.has_user {
            world.gap(Gap::Root);
        }
        Ok(world)
    }

    fn props(&self, options: &RunOptions) -> Props<'_> {
        Props { disks: &self.disks, halt: options.stop_at_ns.map(Nanos) }
    }
}

/// Runs a plan in an isolated process.
pub fn outside(plan: &Plan<Installed>, options: &RunOptions, limit: Option<Duration>) -> RunResult {
    let mut outcome = with_secrets(plan, options, limit);
    let mask = secrets::Mask::of(&plan.setup);
    if !mask.is_empty() {
        outcome.change_texts(&|text| mask.hide(text));
    }
    outcome
}

fn with_secrets(plan: &Plan<Installed>, options: &RunOptions, limit: Option<Duration>) -> RunResult {
    if let Err(error) = is_complete(plan) {
        return RunResult::harness(error.check(), error.to_string());
    }
    if let Some(stop_at_ns) = options.stop_at_ns {
        std::thread::spawn(move || halted::name_processes(Nanos(stop_at_ns)));
    }
    let suspect = RefCell::new(None);
    let run_as = |plan: &Plan<Installed>, options: &RunOptions, swept: Option<&sweeps::Moment>, has_user| {
        let job = |plan: &_| Job { swept: swept.cloned(), ..Job::new(plan, Purpose::Test, has_user, limit) };
        let (mut finished, _) = with_watchdogs(plan, options, job);
        if let Some(others) = foresight::with_other_draws(plan, &finished.result, &job) {
            let varied = |plan: &_| foresight::with_others(plan, &others, &job);
            (finished, _) = with_watchdogs(plan, options, varied);
        }
        finished.write_events(options);
        suspect.replace(finished.open.suspect);
        (finished.result, finished.open.doubt)
    };
    let run = |plan: &Plan<Installed>, options: &RunOptions, swept: Option<&sweeps::Moment>| {
        users::with_fit_user(|user| run_as(plan, options, swept, user))
    };
    let (outcome, doubt) = run(plan, options, None);
    if let Some(suspect) = suspect.take() {
        return sweeps::decide(&suspect, |moment| run(&moment.ordinary(plan), options, Some(moment)).0);
    }
    if let Some(refusal) = (outcome.verdict.class == Class::Harness).then(machine::needs::refusal).flatten() {
        return RunResult::harness("computer", refusal);
    }
    let control = |control: &Plan<Installed>| run(control, &RunOptions::default(), None);
    let mut outcome = match doubt {
        Some(doubt) => blame::decide(plan, (outcome, doubt), control),
        None => outcome,
    };
    symptoms::discount(plan, &mut outcome, |plan| control(plan).0);
    let is_void = outcome.verdict.class == Class::Harness;
    let hint = date::hint(&outcome.verdict.detail, plan.setup.date_ns).filter(|_| is_void);
    hint.inspect(|hint| outcome.add_clause(hint));
    outcome
}

/// Runs a plan with another time of recovery, to see whether a missing item is only late.
pub fn with_recovery(plan: &Plan<Installed>, recovery: Nanos) -> RunResult {
    let run = |has_user| {
        let job = |plan: &_| Job {
            recovery_ns: Some(recovery.0),
            ..Job::new(plan, Purpose::Test, has_user, Some(Installed::RUN_TIMEOUT))
        };
        (with_watchdogs(plan, &RunOptions::default(), job).0.result, ())
    };
    users::with_fit_user(run).0
}

/// Runs a plan, and again with each exit allowed that turns out to be that of a watchdog. Also returns their sites.
/// `job` makes the job of each run.
fn with_watchdogs(
    plan: &Plan<Installed>,
    options: &RunOptions,
    job: impl Fn(&Plan<Installed>) -> Job,
) -> (Finished, Vec<String>) {
    let run = |plan: &Plan<Installed>, options: &RunOptions, watchdogs| {
        let answer = Job { watchdogs, ..job(plan) }.ask(plan, options);
        answer.unwrap_or_else(|error| Finished::without_verdict(error.check(), error.to_string()))
    };
    let mut allowed = Vec::new();
    loop {
        let finished = run(plan, options, allowed.clone());
        let Some(stall) = finished.open.stall.as_ref().filter(|_| allowed.len() < watchdogs::WATCHDOGS_MAX) else {
            return (finished, allowed);
        };
        let control = run(&watchdogs::control(plan, stall), &RunOptions::default(), allowed.clone());
        if control.open.stall.is_none_or(|alone| !watchdogs::is_confirmed(stall, &alone)) {
            return (finished, allowed);
        }
        allowed.push(stall.site.clone());
    }
}

/// Runs a plan with the commands of a user. Returns whether one of them has failed.
pub fn visit(plan: &Plan<Installed>, wish: &visit::Wish) -> Result<bool, RunError> {
    /// The run answers with an outcome if it cannot go on.
    #[derive(Deserialize)]
    #[serde(untagged)]
    enum Visited {
        HasFailed(bool),
        Ended(Box<Finished>),
    }
    is_complete(plan)?;
    let visit_as = |has_user| {
        let job = |plan: &_| Job::new(plan, Purpose::Test, has_user, None);
        let watchdogs = watchdogs::may_trip(plan).then(|| with_watchdogs(plan, &RunOptions::default(), job).1);
        let job = Job { visit: Some(wish.clone()), watchdogs: watchdogs.unwrap_or_default(), ..job(plan) };
        match job.ask(plan, &RunOptions::default())? {
            Visited::HasFailed(has_failed) => Ok(has_failed),
            Visited::Ended(answer) => {
                let Verdict { check, detail, .. } = answer.result.verdict;
                Err(RunError::Stopped { check, detail })
            }
        }
    };
    users::or_as_user(visit_as)
}

/// The `main` function of the isolated process. `other` answers for the purposes of the layers above.
pub fn serve(other: fn(&Plan<Installed>, &Job) -> std::convert::Infallible) -> ExitCode {
    machine::serve(|work| {
        let mut request = match work {
            Work::Run(request) => request,
            Work::Once(order) => once::answer(order),
            Work::Compare(comparison) => cache::compare(&comparison),
            Work::Generate(order) => generator::answer(&order),
        };
        once::receive(&mut request.purpose.disks);
        let job = &request.purpose;
        let plan = match request.plan() {
            Ok(plan) => plan,
            Err(error) => return Finished::without_verdict("plan", error.to_string()),
        };
        match job.purpose {
            Purpose::Test => checked::run(&plan, &request.options, job).unwrap_or_else(|stop| match stop {
                Stop::Failed(failure) => Finished::without_verdict(failure.check, failure.detail),
                _ => unreachable!("only a run that has begun ends in another way"),
            }),
            _ => match other(&prepared(&plan, job), job) {},
        }
    })
}

/// Ends the isolated process with a result.
pub fn answer(result: &impl Serialize) -> ! {
    machine::answer(&serde_json::to_string(result).expect("an answer is plain data"))
}

/// The plan with the values of its variables, the user of the job, and the time of its knob in place of that of the
/// system file. [`is_complete`] has reported missing values.
fn prepared(plan: &Plan<Installed>, job: &Job) -> Plan<Installed> {
    let mut plan = plan.clone();
    secrets::reveal_operations(&mut plan);
    plan.setup = users::system_of_run(secrets::revealed(&plan.setup).unwrap_or(plan.setup), job.has_user);
    plan.setup.limits.time = plan.setup.limits.time.min(plan.knobs.get(knobs::TIME));
    plan.setup.limits.recovery = job.recovery_ns.map_or(plan.setup.limits.recovery, Nanos);
    plan
}

/// Makes sure that this host has the images and the variables of a plan.
fn is_complete(plan: &Plan<Installed>) -> Result<(), RunError> {
    secrets::revealed(&plan.setup).map_err(RunError::of_variables)?;
    images::fetch(&plan.setup).map_err(RunError::of_images)
}
