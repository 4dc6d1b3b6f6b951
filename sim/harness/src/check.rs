//! The checker framework: each checker tests one property on every event.
//!
//! A checker has one file with its name, its property in one sentence, its source, and the topics
//! that it subscribes to. It sees events and the state that all checkers share, never the system.
//! A checker that has reported a violation sees no further event, so one defect gives one violation
//! for each checker.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::{
    event::{Event, Header, NodeId},
    failure::Failure,
    plan::Plan,
    system::{Context as _, System, Topic as _},
    verdict::{self, Class},
};

/// The answer of a checker to an event.
pub type Judged = Result<(), Box<Violation>>;

/// The site of a violation whose `order` has the edges of a cycle.
pub(crate) const CYCLE: &str = "cycle";

/// A checker, which tests one property on the events of a run.
pub trait Check<S: System>: Send {
    /// Learns the names of the processes, before the first event.
    fn begin(&mut self, header: &Header) {
        let _ = header;
    }

    /// Checks an event. After an error the checker sees no further event.
    fn on(&mut self, event: &Event<S>, context: &S::Context) -> Judged;

    /// Checks what can only be checked at the end of the run.
    fn finish(&mut self, context: &S::Context) -> Judged {
        let _ = context;
        Ok(())
    }

    /// Returns how often the run has tested the property of this checker.
    fn reached(&self) -> u64;

    /// Describes the violation that the checker has just returned, at `event` or at the end of the run. The list begins
    /// with `reported`, completed by what the checker knows, and goes on with all else that it found wrong there.
    #[doc(hidden)]
    fn failures(&mut self, reported: Failure, event: Option<&Event<S>>) -> Vec<Failure> {
        let _ = event;
        vec![reported]
    }
}

/// One row of the table of checkers.
pub struct CheckSpec<S: System> {
    /// The name in plans and reports.
    pub name: &'static str,
    /// The group of checkers that it belongs to.
    pub family: &'static str,
    /// The class of its violations.
    pub class: Class,
    /// The property in one sentence.
    pub property: &'static str,
    /// The paper, specification or upstream issue that the property comes from.
    pub source: &'static str,
    /// The topics that it subscribes to.
    pub topics: &'static [S::Topic],
    /// Makes a checker for one run.
    pub make: fn() -> Box<dyn Check<S>>,
}

/// A property that does not hold.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Violation {
    /// The name of the checker.
    pub check: String,
    /// The class.
    pub class: Class,
    /// The rule of the checker that was broken.
    pub rule: String,
    /// The place in the code or the kind of failure, in words that do not change from run to run.
    /// It is part of the fingerprint.
    pub site: String,
    /// The description.
    pub detail: String,
    /// The event that showed the violation; none at the end of the run.
    pub seq: Option<u64>,
    /// The true time of that event.
    pub time_ns: u64,
    /// The process that the event concerns.
    pub node: Option<NodeId>,
    /// Earlier events that the violation contradicts.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub contradicts: Vec<Earlier>,
    /// Earlier operations in a valid order, into which the violating operation does not fit.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub order: Vec<String>,
}

/// An earlier event, and why a violation contradicts it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Earlier {
    /// The sequence number of the event.
    pub seq: u64,
    /// The reason, such as `this write was confirmed`.
    pub why: String,
}

impl Violation {
    /// A violation of a rule. [`Checks`] fills in checker, class and event.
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

    /// Adds a site. The fingerprint ignores numbers, paths and values in it.
    pub fn at(mut self: Box<Self>, site: &str) -> Box<Violation> {
        self.site = verdict::normal(site);
        self
    }

    /// Names an earlier event that the violation contradicts. Reports show it.
    pub fn against(mut self: Box<Self>, seq: u64, why: impl Into<String>) -> Box<Violation> {
        self.contradicts.push(Earlier { seq, why: why.into() });
        self
    }

    /// Adds a valid order of earlier operations, into which the violating operation does not fit. Reports show it.
    pub fn without_place_in(mut self: Box<Self>, order: Vec<String>) -> Box<Violation> {
        self.order = order;
        self
    }

    /// Adds a cycle of transactions: why T1 must come before T2, and so on. Reports draw it.
    pub fn in_cycle(self: Box<Self>, reasons: Vec<String>) -> Box<Violation> {
        self.at(CYCLE).without_place_in(reasons)
    }

    /// Turns the violation into a note that the checker ran out of its budget.
    pub fn inconclusive(mut self: Box<Self>) -> Box<Violation> {
        self.class = Class::Inconclusive;
        self
    }

    /// Rule and site in one line.
    pub fn headline(&self) -> String {
        if self.site.is_empty() { self.rule.clone() } else { format!("{}: {}", self.rule, self.site) }
    }

    /// Checker, rule and site, by which failures are grouped.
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

/// All checkers of a run.
pub struct Checks<S: System> {
    context: S::Context,
    checks: Vec<Running<S>>,
    /// Positions in `checks`, by topic.
    subscribers: Vec<Vec<u16>>,
    violations: Vec<Violation>,
    /// The same violations as data, each with the further failures that its checker found.
    failures: Vec<Failure>,
    /// The names of the processes.
    nodes: Vec<String>,
    finished: bool,
}

struct Running<S: System> {
    spec: &'static CheckSpec<S>,
    check: Box<dyn Check<S>>,
    has_reported: bool,
    events: u64,
}

/// The statistics of one checker in a run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tally {
    /// The name of the checker.
    pub check: String,
    /// The number of events that the checker saw.
    pub events: u64,
    /// How often the run tested the property of the checker.
    pub reached: u64,
}

/// A name that no checker has.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("there is no checker `{name}`; `list checks` shows them all")]
pub struct UnknownCheck {
    /// The name.
    pub name: String,
}

impl<S: System> Checks<S> {
    /// All checkers.
    pub fn all(header: &Header) -> Self {
        Self::of(header, S::checks())
    }

    /// All checkers except those named.
    pub fn without<N: AsRef<str>>(header: &Header, names: &[N]) -> Result<Self, UnknownCheck> {
        for name in names {
            spec::<S>(name.as_ref())?;
        }
        Ok(Self::of(header, S::checks().iter().filter(|spec| names.iter().all(|name| name.as_ref() != spec.name))))
    }

    /// Only the checkers named.
    pub fn only<N: AsRef<str>>(header: &Header, names: &[N]) -> Result<Self, UnknownCheck> {
        for name in names {
            spec::<S>(name.as_ref())?;
        }
        Ok(Self::of(header, S::checks().iter().filter(|spec| names.iter().any(|name| name.as_ref() == spec.name))))
    }

    /// Returns a set without any checker, to measure what checkers cost.
    pub fn none(header: &Header) -> Self {
        Self::of(header, [])
    }

    fn of(header: &Header, specs: impl IntoIterator<Item = &'static CheckSpec<S>>) -> Self {
        let specs: Vec<_> = specs.into_iter().collect();
        let mut subscribers = vec![Vec::new(); S::Topic::COUNT];
        for (position, spec) in (0..).zip(&specs) {
            for topic in spec.topics {
                subscribers[topic.index()].push(position);
            }
        }
        let context = S::Context::new(header, &specs);
        let running = |spec: &'static CheckSpec<S>| {
            let mut check = (spec.make)();
            check.begin(header);
            Running { spec, check, has_reported: false, events: 0 }
        };
        let checks = specs.into_iter().map(running).collect();
        let nodes = header.nodes.clone();
        Self { context, checks, subscribers, violations: Vec::new(), failures: Vec::new(), nodes, finished: false }
    }

    /// Lets the checkers compare the events with the settings of their plan.
    #[must_use]
    pub fn with_plan(mut self, plan: &Plan<S>) -> Self {
        self.context.configure(plan);
        self
    }

    /// Passes an event to the checkers that subscribe to its topic, and returns the first new
    /// violation. [`Checks::violations`] has all of them.
    pub fn on(&mut self, event: &Event<S>) -> Option<&Violation> {
        let before = self.violations.len();
        self.context.on(event);
        for &position in &self.subscribers[S::topic(event).index()] {
            let running = &mut self.checks[usize::from(position)];
            if running.has_reported {
                continue;
            }
            running.events += 1;
            if let Err(violation) = running.check.on(event, &self.context) {
                running.has_reported = true;
                let violation = complete(*violation, running.spec, Some(event));
                let machine = self.nodes.get(usize::from(event.node)).cloned();
                self.failures.extend(running.check.failures(Failure::of_violation(&violation, machine), Some(event)));
                self.violations.push(violation);
            }
        }
        self.violations.get(before)
    }

    /// Lets each checker check the end of the run, once, and returns the first new violation. Checkers that ran out of
    /// their budget come last.
    pub fn finish(&mut self) -> Option<&Violation> {
        let before = self.violations.len();
        if !std::mem::replace(&mut self.finished, true) {
            let failures_before = self.failures.len();
            for running in self.checks.iter_mut().filter(|running| !running.has_reported) {
                if let Err(violation) = running.check.finish(&self.context) {
                    running.has_reported = true;
                    let violation = complete(*violation, running.spec, None);
                    self.failures.extend(running.check.failures(Failure::of_violation(&violation, None), None));
                    self.violations.push(violation);
                }
            }
            self.violations[before..].sort_by_key(|violation| violation.class == Class::Inconclusive);
            self.failures[failures_before..].sort_by_key(|failure| failure.class == Class::Inconclusive);
        }
        self.violations.get(before)
    }

    /// All violations so far, in the order in which they were reported.
    pub fn violations(&self) -> &[Violation] {
        &self.violations
    }

    /// All failures so far. The first one is that of the first violation.
    pub(crate) fn failures(&self) -> &[Failure] {
        &self.failures
    }

    /// Returns the statistics of each checker.
    pub fn tallies(&self) -> Vec<Tally> {
        let tally = |running: &Running<S>| Tally {
            check: running.spec.name.to_owned(),
            events: running.events,
            reached: running.check.reached(),
        };
        self.checks.iter().map(tally).collect()
    }

    /// The state that all checkers share.
    pub fn context(&self) -> &S::Context {
        &self.context
    }
}

fn complete<S: System>(mut violation: Violation, spec: &CheckSpec<S>, event: Option<&Event<S>>) -> Violation {
    violation.check = spec.name.to_owned();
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

/// The row of the checker with this name.
pub fn spec<S: System>(name: &str) -> Result<&'static CheckSpec<S>, UnknownCheck> {
    S::checks().iter().find(|spec| spec.name == name).ok_or_else(|| UnknownCheck { name: name.to_owned() })
}
