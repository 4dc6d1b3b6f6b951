//! Plan steps that wait for a program to make a system call that Reenact can fail, such as a sync.
//!
//! Such a step has `on = { fact = "calls", call = "sync" }`. This module validates it, and tells the run which kinds of
//! calls the machines must report.

use harness::plan::{FactValue, Fields, PlanError, Step, When};
use machine::kernel::failable::Failable;

use super::steps::Action;

/// The name of the event that a step waits for to catch a program just before a system call that Reenact can fail.
pub const CALLS_FACT: &str = "calls";

/// The field of the `calls` event that names the kind of system call, such as `sync`.
pub const CALL_FIELD: &str = "call";

/// The field of the `calls` event that names what the system call acts on, such as a file.
pub const SUBJECT_FIELD: &str = "of";

/// Returns a bit mask of every kind of system call that Reenact can fail.
pub fn all_kinds() -> u16 {
    Failable::ALL.into_iter().map(Failable::bit).sum()
}

/// Returns a bit mask of the kinds of system calls that a step waits for, or `None` if it does not wait for a call. A
/// step that names no kind waits for all of them.
pub fn awaited_kinds(step: &Step<Action>) -> Option<u16> {
    let When::On(on) = &step.when else { return None };
    if on.fact != CALLS_FACT {
        return None;
    }
    match on.fields.get(CALL_FIELD) {
        Some(FactValue::Text(name)) => {
            Some(Failable::ALL.into_iter().filter(|kind| kind.name() == name).map(Failable::bit).sum())
        }
        _ => Some(all_kinds()),
    }
}

/// Rejects a plan in which a step waits for an unknown kind of system call.
pub fn validate_steps(steps: &[Fields<'_, '_>]) -> Result<(), PlanError> {
    for spot in steps.iter().filter_map(|step| step.spot("on")) {
        let on = spot.fields("an `on`")?;
        if let Some(call) = on.spot(CALL_FIELD)
            && on.spot("fact").is_some_and(|fact| fact.text("") == Ok(CALLS_FACT))
        {
            call.word("kind of call", &Failable::ALL.map(Failable::name))?;
        }
    }
    Ok(())
}
