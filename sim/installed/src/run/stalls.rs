//! Describes where the threads of a failing run stalled, and what the other threads did in the meantime.
//!
//! A stall is a period in which the simulator keeps one thread from running, to provoke a race. The isolated process
//! collects the descriptions, the run's notes store them as JSON, and the failure report prints them.

use std::path::Path;

use harness::text::counted;
use machine::cluster;
use serde::{Deserialize, Serialize};

use super::world::World;
use crate::log_tail::display_line;

/// If a run has more thread stalls than this, none of them is described. A long list would not help the reader, and
/// describing a stall takes time.
const DESCRIBED_STALLS_MAX: u64 = 12;

/// The maximum number of other threads that a report lists as having run during one stall.
const OTHER_THREADS_SHOWN_MAX: usize = 3;

/// The maximum number of code locations or system calls that a report lists for each thread that ran during a stall.
const SITES_SHOWN_MAX: usize = 6;

/// The thread stalls of a failing run, as its report shows them.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Stalls {
    /// The total number of stalls in the run.
    count: u64,
    /// All of the stalls, or none if there are more than [`DESCRIBED_STALLS_MAX`].
    described: Vec<StallDescription>,
}

/// One period in which a thread was kept from running: when and where it stalled, and what other threads did meanwhile.
#[derive(Serialize, Deserialize)]
struct StallDescription {
    /// The time at which the stall began, measured from the start of the plan's steps.
    at_ns: u64,
    lasting_ns: u64,
    /// If the stall lasted until another thread's timed wait expired, the length of that wait. Otherwise zero.
    outlasted_ns: u64,
    /// The name of the thread's machine. `None` for a standalone test, which has only one.
    machine: Option<String>,
    tid: u32,
    /// The thread's name, which is usually that of its program.
    thread: String,
    /// The point at which the thread stalled.
    site: Site,
    /// The IDs of the other threads that ran during the stall, each with the code locations or system calls that it
    /// passed.
    meanwhile: Vec<(u32, Vec<Site>)>,
}

/// A point in a thread's execution at which it stalled, or which it passed while another thread stalled. This is a
/// serializable copy of [`cluster::Site`], with the names shortened for reports.
#[derive(PartialEq, Serialize, Deserialize)]
enum Site {
    /// Before an instruction in `function`. `line` is the source file's name and the line number.
    Code { function: String, line: Option<(String, u32)> },
    /// Between two Python bytecodes.
    Bytecode,
    /// In a thread that runs generated code, as in Java.
    GeneratedCode,
    /// Before the thread's first system call.
    Start,
    /// At the end of the system call with this name.
    Call(String),
    /// Before the thread's process exits.
    Exit,
    /// In a futex wait that returns although no thread woke it.
    SpuriousWakeUp,
}

/// Collects the thread stalls of a run that has ended.
pub(super) fn describe(world: &mut World<'_>) -> Stalls {
    let count = world.cluster().stall_totals().count;
    let stalls = if count <= DESCRIBED_STALLS_MAX { world.cluster().stalls() } else { Vec::new() };
    let describe_stall = |stall: cluster::Stall| StallDescription {
        at_ns: stall.at_ns.saturating_sub(world.run().faults_began_ns()),
        lasting_ns: stall.lasting_ns,
        outlasted_ns: stall.outlasted_ns,
        machine: world.system().has_servers().then(|| world.machine_name(stall.host as usize)),
        tid: stall.tid,
        thread: display_line(&stall.thread),
        site: Site::from(stall.site),
        meanwhile: group_by_thread(stall.meanwhile),
    };
    Stalls { count, described: stalls.into_iter().map(describe_stall).collect() }
}

/// Groups the sites (code locations and system calls) that other threads passed during a stall by thread ID, in order
/// of first appearance and without duplicates. If any of the sites is in the program's code, all others, such as system
/// calls, are dropped.
fn group_by_thread(passed: Vec<(u32, cluster::Site)>) -> Vec<(u32, Vec<Site>)> {
    let mut threads: Vec<(u32, Vec<Site>)> = Vec::new();
    for (tid, site) in passed {
        let site = Site::from(site);
        match threads.iter_mut().find(|(known_tid, _)| *known_tid == tid) {
            Some((_, sites)) if sites.contains(&site) => {}
            Some((_, sites)) => sites.push(site),
            None => threads.push((tid, vec![site])),
        }
    }

    // The program's code is more informative than its system calls, many of which come from the language runtime.
    if threads.iter().any(|(_, sites)| sites.iter().any(Site::is_in_code)) {
        for (_, sites) in &mut threads {
            sites.retain(Site::is_in_code);
        }
        threads.retain(|(_, sites)| !sites.is_empty());
    }
    threads
}

impl Stalls {
    /// Returns the section of a failure report that lists the stalls.
    ///
    /// If there are too many stalls to describe, the section only gives their number. If, in addition, the plan has
    /// steps (`has_steps`), the section is empty, because the steps are the more likely cause.
    pub fn lines(&self, has_steps: bool) -> Vec<String> {
        let count = self.count;
        let are_too_many = self.described.is_empty();
        if count == 0 || (are_too_many && has_steps) {
            return Vec::new();
        }
        if are_too_many {
            return vec![format!("threads stall {count} times; `shrink` leaves out the stalls that do not matter")];
        }

        let mut lines = vec!["the stalls of threads:".to_owned()];
        lines.extend(self.described.iter().flat_map(StallDescription::lines));
        lines
    }
}

impl StallDescription {
    /// Returns the report lines for this stall: one for the stalled thread, and one for each of the first few threads
    /// that ran in the meantime.
    fn lines(&self) -> Vec<String> {
        let mut lines = vec![self.headline()];
        for (tid, sites) in self.meanwhile.iter().take(OTHER_THREADS_SHOWN_MAX) {
            let verb = if sites[0].is_in_code() { "runs" } else { "passes" };
            let shown_sites = &sites[..sites.len().min(SITES_SHOWN_MAX)];
            let ellipsis = if sites.len() > SITES_SHOWN_MAX { ", …" } else { "" };
            lines.push(format!("    meanwhile, thread {tid} {verb} {}{ellipsis}", format_sites(shown_sites)));
        }

        let omitted_threads = self.meanwhile.len().saturating_sub(OTHER_THREADS_SHOWN_MAX) as u64;
        if omitted_threads > 0 {
            lines.push(format!("    … and {}", counted(omitted_threads, "further thread")));
        }
        lines
    }

    /// Returns the report line that says which thread stalled, when, where and for how long.
    fn headline(&self) -> String {
        let Self { tid, thread, .. } = self;
        let machine = self.machine.as_ref().map(|name| format!(" on {name}")).unwrap_or_default();
        let lasting = format_duration(self.lasting_ns);
        let action = match &self.site {
            Site::Code { .. } => format!("stalls for {lasting} in {}", self.site.name()),
            Site::Bytecode => format!("stalls for {lasting} between two bytecodes of Python"),
            Site::GeneratedCode => format!("stalls for {lasting} in generated code"),
            Site::Start => format!("stalls for {lasting} at its start"),
            Site::Call(call) => format!("stalls for {lasting} after `{call}`"),
            Site::Exit => format!("stalls for {lasting} before its process exits"),
            Site::SpuriousWakeUp => "wakes up spuriously from a condition variable or a futex".to_owned(),
        };
        let until = match self.outlasted_ns {
            0 => String::new(),
            wait_ns => format!(", until another thread's wait of {} is over", format_duration(wait_ns)),
        };
        format!("  {:.6}s  thread {tid} of `{thread}`{machine} {action}{until}", self.at_ns as f64 / 1e9)
    }
}

impl From<cluster::Site> for Site {
    fn from(site: cluster::Site) -> Self {
        let file_name = |path: &str| display_line(&Path::new(path).file_name().unwrap_or_default().to_string_lossy());
        match site {
            cluster::Site::Code { function, line } => Self::Code {
                function: display_line(without_import_path(&function)),
                line: line.map(|(path, line)| (file_name(&path), line)),
            },
            cluster::Site::Bytecode => Self::Bytecode,
            cluster::Site::GeneratedCode => Self::GeneratedCode,
            cluster::Site::Start => Self::Start,
            cluster::Site::Call(call) => Self::Call(call.to_owned()),
            cluster::Site::Exit => Self::Exit,
            cluster::Site::SpuriousWakeUp => Self::SpuriousWakeUp,
        }
    }
}

impl Site {
    /// Whether the site is in the program's code, as opposed to at a system call.
    fn is_in_code(&self) -> bool {
        matches!(self, Self::Code { .. } | Self::Bytecode | Self::GeneratedCode)
    }

    /// Returns the words by which a report refers to the site, such as a function name with its file and line.
    fn name(&self) -> String {
        match self {
            Self::Code { function, line: Some((file, line)) } => format!("`{function}` at {file}:{line}"),
            Self::Code { function: name, line: None } | Self::Call(name) => format!("`{name}`"),
            Self::Bytecode => "Python code".to_owned(),
            Self::GeneratedCode => "generated code".to_owned(),
            Self::Start => "its first call".to_owned(),
            Self::Exit => "`exit_group`".to_owned(),
            Self::SpuriousWakeUp => "`futex`".to_owned(),
        }
    }
}

/// Joins the names of `sites` with commas. A site in the same function and file as the previous one is shown only by
/// its line number.
fn format_sites(sites: &[Site]) -> String {
    let mut names = Vec::new();
    let mut previous = None;
    for site in sites {
        if let Site::Code { function, line: Some((file, line)) } = site {
            let is_same_function = previous == Some((function, file));
            names.push(if is_same_function { line.to_string() } else { site.name() });
            previous = Some((function, file));
        } else {
            names.push(site.name());
            previous = None;
        }
    }
    names.join(", ")
}

/// Removes the import path from the name of a Go function: `go.etcd.io/etcd/wal.(*WAL).cut` becomes `wal.(*WAL).cut`.
/// Other names with a slash, such as C++'s `operator/`, are unchanged.
fn without_import_path(function: &str) -> &str {
    function.rsplit('/').next().filter(|last| last.contains('.')).unwrap_or(function)
}

/// Formats a duration in whole microseconds, rounded up, if it is below a millisecond, and in milliseconds otherwise.
fn format_duration(ns: u64) -> String {
    if ns < 1_000_000 { format!("{}us", ns.div_ceil(1000)) } else { format!("{:.1}ms", ns as f64 / 1e6) }
}
