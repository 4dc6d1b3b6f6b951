//! Tests SQLite and LMDB as controls, because they never lose an acknowledged write. If the simulated disk lost more
//! than a real one can, these tests would fail first.

#[path = "adapter/command.rs"]
mod command;

use std::{
    fs,
    io::Read as _,
    process::{Command, Stdio},
    sync::mpsc,
    time::Duration,
};

use command::{folder, run};

/// The arguments for runs on a disk that does not keep its guarantees.
const WITHOUT_SYNCS: [&str; 7] = ["run", "ext4", "--seeds", "1..20", "--fail-fast", "--defect", "syncs-do-nothing"];

fn survives(program: &str) {
    let folder = folder();
    let (status, text) = run(program, &["run", "kill", "ext4", "--seeds", "1..50"], folder.path());
    assert_eq!(status, Some(0), "{text}");
    // The same test must notice a disk that does not keep its promises.
    let (status, text) = run(program, &WITHOUT_SYNCS, folder.path());
    assert_eq!(status, Some(1), "{text}");
}

#[test]
fn sqlite_keeps_every_acknowledged_batch() {
    survives(env!("CARGO_BIN_EXE_sqlite"));
}

#[test]
fn lmdb_keeps_every_acknowledged_batch() {
    survives(env!("CARGO_BIN_EXE_lmdb"));
}

#[test]
fn an_existing_folder_is_not_overwritten() {
    let folder = folder();
    let (_, text) = run(env!("CARGO_BIN_EXE_sqlite"), &WITHOUT_SYNCS, folder.path());
    let state = text.lines().find_map(|line| line.strip_prefix("Open:")?.split(' ').next_back());
    let state = state.unwrap_or_else(|| panic!("no state was saved:\n{text}"));
    run(env!("CARGO_BIN_EXE_sqlite"), &["open", state], folder.path());
    let (status, text) = run(env!("CARGO_BIN_EXE_sqlite"), &["open", state], folder.path());
    assert!(status == Some(2) && text.contains("exists already; remove it"), "{text}");
}

/// The number of processes below this one.
fn descendants(process: u32) -> usize {
    let threads = fs::read_dir(format!("/proc/{process}/task")).into_iter().flatten().flatten();
    let lists = threads.filter_map(|thread| fs::read_to_string(thread.path().join("children")).ok());
    let children: Vec<u32> = lists.flat_map(|list| list.split(' ').flat_map(str::parse).collect::<Vec<_>>()).collect();
    children.len() + children.into_iter().map(descendants).sum::<usize>()
}

#[test]
fn nothing_is_left_after_a_kill() {
    let folder = folder();
    // All processes of the run inherit descriptor 3, so the pipe closes with the last of them.
    let script = "exec 3>&1 >/dev/null 2>&1; exec \"$0\" run kill --seeds 1..1000000 --jobs 1";
    let mut shell = Command::new("sh");
    shell.args(["-c", script, env!("CARGO_BIN_EXE_sqlite")]).current_dir(folder.path()).stdout(Stdio::piped());
    let mut program = shell.spawn().expect("the shell starts");
    // The worker, a process that waits, one that controls the machine, and the program on it.
    while descendants(program.id()) < 4 {
        assert_eq!(program.try_wait().expect("it is a child"), None, "the run ends too early");
        std::thread::yield_now();
    }
    program.kill().expect("it runs");
    program.wait().expect("it is a child");
    let (sender, ended) = mpsc::channel();
    let mut pipe = program.stdout.take().expect("it is piped");
    std::thread::spawn(move || sender.send(pipe.read_to_end(&mut Vec::new()).is_ok()));
    assert_eq!(ended.recv_timeout(Duration::from_secs(60)), Ok(true), "a process is left");
    let left: Vec<_> = fs::read_dir(folder.path()).expect("it exists").flatten().map(|entry| entry.path()).collect();
    assert_eq!(left, [] as [std::path::PathBuf; 0]);
}
