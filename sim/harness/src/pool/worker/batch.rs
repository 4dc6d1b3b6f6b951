//! The worker for batches of seeds. It generates their plans itself, and [restores](super::snapshot) its memory after
//! each run.
//!
//! Its input is one line with its [`Settings`], and then a [`Request`] for each run. It answers the settings and each
//! batch with one line. It discards the output of runs. If one crashes, it just dies, and the pool uses forks.
#![allow(unsafe_code)]

use std::{
    convert::Infallible,
    fs::File,
    io::{self, BufWriter, Read as _, Write as _},
    mem::ManuallyDrop,
    ops::Range,
    os::{fd::AsFd as _, unix::thread::JoinHandleExt as _},
    thread::JoinHandle,
    time::Duration,
};

use serde::{Deserialize, Serialize};

use super::{
    fork::{self, OwnProcess},
    layout,
    snapshot::{self, Snapshot},
};
use crate::{
    any::{AnySystem, Generator},
    exit,
    run::RunOptions,
};

/// Begins each answer. Then comes each outcome as JSON, after a tab.
pub(in crate::pool) const ANSWER: &str = "reenact: batch";

const OUTPUT_BUFFER_BYTES: usize = 1 << 20;

#[derive(Serialize, Deserialize)]
pub(in crate::pool) struct Settings {
    pub generator: Generator,
    pub limit: Duration,
}

/// One run of a batch.
pub(in crate::pool) struct Request {
    pub seed: u64,
    /// The position in the system's scenarios.
    pub scenario: u32,
    /// The hash of the command's plan. A user's scenario may give other steps in each process.
    pub steps_hash: u64,
    pub without_hash: bool,
    pub is_last: bool,
}

impl Request {
    pub fn to_bytes(&self) -> [[u8; 8]; 3] {
        let rest = u64::from(self.scenario) << 2 | u64::from(self.without_hash) << 1 | u64::from(self.is_last);
        [self.seed.to_le_bytes(), self.steps_hash.to_le_bytes(), rest.to_le_bytes()]
    }

    fn from_bytes([seed, steps_hash, rest]: [[u8; 8]; 3]) -> Self {
        let (seed, steps_hash, rest) =
            (u64::from_le_bytes(seed), u64::from_le_bytes(steps_hash), u64::from_le_bytes(rest));
        Self { seed, scenario: (rest >> 2) as u32, steps_hash, without_hash: rest & 2 != 0, is_last: rest & 1 != 0 }
    }
}

/// Serves batches until the input ends. `watcher` is a running thread.
pub(super) fn serve(system: &'static AnySystem, watcher: &JoinHandle<()>) -> anyhow::Result<u8> {
    let mut line = String::new();
    io::stdin().read_line(&mut line)?;
    // SAFETY: both threads are alive.
    let stacks = unsafe { [libc::pthread_self(), watcher.as_pthread_t()].map(|thread| snapshot::stack_of(thread)) };
    // The child has no other threads, such as those of a test runner.
    if let Some(child) = (OwnProcess { limit: None, is_restored: true }).fork()? {
        fork::wait(child)?;
        return Ok(exit::PASSED);
    }

    snapshot::configure_malloc();
    let main = move || {
        layout::keep_thread_locals();
        // The pool treats each end alike.
        let Err(_) = run_batches(system, &line, stacks);
        fork::exit_child(exit::VOID)
    };
    anyhow::ensure!(layout::has_stacks(), "the addresses of the stacks are taken");
    // SAFETY: this is the only such thread, and `pause` changes no memory.
    unsafe {
        layout::spawn(Box::new(main));
        loop {
            libc::pause();
        }
    }
}

fn run_batches(
    system: &'static AnySystem,
    settings: &str,
    [first, second]: [Range<usize>; 2],
) -> anyhow::Result<Infallible> {
    // A block that another thread has allocated must not be freed here, or runs would grow that thread's arena.
    let settings: Settings = serde_json::from_str(settings)?;
    let planner = settings.generator.planner(system)?;
    let mut input = ManuallyDrop::new(File::from(io::stdin().as_fd().try_clone_to_owned()?));
    let output = File::from(io::stdout().as_fd().try_clone_to_owned()?);
    let null = File::options().read(true).write(true).open("/dev/null")?;
    rustix::stdio::dup2_stdin(&null)?;
    rustix::stdio::dup2_stdout(&null)?;
    rustix::stdio::dup2_stderr(&null)?;
    drop(null);

    // Closing a file is not among the harmless calls.
    let mut output = ManuallyDrop::new(BufWriter::with_capacity(OUTPUT_BUFFER_BYTES, output));
    let buffer = output.buffer().as_ptr().addr();
    // Otherwise each run would ask the kernel for this thread's keys.
    let _ = std::hash::RandomState::new();
    // SAFETY: this is the thread of `layout::spawn`, and the other one only pauses.
    let snapshot = unsafe { Snapshot::take(&[first, second, buffer..buffer + output.capacity()])? };
    let (mut bytes, mut is_complete) = ([[0; 8]; 3], true);
    write!(output, "\n{ANSWER}")?;
    loop {
        if is_complete {
            output.write_all(b"\n")?;
            output.flush()?;
            output.write_all(ANSWER.as_bytes())?;
        }
        input.read_exact(bytes.as_flattened_mut())?;
        let Request { seed, scenario, steps_hash, without_hash, is_last } = Request::from_bytes(bytes);
        let plan = planner(system.scenarios[scenario as usize].0, seed);
        anyhow::ensure!(system.typed.steps_hash(&plan) == steps_hash, "the command has another plan");
        super::inject_worker_defects(&plan.test_defects);
        let options = RunOptions { without_hash, ..RunOptions::default() };
        let result = system.backend.run(&plan, &options, Some(settings.limit));
        let json = result.to_json();
        output.write_all(b"\t")?;
        output.write_all(json.as_bytes())?;
        std::mem::forget((plan, options, result, json));
        // SAFETY: this function owns nothing new, and has changed only its stack and the output's buffer.
        unsafe { snapshot.restore() };
        is_complete = is_last;
    }
}
