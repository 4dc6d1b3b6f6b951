//! Matches events against the plan steps that wait for one, that is, the steps with an `on` condition.
//!
//! Such a step waits for a fact that a process reports, or for a file operation. Its wait starts when the plan's steps
//! begin, or when an earlier step takes effect. It ends at the n-th matching event, or at a deadline.

use crate::{
    event::{Body, Header, NodeId, SimulatorEvent, Value, path_matches},
    plan::{FactSpec, FactValue, On, Plan, When},
    system::System,
};

/// Stands for a role that is not resolved, and matches no event.
const NO_PROCESS: NodeId = NodeId::MAX;

/// The state of a plan step that waits for an event: its deadline, and how many matching events occurred so far.
#[derive(Clone, Debug)]
pub struct WaitingStep {
    /// The step's index in the plan.
    position: usize,
    /// The step's `on` table, which describes the event that it waits for.
    condition: On,
    /// The index of the awaited fact in [`System::facts`], or `None` if the step waits for a file operation.
    fact_index: Option<usize>,
    /// The process that the event must come from, or `None` for any process.
    node: Option<NodeId>,
    /// The process whose event made the step due.
    reporter: Option<NodeId>,
    /// The simulated time at which the step gives up, or `None` before its wait starts.
    deadline_ns: Option<u64>,
    /// The number of matching events since the wait started.
    match_count: u64,
    /// Whether the awaited event occurred, which ends the wait.
    is_due: bool,
    /// Whether the system, rather than the recorder, counts the matching events and decides when the step is due.
    is_matched_externally: bool,
}

/// Creates the wait state for each step of `plan` that has an `on` condition. None of them is waiting yet.
pub fn waiting_steps<S: System>(plan: &Plan<S>, header: &Header, facts: &[FactSpec]) -> Vec<WaitingStep> {
    let node_id = |name: &str| header.nodes.iter().position(|node| node == name).map(|index| index as NodeId);

    let mut waiting = Vec::new();
    for (position, step) in plan.steps.iter().enumerate() {
        let When::On(on) = &step.when else { continue };
        waiting.push(WaitingStep {
            position,
            condition: on.clone(),
            fact_index: facts.iter().position(|fact| fact.name == on.fact),
            node: on.node.as_ref().map(|node| node_id(node.as_str()).unwrap_or(NO_PROCESS)),
            reporter: None,
            deadline_ns: None,
            match_count: 0,
            is_due: false,
            is_matched_externally: false,
        });
    }
    waiting
}

impl WaitingStep {
    /// Starts the wait when the plan's steps begin, unless this step comes after another one.
    pub fn on_plan_start(&mut self, now_ns: u64) {
        if self.condition.after.is_none() {
            self.deadline_ns = Some(now_ns + self.condition.within.0);
        }
    }

    /// Starts the wait if this step comes after the step at index `position`, which just took effect.
    pub fn on_step_done(&mut self, position: usize, now_ns: u64) {
        let step_number = position as u64 + 1;
        if self.condition.after == Some(step_number) && self.deadline_ns.is_none() {
            self.deadline_ns = Some(now_ns + self.condition.within.0);
        }
    }

    /// Returns the step's index in the plan.
    pub fn position(&self) -> usize {
        self.position
    }

    pub fn set_node(&mut self, node: NodeId) {
        self.node = Some(node);
    }

    pub fn reporter(&self) -> Option<NodeId> {
        self.reporter
    }

    /// Stops matching events against this step, because the system does that itself. From then on, only
    /// [`WaitingStep::mark_due`] makes the step due.
    pub fn match_externally(&mut self) {
        self.is_matched_externally = true;
    }

    /// Ends the wait, because the system decided that the step is due.
    pub fn mark_due(&mut self) {
        self.is_due = true;
    }

    /// Returns the simulated time at which the step gives up waiting, or `None` before its wait starts.
    pub fn deadline_ns(&self) -> Option<u64> {
        self.deadline_ns
    }

    /// Returns the name of the kind of event that the step waits for, such as `file-renamed`.
    pub fn fact(&self) -> &str {
        &self.condition.fact
    }

    /// Returns whether the step is waiting right now: its wait started, its event has not occurred, and its deadline
    /// has not passed.
    #[inline]
    pub fn is_waiting(&self, now_ns: u64) -> bool {
        !self.is_due && self.deadline_ns.is_some_and(|deadline_ns| now_ns <= deadline_ns)
    }

    /// Counts an event if it matches the step's `on` condition. If it is the n-th match that the step waits for, ends
    /// the wait and returns the step's index in the plan.
    pub fn on_event<S: System>(&mut self, node: NodeId, body: &Body<S>, now_ns: u64) -> Option<usize> {
        if self.is_matched_externally || !self.is_waiting(now_ns) || self.node.is_some_and(|wanted| wanted != node) {
            return None;
        }

        let is_match = match body {
            Body::Node(fact) => self.fact_index == Some(S::fact_index(fact)) && self.fields_match::<S>(fact),
            Body::Simulator(event) => {
                self.fact_index.is_none() && self.condition.fact == event.name() && self.paths_match(event)
            }
            Body::Client(_) => false,
        };
        if is_match {
            self.match_count += 1;
        }

        self.is_due = self.match_count == self.condition.nth;
        self.reporter = self.is_due.then_some(node);
        self.is_due.then_some(self.position)
    }

    /// Returns whether `fact`, an event that a process reported, has all the field values that the step's `on`
    /// condition requires.
    fn fields_match<S: System>(&self, fact: &S::Fact) -> bool {
        let mut required = self.condition.fields.iter();
        required.all(|(name, wanted)| S::fact_field(fact, name).is_some_and(|found| value_matches(wanted, &found)))
    }

    /// Returns whether a file operation's paths match all the patterns in the step's `on` condition.
    fn paths_match(&self, event: &SimulatorEvent) -> bool {
        self.condition.fields.iter().all(|(name, wanted)| match wanted {
            FactValue::Text(pattern) => event.path(name).is_some_and(|path| path_matches(pattern, path)),
            _ => false,
        })
    }
}

/// Returns whether a field of an event has the value that a step waits for. Text is matched as a pattern with `*`
/// wildcards.
fn value_matches(wanted: &FactValue, found: &Value<'_>) -> bool {
    match (wanted, found) {
        (FactValue::Number(wanted), Value::Number(found)) => wanted == found,
        (FactValue::Text(pattern), Value::Text(found)) => path_matches(pattern, found),
        (FactValue::Flag(wanted), Value::Flag(found)) => wanted == found,
        _ => false,
    }
}
