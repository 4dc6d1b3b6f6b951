//! Tries the `known` entry that a report would suggest on the original failure.
//!
//! The entry describes the shrunk plan, which may have another symptom or fewer faults than the plan that a user wants
//! to tolerate.

use std::io;

use crate::{
    any::AnyPlan,
    experiment::{Experiment, Variant},
    known::{self, KnownEntry},
    notices::progress,
    pool::Pool,
};

/// Whether the entry with this fingerprint and cause accepts the failure of `plan`. Returns `None` if the time is over.
pub fn accepts(pool: &Pool, plan: &AnyPlan, fingerprint: &str, cause: &[String]) -> io::Result<Option<bool>> {
    let text = known::suggested_entry(fingerprint, cause);
    let entries = [&plan.body.known_failures[..], &[KnownEntry::parse(&text)]].concat();
    let plan = AnyPlan { recorded: None, ..plan.clone() };
    let variant = Variant { tried_entry: Some(text), ..plan.clone().into() };
    let rerun = progress::during("trying an entry for `known`", || Experiment::new(pool).one(variant))?;
    Ok(rerun.map(|rerun| known::accepts(&entries, &plan, &rerun.done.result)))
}
