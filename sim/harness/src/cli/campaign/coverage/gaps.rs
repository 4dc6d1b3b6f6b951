//! Steps, knobs, faults and so on that a campaign of random plans never reached.
//!
//! If a kind of step, a knob or a fault never took effect in a large campaign, the generator has a
//! hole, and the campaign counts as failed. The system lists what its generator leaves out on
//! purpose, with the reason.

use serde::Serialize;

use super::Totals;
use crate::{
    any::{AnyPlan, AnySystem},
    run::{LeftOut, Target},
};

/// The least number of runs for which a gap counts. A smaller campaign may miss something by
/// chance: a kind of step is in half of the plans, and may take effect in only a tenth of those.
/// One in 30,000 campaigns with 200 runs misses such a step.
pub const RUNS_MIN: u64 = 200;

/// Something that a campaign never reached.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Gap {
    /// The kind of thing.
    pub what: Target,
    /// The name of the step, knob, fault or other thing that no run reached.
    pub name: String,
    /// Why random plans leave it out, if they do so on purpose.
    pub reason: Option<&'static str>,
}

impl Gap {
    /// Whether a large campaign fails because of this gap.
    pub fn is_hole(&self) -> bool {
        self.reason.is_none() && matches!(self.what, Target::Step | Target::Knob | Target::Fault)
    }
}

/// Returns the steps and knobs that the random plans of a system file leave out, for a corpus to keep.
pub fn left_out_by_file(setup: &AnyPlan) -> Vec<(String, String)> {
    let all = setup.system.backend.left_out(setup);
    all.iter().map(|left| (left.target.as_str().to_owned(), left.name.to_owned())).collect()
}

/// Returns the gaps of a campaign from its corpus alone, without its system file. `left_out` comes from
/// [`left_out_by_file`].
pub fn gaps_of_corpus(system: &AnySystem, left_out: &[(String, String)], totals: &Totals) -> Vec<Gap> {
    let mut all = gaps(system, None, totals);
    for gap in all.iter_mut().filter(|_| system.needs_file) {
        let is_left_out = left_out.iter().any(|(target, name)| target == gap.what.as_str() && *name == gap.name);
        gap.reason = is_left_out.then_some("the system file does not ask for it");
    }
    all
}

/// Returns the gaps of a campaign of random plans. `setup` has the setup of its system file, if it has one.
pub fn gaps(system: &AnySystem, setup: Option<&AnyPlan>, totals: &Totals) -> Vec<Gap> {
    let left_out = setup.map_or_else(|| system.typed.left_out(), |setup| system.backend.left_out(setup));
    let names = |target: Target| -> Vec<&str> {
        match target {
            Target::Step => system.steps.iter().map(|kind| kind.name).collect(),
            Target::Fault => {
                let excluded = left_out.iter().filter(|left| left.target == Target::Fault).map(|left| left.name);
                system.faults.iter().copied().chain(excluded).collect()
            }
            Target::Knob => system.knobs.iter().map(|knob| knob.name).collect(),
            Target::Failpoint => system.sites.iter().map(|site| site.name()).collect(),
            Target::Check => system.checks.iter().map(|check| check.name).collect(),
            Target::Operation => totals.operations_by_kind.keys().map(String::as_str).collect(),
        }
    };
    let is_reached = |target: Target, name: &str| match target {
        Target::Step => totals.steps_done.contains_key(name),
        Target::Fault => totals.faults.contains_key(name),
        Target::Knob => totals.knobs.contains_key(name),
        Target::Failpoint => totals.points_reached.contains_key(name),
        Target::Check => totals.checks.contains_key(name),
        Target::Operation => totals.operations_by_kind[name].succeeded > 0,
    };
    let mut gaps = Vec::new();
    for target in Target::ALL {
        let mut unreached = names(target);
        unreached.retain(|name| !is_reached(target, name));
        unreached.sort_unstable();
        unreached.dedup();
        gaps.extend(unreached.into_iter().map(|name| {
            let is_it = |left: &&LeftOut| left.target == target && left.name == name;
            let reason = left_out.iter().find(is_it).map(|left| left.reason);
            Gap { what: target, name: name.to_owned(), reason }
        }));
    }
    gaps
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{counter::Counter, run::Asked};

    #[test]
    fn an_unreached_step_is_a_hole_unless_it_is_left_out_on_purpose() {
        let mut totals = Totals::default();
        let all = gaps(AnySystem::of::<Counter>(), None, &totals);
        let find = |gaps: &[Gap], name: &str| gaps.iter().find(|gap| gap.name == name).cloned();
        assert!(find(&all, "add").is_some_and(|gap| gap.what == Target::Step && gap.is_hole()));
        assert!(find(&all, "lost-disk").is_some_and(|gap| gap.reason.is_some() && !gap.is_hole()));
        assert!(find(&all, "no-lost-addition").is_some_and(|gap| gap.what == Target::Check && !gap.is_hole()));
        totals.steps_done.insert("add".to_owned(), 1);
        totals.operations_by_kind.insert("scan".to_owned(), Asked { asked: 3, succeeded: 0 });
        let fewer = gaps(AnySystem::of::<Counter>(), None, &totals);
        assert_eq!(find(&fewer, "add"), None);
        assert_eq!(find(&fewer, "scan").map(|gap| gap.what), Some(Target::Operation));
    }
}
