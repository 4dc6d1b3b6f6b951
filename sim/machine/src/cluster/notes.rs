//! The lines that programs write to [`NOTES`]. They reach the harness at once, and no fault of a disk affects them.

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
    /// The line, without its end.
    pub line: String,
}

/// The notes of a cluster.
#[derive(Default)]
pub(super) struct Notes {
    /// The unfinished line of each process, by its program and its position.
    begun: BTreeMap<(ProgramId, u32), String>,
    pub(super) lines: Vec<Note>,
}

impl Notes {
    /// A process has written a text.
    pub(super) fn add(&mut self, program: ProgramId, process: u32, text: &str) {
        for part in text.split_inclusive('\n') {
            let mut line = self.begun.remove(&(program, process)).unwrap_or_default();
            line.push_str(part.trim_end_matches('\n'));
            if part.ends_with('\n') || line.len() > LINE_BYTES_MAX {
                self.lines.push(Note { program, line });
            } else {
                self.begun.insert((program, process), line);
            }
        }
    }

    /// A program has ended, so its unfinished lines count as they are.
    pub(super) fn end(&mut self, program: ProgramId) {
        let begun = self.begun.extract_if((program, 0)..(program + 1, 0), |_, _| true);
        self.lines.extend(begun.map(|(_, line)| Note { program, line }));
    }
}

impl Cluster {
    /// The lines since the last call.
    pub fn take_notes(&mut self) -> Vec<Note> {
        std::mem::take(&mut self.notes.lines)
    }
}
