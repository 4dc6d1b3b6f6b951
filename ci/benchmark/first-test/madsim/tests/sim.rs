//! The first test of the guide, on this peer.

use std::time::Duration;

use madsim::{runtime::Handle, time::sleep};

/// Three clients write and read their own keys, and the server restarts once.
#[madsim::test]
async fn simulate() {
    let handle = Handle::current();
    let server = handle.create_node().ip([10, 0, 0, 1].into()).init(|| async { kv::serve().await.unwrap() }).build();
    let client = |key: u8| {
        handle.create_node().ip([10, 0, 1, key].into()).build().spawn(async move {
            for value in 0..10 {
                if kv::ask(format!("{key}={value}")).await.is_ok()
                    && let Ok(Some(read)) = kv::ask(format!("{key}")).await
                {
                    assert!(read <= value);
                }
            }
        })
    };
    let clients = [1, 2, 3].map(client);
    sleep(Duration::from_millis(100)).await;
    handle.kill(server.id());
    handle.restart(server.id());
    for client in clients {
        client.await.unwrap();
    }
}
