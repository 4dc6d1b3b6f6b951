//! The steps that wait for a call that can fail.

use harness::plan::{FactValue, Fields, PlanError, Step, When};
use machine::kernel::failable::Failable;

use super::steps::Action;

/// The fact that a program is about to make such a call. `CALL` is its field with the kind, and `OF` has the subject.
pub const CALLS: &str = "calls";
pub const CALL: &str = "call";
pub const OF: &str = "of";

/// The set of all kinds of calls, as bits.
pub fn all() -> u16 {
    Failable::ALL.into_iter().map(Failable::bit).sum()
}

/// The kinds of calls that a step waits for, as bits, if it waits for one.
pub fn awaited(step: &Step<Action>) -> Option<u16> {
    let When::On(on) = &step.when else { return None };
    (on.fact == CALLS).then(|| match on.fields.get(CALL) {
        Some(FactValue::Text(name)) => {
            Failable::ALL.into_iter().filter(|it| it.name() == name).map(Failable::bit).sum()
        }
        _ => all(),
    })
}

/// Refuses a step that waits for an unknown kind of call.
pub fn check(steps: &[Fields<'_, '_>]) -> Result<(), PlanError> {
    for spot in steps.iter().filter_map(|step| step.spot("on")) {
        if let Some(call) = spot.fields("an `on`")?.spot(CALL)
            && spot.fields("an `on`")?.spot("fact").is_some_and(|fact| fact.text("") == Ok(CALLS))
        {
            call.word("kind of call", &Failable::ALL.map(Failable::name))?;
        }
    }
    Ok(())
}
