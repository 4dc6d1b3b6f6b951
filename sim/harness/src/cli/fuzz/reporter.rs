//! Prints the progress and the results of a campaign, either as text or as one JSON object per line.
//!
//! Callers report a failure only after it is on disk, so every path in the output is ready to use.

use std::cell::{Cell, RefCell};

use indicatif::ProgressBar;
use serde_json::json;

use crate::{
    any::AnyPlan,
    campaign::{
        corpus::{
            directory::Corpus,
            failure::CorpusFailure,
            header::Header,
            placement::{Novelty, SaveOutcome},
            status::{ClassifiedFailure, Overview, Status},
        },
        coverage::{RunRecord, Totals, gaps::Gap},
        exit_status::{Assessment, InconclusiveReason},
        failure_text,
        planned::SETUP_FAILED,
        shard::Shard,
    },
    cli::output::{self, brief, coverage, progress, terminal},
    exit, known, limits,
    obligations::Obligation,
    pool::FinishedJob,
    report::blame,
    text::{continued, counted, guarded, inline},
    verdict::Class,
};

/// Prints everything that `fuzz` writes to standard output: text with a progress bar, or JSON lines with `--json`.
pub struct Reporter {
    is_json: bool,
    is_verbose: bool,
    /// The progress bar of the current batch of runs. It stays hidden with `--json`.
    bar: RefCell<ProgressBar>,
    /// The number of runs in this process that failed or had no verdict, without known failures. The bar shows it.
    failed_runs: Cell<u64>,
}

impl Reporter {
    pub fn new(is_json: bool, is_verbose: bool) -> Self {
        Self { is_json, is_verbose, bar: RefCell::new(ProgressBar::hidden()), failed_runs: Cell::new(0) }
    }

    /// Prints a remark that does not stop the campaign, for example about a damaged file.
    pub fn note(&self, text: &str) {
        if self.is_json {
            self.print_json(&json!({ "event": "note", "text": text }));
        } else {
            self.print(&format!("note: {}\n", inline(text)));
        }
    }

    /// Prints each text as a `note:` line, or as a JSON `note` event.
    pub fn notes(&self, texts: &[String]) {
        for text in texts {
            self.note(text);
        }
    }

    /// Announces the campaign and its corpus. `finished_seeds` counts this shard's earlier runs, if it is resuming.
    pub fn started(&self, corpus: &Corpus, header: &Header, shard: Shard, finished_seeds: u64) {
        if self.is_json {
            self.print_json(&json!({
                "event": "start",
                "corpus": corpus.dir(),
                "campaign": header.number,
                "build": header.identity.build,
                "plans": header.identity.source,
                "defects": header.identity.defects,
                "shard": shard.to_string(),
                "done": finished_seeds,
            }));
            return;
        }
        let resumed = if finished_seeds > 0 {
            format!(", resumed after {}", counted(finished_seeds, "seed"))
        } else {
            String::new()
        };
        let sharded = if shard.count > 1 { format!(", shard {shard}") } else { String::new() };
        self.print(&format!("campaign {} in {}{sharded}{resumed}\n", header.number, corpus.dir().display()));
    }

    /// Reports that the campaign stops because the canary, a plan that must fail, passed.
    pub fn canary_passed(&self) {
        let text =
            "The canary, a plan that must fail, has passed. This build would not notice a failure, so no seed ran.";
        if self.is_json {
            self.print_json(&json!({ "event": "canary", "text": text, "status": exit::VOID }));
        } else {
            self.print(&format!("{text}\n"));
        }
    }

    /// Reports how many failures from earlier campaigns were replayed, how many of them still fail, and for how many
    /// the replay proved nothing.
    pub fn replays_finished(&self, replayed: usize, still_fail: usize, inconclusive: usize) {
        if self.is_json {
            self.print_json(&json!({ "event": "replayed", "known": replayed, "still_fail": still_fail }));
            return;
        }
        let rest = if inconclusive > 0 {
            format!("; for {inconclusive} more, the replays prove nothing")
        } else {
            String::new()
        };
        self.print(&format!("{still_fail} of {replayed} saved failures still exist{rest}\n"));
    }

    /// Shows a progress bar for this number of runs, or a spinner if the number is unknown. Does nothing with `--json`.
    pub fn start_progress(&self, runs: Option<u64>) {
        if !self.is_json {
            *self.bar.borrow_mut() = match runs {
                Some(runs) => progress::bar(runs),
                None => progress::spinner(),
            };
        }
    }

    /// Removes the progress bar after a batch of runs.
    pub fn finish_progress(&self) {
        self.bar.borrow().finish_and_clear();
    }

    /// Whether the output includes each run's trace hash, as `--json` does. If not, runs can skip hashing to save time.
    pub fn prints_hashes(&self) -> bool {
        self.is_json
    }

    /// Reports a finished run. `saved` says what the corpus did with it, if it failed. With `--json`, every run gets a
    /// line; as text, only new failures do, and other runs just advance the progress bar.
    pub fn run_finished(&self, run: &RunRecord, plan: &AnyPlan, done: &FinishedJob, saved: Option<&SaveOutcome>) {
        if let Some(saved) = saved {
            if !run.is_known {
                self.failed_runs.set(self.failed_runs.get() + 1);
            }
            self.notes(&saved.notes);
        }
        if self.is_json {
            self.print_json(&run_event(run, plan, done, saved));
            return;
        }

        self.bar.borrow().inc(1);
        if let Some(saved) = saved
            && saved.novelty == Novelty::New
        {
            let verdict = &done.result.verdict;
            let known = if run.is_known { "known " } else { "" };
            let headline = headline(verdict.class, &verdict.check, &verdict.fingerprint, &verdict.detail);
            let seed = run.seed;
            let caveat =
                if done.is_unconfirmed { "\n  not reproduced: the second run was killed or interrupted" } else { "" };
            let without_faults = blame::lines(done.blame.as_ref());
            let cause = failure_text::tested_cause_lines(&done.result);
            let dir = saved.dir.display();
            self.print(&format!("{known}{headline} (seed {seed}){caveat}\n{cause}{without_faults}  saved in {dir}\n"));
        }
        self.bar.borrow().set_message(format!("{} failed", self.failed_runs.get()));
    }

    /// Prints a failure's full report and plan, because it could not be saved to the corpus.
    pub fn print_unsaved(&self, plan: &AnyPlan, done: &FinishedJob) {
        let report = failure_text::full_report_with_control(plan, done);
        if self.is_json {
            self.print_json(&json!({
                "event": "not-kept",
                "seed": plan.seed.to_string(),
                "failures": done.result.failures,
                "plan": plan.to_string(),
            }));
        } else {
            self.print(&guarded(&format!("{report}This failure could not be saved. Its plan:\n\n{plan}\n")));
        }
    }

    /// Announces that a failure is about to be shrunk. Prints nothing with `--json`.
    pub fn shrinking_started(&self, failure: &CorpusFailure) {
        if !self.is_json {
            let steps = counted(failure.record.plan_steps as u64, "step");
            self.print(&format!("shrinking {} ({steps})\n", inline(&failure.record.fingerprint)));
        }
    }

    /// Reports how many steps are left after shrinking a failure, or why it could not be shrunk.
    pub fn shrinking_finished(&self, failure: &CorpusFailure) {
        let Some(shrunk) = &failure.record.shrunk else { return };
        if self.is_json {
            self.print_json(&json!({
                "event": "shrunk",
                "fingerprint": failure.record.fingerprint,
                "folder": failure.dir,
                "shrunk": shrunk,
                "cause": failure.record.cause,
            }));
        } else if let Some(error) = &shrunk.error {
            self.print(&format!("  {error}\n"));
        } else {
            self.print(&format!(
                "  {} of {} left after {}{}\n",
                shrunk.plan_steps,
                counted(failure.record.plan_steps as u64, "step"),
                counted(shrunk.attempts, "attempt"),
                if shrunk.is_done { "" } else { "; the time ran out" }
            ));
        }
    }

    /// Prints the results at the end of the campaign.
    pub fn final_report(&self, report: &FinalReport<'_>, shard: Shard) {
        if self.is_json {
            self.print_json(&report.to_json(shard));
        } else if self.is_verbose || report.status == exit::VOID {
            // Only the long form explains why a campaign proves nothing.
            self.print(&report.to_text());
        } else {
            self.print(&report.to_brief_text());
        }
    }

    /// Writes text to standard output, and hides the progress bar meanwhile so that the two do not mix.
    fn print(&self, text: &str) {
        self.bar.borrow().suspend(|| output::print(text));
    }

    /// Writes one event of the `--json` output, on a line of its own.
    fn print_json(&self, value: &serde_json::Value) {
        output::print(&format!("{value}\n"));
    }
}

/// Builds the `run` event that `fuzz --json` prints for each finished run. `saved` is `Some` if the run failed.
fn run_event(run: &RunRecord, plan: &AnyPlan, done: &FinishedJob, saved: Option<&SaveOutcome>) -> serde_json::Value {
    let result = &done.result;
    json!({
        "event": "run",
        "seed": run.seed.to_string(),
        "class": result.verdict.class,
        "fingerprint": result.verdict.fingerprint,
        "step": result.verdict.step,
        "trace": format!("{:016x}", result.trace_hash),
        "failures": result.failures,
        "evidence": output::json::evidence(&result.evidence),
        "twice": run.is_spot_checked,
        "known": run.is_known,
        "unconfirmed": done.is_unconfirmed,
        "without_faults": done.blame,
        "explanation": output::json::explanation(result),
        "plan": saved.map(|_| plan.to_string()),
        "kept": saved.map(|saved| &saved.dir),
        "novelty": saved.map(|saved| match saved.novelty {
            Novelty::New => "new",
            Novelty::Replacement => "faster",
            Novelty::Duplicate => "known",
        }),
    })
}

/// Everything that `fuzz` reports at the end of a campaign, in the terminal, as JSON, and in a CI server's job summary.
pub struct FinalReport<'a> {
    /// All failures in the corpus, with their statuses.
    pub overview: &'a Overview,
    /// The counters of this shard's runs, or of all runs if the campaign is not sharded.
    pub totals: &'a Totals,
    /// The steps, knobs, faults and other features that no run reached.
    pub gaps: &'a [Gap],
    /// Each kind of fact (reported event) that vanished or became much rarer than in the baseline, with a message.
    pub rarer_facts: &'a [(String, String)],
    /// Whether an unreached step, plan setting or fault can fail the campaign. It cannot while other shards, which run
    /// other seeds, may still reach it.
    pub is_whole_search: bool,
    /// The exit status that the runs deserve, and any reasons why they are inconclusive.
    pub assessment: &'a Assessment,
    /// The things in the system file that some run must exercise, each with whether one did.
    pub obligations: &'a [Obligation],
    /// The lines that say what the runs checked and explored, and what they did not.
    pub summary_lines: &'a [String],
    /// The failures that the user tolerates.
    pub known: &'a [known::KnownEntry],
    /// Whether the campaign stopped early because the system's setup failed in the first run.
    pub setup_failed: bool,
    /// The exit status of the command. It differs from that of `assessment` only after an interruption.
    pub status: u8,
}

impl FinalReport<'_> {
    /// Builds the `report` event, which is the last line of `fuzz --json`.
    fn to_json(&self, shard: Shard) -> serde_json::Value {
        let totals = self.totals;
        json!({
            "event": "report",
            "shard": shard.to_string(),
            "coverage": coverage::as_json(totals, self.gaps),
            "failures": self.overview.failures.iter().map(ClassifiedFailure::as_json).collect::<Vec<_>>(),
            "known_not_met": known::unused_entries(self.known, &totals.known),
            "rarer_facts": self.rarer_facts.iter().map(|(fact, _)| fact).collect::<Vec<_>>(),
            "setup_failed": self.setup_failed,
            "evidence": output::json::evidence(&totals.evidence),
            "obligations": self.obligations,
            "explored": totals.explored(),
            "summary": self.summary_lines,
            "doubts": self.assessment.inconclusive_kinds(),
            "status": self.status,
        })
    }

    /// Formats the report for people: the coverage table, what was not tested, and then the failures.
    pub fn to_text(&self) -> String {
        let totals = self.totals;
        let mut text = format!(
            "\n{}{}",
            coverage::table(self.overview.system, totals, self.gaps, self.is_whole_search),
            failure_text::summary_lines(self.summary_lines, "")
        );
        text.push_str(&known::summary_lines(self.known, &totals.known, totals.count(Class::Pass), totals.failed()));
        for reason in &self.assessment.inconclusive_reasons {
            // The table and the summary already mention the other reasons.
            if matches!(
                reason,
                InconclusiveReason::NoPass | InconclusiveReason::NothingChecked | InconclusiveReason::FileChanged(_)
            ) || matches!(reason, InconclusiveReason::NeverReached(gap) if !gap.is_unexpected())
                || reason.needs_own_line()
            {
                text.push_str(&format!("{}\n", reason.line()));
            }
        }
        text.push_str(&self.rarer_fact_lines());
        if self.status == exit::PASSED {
            text.push_str(&limits::line(&totals.limits()));
        }

        if !self.overview.failures.is_empty() {
            text.push_str(&format!("\nfailures: {}\n", self.overview.format_counts()));
        }
        let bugs = self.overview.distinct_bugs();
        for (bug, plan_count) in bugs.iter().filter(|(bug, _)| bug.status.is_open()) {
            text.push_str(&describe_open_bug(self.overview, bug, *plan_count));
        }
        for (bug, _) in bugs.iter().filter(|(bug, _)| bug.status == Status::Resolved) {
            text.push_str(&describe_resolved_bug(bug));
        }
        text + &self.early_end_line()
    }

    /// Formats the short report for the terminal: the totals, and one line for each open failure.
    fn to_brief_text(&self) -> String {
        let Self { totals, overview, .. } = self;
        let mut text = String::new();
        if self.status == exit::PASSED {
            text += &brief::passing_summary(overview.system, totals, self.obligations);
        } else if totals.runs > 0 {
            text += &(brief::counts_line(totals) + &brief::notice_lines(overview.system, &totals.evidence));
        }
        text += &known::summary_lines(self.known, &totals.known, totals.count(Class::Pass), totals.failed());
        text += &self.rarer_fact_lines();

        let bugs = overview.distinct_bugs();
        for (bug, _) in bugs.iter().filter(|(bug, _)| bug.status == Status::Resolved) {
            text += &describe_resolved_bug(bug);
        }
        if !overview.failures.is_empty() {
            text += &format!("failures: {}\n", overview.format_counts());
        }
        let mut text = terminal::fit(&text);
        for (bug, plan_count) in bugs.iter().filter(|(bug, _)| bug.status.is_open()) {
            let failure = &bug.failure;
            let frequency = format!("{}, {}", bug.status.as_str(), describe_frequency(overview, bug, *plan_count));
            let next = failure.reproduce_command().unwrap_or_else(|| failure.missing_plan_note());
            text += &brief::failure_line(failure.record.class, &failure.record.title(), &frequency, &next);
            text += &hint_lines(&failure.record.hints);
        }
        text + &self.early_end_line()
    }

    /// Returns the lines about the kinds of facts that became much rarer than in the baseline.
    fn rarer_fact_lines(&self) -> String {
        let mut text: String = self.rarer_facts.iter().map(|(_, message)| inline(message) + "\n").collect();
        if !self.rarer_facts.is_empty() {
            text.push_str("if that is intended, run at least 1,000 seeds with --update-baseline\n");
        }
        text
    }

    /// Returns the line that says why the campaign ended early, or an empty string if it did not.
    fn early_end_line(&self) -> String {
        if self.status == exit::INTERRUPTED {
            "interrupted: the results so far are kept, and the same command resumes the campaign\n".to_owned()
        } else if self.setup_failed {
            format!("{SETUP_FAILED}\n")
        } else if self.totals.runs == 0 {
            "nothing ran: this shard has none of the seeds\n".to_owned()
        } else {
            String::new()
        }
    }
}

/// Returns an indented line for each known bug that a failure resembles.
fn hint_lines(hints: &[String]) -> String {
    hints.iter().map(|hint| format!("  {}\n", inline(hint))).collect()
}

/// Formats a new or ongoing failure for the campaign's final report, with how to reproduce it and how to accept it as
/// known. `plan_count` is the number of saved plans that look like the same bug.
fn describe_open_bug(overview: &Overview, bug: &ClassifiedFailure, plan_count: u64) -> String {
    let record = &bug.failure.record;
    let frequency = describe_frequency(overview, bug, plan_count);
    let mut text = format!(
        "{} {} ({frequency})\n{}  {}\n",
        bug.status.as_str(),
        headline(record.class, &record.check, &record.title(), &record.detail),
        blame::lines(record.without_faults.as_ref()),
        bug.failure.reproduce_line()
    );

    text += &hint_lines(&record.hints);

    // The advice refers to the `known` key, which only system files have.
    if record.class.is_violation() && overview.system.needs_system_file {
        let finished = record.shrunk.as_ref().filter(|shrunk| shrunk.is_done);
        let needs_cause = record.cause.as_ref().or(record.ingredients.as_ref()).is_some_and(|parts| !parts.is_empty());
        let advice = match finished.and_then(|shrunk| shrunk.suggested_cause.as_deref()) {
            None if finished.is_some_and(|shrunk| shrunk.is_entry_rejected) => known::REJECTED_ADVICE.to_owned(),
            None if needs_cause => known::SHRINK_FIRST_ADVICE.to_owned(),
            cause => known::accept_advice(&record.fingerprint, cause.unwrap_or_default()),
        };
        text.push_str(&format!("  {advice}"));
    }
    text
}

/// Says how often a failure occurred. `plan_count` is the number of saved plans that look like the same bug.
fn describe_frequency(overview: &Overview, bug: &ClassifiedFailure, plan_count: u64) -> String {
    let record = &bug.failure.record;
    let seeds = counted(bug.count, "seed");
    let with_same_fingerprint =
        overview.failures.iter().filter(|other| other.failure.record.fingerprint == record.fingerprint).count();
    if with_same_fingerprint == 1 && plan_count == 1 {
        seeds
    } else {
        format!("{}; the fingerprint has {seeds}", counted(plan_count, "plan"))
    }
}

/// Formats a resolved failure for the campaign's final report, with the statistical evidence that it is fixed.
fn describe_resolved_bug(bug: &ClassifiedFailure) -> String {
    let label = inline(&bug.failure.record.label());
    let passes = counted(bug.sightings.passes, "seed");
    let luck = bug.sightings.luck_in_words();
    let ruled_out = bug.sightings.ruled_out_rate_in_words();
    format!("resolved {label}\n  {passes} passed since; {luck}\n  {ruled_out}\n")
}

/// Formats the heading of a failure, such as `safety violation: FINGERPRINT`. For a run without a verdict, it shows
/// `check` and `detail` instead of the fingerprint.
fn headline(class: Class, check: &str, fingerprint: &str, detail: &str) -> String {
    match class {
        Class::Harness => {
            format!("{}: {}: {}", failure_text::class_label(class), inline(check), continued(detail, "  "))
        }
        _ => format!("{}: {}", failure_text::outcome_label(class, check), inline(fingerprint)),
    }
}
