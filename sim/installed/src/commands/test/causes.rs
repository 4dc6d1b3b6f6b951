//! Explains why a test case fails only under Reenact, by looking for well-known error messages in its output.
//!
//! A message alone is not enough to blame a simulated run's isolation from the host: the simulated machine must also
//! have seen a system call fail that way. The other explanations are guesses. A wrong guess cannot hide a failure,
//! because none of these explanations leads to exit status 0.

use std::fs;

use libc::{EBUSY, ECONNREFUSED, ENETUNREACH, EROFS, EXDEV};

use crate::{
    run::{test::baseline, workloads::test::state::TestNotes},
    spec::test::{EnvironmentMode, Test},
};

/// The explanation for a test that fails in both the native and the simulated runs, but passes when its command runs
/// exactly as the user typed it.
pub const PASSES_AS_TYPED: &str =
    "your own command passes, so the way in which Reenact starts it or asks for results differs";

/// The explanation for a test that fails because it tried to reach, or to look up, a remote host.
const NO_NETWORK: &str = "no run has a way to other hosts; start that server in the test, or leave the case out";

/// The explanation for a test that fails because it expects a server to be running on the user's host.
const NO_HOST_SERVERS: &str =
    "no run reaches the servers of this host; start that server in the test, or with a system file";

/// The explanation for a test that gets `EXDEV` or `EBUSY`, because Reenact mounts its directories separately.
const SEPARATE_MOUNTS: &str = "the project, its large directories and /tmp are different file systems";

/// Lowercase phrases in a test's output that indicate a failed DNS lookup.
const DNS_PHRASES: &[&str] =
    &["name or service", "name resolution", "no such host", "enotfound", "eai_again", "resolve", "lookup"];

/// Lowercase phrases in a test's output that indicate a failed connection to a server.
const CONNECTION_PHRASES: &[&str] = &["refused", "connect", "docker"];

/// Lowercase phrases in a test's output that indicate `EXDEV`, from a rename or link across file systems.
const EXDEV_PHRASES: &[&str] = &["cross-device", "exdev", "crossesdevices"];

/// Lowercase phrases in a test's output that indicate `EBUSY`, as from removing or renaming a mount point.
const EBUSY_PHRASES: &[&str] = &["resource busy", "ebusy"];

/// Lowercase phrases in a test's output that indicate `EIO`.
const EIO_PHRASES: &[&str] = &["input/output error", "i/o error", "eio"];

/// An error message that a failing test may print, and Reenact's explanation for it.
struct Symptom {
    /// Lowercase phrases, any of which identifies the message.
    phrases: &'static [&'static str],
    /// The explanation to show to the user.
    explanation: &'static str,
}

/// The `errno` values that a test can get because it is isolated from the host, each with the message to look for.
const ISOLATION_ERRORS: [(i32, Symptom); 5] = [
    (ENETUNREACH, Symptom { phrases: &["unreachable", "enetunreach", "connect"], explanation: NO_NETWORK }),
    (ECONNREFUSED, Symptom { phrases: CONNECTION_PHRASES, explanation: NO_HOST_SERVERS }),
    (EXDEV, Symptom { phrases: EXDEV_PHRASES, explanation: SEPARATE_MOUNTS }),
    (EBUSY, Symptom { phrases: EBUSY_PHRASES, explanation: SEPARATE_MOUNTS }),
    (
        EROFS,
        Symptom {
            phrases: &["read-only file system", "erofs"],
            explanation: "it writes to a directory that Reenact keeps read-only",
        },
    ),
];

/// The error messages that suggest that a test uses a Linux feature that simulated machines do not support.
const UNSUPPORTED_FEATURES: [Symptom; 3] = [
    Symptom { phrases: &["pty", "/dev/ptmx", "/dev/tty"], explanation: "the machine has no terminals" },
    Symptom {
        phrases: &["operation not permitted"],
        explanation: "the machine refuses `mount`, `unshare`, raw sockets and similar calls",
    },
    Symptom {
        phrases: &["function not implemented", "operation not supported"],
        explanation: "the machine refuses some calls, such as io_uring",
    },
];

/// The port of a name server. A test that found it unreachable tried to look up a remote host.
const DNS_PORT: u16 = 53;

/// The exit status of a shell that cannot find a program.
const COMMAND_NOT_FOUND: i32 = 127;

/// Returns an explanation if the test's isolation from the host probably caused a failure in a simulated run.
///
/// `notes` record the errors and unreachable ports that the machine saw. The failure's `output` must mention the same
/// problem, unless it is empty. `exit_status` is set only if the test failed as a whole, and not in one case.
pub fn blame_isolation(
    notes: &TestNotes,
    host_ports: &[u16],
    output: &[String],
    exit_status: Option<i32>,
) -> Option<String> {
    let (errors, unreachable_ports) = &notes.barriers;
    let mut candidates = Vec::new();
    for (errno, symptom) in ISOLATION_ERRORS {
        if errors.contains(&errno) {
            candidates.push(symptom);
        }
    }
    if unreachable_ports.contains(&DNS_PORT) {
        candidates.push(Symptom { phrases: DNS_PHRASES, explanation: NO_NETWORK });
    }
    if host_ports.iter().any(|port| *port != DNS_PORT && unreachable_ports.contains(port)) {
        candidates.push(Symptom { phrases: CONNECTION_PHRASES, explanation: NO_HOST_SERVERS });
    }

    if exit_status == Some(COMMAND_NOT_FOUND) {
        return Some("it cannot start a program; correct its name, or add its directory to `PATH`".to_owned());
    }
    match candidates.iter().find(|symptom| output.is_empty() || mentions(output, symptom.phrases)) {
        Some(symptom) => Some(symptom.explanation.to_owned()),
        None => blame_broken_overlays(output).map(str::to_owned),
    }
}

/// Returns an explanation if a failing case's `output` in the native run suggests that the overlay mounts, which
/// protect the user's files in that run, caused the failure.
pub fn blame_overlays(output: &[String]) -> Option<&'static str> {
    if mentions(output, EXDEV_PHRASES) || mentions(output, EBUSY_PHRASES) {
        return Some("it fails only without the simulation, where overlays protect your files");
    }
    blame_broken_overlays(output)
}

/// Returns advice on fixing the host if its overlay mounts probably caused a case's failure. On some hosts, replacing a
/// directory in an overlay fails with `EIO`. The advice applies if this host has that problem, and the case's `output`
/// mentions that error.
fn blame_broken_overlays(output: &[String]) -> Option<&'static str> {
    let is_likely = mentions(output, EIO_PHRASES) && matches!(baseline::can_replace_directories(), Ok(false));
    is_likely.then_some(baseline::OVERLAY_REMEDY)
}

/// Guesses why a case passes natively but not in the simulation. In order, it considers an unsupported feature that the
/// `output` mentions, system calls that the simulated kernel lacks, and the reduced environment of an isolated test.
/// Returns the explanation for the user, or `None` if none applies.
pub fn blame_simulation(notes: &TestNotes, output: &[String], test: &Test) -> Option<String> {
    if let Some(symptom) = UNSUPPORTED_FEATURES.iter().find(|symptom| mentions(output, symptom.phrases)) {
        return Some(symptom.explanation.to_owned());
    }
    if !notes.missing.is_empty() {
        let calls: Vec<String> = notes.missing.iter().map(|call| format!("`{call}`")).collect();
        return Some(format!("the machine does not have the system call {}", calls.join(", ")));
    }
    if test.environment_mode != EnvironmentMode::Shell {
        return Some("an isolated test lacks your user, your variables and your home".to_owned());
    }
    None
}

/// Whether any line of `output` contains one of the lowercase `phrases`, ignoring case. A very short phrase must start
/// a word, so that `empty` does not match `pty`.
fn mentions(output: &[String], phrases: &[&str]) -> bool {
    const SHORT_PHRASE_LEN_MAX: usize = 3;

    let contains = |line: &str, phrase: &str| {
        let starts_word = |index: usize| !line[..index].ends_with(char::is_alphabetic);
        line.match_indices(phrase).any(|(index, _)| phrase.len() > SHORT_PHRASE_LEN_MAX || starts_word(index))
    };
    output.iter().map(|line| line.to_lowercase()).any(|line| phrases.iter().any(|phrase| contains(&line, phrase)))
}

/// Returns the TCP ports on which real servers on the host are listening, according to `/proc/net`.
pub fn host_listening_ports() -> Vec<u16> {
    /// The value of the state column in `/proc/net/tcp` for a listening socket.
    const TCP_LISTEN: &str = "0A";

    let text = ["/proc/net/tcp", "/proc/net/tcp6"].map(|path| fs::read_to_string(path).unwrap_or_default()).concat();
    let listening_port = |line: &str| {
        let columns: Vec<&str> = line.split_whitespace().collect();
        let [_slot, local_address, _remote_address, TCP_LISTEN, ..] = columns[..] else { return None };
        u16::from_str_radix(local_address.rsplit(':').next()?, 16).ok()
    };
    text.lines().filter_map(listening_port).collect()
}
