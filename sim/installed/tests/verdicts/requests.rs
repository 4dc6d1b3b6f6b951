//! Tests that a test's runner and its options took effect: cases ran, were shuffled, and restarted the timeout.

use std::{fs, os::unix::fs::PermissionsExt as _};

use crate::{
    folder::Folder,
    functions::compile,
    outcome::{
        Outcome,
        Sign::{Doubt, Fingerprint, Gap, Impossible, Is, NoVerdict, Passed, Prints, Subject},
        expect,
    },
    own_tests::project,
};

/// Runs `check.sh` as a test with these further keys.
fn run(folder: &Folder, keys: &str, seeds: &str) -> Outcome {
    run_command(folder, "'PATH=.:$PATH sh check.sh'", keys, seeds)
}

fn run_command(folder: &Folder, command: &str, keys: &str, seeds: &str) -> Outcome {
    folder.write("system.toml", &format!("[test]\ncommand = {command}\nsurroundings = 'shell'\n{keys}"));
    folder.line(&format!("run system.toml --seeds {seeds}"))
}

fn add_program(folder: &Folder, name: &str, script: &str) {
    folder.write(name, &format!("#!/bin/sh\n{script}"));
    fs::set_permissions(folder.path(name), fs::Permissions::from_mode(0o755)).unwrap();
}

#[test]
fn a_runner_in_a_script_must_run_a_case() {
    let folder = project("ctest -Q -j$(nproc)");
    add_program(&folder, "ctest", "exit 0");
    expect(run(&folder, "", "1..1"), 3, &[NoVerdict("test-runs")]);
    add_program(&folder, "ctest", "/bin/true; exit");
    expect(run(&folder, "", "1..1"), 0, &[Passed(1)]);

    folder.write("check.sh", "ctest; prove");
    add_program(&folder, "prove", "exit 0");
    expect(run(&folder, "", "1..1"), 0, &[Gap(&["idle-runner", "prove"])]);
}

#[test]
fn each_case_restarts_the_timeout() {
    let tap = "for n in 1 2 3; do sleep $1; echo ok $n; done";
    let ctest = "for n in 1 2 3; do echo \"  Start $n: t$n\"; sleep $1; echo \"$n/3 Test #$n: t$n ... Passed\"; done";
    for (program, script, redirection, results) in [
        ("suite", tap, "", "results = '-'"),
        ("suite", tap, "> out.tap", "results = 'out.tap'"),
        ("prove", tap, "| cat > /dev/null", ""),
        ("ctest", ctest, "", ""),
    ] {
        let folder = project("");
        add_program(&folder, program, script);
        let keys = format!("timeout = '30s'\ndelay = '0s'\n{results}");
        folder.write("check.sh", &format!("{program} 20 {redirection}"));
        expect(run(&folder, &keys, "1..1"), 0, &[Passed(1)]);
        folder.write("check.sh", &format!("{program} 40 {redirection}"));
        expect(run(&folder, &keys, "1..1"), 1, &[Fingerprint("test-passes/fails/timeout")]);
    }
}

#[test]
fn a_late_case_in_c_still_gets_stalls() {
    let source = r#"
        #include <pthread.h>
        #include <stdio.h>
        #include <unistd.h>
        static _Atomic int is_done;
        static void *work(void *unused) { usleep(300); is_done = 1; return unused; }
        int main(void) {
            for (int number = 1; number <= 100; number++) {
                pthread_t thread;
                is_done = 0;
                pthread_create(&thread, 0, work, 0);
                usleep(200000);
                dprintf(1, "%s %d\n", number < 100 || is_done ? "ok" : "not ok", number);
                pthread_join(thread, 0);
            }
        }"#;
    let folder = project("exec ./suite");
    folder.write("suite.c", source);
    compile(&folder, "cc", &["-pthread", "-o", "suite", "suite.c"]);
    expect(run(&folder, "results = '-'", "8..8"), 1, &[Subject("100")]);
}

#[test]
#[ignore = "slow: it needs Python"]
fn a_shuffle_must_change_the_order() {
    let unittest = "['/usr/bin/python3', '-m', 'unittest']";
    let cases = "import unittest\nclass T(unittest.TestCase):\n    test_a = test_b = test_c = lambda self: None\n";
    let sorted = "class Sorted(unittest.TestSuite):\n    __iter__ = lambda self: iter(sorted(self._tests, key=str))\n\
                  load_tests = lambda *_: Sorted(map(T, ['test_a', 'test_b', 'test_c']))\n";
    let folder = project("");
    let keys = "shuffle = true\ndelay = '0s'";
    folder.write("test_a.py", cases);
    expect(run_command(&folder, unittest, keys, "1..3"), 0, &[Passed(3)]);
    folder.write("test_a.py", &format!("{cases}{sorted}"));
    expect(
        run_command(&folder, unittest, keys, "1..2"),
        3,
        &[Doubt("cannot-be-met"), Is("/obligations/0/term/0", "shuffle")],
    );
    for (seeds, status, line) in [("1..1", 0, "not checked: "), ("1..2", 3, "cannot be checked: ")] {
        let found = folder.run(&["test", "--shuffle", "--seeds", seeds, "--", "/usr/bin/python3", "-m", "unittest"]);
        expect(found, status, &[Prints(line), Prints("no two seeds ran them in different orders")]);
    }
}

#[test]
#[ignore = "slow: it needs pytest"]
fn the_workers_of_xdist_cannot_be_shuffled() {
    let folder = project("");
    folder.write("test_a.py", "def test_a(): pass\ndef test_b(): pass\n");
    // pytest-xdist registers its controller under this name.
    folder.write("conftest.py", "def pytest_configure(config): config.pluginmanager.register(object(), 'dsession')\n");
    let found = run_command(&folder, "['pytest-3', '-q']", "shuffle = true\ndelay = '0s'", "1..1");
    expect(found, 3, &[Impossible(&["shuffle"], &["xdist-workers"])]);
}
