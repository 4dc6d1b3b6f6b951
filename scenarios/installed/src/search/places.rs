//! Finds the functions in a recording run at which plans hold threads.
//!
//! Races that survive for long lie in code that seldom runs. So a situation prefers the functions that only it reaches,
//! and normal work those that run less often than its operations.

use std::collections::BTreeMap;

use harness::{Stream, plan::Nanos};

use super::{log_uniform, points::Span, recording::Recording, situation::Situation};
use crate::{run::counts::COUNT_MAX, spec::SystemFile};

/// So few entries of a function mostly come from different callers, so each is as promising as the first.
const FEW_ENTRIES: u64 = 4;

/// The functions of a situation.
#[derive(Default)]
pub struct Places {
    pub all: Vec<Place>,
    /// The time from the beginning of the situation to its end.
    pub took: Nanos,
}

/// A function at which plans can hold a thread.
pub struct Place {
    pub function: String,
    pub sort: Sort,
    /// Whether a hold at its entry stops only a goroutine.
    pub is_of_go: bool,
    /// The number of the function's entries in the situation, on all machines.
    pub count: u64,
    /// The time from the beginning of the situation to the first one.
    pub first: Nanos,
}

/// The sorts of functions, from the most promising one on.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Sort {
    /// The program's own function, which only this situation reaches, or which normal work seldom does.
    Rare,
    /// The program's own function, which runs for most operations of normal work.
    Frequent,
    /// A rare function of a dependency, or an own one that the first start or normal work reaches, too.
    Other,
}

impl Sort {
    /// The share of the holds that functions of this sort get.
    pub const fn weight(self) -> usize {
        match self {
            Self::Rare => 4,
            Self::Frequent => 2,
            Self::Other => 1,
        }
    }
}

impl Places {
    /// Draws a function.
    pub fn draw(&self, stream: &mut Stream) -> Option<&Place> {
        let sorts = [Sort::Rare, Sort::Frequent, Sort::Other].into_iter();
        let present = sorts.filter(|sort| self.all.iter().any(|place| place.sort == *sort));
        let sort = *stream.pick(&present.flat_map(|sort| [sort].repeat(sort.weight())).collect::<Vec<_>>())?;
        stream.pick(&self.all.iter().filter(|place| place.sort == sort).collect::<Vec<_>>()).copied()
    }
}

impl Place {
    /// Draws the number of the entry at which to hold a thread.
    pub fn nth(&self, stream: &mut Stream, system: &SystemFile) -> u64 {
        // A step may wait on one machine of several.
        let count = if system.members().count() == 1 { self.count } else { self.count.div_ceil(2) };
        match self.sort {
            Sort::Frequent => log_uniform(stream, 1..=u64::from(COUNT_MAX) / 2),
            _ if stream.ratio(1, 3) => 1,
            _ if count <= FEW_ENTRIES => stream.range(1..=count),
            _ => log_uniform(stream, 1..=count),
        }
    }
}

/// Returns the functions at which threads can be held, for each situation of a recording run that has some.
pub fn of(recording: &Recording, spans: &[Span]) -> BTreeMap<Situation, Places> {
    let time = |step: u64| recording.steps.get(&(step as usize - 1)).map(|(at_ns, _)| *at_ns);
    let spans: Vec<_> =
        spans.iter().filter_map(|span| Some((span.situation, time(span.first)?..time(span.last)?))).collect();
    // A recording run begins with normal work.
    let usual_ns =
        spans.first().map_or(0, |(first, times)| if *first == Situation::Work { times.end } else { times.start });
    let mut all = BTreeMap::<Situation, Places>::new();
    for (function, counted) in &recording.functions {
        let is_usual = counted.is_of_first_start || counted.times_ns.first().is_some_and(|first| *first < usual_ns);
        let is_frequent = counted.times_ns.get(usize::from(COUNT_MAX) - 1).is_some_and(|last| *last < usual_ns);
        for (situation, times) in &spans {
            let is_work = *situation == Situation::Work;
            let entries: Vec<u64> = counted.times_ns.iter().copied().filter(|at_ns| times.contains(at_ns)).collect();
            let sort = match (counted.is_own, is_frequent, is_usual && !is_work) {
                (true, true, false) => Sort::Frequent,
                _ if entries.is_empty() => continue,
                (true, false, false) => Sort::Rare,
                (false, false, false) | (true, false, true) => Sort::Other,
                _ => continue,
            };
            let places = all.entry(*situation).or_default();
            places.took = places.took.max(Nanos(times.end - times.start));
            if places.all.last().is_none_or(|last| last.function != *function) {
                let first = Nanos(entries.first().map_or(0, |at_ns| at_ns - times.start));
                let count = entries.len() as u64;
                places.all.push(Place { function: function.clone(), sort, is_of_go: counted.is_of_go, count, first });
            }
        }
    }
    all
}
