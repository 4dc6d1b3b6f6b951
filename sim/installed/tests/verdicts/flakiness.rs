//! Tests the sources of variation of a standalone test, and the experiments that name the cause of a failure.

use crate::{
    folder::Folder,
    outcome::{
        Outcome,
        Sign::{Is, Prints, Subject},
        expect,
    },
    own_tests::{SIMULATED, project, test},
};

/// The first case relies on a sleep. The second one waits in vain for a long time if its thread is late.
const JOBS: &str = "
import os, threading, time, unittest
def is_done_in_time():
    done = []
    threading.Thread(target=lambda: (time.sleep(0.0005), done.append(1))).start()
    time.sleep(0.1)
    return bool(done)
class Late(unittest.TestCase):
    def test(self):
        self.assertTrue(all([is_done_in_time() for _ in range(4)]))
class Polls(Late):
    seconds = 0.001
    def tearDown(self):
        end = time.time() + self.seconds
        while time.time() < end:
            os.getppid()
class PollsLong(Polls):
    seconds = 0.05
class Stuck(unittest.TestCase):
    test_slow = lambda self: time.sleep(50)
    def test(self):
        self.assertTrue(all([is_done_in_time() for _ in range(4)]) or threading.Event().wait(30))
class Draws(unittest.TestCase):
    def test(self):
        self.assertGreater(os.urandom(40)[2 if all([is_done_in_time() for _ in range(4)]) else 5], 23)
class Long(unittest.TestCase):
    test_1 = test_2 = test_3 = lambda self: time.sleep(40)
class Hung(Long):
    test_4 = lambda self: time.sleep(4000)
";

fn with_jobs(class: &str) -> Folder {
    let folder = project("");
    folder.write("jobs.py", JOBS);
    let command = format!("['/usr/bin/python3', '-m', 'unittest', 'jobs.{class}']");
    let test = format!("command = {command}\nsurroundings = 'shell'\ntimeout = '60s'");
    folder.write("strict.toml", &format!("[test]\n{test}"));
    folder.write("tolerant.toml", &format!("run.known = ['timing assumptions']\n[test]\n{test}"));
    folder
}

#[test]
fn experiments_name_the_source_that_a_failure_depends_on() {
    for (check, cause) in [
        ("[ $(date +%H) != 23 ] && [ $(date +%H) -ge 12 ] || [ $(date +%H%M) = 2300 ]", "clock"),
        ("[ $(date +%H) != 23 ]", "clock"),
        ("[ $(od -An -N1 -tu1 /dev/urandom) -lt 128 ]", "random"),
        ("mkdir d; cd d; : >a; : >b; set -- $(ls -U); [ $1 = a ]", "directory-order"),
    ] {
        let line = format!("{SIMULATED} || {{ {check}; }}");
        expect(test(&project(""), "--fail-fast --jobs 1", &line), 1, &[Is("/test_cases/0/cause", cause)]);
    }
}

#[test]
fn midnight_passes_during_short_and_long_waits() {
    for (before, wait) in [("0.01", "0.1"), ("0.3", "1"), ("2", "3")] {
        let folder = project(&format!("sleep {before}; day=$(date +%d); sleep {wait}; [ $(date +%d) = $day ]"));
        folder.write("system.toml", "test.command = 'sh check.sh'\ntest.delay = '0s'");
        expect(folder.line("run system.toml --seeds 1..6 --fail-fast"), 1, &[]);
    }
}

#[test]
fn a_date_in_the_file_holds_unless_the_time_may_vary() {
    let folder = project("");
    for (more, status) in [("", 0), ("test.vary-time = true", 1)] {
        folder.write("date.toml", &format!("run.date = 2030-01-01\ntest.command = '[ $(date +%H%M) = 0000 ]'\n{more}"));
        expect(folder.line("run date.toml --seeds 1..2"), status, &[]);
    }
}

#[test]
fn a_saved_plan_keeps_its_time_of_day_if_the_file_no_longer_varies_it() {
    let folder = project("[ $(date +%H%M) = 0000 ]");
    let system = "run.date = 2030-01-01\ntest.command = 'sh check.sh'\n";
    folder.write("fixed.toml", system);
    folder.write("varied.toml", &format!("{system}test.vary-time = true"));
    expect(folder.line("run varied.toml --seed 1"), 1, &[]);
    let kept = "target/reenact/faults-1.toml";
    expect(folder.line(&format!("replay {kept} --system fixed.toml --seeds 5..6")), 1, &[]);
    expect(folder.run(&["confirm", kept, "--system", "fixed.toml", "--old", "."]), 1, &[Prints("not fixed")]);
    folder.write("check.sh", "date");
    folder.accept_weak(kept);
    expect(folder.line(&format!("replay {kept} --system fixed.toml")), 0, &[]);
}

#[test]
fn a_corpus_stays_red_if_the_file_no_longer_varies_the_time() {
    let folder = project("[ $(date +%H%M) = 0000 ]");
    let fuzz = |more: &str| {
        folder.write("system.toml", &format!("run.date = 2030-01-01\ntest.command = 'sh check.sh'\n{more}"));
        folder.run(&["fuzz", "system.toml", "--seeds", "1..2", "--no-shrink", "--new-build"])
    };
    expect(fuzz("test.vary-time = true"), 1, &[]);
    expect(fuzz(""), 1, &[]);
    folder.write("check.sh", "date");
    expect(fuzz(""), 0, &[]);
}

#[test]
#[ignore = "slow: it needs Python"]
fn known_tolerates_a_timing_assumption_but_not_a_case_that_is_stuck() {
    let late = with_jobs("Late");
    expect(late.line("run strict.toml --seed 4"), 1, &[]);
    expect(late.line("run tolerant.toml --seed 4"), 0, &[]);
    expect(with_jobs("Stuck").line("run tolerant.toml --seed 4"), 1, &[]);
}

#[test]
#[ignore = "night: it searches for the cause of a failure"]
fn delays_that_only_lead_to_an_unlucky_random_number_are_no_timing_assumption() {
    expect(with_jobs("Draws").line("run tolerant.toml --seed 4"), 1, &[]);
}

#[test]
#[ignore = "night: it uses up the budget of its experiments"]
fn a_case_is_no_timing_assumption_if_every_run_with_a_slow_clock_costs_too_much() {
    expect(with_jobs("Polls").line("run strict.toml --seed 4"), 1, &[]);
    expect(with_jobs("Polls").line("run tolerant.toml --seed 4"), 0, &[]);
    expect(with_jobs("PollsLong").line("run tolerant.toml --seed 4"), 1, &[]);
}

#[test]
#[ignore = "slow: it needs Python"]
fn the_timeout_starts_again_with_each_case() {
    expect(with_jobs("Long").line("run strict.toml --seed 5"), 0, &[]);
    expect(with_jobs("Hung").line("run strict.toml --seed 5"), 1, &[]);
}

#[test]
#[ignore = "slow: it needs Python"]
fn python_compiles_a_large_project_once_and_never_runs_stale_code() {
    let folder = project("");
    let write_shop = |price: u8| folder.write("shop.py", &format!("price = {price}\n#{}", "x".repeat(40_000)));
    folder.write(
        "check.py",
        "import sys\nsys.addaudithook(lambda event, _: event == 'compile' and sys.argv.append(1))\n\
        import shop\nassert len(sys.argv) == 1, 'compiled again'\nassert shop.price == 1, 'wrong price'",
    );
    folder.write(
        "t.toml",
        "[test]\ncommand = ['/usr/bin/python3', 'check.py']\nsurroundings = 'shell'\nvary-time = true",
    );
    write_shop(1);
    expect(folder.line("run t.toml --seeds 1..2"), 0, &[]);
    write_shop(2);
    expect(folder.run(&["run", "t.toml", "--seed", "5"]), 1, &[Prints("AssertionError: wrong price")]);
    // The replay does not depend on the cache.
    let mut replay = folder.command(&["replay", "--as-recorded", "target/reenact/faults-5.toml"]);
    expect(Folder::finish(replay.env("REENACT_CACHE_SIZE", "0")), 0, &[Prints("as recorded")]);
}

#[test]
fn a_test_can_write_anywhere_in_a_large_project_without_changing_it() {
    let folder = project("set -e; for d in 0 11; do grep old $d/7; echo new >$d/7; grep new $d/7; rm $d/8; done");
    for directory in 0..12 {
        std::fs::create_dir(folder.path(&directory.to_string())).unwrap();
        (0..200).for_each(|file| folder.write(&format!("{directory}/{file}"), "old"));
    }
    expect(test(&folder, "--seeds 1..2", "sh check.sh"), 0, &[]);
    assert_eq!(std::fs::read_to_string(folder.path("11/7")).unwrap(), "old");
}

/// Cases that depend on a port, a second boundary, and a race. In `Slow`, the other thread needs milliseconds to get
/// into the race's window, but nothing waits for a time.
const CAUSES: &str = "
import os, socket, threading, time, unittest
def together(*jobs):
    threads = [threading.Thread(target=job) for job in jobs]
    [thread.start() for thread in threads], [thread.join() for thread in threads]
def free_port():
    with socket.create_server(('127.0.0.1', 0)) as server:
        return server.getsockname()[1]
class Port(unittest.TestCase):
    test = lambda self: self.assertEqual(len({free_port() for _ in range(9)}), 9)
class Second(unittest.TestCase):
    test = lambda self: self.assertEqual(len({int(time.time()) for _ in range(30)}), 1)
class Slow(unittest.TestCase):
    def test(self):
        for _ in range(5):
            order, began = [], threading.Event()
            quick = lambda: (began.set(), os.listdir('.'), order.append(1))
            together(quick, lambda: (began.wait(), [os.stat('.') for _ in range(15000)], order.append(2)))
            self.assertEqual(order, [1, 2])
class Tight(unittest.TestCase):
    def test(self):
        for _ in range(20):
            began = time.time()
            together(lambda: os.stat('.'))
            self.assertTrue(time.time() - began < 0.0015 or 'reenact' not in os.uname().release)
class Early(unittest.TestCase):
    def test(self):
        for _ in range(60):
            done, results = threading.Event(), []
            threading.Thread(target=lambda: (done.set(), results.append(1))).start()
            self.assertTrue(done.wait() and results or 'reenact' not in os.uname().release)
class Deadlock(unittest.TestCase):
    def test(self):
        one, other = threading.Lock(), threading.Lock()
        def take(first, second, calls_before):
            [os.stat('.') for _ in range(calls_before)]
            with first:
                os.listdir('.')
                with second: pass
        for _ in range(100 * ('reenact' in os.uname().release)):
            together(lambda: take(one, other, 0), lambda: take(other, one, 40))
class SlowAndPolls(Slow):
    def tearDown(self):
        end = time.time() + 0.002
        while time.time() < end:
            os.getppid()
";

/// Tests a class of [`CAUSES`] with a seed that breaks it.
fn study(class: &str, seed: u64) -> (Folder, Outcome) {
    let folder = with_jobs(class);
    folder.write("jobs.py", CAUSES);
    let found = test(&folder, &format!("--seed {seed}"), &format!("/usr/bin/python3 -m unittest jobs.{class}"));
    (folder, found)
}

#[test]
#[ignore = "slow: it needs Python"]
fn a_reused_port_and_a_new_second_are_found_and_named() {
    for (class, seed, cause) in [("Port", 3, "port"), ("Second", 1, "clock")] {
        expect(study(class, seed).1, 1, &[Is("/test_cases/0/cause", cause)]);
    }
}

#[test]
#[ignore = "night: it searches for the delay and the line of a slow test"]
fn a_race_that_needs_a_long_delay_has_its_line_and_is_not_tolerated() {
    let (folder, found) = study("Slow", 2);
    let case = &expect(found, 1, &[Is("/test_cases/0/cause", "race")]).json["test_cases"][0];
    assert!(case["why"].to_string().contains("jobs.py:17") && case["delay_ns"].as_u64() > Some(1_000_000), "{case}");
    assert!(case["why"].to_string().contains("it fails at jobs.py:19"), "{case}");
    expect(folder.line("run tolerant.toml --seed 2"), 1, &[]);
}

#[test]
#[ignore = "night: it searches for the cause of a failure"]
fn short_stalls_that_add_up_to_a_timeout_are_not_called_a_race() {
    for (class, cause) in [("Tight", "inconclusive"), ("Early", "race")] {
        let (folder, found) = study(class, 2);
        expect(found, 1, &[Is("/test_cases/0/cause", cause)]);
        expect(folder.line("run tolerant.toml --seed 2"), 1, &[]);
    }
}

#[test]
#[ignore = "slow: it needs Python"]
fn a_deadlock_in_python_has_its_line() {
    // The window contains system calls, because stalls at instructions move with the environment.
    let (_, found) = study("Deadlock", 2);
    let case = &expect(found, 1, &[Is("/test_cases/0/cause", "race")]).json["test_cases"][0];
    assert!(case["why"].to_string().contains("it hangs at jobs.py:39"), "{case}");
}

#[test]
#[ignore = "night: it searches for the cause of a failure"]
fn a_race_is_not_tolerated_if_only_a_mildly_slowed_clock_has_a_result() {
    let folder = with_jobs("SlowAndPolls");
    folder.write("jobs.py", CAUSES);
    expect(folder.line("run tolerant.toml --seed 2"), 1, &[Subject("jobs.SlowAndPolls.test")]);
}

#[test]
#[ignore = "night: it repeats the slow experiments of the test above"]
fn a_cause_is_inconclusive_if_only_a_mildly_slowed_clock_has_a_result() {
    let (_folder, found) = study("SlowAndPolls", 2);
    expect(found, 1, &[Is("/test_cases/0/cause", "inconclusive")]);
}

#[test]
#[ignore = "slow: it needs Python"]
fn a_huge_message_gives_a_short_report() {
    let folder = with_jobs("Huge");
    folder.write(
        "jobs.py",
        "import unittest\nclass Huge(unittest.TestCase):\n    test = lambda self: self.fail('a b' * 10**6)",
    );
    let (status, text) = folder.run(&["test", "strict.toml", "--seed", "5"]);
    assert!(status == 1 && text.contains("jobs.Huge.test") && text.len() < 100_000, "{status}, {} bytes", text.len());
}
