//! Extra checks for plans that the user passes to a command. They catch mistakes that the parser accepts.
//!
//! These checks cannot be part of the parser, because it must keep accepting the plans of workers, corpora and earlier
//! releases.

use super::{Action as _, Fields, Plan, PlanError, Vocabulary, When, read_file, step::FactValue};
use crate::{
    event::path_matches,
    migrate::kernel,
    system::{Setup as _, System},
};

/// A note for the user about a plan, which does not stop the plan from running.
pub enum Remark {
    /// A one-line suggestion.
    Hint(String),
    /// A mistake that is only a warning, because the plan is saved or still works.
    Mistake(PlanError),
}

impl<S: System> Plan<S> {
    /// Checks this plan, which was parsed from `text`, for mistakes that the parser accepts, and returns any hints and
    /// warnings.
    ///
    /// It is an error if a step waits for an event with a field value that can never occur. In a plan that was saved
    /// from a run, or in a step that continues without its event, that is only a warning.
    pub fn review(&self, text: &str) -> Result<Vec<Remark>, PlanError> {
        read_file(text, "the plan", &Vocabulary::default(), |fields| {
            let mut remarks = Vec::new();
            if let Some(steps) = fields.spot("steps") {
                for (position, step) in steps.items("a list of steps")?.enumerate() {
                    let is_tolerated = self.recorded.is_some()
                        || S::Setup::STEPS_WITH_OPTIONAL_EVENT.contains(&self.steps[position].action.kind());
                    match self.check_awaited_values(position, &step.fields("a step")?) {
                        Ok(()) => {}
                        Err(mistake) if is_tolerated => remarks.push(Remark::Mistake(mistake)),
                        Err(mistake) => return Err(mistake),
                    }
                }
            }

            if self.recorded.is_none() {
                remarks.extend(kernel::older_kernel(text).map(Remark::Hint));
            }
            Ok(remarks)
        })
    }

    /// Fails if the step at index `position` waits for a field value that can never occur. `step` is its TOML table,
    /// so that the error can point at the value.
    fn check_awaited_values(&self, position: usize, step: &Fields<'_, '_>) -> Result<(), PlanError> {
        let Some(ImpossibleValue { field, pattern, possible }) = self.impossible_value(position) else { return Ok(()) };
        let Some(on) = step.spot("on") else { return Ok(()) };

        let spot = on.fields("an `on`")?.spot(field).unwrap_or(on);
        Err(spot.unknown("value", pattern, possible))
    }

    /// Returns whether the step at index `position` waits for an event with a field value that can never occur.
    pub fn awaits_impossible_value(&self, position: usize) -> bool {
        self.impossible_value(position).is_some()
    }

    /// Returns the first text pattern in the `on` condition of the step at index `position` that can never match.
    /// Only fields for which the system lists all possible values are checked.
    fn impossible_value(&self, position: usize) -> Option<ImpossibleValue<'_>> {
        let When::On(on) = &self.steps[position].when else { return None };
        on.fields.iter().find_map(|(field, value)| {
            let FactValue::Text(pattern) = value else { return None };
            let possible = self.setup.field_values(&on.fact, field)?;
            let can_match = possible.iter().any(|value| path_matches(pattern, value));
            if can_match { None } else { Some(ImpossibleValue { field, pattern, possible }) }
        })
    }
}

/// A pattern in a step's `on` condition that matches none of the values that the event's field can have.
struct ImpossibleValue<'a> {
    /// The name of the event's field.
    field: &'a str,
    pattern: &'a str,
    /// All values that the field can have, for the error message.
    possible: Vec<String>,
}
