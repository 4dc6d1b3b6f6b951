//! Checks that the commands notice if two runs of a plan write different bytes, and say where.

use serde_json::json;

use crate::{
    folder::Folder,
    functions::compile,
    outcome::{
        AS_RECORDED,
        Sign::{Not, Prints},
        expect,
    },
};

const PLAN: &str = "target/reenact/faults-1.toml";

/// A folder whose system file runs `command` as its test, and which has the program `leak`.
fn with_test(command: &str) -> Folder {
    let folder = Folder::new(&format!("[test]\ncommand = '{command}'\ndelay = '0s'"));
    folder.write("leak.c", include_str!("leak.c"));
    compile(&folder, "cc", &["-mrdrnd", "-o", "leak", "leak.c"]);
    folder
}

#[test]
fn a_failure_with_different_bytes_counts_but_is_not_as_recorded() {
    let folder = with_test("./leak 1");
    let found = expect(folder.line("run system.toml --seed 1"), 1, &[]);
    let places = ["/disk/copied", "/disk/mapped", "/disk/written", "a pipe", "a socket", "standard output"];
    assert_eq!(found.run()["differing_writes"], json!(places.map(|place| format!("leak on test to {place}"))));

    let replayed = expect(folder.outcome(&["replay", "--as-recorded", PLAN]), 5, &[Not(&AS_RECORDED)]);
    assert_eq!(replayed.run()["trace"], found.run()["trace"]);
    assert!(replayed.json["plans"][0]["differences"].to_string().contains("leak on test to /disk/"), "{replayed}");
}

#[test]
fn a_failure_counts_and_shrinks_if_its_writes_differ_in_length() {
    let folder = with_test("./leak 1 lengths");
    expect(folder.run(&["run", "system.toml", "--seed", "1"]), 1, &[Prints("/disk/written")]);
    expect(folder.run(&["shrink", PLAN, "-o", "target/reenact/small.toml"]), 0, &[]);
}

#[test]
fn determinism_names_the_file_with_different_bytes_among_many() {
    let folder = with_test("mkdir many; for n in $(seq 99); do echo >many/$n; done; ./leak 0");
    expect(folder.line("determinism system.toml --seeds 1..1"), 3, &[Prints("leak on test to /disk/written")]);
}

#[test]
fn simulated_random_bytes_and_the_cache_of_python_are_as_recorded() {
    let folder =
        with_test("od -N8 /dev/urandom | tee file; mkdir __pycache__; stat -c %y leak.c >__pycache__/a; false");
    let found = expect(folder.line("run system.toml --seed 1"), 1, &[]);
    assert_eq!(found.run()["differing_writes"], json!([]));
    crate::differences::set_day(&folder, "leak.c", 1);
    expect(folder.outcome(&["replay", "--as-recorded", PLAN]), 0, &[AS_RECORDED]);
}

#[test]
fn a_plan_of_a_test_is_the_same_for_every_inherited_value_of_one_length() {
    let folder = Folder::new("");
    folder.write("test.sh", "echo $SHOP_CODE | cat - .env >/tmp/copy; false");
    let run = |arguments: &[&str], value: &str| Folder::finish(folder.command(arguments).env("SHOP_CODE", value));
    let saved = |value: &str| {
        folder.write(".env", value);
        // A plan records the times of the files that its test has seen.
        crate::differences::set_day(&folder, ".env", 1);
        let _ = std::fs::remove_dir_all(folder.path("target/reenact"));
        expect(run(&["test", "--seed", "1", "--", "sh", "test.sh"], value), 1, &[]);
        std::fs::read_to_string(folder.path(PLAN)).expect("the plan was saved")
    };
    assert_eq!(saved("hunter2"), saved("hunter3"));
    expect(run(&["replay", "--as-recorded", PLAN], "hunter3"), 0, &[Prints("were not compared")]);
}
