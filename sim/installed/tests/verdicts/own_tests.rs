//! Tests the `test` command and the `[test]` table, which run a user's own tests.

use std::fs;

use crate::{
    folder::{CLIENT, Folder},
    outcome::{
        Outcome,
        Sign::{self, All, Fingerprint, Is, Lacked, Passed, Prints, Quotes, Says, Signal, Subject, WithoutFaults},
        expect,
    },
    wording,
};

/// It waits for a job with a sleep, so it fails on a busy host.
const FLAKY: &str = "(cat input; cat input; echo done > result) &\nsleep 0.02\ncat result\n";

pub const PASSES: Sign = Is("/test_verdict", "passes");
const FAILS: Sign = Is("/test_verdict", "fails");
pub const FLAKY_VERDICT: Sign = Is("/test_verdict", "flaky");

pub const SIMULATED: &str = "[ $(uname -r) != 6.1.0-reenact ]";

/// Tests a line for the shell.
pub fn test(folder: &Folder, options: &str, line: &str) -> Outcome {
    let arguments = ["test"].into_iter().chain(options.split_whitespace()).chain(["--", line]);
    folder.outcome(&arguments.collect::<Vec<_>>())
}

pub fn project(script: &str) -> Folder {
    let folder = Folder::new("");
    folder.write("input", "the input\n");
    folder.write("check.sh", script);
    folder
}

#[test]
#[ignore = "night: it shrinks a failure, and measures its rate"]
fn a_flaky_test_is_a_plan_for_replay_shrink_enter_and_confirm() {
    let (folder, old) = (project(FLAKY), project(FLAKY));
    fs::create_dir(folder.path("target")).unwrap();
    let found = test(&folder, "--junit target/junit.xml", "sh check.sh");
    let plan = found.run()["plan"].as_str().expect("it names the plan").to_owned();
    let found = expect(found, 1, &[FLAKY_VERDICT, Is("/runs", "20")]);
    let report = fs::read_to_string(folder.path(found.run()["report"].as_str().expect("it names the report"))).unwrap();
    assert!(report.contains("cat: result: No such file or directory"), "{report}");
    assert!(!folder.path("result").exists(), "the real directory stays as it is");
    assert!(fs::read_to_string(folder.path("target/junit.xml")).unwrap().contains("cat: result"));
    // A recorded failure gives the status 0 only if it repeats.
    expect(folder.run(&["replay", "--as-recorded", &plan]), 0, &[Prints("cat: result")]);
    // These seeds have delays after calls. `stalls` shrinks the other kinds.
    let mut busy =
        [5, 14, 20, 2, 8, 17].into_iter().map(|seed| test(&folder, &format!("--seed {seed}"), "sh check.sh"));
    // The status is also 1 if only the run on this host fails, but that leaves no plan.
    let found = busy.find(|found| !found.runs.is_empty()).expect("a busy host breaks the sleep");
    let plan = found.run()["plan"].as_str().expect("it names the plan").to_owned();
    expect(folder.line(&format!("shrink {plan} -o target/small.toml")), 0, &[]);
    let delays = |plan: &str| {
        folder.line(&format!("replay {plan} --bisect --log info")).text.matches(wording::THREAD_DELAYED).count()
    };
    let [before, after] = [&plan, "target/small.toml"].map(delays);
    assert!(before > 2 && (1..=2).contains(&after), "{before} delays, then {after}");
    let (status, text) = folder.run(&["enter", "target/small.toml", "-c", ":wait 5s", "-c", "cat result"]);
    expect((status, text), 0, &[Prints("done")]);
    let confirm = format!("confirm target/small.toml --old {} --runs 40", old.root().display());
    folder.write("check.sh", &FLAKY.replace("0.02", "0.03"));
    expect(folder.line(&confirm), 1, &[Is("/answer", "not-fixed")]);
    folder.write("check.sh", &FLAKY.replace("sleep 0.02", "wait"));
    expect(folder.line(&confirm), 0, &[Is("/answer", "fixed")]);
    expect(test(&folder, "", "sh check.sh"), 0, &[PASSES, Passed(20)]);
}

#[test]
fn a_failure_in_a_run_before_the_seeds_is_not_a_pass() {
    let folder = project("");
    // Each simulated run draws one of these numbers. So one of the tests fails in the first run, which has no seed.
    let with_number = |number: u8| {
        test(&folder, "--seed 1", &format!("{SIMULATED} || [ $(($(od -An -N1 -tu1 /dev/urandom) % 8)) != {number} ]"))
    };
    let found = (0..8).map(with_number).find(|found| found.status != 0 && found.has(Passed(1)));
    expect(found.expect("the failure is reported"), 1, &[FLAKY_VERDICT]);
}

#[test]
fn a_test_that_always_fails_says_whether_the_simulation_is_the_cause() {
    let folder = project("");
    for (options, line, status, sign) in [
        ("", "cat input", 0, All(&[PASSES, Passed(2)])),
        ("--results -", "echo not ok 1 - it", 1, All(&[FAILS, Fingerprint("test-passes/fails/it")])),
        ("", "kill -SEGV $$", 1, Signal(11)),
        ("--timeout 100ms", "sleep 1d", 1, All(&[FAILS, Fingerprint("test-passes/fails/timeout"), Quotes("100ms")])),
        ("", "trap 'kill 0' EXIT; exit 1", 1, FAILS),
        ("", SIMULATED, 3, Is("/test_verdict", "fails-only-simulated")),
        ("", &format!("! {SIMULATED}"), 1, Is("/test_verdict", "fails-only-without-simulation")),
        ("", "no-such-program", 3, Says(wording::CANNOT_START_PROGRAM)),
        ("--results -", "echo 1..0", 3, Says(wording::NO_CASE)),
        ("", "", 2, Says(wording::EMPTY_TEST)),
    ] {
        expect(test(&folder, &format!("--seeds 1..2 {options}"), line), status, &[sign]);
    }
}

#[test]
fn an_isolated_test_sees_its_project_its_tools_and_only_the_variables_that_it_may_share() {
    let (folder, tools) = (project(""), Folder::new(""));
    folder.write("venv/pyvenv.cfg", "");
    folder.write("venv/lib/module", "module");
    folder.write("target/reenact/earlier.toml", "reenact = 1\n");
    tools.write("data", "tool");
    let line = format!(
        "set -e; [ $PWD = {} ]; [ $(cat venv/lib/module $TOOLS/data) = moduletool ]; [ -z \"$SECRET\" ]; \
         [ ! -e target/reenact ]; rm input; mkdir new; touch ~/a /tmp/b; [ /tmp/b -nt check.sh ]",
        folder.root().canonicalize().unwrap().display()
    );
    // A table without the key `surroundings` is isolated, too.
    let mut command = folder.command(&["test", "--print", "--isolated", "--env", "TOOLS", "--", &line]);
    let table = Folder::finish(command.env("TOOLS", tools.root())).1;
    folder.write("released.toml", &table.replace("surroundings = \"isolated\"\n", ""));
    folder.write("system.toml", &table);
    for file in ["released.toml", "system.toml"] {
        let mut command = folder.command(&["run", file, "--json", "--seed", "1"]);
        expect(Folder::finish_json(command.env("SECRET", "hunter2")), 0, &[Passed(1)]);
    }
    let mut command = folder.command(&["test", "--json", "--isolated", "--seed", "1", "--", "[ $MODE ]"]);
    expect(Folder::finish_json(command.env("MODE", "1")), 3, &[Is("/test_verdict", "fails-only-simulated")]);
    assert!(folder.path("input").exists() && !folder.path("new").exists());
    expect(test(&folder, "--env MISSING", "true"), 2, &[Prints("--env MISSING=VALUE")]);
}

#[test]
fn a_large_directory_keeps_its_times_and_an_empty_one_exists() {
    let folder = project("");
    folder.write("large/CACHEDIR.TAG", "");
    folder.write("large/program", "");
    folder.write("large/source", "");
    let built = fs::File::open(folder.path("large/program")).unwrap();
    built.set_modified(std::time::UNIX_EPOCH + std::time::Duration::from_secs(1_750_000_000)).unwrap();
    fs::create_dir(folder.path("logs")).unwrap();
    let line = "[ large/source -nt large/program ] && echo > logs/run";
    expect(test(&folder, "--seed 1", line), 0, &[PASSES]);
}

#[test]
fn neither_a_known_case_nor_a_removed_one_hides_a_failure() {
    let script = "echo not ok 1 - test_old; echo not ok 2 - test_new; echo ok 3 - other; exit 1";
    let (folder, table) = (project(script), "[test]\ncommand = 'sh check.sh'\nresults = '-'\n");
    folder.write("system.toml", &format!("{table}[run]\nknown = ['test_old']"));
    expect(folder.line("run system.toml --seed 1"), 1, &[Fingerprint("test-passes/fails/test_new")]);
    folder.accept_weak("target/reenact/faults-1.toml");
    let regression = "replay target/reenact/faults-1.toml --system system.toml";
    folder.write("check.sh", "echo ok 1 - test_old; echo 'ok 2 - test_new # SKIP'; echo ok 3 - other");
    expect(folder.line(regression), 3, &[Lacked(&["test-case", "test_new"])]);
    folder.write("check.sh", "echo ok 1 - test_new");
    expect(folder.line(regression), 0, &[]);
    folder.write("system.toml", &table.replace("sh check.sh", "echo ok 1 - test_new"));
    expect(folder.line(regression), 3, &[Lacked(&["test-line", "sh check.sh"])]);
    folder.write("system.toml", &format!("{table}[run]\nknown = ['test-passes/fails/test_old']"));
    folder.write("check.sh", "echo not ok 1 - test_old; sleep 1d");
    expect(folder.line("run system.toml --seed 1"), 1, &[Fingerprint("test-passes/fails/timeout")]);
}

#[test]
fn an_entry_accepts_only_a_whole_name() {
    let folder = project("echo not ok 1 - test_save_all; exit 1");
    let corrected = "write \"test-passes/fails/test_save_all\"";
    for keys in ["", "old-known-rules = true"] {
        // Status 3 says that the only run ended in a known failure.
        for (name, status) in [("test_save", 1), ("test_save_all", 3)] {
            let known = format!("[run]\nknown = ['test-passes/fails/{name}']");
            folder.write("system.toml", &format!("[test]\ncommand = 'sh check.sh'\nresults = '-'\n{keys}\n{known}"));
            let (actual, text) = folder.run(&["run", "system.toml", "--seed", "1"]);
            assert_eq!((actual, crate::folder::one_line(&text).contains(corrected)), (status, status == 1), "{text}");
        }
    }
}

#[test]
fn with_a_system_the_test_runs_after_the_faults() {
    let client = "[client]\nsetup = '/here/keeper set db k v'\n[run]\ntime = '2s'\nfaults = ['kill']\nwithout = ['aimed-faults']\n";
    let system = |switch: &str| format!("[node.db]\ncommand = '/here/keeper serve log {switch}'\n{client}");
    let (folder, line) = (Folder::new(""), "[ $(./keeper get db k) = v ] && echo written > file");
    folder.write("system.toml", &system("").replace("[client]", "[client]\nverify = 'true'"));
    expect(test(&folder, "system.toml --seeds 1..3", line), 0, &[Passed(3)]);
    folder.write("system.toml", &system("--loses").replace("[client]", "[client]\nverify = 'true'"));
    expect(
        test(&folder, "system.toml --seeds 1..3", line),
        1,
        &[Fingerprint("test-passes/fails"), WithoutFaults("passes")],
    );
    folder.write(
        "system.toml",
        "[node.db]\ncommand = '/here/keeper serve log --loses'\n[run]\ntime = '1s'\nfaults = []\n",
    );
    expect(test(&folder, "system.toml --seed 1", "true"), 3, &[Says(wording::NEVER_TALKED)]);
    // The operations of a client do not make up for a test that fails, or for one that asks no machine.
    folder.write("system.toml", &format!("[node.db]\ncommand = '/here/keeper serve log'\n{CLIENT}faults = []\n"));
    expect(test(&folder, "system.toml --seed 1", "false"), 1, &[Fingerprint("test-passes/fails")]);
    expect(test(&folder, "system.toml --seed 1", "true"), 3, &[Says(wording::NEVER_TALKED)]);
}

#[test]
#[ignore = "slow: it needs Python"]
fn the_last_words_of_a_server_arrive_before_its_reset() {
    let script = "import socket\n\
        listener = socket.create_server(('127.0.0.1', 0))\n\
        client = socket.create_connection(listener.getsockname())\n\
        server, _ = listener.accept()\n\
        server.send(b'full'); server.close(); client.send(b'request')\n\
        assert client.recv(99) == b'full'\n\
        try:\n    while True: client.send(b'request')\n\
        except ConnectionError: pass\n";
    let folder = project("");
    folder.write("refuse.py", script);
    expect(test(&folder, "--delay 0s", "/usr/bin/python3 refuse.py"), 0, &[PASSES, Passed(20)]);
}

#[test]
fn the_table_refuses_what_only_a_system_has() {
    let folder = Folder::new("[test]\ncommand = 'true'\n[run]\nfaults = ['kill']\n");
    expect(folder.line("run system.toml"), 2, &[Prints("system.toml:4:"), Prints("`faults`")]);
    folder.write_plan("[test]\ncommand = 'true'\n", "{ at = '1s', do = 'kill', node = 'test' }");
    expect(folder.line("replay plan.toml"), 2, &[Says(wording::STEPS_WITHOUT_SYSTEM)]);
    folder.write("system.toml", &folder.run(&["test", "--print", "--", "test", "a b", "=", "a b"]).1);
    expect(folder.line("fuzz system.toml --seeds 1..6 --corpus target/c"), 0, &[Passed(6)]);
}

/// Tests a project whose `file` has a race that `sound` removes. A wrapper counts the builds.
fn compiled_once(folder: &Folder, tool: &str, options: &[&str], (file, racy, sound): (&str, &str, &str), case: &str) {
    const BUILDS: &str = "target/reenact-tests/builds";
    let path = format!("{}/../../target/tools/bin:{}", env!("CARGO_MANIFEST_DIR"), std::env::var("PATH").unwrap());
    folder.write(
        &format!("bin/{tool}"),
        &format!("#!/bin/sh\n[ $1 != test ] || echo >> {BUILDS}\nPATH=${{PATH%%:*}}:'{path}' exec {tool} \"$@\"\n"),
    );
    crate::functions::compile(folder, "chmod", &["+x", &format!("bin/{tool}")]);
    let test = || {
        let mut command = folder.command(&["test", "--json", "--seeds", "1..12", "--", &format!("bin/{tool}"), "test"]);
        Folder::finish_json(command.args(options).env("CGO_ENABLED", "0"))
    };
    expect(test(), 1, &[FLAKY_VERDICT, Subject(case)]);
    assert_eq!(fs::read_to_string(folder.path(BUILDS)).unwrap(), "\n");
    let text = fs::read_to_string(folder.path(file)).unwrap();
    folder.write(file, &text.replace(racy, sound));
    expect(test(), 0, &[PASSES, Passed(12)]);
    folder.write(file, &text.replace(racy, "a mistake"));
    expect(test(), 2, &[Says(wording::TESTS_DO_NOT_COMPILE)]);
    assert!(!folder.path("saved").exists());
}

#[test]
#[ignore = "slow: it compiles a crate"]
fn cargo_test_is_compiled_once() {
    let (folder, racy) = (Folder::new(""), "std::thread::sleep(std::time::Duration::from_millis(5));");
    folder.write("Cargo.toml", "[package]\nname = 'a'\nedition = '2021'\n[workspace]\n");
    let source = format!(
        "mod made;\n#[test]\nfn saves() {{\nlet job = std::thread::spawn(|| std::fs::write(\"saved\", \"1\"));\n{racy}\n\
         assert_eq!(std::fs::read(\"saved\").unwrap(), b\"1\");\n}}\n"
    );
    folder.write(
        "src/lib.rs",
        &source.replace("fn saves() {", "fn saves() { [\"MODE\", \"RUNNER\"].map(|it| std::env::var(it).unwrap());"),
    );
    // The test gets cargo's variables, and the project's runner starts it.
    folder
        .write(".cargo/config.toml", "[env]\nMODE = 'a'\n[target.x86_64-unknown-linux-gnu]\nrunner = 'env RUNNER=1'\n");
    // Each build needs the file that the script writes into the project, and none may leave it there.
    let script = "println!(\"cargo::rerun-if-changed=build.rs\"); std::fs::write(\"src/made.rs\", \"\").unwrap();";
    folder.write("build.rs", &format!("fn main() {{ {script} }}"));
    compiled_once(&folder, "cargo", &[], ("src/lib.rs", racy, "job.join().unwrap().unwrap();"), "a saves");
    assert!(!folder.path("src/made.rs").exists() && !folder.path("Cargo.lock").exists());
}

#[test]
#[ignore = "night: it compiles the library of Go"]
fn go_test_is_compiled_once() {
    let (folder, racy) = (Folder::new(""), "time.Sleep(5 * time.Millisecond)");
    folder.write("go.mod", "module a\ngo 1.22\n");
    let source = format!(
        "package a\nimport (\"os\"; \"testing\"; \"time\")\nvar _ = time.Now\nfunc TestSaves(t *testing.T) {{\n\
         done := make(chan error, 1)\n\
         go func() {{ f, _ := os.Create(\"new\"); f.Sync(); done <- os.Rename(\"new\", \"saved\") }}()\n{racy}\n\
         if _, err := os.Stat(\"saved\"); err != nil {{ t.Fatal(err) }}\n}}\n"
    );
    folder.write("a_test.go", &source);
    let outputs = ["cover.out", "cpu.out"];
    outputs.iter().for_each(|name| folder.write(name, "precious"));
    let options = ["-coverprofile=cover.out", "-cpuprofile", "cpu.out", "-o", "program"];
    compiled_once(&folder, "go", &options, ("a_test.go", racy, "<-done"), "a.TestSaves");
    assert_eq!(outputs.map(|name| fs::read_to_string(folder.path(name)).unwrap()), ["precious"; 2]);
    assert!(!folder.path("program").exists());
}
