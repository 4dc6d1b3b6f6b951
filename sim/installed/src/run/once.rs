//! Runs a node's `once` command, such as `initdb`. The files that it leaves are the node's initial disk in every run.
//!
//! The command runs with a fixed seed, in an isolated process that receives only a [`Recipe`] and not the plan. Equal
//! recipes therefore produce equal disks, no matter which plan needed one first. Each process keeps the disks
//! for all of its runs, and other processes load them from the cache.
//!
//! The command runs as the node's user. It gets only the node's `env`, the `--path` directory and the variables of the
//! Antithesis SDKs.

use std::{
    collections::{BTreeMap, btree_map::Entry},
    path::PathBuf,
    sync::{Mutex, PoisonError},
    time::{Duration, Instant},
};

use harness::{
    Plan, RunOptions,
    plan::{Vocabulary, vocabulary::HAND_WRITTEN},
    pool::auxiliary_runs,
};
use machine::{
    Attachment, BootOptions, Program,
    cluster::{Cluster, Happened, HostId},
    disk::{Disk, Image},
};
use serde::{Deserialize, Serialize};

use super::{
    IsolatedRequest,
    cache::{self, Cacheable, CachedRequest},
    components::{
        assertions, commands,
        disks::{PreparedDisk, PreparedDisks},
    },
    phases::SETUP_TIMEOUT,
    state::{CommandError, OutputTail, RunError, Stop, fail},
    users,
    world::{World, workload::WorkloadStates},
};
use crate::spec::{Installed, SystemFile, dns, machines::Machines, secrets, settings::Variables};

/// The user ID of root on the simulated machines.
const ROOT_UID: u32 = 0;

/// Everything that determines the disk that a node's one-time setup command (`once`) prepares, apart from the host's
/// files. It is the key under which the disk is reused. It contains the values of secret variables.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
struct Recipe {
    /// The arguments of the shell that runs the command.
    arguments: Vec<String>,
    environment: Variables,
    machine: OnceMachine,
}

/// The simulated machine on which a node's one-time setup command (`once`) runs.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
enum OnceMachine {
    /// For a node without a container image: the only machine of an otherwise empty cluster.
    #[serde(rename = "Alone")]
    WithoutImage {
        /// The ID of the user who runs the command.
        user: u32,
        /// The limit on the total size of all files, in bytes.
        disk_space: u64,
        /// The date at which the machine's clock starts, or 0 for the default.
        date_ns: u64,
    },
    /// For a node with a container image: that node's machine. It sees the other machines' names and shares volumes
    /// with them, so it needs the whole system. `plan` provides that, as the text of a plan without steps.
    InImage { plan: String, node: usize },
}

/// Asks an isolated process to run a node's one-time setup command (`once`), and to return the disk that it leaves.
#[derive(Serialize, Deserialize)]
pub struct OnceRequest {
    recipe: Recipe,
    /// The project files that programs see in `/here`.
    here: Vec<PathBuf>,
    /// The real time that the command may take.
    limit: Duration,
}

/// The JSON part of the response to a [`OnceRequest`]: the host files that the setup command used, and the messages
/// that it sent through an Antithesis SDK. The disk follows as raw bytes.
type UsedFilesAndSdkLines = (Vec<PathBuf>, Vec<String>);

/// Everything that a node's one-time setup command (`once`) leaves behind if it succeeds.
struct OnceOutput {
    /// The host files that the command used, its Antithesis SDK messages, and the inputs that the cache must check.
    response: Cacheable<UsedFilesAndSdkLines>,
    disk: Image,
}

/// Returns the initial disk for each kind of node in `plan` that has a one-time setup command (`once`). It runs the
/// commands whose disks are neither in this process nor in the cache, each within the real time `limit`.
pub fn prepare_disks(plan: &Plan<Installed>, as_ordinary_user: bool, limit: Option<Duration>) -> PreparedDisks {
    let mut disks = PreparedDisks::new();
    if plan.setup.nodes.iter().all(|node| node.once.is_none()) {
        return disks;
    }
    let system = secrets::revealed(&plan.setup).unwrap_or_else(|_| plan.setup.clone());
    let system = users::apply_user(system, as_ordinary_user);
    let limit = limit.unwrap_or_else(auxiliary_runs::limit::<Installed>);

    // Nodes of the same kind are adjacent, and share the disk of the first one.
    let is_first_of_kind = |node: &usize| *node == 0 || system.nodes[*node - 1].kind != system.nodes[*node].kind;
    for node in (0..system.nodes.len()).filter(is_first_of_kind) {
        if let Some((recipe, recipe_system)) = recipe_for_node(&system, node) {
            disks.insert(system.nodes[node].kind.clone(), get_or_prepare_disk(&recipe_system, recipe, limit));
        }
    }
    disks
}

/// Returns everything that determines the initial disk of `node`, and the system in which the node's `once` command
/// prepares that disk. Returns `None` if the node has no such command. `system` has its variables and its user
/// filled in.
fn recipe_for_node(system: &SystemFile, node: usize) -> Option<(Recipe, SystemFile)> {
    let Program { arguments, environment, .. } = commands::once_program(system, node)?;
    let login = &system.nodes[node].login;

    if login.container.is_some() {
        // The values of `choices` reach the command only through its own variables, which are in the recipe. Leaving
        // them out of the system lets plans with different values share a disk.
        let seed = 0;
        let plan = Plan::<Installed>::new(HAND_WRITTEN, seed, system.with_only_counts());
        let machine = OnceMachine::InImage { plan: plan.to_string(), node };
        return Some((Recipe { arguments, environment, machine }, plan.setup));
    }

    let machine =
        OnceMachine::WithoutImage { user: login.user, disk_space: system.limits.disk_space.0, date_ns: system.date_ns };
    Some((Recipe { arguments, environment, machine }, system.clone()))
}

/// Returns the disk for `recipe` from this process, or else from the cache, or else by running the `once`
/// command in an isolated process. Failures are not remembered.
fn get_or_prepare_disk(system: &SystemFile, recipe: Recipe, limit: Duration) -> Result<PreparedDisk, RunError> {
    /// The disks that this process has already obtained, by their recipe and the project files in `/here`.
    static PREPARED: Mutex<BTreeMap<(Recipe, Vec<PathBuf>), PreparedDisk>> = Mutex::new(BTreeMap::new());

    let mut prepared = PREPARED.lock().unwrap_or_else(PoisonError::into_inner);
    let entry = match prepared.entry((recipe, system.project_entries())) {
        Entry::Occupied(entry) => return Ok(entry.get().clone()),
        Entry::Vacant(entry) => entry,
    };

    let (recipe, here) = entry.key();
    let request = &IsolatedRequest::Once(OnceRequest { recipe: recipe.clone(), here: here.clone(), limit });
    let cached = CachedRequest { system, here, request, attached: &[], limit };
    let (response, image_bytes) = cached.get_or_compute::<Result<UsedFilesAndSdkLines, RunError>>(recipe)?;
    let (used_files, sdk_lines) = response?;
    let disk = PreparedDisk {
        length: image_bytes.length() as usize,
        bytes: image_bytes,
        image: None,
        used: used_files,
        notes: sdk_lines,
    };
    Ok(entry.insert(disk).clone())
}

/// Returns the raw bytes of each successfully prepared disk. They are sent to the isolated process after the JSON of a
/// job, and [`receive_disk_bytes`] reads them in the same order.
pub fn disk_bytes(disks: &PreparedDisks) -> Vec<Attachment> {
    disks.values().flatten().map(|disk| disk.bytes.clone()).collect()
}

/// Fills in the contents of a job's `disks` from the raw bytes that follow its JSON. It runs in the isolated process.
pub fn receive_disk_bytes(disks: &mut PreparedDisks) {
    for disk in disks.values_mut().flatten() {
        disk.image = machine::attached(disk.length).ok().and_then(|bytes| Image::from_bytes(&bytes)).map(Disk::from);
    }
}

/// Runs a `once` command in this isolated process, responds with its disk, and exits. An error is not cached.
pub fn serve(request: OnceRequest) -> ! {
    let (response, image_bytes) = match run_inside(request) {
        Ok(OnceOutput { response: Cacheable { value, inputs }, disk }) => {
            (Cacheable { value: Ok(value), inputs }, disk.to_bytes())
        }
        Err(stop) => (Cacheable { value: Err(RunError::from(stop)), inputs: None }, Vec::new()),
    };
    machine::answer_with(&serde_json::to_string(&response).expect("paths and texts are plain data"), &image_bytes)
}

/// Creates the machine that the request's recipe describes, and runs the `once` command on it.
fn run_inside(OnceRequest { recipe, here, limit }: OnceRequest) -> Result<OnceOutput, Stop> {
    let Recipe { arguments, environment, machine } = recipe;
    let program = Program { arguments, environment, ..Program::shell("", "") };
    match machine {
        OnceMachine::WithoutImage { user, disk_space, date_ns } => {
            let mut cluster = Cluster::new(BootOptions::default(), &here)?;
            cluster.limits.space = Some(disk_space);
            cluster.set_date(date_ns);
            run_on_single_machine(cluster, program, user, limit)
        }
        OnceMachine::InImage { plan, node } => run_in_container(&plan, node, &program, limit),
    }
}

/// Adds one machine to the empty `cluster`, and runs the `once` command `program` on it as `user`.
fn run_on_single_machine(
    mut cluster: Cluster,
    mut program: Program,
    user: u32,
    limit: Duration,
) -> Result<OnceOutput, Stop> {
    program.environment.splice(..0, assertions::sdk_variables());
    let host = cluster.host("once")?;
    prepare_cluster(&mut cluster, limit)?;

    // Root first hands the working directory over to the user.
    let mut sdk_lines = Vec::new();
    let chown = Program::shell(&format!("chown {user}:{user} ."), "");
    run_to_completion(&mut cluster, host, &chown, ROOT_UID, &mut sdk_lines)?;
    run_to_completion(&mut cluster, host, &program, user, &mut sdk_lines)?;
    cluster.kill(host);
    sdk_lines.extend(cluster.take_notes().into_iter().map(|note| note.line));

    let used_files = only_utf8(cluster.used_files());
    let response = Cacheable { value: (used_files, sdk_lines), inputs: cluster.inputs() };
    Ok(OnceOutput { response, disk: cluster.image(host) })
}

/// Runs the `once` command `program` for a node with a container image. That node's disk holds its root file system and
/// its volumes, so this creates the same machines as a run of `plan` would.
fn run_in_container(plan: &str, node: usize, program: &Program, limit: Duration) -> Result<OnceOutput, Stop> {
    let plan = Plan::<Installed>::parse(plan, &Vocabulary::of::<Installed>());
    let plan = plan.or_else(|error| fail("plan", error.to_string()))?;
    // Several machines start from this disk, so it must not depend on their addresses.
    let mut machines = Machines::new(&plan);
    machines.has_name_server = dns::has_srv_records(&plan.setup);
    let mut world = World::new(machines, &RunOptions::default(), WorkloadStates::default())?;
    prepare_cluster(world.cluster(), limit)?;

    world.run_command(node, program, SETUP_TIMEOUT)?.or_else(|why| fail("node-setup", why.to_string()))?;
    let used_files = only_utf8(world.used_paths());
    let cluster = world.cluster();
    cluster.kill(node as HostId);

    let response = Cacheable { value: (used_files, Vec::new()), inputs: cluster.inputs() };
    Ok(OnceOutput { response, disk: cluster.image(node as HostId) })
}

/// Drops the paths that are not valid UTF-8, because they cannot be sent as JSON.
fn only_utf8(paths: impl IntoIterator<Item = PathBuf>) -> Vec<PathBuf> {
    paths.into_iter().filter(|path| path.to_str().is_some()).collect()
}

/// Gets a cluster ready for a `once` command: sets the real time `limit`, starts tracking inputs for the cache, and
/// creates the files that assertion SDKs use.
fn prepare_cluster(cluster: &mut Cluster, limit: Duration) -> Result<(), Stop> {
    cluster.limits.deadline = Instant::now().checked_add(limit);
    cache::track_inputs(cluster);
    assertions::create_sdk_files()
        .or_else(|error| fail("files", format!("cannot make the files for assertions: {error}")))
}

/// Runs `program` as `user` on the machine `host` until it exits, and appends the lines that it sends through an
/// assertion SDK to `sdk_lines`. Returns an error with the end of its output if it fails or times out.
fn run_to_completion(
    cluster: &mut Cluster,
    host: HostId,
    program: &Program,
    user: u32,
    sdk_lines: &mut Vec<String>,
) -> Result<(), Stop> {
    let deadline_ns = cluster.now_ns() + SETUP_TIMEOUT.0;
    let mut output = String::new();
    let id = cluster.start_as(host, program, user)?;
    while cluster.now_ns() < deadline_ns {
        cluster.go_on(deadline_ns)?;
        // Processes that a signal killed are ignored. Only the program's own exit status counts.
        drop(cluster.take_deaths());
        sdk_lines.extend(cluster.take_notes().into_iter().map(|note| note.line));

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
    fail("node-setup", CommandError::TimedOut { limit: SETUP_TIMEOUT, output: OutputTail::new(&output) }.to_string())
}
