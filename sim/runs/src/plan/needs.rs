//! A saved plan's `[recorded.needs]` table: the conditions under which its failure occurred.
//!
//! A later run may pass although the bug is still there, because a step stops taking effect, or because the system file
//! stops checking the property. So a pass counts only if the run met the same conditions. Its checkers must also be as
//! strict: it may not rely on a new excuse (an event that relaxes a checker's rule).

use std::collections::BTreeSet;

use super::{
    Vocabulary,
    error::PlanError,
    field::{Field as _, Fields, Spot, quoted},
    parse::read_file,
};
use crate::{evidence::Term, run::IdleStep};

/// The conditions under which a saved plan failed. A later pass counts as a fix only if it meets them, too.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Needs {
    /// The numbers of the steps that took effect, starting at 1.
    pub steps: BTreeSet<usize>,
    /// The checker that must have had something to check. `None` if a correct run may give it nothing to check.
    pub check: Option<String>,
    /// The failing run's other conditions, such as its workload, its releases, and the values that its plan picked from
    /// lists in the system file.
    pub had: BTreeSet<Term>,
    /// The excuses (events that relax a checker's rule) that the system file allowed, and that didn't hide the failure.
    pub excused: BTreeSet<Term>,
    /// If the plan repeats its steps, the number of steps in a round. One round must then have all needed steps.
    pub round: Option<usize>,
}

impl Needs {
    /// Returns those of a run's `idle` steps that the failure needs. The plan has `step_count` steps.
    pub fn missed<'a>(&self, idle: &'a [IdleStep], step_count: usize) -> Vec<&'a IdleStep> {
        let is_missed = |step: usize| {
            let first = self.within_round(step);
            let mut repetitions = (first..=step_count).filter(|other| self.within_round(*other) == first);
            self.steps.contains(&first) && repetitions.all(|other| idle.iter().any(|idle| idle.step == other))
        };
        let always_missed: Vec<_> = idle.iter().filter(|idle| is_missed(idle.step)).collect();
        let Some(round) = self.round.filter(|_| always_missed.is_empty()) else { return always_missed };

        // The system recovers between two rounds, so steps that took effect in different ones did not test the bug.
        let needed: Vec<_> = idle.iter().filter(|idle| self.steps.contains(&self.within_round(idle.step))).collect();
        let incomplete_rounds: BTreeSet<usize> = needed.iter().map(|idle| (idle.step - 1) / round).collect();
        if incomplete_rounds.len() < step_count.div_ceil(round) { Vec::new() } else { needed }
    }

    /// Returns the numbers that the needed steps have within their rounds.
    pub fn steps_within_round(&self) -> BTreeSet<usize> {
        self.steps.iter().map(|step| self.within_round(*step)).collect()
    }

    fn within_round(&self, step: usize) -> usize {
        self.round.map_or(step, |round| step.saturating_sub(1) % round + 1)
    }

    /// Keeps only the steps and `had` conditions that are also in `other`, which describes a second failure of the same
    /// plan. The rest are not necessary for the failure.
    pub fn narrow(&mut self, other: &Self) {
        let effective = Self { round: self.round, ..other.clone() }.steps_within_round();
        self.steps.retain(|step| effective.contains(step));
        self.had.retain(|term| other.had.contains(term));
    }

    /// Reads only the `[recorded.needs]` table, with the conditions of the failure, from a saved plan's text. Returns
    /// `None` if there is no such table.
    pub fn from_plan_text(text: &str) -> Result<Option<Self>, PlanError> {
        read_file(text, "the plan", &Vocabulary::default(), |plan| match plan.spot("recorded") {
            Some(recorded) => Self::read(&recorded.fields("[recorded]")?),
            None => Ok(None),
        })
    }

    /// Reads the conditions of a saved plan's failure from the `needs` subtable of its `[recorded]` table. Returns
    /// `None` if there is no such subtable.
    pub(super) fn read(recorded: &Fields<'_, '_>) -> Result<Option<Self>, PlanError> {
        let Some(spot) = recorded.spot("needs") else { return Ok(None) };
        let needs = spot.fields("[recorded.needs]")?;
        needs.only(&["steps", "check", "had", "excused"])?;

        let read_step = |spot: Spot<'_, '_>| u64::read(&spot).map(|step| step as usize);
        Ok(Some(Self {
            steps: read_set(&needs, "steps", read_step)?,
            check: needs.optional("check")?,
            had: read_set(&needs, "had", read_term)?,
            excused: read_set(&needs, "excused", read_term)?,
            round: None,
        }))
    }

    /// Appends the `[recorded.needs]` table to plan text that ends with `[recorded]`.
    pub fn write(&self, out: &mut String) {
        out.push_str("\n[recorded.needs] # a later pass counts only if the run meets these conditions\n");
        let steps: Vec<String> = self.steps.iter().map(usize::to_string).collect();
        out.push_str(&format!("steps = [{}]\n", steps.join(", ")));

        if let Some(check) = &self.check {
            out.push_str(&format!("check = {}\n", quoted(check)));
        }
        for (key, terms) in [("had", &self.had), ("excused", &self.excused)] {
            if !terms.is_empty() {
                let lines: String = terms.iter().map(format_term_line).collect();
                out.push_str(&format!("{key} = [\n{lines}]\n"));
            }
        }
    }
}

/// Parses the array under `key` into a set, using `read_item` for each item. A missing key gives an empty set.
pub(super) fn read_set<T: Ord>(
    table: &Fields<'_, '_>,
    key: &'static str,
    read_item: impl Fn(Spot<'_, '_>) -> Result<T, PlanError>,
) -> Result<BTreeSet<T>, PlanError> {
    let Some(spot) = table.spot(key) else { return Ok(BTreeSet::new()) };
    spot.items("a list")?.map(read_item).collect()
}

/// Parses one item of the `had` or `excused` list in a saved plan's `[recorded.needs]` table. An item is an array of
/// strings, such as `["workload", "log"]`.
fn read_term(spot: Spot<'_, '_>) -> Result<Term, PlanError> {
    let parts = spot.items("a list such as [\"workload\", \"log\"]")?;
    parts.map(|part| String::read(&part)).collect::<Result<_, _>>().map(Term)
}

/// Formats one item of the `had` or `excused` list in a saved plan's `[recorded.needs]` table as an indented line of a
/// multi-line TOML array.
fn format_term_line(term: &Term) -> String {
    let parts: Vec<String> = term.0.iter().map(|part| quoted(part)).collect();
    format!("  [{}],\n", parts.join(", "))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_needed_steps_of_a_repeated_test_must_take_effect_in_the_same_round() {
        let needs = Needs { steps: [1, 2].into(), round: Some(3), ..Needs::default() };
        let missed = |steps: [usize; 2]| {
            let idle = steps.map(|step| IdleStep { step, kind: "kill".into(), why: "no event".into() });
            Vec::from_iter(needs.missed(&idle, 6).iter().map(|idle| idle.step))
        };
        assert_eq!([[1, 2], [1, 6], [1, 4], [1, 5]].map(missed), [vec![], vec![], vec![1, 4], vec![1, 5]]);
    }

    #[test]
    fn any_name_round_trips_and_errors_have_a_position() {
        let had = [Term::new("choice", &["MODE", "a \"b\"\n"]), Term::new("dump", &[])].into();
        let needs = Needs { steps: [1, 3].into(), check: Some("log".to_owned()), had, ..Needs::default() };
        let mut text = "[recorded]\n".to_owned();
        assert_eq!(Needs::from_plan_text(&text), Ok(None));
        needs.write(&mut text);
        assert_eq!(Needs::from_plan_text(&text), Ok(Some(needs)));
        let error = Needs::from_plan_text(&text.replace("[\"dump\"]", "\"dump\"")).expect_err("a term is a list");
        assert!(error.to_string().starts_with("8:3"), "{error}");
    }
}
