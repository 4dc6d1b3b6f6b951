//! Generates the contents of the changing files in `/proc`, from the model and from the stable parts of the real files.
//!
//! Memory use and CPU time are reported as constants, because the real figures differ from run to run.

use core::{ffi::CStr, fmt, ops::Range};

use super::{Target, inner_id, open_generated, outer_ids, read_numeric_field, thread_ids};
use crate::{
    calls::{limits, stat},
    kernel::{outside::REAL_PROC, random},
    prelude::*,
    start,
};

/// A buffered writer for an in-memory file that stands in for a file in `/proc`. It supports `write!`, and ignores I/O
/// errors.
pub struct FileWriter {
    fd: Fd,
    buffer: [u8; 1024],
    /// The number of bytes in `buffer` that have not been written to the file yet.
    buffered: usize,
}

impl FileWriter {
    /// Creates an empty file with `memfd_create`.
    pub(super) fn new() -> Result<Self> {
        let fd = real::to_fd(real::memfd_create(c"proc", MFD_CLOEXEC)?);
        Ok(Self { fd, buffer: [0; _], buffered: 0 })
    }

    /// Appends raw bytes to the generated file.
    pub fn write_bytes(&mut self, bytes: &[u8]) {
        for chunk in bytes.chunks(self.buffer.len()) {
            if self.buffered + chunk.len() > self.buffer.len() {
                self.flush();
            }
            self.buffer[self.buffered..][..chunk.len()].copy_from_slice(chunk);
            self.buffered += chunk.len();
        }
    }

    /// Appends formatted text. `write!` calls this instead of the trait method, so it returns no `Result` to handle.
    pub fn write_fmt(&mut self, text: fmt::Arguments<'_>) {
        let _ = fmt::write(self, text);
    }

    fn flush(&mut self) {
        real::write(self.fd, &self.buffer[..self.buffered]);
        self.buffered = 0;
    }

    /// Flushes the buffer, and returns the file's descriptor, positioned at the start.
    pub(super) fn finish(self) -> Fd {
        real::write(self.fd, &self.buffer[..self.buffered]);
        let _ = real::lseek(self.fd, 0, SEEK_SET);
        self.fd
    }
}

impl fmt::Write for FileWriter {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        self.write_bytes(text.as_bytes());
        Ok(())
    }
}

/// Calls `visit` for each newline-terminated line of a real file. A line is truncated after 1,024 bytes, or at the
/// first byte that is not valid UTF-8.
#[inline(never)]
pub fn for_each_line(path: &CStr, mut visit: impl FnMut(&str)) -> Result<()> {
    let fd = real::open(AT_FDCWD, path, O_RDONLY | O_CLOEXEC, 0)?;
    let mut buffer = [0; 2048];
    let mut line = [0; 1024];
    let mut length = 0;
    while let Ok(count @ 1..) = real::read(fd, &mut buffer) {
        for &byte in &buffer[..count] {
            if byte == b'\n' {
                visit(line[..length].utf8_chunks().next().map_or("", |chunk| chunk.valid()));
                length = 0;
            } else if length < line.len() {
                line[length] = byte;
                length += 1;
            }
        }
    }
    real::close(fd);
    Ok(())
}

/// Generates `/proc/uptime` from the machine's monotonic clock. The idle time is reported as equal to the uptime.
pub fn open_uptime(task: &mut Task) -> Result<Fd> {
    let centiseconds = task.clock().monotonic_ns(task.now_ns()) / (SECOND_NS / 100);
    open_generated(|out| {
        writeln!(out, "{0}.{1:02} {0}.{1:02}", centiseconds / 100, centiseconds % 100);
        Ok(())
    })
}

/// Generates `/proc/sys/kernel/random/uuid` from the run's seeded random stream.
pub fn open_uuid(task: &mut Task) -> Result<Fd> {
    open_generated(|out| {
        out.write_bytes(&random::uuid(task.kernel.random_bytes()));
        Ok(())
    })
}

/// Generates the file `name`, or `name/rest`, in the `/proc` directory of a process or thread. Returns `None` if it is
/// not one of the files that the shim generates.
pub fn open_process_file(task: &mut Task, target: Target, name: &str, rest: &str) -> Option<Result<Fd>> {
    let write: fn(&mut Task, Target, &CStr, &mut FileWriter) -> Result<()> = match (name, rest) {
        ("auxv", "") => write_auxv,
        ("children", "") => write_children,
        ("fdinfo", _) if !rest.is_empty() => write_fdinfo,
        ("limits", "") => {
            return Some(open_generated(|out| {
                limits::write_proc_limits(task, target.process, out);
                Ok(())
            }));
        }
        ("maps", "") => |task, _, real_maps, out| write_maps(task, real_maps, out, false),
        ("smaps", "") => |task, _, real_maps, out| write_maps(task, real_maps, out, true),
        ("stat", "") => write_stat,
        ("status", "") => write_status,
        _ => return None,
    };

    // Find the real file on which the generated one is based.
    let mut directory_buffer = [0; 12];
    let Some(directory) = real_directory_name(task, target, &mut directory_buffer) else { return Some(Err(ENOENT)) };
    let mut real_path = [0; 64];
    let real_path = match name {
        "fdinfo" => real::format(&mut real_path, format_args!("{REAL_PROC}/{directory}/fdinfo/{rest}")),
        "smaps" => real::format(&mut real_path, format_args!("{REAL_PROC}/{directory}/maps")),
        "stat" => real::format(&mut real_path, format_args!("{REAL_PROC}/{directory}/status")),
        _ => real::format(&mut real_path, format_args!("{REAL_PROC}/{directory}/{name}")),
    };
    Some(open_generated(|out| write(task, target, real_path, out)))
}

/// Returns the name of the directory for `target` in the real procfs.
///
/// For the caller's own process, that is `self`, which avoids translating the PID. This case must be fast, because
/// redis reads its own `stat` on every tick.
fn real_directory_name<'a>(task: &mut Task, target: Target, buffer: &'a mut [u8]) -> Option<&'a str> {
    if target.tid == task.process().pid {
        return Some("self");
    }
    let outer_tid = outer_ids(target)?.tid;
    real::format(buffer, format_args!("{outer_tid}")).to_str().ok()
}

/// Writes `/proc/PID/auxv`: the real auxiliary vector, with the same fixed values that the program got at startup.
fn write_auxv(_: &mut Task, _: Target, real_auxv: &CStr, out: &mut FileWriter) -> Result<()> {
    let fd = real::open(AT_FDCWD, real_auxv, O_RDONLY | O_CLOEXEC, 0)?;
    let mut entry = [0usize; 2];
    while real::read(fd, entry.bytes_mut()) == Ok(size_of_val(&entry)) {
        let [key, real_value] = entry;
        out.write_bytes([key, start::fixed_auxv_value(key).unwrap_or(real_value)].bytes());
    }
    real::close(fd);
    Ok(())
}

/// Writes `/proc/PID/task/TID/children`. All live children of a process are attributed to its main thread.
fn write_children(task: &mut Task, target: Target, _: &CStr, out: &mut FileWriter) -> Result<()> {
    if target.tid != target.pid {
        return Ok(());
    }
    let schedule = task.schedule();
    for process in &schedule.processes[..schedule.processes_used as usize] {
        if process.is_alive && process.parent == target.process {
            write!(out, "{} ", process.pid);
        }
    }
    Ok(())
}

/// Writes `/proc/PID/fdinfo/FD`, with only the offset and the flags from the real file.
fn write_fdinfo(_: &mut Task, _: Target, real_fdinfo: &CStr, out: &mut FileWriter) -> Result<()> {
    for_each_line(real_fdinfo, |line| {
        if line.starts_with("pos:") || line.starts_with("flags:") {
            writeln!(out, "{line}");
        }
    })
}

/// The start addresses of the shim's image and of the model, each with the fixed length that `/proc/PID/maps` shows.
///
/// The real lengths change with each version of Reenact. redis reads `smaps`, so one more digit there would change its
/// trace.
const SHIM_AREAS: [(usize, u64); 2] = [(SHIM, 0xf_9000), (ADDRESS, 0xc621_7000)];

/// The addresses that contain the shim's image, the model, the shim's stacks and the jump counter's copy of the code.
const SHIM_RANGE: Range<usize> = SHIM..SHIM + (1 << 36);

/// One line of `/proc/PID/maps`, with the values that programs should see.
struct MemoryArea {
    start: u64,
    end: u64,
    /// The permissions as text, such as `r-xp`.
    permissions: [u8; 4],
    offset: u64,
    /// The simulated device and inode of the mapped file. Both are zero for anonymous memory.
    file: (u64, u64),
    /// The path, or a name such as `[stack]`, padded with NULs.
    path: [u8; 512],
}

impl MemoryArea {
    /// Parses a line of the real `maps`, and replaces its device, its inode, and the length of the shim's own areas.
    fn parse(task: &mut Task, line: &str) -> Option<Self> {
        let hex = |digits: &str| u64::from_str_radix(digits, 16).ok();
        let mut columns = line.splitn(6, ' ');
        let [range, permissions, offset, device, inode, name] =
            core::array::from_fn(|_| columns.next().unwrap_or("").trim());
        let (start, end) = range.split_once('-')?;
        let (major, minor) = device.split_once(':')?;

        let mut path = [0; _];
        real::format(&mut path, format_args!("{name}"));
        let file = match inode.parse().ok()? {
            0 => (0, 0),
            inode => stat::visible_device_and_inode(task, stat::makedev(hex(major)? as u32, hex(minor)? as u32), inode),
        };

        let start = hex(start)?;
        // After a crash, redis tests all writable anonymous memory by overwriting it.
        let is_hidden = file == (0, 0) && SHIM_RANGE.contains(&(start as usize));
        let permissions = if is_hidden { *b"---p" } else { permissions.as_bytes().try_into().ok()? };
        let real_end = hex(end)?;
        let shim_area = SHIM_AREAS.iter().find(|(address, _)| *address as u64 == start);
        let end = shim_area.map_or(real_end, |(_, length)| start + length);
        Some(Self { start, end, permissions, offset: hex(offset)?, file, path })
    }

    /// Returns whether `next` directly continues this area, with the same permissions and the same file, if any.
    fn can_merge_with(&self, next: &Self) -> bool {
        let end_offset = if self.file == (0, 0) { 0 } else { self.offset + (self.end - self.start) };
        self.end == next.start
            && self.permissions == next.permissions
            && end_offset == next.offset
            && self.file == next.file
            && self.path == next.path
    }

    /// Writes the area's line of `maps`. For `smaps`, it adds the size, and usage figures that are all zero.
    fn write(&self, out: &mut FileWriter, is_smaps: bool) {
        let Self { start, end, offset, file: (device, inode), .. } = self;
        write!(out, "{start:08x}-{end:08x} ");
        out.write_bytes(&self.permissions);
        write!(out, " {offset:08x} {:02x}:{:02x} {inode:<26} ", device >> 8, device & 0xff);
        out.write_bytes(CStr::from_bytes_until_nul(&self.path).unwrap_or_default().to_bytes());
        out.write_bytes(b"\n");
        if is_smaps {
            writeln!(out, "Size: {} kB", (end - start) / 1024);
            for name in ["Rss", "Pss", "Shared_Clean", "Shared_Dirty", "Private_Clean", "Private_Dirty", "Swap"] {
                writeln!(out, "{name}: 0 kB");
            }
        }
    }
}

/// Writes `/proc/PID/maps` or `smaps`, based on the real `maps`.
///
/// Adjacent areas are merged, because the real kernel merges them only on some file systems. The areas that the kernel
/// adds itself, such as `[vvar]`, are left out. They differ between kernel versions, and no simulated program uses
/// them.
fn write_maps(task: &mut Task, real_maps: &CStr, out: &mut FileWriter, is_smaps: bool) -> Result<()> {
    // The latest area, which is held back until it is clear that the next one does not extend it.
    let mut pending: Option<MemoryArea> = None;
    for_each_line(real_maps, |line| {
        let Some(area) = MemoryArea::parse(task, line).filter(|area| !area.path.starts_with(b"[v")) else { return };
        match &mut pending {
            Some(previous) if previous.can_merge_with(&area) => previous.end = area.end,
            Some(previous) => {
                previous.write(out, is_smaps);
                *previous = area;
            }
            None => pending = Some(area),
        }
    })?;
    if let Some(last) = &pending {
        last.write(out, is_smaps);
    }
    Ok(())
}

/// Writes the name (`comm`) of a thread, as it appears in the thread's real `status` file at `real_status`.
fn write_thread_name(task: &mut Task, target: Target, real_status: &CStr, out: &mut FileWriter) -> Result<()> {
    // The caller's own name is available without reading the file, unless it has bytes that the file would escape.
    if target.tid == task.thread().tid {
        let padded_name = real::thread_name();
        let name = CStr::from_bytes_until_nul(&padded_name).unwrap_or_default().to_bytes();
        if name.iter().all(|byte| matches!(byte, b' '..=b'~') && *byte != b'\\') {
            out.write_bytes(name);
            return Ok(());
        }
    }
    for_each_line(real_status, |line| out.write_bytes(line.strip_prefix("Name:\t").unwrap_or("").as_bytes()))
}

/// Returns the PID, as programs see it, of the parent of `target`, or 1 if it cannot be found. `real_status` is the
/// path of the target's real `status` file.
fn parent_pid(task: &mut Task, target: Target, real_status: &CStr) -> u32 {
    if target.pid == task.process().pid {
        return real::getppid().word() as u32;
    }
    let outer_parent = read_numeric_field(format_args!("{}", real_status.to_str().unwrap_or("")), "PPid:");
    outer_parent.and_then(inner_id).unwrap_or(1)
}

/// Returns the `State:` value for `/proc/PID/status`. Only the calling thread counts as running.
fn state_text(task: &mut Task, target: Target) -> &'static str {
    let process = task.schedule().processes[target.process as usize];
    if !process.is_alive {
        "Z (zombie)"
    } else if process.stopped_by != 0 {
        "T (stopped)"
    } else if target.tid == task.thread().tid {
        "R (running)"
    } else {
        "S (sleeping)"
    }
}

/// Writes `/proc/PID/stat`. The ids, the name, the state and the thread count are accurate, and the rest is constant.
fn write_stat(task: &mut Task, target: Target, real_status: &CStr, out: &mut FileWriter) -> Result<()> {
    write!(out, "{} (", target.tid);
    write_thread_name(task, target, real_status, out)?;

    let group = real::getpgid(target.pid)?;
    let session = real::getsid(target.pid)?;
    let state_letter = &state_text(task, target)[..1];
    let parent = parent_pid(task, target, real_status);
    write!(out, ") {state_letter} {parent} {group} {session} 0 -1 4194304");

    // Page faults and CPU times, the priority, the thread count, the start time, and memory sizes that match `statm`.
    let threads = thread_ids(task, target.process).count().max(1);
    write!(out, " 0 0 0 0 0 0 0 0 20 0 {threads} 0 100 4096000 500");
    for _field in 25..=52 {
        out.write_bytes(b" 0");
    }
    out.write_bytes(b"\n");
    Ok(())
}

/// Writes `/proc/PID/status`, with the simulated ids, users and signal dispositions, and constant memory sizes.
fn write_status(task: &mut Task, target: Target, real_status: &CStr, out: &mut FileWriter) -> Result<()> {
    let Target { process: slot, pid, tid } = target;
    out.write_bytes(b"Name:\t");
    write_thread_name(task, target, real_status, out)?;
    writeln!(out, "\nState:\t{}\nTgid:\t{pid}\nPid:\t{tid}", state_text(task, target));
    writeln!(out, "PPid:\t{}\nTracerPid:\t0", parent_pid(task, target, real_status));

    let identity = task.users.identities[slot as usize];
    for (name, [real, effective, saved]) in [("Uid", identity.users), ("Gid", identity.groups)] {
        writeln!(out, "{name}:\t{real}\t{effective}\t{saved}\t{effective}");
    }
    for (name, size) in [("Peak", 4000), ("Size", 4000), ("HWM", 2000), ("RSS", 2000), ("Data", 1000), ("Swap", 0)] {
        writeln!(out, "Vm{name}:\t{size:8} kB");
    }
    writeln!(out, "Threads:\t{}", thread_ids(task, slot).count().max(1));

    let process = task.schedule().processes[slot as usize];
    writeln!(out, "SigIgn:\t{:016x}\nSigCgt:\t{:016x}", process.ignored, process.caught);
    out.write_bytes(b"voluntary_ctxt_switches:\t0\nnonvoluntary_ctxt_switches:\t0\n");
    Ok(())
}
