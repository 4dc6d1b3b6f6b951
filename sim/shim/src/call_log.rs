//! Logs the information that explains why two runs of the same plan differ. Logging does not affect the run.
//!
//! Two logs list the host's files that programs opened or executed, and those whose modification times a test saw,
//! because a run repeats only while those stay the same. The third is the *transcript*, which the harness can ask for:
//! one line of text per system call, with the data that it transferred.

#![allow(non_upper_case_globals, reason = "Linux calls its numbers `__NR_read`")]

use core::fmt::{self, Write as _};

use crate::{
    kernel::{call, outside::REAL_PROC, schedule::TRANSCRIBES, trace::mix},
    prelude::*,
};

/// The number of data bytes that the transcript (the text log of all system calls) shows for one call. The rest is
/// summarised by a hash.
const SHOWN_DATA_BYTES: usize = 4096;

/// The number of bytes of a path argument that the transcript (the text log of all system calls) shows.
const SHOWN_PATH_BYTES: usize = 512;

/// The directories whose contents exist only inside a simulated machine. A path through them can reach a host file only
/// via a link that the harness cannot see, so the shim logs the resolved path instead.
const SIMULATED_DIRECTORIES: [&[u8]; 4] = [b"/proc/", b"/disk/", b"/tmp/", b"/run/"];

/// Adds a file that the program just opened as `fd` to the list of host files that the run depends on, if it is one.
/// `path` is the path that the program used, or empty if that is unknown.
pub fn note_opened(task: &mut Task, fd: Fd, path: &[u8]) {
    add_used_file(task, fd, path);
}

/// Adds the open file `fd` to the list of files that the run used, if it is a regular file that belongs to the host or
/// lies in a directory that the harness watches. Does nothing outside a cluster.
///
/// Returns a host file's index in the list if the harness tracks the running program's files separately, by giving it a
/// label; see `kernel::used`. Returns `None` otherwise.
fn add_used_file(task: &mut Task, fd: Fd, path: &[u8]) -> Option<u32> {
    if !task.kernel.settings.cluster {
        return None;
    }
    let stat = real::fstat(fd).ok().filter(|stat| stat.is(S_IFREG))?;
    task.used.add_if_watched(|buffer| resolve_path(fd, buffer));

    let settings = &task.kernel.settings;
    let simulated_devices = [settings.disk, settings.system, task.outside.proc, task.outside.made];
    if simulated_devices.contains(&stat.st_dev) {
        return None;
    }

    // Keep an absolute path unresolved, because a symlink that selects a version may point elsewhere in a later run.
    let program = task.process().program;
    task.used.add_for_program(program, [stat.st_dev, stat.st_ino], |buffer| match buffer.get_mut(..path.len()) {
        Some(destination) if is_absolute_host_path(path) => {
            destination.copy_from_slice(path);
            path.len()
        }
        _ => resolve_path(fd, buffer),
    })
}

/// Whether a program's path is absolute and outside the [`SIMULATED_DIRECTORIES`], so that the harness can follow it.
fn is_absolute_host_path(path: &[u8]) -> bool {
    path.starts_with(b"/") && !SIMULATED_DIRECTORIES.iter().any(|directory| path.starts_with(directory))
}

/// Writes the path of the open file `fd`, with symlinks resolved, to `buffer`. Returns its length, or zero on error.
pub fn resolve_path(fd: Fd, buffer: &mut [u8]) -> usize {
    real::readlink(real::format(&mut [0; 48], format_args!("{REAL_PROC}/self/fd/{}", fd.0)), buffer).len()
}

/// Adds the executable that the program is about to pass to `execve` to the list of host files that the run depends on.
/// The real kernel opens that file itself, so [`note_opened`] would not see it.
///
/// If the harness tracks this program's files separately, this also adds the file to the process's history of executed
/// files.
#[inline(never)]
pub fn note_executed(task: &mut Task, path: Ptr<u8>) {
    let Ok(fd) = real::open(AT_FDCWD, path, O_PATH, 0) else { return };
    if let Some(file) = add_used_file(task, fd, path.read_c_str(&mut [0; _]).map_or(&[], |text| text)) {
        let process = task.schedule().process();
        task.used.add_exec(process, file);
    }
    real::close(fd);
}

/// Notes that the program is about to see the modification time of a file, if it belongs to a user's test and that time
/// comes from the host. `stat` is the file's real one. If `path` has no text, its directory is the file itself.
pub fn note_time_seen(task: &mut Task, path: Path, stat: &Stat) {
    if !task.outside.test.runs_test(task.kernel.schedule.host()) || !stat.is(S_IFREG) {
        return;
    }
    let is_modified_by_run =
        record::is_on_disk(task, stat) && task.files.get(stat.st_ino).is_some_and(|file| file.modified_ns != 0);
    if is_modified_by_run {
        return;
    }
    let is_open = path.text.is_null() || path.text.load() == Ok(0);
    // Resolving a path means opening it. Before Linux 6.10, even `O_PATH` raises inotify events that the test can see.
    if !is_open && task.schedule().watches_files {
        return;
    }
    task.timed_files.add([stat.st_dev, stat.st_ino], |buffer| {
        if is_open {
            return resolve_path(path.directory, buffer);
        }
        let Ok(fd) = real::open(path.directory, path.text, O_PATH, 0) else { return 0 };
        let length = resolve_path(fd, buffer);
        real::close(fd);
        length
    });
}

/// Starts a line of the transcript (the text log of all system calls) with the simulated time, the machine's name, and
/// the thread's name and ID, followed by `text`. If the buffer is nearly full, the harness is first asked to empty it.
fn begin_line(task: &mut Task, text: fmt::Arguments<'_>) {
    if task.transcript.is_full() {
        turn::ask_harness(task, TRANSCRIBES);
    }
    let padded_name = real::thread_name();
    let padded_host = task.transcript.hosts[task.kernel.schedule.host() as usize];
    let name = real::until_nul(&padded_name).escape_ascii();
    let host = real::until_nul(&padded_host).escape_ascii();
    let tid = task.thread().tid;
    let Timespec { tv_sec, tv_nsec } = Timespec::from_ns(task.now_ns());
    let _ = write!(task.transcript, "{tv_sec}.{tv_nsec:09} {host} {name} {tid}: {text}");
}

/// Notes in the transcript, the text log for comparing runs, that the running thread's time slice ends after `ticks`.
pub fn transcribe_slice(task: &mut Task, ticks: u64) {
    if task.transcript.is_wanted {
        let address = task.context().registers.rip;
        begin_line(task, format_args!("computes for {ticks} ticks, up to {address:#x}\n"));
    }
}

/// Adds the system call that just ended to the transcript, the text log for comparing runs. The line has the call's
/// name, its path argument if any, and its result. Any data that it read or wrote follows after a tab.
#[inline(never)]
pub fn transcribe(task: &mut Task, result: Result) {
    let name = call::name(task.number());
    let mut buffer = [0; PATH_MAX];
    let pointer = path_argument(task);
    let path = if pointer.is_null() { &[] } else { pointer.read_c_str(&mut buffer).map_or(&[][..], |text| text) };
    let space = if path.is_empty() { "" } else { " " };
    let path = path[..path.len().min(SHOWN_PATH_BYTES)].escape_ascii();
    begin_line(task, format_args!("{name}{space}{path} = {}", result.word() as i64));

    if let Ok(returned) = result
        && let Some((buffers, byte_count @ 1..)) = transferred_data(task, returned)
    {
        append_data(task, buffers, byte_count, &mut buffer[..SHOWN_DATA_BYTES / 8]);
    }
    let _ = task.transcript.write_char('\n');
}

/// Interprets argument number `index` of the current system call as a pointer into the program's memory.
fn pointer_argument(task: &Task, index: usize) -> Ptr<u8> {
    // SAFETY: the address comes from one of the program's registers.
    unsafe { Ptr::from_address(task.arguments()[index]) }
}

/// Returns the current system call's path argument, or null if the transcript shows no path for this call.
fn path_argument(task: &Task) -> Ptr<u8> {
    let index = match task.number() {
        __NR_open | __NR_stat | __NR_lstat | __NR_statfs | __NR_access | __NR_readlink | __NR_execve => 0,
        __NR_openat | __NR_newfstatat | __NR_statx | __NR_readlinkat | __NR_faccessat | __NR_faccessat2 => 1,
        _ => return Ptr::NULL,
    };
    pointer_argument(task, index)
}

/// Returns the buffers that the current system call read or wrote, and the number of bytes transferred, given that it
/// succeeded with the result `returned`. Returns `None` if the transcript shows no data for this call.
fn transferred_data(task: &Task, returned: usize) -> Option<(Buffers, usize)> {
    let single = |index, length| Some((Buffers::One(Bytes { at: pointer_argument(task, index), length }), length));
    match task.number() {
        __NR_read | __NR_pread64 | __NR_recvfrom | __NR_getdents64 | __NR_readlink => single(1, returned),
        __NR_write | __NR_pwrite64 | __NR_sendto => single(1, returned),
        __NR_readlinkat => single(2, returned),
        __NR_readv | __NR_preadv | __NR_preadv2 | __NR_writev | __NR_pwritev | __NR_pwritev2 => {
            let buffers = Buffers::new(pointer_argument(task, 1).cast(), task.arguments()[2]).ok()?;
            Some((buffers, returned))
        }
        __NR_sendmsg | __NR_recvmsg => {
            let message: Msghdr = pointer_argument(task, 1).cast().load().ok()?;
            let buffers = Buffers::new(message.msg_iov, message.msg_iovlen).ok()?;
            Some((buffers, returned))
        }
        __NR_stat | __NR_lstat | __NR_fstat => single(1, Stat::BYTES),
        __NR_statfs | __NR_fstatfs => single(1, Statfs::BYTES),
        __NR_newfstatat => single(2, Stat::BYTES),
        __NR_statx => single(4, Statx::BYTES),
        _ => None,
    }
}

/// Appends a tab and the first `byte_count` bytes of `buffers` to the current transcript line, copying them through
/// `scratch`. It shows about [`SHOWN_DATA_BYTES`] as escaped text, and only a hash of the rest.
fn append_data(task: &mut Task, buffers: Buffers, byte_count: usize, scratch: &mut [u8]) {
    let _ = task.transcript.write_char('\t');
    let chunk_bytes = scratch.len();
    let mut done = 0;
    let mut hash = 0;
    for chunk in buffers.parts().flat_map(|part| part.chunks(chunk_bytes)) {
        let bytes = &mut scratch[..chunk.length.min(byte_count - done)];
        if bytes.is_empty() || chunk.at.read(bytes).is_err() {
            break;
        }
        if done < SHOWN_DATA_BYTES {
            let _ = write!(task.transcript, "{}", bytes.escape_ascii());
        } else {
            hash = bytes.iter().fold(hash + 1, |hash, byte| mix(hash, (*byte).into()) >> 1);
        }
        done += bytes.len();
    }
    if hash != 0 {
        let _ = write!(task.transcript, "\tand more, with the hash {hash:016x}");
    }
}
