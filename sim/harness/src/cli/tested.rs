//! The subject of a command: a system, and its system file if the command names one.

use std::path::{Path, PathBuf};

use crate::{
    any::{AnyPlan, AnySystem, Systems},
    cli::{
        input::{self, Refused},
        seeds::Seeds,
    },
    scenario::GenerateOptions,
};

/// A system, with the system file that a command names.
#[derive(Clone)]
pub struct Tested {
    pub system: &'static AnySystem,
    /// The path of the file, and a plan without steps that has its setup.
    pub file: Option<(PathBuf, AnyPlan)>,
}

impl Tested {
    /// Reads a system file. `None` if no system takes the name for that of such a file.
    pub fn read(systems: Systems, name: &Path) -> Result<Option<Self>, Refused> {
        let setup = systems.iter().find_map(|system| system.typed.read_setup(system, name)).transpose()?;
        Ok(setup.map(|setup| Self { system: setup.system, file: Some((name.to_owned(), setup)) }))
    }

    /// The system of a system file, or the first system.
    pub fn of_file(systems: Systems, file: Option<&Path>) -> Result<Self, Refused> {
        match file {
            Some(file) => {
                Self::read(systems, file)?.ok_or_else(|| Refused(format!("{} is no system file", file.display())))
            }
            None if systems.first().needs_file => Err(Refused(format!(
                "name a system file, such as `{0} run redis.toml`; `{0} list steps` shows the faults",
                systems.first().command
            ))),
            None => Ok(Self { system: systems.first(), file: None }),
        }
    }

    /// Tells the system file among the arguments from the scenarios. Returns these, too. The name of a scenario is
    /// never that of a file.
    pub fn of_names(systems: Systems, names: &[String]) -> Result<(Self, Vec<&'static str>), Refused> {
        let is_scenario = |name: &str| systems.iter().flat_map(|system| &system.scenarios).any(|(own, _)| *own == name);
        let (mut tested, mut others) = (None, Vec::new());
        for name in names {
            match if is_scenario(name) { None } else { Self::read(systems, Path::new(name))? } {
                Some(_) if tested.is_some() => {
                    return Err(Refused(format!("{name} is a second system file; name one for each command")));
                }
                Some(read) => tested = Some(read),
                None => others.push(name),
            }
        }
        let tested = tested.map_or_else(|| Self::of_file(systems, None), Ok)?;
        let scenarios = others.into_iter().map(|name| input::scenario_of(tested.system, name));
        let scenarios = scenarios.collect::<Result<_, _>>()?;
        Ok((tested, scenarios))
    }

    /// A plan without steps that has the setup of the system file.
    pub fn setup(&self) -> Option<&AnyPlan> {
        self.file.as_ref().map(|(_, setup)| setup)
    }

    /// The plan of a seed.
    pub fn plan(&self, scenario: &str, seed: u64, options: &GenerateOptions) -> AnyPlan {
        self.system.typed.generate(self.system, (scenario, self.setup(), seed), options)
    }

    /// The plans of these scenarios and seeds. Without scenarios, those of the catalog.
    pub fn plans(&self, scenarios: Vec<&str>, seeds: Seeds, options: &GenerateOptions) -> Vec<AnyPlan> {
        let scenarios = if scenarios.is_empty() { self.system.catalog() } else { scenarios };
        scenarios.iter().flat_map(|name| seeds.iter().map(|seed| self.plan(name, seed, options))).collect()
    }
}
