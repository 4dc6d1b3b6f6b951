//! Generates the fault of a long round, and picks the event that it waits for.
//!
//! A fault follows an `await` step instead of waiting for the event itself, so it is injected even if the event never
//! occurs. Events are picked by kind, so one that is frequent in the recording run gets no more faults than a rare one.

use harness::plan::{Nanos, Node, On, When};
use machine::kernel::failable::Failable;

use super::{LongRounds, Pace, Round};
use crate::{
    facts::{FILE_WRITTEN, MESSAGE_RECEIVED, MESSAGE_SENT},
    search::{
        NANOS_PER_MILLI,
        builder::CRASHES,
        log_uniform,
        points::FaultPoint,
        round_options::{Activity, FaultScope, FaultTiming, Onset},
        situation::Situation,
    },
    spec::{
        calls::{CALL_FIELD, CALLS_FACT},
        faults::LINK_FAULTS,
        function_steps::{ENTERS, FUNCTION},
        operator::SAME,
        settings::SearchPart,
        steps::{Action, StepKind, Target},
    },
};

/// A `hold` step suspends only the thread that caused an event, so it cannot target all machines. A long round whose
/// fault should affect all machines adds this many independent holds instead.
const HOLDS_FOR_ALL_MACHINES: usize = 5;

/// The fault of a long round waits for a random occurrence of its event, such as the third file sync. This is the
/// latest one that it can pick, unless the event is a network message.
const NTH_EVENT_MAX: u64 = 8;

/// The fault of a long round can wait for the nth network message, and this is the largest n. It is higher than for
/// other events, because programs send more messages than they perform file operations.
const NTH_MESSAGE_MAX: u64 = 16;

/// The kinds of system calls that the fault of a long round can wait for if no recording run observed a specific call.
const FALLBACK_CALLS: [Failable; 3] = [Failable::Write, Failable::Sync, Failable::Open];

/// The shortest time for which the fault of a long round suspends a thread.
const HOLD_TIME_MIN: Nanos = Nanos::millis(10);

/// A kind of event that a fault can wait for, before the plan picks one of its occurrences.
struct AwaitableEvent {
    /// The event, as a step's `on` clause.
    on: On,
    /// The latest occurrence of the event that the fault may wait for.
    nth_max: u64,
}

impl LongRounds<'_, '_> {
    /// Adds the round's fault, which waits for an event or a random time after the step numbered `start`. Returns the
    /// number of the fault's first step, or `start` if the round has no fault.
    pub(super) fn add_fault(&mut self, round: &Round, start: u64) -> u64 {
        let Some(kind) = round.options.fault else { return start };
        let timing = self.feasible_timing(kind, round.options.fault_timing);
        let activity = round.options.activity;

        if self.chain.builder.queries_invariants_before(kind) {
            for node in self.chain.builder.faultable_nodes() {
                self.chain.branch_after(start, Action::Ask { node: Target::new(node) });
            }
        }

        let wait_step = self.add_wait_step(timing, activity, start);
        let lasting = self.pick_fault_duration(kind);
        let actions = self.fault_actions(round, kind, timing, lasting);
        let steps: Vec<u64> = actions.into_iter().map(|action| self.chain.branch_after(wait_step, action)).collect();
        self.keep_round_open(steps[0], lasting);

        if kind == StepKind::Hold && round.options.fault_scope == FaultScope::All {
            for _ in 1..HOLDS_FOR_ALL_MACHINES {
                let wait_step = self.add_wait_step(timing, activity, start);
                let lasting = self.pick_fault_duration(StepKind::Hold);
                self.chain.branch_after(wait_step, Action::Hold { lasting });
            }
        }
        steps[0]
    }

    /// Returns the kind of event that a fault of this `kind` will wait for, which is `wanted` if possible.
    ///
    /// A `hold` step needs some event, to know which thread to suspend, and a `failed-call` step needs a system call.
    /// If the system file allows no failed calls, a file write replaces the system call.
    fn feasible_timing(&self, kind: StepKind, wanted: FaultTiming) -> FaultTiming {
        match (kind, wanted) {
            (StepKind::Hold, FaultTiming::Time) => FaultTiming::FileOperation,
            (StepKind::FailedCall, _) => FaultTiming::FailableCall,
            (_, FaultTiming::FailableCall) if !self.chain.builder.allows(StepKind::FailedCall) => FaultTiming::Write,
            _ => wanted,
        }
    }

    /// Picks how long the fault of a long round lasts, or how long a crashed machine stays down.
    fn pick_fault_duration(&mut self, kind: StepKind) -> Nanos {
        if kind == StepKind::Hold {
            // The longest of these times outlast most background jobs.
            self.time_between(HOLD_TIME_MIN, self.units(2))
        } else if CRASHES.contains(&kind) && self.chain.builder.stream.ratio(2, 3) {
            self.chain.builder.short_outage()
        } else {
            self.time_between(self.unit_divided_by(12), self.units(2))
        }
    }

    /// Returns the actions that inject the round's fault. There is one, unless the fault affects all machines or all of
    /// the main machine's links.
    fn fault_actions(&mut self, round: &Round, kind: StepKind, timing: FaultTiming, lasting: Nanos) -> Vec<Action> {
        let scope = round.options.fault_scope;
        let builder = &mut *self.chain.builder;
        let target = match (scope, timing) {
            (FaultScope::Any, _) => builder.pick_target(),
            (_, FaultTiming::Time) => Target::new(&round.main_node),
            _ => Target::new(SAME),
        };

        match (kind, scope) {
            (StepKind::Upgrade, _) => vec![self.chain.release_change_action(&round.main_node)],
            (StepKind::Hold, _) => vec![Action::Hold { lasting }],
            (StepKind::FailedCall, _) => vec![Action::FailedCall {}],
            (_, FaultScope::Same | FaultScope::All) if LINK_FAULTS.contains(&kind) => {
                let mut actions = builder.faults_on_all_links(kind, &round.main_node, lasting);
                if scope == FaultScope::Same {
                    actions.truncate(1);
                }
                actions
            }
            (_, FaultScope::All) => {
                let nodes = [target].into_iter().chain(builder.faultable_nodes().into_iter().map(Target::new));
                nodes.map(|node| builder.fault_action(kind, node, lasting)).collect()
            }
            _ => vec![builder.fault_action(kind, target, lasting)],
        }
    }

    /// Adds steps that suspend a thread on the round's main machine, so that the round's activity can start in the
    /// middle of that thread's work. They wait for a file operation or a function after the step numbered `start`.
    ///
    /// Returns the number of the `hold` step. If the system file does not allow `hold`, the plan only waits for the
    /// event, and this returns the number of the waiting step.
    pub(super) fn hold_thread_for_onset(&mut self, round: &Round, start: u64) -> u64 {
        let onset = round.options.onset;
        let situation = if onset != Onset::HeldInReturn {
            self.pick_recorded_situation(Activity::Work)
        } else if round.options.condition.is_lasting_fault() {
            self.pick_recorded_situation(Activity::Return)
        } else if self.pace == Pace::Unaimed {
            None
        } else {
            Some(Situation::Start)
        };

        let is_at_function = onset == Onset::HeldInFunction;
        let timing = if is_at_function { FaultTiming::Function } else { FaultTiming::FileOperation };
        let on = self.pick_event(timing, situation, Some(&round.main_node)).expect("only a time has no event");
        let wait_step = self.chain.branch(When::On(on.by(&Node::new(&round.main_node)).after(start)), Action::Await {});
        if onset == Onset::HeldInReturn {
            self.add_return(round, start);
        }
        if !self.chain.builder.allows(StepKind::Hold) {
            return wait_step;
        }

        let lasting = if is_at_function {
            self.time_between(self.unit, self.units(3))
        } else {
            self.time_between(self.unit_divided_by(8), self.unit)
        };
        let hold = self.chain.branch_after(wait_step, Action::Hold { lasting });
        self.keep_round_open(hold, lasting);
        hold
    }

    /// Adds steps that crash a machine while the system recovers from the fault in the step numbered `fault_step`. If
    /// that fault suspends a thread, they crash the thread's machine after a random delay.
    pub(super) fn add_second_crash(&mut self, round: &Round, fault_step: u64) {
        const TIMINGS: [FaultTiming; 4] =
            [FaultTiming::Time, FaultTiming::FileOperation, FaultTiming::Write, FaultTiming::MessageSent];

        let follows_hold = round.options.fault == Some(StepKind::Hold);
        let follows_crash = round.options.fault.is_some_and(|kind| CRASHES.contains(&kind));
        let timing = if follows_hold { FaultTiming::Time } else { self.chain.builder.pick(&TIMINGS) };
        let activity = if follows_crash { Activity::Return } else { Activity::Work };
        let wait_step = self.add_wait_step(timing, activity, fault_step);

        // The target `same` needs an event or a suspended thread to refer to.
        let node = if timing != FaultTiming::Time || follows_hold { SAME } else { round.main_node.as_str() };
        let action = self.short_crash_action(Target::new(node));
        self.chain.branch_after(wait_step, action);
    }

    /// Returns a kill, a power loss or a clean stop that keeps `node` down only briefly. It uses one of the plan's
    /// preferred kinds of faults if possible.
    pub(super) fn short_crash_action(&mut self, node: Target) -> Action {
        let builder = &mut *self.chain.builder;
        let preferred: Vec<StepKind> =
            CRASHES.into_iter().filter(|kind| builder.preferred_faults.contains(kind)).collect();
        let kinds = if preferred.is_empty() { builder.allowed_among(&CRASHES) } else { preferred };
        let kind = builder.pick(&kinds);
        let down = builder.short_outage();
        builder.fault_action(kind, node, down)
    }

    /// Adds a step that decides when a fault is injected, and returns its number for the fault to follow. After the
    /// step numbered `start`, the new step waits for a random delay, or for an event of the kind `timing` that is
    /// typical of `activity`.
    fn add_wait_step(&mut self, timing: FaultTiming, activity: Activity, start: u64) -> u64 {
        let situation = self.pick_recorded_situation(activity);
        match self.pick_event(timing, situation, None) {
            Some(on) => self.chain.branch(When::On(on.after(start)), Action::Await {}),
            None => {
                let wait = self.time_between(self.unit_divided_by(2500), self.unit);
                self.chain.branch(When::After { step: start, wait }, Action::Mark {})
            }
        }
    }

    /// Picks an event of the kind `timing` for a step to wait for, and which occurrence of it. Returns `None` for
    /// [`FaultTiming::Time`].
    ///
    /// If possible, the event is one that a recording run saw while the system was in `situation`, such as starting up.
    /// Otherwise it is generic, such as any write. A file operation is one that `node` can perform, if that is given.
    fn pick_event(&mut self, timing: FaultTiming, situation: Option<Situation>, node: Option<&String>) -> Option<On> {
        let timeout = Nanos::millis(self.unit.0 / NANOS_PER_MILLI + 1);
        let recorded = match (timing, situation) {
            (FaultTiming::FileOperation | FaultTiming::LogLine | FaultTiming::FailableCall, Some(situation)) => {
                self.pick_recorded_event(timing, situation, node, timeout)
            }
            (FaultTiming::Function, Some(situation)) => self.pick_recorded_function(situation, timeout),
            _ => None,
        };
        let AwaitableEvent { on, nth_max } = match recorded {
            Some(event) => event,
            None => self.pick_generic_event(timing, timeout)?,
        };
        Some(On { nth: log_uniform(&mut self.chain.builder.stream, 1..=nth_max), ..on })
    }

    /// Picks an event for a fault to wait for that needs no recording run, such as any file sync or any message. A file
    /// write stands in for log lines and functions. Returns `None` for [`FaultTiming::Time`].
    fn pick_generic_event(&mut self, timing: FaultTiming, timeout: Nanos) -> Option<AwaitableEvent> {
        let on = match timing {
            FaultTiming::Time => return None,
            FaultTiming::MessageSent => return Some(self.pick_message_event(MESSAGE_SENT, "to", timeout)),
            FaultTiming::MessageReceived => return Some(self.pick_message_event(MESSAGE_RECEIVED, "from", timeout)),
            FaultTiming::FileOperation => On::new("file-synced", timeout),
            FaultTiming::Write | FaultTiming::LogLine | FaultTiming::Function => On::new(FILE_WRITTEN, timeout),
            FaultTiming::FailableCall => {
                let call = self.chain.builder.pick(&FALLBACK_CALLS);
                On::new(CALLS_FACT, timeout).with(CALL_FIELD, call.name())
            }
        };
        Some(AwaitableEvent { on, nth_max: NTH_EVENT_MAX })
    }

    /// Returns the event that a network message is sent or received, as `fact` says. Half of the time, it also names a
    /// random machine as the other end of the message, in `peer_field`.
    fn pick_message_event(&mut self, fact: &str, peer_field: &str, timeout: Nanos) -> AwaitableEvent {
        let builder = &mut *self.chain.builder;
        let mut on = On::new(fact, timeout);
        if builder.stream.ratio(1, 2) {
            let peer = builder.pick(&builder.endpoints.clone());
            on = on.with(peer_field, peer.as_str());
        }
        AwaitableEvent { on, nth_max: NTH_MESSAGE_MAX }
    }

    /// Picks a situation (a recorded activity of the system, such as startup) that shows which events to expect during
    /// `activity`. Returns `None` if there is no such situation, or if the plan must not use recording runs.
    fn pick_recorded_situation(&mut self, activity: Activity) -> Option<Situation> {
        if self.pace == Pace::Unaimed {
            return None;
        }

        let builder = &mut *self.chain.builder;
        let similar = match activity {
            Activity::Work | Activity::Idle => vec![Situation::Work],
            Activity::Return => vec![Situation::Start, Situation::CatchUp, Situation::Rejoin],
            Activity::Upgrade => vec![Situation::Upgrade],
            Activity::Admin(admin) => vec![Situation::Admin(admin)],
            Activity::AdminSequence | Activity::ConcurrentCommands => {
                builder.runnable_commands().into_iter().map(Situation::Admin).collect()
            }
        };
        let mut candidates = builder.situations();
        candidates.retain(|situation| similar.contains(situation));
        builder.stream.pick(&candidates).copied()
    }

    /// Picks an event for a fault to wait for, among those that a recording run saw during `situation`. `timing`
    /// selects a log line, a failable system call or a file operation. Returns `None` if there was no such event.
    /// `timeout` is how long a step normally waits.
    fn pick_recorded_event(
        &mut self,
        timing: FaultTiming,
        situation: Situation,
        node: Option<&String>,
        timeout: Nanos,
    ) -> Option<AwaitableEvent> {
        let record = self.chain.builder.recordings.record(situation)?;
        let stream = &mut self.chain.builder.stream;

        let (event, count) = match timing {
            FaultTiming::LogLine => {
                let mut lines: Vec<_> = record.event_counts.iter().collect();
                lines.retain(|(event, _)| !event.is_file_operation() && !event.is_call());
                let (line, count) = *stream.pick(&lines)?;
                (line, *count)
            }
            FaultTiming::FailableCall => {
                let call = stream.pick(&record.calls)?;
                (&call.event, call.count)
            }
            _ => {
                // Rare crash points come first, so favour them by picking among the first 2, or 4, or 8, and so on.
                let mut points: Vec<_> =
                    record.crash_points.iter().filter(|point| point.after_rename.is_none()).collect();
                // A machine that the recording lacks under this name may still have the same points.
                let is_on_node = |point: &&FaultPoint| node.is_none_or(|node| point.peers.contains(node));
                if points.iter().any(is_on_node) {
                    points.retain(is_on_node);
                }
                let doublings = stream.below(u64::from(points.len().checked_ilog2()?) + 1);
                let prefix_length = points.len().min(2 << doublings);
                let point = *stream.pick(&points[..prefix_length])?;
                (&point.event, point.count)
            }
        };

        // The event may come late, for example in an admin procedure. So wait as long as the recorded situation took,
        // but at most three times as long as usual.
        let timeout = if situation != Situation::Work && self.pace == Pace::Waiting {
            Nanos::millis(record.duration.0.min(3 * timeout.0) / NANOS_PER_MILLI)
        } else {
            timeout
        };
        Some(AwaitableEvent { on: event.to_on(timeout), nth_max: count.min(NTH_EVENT_MAX) })
    }

    /// Picks a function that a recording run saw during `situation`, for a step that waits until a thread enters it.
    ///
    /// Returns `None` if plans may not suspend threads at functions, or if none was recorded. It also does for an admin
    /// procedure or the upgrade, which would need another recording run.
    fn pick_recorded_function(&mut self, situation: Situation, timeout: Nanos) -> Option<AwaitableEvent> {
        let builder = &mut *self.chain.builder;
        let has_holds = builder.allows(StepKind::Hold) && builder.system.searches_with(SearchPart::Holds);
        if !has_holds || situation.is_one_off(builder.system) {
            return None;
        }

        let function = builder.recordings.functions(situation)?.pick(&mut builder.stream)?;
        let entry = function.pick_entry(&mut builder.stream, builder.system);
        let on = On::new(ENTERS, timeout).with(FUNCTION, function.name.as_str());
        Some(AwaitableEvent { on, nth_max: entry.min(NTH_EVENT_MAX) })
    }
}
