//! Runs a program after the end of a run, for example to check its events.
//!
//! The program runs on the simulated kernel, so that its result repeats. But it is no part of the run: all other
//! machines are paused for good, and the run keeps its trace and its time.

use std::process::ExitStatus;

use super::{Cluster, Event, Happened, HostId, Watched};
use crate::{MachineError, Program};

/// The name of the machine on which such programs run.
const MACHINE: &str = "client-epilogue";

/// Only the end of each output stream is kept, since a program may print in an endless loop.
const KEPT_BYTES: usize = 64 << 10;

/// The output and the exit status of a program that ran after all others.
#[derive(Default)]
pub struct Epilogue {
    /// `None` if the program exceeded its time.
    pub status: Option<ExitStatus>,
    /// The end of its standard output.
    pub stdout: String,
    /// The end of its standard error.
    pub stderr: String,
}

impl Cluster {
    /// Runs `program` alone, on a machine of its own, for at most `timeout_ns`. The run cannot continue afterwards.
    pub fn run_epilogue(&mut self, program: &Program, timeout_ns: u64) -> Result<Epilogue, MachineError> {
        self.drain_record();
        let trace = self.memory.kernel().trace;
        let now_ns = self.now_ns();
        let events = std::mem::take(&mut self.events);
        let deaths = std::mem::take(&mut self.deaths);

        // A busy loop must not make the run start again with other timing.
        self.may_restart = false;
        self.watch(Watched::default(), 0);
        let result = self.run_alone(program, now_ns.saturating_add(timeout_ns));

        self.memory.kernel().trace = trace;
        self.memory.kernel().schedule.now_ns = now_ns;
        self.events = events;
        self.deaths = deaths;
        result
    }

    fn run_alone(&mut self, program: &Program, until_ns: u64) -> Result<Epilogue, MachineError> {
        if self.hosts.last().is_none_or(|host| host.name != MACHINE) {
            for host in 0..self.hosts.len() as HostId {
                self.pause(host, true);
            }
            self.host(MACHINE)?;
        }
        let host = self.hosts.len() as HostId - 1;
        let id = self.start(host, program)?;

        let mut epilogue = Epilogue::default();
        while epilogue.status.is_none() && self.now_ns() < until_ns {
            self.discard_other_results();
            self.go_on(until_ns)?;
            for Event { what, .. } in self.take_events().into_iter().filter(|event| event.program == id) {
                match what {
                    Happened::Printed(text) => keep_end(&mut epilogue.stdout, &text),
                    Happened::Complained(text) => keep_end(&mut epilogue.stderr, &text),
                    Happened::Ended(status) => epilogue.status = Some(status),
                    Happened::Missed(_) => {}
                }
            }
        }
        self.kill(host);
        Ok(epilogue)
    }

    /// Drops everything besides events that would make [`Cluster::go_on`] return at once.
    fn discard_other_results(&mut self) {
        self.deaths.clear();
        self.take_notes();
        self.take_entry();
        self.take_file_changes();
        self.take_messages();
        self.take_call_attempts();
    }
}

fn keep_end(output: &mut String, text: &str) {
    output.push_str(text);
    if output.len() > 2 * KEPT_BYTES {
        output.drain(..output.floor_char_boundary(output.len() - KEPT_BYTES));
    }
}
