//! Finds the first error of a run, and the starts of a process that only repeat it. The timeline and the page use this.
//!
//! A crash loop has hundreds of events. Unless they are folded into one line, they crowd out the fault and the first
//! failed start.

use std::collections::BTreeMap;

use crate::{
    event::{Body, Event, Exit, NodeId, SimulatorEvent},
    system::System,
    verdict::normal,
};

/// The meaning of an event for the course of its process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Start,
    /// The process exits or crashes by itself.
    Exit,
    /// A step kills or stops the process.
    Kill,
    Other,
}

/// An event of a process. `position` is its place among all that the caller shows.
#[derive(Clone, Copy)]
pub(crate) struct Row {
    pub position: usize,
    pub time_ns: u64,
    pub node: NodeId,
    pub kind: Kind,
}

impl Row {
    /// The row of an event, unless that concerns no single process.
    pub fn of<S: System>(position: usize, event: &Event<S>) -> Option<Self> {
        let kind = match &event.body {
            Body::Simulator(event) if event.concerns_all() => return None,
            Body::Simulator(SimulatorEvent::ProcessStarted { .. }) => Kind::Start,
            Body::Simulator(SimulatorEvent::ProcessExited { cause: Exit::Stopped | Exit::Killed }) => Kind::Kill,
            Body::Simulator(SimulatorEvent::ProcessExited { .. }) => Kind::Exit,
            _ => Kind::Other,
        };
        Some(Self { position, time_ns: event.time_ns, node: event.node, kind })
    }
}

/// The first error of a run, and the replacements that fold its crash loops into single lines.
#[derive(Default)]
pub(crate) struct Course {
    /// Other words for the rows at these positions. A row without words is left out.
    pub words: BTreeMap<usize, Option<String>>,
    /// The position of the exit with which the failure began, if there is one.
    pub first_error: Option<usize>,
}

/// The rows of a process from one start up to its exit or crash.
struct Life<'a> {
    rows: &'a [Row],
    exit: usize,
    /// The words of the exit without their numbers.
    cause: String,
    /// Whether the exit is an error. A job that `restart` repeats exits with status 0.
    has_failed: bool,
}

impl Course {
    /// Finds the first error among the rows, and folds their crash loops. `failed` is the process of the violation, and
    /// `text` returns the words at a position, without the process.
    pub fn of(rows: &[Row], failed: Option<NodeId>, began_ns: u64, text: &dyn Fn(usize) -> String) -> Self {
        let (mut course, mut nodes) = (Self::default(), BTreeMap::<NodeId, Vec<Row>>::new());
        rows.iter().for_each(|row| nodes.entry(row.node).or_default().push(*row));
        let (mut of_failed, mut of_any) = (None, None::<usize>);
        for (node, rows) in &nodes {
            let lives: Vec<_> =
                rows.chunk_by(|_, next| next.kind != Kind::Start).map(|rows| course.life(rows, text)).collect();
            let is_alike = |one: &Option<Life<'_>>, next: &Option<Life<'_>>| {
                one.as_ref().zip(next.as_ref()).is_some_and(|(one, next)| one.cause == next.cause)
            };
            lives.chunk_by(is_alike).for_each(|alike| course.fold(&alike[1..], began_ns));
            // The last start may still run when a checker notices the loop.
            let ended = if lives.last().is_some_and(Option::is_none) { &lives[..lives.len() - 1] } else { &lives };
            let streak = ended.iter().rev().map_while(Option::as_ref).last().map(|life| life.exit);
            of_failed = of_failed.or(streak.filter(|_| failed == Some(*node)));
            of_any = of_any.into_iter().chain(lives.iter().flatten().find(|it| it.has_failed).map(|it| it.exit)).min();
        }
        Self { first_error: of_failed.or(of_any), ..course }
    }

    /// Returns the rows from a start up to the exit, or `None` if the process does not exit by itself. If a fact says
    /// more about the exit, its words take the place of both rows.
    fn life<'a>(&mut self, rows: &'a [Row], text: &dyn Fn(usize) -> String) -> Option<Life<'a>> {
        let at = rows.iter().position(|row| row.kind == Kind::Exit)?;
        let (exit, mut words) = (rows[at], text(rows[at].position));
        let rows = &rows[..=at + rows[at + 1..].iter().take_while(|row| row.time_ns == exit.time_ns).count()];
        let mut facts = rows[at + 1..].iter().map(|row| (row.position, text(row.position)));
        if let Some((position, more)) = facts.find(|(_, more)| more.starts_with(&words)) {
            self.words.extend([(position, None), (exit.position, Some(more.clone()))]);
            words = more;
        }
        Some(Life {
            rows,
            exit: exit.position,
            cause: normal(&words),
            has_failed: !words.starts_with("exits with status 0"),
        })
    }

    /// Replaces the rows of repeated starts that all end in the same way by one sentence.
    fn fold(&mut self, repeats: &[Option<Life<'_>>], began_ns: u64) {
        let (Some(Some(first)), Some(Some(last))) = (repeats.first(), repeats.last()) else { return };
        self.words.extend(repeats.iter().flatten().flat_map(|life| life.rows).map(|row| (row.position, None)));
        let millis = last.rows[0].time_ns.saturating_sub(began_ns) / 1_000_000;
        let until = format!("{}.{:03}s", millis / 1_000, millis % 1_000);
        let words = match repeats.len() {
            1 => "restarts and exits the same way".to_owned(),
            starts => format!("starts {starts} more times until {until}, and exits the same way each time"),
        };
        self.words.insert(first.rows[0].position, Some(words));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the words that are left of events which are a second apart, and those of the first error.
    fn shortened(events: &[(NodeId, &str)]) -> (Vec<String>, Option<usize>) {
        let row = |(position, (node, text)): (usize, &(NodeId, &str))| {
            let kinds = [("starts", Kind::Start), ("exits", Kind::Exit), ("is killed", Kind::Kill)];
            let kind = kinds.iter().find(|(word, _)| text.starts_with(word)).map_or(Kind::Other, |(_, kind)| *kind);
            Row { position, time_ns: position as u64 * 1_000_000_000, node: *node, kind }
        };
        let rows: Vec<Row> = events.iter().enumerate().map(row).collect();
        let course = Course::of(&rows, Some(0), 0, &|position| events[position].1.to_owned());
        let words = |at| course.words.get(&at).cloned().unwrap_or_else(|| Some(events[at].1.to_owned()));
        ((0..events.len()).filter_map(words).collect(), course.first_error)
    }

    #[test]
    fn starts_that_end_alike_become_one_line() {
        let again = |pid| [(0, "starts"), (1, "votes"), (0, pid)];
        let events = [again("exits: 1 has the lock"), again("exits: 22 has the lock"), again("exits: 3 has the lock")];
        let (lines, first_error) = shortened(&[events.concat(), vec![(0, "starts"), (0, "exits: no log")]].concat());
        let folded = "starts 2 more times until 6.000s, and exits the same way each time";
        assert_eq!(
            lines,
            ["starts", "votes", "exits: 1 has the lock", folded, "votes", "votes", "starts", "exits: no log"]
        );
        assert_eq!(first_error, Some(2));
    }

    #[test]
    fn an_exit_from_which_the_process_has_recovered_is_not_the_first_error() {
        let events = [(1, "exits"), (0, "exits"), (0, "starts"), (0, "is killed"), (0, "starts"), (0, "exits")];
        assert_eq!(shortened(&events), (events.map(|(_, text)| text.to_owned()).to_vec(), Some(5)));
    }
}
