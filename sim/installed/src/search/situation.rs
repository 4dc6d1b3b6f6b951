//! Situations: the things that a system can be doing when a plan injects a fault, such as starting up or running an
//! admin command.
//!
//! Recording runs find the crash points of each situation. Plans then get the system into that situation in the same
//! way, with [`Chain::start_situation`].
//!
//! A situation is an activity that can be recorded. The `Activity` of a long round is a separate type, because it also
//! covers idle periods and several admin commands at once.

use harness::plan::Nanos;

use super::{
    builder::{CRASHES, PlanBuilder},
    chain::{Chain, UNTIL_HEALED},
};
use crate::spec::{
    SystemFile,
    operator::ProcedureAction,
    steps::{Action, StepKind, Target},
};

/// The number of client writes that a machine misses before it rejoins the cluster. Systems with low thresholds then
/// send it a snapshot.
const WRITES_MISSED_BEFORE_REJOIN: u64 = 50;

/// Something that a system can be doing when a plan injects a fault. Each situation has its own crash points.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Situation {
    /// An operator task runs: the `[admin.NAME]` table with this index.
    Admin(usize),
    /// A machine returns from a long outage, during which the others took writes, ran admin commands and restarted.
    Rejoin,
    /// A program starts after a crash.
    Start,
    /// Normal client work: the system serves its clients, and nothing else happens.
    Work,
    /// A machine returns from a short outage, during which it missed a few writes.
    CatchUp,
    /// A program shuts down cleanly.
    Stop,
    /// A program shuts down, and the other release starts on its data.
    Upgrade,
}

/// A set of situations (activities of the system, such as startup) that one recording run observes together. All faults
/// in a plan with short rounds target situations from one group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum SituationGroup {
    /// Normal client work, the admin commands, startup and shutdown.
    Main,
    /// Catching up and rejoining after an outage. These take the longest.
    Returns,
    /// A single situation that changes the system permanently: an admin procedure or the upgrade.
    OneOff(Situation),
}

impl Situation {
    /// All situations except for the admin tables, which the system file defines.
    pub const BUILT_IN: [Self; 6] = [Self::Rejoin, Self::Start, Self::Work, Self::CatchUp, Self::Stop, Self::Upgrade];

    /// Returns the group of situations with which this one shares a recording run.
    pub fn group(self, system: &SystemFile) -> SituationGroup {
        if self.is_one_off(system) {
            SituationGroup::OneOff(self)
        } else if self.is_return() {
            SituationGroup::Returns
        } else {
            SituationGroup::Main
        }
    }

    /// Returns the name that coverage summaries and `--focus` use, such as `catch-up` or `admin compact`.
    pub fn name(self, system: &SystemFile) -> String {
        let name = match self {
            Self::Admin(admin) => return format!("admin {}", system.operator.admins[admin].name),
            Self::Rejoin => "rejoin",
            Self::Start => "start",
            Self::Work => "work",
            Self::CatchUp => "catch-up",
            Self::Stop => "stop",
            Self::Upgrade => "upgrade",
        };
        name.to_owned()
    }

    /// Whether the situation changes the system permanently, as the upgrade and admin procedures do. Such a situation
    /// has its own recording run, and a plan with short rounds includes it at most once.
    pub fn is_one_off(self, system: &SystemFile) -> bool {
        self == Self::Upgrade || matches!(self, Self::Admin(admin) if !system.operator.admins[admin].is_command)
    }

    /// Whether the situation is a single admin command that runs on a node itself, where faults can hit it.
    pub fn is_local_command(self, system: &SystemFile) -> bool {
        let Self::Admin(admin) = self else { return false };
        let table = &system.operator.admins[admin];
        table.is_command && matches!(&table.steps[0].action, ProcedureAction::Run(command) if command.is_local)
    }

    /// Whether a machine returns to the cluster after an outage in this situation.
    pub fn is_return(self) -> bool {
        matches!(self, Self::CatchUp | Self::Rejoin)
    }
}

impl PlanBuilder<'_> {
    /// Returns the situations that plans can put this system into, such as startup or an admin command. They depend on
    /// its machines, its admin tables and the allowed faults.
    pub fn situations(&self) -> Vec<Situation> {
        let can_crash = self.allows_crashes();
        let has_peers = self.system.members().count() > 1;
        let built_in = [
            (Situation::Start, can_crash),
            (Situation::Rejoin, has_peers && (can_crash || self.allows(StepKind::Isolate))),
            (Situation::Work, true),
            (Situation::CatchUp, has_peers && can_crash),
            (Situation::Stop, self.allows(StepKind::Restart)),
            (Situation::Upgrade, self.allows(StepKind::Upgrade)),
        ];
        let possible = built_in.into_iter().filter(|(_, is_possible)| *is_possible).map(|(situation, _)| situation);
        possible.chain(self.runnable_admins().into_iter().map(Situation::Admin)).collect()
    }

    /// Returns the machines on which `situation` can take place, such as those that can be upgraded. The list is never
    /// empty, and recording runs start with its first machine.
    pub fn main_node_candidates(&self, situation: Situation) -> Vec<String> {
        let mut names = match situation {
            Situation::Admin(admin) => self.admin_nodes(admin),
            Situation::Upgrade => self.upgradable_nodes(),
            // The first machine is often the primary, so it comes last.
            _ => self.faultable_nodes().into_iter().rev().collect(),
        };
        if names.is_empty() {
            names.push(self.faultable_nodes().swap_remove(0));
        }
        names
    }
}

impl Chain<'_, '_> {
    /// Appends the steps that make the system do what `situation` names, such as restarting. Returns the number of the
    /// step at which that activity starts.
    ///
    /// `main_node` is the machine that is upgraded, returns from an outage, or runs the admin table. `restarted_nodes`
    /// are the machines that go down for [`Situation::Start`] and [`Situation::Stop`].
    pub fn start_situation(&mut self, situation: Situation, main_node: &str, restarted_nodes: &[String]) -> u64 {
        match situation {
            Situation::Work => self.then(Action::Mark {}),
            Situation::Start => self.crash_with_any_kind(restarted_nodes),
            Situation::Stop => self.crash(StepKind::Restart, restarted_nodes),
            Situation::Upgrade => self.then(Action::Upgrade { node: Target::new(main_node), back: false }),
            Situation::Admin(admin) => {
                let action = self.builder.admin_action(admin, main_node);
                self.then(action)
            }
            Situation::CatchUp => {
                self.take_out_until_healed(main_node, &CRASHES);
                self.then(Action::Work { writes: 5, lasting: Nanos::secs(8) });
                self.then(Action::Heal { node: None })
            }
            Situation::Rejoin => {
                // Isolation is preferred, because a machine that did not restart answers commands while it catches up.
                self.take_out_until_healed(
                    main_node,
                    &[StepKind::Isolate, StepKind::Kill, StepKind::PowerLoss, StepKind::Restart],
                );
                self.then(Action::Work { writes: WRITES_MISSED_BEFORE_REJOIN, lasting: Nanos::secs(20) });

                let mut others = self.builder.faultable_nodes();
                others.retain(|node| node != main_node);
                if let Some(first) = others.first() {
                    let count_max = 2;
                    self.add_commands(first, None, count_max);
                    self.crash_with_any_kind(&others);
                    self.work(2);
                }
                self.then(Action::Heal { node: None })
            }
        }
    }

    /// Appends a step that makes `node` unavailable until the next `heal` step, with the first of `kinds` that the
    /// system file allows. Appends nothing if it allows none.
    fn take_out_until_healed(&mut self, node: &str, kinds: &[StepKind]) {
        if let Some(kind) = self.builder.allowed_among(kinds).first() {
            let action = self.builder.fault_action(*kind, Target::new(node), UNTIL_HEALED);
            self.then(action);
        }
    }
}
