//! Generates the steps of a short round that *holds* (suspends) one thread while something else happens.
//!
//! Everything that happens during the hold follows the `hold` step. So if no thread reaches the function, none of those
//! steps run, and the round costs nothing extra.

use std::ops::RangeInclusive;

use harness::{
    explored::AimSteps,
    plan::{Nanos, Node, On, When},
};
use machine::kernel::breakpoints::WATCHES;

use super::{
    aims::{Aim, DuringHold, Site},
    steps::{ShortRounds, aim_steps},
};
use crate::{
    search::{
        NANOS_PER_MILLI,
        builder::{ANY_NODE, CRASHES, HARD_CRASHES},
        log_uniform_time,
        recorded_functions::{FunctionCategory, RecordedFunction},
        situation::Situation,
    },
    spec::{
        function_steps::{ENTERS, FUNCTION, RETURNS},
        operator::SAME,
        settings::SearchPart,
        steps::{Action, Isolation, Target},
    },
};

/// How long a thread is usually suspended while only the clients keep working. A busy host or a container's CPU quota
/// can take the CPU away from a thread for this long.
pub(super) const SHORT_HOLD_TIME: RangeInclusive<Nanos> = Nanos::millis(10)..=Nanos::millis(250);

/// How long a thread is suspended during an admin command, a clean stop or another fault.
const LONG_HOLD_TIME: RangeInclusive<Nanos> = Nanos::millis(400)..=Nanos::secs(4);

/// The durations for which a thread can be suspended while only timers run. Many timers expire after a few seconds,
/// half a minute or a minute.
const TIMER_HOLD_TIMES: [Nanos; 4] = [Nanos::secs(3), Nanos::secs(12), Nanos::secs(28), Nanos::secs(65)];

/// How long the system may idle before a thread is suspended to let timers expire.
const IDLE_TIME_BEFORE_TIMER_HOLD: RangeInclusive<Nanos> = Nanos::secs(3)..=Nanos::secs(28);

/// The time that a machine gets to reconnect after an outage, because TCP takes a few seconds to notice that a link
/// works again. A thread stays suspended for this long after its machine returns, or after a procedure starts.
const RECONNECT_TIME: Nanos = Nanos::secs(6);

/// The shortest time for which a machine with a suspended thread is isolated, so that it misses writes.
const ISOLATION_TIME_MIN: Nanos = Nanos::secs(1);

/// The longest time for which a machine with a suspended thread is isolated, so that it misses writes.
const ISOLATION_TIME_MAX: Nanos = Nanos::secs(8);

/// If a round suspends a thread briefly while only the clients work, it also suspends threads at up to this many other
/// functions.
const EXTRA_HOLDS_MAX: usize = 4;

/// Rounds add optional `hold` steps, which suspend further threads, only while fewer than this many of the plan's steps
/// wait for a function. The simulator supports twice as many, which leaves room for each round's main `hold` step.
pub(super) const OPTIONAL_FUNCTION_WAITS_MAX: usize = WATCHES / 2;

/// A step that waits for a thread to reach a function waits this much longer than the recording run suggests.
const FUNCTION_WAIT_MARGIN: Nanos = Nanos::millis(300);

/// The longest time for which a step waits for a thread to reach a function, not counting [`FUNCTION_WAIT_MARGIN`].
const FUNCTION_WAIT_MAX: Nanos = Nanos::secs(8);

/// If two threads are suspended, the second stays suspended this much longer, so that the first one runs alone.
const HEAD_START: RangeInclusive<Nanos> = Nanos::millis(20)..=Nanos::millis(500);

/// A `hold` step in the plan, which suspends one thread. The steps that run in the meantime are timed from it.
struct HoldStep {
    /// The number of the step.
    number: u64,
    /// The longest time for which the thread stays suspended. A `heal` step can release it earlier.
    lasting: Nanos,
    /// The machine that the thread runs on: its name, or `same` if the step waits on any machine.
    node: String,
}

impl HoldStep {
    /// Returns the timing for a step that runs `wait` after the thread is suspended.
    fn after(&self, wait: Nanos) -> When {
        When::After { step: self.number, wait }
    }
}

impl ShortRounds<'_, '_, '_> {
    /// Adds steps that start the aim's activity, suspend a thread at its function or file operation, and make
    /// `during_hold` happen in the meantime. Returns the steps that must take effect for the coverage summary to count
    /// a hit.
    pub(super) fn add_hold(&mut self, aim: &Aim<'_>, during_hold: DuringHold, main_node: &str) -> AimSteps {
        if let Some(steps) = self.try_queued_hold(aim, during_hold) {
            return steps;
        }
        let lasting = self.pick_hold_time(during_hold);
        if during_hold == DuringHold::Timers && self.chain.builder.stream.ratio(1, 2) {
            // A program's timers count from its start, which may have been only a moment ago.
            let idle_time = log_uniform_time(&mut self.chain.builder.stream, IDLE_TIME_BEFORE_TIMER_HOLD);
            self.chain.idle_in_overtime(idle_time);
        }
        self.chain.builder.add_overtime(lasting);

        let node = self.pick_hold_node(aim, during_hold, main_node);
        let restarted_node = node.clone().unwrap_or_else(|| main_node.to_owned());
        let start = self.chain.start_situation(aim.situation, main_node, &[restarted_node]);
        let when = match aim.site {
            Site::Point(point, occurrence) => {
                let nth = self.pick_occurrence(aim.situation, point, occurrence);
                self.chain.when_point_occurs(point, start, node.as_deref(), nth)
            }
            Site::Function(function) => self.when_function_runs(aim.situation, function, start, node.as_deref()),
            Site::End => unreachable!("a hold needs an event"),
        };
        let number = self.chain.branch(when, Action::Hold { lasting });
        let hold = HoldStep { number, lasting, node: node.unwrap_or_else(|| SAME.to_owned()) };

        match during_hold {
            DuringHold::Situation(Situation::Work) if lasting <= *SHORT_HOLD_TIME.end() => {
                self.add_extra_holds(aim, start);
            }
            DuringHold::Timers => {
                self.chain.branch_after(hold.number, Action::Idle { lasting });
                // The operator runs `idle` and `work` steps one at a time, so the next one has to come after this one.
                self.chain.work(0);
            }
            _ => {
                let release_time = self.add_steps_during_hold(&hold, during_hold);
                self.end_hold(&hold, during_hold, release_time);
            }
        }

        // A further write may hide a lost one, but it may also be the first to run into the damage.
        let writes = self.chain.builder.stream.below(2);
        self.chain.work(writes);
        aim_steps(start, hold.number)
    }

    /// Picks the machine on which a round suspends a thread. `None` means whichever machine first reaches the targeted
    /// function or file operation.
    fn pick_hold_node(&mut self, aim: &Aim<'_>, during_hold: DuringHold, main_node: &str) -> Option<String> {
        // To let the machine miss writes and return, the plan must know its name, to tell it from the others.
        if matches!(during_hold, DuringHold::Situation(other) if other.is_return()) {
            return Some(main_node.to_owned());
        }
        match (aim.site, aim.situation) {
            (Site::Point(point, _), _) => self.pick_node_for_point(aim.situation, point),
            (_, Situation::Work | Situation::Admin(_)) => None,
            _ => Some(main_node.to_owned()),
        }
    }

    /// Picks the longest time for which a thread stays suspended, so that there is room for `during_hold`.
    fn pick_hold_time(&mut self, during_hold: DuringHold) -> Nanos {
        let builder = &mut *self.chain.builder;
        let has_long_holds = builder.system.searches_with(SearchPart::LongHolds);
        match during_hold {
            DuringHold::Timers => {
                let time = builder.pick(&TIMER_HOLD_TIMES);
                builder.limit_wait(time)
            }
            DuringHold::Situation(Situation::Work) if !has_long_holds || builder.stream.ratio(3, 4) => {
                log_uniform_time(&mut builder.stream, SHORT_HOLD_TIME)
            }
            DuringHold::Situation(Situation::CatchUp) => Nanos(ISOLATION_TIME_MIN.0 + RECONNECT_TIME.0),
            DuringHold::Situation(Situation::Rejoin) => {
                // The recording of normal client work has as many writes as a machine misses before it rejoins.
                let work = builder.recordings.record(Situation::Work);
                let work_time = work.map_or(ISOLATION_TIME_MAX, |work| work.duration);
                let isolation_time = Nanos(work_time.0 / 2).clamp(ISOLATION_TIME_MIN, ISOLATION_TIME_MAX);
                Nanos::millis((isolation_time.0 + RECONNECT_TIME.0) / NANOS_PER_MILLI)
            }
            DuringHold::Situation(other) if other.is_one_off(builder.system) => RECONNECT_TIME,
            DuringHold::Situation(_) | DuringHold::OtherFault => log_uniform_time(&mut builder.stream, LONG_HOLD_TIME),
        }
    }

    /// Returns the timing for a step that waits until a thread enters `function` or returns from it, after the step
    /// numbered `start`, on `node` or on any machine. The recording of `situation` determines how long the step waits.
    pub(super) fn when_function_runs(
        &mut self,
        situation: Situation,
        function: &RecordedFunction,
        start: u64,
        node: Option<&str>,
    ) -> When {
        self.function_wait_count += 1;
        let builder = &mut *self.chain.builder;
        let nth = function.pick_entry(&mut builder.stream, builder.system);
        // In Go, a hold at a return would suspend all goroutines on the thread.
        let fact = if !function.holds_only_goroutine && builder.stream.ratio(2, 5) { RETURNS } else { ENTERS };

        let situation_time = builder.recordings.functions(situation).map_or(FUNCTION_WAIT_MAX, |found| found.duration);
        let expected_wait = match function.category {
            FunctionCategory::Frequent => Nanos(situation_time.0 / 4),
            _ if nth == 1 => Nanos(2 * function.first_entry.0),
            _ => situation_time,
        };
        let margin = if situation.is_return() { RECONNECT_TIME } else { FUNCTION_WAIT_MARGIN };
        let timeout = Nanos::millis((expected_wait.min(FUNCTION_WAIT_MAX).0 + margin.0) / NANOS_PER_MILLI);

        let on = On::new(fact, timeout).with(FUNCTION, function.name.as_str()).after(start);
        When::On(On { nth, node: node.map(Node::new), ..on })
    }

    /// If the round suspends a thread at a function, adds steps that briefly suspend threads at a few other functions
    /// too. These are cheap, because only the clients run in the meantime. In any case, makes the plan wait until all
    /// of the round's threads have resumed.
    fn add_extra_holds(&mut self, aim: &Aim<'_>, start: u64) {
        if matches!(aim.site, Site::Function(_))
            && let Some(functions) = self.chain.builder.recordings.functions(aim.situation)
        {
            let count = EXTRA_HOLDS_MAX.min(OPTIONAL_FUNCTION_WAITS_MAX.saturating_sub(self.function_wait_count));
            for _ in 0..count {
                let Some(function) = functions.pick(&mut self.chain.builder.stream) else { break };
                let when = self.when_function_runs(aim.situation, function, start, None);
                let lasting = log_uniform_time(&mut self.chain.builder.stream, SHORT_HOLD_TIME);
                self.chain.branch(when, Action::Hold { lasting });
            }
        }
        self.chain.work(0);
        self.chain.delay(*SHORT_HOLD_TIME.end());
    }

    /// Adds the steps that run while a thread is suspended, such as an admin command or a clean stop. Returns the
    /// timing for the `heal` step that releases the thread.
    fn add_steps_during_hold(&mut self, hold: &HoldStep, during_hold: DuringHold) -> When {
        let node = Target::new(&hold.node);
        let full_length = hold.after(hold.lasting);
        match during_hold {
            DuringHold::Situation(other @ Situation::Admin(admin)) => {
                let (command_step, when_commands_end) = self.add_admin_during_hold(hold, admin);
                // Decide when the thread resumes: during the command, at the full length, or when the commands end.
                match self.chain.builder.stream.below(6) {
                    0 => self.hold_second_thread(hold, other, command_step).unwrap_or(full_length),
                    // Some effects of a command occur after its response.
                    1 | 2 => full_length,
                    _ => when_commands_end,
                }
            }
            DuringHold::Situation(Situation::Stop) => {
                let down = self.chain.builder.short_outage();
                let when = self.pick_start_during_hold(hold);
                let stop_step = self.chain.branch(when, Action::Restart { node, down });
                // Unless the shutdown waits for the suspended thread, that thread would never run again. So usually
                // suspend the shutdown as well.
                if self.chain.builder.stream.ratio(2, 3) {
                    self.hold_second_thread(hold, Situation::Stop, stop_step).unwrap_or(full_length)
                } else {
                    full_length
                }
            }
            DuringHold::Situation(Situation::Upgrade) => {
                self.chain.branch_after(hold.number, Action::Upgrade { node, back: false });
                full_length
            }
            DuringHold::Situation(other @ (Situation::Rejoin | Situation::CatchUp)) => {
                self.isolate_during_hold(hold, other);
                full_length
            }
            DuringHold::OtherFault => {
                let kind = self.pick_background_fault().expect("the list has this aim only if there is such a fault");
                let action = self.chain.builder.fault_action(kind, node, Nanos(hold.lasting.0 / 4 * 3));
                self.chain.branch_after(hold.number, action);
                full_length
            }
            DuringHold::Situation(Situation::Start | Situation::Work) | DuringHold::Timers => full_length,
        }
    }

    /// Adds a `heal` step at `release_time`, which lets the suspended thread resume. If `during_hold` calls for a
    /// crash, and in one out of six other rounds, the thread's machine instead crashes in the second half of its
    /// suspension.
    fn end_hold(&mut self, hold: &HoldStep, during_hold: DuringHold, release_time: When) {
        let builder = &mut *self.chain.builder;
        let crash_kinds = builder.allowed_among(&HARD_CRASHES);
        let adds_crash = builder.system.searches_with(SearchPart::ComposedFaults) && builder.stream.ratio(1, 6);
        let crash_kind = builder.stream.pick(&crash_kinds).copied();

        if let Some(kind) = crash_kind
            && (during_hold == DuringHold::Situation(Situation::Start) || adds_crash)
        {
            let down = builder.short_outage();
            let action = builder.fault_action(kind, Target::new(&hold.node), down);
            let wait = Nanos(hold.lasting.0 / 10 * builder.stream.range(5..=9));
            self.chain.branch(hold.after(wait), action);
            // Heal anyway, because the machine may already have been down, and other faults may still be in effect.
            self.chain.branch(hold.after(hold.lasting), Action::Heal { node: None });
        } else {
            self.chain.branch(release_time, Action::Heal { node: None });
        }
    }

    /// Picks when an admin command or a clean stop starts while a thread is suspended. That is usually right away, but
    /// sometimes later, because the other threads may first need to get ahead.
    fn pick_start_during_hold(&mut self, hold: &HoldStep) -> When {
        let stream = &mut self.chain.builder.stream;
        let tenths = if stream.ratio(1, 3) { stream.range(1..=6) } else { 0 };
        hold.after(Nanos(hold.lasting.0 / 10 * tenths))
    }

    /// Adds a step that suspends a second thread, at a function of the activity `other`, which starts with the step
    /// numbered `start`. That thread stays suspended a little longer than the `first`, which therefore resumes in the
    /// middle of `other`.
    ///
    /// Returns the timing for the `heal` step that follows both suspensions. Returns `None` if `other` has no recorded
    /// functions, or if too many steps already wait for functions.
    fn hold_second_thread(&mut self, first: &HoldStep, other: Situation, start: u64) -> Option<When> {
        let builder = &mut *self.chain.builder;
        let functions = builder.recordings.functions(other)?;
        if self.function_wait_count >= OPTIONAL_FUNCTION_WAITS_MAX {
            return None;
        }

        let function = functions.pick(&mut builder.stream)?;
        let head_start = log_uniform_time(&mut builder.stream, HEAD_START);
        let lasting = Nanos(first.lasting.0 + head_start.0);
        builder.add_overtime(lasting);
        let when = self.when_function_runs(other, function, start, None);
        self.chain.branch(when, Action::Hold { lasting });
        Some(first.after(lasting))
    }

    /// Adds steps that start an operator task, the `[admin.NAME]` table with the index `admin`, while a thread is
    /// suspended. Sometimes a second admin command follows it.
    ///
    /// Returns the number of the first task's step, and the timing for a step that waits until the last task ends.
    fn add_admin_during_hold(&mut self, hold: &HoldStep, admin: usize) -> (u64, When) {
        let mut admins = vec![admin];
        if let Some(second) = self.pick_command()
            && self.chain.builder.is_command(admin)
            && self.chain.builder.stream.ratio(1, 5)
        {
            admins.push(second);
        }

        let mut when = self.pick_start_during_hold(hold);
        let mut first_step = None;
        for admin in admins {
            let action = self.admin_action_during_hold(hold, admin);
            let step = self.chain.branch(when, action);
            let name = self.chain.builder.system.operator.admins[admin].name.as_str();
            when = When::On(On::new("admin-ended", hold.lasting).with("name", name).after(step));
            first_step.get_or_insert(step);
        }
        (first_step.expect("one command has begun"), when)
    }

    /// Returns the action that starts the `[admin.NAME]` table with the index `admin` while a thread is suspended.
    /// Three times out of four, the task acts on that thread's machine if it can. Otherwise it acts on a random
    /// machine.
    fn admin_action_during_hold(&mut self, hold: &HoldStep, admin: usize) -> Action {
        let builder = &mut *self.chain.builder;
        let targets_held_machine = builder.stream.ratio(3, 4);
        if !targets_held_machine {
            return builder.admin_action(admin, ANY_NODE);
        }

        // `hold.node` may be `same`, which is a safe target only if the table can work on every machine.
        let admin_nodes = builder.admin_nodes(admin);
        if builder.faultable_nodes().iter().all(|node| admin_nodes.contains(node)) {
            let name = builder.system.operator.admins[admin].name.clone();
            Action::admin(name, Some(Target::new(&hold.node)))
        } else {
            builder.admin_action(admin, &hold.node)
        }
    }

    /// Adds a step that isolates the suspended thread's machine for a while, so that it misses writes. For
    /// [`Situation::Rejoin`], the other machines restart just before it returns, so that they have to send it a
    /// snapshot.
    fn isolate_during_hold(&mut self, hold: &HoldStep, situation: Situation) {
        let lasting = Nanos(hold.lasting.0 - RECONNECT_TIME.0);
        let isolation = Action::Isolate { node: Target::new(&hold.node), lasting, how: Isolation::Alone };
        self.chain.branch_after(hold.number, isolation);
        if situation != Situation::Rejoin {
            return;
        }

        let Some(kind) = self.chain.builder.allowed_among(&CRASHES).first().copied() else { return };
        for other in self.chain.builder.faultable_nodes().into_iter().filter(|node| *node != hold.node) {
            let action = self.chain.builder.fault_action(kind, Target::new(other), Nanos::millis(100));
            self.chain.branch(hold.after(Nanos(lasting.0 / 10 * 9)), action);
        }
    }
}
