//! Plans that hold threads at functions, to find races between two system calls.
//!
//! A plan has a few rounds. Each brings a situation about, holds some threads in it, and ends with a check: a later
//! write would hide a lost one. The plan has no other faults before its end, so that it shrinks well.

use harness::plan::{Nanos, On, When};

use super::{
    chain::Chain,
    draw::Draw,
    places::{Place, Places},
    situation::Situation,
    spread,
};
use crate::{
    run::counts::COUNT_MAX,
    spec::{
        entries::{ENTERS, FUNCTION},
        steps::Action,
    },
};

/// The rounds of a plan, and the holds of a round.
const ROUNDS: u64 = 4;
const HOLDS: usize = 10;

/// The bounds of a hold. A busy host takes the CPU from a thread for as long, and so does a quota of a container.
const LASTING: [Nanos; 2] = [Nanos::millis(10), Nanos::millis(250)];

/// The bounds of the time of a round.
const ROUND: [Nanos; 2] = [Nanos::secs(1), Nanos::secs(8)];

/// About the time between two rounds.
const BETWEEN: Nanos = Nanos::secs(2);

impl Draw<'_> {
    /// The steps of the plan with this number. `subject` is that of the scenario.
    pub fn holds(&mut self, subject: Option<Situation>, number: u64) {
        let members = self.members();
        let mut others = self.situations();
        others
            .retain(|it| *it != Situation::Work && !it.is_final(self.system) && self.recordings.places(*it).is_some());
        let rounds = self.rounds(subject);
        let mut chain = Chain::new(self);
        chain.live();
        for round in 0..rounds {
            // Normal work takes turns with the other situations.
            let turn = number.wrapping_mul(rounds).wrapping_add(round);
            let other =
                (turn / 2).checked_rem(others.len() as u64).filter(|_| turn % 2 == 1).map(|at| others[at as usize]);
            let situation = subject.or(other).unwrap_or(Situation::Work);
            if let Some(places) = chain.draw.recordings.places(situation) {
                chain.round(situation, places);
            }
        }
        chain.end(&members[..1]);
    }

    /// The number of rounds of a plan with holds. Only plans with checks are sure to get overtime, so the rounds of
    /// other plans must fit into `time`.
    fn rounds(&self, subject: Option<Situation>) -> u64 {
        match self.recordings.places(subject.unwrap_or(Situation::Work)) {
            _ if subject.is_some_and(|it| it.is_final(self.system)) => 1,
            Some(places) if !self.recordings.can_check() => {
                (self.time.0 / (places.took.clamp(ROUND[0], ROUND[1]).0 + BETWEEN.0)).clamp(1, ROUNDS)
            }
            _ => ROUNDS,
        }
    }

    /// A function, and the entry at which to hold it.
    pub fn place(&mut self, places: &Places) -> (String, u64) {
        if places.rare.is_empty() || !places.frequent.is_empty() && self.stream.ratio(1, 4) {
            return (self.pick(&places.frequent).function, self.stream.range(1..=u64::from(COUNT_MAX)));
        }
        let own: Vec<&Place> = places.rare.iter().filter(|place| place.is_own).collect();
        let place = self.stream.pick(&own).copied().filter(|_| self.stream.ratio(3, 4)).cloned();
        let Place { function, count, .. } = place.unwrap_or_else(|| self.pick(&places.rare));
        (function, self.stream.range(1..=count))
    }
}

impl Chain<'_, '_> {
    fn round(&mut self, situation: Situation, places: &Places) {
        let center = self.draw.pick(&self.draw.centers(situation));
        let first = self.begin(situation, &center, std::slice::from_ref(&center));
        let within = Nanos::millis(places.took.clamp(ROUND[0], ROUND[1]).0 / 1_000_000);
        let mut drawn = Vec::new();
        for _ in 0..HOLDS {
            let place = self.draw.place(places);
            if !drawn.contains(&place) {
                let on = On { nth: place.1, ..On::new(ENTERS, within).with(FUNCTION, &place.0[..]).after(first) };
                let lasting = spread(&mut self.draw.stream, LASTING[0], LASTING[1]);
                self.beside(When::On(on), Action::Hold { lasting });
                drawn.push(place);
            }
        }
        // The round lasts equally long with and without the holds whose function never comes.
        self.pause(Nanos(within.0 + LASTING[1].0));
        self.work(1);
        self.check();
    }
}
