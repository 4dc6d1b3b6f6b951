//! Reads the process's disk I/O counters, and random bytes, from files that the Linux kernel provides.

use std::io::{self, Read};

use crate::{IoBytes, IoStats};

/// The kernel's count of this process's disk traffic.
///
/// Tokio's blocking threads read and write files for all tasks, so the count of one thread says
/// nothing about one task. The count of the process is an upper bound.
pub(super) struct ProcIo;

const PATH: &str = "/proc/self/io";

impl IoStats for ProcIo {
    #[expect(clippy::disallowed_methods, reason = "this is the real operating system")]
    fn task_io_bytes(&self) -> io::Result<IoBytes> {
        let text = std::fs::read_to_string(PATH)?;
        parse(&text).ok_or_else(|| {
            io::Error::new(io::ErrorKind::InvalidData, format!("unexpected content of {PATH}: {text:?}"))
        })
    }
}

fn parse(text: &str) -> Option<IoBytes> {
    let value = |name: &str| text.lines().find_map(|line| line.strip_prefix(name)?.trim().parse().ok());
    Some(IoBytes { read: value("read_bytes:")?, written: value("write_bytes:")? })
}

/// Reads a random seed from the kernel.
#[expect(clippy::disallowed_methods, reason = "this is the real operating system")]
pub(super) fn random_bytes() -> io::Result<[u8; 32]> {
    let mut bytes = [0; 32];
    std::fs::File::open("/dev/urandom")?.read_exact(&mut bytes)?;
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_counts_are_found_by_name() {
        let text = "rchar: 1\nwchar: 2\nread_bytes: 4096\nwrite_bytes: 8192\ncancelled_write_bytes: 3\n";
        assert_eq!(parse(text), Some(IoBytes { read: 4096, written: 8192 }));
        assert_eq!(parse("read_bytes: 4096\n"), None);
        assert_ne!(random_bytes().expect("the system has random bytes"), [0; 32]);
    }
}
