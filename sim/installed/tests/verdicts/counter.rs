//! Checks the jump counter: programs run unchanged from its copy, polling loops repeat, and generated code is
//! preempted.

use std::{fs, process::Command};

use crate::{
    folder::Folder,
    functions::{RACE, compile, system, with_store},
    outcome::{
        AS_RECORDED,
        Sign::{All, Cause, Idle, InCorpus, Not, Passed, Prints},
        expect,
    },
    promises::LOST,
};

const SOURCES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/verdicts");

fn with_polls(system: &str) -> Folder {
    let folder = Folder::new(system);
    compile(&folder, "cc", &["-O1", "-pthread", "-o", "polls", &format!("{SOURCES}/polls.c")]);
    folder
}

fn test_file(command: &str) -> String {
    format!("[test]\ncommand = '{command}'\ndelay = '0s'\n")
}

#[test]
fn unusual_code_behaves_as_on_linux() {
    let folder = Folder::new(&test_file("./pie overflow && ./no-pie"));
    for name in ["pie", "no-pie"] {
        let source = format!("{SOURCES}/counter.c");
        compile(&folder, "cc", &["-pthread", "-zexecstack", &format!("-{name}"), "-o", name, &source, "-ldl"]);
        assert!(Command::new(folder.path(name)).status().unwrap().success());
    }
    expect(folder.line("run system.toml --seed 1"), 0, &[Passed(1)]);
}

#[test]
fn polling_loops_end_and_repeat() {
    let folder = with_polls(&test_file(
        "./polls count && ./polls fill && ./polls mutex && ./polls lock && ./polls minutes && ./polls work",
    ));
    expect(folder.line("run system.toml --seeds 1..2"), 0, &[Passed(2)]);
    expect(folder.run(&["determinism", "system.toml", "--seeds", "1..2"]), 0, &[]);
}

#[test]
fn a_test_that_waits_in_a_loop_for_ever_is_a_hang_with_a_stack() {
    let folder = with_polls("");
    let (_, system) = folder.run(&["test", "--print", "--delay", "0s", "--", "./polls", "forever"]);
    folder.write("system.toml", &system);
    expect(folder.line("run system.toml --seed 1"), 1, &[Cause("timeout")]);
    let report = fs::read_to_string(folder.path("target/reenact/faults-1.txt")).unwrap();
    assert!(report.contains("wait_for_stop"), "{report}");
}

#[test]
fn a_saved_plan_records_whether_its_run_started_again_with_the_counter() {
    let folder = with_polls("");
    let node =
        |name| format!("[node.db]\ncommand = 'sleep 3; /here/polls {name}; kill -SEGV $$'\n[run]\nfaults = []\n");
    let test = |name| test_file(&format!("./polls {name}; exit 1"));
    for (system, is_recorded) in
        [(node("short"), true), (node("work"), false), (test("signal"), true), (test("short"), false)]
    {
        folder.write("system.toml", &system);
        let found = expect(folder.line("run system.toml --seed 1"), 1, &[]);
        assert_eq!(found.rows("notices", &["jump-counter"]).count(), usize::from(is_recorded), "{found}");
        let path = found.run()["plan"].as_str().unwrap_or_else(|| panic!("{}", found.run()));
        let plan = fs::read_to_string(folder.path(path)).unwrap();
        let knob = format!("\"count-jumps\" = {is_recorded}");
        assert!(plan.contains(&knob), "{plan}");
        expect(folder.line(&format!("shrink {path} -o target/small.toml")), 0, &[]);
        assert!(fs::read_to_string(folder.path("target/small.toml")).unwrap().contains(&knob));
        let replayed = expect(folder.outcome(&["replay", "--as-recorded", path]), 0, &[AS_RECORDED]);
        assert_eq!(replayed.run()["trace"].as_str().unwrap(), found.run()["trace"]);
    }
}

#[test]
fn a_server_that_counts_its_jumps_is_held_at_a_function() {
    let folder = Folder::with_knobs("count-jumps = true");
    fs::copy(with_store(&[]).path("store"), folder.path("store")).unwrap();
    folder.expect(&system(""), RACE, 1, LOST);
    folder.expect(&system("mended"), RACE, 0, All(&[Passed(1), Not(&Idle(1))]));
}

#[test]
fn a_corpus_and_enter_follow_a_run_that_started_again() {
    let folder = with_polls(
        "[node.db]\ncommand = 'sleep 3; /here/polls short; touch done; kill -SEGV $$'\n[run]\nfaults = []\n",
    );
    expect(folder.line("fuzz system.toml --seeds 1..1 --corpus target/corpus"), 1, &[]);
    expect(folder.line("corpus list --corpus target/corpus"), 0, &[InCorpus("new")]);
    expect(folder.line("run system.toml --seed 1"), 1, &[]);
    expect(folder.run(&["enter", "target/reenact/faults-1.toml", "-c", "ls"]), 0, &[Prints("done")]);
}

#[test]
fn a_lone_thread_that_allocates_while_it_polls_gets_the_counter() {
    with_polls("").expect(&test_file("./polls allocate"), "", 0, Passed(1));
}

const JAVA: &str = "public class Race extends Thread {
    static boolean isLocked; static int count;
    static void add() { count++; }
    static synchronized void addLocked() { add(); }
    public void run() { for (int i = 0; i < 200; i++) if (isLocked) addLocked(); else add(); }
    public static void main(String[] words) throws Exception {
        isLocked = words.length > 0;
        Thread one = new Race(), other = new Race();
        one.start(); other.start(); one.join(); other.join();
        if (count != 400) throw new Error(\"lost update\");
    }
}";

const NODE: &str = "const { Worker, isMainThread, workerData } = require('worker_threads');
if (isMainThread) {
    const cells = new Int32Array(new SharedArrayBuffer(8));
    for (const _ of [0, 1]) new Worker(__filename, { workerData: [cells, process.argv[2]] });
    process.on('exit', () => { if (cells[0] != 4000) { process.exitCode = 1; throw new Error('lost update'); } });
} else {
    const [cells, isLocked] = workerData;
    if (Atomics.add(cells, 1, 1) == 0) Atomics.wait(cells, 1, 1); else Atomics.notify(cells, 1);
    for (let i = 0; i < 2000; i++) isLocked ? Atomics.add(cells, 0, 1) : cells[0]++;
}";

#[test]
#[ignore = "slow: needs Java"]
fn a_lost_update_in_java_is_found() {
    let folder = Folder::new("");
    folder.write("Race.java", JAVA);
    compile(&folder, "javac", &["Race.java"]);
    fails_only_without_lock(&folder, "java Race");
}

#[test]
#[ignore = "slow: needs Node.js"]
fn a_lost_update_between_workers_of_node_is_found() {
    let folder = Folder::new("");
    folder.write("race.js", NODE);
    fails_only_without_lock(&folder, "node race.js");
}

/// Which seeds fail depends on the runtime's build, so this stops at the first one.
fn fails_only_without_lock(folder: &Folder, command: &str) {
    folder.write("system.toml", &format!("[test]\ncommand = '{command}'\n"));
    expect(folder.line("run system.toml --seeds 1..40 --fail-fast"), 1, &[Cause("lost update")]);
    folder.write("system.toml", &format!("[test]\ncommand = '{command} locked'\n"));
    expect(folder.line("run system.toml --seed 1"), 0, &[Passed(1)]);
}
