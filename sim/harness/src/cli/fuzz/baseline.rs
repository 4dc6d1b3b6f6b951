//! Compares a campaign with a baseline file, or writes that file for `--update-baseline`.
//!
//! The baseline records how many runs report each kind of fact (an event that the system reports about itself). If one
//! vanishes or becomes much rarer, a feature may have stopped working although all checkers pass. `fact_shares` does
//! the statistics.

use std::path::{Path, PathBuf};

use super::source::PlanSource;
use crate::{
    any::AnySystem,
    campaign::{coverage::Totals, overwrite::OutputKind, save, shard::Shard},
    error::Refused,
    fact_shares::{FactShares, RUNS_MIN},
    verdict::Class,
};

/// The file in the working directory that records how often runs normally report each kind of event. `fuzz` compares a
/// campaign with it unless `--baseline` names another. It does not apply to system files or to campaigns with
/// `--focus`.
const DEFAULT_BASELINE_FILE: &str = "facts-baseline.toml";

/// The arguments of `fuzz` that concern the baseline.
#[derive(clap::Args)]
pub(super) struct BaselineArgs {
    /// Fails if a kind of fact has vanished or is far rarer than in this file [default: facts-baseline.toml, if it
    /// exists and belongs to the system]
    #[arg(long, value_name = "FILE.toml", conflicts_with_all = ["plan", "shard"])]
    baseline: Option<PathBuf>,
    /// Writes the baseline from the runs of this campaign, which must be at least 1,000 and must all pass
    #[arg(long, conflicts_with_all = ["plan", "shard", "defect"])]
    update_baseline: bool,
}

/// Says what a campaign does with the baseline file, which records how often runs report each kind of event.
pub(in crate::cli) enum Baseline {
    /// No baseline applies.
    Ignore,
    /// The campaign fails if a kind of event is much rarer than in these counts.
    Compare(FactShares),
    /// If the campaign passes, its own counts are written to this file.
    Update(PathBuf),
}

impl BaselineArgs {
    /// Decides what the campaign does with the baseline file, which records how often runs report each kind of event:
    /// compare with it, update it, or ignore it. For a comparison, this reads the file. A shard ignores it, because its
    /// seeds may cover only some kinds of plans, so `corpus merge` compares them all.
    pub(super) fn open(&self, source: &PlanSource, shard: Shard) -> Result<Baseline, Refused> {
        let system = source.tested.system;
        let is_explicit = self.baseline.is_some();
        let path = self.baseline.as_deref().unwrap_or(Path::new(DEFAULT_BASELINE_FILE));
        let is_focused = !source.tested.focus().is_empty();
        if self.update_baseline {
            if !is_explicit && (system.needs_system_file || is_focused) {
                let subject = if system.needs_system_file { "a system file" } else { "a campaign with --focus" };
                return Err(Refused(format!("{subject} has no default baseline; name one with --baseline")));
            }
            OutputKind::Baseline.check_destination("--baseline", path)?;
            return Ok(Baseline::Update(path.to_owned()));
        }

        if is_explicit {
            let (system_name, shares) = read(path)?;
            if system_name != system.name {
                return Err(unusable(path, format!("it belongs to the system `{system_name}`")));
            }
            Ok(Baseline::Compare(shares))
        } else if source.is_random() && !is_focused && shard.count == 1 {
            Baseline::open_default(system)
        } else {
            Ok(Baseline::Ignore)
        }
    }
}

/// Returns the name of a baseline's system, and its counts.
fn read(path: &Path) -> Result<(String, FactShares), Refused> {
    let text = text_files::read(path).map_err(|error| unusable(path, error.to_string()))?;
    FactShares::parse(&text).map_err(|reason| unusable(path, reason))
}

fn unusable(path: &Path, reason: String) -> Refused {
    Refused(format!("cannot use the baseline {}: {reason}\nwrite it with --update-baseline", path.display()))
}

impl Baseline {
    /// Returns the baseline for a whole campaign of random plans: the default file, if it belongs to `system`.
    pub(in crate::cli) fn open_default(system: &AnySystem) -> Result<Self, Refused> {
        let path = Path::new(DEFAULT_BASELINE_FILE);
        if system.needs_system_file || !path.exists() {
            return Ok(Self::Ignore);
        }
        let (system_name, shares) = read(path)?;
        Ok(if system_name == system.name { Self::Compare(shares) } else { Self::Ignore })
    }

    /// Returns the name of each kind of fact (reported event) that vanished or became much rarer than in the baseline,
    /// with a message for the user. The list is empty unless the campaign compares with a baseline.
    pub(in crate::cli) fn rarer_facts(&self, totals: &Totals) -> Vec<(String, String)> {
        match self {
            Self::Compare(baseline) => passing_run_shares(totals).rarer_than(baseline),
            Self::Ignore | Self::Update(_) => Vec::new(),
        }
    }

    /// With `--update-baseline`, writes to the baseline file how many passing runs reported each kind of event,
    /// provided that the campaign passed. Returns a note for the user on whether the file was written, or `None`
    /// without that option. Fails if there were too few passing runs.
    pub(super) fn update(&self, system_name: &str, totals: &Totals, passed: bool) -> anyhow::Result<Option<String>> {
        let Self::Update(path) = self else { return Ok(None) };
        if !passed {
            return Ok(Some(format!("{} stays as it is, because the campaign has not passed", path.display())));
        }
        let runs = totals.count(Class::Pass);
        if runs < RUNS_MIN {
            let text = format!("a baseline needs {RUNS_MIN} passing runs, and the campaign has {runs}; add more seeds");
            return Err(Refused(text).into());
        }
        save::write_atomically(path, &passing_run_shares(totals).to_text(system_name))?;
        Ok(Some(format!("{} now has the facts of {runs} runs", path.display())))
    }
}

/// Extracts from a campaign's totals how many of its passing runs reported each kind of event.
fn passing_run_shares(totals: &Totals) -> FactShares {
    FactShares::from_evidence(&totals.evidence, totals.count(Class::Pass))
}
