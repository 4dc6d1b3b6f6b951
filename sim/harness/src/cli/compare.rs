//! The `compare` command: finds performance regressions by running the same plans twice and comparing their costs.
//!
//! The two sides are either an earlier build of this program and the current one, or two system files. Costs are
//! simulated quantities, such as messages, disk calls and time, so they do not depend on the host.

use std::{
    collections::BTreeMap,
    ops::ControlFlow,
    path::{Path, PathBuf},
};

use comfy_table::{CellAlignment, Table, presets};
use indicatif::ProgressBar;

use crate::{
    any::{AnyPlan, Systems},
    cli::{
        input,
        output::{self, progress},
        run::PoolArgs,
        seeds::Seeds,
        tested::{Paths, TestedSystem},
    },
    costs::{Change, Comparison, RUNS_MIN, TIME, WAITING},
    error::Refused,
    exit,
    outcome::Outcome,
    pool::{Pool, worker::Job},
    scenario::GenerateOptions,
    text::counted,
    verdict::Class,
    version::RELEASE,
};

/// The text below the options in `compare --help`: what the command measures, and its exit statuses.
const AFTER_HELP: &str = "\
A simulated run needs the same messages, disk calls and simulated time on every machine. So a small \
change shows, without any noise.

Two system files compare versions or settings of installed programs, with the same faults:
  reenact compare redis-7.toml redis-8.toml

Exit status:
  0  no cost has grown by more than the limit
  1  a cost has grown, or a plan that passed before fails now
  2  usage error
  3  too few plans pass, or the runs prove nothing for another reason";

/// Arguments of `compare`.
#[derive(clap::Args)]
#[command(after_help = AFTER_HELP)]
pub struct Args {
    /// The earlier build: this program, compiled from other code. Or the first of two system files
    #[arg(value_name = "PROGRAM")]
    before: Option<PathBuf>,
    /// Scenarios to run, after the second system file if there are two [default: all]
    scenarios: Vec<String>,
    /// Seeds to run, both ends included
    #[arg(long, value_name = "A..B", default_value = "1..20")]
    seeds: Seeds,
    /// Counts the costs for each of these facts, not for each operation of a client
    #[arg(long, value_name = "FACT")]
    per: Option<String>,
    /// Maximum allowed increase, in percent
    #[arg(long, value_name = "PERCENT", default_value_t = 5)]
    limit: u32,
    #[command(flatten)]
    pool: PoolArgs,
}

/// Runs the `compare` command: runs the plans on both sides, prints the costs, and returns the exit status.
pub fn compare(systems: Systems, args: Args) -> anyhow::Result<u8> {
    let missing = "name an earlier PROGRAM, or name two system files, such as `compare redis-7.toml redis-8.toml`";
    let before = args.before.ok_or_else(|| Refused(missing.to_owned()))?;
    let ComparedSides { old, new, tested, scenarios } =
        ComparedSides::from_arguments(systems, &before, &args.scenarios)?;
    input::validate_names("fact", args.per.as_slice(), tested.system.vocabulary.facts.iter().map(|fact| fact.name))?;
    let tested = tested.for_costs();
    let plans = tested.plans(scenarios, args.seeds, &GenerateOptions::default())?;

    let bar = progress::bar(2 * plans.len() as u64);
    let old_results = old.run(&plans, args.pool.pool(tested.system), &bar)?;
    let new_results = new.run(&plans, args.pool.pool(tested.system), &bar)?;
    bar.finish_and_clear();

    let mut comparison = Comparison::per(args.per);
    let counts = add_costs(&mut comparison, &old_results, &new_results);
    counts.print_excluded(&old.name, &new.name);
    let any_cost_grew = if comparison.runs == 0 {
        let why = counts.why_nothing_to_compare(comparison.fact());
        output::print(&format!("nothing to compare: {why}\n"));
        None
    } else {
        print_costs(&comparison, &old.name, &new.name, args.limit)
    };

    Ok(match any_cost_grew {
        _ if counts.newly_failing > 0 => exit::VIOLATION,
        Some(true) => exit::VIOLATION,
        Some(false) => exit::PASSED,
        None => exit::VOID,
    })
}

fn is_same_release(program: &Path) -> bool {
    let output = std::process::Command::new(program).arg("--version").output();
    output.is_ok_and(|output| String::from_utf8_lossy(&output.stdout).split_whitespace().last() == Some(RELEASE))
}

/// Counts the plans by whether they pass on the old and the new side of `compare`. The output uses this to explain why
/// some are missing from the cost comparison.
#[derive(Default)]
struct PlanCounts {
    /// Plans that do not pass on the old side.
    left_out: u64,
    /// Plans that pass on the old side, but not on the new one.
    newly_failing: u64,
    /// Plans that pass on both sides, but for which only the new side reports costs.
    without_old_costs: u64,
    /// The remaining plans, which pass on both sides and were added to the comparison.
    passing: u64,
}

/// Adds the costs of each plan that passes on both the old and the new side to `comparison`, and returns how many plans
/// passed where. Both slices are in plan order. An unarmed run, which missed what it was meant to test, counts as
/// passing here.
fn add_costs(comparison: &mut Comparison, old_results: &[Outcome], new_results: &[Outcome]) -> PlanCounts {
    let passes = |result: &Outcome| matches!(result.verdict.class, Class::Pass | Class::Unarmed);
    let mut counts = PlanCounts::default();
    for (old, new) in old_results.iter().zip(new_results) {
        if !passes(old) {
            counts.left_out += 1;
        } else if !passes(new) {
            counts.newly_failing += 1;
        } else if old.stats.costs.is_empty() && !new.stats.costs.is_empty() {
            counts.without_old_costs += 1;
        } else {
            counts.passing += 1;
            comparison.add(&old.stats, &new.stats);
        }
    }
    counts
}

impl PlanCounts {
    /// Prints how many plans are excluded from the comparison because they do not pass on one of the named sides.
    fn print_excluded(&self, old: &str, new: &str) {
        if self.left_out > 0 {
            let plans = counted(self.left_out, "plan");
            output::print(&format!("{plans} left out, because they do not pass with {old}\n"));
        }
        if self.newly_failing > 0 {
            let plans = counted(self.newly_failing, "plan");
            output::print(&format!("{plans} passed with {old}, but not with {new}; the command `run` shows why\n"));
        }
        if self.left_out + self.newly_failing > 0 {
            output::print("\n");
        }
    }

    /// Explains why no plan contributed costs. `per_fact` is the event that `--per` names as the unit of work.
    fn why_nothing_to_compare(&self, per_fact: Option<&str>) -> String {
        match (per_fact, self.passing) {
            (_, 0) if self.without_old_costs > 0 => "the earlier build does not report its costs".to_owned(),
            (_, 0) => "no plan passes".to_owned(),
            (Some(fact), _) => format!("no run reports `{fact}`"),
            (None, _) => "no operation of a client succeeds; name a fact that reports a unit of work, \
                such as `--per confirmed`"
                .to_owned(),
        }
    }
}

/// The old or the new side of a cost comparison: a build of this program, or a system file.
struct Side {
    /// The name of this side in the output.
    name: String,
    /// The executable whose workers run the plans, if it is not this one.
    program: Option<&'static Path>,
    /// The system file that replaces the one in each plan on this side, parsed as a plan without steps. `None` runs the
    /// plans as they were generated.
    setup: Option<AnyPlan>,
}

impl Side {
    /// Runs the plans on this side, and returns their results in plan order. Returns an error if the pool fails, or if
    /// no run reaches a verdict.
    fn run(&self, plans: &[AnyPlan], pool: Pool, bar: &ProgressBar) -> anyhow::Result<Vec<Outcome>> {
        let mut results = BTreeMap::new();
        let jobs = (0..).zip(plans).map(|(number, plan)| match &self.setup {
            Some(setup) => Job::new(number, &plan.system.backend.rebase(plan, setup).0),
            None => Job::new(number, plan),
        });
        let pool_result = Pool { other_executable: self.program, ..pool }.run(jobs, |done| {
            results.insert(done.number, done.result);
            bar.inc(1);
            ControlFlow::Continue(())
        });

        let why = match pool_result {
            Err(error) => error.to_string(),
            Ok(()) if results.values().any(|result| result.verdict.class != Class::Harness) => {
                return Ok(results.into_values().collect());
            }
            Ok(()) => match results.values().next() {
                Some(first) => first.verdict.detail.clone(),
                None => "it does not run".to_owned(),
            },
        };
        let why = why.lines().next().unwrap_or_default();
        Err(match self.program {
            Some(path) => Refused(format!("{} is no earlier build of this program: {why}", path.display())).into(),
            None => anyhow::anyhow!("no plan runs with {}: {why}; the command `run` shows more", self.name),
        })
    }
}

/// The two builds or system files that `compare` measures, and the source of the plans that both run.
struct ComparedSides {
    old: Side,
    new: Side,
    /// The system of the new side, for which the plans are generated.
    tested: TestedSystem,
    /// The scenarios named on the command line. If there are none, the default scenarios run.
    scenarios: Vec<&'static str>,
}

impl ComparedSides {
    /// Interprets the positional arguments of `compare`. If `before` is a system file, the first of `names` must be a
    /// second one with the same machines. Otherwise `before` is an earlier build of this program.
    fn from_arguments(systems: Systems, before: &Path, names: &[String]) -> Result<Self, Refused> {
        match TestedSystem::read(systems, before)? {
            Some(TestedSystem { setup: Some(old_setup), .. }) => {
                Self::between_system_files(systems, before, old_setup, names)
            }
            _ => Self::between_builds(systems, before, names),
        }
    }

    /// Sets up a comparison of the executable `old_program` with this one. `names` are scenarios or a system file.
    fn between_builds(systems: Systems, old_program: &Path, names: &[String]) -> Result<Self, Refused> {
        let not_found = |error| Refused(format!("cannot find the earlier build {}: {error}", old_program.display()));
        std::fs::metadata(old_program).map_err(not_found)?;
        let program = std::path::absolute(old_program).map_err(not_found)?;
        let (tested, scenarios) = TestedSystem::from_arguments(systems, names, &Paths::default())?;
        if tested.system.needs_system_file && !is_same_release(&program) {
            let remedy = "compare two system files instead";
            let old_program = old_program.display();
            return Err(Refused(format!(
                "{old_program} is not Reenact {RELEASE}, so it may simulate differently; {remedy}"
            )));
        }

        let program: &'static Path = Box::leak(program.into_boxed_path());
        let old = Side { name: "the earlier build".to_owned(), program: Some(program), setup: None };
        let new = Side { name: "this build".to_owned(), program: None, setup: None };
        Ok(Self { old, new, tested, scenarios })
    }

    /// Sets up a comparison of the system file `old_file`, already read into `old_setup`, with the one in `names[0]`.
    /// The other names are scenarios.
    fn between_system_files(
        systems: Systems,
        old_file: &Path,
        old_setup: AnyPlan,
        names: &[String],
    ) -> Result<Self, Refused> {
        let old_name = old_file.display().to_string();
        let second = match names.first() {
            Some(name) => TestedSystem::read(systems, Path::new(name))?,
            None => None,
        };
        let Some(tested) = second.filter(|second| second.system.is(old_setup.system)) else {
            let found = names.first().map(|second| format!(", not {second}")).unwrap_or_default();
            let why = format!("name the system file to compare with {old_name} behind it{found}");
            return Err(Refused(why));
        };
        let new_name = names[0].clone();
        let scenarios = names[1..].iter().map(|name| tested.scenario(name)).collect::<Result<_, _>>()?;

        let old_machines = &old_setup.body.endpoints;
        let new_machines = tested.setup().map_or(&[][..], |setup| &setup.body.endpoints);
        require_machines(&old_name, old_machines, &new_name, new_machines)?;
        require_machines(&new_name, new_machines, &old_name, old_machines)?;

        let old = Side { name: old_name, program: None, setup: Some(old_setup) };
        let new = Side { name: new_name, program: None, setup: None };
        Ok(Self { old, new, tested, scenarios })
    }
}

/// Checks that the `machines` of the system file `file` are all among the `other_machines` of `other_file`, so that the
/// same faults can be injected into both.
fn require_machines(
    file: &str,
    machines: &[String],
    other_file: &str,
    other_machines: &[String],
) -> Result<(), Refused> {
    let Some(machine) = machines.iter().find(|machine| !other_machines.contains(machine)) else { return Ok(()) };
    let why = "the same faults need the same machines";
    Err(Refused(format!("{file} has the machine `{machine}`, and {other_file} does not; {why}")))
}

/// Prints the cost table and the verdict. Returns whether any cost grew by more than `percent`, or `None` if too few
/// plans passed to tell.
fn print_costs(comparison: &Comparison, old_name: &str, new_name: &str, percent: u32) -> Option<bool> {
    let limit = f64::from(percent) / 100.0;
    let changes: Vec<Change> = comparison.changes().collect();
    let grown = changes.iter().filter(|change| change.exceeds(limit)).count();
    let per = comparison.fact().unwrap_or("operation");
    let table = cost_table(per, old_name, new_name, &changes, limit);
    let runs = counted(comparison.runs, "plan");
    if comparison.runs < RUNS_MIN {
        output::print(&format!("{table}\n\n{runs}: too few to tell; at least {RUNS_MIN} must pass, so add --seeds\n"));
        return None;
    }
    let verdict = match grown {
        0 => "no cost has grown".to_owned(),
        _ => format!("{grown} of {} costs have grown", changes.len()),
    };
    output::print(&format!("{table}\n\n{runs}: {verdict} by more than {percent} %\n"));
    Some(grown > 0)
}

/// Formats a table with one row per cost: its mean on each side, and its growth. `per` names the unit of work, and
/// `limit` is the allowed growth as a fraction.
fn cost_table(per: &str, old_name: &str, new_name: &str, changes: &[Change], limit: f64) -> String {
    let mut table = Table::new();
    table.load_style(presets::NOTHING).set_header([&format!("for each {per}"), old_name, new_name, "change", ""]);
    for change in changes {
        let [old, new] = change.means.map(|mean| format_mean(&change.cost, mean));
        let growth = match change.growth() {
            growth if growth.is_infinite() => "new".to_owned(),
            growth => format!("{:+.1} %", 100.0 * growth),
        };
        let note = if change.exceeds(limit) {
            "grown"
        } else if change.growth() > limit {
            // The mean is over the limit, but the runs disagree too much to rule out chance.
            "runs differ"
        } else {
            ""
        };
        table.add_row([&change.cost, &old, &new, &growth, note]);
    }
    for column in 1..=3 {
        if let Some(column) = table.column_mut(column) {
            column.set_cell_alignment(CellAlignment::Right);
        }
    }
    table.trim_fmt()
}

/// Formats the mean of a cost for the table. Times are converted from nanoseconds to milliseconds.
fn format_mean(cost: &str, mean: f64) -> String {
    if cost == TIME || cost == WAITING { format!("{:.2} ms", mean / 1e6) } else { format!("{mean:.2}") }
}
