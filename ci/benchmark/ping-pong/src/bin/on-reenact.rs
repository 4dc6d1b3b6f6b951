//! Runs the protocol on Reenact, as docs/your-system.md describes. Each reply is a fact, which one invariant checks.

use std::{io, process::ExitCode, time::Duration};

use ping_pong::{CLIENTS, Link, Message, SERVERS, WORK};
use reenact::{Bytes, Cluster, Connection, Delivery, Env, Me, check};

reenact::facts! {
    /// A client got the reply to a request.
    Answered "answered" { client, number },
    /// All clients got all their replies.
    Finished "finished" {},
}

fn main() -> ExitCode {
    let servers = SERVERS.len() as u64;
    Cluster::new()
        .nodes("server", servers..=servers, server)
        .clients("client", WORK.clients, client)
        .invariant(
            "in-order",
            || [0; CLIENTS.len()],
            |replies, event| {
                let Fact::Answered { client, number } = *event.fact? else { return None };
                let expected = replies[client as usize];
                replies[client as usize] += 1;
                check!(number == expected, "{} got reply {number} instead of {expected}", event.node)
            },
        )
        // There are no faults, because the peers have none.
        .scenario("calm", |plan| {
            plan.expect("finished");
        })
        .main()
}

async fn server(env: Env<Fact>, me: Me) -> io::Result<()> {
    let mut listener = env.net.listen(&me.name).await?;
    loop {
        let mut link = Frames(listener.accept().await?);
        env.spawn("answer", async move {
            while let Ok(request) = link.0.receiver.recv().await {
                link.put(&ping_pong::reply(&request)).await;
            }
        });
    }
}

async fn client(env: Env<Fact>, me: Me) -> io::Result<()> {
    let mut links = Vec::new();
    while let Some(server) = SERVERS.get(links.len()) {
        match env.net.connect(server, Delivery::Ordered).await {
            Ok(connection) => links.push(Frames(connection)),
            Err(_) => env.sleep(Duration::from_millis(1)).await,
        }
    }
    ping_pong::client(links, |number| env.emit(Fact::Answered { client: me.number - 1, number })).await;
    if ping_pong::have_all_finished() {
        env.emit(Fact::Finished {});
    }
    Ok(())
}

struct Frames(Connection);

impl Link for Frames {
    async fn put(&mut self, message: &Message) {
        self.0.sender.send(Bytes::copy_from_slice(message)).unwrap();
    }

    async fn get(&mut self) -> Message {
        self.0.receiver.recv().await.unwrap()[..].try_into().unwrap()
    }
}
