//! `compare`: runs the same plans with an earlier build of the program, or with two system files, and compares what
//! they cost.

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
        campaign::pool::Pool,
        exit, input,
        output::{self, progress},
        run::PoolArgs,
        seeds::Seeds,
        tested::{Paths, Tested},
        worker::Job,
    },
    costs::{Change, Comparison, RUNS_MIN, TIME, WAITING},
    result::RunResult,
    scenario::GenerateOptions,
    verdict::Class,
};

const HELP: &str = "\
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
#[command(after_help = HELP)]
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

/// Compares the costs, and prints them.
pub fn compare(systems: Systems, args: Args) -> anyhow::Result<u8> {
    let missing = "name an earlier PROGRAM, or name two system files, such as `compare redis-7.toml redis-8.toml`";
    let before = args.before.ok_or_else(|| input::Refused(missing.to_owned()))?;
    let (sides, tested, scenarios) = sides(systems, &before, &args.scenarios)?;
    input::names("fact", args.per.as_slice(), tested.system.vocabulary.facts.iter().map(|fact| fact.name))?;
    let tested = tested.for_costs();
    let mut plans = tested.plans(scenarios, args.seeds, &GenerateOptions::default())?;
    let bar = progress::bar(2 * plans.len() as u64);
    let [before, now] = &sides;
    let mut earlier = before.run(&plans, args.pool.pool(tested.system, false), &bar);
    // Release 0.5.0 refuses the key `kernel`. Both sides then run on the kernel of that release.
    if earlier.is_err()
        && before.program.is_some()
        && let Some(older) = plans.iter().map(|plan| tested.system.backend.without_kernel_key(plan)).collect()
    {
        plans = older;
        bar.reset();
        earlier = before.run(&plans, args.pool.pool(tested.system, false), &bar);
    }
    let earlier = earlier?;
    let latest = now.run(&plans, args.pool.pool(tested.system, false), &bar)?;
    bar.finish_and_clear();

    let passes = |result: &RunResult| matches!(result.verdict.class, Class::Pass | Class::Unarmed);
    let mut comparison = Comparison::per(args.per);
    let mut left_out = 0;
    let mut failing = 0;
    let mut passing = 0;
    let mut without_costs = 0;
    for (before, now) in earlier.iter().zip(&latest) {
        if !passes(before) {
            left_out += 1;
            continue;
        }
        match passes(now) {
            true if before.stats.costs.is_empty() && !now.stats.costs.is_empty() => without_costs += 1,
            true => {
                passing += 1;
                comparison.add(&before.stats, &now.stats);
            }
            false => failing += 1,
        }
    }
    let before = &before.name;
    let now = &now.name;
    if left_out > 0 {
        let plans = output::counted(left_out, "plan");
        output::print(&format!("{plans} left out, because they do not pass with {before}\n"));
    }
    if failing > 0 {
        let plans = output::counted(failing, "plan");
        output::print(&format!("{plans} passed with {before}, but not with {now}; the command `run` shows why\n"));
    }
    if left_out + failing > 0 {
        output::print("\n");
    }
    if comparison.runs == 0 {
        let why = match (comparison.fact(), passing) {
            (_, 0) if without_costs > 0 => "the earlier build does not report its costs".to_owned(),
            (_, 0) => "no plan passes".to_owned(),
            (Some(fact), _) => format!("no run reports `{fact}`"),
            (None, _) => "no operation of a client succeeds; name a fact that reports a unit of work, \
                such as `--per confirmed`"
                .to_owned(),
        };
        output::print(&format!("nothing to compare: {why}\n"));
        return Ok(if failing > 0 { exit::VIOLATION } else { exit::VOID });
    }
    let has_grown = show(&comparison, sides.each_ref().map(|side| &side.name[..]), args.limit);
    Ok(match has_grown {
        _ if failing > 0 => exit::VIOLATION,
        Some(true) => exit::VIOLATION,
        Some(false) => exit::PASSED,
        None => exit::VOID,
    })
}

/// One of the two things that are compared.
struct Side {
    /// The name of this side in the output.
    name: String,
    /// The program that runs the plans, if it is not this one.
    program: Option<&'static Path>,
    /// The setup of the plans, if they do not have it already.
    setup: Option<AnyPlan>,
}

impl Side {
    /// Runs all plans. Returns an error if none of them can run.
    fn run(&self, plans: &[AnyPlan], pool: Pool, bar: &ProgressBar) -> anyhow::Result<Vec<RunResult>> {
        let mut outcomes = BTreeMap::new();
        let jobs = (0..).zip(plans).map(|(number, plan)| match &self.setup {
            Some(setup) => Job::new(number, &plan.system.backend.moved(plan, setup).0),
            None => Job::new(number, plan),
        });
        let done = Pool { program: self.program, ..pool }.run(jobs, |done| {
            outcomes.insert(done.number, done.result);
            bar.inc(1);
            ControlFlow::Continue(())
        });
        let mut ran = outcomes.values();
        let why = match done {
            Err(error) => error.to_string(),
            Ok(()) if ran.clone().any(|result| result.verdict.class != Class::Harness) => {
                return Ok(outcomes.into_values().collect());
            }
            Ok(()) => ran.next().map_or_else(|| "it does not run".to_owned(), |result| result.verdict.detail.clone()),
        };
        let why = why.lines().next().unwrap_or_default();
        Err(match self.program {
            Some(path) => {
                input::Refused(format!("{} is no earlier build of this program: {why}", path.display())).into()
            }
            None => anyhow::anyhow!("no plan runs with {}: {why}; the command `run` shows more", self.name),
        })
    }
}

/// Both sides of the comparison: two builds, or two system files. The plans are drawn for the second one, with
/// these scenarios.
fn sides(
    systems: Systems,
    before: &Path,
    names: &[String],
) -> Result<([Side; 2], Tested, Vec<&'static str>), input::Refused> {
    let name = |path: &Path| path.display().to_string();
    let Some(Tested { setup: Some(earlier), .. }) = Tested::read(systems, before)? else {
        let program = std::fs::metadata(before)
            .and_then(|_| std::path::absolute(before))
            .map_err(|error| input::Refused(format!("cannot find the earlier build {}: {error}", name(before))))?;
        let (tested, scenarios) = Tested::of_names(systems, names, &Paths::default())?;
        let side = |name: &str, program| Side { name: name.to_owned(), program, setup: None };
        let sides = [side("the earlier build", Some(&*Box::leak(program.into_boxed_path()))), side("this build", None)];
        return Ok((sides, tested, scenarios));
    };
    let second = names.first().map(|second| Tested::read(systems, Path::new(second))).transpose()?.flatten();
    let Some(tested) = second.filter(|second| second.system.is(earlier.system)) else {
        let found = names.first().map(|second| format!(", not {second}")).unwrap_or_default();
        let why = format!("name the system file to compare with {} behind it{found}", name(before));
        return Err(input::Refused(why));
    };
    let scenarios = names[1..].iter().map(|name| tested.scenario(name)).collect::<Result<_, _>>()?;
    let machines = [Some(&earlier), tested.setup()].map(|setup| setup.map_or(&[][..], |setup| &setup.body.endpoints));
    let names = [name(before), names[0].clone()];
    for (here, there) in [(0, 1), (1, 0)] {
        if let Some(machine) = machines[here].iter().find(|machine| !machines[there].contains(machine)) {
            let here = &names[here];
            let there = &names[there];
            let why = "the same faults need the same machines";
            return Err(input::Refused(format!("{here} has the machine `{machine}`, and {there} does not; {why}")));
        }
    }
    let [one, other] = names;
    let sides =
        [Side { name: one, program: None, setup: Some(earlier) }, Side { name: other, program: None, setup: None }];
    Ok((sides, tested, scenarios))
}

/// Prints all costs. Returns whether one of them has grown by more than the limit, in percent. `None` if there are too
/// few plans to tell.
fn show(comparison: &Comparison, names: [&str; 2], percent: u32) -> Option<bool> {
    let limit = f64::from(percent) / 100.0;
    let changes: Vec<Change> = comparison.changes().collect();
    let grown = changes.iter().filter(|change| change.exceeds(limit)).count();
    let per = comparison.fact().unwrap_or("operation");
    let table = table([per, names[0], names[1]], &changes, limit);
    let runs = output::counted(comparison.runs, "plan");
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

fn table([per, before, now]: [&str; 3], changes: &[Change], limit: f64) -> String {
    let mut table = Table::new();
    table.load_preset(presets::NOTHING).set_header([&format!("for each {per}"), before, now, "change", ""]);
    for change in changes {
        let [before, now] = change.means.map(|mean| amount(&change.cost, mean));
        let growth = match change.growth() {
            growth if growth.is_infinite() => "new".to_owned(),
            growth => format!("{:+.1} %", 100.0 * growth),
        };
        let note = match () {
            () if change.exceeds(limit) => "grown",
            () if change.growth() > limit => "runs differ",
            () => "",
        };
        table.add_row([&change.cost, &before, &now, &growth, note]);
    }
    for column in 1..=3 {
        if let Some(column) = table.column_mut(column) {
            column.set_cell_alignment(CellAlignment::Right);
        }
    }
    table.trim_fmt()
}

fn amount(cost: &str, mean: f64) -> String {
    if cost == TIME || cost == WAITING { format!("{:.2} ms", mean / 1e6) } else { format!("{mean:.2}") }
}
