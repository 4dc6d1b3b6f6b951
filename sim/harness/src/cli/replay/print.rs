//! Prints the report of a single replayed run to the terminal.

use std::path::Path;

use super::{Args, steps};
use crate::{
    any::{AnyPlan, Depth},
    called,
    campaign::{
        exit_status::{InconclusiveReason, unstated_guarantees},
        failure_text,
    },
    cli::output,
    known,
    obligations::{self, Obligation},
    pool::FinishedJob,
    questions::regression_plan::RegressionPlan,
    report::blame,
    text::inline,
    verdict::Class,
};

/// The maximum number of changed files that `replay` lists. On another version of the operating system, all of them
/// change.
const CHANGES_SHOWN: usize = 20;

/// A plan that `replay` ran once, with the context that its report needs.
pub(super) struct ReplayedRun<'a> {
    /// The file from which the plan was read.
    pub file: &'a Path,
    /// The plan. It has a recorded outcome only if the run is compared with it.
    pub plan: &'a AnyPlan,
    /// The same plan as a regression test, with the conditions of its recorded failure.
    pub regression: &'a RegressionPlan,
    /// How the run differs from the recorded outcome, or `None` if they were not compared.
    pub differences: Option<&'a [String]>,
}

impl ReplayedRun<'_> {
    /// Prints the first line of the report: the run's outcome, whether it matches the recorded one, and the plan's file
    /// name.
    pub fn print_headline(&self, done: &FinishedJob) {
        let comparison = match self.differences {
            None => "",
            Some([]) => ", as recorded",
            Some(_) => ", not as recorded",
        };
        let outcome = failure_text::outcome_label(done.result.verdict.class, &done.result.verdict.check);
        output::print(&format!("{outcome}{comparison}: {}\n", inline(&self.file.to_string_lossy())));
    }

    /// Prints the rest of the report: what changed since the plan was saved, the failure and its explanation, the steps
    /// that were late or did nothing, and what the run checked.
    pub fn print_details(&self, args: &Args, done: &FinishedJob) {
        let Self { plan, regression, .. } = *self;
        let verdict = &done.result.verdict;
        let mut text = blame::lines(done.blame.as_ref()) + &regression.difference_lines() + &self.change_lines();
        text.push_str(&format!("  {:<12} {}, seed {}\n", "scenario:", plan.scenario, plan.seed));
        text.push_str(&match verdict.class {
            Class::Pass => format!("  {:<12} event {}, trace {:016x}\n", "at:", verdict.step, verdict.trace),
            // With `--log`, the user has already seen the standard error of the worker.
            _ => failure_text::short_report_body(
                plan.system,
                &done.result,
                if args.log.is_some() { "" } else { &done.stderr },
            ),
        });
        text.push_str(&failure_text::involved_operations(done));

        // These options ask for exactly one run, so they skip the explanation.
        if !args.bisect && args.log.is_none() && args.record.is_none() {
            // The explanation can take many runs, so print the failure first.
            output::print(&text);
            text = if args.smallest_loss {
                failure_text::explanation_with_depth(plan, &done.result, Depth::Full)
            } else {
                failure_text::explanation_if_faults_matter(plan, done)
            };
        }

        text.push_str(&steps::late_or_idle(plan, &done.result));
        let evidence = &done.result.evidence;
        let mut summary = plan.system.backend.summary(plan, &done.result.stats.coverage, evidence);
        // A single plan exercises little of the system file, so list only the parts that no run could exercise.
        let declared = obligations::from_evidence(plan.system, evidence);
        summary.extend(obligations::impossible(&declared, evidence).into_iter().map(Obligation::line));
        summary.extend(unstated_guarantees(plan.system, evidence).iter().map(InconclusiveReason::line));
        text.push_str(&failure_text::summary_lines(&summary, "  "));
        if known::accepts(&plan.body.known_failures, plan, &done.result) {
            text.push_str("  this is a known failure\n");
        }
        output::print(&(text + &regression.caveats(&done.result)));
    }

    /// Returns the report lines about what changed since the plan was saved: the outcome, outdated parts of the plan's
    /// setup, and the host files that the run uses. If the inputs of a recorded violation changed, it suggests
    /// `confirm`.
    pub fn change_lines(&self) -> String {
        let Self { file, plan, differences, .. } = *self;
        let differences = differences.unwrap_or_default();
        let changed = plan.changed_files();
        let outdated = plan.system.typed.outdated_pins(plan);
        let has_changed_inputs = !changed.is_empty() || !outdated.is_empty();
        let indented = |sentence: &String| format!("  {}\n", inline(sentence));

        let mut text: String = differences.iter().map(indented).collect();
        if self.differences.is_some() && plan.written.as_ref().is_some_and(|written| written.is_withheld()) {
            text.push_str("  written bytes were not compared, because their hash could reveal a password\n");
        }
        text.extend(outdated.iter().map(indented));
        text.extend(changed.iter().take(CHANGES_SHOWN).map(indented));
        if changed.len() > CHANGES_SHOWN {
            text.push_str(&format!("  … and {} more files of `[recorded.files]`\n", changed.len() - CHANGES_SHOWN));
        }

        if !differences.is_empty() {
            let listing = plan.changed_listing();
            text.extend(listing.iter().take(CHANGES_SHOWN).map(indented));
            // An edit changes a file's time too, and is the likelier cause.
            let times = if has_changed_inputs { Vec::new() } else { plan.changed_times() };
            text.extend(times.iter().map(indented));
            let has_cause = has_changed_inputs || plan.outdated_seed.is_some();
            if plan.system.needs_system_file && !has_cause && listing.is_empty() && times.is_empty() {
                text.push_str(
                    "  no file that the run used has changed; possible causes are a secret with another value,\n  \
                     a file's time, uninitialised memory, `rdrand`, or a new file such as a cache of Python\n",
                );
            }
        }

        if has_changed_inputs && plan.recorded.as_ref().is_some_and(|recorded| recorded.class.is_violation()) {
            text.push_str(&format!("  is it fixed? {} confirm {}\n", plan.system.command, inline(&called::word(file))));
            if outdated.is_empty() && plan.measured.is_none() {
                text.push_str("  for a definite answer, add --old with a copy of the old files\n");
            }
        }
        text
    }
}
