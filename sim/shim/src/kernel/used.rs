//! The host files that programs opened or executed. A run is repeatable only while these files stay the same.
//!
//! The shim's `call_log` module fills the list. There are two optional additions:
//!
//! * The harness can give a program *labels*, which are bits, for example to tell a server's old version from its new
//!   one. Each file collects the labels of the programs that used it. For a labelled program, the list also tracks each
//!   process's *lineage*: the executables that it and its ancestors ran.
//! * The harness can *watch* a directory, so that files below it are listed even if they are on a simulated disk.

use super::{process::PROCESSES, trace::mix};

/// The maximum number of files in the list of used host files. Further files are not listed.
const FILES_MAX: usize = 1 << 16;

/// The size of the buffer that holds the paths of all used files.
const PATH_BUFFER_BYTES: usize = 1 << 24;

/// The maximum number of `execve` calls that are recorded, to tell which executables each process and its ancestors
/// ran. Later ones are dropped.
const EXECS_MAX: usize = 1 << 16;

/// The size of the buffer that holds the paths of the directories passed to [`Used::watch`].
const WATCHED_BUFFER_BYTES: usize = 1 << 14;

/// The device number in the [`Identity`] of a file that is listed because it is below a directory that was passed to
/// [`Used::watch`].
const WATCHED_DEVICE: u64 = 0;

/// Identifies a file by its device and its inode.
pub type Identity = [u64; 2];

/// A file that a program opened or executed.
#[repr(C)]
#[derive(Clone, Copy)]
struct UsedFile {
    identity: Identity,
    /// The end of the file's path in [`Used::paths`]. It starts where the path of the previous file ends.
    path_end: usize,
    /// The union of the label bits that the harness gave to the programs that used the file.
    labels: u8,
}

/// An `execve` call in a program that the harness labelled. These calls form a linked list for each process, which
/// tells what executables the process and its ancestors ran.
#[repr(C)]
#[derive(Clone, Copy)]
struct Exec {
    /// The index of the executable in [`Used::files`].
    file: u32,
    /// The previous `execve` in this process or its ancestors, as an index into [`Used::execs`] plus one, or zero.
    previous: u32,
}

/// The list of files that programs opened or executed. It is empty when zeroed.
#[repr(C)]
pub struct Used {
    file_count: usize,
    /// A hash table with linear probing, keyed by [`Identity`]. A bucket holds an index into `files` plus one, or zero
    /// if it is empty.
    buckets: [u32; 2 * FILES_MAX],
    files: [UsedFile; FILES_MAX],
    /// The paths of all files, concatenated.
    paths: [u8; PATH_BUFFER_BYTES],
    /// The label bits that the harness gave to each program, indexed by the slot of the program's first process.
    program_labels: [u8; PROCESSES],
    execs: [Exec; EXECS_MAX],
    exec_count: usize,
    /// For each process slot, the latest `execve` in that process or its ancestors, as an index into `execs` plus one.
    /// It is zero if there is none.
    last_execs: [u32; PROCESSES],
    /// The paths of the directories passed to [`Used::watch`]. Each is followed by a slash and a zero byte.
    watched_directories: [u8; WATCHED_BUFFER_BYTES],
    /// The number of bytes in use in `watched_directories`.
    watched_length: usize,
}

impl Used {
    /// Adds a file, unless it is already listed or the list is full. If the file is added, `write_path` must write its
    /// path into the given buffer, and return the length.
    pub fn add(&mut self, identity: Identity, write_path: impl FnOnce(&mut [u8]) -> usize) {
        self.insert(0, identity, write_path);
    }

    /// Adds a file like [`Used::add`], and notes that the program whose first process is in slot `program` used it. The
    /// file collects that program's labels: the bits with which the harness tells, for example, a server's old version
    /// from its new one.
    ///
    /// Returns the file's index, for [`Used::add_exec`]. Returns `None` if the program has no labels, or if the list is
    /// full.
    pub(crate) fn add_for_program(
        &mut self,
        program: u32,
        identity: Identity,
        write_path: impl FnOnce(&mut [u8]) -> usize,
    ) -> Option<u32> {
        let labels = self.program_labels.get(program as usize).copied().unwrap_or(0);
        let index = self.insert(labels, identity, write_path)?;
        (labels != 0).then_some(index)
    }

    /// Finds or adds a file, and adds `labels` to its label bits. Returns its index, or `None` if the list is full.
    /// `write_path` is called only for a new file.
    fn insert(&mut self, labels: u8, identity: Identity, write_path: impl FnOnce(&mut [u8]) -> usize) -> Option<u32> {
        let [device, inode] = identity;
        let mut bucket = mix(device, inode) as usize % self.buckets.len();
        while let Some(index) = self.buckets[bucket].checked_sub(1) {
            let file = &mut self.files[index as usize];
            if file.identity == identity {
                file.labels |= labels;
                return Some(index);
            }
            bucket = (bucket + 1) % self.buckets.len();
        }
        if self.file_count == FILES_MAX {
            return None;
        }

        let index = self.file_count;
        let path_start = self.path_start(index);
        let path_end = path_start + write_path(&mut self.paths[path_start..]);
        self.files[index] = UsedFile { identity, path_end, labels };
        self.file_count += 1;
        self.buckets[bucket] = index as u32 + 1;
        Some(index as u32)
    }

    /// From now on, also lists the files below `directory`, even on a simulated disk. Returns false if there is no room
    /// for another directory.
    ///
    /// Such a file has the device number zero. Its path has no symlinks, and is relative to the program's root.
    pub fn watch(&mut self, directory: &[u8]) -> bool {
        // The path is followed by a slash and a zero byte. The buffer starts out zeroed.
        let end = self.watched_length + directory.len() + 2;
        let Some(space) = self.watched_directories.get_mut(self.watched_length..end) else { return false };
        space[..directory.len()].copy_from_slice(directory);
        space[directory.len()] = b'/';
        self.watched_length = end;
        true
    }

    /// Adds a file to the list if it is below a directory that was passed to [`Used::watch`]. `write_path` must write
    /// the file's path into the given buffer, and return the length.
    pub(crate) fn add_if_watched(&mut self, write_path: impl FnOnce(&mut [u8]) -> usize) {
        if self.watched_length == 0 {
            return;
        }
        // Write the path to where the next file's path belongs, so that it is already in place if the file is added.
        let path_start = self.path_start(self.file_count);
        let path_length = write_path(&mut self.paths[path_start..]);
        let path = &self.paths[path_start..path_start + path_length];

        let mut directories = self.watched_directories[..self.watched_length - 1].split(|byte| *byte == 0);
        if directories.any(|directory| path.starts_with(directory)) {
            // A power loss changes the inodes on a simulated disk, so the path's hash identifies the file instead.
            let path_hash = path.iter().fold(0, |hash, byte| mix(hash, (*byte).into()));
            self.add([WATCHED_DEVICE, path_hash], |_| path_length);
        }
    }

    /// Sets the label bits of a new program whose first process is in slot `program`. Each file that the program uses
    /// collects these bits, so the harness can tell, for example, which files a server's old version used. Also forgets
    /// which executables the slot's previous process ran.
    pub fn label(&mut self, program: u32, labels: u8) {
        self.program_labels[program as usize] = labels;
        self.last_execs[program as usize] = 0;
    }

    /// Records that the process in slot `process` executes the file with the index `file`, which extends its
    /// [lineage](Used::lineage). Does nothing if the table of `execve` calls is full.
    pub(crate) fn add_exec(&mut self, process: u32, file: u32) {
        if let Some(free) = self.execs.get_mut(self.exec_count) {
            *free = Exec { file, previous: self.last_execs[process as usize] };
            self.exec_count += 1;
            self.last_execs[process as usize] = self.exec_count as u32;
        }
    }

    /// Gives a new process its parent's [lineage](Used::lineage), the list of executables that its ancestors ran.
    pub(crate) fn inherit_lineage(&mut self, parent: u32, child: u32) {
        self.last_execs[child as usize] = self.last_execs[parent as usize];
    }

    /// Returns the executables that a process and its ancestors ran, with their paths, newest first. The result is
    /// empty unless the process belongs to a labelled program.
    pub fn lineage(&self, process: u32) -> impl Iterator<Item = (Identity, &[u8])> {
        let latest = self.linked_exec(self.last_execs[process as usize]);
        let execs = core::iter::successors(latest, |exec| self.linked_exec(exec.previous));
        execs.map(|exec| self.get(exec.file as usize))
    }

    /// Returns the `execve` call that a link in a lineage points to. A link is an index plus one, or zero for none.
    fn linked_exec(&self, link: u32) -> Option<Exec> {
        let index = link.checked_sub(1)?;
        Some(self.execs[index as usize])
    }

    /// Returns the executable of each `execve` call in a program that has a [label](Used::label), oldest first.
    pub fn started(&self) -> impl Iterator<Item = Identity> {
        self.execs[..self.exec_count].iter().map(|exec| self.files[exec.file as usize].identity)
    }

    /// Returns the files that were used under all of these [label](Used::label) bits, with their paths. Zero selects
    /// all files.
    pub fn labelled(&self, labels: u8) -> impl Iterator<Item = (Identity, &[u8])> {
        let has_labels = move |index: &usize| self.files[*index].labels & labels == labels;
        (0..self.file_count).filter(has_labels).map(|index| self.get(index))
    }

    /// Returns all files with their paths, in the order in which they were first used.
    pub fn all(&self) -> impl Iterator<Item = (Identity, &[u8])> {
        (0..self.file_count).map(|index| self.get(index))
    }

    /// Returns the identity and the path of the file at an index of the list.
    fn get(&self, index: usize) -> (Identity, &[u8]) {
        let file = &self.files[index];
        (file.identity, &self.paths[self.path_start(index)..file.path_end])
    }

    /// Returns the offset in [`Self::paths`] at which the path of the file at `index` starts.
    fn path_start(&self, index: usize) -> usize {
        if index == 0 { 0 } else { self.files[index - 1].path_end }
    }
}
