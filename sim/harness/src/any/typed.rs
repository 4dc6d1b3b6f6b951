//! The object-safe trait that leads back to the types of a system: its plans, its setup and its events.
//!
//! This file is compiled again for each system, so its methods only pass calls on.

use std::{marker::PhantomData, path::Path};

use super::{AnyPlan, AnySystem};
use crate::{
    cli::{
        self,
        defects::{Ended, Mutations, Tried},
    },
    event::{Event, Header, readable},
    plan::{Place, Plan, PlanError, Remark},
    registry::{self, List},
    renamed::Renamed,
    run::LeftOut,
    scenario::{self, GenerateOptions},
    shrink::{self, Attempt, Search},
    system::{Setup as _, State, System, external},
};

/// The functions of a [`System`] and of its plans. `system` is always the owner of this value. A plan stands for
/// its setup wherever a setup is needed.
pub(crate) trait Typed: Sync {
    fn parse(&self, system: &'static AnySystem, text: &str) -> Result<AnyPlan, PlanError>;
    fn old_names(&self, text: &str) -> Vec<(Place, &'static Renamed)>;
    fn review(&self, plan: &AnyPlan, text: &str) -> Result<Vec<Remark>, PlanError>;
    /// Returns the present name of a kind of step.
    fn step_name<'a>(&self, name: &'a str) -> &'a str;
    fn text(&self, plan: &AnyPlan) -> String;
    /// Each step as text.
    fn steps(&self, plan: &AnyPlan) -> Vec<String>;
    /// See [`Setup::identity`](crate::system::Setup::identity).
    fn identity(&self, setup: &AnyPlan) -> String;
    fn without_step(&self, plan: &AnyPlan, position: usize) -> AnyPlan;
    fn generate(&self, system: &'static AnySystem, wanted: Wanted<'_>, options: &GenerateOptions) -> AnyPlan;
    fn with_paths(&self, setup: &AnyPlan, path: Option<&Path>, upgrade: Option<&Path>) -> Result<AnyPlan, String>;
    fn other_choices(&self, plan: &AnyPlan, setup: &AnyPlan) -> Vec<(String, Vec<AnyPlan>)>;
    fn renewed(&self, plan: &AnyPlan, path: Option<&Path>, upgrade: Option<&Path>) -> Result<AnyPlan, String>;
    fn outdated(&self, plan: &AnyPlan) -> Vec<String>;
    fn in_folder(&self, plan: &AnyPlan, folder: &Path) -> Option<AnyPlan>;
    fn surroundings(&self, setup: &AnyPlan) -> Option<(&'static str, String)>;
    fn search(&self, plan: &AnyPlan) -> Box<dyn AnySearch>;
    fn narrator<'a>(&self, header: &'a Header) -> Narrator<'a>;
    fn try_defects(&self, plan: &AnyPlan, defects: &[String]) -> Option<Vec<Tried>>;
    fn mutations(&self, wanted: &Mutations) -> Ended;
    fn check(&self, args: cli::check::Args) -> Ended;
    fn lists(&self) -> Vec<List>;
    /// The scenarios that only this setup has.
    fn scenarios(&self, setup: &AnyPlan) -> Vec<String>;
    fn left_out(&self) -> Vec<LeftOut>;
    fn leak_entropy(&self);
}

/// The scenario, the setup if a system file gives it, and the seed of a plan.
pub(crate) type Wanted<'a> = (&'a str, Option<&'a AnyPlan>, u64);

/// Turns the lines of an event file into text. If the flag is `true`, the function applies the event to its state and
/// returns `None`. If it is `false`, the function returns the time and the text of the event, and keeps its state.
pub(crate) type Narrator<'a> = Box<dyn FnMut(&str, bool) -> serde_json::Result<Option<(u64, String)>> + 'a>;

/// A [`Search`] for a smaller plan.
pub(crate) trait AnySearch {
    /// The next plans to try, each with its simplification in words.
    fn attempts(&mut self) -> Vec<(String, AnyPlan)>;
    /// Continues from the attempt at this position, or rejects them all.
    fn answer(&mut self, position: Option<usize>);
}

impl<S: System> Typed for PhantomData<S> {
    fn parse(&self, system: &'static AnySystem, text: &str) -> Result<AnyPlan, PlanError> {
        AnyPlan::new(system, Plan::<S>::parse(text, &system.vocabulary)?).with_tables_of(text)
    }

    fn old_names(&self, text: &str) -> Vec<(Place, &'static Renamed)> {
        Plan::<S>::old_names(text)
    }

    fn review(&self, plan: &AnyPlan, text: &str) -> Result<Vec<Remark>, PlanError> {
        plan.typed::<S>().review(text)
    }

    fn step_name<'a>(&self, name: &'a str) -> &'a str {
        Plan::<S>::step_name(name)
    }

    fn text(&self, plan: &AnyPlan) -> String {
        plan.typed::<S>().to_string()
    }

    fn steps(&self, plan: &AnyPlan) -> Vec<String> {
        let mut texts = vec![String::new(); plan.body.steps.len()];
        plan.typed::<S>().steps.iter().zip(&mut texts).for_each(|(step, text)| step.write(text));
        texts
    }

    fn identity(&self, setup: &AnyPlan) -> String {
        setup.setup::<S>().identity()
    }

    fn without_step(&self, plan: &AnyPlan, position: usize) -> AnyPlan {
        AnyPlan::new(plan.system, shrink::without_step(&plan.typed::<S>(), position))
    }

    fn with_paths(&self, setup: &AnyPlan, path: Option<&Path>, upgrade: Option<&Path>) -> Result<AnyPlan, String> {
        let typed = setup.typed::<S>();
        Ok(AnyPlan::new(setup.system, Plan { setup: typed.setup.with_paths(path, upgrade)?, ..typed }))
    }

    fn generate(
        &self,
        system: &'static AnySystem,
        (name, setup, seed): Wanted<'_>,
        options: &GenerateOptions,
    ) -> AnyPlan {
        let scenario = scenario::find::<S>(name).expect("commands check the names of scenarios");
        let plan = match setup {
            Some(setup) => external::of::<S>().plan(&setup.typed::<S>().setup, scenario, seed, options),
            None => (scenario.generate)(seed, options),
        };
        AnyPlan::new(system, plan)
    }

    fn other_choices(&self, plan: &AnyPlan, setup: &AnyPlan) -> Vec<(String, Vec<AnyPlan>)> {
        let plans = |setups: Vec<S::Setup>| setups.into_iter().map(|setup| plan.with::<S>(setup)).collect();
        let choices = setup.setup::<S>().other_choices(plan.setup::<S>());
        choices.into_iter().map(|(choice, setups)| (choice, plans(setups))).collect()
    }

    fn renewed(&self, plan: &AnyPlan, path: Option<&Path>, upgrade: Option<&Path>) -> Result<AnyPlan, String> {
        Ok(plan.with::<S>(plan.setup::<S>().renewed(path, upgrade)?))
    }

    fn outdated(&self, plan: &AnyPlan) -> Vec<String> {
        plan.setup::<S>().outdated()
    }

    fn in_folder(&self, plan: &AnyPlan, folder: &Path) -> Option<AnyPlan> {
        Some(plan.with::<S>(plan.setup::<S>().in_folder(folder)?))
    }

    fn surroundings(&self, setup: &AnyPlan) -> Option<(&'static str, String)> {
        setup.setup::<S>().surroundings()
    }

    fn search(&self, plan: &AnyPlan) -> Box<dyn AnySearch> {
        let search = Search::new(&plan.typed::<S>(), &plan.system.vocabulary);
        Box::new(Searching { system: plan.system, search, attempts: Vec::new() })
    }

    fn narrator<'a>(&self, header: &'a Header) -> Narrator<'a> {
        let (mut state, facts): (S::State, _) = (State::new(header), S::facts());
        Box::new(move |line, follows| {
            let event: Event<S> = serde_json::from_str(line)?;
            if follows {
                state.on(&event);
                return Ok(None);
            }
            let node = header.nodes.get(usize::from(event.node)).map_or("", String::as_str);
            Ok(Some((event.time_ns, format!("{node}: {}", readable::event(&event.body, &facts, &state, false)))))
        })
    }

    fn try_defects(&self, plan: &AnyPlan, defects: &[String]) -> Option<Vec<Tried>> {
        S::try_defects(&plan.typed(), defects)
    }

    fn mutations(&self, wanted: &Mutations) -> Ended {
        S::mutations(wanted)
    }

    fn check(&self, args: cli::check::Args) -> Ended {
        cli::check::check::<S>(args)
    }

    fn lists(&self) -> Vec<List> {
        registry::lists::<S>()
    }

    fn scenarios(&self, setup: &AnyPlan) -> Vec<String> {
        setup.setup::<S>().scenarios()
    }

    fn left_out(&self) -> Vec<LeftOut> {
        S::left_out()
    }

    fn leak_entropy(&self) {
        S::leak_entropy();
    }
}

struct Searching<S: System> {
    system: &'static AnySystem,
    search: Search<'static, S>,
    attempts: Vec<Attempt<S>>,
}

impl<S: System> AnySearch for Searching<S> {
    fn attempts(&mut self) -> Vec<(String, AnyPlan)> {
        self.attempts = self.search.attempts();
        let without_type =
            |attempt: &Attempt<S>| (attempt.what.clone(), AnyPlan::new(self.system, attempt.plan.clone()));
        self.attempts.iter().map(without_type).collect()
    }

    fn answer(&mut self, position: Option<usize>) {
        match position {
            Some(position) => self.search.adopt(self.attempts.swap_remove(position)),
            None => self.search.reject(),
        }
    }
}
