//! The texts of the files in `/proc` that change. They come from the model, and from the steady parts of real files.
//!
//! The use of memory and of processor time is fixed, because the real figures differ from run to run.

use core::{ffi::CStr, fmt};

use super::{Subject, field, inner, outer_thread, text_file, threads_of};
use crate::{
    calls::{limits, stat},
    kernel::{outside::REAL_PROC, random},
    prelude::*,
    start,
};

/// A file that is being written. `write!` adds to it.
pub struct Text {
    file: Fd,
    buffer: [u8; 1024],
    used: usize,
}

impl Text {
    pub(super) fn new() -> Result<Self> {
        let file = real::descriptor(real::memfd_create(c"proc", MFD_CLOEXEC)?);
        Ok(Self { file, buffer: [0; _], used: 0 })
    }

    pub fn add(&mut self, bytes: &[u8]) {
        for piece in bytes.chunks(self.buffer.len()) {
            if self.used + piece.len() > self.buffer.len() {
                real::write(self.file, &self.buffer[..core::mem::take(&mut self.used)]);
            }
            self.buffer[self.used..][..piece.len()].copy_from_slice(piece);
            self.used += piece.len();
        }
    }

    pub fn write_fmt(&mut self, text: fmt::Arguments<'_>) {
        let _ = fmt::write(self, text);
    }

    pub(super) fn finish(self) -> Fd {
        real::write(self.file, &self.buffer[..self.used]);
        let _ = real::lseek(self.file, 0, SEEK_SET);
        self.file
    }
}

impl fmt::Write for Text {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        self.add(text.as_bytes());
        Ok(())
    }
}

/// Goes through the lines of a real file. A line ends early at a byte that is no UTF-8, or if it is very long.
#[inline(never)]
pub fn lines(path: &CStr, mut each: impl FnMut(&str)) -> Result<()> {
    let fd = real::open(AT_FDCWD, path, O_RDONLY | O_CLOEXEC, 0)?;
    let (mut buffer, mut line, mut length) = ([0; 2048], [0; 1024], 0);
    while let Ok(count @ 1..) = real::read(fd, &mut buffer) {
        for byte in &buffer[..count] {
            if *byte == b'\n' {
                each(line[..core::mem::take(&mut length)].utf8_chunks().next().map_or("", |chunk| chunk.valid()));
            } else if let Some(place) = line.get_mut(length) {
                (*place, length) = (*byte, length + 1);
            }
        }
    }
    real::close(fd);
    Ok(())
}

pub fn uptime(task: &mut Task) -> Result<Fd> {
    let ticks = task.clock().monotonic_ns(task.now_ns()) / (SECOND_NS / 100);
    text_file(|text| {
        writeln!(text, "{0}.{1:02} {0}.{1:02}", ticks / 100, ticks % 100);
        Ok(())
    })
}

pub fn uuid(task: &mut Task) -> Result<Fd> {
    text_file(|text| {
        text.add(&random::uuid(&mut task.kernel.random));
        Ok(())
    })
}

/// Opens the file `name/more` of a process, if it has a text of its own.
pub fn of_process(task: &mut Task, subject: Subject, name: &str, more: &str) -> Option<Result<Fd>> {
    let write: fn(&mut Task, Subject, &CStr, &mut Text) -> Result<()> = match (name, more) {
        ("auxv", "") => auxv,
        ("children", "") => children,
        ("fdinfo", _) if !more.is_empty() => fdinfo,
        ("limits", "") => {
            return Some(text_file(|text| {
                limits::describe(task, subject.process, text);
                Ok(())
            }));
        }
        ("maps", "") => |task, _, real, text| maps(task, real, text, false),
        ("smaps", "") => |task, _, real, text| maps(task, real, text, true),
        ("stat", "") => stat,
        ("status", "") => status,
        _ => return None,
    };
    let (mut folder, mut path) = ([0; 12], [0; 64]);
    let Some(outer) = real_folder(task, subject, &mut folder) else { return Some(Err(ENOENT)) };
    let path = match name {
        "fdinfo" => real::format(&mut path, format_args!("{REAL_PROC}/{outer}/fdinfo/{more}")),
        "smaps" => real::format(&mut path, format_args!("{REAL_PROC}/{outer}/maps")),
        "stat" => real::format(&mut path, format_args!("{REAL_PROC}/{outer}/status")),
        _ => real::format(&mut path, format_args!("{REAL_PROC}/{outer}/{name}")),
    };
    Some(text_file(|text| write(task, subject, path, text)))
}

/// The name of a thread's folder in the real `/proc`. redis reads its own `stat` at each tick, so the common case needs
/// no search for the outer number.
fn real_folder<'a>(task: &mut Task, subject: Subject, buffer: &'a mut [u8]) -> Option<&'a str> {
    if subject.tid == task.process().pid {
        return Some("self");
    }
    let [_, outer] = outer_thread(subject)?;
    real::format(buffer, format_args!("{outer}")).to_str().ok()
}

fn auxv(_: &mut Task, _: Subject, real: &CStr, text: &mut Text) -> Result<()> {
    let (fd, mut pair) = (real::open(AT_FDCWD, real, O_RDONLY | O_CLOEXEC, 0)?, [0usize; 2]);
    while real::read(fd, pair.bytes_mut()) == Ok(size_of_val(&pair)) {
        text.add([pair[0], start::fixed_value(pair[0]).unwrap_or(pair[1])].bytes());
    }
    real::close(fd);
    Ok(())
}

fn children(task: &mut Task, subject: Subject, _: &CStr, text: &mut Text) -> Result<()> {
    let schedule = task.schedule();
    let all = schedule.processes[..schedule.processes_used as usize].iter();
    all.filter(|child| child.is_alive && child.parent == subject.process && subject.tid == subject.pid)
        .for_each(|child| write!(text, "{} ", child.pid));
    Ok(())
}

fn fdinfo(_: &mut Task, _: Subject, real: &CStr, text: &mut Text) -> Result<()> {
    lines(real, |line| {
        if line.starts_with("pos:") || line.starts_with("flags:") {
            writeln!(text, "{line}");
        }
    })
}

/// The beginnings of the shim's image and of the model, with the lengths that programs see. The real lengths change
/// with each version of Reenact. redis reads `smaps`, so one more digit there would change its trace.
const OWN_AREAS: [(usize, u64); 2] = [(SHIM, 0xf_9000), (ADDRESS, 0xc621_7000)];

/// A line of `maps`.
struct Area {
    begin: u64,
    end: u64,
    rights: [u8; 4],
    offset: u64,
    /// The device and the inode.
    file: (u64, u64),
    path: [u8; 512],
}

impl Area {
    fn parse(task: &mut Task, line: &str) -> Option<Self> {
        let hex = |digits: &str| u64::from_str_radix(digits, 16).ok();
        let mut words = line.splitn(6, ' ');
        let [range, rights, offset, device, inode, name] = core::array::from_fn(|_| words.next().unwrap_or("").trim());
        let ((begin, end), (major, minor), mut path) = (range.split_once('-')?, device.split_once(':')?, [0; _]);
        real::format(&mut path, format_args!("{name}"));
        let file = match inode.parse().ok()? {
            0 => (0, 0),
            inode => stat::identity(task, stat::device(hex(major)? as u32, hex(minor)? as u32), inode),
        };
        let rights = rights.as_bytes().try_into().ok()?;
        let (begin, end) = (hex(begin)?, hex(end)?);
        let end = OWN_AREAS.iter().find(|(own, _)| *own as u64 == begin).map_or(end, |(_, length)| begin + length);
        Some(Self { begin, end, rights, offset: hex(offset)?, file, path })
    }

    fn goes_on_with(&self, next: &Self) -> bool {
        let offset = if self.file == (0, 0) { 0 } else { self.offset + (self.end - self.begin) };
        (self.end, self.rights, offset, self.file) == (next.begin, next.rights, next.offset, next.file)
            && self.path == next.path
    }

    fn write(&self, text: &mut Text, has_sizes: bool) {
        let Self { begin, end, offset, file: (device, inode), .. } = self;
        write!(text, "{begin:08x}-{end:08x} ");
        text.add(&self.rights);
        write!(text, " {offset:08x} {:02x}:{:02x} {inode:<26} ", device >> 8, device & 0xff);
        text.add(CStr::from_bytes_until_nul(&self.path).unwrap_or_default().to_bytes());
        text.add(b"\n");
        if has_sizes {
            writeln!(text, "Size: {} kB", (end - begin) / 1024);
            for name in ["Rss", "Pss", "Shared_Clean", "Shared_Dirty", "Private_Clean", "Private_Dirty", "Swap"] {
                writeln!(text, "{name}: 0 kB");
            }
        }
    }
}

/// Areas that fit together become one, because the real kernel joins them only on some file systems. Those that it adds
/// itself, such as `[vvar]`, differ between its versions, and no program uses them here.
fn maps(task: &mut Task, real: &CStr, text: &mut Text, has_sizes: bool) -> Result<()> {
    let mut last: Option<Area> = None;
    lines(real, |line| match (Area::parse(task, line).filter(|area| !area.path.starts_with(b"[v")), &mut last) {
        (Some(next), Some(last)) if last.goes_on_with(&next) => last.end = next.end,
        (Some(next), last) => last.replace(next).into_iter().for_each(|done| done.write(text, has_sizes)),
        (None, _) => {}
    })?;
    last.into_iter().for_each(|done| done.write(text, has_sizes));
    Ok(())
}

/// Writes the name of a thread. `real` is its real `status`.
fn name(task: &mut Task, subject: Subject, real: &CStr, text: &mut Text) -> Result<()> {
    if subject.tid == task.thread().tid {
        let own = real::thread_name();
        let own = CStr::from_bytes_until_nul(&own).unwrap_or_default().to_bytes();
        // The real file escapes some bytes.
        if own.iter().all(|byte| matches!(byte, b' '..=b'~') && *byte != b'\\') {
            text.add(own);
            return Ok(());
        }
    }
    lines(real, |line| text.add(line.strip_prefix("Name:\t").unwrap_or("").as_bytes()))
}

/// The number of the parent. `real` is the real `status`.
fn parent(task: &mut Task, subject: Subject, real: &CStr) -> u32 {
    if subject.pid == task.process().pid {
        return real::getppid().word() as u32;
    }
    field(format_args!("{}", real.to_str().unwrap_or("")), "PPid:").and_then(inner).unwrap_or(1)
}

fn state(task: &mut Task, subject: Subject) -> &'static str {
    let process = task.schedule().processes[subject.process as usize];
    match () {
        () if !process.is_alive => "Z (zombie)",
        () if process.stopped_by != 0 => "T (stopped)",
        () if subject.tid == task.thread().tid => "R (running)",
        () => "S (sleeping)",
    }
}

fn stat(task: &mut Task, subject: Subject, real: &CStr, text: &mut Text) -> Result<()> {
    write!(text, "{} (", subject.tid);
    name(task, subject, real, text)?;
    let (group, session) = (real::getpgid(subject.pid)?, real::getsid(subject.pid)?);
    write!(text, ") {} {} {group} {session} 0 -1 4194304", &state(task, subject)[..1], parent(task, subject, real));
    // Faults and times, the priority, the threads, the start and the memory, as in `statm`.
    write!(text, " 0 0 0 0 0 0 0 0 20 0 {} 0 100 4096000 500", threads_of(task, subject.process).count().max(1));
    (25..=52).for_each(|_| text.add(b" 0"));
    text.add(b"\n");
    Ok(())
}

fn status(task: &mut Task, subject: Subject, real: &CStr, text: &mut Text) -> Result<()> {
    text.add(b"Name:\t");
    name(task, subject, real, text)?;
    let Subject { process, pid, tid } = subject;
    writeln!(text, "\nState:\t{}\nTgid:\t{pid}\nPid:\t{tid}", state(task, subject));
    writeln!(text, "PPid:\t{}\nTracerPid:\t0", parent(task, subject, real));
    let identity = task.users.identities[process as usize];
    for (name, [real, effective, saved]) in [("Uid", identity.users), ("Gid", identity.groups)] {
        writeln!(text, "{name}:\t{real}\t{effective}\t{saved}\t{effective}");
    }
    for (name, size) in [("Peak", 4000), ("Size", 4000), ("HWM", 2000), ("RSS", 2000), ("Data", 1000), ("Swap", 0)] {
        writeln!(text, "Vm{name}:\t{size:8} kB");
    }
    writeln!(text, "Threads:\t{}", threads_of(task, process).count().max(1));
    let found = task.schedule().processes[process as usize];
    writeln!(text, "SigIgn:\t{:016x}\nSigCgt:\t{:016x}", found.ignored, found.caught);
    text.add(b"voluntary_ctxt_switches:\t0\nnonvoluntary_ctxt_switches:\t0\n");
    Ok(())
}
