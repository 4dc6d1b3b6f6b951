//! Says where the threads of a failing run have stalled, and what the others did meanwhile.

use std::path::Path;

use harness::cli::output::counted;
use machine::cluster;
use serde::{Deserialize, Serialize};

use super::world::World;
use crate::last_words::shown;

/// More stalls than these tell a reader nothing, and describing them takes time.
const DESCRIBED_MAX: u64 = 12;

/// The most threads that a stall names, and the most points for each.
const OTHERS_MAX: usize = 3;
const POINTS_MAX: usize = 6;

/// The stalls of a run.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Stalls {
    count: u64,
    /// All of them, or none if there are too many.
    described: Vec<Stall>,
}

#[derive(Serialize, Deserialize)]
struct Stall {
    /// The time since the steps began.
    at_ns: u64,
    lasting_ns: u64,
    /// The length of another thread's timed wait that it has outlasted, or zero.
    outlasted_ns: u64,
    /// The name of the machine, if the system has servers.
    machine: Option<String>,
    tid: u32,
    thread: String,
    site: Site,
    /// The other threads that have run meanwhile, each with the points that it has passed.
    meanwhile: Vec<(u32, Vec<Site>)>,
}

/// See [`cluster::Site`].
#[derive(PartialEq, Serialize, Deserialize)]
enum Site {
    Code { function: String, line: Option<(String, u32)> },
    Bytecode,
    Start,
    Call(String),
    Exit,
    SpuriousWakeUp,
}

/// Returns the stalls of a run that has ended.
pub(super) fn describe(world: &mut World<'_>) -> Stalls {
    let count = world.cluster().stall_totals().count;
    let all = if count <= DESCRIBED_MAX { world.cluster().stalls() } else { Vec::new() };
    let describe = |stall: cluster::Stall| Stall {
        at_ns: stall.at_ns.saturating_sub(world.core().began_ns()),
        lasting_ns: stall.lasting_ns,
        outlasted_ns: stall.outlasted_ns,
        machine: world.system().has_servers().then(|| world.name(stall.host as usize)),
        tid: stall.tid,
        thread: shown(&stall.thread),
        site: Site::of(stall.site),
        meanwhile: by_thread(stall.meanwhile),
    };
    Stalls { count, described: all.into_iter().map(describe).collect() }
}

fn by_thread(points: Vec<(u32, cluster::Site)>) -> Vec<(u32, Vec<Site>)> {
    let mut all: Vec<(u32, Vec<Site>)> = Vec::new();
    for (tid, site) in points.into_iter().map(|(tid, site)| (tid, Site::of(site))) {
        match all.iter_mut().find(|(known, _)| *known == tid) {
            Some((_, sites)) => sites.extend((!sites.contains(&site)).then_some(site)),
            None => all.push((tid, vec![site])),
        }
    }
    // The code of the program says more than its calls, of which runtimes make many.
    let is_code = |site: &Site| matches!(site, Site::Code { .. } | Site::Bytecode);
    if all.iter().any(|(_, sites)| sites.iter().any(is_code)) {
        all.iter_mut().for_each(|(_, sites)| sites.retain(is_code));
        all.retain(|(_, sites)| !sites.is_empty());
    }
    all
}

impl Stalls {
    /// Returns the lines for a report. Beside the steps of a plan, many stalls are no likely cause, and get no line.
    pub fn lines(&self, has_steps: bool) -> Vec<String> {
        match self.count {
            0 => Vec::new(),
            _ if self.described.is_empty() && has_steps => Vec::new(),
            count if self.described.is_empty() => {
                vec![format!("threads stall {count} times; `shrink` leaves out the stalls that do not matter")]
            }
            _ => ["the stalls of threads:".to_owned()]
                .into_iter()
                .chain(self.described.iter().flat_map(Stall::lines))
                .collect(),
        }
    }
}

impl Stall {
    fn lines(&self) -> Vec<String> {
        let Self { tid, thread, .. } = self;
        let machine = self.machine.as_ref().map(|name| format!(" on {name}")).unwrap_or_default();
        let lasting = length(self.lasting_ns);
        let what = match &self.site {
            Site::Code { .. } => format!("stalls for {lasting} in {}", self.site.name()),
            Site::Bytecode => format!("stalls for {lasting} between two bytecodes of Python"),
            Site::Start => format!("stalls for {lasting} at its start"),
            Site::Call(call) => format!("stalls for {lasting} after `{call}`"),
            Site::Exit => format!("stalls for {lasting} before its process exits"),
            Site::SpuriousWakeUp => "wakes up spuriously from a condition variable or a futex".to_owned(),
        };
        let until = match self.outlasted_ns {
            0 => String::new(),
            ns => format!(", until another thread's wait of {} is over", length(ns)),
        };
        let first = format!("  {:.6}s  thread {tid} of `{thread}`{machine} {what}{until}", self.at_ns as f64 / 1e9);
        let other = |(tid, sites): &(u32, Vec<Site>)| {
            let verb = if matches!(sites[0], Site::Code { .. } | Site::Bytecode) { "runs" } else { "passes" };
            let more = if sites.len() > POINTS_MAX { ", …" } else { "" };
            format!("    meanwhile, thread {tid} {verb} {}{more}", listed(&sites[..sites.len().min(POINTS_MAX)]))
        };
        let further = self.meanwhile.len().saturating_sub(OTHERS_MAX) as u64;
        let further = (further > 0).then(|| format!("    … and {}", counted(further, "further thread")));
        [first].into_iter().chain(self.meanwhile.iter().take(OTHERS_MAX).map(other)).chain(further).collect()
    }
}

impl Site {
    fn of(site: cluster::Site) -> Self {
        let name = |file: &str| shown(&Path::new(file).file_name().unwrap_or_default().to_string_lossy());
        match site {
            cluster::Site::Code { function, line } => Self::Code {
                function: shown(without_import_path(&function)),
                line: line.map(|(file, line)| (name(&file), line)),
            },
            cluster::Site::Bytecode => Self::Bytecode,
            cluster::Site::Start => Self::Start,
            cluster::Site::Call(call) => Self::Call(call.to_owned()),
            cluster::Site::Exit => Self::Exit,
            cluster::Site::SpuriousWakeUp => Self::SpuriousWakeUp,
        }
    }

    fn name(&self) -> String {
        match self {
            Self::Code { function, line: Some((file, line)) } => format!("`{function}` at {file}:{line}"),
            Self::Code { function: name, line: None } | Self::Call(name) => format!("`{name}`"),
            Self::Bytecode => "Python code".to_owned(),
            Self::Start => "its first call".to_owned(),
            Self::Exit => "`exit_group`".to_owned(),
            Self::SpuriousWakeUp => "`futex`".to_owned(),
        }
    }
}

/// Lists points. A further line of the same function needs only its number.
fn listed(sites: &[Site]) -> String {
    let name = |(position, site): (usize, &Site)| match (site, position.checked_sub(1).map(|before| &sites[before])) {
        (
            Site::Code { function, line: Some((file, line)) },
            Some(Site::Code { function: last, line: Some((last_file, _)) }),
        ) if (function, file) == (last, last_file) => line.to_string(),
        _ => site.name(),
    };
    Vec::from_iter(sites.iter().enumerate().map(name)).join(", ")
}

/// Returns `wal.(*WAL).cut` for `go.etcd.io/etcd/wal.(*WAL).cut`. `operator/` of C++ stays as it is.
fn without_import_path(function: &str) -> &str {
    function.rsplit('/').next().filter(|last| last.contains('.')).unwrap_or(function)
}

fn length(ns: u64) -> String {
    if ns < 1_000_000 { format!("{}us", ns.div_ceil(1000)) } else { format!("{:.1}ms", ns as f64 / 1e6) }
}
