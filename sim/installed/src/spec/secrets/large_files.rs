//! Finds the contents of large secret files in a text.
//!
//! A search for each of their lines would take too long. So this looks up each short window of the text in an index.

use std::{collections::BTreeSet, ops::Range, sync::OnceLock};

use serde::{Deserialize, Serialize};

use super::parts::LONG_PART_BYTES_MIN;

/// The lines of the secret files that are too large to be searched one by one.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct LargeFiles {
    lines: Vec<String>,
    #[serde(skip)]
    index: OnceLock<Index>,
}

#[derive(Clone, Debug)]
struct Index {
    /// Each short line, and each window of [`LONG_PART_BYTES_MIN`] bytes in the others. They are [`packed`] and sorted.
    windows: Vec<u128>,
    lengths: BTreeSet<usize>,
}

impl LargeFiles {
    /// No line may be empty.
    pub fn new(lines: Vec<String>) -> Self {
        Self { lines, index: OnceLock::new() }
    }

    pub fn is_empty(&self) -> bool {
        self.lines.is_empty()
    }

    /// Returns the byte ranges of `text` that hold a line of a file, or a long part of one. They may overlap.
    pub fn parts_in(&self, text: &str) -> Vec<Range<usize>> {
        let Index { windows, lengths } = self.index.get_or_init(|| self.build_index());
        let mut parts = Vec::new();
        for &length in lengths {
            for (start, window) in text.as_bytes().windows(length).enumerate() {
                if windows.binary_search(&packed(window)).is_ok() {
                    parts.push(text.floor_char_boundary(start)..text.ceil_char_boundary(start + length));
                }
            }
        }
        parts
    }

    fn build_index(&self) -> Index {
        let length = |line: &String| line.len().min(LONG_PART_BYTES_MIN);
        let mut windows: Vec<u128> =
            self.lines.iter().flat_map(|line| line.as_bytes().windows(length(line))).map(packed).collect();
        windows.sort_unstable();
        Index { windows, lengths: self.lines.iter().map(length).collect() }
    }
}

/// Packs up to 15 bytes into a number. The leading 1 keeps windows of different lengths apart.
fn packed(window: &[u8]) -> u128 {
    window.iter().fold(1, |number, byte| number << 8 | u128::from(*byte))
}
