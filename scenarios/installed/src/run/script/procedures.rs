//! Carries out the steps of a procedure, as a patient operator does: each until it has succeeded.
//!
//! Faults go on meanwhile, and end at their time. A step fails only if the time of recovery has passed after that.

use harness::{event::Text, plan::Nanos};
use machine::cluster::HostId;

use super::{
    loss::{self, Losses},
    patience::Patience,
    start::{check_ready, prepare},
};
use crate::{
    check::ledger,
    facts::{Entries, Fact, excuse::Kept, frozen::FrozenText},
    last_words::{cause_with_files, names_a_mistake},
    run::{
        core::{CommandError, Doubt, Phase, RoleError, Stop},
        parts::{disks::Disks, invariants::OBJECTION, operator::Errand, servers::demand_data},
        world::{
            World,
            targets::role,
            workload::{Happening, Stage},
        },
    },
    spec::{
        operator::{Admin, Command, Do, Move, SAME},
        settings::Variables,
    },
};

/// The pauses between the attempts of a step: the first one, and the longest.
const PAUSES: [Nanos; 2] = [Nanos::millis(250), Nanos::secs(2)];

/// The reason why a command failed that runs for the machine with a role.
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

/// A procedure that runs.
struct Procedure<'a> {
    disks: &'a Disks,
    /// The admin table and the node that the step of the plan has asked for. A nested table has those of the outermost
    /// one.
    errand: Errand,
    /// The table of the procedure. `number` is its position.
    admin: &'a Admin,
    number: usize,
    /// The machine that the procedure works on. `others` are the other members of its kind at the beginning.
    node: usize,
    others: Vec<usize>,
    /// The number of the present step, from 1 on.
    step: u64,
    /// Whether an earlier step has succeeded, here or in a table around this one.
    is_later: bool,
    losses: Losses,
    /// The first loss or start that the tables around this one have after this table ends.
    afterwards: Option<Next>,
}

/// A later step that decides whether a stop begins a failover.
#[derive(Clone)]
enum Next {
    /// The step takes these nodes away. The second field is its `may-lose`.
    Loss(Vec<usize>, Option<bool>),
    /// The step starts a program, or only a role says which machine it loses.
    Other,
}

/// The first loss or start among these steps and in their nested tables, for a node and the others of its kind.
fn first_of(world: &World<'_>, steps: &[Move], own: (usize, &[usize])) -> Option<Next> {
    steps.iter().find_map(|step| match (&step.action, named(world, &step.node, own)) {
        (Do::Lose { may_lose } | Do::Wipe { may_lose }, Some(lost)) => Some(Next::Loss(lost, *may_lose)),
        (Do::Lose { .. } | Do::Wipe { .. } | Do::Start(_), _) => Some(Next::Other),
        (Do::Admin(table), nodes) => first_of_table(world, *table, &nodes.unwrap_or(vec![own.0])),
        _ => None,
    })
}

/// The first loss or start in a table that runs for each of `nodes`, including its nested tables.
fn first_of_table(world: &World<'_>, table: usize, nodes: &[usize]) -> Option<Next> {
    let steps = &world.system().operator.admins[table].moves;
    nodes.iter().find_map(|node| first_of(world, steps, (*node, &world.machines().others(*node))))
}

/// The machines that a step names, unless it names a role. Those of a kind are its members, if it has any.
fn named(world: &World<'_>, name: &str, (node, others): (usize, &[usize])) -> Option<Vec<usize>> {
    let called = world.machines().called(name);
    let all = world.machines().members();
    let members: Vec<usize> = all.iter().copied().filter(|node| called.contains(node)).collect();
    match name {
        _ if !members.is_empty() => Some(members),
        _ if !called.is_empty() => Some(called),
        SAME => Some(vec![node]),
        "others" => Some(others.to_vec()),
        "all" => Some(all),
        _ => None,
    }
}

impl<'a> Procedure<'a> {
    fn present(&self) -> &'a Move {
        &self.admin.moves[self.step as usize - 1]
    }

    /// The copies that the next loss leaves, if it takes one of these nodes away and excuses a loss of writes.
    fn later_survivors(&self, world: &World<'_>, nodes: &[usize]) -> Option<Vec<usize>> {
        let Some(Next::Loss(lost, may_lose)) = self.next(world) else { return None };
        let lost = Some(lost).filter(|lost| lost.iter().any(|node| nodes.contains(node)))?;
        self.losses.survivors(world.machines(), &lost, may_lose)
    }

    /// The first loss or start after the present step, here or in a table around this one.
    fn next(&self, world: &World<'_>) -> Option<Next> {
        first_of(world, &self.admin.moves[self.step as usize..], (self.node, &self.others)).or(self.afterwards.clone())
    }

    /// The copy among `left` with which the procedure certainly goes on.
    fn survivor(&self, left: &[usize]) -> Option<usize> {
        left.iter().copied().find(|node| left.len() == 1 || *node == self.node && self.admin.node.is_some())
    }

    /// The role whose machine the present step works on. Such a machine may change between two attempts.
    fn role(&self, world: &World<'_>) -> Option<&'a str> {
        let is_of_table = self.admin.is_command && self.number == self.errand.admin && self.errand.is_chosen;
        let name = if is_of_table { self.admin.node.as_deref()? } else { &self.present().node };
        world.system().operator.roles.iter().any(|(role, _)| role == name).then_some(name)
    }
}

/// Carries out a whole table.
pub fn carry_out(world: &mut World<'_>, disks: &Disks, errand: Errand) -> Result<(), Stop> {
    world.operator_mut().set_busy(true);
    let last_holder = world.machines().holders().pop();
    let losses = procedure(world, (disks, errand), (errand.admin, errand.node), <_>::default())?;
    for node in world.machines().nodes() {
        if world.servers().is_held(node) {
            world.hold(node, false);
            world.start(node)?;
        }
    }
    last_holder.map_or(Ok(()), |node| demand_data(world.core(), node))?;
    losses.settle(world, &world.system().operator.admins[errand.admin].name)?;
    world.operator_mut().set_busy(false);
    let name = Text::from(&world.system().operator.admins[errand.admin].name[..]);
    world.fact(errand.node, Fact::AdminEnded { name });
    world.play(Stage::Resume)
}

/// Carries out the table at a position for a node. Returns the losses so far.
fn procedure(
    world: &mut World<'_>,
    (disks, errand): (&Disks, Errand),
    (number, node): (usize, usize),
    (losses, is_later, afterwards): (Losses, bool, Option<Next>),
) -> Result<Losses, Stop> {
    let admin = &world.system().operator.admins[number];
    let others = world.machines().others(node);
    let mut procedure = Procedure { disks, errand, admin, number, node, others, step: 0, is_later, losses, afterwards };
    world.tell(Happening::Admin(admin));
    for step in &admin.moves {
        procedure.step += 1;
        if !admin.is_command {
            let name = Text::from(&admin.name[..]);
            let does = Text::from(step.action.word());
            world.fact(node, Fact::AdminStep { name, step: procedure.step, does });
        }
        make(world, &mut procedure, step)?;
        world.operator_mut().note_success(number, procedure.step, node);
        procedure.is_later = true;
    }
    Ok(procedure.losses)
}

fn make(world: &mut World<'_>, procedure: &mut Procedure<'_>, step: &Move) -> Result<(), Stop> {
    if let (Do::Run(command) | Do::Check(command), Some(name)) = (&step.action, procedure.role(world)) {
        let mut node = procedure.node;
        return insist_on(world, procedure, &mut node, |world, node| match role(world, name)? {
            Ok(found) => {
                *node = found;
                Ok(attempt(world, procedure, command, found)?.map_err(RoleCommandError::Command))
            }
            Err(error) => Ok(Err(RoleCommandError::Role(error))),
        });
    }
    let nodes = match named(world, &step.node, (procedure.node, &procedure.others)) {
        Some(nodes) => nodes,
        None => vec![insist(world, procedure, procedure.node, |world| role(world, &step.node))?],
    };
    if matches!(step.action, Do::Start(_) | Do::Restart(_)) {
        procedure.losses.emptied.retain(|node| !nodes.contains(node));
    }
    let is_stop = matches!(step.action, Do::Stop | Do::Kill);
    let left = is_stop.then(|| procedure.later_survivors(world, &nodes)).flatten();
    if left.is_some() {
        // After a failover, clients would see the loss before its excuse.
        world.play(Stage::Interrupt)?;
    }
    act(world, procedure, step, nodes)?;
    // The failover itself must not destroy what the survivor has now.
    if let Some(survivor) =
        left.and_then(|left| procedure.survivor(&left)).filter(|_| procedure.losses.remembered.is_none())
    {
        let reads = loss::read(world, &procedure.admin.name, &[survivor])?;
        procedure.losses.early.extend(reads.into_iter().map(|read| (survivor, read)));
    }
    Ok(())
}

/// Does what a step says, for its machines.
fn act(world: &mut World<'_>, procedure: &mut Procedure<'_>, step: &Move, nodes: Vec<usize>) -> Result<(), Stop> {
    match &step.action {
        Do::Run(command) | Do::Check(command) => nodes
            .into_iter()
            .try_for_each(|node| insist(world, procedure, node, |world| attempt(world, procedure, command, node))),
        Do::Stop => stop_all(world, &nodes),
        Do::Kill => {
            nodes.into_iter().for_each(|node| hold_down(world, node));
            Ok(())
        }
        Do::Start(variables) => start_again(world, procedure, &nodes, variables),
        Do::Restart(variables) => nodes.into_iter().try_for_each(|node| {
            stop_all(world, &[node])?;
            start_again(world, procedure, &[node], variables)
        }),
        Do::Lose { may_lose } => {
            allow_loss(world, procedure, &nodes, *may_lose)?;
            procedure.losses.stale.retain(|node| !nodes.contains(node));
            nodes.into_iter().try_for_each(|node| world.lose(node))
        }
        Do::Wipe { may_lose } => {
            allow_loss(world, procedure, &nodes, *may_lose)?;
            procedure.losses.emptied.extend(&nodes);
            procedure.losses.stale.retain(|node| !nodes.contains(node));
            nodes.iter().for_each(|node| hold_down(world, *node));
            nodes.into_iter().try_for_each(|node| renew(world, procedure, node))
        }
        Do::Remember => {
            let keys = keys_of(world, procedure, &nodes)?;
            let reads = loss::read(world, &procedure.admin.name, &nodes)?;
            procedure.losses.has_whole_backup = world.machines().holders().iter().all(|node| nodes.contains(node));
            procedure.losses.remembered = Some(Kept { keys, reads, adds_keys: false });
            Ok(())
        }
        Do::Wait(time) => world.pause(*time),
        Do::Admin(earlier) => nodes.iter().enumerate().try_for_each(|(turn, node)| {
            let afterwards = first_of_table(world, *earlier, &nodes[turn + 1..]).or_else(|| procedure.next(world));
            let around = (std::mem::take(&mut procedure.losses), procedure.is_later, afterwards);
            procedure.losses = self::procedure(world, (procedure.disks, procedure.errand), (*earlier, *node), around)?;
            Ok(())
        }),
    }
}

/// Makes attempts until one succeeds.
fn insist<T, E: FrozenText>(
    world: &mut World<'_>,
    procedure: &Procedure<'_>,
    mut node: usize,
    mut attempt: impl FnMut(&mut World<'_>) -> Result<Result<T, E>, Stop>,
) -> Result<T, Stop> {
    insist_on(world, procedure, &mut node, |world, _| attempt(world))
}

/// Makes attempts until one succeeds. Each attempt may set `node` to the node that it is about, for the log and the
/// report.
fn insist_on<T, E: FrozenText>(
    world: &mut World<'_>,
    procedure: &Procedure<'_>,
    node: &mut usize,
    mut attempt: impl FnMut(&mut World<'_>, &mut usize) -> Result<Result<T, E>, Stop>,
) -> Result<T, Stop> {
    let began_ns = world.now_ns();
    let mut pause = PAUSES[0];
    let mut patience = Patience::new(world);
    loop {
        let why = match attempt(world, node)? {
            Ok(result) => return Ok(result),
            Err(why) => why,
        };
        world.print_log_line(*node, || format!("<`{}` tries again> {why}", procedure.admin.name));
        if !loss::has_time(world, began_ns) {
            return Err(give_up(world, procedure, *node, &why));
        }
        patience.note_failure(world);
        world.pause(pause)?;
        pause = Nanos(PAUSES[1].0.min(pause.0 * 3 / 2));
    }
}

/// Reports a step that has failed for the whole time of recovery. If the step has never worked, a control tests the
/// system file.
fn give_up(world: &mut World<'_>, procedure: &Procedure<'_>, node: usize, why: &impl FrozenText) -> Stop {
    let Procedure { admin, errand, step, .. } = *procedure;
    let name = &admin.name;
    let machine = world.name(node);
    let does = &procedure.present().action;
    let words = if admin.is_command { String::new() } else { format!("step {step}, `{}`: ", does.word()) };
    let site = format!("{name}: {}", cause_with_files(&why.frozen_text()));
    let is_check = matches!(does, Do::Check(_));
    let fact = Fact::AdminFailed {
        name: Text::from(&name[..]),
        why: format!("for {machine}: {words}{why}").into(),
        site,
        is_check,
    };
    world.fact(node, fact);
    let same_node = Some(procedure.node).filter(|_| !errand.is_chosen);
    // The system has answered the command, in a state that earlier steps have made. No control can have another one.
    let machines = world.machines();
    let wire = &world.core().cluster.wire;
    let has_talked = machines.nodes().any(|node| wire.have_talked(machines.operator() as HostId, node as HostId));
    let is_refused = procedure.is_later && has_talked && matches!(does, Do::Run(command) if !command.is_local);
    // After `setup`, a step that starts a program runs only the command of the node. Its exit would be a violation,
    // too.
    let is_start = matches!(does, Do::Start(_) | Do::Restart(_)) && world.servers().is_awaited(node);
    let has_worked = world.operator().has_worked(procedure.number, step, same_node)
        || is_start && world.servers().has_worked(world.core(), node);
    if has_worked || (is_check || is_refused) && !names_a_mistake(&why.to_string()) {
        return Stop::Violated;
    }
    let table = (
        world.system().operator.admins[errand.admin].name.clone(),
        (!errand.is_chosen).then(|| world.name(errand.node)),
    );
    let mistake = format!("`{name}` fails for `{machine}`, although no fault is the cause: {words}{why}");
    Stop::Doubted(Doubt { table: Some(table), mistake })
}

/// Runs the command of a step once.
fn attempt(
    world: &mut World<'_>,
    procedure: &Procedure<'_>,
    command: &Command,
    node: usize,
) -> Result<Result<(), CommandError>, Stop> {
    if procedure.is_later && world.phase() == Phase::Healed {
        world.forget_contacts();
    }
    let reply = match world.start_command(command, node)? {
        Ok(program) => match world.wait_for(program, procedure.admin.timeout)? {
            Err(why) if world.programs().status(program) == Some(OBJECTION) => {
                return world.fail_admin_check(procedure.number, node, &why);
            }
            reply => reply,
        },
        Err(why) => Err(why),
    };
    // An operator who changes the files of a stopped program lets them reach the disk.
    if reply.is_ok() && command.is_local && world.servers().is_held(node) {
        world.cluster().sync_disk(node as HostId);
    }
    Ok(reply.map(drop))
}

fn stop_all(world: &mut World<'_>, nodes: &[usize]) -> Result<(), Stop> {
    for node in nodes {
        world.hold(*node, true);
        world.ask_to_stop(*node, Nanos::ZERO);
    }
    world.go_on(u64::MAX, &|world| nodes.iter().all(|node| !world.servers().runs(*node)))
}

/// Kills the program of a machine, and keeps faults from starting it.
fn hold_down(world: &mut World<'_>, node: usize) {
    world.hold(node, true);
    if world.servers().runs(node) {
        world.kill(node);
    }
}

/// Starts programs, and waits until they can be used. Until then, each start has the variables.
fn start_again(
    world: &mut World<'_>,
    procedure: &Procedure<'_>,
    nodes: &[usize],
    variables: &Variables,
) -> Result<(), Stop> {
    for node in nodes {
        if world.machines().is_absent(*node) {
            renew(world, procedure, *node)?;
        }
    }
    for node in nodes {
        world.hold(*node, false);
        world.await_with(*node, Some(variables.clone()));
        world.start(*node)?;
    }
    for node in nodes {
        insist(world, procedure, *node, |world| {
            Ok(check_ready(world, *node)?.map_err(|why| world.logs().with_last_words(*node, why)))
        })?;
        world.await_with(*node, None);
    }
    Ok(())
}

/// Gives a machine an empty disk with its files and its set-up. Its program stays down.
fn renew(world: &mut World<'_>, procedure: &Procedure<'_>, node: usize) -> Result<(), Stop> {
    hold_down(world, node);
    world.add_member(node);
    insist(world, procedure, node, |world| {
        world.wipe_disk(node)?;
        // The program is held, so this only brings back the power.
        world.start(node)?;
        prepare(world, procedure.disks, node)
    })
}

/// Excuses the writes that the loss of these nodes may lose.
fn allow_loss(
    world: &mut World<'_>,
    procedure: &mut Procedure<'_>,
    lost: &[usize],
    may_lose: Option<bool>,
) -> Result<(), Stop> {
    let Some(left) = procedure.losses.survivors(world.machines(), lost, may_lose) else {
        procedure.losses.forbid(world, &procedure.admin.name);
        return Ok(());
    };
    let named = left.iter().find(|node| **node == procedure.node);
    let (kept, survivor) = match (&procedure.losses.remembered, named.or(left.first())) {
        (Some(kept), _) => (kept.clone(), None),
        (None, None) => (Kept::default(), None),
        (None, Some(survivor)) => {
            let mut kept = Kept { keys: keys_of(world, procedure, &[*survivor])?, ..Kept::default() };
            if world.data().any(|data| data.has_reads(world)) && procedure.survivor(&left).is_some() {
                // Unlike `dump`, a read of the survivor may get its answer from the others.
                world.play(Stage::Interrupt)?;
                // The other clients must not see a failover before its excuse.
                world.hold_clients(true);
                lost.iter().for_each(|node| hold_down(world, *node));
                kept.reads.extend(loss::read(world, &procedure.admin.name, &[*survivor])?);
                world.hold_clients(false);
            }
            (kept, Some(*survivor))
        }
    };
    procedure.losses.stale.extend(left.iter().filter(|node| Some(**node) != survivor));
    procedure.losses.excuse(world, (&procedure.admin.name, procedure.node), kept, survivor)
}

/// All keys that these nodes have, if a workload can dump them.
fn keys_of(world: &mut World<'_>, procedure: &Procedure<'_>, nodes: &[usize]) -> Result<Option<Entries>, Stop> {
    let Some(data) = world.data().find(|data| data.has_dump(world)) else { return Ok(None) };
    let mut keys = ledger::Contents::new();
    for node in nodes {
        keys.extend(insist(world, procedure, *node, |world| data.dump(world, *node))?);
    }
    Ok(Some(ledger::entries(&keys)))
}
