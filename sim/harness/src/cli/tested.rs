//! Determines which system a command tests, and generates that system's plans.
//!
//! A command's positional arguments can be scenario names or a system file. This module tells them apart, and applies
//! the options that affect plans: `--path`, `--upgrade-path`, `--focus` and `--known`.

use std::path::{Path, PathBuf};

use crate::{
    any::{AnyPlan, AnyPlanner, AnySystem, Generator, PlanningResult, Systems},
    campaign::aimed_plans::{self, RecordingRun},
    cli::{
        focus::{self, Focus},
        input,
        known::Known,
        seeds::Seeds,
    },
    error::Refused,
    questions::regression_plan::RegressionPlan,
    scenario::GenerateOptions,
    system::{KnownEntry, PlansFor, Setup},
    text::continued,
};

/// The directories with the releases to test.
#[derive(clap::Args, Clone, Default)]
pub struct Paths {
    /// Tests the release in this directory, by putting it first in every machine's `PATH`
    #[arg(long, value_name = "DIR")]
    path: Option<PathBuf>,
    /// Directory that contains the release to upgrade to
    #[arg(long, value_name = "DIR")]
    upgrade_path: Option<PathBuf>,
}

impl Paths {
    /// Prepares a saved plan to run with the current images, and with these directories.
    pub(crate) fn regression_plan(&self, plan: &AnyPlan) -> Result<RegressionPlan, Refused> {
        RegressionPlan::with_current_images(plan, self.path.as_deref(), self.upgrade_path.as_deref())
    }

    /// Returns these release directories, with any that the command line omits taken from the saved `plan`. Without
    /// that, moving the plan to the new system file `setup` would silently test another release. Nothing is taken from
    /// the plan if `setup` names release directories itself.
    pub(crate) fn with_defaults_from(&self, plan: &AnyPlan, setup: Option<&AnyPlan>) -> Self {
        let releases = |plan: &AnyPlan| plan.system.backend.release_directories(plan);
        let names_releases = setup.is_some_and(|setup| releases(setup) != [None, None]);
        let [path, upgrade_path] = if names_releases { [None, None] } else { releases(plan) };
        Self { path: self.path.clone().or(path), upgrade_path: self.upgrade_path.clone().or(upgrade_path) }
    }

    /// Returns `setup` with its releases replaced by those in these directories, if any are given.
    pub fn apply<T: Setup>(&self, setup: T) -> Result<T, Refused> {
        match (self.path.as_deref(), self.upgrade_path.as_deref()) {
            (None, None) => Ok(setup),
            (path, upgrade) => setup.with_paths(path, upgrade).map_err(Refused),
        }
    }

    /// Formats the directories as command-line options, each with a leading space, such as ` --path DIR`. Returns an
    /// empty string if there are none.
    pub(crate) fn as_arguments(&self) -> String {
        let mut text = String::new();
        for (flag, path) in [("--path", &self.path), ("--upgrade-path", &self.upgrade_path)] {
            if let Some(path) = path {
                text += &format!(" {flag} {}", path.display());
            }
        }
        text
    }
}

/// The system that a command tests, with its system file if there is one, and the options that shape its plans.
#[derive(Clone)]
pub struct TestedSystem {
    pub system: &'static AnySystem,
    /// The parsed system file, as a plan without steps.
    pub setup: Option<AnyPlan>,
    /// The scenarios that the system file adds to the system's built-in ones.
    file_scenarios: Vec<&'static str>,
    /// Generates the plans, if the system file or `--focus` provides a generator. Otherwise the scenario's own
    /// generator is used.
    planner: Option<AnyPlanner>,
    recording_run: RecordingRun,
    /// The words of `--focus`.
    focus: Vec<String>,
    /// The failures that `--known` tolerates. They are attached to every generated plan.
    known: Vec<KnownEntry>,
}

impl TestedSystem {
    /// Selects a system that has no system file, such as the built-in store.
    pub fn without_file(system: &'static AnySystem) -> Self {
        let (recording_run, file_scenarios, focus, known) = Default::default();
        let planner = aimed_plans::planner(system, RecordingRun::clone(&recording_run));
        Self { system, setup: None, file_scenarios, planner, recording_run, focus, known }
    }

    /// Selects the system of `setup`, a plan without steps that represents a parsed system file.
    pub(super) fn from_setup(setup: AnyPlan) -> Self {
        let planner = setup.system.backend.planner(&setup, PlansFor::Failures);
        // Leak the names, so that they are `'static` like those of the built-in scenarios. A command reads few files.
        let file_scenarios = setup.system.typed.scenarios(&setup).into_iter().map(|name| &*name.leak()).collect();
        let (recording_run, focus, known) = Default::default();
        Self { system: setup.system, setup: Some(setup), file_scenarios, planner, recording_run, focus, known }
    }

    /// Reads the values of `--known`, so that generated plans tolerate those failures. Call it after
    /// [`Self::with_paths`], which resets them.
    pub(super) fn with_known(self, systems: Systems, known: &Known) -> Result<Self, Refused> {
        Ok(Self { known: known.entries(systems, self.system)?, ..self })
    }

    /// Returns the failures that `--known` tolerates.
    pub(super) fn known(&self) -> &[KnownEntry] {
        &self.known
    }

    /// Switches to a plan generator that concentrates on the `--focus` words, if there are any. `scenarios` are those
    /// on the command line. Call it after [`Self::with_paths`], which resets the generator.
    pub(super) fn with_focus(self, focus: &Focus, scenarios: &[&str]) -> Result<Self, Refused> {
        let focus = focus.words();
        if focus.is_empty() {
            return Ok(self);
        }
        if !self.system.needs_system_file && self.setup.is_none() {
            let planner = focus::step_filtering_planner(self.clone(), &focus, scenarios)?;
            return Ok(Self { planner: Some(planner), focus, ..self });
        }
        let planner = self.setup().and_then(|setup| self.system.backend.focused_planner(setup, &focus));
        let refused = || Refused("`--focus` needs a system file with servers and faults; name one".to_owned());
        Ok(Self { planner: Some(planner.ok_or_else(refused)?), focus, ..self })
    }

    /// Returns the sorted words of `--focus`.
    pub(super) fn focus(&self) -> &[String] {
        &self.focus
    }

    /// Switches to the plan generator for `compare`, whose plans have the same steps for both builds or system files,
    /// so that their costs can be compared.
    pub(crate) fn for_costs(self) -> Self {
        Self { planner: self.setup().and_then(|setup| self.system.backend.planner(setup, PlansFor::Costs)), ..self }
    }

    /// Applies `--path` and `--upgrade-path`, so that plans test the releases in these directories.
    pub fn with_paths(self, paths: &Paths) -> Result<Self, Refused> {
        if paths.path.is_none() && paths.upgrade_path.is_none() {
            return Ok(self);
        }
        let needs_file = || Refused("`--path` and `--upgrade-path` need a system file; name one".to_owned());
        let setup = self.setup.ok_or_else(needs_file)?;
        let setup = self.system.typed.with_paths(&setup, paths.path.as_deref(), paths.upgrade_path.as_deref());
        Ok(Self::from_setup(setup.map_err(Refused)?))
    }

    /// Reads a system file. Returns `None` if no system recognises `name` as a system file.
    pub fn read(systems: Systems, name: &Path) -> Result<Option<Self>, Refused> {
        let setup = systems.iter().find_map(|system| system.backend.read_system_file(system, name)).transpose()?;
        Ok(setup.map(Self::from_setup))
    }

    /// Selects the system that a system file describes. Without a file, selects the program's first system, and fails
    /// if that system needs a file.
    pub fn from_file(systems: Systems, file: Option<&Path>) -> Result<Self, Refused> {
        match file {
            Some(file) => {
                Self::read(systems, file)?.ok_or_else(|| Refused(format!("{} is not a system file", file.display())))
            }
            None if systems.first().needs_system_file => Err(Refused(format!(
                "name a system file, such as `{0} run redis.toml`; `{0} list steps` shows the faults\n{1}",
                systems.first().command,
                super::help::NO_SCENARIOS
            ))),
            None => Ok(Self::without_file(systems.first())),
        }
    }

    /// Splits a command's positional arguments into at most one system file and scenario names. Returns the selected
    /// system with `paths` applied, and the validated scenarios. An argument that names a scenario is never read as a
    /// file.
    pub fn from_arguments(
        systems: Systems,
        names: &[String],
        paths: &Paths,
    ) -> Result<(Self, Vec<&'static str>), Refused> {
        let is_built_in =
            |name: &str| systems.iter().flat_map(|system| &system.scenarios).any(|(scenario, _)| *scenario == name);
        let mut tested = None::<Self>;
        let mut scenario_names = Vec::new();
        for name in names {
            let is_from_file = tested.as_ref().is_some_and(|tested| tested.file_scenarios.contains(&name.as_str()));
            let system_file =
                if is_from_file || is_built_in(name) { None } else { Self::read(systems, Path::new(name))? };
            match system_file {
                Some(_) if tested.is_some() => {
                    return Err(Refused(format!("{name} is a second system file; name one for each command")));
                }
                Some(system_file) => tested = Some(system_file),
                None => scenario_names.push(name),
            }
        }

        let tested = match tested {
            Some(tested) => tested,
            None => Self::from_file(systems, None)?,
        };
        let tested = tested.with_paths(paths)?;
        let scenarios = scenario_names.into_iter().map(|name| tested.scenario(name)).collect::<Result<_, _>>()?;
        Ok((tested, scenarios))
    }

    /// Looks up a scenario by name, among those of the system file and the built-in ones. The error lists the valid
    /// names.
    pub fn scenario(&self, name: &str) -> Result<&'static str, Refused> {
        let known = || self.file_scenarios.iter().copied().chain(self.system.scenarios.iter().map(|(name, _)| *name));
        known().find(|known| *known == name).ok_or_else(|| input::unknown_name("scenario", name, known()))
    }

    /// Returns the scenarios that run if the user names none: those of the system file, and the system's defaults.
    pub fn catalog(&self) -> Vec<&'static str> {
        self.file_scenarios.iter().copied().chain(self.system.default_scenarios()).collect()
    }

    /// Returns the parsed system file as a plan without steps, if there is one.
    pub fn setup(&self) -> Option<&AnyPlan> {
        self.setup.as_ref()
    }

    /// Generates the plan for a scenario and seed. That may need a recording run, which observes the system so that
    /// faults can be aimed. If that run fails, the error holds its plan.
    pub fn try_plan(&self, scenario: &str, seed: u64, options: &GenerateOptions) -> PlanningResult {
        let plan = match &self.planner {
            Some(plan) => plan(scenario, seed, options)?,
            None => self.system.typed.generate(self.system, (scenario, self.setup(), seed), options),
        };
        Ok(plan.with_known_failures(&self.known))
    }

    /// Returns the generator behind [`Self::try_plan`], if a worker can use it.
    pub(super) fn generator(&self, options: &GenerateOptions) -> Option<Generator> {
        if self.setup.is_some() || !self.focus.is_empty() {
            return None;
        }
        let recording = match self.system.is_declared.then(|| self.recording_run.result(self.system)) {
            Some(Ok(recorded)) if !recorded.has_failed => Some(recorded.recording.clone()),
            Some(_) => return None,
            None => None,
        };
        Some(Generator { recording, defects: options.defects.clone(), ..Generator::default() })
    }

    /// Generates the plan for a scenario and seed. If a recording run that it needs fails, the error makes the command
    /// exit with status 3.
    pub fn plan(&self, scenario: &str, seed: u64, options: &GenerateOptions) -> anyhow::Result<AnyPlan> {
        self.try_plan(scenario, seed, options).map_err(|unplanned| {
            let why = continued(&unplanned.why, "  ");
            anyhow::anyhow!("cannot make the plan of {scenario} seed {seed}, because a recording run failed: {why}")
        })
    }

    /// Generates a plan for each combination of scenario and seed. If `scenarios` is empty, uses the default scenarios.
    pub fn plans(&self, scenarios: Vec<&str>, seeds: Seeds, options: &GenerateOptions) -> anyhow::Result<Vec<AnyPlan>> {
        let scenarios = if scenarios.is_empty() { self.catalog() } else { scenarios };
        scenarios.iter().flat_map(|name| seeds.iter().map(|seed| self.plan(name, seed, options))).collect()
    }
}
