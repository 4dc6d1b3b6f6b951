//! Handles a server that exits or crashes without a step having killed it.
//!
//! The run learns about that in three ways: the server's first process exits, its last background process is gone, or a
//! signal kills one of its processes. This module then tells the cases apart: a finished job, a daemon that forked into
//! the background, a requested stop, a mistake in the system file, an *excused* exit, which the checkers tolerate, or a
//! bug.

use std::{os::unix::process::ExitStatusExt as _, process::ExitStatus};

use harness::{
    event::{Exit, Text},
    plan::Nanos,
};
use machine::cluster::{Death, HostId, ProgramId};

use super::{
    STOP_TIMEOUT, Servers, Termination,
    excuses::{ERROR_EFFECT_WINDOW, ExitManner},
    withheld::Sign,
};
use crate::{
    facts::{
        Fact, ProcessStatus,
        excuse::{ExcuseReason, Excused},
        frozen,
    },
    log_tail::{self, CrashReport, LogTail},
    run::{
        components::{
            calls,
            disturbances::Disturbances,
            faults::Faults,
            logs::{Logs, READ_ONLY_ERROR},
            programs::{Programs, fail_command_not_found, is_command_not_found},
        },
        state::{Phase, RunState, Stop, Task, fail},
    },
    spec::{
        container::StartCondition,
        settings::Restart,
        terms::{CoverageGap, Notice},
    },
};

/// How long a server stays down after an exit that the checkers tolerate, before the run starts it again.
const RESTART_DELAY: Nanos = Nanos::secs(1);

/// A signal whose delivery means that a process crashed, as opposed to being told to stop.
struct CrashSignal {
    number: i32,
    name: &'static str,
    /// Whether the crash is tolerated if it follows an injected error. A program may abort on purpose after an error,
    /// and a memory-mapped file reports I/O errors with SIGBUS.
    is_excusable: bool,
}

/// The signals that count as a crash if they kill any process of a server. Deaths by other signals are ignored.
const CRASH_SIGNALS: [CrashSignal; 7] = [
    CrashSignal { number: libc::SIGSEGV, name: "SIGSEGV", is_excusable: false },
    CrashSignal { number: libc::SIGILL, name: "SIGILL", is_excusable: false },
    CrashSignal { number: libc::SIGFPE, name: "SIGFPE", is_excusable: false },
    CrashSignal { number: libc::SIGTRAP, name: "SIGTRAP", is_excusable: false },
    CrashSignal { number: libc::SIGSYS, name: "SIGSYS", is_excusable: false },
    CrashSignal { number: libc::SIGABRT, name: "SIGABRT", is_excusable: true },
    CrashSignal { number: libc::SIGBUS, name: "SIGBUS", is_excusable: true },
];

/// The other parts of a run that [`Servers`] needs to find out why a server exited or crashed, and to record that.
pub struct ExitContext<'w, 'a> {
    pub run: &'w mut RunState<'a>,
    pub programs: &'w Programs,
    pub logs: &'w mut Logs,
    pub faults: &'w Faults,
    pub disturbances: &'w Disturbances,
}

impl Servers {
    /// Kills a server that was asked to stop and has not exited in time. `start_count` is the node's start count at the
    /// time of that request. If the server has restarted since, nothing happens.
    pub fn handle_stop_timeout(
        &mut self,
        context: &mut ExitContext<'_, '_>,
        node: usize,
        start_count: u32,
    ) -> Result<(), Stop> {
        if context.run.start_count(node) != start_count || self.by_node[node].downtime_after_stop.is_none() {
            return Ok(());
        }
        context.run.record_fact(node, Fact::NotStopped {});
        context.run.record_notice(Notice::NotStopped, node, "");
        self.handle_requested_stop(context, node, Exit::Killed)
    }

    /// Handles the exit of a server's first process. That is the exit of the whole server, unless it is a daemon whose
    /// other processes keep running, or it is shutting down. An exit from an earlier start of the server is ignored.
    pub fn handle_first_process_exit(
        &mut self,
        context: &mut ExitContext<'_, '_>,
        node: usize,
        program: ProgramId,
        status: ExitStatus,
    ) -> Result<(), Stop> {
        if self.by_node[node].program != Some(program) {
            return Ok(());
        }
        check_recent_read_only_error(context, node, status)?;
        if self.retire_if_finished_job(context, node, status)? {
            return Ok(());
        }

        let server = &mut self.by_node[node];
        let run = &mut *context.run;
        let is_stopping = server.downtime_after_stop.is_some();
        // A daemon forks into the background at every start, so it is recognised when its command runs for the first
        // time. Any other server has exited, whatever helper processes it leaves behind.
        let is_first_start_of_spare = run.system.nodes[node].is_spare && run.start_count(node) == 1;
        let may_be_new_command = run.phase() == Phase::Start || run.is_upgraded(node) || is_first_start_of_spare;
        server.is_daemon |= !is_stopping && may_be_new_command;

        let still_listens =
            !server.ports.is_empty() && server.missing_port(&run.cluster.listens(node as HostId)).is_none();
        // A container exits with its main process, as in Docker.
        let keeps_running =
            status.success() && (server.is_daemon || still_listens) && !context.programs.has_image(node);
        // During a requested stop, the first process may be just a shell, which exits before the server does.
        if !is_stopping && !keeps_running {
            return self.handle_unexpected_exit(context, node, status);
        }

        server.first_process_status = Some(status);
        // With `stop-grace`, the other processes got no signal, so they are killed now, as in a container.
        if is_stopping && run.system.nodes[node].stop_grace.is_some() {
            if !server.has_signalled_commands {
                return self.handle_requested_stop(context, node, Exit::Stopped);
            }
            // Admin commands keep the rest of the grace period.
            run.cluster.kill_program(program);
        }
        self.poll_background_processes(context)
    }

    /// Takes a node out of the system if its program was a one-off job that has just succeeded, and returns whether it
    /// did.
    ///
    /// A program counts as a job in two cases. Either another node waits for it to be `done` during the first start. Or
    /// it runs in a container image, never listened on a port, and does not have `restart` set to `always`.
    fn retire_if_finished_job(
        &mut self,
        context: &mut ExitContext<'_, '_>,
        node: usize,
        status: ExitStatus,
    ) -> Result<bool, Stop> {
        let ExitContext { run, programs, logs, .. } = context;
        let has_crashed = logs.crash_report(node, run.now_ns(), status).is_some();
        if !status.success() || has_crashed || !self.is_up(node) {
            return Ok(false);
        }
        let is_awaited =
            run.system.start_dependencies.iter().flatten().any(|awaited| *awaited == (node, StartCondition::Done));
        let looks_like_job =
            programs.has_image(node) && self.may_be_job(node) && run.system.nodes[node].restart != Restart::Always;
        if !(looks_like_job || is_awaited && run.phase() == Phase::Start) {
            return Ok(false);
        }

        logs.read_files_before_exit(run, node)?;
        self.kill(run, node, Exit::Exited(Text::from(status.to_string())));
        self.by_node[node].is_finished_job = true;
        run.machines.set_absent(node, true);

        let name = run.machine_name(node);
        if run.machines.members().is_empty() || run.system.client.count > 0 && run.machines.data_nodes().is_empty() {
            return fail("system-starts", format!("`{name}` has ended with the status 0, so nothing is left to test"));
        }
        if !is_awaited {
            run.record_gap(CoverageGap::Job.with(&[&name]));
        }
        Ok(true)
    }

    /// Handles the exit of each server whose first process exited earlier, and whose remaining processes are now gone.
    pub fn poll_background_processes(&mut self, context: &mut ExitContext<'_, '_>) -> Result<(), Stop> {
        for node in 0..self.by_node.len() {
            let Some(status) = self.by_node[node].first_process_status else { continue };
            if context.run.cluster.is_running(node as HostId) {
                continue;
            }
            if self.by_node[node].downtime_after_stop.is_some() {
                self.handle_requested_stop(context, node, Exit::Stopped)?;
            } else {
                self.handle_unexpected_exit(context, node, status)?;
            }
        }
        Ok(())
    }

    /// Completes the stop of a server that was asked to stop, and schedules its restart. A panic or an error during the
    /// shutdown is reported.
    fn handle_requested_stop(
        &mut self,
        context: &mut ExitContext<'_, '_>,
        node: usize,
        cause: Exit,
    ) -> Result<(), Stop> {
        let reason = context.logs.exit_reason(context.run, node, LogTail::crash_reason)?;
        let known_status = self.by_node[node].first_process_status;
        let status = known_status.unwrap_or_default();
        let now_ns = context.run.now_ns();
        let report = context.logs.crash_report(node, now_ns, status).filter(|report| !report.gives_up());

        let has_crashed = report.is_some() || context.logs.has_panic(node) && !status.success();
        if has_crashed && let Some(reason) = context.logs.reason_or_report(node, reason, report.as_ref()) {
            self.excuse_injected_error(context, node, ExitManner::of_crash(report.as_ref()), &reason);
            let headline = "it panics while it stops";
            let termination = Termination::new(context.run, node, headline, frozen::PANIC_DURING_STOP, Some(&reason))
                .with_status(known_status.map(ProcessStatus::from).unwrap_or_default())
                .with_report(report.as_ref());
            self.report(context.run, node, termination);
        } else if self.has_failed_to_stop(context, node, status) {
            let reason = context.logs.exit_reason(context.run, node, LogTail::exit_reason)?;
            self.excuse_injected_error(context, node, ExitManner::Clean, reason.as_deref().unwrap_or_default());
            let headline = "it fails while it stops";
            let termination =
                Termination::new(context.run, node, headline, frozen::ERROR_DURING_STOP, reason.as_deref());
            self.report(context.run, node, termination.with_status(status));
        }

        let planned_downtime = self.kill(context.run, node, cause).unwrap_or(Nanos::ZERO);
        let downtime = if context.run.phase() == Phase::Healed { Nanos::ZERO } else { planned_downtime };
        context.run.schedule(downtime, Task::StartServer(node));
        Ok(())
    }

    /// Whether a server that was asked to stop has exited with an error. Many programs use their status only to report
    /// the signal, or complain about peers that are gone. So only a strict file needs no other error in the log.
    fn has_failed_to_stop(&self, context: &ExitContext<'_, '_>, node: usize, status: ExitStatus) -> bool {
        /// A shell adds this to the number of the signal that killed its command.
        const SIGNAL_STATUS_BASE: i32 = 128;

        let has_logged_error = context.logs.has_logged_own_error_since(node, self.by_node[node].stop_requested_ns);
        status.code().is_some_and(|code| (1..SIGNAL_STATUS_BASE).contains(&code))
            && (has_logged_error || !context.run.system.excuses_panics)
    }

    /// Handles the exit of a server that no step asked to stop. If something excuses the exit, such as an injected
    /// error or the `restart` key, the server restarts, or leaves the system if its disk was damaged. Any other exit is
    /// a violation, except during the system's first start.
    fn handle_unexpected_exit(
        &mut self,
        context: &mut ExitContext<'_, '_>,
        node: usize,
        status: ExitStatus,
    ) -> Result<(), Stop> {
        let reason = context.logs.exit_reason(context.run, node, LogTail::exit_reason)?;
        let report = context.logs.crash_report(node, context.run.now_ns(), status);
        let reason = context.logs.reason_or_report(node, reason, report.as_ref());
        let full_reason = reason.as_deref().unwrap_or_default();
        let short_reason = log_tail::display_line(full_reason);
        self.check_command_works(context.run, node, status, &short_reason)?;

        self.kill(context.run, node, Exit::Exited(Text::from(status.to_string())));
        self.by_node[node].has_exited_successfully = status.success();
        let termination = describe_exit(context, node, status, reason.as_deref(), report.as_ref());
        let has_crashed = report.as_ref().is_some_and(|report| !report.gives_up());
        let is_broken = harness::failure::reports_broken_state(full_reason);
        let manner = if report.is_none() && reason.is_some() {
            ExitManner::Clean
        } else {
            ExitManner::of_crash(report.as_ref())
        };

        // Look for a reason to tolerate the exit. All exits of a node with a damaged file are already tolerated.
        let is_damaged = context.run.is_excused(node, Excused::Silence);
        if !is_damaged {
            self.excuse_exit(context, node, status, manner, full_reason);
        }
        if manner == ExitManner::Clean
            && !is_broken
            && !calls::reports_unintended_crash(&short_reason)
            && !context.run.is_excused(node, Excused::Ends)
        {
            self.excuse_watchdog(context, node, &termination.site);
        }
        let is_excused = context.run.is_excused(node, Excused::Ends);

        // Even if the exit is excused, corruption or a panic that no injected error explains fails the run at its end.
        if is_excused
            && (has_crashed || is_broken)
            && !is_damaged
            && self.injected_cause(context, node, manner, full_reason).is_none()
        {
            let now_ns = context.run.now_ns();
            self.withhold(context.run, node, Sign::Exit, now_ns, termination.clone());
        }

        let has_restart_policy = context.run.system.nodes[node].restart != Restart::Never;
        if is_excused || context.run.phase() != Phase::Start {
            if has_restart_policy && !status.success() && !is_damaged {
                self.count_repeated_failure(context.run, node, &termination.site);
            }
            self.report(context.run, node, termination);
        } else if has_crashed {
            self.defer_early_crash(context.run, node, termination);
        }

        if is_damaged {
            self.abandon_damaged_node(context.run, node)?;
        } else if is_excused {
            if has_restart_policy {
                let has_error = report.is_some() || log_tail::reports_error(&short_reason);
                self.count_allowed_exit(context, node, status, has_error);
            }
            context.run.schedule(RESTART_DELAY, Task::StartServer(node));
        }
        Ok(())
    }

    /// Stops the run without a verdict if a server's exit shows that its `command` or `upgrade` key is wrong: it cannot
    /// be started, and no server of this kind and release has ever been ready. `reason` is from the server's log.
    fn check_command_works(
        &self,
        run: &RunState<'_>,
        node: usize,
        status: ExitStatus,
        reason: &str,
    ) -> Result<(), Stop> {
        let is_mistake = is_command_not_found(status) || run.is_upgraded(node) && log_tail::is_setup_mistake(reason);
        if !is_mistake || self.kind_has_been_ready(run, node) {
            return Ok(());
        }
        let key = if run.is_upgraded(node) { "upgrade" } else { "command" };
        fail_command_not_found(&format!("`{key}` of `{}`", run.machine_name(node)), reason)
    }

    /// Tells the checkers to tolerate a server's exit if one of these explains it: its `restart` policy, faults while
    /// an admin task adds it to the cluster, a step that killed one of its processes, or an injected error. `reason` is
    /// from the server's log.
    fn excuse_exit(
        &self,
        context: &mut ExitContext<'_, '_>,
        node: usize,
        status: ExitStatus,
        manner: ExitManner,
        reason: &str,
    ) {
        if !context.run.system.excuses_panics && context.logs.has_panic(node) {
            return;
        }
        let server = &self.by_node[node];
        let policy = context.run.system.nodes[node].restart;
        let now_ns = context.run.now_ns();

        let policy_allows_exit = policy == Restart::Always || policy == Restart::OnFailure && !status.success();
        let was_joining_under_faults = server.procedure_variables.is_some() && context.faults.any_injected();
        let is_recent = |at_ns: u64| at_ns >= server.started_ns && now_ns - at_ns <= STOP_TIMEOUT.0;
        let lost_a_process = context.faults.process_killed_ns(node).is_some_and(is_recent);
        // A panic hook or a supervisor may exit with a message of its own. Any other panic still fails the run.
        let panicked_ns = context.logs.injected_panic_ns(node);
        let gave_up_after_panic = panicked_ns.is_some_and(|at_ns| now_ns - at_ns <= ERROR_EFFECT_WINDOW.0);

        if policy_allows_exit {
            context.run.excuse(ExcuseReason::RestartPolicy, &[node]);
        } else if was_joining_under_faults && !context.logs.has_panic(node) {
            context.run.excuse(ExcuseReason::Joining, &[node]);
        } else if lost_a_process && !context.logs.has_panic(node) {
            context.run.excuse(ExcuseReason::KilledProcess, &[node]);
        } else if gave_up_after_panic {
            context.run.excuse(ExcuseReason::InjectedPanic(Excused::Ends), &[node]);
        } else {
            self.excuse_injected_error(context, node, manner, reason);
        }
    }

    /// Counts a tolerated exit of a server that has a `restart` policy, with the time for which it had been running.
    /// The end of the run uses these numbers to rule out a crash loop. `has_error` says whether its log ends with an
    /// error or a crash report.
    fn count_allowed_exit(
        &mut self,
        context: &mut ExitContext<'_, '_>,
        node: usize,
        status: ExitStatus,
        has_error: bool,
    ) {
        let looks_like_job = status.success() && !has_error && self.may_be_job(node);
        let server = &mut self.by_node[node];
        let uptime = Nanos(context.run.now_ns() - server.started_ns);
        server.allowed_exits.note_exit(uptime, looks_like_job, context.faults.first_fault_ns());
        if !status.success() {
            server.allowed_exits.note_failure(uptime);
        }
    }

    /// Counts how many times in a row a server has failed in the same way, to detect a crash loop. `site` is the part
    /// of the fingerprint that identifies the failure. The count is reset if the fault phase is not over or a peer is
    /// down, because either could explain the failure.
    fn count_repeated_failure(&mut self, run: &RunState<'_>, node: usize, site: &str) {
        let are_peers_up = run.machines.members().into_iter().all(|peer| peer == node || self.is_up(peer));
        let server = &mut self.by_node[node];
        if run.phase() != Phase::Healed || !are_peers_up {
            server.repeated_failures = 0;
        } else if server.last_failure_site == site {
            server.repeated_failures += 1;
        } else {
            server.repeated_failures = 1;
        }
        server.last_failure_site = site.to_owned();
    }

    /// Describes a handler of a crash signal that a step interrupted before it had had the recovery time.
    pub fn undecided_handler(&self) -> Option<&str> {
        self.undecided_handler.as_deref()
    }

    /// Handles a signal that killed a process of a node's server, or whose handler never returned. A signal such as
    /// SIGSEGV or SIGABRT is a crash, whatever the `restart` policy says. Other signals are ignored.
    pub fn handle_fatal_signal(
        &mut self,
        context: &mut ExitContext<'_, '_>,
        node: usize,
        death: &Death,
    ) -> Result<(), Stop> {
        let Some(signal) = CRASH_SIGNALS.iter().find(|signal| signal.number == death.signal) else { return Ok(()) };
        let status = ExitStatus::from_raw(death.signal);
        let reason = context.logs.exit_reason(context.run, node, LogTail::crash_reason)?;
        let report = context.logs.crash_report(node, context.run.now_ns(), status);
        let reason = context.logs.reason_or_report(node, reason, report.as_ref());
        let last_error = context.logs.last_error_line(node);
        let mut excuse = None;
        if signal.is_excusable {
            let last_message = reason.as_deref().or(last_error.as_deref()).unwrap_or_default();
            excuse = self.injected_cause(context, node, ExitManner::of_crash(report.as_ref()), last_message);
        }
        if death.caught_ns.is_some() && (excuse.is_some() || context.run.is_excused(node, Excused::Silence)) {
            return Ok(());
        }
        if let Some(excuse) = excuse {
            context.run.excuse(excuse, &[node]);
        }

        let executable = log_tail::display_line(&death.path.file_name().unwrap_or_default().to_string_lossy());
        let waited_ns = death.caught_ns.map_or(0, |at_ns| context.run.now_ns() - at_ns);
        if death.is_interrupted && waited_ns < context.run.system.limits.recovery.0 {
            self.undecided_handler = Some(format!(
                "`{executable}` on `{}` was killed in its handler for {}, which may hang or just be slow",
                context.run.machine_name(node),
                signal.name
            ));
            return Ok(());
        }
        let headline = match death.caught_ns {
            Some(_) => format!("`{executable}` gets {}, and its handler never returns", signal.name),
            None => format!("`{executable}` dies of {}", signal.name),
        };
        // Fingerprints contain no numbers, so `python3.12` becomes `python`.
        let without_digits = executable.replace(char::is_numeric, "");
        let frozen_headline = frozen::killed_by_signal(signal.name, without_digits.trim_end_matches(['.', '-']));
        let termination = Termination::new(context.run, node, &headline, &frozen_headline, reason.as_deref())
            .with_status(status)
            .with_function(death.function.as_deref())
            .with_report(report.as_ref())
            .with_stack(&death.stack)
            .with_missing_file(context.run, context.programs, node, reason.as_deref());

        if context.run.phase() == Phase::Start {
            self.defer_early_crash(context.run, node, termination);
        } else if let Some(at_ns) = death.caught_ns {
            // If an exit follows that fails the run, it keeps the fingerprint that `known` entries have for it.
            self.withhold(
                context.run,
                node,
                Sign::CaughtSignal,
                at_ns,
                termination.with_log_line(last_error.as_deref()),
            );
        } else {
            self.report(context.run, node, termination);
        }
        Ok(())
    }
}

/// Describes a server's unexpected exit with `status`. `reason` is the explanation from its log, and `report` the panic
/// or uncaught exception in it.
fn describe_exit(
    ExitContext { run, programs, logs, .. }: &mut ExitContext<'_, '_>,
    node: usize,
    status: ExitStatus,
    reason: Option<&str>,
    report: Option<&CrashReport>,
) -> Termination {
    // Without a reason in the log, only the status tells exits apart.
    let frozen_headline =
        if reason.is_some() { frozen::EXIT.to_owned() } else { frozen::silent_exit(&status_in_words(status)) };
    Termination::new(run, node, &status.to_string(), &frozen_headline, reason)
        .with_report(report)
        .with_status(status)
        .with_missing_file(run, programs, node, reason)
        .with_earlier_error(logs.earlier_fatal(node, run.now_ns()))
}

/// Stops the run without a verdict if a server in a container image failed right after it logged an error about a
/// read-only file system. During the system's first start, such an error counts however old it is.
fn check_recent_read_only_error(
    context: &mut ExitContext<'_, '_>,
    node: usize,
    status: ExitStatus,
) -> Result<(), Stop> {
    let ExitContext { run, programs, logs, .. } = context;
    let Some((logged_ns, line)) = logs.read_only_error(node) else { return Ok(()) };
    // An older error may have been harmless, and the exit a real bug.
    let is_cause = run.phase() == Phase::Start || logged_ns + ERROR_EFFECT_WINDOW.0 >= run.now_ns();
    if is_cause && !status.success() { check_read_only_error(run, programs, node, line) } else { Ok(()) }
}

/// Stops the run without a verdict if the node has a container image, and a failed program's `error` is about a
/// read-only file system. That is not the program's bug: Reenact mounts the large directories of an image read-only.
pub fn check_read_only_error(run: &RunState<'_>, programs: &Programs, node: usize, error: &str) -> Result<(), Stop> {
    if !programs.has_image(node) || !error.contains(READ_ONLY_ERROR) {
        return Ok(());
    }
    let remedy = "large folders of an image are read-only; make a volume of the folder that it writes in";
    fail("read-only", format!("a program of `{}` fails with `{error}`; {remedy}", run.machine_name(node)))
}

/// Spells out an exit status or a signal digit by digit, as in `status one-two`, because fingerprints contain no
/// numbers.
fn status_in_words(status: ExitStatus) -> String {
    const DIGITS: [&str; 10] = ["zero", "one", "two", "three", "four", "five", "six", "seven", "eight", "nine"];
    let (kind, number) = match status.code() {
        Some(code) => ("status", code),
        None => ("signal", status.signal().unwrap_or(0)),
    };
    let digits: Vec<&str> = number.to_string().bytes().map(|digit| DIGITS[usize::from(digit - b'0')]).collect();
    format!("{kind} {}", digits.join("-"))
}
