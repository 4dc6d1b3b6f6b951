//! Removes the parts of a stored plan that have no effect, before the parser reads it.

use std::borrow::Cow;

use toml::{
    Spanned,
    de::{DeTable, DeValue},
};

/// The knobs that turned on single fixes of the simulated kernel.
const IGNORED_KNOBS: [&str; 2] = ["name-server", "epoll-wakes"];

/// The keys of a `count` step, which said what the steps before it aimed at.
const COUNT_KEYS: [&str; 7] = ["in", "subject", "way", "pair", "times", "subjects", "situations"];

/// Drops the `kernel` key and its knobs, and turns `count` steps into `mark` steps, which keeps the steps' numbers.
pub fn migrate(plan: &mut DeTable<'_>) {
    plan.remove("kernel");
    if let Some(DeValue::Table(knobs)) = plan.get_mut("knobs").map(Spanned::get_mut) {
        for name in IGNORED_KNOBS {
            knobs.remove(name);
        }
    }

    let Some(DeValue::Array(steps)) = plan.get_mut("steps").map(Spanned::get_mut) else { return };
    for step in steps.iter_mut() {
        if let DeValue::Table(step) = step.get_mut()
            && let Some(DeValue::String(kind)) = step.get_mut("do").map(Spanned::get_mut)
            && kind == "count"
        {
            *kind = Cow::Borrowed("mark");
            for key in COUNT_KEYS {
                step.remove(key);
            }
        }
    }
}
