//! The ways in which the program of a node exits or crashes although no step has killed it.

use std::{os::unix::process::ExitStatusExt as _, process::ExitStatus};

use harness::{
    event::{Exit, Text},
    plan::Nanos,
};
use machine::cluster::{Death, HostId, ProgramId};

use super::{End, STOP_MAX, Servers, errors::Manner};
use crate::{
    facts::{
        Fact, Status,
        excuse::{Cause, Excused},
        frozen,
    },
    last_words::{self, LastWords},
    run::{
        core::{Core, Phase, Stop, Task, fail},
        parts::{
            calls,
            faults::Faults,
            logs::{Logs, READ_ONLY},
            programs::{Programs, is_not_found, not_found},
        },
    },
    spec::{container::State, settings::Restart, terms::Gap},
};

/// An exit or a crash within this time after an error counts as its effect. After an excused exit, the program starts
/// again after the same time.
pub(super) const EFFECT: Nanos = Nanos::secs(1);

/// The signals with which processes crash, and whether an error can be the cause: a program may abort on
/// purpose, and a mapped file reports errors with SIGBUS.
const CRASHES: [(i32, &str, bool); 7] = [
    (libc::SIGSEGV, "SIGSEGV", false),
    (libc::SIGILL, "SIGILL", false),
    (libc::SIGFPE, "SIGFPE", false),
    (libc::SIGTRAP, "SIGTRAP", false),
    (libc::SIGSYS, "SIGSYS", false),
    (libc::SIGABRT, "SIGABRT", true),
    (libc::SIGBUS, "SIGBUS", true),
];

/// The parts of a run that `Servers` borrows to find the cause of an exit or a crash.
pub struct Around<'w, 'a> {
    pub core: &'w mut Core<'a>,
    pub programs: &'w Programs,
    pub logs: &'w mut Logs,
    pub faults: &'w Faults,
}

impl Servers {
    /// Kills a program that was asked to stop and has not stopped in time, unless it has started again since the start
    /// with the number `start`.
    pub fn end_stop(&mut self, around: &mut Around<'_, '_>, node: usize, start: u32) -> Result<(), Stop> {
        if around.core.starts(node) != start || self.all[node].stopping.is_none() {
            return Ok(());
        }
        around.core.fact(node, Fact::NotStopped {});
        self.stopped(around, node, Exit::Killed)
    }

    /// The first process of a program has ended.
    pub fn ended(
        &mut self,
        around: &mut Around<'_, '_>,
        node: usize,
        program: ProgramId,
        status: ExitStatus,
    ) -> Result<(), Stop> {
        if self.all[node].program != Some(program) || self.ends_its_work(around, node, status)? {
            return Ok(());
        }
        let server = &mut self.all[node];
        let core = &mut *around.core;
        let is_first = core.system.nodes[node].is_spare && core.starts(node) == 1;
        let is_stopping = server.stopping.is_some();
        // A daemon goes to the background at each start. Another program has ended, whatever helpers it leaves.
        server.is_daemon |= !is_stopping && (core.phase() == Phase::Start || core.is_upgraded(node) || is_first);
        let is_serving =
            !server.ports.is_empty() && server.missing_port(&core.cluster.listens(node as HostId)).is_none();
        // A container ends with its main process, as in Docker.
        let goes_on = status.success() && (server.is_daemon || is_serving) && !around.programs.has_image(node);
        // The first process of a program that stops may be just a shell.
        if !is_stopping && !goes_on {
            return self.exited(around, node, status);
        }
        server.status = Some(status);
        // The other processes got no signal, so they are killed now, as in a container.
        if is_stopping && core.system.nodes[node].stop_grace.is_some() {
            return self.stopped(around, node, Exit::Stopped);
        }
        self.watch_background(around)
    }

    /// Returns whether a program had done its work, so that its node leaves the system: it has succeeded, and either
    /// another node waits for that, or it has an image and never had a port.
    fn ends_its_work(&mut self, around: &mut Around<'_, '_>, node: usize, status: ExitStatus) -> Result<bool, Stop> {
        let Around { core, programs, logs, .. } = around;
        let now_ns = core.now_ns();
        let is_start = core.phase() == Phase::Start;
        // An earlier line of this kind may be harmless, and the end a bug.
        let is_cause = |(at_ns, _): &&(u64, String)| is_start || at_ns + EFFECT.0 >= now_ns;
        if let Some((_, line)) = logs.refused_write(node).filter(is_cause).filter(|_| !status.success()) {
            refuse_read_only(core, programs, node, line)?;
        }
        let is_awaited = core.system.after.iter().flatten().any(|awaited| *awaited == (node, State::Done));
        let is_job =
            programs.has_image(node) && self.may_be_job(node) && core.system.nodes[node].restart != Restart::Always;
        let has_crashed = logs.crash_report(node, now_ns, status).is_some();
        if !status.success() || has_crashed || !self.is_up(node) || !(is_job || is_awaited && is_start) {
            return Ok(false);
        }
        self.kill(core, node, Exit::Exited(Text::from(status.to_string())));
        self.all[node].is_done = true;
        core.machines.set_absent(node, true);
        let name = core.name(node);
        if core.machines.members().is_empty() || core.system.client.count > 0 && core.machines.holders().is_empty() {
            return fail("system-starts", format!("`{name}` has ended with the status 0, so nothing is left to test"));
        }
        if !is_awaited {
            core.gap(Gap::Job.with(&[&name]));
        }
        Ok(true)
    }

    /// Notices programs whose last process has ended after the first one.
    pub fn watch_background(&mut self, around: &mut Around<'_, '_>) -> Result<(), Stop> {
        for node in 0..self.all.len() {
            match self.all[node].status.filter(|_| !around.core.cluster.is_running(node as HostId)) {
                Some(_) if self.all[node].stopping.is_some() => self.stopped(around, node, Exit::Stopped)?,
                Some(status) => self.exited(around, node, status)?,
                None => {}
            }
        }
        Ok(())
    }

    /// Handles the exit of a program that was asked to stop. Its status means nothing, because many programs report the
    /// signal with it.
    fn stopped(&mut self, around: &mut Around<'_, '_>, node: usize, cause: Exit) -> Result<(), Stop> {
        let reason = around.logs.reason(around.core, node, LastWords::crash)?;
        let status = self.all[node].status.unwrap_or_default();
        let now_ns = around.core.now_ns();
        let report = around.logs.crash_report(node, now_ns, status).filter(|report| !report.gives_up());
        let has_crashed = report.is_some() || around.logs.has_panic(node) && !status.success();
        if let Some(reason) = around.logs.with_report(node, reason, report.as_ref()).filter(|_| has_crashed) {
            self.excuse_error(around, node, Manner::Crash, &reason);
            let end =
                End::new(around.core, node, ["it panics while it stops", frozen::PANIC_DURING_STOP], Some(&reason));
            let end = end.with_status(self.all[node].status.map(Status::from).unwrap_or_default());
            self.report(around.core, node, end.with_report(report.as_ref()));
        }
        let down = self.kill(around.core, node, cause).filter(|_| around.core.phase() != Phase::Healed);
        around.core.at(down.unwrap_or(Nanos::ZERO), Task::Start(node));
        Ok(())
    }

    /// Handles the exit of a program that no step has asked to stop.
    fn exited(&mut self, around: &mut Around<'_, '_>, node: usize, status: ExitStatus) -> Result<(), Stop> {
        let reason = around.logs.reason(around.core, node, LastWords::reasons)?;
        let report = around.logs.crash_report(node, around.core.now_ns(), status);
        let reason = around.logs.with_report(node, reason, report.as_ref());
        let words = reason.as_deref().map(last_words::shown).unwrap_or_default();
        let core = &mut *around.core;
        let is_mistake = is_not_found(status) || core.is_upgraded(node) && last_words::names_a_mistake(&words);
        if is_mistake && !self.has_worked(core, node) {
            let key = if core.is_upgraded(node) { "upgrade" } else { "command" };
            return not_found(&format!("`{key}` of `{}`", core.name(node)), &words);
        }
        self.kill(core, node, Exit::Exited(Text::from(status.to_string())));
        // Without a reason in the log, only the status tells exits apart.
        let kind = if reason.is_some() { frozen::EXIT.to_owned() } else { frozen::silent_exit(&spelled(status)) };
        let end = End::new(core, node, [&status.to_string(), &kind], reason.as_deref()).with_report(report.as_ref());
        let end = end.with_status(status).with_missing(core, around.programs, node, reason.as_deref());
        let end = end.with_earlier_error(around.logs.earlier_fatal(node, core.now_ns()));
        let policy = core.system.nodes[node].restart;
        let is_damaged = core.is_excused(node, Excused::Silence);
        let has_crashed = report.as_ref().is_some_and(|report| !report.gives_up());
        let manner = if report.is_none() && reason.is_some() { Manner::Clean } else { Manner::Crash };
        // The excuse of a damaged machine lasts.
        if !is_damaged {
            self.excuse_exit(around, node, (status, manner), reason.as_deref().unwrap_or_default());
        }
        if manner == Manner::Clean && !calls::is_accident(&words) && !around.core.is_excused(node, Excused::Ends) {
            self.excuse_watchdog(around, node, &end.site);
        }
        let is_excused = around.core.is_excused(node, Excused::Ends);
        if is_excused
            && has_crashed
            && !is_damaged
            && self.error(around, node, manner, reason.as_deref().unwrap_or_default()).is_none()
        {
            self.keep_late_crash(around.core, node, end.clone());
        }
        let core = &mut *around.core;
        if is_excused || core.phase() != Phase::Start {
            if policy != Restart::Never && !status.success() && !is_damaged {
                self.count_repetition(core, node, &end.site);
            }
            self.report(core, node, end);
        } else if has_crashed {
            self.keep_early_crash(core, node, end);
        }
        if is_damaged {
            self.abandon(core, node)?;
        } else if is_excused {
            if policy != Restart::Never {
                let has_error = report.is_some() || last_words::is_error(&words);
                self.count_exit(around, node, status, has_error);
            }
            around.core.at(EFFECT, Task::Start(node));
        }
        Ok(())
    }

    /// Excuses an exit if `restart`, a procedure, a killed process or an error allows it. `words` is its reason from
    /// the log.
    fn excuse_exit(
        &self,
        around: &mut Around<'_, '_>,
        node: usize,
        (status, manner): (ExitStatus, Manner),
        words: &str,
    ) {
        let policy = around.core.system.nodes[node].restart;
        let now_ns = around.core.now_ns();
        let is_recent = |at_ns: u64| at_ns >= self.all[node].started_ns && now_ns - at_ns <= STOP_MAX.0;
        if policy == Restart::Always || policy == Restart::OnFailure && !status.success() {
            around.core.excuse(Cause::RestartPolicy, &[node]);
        } else if self.all[node].awaited.is_some() && around.faults.has_faulted() && !around.logs.has_panic(node) {
            around.core.excuse(Cause::Joining, &[node]);
        } else if around.faults.killed_ns(node).is_some_and(is_recent) && !around.logs.has_panic(node) {
            around.core.excuse(Cause::KilledProcess, &[node]);
        } else {
            self.excuse_error(around, node, manner, words);
        }
    }

    /// Counts an exit of a program with the key `restart`.
    fn count_exit(&mut self, around: &mut Around<'_, '_>, node: usize, status: ExitStatus, has_error: bool) {
        let may_be_job = status.success() && !has_error && self.may_be_job(node);
        let server = &mut self.all[node];
        let life = Nanos(around.core.now_ns() - server.started_ns);
        server.exits.note(life, may_be_job, around.faults.first_ns());
        if !status.success() {
            server.longest_life = server.longest_life.max(life);
            server.failures += 1;
        }
    }

    /// Counts the failures in a row that have this `site`. A failure counts only if no fault and no missing peer
    /// explains it.
    fn count_repetition(&mut self, core: &Core<'_>, node: usize, site: &str) {
        let are_peers_up = core.machines.members().into_iter().all(|peer| peer == node || self.is_up(peer));
        let (last_site, count) = &self.all[node].repeated;
        let count = match core.phase() == Phase::Healed && are_peers_up {
            true if last_site == site => count + 1,
            true => 1,
            false => 0,
        };
        self.all[node].repeated = (site.to_owned(), count);
    }

    /// A signal has ended a process of a node's program.
    pub fn died(&mut self, around: &mut Around<'_, '_>, node: usize, death: &Death) -> Result<(), Stop> {
        let Some((_, signal, may_be_of_error)) = CRASHES.into_iter().find(|(signal, ..)| *signal == death.signal)
        else {
            return Ok(());
        };
        let reason = around.logs.reason(around.core, node, LastWords::crash)?;
        let report = around.logs.crash_report(node, around.core.now_ns(), ExitStatus::from_raw(death.signal));
        let reason = around.logs.with_report(node, reason, report.as_ref());
        if may_be_of_error {
            let words = reason.clone().or_else(|| around.logs.last_reason(node));
            self.excuse_error(around, node, Manner::Crash, &words.unwrap_or_default());
        }
        let name = last_words::shown(&death.path.file_name().unwrap_or_default().to_string_lossy());
        let plain = name.replace(char::is_numeric, "");
        let kind = frozen::killed_by_signal(signal, plain.trim_end_matches(['.', '-']));
        let end = End::new(around.core, node, [&format!("`{name}` dies of {signal}"), &kind], reason.as_deref());
        let end = end.with_status(ExitStatus::from_raw(death.signal));
        let end = end.with_function(death.function.as_deref()).with_report(report.as_ref());
        let end = end.with_stack(&death.stack).with_missing(around.core, around.programs, node, reason.as_deref());
        match around.core.phase() {
            Phase::Start => self.keep_early_crash(around.core, node, end),
            _ => self.report(around.core, node, end),
        }
        Ok(())
    }
}

/// Ends the run if a program in an image has failed with words about a read-only directory. That is no bug of the
/// program.
pub fn refuse_read_only(core: &Core<'_>, programs: &Programs, node: usize, words: &str) -> Result<(), Stop> {
    if !programs.has_image(node) || !words.contains(READ_ONLY) {
        return Ok(());
    }
    let remedy = "large folders of an image are read-only; make a volume of the folder that it writes in";
    fail("read-only", format!("a program of `{}` fails with `{words}`; {remedy}", core.name(node)))
}

/// A status in words, because fingerprints have no numbers.
fn spelled(status: ExitStatus) -> String {
    const DIGITS: [&str; 10] = ["zero", "one", "two", "three", "four", "five", "six", "seven", "eight", "nine"];
    let (kind, number) = status.code().map_or(("signal", status.signal().unwrap_or(0)), |code| ("status", code));
    let digits: Vec<&str> = number.to_string().bytes().map(|digit| DIGITS[usize::from(digit - b'0')]).collect();
    format!("{kind} {}", digits.join("-"))
}
