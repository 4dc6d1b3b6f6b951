//! The aims of short rounds: a situation, a place in it, and what happens there.
//!
//! Aims that are alike form a class, in which the most promising ones come first. The classes take turns, and a class
//! gets more of them for each doubling of its size. Those that involve the most words of the focus get most turns.

use std::collections::BTreeMap;

use harness::{Seed, plan::Nanos};
use machine::kernel::failable::Failable;

use super::{FAVOUR, Theme};
use crate::{
    search::{
        draw::{ENDS, NOT_SINGLE},
        focus::{Focus, Words},
        places::{Place, Sort},
        points::{Point, Recorded},
        recordings::{Reader, Variant},
        situation::{Group, Situation},
        turns::Turns,
    },
    spec::{SystemFile, faults::suitable, settings::SearchPart, steps::Kind},
};

/// Aims come in the order of the rank of their point times that of their fault. With ranks from 1, the first point
/// would get twice as many early turns as the second. From 2, it gets three for every two.
const FIRST_RANK: u64 = 2;

/// The faults at a crash point, each with whether it is injected into all machines.
const WAYS: [(Kind, bool); 6] = [
    (Kind::Kill, false),
    (Kind::PowerLoss, true),
    (Kind::Restart, false),
    (Kind::Kill, true),
    (Kind::PowerLoss, false),
    (Kind::Restart, true),
];

/// The first calls at a point that each fail in a round of their own.
const CALLS_MAX: u64 = 6;

/// The most words of the focus that raise the share of a class.
const WORDS_MAX: u32 = 3;

/// The turns after which the order of the classes repeats, apart from rounding.
const TURNS: usize = 1 << 14;

#[derive(Clone, Copy)]
pub struct Aim<'a> {
    pub situation: Situation,
    pub spot: Spot<'a>,
    pub effect: Effect,
}

/// The place of a fault.
#[derive(Clone, Copy)]
pub enum Spot<'a> {
    /// A file operation or a call.
    Point(&'a Point, Occurrence),
    Function(&'a Place),
    /// The end of the situation, and of some others that come with it.
    End,
}

/// One of the times that a point comes in its situation.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Occurrence {
    Nth(u64),
    Late,
    Any,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Effect {
    Crash { kind: Kind, is_of_all: bool },
    Failure,
    Hold(Meanwhile),
}

/// The thing that happens while a thread is held.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Meanwhile {
    /// In `Start`, the machine crashes.
    Situation(Situation),
    Timers,
    /// Some other fault.
    Fault,
}

/// The aims of a theme in a group of situations.
pub struct Lists<'a> {
    pub theme: Theme,
    pub variant: &'a Variant,
    pub situations: Vec<Situation>,
    pub classes: Vec<Class<'a>>,
}

pub struct Class<'a> {
    pub aims: Vec<Aim<'a>>,
    weight: usize,
    /// The number of the words of the focus that its aims involve.
    words: u32,
}

impl Spot<'_> {
    pub fn name(&self) -> &str {
        match self {
            Self::Point(point, _) => &point.name,
            Self::Function(place) => &place.function,
            Self::End => "the end",
        }
    }

    /// The words of a focus that match the file or the function.
    fn words(&self, focus: &Focus) -> Words {
        match self {
            Self::Point(point, _) => focus.of_name(&point.moment.label()),
            Self::Function(place) => focus.of_name(&place.function),
            Self::End => 0,
        }
    }
}

impl<'a> Lists<'a> {
    pub fn new(recordings: &Reader<'a>, focus: &Focus, variant: &'a Variant, (theme, group): (Theme, Group)) -> Self {
        let situations = variant.situations_of(group);
        let mut lists = Self { theme, variant, situations: situations.clone(), classes: Vec::new() };
        for situation in situations {
            let Some(recorded) = recordings.recorded_in(variant, situation) else { continue };
            // A function is a place for other faults than holds only if the focus names it.
            let named = || -> Vec<Spot<'a>> {
                let is_wanted = focus.has_names() && has_functions(&variant.system);
                let places = is_wanted.then(|| recordings.places_in(variant, situation)).flatten();
                let all = places.into_iter().flat_map(|places| &places.all).map(Spot::Function);
                in_order(all.filter(|spot| spot.words(focus) != 0).collect(), 0)
            };
            match theme {
                Theme::Crashes => lists.add_crashes(focus, situation, recorded, &named()),
                Theme::FailedCalls => lists.add_failures(focus, situation, recorded, &named()),
                Theme::Holds => lists.add_holds(recordings, focus, situation, recorded),
            }
        }
        lists
    }

    /// The aims with `count` numbers from `first` on.
    pub fn stretch(&self, first: u64, count: u64) -> Vec<Aim<'a>> {
        let turns = Turns::new(self.shares());
        let aim = |(class, turn): (usize, u64)| {
            let aims = &self.classes[class].aims;
            aims[(turn % aims.len() as u64) as usize]
        };
        (0..count).filter_map(|round| turns.of(first.wrapping_add(round))).map(aim).collect()
    }

    /// The number of turns of each class. All classes with the same number of words share a part that does not depend
    /// on how many there are, so the many aims with one word cannot crowd out the few with two.
    fn shares(&self) -> impl Iterator<Item = usize> {
        let tier = |words: u32| {
            let classes = || self.classes.iter().filter(|class| class.words == words);
            let size: usize = classes().map(|class| class.aims.len()).sum();
            (FAVOUR.pow(words) * (size + 1).ilog2() as usize, classes().map(|class| class.weight).sum::<usize>())
        };
        let tiers: Vec<(usize, usize)> = (0..=WORDS_MAX).map(tier).collect();
        let whole: usize = tiers.iter().map(|(part, _)| part).sum();
        self.classes.iter().map(move |class| {
            let (part, weights) = tiers[class.words as usize];
            (TURNS * part * class.weight).div_ceil(whole * weights)
        })
    }

    /// The number of aims.
    pub fn size(&self) -> u64 {
        self.classes.iter().map(|class| class.aims.len() as u64).sum()
    }

    /// Adds aims as classes, one for each set of words that their places and faults involve. `words` are those that all
    /// involve.
    fn add(&mut self, focus: &Focus, words: Words, weight: usize, aims: impl IntoIterator<Item = Aim<'a>>) {
        let mut classes = BTreeMap::<Words, Vec<Aim<'a>>>::new();
        for aim in aims {
            let of_fault = focus.of_fault(match aim.effect {
                Effect::Crash { kind, .. } => kind,
                Effect::Failure => Kind::FailedCall,
                Effect::Hold(_) => Kind::Hold,
            });
            classes.entry(words | of_fault | aim.spot.words(focus)).or_default().push(aim);
        }
        for (words, aims) in classes {
            if focus.words.is_empty() || words != 0 {
                let weight = weight * (aims.len() + 1).ilog2() as usize;
                self.classes.push(Class { aims, weight, words: words.count_ones().min(WORDS_MAX) });
            }
        }
    }

    fn add_crashes(&mut self, focus: &Focus, situation: Situation, recorded: &'a Recorded, named: &[Spot<'a>]) {
        let system = &self.variant.system;
        let words = focus.of_situation(system, situation);
        let allowed = suitable(system);
        let is_alone = system.members().count() == 1;
        let all = if is_alone { ENDS.map(|kind| (kind, false)).to_vec() } else { WAYS.to_vec() };
        let suits = |kind: Kind| allowed.contains(&kind) && (situation, kind) != (Situation::Stop, Kind::Restart);
        let ways = all.into_iter().filter(|(kind, _)| suits(*kind));
        let ways: Vec<Effect> = ways.map(|(kind, is_of_all)| Effect::Crash { kind, is_of_all }).collect();
        let mut points: Vec<&Point> = recorded.points.iter().collect();
        points.sort_by_key(|point| (point.is_usual, recorded.rank(point)));
        let spots = points.into_iter().flat_map(|point| {
            let all: &[Occurrence] = match point.count {
                _ if point.is_usual || situation == Situation::Work => &[Occurrence::Any],
                0 | 1 => &[Occurrence::Nth(1)],
                2 => &[Occurrence::Late, Occurrence::Nth(1)],
                _ => &[Occurrence::Late, Occurrence::Nth(1), Occurrence::Any],
            };
            all.iter().map(move |occurrence| Spot::Point(point, *occurrence))
        });
        self.add(focus, words, 2 * recorded.weight(), crossed(situation, spots, &ways));
        // A clean stop cuts no record short.
        let writes = recorded.torn_writes();
        let mut hard = ways.clone();
        hard.retain(|way| !matches!(way, Effect::Crash { kind: Kind::Restart, .. }));
        let writes = writes.map(|call| Spot::Point(call, Occurrence::Any));
        self.add(focus, words, if words == 0 { 3 } else { 12 }, crossed(situation, writes, &hard));
        self.add(focus, words, 2, crossed(situation, named.iter().copied(), &hard));
        if words != 0 || matches!(situation, Situation::Admin(_)) {
            self.add(focus, words, if focus.is_asked { 6 } else { 1 }, crossed(situation, [Spot::End], &ways));
        }
    }

    fn add_failures(&mut self, focus: &Focus, situation: Situation, recorded: &'a Recorded, named: &[Spot<'a>]) {
        let words = focus.of_situation(&self.variant.system, situation);
        self.add(focus, words, 4, crossed(situation, named.iter().copied(), &[Effect::Failure]));
        for is_usual in [false, true] {
            let mut calls: Vec<&Point> = recorded.calls.iter().filter(|call| call.is_usual == is_usual).collect();
            calls.sort_by_key(|call| call.count);
            let mut kinds = BTreeMap::<Option<&str>, Vec<(u64, Spot<'a>)>>::new();
            for call in calls {
                let is_steady = is_usual || situation == Situation::Work;
                let first = (1..=call.count.min(if is_steady { 0 } else { CALLS_MAX })).map(Occurrence::Nth);
                let occurrences = first.chain((is_steady || call.count > CALLS_MAX).then_some(Occurrence::Any));
                let spots = occurrences.map(|occurrence| Spot::Point(call, occurrence));
                kinds.entry(call.moment.call.as_deref()).or_default().extend((0..).zip(spots));
            }
            for (_, mut spots) in kinds {
                // Each point has its first turn before any has its second.
                spots.sort_by_key(|(turn, _)| *turn);
                let weight = match spots[0].1 {
                    _ if is_usual => 1,
                    // The failure of these can leave something half done.
                    Spot::Point(call, _) if call.moment.is_call_of(&[Failable::Write, Failable::Rename]) => 8,
                    _ => 4,
                };
                let aims = spots.into_iter().map(|(_, spot)| Aim { situation, spot, effect: Effect::Failure });
                self.add(focus, words, weight, aims);
            }
        }
    }

    fn add_holds(&mut self, recordings: &Reader<'a>, focus: &Focus, situation: Situation, recorded: &'a Recorded) {
        let system = &self.variant.system;
        let functions = recordings.places_in(self.variant, situation).map_or(&[][..], |places| &places.all);
        let of_sort = |sort: Sort| {
            (sort.weight(), functions.iter().filter(|place| place.sort == sort).map(Spot::Function).collect())
        };
        let points = recorded.points.iter().filter(|point| !point.is_usual && system.searches_with(SearchPart::Pairs));
        let points: Vec<Spot<'a>> = points.map(|point| Spot::Point(point, Occurrence::Any)).collect();
        let lists = [of_sort(Sort::Rare), of_sort(Sort::Frequent), of_sort(Sort::Other), (2, points)];
        for (number, (meanwhile, share, of_meanwhile)) in (0_u64..).zip(self.meanwhile(focus, situation)) {
            let words = focus.of_situation(system, situation) | of_meanwhile;
            for (weight, spots) in &lists {
                let aims = in_order(spots.clone(), number).into_iter().map(|spot| Aim {
                    situation,
                    spot,
                    effect: Effect::Hold(meanwhile),
                });
                self.add(focus, words, weight * share, aims);
            }
        }
    }

    /// The things that can happen while a thread of a situation is held, each with its share and its focus words.
    fn meanwhile(&self, focus: &Focus, held: Situation) -> Vec<(Meanwhile, usize, Words)> {
        let system = &self.variant.system;
        let allowed = suitable(system);
        let is_long = system.searches_with(SearchPart::LongHolds);
        let is_in_final = held.is_final(system);
        let of_situation = |other: Situation| {
            let mut words = focus.of_situation(system, other);
            let share = match other {
                Situation::Work if held == Situation::Work => 6,
                Situation::Work => 2,
                _ if !is_long || other == held && !matches!(held, Situation::Admin(_)) => 0,
                // The operator begins nothing while a procedure runs.
                Situation::Admin(_) | Situation::Upgrade if is_in_final => 0,
                _ if other.is_final(system) => usize::from(words != 0),
                Situation::Admin(_) => 2 * usize::from(system.searches_with(SearchPart::Pairs)),
                // A held machine must stay up while it misses writes.
                _ if other.is_return() && (held.is_return() || is_in_final || !allowed.contains(&Kind::Isolate)) => 0,
                Situation::CatchUp => usize::from(words != 0),
                Situation::Stop => {
                    words |= focus.of_fault(Kind::Restart);
                    2
                }
                Situation::Start => {
                    words |= focus.of_fault(Kind::Kill) | focus.of_fault(Kind::PowerLoss);
                    1
                }
                Situation::Rejoin | Situation::Upgrade => 1,
            };
            (Meanwhile::Situation(other), share, words)
        };
        let mut all: Vec<_> = self.variant.situations().iter().copied().map(of_situation).collect();
        let faults = other_faults(&allowed);
        let has_timers = is_long && !is_in_final && system.searches_with(SearchPart::Idling);
        let has_fault = is_long && !faults.is_empty() && system.searches_with(SearchPart::ComposedFaults);
        all.push((Meanwhile::Timers, 2 * usize::from(has_timers), 0));
        all.push((
            Meanwhile::Fault,
            usize::from(has_fault),
            faults.iter().fold(0, |all, it| all | focus.of_fault(*it)),
        ));
        all.retain(|(_, share, _)| *share > 0);
        all
    }
}

/// The kinds of faults that no theme aims, and that need only a machine.
pub fn other_faults(allowed: &[Kind]) -> Vec<Kind> {
    let is_other = |kind: &Kind| !NOT_SINGLE.contains(kind) && !ENDS.contains(kind) && *kind != Kind::Upgrade;
    allowed.iter().copied().filter(is_other).collect()
}

/// Whether plans may wait for functions.
pub fn has_functions(system: &SystemFile) -> bool {
    system.searches_with(SearchPart::Holds) && suitable(system).contains(&Kind::Hold)
}

/// Puts spots into a random order that `number` selects.
///
/// Dozens of functions may run between two system calls, such as those that decode one message, and other threads can
/// hardly tell them apart. So each such stretch has its first turn before any has its second.
fn in_order(mut spots: Vec<Spot<'_>>, number: u64) -> Vec<Spot<'_>> {
    Seed::new(number).split("spots").stream().shuffle(&mut spots);
    let mut turns = BTreeMap::<Nanos, u64>::new();
    spots.sort_by_cached_key(|spot| match spot {
        Spot::Function(place) => *turns.entry(place.first).and_modify(|turn| *turn += 1).or_default(),
        Spot::Point(..) | Spot::End => 0,
    });
    spots
}

/// Each effect at each spot. An early spot has all its effects before a late one has its first.
fn crossed<'a>(situation: Situation, spots: impl IntoIterator<Item = Spot<'a>>, effects: &[Effect]) -> Vec<Aim<'a>> {
    let mut all = Vec::new();
    for (rank, spot) in (FIRST_RANK..).zip(spots) {
        for (place, effect) in (FIRST_RANK..).zip(effects.iter().copied()) {
            all.push((rank * place, Aim { situation, spot, effect }));
        }
    }
    all.sort_by_key(|(order, _)| *order);
    all.into_iter().map(|(_, aim)| aim).collect()
}
