//! Says why a case fails only under Reenact.
//!
//! The message of the case must name the error. For the isolation of a simulated run, the machine must also have seen
//! the call that failed. The other causes are guesses from the message alone. None of them gives the status 0.

use std::fs;

use libc::{EBUSY, ECONNREFUSED, ENETUNREACH, EROFS, EXDEV};

use crate::{
    run::{test::baseline, workloads::test::state::Notes},
    spec::test::{Surroundings, Test},
};

/// The cause if a test fails with and without the simulation, but not as the user typed it.
pub const OF_ASKING: &str =
    "your own command passes, so the way in which Reenact starts it or asks for results differs";

const NO_NETWORK: &str = "no run has a way to other hosts; start that server in the test, or leave the case out";
const NO_SERVERS: &str =
    "no run reaches the servers of this host; start that server in the test, or with a system file";
const OF_MOUNTS: &str = "the project, its large directories and /tmp are different file systems";

const OF_NAMES: &[&str] =
    &["name or service", "name resolution", "no such host", "enotfound", "eai_again", "resolve", "lookup"];
const OF_CONNECTIONS: &[&str] = &["refused", "connect", "docker"];
const OF_RENAMES: &[&str] = &["cross-device", "exdev", "crossesdevices"];
const OF_MOUNT_POINTS: &[&str] = &["resource busy", "ebusy"];
const OF_IO_ERRORS: &[&str] = &["input/output error", "i/o error", "eio"];

/// The errors that the isolation causes, each with words of its message.
const OF_ERRORS: [(i32, &[&str], &str); 5] = [
    (ENETUNREACH, &["unreachable", "enetunreach", "connect"], NO_NETWORK),
    (ECONNREFUSED, OF_CONNECTIONS, NO_SERVERS),
    (EXDEV, OF_RENAMES, OF_MOUNTS),
    (EBUSY, OF_MOUNT_POINTS, OF_MOUNTS),
    (EROFS, &["read-only file system", "erofs"], "it writes to a directory that Reenact keeps read-only"),
];

/// Messages about differences from Linux.
const OF_KERNEL: [(&[&str], &str); 3] = [
    (&["pty", "/dev/ptmx", "/dev/tty"], "the machine has no terminals"),
    (&["operation not permitted"], "the machine refuses `mount`, `unshare`, raw sockets and similar calls"),
    (
        &["function not implemented", "operation not supported"],
        "the machine refuses some calls, such as io_uring and `MSG_OOB`",
    ),
];

const DNS_PORT: u16 = 53;

/// The status of a shell that has not found a program.
const NOT_FOUND: i32 = 127;

/// Returns the part of the isolation that a failure with this output has met. `status` is that of the whole test.
pub fn of_isolation(notes: &Notes, output: &[String], status: Option<i32>) -> Option<String> {
    let (errors, ports) = &notes.barriers;
    let of_errors =
        OF_ERRORS.iter().filter(|(error, ..)| errors.contains(error)).map(|(_, words, cause)| (*words, *cause));
    let of_names = ports.contains(&DNS_PORT).then_some((OF_NAMES, NO_NETWORK));
    let of_servers = listening_ports().iter().any(|port| *port != DNS_PORT && ports.contains(port));
    let of_servers = of_servers.then_some((OF_CONNECTIONS, NO_SERVERS));
    let cause =
        of_errors.chain(of_names).chain(of_servers).find(|(words, _)| output.is_empty() || mentions(output, words));
    let no_program = (status == Some(NOT_FOUND))
        .then_some("it cannot start a program; correct its name, or add its directory to `PATH`");
    no_program.or(cause.map(|(_, cause)| cause)).or_else(|| of_broken_overlays(output)).map(str::to_owned)
}

/// Returns the cause if only the overlays of the run without the simulation may have failed a case.
pub fn of_overlays(output: &[String]) -> Option<&'static str> {
    let cause = "it fails only without the simulation, where overlays protect your files";
    (mentions(output, OF_RENAMES) || mentions(output, OF_MOUNT_POINTS))
        .then_some(cause)
        .or_else(|| of_broken_overlays(output))
}

/// Returns the cause if a case failed with `EIO` on a host whose overlays return that error.
fn of_broken_overlays(output: &[String]) -> Option<&'static str> {
    let is_likely = mentions(output, OF_IO_ERRORS) && matches!(baseline::can_replace_directories(), Ok(false));
    is_likely.then_some(baseline::OVERLAY_REMEDY)
}

/// Returns a likely cause of a failure that only the simulation has.
pub fn of_kernel(notes: &Notes, output: &[String], test: &Test) -> Option<String> {
    let of_message = OF_KERNEL.iter().find(|(words, _)| mentions(output, words)).map(|(_, cause)| (*cause).to_owned());
    let calls = Vec::from_iter(notes.missing.iter().map(|call| format!("`{call}`"))).join(", ");
    let missing = (!calls.is_empty()).then(|| format!("the machine does not have the system call {calls}"));
    let is_isolated = test.surroundings != Surroundings::Shell;
    of_message
        .or(missing)
        .or(is_isolated.then(|| "an isolated test lacks your user, your variables and your home".to_owned()))
}

/// Whether a line has some of these words, and not only the end of a longer word, such as `empty` for `pty`.
fn mentions(output: &[String], words: &[&str]) -> bool {
    let has = |line: &str, word: &str| {
        line.match_indices(word).any(|(at, _)| word.len() > 3 || !line[..at].ends_with(char::is_alphabetic))
    };
    output.iter().map(|line| line.to_lowercase()).any(|line| words.iter().any(|word| has(&line, word)))
}

/// The TCP ports on which servers of this host listen.
fn listening_ports() -> Vec<u16> {
    const LISTENS: &str = "0A";
    let text = ["/proc/net/tcp", "/proc/net/tcp6"].map(|path| fs::read_to_string(path).unwrap_or_default()).concat();
    let port = |line: &str| match Vec::from_iter(line.split_whitespace())[..] {
        [_, local, _, LISTENS, ..] => u16::from_str_radix(local.rsplit(':').next()?, 16).ok(),
        _ => None,
    };
    text.lines().filter_map(port).collect()
}
