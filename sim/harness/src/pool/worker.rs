//! The worker process, in which plans run.
//!
//! A worker reads jobs from standard input and writes replies to standard output, as one line of JSON each. It exits
//! when its input ends, when its parent exits, and after any panic, because a panic may leak memory. Its address space
//! is limited, so that a run which allocates endlessly harms no other process. For a Rust system, it [forks](fork) a
//! child for each run, unless it serves [batches](batch).

pub(super) mod batch;
mod fork;
pub mod layout;
mod snapshot;

use std::{
    any::Any,
    ffi::{OsStr, OsString},
    io::{BufRead, Write},
    os::unix::process::{CommandExt as _, parent_id},
    panic::{AssertUnwindSafe, catch_unwind},
    path::PathBuf,
    process::Command,
    thread::JoinHandle,
    time::Duration,
};

use anyhow::Context as _;
use rustix::process::{Resource, Rlimit, Signal, getrlimit, set_parent_process_death_signal, setrlimit};
use serde::{Deserialize, Serialize};

pub use self::fork::OwnProcess;
pub(super) use self::fork::{can_fix_addresses, with_fixed_addresses};
use crate::{
    any::{AnyPlan, Systems},
    exit, invocation,
    isolated::large_value_to_json,
    known::KnownEntry,
    outcome::Outcome,
    run::RunOptions,
};

/// The line after which the output of a worker in a test binary begins.
pub const STARTED: &str = "reenact: worker started";

/// How often a worker checks that its parent process is still alive.
const PARENT_CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// The limit of a worker's address space, in bytes. The largest plans take a small part of it.
const ADDRESS_SPACE_MAX: u64 = 2 << 30;

/// The assumed size of a memory page in bytes, for converting the page counts in `/proc/self/statm`.
const PAGE_BYTES: u64 = 4096;

/// A request from the pool to a worker to run one plan.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Job {
    /// An id that the caller chooses, such as the seed. The reply repeats it.
    pub number: u64,
    /// The plan as text.
    pub plan: String,
    /// The options for the run, such as logging or recording its trace.
    pub options: RunOptions,
    /// The wall-clock time after which the run should stop itself. The pool sets it.
    #[serde(default)]
    pub limit: Option<Duration>,
    /// The directory for the [disks](super::disks) of a failing run. The pool sets it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub disks_directory: Option<PathBuf>,
    /// An entry for `known` that the plan's text lacks, so that the run tests its cause too.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tried_entry: Option<String>,
}

impl Job {
    /// Creates a job that runs `plan` with the default options.
    pub fn new(number: u64, plan: &AnyPlan) -> Self {
        Self {
            number,
            plan: plan.to_string(),
            options: RunOptions::default(),
            limit: None,
            disks_directory: None,
            tried_entry: None,
        }
    }

    /// Creates a job with the default options, for a pool that runs no other job, so that its number does not matter.
    pub fn single(plan: &AnyPlan) -> Self {
        Self::new(0, plan)
    }
}

/// A worker's response to a [`Job`].
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Reply {
    /// The number of the job.
    pub number: u64,
    /// The result of the run. `compare` reads this key from the workers of other builds.
    #[serde(rename = "outcome")]
    pub result: Outcome,
    /// The worker's resident memory after the run, in bytes. The pool replaces a worker that holds too much.
    pub resident_bytes: u64,
    /// Whether the run panicked outside of any simulated process. The worker then exits.
    pub panicked: bool,
}

/// Executes jobs from standard input until it is closed or a run panics. `tests` names the system of the command, and
/// `parent` the process that started this one.
pub(crate) fn serve(systems: Systems, tests: Option<&str>, parent: u32, has_batches: bool) -> anyhow::Result<u8> {
    // Both kinds of workers start this thread, so that the threads of their runs get the same ids.
    let watcher = exit_with_parent(parent);
    set_soft_limit(Resource::As, ADDRESS_SPACE_MAX);
    // Disable core dumps. A night of aborts would fill the disk, and the plan reproduces the failure anyway.
    set_soft_limit(Resource::Core, 0);

    if invocation::SelectedTest::current().is_some() {
        // The test runner has printed a heading, which belongs to no run.
        writeln!(std::io::stdout(), "\n{STARTED}")?;
    }
    let named = systems.iter().find(|system| Some(system.name) == tests);
    let system = named.unwrap_or(systems.first());
    if has_batches {
        return batch::serve(system, &watcher);
    }
    for line in std::io::stdin().lock().lines() {
        let job: Job = serde_json::from_str(&line?)?;
        let mut panicked = false;
        let mut reply = || reply_to(systems, &job, &mut panicked);
        let own_process = OwnProcess { limit: job.limit, is_restored: false };
        let line = if system.forks_runs { own_process.run(reply)? } else { reply() };
        // The run may have printed an incomplete line.
        let mut out = std::io::stdout().lock();
        writeln!(out, "\n{line}")?;
        out.flush()?;
        if panicked {
            break;
        }
    }
    Ok(exit::PASSED)
}

/// Runs a job, and returns the [`Reply`] as JSON.
fn reply_to(systems: Systems, job: &Job, panicked: &mut bool) -> String {
    let caught = catch_unwind(AssertUnwindSafe(|| run_job(systems, job)));
    *panicked = caught.is_err();
    let result = caught.unwrap_or_else(|panic| {
        Outcome::harness("run-panics", format!("the run panicked outside of any process: {}", panic_message(&*panic)))
    });
    // The memory of a child ends with it.
    let resident_bytes = if OwnProcess::current().is_some() { 0 } else { resident_bytes() };
    let reply = Reply { number: job.number, result, resident_bytes, panicked: *panicked };
    match reply.result.state {
        Some(_) => large_value_to_json(&reply),
        None => serde_json::to_string(&reply).expect("a reply is plain data"),
    }
}

/// Parses a job's plan and runs it. A plan that does not parse gives a result without a verdict.
fn run_job(systems: Systems, job: &Job) -> Outcome {
    match systems.parse(&job.plan) {
        Ok(plan) => {
            inject_worker_defects(&plan.test_defects);
            super::disks::set_directory(job.disks_directory.clone());
            let plan = plan.with_known_failures(&Vec::from_iter(job.tried_entry.as_deref().map(KnownEntry::parse)));
            plan.system.backend.run(&plan, &job.options, job.limit)
        }
        Err(error) => Outcome::harness("plan", format!("the worker cannot read the plan: {error}")),
    }
}

/// Whether this process was started with the `worker` command.
pub fn is_worker() -> bool {
    invocation::arguments().get(1).is_some_and(|command| command == "worker")
}

/// Starts a thread that exits this process when its parent exits, even in the middle of an endless run.
///
/// `parent` is the PID that the parent passed, because it may die before this process can ask the kernel for that PID.
pub fn exit_with_parent(parent: u32) -> JoinHandle<()> {
    std::thread::spawn(move || {
        while parent_id() == parent {
            std::thread::sleep(PARENT_CHECK_INTERVAL);
        }
        std::process::exit(i32::from(exit::VOID));
    })
}

/// Returns `--parent=PID` with this process's id, which tells a child to exit when this process does.
pub fn exit_with_parent_option() -> String {
    format!("--parent={}", std::process::id())
}

/// Returns a command that runs `program` such that Linux kills it when the thread that started it exits.
///
/// Unlike a worker, an arbitrary program does not watch its parent. Requesting the parent-death signal between `fork`
/// and `exec` would need `unsafe` code, so the command starts a worker that requests it and then executes the program.
pub fn dependent_command(program: &OsStr) -> Command {
    let mut command = invocation::own_command();
    command.args(["worker", &exit_with_parent_option(), "--"]).arg(program);
    command
}

/// Asks Linux to kill this process when `parent` exits, and then replaces it with `program`. This is the child's side
/// of [`dependent_command`].
pub(crate) fn exec_with_parent_death_signal(
    parent: u32,
    program: &OsStr,
    arguments: &[OsString],
) -> anyhow::Result<u8> {
    set_parent_process_death_signal(Some(Signal::KILL))?;
    // The signal is never sent if the parent died before that call.
    if parent_id() != parent {
        return Ok(exit::VOID);
    }
    Err(Command::new(program).args(arguments).exec()).with_context(|| format!("cannot start {}", program.display()))
}

/// Sets a soft resource limit of this process to `limit`, or to the hard limit if that is lower. Ignores errors.
fn set_soft_limit(resource: Resource, limit: u64) {
    let hard = getrlimit(resource).maximum;
    let limit = hard.map_or(limit, |hard| hard.min(limit));
    // The limit only protects other processes, so the worker continues without it.
    let _ = setrlimit(resource, Rlimit { current: Some(limit), maximum: hard });
}

/// Makes the worker abort, hang, exhaust its memory or stack, or panic, if the plan enables one of the
/// [`WORKER_DEFECTS`](crate::run::WORKER_DEFECTS). Tests use this to check how the pool copes.
fn inject_worker_defects(test_defects: &[String]) {
    for defect in test_defects {
        match defect.as_str() {
            "worker-aborts" => std::process::abort(),
            "worker-hangs" => loop {
                std::thread::park();
            },
            "worker-allocates" => {
                // Memory that is never written counts towards the limit of the address space, but needs no RAM.
                let mut held = Vec::new();
                loop {
                    held.push(std::hint::black_box(Vec::<u8>::with_capacity(64 << 20)));
                }
            }
            "worker-overflows-stack" => drop(std::hint::black_box(overflow_stack(1))),
            "worker-panics" => panic!("injected: the worker panics"),
            _ => {}
        }
    }
}

/// Recurses until the stack overflows, so that tests can check how the pool copes (`worker-overflows-stack`). `depth`
/// must not be 0.
fn overflow_stack(depth: u64) -> u64 {
    let frame = std::hint::black_box([depth; 128]);
    if depth == 0 { 0 } else { overflow_stack(depth + 1) + frame[1] }
}

/// Extracts the message from a panic's payload.
fn panic_message(panic: &(dyn Any + Send)) -> &str {
    let text = panic.downcast_ref::<&str>().copied();
    text.or_else(|| panic.downcast_ref::<String>().map(String::as_str)).unwrap_or("a panic without a message")
}

/// Returns the resident memory of this process in bytes, or 0 if it cannot be read.
fn resident_bytes() -> u64 {
    let Ok(statm) = std::fs::read_to_string("/proc/self/statm") else { return 0 };
    let pages = statm.split_whitespace().nth(1).and_then(|field| field.parse::<u64>().ok());
    pages.unwrap_or(0) * PAGE_BYTES
}
