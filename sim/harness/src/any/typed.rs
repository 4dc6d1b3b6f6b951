//! The operations on a type-erased system that need its concrete plan, setup and event types.
//!
//! Each method recovers the typed plan, calls generic code, and erases the type of the result. This file is compiled
//! once for each system, so keep its methods thin.

use std::{io::BufRead, marker::PhantomData, path::Path, time::Duration};

use super::{AnyPlan, AnySystem};
use crate::{
    aiming::Recording,
    check::{Checks, Tally, Violation},
    error::Refused,
    event::{
        Event, Header,
        file::{FileError, Reader},
        readable,
    },
    migrate::Renamed,
    outcome::Outcome,
    plan::{Knobs, Place, Plan, PlanError, Remark, When, step::describe_step},
    registry::{self, List},
    run::{LeftOut, RunOptions},
    scenario::{self, GenerateOptions},
    shrink::{self, Attempt, Search},
    system::{Setup as _, State, System, Tried},
};

/// An object-safe wrapper around the generic functions of a [`System`] and its plans. `PhantomData<S>` implements it.
///
/// A `system` parameter must be the [`AnySystem`] that owns this object. A `setup` parameter is a plan of which only
/// the setup matters.
pub(crate) trait TypedOperations: Sync {
    /// Runs a plan, within a real-time `limit` if there is one.
    fn run(&self, plan: &AnyPlan, options: &RunOptions, limit: Option<Duration>) -> Outcome;
    /// See [`System::explain`].
    fn explain(&self, plan: &AnyPlan) -> Vec<String>;
    /// See [`System::refuse_system_file`].
    fn refuse_system_file(&self, name: &Path) -> Option<Refused>;
    /// Returns a copy of the plan with another setup.
    fn with_setup_of(&self, plan: &AnyPlan, setup: &AnyPlan) -> AnyPlan;
    /// Parses the text of a plan, including the `[recorded.*]` tables that describe its earlier failure.
    fn parse(&self, system: &'static AnySystem, text: &str) -> Result<AnyPlan, PlanError>;
    /// Finds the names in a plan's text that were renamed after a release, with their lines and columns, so that
    /// commands can suggest the new names.
    fn old_names(&self, text: &str) -> Vec<(Place, &'static Renamed)>;
    /// Checks a parsed plan for likely mistakes that the lenient parser accepts. `text` is the plan's source. Returns
    /// hints and warnings for the user, or an error if the plan should not run.
    fn review(&self, plan: &AnyPlan, text: &str) -> Result<Vec<Remark>, PlanError>;
    /// Maps an old name or an alias of a kind of step to its current name. Returns any other name unchanged.
    fn current_step_name<'a>(&self, name: &'a str) -> &'a str;
    /// Prints the part of a plan that comes before its knobs and steps. Unless the setup is a system file, that part
    /// ends before the setup, because shrinking changes it.
    fn head_text(&self, plan: &AnyPlan) -> String;
    /// Prints a plan as TOML.
    fn plan_text(&self, plan: &AnyPlan) -> String;
    /// Prints each step of a plan as it appears in the plan file.
    fn step_texts(&self, plan: &AnyPlan) -> Vec<String>;
    /// Hashes the steps and triggers of a plan.
    fn steps_hash(&self, plan: &AnyPlan) -> u64;
    /// Returns the text that identifies the system under test, regardless of where its file is. A campaign resumes only
    /// if this text is unchanged.
    fn identity(&self, setup: &AnyPlan) -> String;
    /// Returns a copy of the plan without the step at the zero-based `position`.
    fn without_step(&self, plan: &AnyPlan, position: usize) -> AnyPlan;
    /// Describes each step of a plan as timelines do.
    fn step_descriptions(&self, plan: &AnyPlan) -> Vec<String>;
    /// Returns when each step takes effect.
    fn schedule(&self, plan: &AnyPlan) -> Vec<When>;
    /// Returns the plan with another [schedule](Self::schedule).
    fn with_schedule(&self, plan: &AnyPlan, schedule: Vec<When>) -> AnyPlan;
    /// Returns the plan with these checkers disabled.
    fn without_checks(&self, plan: AnyPlan, names: &[String]) -> AnyPlan;
    /// Generates a plan with the scenario's own generator, rather than with the planner of a system file. Panics if the
    /// scenario does not exist.
    fn generate(&self, system: &'static AnySystem, request: PlanRequest<'_>, options: &GenerateOptions) -> AnyPlan;
    /// Returns the plan of the recording run. Panics unless the system [aims its faults](System::aiming).
    fn recording_plan(&self, system: &'static AnySystem) -> AnyPlan;
    /// Generates the plan for a scenario and a seed with the help of `recording`. Panics unless the system aims faults.
    fn aim(
        &self,
        system: &'static AnySystem,
        scenario: &str,
        seed: u64,
        options: &GenerateOptions,
        recording: &Recording,
    ) -> AnyPlan;
    /// Returns a copy of `setup` that runs the programs in the `--path` and `--upgrade-path` directories.
    fn with_paths(&self, setup: &AnyPlan, path: Option<&Path>, upgrade: Option<&Path>) -> Result<AnyPlan, String>;
    /// Returns the variants of `plan` that differ in one choice. A choice is a list of values in the system file
    /// `setup`, of which a plan picks one.
    ///
    /// There is one item per choice: a label for the value that `plan` picked, and a copy of `plan` for each other
    /// value.
    fn other_choices(&self, plan: &AnyPlan, setup: &AnyPlan) -> Vec<(String, Vec<AnyPlan>)>;
    /// Returns a copy of a saved plan that runs the current container images instead of its pinned ones, and the
    /// programs in the `--path` and `--upgrade-path` directories.
    fn with_current_releases(
        &self,
        plan: &AnyPlan,
        path: Option<&Path>,
        upgrade: Option<&Path>,
    ) -> Result<AnyPlan, String>;
    /// Returns a sentence for each value that the plan pins and that has changed since, such as the digest of an image
    /// tag.
    fn outdated_pins(&self, plan: &AnyPlan) -> Vec<String>;
    /// Fails if a program that the plan runs is older than its sources.
    fn require_current_build(&self, plan: &AnyPlan) -> Result<(), String>;
    /// Returns a copy of the plan that reads its files from `directory` instead of the system file's directory, or
    /// `None` if the system uses no files. `confirm --old` uses this to test an older copy of the user's files.
    fn in_directory(&self, plan: &AnyPlan, directory: &Path) -> Option<AnyPlan>;
    /// Returns the name and value of an environment variable to set for all workers. It gives them a snapshot of what
    /// the command saw when it started, such as the files next to the system file.
    fn worker_environment_variable(&self, setup: &AnyPlan) -> Option<(&'static str, String)>;
    /// Starts a search for a smaller version of a failing plan.
    fn start_shrinking(&self, plan: &AnyPlan) -> Box<dyn AnySearch>;
    /// Returns a function that describes the lines of the event file with this header in readable text.
    fn event_narrator<'a>(&self, header: &'a Header) -> EventNarrator<'a>;
    /// Runs a plan once with each of `defects` (historical bugs) enabled, and returns the verdict and CPU time of each
    /// run. Returns `None` if the system has no faster way than separate runs.
    fn try_defects(&self, plan: &AnyPlan, defects: &[String]) -> Option<Vec<Tried>>;
    /// Passes the events in a file to all checkers but the `disabled` ones. The outer error names an unknown checker.
    fn check_events(
        &self,
        file: &mut dyn BufRead,
        disabled: &[String],
    ) -> anyhow::Result<Result<CheckedFile, FileError>>;
    /// Returns all lists that the `list` command can print for this system.
    fn lists(&self) -> Vec<List>;
    /// Returns the names of the extra scenarios (plan generators) that the system file in `setup` adds to those of the
    /// system.
    fn scenarios(&self, setup: &AnyPlan) -> Vec<String>;
    /// Returns the steps, settings and faults that the system's random plans deliberately omit, so that campaigns do
    /// not report them as gaps in coverage.
    fn left_out(&self) -> Vec<LeftOut>;
    /// Makes all later runs nondeterministic, to test that the `determinism` command notices.
    fn leak_entropy(&self);
}

/// The checkers' findings in an event file.
pub(crate) struct CheckedFile {
    pub version: u32,
    pub nodes: Vec<String>,
    pub events: u64,
    pub tallies: Vec<Tally>,
    /// The checkers that skip some of their rules, because an event file has no plan.
    pub partial: &'static [&'static str],
    pub violations: Vec<Violation>,
}

/// Selects the plan to generate: the scenario's name, the setup from a system file (if any), and the seed.
pub(crate) type PlanRequest<'a> = (&'a str, Option<&'a AnyPlan>, u64);

/// A function that describes the events in an event file for people. Its arguments are one JSON line of the file, and
/// the flag `should_apply`. It tracks the system's state, so that it can show process names instead of ids.
///
/// If `should_apply` is set, the function only applies the event to that state, and returns `None`. Otherwise it leaves
/// the state unchanged, and returns the event's time in nanoseconds and a readable description.
pub(crate) type EventNarrator<'a> = Box<dyn FnMut(&str, bool) -> serde_json::Result<Option<(u64, String)>> + 'a>;

/// A type-erased [`Search`], which proposes smaller versions of a failing plan for `shrink` to run.
pub(crate) trait AnySearch {
    /// Builds the untried candidates of the current pass one by one: those that remove steps, or else the others.
    fn candidates(&self, removes_steps: bool) -> Box<dyn Iterator<Item = (Simplification, AnyPlan)> + '_>;
    /// Continues from a candidate that reproduced the failure.
    fn adopt(&mut self, simplification: Simplification, plan: &AnyPlan);
    /// Ends the current pass, because no further candidate reproduced the failure.
    fn reject(&mut self);
    /// Whether the current pass only tries many seeds for the removal of single steps.
    fn is_in_last_round(&self) -> bool;
    fn is_finished(&self) -> bool;
}

/// The change that leads to a candidate of an [`AnySearch`].
#[derive(Clone)]
pub(crate) struct Simplification {
    pub description: String,
    reduction_index: usize,
}

impl<S: System> TypedOperations for PhantomData<S> {
    fn run(&self, plan: &AnyPlan, options: &RunOptions, limit: Option<Duration>) -> Outcome {
        match limit {
            Some(limit) => S::run_within(&plan.typed(), options, limit),
            None => S::run(&plan.typed(), options),
        }
    }

    fn explain(&self, plan: &AnyPlan) -> Vec<String> {
        let plan = plan.typed();
        S::explain(&plan).unwrap_or_else(|| crate::losses::explain(&plan))
    }

    fn refuse_system_file(&self, name: &Path) -> Option<Refused> {
        S::refuse_system_file(name)
    }

    fn with_setup_of(&self, plan: &AnyPlan, setup: &AnyPlan) -> AnyPlan {
        plan.erase_plan(Plan::<S> { setup: setup.setup::<S>().clone(), ..plan.typed() })
    }

    fn parse(&self, system: &'static AnySystem, text: &str) -> Result<AnyPlan, PlanError> {
        AnyPlan::new(system, Plan::<S>::parse(text, &system.vocabulary)?).with_recorded_tables(text)
    }

    fn old_names(&self, text: &str) -> Vec<(Place, &'static Renamed)> {
        Plan::<S>::old_names(text)
    }

    fn review(&self, plan: &AnyPlan, text: &str) -> Result<Vec<Remark>, PlanError> {
        plan.typed::<S>().review(text)
    }

    fn current_step_name<'a>(&self, name: &'a str) -> &'a str {
        Plan::<S>::step_name(name)
    }

    fn head_text(&self, plan: &AnyPlan) -> String {
        let plan = plan.typed::<S>();
        let knobs = Knobs::default();
        let text = Plan { knobs, trigger: Vec::new(), steps: Vec::new(), recorded: None, ..plan }.to_string();
        let setup_start = S::Setup::KEYS.iter().filter_map(|key| text.find(&format!("\n{key} = "))).min();
        match setup_start.filter(|_| !S::NEEDS_SYSTEM_FILE) {
            Some(newline) => text[..=newline].to_owned(),
            None => text,
        }
    }

    fn plan_text(&self, plan: &AnyPlan) -> String {
        plan.typed::<S>().to_string()
    }

    fn step_texts(&self, plan: &AnyPlan) -> Vec<String> {
        let mut texts = vec![String::new(); plan.body.steps.len()];
        for (step, text) in plan.typed::<S>().steps.iter().zip(&mut texts) {
            step.write(text);
        }
        texts
    }

    fn steps_hash(&self, plan: &AnyPlan) -> u64 {
        let plan = plan.typed_body::<S>();
        let mut text = plan.trigger.join("\n");
        plan.steps.iter().for_each(|step| step.write(&mut text));
        xxhash_rust::xxh3::xxh3_64(text.as_bytes())
    }

    fn identity(&self, setup: &AnyPlan) -> String {
        setup.setup::<S>().identity()
    }

    fn without_step(&self, plan: &AnyPlan, position: usize) -> AnyPlan {
        AnyPlan::new(plan.system, shrink::without_step(&plan.typed::<S>(), position))
    }

    fn without_checks(&self, plan: AnyPlan, names: &[String]) -> AnyPlan {
        let mut typed = plan.typed::<S>();
        typed.without_checks = Vec::from_iter(std::collections::BTreeSet::from_iter(names.iter().cloned()));
        plan.with_body_of(AnyPlan::new(plan.system, typed))
    }

    fn step_descriptions(&self, plan: &AnyPlan) -> Vec<String> {
        let steps = plan.typed::<S>().steps;
        steps.iter().enumerate().map(|(position, step)| describe_step(position, &step.action)).collect()
    }

    fn schedule(&self, plan: &AnyPlan) -> Vec<When> {
        plan.typed::<S>().steps.into_iter().map(|step| step.when).collect()
    }

    fn with_schedule(&self, plan: &AnyPlan, schedule: Vec<When>) -> AnyPlan {
        let mut typed = plan.typed::<S>();
        for (step, when) in typed.steps.iter_mut().zip(schedule) {
            step.when = when;
        }
        plan.with_body_of(AnyPlan::new(plan.system, typed))
    }

    fn with_paths(&self, setup: &AnyPlan, path: Option<&Path>, upgrade: Option<&Path>) -> Result<AnyPlan, String> {
        let typed = setup.typed::<S>();
        Ok(AnyPlan::new(setup.system, Plan { setup: typed.setup.with_paths(path, upgrade)?, ..typed }))
    }

    fn generate(
        &self,
        system: &'static AnySystem,
        (name, setup, seed): PlanRequest<'_>,
        options: &GenerateOptions,
    ) -> AnyPlan {
        let scenario = scenario::find::<S>(name).expect("commands check the names of scenarios");
        let mut plan = (scenario.generate)(seed, options);
        if let Some(setup) = setup {
            plan.setup = setup.setup::<S>().clone();
        }
        AnyPlan::new(system, plan)
    }

    fn recording_plan(&self, system: &'static AnySystem) -> AnyPlan {
        AnyPlan::new(system, (S::aiming().expect("the system aims its faults").recording_plan)())
    }

    fn aim(
        &self,
        system: &'static AnySystem,
        scenario: &str,
        seed: u64,
        options: &GenerateOptions,
        recording: &Recording,
    ) -> AnyPlan {
        let generate = S::aiming().expect("the system aims its faults").generate;
        AnyPlan::new(system, generate(scenario, seed, options, recording))
    }

    fn other_choices(&self, plan: &AnyPlan, setup: &AnyPlan) -> Vec<(String, Vec<AnyPlan>)> {
        let to_plans = |setups: Vec<S::Setup>| setups.into_iter().map(|setup| plan.with_setup::<S>(setup)).collect();
        let choices = setup.setup::<S>().other_choices(plan.setup::<S>());
        choices.into_iter().map(|(choice, setups)| (choice, to_plans(setups))).collect()
    }

    fn with_current_releases(
        &self,
        plan: &AnyPlan,
        path: Option<&Path>,
        upgrade: Option<&Path>,
    ) -> Result<AnyPlan, String> {
        Ok(plan.with_setup::<S>(plan.setup::<S>().renewed(path, upgrade)?))
    }

    fn outdated_pins(&self, plan: &AnyPlan) -> Vec<String> {
        plan.setup::<S>().outdated()
    }

    fn require_current_build(&self, plan: &AnyPlan) -> Result<(), String> {
        plan.setup::<S>().require_current_build()
    }

    fn in_directory(&self, plan: &AnyPlan, directory: &Path) -> Option<AnyPlan> {
        Some(plan.with_setup::<S>(plan.setup::<S>().in_folder(directory)?))
    }

    fn worker_environment_variable(&self, setup: &AnyPlan) -> Option<(&'static str, String)> {
        setup.setup::<S>().surroundings()
    }

    fn start_shrinking(&self, plan: &AnyPlan) -> Box<dyn AnySearch> {
        let search = Search::new(&plan.typed::<S>(), &plan.system.vocabulary)
            .keeping_fields(|fact, field| plan.system.backend.identifies_cause(fact, field));
        Box::new(ErasedSearch { system: plan.system, search })
    }

    fn event_narrator<'a>(&self, header: &'a Header) -> EventNarrator<'a> {
        let mut state: S::State = State::new(header);
        let facts = S::facts();
        Box::new(move |line, should_apply| {
            let event: Event<S> = serde_json::from_str(line)?;
            if should_apply {
                state.on(&event);
                return Ok(None);
            }

            let node = header.nodes.get(usize::from(event.node)).map_or("", String::as_str);
            let is_short = false;
            let description = readable::event(&event.body, &facts, &state, is_short);
            Ok(Some((event.time_ns, format!("{node}: {description}"))))
        })
    }

    fn try_defects(&self, plan: &AnyPlan, defects: &[String]) -> Option<Vec<Tried>> {
        S::try_defects(&plan.typed(), defects)
    }

    fn check_events(
        &self,
        file: &mut dyn BufRead,
        disabled: &[String],
    ) -> anyhow::Result<Result<CheckedFile, FileError>> {
        let reader = match Reader::<S, _>::new(file) {
            Ok(reader) => reader,
            Err(error) => return Ok(Err(error)),
        };
        let (version, nodes) = (reader.version(), reader.header().nodes.clone());
        let mut checks = Checks::<S>::without(reader.header(), disabled)?;
        let mut events = 0;
        for event in reader {
            match event {
                Ok(event) => _ = checks.on(&event),
                Err(error) => return Ok(Err(error)),
            }
            events += 1;
        }
        checks.finish();
        let (tallies, violations) = (checks.tallies().to_vec(), checks.violations().to_vec());
        let partial = <S::Context as crate::system::Context<S>>::PARTIAL_WITHOUT_PLAN;
        Ok(Ok(CheckedFile { version, nodes, events, tallies, partial, violations }))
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

/// Implements [`AnySearch`] by converting the candidates of a typed shrinking [`Search`] to [`AnyPlan`]s.
struct ErasedSearch<S: System> {
    system: &'static AnySystem,
    search: Search<'static, S>,
}

impl<S: System> AnySearch for ErasedSearch<S> {
    fn candidates(&self, removes_steps: bool) -> Box<dyn Iterator<Item = (Simplification, AnyPlan)> + '_> {
        Box::new(self.search.untried(removes_steps).map(|Attempt { what, plan, reduction_index }| {
            (Simplification { description: what, reduction_index }, AnyPlan::new(self.system, plan))
        }))
    }

    fn adopt(&mut self, Simplification { description, reduction_index }: Simplification, plan: &AnyPlan) {
        self.search.adopt(Attempt { what: description, plan: plan.typed(), reduction_index });
    }

    fn reject(&mut self) {
        self.search.reject();
    }

    fn is_finished(&self) -> bool {
        self.search.is_finished()
    }

    fn is_in_last_round(&self) -> bool {
        self.search.is_in_last_round()
    }
}
