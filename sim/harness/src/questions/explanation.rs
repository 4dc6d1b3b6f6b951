//! Asks a system for its own experiments on a failure, such as the search for the lost writes.

use crate::{
    any::{AnyPlan, Depth},
    notices::progress,
    outcome::Outcome,
    pool::interrupt,
};

/// The environment variable that skips the extra runs which search for a failure's cause. Reenact's own tests set it
/// when they check only the verdict, which no explanation can change.
const SKIP_EXPLANATIONS_VARIABLE: &str = "REENACT_SKIP_EXPLANATIONS";

/// Whether the extra runs that search for a failure's cause are switched off.
pub(crate) fn skips_experiments() -> bool {
    std::env::var_os(SKIP_EXPLANATIONS_VARIABLE).is_some()
}

/// Performs the extra runs that explain a violation if they are cheap, and returns their results as unescaped lines.
pub(crate) fn cheap_experiments(plan: &AnyPlan, result: &Outcome) -> Vec<String> {
    if skips_experiments() {
        return Vec::new();
    }
    experiments(plan, result, Depth::IfCheap)
}

/// Performs the extra runs that explain a violation, and returns their results as unescaped lines.
pub(crate) fn experiments(plan: &AnyPlan, result: &Outcome, depth: Depth) -> Vec<String> {
    if !result.verdict.class.is_violation() || interrupt::happened() {
        return Vec::new();
    }
    let lines = progress::during("searching for the cause", || plan.system.backend.explain(plan, result, depth));
    // An aborted run looks like one that does not fail, so the explanation could be wrong.
    if interrupt::happened() { Vec::new() } else { lines }
}
