//! Checks a plan that a user has named for mistakes that the parser allows.
//!
//! The parser also reads the plans of workers, corpora and earlier releases, so it must not become stricter.

use super::{Fields, Plan, PlanError, Vocabulary, When, read_file, step::FactValue};
use crate::{
    event::path_matches,
    system::{Setup as _, System},
};

/// Something that the user should know about a plan that runs anyway.
pub(crate) enum Remark {
    /// A hint in one line.
    Hint(String),
    /// A mistake in a saved plan, which must still open.
    Mistake(PlanError),
}

impl<S: System> Plan<S> {
    /// Reviews the plan, which was parsed from `text`. Refuses a step that waits for a value that its field can never
    /// have, unless the plan records a run.
    pub(crate) fn review(&self, text: &str) -> Result<Vec<Remark>, PlanError> {
        read_file(text, "the plan", &Vocabulary::default(), |fields| {
            let mut remarks = Vec::new();
            let steps = fields.spot("steps").map(|spot| spot.items("a list of steps")).transpose()?;
            for (position, step) in steps.into_iter().flatten().enumerate() {
                match self.check_values(position, &step.fields("a step")?) {
                    Err(mistake) if self.recorded.is_some() => remarks.push(Remark::Mistake(mistake)),
                    result => result?,
                }
            }
            let hint = S::Setup::KERNELS.and_then(|kernels| kernels.hint(fields, &self.scenario, &self.knobs));
            remarks.extend(hint.map(Remark::Hint));
            Ok(remarks)
        })
    }

    fn check_values(&self, position: usize, step: &Fields<'_, '_>) -> Result<(), PlanError> {
        let (Some(ImpossibleValue { field, pattern, possible }), Some(on)) =
            (self.impossible_value(position), step.spot("on"))
        else {
            return Ok(());
        };
        let spot = on.fields("an `on`")?.spot(field).unwrap_or(on);
        Err(spot.unknown("value", pattern, possible))
    }

    /// Whether the step at this position waits for a value that its field can never have.
    #[doc(hidden)]
    pub fn awaits_impossible_value(&self, position: usize) -> bool {
        self.impossible_value(position).is_some()
    }

    fn impossible_value(&self, position: usize) -> Option<ImpossibleValue<'_>> {
        let When::On(on) = &self.steps[position].when else { return None };
        on.fields.iter().find_map(|(field, value)| {
            let FactValue::Text(pattern) = value else { return None };
            let possible = self.setup.field_values(&on.fact, field)?;
            let can_match = possible.iter().any(|value| path_matches(pattern, value));
            (!can_match).then_some(ImpossibleValue { field, pattern, possible })
        })
    }
}

/// A pattern that matches none of the possible values of a field.
struct ImpossibleValue<'a> {
    field: &'a str,
    pattern: &'a str,
    possible: Vec<String>,
}
