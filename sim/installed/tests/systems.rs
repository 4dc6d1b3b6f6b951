//! Runs this crate's system files with a few seeds, and replays its findings. The servers must be installed;
//! `ci/install-packages` installs them.
//!
//! A system with known bugs runs in its configurations from `systems/safe`, so that its main checks stay enabled. A
//! deliberately broken server must fail in the same configuration. CI runs one configuration per server, and the
//! finding that the README shows. The nightly workflow runs the rest.

#[path = "programs/tested.rs"]
mod tested;

use std::{
    fs,
    path::{Path, PathBuf},
    process::{Command, Output},
};

use tempfile::TempDir;

fn repository() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().nth(2).expect("the crate is in `sim`")
}

/// The directory with the system files and the findings.
fn scenarios() -> PathBuf {
    repository().join("scenarios/installed")
}

/// The files of a directory in [`scenarios`], without its subdirectories.
fn files_of(directory: &str) -> Vec<PathBuf> {
    let entries = fs::read_dir(scenarios().join(directory)).expect("the directory exists");
    entries.map(|entry| entry.expect("the directory can be read").path()).filter(|path| path.is_file()).collect()
}

/// Demands an exit status and some texts in the output.
#[track_caller]
fn expect(command: &mut Command, status: i32, texts: &[&str]) {
    expect_output(command.output().expect("the program starts"), &format!("{command:?}"), status, texts);
}

#[track_caller]
fn expect_output(output: Output, source: &str, status: i32, texts: &[&str]) {
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    let missing: Vec<_> = texts.iter().filter(|wanted| !text.contains(**wanted)).collect();
    assert!(
        output.status.code() == Some(status) && missing.is_empty(),
        "wanted status {status} and {missing:?} from {source}, but got {}:\n{text}",
        output.status
    );
}

/// A system file in a copy of the directory `systems`.
struct System {
    directory: TempDir,
    file: String,
}

impl System {
    fn new(file: &str) -> Self {
        let directory = tempfile::tempdir().expect("a directory can be made");
        for path in files_of("systems") {
            let copy = directory.path().join(path.file_name().expect("a file has a name"));
            fs::copy(path, copy).expect("the directory is writable");
        }
        Self { directory, file: file.to_owned() }
    }

    /// A system in a configuration of `systems/safe`, such as `etcd.snapshots`.
    fn safe(configuration: &str) -> Self {
        let name = configuration.split('.').next().expect("`split` returns a first part");
        let system = Self::new(&format!("{name}.toml"));
        system.apply(&scenarios().join(format!("systems/safe/{configuration}.toml")));
        system
    }

    /// Applies a further configuration.
    fn with(self, configuration: &str) -> Self {
        let file = self.path("changes.toml");
        fs::write(&file, configuration).expect("the directory is writable");
        self.apply(&file);
        self
    }

    /// Each recording run costs as much as a run, and each admin table needs one.
    fn without_recordings(self) -> Self {
        self.with("run.without = ['aimed-faults']")
    }

    fn apply(&self, configuration: &Path) {
        let mut apply = Command::new(scenarios().join("systems/safe/apply.py"));
        expect(apply.arg(self.path(&self.file)).arg(configuration), 0, &[]);
    }

    fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    /// The command `run`. The arguments are scenarios and flags, with spaces between them.
    fn run(&self, arguments: &str) -> Command {
        let mut command = tested::command();
        command.args(["run", "-v", &self.file]).args(arguments.split(' ')).current_dir(self.directory.path());
        command.env("REENACT_CACHE", self.path("target/cache")).env("REENACT_SKIP_EXPLANATIONS", "1");
        command
    }

    #[track_caller]
    fn passes(&self, arguments: &str) {
        expect(&mut self.run(arguments), 0, &[]);
    }

    /// The runs pass, and the main checks have compared data.
    #[track_caller]
    fn keeps_writes(&self, arguments: &str) {
        expect(&mut self.run(arguments), 0, &["`acknowledged` checked", "`machines-agree` checked"]);
    }

    #[track_caller]
    fn loses_a_write(&self, arguments: &str) {
        expect(self.run(arguments).args(["--fail-fast", "--jobs", "1"]), 1, &["fingerprint: acknowledged/lost-write"]);
    }

    /// A plan with these steps fails, and its output has the text.
    #[track_caller]
    fn fails_after(&self, steps: &[&str], text: &str) {
        self.replays(steps, 1, text);
    }

    /// A plan with these steps gives this status, and its output has the text.
    #[track_caller]
    fn replays(&self, steps: &[&str], status: i32, text: &str) {
        let system = fs::read_to_string(self.path(&self.file)).expect("the system file exists");
        let head = "reenact = 1\nscenario = 'hand-written'\nseed = '1'\nknobs = { time = '3s', settled = true }";
        let plan = format!("{head}\nsystem = '''{system}'''\nsteps = [{}]\n", steps.join(", "));
        fs::write(self.path("plan.toml"), plan).expect("the directory is writable");
        let mut replay = tested::command();
        replay.env("REENACT_CACHE", self.path("target/cache"));
        expect(replay.args(["replay", "--bisect", "plan.toml"]).current_dir(self.directory.path()), status, &[text]);
    }
}

#[test]
fn no_built_in_file_accepts_a_failure() {
    for file in files_of("systems").into_iter().filter(|file| file.extension().is_some_and(|it| it == "toml")) {
        let text = fs::read_to_string(&file).expect("the file is text");
        let Some((_, list)) = text.split_once("\nknown = ") else { continue };
        let mut entries = list.lines().skip(1).take_while(|line| *line != "]");
        let is_hint = |entry: &str| entry.starts_with("  { resembles = ") && !entry.contains(" failure = ");
        assert!(list.starts_with("[\n") && entries.all(is_hint), "{}: use only `resembles`", file.display());
    }
}

#[test]
fn no_known_failure_switches_off_a_check() {
    // An entry without a cause names a checker or one of its rules.
    const CHECKS: [&str; 9] =
        ["acknowledged", "lost-", "-agree", "copies-differ", "log/", "lease/", "invariants/", "no-alarms", "\"*\""];
    for file in files_of("systems/safe") {
        let text = fs::read_to_string(&file).expect("the file is text");
        let entries = text.split("\nknown = [").skip(1).map(|rest| rest.split("]\n").next().unwrap_or(rest));
        for line in entries.flat_map(str::lines) {
            // An aimed fault is a cause.
            let has_aimed_fault = |entry: &&str| entry.contains(" when caused by ") && entry.contains(" at ");
            let entries: String = line.split_inclusive('"').filter(|entry| !has_aimed_fault(entry)).collect();
            assert!(!CHECKS.iter().any(|check| entries.contains(check)), "{}: name a cause: {entries}", file.display());
        }
    }
}

#[test]
#[ignore = "slow: it needs servers"]
fn redis_keeps_acknowledged_writes() {
    System::safe("redis").without_recordings().keeps_writes("faults --seed 1");
}

#[test]
#[ignore = "night: it searches each scenario"]
fn redis_keeps_acknowledged_writes_through_its_procedures() {
    System::safe("redis").keeps_writes("--seed 1");
}

#[test]
#[ignore = "slow: it needs servers"]
fn redis_without_syncs_loses_a_write() {
    let broken = System::safe("redis").with("node.redis.count = 1\nnode.redis.command = '$ORIGINAL --appendfsync no'");
    broken.with("remove = ['workload.log']").without_recordings().loses_a_write("faults --seeds 1..8");
}

#[test]
#[ignore = "slow: it needs servers"]
fn random_commands_pass_on_redis_and_a_changed_log_fails() {
    let sound = System::new("redis-commands.toml").with("node.redis.count = 2\nchoices.PREAMBLE = 'no'");
    let operations = r#"['HSET h a 1 b @900*x', 'LUA ; SADD s 70000 ; PEXPIREAT s @ms+90000', 'XADD x 1-1 f \x00']"#;
    let apply = format!("{{ at = '0s', do = 'apply', operations = {operations} }}");
    let steps =
        [&apply, "{ after = 1, do = 'admin', name = 'failover' }", "{ after = 2, do = 'kill', node = 'redis-2' }"];
    sound.replays(&steps, 0, "`survives` checked");
    let broken = sound.with("node.redis.command = 'sed -i s/^70000/70001/ appendonlydir/*.incr.aof; $ORIGINAL'");
    broken.replays(&[&apply, "{ after = 1, do = 'kill', node = 'redis-1' }"], 1, "survives/changed/data: set");
}

#[test]
#[ignore = "slow: it needs servers"]
fn the_generator_learns_from_redis_and_its_commands_change_the_state() {
    let system =
        System::new("redis-commands.toml").with("node.redis.count = 1\nrun.known = 'survives/*/data: stream*'");
    expect(&mut system.run("rewrite-log --seed 1"), 0, &["`survives` checked"]);
}

#[test]
#[ignore = "slow: it needs servers"]
fn random_requests_pass_on_etcd_and_a_lost_role_fails() {
    let sound = System::new("etcd-requests.toml").with("node.etcd.count = 1\nchoices.AUTH = 'off'");
    expect(&mut sound.run("defragment --seed 1"), 0, &["`survives` checked"]);
    let broken = sound.with("node.etcd.command = 'rm -rf data; $ORIGINAL'");
    let apply = r#"{ at = '0s', do = 'apply', operations = ['auth/role/add {"name": "r"}'] }"#;
    broken.replays(&[apply, "{ after = 1, do = 'restart', node = 'etcd-1' }"], 1, "survives/lost/data: role");
}

#[test]
#[ignore = "night: it searches a further configuration"]
fn a_cluster_of_redis_keeps_writes_through_failovers() {
    System::safe("redis-cluster").keeps_writes("--seed 1");
}

#[test]
#[ignore = "night: it searches a further configuration"]
fn a_cluster_of_redis_without_a_log_loses_a_write() {
    let broken = System::safe("redis-cluster").with("node.redis.command = '$ORIGINAL --appendonly no'");
    broken.without_recordings().loses_a_write("faults --seeds 1..8");
}

#[test]
#[ignore = "night: it searches a further configuration"]
fn a_cluster_of_redis_keeps_writes_while_slots_move() {
    System::safe("redis-cluster.reshard").keeps_writes("reshard --seeds 1..3");
}

#[test]
#[ignore = "night: it searches a further configuration"]
fn a_move_that_drops_keys_loses_a_write() {
    let broken = System::safe("redis-cluster.reshard").without_recordings();
    let client = fs::read_to_string(broken.path("cluster.py")).expect("the client exists");
    let dropping = client.replace("MIGRATE {target['host']} 6379", "DEL").replace(" 0 {PATIENCE * 1000 // 2}", "");
    fs::write(broken.path("cluster.py"), dropping).expect("the directory is writable");
    broken.loses_a_write("reshard --seeds 1..4");
}

#[test]
#[ignore = "night: it searches a further configuration"]
fn sentinels_replace_a_lost_primary() {
    System::new("redis-sentinel.toml").passes("--seeds 1..2");
}

#[test]
#[ignore = "slow: it needs servers"]
fn memcached_is_linearizable() {
    System::new("memcached.toml").passes("--seeds 1..4");
}

#[test]
#[ignore = "slow: it needs servers"]
fn nginx_returns_whole_pages() {
    System::new("nginx.toml").passes("--seed 1");
}

#[test]
#[ignore = "slow: it needs servers"]
fn etcd_keeps_all_its_guarantees_without_snapshots() {
    System::safe("etcd").without_recordings().keeps_writes("faults --seed 1");
}

#[test]
#[ignore = "night: it searches each scenario"]
fn etcd_keeps_all_its_guarantees_through_its_procedures() {
    System::safe("etcd").without_recordings().keeps_writes("--seed 1");
}

#[test]
#[ignore = "night: it searches a further configuration"]
fn etcd_is_linearizable_with_snapshots_and_compactions() {
    System::safe("etcd.snapshots").with("node.etcd.count = 3").keeps_writes("compact --seed 1");
}

#[test]
#[ignore = "slow: it needs servers"]
fn etcd_that_forgets_its_data_loses_a_write() {
    let broken =
        System::safe("etcd.snapshots").with("node.etcd.count = 1\nnode.etcd.command = 'rm -rf data; $ORIGINAL'");
    // After a restore or with a learner, another checker would notice the loss first.
    let broken = broken.with("remove = ['admin.restore', 'admin.add-learner', 'admin.add-and-remove', 'node.learner']");
    let broken = broken.with("choices.AUTH = 'off'\nrun.faults = ['kill']").without_recordings();
    broken.loses_a_write("faults --seed 1");
}

#[test]
#[ignore = "night: it searches a further configuration"]
fn etcd_that_discards_a_torn_log_loses_a_write() {
    let command = "node.etcd.command = 'if grep -qs torn data/member/wal/*.wal; then rm -rf data; fi; $ORIGINAL'";
    let broken = System::safe("etcd.snapshots").with(&format!("node.etcd.count = 1\n{command}"));
    let broken = broken.with("choices.AUTH = 'off'\nrun.faults = ['slow-link']").without_recordings();
    broken.loses_a_write("repair-log --seeds 1..4");
}

/// Writes the image of `etcd.yaml` into the current directory, with the script `$0`.
const SAVE_IMAGE: &str = r#"
set -e
mkdir -p root/etc root/var/lib/etcd
echo etcd:x:999:999::/var/lib/etcd: > root/etc/passwd
sh "$0" debian-etcd 999 /usr/bin/etcd /usr/bin/etcdctl
"#;

#[test]
#[ignore = "slow: it needs servers"]
fn the_compose_file_of_etcd_is_linearizable() {
    let (system, image) = (System::new("etcd.yaml"), tempfile::tempdir().expect("a directory can be made"));
    let script = repository().join("sim/installed/tests/programs/save-image.sh");
    expect(Command::new("sh").args(["-c", SAVE_IMAGE]).arg(script).current_dir(image.path()), 0, &[]);
    let mut run = system.run("--seed 1");
    run.env("REENACT_IMAGES", image.path());
    expect(&mut run, 0, &["`acknowledged` checked", "`linearizable` checked"]);
}

#[test]
#[ignore = "slow: it needs servers"]
fn nats_keeps_writes_through_kills() {
    let system = System::safe("nats.single").without_recordings();
    expect(&mut system.run("faults --seed 1"), 0, &["`acknowledged` checked"]);
}

#[test]
#[ignore = "night: it searches each scenario"]
fn nats_keeps_writes_through_its_procedures() {
    expect(&mut System::safe("nats.single").run("--seed 1"), 0, &["`acknowledged` checked"]);
}

#[test]
#[ignore = "slow: it needs servers"]
fn nats_replicas_agree_after_leader_changes() {
    System::safe("nats").without_recordings().keeps_writes("step-down --seed 1");
}

#[test]
#[ignore = "slow: it needs servers"]
fn nats_that_forgets_its_messages_loses_a_write() {
    let broken =
        System::safe("nats.single").with("node.nats.command = 'rm -rf data/jetstream/*/streams/S/msgs; $ORIGINAL'");
    broken.with("remove = ['workload.log']").without_recordings().loses_a_write("faults --seeds 1..8");
}

#[test]
#[ignore = "slow: it needs servers"]
fn nats_must_keep_the_stream_of_an_interrupted_command() {
    let broken = System::safe("nats.single").with("run.recovery = '10s'");
    let broken = broken.with("node.nats.command = 'rm -rf data/jetstream/*/streams/T*/msgs; $ORIGINAL'");
    let steps = [
        "{ at = '1s', do = 'admin', name = 'mirror' }",
        "{ on = { fact = 'file-created', path = '*/streams/MT*' }, within = '2s', do = 'kill', node = 'same' }",
    ];
    broken.fails_after(&steps, "objection/streams: OSError: a stream has the wrong messages");
}

#[test]
#[ignore = "slow: it needs servers"]
fn zookeeper_keeps_writes_without_power_losses() {
    System::safe("zookeeper").without_recordings().keeps_writes("faults --seed 1");
}

#[test]
#[ignore = "slow: it needs servers"]
fn postgres_and_its_standby_agree() {
    System::safe("postgres").without_recordings().keeps_writes("faults --seed 1");
}

#[test]
#[ignore = "night: it searches each scenario"]
fn postgres_and_its_standby_agree_after_each_procedure() {
    System::safe("postgres").without_recordings().keeps_writes("--seed 1");
}

#[test]
#[ignore = "night: it searches a further configuration"]
fn a_synchronous_standby_of_postgres_keeps_writes_through_its_promotion() {
    expect(&mut System::new("postgres-failover.toml").run("--seeds 1..2"), 0, &["`acknowledged` checked"]);
}

#[test]
#[ignore = "night: it searches a further configuration"]
fn the_transactions_of_postgres_are_serializable() {
    System::new("postgres-transactions.toml").passes("--seed 1");
}

#[test]
#[ignore = "night: it builds the production binary"]
fn the_production_binary_keeps_acknowledged_writes() {
    let build = "build --release -p reenact-node --target-dir target/production --config ci/production.toml";
    expect(Command::new(env!("CARGO")).args(build.split(' ')).current_dir(repository()), 0, &[]);
    let system = System::new("store.toml");
    let program = repository().join("target/production/release/reenact-node");
    fs::copy(program, system.path("reenact-node")).expect("the directory is writable");
    system.passes("--seed 1");
}

/// Repeats a finding. It must fail, and its output must have the text of each line `# Shows:` of the plan.
#[track_caller]
fn finds(file: &str) {
    shows_its_cause(file, replay(file, &["--log", "info"]));
}

fn replay(file: &str, options: &[&str]) -> Output {
    let mut replay = tested::command();
    // With `--bisect`, no further runs explain the failure.
    replay.args(["replay", "--bisect"]).args(options).arg(scenarios().join("findings").join(file));
    replay.arg("--no-cache").current_dir(repository()).output().expect("the program starts")
}

#[track_caller]
fn shows_its_cause(file: &str, output: Output) {
    let plan = fs::read_to_string(scenarios().join("findings").join(file)).expect("the plan exists");
    let texts: Vec<&str> = plan.lines().filter_map(|line| line.strip_prefix("# Shows: ")).collect();
    assert!(!texts.is_empty(), "{file} names no cause; add a line `# Shows: TEXT`");
    expect_output(output, file, 1, &texts);
}

#[test]
#[ignore = "night: it replays a bug of another program"]
fn nats_still_loses_confirmed_messages() {
    finds("nats-loses-confirmed-messages.toml");
}

#[test]
#[ignore = "night: it replays a bug of another program"]
fn partitions_still_make_nats_lose_a_write() {
    // Each file that Python reads changes the times, so no seed meets the race on every host.
    let file = "nats-copies-differ.toml";
    let mut runs = (1..=60).map(|seed| replay(file, &["--seeds", &format!("{seed}..{seed}")]));
    shows_its_cause(file, runs.find(|run| !run.status.success()).expect("one of the seeds fails"));
}

#[test]
#[ignore = "night: it replays a bug of another program"]
fn nats_still_keeps_dead_routes() {
    finds("nats-keeps-dead-routes.toml");
}

#[test]
#[ignore = "night: it replays a bug of another program"]
fn zookeeper_still_never_starts_again() {
    finds("zookeeper-never-starts-again.toml");
}

#[test]
#[ignore = "night: it replays a bug of another program"]
fn a_kill_still_leaves_zookeeper_an_empty_log() {
    finds("zookeeper-empty-log.toml");
}

#[test]
#[ignore = "night: it replays a bug of another program"]
fn a_rejected_snapshot_still_removes_a_node_of_zookeeper() {
    let script = scenarios().join("findings/zookeeper-rejected-snapshot.py");
    for (arguments, result) in [(&[][..], "the node is lost"), (&["unreadable"], "the node exists")] {
        let output = Command::new("/usr/bin/python3").arg(&script).args(arguments).output().expect("Python starts");
        assert!(String::from_utf8_lossy(&output.stdout).contains(result), "{output:?}");
    }
}

#[test]
#[ignore = "night: it replays a bug of another program"]
fn a_script_tells_a_bug_from_a_sound_server_and_from_a_missing_command() {
    for (name, status) in [
        ("etcd-applies-refused-put", 1),
        ("etcd-forced-recovery-diverges", 1),
        ("etcd-transaction-panics", 1),
        ("commands/bitfield-grows-alone", 1),
        ("commands/consumer-not-replicated", 0),
        ("commands/vadd-cas-never-starts", 2),
    ] {
        let script = scenarios().join(format!("findings/{name}.sh"));
        let output = Command::new(script).output().expect("the script starts");
        assert_eq!(output.status.code(), Some(status), "{output:?}");
    }
}

#[test]
#[ignore = "night: it replays a bug of another program"]
fn two_holds_still_make_a_watch_of_etcd_panic() {
    finds("etcd-watch-during-stop.toml");
}

#[test]
#[ignore = "night: it replays a bug of another program"]
fn a_power_loss_still_tears_the_first_file_of_etcd() {
    finds("etcd-torn-first-file.toml");
}

#[test]
#[ignore = "night: it replays a bug of another program"]
fn a_power_loss_still_tears_the_file_of_redis_cluster() {
    finds("redis-torn-cluster-file.toml");
}

#[test]
#[ignore = "night: it replays a bug of another program"]
fn a_follower_of_zookeeper_still_stays_out() {
    finds("zookeeper-stays-out.toml");
}

#[test]
#[ignore = "night: it replays a bug of another program"]
fn a_follower_of_etcd_still_cannot_promote() {
    finds("etcd-promotes-in-a-loop.toml");
}

#[test]
#[ignore = "slow: it needs servers"]
fn redis_still_never_starts_again() {
    finds("redis-never-starts-again.toml");
}
