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
//! | `core` | the cluster, the recorder and the agenda |
//!
//! The other modules work around a run.
//!
//! | module | contents |
//! |---|---|
//! | `controls` | further runs that answer a question about a run |
//! | `generator` | runs the commands that draw operations without a model |
//! | `compile` | compiles `go test` and `cargo test` on the host |
//! | `once` | prepares the disks of the key `once`, each for many runs |
//! | `cache` | keeps the disks of `once` and recording runs between commands |
//! | `users` | an ordinary user for programs that refuse root |
//! | `failures` | adds the kind of machine and the step to the failures of a run |
//! | `summary` | says what runs have checked and excused |
//! | `used` | the state of a failing run, and the files that runs use |
//! | `counts` | runs that count the entries of functions |
//! | `halted` | names the processes of a run that a debugger can look at |

mod cache;
pub mod compile;
pub mod controls;
mod core;
pub mod counts;
mod failures;
pub mod generator;
mod halted;
mod once;
mod parts;
mod script;
pub mod summary;
pub mod used;
mod users;
pub mod workloads;
mod world;

use std::{
    cell::RefCell,
    fs::File,
    path::Path,
    process::ExitCode,
    time::{Duration, Instant},
};

use harness::{
    Plan, RunOptions, System as _,
    cli::{activity, interrupt},
    evidence::Row,
    isolated::Request,
    plan::Nanos,
    result::{self, RunResult},
    run::{DISK_SPACE, Ended, Failure, RUN_TIMEOUT},
    verdict::Class,
};
use machine::{Watcher, cluster::HostId};
use serde::{Deserialize, Serialize, de::DeserializeOwned};

use self::{
    controls::{blame, foresight, sweeps, symptoms},
    core::{Doubt, Phase, Stop, fail},
    parts::disks::Disks,
    script::Props,
    used::{Notes, State},
    workloads::operations::{Foresight, Reading},
    world::{World, workload::States},
};
use crate::spec::{Installed, date, images, knobs, machines::Machines, secrets, terms::Gap};

pub use self::{
    cache::Computed,
    controls::blame::without_faults,
    core::Observer,
    parts::commands,
    script::{MODULE, finale},
    world::visit,
};

/// The checks that can fail because of the host's load or memory, so that the same run may pass the next time.
const OF_THE_HOST: [&str; 4] = [RUN_TIMEOUT, "machine", DISK_SPACE, "files"];

/// A run ends if its clock stands still for this share of its real time, which is 30 CPU seconds by default.
const STANDSTILL_SHARE: u32 = 20;
const STANDSTILL_MIN: Duration = Duration::from_secs(12);

/// Lets commands show what an isolated process does, and stop it.
const WATCHER: Watcher = Watcher::new(activity::set, interrupt::happened);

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
    /// To learn the functions of the programs, and those that a plan reaches.
    Cover,
    /// To learn the files that the system uses.
    ListFiles,
    /// To learn whether a test passes on the real kernel.
    TestRealKernel,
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
    /// The line that runs the compiled programs of the test, if it has any.
    compiled: Option<Result<String, String>>,
    /// The power loss of a sweep that this run repeats as an ordinary step.
    swept: Option<sweeps::Moment>,
    foresight: Foresight,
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
            compiled: test.and_then(|test| compile::compiled(&plan.setup, test)),
            swept: None,
            foresight: Foresight::default(),
        };
        Self { foresight: foresight::of(plan, &job), ..job }
    }

    /// Returns the job of a control that has this foresight.
    fn control(&self, foresight: Foresight) -> Self {
        let (mask, counts) = Default::default();
        let (purpose, disks, compiled) = (Purpose::Test, self.disks.clone(), self.compiled.clone());
        Self { mask, purpose, disks, visit: None, counts, compiled, swept: None, foresight, ..*self }
    }

    /// Lets an isolated process carry out the job, and returns its answer.
    pub fn ask<T: DeserializeOwned>(self, plan: &Plan<Installed>, options: &RunOptions) -> Result<T, String> {
        let disks = self.disks.clone();
        let work = Work::Run(Box::new(Request::new(plan, options, self)));
        machine::ask_watched(&work, &once::bytes(&disks), &[], WATCHER).map(|(answer, _)| answer)
    }

    /// Returns the answer to the job from the cache, or else from an isolated process. That process must answer with a
    /// [`Computed`].
    pub fn ask_cache_first<T: Serialize + DeserializeOwned>(mut self, plan: &Plan<Installed>) -> Result<T, String> {
        self.mask = secrets::Mask::of(&plan.setup);
        // With the values of the variables in it, the request is all that the process learns about the plan.
        let plan = Plan { setup: secrets::revealed(&plan.setup)?, ..plan.clone() };
        let (disks, limit) = (self.disks.clone(), self.limit.unwrap_or(Installed::RUN_TIMEOUT));
        let work = &Work::Run(Box::new(Request::new(&plan, &RunOptions::default(), self)));
        let (system, here, attached) = (&plan.setup, &plan.setup.here(), &once::bytes(&disks));
        cache::Question { system, here, work, attached, limit }.answer(work).map(|(answer, _)| answer)
    }

    /// Makes the machines of a plan, in the isolated process.
    fn world<'a>(&self, plan: &'a Plan<Installed>, options: &RunOptions) -> Result<World<'a>, Stop> {
        let mut given = States::default();
        given.add(self.foresight.clone());
        self.compiled.iter().for_each(|line| given.add(workloads::test::Compiled(line.clone())));
        let mut world = World::new(Machines::new(plan), options, given)?;
        world.cluster().limits.deadline = self.limit.and_then(|limit| Instant::now().checked_add(limit));
        // A test may well compute for long, and then waits for no timer.
        let limit = self.limit.filter(|_| plan.setup.test.is_none());
        world.cluster().limits.standstill = limit.map(|limit| (limit / STANDSTILL_SHARE).max(STANDSTILL_MIN));
        world.cluster().losses.wanted.clone_from(&options.losses);
        if self.has_user {
            world.gap(Gap::Root);
        }
        Ok(world)
    }

    fn props(&self, options: &RunOptions) -> Props<'_> {
        Props { disks: &self.disks, halt: options.stop_at_ns.map(Nanos) }
    }
}

/// The answer of an isolated process to a job with [`Purpose::Test`].
#[derive(Serialize, Deserialize)]
struct Finished {
    result: RunResult,
    /// The contents of the event file, if the options ask for one. The isolated process cannot write the user's files.
    events: Option<Vec<u8>>,
    open: Open,
}

impl Finished {
    /// The answer for a run that never began.
    fn without_verdict(check: &str, detail: String) -> Self {
        Self { result: RunResult::harness(check, detail), events: None, open: Open::default() }
    }

    /// Writes the event file. If that fails, the run has no verdict.
    fn write_events(&mut self, options: &RunOptions) {
        if let Some((path, events)) = options.events.as_ref().zip(self.events.take())
            && let Err(error) = std::fs::write(path, events)
        {
            self.result = RunResult::harness("files", format!("cannot write {}: {error}", path.display()));
        }
    }
}

/// The questions of a run that only a control can answer.
#[derive(Default, Serialize, Deserialize)]
struct Open {
    doubt: Option<Doubt>,
    suspect: Option<sweeps::Moment>,
    /// The states after the operation of a control.
    result: Option<Reading>,
}

/// How the run of an observer has ended.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Observed {
    /// The run has ended without a failure.
    #[default]
    Ended,
    /// The run has ended with the violation that has this fingerprint.
    Violated(String),
    /// The run has ended without a verdict, for this reason, which depends only on the plan.
    Stopped(String),
    /// The system has refused to start as root.
    NeedsUser,
    /// The set-up of the run has failed, or the host has ended the run.
    Broken(String),
}

/// The costs and the work of a run.
#[derive(Default, Serialize, Deserialize)]
pub struct Measured {
    /// The CPU time of the harness and of all programs.
    pub seconds: f64,
    /// The operations that have succeeded, and the faults that have taken effect.
    pub operations: u64,
    pub faults: u64,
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
    if let Err((check, problem)) = is_complete(plan) {
        return RunResult::harness(check, problem);
    }
    if let Some(stop_at_ns) = options.stop_at_ns {
        std::thread::spawn(move || halted::name_processes(Nanos(stop_at_ns)));
    }
    let suspect = RefCell::new(None);
    let run_as = |plan: &Plan<Installed>, options: &RunOptions, swept: Option<&sweeps::Moment>, has_user| {
        let job = Job { swept: swept.cloned(), ..Job::new(plan, Purpose::Test, has_user, limit) };
        let mut finished = job.ask(plan, options).unwrap_or_else(|error| Finished::without_verdict("machine", error));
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

/// Runs a plan with the commands of a user. Returns whether one of them has failed.
pub fn visit(plan: &Plan<Installed>, wish: &visit::Wish) -> Result<bool, String> {
    /// The run answers with an outcome if it cannot go on.
    #[derive(Deserialize)]
    #[serde(untagged)]
    enum Visited {
        HasFailed(bool),
        Ended(Box<Finished>),
    }
    is_complete(plan).map_err(|(_, problem)| problem)?;
    let mut problem = String::new();
    for has_user in [false, true] {
        let job = Job { visit: Some(wish.clone()), ..Job::new(plan, Purpose::Test, has_user, None) };
        let verdict = match job.ask(plan, &RunOptions::default())? {
            Visited::HasFailed(has_failed) => return Ok(has_failed),
            Visited::Ended(answer) => answer.result.verdict,
        };
        problem = verdict.detail;
        if verdict.check != users::NEEDS_USER {
            break;
        }
    }
    Err(problem)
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
            Purpose::Test => test(&plan, &request.options, job).unwrap_or_else(|stop| match stop {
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
    plan.setup = users::system_of_run(secrets::revealed(&plan.setup).unwrap_or(plan.setup), job.has_user);
    plan.setup.limits.time = plan.setup.limits.time.min(plan.knobs.get(knobs::TIME));
    plan
}

/// Makes sure that this host has the images and the variables of a plan. The error begins with the name of its check.
fn is_complete(plan: &Plan<Installed>) -> Result<(), (&'static str, String)> {
    secrets::revealed(&plan.setup).map_err(|problem| ("variables", problem))?;
    images::fetch(&plan.setup).map_err(|problem| ("images", problem))
}

fn test(kept: &Plan<Installed>, options: &RunOptions, job: &Job) -> Result<Finished, Stop> {
    let plan = &prepared(kept, job);
    // A trace can be larger than the memory, so this process writes it, and opens it before it gets another root.
    let create = |path: &Path| {
        File::create(path).or_else(|error| fail("files", format!("cannot write {}: {error}", path.display())))
    };
    let trace = options.record.as_deref().map(create).transpose()?;
    let releases = script::evidence::Releases::list(&plan.setup.paths);
    let visit = job.visit.as_ref().map(visit::Visit::new).transpose();
    let visit = visit.or_else(|error| fail("files", format!("cannot reach the user: {error}")))?;
    let (mounted, listing) = (used::mounted(&plan.setup), used::listing(&plan.setup));
    let mut world = job.world(plan, options)?;
    world.admit(visit);
    trace.into_iter().for_each(|file| world.cluster().transcribe(file));
    let played = script::play(&mut world, job.props(options));
    let is_whole = played.is_ok();
    let proved = played.and_then(|()| script::proof::demand_proof(&mut world));
    let swept = proved.and_then(|()| script::sweep::check_all(&mut world));
    let suspect = swept.as_ref().ok().cloned().flatten();
    let (failure, doubt) = match swept {
        Ok(_) | Err(Stop::Violated | Stop::Observed) => (None, None),
        Err(Stop::Doubted(doubt)) => (None, Some(doubt).filter(|_| world.recorder().has_violation())),
        Err(Stop::Failed(failure)) => (Some(users::blame_root(&world, failure)), None),
    };
    if world.has_visit() {
        let how = match failure {
            Some(failure) if failure.check == users::NEEDS_USER => return Err(Stop::Failed(failure)),
            Some(failure) => format!("has no verdict ({})", failure.detail),
            None if world.recorder().has_violation() || suspect.is_some() => "has failed".to_owned(),
            None => "has passed".to_owned(),
        };
        return Err(Stop::Failed(visit::stay(&mut world, &how)));
    }
    let stamp = world.core_mut().stamp();
    world.recorder().finish(stamp);
    let mut record = world.recorder().take_record();
    failures::complete(world.core(), &mut record);
    record.run.operations += world.unrecorded_operations();
    let used = [used::of_run(&mut world, job), mounted].concat();
    let evidence = &mut record.evidence;
    evidence.extend(script::evidence::rows(&mut world, &releases, is_whole));
    evidence.extend(script::aims::rows(world.core()));
    evidence.extend(summary::rows(&mut world));
    evidence.extend(used.iter().map(|name| (Row::Used(name.clone()), 1)));
    let cluster = world.cluster();
    cluster.end_transcript().or_else(|error| fail("files", error.to_string()))?;
    let ended = Ended { steps: stamp.step, trace_hash: cluster.trace().0.hash, simulated_ns: stamp.time_ns, failure };
    let failed =
        record.run.violation.as_ref().and_then(|record| plan.setup.nodes.get(usize::from(record.violation.node?)));
    let failed = failed.map(|node| node.name.clone());
    let events = record.run.file.take();
    let mut outcome = RunResult::new(kept, ended, record);
    if outcome.verdict.class.is_violation() {
        let names = plan.setup.nodes.iter().map(|node| node.name.clone());
        let disks = names.enumerate().map(|(node, name)| (name, world.cluster().image(node as HostId))).collect();
        let effective = (0..plan.steps.len()).filter(|position| world.core().has_had_effect(*position)).collect();
        let targets = (0..plan.steps.len()).filter_map(|at| Some((at, world.core().target(at)?))).collect();
        let function = world.servers().crashed_in().map(str::to_owned);
        let (delays, swept, test) = (world.delays().count(), job.swept.clone(), workloads::test::notes(&world));
        let notes = Notes { used, listing, effective, targets, function, delays, swept, test };
        outcome.notes = result::Notes::new(&notes);
        outcome.keep_state(&State { plan: kept.to_string(), disks, failed, notes });
    }
    outcome.losses = std::mem::take(&mut world.cluster().losses.happened);
    let result = workloads::operations::foreseen(&mut world);
    Ok(Finished { result: outcome, events, open: Open { doubt, suspect, result } })
}

/// Runs a plan for an observer, until a second after its faults, in this isolated process.
pub fn observe(plan: &Plan<Installed>, job: &Job, observer: Observer<'_>) -> Observed {
    let options = RunOptions::default();
    let mut world = match job.world(plan, &options) {
        Ok(world) => world,
        Err(stop) => return Observed::Broken(stop.to_string()),
    };
    match play_for(&mut world, job, observer) {
        Some(failure) if failure.check == users::NEEDS_USER => Observed::NeedsUser,
        Some(failure) if failure.check == RUN_TIMEOUT || world.phase() < Phase::Work => {
            Observed::Broken(failure.detail)
        }
        failure => ending(&mut world, failure),
    }
}

/// Returns how the run of an observer has ended. Its set-up must have worked.
fn ending(world: &mut World<'_>, failure: Option<Failure>) -> Observed {
    match (world.recorder().recorded().violation, failure) {
        (Some(record), _) => Observed::Violated(record.violation.fingerprint()),
        (None, Some(failure)) => Observed::Stopped(failure.detail),
        (None, None) => Observed::Ended,
    }
}

/// Runs a plan for an observer on these machines. Returns the failure that ends the run without a verdict.
fn play_for<'a>(world: &mut World<'a>, job: &Job, observer: Observer<'a>) -> Option<Failure> {
    world.core_mut().observer = Some(observer);
    world.core_mut().show_phase();
    world.cluster().limits.deadline = Instant::now().checked_add(Installed::RUN_TIMEOUT);
    world.cluster().limits.standstill = Some(Installed::RUN_TIMEOUT / STANDSTILL_SHARE);
    cache::note_inputs(world.cluster());
    let played = script::play_faults(world, job.props(&RunOptions::default()));
    let failure = match played.and_then(|()| world.pause(Nanos::secs(1))) {
        Err(Stop::Failed(failure)) => Some(users::blame_root(world, failure)),
        _ => None,
    };
    if failure.as_ref().is_none_or(|failure| !OF_THE_HOST.contains(&failure.check))
        && let (Some(observer), Some(inputs)) = (world.core_mut().observer.take(), world.cluster().inputs())
    {
        (observer.on_inputs)(inputs);
    }
    failure
}

/// Measures a plan in this isolated process, and gives no verdict.
pub fn measure(plan: &Plan<Installed>, job: &Job) -> Result<Measured, String> {
    let options = RunOptions::default();
    let mut world = job.world(plan, &options).map_err(|stop| stop.to_string())?;
    let played = script::play(&mut world, job.props(&options));
    // A campaign also pays for the runs that its faults end early.
    if !(matches!(job.purpose, Purpose::Count) && world.phase() >= Phase::Work) {
        played.map_err(|stop| stop.to_string())?;
    }
    let (seconds, recorded) = (world.cluster().stop().0.iter().sum(), world.recorder().recorded());
    Ok(Measured {
        seconds,
        operations: recorded.operations + world.unrecorded_operations(),
        faults: recorded.faults.values().sum(),
    })
}
