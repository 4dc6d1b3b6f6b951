//! The data that a failing run leaves for later commands, and the list of host files that runs use.
//!
//! [`RunNotes`] help to shrink and explain a failure, and [`FailureState`] holds its disks. A saved plan records the
//! files that its run used. It refers to them by *names* that also work on another host: a project file is named by its
//! path below `/here`, and [`host_path`] maps a name back to this host.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::{Path, PathBuf},
};

use harness::{Outcome, Plan, RunOptions, System as _, plan::Nanos, pool::auxiliary_runs};
use machine::{HERE, disk::Image, kernel::delays::GROUPINGS};
use serde::{Deserialize, Serialize};

pub use super::state::StepTiming;
use super::{
    Job, Purpose, controls::sweeps, phases, stalls::Stalls, state::Stop, users, workloads::test, world::World,
};
use crate::spec::{Installed, SystemFile, container::MountSource, knobs, project_files};

/// The machines' disks at the end of a failing run. It is saved as JSON, so that the `open` command can show them.
#[derive(Serialize, Deserialize)]
pub struct FailureState {
    /// The text of the plan that failed.
    pub plan: String,
    /// The disk of each node, by its name.
    pub disks: BTreeMap<String, Image>,
    /// The name of the node whose event revealed the violation. `None` if a client's event revealed it.
    #[serde(default)]
    pub failed: Option<String>,
}

/// The details of a failing run that later commands need to shrink the plan, explain the failure and save it as a
/// regression test. They travel as JSON in [`Outcome::notes`]. A passing run sets only a few.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub struct RunNotes {
    /// The host-independent names of the host files that the run used.
    pub used: Vec<String>,
    /// The names of the project's files whose modification times the user's test saw.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub timed: Vec<String>,
    /// The names of the entries that programs saw in `/here`, as [`project_listing`] returns them.
    pub listing: Vec<String>,
    /// The positions of the steps that took effect, in ascending order.
    pub effective: Vec<usize>,
    /// Maps the position of each step that targets a node to the node that it hit.
    pub targets: BTreeMap<usize, usize>,
    /// The steps that took effect, with their times, in the order in which they did so.
    pub timings: Vec<StepTiming>,
    /// Whether all processes counted their jumps, which the saved plan must then say.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub counts_all_jumps: bool,
    /// Whether any power loss in the run discarded an unsynced write.
    pub has_lost_writes: bool,
    /// The number of system calls, and the simulated nanoseconds, from the end of the faults to the end of the run.
    pub recovery: (u64, u64),
    /// For a passing run: which kinds of output lines it compared before and after faults, as pairs of an invariant's
    /// name and a kind of line. A later pass of a saved plan must compare the kind that failed.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub compared: Vec<(String, String)>,
    /// The function in which a program crashed, if that crash is the run's failure.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub function: Option<String>,
    /// The number of times that the simulator delayed or stalled a thread.
    pub delays: u64,
    /// The length of the longest thread delay or stall.
    pub longest_delay_ns: u64,
    /// Whether no main thread read a clock, slept or set a timeout.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub ignores_time: bool,
    /// For each way of grouping thread delays and stalls, a bit mask of the groups in which at least one occurred.
    /// `shrink` disables these groups to find the delays that matter.
    pub groups_of_delays: [u64; GROUPINGS],
    /// The simulated times at which the cases of a standalone test started, also for a passing run.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub case_starts_ns: Vec<u64>,
    /// Where the threads stalled, for the failure report.
    pub stalls: Stalls,
    /// Set if this run confirmed a failure that a `sweep` step found: the power loss that it repeated as an ordinary
    /// step.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub swept: Option<sweeps::SweptPowerLoss>,
    /// The output of the user's own test, if the system file has one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub test: Option<test::state::TestNotes>,
}

impl RunNotes {
    /// Parses the notes in `result`. If it has none, all fields have their default values.
    pub fn from_result(result: &Outcome) -> Self {
        result.notes.typed()
    }
}

/// Returns the names of the host files that runs of `system` use, without needing a particular plan.
///
/// It starts the system once and lists the files that it uses. It then adds those that only later steps would use: the
/// files that the system file mentions, such as admin scripts and the programs of the other release, and the files
/// with operations.
pub fn files_used_by_system(system: &SystemFile) -> Vec<String> {
    let operations = operation_files(system);

    let mut plan = Plan::<Installed>::new(Installed::swarm().name, 0, system.clone());
    plan.knobs.set(knobs::TIME, Nanos::millis(1));
    let used_at_start = |as_ordinary_user| -> Option<Vec<String>> {
        let job = Job::new(&plan, Purpose::ListFiles, as_ordinary_user, Some(auxiliary_runs::limit::<Installed>()));
        job.run_isolated(&plan, &RunOptions::default()).unwrap_or_else(|_| Some(Vec::new()))
    };
    let mut names = used_at_start(false).or_else(|| used_at_start(true)).unwrap_or_default();
    names.extend(mentioned_files(system));
    names.extend(operations);
    names
}

/// Returns the names of the existing files that the system file mentions: those in the project, or in the directory of
/// a release under test, whose path is a word in its text.
fn mentioned_files(system: &SystemFile) -> Vec<String> {
    // Skip comments, because they may mention any file.
    let lines =
        system.text.lines().map(|line| line.split(" #").next().unwrap_or(line)).filter(|line| !line.starts_with('#'));
    let words: BTreeSet<&str> = lines.flat_map(|line| line.split(|c: char| " \t'\"=;|&()".contains(c))).collect();

    let in_project = words.iter().map(|word| Path::new(HERE).join(word.trim_start_matches("./")));
    let in_releases =
        system.paths.directories().flat_map(|directory| words.iter().map(move |word| Path::new(directory).join(word)));
    let candidates = in_project.chain(in_releases).filter_map(into_utf8);

    // If a word is an absolute path, `join` returns it unchanged, so it may lie anywhere.
    let is_in_project_or_release = |name: &String| {
        name.starts_with(HERE) || system.paths.directories().any(|directory| name.starts_with(directory))
    };
    candidates.filter(|name| is_in_project_or_release(name) && host_path(system, name).is_file()).collect()
}

/// Returns the names of the files from which `[workload.operations]` reads its operations.
fn operation_files(system: &SystemFile) -> Vec<String> {
    let Some(table) = &system.operator.operations else { return Vec::new() };
    let relative_paths = table.files(Path::new(&system.directory)).unwrap_or_default();
    relative_paths.into_iter().filter_map(|path| into_utf8(Path::new(HERE).join(path))).collect()
}

/// Converts a path to a string, or returns `None` if it is not valid UTF-8.
fn into_utf8(path: PathBuf) -> Option<String> {
    path.into_os_string().into_string().ok()
}

/// Starts the system in this isolated process, and returns the names of the host files that it used, even if the start
/// fails. Returns `None` if the programs seem to refuse root, so that the caller retries as an ordinary user.
pub fn list_files_inside(plan: &Plan<Installed>, job: &Job) -> Option<Vec<String>> {
    let options = RunOptions::default();
    let mounted = mounted_files(&plan.setup);
    let Ok(mut world) = job.create_world(plan, &options) else { return Some(mounted) };

    if let Err(Stop::Failed(failure)) = phases::run_through_fault_phase(&mut world, job.script_inputs(&options))
        && users::flag_root_refusal(&world, failure.clone()).check == users::NEEDS_USER
    {
        return None;
    }
    Some([files_used_by_run(&mut world, job), mounted].concat())
}

/// Returns the names of the host files that the run's programs, its `once` commands and its workloads have used so far.
/// Several modules in one directory are collapsed into a single pattern.
pub(super) fn files_used_by_run(world: &mut World<'_>, job: &Job) -> Vec<String> {
    let used_by_once = job.disks.values().flatten().flat_map(|disk| disk.used.clone());
    let used_by_workloads: Vec<String> = world.workloads().flat_map(|workload| workload.used_files(world)).collect();
    // For a standalone test that runs in the user's shell environment, the workload already lists these files, under
    // names that also work on another host.
    let is_shell_test = !world.system().has_servers() && world.system().shell().is_some();
    let used_by_programs = if is_shell_test { Vec::new() } else { world.used_paths() };

    let mut names = project_files::collapse_to_globs(used_by_programs.into_iter().chain(used_by_once).collect());
    names.extend(used_by_workloads);
    names
}

/// Returns the names of the host files and directories that are mounted into the system's containers. A directory's
/// name ends in `/**`.
///
/// This looks at the host's file system, so in an isolated process it must be called before the machines are created.
pub(super) fn mounted_files(system: &SystemFile) -> Vec<String> {
    let logins = system.nodes.iter().map(|node| &node.login).chain([&system.client.login]);
    let mounts = logins.flat_map(|login| &login.container).flat_map(|container| &container.mounts);
    // The hash of a secret file would let a reader of the plan test guesses.
    let mounts = mounts.filter(|mount| !mount.target.starts_with(crate::spec::secrets::SECRETS_DIRECTORY));
    mounts.filter_map(|mount| mount_name(Path::new(&system.directory), &mount.source)).collect()
}

/// Returns the name under which a plan records a container mount. Returns `None` if the source is not an existing host
/// path, or if it contains the `project` directory.
fn mount_name(project: &Path, source: &MountSource) -> Option<String> {
    let MountSource::Path(path) = source else { return None };
    let real_path = project.join(path).canonicalize().ok()?;
    let mut name = Path::new(HERE).join(path);
    if real_path.is_dir() {
        name.push("**");
    }
    // A directory that contains the system file also contains Reenact's results. So only the files that programs use in
    // it are recorded, and not the whole mount.
    if project.canonicalize().ok()?.starts_with(real_path) {
        return None;
    }
    // Collecting the components removes `.` and repeated slashes.
    into_utf8(name.components().collect())
}

/// Returns the file names of the entries in the system file's directory that programs see in `/here`.
pub fn project_listing(system: &SystemFile) -> Vec<String> {
    system.project_entries().iter().filter_map(|path| Some(path.file_name()?.to_string_lossy().into_owned())).collect()
}

/// Converts the name under which a plan records a file to the file's path on this host. It replaces the placeholder for
/// the home directory, and replaces `/here` with the system file's directory.
pub fn host_path(system: &SystemFile, name: &str) -> PathBuf {
    let name = Path::new(name);
    if let Some(home) = std::env::home_dir()
        && let Ok(relative) = name.strip_prefix(project_files::HOME_PLACEHOLDER)
    {
        return home.join(relative);
    }
    if let Ok(relative) = name.strip_prefix(Path::new(HERE).join(project_files::OUTPUT_DIRECTORY)) {
        return project_files::target_directory(&system.text, Path::new(&system.directory)).join(relative);
    }
    match name.strip_prefix(HERE) {
        Ok(relative) => Path::new(&system.directory).join(relative),
        Err(_) => name.to_owned(),
    }
}
