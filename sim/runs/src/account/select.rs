//! Reduces the recording of a run to the part that an HTML report shows.
//!
//! A violation is about certain objects, such as a key or a region. The report *highlights* what may have caused it,
//! mainly the events about those objects in the violation's causal past. The report's initial view shows only the
//! highlighted events. The rest of the report, up to its size limit, is filled with other events and messages from the
//! end of the run.
//!
//! | module | job |
//! |---|---|
//! | `causal_past` | works out which events can have influenced the violation |
//! | `entries` | selects the events, steps and failpoints |
//! | `messages` | selects the network messages |
//! | `object_states` | tracks the state of objects, so that omitting an event does not lose its changes |

mod causal_past;
mod entries;
mod messages;
mod object_states;

use std::collections::BTreeMap;

use self::{
    causal_past::CausalPast,
    entries::{EntrySelector, Selection},
    object_states::ObjectStates,
};
use super::{
    Subject,
    crash_loops::{CrashAnalysis, Edit, ProcessEvent},
    history::{Kind, Lane, Moment, RunHistory},
    operations::{self, Operation},
    recording::{EntryContent, Recording},
    scope::ViolationScope,
};
use crate::{
    event::{Body, Event, SimulatorEvent, is_client, readable},
    recorder::ViolationRecord,
    system::System,
};

/// The number of characters after which a report truncates the description of an event or message.
const DESCRIPTION_CHARS_MAX: usize = 240;

/// Builds the report data from the recording of a run that ended at `end_ns`. `state` is the system's final run state.
pub(super) fn history<S: System>(
    recording: &Recording<S>,
    violation: Option<&ViolationRecord>,
    state: &S::State,
    end_ns: u64,
) -> RunHistory {
    // Work out what the violation is about, and what can have influenced it.
    let operations = operations::completed(recording);
    let subjects = EntrySubjects::new(recording, &operations, state);
    let scope = ViolationScope::new(recording, &subjects.by_position, &operations, violation);
    let candidates = messages::candidates(recording, &scope);
    let past = CausalPast::new(recording, &scope, &candidates);
    let closest_nodes = messages::closest_nodes(&scope, &candidates);
    let crashes = analyze_crashes(recording, violation, state);

    // Choose what to show.
    let selector = EntrySelector {
        recording,
        subjects: &subjects.by_position,
        scope: &scope,
        past: &past,
        crashes: &crashes,
        closest_nodes: &closest_nodes,
    };
    let selection = selector.select();
    let messages = messages::select(recording, candidates, &selection.highlighted, &scope, &past);

    // Convert the chosen entries to report data.
    let mut object_states = ObjectStates::default();
    let builder = MomentBuilder { recording, state, subjects: &subjects, scope: &scope, crashes: &crashes };
    let mut moments = builder.build(&selection, &mut object_states);
    if let Some(record) = violation {
        moments.push(violation_moment(record, &mut object_states));
    }

    let steps_done = recording.entries.iter().filter_map(|entry| match entry.content {
        EntryContent::Step { position, .. } => Some(position + 1),
        _ => None,
    });
    RunHistory {
        lanes: lanes(recording),
        began_ns: recording.began_ns,
        ended_ns: end_ns,
        moments_left_out: (recording.entries.len() - selection.kept.len()) as u64,
        messages_left_out: (recording.messages.len() - messages.len()) as u64,
        moments,
        messages,
        steps_done: steps_done.collect(),
        bands: recording.bands(end_ns),
        things: object_states.into_objects(),
        focus: scope.objects.into_iter().collect(),
        order: violation.map_or_else(Vec::new, |record| record.violation.order.clone()),
    }
}

/// The objects, such as keys or regions, that each entry of a recording is about.
struct EntrySubjects {
    /// The objects of each entry, indexed like the recording's entries. Steps and failpoints have none.
    by_position: Vec<Vec<Subject>>,
    /// Maps the index of each client response that names no object to the index of its request, whose objects it
    /// inherits.
    inherited_from: BTreeMap<usize, usize>,
}

impl EntrySubjects {
    /// Asks the system which objects each recorded event is about. A client response that names none inherits those of
    /// its request.
    fn new<S: System>(recording: &Recording<S>, operations: &BTreeMap<usize, Operation>, state: &S::State) -> Self {
        let mut by_position = Vec::with_capacity(recording.entries.len());
        for entry in &recording.entries {
            by_position.push(match &entry.content {
                EntryContent::Event(event) => S::subjects(event, state),
                EntryContent::Step { .. } | EntryContent::Failpoint { .. } => Vec::new(),
            });
        }

        let mut inherited_from = BTreeMap::new();
        for &Operation { request_position, response_position, .. } in operations.values() {
            if by_position[response_position].is_empty() {
                by_position[response_position] = by_position[request_position].clone();
                inherited_from.insert(response_position, request_position);
            }
        }
        Self { by_position, inherited_from }
    }
}

/// Finds the process exit with which the failure began, and the crash loops, among the servers' events since the plan's
/// steps began.
fn analyze_crashes<S: System>(
    recording: &Recording<S>,
    violation: Option<&ViolationRecord>,
    state: &S::State,
) -> CrashAnalysis {
    let is_server = |node| recording.node_names.get(usize::from(node)).is_some_and(|name| !is_client(name));
    let mut server_events = Vec::new();
    for (position, entry) in recording.entries.iter().enumerate() {
        if entry.at.time_ns >= recording.began_ns
            && let EntryContent::Event(event) = &entry.content
            && let Some(process_event) = ProcessEvent::new(position, event)
            && is_server(process_event.node)
        {
            server_events.push(process_event);
        }
    }

    let failed_node = violation.and_then(|record| record.violation.node);
    let describe = |position| describe_entry(recording, position, state);
    let period = recording.began_ns..violation.map_or(u64::MAX, |record| record.time_ns);
    CrashAnalysis::new(&server_events, failed_node, S::NEEDS_SYSTEM_FILE, period, &describe)
}

/// Converts the selected entries of a recording to [`Moment`]s, the rows of a report's timeline.
struct MomentBuilder<'a, S: System> {
    recording: &'a Recording<S>,
    state: &'a S::State,
    subjects: &'a EntrySubjects,
    scope: &'a ViolationScope,
    crashes: &'a CrashAnalysis,
}

impl<S: System> MomentBuilder<'_, S> {
    /// Returns a row of the report for each recorded entry that `selection` keeps. Every entry is applied to
    /// `object_states`, so each row also carries the state changes of the omitted entries before it.
    fn build(&self, selection: &Selection, object_states: &mut ObjectStates) -> Vec<Moment> {
        let mut moments = Vec::new();
        for (position, entry) in self.recording.entries.iter().enumerate() {
            let lane = entry.content.node();
            let subjects = &self.subjects.by_position[position];
            object_states.apply(lane, subjects);
            if !selection.kept.contains(&position) {
                continue;
            }

            moments.push(Moment {
                time_ns: entry.at.time_ns,
                step: entry.at.step,
                lane,
                kind: moment_kind(&entry.content),
                text: self.text(position),
                matters: selection.highlighted.contains(&position),
                related: self.scope.involves(subjects),
                contradicted: self.scope.contradicted.get(&position).cloned(),
                changes: object_states.take_changes(),
            });
        }
        moments
    }

    /// Returns the text that the report shows for the entry at `position`. The text of an exit or a restart may be
    /// replaced, for example by the summary of a crash loop. A client response that doesn't say what it is about is
    /// prefixed with its request.
    fn text(&self, position: usize) -> String {
        let mut text = match self.crashes.edits.get(&position) {
            Some(Edit::Replace(replacement)) => replacement.clone(),
            Some(Edit::Hide) | None => describe_entry(self.recording, position, self.state),
        };
        if let Some(&request_position) = self.subjects.inherited_from.get(&position) {
            // A long value in the request must leave room for the response.
            let request = describe_entry(self.recording, request_position, self.state);
            text = format!("{}, and {text}", readable::truncate(request, DESCRIPTION_CHARS_MAX / 2));
        }
        readable::truncate(text, DESCRIPTION_CHARS_MAX)
    }
}

/// Creates the last row of a failing run's report, which states the violation. It carries the state changes that no
/// earlier row included.
fn violation_moment(record: &ViolationRecord, object_states: &mut ObjectStates) -> Moment {
    let violation = &record.violation;
    let text = format!("{}: {}", violation.check, violation.detail);
    Moment {
        time_ns: record.time_ns,
        step: record.step,
        // A violation that no particular event exposed is not drawn on any process's lane.
        lane: if violation.seq.is_some() { violation.node } else { None },
        kind: Kind::Violation,
        text: text.chars().take(2 * DESCRIPTION_CHARS_MAX).collect(),
        matters: true,
        related: true,
        contradicted: None,
        changes: object_states.take_changes(),
    }
}

/// Returns the category under which a report shows a recorded entry: a step, a failpoint, or the source of an event.
fn moment_kind<S: System>(content: &EntryContent<S>) -> Kind {
    match content {
        EntryContent::Step { .. } => Kind::Step,
        EntryContent::Failpoint { .. } => Kind::Failpoint,
        EntryContent::Event(event) => match &event.body {
            Body::Node(_) => Kind::Fact,
            Body::Simulator(_) => Kind::Simulator,
            Body::Client(_) => Kind::Client,
        },
    }
}

/// Describes the recorded event, step or failpoint at `position`, without its time and process name.
fn describe_entry<S: System>(recording: &Recording<S>, position: usize, state: &S::State) -> String {
    match &recording.entries[position].content {
        EntryContent::Step { description, .. } => description.clone(),
        EntryContent::Failpoint { site, .. } => format!("failpoint {site} fires"),
        EntryContent::Event(event) => {
            let is_short = true;
            readable::describe(&event.body, &recording.fact_specs, state, is_short)
        }
    }
}

/// Returns a diagram lane for each process, with the history of its clock's drift.
fn lanes<S: System>(recording: &Recording<S>) -> Vec<Lane> {
    let mut lanes: Vec<Lane> =
        recording.node_names.iter().map(|name| Lane { name: name.clone(), clock: Vec::new() }).collect();

    // Drift is measured relative to the offset from true time that each clock started with.
    let mut initial_offsets_ns = BTreeMap::new();
    for entry in &recording.entries {
        let EntryContent::Event(Event { node, body: Body::Simulator(event), .. }) = &entry.content else { continue };
        if let SimulatorEvent::ClockChanged { true_ns, local_ns, rate_ppm } = event {
            let offset_ns = *local_ns as i64 - *true_ns as i64;
            let initial_offset_ns = *initial_offsets_ns.entry(*node).or_insert(offset_ns);
            if let Some(lane) = lanes.get_mut(usize::from(*node)) {
                lane.clock.push((*true_ns, offset_ns - initial_offset_ns, *rate_ppm));
            }
        }
    }
    lanes
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        RunOptions,
        account::{Fate, MessageEnd},
        counter::{Counter, Fact, plan},
        event::Header,
        recorder::{EventRecorder, RecordedRun, Stamp},
    };

    /// One call to `EventRecorder::message` in a test. It says what happened to a network message from one of the two
    /// test processes to the other.
    struct MessageReport {
        number: u64,
        from: u16,
        sent_step: u64,
        end_step: u64,
        end: MessageEnd,
    }

    /// Describes the message `number`, which process 0 sent at trace step 2. At `end_step`, it is delivered, dropped or
    /// blocked, as `end` says.
    fn message(number: u64, end_step: u64, end: MessageEnd) -> MessageReport {
        MessageReport { number, from: 0, sent_step: 2, end_step, end }
    }

    /// Records a run of two counter processes, with data for a report. Each event is given as its trace step, its
    /// process and its content.
    fn record_run(messages: &[MessageReport], events: &[(u64, u16, Fact)]) -> RecordedRun {
        let header = Header::new(vec!["a".to_owned(), "b".to_owned()], "");
        let options = RunOptions { report: true, ..RunOptions::default() };
        let recorder = EventRecorder::<Counter>::new(&plan(1), &header, &options).expect("every checker is known");
        let at = |step| Stamp { step, time_ns: step * 1_000 };
        recorder.begin(0);

        let mut messages = messages.iter().peekable();
        for (step, node, fact) in events {
            while let Some(message) = messages.next_if(|message| message.end_step < *step) {
                let ends = (message.from, 1 - message.from);
                let times = (at(message.sent_step), at(message.end_step));
                recorder.message(message.number, ends, times, message.end, Box::new(|| "the counter".to_owned()));
            }
            let incarnation = 1;
            recorder.record(*node, incarnation, at(*step), Body::Node(*fact));
        }
        recorder.recorded()
    }

    /// Returns the report's row for the event at this trace step.
    fn moment(history: &RunHistory, step: u64) -> &Moment {
        history.moments.iter().find(|moment| moment.step == step).expect("a short run has all moments")
    }

    /// The events for `record_run`, as trace step, process and content. Process 0 counts up to 6, and process 1 then
    /// restarts with only 2. The lost additions are a violation.
    const EVENTS: &[(u64, u16, Fact)] =
        &[(1, 0, Fact::Added { value: 5 }), (4, 0, Fact::Added { value: 6 }), (6, 1, Fact::Restarted { value: 2 })];

    #[test]
    fn the_report_highlights_the_events_and_the_message_that_led_to_the_violation() {
        let run = record_run(&[message(1, 5, MessageEnd::Delivered)], EVENTS);
        let history = run.history.expect("the options ask for it");
        assert_eq!(history.focus, ["counter"]);
        assert!(moment(&history, 1).related && moment(&history, 6).matters);
        assert!(history.messages[0].matters, "the message arrived right before the end");
        assert_eq!(history.moments.last().map(|moment| moment.kind), Some(Kind::Violation));
        let changes = &moment(&history, 6).changes;
        assert_eq!(changes, &[(1, "value".to_owned(), "2".to_owned())]);
        assert_eq!((history.things[1].lane, history.moments_left_out), (1, 0));
    }

    #[test]
    fn a_message_that_was_blocked_and_then_delivered_appears_once() {
        let messages = [
            message(1, 2, MessageEnd::Stalled),
            message(2, 3, MessageEnd::Dropped),
            message(1, 5, MessageEnd::Delivered),
        ];
        let history = record_run(&messages, EVENTS).history.expect("the options ask for it");
        let fates: Vec<_> = history.messages.iter().map(|message| (message.end_step, message.fate)).collect();
        assert_eq!(fates, [(3, Fate::Lost), (5, Fate::Held)]);
    }

    #[test]
    fn a_run_with_a_million_events_gives_a_small_report() {
        let mut events: Vec<_> = (1..1_000_000).map(|step| (step, 0, Fact::Added { value: step })).collect();
        events.push((1_000_000, 0, Fact::Restarted { value: 1 }));
        let history = record_run(&[], &events).history.expect("the options ask for it");
        assert_eq!(history.moments.len() as u64 + history.moments_left_out, 1_000_001);
        let size = serde_json::to_string(&history).expect("a history is valid JSON").len();
        assert!(size < 1 << 20, "{size} bytes");
    }
}
