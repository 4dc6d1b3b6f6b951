//! The `bench` command, which compares a library's speed on the simulated machine with the same work on the real file
//! system.

use anyhow::Context as _;
use harness::{
    Plan, RunOptions,
    cli::{meter, output},
    exit,
    verdict::Class,
};

use crate::{run, system::Tested, worker};

/// Arguments of `bench`.
#[derive(clap::Args)]
pub struct Args {
    /// Number of plans in each measurement
    #[arg(long, value_name = "N", default_value_t = 30, value_parser = clap::value_parser!(u64).range(1..))]
    plans: u64,
    /// Number of times that each measurement is repeated; the result is the median
    #[arg(long, value_name = "N", default_value_t = 3, value_parser = clap::value_parser!(u64).range(1..))]
    repeat: u64,
}

impl Args {
    /// Measures and prints the speeds.
    pub fn measure(&self) -> anyhow::Result<u8> {
        let plans = (0..self.plans).map(|seed| (Tested::EXT4.generate)(seed, &Default::default()));
        // A run that fails ends early.
        let plans: Vec<Plan<Tested>> = plans.filter(|plan| run_in_machine(plan).is_ok()).collect();
        anyhow::ensure!(!plans.is_empty(), "every run fails, so there is nothing to measure; `run ext4` shows why");
        let [simulated, real] =
            meter::medians(self.repeat, |_| anyhow::Ok([simulated_speed(&plans)?, real_speed(&plans)?]))?;
        output::print(&format!(
            "A cycle opens the store, reads it, commits some batches and ends by a power loss.\n\
             simulated machine  {:>6.0} cycles per CPU second\n\
             real file system   {:>6.0} cycles per CPU second, without power losses\n\
             {} of {} plans count; the runs of the others fail\n",
            simulated,
            real,
            plans.len(),
            self.plans
        ));
        Ok(exit::PASSED)
    }
}

/// Runs all plans in the simulated machine, and returns the cycles per CPU second.
fn simulated_speed(plans: &[Plan<Tested>]) -> anyhow::Result<f64> {
    let before = meter::cpu_seconds_of_children()?;
    let mut cycles = 0;
    for plan in plans {
        cycles += run_in_machine(plan).with_context(|| format!("seed {}", plan.seed))?;
    }
    Ok(cycles as f64 / (meter::cpu_seconds_of_children()? - before).max(0.01))
}

/// Runs a plan in the simulated machine.
fn run_in_machine(plan: &Plan<Tested>) -> anyhow::Result<usize> {
    let outcome = run::outside(plan, &RunOptions::default());
    anyhow::ensure!(
        outcome.verdict.class == Class::Pass,
        "a run that fails measures nothing: {}",
        outcome.verdict.detail
    );
    Ok(run::jobs(plan)?.len())
}

/// Does the same work in a temporary folder of the real file system, and returns the cycles per CPU second.
fn real_speed(plans: &[Plan<Tested>]) -> anyhow::Result<f64> {
    let folder = tempfile::tempdir().context("cannot create a temporary directory")?;
    let mut jobs = Vec::new();
    for plan in plans {
        std::fs::create_dir(folder.path().join(plan.seed.to_string()))?;
        jobs.extend(run::jobs(plan)?.into_iter().map(|job| (plan.seed.to_string(), job)));
    }
    let cpu_seconds = |jobs| {
        let before = meter::cpu_seconds_of_children()?;
        let finished = worker::run_native(folder.path(), jobs)?;
        anyhow::ensure!(finished.is_success, "the library fails on the real file system: {}", finished.errors);
        Ok(meter::cpu_seconds_of_children()? - before)
    };
    // Setting up the isolation is not part of the work.
    Ok(jobs.len() as f64 / (cpu_seconds(&jobs)? - cpu_seconds(&[])?).max(0.01))
}
