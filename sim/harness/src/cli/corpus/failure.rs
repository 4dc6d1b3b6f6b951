//! One failure of a corpus: a directory with its plans, its report, and its record.
//!
//! The directory is created under another name and then renamed, so that it is either complete or absent. Later, each
//! file is replaced as a whole. Every change needs the lock of the corpus.

use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use super::{
    folder::{Header, Identity},
    reader::{self, FORMAT, Form, Reader},
};
use crate::{
    any::{AnyPlan, Systems},
    cli::{
        called,
        campaign::{
            keep::{self, PARTIAL},
            known,
            pool::Done,
        },
        output::any_failure::blamed_report,
        report as page,
    },
    plan::{error::Problem, text_of},
    report::{blame::Blame, page::Others},
    verdict::Class,
};

/// The name of the file with the plan that has failed.
pub const ORIGINAL: &str = "original.toml";
/// The name of the file with the smallest plan so far that fails in the same way.
pub const SHRUNK: &str = "shrunk.toml";
/// The name of the file with the report as text.
pub const REPORT: &str = "report.txt";
/// The name of the file with the page that explains the failure.
pub const PAGE: &str = "report.html";
/// The name of the file with the record of the failure, which programs read.
pub const VERDICT: &str = "verdict.json";

/// The campaign number of a failure that comes from another corpus. Its own number would be valid only there.
pub const MERGED: u64 = 0;

/// The length of the readable part of a directory's name.
const NAME_MAX: usize = 72;

/// The content of `verdict.json`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Record {
    /// The version of the file.
    pub reenact_failure: u64,
    /// The fingerprint.
    pub fingerprint: String,
    /// The class of the verdict.
    pub class: Class,
    /// The checker that reported the failure.
    pub check: String,
    /// The detail of the verdict.
    pub detail: String,
    /// The campaign that found the failure first.
    pub first_campaign: u64,
    /// The campaign that found the kept plan.
    pub campaign: u64,
    /// The build that ran the kept plan.
    pub build: String,
    /// The scenario of the kept plan.
    pub scenario: String,
    /// The seed of the kept plan, as text, because some JSON readers round large numbers.
    pub seed: String,
    /// The defects that were switched on.
    pub defects: Vec<String>,
    /// The step of the trace at which the verdict was reached.
    pub step: u64,
    /// The simulated time of that step, in nanoseconds.
    pub time_ns: u64,
    /// The number of steps of the kept plan.
    pub plan_steps: usize,
    /// The result of shrinking.
    pub shrunk: Option<Shrunk>,
    /// Whether the workers that repeated the run were killed.
    #[serde(default)]
    pub is_unconfirmed: bool,
    /// The result of the kept plan without its faults.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) without_faults: Option<Blame>,
    /// The kinds of steps, crash points and choices of the kept plan that may have caused the failure. `None` if the
    /// fingerprint alone tells bugs apart.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ingredients: Option<Vec<String>>,
    /// The ingredients that the shrunk plan still needs. `None` if they are not known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cause: Option<Vec<String>>,
    /// The latest replay by a later campaign.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replay: Option<Replay>,
}

/// A replay of the plans of a failure.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Replay {
    /// The digest of the campaign's identity. Unlike its number, that is valid in any corpus.
    pub with: String,
    /// The result.
    pub result: Replayed,
}

/// The result of a replay. Of the results of two plans, the greater one counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Replayed {
    /// No plan fails, and one has passed with all that the failure needed.
    Gone,
    /// No run proves anything, or one has another failure, which may hide this one.
    Unknown,
    /// The original plan has the failure, and the shrunk one does not.
    OnlyOriginalFails,
    /// The smallest plan has the failure.
    Fails,
}

impl Replayed {
    /// Whether the failure still exists.
    pub fn fails(self) -> bool {
        self >= Self::OnlyOriginalFails
    }
}

/// The result of shrinking a failure.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Shrunk {
    /// The number of steps that are left.
    pub plan_steps: usize,
    /// The number of plans that the search ran.
    pub attempts: u64,
    /// Whether the search tried every simplification. It stops early if the time runs out.
    pub is_done: bool,
    /// The real time of the search, in seconds.
    pub spent_s: u64,
    /// The build with which the shrunk plan fails.
    pub build: String,
    /// Why the search failed, if it did.
    pub trouble: Option<String>,
}

impl Form for Record {
    const KEY: &str = "reenact_failure";
}

/// A failure with its directory.
#[derive(Clone)]
pub struct Failure {
    /// The directory.
    pub folder: PathBuf,
    /// The record.
    pub record: Record,
    /// The original plan. `None` if it is absent or cannot be used.
    pub original: Option<AnyPlan>,
    /// The shrunk plan. `None` if it is absent or cannot be used.
    pub shrunk: Option<AnyPlan>,
}

impl Failure {
    /// Reads a failure. If the record is damaged, a new one is made from the plan's `[recorded]`
    /// table.
    pub fn read(systems: Systems, folder: &Path, reader: &mut Reader) -> anyhow::Result<Option<Self>> {
        let record = reader.json::<Record>(&folder.join(VERDICT))?;
        let fingerprint = record.as_ref().map(|record| record.fingerprint.as_str());
        let original = read_plan(systems, &folder.join(ORIGINAL), fingerprint, reader)?;
        let fingerprint = fingerprint.or_else(|| Some(&original.as_ref()?.recorded.as_ref()?.fingerprint));
        let shrunk = read_plan(systems, &folder.join(SHRUNK), fingerprint, reader)?;
        let has_record = record.is_some();
        let Some(mut record) = record.or_else(|| record_of_plan(original.as_ref().or(shrunk.as_ref())?)) else {
            reader.damaged(folder, "the directory has neither a record nor a plan with an outcome");
            return Ok(None);
        };
        record.shrunk = record.shrunk.filter(|known| known.trouble.is_some() || shrunk.is_some());
        let failure = Self { folder: folder.to_owned(), record, original, shrunk };
        if reader.is_repairing() && !has_record {
            failure.save()?;
        }
        Ok(Some(failure))
    }

    /// Writes the record.
    pub fn save(&self) -> anyhow::Result<()> {
        reader::write(&self.folder.join(VERDICT), &self.record)
    }

    /// The name of the directory.
    pub fn name(&self) -> String {
        self.folder.file_name().unwrap_or_default().to_string_lossy().into_owned()
    }

    /// Returns the key of the failure in `still_fail`: its fingerprint, or the name of its directory if other bugs may
    /// have this fingerprint.
    pub fn key(&self) -> String {
        if self.record.is_one_of_many() { self.name() } else { self.record.fingerprint.clone() }
    }

    /// Whether the run of another record should replace the kept one. A plan of another build may
    /// no longer fail. Within one build, a confirmed failure is better than an unconfirmed one, and
    /// then the one with fewer steps.
    pub fn yields_to(&self, other: &Record) -> bool {
        let rank = |record: &Record| (record.is_unconfirmed, record.step);
        self.original.is_none() || self.record.build != other.build || rank(other) < rank(&self.record)
    }

    /// The plans that can be used, the shrunk one first.
    pub fn plans(&self) -> impl Iterator<Item = (PathBuf, &AnyPlan)> {
        let path = |name, plan: &Option<AnyPlan>| plan.as_ref().map(|_| self.folder.join(name));
        let paths = [path(SHRUNK, &self.shrunk), path(ORIGINAL, &self.original)];
        paths.into_iter().flatten().zip(self.shrunk.iter().chain(&self.original))
    }

    /// Gives a failure that was kept without ingredients the kinds of its steps, so that an entry with a cause can
    /// accept it.
    pub fn complete_ingredients(&mut self) {
        if self.record.ingredients.is_none() {
            self.record.ingredients = self.plans().last().map(|(_, plan)| plan.kinds_of_steps());
            self.record.cause = self.shrunk.as_ref().map(AnyPlan::kinds_of_steps);
        }
    }

    /// The command that repeats the failure.
    pub fn reproduce(&self) -> String {
        let is_outdated = self.record.replay.as_ref().is_some_and(|it| it.result == Replayed::OnlyOriginalFails);
        match if is_outdated { self.plans().last() } else { self.plans().next() } {
            Some((path, plan)) => format!("Reproduce: {} replay {}", plan.system.command, called::word(&path)),
            None => format!("no plan can be read; it was {} seed {}", self.record.scenario, self.record.seed),
        }
    }
}

impl Record {
    /// The record of a run of a campaign.
    pub fn new(plan: &AnyPlan, done: &Done, header: &Header) -> Self {
        let (verdict, campaign) = (&done.result.verdict, header.number);
        let ingredients = known::ingredients(&header.identity.known, plan, &done.result);
        Self {
            reenact_failure: FORMAT,
            fingerprint: verdict.fingerprint.clone(),
            class: verdict.class,
            check: verdict.check.clone(),
            detail: verdict.detail.clone(),
            first_campaign: campaign,
            campaign,
            build: header.identity.build.clone(),
            scenario: plan.scenario.clone(),
            seed: plan.seed.to_string(),
            defects: plan.defects.clone(),
            step: verdict.step,
            time_ns: verdict.time_ns,
            plan_steps: plan.body.steps.len(),
            shrunk: None,
            is_unconfirmed: done.is_unconfirmed,
            without_faults: done.blame.clone(),
            cause: ingredients.clone().filter(Vec::is_empty),
            ingredients,
            replay: None,
        }
    }

    /// Returns the result of the failure's latest replay, if a campaign with this identity has made it.
    pub fn replayed(&self, identity: &Identity) -> Option<Replayed> {
        self.replay.as_ref().filter(|replay| replay.with == identity.digest()).map(|replay| replay.result)
    }

    /// Lowers `first_campaign` to that of the earliest failure with the same cause, so that this one does not count as
    /// new. `kin` are the failures with the same fingerprint. Their plans stay, because two bugs can need the same
    /// ingredients. Corpora of earlier releases have no causes, so there the fingerprint decides.
    pub fn date_back(&mut self, kin: &[Failure]) {
        let is_alike = |other: &&Self| match &self.cause {
            Some(cause) if other.ingredients.is_none() => cause.is_empty(),
            cause => cause.is_some() && *cause == other.cause,
        };
        let alike = kin.iter().map(|other| &other.record).filter(is_alike);
        self.first_campaign = alike.map(|other| other.first_campaign).fold(self.first_campaign, u64::min);
    }

    /// Whether one of the entries of `known` matches.
    pub fn is_accepted(&self, entries: &[known::KnownEntry]) -> bool {
        known::is_known(entries, self.class, &self.fingerprint, self.ingredients.as_deref().unwrap_or_default())
    }

    /// Whether another failure has the same fingerprint, and all ingredients of this failure's cause.
    pub fn explains(&self, other: &Self) -> bool {
        let both = self.cause.as_ref().zip(other.ingredients.as_ref());
        self.fingerprint == other.fingerprint
            && both.is_some_and(|(cause, all)| cause.iter().all(|it| all.contains(it)))
    }

    /// Whether a run with this failure's fingerprint and with these ingredients may have the same cause. That is always
    /// so if the cause is not known.
    pub fn may_cause(&self, ingredients: &[String]) -> bool {
        self.cause.iter().flatten().all(|needed| ingredients.contains(needed))
    }

    /// Whether other bugs may have this failure's fingerprint, so that only its own plan shows whether it still exists.
    pub fn is_one_of_many(&self) -> bool {
        self.ingredients.is_some() && self.campaign != MERGED
    }

    /// Whether this failure's fingerprint may have several causes, and shrinking has not yet found its own.
    pub fn needs_shrinking(&self) -> bool {
        self.ingredients.is_some() && self.cause.is_none()
    }

    /// The fingerprint with the cause, if that is known.
    pub fn label(&self) -> String {
        known::with_cause(&self.fingerprint, self.cause.as_deref().unwrap_or_default())
    }

    /// Writes the files of a run to an existing directory, which will be called `name` in the end.
    pub fn write(&self, (folder, name): (&Path, &Path), plan: &AnyPlan, done: &Done) -> anyhow::Result<()> {
        let Done { result, history, blame, .. } = done;
        keep::write(&folder.join(ORIGINAL), &plan.kept(result, &self.build))?;
        keep::write(&folder.join(REPORT), &blamed_report(plan, done))?;
        if let Some(history) = history {
            let file = name.join(ORIGINAL);
            page::write(&folder.join(PAGE), &file, plan, result, history, &Others::default(), blame.as_ref())?;
        }
        // The record is the last file, so that a reader who finds it finds the others, too.
        reader::write(&folder.join(VERDICT), self)
    }
}

/// Reads a plan of a failure. A plan that is incomplete or has another fingerprint is damaged. A
/// plan with unknown names belongs to another build and stays as it is.
fn read_plan(
    systems: Systems,
    path: &Path,
    fingerprint: Option<&str>,
    reader: &mut Reader,
) -> anyhow::Result<Option<AnyPlan>> {
    let Some(bytes) = reader.bytes(path)? else { return Ok(None) };
    let problem = match text_of(&bytes).and_then(|text| systems.parse(text)) {
        Ok(plan) => match &plan.recorded {
            None => "the file is damaged: it has no recorded outcome".to_owned(),
            Some(recorded) if fingerprint.is_some_and(|wanted| wanted != recorded.fingerprint) => {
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
    reader.damaged(path, &problem);
    Ok(None)
}

/// Rebuilds the record of a failure from the `[recorded]` table of its plan, if the plan has one.
fn record_of_plan(plan: &AnyPlan) -> Option<Record> {
    let recorded = plan.recorded.clone()?;
    Some(Record {
        reenact_failure: FORMAT,
        fingerprint: recorded.fingerprint,
        class: recorded.class,
        check: recorded.check,
        detail: String::new(),
        first_campaign: 0,
        campaign: 0,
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
        cause: None,
        replay: None,
    })
}

/// The directory of a fingerprint: its readable beginning, and a hash of all of it.
pub fn folder_name(fingerprint: &str) -> String {
    let mut name = String::new();
    for c in fingerprint.chars() {
        match c.is_ascii_alphanumeric() || c == '.' || c == '-' {
            true => name.push(c.to_ascii_lowercase()),
            false if name.ends_with('_') => {}
            false => name.push('_'),
        }
        if name.len() >= NAME_MAX {
            break;
        }
    }
    let hash = super::hash(fingerprint);
    let name = name.trim_matches(['_', '.', '-']);
    format!("{name}{}{:08x}", if name.is_empty() { "" } else { "-" }, (hash ^ (hash >> 32)) as u32)
}

/// Whether a directory has the name of the first failure with a fingerprint, or that of a further one.
pub fn is_folder_of(path: &Path, fingerprint: &str) -> bool {
    let is_further =
        |rest: &str| rest.len() == 9 && rest.starts_with('-') && u32::from_str_radix(&rest[1..], 16).is_ok();
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    name.strip_prefix(&folder_name(fingerprint)).is_some_and(|rest| rest.is_empty() || is_further(rest))
}

/// Whether a file or directory was left incomplete by a process that ended.
pub fn is_unfinished(name: &str) -> bool {
    name.starts_with(".new-") || name.ends_with(&format!(".{PARTIAL}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_fingerprint_has_a_safe_folder_name_of_its_own() {
        let name = folder_name("one-lease: two at once at `../../etc`\n/ü");
        assert!(name.starts_with("one-lease_two_at_once_at_"));
        assert!(name.bytes().all(|b| b.is_ascii_alphanumeric() || b"._-".contains(&b)), "{name}");
        let long = "x".repeat(500);
        assert!(folder_name(&long).len() < 100);
        assert_ne!(folder_name(&long), folder_name(&format!("{long}y")));
        assert_eq!(folder_name("").len(), 8);
        assert!(!folder_name("...").starts_with('.'));
    }

    #[test]
    fn folders_of_released_corpora_keep_their_names() {
        assert_eq!(super::super::hash("foobar"), 0x8594_4171_f739_67e8);
        assert_eq!(folder_name("foobar"), "foobar-72ad2699");
    }
}
