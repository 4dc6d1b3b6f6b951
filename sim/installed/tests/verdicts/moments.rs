//! Tests the ways to inspect a replay: `enter`, log filters, and the progress reports of long commands.

use std::{
    io::{BufRead as _, BufReader, Read as _},
    process::{Command, Stdio},
};

use crate::{
    folder::Folder,
    image,
    outcome::{
        Outcome,
        Sign::{Prints, Says},
        expect,
    },
    wording,
};

const TICKS: &str = "n=0; while sleep 0.5; do n=$((n + 1)); echo $n >ticks; echo tick $n; done";

fn enter(folder: &Folder, arguments: &[&str], lines: &[&str]) -> Outcome {
    let lines = lines.iter().flat_map(|line| ["-c", line]);
    folder.outcome(&[&["enter", "plan.toml"], arguments, &lines.collect::<Vec<_>>()].concat())
}

#[test]
fn commands_run_at_a_time_of_the_replay_and_reach_the_peers() {
    let folder = image::folder(&[]);
    let clock = format!("[node.clock]\nimage = 'target/db.tar'\nentrypoint = ['sh', '-c', '{TICKS}']\n");
    folder.write("system.toml", &format!("{clock}[node.db]\ncommand = '/here/keeper serve log'\n[run]\nfaults = []\n"));
    let plan = folder.run(&["plan", "system.toml", "--seed", "1"]).1;
    let system = plan.split("'''").nth(1).unwrap().replace("[run]", "[run]\ntime = '3s'");
    folder.write_plan(&system, "{ at = '2s', do = 'power-loss', node = 'db', down = '500ms' }");
    let lines = ["a=$(cat ticks); echo $a >first", ":wait 1s", "echo passed $(($(cat ticks) - $(cat first)))"];
    expect(enter(&folder, &["--at", "200ms"], &lines), 0, &[Prints("passed 2")]);
    let lines = ["id -un; keeper set db k peer", ":on db", "cat log"];
    expect(enter(&folder, &["clock", "--at", "1s"], &lines), 0, &[Prints("db set k peer")]);
    expect(enter(&folder, &["db", "--at", "2.2s"], &["ls"]), 0, &[Says(wording::GETS_POWER), Prints("log")]);
    expect(enter(&folder, &["db"], &["exit 3"]), 1, &[Says(wording::RUN_PASSED), Says(wording::STATUS_3)]);
    expect(enter(&folder, &["dp"], &[]), 2, &[Prints("clock, db")]);
}

#[test]
fn a_log_shows_only_the_named_machines_and_times() {
    let folder = Folder::new("");
    let nodes = format!("[node.a]\ncommand = '{TICKS}'\n[node.b]\ncommand = '{TICKS}'\n[run]\ntime = '3s'");
    folder.write_plan(&nodes, "");
    let log = |more: &str| folder.run(&format!("replay plan.toml --log info {more}").split(' ').collect::<Vec<_>>());
    let (status, text) = log("--only b --from 1.1s --until 2.1s");
    assert_eq!((status, text.matches("b: tick").count(), text.matches("a: tick").count()), (0, 2, 0), "{text}");
    expect(log("--only c"), 2, &[Prints("`c`")]);
}

#[test]
fn open_takes_the_machine_that_has_failed() {
    let nodes = "[node.other]\ncommand = 'exec sleep 1d'\n[node.db]\ncommand = 'mkdir started && exec sleep 1d'";
    let folder = Folder::new(&format!("{nodes}\n[run]\ntime = '2s'\nfaults = ['kill']"));
    let (status, text) = folder.run(&["run", "system.toml", "--seeds", "1..8", "--fail-fast", "--jobs", "1", "-v"]);
    assert_eq!(status, 1, "{text}");
    let state =
        text.lines().find_map(|line| line.strip_prefix(wording::OPEN_COMMAND)?.split(' ').next_back()).expect(&text);
    expect(folder.run(&["open", state, "--only-files"]), 0, &[Says(wording::FILES_OF_DB)]);
    expect(folder.run(&["open", state, "other", "--only-files"]), 0, &[Says(wording::FILES_OF_OTHER)]);
}

#[test]
fn a_long_command_says_through_a_pipe_where_it_is_and_that_it_was_interrupted() {
    let folder = Folder::new("[node.db]\ncommand = 'exec sleep 1d'\n[run]\ntime = '1s'\nfaults = []");
    let mut command = crate::tested::command();
    command.args(["run", "system.toml", "--seeds", "1..1000000", "--jobs", "1"]).current_dir(folder.root());
    let mut child =
        command.env("REENACT_PROGRESS", "100ms").stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    let mut progress = BufReader::new(child.stderr.take().unwrap()).lines().map(Result::unwrap);
    assert!(progress.any(|line| line.contains("1000000")));
    assert!(Command::new("kill").args(["-INT", &child.id().to_string()]).status().unwrap().success());
    let mut text = String::new();
    child.stdout.take().unwrap().read_to_string(&mut text).unwrap();
    expect((child.wait().unwrap().code().unwrap(), text), 130, &[Says(wording::INTERRUPTED), Prints("1000000")]);
}

#[test]
fn a_halted_run_lists_the_processes_of_images_and_of_other_machines() {
    let folder = image::folder(&[]);
    let nodes = "[node.boxed]\nimage = 'target/db.tar'\n[node.plain]\ncommand = 'exec sleep 1d'\n[run]\nfaults = []";
    folder.write("system.toml", nodes);
    folder.write_plan(folder.run(&["plan", "system.toml", "--seed", "1"]).1.split("'''").nth(1).unwrap(), "");
    let mut command = crate::tested::command();
    command.args(["replay", "plan.toml", "--stop-at", "500ms"]).env("REENACT_CACHE", folder.path("target/cache"));
    let mut child = command.current_dir(folder.root()).stdout(Stdio::null()).stderr(Stdio::piped()).spawn().unwrap();
    // The run writes all lines at once, and `plain` has started last.
    let lines = BufReader::new(child.stderr.take().unwrap()).lines().map(Result::unwrap);
    let before: Vec<String> = lines.take_while(|line| !line.ends_with(wording::SLEEP_ON_PLAIN)).collect();
    assert!(Command::new("kill").args(["-INT", &child.id().to_string()]).status().unwrap().success());
    child.wait().unwrap();
    assert!(before.iter().any(|line| line.ends_with(wording::KEEPER_ON_BOXED)), "{before:?}");
}

#[test]
#[ignore = "slow: it needs gdb"]
fn the_suggested_gdb_shows_the_stack_of_the_program() {
    let folder = Folder::new("");
    folder
        .write("server.c", "#include <unistd.h>\nvoid await_work(void) { sleep(999); }\nint main() { await_work(); }");
    crate::functions::compile(&folder, "cc", &["-g", "-o", "server", "server.c"]);
    folder.write_plan("[node.db]\ncommand = 'exec /here/server'", "");
    let mut command = crate::tested::command();
    command.args(["replay", "plan.toml", "--stop-at", "500ms"]).current_dir(folder.root());
    let mut child = command.stdout(Stdio::null()).stderr(Stdio::piped()).spawn().unwrap();
    let mut lines = BufReader::new(child.stderr.take().unwrap()).lines().map(Result::unwrap);
    let line = lines.find(|line| line.ends_with(wording::SERVER_ON_DB)).expect("the run halts");
    let gdb = Command::new("sh").args(["-c", &format!("echo backtrace | {line}")]).current_dir(folder.root()).output();
    assert!(Command::new("kill").args(["-INT", &child.id().to_string()]).status().unwrap().success());
    child.wait().unwrap();
    let gdb = gdb.unwrap();
    assert!(String::from_utf8_lossy(&gdb.stdout).contains("await_work () at server.c:2"), "{gdb:?}");
}
