//! Recovery at start: reads all peers back from the region states in the engine and from the raft
//! log.
//!
//! A store writes its engine and its raft log one after the other. A crash between two such writes
//! leaves one of these states:
//! * A region was created or split off, and has no log yet. Its log begins where the log of every
//!   new region begins.
//! * A snapshot is being applied, and the log is still the old one. The engine's state decides
//!   (`recover_applying`).
//! * The log was compacted up to an index that the engine had durably applied. Nothing is missing.
//! * A newer peer has replaced a removed one, and the log still belongs to the removed peer.
//!   Recovery deletes that log.
//! * A tombstone is written, and the log is still there. Recovery deletes it.
//! * A peer has given up a range, and the data is still there. Recovery cleans every range that no peer has.

use std::sync::Arc;

use failpoints::mark;
use raft::eraftpb::HardState;
use sorted_vector_map::SortedVectorMap;

use super::{
    Error,
    fact::region::Fact,
    peer::{log::Log, membership},
    raft_loop::{RecoveredPeer, Tombstone},
    region_worker::Destroy,
    site,
    snapshot::{self, Key},
    state::{
        ApplyState, INIT_INDEX, INIT_TERM, RegionState, SnapshotRaftState, Sources, Stage, decode_apply, decode_region,
        decode_snapshot_raft, decode_sources,
    },
};
use crate::{
    engine::{Engine, Family},
    env::Env,
    key,
    raftlog::{self, LogBatch, RaftLog, Recovered as LogState},
    region::{PeerId, Region, RegionId},
};

/// Everything that a store reads back.
pub(super) struct Recovered {
    pub raftlog: RaftLog,
    pub peers: Vec<RecoveredPeer>,
    pub removed: SortedVectorMap<RegionId, PeerId>,
    pub tombstones: SortedVectorMap<RegionId, Tombstone>,
    /// The ranges that no peer has. They may still have data.
    pub leftovers: Vec<Destroy>,
}

#[derive(Default)]
struct States {
    region: Option<RegionState>,
    apply: Option<ApplyState>,
    snapshot: Option<SnapshotRaftState>,
    uninitialized: Option<RegionState>,
    sources: Option<Sources>,
}

impl States {
    /// Returns the valid state of the region, and the removed peer if a newer one has replaced it.
    ///
    /// The record of an uninitialized peer stays on disk after the peer got its first snapshot or
    /// was removed. In that case, the region's own state is newer.
    fn settle(&mut self) -> (Option<RegionState>, Option<PeerId>) {
        match (self.region.take(), self.uninitialized.take()) {
            (Some(region), Some(uninitialized)) if uninitialized.peer.id > region.peer.id => {
                // The other states belong to the removed peer.
                (self.apply, self.snapshot, self.sources) = (None, None, None);
                (Some(uninitialized), Some(region.peer.id))
            }
            (Some(region), _) => (Some(region), None),
            (None, uninitialized) => (uninitialized, None),
        }
    }
}

pub(super) async fn recover(env: &Env, engine: &Engine, options: raftlog::Options) -> Result<Recovered, Error> {
    let states = read_states(engine).await?;
    let (raftlog, mut logs) = RaftLog::open(env.clone(), "", options).await?;
    let mut fixes = LogBatch::new();
    let (mut removed, mut tombstones) = (SortedVectorMap::new(), SortedVectorMap::new());
    let has_states = !states.is_empty();
    let mut living = Vec::new();
    for (id, mut states) in states {
        let (state, displaced) = states.settle();
        mark!(env.points, site::NEW_PEER_HIDES_A_TOMBSTONE, displaced.is_some());
        removed.extend(displaced.map(|peer| (id, peer)));
        let Some(state) = state else { continue };
        if let Some(log) = logs.get(&id).filter(|log| log.peer != state.peer.id) {
            mark!(env.points, site::NEW_PEER_BESIDE_AN_OLD_LOG);
            fixes.clear(id, log.peer);
            logs.remove(&id);
        }
        let stage = state.stage();
        env.emit(Fact::StateRecovered {
            region: Arc::new(state.region.clone()),
            peer: state.peer.id,
            state: stage.name().into(),
            index: state.index,
            term: state.term,
        });
        if stage == Stage::Tombstone {
            removed.insert(id, state.peer.id);
            if logs.remove(&id).is_some() {
                fixes.clear(id, state.peer.id);
            }
            tombstones.insert(
                id,
                Tombstone { epoch: state.region.epoch, merged: state.merge, by_recovery: state.by_recovery },
            );
            continue;
        }
        living.push((id, state, states.apply, states.snapshot, states.sources));
    }
    // Logs without a region state belong to peers that were removed, or whose state was not written
    // before the crash.
    for (&id, log) in &logs {
        if !living.iter().any(|(known, ..)| *known == id) {
            fixes.clear(id, log.peer);
        }
    }
    let mut rewritten = SortedVectorMap::new();
    for (id, state, apply, snapshot, _) in &living {
        let log = logs.get(id);
        if state.stage() == Stage::Applying {
            let raft = snapshot.ok_or_else(|| {
                Error::State(format!("region {id} is applying a snapshot, but has no raft state for it"))
            })?;
            let hard_state = raftlog::HardState { term: raft.term, vote: raft.vote, commit: raft.commit };
            let key = Key { region: *id, term: state.term, index: state.index };
            let applying = snapshot::apply::DurableApplying { key, peer: state.peer.id, hard_state };
            if let Some(batch) = snapshot::apply::recover_applying(env, &applying, log) {
                fixes.extend(batch);
                rewritten.insert(*id, (state.index, state.term));
            }
        } else if state.region.is_initialized() && log.is_none_or(|log| log.last_index < INIT_INDEX) {
            // The region was created or split off, and has no log yet. Keep a vote that the
            // uninitialized peer has cast.
            let apply = apply.as_ref().ok_or_else(|| Error::State(format!("region {id} has no apply state")))?;
            if apply.applied_index > INIT_INDEX {
                return Err(Error::State(format!(
                    "region {id} has applied entry {}, but has no log",
                    apply.applied_index
                )));
            }
            let old = log.map(|log| log.hard_state).unwrap_or_default();
            let (term, vote) = if old.term < INIT_TERM { (INIT_TERM, 0) } else { (old.term, old.vote) };
            fixes.start(*id, state.peer.id, INIT_INDEX, INIT_TERM);
            fixes.hard_state(*id, state.peer.id, term, vote, INIT_INDEX);
            rewritten.insert(*id, (INIT_INDEX, INIT_TERM));
        }
    }
    if !fixes.is_empty() {
        raftlog.write(fixes, true).await?;
    }
    let mut peers = Vec::with_capacity(living.len());
    for (id, state, apply, _, sources) in living {
        let apply = apply.unwrap_or_default();
        let log_state = logs.get(&id).filter(|_| !rewritten.contains_key(&id));
        let log = read_log(&raftlog, &state, apply, log_state, rewritten.get(&id).copied()).await?;
        peers.push(RecoveredPeer { state, apply, log, sources: sources.unwrap_or_default() });
    }
    // Tombstones cannot say which ranges are left: a newer peer of the region replaces its tombstone, and a snapshot
    // that shrinks a region leaves none. A store without states has never had data, and may found the first region.
    let gaps = has_states.then(|| uncovered(&Region::default(), peers.iter().map(|peer| &peer.state.region)));
    let destroy = |(start, end)| Destroy { region: 0, start, end, after: None, reply: None };
    let leftovers = gaps.into_iter().flatten().map(destroy).collect();
    Ok(Recovered { raftlog, peers, removed, tombstones, leftovers })
}

async fn read_states(engine: &Engine) -> Result<SortedVectorMap<RegionId, States>, Error> {
    let mut all: SortedVectorMap<RegionId, States> = SortedVectorMap::new();
    let (start, end) = key::all_region_states();
    let snapshot = engine.snapshot();
    let mut stored = snapshot.iter(Family::Raft, start, end);
    while let Some((key, value)) = stored.next().await? {
        let Some((id, kind)) = key::parse_local(&key) else { continue };
        let states = all.entry(id).or_default();
        let damaged = |error| Error::State(format!("cannot decode a state of region {id}: {error}"));
        match kind {
            1 => states.region = Some(decode_region(&value).map_err(damaged)?),
            2 => states.apply = Some(decode_apply(&value).map_err(damaged)?),
            3 => states.snapshot = Some(decode_snapshot_raft(&value).map_err(damaged)?),
            4 => states.uninitialized = Some(decode_region(&value).map_err(damaged)?),
            5 => states.sources = Some(decode_sources(&value).map_err(damaged)?),
            _ => {}
        }
    }
    Ok(all)
}

/// Builds a peer's log in memory: the terms of all entries, and the entries that are not applied
/// yet.
async fn read_log(
    raftlog: &RaftLog,
    state: &RegionState,
    apply: ApplyState,
    log_state: Option<&LogState>,
    rewritten: Option<(u64, u64)>,
) -> Result<Log, Error> {
    let id = state.region.id;
    let mut hard = HardState::default();
    if let Some(stored) = raftlog.hard_state(id) {
        (hard.term, hard.vote, hard.commit) = (stored.term, stored.vote, stored.commit);
    }
    let conf = membership::conf_state(&state.region);
    let Some(log_state) = log_state else {
        return Ok(Log::new(hard, conf, rewritten.unwrap_or_default()));
    };
    // The log may still have entries that apply allowed it to drop. It may also begin later than
    // the apply state says, if the log's compaction was durable first.
    let truncated = match log_state.truncated {
        (index, Some(term)) => (index, term),
        (0, None) => (0, 0),
        (index, None) if index == apply.truncated_index => (index, apply.truncated_term),
        (index, None) => return Err(Error::State(format!("region {id}: the term of entry {index} is unknown"))),
    };
    let mut log = Log::new(hard.clone(), conf.clone(), truncated);
    for mark in &log_state.entries {
        log.push_term(mark.term);
    }
    let last = log.last_index();
    if last < apply.applied_index {
        return Err(Error::State(format!(
            "region {id} has applied entry {}, but its log ends at {last}",
            apply.applied_index
        )));
    }
    // The stored commit index may be older than the applied index.
    hard.commit = hard.commit.max(apply.applied_index).min(last);
    let mut whole = Log::new(hard, conf, truncated);
    for mark in &log_state.entries {
        whole.push_term(mark.term);
    }
    if last > apply.applied_index {
        let entries = raftlog.fetch(id, apply.applied_index + 1, last + 1, u64::MAX).await?;
        whole.load(entries);
    }
    Ok(whole)
}

/// Returns the parts of a range that no living region covers.
pub(super) fn uncovered<'a>(
    range: &Region,
    living: impl Iterator<Item = &'a Region>,
) -> Vec<(bytes::Bytes, bytes::Bytes)> {
    let mut living: Vec<_> = living.filter(|region| region.is_initialized() && region.overlaps(range)).collect();
    living.sort_by_key(|region| &region.start);
    let (mut pieces, mut from) = (Vec::new(), &range.start);
    for region in living {
        if *from < region.start {
            pieces.push((from.clone(), region.start.clone()));
        }
        if region.end.is_empty() {
            return pieces;
        }
        from = from.max(&region.end);
    }
    if range.end.is_empty() || *from < range.end {
        pieces.push((from.clone(), range.end.clone()));
    }
    pieces
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn living_regions_keep_their_part_of_a_removed_range() {
        let region = |start: &'static str, end: &'static str| Region {
            start: start.into(),
            end: end.into(),
            peers: vec![crate::region::Peer::default()],
            ..Region::default()
        };
        let left = |living: &[Region]| {
            let pieces = uncovered(&region("b", "y"), living.iter());
            pieces
                .iter()
                .map(|(start, end)| format!("{}-{}", String::from_utf8_lossy(start), String::from_utf8_lossy(end)))
                .collect::<Vec<_>>()
        };
        assert_eq!(left(&[]), ["b-y"]);
        assert_eq!(left(&[region("a", "c"), region("m", "p")]), ["c-m", "p-y"]);
        assert_eq!(left(&[region("x", "z"), region("c", "p"), region("d", "e")]), ["b-c", "p-x"]);
        assert_eq!(left(&[region("", "")]), [""; 0]);
        assert_eq!(left(&[region("y", "")]), ["b-y"]);
    }
}
