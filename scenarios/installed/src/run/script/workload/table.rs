//! A table `[workload.KIND]` as a workload.

use harness::{plan::Nanos, run::Failure};
use histories::workload;

use super::Workload;
use crate::{
    run::{
        core::Stop,
        parts::workers::Workers,
        script::{last_calls::call_lease, promises, recovery::lose_damaged},
        world::World,
    },
    spec::{terms::Gap, workloads},
};

pub struct Table;

impl Workload for Table {
    fn try_out(&self, world: &mut World<'_>) -> Result<(), Stop> {
        promises::try_workload(world)
    }

    fn begin_work(&self, world: &mut World<'_>) -> Result<(), Stop> {
        promises::resume(world)
    }

    fn end_work(&self, world: &mut World<'_>) -> Result<(), Stop> {
        promises::end_rounds(world)
    }

    fn final_reads(&self, world: &mut World<'_>) -> Result<Option<Failure>, Stop> {
        lose_damaged(world, promises::probe_log)?;
        promises::judge_workload(world)
    }

    /// Calls the functions of a lease again. The final reads of all other kinds have used all their functions.
    fn last_calls(&self, world: &mut World<'_>) -> Result<(), Stop> {
        let lease = world.workers.as_ref().map(Workers::table).filter(|table| table.kind == workload::Kind::Lease);
        lease.map_or(Ok(()), |table| call_lease(world, Nanos(table.promise.ttl_ns)))
    }

    fn gaps(&self, world: &World<'_>) -> Vec<(bool, Gap)> {
        world.workers.iter().flat_map(|workers| gaps_of_workload(workers.table())).collect()
    }
}

/// The guarantees that the table of a workload may leave out, each with whether it does.
fn gaps_of_workload(workloads::Table { kind, clients, promise, .. }: &workloads::Table) -> [(bool, Gap); 4] {
    [
        (*clients == 1, Gap::OneClient),
        (
            matches!(kind, workload::Kind::Set | workload::Kind::Counter) && !promise.is_linearizable,
            Gap::StaleWorkloadReads,
        ),
        (*kind == workload::Kind::Queue && !promise.is_once, Gap::Redelivery),
        (*kind == workload::Kind::Lease && !promise.has_tokens, Gap::Tokens),
    ]
}
