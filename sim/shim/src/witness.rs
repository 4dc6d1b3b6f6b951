//! Notes what explains a difference between two runs: the files that they have used, and on demand each call with its
//! bytes. Neither changes the run.

#![allow(non_upper_case_globals, reason = "Linux calls its numbers `__NR_read`")]

use core::fmt::{self, Write as _};

use crate::{
    kernel::{call, outside::REAL_PROC, schedule::TRANSCRIBES, trace::mix},
    prelude::*,
};

/// A line has at most so many bytes of a call, and a hash of the others.
const SHOWN_BYTES: usize = 4096;

/// The directories of a machine. A path through them reaches a file of the host only by a link that the harness lacks.
const OF_MACHINE: [&[u8]; 4] = [b"/proc/", b"/disk/", b"/tmp/", b"/run/"];

/// A program has opened a file by a path. A link that names a version may lead elsewhere later, so an absolute path
/// stays as it is.
pub fn opened(task: &mut Task, fd: Fd, path: &[u8]) {
    add(task, fd, path);
}

/// Does that. Returns the position of the file in the list if the program has labels.
fn add(task: &mut Task, fd: Fd, path: &[u8]) -> Option<u32> {
    let own = [task.kernel.settings.disk, task.kernel.settings.system, task.outside.proc, task.outside.made];
    let stat = task.kernel.settings.cluster.then(|| real::fstat(fd).ok()).flatten();
    let stat = stat.filter(|stat| stat.is(S_IFREG))?;
    let find = |room: &mut [u8]| {
        real::readlink(real::format(&mut [0; 48], format_args!("{REAL_PROC}/self/fd/{}", fd.0)), room).len()
    };
    task.used.add_if_watched(find);
    if own.contains(&stat.st_dev) {
        return None;
    }
    let program = task.process().program;
    task.used.add_for(program, [stat.st_dev, stat.st_ino], |room| match room.get_mut(..path.len()) {
        Some(room) if path.starts_with(b"/") && !OF_MACHINE.iter().any(|own| path.starts_with(own)) => {
            room.copy_from_slice(path);
            path.len()
        }
        _ => find(room),
    })
}

/// The same for a file that the kernel opens, to run it.
#[inline(never)]
pub fn runs(task: &mut Task, path: Ptr<u8>) {
    if let Ok(fd) = real::open(AT_FDCWD, path, O_PATH, 0) {
        if let Some(file) = add(task, fd, path.text(&mut [0; _]).map_or(&[], |text| text)) {
            let process = task.schedule().process();
            task.used.add_start(process, file);
        }
        real::close(fd);
    }
}

/// Begins a line of the transcript with the time and the thread.
fn begin(task: &mut Task, text: fmt::Arguments<'_>) {
    if task.transcript.is_full() {
        turn::ask_harness(task, TRANSCRIBES);
    }
    let name = real::thread_name();
    let (host, tid) = (task.transcript.hosts[task.kernel.schedule.host() as usize], task.thread().tid);
    let [host, name] =
        [&host[..], &name].map(|text| text.split(|byte| *byte == 0).next().unwrap_or(&[]).escape_ascii());
    let Timespec { tv_sec, tv_nsec } = Timespec::of(task.now_ns());
    let _ = write!(task.transcript, "{tv_sec}.{tv_nsec:09} {host} {name} {tid}: {text}");
}

/// A thread gives away the turn in a loop without calls.
pub fn spins(task: &mut Task) {
    if task.transcript.is_wanted {
        let place = task.program().registers.rip;
        begin(task, format_args!("waits in a loop at {place:#x}\n"));
    }
}

/// Writes the line of a call that has ended. A tab separates its bytes from the rest.
#[inline(never)]
pub fn transcribe(task: &mut Task, result: Result) {
    let (name, arguments) = (call::name(task.number()), task.arguments());
    // SAFETY: the addresses come from registers of the program.
    let at = |position: usize| unsafe { Ptr::<u8>::at(arguments[position]) };
    let path = match task.number() {
        __NR_open | __NR_stat | __NR_lstat | __NR_statfs | __NR_access | __NR_readlink | __NR_execve => at(0),
        __NR_openat | __NR_newfstatat | __NR_statx | __NR_readlinkat | __NR_faccessat | __NR_faccessat2 => at(1),
        _ => Ptr::NULL,
    };
    let mut copy = [0; PATH_MAX];
    let path = if path.is_null() { &[] } else { path.text(&mut copy).map_or(&[][..], |text| text) };
    let (path, space) = (path[..path.len().min(512)].escape_ascii(), if path.is_empty() { "" } else { " " });
    begin(task, format_args!("{name}{space}{path} = {}", result.word() as i64));
    let one = |position, length| Ok((Buffers::One(Bytes { at: at(position), length }), length));
    let bytes = result.and_then(|count| match task.number() {
        __NR_read | __NR_pread64 | __NR_recvfrom | __NR_getdents64 | __NR_readlink => one(1, count),
        __NR_write | __NR_pwrite64 | __NR_sendto => one(1, count),
        __NR_readlinkat => one(2, count),
        __NR_readv | __NR_preadv | __NR_preadv2 | __NR_writev | __NR_pwritev | __NR_pwritev2 => {
            Ok((Buffers::new(at(1).cast(), arguments[2])?, count))
        }
        __NR_sendmsg | __NR_recvmsg => {
            let message: Msghdr = at(1).cast().load()?;
            Ok((Buffers::new(message.msg_iov, message.msg_iovlen)?, count))
        }
        __NR_stat | __NR_lstat | __NR_fstat => one(1, Stat::BYTES),
        __NR_statfs | __NR_fstatfs => one(1, Statfs::BYTES),
        __NR_newfstatat => one(2, Stat::BYTES),
        __NR_statx => one(4, Statx::BYTES),
        _ => Err(ENOSYS),
    });
    if let Ok((buffers, count @ 1..)) = bytes {
        show(task, buffers, count, &mut copy[..SHOWN_BYTES / 8]);
    }
    let _ = task.transcript.write_char('\n');
}

/// Adds the first `count` bytes of a call to its line.
fn show(task: &mut Task, buffers: Buffers, count: usize, copy: &mut [u8]) {
    let (mut done, mut hash, size) = (0, 0, copy.len());
    let _ = task.transcript.write_char('\t');
    for piece in buffers.parts().flat_map(|part| part.pieces(size)) {
        let bytes = &mut copy[..piece.length.min(count - done)];
        if bytes.is_empty() || piece.at.read(bytes).is_err() {
            break;
        }
        if done < SHOWN_BYTES {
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
