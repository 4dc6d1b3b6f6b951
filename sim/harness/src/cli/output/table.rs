//! The table of totals that `run` prints: one row per scenario, followed by notes about runs that proved nothing.

use std::collections::BTreeMap;

use comfy_table::{CellAlignment, ColumnConstraint, Table, presets};

use crate::{
    campaign::tally::{MessageCounts, Tally, TallyRow},
    known::KNOWN,
    text,
    verdict::Class,
};

/// The column headers of the table that `run` prints, after the scenario's name. The first four match the counts from
/// [`outcome_counts`].
const COLUMNS: [&str; 6] = ["passed", "failed", "unarmed", "errors", "operations", "simulated"];

/// Without `--verbose`, `run` lists at most this many distinct reasons why runs proved nothing, or why steps had no
/// effect.
const REASONS_SHOWN: usize = 5;

/// The index of the `operations` column in the totals table, counting the scenario's name as column 0.
const OPERATIONS_COLUMN: usize = 5;

/// The notes below the totals table that explain the columns `unarmed` and `errors`, in that order. Each appears only
/// if its column counts a run.
const LEGEND: [&str; 2] = [
    "An unarmed run proves nothing, because the faults or the events that it tests did not occur.\n",
    "`errors` counts the runs without a verdict. The usual cause is a mistake in the setup.\n",
];

/// Formats the totals of `run`: a table by scenario, the re-enacted upstream issues whose runs did not all pass, and
/// the reasons why runs proved nothing.
///
/// With `is_verbose`, it lists all issues, the faults that took effect, and all steps that did nothing.
pub fn tally(tally: &Tally, is_verbose: bool) -> String {
    let mut text = scenario_table(tally);
    let total = tally.total();
    let [.., unarmed, errors] = outcome_counts(&total);
    for (note, runs) in LEGEND.into_iter().zip([unarmed, errors]) {
        if runs > 0 {
            text.push_str(note);
        }
    }

    text.push_str(&upstream_issue_lines(tally, is_verbose));
    if is_verbose && !total.faults.is_empty() {
        let faults: Vec<String> = total.faults.iter().map(|(kind, count)| format!("{kind} {count}")).collect();
        text.push_str(&format!("\nfaults that took effect: {}\n", faults.join(", ")));
    }

    let has_too_many_unarmed = tally.unarmed_rows().next().is_some();
    if is_verbose || has_too_many_unarmed || !tally.idle_steps_in_unarmed_runs.sorted().is_empty() {
        text.push_str(&reason_list("runs that were unarmed", &tally.why_unarmed, is_verbose));
    }
    let idle = if is_verbose { &tally.idle_steps } else { &tally.idle_steps_in_unarmed_runs };
    let title = if is_verbose { "steps that did nothing (this is normal)" } else { "steps that did nothing" };
    text.push_str(&reason_list(title, idle, is_verbose));
    for (scenario, incident) in tally.unarmed_rows() {
        let events = if incident.is_empty() { String::new() } else { format!(", events of {incident}") };
        text.push_str(&format!("\nunarmed: {scenario}{events}: too many runs prove nothing\n"));
    }

    text.push_str(&format!(
        "\n{}: {}\n",
        crate::text::counted(total.runs, "run"),
        super::coverage::class_counts(&tally.totals)
    ));
    text
}

/// Formats the table with one row per scenario: its runs by outcome, its client operations, and its simulated time. A
/// column for known failures is added if there were any.
fn scenario_table(tally: &Tally) -> String {
    let mut scenarios = BTreeMap::<&str, TallyRow>::new();
    for ((scenario, _), row) in &tally.rows {
        scenarios.entry(scenario).or_default().add(row);
    }

    let mut table = Table::new();
    let has_known = !tally.totals.known.is_empty();
    table.load_style(presets::NOTHING);
    table.set_header(["scenario"].into_iter().chain(COLUMNS).chain(has_known.then_some(KNOWN)));
    for column in 1..=COLUMNS.len() + usize::from(has_known) {
        table.column_mut(column).expect("the header has this column").set_cell_alignment(CellAlignment::Right);
    }

    for (scenario, row) in &scenarios {
        let mut cells = vec![(*scenario).to_owned()];
        cells.extend(outcome_counts(row).map(|count| count.to_string()));
        cells.push(row.operations.to_string());
        cells.push(format!("{}s", row.simulated_ns / 1_000_000_000));
        if has_known {
            cells.push(row.classes.get(KNOWN).unwrap_or(&0).to_string());
        }
        table.add_row(cells);
    }

    // Some systems have no clients, so they report no operations.
    if scenarios.values().all(|row| row.operations == 0)
        && let Some(column) = table.column_mut(OPERATIONS_COLUMN)
    {
        column.set_constraint(ColumnConstraint::Hidden);
    }
    format!("{}\n", table.trim_fmt())
}

/// Lists the reasons why runs or steps had no effect below `title`, most frequent first, each with its count and an
/// example. Returns an empty string if there are none.
fn reason_list(title: &str, reasons: &MessageCounts, is_verbose: bool) -> String {
    let reasons = reasons.sorted();
    if reasons.is_empty() {
        return String::new();
    }
    let shown = if is_verbose { reasons.len() } else { REASONS_SHOWN };
    let mut text = format!("\n{title}, with one example of each kind:\n");
    for (count, example) in reasons.iter().take(shown) {
        text.push_str(&format!("{count:>6} × {}\n", text::continued(example, "         ")));
    }
    if reasons.len() > shown {
        text.push_str(&format!("  {} more kinds; --verbose shows them\n", reasons.len() - shown));
    }
    text
}

/// Counts a row's runs by outcome: passed, failed, unarmed (missed what they were meant to test), and without a
/// verdict.
fn outcome_counts(row: &TallyRow) -> [u64; 4] {
    let errors = |class| matches!(class, Class::Harness | Class::Inconclusive);
    [row.count(Class::Pass), row.count_if(Class::is_violation), row.count(Class::Unarmed), row.count_if(errors)]
}

/// Returns a line with the run counts for each historic incident (an upstream issue, such as a TiKV bug report) that
/// the runs re-enacted. Without `is_verbose`, it skips issues whose runs all passed.
fn upstream_issue_lines(tally: &Tally, is_verbose: bool) -> String {
    let mut text = String::new();
    for ((scenario, incident), row) in tally.rows.iter().filter(|((_, incident), _)| !incident.is_empty()) {
        let results = outcome_counts(row);
        let [_passed, not_passed @ ..] = results;
        if !is_verbose && not_passed.iter().all(|count| *count == 0) {
            continue;
        }
        let results = results.iter().zip(COLUMNS).filter(|(count, _)| **count > 0);
        let results: Vec<String> = results.map(|(count, name)| format!("{count} {name}")).collect();
        text.push_str(&format!("  {scenario}, events of {incident}: {}\n", results.join(", ")));
    }
    if text.is_empty() {
        return text;
    }
    format!("\nThe runs re-enacted these upstream issues. A bug is present only if --defect switches it on.\n{text}")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        any::AnyPlan,
        counter,
        outcome::Outcome,
        run::{IdleStep, RunStats},
        verdict::Verdict,
    };

    #[test]
    fn a_scenario_has_one_row_and_passing_issues_appear_only_in_verbose_output() {
        let mut runs = Tally::default();
        for (history, class) in [
            (None, Class::Pass),
            (Some("issue-1"), Class::Pass),
            (Some("issue-2"), Class::Unarmed),
            (Some("issue-2"), Class::Safety),
        ] {
            let plan = crate::Plan { history: history.map(str::to_owned), ..counter::plan(1) };
            let mut result = Outcome::harness("", "");
            result.verdict = Verdict::new(class, "check", "detail", 0, 0, 0);
            result.stats = RunStats {
                operations_committed: 5,
                faults_fired: [("crash".to_owned(), 2)].into(),
                idle_steps: vec![IdleStep { step: 2, kind: "pause".to_owned(), why: "store-3 was down".to_owned() }],
                simulated_ns: 3_000_000_000,
                ..RunStats::default()
            };
            runs.add(&AnyPlan::from_typed(&plan), &result);
        }
        let text = tally(&runs, false);
        let row: Vec<&str> = text.lines().nth(1).expect("a row below the header").split_whitespace().collect();
        assert_eq!(row, ["hand-written", "2", "1", "1", "0", "20", "12s"]);
        assert!(text.contains("events of issue-2: 1 failed, 1 unarmed\n"), "{text}");
        assert!(!text.contains("issue-1") && !text.contains("crash 8"), "{text}");
        assert!(!text.contains("did nothing"), "{text}");
        assert_eq!(LEGEND.map(|line| text.contains(line)), [true, false]);
        assert!(text.ends_with("\n4 runs: 2 pass, 1 safety failure, 1 unarmed\n"), "{text}");
        let text = tally(&runs, true);
        assert!(text.contains("events of issue-1: 1 passed\n") && text.contains("took effect: crash 8\n"), "{text}");
        assert!(text.contains("each kind:\n     4 × `pause`: store-3 was down\n"), "{text}");
    }
}
