//! Reads the logs of the machines: the output of their programs, and the log files that the system file names.
//!
//! Each line becomes an event that steps can wait for, and is searched for *alarms*: texts that the system file says
//! must never appear. The latest lines of each server are also kept, to explain why it exited or crashed.

mod files;

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    fs::{self, File},
    os::unix::fs::MetadataExt as _,
    path::Path,
    process::ExitStatus,
};

use harness::{
    Body,
    event::{Text, wildcard},
};
use machine::cluster::HostId;

use self::files::LogFile;
pub use self::files::expand_glob;
use super::{calls, failpoints};
use crate::{
    facts::{
        Fact,
        excuse::{ExcuseReason, Excused},
        frozen::{self, FrozenText},
    },
    log_tail::{
        self, CrashReport, CrashReportParser, JsonFact, LogTail, ThreadFailure, ThreadFailureParser, display_line,
    },
    run::state::{BACKGROUND_POLL_INTERVAL, Phase, RunState, Stop, fail},
    runners::clean_output_line,
    spec::terms::Notice,
};

/// The message for `EROFS` without its first letter, which only some programming languages capitalise. The run searches
/// logs for it, to notice writes to the read-only parts of a container image.
pub const READ_ONLY_ERROR: &str = "ead-only file system";

/// When a log line contains a text that the system file forbids (an alarm), the report quotes the line from at most
/// this many bytes before that text.
const ALARM_CONTEXT_BYTES: usize = 200;

/// The logs of all machines in a run: their sizes, their open files, and the latest lines of each server.
#[derive(Default)]
pub struct Logs {
    /// The size of each machine's log so far, for the `log-space` limit.
    bytes: BTreeMap<usize, usize>,
    /// The open log files, keyed by node and inode. Keeping a file open lets the run read its end after a rotation.
    files: BTreeMap<(usize, u64), LogFile>,
    /// The patterns in the nodes' `logs` keys that have matched a file, each with its node.
    matched_patterns: BTreeSet<(usize, String)>,
    /// The simulated time at which the log files of all nodes were last read.
    polled_ns: u64,
    /// The latest lines of each node's log since its server last started.
    tails: BTreeMap<usize, LogTail>,
    /// The panics and uncaught exceptions in each node's log since its server last started.
    crash_reports: BTreeMap<usize, CrashReportParser>,
    /// The state of the search for failed threads in the output of each node's server.
    thread_parsers: BTreeMap<usize, ThreadFailureParser>,
    /// The failures of threads that have not been handled yet, each with its node and its time.
    thread_failures: Vec<(usize, u64, ThreadFailure)>,
    /// The time and the text of each machine's latest log line about a read-only file system.
    read_only_errors: BTreeMap<usize, (u64, String)>,
    /// For each node, the last time at which it logged the error of a system call that a step made fail.
    injected_error_logged_ns: BTreeMap<usize, u64>,
    /// For each node, the last time since its server started at which it logged the panic of a step's failpoint.
    injected_panic_ns: BTreeMap<usize, u64>,
    /// Whether a node's log mentioned running as root, or a denied permission, before the fault phase.
    has_root_complaint: bool,
}

/// An error about a node, together with the line at the end of its log that probably names the cause.
#[derive(Debug)]
pub struct WithLogTail<E> {
    pub error: E,
    /// `None` if the log is empty.
    pub log_tail: Option<String>,
}

impl<E: fmt::Display> fmt::Display for WithLogTail<E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.log_tail {
            Some(line) => write!(f, "{}; its log ends with `{line}`", self.error),
            None => self.error.fmt(f),
        }
    }
}

impl<E: FrozenText> FrozenText for WithLogTail<E> {
    fn frozen_text(&self) -> String {
        frozen::with_log_tail(&self.error.frozen_text(), self.log_tail.as_deref())
    }
}

/// Incoming lines.
impl Logs {
    /// Adds a line to a machine's log and records it as an event, or as an alarm if it contains one of the system
    /// file's forbidden texts. Stops the run if the logs exceed the `log-space` limit.
    pub fn add_line(&mut self, run: &mut RunState<'_>, host: usize, line: &str, at_ns: u64) -> Result<(), Stop> {
        *self.bytes.entry(host).or_default() += line.len() + 1;
        let pending_bytes = 0;
        self.check_space(run, host, pending_bytes)?;
        self.record_line(run, host, line, at_ns)
    }

    fn record_line(&mut self, run: &mut RunState<'_>, host: usize, line: &str, at_ns: u64) -> Result<(), Stop> {
        if line.trim().is_empty() || run.obligations.note_if_hidden_fact(line, &run.mask) {
            return Ok(());
        }

        let alarm = run.system.alarms.iter().find_map(|alarm| Some((alarm, wildcard::find(alarm, line)?)));
        if let Some(JsonFact { unfinished, may_be_quoted, name, fields }) = JsonFact::find(line, &run.system.facts) {
            if may_be_quoted {
                let (machine, line) = (run.machine_name(host), display_line(line));
                let remedy = "give a fact a `level` or a line of its own, and end a quotation with other text";
                return fail(
                    "fact",
                    format!("`{machine}` logs `{line}`, which may only quote the fact `{name}`; {remedy}"),
                );
            }
            if !unfinished.is_empty() {
                self.record_line(run, host, unfinished, at_ns)?;
                return self.record_line(run, host, &line[unfinished.len()..], at_ns);
            }
            run.record_if_listed(host, at_ns, name, &fields.into());
            if alarm.is_none() {
                return Ok(());
            }
        }
        run.event_feed.add_log_line(host, at_ns, line);
        failpoints::check_return_is_supported(run, host, line)?;
        if line.contains(READ_ONLY_ERROR) {
            self.read_only_errors.insert(host, (at_ns, display_line(line)));
        }
        let is_node = run.machines.nodes().contains(&host);
        if is_node {
            self.tails.entry(host).or_default().push_line(at_ns, line);
            self.crash_reports.entry(host).or_default().push_line(at_ns, line);
            self.has_root_complaint |= run.phase() < Phase::Work && log_tail::suggests_root_problem(line);
        }

        if is_node && calls::names_injected_error(run, host, line) {
            self.injected_error_logged_ns.insert(host, at_ns);
            if alarm.is_some()
                && !calls::reports_unintended_crash(line)
                && !harness::failure::reports_broken_state(line)
            {
                run.excuse(ExcuseReason::FailedCall(Excused::Alarms), &[host]);
            }
        }

        if failpoints::names_injected_panic(run, host, line) || failpoints::announces_injected_panic(run, host, line) {
            self.injected_panic_ns.insert(host, at_ns);
            if alarm.is_some() {
                run.excuse(ExcuseReason::InjectedPanic(Excused::Alarms), &[host]);
            }
        }

        // A line with an alarm is recorded as an ordinary log line only if the alarm is tolerated.
        if alarm.is_none() || run.is_excused(host, Excused::Alarms) {
            // A server's lines lose their tabs, because that is the form in which steps wait for them.
            let is_test_output = run.system.test.is_some() && !(run.system.has_servers() && is_node);
            let line = if is_test_output { clean_output_line(line) } else { display_line(line) };
            run.record(host, at_ns, Body::Node(Fact::Log { line: Text::from(line) }));
        }
        if let Some((alarm, offset)) = alarm {
            if run.is_excused(host, Excused::Alarms) {
                run.record_notice(Notice::ExcusedAlarm, host, line);
            } else if is_node && calls::names_disk_fault(run, host, line) {
                run.record_notice(Notice::InjectedAlarm, host, line);
            }
            let excerpt = &line[line.floor_char_boundary(offset.saturating_sub(ALARM_CONTEXT_BYTES))..];
            let message = log_tail::message_clause(&run.mask.with_stand_ins(line));
            let site = format!("{}: {}{message}", run.machine_kind(host), run.mask.cause(line));
            let text = Text::from(run.mask.with_stand_ins(alarm));
            run.record_fact(host, Fact::Alarm { text, line: Text::from(display_line(excerpt)), site });
        }
        Ok(())
    }

    /// Looks for a failed thread in a line of a node's server. The output of tests and commands must not get here,
    /// because a test may expect a panic.
    pub fn scan_server_line(&mut self, node: usize, line: &str, at_ns: u64) {
        if let Some(failure) = self.thread_parsers.entry(node).or_default().push_line(line) {
            self.thread_failures.push((node, at_ns, failure));
        }
    }

    /// Returns the failures of servers' threads since the last call, each with its node and its time.
    pub fn take_thread_failures(&mut self) -> Vec<(usize, u64, ThreadFailure)> {
        std::mem::take(&mut self.thread_failures)
    }

    /// Stops the run without a verdict if all logs together exceed the `log-space` limit. `pending_bytes` is further
    /// output of the machine `host` that is not part of its log, such as an incomplete line.
    pub fn check_space(&self, run: &RunState<'_>, host: usize, pending_bytes: usize) -> Result<(), Stop> {
        let limit = run.system.limits.log_space;
        let total_bytes = self.bytes.values().sum::<usize>() + pending_bytes;
        if total_bytes as u64 <= limit.0 {
            return Ok(());
        }

        let largest = self.bytes.iter().map(|(host, bytes)| (*bytes, *host)).chain([(pending_bytes, host)]).max();
        let name = run.machine_name(largest.map_or(host, |(_, host)| host));
        let remedy = "let it print less, or raise `log-space` in [run]";
        fail("log-space", format!("the logs need more than {limit}: `{name}` has printed the most; {remedy}"))
    }

    /// Whether the machine's log has any line at all in this run.
    pub fn has_printed(&self, node: usize) -> bool {
        self.bytes.contains_key(&node)
    }

    /// Whether a node's log mentioned running as root, or a denied permission, before the fault phase. A server that
    /// does not start may then need an ordinary user.
    pub fn has_root_complaint(&self) -> bool {
        self.has_root_complaint
    }
}

/// The latest lines of each server, which explain its exit or crash.
impl Logs {
    /// Forgets a node's latest lines and crash reports. Call it when its server starts, because they say nothing about
    /// the next exit or crash.
    pub fn reset_tail(&mut self, node: usize) {
        self.tails.remove(&node);
        self.thread_parsers.remove(&node);
        self.crash_reports.remove(&node);
        self.read_only_errors.remove(&node);
        self.injected_panic_ns.remove(&node);
    }

    /// Returns the log text that explains why a node's server has just exited. This reads the rest of its log files,
    /// discards its latest lines if they are old, and lets `pick` choose among the others.
    pub fn exit_reason(
        &mut self,
        run: &mut RunState<'_>,
        node: usize,
        pick: fn(&LogTail) -> Option<String>,
    ) -> Result<Option<String>, Stop> {
        let flush = true;
        self.read_files(run, node, flush)?;
        let tail = self.tails.entry(node).or_default();
        tail.clear_if_stale(run.now_ns());
        Ok(pick(tail))
    }

    /// Returns a fatal error that the node logged some seconds before its latest lines, if those name no cause.
    pub fn earlier_fatal(&self, node: usize, now_ns: u64) -> Option<&str> {
        self.tails.get(&node)?.earlier_fatal(now_ns)
    }

    /// Returns the recent panic or uncaught exception in a node's log that explains its server's exit with `status`.
    pub fn crash_report(&self, node: usize, now_ns: u64, status: ExitStatus) -> Option<CrashReport> {
        self.crash_reports.get(&node)?.report_for_exit(now_ns, status).cloned()
    }

    /// Returns a report in a node's log that shows that a language runtime terminated one of its processes, unless that
    /// report was already handled.
    pub fn fatal_report(&self, node: usize) -> Option<&CrashReport> {
        self.crash_reports.get(&node)?.fatal_report()
    }

    /// Notes that a process of a node's server has exited with a status other than 0.
    pub fn note_failed_exit(&mut self, node: usize, at_ns: u64) {
        self.crash_reports.entry(node).or_default().note_failed_exit(at_ns);
    }

    /// Marks a node's fatal crash report as handled, so that `fatal_report` does not return it again.
    pub fn mark_fatal_report_handled(&mut self, node: usize) {
        self.crash_reports.entry(node).or_default().dismiss_fatal_report();
    }

    /// Chooses between two explanations for a server's exit. `reason` comes from the latest log lines, and normally
    /// wins. The error in `report`, a panic or an uncaught exception, wins if there is no `reason`, or if the report is
    /// so long that the latest lines lack its beginning.
    pub fn reason_or_report(
        &self,
        node: usize,
        reason: Option<String>,
        report: Option<&CrashReport>,
    ) -> Option<String> {
        let Some(report) = report else { return reason };
        let has_whole_report = self.tails.get(&node).is_some_and(|tail| tail.contains(&report.headline));
        if has_whole_report && reason.is_some() { reason } else { Some(report.error().to_owned()) }
    }

    /// Whether, at or after `since_ns`, the node logged the error of a system call that a step made fail.
    pub fn has_logged_injected_error(&self, node: usize, since_ns: u64) -> bool {
        self.injected_error_logged_ns.get(&node).is_some_and(|at_ns| *at_ns >= since_ns)
    }

    /// Returns the last time at which the node logged the panic of a step's failpoint, since its server started.
    pub fn injected_panic_ns(&self, node: usize) -> Option<u64> {
        self.injected_panic_ns.get(&node).copied()
    }

    /// Whether the node has logged a line at or after `since_ns`, during the current start of its server.
    pub fn has_printed_since(&self, node: usize, since_ns: u64) -> bool {
        self.tails.get(&node).and_then(LogTail::last_line_ns).is_some_and(|at_ns| at_ns >= since_ns)
    }

    /// Whether the node's latest log lines include an error from `since_ns` or later that is not about the network.
    pub fn has_logged_own_error_since(&self, node: usize, since_ns: u64) -> bool {
        self.tails.get(&node).is_some_and(|tail| tail.has_own_error_since(since_ns))
    }

    /// Whether the node's latest log lines contain the message of a Go or Rust panic.
    pub fn has_panic(&self, node: usize) -> bool {
        self.tails.get(&node).is_some_and(LogTail::has_panic)
    }

    /// Attaches to `error` the line at the end of the node's log that most likely names the cause.
    pub fn with_log_tail<E>(&self, node: usize, error: E) -> WithLogTail<E> {
        WithLogTail { error, log_tail: self.last_error_line(node).map(|line| display_line(&line)) }
    }

    /// Returns the line at the end of a node's log that names an error, or else its last line. If that error may be
    /// harmless, a later line that names another cause is appended.
    pub fn last_error_line(&self, node: usize) -> Option<String> {
        let tail = self.tails.get(&node)?;
        tail.error_or_last_line().map(|reason| tail.with_later_cause(reason))
    }

    /// Returns the time and the text of the node's latest log line about a read-only file system, during the current
    /// start of its server.
    pub fn read_only_error(&self, node: usize) -> Option<&(u64, String)> {
        self.read_only_errors.get(&node)
    }
}

/// The log files that the nodes' `logs` keys name.
impl Logs {
    /// Reads the new lines in the log files of all nodes, unless that was done within the poll interval. With `flush`,
    /// it reads them in any case, and also takes a last line that has no newline.
    pub fn poll_files(&mut self, run: &mut RunState<'_>, flush: bool) -> Result<(), Stop> {
        let now_ns = run.cluster.now_ns();
        if !flush && now_ns < self.polled_ns + BACKGROUND_POLL_INTERVAL.0 {
            return Ok(());
        }
        self.polled_ns = now_ns;
        for node in run.machines.nodes() {
            self.read_files(run, node, flush)?;
        }
        Ok(())
    }

    /// Adds the new lines in one node's log files to its log. With `flush`, that includes an incomplete last line.
    pub fn read_files(&mut self, run: &mut RunState<'_>, node: usize, flush: bool) -> Result<(), Stop> {
        self.open_new_files(run, node);

        // One byte more than the limit is enough to notice that a file exceeds it.
        let bytes_max = run.system.limits.log_space.0.saturating_add(1);
        let mut lines = Vec::new();
        for (_, file) in self.files.range_mut((node, 0)..(node + 1, 0)) {
            file.take_lines(bytes_max, flush, &mut lines);
        }

        let now_ns = run.cluster.now_ns();
        for line in &lines {
            self.scan_server_line(node, line, now_ns);
            self.add_line(run, node, line, now_ns)?;
        }
        Ok(())
    }

    /// Reads the last lines of a server that is about to end, so that event invariants get them before its exit. Other
    /// runs read them later, because saved plans depend on the order of their events.
    pub fn read_files_before_exit(&mut self, run: &mut RunState<'_>, node: usize) -> Result<(), Stop> {
        let flush = true;
        if run.event_feed.is_open() { self.read_files(run, node, flush) } else { Ok(()) }
    }

    /// Reopens a node's log files after its disk was replaced, for example by a power loss. The lines that they already
    /// contain are skipped.
    pub fn reopen_files(&mut self, run: &RunState<'_>, node: usize) {
        self.files.retain(|(file_node, _), _| *file_node != node);
        self.open_new_files(run, node);
        for (_, file) in self.files.range_mut((node, 0)..(node + 1, 0)) {
            file.skip_to_end(run.system.limits.log_space.0);
        }
    }

    /// Opens the regular files that match a pattern in the node's `logs` key, and are not open yet.
    fn open_new_files(&mut self, run: &RunState<'_>, node: usize) {
        for pattern in &run.system.nodes[node].logs {
            let on_machine = Path::new(pattern.trim_start_matches("~/"));
            let Some(real_pattern) = run.cluster.real_path(node as HostId, on_machine) else { continue };
            for path in expand_glob(&real_pattern) {
                let Some(metadata) = path.metadata().ok().filter(fs::Metadata::is_file) else { continue };
                self.matched_patterns.insert((node, pattern.clone()));
                let key = (node, metadata.ino());
                if !self.files.contains_key(&key)
                    && let Ok(file) = File::open(path)
                {
                    self.files.insert(key, LogFile::new(file));
                }
            }
        }
    }

    /// Returns the patterns in the nodes' `logs` keys that have matched a file in this run, each with its node.
    pub fn matched_patterns(&self) -> &BTreeSet<(usize, String)> {
        &self.matched_patterns
    }

    /// Stops the run without a verdict if a pattern in the `logs` key of a node that belongs to the system never
    /// matched a file. The pattern is probably misspelt, so the run would have missed any forbidden text in that log.
    pub fn require_log_files(&self, run: &RunState<'_>) -> Result<(), Stop> {
        for (node, config) in run.system.nodes.iter().enumerate().filter(|(node, _)| !run.machines.is_absent(*node)) {
            let never_matched = |pattern: &&String| !self.matched_patterns.contains(&(node, (*pattern).clone()));
            if let Some(pattern) = config.logs.iter().find(never_matched) {
                let remedy = "correct `logs`, or create the file in `setup`; it must be below /disk, /tmp or /run";
                return fail(
                    "log-files",
                    format!("`{}` never had the file `{pattern}`; {remedy}", run.machine_name(node)),
                );
            }
        }
        Ok(())
    }
}
