//! The subject of a command: a system, and its system file if the command names one.

use std::path::{Path, PathBuf};

use crate::{
    any::{AnyPlan, AnyPlanner, AnySystem, Planned, Systems},
    cli::{
        focus::{self, Focus},
        input::{self, Refused},
        known::Known,
        output::text::continued,
        seeds::Seeds,
    },
    scenario::GenerateOptions,
    system::{KnownEntry, PlansFor, Setup},
};

/// The directories with the releases to test.
#[derive(clap::Args, Clone, Default)]
#[non_exhaustive]
pub struct Paths {
    /// Tests the release in this directory, by putting it first in every machine's `PATH`
    #[arg(long, value_name = "DIR")]
    path: Option<PathBuf>,
    /// Directory that contains the release to upgrade to
    #[arg(long, value_name = "DIR")]
    upgrade_path: Option<PathBuf>,
}

impl Paths {
    /// A plan with the present images, and with these directories.
    pub(crate) fn renew(&self, plan: &AnyPlan) -> Result<AnyPlan, Refused> {
        plan.system.typed.renewed(plan, self.path.as_deref(), self.upgrade_path.as_deref()).map_err(Refused)
    }

    /// Completes these directories with those of a plan, unless the system file `setup` names its own. Without them,
    /// the plan would test another release.
    pub(crate) fn or_those_of(&self, plan: &AnyPlan, setup: Option<&AnyPlan>) -> Self {
        let releases = |plan: &AnyPlan| plan.system.backend.releases(plan);
        let has_own = setup.is_some_and(|setup| releases(setup) != [None, None]);
        let [path, upgrade_path] = if has_own { [None, None] } else { releases(plan) };
        Self { path: self.path.clone().or(path), upgrade_path: self.upgrade_path.clone().or(upgrade_path) }
    }

    /// A setup with the releases of these directories.
    pub fn apply<T: Setup>(&self, setup: T) -> Result<T, Refused> {
        match (self.path.as_deref(), self.upgrade_path.as_deref()) {
            (None, None) => Ok(setup),
            (path, upgrade) => setup.with_paths(path, upgrade).map_err(Refused),
        }
    }

    /// The directories as text, which is empty without any.
    pub(crate) fn identity(&self) -> String {
        let folder = |(flag, path): (&str, &Option<PathBuf>)| Some(format!(" {flag} {}", path.as_ref()?.display()));
        [("--path", &self.path), ("--upgrade-path", &self.upgrade_path)].into_iter().filter_map(folder).collect()
    }
}

/// A system, with the system file that a command names.
#[derive(Clone)]
pub struct Tested {
    pub system: &'static AnySystem,
    /// A plan without steps that has the setup of the system file.
    pub setup: Option<AnyPlan>,
    /// The scenarios that only this system file has.
    own: Vec<&'static str>,
    planner: Option<AnyPlanner>,
    /// The words of `--focus`.
    focus: Vec<String>,
    /// The entries of `--known`.
    known: Vec<KnownEntry>,
}

impl Tested {
    /// A system without a system file.
    pub fn of_system(system: &'static AnySystem) -> Self {
        Self { system, setup: None, own: Vec::new(), planner: None, focus: Vec::new(), known: Vec::new() }
    }

    pub(super) fn of_setup(setup: AnyPlan) -> Self {
        let planner = setup.system.backend.planner(&setup, PlansFor::Failures);
        // A command reads few files, and the names of other scenarios last as long as the program, too.
        let own = setup.system.typed.scenarios(&setup).into_iter().map(|name| &*name.leak()).collect();
        Self { system: setup.system, setup: Some(setup), own, planner, focus: Vec::new(), known: Vec::new() }
    }

    /// Applies `--known`. Call it after `with_paths`.
    pub(super) fn with_known(self, systems: Systems, known: &Known) -> Result<Self, Refused> {
        Ok(Self { known: known.entries(systems, self.system)?, ..self })
    }

    /// The entries of `--known`.
    pub(super) fn known(&self) -> &[KnownEntry] {
        &self.known
    }

    /// Applies `--focus` to a command that names these scenarios. Call it after `with_paths`.
    pub(super) fn with_focus(self, focus: &Focus, scenarios: &[&str]) -> Result<Self, Refused> {
        let focus = focus.words();
        if focus.is_empty() {
            return Ok(self);
        }
        if !self.system.needs_file && self.setup.is_none() {
            return Ok(Self { planner: Some(focus::on_steps(self.system, &focus, scenarios)?), focus, ..self });
        }
        let planner = self.setup().and_then(|setup| self.system.backend.focused_planner(setup, &focus));
        let refused = || Refused("`--focus` needs a system file with servers and faults; name one".to_owned());
        Ok(Self { planner: Some(planner.ok_or_else(refused)?), focus, ..self })
    }

    /// The words of `--focus`.
    pub(super) fn focus(&self) -> &[String] {
        &self.focus
    }

    /// Switches to the planner for `compare`, which makes plans whose costs can be compared.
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
        Ok(Self::of_setup(setup.map_err(Refused)?))
    }

    /// Reads a system file. Returns `None` if no system recognises `name` as the name of a system file.
    pub fn read(systems: Systems, name: &Path) -> Result<Option<Self>, Refused> {
        let setup = systems.iter().find_map(|system| system.backend.read(system, name)).transpose()?;
        Ok(setup.map(Self::of_setup))
    }

    /// The system of a system file, or the first system.
    pub fn of_file(systems: Systems, file: Option<&Path>) -> Result<Self, Refused> {
        match file {
            Some(file) => {
                Self::read(systems, file)?.ok_or_else(|| Refused(format!("{} is not a system file", file.display())))
            }
            None if systems.first().needs_file => Err(Refused(format!(
                "name a system file, such as `{0} run redis.toml`; `{0} list steps` shows the faults",
                systems.first().command
            ))),
            None => Ok(Self::of_system(systems.first())),
        }
    }

    /// Separates the system file among the arguments from the names of scenarios, and returns both. An argument that is
    /// the name of a scenario is never read as a file.
    pub fn of_names(systems: Systems, names: &[String], paths: &Paths) -> Result<(Self, Vec<&'static str>), Refused> {
        let is_scenario = |name: &str| systems.iter().flat_map(|system| &system.scenarios).any(|(own, _)| *own == name);
        let mut tested = None::<Self>;
        let mut others = Vec::new();
        for name in names {
            let is_own = tested.as_ref().is_some_and(|tested| tested.own.contains(&&name[..]));
            match if is_own || is_scenario(name) { None } else { Self::read(systems, Path::new(name))? } {
                Some(_) if tested.is_some() => {
                    return Err(Refused(format!("{name} is a second system file; name one for each command")));
                }
                Some(read) => tested = Some(read),
                None => others.push(name),
            }
        }
        let tested = tested.map_or_else(|| Self::of_file(systems, None), Ok)?.with_paths(paths)?;
        let scenarios = others.into_iter().map(|name| tested.scenario(name)).collect::<Result<_, _>>()?;
        Ok((tested, scenarios))
    }

    /// Checks the name of a scenario.
    pub fn scenario(&self, name: &str) -> Result<&'static str, Refused> {
        let known = || self.own.iter().copied().chain(self.system.scenarios.iter().map(|(name, _)| *name));
        known().find(|known| *known == name).ok_or_else(|| input::unknown("scenario", name, known()))
    }

    /// The scenarios that run without being named.
    pub fn catalog(&self) -> Vec<&'static str> {
        self.own.iter().copied().chain(self.system.catalog()).collect()
    }

    /// A plan without steps that has the setup of the system file.
    pub fn setup(&self) -> Option<&AnyPlan> {
        self.setup.as_ref()
    }

    /// The plan of a seed, or the recording run that has failed.
    pub fn planned(&self, scenario: &str, seed: u64, options: &GenerateOptions) -> Planned {
        let plan = match &self.planner {
            Some(plan) => plan(scenario, seed, options)?,
            None => self.system.typed.generate(self.system, (scenario, self.setup(), seed), options),
        };
        Ok(plan.with_known(&self.known))
    }

    /// The plan of a seed. The error gives a command the status 3.
    pub fn plan(&self, scenario: &str, seed: u64, options: &GenerateOptions) -> anyhow::Result<AnyPlan> {
        self.planned(scenario, seed, options).map_err(|unplanned| {
            let why = continued(&unplanned.why, "  ");
            anyhow::anyhow!("cannot make the plan of {scenario} seed {seed}, because a recording run failed: {why}")
        })
    }

    /// The plans of these scenarios and seeds. Without scenarios, those of the catalog.
    pub fn plans(&self, scenarios: Vec<&str>, seeds: Seeds, options: &GenerateOptions) -> anyhow::Result<Vec<AnyPlan>> {
        let scenarios = if scenarios.is_empty() { self.catalog() } else { scenarios };
        scenarios.iter().flat_map(|name| seeds.iter().map(|seed| self.plan(name, seed, options))).collect()
    }
}
