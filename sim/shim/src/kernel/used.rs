//! The files of the real computer that programs have opened or run. A run repeats only while they stay the same.

use super::{process::PROCESSES, trace::mix};

/// The most files in the list, and the room for their paths. Further files are left out.
const FILES: usize = 1 << 16;
const TEXT_BYTES: usize = 1 << 24;

/// The most calls of `execve` that lineages keep. Later ones are left out.
const STARTS: usize = 1 << 16;

/// The room for the paths of the watched directories.
const WATCHED_BYTES: usize = 1 << 14;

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

/// A call of `execve` in a program with labels.
#[repr(C)]
#[derive(Clone, Copy)]
struct Start {
    /// The position of the file.
    file: u32,
    /// The number of the call before it in this process or its ancestors, from 1 on.
    earlier: u32,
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
    starts: [Start; STARTS],
    start_count: usize,
    /// For each process, the number of its last call of `execve`, or else that of its parent.
    last_starts: [u32; PROCESSES],
    /// The paths of the watched directories. Each ends with a slash and a zero.
    watched: [u8; WATCHED_BYTES],
    watched_bytes: usize,
}

impl Used {
    /// Adds a file unless the list has it. `path` writes its path, and returns the length.
    pub fn add(&mut self, identity: Identity, path: impl FnOnce(&mut [u8]) -> usize) {
        self.add_labelled(0, identity, path);
    }

    /// The same for the program with this first process. Returns the position of the file if the program has labels.
    pub(crate) fn add_for(
        &mut self,
        program: u32,
        identity: Identity,
        path: impl FnOnce(&mut [u8]) -> usize,
    ) -> Option<u32> {
        let labels = self.labels.get(program as usize).copied().unwrap_or(0);
        self.add_labelled(labels, identity, path).filter(|_| labels != 0)
    }

    /// From now on, the list also gets the files below this directory, on any disk. Their device is zero, and their
    /// paths are those within the root of the program, without links. Returns false if there is no room.
    pub fn watch(&mut self, directory: &[u8]) -> bool {
        let end = self.watched_bytes + directory.len() + 2;
        let Some(room) = self.watched.get_mut(self.watched_bytes..end) else { return false };
        room[..directory.len()].copy_from_slice(directory);
        room[directory.len()] = b'/';
        self.watched_bytes = end;
        true
    }

    /// Adds a file if it lies below a watched directory. `path` writes its path, and returns the length.
    pub(crate) fn add_if_watched(&mut self, path: impl FnOnce(&mut [u8]) -> usize) {
        if self.watched_bytes == 0 {
            return;
        }
        let begin = self.begin(self.count);
        let length = path(&mut self.text[begin..]);
        let path = &self.text[begin..begin + length];
        if self.watched[..self.watched_bytes - 1].split(|byte| *byte == 0).any(|directory| path.starts_with(directory))
        {
            // A power loss gives the files of a disk other inodes. The path is at its place in the text already.
            let hash = path.iter().fold(0, |hash, byte| mix(hash, (*byte).into()));
            self.add([0, hash], |_| length);
        }
    }

    /// Notes that a process runs the file at this position.
    pub(crate) fn add_start(&mut self, process: u32, file: u32) {
        if let Some(room) = self.starts.get_mut(self.start_count) {
            *room = Start { file, earlier: self.last_starts[process as usize] };
            self.start_count += 1;
            self.last_starts[process as usize] = self.start_count as u32;
        }
    }

    /// Gives a new process the lineage of its parent.
    pub(crate) fn inherit(&mut self, parent: u32, child: u32) {
        self.last_starts[child as usize] = self.last_starts[parent as usize];
    }

    /// The files that a process and its ancestors have run, from the last one back. Only programs with labels have any.
    pub fn lineage(&self, process: u32) -> impl Iterator<Item = (Identity, &[u8])> {
        let start = |number: u32| Some(self.starts[number.checked_sub(1)? as usize]);
        let all = core::iter::successors(start(self.last_starts[process as usize]), move |last| start(last.earlier));
        all.map(|start| self.get(start.file as usize))
    }

    /// The files that programs with labels have run.
    pub fn started(&self) -> impl Iterator<Item = Identity> {
        self.starts[..self.start_count].iter().map(|start| self.files[start.file as usize].identity)
    }

    /// Gives labels to the program with this first process.
    pub fn label(&mut self, program: u32, labels: u8) {
        self.labels[program as usize] = labels;
        self.last_starts[program as usize] = 0;
    }

    /// The files that programs with all these labels have used. Without a label, those of all programs.
    pub fn labelled(&self, labels: u8) -> impl Iterator<Item = (Identity, &[u8])> {
        self.all().zip(&self.files).filter(move |(_, file)| file.labels & labels == labels).map(|(known, _)| known)
    }

    fn add_labelled(&mut self, labels: u8, identity: Identity, path: impl FnOnce(&mut [u8]) -> usize) -> Option<u32> {
        let mut place = mix(identity[0], identity[1]) as usize % self.places.len();
        while let Some(known) = self.places[place].checked_sub(1) {
            if self.files[known as usize].identity == identity {
                self.files[known as usize].labels |= labels;
                return Some(known);
            }
            place = (place + 1) % self.places.len();
        }
        if self.count == FILES {
            return None;
        }
        let begin = self.begin(self.count);
        self.files[self.count] = File { identity, end: begin + path(&mut self.text[begin..]), labels };
        self.count += 1;
        self.places[place] = self.count as u32;
        Some(self.count as u32 - 1)
    }

    fn begin(&self, position: usize) -> usize {
        position.checked_sub(1).map_or(0, |before| self.files[before].end)
    }

    /// All files with their paths.
    pub fn all(&self) -> impl Iterator<Item = (Identity, &[u8])> {
        (0..self.count).map(|position| self.get(position))
    }

    fn get(&self, position: usize) -> (Identity, &[u8]) {
        (self.files[position].identity, &self.text[self.begin(position)..self.files[position].end])
    }
}
