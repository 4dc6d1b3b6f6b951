//! Checks that waits that end on real Linux also end in the simulation: loops without system calls, and `epoll_wait`.

use std::fs;

use crate::{
    compilers::TOOLS,
    folder::{CLIENT, Folder},
    functions::compile,
    outcome::{
        Outcome,
        Sign::{All, Class, Is, Passed, Quotes, Says},
        expect,
    },
    wording,
};

fn with_program() -> Folder {
    let folder = Folder::new("");
    compile(
        &folder,
        "cc",
        &["-O1", "-pthread", "-o", "loops", concat!(env!("CARGO_MANIFEST_DIR"), "/tests/verdicts/loops.c")],
    );
    folder
}

#[test]
fn loops_that_read_clocks_end_and_repeat() {
    let folder = with_program();
    folder.write("system.toml", "[test]\ncommand = './loops calibrates && ./loops clock && ./loops cycles'\n");
    expect(folder.outcome(&["run", "system.toml", "--seed", "1"]), 0, &[Passed(1)]);
    expect(folder.run(&["determinism", "system.toml", "--seeds", "1..2"]), 0, &[]);
}

#[test]
#[ignore = "night: it computes for a minute"]
fn an_endless_computation_names_its_function() {
    let found = with_program().outcome(&["test", "--seed", "1", "--", "./loops", "computes"]);
    expect(found, 3, &[Says(wording::NO_SYSTEM_CALL), Quotes("`count_for_ever`")]);
}

#[test]
fn a_ready_descriptor_that_joins_an_epoll_set_ends_the_wait() {
    let (folder, source) = (Folder::new(""), concat!(env!("CARGO_MANIFEST_DIR"), "/tests/verdicts/epoll.c"));
    compile(&folder, "cc", &["-pthread", "-o", "epoll", source]);
    expect(folder.outcome(&["test", "--seed", "1", "--", "./epoll"]), 0, &[Is("/test_verdict", "passes")]);
    folder.write("system.toml", "[node.a]\nsetup = '/here/epoll'\ncommand = 'exec sleep 1d'\n[run]\nfaults = []\n");
    expect(folder.outcome(&["run", "system.toml", "--seed", "1"]), 0, &[Passed(1)]);
}

#[test]
#[ignore = "night: it computes for two minutes"]
fn a_loop_with_rare_calls_does_not_stop_the_clock() {
    let folder = with_program();
    folder.write("system.toml", "[node.db]\ncommand = 'sleep 3; exec /here/loops rarely'\n[run]\nfaults = []\n");
    let found = folder.outcome(&["run", "system.toml", "--seed", "1", "--run-timeout", "4m"]);
    expect(found, 0, &[Passed(1)]);
}

#[test]
fn a_server_that_loops_for_ever_after_it_was_ready_is_a_failure() {
    with_program().expect(&looping("faults"), "", 1, All(&[Class("liveness"), Quotes("`count_in_handler`")]));
}

const KILL: &str = "{ at = '4s', do = 'kill', node = 'db' }";

/// Replays a plan in which a helper of the server begins the loop `name` one second before `steps` stop the machine.
fn interrupted(name: &str, rest: &str, steps: &str) -> Outcome {
    let folder = Folder::with_knobs("count-jumps = true");
    fs::copy(with_program().path("loops"), folder.path("loops")).unwrap();
    let once = format!("[ -e seen ] || (touch seen; sync; sleep 3; exec /here/loops {name})");
    let client = CLIENT.replace("10s", "5s");
    folder.replay(&format!("[node.db]\ncommand = '{once} & exec /here/keeper serve log'\n{rest}{client}"), steps)
}

#[test]
fn a_fault_hides_no_endless_loop_but_may_interrupt_a_long_computation() {
    let found = interrupted("faults", "restart = 'always'\n", KILL);
    expect(found, 1, &[Class("liveness"), Quotes("`count_in_handler`")]);
    expect(interrupted("faults-until-alarm", "", KILL), 0, &[Passed(1)]);
    // SIGTERM arrives inside a handler of SIGSEGV that would have returned.
    expect(interrupted("faults-until-alarm", "", &KILL.replace("kill", "restart")), 0, &[Passed(1)]);
}

#[test]
#[ignore = "night: it computes for half a simulated minute"]
fn a_procedure_hides_no_endless_loop() {
    let procedure = "[admin.bounce]\nsteps = [{ do = 'restart' }]\n";
    let found = interrupted("faults", procedure, "{ at = '4s', do = 'admin', name = 'bounce' }");
    expect(found, 1, &[Class("liveness"), Quotes("`count_in_handler`")]);
}

#[test]
#[ignore = "night: it computes for two minutes"]
fn a_server_that_counts_for_ever_beside_another_thread_is_a_failure() {
    with_program().expect(&looping("beside"), "", 1, All(&[Class("liveness"), Quotes("`count_beside_thread`")]));
}

#[test]
#[ignore = "night: it computes for twenty seconds"]
fn a_loop_that_another_thread_ends_passes() {
    with_program().expect(&looping("waits"), "", 0, Passed(1));
}

fn looping(name: &str) -> String {
    format!("[node.db]\ncommand = 'sleep 3; exec /here/loops {name}'\n[run]\ntime = '5s'\n")
}

/// A goroutine computes until the main one has slept. The count shows how far it has got.
const GO: &str = "package main\nimport (\"os\"; \"sync/atomic\"; \"time\")\nvar count atomic.Int64\n\
    //go:noinline\nfunc work(depth int) { if depth > 0 { work(depth - 1) }; count.Add(1) }\n\
    func main() { go func() { for { work(2) } }(); time.Sleep(30 * time.Millisecond)\n\
    os.WriteFile(\"count\", make([]byte, count.Load() % 997), 0o644); if count.Load() == 0 { os.Exit(1) } }\n";

#[test]
#[ignore = "slow: needs Go"]
fn a_goroutine_of_a_test_that_only_computes_is_preempted_and_repeats() {
    let folder = Folder::new("[test]\ncommand = './computes'\ndelay = '0s'\n");
    folder.write("main.go", GO);
    compile(&folder, &format!("{TOOLS}/go"), &["build", "-trimpath", "-o", "computes", "main.go"]);
    expect(folder.outcome(&["run", "system.toml", "--seed", "1"]), 0, &[Passed(1)]);
    expect(folder.run(&["determinism", "system.toml", "--seeds", "2..2"]), 0, &[]);
}
