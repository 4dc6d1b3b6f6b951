//! Collects *notes*: the lines that programs write to the special file [`NOTES`] in order to tell the harness
//! something.
//!
//! The shim passes these writes straight to the harness, so disk faults don't affect them. A complete JSON object is
//! reported without waiting for a newline, because `printf` and `json.dump` write none, and the program may never exit.

use std::collections::BTreeMap;

use super::{Cluster, ProgramId};

/// The file to which programs write lines for the harness, which gets them from [`Cluster::take_notes`]. The file
/// itself stays empty, so a program that truncates it erases nothing.
pub const NOTES: &str = "/machine/notes";

/// An unfinished line in [`NOTES`] is reported without waiting for its newline once it exceeds this size. The rest of
/// the line becomes another note.
const LINE_BYTES_MAX: usize = 16 << 20;

/// A line that a program wrote to [`NOTES`].
#[derive(Clone, Debug)]
pub struct Note {
    /// The program that wrote the line.
    pub program: ProgramId,
    /// The line without its newline, or the complete JSON objects at the start of a line that is still unfinished.
    pub line: String,
}

/// Assembles the programs' writes to [`NOTES`] into lines, and keeps those until the caller takes them.
#[derive(Default)]
pub(super) struct Notes {
    /// The unfinished line of each process, by its program and its scheduler slot.
    partial_lines: BTreeMap<(ProgramId, u32), PartialLine>,
    /// The notes that [`Cluster::take_notes`] has not returned yet.
    pub(super) lines: Vec<Note>,
}

impl Notes {
    /// Appends text that a process wrote to [`NOTES`], and queues each line or JSON object that it completes.
    pub(super) fn append(&mut self, program: ProgramId, process: u32, text: &str) {
        for part in text.split_inclusive('\n') {
            let mut partial = self.partial_lines.remove(&(program, process)).unwrap_or_default();
            partial.text.push_str(part.trim_end_matches('\n'));
            let complete = if part.ends_with('\n') || partial.text.len() > LINE_BYTES_MAX {
                partial.finish()
            } else {
                let objects = partial.take_json_objects();
                self.partial_lines.insert((program, process), partial);
                objects
            };
            if let Some(line) = complete {
                self.lines.push(Note { program, line });
            }
        }
    }

    /// Queues a program's unfinished lines for [`Cluster::take_notes`], although they have no newline. Call it once
    /// none of its processes are left.
    pub(super) fn flush(&mut self, program: ProgramId) {
        for (_, partial) in self.partial_lines.extract_if((program, 0)..(program + 1, 0), |_, _| true) {
            if let Some(line) = partial.finish() {
                self.lines.push(Note { program, line });
            }
        }
    }
}

/// A line in [`NOTES`] whose newline has not arrived yet, and the state of the scan for complete JSON objects in it.
/// The line can arrive in many small writes, so each scan resumes where the previous one stopped.
#[derive(Default)]
struct PartialLine {
    /// The part of the line that has not been reported yet.
    text: String,
    /// The offset in `text` up to which it was scanned.
    scanned: usize,
    /// The number of JSON objects that are open at that offset.
    depth: usize,
    is_in_string: bool,
    /// Whether the previous byte was a backslash that starts an escape sequence.
    is_escaped: bool,
    /// Whether JSON objects from this line were already reported.
    reported_objects: bool,
}

impl PartialLine {
    /// Removes and returns the complete JSON objects at the start of the line, if there are any. It only matches braces
    /// and quotes, and doesn't validate the JSON.
    fn take_json_objects(&mut self) -> Option<String> {
        let mut objects_end = None;
        while let Some(byte) = self.text.as_bytes().get(self.scanned) {
            match byte {
                _ if self.is_escaped => self.is_escaped = false,
                b'\\' if self.is_in_string => self.is_escaped = true,
                b'"' if self.depth > 0 => self.is_in_string = !self.is_in_string,
                _ if self.is_in_string => {}
                b'{' => self.depth += 1,
                // Any other text has to wait for its newline.
                _ if self.depth == 0 && !byte.is_ascii_whitespace() => break,
                b'}' => {
                    self.depth -= 1;
                    if self.depth == 0 {
                        objects_end = Some(self.scanned + 1);
                    }
                }
                _ => {}
            }
            self.scanned += 1;
        }

        let objects_end = objects_end?;
        self.scanned -= objects_end;
        self.reported_objects = true;
        Some(self.text.drain(..objects_end).collect())
    }

    /// Ends the line, and returns its unreported text. Returns `None` if that is only whitespace after JSON objects
    /// that were already reported.
    fn finish(self) -> Option<String> {
        if self.reported_objects && self.text.trim().is_empty() {
            return None;
        }
        Some(self.text)
    }
}

impl Cluster {
    /// Returns the lines that programs wrote to [`NOTES`] since the last call.
    pub fn take_notes(&mut self) -> Vec<Note> {
        std::mem::take(&mut self.notes.lines)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the lines that are reported after one process made these writes to [`NOTES`].
    fn notes_after(writes: &[&str]) -> Vec<String> {
        let mut notes = Notes::default();
        for text in writes {
            notes.append(0, 0, text);
        }
        notes.lines.into_iter().map(|note| note.line).collect()
    }

    #[test]
    fn complete_json_object_is_reported_without_newline() {
        let object = r#"{"a": {"b": "}\"{\\"}, "c": [{}]}"#;
        for cut in 0..object.len() {
            assert!(notes_after(&[&object[..cut]]).is_empty(), "{cut}");
            assert_eq!(notes_after(&[&object[..cut], &object[cut..]]), [object]);
        }
        assert_eq!(notes_after(&["{} {}{\"a", "\":1}", "\n", "{}\n"]), ["{} {}", "{\"a\":1}", "{}"]);
    }

    #[test]
    fn other_text_waits_for_newline() {
        assert!(notes_after(&["set {}", "}"]).is_empty());
        assert_eq!(notes_after(&["set {}", " now\n\n", "{}}", "\n"]), ["set {} now", "", "{}", "}"]);
    }
}
