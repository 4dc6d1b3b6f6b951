//! Changes the delays of a saved plan: `shrink` keeps one half of them after the other, and `confirm` draws others.

use harness::{GenerateOptions, Plan, result::RunResult};

use crate::{
    run::used,
    search::Planner,
    spec::{Installed, knobs, test::part_of_delays},
};

/// Shrinking splits only the parts of the delays whose number is below half of this, so that the numbers of their
/// quarters fit into the knob `delay-part`.
const PART_MAX: u64 = 1 << 31;

/// Returns the plans with one half of the delays of a failing run, and those with a quarter.
pub fn halves(plan: &Plan<Installed>, result: &RunResult) -> Vec<(String, Plan<Installed>)> {
    let count = used::Notes::of(result).delays;
    let part = part_of_delays(plan);
    if count < 2 || part >= PART_MAX / 2 || plan.seed > 1 << 62 {
        return Vec::new();
    }
    let only = |part: u64| {
        let mut plan = plan.clone();
        plan.knobs.set(knobs::DELAY_PART, part);
        plan.knobs.set(knobs::DELAY_SEED, plan.seed);
        (format!("with fewer than {count} delays"), plan)
    };
    // One delay can hide the effect of another, so a quarter may fail although its half passes.
    (2 * part..2 * part + 2).chain(4 * part..4 * part + 4).map(only).collect()
}

/// Whether a plan has no more delays than another one. The defaults of the knobs would bring all of them back.
pub fn has_no_more(smaller: &Plan<Installed>, original: &Plan<Installed>) -> bool {
    let has_none = smaller.knobs.get(knobs::DELAY).0 == 0 || smaller.knobs.get(knobs::DELAY_PERCENT) == 0;
    has_none || part_of_delays(smaller) == part_of_delays(original)
}

/// Returns a plan with another seed. For a test without a system, three of four seeds also get other delays, because a
/// longer sleep passes with those of the plan.
pub fn with_other_seed(plan: Plan<Installed>, seed: u64) -> Plan<Installed> {
    let mut other = Plan { seed, ..plan };
    let Some(longest) = other.setup.lone_test().map(|test| test.delay).filter(|_| seed % 4 != 1) else { return other };
    if seed.is_multiple_of(2) && other.knobs.get(knobs::DELAY_PERCENT) > 0 {
        other.knobs.set(knobs::DELAY, longest.max(other.knobs.get(knobs::DELAY)));
        if other.knobs.get(knobs::SYNC_TIME).0 > 0 && seed.is_multiple_of(4) {
            other.knobs.set(knobs::SYNC_TIME, longest);
        }
    } else {
        other.knobs = Planner::new(&other.setup).plan(&other.scenario, seed, &GenerateOptions::default()).knobs;
    }
    other
}
