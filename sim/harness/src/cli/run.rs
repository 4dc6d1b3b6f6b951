//! `run`: makes plans from seeds, runs them, and keeps the plans that fail.
//!
//! Runs finish in any order, but results appear in the order of the plans. The output is thus the
//! same for any number of workers. The command keeps each failure as soon as it is known, so an
//! interruption loses nothing.
//!
//! | module | contents |
//! |---|---|
//! | `summary` | what the runs have shown, and the exit status |
//! | `cases` | the failing cases of a team's own test, each with its seeds and its cause |
//! | `print` | the summary as text, as JSON, and for CI servers |

mod cases;
mod print;
mod summary;

use std::{
    cell::LazyCell,
    collections::{BTreeMap, BTreeSet},
    ops::ControlFlow,
    path::PathBuf,
};

pub(super) use self::print::report;
use self::summary::{FailedRun, Results, Summary};
use crate::{
    any::{AnySystem, Planned, Systems},
    cli::{
        campaign::{self, interrupt, keep, planned::Runs, pool::Pool},
        exit,
        focus::{Focus, Until},
        input,
        known::Known,
        output::{
            self, any_failure,
            case::Case,
            counted, json, progress,
            server::{self, Server},
            text,
        },
        seeds::Seeds,
        test::Experiments,
        tested::{Paths, Tested},
    },
    plan::Nanos,
    run::RunOptions,
    scenario::GenerateOptions,
    verdict::Class,
};

/// The command looks among this many jobs for a plan that needs no recording run, and begins with that one.
const FIRST_AMONG: u64 = 200;

const HELP: &str = "\
Exit status:
  0    every run passed, or ended in a known failure
  1    a run failed: a checker reported a violation that is not known
  2    usage error, or a failure that cannot be saved
  3    no run failed, but some prove nothing: they were unarmed or silent, or have no verdict; none passed;
       or something that the system file declares cannot be checked
  4    nothing ran
  130  interrupted; the failures so far are saved";

/// Arguments of `run`.
#[derive(clap::Args)]
#[command(after_help = HELP)]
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
    /// Number of worker processes [default: number of CPUs]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..))]
    jobs: Option<u16>,
    /// Wall-clock timeout for each run [default: 2m; for installed programs, 10m]
    #[arg(long, value_name = "TIME", value_parser = timeout)]
    run_timeout: Option<Nanos>,
}

impl PoolArgs {
    /// The pool with these settings.
    pub fn pool(&self, system: &'static AnySystem, confirm: bool) -> Pool {
        Pool {
            system,
            jobs: jobs(self.jobs),
            run_timeout: self.run_timeout.map_or(system.run_timeout, Nanos::duration),
            confirm,
            repeat_one_of: 0,
            forward_stderr: false,
            leak_entropy: false,
            report: false,
            program: None,
            log_filter: None,
            ends: None,
            surroundings: None,
        }
    }
}

/// The number of processes for `--jobs`: by default one for each CPU.
pub fn jobs(asked: Option<u16>) -> usize {
    asked.map_or_else(|| std::thread::available_parallelism().map_or(1, usize::from), usize::from)
}

fn timeout(text: &str) -> Result<Nanos, String> {
    match text.parse::<Nanos>() {
        Ok(Nanos::ZERO) => Err("the timeout must be more than zero".to_owned()),
        Ok(time) => Ok(time),
        Err(error) => Err(error.to_string()),
    }
}

/// The kind of thing that the runs test.
#[derive(Clone, Copy)]
pub(super) enum Target<'a> {
    /// A system under faults.
    System,
    /// A team's own test that has no system.
    LoneTest(&'a dyn Experiments),
}

/// The runs that a command asks for. The number of a job determines its plan, so plans are made when they are needed.
pub(super) struct Jobs<'a> {
    tested: &'a Tested,
    args: &'a Args,
    target: Target<'a>,
    scenarios: Vec<&'static str>,
    seeds: Seeds,
    generate: GenerateOptions,
    server: Server,
}

/// Runs the plans and prints the results.
pub fn run(systems: Systems, args: Args) -> anyhow::Result<u8> {
    let (tested, named) = Tested::of_names(systems, &args.scenarios, &args.paths)?;
    let tested = tested.with_focus(&args.focus, &named)?.with_known(systems, &args.known)?;
    let jobs = Jobs::new(&tested, named, &args, Target::System)?;
    jobs.announce();
    let status = report(&jobs, run_scenarios(&jobs)?)?;
    if status == exit::PASSED && !args.json && args.scenarios.is_empty() && args.defect.is_empty() {
        output::print(&next_steps(systems, tested.system));
    }
    Ok(status)
}

/// Runs all jobs, and returns what they have shown. It prints only progress.
pub(super) fn run_scenarios(jobs: &Jobs<'_>) -> anyhow::Result<Summary> {
    let first = jobs.first();
    let has_no_seeds = matches!(jobs.target, Target::LoneTest(test) if test.baseline().prevents_seeds.is_some());
    let results = if has_no_seeds { Results::default() } else { run_all(jobs, first)? };
    let setup = jobs.plan(first).unwrap_or_else(|unplanned| unplanned.recording);
    Ok(Summary::new(&setup, results, jobs.target, &jobs.args.out))
}

impl<'a> Jobs<'a> {
    /// Checks the arguments, and prepares the directory for failures. From now on, Ctrl-C ends the runs in order.
    pub(super) fn new(
        tested: &'a Tested,
        named: Vec<&'static str>,
        args: &'a Args,
        target: Target<'a>,
    ) -> anyhow::Result<Self> {
        let system = tested.system;
        let defects = input::defects_of(system, &args.defect)?;
        input::names("checker", &args.without_check, system.checks.iter().map(|check| check.name))?;
        let scenarios = choose(tested, named, &defects)?;
        let seeds = args.seed.map_or(args.seeds, |seed| Seeds { first: seed, last: seed });
        let server = args.server.server()?;
        input::out_folder("--out", &args.out)?;
        tested.setup().map_or(Ok(()), |setup| system.backend.prepare_out(setup, &args.out))?;
        interrupt::listen()?;
        Ok(Self { tested, args, target, scenarios, seeds, generate: GenerateOptions { defects }, server })
    }

    /// Says how many runs a system gets.
    pub(super) fn announce(&self) {
        if !self.args.json && matches!(self.target, Target::System) {
            let scenarios = counted(self.scenarios.len() as u64, "scenario");
            output::print(&format!("{scenarios} × {}\n", counted(self.seeds.count(), "seed")));
        }
    }

    fn total(&self) -> u64 {
        self.seeds.count().saturating_mul(self.scenarios.len() as u64)
    }

    /// The scenario and the seed of a job.
    fn wanted(&self, number: u64) -> (&'static str, u64) {
        let Self { scenarios, seeds, .. } = self;
        let count = scenarios.len() as u64;
        match self.tested.system.needs_file {
            // Real programs are slow. Their scenarios take turns, so that an interrupted command has tested each.
            true => (scenarios[(number % count) as usize], seeds.first + number / count),
            false => (scenarios[(number / seeds.count()) as usize], seeds.first + number % seeds.count()),
        }
    }

    fn plan(&self, number: u64) -> Planned {
        let (scenario, seed) = self.wanted(number);
        self.tested.planned(scenario, seed, &self.generate)
    }

    /// The job that runs first: one whose plan needs no recording run, so that the user soon has a verdict.
    fn first(&self) -> u64 {
        // `--fail-fast` names the lowest seed that fails, so it keeps the order.
        let keeps_order = self.args.fail_fast || !self.tested.focus().is_empty();
        let Some(setup) = self.tested.setup().filter(|_| !keeps_order) else { return 0 };
        let wanted = Vec::from_iter((0..self.total().min(FIRST_AMONG)).map(|number| self.wanted(number)));
        setup.system.backend.first_at_hand(setup, &wanted, &self.generate).unwrap_or(0) as u64
    }
}

/// Runs the plans of all jobs, beginning with the job `first`, and keeps each failure at once.
fn run_all(jobs: &Jobs<'_>, first: u64) -> anyhow::Result<Results> {
    let Jobs { tested, args, .. } = *jobs;
    let total = jobs.total();
    let options = RunOptions { without_checks: args.without_check.clone(), ..RunOptions::default() };
    let bar = progress::bar(total);
    let build = LazyCell::new(campaign::build);
    let mut results = Results::default();
    let system = tested.system;
    let pool = Pool { report: true, ..args.pool.pool(system, true) };
    let pool = tested.setup().map_or(pool, |setup| pool.around(setup));
    let runs = Runs { pool, options, plan_of: &|number| jobs.plan(number), tries_setup: system.needs_file };
    // For each fingerprint, the first job so far, and the data of its page.
    let mut firsts = BTreeMap::new();
    let mut cancellation = None;
    let mut numbers = (first..total).take(1).chain((0..total).filter(|number| *number != first));
    results.has_failed_setup = runs.run(&mut numbers, &mut |plan, mut done| {
        let number = done.number;
        results.tally.add(&plan, &done.result);
        bar.inc(1);
        if number == first && system.needs_file && results.failures.is_empty() {
            bar.set_message(format!("{}: {}", plan.title(), any_failure::label(done.result.verdict.class)));
        }
        results.test_cases.add(&done.result);
        if jobs.server.wants_all() {
            results.cases.insert(number, Case::any_quiet(&plan, &done.result));
        }
        if args.json && done.result.verdict.class == Class::Unarmed {
            results.unarmed.insert(number, json::run(&plan, &done.result));
        }
        if !campaign::coverage::is_kept(done.result.verdict.class) {
            return ControlFlow::Continue(());
        }
        let kept = keep::keep(&args.out, &plan, &done, &build);
        let history = done.history.take();
        let failure = FailedRun { plan, done, kept };
        let fingerprint = &failure.done.result.verdict.fingerprint;
        // Real programs are slow, and the report comes only after the last run.
        if let Some(kept) = failure.kept.as_ref().ok().filter(|_| system.needs_file && !args.json)
            && failure.done.result.verdict.class.is_violation()
            && !failure.is_known()
            && !firsts.contains_key(fingerprint)
        {
            let line = format!("failed with {}, saved as {}\n", text::inline(fingerprint), kept.plan.display());
            bar.suspend(|| output::print_error(&line));
        }
        if !failure.is_known() && firsts.get(fingerprint).is_none_or(|(first, _)| number < *first) {
            firsts.insert(fingerprint.clone(), (number, history));
        }
        let is_sought = args.until.is_reached(&failure.plan.body.known_failures, &failure.plan, &failure.done);
        let stops = args.fail_fast && !failure.is_known() || is_sought;
        results.failures.insert(number, failure);
        bar.set_message(format!("{} failed", results.failures.len()));
        cancellation = stops.then(interrupt::Cancellation::begin);
        if stops { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    })?;
    drop(cancellation);
    bar.set_message("running the failures without their faults");
    // Only now is it known which failure is the first of its kind.
    for (number, history) in firsts.into_values() {
        let FailedRun { plan, done, kept } = results.failures.get_mut(&number).expect("it is one of the failures");
        done.history = history;
        let alone = campaign::round::alone(&pool, plan, done, &args.without_check)?;
        let is_replaced = alone.map(|alone| (*plan, *done) = alone).is_some();
        done.blame = campaign::blame::find(&pool, plan, &done.result.verdict, &args.without_check)?;
        if is_replaced || done.blame.is_some() {
            *kept = keep::keep(&args.out, plan, done, &build);
        }
    }
    bar.finish_and_clear();
    Ok(results)
}

/// Commands to try after all scenarios have passed. A system without historic defects has none.
fn next_steps(systems: Systems, system: &AnySystem) -> String {
    let Some(history) = system.scenarios.iter().find_map(|(_, histories)| histories.first()) else {
        return String::new();
    };
    let mut steps = vec![
        (format!("run --defect {} --fail-fast", history.name), "switch on a historic bug"),
        ("fuzz".to_owned(), "run random plans until you stop it"),
    ];
    if systems.iter().any(|system| system.needs_file) {
        steps.push(("init".to_owned(), "list the system files for installed programs"));
    }
    let width = steps.iter().map(|(arguments, _)| arguments.len()).max().unwrap_or(0);
    let line =
        |(arguments, purpose): &(String, &str)| format!("  {} {arguments:width$}  # {purpose}\n", system.command);
    format!("\nTry next:\n{}", steps.iter().map(line).collect::<String>())
}

/// The scenarios to run: the named ones, or those that re-enact the defects, or all.
fn choose(
    tested: &Tested,
    mut names: Vec<&'static str>,
    defects: &[String],
) -> Result<Vec<&'static str>, input::Refused> {
    let system = tested.system;
    // The focus takes the place of the scenarios of admin tables.
    if names.is_empty() && !tested.focus().is_empty() {
        return Ok(vec![system.swarm()]);
    }
    // A system without scenarios has only random plans.
    if names.is_empty() && (defects.is_empty() || system.scenarios.len() == 1) {
        return Ok(tested.catalog());
    }
    if names.is_empty() {
        for defect in defects {
            let refused = || input::Refused(format!("no scenario re-enacts the defect `{defect}`; name a scenario"));
            names.push(system.scenario_of(defect).ok_or_else(refused)?.0);
        }
    }
    let mut seen = BTreeSet::new();
    names.retain(|name| seen.insert(*name));
    Ok(names)
}
