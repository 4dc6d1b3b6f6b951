//! The table `[recorded.needs]` of a plan: what its failure has needed.
//!
//! A later run may pass only because a step no longer takes effect, or because the system file no longer checks the
//! property. So a pass counts only if it has had all of this, and no new excuse.

use std::collections::BTreeSet;

use super::{
    Vocabulary,
    error::PlanError,
    field::quoted,
    field::{Field as _, Fields, Spot},
    parse::read_file,
};
use crate::evidence::Term;

/// The conditions under which a run has failed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Needs {
    /// The numbers of the steps that took effect, counted from 1.
    pub steps: BTreeSet<usize>,
    /// The checker that must check something. `None` if a sound run may give it nothing to check.
    pub check: Option<String>,
    /// The other things that the run had, such as its workload, its releases and its choices.
    pub had: BTreeSet<Term>,
    /// The excuses that the system file allowed, and that did not hide the failure.
    pub excused: BTreeSet<Term>,
}

impl Needs {
    /// Keeps only the steps and terms that another failure of the plan has had, too.
    pub(crate) fn narrow(&mut self, other: &Self) {
        self.steps.retain(|step| other.steps.contains(step));
        self.had.retain(|term| other.had.contains(term));
    }

    /// Reads the table in the text of a plan, if it has one.
    pub(crate) fn of_plan(text: &str) -> Result<Option<Self>, PlanError> {
        read_file(text, "the plan", &Vocabulary::default(), |plan| match plan.spot("recorded") {
            Some(recorded) => Self::read(&recorded.fields("[recorded]")?),
            None => Ok(None),
        })
    }

    pub(super) fn read(recorded: &Fields<'_, '_>) -> Result<Option<Self>, PlanError> {
        let Some(spot) = recorded.spot("needs") else { return Ok(None) };
        let needs = spot.fields("[recorded.needs]")?;
        needs.only(&["steps", "check", "had", "excused"])?;
        let step = |spot: Spot<'_, '_>| u64::read(&spot).map(|step| step as usize);
        let term = |spot: Spot<'_, '_>| {
            let parts = spot.items("a list such as [\"workload\", \"log\"]")?;
            parts.map(|part| String::read(&part)).collect::<Result<_, _>>().map(Term)
        };
        Ok(Some(Self {
            steps: list(&needs, "steps", step)?,
            check: needs.optional("check")?,
            had: list(&needs, "had", term)?,
            excused: list(&needs, "excused", term)?,
        }))
    }

    /// Appends the table to a plan that ends with `[recorded]`.
    pub(crate) fn write(&self, out: &mut String) {
        out.push_str("\n[recorded.needs] # a later pass counts only if the run meets these conditions\n");
        let steps: Vec<String> = self.steps.iter().map(usize::to_string).collect();
        out.push_str(&format!("steps = [{}]\n", steps.join(", ")));
        if let Some(check) = &self.check {
            out.push_str(&format!("check = {}\n", quoted(check)));
        }
        for (key, terms) in [("had", &self.had), ("excused", &self.excused)] {
            let line = |term: &Term| {
                let parts: Vec<String> = term.0.iter().map(|part| quoted(part)).collect();
                format!("  [{}],\n", parts.join(", "))
            };
            if !terms.is_empty() {
                out.push_str(&format!("{key} = [\n{}]\n", terms.iter().map(line).collect::<String>()));
            }
        }
    }
}

fn list<T: Ord>(
    table: &Fields<'_, '_>,
    key: &'static str,
    item: impl Fn(Spot<'_, '_>) -> Result<T, PlanError>,
) -> Result<BTreeSet<T>, PlanError> {
    table.spot(key).map_or(Ok(BTreeSet::new()), |spot| spot.items("a list")?.map(item).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_table_keeps_any_name_and_an_error_has_its_place() {
        let had = [Term::new("choice", &["MODE", "a \"b\"\n"]), Term::new("dump", &[])].into();
        let needs = Needs { steps: [1, 3].into(), check: Some("log".to_owned()), had, ..Needs::default() };
        let mut text = "[recorded]\n".to_owned();
        assert_eq!(Needs::of_plan(&text), Ok(None));
        needs.write(&mut text);
        assert_eq!(Needs::of_plan(&text), Ok(Some(needs)));
        let error = Needs::of_plan(&text.replace("[\"dump\"]", "\"dump\"")).expect_err("a term is a list");
        assert!(error.to_string().starts_with("8:3"), "{error}");
    }
}
