//! The systems that this binary can test, and the lookup of the system that a plan file belongs to.

use super::{AnyPlan, AnySystem};
use crate::plan::{Fields, PlanError, SYSTEM_NAME_KEY, Vocabulary, read_file};

/// The systems that this binary can test. The first one is the default, for commands that name no file.
#[derive(Clone, Copy)]
pub(crate) struct Systems(pub &'static [&'static AnySystem]);

impl Systems {
    /// Copies the list and leaks the copy, so that the result is `Copy` and `'static`.
    pub fn new(systems: &[&'static AnySystem]) -> Self {
        Self(systems.to_vec().leak())
    }

    /// Returns the default system.
    pub fn first(self) -> &'static AnySystem {
        self.0.first().expect("a program has a system")
    }

    pub fn iter(self) -> impl Iterator<Item = &'static AnySystem> + Clone {
        self.0.iter().copied()
    }

    /// Looks up a system by its [`System::NAME`](crate::System::NAME).
    pub fn named(self, name: &str) -> Option<&'static AnySystem> {
        self.iter().find(|system| system.name == name)
    }

    /// Parses a plan for the system that it belongs to. If the text identifies no system, the default system is used.
    pub fn parse(self, text: &str) -> Result<AnyPlan, PlanError> {
        let system = self.find_for_plan(text)?.unwrap_or(self.first());
        system.typed.parse(system, text)
    }

    /// Returns the system that a plan's text belongs to: the system that its `tests` key names, or else the first
    /// system that defines one of the plan's top-level keys. Returns `None` if there is neither.
    pub fn find_for_plan(self, text: &str) -> Result<Option<&'static AnySystem>, PlanError> {
        let names: Vec<&str> = self.iter().map(|system| system.name).filter(|name| !name.is_empty()).collect();
        read_file(text, "the plan", &Vocabulary::default(), |plan: &Fields<'_, '_>| {
            if let Some(name) = plan.spot(SYSTEM_NAME_KEY)
                && !names.is_empty()
            {
                return Ok(self.named(name.word("system", &names)?));
            }
            Ok(self.iter().find(|system| system.setup_keys.iter().any(|key| plan.spot(key).is_some())))
        })
    }
}
