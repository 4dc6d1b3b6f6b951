//! Halts a run at a chosen simulated time, so that the user can attach a debugger to its processes.

use std::{fs, io::Write as _, process, thread, time::Duration};

use crate::plan::Nanos;

/// The process name that a halted run gives itself, so that its parent can tell that it halted.
pub const HALTED: &str = "reenact-halted";

/// Blocks forever, so that simulated time stands still. `at_ns` is the time to show to the user.
pub fn halt(at_ns: u64) -> ! {
    // If this is process 1 of a PID namespace, a debugger needs its PID outside the namespace. Only the parent knows
    // that PID, so the parent then prints the instructions.
    if process::id() != 1 {
        say(Nanos(at_ns), &[(process::id(), "the simulation")]);
    }
    // If renaming fails, the parent merely doesn't list the processes.
    let _ = fs::write("/proc/self/comm", HALTED);
    loop {
        thread::sleep(Duration::from_secs(1));
    }
}

/// Prints the time at which the run halted, and a `gdb` command for each of `processes`, given as PID and name.
pub fn say(at: Nanos, processes: &[(u32, &str)]) {
    let mut text = format!("Time stands still at {at}. Press Ctrl-C to end the run.\n");
    for (pid, name) in processes {
        text.push_str(&format!("  gdb -p {pid:<8} # {name}\n"));
    }
    // If standard error is closed, there is no reader to report the error to.
    let _ = std::io::stderr().write_all(text.as_bytes());
}
