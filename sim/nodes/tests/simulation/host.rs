//! Tests calls to the host from inside a simulation, following the rows of the table in the crate documentation of
//! `sim`.

#![expect(clippy::disallowed_methods, clippy::disallowed_types, reason = "these calls are what the tests are about")]

use std::{
    collections::HashMap,
    fs, io,
    net::{TcpListener, UdpSocket},
    panic,
    time::{Duration, Instant, SystemTime},
};

use sim::{Handle, Seed, World, event::Cause};

/// Calls `call` in a process and returns its result, and the calls that the simulation refused.
fn inside<T: Send + 'static>(call: fn() -> T) -> (Result<T, Cause>, Vec<String>) {
    inside_with_seed(1, call)
}

fn inside_with_seed<T: Send + 'static>(seed: u64, call: fn() -> T) -> (Result<T, Cause>, Vec<String>) {
    let outcome = World::new(Seed::new(seed)).run(move |simulation| async move {
        simulation.process("p").run(move |_: Handle| async move { call() }).await
    });
    let refused = outcome.refused_calls.iter().map(ToString::to_string).collect();
    let sim::End::Finished(result) = outcome.end else { panic!("the test returns") };
    (result, refused)
}

fn kind<T>(result: io::Result<T>) -> Option<io::ErrorKind> {
    result.err().map(|error| error.kind())
}

const REFUSED: Result<Option<io::ErrorKind>, Cause> = Ok(Some(io::ErrorKind::PermissionDenied));

/// A call to the host, and the kind of its error.
type Call = fn() -> Option<io::ErrorKind>;

#[test]
fn files_are_refused() {
    let calls: [(&str, Call); 9] = [
        ("open", || kind(fs::read("/etc/hostname"))),
        ("open", || kind(fs::write("/tmp/sim-must-not-write-this", "x"))),
        ("opendir", || kind(fs::read_dir("/"))),
        ("statx", || kind(fs::metadata("/"))),
        ("mkdir", || kind(fs::create_dir("/tmp/sim-must-not-create-this"))),
        ("unlink", || kind(fs::remove_file("/tmp/sim-has-no-such-file"))),
        ("lchown", || kind(std::os::unix::fs::lchown("/tmp/sim-has-no-such-file", None, None))),
        ("chroot", || kind(std::os::unix::fs::chroot("/tmp/sim-has-no-such-file"))),
        ("rename", || kind(fs::rename("/tmp/sim-has-no-such-file", "/tmp/sim-must-not-create-this"))),
    ];
    for (name, call) in calls {
        let (result, refused) = inside(call);
        assert_eq!(result, REFUSED, "{name}");
        assert!(refused[0].starts_with(name) && refused[0].ends_with("use the disk of its `Env`"), "{refused:?}");
    }
    assert!(!fs::exists("/tmp/sim-must-not-write-this").expect("the test itself may look"));
}

#[test]
fn sockets_are_refused() {
    let calls: [Call; 2] = [|| kind(TcpListener::bind("127.0.0.1:0")), || kind(UdpSocket::bind("127.0.0.1:0"))];
    for call in calls {
        let (result, refused) = inside(call);
        assert_eq!(result, REFUSED);
        let advice = "socket() is refused in a simulation: use the network of its `Env`";
        assert!(matches!(&refused[..], [only] if only.starts_with(advice)), "{refused:?}");
    }
}

#[test]
fn threads_are_refused() {
    let (result, refused) = inside(|| drop(std::thread::spawn(|| ())));
    assert!(matches!(result, Err(Cause::Panicked { .. })), "{result:?}");
    let advice = "std::thread::spawn() is refused in a simulation: start tasks with `Env::spawn`";
    assert!(matches!(&refused[..], [only] if only.starts_with(advice)), "{refused:?}");
}

#[test]
fn a_blocking_sleep_is_skipped_and_reported() {
    let before = Instant::now();
    let (result, refused) = inside(|| std::thread::sleep(Duration::from_secs(600)));
    assert_eq!(result, Ok(()));
    assert!(before.elapsed() < Duration::from_secs(60));
    assert!(refused[0].contains("use `Env::sleep`"), "{refused:?}");
}

#[test]
fn std_time_is_simulated_time() {
    // The wall clock of a process begins here.
    let first_second = Duration::from_secs(1_700_000_000)..Duration::from_secs(1_700_000_001);
    let (result, refused) = inside(|| {
        let (system, instant) = (SystemTime::now(), Instant::now());
        (system.duration_since(SystemTime::UNIX_EPOCH).expect("after 1970"), instant.elapsed())
    });
    let (since_1970, elapsed) = result.expect("no panic");
    assert!(first_second.contains(&since_1970) && elapsed < Duration::from_millis(1), "{since_1970:?} {elapsed:?}");
    assert!(refused.is_empty());
}

#[test]
fn tokio_has_no_runtime_in_a_simulation() {
    let calls: [fn(); 3] = [
        || drop(tokio::time::sleep(Duration::from_secs(1))),
        || drop(tokio::spawn(async {})),
        || drop(tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime")),
    ];
    for call in calls {
        let (result, _) = inside(call);
        assert!(matches!(result, Err(Cause::Panicked { .. })), "{result:?}");
    }
}

#[test]
fn random_bytes_and_hash_maps_depend_on_the_seed() {
    fn draw() -> (u64, Vec<u32>) {
        let map: HashMap<u32, ()> = (0..100).map(|key| (key, ())).collect();
        (rand_08(), map.into_keys().collect())
    }
    let [first, second, other] = [1, 1, 2].map(|seed| inside_with_seed(seed, draw).0);
    assert_eq!(first, second);
    assert_ne!(first, other);
}

/// raft-rs has rand 0.8 as a dependency, and draws from `thread_rng` for its election timeouts.
fn rand_08() -> u64 {
    let storage = raft::storage::MemStorage::new_with_conf_state((vec![1, 2, 3], vec![]));
    let config = raft::Config { id: 1, election_tick: 1_000_000, ..raft::Config::default() };
    let logger = slog::Logger::root(slog::Discard, slog::o!());
    let node = raft::RawNode::new(&config, storage, &logger).expect("the configuration is valid");
    node.raft.randomized_election_timeout() as u64
}

#[test]
fn backtraces_work_in_a_simulation() {
    fn named_in_the_backtrace() -> String {
        std::backtrace::Backtrace::force_capture().to_string()
    }
    let (result, refused) = inside(named_in_the_backtrace);
    assert!(result.expect("no panic").contains("named_in_the_backtrace"));
    assert!(refused.is_empty(), "{refused:?}");
}

#[test]
fn other_threads_may_use_the_host_during_a_simulation() {
    let outcome = World::new(Seed::new(1)).run(|_| async {});
    outcome.expect_finished();
    assert!(fs::read("/proc/self/status").is_ok() && TcpListener::bind("127.0.0.1:0").is_ok());
    assert!(panic::catch_unwind(|| std::thread::spawn(|| 7).join().ok()).is_ok_and(|value| value == Some(7)));
}
