//! Finds the cause of a shrunk failure: the kinds of steps, crash points and choices that it needs.
//!
//! Shrinking has removed the steps that it does not need. But a plan has only one value of each choice, so the other
//! values come from the system file of the campaign.

use std::{ops::ControlFlow, time::Instant};

use crate::{
    any::AnyPlan,
    cli::{
        campaign::{known, pool::Pool},
        shrink::Shrunk,
        worker::Job,
    },
};

/// The seeds with which another value of a choice may show the failure.
const SEEDS: u64 = 3;

/// Returns the cause of a shrunk failure, or `None` if its fingerprint alone tells bugs apart. A choice belongs to the
/// cause unless runs before the time `ends` show the failure with each other value, too. Otherwise the failure's entry
/// of `known` would accept a failure with a value that is meant to be safe.
pub fn find(
    pool: Pool,
    shrunk: &Shrunk,
    setup: Option<&AnyPlan>,
    entries: &[known::KnownEntry],
    ends: Instant,
) -> std::io::Result<Option<Vec<String>>> {
    let plan = &shrunk.plan;
    let wanted = &shrunk.result.verdict.fingerprint;
    let Some(mut cause) = known::ingredients(entries, plan, &shrunk.result) else { return Ok(None) };
    let pool = Pool { confirm: false, repeat_one_of: 0, ..pool };
    for (choice, others) in setup.map_or_else(Vec::new, |setup| plan.system.typed.other_choices(plan, setup)) {
        let mut is_needless = cause.contains(&choice);
        for other in &others {
            is_needless = is_needless && fails(pool, other, wanted, ends)?;
        }
        cause.retain(|ingredient| !is_needless || *ingredient != choice);
    }
    Ok(Some(cause))
}

/// Whether a plan has this fingerprint with one of a few seeds.
fn fails(pool: Pool, plan: &AnyPlan, fingerprint: &str, ends: Instant) -> std::io::Result<bool> {
    let job = |number| Job::new(number, &AnyPlan { seed: plan.seed.wrapping_add(number), ..plan.clone() });
    let mut fails = false;
    pool.run((0..SEEDS).take_while(|_| Instant::now() < ends).map(job), |done| {
        fails |= done.result.verdict.fingerprint == fingerprint;
        if fails { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    })?;
    Ok(fails)
}
