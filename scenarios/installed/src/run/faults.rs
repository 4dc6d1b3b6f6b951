//! Carries out the steps of a plan, and ends the faults that last.

use harness::{
    event::{Exit, SimulatorEvent},
    plan::{Action as _, Endpoint, Nanos, Ratio, Size, When},
    system::Setup as _,
};
use machine::{
    cluster::HostId,
    kernel::fault::{Effect, Fault},
};

use super::{
    Stop,
    programs::Reply,
    world::{Phase, Task, World},
};
use crate::{
    facts::Fact,
    steps::{Action, DiskFault},
    system::disk_of,
};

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
    Hold,
}

/// The quality of a link.
#[derive(Clone, Copy, Debug)]
pub struct Quality {
    pub delay: Nanos,
    pub loss: Ratio,
    pub rate: Option<Size>,
}

impl World<'_> {
    /// A step of the plan takes effect.
    pub fn step(&mut self, position: usize) -> Result<(), Stop> {
        let action = &self.plan.steps[position].action;
        if self.phase != Phase::Work {
            return Ok(());
        }
        if let Action::Admin { .. } = action {
            self.operator.queue.push_back(position);
            return Ok(());
        }
        let node = match action.target() {
            Some(name) => self.target(position, name.as_str())?.map(Some),
            None => Ok(self.subject(position)),
        };
        // The question for a role takes time.
        if self.phase != Phase::Work {
            return Ok(());
        }
        self.begin_step(position);
        let done = match node {
            _ if self.cluster.now_ns() < self.assertions.calm_until_ns => {
                Err("a program has stopped faults".to_owned())
            }
            Ok(Some(node)) if action.target().is_some() && self.settings.nodes[node].is_absent => {
                Err(format!("{} was no part of the system", self.name(node)))
            }
            Ok(node) => self.cause(position, action, node.unwrap_or(0))?.map(|()| node),
            Err(why) => Err(why),
        };
        if done.is_ok() && *action != (Action::Mark {}) {
            self.has_faulted = true;
            self.recorder.fault(action.kind());
        }
        self.end_step(position, done);
        Ok(())
    }

    /// Notes that a step begins.
    pub fn begin_step(&mut self, position: usize) {
        self.note_missed_faults();
        let (action, now_ns) = (&self.plan.steps[position].action, self.cluster.now_ns());
        self.recorder.step_done(position, action, now_ns);
        self.log(None, || format!("step {}: {}", position + 1, action.kind()));
    }

    /// Notes the machine of a step, or why it did nothing. The steps after it begin to wait.
    pub fn end_step(&mut self, position: usize, done: Reply<Option<usize>>) {
        match done {
            Ok(node) => self.subjects.extend(node.map(|node| (position, node))),
            Err(why) => {
                self.recorder.step_did_nothing(position, why);
                self.recorder.hide_step(position);
            }
        }
        let now_ns = self.cluster.now_ns();
        self.recorder.start_waiting_after(position, now_ns);
        for (next, step) in self.plan.steps.iter().enumerate() {
            if let When::After { step, wait } = step.when
                && step == position as u64 + 1
            {
                self.at(wait, Task::Step(next));
            }
        }
    }

    /// Carries out an action. `node` is the machine that it names, if any. Returns the reason if it does nothing.
    fn cause(&mut self, position: usize, action: &Action, node: usize) -> Result<Reply<()>, Stop> {
        let endpoints = self.system.endpoints();
        let machine = |name: &str| endpoints.iter().position(|known| known == name).expect("the parser knows the name");
        let name = &endpoints[node];
        let is_down = || Ok(Err(format!("{name} was down")));
        match action {
            Action::Kill { down, .. } => {
                if self.servers[node].program.is_none() {
                    return is_down();
                }
                self.kill(node, Exit::Killed);
                self.at(*down, Task::Start(node));
            }
            Action::PowerLoss { down, disk, .. } => {
                if self.servers[node].is_off {
                    return is_down();
                }
                // After a kill, the disk has not written everything yet.
                if self.servers[node].program.is_some() {
                    self.kill(node, Exit::Killed);
                }
                self.read_log_files(node, true)?;
                let (changes, lost) = self.cluster.lose_power(node as HostId, disk_of(self.system, *disk))?;
                self.servers[node].is_off = true;
                self.reopen_log_files(node);
                self.fact(node, Fact::PowerLost { changes: changes as u64, lost: lost as u64 });
                self.at(*down, Task::Start(node));
            }
            Action::Restart { down, .. } => {
                if !self.ask_to_stop(node, *down) {
                    return is_down();
                }
            }
            Action::Upgrade { back, .. } => {
                if self.system.nodes[node].upgrade.is_none() {
                    return Ok(Err(format!("{name} has no `upgrade` in the system file")));
                }
                if self.servers[node].wants_upgrade != *back {
                    return Ok(Err(format!("{name} already runs this release")));
                }
                // A program that is down changes its release with its next start.
                self.ask_to_stop(node, Nanos::ZERO);
                self.servers[node].wants_upgrade = !back;
            }
            Action::Pause { lasting, .. } => {
                if self.servers[node].program.is_none() {
                    return is_down();
                }
                self.happened(node, SimulatorEvent::Paused {});
                self.last(position, Lasting::Pause(node), *lasting);
            }
            Action::Partition { sides, lasting } => {
                let side =
                    |ends: &Vec<Endpoint>| -> Vec<usize> { ends.iter().map(|end| machine(end.as_str())).collect() };
                let sides: Vec<Vec<usize>> = sides.0.iter().map(side).collect();
                let mut cuts = Vec::new();
                for (one, other) in sides.iter().enumerate().flat_map(|(at, one)| {
                    sides.iter().enumerate().filter(move |(place, _)| *place != at).map(move |(_, other)| (one, other))
                }) {
                    cuts.extend(one.iter().flat_map(|from| other.iter().map(move |to| (*from, *to))));
                }
                self.last(position, Lasting::Cuts(cuts), *lasting);
            }
            Action::Cut { from, to, lasting } => {
                let link = (machine(from.as_str()), machine(to.as_str()));
                if link.0 == link.1 {
                    return Ok(Err("a machine always reaches itself".to_owned()));
                }
                self.last(position, Lasting::Cuts(vec![link]), *lasting);
            }
            Action::SlowLink { from, to, delay, loss, rate, lasting } => {
                let quality = Quality { delay: *delay, loss: *loss, rate: *rate };
                self.last(position, Lasting::Slow(machine(from.as_str()), machine(to.as_str()), quality), *lasting);
            }
            Action::Reset { from, to } => {
                let (from, to) = (machine(from.as_str()) as HostId, machine(to.as_str()) as HostId);
                if self.cluster.reset(from, to) == 0 {
                    return Ok(Err("there was no connection".to_owned()));
                }
            }
            Action::Forget { from, to } => {
                let (from, to) = (machine(from.as_str()) as HostId, machine(to.as_str()) as HostId);
                if self.cluster.forget(from, to) == 0 {
                    return Ok(Err("there was no connection".to_owned()));
                }
            }
            Action::Clock { by, drift, .. } => {
                let host = node as HostId;
                self.cluster.step_clock(host, by.0);
                self.cluster.set_clock_drift(host, *drift);
            }
            Action::DiskFault { kind, skip, count, .. } => {
                let effect = match kind {
                    DiskFault::WriteEio => Effect::WriteFails,
                    DiskFault::NoSpace => Effect::DiskIsFull,
                    DiskFault::SyncEio => Effect::SyncFails,
                    DiskFault::Stall => Effect::SyncStalls,
                };
                return Ok(self.disk_fault(node, effect, (*skip, *count)).map(|_| ()));
            }
            Action::DiskFull { lasting, .. } => match self.disk_fault(node, Effect::DiskIsFull, (0, u64::MAX)) {
                Ok(number) => self.last(position, Lasting::Disk(node, number), *lasting),
                Err(why) => return Ok(Err(why)),
            },
            Action::Isolate { lasting, .. } => {
                let others = (0..self.servers.len()).filter(|other| *other != node);
                let cuts: Vec<_> = others.flat_map(|other| [(node, other), (other, node)]).collect();
                if cuts.is_empty() {
                    return Ok(Err("there is no other machine".to_owned()));
                }
                self.last(position, Lasting::Cuts(cuts), *lasting);
            }
            Action::Stall { lasting, .. } => {
                let until_ns = self.end_of(*lasting);
                self.cluster.stall(node as HostId, until_ns);
                self.last(position, Lasting::Stall, *lasting);
            }
            Action::Hold { lasting } => {
                let lasting_ns = self.end_of(*lasting) - self.cluster.now_ns();
                if !matches!(self.plan.steps[position].when, When::On(_)) || !self.cluster.hold(lasting_ns) {
                    return Ok(Err("no thread of a machine had just changed a file or printed".to_owned()));
                }
                self.last(position, Lasting::Hold, *lasting);
            }
            Action::Damage { path, place, kind, .. } => return self.damage(node, path, *place, *kind),
            Action::Mark {} => {}
            Action::Admin { .. } => unreachable!("the operator takes this step"),
        }
        Ok(Ok(()))
    }

    /// The time at which a fault ends that begins now. Nothing can end it early once a thread waits for it.
    fn end_of(&mut self, lasting: Nanos) -> u64 {
        let healed_ns = self.began_ns.saturating_add(self.system.limits.time.0);
        self.after(lasting).min(healed_ns).max(self.cluster.now_ns())
    }

    fn disk_fault(&mut self, node: usize, effect: Effect, (skip, count): (u64, u64)) -> Result<usize, String> {
        let fault = Fault { effect, from_ns: self.cluster.now_ns(), skip, count };
        Ok(self.cluster.add_disk_fault(node as HostId, fault).ok_or("8 disk faults are active already")?)
    }

    /// A fault lasts for a time.
    fn last(&mut self, position: usize, fault: Lasting, lasting: Nanos) {
        self.lasting.insert(position, fault);
        let now_ns = self.cluster.now_ns();
        self.recorder.fault_began(position, now_ns);
        self.apply();
        self.at(lasting, Task::End(position));
    }

    /// The lasting fault of a step ends.
    pub fn end_fault(&mut self, position: usize) {
        let Some(fault) = self.lasting.remove(&position) else { return };
        match fault {
            Lasting::Pause(node) => {
                self.cluster.pause(node as HostId, false);
                self.happened(node, SimulatorEvent::Resumed {});
            }
            Lasting::Disk(_, number) => self.cluster.remove_disk_fault(number),
            Lasting::Cuts(_) | Lasting::Slow(..) | Lasting::Stall | Lasting::Hold => {}
        }
        let now_ns = self.cluster.now_ns();
        self.recorder.fault_ended(position, now_ns);
        self.apply();
    }

    /// Sets machines and links as all lasting faults want them. Several may concern the same one.
    pub fn apply(&mut self) {
        self.cluster.wire.heal_all();
        let hosts = if self.throttle.until_ns.is_some() { self.operator_host() as HostId + 1 } else { 0 };
        for (from, to) in (0..hosts).flat_map(|from| (0..hosts).map(move |to| (from, to))) {
            self.cluster.wire.link(from, to).delay_ns += super::throttle::DELAY.0;
        }
        for fault in self.lasting.values() {
            match fault {
                Lasting::Pause(node) => self.cluster.pause(*node as HostId, true),
                Lasting::Cuts(cuts) => {
                    for (from, to) in cuts {
                        self.cluster.wire.link(*from as HostId, *to as HostId).cut = true;
                    }
                }
                Lasting::Slow(from, to, quality) => {
                    let link = self.cluster.wire.link(*from as HostId, *to as HostId);
                    link.delay_ns += quality.delay.0;
                    link.loss_ppm = link.loss_ppm.max(quality.loss.as_ppm());
                    let slower = |rate: Size| link.bytes_per_second.map_or(rate.0, |known| known.min(rate.0)).max(1);
                    link.bytes_per_second = quality.rate.map(slower).or(link.bytes_per_second);
                }
                Lasting::Disk(..) | Lasting::Stall | Lasting::Hold => {}
            }
        }
    }
}
