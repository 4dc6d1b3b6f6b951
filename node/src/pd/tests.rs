//! Tests that run a placement driver on a real disk, including across several restarts.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use super::*;
use crate::{
    env::memory,
    region::{Epoch, Peer, Region},
    release::Release,
    wire::placement::{RegionHeartbeat, Store},
};

#[tokio::test]
async fn a_new_store_gets_the_id_that_it_asks_for_unless_the_id_is_in_use() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let env = memory::env(dir.path(), &Arc::default());
    let options = Options { store_ids_max: 9, ..Options::new("pd") };
    let pd = Pd::open(&env, options).await.expect("the placement driver opens");
    env.spawn("pd", async move { pd.serve().await.expect("the placement driver listens") });
    let client = Client::new(&env, "pd", ClientOptions::default());
    assert_eq!(client.alloc_store_id(Some(1)).await, Ok(1), "there is no cluster yet");
    let store = Store { id: 1, address: "store-1".into(), release: Release::DEFAULT.into(), ..Default::default() };
    let peers = vec![Peer { id: 3, store: 1, role: 0 }];
    let region = Region { id: 2, epoch: Epoch { conf_ver: 1, version: 1 }, peers, ..Default::default() };
    client.bootstrap(store, region).await.expect("bootstrapped");
    assert_eq!(client.alloc_store_id(Some(2)).await, Ok(2), "no store has this id");
    assert_eq!(client.alloc_store_id(Some(1)).await, Ok(10), "store 1 has lost its disk");
    assert_eq!(client.alloc_store_id(None).await, Ok(11));
}

#[tokio::test]
async fn state_ids_and_timestamps_survive_restarts() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let env = memory::env(dir.path(), &Arc::default());
    let peer = Peer { id: 3, store: 1, role: 0 };
    let mut region = Region {
        id: 2,
        start: Bytes::new(),
        end: Bytes::new(),
        epoch: Epoch { conf_ver: 1, version: 1 },
        peers: vec![peer],
    };
    let store = Store { id: 1, address: "store-1".into(), release: Release::DEFAULT.into(), ..Default::default() };
    let mut highest = 0;
    let mut ids = BTreeSet::new();
    for run in 1..=3 {
        let pd = Pd::open(&env, Options::new("pd")).await.expect("the placement driver opens");
        let serving = env.spawn("pd", async move { pd.serve().await.expect("the placement driver listens") });
        let options = ClientOptions { reconnect_min: Duration::ZERO, ..ClientOptions::default() };
        let client = Client::new(&env, "pd", options);
        while env.net.connect("pd", crate::env::Delivery::Ordered).await.is_err() {
            env.sleep(Duration::from_millis(1)).await;
        }
        assert_eq!(client.is_bootstrapped().await, Ok(run > 1));
        if run == 1 {
            client.bootstrap(store.clone(), region.clone()).await.expect("bootstrapped");
        }
        let known = client.region("k".into()).await.expect("the region covers all keys").region;
        assert_eq!(known, region, "run {run}");
        assert_eq!(client.get_store(1).await, Ok(store.clone()));
        region.epoch.conf_ver += 1;
        let heartbeat = RegionHeartbeat { region: region.clone(), leader: peer, term: 6, ..Default::default() };
        assert_eq!(client.region_heartbeat(heartbeat).await, Ok(None), "there is no other store");
        assert!(ids.insert(client.alloc_id().await.expect("an id")));
        // Concurrent callers share requests. All timestamps must differ.
        let stamps = futures::future::join_all((0..50).map(|_| client.timestamp())).await;
        let stamps: BTreeSet<u64> = stamps.into_iter().map(|stamp| stamp.expect("a timestamp")).collect();
        assert!(stamps.len() == 50 && stamps.first() > Some(&highest), "run {run}");
        highest = stamps.last().copied().expect("fifty");
        serving.abort();
        drop(client);
        env.sleep(Duration::from_millis(20)).await;
    }
}
