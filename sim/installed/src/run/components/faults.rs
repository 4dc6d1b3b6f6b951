//! Tracks the faults that the plan's steps have injected, and keeps the cluster in line with those that are active.
//!
//! Some faults, such as a kill, are over at once. Others, such as a partition, stay active until their time is up or a
//! step heals them. Several of these can affect the same link, so the state of all links is recomputed whenever one
//! begins or ends.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Range,
};

use harness::{
    event::SimulatorEvent,
    plan::{Nanos, Ratio, Size},
};
use machine::cluster::HostId;

use super::throttle::{self, Throttle};
use crate::{
    run::state::{Phase, RunState, Task},
    spec::knobs,
};

/// A thread that a `hold` step suspends for at least this long can trip a watchdog in its program. The watchdog may
/// also fire up to this long after the thread resumes.
pub const WATCHDOG_THRESHOLD: Nanos = Nanos::secs(1);

/// The faults that are active in a run, and a record of those that it has injected so far.
#[derive(Default)]
pub struct Faults {
    /// The faults that are currently active, keyed by the position of the step that injected them.
    active: BTreeMap<usize, ActiveFault>,
    /// The thread suspensions that are over, keyed by the position of their `hold` step.
    past_holds: BTreeMap<usize, Hold>,
    /// Slows all links down while programs send messages in a tight loop.
    throttle: Throttle,
    /// The positions of the `disk-fault` steps since all faults last ended.
    disk_fault_steps: Vec<usize>,
    /// The simulated time until which no step may inject a fault.
    suspended_until_ns: u64,
    /// Whether any step of the plan has begun.
    any_step_began: bool,
    /// For each node on which a step killed a single process, the last time that it did.
    process_killed_ns: BTreeMap<usize, u64>,
    /// The kinds of faults that have taken effect, such as `kill`.
    injected_kinds: BTreeSet<&'static str>,
    /// The simulated time at which the first fault took effect.
    first_fault_ns: Option<u64>,
    /// The number of faults that have taken effect.
    injected_count: u64,
    /// The number of bytes that the nodes had received from clients when the first fault took effect.
    client_bytes_at_first_fault: u64,
    /// Whether the user's own test or client did any work after the first fault.
    test_worked_after_fault: bool,
}

/// A fault that stays in effect for some time, such as a partition, as opposed to one that is over at once.
pub enum ActiveFault {
    /// All programs on this node are frozen.
    Pause(usize),
    /// These links carry no traffic. Each is a pair of the sending and the receiving machine.
    Cuts(Vec<(usize, usize)>),
    /// The link from the first machine to the second is slow or lossy.
    SlowLink(usize, usize, LinkQuality),
    /// A node's disk is full. The fields are the node, and the cluster's number for this disk fault.
    DiskFull(usize, usize),
    /// A node's disk does not respond. The fields are the node, and the time at which the stall ends by itself.
    DiskStall(usize, u64),
    /// One thread is suspended while the others keep running.
    Hold(Hold),
    /// The server on this node starts with the step's failpoint.
    Failpoint(usize),
}

/// The period for which a `hold` step suspends one thread of a node's server.
#[derive(Clone, Copy)]
pub struct Hold {
    node: usize,
    /// The node's start count when the hold began. It differs from the current one once the server has restarted.
    start_count: u32,
    began_ns: u64,
    until_ns: u64,
    /// The number of system calls on the node when the hold began.
    calls_before: u64,
    /// Whether the hold is over, and no other thread on the node ran during it.
    was_alone: bool,
}

impl Hold {
    /// Describes a thread suspension on `node` that begins now.
    pub fn new(run: &mut RunState<'_>, node: usize, lasting_ns: u64) -> Self {
        let began_ns = run.now_ns();
        let start_count = run.start_count(node);
        let calls_before = run.cluster.call_count(node as HostId);
        Self { node, start_count, began_ns, until_ns: began_ns + lasting_ns, calls_before, was_alone: false }
    }
}

/// How much a `slow-link` step degrades a network link.
#[derive(Clone, Copy, Debug)]
pub struct LinkQuality {
    /// The latency that is added to the link.
    pub delay: Nanos,
    /// The share of packets that are lost.
    pub loss: Ratio,
    /// The bandwidth in bytes per second, if it is limited.
    pub rate: Option<Size>,
}

/// The record of injected faults.
impl Faults {
    /// Notes that a step of the plan begins. Returns true if it is the first step of this run, so that the caller can
    /// notify the workloads.
    pub fn note_step(&mut self) -> bool {
        let is_first = !self.any_step_began;
        self.any_step_began = true;
        is_first
    }

    /// Counts a fault of this `kind`, such as `kill`, that has just taken effect.
    pub fn note_fault(&mut self, run: &mut RunState<'_>, kind: &'static str) {
        self.first_fault_ns.get_or_insert(run.now_ns());
        if !self.any_injected() {
            self.client_bytes_at_first_fault = bytes_from_clients(run);
        }
        self.injected_kinds.insert(kind);
        self.injected_count += 1;
        run.recorder.fault(kind);
    }

    /// Notes that a step killed one process of a node's server, so that the run tolerates it if the whole server exits
    /// soon afterwards.
    pub fn note_killed_process(&mut self, node: usize, now_ns: u64) {
        self.process_killed_ns.insert(node, now_ns);
    }

    /// Returns the last time at which a step killed a single process of the node's server.
    pub fn process_killed_ns(&self, node: usize) -> Option<u64> {
        self.process_killed_ns.get(&node).copied()
    }

    /// Notes whether the user's own test or client is still doing work. That counts only once a fault has taken effect,
    /// and shows that the test did not finish before the faults began.
    pub fn note_test_activity(&mut self, is_working: bool) {
        self.test_worked_after_fault |= is_working && self.any_injected();
    }

    /// Whether the user's own test or client did any work after the first fault took effect.
    pub fn test_worked_after_fault(&self) -> bool {
        self.test_worked_after_fault
    }

    /// Whether any node has received bytes from a client since the first fault, or at all if there was no fault.
    pub fn clients_sent_since_first_fault(&self, run: &RunState<'_>) -> bool {
        bytes_from_clients(run) > self.client_bytes_at_first_fault
    }

    /// Returns the number of faults that have taken effect in this run, including those that are over.
    pub fn injected_count(&self) -> u64 {
        self.injected_count
    }

    /// Returns the simulated time at which the first fault took effect, if any has.
    pub fn first_fault_ns(&self) -> Option<u64> {
        self.first_fault_ns
    }

    /// Whether any fault has taken effect in this run, even if it is over.
    pub fn any_injected(&self) -> bool {
        !self.injected_kinds.is_empty()
    }

    /// Returns the kinds of faults that have taken effect in this run, such as `kill`, in alphabetical order.
    pub fn injected_kinds(&self) -> impl Iterator<Item = &'static str> {
        self.injected_kinds.iter().copied()
    }
}

/// The active faults.
impl Faults {
    /// Whether a fault with a duration, such as a partition or a pause, is active. A server that is down after a kill
    /// does not count.
    pub fn any_active(&self) -> bool {
        !self.active.is_empty()
    }

    /// Whether the fault that the step at `position` injected is still active.
    pub fn is_active(&self, position: usize) -> bool {
        self.active.contains_key(&position)
    }

    /// Returns the positions of the steps whose faults are still active.
    pub fn active_steps(&self) -> impl Iterator<Item = usize> {
        self.active.keys().copied()
    }

    /// Returns the machines that the active faults slow down, or whose links they affect.
    pub fn affected_hosts(&self) -> Vec<usize> {
        let mut hosts = Vec::new();
        for fault in self.active.values() {
            match fault {
                ActiveFault::Cuts(cuts) => hosts.extend(cuts.iter().flat_map(|(from, to)| [from, to])),
                ActiveFault::SlowLink(from, to, _) => hosts.extend([from, to]),
                ActiveFault::Pause(node)
                | ActiveFault::DiskFull(node, _)
                | ActiveFault::DiskStall(node, _)
                | ActiveFault::Hold(Hold { node, .. })
                | ActiveFault::Failpoint(node) => hosts.push(*node),
            }
        }
        hosts
    }

    /// Whether a `disk-full` step is currently in effect on the node.
    pub fn is_disk_full(&self, node: usize) -> bool {
        self.active.values().any(|fault| matches!(fault, ActiveFault::DiskFull(full_node, _) if *full_node == node))
    }

    /// Returns the position of the `failpoint` step that is in effect on the node.
    pub fn failpoint_step(&self, node: usize) -> Option<usize> {
        let is_on_node = |fault: &ActiveFault| matches!(fault, ActiveFault::Failpoint(other) if *other == node);
        self.active.iter().find(|(_, fault)| is_on_node(fault)).map(|(position, _)| *position)
    }

    /// Activates the fault of the step at `position`, and schedules its end after `duration`.
    pub fn begin(&mut self, run: &mut RunState<'_>, position: usize, fault: ActiveFault, duration: Nanos) {
        self.active.insert(position, fault);
        let now_ns = run.cluster.now_ns();
        run.recorder.fault_began(position, now_ns);
        self.apply_to_cluster(run);
        run.schedule(duration, Task::EndFault(position));
    }

    /// Ends the fault of the step at `position`, if it is still active.
    pub fn end(&mut self, run: &mut RunState<'_>, position: usize) {
        let Some(fault) = self.active.remove(&position) else { return };
        match fault {
            ActiveFault::Pause(node) => {
                run.cluster.pause(node as HostId, false);
                run.record_simulator_event(node, SimulatorEvent::Resumed {});
            }
            ActiveFault::DiskFull(_, number) => run.cluster.remove_disk_fault(number),
            ActiveFault::Hold(hold) => {
                let until_ns = hold.until_ns.min(run.now_ns());
                // The thread resumes by itself at the planned time, so only an early end needs the cluster. That
                // releases all holds of the node, which is right because a `heal` step and an exit both end them all.
                if until_ns < hold.until_ns {
                    run.cluster.end_holds(hold.node as HostId);
                }
                // The held thread may already have begun its next call.
                let was_alone = run.cluster.call_count(hold.node as HostId) <= hold.calls_before + 1;
                self.past_holds.insert(position, Hold { until_ns, was_alone, ..hold });
            }
            ActiveFault::Failpoint(node) => run.schedule(Nanos::ZERO, Task::ClearFailpoint(node)),
            ActiveFault::DiskStall(node, until_ns) if run.now_ns() < until_ns => {
                let other_ends = self.active.values().filter_map(|fault| match fault {
                    ActiveFault::DiskStall(other, until_ns) if *other == node => Some(*until_ns),
                    _ => None,
                });
                run.cluster.shorten_stall(node as HostId, other_ends.max().unwrap_or(0));
            }
            ActiveFault::Cuts(_) | ActiveFault::SlowLink(..) | ActiveFault::DiskStall(..) => {}
        }
        let now_ns = run.cluster.now_ns();
        run.recorder.fault_ended(position, now_ns);
        let node = run.fault_node(position);
        run.event_feed.add_fault_end(node, now_ns, position, &run.plan.steps[position].action);
        self.apply_to_cluster(run);
    }

    /// Ends all active faults, and removes any disk errors that are still pending.
    pub fn end_all(&mut self, run: &mut RunState<'_>) {
        let positions: Vec<usize> = self.active_steps().collect();
        for position in positions {
            self.end(run, position);
        }
        run.cluster.remove_disk_faults();
        self.disk_fault_steps.clear();
    }

    /// Notes that the `disk-fault` step at `position` has taken effect.
    pub fn note_disk_fault(&mut self, position: usize) {
        self.disk_fault_steps.push(position);
    }

    /// Returns the positions of those steps since all faults last ended.
    pub fn disk_fault_steps(&self) -> &[usize] {
        &self.disk_fault_steps
    }

    /// Keeps steps from injecting faults for `duration`, for example because a program asked for that. During the fault
    /// phase, this also ends the active faults, and immediately restarts the servers that are waiting to start again.
    pub fn suspend(&mut self, run: &mut RunState<'_>, duration: Nanos) {
        self.suspended_until_ns = self.suspended_until_ns.max(run.deadline_after(duration));
        if run.phase() == Phase::Work {
            self.end_all(run);
            for node in run.machines.nodes() {
                if run.will_start(node) {
                    run.schedule(Nanos::ZERO, Task::StartServer(node));
                }
            }
        }
    }

    /// Whether steps must not inject faults at this time, because of an earlier call of [`Faults::suspend`].
    pub fn are_suspended(&self, now_ns: u64) -> bool {
        now_ns < self.suspended_until_ns
    }

    /// Slows all links down if programs are sending messages in a tight loop, and restores them later.
    /// `operations_begun` is the number of client operations so far, each of which justifies some messages.
    pub fn update_throttle(&mut self, run: &mut RunState<'_>, operations_begun: u64) {
        if self.throttle.update(run, operations_begun) {
            self.apply_to_cluster(run);
        }
    }

    /// Whether programs recently sent so many messages that the run should call `update_throttle` again soon.
    pub fn throttle_needs_polling(&self) -> bool {
        self.throttle.suspects_loop()
    }

    /// Resets all network links, and then applies every active fault to the links and the machines. While programs send
    /// messages in a tight loop, it also adds the throttle's delay to every link.
    fn apply_to_cluster(&self, run: &mut RunState<'_>) {
        run.cluster.wire.heal_all();
        if self.throttle.is_on() {
            let hosts = 0..=run.machines.operator() as HostId;
            for from in hosts.clone() {
                for to in hosts.clone() {
                    run.cluster.wire.link(from, to).delay_ns += throttle::EXTRA_DELAY.0;
                }
            }
        }

        for fault in self.active.values() {
            match fault {
                ActiveFault::Pause(node) => run.cluster.pause(*node as HostId, true),
                ActiveFault::Cuts(cuts) => {
                    for (from, to) in cuts {
                        run.cluster.wire.link(*from as HostId, *to as HostId).cut = true;
                    }
                }
                ActiveFault::SlowLink(from, to, quality) => {
                    // If faults overlap, their delays add up, and the worst loss and the lowest rate apply.
                    let link = run.cluster.wire.link(*from as HostId, *to as HostId);
                    link.delay_ns += quality.delay.0;
                    link.loss_ppm = link.loss_ppm.max(quality.loss.as_ppm());
                    link.break_ppm = run.plan.knobs.get(knobs::TCP_BREAKS).as_ppm();
                    if let Some(Size(rate)) = quality.rate {
                        let lowest = link.bytes_per_second.map_or(rate, |current| current.min(rate));
                        link.bytes_per_second = Some(lowest.max(1));
                    }
                }
                ActiveFault::DiskFull(..)
                | ActiveFault::DiskStall(..)
                | ActiveFault::Hold(_)
                | ActiveFault::Failpoint(_) => {}
            }
        }
    }
}

/// Holds, which suspend a single thread.
impl Faults {
    /// Returns the thread suspensions that are active, each with the position of its `hold` step.
    fn active_holds(&self) -> impl Iterator<Item = (usize, Hold)> {
        self.active.iter().filter_map(|(position, fault)| match fault {
            ActiveFault::Hold(hold) => Some((*position, *hold)),
            _ => None,
        })
    }

    /// Returns the positions of the `hold` steps during which nothing else ran on their node, so nothing could race.
    pub fn lone_holds(&self) -> impl Iterator<Item = usize> {
        self.past_holds.iter().filter(|(_, hold)| hold.was_alone).map(|(position, _)| *position)
    }

    /// Returns the positions of the `hold` steps that currently suspend a thread on `node`.
    pub fn healable_holds(&self, node: usize) -> Vec<usize> {
        self.active_holds().filter(|(_, hold)| hold.node == node).map(|(position, _)| position).collect()
    }

    /// Ends each thread suspension whose server has exited or restarted since it began. `is_running` says
    /// whether a node's server is running.
    pub fn end_stale_holds(&mut self, run: &mut RunState<'_>, is_running: impl Fn(usize) -> bool) {
        if self.active.is_empty() {
            return;
        }
        let is_stale = |hold: &Hold| !is_running(hold.node) || run.start_count(hold.node) != hold.start_count;
        let stale: Vec<usize> =
            self.active_holds().filter(|(_, hold)| is_stale(hold)).map(|(position, _)| position).collect();
        for position in stale {
            run.cancel_tasks(|task| task == Task::EndFault(position));
            self.end(run, position);
        }
    }

    /// Finds a thread suspension that could have made a watchdog in the node's server fire just now: one that was long
    /// enough, and is active or ended recently. Returns the position of its `hold` step, and its simulated time span.
    pub fn recent_long_hold(&self, run: &mut RunState<'_>, node: usize) -> Option<(usize, Range<u64>)> {
        let now_ns = run.now_ns();
        let is_long = |hold: &Hold| hold.until_ns.min(now_ns) - hold.began_ns >= WATCHDOG_THRESHOLD.0;
        let is_recent =
            |hold: &Hold| hold.start_count == run.start_count(node) && now_ns <= hold.until_ns + WATCHDOG_THRESHOLD.0;

        let past_holds = self.past_holds.iter().map(|(position, hold)| (*position, *hold));
        let mut holds = self.active_holds().chain(past_holds);
        let (position, hold) = holds.find(|(_, hold)| hold.node == node && is_long(hold) && is_recent(hold))?;
        Some((position, hold.began_ns..hold.until_ns))
    }
}

/// Returns the total number of bytes that the network has delivered from clients to nodes.
fn bytes_from_clients(run: &RunState<'_>) -> u64 {
    let mut bytes = 0;
    for client in run.machines.client(0)..run.machines.operator() {
        for node in run.machines.nodes() {
            bytes += run.cluster.wire.delivered(client as HostId, node as HostId);
        }
    }
    bytes
}
