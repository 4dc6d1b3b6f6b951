//! Finds the build from before a fix, and measures a plan's regression test on it.

use std::{path::Path, time::Instant};

use crate::{
    any::AnyPlan,
    campaign::save,
    cli::output,
    error::Refused,
    experiment::Experiment,
    plan::measured::MeasuredTest,
    pool::{Pool, interrupt},
    questions::{
        regression_plan::RegressionPlan,
        regression_test::{SEEDS_GRANTED, measure},
    },
};

/// The build from before the fix.
pub struct OldBuild {
    /// The failing plan, with this build's system file, images and release directories.
    pub plan: AnyPlan,
    pool: Pool,
}

/// Determines the build from before the fix: the directory or executable that `--old` names, or else the system file,
/// images and releases that the saved plan names. Returns `None` if there is no `--old`, and these are the same as in
/// the new build.
pub fn old_build(
    plan: &AnyPlan,
    new: &AnyPlan,
    pool: Pool,
    old_path: Option<&Path>,
) -> Result<Option<OldBuild>, Refused> {
    let plan = AnyPlan { recorded: None, ..plan.clone() };
    let build = |plan: AnyPlan, pool: Pool| Some(OldBuild { pool: pool.with_directory_listing(&plan), plan });
    let Some(path) = old_path else {
        return Ok(if plan.to_string() == new.to_string() { None } else { build(plan, pool) });
    };

    // A plan with a system file moves to another directory. Any other plan runs in another executable.
    let refused = |why: &str| Refused(format!("--old: {} {why}", path.display()));
    let path = path.canonicalize().map_err(|error| refused(&format!("cannot be read: {error}")))?;
    match plan.system.typed.in_directory(&plan, &path) {
        Some(moved) if path.is_dir() => Ok(build(moved, pool)),
        Some(_) => Err(refused("is not a directory; name a copy of the directory of the system file")),
        None if path.is_dir() => Err(refused("is a directory; name an earlier build of this program")),
        None => Ok(build(plan, Pool { other_executable: Some(Box::leak(path.into_boxed_path())), ..pool })),
    }
}

impl OldBuild {
    /// Returns a pool that leaves 55% of the remaining time to the new build, which needs at least as many runs.
    pub fn limited_pool(&self) -> Pool {
        let deadline = self.pool.deadline.map(|end| end - end.saturating_duration_since(Instant::now()) * 11 / 20);
        Pool { deadline, confirm_failures: false, ..self.pool }
    }

    /// Chooses and measures a regression test. Returns `None` if the `saved` plan does not fail on this build.
    pub fn measure(&self, saved: &AnyPlan, runs: Option<usize>) -> anyhow::Result<Option<MeasuredTest>> {
        let pool = self.limited_pool();
        let own = RegressionPlan { plan: self.plan.clone(), ..RegressionPlan::pinned(saved) };
        // The second run of a failure collects its story, which names the suspected steps.
        let rerun = Experiment::for_report(&Pool { confirm_failures: true, ..pool }).one(own.with_seed(saved.seed))?;
        let failure = rerun.map(|rerun| rerun.done.result).filter(|result| own.is_reproduced_by(&result.verdict));
        let Some(failure) = failure else { return Ok(None) };
        let measured =
            measure::measure(pool, &self.plan, &failure, Vec::new(), runs.unwrap_or(SEEDS_GRANTED as usize))?;
        Ok(measured.map(|measured| measured.test).filter(|_| !interrupt::happened()))
    }
}

/// Adds a measured test to the `file` of the `saved` plan.
pub fn record_test(saved: &AnyPlan, test: &MeasuredTest, file: &Path) -> anyhow::Result<()> {
    let mut text = text_files::read(file)?;
    saved.write_test(test, &mut text);
    output::hint(&if saved.system.typed.parse(saved.system, &text).is_err() {
        "the failure rate was not saved; delete the outdated `[recorded.test]` from the plan".to_owned()
    } else if let Err(error) = save::write_atomically(file, &text) {
        format!("the failure rate was not saved: {error:#}")
    } else {
        format!("added the failure rate to {}", file.display())
    });
    Ok(())
}
