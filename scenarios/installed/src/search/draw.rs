//! Builds one plan: it knows what the system offers, and collects the groups of steps.

use harness::{
    Stream,
    explored::Aim,
    plan::{Nanos, On, Ratio, Step, When},
    system::Setup as _,
};

use super::recordings::Reader;
use crate::spec::{
    SystemFile,
    faults::suitable,
    steps::{Action, Damage, Kind, Target},
};

/// The kinds of faults that end a program.
pub const ENDS: [Kind; 3] = [Kind::Kill, Kind::PowerLoss, Kind::Restart];

/// The kinds of faults that need more than a machine and a time.
pub const NOT_SINGLE: [Kind; 4] = [Kind::Hold, Kind::FailedCall, Kind::Damage, Kind::Sweep];

/// The state of a plan while it is drawn.
pub struct Draw<'a> {
    pub system: &'a SystemFile,
    pub recordings: Reader<'a>,
    pub stream: Stream,
    pub endpoints: Vec<String>,
    /// The time with faults.
    pub time: Nanos,
    /// The time that the plan's steps need beyond their share of the overtime.
    pub overtime: Nanos,
    /// The kinds of faults that the system can take, and those of them that this plan takes as second faults.
    pub allowed: Vec<Kind>,
    pub kinds: Vec<Kind>,
    /// The places that the plan aims at, with the numbers of their steps in its only chain.
    pub aims: Vec<Aim>,
    /// The groups, each with its beginning. In their steps, `after` counts from their own first step.
    groups: Vec<(Nanos, Vec<Step<Action>>)>,
}

impl<'a> Draw<'a> {
    pub fn new(system: &'a SystemFile, time: Nanos, recordings: Reader<'a>, mut stream: Stream) -> Self {
        let allowed = if system.has_faults { suitable(system) } else { Vec::new() };
        let is_single = |kind: &Kind| !NOT_SINGLE.contains(kind) && (*kind != Kind::Upgrade || system.has_rollback);
        // Plans with few kinds of steps reach states that plans with all kinds miss.
        let mut kinds: Vec<Kind> = allowed.iter().copied().filter(is_single).collect();
        let some: Vec<Kind> = kinds.iter().copied().filter(|_| stream.ratio(1, 2)).collect();
        if !some.is_empty() {
            kinds = some;
        }
        Self {
            system,
            recordings,
            stream,
            endpoints: system.endpoints(),
            time,
            overtime: Nanos::ZERO,
            allowed,
            kinds,
            aims: Vec::new(),
            groups: Vec::new(),
        }
    }

    /// All steps, in the order of their groups.
    pub fn finish(mut self) -> Vec<Step<Action>> {
        self.groups.sort_by_key(|(at, _)| *at);
        let mut all: Vec<Step<Action>> = Vec::new();
        for (_, steps) in self.groups {
            let before = all.len() as u64;
            all.extend(steps.into_iter().map(|mut step| {
                match &mut step.when {
                    When::After { step, .. } | When::On(On { after: Some(step), .. }) => *step += before,
                    When::At(_) | When::On(_) => {}
                }
                step
            }));
        }
        all
    }

    /// Adds the last faults of a plan whose steps do not wait for the system.
    pub fn end(&mut self) {
        let ends = self.allowed_of(&ENDS);
        let last = crate::run::finale(self.time);
        // Replicas hide what a single machine has lost, so only this shows writes that no disk has kept.
        if self.allows(Kind::PowerLoss) {
            // At the end of the run, the power loss disturbs no other situation.
            let at = if self.stream.ratio(1, 3) { self.moment() } else { last };
            return self.end_all(Kind::PowerLoss, at);
        }
        // The last read then gets the data from the disks.
        if let Some(kind) = self.stream.pick(&ends).copied() {
            return self.end_all(kind, last);
        }
        // A step that needs a connection or an event may do nothing.
        let unsure = [&NOT_SINGLE[..], &[Kind::Reset, Kind::Forget, Kind::Upgrade]].concat();
        let sure: Vec<Kind> = self.allowed.iter().copied().filter(|kind| !unsure.contains(kind)).collect();
        if let Some(kind) = self.stream.pick(&sure).copied() {
            let node = self.victim();
            let at = self.moment();
            let lasting = self.short();
            let action = self.action(kind, node, lasting);
            self.add(at, vec![Step { when: When::At(at), action }]);
        }
    }

    fn end_all(&mut self, kind: Kind, at: Nanos) {
        let nodes = self.members();
        let step = |name| Step { when: When::At(at), action: self.action(kind, Target::new(name), Nanos::millis(500)) };
        let steps = nodes.into_iter().map(step).collect();
        self.add(at, steps);
    }

    /// An admin table for this machine, or for another one if it does not work on that.
    pub fn admin_on(&mut self, admin: usize, node: &str) -> Action {
        let names = self.nodes_of_admin(admin);
        let node = names.iter().find(|name| *name == node).or_else(|| self.stream.pick(&names));
        Action::Admin { name: self.system.operator.admins[admin].name.clone(), node: node.map(Target::new) }
    }

    /// The machines that an admin table can work on. The list is empty for a table that names a role or a single
    /// machine.
    pub fn nodes_of_admin(&self, admin: usize) -> Vec<String> {
        let admin = &self.system.operator.admins[admin];
        let holders = self.system.holders();
        let is_meant = |(position, node): &(usize, &crate::spec::Node)| match &admin.node {
            Some(name) => node.kind == *name,
            None => holders.contains(position) || holders.is_empty() && !node.is_spare,
        };
        self.system.nodes.iter().enumerate().filter(is_meant).map(|(_, node)| node.name.clone()).collect()
    }

    /// A file of one machine is damaged, and another one has an outage. More faults could take the other copies away.
    pub fn damage(&mut self) {
        let has_files = |node: &usize| !self.system.nodes[*node].damage.is_empty();
        let nodes: Vec<usize> = self.system.members().filter(has_files).collect();
        let Some(node) = self.stream.pick(&nodes).copied() else { return };
        let path = self.pick(&self.system.nodes[node].damage.clone());
        let kind = self.pick(Damage::ALL);
        let node = Target::new(&self.system.nodes[node].name);
        let place = Ratio::percent(self.stream.range(0..=100) as u32);
        let at = self.moment();
        let ends = self.allowed_of(&ENDS);
        self.add(at, vec![Step { when: When::At(at), action: Action::Damage { node, path, place, kind } }]);
        if let Some(kind) = self.stream.pick(&ends).copied() {
            let node = self.victim();
            let at = self.moment();
            let lasting = self.long();
            let action = self.action(kind, node, lasting);
            self.add(at, vec![Step { when: When::At(at), action }]);
        }
    }

    pub fn add(&mut self, at: Nanos, steps: Vec<Step<Action>>) {
        self.groups.push((at, steps));
    }

    pub fn allows(&self, kind: Kind) -> bool {
        self.allowed.contains(&kind)
    }

    pub fn allowed_of(&self, kinds: &[Kind]) -> Vec<Kind> {
        kinds.iter().copied().filter(|kind| self.allows(*kind)).collect()
    }

    /// The admin tables that random plans of this system can have, by position.
    pub fn admins(&self) -> Vec<usize> {
        let admins = &self.system.operator.admins;
        let machines = self.system.members().count() as u64;
        (0..admins.len()).filter(|admin| admins[*admin].is_drawn && admins[*admin].machines <= machines).collect()
    }

    /// The positions of the admin tables that random plans can have, and that are single commands.
    pub fn commands(&self) -> Vec<usize> {
        self.admins().into_iter().filter(|admin| self.is_command(*admin)).collect()
    }

    pub fn is_command(&self, admin: usize) -> bool {
        self.system.operator.admins[admin].is_command
    }

    pub fn members(&self) -> Vec<String> {
        let struck = self.system.members().filter(|node| !self.system.nodes[*node].is_kept_up);
        struck.map(|node| self.system.nodes[node].name.clone()).collect()
    }

    pub fn upgradable(&self) -> Vec<String> {
        let can: Vec<_> = self.system.nodes.iter().filter(|node| node.upgrade.is_some()).collect();
        let has_member = can.iter().any(|node| !node.is_spare);
        can.into_iter()
            .filter(|node| node.is_spare != has_member)
            .map(|node| node.name.clone())
            // With `rolling = false`, the step for one machine upgrades all.
            .take(if self.system.is_rolling { usize::MAX } else { 1 })
            .collect()
    }

    /// Draws the target of a fault: a machine, or a role.
    pub fn victim(&mut self) -> Target {
        let roles: Vec<String> = self.system.operator.roles.iter().map(|(name, _)| name.clone()).collect();
        let names = if !roles.is_empty() && self.stream.ratio(1, 4) { roles } else { self.members() };
        Target::new(self.pick(&names))
    }

    pub fn pick<T: Clone>(&mut self, all: &[T]) -> T {
        self.stream.pick(all).expect("the list is not empty").clone()
    }

    /// Draws a time within the time with faults.
    pub fn moment(&mut self) -> Nanos {
        self.before(self.time)
    }

    pub fn before(&mut self, time: Nanos) -> Nanos {
        Nanos::millis(self.stream.below((time.0 / 1_000_000).max(1)))
    }

    /// Draws the length of an outage that few systems notice.
    pub fn short(&mut self) -> Nanos {
        Nanos::millis(self.stream.range(1..=4) * 100)
    }

    /// Draws the length of an outage that is long enough for a failover.
    pub fn long(&mut self) -> Nanos {
        Nanos::millis((self.time.0 / 1_000_000 * self.stream.range(25..=70) / 100).max(1))
    }
}
