//! The report at the end of `cargo check-all check`: each step's result and CPU time, and the most expensive tests.
//!
//! Hosts differ in speed, so the times never fail a check. The report also gives each time as a multiple of the clone's
//! first build. That ratio is comparable between hosts, and shows which step became slower.

use std::cmp::Reverse;
use std::fs;
use std::path::Path;
use std::time::Duration;

use anyhow::Context;

use crate::count::Count;
use crate::cpu::Cost;
use crate::step::Name;

/// Contains the CPU milliseconds of the clone's first build, if a check ran that build.
const FIRST_BUILD: &str = "target/first-build-ms";

/// Contains the cost of each test of the last check that ran tests.
const TEST_COSTS: &str = "target/test-costs.tsv";

/// The number of tests that the report lists by their cost.
const COSTLIEST: usize = 10;

pub struct Report {
    steps: Vec<StepRow>,
    tests: Vec<TestRow>,
}

struct StepRow {
    name: Name,
    count: Count,
    cpu: Option<Duration>,
}

struct TestRow {
    step: Name,
    name: String,
    passed: bool,
    cost: Cost,
}

impl Report {
    pub fn new(steps: impl Iterator<Item = Name>) -> Self {
        let row = |name| StepRow { name, count: Count::default(), cpu: Some(Duration::ZERO) };
        Self { steps: steps.map(row).collect(), tests: Vec::new() }
    }

    pub fn add_step(&mut self, name: Name, count: Count, cost: Cost) {
        let row = self.steps.iter_mut().find(|row| row.name == name).expect("only selected steps run");
        row.count += count;
        row.cpu = row.cpu.zip(cost.cpu).map(|(sum, cpu)| sum + cpu);
    }

    pub fn add_test(&mut self, step: Name, name: String, passed: bool, cost: Cost) {
        self.add_step(step, Count::one(passed), cost);
        let index = self.tests.partition_point(|row| Reverse(row.cost.cpu) <= Reverse(cost.cpu));
        self.tests.insert(index, TestRow { step, name, passed, cost });
    }

    pub fn has_passed(&self, name: Name) -> bool {
        self.steps.iter().any(|row| row.name == name && row.count.failed == 0)
    }

    pub fn cpu_of(&self, name: Name) -> Option<Duration> {
        self.steps.iter().find(|row| row.name == name)?.cpu
    }

    /// Adds up the checks of all steps.
    pub fn total(&self) -> Count {
        let mut total = Count::default();
        self.steps.iter().for_each(|row| total += row.count);
        total
    }

    /// Writes one line for each test, the costliest first.
    pub fn save_costs(&self, root: &Path) -> anyhow::Result<()> {
        if self.tests.is_empty() {
            return Ok(());
        }
        let mut text = "CPU s\treal s\tstep\ttest\n".to_owned();
        for TestRow { step, name, cost, .. } in &self.tests {
            text += &format!("{}\t{}\t{step}\t{name}\n", seconds(cost.cpu, 2), seconds(Some(cost.real), 2));
        }
        fs::write(root.join(TEST_COSTS), text).with_context(|| format!("write {TEST_COSTS}"))
    }

    /// Returns the text of the report. `whole` is the cost of the whole check.
    pub fn render(&self, whole: Cost, first_build: Option<Duration>) -> String {
        let mut lines = Vec::new();
        if !self.tests.is_empty() && whole.cpu.is_some() {
            lines.push(format!("  CPU s  test ({TEST_COSTS} lists all)"));
            let costliest = self.tests.iter().take(COSTLIEST);
            lines.extend(costliest.map(|test| format!("{:>7}  {}", seconds(test.cost.cpu, 0), test.name)));
            lines.push(String::new());
        }
        let ratio_heading = if first_build.is_some() { "  first builds" } else { "" };
        lines.push(format!("{:<20}{:<9}{:>7}{:>7}{ratio_heading}", "step", "result", "checks", "CPU s"));
        lines.extend(self.steps.iter().map(|row| step_line(&row.name.to_string(), row.count, row.cpu, first_build)));
        lines.push(step_line("all", self.total(), whole.cpu, first_build));
        lines.push(format!("real time: {} s", whole.real.as_secs()));
        if whole.cpu.is_none() {
            lines.push("this host does not count CPU time; set kernel.perf_event_paranoid to 2, or run as root".into());
        }
        lines.extend(self.tests.iter().filter(|test| !test.passed).map(|test| format!("FAILED: {}", test.name)));
        lines.join("\n")
    }
}

fn step_line(name: &str, count: Count, cpu: Option<Duration>, first_build: Option<Duration>) -> String {
    let result = match count {
        Count { failed: 1.., .. } => "FAILED",
        Count { passed: 0, .. } => "not run",
        _ => "ok",
    };
    let ratio = match cpu.zip(first_build) {
        Some((cpu, first_build)) => format!("{:>14.2}", cpu.div_duration_f64(first_build)),
        None => String::new(),
    };
    format!("{name:<20}{result:<9}{:>7}{:>7}{ratio}", count.passed + count.failed, seconds(cpu, 0))
}

fn seconds(time: Option<Duration>, decimals: usize) -> String {
    time.map_or("?".to_owned(), |time| format!("{:.decimals$}", time.as_secs_f64()))
}

/// Saves the CPU time of the clone's first build, for the reports of this check and later ones.
pub fn save_first_build(root: &Path, cpu: Duration) -> anyhow::Result<()> {
    fs::write(root.join(FIRST_BUILD), cpu.as_millis().to_string()).with_context(|| format!("write {FIRST_BUILD}"))
}

pub fn first_build(root: &Path) -> Option<Duration> {
    fs::read_to_string(root.join(FIRST_BUILD)).ok()?.parse().ok().map(Duration::from_millis)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cost(cpu_seconds: Option<u64>) -> Cost {
        Cost { real: Duration::from_secs(3), cpu: cpu_seconds.map(Duration::from_secs) }
    }

    #[test]
    fn the_report_relates_costs_to_the_first_build_and_names_failed_tests() {
        let mut report = Report::new([Name::Lints, Name::Tests, Name::Pages].into_iter());
        report.add_step(Name::Lints, Count::one(true), cost(Some(50)));
        report.add_test(Name::Tests, "cheap".to_owned(), false, cost(Some(2)));
        report.add_test(Name::Tests, "costly".to_owned(), true, cost(Some(8)));
        let expected = "  CPU s  test (target/test-costs.tsv lists all)
      8  costly
      2  cheap

step                result    checks  CPU s  first builds
lints               ok             1     50          0.50
tests               FAILED         2     10          0.10
pages               not run        0      0          0.00
all                 FAILED         3     61          0.61
real time: 3 s
FAILED: cheap";
        assert_eq!(report.render(cost(Some(61)), Some(Duration::from_secs(100))), expected);
        assert_eq!(report.total(), Count { passed: 2, failed: 1 });
    }

    #[test]
    fn a_host_without_the_counter_gets_a_remedy() {
        let mut report = Report::new([Name::Lints].into_iter());
        report.add_step(Name::Lints, Count::one(true), cost(None));
        let text = report.render(cost(None), None);
        assert!(text.contains("      1      ?\n") && text.contains("kernel.perf_event_paranoid"), "{text}");
    }
}
