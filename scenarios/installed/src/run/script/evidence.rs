//! Determines at the end of a run which obligations it met, where its events do not show that.
//!
//! An obligation is something in the system file, such as an admin table, that at least one run must exercise. The
//! evidence here comes from the disks, from the programs that ran, and from the counters of the parts.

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

/// Returns the summary rows that say which obligations this run met, together with the workloads' own rows. Call this
/// at the end of a run. `is_complete` says whether the run got through all phases.
pub fn rows(world: &mut World<'_>, releases: &Releases, is_complete: bool) -> Vec<(Row, u64)> {
    // If the setup failed, its error says enough, and a list of unmet obligations would add nothing.
    let has_reached_faults = world.phase() >= Phase::Work;
    if has_reached_faults {
        record_from_final_state(world, releases, is_complete);
    }

    let mut rows: Vec<_> = world.workloads().flat_map(|workload| workload.evidence(world, is_complete)).collect();
    if has_reached_faults {
        rows.extend(world.witness().rows());
    }
    rows
}

/// Records which admin tables, log files, releases, fault kinds and `damage` patterns the run exercised.
///
/// `is_complete` says whether the run got through all phases. Only such a run can show that an obligation is impossible
/// to meet.
fn record_from_final_state(world: &mut World<'_>, releases: &Releases, is_complete: bool) {
    let system = world.system();
    for (table_index, table) in system.operator.admins.iter().enumerate() {
        let last_step = table.moves.len() as u64;
        if world.operator().has_worked(table_index, last_step, None) {
            world.witness().meet(Sort::Admin.named(&table.name));
        }
    }
    for (node, pattern) in world.logs().found().clone() {
        world.witness().meet(Sort::Logs.of(&pattern, &system.nodes[node].kind));
    }

    releases.record_evidence(world, is_complete);
    record_inapplicable_faults(world);
    record_injected_faults(world);
    if is_complete {
        record_damage_patterns(world);
    }
}

// RENAME functions -> record_client_functions
/// Records, for each client function of the named workload, whether it kept working after the initial trial.
pub fn functions(world: &mut World<'_>, workload: &str, is_complete: bool) {
    let results: Vec<_> = world.clients().successes().evidence().collect();
    for (function, evidence) in results {
        // In an incomplete run, the failure that ended it may also have broken the operations, so only successes count.
        if function.of == workload && (is_complete || evidence == Met) {
            world.witness().show(function, evidence);
        }
    }
}

// RENAME own_test -> record_test_under_faults
/// Records whether the user's own checks were still active after the first fault. This is required only if a fault
/// occurred, and no workload records a history. If they were not active, the summary shows `reason_if_unmet`.
pub fn own_test(world: &mut World<'_>, reason_if_unmet: Why) {
    if world.faults().has_faulted() && !world.statuses().any(|status| status.has_history) {
        let evidence = if world.faults().has_met_test() { Met } else { Against(reason_if_unmet.into()) };
        world.witness().declare(Sort::Test.named(""));
        world.witness().show(Sort::Test.named(""), evidence);
    }
}

/// Records why each kind of fault that does not apply to this system could not be injected: a key is missing from the
/// system file, or there are too few machines.
fn record_inapplicable_faults(world: &mut World<'_>) {
    let system = world.system();
    let applicable = faults::suitable(system);
    let has_damage_patterns = system.nodes.iter().any(|node| !node.damage.is_empty());
    for kind in steps::Kind::ALL.iter().filter(|kind| !applicable.contains(kind)) {
        let evidence = match kind {
            steps::Kind::Upgrade => Against(Why::NoKey.with(&["upgrade"])),
            steps::Kind::Damage if !has_damage_patterns => Against(Why::NoKey.with(&["damage"])),
            // Another run may pick a larger cluster.
            _ => Lacking(Why::FewMachines.into()),
        };
        world.witness().show(Sort::Fault.named(kind.as_str()), evidence);
    }
}

/// Records each kind of fault that took effect as tested. A disk fault counts only if a disk call really failed.
fn record_injected_faults(world: &mut World<'_>) {
    let injected: Vec<_> = world.faults().kinds().collect();
    let has_disk_error = world.machines().nodes().any(|node| world.cluster().disk_error_ns(node as HostId).is_some());
    for kind in injected {
        let is_disk_fault = kind == steps::Kind::DiskFault.as_str() || kind == steps::Kind::DiskFull.as_str();
        let evidence = if is_disk_fault && !has_disk_error { Lacking(Why::NoFailedCall.into()) } else { Met };
        world.witness().show(Sort::Fault.named(kind), evidence);
    }
}

/// Records whether each pattern in a node's `damage` key matches a file with data. A pattern that matches nothing is
/// probably misspelled.
fn record_damage_patterns(world: &mut World<'_>) {
    for node in world.machines().members() {
        let config = &world.system().nodes[node];
        for pattern in &config.damage {
            let has_match = !damage::matching_files(world.core(), node, pattern).is_empty();
            let evidence = if has_match { Met } else { Against(Why::NoMatch.into()) };
            world.witness().show(Sort::Pattern.of(pattern, &config.kind), evidence);

            // Random plans corrupt files only if at least three nodes store data.
            if world.system().holders().len() <= 2 {
                world.witness().show(Sort::Damage.of(pattern, &config.kind), Lacking(Why::FewCopies.into()));
            }
        }
    }
}
