//! Opens and locks a corpus directory, reads its contents, and starts, resumes and ends the campaigns in it.
//!
//! ```text
//! campaign.json             the current campaign: its number, build, system, and source of plans
//! campaigns/0001.json       the totals of an earlier campaign
//! shards/0002-1-of-3.json   the finished seeds of one shard; its journal and its lock are next to it
//! failures/NAME/            one failure: original.toml, shrunk.toml, verdict.json, report.txt
//! lock                      held during any change, except to a shard's own files
//! ```
//!
//! A seed gives the same plan only with the same build and the same source of plans. Another build therefore needs a
//! new campaign, which the user must request with `--new-build`. The failures of earlier campaigns stay in the corpus.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs::{File, OpenOptions},
    io::ErrorKind,
    path::{Path, PathBuf},
};

use serde::{Deserialize, Serialize};

use super::{
    failure::{self, CorpusFailure},
    header::{Header, Identity, Search},
    reader::{self, CorpusFile, DAMAGED_EXTENSION, FORMAT_VERSION, Reader, has_extension},
    shard_state::{self, Found, ShardFiles, ShardState, ShardWriter},
};
use crate::{
    any::{AnySystem, Systems},
    campaign::{coverage::Totals, shard::Shard},
    error::Refused,
    plan::files::{self, UsedFiles},
};

/// The file in a corpus that describes the current campaign.
const HEADER_FILE: &str = "campaign.json";

/// The subdirectory of a corpus that contains one directory per saved failure.
pub const FAILURES_DIR: &str = "failures";

/// The subdirectory of a corpus that records the finished seeds. It contains a state file, a journal and a lock for
/// each shard (one of the processes among which the seeds are divided).
pub const SHARDS_DIR: &str = "shards";

/// The subdirectory of a corpus that contains the summaries of earlier campaigns.
pub const CAMPAIGNS_DIR: &str = "campaigns";

/// A handle to the directory in which campaigns save their failures and progress. It caches nothing, because other
/// processes may write to the same directory.
#[derive(Clone)]
pub struct Corpus {
    /// The systems that this executable supports, which are needed to parse the saved plans.
    pub systems: Systems,
    dir: PathBuf,
}

/// Holds the exclusive lock on a corpus until it is dropped. Every change to the corpus requires it, except changes to
/// a shard's own files.
pub struct CorpusLock {
    _file: File,
}

/// Describes the campaign that a `fuzz` command wants to start or resume.
pub struct CampaignRequest<'a> {
    /// The command's build, system and source of plans, which must match for the current campaign to be resumed.
    pub identity: Identity,
    /// A hash of what determines the system file's random plans, and the features that they omit. The corpus stores
    /// this if a new campaign starts.
    pub search: Search,
    /// Maps the name of a file that a run used to its path on this host.
    pub locate_file: files::PathResolver<'a>,
}

/// The results of one campaign, summed over its shards. When the next campaign starts, this is archived in
/// `campaigns/`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct CampaignSummary {
    /// The format version. Its key also identifies the kind of file.
    pub reenact_summary: u64,
    /// The description of the campaign.
    pub campaign: Header,
    /// The number of finished seeds.
    pub seeds: u64,
    /// One more than the greatest finished seed, and at least the campaign's first seed. The next campaign starts here.
    pub end: u64,
    /// How many seeds failed with each fingerprint.
    pub failures: BTreeMap<String, Found>,
    /// The failures from earlier campaigns that still occurred when this campaign replayed their plans. Each is named
    /// by its [`CorpusFailure::still_fail_key`].
    #[serde(default)]
    pub still_fail: BTreeSet<String>,
    /// The counters of all runs.
    pub totals: Totals,
}

impl CorpusFile for CampaignSummary {
    const VERSION_KEY: &str = "reenact_summary";
    const IS_PRETTY: bool = false;
}

impl Corpus {
    /// Opens an existing corpus. Fails if `dir` contains neither a campaign nor a `failures` directory.
    pub fn open(systems: Systems, dir: &Path) -> Result<Self, Refused> {
        for name in [HEADER_FILE, FAILURES_DIR] {
            let path = dir.join(name);
            match std::fs::symlink_metadata(&path) {
                Ok(_) => return Ok(Self { systems, dir: dir.to_owned() }),
                Err(error) if error.kind() == ErrorKind::NotFound => {}
                Err(error) => return Err(reader::unreadable_error(&path, &error)),
            }
        }
        Err(Refused(format!(
            "there is no corpus in {}; the command `fuzz` creates one, and --corpus names another directory",
            dir.display()
        )))
    }

    /// Opens a corpus, and creates any of its directories that are missing.
    pub fn create(systems: Systems, dir: &Path) -> Result<Self, Refused> {
        for path in [dir.to_owned(), dir.join(FAILURES_DIR), dir.join(SHARDS_DIR), dir.join(CAMPAIGNS_DIR)] {
            std::fs::create_dir_all(&path).map_err(|error| {
                Refused(format!(
                    "cannot use the corpus {}: {}: {error}; --corpus names another directory",
                    dir.display(),
                    path.display()
                ))
            })?;
        }
        Ok(Self { systems, dir: dir.to_owned() })
    }

    /// Returns the root directory of the corpus.
    pub fn dir(&self) -> &Path {
        &self.dir
    }

    /// Returns the directory that contains one subdirectory per saved failure.
    pub fn failures_dir(&self) -> PathBuf {
        self.dir.join(FAILURES_DIR)
    }

    fn shards_dir(&self) -> PathBuf {
        self.dir.join(SHARDS_DIR)
    }

    /// Takes the exclusive lock on the corpus, and blocks while another process holds it.
    pub fn lock(&self) -> Result<CorpusLock, Refused> {
        let path = self.dir.join("lock");
        let cannot_write = |error| {
            Refused(format!(
                "cannot write to the corpus {}: {}: {error}; --corpus names another directory",
                self.dir.display(),
                path.display()
            ))
        };
        let file = OpenOptions::new().create(true).truncate(false).write(true).open(&path).map_err(cannot_write)?;
        file.lock().map_err(cannot_write)?;
        Ok(CorpusLock { _file: file })
    }

    /// Reads the description of the latest campaign, or returns `None` if there has been none.
    pub fn current_campaign(&self, reader: &mut Reader) -> Result<Option<Header>, Refused> {
        if let Some(header) = reader.read_json::<Header>(&self.dir.join(HEADER_FILE))? {
            return Ok(Some(header));
        }

        // Every shard's state repeats the header, so nothing is lost if that one file is damaged.
        let mut newest: Option<Header> = None;
        for path in paths_with_extension(&self.shards_dir(), "json")? {
            let Some(bytes) = reader.read_bytes(&path)? else { continue };
            if let Ok(state) = reader::parse_json::<ShardState>(&bytes, &path)?
                && newest.as_ref().is_none_or(|newest| newest.number < state.campaign.number)
            {
                newest = Some(state.campaign);
            }
        }
        Ok(newest)
    }

    /// Writes `campaign.json`, which makes `header` the current campaign. The caller must hold the corpus lock.
    pub fn set_current_campaign(&self, header: &Header) -> anyhow::Result<()> {
        reader::write_json(&self.dir.join(HEADER_FILE), header)
    }

    /// Resumes the current campaign or starts a new one, and returns that campaign's description.
    ///
    /// The current campaign is resumed if it has the requested build, system and plans, and none of the files that its
    /// runs used changed. Otherwise it is archived. Archiving a campaign that has results requires `may_replace` (the
    /// `--new-build` flag).
    pub fn start_or_resume(
        &self,
        request: &CampaignRequest<'_>,
        may_replace: bool,
        _lock: &CorpusLock,
        reader: &mut Reader,
    ) -> anyhow::Result<Header> {
        self.remove_temporary_files()?;
        // Read the earlier summaries before writing anything, so that a file from a newer build stops the command here.
        self.earlier_summaries(reader)?;

        if let Some(current) = self.current_campaign(reader)? {
            let is_same = current.identity == request.identity;
            let changed_files = if is_same { self.changed_files(&current, request.locate_file)? } else { Vec::new() };
            if is_same && changed_files.is_empty() {
                self.remove_shards_before(current.number)?;
                self.set_current_campaign(&current)?;
                return Ok(current);
            }
            if !may_replace && self.has_results(&current, reader)? {
                return Err(self.mismatch_error(&current.identity, &request.identity, changed_files.first()).into());
            }
            self.archive_campaign(&current, &request.identity, reader)?;
        }

        let previous =
            self.earlier_summaries(reader)?.into_iter().map(|summary| (summary.campaign.number, summary.end)).max();
        // The first campaign of a corpus has the number 1, and starts at seed 1.
        let (number, first_seed) = previous.map_or((1, 1), |(number, end)| (number + 1, end));
        let header = Header {
            reenact_campaign: FORMAT_VERSION,
            number,
            identity: request.identity.clone(),
            first_seed,
            search: request.search.clone(),
        };
        self.set_current_campaign(&header)?;
        self.remove_shards_before(number)?;
        Ok(header)
    }

    /// Ends the campaign `header` by writing its summary to `campaigns/`. `next` identifies the campaign that is about
    /// to start, whose outdated replay results are removed. Fails if a shard is still running.
    fn archive_campaign(&self, header: &Header, next: &Identity, reader: &mut Reader) -> anyhow::Result<()> {
        // A running shard would keep writing to a campaign that is over. Briefly taking each lock detects one.
        for path in paths_with_extension(&self.shards_dir(), "lock")? {
            shard_state::try_lock(&path)?;
        }
        self.forget_replays(next, reader)?;
        let summary = self.summarize(header, reader)?;
        reader::write_json(&self.dir.join(format!("campaigns/{:04}.json", header.number)), &summary)
    }

    /// Returns the host files that the runs of a campaign used, each with the hash that it had at the time.
    pub fn used_files(&self, header: &Header) -> anyhow::Result<UsedFiles> {
        let mut used = UsedFiles::default();
        for state in self.shard_states(header, &mut Reader::read_only())? {
            used.merge(&state.used_files);
        }
        Ok(used)
    }

    /// Returns a message for each host file that changed or became unreadable after a run of the campaign used it.
    pub fn changed_files(&self, header: &Header, locate_file: files::PathResolver<'_>) -> anyhow::Result<Vec<String>> {
        Ok(self.used_files(header)?.changes_since("a run used it", locate_file))
    }

    /// Makes the saved failures forget whether they still failed when a campaign with this `identity` (build, system
    /// and plans) replayed them. A new campaign with the same identity cannot trust those results, because an identity
    /// does not cover the files that only some runs use.
    fn forget_replays(&self, identity: &Identity, reader: &mut Reader) -> anyhow::Result<()> {
        for mut failure in self.failures(reader)? {
            if failure.record.replay_result(identity).is_some() {
                failure.record.replay = None;
                failure.save_record()?;
            }
        }
        Ok(())
    }

    /// Whether a campaign has results, so that only `--new-build` may end it. With a system file, that is the case once
    /// a seed has finished. A campaign without a system file always counts as having results.
    fn has_results(&self, header: &Header, reader: &mut Reader) -> anyhow::Result<bool> {
        Ok(header.identity.setup_hash.is_empty() || self.summarize(header, reader)?.seeds > 0)
    }

    /// Locks one shard of a campaign, and opens its files so that this process can record finished seeds.
    pub fn open_shard(&self, header: &Header, shard: Shard, reader: &mut Reader) -> anyhow::Result<ShardWriter> {
        let (files, lock) = self.lock_shard(header, shard)?;
        ShardWriter::open(files, lock, ShardState::new(header.clone(), shard), reader)
    }

    /// Locks one shard of a campaign, and returns its paths and the file that holds the lock.
    ///
    /// Fails if another process is running this shard, or any shard with a different shard count, because their seeds
    /// would overlap. The caller must hold the corpus lock, so that no two processes do this check at once.
    pub fn lock_shard(&self, header: &Header, shard: Shard) -> anyhow::Result<(ShardFiles, File)> {
        let shards_dir = self.shards_dir();
        let files = ShardFiles::new(&shards_dir, header.number, shard);
        let lock = shard_state::try_lock(&files.lock)?;
        for path in paths_with_extension(&shards_dir, "lock")? {
            if let Some(other) = path.file_stem().and_then(|name| shard_state::parse_shard_name(name.to_str()?))
                && other.count != shard.count
                && shard_state::is_locked(&path)?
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
        Ok((files, lock))
    }

    /// Reads the progress of every shard of a campaign, including shards that are still running.
    pub fn shard_states(&self, header: &Header, reader: &mut Reader) -> anyhow::Result<Vec<ShardState>> {
        let shards_dir = self.shards_dir();
        let mut states = Vec::new();
        for path in paths_with_extension(&shards_dir, "json")? {
            let Some(shard) = parse_state_file_name(&path, header.number) else { continue };
            if let Some(state) = ShardFiles::new(&shards_dir, header.number, shard).read(reader)?
                && state.campaign == *header
                && state.shard == shard
            {
                states.push(state);
            }
        }
        Ok(states)
    }

    /// Whether the shards in this corpus (the processes among which the seeds are divided) together had a chance to run
    /// every kind of plan. Only then may a feature that no run reached fail the campaign.
    ///
    /// With a system file, the seed selects both the kind of plan and the shard, so one shard may never see some kinds.
    /// Every shard must then have finished at least one seed. For other systems, this is always true.
    pub fn covers_whole_search(&self, header: &Header, system: &AnySystem) -> anyhow::Result<bool> {
        let mut states = self.shard_states(header, &mut Reader::read_only())?;
        states.retain(|state| state.finished.len() > 0);
        let has_all_shards =
            |count: u64| states.iter().filter(|state| state.shard.count == count).count() as u64 == count;
        Ok(!system.needs_system_file || states.iter().any(|state| has_all_shards(state.shard.count)))
    }

    /// Sums up the results that the shards of a campaign have recorded so far.
    pub fn summarize(&self, header: &Header, reader: &mut Reader) -> anyhow::Result<CampaignSummary> {
        let mut summary = CampaignSummary {
            reenact_summary: FORMAT_VERSION,
            campaign: header.clone(),
            seeds: 0,
            end: header.first_seed,
            failures: BTreeMap::new(),
            still_fail: BTreeSet::new(),
            totals: Totals::default(),
        };
        for state in self.shard_states(header, reader)? {
            summary.seeds += state.finished.len();
            summary.end = summary.end.max(state.end_seed().unwrap_or(0));
            summary.totals.merge(&state.totals);
            summary.still_fail.extend(state.still_fail);
            for (fingerprint, found) in &state.failures {
                summary.failures.entry(fingerprint.clone()).or_default().merge(found);
            }
        }
        Ok(summary)
    }

    /// Reads the archived summaries of all campaigns before the current one, oldest first.
    pub fn earlier_summaries(&self, reader: &mut Reader) -> anyhow::Result<Vec<CampaignSummary>> {
        let mut summaries = Vec::new();
        for path in paths_with_extension(&self.dir.join(CAMPAIGNS_DIR), "json")? {
            if let Some(summary) = reader.read_json::<CampaignSummary>(&path)? {
                summaries.push(summary);
            }
        }
        summaries.sort_by_key(|summary| summary.campaign.number);
        Ok(summaries)
    }

    /// Reads all saved failures, sorted by directory name. Damaged or misnamed ones are skipped, with a note in
    /// `reader`.
    pub fn failures(&self, reader: &mut Reader) -> anyhow::Result<Vec<CorpusFailure>> {
        let mut failures = Vec::new();
        for path in reader::list_dir(&self.failures_dir())? {
            if failure::is_temporary(&path) || has_extension(&path, DAMAGED_EXTENSION) {
                continue;
            }
            match std::fs::metadata(&path) {
                Ok(metadata) if metadata.is_dir() => {}
                Ok(_) => {
                    reader.report_damage(&path, "this is a file; a failure is a directory");
                    continue;
                }
                // Another process removed the failure after we listed it.
                Err(error) if error.kind() == ErrorKind::NotFound => continue,
                Err(error) => return Err(reader::unreadable_error(&path, &error).into()),
            }

            let Some(failure) = CorpusFailure::read(self.systems, &path, reader)? else { continue };
            if failure::is_dir_for_fingerprint(&path, &failure.record.fingerprint) {
                failures.push(failure);
            } else {
                let expected = failure::dir_name(&failure.record.fingerprint);
                reader.notes.push(format!(
                    "{}: ignored, because the directory is a copy or was renamed; this failure belongs in {expected}",
                    path.display()
                ));
            }
        }
        Ok(failures)
    }

    /// Builds the error that explains why the current campaign cannot be resumed, and suggests `--new-build`.
    /// `changed_file` is the message about a file that changed since a run used it, if that is the reason.
    fn mismatch_error(&self, current: &Identity, requested: &Identity, changed_file: Option<&String>) -> Refused {
        let difference = if let Some(change) = changed_file {
            format!("belongs to another build: {change}")
        } else if current.build != requested.build {
            format!("belongs to build {}, and this is build {}", current.build, requested.build)
        } else if current.system_name == requested.system_name && current.setup_hash != requested.setup_hash {
            "belongs to another system file, or to an earlier text, image, variable or program of it".to_owned()
        } else if current.describe_plans() == requested.describe_plans() && current.known != requested.known {
            "accepts other known failures".to_owned()
        } else {
            format!("runs {}, and this one would run {}", current.describe_plans(), requested.describe_plans())
        };
        Refused(format!(
            "the campaign in {} {difference}, so its seeds would give other runs. --new-build begins a new campaign in \
             this directory and keeps the failures; --corpus names another directory",
            self.dir.display()
        ))
    }

    /// Removes the half-written files and directories that killed processes left behind, except in `shards/`. The
    /// caller must hold the corpus lock, which guarantees that no other process is still writing them.
    fn remove_temporary_files(&self) -> Result<(), Refused> {
        let failure_dirs = reader::list_dir(&self.failures_dir())?;
        let mut paths = reader::list_dir(&self.dir)?;
        paths.extend(reader::list_dir(&self.dir.join(CAMPAIGNS_DIR))?);
        for dir in failure_dirs.iter().filter(|path| path.is_dir()) {
            paths.extend(reader::list_dir(dir)?);
        }
        paths.extend(failure_dirs);

        for path in paths.iter().filter(|path| failure::is_temporary(path)) {
            // Readers ignore these files, so failing to remove one does no harm.
            let _ = if path.is_dir() { std::fs::remove_dir_all(path) } else { std::fs::remove_file(path) };
        }
        Ok(())
    }

    /// Removes the shard states and journals of all campaigns before campaign `number`. Their archived summaries
    /// replace them.
    fn remove_shards_before(&self, number: u64) -> Result<(), Refused> {
        for path in reader::list_dir(&self.shards_dir())? {
            let is_old = parse_campaign_number(&path).is_some_and(|campaign| campaign < number);
            if is_old && !has_extension(&path, "lock") && !has_extension(&path, DAMAGED_EXTENSION) {
                // Readers ignore these files, so failing to remove one does no harm.
                let _ = std::fs::remove_file(&path);
            }
        }
        Ok(())
    }
}

/// Lists the paths in a directory that have this extension, sorted by name.
fn paths_with_extension(dir: &Path, extension: &str) -> Result<Vec<PathBuf>, Refused> {
    let mut paths = reader::list_dir(dir)?;
    paths.retain(|path| has_extension(path, extension));
    Ok(paths)
}

/// Extracts the shard from the path of a state file such as `0002-1-of-3.json`. Returns `None` if the file does not
/// belong to the campaign with this number.
fn parse_state_file_name(path: &Path, campaign: u64) -> Option<Shard> {
    let stem = path.file_stem()?.to_str()?;
    shard_state::parse_shard_name(stem.strip_prefix(&format!("{campaign:04}-"))?)
}

/// Extracts the four-digit campaign number from the path of a shard's file, such as `0002-1-of-3.journal`.
fn parse_campaign_number(path: &Path) -> Option<u64> {
    let name = path.file_name()?.to_string_lossy();
    let (digits, _) = name.split_once('-')?;
    if digits.len() == 4 { digits.parse().ok() } else { None }
}
