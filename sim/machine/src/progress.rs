//! Says what a long run is doing: its phase, its simulated time, and the program that uses the CPU.
//!
//! The isolated process prints these lines before its answer. They depend on real time, so no verdict rests on them.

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

/// The beginning of such a line.
pub const PREFIX: &str = "--- progress: ";

/// The real time between two lines. Most runs end before the first one.
const EVERY: Duration = Duration::from_secs(2);

/// A simulated clock counts as standing still if it is so many times slower than the CPU time.
const SLOWER_MAX: u32 = 1000;

#[derive(Default)]
pub struct Reporter {
    phase: String,
    /// The time of the next line. Without a phase, there is none.
    due: Cell<Option<Instant>>,
    /// The CPU time of each process at the last line.
    used: RefCell<BTreeMap<String, Duration>>,
    /// The simulated time at the last line.
    last_ns: Cell<u64>,
    /// The CPU time that the busiest program has used since the simulated time last made headway.
    standstill: Cell<Duration>,
    /// The thread that has ended the run by computing for too long.
    pub(crate) endless_loop: Option<EndlessLoop>,
}

/// A thread that has computed for so long that the run has ended.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct EndlessLoop {
    /// The program to which its process belongs.
    pub program: Option<ProgramId>,
    /// The name of its process.
    pub process: String,
    /// The function and the file in which it was last seen.
    pub place: Option<String>,

    /// Whether the loop went on although all other threads and timers got their turn.
    pub is_endless: bool,
}

impl Cluster {
    /// The loop that has ended the run, if one has.
    #[doc(hidden)]
    pub fn endless_loop(&self) -> Option<&EndlessLoop> {
        self.progress.endless_loop.as_ref()
    }

    /// Names the phase that the lines of progress show from now on.
    pub fn set_phase(&mut self, phase: &str) {
        phase.clone_into(&mut self.progress.phase);
        self.progress.due.set(self.progress.due.get().or_else(|| Some(Instant::now() + EVERY)));
    }
}

impl Reporter {
    pub fn report_if_due(&self, now_ns: u64) {
        if self.due.get().is_none_or(|due| Instant::now() < due) {
            return;
        }
        self.due.set(Some(Instant::now() + EVERY));
        let (used, busiest) =
            self.busiest().map(|(used, name)| (used, format!(", busiest is {name}"))).unwrap_or_default();
        let passed = Duration::from_nanos(now_ns.saturating_sub(self.last_ns.replace(now_ns)));
        self.standstill.set(if passed < used / SLOWER_MAX { self.standstill.get() + used } else { Duration::ZERO });
        let line = format!("{} at {:.1}s of simulated time{busiest}", self.phase, now_ns as f64 / 1e9);
        // A closed pipe needs no handling here, because writing the answer then fails, too.
        let _ = writeln!(io::stdout(), "{PREFIX}{}", line.replace(char::is_control, " "));
    }

    pub fn standstill(&self) -> Duration {
        self.standstill.get()
    }

    /// The program that has used the most CPU time since the last line, and that time. Its ended children count, too.
    fn busiest(&self) -> Option<(Duration, String)> {
        let own = fs::read_link(Path::new(REAL_PROC).join("self")).ok()?;
        let namespace = |process: &Path| fs::read_link(process.join("ns/pid")).ok();
        let (ours, mut used) = (namespace(&Path::new(REAL_PROC).join(&own))?, self.used.borrow_mut());
        let mut most = None;
        for process in fs::read_dir(REAL_PROC).ok()?.flatten() {
            let (number, path) = (process.file_name().to_string_lossy().into_owned(), process.path());
            // In a container, this `/proc` may be that of the host.
            if number.parse::<u32>().is_err() || own == Path::new(&number) || namespace(&path).as_ref() != Some(&ours) {
                continue;
            }
            let Some((name, [own, of_children])) = cpu_times(&path) else { continue };
            let before = used.insert(number, own + of_children).unwrap_or_default();
            most = most.max(Some(((own + of_children).saturating_sub(before), name, path)));
        }
        let (used, name, path) = most?;
        let host = fs::read_to_string(path.join("root/etc/hostname")).unwrap_or_default();
        Some((used, format!("`{name}` on `{}`", host.trim())))
    }
}

/// The name of the process with this directory in `/proc`, its CPU time, and that of its children that have ended.
pub fn cpu_times(process: &Path) -> Option<(String, [Duration; 2])> {
    let stat = fs::read_to_string(process.join("stat")).ok()?;
    // The name is in brackets, and may contain some.
    let (start, end) = (stat.find('(')?, stat.rfind(')')?);
    let ticks: Vec<u64> = stat[end + 1..].split_whitespace().skip(11).take(4).flat_map(str::parse).collect();
    let [user, system, children_user, children_system] = ticks[..] else { return None };
    let name = if &stat[start + 1..end] == "program" { "reenact" } else { &stat[start + 1..end] };
    Some((name.to_owned(), [user + system, children_user + children_system].map(|sum| Duration::from_millis(10 * sum))))
}
