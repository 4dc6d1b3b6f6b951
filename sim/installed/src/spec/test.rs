//! The `[test]` table, which runs a test suite that the user already has, such as `pytest`.
//!
//! In a file without any `[node]`, the test is *standalone*: it is the only program on its machine, and starts any
//! servers itself. Otherwise, it runs on the first client's machine after the faults end.

mod harmless;
mod rerun;
mod shell;

use std::path::Path;

use harness::{
    Plan,
    called::word,
    plan::{Field as _, Fields, Knob, Nanos, PlanError, Problem, Spot},
};
use machine::kernel::delays::GROUPINGS;

pub use self::{
    harmless::describes_cargo_package,
    rerun::Rerun,
    shell::{Shell, has_secret_word, is_inherited, is_secret_variable, without_shell_table},
};
use super::{
    Installed, keys, knobs,
    settings::{Variables, read_env, read_patterns},
};

/// The hostname of the machine that runs a standalone test, which is one without any `[node]`.
pub const MACHINE: &str = "test";

/// The environment variable that tells a test the path of its project directory.
pub const PROJECT: &str = "PROJECT";

/// A `[test]` key that stored files contain, and that has no effect.
pub const OLD_KNOWN_RULES: &str = "old-known-rules";

/// The `[test]` key that lets seeds start the clock up to a day after `date`.
pub const VARY_TIME: &str = "vary-time";

/// The default for a test's `timeout`. It exceeds the ten minutes after which Go aborts a test and prints its stacks.
const DEFAULT_TIMEOUT: Nanos = Nanos::secs(900);

/// The default for a test's `delay`, the longest time for which plans delay a thread or a sync.
const DEFAULT_DELAY: Nanos = Nanos::millis(300);

/// The top-level tables that are allowed only in a file with a `[node]`, and so not next to a standalone test.
const TABLES_REQUIRING_NODES: [&str; 7] = ["images", "client", "workload", "role", "admin", "invariant", "path"];

/// The only keys that `[run]` may contain in a file with a standalone test, which is one without any `[node]`.
const STANDALONE_RUN_KEYS: [&str; 5] = ["date", "alarms", "known", "disk-space", "log-space"];

/// The knobs in which `shrink` records which groups of thread delays it removed. Delays are grouped in several
/// independent ways, and each knob is the bit mask for one of them.
pub const LEFT_OUT_KNOBS: [Knob<u64>; GROUPINGS] = [knobs::LEFT_OUT_1, knobs::LEFT_OUT_2, knobs::LEFT_OUT_3];

/// The `[test]` table: the user's own test command, and the settings for running it.
#[derive(Clone, Debug)]
pub struct Test {
    /// The test's command as a shell command line. If the file gives a list, this is its words, quoted and joined.
    pub command_line: String,
    /// The program and its arguments, if the file gives `command` as a list. Otherwise, this is empty.
    pub command_words: Vec<String>,
    /// The path at which the test sees its copy of the project. It defaults to the directory that `[shell]` recorded,
    /// and otherwise to the project's real path.
    pub directory: Option<String>,
    /// The `env` key: additional environment variables for the test.
    pub env: Variables,
    /// The simulated time after which the test counts as failed.
    pub timeout: Nanos,
    /// The longest time for which random plans delay a thread or a sync.
    pub delay: Nanos,
    /// Whether random plans start the clock up to a day after `date`.
    pub varies_time: bool,
    /// The fingerprints that the current run tolerates as timing assumptions. No file sets them.
    pub timing_assumptions: Vec<String>,
    /// Whether the file has no `[node]`, so that the test is the only program.
    pub is_standalone: bool,
    /// The `surroundings` key, which says whether the test runs in the user's environment or isolated from it.
    pub environment_mode: EnvironmentMode,
    /// The user's environment, from the `[shell]` table. It is present only with `surroundings = "shell"`.
    pub shell: Option<Shell>,
    /// A pattern for the test's JUnit XML or TAP reports, or `-` if it prints TAP to its output.
    pub results: Option<String>,
    /// Whether each seed runs the cases in another order.
    pub shuffles: bool,
    /// The cases and the failure that a plan is limited to.
    pub rerun: Rerun,
    /// Fingerprints of failures to ignore. A comparison with an unsimulated run showed that they are not the test's
    /// fault.
    pub baseline_differences: Vec<String>,
}

/// The environment in which a user's test runs, as selected by the `surroundings` key in `[test]`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EnvironmentMode {
    /// The test runs with the user ID, environment variables and files of the user's shell.
    Shell,
    /// The test runs as root, with an empty home directory and the variables in `env`.
    Isolated,
}

impl Test {
    /// Parses the `[test]` table, if the file has one, together with the `[shell]` and `[baseline]` tables that Reenact
    /// adds for it.
    pub fn read(file: &Fields<'_, '_>) -> Result<Option<Self>, PlanError> {
        let Some(spot) = file.spot("test") else { return Ok(None) };
        let table = spot.fields("the test")?;
        table.only(&keys::in_table("test"))?;

        let command_words = read_command_words(&table)?;
        let command_line = if command_words.is_empty() {
            table.required("command", Some("command = \"pytest\""))?
        } else {
            shell_join(&command_words)
        };
        if command_line.trim().is_empty() || command_line.contains('\0') {
            return Err(spot.wrong_value("`command` must be a command, or the test would check nothing"));
        }

        let directory: Option<String> = table.optional("directory")?;
        if directory.as_ref().is_some_and(|path| !path.starts_with('/') || path.contains('\0')) {
            return Err(spot.wrong_value("`directory` must begin with `/`"));
        }

        let is_standalone = file.spot("node").is_none();
        if is_standalone {
            reject_keys_requiring_nodes(file)?;
        }

        let timeout = table.optional("timeout")?.unwrap_or(DEFAULT_TIMEOUT);
        let delay = table.optional("delay")?.unwrap_or(DEFAULT_DELAY);
        if delay > Nanos::secs(60) {
            return Err(spot.wrong_value("`delay` can be at most 60s"));
        }

        let results: Option<String> = table.optional("results")?;
        let mode = read_environment_mode(table.spot("surroundings"))?;
        if results.as_ref().is_some_and(|pattern| pattern.trim().is_empty() || pattern.contains('\0')) {
            return Err(spot.wrong_value("`results` must name a report, or be `-` for TAP in the output"));
        }

        let recorded_shell = file.spot(shell::TABLE_NAME).map(|spot| Shell::read(&spot)).transpose()?;
        let shell = if mode == EnvironmentMode::Shell { recorded_shell } else { None };
        let directory = directory.or_else(|| shell.as_ref().map(|shell| shell.directory.clone()));
        let baseline_differences = read_baseline_differences(file)?;
        let run = file.spot("run").map(|spot| spot.fields("the table `run`")).transpose()?;
        let varies_time = table.optional(VARY_TIME)?.unwrap_or(run.is_none_or(|run| run.spot("date").is_none()));
        let env = read_env(&table)?;
        table.optional::<bool>(OLD_KNOWN_RULES)?;

        Ok(Some(Self {
            command_line,
            command_words,
            directory,
            env,
            timeout,
            delay,
            varies_time,
            timing_assumptions: Vec::new(),
            is_standalone,
            environment_mode: mode,
            shell,
            results,
            shuffles: table.optional("shuffle")?.unwrap_or(false),
            rerun: Rerun::read(file)?,
            baseline_differences,
        }))
    }

    /// Returns the system file's `text` with a `[shell]` table appended, which records the environment of this process.
    /// Returns `None` if the test does not use `surroundings = "shell"`, or if the file already has that table.
    pub fn append_shell_table(&self, text: &str, directory: &str) -> Option<String> {
        if self.environment_mode != EnvironmentMode::Shell || self.shell.is_some() {
            return None;
        }
        Some(format!("{}\n\n{}", text.trim_end(), shell::record_environment(directory, self)))
    }
}

/// Returns a system file's text without the tables that `reenact test` appends after it has seen results.
pub fn without_result_tables(text: &str) -> &str {
    let starts = ["\n\n[baseline]\n", rerun::HEADER].into_iter().filter_map(|header| text.find(header));
    text[..starts.min().unwrap_or(text.len())].trim_end()
}

/// Returns the program and arguments of the `command` key in `[test]` if it is a list. The result is empty if the key
/// is a string, or is absent.
fn read_command_words(table: &Fields<'_, '_>) -> Result<Vec<String>, PlanError> {
    match table.spot("command") {
        Some(spot) if spot.text("").is_err() => spot.items("a command")?.map(|word| String::read(&word)).collect(),
        _ => Ok(Vec::new()),
    }
}

/// Parses the optional `surroundings` key in `[test]`, which selects the test's environment. Without the key, the test
/// is isolated.
fn read_environment_mode(spot: Option<Spot<'_, '_>>) -> Result<EnvironmentMode, PlanError> {
    let Some(spot) = spot else { return Ok(EnvironmentMode::Isolated) };
    match spot.word("value of `surroundings`", &["shell", "isolated"])? {
        "shell" => Ok(EnvironmentMode::Shell),
        _ => Ok(EnvironmentMode::Isolated),
    }
}

/// Parses the `[baseline]` table, which `reenact test` adds after comparing the test with an unsimulated run. Returns
/// the fingerprints of the failures that are not the test's fault.
fn read_baseline_differences(file: &Fields<'_, '_>) -> Result<Vec<String>, PlanError> {
    let Some(spot) = file.spot("baseline") else { return Ok(Vec::new()) };
    let baseline = spot.fields("the table `baseline`")?;
    baseline.only(&["differences"])?;
    read_patterns(baseline.spot("differences"))
}

/// Rejects any table or `[run]` key that makes sense only with a `[node]`. It is called for a file that has just a
/// test.
fn reject_keys_requiring_nodes(file: &Fields<'_, '_>) -> Result<(), PlanError> {
    let run = file.spot("run").map(|spot| spot.fields("the table `run`")).transpose()?;
    let mut run_keys = run.iter().flat_map(Fields::spots).map(|(_, spot)| spot);
    let stray_run_key = run_keys.find(|spot| !STANDALONE_RUN_KEYS.contains(&spot.key));
    let stray_table = TABLES_REQUIRING_NODES.into_iter().find_map(|table| file.spot(table));
    match stray_table.or(stray_run_key) {
        Some(spot) => Err(spot.error(Problem::Conflict(format!("`{}` needs a system; add a `[node]`", spot.key)))),
        None => Ok(()),
    }
}

/// Returns the `shuffle-seed` that random plans use for this scenario and seed.
pub fn shuffle_seed(scenario: &str, seed: u64) -> u64 {
    1 + harness::Seed::new(seed).split(scenario).split("shuffle").stream().below(knobs::SOURCE_SEEDS)
}

/// Whether a plan asks for an order of all cases that other seeds do not share. Reruns of a failure keep its order.
pub fn has_own_shuffle(plan: &Plan<Installed>) -> bool {
    plan.setup.test.as_ref().is_some_and(|test| test.rerun.cases.is_empty())
        && plan.knobs.get(knobs::SHUFFLE_SEED) == shuffle_seed(&plan.scenario, plan.seed)
}

/// Joins a program and its arguments into a shell command line, quoting each word as needed.
pub fn shell_join(words: &[String]) -> String {
    words.iter().map(|argument| word(Path::new(argument))).collect::<Vec<_>>().join(" ")
}

/// Returns the bit masks of the groups of thread delays that `shrink` removed from a plan, one for each grouping.
///
/// They apply only to the seed that was shrunk. Any other seed generates different delays, so nothing is removed.
pub fn removed_delay_groups(plan: &Plan<Installed>) -> [u64; GROUPINGS] {
    if has_shrunk_delay_seed(plan) { LEFT_OUT_KNOBS.map(|knob| plan.knobs.get(knob)) } else { [0; GROUPINGS] }
}

/// Returns which part of its thread delays a plan keeps, according to the superseded `delay-part` knob. Part 1 is all
/// of them, and parts 2n and 2n + 1 are the halves of part n.
///
/// The knob applies only to the seed that was shrunk. Any other seed generates different delays, and keeps them all.
pub fn kept_delay_part(plan: &Plan<Installed>) -> u64 {
    if has_shrunk_delay_seed(plan) { plan.knobs.get(knobs::DELAY_PART) } else { 1 }
}

/// Whether a plan still has the seed for which `shrink` removed thread delays, as recorded in the `delay-seed` knob.
fn has_shrunk_delay_seed(plan: &Plan<Installed>) -> bool {
    plan.knobs.get(knobs::DELAY_SEED) == plan.seed
}
