//! Tests of blob files: the formats of each release, refused formats, and garbage collection.

use std::{collections::BTreeMap, time::Duration};

use bytes::Bytes;
use engine::{Engine, Error, Family, Options, WriteBatch, fact::Fact};
use release::{RELEASES, Release};
use sim::{
    End, Seed, Simulation, World,
    disk::{CrashKeep, Fault, FaultRule},
};

use crate::bench;

const LONG: usize = 600;

struct Bench {
    process: sim::Process,
    handle: sim::Handle,
    events: bench::Events,
}

impl Bench {
    async fn new(sim: &Simulation) -> Bench {
        let process = sim.process("engine");
        let handle = bench::start(&process).await;
        Bench { process, handle, events: bench::Events::default() }
    }

    async fn open(&self, release: &str) -> Result<Engine, Error> {
        let options = Options {
            release: Release::parse(release).expect("the release is in the table"),
            blob_bytes_min: 300,
            blob_file_bytes: 4 << 10,
            level_zero_files: 100,
            level_zero_stall: 200,
            cache_bytes: 0,
            ..Options::default()
        };
        Engine::open(bench::env(&self.handle, &self.events, failpoints::Points::default()), "engine", options).await
    }

    /// Kills the process and starts it again with the same disk.
    async fn restart(&mut self) {
        self.process.kill();
        self.handle = bench::start(&self.process).await;
    }

    fn files(&self) -> BTreeMap<String, Vec<u8>> {
        let disk = self.process.disk();
        let paths = disk.visible_paths().into_iter();
        paths.filter_map(|path| Some((path.to_string(), disk.read(&path)?.to_vec()))).collect()
    }

    fn blobs(&self) -> Vec<String> {
        self.files().into_keys().filter(|path| path.ends_with(".blob")).collect()
    }

    fn events(&self, name: &str) -> Vec<Fact> {
        let events = self.events.lock();
        events.iter().filter(|fact| fact.name() == name).cloned().collect()
    }
}

fn run<Fut: Future<Output = ()> + Send + 'static>(body: impl FnOnce(Simulation) -> Fut + Send + 'static) {
    let outcome = World::new(Seed::new(1)).time_limit(Duration::from_secs(3600)).run(body);
    assert!(matches!(outcome.end, End::Finished(())), "{:?}", outcome.end);
}

fn key(number: u64) -> Bytes {
    Bytes::copy_from_slice(&number.to_be_bytes())
}

fn value(number: u64) -> Vec<u8> {
    let len = if number.is_multiple_of(3) { 20 } else { LONG };
    (0..len).map(|at| (number * 31 + at as u64) as u8).collect()
}

async fn write(engine: &Engine, numbers: impl Iterator<Item = u64>) {
    for number in numbers {
        let mut batch = WriteBatch::new();
        batch.put(Family::Default, key(number), value(number));
        engine.write(batch, false).await.expect("there is no fault");
    }
    engine.flush().await.expect("there is no fault");
}

async fn check_content(engine: &Engine, numbers: std::ops::Range<u64>) {
    for number in numbers.clone() {
        let found = engine.get(Family::Default, &key(number)).await.expect("there is no fault");
        assert_eq!(found.as_deref(), Some(&value(number)[..]), "key {number}");
    }
    let mut iter = engine.snapshot().iter(Family::Default, Bytes::new(), Bytes::new());
    for number in numbers {
        assert_eq!(iter.next().await.expect("there is no fault"), Some((key(number), value(number).into())));
    }
    assert_eq!(iter.next().await.expect("there is no fault"), None);
}

#[test]
fn each_release_reads_its_formats_and_does_not_touch_others() {
    for writer in RELEASES {
        run(move |sim| async move {
            let mut bench = Bench::new(&sim).await;
            let engine = bench.open(writer.name).await.expect("the disk is empty");
            write(&engine, 0..20).await;
            engine.stop().await.expect("there is no fault");
            let header = writer.blob_header_written;
            let start = bench.files()[&bench.blobs()[0]][..8].to_vec();
            assert_eq!(start[4..], u32::from(header).to_le_bytes(), "{writer}");
            let written = bench.events("manifest-edit-written").len();
            assert!(written > 0, "{writer} does not record its blob files");
            for reader in RELEASES {
                bench.restart().await;
                let before = bench.files();
                let opened = bench.open(reader.name).await;
                if reader.reads_blobs_of(writer) {
                    let engine = opened.unwrap_or_else(|error| panic!("{writer} to {reader}: {error}"));
                    check_content(&engine, 0..20).await;
                    // The writer writes its own manifest again for the next reader.
                    engine.stop().await.expect("there is no fault");
                    bench.restart().await;
                    let again = bench.open(writer.name).await;
                    if !writer.reads_blobs_of(reader) {
                        assert!(matches!(again, Err(Error::Refused { .. })), "{reader} back to {writer}");
                        bench.restart().await;
                        bench
                            .open(reader.name)
                            .await
                            .expect("the refusing release has not changed the disk")
                            .stop()
                            .await
                            .expect("there is no fault");
                        return;
                    }
                    again.expect("each release reads the format of the other").stop().await.expect("there is no fault");
                } else {
                    let error = opened.err().unwrap_or_else(|| panic!("{reader} opened files of {writer}"));
                    let Error::Refused { path, version, release, .. } = &error else { panic!("{error}") };
                    let tag = u64::from(writer.manifest_tag_written);
                    assert!(path.starts_with("engine/") && *release == reader.name && *version == tag, "{error}");
                    assert!(before == bench.files(), "{reader} has changed files of {writer}");
                }
            }
        });
    }
}

#[test]
fn a_blob_file_with_much_garbage_is_collected_after_its_last_snapshot() {
    run(|sim| async move {
        let mut bench = Bench::new(&sim).await;
        let engine = bench.open("8.5.0").await.expect("the disk is empty");
        write(&engine, 0..20).await;
        let first = bench.blobs();
        let before = engine.snapshot();
        write(&engine, 0..20).await;
        engine.compact(Family::Default, Bytes::new(), Bytes::new()).await.expect("there is no fault");
        write(&engine, 4..20).await;
        engine.compact(Family::Default, Bytes::new(), Bytes::new()).await.expect("there is no fault");
        sim.sleep(Duration::from_secs(1)).await;
        assert!(first.iter().all(|path| bench.blobs().contains(path)), "the snapshot still needs the old files");
        assert_eq!(
            before.get(Family::Default, &key(1)).await.expect("there is no fault").as_deref(),
            Some(&value(1)[..])
        );
        drop(before);
        sim.sleep(Duration::from_secs(1)).await;
        assert!(first.iter().all(|path| !bench.blobs().contains(path)), "an old file is still there");
        assert!(!bench.events("blob-gc").is_empty(), "the engine has collected no file with live values");
        check_content(&engine, 0..20).await;
        engine.stop().await.expect("there is no fault");
        bench.restart().await;
        check_content(&bench.open("8.5.0").await.expect("there is no fault"), 0..20).await;
    });
}

#[test]
fn compaction_moves_large_values_of_ingested_tables_out_of_them() {
    run(|sim| async move {
        let bench = Bench::new(&sim).await;
        let engine = bench.open("8.1.0").await.expect("the disk is empty");
        let disk = bench::env(&bench.handle, &bench.events, failpoints::Points::default()).disk;
        let mut writer = engine::table::Writer::create(&*disk, "outside").await.expect("there is no fault");
        for number in 0..20 {
            writer.add(key(number), &value(number)).await.expect("there is no fault");
        }
        writer.finish().await.expect("there is no fault");
        engine.ingest(vec![(Family::Default, "outside".to_owned())]).await.expect("there is no fault");
        assert_eq!(bench.blobs(), [""; 0]);
        engine.compact(Family::Default, Bytes::new(), Bytes::new()).await.expect("there is no fault");
        assert!(!bench.blobs().is_empty());
        check_content(&engine, 0..20).await;
    });
}

#[test]
fn rot_in_a_blob_file_is_detected_and_never_served() {
    run(|sim| async move {
        let bench = Bench::new(&sim).await;
        let engine = bench.open("8.5.0").await.expect("the disk is empty");
        write(&engine, 0..3).await;
        bench.process.disk().inject(FaultRule::new("*.blob", Fault::RotAt { offset: 100, len: 1 })).keep();
        let found = engine.get(Family::Default, &key(1)).await;
        assert!(matches!(&found, Err(Error::Corruption { path, .. }) if path.ends_with(".blob")), "{found:?}");
        assert!(!bench.events("engine-corruption").is_empty());
        let small = engine.get(Family::Default, &key(0)).await.expect("the table holds small values");
        assert_eq!(small.as_deref(), Some(&value(0)[..]));
    });
}

#[test]
fn recovery_deletes_blob_files_that_the_manifest_does_not_list() {
    run(|sim| async move {
        let mut bench = Bench::new(&sim).await;
        let engine = bench.open("8.1.0").await.expect("the disk is empty");
        write(&engine, 0..20).await;
        let known = bench.blobs();
        bench.process.disk().inject(FaultRule::new("*MANIFEST*", Fault::Error(5)).at_most(1)).keep();
        let mut batch = WriteBatch::new();
        batch.put(Family::Default, key(20), value(20));
        engine.write(batch, true).await.expect("the log has no fault");
        engine.flush().await.expect_err("the manifest has a fault");
        assert!(bench.blobs().len() > known.len());
        bench.process.crash(CrashKeep::Everything);
        bench.process.disk().heal();
        bench.handle = bench::start(&bench.process).await;
        let engine = bench.open("8.1.0").await.expect("the disk has no fault any more");
        assert_eq!(bench.blobs(), known);
        check_content(&engine, 0..21).await;
    });
}
