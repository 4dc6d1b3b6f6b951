//! A saved plan's `[recorded.test]` table: the regression test for its failure, and how often that test failed on the
//! build with the bug.

use std::collections::BTreeSet;

use xxhash_rust::xxh3::xxh3_64;

use super::{
    Vocabulary,
    error::PlanError,
    field::{Field as _, Fields, quoted},
    needs::read_set,
    parse::read_file,
};

/// A regression test with its measured failure rate.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MeasuredTest {
    /// The number of seeds that passed or had a violation. They count from 1, and skip the plan's own.
    pub seeds: u64,
    /// The seeds that reproduced the failure.
    pub failed: BTreeSet<u64>,
    /// Whether some seed failed in its setup, before the first step.
    pub setup_fails: bool,
    /// Whether the failure disappeared when the steps with a fixed time moved slightly.
    pub needs_exact_time: bool,
    /// The steps that took effect in every failure, by their number within a round.
    pub needs: BTreeSet<usize>,
    /// The number of steps in a round, if the test repeats its steps.
    pub round: Option<usize>,
    /// The TOML text of the test's knobs and steps, if they differ from the plan's.
    pub stronger: Option<String>,
    /// Whether a replay passes although the test is too weak.
    pub accepts_weak: bool,
    /// The value of [`MeasuredTest::hash_with`] at the time of the measurement.
    pub hash: String,
}

impl MeasuredTest {
    /// Hashes the measurement together with the printed `plan`, so that an edit of either is noticed. Users may edit
    /// `needs` and `accept-weak`, which do not affect the rate.
    pub fn hash_with(&self, plan: &str) -> String {
        let stronger = self.stronger.as_deref().unwrap_or_default();
        let text = format!("{plan}{stronger}{} {} {}", self.seeds, list(&self.failed), self.round.unwrap_or(0));
        format!("{:016x}", xxh3_64(text.replace('\r', "").as_bytes()))
    }

    /// Reads only the `[recorded.test]` table from a plan's text, if there is one.
    pub fn from_plan_text(text: &str) -> Result<Option<Self>, PlanError> {
        read_file(text, "the plan", &Vocabulary::default(), |plan| match plan.spot("recorded") {
            Some(recorded) => Self::read(&recorded.fields("[recorded]")?),
            None => Ok(None),
        })
    }

    /// Reads the `test` subtable of the given `[recorded]` table, if there is one.
    pub(super) fn read(recorded: &Fields<'_, '_>) -> Result<Option<Self>, PlanError> {
        let Some(spot) = recorded.spot("test") else { return Ok(None) };
        let table = spot.fields("[recorded.test]")?;
        table.only(&[
            "seeds",
            "failed",
            "setup-fails",
            "exact-time",
            "needs",
            "round",
            "stronger",
            "accept-weak",
            "hash",
        ])?;
        Ok(Some(Self {
            seeds: table.optional("seeds")?.unwrap_or_default(),
            failed: read_set(&table, "failed", |seed| u64::read(&seed))?,
            setup_fails: table.optional("setup-fails")?.unwrap_or_default(),
            needs_exact_time: table.optional("exact-time")?.unwrap_or_default(),
            needs: read_set(&table, "needs", |step| u64::read(&step).map(|step| step as usize))?,
            round: table.optional::<u64>("round")?.filter(|steps| *steps > 0).map(|steps| steps as usize),
            stronger: table.optional("stronger")?,
            accepts_weak: table.optional("accept-weak")?.unwrap_or_default(),
            hash: table.optional("hash")?.unwrap_or_default(),
        }))
    }

    /// Appends the table to the text of a saved plan.
    pub fn write(&self, out: &mut String) {
        out.push_str("\n[recorded.test] # the regression test, and its results on the build with the bug\n");
        out.push_str(&format!("seeds = {}\nfailed = {}\n", self.seeds, list(&self.failed)));
        out.push_str(&format!("needs = {}\nhash = {}\n", list(&self.needs), quoted(&self.hash)));
        out.push_str(&format!("accept-weak = {}\n", self.accepts_weak));
        if self.setup_fails {
            out.push_str("setup-fails = true\n");
        }
        if self.needs_exact_time {
            out.push_str("exact-time = true\n");
        }
        if let Some(round) = self.round {
            out.push_str(&format!("round = {round}\n"));
        }
        match &self.stronger {
            Some(text) if text.contains("'''") => out.push_str(&format!("stronger = {}\n", quoted(text))),
            Some(text) => out.push_str(&format!("stronger = '''\n{text}'''\n")),
            None => {}
        }
    }
}

/// Formats numbers as a TOML array.
fn list<T: ToString>(numbers: &BTreeSet<T>) -> String {
    format!("[{}]", numbers.iter().map(T::to_string).collect::<Vec<_>>().join(", "))
}
