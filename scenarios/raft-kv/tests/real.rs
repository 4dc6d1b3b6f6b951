//! Runs three real nodes on loopback.

use std::{
    net::TcpListener,
    path::Path,
    process::{Child, Command},
    time::Duration,
};

const PROGRAM: &str = env!("CARGO_BIN_EXE_raft-kv");
const ATTEMPTS: u32 = 100;

#[test]
fn writes_survive_kills_and_restarts() {
    let directory = tempfile::tempdir().unwrap();
    let listeners = [(); 3].map(|()| TcpListener::bind("127.0.0.1:0").unwrap());
    let addresses = listeners.map(|listener| listener.local_addr().unwrap().to_string()).join(",");
    let start = |id| Node::start(&addresses, id, directory.path());

    let [first, second, third] = [1, 2, 3].map(start);
    retry(&addresses, &["write", "1", "10"]);
    drop(first);
    retry(&addresses, &["write", "2", "20"]);

    // The new majority includes the node that missed the second write.
    drop((second, third));
    let _nodes = [1, 2].map(start);
    assert_eq!(retry(&addresses, &["read", "1"]), "10\n");
    assert_eq!(retry(&addresses, &["read", "2"]), "20\n");
}

/// A server process, which is killed when it is dropped.
struct Node(Child);

impl Node {
    fn start(addresses: &str, id: u64, directory: &Path) -> Self {
        let id = id.to_string();
        Self(Command::new(PROGRAM).args([addresses, "serve", &id]).arg(directory.join(&id)).spawn().unwrap())
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Repeats a client command until it succeeds, and returns its output.
#[expect(clippy::disallowed_methods, reason = "this test waits for real processes")]
fn retry(addresses: &str, command: &[&str]) -> String {
    let mut error = String::new();
    for _ in 0..ATTEMPTS {
        let output = Command::new(PROGRAM).arg(addresses).args(command).output().unwrap();
        if output.status.success() {
            return String::from_utf8(output.stdout).unwrap();
        }
        error = String::from_utf8_lossy(&output.stderr).into_owned();
        std::thread::sleep(Duration::from_millis(200));
    }
    panic!("{command:?} failed {ATTEMPTS} times: {error}");
}
