//! Generates the plans of a declared cluster: random ones, named scenarios, and the recording run.

use cluster::{ROLLBACK, definition::target_role};
use env::event::Facts;
use harness::{
    GenerateOptions, Plan, Seed, Stream,
    aiming::Recording,
    plan::{Nanos, Ratio},
    run::LeftOut,
};

use super::{
    Script, Tolerate, registers,
    setup::Shape,
    system::{Declared, installed},
};
use crate::runner::{
    knobs,
    random::{self, Changes, Declaration, Menu, OperationTargets, log_uniform, one_of},
};

pub(super) fn recording<F: Facts>() -> Plan<Declared<F>> {
    random::recording_plan(Shape::smallest())
}

/// Generates the plan of any scenario.
pub(super) fn generate<F: Facts>(
    scenario: &str,
    seed: u64,
    options: &GenerateOptions,
    recording: &Recording,
) -> Plan<Declared<F>> {
    match installed::<F>().cluster.scenarios.iter().position(|(name, _)| *name == scenario) {
        Some(position) => named(position, seed, options, Some(recording)),
        None => random(seed, options, Some(recording)),
    }
}

pub(super) fn random<F: Facts>(
    seed: u64,
    options: &GenerateOptions,
    recording: Option<&Recording>,
) -> Plan<Declared<F>> {
    let cluster = &installed::<F>().cluster;
    let stream = &mut Seed::new(seed).split("cluster").stream();
    let mut shape = Shape::recorded(recording);
    let declaration = Declaration::of_seed(seed, &largest_menu::<F>());
    let loses_nodes = matches!(declaration, Some(Declaration::LostMinority | Declaration::LostMajority));
    for (count, group) in shape.counts.iter_mut().zip(&cluster.groups) {
        // A small cluster runs faster, and shows most bugs.
        *count = if stream.ratio(1, 2) { *count } else { stream.range(group.range()) };
        if loses_nodes {
            *count = *group.range().end();
        }
    }
    let releases = &cluster.releases;
    let upgrade =
        (releases.len() > 1 && (stream.ratio(1, 2) || declaration == Some(Declaration::Upgrade))).then(|| {
            let old = stream.below(releases.len() as u64 - 1) as usize;
            (releases[old], releases[old + 1])
        });
    shape.release = upgrade.map(|(old, _)| old).or(stream.pick(releases).copied()).unwrap_or_default().to_owned();
    shape.draw_settings(seed);

    let mut menu = menu(&shape, upgrade);
    menu.declaration = declaration;
    recording.inspect(|recording| menu.add_recording::<Declared<F>>(recording, &Shape::smallest()));
    // These clients work until the end, although they report no facts.
    menu.active_for.take_if(|_| cluster.registers.is_some());
    let mut plan = Plan::new(random::SCENARIO, seed, shape);
    plan.defects.clone_from(&options.defects);
    let horizon = random::add_faults(&mut plan, menu);
    if cluster.registers.is_some() {
        // The number of operations determines the cost of a run, so it does not grow with the run's length.
        let pause = random::time(stream, Nanos(horizon.0 / 800), Nanos(horizon.0 / 40));
        plan.knobs.set(registers::KEYS, log_uniform(stream, 1, cluster.keys).max(stream.range(1..=cluster.keys)));
        add_load(&mut plan, pause, stream);
        registers::add_calm_period(&mut plan);
    }
    plan
}

/// Generates the plan of the scenario at `position`, on the smallest cluster.
pub(super) fn named<F: Facts>(
    position: usize,
    seed: u64,
    options: &GenerateOptions,
    recording: Option<&Recording>,
) -> Plan<Declared<F>> {
    let cluster = &installed::<F>().cluster;
    let (name, write) = &cluster.scenarios[position];
    let root = Seed::new(seed).split("scenario").split(*name);
    let mut plan = Plan::<Declared<F>>::new(name, seed, Shape::recorded(recording));
    plan.setup.draw_settings(seed);
    let (pace, patience) = (plan.setup.pace, plan.setup.times().patience);
    plan.defects.clone_from(&options.defects);

    let stream = &mut root.split("knobs").stream();
    random::add_latencies(&mut plan, stream, Nanos::millis(5));
    if let Some(limit) = cluster.recovery_limit().or(recording.filter(|it| it.makes_progress).map(|_| patience)) {
        knobs::set(&mut plan, knobs::RECOVERS_WITHIN, limit);
    }
    if cluster.registers.is_some() {
        add_load(&mut plan, random::time(stream, Nanos::millis(5 * pace), Nanos::millis(50 * pace)), stream);
    }

    let mut script = Script::new(Nanos(patience.0 / 2), root.split("script").stream());
    write(&mut script);
    (plan.steps, plan.trigger) = script.finish();
    plan
}

pub(super) fn left_out<F: Facts>() -> Vec<LeftOut> {
    largest_menu::<F>().left_out()
}

fn largest_menu<F: Facts>() -> Menu {
    let cluster = &installed::<F>().cluster;
    let mut largest = Shape::<F>::smallest();
    largest.counts = cluster.groups.iter().map(|group| *group.range().end()).collect();
    menu(&largest, cluster.releases.first_chunk().map(|[old, new]| (*old, *new)))
}

fn add_load<F: Facts>(plan: &mut Plan<Declared<F>>, pause: Nanos, stream: &mut Stream) {
    plan.knobs.set(registers::PAUSE, pause);
    plan.knobs.set(registers::WRITES, Ratio::percent(one_of(stream, &[20, 50, 50, 80])));
}

fn menu<F: Facts>(shape: &Shape<F>, upgrade: Option<(&'static str, &'static str)>) -> Menu {
    let cluster = &installed::<F>().cluster;
    let mut menu = Menu::new::<Declared<F>>(shape);
    menu.kinds.retain(|kind| !cluster.without.contains(kind));
    menu.recovers_within = cluster.recovery_limit();
    menu.limits_outages = cluster.out_max.is_some();
    menu.roles = cluster.roles.iter().map(|(name, _)| *name).collect();
    menu.messages.clone_from(&cluster.messages);
    let spares = menu.nodes.extract_if(.., |name| cluster.spare_operation(name).is_some()).collect();
    for (name, _) in cluster.operations.iter().filter(|(name, _)| !cluster.reserved_operations().contains(name)) {
        let group = cluster.groups.iter().position(|group| Some(group.name) == cluster.target(name));
        let targets = match (group, cluster.target(name)) {
            _ if cluster.has_guard(name) => OperationTargets::Role(target_role(name)),
            (Some(position), _) => OperationTargets::Nodes(shape.groups().swap_remove(position)),
            (None, Some(role)) => OperationTargets::Role(role.to_owned()),
            (None, None) => OperationTargets::Any,
        };
        menu.operations.push((name, targets));
    }
    menu.upgrade = upgrade;
    menu.has_rollbacks = !cluster.without.contains(&ROLLBACK);
    menu.has_disk_errors = cluster.tolerated.contains(&Tolerate::DiskErrors);
    let losing_groups = if cluster.tolerated.contains(&Tolerate::LostMinority) { shape.groups() } else { Vec::new() };
    menu.changes =
        Changes { losing_groups, has_wipes: cluster.has_wipes(), damaged_files: cluster.damaged_files(), spares };
    let groups: Vec<_> = shape.groups().into_iter().filter(|group| group.len() > 1).collect();
    menu.recovery = cluster.recovery().filter(|_| !groups.is_empty()).map(|operation| (operation, groups));
    menu
}
