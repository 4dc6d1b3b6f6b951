//! Plan steps that wait until a program enters a function, or returns from it.
//!
//! Such a step has `on = { fact = "enters", function = "PATTERN" }`. The machines watch the matching functions with
//! breakpoints, and can watch only a fixed number of patterns.

use harness::plan::{FactValue, Fields, On, PlanError, Step, When};
use machine::kernel::breakpoints::WATCHES;

use super::steps::Action;

/// The name of the event that a step waits for to catch a thread as it enters a function.
pub const ENTERS: &str = "enters";

/// The name of the event that a step waits for to catch a thread as it returns from a function.
pub const RETURNS: &str = "returns";

/// The field of the `enters` and `returns` events that a step sets to a pattern for function names.
pub const FUNCTION: &str = "function";

/// Returns a step's `on` condition and its pattern for function names, if the step waits for a function to be entered
/// or to return.
pub fn awaited_function(step: &Step<Action>) -> Option<(&On, &str)> {
    let When::On(on) = &step.when else { return None };
    match on.fields.get(FUNCTION) {
        Some(FactValue::Text(pattern)) if [ENTERS, RETURNS].contains(&on.fact.as_str()) => Some((on, pattern)),
        _ => None,
    }
}

/// Rejects a plan if a step waits for a function without giving a pattern, or if more steps wait for functions than the
/// machines can watch.
pub fn validate_steps(steps: &[Fields<'_, '_>]) -> Result<(), PlanError> {
    let mut count = 0;
    for spot in steps.iter().filter_map(|step| step.spot("on")) {
        let on = spot.fields("an `on` of the fact `enters`")?;
        let Some(fact) = on.spot("fact").filter(|fact| matches!(fact.text(""), Ok(ENTERS | RETURNS))) else { continue };
        on.required::<String>(FUNCTION, Some(r#"on = { fact = "enters", function = "*.applySnapshot" }"#))?;
        count += 1;
        if count > WATCHES {
            let remedy = "remove some, or let one pattern match several functions";
            return Err(fact.wrong_value(format!("at most {WATCHES} steps can wait for a function; {remedy}")));
        }
    }
    Ok(())
}
