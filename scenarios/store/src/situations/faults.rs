//! Generates process and network faults, and situations that are built from them.

use std::slice;

use harness::Stream;

use super::{commands::admin_command, effects, failpoints, focus::Focus, step_group::*};
use crate::plan::{
    Action, Cluster, Endpoint, General, Nanos, Node, On, Sides,
    builder::{one_of, partition},
    knobs,
};

/// Patterns for the kinds of files that a store has.
pub const FILES: [&str; 7] = ["snap*", "*.table", "*.blob", "engine/*.log", "*MANIFEST*", "*CURRENT*", "raft*"];

/// One random fault of a process.
pub fn process_fault(focus: &Focus<'_>, node: &Node, stream: &mut Stream) -> Steps {
    let lasting = Nanos::millis(stream.range(200..=5_000));
    let keep = keep(stream);
    vec![match stream.below(6) {
        0 => (Nanos::ZERO, General::Isolate { node: node.clone(), lasting: Some(lasting) }.into()),
        1 | 2 => (Nanos::ZERO, cut_off(focus, node, lasting, stream)),
        3 => (Nanos::ZERO, General::PowerLoss { node: node.clone(), keep, down: any_duration(stream) }.into()),
        4 => (Nanos::ZERO, General::Pause { node: node.clone(), lasting: Some(lasting) }.into()),
        _ => return failpoints::hang_component(focus.plan, node, lasting, stream),
    }]
}

/// Cuts a store off from the other stores. Some clients may be on either side. Both sides reach the
/// placement driver.
pub fn cut_off(focus: &Focus<'_>, node: &Node, lasting: Nanos, stream: &mut Stream) -> Action {
    let others = focus.others(node).iter().map(Endpoint::from).collect();
    let mut sides = vec![vec![Endpoint::from(node)], others];
    add_clients(focus, &mut sides, stream);
    if stream.ratio(1, 2) {
        sides.reverse();
    }
    General::Partition { sides: Sides(sides), symmetric: stream.ratio(2, 3), lasting: Some(lasting) }.into()
}

/// Adds clients to the sides of half of all partitions, either all to one side or each to a random
/// one.
pub fn add_clients(focus: &Focus<'_>, sides: &mut [Vec<Endpoint>], stream: &mut Stream) {
    if stream.ratio(1, 2) {
        return;
    }
    let all = stream.ratio(1, 2).then(|| stream.below(sides.len() as u64));
    for client in focus.plan.setup.workload.client_names() {
        let side = all.unwrap_or_else(|| stream.below(sides.len() as u64)) as usize;
        sides[side].push(Endpoint::new(client));
    }
}

/// A store misses events until the others have compacted their logs, so it needs snapshots.
///
/// The store may be a leader at first, with some clients on its side. Commands may run meanwhile,
/// and the store may fail again as soon as it is back.
pub fn fall_behind(focus: &Focus<'_>, stream: &mut Stream) -> Option<StepGroup> {
    let node = focus.store(stream);
    let away = Nanos::millis(stream.range(1_000..=4_000));
    let mut steps = Vec::new();
    match stream.below(5) {
        0 => steps.push((Nanos::ZERO, General::Isolate { node: node.clone(), lasting: Some(away) }.into())),
        1 => steps.push((Nanos::ZERO, General::Pause { node: node.clone(), lasting: Some(away) }.into())),
        2 => {
            let keep = keep(stream);
            steps.push((Nanos::ZERO, General::PowerLoss { node: node.clone(), keep, down: away }.into()));
        }
        3 => steps.extend(failpoints::hang_component(focus.plan, &node, away, stream)),
        _ => {
            let key = focus.key(stream);
            steps.push((Nanos::ZERO, Action::TransferLeader { key, to: node.clone() }));
            let lead = Nanos::millis(stream.range(50..=600));
            steps.push((lead, cut_off(focus, &node, Nanos(away.0 - lead.0), stream)));
        }
    }
    for _ in 0..one_of(stream, &[0, 1, 1, 2, 3, 4]) {
        let at = Nanos(away.0 * stream.range(1..=80) / 100);
        steps.extend(admin_command(focus, Some(&node), stream).map(|action| (at, action)));
    }
    let late = Nanos(away.0 - Nanos::millis(stream.range(50..=400)).0);
    for other in focus.others(&node) {
        steps.push((late, Action::CompactLog { node: other, key: None }));
    }
    if stream.ratio(1, 4) {
        let lasting = Nanos::millis(stream.range(300..=3_000));
        steps.extend(delayed(late, failpoints::hang_component(focus.plan, &node, lasting, stream)));
    }
    let mut then = Vec::new();
    if stream.ratio(1, 2) {
        let commands = steps.iter().flat_map(|(_, action)| effects::of(action));
        let caused: Vec<&str> = commands.chain(effects::CATCH_UP).copied().collect();
        let on = On::new(one_of(stream, &caused), Nanos::secs(8)).by(&node);
        let crash = General::PowerLoss { node: node.clone(), keep: keep(stream), down: any_duration(stream) }.into();
        if stream.ratio(1, 2) {
            // The store loses power between two writes that belong together.
            then.push((on, vec![(Nanos::ZERO, General::Note {}.into())]));
            let mut on = On::new("file-synced", Nanos::secs(2)).by(&node);
            on.nth = stream.range(1..=4);
            then.push((on, vec![(Nanos::ZERO, crash)]));
        } else {
            then.push((on, vec![(Nanos::ZERO, General::Note {}.into()), (short_pause(stream), crash)]));
        }
    }
    Some(StepGroup { steps, then })
}

/// A store becomes the leader of a region and then crashes, hangs or is cut off.
pub fn lead_and_fail(focus: &Focus<'_>, stream: &mut Stream) -> Option<StepGroup> {
    let node = focus.store(stream);
    let lead = Action::TransferLeader { key: focus.key(stream), to: node.clone() };
    let fault = match stream.below(4) {
        0 => General::PowerLoss { node, keep: keep(stream), down: any_duration(stream) }.into(),
        1 => General::Pause { node, lasting: Some(fault_duration(stream)) }.into(),
        _ => {
            let lasting = fault_duration(stream);
            cut_off(focus, &node, lasting, stream)
        }
    };
    Some(vec![(Nanos::ZERO, lead), (Nanos::millis(stream.range(50..=1_500)), fault)].into())
}

/// A leader is cut off from its followers but not from its clients, so its log conflicts with that of the next
/// leader. It loses power while it replaces the entries, or while it deletes the segments that hold the old ones.
pub fn power_loss_after_a_conflict(focus: &Focus<'_>, stream: &mut Stream) -> Option<StepGroup> {
    if focus.plan.setup.cluster.stores.min(focus.plan.knobs.get(knobs::PD_REPLICAS)) < 3 {
        return None;
    }
    let (node, key) = (focus.store(stream), focus.key(stream));
    let lasting = Nanos(focus.election_timeout().0 * stream.range(2..=3));
    let cut = partition(slice::from_ref(&node), &focus.others(&node), Some(lasting));
    let lead = Action::TransferLeader { key: key.clone(), to: node.clone() };
    // The command appends an entry even if no client writes.
    let (at, append) = (Nanos::millis(stream.range(50..=300)), Action::ComputeHash { key: key.clone() });
    let steps = vec![(Nanos::ZERO, lead), (at, cut), (at, append)];
    let conflict = On::new("log-conflict", Nanos(lasting.0 + Nanos::secs(2).0)).by(&node);
    let lost = General::PowerLoss { node: node.clone(), keep: keep(stream), down: any_duration(stream) }.into();
    let purge = focus.plan.knobs.get(knobs::RAFT_LOG_PURGE_TICK).min(Nanos::secs(1));
    let then = match stream.below(3) {
        0 => vec![(conflict, vec![(Nanos::micros(stream.range(0..=2_000)), lost)])],
        _ => {
            let compact = |node| (Nanos::millis(20), Action::CompactLog { node, key: Some(key.clone()) });
            let event = if purge < Nanos::secs(1) { "file-removed" } else { "file-synced" };
            let mut on = On::new(event, Nanos(2 * purge.0)).by(&node).with("path", "raft*");
            on.nth = stream.range(1..=3);
            vec![(conflict, focus.others(&node).into_iter().map(compact).collect()), (on, one(lost))]
        }
    };
    Some(StepGroup { steps, then })
}

/// A store crashes repeatedly and soon returns each time. Meanwhile, two other stores may be cut
/// off from each other.
pub fn repeated_crashes(focus: &Focus<'_>, stream: &mut Stream) -> Option<StepGroup> {
    let node = focus.store(stream);
    let mut steps = Vec::new();
    let mut at = Nanos::ZERO;
    for _ in 0..stream.range(2..=5) {
        let down = Nanos::millis(one_of(stream, &[1, 5, 20, 100, 500]));
        steps.push((at, General::PowerLoss { node: node.clone(), keep: keep(stream), down }.into()));
        at = Nanos(at.0 + Nanos::millis(stream.range(50..=900)).0);
    }
    let others = focus.others(&node);
    if let [one, .., other] = &others[..]
        && stream.ratio(2, 3)
    {
        let lasting = Some(Nanos(at.0.max(Nanos::millis(800).0)));
        steps.insert(0, (Nanos::ZERO, partition(slice::from_ref(one), slice::from_ref(other), lasting)));
    }
    Some(steps.into())
}

/// A store loses power twice: the second time while it recovers from the first.
pub fn two_power_losses(focus: &Focus<'_>, stream: &mut Stream) -> Option<StepGroup> {
    let node = focus.process(stream);
    let lost = |stream: &mut Stream| {
        let down = Nanos::millis(stream.range(1..=60));
        General::PowerLoss { node: node.clone(), keep: keep(stream), down }.into()
    };
    let (first, second) = (lost(stream), lost(stream));
    Some(vec![(Nanos::ZERO, first), (Nanos::millis(stream.range(61..=200)), second)].into())
}

/// A process loses power right after an operation on one of its files.
///
/// A power loss at a random time rarely falls between two operations that belong together. Half of
/// the time the process has just restarted, so that the power loss interrupts its recovery.
pub fn power_loss_at_file_event(focus: &Focus<'_>, stream: &mut Stream) -> Option<StepGroup> {
    let node = focus.process(stream);
    let restarts = stream.ratio(1, 2);
    let first = match restarts {
        true => General::PowerLoss { node: node.clone(), keep: keep(stream), down: any_duration(stream) }.into(),
        false => General::Note {}.into(),
    };
    // Syncs are much more frequent than the other operations.
    let (event, field, most) = one_of(
        stream,
        &[
            ("file-created", "path", 12),
            ("file-synced", "path", 200),
            ("file-truncated", "path", 2),
            ("file-renamed", "to", 3),
            ("file-removed", "path", 12),
            ("dir-synced", "path", 12),
        ],
    );
    let mut on = On::new(event, Nanos::secs(8)).by(&node);
    // The first operations after a restart are those of the recovery.
    let magnitude = stream.range(1..=most);
    on.nth = stream.range(1..=if restarts { magnitude.div_ceil(4) } else { magnitude });
    if event != "dir-synced" && stream.ratio(1, 2) {
        on = on.with(field, one_of(stream, &FILES));
        on.nth = stream.range(1..=3);
    }
    let lost = General::PowerLoss { node, keep: keep(stream), down: Nanos::millis(stream.range(1..=800)) }.into();
    Some(StepGroup { steps: vec![(Nanos::ZERO, first)], then: vec![(on, vec![(Nanos::ZERO, lost)])] })
}

/// A store cannot reach the others, although the placement driver thinks that it is well. So the
/// driver may move replicas there.
pub fn unreachable_target(focus: &Focus<'_>, stream: &mut Stream) -> Option<StepGroup> {
    let tiflash = focus.plan.setup.cluster.tiflash;
    let node = match tiflash > 0 && stream.ratio(1, 2) {
        true => Cluster::tiflash(stream.range(1..=tiflash)),
        false => focus.store(stream),
    };
    let lasting = Nanos::millis(stream.range(1_000..=6_000));
    let mut steps = vec![(Nanos::ZERO, cut_off(focus, &node, lasting, stream))];
    if stream.ratio(1, 2) {
        steps.push((any_duration(stream), Action::Flush { node: focus.store(stream) }));
    }
    Some(steps.into())
}
