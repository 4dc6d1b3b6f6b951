//! Checks that the commands explain why two runs of the same plan differ.

use std::{
    fs,
    os::unix::fs::FileExt as _,
    sync::atomic::{AtomicBool, Ordering},
    thread,
    time::{Duration, UNIX_EPOCH},
};

use crate::{
    folder::{CLIENT, Folder},
    outcome::{
        AS_RECORDED,
        Sign::{Not, Prints, Says},
        expect,
    },
    wording,
};

#[test]
fn replay_names_the_files_that_have_changed() {
    let folder = Folder::new(&format!("[node.db]\ncommand = 'sh /here/start.sh'\n{CLIENT}faults = ['kill']\n"));
    let start = "exec /here/keeper serve log --loses\n";
    folder.write("start.sh", start);
    folder.write("unused.sh", "");
    expect(folder.line("run system.toml --seed 1"), 1, &[]);
    let plan = "target/reenact/faults-1.toml";
    let kept = fs::read_to_string(folder.path(plan)).expect("the run keeps its plan");
    for name in ["\"/here/start.sh\" = ", "\"/here/keeper\" = ", "/libc.so.6\" = "] {
        assert!(kept.contains(name), "{name} is not in {kept}");
    }
    folder.write("unused.sh", "other");
    let (status, text) = folder.run(&["replay", "--as-recorded", plan]);
    assert!(status == 0 && !text.contains(wording::HAS_CHANGED), "{text}");
    folder.write("start.sh", &start.replace(" --loses", ""));
    let (status, text) = folder.run(&["replay", "--as-recorded", plan]);
    assert_eq!((status, text.matches(wording::HAS_CHANGED).count()), (5, 1), "{text}");
    assert!(text.contains(&format!("/here/start.sh {}", wording::HAS_CHANGED)), "{text}");
}

/// Sets the modification time of a file to a day in 2024.
pub fn set_day(folder: &Folder, name: &str, day: u64) {
    let time = UNIX_EPOCH + Duration::from_secs((19_800 + day) * 86_400);
    fs::File::open(folder.path(name)).and_then(|file| file.set_modified(time)).expect("the file exists");
}

#[test]
fn replay_names_the_file_times_that_the_test_saw_if_the_run_differs() {
    let folder = Folder::new("");
    for (day, name) in (1..).zip(["src/schema", "generated", "unseen"]) {
        folder.write(name, "");
        set_day(&folder, name, day);
    }
    expect(folder.line("test --delay 0s --seed 1 -- test src/schema -nt generated"), 1, &[]);
    let replay = || folder.run(&["replay", "--as-recorded", "target/reenact/faults-1.toml"]);

    set_day(&folder, "generated", 4);
    set_day(&folder, "unseen", 0);
    expect(replay(), 0, &[Not(&Prints("/here/generated"))]);
    set_day(&folder, "src/schema", 5);
    expect(replay(), 5, &[Says(wording::SCHEMA_IS_NEWER), Not(&Prints("unseen"))]);
}

#[test]
fn determinism_shows_the_bytes_that_differ() {
    assert_shows_difference_after(1 << 10);
}

#[test]
#[ignore = "night: it records two million calls"]
fn determinism_shows_the_bytes_that_differ_after_a_million_calls() {
    assert_shows_difference_after(1 << 20);
}

fn assert_shows_difference_after(calls: u64) {
    let setup =
        format!("dd if=/dev/zero of=/dev/null bs=1 count={}; . /here/changing/file; sleep ${{n}}e-4", calls / 2);
    let system = format!("[node.db]\ncommand = '/here/keeper serve log'\nsetup = '{setup}'\n{CLIENT}");
    let folder = Folder::new(&system.replace("10s", "1s"));
    let (status, text) = run_while_a_file_changes(&folder, &["determinism", "system.toml", "--seeds", "1..1"]);
    let (_, found) = text.split_once(wording::FIRST_DIFFERENCE).unwrap_or_else(|| panic!("{text}"));
    let number: u64 = found.lines().next().and_then(|number| number.parse().ok()).expect("the event has a number");
    assert!(status == 3 && number > calls, "{text}");
    let is_shown = |mark| found.lines().any(|line| line.starts_with(mark) && line.contains("read = 9  \"n=00"));
    assert!(is_shown("    < ") && is_shown("    > "), "{text}");
}

#[test]
fn a_failure_that_does_not_repeat_names_the_host_files_that_changed() {
    let node = "[node.db]\nsetup = '. /here/constant; . /here/changing/file; sleep ${n}e-4'\n";
    let folder = Folder::new(&format!("{node}command = '/here/keeper serve log --loses'\n{CLIENT}faults = ['kill']\n"));
    folder.write("constant", "");
    let output = run_while_a_file_changes(&folder, &["run", "system.toml", "--seed", "1"]);
    expect(output, 3, &[Prints("./changing/file"), Not(&Prints("constant"))]);
}

/// Runs the program while `changing/file` keeps assigning new numbers to `n`.
fn run_while_a_file_changes(folder: &Folder, arguments: &[&str]) -> (i32, String) {
    let is_over = AtomicBool::new(false);
    folder.write("changing/file", "n=0000000");
    let file = fs::File::options().write(true).open(folder.path("changing/file")).expect("the file exists");
    thread::scope(|scope| {
        scope.spawn(|| {
            for number in (1..).take_while(|_| !is_over.load(Ordering::Relaxed)) {
                file.write_all_at(format!("n={number:07}").as_bytes(), 0).expect("the file is writable");
                thread::sleep(Duration::from_millis(10));
            }
        });
        let result = folder.run(arguments);
        is_over.store(true, Ordering::Relaxed);
        result
    })
}

#[test]
fn files_of_every_kind_have_simulated_times_after_a_power_loss() {
    let first = "ln -s v1 link; mkfifo pipe; mkdir folder; echo >file; sync";
    let look = "exec 3<>pipe; echo >&3; echo years: $(stat -c \"%y %z\" link pipe folder file . | grep -o 20..-)";
    let system = format!(
        "[node.db]\ncommand = 'if test -L link; then {look}; else {first}; fi; exec sleep 1d'\n[run]\ntime = '1s'"
    );
    let folder = Folder::new("");
    folder.write_plan(&system, "{ at = '100ms', do = 'power-loss', node = 'db', down = '100ms' }");
    let (status, log) = folder.run(&["replay", "plan.toml", "--log", "info"]);
    assert!(status == 0 && log.contains(&format!("years:{}\n", " 2023-".repeat(10))), "{log}");
}

#[test]
fn a_search_without_time_does_not_claim_that_runs_differ() {
    let program = "test -e started && exit 7; touch started; sync; exec sleep 1d";
    let folder = Folder::new(&format!("[node.db]\ncommand = '{program}'\n[run]\ntime = '2s'\nfaults = ['kill']"));
    expect(folder.line("run system.toml --seed 1"), 1, &[]);
    let (status, text) = folder.run(&["shrink", "target/reenact/faults-1.toml", "--budget", "1ms", "-o", "small.toml"]);
    assert!(status == 3 && text.contains(wording::NO_TIME_TO_SHRINK), "{text}");
    expect(folder.line("replay --as-recorded small.toml"), 0, &[AS_RECORDED]);
}
