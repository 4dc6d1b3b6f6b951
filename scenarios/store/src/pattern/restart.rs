//! Trigger patterns that involve crashes and restarts.

use node::{
    fact::Fact,
    pd::fact as placement,
    raftlog::fact as raftlog,
    store::fact::{lifecycle, recovery},
};
use sorted_vector_map::{SortedVectorMap, SortedVectorSet};

use super::EventPattern;
use crate::{
    Store,
    event::{Body, Event, NodeId, SimulatorEvent},
};

/// The raft log segments that each process has deleted since the last sync of their directory, and
/// how many it had deleted before.
#[derive(Default)]
pub(super) struct PowerLossWhileSegmentsGo(SortedVectorMap<NodeId, (u64, u64)>);

impl EventPattern<Store> for PowerLossWhileSegmentsGo {
    fn on(&mut self, event: &Event) -> bool {
        match &event.body {
            Body::Node(Fact::RaftLog(raftlog::Fact::Removing { .. })) => {
                self.0.entry(event.node).or_default().1 += 1;
            }
            Body::Simulator(SimulatorEvent::DirSynced { path }) if path.as_str().starts_with("raft") => {
                if let Some((durable, pending)) = self.0.get_mut(&event.node) {
                    *durable += std::mem::take(pending);
                }
            }
            Body::Simulator(SimulatorEvent::DiskCrashed { .. }) => {
                return self.0.remove(&event.node).is_some_and(|(durable, pending)| durable > 0 && pending > 0);
            }
            Body::Simulator(SimulatorEvent::ProcessStarted { .. }) => {
                self.0.remove(&event.node);
            }
            _ => {}
        }
        false
    }
}

/// Stores that have created an empty region and not reported it yet.
#[derive(Default)]
pub(super) struct PowerLossBeforeReport(SortedVectorSet<NodeId>);

impl EventPattern<Store> for PowerLossBeforeReport {
    fn on(&mut self, event: &Event) -> bool {
        match &event.body {
            Body::Node(Fact::Recovery(recovery::Fact::EmptyRegionCreated { .. })) => {
                self.0.insert(event.node);
            }
            Body::Node(Fact::Recovery(recovery::Fact::Reported { .. })) => {
                self.0.remove(&event.node);
            }
            Body::Simulator(SimulatorEvent::DiskCrashed { .. }) => return self.0.remove(&event.node),
            _ => {}
        }
        false
    }
}

/// Stores that have opened their engine and not registered yet, and stores that have ended like
/// that.
#[derive(Default)]
pub(super) struct RefusedAfterUnregisteredStart {
    starting: SortedVectorSet<NodeId>,
    unregistered: SortedVectorSet<NodeId>,
}

impl EventPattern<Store> for RefusedAfterUnregisteredStart {
    fn on(&mut self, event: &Event) -> bool {
        match &event.body {
            Body::Node(Fact::Store(lifecycle::Fact::Identified { .. })) => {
                self.starting.insert(event.node);
            }
            Body::Node(Fact::Store(lifecycle::Fact::Started { .. })) => {
                self.starting.remove(&event.node);
                self.unregistered.remove(&event.node);
            }
            Body::Simulator(SimulatorEvent::ProcessExited { .. }) if self.starting.remove(&event.node) => {
                self.unregistered.insert(event.node);
            }
            Body::Node(Fact::Store(lifecycle::Fact::ReleaseRefused { .. })) => {
                return self.unregistered.contains(&event.node);
            }
            _ => {}
        }
        false
    }
}

/// The actions of a process since a sync of one of its logs failed.
#[derive(Clone, Copy, PartialEq, Eq)]
enum SinceFailure {
    /// It is still the same incarnation.
    Nothing,
    /// The process has started again and read the log.
    Started,
}

/// Processes with a log whose sync has failed, and whose machine has not lost power since.
#[derive(Default)]
struct FailedSyncs(SortedVectorMap<NodeId, SinceFailure>);

impl FailedSyncs {
    /// Returns what the process had done if it now starts or loses power.
    fn on(&mut self, event: &Event) -> Option<SinceFailure> {
        match &event.body {
            Body::Simulator(SimulatorEvent::DiskError { op, path, .. })
                if op.as_str() == "sync" && path.as_str().ends_with(".log") =>
            {
                self.0.insert(event.node, SinceFailure::Nothing);
                None
            }
            Body::Simulator(SimulatorEvent::ProcessStarted { .. }) => {
                let since = self.0.get_mut(&event.node)?;
                Some(std::mem::replace(since, SinceFailure::Started))
            }
            Body::Simulator(SimulatorEvent::DiskCrashed { .. }) => self.0.remove(&event.node),
            _ => None,
        }
    }
}

#[derive(Default)]
pub(super) struct StartAfterFailedSync(FailedSyncs);

impl EventPattern<Store> for StartAfterFailedSync {
    fn on(&mut self, event: &Event) -> bool {
        let since = self.0.on(event);
        since == Some(SinceFailure::Nothing)
            && matches!(event.body, Body::Simulator(SimulatorEvent::ProcessStarted { .. }))
    }
}

#[derive(Default)]
pub(super) struct PowerLossAfterFailedSync(FailedSyncs);

impl EventPattern<Store> for PowerLossAfterFailedSync {
    fn on(&mut self, event: &Event) -> bool {
        let since = self.0.on(event);
        since == Some(SinceFailure::Started)
            && matches!(event.body, Body::Simulator(SimulatorEvent::DiskCrashed { .. }))
    }
}

/// The newest safe point that the placement driver has reported.
#[derive(Default)]
pub(super) struct UnreportedSafePoint(u64);

impl EventPattern<Store> for UnreportedSafePoint {
    fn on(&mut self, event: &Event) -> bool {
        match &event.body {
            Body::Node(Fact::Placement(placement::Fact::SafePointRaised { timestamp })) => {
                self.0 = *timestamp;
                false
            }
            Body::Node(Fact::Placement(placement::Fact::SafePointRecovered { timestamp })) => {
                std::mem::replace(&mut self.0, *timestamp) < *timestamp
            }
            _ => false,
        }
    }
}

/// Stores that have started as restored ones, and not as normal ones since.
#[derive(Default)]
pub(super) struct RestartWhileRestoring(SortedVectorSet<NodeId>);

impl EventPattern<Store> for RestartWhileRestoring {
    fn on(&mut self, event: &Event) -> bool {
        match &event.body {
            Body::Simulator(SimulatorEvent::ProcessStarted { .. }) => self.0.remove(&event.node),
            Body::Node(Fact::Store(lifecycle::Fact::Restoring { .. })) => {
                self.0.insert(event.node);
                false
            }
            _ => false,
        }
    }
}

/// The last store that a step has asked to stop, with the times of the step and of the store's end.
#[derive(Default)]
pub(super) struct StopOutlastsSteps {
    asked: Option<(NodeId, u64)>,
    ended: Option<(u64, u64)>,
}

/// The run looks this often whether a step is left.
const LOOK_NS: u64 = 100_000_000;

impl EventPattern<Store> for StopOutlastsSteps {
    fn on(&mut self, event: &Event) -> bool {
        match &event.body {
            Body::Simulator(SimulatorEvent::FaultInjected { kind }) => {
                self.asked = (kind.as_str() == "stop").then_some((event.node, event.time_ns));
                self.ended = None;
            }
            Body::Simulator(SimulatorEvent::ProcessExited { .. }) => {
                let asked = self.asked.filter(|(node, _)| *node == event.node);
                self.ended = asked.map(|(_, asked_ns)| (asked_ns, event.time_ns)).or(self.ended);
            }
            Body::Simulator(SimulatorEvent::Healed {}) => {
                // This is the last look. At the one before, the store was still stopping.
                let before_ns = event.time_ns.saturating_sub(LOOK_NS);
                let outlasts = |(asked_ns, ended_ns)| asked_ns <= before_ns && before_ns < ended_ns;
                return self.ended.is_some_and(outlasts);
            }
            _ => {}
        }
        false
    }
}
