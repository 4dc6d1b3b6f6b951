//! Starts the system for the first time.

use std::{fs, path::Path};

use harness::plan::Nanos;
use machine::{Program, cluster::HostId};

use crate::{
    facts::frozen::{self, FrozenText},
    last_words::shown,
    run::{
        core::{CommandError, Stop, fail},
        parts::{
            assertions,
            commands::{PYTHON, of_client},
            disks::Disks,
            logs::WithLogTail,
            programs::Owner,
            servers::{NotReady, QUIET_START},
        },
        world::{World, targets::role},
    },
    spec::container::State,
};

/// The module for clients in Python.
pub const MODULE: &str = include_str!("../../reenact.py");

/// The time that a command may take before the run begins.
pub const SETUP_MAX: Nanos = Nanos::secs(600);

/// The time between two questions whether a program is ready.
const AGAIN: Nanos = Nanos::millis(250);

/// The time that the command `ready` may take.
const ANSWER_MAX: Nanos = Nanos::secs(10);

/// The longest wait for further ports after `setup` of the client has failed.
const MORE_PORTS_MAX: Nanos = Nanos::secs(20);

/// The reason why a machine could not be prepared for the start of its program.
#[derive(Debug, thiserror::Error)]
pub enum SetupError {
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

/// A node that cannot start yet, because a node in its `after` key has not reached the required state.
struct Blocked {
    node: usize,
    dependency: usize,
    reason: DependencyError,
}

/// The reason why a node in an `after` key has not reached the required state.
#[derive(Debug, thiserror::Error)]
enum DependencyError {
    /// The node is itself waiting for another node, so it is not the cause.
    #[error("")]
    Waiting,
    #[error(transparent)]
    NotReady(NotReady),
    #[error("it has not ended with the status 0")]
    Unfinished,
}

/// Starts all programs, and waits until they can be used.
pub fn start_all(world: &mut World<'_>, disks: &Disks) -> Result<(), Stop> {
    let module = Path::new(PYTHON).join("reenact.py");
    let written = fs::create_dir(PYTHON).and_then(|()| fs::write(module, MODULE));
    if let Err(error) = written {
        return fail("files", format!("cannot write the module for Python: {error}"));
    }
    if let Err(error) = assertions::make_files() {
        return fail("files", format!("cannot make the files for assertions: {error}"));
    }
    let members: Vec<usize> = world.machines().members();
    for spare in world.machines().nodes().filter(|node| !members.contains(node)) {
        world.switch_off(spare)?;
    }
    find_paths(world, members[0])?;
    start_in_order(world, disks)?;
    let until_ns = world.after(world.system().limits.recovery);
    for node in members.clone() {
        check_start(world, node, until_ns)?;
        world.note_first_answer(node);
    }
    // A part of a program may fail a moment later, for example because its port is taken.
    world.pause(QUIET_START)?;
    for node in members {
        check_start(world, node, until_ns)?;
        world.note_first_start(node);
    }
    world.begin_trial();
    for node in world.machines().nodes() {
        world.report_early_crash(node);
    }
    for number in 0..world.system().client.count as usize + usize::from(world.machines().has_operator()) {
        give_disk(world, world.machines().client(number), world.system().client.login.user)?
            .or_else(|why| fail("files", why.to_string()))?;
    }
    set_up_client(world)
}

fn set_up_client(world: &mut World<'_>) -> Result<(), Stop> {
    let Some(setup) = &world.system().client.setup else { return Ok(()) };
    let program = of_client(world.machines(), setup, 0);
    let mut reply = world.ask(world.machines().client(0), &program, SETUP_MAX)?;
    while reply.is_err() && wait_for_more_ports(world)? {
        reply = world.ask(world.machines().client(0), &program, SETUP_MAX)?;
    }
    match reply {
        Ok(_) => Ok(()),
        Err(why) => {
            let is_unsure =
                |node: &usize| world.system().nodes[*node].ready.is_none() && !world.servers().has_ports(*node);
            let hint = world.machines().nodes().find(is_unsure).map(|node| {
                format!(
                    "; `{}` listened on no port when it counted as ready; give it the key `ready`",
                    world.name(node)
                )
            });
            fail("client-setup", format!("`setup` of the client fails: {why}{}", hint.unwrap_or_default()))
        }
    }
}

/// Starts each machine for the first time, as soon as the machines in its key `after` have reached their states.
fn start_in_order(world: &mut World<'_>, disks: &Disks) -> Result<(), Stop> {
    let mut waiting: Vec<usize> = world.machines().members();
    let mut until_ns = world.after(world.system().limits.recovery);
    while !waiting.is_empty() {
        let before = std::mem::take(&mut waiting);
        let mut obstacle: Option<Blocked> = None;
        for node in before.iter().copied() {
            match self::obstacle(world, node)? {
                None => {
                    prepare(world, disks, node)?.or_else(|why| fail("node-setup", why.to_string()))?;
                    world.start(node)?;
                }
                Some(found) => {
                    waiting.push(node);
                    if obstacle.as_ref().is_none_or(|earlier| matches!(earlier.reason, DependencyError::Waiting)) {
                        obstacle = Some(found);
                    }
                }
            }
        }
        let Some(Blocked { node, dependency: other, reason }) = obstacle.filter(|_| waiting.len() == before.len())
        else {
            until_ns = world.after(world.system().limits.recovery);
            continue;
        };
        if world.now_ns() >= until_ns || !world.servers().runs(other) && !world.core().will_start(other) {
            blame_crash(world)?;
            let why = world.logs().with_last_words(other, reason);
            let node = world.name(node);
            let other = world.name(other);
            return fail("system-starts", format!("`{node}` waits in vain for `{other}`: {why}"));
        }
        world.pause(AGAIN)?;
    }
    Ok(())
}

/// Returns a machine that `node` still waits for, and the reason.
fn obstacle(world: &mut World<'_>, node: usize) -> Result<Option<Blocked>, Stop> {
    for (other, state) in world.system().after[node].clone() {
        let why = match state {
            _ if world.machines().is_absent(other) => continue,
            _ if world.core().starts(other) == 0 => Some(DependencyError::Waiting),
            State::Started => None,
            State::Ready => check_ready(world, other)?.err().map(DependencyError::NotReady),
            State::Done => Some(DependencyError::Unfinished),
        };
        if let Some(reason) = why.filter(|_| !world.machines().is_absent(other)) {
            return Ok(Some(Blocked { node, dependency: other, reason }));
        }
    }
    Ok(None)
}

/// Waits a while for programs without `ready` to open further ports. Returns whether one of them has, which shows that
/// it was not ready before. For example, RabbitMQ listens for its peers long before it listens for clients.
fn wait_for_more_ports(world: &mut World<'_>) -> Result<bool, Stop> {
    let until_ns = world.after(world.system().limits.recovery.min(MORE_PORTS_MAX));
    let system = world.system();
    let mut has_more = false;
    while world.now_ns() < until_ns {
        world.pause(QUIET_START)?;
        let is_guessed = |node: &usize| system.nodes[*node].ready.is_none();
        let nodes = world.machines().nodes().filter(is_guessed);
        match nodes.filter(|node| world.note_more_ports(*node)).count() > 0 {
            true => has_more = true,
            false if has_more => break,
            false => {}
        }
    }
    Ok(has_more)
}

/// Makes sure that machines see the directories of the releases. Otherwise, they would run the programs of other
/// directories.
fn find_paths(world: &mut World<'_>, node: usize) -> Result<(), Stop> {
    for folder in world.system().paths.all() {
        let environment = vec![("FOLDER".to_owned(), folder.clone())];
        if world.ask(node, &Program { environment, ..Program::shell(r#"test -x "$FOLDER""#, "") }, SETUP_MAX)?.is_err()
        {
            let remedy = "install the release there, in a place that all users can read, such as /opt";
            return fail("commands", format!("the machines do not see the folder {folder}; {remedy}"));
        }
    }
    Ok(())
}

fn check_start(world: &mut World<'_>, node: usize, until_ns: u64) -> Result<(), Stop> {
    let name = &world.system().nodes[node].name;
    wait_until_ready(world, node, until_ns)?.or_else(|why| {
        blame_crash(world)?;
        let crash = world.servers().early_crash(node).map(|how| format!("; {how}")).unwrap_or_default();
        let remedy = match world.programs().has_image(node) && why.to_string().contains("ermission denied") {
            true => "; large folders of an image belong to root here, so make a volume of the one that it writes in",
            false => "",
        };
        fail("system-starts", format!("`{name}` cannot be used, although no fault occurred: {why}{crash}{remedy}"))
    })
}

/// Fails the run if the system does not start because a program has crashed after it was ready.
fn blame_crash(world: &mut World<'_>) -> Result<(), Stop> {
    let crashed = world.machines().nodes().find(|node| world.servers().has_crashed_when_ready(*node));
    // The run that follows as an ordinary user decides about a program that may refuse root.
    let Some(node) = crashed.filter(|_| !world.logs().doubts_root()) else { return Ok(()) };
    world.report_early_crash(node);
    Err(Stop::Violated)
}

/// Writes the files of a machine, and runs its set-up.
pub fn prepare(world: &mut World<'_>, disks: &Disks, node: usize) -> Result<Result<(), SetupError>, Stop> {
    world.copy_prepared_disk(disks, node)?;
    if let Err(why) = give_disk(world, node, world.system().nodes[node].login.user)? {
        return Ok(Err(why));
    }
    let description = &world.system().nodes[node];
    for (path, text) in &description.files {
        let write = r#"mkdir -p "$(dirname "$FILE")" && cat > "$FILE""#;
        let environment = vec![("FILE".to_owned(), path.clone())];
        if let Err(source) = world.ask(node, &Program { environment, ..Program::shell(write, text) }, SETUP_MAX)? {
            return Ok(Err(SetupError::WriteFile { path: path.clone(), source }));
        }
    }
    if let Some(setup) = &description.setup
        && let Err(source) = world.ask(node, &world.servers().command(world.core(), node, setup), SETUP_MAX)?
    {
        return Ok(Err(SetupError::SetupCommand { machine: description.name.clone(), source }));
    }
    world.cluster().sync_disk(node as HostId);
    Ok(Ok(()))
}

/// Gives the disk of a machine to its user.
fn give_disk(world: &mut World<'_>, host: usize, user: u32) -> Result<Result<(), SetupError>, Stop> {
    if user == 0 {
        return Ok(Ok(()));
    }
    let program = Program::shell(&format!("chown {user}:{user} ."), "");
    let program = world.run_as(host, 0, Owner::Harness, &program)?;
    let reply = world.wait_for(program, SETUP_MAX)?;
    Ok(reply.map(drop).map_err(SetupError::ChownDisk))
}

/// Waits until a program can be used.
pub fn wait_until_ready(
    world: &mut World<'_>,
    node: usize,
    until_ns: u64,
) -> Result<Result<(), WithLogTail<NotReady>>, Stop> {
    wait_until_ready_unless(world, node, until_ns, &|_| false)
}

/// Waits until a program can be used, or until `is_in_vain`.
pub fn wait_until_ready_unless(
    world: &mut World<'_>,
    node: usize,
    until_ns: u64,
    is_in_vain: &dyn Fn(&World<'_>) -> bool,
) -> Result<Result<(), WithLogTail<NotReady>>, Stop> {
    loop {
        let Err(why) = check_ready(world, node)? else { return Ok(Ok(())) };
        let left_ns = until_ns.saturating_sub(world.now_ns());
        if left_ns == 0 || is_in_vain(world) || !world.servers().runs(node) && !world.core().will_start(node) {
            return Ok(Err(world.logs().with_last_words(node, why)));
        }
        world.pause(Nanos(left_ns.min(AGAIN.0)))?;
    }
}

/// Whether a program can be used now.
pub fn check_ready(world: &mut World<'_>, node: usize) -> Result<Result<(), NotReady>, Stop> {
    let Some(ready) = world.system().nodes[node].ready.as_ref().filter(|_| world.servers().runs(node)) else {
        return Ok(world.is_listening(node));
    };
    let reply = world.ask(node, &world.servers().command(world.core(), node, ready), ANSWER_MAX)?;
    Ok(reply.map(drop).map_err(|source| NotReady::CommandFailed { command: shown(ready), source }))
}

/// Each role must have a machine before the first fault. Otherwise, steps that name it would test nothing.
pub fn try_roles(world: &mut World<'_>) -> Result<(), Stop> {
    for (name, _) in &world.system().operator.roles {
        if let Err(why) = world.persist(|world, _| role(world, name))? {
            return fail("role-works", format!("although no fault occurred, {why}"));
        }
    }
    Ok(())
}
