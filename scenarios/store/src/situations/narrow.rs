//! Narrow faults, which affect one kind of message, one task or one file while everything else keeps working.
//!
//! Such a fault matters only if something happens while it lasts, so most come with admin commands for the same region.

use harness::Stream;

use super::{
    commands::{admin_command_at, role},
    faults::{FILES, fall_behind},
    focus::Focus,
    step_group::*,
};
use crate::plan::{
    Action, FilterAction, General, Key, MessageKind, Nanos, Node, On, Task,
    builder::{one_of, restart},
};

/// Half of all filters take one of these kinds. The others are rare.
const USUAL_MESSAGES: [MessageKind; 6] = [
    MessageKind::Any,
    MessageKind::Append,
    MessageKind::Append,
    MessageKind::AppendResponse,
    MessageKind::Heartbeat,
    MessageKind::Snapshot,
];

/// Half of all holds take one of these tasks, which every request passes.
const USUAL_TASKS: [Task; 4] = [Task::Apply, Task::Apply, Task::LogWriter, Task::RegionWorker];

/// A filter or a hold at one store, with commands meanwhile.
pub fn narrow_fault(focus: &Focus<'_>, stream: &mut Stream) -> Option<StepGroup> {
    let (node, key, lasting) = (focus.store(stream), focus.key(stream), fault_duration(stream));
    let fault = if stream.ratio(3, 5) {
        filter(focus, &node, &key, lasting, stream)
    } else {
        hold(focus, &node, lasting, stream)
    };
    let mut steps = one(fault);
    for _ in 0..stream.range(0..=3) {
        let at = Nanos(lasting.0 / 100 * stream.range(0..=100));
        let command = match stream.below(4) {
            0 => Some(Action::CompactLog { node: role("leader", &key), key: Some(key.clone()) }),
            _ => admin_command_at(focus, key.clone(), Some(&node), stream).map(|command| for_region(command, &key)),
        };
        steps.extend(command.map(|command| (at, command)));
    }
    Some(steps.into())
}

/// A filter for the messages to or from a store.
pub fn filter(focus: &Focus<'_>, node: &Node, key: &Key, lasting: Nanos, stream: &mut Stream) -> Action {
    let message = if stream.ratio(1, 2) { one_of(stream, &USUAL_MESSAGES) } else { one_of(stream, MessageKind::ALL) };
    let action = filter_action(FilterAction::ALL, message, stream);
    let other = stream.pick(&focus.others(node)).cloned().filter(|_| stream.ratio(1, 4));
    let (from, to) = if stream.ratio(2, 3) { (other, Some(node.clone())) } else { (Some(node.clone()), other) };
    let delay = (action == FilterAction::Delay).then(|| any_duration(stream));
    let (key, count) = (stream.ratio(3, 4).then(|| key.clone()), stream.ratio(1, 5).then(|| stream.range(1..=3)));
    Action::Filter { action, message, key, from, to, delay, count, lasting: Some(lasting) }
}

/// Draws one of `actions` for a kind of message.
pub fn filter_action(actions: &[FilterAction], message: MessageKind, stream: &mut Stream) -> FilterAction {
    match one_of(stream, actions) {
        // A snapshot has a connection of its own, which repeats nothing.
        FilterAction::Duplicate if message == MessageKind::Snapshot => FilterAction::Hold,
        action => action,
    }
}

fn hold(focus: &Focus<'_>, node: &Node, lasting: Nanos, stream: &mut Stream) -> Action {
    let exists = |task: &Task| focus.has_cache() || !task.as_str().starts_with("cache-");
    let all: Vec<Task> = Task::ALL.iter().copied().filter(exists).collect();
    let task = if stream.ratio(1, 2) { one_of(stream, &USUAL_TASKS) } else { one_of(stream, &all) };
    General::HoldTask { node: node.clone(), task: task.to_string(), lasting: Some(lasting) }.into()
}

/// Aims a command at the region of a key.
fn for_region(mut command: Action, region: &Key) -> Action {
    match &mut command {
        Action::Split { key }
        | Action::Merge { key, .. }
        | Action::TransferLeader { key, .. }
        | Action::AddPeer { key, .. }
        | Action::RemovePeer { key, .. }
        | Action::ReplacePeer { key, .. } => key.clone_from(region),
        _ => {}
    }
    command
}

/// A leader begins some work whose task is held. Then its store loses the replica and gets another one, so the result
/// meets the new peer. The store may lose power while it writes both changes.
pub fn replaced_while_held(focus: &Focus<'_>, stream: &mut Stream) -> Option<StepGroup> {
    let (node, key, ms) = (focus.store(stream), focus.key(stream), Nanos::millis);
    let other = stream.pick(&focus.others(&node))?.clone();
    let (task, work) = one_of(
        stream,
        &[
            (Task::AskSplit, Action::Split { key: key.clone() }),
            (Task::ReportSplit, Action::Split { key: key.clone() }),
            (Task::MergeEntries, Action::Merge { key: key.clone(), into: None }),
            (Task::Hash, Action::ComputeHash { key: key.clone() }),
            (Task::Apply, Action::ComputeHash { key: key.clone() }),
            (Task::LogWriter, Action::ComputeHash { key: key.clone() }),
            (Task::RegionWorker, General::Note {}.into()),
        ],
    );
    let (held_ms, lasting_ms) = (stream.range(200..=300), stream.range(800..=2_000));
    let steps = vec![
        (ms(0), Action::TransferLeader { key: key.clone(), to: node.clone() }),
        (
            ms(held_ms),
            General::HoldTask { node: node.clone(), task: task.to_string(), lasting: Some(ms(lasting_ms)) }.into(),
        ),
        (ms(held_ms + 1), work),
        (ms(held_ms + 50), Action::TransferLeader { key: key.clone(), to: other }),
        (ms(held_ms + 200), Action::RemovePeer { key: key.clone(), store: node.clone() }),
        (ms(held_ms + 400), Action::AddPeer { key, store: node.clone(), learner: true }),
    ];
    let mut group = StepGroup::from(steps);
    if stream.ratio(1, 2) {
        let created = On::new("peer-created", Nanos::secs(3)).by(&node).with("initialized", false);
        let synced = On { nth: stream.range(1..=3), ..On::new("file-synced", Nanos::secs(3)).by(&node) };
        let lost = General::PowerLoss { node, keep: keep(stream), down: any_duration(stream) }.into();
        group.then = vec![(created, one(General::Note {}.into())), (synced, one(lost))];
    }
    Some(group)
}

/// A file of a store is damaged, and then the store has a reason to read it.
pub fn damaged_file(focus: &Focus<'_>, stream: &mut Stream) -> Option<StepGroup> {
    let (node, path) = (focus.store(stream), one_of(stream, &FILES).to_owned());
    let damage = General::DamageFile { node: node.clone(), path, lasting: Some(fault_duration(stream)) }.into();
    let reads = match stream.below(4) {
        0 => Action::Compact { node: node.clone() },
        1 => restart(&node, None),
        _ => General::PowerLoss { node: node.clone(), keep: keep(stream), down: Nanos::millis(stream.range(1..=40)) }
            .into(),
    };
    let flushed = Nanos::millis(stream.range(20..=200));
    Some(vec![(Nanos::ZERO, Action::Flush { node }), (flushed, damage), (Nanos(flushed.0 + 1_000_000), reads)].into())
}

/// A store needs snapshots, and the first of them are damaged on their way.
pub fn damaged_snapshots(focus: &Focus<'_>, stream: &mut Stream) -> Option<StepGroup> {
    let mut group = fall_behind(focus, stream)?;
    let damage = Action::DamageSnapshot { to: None, count: stream.range(1..=3), lasting: Some(Nanos::secs(5)) };
    group.steps.push((Nanos::ZERO, damage));
    Some(group)
}
