//! The object-safe trait that leads back to the types of a system.
//!
//! This file is compiled again for each system, so its methods only pass calls on.

use std::{
    marker::PhantomData,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use super::{AnyPlan, AnySystem, AnyUnplanned, Planned};
use crate::{
    cli::{
        self,
        defects::{Ended, Mutations, Tried},
        input::Refused,
    },
    event::{Event, Header, readable},
    evidence::{Evidence, Term},
    plan::{Needs, Place, Plan, PlanError, Recorded},
    registry::{self, Entry, List},
    renamed::Renamed,
    run::{Coverage, LeftOut, Outcome, RunOptions},
    scenario::{self, GenerateOptions},
    shrink::{self, Attempt, Search},
    system::{Asked, PlansFor, Setup as _, State, System, external},
    verdict::Verdict,
};

/// The functions of a [`System`] and of its plans. `system` is always the owner of this value. A plan stands for
/// its setup wherever a setup is needed.
pub(crate) trait Typed: Sync {
    fn parse(&self, system: &'static AnySystem, text: &str) -> Result<AnyPlan, PlanError>;
    fn old_names(&self, text: &str) -> Vec<(Place, &'static Renamed)>;
    fn text(&self, plan: &AnyPlan) -> String;
    /// Each step as text.
    fn steps(&self, plan: &AnyPlan) -> Vec<String>;
    /// See [`Setup::identity`](crate::system::Setup::identity).
    fn identity(&self, setup: &AnyPlan) -> String;
    fn without_step(&self, plan: &AnyPlan, position: usize) -> AnyPlan;
    fn without_faults(&self, plan: &AnyPlan) -> Option<AnyPlan>;
    fn advice_without_faults(&self, setup: &AnyPlan, verdict: &Verdict) -> Option<String>;
    fn moved(&self, plan: &AnyPlan, setup: &AnyPlan) -> (AnyPlan, Vec<String>);
    fn draws(&self, setup: &AnyPlan) -> String;
    fn words(&self, term: &Term) -> Option<String>;
    fn add_needs(&self, plan: &AnyPlan, failure: &Recorded, evidence: &Evidence, needs: &mut Needs);
    /// Returns the terms of `needs.had` that the run with this evidence has not had.
    fn not_had(&self, plan: &AnyPlan, evidence: &Evidence, needs: &Needs) -> Vec<Term>;
    fn can_hide(&self, excuse: &Term, failure: &Recorded) -> bool;
    /// A plan without steps that has the setup of a system file.
    fn read_setup(&self, system: &'static AnySystem, file: &Path) -> Option<Result<AnyPlan, Refused>>;
    fn generate(&self, system: &'static AnySystem, wanted: Wanted<'_>, options: &GenerateOptions) -> AnyPlan;
    fn with_paths(&self, setup: &AnyPlan, path: Option<&Path>, upgrade: Option<&Path>) -> Result<AnyPlan, String>;
    /// Returns the scenarios that only this setup has, and its planner for the purpose `plans`.
    fn planner(&self, setup: &AnyPlan, plans: PlansFor) -> (Vec<String>, Option<AnyPlanner>);
    fn run(&self, plan: &AnyPlan, options: &RunOptions, limit: Option<Duration>) -> Outcome;
    fn explain(&self, plan: &AnyPlan, asked: Asked<'_>) -> Vec<String>;
    fn programs(&self, setup: &AnyPlan) -> Vec<String>;
    fn output(&self, outcome: &Outcome) -> Vec<String>;
    fn script(&self, plan: &AnyPlan) -> Vec<String>;
    fn can_open(&self, setup: &AnyPlan) -> bool;
    fn first_at_hand(&self, setup: &AnyPlan, wanted: &[(&str, u64)], options: &GenerateOptions) -> Option<usize>;
    fn failed_recording(&self, setup: &AnyPlan) -> Option<AnyPlan>;
    fn ingredients(&self, plan: &AnyPlan, outcome: &Outcome) -> Option<Vec<String>>;
    fn other_choices(&self, plan: &AnyPlan, setup: &AnyPlan) -> Vec<(String, Vec<AnyPlan>)>;
    fn renewed(&self, plan: &AnyPlan, path: Option<&Path>, upgrade: Option<&Path>) -> Result<AnyPlan, String>;
    fn outdated(&self, plan: &AnyPlan) -> Vec<String>;
    fn releases(&self, plan: &AnyPlan) -> [Option<PathBuf>; 2];
    fn in_folder(&self, plan: &AnyPlan, folder: &Path) -> Option<AnyPlan>;
    fn surroundings(&self, setup: &AnyPlan) -> Option<(&'static str, String)>;
    fn used_files(&self, outcome: &Outcome) -> Vec<String>;
    fn listing(&self, plan: &AnyPlan, outcome: Option<&Outcome>) -> Vec<String>;
    fn place_of_file(&self, plan: &AnyPlan, name: &str) -> PathBuf;
    fn summary(&self, setup: &AnyPlan, coverage: &Coverage) -> Vec<String>;
    fn left_out(&self, setup: Option<&AnyPlan>) -> Vec<LeftOut>;
    fn search(&self, plan: &AnyPlan) -> Box<dyn AnySearch>;
    fn narrator<'a>(&self, header: &'a Header) -> Narrator<'a>;
    fn try_defects(&self, plan: &AnyPlan, defects: &[String]) -> Option<Vec<Tried>>;
    fn mutations(&self, wanted: &Mutations) -> Ended;
    fn check(&self, args: cli::check::Args) -> Ended;
    fn lists(&self) -> Vec<List>;
    fn list_of(&self, setup: &AnyPlan, list: &str, pattern: Option<&str>) -> Option<Result<Vec<Entry>, String>>;
    fn shortcuts(&self, plan: &AnyPlan, outcome: &Outcome) -> Vec<(String, AnyPlan)>;
    fn leak_entropy(&self);
}

/// The scenario, the setup if a system file gives it, and the seed of a plan.
pub(crate) type Wanted<'a> = (&'a str, Option<&'a AnyPlan>, u64);

/// A [`FalliblePlanner`](crate::system::FalliblePlanner) of any system.
pub(crate) type AnyPlanner = Arc<dyn Fn(&str, u64, &GenerateOptions) -> Planned + Send + Sync>;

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

    fn without_faults(&self, plan: &AnyPlan) -> Option<AnyPlan> {
        Some(AnyPlan::new(plan.system, external::of::<S>().without_faults(&plan.typed())?))
    }

    fn advice_without_faults(&self, setup: &AnyPlan, verdict: &Verdict) -> Option<String> {
        external::of::<S>().advice_without_faults(setup.setup::<S>(), verdict)
    }

    fn moved(&self, plan: &AnyPlan, setup: &AnyPlan) -> (AnyPlan, Vec<String>) {
        let (moved, differences) = external::of::<S>().moved(&plan.typed(), setup.setup::<S>());
        (AnyPlan::new(plan.system, moved), differences)
    }

    fn draws(&self, setup: &AnyPlan) -> String {
        external::of::<S>().draws(setup.setup::<S>())
    }

    fn words(&self, term: &Term) -> Option<String> {
        external::of::<S>().words(term)
    }

    fn add_needs(&self, plan: &AnyPlan, failure: &Recorded, evidence: &Evidence, needs: &mut Needs) {
        external::of::<S>().add_needs(&plan.typed(), failure, evidence, needs);
    }

    fn not_had(&self, plan: &AnyPlan, evidence: &Evidence, needs: &Needs) -> Vec<Term> {
        let plan = plan.typed();
        needs.had.iter().filter(|term| !external::of::<S>().has_had(&plan, evidence, term)).cloned().collect()
    }

    fn can_hide(&self, excuse: &Term, failure: &Recorded) -> bool {
        external::of::<S>().can_hide(excuse, failure)
    }

    fn with_paths(&self, setup: &AnyPlan, path: Option<&Path>, upgrade: Option<&Path>) -> Result<AnyPlan, String> {
        let typed = setup.typed::<S>();
        Ok(AnyPlan::new(setup.system, Plan { setup: typed.setup.with_paths(path, upgrade)?, ..typed }))
    }

    fn planner(&self, setup: &AnyPlan, plans: PlansFor) -> (Vec<String>, Option<AnyPlanner>) {
        let (system, setup) = (setup.system, setup.typed::<S>().setup);
        let planner = external::of::<S>().planner_with_evidence(&setup, plans);
        let planner = planner.map(|plan| -> AnyPlanner {
            Arc::new(move |scenario, seed, options| match plan(scenario, seed, options) {
                Ok((plan, of_planner)) => Ok(AnyPlan { of_planner, ..AnyPlan::new(system, plan) }),
                Err(failed) => {
                    let recording = AnyPlan { is_recording: true, ..AnyPlan::new(system, failed.plan) };
                    Err(Box::new(AnyUnplanned { recording, why: failed.why }))
                }
            })
        });
        (setup.scenarios(), planner)
    }

    fn read_setup(&self, system: &'static AnySystem, file: &Path) -> Option<Result<AnyPlan, Refused>> {
        Some(
            external::of::<S>().read(file)?.map(|setup| AnyPlan::new(system, Plan::<S>::new(system.swarm(), 0, setup))),
        )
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

    fn run(&self, plan: &AnyPlan, options: &RunOptions, limit: Option<Duration>) -> Outcome {
        match limit {
            Some(limit) => S::run_within(&plan.typed(), options, limit),
            None => S::run(&plan.typed(), options),
        }
    }

    fn used_files(&self, outcome: &Outcome) -> Vec<String> {
        external::of::<S>().used_files(outcome)
    }

    fn listing(&self, plan: &AnyPlan, outcome: Option<&Outcome>) -> Vec<String> {
        external::of::<S>().listing(plan.setup::<S>(), outcome)
    }

    fn place_of_file(&self, plan: &AnyPlan, name: &str) -> PathBuf {
        external::of::<S>().place_of_file(plan.setup::<S>(), name)
    }

    fn explain(&self, plan: &AnyPlan, asked: Asked<'_>) -> Vec<String> {
        external::of::<S>().explain(&plan.typed(), asked)
    }

    fn script(&self, plan: &AnyPlan) -> Vec<String> {
        external::of::<S>().script(&plan.typed())
    }

    fn output(&self, outcome: &Outcome) -> Vec<String> {
        external::of::<S>().output(outcome)
    }

    fn first_at_hand(&self, setup: &AnyPlan, wanted: &[(&str, u64)], options: &GenerateOptions) -> Option<usize> {
        external::of::<S>().first_at_hand(setup.setup::<S>(), wanted, options)
    }

    fn failed_recording(&self, setup: &AnyPlan) -> Option<AnyPlan> {
        external::of::<S>().failed_recording(setup.setup::<S>()).as_ref().map(AnyPlan::of)
    }

    fn can_open(&self, setup: &AnyPlan) -> bool {
        external::of::<S>().can_open(setup.setup::<S>())
    }

    fn programs(&self, setup: &AnyPlan) -> Vec<String> {
        external::of::<S>().programs(setup.setup::<S>())
    }

    fn ingredients(&self, plan: &AnyPlan, outcome: &Outcome) -> Option<Vec<String>> {
        external::of::<S>().ingredients(&plan.typed(), outcome)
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

    fn releases(&self, plan: &AnyPlan) -> [Option<PathBuf>; 2] {
        external::of::<S>().releases(plan.setup::<S>())
    }

    fn in_folder(&self, plan: &AnyPlan, folder: &Path) -> Option<AnyPlan> {
        Some(plan.with::<S>(plan.setup::<S>().in_folder(folder)?))
    }

    fn surroundings(&self, setup: &AnyPlan) -> Option<(&'static str, String)> {
        setup.setup::<S>().surroundings()
    }

    fn summary(&self, setup: &AnyPlan, coverage: &Coverage) -> Vec<String> {
        external::of::<S>().summary(&setup.typed::<S>().setup, coverage)
    }

    fn left_out(&self, setup: Option<&AnyPlan>) -> Vec<LeftOut> {
        setup.map_or_else(S::left_out, |setup| external::of::<S>().left_out(&setup.typed::<S>().setup))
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

    fn list_of(&self, setup: &AnyPlan, list: &str, pattern: Option<&str>) -> Option<Result<Vec<Entry>, String>> {
        external::of::<S>().list(setup.setup::<S>(), list, pattern)
    }

    fn shortcuts(&self, plan: &AnyPlan, outcome: &Outcome) -> Vec<(String, AnyPlan)> {
        let all = external::of::<S>().shortcuts(&plan.typed(), outcome).into_iter();
        all.map(|(what, smaller)| (what, AnyPlan::new(plan.system, smaller))).collect()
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
