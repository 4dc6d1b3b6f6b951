//! Runs the contract tests on the real disk, on TCP and on the in-memory network.

use std::sync::Arc;

use bytes::Bytes;
use env::{Env, contract, memory, real};
use tokio::io::AsyncWriteExt as _;

#[tokio::test]
async fn the_real_disk_keeps_the_contract() {
    let dir = tempfile::tempdir().expect("a directory for the test");
    let disk = real::disk(&dir.path().join("root")).expect("the root can be created");
    assert_eq!(contract::check_disk(disk).await, Ok(()));
}

/// The kernel picks a free port, which stays free long enough.
async fn free_address() -> String {
    let free = tokio::net::TcpListener::bind("127.0.0.1:0").await.and_then(|listener| listener.local_addr());
    free.expect("a free port").to_string()
}

#[tokio::test]
async fn tcp_keeps_the_contract() {
    let dir = tempfile::tempdir().expect("a directory for the test");
    let env: Env = real::env(dir.path(), None).expect("the directory can be used");
    assert_eq!(contract::check_net(env.net, &free_address().await).await, Ok(()));
}

#[tokio::test]
async fn a_reset_over_tcp_keeps_the_contract() {
    let dir = tempfile::tempdir().expect("a directory for the test");
    let env: Env = real::env(dir.path(), None).expect("the directory can be used");
    let address = free_address().await;
    let mut listener = env.net.listen(&address).await.expect("the port is free");
    let mut other = tokio::net::TcpStream::connect(&address).await.expect("the listener accepts");
    let mut connection = listener.accept().await.expect("a connection waits");
    other.write_all(b"\0\0\0\x05first\0\0\0\x04last").await.expect("the connection is open");
    assert_eq!(connection.receiver.recv().await.expect("a frame"), "first");
    // Closing a socket with this option resets the connection.
    other.set_zero_linger().expect("the socket is open");
    drop(other);
    assert_eq!(contract::check_reset(connection, &Bytes::from_static(b"last")).await, Ok(()));
}

#[tokio::test]
async fn the_network_in_memory_keeps_the_contract() {
    assert_eq!(contract::check_net(Arc::new(memory::MemoryNet::default()), "server").await, Ok(()));
}
