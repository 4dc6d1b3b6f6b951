//! Decides whether a `[workload.KIND]` table tested enough for a pass to count, and lists what it could not check.

use harness::evidence::Row;
use histories::workload::Kind;

use super::{pool, state::WorkerPool};
use crate::{
    check::evidence::Evidence::{Lacking, Met},
    run::{core::Stop, script::evidence, world::World},
    spec::{
        obligations::Sort,
        steps,
        terms::{Gap, Why},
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
        world.gap(Gap::OneClient);
    }
    match table.kind {
        Kind::Set | Kind::Counter if !table.promise.is_linearizable => world.gap(Gap::StaleWorkloadReads),
        Kind::Queue if !table.promise.is_once => world.gap(Gap::Redelivery),
        Kind::Lease if !table.promise.has_tokens => world.gap(Gap::Tokens),
        _ => {}
    }
    Ok(())
}

/// Records what this run contributes to the things that some run must show before a campaign passes: that each
/// `[workload.KIND]` table was checked, that its functions kept working, and that it ran together with each admin task
/// and upgrade. `is_complete_run` says whether the run got through all of its phases.
///
/// If the run ended in the workload's trial, returns a row for the summary that says so instead.
pub fn add_evidence(world: &mut World<'_>, is_complete_run: bool) -> Vec<(Row, u64)> {
    let mut workload_name = None;
    if let Some(pool) = world.find_state::<WorkerPool>() {
        let name = pool.table().kind.as_str();
        // Without this row, the summary of the other runs would claim that no plan included this workload.
        if pool.is_in_trial() {
            return vec![(Row::Against(Sort::Workload.with(&[name]), Why::FailsEarly.into()), 1)];
        }
        let outcome = if pool.has_checked_results() { Met } else { Lacking(Why::NoResult.into()) };
        world.witness().show(Sort::Workload.named(name), outcome);
        evidence::functions(world, name, is_complete_run);
        workload_name = Some(name);
    }

    for (index, admin) in world.system().operator.admins.iter().enumerate() {
        let last_step = admin.moves.len() as u64;
        if world.operator().has_worked(index, last_step, None) {
            record_combination(world, &admin.name, workload_name);
        }
    }
    if world.faults().kinds().any(|kind| kind == steps::Kind::Upgrade.as_str()) {
        record_combination(world, steps::Kind::Upgrade.as_str(), workload_name);
    }
    Vec::new()
}

/// Requires that an admin task or an upgrade is tested together with each `[workload.KIND]` table in some run, and
/// records that this run did so for `workload_name`.
///
/// A run uses only one table, so a task that passes with it may still destroy the data of another.
fn record_combination(world: &mut World<'_>, task_name: &str, workload_name: Option<&str>) {
    for table in &world.system().workload_tables {
        world.witness().declare(Sort::Pair.of(table.kind.as_str(), task_name));
    }
    if let Some(workload_name) = workload_name {
        world.witness().meet(Sort::Pair.of(workload_name, task_name));
    }
}
