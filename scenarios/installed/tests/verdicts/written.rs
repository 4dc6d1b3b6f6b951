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
fn a_plan_stores_no_hash_of_a_password_and_four_digits_for_a_token() {
    for (secret, digits, status, hint) in
        [("hunter2", 0, 0, "were not compared"), ("k2Jd8sLq0Zx7Vb4Nm1Rt6Yw3", 4, 5, "a secret with another value")]
    {
        let folder = Folder::new("");
        folder.write("test.sh", "printenv DB_PASSWORD >/tmp/copy; false");
        let run = |arguments: &[&str], value: &str| Folder::finish(folder.command(arguments).env("DB_PASSWORD", value));
        expect(run(&["test", "--seed", "1", "--", "sh", "test.sh"], secret), 1, &[]);

        let plan = std::fs::read_to_string(folder.path(PLAN)).expect("the plan was saved");
        let (_, rest) = plan.split_once("[recorded.written]").expect("the plan has the table");
        let table: String = rest.lines().skip(1).take_while(|line| !line.is_empty()).collect();
        assert_eq!(table.len(), "all = ''".len() + digits, "{table}");

        expect(run(&["replay", "--as-recorded", PLAN], secret), 0, &[]);
        expect(run(&["replay", "--as-recorded", PLAN], &secret.replace('2', "3")), status, &[Prints(hint)]);
    }
}
