//! The directory of a corpus: its files, its campaigns, and its lock.
//!
//! ```text
//! campaign.json             the current campaign: its number, its build, its system, the source of its plans
//! campaigns/0001.json       the totals of an earlier campaign
//! shards/0002-1-of-3.json   the finished seeds of one shard, beside its journal and its lock
//! failures/NAME/            one failure: original.toml, shrunk.toml, verdict.json, report.txt
//! lock                      held while anything except the files of a shard changes
//! ```
//!
//! A seed gives the same plan only with the same build and the same source of plans. With another
//! build, a new campaign begins, but only if the user asks for it. The failures of earlier
//! campaigns stay.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs::{File, OpenOptions},
    io::ErrorKind,
    path::{Path, PathBuf},
};

use anyhow::Context;
use serde::{Deserialize, Serialize};

use super::{
    failure::{self, Failure, Record, Shrunk},
    places::Place,
    reader::{self, DAMAGED, FORMAT, Form, Reader},
    shard::{self, Found, Paths, State, Writer},
};
use crate::{
    any::{AnyPlan, AnySystem, Systems},
    cli::{
        campaign::{coverage::Totals, keep, pool::Done},
        fuzz::shard::Shard,
        input::Refused,
    },
    plan::files::{self, UsedFiles},
    system::KnownEntry,
};

/// Everything that determines the plan of a seed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Identity {
    /// The name of the system. Empty if it has none, and in corpora of earlier versions.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub tests: String,
    /// The hash of the system file, its images and its programs, if there is one.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub setup: String,
    /// The failures that the team knows.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub known: Vec<KnownEntry>,
    /// The build.
    pub build: String,
    /// The source of the plans.
    pub source: String,
    /// The defects that are switched on.
    pub defects: Vec<String>,
}

/// The content of `campaign.json`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Header {
    /// The version of the file.
    pub reenact_campaign: u64,
    /// The number of the campaign in this corpus, from 1.
    pub number: u64,
    /// The build, the system and the source of the campaign's plans.
    #[serde(flatten)]
    pub identity: Identity,
    /// The first seed if `--seeds` is absent: the one after the previous campaign.
    pub first_seed: u64,
    /// The plans that the campaign's system file can give. Corpora of releases up to 0.4.0 lack this field.
    #[serde(default, skip_serializing_if = "Search::is_empty")]
    pub search: Search,
}

/// The facts about a system file that commands need when they have only the corpus.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Search {
    /// The hash of those parts of the system file that decide which plans the seeds give.
    pub draws: String,
    /// The steps and knobs that the random plans of the system file leave out, each as its kind and its name.
    pub left_out: Vec<(String, String)>,
}

impl Search {
    fn is_empty(&self) -> bool {
        self.draws.is_empty()
    }
}

impl Header {
    /// Whether the seeds of another campaign give plans of the same kinds, equally often.
    pub fn draws_like(&self, other: &Self) -> bool {
        self.identity.source == other.identity.source && self.search.draws == other.search.draws
    }

    /// Whether the campaign should reach every step, knob and fault: its plans are random, and it is known what they
    /// leave out on purpose.
    pub fn expects_everything(&self, system: &AnySystem) -> bool {
        self.identity.source == system.swarm() && !(system.needs_file && self.search.is_empty())
    }
}

/// The campaign that a command wants to run.
pub struct Wanted<'a> {
    pub identity: Identity,
    pub search: Search,
    /// Returns the path on this host of a file that a run has used.
    pub place: files::Place<'a>,
}

impl Form for Header {
    const KEY: &str = "reenact_campaign";
}

/// The totals of a campaign.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Summary {
    /// The version of the file.
    pub reenact_summary: u64,
    /// The campaign.
    pub campaign: Header,
    /// The number of finished seeds.
    pub seeds: u64,
    /// The seed after the greatest finished one.
    pub end: u64,
    /// The failures, by fingerprint.
    pub failures: BTreeMap<String, Found>,
    /// Fingerprints whose plan from an earlier campaign still fails.
    #[serde(default)]
    pub still_fail: BTreeSet<String>,
    /// The totals of all runs.
    pub totals: Totals,
}

impl Form for Summary {
    const KEY: &str = "reenact_summary";
    const IS_PRETTY: bool = false;
}

/// A corpus.
#[derive(Clone)]
pub struct Folder {
    /// The systems whose plans the program reads.
    pub systems: Systems,
    dir: PathBuf,
}

/// The lock of a corpus, which every change needs except those of a shard's own files.
pub struct CorpusLock {
    _file: File,
}

impl Folder {
    /// Opens an existing corpus.
    pub fn open(systems: Systems, dir: &Path) -> Result<Self, Refused> {
        for name in ["campaign.json", "failures"] {
            let path = dir.join(name);
            match std::fs::symlink_metadata(&path) {
                Ok(_) => return Ok(Self { systems, dir: dir.to_owned() }),
                Err(error) if error.kind() == ErrorKind::NotFound => {}
                Err(error) => return Err(reader::unreadable(&path, &error)),
            }
        }
        Err(Refused(format!(
            "there is no corpus in {}; the command `fuzz` creates one, and --corpus names another directory",
            dir.display()
        )))
    }

    /// Opens a corpus, and creates it if necessary.
    pub fn create(systems: Systems, dir: &Path) -> Result<Self, Refused> {
        for folder in [dir.to_owned(), dir.join("failures"), dir.join("shards"), dir.join("campaigns")] {
            std::fs::create_dir_all(&folder).map_err(|error| {
                Refused(format!(
                    "cannot use the corpus {}: {}: {error}; --corpus names another directory",
                    dir.display(),
                    folder.display()
                ))
            })?;
        }
        Ok(Self { systems, dir: dir.to_owned() })
    }

    /// The path of the corpus.
    pub fn dir(&self) -> &Path {
        &self.dir
    }

    /// The directory of all failures.
    pub fn failures_dir(&self) -> PathBuf {
        self.dir.join("failures")
    }

    /// Waits for the lock of the corpus.
    pub fn lock(&self) -> Result<CorpusLock, Refused> {
        let path = self.dir.join("lock");
        let cannot = |error| {
            Refused(format!(
                "cannot write to the corpus {}: {}: {error}; --corpus names another directory",
                self.dir.display(),
                path.display()
            ))
        };
        let file = OpenOptions::new().create(true).truncate(false).write(true).open(&path).map_err(cannot)?;
        file.lock().map_err(cannot)?;
        Ok(CorpusLock { _file: file })
    }

    /// The current campaign.
    pub fn header(&self, reader: &mut Reader) -> Result<Option<Header>, Refused> {
        if let Some(header) = reader.json::<Header>(&self.dir.join("campaign.json"))? {
            return Ok(Some(header));
        }
        // Every shard repeats the header, so that one damaged file loses nothing.
        let mut newest: Option<Header> = None;
        for path in with_extension(&self.dir.join("shards"), "json")? {
            let Some(bytes) = reader.bytes(&path)? else { continue };
            if let Ok(state) = reader::parse::<State>(&bytes, &path)?
                && newest.as_ref().is_none_or(|newest| newest.number < state.campaign.number)
            {
                newest = Some(state.campaign);
            }
        }
        Ok(newest)
    }

    /// Resumes the current campaign if it has this identity. Otherwise begins a new campaign if
    /// `may_begin` allows it.
    pub fn enter(
        &self,
        Wanted { identity: wanted, search, place }: &Wanted<'_>,
        may_begin: bool,
        _lock: &CorpusLock,
        reader: &mut Reader,
    ) -> anyhow::Result<Header> {
        self.remove_unfinished()?;
        // This reads all earlier summaries before anything is written: a file of a newer build ends
        // the command here.
        self.summaries(reader)?;
        let known = self.header(reader)?;
        let changes = match known.as_ref().filter(|known| known.identity == *wanted) {
            Some(known) => self.changed_files(known, place)?,
            None => Vec::new(),
        };
        let known = match known {
            Some(known) if known.identity == *wanted && changes.is_empty() => {
                self.remove_shards_before(known.number)?;
                reader::write(&self.dir.join("campaign.json"), &known)?;
                return Ok(known);
            }
            Some(known) if !may_begin && self.has_results(&known, reader)? => {
                return Err(self.other_campaign(&known.identity, wanted, changes.first()).into());
            }
            known => known,
        };
        if let Some(known) = &known {
            // A shard that still runs would write to a campaign that is over.
            for path in with_extension(&self.dir.join("shards"), "lock")? {
                shard::lock(&path)?;
            }
            self.forget_replays(wanted, reader)?;
            let summary = self.summary(known, reader)?;
            reader::write(&self.dir.join(format!("campaigns/{:04}.json", known.number)), &summary)?;
        }
        let last = self.summaries(reader)?.into_iter().map(|summary| (summary.campaign.number, summary.end)).max();
        let (number, first_seed) = last.map_or((1, 1), |(number, end)| (number + 1, end));
        let header =
            Header { reenact_campaign: FORMAT, number, identity: wanted.clone(), first_seed, search: search.clone() };
        reader::write(&self.dir.join("campaign.json"), &header)?;
        self.remove_shards_before(number)?;
        Ok(header)
    }

    /// The files that the runs of a campaign have used.
    pub fn used_files(&self, header: &Header) -> anyhow::Result<UsedFiles> {
        let mut used = UsedFiles::default();
        self.shards(header, &mut Reader::read_only())?.iter().for_each(|shard| used.merge(&shard.used));
        Ok(used)
    }

    /// A sentence for each file that has changed since a run of a campaign used it.
    pub fn changed_files(&self, header: &Header, place: files::Place<'_>) -> anyhow::Result<Vec<String>> {
        Ok(self.used_files(header)?.changes_since("a run used it", place))
    }

    /// Removes the results of replays with this identity. They may be out of date, because an identity does not cover
    /// the files that only some runs use.
    fn forget_replays(&self, identity: &Identity, reader: &mut Reader) -> anyhow::Result<()> {
        for mut failure in self.failures(reader)?.into_iter().filter(|it| it.record.replayed(identity).is_some()) {
            failure.record.replay = None;
            failure.save()?;
        }
        Ok(())
    }

    /// Whether a campaign has results, so that only `--new-build` may end it. A campaign without a system file always
    /// counts as having some, and one with a system file after its first finished seed.
    fn has_results(&self, header: &Header, reader: &mut Reader) -> anyhow::Result<bool> {
        Ok(header.identity.setup.is_empty() || self.summary(header, reader)?.seeds > 0)
    }

    /// Locks a shard of the campaign and opens it for writing.
    pub fn shard(&self, header: &Header, shard: Shard, reader: &mut Reader) -> anyhow::Result<Writer> {
        let (paths, lock) = self.lock_shard(header, shard)?;
        Writer::open(paths, lock, State::new(header.clone(), shard), reader)
    }

    /// Locks a shard. Fails while another shard count runs in this directory, because their seeds overlap. The caller
    /// holds the lock of the corpus, so no two callers do this at once.
    pub fn lock_shard(&self, header: &Header, shard: Shard) -> anyhow::Result<(Paths, File)> {
        let folder = self.dir.join("shards");
        let paths = Paths::new(&folder, header.number, shard);
        let lock = shard::lock(&paths.lock)?;
        for path in with_extension(&folder, "lock")? {
            let other = path.file_stem().and_then(|name| shard::of_name(name.to_str()?));
            if let Some(other) = other.filter(|other| other.count != shard.count)
                && shard::is_locked(&path)?
            {
                return Err(Refused(format!(
                    "{}: a campaign runs shard {other} in this directory. Shards that share a directory must use the \
                     same shard count, and this one is {shard}; wait for the campaign, or name another directory with \
                     --corpus",
                    path.display()
                ))
                .into());
            }
        }
        Ok((paths, lock))
    }

    /// The states of all shards of a campaign.
    pub fn shards(&self, header: &Header, reader: &mut Reader) -> anyhow::Result<Vec<State>> {
        let mut states = Vec::new();
        for path in with_extension(&self.dir.join("shards"), "json")? {
            let Some(shard) = shard_of(&path, header.number) else { continue };
            let paths = Paths::new(&self.dir.join("shards"), header.number, shard);
            let state = paths.read(reader)?;
            states.extend(state.filter(|state| state.campaign == *header && state.shard == shard));
        }
        Ok(states)
    }

    /// Whether the runs of a campaign can have reached everything. With a system file, the kinds of plans take turns by
    /// seed, and so do the shards. One shard may thus miss a kind, and every shard must have finished a seed.
    pub fn has_whole_search(&self, header: &Header, system: &AnySystem) -> anyhow::Result<bool> {
        let mut shards = self.shards(header, &mut Reader::read_only())?;
        shards.retain(|state| state.done.len() > 0);
        let is_complete = |count: u64| shards.iter().filter(|state| state.shard.count == count).count() as u64 == count;
        Ok(!system.needs_file || shards.iter().any(|state| is_complete(state.shard.count)))
    }

    /// The totals of a campaign so far.
    pub fn summary(&self, header: &Header, reader: &mut Reader) -> anyhow::Result<Summary> {
        let mut summary = Summary {
            reenact_summary: FORMAT,
            campaign: header.clone(),
            seeds: 0,
            end: header.first_seed,
            failures: BTreeMap::new(),
            still_fail: BTreeSet::new(),
            totals: Totals::default(),
        };
        for state in self.shards(header, reader)? {
            summary.seeds += state.done.len();
            summary.end = summary.end.max(state.end().unwrap_or(0));
            summary.totals.merge(&state.totals);
            summary.still_fail.extend(state.still_fail);
            for (fingerprint, found) in &state.failures {
                summary.failures.entry(fingerprint.clone()).or_default().add(found);
            }
        }
        Ok(summary)
    }

    /// The totals of all earlier campaigns, the first one first.
    pub fn summaries(&self, reader: &mut Reader) -> anyhow::Result<Vec<Summary>> {
        let mut all = Vec::new();
        for path in with_extension(&self.dir.join("campaigns"), "json")? {
            all.extend(reader.json::<Summary>(&path)?);
        }
        all.sort_by_key(|summary| summary.campaign.number);
        Ok(all)
    }

    /// All failures, sorted by the name of their directory.
    pub fn failures(&self, reader: &mut Reader) -> anyhow::Result<Vec<Failure>> {
        let mut all = Vec::new();
        for path in reader::paths_in(&self.failures_dir())? {
            let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
            if failure::is_unfinished(&name) || has_extension(&path, DAMAGED) {
                continue;
            }
            match std::fs::metadata(&path) {
                Ok(found) if found.is_dir() => {}
                Ok(_) => {
                    reader.damaged(&path, "this is a file; a failure is a directory");
                    continue;
                }
                // Another process removed the failure just now.
                Err(error) if error.kind() == ErrorKind::NotFound => continue,
                Err(error) => return Err(reader::unreadable(&path, &error).into()),
            }
            let Some(failure) = Failure::read(self.systems, &path, reader)? else { continue };
            let expected = failure::folder_name(&failure.record.fingerprint);
            match failure::is_folder_of(&path, &failure.record.fingerprint) {
                true => all.push(failure),
                false => reader.notes.push(format!(
                    "{}: ignored, because the directory is a copy or was renamed; this failure belongs in {expected}",
                    path.display()
                )),
            }
        }
        Ok(all)
    }

    /// Whether [`Folder::keep`] would keep this run now.
    pub fn wants(&self, plan: &AnyPlan, done: &Done, header: &Header) -> anyhow::Result<bool> {
        let record = Record::new(plan, done, header);
        Ok(!matches!(self.place(&record, &header.identity.known, &mut Reader::read_only())?, Place::Like(_)))
    }

    /// Keeps a failure if it may be a new one, or if its plan is better than the kept one.
    pub fn keep(&self, plan: &AnyPlan, done: &Done, header: &Header) -> anyhow::Result<SavedFailure> {
        let lock = self.lock()?;
        let mut record = Record::new(plan, done, header);
        let mut reader = Reader::repairing();
        let (folder, novelty) = match self.place(&record, &header.identity.known, &mut reader)? {
            Place::Free(folder) => {
                record.date_back(&self.kin(&record.fingerprint, &mut Reader::read_only())?);
                self.make_failure(&folder, |new| record.write((new, &folder), plan, done))?;
                (folder, Novelty::New)
            }
            Place::Replaces(known) => {
                record.first_campaign = known.record.first_campaign;
                // A search that failed because the original plan was missing may succeed with this
                // one.
                let is_valid = |shrunk: &Shrunk| shrunk.trouble.is_none() || known.original.is_some();
                record.shrunk = known.record.shrunk.clone().filter(is_valid);
                record.write((&known.folder, &known.folder), plan, done)?;
                (known.folder, Novelty::Faster)
            }
            Place::Like(folder) => (folder, Novelty::Known),
        };
        drop(lock);
        Ok(SavedFailure { folder, novelty, notes: reader.notes })
    }

    /// Creates the directory of a failure as a whole. If the directory exists, `fill` writes to it directly.
    pub fn make_failure(&self, folder: &Path, fill: impl FnOnce(&Path) -> anyhow::Result<()>) -> anyhow::Result<()> {
        if folder.is_dir() {
            return fill(folder);
        }
        let new = self.failures_dir().join(format!(".new-{}", std::process::id()));
        let cannot = || format!("cannot create {}", folder.display());
        let made = std::fs::create_dir_all(&new)
            .with_context(cannot)
            .and_then(|()| fill(&new))
            .and_then(|()| std::fs::rename(&new, folder).with_context(cannot));
        if made.is_err() {
            // The first error is the one to report. The next campaign removes the directory.
            let _ = std::fs::remove_dir_all(&new);
        }
        made?;
        keep::sync_folder_of(folder)
    }

    fn other_campaign(&self, known: &Identity, wanted: &Identity, change: Option<&String>) -> Refused {
        let what = match known.build == wanted.build {
            _ if let Some(change) = change => format!("belongs to another build: {change}"),
            false => format!("belongs to build {}, and this is build {}", known.build, wanted.build),
            true if known.tests == wanted.tests && known.setup != wanted.setup => {
                "belongs to another system file, or to an earlier text, image, variable or program of it".to_owned()
            }
            true if known.describe() == wanted.describe() && known.known != wanted.known => {
                "accepts other known failures".to_owned()
            }
            true => format!("runs {}, and this one would run {}", known.describe(), wanted.describe()),
        };
        Refused(format!(
            "the campaign in {} {what}, so its seeds would give other runs. --new-build begins a new campaign in this \
             directory and keeps the failures; --corpus names another directory",
            self.dir.display()
        ))
    }

    /// Removes incomplete files of processes that ended. The lock makes sure that no other process
    /// is writing them.
    fn remove_unfinished(&self) -> Result<(), Refused> {
        let failures = reader::paths_in(&self.failures_dir())?;
        let mut all = [reader::paths_in(&self.dir)?, reader::paths_in(&self.dir.join("campaigns"))?].concat();
        for folder in failures.iter().filter(|path| path.is_dir()) {
            all.extend(reader::paths_in(folder)?);
        }
        let is_unfinished =
            |path: &&PathBuf| failure::is_unfinished(&path.file_name().unwrap_or_default().to_string_lossy());
        for path in all.iter().chain(&failures).filter(is_unfinished) {
            // No reader looks at these files, so one that stays does no harm.
            let _ = if path.is_dir() { std::fs::remove_dir_all(path) } else { std::fs::remove_file(path) };
        }
        Ok(())
    }

    /// Removes the shards of earlier campaigns, whose summaries exist.
    fn remove_shards_before(&self, number: u64) -> Result<(), Refused> {
        for path in reader::paths_in(&self.dir.join("shards"))? {
            let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
            let campaign = name.split_once('-').and_then(|(of, _)| (of.len() == 4).then(|| of.parse::<u64>().ok())?);
            let is_old = campaign.is_some_and(|campaign| campaign < number);
            if is_old && !has_extension(&path, "lock") && !has_extension(&path, DAMAGED) {
                // No reader looks at these files, so one that stays does no harm.
                let _ = std::fs::remove_file(&path);
            }
        }
        Ok(())
    }
}

impl Identity {
    /// A hash of all fields.
    pub fn digest(&self) -> String {
        format!("{:016x}", super::hash(&serde_json::to_string(self).expect("it is plain data")))
    }

    /// Returns the known failures with the rules of the build that ran the campaign.
    pub fn known_as_written(&self) -> Vec<KnownEntry> {
        // Releases 0.3.0 to 0.5.0 all reported this version.
        let has_old_rules = self.build.split(' ').next() == Some("0.3.0");
        self.known.iter().cloned().map(|entry| if has_old_rules { entry.with_old_rules() } else { entry }).collect()
    }

    /// The system that the campaign tests. Earlier versions name only the scenario of its random plans.
    pub fn system(&self, systems: Systems) -> Option<&'static AnySystem> {
        match self.tests.is_empty() {
            true => systems.iter().find(|system| system.swarm() == self.source),
            false => systems.named(&self.tests),
        }
    }

    /// The source of the plans, with the defects.
    pub fn describe(&self) -> String {
        match self.defects.is_empty() {
            true => self.source.clone(),
            false => format!("{} with {}", self.source, self.defects.join(", ")),
        }
    }
}

/// A failure in the corpus, after a run that had it.
#[derive(Debug)]
pub struct SavedFailure {
    /// The directory.
    pub folder: PathBuf,
    /// The change to the corpus.
    pub novelty: Novelty,
    /// A sentence for each damaged file that was found while the failure was saved.
    pub notes: Vec<String>,
}

/// The change that a run makes to the corpus.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Novelty {
    /// The fingerprint is new, or the run may have a new cause.
    New,
    /// The fingerprint is known, and the plan replaces the kept one.
    Faster,
    /// The fingerprint is known, and the kept plan stays.
    Known,
}

/// The paths in a directory that have this extension.
fn with_extension(folder: &Path, extension: &str) -> Result<Vec<PathBuf>, Refused> {
    let mut all = reader::paths_in(folder)?;
    all.retain(|path| has_extension(path, extension));
    Ok(all)
}

fn has_extension(path: &Path, extension: &str) -> bool {
    path.extension().is_some_and(|found| found == extension)
}

/// The shard whose state is in this file, if it belongs to the campaign with this number.
fn shard_of(path: &Path, number: u64) -> Option<Shard> {
    shard::of_name(path.file_stem()?.to_str()?.strip_prefix(&format!("{number:04}-"))?)
}
