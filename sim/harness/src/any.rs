//! Systems and plans without their types.
//!
//! The command line works with [`AnySystem`] and [`AnyPlan`]. So one program serves several systems, and the commands
//! are compiled only once. Only `typed` and `released` are generic.
//!
//! | module | contents |
//! |---|---|
//! | `plan` | a plan of any system |
//! | `systems` | the systems of a program, and the one to which a plan belongs |
//! | `backend` | the interface through which commands run plans, and ask about a system file |
//! | `released` | the backend of a system that implements only the released traits |
//! | `typed` | parses, prints and shrinks plans and events, which needs their types |

mod backend;
mod plan;
mod released;
mod systems;
mod typed;

use std::{marker::PhantomData, time::Duration};

pub(crate) use self::systems::Systems;
#[doc(hidden)]
pub use self::{
    backend::{AnyPlanner, Backend, Depth},
    plan::{AnyPlan, AnyUnplanned, Planned},
};
use self::{released::Adapter, typed::Typed};
use crate::{
    evidence::Term,
    plan::{Action as _, Kind, KnobSpec, Vocabulary, vocabulary},
    scenario::{self, History},
    system::{Setup as _, System},
};

/// A system under test, as the command line sees it.
pub struct AnySystem {
    /// See [`System::NAME`].
    pub(crate) name: &'static str,
    /// See [`System::NEEDS_SYSTEM_FILE`].
    pub(crate) needs_file: bool,
    /// See [`System::RUN_TIMEOUT`].
    pub(crate) run_timeout: Duration,
    /// See [`System::command`].
    pub(crate) command: String,
    /// The keys of plans that only this system has.
    pub(crate) keys: &'static [&'static str],
    pub(crate) vocabulary: Vocabulary,
    /// The scenarios with their histories. The last one is that of random plans.
    pub(crate) scenarios: Vec<(&'static str, &'static [History])>,
    pub(crate) checks: Vec<Checker>,
    pub(crate) steps: &'static [Kind],
    pub(crate) knobs: &'static [KnobSpec],
    pub(crate) defects: Vec<&'static failpoints::Defect>,
    pub(crate) sites: Vec<&'static failpoints::Site>,
    pub(crate) faults: &'static [&'static str],
    pub(crate) canary: Option<&'static str>,
    /// Runs the plans, and knows the system file.
    pub(crate) backend: &'static dyn Backend,
    /// Everything else that needs the types of the system.
    pub(crate) typed: &'static dyn Typed,
}

/// The name of a checker, its property, and the source of that property.
pub(crate) struct Checker {
    pub name: &'static str,
    pub property: &'static str,
    pub source: &'static str,
}

impl AnySystem {
    /// Returns the system `S` without its type. The value lasts as long as the program, so that plans can refer to it.
    pub fn of<S: System>() -> &'static Self {
        let checks = S::checks().iter();
        Box::leak(Box::new(Self {
            name: S::NAME,
            needs_file: S::NEEDS_SYSTEM_FILE,
            run_timeout: S::RUN_TIMEOUT,
            command: S::command(),
            keys: S::Setup::KEYS,
            vocabulary: Vocabulary::of::<S>(),
            scenarios: scenario::all::<S>().map(|scenario| (scenario.name, scenario.histories)).collect(),
            checks: checks
                .map(|spec| Checker { name: spec.name, property: spec.property, source: spec.source })
                .collect(),
            steps: S::Action::KINDS,
            knobs: S::knobs(),
            defects: vocabulary::defects::<S>().collect(),
            sites: vocabulary::sites::<S>().collect(),
            faults: S::faults(),
            canary: S::canary(),
            backend: S::backend().unwrap_or(&Adapter::<S>(PhantomData)),
            typed: &PhantomData::<S>,
        }))
    }

    /// The scenario of random plans.
    pub(crate) fn swarm(&self) -> &'static str {
        self.scenarios.last().expect("every system has random plans").0
    }

    /// The scenarios that run without being named: those of the system, or random plans if it has none.
    pub(crate) fn catalog(&self) -> Vec<&'static str> {
        self.scenarios[..(self.scenarios.len() - 1).max(1)].iter().map(|(name, _)| *name).collect()
    }

    /// The scenario that re-enacts a defect, with its history.
    pub(crate) fn scenario_of(&self, defect: &str) -> Option<(&'static str, &'static History)> {
        self.scenarios[..self.scenarios.len() - 1]
            .iter()
            .find_map(|(name, histories)| Some((*name, histories.iter().find(|history| history.name == defect)?)))
    }

    /// Returns the text that commands print for a term of this system's evidence.
    pub(crate) fn words(&self, term: &Term) -> String {
        self.backend.words(term).unwrap_or_else(|| term.plain_words())
    }

    pub(crate) fn checker(&self, name: &str) -> Option<&Checker> {
        self.checks.iter().find(|check| check.name == name)
    }

    pub(crate) fn is(&self, other: &AnySystem) -> bool {
        std::ptr::eq(self, other)
    }
}
