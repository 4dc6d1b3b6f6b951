//! Shows what happened to the steps of a replayed plan: which were late or had no effect, and the output of
//! `--timeline`.

use super::LogFilter;
use crate::{
    any::AnyPlan,
    evidence::Row,
    experiment::{Experiment, Variant},
    outcome::Outcome,
    plan::Nanos,
    pool::Pool,
    run::{RunOptions, TimelineDetail},
    text::inline,
};

/// Returns a line for each step of the plan that took effect late or not at all.
pub(super) fn late_or_idle(plan: &AnyPlan, result: &Outcome) -> String {
    let mut text = String::new();
    for (row, late_ms) in result.evidence.rows() {
        if let Row::Late(step) = row {
            let kind = plan.body.steps[step - 1];
            let delay = Nanos::millis(late_ms);
            text.push_str(&format!("  step {step} (`{kind}`) took effect {delay} late\n"));
        }
    }
    for idle in &result.stats.idle_steps {
        text.push_str(&format!("  step {} (`{}`) did nothing: {}\n", idle.step, idle.kind, inline(&idle.why)));
    }
    text
}

/// Reruns the plan to record its whole timeline for `--timeline`, and returns the lines that pass `filter`. If
/// `regions` (ids of the store's key ranges) are given, the events that processes report must also concern one of them.
pub(super) fn timeline(pool: Pool, plan: &AnyPlan, filter: &LogFilter, regions: &[u64]) -> anyhow::Result<String> {
    let timeline = Some(if regions.is_empty() { TimelineDetail::MainFacts } else { TimelineDetail::RareFacts });
    let rerun =
        Experiment::new(&pool).one(Variant::with_options(plan, RunOptions { timeline, ..RunOptions::default() }))?;
    let mut lines = rerun.map(|rerun| rerun.done.result.timeline).unwrap_or_default();

    let mut text = "  timeline:\n".to_owned();
    for region in regions {
        if !lines.iter().any(|line| mentions_region(line, *region)) {
            text.push_str(&format!(
                "    no fact names region {region}; without --region, the first lines give the ids\n"
            ));
        }
    }
    lines.retain(|line| filter.shows_in_timeline(line, regions, &plan.body.endpoints));
    text.extend(lines.iter().map(|line| format!("    {}\n", line.replace(char::is_control, " "))));
    Ok(text)
}

/// Whether a timeline line contains `region ID`, followed by a comma, a colon or the end of the line.
fn mentions_region(line: &str, region: u64) -> bool {
    let terminated = format!("{line},");
    [",", ":"].iter().any(|end| terminated.contains(&format!("region {region}{end}")))
}
