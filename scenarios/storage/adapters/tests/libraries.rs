//! Checks that the storage libraries fail as FINDINGS.md describes. These tests run nightly.

#[path = "adapter/command.rs"]
mod command;
#[path = "adapter/raft_engine_alone.rs"]
mod raft_engine_alone;

use std::ops::RangeInclusive;

use command::{folder, run};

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
fn raft_engine_never_opens_after_a_full_disk() {
    fails_with(env!("CARGO_BIN_EXE_raft-engine"), "faults", 1585..=1585, "cannot open the store: Corruption");
}

#[test]
fn raft_engine_survives_power_losses_only_if_syncs_work() {
    let (program, folder) = (env!("CARGO_BIN_EXE_raft-engine"), folder());
    let (status, text) = run(program, &["run", "ext4", "--seeds", "1..20"], folder.path());
    assert_eq!(status, Some(0), "{text}");
    let without_syncs = ["run", "ext4", "--seeds", "1..20", "--fail-fast", "--defect", "syncs-do-nothing"];
    let (status, text) = run(program, &without_syncs, folder.path());
    assert_eq!(status, Some(1), "{text}");
}
