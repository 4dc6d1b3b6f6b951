//! Hands work to the other tasks: the work collected during a poll, and requests from peers, such as building a
//! snapshot.

use std::{
    collections::VecDeque,
    sync::{Arc, atomic::AtomicBool},
};

use failpoints::{defect, mark};
use protobuf::Message as _;
use raft::eraftpb::{Snapshot, SnapshotMetadata};
use tokio::sync::oneshot;

use super::{RaftLoop, snapshot_key};
use crate::{
    engine::{Family, WriteBatch},
    env::Env,
    key,
    region::{Peer as PeerMeta, PeerId, Region, RegionId},
    store::{
        apply::{RegionSnapshot, Task},
        fact::region,
        log_writer::LogTask,
        msg::StoreMsg,
        peer::membership,
        poll_context::PeerRequest,
        queues::is_full,
        region_worker::{self, Generate},
        service::{Read, ReadBatch},
        site,
        snapshot::{self, ATTEMPTS_MAX},
        state::{Merges, RegionState, SnapshotData, Stage, encode},
    },
    test_defects,
    wire::{kv::Reason, peer::PeerMessage, placement::RegionHeartbeat},
};

/// The pause between two attempts to build a snapshot.
const BUILD_PAUSE: std::time::Duration = std::time::Duration::from_millis(200);

/// Refuses reads as of a timestamp below the safe point. They may have waited while it rose.
fn refuse_collected(env: &Env, safe_point: u64, reads: Vec<Read>) -> Vec<Read> {
    let is_collected =
        |read: &Read| read.at() != 0 && read.at() < safe_point && !defect!(env.points, test_defects::COLLECTED_READS);
    let (collected, rest) = reads.into_iter().partition::<Vec<_>, _>(is_collected);
    for read in collected {
        mark!(env.points, site::VERSIONS_COLLECTED_DURING_A_READ);
        read.responder.refuse(Reason::Collected, format!("versions below {safe_point} may have been deleted"));
    }
    rest
}

impl RaftLoop {
    /// Ends a poll: hands the collected work to the other tasks.
    pub(super) fn finish_poll(&mut self) {
        if std::mem::take(&mut self.maps_changed) {
            let (regions, ranges) = (self.initialized, self.ranges.len() as u64);
            self.ctx.env.emit(region::Fact::MapsSettled { regions, ranges });
        }
        let ctx = &mut self.ctx;
        // The log goes first, because most of the other work waits for its sync.
        if !ctx.log.is_empty() {
            let _ = self.services.log.send(std::mem::take::<LogTask>(&mut ctx.log));
        }
        for task in ctx.apply.drain(..) {
            let _ = self.services.apply.send(task);
        }
        self.services.client.send(&ctx.env, &mut ctx.out);
        if !ctx.reads.is_empty() {
            let snapshot = Arc::new(self.services.engine.snapshot());
            for (region, safe_point, mut reads) in ctx.reads.drain(..) {
                if reads.iter().any(|read| read.at() != 0) {
                    // Apply may have raised the safe point already. Compactions follow it at once.
                    let safe_point = safe_point.max(self.services.safe_points.greatest_in(&region));
                    reads = refuse_collected(&ctx.env, safe_point, reads);
                }
                let view = ctx.cache.as_ref().and_then(|cache| {
                    let oldest = reads.iter().map(Read::at).filter(|&at| at != 0).min().unwrap_or(0);
                    cache.view(&region, &snapshot, oldest, safe_point, reads.len() as u64)
                });
                let _ = self.services.reader.send(ReadBatch { region, snapshot: snapshot.clone(), view, reads });
            }
        }
    }

    /// Handles the requests that peers have made while they were driven.
    pub(super) fn handle_peer_requests(&mut self) {
        if self.ctx.peer_requests.is_empty() {
            return;
        }
        let mut peer_requests = VecDeque::new();
        loop {
            peer_requests.extend(self.ctx.peer_requests.drain(..));
            let Some(request) = peer_requests.pop_front() else { return };
            match request {
                PeerRequest::FetchEntries(region, peer, missing) => {
                    let (log, mailbox) = (self.services.raftlog.clone(), self.ctx.mailbox.clone());
                    let env = self.ctx.env.clone();
                    self.ctx.env.spawn("fetch-entries", async move {
                        // If the log no longer has the entries, the peer gets an empty list.
                        let found = log.fetch(region, missing.low, missing.high, missing.bytes_max).await;
                        let (entries, context) = (found.unwrap_or_default(), missing.context);
                        env.emit(crate::store::fact::raft::fetched(region, missing.low, &entries));
                        mailbox.send(StoreMsg::EntriesFetched { region, peer, entries, context });
                    });
                }
                PeerRequest::GenerateSnapshot(region, peer) => self.generate_snapshot(region, peer),
                PeerRequest::SendSnapshot(region, from, to, message) => self.send_snapshot(&region, from, to, &message),
                PeerRequest::ReplaceRegion(before, after, peer, index) => {
                    self.replace_by_snapshot(&before, &after, peer, index)
                }
                PeerRequest::ApplySnapshot(region, peer) => self.apply_snapshot(region, peer),
                PeerRequest::AllocSplitIds(region, peer, request, keys, responder) => {
                    let Some(known) = self.peers.get(&region).map(|peer| (*peer.region).clone()) else { continue };
                    let (pd, mailbox) = (self.services.pd.clone(), self.ctx.mailbox.clone());
                    self.ctx.env.spawn("ask-split", async move {
                        let ids = pd.ask_split(known, keys.len() as u64).await.map_err(|error| error.to_string());
                        mailbox.send(StoreMsg::SplitIds { region, peer, request, keys, ids, responder });
                    });
                }
                PeerRequest::MeasureRegion(region, peer, split) => self.measure(region, peer, split),
                PeerRequest::Destroy(region, peer, reason) => {
                    if self.peers.get(&region).is_some_and(|known| known.me.id == peer) {
                        self.start_destroy(region, reason);
                    }
                }
                PeerRequest::AskMerge(source, peer, target, responder) => {
                    self.ask_merge(source, peer, target, responder)
                }
                PeerRequest::CheckMerge(source) => self.check_merge(source),
                PeerRequest::Merged(region, peer, target) => {
                    if self.peers.get(&region).is_some_and(|known| known.me.id == peer) {
                        self.on_merged_message(region, target);
                    }
                }
                PeerRequest::ReportRegion(region) => self.report(region),
            }
        }
    }

    /// Starts to build a snapshot. Apply takes the engine snapshot for it.
    fn generate_snapshot(&mut self, id: RegionId, peer: PeerId) {
        let (env, worker, mailbox) = (self.ctx.env.clone(), self.services.worker.clone(), self.ctx.mailbox.clone());
        let apply = self.services.apply.clone();
        self.ctx.apply.push(snapshot_task(SnapshotAttempt {
            env,
            worker,
            mailbox,
            apply,
            region: id,
            peer,
            number: 1,
        }));
    }

    fn send_snapshot(&mut self, region: &Arc<Region>, from: PeerMeta, to: PeerMeta, message: &raft::eraftpb::Message) {
        let metadata = message.get_snapshot().get_metadata();
        let key = snapshot_key(region.id, metadata.term, metadata.index);
        let Ok(bytes) = message.write_to_bytes() else { return };
        let message = PeerMessage {
            region: region.id,
            from,
            to,
            epoch: region.epoch,
            start: region.start.clone(),
            end: region.end.clone(),
            raft: Some(bytes.into()),
            extra: None,
        };
        let message = prost::Message::encode_to_vec(&message).into();
        let (env, manager) = (self.ctx.env.clone(), self.services.snapshots.clone());
        let (resolver, mailbox, from_store) =
            (self.services.resolver.clone(), self.ctx.mailbox.clone(), self.ctx.store);
        let region = region.id;
        let limit = self.limits.snapshots;
        self.ctx.env.spawn("send-snapshot", async move {
            let arrived = match resolver.address(&env, to.store).await {
                Ok(_) if is_full(&env, "snapshots", manager.transfers() as usize, limit) => false,
                Ok(address) => {
                    let address = address.to_string();
                    let job = snapshot::send::Send { key, from_store, to_store: to.store, address, message };
                    snapshot::send::send(&manager, &job).await.is_ok()
                }
                Err(_) => false,
            };
            mailbox.send(StoreMsg::SnapshotSent { region, peer: from.id, to: to.id, arrived });
        });
    }

    /// Lets the region worker apply a snapshot. The peer's state on disk is Applying.
    fn apply_snapshot(&mut self, id: RegionId, me: PeerId) {
        let Some(peer) = self.peers.get(&id).filter(|peer| peer.me.id == me) else { return };
        let Some(applying) = peer.applying.clone() else { return };
        // The peer may have closed since its request. Its removal then waits for the worker's answer.
        mark!(self.ctx.env.points, site::PEER_CLOSES_AS_ITS_SNAPSHOT_STARTS, peer.closing.is_some());
        let region = (*peer.region).clone();
        let stored =
            RegionState { region: region.clone(), peer: peer.me, stage: Stage::Normal as i32, ..Default::default() };
        let mut state = WriteBatch::new();
        state.put(Family::Raft, key::region_state(id), encode(&stored));
        state.delete(Family::Raft, key::snapshot_raft_state(id));
        let (reply, done) = oneshot::channel();
        let (term, index, abort) = (applying.term, applying.index, applying.abort_flag());
        let task = region_worker::Apply { region, peer: me, term, index, state, abort, reply };
        self.services.worker.ask(region_worker::Task::Apply(task));
        self.update_peer_state(id);
        let (env, mailbox, store) = (self.ctx.env.clone(), self.ctx.mailbox.clone(), self.ctx.store);
        self.ctx.env.spawn("apply-snapshot", async move {
            match done.await {
                Ok(Ok(())) | Ok(Err(snapshot::Error::Cancelled)) => {
                    mailbox.send(StoreMsg::SnapshotApplied { region: id, peer: me });
                }
                Ok(Err(snapshot::Error::Engine(crate::engine::Error::Stopped))) | Err(_) => {}
                Ok(Err(error)) => crate::store::fail(&env, store, &format!("applying a snapshot: {error}")),
            }
        });
    }

    /// Sends the heartbeat of a region that is led from here. The answer may ask for a change of
    /// the region.
    pub(super) fn report(&mut self, id: RegionId) {
        let Some(peer) = self.peers.get_mut(&id) else { return };
        let (true, Some(leader)) = (peer.is_leader() && peer.closing.is_none(), peer.leader()) else { return };
        let (down, pending) = peer.followers(&self.ctx);
        let is_unknown = defect!(self.ctx.env.points, test_defects::GROWN_REGIONS_STAY);
        let heartbeat = RegionHeartbeat {
            region: (*peer.region).clone(),
            leader,
            term: peer.term(),
            down,
            pending,
            approximate_size: if is_unknown { 0 } else { peer.size.0 + peer.grown.0 },
            approximate_keys: peer.size.1 + peer.grown.1,
        };
        let (pd, mailbox) = (self.services.pd.clone(), self.ctx.mailbox.clone());
        self.ctx.env.spawn("region-heartbeat", async move {
            // A lost heartbeat is not repeated. The next one contains the same information.
            if let Ok(Some(next)) = pd.region_heartbeat(heartbeat).await {
                mailbox.send(StoreMsg::PdOperator(id, Box::new(next)));
            }
        });
    }

    /// Measures regions whose size is not known, and large regions that have grown since they were
    /// last measured.
    pub(super) fn split_check(&mut self) {
        if defect!(self.ctx.env.points, test_defects::GROWN_REGIONS_STAY) {
            return;
        }
        let options = self.ctx.options.clone();
        let mut grown = Vec::new();
        for (&id, peer) in &self.peers {
            let (bytes, keys) = (peer.size.0 + peer.grown.0, peer.size.1 + peer.grown.1);
            let large = bytes >= options.region_split_size || keys >= options.region_split_keys;
            let grown_enough =
                peer.grown.0 >= options.region_split_size / 8 || peer.grown.1 >= options.region_split_keys / 8;
            let is_due = !peer.is_measured || (large && grown_enough);
            if is_due && peer.is_leader() && !peer.measuring && peer.closing.is_none() {
                grown.push((id, peer.me.id));
            }
        }
        for (id, me) in grown {
            self.measure(id, me, None);
        }
    }

    fn measure(
        &mut self,
        id: RegionId,
        me: PeerId,
        split: Option<(Box<crate::wire::kv::Request>, crate::store::service::Responder)>,
    ) {
        let Some(peer) = self.peers.get_mut(&id) else { return };
        peer.measuring = true;
        let (snapshot, region, mailbox) =
            (self.services.engine.snapshot(), peer.region.clone(), self.ctx.mailbox.clone());
        self.ctx.env.spawn("measure", async move {
            let (bytes, keys, middle) = measure(&snapshot, &region).await.unwrap_or_default();
            mailbox.send(StoreMsg::RegionMeasured { region: id, peer: me, bytes, keys, middle, split });
        });
    }
}

/// Returns the bytes and the keys of a region, and a key in its middle.
async fn measure(
    snapshot: &crate::engine::Snapshot,
    region: &Region,
) -> Result<(u64, u64, Option<bytes::Bytes>), crate::engine::Error> {
    let (start, end) = (key::range_start(&region.start), key::range_end(&region.end));
    let mut versions = snapshot.iter(Family::Write, start.clone(), end.clone());
    let mut large_values = snapshot.iter(Family::Default, start, end);
    let (mut bytes, mut keys) = (0, Vec::new());
    while let Some((_, value)) = large_values.next().await? {
        bytes += value.len() as u64;
    }
    while let Some((version, stored)) = versions.next().await? {
        bytes += (version.len() + stored.len()) as u64;
        if let Some((user_key, _)) = key::parse_version(&version)
            && keys.last() != Some(&user_key)
        {
            keys.push(user_key);
        }
    }
    let middle = keys.get(keys.len() / 2).filter(|key| **key > region.start).cloned();
    Ok((bytes, keys.len() as u64, middle))
}

struct SnapshotAttempt {
    env: crate::env::Env,
    worker: region_worker::RegionWorker,
    mailbox: crate::store::msg::Mailbox,
    apply: tokio::sync::mpsc::UnboundedSender<Task>,
    region: RegionId,
    peer: PeerId,
    number: u64,
}

/// Returns a task for apply that starts one attempt to build a snapshot. After a failure the next
/// attempt uses a newer engine snapshot.
fn snapshot_task(attempt: SnapshotAttempt) -> Task {
    let (region, peer) = (attempt.region, attempt.peer);
    let then = move |taken: RegionSnapshot| {
        let RegionSnapshot { region, state, merges, snapshot } = taken;
        if merges.prepared.is_some() {
            // The region is prepared for a merge, and the outcome is open. The log still has all
            // entries that a peer may lack, so no snapshot is needed.
            let (region, peer) = (attempt.region, attempt.peer);
            return attempt.mailbox.send(StoreMsg::SnapshotGenerated { region, peer, snapshot: None });
        }
        let (reply, built) = oneshot::channel();
        let task = Generate {
            region: (*region).clone(),
            peer: attempt.peer,
            term: state.applied_term,
            index: state.applied_index,
            view: snapshot,
            attempt: attempt.number,
            cancelled: Arc::new(AtomicBool::new(false)),
            reply,
        };
        attempt.worker.ask(region_worker::Task::Generate(task));
        let env = attempt.env.clone();
        env.spawn("build-snapshot", async move {
            let done = |snapshot| StoreMsg::SnapshotGenerated { region: attempt.region, peer: attempt.peer, snapshot };
            match built.await {
                Ok(Ok(_)) => attempt.mailbox.send(done(Some(raft_snapshot(&region, &state, &merges)))),
                Ok(Err(_)) if attempt.number < ATTEMPTS_MAX => {
                    attempt.env.sleep(BUILD_PAUSE).await;
                    let apply = attempt.apply.clone();
                    let next = SnapshotAttempt { number: attempt.number + 1, ..attempt };
                    // A store that is shutting down builds no snapshot.
                    let _ = apply.send(snapshot_task(next));
                }
                _ => attempt.mailbox.send(done(None)),
            }
        });
    };
    Task::Snapshot { region, peer, then: Box::new(then) }
}

fn raft_snapshot(region: &Region, state: &crate::store::state::ApplyState, merges: &Merges) -> Snapshot {
    let mut metadata = SnapshotMetadata::default();
    (metadata.index, metadata.term) = (state.applied_index, state.applied_term);
    metadata.set_conf_state(membership::conf_state(region));
    let mut snapshot = Snapshot::default();
    snapshot.set_metadata(metadata);
    let sources = Some((*merges.sources).clone()).filter(|sources| !sources.all.is_empty());
    let data = SnapshotData { region: region.clone(), safe_point: state.safe_point, newest: state.newest, sources };
    snapshot.data = encode(&data);
    snapshot
}
