//! Notes which activities have happened during which conditions of the cluster.

use std::collections::BTreeSet;

use harness::{evidence::Row, explored::Aim};

use super::{faults::Faults, servers::Servers};
use crate::{
    run::core::{Core, Phase},
    spec::{SystemFile, faults, settings::SearchPart, steps::Kind},
};

/// The pairs of a run.
#[derive(Default)]
pub struct Pairs {
    seen: BTreeSet<(Condition, Activity)>,
    /// The number of operations that clients had begun at the last look.
    begun: u64,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Condition {
    Healthy,
    Fault(Kind),
    Down,
    SeveralDown,
    Mixed,
    Upgraded,
}

/// Something that the system does.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Activity {
    Work,
    Idle,
    /// A program starts again.
    Return,
    Upgrade,
    /// The admin table at this position begins.
    Admin(usize),
}

/// The kinds of faults whose condition is that a program is down.
const ENDS: [Kind; 3] = [Kind::Kill, Kind::PowerLoss, Kind::Restart];

impl Pairs {
    /// Notes work if the clients have begun further operations. `begun` is their number so far.
    pub fn follow_clients(&mut self, core: &Core<'_>, faults: &Faults, servers: &Servers, begun: u64) {
        if std::mem::replace(&mut self.begun, begun) < begun {
            self.note(core, faults, servers, Activity::Work);
        }
    }

    /// Notes an activity that begins now.
    pub fn note(&mut self, core: &Core<'_>, faults: &Faults, servers: &Servers, activity: Activity) {
        if core.phase() != Phase::Work {
            return;
        }
        let (mut down, mut upgradable, mut upgraded) = (0, 0, 0);
        for node in core.machines.members() {
            down += usize::from(!servers.runs(node) && !servers.is_done(node));
            upgradable += usize::from(core.system.nodes[node].upgrade.is_some());
            upgraded += usize::from(core.is_upgraded(node));
        }
        let mut is_healthy = true;
        let mut note_condition = |condition| {
            self.seen.insert((condition, activity));
            is_healthy = false;
        };
        match down {
            0 => {}
            1 => note_condition(Condition::Down),
            _ => note_condition(Condition::SeveralDown),
        }
        if upgraded > 0 && upgraded < upgradable {
            note_condition(Condition::Mixed);
        }
        if upgraded > 0 && upgraded == upgradable {
            note_condition(Condition::Upgraded);
        }
        for position in faults.lasting_steps() {
            note_condition(Condition::Fault(core.plan.steps[position].action.sort()));
        }
        if is_healthy {
            self.seen.insert((Condition::Healthy, activity));
        }
    }

    /// Returns a row for each pair that has happened, as far as random plans can have it.
    pub fn rows(&self, system: &SystemFile) -> Vec<(Row, u64)> {
        let conditions = conditions(system);
        let activities = activities(system);
        let row = |(condition, activity): &(Condition, Activity)| {
            let mut aim = Aim::default();
            (aim.is_pair, aim.is_hit) = (true, true);
            (aim.situation, aim.situations) = (condition.name().to_owned(), conditions.len() as u64);
            (aim.subject, aim.subjects) = (activity.name(system), activities.len() as u64);
            (Row::Aim(aim), 1)
        };
        self.seen.iter().filter(|pair| conditions.contains(&pair.0) && activities.contains(&pair.1)).map(row).collect()
    }
}

fn conditions(system: &SystemFile) -> Vec<Condition> {
    let allowed = faults::suitable(system);
    let can_end = ENDS.iter().any(|kind| allowed.contains(kind));
    let upgradable = system.members().filter(|node| system.nodes[*node].upgrade.is_some()).count();
    let states = [
        (Condition::Healthy, true),
        (Condition::Down, can_end),
        (Condition::SeveralDown, can_end && system.members().count() > 1),
        (Condition::Mixed, allowed.contains(&Kind::Upgrade) && upgradable > 1 && system.is_rolling),
        (Condition::Upgraded, allowed.contains(&Kind::Upgrade)),
    ];
    let lasting = allowed.iter().filter(|kind| kind.lasts() && !ENDS.contains(kind)).copied().map(Condition::Fault);
    states.into_iter().filter(|(_, is_possible)| *is_possible).map(|(it, _)| it).chain(lasting).collect()
}

fn activities(system: &SystemFile) -> Vec<Activity> {
    let allowed = faults::suitable(system);
    let own = [
        (Activity::Work, system.workloads.iter().any(|workload| workload.has_clients())),
        (Activity::Idle, system.searches_with(SearchPart::Idling)),
        (Activity::Return, ENDS.iter().any(|kind| allowed.contains(kind))),
        (Activity::Upgrade, allowed.contains(&Kind::Upgrade)),
    ];
    let admins = system.operator.admins.iter().enumerate().filter(|(_, admin)| admin.is_drawn);
    let own = own.into_iter().filter(|(_, is_possible)| *is_possible).map(|(it, _)| it);
    own.chain(admins.map(|(position, _)| Activity::Admin(position))).collect()
}

impl Condition {
    const fn name(self) -> &'static str {
        match self {
            Self::Healthy => "healthy",
            Self::Fault(kind) => kind.as_str(),
            Self::Down => "down",
            Self::SeveralDown => "several down",
            Self::Mixed => "mixed releases",
            Self::Upgraded => "upgraded",
        }
    }
}

impl Activity {
    fn name(self, system: &SystemFile) -> String {
        match self {
            Self::Admin(admin) => return format!("admin {}", system.operator.admins[admin].name),
            Self::Work => "work",
            Self::Idle => "idle",
            Self::Return => "return",
            Self::Upgrade => "upgrade",
        }
        .to_owned()
    }
}
