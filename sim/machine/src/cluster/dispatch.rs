//! Reads the shim's *record*, and passes each entry to the part of the cluster that it concerns.
//!
//! The record is a log in shared memory, to which the shim appends the programs' file operations, output and notes. A
//! note is either text that a program wrote to [`NOTES`](super::NOTES), or a report from the shim itself, which has a
//! prefix that identifies its kind.

use super::{CallAttempt, Cluster, Death, Delay, Event, Execution, Happened, HostId, Message};
use crate::{
    disk::Timed,
    kernel::{
        failable::{FAILED_SYNC_NOTE_PREFIX, FAILED_WRITE_NOTE},
        fault::Effect,
        record::{DIED, FAILED},
    },
    record::{self, Operation},
};

/// The shim's report that a process is dying of a signal, parsed from its log.
struct DeathNote<'a> {
    signal: i32,
    /// The executable that the process was running.
    path: &'a str,
    /// The function in which it crashed, if its name is known.
    function: Option<&'a str>,
}

impl<'a> DeathNote<'a> {
    /// Parses a note from the shim's log. Returns `None` unless it reports a process's death.
    fn parse(note: &'a str) -> Option<Self> {
        let (signal, rest) = note.strip_prefix(DIED)?.split_once(' ')?;
        let (path, function) = rest.split_once('\0').unwrap_or((rest, ""));
        Some(Self { signal: signal.parse().ok()?, path, function: Some(function).filter(|name| !name.is_empty()) })
    }
}

impl Cluster {
    /// Empties the log in which the shim records what programs did. Output becomes events, and file operations are
    /// stored for the disk model. Text entries, the *notes*, go to [`Cluster::dispatch_note`].
    pub(super) fn drain_record(&mut self) {
        let entries = record::read_with_raw_output(self.memory.record());
        self.memory.kernel().recorded = 0;
        for (entry, output) in entries {
            let process = entry.process;
            let at_ns = entry.now_ns;
            let host = self.memory.kernel().schedule.processes[process as usize].host;
            match entry.operation {
                Operation::Output { descriptor, .. } => {
                    if let Some(program) = self.owning_program(process) {
                        let text = self.decoder.decode(program, descriptor, &output);
                        self.report_output(at_ns, program, descriptor, text);
                    }
                }
                Operation::Missing(call) => {
                    if let Some(program) = self.owning_program(process) {
                        self.events.push(Event { at_ns, program, what: Happened::Missed(call) });
                    }
                }
                Operation::Note(note) => self.dispatch_note(host, process, at_ns, &note),
                operation => self.dispatch_file_operation(host, process, at_ns, operation),
            }
        }
        self.report_caught_crashes();
    }

    /// Turns the crashes that signal handlers have hidden into deaths.
    pub(super) fn report_caught_crashes(&mut self) {
        for crash in self.memory.take_caught_crashes() {
            if let Some(program) = self.owning_program(crash.process) {
                let (signal, path, function, stack) = (crash.signal, crash.path, crash.function, crash.stack);
                let (caught_ns, is_interrupted) = (Some(crash.at_ns), crash.is_interrupted);
                self.deaths.push(Death { program, signal, path, function, stack, caught_ns, is_interrupted });
            }
        }
    }

    /// Passes a text entry of the shim's log, which came from the process in slot `process`, to its handler. It may
    /// report a thread delay, a network message, a system call that can be made to fail, a fork, or death by a signal.
    /// Anything else is text that the program wrote to [`NOTES`](super::NOTES).
    fn dispatch_note(&mut self, host: HostId, process: u32, at_ns: u64, note: &str) {
        if let Some(delay) = Delay::from_note(note, host, at_ns) {
            self.delays.push(delay);
            return;
        }
        if let Some(message) = Message::from_note(note, host) {
            self.watch_reports.messages.push(message);
            return;
        }
        if let Some(execution) = Execution::from_note(note) {
            self.executions.push(execution);
            return;
        }
        if let Some(inode) = note.strip_prefix(FAILED_SYNC_NOTE_PREFIX).and_then(|number| number.parse().ok()) {
            // This leaves `disk_error_ns` alone, because a disk fault excuses more crashes than a failed call does.
            self.store_disk_operation(host, at_ns, Operation::Fault { inode, effect: Effect::SyncFails });
            return;
        }
        if note == FAILED_WRITE_NOTE {
            // The program sees the error only now, so its time to react starts here.
            self.hosts[host as usize].failed_call_ns = Some(at_ns);
            return;
        }
        if self.handle_fork_note(process, note, at_ns) {
            return;
        }

        let Some(program) = self.owning_program(process) else { return };
        if CallAttempt::matches_note(note) {
            if let Some(attempt) = CallAttempt::from_note(note, program, &self.hosts[host as usize].file_names) {
                self.watch_reports.call_attempts.push(attempt);
            }
        } else if note == FAILED {
            self.failed_exits.push((program, at_ns));
        } else if let Some(DeathNote { signal, path, function }) = DeathNote::parse(note) {
            let function = function.map(str::to_owned);
            let stack = self.memory.take_stack(process);
            self.deaths.push(Death {
                program,
                signal,
                path: path.into(),
                function,
                stack,
                caught_ns: None,
                is_interrupted: false,
            });
        } else {
            self.notes.append(program, process, note);
        }
    }

    /// Handles a file operation of the process in slot `process`: reports it if the caller is watching for it, updates
    /// the machine's file names and costs, and stores it for the disk model.
    fn dispatch_file_operation(&mut self, host: HostId, process: u32, at_ns: u64, operation: Operation) {
        // Removals, watch reports and payloads need the file names from before the operation.
        self.record_removal(host, process, at_ns, &operation);
        let machine = &mut self.hosts[host as usize];
        self.watch_reports.add_file_operation(host, &machine.file_names, &operation);
        if let Some(payloads) = &mut self.wire.payloads {
            payloads.add_write(at_ns, host, &operation, |inode| machine.file_names.inode_path(inode));
        }
        machine.file_names.apply(&operation);

        let costs = &mut self.memory.kernel().costs[host as usize];
        let written_before = costs.written_bytes;
        costs.add(&operation);
        machine.operation_bytes += costs.written_bytes - written_before + size_of::<Timed>() as u64;
        if operation.is_disk_error() {
            machine.disk_error_ns = Some(at_ns);
            if let Operation::Fault { inode, effect } = operation
                && self.wire.payloads.is_some()
            {
                machine.disk_errors.push((at_ns, effect, machine.file_names.inode_path(inode)));
            }
        }
        self.store_disk_operation(host, at_ns, operation);
    }
}
