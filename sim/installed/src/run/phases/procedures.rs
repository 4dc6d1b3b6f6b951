//! Executes admin procedures: the `[admin.NAME]` tables of a system file that have a list of steps, such as a restore.
//!
//! Like a patient operator, the script retries each step until it succeeds. Faults continue in the meantime, and end on
//! schedule. A step fails only if it still does not work when the `recovery` timeout after the faults expires.
//!
//! `retry` implements those retries, and decides who is to blame for a step that never succeeds. `lookahead` inspects
//! the remaining steps, to recognise that stopping a server is the beginning of a failover.

mod lookahead;
mod retry;

use harness::{event::Text, plan::Nanos};
use machine::cluster::HostId;

use self::{
    lookahead::NextChange,
    retry::{retry_step, retry_step_with_changing_node},
};
use super::{
    loss::{self, FailoverRead, LossTracker},
    reruns::{self, Rerun},
    start::{check_ready, prepare_node},
};
use crate::{
    check::ledger,
    facts::{Entries, Fact, excuse::RetainedData, frozen::FrozenText},
    run::{
        components::{
            disks::PreparedDisks,
            operator::{AdminInvocation, Loss, has_found_violation},
            servers::require_data_node,
        },
        state::{CommandError, Phase, RoleError, Stop},
        world::{
            World,
            data::Lag,
            targets::resolve_role,
            workload::{Notification, Stage},
        },
    },
    spec::{
        operator::{Admin, Command, OTHERS, ProcedureAction, ProcedureStep, SAME},
        settings::Variables,
    },
};

/// The failure of an admin command that targets a role, such as `leader`: either the role could not be resolved to a
/// node, or the command itself failed.
#[derive(Debug, thiserror::Error)]
enum RoleCommandError {
    #[error(transparent)]
    Role(RoleError),
    #[error(transparent)]
    Command(CommandError),
}

impl FrozenText for RoleCommandError {
    fn frozen_text(&self) -> String {
        match self {
            Self::Role(error) => error.frozen_text(),
            Self::Command(error) => error.frozen_text(),
        }
    }
}

/// The state of one `[admin.NAME]` table while its steps are executed. A table that another one calls has its own
/// `Procedure`.
struct Procedure<'a> {
    /// The disks that the nodes' `once` commands prepared, for setting up a wiped or replaced node.
    disks: &'a PreparedDisks,
    /// The admin table and the node that the plan's step started. For a nested table, this describes the outermost one.
    invocation: AdminInvocation,
    table: &'a Admin,
    /// The position of `table` among the system file's admin tables.
    table_index: usize,
    /// The node that this table works on.
    target: usize,
    /// The other members of the target's kind when the table began. `others` in a step refers to these.
    peers: Vec<usize>,
    /// The number of the current step, starting at 1.
    step_number: u64,
    /// Whether an earlier step has succeeded, in this table or in one that called it.
    has_earlier_success: bool,
    /// The data that must survive the steps that remove replicas.
    losses: LossTracker,
    /// The first `lose`, `wipe` or `start` step that will run after this table returns to its callers.
    next_change_in_callers: Option<NextChange>,
}

/// The state that a nested admin procedure inherits from the procedure that calls it. The outermost one uses the
/// default.
#[derive(Default)]
struct CallerState {
    losses: LossTracker,
    /// Whether a step has already succeeded in any of the calling tables.
    has_earlier_success: bool,
    /// The first `lose`, `wipe` or `start` step that will run after the nested table returns.
    next_change: Option<NextChange>,
}

impl<'a> Procedure<'a> {
    fn current_step(&self) -> &'a ProcedureStep {
        &self.table.steps[self.step_number as usize - 1]
    }

    /// Returns the node among `survivors` whose data a failover is certain to use: the only survivor, or else the
    /// procedure's target, if its table has a `node` key. Returns `None` if the system could pick any of them.
    fn certain_survivor(&self, survivors: &[usize]) -> Option<usize> {
        match survivors {
            [only] => Some(*only),
            _ if self.table.node.is_some() && survivors.contains(&self.target) => Some(self.target),
            _ => None,
        }
    }

    /// Returns the role, such as `leader`, that the current step targets, or `None` if it targets no role. A role must
    /// be resolved again for every attempt, because it can move to another node.
    fn current_role(&self, world: &World<'_>) -> Option<&'a str> {
        // A single command that is being retried uses its table's `node` key, unless the plan's step named a node.
        let uses_table_target = self.table.is_command
            && self.table_index == self.invocation.admin
            && self.invocation.is_node_chosen_by_table;
        let name = if uses_table_target { self.table.node.as_deref()? } else { &self.current_step().node };
        let is_role = world.system().operator.roles.iter().any(|(role, _)| role == name);
        is_role.then_some(name)
    }
}

/// Executes all steps of the `[admin.NAME]` table that `invocation` names, including nested tables. Afterwards, it
/// restarts any server that the table left down, waits until the replicas have dropped any lost writes, and resumes the
/// clients.
pub fn execute(world: &mut World<'_>, disks: &PreparedDisks, invocation: AdminInvocation) -> Result<(), Stop> {
    world.operator_mut().set_in_procedure(true);
    let last_data_node = world.machines().data_nodes().pop();
    let table_name = world.system().operator.admins[invocation.admin].name.as_str();
    let mut caller = CallerState::default();
    if lookahead::may_lose_writes(world, invocation.admin, invocation.node) {
        caller.losses.check_before_loss(world, table_name, Lag::MustEnd)?;
    }
    let losses = execute_table(world, disks, invocation, invocation.admin, invocation.node, caller)?;

    for node in world.machines().nodes() {
        if world.servers().is_held_down(node) {
            world.set_held_down(node, false);
            world.start_server(node)?;
        }
    }
    // If the system had data nodes before, the procedure must leave at least one.
    if let Some(node) = last_data_node {
        require_data_node(world.run(), node)?;
    }
    losses.await_stale_replicas(world, table_name)?;

    world.operator_mut().set_in_procedure(false);
    world.record_fact(invocation.node, Fact::AdminEnded { name: Text::from(table_name) });
    world.note_finished_admin(invocation.admin);
    world.run_stage(Stage::Resume)
}

/// Executes the steps of the `[admin.NAME]` table at `table_index` for the node `target`. Returns the caller's record
/// of the data that must survive, updated with this table's steps.
fn execute_table(
    world: &mut World<'_>,
    disks: &PreparedDisks,
    invocation: AdminInvocation,
    table_index: usize,
    target: usize,
    caller: CallerState,
) -> Result<LossTracker, Stop> {
    let table = &world.system().operator.admins[table_index];
    let mut procedure = Procedure {
        disks,
        invocation,
        table,
        table_index,
        target,
        peers: world.machines().peers(target),
        step_number: 0,
        has_earlier_success: caller.has_earlier_success,
        losses: caller.losses,
        next_change_in_callers: caller.next_change,
    };
    world.notify_workloads(Notification::Admin(table));

    for step in &table.steps {
        procedure.step_number += 1;
        if !table.is_command {
            let name = Text::from(table.name.as_str());
            let does = Text::from(step.action.name());
            world.record_fact(target, Fact::AdminStep { name, step: procedure.step_number, does });
        }
        execute_step(world, &mut procedure, step)?;
        world.operator_mut().note_success(table_index, procedure.step_number, target);
        procedure.has_earlier_success = true;
    }
    Ok(procedure.losses)
}

/// Resolves the nodes that a step of an admin procedure names, and applies its action to them. If the step stops
/// servers at the beginning of a failover, this also records the data that the failover must preserve.
fn execute_step(world: &mut World<'_>, procedure: &mut Procedure<'_>, step: &ProcedureStep) -> Result<(), Stop> {
    if let ProcedureAction::Run(command) | ProcedureAction::Check(command) = &step.action
        && let Some(role) = procedure.current_role(world)
    {
        return retry_command_on_role(world, procedure, command, role);
    }

    let nodes = match resolve_nodes(world, &step.node, procedure.target, &procedure.peers) {
        Some(nodes) => nodes,
        None => vec![retry_step(world, procedure, procedure.target, |world| resolve_role(world, &step.node))?],
    };
    if matches!(step.action, ProcedureAction::Start(_) | ProcedureAction::Restart(_)) {
        // A wiped node counts as a replica again once it starts.
        procedure.losses.wiped_nodes.retain(|node| !nodes.contains(node));
    }

    let failover_survivors = match step.action {
        ProcedureAction::Stop | ProcedureAction::Kill => lookahead::failover_survivors(world, procedure, &nodes),
        _ => None,
    };
    let Some(survivors) = failover_survivors else { return apply_action(world, procedure, step, &nodes) };

    procedure.losses.check_before_loss(world, &procedure.table.name, Lag::MayLast)?;
    // The system may fail over as soon as these servers stop. Clients would then see lost writes before the later
    // `lose` or `wipe` step tells the checkers to tolerate that.
    world.run_stage(Stage::Interrupt)?;
    apply_action(world, procedure, step, &nodes)?;

    // The failover itself must not destroy the data that the survivor holds at this point.
    if let Some(survivor) = procedure.certain_survivor(&survivors)
        && procedure.losses.remembered.is_none()
    {
        for read_id in loss::read_data_to_keep(world, &procedure.table.name, &[survivor])? {
            procedure.losses.failover_reads.push(FailoverRead { node: survivor, read_id });
        }
    }
    Ok(())
}

/// Returns the nodes that `name`, the `node` key of a step in an admin procedure, refers to. Returns `None` for a role
/// such as `leader`, which only a command can resolve.
///
/// `same` means `target`, and `others` means `peers`. A kind of node means its current members, or all nodes of that
/// kind if none of them is a member.
fn resolve_nodes(world: &World<'_>, name: &str, target: usize, peers: &[usize]) -> Option<Vec<usize>> {
    let matching = world.machines().resolve_name(name);
    let members = world.machines().members();
    if !matching.is_empty() {
        let matching_members: Vec<usize> = members.into_iter().filter(|node| matching.contains(node)).collect();
        return Some(if matching_members.is_empty() { matching } else { matching_members });
    }
    match name {
        SAME => Some(vec![target]),
        OTHERS => Some(peers.to_vec()),
        "all" => Some(members),
        _ => None,
    }
}

/// Applies the action of a step in an admin procedure, such as `run`, `stop` or `wipe`, to `nodes`. It retries whatever
/// can fail until it succeeds.
fn apply_action(
    world: &mut World<'_>,
    procedure: &mut Procedure<'_>,
    step: &ProcedureStep,
    nodes: &[usize],
) -> Result<(), Stop> {
    match &step.action {
        ProcedureAction::Run(command) | ProcedureAction::Check(command) => {
            for &node in nodes {
                retry_step(world, procedure, node, |world| run_command_once(world, procedure, command, node))?;
            }
        }
        ProcedureAction::Stop => stop_and_keep_down(world, nodes)?,
        ProcedureAction::Kill => kill_and_keep_down(world, nodes)?,
        ProcedureAction::Start(variables) => start_and_await(world, procedure, nodes, variables)?,
        ProcedureAction::Restart(variables) => {
            for &node in nodes {
                stop_and_keep_down(world, &[node])?;
                start_and_await(world, procedure, &[node], variables)?;
            }
        }
        ProcedureAction::Lose { may_lose } => {
            prepare_for_loss(world, procedure, nodes, *may_lose)?;
            procedure.losses.stale_nodes.retain(|node| !nodes.contains(node));
            for &node in nodes {
                world.lose_node(node)?;
            }
        }
        ProcedureAction::Wipe { may_lose } => {
            prepare_for_loss(world, procedure, nodes, *may_lose)?;
            procedure.losses.wiped_nodes.extend(nodes);
            procedure.losses.stale_nodes.retain(|node| !nodes.contains(node));
            kill_and_keep_down(world, nodes)?;
            for &node in nodes {
                reprovision(world, procedure, node)?;
            }
        }
        ProcedureAction::Remember => {
            let keys = dump_keys(world, procedure, nodes)?;
            let reads = loss::read_data_to_keep(world, &procedure.table.name, nodes)?;
            procedure.losses.has_full_backup = world.machines().data_nodes().iter().all(|node| nodes.contains(node));
            procedure.losses.remembered = Some(RetainedData { keys, reads, ..RetainedData::default() });
        }
        ProcedureAction::Wait(duration) => world.run_for(*duration)?,
        ProcedureAction::Rest(duration) => rest(world, procedure, *duration)?,
        ProcedureAction::Admin(table_index) => call_nested_table(world, procedure, *table_index, nodes)?,
    }
    Ok(())
}

/// Lets the replicas catch up, without faults and without new writes.
fn rest(world: &mut World<'_>, procedure: &Procedure<'_>, duration: Nanos) -> Result<(), Stop> {
    // Each attempt renews both, because a server may take long to become ready.
    let calm = |world: &mut World<'_>, time| {
        world.suspend_faults(time);
        if world.phase() == Phase::Work {
            world.keep_clients_paused_for(time);
        }
    };
    for node in world.machines().members() {
        retry_step(world, procedure, node, |world| {
            calm(world, duration);
            Ok(check_ready(world, node)?.map_err(|reason| world.logs().with_log_tail(node, reason)))
        })?;
    }
    // The next step must come before the first new write or fault.
    calm(world, Nanos(duration.0 + 1));
    world.set_clients_paused(true);
    world.run_for(duration)?;
    world.set_clients_paused(false);
    Ok(())
}

/// Executes the `admin` step of a procedure: runs the `[admin.NAME]` table at `table_index` once for each of `nodes`,
/// with that node as target.
fn call_nested_table(
    world: &mut World<'_>,
    procedure: &mut Procedure<'_>,
    table_index: usize,
    nodes: &[usize],
) -> Result<(), Stop> {
    for (index, &node) in nodes.iter().enumerate() {
        let later_nodes = &nodes[index + 1..];
        let next_change = lookahead::first_change_in_table(world, table_index, later_nodes)
            .or_else(|| lookahead::next_change(world, procedure));
        let caller = CallerState {
            losses: std::mem::take(&mut procedure.losses),
            has_earlier_success: procedure.has_earlier_success,
            next_change,
        };
        procedure.losses = execute_table(world, procedure.disks, procedure.invocation, table_index, node, caller)?;
    }
    Ok(())
}

/// Retries a command of an admin procedure until it succeeds. Each attempt first looks up which node currently has
/// `role`, such as `leader`, and runs the command for that node.
fn retry_command_on_role(
    world: &mut World<'_>,
    procedure: &Procedure<'_>,
    command: &Command,
    role: &str,
) -> Result<(), Stop> {
    retry_step_with_changing_node(world, procedure, procedure.target, |world, node| {
        *node = match resolve_role(world, role)? {
            Ok(role_holder) => role_holder,
            Err(error) => return Ok(Err(RoleCommandError::Role(error))),
        };
        Ok(run_command_once(world, procedure, command, *node)?.map_err(RoleCommandError::Command))
    })
}

/// Runs the command of an admin procedure's `run` or `check` step for one node, and waits for it. The inner error is
/// the command's failure. If it exits with status 99, it has detected a violation, and the run stops.
fn run_command_once(
    world: &mut World<'_>,
    procedure: &Procedure<'_>,
    command: &Command,
    node: usize,
) -> Result<Result<(), CommandError>, Stop> {
    let admin = procedure.invocation.admin;
    let is_single_command = world.system().operator.admins[admin].is_command;
    if is_single_command {
        reruns::check_before_retry(world, Rerun { admin, node, is_at_rest: false })?;
    }

    // If this turns out to be the last attempt, `retry` needs to know whether it reached a server.
    if procedure.has_earlier_success && world.phase() == Phase::Healed {
        world.forget_contacts();
    }

    let started = if is_single_command {
        world.start_admin_command(admin, command, node)?
    } else {
        world.start_operator_command(command, node)?
    };
    let program = match started {
        Ok(program) => program,
        Err(error) => return Ok(Err(error)),
    };
    if let Err(error) = world.wait_for_command(program, procedure.table.timeout)? {
        if has_found_violation(world.run(), world.programs(), procedure.table_index, program, &error) {
            return world.fail_admin_check(procedure.table_index, node, &error);
        }
        return Ok(Err(error));
    }

    // An operator who edits the files of a stopped server waits until they have reached the disk.
    if command.is_local && world.servers().is_held_down(node) {
        world.cluster().sync_disk(node as HostId);
    }
    Ok(Ok(()))
}

/// Shuts down the servers of `nodes` cleanly, and waits until all have exited. They stay down until the current admin
/// procedure starts them or ends.
fn stop_and_keep_down(world: &mut World<'_>, nodes: &[usize]) -> Result<(), Stop> {
    for &node in nodes {
        world.set_held_down(node, true);
        world.stop_server(node, Nanos::ZERO);
    }
    world.run_until(u64::MAX, &|world| nodes.iter().all(|node| !world.servers().is_running(*node)))
}

/// Kills the servers of `nodes`. They stay down until the current admin procedure starts them or ends.
fn kill_and_keep_down(world: &mut World<'_>, nodes: &[usize]) -> Result<(), Stop> {
    for &node in nodes {
        world.set_held_down(node, true);
        if world.servers().is_running(node) {
            world.kill_server(node)?;
        }
    }
    Ok(())
}

/// Starts the servers of `nodes`, and waits until they are ready. A lost or spare node is first set up from scratch.
///
/// Until a server is ready, each of its starts receives `variables`, including a restart after a fault.
fn start_and_await(
    world: &mut World<'_>,
    procedure: &Procedure<'_>,
    nodes: &[usize],
    variables: &Variables,
) -> Result<(), Stop> {
    for &node in nodes {
        if world.machines().is_absent(node) {
            reprovision(world, procedure, node)?;
        }
    }
    for &node in nodes {
        world.set_held_down(node, false);
        world.set_awaited_start(node, Some(variables.clone()));
        world.start_server(node)?;
    }
    for &node in nodes {
        retry_step(world, procedure, node, |world| {
            Ok(check_ready(world, node)?.map_err(|reason| world.logs().with_log_tail(node, reason)))
        })?;
        world.set_awaited_start(node, None);
    }
    Ok(())
}

/// Sets up a node from scratch: adds it to the system, wipes its disk, writes its `files`, and runs its `setup`
/// command. Its server stays down.
fn reprovision(world: &mut World<'_>, procedure: &Procedure<'_>, node: usize) -> Result<(), Stop> {
    kill_and_keep_down(world, &[node])?;
    world.add_member(node);
    retry_step(world, procedure, node, |world| {
        world.wipe_disk(node)?;
        // The server is held down, so this only restores the machine's power.
        world.start_server(node)?;
        prepare_node(world, procedure.disks, node)
    })
}

/// Called before an admin procedure's `lose` or `wipe` step destroys the disks of the `lost` nodes. If the step may
/// lose writes, this determines the data that must survive, and tells the checkers to tolerate the loss of the rest.
///
/// That data comes from the last `remember` step, or else from the procedure's target if it survives, or else from the
/// first surviving replica. `may_lose` is the step's `may-lose` key.
fn prepare_for_loss(
    world: &mut World<'_>,
    procedure: &mut Procedure<'_>,
    lost: &[usize],
    may_lose: Option<bool>,
) -> Result<(), Stop> {
    let Some(survivors) = procedure.losses.survivors_if_lossy(world.machines(), lost, may_lose) else {
        world.operator_mut().note_loss(Loss::Machine);
        procedure.losses.forbid_loss(world, &procedure.table.name);
        return Ok(());
    };
    procedure.losses.check_before_loss(world, &procedure.table.name, Lag::MayLast)?;
    world.operator_mut().note_loss(Loss::Writes);

    let preferred_survivor =
        if survivors.contains(&procedure.target) { Some(procedure.target) } else { survivors.first().copied() };
    let (mut must_keep, source_node) = match (&procedure.losses.remembered, preferred_survivor) {
        (Some(remembered), _) => (RetainedData { is_remembered: true, ..remembered.clone() }, None),
        (None, Some(survivor)) => {
            let keys = dump_keys(world, procedure, &[survivor])?;
            let can_read = world.readable_data().any(|data| data.has_reads(world));
            let reads = if can_read && procedure.certain_survivor(&survivors).is_some() {
                read_survivor_alone(world, procedure, survivor, lost)?
            } else {
                Vec::new()
            };
            (RetainedData { keys, reads, ..RetainedData::default() }, Some(survivor))
        }
        (None, None) => (RetainedData::default(), None),
    };

    must_keep.unstated_in = may_lose.is_none().then(|| procedure.table.name.clone());
    procedure.losses.stale_nodes.extend(survivors.iter().filter(|node| Some(**node) != source_node));
    procedure.losses.excuse_loss(world, &procedure.table.name, procedure.target, must_keep, source_node)
}

/// Kills the servers that are about to be `lost`, and then reads the workloads' data on `survivor`, to learn which
/// writes must survive a failover to it. Returns the IDs of the groups of reads.
///
/// The servers are killed first because a client's read, unlike a `dump`, could be served with their data.
fn read_survivor_alone(
    world: &mut World<'_>,
    procedure: &Procedure<'_>,
    survivor: usize,
    lost: &[usize],
) -> Result<Vec<u64>, Stop> {
    world.run_stage(Stage::Interrupt)?;
    // The remaining clients must not see a failover before the loss is excused.
    world.set_clients_paused(true);
    kill_and_keep_down(world, lost)?;
    let read_ids = loss::read_data_to_keep(world, &procedure.table.name, &[survivor])?;
    world.set_clients_paused(false);
    Ok(read_ids)
}

/// Returns all keys and values that `nodes` store, so that the checkers can require them after a loss of writes. It
/// retries the user's `dump` command for each node until it succeeds. Returns `None` if the system file has no such
/// command.
fn dump_keys(world: &mut World<'_>, procedure: &Procedure<'_>, nodes: &[usize]) -> Result<Option<Entries>, Stop> {
    let Some(data) = world.readable_data().find(|data| data.has_dump(world)) else { return Ok(None) };
    let mut contents = ledger::Contents::new();
    for &node in nodes {
        contents.extend(retry_step(world, procedure, node, |world| data.dump(world, node))?);
    }
    Ok(Some(ledger::encode_entries(&contents)))
}
