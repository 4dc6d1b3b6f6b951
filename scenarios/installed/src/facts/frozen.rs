//! The phrases of Reenact that appear in fingerprints. **They are frozen: never reword them.**
//!
//! Users' `known` entries and saved plans match fingerprints, so any change here would break them. Most phrases began
//! as copies of messages. The messages can be reworded freely, because no fingerprint depends on them: an error that
//! can reach a fingerprint implements [`FrozenText`] next to `Display`.
//!
//! The functions combine the phrases with names and with the output of the user's programs. [`verdict::cause`] and
//! [`cause_with_files`] then remove the parts that differ between runs, and shorten the rest. Even punctuation matters,
//! because it decides where they cut.
//!
//! Fingerprints also contain the names of checkers, rules, test cases and kinds of machines, and the errors that
//! `reenact.py` reports. Those are defined elsewhere, and must not change either.

use std::{fmt::Display, process::ExitStatus};

use harness::{plan::Nanos, verdict};

use crate::log_tail::cause_with_files;

/// An error that can become part of a fingerprint.
pub trait FrozenText: Display {
    /// Describes the error using only the phrases of this module, names, and the output of the user's programs.
    fn frozen_text(&self) -> String;
}

// Headlines: the first part of a violation's site.

pub const PROGRAM_ENDED: &str = "the program ended by itself";
pub const ENDLESS_LOOP: &str = "the program is stuck in a loop";
pub const OPERATOR_STUCK: &str = "the operator cannot finish";

/// Returns the headline for a log `line` that matches the alarm `pattern`.
pub fn alarm(pattern: &str, line: &str) -> String {
    verdict::cause(&format!("the log has a line with `{pattern}`: {line}"))
}

/// Joins a headline and the rest of a site, which may be empty.
pub fn site(headline: &str, rest: &str) -> String {
    if rest.is_empty() { headline.to_owned() } else { format!("{headline}: {rest}") }
}

/// Returns the site for a failed check of a client or of `verify`, given the frozen text of that failure.
pub fn objection_site(text: &str) -> String {
    let reason = text.split_once(": ").map_or("", |(_, reason)| reason);
    site(&verdict::cause(text), &cause_with_files(reason))
}

/// The frozen description of a system that did not recover after the last fault.
pub struct NoRecovery {
    sentence: String,
    /// The part of the sentence that tells this failure from others with the same headline.
    pub reason: String,
}

impl NoRecovery {
    /// A server did not become ready within the `recovery` time.
    pub fn not_ready(recovery: Nanos, reason: String) -> Self {
        Self { sentence: format!("{recovery} after all faults had ended: {reason}"), reason }
    }

    /// A server stopped being ready shortly after its last restart.
    pub fn not_ready_after_last_start(reason: String) -> Self {
        Self { sentence: format!("soon after its last start: {reason}"), reason }
    }

    /// A server exits after every restart.
    pub fn crash_loop(log_tail: Option<&str>) -> Self {
        let reason = "it ends again and again".to_owned();
        Self { sentence: with_log_tail(&format!("{reason}, although all faults have ended"), log_tail), reason }
    }

    /// The keys cannot be read with `command`, which is `read` or `dump`.
    pub fn read_fails(command: &str, reason: String) -> Self {
        Self { sentence: format!("`{command}` fails although all faults have ended: {reason}"), reason }
    }

    /// No key can be written.
    pub fn write_fails(reason: String) -> Self {
        Self { sentence: format!("no write works although all faults have ended: {reason}"), reason }
    }

    /// Writes work, but another client function, such as `cas` or `renew`, does not.
    pub fn function_fails(function: &str, reason: String) -> Self {
        Self { sentence: format!("no `{function}` works although all faults have ended: {reason}"), reason }
    }

    /// The last write or the final reads of a workload table, such as `[queue]`, fail.
    pub fn workload_fails(reason: String) -> Self {
        Self { sentence: format!("although all faults have ended, {reason}"), reason }
    }

    /// Returns the first part of the violation's site.
    pub fn headline(&self) -> String {
        verdict::cause(&self.sentence)
    }

    /// Whether the headline ends before the sentence does, so that appending `clause` would not change it.
    pub fn headline_ignores(&self, clause: &str) -> bool {
        verdict::cause(&format!("{}{clause}", self.sentence)) == self.headline()
    }
}

// Exits and crashes of servers.

pub const EXIT: &str = "exit";
pub const PANIC_DURING_STOP: &str = "panic while it stops";

/// Describes an exit whose log names no reason. `status` is spelled out, because fingerprints contain no digits.
pub fn silent_exit(status: &str) -> String {
    format!("silent exit, {status}")
}

pub fn killed_by_signal(signal: &str, program: &str) -> String {
    format!("{signal} in {program}")
}

// Failures of a test outside of its cases.

pub const TEST_EXIT: &str = "exit";
pub const TEST_SIGNAL: &str = "signal";
pub const TEST_TIMEOUT: &str = "timeout";

/// Describes the failure of a group of test cases itself, such as a failed fixture.
pub fn whole_group(name: &str) -> String {
    format!("{name} as a whole")
}

// Failed commands.

pub const NO_OUTPUT: &str = "it printed nothing";

pub fn timed_out(limit: impl Display, output: &str) -> String {
    format!("it did not end within {limit}; {output}")
}

pub fn missed_deadline(output: &str) -> String {
    format!("it did not end in time; {output}")
}

pub fn no_power(machine: &str) -> String {
    format!("{machine} has no power")
}

/// Describes the failure of a command that is known by its text or by its key, such as `verify`.
pub fn command_fails(command: &str, reason: &str) -> String {
    format!("`{command}` fails: {reason}")
}

pub fn role_command_fails(role: &str, reason: &str) -> String {
    format!("the command of `{role}` fails: {reason}")
}

pub fn role_vacant(role: &str) -> String {
    format!("no machine was `{role}`")
}

pub fn role_names_no_machine(role: &str, printed: &str) -> String {
    format!("the command of `{role}` prints `{printed}`, which is no machine")
}

// Servers that cannot be set up, or are not ready.

pub const SERVER_EXITED: &str = "the program has ended";
pub const NO_PORT: &str = "it listens on no port";

pub fn missing_port(port: u16) -> String {
    format!("it does not listen on port {port}")
}

pub fn missing_port_with_hint(port: u16) -> String {
    format!("{}; if only some machines do, the key `ready` can say when it works", missing_port(port))
}

/// Names a failed `ready` command, without its output. The text stops at the first `;` or `:` in the command.
pub fn ready_command(command: &str) -> String {
    match command.split_once([';', ':']) {
        Some((beginning, _)) => format!("`{beginning}"),
        None => format!("`{command}` fails"),
    }
}

pub fn with_log_tail(text: &str, log_tail: Option<&str>) -> String {
    match log_tail {
        Some(line) => format!("{text}; its log ends with `{line}`"),
        None => text.to_owned(),
    }
}

pub fn chown_fails(reason: &str) -> String {
    format!("cannot give the disk to its user: {reason}")
}

pub fn write_file_fails(path: &str, reason: &str) -> String {
    format!("cannot write `{path}`: {reason}")
}

pub fn setup_fails(machine: &str, reason: &str) -> String {
    format!("`setup` of `{machine}` fails: {reason}")
}

// Clients and their operations.

/// The error of a `cas` that found another value. The Python module reports the same text, and the run recognizes a
/// mismatch by it.
pub const MISMATCH: &str = "the key has another value";

/// The error of a `cas` whose script reports a mismatch, but also wrote to standard error. One of its programs may
/// have failed, so the request may not have reached the system.
pub const DOUBTFUL_MISMATCH: &str = "it says no, with an error";

pub const NO_ERROR_REPORTED: &str = "the client names no error";
pub const NO_READER: &str = "no client can read";
pub const ENDLESS_RESULTS: &str = "its results never end";
pub const HOLDER_REFUSED: &str = "it says no to the holder";
pub const NO_MONEY: &str = "the accounts have no money";
pub const COUNTER_STUCK: &str = "an `add` was confirmed, but the sum does not rise";

/// The name for the client of a workload table, such as `[queue]`.
pub const WORKER: &str = "the program";

/// The name for the client of the `[client]` table.
pub const CLIENT: &str = "the client";

pub fn client_hangs(client: &str) -> String {
    format!("{client} does not answer")
}

pub fn client_exited(client: &str, status: ExitStatus) -> String {
    format!("{client} ended with {status}")
}

pub fn client_killed(client: &str) -> String {
    format!("{client} was killed")
}

pub fn with_client_log(text: &str, log_tail: Option<&str>) -> String {
    match log_tail {
        Some(line) => format!("{text}: {line}"),
        None => text.to_owned(),
    }
}

pub fn write_not_visible(quoted_value: &str) -> String {
    format!("{quoted_value} was confirmed, but no read returns it")
}

pub fn useless_result(result: &str) -> String {
    format!("it gives {result}")
}

pub fn worker_down(reason: &str) -> String {
    format!("the workload does not begin: {reason}")
}

pub fn final_write_fails(function: &str, reason: &str) -> String {
    format!("no `{function}` works: {reason}")
}

pub fn final_read_fails(machine: &str, reason: &str) -> String {
    format!("`{machine}` gives no data: {reason}")
}

pub fn drain_fails(machine: &str, reason: &str) -> String {
    format!("`{machine}` gives no data (for an empty queue, `take` must return nothing): {reason}")
}

/// If one of these tests fails, restore the phrase. Do not update the test.
#[cfg(test)]
mod tests {
    use std::os::unix::process::ExitStatusExt as _;

    use super::*;

    #[test]
    fn the_constants_never_change() {
        for (constant, released) in [
            (PROGRAM_ENDED, "the program ended by itself"),
            (ENDLESS_LOOP, "the program is stuck in a loop"),
            (OPERATOR_STUCK, "the operator cannot finish"),
            (EXIT, "exit"),
            (PANIC_DURING_STOP, "panic while it stops"),
            (TEST_EXIT, "exit"),
            (TEST_SIGNAL, "signal"),
            (TEST_TIMEOUT, "timeout"),
            (NO_OUTPUT, "it printed nothing"),
            (SERVER_EXITED, "the program has ended"),
            (NO_PORT, "it listens on no port"),
            (MISMATCH, "the key has another value"),
            (DOUBTFUL_MISMATCH, "it says no, with an error"),
            (NO_ERROR_REPORTED, "the client names no error"),
            (NO_READER, "no client can read"),
            (ENDLESS_RESULTS, "its results never end"),
            (HOLDER_REFUSED, "it says no to the holder"),
            (NO_MONEY, "the accounts have no money"),
            (COUNTER_STUCK, "an `add` was confirmed, but the sum does not rise"),
        ] {
            assert_eq!(constant, released);
        }
    }

    #[test]
    fn the_phrases_with_arguments_never_change() {
        for (phrase, released) in [
            (silent_exit("status one"), "silent exit, status one"),
            (killed_by_signal("SIGSEGV", "db"), "SIGSEGV in db"),
            (whole_group("Suite"), "Suite as a whole"),
            (timed_out(Nanos::secs(5), "x"), "it did not end within 5s; x"),
            (missed_deadline("x"), "it did not end in time; x"),
            (no_power("db"), "db has no power"),
            (command_fails("verify", "x"), "`verify` fails: x"),
            (role_command_fails("leader", "x"), "the command of `leader` fails: x"),
            (role_vacant("leader"), "no machine was `leader`"),
            (role_names_no_machine("leader", "x"), "the command of `leader` prints `x`, which is no machine"),
            (missing_port(80), "it does not listen on port 80"),
            (
                missing_port_with_hint(80),
                "it does not listen on port 80; if only some machines do, the key `ready` can say when it works",
            ),
            (ready_command("db ping"), "`db ping` fails"),
            (ready_command("curl db:80; true"), "`curl db"),
            (with_log_tail("a", Some("x")), "a; its log ends with `x`"),
            (chown_fails("x"), "cannot give the disk to its user: x"),
            (write_file_fails("a.conf", "x"), "cannot write `a.conf`: x"),
            (setup_fails("db", "x"), "`setup` of `db` fails: x"),
            (client_hangs(WORKER), "the program does not answer"),
            (with_client_log(&client_killed(CLIENT), Some("x")), "the client was killed: x"),
            (write_not_visible("v"), "v was confirmed, but no read returns it"),
            (useless_result("null"), "it gives null"),
            (worker_down("x"), "the workload does not begin: x"),
            (final_write_fails("add", "x"), "no `add` works: x"),
            (final_read_fails("db", "x"), "`db` gives no data: x"),
            (drain_fails("db", "x"), "`db` gives no data (for an empty queue, `take` must return nothing): x"),
        ] {
            assert_eq!(phrase, released);
        }
    }

    #[test]
    fn the_headlines_of_failed_recoveries_never_change() {
        let reason = || "refused".to_owned();
        for (failure, released) in [
            (NoRecovery::not_ready(Nanos::secs(60), reason()), "# after all faults had ended"),
            (NoRecovery::not_ready_after_last_start(reason()), "soon after its last start"),
            (NoRecovery::crash_loop(None), "it ends again and again, although all faults have ended"),
            (
                NoRecovery::crash_loop(Some("bad page")),
                "it ends again and again, although all faults have ended; its log ends with #",
            ),
            (NoRecovery::read_fails("dump", reason()), "dump fails although all faults have ended"),
            (NoRecovery::write_fails(reason()), "no write works although all faults have ended"),
            (NoRecovery::function_fails("cas", reason()), "no cas works although all faults have ended"),
            (NoRecovery::workload_fails(final_write_fails("add", "x")), "although all faults have ended, no add works"),
        ] {
            assert_eq!(failure.headline(), released);
        }
        assert_eq!(NoRecovery::crash_loop(None).reason, "it ends again and again");
    }

    #[test]
    fn the_sites_of_alarms_and_objections_never_change() {
        let exited = client_exited(CLIENT, ExitStatus::from_raw(1 << 8));
        for (site, released) in [
            (alarm("PANIC", "PANIC in the log"), "the log has a line with PANIC"),
            (objection_site(&command_fails("verify", "key 7 is lost")), "verify fails: key is lost"),
            (objection_site(&exited), "the client ended with exit status"),
            (objection_site(&with_client_log(&exited, Some("bad sum"))), "the client ended with exit status: bad sum"),
        ] {
            assert_eq!(site, released);
        }
    }
}
