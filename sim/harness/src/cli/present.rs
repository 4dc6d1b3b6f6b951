//! The present build of a kept plan.
//!
//! A plan pins its system file, its images and the directories of its releases, so that it repeats. A test of a fix
//! needs the present ones instead.

use std::path::PathBuf;

use crate::{
    any::{AnyPlan, Systems},
    cli::{
        input::Refused,
        kept::Kept,
        output::hint,
        tested::{Paths, Tested},
    },
};

/// The arguments that name the present build.
#[derive(clap::Args)]
pub struct Present {
    /// Uses this system file or compose file instead of the one in the plan, but keeps the plan's releases
    #[arg(long, value_name = "FILE")]
    system: Option<PathBuf>,
    #[command(flatten)]
    paths: Paths,
}

impl Present {
    /// Whether the user has named a part of the present build, with `--system`, `--path` or `--upgrade-path`.
    pub fn is_named(&self) -> bool {
        self.system.is_some() || !self.paths.identity().is_empty()
    }

    /// Prints a hint that the plans run with their own copy of the system file, unless `--system` names a file. Plans
    /// do not know the path of the file, so its changes would otherwise go unnoticed.
    pub fn give_hint(&self, plans: &[Kept]) {
        if self.system.is_none() && plans.iter().any(|kept| kept.plan.system.needs_file) {
            hint("using the settings and image tags saved in the plan; to use your current ones, add --system FILE");
        }
    }

    /// A plan with the present build.
    pub fn of(&self, systems: Systems, plan: &AnyPlan) -> Result<Kept, Refused> {
        let Some(file) = &self.system else { return Kept::renewed(plan, &self.paths) };
        let tested = Tested::of_file(systems, Some(file))?;
        let paths = self.paths.or_those_of(plan, tested.setup());
        let tested = tested.with_paths(&paths)?;
        let moved = Kept::moved(plan, tested.setup().expect("a system file has a setup"));
        moved.map_err(|why| Refused(format!("--system: the plan does not suit {}: {why}", file.display())))
    }
}
