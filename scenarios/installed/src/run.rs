//! Runs a plan in an isolated process.
//!
//! | module | contents |
//! |---|---|
//! | `world` | the machines, and the loop that lets their time go on |
//! | `commands` | the commands of the system file as programs |
//! | `programs` | passes the output and the ends of programs to their owners |
//! | `forks` | starts scripts of Python without a new interpreter |
//! | `once` | makes a disk once for many runs |
//! | `users` | an ordinary user for programs that refuse root |
//! | `servers` | the programs of the system: their starts, and every way in which they end |
//! | `logs` | output and log files, with their alarms and their limit |
//! | `containers` | the machines that have an image, and the order of the first starts |
//! | `assertions` | the messages that programs send through the SDKs of Antithesis |
//! | `lenient` | repairs the numbers in these messages that JSON does not have |
//! | `templates` | the commands of test templates |
//! | `clients` | the programs of clients, and their orders |
//! | `workload` | draws the operations |
//! | `operations` | the lines that clients print |
//! | `workers` | the programs of a workload other than keys |
//! | `promises` | the trial and the final reads of that workload |
//! | `contents` | asks each machine for all that it has |
//! | `start` | first part of a run: starts the system |
//! | `trial` | second part: each kind of operation succeeds once |
//! | `faults` | third part: carries out steps, and ends faults that last |
//! | `rest` | ends the faults early if nothing more can happen |
//! | `throttle` | slows programs down that send messages in a loop |
//! | `targets` | finds the machines that steps name |
//! | `moments` | changes of files as events, and the survey of a system |
//! | `damage` | damages a file of a stopped machine |
//! | `operator` | begins the admin steps of the plan |
//! | `procedures` | carries out the steps of a procedure |
//! | `invariants` | asks the questions of the invariants |
//! | `recovery` | last part: heals everything, reads every key, and writes again |
//! | `proof` | decides whether a run has proved anything |
//! | `costs` | counts the messages, the disk calls and the system calls |
//! | `halted` | names the processes of a run that a debugger can look at |

mod assertions;
mod clients;
pub mod commands;
mod containers;
mod contents;
mod costs;
mod damage;
mod faults;
mod forks;
mod halted;
mod invariants;
mod lenient;
mod logs;
mod moments;
mod once;
mod operations;
mod operator;
mod procedures;
mod programs;
mod promises;
mod proof;
mod recovery;
mod rest;
mod servers;
mod start;
mod targets;
mod templates;
mod throttle;
mod trial;
mod users;
mod workers;
mod workload;
mod world;

use std::{
    fmt,
    fs::File,
    io::ErrorKind,
    path::Path,
    process::ExitCode,
    time::{Duration, Instant},
};

use harness::{
    Outcome, Plan, RunOptions, System as _,
    isolated::{Answer, Request},
    plan::{Knobs, Nanos, Step, When},
    run::{Ended, Failure},
    verdict::Class,
};
use machine::MachineError;
use serde::{Deserialize, Serialize, de::DeserializeOwned};

pub use self::{
    moments::{Moment, Survey},
    once::Disks,
    rest::finale,
    world::World,
};
use crate::{bench, check::PROCEDURES_END, knobs, steps::Action, system::Installed};

/// The module for clients in Python.
pub const MODULE: &str = include_str!("reenact.py");

/// The purpose of a run.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub enum Purpose {
    /// To find failures.
    Test,
    /// To measure the processor time on simulated machines.
    Measure,
    /// To measure it on the real kernel.
    MeasureRealKernel,
    /// To count its processor time, its operations and its faults.
    Count,
    /// To learn the moments at which faults can strike.
    Survey,
    /// To make the disk of a node with the key `once`, as a user.
    Keep { node: usize, user: u32 },
}

/// The request for a run.
#[derive(Serialize, Deserialize)]
struct Job {
    purpose: Purpose,
    /// The real time that it may take.
    limit: Option<Duration>,
    /// Whether the programs of the system run as an ordinary user, in place of root.
    has_user: bool,
    disks: Disks,
}

impl Job {
    fn new(plan: &Plan<Installed>, purpose: Purpose, has_user: bool, limit: Option<Duration>) -> Self {
        Self { purpose, limit, has_user, disks: once::disks(plan, has_user, limit) }
    }

    /// Lets an isolated process do it.
    fn ask<T: DeserializeOwned>(self, plan: &Plan<Installed>, options: &RunOptions) -> Result<T, String> {
        let request = Request::new(plan, options, self);
        machine::ask_with(&request, &once::bytes(&request.purpose.disks), &[]).map(|(answer, _)| answer)
    }
}

/// Why a run ends early.
pub enum Stop {
    /// A checker has reported a violation.
    Violated,
    /// The run proves nothing.
    Failed(Failure),
}

impl fmt::Display for Stop {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Violated => f.write_str("the run fails, although no fault occurs"),
            Self::Failed(failure) => f.write_str(&failure.detail),
        }
    }
}

impl From<MachineError> for Stop {
    fn from(error: MachineError) -> Self {
        Self::Failed(match error.kind() {
            ErrorKind::StorageFull => {
                Failure::harness("disk-space", format!("{error}; let it write less, or raise `disk-space` in [run]"))
            }
            ErrorKind::TimedOut => Failure::harness("run-timeout", error.to_string()),
            _ => Failure::harness("machine", error.to_string()),
        })
    }
}

/// Runs a plan in an isolated process.
pub fn outside(plan: &Plan<Installed>, options: &RunOptions, limit: Option<Duration>) -> Outcome {
    if let Err(problem) = crate::containers::fetch(&plan.setup) {
        return Outcome::harness("images", problem);
    }
    if let Some(stop_at_ns) = options.stop_at_ns {
        std::thread::spawn(move || halted::name_processes(Nanos(stop_at_ns)));
    }
    let run_as = |plan: &Plan<Installed>, options: &RunOptions, has_user| {
        let answer = Job::new(plan, Purpose::Test, has_user, limit).ask(plan, options);
        answer
            .unwrap_or_else(Answer::<()>::of_broken_machine)
            .write_files(&RunOptions { record: None, ..options.clone() })
    };
    let run = |plan: &Plan<Installed>, options: &RunOptions| users::with_fit_user(|user| run_as(plan, options, user));
    let outcome = run(plan, options);
    if let Some(refusal) = (outcome.verdict.class == Class::Harness).then(machine::needs::refusal).flatten() {
        return Outcome::harness("computer", refusal);
    }
    // A command that also fails without the faults shows a mistake of the system file.
    let control = (outcome.verdict.check == PROCEDURES_END).then(|| run(&without_faults(plan), &RunOptions::default()));
    control.filter(|control| control.verdict.check == operator::ADMIN_WORKS).unwrap_or(outcome)
}

/// The plan with the first admin step of each table, all at the beginning.
fn without_faults(plan: &Plan<Installed>) -> Plan<Installed> {
    let mut steps: Vec<Step<Action>> = Vec::new();
    for step in &plan.steps {
        let Action::Admin { name, .. } = &step.action else { continue };
        let step = Step { when: When::At(Nanos::ZERO), action: Action::Admin { name: name.clone(), node: None } };
        steps.extend(Some(step).filter(|step| !steps.contains(step)));
    }
    Plan { steps, knobs: Knobs::default(), trigger: Vec::new(), ..plan.clone() }
}

/// Runs a plan up to the end of its faults, in an isolated process. A run that fails has fewer moments, or none.
pub fn survey(plan: &Plan<Installed>) -> Survey {
    let look = |has_user| -> Survey {
        Job::new(plan, Purpose::Survey, has_user, None).ask(plan, &RunOptions::default()).unwrap_or_default()
    };
    Some(look(false)).filter(|survey| !survey.needs_user).unwrap_or_else(|| look(true))
}

/// Runs a plan without judging it, in an isolated process.
pub fn measure(plan: &Plan<Installed>, purpose: Purpose) -> Result<bench::Measured, String> {
    Job::new(plan, purpose, false, None).ask(plan, &RunOptions::default())?
}

/// The `main` function of the isolated process.
pub fn control() -> ExitCode {
    machine::serve(|mut request: Request<Job>| {
        once::receive(&mut request.purpose.disks);
        let job = &request.purpose;
        request.answer(|plan| match job.purpose {
            Purpose::Test => run(plan, &request.options, job).unwrap_or_else(|outcome| (*outcome).into()),
            Purpose::Survey => answer(&look(plan, job)),
            Purpose::Keep { node, user } => once::answer(plan, node, user, job.limit),
            purpose => answer(&bench::run(&shortened(plan), purpose, job.disks.clone())),
        })
    })
}

fn answer(result: &impl Serialize) -> ! {
    machine::answer(&serde_json::to_string(result).expect("an answer is plain data"))
}

fn run(plan: &Plan<Installed>, options: &RunOptions, job: &Job) -> Result<Answer<()>, Box<Outcome>> {
    // A trace can be larger than the memory, so this process writes it, and opens it before it gets another root.
    let unwritten = |error: &dyn fmt::Display| Box::new(Outcome::harness("files", error.to_string()));
    let create = |path: &Path| File::create(path).map_err(|error| format!("cannot write {}: {error}", path.display()));
    let trace = options.record.as_deref().map(create).transpose().map_err(|error| unwritten(&error))?;
    let plan = &shortened(plan);
    let mut world = World::new(plan, options)?;
    trace.into_iter().for_each(|file| world.cluster.transcribe(file));
    world.choose_user(job.has_user);
    world.disks.clone_from(&job.disks);
    world.cluster.limits.deadline = job.limit.and_then(|limit| Instant::now().checked_add(limit));
    world.cluster.losses.wanted.clone_from(&options.losses);
    let failure = match world.play().and_then(|()| world.demand_proof()) {
        Ok(()) | Err(Stop::Violated) => None,
        Err(Stop::Failed(failure)) => Some(world.blame_root(failure)),
    };
    let (steps, trace_hash, simulated_ns) = world.finish();
    let mut recorded = world.recorder.recorded();
    recorded.coverage.points_reached.extend(world.counts().into_iter().chain(world.assertions.marks()));
    world.cluster.end_transcript().map_err(|error| unwritten(&error))?;
    let ended = Ended { steps, trace_hash, simulated_ns, failure };
    let mut answer = Answer::new(plan, ended, recorded, String::new(), || world.state());
    answer.outcome.losses = std::mem::take(&mut world.cluster.losses.happened);
    Ok(answer)
}

/// The plan with the time of its knob in the place of that of the system file.
fn shortened(plan: &Plan<Installed>) -> Plan<Installed> {
    let mut plan = plan.clone();
    plan.setup.limits.time = plan.setup.limits.time.min(plan.knobs.get(knobs::TIME));
    plan
}

fn look(plan: &Plan<Installed>, job: &Job) -> Survey {
    let plan = &shortened(plan);
    let Ok(mut world) = World::new(plan, &RunOptions::default()) else { return Survey::default() };
    world.surveyor = Some(<_>::default());
    world.cluster.limits.deadline = Instant::now().checked_add(Installed::RUN_TIMEOUT);
    world.choose_user(job.has_user);
    world.disks.clone_from(&job.disks);
    // The runs of the plans report what went wrong.
    let needs_user = match world.work_once().and_then(|()| world.pause(Nanos::secs(1))) {
        Err(Stop::Failed(failure)) => world.blame_root(failure).check == users::NEEDS_USER,
        _ => false,
    };
    Survey { needs_user, ..world.surveyor.take().unwrap_or_default().into() }
}

impl World<'_> {
    /// The whole run.
    pub fn play(&mut self) -> Result<(), Stop> {
        self.work_once()?;
        self.recover()
    }

    /// The run up to the end of its faults and its procedures.
    fn work_once(&mut self) -> Result<(), Stop> {
        self.start_all()?;
        self.begin_template()?;
        self.try_clients()?;
        self.try_workload()?;
        self.try_roles()?;
        self.ask_at_rest()?;
        self.begin()?;
        self.resume_workload()?;
        let before = self.costs();
        self.work()?;
        self.report_costs(before);
        Ok(())
    }
}
