//! Situations in which stores need snapshots.

use harness::Stream;
use node::store::{site as store_site, snapshot::site, state::Stage};

use super::{
    focus::Focus,
    step_group::{StepGroup, Steps, keep},
};
use crate::plan::{
    Action, Endpoint, General, Key, Nanos, Node, On, Sides,
    builder::{failpoint, partition},
    knobs,
};

/// A store needs a snapshot, and loses power twice while it applies the snapshot.
///
/// Either two regions merge while the store is away. Or the store leads its regions at first, and
/// all clients reach only this store, so that its log grows beyond the snapshot.
pub fn interrupted_snapshot(focus: &Focus<'_>, merges: bool, stream: &mut Stream) -> Option<StepGroup> {
    let (node, others) = one_and_others(focus, stream);
    let leader = if merges { stream.pick(&others).unwrap_or(&node) } else { &node };
    let last = focus.plan.setup.workload.keys - 1;
    // An earlier transfer fails if the store has not yet recovered from an earlier step.
    let lead = |number| (Nanos::millis(250), Action::TransferLeader { key: Key::numbered(number), to: leader.clone() });
    let mut steps: Steps = vec![lead(0), lead(last)];
    let cut_ms = stream.range(400..=600);
    let tick_ms = focus.plan.knobs.get(knobs::RAFT_TICK).0 / 1_000_000;
    let away_ms = match merges {
        true => stream.range(500..=900),
        // The others have to elect a leader.
        false => (tick_ms * stream.range(30..=45)).clamp(500, 4_000),
    };
    let (cut, back_ms) = (Nanos::millis(cut_ms), cut_ms + away_ms);
    let one = std::slice::from_ref(&node);
    steps.push((cut, partition(one, &others, Some(Nanos::millis(away_ms)))));
    let clients_lasting = Nanos::millis(away_ms + stream.range(300..=600));
    steps.push((cut, without_clients(focus, if merges { one } else { &others }, clients_lasting)));
    let key = focus.key(stream);
    if merges {
        // A region merges only if no replica lacks many entries, so the merge comes soon.
        let soon = Nanos::millis(cut_ms + stream.range(10..=100));
        steps.push((soon, Action::Merge { key: key.clone(), into: None }));
        steps.extend(slow_apply(&others, back_ms, stream));
    }
    steps.push((Nanos::millis(back_ms - 150), Action::ComputeHash { key }));
    steps.extend(senders_without_logs(&others, back_ms, stream));
    steps.extend(slow_receiver(&node, back_ms, stream));
    let within = Nanos::millis(back_ms + 2_000);
    let begins = match merges {
        true => On::new("merge-source-destroyed", within).with("by", "snapshot"),
        false => On::new("region-state-written", within).with("state", Stage::Applying.name()),
    };
    Some(StepGroup { steps, then: two_losses_while_applying(&node, begins, stream) })
}

/// Cuts some stores off from all clients.
fn without_clients(focus: &Focus<'_>, stores: &[Node], lasting: Nanos) -> Action {
    let clients = focus.plan.setup.workload.client_names().map(Endpoint::new).collect();
    let sides = Sides(vec![clients, stores.iter().map(Endpoint::from).collect()]);
    General::Partition { sides, symmetric: true, lasting: Some(lasting) }.into()
}

/// A store, and all others.
fn one_and_others(focus: &Focus<'_>, stream: &mut Stream) -> (Node, Vec<Node>) {
    let node = focus.store(stream);
    let others = focus.others(&node);
    (node, others)
}

/// Stores apply entries slowly when another store is back.
fn slow_apply(nodes: &[Node], back_ms: u64, stream: &mut Stream) -> Steps {
    let apply = store_site::BEFORE_APPLY.name();
    let slow = format!("sleep({}ms)", stream.range(40..=100));
    let on = |node: &Node| (Nanos::millis(back_ms - 30), failpoint(node, apply, slow.as_str()));
    let off = |node: &Node| (Nanos::millis(back_ms + 500), failpoint(node, apply, "off"));
    nodes.iter().map(on).chain(nodes.iter().map(off)).collect()
}

/// Stores compact their logs shortly before another store is back, so it needs snapshots. They
/// cannot read their statistics.
fn senders_without_logs(senders: &[Node], back_ms: u64, stream: &mut Stream) -> Steps {
    let before = Nanos::millis(back_ms - 80);
    let lasting = Some(Nanos::millis(stream.range(200..=1_500)));
    let mut steps = Steps::new();
    for node in senders {
        steps.push((before, Action::CompactLog { node: node.clone(), key: None }));
        steps.push((before, General::UnreadableStats { node: node.clone(), lasting }.into()));
    }
    steps
}

/// A store that is back is slow between the writes with which it applies a snapshot.
fn slow_receiver(node: &Node, back_ms: u64, stream: &mut Stream) -> Steps {
    let (begin, end) = (store_site::BETWEEN_ENGINE_AND_LOG.name(), site::BEFORE_NORMAL_SYNC.name());
    let back = Nanos::millis(back_ms);
    vec![
        (back, failpoint(node, begin, format!("sleep({}ms)", stream.range(200..=600)))),
        (back, failpoint(node, end, format!("sleep({}ms)", stream.range(20..=200)))),
        (Nanos::millis(back_ms + 900), failpoint(node, begin, "off")),
        (Nanos::millis(back_ms + 1_200), failpoint(node, end, "off")),
    ]
}

/// A store loses power soon after it `begins` to apply a snapshot, and again when it has nearly
/// applied the snapshot.
fn two_losses_while_applying(node: &Node, begins: On, stream: &mut Stream) -> Vec<(On, Steps)> {
    let mut lost = |most_ms| {
        let (wait, down) = (Nanos::millis(stream.range(0..=most_ms)), Nanos::millis(stream.range(10..=200)));
        vec![(wait, General::PowerLoss { node: node.clone(), keep: keep(stream), down }.into())]
    };
    let ends = On::new("snapshot-collect-while-applying", Nanos::secs(2));
    vec![(begins.by(node), lost(150)), (ends.by(node), lost(10))]
}

/// A store sends a snapshot of an idle region twice, because the first attempt fails. Meanwhile,
/// the collector looks for unused snapshots.
pub fn repeated_snapshot(focus: &Focus<'_>, stream: &mut Stream) -> Option<StepGroup> {
    let key = Key::new("z");
    let (node, others) = one_and_others(focus, stream);
    let leader = stream.pick(&others).unwrap_or(&node).clone();
    let (cut_ms, away_ms) = (stream.range(300..=500), stream.range(500..=900));
    let back_ms = cut_ms + away_ms;
    let mut steps: Steps = vec![
        (Nanos::ZERO, Action::Split { key: key.clone() }),
        (Nanos::millis(150), Action::TransferLeader { key: key.clone(), to: leader }),
        (Nanos::millis(cut_ms), General::Isolate { node, lasting: Some(Nanos::millis(away_ms)) }.into()),
        (Nanos::millis(back_ms - 200), Action::ComputeHash { key: key.clone() }),
    ];
    let (before_send, after_listing) = (site::BEFORE_SEND.name(), site::AFTER_LISTING.name());
    let slow_ms = stream.range(100..=300);
    for other in &others {
        let (node, key) = (other.clone(), Some(key.clone()));
        let soon = Nanos::millis(back_ms - 50);
        steps.push((Nanos::millis(back_ms - 100), Action::CompactLog { node, key }));
        steps.push((soon, failpoint(other, before_send, "1*return")));
        steps.push((soon, failpoint(other, after_listing, format!("sleep({slow_ms}ms)"))));
        steps.push((Nanos::millis(back_ms + 1_000), failpoint(other, after_listing, "off")));
    }
    let fails = On::new("snapshot-send-failed", Nanos::millis(back_ms + 3_000));
    let again = On::new("snapshot-generating", Nanos::secs(3));
    let collect = |node| (Nanos::millis(stream.range(40..=slow_ms)), Action::GcSnapshots { node });
    let collections = others.into_iter().map(collect).collect();
    Some(StepGroup { steps, then: vec![(fails, vec![(Nanos::ZERO, General::Note {}.into())]), (again, collections)] })
}
