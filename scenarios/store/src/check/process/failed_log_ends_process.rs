//! Checks that a process exits after a write or sync of a raft log, a write-ahead log or a manifest fails.
//!
//! The failure leaves a hole in the log, and recovery stops at that hole. A later sync succeeds, but does not fill it.

use harness::{event::Text, verdict::Class};
use sorted_vector_map::SortedVectorMap;

use super::super::{Check, CheckContext, CheckSpec, Judged, Store, Violation};
use crate::event::{Body, Event, NodeId, SimulatorEvent, Topic};

pub const FAILED_LOG_ENDS_PROCESS: CheckSpec<Store> = CheckSpec {
    name: "failed-log-ends-process",
    family: "process",
    class: Class::Safety,
    property: "After a failed write or sync of a log, a process does not use that log again, and ends.",
    source: "Rebello et al., ATC 2020",
    topics: &[Topic::Disk, Topic::DiskSynced, Topic::Process, Topic::Plan],
    make: || Box::new(FailedLogEndsProcess::default()),
};

#[derive(Default)]
struct FailedLogEndsProcess {
    /// The first log that has failed in each running process, with the number of the event.
    failed: SortedVectorMap<NodeId, (Text, u64)>,
    judged: u64,
}

impl Check<Store> for FailedLogEndsProcess {
    fn on(&mut self, event: &Event, context: &CheckContext) -> Judged {
        let Body::Simulator(change) = &event.body else { return Ok(()) };
        let (rule, action, failed) = match change {
            SimulatorEvent::DiskError { op, path, .. } if matches!(op.as_str(), "write" | "sync") => {
                if path.as_str().ends_with(".log") || path.as_str().contains("MANIFEST-") {
                    self.judged += 1;
                    self.failed.entry(event.node).or_insert((path.clone(), event.seq));
                }
                return Ok(());
            }
            SimulatorEvent::ProcessExited { .. } => {
                self.failed.remove(&event.node);
                return Ok(());
            }
            SimulatorEvent::FileSynced { path, .. } => {
                let failed = self.failed.get_key_value(&event.node).filter(|(_, (failed, _))| failed == path);
                ("log-used-again", "syncs the file again", failed)
            }
            SimulatorEvent::AtRest {} => ("process-goes-on", "still runs", self.failed.first_key_value()),
            _ => return Ok(()),
        };
        let Some((node, (path, seq))) = failed else { return Ok(()) };
        let detail = format!("{} could not write {path}, but {action}", context.node_name(*node));
        Err(Violation::new(rule, detail).against(*seq, "the disk failed here"))
    }

    fn reached(&self) -> u64 {
        self.judged
    }
}
