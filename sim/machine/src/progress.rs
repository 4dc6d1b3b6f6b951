//! Reports what a long run is doing: its phase, its simulated time, and the program that uses the most CPU.
//!
//! The isolated process prints these progress lines before its response. They depend on real time, so no verdict is
//! based on them.

use std::{
    cell::{Cell, RefCell},
    collections::BTreeMap,
    fs,
    io::{self, Write as _},
    path::Path,
    time::{Duration, Instant},
};

use crate::{
    cluster::{Cluster, ProgramId},
    kernel::outside::REAL_PROC,
};

/// The prefix that marks a line of an isolated process's output as a progress line.
pub const LINE_PREFIX: &str = "--- progress: ";

/// The real time between two progress lines. Most runs finish before the first one.
const REPORT_INTERVAL: Duration = Duration::from_secs(2);

/// The simulated clock counts as standing still if it advances this many times more slowly than the CPU time of the
/// busiest program.
const STANDSTILL_RATIO: u32 = 1000;

/// The length of the clock ticks in which `/proc/PID/stat` counts CPU time.
const TICK_MS: u64 = 10;

/// The name under which messages show Reenact's own processes.
const OWN_NAME: &str = "reenact";

/// Prints a progress line every few seconds of a run, and notices when programs compute while simulated time stands
/// still.
#[derive(Default)]
pub struct ProgressReporter {
    /// The name of the run's current phase.
    phase: String,
    /// When the next line is due. It is `None`, so nothing is printed, until a phase is set.
    next_report: Cell<Option<Instant>>,
    /// The CPU time that each process had used at the last line, by its directory name in `/proc`.
    last_cpu_times: RefCell<BTreeMap<String, Duration>>,
    /// The simulated time at the last line.
    last_report_ns: Cell<u64>,
    /// The CPU time that the busiest programs have used since the simulated clock last advanced noticeably.
    standstill: Cell<Duration>,
    /// The thread that ended the run by computing for too long, if one did.
    pub(crate) endless_loop: Option<EndlessLoop>,
}

/// Describes a thread that computed for so long that the run was ended.
#[derive(Clone, Debug)]
pub struct EndlessLoop {
    /// The program to which the thread's process belongs.
    pub program: Option<ProgramId>,
    /// The name of the thread's process.
    pub process: String,
    /// A description of the function and the file in which the thread was last seen.
    pub location: Option<String>,
}

impl Cluster {
    /// Returns the thread that ended the run by computing for too long, if one did.
    pub fn endless_loop(&self) -> Option<&EndlessLoop> {
        self.progress.endless_loop.as_ref()
    }

    /// Sets the name of the phase that progress lines show. The first call also turns these lines on.
    pub fn set_phase(&mut self, phase: &str) {
        phase.clone_into(&mut self.progress.phase);
        if self.progress.next_report.get().is_none() {
            self.progress.next_report.set(Some(Instant::now() + REPORT_INTERVAL));
        }
    }
}

impl ProgressReporter {
    /// If a progress line is due, prints it and updates [`Self::standstill()`]. `now_ns` is the simulated time.
    pub fn report_if_due(&self, now_ns: u64) {
        if self.next_report.get().is_none_or(|due| Instant::now() < due) {
            return;
        }
        self.next_report.set(Some(Instant::now() + REPORT_INTERVAL));

        let (cpu_time, busiest_note) = match self.busiest_process() {
            Some((cpu_time, name)) => (cpu_time, format!(", busiest is {name}")),
            None => (Duration::ZERO, String::new()),
        };
        let last_report_ns = self.last_report_ns.replace(now_ns);
        let simulated_time = Duration::from_nanos(now_ns.saturating_sub(last_report_ns));
        if simulated_time < cpu_time / STANDSTILL_RATIO {
            self.standstill.set(self.standstill.get() + cpu_time);
        } else {
            self.standstill.set(Duration::ZERO);
        }

        let line = format!("{} at {:.1}s of simulated time{busiest_note}", self.phase, now_ns as f64 / 1e9);
        // A closed pipe needs no handling here, because writing the response will fail too.
        let _ = writeln!(io::stdout(), "{LINE_PREFIX}{}", line.replace(char::is_control, " "));
    }

    /// The CPU time that the busiest programs have used since the simulated clock last advanced noticeably, as of the
    /// last progress line.
    pub fn standstill(&self) -> Duration {
        self.standstill.get()
    }

    /// Returns the most CPU time that a simulated process and its reaped children used since the last call. Also
    /// describes the program whose processes used the most together, as in "`etcd` on `db-1`". Returns `None` if there
    /// is no simulated process.
    fn busiest_process(&self) -> Option<(Duration, String)> {
        let pid_namespace = |proc_dir: &Path| fs::read_link(proc_dir.join("ns/pid")).ok();
        let harness_pid = fs::read_link(Path::new(REAL_PROC).join("self")).ok()?;
        let run_namespace = pid_namespace(&Path::new(REAL_PROC).join(&harness_pid))?;

        let mut last_cpu_times = self.last_cpu_times.borrow_mut();
        let mut processes = Vec::new();
        let mut time_by_name = BTreeMap::<String, Duration>::new();
        for entry in fs::read_dir(REAL_PROC).ok()?.flatten() {
            let pid = entry.file_name().to_string_lossy().into_owned();
            let proc_dir = entry.path();
            // In a container, this `/proc` may also list processes that are outside the run's namespace.
            let is_simulated_process = pid.parse::<u32>().is_ok()
                && harness_pid != Path::new(&pid)
                && pid_namespace(&proc_dir).as_ref() == Some(&run_namespace);
            if !is_simulated_process {
                continue;
            }
            let Some((name, [process_time, children_time])) = cpu_times(&proc_dir) else { continue };
            let total = process_time + children_time;
            let last_total = last_cpu_times.insert(pid, total).unwrap_or_default();
            let recent_time = total.saturating_sub(last_total);
            *time_by_name.entry(name.clone()).or_default() += recent_time;
            processes.push((recent_time, name, proc_dir));
        }

        let cpu_time = processes.iter().map(|(time, ..)| *time).max()?;
        let (_, name, proc_dir) = processes.iter().max_by_key(|(time, name, _)| (time_by_name[name], *time))?;
        // Reenact's own process on a machine starts the user's commands, and is charged for those that have exited.
        let program = if name == OWN_NAME { "a series of your commands".to_owned() } else { format!("`{name}`") };
        let hostname = fs::read_to_string(proc_dir.join("root/etc/hostname")).unwrap_or_default();
        Some((cpu_time, format!("{program} on `{}`", hostname.trim())))
    }
}

/// Reads a process's name from its directory in `/proc`, along with two CPU times: its own, and that of the children
/// that it has reaped. Returns `None` if its `stat` file cannot be read or parsed.
pub fn cpu_times(proc_dir: &Path) -> Option<(String, [Duration; 2])> {
    /// The number of fields in `stat` between the name and `utime`, which is followed by `stime`, `cutime` and
    /// `cstime`.
    const FIELDS_BEFORE_TIMES: usize = 11;

    let stat = fs::read_to_string(proc_dir.join("stat")).ok()?;
    // The name is in parentheses, and may itself contain some.
    let name_start = stat.find('(')? + 1;
    let name_end = stat.rfind(')')?;
    let fields = stat[name_end + 1..].split_whitespace();
    let ticks: Vec<u64> = fields.skip(FIELDS_BEFORE_TIMES).take(4).flat_map(str::parse).collect();
    let [user, system, children_user, children_system] = ticks[..] else { return None };

    let name = match &stat[name_start..name_end] {
        // Machines see Reenact's own executable as `/machine/program`.
        "program" => OWN_NAME,
        name => name,
    };
    let times = [user + system, children_user + children_system].map(|ticks| Duration::from_millis(TICK_MS * ticks));
    Some((name.to_owned(), times))
}
