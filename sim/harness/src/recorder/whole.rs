//! The timeline of a whole run, for `replay --timeline` and for the text file of a failure of installed programs.
//!
//! It begins with the things that exist when the steps begin, such as the replicas of regions, so that a reader can
//! tell what their numbers stand for. Its times are those of the plan.

use std::{collections::BTreeMap, sync::Arc};

use super::ViolationRecord;
use crate::{
    event::{Body, Event, Header, SimulatorEvent, readable},
    plan::{Action as _, FactSpec, Plan, When},
    run::RunOptions,
    system::System,
    trigger,
};

/// The value of [`RunOptions::log`] that asks for the timeline. The released options cannot get another field, and no
/// process logs under this name.
pub(crate) const MAIN_FACTS: &str = "timeline=info";
/// The value of [`RunOptions::log`] that also asks for all facts that are rare in the run.
pub(crate) const RARE_FACTS: &str = "timeline=debug";

/// A kind of fact is rare if the run has it at most this often.
const RARE_MAX: u64 = 40;

pub(super) struct WholeTimeline {
    /// Whether the user has asked for it. Otherwise only a failure needs it.
    pub(super) is_asked: bool,
    nodes: Vec<String>,
    facts: Arc<[FactSpec]>,
    /// Whether each kind of fact is one of the system's timeline, or one that the plan names.
    is_main: Vec<bool>,
    /// How often each kind of fact has come since the steps began. Empty if rare facts are not wanted.
    counts: Vec<u64>,
    /// The fields of each thing, by its name and its process, until the steps begin.
    things: BTreeMap<(String, String), BTreeMap<&'static str, String>>,
    began_ns: Option<u64>,
    /// The lines, each with its kind of fact if it stays only as a rare one.
    lines: Vec<(Option<usize>, String)>,
    /// The place in `lines` of each step, by its position.
    steps: BTreeMap<usize, usize>,
}

impl WholeTimeline {
    /// Returns an empty timeline if the options ask for one.
    pub(super) fn new<S: System>(
        plan: &Plan<S>,
        header: &Header,
        options: &RunOptions,
        facts: Arc<[FactSpec]>,
    ) -> Option<Self> {
        let asked = options.log.as_deref().filter(|log| [MAIN_FACTS, RARE_FACTS].contains(log));
        let log = asked.or((options.report && S::NEEDS_SYSTEM_FILE).then_some(MAIN_FACTS))?;
        let parts = plan.trigger.iter().flat_map(|name| trigger::parts(name));
        let mut named: Vec<String> = parts.map(|part| trigger::name_and_node(&part).0.to_owned()).collect();
        named.extend(plan.steps.iter().filter_map(|step| match &step.when {
            When::On(on) if on.nth == 1 && on.fields.is_empty() && on.node.is_none() => Some(on.fact.clone()),
            _ => None,
        }));
        let is_main =
            |fact: &FactSpec| S::timeline_facts().contains(&fact.name) || named.iter().any(|it| it == fact.name);
        Some(Self {
            is_asked: asked.is_some(),
            nodes: header.nodes.clone(),
            is_main: facts.iter().map(is_main).collect(),
            counts: if log == RARE_FACTS { vec![0; facts.len()] } else { Vec::new() },
            facts,
            things: BTreeMap::new(),
            began_ns: None,
            lines: Vec::new(),
            steps: BTreeMap::new(),
        })
    }

    /// Adds a line for each thing that exists when the steps begin.
    pub(super) fn begin(&mut self, now_ns: u64) {
        self.began_ns = Some(now_ns);
        for ((name, node), fields) in std::mem::take(&mut self.things) {
            let fields = fields.iter().filter(|(_, value)| !value.is_empty());
            let fields: Vec<String> = fields.map(|(field, value)| format!("{field} {value}")).collect();
            if !fields.is_empty() {
                self.push(now_ns, None, &format!("{node}: has {name}: {}", fields.join("; ")));
            }
        }
    }

    pub(super) fn step<S: System>(&mut self, now_ns: u64, position: usize, action: &S::Action) {
        let mut text = format!("step {}: {}", position + 1, action.kind());
        action.write(&mut text);
        self.steps.extend(self.began_ns.map(|_| (position, self.lines.len())));
        self.push(now_ns, None, &text);
    }

    /// Removes the line of a step that has only waited or counted, or that did nothing.
    pub(super) fn forget_step(&mut self, position: usize) {
        if let Some(line) = self.steps.remove(&position) {
            self.lines[line].1.clear();
        }
    }

    /// Adds what becomes of a step that has begun earlier.
    pub(super) fn note(&mut self, now_ns: u64, position: usize, words: &str) {
        self.push(now_ns, None, &format!("step {} {words}", position + 1));
    }

    #[inline(never)]
    pub(super) fn event<S: System>(&mut self, event: &Event<S>, state: &S::State, is_awaited: bool) {
        let node = self.nodes.get(usize::from(event.node)).map_or("simulator", String::as_str);
        let rare = match &event.body {
            Body::Node(_) if self.began_ns.is_none() => {
                for subject in S::subjects(event, state) {
                    self.things.entry((subject.name, node.to_owned())).or_default().extend(subject.fields);
                }
                return;
            }
            Body::Node(fact) if is_awaited || self.is_main[S::fact_index(fact)] => None,
            Body::Node(fact) => {
                let Some(count) = self.counts.get_mut(S::fact_index(fact)) else { return };
                *count += 1;
                if *count > RARE_MAX {
                    return;
                }
                Some(S::fact_index(fact))
            }
            Body::Simulator(SimulatorEvent::ProcessStarted { .. } | SimulatorEvent::ProcessExited { .. })
                if !node.starts_with("client-") =>
            {
                None
            }
            Body::Simulator(SimulatorEvent::Healed {}) => None,
            Body::Simulator(_) if is_awaited => None,
            Body::Simulator(_) | Body::Client(_) => return,
        };
        let words = readable::sentence(&event.body, &self.facts, state, true);
        self.push(event.time_ns, rare, &super::timeline::with_process(node, &event.body, &words));
    }

    fn push(&mut self, now_ns: u64, rare: Option<usize>, text: &str) {
        if let Some(began_ns) = self.began_ns {
            self.lines.push((rare, super::timeline::timed(now_ns.saturating_sub(began_ns), text)));
        }
    }

    /// The timeline as text. After a violation, it ends with that.
    pub(super) fn lines(mut self, violation: Option<&ViolationRecord>) -> Vec<String> {
        if let Some(record) = violation {
            self.push(record.time_ns, None, &super::timeline::reports(record));
        }
        let shown = self.lines.into_iter().filter(|(rare, _)| rare.is_none_or(|kind| self.counts[kind] <= RARE_MAX));
        shown.map(|(_, line)| line).filter(|line| !line.is_empty()).collect()
    }
}
