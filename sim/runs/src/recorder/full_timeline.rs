//! The unabridged timeline of a run. `replay --timeline` prints it, and the text report for a failure of installed
//! programs includes it.
//!
//! It starts by listing the stateful objects that exist when the plan's steps begin, such as the replicas of regions,
//! so that readers can tell what their IDs refer to. As in plans, times are measured from when the steps began.

use std::{collections::BTreeMap, sync::Arc};

use super::{
    ViolationRecord,
    timeline::{describe_violation, with_process_name, with_timestamp},
};
use crate::{
    event::{Body, Event, Header, SimulatorEvent, is_client, readable},
    plan::{Action, FactSpec, Plan, When, step::describe_step},
    run::{RunOptions, TimelineDetail},
    system::System,
    trigger,
};

/// The verbose timeline also shows the kinds of process events that timelines normally omit, but only those that occur
/// at most this often after the plan's steps begin.
const RARE_FACT_COUNT_MAX: u64 = 40;

/// Collects the unabridged timeline of a run: its steps, server starts and exits, and the important events that
/// processes report. Unlike the short timeline, it formats each line right away, and has no size limit.
pub(super) struct FullTimeline {
    /// Whether the user asked for this timeline. If not, it is only collected in case the run fails.
    pub(super) was_requested: bool,
    /// The name of each process, indexed by its `NodeId`.
    node_names: Vec<String>,
    /// The name and fields of each kind of fact (an event that a process reports).
    fact_specs: Arc<[FactSpec]>,
    /// Whether each kind of fact is always shown, because the system lists it for timelines or the plan refers to it.
    /// Indexed like `fact_specs`.
    is_always_shown: Vec<bool>,
    /// How often each minor kind of fact (one that is not always shown) occurred since the steps began, indexed like
    /// `fact_specs`. Empty unless the verbose timeline was requested.
    minor_fact_counts: Vec<u64>,
    /// The latest field values of each stateful object, such as a replica, keyed by its name and its process's name.
    /// Only used until the steps begin.
    initial_objects: BTreeMap<(String, String), BTreeMap<&'static str, String>>,
    /// The time at which the plan's steps began, or `None` before that.
    began_ns: Option<u64>,
    lines: Vec<Line>,
    /// Maps each executed step's index in the plan to the index of its line in `lines`.
    line_by_step: BTreeMap<usize, usize>,
}

/// One formatted line of the full timeline.
struct Line {
    time_ns: u64,
    /// If the line is shown only if its kind of event turns out to be rare in this run, the index of that kind in
    /// `fact_specs`. `None` for a line that is always shown.
    minor_fact: Option<usize>,
    /// The line, including its time. Empty if it was removed.
    text: String,
}

impl FullTimeline {
    /// Creates an empty timeline if the run needs one: either the user requested it, or a run of a system file collects
    /// data for a report. Returns `None` otherwise.
    pub(super) fn new<S: System>(
        plan: &Plan<S>,
        header: &Header,
        options: &RunOptions,
        fact_specs: Arc<[FactSpec]>,
    ) -> Option<Self> {
        let is_verbose = options.timeline == Some(TimelineDetail::RareFacts);
        let was_requested = options.timeline.is_some();
        let is_needed_for_report = options.report && S::NEEDS_SYSTEM_FILE;
        if !was_requested && !is_needed_for_report {
            return None;
        }

        let plan_facts = facts_named_by_plan(plan);
        let is_always_shown = |fact: &FactSpec| {
            S::timeline_facts().contains(&fact.name) || plan_facts.iter().any(|name| name == fact.name)
        };
        Some(Self {
            was_requested,
            node_names: header.nodes.clone(),
            is_always_shown: fact_specs.iter().map(is_always_shown).collect(),
            minor_fact_counts: if is_verbose { vec![0; fact_specs.len()] } else { Vec::new() },
            fact_specs,
            initial_objects: BTreeMap::new(),
            began_ns: None,
            lines: Vec::new(),
            line_by_step: BTreeMap::new(),
        })
    }

    /// Starts the timeline when the plan's steps begin, with a line for each stateful object that already exists.
    pub(super) fn begin(&mut self, now_ns: u64) {
        self.began_ns = Some(now_ns);
        for ((name, node), fields) in std::mem::take(&mut self.initial_objects) {
            let fields = fields.iter().filter(|(_, value)| !value.is_empty());
            let fields: Vec<String> = fields.map(|(field, value)| format!("{field} {value}")).collect();
            if !fields.is_empty() {
                self.push_line(now_ns, None, &format!("{node}: has {name}: {}", fields.join("; ")));
            }
        }
    }

    /// Adds a line for the step at index `position` in the plan, which is being executed.
    pub(super) fn add_step(&mut self, now_ns: u64, position: usize, action: &impl Action) {
        if self.began_ns.is_some() {
            self.line_by_step.insert(position, self.lines.len());
        }
        self.push_line(now_ns, None, &describe_step(position, action));
    }

    /// Removes the line for the step at index `position` in the plan, because it only waited or counted, or had no
    /// effect.
    pub(super) fn remove_step(&mut self, position: usize) {
        // Empty the line instead of removing it, so that the indices in `line_by_step` stay valid.
        if let Some(index) = self.line_by_step.remove(&position) {
            self.lines[index].text.clear();
        }
    }

    /// Adds a line about a step that began earlier, such as `step 2 ends`. `update` follows the step's number.
    pub(super) fn add_step_update(&mut self, now_ns: u64, position: usize, update: &str) {
        self.push_line(now_ns, None, &format!("step {} {update}", position + 1));
    }

    /// Adds a line for an event if the timeline shows its kind, or if it set off a waiting step (`is_awaited`). Before
    /// the plan's steps begin, the events of processes only update the list of objects that the timeline starts with.
    #[inline(never)]
    pub(super) fn on_event<S: System>(&mut self, event: &Event<S>, state: &S::State, is_awaited: bool) {
        let node = self.node_names.get(usize::from(event.node)).map_or("simulator", String::as_str);
        // Return if the event is not shown. Otherwise `None` means always shown, and `Some` means shown only if rare.
        let minor_fact = match &event.body {
            Body::Node(_) if self.began_ns.is_none() => {
                for subject in S::subjects(event, state) {
                    self.initial_objects.entry((subject.name, node.to_owned())).or_default().extend(subject.fields);
                }
                return;
            }
            Body::Node(fact) if is_awaited || self.is_always_shown[S::fact_index(fact)] => None,
            Body::Node(fact) => {
                let fact_index = S::fact_index(fact);
                // Only the verbose timeline has counters, and shows minor facts.
                let Some(count) = self.minor_fact_counts.get_mut(fact_index) else { return };
                *count += 1;
                if *count > RARE_FACT_COUNT_MAX {
                    return;
                }
                Some(fact_index)
            }
            Body::Simulator(SimulatorEvent::ProcessStarted { .. } | SimulatorEvent::ProcessExited { .. })
                if !is_client(node) =>
            {
                None
            }
            Body::Simulator(SimulatorEvent::Healed {}) => None,
            Body::Simulator(_) if is_awaited => None,
            Body::Simulator(_) | Body::Client(_) => return,
        };

        let is_short = true;
        let description = readable::describe(&event.body, &self.fact_specs, state, is_short);
        self.push_line(event.time_ns, minor_fact, &with_process_name(node, &event.body, &description));
    }

    /// Appends a line with its time. Does nothing before the plan's steps begin. If `minor_fact` is set, the line is
    /// dropped later unless the kind of event with that index stays rare.
    fn push_line(&mut self, now_ns: u64, minor_fact: Option<usize>, text: &str) {
        if let Some(began_ns) = self.began_ns {
            self.lines.push(Line {
                time_ns: now_ns,
                minor_fact,
                text: with_timestamp(now_ns.saturating_sub(began_ns), text),
            });
        }
    }

    /// Finishes the timeline, and returns its lines. Events that are shown only if they are rare are dropped if they
    /// turned out to be frequent. The last line states the violation, if there is one.
    pub(super) fn into_lines(mut self, violation: Option<&ViolationRecord>) -> Vec<String> {
        if let Some(record) = violation {
            self.push_line(record.time_ns, None, &describe_violation(record));
        }

        // A system may report an event late, such as a panic that a server survived.
        self.lines.sort_by_key(|line| line.time_ns);
        let is_rare = |fact_index: usize| self.minor_fact_counts[fact_index] <= RARE_FACT_COUNT_MAX;
        let is_shown = |line: &Line| !line.text.is_empty() && line.minor_fact.is_none_or(is_rare);
        self.lines.into_iter().filter(is_shown).map(|line| line.text).collect()
    }
}

/// Returns the names of the events that the full timeline always shows because `plan` refers to them: those in its
/// `trigger` list, and those that a step waits for without any filter on node, fields or count.
fn facts_named_by_plan<S: System>(plan: &Plan<S>) -> Vec<String> {
    let trigger_parts = plan.trigger.iter().flat_map(|name| trigger::parts(name));
    let mut names: Vec<String> = trigger_parts.map(|part| trigger::name_and_node(&part).0.to_owned()).collect();

    for step in &plan.steps {
        if let When::On(on) = &step.when
            && on.nth == 1
            && on.fields.is_empty()
            && on.node.is_none()
        {
            names.push(on.fact.clone());
        }
    }
    names
}
