//! Lists the client operations that are related to a violation, for the terminal.
//!
//! The last events of a run are not enough to explain a failure, because most of them are about other keys.

use super::history::{Kind, Moment, RunHistory};

/// The maximum number of client operations that the terminal lists for a violation.
const OPERATIONS_MAX: usize = 8;

/// Returns a line for each of the latest client operations that the violation contradicts, or that involve the same key
/// or element. The lines are in time order.
pub fn lines(history: &RunHistory) -> Vec<String> {
    // If the violation names no object, every event counts as related, so the flag means nothing.
    let is_related = |moment: &Moment| moment.related && !history.focus.is_empty();
    let mut moments: Vec<&Moment> = history.moments.iter().filter(|moment| moment.kind == Kind::Client).collect();
    // Some checkers report a violation long after its event.
    let violation = history.moments.iter().rfind(|moment| moment.kind == Kind::Violation);
    let violation_ns = violation.map_or(u64::MAX, |moment| moment.time_ns);
    moments.retain(|moment| moment.contradicted.is_some() || (is_related(moment) && moment.time_ns <= violation_ns));
    let contradicted = moments.iter().filter(|moment| moment.contradicted.is_some());
    let last_ns = contradicted.map(|moment| moment.time_ns).max().unwrap_or(u64::MAX);

    // Prefer contradicted operations, and after that the latest ones before them. This relies on a stable sort.
    moments.reverse();
    moments.sort_by_key(|moment| (moment.contradicted.is_none(), moment.time_ns > last_ns));
    moments.truncate(OPERATIONS_MAX);

    // Undo the first reversal, so that operations with the same time are not listed backwards.
    moments.reverse();
    moments.sort_by_key(|moment| moment.time_ns);
    moments.into_iter().map(|moment| format_line(history, moment)).collect()
}

/// Formats a client event as a terminal line: its time, its client, its description, and why the violation contradicts
/// it, if it does.
fn format_line(history: &RunHistory, moment: &Moment) -> String {
    let time = match moment.time_ns.checked_sub(history.began_ns) {
        Some(elapsed_ns) => format!("{}.{:03}s", elapsed_ns / 1_000_000_000, elapsed_ns / 1_000_000 % 1000),
        None => "set-up".to_owned(),
    };
    let lane = moment.lane.and_then(|lane| history.lanes.get(usize::from(lane)));
    let client = lane.map_or("", |lane| &lane.name);
    let why = moment.contradicted.as_ref().map_or_else(String::new, |why| format!(" ({why})"));
    format!("{time:>9}  {client}: {}{why}", moment.text)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn moment(kind: Kind, seconds: u64) -> Moment {
        Moment {
            time_ns: seconds * 1_000_000_000,
            step: seconds,
            lane: None,
            kind,
            text: format!("write {seconds}"),
            matters: false,
            related: true,
            contradicted: None,
            changes: Vec::new(),
        }
    }

    #[test]
    fn a_late_violation_lists_the_operations_before_its_event() {
        let mut moments: Vec<Moment> = (1..=30).map(|seconds| moment(Kind::Client, seconds)).collect();
        moments.insert(10, moment(Kind::Violation, 10));
        let lines = lines(&RunHistory { moments, focus: vec!["k1".to_owned()], ..RunHistory::default() });
        assert_eq!(lines.len(), OPERATIONS_MAX);
        assert!(lines[0].ends_with("write 3") && lines[OPERATIONS_MAX - 1].ends_with("write 10"), "{lines:?}");
    }
}
