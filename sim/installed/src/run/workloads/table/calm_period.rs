//! The operations of a `[workload.KIND]` table in the calm period.

use super::{
    pool,
    requests::start_worker,
    state::{WorkerPool, WorkerRole, counter_key},
    worker_id,
};
use crate::{
    client::orders::{Request, RequestAction},
    run::{components::programs::ClientId, phases::calm_period::CalmWorkload, state::Stop, world::World},
    spec::workloads::Function,
};

pub struct Table;

impl CalmWorkload for Table {
    type Function = Function;

    fn client_count(&self, world: &World<'_>) -> usize {
        world.state::<WorkerPool>().table().clients as usize
    }

    fn start_client(&self, world: &mut World<'_>, _: usize) -> Result<ClientId, Stop> {
        start_worker(world, WorkerRole::Probe).map(worker_id)
    }

    fn requests(&self, world: &mut World<'_>, _: ClientId) -> Vec<Request> {
        let nodes = world.machines().names_of(world.machines().data_nodes());
        let generator = pool(world).generator();
        let mut operations = generator.operations_for_round(0);
        for operation in &mut operations {
            if let RequestAction::Take { crashes } | RequestAction::Release { crashes } = operation {
                *crashes = false;
            }
        }
        operations.into_iter().map(|what| Request { what, node: generator.pick_node(&nodes) }).collect()
    }

    fn sure_functions(&self, world: &World<'_>, _: ClientId) -> Vec<(Function, &'static str)> {
        let functions = Function::for_workload(world.state::<WorkerPool>().table().kind).iter().copied();
        let is_sure = |function: &Function| {
            use Function::{Acknowledge, Release, Renew};
            let needs_earlier_call = matches!(function, Acknowledge | Renew | Release);
            !needs_earlier_call && !function.may_block() && !counter_key(*function).may_refuse
        };
        functions.filter(is_sure).map(|function| (function, function.as_str())).collect()
    }

    fn call(&self, world: &mut World<'_>, _: ClientId, function: Function) -> RequestAction {
        let generator = pool(world).generator();
        if counter_key(function).is_write { generator.write_operation() } else { generator.read_operation() }
    }
}
