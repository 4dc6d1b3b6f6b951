//! The key `once`: a command whose files are the first ones of a machine in every run.
//!
//! It runs with a fixed seed, in a process that gets only a [`Recipe`] and no plan. So equal recipes give equal disks,
//! whichever plan has needed one first, and a process keeps each disk for all of its runs. Other processes find it in
//! the cache.

use std::{
    collections::{BTreeMap, btree_map::Entry},
    path::PathBuf,
    sync::{Arc, Mutex, PoisonError},
    time::{Duration, Instant},
};

use harness::{
    Plan, RunOptions, System as _,
    plan::{Vocabulary, vocabulary::HAND_WRITTEN},
};
use machine::{
    BootOptions, Program,
    cluster::{Cluster, Happened, HostId},
    disk::Image,
};
use serde::{Deserialize, Serialize};

use super::{
    Work,
    cache::{self, Computed, Question},
    core::{CommandError, OutputTail, RunError, Stop, fail},
    parts::{
        assertions, commands,
        disks::{Disks, Kept},
    },
    script::SETUP_MAX,
    world::{World, workload::States},
};
use crate::spec::{Installed, SystemFile, kernel, machines::Machines, secrets, settings::Variables};

/// Everything that a disk depends on, besides the files of the host. It has the values of secret variables.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
struct Recipe {
    /// The arguments of the shell.
    arguments: Vec<String>,
    environment: Variables,
    machine: Machine,
}

/// The machine on which the command runs.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
enum Machine {
    /// The only machine of a cluster, with a limit for the bytes of all files.
    Alone { user: u32, disk_space: u64, kernel: u32, has_epoll_wakes: bool, date_ns: u64 },
    /// A node with an image. It sees the names of the other machines and shares volumes with them, so it needs the
    /// whole system, which is that of a plan without steps.
    InImage { plan: String, node: usize },
}

/// The request for a disk.
#[derive(Serialize, Deserialize)]
pub struct Order {
    recipe: Recipe,
    /// The files that programs see in `/here`.
    here: Vec<PathBuf>,
    /// The real time that the command may take.
    limit: Duration,
}

/// The used files of the host, and the lines that the command has sent through an SDK.
type Usage = (Vec<PathBuf>, Vec<String>);

/// The result of the command `once`: the files of the host that it has used, the lines that it has sent through an SDK,
/// and its disk.
type Made = (Computed<Usage>, Image);

/// Returns the disks of `once` for a plan. It prepares those that neither this process nor the cache has, each within
/// `limit`.
pub fn disks(plan: &Plan<Installed>, has_user: bool, limit: Option<Duration>) -> Disks {
    if plan.setup.nodes.iter().all(|node| node.once.is_none()) {
        return Disks::new();
    }
    let system = secrets::revealed(&plan.setup).unwrap_or_else(|_| plan.setup.clone());
    let system = super::users::system_of_run(system, has_user);
    let disk = |node: usize| {
        let Program { arguments, environment, .. } = commands::once(&system, node)?;
        let login = &system.nodes[node].login;
        let knobs = kernel::of_once(&plan.knobs);
        let (system, machine) = if login.container.is_some() {
            // The command gets the variables of `choices` only through its own, so all their values share a disk.
            let plan = Plan { knobs, ..Plan::<Installed>::new(HAND_WRITTEN, 0, system.with_only_counts()) };
            let machine = Machine::InImage { plan: plan.to_string(), node };
            (plan.setup, machine)
        } else {
            let machine = Machine::Alone {
                user: login.user,
                disk_space: system.limits.disk_space.0,
                kernel: kernel::version(&knobs),
                has_epoll_wakes: kernel::has_epoll_wakes(&knobs),
                date_ns: if kernel::once_has_date(&knobs) { system.date_ns } else { 0 },
            };
            (system.clone(), machine)
        };
        let recipe = Recipe { arguments, environment, machine };
        Some((system.nodes[node].kind.clone(), disk(&system, recipe, limit.unwrap_or(Installed::RUN_TIMEOUT))))
    };
    let is_first = |node: &usize| *node == 0 || system.nodes[*node - 1].kind != system.nodes[*node].kind;
    (0..system.nodes.len()).filter(is_first).filter_map(disk).collect()
}

fn disk(system: &SystemFile, recipe: Recipe, limit: Duration) -> Result<Kept, RunError> {
    static KNOWN: Mutex<BTreeMap<(Recipe, Vec<PathBuf>), Kept>> = Mutex::new(BTreeMap::new());
    let mut known = KNOWN.lock().unwrap_or_else(PoisonError::into_inner);
    let entry = match known.entry((recipe, system.here())) {
        Entry::Occupied(entry) => return Ok(entry.get().clone()),
        Entry::Vacant(entry) => entry,
    };
    let (recipe, here) = entry.key();
    let work = &Work::Once(Order { recipe: recipe.clone(), here: here.clone(), limit });
    let (told, bytes): (Result<Usage, RunError>, _) =
        Question { system, here, work, attached: &[], limit }.answer(recipe)?;
    let (used, notes) = told?;
    Ok(entry.insert(Kept { length: bytes.len(), bytes: Arc::new(bytes), used, notes }).clone())
}

/// Returns the bytes of these disks, which follow a request to the isolated process.
pub fn bytes(disks: &Disks) -> Vec<&[u8]> {
    disks.values().flatten().map(|kept| &kept.bytes[..]).collect()
}

/// Reads the bytes of the disks, which follow the request, in the isolated process.
pub fn receive(disks: &mut Disks) {
    for kept in disks.values_mut().flatten() {
        kept.bytes = Arc::new(machine::attached(kept.length).unwrap_or_default());
    }
}

/// Runs the command in this isolated process, and answers with its disk.
pub fn answer(order: Order) -> ! {
    let (told, bytes) = match make(order) {
        Ok((Computed { value, inputs }, image)) => (Computed { value: Ok(value), inputs }, image.to_bytes()),
        Err(stop) => (Computed { value: Err(RunError::from(stop)), inputs: None }, Vec::new()),
    };
    machine::answer_with(&serde_json::to_string(&told).expect("paths and texts are plain data"), &bytes)
}

fn make(Order { recipe, here, limit }: Order) -> Result<Made, Stop> {
    let Recipe { arguments, environment, machine } = recipe;
    let mut program = Program { arguments, environment, ..Program::shell("", "") };
    let (mut cluster, user) = match machine {
        Machine::Alone { user, disk_space, kernel, has_epoll_wakes, date_ns } => {
            let mut cluster = Cluster::new(BootOptions::default(), &here)?;
            cluster.limits.space = Some(disk_space);
            cluster.set_kernel_version(kernel);
            cluster.set_date(date_ns);
            if has_epoll_wakes {
                cluster.wake_at_epoll_ctl();
            }
            (cluster, user)
        }
        Machine::InImage { plan, node } => return make_in_image(&plan, node, &program, limit),
    };
    program.environment.splice(..0, assertions::variables());
    let host = cluster.host("once")?;
    let mut notes = Vec::new();
    prepare(&mut cluster, limit)?;
    for (program, user) in [(Program::shell(&format!("chown {user}:{user} ."), ""), 0), (program, user)] {
        finish(&mut cluster, host, &program, user, &mut notes)?;
    }
    cluster.kill(host);
    notes.extend(cluster.take_notes().into_iter().map(|note| note.line));
    let used = cluster.used_files().into_iter().filter(|path| path.to_str().is_some()).collect();
    Ok((Computed { value: (used, notes), inputs: cluster.inputs() }, cluster.image(host)))
}

/// Runs the command `once` of a node with an image, and returns its disk. That disk has the node's root and its
/// volumes, so the command needs the machines of a run.
fn make_in_image(plan: &str, node: usize, program: &Program, limit: Duration) -> Result<Made, Stop> {
    let plan = Plan::<Installed>::parse(plan, &Vocabulary::of::<Installed>());
    let plan = plan.or_else(|error| fail("plan", error.to_string()))?;
    let mut world = World::new(Machines::new(&plan), &RunOptions::default(), States::default())?;
    prepare(world.cluster(), limit)?;
    world.ask(node, program, SETUP_MAX)?.or_else(|why| fail("node-setup", why.to_string()))?;
    let used = world.used_paths().into_iter().filter(|path| path.to_str().is_some()).collect();
    let cluster = world.cluster();
    cluster.kill(node as HostId);
    Ok((Computed { value: (used, Vec::new()), inputs: cluster.inputs() }, cluster.image(node as HostId)))
}

fn prepare(cluster: &mut Cluster, limit: Duration) -> Result<(), Stop> {
    cluster.limits.deadline = Instant::now().checked_add(limit);
    cache::note_inputs(cluster);
    assertions::make_files().or_else(|error| fail("files", format!("cannot make the files for assertions: {error}")))
}

/// Runs a program to its end. Stops the run if the program fails.
fn finish(
    cluster: &mut Cluster,
    host: HostId,
    program: &Program,
    user: u32,
    notes: &mut Vec<String>,
) -> Result<(), Stop> {
    let until_ns = cluster.now_ns() + SETUP_MAX.0;
    let mut output = String::new();
    let id = cluster.start_as(host, program, user)?;
    while cluster.now_ns() < until_ns {
        cluster.go_on(until_ns)?;
        drop(cluster.take_deaths());
        notes.extend(cluster.take_notes().into_iter().map(|note| note.line));
        for event in cluster.take_events().into_iter().filter(|event| event.program == id) {
            match event.what {
                Happened::Printed(text) | Happened::Complained(text) => output += &text,
                Happened::Ended(status) if status.success() => return Ok(()),
                Happened::Ended(status) => {
                    return fail("node-setup", format!("{status}; {}", OutputTail::new(&output)));
                }
                Happened::Missed(_) => {}
            }
        }
    }
    fail("node-setup", CommandError::TimedOut { limit: SETUP_MAX, output: OutputTail::new(&output) }.to_string())
}
