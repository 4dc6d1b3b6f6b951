//! Unsafe recoveries whose survivors disagree about the history of neighbouring regions.
//!
//! A fault of a whole store delays all its regions alike, and usually ends before any store is lost. Here each region
//! lags in its own way until the loss, while the regions merge, split and change their members. So a survivor may have
//! the commit of a merge without its preparation, or without its rollback.

use harness::Stream;
use node::store::site as store_site;

use super::{focus::Focus, recovery::lose_and_recover, step_group::*};
use crate::plan::{
    Action, Cluster, FilterAction, General, Key, MessageKind, Nanos, Node, On, Task,
    builder::{failpoint, one_of},
};

/// The time that the regions get to move their leaders, before the first fault.
const CALM_MS: u64 = 400;

/// The stores and regions of one situation.
struct Scene {
    lost: Vec<Node>,
    survivors: Vec<Node>,
    /// The first key of each region, in order.
    keys: Vec<Key>,
}

/// The survivors miss different parts of a chain of commands. Then the other stores are lost, perhaps only one of them.
pub fn recover_diverged_regions(focus: &Focus<'_>, stream: &mut Stream) -> StepGroup {
    let (setup, ms) = (&focus.plan.setup, Nanos::millis);
    let mut lost = focus.shuffled_stores(stream);
    let count =
        if stream.ratio(1, 2) { lost.len().div_ceil(2) as u64 } else { stream.range(1..=lost.len() as u64 - 1) };
    let survivors = lost.split_off(count as usize);
    lost.sort();
    let first_key = |region| Key::numbered(setup.workload.keys * region / setup.cluster.regions);
    let scene = Scene { lost, survivors, keys: (0..setup.cluster.regions).map(first_key).collect() };

    let (mut steps, mut at_ms) = match stream.below(4) {
        0 => scene.abandoned_merge(focus, stream),
        1 => scene.missed_move_of_a_range(stream),
        _ => (scene.leaders(stream), CALM_MS),
    };
    let mut times_ms = vec![CALM_MS];
    let is_calm = at_ms == CALM_MS;
    for _ in 0..stream.range(if is_calm { 1..=5 } else { 0..=1 }) {
        times_ms.push(at_ms);
        steps.push((ms(at_ms + 10), scene.command(focus, stream)));
        // The longest pauses let a region replace an isolated leader.
        let (least, most) = one_of(stream, &[(15, 60), (100, 400), (100, 400), (1_000, 2_000)]);
        at_ms += stream.range(least..=most);
    }
    for _ in 0..stream.range(if is_calm { 1..=3 } else { 0..=1 }) {
        // A lag begins just before a command, or while the command is replicated.
        let from_ms = one_of(stream, &times_ms) + if stream.ratio(2, 3) { 0 } else { stream.range(10..=40) };
        let lasting = ms(at_ms + one_of(stream, &[100, 100, 100, 5_000]) - from_ms);
        steps.extend(scene.lag(lasting, stream).into_iter().map(|filter| (ms(from_ms), filter)));
    }
    steps.extend(lose_and_recover(&scene.lost, ms(at_ms), ms(at_ms + stream.range(100..=1_500))));
    StepGroup { steps, then: scene.disturbance(stream).into_iter().collect() }
}

fn drop_messages(
    message: MessageKind,
    key: Option<&Key>,
    from: Option<&Node>,
    to: Option<&Node>,
    lasting: Nanos,
) -> Action {
    let (key, from, to, lasting) = (key.cloned(), from.cloned(), to.cloned(), Some(lasting));
    Action::Filter { action: FilterAction::Drop, message, key, from, to, delay: None, count: None, lasting }
}

impl Scene {
    /// Moves most leaders to the stores that will be lost.
    fn leaders(&self, stream: &mut Stream) -> Steps {
        let transfer = |key: &Key| {
            let stores = if stream.ratio(3, 4) { &self.lost } else { &self.survivors };
            (Nanos::ZERO, Action::TransferLeader { key: key.clone(), to: one_of(stream, stores) })
        };
        self.keys.iter().map(transfer).collect()
    }

    /// A survivor leads the target of a merge, and is cut off when it proposes the commit. The others split the target,
    /// and roll the merge back. Returns the steps, and the time at which they are done.
    fn abandoned_merge(&self, focus: &Focus<'_>, stream: &mut Stream) -> (Steps, u64) {
        let (source, target) = one_of(stream, &[(&self.keys[0], &self.keys[1]), (&self.keys[1], &self.keys[0])]);
        let (survivor, any, ms) = (&self.survivors[0], MessageKind::Any, Nanos::millis);
        let split_ms = CALM_MS + 2 * focus.election_timeout().0 / 1_000_000;
        let done_ms = split_ms + stream.range(500..=2_000);
        let mut steps = vec![
            (ms(0), Action::TransferLeader { key: source.clone(), to: one_of(stream, &self.lost) }),
            (ms(0), Action::TransferLeader { key: target.clone(), to: survivor.clone() }),
            (ms(CALM_MS), drop_messages(any, Some(target), Some(survivor), None, ms(done_ms))),
            (ms(CALM_MS), drop_messages(any, Some(target), None, Some(survivor), ms(done_ms))),
            (ms(CALM_MS + 10), Action::Merge { key: source.clone(), into: Some(target.clone()) }),
            (ms(split_ms), Action::Split { key: Key::new(format!("{}a", target.as_str())) }),
        ];
        if stream.ratio(1, 2) {
            // The survivor misses the rollback, too.
            steps.push((ms(CALM_MS + 200), drop_messages(any, None, None, Some(survivor), ms(done_ms))));
        }
        let (site, action) = (store_site::BEFORE_MERGE_SCHEDULED.name(), format!("1*sleep({done_ms}ms)"));
        steps.extend(focus.others(survivor).iter().map(|node| (ms(0), failpoint(node, site, action.clone()))));
        (steps, done_ms)
    }

    /// A survivor misses a merge, and the split that moves the source's range into a new region. That region may then
    /// leave another survivor. Returns the steps, and the time at which they are done.
    fn missed_move_of_a_range(&self, stream: &mut Stream) -> (Steps, u64) {
        let (source, target, ms) = (&self.keys[0], &self.keys[1], Nanos::millis);
        let (leader, lasting) = (one_of(stream, &self.lost), ms(stream.range(1_000..=8_000)));
        let border = if stream.ratio(1, 2) { target.clone() } else { Key::numbered(2) };
        let mut steps = vec![
            (ms(0), Action::TransferLeader { key: source.clone(), to: leader.clone() }),
            (ms(0), Action::TransferLeader { key: target.clone(), to: leader }),
            (ms(CALM_MS), drop_messages(MessageKind::Any, None, None, self.survivors.first(), lasting)),
            (ms(CALM_MS + 10), Action::Merge { key: source.clone(), into: Some(target.clone()) }),
            (ms(CALM_MS + 300), Action::Split { key: border }),
        ];
        let leaves =
            |store: &Node| (ms(CALM_MS + 700), Action::RemovePeer { key: source.clone(), store: store.clone() });
        steps.extend(self.survivors.get(1).map(leaves));
        (steps, CALM_MS + stream.range(720..=1_200))
    }

    fn command(&self, focus: &Focus<'_>, stream: &mut Stream) -> Action {
        let key = one_of(stream, &self.keys);
        match stream.below(8) {
            0..=3 => Action::Merge { key, into: Some(one_of(stream, &self.keys)) },
            4 | 5 => Action::Split { key: if stream.ratio(1, 2) { key } else { focus.border(stream) } },
            6 => Action::RemovePeer { key, store: focus.store(stream) },
            _ => Action::CompactLog { node: one_of(stream, &self.lost), key: Some(key) },
        }
    }

    /// Filters that keep a region from learning or committing new entries.
    fn lag(&self, lasting: Nanos, stream: &mut Stream) -> Vec<Action> {
        let (key, survivor) = (one_of(stream, &self.keys), one_of(stream, &self.survivors));
        let filter = |message, key, from, to| drop_messages(message, key, from, to, lasting);
        let (any, key, survivor) = (MessageKind::Any, Some(&key), Some(&survivor));
        match stream.below(6) {
            0 => vec![filter(any, None, None, survivor)],
            1 => vec![filter(MessageKind::AppendResponse, key, None, None)],
            2 | 3 => vec![filter(any, key, None, survivor)],
            _ => vec![filter(any, key, None, survivor), filter(any, key, survivor, None)],
        }
    }

    /// A fault during the recovery: a survivor applies or reports late, or is lost as well.
    fn disturbance(&self, stream: &mut Stream) -> Option<(On, Steps)> {
        let (node, lasting) = (one_of(stream, &self.survivors), Some(fault_duration(stream)));
        let (fact, steps) = match stream.below(6) {
            0 | 1 => {
                ("force-leader-asks", one(General::HoldTask { node, task: Task::Apply.to_string(), lasting }.into()))
            }
            2 => {
                let (from, to) = ((&node).into(), (&Node::new(Cluster::PD)).into());
                ("recovery-report-accepted", one(General::Cut { from, to, lasting }.into()))
            }
            3 if self.survivors.len() > 1 => {
                ("force-leader-entered", lose_and_recover(&[node], Nanos::ZERO, Nanos::secs(2)))
            }
            _ => return None,
        };
        Some((On::new(fact, Nanos::secs(10)), steps))
    }
}
