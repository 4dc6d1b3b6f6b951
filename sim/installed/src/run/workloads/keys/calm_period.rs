//! The key operations of the calm period.

use super::{bursts::FaultPhase, client_id, key_clients, key_clients_mut, programs::client_program, state::KeyClients};
use crate::{
    client::orders::{KeyOperation, Request, RequestAction},
    run::{components::programs::ClientId, phases::calm_period::CalmWorkload, state::Stop, world::World},
};

pub struct Keys;

impl CalmWorkload for Keys {
    type Function = KeyOperation;

    fn client_count(&self, world: &World<'_>) -> usize {
        world.system().client.count as usize
    }

    fn start_client(&self, world: &mut World<'_>, number: usize) -> Result<ClientId, Stop> {
        let program = client_program(world.machines(), number);
        let (state, mut context) = world.state_with_context::<KeyClients>();
        state.start(&mut context, number, program).map(client_id)
    }

    fn requests(&self, world: &mut World<'_>, client: ClientId) -> Vec<Request> {
        let kinds = key_clients(world).supported_kinds(client.position).unwrap_or_default().to_vec();
        let (state, context) = world.state_with_context::<KeyClients>();
        let phase = FaultPhase { began_ns: 0, length: context.run.system.limits.time };
        state.generator().next_burst(&context.run.machines, client.position, &kinds, phase, 0).requests
    }

    fn sure_functions(&self, world: &World<'_>, client: ClientId) -> Vec<(KeyOperation, &'static str)> {
        let kinds = [KeyOperation::Write, KeyOperation::Read].into_iter();
        let supported = kinds.filter(|kind| key_clients(world).supports(client.position, *kind));
        supported.map(|kind| (kind, kind.as_str())).collect()
    }

    fn call(&self, world: &mut World<'_>, client: ClientId, kind: KeyOperation) -> RequestAction {
        key_clients_mut(world).generator().random_operation(client.position, kind)
    }
}
