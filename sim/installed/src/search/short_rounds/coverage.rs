//! Generates the evidence rows from which the summary reports coverage, as in `tried 4 of 9 crash points`.
//!
//! Some rows say how many points exist, and others say which point a round targets. None of this is part of the plan.
//! After the run, the campaign checks whether the steps named in a row took effect, and counts the point as hit if so.

use harness::{
    evidence::Row,
    explored::{self, AimSteps, Target},
};

use super::{
    Theme,
    aims::{Aim, AimList, AimedFault, Crash, DuringHold, Occurrence, Site, can_wait_for_functions},
    weighted_groups, weighted_themes,
};
use crate::{
    search::{
        focus::{Focus, Meaning, Word},
        points::SituationRecord,
        recordings::{RecordingsView, Variant},
        situation::Situation,
    },
    spec::{SystemFile, faults::applicable_faults, steps::StepKind},
};

impl Theme {
    /// Returns the category under which the coverage summary counts the targets of this kind of fault: crash points,
    /// points at which to suspend a thread, or failable calls.
    const fn coverage_target(self) -> Target {
        match self {
            Self::Crashes => Target::CrashPoint,
            Self::Holds => Target::Hold,
            Self::FailedCalls => Target::Call,
        }
    }

    /// Returns the heading under which the summary of a `--focus` search lists this kind of fault during `situation`,
    /// such as `crashes in start`.
    fn combination_heading(self, system: &SystemFile, situation: Situation) -> String {
        let name = match self {
            Self::Crashes => "crashes",
            Self::Holds => "holds",
            Self::FailedCalls => "failed calls",
        };
        format!("{name} in {}", situation.name(system))
    }
}

/// Returns a row for the coverage summary, for this category of targets and the activity named `situation`. The caller
/// fills in the remaining fields.
fn new_row(target: Target, situation: String) -> explored::Aim {
    explored::Aim { target, situation, ..explored::Aim::default() }
}

/// Returns the totals for the coverage summary, such as the 9 in `tried 4 of 9 crash points`. There is one row for each
/// activity in `list`. With `--focus`, further rows say how many combinations of a point and a fault match its words.
pub fn total_rows<'a>(
    recordings: &RecordingsView<'a>,
    variant: &'a Variant,
    list: &AimList<'a>,
    focus: &Focus,
) -> Vec<Row> {
    let system = &variant.system;
    let largest = &recordings.variants()[0];

    // The number of pairs of a theme and a situation that the search covers under this focus.
    let mut heading_count = 0;
    for (theme, _) in weighted_themes(&largest.system, focus) {
        for (group, _) in weighted_groups(largest, focus, theme) {
            heading_count += largest.situations_in(group).len() as u64;
        }
    }

    let mut rows = Vec::new();
    for situation in list.situations.iter().copied() {
        let Some(record) = recordings.record_in(variant, situation) else { continue };
        let point_count = match list.theme {
            Theme::Crashes => record.crash_points.len() + record.repeated_writes().count(),
            Theme::FailedCalls => record.calls.len(),
            Theme::Holds => {
                let functions = recordings.functions_in(variant, situation).map_or(0, |found| found.functions.len());
                let file_operations = record.crash_points.iter().filter(|point| !point.is_also_in_work).count();
                functions + file_operations
            }
        };
        let mut points = new_row(list.theme.coverage_target(), situation.name(system));
        points.situations = largest.situations().len() as u64;
        points.subjects = point_count as u64;
        rows.push(Row::Aim(points));

        if focus.is_from_user {
            let classes = list.classes.iter().filter(|class| class.aims[0].situation == situation);
            let mut combinations = new_row(Target::Combination, list.theme.combination_heading(system, situation));
            combinations.situations = heading_count;
            combinations.subjects = classes.map(|class| class.aims.len() as u64).sum();
            rows.push(Row::Aim(combinations));
        }
    }
    rows
}

/// Returns an evidence row for each `--focus` word that matches nothing that the search can target. `plan_variant` is
/// the configuration of the system that the current plan runs. This may perform further recording runs.
pub fn unmatched_word_rows<'a>(recordings: &RecordingsView<'a>, plan_variant: &'a Variant, focus: &Focus) -> Vec<Row> {
    if !focus.is_from_user {
        return Vec::new();
    }
    let unmatched = focus.words.iter().filter(|word| !matches_any_target(recordings, plan_variant, word));
    unmatched.map(Word::unmatched_row).collect()
}

/// Whether a `--focus` word names an activity, fault, file or function that the search can target. To save recording
/// runs, this looks in the plan's own configuration, `plan_variant`, before the largest one, and stops at the first
/// match.
fn matches_any_target<'a>(recordings: &RecordingsView<'a>, plan_variant: &'a Variant, word: &Word) -> bool {
    let largest = &recordings.variants()[0];
    let focus = Focus { words: vec![word.clone()], is_from_user: true };
    if !focus.named_situations(&largest.system, largest.situations()).is_empty() {
        return true;
    }

    // Most faults can be injected anywhere, but a call can fail only if a recording run saw it.
    let faults = focus.named_faults(&applicable_faults(&largest.system));
    let needs_recorded_call = faults == [StepKind::FailedCall];
    if !needs_recorded_call && !matches!(word.meaning, Meaning::Names(_)) {
        return !faults.is_empty();
    }

    let mut candidates: Vec<(&Variant, Situation)> = Vec::new();
    for variant in [plan_variant, largest] {
        candidates.extend(variant.situations().iter().map(|situation| (variant, *situation)));
    }
    candidates.sort_by_key(|(variant, situation)| situation.group(&variant.system));
    candidates.into_iter().any(|(variant, situation)| {
        if needs_recorded_call {
            recordings.record_in(variant, situation).is_some_and(|record| !record.calls.is_empty())
        } else {
            matches_recorded_name(recordings, variant, situation, &focus)
        }
    })
}

/// Whether a word of `focus` matches a file operation, call or function that was recorded in `situation`. It looks at
/// the functions last, because they need another recording run.
fn matches_recorded_name<'a>(
    recordings: &RecordingsView<'a>,
    variant: &'a Variant,
    situation: Situation,
    focus: &Focus,
) -> bool {
    let is_named = |name: &str| focus.words_for_name(name) != 0;
    if let Some(SituationRecord { crash_points, calls, .. }) = recordings.record_in(variant, situation)
        && crash_points.iter().chain(calls).any(|point| is_named(&point.event.label()))
    {
        return true;
    }

    if !can_wait_for_functions(&variant.system) {
        return false;
    }
    let recorded = recordings.functions_in(variant, situation);
    recorded.is_some_and(|recorded| recorded.functions.iter().any(|function| is_named(&function.name)))
}

impl AimList<'_> {
    /// Returns the rows that tell the coverage summary what one short round targets: one for its crash point, call or
    /// function, and with `--focus` one for the exact combination with its fault. They count as hits if the round's
    /// `steps` take effect.
    pub fn attempt_rows(&self, aim: &Aim<'_>, steps: AimSteps, focus: &Focus) -> Vec<explored::Aim> {
        let system = &self.variant.system;
        let fault = describe_fault(aim.fault, system);
        let mut rows = Vec::new();

        // The totals include functions only for holds, although a focus can add them to the other themes.
        let is_in_totals = matches!((aim.site, self.theme), (Site::Point(..), _) | (Site::Function(_), Theme::Holds));
        if is_in_totals {
            let mut point = new_row(self.theme.coverage_target(), aim.situation.name(system));
            point.subject = aim.site.name().to_owned();
            point.way = fault.clone();
            point.steps = Some(steps);
            rows.push(point);
        }

        if focus.is_from_user {
            let occurrence = match aim.site {
                Site::Point(_, Occurrence::Nth(nth)) => format!(", number {nth}"),
                Site::Point(_, Occurrence::Late) => ", a late one".to_owned(),
                Site::Point(_, Occurrence::Any) | Site::Function(_) | Site::End => String::new(),
            };
            let mut combination = new_row(Target::Combination, self.theme.combination_heading(system, aim.situation));
            combination.subject = format!("{fault} at {}{occurrence}", aim.site.name());
            combination.steps = Some(steps);
            rows.push(combination);
        }
        rows
    }
}

/// Describes a short round's fault for coverage summaries, as in `kill of one` or `hold during stop`.
fn describe_fault(fault: AimedFault, system: &SystemFile) -> String {
    match fault {
        AimedFault::Crash(Crash { kind, on_all_machines }) => {
            format!("{} of {}", kind.as_str(), if on_all_machines { "all" } else { "one" })
        }
        AimedFault::FailedCall => StepKind::FailedCall.as_str().to_owned(),
        AimedFault::Hold(DuringHold::Situation(Situation::Start)) => "hold until a crash".to_owned(),
        AimedFault::Hold(DuringHold::Situation(other)) => format!("hold during {}", other.name(system)),
        AimedFault::Hold(DuringHold::Timers) => "hold during timers".to_owned(),
        AimedFault::Hold(DuringHold::OtherFault) => "hold during a fault".to_owned(),
    }
}
