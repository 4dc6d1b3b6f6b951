//! Draws the knobs of a plan.

use harness::{
    Plan, Stream,
    plan::{Nanos, Ratio, Size},
};

use super::{
    OVERTIME_MAX, OVERTIMES,
    families::{Family, Turn},
    loads,
    short::Theme,
    spread,
};
use crate::spec::{Installed, SystemFile, knobs, settings::SearchPart};

/// The shortest time of a run that is shorter than its system file allows.
const TIME_MIN: Nanos = Nanos::secs(8);

pub fn draw_knobs(plan: &mut Plan<Installed>, system: &SystemFile, stream: &mut Stream, turn: &Turn<'_>) {
    let family = turn.family;
    let has_holds = turn.batch.as_ref().is_some_and(|batch| batch.theme == Theme::Holds);
    let time = plan.setup.limits.time;
    // Short runs have more faults for their cost, and long ones reach the timers of programs.
    let shorter = Nanos::millis((time.0 / stream.range(1..=3)).max(TIME_MIN.0) / 1_000_000);
    let is_random = matches!(family, Family::Blind | Family::Damage);
    if is_random {
        plan.knobs.set(knobs::TIME, shorter.min(time));
    }
    // With slow syncs, a point would come later than in the recording run.
    let is_free = is_random || family == Family::Rounds;
    let (least, most) = if is_free && stream.ratio(1, 4) { (20_000, 300_000) } else { (100, 20_000) };
    let sync_time = spread(stream, Nanos(least * 1000), Nanos(most * 1000));
    if system.searches_with(SearchPart::SlowSyncs) {
        plan.knobs.set(knobs::SYNC_TIME, sync_time);
    }
    // Otherwise, one bug of the first start would hide all others.
    if !is_random || stream.ratio(7, 8) {
        plan.knobs.set(knobs::SETTLED, true);
    }
    // A pause must stay short enough for several bursts in a run.
    let burst_max = (shorter.min(time).0 / plan.setup.client.every.0.max(1) / 6).max(1);
    let bursts: &[_] = match family {
        _ if is_random => &[None, None, Some(2), Some(32)],
        Family::Rounds => &[None, Some(2), Some(4)],
        // A short round needs only a few operations.
        Family::Short => &[Some(1), Some(2)],
        _ => &[Some(2), Some(4)],
    };
    if let Some(burst) = stream.pick(bursts).copied().flatten() {
        plan.knobs.set(knobs::BURST, burst_max.min(burst));
    }
    if stream.ratio(1, 2) {
        plan.knobs.set(knobs::REMOVALS, Ratio::percent(40));
    }
    // The recording run has found its places with the longest values.
    if system.client.value_size.0 > 0 && family == Family::Short {
        plan.knobs.set(knobs::VALUE_SIZE, system.client.value_size);
    } else if system.client.value_size.0 > 0 && stream.ratio(1, 2) {
        plan.knobs.set(knobs::VALUE_SIZE, Size(system.client.value_size.0 >> (2 * stream.below(3))));
    }
    match family {
        _ if !system.searches_with(SearchPart::HotLoads) => {}
        Family::Rotation => loads::draw_pending(plan, stream),
        // A single client races with no other, and each further operation takes time from the faults.
        Family::Short if system.client.count < 2 => {}
        _ if stream.ratio(1, if is_free || has_holds { 2 } else { 4 }) => loads::draw_hot(plan, stream),
        _ => {}
    }
    plan.knobs.set(knobs::THROTTLE, true);
    if !is_free || stream.ratio(2, 3) {
        plan.knobs.set(knobs::IMPATIENT, true);
    }
    // Some bugs show only when a timer of the system ends, long after the fault.
    if (!is_random || stream.ratio(3, 4)) && system.searches_with(SearchPart::EarlyEnds) {
        plan.knobs.set(knobs::REST, Nanos::secs(if is_random { stream.range(2..=4) } else { 1 }));
    }
}

/// Draws the knobs for a system with admin tables. Load hides the states that an admin command leaves, and so do the
/// writes of a workload.
pub fn draw_knobs_of_admin(plan: &mut Plan<Installed>, system: &SystemFile, stream: &mut Stream, family: Family) {
    if stream.ratio(2, 3) {
        plan.knobs.set(knobs::QUIET, Nanos::millis(stream.range(4..=10) * 100));
    }
    // Only keys are checked between the rounds, but each workload must meet each table.
    let thirds = if family == Family::Short { 2 } else { 1 };
    if !system.workload_tables.is_empty() && stream.ratio(thirds, 3) {
        plan.knobs.set(knobs::ONLY_KEYS, true);
    }
}

/// Draws the knobs of a plan that tests the states that survive.
pub fn draw_knobs_of_survival(plan: &mut Plan<Installed>, system: &SystemFile, stream: &mut Stream) {
    plan.knobs.set(knobs::SETTLED, true);
    plan.knobs.set(knobs::FORKS, system.searches_with(SearchPart::Forks));
    // A plan may have thousands of operations with a sync each.
    if system.searches_with(SearchPart::SlowSyncs) {
        plan.knobs.set(knobs::SYNC_TIME, spread(stream, Nanos(100_000), Nanos::millis(2)));
    }
    if plan.setup.has_only_operations() {
        return;
    }
    let limits = &plan.setup.limits;
    let overtime = Nanos(limits.time.0.saturating_add(limits.recovery.0).saturating_mul(OVERTIMES));
    plan.knobs.set(knobs::OVERTIME, overtime.min(OVERTIME_MAX));
    plan.knobs.set(knobs::BURST, 2);
    if system.searches_with(SearchPart::EarlyEnds) {
        plan.knobs.set(knobs::REST, Nanos::secs(1));
    }
}
