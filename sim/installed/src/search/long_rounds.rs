//! Long rounds: plans that try unusual combinations, such as a compaction while a replica is down.
//!
//! A plan has a few rounds, and `round_options` selects the options for each. A round puts the cluster into a
//! *condition* and leaves it there for a while. It then starts an *activity*, injects a fault during it, and ends with
//! an *aftermath*, such as a check. Anything that the options leave open is random.
//!
//! Times are given in *units*. A unit is a fixed fraction of the fault phase, so the rounds scale with the system
//! file's `time`.

mod conditions;
mod faults;

use std::ops::RangeInclusive;

use harness::{
    Seed,
    plan::{Nanos, When},
};

use super::{
    builder::{ANY_NODE, PlanBuilder},
    chain::Chain,
    families::Turn,
    focus::Focus,
    log_uniform_time,
    round_options::{Activity, Aftermath, Condition, ConditionAge, ConditionTarget, Onset, OptionLists, RoundOptions},
    situation::Situation,
};
use crate::spec::steps::{Action, StepKind, Target};

/// The number of long rounds in one plan. Each combines a cluster condition, an activity and a fault.
const ROUNDS_PER_PLAN: u64 = 4;

/// The fault phase is divided into this many time units, in which long rounds measure their delays and durations. One
/// round takes about five.
const UNITS_PER_FAULT_PHASE: u64 = 20;

/// Only one in this many plans with long rounds may idle for minutes, because that costs as much as all of its rounds.
const IDLING_PLAN_INTERVAL: u64 = 3;

/// The maximum number of operator tasks (`[admin.NAME]` tables) that one long round starts, either in sequence or at
/// the same time.
const ADMINS_PER_ROUND_MAX: u64 = 6;

/// How long the system may idle at the end of a long round. Many timers expire after a minute or two.
const IDLE_TIME: RangeInclusive<Nanos> = Nanos::secs(15)..=Nanos::secs(130);

/// How the steps of a plan are timed: by waiting for the system, or by fixed delays.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Pace {
    /// The steps wait for the system, for example until some writes succeed, so they may outlast the system file's
    /// `time`. Faults can target events from recording runs.
    Waiting,
    /// The steps use fixed delays that fit into `time`, because the run cannot pause the clients for a check. Faults
    /// can still target events from recording runs.
    Timed,
    /// The steps use fixed delays that fit into `time`, and the plan needs no recording run.
    Unaimed,
}

/// Generates the long rounds of one plan, each of which combines a cluster condition, an activity and a fault. It
/// remembers what earlier rounds did to the system.
struct LongRounds<'b, 'a> {
    chain: Chain<'b, 'a>,
    pace: Pace,
    /// The time unit for delays and durations: the fault phase divided by [`UNITS_PER_FAULT_PHASE`].
    unit: Nanos,
    /// Whether a round may still end with a long idle period. A plan has at most one.
    may_idle: bool,
}

/// The options of the long round that is being generated, and the machines that were picked for it.
struct Round {
    options: RoundOptions,
    /// The machine that the round's activity and fault concentrate on.
    main_node: String,
    /// The target of the step that sets up the round's condition: a role, or else `main_node`.
    condition_target: Target,
}

impl PlanBuilder<'_> {
    /// Adds the steps of a plan with long rounds, each of which combines a cluster condition, an activity and a fault.
    /// `options_seed` determines the order of these combinations, and must be the same for all plans of a scenario.
    pub fn add_long_rounds(&mut self, turn: &Turn<'_>, options_seed: Seed) {
        let &Turn { subject, focus, pace, number, .. } = turn;
        let option_lists = OptionLists::new(self);
        let nodes = self.faultable_nodes();
        let unit = Nanos(self.fault_phase.0 / UNITS_PER_FAULT_PHASE);
        let mut rounds =
            LongRounds { chain: Chain::new(self), pace, unit, may_idle: number.is_multiple_of(IDLING_PLAN_INTERVAL) };

        rounds.let_clients_work();
        for index in 0..ROUNDS_PER_PLAN {
            let round_number = number.wrapping_mul(ROUNDS_PER_PLAN).wrapping_add(index);
            let mut options = option_lists.options_for_round(options_seed, round_number);
            if let Some(subject) = subject
                && index.is_multiple_of(2)
            {
                let is_first_round = index == 0;
                rounds.include_subject(subject, is_first_round, &mut options);
            }
            if focus.is_from_user {
                rounds.apply_focus(focus, &mut options);
            }
            rounds.add_round(options);
        }

        // The rounds rarely leave all machines upgraded, but the final checks must see that state too.
        let can_upgrade = rounds.chain.builder.allows(StepKind::Upgrade);
        if subject == Some(Situation::Upgrade) && can_upgrade && number.is_multiple_of(2) {
            rounds.change_releases(Condition::Upgraded);
        }

        let mut chain = rounds.chain;
        if pace == Pace::Waiting {
            chain.then(Action::Heal { node: None });
            chain.work(2);
            let node = chain.builder.pick(&nodes);
            chain.finish_with_crash(&[node]);
        } else {
            if !chain.is_passive() {
                chain.finish();
            }
            self.add_final_fault();
        }
    }
}

impl LongRounds<'_, '_> {
    /// Makes the next round exercise `subject`, the operator task or upgrade that the scenario tests. A task replaces
    /// the round's activity. For the upgrade, this adds steps that change releases before the round.
    fn include_subject(&mut self, subject: Situation, is_first_round: bool, options: &mut RoundOptions) {
        match subject {
            Situation::Admin(admin) if self.chain.builder.runnable_admins().contains(&admin) => {
                options.activity = Activity::Admin(admin);
                // Without overtime, a condition that waits for the system might use up the time before the table runs.
                if is_first_round && self.pace != Pace::Waiting {
                    options.condition = Condition::Healthy;
                    options.condition_age = ConditionAge::Short;
                    options.onset = Onset::Anytime;
                }
            }
            Situation::Upgrade if self.chain.builder.allows(StepKind::Upgrade) => {
                let goals: &[Condition] = if is_first_round {
                    &[Condition::MixedReleases, Condition::Upgraded]
                } else {
                    &[Condition::MixedReleases, Condition::Upgraded, Condition::RolledBack]
                };
                let goal = self.chain.builder.pick(goals);
                self.change_releases(goal);
            }
            _ => {}
        }
    }

    /// Overrides a round's options with the `--focus` words. A word such as `start`, or the name of an admin command,
    /// replaces the activity. A named fault replaces either the round's fault or its cluster condition.
    fn apply_focus(&mut self, focus: &Focus, options: &mut RoundOptions) {
        let builder = &mut *self.chain.builder;

        let situations = focus.named_situations(builder.system, &builder.situations());
        if let Some(situation) = builder.stream.pick(&situations) {
            options.activity = match situation {
                Situation::Admin(admin) => Activity::Admin(*admin),
                Situation::Upgrade => Activity::Upgrade,
                Situation::Work => Activity::Work,
                _ if !builder.allows_crashes() => options.activity,
                Situation::Start | Situation::Stop | Situation::CatchUp | Situation::Rejoin => Activity::Return,
            };
        }

        let mut kinds = focus.named_faults(&builder.allowed_faults);
        kinds.retain(|kind| ![StepKind::Damage, StepKind::Sweep].contains(kind));
        if let Some(kind) = builder.stream.pick(&kinds).copied() {
            if kind.has_duration() && kind != StepKind::Hold && builder.stream.ratio(1, 2) {
                options.condition = Condition::Fault(kind);
            } else {
                options.fault = Some(kind);
            }
        }
    }

    /// Adds the steps of one long round. They put the cluster into a condition such as a partition, start an activity,
    /// inject a fault during it, and end the round, for example with a check.
    fn add_round(&mut self, mut options: RoundOptions) {
        if matches!(options.activity, Activity::Admin(admin) if self.chain.started_procedures.contains(&admin)) {
            options.activity = Activity::Work;
        }
        // A machine's return or an idle period cannot start in the middle of other work.
        if matches!(options.activity, Activity::Return | Activity::Idle) {
            options.onset = Onset::Anytime;
        }

        let round = self.pick_machines(options);
        let age = match round.options.condition_age {
            ConditionAge::New => Nanos::ZERO,
            ConditionAge::Short => self.time_between(self.unit_divided_by(6), self.unit),
            ConditionAge::Long => {
                // Without overtime, all rounds must fit into `time`.
                let units_max = if self.pace == Pace::Waiting { 8 } else { 4 };
                self.time_between(self.unit, self.units(units_max))
            }
        };
        self.add_condition(&round, age);
        self.chain.delay(age);

        let mut start = self.chain.then(Action::Mark {});
        if round.options.onset != Onset::Anytime {
            let hold = self.hold_thread_for_onset(&round, start);
            start = self.chain.branch_after(hold, Action::Mark {});
        }
        let fault_step = self.add_fault(&round, start);
        self.add_activity(&round, start);
        self.add_aftermath(&round, fault_step);
    }

    /// Picks the machine that a long round concentrates on, and the machine or role that its condition, such as an
    /// isolation, affects. Returns them together with `options`.
    fn pick_machines(&mut self, options: RoundOptions) -> Round {
        let builder = &mut *self.chain.builder;
        let main_node = match &options.condition_target {
            ConditionTarget::AnyOf(names) => builder.pick(names),
            ConditionTarget::Role(_) => builder.pick(&builder.faultable_nodes()),
        };
        let condition_target = match &options.condition_target {
            ConditionTarget::AnyOf(_) => Target::new(&main_node),
            ConditionTarget::Role(role) => Target::new(role),
        };
        Round { options, main_node, condition_target }
    }

    /// Adds the steps that start the round's activity, such as an admin command, after the step numbered `start`.
    fn add_activity(&mut self, round: &Round, start: u64) {
        // If a thread is suspended, operator tasks act on its machine.
        let admin_node = if round.options.onset == Onset::Anytime { ANY_NODE } else { round.main_node.as_str() };
        match round.options.activity {
            Activity::Idle if self.pace == Pace::Waiting => {
                let lasting = self.time_between(self.unit, self.units(4));
                self.chain.then(Action::Idle { lasting });
            }
            Activity::Work | Activity::Idle => {
                let duration = self.time_between(self.unit_divided_by(6), self.unit);
                self.keep_round_open(start, duration);
            }
            Activity::Return => self.add_return(round, start),
            Activity::Upgrade => {
                let action = self.chain.release_change_action(&round.main_node);
                self.chain.branch_after(start, action);
            }
            Activity::Admin(admin) => {
                let action = self.chain.admin_action_unless_repeated(admin, admin_node);
                self.chain.branch_after(start, action);
            }
            Activity::AdminSequence => self.add_several_admins(false, admin_node, start),
            Activity::ConcurrentCommands => self.add_several_admins(true, admin_node, start),
        }
    }

    /// Adds steps that start several random operator tasks after the step numbered `start`. With `is_concurrent`, they
    /// are single commands that all start at once. Otherwise they include procedures, and start one after another with
    /// short gaps.
    fn add_several_admins(&mut self, is_concurrent: bool, preferred_node: &str, start: u64) {
        let count = self.chain.builder.stream.range(2..=ADMINS_PER_ROUND_MAX);
        let mut previous = start;
        for index in 0..count {
            let builder = &*self.chain.builder;
            let mut candidates = if is_concurrent { builder.runnable_commands() } else { builder.runnable_admins() };
            candidates.retain(|admin| !self.chain.started_procedures.contains(admin));
            let action = match self.chain.builder.stream.pick(&candidates).copied() {
                Some(admin) => self.chain.admin_action_unless_repeated(admin, preferred_node),
                None => Action::Mark {},
            };

            let wait = if is_concurrent || index == 0 {
                Nanos::ZERO
            } else {
                self.time_between(self.unit_divided_by(500), self.unit_divided_by(3))
            };
            previous = self.chain.branch(When::After { step: previous, wait }, action);
        }
    }

    /// Adds a step that makes a machine return to the cluster after the step numbered `start`. It heals the fault with
    /// which the round began. If the round began with none, the round's main machine crashes and restarts instead.
    fn add_return(&mut self, round: &Round, start: u64) {
        let action = if round.options.condition.is_lasting_fault() {
            Action::Heal { node: None }
        } else {
            self.short_crash_action(Target::new(&round.main_node))
        };
        let step = self.chain.branch_after(start, action);
        self.keep_round_open(step, self.unit_divided_by(2));
    }

    /// Adds the steps that end a long round: they wait for its activity and fault to finish, and then, for example,
    /// heal all faults and check the data. `fault_step` is the number of the step that injects the round's fault.
    fn add_aftermath(&mut self, round: &Round, fault_step: u64) {
        let aftermath = round.options.aftermath;
        if aftermath == Aftermath::SecondCrash {
            self.add_second_crash(round, fault_step);
        }
        self.wait_for_pending_steps();

        if aftermath == Aftermath::PowerLoss {
            let nodes = self.chain.builder.faultable_nodes();
            if self.chain.builder.allows(StepKind::PowerLoss) {
                self.chain.crash(StepKind::PowerLoss, &nodes);
            } else {
                self.chain.crash_with_any_kind(&nodes);
            }
        }
        if self.pace != Pace::Waiting || aftermath == Aftermath::KeepCondition {
            return;
        }

        self.chain.then(Action::Heal { node: None });
        if aftermath == Aftermath::Idle && self.may_idle {
            self.may_idle = false;
            let idle_time = log_uniform_time(&mut self.chain.builder.stream, IDLE_TIME);
            self.chain.idle_in_overtime(idle_time);
        } else if matches!(aftermath, Aftermath::Work | Aftermath::Idle) {
            self.chain.work_briefly();
        }
        self.chain.check();
    }

    /// Adds a `mark` step `duration` after the step numbered `step`. The round's next `work` step waits for all pending
    /// steps, so the round does not end before then.
    fn keep_round_open(&mut self, step: u64, duration: Nanos) {
        self.chain.branch(When::After { step, wait: duration }, Action::Mark {});
    }

    /// Makes the plan wait until all pending steps and admin commands are done. A plan with fixed delays instead waits
    /// for about as long as that takes.
    fn wait_for_pending_steps(&mut self) {
        if self.pace == Pace::Waiting {
            self.chain.work(0);
        } else {
            self.chain.delay(self.units(2));
        }
    }

    /// Makes the plan leave the clients undisturbed for a while: for eight writes, or for up to one time unit in a plan
    /// with fixed delays.
    fn let_clients_work(&mut self) {
        if self.pace == Pace::Waiting {
            self.chain.work(8);
        } else {
            let time = self.time_between(self.unit_divided_by(2), self.unit);
            self.chain.delay(time);
        }
    }

    /// Returns the length of `count` time units. A unit is the fault phase divided by [`UNITS_PER_FAULT_PHASE`].
    fn units(&self, count: u64) -> Nanos {
        Nanos(self.unit.0 * count)
    }

    /// Returns a fraction of one time unit. A unit is the fault phase divided by [`UNITS_PER_FAULT_PHASE`].
    fn unit_divided_by(&self, divisor: u64) -> Nanos {
        Nanos(self.unit.0 / divisor)
    }

    /// Picks a random duration between `min` and `max`, with a roughly log-uniform distribution.
    fn time_between(&mut self, min: Nanos, max: Nanos) -> Nanos {
        log_uniform_time(&mut self.chain.builder.stream, min..=max)
    }
}
