//! Varies the thread delays of a saved plan: `shrink` removes as many as it can, and `confirm` tries different ones.
//!
//! A plan does not list its delays and stalls, because they follow from its seed. Instead, each one belongs to one of
//! 62 *groups*, and a knob (a plan setting) holds the bit mask of the groups to skip. There are several independent
//! *groupings*, with one such knob each, so that two delays that share a group in one grouping can be separated by
//! another.

use harness::{GenerateOptions, Outcome, Plan};

use super::Candidate;
use crate::{
    run::used,
    search::Planner,
    spec::{
        Installed, knobs,
        test::{LEFT_OUT_KNOBS, kept_delay_part, removed_delay_groups},
    },
};

/// The bit mask that selects all 62 groups into which `shrink` divides a plan's thread delays. The `left-out` plan
/// settings, which list the groups to skip, hold no more bits.
const ALL_GROUPS: u64 = (1 << 62) - 1;

/// The largest seed that fits in the plan's `delay-seed` setting, which records the seed whose delays `shrink` removed.
/// The delays of a plan with a larger seed cannot be shrunk.
const DELAY_SEED_MAX: u64 = 1 << 62;

/// Returns variants of a failing plan that skip some of the thread delays and stalls that occurred in its run.
///
/// A race often needs two stalls, which may fall into different halves, so plain bisection is not enough. The delays
/// are divided into groups. The candidates first keep only a half or a quarter of those groups, and then drop ever
/// smaller parts, down to single groups.
pub fn fewer_delays(plan: &Plan<Installed>, result: &Outcome) -> Vec<Candidate> {
    let notes = used::RunNotes::from_result(result);
    let delay_count = notes.delays;
    let used_groups = notes.groups_of_delays;
    if delay_count == 0 || plan.seed > DELAY_SEED_MAX {
        return Vec::new();
    }

    // If every delay has its own group in some grouping, the other groupings would only repeat the same plans.
    let groupings = match used_groups.iter().position(|groups| u64::from(groups.count_ones()) == delay_count) {
        Some(exact) => exact..exact + 1,
        None => 0..used_groups.len(),
    };

    let mut candidates = Vec::new();
    for grouping in groupings {
        for subset in subsets_to_try(used_groups[grouping]) {
            let mut kept_groups = used_groups;
            kept_groups[grouping] = subset;

            let mut smaller = plan.clone();
            smaller.knobs.set(knobs::DELAY_PART, kept_delay_part(plan));
            smaller.knobs.set(knobs::DELAY_SEED, plan.seed);
            for (knob, kept) in LEFT_OUT_KNOBS.into_iter().zip(kept_groups) {
                smaller.knobs.set(knob, ALL_GROUPS & !kept);
            }
            candidates.push((format!("with fewer than {delay_count} delays"), smaller));
        }
    }
    candidates
}

/// Returns distinct proper subsets of a bit mask of delay groups, in the order in which `shrink` should try keeping
/// them: each half, each quarter, and then everything except one quarter, one eighth, and so on.
fn subsets_to_try(groups: u64) -> Vec<u64> {
    let bits: Vec<u64> = (0..u64::BITS).map(|index| groups & (1 << index)).filter(|bit| *bit != 0).collect();
    let split_into = |part_count: usize| {
        let bits_per_part = bits.len().div_ceil(part_count).max(1);
        bits.chunks(bits_per_part).map(|part| part.iter().sum::<u64>())
    };
    // One delay can mask the effect of another, so a quarter may fail although the half that contains it passes.
    let single_parts = [2, 4].into_iter().flat_map(split_into);
    let all_but_one_part = [4, 8, 16, 32, 64].into_iter().flat_map(split_into).map(|part| groups & !part);

    let mut subsets = Vec::new();
    for subset in single_parts.chain(all_but_one_part) {
        if subset != groups && !subsets.contains(&subset) {
            subsets.push(subset);
        }
    }
    subsets
}

/// Whether the shrink candidate `smaller` still skips exactly the thread delays that `original` skips, or has no delays
/// at all. The generic shrinker resets plan settings to their defaults, which would bring all the skipped delays back.
pub fn keeps_delays_skipped(smaller: &Plan<Installed>, original: &Plan<Installed>) -> bool {
    let has_call_delays = smaller.knobs.get(knobs::DELAY).0 > 0 && smaller.knobs.get(knobs::DELAY_PERCENT) > 0;
    let has_stalls = smaller.knobs.get(knobs::STALL).0 > 0;
    if !has_call_delays && !has_stalls {
        return true;
    }
    kept_delay_part(smaller) == kept_delay_part(original)
        && removed_delay_groups(smaller) == removed_delay_groups(original)
}

/// Returns the plan with another seed, for `confirm` to check a fix with.
///
/// For a test that does not run against a cluster, three out of four seeds also get longer or newly generated delays.
/// Otherwise, merely lengthening a sleep in the test could outlast the plan's own delays, and pass as a fix.
pub fn with_other_seed(plan: Plan<Installed>, seed: u64) -> Plan<Installed> {
    let mut plan = Plan { seed, ..plan };
    let Some(delay_max) = plan.setup.standalone_test().map(|test| test.delay) else { return plan };
    let keeps_delays = seed % 4 == 1;
    if keeps_delays {
        return plan;
    }

    // Even seeds lengthen the plan's own delays, if it has any. All remaining cases generate new delays.
    if seed.is_multiple_of(2) && plan.knobs.get(knobs::DELAY_PERCENT) > 0 {
        plan.knobs.set(knobs::DELAY, delay_max.max(plan.knobs.get(knobs::DELAY)));
        if plan.knobs.get(knobs::SYNC_TIME).0 > 0 && seed.is_multiple_of(4) {
            plan.knobs.set(knobs::SYNC_TIME, delay_max);
        }
    } else {
        plan.knobs = Planner::new(&plan.setup).plan(&plan.scenario, seed, &GenerateOptions::default()).knobs;
    }
    plan
}
