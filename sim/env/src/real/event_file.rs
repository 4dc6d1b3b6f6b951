//! An event file that several real processes share.
//!
//! Each process appends one line per event while it holds a file lock, before the code that emitted the event
//! continues. The line order is therefore a possible order of the events, and a killed process has written every event
//! that it emitted.
//!
//! The first line is a header that names the processes. An event's number is the offset of its line, and its time is
//! the host's wall time. The format is the same as for a recorded simulation, so `reenact check` can check the file.
//! The header lists the processes as the only event source, because nothing observes a real cluster from outside.
//! Checkers that need another source then check nothing.

use std::{
    fs,
    io::{self, BufRead, BufReader, ErrorKind, Seek, SeekFrom, Write},
    os::unix::fs::FileExt as _,
    path::Path,
    time::SystemTime,
};

use events::header::{EventSource, Header, VERSION};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize, de::IgnoredAny};

use crate::EventSink;

/// Writes the events of one process to a shared file.
pub struct EventFile {
    file: Mutex<fs::File>,
    node: usize,
    incarnation: u32,
}

/// The part of the header that all versions share.
#[derive(Deserialize)]
struct Names {
    reenact_events: u32,
    nodes: Vec<String>,
}

#[derive(Serialize)]
struct Line<'a, E> {
    seq: u64,
    time_ns: u64,
    node: usize,
    incarnation: u32,
    body: Body<'a, E>,
}

#[derive(Serialize)]
struct Body<'a, E> {
    node: &'a E,
}

/// The fields of a line that say which process wrote it.
#[derive(Deserialize)]
struct Writer {
    node: usize,
    incarnation: u32,
}

impl Names {
    /// Reads the first line of a file.
    fn read(mut file: impl BufRead) -> io::Result<Names> {
        let mut line = String::new();
        file.read_line(&mut line)?;
        let names: Names = serde_json::from_str(&line)
            .map_err(|error| invalid(format!("line 1 is not the header of an event file: {error}")))?;
        match names.reenact_events {
            1..=VERSION => Ok(names),
            other => Err(invalid(format!("line 1: the file has version {other}, but this build writes {VERSION}"))),
        }
    }

    fn position(&self, name: &str) -> io::Result<usize> {
        let position = self.nodes.iter().position(|node| node == name);
        position.ok_or_else(|| invalid(format!("line 1: the header does not name the process `{name}`")))
    }
}

fn invalid(what: String) -> io::Error {
    io::Error::new(ErrorKind::InvalidData, what)
}

/// Returns the place of the next line. Linux can end a write in the middle when it kills a process, so this
/// removes a part of a line at the end. The event had no effect yet. A whole line without its end gets one.
fn end_of_lines(file: &mut fs::File) -> io::Result<u64> {
    let length = file.seek(SeekFrom::End(0))?;
    let mut end = length;
    let mut last = [0];
    while end > 0 {
        file.read_exact_at(&mut last, end - 1)?;
        if last == *b"\n" {
            break;
        }
        end -= 1;
    }
    if end == length {
        return Ok(end);
    }
    let mut rest = vec![0; (length - end) as usize];
    file.read_exact_at(&mut rest, end)?;
    if serde_json::from_slice::<IgnoredAny>(&rest).is_ok() {
        file.write_all(b"\n")?;
        return Ok(length + 1);
    }
    file.set_len(end)?;
    Ok(end)
}

impl EventFile {
    /// Creates the file with a header that names these processes. An existing file stays as it is,
    /// and its header must name them.
    ///
    /// `release` is the version of the system. `whole` says that the file has all events since the
    /// system was first started.
    #[expect(clippy::disallowed_methods, reason = "the file is not on the disk of the process")]
    pub fn create(path: &Path, nodes: &[String], release: &str, whole: bool) -> io::Result<()> {
        let mut file = fs::OpenOptions::new().create(true).read(true).append(true).open(path)?;
        file.lock()?;
        if file.metadata()?.len() == 0 {
            let sources = vec![EventSource::Node];
            let (nodes, release) = (nodes.to_vec(), release.to_owned());
            let mut line = serde_json::to_vec(&Header { reenact_events: VERSION, nodes, release, sources, whole })?;
            line.push(b'\n');
            file.write_all(&line)?;
        } else {
            let names = Names::read(BufReader::new(&file))?;
            nodes.iter().try_for_each(|node| names.position(node).map(drop))?;
            end_of_lines(&mut file)?;
        }
        file.unlock()
    }

    /// Opens the file for the process `name`. Its incarnation is one more than the last in the
    /// file.
    #[expect(clippy::disallowed_methods, reason = "the file is not on the disk of the process")]
    pub fn open(path: &Path, name: &str) -> io::Result<EventFile> {
        let file = fs::OpenOptions::new().read(true).append(true).open(path)?;
        let mut lines = BufReader::new(&file);
        let node = Names::read(&mut lines)?.position(name)?;
        let mut line = String::new();
        let mut incarnation = 0;
        loop {
            line.clear();
            if lines.read_line(&mut line)? == 0 {
                break;
            }
            let writer: Option<Writer> = serde_json::from_str(&line).ok();
            incarnation = writer.filter(|writer| writer.node == node).map_or(incarnation, |writer| writer.incarnation);
        }
        Ok(EventFile { file: Mutex::new(file), node, incarnation: incarnation + 1 })
    }

    #[expect(clippy::disallowed_methods, reason = "the clock of the process may be wrong")]
    fn write(&self, event: &impl Serialize) -> io::Result<()> {
        let mut file = self.file.lock();
        file.lock()?;
        let seq = end_of_lines(&mut file)?;
        let time = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
        let time_ns = u64::try_from(time.as_nanos()).unwrap_or(u64::MAX);
        let body = Body { node: event };
        let mut line =
            serde_json::to_vec(&Line { seq, time_ns, node: self.node, incarnation: self.incarnation, body })?;
        line.push(b'\n');
        let written = file.write_all(&line);
        file.unlock()?;
        written
    }
}

impl<E: Serialize> EventSink<E> for EventFile {
    fn emit(&self, event: E) {
        if let Err(error) = self.write(&event) {
            // A missing event would make checks report violations that did not happen.
            tracing::error!(%error, "cannot write an event; the process exits");
            std::process::exit(1);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[expect(clippy::disallowed_methods, reason = "the test reads the file that it wrote")]
    fn incarnations_and_event_numbers_grow() {
        let dir = tempfile::tempdir().expect("a directory for the test");
        let path = dir.path().join("events.jsonl");
        let names = ["placement".to_owned(), "store-1".to_owned()];
        for incarnation in 1..=3 {
            EventFile::create(&path, &names, "8.5.0", true).expect("the file can be created");
            let file = EventFile::open(&path, "store-1").expect("the header names the process");
            assert_eq!(file.incarnation, incarnation);
            file.emit("stopped");
        }
        let text = fs::read_to_string(&path).expect("the file can be read");
        let numbers = text.lines().skip(1).map(|line| {
            let value: serde_json::Value = serde_json::from_str(line).expect("each line is JSON");
            value["seq"].as_u64().expect("`seq` is a number")
        });
        let numbers: Vec<u64> = numbers.collect();
        assert!(numbers.len() == 3 && numbers.is_sorted_by(|a, b| a < b), "{text}");
    }

    #[test]
    #[expect(clippy::disallowed_methods, reason = "the test cuts a line as a killed process does")]
    fn a_part_of_a_line_is_removed_before_the_next_event() {
        let dir = tempfile::tempdir().expect("a directory for the test");
        let path = dir.path().join("events.jsonl");
        let names = ["store-1".to_owned()];
        EventFile::create(&path, &names, "8.5.0", true).expect("the file can be created");
        let file = EventFile::open(&path, "store-1").expect("the header names the process");
        file.emit("one");
        let whole = fs::read_to_string(&path).expect("the file can be read");
        fs::write(&path, format!("{whole}{{\"s")).expect("the folder is writable");
        file.emit("two");
        let text = fs::read_to_string(&path).expect("the file can be read");
        let last = text.strip_prefix(&whole).expect("the whole lines stay");
        let event: serde_json::Value = serde_json::from_str(last).expect("the next line is whole");
        assert_eq!(event["seq"], whole.len());
        fs::write(&path, format!("{whole}{{\"s")).expect("the folder is writable");
        EventFile::create(&path, &names, "8.5.0", true).expect("the file can be continued");
        assert_eq!(fs::read_to_string(&path).expect("the file can be read"), whole);
        // Some editors save the last line without its end.
        fs::write(&path, whole.trim_end()).expect("the folder is writable");
        EventFile::create(&path, &["store-9".to_owned()], "8.5.0", true).expect_err("the header does not name it");
        assert_eq!(fs::read_to_string(&path).expect("the file can be read"), whole.trim_end());
        EventFile::create(&path, &names, "8.5.0", true).expect("the file can be continued");
        assert_eq!(fs::read_to_string(&path).expect("the file can be read"), whole);
    }

    #[test]
    #[expect(clippy::disallowed_methods, reason = "the test writes files of other programs")]
    fn only_event_files_that_name_the_processes_are_continued() {
        let dir = tempfile::tempdir().expect("a directory for the test");
        let path = dir.path().join("events.jsonl");
        let names = ["placement".to_owned(), "store-1".to_owned()];
        let header = |version: u32| {
            format!(r#"{{"reenact_events":{version},"nodes":["placement","store-1"],"witnesses":["node"]}}"#)
        };
        let event = r#"{"seq":99,"time_ns":1,"node":1,"incarnation":7,"body":{"node":"started"}}"#;
        fs::write(&path, format!("{}\n{event}\n", header(1))).expect("the folder is writable");
        EventFile::create(&path, &names, "8.5.0", true).expect("version 1 can be continued");
        assert_eq!(EventFile::open(&path, "store-1").expect("the header names the process").incarnation, 8);

        let unknown = EventFile::create(&path, &["store-9".to_owned()], "8.5.0", true);
        let unknown = unknown.expect_err("the header does not name the process").to_string();
        assert!(unknown.contains("line 1") && unknown.contains("store-9"), "{unknown}");
        for (text, problem) in [(header(3), "version 3"), ("dear all".to_owned(), "not the header of an event file")] {
            fs::write(&path, &text).expect("the folder is writable");
            let refused = EventFile::create(&path, &names, "8.5.0", true).expect_err("another file").to_string();
            assert!(refused.contains(problem), "{refused}");
            assert_eq!(fs::read_to_string(&path).expect("the file exists"), text);
        }
    }
}
