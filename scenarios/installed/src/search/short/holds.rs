//! A round in which a thread is held while something else happens.
//!
//! All that happens during the hold follows its step, so a hold whose function never comes costs nothing more.

use harness::{
    explored::Steps,
    plan::{Nanos, Node, On, When},
};
use machine::kernel::breakpoints::WATCHES;

use super::{
    aims::{Aim, Meanwhile, Spot},
    steps::{Rounds, steps},
};
use crate::{
    search::{
        draw::ENDS,
        places::{Place, Sort},
        situation::Situation,
        spread,
    },
    spec::{
        entries::{ENTERS, FUNCTION, RETURNS},
        operator::SAME,
        settings::SearchPart,
        steps::{Action, Isolation, Target},
    },
};

/// The bounds of a short hold. A busy host takes the CPU from a thread for as long, and so does a quota of a container.
const SHORT: [Nanos; 2] = [Nanos::millis(10), Nanos::millis(250)];

/// The bounds of a hold during an admin command, a stop or another fault.
const LONG: [Nanos; 2] = [Nanos::millis(400), Nanos::secs(4)];

/// The lengths of a hold during which only timers go on. Many ring after a few seconds, half a minute or a minute.
const OF_TIMERS: [Nanos; 4] = [Nanos::secs(3), Nanos::secs(12), Nanos::secs(28), Nanos::secs(65)];

/// The time for which a hold goes on after its machine is back, or after a procedure has begun. TCP takes some seconds
/// to notice that a link works again.
const AFTER_RETURN: Nanos = Nanos::secs(6);

/// The bounds of the time in which a held machine misses writes.
const ABSENCE: [Nanos; 2] = [Nanos::secs(1), Nanos::secs(8)];

/// The further functions at which a round with only short holds waits, as long as half of the watches are free.
const FURTHER_HOLDS: usize = 4;

/// The bounds of the time for which a step waits for its function.
const WITHIN: [Nanos; 2] = [Nanos::millis(300), Nanos::secs(8)];

/// The bounds of the time for which the first of two held threads runs alone.
const HEAD_START: [Nanos; 2] = [Nanos::millis(20), Nanos::millis(500)];

/// A hold that has been added.
struct Held {
    step: u64,
    lasting: Nanos,
    /// The machine of the hold: its name, or `same`.
    node: String,
}

impl Rounds<'_, '_, '_> {
    /// Brings the situation about, holds a thread in it, and lets something else happen.
    pub(super) fn hold(&mut self, aim: &Aim<'_>, meanwhile: Meanwhile, center: &str) -> Vec<Steps> {
        let lasting = self.lasting(meanwhile);
        if meanwhile == Meanwhile::Timers && self.chain.draw.stream.ratio(1, 2) {
            // The timers of a program count from its start, which may be only a moment ago.
            let lasting = spread(&mut self.chain.draw.stream, OF_TIMERS[0], OF_TIMERS[2]);
            self.chain.draw.overtime.0 += lasting.0;
            self.chain.then(Action::Idle { lasting });
        }
        self.chain.draw.overtime.0 += lasting.0;
        let is_anywhere = matches!(aim.situation, Situation::Work | Situation::Admin(_));
        let needs_name = matches!(meanwhile, Meanwhile::Situation(other) if other.is_return());
        let node = match aim.spot {
            Spot::Point(point, _) if !needs_name => self.node_of(aim.situation, point),
            _ => (!is_anywhere || needs_name).then(|| center.to_owned()),
        };
        let own = [node.clone().unwrap_or_else(|| center.to_owned())];
        let began = self.chain.begin(aim.situation, center, &own);
        let when = match aim.spot {
            Spot::Point(point, occurrence) => {
                let nth = self.nth(aim.situation, point, occurrence);
                self.chain.at_point(point, (began, node.as_deref(), nth))
            }
            Spot::Function(place) => self.at_function(aim.situation, place, (began, node.as_deref())),
            Spot::End => unreachable!("a hold needs an event"),
        };
        let step = self.chain.beside(when, Action::Hold { lasting });
        let held = Held { step, lasting, node: node.unwrap_or_else(|| SAME.to_owned()) };
        match meanwhile {
            Meanwhile::Situation(Situation::Work) if lasting <= SHORT[1] => self.further_holds(aim, began),
            Meanwhile::Timers => {
                self.chain.follow(step, Action::Idle { lasting });
                // The operator takes its steps in turn, so the next one has to come after this one.
                self.chain.work(0);
            }
            _ => self.during(&held, meanwhile),
        }
        // A write may hide a lost one, but it may also be the first to meet the damage.
        let writes = self.chain.draw.stream.below(2);
        self.chain.work(writes);
        vec![steps(began, step)]
    }

    /// Draws the longest time of a hold.
    fn lasting(&mut self, meanwhile: Meanwhile) -> Nanos {
        let draw = &mut *self.chain.draw;
        let may_be_long = draw.system.searches_with(SearchPart::LongHolds);
        match meanwhile {
            Meanwhile::Timers => draw.pick(&OF_TIMERS),
            Meanwhile::Situation(Situation::Work) if !may_be_long || draw.stream.ratio(3, 4) => {
                spread(&mut draw.stream, SHORT[0], SHORT[1])
            }
            Meanwhile::Situation(Situation::CatchUp) => Nanos(ABSENCE[0].0 + AFTER_RETURN.0),
            Meanwhile::Situation(Situation::Rejoin) => {
                // The recording of normal work has as many writes as a member misses before it rejoins.
                let took = draw.recordings.recorded(Situation::Work).map_or(ABSENCE[1], |work| work.took);
                Nanos::millis((Nanos(took.0 / 2).clamp(ABSENCE[0], ABSENCE[1]).0 + AFTER_RETURN.0) / 1_000_000)
            }
            Meanwhile::Situation(other) if other.is_final(draw.system) => AFTER_RETURN,
            Meanwhile::Situation(_) | Meanwhile::Fault => spread(&mut draw.stream, LONG[0], LONG[1]),
        }
    }

    /// Returns the condition that waits for the entry or the return of a function, from a step on.
    pub(super) fn at_function(
        &mut self,
        situation: Situation,
        place: &Place,
        (began, node): (u64, Option<&str>),
    ) -> When {
        self.watches += 1;
        let draw = &mut *self.chain.draw;
        let nth = place.nth(&mut draw.stream, draw.system);
        // At a return, a hold would stop all goroutines.
        let fact = if !place.is_of_go && draw.stream.ratio(2, 5) { RETURNS } else { ENTERS };
        let took = draw.recordings.places(situation).map_or(WITHIN[1], |places| places.took);
        let expected = match place.sort {
            Sort::Frequent => Nanos(took.0 / 4),
            _ if nth == 1 => Nanos(2 * place.first.0),
            _ => took,
        };
        let slack = if situation.is_return() { AFTER_RETURN } else { WITHIN[0] };
        let within = Nanos::millis((expected.min(WITHIN[1]).0 + slack.0) / 1_000_000);
        let on = On::new(fact, within).with(FUNCTION, &place.function[..]).after(began);
        When::On(On { nth, node: node.map(Node::new), ..on })
    }

    /// Adds short holds at other functions, because each is cheap while only the clients go on.
    fn further_holds(&mut self, aim: &Aim<'_>, began: u64) {
        let has_functions = matches!(aim.spot, Spot::Function(_));
        let places = has_functions.then(|| self.chain.draw.recordings.places(aim.situation)).flatten();
        for _ in 0..FURTHER_HOLDS.min((WATCHES / 2).saturating_sub(self.watches)) {
            let Some(place) = places.and_then(|places| places.draw(&mut self.chain.draw.stream)) else { break };
            let when = self.at_function(aim.situation, place, (began, None));
            let lasting = spread(&mut self.chain.draw.stream, SHORT[0], SHORT[1]);
            self.chain.beside(when, Action::Hold { lasting });
        }
        self.chain.work(0);
        self.chain.pause(SHORT[1]);
    }

    /// Adds the steps that happen during a hold, and the one that ends it.
    fn during(&mut self, held: &Held, meanwhile: Meanwhile) {
        let node = Target::new(&held.node);
        let mut end = When::After { step: held.step, wait: held.lasting };
        match meanwhile {
            Meanwhile::Situation(other @ Situation::Admin(admin)) => {
                let (began, ended) = self.command_during(held, admin);
                match self.chain.draw.stream.below(6) {
                    0 => end = self.hand_over(held, other, began).unwrap_or(end),
                    // Some effects of a command come after its answer.
                    1 | 2 => {}
                    _ => end = ended,
                }
            }
            Meanwhile::Situation(Situation::Stop) => {
                let down = self.chain.draw.short();
                let when = self.beginning(held);
                let began = self.chain.beside(when, Action::Restart { node: node.clone(), down });
                // Unless the stop waits for the held thread, that one would never run again.
                if self.chain.draw.stream.ratio(2, 3) {
                    end = self.hand_over(held, Situation::Stop, began).unwrap_or(end);
                }
            }
            Meanwhile::Situation(Situation::Upgrade) => {
                self.chain.follow(held.step, Action::Upgrade { node: node.clone(), back: false });
            }
            Meanwhile::Situation(other @ (Situation::Rejoin | Situation::CatchUp)) => self.absence(held, other),
            Meanwhile::Fault => {
                let kind = self.other_fault().expect("the list has this aim only if there is such a fault");
                let action = self.chain.draw.action(kind, node.clone(), Nanos(held.lasting.0 / 4 * 3));
                self.chain.follow(held.step, action);
            }
            Meanwhile::Situation(Situation::Start | Situation::Work) | Meanwhile::Timers => {}
        }
        let draw = &mut *self.chain.draw;
        let kinds = draw.allowed_of(&ENDS[..2]);
        let is_composed = draw.system.searches_with(SearchPart::ComposedFaults) && draw.stream.ratio(1, 6);
        let crashes = meanwhile == Meanwhile::Situation(Situation::Start) || is_composed;
        match draw.stream.pick(&kinds).copied().filter(|_| crashes) {
            Some(kind) => {
                let down = draw.short();
                let action = draw.action(kind, node, down);
                let wait = Nanos(held.lasting.0 / 10 * draw.stream.range(5..=9));
                self.chain.beside(When::After { step: held.step, wait }, action);
                // The machine may have been down already, and other faults may last.
                self.chain.beside(When::After { step: held.step, wait: held.lasting }, Action::Heal { node: None });
            }
            None => drop(self.chain.beside(end, Action::Heal { node: None })),
        }
    }

    /// Draws the time at which something begins during a hold. The other threads may first need to get ahead.
    fn beginning(&mut self, held: &Held) -> When {
        let stream = &mut self.chain.draw.stream;
        let tenths = if stream.ratio(1, 3) { stream.range(1..=6) } else { 0 };
        When::After { step: held.step, wait: Nanos(held.lasting.0 / 10 * tenths) }
    }

    /// Holds a second thread in the situation that has begun with the step `began`, until after the first hold. So the
    /// first thread goes on in the middle of that situation. Returns the end of the second hold.
    fn hand_over(&mut self, first: &Held, other: Situation, began: u64) -> Option<When> {
        let draw = &mut *self.chain.draw;
        let place = draw.recordings.places(other).filter(|_| self.watches < WATCHES / 2)?.draw(&mut draw.stream)?;
        let lasting = Nanos(first.lasting.0 + spread(&mut draw.stream, HEAD_START[0], HEAD_START[1]).0);
        draw.overtime.0 += lasting.0;
        let when = self.at_function(other, place, (began, None));
        self.chain.beside(when, Action::Hold { lasting });
        Some(When::After { step: first.step, wait: lasting })
    }

    /// Begins an admin table during a hold, and sometimes a second one. Returns the step of the first, and the time at
    /// which the last one ends.
    fn command_during(&mut self, held: &Held, admin: usize) -> (u64, When) {
        let second = self.command().filter(|_| self.chain.draw.is_command(admin) && self.chain.draw.stream.ratio(1, 5));
        let mut when = self.beginning(held);
        let mut first = None;
        for admin in [admin].into_iter().chain(second) {
            let draw = &mut *self.chain.draw;
            let nodes = draw.nodes_of_admin(admin);
            let works_anywhere = draw.members().iter().all(|member| nodes.contains(member));
            let name = draw.system.operator.admins[admin].name.clone();
            let action = match draw.stream.ratio(3, 4) {
                true if works_anywhere => Action::Admin { name: name.clone(), node: Some(Target::new(&held.node)) },
                true => draw.admin_on(admin, &held.node),
                false => draw.admin_on(admin, ""),
            };
            let began = self.chain.beside(when, action);
            when = When::On(On::new("admin-ended", held.lasting).with("name", &name[..]).after(began));
            first.get_or_insert(began);
        }
        (first.expect("one command has begun"), when)
    }

    /// Cuts the held machine off for a while. For a rejoin, the others then restart, so that they send it a snapshot.
    fn absence(&mut self, held: &Held, situation: Situation) {
        let lasting = Nanos(held.lasting.0 - AFTER_RETURN.0);
        self.chain.follow(held.step, Action::Isolate { node: Target::new(&held.node), lasting, how: Isolation::Alone });
        let Some(kind) = self.chain.draw.allowed_of(&ENDS).first().copied() else { return };
        let others = self.chain.draw.members().into_iter().filter(|node| *node != held.node);
        for other in others.filter(|_| situation == Situation::Rejoin) {
            let action = self.chain.draw.action(kind, Target::new(other), Nanos::millis(100));
            self.chain.beside(When::After { step: held.step, wait: Nanos(lasting.0 / 10 * 9) }, action);
        }
    }
}
