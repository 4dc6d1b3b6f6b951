//! Finds the process exit with which a failure began, and collapses crash loops into single lines.
//!
//! A crash loop produces hundreds of events, which would crowd out the fault and the first failed start. The terminal
//! timeline and the HTML report both use this analysis, so that they tell the same story.

use std::{collections::BTreeMap, ops::Range};

use crate::{
    event::{Body, Event, Exit, NodeId, SimulatorEvent},
    system::System,
    verdict::normal,
};

/// The result of looking for crashes in a run's events: which exit was the first error, and how to edit the displayed
/// events so that each crash loop takes a single line.
#[derive(Default)]
pub(crate) struct CrashAnalysis {
    /// The events to hide or reword, by their [`ProcessEvent::position`]. All other events are shown unchanged.
    pub edits: BTreeMap<usize, Edit>,
    /// The position of the exit with which the failure began, if there is one.
    pub first_error: Option<usize>,
}

/// A change to how a timeline or report displays one event.
pub(crate) enum Edit {
    /// Omit the event, because it repeats an earlier crash, or because its text moved to another line.
    Hide,
    /// Show this text instead of the event's own description.
    Replace(String),
}

/// An event about a single process, reduced to the data that is needed to find crash loops.
#[derive(Clone, Copy)]
pub(crate) struct ProcessEvent {
    /// The event's index in the caller's list of entries.
    pub position: usize,
    pub time_ns: u64,
    pub node: NodeId,
    pub kind: LifecycleKind,
}

/// Says whether an event is the start of a process, its end, or neither.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LifecycleKind {
    Start,
    /// The process exited or crashed by itself.
    Exit {
        /// False for exit status 0, as when a job finishes and its `restart` setting runs it again.
        is_error: bool,
    },
    /// A step killed or stopped the process.
    Kill,
    /// Any event that neither starts nor ends the process.
    Other,
}

impl ProcessEvent {
    /// Classifies the event that the caller lists at `position`. Returns `None` if it is about the whole run rather
    /// than about one process.
    pub fn new<S: System>(position: usize, event: &Event<S>) -> Option<Self> {
        let kind = match &event.body {
            Body::Simulator(event) if event.concerns_all() => return None,
            Body::Simulator(SimulatorEvent::ProcessStarted { .. }) => LifecycleKind::Start,
            Body::Simulator(SimulatorEvent::ProcessExited { cause }) => match cause {
                Exit::Stopped | Exit::Killed => LifecycleKind::Kill,
                Exit::Exited(_) | Exit::Panicked { .. } => LifecycleKind::Exit { is_error: !cause.has_status_zero() },
            },
            _ => LifecycleKind::Other,
        };
        Some(Self { position, time_ns: event.time_ns, node: event.node, kind })
    }

    /// Returns whether the process exited or crashed by itself, with any status. Being killed by a step doesn't count.
    pub fn is_exit(&self) -> bool {
        matches!(self.kind, LifecycleKind::Exit { .. })
    }
}

/// One incarnation of a process (its life from a start to its end) that exited or crashed by itself, rather than being
/// killed or still running.
struct ExitedIncarnation<'a> {
    /// Its events, from its start to its exit, plus any that follow the exit at the same instant.
    events: &'a [ProcessEvent],
    /// The [`ProcessEvent::position`] of the exit.
    exit_position: usize,
    /// The exit's description without numbers and IDs. Two incarnations exited the same way if this is equal.
    exit_signature: String,
    /// Whether the exit was an error, that is, anything other than exit status 0.
    is_error: bool,
}

impl CrashAnalysis {
    /// Finds the first error among `events`, and collapses their crash loops.
    ///
    /// `failed_node` is the process that the violation is about. If it kept exiting and never recovered, the first
    /// error is the first of those exits. Otherwise the first error is the earliest error exit of any process.
    ///
    /// `exits_are_checked` says that the checkers report every exit that they do not excuse. The first error is then
    /// only the exit that ended the run, or the beginning of a crash loop that lasted until its end.
    ///
    /// The range lasts from when the plan's steps began until the violation. `describe` returns the description of the
    /// event at a position, without its process name.
    pub fn new(
        events: &[ProcessEvent],
        failed_node: Option<NodeId>,
        exits_are_checked: bool,
        Range { start: began_ns, end: ended_ns }: Range<u64>,
        describe: &dyn Fn(usize) -> String,
    ) -> Self {
        let mut events_by_node = BTreeMap::<NodeId, Vec<ProcessEvent>>::new();
        for event in events {
            events_by_node.entry(event.node).or_default().push(*event);
        }

        let mut analysis = Self::default();
        let mut unrecovered_exit = None;
        let mut error_exits = Vec::new();
        for (node, events) in &events_by_node {
            // There is one item for each incarnation. It is `None` if that incarnation did not exit by itself.
            let mut incarnations = Vec::new();
            for events in events.chunk_by(|_, next| next.kind != LifecycleKind::Start) {
                incarnations.push(analysis.analyze_incarnation(events, describe));
            }

            // Show the first incarnation of each crash loop in full, and collapse the rest.
            for crash_loop in incarnations.chunk_by(exited_the_same_way) {
                analysis.collapse(&crash_loop[1..], began_ns);
            }

            if exits_are_checked {
                let series = final_equal_exits(&incarnations);
                let Some(Some(first)) = series.first() else { continue };
                if matches!(incarnations.last(), Some(None)) && has_outlived(events, series, ended_ns) {
                    continue;
                }
                let is_loop = series.len() > 1;
                if failed_node == Some(*node) && (is_loop || matches!(incarnations.last(), Some(Some(_)))) {
                    unrecovered_exit = Some(first.exit_position);
                } else if is_loop && first.is_error {
                    error_exits.push(first.exit_position);
                }
                continue;
            }
            if failed_node == Some(*node) {
                unrecovered_exit = first_unrecovered_exit(&incarnations);
            }
            if let Some(incarnation) = incarnations.iter().flatten().find(|incarnation| incarnation.is_error) {
                error_exits.push(incarnation.exit_position);
            }
        }

        analysis.first_error = unrecovered_exit.or(error_exits.into_iter().min());
        analysis
    }

    /// Summarizes the events of one incarnation of a process, from one start up to the next. Returns `None` if the
    /// process did not exit by itself.
    ///
    /// At the instant of the exit, another event may repeat the exit's description and add details, such as a log line.
    /// This function merges the two: the exit gets the longer text, and the other event is hidden.
    fn analyze_incarnation<'a>(
        &mut self,
        events: &'a [ProcessEvent],
        describe: &dyn Fn(usize) -> String,
    ) -> Option<ExitedIncarnation<'a>> {
        let exit_index = events.iter().position(ProcessEvent::is_exit)?;
        let exit = events[exit_index];
        let after_exit = &events[exit_index + 1..];
        let simultaneous_count = after_exit.iter().take_while(|event| event.time_ns == exit.time_ns).count();

        let mut description = describe(exit.position);
        for event in &after_exit[..simultaneous_count] {
            // The harness cannot look inside a system's own events, so only the text shows that one is about the exit.
            let detailed = describe(event.position);
            if detailed.starts_with(&description) {
                self.edits.insert(event.position, Edit::Hide);
                self.edits.insert(exit.position, Edit::Replace(detailed.clone()));
                description = detailed;
                break;
            }
        }

        Some(ExitedIncarnation {
            events: &events[..=exit_index + simultaneous_count],
            exit_position: exit.position,
            exit_signature: normal(&description),
            is_error: exit.kind == LifecycleKind::Exit { is_error: true },
        })
    }

    /// Replaces all events of `repeats`, which are restarts that all exited the same way, with one summary line. That
    /// line takes the place of the first restart.
    fn collapse(&mut self, repeats: &[Option<ExitedIncarnation<'_>>], began_ns: u64) {
        let (Some(Some(first)), Some(Some(last))) = (repeats.first(), repeats.last()) else { return };
        for event in repeats.iter().flatten().flat_map(|incarnation| incarnation.events) {
            self.edits.insert(event.position, Edit::Hide);
        }

        let last_start_ms = last.events[0].time_ns.saturating_sub(began_ns) / 1_000_000;
        let until = format!("{}.{:03}s", last_start_ms / 1_000, last_start_ms % 1_000);
        let summary = match repeats.len() {
            1 => "restarts and exits the same way".to_owned(),
            starts => format!("starts {starts} more times until {until}, and exits the same way each time"),
        };
        self.edits.insert(first.events[0].position, Edit::Replace(summary));
    }
}

/// Returns whether a process exited by itself for the same reason after two consecutive starts, which then belong to
/// the same crash loop. An argument is `None` if the process did not exit by itself after that start.
fn exited_the_same_way(one: &Option<ExitedIncarnation<'_>>, next: &Option<ExitedIncarnation<'_>>) -> bool {
    matches!((one, next), (Some(one), Some(next)) if one.exit_signature == next.exit_signature)
}

/// Returns the last series of incarnations that exited the same way, ignoring one that may still be running.
fn final_equal_exits<'i, 'e>(incarnations: &'i [Option<ExitedIncarnation<'e>>]) -> &'i [Option<ExitedIncarnation<'e>>] {
    let finished = match incarnations {
        [earlier @ .., None] => earlier,
        _ => incarnations,
    };
    finished.chunk_by(exited_the_same_way).next_back().unwrap_or_default()
}

/// Whether the last incarnation among a process's `events` has, by `ended_ns`, lived more than twice as long as any in
/// the `series` of exits before it. The process then got over these exits.
fn has_outlived(events: &[ProcessEvent], series: &[Option<ExitedIncarnation<'_>>], ended_ns: u64) -> bool {
    let Some(start) = events.iter().rfind(|event| event.kind == LifecycleKind::Start) else { return false };
    series.iter().flatten().all(|ExitedIncarnation { events, .. }| {
        let lifetime_ns = events[events.len() - 1].time_ns.saturating_sub(events[0].time_ns);
        ended_ns.saturating_sub(start.time_ns) / 2 > lifetime_ns
    })
}

/// Returns the position of the exit from which a process never recovered: the first in the unbroken series of exits at
/// the end of `incarnations`. There is one item for each start of the process, which is `None` if the process then did
/// not exit by itself.
fn first_unrecovered_exit(incarnations: &[Option<ExitedIncarnation<'_>>]) -> Option<usize> {
    // The last incarnation may still be running when a checker notices the crash loop.
    let finished = match incarnations {
        [earlier @ .., None] => earlier,
        _ => incarnations,
    };
    let final_series = finished.iter().rev().map_while(Option::as_ref);
    final_series.last().map(|incarnation| incarnation.exit_position)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Collapses the crash loops in a run that failed on process 0. Each event is given as its process and description,
    /// and they are one second apart. Returns the timeline lines that remain, and the index of the first error.
    fn analyze(events: &[(NodeId, &str)]) -> (Vec<String>, Option<usize>) {
        let mut process_events = Vec::new();
        for (position, &(node, text)) in events.iter().enumerate() {
            let kind = match text {
                "starts" => LifecycleKind::Start,
                "is killed" => LifecycleKind::Kill,
                _ if text.starts_with("exits") => LifecycleKind::Exit { is_error: true },
                _ => LifecycleKind::Other,
            };
            process_events.push(ProcessEvent { position, time_ns: position as u64 * 1_000_000_000, node, kind });
        }

        let describe = |position: usize| events[position].1.to_owned();
        let failed_node = Some(0);
        let period = 0..u64::MAX;
        let exits_are_checked = false;
        let analysis = CrashAnalysis::new(&process_events, failed_node, exits_are_checked, period, &describe);
        let line = |position| match analysis.edits.get(&position) {
            Some(Edit::Hide) => None,
            Some(Edit::Replace(text)) => Some(text.clone()),
            None => Some(describe(position)),
        };
        ((0..events.len()).filter_map(line).collect(), analysis.first_error)
    }

    #[test]
    fn restarts_that_exit_the_same_way_become_one_line() {
        let crash = |exit| [(0, "starts"), (1, "votes"), (0, exit)];
        let events = [crash("exits: 1 has the lock"), crash("exits: 22 has the lock"), crash("exits: 3 has the lock")];
        let (lines, first_error) = analyze(&[events.concat(), vec![(0, "starts"), (0, "exits: no log")]].concat());
        let summary = "starts 2 more times until 6.000s, and exits the same way each time";
        assert_eq!(
            lines,
            ["starts", "votes", "exits: 1 has the lock", summary, "votes", "votes", "starts", "exits: no log"]
        );
        assert_eq!(first_error, Some(2));
    }

    #[test]
    fn an_exit_that_the_process_recovered_from_is_not_the_first_error() {
        let events = [(1, "exits"), (0, "exits"), (0, "starts"), (0, "is killed"), (0, "starts"), (0, "exits")];
        assert_eq!(analyze(&events), (events.map(|(_, text)| text.to_owned()).to_vec(), Some(5)));
    }
}
