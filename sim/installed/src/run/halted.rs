//! Prints a `gdb` command for each program of a run that has halted for debugging.
//!
//! The programs run in their own PID namespace, so the isolated process does not know the PIDs that a debugger needs. A
//! thread in the calling process therefore polls `/proc` until the run halts, and looks them up there.

use std::{
    collections::BTreeMap,
    fs,
    io::{self, Write as _},
    thread,
    time::Duration,
};

use harness::{
    plan::Nanos,
    recorder::halt::{HALTED, say},
};

/// The time between two scans of `/proc` for a halted run.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// The directory that contains [`GDB_SCRIPT_PATH`].
const GDB_SCRIPT_DIRECTORY: &str = "target/reenact";

/// The path to which Reenact writes the gdb script that shows a program's stack beyond the shim's frames.
const GDB_SCRIPT_PATH: &str = "target/reenact/stack.gdb";

/// A process on the host, as `/proc/PID/stat` describes it.
struct Process {
    parent_pid: u32,
    name: String,
}

/// Blocks until a run that this process started has halted, and then prints a `gdb` command for each of its programs to
/// standard error. `at` is the simulated time of the halt.
pub fn print_gdb_commands_when_halted(at: Nanos) {
    let descendants = wait_for_halt();
    let script =
        fs::create_dir_all(GDB_SCRIPT_DIRECTORY).and_then(|()| fs::write(GDB_SCRIPT_PATH, include_str!("stack.gdb")));
    let script_option = if script.is_ok() { format!(" -x {GDB_SCRIPT_PATH}") } else { String::new() };
    // Print only the headline. The commands below also name the script and the machine.
    say(at, &[]);

    let mut commands = String::new();
    for (pid, Process { name, .. }) in descendants {
        if let Some(machine) = machine_name(pid) {
            commands += &format!("  gdb -p {pid}{script_option}    # {name} on {machine}\n");
        }
    }
    // Writing fails only if standard error is closed, and then the user cannot see the commands.
    let _ = io::stderr().write_all(commands.as_bytes());
}

/// Blocks until a descendant of this process renames itself to signal that its run has halted. Returns this process and
/// all of its descendants, by PID.
fn wait_for_halt() -> BTreeMap<u32, Process> {
    loop {
        thread::sleep(POLL_INTERVAL);
        let mut processes = host_processes();
        let our_pids: Vec<u32> = processes.keys().copied().filter(|pid| is_in_our_tree(*pid, &processes)).collect();
        processes.retain(|pid, _| our_pids.contains(pid));
        if processes.values().any(|process| process.name == HALTED) {
            return processes;
        }
    }
}

/// Whether `pid` is this process or one of its descendants.
fn is_in_our_tree(pid: u32, processes: &BTreeMap<u32, Process>) -> bool {
    let mut ancestors = std::iter::successors(Some(pid), |pid| processes.get(pid).map(|process| process.parent_pid));
    ancestors.any(|ancestor| ancestor == std::process::id())
}

/// Returns all processes that are listed in `/proc`, by PID.
fn host_processes() -> BTreeMap<u32, Process> {
    let read = |entry: fs::DirEntry| {
        let pid = entry.file_name().to_string_lossy().parse().ok()?;
        let stat = fs::read_to_string(entry.path().join("stat")).ok()?;
        // The name is in parentheses, and may itself contain parentheses. The state and the parent's PID follow it.
        let name_start = stat.find('(')? + 1;
        let name_end = stat.rfind(')')?;
        let parent_pid = stat[name_end + 1..].split_whitespace().nth(1)?.parse().ok()?;
        Some((pid, Process { parent_pid, name: stat[name_start..name_end].to_owned() }))
    };
    fs::read_dir("/proc").into_iter().flatten().flatten().filter_map(read).collect()
}

/// Returns the name of the simulated machine on which the process `pid` runs, or `None` if it runs on none.
///
/// Each machine mounts its `/etc/hostname` from a directory that is named after it, so the mount table reveals the
/// name.
fn machine_name(pid: u32) -> Option<String> {
    let mounts = fs::read_to_string(format!("/proc/{pid}/mountinfo")).ok()?;
    let mut hostname_mounts = mounts.lines().filter_map(|line| match line.split(' ').collect::<Vec<_>>()[..] {
        [_, _, _, source, "/etc/hostname", ..] => source.split('/').nth(1)?.rsplit_once('.'),
        _ => None,
    });
    hostname_mounts.next_back().map(|(name, _)| name.to_owned())
}
