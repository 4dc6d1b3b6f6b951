//! The protocol that all three programs run. A client sends a request to each server, and waits for the replies.

use std::{
    ops::Range,
    sync::{
        LazyLock,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

pub const SERVERS: [&str; 3] = ["server-1", "server-2", "server-3"];
pub const CLIENTS: [&str; 3] = ["client-1", "client-2", "client-3"];

/// The one-way latency for the peers. Both round it up to 1 ms.
pub const LATENCY: Range<Duration> = Duration::from_micros(100)..Duration::from_micros(500);

/// The size of each run. It comes from the environment, because Reenact's workers have their own arguments.
pub static WORK: LazyLock<Work> = LazyLock::new(|| {
    let number = |name| std::env::var(name).ok().and_then(|text| text.parse().ok());
    let number = |name| number(name).unwrap_or_else(|| panic!("set {name} to a number"));
    Work { clients: number("PING_PONG_CLIENTS"), trips: number("PING_PONG_TRIPS") }
});

/// The number of clients that have all their replies in this run.
static FINISHED_CLIENTS: AtomicU64 = AtomicU64::new(0);

pub struct Work {
    pub clients: u64,
    /// The round trips of each client.
    pub trips: u64,
}

pub type Message = [u8; 64];

/// A client's connection to one server, or the reverse.
pub trait Link {
    fn put(&mut self, message: &Message) -> impl Future<Output = ()>;
    fn get(&mut self) -> impl Future<Output = Message>;
}

/// Makes the round trips of one client, and calls `answered` after each.
pub async fn client(mut links: Vec<impl Link>, mut answered: impl FnMut(u64)) {
    for first in (0..WORK.trips).step_by(links.len()) {
        for (link, number) in links.iter_mut().zip(first..WORK.trips) {
            link.put(&request(number)).await;
        }
        for (link, number) in links.iter_mut().zip(first..WORK.trips) {
            assert_eq!(link.get().await, reply(&request(number)));
            answered(number);
        }
    }
    FINISHED_CLIENTS.fetch_add(1, Relaxed);
}

fn request(number: u64) -> Message {
    let mut message = [7; 64];
    message[..8].copy_from_slice(&number.to_le_bytes());
    message
}

pub fn reply(request: &[u8]) -> Message {
    let mut message = Message::try_from(request).expect("a request has 64 bytes");
    message[63] += 1;
    message
}

pub fn have_all_finished() -> bool {
    FINISHED_CLIENTS.load(Relaxed) == WORK.clients
}

/// Runs a peer's command line, `PROGRAM TRANSPORT RUNS`. It prints the same last line as Reenact's `run`.
pub fn run_seeds(run: fn(&'static str, u64)) {
    let arguments: Vec<_> = std::env::args().skip(1).collect();
    let [transport, runs] = arguments.leak() else { panic!("pass a transport and a number of runs") };
    let runs = runs.parse().expect("the second argument is a number");
    for seed in 1..=runs {
        run(transport, seed);
        assert!(have_all_finished(), "seed {seed} ended before its last reply");
        FINISHED_CLIENTS.store(0, Relaxed);
    }
    println!("{runs} runs: {runs} pass");
}
