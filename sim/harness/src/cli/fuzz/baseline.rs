//! Compares the facts of a campaign with a baseline file, or writes that file.

use std::path::{Path, PathBuf};

use anyhow::Context as _;

use super::{shard::Shard, source::Source};
use crate::{
    cli::{campaign::coverage::Totals, input::Refused},
    fact_shares::{FactShares, RUNS_MIN},
    verdict::Class,
};

/// The baseline of a system in Rust, in the present directory.
const DEFAULT: &str = "facts-baseline.toml";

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

/// The use that a campaign makes of its baseline.
pub(super) enum Baseline {
    Ignore,
    Compare(FactShares),
    Update(PathBuf),
}

impl BaselineArgs {
    /// Reads the baseline before the first run. A shard has none, because its seeds may take only some kinds of plans.
    pub(super) fn open(&self, source: &Source, shard: Shard) -> Result<Baseline, Refused> {
        let system = source.tested.system;
        let path = self.baseline.as_deref().unwrap_or(Path::new(DEFAULT));
        let is_focused = !source.tested.focus().is_empty();
        if self.update_baseline {
            let what = if system.needs_file { "a system file" } else { "a campaign with --focus" };
            return match self.baseline.is_none() && (system.needs_file || is_focused) {
                true => Err(Refused(format!("{what} has no default baseline; name one with --baseline"))),
                false => Ok(Baseline::Update(path.to_owned())),
            };
        }
        let has_default = path.exists() && source.is_random() && !is_focused && shard.count == 1 && !system.needs_file;
        if self.baseline.is_none() && !has_default {
            return Ok(Baseline::Ignore);
        }
        let refused = |why: String| {
            Refused(format!("cannot use the baseline {}: {why}\nwrite it with --update-baseline", path.display()))
        };
        let text = std::fs::read_to_string(path).map_err(|error| refused(error.to_string()))?;
        match FactShares::parse(text.trim_start_matches('\u{feff}')).map_err(refused)? {
            (tests, shares) if tests == system.name => Ok(Baseline::Compare(shares)),
            (tests, _) if self.baseline.is_some() => Err(refused(format!("it belongs to the system `{tests}`"))),
            _ => Ok(Baseline::Ignore),
        }
    }
}

impl Baseline {
    /// Returns each kind of fact that has vanished or become far rarer, with a sentence about it.
    pub(super) fn rarer(&self, totals: &Totals) -> Vec<(String, String)> {
        match self {
            Self::Compare(baseline) => shares(totals).rarer_than(baseline),
            Self::Ignore | Self::Update(_) => Vec::new(),
        }
    }

    /// Writes the baseline if that was asked for. Returns a sentence about it.
    pub(super) fn update(&self, system: &str, totals: &Totals, has_passed: bool) -> anyhow::Result<Option<String>> {
        let (Self::Update(path), runs) = (self, totals.count(Class::Pass)) else { return Ok(None) };
        if !has_passed {
            return Ok(Some(format!("{} stays as it is, because the campaign has not passed", path.display())));
        }
        if runs < RUNS_MIN {
            let text = format!("a baseline needs {RUNS_MIN} passing runs, and the campaign has {runs}; add more seeds");
            return Err(Refused(text).into());
        }
        std::fs::write(path, shares(totals).to_text(system))
            .with_context(|| format!("cannot write {}", path.display()))?;
        Ok(Some(format!("{} now has the facts of {runs} runs", path.display())))
    }
}

fn shares(totals: &Totals) -> FactShares {
    FactShares::of(&totals.evidence, totals.count(Class::Pass))
}
