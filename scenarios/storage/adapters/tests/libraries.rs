//! SQLite and LMDB are the controls: they lose nothing that they acknowledge. If the simulated disk
//! lost too much, they would fail first. The others fail, as FINDINGS.md says.

use std::{
    fs,
    io::Read as _,
    ops::RangeInclusive,
    path::Path,
    process::{Command, Stdio},
    sync::mpsc,
    time::Duration,
};

/// Runs a command in this folder, and returns the exit status and the output.
fn run(program: &str, arguments: &[&str], folder: &Path) -> (Option<i32>, String) {
    let output = Command::new(program).args(arguments).current_dir(folder).output().expect("the program starts");
    let text = [output.stdout, output.stderr].map(|bytes| String::from_utf8_lossy(&bytes).into_owned()).concat();
    (output.status.code(), text)
}

fn folder() -> tempfile::TempDir {
    tempfile::tempdir().expect("a temporary folder can be created")
}

fn survives(program: &str) {
    let folder = folder();
    let (status, text) = run(program, &["run", "kill", "ext4", "--seeds", "1..50"], folder.path());
    assert_eq!(status, Some(0), "{text}");
    // The same test must notice a disk that does not keep its promises.
    let broken = ["run", "ext4", "--seeds", "1..20", "--fail-fast", "--defect", "syncs-do-nothing"];
    let (status, text) = run(program, &broken, folder.path());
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

/// Runs a library until it fails with these words, and checks that it fails in the same way on the
/// real file system.
fn fails(program: &str, scenario: &str, words: &str) {
    fails_with(program, scenario, 1..=50, words);
}

fn fails_with(program: &str, scenario: &str, mut seeds: RangeInclusive<u64>, words: &str) {
    let (folder, mut printed) = (folder(), String::new());
    let fails_alike = seeds.any(|seed| {
        let (status, text) = run(program, &["run", scenario, "--seeds", &format!("{seed}..{seed}")], folder.path());
        printed += &text;
        let state = text.lines().find_map(|line| line.strip_prefix("Open:")?.split(' ').next_back());
        state.filter(|_| status == Some(1)).is_some_and(|state| {
            let (status, text) = run(program, &["open", state], folder.path());
            printed += &text;
            status == Some(1) && text.contains("On the real file system, the ") && text.contains(words)
        })
    });
    assert!(fails_alike, "no failure has the words `{words}`:\n{printed}");
}

#[test]
fn sled_loses_acknowledged_batches() {
    fails(env!("CARGO_BIN_EXE_sled"), "ext4", "lost-commit");
}

#[test]
fn sled_never_opens_after_a_kill() {
    fails(env!("CARGO_BIN_EXE_sled"), "kill", "Read corrupted data");
}

#[test]
fn redb_never_opens_after_a_kill() {
    fails_with(env!("CARGO_BIN_EXE_redb"), "kill", 101..=150, "magic number mismatch");
}

#[test]
fn okaywal_never_opens_after_a_kill() {
    fails(env!("CARGO_BIN_EXE_okaywal"), "kill", "did not contain magic code");
    fails(env!("CARGO_BIN_EXE_okaywal"), "kill", "crc check failed");
}

#[test]
fn rusty_leveldb_loses_acknowledged_batches() {
    fails(env!("CARGO_BIN_EXE_leveldb"), "ext4", "lost-commit");
}

#[test]
fn jammdb_damages_committed_data() {
    fails(env!("CARGO_BIN_EXE_jammdb"), "ext4", "a value that no batch wrote");
}

#[test]
fn persy_damages_its_store() {
    fails(env!("CARGO_BIN_EXE_persy"), "ext4", "the snapshot is broken");
}

#[test]
fn nebari_cannot_read_after_a_failed_sync() {
    fails(env!("CARGO_BIN_EXE_nebari"), "faults", "unexpected end of file");
}

#[test]
fn parity_db_never_opens_after_a_power_loss() {
    fails_with(env!("CARGO_BIN_EXE_parity-db"), "ext4", 1..=10, "Unsupported database version 0");
}

#[test]
fn agdb_damages_committed_data() {
    fails_with(env!("CARGO_BIN_EXE_agdb"), "ext4", 1..=10, "Failed to create database");
}

#[test]
fn rustbreak_loses_the_last_save() {
    fails(env!("CARGO_BIN_EXE_rustbreak"), "kill", "Could not deserialize the value");
    fails(env!("CARGO_BIN_EXE_rustbreak"), "ext4", "lost-commit");
}

#[test]
fn yaque_never_opens_after_a_kill() {
    // With other seeds, it often hangs.
    fails_with(env!("CARGO_BIN_EXE_yaque"), "kill", 49..=49, "failed to parse recv lock file");
}

#[test]
fn commitlog_never_opens_after_a_kill() {
    fails_with(env!("CARGO_BIN_EXE_commitlog"), "kill", 51..=100, "does not contain Version 1 magic");
}

#[test]
fn simple_wal_loses_acknowledged_batches() {
    fails(env!("CARGO_BIN_EXE_simple-wal"), "ext4", "lost-commit");
}

#[test]
fn lmdb_never_opens_if_its_creation_is_interrupted() {
    fails_with(env!("CARGO_BIN_EXE_lmdb"), "kill", 1000..=1001, "File is not an LMDB file");
}

#[test]
fn rkv_damages_committed_data() {
    fails(env!("CARGO_BIN_EXE_rkv"), "ext4", "a value that no batch wrote");
    fails(env!("CARGO_BIN_EXE_rkv"), "ext4", "file is not a valid database");
}

#[test]
fn pickledb_never_opens_after_a_power_loss() {
    fails(env!("CARGO_BIN_EXE_pickledb"), "ext4", "expected value at line 1 column 1");
}

#[test]
fn an_existing_folder_is_not_overwritten() {
    let folder = folder();
    let (_, text) = run(env!("CARGO_BIN_EXE_leveldb"), &["run", "ext4", "--seeds", "1..1"], folder.path());
    let state = text.lines().find_map(|line| line.strip_prefix("Open:")?.split(' ').next_back());
    let state = state.unwrap_or_else(|| panic!("no state was saved:\n{text}"));
    run(env!("CARGO_BIN_EXE_leveldb"), &["open", state], folder.path());
    let (status, text) = run(env!("CARGO_BIN_EXE_leveldb"), &["open", state], folder.path());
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
