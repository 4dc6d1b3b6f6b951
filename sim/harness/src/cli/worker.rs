//! The worker process, in which plans run.
//!
//! It reads one job a line from standard input and writes one reply a line to standard output. It
//! ends when its input ends, when its parent ends, and after any panic, because a panic may leave
//! memory behind. Its address space is limited, so that a run which allocates without end harms no
//! other process.

use std::{
    any::Any,
    ffi::{OsStr, OsString},
    io::{BufRead, Write},
    os::unix::process::{CommandExt as _, parent_id},
    panic::{AssertUnwindSafe, catch_unwind},
    process::Command,
    time::Duration,
};

use anyhow::Context as _;
use rustix::process::{Resource, Rlimit, Signal, getrlimit, set_parent_process_death_signal, setrlimit};
use serde::{Deserialize, Serialize};

use crate::{
    any::{AnyPlan, Systems},
    cli::exit,
    isolated::json_with_disks,
    result::RunResult,
    run::RunOptions,
};

/// The time between two checks that the parent still exists.
const PARENT_CHECK: Duration = Duration::from_millis(500);

/// The limit of a worker's address space, in bytes. The largest plans take a small part of it.
const ADDRESS_SPACE_MAX: u64 = 2 << 30;

/// One run to do.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Job {
    /// The number of the job in its pool.
    pub number: u64,
    /// The plan as text.
    pub plan: String,
    /// How the run is observed.
    pub options: RunOptions,
    /// The real time after which the run should end. The pool sets it.
    #[serde(default)]
    pub limit: Option<Duration>,
}

impl Job {
    /// The run of a plan with the default options.
    pub fn new(number: u64, plan: &AnyPlan) -> Self {
        Self { number, plan: plan.to_string(), options: RunOptions::default(), limit: None }
    }
}

/// The answer to a job.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Reply {
    /// The number of the job.
    pub number: u64,
    /// The result of the run. The key is the one that the workers of all releases use, because `compare` starts them.
    #[serde(rename = "outcome")]
    pub result: RunResult,
    /// The memory that the worker holds after the run, in bytes.
    pub resident_bytes: u64,
    /// Whether the run panicked outside of any simulated process. The worker then ends.
    pub panicked: bool,
}

/// Arguments of `worker`.
#[derive(clap::Args)]
pub struct Args {
    /// Makes runs depend on the kernel's randomness
    #[arg(long)]
    leak_entropy: bool,
    /// The system of the command, for a program that has several command lines
    #[arg(long, value_name = "NAME")]
    tests: Option<String>,
    /// The process that started this worker
    #[arg(long, value_name = "PID")]
    parent: Option<u32>,
    /// A program to execute instead of serving jobs, with its arguments
    #[arg(last = true, requires = "parent")]
    program: Vec<OsString>,
}

/// Serves jobs until the input ends.
pub fn serve(systems: Systems, args: Args) -> anyhow::Result<u8> {
    if let (Some(parent), [program, arguments @ ..]) = (args.parent, &args.program[..]) {
        return execute_until_parent_ends(parent, program, arguments);
    }
    if args.leak_entropy {
        systems.iter().for_each(|system| system.typed.leak_entropy());
    }
    end_with_parent(args.parent);
    set_limit(Resource::As, ADDRESS_SPACE_MAX);
    // Without core dumps: a night of aborts would fill the disk, and the plan repeats the failure.
    set_limit(Resource::Core, 0);
    for line in std::io::stdin().lock().lines() {
        let job: Job = serde_json::from_str(&line?)?;
        let caught = catch_unwind(AssertUnwindSafe(|| match systems.parse(&job.plan) {
            Ok(plan) => {
                misbehave(&plan.test_defects);
                plan.system.backend.run(&plan, &job.options, job.limit)
            }
            Err(error) => RunResult::harness("plan", format!("the worker cannot read the plan: {error}")),
        }));
        let panicked = caught.is_err();
        let result = caught.unwrap_or_else(|panic| {
            RunResult::harness("run-panics", format!("the run panicked outside of any process: {}", message(&*panic)))
        });
        let reply = Reply { number: job.number, result, resident_bytes: resident_bytes(), panicked };
        let mut out = std::io::stdout().lock();
        let line = if reply.result.state.is_some() { json_with_disks(&reply) } else { serde_json::to_string(&reply)? };
        writeln!(out, "{line}")?;
        out.flush()?;
        if panicked {
            break;
        }
    }
    Ok(exit::PASSED)
}

/// Whether this process is a worker.
pub fn is_worker() -> bool {
    std::env::args_os().nth(1).is_some_and(|command| command == "worker")
}

/// Ends this process when its parent ends, even in the middle of an endless run.
///
/// The parent passes its PID, because it may die before this process can ask the kernel for it. Earlier releases start
/// workers without it.
pub fn end_with_parent(parent: Option<u32>) {
    let parent = parent.unwrap_or_else(parent_id);
    std::thread::spawn(move || {
        while parent_id() == parent {
            std::thread::sleep(PARENT_CHECK);
        }
        std::process::exit(i32::from(exit::VOID));
    });
}

/// Returns the option that tells a child of this process which PID to watch.
pub fn parent_option() -> String {
    format!("--parent={}", std::process::id())
}

/// Returns a command for another program, which Linux kills when the thread that starts it ends.
///
/// Unlike a worker, such a program does not know which PID to watch. Asking for the signal between `fork` and `exec`
/// would need `unsafe` code, so the command starts as a worker that asks for it and then executes the program.
#[doc(hidden)]
pub fn dependent_command(program: &OsStr) -> Command {
    let mut command = Command::new("/proc/self/exe");
    command.args(["worker", &parent_option(), "--"]).arg(program);
    command
}

/// The child's side of [`dependent_command`].
fn execute_until_parent_ends(parent: u32, program: &OsStr, arguments: &[OsString]) -> anyhow::Result<u8> {
    set_parent_process_death_signal(Some(Signal::KILL))?;
    // No signal comes if the parent died before that call.
    if parent_id() != parent {
        return Ok(exit::VOID);
    }
    Err(Command::new(program).args(arguments).exec()).with_context(|| format!("cannot start {}", program.display()))
}

/// Lowers a resource limit of this process.
fn set_limit(resource: Resource, most: u64) {
    let hard = getrlimit(resource).maximum;
    let most = hard.map_or(most, |hard| hard.min(most));
    // The limit only protects other processes, so the worker continues without it.
    let _ = setrlimit(resource, Rlimit { current: Some(most), maximum: hard });
}

/// Fails as [`WORKER_DEFECTS`](crate::run::WORKER_DEFECTS) say. Only tests switch them on.
fn misbehave(test_defects: &[String]) {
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
            "worker-overflows-stack" => drop(std::hint::black_box(descend(1))),
            "worker-panics" => panic!("injected: the worker panics"),
            _ => {}
        }
    }
}

/// Calls itself until the stack overflows.
fn descend(depth: u64) -> u64 {
    let frame = std::hint::black_box([depth; 128]);
    if depth == 0 { 0 } else { descend(depth + 1) + frame[1] }
}

fn message(panic: &(dyn Any + Send)) -> &str {
    let text = panic.downcast_ref::<&str>().copied();
    text.or_else(|| panic.downcast_ref::<String>().map(String::as_str)).unwrap_or("a panic without a message")
}

/// The memory of this process in bytes, or 0 if the kernel does not tell.
fn resident_bytes() -> u64 {
    let pages = std::fs::read_to_string("/proc/self/statm")
        .ok()
        .and_then(|text| text.split_whitespace().nth(1).and_then(|pages| pages.parse::<u64>().ok()));
    pages.unwrap_or(0) * 4096
}
