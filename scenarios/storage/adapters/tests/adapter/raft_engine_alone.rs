//! Reproduces the findings in raft-engine on the real file system, without the simulator.
//!
//! This file needs only `raft-engine`, `protobuf` and `tempfile`, so a maintainer can run it as an integration test.
//! Each test passes as long as its bug exists.

use std::{
    fs,
    io::{self, Seek, SeekFrom, Write},
    ops::RangeInclusive,
    path::Path,
    sync::{Arc, Mutex},
    thread,
};

use protobuf::well_known_types::UInt64Value;
use raft_engine::{
    Command, Config, Engine, LogBatch, MessageExt, ReadableSize,
    env::{DefaultFileSystem, FileSystem, Permission, WriteExt},
};

const REGION: u64 = 1;

#[test]
#[should_panic(expected = "assertion failed: pos == 0")]
fn a_purge_panics_if_a_new_leader_overwrites_entries_meanwhile() {
    let (folder, hooks) = (tempfile::tempdir().unwrap(), Hooks::default());
    let engine = Arc::new(open(folder.path(), &hooks));
    append(&engine, 1..=4).unwrap();
    purge(&engine).unwrap();
    append(&engine, 5..=6).unwrap();
    fill_files(&engine);
    // The purge has picked entries 5 and 6, and is about to write them.
    let writer = Arc::clone(&engine);
    hooks.before_write(move || {
        thread::spawn(move || append(&writer, 3..=6).unwrap()).join().unwrap();
        Ok(())
    });
    engine.purge_expired_files().unwrap();
}

#[test]
fn a_kill_after_a_full_disk_leaves_a_log_that_cannot_be_opened() {
    let opens_after = |failed_writes| {
        let (folder, hooks) = (tempfile::tempdir().unwrap(), Hooks::default());
        let config = |folder: &Path| Config { dir: folder.to_str().unwrap().to_owned(), ..Config::default() };
        let engine = Engine::open_with_file_system(config(folder.path()), Arc::new(hooks.clone())).unwrap();
        // The first failure starts a rotation, and the second one hits the header of the new file.
        (0..failed_writes).for_each(|_| hooks.before_write(no_space));
        assert_eq!(append(&engine, 1..=4).is_err(), failed_writes == 2);
        append(&engine, 1..=4).unwrap();
        // A kill leaves the files as they are now.
        let copy = tempfile::tempdir().unwrap();
        for file in fs::read_dir(folder.path()).unwrap().flatten() {
            fs::copy(file.path(), copy.path().join(file.file_name())).unwrap();
        }
        Engine::open(config(copy.path())).map(drop)
    };
    opens_after(1).unwrap();
    assert!(matches!(opens_after(2), Err(raft_engine::Error::Corruption(_))));
}

#[test]
fn a_cleaned_region_comes_back_after_a_failed_purge() {
    let first_index_after = |purge_fails| {
        let (folder, hooks) = (tempfile::tempdir().unwrap(), Hooks::default());
        let engine = open(folder.path(), &hooks);
        append(&engine, 1..=4).unwrap();
        purge(&engine).unwrap();
        command(&engine, Command::Clean);
        fill_files(&engine);
        if purge_fails {
            hooks.before_write(no_space);
        }
        assert_eq!(engine.purge_expired_files().is_err(), purge_fails);
        purge(&engine).unwrap();
        drop(engine);
        open(folder.path(), &hooks).first_index(REGION)
    };
    assert_eq!(first_index_after(false), None);
    assert_eq!(first_index_after(true), Some(1));
}

#[test]
fn compacted_entries_come_back_after_a_purge() {
    let (folder, hooks) = (tempfile::tempdir().unwrap(), Hooks::default());
    let engine = open(folder.path(), &hooks);
    append(&engine, 1..=4).unwrap();
    purge(&engine).unwrap();
    command(&engine, Command::Compact { index: 3 });
    purge(&engine).unwrap();
    assert_eq!(engine.first_index(REGION), Some(3));
    drop(engine);
    assert_eq!(open(folder.path(), &hooks).first_index(REGION), Some(1));
}

/// Opens an engine that starts a new file for each write.
fn open(folder: &Path, hooks: &Hooks) -> Engine<Hooks> {
    let config = Config {
        dir: folder.to_str().unwrap().to_owned(),
        target_file_size: ReadableSize(1),
        purge_threshold: ReadableSize(1),
        purge_rewrite_threshold: Some(ReadableSize::gb(1)),
        ..Config::default()
    };
    Engine::open_with_file_system(config, Arc::new(hooks.clone())).unwrap()
}

fn append(engine: &Engine<Hooks>, indexes: RangeInclusive<u64>) -> raft_engine::Result<usize> {
    let entries: Vec<_> = indexes.map(|value| UInt64Value { value, ..UInt64Value::default() }).collect();
    let mut batch = LogBatch::default();
    batch.add_entries::<Index>(REGION, &entries)?;
    engine.write(&mut batch, true)
}

fn command(engine: &Engine<Hooks>, command: Command) {
    let mut batch = LogBatch::default();
    batch.add_command(REGION, command);
    engine.write(&mut batch, true).unwrap();
}

/// Writes to another region, until all earlier writes are old enough for a purge.
fn fill_files(engine: &Engine<Hooks>) {
    for _ in 0..10 {
        let mut batch = LogBatch::default();
        batch.put(REGION + 1, b"key".to_vec(), b"value".to_vec()).unwrap();
        engine.write(&mut batch, true).unwrap();
    }
}

/// Moves all earlier writes out of the append queue.
fn purge(engine: &Engine<Hooks>) -> raft_engine::Result<Vec<u64>> {
    fill_files(engine);
    engine.purge_expired_files()
}

/// Fails as the default file system does for `ENOSPC`.
fn no_space() -> io::Result<()> {
    Err(io::Error::new(io::ErrorKind::StorageFull, "nospace"))
}

/// An entry consists of its index.
struct Index;

impl MessageExt for Index {
    type Entry = UInt64Value;

    fn index(entry: &UInt64Value) -> u64 {
        entry.value
    }
}

type Hook = Box<dyn FnOnce() -> io::Result<()> + Send>;

/// The default file system, with functions that run before the next writes, one for each write.
#[derive(Clone, Default)]
struct Hooks(Arc<Mutex<Vec<Hook>>>);

impl Hooks {
    fn before_write(&self, hook: impl FnOnce() -> io::Result<()> + Send + 'static) {
        self.0.lock().unwrap().insert(0, Box::new(hook));
    }
}

impl FileSystem for Hooks {
    type Handle = <DefaultFileSystem as FileSystem>::Handle;
    type Reader = <DefaultFileSystem as FileSystem>::Reader;
    type Writer = Writer;

    fn create<P: AsRef<Path>>(&self, path: P) -> io::Result<Self::Handle> {
        DefaultFileSystem.create(path)
    }

    fn open<P: AsRef<Path>>(&self, path: P, permission: Permission) -> io::Result<Self::Handle> {
        DefaultFileSystem.open(path, permission)
    }

    fn delete<P: AsRef<Path>>(&self, path: P) -> io::Result<()> {
        DefaultFileSystem.delete(path)
    }

    fn rename<P: AsRef<Path>>(&self, from: P, to: P) -> io::Result<()> {
        DefaultFileSystem.rename(from, to)
    }

    fn new_reader(&self, handle: Arc<Self::Handle>) -> io::Result<Self::Reader> {
        DefaultFileSystem.new_reader(handle)
    }

    fn new_writer(&self, handle: Arc<Self::Handle>) -> io::Result<Writer> {
        Ok(Writer { file: DefaultFileSystem.new_writer(handle)?, hooks: self.clone() })
    }
}

struct Writer {
    file: <DefaultFileSystem as FileSystem>::Writer,
    hooks: Hooks,
}

impl Write for Writer {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let hook = self.hooks.0.lock().unwrap().pop();
        hook.map_or(Ok(()), |hook| hook())?;
        self.file.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.flush()
    }
}

impl Seek for Writer {
    fn seek(&mut self, position: SeekFrom) -> io::Result<u64> {
        self.file.seek(position)
    }
}

impl WriteExt for Writer {
    fn truncate(&mut self, offset: usize) -> io::Result<()> {
        self.file.truncate(offset)
    }

    fn allocate(&mut self, offset: usize, size: usize) -> io::Result<()> {
        self.file.allocate(offset, size)
    }
}
