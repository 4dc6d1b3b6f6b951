//! Type-erased systems and plans.
//!
//! The commands work with [`AnySystem`] and [`AnyPlan`] instead of being generic over [`System`]. This lets one binary
//! serve several systems, and the commands are compiled only once. The code that is compiled for each system is kept in
//! `typed`.
//!
//! | module | contents |
//! |---|---|
//! | `plan` | a type-erased plan |
//! | `generator` | generates the plans of a Rust system, also in a worker |
//! | `systems` | the systems in this binary, and which of them a plan file belongs to |
//! | `backend` | the trait through which commands run plans and query system files |
//! | `typed` | the operations that need a system's concrete types, such as parsing and shrinking |

mod backend;
mod generator;
mod plan;
mod systems;
mod typed;

use std::{marker::PhantomData, time::Duration};

use self::{backend::WithoutSystemFile, typed::TypedOperations};
pub use self::{
    backend::{Aim, AnyPlanner, Backend, CutPlan, Depth, Diagnosis, RunVariant, Search, StrongerPlan, Suspect, handle},
    generator::Generator,
    plan::{AnyPlan, AnyUnplanned, PlanningResult},
};
pub(crate) use self::{systems::Systems, typed::CheckedFile};
use crate::{
    evidence::Term,
    plan::{Action as _, Kind, KnobSpec, Vocabulary, vocabulary},
    scenario::{self, History},
    system::{Setup as _, System},
};

/// A type-erased system under test: the constants and tables of a [`System`], and trait objects for its functions.
pub struct AnySystem {
    /// The name that identifies this system in plans and corpora. See [`System::NAME`].
    pub(crate) name: &'static str,
    /// Whether the system can generate plans only from a system file, as is the case for installed programs.
    pub(crate) needs_system_file: bool,
    /// Whether each run needs a fresh process at fixed addresses. See [`System::ISOLATES_RUNS`].
    pub(crate) forks_runs: bool,
    /// Whether the system is a `Cluster`. Its random plans [need a recording run](System::aiming), and `run`
    /// includes them even if it has scenarios.
    pub(crate) is_declared: bool,
    /// The default real-time limit for one run (`--run-timeout`).
    pub(crate) run_timeout: Duration,
    /// The shell command that starts this binary, such as `cargo reenact`, for the commands that reports suggest.
    pub(crate) command: String,
    /// The top-level TOML keys of a plan that hold this system's setup, such as its processes and its workload. If a
    /// plan does not name its system, these keys identify it.
    pub(crate) setup_keys: &'static [&'static str],
    /// The names that this system's plans may use, such as those of events, failpoints and defects.
    pub(crate) vocabulary: Vocabulary,
    /// The name of each scenario, with the upstream issues that it re-enacts. The last scenario generates random plans.
    pub(crate) scenarios: Vec<(&'static str, &'static [History])>,
    /// The name, property and source of each checker.
    pub(crate) checkers: Vec<CheckerInfo>,
    /// The kinds of steps that plans may contain.
    pub(crate) steps: &'static [Kind],
    /// The settings that plans may change, such as the length of a run.
    pub(crate) knobs: &'static [KnobSpec],
    /// The historical bugs that `--defect` can enable.
    pub(crate) defects: Vec<&'static failpoints::Defect>,
    /// The failpoints: named places in the system's code where a plan can inject delays and errors.
    pub(crate) sites: Vec<&'static failpoints::Site>,
    /// The coverage marks: named branches in the system's code.
    pub(crate) marks: Vec<&'static str>,
    /// The faults that the simulator injects on its own, without a step or a failpoint.
    pub(crate) faults: &'static [&'static str],
    /// The text of a plan that must fail. A campaign runs it first, to verify that this build detects failures.
    pub(crate) canary: Option<&'static str>,
    /// Runs plans, and answers queries about system files.
    pub(crate) backend: &'static dyn Backend,
    /// Parses, prints and shrinks plans, and does everything else that needs the system's concrete types.
    pub(crate) typed: &'static dyn TypedOperations,
}

/// The description of a checker that reports show: the parts of a [`CheckSpec`](crate::check::CheckSpec) that need no
/// type parameter.
pub(crate) struct CheckerInfo {
    /// The checker's name in plans and reports.
    pub name: &'static str,
    /// The property that the checker tests, in one sentence.
    pub property: &'static str,
    /// The paper, specification or upstream issue that the property comes from.
    pub source: &'static str,
}

impl AnySystem {
    /// Erases the type of the system `S`. Each call leaks a new value, so that plans can hold a `'static` reference to
    /// it.
    pub fn of<S: System>() -> &'static Self {
        let checks = S::checks().iter();
        Box::leak(Box::new(Self {
            name: S::NAME,
            needs_system_file: S::NEEDS_SYSTEM_FILE,
            forks_runs: !S::ISOLATES_RUNS,
            is_declared: S::aiming().is_some(),
            run_timeout: S::RUN_TIMEOUT,
            command: crate::called::command(S::COMMAND),
            setup_keys: S::Setup::KEYS,
            vocabulary: Vocabulary::of::<S>(),
            scenarios: scenario::all::<S>().map(|scenario| (scenario.name, scenario.histories)).collect(),
            checkers: checks
                .map(|spec| CheckerInfo { name: spec.name, property: spec.property, source: spec.source })
                .collect(),
            steps: S::Action::KINDS,
            knobs: S::knobs(),
            defects: vocabulary::defects::<S>().collect(),
            sites: vocabulary::sites::<S>().collect(),
            marks: vocabulary::marks::<S>().map(|mark| mark.name()).collect(),
            faults: S::faults(),
            canary: S::canary(),
            backend: S::backend().map_or(&WithoutSystemFile, backend::from_handle),
            typed: &PhantomData::<S>,
        }))
    }

    /// Whether users declare the system, so that a search must exercise their declarations.
    pub(crate) fn has_obligations(&self) -> bool {
        self.needs_system_file || self.is_declared
    }

    /// Returns the name of the scenario that generates random plans.
    pub(crate) fn swarm(&self) -> &'static str {
        self.scenarios.last().expect("every system has random plans").0
    }

    /// Returns the scenarios to run if the user names none: the system's own scenarios, or random plans if it has none.
    pub(crate) fn default_scenarios(&self) -> Vec<&'static str> {
        // The last scenario generates random plans.
        let count = self.scenarios.len() - usize::from(self.scenarios.len() > 1 && !self.is_declared);
        self.scenarios[..count].iter().map(|(name, _)| *name).collect()
    }

    /// Returns the name of the scenario that re-enacts the historical bug `defect`, and the description of the upstream
    /// issue. Returns `None` if no scenario re-enacts it.
    pub(crate) fn scenario_for_defect(&self, defect: &str) -> Option<(&'static str, &'static History)> {
        let without_swarm = &self.scenarios[..self.scenarios.len() - 1];
        without_swarm.iter().find_map(|(name, histories)| {
            let history = histories.iter().find(|history| history.name == defect)?;
            Some((*name, history))
        })
    }

    /// Returns the text to print for a [`Term`], a structured identifier such as `["fault", "kill"]`. If the system has
    /// no wording for the term, returns its parts separated by spaces.
    pub(crate) fn describe_term(&self, term: &Term) -> String {
        self.backend.describe_term(term).unwrap_or_else(|| term.plain_words())
    }

    /// Looks up a checker by name.
    pub(crate) fn checker(&self, name: &str) -> Option<&CheckerInfo> {
        self.checkers.iter().find(|check| check.name == name)
    }

    /// Whether both references point to the same value. Each call of [`AnySystem::of`] creates a distinct value, even
    /// for the same system.
    pub(crate) fn is(&self, other: &AnySystem) -> bool {
        std::ptr::eq(self, other)
    }
}
