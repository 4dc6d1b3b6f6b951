//! Extracts from a recording run the functions at which plans can *hold* (suspend) a thread.
//!
//! Races that go unnoticed for a long time are in code that rarely runs. So for each situation, such as startup or an
//! admin command, plans prefer the functions that only this situation reaches. For normal client work, they prefer the
//! functions that run less often than the client operations.

use std::{collections::BTreeMap, ops::Range};

use harness::{Stream, plan::Nanos};

use super::{log_uniform, points::Span, recording::Recording, situation::Situation};
use crate::{
    run::counts::{FunctionEntryTimes, RECORDED_ENTRIES_MAX},
    spec::SystemFile,
};

/// If a function is entered at most this many times, each entry is equally likely to be the one at which a plan
/// suspends a thread. A function with so few entries usually has a different caller for each, so each is as promising
/// as the first.
const UNIFORM_ENTRIES_MAX: u64 = 4;

/// The functions at which plans can suspend a thread in one situation, such as startup or an admin command.
#[derive(Default)]
pub struct SituationFunctions {
    pub functions: Vec<RecordedFunction>,
    /// How long the situation lasted in the recording run. If it was recorded several times, the longest duration.
    pub duration: Nanos,
}

/// A function that ran during one situation of a recording run, and at which plans can suspend a thread.
pub struct RecordedFunction {
    pub name: String,
    pub category: FunctionCategory,
    /// Whether this is a Go function at whose entry a `hold` step suspends only the goroutine, not the whole thread.
    pub holds_only_goroutine: bool,
    /// How often the function was entered during the situation, summed over all machines. A recording run stops
    /// counting at [`RECORDED_ENTRIES_MAX`].
    pub entry_count: u64,
    /// The time from the start of the situation to the first entry into the function.
    pub first_entry: Nanos,
}

/// Classifies a function by how promising it is to suspend a thread there. The most promising category comes first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum FunctionCategory {
    /// One of the program's own functions that neither the first start nor normal client work reaches. In the `work`
    /// situation itself, one that runs only rarely.
    Rare,
    /// One of the program's own functions that runs for most client operations.
    Frequent,
    /// A rarely run function in a dependency, or one of the program's own that the first start or normal client work
    /// also reaches.
    Other,
}

impl FunctionCategory {
    /// All categories, most promising first.
    pub const ALL: [Self; 3] = [Self::Rare, Self::Frequent, Self::Other];

    /// Returns the relative share of the `hold` steps, which suspend a thread, that target functions in this category.
    pub const fn weight(self) -> usize {
        match self {
            Self::Rare => 4,
            Self::Frequent => 2,
            Self::Other => 1,
        }
    }
}

impl SituationFunctions {
    /// Picks a random function at which to suspend a thread: first a category, by weight, and then a function in it.
    pub fn pick(&self, stream: &mut Stream) -> Option<&RecordedFunction> {
        let mut weighted_categories = Vec::new();
        for category in FunctionCategory::ALL {
            if self.functions.iter().any(|function| function.category == category) {
                weighted_categories.extend(std::iter::repeat_n(category, category.weight()));
            }
        }
        let category = *stream.pick(&weighted_categories)?;

        let candidates: Vec<_> = self.functions.iter().filter(|function| function.category == category).collect();
        stream.pick(&candidates).copied()
    }
}

impl RecordedFunction {
    /// Picks which entry into the function a step waits for, counting from 1. Early entries are more likely.
    pub fn pick_entry(&self, stream: &mut Stream, system: &SystemFile) -> u64 {
        if self.category == FunctionCategory::Frequent {
            return log_uniform(stream, 1..=u64::from(RECORDED_ENTRIES_MAX) / 2);
        }
        if stream.ratio(1, 3) {
            return 1;
        }

        // The count includes all machines, but a step may wait on only one of them.
        let count = if system.members().count() == 1 { self.entry_count } else { self.entry_count.div_ceil(2) };
        if count <= UNIFORM_ENTRIES_MAX { stream.range(1..=count) } else { log_uniform(stream, 1..=count) }
    }
}

/// Returns the functions at which plans can suspend a thread, for each situation (such as startup) that the recording
/// run completed. `spans` says which of its steps belong to which situation. Situations without such functions are left
/// out.
pub fn by_situation(recording: &Recording, spans: &[Span]) -> BTreeMap<Situation, SituationFunctions> {
    let to_period = |span: &Span| {
        let start_ns = recording.step_time_ns(span.first_step)?;
        let end_ns = recording.step_time_ns(span.last_step)?;
        Some((span.situation, start_ns..end_ns))
    };
    let periods: Vec<(Situation, Range<u64>)> = spans.iter().filter_map(to_period).collect();

    // A recording run starts with normal client work, even if it does not record that as a situation.
    let work_end_ns = match periods.first() {
        Some((Situation::Work, period)) => period.end,
        Some((_, period)) => period.start,
        None => 0,
    };

    let mut by_situation = BTreeMap::<Situation, SituationFunctions>::new();
    for (name, counted) in &recording.functions {
        for (situation, period) in &periods {
            let entries_ns: Vec<u64> = counted.times_ns.iter().copied().filter(|ns| period.contains(ns)).collect();
            let is_entered = !entries_ns.is_empty();
            let Some(category) = categorize(counted, *situation, is_entered, work_end_ns) else { continue };

            let found = by_situation.entry(*situation).or_default();
            found.duration = found.duration.max(Nanos(period.end - period.start));
            // A situation can be recorded more than once, but it lists each function only once.
            if found.functions.last().is_none_or(|last| last.name != *name) {
                found.functions.push(RecordedFunction {
                    name: name.clone(),
                    category,
                    holds_only_goroutine: counted.runs_on_goroutine,
                    entry_count: entries_ns.len() as u64,
                    first_entry: Nanos(entries_ns.first().map_or(0, |at_ns| at_ns - period.start)),
                });
            }
        }
    }
    by_situation
}

/// Decides how promising it is to suspend a thread at a function during `situation`. Returns `None` if plans should not
/// try it.
///
/// `is_entered` says whether an entry was counted during the situation. `work_end_ns` is when the normal client work at
/// the start of the recording run ended.
fn categorize(
    counted: &FunctionEntryTimes,
    situation: Situation,
    is_entered: bool,
    work_end_ns: u64,
) -> Option<FunctionCategory> {
    let is_during_work = |at_ns: &u64| *at_ns < work_end_ns;
    // A routine function runs during the first start or during normal client work.
    let is_routine = counted.is_entered_before_steps || counted.times_ns.first().is_some_and(is_during_work);
    let is_routine_elsewhere = is_routine && situation != Situation::Work;

    // A frequent function reaches the counting limit during normal work, so its later entries are missing.
    let is_frequent = counted.times_ns.get(usize::from(RECORDED_ENTRIES_MAX) - 1).is_some_and(is_during_work);
    if is_frequent {
        return (counted.is_in_program && !is_routine_elsewhere).then_some(FunctionCategory::Frequent);
    }
    if !is_entered {
        return None;
    }
    match (counted.is_in_program, is_routine_elsewhere) {
        (true, false) => Some(FunctionCategory::Rare),
        (true, true) | (false, false) => Some(FunctionCategory::Other),
        (false, true) => None,
    }
}
