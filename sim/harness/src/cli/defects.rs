//! `defects`: searches for each historic defect with random plans.
//!
//! A search switches on one defect and runs random plans, seed after seed, until a run fails or the time is up. The
//! defect counts as found if the same plan passes without it. The result is the number of seeds and CPU seconds, and
//! the checker that noticed the defect. A later build can repeat the searches of a result file, which shows whether a
//! checker has stopped working.
//!
//! Searches from the same seed share processes, because a system may serve many defects with one run. Each search
//! counts the CPU time that it would need alone. The found seeds do not depend on the number of processes.

mod processes;
mod report;
mod search;

pub use search::{CONTROLS, Tried, with_other_details};

use std::path::PathBuf;

use self::{
    processes::{Task, search_all},
    report::{Expected, Results, Row},
};
use crate::{
    any::{AnySystem, Systems},
    cli::{campaign::keep, exit, input, output, run::jobs, tested::Tested, worker},
    system::System,
};

const HELP: &str = "\
Exit status:
  0  the searches are complete; with --compare, every defect was found again
  1  a plan fails even without a defect; with --compare, a defect was not found again
  2  usage error, or a file that cannot be read
  3  a search failed; with --compare, the time was too short
  4  nothing ran";

/// The distance between two base seeds.
const STRIDE: u64 = 1_000_000;

/// Arguments of `defects`.
#[derive(clap::Args)]
#[command(after_help = HELP)]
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
    /// Searches for this many small wrong changes instead, which a program puts into the system
    #[arg(long, value_name = "N", conflicts_with_all = ["defect", "compare", "out", "bases"], value_parser = clap::value_parser!(u32).range(1..=4000))]
    mutations: Option<u32>,
    /// Chooses the small wrong changes
    #[arg(long, value_name = "N", default_value_t = 1, requires = "mutations")]
    seed: u64,
    /// Makes this process search for a part of them
    #[arg(long, hide = true, requires = "mutations")]
    part: Option<usize>,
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
    /// Gives the version of the results its name in the command `zoo`
    #[arg(skip)]
    is_zoo: bool,
}

/// The end of a command: its exit status.
pub type Ended = anyhow::Result<u8>;

/// A request for a search for mutations.
#[derive(Clone, Debug)]
pub struct Mutations {
    /// The number of mutations.
    pub count: u32,
    /// The seed that chooses the mutations.
    pub seed: u64,
    /// The CPU seconds of the search for each mutation.
    pub seconds: u64,
    /// The number of processes.
    pub jobs: usize,
    /// Whether to print JSON.
    pub json: bool,
    /// The part of the mutations for which this process searches.
    pub part: Option<usize>,
}

impl Mutations {
    /// Returns the command-line arguments that make another program do this search.
    pub fn arguments(&self) -> Vec<String> {
        let numbers = [
            ("--mutations", u64::from(self.count)),
            ("--seed", self.seed),
            ("--seconds", self.seconds),
            ("--jobs", self.jobs as u64),
        ];
        let numbers = numbers.into_iter().flat_map(|(name, number)| [name.to_owned(), number.to_string()]);
        ["defects".to_owned()].into_iter().chain(numbers).chain(self.json.then(|| "--json".to_owned())).collect()
    }
}

/// `zoo`: the earlier name of the command.
pub fn zoo<S: System>(args: Args) -> Ended {
    search_as_zoo(Systems::new(&[AnySystem::of::<S>()]), args)
}

pub(super) fn search_as_zoo(systems: Systems, args: Args) -> anyhow::Result<u8> {
    output::hint("the command `zoo` is now called `defects`");
    search_for(systems, Args { is_zoo: true, ..args })
}

/// Searches for the defects and prints the results.
pub fn defects<S: System>(args: Args) -> Ended {
    search_for(Systems::new(&[AnySystem::of::<S>()]), args)
}

pub(super) fn search_for(systems: Systems, args: Args) -> anyhow::Result<u8> {
    let tested = Tested::of_file(systems, args.system.as_deref())?;
    let system = tested.system;
    if let Some(count) = args.mutations {
        let Args { seed, seconds, json, part, .. } = args;
        return system.typed.mutations(&Mutations { count, seed, seconds, jobs: jobs(args.jobs), json, part });
    }
    let mut defects = input::defects_of(system, &args.defect)?;
    if let Some(first) = args.from {
        worker::end_with_parent(args.parent);
        for search in search::search(&tested, &defects, first, args.seconds, args.runs, args.by.as_deref())? {
            output::print(&format!("{}\n", serde_json::to_string(&search)?));
        }
        return Ok(exit::PASSED);
    }
    if defects.is_empty() {
        defects = system.defects.iter().map(|defect| defect.id().to_owned()).collect();
    }
    if let Some(file) = &args.compare {
        let refused = |problem: String| input::Refused(format!("{}: {problem}", file.display()));
        let text = std::fs::read_to_string(file)
            .map_err(|error| input::Refused(format!("cannot read {}: {error}", file.display())))?;
        let before: Results = serde_json::from_str(&text)
            .map_err(|error| refused(format!("this is not a result of the command `defects`: {error}")))?;
        before.check(system, &args.defect).map_err(refused)?;
        return compare(&before, &defects, &args);
    }
    if let Some(out) = &args.out {
        input::out_file("--out", out)?;
    }
    let mut results = Results::new(args.seconds);
    let task = |defect: &String, base: u64| Task {
        system: args.system.clone(),
        defect: defect.clone(),
        first: base * STRIDE + 1,
        seconds: args.seconds,
        runs: None,
        by: None,
    };
    let (searches, mut errors) = search_all(defects.iter().map(|defect| task(defect, 0)).collect(), jobs(args.jobs));
    for (defect, search) in defects.iter().zip(searches) {
        let expected = system.scenario_of(defect).map(|(_, history)| history.check.to_owned());
        results.rows.push(Row { defect: defect.clone(), expected, searches: search.into_iter().collect() });
    }
    let found: Vec<usize> = (0..results.rows.len()).filter(|row| results.rows[*row].is_found()).collect();
    let further: Vec<(usize, u64)> =
        (1..args.bases).flat_map(|base| found.iter().map(move |row| (*row, base))).collect();
    let tasks = further.iter().map(|(row, base)| task(&results.rows[*row].defect, *base)).collect();
    let (searches, more_errors) = search_all(tasks, jobs(args.jobs));
    errors.extend(more_errors);
    for ((row, _), search) in further.into_iter().zip(searches) {
        results.rows[row].searches.extend(search);
    }
    match args.json {
        true => output::print(&format!("{}\n", results.json(serde_json::to_string, args.is_zoo)?)),
        false => output::print(&results.table(system)),
    }
    if let Some(out) = &args.out {
        keep::write(out, &(results.json(serde_json::to_string_pretty, args.is_zoo)? + "\n"))?;
    }
    check_errors(errors)?;
    Ok(if results.has_failure_without_defect() { exit::VIOLATION } else { exit::PASSED })
}

/// Repeats the searches of a result file. A defect counts as lost only if its search ran all its
/// seeds.
fn compare(before: &Results, defects: &[String], args: &Args) -> anyhow::Result<u8> {
    let rows = before.rows.iter().filter(|row| defects.contains(&row.defect));
    let expected: Vec<(&Row, Expected<'_>)> = rows.filter_map(|row| Some((row, row.expected(args.within)?))).collect();
    if expected.is_empty() {
        output::print("nothing ran: no search in the file found its defect within --within seeds\n");
        return Ok(exit::NOTHING);
    }
    let task = |(row, expected): &(&Row, Expected<'_>)| Task {
        system: args.system.clone(),
        defect: row.defect.clone(),
        first: expected.first,
        seconds: args.seconds,
        runs: Some(expected.runs),
        by: Some(expected.check.to_owned()),
    };
    let (searches, errors) = search_all(expected.iter().map(task).collect(), jobs(args.jobs));
    let (mut found, mut lost, mut out_of_time) = (0, 0, 0);
    for ((row, expected), search) in expected.iter().zip(searches) {
        let Some(search) = search else { continue };
        let (defect, check, runs) = (&row.defect, expected.check, search.runs);
        let text = match &search.found {
            Some(finding) => {
                found += 1;
                format!("{defect}: {check} found it at seed {}", finding.seed)
            }
            None if runs < expected.runs => {
                out_of_time += 1;
                let all = expected.runs;
                format!("{defect}: {check} has not found it in {runs} of {all} runs; try more --seconds")
            }
            None => {
                lost += 1;
                format!("{defect}: {check} no longer finds it in {runs} runs")
            }
        };
        output::print(&format!("{text}\n"));
    }
    output::print(&format!("{found} of {} defects found again\n", expected.len()));
    check_errors(errors)?;
    Ok(match (lost, out_of_time) {
        (0, 0) => exit::PASSED,
        (0, _) => exit::VOID,
        _ => exit::VIOLATION,
    })
}

/// Fails if a search failed.
fn check_errors(errors: Vec<anyhow::Error>) -> anyhow::Result<()> {
    let count = errors.len();
    match errors.into_iter().next() {
        Some(first) => {
            Err(first.context(format!("{count} searches failed; the results above are those of the others")))
        }
        None => Ok(()),
    }
}
