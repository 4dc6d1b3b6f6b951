//! The trace of a simulation. Every step is numbered, and is also hashed if the run needs a hash.
//!
//! The trace keeps only the last steps, because the same seed gives the same trace again.
//! [`World::record`](crate::World::record) keeps all of them. A run has tens of thousands of steps,
//! so each must be cheap.
//!
//! The hash covers frames with their content, disk calls with their results, timers, processes,
//! clocks and events, each with its time. It does not depend on memory addresses, task ids, the
//! host, the build profile, or on earlier simulations in the same process.

use std::{
    fmt,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
};

use crate::lock::Mutex;
use bytes::Bytes;
use xxhash_rust::xxh3::xxh3_64;

use crate::event::{Cause, Event, ProcessEvent, Stamp, TraceStep};

/// The number of last steps that a trace always keeps.
pub const RECENT_STEPS: usize = 30;

/// The hash of bytes, as traces use it.
pub fn digest(bytes: &[u8]) -> u64 {
    xxh3_64(bytes)
}

/// A rolling hash over 64-bit words.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Mixer(u64);

impl Mixer {
    /// The hash of nothing.
    pub const fn new() -> Self {
        Mixer(0x9e37_79b9_7f4a_7c15)
    }

    /// Adds a word.
    #[inline]
    pub fn word(&mut self, word: u64) {
        let product = u128::from(self.0 ^ word) * 0xa076_1d64_78bd_642f;
        // Without the addition, a zero would stay zero.
        self.0 = ((product >> 64) as u64 ^ product as u64).wrapping_add(0xe703_7ed1_a0b4_28db);
    }

    /// Adds bytes.
    #[inline]
    pub fn bytes(&mut self, bytes: &[u8]) {
        self.word(bytes.len() as u64);
        self.word(digest(bytes));
    }

    /// Adds a name or a path.
    #[inline]
    pub fn text(&mut self, text: &str) {
        if text.len() > SHORT_BYTES {
            return self.bytes(text.as_bytes());
        }
        self.word(text.len() as u64);
        let (words, rest) = text.as_bytes().as_chunks::<8>();
        words.iter().for_each(|word| self.word(u64::from_le_bytes(*word)));
        if !rest.is_empty() {
            let mut last = [0; 8];
            last[..rest.len()].copy_from_slice(rest);
            self.word(u64::from_le_bytes(last));
        }
    }

    /// The hash of everything added so far.
    pub fn value(self) -> u64 {
        self.0
    }
}

/// Texts up to this length are hashed word by word, which is faster than hashing them as bytes.
const SHORT_BYTES: usize = 48;

impl Default for Mixer {
    fn default() -> Self {
        Self::new()
    }
}

/// The result of tracing a simulation.
#[derive(Clone, Debug)]
pub struct Trace {
    /// The rolling hash over all steps.
    pub hash: u64,
    /// The number of steps.
    pub steps: u64,
    /// The last [`RECENT_STEPS`] steps, oldest first.
    pub last: Vec<TraceStep>,
    /// All steps, after [`World::record`](crate::World::record).
    pub record: Option<Vec<TraceStep>>,
}

impl Trace {
    /// The stamp of the newest step.
    pub fn stamp(&self) -> Stamp {
        self.last.last().map_or_else(Stamp::default, TraceStep::stamp)
    }

    /// All steps as text, one line per step. Two processes can compare these lines.
    pub fn lines(&self) -> Option<Vec<String>> {
        Some(self.record.as_ref()?.iter().map(TraceStep::to_string).collect())
    }
}

/// The first place where two traces differ.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Difference {
    /// The index of the first different line, counted from 0.
    pub index: usize,
    /// The equal lines before it.
    pub before: Vec<String>,
    /// The lines of the left trace from there on; empty if it ended.
    pub left: Vec<String>,
    /// The lines of the right trace from there on; empty if it ended.
    pub right: Vec<String>,
}

/// The first difference of two printed traces, with up to `context` lines before and after it.
pub fn first_difference(left: &[String], right: &[String], context: usize) -> Option<Difference> {
    let index = left.iter().zip(right).position(|(l, r)| l != r).unwrap_or(left.len().min(right.len()));
    if index == left.len() && index == right.len() {
        return None;
    }
    let from = |lines: &[String]| lines.iter().skip(index).take(context.max(1)).cloned().collect();
    Some(Difference {
        index,
        before: left[index.saturating_sub(context)..index].to_vec(),
        left: from(left),
        right: from(right),
    })
}

impl fmt::Display for Difference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "the traces differ from line {}:", self.index + 1)?;
        for line in &self.before {
            writeln!(f, "  {line}")?;
        }
        for (mark, lines) in [('-', &self.left), ('+', &self.right)] {
            if lines.is_empty() {
                writeln!(f, "{mark} (ends)")?;
            }
            for line in lines {
                writeln!(f, "{mark} {line}")?;
            }
        }
        Ok(())
    }
}

/// The trace of a running simulation.
///
/// A simulation has one thread. The counters are atomic only because several objects share the
/// tracer.
pub(crate) struct Tracer {
    hash: AtomicU64,
    steps: AtomicU64,
    /// The true time of the newest step.
    newest_ns: AtomicU64,
    /// A ring buffer: step `n` is at index `(n - 1) % RECENT_STEPS`.
    last: Mutex<[KeptStep; RECENT_STEPS]>,
    record: Option<Mutex<Vec<TraceStep>>>,
}

/// A place in the ring buffer.
#[derive(Default)]
struct KeptStep {
    step: Option<TraceStep>,
    /// The content of the step's frame. Later steps reuse the buffer.
    content: Vec<u8>,
}

impl KeptStep {
    fn restore(&self) -> Option<TraceStep> {
        let mut step = self.step.clone()?;
        if let Event::Frame(frame) = &mut step.event {
            frame.bytes = Bytes::copy_from_slice(&self.content);
        }
        Some(step)
    }
}

impl Tracer {
    pub(crate) fn new(recording: bool) -> Self {
        Tracer {
            hash: AtomicU64::new(Mixer::new().value()),
            steps: AtomicU64::new(0),
            newest_ns: AtomicU64::new(0),
            last: Mutex::default(),
            record: recording.then(Mutex::default),
        }
    }

    pub(crate) fn is_recording(&self) -> bool {
        self.record.is_some()
    }

    /// The stamp of a new step.
    pub(crate) fn number(&self, true_ns: u64) -> Stamp {
        let step = self.steps.load(Relaxed) + 1;
        self.steps.store(step, Relaxed);
        self.newest_ns.store(true_ns, Relaxed);
        Stamp { step, true_ns }
    }

    /// Adds a step to the hash and to the record.
    pub(crate) fn hash(&self, step: &TraceStep) {
        let mut mixer = Mixer(self.hash.load(Relaxed));
        mix(&mut mixer, step);
        self.hash.store(mixer.value(), Relaxed);
        if let Some(record) = &self.record {
            record.lock().push(step.clone());
        }
    }

    /// Keeps a step after all observers have seen it. Steps that the observers caused are already
    /// kept and have higher numbers. The bytes of a frame are passed apart, as `content`.
    pub(crate) fn keep(&self, step: TraceStep, content: &[u8]) {
        let mut last = self.last.lock();
        let place = &mut last[(step.number - 1) as usize % RECENT_STEPS];
        if place.step.as_ref().is_none_or(|other| other.number < step.number) {
            place.step = Some(step);
            place.content.clear();
            place.content.extend_from_slice(content);
        }
    }

    /// The stamp of the newest step.
    pub(crate) fn stamp(&self) -> Stamp {
        Stamp { step: self.steps.load(Relaxed), true_ns: self.newest_ns.load(Relaxed) }
    }

    pub(crate) fn snapshot(&self, with_record: bool) -> Trace {
        let steps = self.steps.load(Relaxed);
        let kept = self.last.lock();
        let (newer, older) = kept.split_at(steps as usize % RECENT_STEPS);
        let record = self.record.as_ref().filter(|_| with_record);
        Trace {
            hash: self.hash.load(Relaxed),
            steps,
            last: older.iter().chain(newer).filter_map(KeptStep::restore).collect(),
            record: record.map(|record| std::mem::take(&mut *record.lock())),
        }
    }
}

fn mix(mixer: &mut Mixer, step: &TraceStep) {
    mixer.word(step.true_ns);
    mixer.word(u64::from(step.process.number()) << 32 | u64::from(step.incarnation));
    match &step.event {
        Event::Frame(frame) => {
            mixer.word(1 | (frame.fate as u64) << 8 | frame.connection << 16);
            mixer.word(u64::from(frame.from.number()) << 32 | u64::from(frame.to.number()));
            mixer.bytes(&frame.bytes);
        }
        Event::Connection(connection) => {
            mixer.word(2 | (connection.change as u64) << 8 | connection.connection << 16);
            mixer.text(&connection.address);
        }
        Event::Disk(disk) => {
            mixer.word(3 | (disk.op as u64) << 8 | u64::from(disk.faulted) << 16 | u64::from(disk.errno as u32) << 32);
            mixer.text(&disk.path);
            if let Some(target) = &disk.target {
                mixer.text(target);
            }
            mixer.word(disk.offset);
            mixer.word(disk.len ^ disk.done.rotate_left(32));
            mixer.word(disk.digest);
            mixer.word(disk.durable_len << 2 | u64::from(disk.visible) << 1 | u64::from(disk.durable));
        }
        Event::Timer { deadline_ns } => {
            mixer.word(4);
            mixer.word(*deadline_ns);
        }
        Event::Process(process) => mix_process(mixer, process),
        Event::Clock(clock) => {
            mixer.word(6 | (clock.change as u64) << 8);
            mixer.word(clock.segment.mono_ns);
            mixer.word(clock.segment.wall_ns as u64);
            mixer.word(u64::from(clock.segment.drift_ppm as u32));
        }
        Event::System(fact) => {
            mixer.word(7);
            mixer.text(fact.name);
            mixer.word(fact.digest);
        }
    }
}

fn mix_process(mixer: &mut Mixer, event: &ProcessEvent) {
    let mut text = |kind: u64, text: &Arc<str>| {
        mixer.word(5 | kind << 8);
        mixer.text(text);
    };
    match event {
        ProcessEvent::Started { name } => text(1, name),
        ProcessEvent::Exited(Cause::Failed(why)) => text(2, why),
        ProcessEvent::Exited(Cause::Panicked { message, location }) => {
            text(3, message);
            text(3, location);
        }
        ProcessEvent::Exited(Cause::Done) => mixer.word(5 | 4 << 8),
        ProcessEvent::Exited(Cause::Killed) => mixer.word(5 | 5 << 8),
        ProcessEvent::Exited(Cause::StopOverdue) => mixer.word(5 | 6 << 8),
        ProcessEvent::StopRequested => mixer.word(5 | 7 << 8),
        ProcessEvent::Paused => mixer.word(5 | 8 << 8),
        ProcessEvent::Resumed => mixer.word(5 | 9 << 8),
        ProcessEvent::DiskCrashed { .. } => mixer.word(5 | 10 << 8),
        ProcessEvent::CrashLoop { exits } => mixer.word(5 | 11 << 8 | u64::from(*exits) << 16),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_difference_has_lines_before_and_after() {
        let lines = |text: &str| text.split(' ').map(String::from).collect::<Vec<_>>();
        assert_eq!(first_difference(&lines("a b c"), &lines("a b c"), 2), None);
        let found = first_difference(&lines("a b c d e"), &lines("a b x d e"), 2).expect("they differ");
        assert_eq!((found.index, found.before, found.left, found.right), (2, lines("a b"), lines("c d"), lines("x d")));
        let found = first_difference(&lines("a b"), &lines("a"), 3).expect("one is longer");
        assert_eq!((found.index, found.left, found.right), (1, lines("b"), vec![]));
    }

    #[test]
    fn the_last_steps_have_the_content_of_their_frames() {
        let world = crate::World::new(crate::Seed::new(1)).record();
        let outcome = world.run(|simulation| async move {
            simulation.process("server").start(|handle| async move {
                let mut connection = handle.net().listen("server").unwrap().accept().await;
                while let Ok(frame) = connection.receiver.recv().await {
                    connection.sender.send(frame).unwrap();
                }
            });
            let client = |handle: crate::Handle| async move {
                let mut connection = handle.net().connect("server", env::Delivery::Ordered).await.unwrap();
                for length in (1..50).rev() {
                    connection.sender.send(vec![length as u8; length].into()).unwrap();
                    assert_eq!(connection.receiver.recv().await.unwrap(), vec![length as u8; length]);
                }
            };
            simulation.process("client").run(client).await.unwrap();
        });
        let Trace { last, record, .. } = outcome.trace.clone();
        outcome.expect_finished();
        let record = record.unwrap();
        assert!(last.iter().any(|step| matches!(&step.event, Event::Frame(frame) if frame.bytes == [2, 2][..])));
        assert_eq!(format!("{last:?}"), format!("{:?}", &record[record.len() - RECENT_STEPS..]));
    }

    #[test]
    fn the_hash_depends_on_order_and_zeros() {
        let hash = |words: &[u64]| {
            let mut mixer = Mixer::new();
            words.iter().for_each(|&word| mixer.word(word));
            mixer.value()
        };
        assert_ne!(hash(&[1, 2]), hash(&[2, 1]));
        assert_ne!(hash(&[0]), hash(&[0, 0]));
        assert_ne!(hash(&[]), hash(&[0]));
    }

    #[test]
    fn every_byte_of_a_text_changes_the_hash() {
        let hash = |text: &str| {
            let mut mixer = Mixer::new();
            mixer.text(text);
            mixer.value()
        };
        let mut seen = std::collections::BTreeSet::new();
        for len in 0..2 * SHORT_BYTES {
            let text = "a".repeat(len);
            assert!(seen.insert(hash(&text)), "{len}");
            for at in 0..len {
                let mut other = text.clone().into_bytes();
                other[at] = 0;
                assert!(seen.insert(hash(std::str::from_utf8(&other).expect("ASCII"))), "{len} {at}");
            }
        }
    }
}
