//! Records which seeds one shard of a campaign has finished, so that the campaign can resume after any crash. A *shard*
//! is the subset of the seeds that one process runs.
//!
//! Each shard has a state file, and a journal with one line per run since that file was written. A run is appended to
//! the journal only after its failure, if any, is on disk. From time to time, a *checkpoint* rewrites the state file
//! and empties the journal. The state ignores seeds that it already contains, so a checkpoint can be interrupted at any
//! point. If the last line of the journal is incomplete, its seed runs again; any other invalid line counts as damage.
//!
//! One process writes a shard and holds its lock, while others may read it. They read the journal before the state, so
//! that a checkpoint between the two reads loses nothing.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs::{File, OpenOptions, TryLockError},
    io::Write,
    path::{Path, PathBuf},
};

use anyhow::Context;
use serde::{Deserialize, Serialize};

use super::{
    header::Header,
    reader::{self, CorpusFile, FORMAT_VERSION, Reader},
};
use crate::{
    campaign::{
        coverage::{RunRecord, Totals},
        intervals::Intervals,
        save::PARTIAL_EXTENSION,
        shard::Shard,
    },
    error::Refused,
    plan::files::UsedFiles,
};

/// A campaign rewrites its state file and empties its journal of finished runs once the journal is larger than both
/// this and the state file.
const CHECKPOINT_JOURNAL_BYTES_MIN: u64 = 256 << 10;

/// The most failing seeds that a corpus lists as examples for one fingerprint.
const EXAMPLE_SEEDS_MAX: usize = 8;

/// For one fingerprint, the most distinct combinations of step kinds, crash points and choices whose failing seeds a
/// corpus counts separately. These counts tell apart bugs that share the fingerprint.
const INGREDIENT_LISTS_MAX: usize = 256;

/// The progress of one shard of a campaign: its finished seeds and their results. This is the content of its state
/// file, such as `shards/0002-1-of-3.json`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ShardState {
    /// The format version. Its key also identifies the kind of file.
    pub reenact_shard: u64,
    /// The description of the campaign that the shard belongs to.
    pub campaign: Header,
    /// The subset of the campaign's seeds that the shard runs.
    pub shard: Shard,
    /// The finished seeds, stored as their [positions](Shard::position) within the shard so that they form intervals.
    #[serde(rename = "done")]
    pub finished: Intervals,
    /// The counters of the finished seeds' runs.
    pub totals: Totals,
    /// How many seeds failed with each fingerprint.
    pub failures: BTreeMap<String, Found>,
    /// The finished seeds whose runs the host ended, with their fingerprints. A later run of one replaces that result.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub ended_by_host: Vec<(u64, String)>,
    /// Whether this shard replayed the failures of earlier campaigns. Only one shard in a corpus needs to.
    #[serde(default)]
    pub has_replayed: bool,
    /// The failures from earlier campaigns that still occurred when this shard replayed their plans. Each is named by
    /// its [`still_fail_key`](super::failure::CorpusFailure::still_fail_key).
    #[serde(default)]
    pub still_fail: BTreeSet<String>,
    /// The host files that the shard's runs used, with their hashes. If one changes, that counts as a new build.
    #[serde(rename = "used", default)]
    pub(crate) used_files: UsedFiles,
}

impl CorpusFile for ShardState {
    const VERSION_KEY: &str = "reenact_shard";
    const IS_PRETTY: bool = false;
}

impl ShardState {
    /// Returns the state of a shard that has not finished any seed.
    pub fn new(campaign: Header, shard: Shard) -> Self {
        Self {
            reenact_shard: FORMAT_VERSION,
            campaign,
            shard,
            finished: Intervals::default(),
            totals: Totals::default(),
            failures: BTreeMap::new(),
            ended_by_host: Vec::new(),
            has_replayed: false,
            still_fail: BTreeSet::new(),
            used_files: UsedFiles::default(),
        }
    }

    /// Returns the number of seeds that both shards finished, so that a merge does not count them twice. The shards may
    /// divide the seeds differently, as `1/2` and `1/3` do.
    pub fn count_common_seeds(&self, other: &ShardState) -> u64 {
        if self.shard == other.shard {
            return self.finished.intersection_len(&other.finished);
        }
        let (smaller, larger) = if self.finished.len() < other.finished.len() { (self, other) } else { (other, self) };
        smaller.finished_seeds().filter(|seed| larger.has_finished(*seed)).count() as u64
    }

    /// Returns the finished seeds in ascending order.
    fn finished_seeds(&self) -> impl Iterator<Item = u64> {
        let positions = self.finished.iter().flat_map(|(first, last)| first..=last);
        positions.filter_map(|position| self.shard.seed_at(position))
    }

    /// Whether the seed belongs to this shard and its run is recorded.
    pub fn has_finished(&self, seed: u64) -> bool {
        self.shard.contains(seed) && self.finished.contains(self.shard.position(seed))
    }

    /// Marks a run's seed as finished and counts its result. Does nothing if the seed is already finished or belongs to
    /// another shard, so replaying a journal twice is harmless.
    pub fn add(&mut self, run: &RunRecord) {
        if !self.shard.contains(run.seed) {
            return;
        }
        let is_new = self.finished.insert(self.shard.position(run.seed));
        if !is_new && !self.forget_unfinished_run(run.seed) {
            return;
        }

        if run.is_ended_by_host && !run.is_known {
            self.totals.add_unfinished();
            self.ended_by_host.push((run.seed, run.fingerprint.clone()));
        } else {
            self.totals.add(run);
        }
        if let Some(fingerprint) = run.failure_fingerprint() {
            let by_ingredients = run.ingredients.iter().map(|ingredients| (ingredients.clone(), 1)).collect();
            let found = Found { count: 1, seeds: vec![run.seed], by_ingredients };
            self.failures.entry(fingerprint.to_owned()).or_default().merge(&found);
        }
    }

    /// If the host ended the run of this seed, removes its result and returns true.
    fn forget_unfinished_run(&mut self, seed: u64) -> bool {
        let Some(index) = self.ended_by_host.iter().position(|(other, _)| *other == seed) else { return false };
        let (_, fingerprint) = self.ended_by_host.remove(index);
        self.totals.remove_unfinished();
        if let Some(found) = self.failures.get_mut(&fingerprint) {
            found.count = found.count.saturating_sub(1);
            found.seeds.retain(|other| *other != seed);
        }
        self.failures.retain(|_, found| found.count > 0);
        true
    }

    /// Adds the results of the same shard from another corpus. The two states must have no finished seed in common.
    pub fn merge(&mut self, other: &ShardState) {
        self.finished.merge(&other.finished);
        self.totals.merge(&other.totals);
        self.ended_by_host.extend_from_slice(&other.ended_by_host);
        self.used_files.merge(&other.used_files);
        self.still_fail.extend(other.still_fail.iter().cloned());
        for (fingerprint, found) in &other.failures {
            self.failures.entry(fingerprint.clone()).or_default().merge(found);
        }
    }

    /// Returns one more than the greatest finished seed, or `None` if no seed has finished.
    pub fn end_seed(&self) -> Option<u64> {
        let last_seed = self.shard.seed_at(self.finished.greatest()?)?;
        Some(last_seed.saturating_add(1))
    }

    /// Adds the finished runs in the contents of a journal file, and returns the number of damaged lines. An incomplete
    /// last line is ignored, because a crash or a concurrent writer can leave one.
    fn apply_journal(&mut self, journal: &[u8]) -> usize {
        let complete_len = journal.iter().rposition(|byte| *byte == b'\n').map_or(0, |newline| newline + 1);
        let mut damaged_lines = 0;
        for line in journal[..complete_len].split(|byte| *byte == b'\n').filter(|line| !line.is_empty()) {
            match serde_json::from_slice(line) {
                Ok(run) => self.add(&run),
                Err(_) => damaged_lines += 1,
            }
        }
        damaged_lines
    }
}

/// Counts the seeds of a shard or campaign that failed with one fingerprint.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Found {
    /// The number of failing seeds.
    pub count: u64,
    /// The smallest failing seeds, up to [`EXAMPLE_SEEDS_MAX`].
    pub seeds: Vec<u64>,
    /// The number of failing seeds for each combination of step kinds, crash points and choices in their plans, sorted
    /// by combination. Once there are [`INGREDIENT_LISTS_MAX`] combinations, new ones are not recorded.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub by_ingredients: Vec<(Vec<String>, u64)>,
}

impl Found {
    /// Adds the counts of other seeds that failed with the same fingerprint.
    pub fn merge(&mut self, other: &Found) {
        self.count += other.count;
        self.seeds.extend(&other.seeds);
        self.seeds.sort_unstable();
        self.seeds.truncate(EXAMPLE_SEEDS_MAX);
        for (ingredients, runs) in &other.by_ingredients {
            match self.by_ingredients.binary_search_by(|(existing, _)| existing.cmp(ingredients)) {
                Ok(index) => self.by_ingredients[index].1 += runs,
                Err(index) if self.by_ingredients.len() < INGREDIENT_LISTS_MAX => {
                    self.by_ingredients.insert(index, (ingredients.clone(), *runs));
                }
                Err(_) => {}
            }
        }
    }
}

/// The paths of the three files that a corpus keeps for one shard.
#[derive(Clone, Debug)]
pub struct ShardFiles {
    /// The [`ShardState`] as of the last checkpoint.
    pub state: PathBuf,
    /// The runs since the last checkpoint, one JSON object per line.
    pub journal: PathBuf,
    /// The file that the writing process locks. Its name has no campaign number, so all campaigns share it.
    pub lock: PathBuf,
}

impl ShardFiles {
    /// Returns the paths in `shards_dir` for one shard of the campaign with this number.
    pub fn new(shards_dir: &Path, campaign: u64, shard: Shard) -> Self {
        let name = format!("{}-of-{}", shard.index, shard.count);
        let file = |extension: &str| shards_dir.join(format!("{campaign:04}-{name}.{extension}"));
        Self { state: file("json"), journal: file("journal"), lock: shards_dir.join(format!("{name}.lock")) }
    }

    /// Removes the half-written state files that killed processes left for this shard. The caller must hold its lock.
    fn remove_temporary_files(&self) -> Result<(), Refused> {
        let shards_dir = self.state.parent().unwrap_or(Path::new("."));
        for path in reader::list_dir(shards_dir)? {
            // A temporary file is called `STEM.PID.partial`.
            let stem = path.file_stem().map(Path::new).and_then(Path::file_stem);
            if reader::has_extension(&path, PARTIAL_EXTENSION) && stem == self.state.file_stem() {
                // Readers ignore these files, so failing to remove one does no harm.
                let _ = std::fs::remove_file(&path);
            }
        }
        Ok(())
    }

    /// Reads the shard's state, including the runs in its journal. This is safe without the shard's lock. Returns
    /// `None` if the state file is missing or damaged.
    pub fn read(&self, reader: &mut Reader) -> anyhow::Result<Option<ShardState>> {
        // Read the journal first, so that a concurrent checkpoint cannot hide any run.
        let journal = reader.read_bytes(&self.journal)?.unwrap_or_default();
        let Some(mut state) = reader.read_json::<ShardState>(&self.state)? else { return Ok(None) };
        let damaged_lines = state.apply_journal(&journal);
        if damaged_lines > 0 {
            reader.notes.push(format!("{}: {damaged_lines} lines are damaged", self.journal.display()));
        }
        Ok(Some(state))
    }
}

/// Records the finished runs of the shard that this process is running. It holds the shard's lock until it is dropped.
#[derive(Debug)]
pub struct ShardWriter {
    /// The current state, including the runs that are only in the journal. Direct changes to it reach the disk at the
    /// next checkpoint.
    pub state: ShardState,
    /// The seeds whose runs the host ended in an earlier process, and that this one has not run again.
    pub retries: BTreeSet<u64>,
    files: ShardFiles,
    /// The journal, opened for appending.
    journal: File,
    /// The size of the complete lines in the journal.
    journal_bytes: u64,
    /// The size of the state file at the last checkpoint.
    state_bytes: u64,
    _lock: File,
}

impl ShardWriter {
    /// Recovers a shard from its state file and journal, and opens it for writing. It starts from `empty` if the state
    /// file is missing, damaged, or belongs to another campaign. `lock` must hold the shard's lock.
    pub fn open(files: ShardFiles, lock: File, empty: ShardState, reader: &mut Reader) -> anyhow::Result<Self> {
        files.remove_temporary_files()?;
        let old_journal = reader.read_bytes(&files.journal)?.unwrap_or_default();
        let mut state = match reader.read_json::<ShardState>(&files.state)? {
            Some(stored) if stored.campaign == empty.campaign && stored.shard == empty.shard => stored,
            _ => empty,
        };
        let damaged_lines = state.apply_journal(&old_journal);
        if damaged_lines > 0 {
            let problem = format!("{damaged_lines} lines are damaged; their seeds will run again");
            reader.report_damage(&files.journal, &problem);
        }

        let journal = OpenOptions::new()
            .create(true)
            .append(true)
            .open(&files.journal)
            .with_context(|| format!("cannot write {}", files.journal.display()))?;
        let retries = state.ended_by_host.iter().map(|(seed, _)| *seed).collect();
        let mut writer = Self { state, retries, files, journal, journal_bytes: 0, state_bytes: 0, _lock: lock };
        writer.checkpoint()?;
        Ok(writer)
    }

    /// Appends a run to the journal, which marks its seed as finished. If the run failed, save the failure first,
    /// because the seed will not run again.
    pub fn add(&mut self, run: &RunRecord) -> anyhow::Result<()> {
        let mut line = serde_json::to_string(run)?;
        line.push('\n');
        if let Err(error) = self.journal.write_all(line.as_bytes()) {
            // Remove any incomplete line, because it would count as damage once another line follows it.
            let _ = self.journal.set_len(self.journal_bytes);
            return Err(error).with_context(|| format!("cannot write {}", self.files.journal.display()));
        }
        self.journal_bytes += line.len() as u64;
        self.state.add(run);
        self.retries.remove(&run.seed);
        if self.journal_bytes > CHECKPOINT_JOURNAL_BYTES_MIN.max(self.state_bytes) {
            self.checkpoint()?;
        }
        Ok(())
    }

    /// Writes the current state to the state file, and empties the journal.
    pub fn checkpoint(&mut self) -> anyhow::Result<()> {
        reader::write_json(&self.files.state, &self.state)?;
        self.state_bytes = std::fs::metadata(&self.files.state).map_or(0, |metadata| metadata.len());
        self.journal.set_len(0).with_context(|| format!("cannot truncate {}", self.files.journal.display()))?;
        self.journal_bytes = 0;
        Ok(())
    }
}

/// Locks the lock file of a shard without waiting, and returns the open file. Closing it releases the lock. Fails if
/// another process is running the shard.
pub fn try_lock(path: &Path) -> anyhow::Result<File> {
    let cannot_lock = || format!("cannot use the lock {}", path.display());
    let file = OpenOptions::new().create(true).truncate(false).write(true).open(path).with_context(cannot_lock)?;
    match file.try_lock() {
        Ok(()) => Ok(file),
        Err(TryLockError::WouldBlock) => Err(Refused(format!(
            "{}: a campaign already runs this shard in this directory. Wait for it, name another directory with \
             --corpus, or split the seeds with --shard",
            path.display()
        ))
        .into()),
        Err(TryLockError::Error(error)) => Err(error).with_context(cannot_lock),
    }
}

/// Whether some process holds this lock file, and so is running its shard.
pub fn is_locked(path: &Path) -> anyhow::Result<bool> {
    let cannot_lock = || format!("cannot use the lock {}", path.display());
    let file = OpenOptions::new().write(true).open(path).with_context(cannot_lock)?;
    match file.try_lock() {
        Ok(()) => Ok(false),
        Err(TryLockError::WouldBlock) => Ok(true),
        Err(TryLockError::Error(error)) => Err(error).with_context(cannot_lock),
    }
}

/// Parses a shard in the form that file names use, such as `1-of-3`.
pub fn parse_shard_name(name: &str) -> Option<Shard> {
    let (index, count) = name.split_once("-of-")?;
    format!("{index}/{count}").parse().ok()
}
