//! The situations in which a system has crash points, and the steps that bring each about.

use harness::plan::Nanos;

use super::{
    chain::{Chain, UNTIL_HEALED},
    draw::{Draw, ENDS},
};
use crate::spec::{
    SystemFile,
    steps::{Action, Kind, Target},
};

/// The writes that a member misses in a long absence. Systems with small thresholds then send it a snapshot.
const MISSED: u64 = 50;

/// Something that a system does.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Situation {
    /// The admin table at this position runs.
    Admin(usize),
    /// A member returns from a long absence, in which the others have run commands and restarted.
    Rejoin,
    /// A program starts after a crash.
    Start,
    /// The system serves its clients.
    Work,
    /// A member returns from a short outage.
    CatchUp,
    /// A program stops cleanly.
    Stop,
    /// A program stops, and the other release starts.
    Upgrade,
}

/// The situations that share a recording run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Group {
    /// Normal work, the admin commands, the start and the stop.
    Main,
    /// The returns of a member, which take longest.
    Returns,
    /// A situation that changes the system for good.
    Final(Situation),
}

impl Situation {
    /// The situations other than admin tables.
    pub const OWN: [Self; 6] = [Self::Rejoin, Self::Start, Self::Work, Self::CatchUp, Self::Stop, Self::Upgrade];

    pub fn group(self, system: &SystemFile) -> Group {
        match self {
            _ if self.is_final(system) => Group::Final(self),
            _ if self.is_return() => Group::Returns,
            _ => Group::Main,
        }
    }

    /// The name of the situation in summaries.
    pub fn name(self, system: &SystemFile) -> String {
        match self {
            Self::Admin(admin) => return format!("admin {}", system.operator.admins[admin].name),
            Self::Rejoin => "rejoin",
            Self::Start => "start",
            Self::Work => "work",
            Self::CatchUp => "catch-up",
            Self::Stop => "stop",
            Self::Upgrade => "upgrade",
        }
        .to_owned()
    }

    /// Whether the situation changes the system for good. It then comes once in a run, and has a recording run of its
    /// own.
    pub fn is_final(self, system: &SystemFile) -> bool {
        self == Self::Upgrade || matches!(self, Self::Admin(admin) if !system.operator.admins[admin].is_command)
    }

    /// Whether a member returns from an outage in this situation.
    pub fn is_return(self) -> bool {
        matches!(self, Self::CatchUp | Self::Rejoin)
    }
}

impl Draw<'_> {
    /// The situations that the faults of the system file can bring about.
    pub fn situations(&self) -> Vec<Situation> {
        let can_end = !self.allowed_of(&ENDS).is_empty();
        let has_peers = self.system.members().count() > 1;
        let all = [
            (Situation::Start, can_end),
            (Situation::Rejoin, has_peers && (can_end || self.allows(Kind::Isolate))),
            (Situation::Work, true),
            (Situation::CatchUp, has_peers && can_end),
            (Situation::Stop, self.allows(Kind::Restart)),
            (Situation::Upgrade, self.allows(Kind::Upgrade)),
        ];
        let own = all.into_iter().filter(|(_, is_possible)| *is_possible).map(|(situation, _)| situation);
        own.chain(self.admins().into_iter().map(Situation::Admin)).collect()
    }

    /// The machines on which a recording run may center a situation. It prefers the first one.
    pub fn centers(&self, situation: Situation) -> Vec<String> {
        let mut names = match situation {
            Situation::Admin(admin) => self.nodes_of_admin(admin),
            Situation::Upgrade => self.upgradable(),
            // The first machine is often the primary.
            _ => self.members().into_iter().rev().collect(),
        };
        names.extend(names.is_empty().then(|| self.members().swap_remove(0)));
        names
    }
}

impl Chain<'_, '_> {
    /// Brings a situation about, with `center` as its machine. `nodes` are those that stop or start. Returns the step
    /// with which it begins.
    pub fn begin(&mut self, situation: Situation, center: &str, nodes: &[String]) -> u64 {
        match situation {
            Situation::Work => self.then(Action::Mark {}),
            Situation::Start => self.crash_somehow(nodes),
            Situation::Stop => self.crash(Kind::Restart, nodes),
            Situation::Upgrade => self.then(Action::Upgrade { node: Target::new(center), back: false }),
            Situation::Admin(admin) => {
                let action = self.draw.admin_on(admin, center);
                self.then(action)
            }
            Situation::CatchUp => {
                self.leave(center, &ENDS);
                self.then(Action::Work { writes: 5, lasting: Nanos::secs(8) });
                self.then(Action::Heal { node: None })
            }
            Situation::Rejoin => {
                // A member that has not restarted answers commands while it catches up.
                self.leave(center, &[Kind::Isolate, Kind::Kill, Kind::PowerLoss, Kind::Restart]);
                self.then(Action::Work { writes: MISSED, lasting: Nanos::secs(20) });
                let others: Vec<String> = self.draw.members().into_iter().filter(|node| node != center).collect();
                if let Some(first) = others.first() {
                    self.commands(first, None, 2);
                    self.crash_somehow(&others);
                    self.work(2);
                }
                self.then(Action::Heal { node: None })
            }
        }
    }

    /// Takes a machine away, by the first of these kinds that the system file allows.
    fn leave(&mut self, node: &str, kinds: &[Kind]) {
        if let Some(kind) = self.draw.allowed_of(kinds).first() {
            let action = self.draw.action(*kind, Target::new(node), UNTIL_HEALED);
            self.then(action);
        }
    }
}
