//! Checks that the search finds races between two system calls, in each language. `ci/install-tools` installs Go.

use std::fs;

use crate::{
    folder::Folder,
    functions::{RACES, compile, with_store},
    outcome::{
        Sign::{Fingerprint, Idle, Met, Not, Prints, Says},
        expect,
    },
    wording,
};

pub const GO: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../target/tools/bin/go");

/// The stores have no disk, so no fault may end them.
fn system(arguments: &str, run: &str) -> String {
    format!(
        "[node.db]\ncommand = 'exec /here/store {arguments}'\n\
         [client]\ncommand = 'python3 -S client.py'\ncount = 2\nevery = '50ms'\n\
         [run]\ntime = '3s'\nfaults = ['pause', 'slow-link', 'hold']\n{run}"
    )
}

/// The search finds the race by a hold in this function, and the mended store passes.
#[track_caller]
fn finds_the_race(folder: &Folder, held: &str) {
    folder.write("client.py", include_str!("../programs/races/client.py"));
    // A delay would show the race in C first.
    folder.write("system.toml", &system("", "without = ['delays']"));
    let found =
        expect(folder.line("run system.toml --fail-fast --jobs 1"), 1, &[Fingerprint("acknowledged/lost-write")]);
    let report = fs::read_to_string(folder.path(found.run()["report"].as_str().expect("the report is kept")));
    assert!(report.is_ok_and(|report| report.contains(held)), "{found}");
    folder.write("mended.toml", &system("mended", ""));
    expect(folder.line("run mended.toml --seeds 1..4"), 0, &[Met(&["fault", "hold"])]);
}

fn with_go(flags: &[&str]) -> Folder {
    let (folder, source) = (Folder::new(""), format!("{RACES}/store.go"));
    compile(&folder, GO, &[&["build", "-ldflags=-s", "-o", "store"], flags, &[&source]].concat());
    folder
}

#[test]
#[ignore = "night: it searches many seeds"]
fn a_race_in_c_needs_holds_and_shrinks_to_one() {
    let folder = with_store(&[]);
    finds_the_race(&folder, "`clear_log`");
    folder.write("without.toml", &system("", "without = ['holds', 'delays']"));
    assert_eq!(folder.run(&["run", "without.toml", "--seeds", "1..4"]).0, 0);
    let mut kept = fs::read_dir(folder.path("target/reenact")).expect("a failure is kept").flatten();
    let plan = kept.find(|file| file.path().extension() == Some("toml".as_ref())).expect("it has a plan").path();
    let (status, text) = folder.run(&["shrink", plan.to_str().expect("it is text"), "--budget", "30m"]);
    let holds: Vec<&str> = text.lines().filter(|line| line.contains("do = \"hold\"")).collect();
    assert!(status == 0 && matches!(holds[..], [hold] if hold.contains("\"clear_log\"")), "{text}");
    let ms = holds[0].split("for = \"").nth(1).and_then(|rest| rest.split("ms").next()?.parse::<f64>().ok());
    assert!(ms.is_some_and(|ms| ms <= 250.0), "the hold has grown: {text}");
}

#[test]
#[ignore = "night: it draws the plans of many seeds"]
fn some_holds_begin_after_a_pause_in_which_requests_queue_up() {
    let folder = with_store(&[]);
    folder.write("client.py", include_str!("../programs/races/client.py"));
    folder.write("system.toml", &system("", ""));
    let has_queued_hold = |seed: u64| {
        let (status, plan) = folder.run(&["plan", "system.toml", "--seed", &seed.to_string()]);
        assert_eq!(status, 0, "{plan}");
        let steps: Vec<&str> = plan.lines().filter(|line| line.starts_with("  { ")).collect();
        let is_held_after = |number: usize| {
            steps.iter().any(|step| step.contains(&format!("after = {number}, on = ")) && step.contains("\"hold\""))
        };
        (1..steps.len()).any(|index| {
            steps[index - 1].contains("\"client*\"") && steps[index].contains("\"pause\"") && is_held_after(index + 1)
        })
    };
    assert!((1..=20).any(has_queued_hold));
}

#[test]
#[ignore = "night: it searches many seeds"]
fn the_search_finds_a_race_in_rust() {
    let folder = Folder::new("");
    compile(&folder, "rustc", &["--edition=2024", "-O", "-o", "store", &format!("{RACES}/store.rs")]);
    finds_the_race(&folder, "`store::Store::clear_log`");
}

#[test]
#[ignore = "night: it searches many seeds"]
fn the_search_finds_a_race_of_goroutines() {
    finds_the_race(&with_go(&[]), "`main.(*store).clearLog`");
}

#[test]
#[ignore = "night: it compiles the runtime of Go a second time"]
fn a_position_independent_program_of_go_shows_its_inlined_functions() {
    let folder = with_go(&["-buildmode=pie"]);
    folder.write("client.py", include_str!("../programs/races/client.py"));
    let step = |name| format!("{{ on = {{ fact = 'enters', function = '{name}' }}, within = '2s', do = 'hold' }}");
    expect(folder.log(&system("", ""), &step("*.clearLog")), 1, &[Says(wording::GOROUTINE_HELD)]);
    folder.expect(&system("", ""), &step("*.isWrite"), 3, Says(wording::IS_WRITE_INLINED));
}

#[test]
#[ignore = "slow: it needs Python and a compiler of C++"]
fn a_library_of_cpp_that_is_loaded_later_has_readable_names() {
    let folder = Folder::new("");
    folder.write("log.cpp", "namespace db { struct Log { void flush(int); }; void Log::flush(int) {} }");
    compile(&folder, "c++", &["-shared", "-fPIC", "-s", "-o", "liblog.so", "log.cpp"]);
    let calls =
        "import ctypes, time; time.sleep(8); ctypes.CDLL('/here/liblog.so')._ZN2db3Log5flushEi(); time.sleep(99)";
    folder.write("server.py", calls);
    let system = "[node.db]\ncommand = 'python3 /here/server.py'\nready = 'true'\n[run]\ntime = '10s'\n";
    let step = "{ on = { fact = 'enters', function = 'db::Log::flush' }, within = '10s', do = 'hold' }";
    expect(folder.log(system, step), 0, &[Not(&Idle(1)), Prints("`db::Log::flush`")]);
}
