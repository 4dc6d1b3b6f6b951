//! Reads and writes one failure in a corpus: a directory with its plans, its reports, and its record, `verdict.json`.
//!
//! The directory is filled under a temporary name and then renamed, so it is either complete or absent. After that,
//! each file is replaced atomically. Every change requires the corpus lock.

use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use super::{
    header::{Header, Identity},
    reader::{self, CorpusFile, FORMAT_VERSION, Reader},
};
use crate::{
    any::{AnyPlan, Systems},
    called,
    campaign::{
        failure_text::full_report_with_control,
        save::{self, CUT_PLAN_FILE, PARTIAL_EXTENSION},
    },
    known,
    outcome::cause::Cause,
    plan::{decode_utf8, error::Problem},
    pool::FinishedJob,
    report::{blame::Blame, cause, page::Others},
    verdict::Class,
};

/// The file in a failure's directory that holds the plan as it first failed, before shrinking.
pub const ORIGINAL_PLAN_FILE: &str = "original.toml";

/// The file in a failure's directory that holds the smallest plan found so far that fails in the same way.
pub const SHRUNK_PLAN_FILE: &str = "shrunk.toml";

/// The file in a failure's directory that holds the text report of the original plan.
pub const TEXT_REPORT_FILE: &str = "report.txt";

/// The file in a failure's directory that holds the HTML report of the original plan.
pub const HTML_REPORT_FILE: &str = "report.html";

/// The file in a failure's directory that holds its [`FailureRecord`].
const RECORD_FILE: &str = "verdict.json";

/// The campaign number of a failure whose real number is unknown. Either the failure was merged from another corpus,
/// which numbers its campaigns separately, or its `verdict.json` was rebuilt after damage. Real campaigns are numbered
/// from 1.
pub const UNKNOWN_CAMPAIGN: u64 = 0;

/// The most characters of a fingerprint that appear in the name of a failure's directory, before the hash.
const READABLE_NAME_LEN_MAX: usize = 72;

/// The number of hex digits in a [`short_hash`].
const SHORT_HASH_LEN: usize = 8;

/// The metadata of a failure in a corpus: its verdict, where it was found, and the results of shrinking and replaying
/// it. This is the content of `verdict.json`, and part of the output of `--json`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FailureRecord {
    /// The format version. Its key also identifies the kind of file.
    pub reenact_failure: u64,
    /// The identifier by which failures are grouped, such as `acknowledged/lost-write`.
    pub fingerprint: String,
    /// The class of the verdict, such as `safety` or `crash`.
    pub class: Class,
    /// The name of the checker that reported the failure.
    pub check: String,
    /// The checker's description of what went wrong.
    pub detail: String,
    /// The number of the campaign that first found this bug, possibly with another plan, or [`UNKNOWN_CAMPAIGN`].
    pub first_campaign: u64,
    /// The number of the campaign that found the saved plan, or [`UNKNOWN_CAMPAIGN`].
    pub campaign: u64,
    /// The build of Reenact that ran the saved plan.
    pub build: String,
    /// The scenario that generated the saved plan.
    pub scenario: String,
    /// The seed of the saved plan. It is a string, because some JSON readers round large numbers.
    pub seed: String,
    /// The historic bugs that the plan enables in the system.
    pub defects: Vec<String>,
    /// The step of the trace (not of the plan) at which the run failed.
    pub step: u64,
    /// The simulated time at which the run failed.
    pub time_ns: u64,
    /// The number of steps in the original plan.
    pub plan_steps: usize,
    /// The result of the last attempt to shrink the plan, if there was one.
    pub shrunk: Option<Shrunk>,
    /// Whether Reenact could not check that the failure reproduces, because the workers that repeated it were killed.
    #[serde(default)]
    pub is_unconfirmed: bool,
    /// The result of running the original plan without its faults, if that was tried.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) without_faults: Option<Blame>,
    /// The features of the original plan that may have caused the failure: its step kinds, crash points (file
    /// operations after which a machine crashes) and choices (values picked from the system file). `None` if the
    /// fingerprint is enough to identify the bug.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ingredients: Option<Vec<String>>,
    /// The `caused by` parts of the `known` entry that accepts the failure, which control runs confirmed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub confirmed_parts: Vec<String>,
    /// A sentence for each known bug that the failure resembles.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub hints: Vec<String>,
    /// The `ingredients` (such as step kinds) that the failure still needs after shrinking. They distinguish bugs with
    /// the same fingerprint. `None` if they have not been determined.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cause: Option<Vec<String>>,
    /// The fault and the file or function that experiments confirmed. Reports group failures by it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) confirmed_cause: Option<Cause>,
    /// The fault and the file that the failing run alone suggests. A campaign keeps a plan for each.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) guessed_cause: Option<Cause>,
    /// The most recent replay of the saved plans by a later campaign.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replay: Option<Replay>,
}

impl CorpusFile for FailureRecord {
    const VERSION_KEY: &str = "reenact_failure";
}

/// Records that a later campaign ran a saved failure's plans again, to see whether the bug still exists.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Replay {
    /// The [`Identity::digest`] of the replaying campaign. Unlike a campaign number, it stays valid after a merge.
    #[serde(rename = "with")]
    pub identity_digest: String,
    /// Whether the plans still failed.
    pub result: ReplayResult,
}

/// Whether a saved failure still occurred when a later campaign replayed its plans. The variants are ordered: if the
/// runs of one failure disagree, the greatest result counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum ReplayResult {
    /// No plan failed, and at least one passed under the conditions of the original failure.
    Gone,
    /// No run proved anything, or one ended in a different failure that may hide this one.
    Unknown,
    /// The original plan reproduced the failure, but the shrunk plan did not.
    OnlyOriginalFails,
    /// The smallest saved plan reproduced the failure.
    Fails,
}

impl ReplayResult {
    /// Whether either of the saved plans reproduced the failure.
    pub fn still_fails(self) -> bool {
        self >= Self::OnlyOriginalFails
    }
}

/// The statistics that a failure's `verdict.json` keeps about shrinking its plan. The shrunk plan itself is in
/// `shrunk.toml`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Shrunk {
    /// The number of plan steps that are left.
    pub plan_steps: usize,
    /// The number of candidate plans that were run.
    pub attempts: u64,
    /// Whether shrinking tried every simplification, rather than running out of time.
    pub is_done: bool,
    /// The wall-clock seconds spent on shrinking. An error counts as the whole budget, so that it is not retried.
    pub spent_s: u64,
    /// The build of Reenact that shrank the plan.
    pub build: String,
    /// The parts after `when` of the `known` entry to suggest. Releases up to 0.6.0 stored none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub suggested_cause: Option<Vec<String>>,
    /// Whether the entry that describes the shrunk plan does not accept the original failure.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_entry_rejected: bool,
    /// Why the plan could not be shrunk, if it could not.
    #[serde(rename = "trouble")]
    pub error: Option<String>,
}

/// A failure that is saved in a corpus, as loaded from its directory.
#[derive(Clone)]
pub struct CorpusFailure {
    /// The failure's own directory, below `failures/`.
    pub dir: PathBuf,
    /// The content of `verdict.json`.
    pub record: FailureRecord,
    /// The plan as it first failed. `None` if the file is missing, damaged, or not readable by this build.
    pub original: Option<AnyPlan>,
    /// The smallest plan so far with the same failure. `None` if the file is missing, damaged, or not readable by this
    /// build.
    pub shrunk: Option<AnyPlan>,
}

impl CorpusFailure {
    /// Loads the failure in `dir`. If its `verdict.json` is missing or damaged, this rebuilds that record from a plan's
    /// `[recorded]` table, and also saves it if `reader` is repairing. Returns `None` if there is neither a record nor
    /// such a plan.
    pub fn read(systems: Systems, dir: &Path, reader: &mut Reader) -> anyhow::Result<Option<Self>> {
        let stored_record = reader.read_json::<FailureRecord>(&dir.join(RECORD_FILE))?;
        let fingerprint = stored_record.as_ref().map(|record| record.fingerprint.as_str());
        let original = read_plan(systems, &dir.join(ORIGINAL_PLAN_FILE), fingerprint, reader)?;
        let fingerprint = fingerprint.or_else(|| Some(&original.as_ref()?.recorded.as_ref()?.fingerprint));
        let shrunk = read_plan(systems, &dir.join(SHRUNK_PLAN_FILE), fingerprint, reader)?;

        let is_rebuilt = stored_record.is_none();
        let record = stored_record.or_else(|| FailureRecord::from_plan(original.as_ref().or(shrunk.as_ref())?));
        let Some(mut record) = record else {
            reader.report_damage(dir, "the directory has neither a record nor a plan with an outcome");
            return Ok(None);
        };
        // If the shrunk plan is lost, forget that shrinking succeeded.
        record.shrunk = record.shrunk.filter(|statistics| statistics.error.is_some() || shrunk.is_some());

        let failure = Self { dir: dir.to_owned(), record, original, shrunk };
        if reader.is_repairing() && is_rebuilt {
            failure.save_record()?;
        }
        Ok(Some(failure))
    }

    /// Writes `verdict.json`. The caller must hold the corpus lock.
    pub fn save_record(&self) -> anyhow::Result<()> {
        reader::write_json(&self.dir.join(RECORD_FILE), &self.record)
    }

    /// Returns the name of the failure's directory, by which commands refer to it.
    pub fn name(&self) -> String {
        self.dir.file_name().unwrap_or_default().to_string_lossy().into_owned()
    }

    /// Returns the name that stands for this failure in a campaign's `still_fail` set, which lists the saved failures
    /// that it reproduced. The name is the fingerprint, or the directory name if other bugs may share the fingerprint.
    pub fn still_fail_key(&self) -> String {
        let may_share_fingerprint = self.record.ingredients.is_some() && self.record.campaign != UNKNOWN_CAMPAIGN;
        if may_share_fingerprint { self.name() } else { self.record.fingerprint.clone() }
    }

    /// Whether another run with the same fingerprint is a better example of this failure than the saved original plan.
    ///
    /// The other run wins if the saved plan is lost, or comes from another build and so may no longer fail. Within one
    /// build, a run that was reproduced beats an unconfirmed run. If that is a tie, the run that failed at the earlier
    /// trace step wins.
    pub fn should_be_replaced_by(&self, other: &FailureRecord) -> bool {
        let rank = |record: &FailureRecord| (record.is_unconfirmed, record.step);
        self.original.is_none() || self.record.build != other.build || rank(other) < rank(&self.record)
    }

    /// Returns the usable plans with their paths: first the shrunk plan, then the original.
    pub fn plans(&self) -> impl Iterator<Item = (PathBuf, &AnyPlan)> {
        [(SHRUNK_PLAN_FILE, &self.shrunk), (ORIGINAL_PLAN_FILE, &self.original)]
            .into_iter()
            .filter_map(|(file, plan)| plan.as_ref().map(|plan| (self.dir.join(file), plan)))
    }

    /// Returns the shrunk plan if it is usable, and otherwise the original.
    pub fn smallest_plan(&self) -> Option<&AnyPlan> {
        self.shrunk.as_ref().or(self.original.as_ref())
    }

    /// Whether this build could read the shrunk plan, the original plan, or both.
    pub fn has_plan(&self) -> bool {
        self.smallest_plan().is_some()
    }

    /// Lets a `known` entry with a `when` clause match a failure that was saved without any possible causes. The step
    /// kinds of the original plan become the record's `ingredients`, and those of the shrunk plan its `cause`. Does
    /// nothing if the record already has ingredients.
    pub fn fill_in_ingredients(&mut self) {
        if self.record.ingredients.is_none() {
            self.record.ingredients = self.original.as_ref().or(self.shrunk.as_ref()).map(AnyPlan::step_kinds);
            self.record.cause = self.shrunk.as_ref().map(AnyPlan::step_kinds);
        }
    }

    /// Returns the shell command that replays this failure, or `None` if no plan is readable. The command names the
    /// shrunk plan, unless the last replay showed that only the original still fails.
    pub fn reproduce_command(&self) -> Option<String> {
        let only_original_fails =
            self.record.replay.as_ref().is_some_and(|replay| replay.result == ReplayResult::OnlyOriginalFails);
        let (path, plan) = if only_original_fails { self.plans().last()? } else { self.plans().next()? };
        // Later campaigns do not replay the cut plan, so it is offered only until the first of them.
        let cut = self.dir.join(CUT_PLAN_FILE);
        let is_cut_best =
            self.shrunk.is_none() && self.record.replay.is_none() && self.record.confirmed_cause.is_some();
        let path = if is_cut_best && cut.is_file() { cut } else { path };
        // With a later build, the plan's own seed may pass although its regression test fails.
        let is_found_by_test = self.record.replay.as_ref().is_some_and(|replay| replay.result == ReplayResult::Fails);
        let option = if is_found_by_test { " --present" } else { "" };
        Some(format!("{} replay {}{option}", plan.system.command, called::word(&path)))
    }

    /// Returns the `Reproduce:` line of a text report, or a note that no plan is readable.
    pub fn reproduce_line(&self) -> String {
        match self.reproduce_command() {
            Some(command) => format!("Reproduce: {command}"),
            None => self.missing_plan_note(),
        }
    }

    /// Returns the text that reports show instead of a replay command if no plan is readable. It names the failure's
    /// scenario and seed.
    pub fn missing_plan_note(&self) -> String {
        format!("no plan can be read; it was {} seed {}", self.record.scenario, self.record.seed)
    }
}

impl FailureRecord {
    /// Builds the record for a run that just failed in the campaign described by `header`.
    pub fn new(plan: &AnyPlan, done: &FinishedJob, header: &Header) -> Self {
        let verdict = &done.result.verdict;
        let ingredients = known::ingredients(&header.identity.known, plan, &done.result);
        let is_known = known::accepts(&header.identity.known, plan, &done.result);
        Self {
            reenact_failure: FORMAT_VERSION,
            fingerprint: verdict.fingerprint.clone(),
            class: verdict.class,
            check: verdict.check.clone(),
            detail: verdict.detail.clone(),
            first_campaign: header.number,
            campaign: header.number,
            build: header.identity.build.clone(),
            scenario: plan.scenario.clone(),
            seed: plan.seed.to_string(),
            defects: plan.defects.clone(),
            step: verdict.step,
            time_ns: verdict.time_ns,
            plan_steps: plan.body.steps.len(),
            shrunk: None,
            // A run that looked like a duplicate is still saved if another process has changed the corpus since.
            is_unconfirmed: done.is_unconfirmed || done.is_second_run_skipped,
            without_faults: done.blame.clone(),
            // With no ingredients to remove, the cause is known without shrinking.
            cause: ingredients.clone().filter(Vec::is_empty),
            ingredients,
            confirmed_parts: done.result.confirmed_parts.clone(),
            hints: if is_known { Vec::new() } else { done.result.hints.clone() },
            confirmed_cause: done.result.confirmed_cause().cloned(),
            guessed_cause: done.result.guessed_cause().cloned(),
            replay: None,
        }
    }

    /// Rebuilds a lost record, as far as possible, from a saved plan. Returns `None` if it has no `[recorded]` table.
    fn from_plan(plan: &AnyPlan) -> Option<Self> {
        let recorded = plan.recorded.clone()?;
        Some(Self {
            reenact_failure: FORMAT_VERSION,
            fingerprint: recorded.fingerprint,
            class: recorded.class,
            check: recorded.check,
            detail: String::new(),
            first_campaign: UNKNOWN_CAMPAIGN,
            campaign: UNKNOWN_CAMPAIGN,
            build: recorded.build,
            scenario: plan.scenario.clone(),
            seed: plan.seed.to_string(),
            defects: plan.defects.clone(),
            step: recorded.step,
            time_ns: 0,
            plan_steps: plan.body.steps.len(),
            shrunk: None,
            is_unconfirmed: false,
            without_faults: None,
            ingredients: None,
            confirmed_parts: Vec::new(),
            hints: Vec::new(),
            cause: None,
            confirmed_cause: None,
            guessed_cause: None,
            replay: None,
        })
    }

    /// Returns whether the failure still occurred in its most recent replay. Returns `None` unless a campaign with this
    /// identity (build, system file and plans) performed that replay.
    pub fn replay_result(&self, identity: &Identity) -> Option<ReplayResult> {
        self.replay.as_ref().filter(|replay| replay.identity_digest == identity.digest()).map(|replay| replay.result)
    }

    /// Lowers `first_campaign` to that of the earliest saved failure with the same fingerprint and cause, so that an
    /// old bug is not reported as new. The older plans stay in the corpus, because two bugs can have the same cause.
    ///
    /// The failures in corpora of earlier releases record no cause. They count as the same bug if this failure's cause
    /// is empty.
    pub fn inherit_first_campaign(&mut self, same_fingerprint: &[CorpusFailure]) {
        let Some(cause) = &self.cause else { return };
        for CorpusFailure { record: other, .. } in same_fingerprint {
            let has_same_cause =
                if other.ingredients.is_none() { cause.is_empty() } else { other.cause.as_ref() == Some(cause) };
            if has_same_cause && !self.has_other_cause_than(other) {
                self.first_campaign = self.first_campaign.min(other.first_campaign);
            }
        }
    }

    /// Whether this run suggests a cause that `other` does not.
    pub fn has_other_guess_than(&self, other: &Self) -> bool {
        self.guessed_cause.is_some() && self.guessed_cause != other.guessed_cause
    }

    /// Whether experiments confirmed different causes for the two failures.
    fn has_other_cause_than(&self, other: &Self) -> bool {
        matches!((&self.confirmed_cause, &other.confirmed_cause), (Some(ours), Some(theirs)) if ours != theirs)
    }

    /// Returns the fingerprint without its quoted message, as older corpora store it, if it has such a message.
    pub fn earlier_fingerprint(&self) -> Option<&str> {
        Some(self.fingerprint.rsplit_once(": message \"")?.0)
    }

    /// Whether one of the user's `known` entries accepts this failure.
    pub fn is_known(&self, entries: &[known::KnownEntry]) -> bool {
        let ingredients = [self.ingredients.as_deref().unwrap_or_default(), &self.confirmed_parts].concat();
        known::is_known(entries, self.class, &self.fingerprint, &ingredients)
    }

    /// Whether `other` is probably the same bug: it has the same fingerprint, and its plan includes every step kind,
    /// crash point and choice that this failure still needs after shrinking. Always false if shrinking has not
    /// determined those yet.
    pub fn explains(&self, other: &Self) -> bool {
        let (Some(cause), Some(ingredients)) = (&self.cause, &other.ingredients) else { return false };
        self.fingerprint == other.fingerprint
            && !self.has_other_cause_than(other)
            && cause.iter().all(|needed| ingredients.contains(needed))
    }

    /// Whether a run that failed with the same fingerprint could have hit this bug, because its `ingredients` (step
    /// kinds, crash points and choices) include the whole cause. Always true if the cause is not known yet.
    pub fn could_explain(&self, ingredients: &[String]) -> bool {
        self.cause.iter().flatten().all(|needed| ingredients.contains(needed))
    }

    /// Whether several bugs may share this failure's fingerprint, and shrinking has not yet found the steps and choices
    /// that tell them apart.
    pub fn is_cause_pending(&self) -> bool {
        self.ingredients.is_some() && self.cause.is_none()
    }

    /// Returns the name under which reports show the bug: its fingerprint, followed by its cause if that is known, as
    /// in `acknowledged/lost-write when kill`.
    pub fn label(&self) -> String {
        known::format_entry(&self.fingerprint, self.cause.as_deref().unwrap_or_default())
    }

    /// Returns the label, followed by the cause that experiments confirmed.
    pub fn title(&self) -> String {
        cause::add_to_label(&self.label(), self.confirmed_cause.as_ref())
    }

    /// Writes the original plan, the reports and this record to the existing directory `dir`. The HTML report refers to
    /// the plan in `final_dir`, which differs from `dir` if that is temporary and will be renamed.
    pub fn write_files(&self, dir: &Path, final_dir: &Path, plan: &AnyPlan, done: &FinishedJob) -> anyhow::Result<()> {
        let FinishedJob { result, history, blame, .. } = done;
        save::write_atomically(&dir.join(ORIGINAL_PLAN_FILE), &plan.to_saved_text(result, &self.build))?;
        save::save_cut_plan(dir.join(CUT_PLAN_FILE), done, &self.build)?;
        save::write_atomically(&dir.join(TEXT_REPORT_FILE), &full_report_with_control(plan, done))?;
        if let Some(history) = history {
            let plan_path = final_dir.join(ORIGINAL_PLAN_FILE);
            let no_comparison_runs = Others::default();
            save::write_html(
                &dir.join(HTML_REPORT_FILE),
                &plan_path,
                plan,
                result,
                history,
                &no_comparison_runs,
                blame.as_ref(),
            )?;
        }
        // The record comes last, so that a process that finds it also finds the other files.
        reader::write_json(&dir.join(RECORD_FILE), self)
    }
}

/// Reads one of a failure's plan files. Returns `None` if it is missing or unusable.
///
/// A plan that is malformed, has no recorded outcome, or records another fingerprint is reported as damaged. A plan
/// with unknown names or another format version probably belongs to another build. It gets a note in `reader`, but is
/// never renamed to `*.damaged`.
fn read_plan(
    systems: Systems,
    path: &Path,
    expected_fingerprint: Option<&str>,
    reader: &mut Reader,
) -> anyhow::Result<Option<AnyPlan>> {
    let Some(bytes) = reader.read_bytes(path)? else { return Ok(None) };
    let problem = match decode_utf8(&bytes).and_then(|text| systems.parse(&text)) {
        Ok(plan) => match &plan.recorded {
            None => "the file is damaged: it has no recorded outcome".to_owned(),
            Some(recorded) if expected_fingerprint.is_some_and(|expected| expected != recorded.fingerprint) => {
                format!("the plan belongs to another failure: {}", recorded.fingerprint)
            }
            Some(_) => return Ok(Some(plan)),
        },
        Err(error) if matches!(error.problem, Problem::Unknown { .. } | Problem::Version(_)) => {
            reader.notes.push(format!("{}:{error}; another build may be able to read it", path.display()));
            return Ok(None);
        }
        Err(error) => format!("the file is damaged: {error}"),
    };
    reader.report_damage(path, &problem);
    Ok(None)
}

/// Returns the directory name for the first failure with a fingerprint: the start of the fingerprint, reduced to
/// characters that are safe in a path, and then a hash of all of it.
pub fn dir_name(fingerprint: &str) -> String {
    let mut name = String::new();
    for character in fingerprint.chars() {
        if character.is_ascii_alphanumeric() || character == '.' || character == '-' {
            name.push(character.to_ascii_lowercase());
        } else if !name.ends_with('_') {
            name.push('_');
        }
        if name.len() >= READABLE_NAME_LEN_MAX {
            break;
        }
    }
    let name = name.trim_matches(['_', '.', '-']);
    let separator = if name.is_empty() { "" } else { "-" };
    format!("{name}{separator}{:08x}", short_hash(fingerprint))
}

/// Hashes a text to the 32 bits that end the name of a failure's directory. Corpora depend on the exact value.
pub fn short_hash(text: &str) -> u32 {
    let hash = super::stable_hash(text);
    (hash ^ (hash >> 32)) as u32
}

/// Whether `path` is named like the directory of a failure with this fingerprint. The first such failure gets
/// [`dir_name`], and further ones append `-` and another hash.
pub fn is_dir_for_fingerprint(path: &Path, fingerprint: &str) -> bool {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let Some(suffix) = name.strip_prefix(&dir_name(fingerprint)) else { return false };
    let is_hash = |text: &str| text.len() == SHORT_HASH_LEN && u32::from_str_radix(text, 16).is_ok();
    suffix.is_empty() || suffix.strip_prefix('-').is_some_and(is_hash)
}

/// Whether `path` has the temporary name of a file or failure directory that is still being written, or whose writer
/// died before it could rename it.
pub fn is_temporary(path: &Path) -> bool {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    // `--corpus` may name a directory that also has the user's files.
    let pid = path.file_stem().map(Path::new).and_then(Path::extension).unwrap_or_default().to_string_lossy();
    name.starts_with(".new-") || (name.ends_with(&format!(".{PARTIAL_EXTENSION}")) && pid.parse::<u32>().is_ok())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_fingerprint_gets_a_distinct_and_safe_directory_name() {
        let name = dir_name("one-lease: two at once at `../../etc`\n/ü");
        assert!(name.starts_with("one-lease_two_at_once_at_"));
        assert!(name.bytes().all(|b| b.is_ascii_alphanumeric() || b"._-".contains(&b)), "{name}");
        let long = "x".repeat(500);
        assert!(dir_name(&long).len() < 100);
        assert_ne!(dir_name(&long), dir_name(&format!("{long}y")));
        assert_eq!(dir_name("").len(), 8);
        assert!(!dir_name("...").starts_with('.'));
    }

    #[test]
    fn directory_names_match_those_in_released_corpora() {
        assert_eq!(super::super::stable_hash("foobar"), 0x8594_4171_f739_67e8);
        assert_eq!(dir_name("foobar"), "foobar-72ad2699");
    }
}
