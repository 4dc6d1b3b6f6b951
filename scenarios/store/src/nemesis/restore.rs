//! Restores the cluster, as if from snapshots of all volumes that were taken at the same time.
//!
//! A volume snapshot holds what a power loss leaves. Restored stores start in a state in which no
//! peer campaigns by itself. The nemesis tells one store after the other to campaign, until every
//! region has had a leader. Then all stores restart normally. If some region never gets a leader,
//! the cluster does not converge and the run fails.
//!
//! The placement driver keeps its state.

use std::time::Duration;

use crate::{
    cluster::{Cluster, Live},
    sim_env::CrashKeep,
};

/// The pause after telling a store to campaign.
const PAUSE: Duration = Duration::from_millis(250);

/// Cuts the power of all running stores and restores them.
pub(super) async fn restore(cluster: &Cluster) {
    let stores = cluster.running_stores();
    let begun = cluster.sim().true_ns();
    for name in &stores {
        cluster.crash(name, CrashKeep::Seeded);
    }
    for name in &stores {
        cluster.member(name).set_restoring(true);
        cluster.start(name, None);
    }
    for name in stores.iter().cycle() {
        cluster.sim().sleep(PAUSE).await;
        if cluster.recorder().with_state(|state| state.had_leaders_since(begun)) {
            break;
        }
        if let Some(Live { store: Some(store), .. }) = cluster.member(name).live() {
            store.campaign();
        }
    }
    for name in &stores {
        cluster.member(name).set_restoring(false);
        // Another step may have stopped the store. Then it stays down.
        if cluster.member(name).live().is_some() {
            cluster.stop(name).await;
            cluster.start(name, None);
        }
    }
}
