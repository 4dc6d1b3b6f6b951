//! A peer in an unsafe recovery. It leads without a majority, commits the entries that are left,
//! and demotes lost peers.
//!
//! A force leader needs the real votes of *all* remaining voters, so that none of them has a better
//! log. It then assumes the votes of the lost voters. It checks no quorum, has no lease and serves
//! no clients. It commits the entries that all remaining voters have. Learners do not count,
//! because a destroyed learner would block the commit forever. A voter that needs a snapshot
//! counts only for a while; see `commits_without`.
//!
//! TiKV also waits for the compaction of a log that ends before the applied index
//! (`WaitForceCompact`). Here a peer applies only entries that are durable in its own log, so that
//! state cannot occur.
//!
//! The placement driver selects the force leaders, from the reports of all stores. The module `merges` handles
//! unfinished merges.

mod merges;

use std::sync::Arc;

use sorted_vector_map::{SortedVectorMap, SortedVectorSet};

use failpoints::{defect, mark, point_sync};
use raft::{
    Progress, ProgressState, StateRole,
    eraftpb::{Message, MessageType},
};

use super::{Peer, membership};
use crate::{
    defects,
    region::{Peer as PeerMeta, PeerId, RegionId, Role, StoreId, has_majority},
    store::{fact::recovery::Fact, poll_context::PollContext, service::Responder, site},
    wire::{
        command::{ChangeKind, PeerChange},
        recovery::{PeerReport, PendingMerge},
    },
};

/// The number of election timeouts for which a force leader waits until a voter has accepted a snapshot.
const SNAPSHOT_WAIT_TIMEOUTS: usize = 5;

/// The peers whose votes a force leader assumes.
#[derive(Debug, Default)]
pub struct LostPeers {
    /// The stores that are lost.
    pub stores: SortedVectorSet<StoreId>,
    /// The newest peer of a region that a living store has removed. The store also has none with a
    /// smaller id.
    pub removed: SortedVectorMap<(RegionId, StoreId), PeerId>,
}

impl LostPeers {
    /// Whether a peer is on a lost store, or is a voter that its store has removed.
    fn contains(&self, region: RegionId, peer: &PeerMeta) -> bool {
        self.stores.contains(&peer.store) || self.has_removed(region, peer)
    }

    fn has_removed(&self, region: RegionId, peer: &PeerMeta) -> bool {
        let newest = self.removed.get(&(region, peer.store));
        peer.role() != Role::Learner && newest.is_some_and(|&newest| peer.id <= newest)
    }
}

/// The lost peers of a plan. All its regions share them.
pub type SharedLostPeers = Arc<LostPeers>;

/// The stages of becoming a force leader.
#[derive(Clone, Debug, Default)]
enum ForceLeader {
    #[default]
    No,
    /// Waits until this peer and the others have forgotten the old leader.
    Waiting {
        lost: SharedLostPeers,
        ticks: usize,
    },
    /// Has asked the remaining peers for their votes in this term. raft-rs has no time limit for
    /// the election of a learner, and a voter that still remembers a leader does not answer.
    Campaigning {
        lost: SharedLostPeers,
        term: u64,
        ticks: usize,
    },
    Leading {
        lost: SharedLostPeers,
    },
}

/// A demotion of lost peers.
#[derive(Clone, Debug)]
struct Demotion {
    failed: Vec<PeerMeta>,
    /// Whether the region has to leave a joint configuration first.
    leaves_joint_first: bool,
    proposed: bool,
    /// Whether further changes follow the proposed one.
    continues: bool,
}

/// The state of a peer in an unsafe recovery.
#[derive(Clone, Debug, Default)]
pub(super) struct Recovery {
    force_leader: ForceLeader,
    /// The number of ticks since the peer became a force leader.
    ticks_led: usize,
    demotion: Option<Demotion>,
    /// Whether the last demotion failed. The force leader then stays, so that the next step can try
    /// again.
    failed: bool,
    /// Whether the last demotion named all other peers: their stores are lost, or the recovery has destroyed them.
    is_alone: bool,
    /// A merge in the log that a force leader must not commit.
    merge_to_drop: Option<PendingMerge>,
}

impl Recovery {
    /// Whether the peer refuses clients.
    pub(super) fn is_under_way(&self) -> bool {
        !matches!(self.force_leader, ForceLeader::No)
    }
}

impl Peer {
    /// Whether this peer leads without a majority.
    pub fn is_force_leader(&self) -> bool {
        matches!(self.recovery.force_leader, ForceLeader::Leading { .. })
    }

    /// The lost voters of a force leader.
    pub(super) fn lost_voters(&self) -> impl Iterator<Item = &PeerMeta> {
        let lost = match &self.recovery.force_leader {
            ForceLeader::Leading { lost } => Some(lost),
            _ => None,
        };
        let voters = self.region.peers.iter().filter(|peer| peer.role() != Role::Learner);
        voters.filter(move |peer| lost.is_some_and(|lost| lost.contains(self.id(), peer)))
    }

    /// Whether a living store has destroyed a voter of this force leader's region.
    fn is_destroyed_voter(&self, voter: &PeerMeta) -> bool {
        matches!(&self.recovery.force_leader, ForceLeader::Leading { lost } if lost.has_removed(self.id(), voter))
    }

    /// Whether the peer is about to become a force leader.
    pub fn is_becoming_force_leader(&self) -> bool {
        matches!(self.recovery.force_leader, ForceLeader::Waiting { .. } | ForceLeader::Campaigning { .. })
    }

    /// Whether a demotion is in progress.
    pub fn is_demoting(&self) -> bool {
        self.recovery.demotion.is_some()
    }

    /// Whether the peer stays a force leader when the others step down.
    pub fn stays_force_leader(&self) -> bool {
        self.recovery.failed && self.is_force_leader()
    }

    /// The index that the peer has to apply before its store reports.
    pub fn recovery_target(&self) -> u64 {
        if self.is_force_leader() { self.log().last_index() } else { self.raw.raft.raft_log.committed }
    }

    /// Whether the peer has applied its log up to `target`. A removed voter applies nothing more,
    /// so it does not have to.
    pub fn has_applied(&self, target: u64) -> bool {
        !self.awaits_snapshot() && (self.is_removed_voter() || self.state.applied_index >= target)
    }

    /// Whether a snapshot is about to replace the peer's data.
    pub fn awaits_snapshot(&self) -> bool {
        self.applying.is_some() || self.has_snapshot_waiting()
    }

    /// The peer's part of the store's report.
    pub fn recovery_report(&self) -> PeerReport {
        let pending = self.pending_commands();
        PeerReport {
            region: (*self.region).clone(),
            peer: self.me,
            last_term: self.log().last_term(),
            last_index: self.log().last_index(),
            commit: self.raw.raft.raft_log.committed,
            applied: self.state.applied_index,
            is_force_leader: self.is_force_leader(),
            has_commit_merge: !pending.merges.is_empty(),
            merged: self.sources.all.iter().map(|source| source.region).collect(),
            pending,
        }
    }

    /// Starts to turn this peer into a force leader. The peer succeeds or refuses within a few
    /// election timeouts.
    pub fn start_force_leader(&mut self, ctx: &mut PollContext, lost: SharedLostPeers) {
        if self.is_force_leader() {
            return;
        }
        self.wake(ctx, "recovery");
        let (region, peer) = (self.id(), self.me.id);
        if point_sync!(ctx.env.points, site::BEFORE_FORCE_LEADER).is_some() {
            return self.refuse_force_leader(ctx, "failpoint");
        }
        if !self.region.is_initialized() || self.awaits_snapshot() {
            return self.refuse_force_leader(ctx, "no-log");
        }
        // A learner may be the only peer that knows of this majority.
        if self.raw.raft.promotable() && has_majority(&self.region, |peer| lost.contains(region, peer), false) {
            return self.refuse_force_leader(ctx, "has-majority");
        }
        // Within two election timeouts, a leader without a quorum steps down and a follower forgets
        // its leader. A learner does not forget its leader by itself.
        let remembers = self.is_leader() || (self.leader_id() != 0 && self.raw.raft.promotable());
        let ticks = if remembers { 2 * ctx.options.raft_election_timeout_ticks + 1 } else { 1 };
        ctx.env.emit(Fact::ForceLeaderWaits { region, peer, ticks: ticks as u64 });
        self.recovery.force_leader = ForceLeader::Waiting { lost, ticks };
    }

    /// Handles a tick of a force leader, or of a peer that is about to become one.
    pub(super) fn tick_recovery(&mut self, ctx: &mut PollContext) {
        self.recovery.ticks_led += usize::from(self.is_force_leader());
        let (ForceLeader::Waiting { ticks, .. } | ForceLeader::Campaigning { ticks, .. }) =
            &mut self.recovery.force_leader
        else {
            return;
        };
        *ticks = ticks.saturating_sub(1);
        if *ticks > 0 {
            return;
        }
        match &self.recovery.force_leader {
            ForceLeader::Waiting { lost, .. } => {
                let lost = lost.clone();
                self.campaign_for_force_leader(ctx, lost);
            }
            ForceLeader::Campaigning { .. } => {
                mark!(ctx.env.points, site::LEARNER_GOT_NO_VOTE, !self.raw.raft.promotable());
                self.refuse_force_leader(ctx, "timeout");
            }
            ForceLeader::No | ForceLeader::Leading { .. } => {}
        }
    }

    fn campaign_for_force_leader(&mut self, ctx: &mut PollContext, lost: SharedLostPeers) {
        if self.is_leader() {
            return self.refuse_force_leader(ctx, "leads");
        }
        if self.leader_id() != 0 && self.raw.raft.promotable() {
            return self.refuse_force_leader(ctx, "follows");
        }
        // A removed voter applies nothing more, and raft-rs panics if it wins an election.
        if self.is_removed_voter() {
            mark!(ctx.env.points, site::REMOVED_VOTER_IS_ASKED_TO_LEAD);
            return self.refuse_force_leader(ctx, "removed");
        }
        // A new leader needs a durable log, and must have applied all committed membership changes.
        let settled =
            self.unpersisted_readies.is_empty() && self.raw.raft.raft_log.committed <= self.state.applied_index;
        if !settled || self.awaits_snapshot() {
            self.recovery.force_leader = ForceLeader::Waiting { lost, ticks: 1 };
            return;
        }
        self.raw.raft.campaign(raft::CAMPAIGN_ELECTION);
        self.raw.raft.set_check_quorum(false);
        let (region, peer, term) = (self.id(), self.me.id, self.term());
        ctx.env.emit(Fact::ForceLeaderAsks { region, peer, term });
        self.recovery.force_leader =
            ForceLeader::Campaigning { lost, term, ticks: 2 * ctx.options.raft_election_timeout_ticks + 1 };
    }

    /// Advances the recovery, before the peer takes the output of raft-rs.
    pub(super) fn advance_recovery(&mut self, ctx: &mut PollContext) {
        match self.recovery.force_leader.clone() {
            ForceLeader::No | ForceLeader::Waiting { .. } => {}
            ForceLeader::Campaigning { lost, term, .. } => self.count_force_leader_votes(ctx, lost, term),
            ForceLeader::Leading { .. } if !self.is_leader() => self.exit_force_leader(ctx, "deposed"),
            ForceLeader::Leading { lost } => self.advance_commit_index(ctx, &lost),
        }
    }

    fn count_force_leader_votes(&mut self, ctx: &mut PollContext, lost: SharedLostPeers, term: u64) {
        if self.raw.raft.state != StateRole::Candidate || self.term() != term {
            return self.refuse_force_leader(ctx, "timeout");
        }
        let voters: Vec<PeerMeta> =
            self.region.peers.iter().filter(|peer| peer.role() != Role::Learner).copied().collect();
        let mut missing = false;
        for voter in voters.iter().filter(|voter| voter.id != self.me.id && !lost.contains(self.id(), voter)) {
            match self.raw.raft.prs().votes().get(&voter.id) {
                None => missing = true,
                Some(true) => {}
                Some(false) => return self.refuse_force_leader(ctx, "vote-rejected"),
            }
        }
        // The peer's own vote has to be durable, as for every leader.
        if missing || !self.unpersisted_readies.is_empty() || self.raw.has_ready() {
            return;
        }
        let (region, peer) = (self.id(), self.me.id);
        let dropped = self.take_merge_to_drop();
        let last_index = dropped.map_or(self.log().last_index(), |index| index - 1);
        let last_term = self.raw.raft.raft_log.term(last_index).unwrap_or(self.log().last_term());
        ctx.env.emit(Fact::ForceLeaderEntered { region, peer, term, last_index, last_term });
        self.recovery.force_leader = ForceLeader::Leading { lost: lost.clone() };
        self.recovery.failed = false;
        for voter in voters.iter().filter(|voter| lost.contains(region, voter)) {
            let mut vote = Message::default();
            vote.set_msg_type(MessageType::MsgRequestVoteResponse);
            (vote.from, vote.to, vote.term) = (voter.id, self.me.id, term);
            // raft-rs accepts the vote, because it has the term of the election.
            let _ = self.raw.raft.step(vote);
            if self.is_leader() {
                if let Some(index) = dropped {
                    self.drop_merge(ctx, index);
                }
                return;
            }
        }
        self.exit_force_leader(ctx, "not-elected");
    }

    /// Commits the entries that all remaining voters have.
    fn advance_commit_index(&mut self, ctx: &mut PollContext, lost: &SharedLostPeers) {
        let (region, mut index) = (self.id(), self.raw.raft.raft_log.persisted);
        for peer in self.region.peers.iter().filter(|peer| peer.id != self.me.id && !lost.contains(region, peer)) {
            let Some(progress) = self.raw.raft.prs().get(peer.id) else { continue };
            let counts = match peer.role() {
                // The defect also waits for learners, but a destroyed learner never answers.
                Role::Learner => defect!(ctx.env.points, defects::TIKV_18197, progress.matched < index),
                _ => !self.commits_without(ctx, progress),
            };
            if counts {
                index = index.min(progress.matched);
            }
        }
        // Like every leader, a force leader only commits entries of its own term, together with all
        // earlier ones.
        if index > self.raw.raft.raft_log.committed && self.log().term_of(index) == Some(self.term()) {
            self.raw.raft.raft_log.committed = index;
            let (peer, term) = (self.me.id, self.term());
            ctx.env.emit(Fact::CommitForwarded { region, peer, term, index });
            let behind =
                |id: &PeerMeta| self.raw.raft.prs().get(id.id).is_some_and(|progress| progress.matched < index);
            for learner in &self.region.peers {
                if learner.role() == Role::Learner && !lost.contains(region, learner) && behind(learner) {
                    ctx.env.emit(Fact::LearnerLeftBehind { region, peer, learner: learner.id });
                }
            }
        }
    }

    /// Whether a force leader commits without a voter that needs a snapshot. The voter's store refuses the snapshot
    /// while another region covers its range there, and that region may wait for this commit: it is the source of a
    /// merge in the log, or it has lost its own force leader, and gets a new one only in the next step.
    fn commits_without(&self, ctx: &PollContext, voter: &Progress) -> bool {
        if voter.matched > 0 || voter.state != ProgressState::Snapshot {
            return false;
        }
        let merges = !self.pending_commands().merges.is_empty();
        let is_overdue = self.recovery.ticks_led > SNAPSHOT_WAIT_TIMEOUTS * ctx.options.raft_election_timeout_ticks;
        mark!(ctx.env.points, site::MERGE_WITHOUT_AN_EMPTY_VOTER, merges);
        mark!(ctx.env.points, site::EMPTY_VOTER_IS_OVERDUE, is_overdue);
        merges || is_overdue
    }

    fn refuse_force_leader(&mut self, ctx: &PollContext, reason: &'static str) {
        let (region, peer) = (self.id(), self.me.id);
        ctx.env.emit(Fact::ForceLeaderRefused { region, peer, reason: reason.into() });
        self.recovery.force_leader = ForceLeader::No;
        self.raw.raft.set_check_quorum(true);
    }

    fn exit_force_leader(&mut self, ctx: &PollContext, reason: &'static str) {
        let (region, peer, term) = (self.id(), self.me.id, self.term());
        ctx.env.emit(Fact::ForceLeaderExited { region, peer, term, reason: reason.into() });
        self.recovery = Recovery::default();
        self.raw.raft.set_check_quorum(true);
    }

    /// Turns a force leader into a follower, which starts an election at once.
    pub fn step_down_force_leader(&mut self, ctx: &PollContext) {
        if !self.is_force_leader() {
            return;
        }
        self.exit_force_leader(ctx, "plan");
        let term = self.term();
        self.raw.raft.become_follower(term, raft::INVALID_ID);
        self.campaign(ctx);
    }

    /// Drops the unfinished work of an earlier step.
    pub fn abandon_recovery(&mut self, ctx: &PollContext) {
        self.recovery.demotion = None;
        self.recovery.failed = false;
        if self.is_becoming_force_leader() {
            self.refuse_force_leader(ctx, "abandoned");
        }
    }

    /// Starts to demote lost peers.
    pub fn demote(&mut self, ctx: &mut PollContext, failed: Vec<PeerMeta>) {
        let leaves_joint_first = membership::is_joint(&self.region);
        let (region, peer) = (self.id(), self.me.id);
        let voters = failed.iter().filter(|peer| peer.role() != Role::Learner).count() as u64;
        let learners = failed.len() as u64 - voters;
        ctx.env.emit(Fact::DemotionStarted { region, peer, voters, learners });
        let is_failed = |other: &PeerMeta| failed.iter().any(|failed| failed.id == other.id);
        self.recovery.is_alone = self.region.peers.iter().all(|other| other.id == peer || is_failed(other));
        self.recovery.demotion = Some(Demotion { failed, leaves_joint_first, proposed: false, continues: false });
        // A force leader leaves a joint configuration at its next tick. The demotion follows.
        if !leaves_joint_first || !self.is_force_leader() {
            self.propose_demotion(ctx);
        }
    }

    /// Whether the peer leads without a majority and was asked to demote the lost voters.
    pub fn has_to_demote(&self) -> bool {
        self.is_force_leader() && (self.recovery.demotion.is_some() || self.recovery.failed)
    }

    /// Whether the peer was asked to demote all other peers of its region.
    pub fn is_sole_survivor(&self) -> bool {
        self.has_to_demote() && self.recovery.is_alone
    }

    /// Continues a demotion after a membership change has taken effect.
    pub fn recovery_conf_changed(&mut self, ctx: &mut PollContext) {
        let Some(demotion) = &self.recovery.demotion else { return };
        // If further changes follow, `recovery_applied` proposes the next one. Here, raft-rs still
        // counts this one as pending.
        if membership::is_joint(&self.region) || demotion.continues {
            return;
        }
        if demotion.proposed {
            ctx.env.emit(Fact::Demoted { region: self.region.clone(), peer: self.me.id });
            self.recovery.demotion = None;
        } else {
            self.propose_demotion(ctx);
        }
    }

    /// Continues a demotion that needs several changes. Otherwise, ends a demotion that was applied
    /// without effect, because the region had changed since the proposal.
    pub fn recovery_applied(&mut self, ctx: &mut PollContext) {
        let Some(demotion) = &self.recovery.demotion else { return };
        if !demotion.proposed || self.admin.is_some() || membership::is_joint(&self.region) {
            return;
        }
        if demotion.continues {
            self.propose_demotion(ctx);
        } else {
            mark!(ctx.env.points, site::DEMOTION_HAD_NO_EFFECT);
            self.on_demotion_refused(ctx, demotion.leaves_joint_first);
        }
    }

    fn propose_demotion(&mut self, ctx: &mut PollContext) {
        let Some(demotion) = self.recovery.demotion.clone() else { return };
        if !self.is_force_leader() {
            return self.on_demotion_refused(ctx, demotion.leaves_joint_first);
        }
        let mut changes = self.demotion_changes(ctx, &demotion.failed);
        // Without a change of voters, only one learner can be removed at a time.
        let is_one_by_one = membership::hides_joint(&self.region, &changes);
        if is_one_by_one {
            mark!(ctx.env.points, site::LEARNERS_REMOVED_ONE_BY_ONE);
            changes.truncate(1);
        }
        // A voter that its store has destroyed must leave the region. If a merge destroyed it, that store would
        // otherwise go on telling the leader that the region no longer exists.
        let continues = is_one_by_one || self.lost_voters().any(|voter| self.is_destroyed_voter(voter));
        if changes.is_empty() {
            // The region only had to leave a joint configuration.
            ctx.env.emit(Fact::Demoted { region: self.region.clone(), peer: self.me.id });
            self.recovery.demotion = None;
            return;
        }
        // A membership change cannot directly follow another one.
        if self.admin.is_some() || self.raw.raft.has_pending_conf() || !self.raw.raft.apply_to_current_term() {
            return self.on_demotion_refused(ctx, demotion.leaves_joint_first);
        }
        self.change_peers(ctx, &changes, Responder::none());
        if self.admin.is_none() {
            return self.on_demotion_refused(ctx, demotion.leaves_joint_first);
        }
        self.recovery.demotion = Some(Demotion { proposed: true, continues, ..demotion });
    }

    /// Ends a demotion without effect. The force leader stays for the next step.
    fn on_demotion_refused(&mut self, ctx: &PollContext, left_joint_first: bool) {
        let (region, peer) = (self.id(), self.me.id);
        ctx.env.emit(Fact::DemotionRefused { region, peer });
        if left_joint_first {
            ctx.env.emit(Fact::DemotionGivenUp { region, peer });
            // The defect returns here, so the demotion never ends.
            if defect!(ctx.env.points, defects::TIKV_12644) {
                return;
            }
        }
        self.recovery.demotion = None;
        self.recovery.failed = true;
    }

    /// The changes of a demotion. Lost voters become learners, and lost learners are removed. If
    /// the force leader is a learner, it becomes a voter.
    fn demotion_changes(&self, ctx: &PollContext, failed: &[PeerMeta]) -> Vec<PeerChange> {
        let change = |kind: ChangeKind, peer: PeerMeta, role: Role| {
            let peer = PeerMeta { role: role as i32, ..peer };
            PeerChange { kind: kind as i32, peer }
        };
        // The peer has applied more entries since the plan was made. They may have added further
        // lost peers.
        let lost = match &self.recovery.force_leader {
            ForceLeader::Leading { lost } if !failed.is_empty() => Some(lost),
            _ => None,
        };
        let mut changes = Vec::new();
        for peer in &self.region.peers {
            let is_lost = lost.is_some_and(|lost| lost.contains(self.id(), peer));
            let named = is_lost || failed.iter().any(|failed| failed.id == peer.id);
            let is_new = || failed.iter().all(|failed| failed.id != peer.id);
            mark!(ctx.env.points, site::LOST_PEER_WAS_ADDED_LATE, is_lost && is_new());
            let was_removed = lost.is_some_and(|lost| lost.has_removed(self.id(), peer));
            mark!(ctx.env.points, site::REMOVED_VOTER_WAS_ADDED_LATE, was_removed && is_new());
            match peer.role() {
                Role::Learner if peer.id == self.me.id => {
                    changes.push(change(ChangeKind::AddVoter, *peer, Role::Voter));
                }
                Role::Voter if named => changes.push(change(ChangeKind::AddLearner, *peer, Role::Learner)),
                Role::Learner if named && !defect!(ctx.env.points, defects::TIKV_18458) => {
                    changes.push(change(ChangeKind::Remove, *peer, Role::Learner));
                }
                _ => {}
            }
        }
        changes
    }
}
