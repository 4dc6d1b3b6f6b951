//! The `/proc` files of a machine in release 0.2.0, kept for compatibility. Current machines get that directory from
//! `root` in the `machine` crate.

use core::ffi::CStr;

use super::random::Random;

/// A file in `/proc`.
pub struct ProcFile {
    /// The path that programs open.
    pub path: &'static CStr,
    /// The path of the file that they get.
    pub own: &'static CStr,
    /// The text of that file.
    pub contents: &'static str,
}

const fn file(path: &'static CStr, own: &'static CStr, contents: &'static str) -> ProcFile {
    ProcFile { path, own, contents }
}

const MOUNTS: &str = "/dev/root / ext4 rw,relatime 0 0\nproc /proc proc rw 0 0\n";

/// All such files.
pub const FILES: [ProcFile; 18] = [
    // Names and addresses of hosts. The harness writes those of a cluster.
    file(c"/etc/hosts", c"/machine/proc/hosts", "127.0.0.1 localhost\n"),
    file(c"/etc/resolv.conf", c"/machine/proc/resolv.conf", "\n"),
    file(c"/proc/cpuinfo", c"/machine/proc/cpuinfo", "processor\t: 0\nmodel name\t: simulated\ncpu cores\t: 1\n\n"),
    file(c"/proc/loadavg", c"/machine/proc/loadavg", "0.00 0.00 0.00 1/1 1\n"),
    file(
        c"/proc/meminfo",
        c"/machine/proc/meminfo",
        "MemTotal:        8388608 kB\nMemFree:         6291456 kB\nMemAvailable:    7340032 kB\n\
         Buffers:               0 kB\nCached:          1048576 kB\nSwapTotal:             0 kB\n\
         SwapFree:              0 kB\n",
    ),
    file(c"/proc/diskstats", c"/machine/proc/diskstats", "   8       1 sda1 0 0 0 0 0 0 0 0 0 0 0\n"),
    file(c"/proc/interrupts", c"/machine/proc/interrupts", "           CPU0\n"),
    file(c"/proc/mounts", c"/machine/proc/mounts", MOUNTS),
    file(c"/proc/sys/fs/file-nr", c"/machine/proc/file-nr", "1024\t0\t9223372036854775807\n"),
    file(c"/proc/sys/kernel/osrelease", c"/machine/proc/osrelease", "6.1.0-reenact\n"),
    file(c"/proc/version", c"/machine/proc/version", "Linux version 6.1.0-reenact\n"),
    file(c"/proc/vmstat", c"/machine/proc/vmstat", "nr_free_pages 1572864\noom_kill 0\n"),
    file(c"/proc/self/cgroup", c"/machine/proc/cgroup", "0::/\n"),
    file(
        c"/proc/self/io",
        c"/machine/proc/io",
        "rchar: 0\nwchar: 0\nsyscr: 0\nsyscw: 0\nread_bytes: 0\nwrite_bytes: 0\n",
    ),
    file(
        c"/proc/self/mountinfo",
        c"/machine/proc/mountinfo",
        "1 0 8:1 / / rw,relatime - ext4 /dev/root rw\n2 1 0:2 / /proc rw - proc proc rw\n",
    ),
    file(c"/proc/self/mounts", c"/machine/proc/mounts", MOUNTS),
    file(
        c"/proc/stat",
        c"/machine/proc/stat",
        "cpu  0 0 0 0 0 0 0 0 0 0\ncpu0 0 0 0 0 0 0 0 0 0 0\nbtime 1700000000\n",
    ),
    file(c"/proc/uptime", c"/machine/proc/uptime", "1.00 1.00\n"),
];

/// The files of a process that [`steady`] knows.
pub const PROCESS_FILES: [&[u8]; 3] = [b"stat", b"statm", b"status"];

/// The lines of `status` that do not change from run to run.
const STEADY_LINES: [&[u8]; 9] =
    [b"SigIgn:", b"Name:", b"Tgid:", b"Pid:", b"PPid:", b"TracerPid:", b"Uid:", b"Gid:", b"Threads:"];

/// Copies the steady parts of such a file. Numbers that change become zero. Returns the length of
/// the copy.
pub fn steady(name: &[u8], text: &[u8], copy: &mut [u8]) -> usize {
    let mut length = 0;
    let mut add = |bytes: &[u8]| {
        let room = copy.len() - length;
        let bytes = &bytes[..bytes.len().min(room)];
        copy[length..length + bytes.len()].copy_from_slice(bytes);
        length += bytes.len();
    };
    match name {
        b"stat" => {
            // The number, the name in parentheses, the state, and then the parent and other
            // numbers.
            const STEADY: usize = 6;
            let behind_name = text.iter().rposition(|byte| *byte == b')').map_or(0, |end| end + 1);
            add(&text[..behind_name]);
            add(b" R");
            for (position, number) in text[behind_name..].trim_ascii().split(|byte| *byte == b' ').skip(1).enumerate() {
                add(b" ");
                add(if position < STEADY { number } else { b"0" });
            }
            add(b"\n");
        }
        b"statm" => add(b"1000 500 250 250 0 250 0\n"),
        _ => {
            let lines = text.split_inclusive(|byte| *byte == b'\n');
            lines.filter(|line| STEADY_LINES.iter().any(|name| line.starts_with(name))).for_each(add);
        }
    }
    length
}

/// Whether a file has a random text. `Some(true)`: it stays the same until the next start of the machine.
pub fn random_text(path: &[u8]) -> Option<bool> {
    match path {
        b"/proc/sys/kernel/random/uuid" => Some(false),
        b"/proc/sys/kernel/random/boot_id" => Some(true),
        _ => None,
    }
}

/// A random number in the form of a UUID, with the end of the line.
pub fn uuid(random: &mut Random) -> [u8; 37] {
    let (mut bytes, mut text) = ([0; 16], [b'-'; 37]);
    random.fill(&mut bytes);
    (bytes[6], bytes[8]) = (bytes[6] & 15 | 0x40, bytes[8] & 0x3f | 0x80);
    let digits = bytes.iter().flat_map(|byte| [byte >> 4, byte & 15]);
    let places = (0..36).filter(|place| ![8, 13, 18, 23].contains(place));
    for (place, digit) in places.zip(digits) {
        text[place] = b"0123456789abcdef"[usize::from(digit)];
    }
    text[36] = b'\n';
    text
}

/// The file that a program gets instead of the one at `path`.
pub fn instead_of(path: &[u8]) -> Option<&'static CStr> {
    FILES.iter().find(|file| file.path.to_bytes() == path).map(|file| file.own)
}
