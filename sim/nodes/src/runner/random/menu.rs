//! Everything that the random plans of one system can draw from.

use harness::{
    Stream, System,
    aiming::Recording,
    plan::{Action as _, Nanos, Node, vocabulary},
    run::{LeftOut, Target as Coverage},
    system::Setup as _,
};

use super::{Changes, Declaration, Failpoints, Target, declared_targets, faults, one_of, targets};
use crate::runner::{Action, Operation, Times};

/// The `argument` of an admin operation is below this.
pub(super) const ARGUMENTS: u64 = 100;

/// The nodes that an operation is for.
pub(crate) enum OperationTargets {
    Any,
    Nodes(Vec<String>),
    Role(String),
}

/// The names and the faults that a system offers. It has no type parameter, so the generator is compiled only once.
pub(crate) struct Menu {
    pub(crate) nodes: Vec<String>,
    pub(super) clients: Vec<String>,
    /// The kinds of steps that plans may contain.
    pub(crate) kinds: Vec<&'static str>,
    pub(super) targets: Vec<Target>,
    pub(super) failpoints: Failpoints,
    pub(super) tasks: Vec<String>,
    /// The time of the recording run's last event.
    pub(crate) active_for: Option<Nanos>,
    /// The limit for progress after the faults, if the system must make any.
    pub(crate) recovers_within: Option<Nanos>,
    /// The factor for the times of a plan.
    pub(super) pace: u64,
    /// Whether only some nodes may be out at once, so that faults must wait for the start, and upgrades must roll.
    pub(crate) limits_outages: bool,
    pub(crate) roles: Vec<&'static str>,
    pub(crate) messages: Vec<&'static str>,
    pub(crate) operations: Vec<(&'static str, OperationTargets)>,
    /// The release of this plan, and the one to upgrade to.
    pub(crate) upgrade: Option<(&'static str, &'static str)>,
    pub(crate) has_rollbacks: bool,
    pub(crate) has_disk_errors: bool,
    pub(crate) changes: Changes,
    /// The declaration that this plan must test.
    pub(crate) declaration: Option<Declaration>,
    /// The operation that recovers from a lost majority, and the groups that can lose theirs.
    pub(crate) recovery: Option<(&'static str, Vec<Vec<String>>)>,
}

impl Menu {
    pub(crate) fn new<S: System>(setup: &S::Setup) -> Self {
        let (nodes, mut clients, mut facts) = (setup.nodes(), setup.endpoints(), S::facts());
        clients.retain(|name| !nodes.contains(name));
        // In an `on` table, these fields would clash with its own keys.
        facts.retain(|fact| fact.fields.iter().all(|(name, _)| !["nth", "fact"].contains(name)));
        Self {
            nodes,
            clients,
            kinds: S::Action::KINDS.iter().map(|kind| kind.name).collect(),
            targets: declared_targets(&facts, &[], Nanos::ZERO),
            failpoints: Failpoints::new(vocabulary::sites::<S>().collect(), Vec::new()),
            tasks: Vec::new(),
            active_for: None,
            recovers_within: None,
            pace: 1,
            limits_outages: false,
            roles: Vec::new(),
            messages: Vec::new(),
            operations: Vec::new(),
            upgrade: None,
            has_rollbacks: false,
            has_disk_errors: false,
            changes: Changes::default(),
            declaration: None,
            recovery: None,
        }
    }

    /// Adds the events and the tasks of a fault-free run of `setup`.
    pub(crate) fn add_recording<S: System>(&mut self, recording: &Recording, setup: &S::Setup) {
        targets::add_sightings(&mut self.targets, &recording.targets, &setup.endpoints(), setup.nodes().len());
        self.tasks = recording.tasks.iter().filter(|name| !name.is_empty()).cloned().collect();
        self.kinds.retain(|kind| !recording.useless_steps.iter().any(|useless| useless == kind));
        self.active_for = recording.targets.iter().map(|target| Nanos(target.last_ns)).max();
        self.pace = Times::pace(Nanos(recording.start_up_ns));
        if recording.makes_progress {
            self.recovers_within.get_or_insert(Times::new(self.pace, None).patience);
        }
    }

    /// Multiplies a time by the pace.
    pub(super) fn paced(&self, time: Nanos) -> Nanos {
        Nanos(time.0 * self.pace)
    }

    /// Returns a fact that a node has reported more than once in the recording run.
    pub(super) fn draw_recurring_fact(&self, stream: &mut Stream) -> Option<&Target> {
        let recurs = |it: &&Target| it.sightings.iter().any(|seen| seen.is_node && seen.times_ns.len() > 1);
        let facts: Vec<_> = self.targets.iter().filter(|it| it.component != "disk").filter(recurs).collect();
        stream.pick(&facts).copied()
    }

    /// Returns the facts that the recording run lacks. They need a fault, an operation or more time.
    pub(super) fn unseen_facts(&self) -> Vec<&Target> {
        self.targets.iter().filter(|it| it.component != "disk" && it.sightings.is_empty()).collect()
    }

    /// Returns a node, or a role.
    pub(super) fn draw_victim(&self, stream: &mut Stream) -> String {
        match stream.pick(&self.roles) {
            Some(role) if stream.ratio(2, 5) => (*role).to_owned(),
            _ => one_of(stream, &self.nodes),
        }
    }

    /// Returns the position of an operation. The system must have one.
    pub(super) fn draw_operation(&self, stream: &mut Stream) -> usize {
        stream.below(self.operations.len() as u64) as usize
    }

    /// Returns a call of the operation at `position`, for the node or the role `preferred` if it suits the operation.
    pub(super) fn call(&self, position: usize, preferred: &str, argument: u64, stream: &mut Stream) -> Action {
        let (name, targets) = &self.operations[position];
        let node = match targets {
            OperationTargets::Role(role) => role,
            OperationTargets::Nodes(nodes) if nodes.iter().all(|node| node != preferred) => {
                stream.pick(nodes).expect("a group has a node")
            }
            OperationTargets::Any | OperationTargets::Nodes(_) => preferred,
        };
        Action::Admin { operation: Operation::new(*name), node: Node::new(node), argument }
    }

    pub(super) fn has(&self, kind: &str) -> bool {
        self.kinds.contains(&kind)
    }

    /// Returns the kinds of steps that no random plan contains, or that depend on the recording run.
    pub(crate) fn left_out(&self) -> Vec<LeftOut> {
        let is_drawn = |name: &str| match name {
            _ if !self.has(name) => false,
            "admin" => !self.operations.is_empty() || self.recovery.is_some(),
            "wipe" => self.changes.has_wipes,
            "damage-file" => !self.changes.damaged_files.is_empty(),
            "upgrade" => self.upgrade.is_some(),
            "lose" => self.recovery.is_some() || self.changes.losing_groups.iter().any(|group| group.len() > 2),
            _ => faults::available(self).any(|fault| fault.kind == name),
        };
        let names = Action::KINDS.iter().map(|kind| kind.name).filter(|name| !is_drawn(name));
        let reason = "it is for written plans, or the system does not offer it";
        names.map(|name| LeftOut { target: Coverage::Step, name, reason }).collect()
    }
}
