//! Runs three nodes of raft-rs and checks that the trace depends only on the seed.
//!
//! raft-rs draws its election timeouts from `thread_rng`. One test makes these draws unseeded and
//! checks that the comparison of two operating-system processes finds the difference.

use std::{process::Command, sync::Arc, time::Duration};

use parking_lot::Mutex;
use protobuf::Message as _;
use raft::{Config, RawNode, prelude::Message, storage::MemStorage};
use sim::{
    End, Exit, Handle, Seed, World,
    event::SystemEvent,
    fabric::{Delivery, Sender},
    trace::{Trace, first_difference},
};

const NODES: u64 = 3;

fn address(id: u64) -> String {
    format!("node-{id}:20160")
}

/// A raft peer: the state machine of raft-rs, and a sender for each connected peer.
struct Peer {
    handle: Handle,
    raft: RawNode<MemStorage>,
    senders: Vec<Option<Sender>>,
}

impl Peer {
    fn new(handle: Handle, id: u64) -> Self {
        let voters: Vec<u64> = (1..=NODES).collect();
        let storage = MemStorage::new_with_conf_state((voters, vec![]));
        let config = Config {
            id,
            election_tick: 10,
            heartbeat_tick: 3,
            pre_vote: true,
            check_quorum: true,
            ..Config::default()
        };
        let logger = slog::Logger::root(slog::Discard, slog::o!());
        let raft = RawNode::new(&config, storage, &logger).expect("the configuration is valid");
        Peer { handle, raft, senders: (0..=NODES).map(|_| None).collect() }
    }

    fn send(&self, messages: Vec<Message>) {
        for message in messages {
            if let Some(Some(sender)) = self.senders.get(message.to as usize) {
                let bytes = message.write_to_bytes().expect("a message of raft-rs can be encoded");
                // Raft repeats lost messages.
                sender.send(bytes.into()).ok();
            }
        }
    }

    fn pump(&mut self) {
        while self.raft.has_ready() {
            let mut ready = self.raft.ready();
            self.send(ready.take_messages());
            let mut applied = ready.take_committed_entries().len();
            {
                let mut storage = self.raft.raft.raft_log.store.wl();
                storage.append(ready.entries()).expect("raft-rs appends without gaps");
                if let Some(hard_state) = ready.hs() {
                    storage.set_hardstate(hard_state.clone());
                }
            }
            self.send(ready.take_persisted_messages());
            let mut light = self.raft.advance(ready);
            self.send(light.take_messages());
            applied += light.take_committed_entries().len();
            self.raft.advance_apply();
            if applied > 0 {
                let digest = self.raft.raft.raft_log.applied;
                self.handle.record(SystemEvent { name: "applied", digest, detail: None });
            }
        }
    }
}

async fn node(handle: Handle, id: u64, writes_per_second: u64) -> Exit {
    let peer = Arc::new(Mutex::new(Peer::new(handle.clone(), id)));
    let mut listener = handle.net().listen(&address(id)).expect("the address is free");
    let (accepting, accepted) = (peer.clone(), handle.clone());
    handle.spawn(async move {
        loop {
            let mut connection = listener.accept().await;
            let peer = accepting.clone();
            accepted.spawn(async move {
                while let Ok(frame) = connection.receiver.recv().await {
                    let message = Message::parse_from_bytes(&frame).expect("frames arrive unchanged");
                    let mut peer = peer.lock();
                    peer.raft.step(message).ok();
                    peer.pump();
                }
            });
        }
    });
    for other in (1..=NODES).filter(|&other| other != id) {
        let (peer, handle_inside) = (peer.clone(), handle.clone());
        handle.spawn(async move {
            loop {
                if let Ok(connection) = handle_inside.net().connect(&address(other), Delivery::Lossy).await {
                    peer.lock().senders[other as usize] = Some(connection.sender);
                    return;
                }
                handle_inside.clock().sleep(Duration::from_millis(10)).await;
            }
        });
    }
    let (ticking, clock) = (peer.clone(), handle.clock());
    handle.spawn(async move {
        let mut interval = clock.interval(Duration::from_millis(100));
        loop {
            interval.tick().await;
            let mut peer = ticking.lock();
            peer.raft.tick();
            peer.pump();
        }
    });
    let mut interval = handle.clock().interval(Duration::from_nanos(1_000_000_000 / writes_per_second));
    loop {
        interval.tick().await;
        let mut peer = peer.lock();
        if peer.raft.raft.state == raft::StateRole::Leader {
            peer.raft.propose(vec![], vec![7; 64]).ok();
            peer.pump();
        }
    }
}

fn run(seed: u64, seconds: u64, recording: bool) -> Trace {
    let world = World::new(Seed::new(seed));
    let world = if recording { world.record() } else { world };
    let outcome = world.run(move |simulation| async move {
        for id in 1..=NODES {
            simulation.process(&format!("node-{id}")).start(move |handle| node(handle, id, 100));
        }
        simulation.sleep(Duration::from_secs(seconds)).await;
        assert!(simulation.processes().iter().all(sim::Process::is_running));
    });
    assert_eq!(outcome.end, End::Finished(()), "{:?}", outcome.trace.last);
    outcome.trace
}

/// The tests below run this test in processes of their own, with arguments in environment
/// variables. Without them, it runs one simulation.
#[test]
#[expect(
    clippy::disallowed_methods,
    clippy::print_stdout,
    reason = "its arguments, its output and its speed are of the real process, outside of the world"
)]
fn run_seeds_of_the_environment() {
    let argument = |name: &str| std::env::var(name).unwrap_or_default();
    sim::entropy::set_seeded(argument("SIM_TEST_LEAKY").is_empty());
    let recording = !argument("SIM_TEST_RECORD").is_empty();
    let seconds = argument("SIM_TEST_SECONDS").parse().unwrap_or(20);
    let seeds = std::env::var("SIM_TEST_SEEDS").unwrap_or_else(|_| "1".into());
    for seed in seeds.split(',').map(|seed| seed.parse().expect("a seed is a number")) {
        let began = std::time::Instant::now();
        let trace = run(seed, seconds, recording);
        assert!(trace.steps > 1000, "the cluster made no progress: {:?}", trace.last);
        let rate = trace.steps as u128 * 1_000_000 / began.elapsed().as_micros();
        println!("\nHASH {seed} {:016x}\nRATE {} steps, {rate} steps a second", trace.hash, trace.steps);
        for line in trace.lines().unwrap_or_default() {
            println!("LINE {line}");
        }
    }
}

fn spawn_child(seeds: &str, settings: &[(&str, &str)]) -> Vec<String> {
    let this = std::env::current_exe().expect("a test can find its program");
    let output = Command::new(this)
        .args(["raft::run_seeds_of_the_environment", "--exact", "--nocapture"])
        .env_clear()
        .env("SIM_TEST_SEEDS", seeds)
        .envs(settings.iter().copied())
        .output()
        .expect("the test program runs again");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8_lossy(&output.stdout).lines().map(String::from).collect()
}

fn tagged(lines: &[String], tag: &str) -> Vec<String> {
    let mut found: Vec<String> = lines.iter().filter_map(|line| line.strip_prefix(tag)).map(String::from).collect();
    if tag == "HASH " {
        found.sort();
        found.dedup();
    }
    found
}

#[test]
fn traces_are_equal_in_any_order_and_in_any_process() {
    let here: Vec<String> = [1, 2].iter().map(|&seed| format!("{seed} {:016x}", run(seed, 20, false).hash)).collect();
    assert_eq!(
        here,
        [2, 1].map(|seed| format!("{seed} {:016x}", run(seed, 20, false).hash)).into_iter().rev().collect::<Vec<_>>()
    );
    assert_eq!(here, tagged(&spawn_child("1,2,1", &[]), "HASH "));
    assert_eq!(here, tagged(&spawn_child("2,1", &[]), "HASH "));
    assert_ne!(here[0][2..], here[1][2..]);
}

#[test]
fn unseeded_random_bytes_change_the_trace() {
    let leaky = [("SIM_TEST_LEAKY", "1"), ("SIM_TEST_RECORD", "1")];
    let leaking = || tagged(&spawn_child("1", &leaky), "LINE ");
    // Each run draws three election timeouts between 10 and 19 ticks. Two runs may draw the same
    // ones, eight runs do not.
    let left = leaking();
    let found = (1..8).find_map(|_| first_difference(&left, &leaking(), 3)).expect("two runs differ");
    assert!(!found.before.is_empty() && found.to_string().contains("the traces differ from line"), "{found}");
    let sound = [("SIM_TEST_RECORD", "1")];
    let [left, right] = [(); 2].map(|()| tagged(&spawn_child("1", &sound), "LINE "));
    assert!(left.len() > 1000);
    assert_eq!(first_difference(&left, &right, 3), None);
}
