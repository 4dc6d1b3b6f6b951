//! The startup phase: prepares the machines, starts the servers in dependency order, and waits until they are ready.
//!
//! No fault has occurred yet, so most failures here are mistakes in the system file, and stop the run without a
//! verdict. Later phases reuse the functions that prepare a node and check whether its server is ready.

use std::{fs, path::Path};

use harness::plan::Nanos;
use machine::{Program, cluster::HostId};

use crate::{
    facts::frozen::{self, FrozenText},
    log_tail::display_line,
    run::{
        components::{
            assertions,
            commands::{PYTHON_MODULE_DIR, client_shell_program},
            disks::PreparedDisks,
            logs::WithLogTail,
            programs::Owner,
            servers::{NotReady, STARTUP_GRACE},
        },
        state::{CommandError, Stop, fail},
        world::{FIRST_CLIENT, World, answers::Answers, data::PendingComparisons, targets::resolve_role},
    },
    spec::container::StartCondition,
};

/// The source code of `reenact.py`, the module that Python clients and invariants import.
pub const FULL_PYTHON_MODULE: &str = include_str!("../../reenact.py");

pub const PYTHON_MODULE_FILE: &str = "reenact.py";

/// Begins the part of the module that clients do not get. Reading more bytes would change the runs of saved plans.
const PYTHON_INVARIANTS_PART: &str = "\n\n# The rest serves invariants";

/// The timeout, in simulated time, for each command that prepares a run, such as `setup` or `once`.
pub const SETUP_TIMEOUT: Nanos = Nanos::secs(600);

/// The time between two checks of whether a server is ready.
const READY_POLL_INTERVAL: Nanos = Nanos::millis(250);

/// The timeout for one run of a node's `ready` command.
const READY_COMMAND_TIMEOUT: Nanos = Nanos::secs(10);

/// The longest wait for servers to open additional ports, after the client's `setup` command has failed.
const NEW_PORTS_TIMEOUT: Nanos = Nanos::secs(20);

/// The user ID of root.
const ROOT_UID: u32 = 0;

/// The standard input for a shell command that reads none.
const NO_INPUT: &str = "";

/// The reason why a machine could not be prepared for the start of its program.
#[derive(Debug, thiserror::Error)]
pub enum SetupError {
    /// `chown` failed for the root directory of the machine's disk.
    #[error("cannot give the disk to its user: {0}")]
    ChownDisk(#[source] CommandError),
    /// A file from the node's `files` table could not be written.
    #[error("cannot write `{path}`: {source}")]
    WriteFile { path: String, source: CommandError },
    #[error("`setup` of `{machine}` fails: {source}")]
    SetupCommand { machine: String, source: CommandError },
}

impl FrozenText for SetupError {
    fn frozen_text(&self) -> String {
        match self {
            Self::ChownDisk(source) => frozen::chown_fails(&source.frozen_text()),
            Self::WriteFile { path, source } => frozen::write_file_fails(path, &source.frozen_text()),
            Self::SetupCommand { machine, source } => frozen::setup_fails(machine, &source.frozen_text()),
        }
    }
}

/// A node that cannot start yet, because a node in its `after` key has not reached the required state: started, ready
/// or done.
struct BlockedNode {
    node: usize,
    dependency: usize,
    reason: DependencyError,
}

/// The reason why a node in an `after` key has not reached the required state.
#[derive(Debug, thiserror::Error)]
enum DependencyError {
    /// The dependency has not been started, because it is waiting for another node. This has no message, because errors
    /// name that other node as the root cause instead.
    #[error("")]
    Waiting,
    #[error(transparent)]
    NotReady(NotReady),
    /// The dependency is a job that must complete first, and has not.
    #[error("it has not ended with the status 0")]
    Unfinished,
}

/// Starts all servers for the first time, waits until they are ready, and sets up the client machines. The run then
/// enters its trial, the fault-free phase in which each client operation must succeed once.
///
/// If the steps begin with the start, this only prepares the machines.
pub fn start_all(world: &mut World<'_>, disks: &PreparedDisks) -> Result<(), Stop> {
    write_support_files()?;
    let members: Vec<usize> = world.machines().members();
    for spare in world.machines().nodes().filter(|node| !members.contains(node)) {
        world.power_off_spare(spare)?;
    }
    require_release_directories(world, members[0])?;
    if world.run().steps_begin_at_start() {
        for &node in &members {
            prepare_node(world, disks, node)?.or_else(|error| fail("node-setup", error.to_string()))?;
        }
        world.begin_trial();
        return prepare_clients(world);
    }
    start_in_dependency_order(world, disks)?;

    let deadline_ns = world.deadline_after(world.system().limits.recovery);
    for &node in &members {
        require_initial_readiness(world, node, deadline_ns)?;
        world.note_first_readiness(node);
    }
    // A component of a server may fail a moment later, for example because its port is in use. So check again.
    world.run_for(STARTUP_GRACE)?;
    for &node in &members {
        require_initial_readiness(world, node, deadline_ns)?;
        world.complete_first_start(node);
    }

    world.begin_trial();
    // The system has started, so a crash that was withheld until now is not a mistake in the setup. Report any.
    for node in world.machines().nodes() {
        world.report_early_crash(node);
    }
    prepare_clients(world)
}

fn prepare_clients(world: &mut World<'_>) -> Result<(), Stop> {
    // The machine for admin commands, if there is one, directly follows the client machines, and has the same user.
    let client = &world.system().client;
    let machine_count = client.count as usize + usize::from(world.machines().has_operator());
    for index in 0..machine_count {
        if let Err(error) = chown_disk(world, world.machines().client(index), client.login.user)? {
            return fail("files", error.to_string());
        }
    }
    run_client_setup(world)
}

/// Writes the files that Reenact provides to all machines: the Python client module, and those for the assertion SDKs.
fn write_support_files() -> Result<(), Stop> {
    let module_path = Path::new(PYTHON_MODULE_DIR).join(PYTHON_MODULE_FILE);
    let (module, _) = FULL_PYTHON_MODULE.split_once(PYTHON_INVARIANTS_PART).expect("the module has both parts");
    if let Err(error) = fs::create_dir(PYTHON_MODULE_DIR).and_then(|()| fs::write(module_path, module)) {
        return fail("files", format!("cannot write the module for Python: {error}"));
    }
    if let Err(error) = assertions::create_sdk_files() {
        return fail("files", format!("cannot make the files for assertions: {error}"));
    }
    Ok(())
}

/// Runs the `setup` command of the `[client]` table, if there is one, on the first client machine. After a failure, it
/// retries as long as servers keep opening new ports. A new port shows that a server was still starting.
fn run_client_setup(world: &mut World<'_>) -> Result<(), Stop> {
    let Some(setup) = &world.system().client.setup else { return Ok(()) };
    let program = client_shell_program(world.machines(), setup, FIRST_CLIENT);
    let host = world.machines().client(0);
    let mut result = world.run_command(host, &program, SETUP_TIMEOUT)?;
    while result.is_err() && wait_for_new_ports(world)? {
        result = world.run_command(host, &program, SETUP_TIMEOUT)?;
    }
    let Err(error) = result else { return Ok(()) };

    let was_assumed_ready =
        |node: &usize| world.system().nodes[*node].ready.is_none() && !world.servers().has_ports(*node);
    let hint = match world.machines().nodes().find(was_assumed_ready) {
        Some(node) => {
            format!(
                "; `{}` listened on no port when it counted as ready; give it the key `ready`",
                world.machine_name(node)
            )
        }
        None => String::new(),
    };
    fail("client-setup", format!("`setup` of the client fails: {error}{hint}"))
}

/// Prepares and starts each node as soon as the nodes in its `after` key have reached their required states.
///
/// The run stops if no node can start for a whole `recovery` timeout, or if a dependency has exited for good.
fn start_in_dependency_order(world: &mut World<'_>, disks: &PreparedDisks) -> Result<(), Stop> {
    let recovery = world.system().limits.recovery;
    let mut waiting: Vec<usize> = world.machines().members();
    let mut deadline_ns = world.deadline_after(recovery);
    while !waiting.is_empty() {
        let waiting_before = waiting.len();
        let root_cause = start_unblocked_nodes(world, disks, &mut waiting)?;
        let has_progressed = waiting.len() < waiting_before;
        let BlockedNode { node, dependency, reason } = match root_cause {
            Some(blocked) if !has_progressed => blocked,
            // Some node has started, so the timeout starts over.
            _ => {
                deadline_ns = world.deadline_after(recovery);
                continue;
            }
        };

        if world.now_ns() >= deadline_ns || has_exited_for_good(world, dependency) {
            report_crash_after_ready(world)?;
            let reason = world.logs().with_log_tail(dependency, reason);
            let node = world.machine_name(node);
            let dependency = world.machine_name(dependency);
            return fail("system-starts", format!("`{node}` waits in vain for `{dependency}`: {reason}"));
        }
        world.run_for(READY_POLL_INTERVAL)?;
    }
    Ok(())
}

/// Prepares and starts the nodes in `waiting` whose dependencies are satisfied, and removes them from the list.
///
/// If any node remains blocked, this returns the one to name in an error message. It prefers the first node whose
/// dependency has already started, because that dependency is the root cause.
fn start_unblocked_nodes(
    world: &mut World<'_>,
    disks: &PreparedDisks,
    waiting: &mut Vec<usize>,
) -> Result<Option<BlockedNode>, Stop> {
    let mut root_cause: Option<BlockedNode> = None;
    for node in std::mem::take(waiting) {
        if let Some(blocked) = find_unmet_dependency(world, node)? {
            waiting.push(node);
            let has_root_cause =
                root_cause.as_ref().is_some_and(|earlier| !matches!(earlier.reason, DependencyError::Waiting));
            if !has_root_cause {
                root_cause = Some(blocked);
            }
            continue;
        }

        if let Err(error) = prepare_node(world, disks, node)? {
            return fail("node-setup", error.to_string());
        }
        world.start_server(node)?;
    }
    Ok(root_cause)
}

/// Finds the first dependency in the `after` key of `node` that has not reached its required state. Nodes that are not
/// currently members of the cluster, such as completed jobs, never block.
fn find_unmet_dependency(world: &mut World<'_>, node: usize) -> Result<Option<BlockedNode>, Stop> {
    for (dependency, required_state) in world.system().start_dependencies[node].clone() {
        if world.machines().is_absent(dependency) {
            continue;
        }
        let reason = if world.run().start_count(dependency) == 0 {
            DependencyError::Waiting
        } else {
            match required_state {
                StartCondition::Started => continue,
                StartCondition::Ready => match check_ready(world, dependency)? {
                    Ok(()) => continue,
                    Err(reason) => DependencyError::NotReady(reason),
                },
                // A job that has completed is absent, and was skipped above.
                StartCondition::Done => DependencyError::Unfinished,
            }
        };
        // `check_ready` can advance time, so the dependency may have left the system in the meantime.
        if !world.machines().is_absent(dependency) {
            return Ok(Some(BlockedNode { node, dependency, reason }));
        }
    }
    Ok(None)
}

/// Whether a node's server is not running, and no start is scheduled for it.
fn has_exited_for_good(world: &World<'_>, node: usize) -> bool {
    !world.servers().is_running(node) && !world.run().will_start(node)
}

/// Waits a while for servers without a `ready` command to open additional ports. Returns true if one did, which shows
/// that this server was still starting. For example, RabbitMQ listens for its peers long before it listens for clients.
fn wait_for_new_ports(world: &mut World<'_>) -> Result<bool, Stop> {
    let system = world.system();
    let deadline_ns = world.deadline_after(system.limits.recovery.min(NEW_PORTS_TIMEOUT));
    let mut has_found_ports = false;
    while world.now_ns() < deadline_ns {
        world.run_for(STARTUP_GRACE)?;

        let mut has_new_ports = false;
        for node in world.machines().nodes().filter(|node| system.nodes[*node].ready.is_none()) {
            has_new_ports |= world.note_new_ports(node);
        }
        // Once ports have appeared, stop at the first interval without a new one.
        if has_new_ports {
            has_found_ports = true;
        } else if has_found_ports {
            break;
        }
    }
    Ok(has_found_ports)
}

/// Stops the run unless `node` can access the directories of `--path` and `--upgrade-path`. The machines would
/// otherwise silently run programs from other directories in their `PATH`.
fn require_release_directories(world: &mut World<'_>, node: usize) -> Result<(), Stop> {
    for directory in world.system().paths.directories() {
        let environment = vec![("FOLDER".to_owned(), directory.clone())];
        let program = Program { environment, ..Program::shell(r#"test -x "$FOLDER""#, NO_INPUT) };
        if world.run_command(node, &program, SETUP_TIMEOUT)?.is_err() {
            let remedy = "install the release there, in a place that all users can read, such as /opt";
            return fail("commands", format!("the machines do not see the folder {directory}; {remedy}"));
        }
    }
    Ok(())
}

/// Waits until a server is ready after its first start. If it is not ready by `deadline_ns`, the run stops. It normally
/// has no verdict then, because no fault has occurred yet.
fn require_initial_readiness(world: &mut World<'_>, node: usize, deadline_ns: u64) -> Result<(), Stop> {
    let Err(reason) = wait_until_ready(world, node, deadline_ns)? else { return Ok(()) };
    report_crash_after_ready(world)?;

    let name = &world.system().nodes[node].name;
    let crash = world.servers().early_crash_message(node).map(|crash| format!("; {crash}")).unwrap_or_default();
    // Programs print both "Permission denied" and "permission denied".
    let remedy = if world.programs().has_image(node) && reason.to_string().contains("ermission denied") {
        "; large folders of an image belong to root here, so make a volume of the one that it writes in"
    } else if world.servers().has_exited_like_tool(node) {
        "; `command` must keep running, so to test a tool that exits, start from `reenact init command`"
    } else {
        ""
    };
    fail("system-starts", format!("`{name}` cannot be used, although no fault occurred: {reason}{crash}{remedy}"))
}

/// Called when the system fails to start. If a server crashed after it had been ready, this reports the crash as a
/// violation and stops the run. Otherwise, it returns `Ok`, and the caller blames the setup.
fn report_crash_after_ready(world: &mut World<'_>) -> Result<(), Stop> {
    let crashed = world.machines().nodes().find(|node| world.servers().has_crashed_when_ready(*node));
    let Some(node) = crashed else { return Ok(()) };
    // The server may be refusing to run as root. Reenact then repeats the run as an ordinary user, and uses that run's
    // verdict.
    if world.logs().has_root_complaint() {
        return Ok(());
    }
    world.report_early_crash(node);
    Err(Stop::Violated)
}

/// Prepares a node's disk for its server: installs the result of its `once` command, writes its `files` table, runs its
/// `setup` command, and makes all of that durable. The inner error says which of these failed, while the outer one
/// stops the run.
pub fn prepare_node(world: &mut World<'_>, disks: &PreparedDisks, node: usize) -> Result<Result<(), SetupError>, Stop> {
    let config = &world.system().nodes[node];
    world.copy_prepared_disk(disks, node)?;
    if let Err(error) = chown_disk(world, node, config.login.user)? {
        return Ok(Err(error));
    }

    for (path, contents) in &config.files {
        let script = r#"mkdir -p "$(dirname "$FILE")" && cat > "$FILE""#;
        let environment = vec![("FILE".to_owned(), path.clone())];
        let program = Program { environment, ..Program::shell(script, contents) };
        if let Err(source) = world.run_command(node, &program, SETUP_TIMEOUT)? {
            return Ok(Err(SetupError::WriteFile { path: path.clone(), source }));
        }
    }

    if let Some(setup) = &config.setup {
        let program = world.servers().shell_program(world.run(), node, setup);
        if let Err(source) = world.run_command(node, &program, SETUP_TIMEOUT)? {
            return Ok(Err(SetupError::SetupCommand { machine: config.name.clone(), source }));
        }
    }
    world.cluster().sync_disk(node as HostId);
    Ok(Ok(()))
}

/// Makes `user` the owner of the root directory of a machine's disk, unless that user is root. The inner error is the
/// failure of `chown`.
fn chown_disk(world: &mut World<'_>, host: usize, user: u32) -> Result<Result<(), SetupError>, Stop> {
    if user == ROOT_UID {
        return Ok(Ok(()));
    }
    let program = Program::shell(&format!("chown {user}:{user} ."), NO_INPUT);
    let id = world.spawn_as(host, ROOT_UID, Owner::Harness, &program)?;
    let result = world.wait_for_command(id, SETUP_TIMEOUT)?;
    Ok(result.map(drop).map_err(SetupError::ChownDisk))
}

/// Polls a node's server until it is ready. It gives up at `deadline_ns`, or if the server has exited and will not
/// restart. The inner error then says why it is not ready.
pub fn wait_until_ready(
    world: &mut World<'_>,
    node: usize,
    deadline_ns: u64,
) -> Result<Result<(), WithLogTail<NotReady>>, Stop> {
    wait_until_ready_or_abort(world, node, deadline_ns, &|_| false)
}

/// Polls a node's server until it is ready. It gives up at `deadline_ns`, when `should_abort` returns true, or if the
/// server has exited and will not restart. The inner error then says why it is not ready.
pub fn wait_until_ready_or_abort(
    world: &mut World<'_>,
    node: usize,
    deadline_ns: u64,
    should_abort: &dyn Fn(&World<'_>) -> bool,
) -> Result<Result<(), WithLogTail<NotReady>>, Stop> {
    loop {
        let Err(reason) = check_ready(world, node)? else { return Ok(Ok(())) };
        let remaining_ns = deadline_ns.saturating_sub(world.now_ns());
        if remaining_ns == 0 || should_abort(world) || has_exited_for_good(world, node) {
            return Ok(Err(world.logs().with_log_tail(node, reason)));
        }
        world.run_for(Nanos(remaining_ns.min(READY_POLL_INTERVAL.0)))?;
    }
}

/// Checks once whether a node's server is ready. It runs the node's `ready` command if there is one and the server is
/// running, which advances simulated time. Otherwise, it checks the server's ports. The inner error says why it is not
/// ready.
pub fn check_ready(world: &mut World<'_>, node: usize) -> Result<Result<(), NotReady>, Stop> {
    let command = match &world.system().nodes[node].ready {
        Some(command) if world.servers().is_running(node) => command,
        _ => return Ok(world.is_listening(node)),
    };
    let program = world.servers().shell_program(world.run(), node, command);
    world.note_hang_up(node);
    let result = world.run_command(node, &program, READY_COMMAND_TIMEOUT)?;
    world.note_hang_up(node);
    Ok(result.map(drop).map_err(|source| NotReady::CommandFailed { command: display_line(command), source }))
}

/// Checks once whether the servers of all current members are ready. Returns false at the first one that is not. It
/// skips those that were ready in an earlier attempt of `comparisons`, unless a server has exited or started since.
pub fn are_all_ready(world: &mut World<'_>, comparisons: &mut PendingComparisons) -> Result<bool, Stop> {
    for node in world.machines().members() {
        if comparisons.ready.is_valid(world, node) {
            continue;
        }
        let asked = Answers::epoch(world);
        if check_ready(world, node)?.is_err() {
            return Ok(false);
        }
        comparisons.ready.add(node, asked);
    }
    Ok(true)
}

/// Stops the run unless each role, such as `leader`, resolves to a node before the first fault. Steps that target the
/// role would otherwise test nothing.
pub fn require_roles(world: &mut World<'_>) -> Result<(), Stop> {
    // A fact may need a fault first, so its absence is only a gap.
    for (name, _) in world.system().operator.roles.iter().filter(|(_, role)| role.fact().is_none()) {
        if let Err(error) = world.retry(|world, _| resolve_role(world, name))? {
            return fail("role-works", format!("although no fault occurred, {error}"));
        }
    }
    Ok(())
}
