//! The situation in which client requests are delayed while their region changes.

use harness::Stream;

use super::{focus::Focus, step_group::*};
use crate::plan::{
    Action, Cluster, Endpoint, General, Nanos,
    builder::{one_of, restart},
    knobs,
};

/// Messages of some clients wait, while a region splits, merges or changes its leader, or its store restarts.
///
/// Then requests arrive with an old epoch, or clients go on with old routes and timestamps. Some clients have given up
/// meanwhile, so their writes arrive after later ones. The others have asked again.
pub fn held_requests(focus: &Focus<'_>, stream: &mut Stream) -> Option<StepGroup> {
    let (node, key) = (focus.store(stream), focus.key(stream));
    let (store, pd) = (Endpoint::from(&node), Endpoint::new(Cluster::PD));
    let lasting = Nanos(focus.plan.knobs.get(knobs::CLIENT_TIMEOUT).0 * one_of(stream, &[8, 8, 15, 30]) / 10);
    let change = match stream.below(5) {
        0 | 1 => Action::Split { key: focus.border(stream) },
        2 => Action::Merge { key: key.clone(), into: None },
        3 => Action::TransferLeader { key: key.clone(), to: stream.pick(&focus.others(&node))?.clone() },
        _ if stream.ratio(1, 2) => restart(&node, None),
        _ => General::PowerLoss { node: node.clone(), keep: keep(stream), down: Nanos::millis(stream.range(1..=50)) }
            .into(),
    };
    // A restart ends the connections of the store, and all that waits in them. Answers of the driver outlast it.
    let way = if change.effect().change.is_some() { one_of(stream, &[0, 2, 2]) } else { stream.below(4) };
    let (began, mut steps) = (Nanos::millis(150), one(Action::TransferLeader { key, to: node }));
    let mut clients: Vec<_> = focus.plan.setup.workload.client_names().map(Endpoint::new).collect();
    stream.shuffle(&mut clients);
    // The other clients go on, and overtake the requests that wait.
    clients.truncate(clients.len().div_ceil(2).min(4));
    for client in clients {
        let (from, to) = match way {
            1 => (store.clone(), client),
            2 => (pd.clone(), client),
            _ => (client, store.clone()),
        };
        steps.push((began, General::Cut { from, to, lasting: Some(lasting) }.into()));
    }
    steps.push((Nanos(began.0 + lasting.0 * stream.range(10..=50) / 100), change));
    Some(steps.into())
}
