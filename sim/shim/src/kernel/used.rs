//! The files of the real computer that programs have opened or run. A run repeats only while they stay the same.

use super::{process::PROCESSES, trace::mix};

/// The most files in the list, and the room for their paths. Further files are left out.
const FILES: usize = 1 << 16;
const TEXT_BYTES: usize = 1 << 24;

/// A file: its device and its inode.
pub type Identity = [u64; 2];

#[repr(C)]
#[derive(Clone, Copy)]
struct File {
    identity: Identity,
    /// The end of its path in the text. It begins at the end of the one before.
    end: usize,
    /// The labels of the programs that have used it, as bits.
    labels: u8,
}

/// The list. Zeroes are an empty one.
#[repr(C)]
pub struct Used {
    count: usize,
    /// A table of hashes, with the position of a file and one.
    places: [u32; 2 * FILES],
    files: [File; FILES],
    text: [u8; TEXT_BYTES],
    /// The labels of each program, by its first process.
    labels: [u8; PROCESSES],
}

impl Used {
    /// Adds a file unless the list has it. `path` writes its path, and returns the length.
    pub fn add(&mut self, identity: Identity, path: impl FnOnce(&mut [u8]) -> usize) {
        self.add_labelled(0, identity, path);
    }

    /// The same for the program with this first process.
    pub(crate) fn add_for(&mut self, program: u32, identity: Identity, path: impl FnOnce(&mut [u8]) -> usize) {
        self.add_labelled(self.labels.get(program as usize).copied().unwrap_or(0), identity, path);
    }

    /// Gives labels to the program with this first process.
    pub fn label(&mut self, program: u32, labels: u8) {
        self.labels[program as usize] = labels;
    }

    /// The files that programs with all these labels have used. Without a label, those of all programs.
    pub fn labelled(&self, labels: u8) -> impl Iterator<Item = (Identity, &[u8])> {
        self.all().zip(&self.files).filter(move |(_, file)| file.labels & labels == labels).map(|(known, _)| known)
    }

    fn add_labelled(&mut self, labels: u8, identity: Identity, path: impl FnOnce(&mut [u8]) -> usize) {
        let mut place = mix(identity[0], identity[1]) as usize % self.places.len();
        while let Some(known) = self.places[place].checked_sub(1) {
            if self.files[known as usize].identity == identity {
                self.files[known as usize].labels |= labels;
                return;
            }
            place = (place + 1) % self.places.len();
        }
        if self.count < FILES {
            let begin = self.begin(self.count);
            self.files[self.count] = File { identity, end: begin + path(&mut self.text[begin..]), labels };
            self.count += 1;
            self.places[place] = self.count as u32;
        }
    }

    fn begin(&self, position: usize) -> usize {
        position.checked_sub(1).map_or(0, |before| self.files[before].end)
    }

    /// All files with their paths.
    pub fn all(&self) -> impl Iterator<Item = (Identity, &[u8])> {
        (0..self.count).map(|at| (self.files[at].identity, &self.text[self.begin(at)..self.files[at].end]))
    }
}
