//! Tests of the client against a real placement driver and fake stores with scripted responses.

use std::{collections::VecDeque, sync::Arc, time::Duration};

use bytes::Bytes;
use parking_lot::Mutex;
use prost::Message;

use super::*;
use crate::{
    env::memory,
    pd::Pd,
    region::{Epoch, Peer, Region},
    release::Release,
    rpc::{self, Handler, Reply, Server},
    wire::{
        kv::{self, Answer, Done, Got, Outcome, ReadBy, Reason, Refusal, Request, Response, Written},
        placement,
    },
};

/// A scripted answer.
#[derive(Clone, Copy, Debug)]
enum Scripted {
    Ok,
    Conflict,
    Unexpected,
    Refuse(Reason),
    LeaderIs(u64),
    /// The store never answers, and the attempt times out.
    NoAnswer,
    /// The store drops the request, and the client gets an error.
    Abandon,
}

/// A store with scripted answers. It records the requests.
#[derive(Default)]
struct FakeStore {
    script: Mutex<VecDeque<Scripted>>,
    requests: Mutex<Vec<(u64, kv::Ask)>>,
    pending: Mutex<Vec<Reply>>,
}

impl Handler for FakeStore {
    fn handle(&self, _: u32, body: Bytes, reply: Reply) {
        let request = Request::decode(body).expect("a valid request");
        let ask = request.ask.expect("a request with content");
        let answer = match (&ask, self.script.lock().pop_front().unwrap_or(Scripted::Ok)) {
            (kv::Ask::Write(_), Scripted::Ok) => Answer::Written(Written { outcome: Outcome::Ok as i32, found: 0 }),
            (kv::Ask::Get(_), Scripted::Ok) => Answer::Got(Got { timestamp: 7, value: None }),
            (_, Scripted::Ok) => Answer::Done(Done { regions: vec![] }),
            (_, Scripted::Conflict) => Answer::Written(Written { outcome: Outcome::Conflict as i32, found: 0 }),
            (_, Scripted::Unexpected) => Answer::Written(Written { outcome: Outcome::Unexpected as i32, found: 9 }),
            (_, Scripted::Refuse(reason)) => refusal(reason, None),
            (_, Scripted::LeaderIs(store)) => {
                refusal(Reason::NotLeader, Some(Peer { id: 100 + store, store, role: 0 }))
            }
            (_, Scripted::NoAnswer) => {
                self.requests.lock().push((request.store, ask));
                return self.pending.lock().push(reply);
            }
            (_, Scripted::Abandon) => {
                self.requests.lock().push((request.store, ask));
                return drop(reply);
            }
        };
        self.requests.lock().push((request.store, ask));
        reply.send(Response { answer: Some(answer) }.encode_to_vec().into());
    }
}

fn refusal(reason: Reason, leader: Option<Peer>) -> Answer {
    Answer::Error(Refusal { reason: reason as i32, leader, regions: vec![], detail: String::new() })
}

struct TestCluster {
    client: Client,
    store: Arc<FakeStore>,
    _servers: Vec<Server>,
    _dir: tempfile::TempDir,
}

/// Starts a placement driver and the stores 1 and 2, which share one script.
async fn cluster() -> TestCluster {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let env = memory::env(dir.path(), &Arc::default());
    let pd = Pd::open(&env, pd::Options::new("pd")).await.expect("the placement driver opens");
    env.spawn("pd", async move { pd.serve().await.expect("the placement driver listens") });
    let store = Arc::new(FakeStore::default());
    let mut servers = vec![];
    for address in ["store-1", "store-2"] {
        servers
            .push(rpc::serve(&env, address, Arc::clone(&store) as Arc<dyn Handler>).await.expect("the store listens"));
    }
    let options = Options {
        attempt: Duration::from_millis(40),
        deadline: Duration::from_millis(250),
        pause_min: Duration::from_millis(2),
        pause_max: Duration::from_millis(20),
        reconnect_min: Duration::ZERO,
        pd: pd::ClientOptions { reconnect_min: Duration::ZERO, ..pd::ClientOptions::default() },
        ..Options::default()
    };
    let client = Client::new(&env, "pd", options);
    let record = |id: u64| placement::Store {
        id,
        address: format!("store-{id}"),
        release: Release::DEFAULT.into(),
        ..Default::default()
    };
    let peers = [1, 2].map(|store| Peer { id: 100 + store, store, role: 0 });
    let mut region = Region {
        id: 10,
        start: Bytes::new(),
        end: Bytes::new(),
        epoch: Epoch { conf_ver: 1, version: 1 },
        peers: vec![peers[0]],
    };
    client.pd().bootstrap(record(1), region.clone()).await.expect("bootstrapped");
    client.pd().put_store(record(2)).await.expect("registered");
    region.peers = peers.to_vec();
    region.epoch.conf_ver = 2;
    let heartbeat =
        placement::RegionHeartbeat { region, leader: peers[0], term: 5, ..placement::RegionHeartbeat::default() };
    client.pd().region_heartbeat(heartbeat).await.expect("the region is new");
    TestCluster { client, store, _servers: servers, _dir: dir }
}

#[tokio::test]
async fn writes_retry_and_report_unknown_results() {
    use Scripted::{Abandon, Conflict, LeaderIs, NoAnswer, Ok, Refuse, Unexpected};
    // Each case: the script, the result, and the number of distinct timestamps that the attempts
    // used.
    let cases: &[(&[Scripted], &str, usize)] = &[
        (&[Ok], "ok", 1),
        (&[LeaderIs(2), Ok], "ok", 1),
        (&[Refuse(Reason::NotLeader), Refuse(Reason::ServerIsBusy), Ok], "ok", 1),
        (&[Refuse(Reason::RegionNotFound), Refuse(Reason::EpochNotMatch), Refuse(Reason::StoreNotMatch), Ok], "ok", 1),
        (&[Conflict, Ok], "ok", 2),
        (&[Unexpected], "unexpected 9", 1),
        (&[Refuse(Reason::Invalid)], "failed", 1),
        (&[Refuse(Reason::Unknown), Ok], "ok", 1),
        (&[Abandon, Ok], "ok", 1),
        (&[NoAnswer, Ok], "ok", 1),
        (&[Refuse(Reason::Unknown), Conflict], "unknown", 1),
        (&[Abandon, Unexpected], "unknown", 1),
        (&[NoAnswer, Refuse(Reason::Invalid)], "unknown", 1),
        (&[Refuse(Reason::ServerIsBusy); 60], "failed", 1),
        (&[NoAnswer; 20], "unknown", 1),
    ];
    let cluster = cluster().await;
    for (script, expected, timestamps) in cases {
        *cluster.store.script.lock() = script.iter().copied().collect();
        cluster.store.requests.lock().clear();
        let ended = match cluster.client.compare_and_swap("k".into(), 3, Some("v".into())).await {
            Result::Ok(_) => "ok".to_owned(),
            Err(Error::Unexpected { found }) => format!("unexpected {found}"),
            Err(Error::Failed(_)) => "failed".to_owned(),
            Err(Error::Unknown { timestamp, .. }) => {
                assert_ne!(timestamp, 0, "{script:?}");
                "unknown".to_owned()
            }
        };
        assert_eq!(&ended, expected, "{script:?}");
        let stamp = |ask: &kv::Ask| match ask {
            kv::Ask::Write(write) => write.mutations[0].timestamp,
            other => panic!("{other:?}"),
        };
        let stamps: std::collections::BTreeSet<_> =
            cluster.store.requests.lock().iter().map(|(_, ask)| stamp(ask)).collect();
        assert_eq!(stamps.len(), *timestamps, "{script:?}");
    }
}

#[tokio::test]
async fn reads_are_always_retried_but_admin_commands_are_not() {
    let cluster = cluster().await;
    *cluster.store.script.lock() = [Scripted::Refuse(Reason::Unknown), Scripted::LeaderIs(2), Scripted::Ok].into();
    let got = cluster.client.get("k".into(), ReadBy::Lease).await;
    assert_eq!(got, Ok(Got { timestamp: 7, value: None }));
    assert_eq!(
        cluster.store.requests.lock().last().map(|(store, _)| *store),
        Some(2),
        "the client asked the named leader"
    );
    *cluster.store.script.lock() = [Scripted::Abandon, Scripted::NoAnswer, Scripted::Ok].into();
    assert_eq!(cluster.client.get("k".into(), ReadBy::Lease).await, got);

    *cluster.store.script.lock() = [Scripted::Refuse(Reason::AdminUnderWay), Scripted::Ok].into();
    assert_eq!(cluster.client.compact_log(&"k".into()).await, Ok(vec![]));
    *cluster.store.script.lock() = [Scripted::Abandon, Scripted::Ok].into();
    let split = cluster.client.split(vec!["k".into()]).await;
    assert!(matches!(split, Err(Error::Unknown { .. })), "{split:?}");
    let no_peer = cluster.client.transfer_to_store(&"k".into(), 9).await;
    assert!(matches!(no_peer, Err(Error::Failed(_))), "{no_peer:?}");
}
