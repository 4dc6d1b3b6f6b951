//! The plans that each aim at one declaration of the system file, so that a default search tests all of them.
//!
//! Each does its part without other faults, which could prevent it, and ends with a crash.

use harness::{
    obligations::AimTurn,
    plan::{Nanos, Node, On, Ratio},
};

use super::{
    builder::{ANY_NODE, PlanBuilder},
    chain::{Chain, UNTIL_HEALED},
};
use crate::spec::{
    failpoints::Failpoint,
    faults::{OPT_IN_FAULTS, named_faults},
    steps::{Action, Damage, DiskFault, StepKind, Target},
};

/// Admin tables have scenarios of their own, so the first plans with this many turns go to other things.
const TURNS_BEFORE_ADMINS: usize = 4;

/// The most failpoints in one plan.
const FAILPOINTS_MAX: usize = 4;

/// The time that each admin table adds to a plan's limit, and the length of an optional fault.
const ADMIN_TIME: Nanos = Nanos::secs(8);
const FAULT_TIME: Nanos = Nanos::secs(2);

/// The number of writes before and after the subject of a plan.
const WRITES: u64 = 8;

/// A lagging machine misses this many writes, and up to this many commands on each of a few others.
const MISSED_WRITES: u64 = 32;
const COMMANDS_MAX: usize = 4;
const COMMAND_MACHINES_MAX: usize = 4;

/// The subject of a plan.
#[derive(Clone)]
enum Declaration<'a> {
    /// An upgrade of all machines, and their rollback.
    Upgrade,
    /// A pattern of `damage`, and the machines of its table.
    Damage(&'a str, Vec<String>),
    /// Each point with the machines of its table.
    Failpoints(Vec<(&'a Failpoint, Vec<String>)>),
    /// The faults that plans inject only if the file names them.
    OptionalFaults(Vec<StepKind>),
    /// Several commands, or one procedure.
    Admins(Vec<usize>),
}

/// The purpose of a seed of the general scenario.
pub enum SeedUse {
    /// The number of its plan in the family of declarations.
    Declaration(u64),
    /// Its position among the remaining seeds, from 1.
    Other(u64),
}

impl<'a> PlanBuilder<'a> {
    pub fn seed_use(&self, seed: u64) -> SeedUse {
        let turns = self.declaration_turns();
        let AimTurn { passes, earlier, is_aimed } = AimTurn::of(seed, turns.len());
        let plans_in = |turns: &[Option<_>]| turns.iter().flatten().count() as u64;
        let earlier_plans = passes * plans_in(&turns) + plans_in(&turns[..earlier]);
        if is_aimed && turns[earlier].is_some() {
            SeedUse::Declaration(earlier_plans)
        } else {
            SeedUse::Other(seed.wrapping_sub(earlier_plans))
        }
    }

    /// Adds the steps of plan `number` of the family.
    pub fn add_declaration_steps(&mut self, number: u64) {
        let mut declarations: Vec<_> = self.declaration_turns().into_iter().flatten().collect();
        let declaration = declarations.swap_remove((number % declarations.len() as u64) as usize);
        let nodes = self.faultable_nodes();
        let mut chain = Chain::new(self);
        chain.work_for(WRITES);
        match declaration {
            Declaration::Upgrade => chain.add_upgrade_and_rollback(),
            Declaration::Damage(pattern, machines) => {
                let node = Target::new(chain.builder.pick(&machines));
                let place = Ratio::percent(chain.builder.stream.range(0..=100) as u32);
                let kind = chain.builder.pick(Damage::ALL);
                chain.then(Action::Damage { node, path: pattern.to_owned(), place, kind });
            }
            Declaration::Failpoints(points) => {
                for (point, machines) in points {
                    chain.work_with_failpoint(point, &machines);
                    chain.add_catch_up(&machines);
                    chain.then(Action::Heal { node: None });
                    chain.work_for(1);
                }
            }
            Declaration::OptionalFaults(kinds) => kinds.into_iter().for_each(|kind| chain.add_optional_fault(kind)),
            Declaration::Admins(tables) => {
                for admin in tables {
                    chain.builder.add_overtime(ADMIN_TIME);
                    chain.add_admin(admin, ANY_NODE);
                    chain.work_for(1);
                }
            }
        }
        chain.work_for(WRITES);
        chain.finish_with_crash(&nodes[..1]);
    }

    /// Returns the declarations in the order of their turns. A turn with `None` goes to another family.
    fn declaration_turns(&self) -> Vec<Option<Declaration<'a>>> {
        if !self.system.has_faults || self.system.has_only_operations() || self.faultable_nodes().is_empty() {
            return Vec::new();
        }
        let mut turns = Vec::new();
        if self.allows(StepKind::Upgrade) {
            turns.push(Declaration::Upgrade);
        }

        let mut points: Vec<(&Failpoint, Vec<String>)> = Vec::new();
        let members: Vec<_> = self.system.members().map(|node| &self.system.nodes[node]).collect();
        for table in members.chunk_by(|one, next| one.kind == next.kind) {
            let machines: Vec<String> = table.iter().map(|node| node.name.clone()).collect();
            if self.allows(StepKind::Damage) {
                turns.extend(table[0].damage.iter().map(|pattern| Declaration::Damage(pattern, machines.clone())));
            }
            if self.allows(StepKind::Failpoint) && !table[0].is_kept_up {
                let by_name = table[0].failpoints.chunk_by(|one, next| one.name == next.name);
                points.extend(by_name.map(|actions| (&actions[0], machines.clone())));
            }
        }
        turns.extend(points.chunks(FAILPOINTS_MAX).map(|points| Declaration::Failpoints(points.to_vec())));

        let mut optional = self.allowed_among(&OPT_IN_FAULTS);
        optional.retain(|kind| named_faults(self.system).any(|name| name == kind.as_str()));
        if !optional.is_empty() {
            turns.push(Declaration::OptionalFaults(optional));
        }

        let mut turns: Vec<_> = turns.into_iter().map(Some).collect();
        let (commands, procedures): (Vec<_>, Vec<_>) =
            self.runnable_admins().into_iter().partition(|admin| self.is_command(*admin));
        turns.resize(turns.len().max(TURNS_BEFORE_ADMINS), None);
        if !commands.is_empty() {
            turns.push(Some(Declaration::Admins(commands)));
        }
        turns.extend(procedures.into_iter().map(|admin| Some(Declaration::Admins(vec![admin]))));
        turns
    }
}

impl Chain<'_, '_> {
    fn add_upgrade_and_rollback(&mut self) {
        let nodes = self.builder.upgradable_nodes();
        for node in nodes.iter().chain(nodes.iter().rev()) {
            let action @ Action::Upgrade { .. } = self.release_change_action(node) else { return };
            self.then(action);
            // A program may take a long time to stop, and the next change must not overtake this one.
            self.wait_for(On::new("ready", self.builder.fault_phase).by(&Node::new(node)));
            self.work_for(2);
        }
    }

    /// Lets one machine miss writes and all admin commands, and then return. Many failpoints are on that path.
    fn add_catch_up(&mut self, machines: &[String]) {
        let (lagging, others) = machines.split_last().expect("a table has a machine");
        let (node, can_lag) = (Target::new(lagging), !others.is_empty() && self.builder.allows(StepKind::Isolate));
        if can_lag {
            let isolation = self.builder.fault_action(StepKind::Isolate, node.clone(), UNTIL_HEALED);
            self.then(isolation);
            self.work_for(MISSED_WRITES);
        }
        // A command such as a compaction may matter only on the leader.
        for machine in machines.iter().take(others.len().clamp(1, COMMAND_MACHINES_MAX)) {
            self.add_commands(machine, None, COMMANDS_MAX);
        }
        if can_lag {
            self.then(Action::Heal { node: Some(node) });
            self.builder.add_overtime(FAULT_TIME);
            self.delay(FAULT_TIME);
            self.work_for(WRITES);
        }
    }

    /// Injects the fault into one machine of each table in turn, because only some of them may write.
    fn add_optional_fault(&mut self, kind: StepKind) {
        let mut nodes = self.builder.faultable_nodes();
        nodes.dedup_by_key(|node| self.builder.system.nodes.iter().find(|it| it.name == *node).map(|it| &it.kind));
        for node in nodes.into_iter().map(Target::new) {
            let action = match kind {
                StepKind::DiskFault => Action::DiskFault { node, kind: DiskFault::WriteEio, skip: 0, count: 1 },
                StepKind::KillProcess => Action::KillProcess { node, younger: 0 },
                _ => self.builder.fault_action(kind, node, FAULT_TIME),
            };
            self.then(action);
            self.work_for(WRITES);
            self.then(Action::Heal { node: None });
            self.work_for(1);
        }
    }
}
