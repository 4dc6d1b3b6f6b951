//! The letters of a round. They come from the system file, and none has a weight.

use harness::Seed;

use super::{
    covering,
    draw::{Draw, ENDS},
};
use crate::spec::{
    operator::BY_TRAFFIC,
    settings::SearchPart,
    steps::{Isolation, Kind},
};

/// The letters of one round.
#[derive(Clone)]
pub struct Letters {
    pub condition: Condition,
    pub victim: Victim,
    pub age: Age,
    pub activity: Activity,
    pub fault: Option<Kind>,
    pub whom: Whom,
    pub moment: Moment,
    pub onset: Onset,
    pub aftermath: Aftermath,
}

/// The state of the cluster during the activity.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Condition {
    Healthy,
    /// A fault of this kind lasts.
    Fault(Kind),
    Isolated(Isolation),
    SeveralDown,
    /// One leader after another has been taken away.
    Series,
    /// Some machines have changed their release, or all have the other one, or all the first one again.
    Mixed,
    Upgraded,
    RolledBack,
}

/// The machine that a condition concerns.
#[derive(Clone)]
pub enum Victim {
    /// Any one of these machines, which are of one kind.
    Of(Vec<String>),
    Role(String),
}

/// The time between the condition and the activity.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Age {
    New,
    Short,
    Long,
}

/// The thing that the system does in a round.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Activity {
    Work,
    Idle,
    /// The condition ends. If the round has no lasting condition, a program crashes and starts again.
    Return,
    /// One machine changes its release.
    Upgrade,
    /// The admin table at this position runs.
    Admin(usize),
    /// Several tables follow each other.
    Tables,
    /// Several commands begin together.
    Together,
}

/// The machines that the fault of a round is injected into.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Whom {
    /// The machine of the awaited event.
    Same,
    Any,
    All,
}

/// The kind of event at which the fault comes.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Moment {
    Time,
    FileOperation,
    Write,
    Log,
    Sent,
    Received,
    Function,
    /// A call that can fail.
    Call,
}

/// The point at which the activity begins.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Onset {
    Any,
    /// The activity begins while a thread is held at a file operation of normal work.
    InWork,
    /// The activity begins while a thread is held at a file operation of a machine that returns or starts again.
    InReturn,
    /// The activity begins while a thread is held at a function of normal work.
    InFunction,
}

/// The end of a round.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Aftermath {
    Check,
    Work,
    SecondFault,
    /// All machines lose power before the condition ends.
    PowerLoss,
    Idle,
    /// The condition lasts into the next round.
    Leave,
}

/// All letters of a system.
pub struct Alphabet {
    conditions: Vec<Condition>,
    victims: Vec<Victim>,
    activities: Vec<Activity>,
    faults: Vec<Option<Kind>>,
    onsets: Vec<Onset>,
    aftermaths: Vec<Aftermath>,
}

const AGES: [Age; 3] = [Age::New, Age::Short, Age::Long];
const WHOMS: [Whom; 3] = [Whom::Same, Whom::Any, Whom::All];
const MOMENTS: [Moment; 8] = {
    use Moment::*;
    [Time, FileOperation, Write, Log, Sent, Received, Function, Call]
};

/// The letters that are possible.
fn possible<T>(all: impl IntoIterator<Item = (T, bool)>) -> Vec<T> {
    all.into_iter().filter(|(_, is_possible)| *is_possible).map(|(letter, _)| letter).collect()
}

impl Alphabet {
    pub fn of(draw: &Draw<'_>) -> Self {
        let system = draw.system;
        let admins = draw.admins();
        let composes = system.searches_with(SearchPart::ComposedFaults);
        let can_end = !draw.allowed_of(&ENDS).is_empty();
        let faults = draw.allowed.iter().copied().filter(|kind| ![Kind::Damage, Kind::Sweep].contains(kind));
        let activities = [
            (Activity::Work, true),
            (Activity::Idle, system.has_faults && system.searches_with(SearchPart::Idling)),
            (Activity::Return, can_end),
            (Activity::Upgrade, draw.allows(Kind::Upgrade)),
            (Activity::Tables, !admins.is_empty()),
            (Activity::Together, !draw.commands().is_empty()),
        ];
        let pairs = system.searches_with(SearchPart::Pairs);
        let has_long_holds = draw.allows(Kind::Hold) && system.searches_with(SearchPart::LongHolds);
        Self {
            conditions: conditions(draw),
            victims: victims(draw),
            activities: possible(activities).into_iter().chain(admins.into_iter().map(Activity::Admin)).collect(),
            faults: [None].into_iter().chain(faults.map(Some)).collect(),
            onsets: possible([
                (Onset::Any, true),
                (Onset::InWork, pairs),
                (Onset::InReturn, pairs && can_end),
                (Onset::InFunction, pairs && has_long_holds),
            ]),
            aftermaths: possible([
                (Aftermath::Check, true),
                (Aftermath::Work, true),
                (Aftermath::SecondFault, composes && can_end),
                (Aftermath::PowerLoss, composes && can_end),
                (Aftermath::Idle, system.searches_with(SearchPart::Idling)),
                (Aftermath::Leave, composes),
            ]),
        }
    }

    /// The letters of the round with this number.
    pub fn letters(&self, seed: Seed, number: u64) -> Letters {
        let sizes = [
            self.conditions.len(),
            self.activities.len(),
            self.faults.len(),
            self.victims.len(),
            AGES.len(),
            WHOMS.len(),
            MOMENTS.len(),
            self.onsets.len(),
            self.aftermaths.len(),
        ];
        let [condition, activity, fault, victim, age, whom, moment, onset, aftermath] =
            covering::row(sizes, seed, number);
        Letters {
            condition: self.conditions[condition],
            victim: self.victims[victim].clone(),
            age: AGES[age],
            activity: self.activities[activity],
            fault: self.faults[fault],
            whom: WHOMS[whom],
            moment: MOMENTS[moment],
            onset: self.onsets[onset],
            aftermath: self.aftermaths[aftermath],
        }
    }
}

fn conditions(draw: &Draw<'_>) -> Vec<Condition> {
    let composes = draw.system.searches_with(SearchPart::ComposedFaults);
    let members = draw.members().len();
    let can_end = !draw.allowed_of(&ENDS).is_empty();
    let can_upgrade = draw.allows(Kind::Upgrade);
    // A hold needs an event, and isolations have letters of their own.
    let lasts = |kind: Kind| composes && kind.lasts() && ![Kind::Hold, Kind::Isolate].contains(&kind);
    let faults = draw.allowed.iter().map(|kind| (Condition::Fault(*kind), lasts(*kind)));
    let isolations = Isolation::ALL.iter().map(|how| {
        let links = match how {
            Isolation::Alone => Kind::Isolate,
            Isolation::WithClients | Isolation::OneLink => Kind::Partition,
            Isolation::Deaf | Isolation::Mute => Kind::Cut,
        };
        (Condition::Isolated(*how), composes && draw.allows(Kind::Isolate) && draw.allows(links))
    });
    let others = [
        (Condition::Healthy, true),
        (Condition::SeveralDown, composes && can_end && members > 2),
        (Condition::Series, composes && draw.can_rotate()),
        (Condition::Mixed, can_upgrade && draw.upgradable().len() > 1),
        (Condition::Upgraded, can_upgrade),
        (Condition::RolledBack, can_upgrade && draw.system.has_rollback),
    ];
    possible(others.into_iter().chain(faults).chain(isolations))
}

fn victims(draw: &Draw<'_>) -> Vec<Victim> {
    let members = draw.members();
    let mut kinds = Vec::<(&str, Vec<String>)>::new();
    for node in draw.system.nodes.iter().filter(|it| members.contains(&it.name)) {
        match kinds.iter_mut().find(|(kind, _)| *kind == node.kind) {
            Some((_, names)) => names.push(node.name.clone()),
            None => kinds.push((&node.kind, vec![node.name.clone()])),
        }
    }
    let roles = draw.system.operator.roles.iter().map(|(name, _)| name.clone());
    let roles = roles.chain((members.len() > 1).then(|| BY_TRAFFIC[0].to_owned()));
    kinds.into_iter().map(|(_, names)| Victim::Of(names)).chain(roles.map(Victim::Role)).collect()
}

impl Condition {
    /// Whether the condition is a fault that `heal` ends.
    pub const fn lasts(self) -> bool {
        matches!(self, Self::Fault(_) | Self::Isolated(_) | Self::SeveralDown | Self::Series)
    }
}
