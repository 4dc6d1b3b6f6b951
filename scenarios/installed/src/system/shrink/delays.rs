//! Changes the delays of a saved plan: `shrink` leaves out more and more of them, and `confirm` draws others.

use harness::{GenerateOptions, Plan, result::RunResult};

use crate::{
    run::used,
    search::Planner,
    spec::{
        Installed, knobs,
        test::{LEFT_OUT, left_out, part_of_delays},
    },
};

/// All groups of one grouping. The knobs have no room for more.
const ALL_GROUPS: u64 = (1 << 62) - 1;

/// Returns plans with fewer delays and stalls than a failing run, those with the fewest first.
///
/// A race often needs two stalls, which may lie in different halves. So a plan keeps one part of the groups, or leaves
/// one out, and the parts get smaller until each is one group.
pub fn fewer(plan: &Plan<Installed>, result: &RunResult) -> Vec<(String, Plan<Installed>)> {
    let used::Notes { delays: count, groups_of_delays: happened, .. } = used::Notes::of(result);
    if count == 0 || plan.seed > 1 << 62 {
        return Vec::new();
    }
    let only = |grouping: usize, kept: u64| {
        let mut smaller = plan.clone();
        smaller.knobs.set(knobs::DELAY_PART, part_of_delays(plan));
        smaller.knobs.set(knobs::DELAY_SEED, plan.seed);
        for (position, knob) in LEFT_OUT.into_iter().enumerate() {
            smaller.knobs.set(knob, ALL_GROUPS & !if position == grouping { kept } else { happened[position] });
        }
        (format!("with fewer than {count} delays"), smaller)
    };
    // Once each delay has a group of its own, the other groupings would only repeat the same plans.
    let is_exact = |groups: &u64| u64::from(groups.count_ones()) == count;
    let groupings = happened.iter().position(is_exact).map_or(0..happened.len(), |exact| exact..exact + 1);
    groupings.flat_map(|it| subsets(happened[it]).into_iter().map(move |kept| only(it, kept))).collect()
}

/// Returns some proper subsets of a set of bits: its halves and quarters, and then all but ever smaller parts.
fn subsets(all: u64) -> Vec<u64> {
    let bits = Vec::from_iter((0..u64::BITS).map(|bit| all & 1 << bit).filter(|bit| *bit != 0));
    let parts = |count: usize| bits.chunks(bits.len().div_ceil(count).max(1)).map(|part| part.iter().sum::<u64>());
    // One delay can hide the effect of another, so a quarter may fail although its half passes.
    let large = [2, 4].into_iter().flat_map(parts);
    let mut subsets = Vec::new();
    for subset in large.chain([4, 8, 16, 32, 64].into_iter().flat_map(parts).map(|part| all & !part)) {
        subsets.extend((subset != all && !subsets.contains(&subset)).then_some(subset));
    }
    subsets
}

/// Whether a plan has no more delays than another one. The defaults of the knobs would bring all of them back.
pub fn has_no_more(smaller: &Plan<Installed>, original: &Plan<Installed>) -> bool {
    let after_calls = smaller.knobs.get(knobs::DELAY).0 > 0 && smaller.knobs.get(knobs::DELAY_PERCENT) > 0;
    let has_none = !after_calls && smaller.knobs.get(knobs::STALL).0 == 0;
    has_none || (part_of_delays(smaller), left_out(smaller)) == (part_of_delays(original), left_out(original))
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
