//! The options `--system`, `--path` and `--upgrade-path`, with which `replay` and `confirm` run a saved plan against
//! the current build.
//!
//! A saved plan contains its system file, and names its exact images and release directories, so that it replays
//! exactly. Testing a fix requires the current ones instead.

use std::path::PathBuf;

use crate::{
    any::{AnyPlan, Systems},
    cli::{
        output::hint,
        tested::{Paths, TestedSystem},
    },
    error::Refused,
    questions::{regression_plan::RegressionPlan, regression_test::RegressionTest},
};

/// The arguments that name the present build.
#[derive(clap::Args)]
pub struct CurrentBuildArgs {
    /// Uses this system file or compose file instead of the one in the plan, but keeps the plan's releases
    #[arg(long, value_name = "FILE")]
    system: Option<PathBuf>,
    #[command(flatten)]
    paths: Paths,
}

impl CurrentBuildArgs {
    /// Whether the user gave `--system`, `--path` or `--upgrade-path`.
    pub fn is_any_given(&self) -> bool {
        self.system.is_some() || !self.paths.as_arguments().is_empty()
    }

    /// Reminds the user that saved plans run with their embedded copy of the system file, so edits to the original are
    /// ignored. A plan does not know the original's path. Prints nothing with `--system`, or if the plans have no
    /// system file.
    pub fn hint_at_saved_settings(&self, plans: &[RegressionPlan]) {
        if self.system.is_none() && plans.iter().any(|regression| regression.plan.system.needs_system_file) {
            hint("using the system file that is saved in the plan; to use your current one, add --system FILE");
        }
    }

    /// Adapts a saved plan to the current build: to the system file from `--system` if there is one, or else to the
    /// current images. In both cases, `--path` and `--upgrade-path` replace the plan's release directories.
    pub fn apply_to(&self, systems: Systems, plan: &AnyPlan) -> Result<RegressionPlan, Refused> {
        let Some(file) = &self.system else { return self.paths.regression_plan(plan) };
        let tested = TestedSystem::from_file(systems, Some(file))?;
        let paths = self.paths.with_defaults_from(plan, tested.setup());
        let tested = tested.with_paths(&paths)?;
        let setup = tested.setup().expect("a system file has a setup");
        let (setup, kept_timing) = if setup.system.is(plan.system) {
            plan.system.backend.with_timing_of(setup, plan)
        } else {
            (setup.clone(), Vec::new())
        };
        let mut moved = RegressionPlan::with_system_file(plan, &setup)
            .map_err(|why| Refused(format!("--system: the plan does not suit {}: {why}", file.display())))?;
        moved.differences.extend(kept_timing);
        Ok(moved)
    }

    /// Returns a saved plan's regression test for the current build. `applied` is the result of [`Self::apply_to`].
    pub fn test_for(
        &self,
        systems: Systems,
        plan: &AnyPlan,
        applied: &RegressionPlan,
    ) -> Result<RegressionTest, Refused> {
        let regression =
            if plan.measured.is_some() { self.apply_to(systems, &plan.regression_test())? } else { applied.clone() };
        Ok(RegressionTest::new(plan, regression))
    }
}
