//! The time of operations and faults, in which the operator carries out the admin steps and the checks.

use harness::{event::Text, plan::Nanos};

use super::{
    procedures::carry_out,
    rest::{is_led_by_operations, outlasts_clients, skip_idle_time},
    waits,
};
use crate::{
    facts::Fact,
    run::{
        core::{Core, NoEffect, Phase, Stop},
        parts::{disks::Disks, operator::Errand, pairs::Activity},
        world::{
            World,
            steps::begin_step,
            targets::target,
            workload::{Happening, Stage},
        },
    },
    spec::{
        knobs,
        operator::{Admin, Do},
        steps::Action,
    },
};

/// The time by which a run may outlast `time` to apply all its operations.
const OPERATIONS_MAX: Nanos = Nanos::secs(3600);

/// The steps of the plan begin, and the clients get their work.
pub fn begin(world: &mut World<'_>, halt: Option<Nanos>) -> Result<(), Stop> {
    if is_led_by_operations(world) {
        world.extend_fault_phase(OPERATIONS_MAX);
    } else if world.takes_orders() || world.core().observer.is_some() || outlasts_clients(world) {
        let overtime = world.plan().knobs.get(knobs::OVERTIME);
        world.extend_fault_phase(overtime);
    }
    world.begin_fault_phase(halt);
    world.play(Stage::Work)
}

/// Lets the time of operations and faults pass, and carries out the admin steps meanwhile.
pub fn work(world: &mut World<'_>, disks: &Disks) -> Result<(), Stop> {
    while world.phase() == Phase::Work {
        match world.operator_mut().next() {
            Some(position) => operate(world, disks, position)?,
            None => {
                let until_ns = skip_idle_time(world);
                world.go_on(until_ns, &|world| world.phase() != Phase::Work || world.operator().has_queue())?;
            }
        }
    }
    wait_for_commands(world)
}

fn wait_for_commands(world: &mut World<'_>) -> Result<(), Stop> {
    world.go_on(u64::MAX, &|world| !world.operator().has_commands())
}

fn operate(world: &mut World<'_>, disks: &Disks, position: usize) -> Result<(), Stop> {
    for workload in world.workloads() {
        if workload.carry_out(world, position)? {
            return Ok(());
        }
    }
    let Action::Admin { name, node } = &world.plan().steps[position].action else {
        let operator = waits::Operator {
            begin: &|world, position| operate(world, disks, position),
            repeat_commands: &|world| repeat_commands(world, disks).map(drop),
        };
        return waits::carry_out(world, position, &operator);
    };
    let tables = &world.system().operator;
    let number = tables.admins.iter().position(|admin| admin.name == *name).expect("the parser knows the name");
    let admin = &tables.admins[number];
    if !admin.is_command {
        wait_for_commands(world)?;
        world.hold_clients(false);
    }
    let is_chosen = node.is_none();
    let node = match node.as_ref().map(|node| node.as_str()).or(admin.node.as_deref()) {
        Some(name) => target(world, position, name)?,
        None => Ok(world.machines().holders().into_iter().chain(world.machines().members()).next().unwrap_or(0)),
    };
    let node = node.and_then(|node| may_work_on(world.core(), admin, node));
    if world.phase() != Phase::Work {
        return Ok(());
    }
    begin_step(world, position);
    world.end_step(position, node.clone().map(Some));
    let Ok(node) = node else { return Ok(()) };
    world.fact(node, Fact::AdminBegan { name: Text::from(&name[..]) });
    world.note_activity(Activity::Admin(number));
    let errand = Errand { admin: number, node, is_chosen };
    match &admin.moves[0].action {
        Do::Run(command) if admin.is_command => {
            let until_ns = world.after(admin.timeout);
            let quiet = world.plan().knobs.get(knobs::QUIET);
            // The next write would cover the state that the command leaves.
            if quiet > Nanos::ZERO {
                world.pause_clients_for(quiet);
            }
            world.tell(Happening::Admin(admin));
            let program = world.start_command(command, node)?;
            world.operator_mut().watch(errand, program, until_ns);
            Ok(())
        }
        _ => carry_out(world, disks, errand),
    }
}

fn may_work_on(core: &Core<'_>, admin: &Admin, node: usize) -> Result<usize, NoEffect> {
    if core.machines.is_absent(node) && !core.system.nodes[node].is_spare {
        return Err(NoEffect::MachineLost { machine: core.name(node) });
    }
    let has_enough = core.machines.members().len() as u64 >= admin.machines;
    if has_enough {
        Ok(node)
    } else {
        Err(NoEffect::TooFewMembers { admin: admin.name.clone(), needed: admin.machines })
    }
}

/// Repeats the commands that have failed. Each must succeed now. Returns whether there were any.
pub fn repeat_commands(world: &mut World<'_>, disks: &Disks) -> Result<bool, Stop> {
    let failed = world.operator_mut().take_failed();
    for errand in failed.iter().copied() {
        if may_work_on(world.core(), &world.system().operator.admins[errand.admin], errand.node).is_ok() {
            carry_out(world, disks, errand)?;
        }
    }
    Ok(!failed.is_empty())
}
