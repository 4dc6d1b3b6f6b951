//! Prints the single run of a replayed plan for people.

use std::path::Path;

use super::{Args, steps};
use crate::{
    any::{AnyPlan, Depth},
    cli::{
        called,
        campaign::{known, pool::Done},
        kept::Kept,
        output::{self, any_failure, text::inline},
    },
    obligations::{self, Obligation},
    report::blame,
    verdict::Class,
};

/// The most changed files that are named. Another version of the operating system changes all.
const CHANGES_SHOWN: usize = 20;

/// A plan that has run once.
pub(super) struct Replayed<'a> {
    pub file: &'a Path,
    pub plan: &'a AnyPlan,
    pub kept: &'a Kept,
    /// How the run differs from the recorded one, if the plan has a recorded outcome.
    pub differences: Option<&'a [String]>,
}

impl Replayed<'_> {
    /// Prints the class of the run, and whether it is the recorded one.
    pub fn print_headline(&self, done: &Done) {
        let comparison = match self.differences {
            None => "",
            Some([]) => ", as recorded",
            Some(_) => ", not as recorded",
        };
        let what = any_failure::outcome(done.result.verdict.class, &done.result.verdict.check);
        output::print(&format!("{what}{comparison}: {}\n", inline(&self.file.to_string_lossy())));
    }

    /// Prints the failure with its explanation, and what the run checked.
    pub fn print_details(&self, args: &Args, done: &Done) {
        let Self { plan, kept, .. } = *self;
        let verdict = &done.result.verdict;
        let mut text = blame::lines(done.blame.as_ref()) + &kept.lines() + &self.changes();
        text.push_str(&format!("  {:<12} {}, seed {}\n", "scenario:", plan.scenario, plan.seed));
        text.push_str(&match verdict.class {
            Class::Pass => format!("  {:<12} event {}, trace {:016x}\n", "at:", verdict.step, verdict.trace),
            // With `--log`, the user has already seen the standard error of the worker.
            _ => any_failure::short(plan.system, &done.result, if args.log.is_some() { "" } else { &done.stderr }),
        });
        text.push_str(&any_failure::concerned(done));
        // The explanation can take many runs, so the failure comes first. These flags ask for one run only.
        if !args.bisect && args.log.is_none() && args.record.is_none() {
            output::print(&std::mem::take(&mut text));
            text = match args.smallest_loss {
                true => any_failure::explained(plan, &done.result, Depth::Full),
                false => any_failure::blamed_explanation(plan, done),
            };
        }
        text.push_str(&steps::late_or_idle(plan, &done.result));
        let evidence = &done.result.evidence;
        let mut summary = plan.system.backend.summary(plan, &done.result.stats.coverage, evidence);
        // A single plan leaves most obligations unmet, so only those that cannot be met are shown.
        summary.extend(obligations::impossible(&obligations::of(plan.system, evidence)).map(Obligation::line));
        text.push_str(&any_failure::summed_up(&summary, "  "));
        if known::accepts(&plan.body.known_failures, plan, &done.result) {
            text.push_str("  this is a known failure, so it does not fail the command\n");
        }
        output::print(&(text + &kept.caveats(&done.result)));
    }

    /// Returns the lines about all that has changed since the plan was saved.
    fn changes(&self) -> String {
        let Self { file, plan, differences, .. } = *self;
        let mut text = String::new();
        for difference in differences.unwrap_or_default() {
            text.push_str(&format!("  {}\n", inline(difference)));
        }
        let changed = plan.changed_files();
        let outdated = plan.system.typed.outdated(plan);
        text.extend(outdated.iter().map(|sentence| format!("  {}\n", inline(sentence))));
        for change in changed.iter().take(CHANGES_SHOWN) {
            text.push_str(&format!("  {}\n", inline(change)));
        }
        if changed.len() > CHANGES_SHOWN {
            text.push_str(&format!("  … and {} more files of `[recorded.files]`\n", changed.len() - CHANGES_SHOWN));
        }
        if differences.is_some_and(|all| !all.is_empty()) {
            let listing = plan.changed_listing();
            text.extend(listing.iter().take(CHANGES_SHOWN).map(|it| format!("  {}\n", inline(it))));
            if plan.system.needs_file && changed.len() + outdated.len() + listing.len() == 0 {
                text.push_str("  no file that the run used has changed, but a new one can change a run, such as a cache of Python\n");
            }
        }
        if plan.recorded.as_ref().is_some_and(|it| it.class.is_violation()) && changed.len() + outdated.len() > 0 {
            text.push_str(&format!("  is it fixed? {} confirm {}\n", plan.system.command, inline(&called::word(file))));
            text.extend(
                outdated.is_empty().then_some("  for a definite answer, add --old with a copy of the old files\n"),
            );
        }
        text
    }
}
