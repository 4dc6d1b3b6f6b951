//! Shows what became of the steps of a replayed plan.

use std::ops::ControlFlow;

use super::LogFilter;
use crate::{
    any::AnyPlan,
    cli::{campaign::pool::Pool, output::text::inline, worker::Job},
    evidence::Row,
    plan::Nanos,
    recorder::whole::{MAIN_FACTS, RARE_FACTS},
    result::RunResult,
    run::RunOptions,
};

/// Returns a line for each step that took effect late or never.
pub(super) fn late_or_idle(plan: &AnyPlan, result: &RunResult) -> String {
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

/// Runs the plan once more, and returns the lines of its timeline that pass the filters.
pub(super) fn timeline(pool: Pool, plan: &AnyPlan, filter: &LogFilter, regions: &[u64]) -> anyhow::Result<String> {
    let log = Some(if regions.is_empty() { MAIN_FACTS } else { RARE_FACTS }.to_owned());
    let job = Job { options: RunOptions { log, ..RunOptions::default() }, ..Job::new(0, plan) };
    let mut lines = Vec::new();
    Pool { forward_stderr: false, ..pool }.run([job].into_iter(), |done| {
        lines = done.result.timeline;
        ControlFlow::Continue(())
    })?;
    let mut text = "  timeline:\n".to_owned();
    for region in regions {
        let names =
            |line: &String| [",", ":"].iter().any(|end| format!("{line},").contains(&format!("region {region}{end}")));
        if !lines.iter().any(names) {
            text.push_str(&format!(
                "    no fact names region {region}; without --region, the first lines give the ids\n"
            ));
        }
    }
    lines.retain(|line| filter.shows_in_timeline(line, regions, &plan.body.endpoints));
    text.extend(lines.iter().map(|line| format!("    {}\n", line.replace(char::is_control, " "))));
    Ok(text)
}
