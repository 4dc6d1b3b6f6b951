//! The table `[test]`: a test that a team already has, such as `pytest`.
//!
//! Without any `[node]`, the test is the only program of its machine, and starts its own servers. Otherwise it runs on
//! the machine of the first client, after the faults.

mod harmless;
mod shell;

use std::path::Path;

use harness::{
    Plan,
    cli::called::word,
    plan::{Field as _, Fields, Knob, Nanos, PlanError, Problem},
    system::KnownEntry,
};
use machine::kernel::delays::GROUPINGS;

pub use self::{
    harmless::describes_cargo_package,
    shell::{Shell, has_login, is_secret, without_table},
};
use super::{
    Installed, keys, knobs,
    settings::{Variables, environment, texts},
};

/// The name of the machine of a test without a system.
pub const MACHINE: &str = "test";

/// The variable with the directory in which the test sees its project.
pub const PROJECT: &str = "PROJECT";

/// The key with which `reenact test` marks a table that it adds to a system file with `known` entries. That table
/// always has `surroundings`, so nothing else shows that the entries may have been written for release 0.5.0.
pub const OLD_KNOWN_RULES: &str = "old-known-rules";

/// The default of `timeout`. It is longer than the ten minutes after which Go ends a test and prints its stacks.
const TIMEOUT: Nanos = Nanos::secs(900);

/// The default of the longest delay.
const DELAY: Nanos = Nanos::millis(300);

/// The tables that need a system. `OF_RUN` has the only keys of `[run]` that a test without a system may have.
const OF_SYSTEM: [&str; 7] = ["images", "client", "workload", "role", "admin", "invariant", "path"];
const OF_RUN: [&str; 5] = ["date", "alarms", "known", "disk-space", "log-space"];

/// A test.
#[derive(Clone, Debug)]
pub struct Test {
    /// The command of the test, for the shell.
    pub line: String,
    /// The words of the test's command, if the file has it as a list.
    pub words: Vec<String>,
    /// The path at which the test sees the project, beside the real one.
    pub directory: Option<String>,
    pub env: Variables,
    /// The simulated time after which the test has failed.
    pub timeout: Nanos,
    /// The longest delay that plans draw.
    pub delay: Nanos,
    /// Whether the file has no system.
    pub is_alone: bool,
    pub surroundings: Surroundings,
    /// The surroundings of the shell, once they are recorded.
    pub shell: Option<Shell>,
    /// The pattern of its reports in JUnit's XML or in TAP, or `-` for TAP in its output.
    pub results: Option<String>,
    /// The fingerprints of the failures that the baseline has shown to be no fault of the test.
    pub differences: Vec<String>,
    /// Whether `known` entries also match a prefix of a case's name, and its short name.
    pub has_old_known_rules: bool,
}

/// The things that a test sees.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Surroundings {
    /// The user, the variables and the files of the shell.
    Shell,
    /// Root, the variables of `env`, and an empty home directory.
    Isolated,
    /// The same, for a table without the key. As up to release 0.5.0, its runner is not asked for results.
    Released,
}

impl Test {
    /// Reads the table, if the file has it.
    pub fn read(file: &Fields<'_, '_>) -> Result<Option<Self>, PlanError> {
        let Some(spot) = file.spot("test") else { return Ok(None) };
        let (table, is_alone) = (spot.fields("the test")?, file.spot("node").is_none());
        table.only(&keys::of("test"))?;
        let words = match table.spot("command").filter(|spot| spot.text("").is_err()) {
            Some(spot) => spot.items("a command")?.map(|word| String::read(&word)).collect::<Result<_, _>>()?,
            None => Vec::new(),
        };
        let line = match words.is_empty() {
            true => table.required("command", Some("command = \"pytest\""))?,
            false => line(&words),
        };
        if line.trim().is_empty() || line.contains('\0') {
            return Err(spot.wrong_value("`command` must be a command, or the test would check nothing"));
        }
        let directory: Option<String> = table.optional("directory")?;
        if directory.as_ref().is_some_and(|path| !path.starts_with('/') || path.contains('\0')) {
            return Err(spot.wrong_value("`directory` must begin with `/`"));
        }
        if is_alone {
            refuse_parts_of_system(file)?;
        }
        let (timeout, delay) =
            (table.optional("timeout")?.unwrap_or(TIMEOUT), table.optional("delay")?.unwrap_or(DELAY));
        if delay > Nanos::secs(60) {
            return Err(spot.wrong_value("`delay` can be at most 60s"));
        }
        let word = table.spot("surroundings").map(|spot| spot.word("value of `surroundings`", &["shell", "isolated"]));
        let results: Option<String> = table.optional("results")?;
        let surroundings = match word.transpose()? {
            Some("shell") => Surroundings::Shell,
            None if results.is_none() => Surroundings::Released,
            _ => Surroundings::Isolated,
        };
        if results.as_ref().is_some_and(|pattern| pattern.trim().is_empty() || pattern.contains('\0')) {
            return Err(spot.wrong_value("`results` must name a report, or be `-` for TAP in the output"));
        }
        let shell = file.spot(shell::TABLE).map(|spot| Shell::read(&spot)).transpose()?;
        let shell = shell.filter(|_| surroundings == Surroundings::Shell);
        let directory = directory.or_else(|| shell.as_ref().map(|shell| shell.directory.clone()));
        let baseline = file.spot("baseline").map(|spot| spot.fields("the table `baseline`")).transpose()?;
        baseline.iter().try_for_each(|table| table.only(&["differences"]))?;
        let differences = texts(baseline.and_then(|table| table.spot("differences")))?;
        let env = environment(&table)?;
        let has_old_known_rules = table.optional(OLD_KNOWN_RULES)?.unwrap_or(surroundings == Surroundings::Released);
        Ok(Some(Self {
            line,
            words,
            directory,
            env,
            timeout,
            delay,
            is_alone,
            surroundings,
            shell,
            results,
            differences,
            has_old_known_rules,
        }))
    }

    /// Returns the text of a system file with the present surroundings, if its test wants them and has none yet.
    pub fn recorded(&self, text: &str, folder: &str) -> Option<String> {
        let is_wanted = self.surroundings == Surroundings::Shell && self.shell.is_none();
        is_wanted.then(|| format!("{}\n\n{}", text.trim_end(), shell::table(folder, self.is_alone)))
    }
}

/// Parses the entries of `known`. They follow the rules of release 0.5.0 if they may have been written for it.
pub fn known(test: Option<&Test>, entries: &[String]) -> Vec<KnownEntry> {
    let entries = entries.iter().map(|text| KnownEntry::parse(text));
    match test.filter(|test| test.has_old_known_rules).map(|test| test.surroundings) {
        None => entries.collect(),
        Some(Surroundings::Released) => entries.map(KnownEntry::with_old_rules).collect(),
        Some(_) => entries.map(KnownEntry::with_old_rules_for_short_names).collect(),
    }
}

/// Returns the line for the shell that has these words.
pub fn line(words: &[String]) -> String {
    words.iter().map(|own| word(Path::new(own))).collect::<Vec<_>>().join(" ")
}

fn refuse_parts_of_system(file: &Fields<'_, '_>) -> Result<(), PlanError> {
    let run = file.spot("run").map(|spot| spot.fields("the table `run`")).transpose()?;
    let of_run = run.iter().flat_map(|run| run.spots()).map(|(_, spot)| spot).find(|spot| !OF_RUN.contains(&spot.key));
    match OF_SYSTEM.into_iter().find_map(|table| file.spot(table)).or(of_run) {
        Some(spot) => Err(spot.error(Problem::Conflict(format!("`{}` needs a system; add a `[node]`", spot.key)))),
        None => Ok(()),
    }
}

/// The knobs with the groups of delays that are left out.
pub const LEFT_OUT: [Knob<u64>; GROUPINGS] = [knobs::LEFT_OUT_1, knobs::LEFT_OUT_2, knobs::LEFT_OUT_3];

/// Returns the groups of delays that a plan leaves out. Another seed draws other delays, and so gets all of them.
pub fn left_out(plan: &Plan<Installed>) -> [u64; GROUPINGS] {
    LEFT_OUT.map(|knob| if plan.knobs.get(knobs::DELAY_SEED) == plan.seed { plan.knobs.get(knob) } else { 0 })
}

/// Returns the part of the delays that a plan has. Another seed draws other delays, and so gets all of them.
pub fn part_of_delays(plan: &Plan<Installed>) -> u64 {
    if plan.knobs.get(knobs::DELAY_SEED) == plan.seed { plan.knobs.get(knobs::DELAY_PART) } else { 1 }
}
