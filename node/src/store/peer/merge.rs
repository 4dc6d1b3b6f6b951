//! The decisions that a merge involves, and the role of a single peer in it.
//!
//! A merge moves the range and the data of one region, the source, into its neighbour, the target.
//! The source's leader proposes `PrepareMerge`. Once it is applied, the source accepts no more
//! proposals, and each of its peers checks the target on its own store:
//! * If the target's leader is there, the peer proposes `CommitMerge` to it.
//! * If the target has changed since the merge was prepared, the merge can never happen. The peer
//!   tells its leader so, and the leader proposes `RollbackMerge` once a quorum agrees.
//!
//! A changed target proves that the merge cannot happen. If the target had committed the merge, through its log or a
//! snapshot, it would have removed the source's peer on that store. If the target merely has no peer on the store any
//! more, the source's peer supports a rollback, but that is no proof.
//!
//! The module `raft_loop/merge` implements the raft loop's side, and `apply/merge` applies the commands.

use std::sync::Arc;

use failpoints::{defect, mark};
use raft::eraftpb::Entry;
use sorted_vector_map::SortedVectorMap;

use super::{Peer, membership};
use crate::{
    region::{Epoch, Peer as PeerMeta, PeerId, Region, RegionId, Role},
    store::{
        fact::region,
        poll_context::{PeerRequest, PollContext},
        service::Responder,
        site,
        state::MergeState,
    },
    wire::{
        command::{Body, CommitMerge, PrepareMerge, RollbackMerge},
        kv::Reason,
        peer::{ExtraMessage, RequestRollback},
    },
};

/// Checks whether `source` can merge into `target`.
pub fn check(source: &Region, target: &Region) -> Result<(), String> {
    if !source.is_adjacent_to(target) {
        return Err(format!("regions {} and {} are no neighbours", source.id, target.id));
    }
    if membership::is_joint(source) || membership::is_joint(target) {
        return Err("a region is in a joint configuration".to_owned());
    }
    if !source.has_same_placement(target) {
        return Err(format!("regions {} and {} are not on the same stores", source.id, target.id));
    }
    Ok(())
}

/// Returns the source after its `PrepareMerge`.
pub fn after_prepare(source: &Region) -> Region {
    let mut after = source.clone();
    after.epoch = Epoch { conf_ver: after.epoch.conf_ver + 1, version: after.epoch.version + 1 };
    after
}

/// Returns the target after the `CommitMerge`.
pub fn after_commit(target: &Region, source: &Region) -> Region {
    let mut after = target.clone();
    if source.start < target.start {
        after.start = source.start.clone();
    } else {
        after.end = source.end.clone();
    }
    after.epoch.version = target.epoch.version.max(source.epoch.version) + 1;
    after
}

/// Whether a region has changed since it had the epoch `then`.
pub fn is_past(now: Epoch, then: Epoch) -> bool {
    now.version > then.version || now.conf_ver > then.conf_ver
}

/// The result of checking the target on one store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TargetCheck {
    /// Nothing is certain yet.
    Wait,
    /// The target's leader is on this store, at the expected epoch.
    Propose,
    /// The target has changed without the merge.
    MovedOn,
    /// The target had a peer on this store, which was removed.
    Removed,
}

/// The state of the target on one store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TargetState {
    /// The target has an initialized peer.
    Present {
        epoch: Epoch,
        /// Whether the peer is the leader.
        leads: bool,
        /// Whether the peer is being replaced by a snapshot or removed.
        busy: bool,
    },
    /// The target has an uninitialized peer.
    Uninitialized,
    /// The target's peer was removed. This was its epoch.
    Removed(Epoch),
    /// The target was merged into another region.
    Merged,
    /// The store has no record of the target.
    Unknown,
}

/// Decides what the source's peer can do, given the state of the target.
pub fn check_target(expected: Epoch, state: TargetState) -> TargetCheck {
    match state {
        TargetState::Present { busy: true, .. } | TargetState::Uninitialized | TargetState::Unknown => {
            TargetCheck::Wait
        }
        TargetState::Present { epoch, .. } if is_past(epoch, expected) => TargetCheck::MovedOn,
        TargetState::Present { epoch, leads: true, .. } if epoch == expected => TargetCheck::Propose,
        TargetState::Present { .. } => TargetCheck::Wait,
        TargetState::Merged => TargetCheck::MovedOn,
        TargetState::Removed(epoch) if is_past(epoch, expected) => TargetCheck::MovedOn,
        TargetState::Removed(_) => TargetCheck::Removed,
    }
}

/// Whether to roll a merge back. A quorum of the voters has to want it, and one peer has to be
/// sure.
pub fn should_roll_back(region: &Region, rollback_votes: &SortedVectorMap<PeerId, bool>) -> bool {
    let voters = || region.peers.iter().filter(|peer| peer.role() == Role::Voter);
    let for_it = voters().filter(|peer| rollback_votes.contains_key(&peer.id)).count();
    rollback_votes.values().any(|sure| *sure) && for_it * 2 > voters().count()
}

/// A merge that the region is prepared for.
#[derive(Debug)]
pub struct Merging {
    pub state: Arc<MergeState>,
    /// Whether the entries for the commit are being read.
    pub reading: bool,
    /// The peers that want a rollback, and whether they are sure.
    rollback_votes: SortedVectorMap<PeerId, bool>,
    ticks: usize,
}

impl Merging {
    pub fn new(state: Arc<MergeState>) -> Merging {
        Merging { state, reading: false, rollback_votes: SortedVectorMap::new(), ticks: 0 }
    }
}

/// The entries that came with the commit of a merge, and the index up to which the source has to
/// apply.
#[derive(Debug)]
pub(super) struct CatchUp {
    commit: u64,
    entries: Vec<Entry>,
}

/// The merge that removes a peer's region.
#[derive(Clone, Debug)]
pub struct MergedInto {
    /// The target of the merge, as far as it is known.
    pub target: Region,
    /// The region whose snapshot replaces the peer, if a snapshot does.
    pub snapshot_of: Option<RegionId>,
}

impl Peer {
    /// Proposes to prepare a merge into `target`, which is given as this store knows it.
    pub fn prepare_merge(&mut self, ctx: &mut PollContext, target: &Region, responder: Responder) {
        if let Err(why) = check(&self.region, target) {
            return responder.refuse(Reason::Invalid, why);
        }
        if !self.raw.raft.apply_to_current_term() {
            return responder.refuse(Reason::ServerIsBusy, "the leader has not applied an entry of its own term yet");
        }
        self.propose_pending_writes(ctx);
        let matched = self.raw.raft.prs().iter().map(|(_, progress)| progress.matched).min().unwrap_or(0);
        if matched <= self.log().truncated().0 {
            return responder.refuse(Reason::ServerIsBusy, "a peer needs a snapshot");
        }
        // The target's leader may be on a store where the source's log begins with that
        // snapshot. It could not send the entries that another peer lacks.
        let lacks_entries = matched < self.snapshot_index_max;
        mark!(ctx.env.points, site::MERGE_WITHOUT_THE_SOURCE_LOG, lacks_entries);
        if lacks_entries && !defect!(ctx.env.points, crate::defects::TIKV_12663) {
            return responder
                .refuse(Reason::ServerIsBusy, "a peer may lack entries that another peer's log no longer has");
        }
        if self.raw.raft.raft_log.last_index() - matched > ctx.options.merge_log_gap_max {
            return responder.refuse(Reason::ServerIsBusy, "a peer is too far behind");
        }
        let prepare = PrepareMerge { target: target.clone(), min_index: matched + 1 };
        self.admin(ctx, "prepare-merge", Body::PrepareMerge(prepare), responder);
        // The target may serve the range before this store knows of the merge.
        if self.admin.is_some() && self.lease.suspend(ctx.env.now()) {
            self.emit_lease_revoked(ctx, "merge");
        }
    }

    /// Proposes to commit a merge, if this region has the epoch that the source expects. Returns
    /// whether it did.
    pub fn propose_commit_merge(&mut self, ctx: &mut PollContext, expected: Epoch, commit: CommitMerge) -> bool {
        if !self.can_commit_merge(expected) {
            return false;
        }
        self.wake(ctx, "merge");
        self.admin(ctx, "commit-merge", Body::CommitMerge(commit), Responder::none());
        self.admin.is_some()
    }

    /// Whether this region can propose the commit of a merge now.
    pub fn can_commit_merge(&self, expected: Epoch) -> bool {
        self.is_leader()
            && self.region.epoch == expected
            && self.merging.is_none()
            && !self.recovery.is_under_way()
            && self.admin.is_none()
            && !self.raw.raft.has_pending_conf()
            && self.raw.raft.apply_to_current_term()
            && self.closing.is_none()
    }

    /// Handles an applied `PrepareMerge`. The region serves nothing until the merge is committed or
    /// rolled back.
    pub fn on_prepared(&mut self, ctx: &mut PollContext, state: MergeState) {
        let state = Arc::new(state);
        self.merging = Some(Merging::new(state));
        if self.lease.suspend(ctx.env.now()) {
            self.emit_lease_revoked(ctx, "merge");
        }
        self.wake(ctx, "merge");
        ctx.peer_requests.push(PeerRequest::CheckMerge(self.id()));
    }

    /// Handles an applied `RollbackMerge`.
    pub fn on_rolled_back(&mut self) {
        self.merging = None;
        self.lease.resume();
    }

    /// Checks the target of a prepared merge at every heartbeat interval.
    pub(super) fn tick_merge(&mut self, ctx: &mut PollContext) {
        let Some(merging) = &mut self.merging else { return };
        merging.ticks += 1;
        if merging.ticks.is_multiple_of(ctx.options.raft_heartbeat_ticks.max(1)) {
            ctx.peer_requests.push(PeerRequest::CheckMerge(self.id()));
        }
    }

    /// Asks the leader to roll the merge back. The peer is `sure` if the target has changed.
    pub fn request_rollback(&mut self, ctx: &mut PollContext, sure: bool) {
        let (id, me, leader) = (self.id(), self.me, self.leader());
        let Some(merging) = &mut self.merging else { return };
        let (commit, target) = (merging.state.commit, merging.state.target.id);
        if merging.rollback_votes.insert(me.id, sure) != Some(sure) {
            ctx.env.emit(region::Fact::RollbackWanted { region: id, peer: me.id, target, sure });
        }
        match leader {
            Some(leader) if leader.id != me.id => {
                self.send_extra(ctx, leader, ExtraMessage::RequestRollback(RequestRollback { commit, sure }));
            }
            _ => self.maybe_propose_rollback(ctx),
        }
    }

    /// Handles another peer's request to roll the merge back.
    pub(super) fn on_rollback_request(&mut self, ctx: &mut PollContext, from: PeerMeta, want: RequestRollback) {
        let Some(merging) = &mut self.merging else { return };
        if merging.state.commit == want.commit {
            merging.rollback_votes.insert(from.id, want.sure);
            self.maybe_propose_rollback(ctx);
        }
    }

    fn maybe_propose_rollback(&mut self, ctx: &mut PollContext) {
        let Some(merging) = &self.merging else { return };
        let ready = self.is_leader() && self.admin.is_none() && self.raw.raft.apply_to_current_term();
        // Lost voters agree with a force leader.
        let mut rollback_votes = merging.rollback_votes.clone();
        rollback_votes.extend(self.lost_voters().map(|lost| (lost.id, false)));
        if ready && (self.gives_up_merge() || should_roll_back(&self.region, &rollback_votes)) {
            let rollback = RollbackMerge { commit: merging.state.commit };
            self.admin(ctx, "rollback-merge", Body::RollbackMerge(rollback), Responder::none());
        }
    }

    /// Stores the entries that this source may lack. The target's apply waits until the source has
    /// applied its log up to `commit`.
    pub fn catch_up(&mut self, ctx: &mut PollContext, commit: u64, entries: Vec<Entry>) {
        self.wake(ctx, "merge");
        self.catching_up = Some(CatchUp { commit, entries });
    }

    /// Appends the entries that came with the commit of a merge. They are committed, because the
    /// merge is.
    pub(super) fn append_merge_entries(&mut self, ctx: &PollContext) {
        if self.applying.is_some() || self.has_snapshot_waiting() {
            return;
        }
        let Some(CatchUp { commit, entries }) = self.catching_up.take() else { return };
        let raft = &mut self.raw.raft;
        let committed = raft.raft_log.committed;
        let fresh: Vec<Entry> = entries.into_iter().filter(|entry| entry.index > committed).collect();
        let mut appended = 0;
        if let (Some(first), Some(last)) = (fresh.first(), fresh.last()) {
            let before = first.index - 1;
            let term = raft.raft_log.term(before).expect("every peer has the entry before those of the merge");
            if last.term > raft.term {
                raft.become_follower(last.term, raft::INVALID_ID);
            }
            appended = last.index.saturating_sub(raft.raft_log.last_index());
            let accepted = raft.raft_log.maybe_append(before, term, commit, &fresh);
            accepted.expect("the previous entry has the term from this log");
        }
        let (region, peer) = (self.id(), self.me.id);
        ctx.env.emit(region::Fact::CatchUp { region, peer, commit, appended });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn region(id: u64, start: &'static str, end: &'static str, epoch: (u64, u64), stores: &[(u64, Role)]) -> Region {
        let peer = |&(store, role): &(u64, Role)| PeerMeta { id: id * 10 + store, store, role: role as i32 };
        Region {
            id,
            start: start.into(),
            end: end.into(),
            epoch: Epoch { conf_ver: epoch.0, version: epoch.1 },
            peers: stores.iter().map(peer).collect(),
        }
    }

    #[test]
    fn neighbours_on_the_same_stores_can_merge() {
        use Role::*;
        let three = [(1, Voter), (2, Voter), (3, Learner)];
        let turned = [(3, Learner), (1, Voter), (2, Voter)];
        let whole = |id, start, end, stores: &[(u64, Role)]| region(id, start, end, (1, 1), stores);
        let source = whole(1, "b", "m", &three);
        for (target, fit) in [
            (whole(2, "m", "", &three), Ok(())),
            (whole(2, "", "b", &turned), Ok(())),
            (whole(2, "n", "", &three), Err("no neighbours")),
            (whole(1, "m", "", &three), Err("no neighbours")),
            (whole(2, "m", "", &[(1, Voter), (2, Voter), (3, Voter)]), Err("same stores")),
            (whole(2, "m", "", &[(1, Voter), (2, Voter)]), Err("same stores")),
            (whole(2, "m", "", &[(1, Voter), (2, Voter), (4, Learner)]), Err("same stores")),
            (whole(2, "m", "", &[(1, Voter), (2, IncomingVoter), (3, Learner)]), Err("joint")),
        ] {
            match (check(&source, &target), fit) {
                (Ok(()), Ok(())) => {}
                (Err(found), Err(part)) => assert!(found.contains(part), "{found}"),
                (found, _) => panic!("{target:?}: {found:?}"),
            }
        }
        assert!(
            check(&whole(1, "", "", &three), &whole(2, "", "", &three)).is_err(),
            "regions that both end at the end of the key space are no neighbours"
        );
    }

    #[test]
    fn the_target_gets_a_newer_epoch_than_both_regions() {
        let left = region(1, "a", "m", (3, 9), &[(1, Role::Voter)]);
        let right = region(2, "m", "", (5, 4), &[(1, Role::Voter)]);
        assert_eq!(after_prepare(&left).epoch, Epoch { conf_ver: 4, version: 10 });
        let into_right = after_commit(&right, &after_prepare(&left));
        assert_eq!((into_right.id, &into_right.start[..], &into_right.end[..]), (2, &b"a"[..], &b""[..]));
        assert_eq!(into_right.epoch, Epoch { conf_ver: 5, version: 11 });
        let into_left = after_commit(&left, &after_prepare(&right));
        assert_eq!((into_left.id, &into_left.start[..], &into_left.end[..]), (1, &b"a"[..], &b""[..]));
        assert_eq!(into_left.epoch, Epoch { conf_ver: 3, version: 10 });
    }

    #[test]
    fn the_state_of_the_target_decides_the_next_step_of_a_merge() {
        let at = |conf_ver, version| Epoch { conf_ver, version };
        let present = |epoch, leads, busy| TargetState::Present { epoch, leads, busy };
        for (state, expected) in [
            (present(at(5, 5), true, false), TargetCheck::Propose),
            (present(at(5, 5), false, false), TargetCheck::Wait),
            (present(at(5, 4), true, false), TargetCheck::Wait),
            (present(at(5, 6), true, false), TargetCheck::MovedOn),
            (present(at(6, 5), false, false), TargetCheck::MovedOn),
            (present(at(6, 5), false, true), TargetCheck::Wait),
            (TargetState::Uninitialized, TargetCheck::Wait),
            (TargetState::Unknown, TargetCheck::Wait),
            (TargetState::Merged, TargetCheck::MovedOn),
            (TargetState::Removed(at(5, 5)), TargetCheck::Removed),
            (TargetState::Removed(at(4, 5)), TargetCheck::Removed),
            (TargetState::Removed(at(6, 5)), TargetCheck::MovedOn),
        ] {
            assert_eq!(check_target(at(5, 5), state), expected, "{state:?}");
        }
    }

    #[test]
    fn a_rollback_needs_a_quorum_and_one_sure_peer() {
        use Role::*;
        let region = region(1, "", "m", (1, 1), &[(1, Voter), (2, Voter), (3, Voter), (4, Learner)]);
        for (rollback_votes, expected) in [
            (&[][..], false),
            (&[(11, true)], false),
            (&[(11, true), (12, true)], true),
            (&[(11, true), (12, false)], true),
            (&[(11, false), (12, false), (13, false)], false),
            (&[(11, true), (14, true)], false),
            (&[(11, false), (12, false), (14, true)], true),
        ] {
            assert_eq!(
                should_roll_back(&region, &rollback_votes.iter().copied().collect()),
                expected,
                "{rollback_votes:?}"
            );
        }
    }
}
