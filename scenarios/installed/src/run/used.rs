//! The state of a failing run: its disks, and the files that it has used, under the names that its plan keeps.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::{Path, PathBuf},
};

use harness::{Plan, RunOptions, System as _, plan::Nanos, result::RunResult};
use machine::{HERE, disk::Image, kernel::delays::GROUPINGS};
use serde::{Deserialize, Serialize};

pub use super::core::Timing;
use super::{Job, Purpose, script, users, workloads::test, world::World};
use crate::spec::{Installed, SystemFile, container::Source, files, knobs};

/// The disks at the end of a run that failed.
#[derive(Serialize, Deserialize)]
pub struct State {
    /// The plan.
    pub plan: String,
    /// The disk of each machine.
    pub disks: BTreeMap<String, Image>,
    /// The node whose event has shown the violation. The event of a client names none.
    #[serde(default)]
    pub failed: Option<String>,
    /// A copy of the notes, for the released functions that get only an `Outcome`.
    #[serde(flatten, skip_deserializing)]
    pub notes: Notes,
}

/// The files and the effective steps of a failing run.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Notes {
    /// The names of the files that the run has used.
    pub used: Vec<String>,
    /// The names that programs saw in `/here`, as [`listing`] returns them.
    pub listing: Vec<String>,
    /// The positions of the steps that have had an effect.
    pub effective: Vec<usize>,
    /// For some positions, the node that the step has hit.
    pub targets: BTreeMap<usize, usize>,
    /// The same steps with their times, in the order in which they took effect.
    pub timings: Vec<Timing>,
    /// Whether a power loss has lost a write.
    pub has_lost_writes: bool,
    /// The system calls and the simulated time since the faults ended.
    pub recovery: (u64, u64),
    /// The kinds of lines that a passing run has compared, each after the name of its invariant.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub compared: Vec<(String, String)>,
    /// The function in which the program crashed, if that has failed the run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub function: Option<String>,
    /// The number of the delays of threads.
    pub delays: u64,
    pub longest_delay_ns: u64,
    /// The groups of those delays, as bits.
    pub groups_of_delays: [u64; GROUPINGS],
    pub stalls: super::stalls::Stalls,
    /// The power loss of a sweep that this run has repeated as an ordinary step.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub swept: Option<super::controls::sweeps::Moment>,
    /// The output of the test, if the system file has one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub test: Option<test::state::Notes>,
}

impl Notes {
    pub fn of(result: &RunResult) -> Self {
        result.notes.typed()
    }
}

/// The names of the files that the runs of a system use: those of a start without steps, and those that the system file
/// names for later, such as the scripts of admin commands, the files of operations and the other release.
pub fn of_system(system: &SystemFile) -> Vec<String> {
    let mut plan = Plan::<Installed>::new(Installed::swarm().name, 0, system.clone());
    plan.knobs.set(knobs::TIME, Nanos::millis(1));
    let list = |has_user| -> Option<Vec<String>> {
        let job = Job::new(&plan, Purpose::ListFiles, has_user, Some(Installed::RUN_TIMEOUT));
        job.ask(&plan, &RunOptions::default()).unwrap_or_else(|_| Some(Vec::new()))
    };
    // Comments may name any file.
    let lines =
        system.text.lines().map(|line| line.split(" #").next().unwrap_or(line)).filter(|line| !line.starts_with('#'));
    let words: BTreeSet<&str> = lines.flat_map(|line| line.split(|c: char| " \t'\"=;|&()".contains(c))).collect();
    let here = words.iter().map(|word| Path::new(HERE).join(word.trim_start_matches("./")));
    let released = system.paths.all().flat_map(|folder| words.iter().map(move |word| Path::new(folder).join(word)));
    let named = here.chain(released).filter_map(|path| path.into_os_string().into_string().ok());
    let is_own = |name: &String| name.starts_with(HERE) || system.paths.all().any(|folder| name.starts_with(folder));
    let named = named.filter(|name| is_own(name) && place(system, name).is_file());
    let table = system.operator.operations.as_ref();
    let inputs = table.and_then(|table| table.files(Path::new(&system.folder)).ok()).unwrap_or_default();
    let inputs = inputs.into_iter().filter_map(|name| Path::new(HERE).join(name).into_os_string().into_string().ok());
    list(false).or_else(|| list(true)).into_iter().flatten().chain(named).chain(inputs).collect()
}

/// Answers for [`of_system`] in the isolated process. `None` if the system refuses root.
pub fn inside(plan: &Plan<Installed>, job: &Job) -> Option<Vec<String>> {
    let options = RunOptions::default();
    let mounted = mounted(&plan.setup);
    let Ok(mut world) = job.world(plan, &options) else { return Some(mounted) };
    match script::play_faults(&mut world, job.props(&options)) {
        Err(super::Stop::Failed(failure)) if users::blame_root(&world, failure.clone()).check == users::NEEDS_USER => {
            None
        }
        _ => Some([of_run(&mut world, job), mounted].concat()),
    }
}

/// The names of the files that a run has used so far.
pub(super) fn of_run(world: &mut World<'_>, job: &Job) -> Vec<String> {
    let of_once = job.disks.values().flatten().flat_map(|kept| kept.used.clone());
    let copied = Vec::from_iter(world.workloads().flat_map(|workload| workload.used_files(world)));
    // The workload has those of a test in a shell, under names that also fit another host.
    let paths =
        if world.system().has_servers() || world.system().shell().is_none() { world.used_paths() } else { Vec::new() };
    files::grouped(paths.into_iter().chain(of_once).collect()).into_iter().chain(copied).collect()
}

/// The names of the files and directories that machines with an image mount. It looks at them, so it comes before the
/// run.
pub(super) fn mounted(system: &SystemFile) -> Vec<String> {
    let folder = Path::new(&system.folder);
    let logins = system.nodes.iter().map(|node| &node.login).chain([&system.client.login]);
    let name = |source: &Source| {
        let Source::Path(path) = source else { return None };
        let real = folder.join(path).canonicalize().ok()?;
        let name = Path::new(HERE).join(path);
        // A directory around the system file also has the results of Reenact, so `paths` names its used files.
        let name = if real.is_dir() { name.join("**") } else { name };
        let name: PathBuf = name.components().collect();
        (!folder.canonicalize().ok()?.starts_with(real)).then(|| name.into_os_string().into_string().ok())?
    };
    logins.flat_map(|login| &login.container).flat_map(|own| &own.mounts).filter_map(|it| name(&it.source)).collect()
}

/// The names that programs see in `/here`.
pub fn listing(system: &SystemFile) -> Vec<String> {
    system.here().iter().filter_map(|path| Some(path.file_name()?.to_string_lossy().into_owned())).collect()
}

/// The place of a name on this host.
pub fn place(system: &SystemFile, name: &str) -> PathBuf {
    if let Some((home, inside)) = std::env::home_dir().zip(Path::new(name).strip_prefix(files::HOME).ok()) {
        return home.join(inside);
    }
    Path::new(name).strip_prefix(HERE).map_or(name.into(), |inside| Path::new(&system.folder).join(inside))
}
