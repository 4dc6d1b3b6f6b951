//! Provides a campaign's plans: either the system's random plans, or the files given to `--plan`.
//!
//! A seed always gives the same plan. The source also computes the [`Identity`] that the corpus stores, and a campaign
//! is resumed only if that is unchanged.

use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
};

use crate::{
    any::{AnyPlan, Generator, PlanningResult, Systems},
    campaign::{
        corpus::{
            self,
            header::{Identity, Search},
        },
        coverage::gaps,
    },
    cli::{
        focus::Focus,
        input,
        known::Known,
        output::progress,
        tested::{Paths, TestedSystem},
    },
    error::Refused,
    evidence::Row,
    outcome::Outcome,
    questions::regression_plan::RegressionPlan,
    scenario::GenerateOptions,
    system::KnownEntry,
    version,
};

/// Maps each seed of a campaign to its plan, which is either generated at random or taken from a `--plan` file.
pub struct PlanSource {
    /// The system under test, with its system file if it has one.
    pub tested: TestedSystem,
    /// The plans given to `--plan`. Empty if the campaign generates random plans.
    plans: Vec<AnyPlan>,
    /// For each of `plans`, its recorded failure and the conditions under which a later pass counts.
    regressions: Vec<RegressionPlan>,
    /// The historic bugs that `--defect` enables in every plan.
    defects: Vec<String>,
    /// A hash of the system file, its images and programs, and the `--path` and `--upgrade-path` options. Empty for
    /// systems that have none of these.
    setup_hash: String,
}

impl PlanSource {
    /// Reads the system file and the `--plan` files, and checks that they fit together. If `plan_files` is empty, the
    /// source generates random plans.
    pub fn new(
        systems: Systems,
        system_file: Option<&Path>,
        paths: &Paths,
        plan_files: &[PathBuf],
        defects: &[String],
    ) -> Result<Self, Refused> {
        let plans: Vec<AnyPlan> =
            plan_files.iter().map(|file| input::runnable_plan_file(systems, file)).collect::<Result<_, _>>()?;
        let tested = match (system_file, plans.first()) {
            (None, Some(plan)) => TestedSystem::without_file(plan.system),
            _ => TestedSystem::from_file(systems, system_file)?,
        };
        let is_random = plans.is_empty();
        if !is_random && !paths.as_arguments().is_empty() {
            return Err(Refused("a plan names its own programs; leave out `--path` and `--upgrade-path`".to_owned()));
        }

        // The hash covers the system file as written, then the path options, and then the programs that these select.
        let mut setup_text = match tested.setup() {
            Some(setup) if is_random => tested.system.typed.identity(setup) + &paths.as_arguments(),
            _ => String::new(),
        };
        let tested = tested.with_paths(paths)?;
        let random_plans_setup = if is_random { tested.setup() } else { None };
        let setups = plans.iter().chain(random_plans_setup);
        let programs: String =
            progress::during("listing the programs", || setups.map(AnyPlan::expected_file_hashes).collect());
        setup_text.push_str(&programs);
        let setup_hash =
            if setup_text.is_empty() { String::new() } else { format!("{:016x}", corpus::stable_hash(&setup_text)) };

        if let Some((file, plan)) = plan_files.iter().zip(&plans).find(|(_, plan)| !plan.system.is(tested.system)) {
            let file = file.display();
            let actual = plan.system.name;
            let expected = tested.system.name;
            return Err(Refused(format!(
                "{file} tests the system `{actual}`, not `{expected}`; give it a campaign of its own"
            )));
        }

        let regressions = plans.iter().map(RegressionPlan::pinned).collect();
        let defects = input::validate_defects(tested.system, defects)?;
        Ok(Self { tested, plans, regressions, defects, setup_hash })
    }

    /// Applies `--focus`, which steers the random plans. Fails if the plans come from files.
    pub(in crate::cli) fn with_focus(self, focus: &Focus) -> Result<Self, Refused> {
        if !self.is_random() && !focus.words().is_empty() {
            return Err(Refused("`--plan` replaces the search; leave out `--focus`".to_owned()));
        }
        Ok(Self { tested: self.tested.with_focus(focus, &[])?, ..self })
    }

    /// Applies `--known`, which lists the failures that the campaign tolerates.
    pub(in crate::cli) fn with_known(self, systems: Systems, known: &Known) -> Result<Self, Refused> {
        Ok(Self { tested: self.tested.with_known(systems, known)?, ..self })
    }

    /// Whether the plans are generated at random, rather than read from `--plan` files.
    pub fn is_random(&self) -> bool {
        self.plans.is_empty()
    }

    /// Returns the plan for a seed, with the campaign's defects enabled. With `--plan`, successive seeds cycle through
    /// the files. The error holds a failed recording run, which the generator needed to find the points at which to
    /// inject faults.
    pub fn plan(&self, seed: u64) -> PlanningResult {
        let plan = match self.plan_file_index(seed) {
            None => self.tested.try_plan(self.tested.system.swarm(), seed, &GenerateOptions::default())?,
            Some(index) => AnyPlan { seed, recorded: None, ..self.plans[index].clone() },
        };
        Ok(plan.with_defects(&self.defects))
    }

    /// Returns the generator of all plans, if a worker can use it.
    pub fn generator(&self) -> Option<Generator> {
        let generator = if self.is_random() {
            self.tested.generator(&GenerateOptions::default())?
        } else {
            Generator { plans: self.plans.iter().map(AnyPlan::to_string).collect(), ..Generator::default() }
        };
        Some(Generator { added_defects: self.defects.clone(), ..generator })
    }

    /// Returns the index of the `--plan` file that runs with this seed, or `None` if the plans are random.
    fn plan_file_index(&self, seed: u64) -> Option<usize> {
        seed.checked_rem(self.plans.len() as u64).map(|index| index as usize)
    }

    /// Returns the system file from which random plans are generated, in the form of a plan without steps. Returns
    /// `None` if there is no system file, or if the plans come from `--plan`.
    pub fn setup(&self) -> Option<&AnyPlan> {
        if self.is_random() { self.tested.setup() } else { None }
    }

    /// Adapts a plan that an earlier campaign saved, so that it tests this campaign's system file and programs. The
    /// error says why that is not possible.
    pub fn adapt_saved_plan(&self, plan: &AnyPlan) -> Result<RegressionPlan, String> {
        match self.setup() {
            Some(setup) => RegressionPlan::with_system_file(plan, setup),
            None => RegressionPlan::with_current_images(plan, None, None).map_err(|Refused(reason)| reason),
        }
    }

    /// Returns the `--plan` files that record a violation, with their original seeds.
    pub fn plans_with_recorded_failure(&self) -> Vec<&AnyPlan> {
        let with_failure = self.regressions.iter().filter(|regression| regression.has_recorded_failure());
        with_failure.map(|regression| &regression.plan).collect()
    }

    /// Decides whether the run of a `--plan` file says anything about the failure that the file records. A pass that
    /// missed the conditions of that failure becomes `unarmed` (proves nothing). The decision is also counted in
    /// `result`, so that the campaign can tell whether each file was tested. Does nothing for random plans.
    pub fn validate_pass(&self, seed: u64, result: &mut Outcome) {
        let Some(index) = self.plan_file_index(seed) else { return };
        let regression = &self.regressions[index];
        regression.validate_pass(result);
        if regression.failure.is_some() {
            let is_conclusive = !result.verdict.class.is_void();
            result.evidence.extend([(Row::OfPlan(index, is_conclusive), 1)]);
        }
    }

    /// Removes the names of the host files that a run used from `result`, and returns them in the form that
    /// [`PlanSource::locate_file`] expects. The corpus records these files, to notice when one changes.
    pub fn take_used_files(&self, plan: &AnyPlan, result: &mut Outcome) -> Vec<String> {
        let names = result.evidence.take_used_files();
        if self.is_random() {
            return names;
        }
        // Each `--plan` file may resolve names against a different directory, so resolve them now.
        let resolve = |name: String| plan.system.backend.host_path(plan, &name).to_string_lossy().into_owned();
        names.into_iter().map(resolve).collect()
    }

    /// Maps the name under which the corpus records a file that a run used to that file's path on this host.
    pub fn locate_file(&self, name: &str) -> PathBuf {
        match self.setup() {
            Some(setup) => setup.system.backend.host_path(setup, name),
            None => name.into(),
        }
    }

    /// Describes the system file's random plans for the corpus: a hash of what determines them, and the steps, knobs
    /// and faults that they omit. The result is empty without a system file, or with `--plan`.
    pub fn describe_search(&self) -> Search {
        let Some(setup) = self.setup() else { return Search::default() };
        let generator_inputs = setup.system.backend.plan_generation_inputs(setup) + &self.focus_options();
        Search {
            generator_hash: format!("{:016x}", corpus::stable_hash(&generator_inputs)),
            left_out: gaps::left_out_by_file(setup),
        }
    }

    /// Collects everything that determines the result of a seed: the build, the system file and the source of the
    /// plans. The campaign in a corpus can be resumed only if it has the same identity.
    pub fn identity(&self) -> Identity {
        let system = self.tested.system;
        let source = if self.is_random() {
            system.swarm().to_owned() + &self.focus_options()
        } else {
            let text: String = self.plans.iter().map(|plan| format!("{plan}\n")).collect();
            format!("{} plans {:016x}", self.plans.len(), corpus::stable_hash(&text))
        };
        let setups = self.plans.iter().chain(self.setup());
        let known: BTreeSet<&KnownEntry> =
            setups.flat_map(|plan| &plan.body.known_failures).chain(self.tested.known()).collect();
        Identity {
            system_name: system.name.to_owned(),
            setup_hash: self.setup_hash.clone(),
            known: known.into_iter().cloned().collect(),
            build: version::build_id(),
            source,
            defects: self.defects.clone(),
        }
    }

    /// Returns the `--focus` options as they would appear on a command line, each with a leading space.
    fn focus_options(&self) -> String {
        self.tested.focus().iter().map(|word| format!(" --focus {word}")).collect()
    }
}
