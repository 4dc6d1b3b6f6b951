//! Decides whether a `[workload.KIND]` table tested enough for a pass to count, and lists what it could not check.

use harness::evidence::Row;
use histories::workload::Kind;

use super::{pool, state::WorkerPool};
use crate::{
    check::evidence::ObligationStatus::{Lacking, Met},
    run::{phases::evidence, state::Stop, world::World},
    spec::{
        obligations::ObligationKind,
        steps,
        terms::{CoverageGap, UnmetReason},
    },
};

/// Stops the run without a pass if the final check found the workload's history too weak. Otherwise adds to the summary
/// each guarantee that the table's settings leave unchecked, such as fencing tokens.
pub fn check_sufficient(world: &mut World<'_>) -> Result<(), Stop> {
    if let Some(failure) = pool(world).take_inconclusive() {
        return Err(Stop::Failed(failure));
    }

    let table = pool(world).table();
    if table.clients == 1 {
        world.record_gap(CoverageGap::OneClient);
    }
    match table.kind {
        _ if table.unstated_key.is_some() => {}
        Kind::Set | Kind::Counter if !table.guarantees.is_linearizable => {
            world.record_gap(CoverageGap::StaleWorkloadReads)
        }
        Kind::Queue if !table.guarantees.is_once => world.record_gap(CoverageGap::Redelivery),
        Kind::Lease if !table.guarantees.has_tokens => world.record_gap(CoverageGap::Tokens),
        _ => {}
    }
    Ok(())
}

/// Records what this run tested: that its `[workload.KIND]` table was checked, that the table's functions kept working,
/// and which admin tasks and upgrades ran together with it. A set of runs passes only if each of these holds in at
/// least one run. `is_complete_run` says whether the run got through all of its phases.
///
/// Returns additional rows for the summary. The only such row says that the workload already failed before the first
/// fault.
pub fn add_evidence(world: &mut World<'_>, is_complete_run: bool) -> Vec<(Row, u64)> {
    let mut workload_name = None;
    if let Some(pool) = world.find_state::<WorkerPool>() {
        let name = pool.table().kind.as_str();
        // Without this row, the summary of the other runs would claim that no plan included this workload.
        if pool.is_in_trial() {
            return vec![(Row::Against(ObligationKind::Workload.with(&[name]), UnmetReason::FailsEarly.into()), 1)];
        }
        let outcome = if pool.has_checked_results() { Met } else { Lacking(UnmetReason::NoResult.into()) };
        world.obligations().set_status(ObligationKind::Workload.named(name), outcome);
        evidence::record_client_functions(world, name, is_complete_run);
        workload_name = Some(name);
    }

    for (index, admin) in world.system().operator.admins.iter().enumerate() {
        let last_step = admin.steps.len() as u64;
        let any_node = None;
        if world.operator().has_succeeded(index, last_step, any_node) {
            record_combination(world, &admin.name, workload_name);
        }
    }
    if world.faults().injected_kinds().any(|kind| kind == steps::StepKind::Upgrade.as_str()) {
        record_combination(world, steps::StepKind::Upgrade.as_str(), workload_name);
    }
    Vec::new()
}

/// Requires that an admin task or an upgrade is tested together with each `[workload.KIND]` table in some run, and
/// records that this run did so for the table `workload_name`. That is `None` if the run used only keys.
///
/// A run uses only one table, so a task that passes with it may still destroy the data of another.
fn record_combination(world: &mut World<'_>, task_name: &str, workload_name: Option<&str>) {
    for table in &world.system().workload_tables {
        world.obligations().declare(ObligationKind::Pair.qualified(table.kind.as_str(), task_name));
    }
    if let Some(workload_name) = workload_name {
        world.obligations().meet(ObligationKind::Pair.qualified(workload_name, task_name));
    }
}
