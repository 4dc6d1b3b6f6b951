//! Sums up which fault targets the runs tried to hit, and which ones they did hit.
//!
//! A target is a crash point, a call that can fail, a place at which to hold (suspend) a thread, or a *pair*: an
//! activity during a cluster condition, such as an admin command while a machine is down. An [`Aim`] is one attempt to
//! hit a target.
//!
//! Each run reports its aims as evidence, so they add up across shards and merged corpora. An aim also says how many
//! targets exist. The totals therefore show how many targets no run tried, although they cannot name them.

use std::collections::{BTreeMap, BTreeSet};

pub use runs::evidence::aim::{Aim, AimSteps, Target};
use serde::Serialize;

use crate::{
    evidence::{Evidence, Row},
    outcome::Outcome,
    text::{counted, inline},
    verdict::Class,
};

/// The number of unreached crash points that the summary names before it abbreviates the rest as "and N more".
const LISTED_NAMES_MAX: usize = 4;

/// The warning that reports print next to crash point coverage, so that users do not mistake full coverage for a proof.
pub(crate) const COVERAGE_CAVEAT: &str =
    "a pass is not a proof: each crash point is tested in only a few states, and there may be other crash points";

/// Adds a row of evidence that was produced while generating a plan, such as the crash point that it aims at, to the
/// result of the plan's run.
///
/// If the row is an [`Aim`] that depends on steps of the plan, the run decides its outcome. The aim counts only if the
/// step that leads up to the target took effect. It is a hit if the step that injects the fault did, too, unless
/// that was a hold during which nothing could race.
pub(crate) fn add_planner_row(row: &Row, result: &mut Outcome) {
    let Row::Aim(aim @ Aim { steps: Some(steps), .. }) = row else {
        result.evidence.set(row.clone(), 1);
        return;
    };

    let took_effect = |step: usize| {
        result.evidence.count(&Row::Needless(step)) == 0 && result.stats.idle_steps.iter().all(|idle| idle.step != step)
    };
    if result.verdict.class != Class::Harness && took_effect(steps.begin) {
        let is_hit = took_effect(steps.fault) && result.evidence.count(&Row::HeldAlone(steps.fault)) == 0;
        let aim = Aim { is_hit, steps: None, ..aim.clone() };
        result.evidence.extend([(Row::Aim(aim), 1)]);
    }
}

/// The categories of fault targets for which reports show separate totals.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Category {
    /// A file operation right after which a program is crashed.
    CrashPoint,
    /// A system call that is made to fail.
    FailableCall,
    /// A function or file operation at which one thread is suspended while the others keep running.
    HoldPoint,
    /// An activity during a cluster condition, such as an admin command while a machine is down.
    Pair,
    /// A combination of a place, a fault and an activity that involves a `--focus` word.
    FocusCombination,
}

impl Category {
    /// All categories, in the order in which reports list them.
    const ALL: [Self; 5] = [Self::CrashPoint, Self::FailableCall, Self::HoldPoint, Self::Pair, Self::FocusCombination];

    /// Returns the singular noun for a target of this category in reports and in `--json`.
    fn noun(self) -> &'static str {
        match self {
            Self::CrashPoint => "crash point",
            Self::FailableCall => "failable call",
            Self::HoldPoint => "hold point",
            Self::Pair => "pair",
            Self::FocusCombination => "combination",
        }
    }

    /// Whether `aim` tried to hit a target of this category.
    fn includes(self, aim: &Aim) -> bool {
        let target = match self {
            // A pair leaves `Aim::target` at its default.
            Self::CrashPoint | Self::Pair => Target::CrashPoint,
            Self::FailableCall => Target::Call,
            Self::HoldPoint => Target::Hold,
            Self::FocusCombination => Target::Combination,
        };
        aim.target == target && aim.is_pair == (self == Self::Pair)
    }
}

/// How well a set of runs covered one category of fault targets, such as crash points. `--json` prints this under
/// `explored`.
#[derive(Debug, Serialize)]
pub(crate) struct Explored {
    #[serde(skip)]
    category: Category,
    /// The noun for the category's targets, such as `crash point` or `pair`.
    pub kind: &'static str,
    /// The number of situations (phases of the system, such as `start`) that no run tried. Their targets are unknown.
    pub situations_untried: u64,
    /// The coverage in each situation (what the system was doing, such as `start`), by name. For pairs, the keys are
    /// cluster conditions.
    pub situations: BTreeMap<String, SituationCoverage>,
}

/// Which of the fault targets in one situation, such as the crash points during startup, the runs hit.
#[derive(Debug, Default, Serialize)]
pub(crate) struct SituationCoverage {
    /// The number of targets that exist in this situation.
    pub total: u64,
    /// For each target that a run hit, the number of hits with each kind of fault.
    pub hit: BTreeMap<String, BTreeMap<String, u64>>,
    /// The targets that some run waited for, but that no run reached.
    pub never_came: BTreeSet<String>,
}

impl SituationCoverage {
    /// Returns the number of fault targets in this phase of the system that no run tried to hit.
    pub fn untried(&self) -> u64 {
        self.total.saturating_sub(self.tried())
    }

    /// Returns the number of fault targets in this phase of the system that some run hit or waited for.
    fn tried(&self) -> u64 {
        (self.hit.len() + self.never_came.len()) as u64
    }
}

/// Sums up which crash points and other fault targets the runs hit. Returns one entry for each category that has any
/// targets.
pub(crate) fn from_evidence(evidence: &Evidence) -> Vec<Explored> {
    let categories = Category::ALL.into_iter().map(|category| Explored::new(category, evidence));
    categories.filter(|explored| !explored.situations.is_empty()).collect()
}

impl Explored {
    /// Sums up the attempts in `evidence` to hit targets of one category.
    fn new(category: Category, evidence: &Evidence) -> Self {
        let mut situations: BTreeMap<String, SituationCoverage> = BTreeMap::new();
        let mut situations_total = 0;
        for (row, runs) in evidence.rows() {
            let Row::Aim(aim) = row else { continue };
            if !category.includes(aim) {
                continue;
            }

            situations_total = situations_total.max(aim.situations);
            let situation = situations.entry(aim.situation.clone()).or_default();
            situation.total = situation.total.max(aim.subjects);
            if aim.is_hit {
                let hits_by_fault = situation.hit.entry(aim.subject.clone()).or_default();
                *hits_by_fault.entry(aim.way.clone()).or_default() += runs;
            } else if !aim.subject.is_empty() {
                situation.never_came.insert(aim.subject.clone());
            }
        }

        for situation in situations.values_mut() {
            situation.never_came.retain(|subject| !situation.hit.contains_key(subject));
            // Plans can pick different values from a list in the system file, and each value can add targets. All runs
            // together may therefore have tried more targets than any single run counted.
            situation.total = situation.total.max(situation.tried());
        }

        let situations_untried = situations_total.saturating_sub(situations.len() as u64);
        situations.retain(|_, situation| situation.total > 0);
        Self { category, kind: category.noun(), situations_untried, situations }
    }

    /// Returns the summary line's totals for this category of fault targets, such as
    /// `injected 6 faults at 4 of 9 crash points`.
    pub fn headline(&self) -> String {
        if matches!(self.category, Category::Pair | Category::FocusCombination) {
            return format!("tried {}", self.hit_ratio(""));
        }

        // Each kind of fault counts once per target, however many runs injected it.
        let hit_targets = self.situations.values().flat_map(|situation| situation.hit.values());
        let faults = hit_targets.map(|hits_by_fault| hits_by_fault.len() as u64).sum();
        format!("injected {} at {}", counted(faults, "fault"), self.hit_ratio(""))
    }

    /// Returns a phrase such as `4 of 9 crash points`. For `Category::Pair`, the phrase contains the words
    /// `system state`, and `state_example` is inserted after them as an explanation.
    fn hit_ratio(&self, state_example: &str) -> String {
        let hit: usize = self.situations.values().map(|situation| situation.hit.len()).sum();
        let totals = || self.situations.values().map(|situation| situation.total);

        if self.category == Category::Pair {
            // All cluster conditions have the same activities, so the total can include the untried conditions.
            let total = totals().sum::<u64>() + self.situations_untried * totals().max().unwrap_or(0);
            return format!("{hit} of {} of system state{state_example} and activity", counted(total, "combination"));
        }
        let scope = if self.category == Category::FocusCombination { " in the focus" } else { "" };
        format!("{hit} of {}{scope}", counted(totals().sum(), self.kind))
    }

    /// Whether more runs could add coverage: some phase of the system was never tried, or has a fault target that no
    /// run hit.
    fn is_incomplete(&self) -> bool {
        self.situations_untried > 0
            || self.situations.values().any(|situation| (situation.hit.len() as u64) < situation.total)
    }

    /// Returns a clause to append to the headline, which says that more seeds will reach the phases of the system that
    /// no run tried. The clause is empty if there are no such phases.
    pub fn untried(&self) -> String {
        let untried = self.situations_untried;
        if untried == 0 {
            return String::new();
        }
        match self.category {
            Category::Pair => format!("; more seeds will reach {}", counted(untried, "more state")),
            Category::FocusCombination => "; more seeds will add more combinations".to_owned(),
            Category::CrashPoint | Category::FailableCall | Category::HoldPoint => {
                format!("; more seeds will add the points of {}", counted(untried, "more situation"))
            }
        }
    }

    /// Returns the headline followed by the number of fault targets hit in each phase of the system, such as
    /// `start: 1 of 5`, as one line of the verbose summary.
    fn detail_line(&self) -> String {
        let per_situation: Vec<String> = self
            .situations
            .iter()
            .map(|(name, situation)| format!("{name}: {} of {}", situation.hit.len(), situation.total))
            .collect();
        let per_situation = per_situation.join(", ");
        inline(&format!("{} ({per_situation}){}", self.headline(), self.untried())).to_string()
    }

    /// Returns the summary line that names the targets that runs waited for but never reached, if there are any.
    fn unreached_line(&self) -> Option<String> {
        let mut names = Vec::new();
        for (name, situation) in &self.situations {
            names.extend(situation.never_came.iter().map(|subject| format!("`{subject}` in {name}")));
        }
        if names.is_empty() {
            return None;
        }

        // A single extra name is printed rather than replaced by "and 1 more".
        if names.len() > LISTED_NAMES_MAX + 1 {
            let more = names.split_off(LISTED_NAMES_MAX).len();
            names.push(format!("and {more} more"));
        }
        let kind = self.kind;
        let list = inline(&names.join(", "));
        let wildcard_note = if list.contains('*') { " (`*` stands for any text)" } else { "" };
        Some(format!("these {kind}s were not reached, which is not a failure: {list}{wildcard_note}"))
    }
}

/// Returns one sentence that says how many fault targets of each category the runs hit, and what more seeds would add.
/// Returns `None` if there are no targets.
pub(crate) fn brief_summary(categories: &[Explored]) -> Option<String> {
    let mut ratios: Vec<String> =
        categories.iter().map(|explored| explored.hit_ratio(" (such as a machine being down)")).collect();
    let last = ratios.pop()?;
    let list = if ratios.is_empty() { last } else { format!("{}, and {last}", ratios.join(", ")) };

    let has_unknown_targets =
        |explored: &Explored| explored.category != Category::Pair && explored.situations_untried > 0;
    let advice = if categories.iter().any(has_unknown_targets) {
        "run more seeds to cover the rest and to discover more"
    } else if categories.iter().any(Explored::is_incomplete) {
        "run more seeds to cover the rest"
    } else {
        "run more seeds to vary the faults and their timing"
    };
    Some(format!("tried {list}; {advice}"))
}

/// Returns the detailed summary of fault coverage: the hits per category of target and phase of the system, the crash
/// points that were never reached, and a warning that coverage is not proof.
pub(crate) fn summary_lines(categories: &[Explored]) -> Vec<String> {
    let mut lines = Vec::new();
    for explored in categories {
        lines.push(explored.detail_line());
        if explored.category == Category::CrashPoint
            && let Some(line) = explored.unreached_line()
        {
            lines.push(line);
        }
    }

    if categories.iter().any(|explored| explored.category != Category::Pair) {
        lines.push(COVERAGE_CAVEAT.to_owned());
    }
    lines
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_point_that_any_run_hits_is_not_listed_as_unreached() {
        let mut evidence = Evidence::default();
        for (subject, way, is_hit) in
            [("a", "kill", false), ("a", "kill", true), ("a", "stop", true), ("b\n", "", false)]
        {
            let situation = "start".to_owned();
            let subject = subject.to_owned();
            let way = way.to_owned();
            let aim = Aim { situation, situations: 3, subject, subjects: 5, way, is_hit, ..Aim::default() };
            evidence.set(Row::Aim(aim), 2);
        }
        let explored = from_evidence(&evidence);
        let lines = summary_lines(&explored);
        assert_eq!(
            lines[0],
            "injected 2 faults at 1 of 5 crash points (start: 1 of 5); \
             more seeds will add the points of 2 more situations"
        );
        assert!(
            lines[1].contains("which is not a failure: `b")
                && lines[1].lines().count() == 1
                && lines[2] == COVERAGE_CAVEAT
        );
        assert_eq!((explored.len(), explored[0].situations["start"].untried()), (1, 3));
        assert!(from_evidence(&Evidence::default()).is_empty());
    }
}
