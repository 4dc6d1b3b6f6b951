//! Decides whether the workload has tested enough, and gathers its evidence.

use harness::evidence::Row;
use histories::workload::Kind;

use super::{state::Workers, workers};
use crate::{
    check::evidence::Evidence::{Lacking, Met},
    run::{core::Stop, script::evidence, world::World},
    spec::{
        obligations::Sort,
        steps,
        terms::{Gap, Why},
        workloads,
    },
};

/// Ends a run whose history proves too little, and notes what the table gives no way to check.
pub fn demand_proof(world: &mut World<'_>) -> Result<(), Stop> {
    if let Some(failure) = workers(world).take_weakness() {
        return Err(Stop::Failed(failure));
    }
    let gaps = gaps_of_workload(&workers(world).table());
    gaps.into_iter().filter(|(applies, _)| *applies).for_each(|(_, gap)| world.gap(gap));
    Ok(())
}

/// The guarantees that the table of a workload may leave out, each with whether it does.
fn gaps_of_workload(workloads::Table { kind, clients, promise, .. }: &workloads::Table) -> [(bool, Gap); 4] {
    [
        (*clients == 1, Gap::OneClient),
        (matches!(kind, Kind::Set | Kind::Counter) && !promise.is_linearizable, Gap::StaleWorkloadReads),
        (*kind == Kind::Queue && !promise.is_once, Gap::Redelivery),
        (*kind == Kind::Lease && !promise.has_tokens, Gap::Tokens),
    ]
}

/// Adds the evidence for the obligations of the tables, and returns further rows.
pub fn evidence(world: &mut World<'_>, is_whole: bool) -> Vec<(Row, u64)> {
    let state = world.find_state::<Workers>();
    let drawn = state.map(|workers| workers.table().kind.as_str());
    // Other runs must not claim that none drew this workload.
    if let Some(name) = drawn.filter(|_| state.is_some_and(Workers::is_in_trial)) {
        return vec![(Row::Against(Sort::Workload.with(&[name]), Why::FailsEarly.into()), 1)];
    }
    if let Some(name) = drawn {
        let is_judged = state.and_then(Workers::judge).is_some_and(|judge| judge.judged() > 0);
        world.witness().show(Sort::Workload.named(name), if is_judged { Met } else { Lacking(Why::NoResult.into()) });
        evidence::functions(world, name, is_whole);
    }
    for (number, admin) in world.system().operator.admins.iter().enumerate() {
        if world.operator().has_worked(number, admin.moves.len() as u64, None) {
            pair(world, &admin.name, drawn);
        }
    }
    if world.faults().kinds().any(|kind| kind == steps::Kind::Upgrade.as_str()) {
        pair(world, steps::Kind::Upgrade.as_str(), drawn);
    }
    Vec::new()
}

/// Declares that an admin table or an upgrade must meet each workload, and meets that obligation for the workload
/// `judged`. A run has only one workload, so an operation that has passed with it may still destroy the data of
/// another.
fn pair(world: &mut World<'_>, operation: &str, judged: Option<&str>) {
    for table in &world.system().workload_tables {
        world.witness().declare(Sort::Pair.of(table.kind.as_str(), operation));
    }
    if let Some(workload) = judged {
        world.witness().meet(Sort::Pair.of(workload, operation));
    }
}
