//! Runs the system files of this crate with a few seeds, and repeats its findings. The programs must be
//! installed; `.ci/run` does it.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
};

/// Copies all system files to a folder, and runs one of them.
fn run(file: &str, seeds: &str) {
    run_with(file, seeds, "");
}

/// The same, with further lines at the end of the file.
fn run_with(file: &str, seeds: &str, more: &str) {
    let (status, text) = run_scenarios(file, &[], seeds, more);
    assert_eq!(status, Some(0), "{file}:\n{text}");
}

/// The exit status and the output of some scenarios of a file, or of all.
fn run_scenarios(file: &str, scenarios: &[&str], seeds: &str, more: &str) -> (Option<i32>, String) {
    let folder = tempfile::tempdir().expect("a folder can be made");
    let systems = Path::new(env!("CARGO_MANIFEST_DIR")).join("systems");
    for entry in fs::read_dir(systems).expect("the crate has system files") {
        let path = entry.expect("the folder can be read").path();
        if path.is_dir() {
            continue;
        }
        fs::copy(&path, folder.path().join(path.file_name().expect("a file has a name")))
            .expect("the folder is writable");
    }
    let path = folder.path().join(file);
    fs::write(&path, fs::read_to_string(&path).expect("the file exists") + more).expect("the folder is writable");
    if let Some(program) = production_program() {
        fs::copy(program, folder.path().join("reenact-node")).expect("the folder is writable");
    }
    let mut command = Command::new(env!("CARGO_BIN_EXE_installed"));
    let output =
        command.args(["run", file]).args(scenarios).args(["--seeds", seeds]).current_dir(folder.path()).output();
    let output = output.expect("the program starts");
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    (output.status.code(), text)
}

/// Runs seed 1 of some scenarios, and then of one that may meet a further known failure.
fn run_apart(file: &str, (others, known): (&[&str], &str), (scenario, also_known): (&str, &str)) {
    for (scenarios, known) in [(others, known.to_owned()), (&[others[0], scenario], format!("{known}{also_known}"))] {
        let (status, text) = run_scenarios(file, scenarios, "1..1", &format!("known = [{known}]\n"));
        assert_eq!(status, Some(0), "{file}:\n{text}");
    }
}

/// Repeats a finding, which must fail as `FINDINGS.md` says.
fn finds(file: &str, failure: &str) {
    let (status, text) = replay(file, &["--log", "info"]);
    assert_eq!(status, Some(1), "{file} passes, or does not run:\n{text}");
    assert!(text.contains(failure), "{file} fails in another way:\n{text}");
}

/// The exit status and the output of `replay` with a plan of a finding.
fn replay(file: &str, options: &[&str]) -> (Option<i32>, String) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_installed"));
    command.args(["replay", &format!("scenarios/installed/findings/{file}")]).args(options).current_dir(repository());
    let output = command.output().expect("the program starts");
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).replace("\n  | ", " ");
    (output.status.code(), text)
}

fn repository() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().nth(2).expect("the crate is in `scenarios`")
}

/// The store as it runs in production, after `cargo check-all check --only production`.
fn production_program() -> Option<PathBuf> {
    Some(repository().join("target/production/release/reenact-node")).filter(|program| program.is_file())
}

#[test]
fn redis_keeps_what_it_has_confirmed() {
    run("redis.toml", "1..1");
}

#[test]
fn a_cluster_of_redis_moves_its_slots() {
    // A failover during the move hides keys; see FINDINGS.md.
    let others = ["rewrite-log", "add-and-forget", "failover", "faults"];
    run_apart("redis-cluster.toml", (&others, ""), ("reshard", "'acknowledged/lost-write'"));
}

#[test]
fn sentinels_replace_a_lost_primary() {
    run("redis-sentinel.toml", "1..3");
}

#[test]
fn memcached_is_linearizable() {
    run("memcached.toml", "1..4");
}

#[test]
fn nginx_returns_whole_pages() {
    run("nginx.toml", "1..4");
}

#[test]
fn etcd_is_linearizable() {
    // Debian's release has these bugs; see FINDINGS.md.
    run_with("etcd.toml", "1..1", "[run]\nknown = ['log/goes-back', 'lease/ends-early']\n");
}

#[test]
fn nats_fails_only_as_its_findings_say() {
    // The version of Python decides with which seeds copies differ. The command fails unless some run passes.
    let others = (&["step-down", "replace-member", "faults"][..], "'acknowledged/lost-write', 'machines-agree', ");
    run_apart("nats.toml", others, ("scale", "'does not lead'"));
}

#[test]
fn postgres_and_its_standby_agree() {
    run("postgres.toml", "1..1");
}

#[test]
fn the_transactions_of_postgres_are_serializable() {
    run("postgres-transactions.toml", "1..1");
}

#[test]
fn the_production_program_keeps_what_it_has_confirmed() {
    assert!(production_program().is_some(), "build it first: `cargo check-all check --only production`");
    run("store.toml", "1..1");
}

#[test]
fn nats_still_loses_confirmed_messages() {
    finds("nats-loses-confirmed-messages.toml", "stream not found");
}

#[test]
fn copies_of_a_nats_stream_still_differ() {
    // The race needs the right times, and another version of Python has others. Then another seed meets it.
    let file = "nats-copies-differ.toml";
    let (mut status, mut text) = replay(file, &[]);
    if status == Some(0) {
        (status, text) = replay(file, &["--seeds", "1..60", "--fail-fast"]);
    }
    assert_eq!(status, Some(1), "no seed fails, or {file} does not run:\n{text}");
    let failures = ["all machines return the same", "writes and removals that were confirmed are still there"];
    assert!(failures.iter().any(|failure| text.contains(failure)), "{file} fails in another way:\n{text}");
}

#[test]
fn nats_still_keeps_dead_routes() {
    finds("nats-keeps-dead-routes.toml", "JetStream system temporarily unavailable");
}

#[test]
fn zookeeper_still_never_starts_again() {
    finds("zookeeper-never-starts-again.toml", "No snapshot found, but there are log entries");
}

#[test]
fn a_kill_still_leaves_zookeeper_an_empty_log() {
    finds("zookeeper-empty-log.toml", "FileHeader.deserialize");
}

#[test]
fn a_rejected_snapshot_still_removes_a_node_of_zookeeper() {
    let script = repository().join("scenarios/installed/findings/zookeeper-rejected-snapshot.py");
    for (arguments, result) in [(&[][..], "the node is lost"), (&["unreadable"], "the node exists")] {
        let output = Command::new("/usr/bin/python3").arg(&script).args(arguments).output().expect("Python starts");
        assert!(String::from_utf8_lossy(&output.stdout).contains(result), "{output:?}");
    }
}

#[test]
fn a_power_loss_still_tears_the_first_file_of_etcd() {
    finds("etcd-torn-first-file.toml", "panic: invalid page type");
}

#[test]
fn a_power_loss_still_tears_the_file_of_redis_cluster() {
    finds("redis-torn-cluster-file.toml", "corrupted cluster config file");
}

#[test]
fn a_follower_of_zookeeper_still_stays_out() {
    finds("zookeeper-stays-out.toml", "ZooKeeperServer not running");
}

#[test]
fn a_follower_of_etcd_still_cannot_promote() {
    finds("etcd-promotes-in-a-loop.toml", "auth: user name is empty");
}

#[test]
fn redis_still_never_starts_again() {
    finds("redis-never-starts-again.toml", "Bad file format reading the append only file");
}
