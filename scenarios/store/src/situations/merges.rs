//! Situations in which a store misses part of a merge.

use harness::Stream;

use super::{focus::Focus, step_group::*};
use crate::plan::{
    Action, Cluster, CrashKeep, FilterAction, General, Key, Keys, MessageKind, Nanos, On, builder::restart, knobs,
};

/// A store learns that a merge is prepared, and then misses its commit and further changes of the target.
pub fn missed_merge(focus: &Focus<'_>, stream: &mut Stream) -> Option<StepGroup> {
    let (node, key) = (focus.store(stream), focus.key(stream));
    let leader = stream.pick(&focus.others(&node))?.clone();
    let away = Nanos::millis(stream.range(1_000..=3_500));
    let fault = match stream.below(3) {
        0 => General::PowerLoss { node: node.clone(), keep: CrashKeep::Everything, down: away }.into(),
        _ => General::Isolate { node: node.clone(), lasting: Some(away) }.into(),
    };
    let mut steps = one(fault);
    let mut at = Nanos::millis(stream.range(100..=600));
    for _ in 0..stream.range(1..=4) {
        let (key, store) = (key.clone(), node.clone());
        let command = match stream.below(6) {
            0 | 1 => Action::RemovePeer { key, store },
            2 => Action::AddPeer { key, store, learner: stream.ratio(1, 2) },
            3 => Action::Merge { key, into: None },
            4 => Action::Split { key },
            _ => Action::Split { key: focus.border(stream) },
        };
        steps.push((at, command));
        at = Nanos(at.0 + Nanos::millis(stream.range(20..=600)).0);
    }
    if stream.ratio(1, 2) {
        let late = Nanos(away.0 - Nanos::millis(100).0);
        steps.extend(focus.others(&node).into_iter().map(|node| (late, Action::CompactLog { node, key: None })));
    }
    let fact = if stream.ratio(3, 4) {
        On::new("merge-prepared", Nanos::secs(2)).by(&node)
    } else {
        On::new("merge-prepared", Nanos::secs(2))
    };
    let first = vec![
        (Nanos::ZERO, Action::TransferLeader { key: key.clone(), to: leader }),
        (Nanos::millis(100), Action::Merge { key, into: None }),
    ];
    Some(StepGroup { steps: first, then: vec![(fact, steps)] })
}

/// While a store is down, a region splits and merges into its new half. That half may then leave the store, come back
/// to it, or merge in turn. So the store returns with a source whose target it has never had.
pub fn merge_into_an_unknown_target(focus: &Focus<'_>, stream: &mut Stream) -> Option<StepGroup> {
    let plan = focus.plan;
    if plan.setup.cluster.stores.min(plan.knobs.get(knobs::PD_REPLICAS)) < 3 {
        return None;
    }
    // No other step splits at these keys, and no client writes there. The new half of a split is the left one.
    let node = focus.store(stream);
    let [left, middle, right] = ["y1", "y2", "y3"].map(Key::new);
    let split = |key: &Key| Action::Split { key: key.clone() };
    let merge = |key: &Key, into: &Key| Action::Merge { key: key.clone(), into: Some(into.clone()) };
    let mut commands = vec![split(&right), merge(&right, &middle)];
    let leaves = Action::RemovePeer { key: middle.clone(), store: node.clone() };
    match stream.below(4) {
        0 => commands.push(leaves),
        1 => commands.extend([leaves, Action::AddPeer { key: middle.clone(), store: node.clone(), learner: true }]),
        _ => commands.extend([leaves, split(&middle), merge(&middle, &left)]),
    }
    let (mut at, mut steps) = (Nanos::millis(200), one(split(&left)));
    let gone_at = at;
    at.0 += (2 * focus.election_timeout().0).max(plan.knobs.get(knobs::PD_STORE_DISCONNECTED).0);
    for command in commands {
        steps.push((at, command));
        at.0 += Nanos::millis(stream.range(100..=300)).0;
    }
    steps.push((gone_at, General::PowerLoss { node, keep: keep(stream), down: at }.into()));
    Some(steps.into())
}

/// A region merges while one peer lags, and another one has just got a snapshot. The store with the snapshot leads the
/// target. The source needs a majority without these two.
pub fn merge_behind_a_snapshot(focus: &Focus<'_>, stream: &mut Stream) -> Option<StepGroup> {
    let stores = focus.shuffled_stores(stream);
    let has_enough_voters = focus.plan.knobs.get(knobs::PD_REPLICAS) >= stores.len() as u64;
    let ([leader, lagging, restored, _, ..], true) = (&stores[..], has_enough_voters) else { return None };
    // No other step splits at these keys. The new half of a split is the left one.
    let [source, target] = ["x1", "x2"].map(Key::new);
    let (ms, lasting) = (Nanos::millis, Some(Nanos::millis(stream.range(1_500..=2_000))));
    let (action, message, key, to) =
        (FilterAction::Drop, MessageKind::Append, Some(source.clone()), Some(lagging.clone()));
    let lags = Action::Filter { action, message, key, from: None, to, delay: None, count: None, lasting };
    let at_ms = stream.range(600..=800);
    let steps = vec![
        (ms(0), Action::BatchSplit { keys: Keys(vec![source.clone(), target.clone()]) }),
        (ms(250), Action::TransferLeader { key: source.clone(), to: leader.clone() }),
        (ms(250), Action::TransferLeader { key: target.clone(), to: restored.clone() }),
        (ms(at_ms), lags),
        (ms(at_ms), Action::RemovePeer { key: source.clone(), store: restored.clone() }),
    ];
    let applied = On::new("snapshot-applied", Nanos::secs(3)).by(restored);
    // The placement driver first gives the new peer its vote.
    let merge = (ms(stream.range(50..=500)), Action::Merge { key: source, into: Some(target) });
    Some(StepGroup { steps, then: vec![(applied, vec![merge])] })
}

/// While a store is cut off, a region moves all its replicas to spare stores, and ends in a merge there. So none of the
/// peers that the store knows has heard of the merge.
pub fn merge_on_other_stores(focus: &Focus<'_>, stream: &mut Stream) -> Option<StepGroup> {
    let (old, ms) = (focus.shuffled_stores(stream), Nanos::millis);
    let new: Vec<_> = (old.len() + 1..=2 * old.len()).map(|number| Cluster::store(number as u64)).collect();
    // No other step splits at these keys. The new half of a split is the left one.
    let [target, key] = ["w1", "w2"].map(Key::new);
    let mut steps: Steps = new.iter().map(|node| (ms(0), restart(node, None))).collect();
    steps.push((ms(0), Action::Split { key: target.clone() }));
    steps.push((ms(300), Action::TransferLeader { key: key.clone(), to: old.last()?.clone() }));
    // The stores need almost a second to join.
    let (gone_ms, pause_ms) = (1_000, stream.range(300..=500));
    let mut at_ms = gone_ms;
    for (from, to) in old.iter().zip(&new) {
        if Some(from) == old.last() {
            steps.push((ms(at_ms - 100), Action::TransferLeader { key: key.clone(), to: new[0].clone() }));
        }
        steps.push((ms(at_ms), Action::ReplacePeer { key: key.clone(), from: from.clone(), to: to.clone() }));
        at_ms += pause_ms;
    }
    steps.push((ms(at_ms), Action::Split { key: key.clone() }));
    steps.push((ms(at_ms + 200), Action::Merge { key, into: Some(target) }));
    steps.push((ms(gone_ms), General::Isolate { node: old[0].clone(), lasting: Some(ms(at_ms)) }.into()));
    Some(steps.into())
}
