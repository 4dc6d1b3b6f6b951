//! Situations in which admin commands race with each other and with faults.

use harness::Stream;
use node::store::site as store_site;

use super::{effects, failpoints, faults, focus::Focus, step_group::*};
use crate::plan::{
    Action, Cluster, DiskFault, General, Key, Nanos, Node, On,
    builder::{failpoint, one_of},
};

/// The store that has a role, such as `leader`, in the region of a key.
pub fn role(role: &str, key: &Key) -> Node {
    Node::new(format!("{role} of {}", key.as_str()))
}

/// The leader or a follower.
fn voter(key: &Key, stream: &mut Stream) -> Node {
    role(one_of(stream, &["leader", "follower", "follower"]), key)
}

pub fn remove_peer(key: Key, stream: &mut Stream) -> Action {
    Action::RemovePeer { store: voter(&key, stream), key }
}

/// Returns `None` if every store has a replica of every region.
pub fn add_peer(focus: &Focus<'_>, key: Key, stream: &mut Stream) -> Option<Action> {
    let learner = stream.ratio(1, 3);
    focus.has_outsiders().then(|| Action::AddPeer { store: role("outsider", &key), key, learner })
}

/// Returns `None` if every store has a replica of every region.
pub fn replace_peer(focus: &Focus<'_>, key: Key, stream: &mut Stream) -> Option<Action> {
    focus.has_outsiders().then(|| Action::ReplacePeer { from: voter(&key, stream), to: role("outsider", &key), key })
}

/// A random admin command for a region. If there is a `store`, half of the commands concern it.
pub fn admin_command(focus: &Focus<'_>, store: Option<&Node>, stream: &mut Stream) -> Option<Action> {
    admin_command_at(focus, focus.key(stream), store, stream)
}

/// The same for the region of `key`, although a split may be anywhere.
pub fn admin_command_at(focus: &Focus<'_>, key: Key, store: Option<&Node>, stream: &mut Stream) -> Option<Action> {
    let store = store.filter(|_| stream.ratio(1, 2)).cloned();
    let has_cache = focus.has_cache();
    Some(match stream.below(if has_cache { 14 } else { 10 }) {
        0 | 1 => Action::Split { key: focus.border(stream) },
        2 | 3 => Action::Merge { key, into: stream.ratio(1, 8).then(|| focus.border(stream)) },
        4 => Action::TransferLeader { to: store.unwrap_or(role("follower", &key)), key },
        5 | 6 => Action::RemovePeer { store: store.unwrap_or(voter(&key, stream)), key },
        7 => add_peer(focus, key, stream)?,
        8 | 9 if focus.has_outsiders() => {
            Action::ReplacePeer { from: store.unwrap_or(voter(&key, stream)), to: role("outsider", &key), key }
        }
        8 | 9 => return None,
        10 => Action::CacheEvict { node: Some(store.unwrap_or(voter(&key, stream))), key },
        _ => Action::CacheLoad { node: store.or(stream.ratio(1, 2).then(|| voter(&key, stream))), key },
    })
}

/// Many admin commands in quick succession. Meanwhile, one component of some stores may be slow.
pub fn command_burst(focus: &Focus<'_>, stream: &mut Stream) -> StepGroup {
    let mut steps = Vec::new();
    let mut at = Nanos::ZERO;
    if stream.ratio(1, 2) {
        let nodes = if stream.ratio(1, 2) { focus.stores() } else { vec![focus.store(stream)] };
        let lasting = Nanos::millis(stream.range(200..=3_000));
        let cache = focus.has_cache().then_some("cache").filter(|_| stream.ratio(1, 3));
        steps.extend(failpoints::slow_component(focus.plan, &nodes, cache, lasting, stream));
        at = short_pause(stream);
    }
    for _ in 0..stream.range(2..=7) {
        steps.extend(admin_command(focus, None, stream).map(|action| (at, action)));
        at = Nanos(at.0 + short_pause(stream).0);
    }
    steps.into()
}

/// Faults chase a command: each follows a fact that the step before it causes.
pub fn chase(focus: &Focus<'_>, stream: &mut Stream) -> Option<StepGroup> {
    let command = match stream.below(3) {
        0 => admin_command(focus, None, stream)?,
        _ => remove_peer(focus.key(stream), stream),
    };
    let (mut then, mut cause) = (Vec::new(), command.clone());
    for _ in 0..stream.range(1..=4) {
        let facts = [effects::of(&cause), &["proposed", "committed"]].concat();
        let on = On::new(one_of(stream, &facts), Nanos::secs(4));
        let mut steps = match stream.below(5) {
            0 => vec![(Nanos::ZERO, General::Heal {}.into())],
            1 => one_way(focus, stream)?,
            _ => {
                let node = focus.store(stream);
                faults::process_fault(focus, &node, stream)
            }
        };
        if stream.ratio(1, 3) {
            steps = delayed(short_pause(stream), steps);
        }
        cause = steps.last().map_or(cause, |(_, action)| action.clone());
        then.push((on, steps));
    }
    Some(StepGroup { steps: vec![(Nanos::ZERO, command)], then })
}

/// Messages from one store to another wait.
fn one_way(focus: &Focus<'_>, stream: &mut Stream) -> Option<Steps> {
    let (from, to) = focus.link(stream)?;
    Some(vec![(Nanos::ZERO, General::Cut { from, to, lasting: Some(fault_duration(stream)) }.into())])
}

/// The disk of a store stalls while commands change its regions.
pub fn commands_on_a_slow_disk(focus: &Focus<'_>, stream: &mut Stream) -> Option<StepGroup> {
    let node = focus.store(stream);
    let lasting = Nanos::millis(stream.range(500..=4_000));
    let delay = Some(Nanos::millis(stream.range(50..=2_500)));
    let (kind, path) = (DiskFault::Stall, stream.ratio(1, 2).then(|| "raft*".to_owned()));
    let stall =
        General::DiskFault { node: node.clone(), kind, path, count: None, delay, lasting: Some(lasting) }.into();
    let mut steps = vec![(Nanos::ZERO, stall)];
    let mut at = Nanos::ZERO;
    for _ in 0..stream.range(1..=4) {
        at = Nanos(at.0 + short_pause(stream).0);
        let command = match stream.below(3) {
            0 => Some(Action::RemovePeer { key: focus.key(stream), store: focus.store(stream) }),
            _ => admin_command(focus, Some(&node), stream),
        };
        steps.extend(command.map(|action| (at, action)));
    }
    Some(steps.into())
}

/// The target of a merge changes before the merge is committed, so that it may be rolled back.
pub fn contested_merge(focus: &Focus<'_>, stream: &mut Stream) -> Option<StepGroup> {
    let (key, into) = (focus.key(stream), focus.border(stream));
    let site = store_site::BEFORE_MERGE_SCHEDULED.name();
    let slow_ms = stream.range(100..=2_000);
    let slow = |node: &Node| (Nanos::ZERO, failpoint(node, site, format!("sleep({slow_ms}ms)")));
    let mut steps: Steps = focus.stores().iter().map(slow).collect();
    // Without a target, a region merges with a neighbour.
    let target = stream.ratio(1, 2).then(|| into.clone());
    steps.push((Nanos::millis(5), Action::Merge { key: key.clone(), into: target }));
    let mut at = Nanos::millis(5);
    for _ in 0..stream.range(2..=5) {
        at = Nanos(at.0 + Nanos::millis(stream.range(10..=300)).0);
        let node = focus.store(stream);
        let has_cache = focus.has_cache();
        let action = match stream.below(4) {
            0 | 1 if has_cache => Action::CacheLoad { node: stream.ratio(1, 2).then_some(node), key: key.clone() },
            0 => Action::TransferLeader { key: key.clone(), to: node },
            1 => Action::RemovePeer { key: into.clone(), store: node },
            2 => Action::AddPeer { key: into.clone(), store: node, learner: stream.ratio(1, 2) },
            _ => Action::Split { key: into.clone() },
        };
        steps.push((at, action));
    }
    let over = Nanos(at.0 + Nanos::millis(slow_ms).0);
    steps.extend(focus.stores().iter().map(|node| (over, failpoint(node, site, "off"))));
    steps
        .push((Nanos(over.0 + Nanos::millis(stream.range(10..=1_500)).0), Action::Split { key: focus.border(stream) }));
    Some(steps.into())
}

/// Several regions move one of their replicas, so that each has other stores.
pub fn spread_replicas(focus: &Focus<'_>, stream: &mut Stream) -> Option<StepGroup> {
    let mut steps = Steps::new();
    for _ in 0..stream.range(2..=8) {
        steps.push((Nanos::millis(stream.range(0..=800)), replace_peer(focus, focus.border(stream), stream)?));
    }
    Some(steps.into())
}

/// The leadership of a region moves from store to store.
pub fn repeated_transfers(focus: &Focus<'_>, stream: &mut Stream) -> Option<StepGroup> {
    let key = focus.key(stream);
    let step_ms = stream.range(100..=1_500);
    let (mut steps, mut to) = (Steps::new(), focus.store(stream));
    for turn in 0..stream.range(2..=5) {
        steps.push((Nanos::millis(turn * step_ms), Action::TransferLeader { key: key.clone(), to: to.clone() }));
        to = stream.pick(&focus.others(&to))?.clone();
    }
    Some(steps.into())
}

/// Adds and removes columnar replicas: a table gets another number of them, or the operator changes
/// a single one.
pub fn move_learners(focus: &Focus<'_>, stream: &mut Stream) -> Option<StepGroup> {
    let stores = focus.plan.setup.cluster.tiflash;
    if stores == 0 {
        return None;
    }
    let mut steps = Vec::new();
    let mut at = Nanos::ZERO;
    for _ in 0..stream.range(2..=6) {
        let (key, store) = (focus.key(stream), Cluster::tiflash(stream.range(1..=stores)));
        let action = match stream.below(4) {
            0 => Action::AddPeer { key, store, learner: true },
            1 => Action::RemovePeer { key, store },
            _ => Action::SetTiflashReplica { table: 1, start: None, end: None, count: stream.range(0..=stores) },
        };
        steps.push((at, action));
        at = Nanos(at.0 + any_duration(stream).0);
    }
    Some(steps.into())
}
