//! The space and the real time that a cluster may use, and the errors at these limits and at those of the machine.
//!
//! Disks lie in the memory of this computer, and a busy program lets hardly any simulated time pass. Without limits,
//! one run could use up both. The error at a limit names the machine that has used the most.

use std::{
    collections::BTreeMap,
    fs, io,
    path::Path,
    time::{Duration, Instant},
};

use super::{Cluster, HostId};
use crate::{
    CALLS, DISK, MachineError, SYSTEM, Support, isolate,
    kernel::{End, call, full, outside::REAL_PROC, schedule::HARNESS},
    progress::Reporter,
    root,
};

/// The simulated time between two looks at the used space.
const LOOK_NS: u64 = 100_000_000;

/// The limits of a cluster. By default it has none.
#[derive(Clone, Copy, Debug, Default)]
#[non_exhaustive]
pub struct Limits {
    /// The bytes of all files, and also those of all writes that a power loss could still undo.
    pub space: Option<u64>,
    /// The real time at which the run ends.
    pub deadline: Option<Instant>,
    /// The CPU time after which the run ends if hardly any simulated time has passed meanwhile.
    pub standstill: Option<Duration>,
    /// The simulated time for which all other threads run before a loop counts as endless. With 0, none does.
    #[doc(hidden)]
    pub loop_patience_ns: u64,
}

impl Limits {
    /// Whether the harness must stop a program that keeps the turn. The margin leaves cases close to the limit to
    /// [`Cluster::check_limits`], which does not depend on real time.
    pub(super) fn are_far_exceeded(&self) -> bool {
        self.is_late() || self.space.is_some_and(|space| used_bytes() > space.saturating_add(space / 4))
    }

    pub(super) fn is_standing_still(&self, progress: &Reporter) -> bool {
        self.standstill.is_some_and(|most| progress.standstill() > most)
    }

    fn is_late(&self) -> bool {
        self.deadline.is_some_and(|deadline| Instant::now() >= deadline)
    }
}

/// The error at the limit of a table of the model.
pub(crate) fn reached(table: u64) -> io::Error {
    let (most, contents) = full::LIMITS[table as usize];
    io::Error::other(format!("the simulated machine has reached its limit of {most} {contents}; test a smaller system"))
}

/// The bytes of all disks, and of the folders that do not survive a power loss.
fn used_bytes() -> u64 {
    let used = |folder| rustix::fs::statvfs(folder).map_or(0, |all| (all.f_blocks - all.f_bfree) * all.f_frsize);
    let own = fs::metadata(Path::new(SYSTEM).join("shared")).map_or(0, |file| blocks_bytes(&file));
    (used(DISK) + used(SYSTEM)).saturating_sub(own)
}

/// A number of bytes in the largest unit that divides it.
fn size(bytes: u64) -> String {
    let power = (bytes.trailing_zeros() / 10).min(3);
    format!("{}{}", bytes >> (10 * power), ["B", "KiB", "MiB", "GiB"][power as usize])
}

fn blocks_bytes(file: &fs::Metadata) -> u64 {
    std::os::unix::fs::MetadataExt::blocks(file) * 512
}

fn bytes_below(folder: &Path) -> u64 {
    let bytes = |entry: fs::DirEntry| match entry.metadata() {
        Ok(file) if file.is_dir() => bytes_below(&entry.path()),
        file => file.map_or(0, |file| blocks_bytes(&file)),
    };
    fs::read_dir(folder).into_iter().flatten().flatten().map(bytes).sum()
}

impl Cluster {
    /// Returns an error if a limit is reached.
    pub(super) fn check_limits(&mut self) -> Result<(), MachineError> {
        let (now_ns, kept_bytes) = (self.now_ns(), self.hosts.iter().map(|host| host.kept_bytes).sum::<u64>());
        let is_due = now_ns >= self.looked_ns + LOOK_NS;
        if is_due {
            self.looked_ns = now_ns;
            self.memory.mapped_files().close_removed();
        }
        let is_full = self.limits.space.is_some_and(|space| kept_bytes > space || is_due && used_bytes() > space);
        if is_full || self.limits.is_late() { Err(self.exceeded()) } else { Ok(()) }
    }

    /// Stops all programs, and describes the limit that they have reached.
    pub(super) fn exceeded(&mut self) -> MachineError {
        if self.limits.is_standing_still(&self.progress) {
            let (action, seconds) =
                (format!("{} stops the clock", self.holder()), self.progress.standstill().as_secs());
            let place = self.note_loop().map(|place| format!(", last in {place}")).unwrap_or_default();
            isolate::stop_all_others();
            let problem = format!(
                "it has computed for {seconds} CPU seconds{place}; computing takes no simulated time, so let it sleep if this \
                 loop waits for a timer, or raise --run-timeout if the work is needed"
            );
            let source = io::Error::new(io::ErrorKind::TimedOut, problem);
            return MachineError { action, source };
        }
        isolate::stop_all_others();
        if self.limits.is_late() {
            let problem = format!("{}; raise --run-timeout if this work is needed", self.busiest());
            let source = io::Error::new(io::ErrorKind::TimedOut, problem);
            return MachineError { action: "the real time of the run is over".to_owned(), source };
        }
        let bytes = |host: &HostId| {
            let files: u64 =
                ["disk", "tmp", "run", "shm"].map(|name| bytes_below(&self.folder(*host, name))).iter().sum();
            files.max(self.hosts[*host as usize].kept_bytes)
        };
        let most = (0..self.hosts.len() as HostId).max_by_key(bytes).unwrap_or_default();
        let problem = format!("`{}` has written the most", self.hosts[most as usize].name);
        let action = format!("the files of the run need more than {}", size(self.limits.space.unwrap_or(0)));
        MachineError { action, source: io::Error::new(io::ErrorKind::StorageFull, problem) }
    }

    /// Names the program that has used the most processor time.
    fn busiest(&mut self) -> String {
        let mut times = BTreeMap::<String, Duration>::new();
        for host in 0..self.hosts.len() as HostId {
            for process in self.alive(host) {
                let pid = self.memory.kernel().schedule.processes[process as usize].pid;
                let Some((name, [own, of_children])) = processor_times(pid) else { continue };
                let host = &self.hosts[host as usize].name;
                *times.entry(format!("`{name}` on `{host}`")).or_default() += own;
                *times.entry(format!("the commands that `{name}` starts on `{host}`")).or_default() += of_children;
            }
        }
        let now = Duration::from_millis(self.now_ns() / 1_000_000);
        match times.into_iter().max_by_key(|(_, time)| *time) {
            Some((name, _)) => {
                format!("{now:?} of simulated time have passed, and most of the work was done by {name}")
            }
            None => format!("{now:?} of simulated time have passed"),
        }
    }

    /// The error for a thread that keeps the turn and makes no call.
    pub(super) fn stuck(&mut self, thread: Option<u32>) -> MachineError {
        let real = fs::read_to_string(format!("{REAL_PROC}/{}/syscall", thread.unwrap_or(0))).unwrap_or_default();
        let action = format!("{} makes no system call", self.holder());
        let place = if real.trim() == "running" { self.note_loop() } else { None };
        isolate::stop_all_others();
        let problem = match real.trim() {
            "running" => format!(
                "it has computed for 10 CPU seconds{}; computing takes no simulated time, and other threads run only \
                 at system calls, so let it sleep or yield if it waits for one of them",
                place.map(|place| format!(", last in {place}")).unwrap_or_default()
            ),
            call => format!("it is blocked in the real kernel, which reports `{call}`"),
        };
        MachineError { action, source: io::Error::other(problem) }
    }

    /// The error for a thread that has ended the run, because it needs more than the machine has.
    pub(super) fn ended_early(&mut self) -> MachineError {
        const CALLS_HINT: &str = "`reenact list calls` shows what the machine supports";
        let action = format!("{} cannot go on", self.holder());
        let kernel = self.memory.kernel();
        kernel.schedule.holder = HARNESS;
        let [number, first, second] = kernel.end_details;
        let problem = match kernel.end {
            End::Unsupported if number as usize == call::EXECVE => {
                let error = io::Error::from_raw_os_error(first as i32);
                format!("the simulated machine cannot follow its `execve`: {error}; {CALLS_HINT}")
            }
            End::Unsupported => {
                let note = match CALLS.iter().find(|call| call.number == number as usize).map(|call| call.support) {
                    Some(Support::Partly(note)) => format!(" ({note})"),
                    _ => String::new(),
                };
                let call = format!("{}({first:#x}, {second:#x}, …)", call::name(number as usize));
                format!("the simulated machine does not support this use of `{call}`{note}; {CALLS_HINT}")
            }
            End::Full => reached(number).to_string(),
            other => format!("{other:?}"),
        };
        MachineError { action, source: io::Error::other(problem) }
    }

    /// The time, and the program and the host of the thread that has the turn.
    fn holder(&mut self) -> String {
        let schedule = &self.memory.kernel().schedule;
        let process = schedule.processes[schedule.process() as usize];
        let name = processor_times(process.pid).map_or_else(|| "a program".to_owned(), |(name, _)| format!("`{name}`"));
        let now = Duration::from_millis(schedule.now_ns / 1_000_000);
        format!("at {now:?}, {name} on `{}`", self.hosts[process.host as usize].name)
    }
}

/// The name of a process, its processor time, and that of its children that have ended.
pub(super) fn processor_times(pid: u32) -> Option<(String, [Duration; 2])> {
    crate::progress::cpu_times(&root::real_folder(pid)?)
}
