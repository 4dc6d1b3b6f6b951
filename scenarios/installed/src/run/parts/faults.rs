//! The faults that last, and the state of machines and links that they want.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use harness::{
    event::SimulatorEvent,
    plan::{Nanos, Ratio, Size},
};
use machine::cluster::HostId;

use super::throttle::{self, Throttle};
use crate::{
    run::core::{Core, Phase, Task},
    spec::{kernel, knobs},
};

/// A hold of this length can trip a watchdog, which may also notice it this much later.
pub const WATCHDOG: Nanos = Nanos::secs(1);

/// The faults of a run.
#[derive(Default)]
pub struct Faults {
    /// The faults that last at present, by the position of their step.
    lasting: BTreeMap<usize, Lasting>,
    /// The holds that have ended, by the position of their step.
    past_holds: BTreeMap<usize, Hold>,
    throttle: Throttle,
    /// The time until which a program has stopped all faults.
    calm_until_ns: u64,
    has_stepped: bool,
    /// For some nodes, the last time at which a step has killed one of their processes.
    killed_ns: BTreeMap<usize, u64>,
    /// The kinds of faults that have taken effect.
    kinds: BTreeSet<&'static str>,
    /// The time at which the first fault took effect.
    first_ns: Option<u64>,
    /// The number of faults that have taken effect.
    count: u64,
    /// The bytes that nodes had received from clients when the first fault took effect.
    bytes_at_first: u64,
    /// Whether a test of the user has gone on working after the first fault.
    has_met_test: bool,
}

/// A fault that lasts.
pub enum Lasting {
    /// A machine makes no progress.
    Pause(usize),
    /// Links that carry nothing.
    Cuts(Vec<(usize, usize)>),
    /// A slow link: from, to, and how it is.
    Slow(usize, usize, Quality),
    /// A full disk: the machine, and the number of the fault.
    Disk(usize, usize),
    /// The disk of a machine stands still.
    Stall,
    /// A thread stays in a call.
    Hold(Hold),
}

/// A held thread.
#[derive(Clone, Copy)]
pub struct Hold {
    node: usize,
    /// The number of the node's start.
    start: u32,
    began_ns: u64,
    until_ns: u64,
}

impl Hold {
    pub fn new(core: &mut Core<'_>, node: usize, lasting_ns: u64) -> Self {
        let began_ns = core.now_ns();
        Self { node, start: core.starts(node), began_ns, until_ns: began_ns + lasting_ns }
    }
}

/// The quality of a link.
#[derive(Clone, Copy, Debug)]
pub struct Quality {
    pub delay: Nanos,
    pub loss: Ratio,
    pub rate: Option<Size>,
}

impl Faults {
    /// Notes that a step begins. Returns whether it is the first one.
    pub fn note_step(&mut self) -> bool {
        !std::mem::replace(&mut self.has_stepped, true)
    }

    /// A fault has taken effect.
    pub fn note_fault(&mut self, core: &mut Core<'_>, kind: &'static str) {
        self.first_ns.get_or_insert(core.now_ns());
        if !self.has_faulted() {
            self.bytes_at_first = bytes_of_clients(core);
        }
        self.kinds.insert(kind);
        self.count += 1;
        core.recorder.fault(kind);
    }

    pub fn note_killed_process(&mut self, node: usize, now_ns: u64) {
        self.killed_ns.insert(node, now_ns);
    }

    /// The last time at which a step has killed one process of a node.
    pub fn killed_ns(&self, node: usize) -> Option<u64> {
        self.killed_ns.get(&node).copied()
    }

    /// A test of the user ends, or still runs. `has_worked` says whether it has done anything since the first fault.
    pub fn note_test(&mut self, has_worked: bool) {
        self.has_met_test |= has_worked && self.has_faulted();
    }

    /// Whether a client has reached a node since the first fault.
    pub fn have_clients_talked(&self, core: &Core<'_>) -> bool {
        bytes_of_clients(core) > self.bytes_at_first
    }

    pub fn has_met_test(&self) -> bool {
        self.has_met_test
    }

    pub fn count(&self) -> u64 {
        self.count
    }

    pub fn first_ns(&self) -> Option<u64> {
        self.first_ns
    }

    pub fn has_faulted(&self) -> bool {
        !self.kinds.is_empty()
    }

    pub fn kinds(&self) -> impl Iterator<Item = &'static str> {
        self.kinds.iter().copied()
    }

    pub fn lasts(&self) -> bool {
        !self.lasting.is_empty()
    }

    /// Whether the fault of this step still lasts.
    pub fn still_lasts(&self, position: usize) -> bool {
        self.lasting.contains_key(&position)
    }

    /// The positions of the steps whose faults last.
    pub fn lasting_steps(&self) -> impl Iterator<Item = usize> {
        self.lasting.keys().copied()
    }

    fn holds(&self) -> impl Iterator<Item = (usize, Hold)> {
        self.lasting
            .iter()
            .filter_map(|(at, fault)| if let Lasting::Hold(hold) = fault { Some((*at, *hold)) } else { None })
    }

    /// The positions of the steps that hold a thread of a node, if steps can end holds.
    pub fn holds_of(&self, core: &Core<'_>, node: usize) -> Vec<usize> {
        let can_end = kernel::has_long_holds(&core.plan.knobs);
        self.holds().filter(|(_, hold)| can_end && hold.node == node).map(|(position, _)| position).collect()
    }

    /// Ends the holds whose programs have ended.
    pub fn end_holds_of_ended(&mut self, core: &mut Core<'_>, runs: impl Fn(usize) -> bool) {
        if self.lasting.is_empty() {
            return;
        }
        let has_ended = |hold: &Hold| !runs(hold.node) || core.starts(hold.node) != hold.start;
        let ended: Vec<usize> = self.holds().filter(|(_, hold)| has_ended(hold)).map(|(at, _)| at).collect();
        for position in ended.into_iter().filter(|_| kernel::has_long_holds(&core.plan.knobs)) {
            core.cancel(|task| task == Task::End(position));
            self.end(core, position);
        }
    }

    /// The position of the step whose hold may have tripped a watchdog of a node just now, and the time of the hold.
    pub fn long_hold(&self, core: &mut Core<'_>, node: usize) -> Option<(usize, Range<u64>)> {
        let now_ns = core.now_ns();
        let is_long = |hold: &Hold| hold.until_ns.min(now_ns) - hold.began_ns >= WATCHDOG.0;
        let is_recent = |hold: &Hold| hold.start == core.starts(node) && now_ns <= hold.until_ns + WATCHDOG.0;
        let mut all = self.holds().chain(self.past_holds.iter().map(|(position, hold)| (*position, *hold)));
        let (position, hold) = all.find(|(_, hold)| hold.node == node && is_long(hold) && is_recent(hold))?;
        kernel::has_long_holds(&core.plan.knobs).then_some((position, hold.began_ns..hold.until_ns))
    }

    pub fn is_disk_full(&self, node: usize) -> bool {
        self.lasting.values().any(|fault| matches!(fault, Lasting::Disk(full, _) if *full == node))
    }

    /// A program wants no fault for a while. Those that last end, and programs that are down start.
    pub fn suspend(&mut self, core: &mut Core<'_>, time: Nanos) {
        self.calm_until_ns = self.calm_until_ns.max(core.after(time));
        if core.phase() == Phase::Work {
            self.end_all(core);
            for node in core.machines.nodes() {
                if core.will_start(node) {
                    core.at(Nanos::ZERO, Task::Start(node));
                }
            }
        }
    }

    pub fn are_suspended(&self, now_ns: u64) -> bool {
        now_ns < self.calm_until_ns
    }

    /// Slows the links down while programs send messages in a loop. `begun` is the number of operations so far.
    pub fn throttle(&mut self, core: &mut Core<'_>, begun: u64) {
        if self.throttle.follow(core, begun) {
            self.apply(core);
        }
    }

    /// Whether the throttle must count the messages again soon.
    pub fn is_alert(&self) -> bool {
        self.throttle.is_alert()
    }

    pub fn end_all(&mut self, core: &mut Core<'_>) {
        self.lasting.keys().copied().collect::<Vec<_>>().into_iter().for_each(|position| self.end(core, position));
        core.cluster.remove_disk_faults();
    }

    /// A fault lasts for a time.
    pub fn begin(&mut self, core: &mut Core<'_>, position: usize, fault: Lasting, lasting: Nanos) {
        self.lasting.insert(position, fault);
        let now_ns = core.cluster.now_ns();
        core.recorder.fault_began(position, now_ns);
        self.apply(core);
        core.at(lasting, Task::End(position));
    }

    /// The lasting fault of a step ends.
    pub fn end(&mut self, core: &mut Core<'_>, position: usize) {
        let Some(fault) = self.lasting.remove(&position) else { return };
        match fault {
            Lasting::Pause(node) => {
                core.cluster.pause(node as HostId, false);
                core.happened(node, SimulatorEvent::Resumed {});
            }
            Lasting::Disk(_, number) => core.cluster.remove_disk_fault(number),
            Lasting::Hold(hold) => {
                let until_ns = hold.until_ns.min(core.now_ns());
                if until_ns < hold.until_ns {
                    core.cluster.end_holds(hold.node as HostId);
                }
                self.past_holds.insert(position, Hold { until_ns, ..hold });
            }
            Lasting::Cuts(_) | Lasting::Slow(..) | Lasting::Stall => {}
        }
        let now_ns = core.cluster.now_ns();
        core.recorder.fault_ended(position, now_ns);
        self.apply(core);
    }

    /// Sets machines and links as all lasting faults want them. Several may concern the same one.
    fn apply(&self, core: &mut Core<'_>) {
        core.cluster.wire.heal_all();
        let hosts = if self.throttle.is_on() { core.machines.operator() as HostId + 1 } else { 0 };
        for (from, to) in (0..hosts).flat_map(|from| (0..hosts).map(move |to| (from, to))) {
            core.cluster.wire.link(from, to).delay_ns += throttle::DELAY.0;
        }
        for fault in self.lasting.values() {
            match fault {
                Lasting::Pause(node) => core.cluster.pause(*node as HostId, true),
                Lasting::Cuts(cuts) => {
                    for (from, to) in cuts {
                        core.cluster.wire.link(*from as HostId, *to as HostId).cut = true;
                    }
                }
                Lasting::Slow(from, to, quality) => {
                    let link = core.cluster.wire.link(*from as HostId, *to as HostId);
                    link.delay_ns += quality.delay.0;
                    link.loss_ppm = link.loss_ppm.max(quality.loss.as_ppm());
                    link.break_ppm = core.plan.knobs.get(knobs::TCP_BREAKS).as_ppm();
                    let slower = |rate: Size| link.bytes_per_second.map_or(rate.0, |known| known.min(rate.0)).max(1);
                    link.bytes_per_second = quality.rate.map(slower).or(link.bytes_per_second);
                }
                Lasting::Disk(..) | Lasting::Stall | Lasting::Hold(_) => {}
            }
        }
    }
}

/// The bytes that nodes have got from clients.
fn bytes_of_clients(core: &Core<'_>) -> u64 {
    let of = |client| core.machines.nodes().map(move |to| core.cluster.wire.delivered(client as HostId, to as HostId));
    (core.machines.client(0)..core.machines.operator()).flat_map(of).sum()
}
