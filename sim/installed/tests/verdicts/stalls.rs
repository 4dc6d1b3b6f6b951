//! Tests stalls, in which a thread pauses just before an instruction, possibly for longer than other threads wait.

use crate::{
    folder::Folder,
    functions::{RACE, RACES, compile, system, with_store},
    outcome::{
        Sign::{Fingerprint, Idle, Is, Not, Prints},
        expect,
    },
    own_tests::{FLAKY_VERDICT, PASSES, project, test},
    promises::LOST,
    races::GO,
};

/// The search ends at the first failure. With these seeds, no compiler's choice of addresses lets it miss one.
const SEARCH: &str = "--fail-fast --jobs 1 --seeds 1..120";

const SOURCE: &str = include_str!("../programs/races/tally.c");

fn with_tally(flags: &[&str]) -> Folder {
    let folder = project("");
    folder.write("tally.c", SOURCE);
    compile(&folder, "cc", &[&["-O1", "-fno-inline", "-pthread", "-o", "tally", "tally.c"], flags].concat());
    folder
}

/// The search finds a race, and the same failure repeats. Returns its plan.
#[track_caller]
fn finds_a_race(folder: &Folder, line: &str) -> String {
    let found = expect(test(folder, SEARCH, line), 1, &[FLAKY_VERDICT]);
    let plan = found.run()["plan"].as_str().expect("it names the plan").to_owned();
    expect(folder.run(&["replay", "--as-recorded", &plan]), 0, &[]);
    plan
}

/// Returns the lines about stalls that `shrink` prints.
fn shrunk_stalls(folder: &Folder, plan: &str) -> Vec<String> {
    let (status, text) = folder.run(&["shrink", plan, "-o", "target/small.toml"]);
    assert_eq!(status, 0, "{text}");
    text.lines().filter(|line| line.contains(" thread ")).map(str::to_owned).collect()
}

#[test]
fn a_lost_update_shrinks_to_the_stall_at_its_line() {
    let (folder, old) = (with_tally(&["-g"]), with_tally(&["-g"]));
    let plan = finds_a_race(&folder, "./tally threads");
    let window = 1 + SOURCE.lines().position(|line| line.ends_with("// The window")).unwrap();
    let lines = shrunk_stalls(&folder, &plan);
    let (meanwhile, stalls): (Vec<_>, Vec<_>) = lines.iter().partition(|line| line.contains("meanwhile"));
    assert!(
        stalls.len() <= 3 && stalls.iter().any(|it| it.ends_with(&format!("`add` at tally.c:{window}"))),
        "{lines:?}"
    );
    assert!(meanwhile.iter().any(|line| line.contains("`add`")), "{lines:?}");
    expect(test(&folder, "--delay 0s --seeds 1..8", "./tally threads"), 0, &[PASSES]);
    // An unrelated change moves the code, and the small plan still fails.
    folder.write("tally.c", &format!("int other(int *at) {{ return at[0] * at[9]; }}\n{SOURCE}"));
    compile(&folder, "cc", &["-O1", "-fno-inline", "-pthread", "-o", "tally", "tally.c"]);
    expect(folder.line("replay target/small.toml --present"), 1, &[]);
    // Another build has its places elsewhere, and still has the race.
    let confirm = format!("confirm target/small.toml --old {} --runs 40", old.root().display());
    compile(&folder, "cc", &["-O0", "-pthread", "-o", "tally", "tally.c"]);
    expect(folder.line(&confirm), 1, &[Is("/answer", "not-fixed")]);
    expect(test(&folder, "--seeds 1..12", "./tally threads mended"), 0, &[PASSES]);
}

#[test]
fn stripped_and_static_programs_and_their_own_libraries_have_stalls() {
    let folder = with_tally(&["-s", "-static"]);
    finds_a_race(&folder, "./tally threads");
    // Its C library has places, from which it calls the vDSO.
    expect(test(&folder, "--seeds 1..6", "./tally clocks"), 0, &[PASSES]);
    let folder = with_tally(&[]);
    compile(&folder, "cc", &["-O1", "-s", "-shared", "-fPIC", "-DONLY_ADD", "-o", "libadd.so", "tally.c"]);
    compile(
        &folder,
        "cc",
        &["-pthread", "-DWITHOUT_ADD", "-o", "tally", "tally.c", "-L.", "-ladd", "-Wl,-rpath,$ORIGIN"],
    );
    finds_a_race(&folder, "./tally threads");
}

#[test]
fn processes_stall_if_they_share_memory_and_a_lone_thread_gets_no_breakpoint() {
    let folder = with_tally(&[]);
    finds_a_race(&folder, "./tally processes");
    expect(test(&folder, "--seeds 1..6", "./tally code alone"), 0, &[PASSES]);
    folder.write("system.toml", "[test]\ncommand = './tally code'\nsurroundings = 'shell'\n");
    expect(folder.line("run system.toml --fail-fast"), 1, &[Fingerprint("test-passes/fails/exit")]);
}

#[test]
fn a_thread_that_stalls_with_a_spin_lock_gets_its_turn_back() {
    expect(test(&with_tally(&[]), "--seeds 1..12", "./tally spin-lock"), 0, &[PASSES]);
}

#[test]
fn a_wait_for_a_futex_can_end_without_a_reason() {
    let folder = with_tally(&[]);
    let plan = finds_a_race(&folder, "./tally wake-up");
    assert!(matches!(&shrunk_stalls(&folder, &plan)[..], [only] if only.contains("spuriously")));
    expect(test(&folder, "--seeds 1..12", "./tally wake-up mended"), 0, &[PASSES]);
}

#[test]
fn a_job_outlasts_a_sleep_up_to_the_limit_of_delays() {
    let failed = |sleep: &str| {
        let folder = project(&format!("echo > result &\nsleep {sleep}\n[ -e result ]\n"));
        folder.write("system.toml", "[test]\ncommand = 'sh check.sh'\nsurroundings = 'shell'\n");
        let (_, plan) = folder.run(&["plan", "system.toml", "--seed", "1"]);
        let knobs = plan.lines().find(|line| line.starts_with("knobs = ")).unwrap();
        folder.write("plan.toml", &plan.replace(knobs, "knobs = { delay = '300ms', stall = '1ms' }"));
        let found = folder.line("replay plan.toml --seeds 1..24");
        found.runs.iter().filter(|run| run["class"] == "safety").count()
    };
    assert!(failed("0.25") >= 2);
    assert_eq!(failed("0.35"), 0);
}

#[test]
fn a_server_stalls_while_steps_wait_for_its_functions() {
    let folder = with_store(&[]);
    let replay = |arguments: &str, step: &str, seeds: &str| {
        folder.write_plan(&system(arguments), step);
        let plan = std::fs::read_to_string(folder.path("plan.toml")).expect("it was just written");
        folder.write("plan.toml", &format!("{plan}knobs = {{ stall = '200ms' }}\n"));
        folder.line(&format!("replay plan.toml {seeds}"))
    };
    expect(replay("", "", "--seeds 1..30 --fail-fast --jobs 1"), 1, &[LOST]);
    for step in [RACE.to_owned(), RACE.replace("enters", "returns").replace("clear_log", "merge_log")] {
        let [first, second] = [(); 2].map(|()| replay("mended", &step.replace("1s", "3s"), "--seeds 1..2"));
        assert_eq!(expect(first, 0, &[Not(&Idle(1))]), second);
    }
}

#[test]
#[ignore = "slow: it needs Python"]
fn python_loses_an_update_between_two_bytecodes() {
    let script = "import contextlib, sys, threading\n\
                  tally, lock = [0], threading.Lock() if sys.argv[1:] else contextlib.nullcontext()\n\
                  def get(): return tally[0]\n\
                  def add():\n    for _ in range(5):\n        with lock: tally[0] = get() + int(1)\n\
                  threads = [threading.Thread(target=add) for _ in range(2)]\n\
                  [it.start() for it in threads], [it.join() for it in threads]\n\
                  assert tally == [10]\n";
    let folder = project("");
    folder.write("tally.py", script);
    finds_a_race(&folder, "/usr/bin/python3 -S tally.py");
    expect(test(&folder, "--seeds 1..6", "/usr/bin/python3 -S tally.py mended"), 0, &[PASSES]);
}

#[test]
#[ignore = "night: it searches for a race, and shrinks it"]
fn a_stall_of_go_names_the_line_of_the_program() {
    let folder = project("").explaining();
    compile(&folder, GO, &["build", "-ldflags=-s", "-o", "claim", &format!("{RACES}/claim.go")]);
    let plan = finds_a_race(&folder, "./claim");
    shrunk_stalls(&folder, &plan);
    expect(folder.run(&["replay", "--as-recorded", "target/small.toml"]), 0, &[Prints("`main.claim` at claim.go:")]);
}
