//! The output of a campaign: text for people, or one JSON object a line.
//!
//! A failure is reported only after it is on the disk.

use std::cell::{Cell, RefCell};

use indicatif::ProgressBar;
use serde_json::json;

use super::shard::Shard;
use crate::{
    any::AnyPlan,
    cli::{
        campaign::{
            coverage::{Ran, Totals, gaps::Gap},
            known,
            planned::SETUP_FAILED,
            pool::Done,
            proof::{Doubt, Proof},
        },
        corpus::{
            failure::Failure,
            folder::{Folder, Header, Novelty, SavedFailure},
            sorted::{Overview, Sorted, Status},
        },
        exit,
        output::{
            self, any_failure, counted, coverage, progress,
            text::{continued, guarded, inline},
        },
    },
    evidence::{Row, released},
    obligations::Obligation,
    report::blame,
    run::Outcome,
    verdict::Class,
};

/// Prints the progress and the results.
pub struct Reporter {
    is_json: bool,
    bar: RefCell<ProgressBar>,
    failed: Cell<u64>,
}

impl Reporter {
    /// A reporter that prints text or JSON.
    pub fn new(is_json: bool) -> Self {
        Self { is_json, bar: RefCell::new(ProgressBar::hidden()), failed: Cell::new(0) }
    }

    /// Reports a problem that does not stop the campaign.
    pub fn note(&self, text: &str) {
        match self.is_json {
            true => self.print_json(&json!({ "event": "note", "text": text })),
            false => self.print(&format!("note: {}\n", inline(text))),
        }
    }

    /// Reports that the corpus is open, with the number of finished seeds.
    pub fn started(&self, folder: &Folder, header: &Header, shard: Shard, done: u64) {
        if self.is_json {
            return self.print_json(&json!({
                "event": "start",
                "corpus": folder.dir(),
                "campaign": header.number,
                "build": header.identity.build,
                "plans": header.identity.source,
                "defects": header.identity.defects,
                "shard": shard.to_string(),
                "done": done,
            }));
        }
        let resumed = if done > 0 { format!(", resumed after {}", counted(done, "seed")) } else { String::new() };
        let part = if shard.count > 1 { format!(", shard {shard}") } else { String::new() };
        self.print(&format!("campaign {} in {}{part}{resumed}\n", header.number, folder.dir().display()));
    }

    /// Reports that the canary, a plan that must fail, has passed.
    pub fn canary_passed(&self) {
        let text =
            "The canary, a plan that must fail, has passed. This build would not notice a failure, so no seed ran.";
        match self.is_json {
            true => self.print_json(&json!({ "event": "canary", "text": text, "status": exit::VOID })),
            false => self.print(&format!("{text}\n")),
        }
    }

    /// Reports that the failures of earlier campaigns were repeated.
    pub fn replayed(&self, known: usize, still_fail: usize, unknown: usize) {
        let rest = if unknown > 0 { format!("; for {unknown} more, the replays prove nothing") } else { String::new() };
        match self.is_json {
            true => self.print_json(&json!({ "event": "replayed", "known": known, "still_fail": still_fail })),
            false => self.print(&format!("{still_fail} of {known} known failures still exist{rest}\n")),
        }
    }

    /// Starts the progress bar. `runs` is the number of runs, if it is known.
    pub fn begins(&self, runs: Option<u64>) {
        if !self.is_json {
            *self.bar.borrow_mut() = match runs {
                Some(runs) => progress::bar(runs),
                None => progress::spinner(),
            };
        }
    }

    /// Whether the output has the hash of each run's trace.
    pub fn prints_hashes(&self) -> bool {
        self.is_json
    }

    /// Removes the progress bar after the last run.
    pub fn ends(&self) {
        self.bar.borrow().finish_and_clear();
    }

    /// Reports a run. Its failure, if any, is on the disk.
    pub fn ran(&self, (ran, plan): (&Ran, &crate::any::AnyPlan), done: &Done, kept: Option<&SavedFailure>) {
        self.failed.set(self.failed.get() + u64::from(kept.is_some() && !ran.is_known));
        let result = &done.result;
        let verdict = &result.verdict;
        kept.iter().flat_map(|kept| &kept.notes).for_each(|note| self.note(note));
        if self.is_json {
            self.print_json(&json!({
                "event": "run",
                "seed": ran.seed.to_string(),
                "class": verdict.class,
                "fingerprint": verdict.fingerprint,
                "step": verdict.step,
                "trace": format!("{:016x}", result.trace_hash),
                "failures": result.failures,
                "evidence": output::json::evidence(&result.evidence),
                "twice": ran.is_twice,
                "known": ran.is_known,
                "unconfirmed": done.is_unconfirmed,
                "without_faults": done.blame,
                "plan": kept.map(|_| plan.to_string()),
                "kept": kept.map(|kept| &kept.folder),
                "novelty": kept.map(|kept| match kept.novelty {
                    Novelty::New => "new",
                    Novelty::Faster => "faster",
                    Novelty::Known => "known",
                }),
            }));
            return;
        }
        self.bar.borrow().inc(1);
        if let Some(kept) = kept.filter(|kept| kept.novelty == Novelty::New) {
            let folder = kept.folder.display();
            let seed = ran.seed;
            let doubt = match done.is_unconfirmed {
                true => "\n  not reproduced: the workers that repeated the run were killed",
                false => "",
            };
            let known = if ran.is_known { "known " } else { "" };
            let what = headline(verdict.class, [&verdict.check, &verdict.fingerprint, &verdict.detail]);
            let blame = blame::lines(done.blame.as_ref());
            self.print(&format!("{known}{what} (seed {seed}){doubt}\n{blame}  saved in {folder}\n"));
        }
        self.bar.borrow().set_message(format!("{} failed", self.failed.get()));
    }

    /// Prints a failure in full, because it could not be kept.
    pub fn print_unsaved(&self, plan: &AnyPlan, done: &Done) {
        let text = any_failure::blamed_report(plan, done);
        match self.is_json {
            true => self.print_json(&json!({
                "event": "not-kept",
                "seed": plan.seed.to_string(),
                "outcome": Outcome::from(done.result.clone()),
                "failures": done.result.failures,
                "plan": plan.to_string(),
            })),
            false => self.print(&guarded(&format!("{text}This failure could not be saved. Its plan:\n\n{plan}\n"))),
        }
    }

    /// Reports that the search for a smaller plan begins.
    pub fn shrinks(&self, failure: &Failure) {
        if !self.is_json {
            let steps = counted(failure.record.plan_steps as u64, "step");
            self.print(&format!("shrinking {} ({steps})\n", inline(&failure.record.fingerprint)));
        }
    }

    /// Reports the result of the search for a smaller plan.
    pub fn shrunk(&self, failure: &Failure) {
        let Some(shrunk) = &failure.record.shrunk else { return };
        if self.is_json {
            return self.print_json(&json!({
                "event": "shrunk",
                "fingerprint": failure.record.fingerprint,
                "folder": failure.folder,
                "shrunk": shrunk,
                "cause": failure.record.cause,
            }));
        }
        self.print(&match &shrunk.trouble {
            Some(trouble) => format!("  {trouble}\n"),
            None => format!(
                "  {} of {} left after {}{}\n",
                shrunk.plan_steps,
                counted(failure.record.plan_steps as u64, "step"),
                counted(shrunk.attempts, "attempt"),
                if shrunk.is_done { "" } else { "; the time ran out" }
            ),
        });
    }

    /// Reports the results of the campaign.
    pub fn report(&self, conclusion: &Conclusion<'_>, shard: Shard) {
        let Conclusion { overview, totals, gaps, obligations, summary, known, has_failed_setup, status, .. } =
            *conclusion;
        known::warn_about_prefixes(known, totals.known.keys());
        if self.is_json {
            // Obligations and aims have fields of their own.
            let is_shown = |row: &Row| !matches!(row, Row::Met(_) | Row::Lacking(..) | Row::Against(..) | Row::Aim(_));
            let mut points_reached = totals.points_reached.clone();
            points_reached.extend(released::marks(overview.system, &totals.evidence, is_shown));
            return self.print_json(&json!({
                "event": "report",
                "shard": shard.to_string(),
                "coverage": coverage::as_json(&Totals { points_reached, ..totals.clone() }, gaps),
                "failures": overview.failures.iter().map(Sorted::as_json).collect::<Vec<_>>(),
                "known_not_met": known::unmet(known, &totals.known),
                "rarer_facts": conclusion.rarer.iter().map(|(fact, _)| fact).collect::<Vec<_>>(),
                "setup_failed": has_failed_setup,
                "evidence": output::json::evidence(&totals.evidence),
                "obligations": obligations,
                "explored": totals.explored(),
                "summary": summary,
                "doubts": conclusion.proof.doubt_kinds(),
                "status": status,
            }));
        }
        self.print(&text(conclusion));
    }

    fn print(&self, text: &str) {
        self.bar.borrow().suspend(|| output::print(text));
    }

    fn print_json(&self, value: &serde_json::Value) {
        output::print(&format!("{value}\n"));
    }
}

/// The results of a campaign.
#[derive(Clone, Copy)]
pub struct Conclusion<'a> {
    pub overview: &'a Overview,
    pub totals: &'a Totals,
    pub gaps: &'a [Gap],
    /// The kinds of facts that have vanished or become far rarer, each with a sentence.
    pub rarer: &'a [(String, String)],
    /// Whether the runs are those of a whole search, so that a step, knob or fault that none reached fails the
    /// campaign.
    pub is_whole: bool,
    pub proof: &'a Proof,
    pub obligations: &'a [Obligation],
    /// The lines in which the system sums up the runs.
    pub summary: &'a [String],
    /// The failures that the team knows.
    pub known: &'a [known::KnownEntry],
    /// Whether a failed set-up has ended the runs.
    pub has_failed_setup: bool,
    pub status: u8,
}

/// The class of a failure with its fingerprint, or the message of a run without a verdict.
fn headline(class: Class, [check, fingerprint, detail]: [&str; 3]) -> String {
    match class {
        Class::Harness => format!("{}: {}: {}", any_failure::label(class), inline(check), continued(detail, "  ")),
        _ => format!("{}: {}", any_failure::outcome(class, check), inline(fingerprint)),
    }
}

/// The results of a campaign as text.
pub fn text(conclusion: &Conclusion<'_>) -> String {
    let Conclusion { overview, totals, gaps, is_whole, proof, summary, known, status, .. } = *conclusion;
    let mut text = format!(
        "\n{}{}",
        coverage::table(overview.system, totals, gaps, is_whole),
        any_failure::summed_up(summary, "")
    );
    text.push_str(&known::lines(known, &totals.known, totals.count(Class::Pass), totals.failed()));
    // The table and the summary have the other doubts.
    let doubts = proof.doubts.iter().filter(|doubt| matches!(doubt, Doubt::NoPass | Doubt::Silent | Doubt::Changed(_)));
    text.extend(doubts.map(|doubt| format!("{}\n", doubt.line())));
    text.extend(conclusion.rarer.iter().map(|(_, sentence)| format!("{}\n", inline(sentence))));
    if !conclusion.rarer.is_empty() {
        text.push_str("if that is intended, run at least 1,000 seeds with --update-baseline\n");
    }
    if !overview.failures.is_empty() {
        text.push_str(&format!("\nfailures: {}\n", overview.counts()));
    }
    let causes = overview.causes();
    for (sorted, plans) in causes.iter().filter(|(sorted, _)| matches!(sorted.status, Status::New | Status::Ongoing)) {
        let record = &sorted.failure.record;
        let kin = overview.failures.iter().filter(|other| other.failure.record.fingerprint == record.fingerprint);
        let seeds = match (counted(sorted.count, "seed"), kin.count()) {
            (seeds, 1) => seeds,
            (seeds, _) => format!("{}; the fingerprint has {seeds}", counted(*plans, "plan")),
        };
        text.push_str(&format!(
            "{} {} ({seeds})\n{}  {}\n",
            sorted.status.as_str(),
            headline(record.class, [&record.check, &record.label(), &record.detail]),
            blame::lines(record.without_faults.as_ref()),
            sorted.failure.reproduce()
        ));
        if record.class.is_violation() && overview.system.needs_file {
            text.push_str(&match (&record.cause, &record.ingredients) {
                (None, Some(all)) if !all.is_empty() => format!("  {}", known::SHRINK_FIRST),
                (cause, _) => format!("  {}", known::advice(&record.fingerprint, cause.as_deref().unwrap_or_default())),
            });
        }
    }
    for (Sorted { failure, sightings, .. }, _) in causes.iter().filter(|(sorted, _)| sorted.status == Status::Resolved)
    {
        let label = inline(&failure.record.label());
        let passes = counted(sightings.passes, "seed");
        let luck = sightings.luck_in_words();
        let ruled_out = sightings.ruled_out();
        text.push_str(&format!("resolved {label}\n  {passes} passed since; {luck}\n  {ruled_out}\n"));
    }
    if status == exit::INTERRUPTED {
        text.push_str("interrupted: the results so far are kept, and the same command resumes the campaign\n");
    } else if conclusion.has_failed_setup {
        text.push_str(&format!("{SETUP_FAILED}\n"));
    } else if totals.runs == 0 {
        text.push_str("nothing ran: this shard has none of the seeds\n");
    }
    text
}
