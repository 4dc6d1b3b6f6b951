//! The rows from which the summary learns how many places exist, and which ones a run has hit.
//!
//! Plans contain none of this. The campaign joins the rows of the planner with the steps that have had an effect.

use harness::{
    evidence::Row,
    explored::{self, Steps, Target},
};

use super::{
    Theme,
    aims::{Aim, Effect, Lists, Meanwhile, Occurrence, Spot, has_functions},
    groups, themes,
};
use crate::{
    search::{
        focus::{Focus, Meaning, Word},
        recordings::{Reader, Variant},
        situation::Situation,
    },
    spec::{SystemFile, faults::suitable, steps::Kind},
};

impl Theme {
    const fn target(self) -> Target {
        match self {
            Self::Crashes => Target::CrashPoint,
            Self::Holds => Target::Hold,
            Self::FailedCalls => Target::Call,
        }
    }

    /// The name of the combinations of this theme in a situation.
    fn within(self, system: &SystemFile, situation: Situation) -> String {
        let name = match self {
            Self::Crashes => "crashes",
            Self::Holds => "holds",
            Self::FailedCalls => "failed calls",
        };
        format!("{name} in {}", situation.name(system))
    }
}

fn row(target: Target, situation: String) -> explored::Aim {
    let mut aim = explored::Aim::default();
    (aim.target, aim.situation) = (target, situation);
    aim
}

/// The numbers of the places and of the combinations in the lists of a plan.
pub fn totals<'a>(recordings: &Reader<'a>, variant: &'a Variant, lists: &Lists<'a>, focus: &Focus) -> Vec<Row> {
    let system = &variant.system;
    let largest = &recordings.variants()[0];
    let of_theme =
        |(theme, _)| groups(largest, focus, theme).into_iter().map(|(it, _)| largest.situations_of(it).len());
    let parts_of_focus: usize = themes(&largest.system, focus).into_iter().flat_map(of_theme).sum();
    let mut all = Vec::new();
    for situation in lists.situations.iter().copied() {
        let Some(recorded) = recordings.recorded_in(variant, situation) else { continue };
        let mut places = row(lists.theme.target(), situation.name(system));
        places.situations = largest.situations().len() as u64;
        places.subjects = match lists.theme {
            Theme::Crashes => recorded.points.len(),
            Theme::FailedCalls => recorded.calls.len(),
            Theme::Holds => {
                let functions = recordings.places_in(variant, situation);
                recorded.points.iter().filter(|point| !point.is_usual).count() + functions.map_or(0, |it| it.all.len())
            }
        } as u64;
        if lists.theme == Theme::Crashes {
            places.subjects += recorded.torn_writes().count() as u64;
        }
        let mut combinations = row(Target::Combination, lists.theme.within(system, situation));
        let own = lists.classes.iter().filter(|class| class.aims[0].situation == situation);
        combinations.subjects = own.map(|class| class.aims.len() as u64).sum();
        combinations.situations = parts_of_focus as u64;
        all.extend([places].into_iter().chain(focus.is_asked.then_some(combinations)).map(Row::Aim));
    }
    all
}

/// The rows for the words of a focus that name nothing. `own` is the variant of the plan.
pub fn unknown_words<'a>(recordings: &Reader<'a>, own: &'a Variant, focus: &Focus) -> Vec<Row> {
    let unknown = focus.words.iter().filter(|word| focus.is_asked && !names_something(recordings, own, word));
    unknown.map(Word::unknown).collect()
}

/// Whether the search can aim at a word. It looks at the plan's own variant first, to save recording runs.
fn names_something<'a>(recordings: &Reader<'a>, own: &'a Variant, word: &Word) -> bool {
    let largest = &recordings.variants()[0];
    let focus = Focus { words: vec![word.clone()], is_asked: true };
    if !focus.situations(&largest.system, largest.situations()).is_empty() {
        return true;
    }
    let faults = focus.faults(&suitable(&largest.system));
    // A call can fail only at a recorded place.
    let needs_call = faults == [Kind::FailedCall];
    if !needs_call && !matches!(word.meaning, Meaning::Names(_)) {
        return !faults.is_empty();
    }
    let is_in = |variant: &'a Variant, situation: Situation| {
        if needs_call {
            return recordings.recorded_in(variant, situation).is_some_and(|it| !it.calls.is_empty());
        }
        let points =
            recordings.recorded_in(variant, situation).into_iter().flat_map(|it| it.points.iter().chain(&it.calls));
        let places = || has_functions(&variant.system).then(|| recordings.places_in(variant, situation)).flatten();
        points.into_iter().any(|point| focus.of_name(&point.moment.label()) != 0)
            || places().is_some_and(|places| places.all.iter().any(|place| focus.of_name(&place.function) != 0))
    };
    let mut all: Vec<_> =
        [own, largest].into_iter().flat_map(|it| it.situations().iter().map(move |one| (it, *one))).collect();
    all.sort_by_key(|(variant, situation)| situation.group(&variant.system));
    all.into_iter().any(|(variant, situation)| is_in(variant, situation))
}

impl Lists<'_> {
    /// The rows that count an aim if the steps of its round have an effect.
    pub fn counted(&self, aim: &Aim<'_>, steps: Steps, focus: &Focus) -> Vec<explored::Aim> {
        let system = &self.variant.system;
        let way = match aim.effect {
            Effect::Crash { kind, is_of_all } => {
                format!("{} of {}", kind.as_str(), if is_of_all { "all" } else { "one" })
            }
            Effect::Failure => Kind::FailedCall.as_str().to_owned(),
            Effect::Hold(Meanwhile::Situation(Situation::Start)) => "hold until a crash".to_owned(),
            Effect::Hold(Meanwhile::Situation(other)) => format!("hold during {}", other.name(system)),
            Effect::Hold(Meanwhile::Timers) => "hold during timers".to_owned(),
            Effect::Hold(Meanwhile::Fault) => "hold during a fault".to_owned(),
        };
        let occurrence = match aim.spot {
            Spot::Point(_, Occurrence::Nth(nth)) => format!(", number {nth}"),
            Spot::Point(_, Occurrence::Late) => ", a late one".to_owned(),
            Spot::Point(_, Occurrence::Any) | Spot::Function(_) | Spot::End => String::new(),
        };
        let mut combination = row(Target::Combination, self.theme.within(system, aim.situation));
        combination.subject = format!("{way} at {}{occurrence}", aim.spot.name());
        let mut place = row(self.theme.target(), aim.situation.name(system));
        (place.subject, place.way) = (aim.spot.name().to_owned(), way);
        // The totals of the other themes lack the functions that a focus adds.
        let is_listed = matches!((aim.spot, self.theme), (Spot::Point(..), _) | (Spot::Function(_), Theme::Holds));
        let place = is_listed.then_some(place);
        let mut all: Vec<_> = place.into_iter().chain(focus.is_asked.then_some(combination)).collect();
        all.iter_mut().for_each(|row| row.steps = Some(steps));
        all
    }
}
