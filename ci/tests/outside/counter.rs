//! A counter on three nodes. A client writes the totals 1, 2, 3 and so on, and reads them back.

use std::{io, process::ExitCode, sync::Arc, time::Duration};

use env::{Bytes, Delivery, Env, Open, read_exact_at};
use harness::{
    Body, Event, Outcome, Plan, RunOptions, System,
    check::{Check, CheckSpec, Judged, Violation},
    verdict::Class,
};
use sim::cluster::{self, Action};

const NODES: [&str; 3] = ["node-1", "node-2", "node-3"];
/// How many nodes must answer. One is a bug: a total must be on two of three nodes to be safe.
const QUORUM: usize = 1;
const PATIENCE: Duration = Duration::from_millis(50);

harness::facts! {
    /// A quorum has confirmed a total.
    Confirmed "confirmed" { total },
    /// This is the highest total that a quorum has.
    Read "read" { total },
}

/// A node keeps the highest total that it gets, and answers with it.
async fn node(name: &str, env: Env<Fact>) -> io::Result<()> {
    let log = env.disk.open("totals", Open::Create).await?;
    env.disk.sync_dir("").await?;
    // A power loss may have cut the last total, or left zeros in its place.
    let (mut total, mut end) = (0, log.len().await? / 8 * 8);
    while total == 0 && end > 0 {
        end -= 8;
        total = number(&read_exact_at(&*log, end, 8).await?);
    }
    log.truncate(if total == 0 { 0 } else { end + 8 }).await?;
    let mut listener = env.net.listen(name).await?;
    loop {
        let mut connection = listener.accept().await?;
        let Some(Ok(request)) = env.timeout(PATIENCE, connection.receiver.recv()).await else {
            continue;
        };
        if number(&request) > total {
            total = number(&request);
            log.append(bytes(total)).await?;
            log.sync().await?;
        }
        let _ = connection.sender.send(bytes(total)); // the client may be gone
    }
}

/// The client confirms one total after the other, and reads each.
async fn client(env: Env<Fact>) -> io::Result<()> {
    for total in 1.. {
        ask(&env, total).await;
        env.emit(Fact::Confirmed { total });
        let total = ask(&env, 0).await;
        env.emit(Fact::Read { total });
    }
    Ok(())
}

/// Sends a total to the nodes until a quorum has answered, and returns the highest answer.
async fn ask(env: &Env<Fact>, total: u64) -> u64 {
    loop {
        let mut answers = Vec::new();
        for node in NODES {
            let answer = env.timeout(PATIENCE, async {
                let mut connection = env.net.connect(node, Delivery::Ordered).await?;
                connection.sender.send(bytes(total))?;
                connection.receiver.recv().await
            });
            if let Some(Ok(answer)) = answer.await {
                answers.push(number(&answer));
            }
            if answers.len() == QUORUM {
                return answers.into_iter().max().unwrap_or(0);
            }
        }
        env.sleep(PATIENCE).await;
    }
}

fn bytes(number: u64) -> Bytes {
    number.to_le_bytes().to_vec().into()
}

fn number(bytes: &[u8]) -> u64 {
    bytes.try_into().map_or(0, u64::from_le_bytes)
}

/// Each read returns at least the last confirmed total.
#[derive(Default)]
struct NothingLost {
    confirmed: u64,
    reads: u64,
}

impl Check<Counter> for NothingLost {
    fn on(&mut self, event: &Event<Counter>, (): &()) -> Judged {
        match event.body {
            Body::Node(Fact::Confirmed { total }) => self.confirmed = total,
            Body::Node(Fact::Read { total }) if total < self.confirmed => {
                let lost = format!("{} was confirmed, but a read found {total}", self.confirmed);
                return Err(Violation::new("lost", lost));
            }
            Body::Node(Fact::Read { .. }) => self.reads += 1,
            _ => {}
        }
        Ok(())
    }

    fn reached(&self) -> u64 {
        self.reads
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Counter;

impl System for Counter {
    harness::small_system!(processes: NODES, clients: ["client"]);

    fn run(plan: &Plan<Self>, options: &RunOptions) -> Outcome {
        cluster::run(plan, options, |name: Arc<str>, env| async move {
            match &*name {
                "client" => client(env).await,
                name => node(name, env).await,
            }
        })
    }

    fn checks() -> &'static [CheckSpec<Self>] {
        &[CheckSpec {
            name: "nothing-lost",
            family: "counter",
            class: Class::Safety,
            property: "each read returns at least the last confirmed total",
            source: "the purpose of a counter",
            topics: &[()],
            make: || Box::new(NothingLost::default()),
        }]
    }
}

fn main() -> ExitCode {
    harness::cli::main::<Counter>()
}
