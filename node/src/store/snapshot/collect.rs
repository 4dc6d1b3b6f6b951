//! Deletes unused snapshots.
//!
//! A snapshot that was built here is deleted when the log no longer has its entry, or when it is
//! old. A received snapshot is deleted when the peer has applied it or has compacted its log beyond
//! it. The store provides the state of each peer in memory. But after a crash only the *durable*
//! state counts: if it is Applying, the peer needs the files, even if it had finished or cancelled
//! the snapshot in memory. The snapshot manager knows these durable states.

use std::{sync::Arc, time::Duration};

use failpoints::{defect, point};

use super::{Error, Key, Listed, Manager, Side, site};
use crate::{defects, fact::Text, region::RegionId, store::fact::snapshot::Fact};

/// The state of a peer in memory, as far as snapshots need it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PeerState {
    /// The index up to which the peer's log is compacted.
    pub compacted_index: u64,
    /// The term of that entry.
    pub compacted_term: u64,
    /// The term and the index of the snapshot that the peer is applying.
    pub applying: Option<(u64, u64)>,
    /// Whether the peer is about to be destroyed.
    pub pending_remove: bool,
    /// Whether the peer has the data of its range.
    pub has_content: bool,
}

/// Gives access to the peers of a store.
pub trait PeerView: Send + Sync {
    /// The state of a region's peer, if the store has one.
    fn state(&self, region: RegionId) -> Option<PeerState>;
}

/// The collector's decision about a snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Decision {
    /// Keep the snapshot.
    Keep,
    /// Keep the snapshot, because a peer's durable state needs it.
    Needed,
    /// Delete the snapshot, for this reason.
    Remove(&'static str),
}

/// Decides about an unused snapshot. `durable` is the snapshot that the region's durable state
/// refers to.
pub fn decide(listed: &Listed, peer: Option<PeerState>, durable: Option<Key>, age_limit: Duration) -> Decision {
    let Key { term, index, .. } = listed.key;
    if !listed.complete {
        return Decision::Remove("leftover");
    }
    let Some(peer) = peer else {
        // The message that came with the snapshot may be about to create the peer.
        return if listed.age > age_limit { remove_unless_durable(listed, durable, "stale") } else { Decision::Keep };
    };
    match listed.side {
        Side::Generated if index < peer.compacted_index || term < peer.compacted_term => Decision::Remove("stale"),
        Side::Generated if listed.age > age_limit => Decision::Remove("collected"),
        Side::Generated => Decision::Keep,
        Side::Received if index < peer.compacted_index || term < peer.compacted_term => {
            remove_unless_durable(listed, durable, "stale")
        }
        Side::Received if index == peer.compacted_index && peer.applying != Some((term, index)) => {
            if peer.pending_remove { Decision::Needed } else { remove_unless_durable(listed, durable, "collected") }
        }
        Side::Received => Decision::Keep,
    }
}

fn remove_unless_durable(listed: &Listed, durable: Option<Key>, reason: &'static str) -> Decision {
    if durable == Some(listed.key) { Decision::Needed } else { Decision::Remove(reason) }
}

/// Checks all snapshots once. Returns the number of deleted ones.
///
/// Runs never overlap, so each one sees everything that happened before the previous one ended.
pub async fn collect(manager: &Manager, view: &dyn PeerView) -> Result<u64, Error> {
    let env = &manager.inner.env;
    if point!(env.points, site::BEFORE_COLLECT).await.is_some() {
        return Ok(0);
    }
    let _collecting = manager.inner.collecting.lock().await;
    let age_limit = manager.inner.options.age_limit;
    let (mut idle, mut removed) = (0, 0);
    for listed in manager.list().await? {
        let Key { region, term, index } = listed.key;
        let mut decision = decide(&listed, view.state(region), manager.durable_applying(region), age_limit);
        if listed.registered {
            if let Decision::Remove(reason) = decision {
                let (reason, registered) = (Text::from(reason), true);
                env.emit(Fact::CollectWanted { region, term, index, reason, registered });
            }
            continue;
        }
        idle += 1;
        let needed = decision == Decision::Needed;
        if needed && defect!(env.points, defects::TIKV_11746) {
            decision = Decision::Remove("collected");
        }
        if needed {
            env.emit(Fact::MetWhileApplying { region, term, index });
        }
        if let Decision::Remove(reason) = decision {
            env.emit(Fact::CollectWanted { region, term, index, reason: reason.into(), registered: false });
            removed += u64::from(manager.delete(listed.side, listed.key, false, reason).await?);
        }
        if needed {
            let removed = decision != Decision::Needed;
            env.emit(Fact::CollectWhileApplying { region, term, index, removed });
        }
    }
    removed += enforce_size_limit(manager).await?;
    env.emit(Fact::Collected { idle, removed });
    Ok(removed)
}

/// Deletes the oldest unused snapshots that were built here, until the total size is below its
/// limit.
async fn enforce_size_limit(manager: &Manager) -> Result<u64, Error> {
    let mut removed = 0;
    if manager.total_bytes() <= manager.inner.options.size_limit_bytes {
        return Ok(0);
    }
    for listed in manager.list_idle().await? {
        if manager.total_bytes() <= manager.inner.options.size_limit_bytes {
            break;
        }
        if listed.side == Side::Generated {
            removed += u64::from(manager.delete(listed.side, listed.key, false, "size-limit").await?);
        }
    }
    Ok(removed)
}

/// Runs the collector every `gc_tick`. After an error the next run tries again.
pub async fn run(manager: Manager, view: Arc<dyn PeerView>) {
    loop {
        manager.inner.env.sleep(manager.inner.options.gc_tick).await;
        if let Err(error) = collect(&manager, &*view).await {
            tracing::warn!(%error, "snapshot collection failed");
        }
    }
}
