//! Builds the store with *mutations*: small, automatically chosen bugs that can be switched on one at a time.
//!
//! This program copies the repository, inserts the mutations into the copy of the store, and compiles it. It drops
//! mutations that do not compile. `cargo reenact defects --mutations` calls it.

#![allow(clippy::print_stdout, clippy::print_stderr, reason = "a program")]

mod copy;
mod find;

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::{Path, PathBuf},
    process::{Command, Stdio},
};

use anyhow::{Context as _, bail};
use clap::Parser as _;

use find::{Change, Mutation};

/// Builds the store with small wrong changes, and prints the path of the program
#[derive(clap::Parser)]
struct Args {
    /// The repository
    repository: PathBuf,
    /// The folder for the copy
    copy: PathBuf,
    /// Number of mutations
    #[arg(long, default_value_t = 200)]
    count: usize,
    /// Chooses the mutations
    #[arg(long, default_value_t = 1)]
    seed: u64,
}

/// Mutations that are tried for each one that is wanted, because some do not compile.
const SPARE: f64 = 1.3;

/// The same for small numbers of mutations.
const SPARE_LEAST: usize = 10;

/// The most attempts to compile.
const ATTEMPTS: usize = 12;

/// The file that lists the mutations.
const LIST: &str = "node/release/src/test_defects.rs";

/// Beginnings of the names of files and folders that only test or describe the store.
const LEFT_OUT: [&str; 4] = ["defects.rs", "fact", "site.rs", "test"];

/// The command line of the production program, which no simulation runs.
const COMMAND_LINE: [&str; 3] = ["src/main.rs", "src/command.rs", "src/command"];

/// Statements with these words only report what the store does.
const REPORTS: [&str; 3] = ["Fact::", ".emit", "facts."];

/// A mutation with its file, as a path in the folder of the store.
struct Chosen {
    file: PathBuf,
    mutation: Mutation,
    /// The changed code in one line.
    code: String,
}

fn main() -> anyhow::Result<()> {
    let args = Args::parse();
    let list = Path::new(LIST);
    copy::copy(&args.repository, &args.copy, list, |file| {
        file == list || file.strip_prefix("node").is_ok_and(gets_mutations)
    })?;
    let store = args.repository.join("node");
    let mut texts = BTreeMap::new();
    let mut all = Vec::new();
    for file in copy::files(&store)? {
        let name = file.strip_prefix(&store)?.to_path_buf();
        if !gets_mutations(&name) {
            continue;
        }
        let text = fs::read_to_string(&file)?;
        for mutation in find::mutations(&text).with_context(|| format!("cannot parse {}", file.display()))? {
            let code = text[mutation.place.clone()].split_whitespace().collect::<Vec<_>>().join(" ");
            if matches!(mutation.change, Change::Skip | Change::Swap(_))
                && REPORTS.iter().any(|word| code.contains(word))
            {
                continue;
            }
            all.push(Chosen { file: name.clone(), mutation, code });
        }
        texts.insert(name, text);
    }
    let found = all.len();
    let tried = (args.count as f64 * SPARE) as usize + SPARE_LEAST;
    let mut chosen = draw(all, tried, args.seed);
    for _ in 0..ATTEMPTS {
        // A build without mutations would call this program again.
        anyhow::ensure!(!chosen.is_empty(), "none of the chosen mutations compiles; try another seed");
        write(&args.copy, &texts, &chosen)?;
        let refused = build(&args.copy, &args.repository, "node", &["--no-default-features", "--features", "points"])?;
        if refused.is_empty() {
            eprintln!("{} of {found} possible mutations are in the program", chosen.len().min(args.count));
            chosen.truncate(args.count);
            write(&args.copy, &texts, &chosen)?;
            let refused = build(&args.copy, &args.repository, "reenact", &[])?;
            anyhow::ensure!(refused.is_empty(), "the store compiles, but the program does not");
            let program = args.repository.join("target/mutations/reenact");
            println!("{}", program.display());
            return fs::copy(target(&args.repository).join("sim/reenact"), program)
                .map(drop)
                .context("cannot copy the program");
        }
        let concerns = |chosen: &Chosen| {
            let [first, last] = chosen.mutation.lines;
            refused.iter().any(|(file, line)| *file == chosen.file && (first..=last).contains(line))
        };
        let before = chosen.len();
        chosen.retain(|chosen| !concerns(chosen));
        if chosen.len() == before {
            // The error is somewhere else in the same files.
            let files: BTreeSet<&PathBuf> = refused.iter().map(|(file, _)| file).collect();
            chosen.retain(|chosen| !files.contains(&chosen.file));
        }
        anyhow::ensure!(chosen.len() < before, "the store does not compile even without mutations: {refused:?}");
    }
    bail!("some mutations do not compile after {ATTEMPTS} attempts")
}

/// Whether a file can contain mutations. The path is one in the folder of the store.
fn gets_mutations(file: &Path) -> bool {
    let is_left_out = |part: &str| {
        part.trim_end_matches(".rs").ends_with("tests") || LEFT_OUT.iter().any(|left| part.starts_with(left))
    };
    let parts: Vec<_> = file.iter().map(|part| part.to_string_lossy()).collect();
    file.extension().is_some_and(|kind| kind == "rs")
        && parts.iter().any(|part| part == "src")
        && !parts.iter().any(|part| is_left_out(part))
        && !COMMAND_LINE.iter().any(|path| file.starts_with(path))
}

fn target(repository: &Path) -> PathBuf {
    repository.join("target/mutations/target")
}

/// Chooses some mutations. The choice depends on their code alone: later commits have the same ones, except where
/// the code has changed.
fn draw(all: Vec<Chosen>, count: usize, seed: u64) -> Vec<Chosen> {
    let mut alike = BTreeMap::new();
    let rank = |chosen: Chosen| {
        let what = format!("{} {}", chosen.mutation.change.as_str(), chosen.code);
        let before = alike.entry(what.clone()).or_insert(0_u64);
        *before += 1;
        (mix(what.bytes().chain(before.to_le_bytes()).fold(seed, |hash, byte| mix(hash ^ u64::from(byte)))), chosen)
    };
    let mut ranked: Vec<_> = all.into_iter().map(rank).collect();
    ranked.sort_by_key(|(rank, _)| *rank);
    ranked.into_iter().take(count).map(|(_, chosen)| chosen).collect()
}

/// One step of the generator SplitMix64.
fn mix(state: u64) -> u64 {
    let mut number = state.wrapping_add(0x9e37_79b9_7f4a_7c15);
    number = (number ^ number >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    number = (number ^ number >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
    number ^ number >> 31
}

/// Writes the store with the mutations, and a list of them.
fn write(copy: &Path, texts: &BTreeMap<PathBuf, String>, chosen: &[Chosen]) -> anyhow::Result<()> {
    let mut insertions: BTreeMap<&PathBuf, Vec<(usize, usize, String)>> = BTreeMap::new();
    for (number, Chosen { file, mutation, .. }) in (1..).zip(chosen) {
        let [before, behind] = mutation.change.around(number, &texts[file][mutation.place.clone()]);
        let length = mutation.place.len();
        let all = insertions.entry(file).or_default();
        // At one place, the text behind code comes first. Of texts before code, that of the longest code does, and
        // behind code that of the shortest.
        all.push((mutation.place.end, length, behind));
        all.push((mutation.place.start, usize::MAX - length, before));
    }
    for (file, text) in texts {
        let mut places = insertions.remove(file).unwrap_or_default();
        places.sort_by_key(|(place, order, _)| (*place, *order));
        let (mut mutated, mut at) = (String::new(), 0);
        for (place, _, insertion) in places {
            mutated.push_str(&text[at..place]);
            mutated.push_str(&insertion);
            at = place;
        }
        mutated.push_str(&text[at..]);
        copy::write(&copy.join("node").join(file), mutated.as_bytes())?;
    }
    let quoted = |text: &str| serde_json::to_string(text).expect("a text is valid JSON");
    let entry = |(number, Chosen { file, mutation, code }): (usize, &Chosen)| {
        let place = format!("{}:{}", file.display(), mutation.lines[0]);
        let change = format!("{} `{}`", mutation.change.as_str(), code.chars().take(120).collect::<String>());
        let (place, change) = (quoted(&place), quoted(&change.replace(['{', '}', '\\', '"'], " ")));
        format!("        /// A mutation.\n        M{number}: \"mutation-{number}\" from {place} = {change};\n")
    };
    let list: String = (1..).zip(chosen).map(entry).collect();
    let text = fs::read_to_string(copy.join(LIST).with_extension("original"))?;
    let end = text.find("    }\n}").context("the table of injected defects has another form")?;
    copy::write(&copy.join(LIST), format!("{}{list}{}", &text[..end], &text[end..]).as_bytes())
}

/// Compiles a crate. Returns the files and lines of errors in the store.
fn build(copy: &Path, repository: &Path, package: &str, more: &[&str]) -> anyhow::Result<Vec<(PathBuf, usize)>> {
    let mut command = Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    command.args(["build", "--profile", "sim", "--message-format", "json", "--package", package]).args(more);
    let command = command.arg("--target-dir").arg(target(repository)).current_dir(copy);
    // One unit for each crate makes faster programs, but takes longer.
    let command = command.env("CARGO_PROFILE_SIM_CODEGEN_UNITS", "16").env("CARGO_INCREMENTAL", "1");
    let output = command.stdin(Stdio::null()).stderr(Stdio::inherit()).output().context("cannot start cargo")?;
    let mut refused = Vec::new();
    for line in String::from_utf8_lossy(&output.stdout).lines() {
        let Ok(message) = serde_json::from_str::<serde_json::Value>(line) else { continue };
        if message["message"]["level"] != "error" {
            continue;
        }
        for span in message["message"]["spans"].as_array().into_iter().flatten() {
            let file = span["file_name"].as_str().and_then(|file| file.strip_prefix("node/"));
            let lines = [&span["line_start"], &span["line_end"]].map(|line| line.as_u64().unwrap_or(0) as usize);
            refused
                .extend(file.into_iter().flat_map(|file| (lines[0]..=lines[1]).map(move |line| (file.into(), line))));
        }
    }
    anyhow::ensure!(
        output.status.success() || !refused.is_empty(),
        "cargo cannot build {package}; its messages are above"
    );
    Ok(refused)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_code_that_simulations_run_gets_mutations() {
        for file in ["engine/src/log.rs", "src/store/peer/log.rs", "src/wire/command.rs"] {
            assert!(gets_mutations(Path::new(file)), "{file}");
        }
        for file in ["src/command/up.rs", "src/pd/tests.rs", "src/store/fact/raft.rs", "tests/up.rs"] {
            assert!(!gets_mutations(Path::new(file)), "{file}");
        }
    }
}
