//! Checks that a failed test case counts even if the command exits with status 0, unless the runner expected the
//! failure.

use std::{fs, os::unix::fs::PermissionsExt as _};

use crate::{
    folder::Folder,
    outcome::{
        Sign::{Fingerprint, Is, NoVerdict, Passed, Subject},
        expect,
    },
};

/// A mock of `node --test`, whose argument is the number of failed cases.
const RUNNER: &str = "echo \"# pass 1\"; echo \"# fail $1\"; exit $1";

/// A project whose test is this command, given in TOML.
fn project(command: &str) -> Folder {
    Folder::new(&format!("[test]\ncommand = {command}\nsurroundings = 'shell'\n"))
}

pub fn write_script(folder: &Folder, name: &str, text: &str) {
    folder.write(name, &format!("#!/bin/sh\n{text}\n"));
    fs::set_permissions(folder.path(name), fs::Permissions::from_mode(0o755)).unwrap();
}

/// Writes a mock of ctest that reports these results, each with the name of its case, and exits with 0.
fn write_ctest(folder: &Folder, results: &[(&str, &str)]) {
    let lines =
        |(name, result): &(&str, &str)| format!("echo 'Start 1: {name}'; echo '1/2 Test #1: {name} ....{result}'\n");
    write_script(folder, "ctest", &results.iter().map(lines).collect::<String>());
}

#[test]
fn a_failed_case_counts_in_the_baseline_in_junit_and_in_a_replay_although_the_status_is_0() {
    let folder = Folder::new("");
    let other = ("reads the .env file", "   Passed");
    write_ctest(&folder, &[other, ("saves", "***Failed")]);
    // The newline must not hide the runner.
    let found = folder.outcome(&["test", "--seed", "1", "--junit", "junit.xml", "--", "./ctest\n"]);
    expect(found, 1, &[Is("/test_cases/0/name", "saves"), Is("/test_cases/0/cause", "always")]);
    let junit = fs::read_to_string(folder.path("junit.xml")).unwrap();
    // Beside the two cases, the file has the seed that failed.
    assert_eq!(["<testcase ", "<failure "].map(|tag| junit.matches(tag).count()), [3, 2], "{junit}");
    let replay = || folder.line("replay target/reenact/faults-1.toml --present");
    expect(replay(), 1, &[Subject("saves")]);
    write_ctest(&folder, &[other, ("saves", "***Failed"), ("saves", "   Passed")]);
    expect(replay(), 1, &[Subject("saves")]);
}

#[test]
fn a_case_that_passes_only_on_a_retry_fails() {
    let folder = project("['./ctest']");
    write_ctest(&folder, &[("loads", "   Passed"), ("saves", "   Passed"), ("saves", "   Passed")]);
    expect(folder.line("run system.toml --seed 1"), 0, &[Passed(1)]);
    write_ctest(&folder, &[("loads", "   Passed"), ("saves", "***Failed"), ("saves", "   Passed")]);
    expect(folder.line("run system.toml --seed 1"), 1, &[Fingerprint("test-passes/fails/saves")]);
}

#[test]
#[ignore = "slow: it needs pytest and its plugin rerunfailures"]
fn the_reruns_of_pytest_hide_no_failure() {
    for (first_pass, status, sign) in [(1, 0, Passed(1)), (2, 1, Subject("test_a.py::test_save"))] {
        let folder = project("['pytest-3', '--reruns', '1']");
        let source = format!(
            "import pytest\ncalls = []\n@pytest.mark.xfail\ndef test_old(): assert False\n\
             def test_save(): calls.append(1); assert len(calls) >= {first_pass}\n"
        );
        folder.write("test_a.py", &source);
        expect(folder.line("run system.toml --seed 1"), status, &[sign]);
    }
}

#[test]
fn a_command_that_fails_silently_before_a_pipe_fails_the_test() {
    for keys in ["", "surroundings = 'shell'"] {
        for (command, status) in [("(echo a; exit 1) | tail -n 1", 1), ("yes | head -n 1", 0)] {
            for command in [format!("'{command}'"), format!("['bash', '-e', '-c', '{command}']")] {
                let folder = Folder::new(&format!("[test]\ncommand = {command}\n{keys}"));
                expect(folder.line("run system.toml --seed 1"), status, &[]);
            }
        }
    }
}

#[test]
fn a_runner_whose_status_is_lost_leaves_no_verdict() {
    for (command, status, sign) in [
        ("(sh runner 1 | cat)", 3, NoVerdict("test-results")),
        ("sh runner 0 | cat", 0, Passed(1)),
        ("sh runner 1 || true", 3, NoVerdict("test-results")),
        ("sh runner 1; cat events > $REENACT_RESULTS/cases", 3, NoVerdict("test-results")),
        ("sh runner 0; cat events > $REENACT_RESULTS/cases", 0, Passed(1)),
    ] {
        let folder = project(&format!("'{command}'"));
        folder.write("runner", RUNNER);
        // Python's hook reports one case that passed.
        folder.write("events", "begin\nstart\ta\npassed\ta\nend\ta\n");
        expect(folder.line("run system.toml --seed 1"), status, &[sign]);
    }
}

#[test]
fn a_table_without_surroundings_does_not_lose_the_failure_of_a_runner() {
    for (outcome, status, sign) in [("failed", 1, Fingerprint("test-passes/fails/a")), ("passed", 0, Passed(1))] {
        let folder = Folder::new("[test]\ncommand = 'cat events > $REENACT_RESULTS/cases || true'\n");
        // These are the events of the hooks for Python.
        folder.write("events", &format!("begin\nstart\ta\n{outcome}\ta\nend\ta\n"));
        expect(folder.line("run system.toml --seed 1"), status, &[sign]);
    }
}

#[test]
fn only_an_expected_failure_does_not_count() {
    let folder = project("'sh check.sh'");
    // These are the events of the hooks for Python.
    for (events, failed) in [
        ("start a,failed a,end a,start a,passed a,end a", Some("a")),
        ("start a,tolerated a,end a,start a,passed a,end a", Some("a")),
        ("start a,tolerated a,end a", None),
        ("group-failed m,start m.a,passed m.a,end m.a", Some("m")),
        ("start a,passed a,failed a,end a", Some("a")),
        ("start a,failed a,passed a,end a", Some("a")),
        ("start a,failed a,end a,start a,skipped a,end a", Some("a")),
        ("start m.a,passed m.a,end m.a,group-failed m", Some("m")),
    ] {
        folder.write("events", &format!("begin,{events},").replace(' ', "\t").replace(',', "\n"));
        folder.write("check.sh", "cat events > $REENACT_RESULTS/cases");
        let sign = failed.map_or(Passed(1), Subject);
        expect(folder.line("run system.toml --seed 1"), i32::from(failed.is_some()), &[sign]);
    }
}

#[test]
fn go_and_tap_may_expect_an_inner_case_to_fail() {
    let folder = project("['./go', 'test']");
    write_script(
        &folder,
        "go",
        "case $1 in\nenv) printf 'off\\noff\\noff\\n' ;;\ntest) cp program $TMPDIR/a.test; $3 $TMPDIR/a.test ;;\nesac",
    );
    for (summary, status) in [("PASS", 0), ("FAIL", 1), ("FAIL; echo PASS", 1)] {
        write_script(
            &folder,
            "program",
            &format!("echo '--- FAIL: TestA (0s)'; echo '--- PASS: TestB (0s)'; echo {summary}"),
        );
        expect(folder.line("run system.toml --seed 1"), status, &[]);
    }
    let folder = project("['./prove']");
    for (parents, status) in [
        ("not ok 1 - outer # TODO", 0),
        ("not ok 1 - outer", 1),
        ("ok 1 - outer", 0),
        ("  ok 1 - middle\nnot ok 1 - outer", 1),
    ] {
        let report = format!("1..1\n    not ok 1 - inner\n{parents}");
        write_script(&folder, "prove", &format!("echo '{report}' > $PERL_TEST_HARNESS_DUMP_TAP/a.t"));
        expect(folder.line("run system.toml --seed 1"), status, &[]);
    }
}

#[test]
#[ignore = "slow: it needs Python"]
fn unittest_fails_behind_a_pipe_and_before_another_call() {
    let source = "import os, unittest\nclass Cart(unittest.TestCase):\n  \
                  @unittest.expectedFailure\n  def test_old(self): self.fail()\n  \
                  def test_save(self): os.stat('ready')\n";
    let name = "test_a.Cart.test_save";
    for (rest, status, sign) in [
        ("| cat", 1, Subject(name)),
        ("; mkdir b; cp test_a.py b; cd b; touch ready; python3 -m unittest", 1, Subject(name)),
        ("; touch ready; DB=sqlite python3 -m unittest", 1, Subject(name)),
        ("|| { touch ready; python3 -m unittest -v; }", 1, Subject(name)),
    ] {
        let folder = project(&format!("'python3 -m unittest {rest}'"));
        folder.write("test_a.py", source);
        expect(folder.line("run system.toml --seed 1"), status, &[sign]);
    }
}
