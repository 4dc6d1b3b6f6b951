//! The source of a campaign's plans: the system's random plans, or plans from files.
//!
//! A seed always gives the same plan. The corpus keeps the name of the source, and resumes a
//! campaign only if the name is the same.

use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
};

use crate::{
    any::{AnyPlan, Planned, Systems},
    cli::{
        campaign::{self, coverage::gaps},
        corpus::{
            self,
            folder::{Identity, Search},
        },
        focus::Focus,
        input::{self, Refused},
        kept::Kept,
        known::Known,
        output::progress,
        tested::{Paths, Tested},
    },
    evidence::Row,
    result::RunResult,
    scenario::GenerateOptions,
    system::KnownEntry,
};

/// Makes the plan of a seed.
pub struct Source {
    pub tested: Tested,
    /// The plans from files. Empty for random plans.
    plans: Vec<AnyPlan>,
    /// The plans from files, each with what its recorded failure has needed.
    kept: Vec<Kept>,
    /// Defects that are switched on in every plan.
    defects: Vec<String>,
    /// The hash of the system file, its images, its programs and the directories of its releases. Empty without such a
    /// file.
    setup: String,
}

impl Source {
    /// Reads the system file and the plans. Without plans in `files`, they are random.
    pub fn new(
        systems: Systems,
        system_file: Option<&Path>,
        paths: &Paths,
        files: &[PathBuf],
        defects: &[String],
    ) -> Result<Self, Refused> {
        let plans: Vec<_> = files.iter().map(|file| input::any_plan_file(systems, file)).collect::<Result<_, _>>()?;
        let tested = match (system_file, plans.first()) {
            (None, Some(plan)) => Tested::of_system(plan.system),
            _ => Tested::of_file(systems, system_file)?,
        };
        if !plans.is_empty() && !paths.identity().is_empty() {
            return Err(Refused("a plan names its own programs; leave out `--path` and `--upgrade-path`".to_owned()));
        }
        let text = tested.setup().filter(|_| plans.is_empty()).map(|setup| tested.system.typed.identity(setup));
        let tested = tested.with_paths(paths)?;
        let setups = plans.iter().chain(tested.setup().filter(|_| plans.is_empty()));
        let programs: String = progress::during("listing the programs", || setups.map(AnyPlan::programs).collect());
        let text = text.map_or_else(String::new, |text| text + &paths.identity()) + &programs;
        let setup = if text.is_empty() { text } else { format!("{:016x}", corpus::hash(&text)) };
        if let Some((file, plan)) = files.iter().zip(&plans).find(|(_, plan)| !plan.system.is(tested.system)) {
            let file = file.display();
            let its = plan.system.name;
            let ours = tested.system.name;
            return Err(Refused(format!(
                "{file} tests the system `{its}`, not `{ours}`; give it a campaign of its own"
            )));
        }
        let kept = plans.iter().map(Kept::pinned).collect();
        Ok(Self { defects: input::defects_of(tested.system, defects)?, tested, plans, kept, setup })
    }

    /// Applies `--focus`.
    pub(in crate::cli) fn with_focus(self, focus: &Focus) -> Result<Self, Refused> {
        if !self.is_random() && !focus.words().is_empty() {
            return Err(Refused("`--plan` replaces the search; leave out `--focus`".to_owned()));
        }
        Ok(Self { tested: self.tested.with_focus(focus, &[])?, ..self })
    }

    /// Applies `--known`.
    pub(in crate::cli) fn with_known(self, systems: Systems, known: &Known) -> Result<Self, Refused> {
        Ok(Self { tested: self.tested.with_known(systems, known)?, ..self })
    }

    /// The options `--focus` as text, which is empty without any.
    fn focus(&self) -> String {
        self.tested.focus().iter().map(|word| format!(" --focus {word}")).collect()
    }

    /// The plan of a seed. Plans from files take turns.
    pub fn plan(&self, seed: u64) -> Planned {
        let mut plan = match self.plans.len() as u64 {
            0 => self.tested.planned(self.tested.system.swarm(), seed, &GenerateOptions::default())?,
            count => AnyPlan { seed, recorded: None, ..self.plans[(seed % count) as usize].clone() },
        };
        for defect in &self.defects {
            if !plan.defects.contains(defect) {
                plan.defects.push(defect.clone());
            }
        }
        Ok(plan)
    }

    /// The system file of random plans, as a plan without steps.
    pub fn setup(&self) -> Option<&AnyPlan> {
        self.tested.setup().filter(|_| self.is_random())
    }

    /// Adapts a plan of an earlier campaign to the build of this one. The error says why that is not possible.
    pub fn present(&self, plan: &AnyPlan) -> Result<Kept, String> {
        match self.setup() {
            Some(setup) => Kept::moved(plan, setup),
            None => Kept::renewed(plan, &Paths::default()).map_err(|refused| refused.0),
        }
    }

    /// The plans from files that record a failure, with their own seeds.
    pub fn plans_of_failures(&self) -> Vec<AnyPlan> {
        self.kept.iter().filter(|kept| kept.failure.is_some()).map(|kept| kept.plan.clone()).collect()
    }

    /// Makes the run of a seed unarmed if its plan is from a file, and it lacks what that plan's failure needed.
    pub fn weigh(&self, seed: u64, result: &mut RunResult) {
        if let Some(turn) = seed.checked_rem(self.kept.len() as u64) {
            let kept = &self.kept[turn as usize];
            kept.weigh(result);
            let row = kept.failure.as_ref().map(|_| Row::OfPlan(turn as usize, !result.verdict.class.is_void()));
            result.evidence.extend(row.map(|row| (row, 1)));
        }
    }

    /// Takes the names of the files that a run has used out of its outcome. [`Source::place`] finds them.
    pub fn take_used_files(&self, plan: &AnyPlan, result: &mut RunResult) -> Vec<String> {
        let names = result.evidence.take_used_files();
        // Each plan from a file may have a directory of its own.
        let place = |name: String| plan.system.backend.place_of_file(plan, &name).to_string_lossy().into_owned();
        if self.is_random() { names } else { names.into_iter().map(place).collect() }
    }

    /// Returns the path on this host of a file that a run has used.
    pub fn place(&self, name: &str) -> PathBuf {
        self.setup().map_or(name.into(), |setup| setup.system.backend.place_of_file(setup, name))
    }

    /// The facts about the system file that the corpus keeps.
    pub fn search(&self) -> Search {
        let of_file = |setup: &AnyPlan| Search {
            draws: format!("{:016x}", corpus::hash(&(setup.system.backend.draws(setup) + &self.focus()))),
            left_out: gaps::left_out_by_file(setup),
        };
        self.setup().map(of_file).unwrap_or_default()
    }

    /// Everything that determines the plans.
    pub fn identity(&self) -> Identity {
        let system = self.tested.system;
        let text: String = self.plans.iter().map(|plan| format!("{plan}\n")).collect();
        let source = match self.is_random() {
            true => system.swarm().to_owned() + &self.focus(),
            false => format!("{} plans {:016x}", self.plans.len(), corpus::hash(&text)),
        };
        let setups = self.plans.iter().chain(self.tested.setup().filter(|_| self.is_random()));
        let known: BTreeSet<&KnownEntry> =
            setups.flat_map(|plan| &plan.body.known_failures).chain(self.tested.known()).collect();
        Identity {
            tests: system.name.to_owned(),
            setup: self.setup.clone(),
            known: known.into_iter().cloned().collect(),
            build: campaign::build(),
            source,
            defects: self.defects.clone(),
        }
    }

    /// Whether the plans are random, so that a large campaign should reach everything.
    pub fn is_random(&self) -> bool {
        self.plans.is_empty()
    }
}
