//! Extracts crash points and failable system calls from a recording run.
//!
//! Both are a [`FaultPoint`]: one kind of file operation or system call, on one kind of machine, in one situation. For
//! example, `etcd: file-renamed data/member/snap/db` during `rejoin`. Plans crash a machine right after such a file
//! operation, or make such a call fail.

use std::collections::{BTreeMap, BTreeSet};

use harness::{
    event::path_matches,
    plan::{Nanos, Node, On, When},
};
use machine::kernel::failable::Failable;

use super::{
    NANOS_PER_MILLI,
    chain::Chain,
    recording::{EventPattern, RecordedEvent, Recording},
    situation::Situation,
};
use crate::spec::{SystemFile, steps::Action};

/// The mean duration of a file sync in a recording run. A sync that is much faster had nothing to write, so it creates
/// no new state on disk and is not a crash point.
pub const RECORDING_SYNC_TIME: Nanos = Nanos::millis(2);

/// If the same operation occurs on at least this many differently named files in one directory, their crash points are
/// merged into one point for the whole directory.
const MERGED_FILES_MIN: usize = 6;

/// The number of occurrences of a point whose times are kept.
const TIMED_OCCURRENCES_MAX: usize = 64;

/// The steps of a recording run during which the system does one thing, such as starting up. The events between them
/// are the targets for faults in that situation.
pub struct Span {
    pub situation: Situation,
    /// The machine on which the situation takes place, such as the one that an admin command works on.
    pub main_node: String,
    /// The number of the step that starts the situation.
    pub first_step: u64,
    /// The number of the step that marks the end of the situation.
    pub last_step: u64,
}

/// The crash points, system calls and other events that a recording run saw in one situation, such as startup or an
/// admin command.
#[derive(Default)]
pub struct SituationRecord {
    /// The file operations after which plans can crash a machine. The rarest and most promising ones come first.
    pub crash_points: Vec<FaultPoint>,
    /// The system calls that plans can make fail.
    pub calls: Vec<FaultPoint>,
    /// How often each kind of event that a step can wait for occurred, including log lines, summed over all machines.
    pub event_counts: BTreeMap<EventPattern, u64>,
    /// How long the situation lasted. If it was recorded several times, the longest duration.
    pub duration: Nanos,
}

/// A kind of file operation or system call that a recording run saw on one kind of machine, and at which plans can
/// inject a fault.
#[derive(Clone)]
pub struct FaultPoint {
    /// The name in coverage summaries, such as `etcd: file-renamed data/member/snap/db`.
    pub name: String,
    /// The file operation or call that a step waits for.
    pub event: EventPattern,
    /// A rename that a step must wait for before it waits for `event`. This distinguishes the operation that follows a
    /// rename from the same operation during normal client work.
    pub after_rename: Option<EventPattern>,
    /// Whether the point is part of replacing a file: a rename, the operation after it, or the removal of a file that
    /// is later recreated. Crash bugs are most common there.
    pub replaces_file: bool,
    /// The machine on which the situation took place in the recording run, such as the one that was upgraded.
    pub main_node: String,
    /// The machines on which the event occurred. `main_node` comes first if it is one of them.
    pub nodes: Vec<String>,
    /// All non-spare machines of the same kind as `nodes`, whether or not the event occurred on them.
    pub peers: Vec<String>,
    /// How often the event occurred on the first machine in `nodes`.
    pub count: u64,
    /// Whether the point also occurs during normal client work. This is false for the points of the `work` situation
    /// itself.
    pub is_also_in_work: bool,
    /// Whether the point belongs to an admin command that has work to do only in its first call, such as a migration.
    pub is_in_first_call_only: bool,
    /// The times from the start of the situation to the event's first occurrences on the first machine in `nodes`.
    pub times: Vec<Nanos>,
    /// How long a step waits for the event's last occurrence, not counting `margin`.
    timeout: Nanos,
    /// How much longer a step waits than the recording run suggests.
    margin: Nanos,
}

impl Chain<'_, '_> {
    /// Returns the timing for a step that waits for the `nth` occurrence of `point`, a recorded file operation or
    /// system call, after the step numbered `start`. It waits on `node`, or on any machine for `None`. If the point
    /// follows a rename, this also adds a `mark` step that waits for the rename.
    pub fn when_point_occurs(&mut self, point: &FaultPoint, start: u64, node: Option<&str>, nth: u64) -> When {
        let when_event_occurs = |event: &EventPattern, after, nth| {
            When::On(On { nth, node: node.map(Node::new), ..event.to_on(point.timeout_for(nth)).after(after) })
        };
        let after = match &point.after_rename {
            Some(rename) => self.branch(when_event_occurs(rename, start, 1), Action::Mark {}),
            None => start,
        };
        when_event_occurs(&point.event, after, nth)
    }
}

impl FaultPoint {
    /// Returns how long a step waits for the `nth` occurrence. That allows for two more, because a periodic event may
    /// have come unusually soon in the recording run.
    fn timeout_for(&self, nth: u64) -> Nanos {
        let timeout = self.times.get(nth as usize + 1).map_or(self.timeout, |time| doubled(time.0).min(self.timeout));
        Nanos(timeout.0 + self.margin.0)
    }

    /// Whether this file operation or call occurred on every machine of its `[node.NAME]` table, and there are at least
    /// three of them.
    pub fn is_on_all_peers(&self) -> bool {
        self.peers.len() > 2 && self.nodes.len() == self.peers.len()
    }

    /// Records that this file operation or call also occurred on the machine named `node`, and raises its timeout to at
    /// least `timeout`. The number of occurrences, `count`, is kept only if `node` is the main machine.
    fn merge(&mut self, node: &String, count: u64, timeout: Nanos) {
        self.timeout = self.timeout.max(timeout);
        if self.nodes.contains(node) {
            return;
        }
        if *node == self.main_node {
            self.nodes.insert(0, node.clone());
            self.count = count;
        } else {
            self.nodes.push(node.clone());
        }
    }
}

impl SituationRecord {
    /// Returns the relative share of the crashes that plans inject during this activity of the system, from 1 to 3. It
    /// is higher if the activity has crash points that normal client work lacks, and highest if one of those replaces a
    /// file.
    pub fn crash_weight(&self) -> usize {
        let specific_points = || self.crash_points.iter().filter(|point| !point.is_also_in_work);
        let has_specific_point = specific_points().next().is_some();
        let replaces_file = specific_points().any(|point| point.replaces_file);
        1 + usize::from(has_specific_point) + usize::from(replaces_file)
    }

    /// Returns the `write` calls to files that were written several times. A crash between two of those writes can
    /// leave a partial record.
    pub fn repeated_writes(&self) -> impl Iterator<Item = &FaultPoint> {
        self.calls.iter().filter(|call| call.count > 1 && call.event.is_call_among(&[Failable::Write]))
    }

    /// Returns the crash points in the order in which plans try them.
    pub fn ordered_crash_points(&self) -> Vec<&FaultPoint> {
        let mut points: Vec<&FaultPoint> = self.crash_points.iter().collect();
        points.sort_by_cached_key(|point| (point.is_also_in_work, self.crash_order(point)));
        points
    }

    /// Returns a sort key for the order in which plans try crash points. It follows the order of `crash_points`, except
    /// that the operation after a rename comes right after that rename. Programs often do those two in the wrong order.
    ///
    /// The key is the position of the point or of its rename, and whether the point follows a rename.
    fn crash_order(&self, point: &FaultPoint) -> (Option<usize>, bool) {
        let determines_position = |other: &FaultPoint| match &point.after_rename {
            Some(rename) => other.after_rename.is_none() && other.event == *rename,
            None => other.name == point.name,
        };
        (self.crash_points.iter().position(determines_position), point.after_rename.is_some())
    }
}

/// Sorts the events of a recording run into crash points, failable calls and other events, for each situation (such as
/// startup) that the run started. `spans` says which of its steps belong to which situation.
pub fn by_situation(
    recording: &Recording,
    spans: &[Span],
    system: &SystemFile,
) -> BTreeMap<Situation, SituationRecord> {
    let mut records = BTreeMap::<Situation, SituationRecord>::new();
    for span in spans {
        let Some(span_events) = SpanEvents::new(recording, span) else { continue };
        let record = records.entry(span.situation).or_default();
        record.duration = record.duration.max(span_events.duration);

        for index in span_events.events.iter().filter_map(|event| event.pattern_index) {
            *record.event_counts.entry(recording.patterns[index].clone()).or_default() += 1;
        }
        for point in span_events.find_points(&span.main_node, system, works_only_once(recording, spans, span, system)) {
            let points = if point.event.is_call() { &mut record.calls } else { &mut record.crash_points };
            if points.iter().all(|known| known.name != point.name) {
                points.push(point);
            }
        }
    }

    let mut situations_by_point = BTreeMap::<String, Vec<Situation>>::new();
    for (situation, record) in &records {
        for point in record.crash_points.iter().chain(&record.calls) {
            situations_by_point.entry(point.name.clone()).or_default().push(*situation);
        }
    }

    for (situation, SituationRecord { crash_points, calls, .. }) in &mut records {
        let margin = timeout_margin(*situation, system);
        for point in crash_points.iter_mut().chain(calls) {
            point.margin = margin;
            point.is_also_in_work =
                *situation != Situation::Work && situations_by_point[&point.name].contains(&Situation::Work);
            point.is_in_first_call_only &= !point.is_also_in_work;
        }
        remove_redundant_rename_successors(crash_points);
        sort_most_promising_first(crash_points, &situations_by_point);
    }
    records
}

/// Whether `span` is the first call of an admin command whose next call on the same machine does at most half as much
/// to files. The file operations of normal client work do not count.
fn works_only_once(recording: &Recording, spans: &[Span], span: &Span, system: &SystemFile) -> bool {
    let changes = |span: &Span| -> Option<Vec<usize>> {
        let on_nodes =
            SpanEvents::new(recording, span)?.events.into_iter().filter(|event| event.host < system.nodes.len());
        let is_change = |event: &EventPattern| event.is_file_operation() || event.is_call_among(&[Failable::Write]);
        Some(
            on_nodes
                .filter_map(|event| event.pattern_index)
                .filter(|index| is_change(&recording.patterns[*index]))
                .collect(),
        )
    };
    let is_next_call = |other: &&Span| {
        other.situation == span.situation && other.main_node == span.main_node && other.first_step > span.first_step
    };
    let Some((first, next)) = changes(span).zip(spans.iter().find(is_next_call).and_then(changes)) else {
        return false;
    };

    let work = spans.iter().filter(|span| span.situation == Situation::Work);
    let in_work: BTreeSet<usize> = work.filter_map(changes).flatten().collect();
    let count = |changes: &[usize]| changes.iter().filter(|index| !in_work.contains(index)).count();
    count(&first) > 0 && 2 * count(&next) <= count(&first)
}

/// Returns twice a recorded time, rounded up to whole milliseconds.
fn doubled(time_ns: u64) -> Nanos {
    Nanos::millis(time_ns / (NANOS_PER_MILLI / 2) + 1)
}

/// Returns the extra time that a step waits for a crash point in `situation`, because a run can be slower than the
/// recording run was.
fn timeout_margin(situation: Situation, system: &SystemFile) -> Nanos {
    match situation {
        // TCP takes a few seconds to notice that a link works again, and an election can take several attempts.
        _ if situation.is_return() || situation.is_one_off(system) => Nanos::secs(5),
        Situation::Start | Situation::Work => Nanos::secs(2),
        _ => Nanos::millis(300),
    }
}

/// Removes the crash points of the form "the operation after a rename" that gain nothing from waiting for the rename.
/// Such a point is kept only if normal client work performs the same operation but not the rename, because only then
/// does the rename single it out.
fn remove_redundant_rename_successors(crash_points: &mut Vec<FaultPoint>) {
    let work_events: Vec<EventPattern> =
        crash_points.iter().filter(|point| point.is_also_in_work).map(|point| point.event.clone()).collect();
    crash_points.retain(|point| match &point.after_rename {
        Some(rename) => work_events.contains(&point.event) && !work_events.contains(rename),
        None => true,
    });
}

/// Sorts the crash points of one situation so that those most likely to reveal a bug come first. In order of priority,
/// it prefers points that normal client work lacks, that replace a file, and that occur in few situations.
fn sort_most_promising_first(crash_points: &mut [FaultPoint], situations_by_point: &BTreeMap<String, Vec<Situation>>) {
    crash_points.sort_by_key(|point| {
        let situation_count = situations_by_point[&point.name].len();
        // Syncs come first, and removals last.
        let operation_order = (point.event.fact != "file-synced", point.event.fact == "file-removed");
        (
            point.is_also_in_work,
            !point.replaces_file,
            point.after_rename.is_some(),
            situation_count,
            operation_order,
            point.count,
        )
    });
}

/// The events that a recording run saw while the system did one thing, such as starting up.
struct SpanEvents<'a> {
    /// The recording run's table of event patterns, which `events` refer to by index.
    patterns: &'a [EventPattern],
    events: Vec<RecordedEvent>,
    /// The time of the situation's first step.
    start_ns: u64,
    duration: Nanos,
}

/// How often one kind of file operation or system call occurred on one machine during a recorded situation.
#[derive(Default)]
struct Occurrences {
    count: u64,
    /// The time from the start of the situation to the last occurrence, ignoring syncs that had nothing to write.
    /// `None` if there were only such syncs.
    last_effective_ns: Option<u64>,
}

/// Maps a machine's index and a kind of file operation or system call to its occurrences on that machine.
type OccurrenceMap<'a> = BTreeMap<(usize, &'a EventPattern), Occurrences>;

impl<'a> SpanEvents<'a> {
    /// Selects the events between the first and the last step of `span`. Returns `None` if the first step never took
    /// effect. If the last step did not, the span extends to the end of the recording.
    fn new(recording: &'a Recording, span: &Span) -> Option<Self> {
        let (start_ns, start_index) = recording.step(span.first_step)?;
        let (end_ns, end_index) = match (recording.step(span.last_step), recording.events.last()) {
            (Some(last_step), _) => last_step,
            (None, Some(last_event)) => (last_event.at_ns.max(start_ns), recording.events.len()),
            (None, None) => (start_ns, start_index),
        };

        // A clean stop is over when the program exits. The machine's later events belong to the restart.
        let mut stopped_machines = BTreeSet::new();
        let mut events = Vec::new();
        for event in &recording.events[start_index..end_index] {
            let is_exit = event.pattern_index.is_none();
            if is_exit && span.situation == Situation::Stop {
                stopped_machines.insert(event.host);
            }
            if !stopped_machines.contains(&event.host) {
                events.push(*event);
            }
        }
        Some(Self { patterns: &recording.patterns, events, start_ns, duration: Nanos(end_ns - start_ns) })
    }

    /// Returns the crash points and failable calls among the events. `main_node` is the machine on which the situation
    /// took place. In the first call of a command that works only once, each file has its own points.
    fn find_points(&self, main_node: &str, system: &SystemFile, is_in_first_call_only: bool) -> Vec<FaultPoint> {
        let occurrences = self.count_occurrences(system);
        let events_by_directory = group_by_directory(&occurrences);

        let mut points: Vec<FaultPoint> = Vec::new();
        for (&(node, event), Occurrences { last_effective_ns, .. }) in &occurrences {
            let Some(last_effective_ns) = last_effective_ns else { continue };

            let whole_directory = event.for_whole_directory();
            let is_one_of_many = event.has_path() && events_by_directory[&whole_directory].len() >= MERGED_FILES_MIN;
            let event = if is_one_of_many && !is_in_first_call_only { whole_directory } else { event.clone() };

            let node_name = &system.nodes[node].name;
            let peers = peer_names(system, node);
            // Two machines of one kind are usually a primary and its standby, so each has its own points.
            let owner = if peers.len() == 2 { node_name } else { &system.nodes[node].kind };
            let name = format!("{}: {}", owner, event.label());
            let count = count_matches(&occurrences, node, &event);
            let timeout = doubled(*last_effective_ns);

            if let Some(known) = points.iter_mut().find(|known| known.name == name) {
                known.merge(node_name, count, timeout);
                continue;
            }
            let replaces_file = event.fact == "file-renamed"
                || !event.is_call() && is_removed_and_recreated(&self.file_operations(node), &event);
            points.push(FaultPoint {
                name,
                event,
                after_rename: None,
                replaces_file,
                main_node: main_node.to_owned(),
                nodes: vec![node_name.clone()],
                peers,
                count,
                is_also_in_work: false,
                is_in_first_call_only,
                times: Vec::new(),
                timeout,
                margin: Nanos::ZERO,
            });
        }

        let successors = self.rename_successors(&points, system);
        for point in &mut points {
            point.times = self.occurrence_times(point, system);
        }
        points.extend(successors);
        points
    }

    /// Returns the times from the start of the situation to the first occurrences of `point` on its first machine.
    fn occurrence_times(&self, point: &FaultPoint, system: &SystemFile) -> Vec<Nanos> {
        let node = system.nodes.iter().position(|node| node.name == point.nodes[0]);
        let matches: Vec<bool> = self.patterns.iter().map(|event| is_match(&point.event, event)).collect();
        let on_node = self.events.iter().filter(|event| Some(event.host) == node);
        let occurrences = on_node.filter(|event| event.pattern_index.is_some_and(|index| matches[index]));
        occurrences.map(|event| Nanos(event.at_ns - self.start_ns)).take(TIMED_OCCURRENCES_MAX).collect()
    }

    /// Counts each kind of file operation and system call on each node. It ignores machines with `keep-up`, because
    /// plans inject no such faults there.
    fn count_occurrences(&self, system: &SystemFile) -> OccurrenceMap<'a> {
        let mut by_event = OccurrenceMap::new();
        let mut last_file_operation_ns = BTreeMap::new();
        for &RecordedEvent { at_ns, host, pattern_index } in &self.events {
            let Some(index) = pattern_index else { continue };
            let event = &self.patterns[index];
            let is_faultable = system.nodes.get(host).is_some_and(|node| !node.is_kept_up);
            if !is_faultable {
                continue;
            }

            let is_effective = if event.is_call() {
                true
            } else if event.is_file_operation() {
                // A sync that follows the machine's previous file operation almost immediately had nothing to write.
                let previous_ns = last_file_operation_ns.insert(host, at_ns).unwrap_or(self.start_ns);
                let elapsed_ns = at_ns - previous_ns;
                !event.is_sync() || elapsed_ns > RECORDING_SYNC_TIME.0 / 10
            } else {
                continue;
            };

            let occurrences = by_event.entry((host, event)).or_default();
            occurrences.count += 1;
            if is_effective {
                occurrences.last_effective_ns = Some(at_ns - self.start_ns);
            }
        }
        by_event
    }

    /// Returns the file operations on the machine with the index `node`, in the order in which they occurred.
    fn file_operations(&self, node: usize) -> Vec<&'a EventPattern> {
        let indices = self.events.iter().filter(|event| event.host == node).filter_map(|event| event.pattern_index);
        indices.map(|index| &self.patterns[index]).filter(|event| event.is_file_operation()).collect()
    }

    /// Returns an additional crash point for each rename in `points`: the next file operation on the same machine,
    /// other than a directory sync.
    fn rename_successors(&self, points: &[FaultPoint], system: &SystemFile) -> Vec<FaultPoint> {
        let mut successors = Vec::new();
        for rename in points.iter().filter(|point| point.event.fact == "file-renamed") {
            let node = system.nodes.iter().position(|node| node.name == rename.nodes[0]).unwrap_or_default();
            let mut later = self.file_operations(node).into_iter().skip_while(|event| **event != rename.event).skip(1);
            if let Some(next) = later.find(|event| event.fact != "dir-synced") {
                successors.push(FaultPoint {
                    name: format!("{}, then {}", rename.name, next.label()),
                    event: next.clone(),
                    after_rename: Some(rename.event.clone()),
                    count: 1,
                    ..rename.clone()
                });
            }
        }
        successors
    }
}

/// Groups file operations and calls that differ only in the file name. Each key is a pattern for a whole directory.
/// Syncs that never had anything to write are left out.
fn group_by_directory<'a>(occurrences: &OccurrenceMap<'a>) -> BTreeMap<EventPattern, BTreeSet<&'a EventPattern>> {
    let mut by_directory = BTreeMap::<EventPattern, BTreeSet<&EventPattern>>::new();
    for (&(_, event), Occurrences { last_effective_ns, .. }) in occurrences {
        if last_effective_ns.is_some() {
            by_directory.entry(event.for_whole_directory()).or_default().insert(event);
        }
    }
    by_directory
}

/// Counts the events on the machine with the index `node` that a step waiting for `awaited` would match. Because of its
/// wildcards, `awaited` can match several recorded patterns.
fn count_matches(occurrences: &OccurrenceMap<'_>, node: usize, awaited: &EventPattern) -> u64 {
    let matching = occurrences.iter().filter(|((machine, event), _)| *machine == node && is_match(awaited, event));
    matching.map(|(_, occurrences)| occurrences.count).sum()
}

/// Whether a step that waits for `awaited` would react to `event`.
fn is_match(awaited: &EventPattern, event: &EventPattern) -> bool {
    event.fact == awaited.fact && event.call == awaited.call && path_matches(&awaited.pattern, &event.pattern)
}

/// Returns the names of all non-spare machines that are defined by the same `[node.NAME]` table as the machine with the
/// index `node`.
fn peer_names(system: &SystemFile, node: usize) -> Vec<String> {
    let members = system.members().map(|member| &system.nodes[member]);
    members.filter(|member| member.kind == system.nodes[node].kind).map(|member| member.name.clone()).collect()
}

/// Whether `removal` removes a file that already existed before `operations`, and a later operation recreates it. The
/// file is then missing for a while. `operations` are one machine's file operations, in order.
fn is_removed_and_recreated(operations: &[&EventPattern], removal: &EventPattern) -> bool {
    let is_the_removal = |event: &&EventPattern| *event == removal && event.fact == "file-removed";
    let Some(index) = operations.iter().position(is_the_removal) else { return false };

    let creates_the_file = |event: &&EventPattern| {
        ["file-created", "file-renamed"].contains(&event.fact.as_str()) && event.pattern == removal.pattern
    };
    let (before, after) = operations.split_at(index);
    !before.iter().any(creates_the_file) && after.iter().any(creates_the_file)
}
