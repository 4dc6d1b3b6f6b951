//! Tests the steps that wait for a function, the function list, and function coverage.

use std::{fs, process::Command};

use serde_json::Value;

use crate::{
    compilers::reached,
    folder::Folder,
    image,
    outcome::{
        Sign::{All, Checked, Class, Idle, Not, Prints, Says},
        expect,
    },
    promises::LOST,
    wording,
};

pub const RACES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/programs/races");

/// The window of the race is open at the entry of `clear_log`.
pub const RACE: &str =
    "{ on = { fact = 'enters', function = 'clear_log' }, within = '1s', do = 'hold', for = '250ms' }";

/// Runs a compiler in a folder.
#[track_caller]
pub fn compile(folder: &Folder, compiler: &str, arguments: &[&str]) {
    let status = Command::new(compiler).args(arguments).current_dir(folder.root()).status();
    assert!(status.is_ok_and(|status| status.success()), "`{compiler}` is missing, or fails");
}

/// A folder with the store in C.
pub fn with_store(flags: &[&str]) -> Folder {
    let (folder, source) = (Folder::new(&system("")), format!("{RACES}/store.c"));
    compile(&folder, "cc", &[&["-O1", "-fno-inline", "-pthread", "-o", "store", &source], flags].concat());
    folder
}

pub fn system(arguments: &str) -> String {
    format!(
        "[node.db]\ncommand = 'exec /here/store {arguments}'\n\
         [client]\nwrite = '/here/store ask $KEY $VALUE'\nread = '/here/store ask $KEY'\nevery = '10ms'\n\
         [run]\ntime = '1s'\nfaults = ['pause', 'hold']\n[admin.greet]\ncommand = 'true'\ndrawn = false\n"
    )
}

pub fn at(function: &str, rest: &str) -> String {
    format!("{{ on = {{ fact = 'enters', function = '{function}' }}, within = '9s', {rest} }}")
}

#[test]
fn a_hold_at_a_function_shows_a_race_between_two_calls() {
    let folder = with_store(&[]);
    let found = expect(folder.log(&system(""), RACE), 1, &[LOST, Says(wording::HOLD_IN_CLEAR_LOG)]);
    assert_eq!(folder.log(&system(""), RACE), found);
    folder.expect(&system("mended"), RACE, 0, Checked("acknowledged"));
    folder.expect(&system(""), &RACE.replace("clear_log", "merge_log"), 0, Checked("acknowledged"));
}

#[test]
fn a_step_acts_at_the_nth_entry_before_the_function_runs() {
    let folder = with_store(&[]);
    for action in ["kill", "power-loss"] {
        let step =
            at("put", &format!("do = '{action}', node = 'same'")).replace("'put'", "'put', nth = 3, node = 'db'");
        let log = folder.log(&system("mended"), &step).text;
        let work = log
            .lines()
            .skip_while(|line| !line.contains(wording::SET_UP))
            .filter(|line| !line.contains(wording::SET_UP));
        let before: Vec<&str> = work.take_while(|line| !line.contains(&format!("step 1: {action}"))).collect();
        assert_eq!(before.iter().filter(|line| line.contains(wording::CLIENT_WRITES)).count(), 3, "{log}");
        assert!(before.last().is_some_and(|line| line.ends_with("db: <enters `put`>")), "{log}");
    }
    let log = folder.log(&system("mended"), &at("m*_log", "do = 'admin', name = 'greet'")).text;
    assert!(
        log.split_once("<enters `merge_log`>").is_some_and(|(_, rest)| rest.contains("<admin-ended> greet")),
        "{log}"
    );
}

#[test]
fn a_step_whose_entry_never_comes_changes_nothing() {
    let (folder, pause) = (with_store(&[]), "{ at = '0.3s', do = 'pause', node = 'db', for = '10ms' }");
    let trace = |steps: &str| {
        folder.replay(&system("mended"), steps).run()["trace"].as_str().expect("a run has a trace").to_owned()
    };
    let late = at("serve", "do = 'hold'").replace("'serve'", "'*e*', nth = 100_000_000");
    assert_eq!(trace(pause), trace(&format!("{pause}, {late}, {}", at("repair_log", "do = 'hold'"))));
    assert_ne!(trace(pause), trace(&format!("{pause}, {}", at("serve", "do = 'hold', for = '1ms'"))));
    folder.expect(&system("mended"), &late, 3, All(&[Class("unarmed"), Idle(1)]));
}

#[test]
fn a_stripped_program_has_addresses_and_a_library_has_names() {
    let folder = with_store(&["-s"]);
    let names = folder.run(&["list", "functions", "system.toml"]).1;
    let race = |name: &str| folder.replay(&system(""), &RACE.replace("clear_log", name)).status == 1;
    assert!(names.lines().all(|line| line.starts_with("store+0x")), "{names}");
    // Stripping moves no function, so a build with symbols has the address.
    let symbols =
        std::process::Command::new("nm").arg(with_store(&[]).path("store")).output().expect("the test needs `nm`");
    let symbols = String::from_utf8_lossy(&symbols.stdout);
    let symbol = symbols.lines().find(|line| line.ends_with(" clear_log")).expect(&symbols);
    let address = format!("store+0x{}", symbol.split(' ').next().unwrap().trim_start_matches('0'));
    let found = names.lines().filter_map(|line| line.split('\t').next()).find(|name| name.starts_with(&address));
    let found = found.expect(&names);
    assert!(race(found), "{found}");
    let other_build = with_store(&["-s", "-Wl,--build-id=0x0123456789012345678901234567890123456789"]);
    other_build.expect(&system("mended"), &RACE.replace("clear_log", found), 3, Says(wording::ADDRESS_OF_OTHER_BUILD));
    folder.expect(&system("mended"), &at("usleep", "do = 'hold', for = '5ms'"), 0, Checked("acknowledged"));
    let list = |pattern| folder.run(&["list", "functions", "system.toml", "--matching", pattern]).1;
    // The second name is an alias of `malloc`.
    assert!(list("uslee*").contains("/libc.so") && list("__libc_malloc").starts_with("__libc_malloc\t"));
    folder.expect(&system("mended"), &at("strlen", "do = 'hold'"), 3, Says(wording::SELECTED_BY_LOADER));
}

#[test]
fn a_program_in_an_image_has_readable_names() {
    let folder = image::folder(&[]);
    let text = "services:\n  db: {image: target/db.tar}\nx-reenact:\n  run: {time: 1s}\n  client:\n    \
                {image: target/db.tar, write: keeper set db $$KEY $$VALUE, read: keeper get db $$KEY}\n";
    let step = at("std::fs::File::sync_*", "do = 'hold', for = '20ms'");
    expect(folder.compose(text, &step), 0, &[Prints("`std::fs::File::sync_"), Not(&Idle(1))]);
}

#[test]
fn coverage_names_the_functions_that_no_run_has_reached() {
    let folder = with_store(&["-g"]);
    folder.write("system.toml", &system("mended").replace("faults = ['pause', 'hold']", "faults = []"));
    let coverage = |more: &[&str]| {
        folder.run(&[&["coverage", "system.toml", "--seeds", "1..2", "--out", "target/c"], more].concat())
    };
    // Only the client calls `ask`, and only nodes count.
    assert_eq!(reached(&folder, &["--seeds", "1..2"]), (7, vec!["ask".to_owned(), "repair_log".to_owned()]));
    let read = |name: &str| fs::read_to_string(folder.path("target/c").join(name)).expect("the command has written it");
    let (page, lcov) = (read("index.html"), read("coverage.info"));
    assert!(page.contains("<code>repair_log</code>") && !page.contains("<code>clear_log</code>"));
    let line = include_str!("../programs/races/store.c").lines().position(|line| line.starts_with("void repair_log"));
    let record = format!("FN:{},repair_log\nFNDA:0,repair_log\n", line.expect("the source has it") + 1);
    assert!(lcov.starts_with(&format!("SF:{RACES}/store.c\n")) && lcov.contains(&record), "{lcov}");
    assert!(lcov.contains("FNDA:2,clear_log\n"), "{lcov}");
    let json: Value = serde_json::from_str(&coverage(&["--json", "--library", "libc.*"]).1).expect("it prints JSON");
    assert_eq!((json["runs"].as_u64(), json["programs"].as_array().map(Vec::len)), (Some(2), Some(2)));
    assert_eq!(coverage(&["--library", "libnone*"]).0, 3);
}

#[test]
fn coverage_fails_with_a_run_unless_its_failure_is_known() {
    let system = "[node.db]\ncommand = '/here/node'\nready = 'true'\n[run]\ntime = '5s'\nfaults = []\n";
    let folder = Folder::new(system);
    folder.write("node.c", "int sleep(int); int main(void) { sleep(3); return 7; }");
    compile(&folder, "cc", &["-g", "-o", "node", "node.c"]);
    let coverage = || folder.run(&["coverage", "system.toml", "--seeds", "1", "--out", "target/c"]);
    expect(coverage(), 1, &[Prints("1 failed and ended early")]);
    assert!(folder.path("target/c/index.html").exists());

    folder.write("system.toml", &format!("{system}known = ['silent exit, status seven']\n"));
    expect(coverage(), 0, &[Prints("1 failed and ended early")]);
}

#[test]
fn coverage_keeps_functions_of_one_name_apart() {
    let folder = Folder::new("[node.db]\ncommand = '/here/node'\nready = 'true'\n[run]\ntime = '1s'\nfaults = []\n");
    folder.write("a.c", "int pause(void); static void flush(void) {} int main(void) { flush(); return pause(); }");
    folder.write("b.c", "static void flush(void) {} void (*unused)(void) = flush;");
    let coverage = |flag, pattern| {
        compile(&folder, "cc", &[flag, "-o", "node", "a.c", "b.c"]);
        folder.run(&["coverage", "system.toml", "--seeds", "1", "--matching", pattern])
    };
    expect(coverage("-g", "flsh"), 0, &[Prints("`flsh`")]);
    assert_eq!(reached(&folder, &["--seeds", "1"]), (2, vec!["flush".to_owned()]));
    expect(coverage("-s", "*"), 3, &[Says(wording::STRIPPED)]);
}

#[test]
fn a_plan_without_overtime_has_only_the_holds_that_fit() {
    let folder = with_store(&[]);
    let client = "[client]\ncommand = 'for n in 1 2 3 4 5 6; do /here/store ask k $n; sleep 0.5; done'";
    let run = "[run]\ntime = '3s'\nfaults = ['hold']";
    folder.write("system.toml", &format!("[node.db]\ncommand = 'exec /here/store'\n{client}\n{run}"));
    let mut plans = (1..=4).map(|seed| folder.run(&["plan", "system.toml", "--seed", &seed.to_string()]).1);
    let plan = plans.find(|plan| plan.contains("\"enters\"")).expect("a plan has holds");
    assert!(plan.matches("\"enters\"").count() <= 10, "{plan}");
}
