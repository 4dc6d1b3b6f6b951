//! Finds log files by a pattern, and follows them as they grow, like `tail -f`.

use std::{
    fs::File,
    io::{Read as _, Seek as _},
    os::unix::fs::FileExt as _,
    path::{Path, PathBuf},
};

/// To notice that a log file was rewritten, this many bytes at the start and at the end of what was read so far are
/// compared with the file.
const REWRITE_CHECK_BYTES: usize = 4096;

/// An open log file on a node's disk, from which the run reads new lines as a program appends them.
pub(super) struct LogFile {
    file: File,
    /// All bytes that have been read from the file.
    contents: Vec<u8>,
    /// How many bytes of `contents` have been passed on as lines, or skipped.
    consumed: usize,
}

impl LogFile {
    pub(super) fn new(file: File) -> Self {
        Self { file, contents: Vec::new(), consumed: 0 }
    }

    /// Appends the file's new lines to `lines`, reading no further than `bytes_max` into the file. A last line without
    /// a newline is included only with `flush`, or if that limit cut it off.
    pub(super) fn take_lines(&mut self, bytes_max: u64, flush: bool, lines: &mut Vec<String>) {
        self.read_new_bytes(bytes_max);
        let new = &self.contents[self.consumed..];
        let length = if flush || self.contents.len() as u64 == bytes_max {
            new.len()
        } else {
            new.iter().rposition(|byte| *byte == b'\n').map_or(0, |newline| newline + 1)
        };
        lines.extend(String::from_utf8_lossy(&new[..length]).lines().map(str::to_owned));
        self.consumed += length;
    }

    /// Skips the file's current contents, up to `bytes_max`, so that only later lines are passed on.
    pub(super) fn skip_to_end(&mut self, bytes_max: u64) {
        self.read_new_bytes(bytes_max);
        self.consumed = self.contents.len();
    }

    /// Reads the bytes that were appended to the file, until `contents` has `bytes_max`. If the program truncated or
    /// rewrote the file, this starts again from its beginning. I/O errors are ignored.
    fn read_new_bytes(&mut self, bytes_max: u64) {
        let length = self.contents.len().min(REWRITE_CHECK_BYTES);
        let is_unchanged_at = |offset: usize| {
            let mut current = vec![0; length];
            self.file.read_exact_at(&mut current, offset as u64).is_ok()
                && current == self.contents[offset..offset + length]
        };
        if !(is_unchanged_at(0) && is_unchanged_at(self.contents.len() - length)) {
            self.contents = Vec::new();
            self.consumed = 0;
            let _ = self.file.rewind();
        }

        let remaining = bytes_max.saturating_sub(self.contents.len() as u64);
        let _ = (&self.file).take(remaining).read_to_end(&mut self.contents);
    }
}

/// Returns the paths that match `pattern`, in sorted order. Only `*` is special, and matches within one component.
pub fn expand_glob(pattern: &Path) -> Vec<PathBuf> {
    let mut escaped = glob::Pattern::escape(&pattern.to_string_lossy()).replace("[*]", "*");
    while escaped.contains("**") {
        escaped = escaped.replace("**", "*");
    }
    glob::glob(&escaped).expect("all else is escaped").flatten().collect()
}
