//! Each test reproduces a bug of raftify without the simulator, and passes as long as that bug exists.

use std::{fs, path::Path, sync::Arc};

use raftify::raft::{Storage, eraftpb::Entry, logger::Slogger};
use raftify::{Config, HeedStorage, StableStorage};

fn storage(name: &str) -> HeedStorage {
    let directory = Path::new(env!("CARGO_TARGET_TMPDIR")).join(name);
    let _ = fs::remove_dir_all(&directory);
    fs::create_dir_all(&directory).unwrap();
    let logger = Arc::new(Slogger { slog: slog::Logger::root(slog::Discard, slog::o!()) });
    HeedStorage::create(directory.to_str().unwrap(), &Config::default(), logger).unwrap()
}

fn entry(index: u64, term: u64) -> Entry {
    Entry { index, term, ..Entry::default() }
}

#[test]
#[should_panic(expected = "the old entries remain")]
fn an_append_removes_the_conflicting_entries() {
    let mut storage = storage("append");
    storage.append(&[entry(1, 1), entry(2, 1), entry(3, 1), entry(4, 1)]).unwrap();
    storage.append(&[entry(2, 2)]).unwrap();
    let terms: Vec<_> = storage.all_entries().unwrap().iter().map(|entry| entry.term).collect();
    assert_eq!((storage.last_index().unwrap(), terms), (2, vec![1, 2]), "the old entries remain");
}

#[test]
#[should_panic(expected = "the commit index is lost")]
fn the_commit_index_is_stored() {
    let mut storage = storage("commit");
    storage.set_hard_state_commit(1).unwrap();
    assert_eq!(storage.hard_state().unwrap().commit, 1, "the commit index is lost");
}

#[tokio::test]
#[should_panic(expected = "the handler panicked")]
async fn a_node_without_a_leader_refuses_a_proposal() {
    let mut peers = raftify::Peers::with_empty();
    // The second member's port is held by this test, which never answers.
    let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let address = std::net::TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
    peers.add_peer(1, address, Some(raftify::InitialRole::Voter));
    peers.add_peer(2, silent.local_addr().unwrap(), Some(raftify::InitialRole::Voter));
    let config = raftify::ConfigBuilder::new().set_node_id(1).initial_peers(peers).build();
    let logger = Arc::new(Slogger { slog: slog::Logger::root(slog::Discard, slog::o!()) });
    let commands = <try_raftify::Commands as raftify::AbstractStateMachine>::decode(&[]).unwrap();
    let raft = raftify::Raft::<try_raftify::Unused, _, _>::bootstrap(
        1,
        address,
        storage("leaderless"),
        commands,
        config,
        logger,
    );
    let propose = async {
        tokio::time::sleep(std::time::Duration::from_millis(500)).await;
        let mut client = raftify::create_client(address, None).await.unwrap();
        client.propose(raftify::raft_service::ProposeArgs { msg: vec![1] }).await
    };
    tokio::select! {
        _ = raft.unwrap().run() => panic!("the node ended"),
        // A handler that panics resets its stream, instead of sending a status.
        reply = propose => assert!(!format!("{reply:?}").contains("Reset"), "the handler panicked: {reply:?}"),
    }
}
