//! The long rounds of the grammar. A plan has a few, and `letters` chooses the letters of each.
//!
//! A round brings a condition about and lets it age. Then come an activity and a fault, and at last an aftermath. What
//! the letters leave open is drawn evenly. All times are multiples of one unit, which follows from `time`.

mod conditions;
mod faults;

use std::collections::BTreeSet;

use harness::{
    Seed,
    plan::{Nanos, When},
};

use super::{
    chain::Chain,
    draw::{Draw, ENDS},
    families::Turn,
    focus::Focus,
    letters::{Activity, Aftermath, Age, Alphabet, Condition, Letters, Onset, Victim},
    situation::Situation,
    spread,
};
use crate::spec::steps::{Action, Kind, Target};

/// The rounds of a plan.
const ROUNDS: u64 = 4;

/// The number of units in `time`. A round takes about five.
const UNITS: u64 = 20;

/// One in this many plans may idle for minutes, which costs as much as all its rounds.
const IDLING: u64 = 3;

/// The most tables of one activity.
const TABLES_MAX: u64 = 6;

/// The bounds of an idle time after a round. Many timers ring after a minute or two.
const IDLE: [Nanos; 2] = [Nanos::secs(15), Nanos::secs(130)];

/// The way in which the steps of a plan follow each other.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Pace {
    /// The steps wait for the system, and aim at the events of recording runs.
    Waiting,
    /// The steps aim at the events of recording runs, but fit into `time`, because the run cannot hold the clients.
    Timed,
    /// The steps fit into `time`, and need no recording run.
    Blind,
}

/// The rounds of a plan in the making.
struct Rounds<'d, 'a> {
    chain: Chain<'d, 'a>,
    pace: Pace,
    unit: Nanos,
    /// The machines that have the other release.
    upgraded: BTreeSet<String>,
    /// The procedures so far. Each changes the system for good, so it comes once.
    procedures: BTreeSet<usize>,
    may_idle: bool,
}

/// A round in the making.
struct Round {
    letters: Letters,
    /// The machine on which the round is centered. `victim` is the machine or the role of its condition.
    center: String,
    victim: Target,
}

impl Draw<'_> {
    /// The steps of a plan. `seed` is the same for all plans of a scenario.
    pub fn long_rounds(&mut self, &Turn { subject, focus, pace, number, .. }: &Turn<'_>, seed: Seed) {
        let alphabet = Alphabet::of(self);
        let members = self.members();
        let unit = Nanos(self.time.0 / UNITS);
        let upgraded = BTreeSet::new();
        let procedures = BTreeSet::new();
        let may_idle = number.is_multiple_of(IDLING);
        let mut rounds = Rounds { chain: Chain::new(self), pace, unit, upgraded, procedures, may_idle };
        rounds.live();
        for round in 0..ROUNDS {
            let mut letters = alphabet.letters(seed, number.wrapping_mul(ROUNDS).wrapping_add(round));
            subject.into_iter().for_each(|subject| rounds.bring_in(subject, round, &mut letters));
            if focus.is_asked {
                rounds.concentrate(focus, &mut letters);
            }
            rounds.round(letters);
        }
        // The rounds seldom leave all machines upgraded, but the last checks must see that state, too.
        if subject == Some(Situation::Upgrade) && rounds.chain.draw.allows(Kind::Upgrade) && number.is_multiple_of(2) {
            rounds.change_releases(Condition::Upgraded);
        }
        let mut chain = rounds.chain;
        if pace == Pace::Waiting {
            chain.then(Action::Heal { node: None });
            chain.work(2);
            let last = [chain.draw.pick(&members)];
            return chain.end(&last);
        }
        if !chain.is_passive() {
            chain.finish();
        }
        self.end();
    }
}

impl Rounds<'_, '_> {
    /// Puts the subject of the scenario, an admin table or an upgrade, into every second round, from the first one on.
    fn bring_in(&mut self, subject: Situation, round: u64, letters: &mut Letters) {
        match subject {
            _ if round % 2 == 1 => {}
            Situation::Admin(admin) if self.chain.draw.admins().contains(&admin) => {
                letters.activity = Activity::Admin(admin);
                // Without overtime, a condition that waits for the system might use up the time.
                if round == 0 && self.pace != Pace::Waiting {
                    (letters.condition, letters.age, letters.onset) = (Condition::Healthy, Age::Short, Onset::Any);
                }
            }
            Situation::Upgrade if self.chain.draw.allows(Kind::Upgrade) => {
                let changes = [Condition::Mixed, Condition::Upgraded, Condition::RolledBack];
                let change = self.chain.draw.pick(&changes[..if round == 0 { 2 } else { 3 }]);
                self.change_releases(change);
            }
            _ => {}
        }
    }

    /// Replaces the activity of a round by one of the focus, and its fault or its condition, too.
    fn concentrate(&mut self, focus: &Focus, letters: &mut Letters) {
        let draw = &mut *self.chain.draw;
        letters.activity = match draw.stream.pick(&focus.situations(draw.system, &draw.situations())) {
            None => letters.activity,
            Some(Situation::Admin(admin)) => Activity::Admin(*admin),
            Some(Situation::Upgrade) => Activity::Upgrade,
            Some(Situation::Work) => Activity::Work,
            Some(_) if draw.allowed_of(&ENDS).is_empty() => letters.activity,
            Some(Situation::Start | Situation::Stop | Situation::CatchUp | Situation::Rejoin) => Activity::Return,
        };
        let mut kinds = focus.faults(&draw.allowed);
        kinds.retain(|kind| ![Kind::Damage, Kind::Sweep].contains(kind));
        match draw.stream.pick(&kinds).copied() {
            Some(kind) if kind.lasts() && kind != Kind::Hold && draw.stream.ratio(1, 2) => {
                letters.condition = Condition::Fault(kind);
            }
            kind => letters.fault = kind.or(letters.fault),
        }
    }

    fn round(&mut self, mut letters: Letters) {
        if matches!(letters.activity, Activity::Admin(admin) if self.procedures.contains(&admin)) {
            letters.activity = Activity::Work;
        }
        // A return or a pause cannot begin inside something else.
        if matches!(letters.activity, Activity::Return | Activity::Idle) {
            letters.onset = Onset::Any;
        }
        let round = self.centered(letters);
        let age = match round.letters.age {
            Age::New => Nanos::ZERO,
            Age::Short => self.time_between(Nanos(self.unit.0 / 6), self.unit),
            // Without overtime, all rounds must fit into `time`.
            Age::Long => self.units(1, if self.pace == Pace::Waiting { 8 } else { 4 }),
        };
        self.condition(&round, age);
        self.chain.pause(age);
        let fault = self.activity_and_fault(&round);
        self.aftermath(&round, fault);
    }

    fn centered(&mut self, letters: Letters) -> Round {
        let draw = &mut *self.chain.draw;
        let names = if let Victim::Of(names) = &letters.victim { names.clone() } else { draw.members() };
        let center = draw.pick(&names);
        let victim = Target::new(if let Victim::Role(role) = &letters.victim { role } else { &center });
        Round { letters, center, victim }
    }

    /// Returns the step with which the fault begins.
    fn activity_and_fault(&mut self, round: &Round) -> u64 {
        let mut start = self.chain.then(Action::Mark {});
        if round.letters.onset != Onset::Any {
            let hold = self.hold_for_onset(round, start);
            start = self.chain.follow(hold, Action::Mark {});
        }
        let fault = self.fault(round, start);
        self.activity(round, start);
        fault
    }

    /// Begins the activity after a step. Returns its first step.
    fn activity(&mut self, round: &Round, after: u64) -> u64 {
        // Tables work on the machine of the held thread.
        let node = if round.letters.onset == Onset::Any { "" } else { &round.center[..] };
        match round.letters.activity {
            Activity::Idle if self.pace == Pace::Waiting => {
                let lasting = self.units(1, 4);
                self.chain.then(Action::Idle { lasting })
            }
            Activity::Work | Activity::Idle => {
                let wait = self.time_between(Nanos(self.unit.0 / 6), self.unit);
                self.chain.beside(When::After { step: after, wait }, Action::Mark {})
            }
            Activity::Return => self.come_back(round, after),
            Activity::Upgrade => {
                let action = self.change_of_one(&round.center);
                self.chain.follow(after, action)
            }
            Activity::Admin(admin) => {
                let action = self.table(admin, node);
                self.chain.follow(after, action)
            }
            Activity::Tables | Activity::Together => {
                self.tables(round.letters.activity == Activity::Together, node, after)
            }
        }
    }

    fn table(&mut self, admin: usize, node: &str) -> Action {
        let is_repeated = !self.chain.draw.is_command(admin) && !self.procedures.insert(admin);
        if is_repeated { Action::Mark {} } else { self.chain.draw.admin_on(admin, node) }
    }

    fn tables(&mut self, are_together: bool, node: &str, after: u64) -> u64 {
        let mut steps = Vec::new();
        let mut last = after;
        for _ in 0..self.chain.draw.stream.range(2..=TABLES_MAX) {
            let mut all = if are_together { self.chain.draw.commands() } else { self.chain.draw.admins() };
            all.retain(|admin| !self.procedures.contains(admin));
            let admin = self.chain.draw.stream.pick(&all).copied();
            let action = admin.map_or(Action::Mark {}, |admin| self.table(admin, node));
            let wait = if are_together || steps.is_empty() {
                Nanos::ZERO
            } else {
                self.time_between(Nanos(self.unit.0 / 500), Nanos(self.unit.0 / 3))
            };
            last = self.chain.beside(When::After { step: last, wait }, action);
            steps.push(last);
        }
        steps[0]
    }

    /// Ends the condition after the step `after`. If the round has no lasting condition, a program crashes and starts
    /// again.
    fn come_back(&mut self, round: &Round, after: u64) -> u64 {
        let action = if round.letters.condition.lasts() {
            Action::Heal { node: None }
        } else {
            self.crash(Target::new(&round.center))
        };
        let step = self.chain.follow(after, action);
        self.chain.beside(When::After { step, wait: Nanos(self.unit.0 / 2) }, Action::Mark {});
        step
    }

    /// Waits for the activity and for the step of the fault, and ends the round.
    fn aftermath(&mut self, round: &Round, fault: u64) {
        let aftermath = round.letters.aftermath;
        if aftermath == Aftermath::SecondFault {
            self.second_fault(round, fault);
        }
        self.settle();
        if aftermath == Aftermath::PowerLoss {
            let members = self.chain.draw.members();
            match self.chain.draw.allows(Kind::PowerLoss) {
                true => self.chain.crash(Kind::PowerLoss, &members),
                false => self.chain.crash_somehow(&members),
            };
        }
        if self.pace != Pace::Waiting || aftermath == Aftermath::Leave {
            return;
        }
        self.chain.then(Action::Heal { node: None });
        match aftermath {
            Aftermath::Idle if std::mem::take(&mut self.may_idle) => {
                let lasting = spread(&mut self.chain.draw.stream, IDLE[0], IDLE[1]);
                self.chain.draw.overtime.0 += lasting.0;
                self.chain.then(Action::Idle { lasting });
            }
            Aftermath::Work | Aftermath::Idle => self.chain.live(),
            _ => {}
        }
        self.chain.check();
    }

    /// Waits for all that has begun, or for about the time that this takes.
    fn settle(&mut self) {
        match self.pace {
            Pace::Waiting => drop(self.chain.work(0)),
            Pace::Timed | Pace::Blind => self.chain.pause(Nanos(2 * self.unit.0)),
        }
    }

    /// The clients work for a while.
    fn live(&mut self) {
        match self.pace {
            Pace::Waiting => drop(self.chain.work(8)),
            Pace::Timed | Pace::Blind => {
                let time = self.time_between(Nanos(self.unit.0 / 2), self.unit);
                self.chain.pause(time);
            }
        }
    }

    /// Draws a time between `least` and `most` units. A unit is the plan's `time` divided by `UNITS`.
    fn units(&mut self, least: u64, most: u64) -> Nanos {
        spread(&mut self.chain.draw.stream, Nanos(self.unit.0 * least), Nanos(self.unit.0 * most))
    }

    fn time_between(&mut self, least: Nanos, most: Nanos) -> Nanos {
        spread(&mut self.chain.draw.stream, least, most)
    }
}
