//! Faults that strike at events: a sync, a rename, a line of a log.
//!
//! A *survey* is a run that notes the moments of a system: one with a few faults, and one for each admin table. It has
//! a fixed seed, so the plan of a seed stays the same. Each moment gets the same share of the faults, however often
//! it comes, and changes of files get at least half of them, because logs have far more moments.

use std::{cell::Cell, sync::OnceLock};

use harness::{
    Plan,
    plan::{Nanos, On, Step, When, vocabulary::HAND_WRITTEN},
    system::Unplanned,
};

use super::{
    situations::{Draw, ENDS},
    spread,
    survey::{self, Moment, Survey},
};
use crate::run::Observed;
use crate::spec::{
    Description, Installed,
    faults::suitable,
    knobs,
    operator::SAME,
    settings::{SearchPart, Settings},
    steps::{Action, Kind, Target},
};

/// The time before the first step of a survey. The lines of the start end in its first third.
const CALM: Nanos = Nanos::secs(6);

/// The effects of a command may come so long after its end.
const AFTERMATH: Nanos = Nanos::secs(1);

/// The time that most systems need to work again after a short strike.
const ROUND: Nanos = Nanos::millis(1500);

/// The most strikes of one situation.
const STRIKES_MAX: u64 = 8;

/// The surveys of a system. Each is made when a plan first needs it.
pub struct Surveys {
    system: Option<(Description, Settings)>,
    /// That with faults, then those of the admin tables.
    all: Vec<OnceLock<Survey>>,
}

/// The surveys as one plan sees them. It must not depend on those that only other plans have needed.
pub struct Reader<'a> {
    surveys: &'a Surveys,
    /// The admin table of the first one that has failed, and the cause.
    failed: Cell<Option<(Option<usize>, &'a str)>>,
}

/// A moment, and how often it came.
type Aim = (Moment, u64);

impl Surveys {
    /// The surveys of a system with its first choices, and its most machines.
    pub fn of(system: &Description, settings: &Settings) -> Self {
        let all = (0..=settings.operator.admins.len()).map(|_| OnceLock::new()).collect();
        let is_wanted = settings.searches_with(SearchPart::AimedFaults);
        Self { system: is_wanted.then(|| system.chosen(|choice| choice.extreme(true))), all }
    }

    /// No survey finds a moment.
    pub fn none() -> Self {
        Self { system: None, all: vec![OnceLock::new()] }
    }

    pub fn reader(&self) -> Reader<'_> {
        Reader { surveys: self, failed: Cell::new(None) }
    }

    fn plan(system: &Description, settings: &Settings, admin: Option<usize>) -> Plan<Installed> {
        let mut plan = Plan::new(HAND_WRITTEN, 0, system.clone());
        let calm = CALM.min(Nanos(system.limits.time.0 / 3));
        let at = |halves: u64, action| Step { when: When::At(Nanos(calm.0 / 2 * halves)), action };
        plan.knobs.set(knobs::SETTLED, true);
        plan.knobs.set(knobs::FORKS, true);
        plan.knobs.set(knobs::THROTTLE, true);
        plan.knobs.set(knobs::TIME, Nanos(3 * calm.0));
        if let Some(admin) = admin {
            plan.steps = vec![at(2, Action::Admin { name: settings.operator.admins[admin].name.clone(), node: None })];
            plan.knobs.set(knobs::TIME, Nanos(calm.0 + AFTERMATH.0));
        } else if suitable(system, settings).iter().any(|kind| ENDS.contains(kind)) {
            let members: Vec<usize> = settings.members().filter(|node| !settings.nodes[*node].is_kept_up).collect();
            let [first, last] = [0, members.len() - 1].map(|at| Target::new(&system.nodes[members[at]].name));
            let (long, short) = (Nanos(calm.0 * 3 / 4), Nanos::millis(100));
            plan.steps =
                vec![at(2, Action::Kill { node: first, down: long }), at(5, Action::Kill { node: last, down: short })];
        }
        plan
    }
}

impl<'a> Reader<'a> {
    /// The first survey that the plan has needed, and that has failed.
    pub fn failure(&self) -> Option<Unplanned<Installed>> {
        let ((admin, why), (system, settings)) = (self.failed.get()?, self.surveys.system.as_ref()?);
        Some(Unplanned::new(Surveys::plan(system, settings, admin), why))
    }

    fn get(&self, admin: Option<usize>) -> &'a Survey {
        let Surveys { system, all } = self.surveys;
        let make = |(system, settings): &(Description, Settings)| {
            survey::of(&Surveys::plan(system, settings, admin), settings)
        };
        let survey =
            all[admin.map_or(0, |admin| admin + 1)].get_or_init(|| system.as_ref().map(make).unwrap_or_default());
        if let Observed::Broken(why) = &survey.observed {
            self.failed.set(self.failed.get().or(Some((admin, why))));
        }
        survey
    }

    /// The time of the first step.
    fn calm(&self) -> Nanos {
        self.surveys.system.as_ref().map_or(CALM, |(system, _)| CALM.min(Nanos(system.limits.time.0 / 3)))
    }

    /// The moments that have come in a span of time.
    fn between(&self, admin: Option<usize>, from: Nanos, to: Nanos) -> Vec<Aim> {
        let count = |times: &[u64]| times.iter().filter(|at_ns| (from.0..to.0).contains(at_ns)).count() as u64;
        let moments = self.get(admin).moments.iter();
        moments.map(|(moment, times)| (moment.clone(), count(times))).filter(|(_, count)| *count > 0).collect()
    }
}

impl Draw<'_> {
    /// Strikes at one moment of the normal work, again and again: the state differs each time. Returns false if the
    /// system has no such moment.
    pub fn aim_at_any(&mut self) -> bool {
        let calm = self.surveys.calm();
        let Some(aim) = self.choose(self.surveys.between(None, Nanos(calm.0 / 3), calm)) else { return false };
        let Some(kind) = self.strike_kind() else { return false };
        let at = self.before(Nanos(self.time.0 / 2));
        let mut steps = vec![Step { when: When::At(at), action: Action::Mark {} }];
        let strikes = self.stream.range(1..=STRIKES_MAX);
        for left in (0..strikes).rev() {
            self.strike_at(&mut steps, &aim, kind, left == 0);
        }
        self.add(at, steps);
        true
    }

    /// Adds a strike at a moment that comes only after a fault. Returns false if it does not.
    pub fn aim_at_recovery(&mut self, steps: &mut Vec<Step<Action>>) -> bool {
        if self.stream.ratio(1, 2) {
            return false;
        }
        let calm = self.surveys.calm();
        let usual = self.surveys.between(None, Nanos(calm.0 / 3), calm);
        let mut later = self.surveys.between(None, calm, Nanos(u64::MAX));
        later.retain(|(moment, _)| usual.iter().all(|(known, _)| known != moment));
        let Some((aim, kind)) = self.choose(later).zip(self.strike_kind()) else { return false };
        self.strike_at(steps, &aim, kind, false);
        true
    }

    /// An admin table with a strike inside it. A command comes several times, each with a strike.
    pub fn aim_into(&mut self, admin: usize) {
        let most = (self.time.0 / ROUND.0).clamp(STRIKES_MAX / 2, 2 * STRIKES_MAX);
        let rounds = if self.is_command(admin) { self.stream.range(most / 2..=most) } else { 1 };
        let (share, mut kind) = (self.time.0 * 9 / 10 / rounds, self.strike_kind());
        for round in 0..rounds {
            // Before a procedure, the system must have lived, and after it, there must be time for faults.
            let at = Nanos::millis((share * round + share / 8 + self.before(Nanos(share * 5 / 8)).0) / 1_000_000);
            let mut steps = vec![Step { when: When::At(at), action: self.admin_action(admin) }];
            if self.stream.ratio(1, 4) {
                kind = self.strike_kind();
            }
            // Some bugs of a procedure need no fault, and a fault may hide them.
            if let Some(kind) = kind.filter(|_| self.is_command(admin) || self.stream.ratio(3, 4)) {
                self.strike_into(&mut steps, admin, kind, round + 1 == rounds);
            }
            self.add(at, steps);
        }
    }

    fn strike_into(&mut self, steps: &mut Vec<Step<Action>>, admin: usize, kind: Kind, is_last: bool) {
        let (calm, ended_ns) = (self.surveys.calm(), self.surveys.get(Some(admin)).ended_ns);
        let took = ended_ns.map_or(AFTERMATH, |ended_ns| Nanos(ended_ns.saturating_sub(calm.0)));
        let aims = self.surveys.between(Some(admin), calm, Nanos(calm.0 + took.0 + AFTERMATH.0));
        match self.choose(aims).filter(|_| kind == Kind::Hold || self.stream.ratio(3, 4)) {
            Some(aim) => self.strike_at(steps, &aim, kind, is_last),
            None if kind == Kind::Hold => {}
            None => {
                let wait = Nanos(self.stream.below(took.0 * 5 / 4 / 1000 + 1) * 1000);
                let action = self.strike(kind, is_last);
                steps.push(Step { when: When::After { step: steps.len() as u64, wait }, action });
            }
        }
    }

    /// Adds a strike at a moment after the last step: at once, or when the thread has gone on for a while.
    fn strike_at(&mut self, steps: &mut Vec<Step<Action>>, (moment, count): &Aim, kind: Kind, is_last: bool) {
        let on = On::new(&moment.fact, self.time).with(&moment.field, &moment.pattern[..]).after(steps.len() as u64);
        let most = if self.stream.ratio(1, 2) { 3 } else { 30 };
        let mut when = When::On(On { nth: self.stream.range(1..=most.min(*count)), ..on });
        if kind != Kind::Hold && self.stream.ratio(1, 2) {
            let wait = spread(&mut self.stream, Nanos(100_000), Nanos::millis(100));
            let is_held = self.allows(Kind::Hold) && self.stream.ratio(1, 3);
            let action = if is_held { Action::Hold { lasting: Nanos(2 * wait.0) } } else { Action::Mark {} };
            steps.push(Step { when, action });
            when = When::After { step: steps.len() as u64, wait };
        }
        steps.push(Step { when, action: self.strike(kind, is_last) });
    }

    /// A fault, mostly on the machine of the moment. If others are to follow, it is mostly short.
    fn strike(&mut self, kind: Kind, is_last: bool) -> Action {
        let node = if self.stream.ratio(3, 4) { Target::new(SAME) } else { self.victim() };
        let lasting = match self.stream.ratio(if is_last { 4 } else { 1 }, 6) {
            true => self.long(),
            false if ENDS.contains(&kind) => self.short(),
            false => spread(&mut self.stream, Nanos::millis(100), Nanos::secs(3)),
        };
        self.action(kind, node, lasting)
    }

    fn strike_kind(&mut self) -> Option<Kind> {
        let weighted =
            [[Kind::Kill; 4].as_slice(), &[Kind::PowerLoss; 3], &[Kind::Isolate, Kind::Pause, Kind::Hold, Kind::Stall]]
                .concat();
        let kinds = Some(self.allowed_of(&weighted)).filter(|kinds| !kinds.is_empty());
        self.stream.pick(&kinds.unwrap_or_else(|| self.allowed_of(&ENDS))).copied()
    }

    fn choose(&mut self, aims: Vec<Aim>) -> Option<Aim> {
        let (lines, files): (Vec<Aim>, Vec<Aim>) = aims.into_iter().partition(|(moment, _)| moment.fact == "log");
        let are_files = lines.is_empty() || !files.is_empty() && self.stream.ratio(1, 2);
        self.stream.pick(if are_files { &files } else { &lines }).cloned()
    }
}
