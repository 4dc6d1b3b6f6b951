//! Faults of random plans that strike at events: a sync, a rename, a line of a log.
//!
//! Each moment of a recording run gets the same share of the faults, however often it comes. Changes of files get at
//! least half of them, because logs have far more moments.

use harness::plan::{Nanos, On, Step, When};

use super::{
    groups::{Draw, ENDS},
    recording::Moment,
    situation::Situation,
    spread,
};
use crate::spec::{
    operator::SAME,
    steps::{Action, Kind, Target},
};

/// The time that most systems need to work again after a short strike.
const ROUND: Nanos = Nanos::millis(1500);

/// The most strikes of one group.
const STRIKES_MAX: u64 = 8;

/// A moment, and how often it came.
type Aim = (Moment, u64);

impl Draw<'_> {
    /// Strikes at one moment of the normal work, again and again: the state differs each time. Returns false if the
    /// system has no such moment.
    pub fn aim_at_any(&mut self) -> bool {
        let Some(aim) = self.choose(self.moments(Situation::Work)) else { return false };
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
        let situation = self.pick(&[Situation::Start, Situation::CatchUp, Situation::Rejoin]);
        let (usual, mut later) = (self.moments(Situation::Work), self.moments(situation));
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
            if round + 1 == rounds {
                self.check_after(&mut steps, Nanos::ZERO);
            }
            self.add(at, steps);
        }
    }

    fn strike_into(&mut self, steps: &mut Vec<Step<Action>>, admin: usize, kind: Kind, is_last: bool) {
        let took = self.recordings.first(Situation::Admin(admin)).map_or(Nanos::secs(1), |recorded| recorded.took);
        let aims = self.moments(Situation::Admin(admin));
        match self.choose(aims).filter(|_| kind == Kind::Hold || self.stream.ratio(3, 4)) {
            Some(aim) => self.strike_at(steps, &aim, kind, is_last),
            None if kind == Kind::Hold => {}
            None => {
                let wait = spread(&mut self.stream, Nanos::millis(1), took);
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

    fn moments(&self, situation: Situation) -> Vec<Aim> {
        self.recordings.first(situation).into_iter().flat_map(|recorded| recorded.moments.clone()).collect()
    }

    fn choose(&mut self, aims: Vec<Aim>) -> Option<Aim> {
        let (lines, files): (Vec<Aim>, Vec<Aim>) = aims.into_iter().partition(|(moment, _)| moment.fact == "log");
        let are_files = lines.is_empty() || !files.is_empty() && self.stream.ratio(1, 2);
        self.stream.pick(if are_files { &files } else { &lines }).cloned()
    }
}
