//! Tracks the faults that currently affect each process, and when the effects of past faults wear off.

use node::{fact::Fact, store::fact::lifecycle};
use sorted_vector_map::SortedVectorMap;

use crate::{
    event::{Body, Event, NodeId, SimulatorEvent},
    plan::{Action, Cluster, DiskFault, FilterAction, General, Nanos, Plan, STALL, Sides, knobs},
};

/// The longest pause between two attempts to connect, and the time for the attempt.
///
/// Whenever a fault changes, stores get this grace period, plus the longest delay in the plan, to reconnect.
const RECONNECT: Nanos = Nanos::secs(6);

/// The time in which a store gives up a connection or a snapshot's transfer on which nothing passes.
const SILENCE: Nanos = Nanos::secs(13);

/// A clock with more drift is a fault. The deadlines have room for less.
const DRIFT_PPM_MAX: u64 = 100_000;

/// The election timeouts after which a store with a hung disk gives up its leaders.
const HANG_TIMEOUTS: u64 = 6;

/// The condition of a process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Condition {
    /// It runs, and no fault concerns it.
    Healthy,
    /// It takes no part: it is down, paused or cut off, or its disk hangs. The others have to do without it.
    Gone,
    /// It works in part, so it can hold up the others for as long as the fault lasts.
    Unsteady,
}

#[derive(Default)]
pub struct Health {
    all: SortedVectorMap<NodeId, Faults>,
    /// The longest delay of the plan. A call or a frame that has got it still waits after its fault has ended.
    lingering_ns: u64,
    hang_ns: u64,
    /// When the last forgotten connection breaks.
    silent_until_ns: u64,
    healed_ns: Option<u64>,
    /// Whether each partition of the plan cuts both directions and puts every store on a side.
    has_clean_partitions: bool,
}

/// The faults of one process.
#[derive(Clone, Copy, Default)]
struct Faults {
    is_up: bool,
    is_paused: bool,
    has_drift: bool,
    is_restoring: bool,
    /// A failpoint counts until all faults end.
    has_failpoint: bool,
    of_work: u32,
    of_links: u32,
    hangs: u32,
    cuts: u32,
    /// When the last change has no effect any more: within the process, and between it and others.
    inside_from_ns: u64,
    outside_from_ns: u64,
}

impl Health {
    pub(super) fn of(plan: &Plan) -> Self {
        let actions = || plan.steps.iter().map(|step| &step.action);
        let cluster = &plan.setup.cluster;
        let is_clean = |action: &Action| match action {
            Action::General(General::Partition { sides: Sides(sides), symmetric, .. }) => {
                let has_side = |store| sides.iter().flatten().any(|end| end.as_str() == Cluster::store(store).as_str());
                *symmetric && (1..=cluster.stores + cluster.spare).all(has_side)
            }
            _ => true,
        };
        Self {
            lingering_ns: actions().map(delay_ns).max().unwrap_or(0),
            hang_ns: HANG_TIMEOUTS * knobs::election_timeout(&plan.knobs).0,
            has_clean_partitions: actions().all(is_clean),
            ..Self::default()
        }
    }

    /// When all faults have really ended. Delayed calls and forgotten connections outlast the event `Healed`, so this
    /// may be in the future. `None` before that event.
    pub fn healed_ns(&self) -> Option<u64> {
        self.healed_ns
    }

    pub fn condition(&self, node: NodeId) -> Condition {
        match self.faults(node) {
            Faults { is_up: false, .. } | Faults { is_paused: true, .. } | Faults { cuts: 1.., .. } => Condition::Gone,
            faults if faults.is_slowed() || faults.of_links > 0 || faults.is_restoring => Condition::Unsteady,
            Faults { hangs: 1.., .. } => Condition::Gone,
            _ => Condition::Healthy,
        }
    }

    pub fn disk_hangs(&self, node: NodeId) -> bool {
        self.faults(node).hangs > 0
    }

    /// The time from which the tasks and the disk of a process work freely. `None` if they do not.
    pub fn works_from_ns(&self, node: NodeId) -> Option<u64> {
        let faults = self.faults(node);
        (faults.is_up && !faults.is_paused && !faults.is_slowed() && faults.hangs == 0).then_some(faults.inside_from_ns)
    }

    /// The time from which other processes have got used to the condition of this one.
    pub fn is_known_from_ns(&self, node: NodeId) -> u64 {
        self.faults(node).outside_from_ns
    }

    fn faults(&self, node: NodeId) -> Faults {
        self.all.get(&node).copied().unwrap_or_default()
    }

    #[inline]
    pub(super) fn on(&mut self, event: &Event) {
        match &event.body {
            Body::Simulator(change) => self.simulator(event.node, change, event.time_ns),
            Body::Node(Fact::Store(lifecycle::Fact::Restoring { .. })) => {
                self.all.entry(event.node).or_default().is_restoring = true;
            }
            Body::Node(Fact::Store(lifecycle::Fact::Started { .. })) => self.change(event.node, event.time_ns, |_| {}),
            _ => {}
        }
    }

    fn simulator(&mut self, node: NodeId, event: &SimulatorEvent, now_ns: u64) {
        match event {
            SimulatorEvent::ProcessStarted { .. } | SimulatorEvent::ProcessExited { .. } => {
                let is_up = matches!(event, SimulatorEvent::ProcessStarted { .. });
                self.change(node, now_ns, |it| (it.is_up, it.is_paused, it.is_restoring) = (is_up, false, false));
            }
            SimulatorEvent::Paused {} => self.change(node, now_ns, |faults| faults.is_paused = true),
            SimulatorEvent::Resumed {} => self.change(node, now_ns, |faults| faults.is_paused = false),
            SimulatorEvent::ClockChanged { rate_ppm, .. } => {
                self.change(node, now_ns, |faults| faults.has_drift = rate_ppm.unsigned_abs() > DRIFT_PPM_MAX);
            }
            SimulatorEvent::FaultInjected { kind } => self.fault(node, kind.as_str(), now_ns),
            SimulatorEvent::Healed {} => {
                self.healed_ns = Some(self.silent_until_ns.max(now_ns + self.lingering_ns));
                let held: Vec<_> = self.all.iter().filter(|(_, it)| it.has_failpoint).map(|(node, _)| *node).collect();
                held.into_iter().for_each(|node| self.change(node, now_ns, |faults| faults.has_failpoint = false));
            }
            _ => {}
        }
    }

    fn fault(&mut self, node: NodeId, report: &str, now_ns: u64) {
        if report == "settle" {
            return;
        }
        let (change, kind) = report.split_once(": ").unwrap_or(("", report));
        if kind == "forget" {
            self.silent_until_ns = now_ns + SILENCE.0;
        }
        let (is_clean, hang_ns) = (self.has_clean_partitions, self.hang_ns);
        self.change(node, now_ns, |faults| {
            let count = match kind {
                "failpoint" => return faults.has_failpoint = true,
                "forget" => {
                    return faults.outside_from_ns = faults.outside_from_ns.max(now_ns + SILENCE.0 + RECONNECT.0);
                }
                "pause" | "unreadable-stats" => return,
                "disk-fault" | "damage-file" | "hold-task" => &mut faults.of_work,
                "hang-disk" => {
                    faults.outside_from_ns = faults.outside_from_ns.max(now_ns + hang_ns + RECONNECT.0);
                    &mut faults.hangs
                }
                "isolate" => &mut faults.cuts,
                "partition" if is_clean => &mut faults.cuts,
                _ => &mut faults.of_links,
            };
            *count = (*count + u32::from(change == "lasts")).saturating_sub(u32::from(change == "ended"));
        });
    }

    fn change(&mut self, node: NodeId, now_ns: u64, change: impl FnOnce(&mut Faults)) {
        let faults = self.all.entry(node).or_default();
        change(faults);
        faults.inside_from_ns = now_ns + self.lingering_ns;
        faults.outside_from_ns = faults.outside_from_ns.max(faults.inside_from_ns + RECONNECT.0);
    }
}

impl Faults {
    fn is_slowed(&self) -> bool {
        self.has_drift || self.has_failpoint || self.of_work > 0
    }
}

/// The delay that a step gives each call or frame.
fn delay_ns(action: &Action) -> u64 {
    match action {
        Action::General(General::SlowLink { delay, .. }) => delay.0,
        Action::General(General::DiskFault { kind: DiskFault::Stall, delay, .. }) => delay.unwrap_or(Nanos::secs(1)).0,
        Action::Filter { action: FilterAction::Delay, delay, .. } => delay.unwrap_or(STALL).0,
        Action::General(General::Failpoint { action, .. }) => {
            action.as_str().split('(').skip(1).map(argument_ns).max().unwrap_or(0)
        }
        _ => 0,
    }
}

/// The time at the beginning of a failpoint's argument, rounded up. A number without a unit counts milliseconds.
fn argument_ns(argument: &str) -> u64 {
    let text = argument.split(')').next().unwrap_or_default().trim();
    let (number, unit) = text.split_at(text.find(|letter: char| letter.is_alphabetic()).unwrap_or(text.len()));
    let unit_ns = match unit {
        "s" => 1e9,
        "m" | "min" => 60e9,
        _ => 1e6,
    };
    (number.trim().parse::<f64>().unwrap_or(0.0) * unit_ns) as u64
}
