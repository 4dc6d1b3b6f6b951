//! Limits the disk space and the real time that a run may use, and builds the errors for a run that cannot continue.
//!
//! Simulated disks are kept in the host's memory, and a busy program lets hardly any simulated time pass. Without
//! limits, one run could therefore exhaust the host's memory or never finish. Each error names the machine or the
//! program that is most likely responsible.

use std::{
    collections::BTreeMap,
    fs, io,
    os::unix::fs::MetadataExt as _,
    path::Path,
    time::{Duration, Instant},
};

use super::{Cluster, HostId};
use crate::{
    CALLS, DISK, MACHINE_DIR, MachineError, Support, crash, isolate,
    kernel::{End, call, full, outside::REAL_PROC, schedule::HARNESS},
    progress::{EndlessLoop, ProgressReporter},
    root::{self, per_machine::WRITABLE_DIRS},
};

/// The simulated time between two measurements of the disk space that a run uses.
const SPACE_CHECK_INTERVAL_NS: u64 = 100_000_000;

/// The largest disk of one machine. A failing run needs several times as much memory.
const DISK_BYTES_MAX: u64 = 4 << 30;

/// The disk space and the real time that a run may use before it ends with an error. By default there are no limits.
#[derive(Clone, Copy, Debug, Default)]
pub struct Limits {
    /// The maximum total size of all machines' files, in bytes. The same limit applies separately to the writes that
    /// the harness keeps in memory in order to simulate a power loss.
    pub space: Option<u64>,
    /// The real time at which the run times out.
    pub deadline: Option<Instant>,
    /// The maximum CPU time that programs may use while hardly any simulated time passes.
    pub standstill: Option<Duration>,
}

impl Limits {
    /// Whether the deadline has passed, or the files exceed their limit by more than a quarter. The harness checks this
    /// in real time, while a program is running. The margin leaves borderline cases to [`Cluster::check_limits`], which
    /// measures the space at reproducible points.
    pub(super) fn are_far_exceeded(&self) -> bool {
        self.is_past_deadline() || self.space.is_some_and(|space| total_file_bytes() > space.saturating_add(space / 4))
    }

    /// Whether a program used more CPU time than [`Limits::standstill`] allows while the simulated clock barely moved.
    pub(super) fn is_clock_standing_still(&self, progress: &ProgressReporter) -> bool {
        self.standstill.is_some_and(|limit| progress.standstill() > limit)
    }

    fn is_past_deadline(&self) -> bool {
        self.deadline.is_some_and(|deadline| Instant::now() >= deadline)
    }
}

impl Cluster {
    /// Fails if the run is past its deadline, or uses too much space. Call it only while no program is running.
    pub(super) fn check_limits(&mut self) -> Result<(), MachineError> {
        let now_ns = self.now_ns();
        let operation_bytes: u64 = self.hosts.iter().map(|machine| machine.operation_bytes).sum();
        let is_requested = std::mem::take(&mut self.memory.outside().wants_space_check);
        let is_check_due = is_requested || now_ns >= self.last_space_check_ns + SPACE_CHECK_INTERVAL_NS;
        if is_check_due {
            self.last_space_check_ns = now_ns;
            self.memory.mapped_files().close_removed();
        }

        let exceeds = |space| operation_bytes > space || (is_check_due && total_file_bytes() > space);
        if self.limits.space.is_some_and(exceeds) || self.limits.is_past_deadline() {
            return Err(self.exceeded_limit_error());
        }
        if is_check_due && self.limits.space.is_none_or(|space| space > DISK_BYTES_MAX) {
            self.check_disk_sizes()?;
        }
        Ok(())
    }

    /// Fails if a machine's disk is larger than [`DISK_BYTES_MAX`].
    fn check_disk_sizes(&mut self) -> Result<(), MachineError> {
        if total_file_bytes() <= DISK_BYTES_MAX {
            return Ok(());
        }
        let is_too_large = |host: &HostId| tree_bytes(&self.private_path(*host, "disk")) > DISK_BYTES_MAX;
        let Some(host) = (0..self.hosts.len() as HostId).find(is_too_large) else { return Ok(()) };
        let (name, limit) = (&self.hosts[host as usize].name, format_size(DISK_BYTES_MAX));
        Err(MachineError {
            action: format!("the disk of `{name}` holds more than {limit}"),
            source: io::Error::new(io::ErrorKind::FileTooLarge, "no larger disk is supported; test with less data"),
        })
    }

    /// Stops all programs with SIGSTOP, and returns the error for whichever of the [`Limits`] the run exceeded.
    pub(super) fn exceeded_limit_error(&mut self) -> MachineError {
        if self.limits.is_clock_standing_still(&self.progress) {
            return self.restart_with_counter();
        }
        isolate::stop_all_others();
        if self.limits.is_past_deadline() { self.deadline_error() } else { self.out_of_space_error() }
    }

    /// Returns the error for a run that is past its real-time deadline. It names the busiest program.
    fn deadline_error(&mut self) -> MachineError {
        let problem = format!("{}; raise --run-timeout if this work is needed", self.describe_busiest_program());
        let source = io::Error::new(io::ErrorKind::TimedOut, problem);
        MachineError { action: "the real time of the run is over".to_owned(), source }
    }

    /// Returns the error for a run that exceeded [`Limits::space`]. It names the machine that uses the most.
    fn out_of_space_error(&self) -> MachineError {
        let used_bytes = |host: &HostId| {
            let file_bytes: u64 =
                WRITABLE_DIRS.iter().map(|(part, _)| tree_bytes(&self.private_path(*host, part))).sum();
            file_bytes.max(self.hosts[*host as usize].operation_bytes)
        };
        let largest = (0..self.hosts.len() as HostId).max_by_key(used_bytes).unwrap_or_default();
        let problem = format!("`{}` has written the most", self.hosts[largest as usize].name);
        let action = format!("the files of the run need more than {}", format_size(self.limits.space.unwrap_or(0)));
        MachineError { action, source: io::Error::new(io::ErrorKind::StorageFull, problem) }
    }

    /// Says how much simulated time has passed, and which program used the most CPU time, for a timeout's message.
    fn describe_busiest_program(&mut self) -> String {
        let mut cpu_times = BTreeMap::<String, Duration>::new();
        for host in 0..self.hosts.len() as HostId {
            for process in self.live_processes(host) {
                let pid = self.memory.kernel().schedule.processes[process as usize].pid;
                let Some((name, [own_time, children_time])) = process_name_and_cpu_times(pid) else { continue };
                let machine = &self.hosts[host as usize].name;
                *cpu_times.entry(format!("`{name}` on `{machine}`")).or_default() += own_time;
                *cpu_times.entry(format!("the commands that `{name}` starts on `{machine}`")).or_default() +=
                    children_time;
            }
        }
        let now = Duration::from_millis(self.now_ns() / 1_000_000);
        match cpu_times.into_iter().max_by_key(|(_, time)| *time) {
            Some((name, _)) => {
                format!("{now:?} of simulated time have passed, and most of the work was done by {name}")
            }
            None => format!("{now:?} of simulated time have passed"),
        }
    }

    /// Stops all programs, and returns the error for a thread that is blocked in the real kernel. `tid` is its ID, if
    /// known.
    pub(super) fn blocked_thread_error(&mut self, tid: Option<u32>) -> MachineError {
        let real_call = fs::read_to_string(format!("{REAL_PROC}/{}/syscall", tid.unwrap_or(0))).unwrap_or_default();
        let real_call = real_call.trim();
        let action = format!("{} makes no system call", self.describe_running_process());
        let problem = format!("it is blocked in the real kernel, which reports `{real_call}`");
        isolate::stop_all_others();
        MachineError { action, source: io::Error::other(problem) }
    }

    /// Returns the error for a run that the kernel model ended, because the running thread made an unsupported system
    /// call or filled one of the model's tables. It also tells the scheduler that the harness is running again.
    pub(super) fn kernel_model_error(&mut self) -> MachineError {
        const CALLS_HINT: &str = "`reenact list calls` shows what the machine supports";
        let action = format!("{} cannot go on", self.describe_running_process());
        let kernel = self.memory.kernel();
        kernel.schedule.holder = HARNESS;
        let problem = match (kernel.end, kernel.end_details) {
            (End::Unsupported, [number, errno, _]) if number as usize == call::EXECVE => {
                let error = io::Error::from_raw_os_error(errno as i32);
                format!("the simulated machine cannot follow its `execve`: {error}; {CALLS_HINT}")
            }
            (End::Unsupported, [number, first, second]) => {
                let support = CALLS.iter().find(|call| call.number == number as usize).map(|call| call.support);
                let note = match support {
                    Some(Support::Partly(note)) => format!(" ({note})"),
                    _ => String::new(),
                };
                let call = format!("{}({first:#x}, {second:#x}, …)", call::name(number as usize));
                format!("the simulated machine does not support this use of `{call}`{note}; {CALLS_HINT}")
            }
            (End::Full, [table, ..]) => table_full_error(table).to_string(),
            (other, _) => format!("{other:?}"),
        };
        MachineError { action, source: io::Error::other(problem) }
    }

    /// Describes the loop in which the shim last saw the running thread.
    pub(super) fn describe_loop(&mut self) -> EndlessLoop {
        let kernel = self.memory.kernel();
        let process = kernel.schedule.process();
        let pid = kernel.schedule.processes[process as usize].pid;
        let location = crash::describe_address(pid, kernel.end_details[0]);
        let name = process_name_and_cpu_times(pid).map(|(name, _)| name).unwrap_or_default();
        EndlessLoop { program: self.owning_program(process), process: name, location }
    }

    /// Returns the start of an error message about the process that is currently running. It contains the simulated
    /// time and the names of the process and its machine, as in "at 1.5s, `etcd` on `db-1`".
    pub(super) fn describe_running_process(&mut self) -> String {
        let schedule = &self.memory.kernel().schedule;
        let process = schedule.processes[schedule.process() as usize];
        let name = match process_name_and_cpu_times(process.pid) {
            Some((name, _)) => format!("`{name}`"),
            None => "a program".to_owned(),
        };
        let now = Duration::from_millis(schedule.now_ns / 1_000_000);
        format!("at {now:?}, {name} on `{}`", self.hosts[process.host as usize].name)
    }
}

/// Returns the error for a run that filled one of the kernel model's fixed-size tables, such as that for sockets or
/// threads. `table` is the number of a [`full::Table`].
pub(crate) fn table_full_error(table: u64) -> io::Error {
    let (capacity, contents) = full::LIMITS[table as usize];
    io::Error::other(format!(
        "the simulated machine has reached its limit of {capacity} {contents}; test a smaller system"
    ))
}

/// Returns the name of a process, its own CPU time, and the CPU time of its exited children. Returns `None` if they
/// cannot be read from the real `/proc`.
pub(super) fn process_name_and_cpu_times(pid: u32) -> Option<(String, [Duration; 2])> {
    crate::progress::cpu_times(&root::real_proc_dir(pid)?)
}

/// Returns the space that the files of all machines take up, both on their disks and in directories such as `/tmp`.
fn total_file_bytes() -> u64 {
    let used_bytes =
        |mount| rustix::fs::statvfs(mount).map_or(0, |stats| (stats.f_blocks - stats.f_bfree) * stats.f_frsize);
    // The shared memory of the kernel model is a file on the same file system, and doesn't count.
    let model_bytes = fs::metadata(Path::new(MACHINE_DIR).join("shared")).map_or(0, |file| allocated_bytes(&file));
    (used_bytes(DISK) + used_bytes(MACHINE_DIR)).saturating_sub(model_bytes)
}

/// Returns the space that the files in a directory and its subdirectories take up. Unreadable entries count as empty.
fn tree_bytes(directory: &Path) -> u64 {
    let Ok(entries) = fs::read_dir(directory) else { return 0 };
    let entry_bytes = |entry: fs::DirEntry| match entry.metadata() {
        Ok(file) if file.is_dir() => tree_bytes(&entry.path()),
        Ok(file) => allocated_bytes(&file),
        Err(_) => 0,
    };
    entries.flatten().map(entry_bytes).sum()
}

/// Returns the size of the blocks that a file occupies, which leaves out the holes of a sparse file.
fn allocated_bytes(file: &fs::Metadata) -> u64 {
    const STAT_BLOCK_BYTES: u64 = 512;
    file.blocks() * STAT_BLOCK_BYTES
}

/// Formats a number of bytes in the largest unit that divides it exactly, such as `512MiB`.
fn format_size(bytes: u64) -> String {
    let power = (bytes.trailing_zeros() / 10).min(3);
    format!("{}{}", bytes >> (10 * power), ["B", "KiB", "MiB", "GiB"][power as usize])
}
