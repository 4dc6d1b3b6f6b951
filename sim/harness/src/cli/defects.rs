//! `defects`: measures how quickly random plans find each historic bug that can be enabled in the system.
//!
//! A *search* enables one defect and runs random plans, seed after seed, until a run fails or time runs out. The defect
//! counts as found if the same plan passes without it. The result is the number of seeds and CPU seconds that this
//! took, and the checker that caught the defect. With `--compare`, a later build repeats the searches in a result file,
//! which shows whether a checker has stopped working.
//!
//! The searches run in child processes. Searches that start from the same seed share a process, because a system may be
//! able to try many defects in one run. Each search is charged the CPU time that it would need alone, and its result
//! does not depend on the number of processes.

mod processes;
mod report;
mod search;

pub use self::search::{CONTROLS, with_other_details};

use std::path::{Path, PathBuf};

use self::{
    processes::{SearchTask, run_searches},
    report::{Expectation, Results, Row},
    search::SearchLimits,
};
use crate::{
    any::{AnySystem, Systems},
    campaign::{overwrite::OutputKind, save},
    cli::{input, output, run::jobs, tested::TestedSystem},
    error::Refused,
    exit,
    pool::worker,
};

/// The text at the end of `defects --help`, which explains the exit statuses.
const EXIT_STATUS_HELP: &str = "\
Exit status:
  0  the searches are complete; with --compare, every defect was found again
  1  a plan fails even without a defect; with --compare, a defect was not found again
  2  usage error, or a file that cannot be read
  3  a search failed; with --compare, the time was too short
  4  nothing ran";

/// With `--bases`, the independent searches for one defect start this many seeds apart: at 1, 1,000,001, and so on.
const BASE_SEED_STRIDE: u64 = 1_000_000;

/// Arguments of `defects`.
#[derive(clap::Args)]
#[command(after_help = EXIT_STATUS_HELP)]
pub struct Args {
    /// Searches with this system file
    #[arg(value_name = "SYSTEM.toml")]
    system: Option<PathBuf>,
    /// Searches for this defect only; repeatable
    #[arg(long, value_name = "ID")]
    defect: Vec<String>,
    /// CPU seconds of one search
    #[arg(long, value_name = "N", default_value_t = 120, value_parser = clap::value_parser!(u64).range(1..))]
    seconds: u64,
    /// Searches for each defect, from different base seeds; only one if the first finds nothing
    #[arg(long, value_name = "N", default_value_t = 3, value_parser = clap::value_parser!(u64).range(1..))]
    bases: u64,
    /// Number of parallel searches [default: number of CPUs]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..))]
    jobs: Option<u16>,
    /// Prints one JSON object
    #[arg(long, conflicts_with = "compare")]
    json: bool,
    /// Writes the results to a file
    #[arg(short, long, value_name = "FILE", conflicts_with = "compare")]
    out: Option<PathBuf>,
    /// Repeats the searches of a file from `--out`, and fails if a checker no longer finds a defect
    #[arg(long, value_name = "FILE")]
    compare: Option<PathBuf>,
    /// Repeats only searches that took at most this many seeds on average
    #[arg(long, value_name = "N", default_value_t = 40, requires = "compare")]
    within: u64,
    /// Makes this process search from this seed
    #[arg(long, hide = true)]
    from: Option<u64>,
    /// Limits the runs of its searches
    #[arg(long, hide = true)]
    runs: Option<u64>,
    /// Makes its searches accept this checker only
    #[arg(long, hide = true)]
    by: Option<String>,
    /// The process that started this search
    #[arg(long, hide = true)]
    parent: Option<u32>,
}

/// Runs the `defects` command, and returns its exit status. Depending on the arguments, it serves as a child
/// process, repeats earlier searches, or performs new ones.
pub(super) fn defects(systems: Systems, args: Args) -> anyhow::Result<u8> {
    let tested = TestedSystem::from_file(systems, args.system.as_deref())?;
    let system = tested.system;

    let mut defects = input::validate_defects(system, &args.defect)?;
    if let Some(first_seed) = args.from {
        return search_as_child(&tested, &defects, first_seed, &args);
    }
    if defects.is_empty() {
        defects = system.defects.iter().map(|defect| defect.id().to_owned()).collect();
    }
    if let Some(file) = &args.compare {
        let earlier = read_results(file, system, &args.defect)?;
        return compare(&earlier, &defects, &args);
    }

    if let Some(out) = &args.out {
        OutputKind::DefectResults.check_destination("--out", out)?;
    }
    let (results, errors) = measure(system, &defects, &args);
    if args.json {
        output::print(&format!("{}\n", serde_json::to_string(&results)?));
    } else {
        output::print(&results.to_table(system));
    }
    if let Some(out) = &args.out {
        save::write_atomically(out, &(serde_json::to_string_pretty(&results)? + "\n"))?;
    }
    fail_on_search_errors(errors)?;
    Ok(if results.has_failure_without_defect() { exit::VIOLATION } else { exit::PASSED })
}

/// The body of a child process of `defects`. It runs random plans from `first_seed` on to catch each of the historic
/// bugs in `defects`, and prints one line of JSON per bug for its parent to read.
fn search_as_child(tested: &TestedSystem, defects: &[String], first_seed: u64, args: &Args) -> anyhow::Result<u8> {
    if let Some(parent) = args.parent {
        worker::exit_with_parent(parent);
    }
    let limits =
        SearchLimits { first_seed, cpu_seconds_max: args.seconds, runs_max: args.runs, only_check: args.by.clone() };
    for search in search::search_for_defects(tested, defects, &limits)? {
        output::print(&format!("{}\n", serde_json::to_string(&search)?));
    }
    Ok(exit::PASSED)
}

/// Searches for each defect from seed 1, and repeats each successful search from the other starting seeds that
/// `--bases` asks for. Returns the results, and the errors of any searches whose process failed.
fn measure(system: &AnySystem, defects: &[String], args: &Args) -> (Results, Vec<anyhow::Error>) {
    let task = |defect: &String, base: u64| SearchTask {
        system_file: args.system.clone(),
        defect: defect.clone(),
        limits: SearchLimits {
            first_seed: base * BASE_SEED_STRIDE + 1,
            cpu_seconds_max: args.seconds,
            runs_max: None,
            only_check: None,
        },
    };

    let mut results = Results::new(args.seconds);
    let first_base = 0;
    let first_tasks = defects.iter().map(|defect| task(defect, first_base)).collect();
    let (searches, mut errors) = run_searches(first_tasks, jobs(args.jobs));
    for (defect, search) in defects.iter().zip(searches) {
        let expected_check = system.scenario_for_defect(defect).map(|(_, history)| history.check.to_owned());
        results.rows.push(Row { defect: defect.clone(), expected_check, searches: search.into_iter().collect() });
    }

    // Order the tasks by base seed, because only adjacent tasks can share a process.
    let mut row_indexes = Vec::new();
    let mut further_tasks = Vec::new();
    for base in 1..args.bases {
        for (index, row) in results.rows.iter().enumerate().filter(|(_, row)| row.is_found()) {
            row_indexes.push(index);
            further_tasks.push(task(&row.defect, base));
        }
    }
    let (searches, further_errors) = run_searches(further_tasks, jobs(args.jobs));
    errors.extend(further_errors);
    for (index, search) in row_indexes.into_iter().zip(searches) {
        results.rows[index].searches.extend(search);
    }
    (results, errors)
}

/// Reads the result file given to `--compare`, and checks that this build can repeat its searches. `selected` holds the
/// values of `--defect`.
fn read_results(file: &Path, system: &AnySystem, selected: &[String]) -> Result<Results, Refused> {
    let invalid = |problem: String| Refused(format!("{}: {problem}", file.display()));
    let text =
        std::fs::read_to_string(file).map_err(|error| Refused(format!("cannot read {}: {error}", file.display())))?;
    let results: Results = serde_json::from_str(&text)
        .map_err(|error| invalid(format!("this is not a result of the command `defects`: {error}")))?;
    results.check_compatible(system, selected).map_err(invalid)?;
    Ok(results)
}

/// Runs `defects --compare`: repeats the earlier searches that found their defect quickly, and checks that the same
/// checker finds it again. A defect counts as lost only if its search ran all its seeds without running out of time.
fn compare(earlier: &Results, defects: &[String], args: &Args) -> anyhow::Result<u8> {
    let selected_rows = earlier.rows.iter().filter(|row| defects.contains(&row.defect));
    let expectations: Vec<(&Row, Expectation<'_>)> =
        selected_rows.filter_map(|row| Some((row, row.expectation(args.within)?))).collect();
    if expectations.is_empty() {
        output::print("nothing ran: no search in the file found its defect within --within seeds\n");
        return Ok(exit::NOTHING);
    }

    let tasks = expectations.iter().map(|(row, expectation)| SearchTask {
        system_file: args.system.clone(),
        defect: row.defect.clone(),
        limits: SearchLimits {
            first_seed: expectation.first_seed,
            cpu_seconds_max: args.seconds,
            runs_max: Some(expectation.runs_max),
            only_check: Some(expectation.check.to_owned()),
        },
    });
    let (searches, errors) = run_searches(tasks.collect(), jobs(args.jobs));

    let mut found = 0;
    let mut lost = 0;
    let mut out_of_time = 0;
    for ((row, expectation), search) in expectations.iter().zip(searches) {
        let Some(search) = search else { continue };
        let defect = &row.defect;
        let Expectation { check, runs_max, .. } = *expectation;
        let runs = search.runs;
        let text = if let Some(finding) = &search.found {
            found += 1;
            format!("{defect}: {check} found it at seed {}", finding.seed)
        } else if runs < runs_max {
            out_of_time += 1;
            format!("{defect}: {check} has not found it in {runs} of {runs_max} runs; try more --seconds")
        } else {
            lost += 1;
            format!("{defect}: {check} no longer finds it in {runs} runs")
        };
        output::print(&format!("{text}\n"));
    }
    output::print(&format!("{found} of {} defects found again\n", expectations.len()));

    fail_on_search_errors(errors)?;
    if lost > 0 {
        Ok(exit::VIOLATION)
    } else if out_of_time > 0 {
        Ok(exit::VOID)
    } else {
        Ok(exit::PASSED)
    }
}

/// Fails if the child process of any search failed. The error is the first of `errors`, together with their number.
/// Call it after printing the results of the other searches.
fn fail_on_search_errors(errors: Vec<anyhow::Error>) -> anyhow::Result<()> {
    let count = errors.len();
    match errors.into_iter().next() {
        Some(first) => {
            Err(first.context(format!("{count} searches failed; the results above are those of the others")))
        }
        None => Ok(()),
    }
}
