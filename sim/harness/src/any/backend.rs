//! The trait through which commands run a system's plans and query its system file.
//!
//! The `installed` crate implements [`Backend`]. Its defaults serve every system without a system file.

use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use super::{AnyPlan, AnySystem, PlanningResult};
use crate::{
    error::Refused,
    evidence::{Evidence, Row, Term},
    outcome::{Outcome, cause::GuiltyStep},
    plan::{Needs, RecordedFailure},
    registry::Entry,
    run::{Coverage, LeftOut, RunOptions},
    scenario::GenerateOptions,
    system::BackendHandle,
    system::PlansFor,
    text::counted,
    verdict::Verdict,
};

/// The system-specific operations that commands call on type-erased plans.
///
/// A `setup` parameter is a plan of which only the setup matters. For installed programs, the setup is the parsed
/// system file.
pub trait Backend: Sync {
    /// Runs one plan. If `limit` is set, the run should stop after that much real time, and report what was still
    /// running.
    fn run(&self, plan: &AnyPlan, options: &RunOptions, limit: Option<Duration>) -> Outcome {
        plan.system.typed.run(plan, options, limit)
    }

    /// Parses the system file at `name`, and returns it as the setup of a plan without steps. Returns `None` if this
    /// command-line argument does not name a system file.
    fn read_system_file(&self, system: &'static AnySystem, name: &Path) -> Option<Result<AnyPlan, Refused>> {
        system.typed.refuse_system_file(name).map(Err)
    }

    /// Returns the function that generates plans for a system file, or `None` if the scenarios' own generators do that.
    ///
    /// A command creates one planner, so the planner can cache what it learns about the system. A plan must not depend
    /// on which plans were generated before it.
    fn planner(&self, _setup: &AnyPlan, _plans: PlansFor) -> Option<AnyPlanner> {
        None
    }

    /// Returns a planner that aims its faults at whatever the `--focus` words name, or `None` if this system or system
    /// file does not support that.
    fn focused_planner(&self, _setup: &AnyPlan, _words: &[String]) -> Option<AnyPlanner> {
        None
    }

    /// For a failing plan that chains many rounds (groups of steps that each combine a cluster condition, an activity
    /// and a fault), returns a plan with only the round that failed. Returns `None` if there is no such round to single
    /// out.
    fn failing_round(&self, _plan: &AnyPlan, _result: &Outcome) -> Option<AnyPlan> {
        None
    }

    /// Returns the index of the first scenario and seed in `candidates` whose plan can be generated without a recording
    /// run (an extra run that finds places to inject faults). The `run` command starts with that plan, so that the user
    /// gets a first verdict quickly.
    fn first_without_recording(
        &self,
        _setup: &AnyPlan,
        _candidates: &[(&str, u64)],
        _options: &GenerateOptions,
    ) -> Option<usize> {
        None
    }

    /// Performs the recording runs, which find places to inject faults. Returns the plan of the first such run that
    /// finds a bug, unless the user listed that failure under `known`.
    fn failed_recording(&self, _setup: &AnyPlan) -> Option<AnyPlan> {
        None
    }

    /// Returns the steps, settings and faults that random plans deliberately omit for this system file, so that
    /// campaigns do not report them as gaps in coverage.
    fn left_out(&self, setup: &AnyPlan) -> Vec<LeftOut> {
        setup.system.typed.left_out()
    }

    /// Returns, as text, the parts of a system file that determine which plan each seed generates. A failure rate
    /// measured with one file does not apply to a file for which this text differs.
    fn plan_generation_inputs(&self, setup: &AnyPlan) -> String {
        setup.system.typed.identity(setup)
    }

    /// Returns the rows that the `list` command prints for the list named `list`, filtered by the name `pattern`.
    /// Returns `None` if that list does not depend on the system file.
    fn list_entries(
        &self,
        _setup: &AnyPlan,
        _list: &str,
        _pattern: Option<&str>,
    ) -> Option<Result<Vec<Entry>, String>> {
        None
    }

    /// Returns the text to print for a [`Term`], a structured identifier such as `["fault", "kill"]`. Returns `None` if
    /// the system has no wording for it.
    fn describe_term(&self, _term: &Term) -> Option<String> {
        None
    }

    /// Returns summary lines that say what a set of runs checked and did not check. `coverage` and `evidence` are
    /// totals over those runs.
    fn summary(&self, setup: &AnyPlan, _coverage: &Coverage, evidence: &Evidence) -> Vec<String> {
        let line = |(row, runs): (&Row, u64)| match row {
            Row::Gap(gap) => Some(format!("not checked: {}", setup.system.describe_term(gap))),
            Row::Notice(notice) => Some(format!("{} ({})", setup.system.describe_term(notice), counted(runs, "run"))),
            _ => None,
        };
        evidence.rows().filter_map(line).collect()
    }

    /// Returns the names of the host files that a failing run used. The saved plan records their hashes, so that
    /// `replay` can report which ones changed.
    fn used_files(&self, _result: &Outcome) -> Vec<String> {
        Vec::new()
    }

    /// Returns the names of the host files whose modification times a failing run saw. The saved plan records those
    /// times, so that `replay` can report which ones changed.
    fn timed_files(&self, _result: &Outcome) -> Vec<String> {
        Vec::new()
    }

    /// Returns the names of the host files, such as binaries and scripts, that runs of this system file will use, as
    /// far as they are known before the first run.
    fn expected_files(&self, _setup: &AnyPlan) -> Vec<String> {
        Vec::new()
    }

    /// Converts a file name returned by `used_files` or `expected_files` to its path on this host.
    fn host_path(&self, _setup: &AnyPlan, name: &str) -> PathBuf {
        name.into()
    }

    /// Returns the file names that programs can see in the system file's directory: those that the run with `result`
    /// saw, or the current ones if `result` is `None`.
    fn directory_listing(&self, _setup: &AnyPlan, _result: Option<&Outcome>) -> Vec<String> {
        Vec::new()
    }

    /// Returns the directories of the release under test and of the release to upgrade to. They come from `--path` and
    /// `--upgrade-path`, or else from the system file.
    fn release_directories(&self, _setup: &AnyPlan) -> [Option<PathBuf>; 2] {
        [None, None]
    }

    /// Returns a copy of the saved `plan` whose system file is replaced by the one in `setup`, and a sentence for each
    /// difference between the two files.
    fn rebase(&self, plan: &AnyPlan, setup: &AnyPlan) -> (AnyPlan, Vec<String>) {
        (plan.system.typed.with_setup_of(plan, setup), Vec::new())
    }

    /// Compares a saved plan with its copy that uses the current system file (see [`Backend::rebase`]). Returns an
    /// identifier for each changed setting that could hide the plan's recorded failure.
    fn changed_settings(&self, _plan: &AnyPlan, _rebased: &AnyPlan, _failure: &RecordedFailure) -> Vec<Term> {
        Vec::new()
    }

    /// Adds the system-specific conditions of a failure to `needs`, such as its workload and its releases. A later pass
    /// counts only if it meets them. The caller has already filled in the steps and the checker.
    fn add_needs(&self, _plan: &AnyPlan, _failure: &RecordedFailure, _evidence: &Evidence, _needs: &mut Needs) {}

    /// After a failure of the user's own test suite, adds test cases to `needs`, the conditions that a later pass must
    /// meet. The later run must then really pass those cases, rather than skip them. It also adds variables that the
    /// test reads.
    fn add_test_needs(&self, _plan: &AnyPlan, _result: &Outcome, _needs: &mut Needs) {}

    /// Returns the conditions of a saved plan's original failure (`needs.had`), such as its workload, that the run with
    /// `result` did not meet. If there are any, a pass does not show that the bug is fixed.
    fn unmet_needs(&self, _plan: &AnyPlan, _result: &Outcome, _needs: &Needs) -> Vec<Term> {
        Vec::new()
    }

    /// Returns `setup` with the timing settings of the saved `plan`, and a sentence for each one that differed.
    fn with_timing_of(&self, setup: &AnyPlan, _plan: &AnyPlan) -> (AnyPlan, Vec<String>) {
        (setup.clone(), Vec::new())
    }

    /// Returns variants of a failing plan that may show its bug with more seeds, the most promising first. They differ
    /// from it only in their knobs and steps.
    fn stronger_plans(&self, _plan: &AnyPlan, _result: &Outcome) -> Vec<StrongerPlan> {
        Vec::new()
    }

    /// Returns a variant in which the `missed` steps, numbered from 1, wait for an event that a fix may have put in the
    /// place of theirs. It comes with a description of that event.
    fn with_replaced_event(&self, _plan: &AnyPlan, _missed: &BTreeSet<usize>) -> Option<(String, AnyPlan)> {
        None
    }

    /// Returns variants of a regression test that look for its bug where an edit may have moved it. The `replaced`
    /// steps, numbered from 1, come from [`Backend::with_replaced_event`].
    fn other_aims(&self, _plan: &AnyPlan, _replaced: &BTreeSet<usize>) -> Vec<Aim> {
        Vec::new()
    }

    /// Returns the plan that a regression test runs for another seed. A system may vary more, such as delays.
    fn with_other_seed(&self, plan: &AnyPlan, seed: u64) -> AnyPlan {
        AnyPlan { seed, ..plan.clone() }
    }

    /// Returns the plan to save for `result`. A run may settle a choice that its plan left open, which a replay must
    /// then make in the same way.
    fn plan_as_run(&self, plan: &AnyPlan, _result: &Outcome) -> AnyPlan {
        plan.clone()
    }

    /// Returns the plan for the run that checks whether `result` repeats, if it differs from the first run's `plan`.
    /// Both are in text form.
    fn plan_for_second_run(&self, _plan: &str, _result: &Outcome) -> Option<String> {
        None
    }

    /// For a saved failing plan that now passes, returns sentences that say what this pass does not prove.
    fn caveats(&self, _plan: &AnyPlan, _result: &Outcome) -> Vec<String> {
        Vec::new()
    }

    /// If a run failed because it hung, returns the simulated time at which to halt it so that a debugger sees the
    /// hang.
    fn hangs_at_ns(&self, _result: &Outcome) -> Option<u64> {
        None
    }

    /// Prepares the directory for a command's results before the first run, for example to hide it from the test.
    fn prepare_output_directory(&self, _setup: &AnyPlan, _out: &Path) -> std::io::Result<()> {
        Ok(())
    }

    /// Whether an excuse (an event that relaxes one rule of a checker) could keep this failure from being reported.
    fn can_hide(&self, _excuse: &Term, _failure: &RecordedFailure) -> bool {
        true
    }

    /// Returns labels for the parts of a failing plan that may have caused the failure: kinds of steps, crash points,
    /// and the values that the plan picked from lists in the system file. The labels distinguish failures with the same
    /// fingerprint, and contain no commas.
    ///
    /// Returns `None` if fingerprints alone distinguish this system's failures.
    fn possible_causes(&self, _plan: &AnyPlan, _result: &Outcome) -> Option<Vec<String>> {
        None
    }

    /// Returns the parts after `when` of the `known` entry to suggest for a shrunk plan.
    fn suggested_cause(&self, plan: &AnyPlan, result: &Outcome) -> Vec<String> {
        self.possible_causes(plan, result).unwrap_or_default()
    }

    /// Whether shrinking must keep this field in the condition of a step that waits for `fact`, because it tells one
    /// bug from another.
    fn identifies_cause(&self, _fact: &str, _field: &str) -> bool {
        false
    }

    /// Returns plans with fewer steps that `shrink` tries before its general search, each with a description of the
    /// change.
    fn shrink_shortcuts(&self, _plan: &AnyPlan, _result: &Outcome) -> Vec<(String, AnyPlan)> {
        Vec::new()
    }

    /// Returns variants of a shrunk plan whose faults wait for an event instead of a fixed time, so that they survive
    /// changes in timing. The most robust one comes first, and each comes with a description of the change.
    fn event_anchored_plans(&self, _plan: &AnyPlan, _result: &Outcome) -> Vec<(String, AnyPlan)> {
        Vec::new()
    }

    /// Returns a copy of the plan without its faults. Commands run it after a violation, to see whether the failure
    /// depends on a fault. Returns `None` if the system does not support that.
    fn without_faults(&self, _plan: &AnyPlan) -> Option<AnyPlan> {
        None
    }

    /// Returns an extra line of advice for the report when the plan also fails without its faults, with this `verdict`.
    fn advice_without_faults(&self, _setup: &AnyPlan, _verdict: &Verdict) -> Option<String> {
        None
    }

    /// Searches for the step that causes a violation, by passing variants of its plan to `run`.
    fn find_cause(&self, _plan: &AnyPlan, _result: &Outcome, _search: Search, _run: RunVariant<'_>) -> Diagnosis {
        Diagnosis::default()
    }

    /// Returns the steps of a failing run that may be its cause.
    fn suspects(&self, plan: &AnyPlan, result: &Outcome) -> Vec<Suspect> {
        let has_effect = |position: usize| !result.stats.idle_steps.iter().any(|idle| idle.step == position + 1);
        let descriptions = plan.system.typed.step_descriptions(plan).into_iter().enumerate();
        let effective = descriptions.filter(|(position, _)| has_effect(*position));
        effective.map(|(position, line)| Suspect { positions: vec![position], lines: vec![line] }).collect()
    }

    /// Returns the plan without the effect of the steps at these ascending `positions`.
    fn without_steps(&self, plan: &AnyPlan, positions: &[usize]) -> AnyPlan {
        positions.iter().rev().fold(plan.clone(), |plan, position| plan.system.typed.without_step(&plan, *position))
    }

    /// Returns report lines that explain why a run failed. This may perform more runs, as far as `depth` allows.
    fn explain(&self, plan: &AnyPlan, _result: &Outcome, depth: Depth) -> Vec<String> {
        match depth {
            Depth::IfCheap | Depth::Full => plan.system.typed.explain(plan),
            // The failure's report already included the explanation, so `shrink` does not repeat it.
            Depth::Until(_) => Vec::new(),
        }
    }

    /// Returns the lines of a shell script that repeats the plan's operations on a real server. The result is empty if
    /// the plan has no such operations.
    fn reproduction_script(&self, _plan: &AnyPlan) -> Vec<String> {
        Vec::new()
    }

    /// Returns the lines that the user's own test printed, if that test is why the run failed.
    fn test_output(&self, _result: &Outcome) -> Vec<String> {
        Vec::new()
    }

    /// Whether the `open` command can start a program on the state that a failing run of this system file leaves
    /// behind.
    fn can_open(&self, _setup: &AnyPlan) -> bool {
        true
    }

    /// Whether this binary has the `enter` command, which runs the user's commands on the machines of a replayed run.
    /// If so, failure reports suggest it.
    fn can_enter(&self) -> bool {
        false
    }
}

/// The backend of a system that has none of its own.
pub(super) struct WithoutSystemFile;

impl Backend for WithoutSystemFile {}

/// A type-erased function that generates the plan for a scenario name and a seed. [`AnyPlan::erase_planner`] creates
/// one.
pub type AnyPlanner = Arc<dyn Fn(&str, u64, &GenerateOptions) -> PlanningResult + Send + Sync>;

/// Runs a variant of a failing plan, and collects its story if the flag is set. Returns `None` if the command is
/// interrupted or out of time.
pub type RunVariant<'a> = &'a mut dyn FnMut(&AnyPlan, bool) -> Option<Outcome>;

/// A variant of a failing plan that may be a better regression test.
#[derive(Clone)]
pub struct StrongerPlan {
    /// The variant.
    pub plan: AnyPlan,
    /// The number of steps in a round, if the variant repeats its steps.
    pub round: Option<usize>,
}

/// A variant of a regression test that looks for its bug in another place.
pub struct Aim {
    /// The variant.
    pub plan: AnyPlan,
    /// The position of a step that should wait for each of its matching events in turn.
    pub position: Option<usize>,
}

/// A step that a failure may need, or several that take effect at once.
pub struct Suspect {
    /// The positions of the steps in their plan.
    pub positions: Vec<usize>,
    /// The report lines that describe them.
    pub lines: Vec<String>,
}

/// How far [`Backend::find_cause`] goes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Search {
    /// It tests only the steps that the failing run points to.
    Guess,
    /// It also bisects the faults if the guess is wrong.
    Thorough,
}

/// The results of [`Backend::find_cause`].
#[derive(Default)]
pub struct Diagnosis {
    /// The step without which one run passes.
    pub guilty: Option<GuiltyStep>,
    /// A shorter plan that fails too. Without a guilty step, it may show another bug.
    pub cut: Option<CutPlan>,
    /// The verdict of a run without faults, if the search included one.
    pub control: Option<Verdict>,
    /// The report lines that describe the experiments.
    pub lines: Vec<String>,
    /// Whether the failure also occurred without any power loss.
    pub fails_without_power_loss: bool,
}

/// A failing plan that is cut down to the suspected steps.
pub struct CutPlan {
    /// The shorter plan.
    pub plan: AnyPlan,
    /// The result of its run, whose fingerprint may differ from the original one.
    pub result: Outcome,
    /// The position of the suspected step in the shorter plan.
    pub suspect: usize,
}

impl std::fmt::Debug for CutPlan {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("CutPlan").field("result", &self.result).finish_non_exhaustive()
    }
}

/// How much effort [`Backend::explain`] may spend on extra runs to explain a failure.
#[derive(Clone, Copy, Debug)]
pub enum Depth {
    /// The user did not ask for an explanation, so the report includes one only if it is cheap.
    IfCheap,
    /// `shrink` asked for the explanation, and its time budget ends at this instant.
    Until(std::time::Instant),
    /// The user asked for the explanation, and waits however long it takes.
    Full,
}

/// Wraps a backend for [`System::backend`](crate::System::backend).
pub fn handle(backend: &'static dyn Backend) -> BackendHandle {
    BackendHandle(Box::new(backend))
}

pub(super) fn from_handle(handle: BackendHandle) -> &'static dyn Backend {
    *handle.0.downcast::<&'static dyn Backend>().expect("`handle` makes the result of `System::backend`")
}
