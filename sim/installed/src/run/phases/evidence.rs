//! Determines at the end of a run which obligations it met, where its events do not show that.
//!
//! An obligation is something in the system file, such as an admin command, that at least one run must exercise. The
//! evidence here comes from the disks, from the programs that ran, and from the counters of the parts.

use harness::{evidence::Row, system::Setup as _};
use machine::cluster::HostId;

use crate::{
    check::evidence::{
        KEY_WORKLOAD,
        ObligationStatus::{Against, Lacking, Met},
    },
    run::{
        state::Phase,
        world::{World, damage},
    },
    spec::{
        faults,
        obligations::ObligationKind,
        operator::{ProcedureAction, ProcedureStep},
        steps,
        terms::UnmetReason,
        workloads,
    },
};

pub use super::releases::Releases;

/// Returns the summary rows, each with a count, that say which parts of the system file this run exercised (its
/// obligations). The workloads' own rows are included. Call this at the end of a run. `is_complete` says whether the
/// run got through all phases.
pub fn rows(world: &mut World<'_>, releases: &Releases, is_complete: bool) -> Vec<(Row, u64)> {
    // If the setup failed, its error says enough, and a list of unmet obligations would add nothing.
    let has_reached_faults = world.phase() >= Phase::Work;
    if has_reached_faults {
        record_from_final_state(world, releases, is_complete);
    }

    let mut rows: Vec<_> = world.workloads().flat_map(|workload| workload.evidence(world, is_complete)).collect();
    let (system, scenario) = (world.system(), world.plan().scenario.as_str());
    rows.extend(system.exempt.iter().map(|name| (Row::Exempt(name.clone()), 1)));
    rows.extend(system.default_work.map(|work| (Row::DefaultWork(work), 1)));
    if system.named_scenario(scenario).is_some() {
        rows.push((Row::Written, 1));
    }
    if has_reached_faults {
        rows.extend(world.obligations().rows());
        rows.extend(world.obligations().property_rows());
        if workloads::selected_table(world.plan()).is_none() && world.statuses().any(|status| status.has_history) {
            rows.push((Row::Property(KEY_WORKLOAD.to_owned(), true), 1));
        }
        let has_subject = system.scenarios().iter().any(|name| name == scenario);
        rows.extend(world.obligations().required_rows(system, has_subject.then_some(scenario)));
    }
    // A violation may explain what raised a question, even if it is known.
    if is_complete && !world.recorder().has_violation() {
        rows.extend(world.obligations().question_rows());
    }
    rows
}

/// Records which admin commands and procedures, log files, releases, fault kinds and `damage` patterns the run
/// exercised.
///
/// `is_complete` says whether the run got through all phases. Only such a run can show that one of these things can
/// never be exercised.
fn record_from_final_state(world: &mut World<'_>, releases: &Releases, is_complete: bool) {
    let system = world.system();
    for (table_index, table) in system.operator.admins.iter().enumerate() {
        let last_step = table.steps.len() as u64;
        let any_node = None;
        if world.operator().has_succeeded(table_index, last_step, any_node) {
            world.obligations().meet(ObligationKind::Admin.named(&table.name));
        }
    }
    record_commands_in_procedures(world);
    for (name, role) in &system.operator.roles {
        if role.fact().is_some_and(|fact| world.run().last_reporter(fact).is_some()) {
            world.obligations().meet(ObligationKind::Role.named(name));
        }
    }
    for (node, pattern) in world.logs().matched_patterns().clone() {
        world.obligations().meet(ObligationKind::Logs.qualified(&pattern, &system.nodes[node].kind));
    }

    releases.record_evidence(world, is_complete);
    record_inapplicable_faults(world);
    record_injected_faults(world);
    world.record_missed_failpoints();
    if is_complete {
        record_damage_patterns(world);
    }
}

/// Counts a table with a single command as tested if a step of a procedure has run the same command.
fn record_commands_in_procedures(world: &mut World<'_>) {
    let admins = &world.system().operator.admins;
    let text = |step: &ProcedureStep| match &step.action {
        ProcedureAction::Run(command) => Some(command.text.clone()),
        _ => None,
    };
    let mut succeeded = Vec::new();
    for (index, table) in admins.iter().enumerate().filter(|(_, table)| !table.is_command) {
        let steps = (1..).zip(&table.steps).filter(|(number, _)| world.operator().has_succeeded(index, *number, None));
        succeeded.extend(steps.filter_map(|(_, step)| text(step)));
    }
    for table in admins.iter().filter(|table| table.is_command) {
        if text(&table.steps[0]).is_some_and(|text| succeeded.contains(&text)) {
            world.obligations().meet(ObligationKind::Admin.named(&table.name));
        }
    }
}

/// Records, for each client function of the named workload, whether it kept working after the fault-free first phase of
/// the run. Some run must show that before a pass counts. `is_complete` says whether the run got through all phases.
pub fn record_client_functions(world: &mut World<'_>, workload: &str, is_complete: bool) {
    let results: Vec<_> = world.clients().successes().evidence().collect();
    for (function, evidence) in results {
        // In an incomplete run, the failure that ended it may also have broken the operations, so only successes count.
        if function.qualifier == workload && (is_complete || evidence == Met) {
            world.obligations().set_status(function, evidence);
        }
    }
}

/// Records whether the user's own checks were still active after the first fault, which some run must show before a
/// pass counts. Does nothing if no fault occurred, or if a workload records a history for the checkers. If the checks
/// were not active, the summary shows `reason_if_unmet`.
pub fn record_test_under_faults(world: &mut World<'_>, reason_if_unmet: UnmetReason) {
    if world.faults().any_injected() && !world.statuses().any(|status| status.has_history) {
        let evidence = if world.faults().test_worked_after_fault() { Met } else { Against(reason_if_unmet.into()) };
        world.obligations().declare(ObligationKind::CheckUnderFaults.named(""));
        world.obligations().set_status(ObligationKind::CheckUnderFaults.named(""), evidence);
    }
}

/// Records, for the summary, why each kind of fault that does not apply to this system could not be injected: the
/// system file lacks a setting such as `upgrade`, or there are too few machines.
fn record_inapplicable_faults(world: &mut World<'_>) {
    let system = world.system();
    let applicable = faults::applicable_faults(system);
    let has_damage_patterns = system.nodes.iter().any(|node| !node.damage.is_empty());
    for kind in steps::StepKind::ALL.iter().filter(|kind| !applicable.contains(kind)) {
        let evidence = match kind {
            steps::StepKind::Upgrade => Against(UnmetReason::NoKey.with(&["upgrade"])),
            steps::StepKind::Damage if !has_damage_patterns => Against(UnmetReason::NoKey.with(&["damage"])),
            steps::StepKind::Failpoint => Against(UnmetReason::NoKey.with(&["failpoints"])),
            steps::StepKind::NewAddress => Against(UnmetReason::NoKey.with(&["address"])),
            // Another run may pick a larger cluster.
            _ => Lacking(UnmetReason::FewMachines.into()),
        };
        world.obligations().set_status(ObligationKind::Fault.named(kind.as_str()), evidence);
    }
}

/// Records each kind of fault that took effect as tested. A disk fault counts only if a disk call really failed.
fn record_injected_faults(world: &mut World<'_>) {
    let injected: Vec<_> = world.faults().injected_kinds().collect();
    let has_disk_error = world.machines().nodes().any(|node| world.cluster().disk_error_ns(node as HostId).is_some());
    for kind in injected {
        let is_disk_fault = kind == steps::StepKind::DiskFault.as_str() || kind == steps::StepKind::DiskFull.as_str();
        let evidence = if is_disk_fault && !has_disk_error { Lacking(UnmetReason::NoFailedCall.into()) } else { Met };
        world.obligations().set_status(ObligationKind::Fault.named(kind), evidence);
    }
}

/// Records whether each pattern in a node's `damage` key matches a file with data. A pattern that matches nothing is
/// probably misspelled.
fn record_damage_patterns(world: &mut World<'_>) {
    for node in world.machines().members() {
        let config = &world.system().nodes[node];
        for pattern in &config.damage {
            let has_match = !damage::matching_files(world.run(), node, pattern).is_empty();
            let evidence = if has_match { Met } else { Against(UnmetReason::NoMatch.into()) };
            world.obligations().set_status(ObligationKind::DamagePattern.qualified(pattern, &config.kind), evidence);

            // Random plans corrupt files only if at least three nodes store data.
            if world.system().data_nodes().len() <= 2 {
                world.obligations().set_status(
                    ObligationKind::Damage.qualified(pattern, &config.kind),
                    Lacking(UnmetReason::FewCopies.into()),
                );
            }
        }
    }
}
