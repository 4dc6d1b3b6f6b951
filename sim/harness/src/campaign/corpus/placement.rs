//! Decides whether and where a corpus saves a failing run, and saves it.
//!
//! If a system's fingerprints identify its bugs, the corpus keeps one plan per fingerprint, and replaces it when a
//! better one turns up. For installed programs, however, one fingerprint can stand for many bugs, as with a lost write
//! or a null pointer. Each of their plans therefore gets its own directory and is never replaced, and limits keep the
//! corpus from filling up with duplicates.
//!
//! The *ingredients* of such a plan are its step kinds, crash points (file operations after which a machine crashes)
//! and choices (values picked from the system file). The ingredients that remain after shrinking are the failure's
//! *cause*. A shrunk failure *explains* any other failure that has the same fingerprint, and whose ingredients include
//! that cause.

use std::path::{Path, PathBuf};

use anyhow::Context;

use super::{
    directory::Corpus,
    failure::{self, CorpusFailure, FailureRecord, Shrunk},
    header::Header,
    reader::{self, Reader},
};
use crate::{any::AnyPlan, campaign::save, pool::FinishedJob, system::KnownEntry};

/// The most failing plans that a campaign saves for what looks like one bug, because further plans are mostly
/// duplicates. Failures with the same fingerprint look like one bug if their plans have the same step kinds, crash
/// points and choices, or if they all include those that a shrunk plan needs.
const PLANS_PER_CAUSE_MAX: usize = 4;

/// A campaign stops saving plans for a fingerprint once it has saved this many that it cannot attribute to an already
/// shrunk failure. This bounds the size of the corpus.
const UNEXPLAINED_PLANS_MAX: usize = 32;

/// The result of offering a failing run to the corpus.
#[derive(Debug)]
pub struct SaveOutcome {
    /// The directory in which the run was saved, or that of the earlier failure that represents it.
    pub dir: PathBuf,
    /// Whether the run was added, replaced an earlier one, or was dropped.
    pub novelty: Novelty,
    /// A message for each damaged corpus file that was found along the way.
    pub notes: Vec<String>,
}

/// How a failing run changed the corpus.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Novelty {
    /// The run was saved in a new directory, because its fingerprint is new or it may have a new cause.
    New,
    /// The run replaced the saved plan with the same fingerprint, for example because it fails sooner.
    Replacement,
    /// The run was not saved, because the corpus already has an equivalent failure.
    Duplicate,
}

/// The decision whether a corpus saves a failing run, and where.
enum Placement {
    /// Save the run in this directory, which contains no usable failure yet.
    New(PathBuf),
    /// Overwrite this failure, whose plan is worse or unreadable.
    Replace(Box<CorpusFailure>),
    /// Do not save the run, because the failure in this directory already represents it.
    Duplicate(PathBuf),
}

impl Corpus {
    /// Saves a failing run if it may be a new bug, or if it is a better example than the saved plan. This takes the
    /// corpus lock.
    pub fn save_run(&self, plan: &AnyPlan, done: &FinishedJob, header: &Header) -> anyhow::Result<SaveOutcome> {
        let lock = self.lock()?;
        let mut record = FailureRecord::new(plan, done, header);
        let mut reader = Reader::repairing();
        let (dir, novelty) = match self.choose_placement(&record, &header.identity.known, &mut reader)? {
            Placement::New(dir) => {
                record.inherit_first_campaign(&self.predecessors(&record)?);
                self.create_failure_dir(&dir, |staging_dir| record.write_files(staging_dir, &dir, plan, done))?;
                (dir, Novelty::New)
            }
            Placement::Replace(existing) => {
                record.first_campaign = existing.record.first_campaign;
                // If shrinking failed while the original plan was missing, it may succeed with this one.
                let still_applies = |shrunk: &Shrunk| shrunk.error.is_none() || existing.original.is_some();
                record.shrunk = existing.record.shrunk.clone().filter(still_applies);
                record.write_files(&existing.dir, &existing.dir, plan, done)?;
                (existing.dir, Novelty::Replacement)
            }
            Placement::Duplicate(dir) => (dir, Novelty::Duplicate),
        };
        drop(lock);
        Ok(SaveOutcome { dir, novelty, notes: reader.notes })
    }

    /// Whether [`Corpus::save_run`] would save this failing run right now, instead of dropping it as a duplicate.
    pub fn would_save(&self, plan: &AnyPlan, done: &FinishedJob, header: &Header) -> anyhow::Result<bool> {
        let record = FailureRecord::new(plan, done, header);
        let placement = self.choose_placement(&record, &header.identity.known, &mut Reader::read_only())?;
        Ok(!matches!(placement, Placement::Duplicate(_)))
    }

    /// Creates a failure's directory atomically: `fill` writes to a temporary directory, which is then renamed to
    /// `dir`. If `dir` already exists, `fill` writes to it directly. The caller must hold the corpus lock.
    pub fn create_failure_dir(&self, dir: &Path, fill: impl FnOnce(&Path) -> anyhow::Result<()>) -> anyhow::Result<()> {
        if dir.is_dir() {
            return fill(dir);
        }
        let staging_dir = self.failures_dir().join(format!(".new-{}", std::process::id()));
        let cannot_create = || format!("cannot create {}", dir.display());
        let created = std::fs::create_dir_all(&staging_dir)
            .with_context(cannot_create)
            .and_then(|()| fill(&staging_dir))
            .and_then(|()| std::fs::rename(&staging_dir, dir).with_context(cannot_create));
        if created.is_err() {
            // Report the original error. If this cleanup fails too, the next campaign removes the directory.
            let _ = std::fs::remove_dir_all(&staging_dir);
        }
        created?;
        save::sync_parent_dir(dir)
    }

    /// Reads the saved failures that have the fingerprint of `record`, in its current or its earlier form.
    pub fn predecessors(&self, record: &FailureRecord) -> anyhow::Result<Vec<CorpusFailure>> {
        let mut failures = self.failures_with_fingerprint(&record.fingerprint, &mut Reader::read_only())?;
        if let Some(earlier) = record.earlier_fingerprint() {
            failures.extend(self.failures_with_fingerprint(earlier, &mut Reader::read_only())?);
        }
        Ok(failures)
    }

    /// Reads the saved failures that have this fingerprint, without reading the rest of the corpus.
    pub fn failures_with_fingerprint(
        &self,
        fingerprint: &str,
        reader: &mut Reader,
    ) -> anyhow::Result<Vec<CorpusFailure>> {
        let mut dirs = reader::list_dir(&self.failures_dir())?;
        dirs.retain(|path| failure::is_dir_for_fingerprint(path, fingerprint) && path.is_dir());

        let mut failures = Vec::new();
        for dir in dirs {
            if let Some(failure) = CorpusFailure::read(self.systems, &dir, reader)?
                && failure.record.fingerprint == fingerprint
            {
                failures.push(failure);
            }
        }
        Ok(failures)
    }

    /// Chooses a directory for a new failure that none of the saved failures with the same fingerprint uses. If the
    /// fingerprint's plain name is taken, this appends a hash of the run's build and seed.
    pub fn unused_failure_dir(&self, record: &FailureRecord, same_fingerprint: &[CorpusFailure]) -> PathBuf {
        let plain = self.failures_dir().join(failure::dir_name(&record.fingerprint));
        let with_suffix = |attempt: u64| {
            let hash = failure::short_hash(&format!("{} {} {attempt}", record.build, record.seed));
            PathBuf::from(format!("{}-{hash:08x}", plain.display()))
        };
        std::iter::once(plain.clone())
            .chain((0..).map(with_suffix))
            .find(|candidate| same_fingerprint.iter().all(|saved| saved.dir != *candidate))
            .expect("there are more names than failures")
    }

    /// Decides whether a failing run gets a new directory, replaces a saved failure, or is dropped as a duplicate.
    /// `known` lists the failures that the user tolerates.
    fn choose_placement(
        &self,
        record: &FailureRecord,
        known: &[KnownEntry],
        reader: &mut Reader,
    ) -> anyhow::Result<Placement> {
        let same_fingerprint = self.failures_with_fingerprint(&record.fingerprint, reader)?;
        let replaceable = if record.ingredients.is_none() {
            same_fingerprint.first()
        } else {
            // Each saved plan may be a different bug, so only a failure that lost its plans can be replaced.
            same_fingerprint.iter().find(|saved| !saved.has_plan())
        };
        if let Some(saved) = replaceable
            && saved.should_be_replaced_by(record)
        {
            return Ok(Placement::Replace(Box::new(saved.clone())));
        }

        Ok(match replaceable.or_else(|| find_representative(record, &same_fingerprint, known)) {
            Some(saved) => Placement::Duplicate(saved.dir.clone()),
            None => Placement::New(self.unused_failure_dir(record, &same_fingerprint)),
        })
    }
}

/// Returns the saved failure of which a new failing run (`record`) counts as a duplicate, or `None` if the run should
/// get its own directory. This applies if one fingerprint can stand for several bugs.
///
/// For a failure that the user tolerates, one plan per `known` entry is enough. Other failures are saved until the
/// current campaign reaches [`PLANS_PER_CAUSE_MAX`] or [`UNEXPLAINED_PLANS_MAX`]. The first run that suggests a cause
/// is always saved.
fn find_representative<'a>(
    record: &FailureRecord,
    same_fingerprint: &'a [CorpusFailure],
    known: &[KnownEntry],
) -> Option<&'a CorpusFailure> {
    if record.is_known(known) {
        return same_fingerprint.iter().find(|saved| {
            known.iter().map(std::slice::from_ref).any(|entry| record.is_known(entry) && saved.record.is_known(entry))
        });
    }

    // A known failure must not stand for a new one, even if their plans have the same ingredients.
    let this_campaign: Vec<&CorpusFailure> = same_fingerprint
        .iter()
        .filter(|saved| saved.record.campaign == record.campaign && !saved.record.is_known(known))
        .collect();
    let records = || this_campaign.iter().map(|saved| &saved.record);
    if records().all(|saved| record.has_other_guess_than(saved)) {
        return None;
    }
    let unexplained = records().filter(|saved| !records().any(|other| other.explains(saved))).count();
    if unexplained >= UNEXPLAINED_PLANS_MAX {
        return this_campaign.first().copied();
    }

    let with_same_ingredients = records().filter(|saved| saved.ingredients == record.ingredients).count();
    let represents_run = |saved: &FailureRecord| {
        let is_same_run = saved.seed == record.seed;
        if saved.ingredients == record.ingredients && (is_same_run || with_same_ingredients >= PLANS_PER_CAUSE_MAX) {
            return true;
        }
        saved.explains(record) && records().filter(|other| saved.explains(other)).count() >= PLANS_PER_CAUSE_MAX
    };
    this_campaign.iter().copied().find(|saved| represents_run(&saved.record))
}
