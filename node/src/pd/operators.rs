//! Operators carry out a change of a region in a few steps. A region has at most one operator.
//!
//! PD sends the current step with every answer to the region's heartbeat, until a heartbeat shows
//! the result. An operator ends when all steps are done, when it times out, when its region changes
//! in another way, which shows in the epoch, or when it adds a replica to a store that leaves.
//! Operators are not saved: after a restart, the next heartbeats show which repairs are still
//! needed.

use std::{ops::Range, sync::Arc};

use bytes::Bytes;
use failpoints::{Points, mark};
use sorted_vector_map::SortedVectorMap;

use crate::{
    env::Instant,
    fact::Text,
    region::{Epoch, Peer, PeerId, Region, RegionId, Role, StoreId},
    wire::{
        command::{ChangeKind, PeerChange},
        placement::{ChangePeers, MergeInto, Next, SplitKeys, Step},
    },
};

use super::{
    fact::Fact,
    regions::{RegionInfo, Regions},
    repair::Repair,
    site,
};

/// One change of one region.
#[derive(Debug)]
struct Operator {
    kind: &'static str,
    origin: Epoch,
    steps: Vec<OperatorStep>,
    created: Instant,
    /// Whether PD has asked the leader to remove a replica.
    removal_asked: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum OperatorStep {
    AddLearner(Peer),
    /// Waits until an existing learner has caught up.
    AwaitLearner(Peer),
    Promote(Peer),
    /// Makes a voter a learner.
    Demote(Peer),
    Remove(Peer),
    TransferLeader(Peer),
    /// Splits at these keys, or in the middle if there are none.
    Split(Vec<Bytes>),
    /// Merges into this neighbour.
    Merge(Arc<Region>),
    /// The target of a merge waits for the source.
    WaitForMerge,
}

/// All running operators, by region.
#[derive(Debug, Default)]
pub(super) struct Operators {
    running: SortedVectorMap<RegionId, Operator>,
    /// How many replicas may move at a time for the balance, once such a move has timed out. The
    /// moves share the disks, so too many of them would all time out, again and again.
    moves_max: Option<usize>,
    points: Points,
}

enum Advance {
    /// Send this step. `None` waits for the last one to finish.
    Continue(Option<Step>),
    Finished,
    Stale,
}

impl Operators {
    pub(super) fn new(points: Points) -> Operators {
        Operators { running: SortedVectorMap::new(), moves_max: None, points }
    }

    pub(super) fn len(&self) -> usize {
        self.running.len()
    }

    pub(super) fn has(&self, region: RegionId) -> bool {
        self.running.contains_key(&region)
    }

    /// Whether an operator moves a leader to even out the load.
    pub(super) fn is_balancing_leaders(&self) -> bool {
        self.running.values().any(|operator| operator.kind == "balance-leader")
    }

    /// Whether one more replica may move to even out the load.
    pub(super) fn may_move(&self) -> bool {
        let is_limited = self.moves_max.is_some_and(|max| self.moves() >= max);
        mark!(self.points, site::MOVES_ARE_LIMITED, is_limited);
        !is_limited
    }

    fn moves(&self) -> usize {
        self.running.values().filter(|operator| operator.kind == "balance-peer").count()
    }

    /// Returns the number of replicas that operators are adding to a store.
    pub(super) fn adding(&self, store: StoreId) -> usize {
        let adds = |operator: &Operator| {
            operator.steps.iter().any(|step| matches!(step, OperatorStep::AddLearner(peer) if peer.store == store))
        };
        self.running.values().filter(|operator| adds(operator)).count()
    }

    /// Returns the number of replicas on a store after all operators have ended.
    pub(super) fn count_after(&self, regions: &Regions, store: StoreId) -> usize {
        let (mut coming, mut going) = (0, 0);
        for (id, operator) in &self.running {
            let Some(info) = regions.get(*id) else { continue };
            let is_there = info.region.peer_on(store).is_some();
            let adds = |step: &OperatorStep| matches!(step, OperatorStep::AddLearner(peer) if peer.store == store);
            let removes = |step: &OperatorStep| matches!(step, OperatorStep::Remove(peer) if peer.store == store);
            coming += usize::from(!is_there && operator.steps.iter().any(adds));
            going += usize::from(is_there && operator.steps.iter().any(removes));
        }
        mark!(self.points, site::REPLICA_IS_ON_ITS_WAY, coming + going > 0);
        regions.count_on(store) + coming - going
    }

    /// Creates the operator for a repair. `new_peer` is the id of the new replica, if the repair
    /// adds one.
    pub(super) fn create(
        &mut self,
        info: &RegionInfo,
        repair: Repair,
        new_peer: Option<PeerId>,
        now: Instant,
    ) -> Option<Fact> {
        let (repair, is_balance) = match repair {
            Repair::Balance(repair) => (*repair, true),
            repair => (repair, false),
        };
        let (kind, store, steps) = match repair {
            Repair::AddVoter { store, replaces } => {
                let id = new_peer?;
                let learner = Peer { id, store, role: Role::Learner as i32 };
                let voter = Peer { role: Role::Voter as i32, ..learner };
                let mut steps = vec![OperatorStep::AddLearner(learner), OperatorStep::Promote(voter)];
                steps.extend(replaces.into_iter().flat_map(removal));
                (if replaces.is_some() { "replace-peer" } else { "add-peer" }, store, steps)
            }
            Repair::AddLearner { store, replaces } => {
                let id = new_peer?;
                let mut steps = vec![OperatorStep::AddLearner(Peer { id, store, role: Role::Learner as i32 })];
                steps.extend(replaces.map(OperatorStep::Remove));
                (if replaces.is_some() { "replace-learner" } else { "add-learner" }, store, steps)
            }
            Repair::Promote(peer) => {
                let voter = Peer { role: Role::Voter as i32, ..peer };
                ("promote-peer", peer.store, vec![OperatorStep::Promote(voter)])
            }
            Repair::TransferLeader(peer) => ("move-leader", peer.store, vec![OperatorStep::TransferLeader(peer)]),
            Repair::Balance(_) => return None,
            Repair::Remove(peer) => ("remove-peer", peer.store, removal(peer)),
            Repair::Split(keys) => {
                ("split", info.leader.map_or(0, |leader| leader.store), vec![OperatorStep::Split(keys)])
            }
        };
        let kind = match kind {
            "replace-peer" | "replace-learner" if is_balance => "balance-peer",
            "move-leader" if is_balance => "balance-leader",
            kind => kind,
        };
        let region = info.region.id;
        self.running
            .insert(region, Operator { kind, origin: info.region.epoch, steps, created: now, removal_asked: false });
        Some(Fact::OperatorCreated { region, kind: kind.into(), store })
    }

    /// Creates the operators for a merge. The source's replicas first move to the stores of the
    /// target. The target gets an operator too, so that nothing else changes it meanwhile. Learners
    /// that stay have to catch up first: the removed ones may have the only copy. `new_peers` are ids
    /// for new replicas. Returns `None` if a voter would have to become a learner.
    pub(super) fn create_merge(
        &mut self,
        source: &RegionInfo,
        target: &RegionInfo,
        new_peers: Range<PeerId>,
        now: Instant,
    ) -> Option<Fact> {
        let (mut steps, mut new_peers) = (Vec::new(), new_peers);
        for target_peer in &target.region.peers {
            let is_voter = target_peer.role() == Role::Voter;
            match source.region.peer_on(target_peer.store) {
                Some(source_peer) if source_peer.role == target_peer.role => {
                    steps.extend((!is_voter).then_some(OperatorStep::AwaitLearner(*source_peer)));
                }
                Some(source_peer) if is_voter => {
                    steps.push(OperatorStep::Promote(Peer { role: Role::Voter as i32, ..*source_peer }))
                }
                Some(_) => return None,
                None => {
                    let learner = Peer { id: new_peers.next()?, store: target_peer.store, role: Role::Learner as i32 };
                    steps.push(OperatorStep::AddLearner(learner));
                    if is_voter {
                        steps.push(OperatorStep::Promote(Peer { role: Role::Voter as i32, ..learner }));
                    }
                }
            }
        }
        // Those without data go first: if the merge is given up, the others still have it.
        let extra = source.region.peers.iter().filter(|peer| target.region.peer_on(peer.store).is_none());
        let mut extra: Vec<Peer> = extra.copied().collect();
        let has_data = |peer: &Peer| source.is_healthy(peer);
        mark!(self.points, site::MERGE_REMOVES_EMPTY_REPLICA_FIRST, !extra.is_sorted_by_key(has_data));
        extra.sort_by_key(has_data);
        steps.extend(extra.into_iter().flat_map(removal));
        steps.push(OperatorStep::Merge(Arc::clone(&target.region)));
        let (region, store) = (source.region.id, source.leader.map_or(0, |leader| leader.store));
        let kind = "merge";
        self.running
            .insert(region, Operator { kind, origin: source.region.epoch, steps, created: now, removal_asked: false });
        let passive = Operator {
            kind,
            origin: target.region.epoch,
            steps: vec![OperatorStep::WaitForMerge],
            created: now,
            removal_asked: false,
        };
        self.running.insert(target.region.id, passive);
        Some(Fact::OperatorCreated { region, kind: kind.into(), store })
    }

    /// Returns the next step for the leader that sent this heartbeat. Also returns a fact if the
    /// operator has ended, or if it asks to remove a replica for the first time.
    pub(super) fn next(&mut self, info: &RegionInfo) -> (Option<Next>, Option<Fact>) {
        let region = info.region.id;
        let Some(operator) = self.running.get_mut(&region) else { return (None, None) };
        match operator.progress(info) {
            Advance::Continue(step) => {
                if operator.awaits_learner(info) {
                    mark!(self.points, site::MERGE_AWAITS_LEARNER);
                }
                let removed = step.as_ref().and_then(removed).filter(|_| !operator.removal_asked);
                operator.removal_asked |= removed.is_some();
                let fact = removed.map(|peer| Fact::RemovalAsked { region, peer: peer.id, store: peer.store });
                (step.map(|step| Next { epoch: info.region.epoch, step: Some(step) }), fact)
            }
            Advance::Finished => (None, self.end(region, "done")),
            Advance::Stale => (None, self.end(region, "stale")),
        }
    }

    /// Ends the operator of a region if it adds a replica to a store for which `takes_replicas` is
    /// false. The next repair then chooses another store.
    pub(super) fn give_up_lost_target(
        &mut self,
        region: RegionId,
        takes_replicas: impl Fn(StoreId) -> bool,
    ) -> Option<Fact> {
        let is_lost =
            |step: &OperatorStep| matches!(step, OperatorStep::AddLearner(peer) if !takes_replicas(peer.store));
        if !self.running.get(&region)?.steps.iter().any(is_lost) {
            return None;
        }
        mark!(self.points, site::OPERATOR_TARGET_LEAVES);
        self.end(region, "target-leaves")
    }

    /// Ends an operator and returns the fact to emit. A merge counts as one operator, so the
    /// target's part emits nothing.
    pub(super) fn end(&mut self, region: RegionId, outcome: &'static str) -> Option<Fact> {
        let operator = self.running.remove(&region)?;
        if let Some(OperatorStep::Merge(target)) = operator.steps.last()
            && outcome != "done"
            && let Some(other) = self.running.get(&target.id)
        {
            // The target's part ends by itself if the target splits. It may have another operator by now.
            let waits = other.steps == [OperatorStep::WaitForMerge] && other.origin == target.epoch;
            mark!(self.points, site::MERGE_TARGET_HAS_ANOTHER_OPERATOR, !waits);
            if waits {
                self.running.remove(&target.id);
            }
        }
        match (operator.kind, outcome) {
            ("balance-peer", "timeout") => self.moves_max = Some((self.moves() / 2).max(1)),
            ("balance-peer", "done") => self.moves_max = self.moves_max.map(|max| max + 1),
            _ => {}
        }
        if matches!(operator.steps[..], [OperatorStep::WaitForMerge]) {
            return None;
        }
        Some(Fact::OperatorEnded { region, kind: Text::from(operator.kind), outcome: outcome.into() })
    }

    /// Ends every operator created before `before`.
    pub(super) fn expire(&mut self, before: Instant) -> Vec<Fact> {
        let expired = self.running.iter().filter(|(_, operator)| operator.created < before).map(|(&region, _)| region);
        let expired: Vec<_> = expired.collect();
        expired.into_iter().filter_map(|region| self.end(region, "timeout")).collect()
    }
}

impl Operator {
    fn progress(&self, info: &RegionInfo) -> Advance {
        let epoch = info.region.epoch;
        let last = self.steps.last();
        let changes_range =
            matches!(last, Some(OperatorStep::Split(_) | OperatorStep::Merge(_) | OperatorStep::WaitForMerge));
        if changes_range && epoch.version > self.origin.version {
            return Advance::Finished;
        }
        // Its leader has counted the keys since the operator began.
        let has_no_border = matches!(last, Some(OperatorStep::Split(keys)) if keys.is_empty() && !info.has_border());
        let own_changes = self.steps.iter().filter(|step| step.has_changed(info)).count() as u64;
        if has_no_border || epoch.version != self.origin.version || epoch.conf_ver > self.origin.conf_ver + own_changes
        {
            return Advance::Stale;
        }
        match self.next_step(info) {
            None => Advance::Finished,
            Some(step) => Advance::Continue(step.command(info)),
        }
    }

    fn next_step(&self, info: &RegionInfo) -> Option<&OperatorStep> {
        self.steps.iter().find(|step| !step.is_done(info))
    }

    fn awaits_learner(&self, info: &RegionInfo) -> bool {
        matches!(self.next_step(info), Some(OperatorStep::AwaitLearner(_)))
    }
}

impl OperatorStep {
    /// Whether this step has changed the region's membership. Each such change raises `conf_ver` by
    /// one.
    fn has_changed(&self, info: &RegionInfo) -> bool {
        match self {
            OperatorStep::AddLearner(peer) => info.region.peer(peer.id).is_some(),
            OperatorStep::Promote(peer) => info.region.peer(peer.id).is_some_and(|peer| peer.role() == Role::Voter),
            OperatorStep::Demote(peer) => info.region.peer(peer.id).is_none_or(|peer| peer.role() == Role::Learner),
            OperatorStep::Remove(peer) => info.region.peer(peer.id).is_none(),
            OperatorStep::AwaitLearner(_)
            | OperatorStep::TransferLeader(_)
            | OperatorStep::Split(_)
            | OperatorStep::Merge(_)
            | OperatorStep::WaitForMerge => false,
        }
    }

    fn is_done(&self, info: &RegionInfo) -> bool {
        match self {
            OperatorStep::AddLearner(peer) | OperatorStep::AwaitLearner(peer) => {
                info.region.peer(peer.id).is_some_and(|peer| info.is_healthy(peer))
            }
            OperatorStep::TransferLeader(peer) => info.leader.is_some_and(|leader| leader.id == peer.id),
            _ => self.has_changed(info),
        }
    }

    /// Returns the command to send, or `None` while the last one is still in progress.
    fn command(&self, info: &RegionInfo) -> Option<Step> {
        let change = |kind: ChangeKind, peer: &Peer| {
            Step::ChangePeers(ChangePeers { changes: vec![PeerChange { kind: kind as i32, peer: *peer }] })
        };
        match self {
            OperatorStep::AddLearner(peer) if info.region.peer(peer.id).is_some() => None,
            OperatorStep::AddLearner(peer) => Some(change(ChangeKind::AddLearner, peer)),
            OperatorStep::Promote(peer) => Some(change(ChangeKind::AddVoter, peer)),
            OperatorStep::Demote(peer) | OperatorStep::Remove(peer)
                if info.leader.is_some_and(|leader| leader.id == peer.id) =>
            {
                info.transfer_target(peer.store).map(Step::TransferLeader)
            }
            OperatorStep::Demote(peer) => info
                .can_remove(peer)
                .then(|| change(ChangeKind::AddLearner, &Peer { role: Role::Learner as i32, ..*peer })),
            OperatorStep::Remove(peer) => info.can_remove(peer).then(|| change(ChangeKind::Remove, peer)),
            OperatorStep::TransferLeader(peer) => {
                info.region.peer(peer.id).is_some().then_some(Step::TransferLeader(*peer))
            }
            OperatorStep::Merge(target) => Some(Step::Merge(MergeInto { target: Region::clone(target) })),
            OperatorStep::AwaitLearner(_) | OperatorStep::WaitForMerge => None,
            OperatorStep::Split(keys) => Some(Step::Split(SplitKeys { keys: keys.clone() })),
        }
    }
}

/// The steps that remove a replica. A voter first becomes a learner. The removal destroys the
/// replica, and if the leader were lost right after that, the other voters might still need its vote.
/// The request to remove the learner also tells them that it no longer votes.
fn removal(peer: Peer) -> Vec<OperatorStep> {
    let demotion = (peer.role() == Role::Voter).then_some(OperatorStep::Demote(peer));
    demotion.into_iter().chain([OperatorStep::Remove(peer)]).collect()
}

/// Returns the replica that a step removes.
fn removed(step: &Step) -> Option<Peer> {
    let Step::ChangePeers(change) = step else { return None };
    change.changes.iter().find(|change| change.kind() == ChangeKind::Remove).map(|change| change.peer)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn peer(id: PeerId, role: Role) -> Peer {
        Peer { id, store: id / 10, role: role as i32 }
    }

    /// Builds a region. The first voter is the leader.
    fn info(version: u64, conf_ver: u64, voters: &[PeerId], learners: &[PeerId], pending: &[PeerId]) -> RegionInfo {
        let voters = voters.iter().map(|&id| peer(id, Role::Voter));
        let peers: Vec<_> = voters.chain(learners.iter().map(|&id| peer(id, Role::Learner))).collect();
        let leader = peers.first().copied();
        let region = Region { id: 1, start: "".into(), end: "".into(), epoch: Epoch { conf_ver, version }, peers };
        RegionInfo { leader, pending: pending.to_vec(), keys: 2, ..RegionInfo::new(Arc::new(region)) }
    }

    fn describe((next, ended): (Option<Next>, Option<Fact>)) -> String {
        let ended = match ended {
            Some(Fact::OperatorEnded { kind, outcome, .. }) => format!("{kind} {outcome}"),
            _ => String::new(),
        };
        let step = match next.and_then(|next| next.step) {
            Some(Step::ChangePeers(change)) => {
                let [change] = &change.changes[..] else { panic!("more than one change: {change:?}") };
                format!("{:?} {}", change.kind(), change.peer.id)
            }
            Some(Step::TransferLeader(to)) => format!("Transfer {}", to.id),
            Some(Step::Split(_)) => "Split".into(),
            Some(Step::Merge(into)) => format!("Merge {}", into.target.id),
            None => String::new(),
        };
        format!("{step}{ended}")
    }

    #[test]
    fn a_replacement_demotes_the_old_voter_before_its_removal() {
        let mut operators = Operators::default();
        let repair = Repair::AddVoter { store: 4, replaces: Some(peer(10, Role::Voter)) };
        let created = operators.create(&info(1, 5, &[10, 20, 30], &[], &[]), repair, Some(40), Instant(0));
        let expected = Fact::OperatorCreated { region: 1, kind: "replace-peer".into(), store: 4 };
        assert_eq!(created, Some(expected));
        assert_eq!((operators.adding(4), operators.adding(1)), (1, 0));
        let mut regions = Regions::default();
        regions.heartbeat(info(1, 5, &[10, 20, 30], &[], &[]));
        assert_eq!([1, 2, 3, 4].map(|store| operators.count_after(&regions, store)), [0, 1, 1, 1]);
        let heartbeats = [
            (info(1, 5, &[10, 20, 30], &[], &[]), "AddLearner 40"),
            (info(1, 6, &[10, 20, 30], &[40], &[40]), ""),
            (info(1, 6, &[10, 20, 30], &[40], &[]), "AddVoter 40"),
            (info(1, 7, &[10, 20, 30, 40], &[], &[]), "Transfer 20"),
            (info(1, 7, &[20, 10, 30, 40], &[], &[30, 40]), ""),
            (info(1, 7, &[20, 10, 30, 40], &[], &[]), "AddLearner 10"),
            (info(1, 8, &[20, 30, 40], &[10], &[]), "Remove 10"),
            (info(1, 9, &[20, 30, 40], &[], &[]), "replace-peer done"),
            (info(1, 9, &[20, 30, 40], &[], &[]), ""),
        ];
        for (number, (info, expected)) in heartbeats.into_iter().enumerate() {
            assert_eq!(describe(operators.next(&info)), expected, "heartbeat {number}");
        }
    }

    #[test]
    fn a_split_ends_when_the_region_has_only_one_key() {
        let mut operators = Operators::default();
        let large = info(1, 5, &[10, 20, 30], &[], &[]);
        assert!(operators.create(&large, Repair::Split(vec![]), None, Instant(0)).is_some());
        assert_eq!(describe(operators.next(&large)), "Split");
        assert_eq!(describe(operators.next(&RegionInfo { keys: 1, ..large })), "split stale");
    }

    #[test]
    fn a_merge_moves_the_source_replicas_first() {
        let mut operators = Operators::default();
        let source = info(1, 5, &[10, 20, 30], &[], &[]);
        let mut target = info(3, 7, &[13, 23], &[44], &[]);
        Arc::make_mut(&mut target.region).id = 2;
        let created = operators.create_merge(&source, &target, 70..73, Instant(0));
        assert!(created.is_some() && operators.has(1) && operators.has(2));
        let heartbeats = [
            (info(1, 5, &[10, 20, 30], &[], &[]), "AddLearner 70"),
            (info(1, 6, &[10, 20, 30], &[70], &[]), "AddLearner 30"),
            (info(1, 7, &[10, 20], &[70, 30], &[]), "Remove 30"),
            (info(1, 8, &[10, 20], &[70], &[]), "Merge 2"),
            (info(2, 9, &[10, 20], &[70], &[]), "merge done"),
        ];
        for (number, (info, expected)) in heartbeats.into_iter().enumerate() {
            assert_eq!(describe(operators.next(&info)), expected, "heartbeat {number}");
        }
        assert_eq!(describe(operators.next(&target)), "", "the target waits");
        let mut grown = target.clone();
        Arc::make_mut(&mut grown.region).epoch.version = 4;
        assert_eq!(describe(operators.next(&grown)), "", "the merge has already ended");
        assert!(!operators.has(2));
        let lost_vote = info(1, 5, &[10, 20, 40], &[], &[]);
        assert_eq!(operators.create_merge(&lost_vote, &target, 70..73, Instant(0)), None);
    }

    #[test]
    fn a_merge_keeps_the_last_learner_with_data() {
        let mut operators = Operators::default();
        let source = info(1, 5, &[10, 20], &[30, 40], &[40]);
        let mut target = info(3, 7, &[13, 23], &[44], &[]);
        Arc::make_mut(&mut target.region).id = 2;
        assert!(operators.create_merge(&source, &target, 70..73, Instant(0)).is_some());
        assert_eq!(describe(operators.next(&source)), "", "replica 40 has no data yet");
        assert_eq!(describe(operators.next(&info(1, 5, &[10, 20], &[30, 40], &[]))), "Remove 30");
    }

    #[test]
    fn a_merge_first_removes_the_learner_without_data() {
        let mut operators = Operators::default();
        let source = info(1, 5, &[10, 20], &[30, 40], &[40]);
        let mut target = info(3, 7, &[13, 23], &[], &[]);
        Arc::make_mut(&mut target.region).id = 2;
        assert!(operators.create_merge(&source, &target, 70..73, Instant(0)).is_some());
        assert_eq!(describe(operators.next(&source)), "Remove 40");
    }

    #[test]
    fn an_operator_ends_if_its_target_store_leaves() {
        let mut operators = Operators::default();
        let region = info(1, 5, &[10, 20, 30], &[], &[]);
        let repair = Repair::AddVoter { store: 4, replaces: Some(peer(10, Role::Voter)) };
        operators.create(&region, repair, Some(40), Instant(0));
        assert_eq!(operators.give_up_lost_target(1, |store| store != 1), None, "the replaced replica may go");
        assert_eq!(operators.give_up_lost_target(2, |_| false), None, "the region has no operator");
        assert_eq!(
            describe((None, operators.give_up_lost_target(1, |store| store != 4))),
            "replace-peer target-leaves"
        );
        assert!(!operators.has(1));
    }

    #[test]
    fn another_change_of_the_region_makes_an_operator_stale() {
        let start = info(1, 5, &[10, 20], &[], &[]);
        let repair = Repair::AddVoter { store: 4, replaces: None };
        for (name, info) in [
            ("another change", info(1, 6, &[10, 20, 30], &[], &[])),
            ("the learner was added and removed again", info(1, 7, &[10, 20], &[], &[])),
            ("a split", info(2, 5, &[10, 20], &[], &[])),
        ] {
            let mut operators = Operators::default();
            operators.create(&start, repair.clone(), Some(40), Instant(0));
            assert_eq!(describe(operators.next(&info)), "add-peer stale", "{name}");
            assert_eq!(operators.len(), 0, "{name}");
        }
    }

    #[test]
    fn a_split_ends_with_a_new_version_or_a_timeout() {
        let mut operators = Operators::default();
        let region = info(1, 5, &[10], &[], &[]);
        operators.create(&region, Repair::Split(vec![]), None, Instant(0));
        assert_eq!(describe(operators.next(&region)), "Split");
        assert_eq!(describe(operators.next(&info(2, 5, &[10], &[], &[]))), "split done");
        operators.create(&region, Repair::Split(vec![]), None, Instant(7));
        assert_eq!(operators.expire(Instant(7)), []);
        assert!(operators.has(1));
        assert_eq!(describe((None, operators.expire(Instant(8)).pop())), "split timeout");
    }
}
