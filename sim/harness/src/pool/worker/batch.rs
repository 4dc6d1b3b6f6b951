//! The worker for batches of seeds. It can generate their plans itself, and [restores](super::snapshot) its memory
//! after each run.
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
    pub source: Source,
    pub without_hash: bool,
    pub is_last: bool,
}

/// Where the plan of a run comes from.
pub(in crate::pool) enum Source {
    Generated {
        /// The position in the system's scenarios.
        scenario: u32,
        seed: u64,
        /// The hash of the command's plan. A user's scenario may give other steps in each process.
        steps_hash: u64,
    },
    Text(String),
}

impl Request {
    /// Writes three numbers, and then the plan's text if there is one. JSON would take a tenth of a short run.
    pub fn write(&self, out: &mut Vec<u8>) {
        let flags = u64::from(self.without_hash) << 1 | u64::from(self.is_last);
        let (numbers, text) = match &self.source {
            Source::Generated { scenario, seed, steps_hash } => {
                ([u64::from(*scenario) << 3 | flags, *seed, *steps_hash], "")
            }
            Source::Text(text) => ([4 | flags, text.len() as u64, 0], text.as_str()),
        };
        out.extend_from_slice(numbers.map(u64::to_le_bytes).as_flattened());
        out.extend_from_slice(text.as_bytes());
    }

    fn read(input: &mut File) -> anyhow::Result<Self> {
        let mut bytes = [[0; 8]; 3];
        input.read_exact(bytes.as_flattened_mut())?;
        let source = match bytes.map(u64::from_le_bytes) {
            [flags, seed, steps_hash] if flags & 4 == 0 => {
                Source::Generated { scenario: (flags >> 3) as u32, seed, steps_hash }
            }
            [_, length, _] => {
                let mut text = vec![0; length as usize];
                input.read_exact(&mut text)?;
                Source::Text(String::from_utf8(text)?)
            }
        };
        Ok(Self { source, without_hash: bytes[0][0] & 2 != 0, is_last: bytes[0][0] & 1 != 0 })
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
    let mut is_complete = true;
    write!(output, "\n{ANSWER}")?;
    loop {
        if is_complete {
            output.write_all(b"\n")?;
            output.flush()?;
            output.write_all(ANSWER.as_bytes())?;
        }
        let Request { source, without_hash, is_last } = Request::read(&mut input)?;
        let plan = match source {
            Source::Text(text) => system.typed.parse(system, &text)?,
            Source::Generated { scenario, seed, steps_hash } => {
                let plan = planner(system.scenarios[scenario as usize].0, seed);
                anyhow::ensure!(system.typed.steps_hash(&plan) == steps_hash, "the command has another plan");
                plan
            }
        };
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
