//! The key `once`: a command whose files are the first ones of a machine in every run.
//!
//! It runs on a machine of its own with a fixed seed, and sees nothing of the plan. So every process that makes the
//! disk gets the same one, and keeps it for all of its runs.

use std::{
    collections::{BTreeMap, btree_map::Entry},
    sync::{Arc, Mutex, PoisonError},
    time::{Duration, Instant},
};

use harness::{Plan, RunOptions, System as _, isolated::Request};
use machine::{
    BootOptions, Program,
    cluster::{Cluster, Happened, HostId},
    disk::Image,
};

use super::{
    Job, Purpose,
    core::{Reply, Stop, fail},
    parts::{
        assertions, commands,
        disks::{Disks, Kept},
    },
    script::SETUP_MAX,
    world::World,
};
use crate::{
    last_words,
    spec::{Installed, machines::Machines, settings::Settings},
};

/// Everything that a disk depends on: the folder, the user, the command, its variables, and the container as text.
type Recipe = (String, u32, Vec<String>, Vec<(String, String)>, String);

/// The disks of a plan. It makes those that this process does not have yet, each within `limit`.
pub fn disks(plan: &Plan<Installed>, settings: &Settings, has_user: bool, limit: Option<Duration>) -> Disks {
    static KNOWN: Mutex<BTreeMap<Recipe, Kept>> = Mutex::new(BTreeMap::new());
    let mut known = KNOWN.lock().unwrap_or_else(PoisonError::into_inner);
    let disk = |node: usize| {
        let Program { arguments, environment, .. } = commands::once(settings, node)?;
        let user = if has_user { super::users::USER } else { settings.nodes[node].login.user };
        let job = Job {
            purpose: Purpose::Keep { node, user },
            limit,
            has_user,
            disks: Disks::new(),
            visit: None,
            counts: <_>::default(),
        };
        let make = || -> Reply<Kept> {
            let (told, bytes): (Reply<_>, _) =
                machine::ask_with(&Request::new(plan, &RunOptions::default(), job), &[], &[])?;
            let (used, notes) = told?;
            Ok(Kept { length: bytes.len(), bytes: Arc::new(bytes), used, notes })
        };
        let container = settings.nodes[node].login.container.as_ref();
        let container = container.map_or_else(String::new, |own| format!("{node} {own:?} {:?}", settings.digests));
        let disk = match known.entry((plan.setup.folder.clone(), user, arguments, environment, container)) {
            Entry::Occupied(entry) => Ok(entry.get().clone()),
            Entry::Vacant(entry) => make().map(|kept| entry.insert(kept).clone()),
        };
        Some((settings.nodes[node].kind.clone(), disk))
    };
    let is_first = |node: &usize| *node == 0 || settings.nodes[*node - 1].kind != settings.nodes[*node].kind;
    (0..settings.nodes.len()).filter(is_first).filter_map(disk).collect()
}

/// The bytes that a request with these disks must have behind it.
pub fn bytes(disks: &Disks) -> Vec<&[u8]> {
    disks.values().flatten().map(|kept| &kept.bytes[..]).collect()
}

/// Reads them in the isolated process.
pub fn receive(disks: &mut Disks) {
    for kept in disks.values_mut().flatten() {
        kept.bytes = Arc::new(machine::attached(kept.length).unwrap_or_default());
    }
}

/// Runs the command of a node in this isolated process, and answers with its disk.
pub fn answer(plan: &Plan<Installed>, node: usize, user: u32, limit: Option<Duration>) -> ! {
    let (told, bytes) = match make(plan, node, user, limit.unwrap_or(Installed::RUN_TIMEOUT)) {
        Ok((told, image)) => (Ok(told), image.to_bytes()),
        Err(stop) => (Err(stop.to_string()), Vec::new()),
    };
    machine::answer_with(&serde_json::to_string(&told).expect("paths and texts are plain data"), &bytes)
}

/// Returns the used files and the lines of SDKs, then the disk.
fn make(plan: &Plan<Installed>, node: usize, user: u32, limit: Duration) -> Result<([Vec<String>; 2], Image), Stop> {
    let settings = plan.setup.settings();
    let mut program = commands::once(&settings, node).expect("the node has the key");
    if settings.nodes[node].login.container.is_some() {
        return make_in_image(plan, &settings, (node, &program), limit);
    }
    program.environment.splice(..0, assertions::variables());
    let mut cluster = Cluster::new(BootOptions::default(), &plan.setup.here())?;
    cluster.limits.deadline = Instant::now().checked_add(limit);
    cluster.limits.space = Some(settings.disk_space.0);
    let (host, mut notes) = (cluster.host("once")?, Vec::new());
    assertions::make_files()
        .or_else(|error| fail("files", format!("cannot make the files for assertions: {error}")))?;
    for (program, user) in [(Program::shell(&format!("chown {user}:{user} ."), ""), 0), (program, user)] {
        finish(&mut cluster, host, &program, user, &mut notes)?.or_else(|why| fail("node-setup", why))?;
    }
    cluster.kill(host);
    notes.extend(cluster.take_notes().into_iter().map(|note| note.line));
    let used = cluster.used_files().into_iter().filter_map(|path| path.into_os_string().into_string().ok());
    Ok(([used.collect(), notes], cluster.image(host)))
}

/// The same for a node with an image. Its disk has its root and its volumes, so it needs the machines of a run.
fn make_in_image(
    plan: &Plan<Installed>,
    settings: &Settings,
    (node, program): (usize, &Program),
    limit: Duration,
) -> Result<([Vec<String>; 2], Image), Stop> {
    let plan = Plan::<Installed>::new(&plan.scenario, 0, plan.setup.clone());
    let mut world = World::new(Machines::new(&plan, settings), &RunOptions::default())?;
    world.core.cluster.limits.deadline = Instant::now().checked_add(limit);
    assertions::make_files()
        .or_else(|error| fail("files", format!("cannot make the files for assertions: {error}")))?;
    world.ask(node, program, SETUP_MAX)?.or_else(|why| fail("node-setup", why))?;
    world.core.cluster.kill(node as HostId);
    Ok((Default::default(), world.core.cluster.image(node as HostId)))
}

/// Runs a program to its end.
fn finish(
    cluster: &mut Cluster,
    host: HostId,
    program: &Program,
    user: u32,
    notes: &mut Vec<String>,
) -> Result<Reply<()>, Stop> {
    let (until_ns, mut output) = (cluster.now_ns() + SETUP_MAX.0, String::new());
    let id = cluster.start_as(host, program, user)?;
    while cluster.now_ns() < until_ns {
        cluster.go_on(until_ns)?;
        drop(cluster.take_deaths());
        notes.extend(cluster.take_notes().into_iter().map(|note| note.line));
        for event in cluster.take_events().into_iter().filter(|event| event.program == id) {
            match event.what {
                Happened::Printed(text) | Happened::Complained(text) => output += &text,
                Happened::Ended(status) if status.success() => return Ok(Ok(())),
                Happened::Ended(status) => return Ok(Err(format!("{status}; {}", last_words::of_output(&output)))),
                Happened::Missed(_) => {}
            }
        }
    }
    Ok(Err(format!("it did not end within {SETUP_MAX}; {}", last_words::of_output(&output))))
}
