//! Adds the failures that a system withheld until the end of a run, such as a panic that a server survived.
//!
//! Such a failure may be the cause of the violation that ended the run. So the earliest failure that is not known
//! becomes the verdict, and the others follow it in the run's list of failures.

use super::{EventRecorder, Inner, Stamp, ViolationRecord};
use crate::{
    check::Violation,
    event::{Body, Event, NodeId, file},
    failure::ReportedFailure,
    system::System,
};

/// The number of withheld failures that a result lists. New ones come first, so the limit hides none behind known ones.
const FAILURES_MAX: usize = 20;

/// An event that is a violation on its own, and that the checkers have not seen.
pub struct WithheldFailure<S: System> {
    check: &'static str,
    event: Event<S>,
}

impl<S: System> WithheldFailure<S> {
    /// Describes an event that happened at `time_ns`, and that the checker named `check` rejects.
    pub fn new(check: &'static str, node: NodeId, incarnation: u32, time_ns: u64, body: Body<S>) -> Self {
        Self { check, event: Event { seq: 0, time_ns, node, incarnation, body } }
    }
}

/// Which withheld failures become the verdict of a run that has no violation.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum WithoutViolation {
    /// Any withheld failure becomes the verdict.
    AnyFails,
    /// Only one that is not known does.
    NewFails,
}

/// An event that a checker rejected, with the details.
type Finding<S> = (Event<S>, Violation, Vec<ReportedFailure>);

/// The findings of a checker after its violation has become the verdict.
pub(super) struct LaterViolations<S: System> {
    /// The checker that still receives events.
    check: Option<&'static str>,
    found: Vec<Finding<S>>,
}

impl<S: System> Default for LaterViolations<S> {
    fn default() -> Self {
        Self { check: None, found: Vec::new() }
    }
}

impl<S: System> LaterViolations<S> {
    pub(super) fn is_looking(&self) -> bool {
        self.check.is_some()
    }
}

impl<S: System> EventRecorder<S> {
    /// If the run's violation comes from the checker `check`, lets the run continue, and returns true. Only that
    /// checker sees the later events, and its violations are withheld.
    pub fn look_past_violation(&self, check: &'static str) -> bool {
        let mut inner = self.inner.lock();
        let is_from_check = inner.violation.as_ref().is_some_and(|record| record.violation.check == check);
        inner.later.check = is_from_check.then_some(check);
        is_from_check
    }

    /// Ends the effect of [`EventRecorder::look_past_violation`].
    pub fn stop_looking(&self) {
        self.inner.lock().later.check = None;
    }

    /// Returns whether a checker has found more since [`EventRecorder::look_past_violation`].
    pub fn has_later_violations(&self) -> bool {
        !self.inner.lock().later.found.is_empty()
    }

    /// Returns the violation that is the run's verdict so far.
    pub fn violation(&self) -> Option<Violation> {
        Some(self.inner.lock().violation.as_ref()?.violation.clone())
    }

    /// Adds withheld failures to a run that has ended at `end`. `is_new` says whether no `known` entry matches a
    /// fingerprint. Returns the time of the withheld failure that became the verdict, if one did.
    pub fn add_withheld(
        &self,
        withheld: Vec<WithheldFailure<S>>,
        end: Stamp,
        without_violation: WithoutViolation,
        is_new: &dyn Fn(&str) -> bool,
    ) -> Option<u64> {
        let mut inner = self.inner.lock();
        let mut found = std::mem::take(&mut inner.later.found);
        for WithheldFailure { check, event } in withheld {
            let event = Event { seq: inner.seq + 1, ..event };
            if let Some((violation, failures)) = inner.checks.check_alone(check, &event) {
                found.push((event, violation, failures));
            }
        }
        found.sort_by_cached_key(|(event, violation, _)| (!is_new(&violation.fingerprint()), event.time_ns));
        found.truncate(FAILURES_MAX);

        let mut lead_ns = None;
        for (event, violation, failures) in found {
            let fingerprint = violation.fingerprint();
            if inner.checks.failures().iter().any(|failure| failure.fingerprint == fingerprint) {
                continue;
            }
            let leads = match &inner.violation {
                None if is_new(&fingerprint) || without_violation == WithoutViolation::AnyFails => true,
                None => continue,
                Some(current) => {
                    let is_current_new =
                        current.violation.class.is_violation() && is_new(&current.violation.fingerprint());
                    is_new(&fingerprint) && (event.time_ns < current.time_ns || !is_current_new)
                }
            };
            inner.checks.add_failures(failures, leads);
            if leads {
                lead_ns = Some(event.time_ns);
                inner.violation = Some(ViolationRecord { violation, step: end.step, time_ns: event.time_ns });
                inner.show(event, end.step);
            }
        }
        lead_ns
    }
}

impl<S: System> Inner<S> {
    /// Shows an event after the violation to the checker that looks past it, if there is one.
    pub(super) fn check_later_event(&mut self, node: NodeId, incarnation: u32, time_ns: u64, body: Body<S>) {
        let Some(check) = self.later.check else { return };
        let event = Event { seq: self.seq + 1, time_ns, node, incarnation, body };
        if let Some((mut violation, failures)) = self.checks.check_again(check, &event) {
            // Reports can only show the events up to the first violation.
            violation.contradicts.retain(|earlier| earlier.seq <= self.seq);
            self.later.found.push((event, violation, failures));
        }
    }

    /// Passes an event to the consumers that reports are made from.
    fn show(&mut self, event: Event<S>, step: u64) {
        let is_awaited = false;
        self.seq = event.seq;
        if let Some(event_file) = &mut self.event_file {
            file::write_event(&event, event_file).expect("writing to memory does not fail");
        }
        if let Some(recording) = &mut self.recording {
            recording.event(step, event.clone());
        }
        if let Some(full_timeline) = &mut self.full_timeline {
            full_timeline.on_event(&event, &self.state, is_awaited);
        }
        self.counters.on_event(&event);
        self.timeline.on_event(&event, is_awaited);
        self.recent_events.push(step, event);
    }
}
