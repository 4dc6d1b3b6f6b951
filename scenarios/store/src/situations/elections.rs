//! Situations in which a region changes its leader.

use harness::Stream;

use super::{
    facts,
    focus::Focus,
    step_group::{StepGroup, Steps, keep},
};
use crate::plan::{
    Action, Cluster, DiskFault, Endpoint, General, Nanos, Node, On, Sides,
    builder::{one_of, partition},
};

/// Messages to a leader become slow. Then it is paused until the others have elected another
/// leader. Soon after it runs again, only the slow messages arrive.
pub fn old_answers(focus: &Focus<'_>, stream: &mut Stream) -> Option<StepGroup> {
    let node = focus.store(stream);
    let mut others = focus.others(&node);
    stream.shuffle(&mut others);
    let timeout = focus.election_timeout().0;
    let (slow, is_slow) = (Nanos::millis(stream.range(300..=600)), Nanos::millis(stream.range(100..=400)));
    let cut = Nanos(slow.0 + is_slow.0);
    let pause = Nanos(cut.0 + Nanos::millis(5).0);
    let away = Nanos(timeout * stream.range(15..=30) / 10);
    // The first slow message arrives this long after the pause.
    let early = Nanos::millis(stream.range(20..=200));
    let delay = Nanos(pause.0 + away.0 + early.0 - slow.0);
    let clogged = Some(Nanos(delay.0 + Nanos::millis(300).0));
    let mut steps = vec![(Nanos::ZERO, Action::TransferLeader { key: focus.key(stream), to: node.clone() })];
    for (number, other) in others.iter().enumerate() {
        let (from, to) = (Endpoint::from(other), Endpoint::from(&node));
        if number == 0 || stream.ratio(1, 2) {
            let (from, to) = (from.clone(), to.clone());
            steps.push((slow, General::SlowLink { from, to, delay, lasting: Some(is_slow) }.into()));
        }
        steps.push((cut, General::Cut { from: from.clone(), to: to.clone(), lasting: clogged }.into()));
        steps.push((cut, General::Cut { from: to, to: from, lasting: clogged }.into()));
    }
    steps.push((pause, General::Pause { node, lasting: Some(away) }.into()));
    Some(steps.into())
}

/// A leader loses its connections to two followers one after the other. The second one restarts
/// when the first one is about to campaign.
pub fn restart_before_an_election(focus: &Focus<'_>, stream: &mut Stream) -> Option<StepGroup> {
    let stores = focus.shuffled_stores(stream);
    let [leader, candidate, voter, ..] = &stores[..] else { return None };
    let timeout = focus.election_timeout().0;
    let part = |percent: u64| Nanos(timeout * percent / 100);
    let lead = |to: &Node, key| (Nanos::ZERO, Action::TransferLeader { key, to: to.clone() });
    let mut steps: Steps = (0..6).map(|_| lead(leader, focus.border(stream))).collect();
    // The heartbeats of this region connect the other two after the restart.
    steps.push(lead(candidate, focus.border(stream)));
    let cut = Nanos::millis(stream.range(300..=500));
    let [leader, candidate] = [leader, candidate].map(std::slice::from_ref);
    steps.push((cut, partition(leader, candidate, Some(part(220)))));
    let restart = Nanos(cut.0 + part(stream.range(80..=130)).0);
    let (from, to) = (Endpoint::from(&leader[0]), Endpoint::from(voter));
    steps.push((restart, General::Cut { from, to, lasting: Some(part(150)) }.into()));
    let down = Nanos::millis(stream.range(1..=5));
    steps.push((restart, General::PowerLoss { node: voter.clone(), keep: keep(stream), down }.into()));
    Some(steps.into())
}

/// A leader goes away, and its successor needs long to commit an entry, because the remaining
/// stores answer slowly.
pub fn slow_successor(focus: &Focus<'_>, stream: &mut Stream) -> Option<StepGroup> {
    let node = focus.store(stream);
    let others = focus.others(&node);
    let lead = |key| (Nanos::ZERO, Action::TransferLeader { key, to: node.clone() });
    let mut steps: Steps = vec![lead(focus.key(stream)), lead(focus.border(stream))];
    let slow = Nanos::millis(stream.range(100..=500));
    let leaves = Nanos(slow.0 + Nanos::millis(stream.range(300..=1_500)).0);
    let away = Nanos::millis(stream.range(1_000..=3_000));
    let lasting = Some(Nanos(leaves.0 + away.0));
    for from in &others {
        // Followers learn late about writes that the old leader has already acknowledged.
        let (delay, to) = (Nanos::millis(stream.range(10..=100)), Endpoint::from(from));
        steps.push((slow, General::SlowLink { from: Endpoint::from(&node), to, delay, lasting }.into()));
        let delay = Nanos::millis(stream.range(50..=400));
        for to in others.iter().filter(|to| *to != from) {
            let (from, to) = (Endpoint::from(from), Endpoint::from(to));
            steps.push((slow, General::SlowLink { from, to, delay, lasting }.into()));
        }
    }
    steps.push((leaves, General::PowerLoss { node, keep: keep(stream), down: away }.into()));
    Some(steps.into())
}

/// A store restarts, its disk becomes slow during an election, and it loses power again. If it is
/// the only one with voters, this begins when a learner follows it.
pub fn power_loss_in_an_election(focus: &Focus<'_>, stream: &mut Stream) -> Option<StepGroup> {
    let node = focus.store(stream);
    let lost = |stream: &mut Stream| {
        General::PowerLoss {
            node: node.clone(),
            keep: keep(stream),
            down: Nanos::millis(one_of(stream, &[1, 20, 500])),
        }
        .into()
    };
    let first = lost(stream);
    let on = On::new("role-changed", Nanos::secs(4)).by(&node);
    let stall = slow_log(&node, Nanos::millis(stream.range(100..=2_000)), Nanos::millis(stream.range(100..=1_000)));
    let again = (Nanos::millis(stream.range(50..=400)), lost(stream));
    let (first, second) = (vec![(Nanos::ZERO, first)], (on, vec![(Nanos::ZERO, stall), again]));
    let cluster = &focus.plan.setup.cluster;
    if cluster.stores > 1 || cluster.tiflash == 0 {
        return Some(StepGroup { steps: first, then: vec![second] });
    }
    let follows = On::new("append-acknowledged", Nanos::secs(4)).by(&Cluster::tiflash(1));
    Some(StepGroup { steps: Vec::new(), then: vec![(follows, first), second] })
}

/// A leader proposes a change of membership and then loses its leadership. Its successor has to
/// finish the change, and meets further faults.
///
/// If `slow_disk` is given, the change is the removal of the successor, and the leader has a slow
/// disk or loses its connection.
pub fn unfinished_change(focus: &Focus<'_>, slow_disk: Option<bool>, stream: &mut Stream) -> Option<StepGroup> {
    let is_usual = slow_disk.is_some();
    let stores = focus.shuffled_stores(stream);
    let [leader, successor, ..] = &stores[..] else { return None };
    let key = focus.key(stream);
    let removed = if is_usual || stream.ratio(3, 4) { successor } else { leader };
    let lead = Action::TransferLeader { key: key.clone(), to: leader.clone() };
    let change = match stream.below(4) {
        0 if !is_usual => Action::AddPeer { key, store: one_of(stream, &stores), learner: stream.ratio(1, 2) },
        _ => Action::RemovePeer { key, store: removed.clone() },
    };
    let steps = vec![(Nanos::ZERO, lead), (Nanos::millis(stream.range(300..=900)), change)];
    // The successor receives the proposal, but its answers do not reach the leader.
    let side = |node: &Node| vec![Endpoint::from(node)];
    let cut = General::Partition { sides: Sides(vec![side(successor), side(leader)]), symmetric: false, lasting: None }
        .into();
    let proposed = On::new("proposed", Nanos::secs(3)).by(leader).with("kind", "conf-change");
    let steps_down = On::new("role-changed", Nanos::secs(3)).by(leader).with("role", "follower");
    let timeout = focus.election_timeout().0;
    let pause = Nanos(timeout * stream.range(15..=30) / 10);
    let healed = vec![
        (Nanos::ZERO, General::Heal {}.into()),
        (Nanos::ZERO, General::Pause { node: leader.clone(), lasting: Some(pause) }.into()),
    ];
    let elected = On::new("elected", Nanos::secs(3)).by(successor);
    let has_slow_disk = slow_disk.unwrap_or_else(|| stream.ratio(1, 2));
    let during = match has_slow_disk {
        true => slow_log(leader, Nanos::millis(stream.range(10..=100)), Nanos::secs(5)),
        false => General::Note {}.into(),
    };
    let then = vec![
        (proposed, vec![(Nanos::ZERO, cut)]),
        (steps_down, healed),
        (elected, vec![(Nanos::ZERO, during)]),
        after_the_change(leader, successor, has_slow_disk, is_usual, stream),
    ];
    Some(StepGroup { steps, then })
}

/// A fault that follows the change, or its commit. Usually, a disk that is already slow becomes
/// slower. If no disk is slow, the two stores usually lose their connection.
fn after_the_change(
    leader: &Node,
    successor: &Node,
    has_slow_disk: bool,
    is_usual: bool,
    stream: &mut Stream,
) -> (On, Steps) {
    let lasting = Nanos::millis(stream.range(1_000..=4_000));
    let slow = slow_log(leader, Nanos::millis(stream.range(200..=3_000)), lasting);
    let cut = partition(std::slice::from_ref(leader), std::slice::from_ref(successor), Some(lasting));
    let changed = On::new("conf-changed", Nanos::secs(3)).by(leader);
    let committed = On::new("committed", Nanos::secs(3)).by(successor);
    let (on, fault) = match stream.below(5) {
        0 if !is_usual => {
            let node = one_of(stream, &[leader, successor]).clone();
            let lost = General::PowerLoss { node, keep: keep(stream), down: lasting }.into();
            let fault = one_of(stream, &[slow, cut, lost]);
            (facts::fact_of(None, &["conf-", "committed"], Nanos::secs(3), stream), fault)
        }
        _ if has_slow_disk => (changed, slow),
        _ => (committed, cut),
    };
    (on, vec![(Nanos::ZERO, fault)])
}

/// Every operation on the raft log of a store takes longer.
fn slow_log(node: &Node, delay: Nanos, lasting: Nanos) -> Action {
    General::DiskFault {
        node: node.clone(),
        kind: DiskFault::Stall,
        path: Some("raft*".to_owned()),
        count: None,
        delay: Some(delay),
        lasting: Some(lasting),
    }
    .into()
}
