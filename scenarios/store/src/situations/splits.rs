//! Situations in which a store learns about a split late.

use harness::Stream;
use node::store::site as store_site;

use super::{
    focus::Focus,
    step_group::{StepGroup, Steps, keep},
};
use crate::plan::{Action, Endpoint, General, Key, Nanos, Node, builder::failpoint};

/// A store applies splits late. Messages from other stores create its new peers first. These peers
/// have no data yet, and vote. The store restarts before and after it applies the splits.
pub fn late_splits(focus: &Focus<'_>, stream: &mut Stream) -> Option<StepGroup> {
    let stores = focus.shuffled_stores(stream);
    let [late, leader, ..] = &stores[..] else { return None };
    let mut steps = lead_some(focus, leader, stream);
    // In a slow turn, the store handles a split together with messages to the new peer.
    let sites = [(&store_site::BEFORE_SPLIT_APPLY, 150, 400), (&store_site::BEFORE_POLL, 30, 150)];
    for (site, least_ms, most_ms) in sites {
        let slow = format!("sleep({}ms)", stream.range(least_ms..=most_ms));
        steps.push((Nanos::millis(200), failpoint(late, site.name(), slow)));
    }
    let mut at_ms = 250;
    for _ in 0..stream.range(1..=4) {
        steps.push((Nanos::millis(at_ms), Action::Split { key: focus.border(stream) }));
        at_ms += stream.range(20..=150);
    }
    let restart = |stream: &mut Stream| {
        let down = Nanos::millis(stream.range(1..=50));
        General::PowerLoss { node: late.clone(), keep: keep(stream), down }.into()
    };
    at_ms += stream.range(100..=500);
    steps.push((Nanos::millis(at_ms), restart(stream)));
    at_ms += stream.range(500..=1_000);
    steps.extend(sites.map(|(site, ..)| (Nanos::millis(at_ms), failpoint(late, site.name(), "off"))));
    at_ms += stream.range(0..=300);
    steps.push((Nanos::millis(at_ms), restart(stream)));
    Some(steps.into())
}

/// Regions split while a store syncs its log slowly. So a split can replace a peer whose vote is
/// not durable yet.
pub fn splits_on_a_slow_log(focus: &Focus<'_>, stream: &mut Stream) -> Option<StepGroup> {
    let stores = focus.shuffled_stores(stream);
    let [slow, leader, ..] = &stores[..] else { return None };
    let mut steps = lead_some(focus, leader, stream);
    let site = store_site::BEFORE_LOG_SYNC.name();
    let sleep = format!("sleep({}ms)", stream.range(10..=50));
    steps.push((Nanos::millis(200), failpoint(slow, site, sleep)));
    let mut at_ms = 250;
    for _ in 0..stream.range(8..=12) {
        steps.push((Nanos::millis(at_ms), Action::Split { key: focus.border(stream) }));
        at_ms += stream.range(100..=250);
    }
    steps.push((Nanos::millis(at_ms), failpoint(slow, site, "off")));
    Some(steps.into())
}

/// Messages from one store to another wait, while new regions change their leaders and lose
/// replicas. So the other store hears first that it has lost a replica, and later of the split.
pub fn overtaken_splits(focus: &Focus<'_>, stream: &mut Stream) -> Option<StepGroup> {
    let stores = focus.shuffled_stores(stream);
    let [late, first, next, ..] = &stores[..] else { return None };
    let (from, to) = (Endpoint::from(first), Endpoint::from(late));
    let lasting = Some(Nanos::millis(stream.range(1_000..=2_000)));
    let mut steps = vec![(Nanos::millis(300), General::Cut { from, to, lasting }.into())];
    for _ in 0..stream.range(2..=4) {
        // The new region is the one before the border.
        let border = stream.range(1..=focus.plan.setup.workload.keys);
        let key = Key::numbered(border - 1);
        let lead = |to: &Node| Action::TransferLeader { key: key.clone(), to: to.clone() };
        steps.push((Nanos::ZERO, lead(first)));
        let removal = Action::RemovePeer { key: key.clone(), store: late.clone() };
        let mut at_ms = stream.range(300..=600);
        for action in [Action::Split { key: Key::numbered(border) }, lead(next), removal] {
            steps.push((Nanos::millis(at_ms), action));
            at_ms += stream.range(100..=300);
        }
    }
    Some(steps.into())
}

/// A store leads some regions.
fn lead_some(focus: &Focus<'_>, leader: &Node, stream: &mut Stream) -> Steps {
    let lead = |key| (Nanos::ZERO, Action::TransferLeader { key, to: leader.clone() });
    (0..3).map(|_| lead(focus.border(stream))).collect()
}
