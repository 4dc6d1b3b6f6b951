//! The systems of a program, and the one to which a plan belongs.

use super::{AnyPlan, AnySystem};
use crate::plan::{Fields, PlanError, TESTS, Vocabulary, read_file};

/// The systems of a program. A command that names no file is about the first one.
#[derive(Clone, Copy)]
pub(crate) struct Systems(pub &'static [&'static AnySystem]);

impl Systems {
    pub fn new(all: &[&'static AnySystem]) -> Self {
        Self(all.to_vec().leak())
    }

    pub fn first(self) -> &'static AnySystem {
        self.0.first().expect("a program has a system")
    }

    pub fn iter(self) -> impl Iterator<Item = &'static AnySystem> + Clone {
        self.0.iter().copied()
    }

    pub fn named(self, name: &str) -> Option<&'static AnySystem> {
        self.iter().find(|system| system.name == name)
    }

    /// Reads a plan of any of the systems.
    pub fn parse(self, text: &str) -> Result<AnyPlan, PlanError> {
        let system = self.of_plan(text)?.unwrap_or(self.first());
        system.typed.parse(system, text)
    }

    /// The system that a plan names. Without a name, it is the system whose own keys the plan has.
    pub fn of_plan(self, text: &str) -> Result<Option<&'static AnySystem>, PlanError> {
        let names: Vec<&str> = self.iter().map(|system| system.name).filter(|name| !name.is_empty()).collect();
        read_file(text, "the plan", &Vocabulary::default(), |plan: &Fields<'_, '_>| match plan.spot(TESTS) {
            Some(name) if !names.is_empty() => Ok(self.named(name.word("system", &names)?)),
            _ => Ok(self.iter().find(|system| system.keys.iter().any(|key| plan.spot(key).is_some()))),
        })
    }
}
