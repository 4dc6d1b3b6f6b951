//! The results of the `defects` command, as a table and as the JSON file that later builds read with `--compare`.

use std::collections::BTreeSet;

use comfy_table::{CellAlignment, Table, presets};
use serde::{Deserialize, Serialize};

use super::search::{Finding, Search};
use crate::any::AnySystem;

/// The format version of the result file that `defects --out` writes. `--compare` rejects any other version.
const FORMAT_VERSION: u64 = 1;

/// Sets how many seeds `defects --compare` tries before a historic bug counts as lost: about this factor times the
/// average number of seeds that the earlier searches needed to find it.
///
/// For a bug that was found twice, the repeated search then fails by chance in one of a hundred comparisons. For a bug
/// that was found three times, it fails in one of five hundred.
const COMPARE_RUNS_FACTOR: u64 = 20;

/// The results of the `defects` command: how quickly random plans found each historic bug. This is the content of
/// `--json` and of the `--out` file.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Results {
    /// The format version. Its key also identifies the kind of file.
    #[serde(rename = "reenact_defects", alias = "zoo")]
    pub version: u64,
    /// The CPU seconds that each search was allowed.
    pub seconds: u64,
    /// One row per defect.
    pub rows: Vec<Row>,
}

/// The results of all searches for one historic bug.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Row {
    /// The ID of the bug, as `--defect` takes it.
    pub defect: String,
    /// The checker that catches the bug in the scripted scenario that re-enacts it, if there is one.
    #[serde(rename = "expected")]
    pub expected_check: Option<String>,
    /// One search per starting seed (see `--bases`), or only the first search if it found nothing.
    pub searches: Vec<Search>,
}

impl Row {
    /// Whether the first search found the defect.
    pub fn is_found(&self) -> bool {
        self.searches.first().is_some_and(|search| search.found.is_some())
    }

    /// Returns what `--compare` should see when it repeats the first search.
    ///
    /// Returns `None` unless the defect is found reliably enough to compare. The first search must have found it, the
    /// same checker must have caught it in another search too, and a find must take at most `mean_runs_max` seeds on
    /// average.
    pub fn expectation(&self, mean_runs_max: u64) -> Option<Expectation<'_>> {
        let first = self.searches.first()?;
        let Finding { check, .. } = first.found.as_ref()?;
        let finds = self.findings().filter(|finding| finding.check == *check).count() as u64;
        let total_runs: u64 = self.searches.iter().map(|search| search.runs).sum();
        let mean_runs = total_runs.div_ceil(finds);
        if finds < 2 || mean_runs > mean_runs_max {
            return None;
        }
        Some(Expectation { first_seed: first.first_seed, check, runs_max: COMPARE_RUNS_FACTOR * (mean_runs + 1) })
    }

    /// Returns the failing run of each search that found the defect.
    fn findings(&self) -> impl Iterator<Item = &Finding> {
        self.searches.iter().filter_map(|search| search.found.as_ref())
    }

    /// Lists the checkers that caught the defect, for the table. If a different checker catches the defect in its
    /// scripted scenario, that checker follows in parentheses.
    fn format_checkers(&self) -> String {
        let mut checks: Vec<&str> = self.findings().map(|finding| finding.check.as_str()).collect();
        checks.sort_unstable();
        checks.dedup();
        let mut text = checks.join(", ");
        if let Some(expected) = self.expected_check.as_deref()
            && !checks.is_empty()
            && !checks.contains(&expected)
        {
            text.push_str(&format!(" (in its scenario: {expected})"));
        }
        text
    }
}

/// The condition that `defects --compare` checks for one historic bug: starting at `first_seed`, the checker `check`
/// must catch it within `runs_max` seeds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Expectation<'a> {
    pub first_seed: u64,
    /// The checker that caught the bug in the earlier search.
    pub check: &'a str,
    /// The number of seeds after which the bug counts as lost.
    pub runs_max: u64,
}

impl Results {
    /// Returns empty results, for searches that may each take this many CPU seconds.
    pub fn new(seconds: u64) -> Self {
        Self { version: FORMAT_VERSION, seconds, rows: Vec::new() }
    }

    /// Checks that this build can repeat the searches in a result file. The format version must match, and unless the
    /// user `selected` specific defects, every defect in the file must exist in this build.
    pub fn check_compatible(&self, system: &AnySystem, selected: &[String]) -> Result<(), String> {
        if self.version != FORMAT_VERSION {
            return Err(format!(
                "the file has version {}, but this build reads version {FORMAT_VERSION}",
                self.version
            ));
        }
        let is_unknown = |row: &&Row| system.defects.iter().all(|defect| defect.id() != row.defect);
        if selected.is_empty()
            && let Some(row) = self.rows.iter().find(is_unknown)
        {
            return Err(format!(
                "this build has no defect `{}`; choose others with --defect, or write a new file",
                row.defect
            ));
        }
        Ok(())
    }

    /// Whether any plan also failed with its defect disabled, which points to a real bug.
    pub fn has_failure_without_defect(&self) -> bool {
        !self.seeds_failing_without_defect().is_empty()
    }

    /// Returns the seeds, from all searches, whose plans also failed with the defect disabled.
    fn seeds_failing_without_defect(&self) -> BTreeSet<u64> {
        let searches = self.rows.iter().flat_map(|row| &row.searches);
        searches.flat_map(|search| &search.fails_without_defect).copied().collect()
    }

    /// Formats the results for the terminal: one row per defect, the number found, and any seeds that fail even without
    /// a defect.
    pub fn to_table(&self, system: &AnySystem) -> String {
        let mut table = Table::new();
        table.load_style(presets::NOTHING);
        table.set_header(["defect", "found", "seeds", "CPU seconds", "by checker"]);
        let numeric_columns = 2..4;
        for column in numeric_columns {
            table.column_mut(column).expect("the header has five columns").set_cell_alignment(CellAlignment::Right);
        }
        for row in &self.rows {
            let finds = row.findings().count();
            table.add_row([
                row.defect.clone(),
                format!("{finds}/{}", row.searches.len()),
                format_range(row.searches.iter().map(|search| search.runs as f64)),
                format_range(row.searches.iter().map(|search| search.cpu_seconds.ceil())),
                row.format_checkers(),
            ]);
        }

        let found = self.rows.iter().filter(|row| row.is_found()).count();
        let mut text = format!("{}\n{found} of {} defects found\n", table.trim_fmt(), self.rows.len());
        let seeds: Vec<String> = self.seeds_failing_without_defect().iter().map(u64::to_string).collect();
        if !seeds.is_empty() {
            text.push_str(&format!("{} seeds that fail even without a defect: {}\n", system.swarm(), seeds.join(", ")));
        }
        text
    }
}

/// Formats non-negative values as `MIN..MAX`, or as a single number if they are all equal.
fn format_range(values: impl Iterator<Item = f64>) -> String {
    let mut min = f64::INFINITY;
    let mut max = 0.0_f64;
    for value in values {
        min = min.min(value);
        max = max.max(value);
    }
    if min >= max { format!("{max}") } else { format!("{min}..{max}") }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::counter::Counter;

    /// Builds the result of a search that ran `runs` seeds. `check` is the checker that caught the bug, if any did.
    fn search(first_seed: u64, runs: u64, check: Option<&str>) -> Search {
        let found = check.map(|check| Finding {
            seed: first_seed + runs,
            check: check.to_owned(),
            fingerprint: check.to_owned(),
        });
        Search { first_seed, runs, cpu_seconds: 1.5, found, fails_without_defect: Vec::new() }
    }

    #[test]
    fn defect_is_expected_again_if_one_checker_found_it_twice_and_early() {
        let cases: [(&str, &[Search], Option<u64>); 6] = [
            ("never", &[search(1, 50, None)], None),
            ("once", &[search(1, 3, Some("one"))], None),
            ("twice", &[search(1, 3, Some("one")), search(100, 9, Some("one"))], Some(COMPARE_RUNS_FACTOR * 7)),
            (
                "two of three",
                &[search(1, 3, Some("one")), search(100, 9, Some("one")), search(200, 28, None)],
                Some(COMPARE_RUNS_FACTOR * 21),
            ),
            ("two checkers", &[search(1, 3, Some("one")), search(100, 9, Some("two"))], None),
            ("late", &[search(1, 30, Some("one")), search(100, 90, Some("one"))], None),
        ];
        for (name, searches, runs) in cases {
            let row = Row { defect: "a-1".to_owned(), expected_check: None, searches: searches.to_vec() };
            let expected = runs.map(|runs_max| Expectation { first_seed: 1, check: "one", runs_max });
            assert_eq!(row.expectation(40), expected, "{name}");
        }
    }

    #[test]
    fn table_shows_seeds_and_checkers() {
        let row = |defect: &str, searches| Row {
            defect: defect.to_owned(),
            expected_check: Some("one".to_owned()),
            searches,
        };
        let mut results = Results::new(60);
        results.rows.push(row("a-1", vec![search(1, 3, Some("one")), search(100, 9, Some("two"))]));
        results.rows.push(row("a-2", vec![search(1, 7, Some("two"))]));
        results.rows.push(row("a-3", vec![search(1, 50, None)]));
        let table = results.to_table(AnySystem::of::<Counter>());
        assert!(table.contains("3..9") && table.contains("one, two") && table.contains("2/2"), "{table}");
        assert!(table.contains("two (in its scenario: one)") && table.contains("0/1"), "{table}");
        assert!(table.contains("2 of 3 defects found"), "{table}");
        let again: Results = serde_json::from_str(&serde_json::to_string(&results).expect("results are valid JSON"))
            .expect("the text was just written");
        assert_eq!(again, results);
    }

    #[test]
    fn file_with_another_version_or_unknown_defects_is_rejected() {
        let mut results = Results::new(60);
        results.rows.push(Row { defect: "a-1".to_owned(), expected_check: None, searches: Vec::new() });
        assert!(
            results.check_compatible(AnySystem::of::<Counter>(), &["a-2".to_owned()]).is_ok(),
            "only the asked defects must exist"
        );
        assert!(results.check_compatible(AnySystem::of::<Counter>(), &[]).is_err_and(|error| error.contains("`a-1`")));
        results.version = 9;
        assert!(
            results.check_compatible(AnySystem::of::<Counter>(), &[]).is_err_and(|error| error.contains("version 9"))
        );
    }
}
