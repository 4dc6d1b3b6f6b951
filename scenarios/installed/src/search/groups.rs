//! Groups of steps after which systems often fail. A plan has several, and they overlap.

use harness::{
    Stream,
    plan::{Nanos, Node, On, Ratio, Step, When},
    system::Setup as _,
};

use super::{chain::ANSWER, recordings::Reader, spread};
use crate::spec::{
    Description,
    faults::suitable,
    operator::SAME,
    settings::{SearchPart, Settings},
    steps::{Action, Damage, Kind, Target},
};

/// The kinds of faults that end a program.
pub const ENDS: [Kind; 3] = [Kind::Kill, Kind::PowerLoss, Kind::Restart];

/// The first groups of [`Draw::group`] have a long outage or several faults.
pub const GROUPS_COMPOSED: u64 = 8;

/// A plan in the making.
pub struct Draw<'a> {
    pub system: &'a Description,
    pub settings: &'a Settings,
    pub recordings: Reader<'a>,
    pub stream: Stream,
    pub endpoints: Vec<String>,
    /// The time with faults.
    pub time: Nanos,
    /// The time that its steps need beyond their share of the overtime.
    pub overtime: Nanos,
    /// The kinds of faults that the system can take, and those of them that this plan prefers.
    pub allowed: Vec<Kind>,
    pub kinds: Vec<Kind>,
    /// The groups, each with its beginning. In their steps, `after` counts from their own first step.
    groups: Vec<(Nanos, Vec<Step<Action>>)>,
}

impl<'a> Draw<'a> {
    pub fn new(
        (system, settings): (&'a Description, &'a Settings),
        time: Nanos,
        recordings: Reader<'a>,
        mut stream: Stream,
    ) -> Self {
        let allowed = if settings.has_faults { suitable(system, settings) } else { Vec::new() };
        // Without a way back, an upgrade goes through all machines.
        let is_single = |kind: &Kind| {
            ![Kind::Hold, Kind::Damage].contains(kind) && (*kind != Kind::Upgrade || settings.has_rollback)
        };
        // Plans with few kinds of steps reach states that plans with all kinds miss.
        let mut kinds: Vec<Kind> = allowed.iter().copied().filter(is_single).collect();
        let some: Vec<Kind> = kinds.iter().copied().filter(|_| stream.ratio(1, 2)).collect();
        if !some.is_empty() {
            kinds = some;
        }
        Self {
            system,
            settings,
            recordings,
            stream,
            endpoints: system.endpoints(),
            time,
            overtime: Nanos::ZERO,
            allowed,
            kinds,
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

    /// One group with faults.
    pub fn fault(&mut self) {
        self.group(12);
    }

    /// One of the first so many groups.
    pub fn group(&mut self, count: u64) {
        let (ends, can_split) = (self.allowed_of(&ENDS), self.allows(Kind::Isolate));
        let composes = !ends.is_empty() && self.settings.searches_with(SearchPart::ComposedFaults);
        match self.stream.below(count) {
            _ if self.kinds.is_empty() => {}
            0 | 1 if composes => self.outage(&ends),
            2 | 3 if composes && can_split => self.inside_partition(&ends),
            4 | 5 if composes => self.during_recovery(&ends),
            6 | 7 if self.aim_at_any() => {}
            _ => {
                let (kind, node) = (self.pick(&self.kinds.clone()), self.victim());
                let lasting = Nanos::millis(100 << self.stream.below(8));
                let (at, action) = (self.moment(), self.action(kind, node, lasting));
                self.add(at, vec![Step { when: When::At(at), action }]);
            }
        }
    }

    /// A machine stays down for so long that others replace it.
    fn outage(&mut self, ends: &[Kind]) {
        let (kind, node, at, lasting) = (self.pick(ends), self.victim(), self.moment(), self.long());
        let mut steps = vec![Step { when: When::At(at), action: self.action(kind, node, lasting) }];
        self.check_after(&mut steps, lasting);
        self.add(at, steps);
    }

    /// Sometimes adds a check, a while after the last step.
    pub fn check_after(&mut self, steps: &mut Vec<Step<Action>>, wait: Nanos) {
        if self.stream.ratio(1, 2) && self.settings.searches_with(SearchPart::Checks) && self.recordings.can_check() {
            let when = When::After { step: steps.len() as u64, wait };
            steps.push(Step { when, action: Action::Check { lasting: None } });
        }
    }

    /// Asks the invariants just before each crash whose time and machine are known.
    pub fn ask_before_crashes(&mut self) {
        let (last, members) = (crate::run::finale(self.time), self.members());
        let ask = |step: &Step<Action>| match (&step.when, step.action.target()) {
            (When::At(at), Some(node)) if (ANSWER..last).contains(at) && self.asks_before(step.action.sort()) => {
                members.iter().any(|name| name == node.as_str()).then(|| (Nanos(at.0 - ANSWER.0), node.clone()))
            }
            _ => None,
        };
        for (at, node) in self.groups.iter().flat_map(|(_, steps)| steps).filter_map(ask).collect::<Vec<_>>() {
            self.add(at, vec![Step { when: When::At(at), action: Action::Ask { node } }]);
        }
    }

    /// One machine is cut off, and meanwhile others end: some of them, or the whole other side.
    fn inside_partition(&mut self, ends: &[Kind]) {
        let (mut nodes, lasting) = (self.members(), self.long());
        self.stream.shuffle(&mut nodes);
        let at = self.before(Nanos(self.time.0.saturating_sub(lasting.0)));
        let cut = self.action(Kind::Isolate, Target::new(&nodes[0]), lasting);
        let mut steps = vec![Step { when: When::At(at), action: cut }];
        let whole = self.stream.ratio(2, 3);
        for node in nodes.split_off(usize::from(whole)) {
            if whole || self.stream.ratio(1, 2) {
                let (kind, wait, down) =
                    (self.pick(ends), self.before(lasting).max(self.before(lasting)), self.short());
                steps.push(Step {
                    when: When::After { step: 1, wait },
                    action: self.action(kind, Target::new(node), down),
                });
            }
        }
        self.add(at, steps);
    }

    /// A machine ends, and faults strike while it recovers.
    fn during_recovery(&mut self, ends: &[Kind]) {
        let (kind, node, at) = (self.pick(ends), self.victim(), self.moment());
        let mut down = if self.stream.ratio(1, 3) { self.long() } else { self.short() };
        let mut steps = vec![Step { when: When::At(at), action: self.action(kind, node, down) }];
        for _ in 0..self.stream.range(1..=3) {
            if !self.aim_at_recovery(&mut steps) {
                let wait = Nanos(down.0 + spread(&mut self.stream, Nanos::millis(1), Nanos::secs(1)).0);
                let (when, kind) = (When::After { step: steps.len() as u64, wait }, self.pick(ends));
                down = self.short();
                steps.push(Step { when, action: self.action(kind, Target::new(SAME), down) });
            }
        }
        self.check_after(&mut steps, down);
        self.add(at, steps);
    }

    /// The last faults of a plan.
    pub fn end(&mut self) {
        let steps = || self.groups.iter().flat_map(|(_, steps)| steps);
        // A step that waits for a fact, or that needs a connection, may do nothing.
        let is_sure = |step: &Step<Action>| {
            let is_timed = matches!(step.when, When::At(_));
            is_timed
                && step.action.target().is_some()
                && !matches!(step.action, Action::Admin { .. } | Action::Upgrade { .. })
        };
        let has_sure_fault = steps().any(is_sure);
        let has_power_loss = steps().any(|step| is_sure(step) && matches!(step.action, Action::PowerLoss { .. }));
        let (ends, last) = (self.allowed_of(&ENDS), crate::run::finale(self.time));
        // Replicas hide what a single machine has lost, so only this shows writes that no disk has kept.
        if self.allows(Kind::PowerLoss) && !has_power_loss {
            // At the end, it disturbs no other situation.
            let at = if self.stream.ratio(1, 3) { self.moment() } else { last };
            self.end_all(Kind::PowerLoss, at);
        } else if !ends.is_empty() && (!has_sure_fault || self.stream.ratio(1, 2)) {
            // The last read then gets the data from the disks.
            let kind = self.pick(&ends);
            self.end_all(kind, last);
        } else if !has_sure_fault {
            let sure: Vec<Kind> = self
                .allowed
                .iter()
                .copied()
                .filter(|kind| ![Kind::Reset, Kind::Forget, Kind::Hold, Kind::Damage, Kind::Upgrade].contains(kind))
                .collect();
            if let Some(kind) = self.stream.pick(&sure).copied() {
                let (node, at, lasting) = (self.victim(), self.moment(), self.short());
                let action = self.action(kind, node, lasting);
                self.add(at, vec![Step { when: When::At(at), action }]);
            }
        }
    }

    fn end_all(&mut self, kind: Kind, at: Nanos) {
        let nodes = self.members();
        let step = |name| Step { when: When::At(at), action: self.action(kind, Target::new(name), Nanos::millis(500)) };
        let steps = nodes.into_iter().map(step).collect();
        self.add(at, steps);
    }

    /// An admin table, a few times if it is a command.
    pub fn admin(&mut self, admin: usize) {
        for _ in 0..if self.is_command(admin) { self.stream.range(1..=3) } else { 1 } {
            let (at, action) = (self.moment(), self.admin_action(admin));
            self.add(at, vec![Step { when: When::At(at), action }]);
        }
    }

    pub fn admin_action(&mut self, admin: usize) -> Action {
        self.admin_on(admin, "")
    }

    /// An admin table for this machine, or for another one if it does not work on that.
    pub fn admin_on(&mut self, admin: usize, node: &str) -> Action {
        let names = self.nodes_of_admin(admin);
        let node = names.iter().find(|name| *name == node).or_else(|| self.stream.pick(&names));
        Action::Admin { name: self.settings.operator.admins[admin].name.clone(), node: node.map(Target::new) }
    }

    /// The machines that an admin table can work on. One that names a role or a machine has none.
    pub fn nodes_of_admin(&self, admin: usize) -> Vec<String> {
        let admin = &self.settings.operator.admins[admin];
        let nodes = self.system.nodes.iter().zip(&self.settings.nodes).enumerate();
        let holders = self.settings.holders();
        let is_meant =
            |(position, (_, settings)): &(usize, (_, &crate::spec::settings::NodeSettings))| match &admin.node {
                Some(name) => settings.kind == *name,
                None => holders.contains(position) || holders.is_empty() && !settings.is_spare,
            };
        nodes.filter(is_meant).map(|(_, (node, _))| node.name.clone()).collect()
    }

    /// An upgrade of one machine after the other. It goes through, or stops half-way, and may go back. Returns
    /// whether it does.
    pub fn roll(&mut self) -> bool {
        let mut nodes = self.upgradable();
        self.stream.shuffle(&mut nodes);
        let goes_back = self.settings.has_rollback && self.stream.ratio(1, 2);
        if goes_back || self.settings.has_rollback && self.stream.ratio(1, 3) {
            nodes.truncate(self.stream.range(1..=(nodes.len() as u64 - 1).max(1)) as usize);
        }
        let back = nodes.iter().rev().filter(|_| goes_back).map(|node| (node.clone(), true));
        let all: Vec<(String, bool)> = nodes.iter().map(|node| (node.clone(), false)).chain(back).collect();
        let (at, pause_max) = (self.before(Nanos(self.time.0 / 5)), Nanos(self.time.0 / 2 / all.len() as u64));
        let (mut steps, mut when) = (Vec::new(), When::At(at));
        for (node, back) in all {
            steps.push(Step { when, action: Action::Upgrade { node: Target::new(&node), back } });
            let ready = On::new("ready", self.time).by(&Node::new(node)).after(steps.len() as u64);
            steps.push(Step { when: When::On(ready), action: Action::Mark {} });
            when = When::After { step: steps.len() as u64, wait: self.before(pause_max) };
        }
        steps.pop();
        self.add(at, steps);
        goes_back
    }

    pub fn damage(&mut self) {
        let has_files = |node: &usize| !self.settings.nodes[*node].damage.is_empty();
        let nodes: Vec<usize> = self.settings.members().filter(has_files).collect();
        let Some(node) = self.stream.pick(&nodes).copied() else { return };
        let (path, kind) = (self.pick(&self.settings.nodes[node].damage.clone()), self.pick(Damage::ALL));
        let (node, place) =
            (Target::new(&self.system.nodes[node].name), Ratio::percent(self.stream.range(0..=100) as u32));
        let (at, ends) = (self.moment(), self.allowed_of(&ENDS));
        self.add(at, vec![Step { when: When::At(at), action: Action::Damage { node, path, place, kind } }]);
        if !ends.is_empty() {
            self.outage(&ends);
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
        let (admins, machines) = (&self.settings.operator.admins, self.settings.members().count() as u64);
        (0..admins.len()).filter(|admin| admins[*admin].is_drawn && admins[*admin].machines <= machines).collect()
    }

    /// Those of them that are commands.
    pub fn commands(&self) -> Vec<usize> {
        self.admins().into_iter().filter(|admin| self.is_command(*admin)).collect()
    }

    pub fn is_command(&self, admin: usize) -> bool {
        self.settings.operator.admins[admin].is_command
    }

    pub fn members(&self) -> Vec<String> {
        let struck = self.settings.members().filter(|node| !self.settings.nodes[*node].is_kept_up);
        struck.map(|node| self.system.nodes[node].name.clone()).collect()
    }

    pub fn upgradable(&self) -> Vec<String> {
        let nodes = self.system.nodes.iter().zip(&self.settings.nodes);
        let can: Vec<_> = nodes.filter(|(node, _)| node.upgrade.is_some()).collect();
        let has_member = can.iter().any(|(_, settings)| !settings.is_spare);
        can.into_iter()
            .filter(|(_, settings)| settings.is_spare != has_member)
            .map(|(node, _)| node.name.clone())
            // With `rolling = false`, the step for one machine upgrades all.
            .take(if self.settings.is_rolling { usize::MAX } else { 1 })
            .collect()
    }

    /// A machine, or a role.
    pub fn victim(&mut self) -> Target {
        let roles: Vec<String> = self.settings.operator.roles.iter().map(|(name, _)| name.clone()).collect();
        let names = if !roles.is_empty() && self.stream.ratio(1, 4) { roles } else { self.members() };
        Target::new(self.pick(&names))
    }

    pub fn pick<T: Clone>(&mut self, all: &[T]) -> T {
        self.stream.pick(all).expect("the list is not empty").clone()
    }

    /// A time in the run.
    pub fn moment(&mut self) -> Nanos {
        self.before(self.time)
    }

    pub fn before(&mut self, time: Nanos) -> Nanos {
        Nanos::millis(self.stream.below((time.0 / 1_000_000).max(1)))
    }

    /// An outage that few systems notice.
    pub fn short(&mut self) -> Nanos {
        Nanos::millis(self.stream.range(1..=4) * 100)
    }

    /// An outage that is long enough for a failover.
    pub fn long(&mut self) -> Nanos {
        Nanos::millis((self.time.0 / 1_000_000 * self.stream.range(25..=70) / 100).max(1))
    }
}
