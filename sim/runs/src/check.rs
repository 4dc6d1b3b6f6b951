//! The checker framework. Each checker tests one property against the events of a run.
//!
//! A checker lives in its own file, along with its [`CheckSpec`]: its name, its property, the source of that property,
//! and the topics (groups of events) that it subscribes to. It sees only events and the state that all checkers share,
//! never the system itself. After its first violation, a checker receives no more events, so one bug causes at most one
//! violation per checker.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::{
    event::{Event, Header, NodeId},
    failure::ReportedFailure,
    plan::Plan,
    system::{Context as _, System, Topic as _},
    verdict::{self, Class},
};

/// The result of checking an event or the end of a run: `Ok` if the property still holds, or else the violation.
pub type Judged = Result<(), Box<Violation>>;

/// The [`Violation::site`] that marks a dependency cycle between transactions. The `order` field of such a violation
/// lists the edges of the cycle.
pub(crate) const CYCLE_SITE: &str = "cycle";

/// A checker, which tests one property against the events of a run.
pub trait Check<S: System>: Send {
    /// Called once before the first event. The header contains the names of the processes.
    fn begin(&mut self, header: &Header) {
        let _ = header;
    }

    /// Checks one event. After it returns a violation, the checker receives no more events.
    fn on(&mut self, event: &Event<S>, context: &S::Context) -> Judged;

    /// Performs the checks that are only possible at the end of the run.
    fn finish(&mut self, context: &S::Context) -> Judged {
        let _ = context;
        Ok(())
    }

    /// Returns how many times the run gave this checker something to test. Zero means that the run says nothing about
    /// the property.
    fn reached(&self) -> u64;

    /// Returns structured details for the violation that the checker just returned. `event` is the event that revealed
    /// the violation, or `None` at the end of the run.
    ///
    /// The first element must be `reported`, extended with whatever the checker knows, such as the key that is wrong.
    /// Any further elements are other problems that the checker found at the same point.
    fn failures(&mut self, reported: ReportedFailure, event: Option<&Event<S>>) -> Vec<ReportedFailure> {
        let _ = event;
        vec![reported]
    }
}

/// Describes a checker, and creates an instance of it for each run. [`System::checks`] lists these.
pub struct CheckSpec<S: System> {
    /// The checker's name in plans and reports.
    pub name: &'static str,
    /// The group of related checkers, which `list checks` shows.
    pub family: &'static str,
    /// The verdict class of the checker's violations.
    pub class: Class,
    /// The property that the checker tests, in one sentence.
    pub property: &'static str,
    /// The paper, specification or upstream issue that the property comes from.
    pub source: &'static str,
    /// The groups of events that the checker receives.
    pub topics: &'static [S::Topic],
    /// Creates the checker for one run.
    pub make: fn() -> Box<dyn Check<S>>,
}

/// A checker's report that its property does not hold.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Violation {
    /// The name of the checker.
    pub check: String,
    /// The verdict class, such as safety or liveness.
    pub class: Class,
    /// The name of the broken rule. A checker can have several rules.
    pub rule: String,
    /// The code location or the kind of failure, in words that are the same in every run. It is part of the
    /// fingerprint, and may be empty.
    pub site: String,
    /// The human-readable description.
    pub detail: String,
    /// The sequence number of the event that revealed the violation, or `None` if it was found at the end of the run.
    pub seq: Option<u64>,
    /// The simulator's time at that event, which ignores the clock skew of processes.
    pub time_ns: u64,
    /// The process that the event concerns.
    pub node: Option<NodeId>,
    /// Earlier events that the violation contradicts.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub contradicts: Vec<Earlier>,
    /// A valid order of earlier operations, into which the violating operation does not fit. For a cycle of
    /// transactions, this holds the reason for each edge instead.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub order: Vec<String>,
}

/// An earlier event that a violation contradicts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Earlier {
    /// The sequence number of the event.
    pub seq: u64,
    /// The role of the event in the contradiction, such as `this write was acknowledged`.
    pub why: String,
}

impl Violation {
    /// Creates a violation of `rule`. [`Checks`] later fills in the checker, the class and the event.
    pub fn new(rule: &'static str, detail: impl Into<String>) -> Box<Violation> {
        Box::new(Violation {
            check: String::new(),
            class: Class::Safety,
            rule: rule.to_owned(),
            site: String::new(),
            detail: detail.into(),
            seq: None,
            time_ns: 0,
            node: None,
            contradicts: Vec::new(),
            order: Vec::new(),
        })
    }

    /// Sets the site: a code location or a kind of failure, which becomes part of the fingerprint. Numbers, ids and
    /// other values that vary between runs are masked.
    pub fn at(mut self: Box<Self>, site: &str) -> Box<Violation> {
        self.site = verdict::normal(site);
        self
    }

    /// Adds the earlier event with sequence number `seq` to those that the violation contradicts. Reports show that
    /// event with the explanation `why`.
    pub fn against(mut self: Box<Self>, seq: u64, why: impl Into<String>) -> Box<Violation> {
        self.contradicts.push(Earlier { seq, why: why.into() });
        self
    }

    /// Adds a valid order of earlier operations, into which the violating operation does not fit. Reports show it.
    pub fn without_place_in(mut self: Box<Self>, order: Vec<String>) -> Box<Violation> {
        self.order = order;
        self
    }

    /// Marks the violation as a cycle of transactions, which reports draw. `reasons` says why T1 must come before T2,
    /// why T2 must come before T3, and so on.
    pub fn in_cycle(self: Box<Self>, reasons: Vec<String>) -> Box<Violation> {
        self.at(CYCLE_SITE).without_place_in(reasons)
    }

    /// Turns the violation into a report that the checker ran out of budget before it could decide.
    pub fn inconclusive(mut self: Box<Self>) -> Box<Violation> {
        self.class = Class::Inconclusive;
        self
    }

    /// Returns `RULE: SITE`, or just the rule if there is no site.
    pub fn headline(&self) -> String {
        if self.site.is_empty() { self.rule.clone() } else { format!("{}: {}", self.rule, self.site) }
    }

    /// Returns the identifier by which failures are grouped: `CHECKER/RULE`, followed by `/SITE` if there is a site.
    pub fn fingerprint(&self) -> String {
        let mut text = format!("{}/{}", self.check, self.rule);
        if !self.site.is_empty() {
            text.push('/');
            text.push_str(&self.site);
        }
        text
    }
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}: {}", self.check, self.rule, self.detail)
    }
}

/// Runs the checkers of one run: passes each event to the checkers that subscribe to it, and collects their violations.
pub struct Checks<S: System> {
    /// The state that all checkers share. It sees each event before they do.
    context: S::Context,
    checks: Vec<RunningCheck<S>>,
    /// For each topic (group of events), the indices in `checks` of the checkers that subscribe to it.
    subscribers: Vec<Vec<u16>>,
    violations: Vec<Violation>,
    /// The structured form of `violations`. One violation can contribute several entries; see [`Check::failures`].
    failures: Vec<ReportedFailure>,
    /// The name of each process, indexed by its `NodeId`.
    nodes: Vec<String>,
    /// Whether `finish` has already run.
    finished: bool,
}

/// The instance of a checker in one run, with its bookkeeping.
struct RunningCheck<S: System> {
    spec: &'static CheckSpec<S>,
    check: Box<dyn Check<S>>,
    /// Whether the checker reported a violation, after which it receives no more events.
    has_reported: bool,
    /// The number of events that the checker received.
    events: u64,
}

/// The statistics of one checker in a run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tally {
    /// The name of the checker.
    pub check: String,
    /// The number of events that the checker saw.
    pub events: u64,
    /// How many times the run gave the checker something to test.
    pub reached: u64,
}

/// The error for a checker name that the system does not have.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("there is no checker `{name}`; `list checks` shows them all")]
pub struct UnknownCheck {
    /// The unknown name.
    pub name: String,
}

impl<S: System> Checks<S> {
    /// Creates all of the system's checkers.
    pub fn all(header: &Header) -> Self {
        Self::from_specs(header, S::checks())
    }

    /// Creates all checkers except the named ones. Fails if a name is unknown.
    pub fn without<N: AsRef<str>>(header: &Header, names: &[N]) -> Result<Self, UnknownCheck> {
        for name in names {
            spec::<S>(name.as_ref())?;
        }
        let specs = S::checks().iter().filter(|spec| names.iter().all(|name| name.as_ref() != spec.name));
        Ok(Self::from_specs(header, specs))
    }

    /// Creates only the named checkers. Fails if a name is unknown.
    pub fn only<N: AsRef<str>>(header: &Header, names: &[N]) -> Result<Self, UnknownCheck> {
        for name in names {
            spec::<S>(name.as_ref())?;
        }
        let specs = S::checks().iter().filter(|spec| names.iter().any(|name| name.as_ref() == spec.name));
        Ok(Self::from_specs(header, specs))
    }

    /// Creates an empty set, for measuring how much time the checkers cost.
    pub fn none(header: &Header) -> Self {
        Self::from_specs(header, [])
    }

    /// Creates and starts the checkers in `specs`, and subscribes each one to the groups of events that it asks for.
    fn from_specs(header: &Header, specs: impl IntoIterator<Item = &'static CheckSpec<S>>) -> Self {
        let specs: Vec<_> = specs.into_iter().collect();
        let mut subscribers = vec![Vec::new(); S::Topic::COUNT];
        for (position, spec) in (0..).zip(&specs) {
            for topic in spec.topics {
                subscribers[topic.index()].push(position);
            }
        }

        let context = S::Context::new(header, &specs);
        let start = |spec: &'static CheckSpec<S>| {
            let mut check = (spec.make)();
            check.begin(header);
            RunningCheck { spec, check, has_reported: false, events: 0 }
        };
        let checks = specs.into_iter().map(start).collect();
        let nodes = header.nodes.clone();
        Self { context, checks, subscribers, violations: Vec::new(), failures: Vec::new(), nodes, finished: false }
    }

    /// Gives the checkers access to the plan, so that they can compare events with its settings.
    #[must_use]
    pub fn with_plan(mut self, plan: &Plan<S>) -> Self {
        self.context.configure(plan);
        self
    }

    /// Passes an event to the checkers that subscribe to its topic, and returns the first new violation.
    /// [`Checks::violations`] returns all of them.
    pub fn on(&mut self, event: &Event<S>) -> Option<&Violation> {
        let violations_before = self.violations.len();
        self.context.on(event);
        for &position in &self.subscribers[S::topic(event).index()] {
            let running = &mut self.checks[usize::from(position)];
            if running.has_reported {
                continue;
            }
            running.events += 1;
            if let Err(violation) = running.check.on(event, &self.context) {
                running.has_reported = true;
                let violation = fill_in_origin(*violation, running.spec, Some(event));
                let machine = self.nodes.get(usize::from(event.node)).cloned();
                let reported = ReportedFailure::from_violation(&violation, machine);
                let is_repeat = self.violations.len() > violations_before;
                let failures = running.check.failures(reported, Some(event));
                self.failures.extend(failures.into_iter().map(|failure| ReportedFailure { is_repeat, ..failure }));
                self.violations.push(violation);
            }
        }
        self.violations.get(violations_before)
    }

    /// Runs the end-of-run checks, and returns the first new violation. Real violations take precedence over checkers
    /// that ran out of budget. Later calls do nothing.
    pub fn finish(&mut self) -> Option<&Violation> {
        if self.finished {
            return None;
        }
        self.finished = true;

        let violations_before = self.violations.len();
        let failures_before = self.failures.len();
        for running in self.checks.iter_mut().filter(|running| !running.has_reported) {
            if let Err(violation) = running.check.finish(&self.context) {
                running.has_reported = true;
                let violation = fill_in_origin(*violation, running.spec, None);
                let reported = ReportedFailure::from_violation(&violation, None);
                self.failures.extend(running.check.failures(reported, None));
                self.violations.push(violation);
            }
        }

        // Move the inconclusive results to the end. The sort is stable, so both lists stay in the same order.
        self.violations[violations_before..].sort_by_key(|violation| violation.class == Class::Inconclusive);
        self.failures[failures_before..].sort_by_key(|failure| failure.class == Class::Inconclusive);
        self.violations.get(violations_before)
    }

    /// Returns all violations so far, in the order in which they were reported.
    pub fn violations(&self) -> &[Violation] {
        &self.violations
    }

    /// Returns the structured details of all violations so far. The first element belongs to the first violation.
    pub(crate) fn failures(&self) -> &[ReportedFailure] {
        &self.failures
    }

    /// Shows one event to a new instance of the checker `name`, unless that checker is disabled.
    pub(crate) fn check_alone(&self, name: &str, event: &Event<S>) -> Option<(Violation, Vec<ReportedFailure>)> {
        let spec = self.checks.iter().find(|running| running.spec.name == name)?.spec;
        examine(&mut *(spec.make)(), spec, event, &self.context, &self.nodes)
    }

    /// Shows one event to the checker `name`, even if it has reported a violation.
    pub(crate) fn check_again(&mut self, name: &str, event: &Event<S>) -> Option<(Violation, Vec<ReportedFailure>)> {
        let running = self.checks.iter_mut().find(|running| running.spec.name == name)?;
        let topic = S::topic(event).index();
        if running.spec.topics.iter().all(|subscribed| subscribed.index() != topic) {
            return None;
        }
        examine(&mut *running.check, running.spec, event, &self.context, &self.nodes)
    }

    /// Puts failures before or after those that the checkers have reported.
    pub(crate) fn add_failures(&mut self, failures: Vec<ReportedFailure>, are_first: bool) {
        let index = if are_first { 0 } else { self.failures.len() };
        self.failures.splice(index..index, failures);
    }

    /// Returns the statistics of each checker.
    pub fn tallies(&self) -> Vec<Tally> {
        let tally = |running: &RunningCheck<S>| Tally {
            check: running.spec.name.to_owned(),
            events: running.events,
            reached: running.check.reached(),
        };
        self.checks.iter().map(tally).collect()
    }

    pub(crate) fn reached(&self) -> u64 {
        self.checks.iter().map(|running| running.check.reached()).fold(0, u64::wrapping_add)
    }

    /// Returns the state that all checkers share.
    pub fn context(&self) -> &S::Context {
        &self.context
    }
}

/// Shows one event to a checker, and returns its violation with the structured details.
fn examine<S: System>(
    check: &mut dyn Check<S>,
    spec: &CheckSpec<S>,
    event: &Event<S>,
    context: &S::Context,
    nodes: &[String],
) -> Option<(Violation, Vec<ReportedFailure>)> {
    let violation = fill_in_origin(*check.on(event, context).err()?, spec, Some(event));
    let machine = nodes.get(usize::from(event.node)).cloned();
    let failures = check.failures(ReportedFailure::from_violation(&violation, machine), Some(event));
    Some((violation, failures))
}

/// Fills in the fields of a violation that a checker does not set itself: the checker's name and class, and the
/// sequence number, time and process of the event.
fn fill_in_origin<S: System>(mut violation: Violation, spec: &CheckSpec<S>, event: Option<&Event<S>>) -> Violation {
    violation.check = spec.name.to_owned();
    // `Safety` is the placeholder from `Violation::new`. A class that the checker chose, such as `Inconclusive`, stays.
    if violation.class == Class::Safety {
        violation.class = spec.class;
    }
    if let Some(event) = event {
        violation.seq = Some(event.seq);
        violation.time_ns = event.time_ns;
        violation.node = Some(event.node);
    }
    violation
}

/// Looks up the description of a checker by name.
fn spec<S: System>(name: &str) -> Result<&'static CheckSpec<S>, UnknownCheck> {
    S::checks().iter().find(|spec| spec.name == name).ok_or_else(|| UnknownCheck { name: name.to_owned() })
}
