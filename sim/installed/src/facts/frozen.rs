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

// Headlines. A fingerprint has the form `CHECKER/RULE/SITE`, and a headline is the first part of its site.

/// Begins the fingerprint text for a server that exited or crashed on its own.
pub const PROGRAM_ENDED: &str = "the program ended by itself";
/// Begins the fingerprint text for a server that is stuck in a busy loop.
pub const ENDLESS_LOOP: &str = "the program is stuck in a loop";
/// Begins the fingerprint text for an `[admin.NAME]` task that still fails after the faults end.
pub const OPERATOR_STUCK: &str = "the operator cannot finish";

/// Returns the start of the fingerprint text for a log `line` that matches `pattern`, one of the system file's
/// `alarms`.
pub fn alarm(pattern: &str, line: &str) -> String {
    verdict::cause(&format!("the log has a line with `{pattern}`: {line}"))
}

/// Builds a site, the last part of a fingerprint, from a general `headline` and the details in `rest`, which may be
/// empty.
pub fn site(headline: &str, rest: &str) -> String {
    if rest.is_empty() { headline.to_owned() } else { format!("{headline}: {rest}") }
}

/// Returns the last part of the fingerprint for a failed check of a client or of `verify`. `text` is that failure's
/// [`FrozenText::frozen_text`].
pub fn objection_site(text: &str) -> String {
    let reason = text.split_once(": ").map_or("", |(_, reason)| reason);
    site(&verdict::cause(text), &cause_with_files(reason))
}

/// Returns the last part of the fingerprint for a workload function whose reply has the wrong form.
pub fn malformed_reply(function: &str) -> String {
    format!("malformed reply to {function}")
}

/// Describes a system that did not recover after the last fault. The text goes into a fingerprint, so its wording never
/// changes.
pub struct NoRecovery {
    /// The whole description, from which [`Self::headline`] is cut.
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

    /// The system's data cannot be read with `command`, which is `read` or `dump`.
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

    /// The last write or the final reads of a workload such as `[workload.queue]` fail.
    pub fn workload_fails(reason: String) -> Self {
        Self { sentence: format!("although all faults have ended, {reason}"), reason }
    }

    /// A call has stayed open for the `recovery` time without a fault.
    pub fn call_hangs() -> Self {
        Self { sentence: "a call gets no answer".to_owned(), reason: "no fault is active".to_owned() }
    }

    /// Calls keep failing without a fault.
    pub fn calls_fail(reason: String) -> Self {
        Self { sentence: "calls keep failing although no fault is active".to_owned(), reason }
    }

    /// A client that is started again after the faults gets no answer.
    pub fn client_unanswered() -> Self {
        Self { sentence: "a fresh client gets no answer".to_owned(), reason: "all faults have ended".to_owned() }
    }

    /// Returns a copy with `change` applied to its texts, for example to mask secrets.
    pub fn map_texts(&self, change: impl Fn(&str) -> String) -> Self {
        Self { sentence: change(&self.sentence), reason: change(&self.reason) }
    }

    /// Returns the start of the description, normalized and shortened for the fingerprint.
    pub fn headline(&self) -> String {
        verdict::cause(&self.sentence)
    }

    /// Whether [`Self::headline`] would stay the same if `clause` were appended to the description.
    pub fn headline_ignores(&self, clause: &str) -> bool {
        verdict::cause(&format!("{}{clause}", self.sentence)) == self.headline()
    }
}

// Exits and crashes of servers.

/// The fingerprint text for a server that exited or crashed, and whose log names a reason.
pub const EXIT: &str = "exit";
/// The rule in the fingerprint of a panic that a server survived.
pub const THREAD_PANICKED: &str = "panicked";
/// The fingerprint text for a server that crashed after it was asked to stop.
pub const PANIC_DURING_STOP: &str = "panic while it stops";
/// The fingerprint text for a server that exited with an error after it was asked to stop.
pub const ERROR_DURING_STOP: &str = "error while it stops";
/// Stands for the location of a panic that only the program's own hook has seen.
pub const OWN_PANIC_HOOK: &str = "a place that only its own hook knows";

/// Returns the fingerprint text for an exit whose log names no reason. `status` is spelled out, because fingerprints
/// contain no digits.
pub fn silent_exit(status: &str) -> String {
    format!("silent exit, {status}")
}

/// Returns the fingerprint text for a process of `program` that died of `signal`, such as `SIGSEGV`.
pub fn killed_by_signal(signal: &str, program: &str) -> String {
    format!("{signal} in {program}")
}

// Failures of a test outside of its cases.

/// The fingerprint text for a test that exited in a way that no failed case explains.
pub const TEST_EXIT: &str = "exit";
/// The fingerprint text for a test that a signal killed, if no single case is to blame.
pub const TEST_SIGNAL: &str = "signal";
/// The fingerprint text for a test that timed out while no case was known to be running.
pub const TEST_TIMEOUT: &str = "timeout";

/// Returns the fingerprint text for a group of test cases that failed outside of its cases, for example in a fixture.
pub fn whole_group(name: &str) -> String {
    format!("{name}{}", harness::cases::WHOLE_GROUP)
}

/// Returns the fingerprint clause for a test case whose name starts with that of the unrelated case `other`.
pub fn not_part_of(other: &str) -> String {
    format!("{}{other})", harness::cases::NOT_PART_OF)
}

// Failed commands.

/// The error of a call whose client has gone on without its result.
pub const SLOW_CALL: &str = "no answer in time";

/// Stands in for the output of a failed command that printed nothing, in fingerprints.
pub const NO_OUTPUT: &str = "it printed nothing";

/// Returns the fingerprint text for a command that printed `output`, and was killed after running for `limit`.
pub fn timed_out(limit: impl Display, output: &str) -> String {
    format!("it did not end within {limit}; {output}")
}

/// Returns the fingerprint text for a background command that printed `output`, and was killed at its deadline.
pub fn missed_deadline(output: &str) -> String {
    format!("it did not end in time; {output}")
}

/// Returns the fingerprint text for a command that could not start, because its `machine` was switched off.
pub fn no_power(machine: &str) -> String {
    format!("{machine} has no power")
}

/// Returns the fingerprint text for a failed command. `command` is its text, or its name in the system file, such as
/// `verify`.
pub fn command_fails(command: &str, reason: &str) -> String {
    format!("`{command}` fails: {reason}")
}

/// Returns the fingerprint text for a failure of the command that finds the machine with a `role`, such as `leader`.
pub fn role_command_fails(role: &str, reason: &str) -> String {
    format!("the command of `{role}` fails: {reason}")
}

/// Returns the fingerprint text for a `role`, such as `leader`, whose command printed no machine name.
pub fn role_vacant(role: &str) -> String {
    format!("no machine was `{role}`")
}

/// Returns the fingerprint text for a `role`, such as `leader`, whose command `printed` an unknown machine name.
pub fn role_names_no_machine(role: &str, printed: &str) -> String {
    format!("the command of `{role}` prints `{printed}`, which is no machine")
}

// Servers that cannot be set up, or are not ready.

/// The fingerprint text for a server that is not ready because its program exited.
pub const SERVER_EXITED: &str = "the program has ended";
/// The fingerprint text for a server that is not ready because it has no open port.
pub const NO_PORT: &str = "it listens on no port";

/// Returns the fingerprint text for a server that listened on `port` after its first start, but does not anymore.
pub fn missing_port(port: u16) -> String {
    format!("it does not listen on port {port}")
}

/// Returns the fingerprint text for a server that does not listen on `port`, with a hint to add a `ready` command.
pub fn missing_port_with_hint(port: u16) -> String {
    format!("{}; if only some machines do, the key `ready` can say when it works", missing_port(port))
}

/// Returns the fingerprint text for a failed `ready` command, without its output. The text stops at the first `;` or
/// `:` in the command.
pub fn ready_command(command: &str) -> String {
    match command.split_once([';', ':']) {
        Some((beginning, _)) => format!("`{beginning}"),
        None => format!("`{command}` fails"),
    }
}

/// Appends `log_tail`, a line from the end of a server's log, to the fingerprint text `text`, if there is such a line.
pub fn with_log_tail(text: &str, log_tail: Option<&str>) -> String {
    match log_tail {
        Some(line) => format!("{text}; its log ends with `{line}`"),
        None => text.to_owned(),
    }
}

/// Returns the fingerprint text for a failed `chown` of a machine's disk to the user that runs its program.
pub fn chown_fails(reason: &str) -> String {
    format!("cannot give the disk to its user: {reason}")
}

/// Returns the fingerprint text for a file from a node's `files` table that could not be written.
pub fn write_file_fails(path: &str, reason: &str) -> String {
    format!("cannot write `{path}`: {reason}")
}

/// Returns the fingerprint text for a failed `setup` command on `machine`.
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

/// The fingerprint text for a failed operation that neither its result nor the client's log explains.
pub const NO_ERROR_REPORTED: &str = "the client names no error";
/// The fingerprint text for data that cannot be checked, because no client is able to read it.
pub const NO_READER: &str = "no client can read";
/// The fingerprint text for a log or a queue that returned far more entries than were written.
pub const ENDLESS_RESULTS: &str = "its results never end";
/// The fingerprint text for a system that refused to let the holder of a lease renew or release it.
pub const HOLDER_REFUSED: &str = "it says no to the holder";
/// The fingerprint text for a `bank` workload in which no final transfer is possible.
pub const NO_MONEY: &str = "the accounts have no money";
/// The fingerprint text for a counter that does not increase after the faults end, despite an acknowledged `add`.
pub const COUNTER_STUCK: &str = "an `add` was confirmed, but the sum does not rise";

/// The name that fingerprints use for the client of a workload such as `[workload.queue]`.
pub const WORKER: &str = "the program";

/// The name that fingerprints use for the key-value client, which the `[client]` table defines.
pub const CLIENT: &str = "the client";

/// Returns the fingerprint text for a client that is running but does not respond. `client` is [`CLIENT`] or
/// [`WORKER`].
pub fn client_hangs(client: &str) -> String {
    format!("{client} does not answer")
}

/// Returns the fingerprint text for a client that exited or crashed on its own. `client` is [`CLIENT`] or [`WORKER`].
pub fn client_exited(client: &str, status: ExitStatus) -> String {
    format!("{client} ended with {status}")
}

/// Returns the fingerprint text for a client that the run killed. `client` is [`CLIENT`] or [`WORKER`].
pub fn client_killed(client: &str) -> String {
    format!("{client} was killed")
}

/// Appends `log_tail`, a line from the end of a client's log, to the fingerprint text `text`, if there is such a line.
pub fn with_client_log(text: &str, log_tail: Option<&str>) -> String {
    match log_tail {
        Some(line) => format!("{text}: {line}"),
        None => text.to_owned(),
    }
}

/// Returns the fingerprint text for a write that was acknowledged, but whose value no read returns.
pub fn write_not_visible(quoted_value: &str) -> String {
    format!("{quoted_value} was confirmed, but no read returns it")
}

/// Returns the fingerprint text for a call that succeeded, but whose `result` shows no effect, such as an empty read
/// after a write.
pub fn useless_result(result: &str) -> String {
    format!("it gives {result}")
}

/// Returns the fingerprint text for a workload's client that did not start for the final write and reads.
pub fn worker_down(reason: &str) -> String {
    format!("the workload does not begin: {reason}")
}

/// Returns the fingerprint text for a workload whose writing `function` still fails after the faults end.
pub fn final_write_fails(function: &str, reason: &str) -> String {
    format!("no `{function}` works: {reason}")
}

/// Returns the fingerprint text for a workload whose data cannot be read from `machine` after the faults end.
pub fn final_read_fails(machine: &str, reason: &str) -> String {
    format!("`{machine}` gives no data: {reason}")
}

/// Returns the fingerprint text for a queue that cannot be emptied through `machine` after the faults end.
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
            (ERROR_DURING_STOP, "error while it stops"),
            (OWN_PANIC_HOOK, "a place that only its own hook knows"),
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
            (malformed_reply("read"), "malformed reply to read"),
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
