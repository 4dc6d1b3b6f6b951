//! Generates a plan's knobs: the settings that apply to the whole run, such as its length and the client load.
//!
//! `delays`, `delivery` and `loads` generate more specialised knobs, and some plan families override a few.

use harness::{
    Plan, Seed, Stream,
    plan::{Nanos, Ratio, Size},
};

use super::{
    NANOS_PER_MILLI, OVERTIME_FACTOR, OVERTIME_MAX,
    builder::PlanBuilder,
    families::{Family, Turn},
    loads, log_uniform_time,
    long_rounds::Pace,
    short_rounds::Theme,
};
use crate::spec::{Installed, SystemFile, knobs, settings::SearchPart, steps::StepKind};

/// A plan that shortens the system file's `time` keeps a fault phase of at least this length.
const SHORTENED_TIME_MIN: Nanos = Nanos::secs(8);

/// Sets the knobs that random plans of all families use: the run length, the sync duration, and how the clients behave.
pub fn generate_general_knobs(plan: &mut Plan<Installed>, system: &SystemFile, stream: &mut Stream, turn: &Turn<'_>) {
    let family = turn.family;
    // These plans need no recording run, and their steps do not wait for the system.
    let is_unaimed = matches!(family, Family::UnaimedRounds | Family::Damage);
    // These plans can use knobs that differ a lot from those of a recording run.
    let has_loose_timing = is_unaimed || family == Family::LongRounds;

    // Short runs inject more faults for their cost, and long ones let the programs' timers expire.
    let full_time = plan.setup.limits.time;
    let divided_ns = (full_time.0 / stream.range(1..=3)).max(SHORTENED_TIME_MIN.0);
    let shortened_time = Nanos::millis(divided_ns / NANOS_PER_MILLI).min(full_time);
    if is_unaimed {
        plan.knobs.set(knobs::TIME, shortened_time);
    }

    // With very slow syncs, a crash point would occur later than it did in the recording run.
    let sync_times = if has_loose_timing && stream.ratio(1, 4) {
        Nanos::millis(20)..=Nanos::millis(300)
    } else {
        Nanos(NANOS_PER_MILLI / 10)..=Nanos::millis(20)
    };
    let sync_time = log_uniform_time(stream, sync_times);
    if system.searches_with(SearchPart::SlowSyncs) {
        plan.knobs.set(knobs::SYNC_TIME, sync_time);
    }

    // Most plans make the first start durable. Otherwise one bug in that start would hide all other bugs.
    if !is_unaimed || stream.ratio(7, 8) {
        plan.knobs.set(knobs::SETTLED, true);
    }

    generate_burst_knob(plan, stream, family, shortened_time);
    if stream.ratio(1, 2) {
        plan.knobs.set(knobs::REMOVALS, Ratio::percent(40));
    }
    generate_value_size_knob(plan, system, stream, family);

    if system.searches_with(SearchPart::HotLoads) {
        let has_holds = turn.batch.as_ref().is_some_and(|batch| batch.theme == Theme::Holds);
        let hot_load_one_in = if has_loose_timing || has_holds { 2 } else { 4 };
        // A single client has nothing to race with, and each additional operation takes time away from the faults. A
        // tour is long enough already.
        let skips_hot_load = family == Family::Tour || family == Family::ShortRounds && system.client.count < 2;
        if family == Family::Rotation {
            loads::generate_rotation_load_knobs(plan, stream);
        } else if !skips_hot_load && stream.ratio(1, hot_load_one_in) {
            loads::generate_hot_load_knobs(plan, stream);
        }
    }

    plan.knobs.set(knobs::THROTTLE, true);
    // With `impatient`, `reenact.node()` in a Python client briefly avoids a machine that kept the client waiting for a
    // second. Two out of three plans with loose timing set it, and all others, but a rotation may clear it.
    if !has_loose_timing || stream.ratio(2, 3) {
        plan.knobs.set(knobs::IMPATIENT, true);
    }

    // A few plans do not end early, because some bugs appear only when a timer expires long after the fault.
    let ends_early = !is_unaimed || stream.ratio(3, 4);
    if ends_early && system.searches_with(SearchPart::EarlyEnds) {
        let rest_seconds = if is_unaimed { stream.range(2..=4) } else { 1 };
        plan.knobs.set(knobs::REST, Nanos::secs(rest_seconds));
    }
}

/// Sets the mean number of operations that a client runs between two pauses, or leaves that knob at its default. The
/// plan's family decides which values are possible.
fn generate_burst_knob(plan: &mut Plan<Installed>, stream: &mut Stream, family: Family, run_time: Nanos) {
    let candidates: &[Option<u64>] = match family {
        Family::UnaimedRounds | Family::Damage => &[None, None, Some(2), Some(32)],
        Family::LongRounds => &[None, Some(2), Some(4)],
        // A short round or an admin table needs only a few operations.
        Family::ShortRounds | Family::Tour | Family::Lag | Family::Overlap => &[Some(1), Some(2)],
        Family::Rotation | Family::Sweep | Family::FullLogs | Family::DeclaredFaults | Family::Declaration => {
            &[Some(2), Some(4)]
        }
    };
    if let Some(burst) = stream.pick(candidates).copied().flatten() {
        // Longer bursts mean longer pauses, and those must stay short enough for several bursts to fit into the run.
        let burst_max = (run_time.0 / plan.setup.client.every.0.max(1) / 6).max(1);
        plan.knobs.set(knobs::BURST, burst_max.min(burst));
    }
}

/// Picks the maximum size of the values that clients write, if the system file sets `value-size`.
fn generate_value_size_knob(plan: &mut Plan<Installed>, system: &SystemFile, stream: &mut Stream, family: Family) {
    let size_max = system.client.value_size;
    if size_max.0 == 0 {
        return;
    }

    if family == Family::ShortRounds {
        // The recording run found its crash points with the largest values.
        plan.knobs.set(knobs::VALUE_SIZE, size_max);
    } else if stream.ratio(1, 2) {
        // The full size, a quarter of it, or a sixteenth.
        plan.knobs.set(knobs::VALUE_SIZE, Size(size_max.0 >> (2 * stream.below(3))));
    }
}

/// Sets the knobs for a plan that runs admin commands. They often pause the clients when a command starts, or turn off
/// the `[workload.KIND]` tables, because further writes can hide the state that the command leaves behind.
fn generate_admin_knobs(plan: &mut Plan<Installed>, system: &SystemFile, stream: &mut Stream, family: Family) {
    if stream.ratio(2, 3) {
        plan.knobs.set(knobs::QUIET, Nanos::millis(stream.range(4..=10) * 100));
    }

    // Checks between rounds cover only the key operations of `[client]`. Some plans keep the other workloads anyway,
    // because each must be combined with each admin table.
    let only_keys_thirds = if family == Family::ShortRounds { 2 } else { 1 };
    if !system.workload_tables.is_empty() && stream.ratio(only_keys_thirds, 3) {
        plan.knobs.set(knobs::ONLY_KEYS, true);
    }
}

/// Gives some plans a calm period, with about as many calls as the fault phase. `position` counts the plans of a
/// scenario from 1. The first plan of `faults` has one, because even the shortest search runs it.
pub fn generate_calm_knob(plan: &mut Plan<Installed>, system: &SystemFile, position: u64, has_subject: bool) {
    /// It shares no factor with the cycles of the families, so each family gets its turn.
    const PLANS_PER_CALM_PERIOD: u64 = 11;
    const FIRST_WITH_SUBJECT: u64 = 4;
    const CALLS_MIN: u64 = 120;
    const CALLS_MAX: u64 = 300;

    let is_due = position % PLANS_PER_CALM_PERIOD == if has_subject { FIRST_WITH_SUBJECT } else { 1 };
    let has_calls = system.client.has_program() || !system.workload_tables.is_empty();
    if is_due && has_calls && system.searches_with(SearchPart::CalmPeriods) {
        let usual = (system.limits.time.0 / system.client.every.0.max(1)).saturating_mul(system.client.count);
        plan.knobs.set(knobs::CALM_CALLS, usual.clamp(CALLS_MIN, CALLS_MAX));
    }
}

/// Sets the knobs for a plan that compares the output of a `survives` invariant before and after faults.
pub fn generate_survival_knobs(plan: &mut Plan<Installed>, system: &SystemFile, stream: &mut Stream) {
    plan.knobs.set(knobs::SETTLED, true);
    plan.knobs.set(knobs::FORKS, system.searches_with(SearchPart::Forks));
    // Syncs stay fast, because a plan may contain thousands of operations with one sync each.
    if system.searches_with(SearchPart::SlowSyncs) {
        plan.knobs.set(knobs::SYNC_TIME, log_uniform_time(stream, Nanos(NANOS_PER_MILLI / 10)..=Nanos::millis(2)));
    }
    if plan.setup.has_only_operations() {
        return;
    }

    let limits = &plan.setup.limits;
    let overtime = Nanos(limits.time.0.saturating_add(limits.recovery.0).saturating_mul(OVERTIME_FACTOR));
    plan.knobs.set(knobs::OVERTIME, overtime.min(OVERTIME_MAX));
    plan.knobs.set(knobs::BURST, 2);
    if system.searches_with(SearchPart::EarlyEnds) {
        plan.knobs.set(knobs::REST, Nanos::secs(1));
    }
}

/// Sets the knobs that are chosen after a plan's steps: how clients behave during admin commands, whether Python
/// scripts are forked, and the extra time that the steps need.
pub fn generate_late_knobs(plan: &mut Plan<Installed>, builder: &PlanBuilder<'_>, root: Seed, turn: &Turn<'_>) {
    let system = builder.system;
    let has_rounds = turn.family.has_long_rounds()
        || matches!(turn.family, Family::ShortRounds | Family::Tour | Family::Lag | Family::Overlap);
    if system.has_faults && has_rounds && !system.operator.admins.is_empty() {
        generate_admin_knobs(plan, system, &mut root.split("admin").stream(), turn.family);
    }
    plan.knobs.set(knobs::FORKS, system.searches_with(SearchPart::Forks));

    if turn.pace == Pace::Waiting {
        let overtime = Nanos(builder.fault_phase.0.saturating_mul(OVERTIME_FACTOR) + builder.extra_overtime.0);
        plan.knobs.set(knobs::OVERTIME, overtime.min(OVERTIME_MAX));
        // A run keeps retrying the failed steps of an admin procedure, and after a `failed-call` step also single admin
        // commands. `patience` ends the faults if those retries never succeed.
        if system.operator.admins.iter().any(|admin| !admin.is_command || builder.allows(StepKind::FailedCall)) {
            plan.knobs.set(knobs::PATIENCE, Nanos(system.limits.recovery.0 / 2));
        }
    }
}

/// Sets the knob that selects which `[workload.KIND]` table a plan runs, if the system file has several. The arguments
/// are those of [`select_workload`].
pub fn set_workload(plan: &mut Plan<Installed>, position: u64, admin: Option<usize>) {
    let count = plan.setup.workload_tables.len() as u64;
    if count > 1 {
        plan.knobs.set(knobs::WORKLOAD, select_workload(position, admin, count));
    }
}

/// Returns the `[workload.KIND]` table for a plan, as a number from 1 to `count`. `position` counts the plans from 1.
/// `admin` is the index of the `[admin.NAME]` table that the scenario tests, if any.
///
/// The workloads take turns, so that a few seeds or a few scenarios reach them all. The plan families take turns as
/// well, so the order shifts by one after each block of plans. That way, each workload is combined with every family.
fn select_workload(position: u64, admin: Option<usize>, count: u64) -> u64 {
    /// The minimum number of plans in a block: the length of the longest cycle in which plan families take turns.
    const BLOCK_LENGTH_MIN: u64 = 12;
    /// The minimum number of plans that run each workload before the order shifts.
    const TURNS_PER_BLOCK_MIN: u64 = 3;

    let turn = super::turns::turn_index(position);
    let block = turn / BLOCK_LENGTH_MIN.max(count * TURNS_PER_BLOCK_MIN);
    let scenario_offset = admin.map_or(0, |admin| admin as u64 + 1);
    1 + (turn % count + block + scenario_offset) % count
}
