//! The table at the end of `cargo check-all check`: the result of each step, and its CPU time beside its share.
//!
//! The times are a report and decide nothing, because hosts differ. They show which step has grown.

use std::time::Duration;

use crate::count::Count;

/// The result and the costs of one step.
pub struct Row {
    pub name: String,
    pub count: Count,
    pub elapsed: Duration,
    /// `None` if the host cannot count it.
    pub cpu_seconds: Option<u64>,
    /// The step's share of the budget, in CPU seconds.
    pub share: u64,
}

/// Returns the table, with a last row for the sums.
pub fn table(rows: &[Row]) -> String {
    let all = Row {
        name: "all".to_owned(),
        count: total(rows),
        elapsed: rows.iter().map(|row| row.elapsed).sum(),
        cpu_seconds: rows.iter().map(|row| row.cpu_seconds).sum(),
        share: rows.iter().map(|row| row.share).sum(),
    };
    let mut lines = vec![format!("{:<20}{:<8}{:>7}{:>7}{:>7}", "step", "result", "real s", "CPU s", "share")];
    lines.extend(rows.iter().chain([&all]).map(line));
    if all.cpu_seconds.is_none() {
        lines.push("this host does not count CPU time; set kernel.perf_event_paranoid to 2, or run as root".to_owned());
    }
    lines.join("\n")
}

/// Adds the checks of all steps.
pub fn total(rows: &[Row]) -> Count {
    let mut total = Count::default();
    rows.iter().for_each(|row| total += row.count);
    total
}

fn line(row: &Row) -> String {
    let result = if row.count.failed == 0 { "ok" } else { "FAILED" };
    let cpu = row.cpu_seconds.map_or("?".to_owned(), |seconds| seconds.to_string());
    let excess = row.cpu_seconds.and_then(|seconds| seconds.checked_sub(row.share)).filter(|excess| *excess > 0);
    let remark = excess.map_or(String::new(), |excess| format!("  {excess} over its share"));
    format!("{:<20}{result:<8}{:>7}{cpu:>7}{:>7}{remark}", row.name, row.elapsed.as_secs(), row.share)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn row(name: &str, passed: bool, cpu_seconds: Option<u64>) -> Row {
        let (name, count) = (name.to_owned(), Count::one(passed));
        Row { name, count, elapsed: Duration::from_secs(3), cpu_seconds, share: 10 }
    }

    #[test]
    fn a_step_over_its_share_is_marked_and_still_passes() {
        let rows = [row("lints", true, Some(14)), row("tests", false, Some(6))];
        let expected = "step                result   real s  CPU s  share\n\
                        lints               ok            3     14     10  4 over its share\n\
                        tests               FAILED        3      6     10\n\
                        all                 FAILED        6     20     20";
        assert_eq!(table(&rows), expected);
        assert_eq!(total(&rows), Count { passed: 1, failed: 1 });
    }

    #[test]
    fn a_host_without_the_counter_gets_a_remedy() {
        let table = table(&[row("lints", true, None)]);
        assert!(table.contains("      ?     10\n") && table.contains("kernel.perf_event_paranoid"), "{table}");
    }
}
