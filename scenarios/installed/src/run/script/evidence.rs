//! Gathers the evidence for obligations that no event has: it comes from the disks, and from the programs that ran.

use harness::evidence::Row;
use machine::cluster::HostId;

pub use super::releases::Releases;
use crate::{
    check::evidence::Evidence::{Against, Lacking, Met},
    client::orders::Kind,
    run::{
        core::{Core, Phase},
        parts::{faults::Faults, templates::Template},
        world::{World, damage},
    },
    spec::{faults, obligations::Sort, steps, terms::Why},
};

/// The rows of all obligations, at the end of a run. `is_whole` says whether it has got through all phases.
pub fn rows(world: &mut World<'_>, releases: &Releases, is_whole: bool) -> Vec<(Row, u64)> {
    if world.core.phase() >= Phase::Work {
        gather(world, releases, is_whole);
        return world.core.witness.rows().collect();
    }
    // The failure of the set-up says enough. But other runs must not claim that none drew this workload.
    let Some(workers) = world.workers.as_ref().filter(|workers| workers.is_in_trial()) else { return Vec::new() };
    vec![(Row::Against(Sort::Workload.with(&[workers.table().kind.as_str()]), Why::FailsEarly.into()), 1)]
}

/// Adds the evidence that no event has. `is_whole` says whether the run has got through all phases, because only such a
/// run shows that an obligation cannot be met.
fn gather(world: &mut World<'_>, releases: &Releases, is_whole: bool) {
    let World { core, keys, clients, workers, operator, logs, template, faults: of_run, .. } = world;
    for kind in [Kind::Write, Kind::Read, Kind::Remove, Kind::Cas].into_iter().filter(|kind| keys.can(*kind)) {
        core.witness.declare_operation(kind.as_str());
    }
    for (function, evidence) in clients.successes().evidence(keys.needed_restart()) {
        // A failure of the system may have ended the run, and the operations before it.
        if is_whole || evidence == Met {
            core.witness.show(function, evidence);
        }
    }
    if let Some(workers) = workers {
        let is_judged = workers.judge().is_some_and(|judge| judge.judged() > 0);
        let evidence = if is_judged { Met } else { Lacking(Why::NoResult.into()) };
        core.witness.show(Sort::Workload.named(workers.table().kind.as_str()), evidence);
    }
    let judged = workers.as_ref().map(|workers| workers.table().kind.as_str());
    for (number, admin) in core.system.operator.admins.iter().enumerate() {
        if operator.has_worked(number, admin.moves.len() as u64, None) {
            core.witness.meet(Sort::Admin.named(&admin.name));
            pair(core, &admin.name, judged);
        }
    }
    if of_run.kinds().any(|kind| kind == steps::Kind::Upgrade.as_str()) {
        pair(core, steps::Kind::Upgrade.as_str(), judged);
    }
    for (node, pattern) in logs.found() {
        core.witness.meet(Sort::Logs.of(pattern, &core.system.nodes[*node].kind));
    }
    if is_whole && template.is_some() {
        core.witness.show(Sort::Template.named(""), Against(Why::NoEndInTime.into()));
    }
    releases.show(core, is_whole);
    kinds_of_faults(core, of_run);
    if is_whole {
        patterns(core);
        own_test(world);
    }
}

/// Adds the obligation that a test of the user goes on after a fault, if only that test checks the system.
fn own_test(World { core, keys, workers, template, faults, .. }: &mut World<'_>) {
    let has_test = template.as_ref().map_or(core.system.client.has_program(), Template::is_one_test);
    if has_test && faults.has_faulted() && !keys.has_history() && workers.is_none() {
        let why = if template.is_some() { Why::DriverEndsEarly } else { Why::TestEndsEarly };
        core.witness.declare(Sort::Test.named(""));
        core.witness.show(Sort::Test.named(""), if faults.has_met_test() { Met } else { Against(why.into()) });
    }
}

/// Declares that an admin table or an upgrade must meet each workload, and meets that obligation for the workload
/// `judged`. A run has only one workload, so an operation that has passed with it may still destroy the data of
/// another.
fn pair(core: &mut Core<'_>, operation: &str, judged: Option<&str>) {
    for table in &core.system.workload_tables {
        core.witness.declare(Sort::Pair.of(table.kind.as_str(), operation));
    }
    judged.into_iter().for_each(|workload| core.witness.meet(Sort::Pair.of(workload, operation)));
}

fn kinds_of_faults(core: &mut Core<'_>, of_run: &Faults) {
    let system = core.system;
    let suitable = faults::suitable(system);
    let has_patterns = system.nodes.iter().any(|node| !node.damage.is_empty());
    for kind in steps::Kind::ALL.iter().filter(|kind| !suitable.contains(kind)) {
        let evidence = match kind {
            steps::Kind::Upgrade => Against(Why::NoKey.with(&["upgrade"])),
            steps::Kind::Damage if !has_patterns => Against(Why::NoKey.with(&["damage"])),
            // Another run may draw more machines.
            _ => Lacking(Why::FewMachines.into()),
        };
        core.witness.show(Sort::Fault.named(kind.as_str()), evidence);
    }
    let has_failed = core.machines.nodes().any(|node| core.cluster.disk_error_ns(node as HostId).is_some());
    for kind in of_run.kinds() {
        let is_of_disk = [steps::Kind::DiskFault, steps::Kind::DiskFull].iter().any(|of_disk| of_disk.as_str() == kind);
        let evidence = if is_of_disk && !has_failed { Lacking(Why::NoFailedCall.into()) } else { Met };
        core.witness.show(Sort::Fault.named(kind), evidence);
    }
}

/// Adds the evidence for the patterns of `damage`. A pattern that matches nothing is probably misspelt.
fn patterns(core: &mut Core<'_>) {
    for node in core.machines.members() {
        let own = &core.system.nodes[node];
        for pattern in &own.damage {
            let evidence =
                if damage::files(core, node, pattern).is_empty() { Against(Why::NoMatch.into()) } else { Met };
            core.witness.show(Sort::Pattern.of(pattern, &own.kind), evidence);
            if core.system.holders().len() <= 2 {
                core.witness.show(Sort::Damage.of(pattern, &own.kind), Lacking(Why::FewCopies.into()));
            }
        }
    }
}
