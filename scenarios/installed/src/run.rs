//! Runs a plan in an isolated process.
//!
//! | module | contents |
//! |---|---|
//! | `world` | the machines, and the loop that lets their time go on |
//! | `commands` | the commands of the system file as programs |
//! | `programs` | passes the output and the ends of programs to their owners |
//! | `servers` | the programs of the system: their starts, and every way in which they end |
//! | `logs` | output and log files, with their alarms and their limit |
//! | `clients` | the programs of clients, and their orders |
//! | `workload` | draws the operations |
//! | `operations` | the lines that clients print |
//! | `contents` | asks each machine for all that it has |
//! | `start` | first part of a run: starts the system |
//! | `trial` | second part: each kind of operation succeeds once |
//! | `faults` | third part: carries out steps, and ends faults that last |
//! | `recovery` | last part: heals everything, reads every key, and writes again |
//! | `proof` | decides whether a run has proved anything |
//! | `costs` | counts the messages, the disk calls and the system calls |
//! | `halted` | names the processes of a run that a debugger can look at |

mod clients;
pub mod commands;
mod contents;
mod costs;
mod faults;
mod halted;
mod logs;
mod operations;
mod programs;
mod proof;
mod recovery;
mod servers;
mod start;
mod trial;
mod workload;
mod world;

use std::{
    fmt,
    io::ErrorKind,
    process::ExitCode,
    time::{Duration, Instant},
};

use harness::{
    Outcome, Plan, RunOptions,
    isolated::{Answer, Request},
    plan::Nanos,
    run::{Ended, Failure},
};
use machine::MachineError;
use serde::{Deserialize, Serialize};

pub use self::world::World;
use crate::{bench, system::Installed};

/// The purpose of a run.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub enum Purpose {
    /// To find failures.
    Test,
    /// To measure the processor time on simulated machines.
    Measure,
    /// To measure it on the real kernel.
    MeasureRealKernel,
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
    if let Some(stop_at_ns) = options.stop_at_ns {
        std::thread::spawn(move || halted::name_processes(Nanos(stop_at_ns)));
    }
    let answer = machine::ask(&Request::new(plan, options, (Purpose::Test, limit)), &[]);
    answer.unwrap_or_else(Answer::<()>::of_broken_machine).write_files(options)
}

/// Runs a plan without judging it, in an isolated process. Returns the processor time in seconds.
pub fn measure(plan: &Plan<Installed>, purpose: Purpose) -> Result<f64, String> {
    machine::ask(&Request::new(plan, &RunOptions::default(), (purpose, None::<Duration>)), &[])?
}

/// The `main` function of the isolated process.
pub fn control() -> ExitCode {
    machine::serve(|request: Request<(Purpose, Option<Duration>)>| {
        request.answer(|plan| match request.purpose {
            (Purpose::Test, limit) => run(plan, &request.options, limit).unwrap_or_else(|outcome| (*outcome).into()),
            (purpose, _) => {
                machine::answer(&serde_json::to_string(&bench::seconds(plan, purpose)).expect("a number is plain data"))
            }
        })
    })
}

fn run(plan: &Plan<Installed>, options: &RunOptions, limit: Option<Duration>) -> Result<Answer<()>, Box<Outcome>> {
    let mut world = World::new(plan, options)?;
    world.cluster.limits.deadline = limit.and_then(|limit| Instant::now().checked_add(limit));
    let failure = match world.play().and_then(|()| world.demand_proof()) {
        Ok(()) | Err(Stop::Violated) => None,
        Err(Stop::Failed(failure)) => Some(failure),
    };
    let (steps, trace_hash, simulated_ns) = world.finish();
    let mut recorded = world.recorder.recorded();
    recorded.coverage.points_reached.extend(world.counts());
    let trace = if options.record.is_some() { world.trace() } else { String::new() };
    Ok(Answer::new(plan, Ended { steps, trace_hash, simulated_ns, failure }, recorded, trace, || world.state()))
}

impl World<'_> {
    /// The whole run.
    pub fn play(&mut self) -> Result<(), Stop> {
        self.start_all()?;
        self.try_clients()?;
        self.begin()?;
        let before = self.costs();
        let until_ns = self.after(self.system.limits.time);
        self.go_on(until_ns, &|_| false)?;
        self.report_costs(before);
        self.recover()
    }
}
