//! The steps that wait until a machine enters a function, or returns from it.

use harness::plan::{FactValue, Fields, On, PlanError, Step, When};
use machine::kernel::breakpoints::WATCHES;

use super::steps::Action;

/// The facts of the entry and of the return. `FUNCTION` is their field with the pattern.
pub const ENTERS: &str = "enters";
pub const RETURNS: &str = "returns";
pub const FUNCTION: &str = "function";

/// The condition and the pattern of a step, if it waits for a function.
pub fn awaited(step: &Step<Action>) -> Option<(&On, &str)> {
    let When::On(on) = &step.when else { return None };
    match on.fields.get(FUNCTION) {
        Some(FactValue::Text(pattern)) if [ENTERS, RETURNS].contains(&&on.fact[..]) => Some((on, pattern)),
        _ => None,
    }
}

/// Refuses a step that waits for a function without a pattern, and a plan with too many steps that wait for functions.
pub fn check(steps: &[Fields<'_, '_>]) -> Result<(), PlanError> {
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
