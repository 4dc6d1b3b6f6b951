//! `defects --mutations`: mutation testing, which measures the share of small injected bugs that random plans find.
//!
//! The `mutator` program chooses the mutations from a seed, so a new seed gives a fresh set. It builds the store with
//! all of them compiled in but switched off. That build then runs the search; see `search`.

mod search;

use std::{path::Path, process::Stdio};

use anyhow::Context as _;
use harness::cli::{
    defects::Mutations,
    exit, input,
    output::{self, progress},
};
use harness::pool::worker::dependent_command;
use serde::{Deserialize, Serialize};

use self::search::{Mutation, search};

/// A mutation as the table of this build describes it.
struct Listed {
    number: u32,
    place: &'static str,
    change: &'static str,
}

/// The mutations in this build. Only a build of the program `mutator` has some.
fn listed() -> Vec<Listed> {
    let defects = node::test_defects::TABLE.iter();
    defects
        .filter_map(|defect| {
            let number = defect.id().strip_prefix("mutation-")?.parse().ok()?;
            Some(Listed { number, place: defect.upstream(), change: defect.mechanism() })
        })
        .collect()
}

/// The number of the mutation that a plan switches on, or zero.
pub fn of_plan(defects: &[String]) -> u32 {
    defects.iter().find_map(|defect| defect.strip_prefix("mutation-")?.parse().ok()).unwrap_or(0)
}

/// The end of all searches for a mutation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum End {
    Found,
    Vanishes,
    Costly,
    Survives,
    Silent,
    Missed,
}

impl End {
    const ALL: [(Self, &str); 6] = [
        (Self::Found, "a checker found them"),
        (Self::Vanishes, "pass the checkers, but a kind of fact vanishes or is far rarer"),
        (Self::Costly, "pass the checkers, but cost more than before"),
        (Self::Survives, "survive: runs differ, but no checker objects"),
        (Self::Silent, "change nothing that a trace shows"),
        (Self::Missed, "were never reached"),
    ];

    fn of(mutation: &Mutation) -> Self {
        match mutation {
            Mutation { found: Some(_), .. } => Self::Found,
            Mutation { rarer, .. } if !rarer.is_empty() => Self::Vanishes,
            Mutation { grown, .. } if !grown.is_empty() => Self::Costly,
            Mutation { differed, .. } if *differed > 0 => Self::Survives,
            Mutation { reached, .. } if *reached > 0 => Self::Silent,
            _ => Self::Missed,
        }
    }
}

/// The results, as `--json` prints them.
#[derive(Debug, Default, Serialize, Deserialize)]
struct Results {
    mutations: Vec<Mutation>,
    /// Seeds that fail without any mutation.
    fails_sound: Vec<u64>,
}

/// Runs the command.
pub fn run(wanted: &Mutations) -> anyhow::Result<u8> {
    let listed = listed();
    if listed.is_empty() {
        return run_build(wanted);
    }
    if let Some(part) = wanted.part {
        let numbers = listed.iter().map(|mutation| mutation.number);
        let numbers = numbers.filter(|number| *number as usize % wanted.jobs == part).collect();
        let results = search(numbers, wanted.seconds)?;
        output::print(&serde_json::to_string(&results)?);
        return Ok(exit::PASSED);
    }
    let mut results = search_all(wanted)?;
    results.mutations.sort_by_key(|mutation| mutation.number);
    match wanted.json {
        true => output::print(&format!("{}\n", serde_json::to_string(&results)?)),
        false => output::print(&text(&results, &listed, wanted.seconds)),
    }
    Ok(if results.fails_sound.is_empty() { exit::PASSED } else { exit::VIOLATION })
}

/// Builds the store with mutations, and runs this command there.
fn run_build(wanted: &Mutations) -> anyhow::Result<u8> {
    let repository = Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("the crate is in the repository");
    if !repository.join("ci/mutator/Cargo.toml").is_file() {
        let text = "--mutations compiles the store, so it needs a checkout: run `cargo reenact` in one";
        return Err(input::Refused(text.to_owned()).into());
    }
    let mut command = dependent_command("cargo".as_ref());
    command.args(["run", "--quiet", "--profile", "sim", "--package", "mutator", "--"]);
    command.arg(repository).arg(repository.join("target/mutations/copy"));
    command.args(["--count", &wanted.count.to_string(), "--seed", &wanted.seed.to_string()]);
    let output = command.current_dir(repository).stderr(Stdio::inherit()).output().context("cannot start cargo")?;
    anyhow::ensure!(output.status.success(), "the store with mutations was not built; the messages are above");
    let program = String::from_utf8(output.stdout)?;
    let mut search = dependent_command(program.trim().as_ref());
    search.args(wanted.arguments());
    let status = search.status().with_context(|| format!("cannot start {}", program.trim()))?;
    Ok(status.code().and_then(|code| u8::try_from(code).ok()).unwrap_or(exit::VOID))
}

/// Searches in one process for each processor.
fn search_all(wanted: &Mutations) -> anyhow::Result<Results> {
    let bar = progress::bar(wanted.jobs as u64);
    let start = |part: usize| {
        let mut command = dependent_command("/proc/self/exe".as_ref());
        command.args(wanted.arguments()).args(["--part", &part.to_string()]);
        command.stdin(Stdio::null()).stdout(Stdio::piped()).spawn()
    };
    let searches = (0..wanted.jobs).map(start).collect::<Result<Vec<_>, _>>()?;
    let mut all = Results::default();
    for search in searches {
        let output = search.wait_with_output()?;
        let part: Results = serde_json::from_slice(&output.stdout)
            .with_context(|| format!("a search ended with {}; its messages are above", output.status))?;
        all.mutations.extend(part.mutations);
        all.fails_sound.extend(part.fails_sound);
        bar.inc(1);
    }
    bar.finish_and_clear();
    all.fails_sound.sort_unstable();
    all.fails_sound.dedup();
    Ok(all)
}

fn text(results: &Results, listed: &[Listed], seconds: u64) -> String {
    let row = |mutation: &str, place: &str, change: &str, seeds: &str, result: &str| {
        format!("{mutation:<13} {place:<38} {change:<70} {seeds:>5}  {result}\n")
    };
    let mut text = row("mutation", "place in node", "change", "seeds", "result");
    let mut sorted: Vec<&Mutation> = results.mutations.iter().collect();
    sorted.sort_by_key(|mutation| (End::of(mutation), mutation.number));
    for mutation in sorted {
        let Some(about) = listed.iter().find(|listed| listed.number == mutation.number) else { continue };
        let result = match (&mutation.found, End::of(mutation)) {
            (Some(check), _) => format!("found by {check}"),
            (None, End::Vanishes) => format!("far rarer: {}", mutation.rarer.join(", ")),
            (None, End::Costly) => format!("costs more: {}", mutation.grown.join(", ")),
            (None, End::Survives) => "survives".to_owned(),
            (None, End::Silent) => "changes nothing".to_owned(),
            (None, _) => "never reached".to_owned(),
        };
        let change: String = about.change.chars().take(70).collect();
        let name = format!("mutation-{}", mutation.number);
        text.push_str(&row(&name, about.place, &change, &mutation.runs.to_string(), &result));
    }
    let count = |end: End| results.mutations.iter().filter(|mutation| End::of(mutation) == end).count();
    text.push('\n');
    for (end, what) in End::ALL {
        text.push_str(&format!("{:>4} {what}\n", count(end)));
    }
    let (found, rarer, costly) = (count(End::Found), count(End::Vanishes), count(End::Costly));
    let all = (found + rarer + costly + count(End::Survives)).max(1);
    let [share, with_facts, with_costs] = [found, found + rarer, found + rarer + costly].map(|found| 100 * found / all);
    text.push_str(&format!(
        "Random plans find {share} % of the mutations that change runs, within {seconds} CPU seconds each.\n\
         Together with the baseline of facts, it is {with_facts} %. Together with the costs, it is {with_costs} %.\n"
    ));
    if !results.fails_sound.is_empty() {
        text.push_str(&format!("These seeds fail without any mutation: {:?}\n", results.fails_sound));
    }
    text
}
