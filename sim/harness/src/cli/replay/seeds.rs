//! `replay --seeds`: runs one plan with other seeds, and counts the failures.
//!
//! A failure that depends on a race needs the right times. They change with the seed, and also with the versions
//! of the programs that take part.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::ControlFlow,
};

use crate::{
    any::AnyPlan,
    cli::{
        campaign::{self, pool::Pool},
        exit,
        output::{self, any_failure, progress, text::inline},
        seeds::Seeds,
        worker::Job,
    },
    report::blame,
};

/// Runs the plan with each seed. Shows the failure with the lowest seed, and says how many seeds fail.
pub fn try_all(plan: &AnyPlan, seeds: Seeds, fail_fast: bool, pool: &Pool) -> anyhow::Result<u8> {
    let with = |seed| {
        let mut plan = plan.clone();
        (plan.seed, plan.recorded) = (seed, None);
        plan
    };
    let bar = progress::bar(seeds.count());
    let (mut ran, mut shown, mut shown_void) = (0_u64, None, None);
    let (mut failed, mut void) = (BTreeSet::new(), BTreeSet::new());
    let mut idle = BTreeMap::new();
    pool.run(seeds.iter().map(|seed| Job::new(seed, &with(seed))), |done| {
        bar.inc(1);
        ran += 1;
        for step in &done.outcome.stats.idle_steps {
            idle.entry(step.step).or_insert((0, step.clone())).0 += 1;
        }
        let class = done.outcome.verdict.class;
        if class.is_void() {
            void.insert(done.number);
        }
        if !class.is_violation() {
            if void.first() == Some(&done.number) {
                shown_void = Some(done);
            }
            return ControlFlow::Continue(());
        }
        failed.insert(done.number);
        if failed.first() == Some(&done.number) {
            shown = Some(done);
        }
        if fail_fast { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    })?;
    bar.finish_and_clear();
    if let Some(done) = shown.or(shown_void) {
        let plan = with(done.number);
        let found = campaign::blame::find(pool, &plan, &done.outcome.verdict, &[])?;
        output::print(&blame::around(found.as_ref(), &any_failure::summary(&plan, &done.outcome, &done.stderr)));
    }
    for (_, it) in idle.values().filter(|(runs, _)| *runs == ran) {
        output::print(&format!("step {} (`{}`) did nothing with any seed: {}\n", it.step, it.kind, inline(&it.why)));
    }
    output::print(&format!("{} of {ran} seeds fail{}\n", failed.len(), list(&failed)));
    if !void.is_empty() {
        output::print(&format!("{} of {ran} seeds prove nothing{}\n", void.len(), list(&void)));
    }
    Ok(match (failed.is_empty(), void.is_empty()) {
        (false, _) => exit::VIOLATION,
        (true, true) => exit::PASSED,
        (true, false) => exit::VOID,
    })
}

/// The seeds behind a colon, if there are any.
fn list(seeds: &BTreeSet<u64>) -> String {
    let seeds: Vec<String> = seeds.iter().map(u64::to_string).collect();
    if seeds.is_empty() { String::new() } else { format!(": {}", seeds.join(", ")) }
}
