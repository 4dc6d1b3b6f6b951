//! The state that a run derives from its events: roles, starts, and the properties that need not always hold.

use std::collections::BTreeSet;

use cluster::{Allowed, property::Property};
use env::event::Facts;
use harness::{
    Body, Event,
    event::{Header, SimulatorEvent},
    system::State,
};

use super::{
    Checked,
    invariant::Running,
    linearizable::Operation,
    system::{Declared, installed},
};

pub(super) struct Observed<F> {
    /// The process that has each role.
    pub(super) roles: Vec<Option<String>>,
    names: Vec<String>,
    /// The latest start of each process.
    pub(super) starts: Vec<Start>,
    pub(super) goals: Vec<Goal<F>>,
    pub(super) sometimes: Vec<Goal<F>>,
    pub(super) guards: Vec<Guard<F>>,
    /// The kinds of steps that have taken a node's disk.
    pub(super) losses: BTreeSet<String>,
    pub(super) damaged_files: BTreeSet<String>,
    pub(super) has_disk_error: bool,
    pub(super) has_upgraded: bool,
    pub(super) has_rolled_back: bool,
    /// The time at which a fault last began or ended, or a process started.
    pub(super) disturbed_ns: u64,
    pub(super) past: Past,
    /// The past at the first fault, and at the latest one.
    pub(super) before_faults: Option<[Past; 2]>,
    pub(super) successes: u64,
    pub(super) first_success_ns: Option<u64>,
    pub(super) healed_ns: u64,
}

/// The kinds of things that have happened so far.
#[derive(Clone)]
pub(super) struct Past {
    pub(super) has_write: bool,
    /// Indexed by the kind of fact.
    pub(super) fact_counts: Vec<u64>,
}

/// The start of a process.
#[derive(Clone, Default)]
pub(super) struct Start {
    pub(super) time_ns: u64,
    /// The position of its release.
    pub(super) release: Option<usize>,
    pub(super) has_reported: bool,
    /// The fact of `Cluster::ready` that this incarnation still has to report.
    pub(super) missing_fact: Option<&'static str>,
    pub(super) ready_fact: Option<&'static str>,
    /// The shortest time that an incarnation took to report anything.
    pub(super) first_fact_after_ns: Option<u64>,
}

/// A closure of `Cluster::allow`.
pub(super) struct Guard<F> {
    running: Running<F, Allowed>,
    /// Its latest result.
    pub(super) nodes: Vec<String>,
    /// Its first panic or invalid result.
    pub(super) mistake: Option<String>,
}

/// A property that has to come true.
pub(super) struct Goal<F> {
    pub(super) name: &'static str,
    running: Running<F>,
    /// Its latest result. The end of the faults clears it.
    pub(super) latest: Checked,
    pub(super) latest_ns: u64,
    /// The time of its last result before the faults ended.
    pub(super) before_healing_ns: u64,
    /// Whether it held at any event since the run last reset this.
    pub(super) has_held: bool,
}

impl<F: Facts> State<Declared<F>> for Observed<F> {
    fn new(header: &Header) -> Self {
        let cluster = &installed::<F>().cluster;
        let goal = |goal: &Property<F>| Goal {
            name: goal.name,
            running: Running::new(goal, header),
            latest: None,
            latest_ns: 0,
            before_healing_ns: 0,
            has_held: false,
        };
        let start = |name: &String| {
            let group = cluster.group_of(name);
            let ready = cluster.ready.iter().find(|(name, _)| group.is_some_and(|group| group.name == *name));
            let ready_fact = ready.map(|(_, fact)| *fact);
            Start { ready_fact, missing_fact: ready_fact, ..Start::default() }
        };
        let start = |name| if cluster.ready.is_empty() { Start::default() } else { start(name) };
        let guard = |guard| Guard { running: Running::new(guard, header), nodes: Vec::new(), mistake: None };
        Self {
            guards: cluster.guards.iter().map(guard).collect(),
            losses: BTreeSet::new(),
            damaged_files: BTreeSet::new(),
            has_disk_error: false,
            has_upgraded: false,
            has_rolled_back: false,
            disturbed_ns: 0,
            roles: vec![None; cluster.roles.len()],
            names: header.nodes.clone(),
            starts: header.nodes.iter().map(start).collect(),
            goals: cluster.goals.iter().map(goal).collect(),
            sometimes: cluster.sometimes.iter().map(goal).collect(),
            past: Past { has_write: false, fact_counts: vec![0; F::kinds().len()] },
            before_faults: None,
            successes: 0,
            first_success_ns: None,
            healed_ns: 0,
        }
    }

    fn on(&mut self, event: &Event<Declared<F>>) {
        match &event.body {
            Body::Node(fact) => self.on_fact(event, fact),
            Body::Client(Operation::Succeeds { is_write, .. }) => {
                self.successes += 1;
                self.first_success_ns.get_or_insert(event.time_ns);
                self.past.has_write |= is_write;
            }
            Body::Simulator(SimulatorEvent::ProcessStarted { release }) => {
                let release = installed::<F>().cluster.release_position(release.as_str());
                self.disturbed_ns = event.time_ns;
                let start = &mut self.starts[usize::from(event.node)];
                if let (Some(old), Some(new)) = (start.release, release) {
                    self.has_upgraded |= new > old;
                    self.has_rolled_back |= new < old;
                }
                *start = Start {
                    time_ns: event.time_ns,
                    release,
                    has_reported: false,
                    missing_fact: start.ready_fact,
                    ..*start
                };
            }
            Body::Simulator(SimulatorEvent::Healed {}) => {
                self.healed_ns = event.time_ns;
                self.goals.iter_mut().for_each(|goal| (goal.latest, goal.before_healing_ns) = (None, goal.latest_ns));
            }
            Body::Simulator(SimulatorEvent::FaultInjected { kind }) => {
                self.disturbed_ns = event.time_ns;
                if ["lose", "wipe"].contains(&kind.as_str()) {
                    self.losses.insert(kind.as_str().to_owned());
                }
            }
            Body::Simulator(SimulatorEvent::DiskFault { kind, path }) if kind.as_str() == "rot" => {
                self.damaged_files.insert(path.as_str().to_owned());
            }
            Body::Simulator(SimulatorEvent::DiskError { injected, .. }) => self.has_disk_error |= injected,
            Body::Client(_) | Body::Simulator(_) => {}
        }
        self.guards.iter_mut().for_each(|guard| guard.on(event));
        for goal in self.goals.iter_mut().chain(self.sometimes.iter_mut().filter(|goal| !goal.has_held)) {
            if let Some(result) = goal.running.on(event) {
                goal.has_held |= result.is_ok();
                (goal.latest, goal.latest_ns) = (Some(result), event.time_ns);
            }
        }
    }
}

impl<F: Facts> Guard<F> {
    fn on(&mut self, event: &Event<Declared<F>>) {
        match self.running.try_on(event) {
            Ok(None) => {}
            Ok(Some(nodes)) => {
                if let Some(name) = nodes.iter().find(|name| !installed::<F>().is_node(name)) {
                    self.mistake.get_or_insert(format!("returned `{name}`, which is not a node"));
                }
                self.nodes = nodes;
            }
            Err(panic) => _ = self.mistake.get_or_insert(panic),
        }
    }
}

impl<F: Facts> Observed<F> {
    fn on_fact(&mut self, event: &Event<Declared<F>>, fact: &F) {
        let (kind, name) = fact.kind();
        self.past.fact_counts[kind] += 1;
        for (holder, (_, conferring)) in self.roles.iter_mut().zip(&installed::<F>().cluster.roles) {
            if *conferring == name {
                *holder = self.names.get(usize::from(event.node)).cloned();
            }
        }
        let start = &mut self.starts[usize::from(event.node)];
        start.missing_fact.take_if(|missing| *missing == name);
        if !std::mem::replace(&mut start.has_reported, true) {
            let after_ns = event.time_ns - start.time_ns;
            start.first_fact_after_ns = Some(start.first_fact_after_ns.unwrap_or(after_ns).min(after_ns));
        }
    }

    pub(super) fn on_fault(&mut self) {
        self.before_faults.get_or_insert_with(|| [self.past.clone(), self.past.clone()])[1].clone_from(&self.past);
    }
}
