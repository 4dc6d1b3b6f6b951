//! Tests that each release can open, or safely refuses, the data directories that each release wrote.
//!
//! The directories are in `tests/golden/<release>/`. They show when a change breaks a format that a
//! release has already written. A release must find all data in a directory whose formats it can
//! read. It must refuse any other directory with an error that names the release, and must not
//! change any byte.
//!
//! `REENACT_REWRITE=1` writes the directories again. Use it only for formats that were never
//! released.

#![expect(clippy::disallowed_methods, reason = "golden directories are on the real disk")]

use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
};

use bytes::Bytes;
use node::{
    engine::{self, Engine, Family, WriteBatch},
    env::{Env, real},
    raftlog::{self, HardState, Layout, LogBatch, RaftLog},
    release::{RELEASES, RaftLogLayout, Release},
};
use raft::eraftpb::Entry;

const KEYS: u64 = 12;
/// Keys from this one on are only in the write-ahead log.
const FLUSHED: u64 = 9;
const REGION: u64 = 2;
const PEER: u64 = 3;
const ENTRIES: std::ops::RangeInclusive<u64> = 6..=20;

fn folder(release: &Release) -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("tests/golden").join(release.name)
}

fn options(release: &'static Release) -> engine::Options {
    engine::Options { release, blob_bytes_min: 256, compress_from: usize::MAX, ..engine::Options::default() }
}

fn log_options(release: &Release) -> raftlog::Options {
    raftlog::Options { layout: Layout::of(release), ..raftlog::Options::default() }
}

fn key(number: u64) -> Bytes {
    Bytes::from(format!("key-{number:02}"))
}

/// Every third value is short, so that it stays in the table.
fn value(number: u64) -> Bytes {
    let len = if number.is_multiple_of(3) { 10 } else { 300 };
    (0..len).map(|at| (number * 7 + at) as u8).collect::<Vec<_>>().into()
}

fn entry(index: u64) -> Entry {
    Entry { term: 5 + index / 10, index, data: value(index % KEYS), ..Entry::default() }
}

fn real_env(dir: &Path) -> Env {
    real::env(dir, None).expect("the directory exists")
}

async fn write(release: &'static Release, dir: &Path) {
    let env = real_env(dir);
    let engine =
        Engine::open(env.clone(), "engine", options(release)).await.expect("the engine opens an empty directory");
    for number in 0..KEYS {
        let mut batch = WriteBatch::new();
        batch.put(Family::Default, key(number), value(number));
        batch.put(Family::Write, key(number), Bytes::from_static(b"L"));
        engine.write(batch, true).await.expect("the write succeeds");
        if number + 1 == FLUSHED {
            engine.flush().await.expect("the flush succeeds");
        }
    }
    engine.stop().await.expect("the engine stops cleanly");
    let (log, _) = RaftLog::open(env, "", log_options(release)).await.expect("the raft log opens an empty directory");
    let mut batch = LogBatch::new();
    batch.start(REGION, PEER, ENTRIES.start() - 1, 5);
    batch.append(REGION, PEER, ENTRIES.map(entry).collect());
    batch.hard_state(REGION, PEER, 7, PEER, 19);
    log.write(batch, true).await.expect("the write succeeds");
}

/// Opens a directory as a store of this release does, and verifies all data.
async fn open(release: &'static Release, dir: &Path) -> Result<(), String> {
    let env = real_env(dir);
    raftlog::check_layout(&env, "", release).await.map_err(|error| error.to_string())?;
    let engine = Engine::open(env.clone(), "engine", options(release)).await.map_err(|error| error.to_string())?;
    for number in 0..KEYS {
        let found = engine.get(Family::Default, &key(number)).await.expect("the read succeeds");
        assert_eq!(found, Some(value(number)), "key {number}");
        let found = engine.get(Family::Write, &key(number)).await.expect("the read succeeds");
        assert_eq!(found.as_deref(), Some(&b"L"[..]), "key {number}");
    }
    engine.stop().await.expect("the engine stops cleanly");
    raftlog::import(&env, "", release, &log_options(release)).await.map_err(|error| error.to_string())?;
    let (log, regions) = RaftLog::open(env, "", log_options(release)).await.map_err(|error| error.to_string())?;
    let found = &regions[&REGION];
    assert_eq!((found.peer, found.first_index, found.last_index), (PEER, *ENTRIES.start(), *ENTRIES.end()));
    assert_eq!(found.hard_state, HardState { term: 7, vote: PEER, commit: 19 });
    assert_eq!(found.truncated, (ENTRIES.start() - 1, Some(5)));
    let entries = log.fetch(REGION, *ENTRIES.start(), ENTRIES.end() + 1, u64::MAX).await.expect("the read succeeds");
    assert_eq!(entries, ENTRIES.map(entry).collect::<Vec<_>>());
    Ok(())
}

fn files(dir: &Path) -> BTreeMap<PathBuf, Option<Vec<u8>>> {
    let mut found = BTreeMap::new();
    for item in fs::read_dir(dir).expect("the directory is readable") {
        let path = item.expect("the directory is readable").path();
        if path.is_dir() {
            found.extend(files(&path));
            found.insert(path, None);
        } else {
            let bytes = fs::read(&path).expect("the file is readable");
            found.insert(path, Some(bytes));
        }
    }
    found
}

fn copy(from: &Path) -> tempfile::TempDir {
    let to = tempfile::tempdir().expect("a temporary directory");
    for (path, bytes) in files(from) {
        let target = to.path().join(path.strip_prefix(from).expect("the path is in `from`"));
        fs::create_dir_all(target.parent().expect("the target has a parent")).expect("the directory can be created");
        match bytes {
            Some(bytes) => fs::write(target, bytes).expect("the file can be written"),
            None => fs::create_dir_all(target).expect("the directory can be created"),
        }
    }
    to
}

/// Whether `reader` can read everything that `writer` wrote.
fn reads(reader: &Release, writer: &Release) -> bool {
    let old = |release: &Release| release.raft_log == RaftLogLayout::Old;
    let log = match reader.raft_log {
        RaftLogLayout::Old => old(writer),
        RaftLogLayout::New => !old(writer),
        RaftLogLayout::NewImportingOld => true,
    };
    reader.reads_blobs_of(writer) && log
}

#[tokio::test]
async fn each_release_opens_readable_directories_and_leaves_others_unchanged() {
    let rewrite = std::env::var_os("REENACT_REWRITE").is_some();
    for writer in RELEASES {
        let golden = folder(writer);
        if rewrite {
            if golden.exists() {
                fs::remove_dir_all(&golden).expect("the directory can be deleted");
            }
            fs::create_dir_all(&golden).expect("the directory can be created");
            write(writer, &golden).await;
        }
        for reader in RELEASES {
            let dir = copy(&golden);
            let before = files(dir.path());
            let opened = open(reader, dir.path()).await;
            assert_eq!(opened.is_ok(), reads(reader, writer), "{writer} to {reader}: {opened:?}");
            if let Err(error) = opened {
                assert!(error.contains(reader.name) && error.contains("version"), "{writer} to {reader}: {error}");
                assert!(files(dir.path()) == before, "{reader} changed the directory of {writer}");
            }
        }
    }
}

#[tokio::test]
async fn a_raft_log_can_be_exported_and_imported_again() {
    let [old, new] = ["5.4.0", "6.1.0"].map(|name| Release::parse(name).expect("the release is in the table"));
    let dir = tempfile::tempdir().expect("a temporary directory");
    write(old, dir.path()).await;
    for _ in 0..2 {
        open(new, dir.path()).await.expect("the new release imports the old log");
        assert!(!dir.path().join(Layout::Old.directory()).exists());
        let before = files(dir.path());
        let refused = open(old, dir.path()).await.expect_err("the old release cannot read the new layout");
        assert!(refused.contains(Layout::New.directory()) && files(dir.path()) == before, "{refused}");
        for _ in 0..2 {
            let done = raftlog::export(&real_env(dir.path()), "", new, &log_options(new)).await;
            done.expect("an export can be repeated");
        }
        open(old, dir.path()).await.expect("the old release opens the exported log");
    }
}
