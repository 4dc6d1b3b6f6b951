//! The `run` command: generates plans from seeds, runs them, and saves the plans that fail.
//!
//! Runs finish in any order, but results are reported in plan order, so the output is the same for any number of
//! workers. Each failure is saved as soon as it occurs, so an interruption loses nothing.
//!
//! The `test` command uses the same code, with a system that its command line describes.
//!
//! | module | contents |
//! |---|---|
//! | `summary` | the combined results, and the exit status |
//! | `overtime` | the further seeds of a search that has not met all declarations |
//! | `cases` | the failing cases of a user's test suite, each with its seeds and its cause |
//! | `experiments` | the extra runs that explain failures, and the grouping by cause |
//! | `print` | prints the summary as text or JSON, and reports it to CI servers |

mod cases;
mod experiments;
mod overtime;
mod print;
mod summary;

use std::{
    cell::LazyCell,
    collections::{BTreeMap, BTreeSet},
    ops::ControlFlow,
    path::{Path, PathBuf},
};

pub(super) use self::print::report;
use self::{
    experiments::{FirstFailure, Symptom},
    overtime::Overtime,
    summary::{FailedRun, Results, Summary},
};
use crate::{
    any::{AnyPlan, AnySystem, PlanningResult, Systems},
    campaign::{self, failure_text, overwrite, planned::PlanRunner, save},
    cli::{
        focus::{Focus, Until},
        input,
        known::Known,
        output::{
            self,
            case::Case,
            json, progress,
            server::{self, Server},
        },
        seeds::Seeds,
        test::{EARLY_LINES_MAX, Experiments},
        tested::{Paths, TestedSystem},
    },
    error::Refused,
    exit, known,
    plan::Nanos,
    pool::{FinishedJob, Pool, capacity, interrupt, worker::Job},
    scenario::GenerateOptions,
    text::{self, counted},
    verdict::Class,
    version,
};

/// `run` picks its first job among this many. It prefers a job whose plan needs no slow recording run (a preliminary
/// run that finds the points at which to inject faults), so that the first verdict comes soon.
const FIRST_JOB_CANDIDATES: u64 = 200;

/// A Rust node can reach the host past libc, and its runs share a process. So its first run and one in this many others
/// must repeat in a fresh one.
const SPOT_CHECK_ONE_IN: u64 = 100;

/// The text below the options in `run --help`, which lists the exit statuses.
const AFTER_HELP: &str = "\
Exit status:
  0    the runs passed, apart from known failures and a few that were unarmed
  1    a run failed: a checker reported a violation that is not known
  2    usage error, or a failure that cannot be saved
  3    no run failed, but they prove nothing: too many were unarmed, some are silent or have no verdict, or none passed;
       or something that the test declares cannot be checked, or never ran, even with up to twice as many further
       seeds; or known failures ended most random runs; or the verdict depends on a key that the system file lacks
  4    nothing ran
  130  interrupted; the failures so far are saved";

/// Arguments of `run`.
#[derive(clap::Args)]
#[command(after_help = AFTER_HELP)]
pub struct Args {
    /// Scenarios to run, or a system file [default: all scenarios; `list scenarios` shows them]
    #[arg(value_name = "SCENARIO|SYSTEM.toml")]
    pub(super) scenarios: Vec<String>,
    /// Runs a single seed
    #[arg(long, value_name = "N", conflicts_with = "seeds")]
    pub(super) seed: Option<u64>,
    /// Seeds to run, both ends included
    #[arg(long, value_name = "A..B", default_value = "1..20")]
    pub(super) seeds: Seeds,
    /// Enables a historic defect; repeatable. Without scenarios, runs those that re-enact it
    #[arg(long, value_name = "ID")]
    pub(super) defect: Vec<String>,
    /// Disables a checker; repeatable
    #[arg(long, value_name = "NAME")]
    pub(super) without_check: Vec<String>,
    #[command(flatten)]
    pub(super) paths: Paths,
    #[command(flatten)]
    pub(super) focus: Focus,
    #[command(flatten)]
    pub(super) known: Known,
    #[command(flatten)]
    pub(super) pool: PoolArgs,
    /// Stops at the first failure, ignoring known failures
    #[arg(long)]
    pub(super) fail_fast: bool,
    #[command(flatten)]
    pub(super) until: Until,
    /// Starts no further seed once the runs have taken this many steps, or system calls
    #[arg(long, value_name = "N")]
    pub(super) work_max: Option<u64>,
    /// Directory for the plans and reports of failures
    #[arg(long, value_name = "DIR", default_value = "target/reenact")]
    pub(super) out: PathBuf,
    /// Also shows what the runs checked, the re-enacted upstream issues, the faults that took effect, and idle steps
    #[arg(short, long)]
    pub(super) verbose: bool,
    /// Prints one JSON object
    #[arg(long)]
    pub(super) json: bool,
    #[command(flatten)]
    pub(super) server: server::Args,
}

/// Arguments for the worker processes.
#[derive(clap::Args)]
pub struct PoolArgs {
    /// Number of worker processes [default: number of CPUs, if each gets 512 MiB of memory]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..))]
    jobs: Option<u16>,
    /// Wall-clock timeout for each run [default: 2m; for installed programs, 10m]
    #[arg(long, value_name = "TIME", value_parser = parse_timeout)]
    run_timeout: Option<Nanos>,
}

impl PoolArgs {
    /// Returns the settings of a worker pool for `system`, with `--jobs` and `--run-timeout` applied. The pool runs
    /// each plan once, even if it fails.
    pub fn pool(&self, system: &'static AnySystem) -> Pool {
        Pool::new(system, jobs(self.jobs), self.run_timeout)
    }

    /// Returns the settings of a worker pool that reruns each failure in a fresh process, to check that it reproduces.
    /// `--jobs` and `--run-timeout` are applied.
    pub fn confirming_pool(&self, system: &'static AnySystem) -> Pool {
        Pool { confirm_failures: true, ..self.pool(system) }
    }
}

/// Returns the number of worker processes: the value of `--jobs`, or as many as the host has room for.
pub fn jobs(requested: Option<u16>) -> usize {
    requested.map_or_else(capacity::default_workers, usize::from)
}

/// Returns the `--run-timeout` of a parsed command line, whichever subcommand has it.
pub(super) fn requested_timeout(matches: &clap::ArgMatches) -> Option<Nanos> {
    match matches.subcommand() {
        Some((_, arguments)) => requested_timeout(arguments),
        None => matches.try_get_one("run_timeout").ok().flatten().copied(),
    }
}

/// Parses the value of `--run-timeout`, a duration greater than zero.
fn parse_timeout(text: &str) -> Result<Nanos, String> {
    match text.parse::<Nanos>() {
        Ok(Nanos::ZERO) => Err("the timeout must be more than zero".to_owned()),
        Ok(time) => Ok(time),
        Err(error) => Err(error.to_string()),
    }
}

/// Whether `run` or `test` is testing a system under faults, or a user's test suite by itself. The two are summarized
/// differently.
#[derive(Clone, Copy)]
pub(super) enum RunKind<'a> {
    /// A system under faults. It may have a user's test as its workload.
    System,
    /// A user's test suite that runs without any servers from a system file, with the extra runs that diagnose its
    /// failures.
    StandaloneTest(&'a dyn Experiments),
}

/// All the runs that one `run` or `test` command asks for: each combination of scenario and seed. A job's number
/// determines its plan, so plans are generated only when they are needed.
pub(super) struct Jobs<'a> {
    tested: &'a TestedSystem,
    args: &'a Args,
    kind: RunKind<'a>,
    scenarios: Vec<&'static str>,
    seeds: Seeds,
    /// The options for generating plans, which hold the defects from `--defect`.
    generate: GenerateOptions,
    /// The CI destinations to which the results are reported.
    server: Server,
}

/// Runs the `run` command: runs every scenario with every seed, prints the results, and returns the exit status.
pub fn run(systems: Systems, args: Args) -> anyhow::Result<u8> {
    let (tested, named) = TestedSystem::from_arguments(systems, &args.scenarios, &args.paths)?;
    let tested = tested.with_focus(&args.focus, &named)?.with_known(systems, &args.known)?;
    let jobs = Jobs::new(&tested, named, &args, RunKind::System)?;
    jobs.announce();
    let status = report(&jobs, run_scenarios(&jobs)?)?;
    if status == exit::PASSED && !args.json && args.scenarios.is_empty() && args.defect.is_empty() {
        output::print(&try_next_hints(systems, tested.system));
    }
    Ok(status)
}

/// Runs all jobs, saves their failures, and returns the summary. It prints only progress, and leaves the results to
/// [`report`].
pub(super) fn run_scenarios(jobs: &Jobs<'_>) -> anyhow::Result<Summary> {
    let first = jobs.first_job();
    let skips_seeds = matches!(jobs.kind, RunKind::StandaloneTest(test) if test.skips_seeds());
    let results = if skips_seeds { Results::default() } else { run_all(jobs, first, &|| false)?.examine(jobs.args)? };
    Ok(summarize(jobs, first, results))
}

/// Runs a test's seeds while its baseline is still running. If the baseline then blames Reenact for a failure, that
/// failure may have hidden others, so this removes the saved plans and returns `None`.
pub(super) fn run_beside_baseline(jobs: &Jobs<'_>, test: &dyn Experiments) -> anyhow::Result<Option<Summary>> {
    let first = jobs.first_job();
    let are_obsolete = || test.skips_seeds() || !matches!(test.revised_setup(), Ok(None));
    let runs = run_all(jobs, first, &|| !test.is_undecided() && are_obsolete())?;
    if !are_obsolete() {
        return Ok(Some(summarize(jobs, first, runs.examine(jobs.args)?)));
    }

    for failure in runs.results.failures.into_values() {
        failure.files?.remove()?;
    }
    if !jobs.args.json && !test.skips_seeds() {
        output::print_error("the seeds start again, and ignore the failures that occur only under Reenact");
    }
    Ok(None)
}

/// Combines the `results` of all jobs. `first` is the number of the job that ran first.
fn summarize(jobs: &Jobs<'_>, first: u64, results: Results) -> Summary {
    // The summary needs only the system file. Every plan contains it, including that of a failed recording run.
    let setup = jobs.plan(first).unwrap_or_else(|unplanned| unplanned.recording);
    let pool = jobs.args.pool.pool(setup.system);
    let results = Results { is_search: jobs.is_search(), ..results };
    Summary::new(&setup, results, jobs.kind, &pool, &jobs.args.out)
}

impl<'a> Jobs<'a> {
    /// Validates the arguments, and prepares the output directory. `named` are the scenarios from the command line.
    /// Also installs the signal handler, so that Ctrl-C stops the runs gracefully.
    pub(super) fn new(
        tested: &'a TestedSystem,
        named: Vec<&'static str>,
        args: &'a Args,
        kind: RunKind<'a>,
    ) -> anyhow::Result<Self> {
        let system = tested.system;
        let defects = input::validate_defects(system, &args.defect)?;
        input::validate_names("checker", &args.without_check, system.checkers.iter().map(|check| check.name))?;
        let scenarios = choose_scenarios(tested, named, &defects)?;
        let seeds = args.seed.map_or(args.seeds, |seed| Seeds { first: seed, last: seed });

        let server = args.server.server()?;
        overwrite::out_folder("--out", &args.out)?;
        if let Some(setup) = tested.setup() {
            system.backend.prepare_output_directory(setup, &args.out)?;
        }
        interrupt::listen()?;
        Ok(Self { tested, args, kind, scenarios, seeds, generate: GenerateOptions { defects }, server })
    }

    /// Prints the size of the search, such as "2 scenarios × 20 seeds". Prints nothing with `--json`, or for a user's
    /// test suite that runs by itself.
    pub(super) fn announce(&self) {
        if !self.args.json && matches!(self.kind, RunKind::System) {
            let scenarios = counted(self.scenarios.len() as u64, "scenario");
            let bound = if self.args.work_max.is_some() { "up to " } else { "" };
            output::print(&format!("{scenarios} × {bound}{}\n", counted(self.seeds.count(), "seed")));
        }
    }

    /// Returns the number of jobs: scenarios times seeds.
    fn total(&self) -> u64 {
        self.seeds.count().saturating_mul(self.scenarios.len() as u64)
    }

    /// Whether the plans are for a system file or a `Cluster`, and have no focus.
    fn is_search(&self) -> bool {
        matches!(self.kind, RunKind::System) && self.tested.system.has_obligations() && self.tested.focus().is_empty()
    }

    /// Whether `--work-max` ends the runs after this job. Each scenario gets the same seeds.
    fn is_out_of_work(&self, number: u64, work: u64) -> bool {
        self.args
            .work_max
            .is_some_and(|limit| work >= limit && (number + 1).is_multiple_of(self.scenarios.len() as u64))
    }

    /// Maps a job number to its scenario and seed. The numbers from [`Self::total`] on have further seeds.
    fn scenario_and_seed(&self, number: u64) -> (&'static str, u64) {
        let Self { scenarios, seeds, .. } = self;
        let scenario_count = scenarios.len() as u64;
        if self.tested.system.needs_system_file || self.args.work_max.is_some() || number >= self.total() {
            // Installed programs are slow. Their scenarios take turns, so that an interrupted command has tested each.
            (scenarios[(number % scenario_count) as usize], seeds.first.wrapping_add(number / scenario_count))
        } else {
            (scenarios[(number / seeds.count()) as usize], seeds.first + number % seeds.count())
        }
    }

    /// Generates the plan for a job number. That may need a recording run, which finds the points at which to inject
    /// faults. If that run fails, the error holds its plan.
    fn plan(&self, number: u64) -> PlanningResult {
        let (scenario, seed) = self.scenario_and_seed(number);
        let planned = self.tested.try_plan(scenario, seed, &self.generate);
        let names = &self.args.without_check;
        if names.is_empty() {
            return planned;
        }
        planned.map(|plan| self.tested.system.typed.without_checks(plan, names))
    }

    /// Whether each run must hash its trace. Otherwise, as in `fuzz`, the pool repeats a failing run for its hash.
    fn needs_all_hashes(&self) -> bool {
        // JSON has the hashes of unarmed runs, and known failures are saved without a second run.
        !self.tested.system.is_declared || self.args.json || self.args.known.is_given()
    }

    /// Returns the number of the job to run first. If possible, that is a job whose plan can be generated without a
    /// slow preliminary run, so that the user soon sees a verdict.
    fn first_job(&self) -> u64 {
        // `--fail-fast` reports the lowest seed that fails, so it must keep the order.
        if self.args.fail_fast || self.args.work_max.is_some() || !self.tested.focus().is_empty() {
            return 0;
        }
        let Some(setup) = self.tested.setup() else { return 0 };
        let candidates: Vec<_> =
            (0..self.total().min(FIRST_JOB_CANDIDATES)).map(|number| self.scenario_and_seed(number)).collect();
        setup.system.backend.first_without_recording(setup, &candidates, &self.generate).unwrap_or(0) as u64
    }
}

/// The results of all jobs, before any experiments on their failures.
struct FinishedRuns {
    pool: Pool,
    results: Results,
    /// Runs finish in any order, so the first failure of each symptom is known only at the end.
    first_failures: Vec<FirstFailure>,
}

impl FinishedRuns {
    /// Searches for the causes of the new failures.
    fn examine(mut self, args: &Args) -> anyhow::Result<Results> {
        experiments::examine(&self.pool, args, self.first_failures, &mut self.results)?;
        Ok(self.results)
    }
}

/// Runs all jobs, beginning with the job numbered `first`, and saves each failure immediately. After each run,
/// `should_stop` can end the rest.
fn run_all(jobs: &Jobs<'_>, first: u64, should_stop: &(dyn Fn() -> bool + Sync)) -> anyhow::Result<FinishedRuns> {
    let Jobs { tested, args, .. } = *jobs;
    let system = tested.system;
    let total = jobs.total();
    let bar = progress::bar(total);
    let build = LazyCell::new(version::build_id);
    let spot_check_one_in = if system.is_declared || (system.forks_runs && total > 1) { SPOT_CHECK_ONE_IN } else { 0 };
    let pool = Pool { spot_check_one_in, collect_report: true, keeps_disks: true, ..args.pool.confirming_pool(system) };
    let pool = tested.setup().map_or(pool, |setup| pool.with_directory_listing(setup));
    let is_test = matches!(jobs.kind, RunKind::StandaloneTest(_));
    let mut runner = PlanRunner {
        pool,
        without_hash: !jobs.needs_all_hashes(),
        generate_plan: &|number| jobs.plan(number),
        generator: &|| args.without_check.is_empty().then(|| tested.generator(&jobs.generate))?,
        scenario_and_seed: &|number| jobs.scenario_and_seed(number),
        will_keep: &|plan, done| {
            let is_long_suite = is_test && cases::is_long_suite(&done.result);
            !is_long_suite && !known::accepts(&plan.body.known_failures, plan, &done.result)
        },
        stop_if_setup_fails: system.needs_system_file,
        is_ordered: args.fail_fast || args.until.is_given() || args.work_max.is_some(),
    };

    let mut results = Results::default();
    let mut first_failures = BTreeMap::<Symptom, FirstFailure>::new();
    let mut announced = BTreeSet::new();
    let mut overtime = Overtime::new(jobs);
    let mut on_done = |plan: AnyPlan, mut done: FinishedJob, results: &mut Results, overtime: &mut Overtime<'_>| {
        if should_stop() {
            return ControlFlow::Break(());
        }
        let number = done.number;
        let class = done.result.verdict.class;
        results.tally.add(&plan, &done.result);
        bar.inc(1);
        if number == first && system.needs_system_file && results.failures.is_empty() {
            bar.set_message(format!("{}: {}", plan.title(), failure_text::class_label(class)));
        }
        results.test_cases.add(&done.result);
        results.system_calls += done.result.stats.steps;
        let counts_cases = is_test && !results.test_cases.is_empty();
        if counts_cases {
            bar.set_message(results.test_cases.progress());
        }
        if jobs.server.wants_all() {
            results.ci_cases.insert(number, Case::for_run(&plan, &done.result));
        }
        if args.json && class == Class::Unarmed {
            results.unarmed.insert(number, json::run(&plan, &done.result));
        }
        let is_last = overtime.ends_jobs(number, &done.result.evidence, results);
        if !campaign::coverage::should_save(class) {
            return if is_last { ControlFlow::Break(()) } else { ControlFlow::Continue(()) };
        }

        let files = save::save_failure(&args.out, &plan, &done, &build);
        let history = done.history.take();
        let failure = FailedRun { symptom: Symptom::from_result(&done.result), plan, done, files };
        let fingerprint = &failure.done.result.verdict.fingerprint;
        // Installed programs are slow, and the report comes only after the last run. So announce a new failure now.
        if system.needs_system_file
            && !args.json
            && let Ok(files) = &failure.files
            && class.is_violation()
            && !failure.is_known()
            && announced.insert(fingerprint.clone())
        {
            let line = format!("failed with {}, saved as {}\n", text::inline(fingerprint), files.plan.display());
            bar.suspend(|| output::print_error(&line));
        }
        if is_test && !args.json && !failure.is_known() {
            let unseen = cases::new_failures(&failure).filter(|other| announced.insert(other.fingerprint.clone()));
            for other in unseen.take(EARLY_LINES_MAX) {
                let line =
                    format!("seed {} also failed with {}\n", failure.plan.seed, text::inline(&other.fingerprint));
                bar.suspend(|| output::print_error(&line));
            }
        }
        if !failure.is_known() && first_failures.get(&failure.symptom).is_none_or(|first| number < first.number) {
            let is_large_suite = is_test && cases::is_large_suite(&failure.done.result);
            first_failures.insert(failure.symptom.clone(), FirstFailure { number, history, is_large_suite });
        }

        let matches_until = args.until.is_reached(&failure.plan.body.known_failures, &failure.plan, &failure.done);
        let stops = (args.fail_fast && !failure.is_known()) || matches_until || is_last;
        results.failures.insert(number, failure);
        if !counts_cases {
            bar.set_message(format!("{} failed", results.failures.len()));
        }
        if stops { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    };

    // The range is empty if there are no jobs at all.
    let first_number = (first..total).take(1);
    let mut numbers: Box<dyn Iterator<Item = u64> + Send> =
        Box::new(first_number.chain((0..total).filter(move |number| *number != first)));
    loop {
        let (mut further_jobs, mut cancellation) = (None, None);
        results.setup_failed = runner.run(&mut numbers, &mut |plan, done| {
            let flow = on_done(plan, done, &mut results, &mut overtime);
            // While this guard lives, other threads abort the preliminary runs with which they generate further plans.
            // Further jobs would lack those, and a test's baseline must finish too.
            if flow.is_break() && further_jobs.insert(overtime.further_jobs(&results)).is_empty() && !is_test {
                cancellation = Some(interrupt::Cancellation::begin());
            }
            flow
        })?;
        drop(cancellation);

        let further_jobs = further_jobs.unwrap_or_else(|| overtime.further_jobs(&results));
        if further_jobs.is_empty() {
            break;
        }
        numbers = Box::new(further_jobs.into_iter());
        (runner.stop_if_setup_fails, runner.is_ordered) = (false, true);
    }

    add_pages_of_known_failures(&runner, &mut results, &args.out)?;
    bar.finish_and_clear();
    Ok(FinishedRuns { pool, results, first_failures: first_failures.into_values().collect() })
}

/// Writes an HTML report for the first run of each known failure. That takes a second run, which the others skip.
fn add_pages_of_known_failures(runner: &PlanRunner<'_>, results: &mut Results, out: &Path) -> std::io::Result<()> {
    let mut fingerprints = BTreeSet::new();
    let build = LazyCell::new(version::build_id);
    for FailedRun { plan, done, files, .. } in results.failures.values_mut().filter(|run| run.is_known()) {
        if done.is_second_run_skipped && fingerprints.insert(done.result.verdict.fingerprint.clone()) {
            runner.pool.add_report(Job::new(done.number, plan), done)?;
            *files = save::save_failure(out, plan, done, &build);
        }
    }
    Ok(())
}

/// Returns the "Try next" suggestions that a bare `run` prints after all scenarios passed. They are empty for a system
/// that re-enacts no historic defects.
fn try_next_hints(systems: Systems, system: &AnySystem) -> String {
    let Some(history) = system.scenarios.iter().find_map(|(_, histories)| histories.first()) else {
        return String::new();
    };
    let mut steps = vec![
        (format!("run --defect {} --fail-fast", history.name), "switch on a historic bug"),
        ("fuzz".to_owned(), "run random plans until you stop it"),
    ];
    if systems.iter().any(|system| system.needs_system_file) {
        steps.push(("init".to_owned(), "list the system files for installed programs"));
    }

    let width = steps.iter().map(|(arguments, _)| arguments.len()).max().unwrap_or(0);
    let line =
        |(arguments, purpose): &(String, &str)| format!("  {} {arguments:width$}  # {purpose}\n", system.command);
    format!("\nTry next:\n{}", steps.iter().map(line).collect::<String>())
}

/// Selects the scenarios for `run`, without duplicates. The first of these that applies wins: the `names` that the user
/// gave, random plans if there is a `--focus`, the scenarios that re-enact `defects`, and the default scenarios.
fn choose_scenarios(
    tested: &TestedSystem,
    mut names: Vec<&'static str>,
    defects: &[String],
) -> Result<Vec<&'static str>, Refused> {
    let system = tested.system;
    // With `--focus`, focused random plans replace the scenarios that the system file's `[admin.NAME]` sections define.
    if names.is_empty() && !tested.focus().is_empty() {
        return Ok(vec![system.swarm()]);
    }
    // If random plans run by default, no scenario is specific to a defect.
    if names.is_empty() && (defects.is_empty() || system.scenarios.len() == 1 || system.is_declared) {
        return Ok(tested.catalog());
    }
    if names.is_empty() {
        for defect in defects {
            let refused = || Refused(format!("no scenario re-enacts the defect `{defect}`; name a scenario"));
            let (scenario, _) = system.scenario_for_defect(defect).ok_or_else(refused)?;
            names.push(scenario);
        }
    }
    let mut seen = BTreeSet::new();
    names.retain(|name| seen.insert(*name));
    Ok(names)
}
