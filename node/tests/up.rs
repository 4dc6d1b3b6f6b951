//! Tests of `reenact-node up`: a real cluster survives the kill of any member.
//!
//! The tests keep the facts of the clusters in `tmp/*.jsonl` of the target directory, so that
//! `reenact check` can check them. A build with failpoints refuses to serve, so it does not have
//! these tests. `ci/jobs/builds` runs them.

#![cfg(not(feature = "points"))]

use std::{
    io::{BufRead, BufReader, Read, Write},
    net::{TcpListener, TcpStream},
    process::{Child, ChildStdout, Command, Output, Stdio},
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    thread::JoinHandle,
    time::Duration,
};

use node::{
    client::{Client, Options},
    env::real,
    wire::kv::ReadBy,
};

const PROGRAM: &str = env!("CARGO_BIN_EXE_reenact-node");

const FACTS: &str = concat!(env!("CARGO_TARGET_TMPDIR"), "/real-cluster.jsonl");

const STORM_FACTS: &str = concat!(env!("CARGO_TARGET_TMPDIR"), "/real-storm.jsonl");

/// The number of times that the test kills each member.
const KILLS: usize = 20;

const MEMBERS: [&str; 4] = ["placement", "store-1", "store-2", "store-3"];

/// A running `reenact-node up`.
struct Cluster {
    up: Child,
    output: BufReader<ChildStdout>,
    port: u16,
    pd: String,
    metrics_port: u16,
    _dir: tempfile::TempDir,
}

impl Cluster {
    /// Starts a new cluster. Clusters that run at the same time need different numbers.
    fn start(number: u16, facts: &str) -> Cluster {
        Cluster::start_in(tempfile::tempdir().expect("a temporary directory"), number, facts)
    }

    /// Starts a cluster with the data in this folder, if there is any.
    fn start_in(dir: tempfile::TempDir, number: u16, facts: &str) -> Cluster {
        remove_facts(facts);
        // Other test processes use other ports. All are below 32,768, from which Linux takes the ports of clients.
        let port = 21_000 + (std::process::id() % 360) as u16 * 32 + number * 8;
        let metrics_port = port + 4;
        let mut up = Command::new(PROGRAM)
            .args(["up", "--port", &port.to_string(), "--metrics-port", &metrics_port.to_string()])
            .args(["--restart-pause-ms", "100", "--facts", facts, "--data"])
            .arg(dir.path().join("data"))
            .stdout(Stdio::piped())
            .stderr(Stdio::null())
            .spawn()
            .expect("the program starts");
        let output = BufReader::new(up.stdout.take().expect("a pipe"));
        Cluster { up, output, port, pd: format!("127.0.0.1:{port}"), metrics_port, _dir: dir }
    }

    /// Returns the process id of the member that `up` starts next under this name.
    fn process(&mut self, name: &str) -> String {
        let mut line = String::new();
        loop {
            line.clear();
            assert_ne!(self.output.read_line(&mut line).expect("a line of text"), 0, "`up` exited");
            if let Some(id) = line.trim().strip_prefix(name).and_then(|rest| rest.strip_prefix(" is process ")) {
                return id.to_owned();
            }
        }
    }

    fn run(&self, command: &str, arguments: &[&str]) -> Output {
        let run = Command::new(PROGRAM).arg(command).args(["--pd", &self.pd]).args(arguments).output();
        run.expect("the program starts")
    }

    /// Waits until every region has this many replicas.
    #[expect(clippy::disallowed_methods, reason = "looks at real processes, in real time")]
    fn wait_for_replicas(&self, replicas: usize) {
        for _ in 0..300 {
            let status = self.ask("status", &[]);
            let peers = status.lines().filter_map(|line| line.split_once("  peers "));
            let counts: Vec<_> = peers.map(|(_, peers)| peers.split(", ").count()).collect();
            if !counts.is_empty() && counts.iter().all(|&count| count == replicas) {
                return;
            }
            std::thread::sleep(Duration::from_millis(100));
        }
        panic!("the regions do not have {replicas} replicas after 30 s: {}", self.ask("status", &[]));
    }

    /// Reads the metrics of a member. Member 0 is the placement driver.
    fn metrics(&self, member: u16) -> String {
        let mut stream =
            TcpStream::connect(("127.0.0.1", self.metrics_port + member)).expect("the metrics server listens");
        let asked = stream.write_all(b"GET /metrics HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n");
        asked.expect("a sent request");
        let mut answer = String::new();
        stream.read_to_string(&mut answer).expect("an answer in text");
        assert!(answer.starts_with("HTTP/1.1 200"), "{answer}");
        answer
    }

    /// Waits until a member has a metric of this name. The member may have just started.
    #[expect(clippy::disallowed_methods, reason = "looks at real processes, in real time")]
    fn wait_for_metric(&self, member: u16, name: &str) {
        for _ in 0..300 {
            if self.metrics(member).lines().any(|line| line.starts_with(name)) {
                return;
            }
            std::thread::sleep(Duration::from_millis(100));
        }
        panic!("there is no metric `{name}` after 30 s: {}", self.metrics(member));
    }

    /// Stops all members and waits for their exit, so that their facts are complete.
    fn stop(mut self) {
        let asked = Command::new("kill").arg(self.up.id().to_string()).status();
        assert!(asked.expect("the command `kill`").success());
        assert!(self.up.wait().expect("a child process").success());
    }

    fn ask(&self, command: &str, arguments: &[&str]) -> String {
        let output = self.run(command, arguments);
        let error = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success(), "{command} {arguments:?}: {error}");
        String::from_utf8_lossy(&output.stdout).trim().to_owned()
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        // The members stop too, because their standard input is closed.
        let _ = self.up.kill();
        let _ = self.up.wait();
    }
}

fn kill_9(process: &str) {
    assert!(Command::new("kill").args(["-9", process]).status().expect("the command `kill`").success());
}

#[test]
fn the_version_says_that_the_program_has_no_failpoints() {
    let version = Command::new(PROGRAM).arg("--version").output().expect("the program starts");
    assert!(String::from_utf8_lossy(&version.stdout).contains("points: absent"), "{version:?}");
}

#[test]
fn a_log_without_a_terminal_has_no_colours() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let mut pd = Command::new(PROGRAM)
        .args(["pd", "--while-stdin", "--address", "127.0.0.1:0", "--data"])
        .arg(dir.path())
        .env_remove("NO_COLOR")
        .stdin(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("the program starts");
    let mut line = String::new();
    BufReader::new(pd.stderr.take().expect("a pipe")).read_line(&mut line).expect("a line of text");
    drop(pd.stdin.take());
    assert!(pd.wait().expect("a child process").success());
    assert!(line.contains("the placement driver is running") && !line.contains('\x1b'), "{line:?}");
}

#[test]
fn data_and_store_ids_survive_the_kill_of_each_member() {
    let mut cluster = Cluster::start(0, FACTS);
    let members = MEMBERS.map(|name| (name, cluster.process(name)));
    cluster.ask("put", &["before", "all"]);
    cluster.wait_for_replicas(3);
    for (name, process) in members {
        cluster.ask("put", &[name, "here"]);
        kill_9(&process);
        cluster.process(name);
        assert_eq!(cluster.ask("get", &[name]), "here", "after the kill of {name}");
    }
    assert_eq!(cluster.ask("get", &["before"]), "all");
    let status = cluster.ask("status", &[]);
    for number in 1..=3 {
        let store = format!("store {number}  127.0.0.1:{}  ", cluster.port + number);
        assert!(status.contains(&store), "store-{number} has another id: {status}");
    }
    cluster.ask("del", &["before"]);
    assert_eq!(cluster.run("get", &["before"]).status.code(), Some(1), "the key is deleted");
    assert_eq!(cluster.ask("scan", &["store", "storf"]), "store-1\there\nstore-2\there\nstore-3\there");
    cluster.wait_for_metric(1, "reenact_raft_role_changes_total{role=");
    cluster.stop();
}

/// `up` ends by itself with an error that contains these words.
fn assert_up_fails(arguments: &[&str], words: &[&str]) {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let up = Command::new(PROGRAM)
        .args(["up", "--restart-pause-ms", "10", "--data"])
        .arg(dir.path().join("data"))
        .args(arguments)
        .output()
        .expect("the program starts");
    let errors = String::from_utf8_lossy(&up.stderr).into_owned();
    assert_eq!(up.status.code(), Some(1), "{errors}");
    for word in words {
        assert!(errors.contains(word), "`{word}` is missing in:\n{errors}");
    }
}

#[test]
fn up_gives_up_if_a_member_always_fails() {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let port = listener.local_addr().expect("the address of a listener").port().to_string();
    assert_up_fails(
        &["--port", &port, "--stores", "1"],
        &["placement failed 5 times in a row", "see its errors above"],
    );
}

#[test]
#[expect(clippy::disallowed_methods, reason = "a real file, which the program under test reads")]
fn a_file_that_cannot_hold_the_facts_is_refused_at_once() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let path = dir.path().join("facts.jsonl");
    let facts = path.to_str().expect("the path is text");
    for (text, problem) in [
        ("dear all\n", "line 1 is not the header of an event file"),
        (
            "{\"reenact_events\":2,\"nodes\":[\"placement\"]}\n",
            "line 1: the header does not name the process `store-1`",
        ),
    ] {
        std::fs::write(&path, text).expect("the folder is writable");
        assert_up_fails(&["--facts", facts], &[facts, "name another file with --facts", problem]);
        assert_eq!(std::fs::read_to_string(&path).expect("the file exists"), text);
    }
}

/// `tests/released/README.md` says which version wrote the data.
#[test]
fn the_data_of_an_earlier_version_is_served() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let released = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/released/.");
    assert!(Command::new("cp").args(["-r", released]).arg(dir.path()).status().expect("the command `cp`").success());
    let facts = dir.path().join("facts.jsonl").to_string_lossy().into_owned();
    let cluster = Cluster::start_in(dir, 2, &facts);
    assert_eq!(cluster.ask("scan", &[]), "key-1\tone\nkey-3\tthree");
    cluster.ask("put", &["key-2", "two"]);
    assert_eq!(cluster.ask("get", &["key-2"]), "two");
    cluster.stop();
}

#[test]
fn the_data_of_each_release_is_served_whole() {
    let long = |number: usize| format!("key{number:03}\tvalue-{number}-{}", "x".repeat(20 * number));
    let short = |number: usize| format!("key{number}\tvalue-{number}");
    for (release, keys, row) in [("18c80a2", 200, &long as &dyn Fn(usize) -> String), ("605ba12", 40, &short)] {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let archive = format!("{}/tests/released/{release}.tar.xz", env!("CARGO_MANIFEST_DIR"));
        let unpacked = Command::new("tar").args(["xJf", &archive]).current_dir(dir.path()).status();
        assert!(unpacked.expect("the command `tar`").success());
        let facts = dir.path().join("facts.jsonl").to_string_lossy().into_owned();
        let cluster = Cluster::start_in(dir, 3, &facts);
        let mut rows: Vec<String> = (1..=keys).filter(|number| *number != 7).map(row).collect();
        rows.sort();
        assert_eq!(cluster.ask("scan", &["--limit", "1000"]), rows.join("\n"), "{release}");
        cluster.stop();
    }
}

/// Writes one key after another until it is stopped. It never repeats a write.
struct Writer {
    acknowledged: Arc<AtomicU64>,
    stop: Arc<AtomicBool>,
    thread: JoinHandle<Vec<u64>>,
}

impl Writer {
    #[expect(clippy::disallowed_methods, reason = "a real client beside real processes")]
    fn start(pd: String) -> Writer {
        let (acknowledged, stop) = (Arc::new(AtomicU64::new(0)), Arc::new(AtomicBool::new(false)));
        let (count, stopped) = (Arc::clone(&acknowledged), Arc::clone(&stop));
        let thread = std::thread::spawn(move || {
            runtime().block_on(async {
                let client = client(&pd);
                let mut kept = Vec::new();
                let mut number = 0;
                while !stopped.load(Ordering::Relaxed) {
                    number += 1;
                    // A failed write may still have been applied, so the test ignores it.
                    if client.put(storm_key(number).into(), number.to_string().into()).await.is_ok() {
                        kept.push(number);
                        count.fetch_add(1, Ordering::Relaxed);
                    }
                }
                kept
            })
        });
        Writer { acknowledged, stop, thread }
    }

    /// Waits for another acknowledged write.
    #[expect(clippy::disallowed_methods, reason = "looks at real processes, in real time")]
    fn wait_for_write(&self) {
        let before = self.acknowledged.load(Ordering::Relaxed);
        for _ in 0..6_000 {
            if self.acknowledged.load(Ordering::Relaxed) > before {
                return;
            }
            std::thread::sleep(Duration::from_millis(10));
        }
        panic!("no write succeeded within a minute");
    }

    fn end(self) -> Vec<u64> {
        self.stop.store(true, Ordering::Relaxed);
        self.thread.join().expect("the writer does not panic")
    }
}

fn runtime() -> tokio::runtime::Runtime {
    tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime")
}

fn client(pd: &str) -> Client {
    // A client has no files. It never writes to this directory.
    let env = real::env(&std::env::temp_dir(), None).expect("an environment");
    Client::new(&env, pd, Options::default())
}

fn storm_key(number: u64) -> String {
    format!("storm-{number:08}")
}

#[test]
fn acknowledged_writes_survive_repeated_kills() {
    let mut cluster = Cluster::start(1, STORM_FACTS);
    let mut members = MEMBERS.map(|name| (name, cluster.process(name)));
    cluster.ask("put", &["before", "all"]);
    cluster.wait_for_replicas(3);
    let writer = Writer::start(cluster.pd.clone());
    for _ in 0..KILLS {
        for (name, process) in &mut members {
            writer.wait_for_write();
            kill_9(process);
            *process = cluster.process(name);
        }
    }
    writer.wait_for_write();
    let kept = writer.end();
    let lost = runtime().block_on(async {
        let client = client(&cluster.pd);
        let mut lost = Vec::new();
        for &number in &kept {
            let found = client.get(storm_key(number).into(), ReadBy::Lease).await.expect("the cluster serves");
            if found.value.as_deref() != Some(number.to_string().as_bytes()) {
                lost.push(number);
            }
        }
        lost
    });
    assert!(kept.len() > KILLS * MEMBERS.len(), "{}", kept.len());
    assert_eq!(lost, [0; 0], "lost some of {} acknowledged writes", kept.len());
    cluster.stop();
}

/// Facts of an earlier run belong to another cluster.
#[expect(clippy::disallowed_methods, reason = "a real file, which the programs under test write")]
fn remove_facts(path: &str) {
    match std::fs::remove_file(path) {
        Err(error) if error.kind() != std::io::ErrorKind::NotFound => panic!("cannot remove {path}: {error}"),
        _ => {}
    }
}
