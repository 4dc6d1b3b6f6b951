//! Collects the thread stacks of a test that timed out, so that the report shows where it hangs.
//!
//! The harness reads the stacks of native code itself. For Go, Java and Python, those would only show the scheduler or
//! the interpreter, so a signal asks these runtimes to print their own. Go and Java react to SIGQUIT, and the hook that
//! Reenact installs in Python reacts to [`STACKS_SIGNAL`].

use std::{fs, path::Path};

use harness::plan::Nanos;
use machine::cluster::{HostId, ProcessStacks};

use super::{environment::RESULTS_DIRECTORY, state::TestRun};
use crate::{
    run::{state::Stop, world::World},
    runners::{STACKS_FILE, STACKS_SIGNAL},
};

/// The simulated time that a runtime has to print its thread stacks after a signal.
const STACK_DUMP_TIME: Nanos = Nanos::secs(1);

/// The maximum number of stack frames that a report shows for each thread of a hung test.
const FRAMES_MAX: usize = 12;

/// The maximum number of lines that a report shows for all thread stacks of a hung test together.
const LINES_MAX: usize = 200;

/// The prefixes of the frames in a Go or Java stack dump that belong to the runtime, and not to the user's code.
const RUNTIME_FRAME_PREFIXES: [&str; 5] = ["runtime.", "created by runtime.", "at java.lang.", "at jdk.", "os/signal."];

/// Collects the thread stacks of the processes on the simulated machine `host`, where the test timed out, and saves
/// them for the report. This lets some time pass, and the signals may end the test's programs.
pub fn collect_stacks(world: &mut World<'_>, host: usize) -> Result<(), Stop> {
    let hung_at_ns = world.now_ns();
    let host = host as HostId;

    // This skips the processes that handle the signal for Python's stacks. Go processes are among them, because Go
    // handles every signal.
    let processes = world.cluster().stacks(host, STACKS_SIGNAL);
    let native_processes = processes.iter().filter(|process| process.name != "java");
    let native_stacks: Vec<String> = native_processes.flat_map(format_native_stacks).collect();

    for signal in [STACKS_SIGNAL, libc::SIGQUIT] {
        world.cluster().signal_if_handled(host, signal);
        world.run_for(STACK_DUMP_TIME)?;
    }
    world.flush_partial_lines()?;

    // Python writes its stacks to a file, with an empty line after each thread. Go and Java print theirs.
    let python_file = world.cluster().real_path(host, &Path::new(RESULTS_DIRECTORY).join(STACKS_FILE));
    let python_dump = python_file.and_then(|file| fs::read_to_string(file).ok()).unwrap_or_default();
    let python_stacks = python_dump.split("\n\n").flat_map(|thread| thread.lines().take(FRAMES_MAX));

    let test_run = world.state_mut::<TestRun>();
    test_run.record_python_lines(&python_dump);
    let mut lines: Vec<String> = python_stacks.map(str::to_owned).collect();
    lines.extend(user_thread_stacks(&test_run.take_late_output()));
    lines.extend(native_stacks);
    if lines.len() > LINES_MAX {
        let omitted = lines.len() - LINES_MAX;
        lines.truncate(LINES_MAX);
        lines.push(format!("[{omitted} more lines]"));
    }
    test_run.record_hang(hung_at_ns, &lines);
    Ok(())
}

/// Formats the stacks of a native process for a report. Threads with the same system call and the same frames are
/// listed once, with their count. The frames are left out if none of them has a symbol.
fn format_native_stacks(ProcessStacks { name, threads, .. }: &ProcessStacks) -> Vec<String> {
    // Each distinct pair of a system call and a stack, with its number of threads.
    let mut groups: Vec<(&(&str, Vec<String>), usize)> = Vec::new();
    // A shell that waits for its child says nothing about the hang.
    for thread in threads.iter().filter(|(call, _)| name != "sh" || *call != "wait4") {
        match groups.iter_mut().find(|(first, _)| *first == thread) {
            Some((_, count)) => *count += 1,
            None => groups.push((thread, 1)),
        }
    }

    let mut lines = Vec::new();
    for ((call, frames), count) in groups {
        let activity = match (count, call.is_empty()) {
            (1, true) => format!("a thread of `{name}` is running"),
            (_, true) => format!("{count} threads of `{name}` are running"),
            (1, false) => format!("a thread of `{name}` waits in `{call}`"),
            (_, false) => format!("{count} threads of `{name}` wait in `{call}`"),
        };
        // A frame without a symbol is shown as a file and an offset.
        let has_symbols = frames.iter().any(|frame| !frame.contains("+0x"));
        lines.push(format!("{activity}{}", if has_symbols { ":" } else { "" }));
        if has_symbols {
            lines.extend(frames.iter().take(FRAMES_MAX).map(|frame| format!("  {frame}")));
        }
    }
    lines
}

/// Extracts, from the output of a Go or Java stack dump, the top of each stack that contains a frame of the user's
/// code. The runtime's own threads and all other output are dropped.
fn user_thread_stacks(dump: &[String]) -> Vec<String> {
    let mut lines = Vec::new();
    for block in dump.split(|line| line.trim().is_empty()) {
        // Go starts each stack with `goroutine N`, and Java with the thread's name in quotes.
        let is_stack = block.first().is_some_and(|header| header.starts_with("goroutine ") || header.starts_with('"'));
        if is_stack && block.iter().any(|line| is_user_frame(line)) {
            // Go prints two lines for each frame.
            lines.extend(block.iter().take(2 * FRAMES_MAX).cloned());
        }
    }
    lines
}

/// Whether a line of a Go or Java stack dump names a function outside the language's runtime.
fn is_user_frame(line: &str) -> bool {
    let is_java_frame = line.starts_with("\tat ");
    let is_go_frame = !line.starts_with(['\t', ' ', '"']) && line.ends_with(')');
    let is_runtime = RUNTIME_FRAME_PREFIXES.iter().any(|prefix| line.trim_start().starts_with(prefix));
    (is_java_frame || is_go_frame) && !is_runtime
}
