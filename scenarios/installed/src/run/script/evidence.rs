//! Gathers the evidence for obligations that no event has: it comes from the disks, and from the programs that ran.

use harness::evidence::Row;
use machine::cluster::HostId;

use crate::{
    check::evidence::Evidence::{Against, Lacking, Met},
    run::{
        core::Phase,
        world::{World, damage},
    },
    spec::{faults, obligations::Sort, steps, terms::Why},
};

pub use super::releases::Releases;

/// The rows of all obligations, at the end of a run. `is_whole` says whether it has got through all phases.
pub fn rows(world: &mut World<'_>, releases: &Releases, is_whole: bool) -> Vec<(Row, u64)> {
    // The failure of the set-up says enough.
    let has_begun = world.phase() >= Phase::Work;
    if has_begun {
        gather(world, releases, is_whole);
    }
    let mut rows: Vec<_> = world.workloads().flat_map(|workload| workload.evidence(world, is_whole)).collect();
    rows.extend(world.witness().rows().filter(|_| has_begun));
    rows
}

/// Adds the evidence that no event has. `is_whole` says whether the run has got through all phases, because only such a
/// run shows that an obligation cannot be met.
fn gather(world: &mut World<'_>, releases: &Releases, is_whole: bool) {
    let system = world.system();
    for (number, admin) in system.operator.admins.iter().enumerate() {
        if world.operator().has_worked(number, admin.moves.len() as u64, None) {
            world.witness().meet(Sort::Admin.named(&admin.name));
        }
    }
    for (node, pattern) in world.logs().found().clone() {
        world.witness().meet(Sort::Logs.of(&pattern, &system.nodes[node].kind));
    }
    releases.show(world, is_whole);
    let injected: Vec<_> = world.faults().kinds().collect();
    kinds_of_faults(world, &injected);
    if is_whole {
        patterns(world);
    }
}

/// Adds the evidence for the functions of the clients of the workload `of`.
pub fn functions(world: &mut World<'_>, of: &str, is_whole: bool) {
    let all: Vec<_> = world.clients().successes().evidence().filter(|(it, _)| it.of == of).collect();
    // A failure of the system may have ended the run, and the operations before it.
    for (function, evidence) in all.into_iter().filter(|(_, evidence)| is_whole || *evidence == Met) {
        world.witness().show(function, evidence);
    }
}

/// Adds the obligation that a test of the user goes on after a fault, if no history checks the system. `why` is the
/// reason against it.
pub fn own_test(world: &mut World<'_>, why: Why) {
    if world.faults().has_faulted() && !world.statuses().any(|status| status.has_history) {
        let evidence = if world.faults().has_met_test() { Met } else { Against(why.into()) };
        world.witness().declare(Sort::Test.named(""));
        world.witness().show(Sort::Test.named(""), evidence);
    }
}

fn kinds_of_faults(world: &mut World<'_>, injected: &[&str]) {
    let system = world.system();
    let suitable = faults::suitable(system);
    let has_patterns = system.nodes.iter().any(|node| !node.damage.is_empty());
    for kind in steps::Kind::ALL.iter().filter(|kind| !suitable.contains(kind)) {
        let evidence = match kind {
            steps::Kind::Upgrade => Against(Why::NoKey.with(&["upgrade"])),
            steps::Kind::Damage if !has_patterns => Against(Why::NoKey.with(&["damage"])),
            // Another run may draw more machines.
            _ => Lacking(Why::FewMachines.into()),
        };
        world.witness().show(Sort::Fault.named(kind.as_str()), evidence);
    }
    let has_failed = world.machines().nodes().any(|node| world.cluster().disk_error_ns(node as HostId).is_some());
    for kind in injected.iter().copied() {
        let is_of_disk = [steps::Kind::DiskFault, steps::Kind::DiskFull].iter().any(|of_disk| of_disk.as_str() == kind);
        let evidence = if is_of_disk && !has_failed { Lacking(Why::NoFailedCall.into()) } else { Met };
        world.witness().show(Sort::Fault.named(kind), evidence);
    }
}

/// Adds the evidence for the patterns of `damage`. A pattern that matches nothing is probably misspelt.
fn patterns(world: &mut World<'_>) {
    for node in world.machines().members() {
        let own = &world.system().nodes[node];
        for pattern in &own.damage {
            let evidence =
                if damage::files(world.core(), node, pattern).is_empty() { Against(Why::NoMatch.into()) } else { Met };
            world.witness().show(Sort::Pattern.of(pattern, &own.kind), evidence);
            if world.system().holders().len() <= 2 {
                world.witness().show(Sort::Damage.of(pattern, &own.kind), Lacking(Why::FewCopies.into()));
            }
        }
    }
}
