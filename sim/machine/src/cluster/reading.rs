//! Reads the record of the shim, and gives each entry to the part of the cluster that it concerns.

use super::{Attempt, Cluster, Death, Delay, Event, Happened, Message, ProgramId};
use crate::{
    disk::Timed,
    kernel::record::DIED,
    record::{self, Operation},
};

impl Cluster {
    /// Sorts the record: output belongs to programs, and operations to disks.
    pub(super) fn read_record(&mut self) {
        let entries = record::read_with_output(self.memory.record());
        self.memory.kernel().recorded = 0;
        for (entry, output) in entries {
            let schedule = &self.memory.kernel().schedule;
            let host = schedule.processes[entry.process as usize].host;
            match entry.operation {
                Operation::Output { descriptor, .. } => {
                    if let Some(program) = self.owner(entry.process) {
                        let text = self.decoder.decode(program, descriptor, &output);
                        self.print(entry.now_ns, program, descriptor, text);
                    }
                }
                Operation::Missing(call) => {
                    if let Some(program) = self.owner(entry.process) {
                        self.events.push(Event { at_ns: entry.now_ns, program, what: Happened::Missed(call) });
                    }
                }
                Operation::Note(note) if let Some(delay) = Delay::of_note(&note, host, entry.now_ns) => {
                    self.delays.push(delay)
                }
                Operation::Note(note) if let Some(message) = Message::of_note(&note, host) => {
                    self.reported.messages.push(message)
                }
                Operation::Note(note) if Attempt::is_note(&note) => {
                    let attempt = self.owner(entry.process).and_then(|program| Attempt::of_note(&note, program));
                    self.reported.attempts.extend(attempt);
                }
                Operation::Note(note) if self.follow_fork(entry.process, &note, entry.now_ns).is_some() => {}
                Operation::Note(note) => {
                    if let Some((signal, path)) = note.strip_prefix(DIED).and_then(|rest| rest.split_once(' '))
                        && let (Ok(signal), Some(program)) = (signal.parse(), self.owner(entry.process))
                    {
                        let (path, function) = path.split_once('\0').unwrap_or((path, ""));
                        let function = Some(function.to_owned()).filter(|name| !name.is_empty());
                        let stack = self.memory.take_stack(entry.process);
                        self.deaths.push(Death { program, signal, path: path.into(), function, stack });
                    } else if let Some(program) = self.owner(entry.process) {
                        self.notes.add(program, entry.process, &note);
                    }
                }
                operation => {
                    self.note_removal(host, entry.process, entry.now_ns, &operation);
                    let names = &mut self.hosts[host as usize].names;
                    self.reported.follow(host, names, &operation);
                    if let Some(payloads) = &mut self.wire.payloads {
                        payloads.add_write(entry.now_ns, host, &operation, |inode| names.path(inode));
                    }
                    names.follow(&operation);
                    let (id, costs, host) =
                        (host, &mut self.memory.kernel().costs[host as usize], &mut self.hosts[host as usize]);
                    let before = costs.written_bytes;
                    costs.add(&operation);
                    host.kept_bytes += costs.written_bytes - before + size_of::<Timed>() as u64;
                    if operation.is_disk_error() {
                        host.disk_error_ns = Some(entry.now_ns);
                    }
                    self.keep_operation(id, (entry.now_ns, operation));
                }
            }
        }
    }

    pub(super) fn print(&mut self, at_ns: u64, program: ProgramId, descriptor: u64, text: String) {
        if !text.is_empty() {
            let what = if descriptor == 2 { Happened::Complained(text) } else { Happened::Printed(text) };
            self.events.push(Event { at_ns, program, what });
        }
    }
}
