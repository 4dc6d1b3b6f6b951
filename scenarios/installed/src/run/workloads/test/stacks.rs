//! Shows where the threads of a test hang.
//!
//! The harness reads the stacks of native code. Those of other runtimes would only show their interpreter or scheduler,
//! so a signal asks them to print their own: Go and Java react to SIGQUIT, and the hook of Python to another one.

use std::{fs, path::Path};

use harness::plan::Nanos;
use machine::cluster::{HostId, Waiting};

use super::{state::Test, surroundings::RESULTS};
use crate::{
    run::{core::Stop, world::World},
    runners::{STACKS, STACKS_SIGNAL},
};

/// The time that a runtime has to print its stacks.
const TIME: Nanos = Nanos::secs(1);

/// The most frames of a thread, and the most lines of all stacks.
const FRAMES_MAX: usize = 12;
const LINES_MAX: usize = 200;

/// Adds the stacks to the notes of a test that has run out of time.
pub fn add(world: &mut World<'_>, host: usize) -> Result<(), Stop> {
    let (now_ns, id) = (world.now_ns(), host as HostId);
    // Go has a handler for every signal.
    let native = world.cluster().stacks(id, STACKS_SIGNAL);
    let native = Vec::from_iter(native.iter().filter(|process| process.name != "java").flat_map(lines));
    for signal in [STACKS_SIGNAL, libc::SIGQUIT] {
        world.cluster().signal_handlers(id, signal);
        world.pause(TIME)?;
    }
    world.end_all_lines()?;
    let file = world.cluster().real_path(id, &Path::new(RESULTS).join(STACKS));
    let of_python = file.and_then(|file| fs::read_to_string(file).ok()).unwrap_or_default();
    let test = world.state_mut::<Test>();
    let of_python = of_python.split("\n\n").flat_map(|thread| thread.lines().take(FRAMES_MAX));
    let mut all = Vec::from_iter(of_python.map(str::to_owned));
    all.extend(without_runtime(&test.take_late_output()));
    all.extend(native);
    if all.len() > LINES_MAX {
        all.splice(LINES_MAX.., [format!("[{} more lines]", all.len() - LINES_MAX)]);
    }
    test.hangs(now_ns, &all);
    Ok(())
}

/// Returns the stacks of a process, and equal ones once. A process without any symbol has a single line.
fn lines(Waiting { name, threads, .. }: &Waiting) -> Vec<String> {
    let mut groups: Vec<(&(&str, Vec<String>), usize)> = Vec::new();
    // A shell that waits for its child says nothing.
    for thread in threads.iter().filter(|(call, _)| name != "sh" || *call != "wait4") {
        match groups.iter_mut().find(|(first, _)| *first == thread) {
            Some((_, count)) => *count += 1,
            None => groups.push((thread, 1)),
        }
    }
    let mut lines = Vec::new();
    for ((call, frames), count) in groups {
        let who = if count == 1 {
            format!("a thread of `{name}` waits")
        } else {
            format!("{count} threads of `{name}` wait")
        };
        let has_symbols = frames.iter().any(|frame| !frame.contains("+0x"));
        lines.push(format!("{who} in `{call}`{}", if has_symbols { ":" } else { "" }));
        lines.extend(frames.iter().filter(|_| has_symbols).take(FRAMES_MAX).map(|frame| format!("  {frame}")));
    }
    lines
}

/// Returns the dump of Go or Java without the threads of the runtime itself, which have no frame of other code.
fn without_runtime(dump: &[String]) -> Vec<String> {
    const OF_RUNTIME: [&str; 5] = ["runtime.", "created by runtime.", "at java.lang.", "at jdk.", "os/signal."];
    let is_frame =
        |line: &&String| line.starts_with("\tat ") || !line.starts_with(['\t', ' ', '"']) && line.ends_with(')');
    let is_own = |line: &String| OF_RUNTIME.iter().any(|start| line.trim_start().starts_with(start));
    let threads = dump.split(|line| line.trim().is_empty()).filter(|thread| {
        let is_thread = thread.first().is_some_and(|first| first.starts_with("goroutine ") || first.starts_with('"'));
        is_thread && thread.iter().filter(is_frame).any(|line| !is_own(line))
    });
    threads.flat_map(|thread| thread.iter().take(2 * FRAMES_MAX)).cloned().collect()
}
