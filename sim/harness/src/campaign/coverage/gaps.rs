//! Finds the steps, knobs (plan settings), faults and other features that no run of a campaign reached.
//!
//! If a kind of step, a knob or a fault never takes effect in a large campaign, the plan generator is broken, and the
//! campaign does not pass. A system can exempt the features that its generator omits on purpose, by giving a reason.

use serde::Serialize;

use super::Totals;
use crate::{
    any::{AnyPlan, AnySystem},
    evidence::Term,
    run::{LeftOut, Target},
};

/// A campaign with at least this many runs does not pass if none of them reached some kind of step, plan setting (knob)
/// or fault.
///
/// A smaller campaign may miss one by chance. A kind of step appears in half of the plans, and may take effect in only
/// a tenth of those. With 200 runs, one campaign in 30,000 misses such a step.
pub const RUNS_MIN: u64 = crate::obligations::CAMPAIGN_RUNS;

/// A gap in a campaign's coverage: a step kind, fault, plan setting (knob), failpoint, checker or client operation that
/// no run reached.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Gap {
    /// The category of the unreached feature, such as step or knob.
    #[serde(rename = "what")]
    pub target: Target,
    /// The name of the unreached feature.
    pub name: String,
    /// Why random plans omit the feature, if they do so on purpose.
    pub reason: Option<&'static str>,
}

impl Gap {
    /// Whether random plans should have reached this feature: it is a step, knob or fault that they do not omit on
    /// purpose. Such a gap keeps a large campaign from passing.
    pub fn is_unexpected(&self) -> bool {
        self.reason.is_none() && matches!(self.target, Target::Step | Target::Knob | Target::Fault)
    }
}

/// Returns the category and name of each step, knob and fault that a system file's random plans omit on purpose. The
/// corpus stores this list for commands that don't have the system file.
pub fn left_out_by_file(setup: &AnyPlan) -> Vec<(String, String)> {
    let left_out = setup.system.backend.left_out(setup);
    left_out.iter().map(|omitted| (omitted.target.as_str().to_owned(), omitted.name.to_owned())).collect()
}

/// Returns the features that no run of a campaign reached, for commands that have only its corpus. `left_out` lists the
/// features that the system file's plans omit on purpose, as [`left_out_by_file`] stored them.
pub fn find_without_system_file(system: &AnySystem, left_out: &[(String, String)], totals: &Totals) -> Vec<Gap> {
    let mut gaps = find(system, None, totals);
    if system.needs_system_file {
        for gap in &mut gaps {
            let is_left_out = left_out.iter().any(|(target, name)| target == gap.target.as_str() && *name == gap.name);
            gap.reason = is_left_out.then_some("the system file does not ask for it");
        }
    }
    gaps
}

/// Returns the features that no run in `totals` reached, sorted by category and name. `setup` is the campaign's system
/// file as a plan without steps, if there is such a file.
pub fn find(system: &AnySystem, setup: Option<&AnyPlan>, totals: &Totals) -> Vec<Gap> {
    let left_out = match setup {
        Some(setup) => system.backend.left_out(setup),
        None => system.typed.left_out(),
    };

    let mut gaps = Vec::new();
    for target in Target::ALL {
        let mut unreached = feature_names(target, system, &left_out, totals);
        unreached.retain(|name| !is_reached(target, name, totals));
        unreached.sort_unstable();
        unreached.dedup();
        for name in unreached {
            let omitted = left_out.iter().find(|omitted| omitted.target == target && omitted.name == name);
            let mut unreachable = totals.evidence.unreachable_steps().flat_map(Term::unreachable_steps);
            let is_unreachable = target == Target::Step && unreachable.any(|step| step == name);
            let reason =
                omitted.map(|it| it.reason).or(is_unreachable.then_some("it cannot reach the system's sockets"));
            gaps.push(Gap { target, name: name.to_owned(), reason });
        }
    }
    gaps
}

/// Returns the names of all features in one category, such as all of the system's step kinds. For operations, these are
/// the kinds that some run requested.
fn feature_names<'a>(target: Target, system: &'a AnySystem, left_out: &[LeftOut], totals: &'a Totals) -> Vec<&'a str> {
    match target {
        Target::Step => system.steps.iter().map(|kind| kind.name).collect(),
        Target::Fault => {
            let omitted_faults = left_out.iter().filter(|omitted| omitted.target == Target::Fault);
            system.faults.iter().copied().chain(omitted_faults.map(|omitted| omitted.name)).collect()
        }
        Target::Knob => system.knobs.iter().map(|knob| knob.name).collect(),
        Target::Failpoint => system.sites.iter().map(|site| site.name()).collect(),
        Target::Check => system.checkers.iter().map(|check| check.name).collect(),
        Target::Operation => totals.operations_by_kind.keys().map(String::as_str).collect(),
    }
}

/// Whether any run in `totals` exercised the named feature. A step or fault must have taken effect, and an operation
/// must have succeeded.
fn is_reached(target: Target, name: &str, totals: &Totals) -> bool {
    match target {
        Target::Step => totals.steps_done.contains_key(name),
        Target::Fault => totals.faults.contains_key(name),
        Target::Knob => totals.knobs.contains_key(name),
        Target::Failpoint => totals.points_reached.contains_key(name),
        Target::Check => totals.checks.contains_key(name),
        Target::Operation => totals.operations_by_kind[name].succeeded > 0,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{counter::Counter, run::Asked};

    #[test]
    fn unreached_step_is_unexpected_unless_left_out_on_purpose() {
        let mut totals = Totals::default();
        let gaps = find(AnySystem::of::<Counter>(), None, &totals);
        let named = |gaps: &[Gap], name: &str| gaps.iter().find(|gap| gap.name == name).cloned();
        assert!(named(&gaps, "add").is_some_and(|gap| gap.target == Target::Step && gap.is_unexpected()));
        assert!(named(&gaps, "lost-disk").is_some_and(|gap| gap.reason.is_some() && !gap.is_unexpected()));
        assert!(
            named(&gaps, "no-lost-addition").is_some_and(|gap| gap.target == Target::Check && !gap.is_unexpected())
        );
        totals.steps_done.insert("add".to_owned(), 1);
        totals.operations_by_kind.insert("scan".to_owned(), Asked { asked: 3, succeeded: 0 });
        let fewer = find(AnySystem::of::<Counter>(), None, &totals);
        assert_eq!(named(&fewer, "add"), None);
        assert_eq!(named(&fewer, "scan").map(|gap| gap.target), Some(Target::Operation));
    }
}
