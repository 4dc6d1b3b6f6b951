//! Checks that no process is in a crash loop, exiting repeatedly soon after it starts.
//!
//! The simulator's supervisor counts restarts and reports crash loops. The checker accepts a crash loop if a disk
//! fault, such as a full disk or a failing sync, would stop a correct store every time. It assumes such a fault if the
//! plan injected one, or if the last incarnation of the process hit an injected error.

use sorted_vector_map::SortedVectorMap;

use harness::verdict::{Class, cause};

use super::{
    super::{Check, CheckContext, CheckSpec, Judged, Store, Violation},
    file_of,
};
use crate::event::{Body, Event, Exit, NodeId, SimulatorEvent, Topic};

pub const NO_CRASH_LOOP: CheckSpec<Store> = CheckSpec {
    name: "no-crash-loop",
    family: "process",
    class: Class::Crash,
    property: "No process keeps ending soon after its start, unless its disk has a lasting fault.",
    source: "tikv#18003",
    topics: &[Topic::Process, Topic::Disk, Topic::Plan],
    make: || Box::new(NoCrashLoop::default()),
};

#[derive(Default)]
struct NoCrashLoop {
    faulty: Vec<NodeId>,
    /// The last incarnation of each process that met an injected error.
    last_error: SortedVectorMap<NodeId, u32>,
    /// The last incarnation of each process that ended, and how it ended.
    last_exit: SortedVectorMap<NodeId, (u32, Exit)>,
    starts: u64,
}

impl NoCrashLoop {
    fn has_fault(&self, node: NodeId) -> bool {
        let ended = self.last_exit.get(&node).map(|(incarnation, _)| incarnation);
        self.faulty.contains(&node) || ended.is_some() && ended == self.last_error.get(&node)
    }
}

impl Check<Store> for NoCrashLoop {
    fn on(&mut self, event: &Event, context: &CheckContext) -> Judged {
        let Body::Simulator(simulator_event) = &event.body else { return Ok(()) };
        match simulator_event {
            SimulatorEvent::ProcessStarted { .. } => self.starts += 1,
            SimulatorEvent::ProcessExited { cause } => {
                self.last_exit.insert(event.node, (event.incarnation, cause.clone()));
            }
            SimulatorEvent::DiskError { injected: true, .. } => {
                self.last_error.insert(event.node, event.incarnation);
            }
            SimulatorEvent::DiskFault { .. } => self.faulty.push(event.node),
            SimulatorEvent::Healed {} => self.faulty.clear(),
            SimulatorEvent::CrashLoop { restarts } if !self.has_fault(event.node) => {
                let last = self.last_exit.get(&event.node).map(|(_, exit)| exit);
                let (how, site) = last.map_or_else(Default::default, |exit| match exit {
                    Exit::Stopped => ("stopped".to_owned(), "stopped".to_owned()),
                    Exit::Killed => ("killed".to_owned(), "killed".to_owned()),
                    Exit::Exited(why) => (why.to_string(), cause(why.as_str())),
                    Exit::Panicked { message, location } => {
                        (format!("panicked at {location}: {message}"), file_of(location.as_str()))
                    }
                });
                let detail =
                    format!("{} ended {restarts} times in a row; the last cause: {how}", context.node_name(event.node));
                return Err(Violation::new("crash-loop", detail).at(&site));
            }
            _ => {}
        }
        Ok(())
    }

    fn reached(&self) -> u64 {
        self.starts
    }
}
