//! The lines that programs write to [`NOTES`]. They reach the harness at once, and no fault of a disk affects them.
//!
//! A JSON object needs no line break behind it: `printf` and `json.dump` write none, and the program may never end.

use std::collections::BTreeMap;

use super::{Cluster, ProgramId};

/// The file. It stays empty, so a program that truncates it erases nothing.
pub const NOTES: &str = "/machine/notes";

/// A longer line is passed on in parts.
const LINE_BYTES_MAX: usize = 16 << 20;

/// A line that a program has written.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Note {
    /// The program.
    pub program: ProgramId,
    /// The line without its end, or the complete JSON objects with which an unfinished line begins.
    pub line: String,
}

/// The notes of a cluster.
#[derive(Default)]
pub(super) struct Notes {
    /// The unfinished line of each process, by its program and its position.
    begun: BTreeMap<(ProgramId, u32), Begun>,
    pub(super) lines: Vec<Note>,
}

impl Notes {
    /// A process has written a text.
    pub(super) fn add(&mut self, program: ProgramId, process: u32, text: &str) {
        for part in text.split_inclusive('\n') {
            let mut begun = self.begun.remove(&(program, process)).unwrap_or_default();
            begun.text.push_str(part.trim_end_matches('\n'));
            if part.ends_with('\n') || begun.text.len() > LINE_BYTES_MAX {
                self.lines.extend(begun.rest().map(|line| Note { program, line }));
            } else {
                self.lines.extend(begun.take_objects().map(|line| Note { program, line }));
                self.begun.insert((program, process), begun);
            }
        }
    }

    /// A program has ended, so its unfinished lines count as they are.
    pub(super) fn end(&mut self, program: ProgramId) {
        let begun = self.begun.extract_if((program, 0)..(program + 1, 0), |_, _| true);
        self.lines.extend(begun.filter_map(|(_, begun)| begun.rest()).map(|line| Note { program, line }));
    }
}

/// An unfinished line. It can arrive in many small writes, so the scan for the end of an object goes on where it was.
#[derive(Default)]
struct Begun {
    text: String,
    /// The bytes of the text that the scan has passed.
    scanned: usize,
    /// The number of objects that are open there.
    depth: usize,
    is_in_string: bool,
    is_escaped: bool,
    /// Whether objects of this line have been passed on.
    has_given_objects: bool,
}

impl Begun {
    /// Removes the complete objects at the beginning.
    fn take_objects(&mut self) -> Option<String> {
        let mut end = None;
        while let Some(byte) = self.text.as_bytes().get(self.scanned) {
            match byte {
                _ if self.is_escaped => self.is_escaped = false,
                b'\\' if self.is_in_string => self.is_escaped = true,
                b'"' if self.depth > 0 => self.is_in_string = !self.is_in_string,
                _ if self.is_in_string => {}
                b'{' => self.depth += 1,
                // Other text waits for the end of its line.
                _ if self.depth == 0 && !byte.is_ascii_whitespace() => break,
                b'}' => {
                    self.depth -= 1;
                    end = if self.depth == 0 { Some(self.scanned + 1) } else { end };
                }
                _ => {}
            }
            self.scanned += 1;
        }
        let end = end?;
        (self.scanned, self.has_given_objects) = (self.scanned - end, true);
        Some(self.text.drain(..end).collect())
    }

    /// The part of the line that has not been passed on, if there is one.
    fn rest(self) -> Option<String> {
        Some(self.text).filter(|text| !(self.has_given_objects && text.trim().is_empty()))
    }
}

impl Cluster {
    /// The lines since the last call.
    pub fn take_notes(&mut self) -> Vec<Note> {
        std::mem::take(&mut self.notes.lines)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lines(writes: &[&str]) -> Vec<String> {
        let mut notes = Notes::default();
        writes.iter().for_each(|text| notes.add(0, 0, text));
        notes.lines.into_iter().map(|note| note.line).collect()
    }

    #[test]
    fn a_complete_object_needs_no_line_break() {
        let object = r#"{"a": {"b": "}\"{\\"}, "c": [{}]}"#;
        for cut in 0..object.len() {
            assert!(lines(&[&object[..cut]]).is_empty(), "{cut}");
            assert_eq!(lines(&[&object[..cut], &object[cut..]]), [object]);
        }
        assert_eq!(lines(&["{} {}{\"a", "\":1}", "\n", "{}\n"]), ["{} {}", "{\"a\":1}", "{}"]);
    }

    #[test]
    fn other_text_waits_for_its_line_break() {
        assert!(lines(&["set {}", "}"]).is_empty());
        assert_eq!(lines(&["set {}", " now\n\n", "{}}", "\n"]), ["set {} now", "", "{}", "}"]);
    }
}
