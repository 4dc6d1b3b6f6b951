//! Hashes the bytes that a cluster's programs write to files, sockets, pipes and their output, so that the harness can
//! compare two runs. Hashing does not affect the run.
//!
//! The hashes leave out writes to devices, writes through a mapping of a file that is not on the simulated disk, and
//! those of `once`. A plan that withholds a secret stores no hash, because anyone could test guesses against it.

use crate::{
    kernel::{
        trace::mix,
        written::{Destination, PATH_BYTES, mix_bytes},
    },
    prelude::*,
};

/// The size of the buffer through which the program's bytes are read.
const CHUNK_BYTES: usize = 2048;

/// Writes to files in such a directory are not hashed. Python stores the modification time of each source file there,
/// which differs in every checkout.
const PYTHON_CACHE: &[u8] = b"/__pycache__/";

/// A regular file that a program writes to.
#[derive(Clone, Copy)]
struct File {
    /// The file's real device and inode.
    identity: [u64; 2],
    /// A descriptor from which its path can be read.
    fd: Option<Fd>,
}

/// Hashes the first `count` bytes of `buffers`, which the program sent on a socket.
pub fn note_sent(task: &mut Task, buffers: Buffers, count: usize) {
    if task.kernel.settings.cluster {
        let part = find_part(task, Destination::Socket, None);
        task.written.add(part, mix_buffers(0, buffers, count));
    }
}

/// Hashes the first `count` bytes of `buffers`, which the program wrote to `fd`, and the `offset` that it named. `stat`
/// is the real one of `fd`. Writes to devices, such as `/dev/null`, are left out.
pub fn note_write(task: &mut Task, fd: Fd, stat: &Stat, offset: Option<usize>, buffers: Buffers, count: usize) {
    if !task.kernel.settings.cluster {
        return;
    }
    let part = match stat.st_mode & S_IFMT {
        _ if record::is_system_file(task, stat, task.kernel.settings.output) => {
            find_part(task, Destination::Stdout, None)
        }
        _ if record::is_system_file(task, stat, task.outside.errors) => find_part(task, Destination::Stderr, None),
        S_IFSOCK => find_part(task, Destination::Socket, None),
        S_IFIFO => find_part(task, Destination::Pipe, None),
        S_IFREG => find_file_part(task, fd, stat),
        _ => return,
    };
    task.written.add(part, mix_buffers(offset.unwrap_or(0) as u64, buffers, count));
}

/// Notes the path of a file that the program maps, because no descriptor is at hand when it writes through the mapping.
pub fn note_mapping(task: &mut Task, fd: Fd, stat: &Stat) {
    if task.kernel.settings.cluster {
        find_file_part(task, fd, stat);
    }
}

/// Hashes the bytes that the program wrote through a mapping of a file on the simulated disk.
pub fn note_mapped_write(task: &mut Task, inode: u64, offset: usize, bytes: &[u8]) {
    if task.kernel.settings.cluster {
        let file = File { identity: [task.kernel.settings.disk, inode], fd: None };
        let part = find_part(task, Destination::File, Some(file));
        task.written.add(part, mix_bytes(offset as u64, bytes));
    }
}

/// Returns the index of the hash for the running executable's writes to an open regular file.
fn find_file_part(task: &mut Task, fd: Fd, stat: &Stat) -> Option<usize> {
    let mut identity = [stat.st_dev, stat.st_ino];
    // Whether a real disk reuses an inode depends on the host, so the path must identify a file there.
    if task.outside.test.reuses_inodes && !record::is_on_disk(task, stat) {
        let mut path = [0; PATH_BYTES];
        call_log::resolve_path(fd, &mut path);
        identity = [0, mix_bytes(0, &path)];
    }
    find_part(task, Destination::File, Some(File { identity, fd: Some(fd) }))
}

/// Returns the index of the hash for the running executable's writes to a destination, or `None` if the table is full.
fn find_part(task: &mut Task, destination: Destination, file: Option<File>) -> Option<usize> {
    let host = task.schedule().host();
    let executable = task.local.executable;
    let [device, inode] = file.map_or([0; 2], |file| file.identity);
    let key = [host.into(), destination as u64, device, inode].into_iter().fold(mix_bytes(0, &executable), mix);
    task.written.find_or_add(key, |part| {
        part.host = host;
        part.executable = executable;
        part.destination = destination;
        if let Some(File { fd: Some(fd), .. }) = file {
            let length = call_log::resolve_path(fd, &mut part.path);
            part.is_ignored = part.path[..length].windows(PYTHON_CACHE.len()).any(|window| window == PYTHON_CACHE);
        }
    })
}

/// Mixes the first `count` bytes of the program's `buffers` into a hash.
#[inline(never)]
fn mix_buffers(mut hash: u64, buffers: Buffers, mut count: usize) -> u64 {
    let mut scratch = [0; CHUNK_BYTES];
    for chunk in buffers.parts().flat_map(|part| part.chunks(CHUNK_BYTES)) {
        let bytes = &mut scratch[..chunk.length.min(count)];
        if bytes.is_empty() || chunk.at.read(bytes).is_err() {
            break;
        }
        hash = mix_bytes(hash, bytes);
        count -= bytes.len();
    }
    hash
}
