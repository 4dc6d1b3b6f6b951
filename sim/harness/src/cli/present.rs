//! The present build of a kept plan.
//!
//! A plan pins its system file, its images and the folders of its releases, so that it repeats. A test of a fix needs
//! the opposite.

use std::path::PathBuf;

use crate::{
    any::{AnyPlan, Systems},
    cli::{
        input::Refused,
        output::hint,
        tested::{Paths, Tested},
    },
};

/// The arguments that name the present build.
#[derive(clap::Args)]
pub struct Present {
    /// Takes this system file or compose file in place of the one in the plan
    #[arg(long, value_name = "FILE")]
    system: Option<PathBuf>,
    #[command(flatten)]
    paths: Paths,
}

impl Present {
    /// Whether the user has named a part of it.
    pub fn is_named(&self) -> bool {
        self.system.is_some() || !self.paths.identity().is_empty()
    }

    /// Says that the plans' own system file runs. Plans do not know its path, so its changes would go unnoticed.
    pub fn give_hint(&self, plans: &[AnyPlan]) {
        if self.system.is_none() && plans.iter().any(|plan| plan.system.needs_file) {
            hint("the settings and image tags are those in the plan; if your file has others, add --system FILE");
        }
    }

    /// The steps of a plan with the present build, and without a recorded outcome.
    pub fn of(&self, systems: Systems, plan: &AnyPlan) -> Result<AnyPlan, Refused> {
        let plan = AnyPlan { recorded: None, ..plan.clone() };
        let Some(file) = &self.system else { return self.paths.renew(&plan) };
        let tested = Tested::of_file(systems, Some(file))?;
        let paths = self.paths.or_those_of(&plan, tested.setup());
        let tested = tested.with_paths(&paths)?;
        let setup = tested.setup().filter(|setup| setup.system.is(plan.system));
        let refused = |why: &str| Refused(format!("--system: the plan does not suit {}: {why}", file.display()));
        with_setup(&plan, setup.ok_or_else(|| refused("it tests another kind of system"))?).map_err(|why| refused(&why))
    }
}

/// The steps of a plan with the setup of a system file, unless they name something that it lacks.
pub fn with_setup(plan: &AnyPlan, setup: &AnyPlan) -> Result<AnyPlan, String> {
    let (system, typed) = (plan.system, plan.system.typed);
    typed.parse(system, &typed.with_setup(plan, setup).to_string()).map_err(|error| error.problem.to_string())
}
