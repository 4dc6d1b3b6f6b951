//! Generates the steps of a short round: a few writes, a situation with a fault in it, and a check.
//!
//! The round's aim determines only the situation (such as startup), the point in it, and the fault. The rest is random:
//! which admin commands run first, whether another fault is in effect, and what follows. Over many plans, each aim thus
//! meets many circumstances.

use std::ops::RangeInclusive;

use harness::{
    explored::AimSteps,
    plan::{Nanos, When},
};

use super::{
    ROUND_TIME_BUDGET,
    aims::{Aim, AimedFault, Crash, DuringHold, Occurrence, Site, background_faults},
};
use crate::{
    search::{
        builder::{ANY_NODE, CRASHES},
        chain::{Chain, INVARIANT_RESPONSE_TIME},
        focus::Focus,
        log_uniform, log_uniform_time,
        points::FaultPoint,
        recorded_functions::RecordedFunction,
        situation::Situation,
    },
    spec::{
        operator::SAME,
        settings::SearchPart,
        steps::{Action, StepKind, Target},
    },
};

/// The maximum number of random admin commands that a short round runs before or after its fault.
const EXTRA_COMMANDS_MAX: u64 = 4;

/// How long the additional fault lasts that some short rounds inject before their main fault, such as a partition.
const BACKGROUND_FAULT_TIME: RangeInclusive<Nanos> = Nanos::millis(300)..=Nanos::secs(3);

/// The time between the starts of two admin commands in a short round, if the second does not wait for the first.
const COMMAND_GAP: RangeInclusive<Nanos> = Nanos::millis(5)..=Nanos::millis(1500);

/// If checking the data is slow, only one in this many short rounds ends with a `check` step. That is the case if the
/// client has no `dump` command, so that a check reads each key, and each read starts a process.
const ROUNDS_PER_SLOW_CHECK: u64 = 4;

/// Generates the short rounds of one plan, each of which injects one fault at a recorded point. It remembers what
/// earlier rounds did.
pub struct ShortRounds<'b, 'a, 'f> {
    pub chain: Chain<'b, 'a>,
    focus: &'f Focus,
    /// The mean duration of a file sync in this plan.
    sync_time: Nanos,
    /// The number of rounds so far, including the current one.
    round_count: u64,
    /// The number of steps so far that wait for a function. The simulator supports only a limited number per plan.
    pub(super) function_wait_count: usize,
    /// The procedures and the upgrade that the plan already contains. They change the system permanently, so they
    /// cannot run again.
    used_one_offs: Vec<Situation>,
    /// The machines that the latest round's fault affects. The crashes that follow that fault target them too.
    pub(super) affected_nodes: Vec<String>,
}

impl<'b, 'a, 'f> ShortRounds<'b, 'a, 'f> {
    /// Starts the plan with eight client writes.
    pub fn new(mut chain: Chain<'b, 'a>, focus: &'f Focus, sync_time: Nanos) -> Self {
        chain.work(8);
        Self {
            chain,
            focus,
            sync_time,
            round_count: 0,
            function_wait_count: 0,
            used_one_offs: Vec::new(),
            affected_nodes: Vec::new(),
        }
    }

    /// Prepares for a first round in `situation`. If that is another scenario's procedure, this scenario's subject runs
    /// now, because it may be impossible afterwards.
    pub fn start(&mut self, situation: Situation) {
        let system = self.chain.builder.system;
        if situation.is_one_off(system) && !self.focus.names_situation(system, situation) {
            self.add_subject();
        }
    }

    /// Adds the round that injects the faults of `aims` at their recorded points. Only crashes at points of the same
    /// situation can share a round.
    ///
    /// Returns the steps that must take effect for the coverage summary to count a hit. There is one entry for each
    /// attempt, and an aim has several attempts if each replica waits for the crash point separately.
    ///
    /// Adds and returns nothing if the round needs an admin procedure or an upgrade that the plan already contains.
    pub fn add_round<'r, 'p>(&mut self, aims: &'r [Aim<'p>]) -> Vec<(&'r Aim<'p>, AimSteps)> {
        let aim = &aims[0];
        if let AimedFault::Hold(DuringHold::Situation(overlapping)) = aim.fault
            && !self.claim(overlapping)
        {
            return Vec::new();
        }
        if !self.claim(aim.situation) {
            return Vec::new();
        }

        let main_node = match aim.site {
            Site::Point(point, _) => point.main_node.clone(),
            Site::Function(_) | Site::End => self.pick_main_node(aim.situation),
        };
        self.round_count += 1;
        self.chain.builder.add_overtime(ROUND_TIME_BUDGET);
        self.affected_nodes = vec![main_node.clone()];

        self.add_preparation(aim, &main_node);
        let has_background_fault = !aim.situation.is_return() && self.maybe_start_background_fault();
        let mut attempts: Vec<_> =
            self.add_aimed_fault(aim, &main_node).into_iter().map(|steps| (aim, steps)).collect();
        let start = attempts[0].1.begin as u64;
        for further in &aims[1..] {
            let (AimedFault::Crash(crash), Site::Point(point, occurrence)) = (further.fault, further.site) else {
                unreachable!("only crashes at points share a round")
            };
            let node = self.pick_node_for_point(aim.situation, point);
            let nth = self.pick_occurrence(aim.situation, point, occurrence);
            let when = self.when_to_crash(aim.situation, point, start, node.as_deref(), nth, crash.kind);
            let down = self.chain.builder.short_outage();
            let action = self.chain.builder.fault_action(crash.kind, Target::new(SAME), down);
            attempts.push((further, aim_steps(start, self.chain.branch(when, action))));
        }
        if has_background_fault {
            self.chain.then(Action::Heal { node: None });
        }
        self.add_aftermath(aim, &main_node);
        attempts
    }

    /// Ends the plan with a last crash.
    ///
    /// If the scenario tests an operator task or the upgrade, the run must reach it even if no round does. So this
    /// first adds steps that run it, unless it can run only once and the plan already contains it.
    pub fn finish(mut self) {
        self.add_subject();
        self.chain.finish_with_crash(&self.affected_nodes);
    }

    /// Adds steps that run the operator task or the upgrade that the scenario tests, if that can still run.
    fn add_subject(&mut self) {
        if !self.focus.is_from_user {
            for subject in self.focus.named_situations(self.chain.builder.system, &self.chain.builder.situations()) {
                if self.claim(subject) {
                    let main_node = self.pick_main_node(subject);
                    self.chain.start_situation(subject, &main_node, &[]);
                    self.chain.work(1);
                }
            }
        }
    }

    /// Returns whether the plan can still include the activity `situation`. An admin procedure or the upgrade can occur
    /// only once, so this also marks those as used.
    fn claim(&mut self, situation: Situation) -> bool {
        if self.used_one_offs.contains(&situation) {
            return false;
        }
        if situation.is_one_off(self.chain.builder.system) {
            self.used_one_offs.push(situation);
        }
        true
    }

    /// Picks a random machine on which `situation` can take place, such as the one to restart or upgrade.
    fn pick_main_node(&mut self, situation: Situation) -> String {
        let candidates = self.chain.builder.main_node_candidates(situation);
        self.chain.builder.pick(&candidates)
    }

    /// Picks a random admin command, usually one that `--focus` names, and returns the index of its `[admin.NAME]`
    /// table. Returns `None` if there are no commands.
    pub(super) fn pick_command(&mut self) -> Option<usize> {
        let builder = &mut *self.chain.builder;
        let commands = builder.runnable_commands();
        let is_named = |admin: &usize| {
            self.focus.is_from_user && self.focus.names_situation(builder.system, Situation::Admin(*admin))
        };
        let named: Vec<usize> = commands.iter().copied().filter(is_named).collect();

        let candidates = if !named.is_empty() && builder.stream.ratio(2, 3) { named } else { commands };
        builder.stream.pick(&candidates).copied()
    }

    /// Adds steps that run a few random admin commands, usually on `main_node`. After each one, the plan either waits
    /// for it to finish and for up to two writes, or continues after a short delay.
    fn add_random_commands(&mut self, main_node: &str) {
        let count_max = EXTRA_COMMANDS_MAX.min(self.chain.builder.runnable_commands().len() as u64);
        let count = log_uniform(&mut self.chain.builder.stream, 1..=count_max);
        for _ in 0..count {
            let Some(admin) = self.pick_command() else { return };
            let preferred_node = if self.chain.builder.stream.ratio(3, 4) { main_node } else { ANY_NODE };
            let action = self.chain.builder.admin_action(admin, preferred_node);
            self.chain.then(action);

            if self.chain.builder.stream.ratio(1, 3) {
                let gap = log_uniform_time(&mut self.chain.builder.stream, COMMAND_GAP);
                self.chain.delay(gap);
            } else {
                let writes = self.chain.builder.stream.below(3);
                self.chain.work(writes);
            }
        }
    }

    /// Adds the steps that precede a round's fault: a few writes, and sometimes operator tasks or upgrades. Many bugs
    /// need the state that another task leaves behind.
    fn add_preparation(&mut self, aim: &Aim<'_>, main_node: &str) {
        if self.round_count > 1 {
            let writes = self.chain.builder.pick(&[1, 1, 1, 2, 4]);
            self.chain.work(writes);
        }

        // A random command could be this one, which would leave it nothing to do.
        if aim.time_in_first_call().is_some() {
            return;
        }
        if aim.situation == Situation::Upgrade {
            self.upgrade_some_peers(main_node);
        } else if aim.situation.is_one_off(self.chain.builder.system) && self.chain.builder.stream.ratio(1, 2) {
            self.add_other_admin(aim.situation, main_node);
            return;
        }

        let commands = self.chain.builder.runnable_commands();
        let has_other_commands = commands.iter().any(|admin| Situation::Admin(*admin) != aim.situation);
        let chance_in_sixths = match (aim.site, aim.situation) {
            (Site::End, _) => 6,
            // A program that starts up processes whatever the commands wrote since its last start.
            (_, Situation::Start) => 4,
            _ if self.focus.is_from_user && has_other_commands => 3,
            _ => 1,
        };
        if self.chain.builder.stream.ratio(chance_in_sixths, 6) && !commands.is_empty() {
            self.add_random_commands(main_node);
            if aim.situation == Situation::Start {
                self.chain.work(2);
            }
        }
    }

    /// Adds steps that upgrade about half of the machines other than `main_node`, one after another, with a few writes
    /// in between.
    fn upgrade_some_peers(&mut self, main_node: &str) {
        for node in self.chain.builder.upgradable_nodes() {
            if node != main_node && self.chain.builder.stream.ratio(1, 2) {
                self.chain.start_situation(Situation::Upgrade, &node, &[]);
                self.chain.delay(Nanos::secs(1));
                self.chain.work_briefly();
            }
        }
    }

    /// Adds steps that run a random admin command or procedure other than `except`, if there is one, and wait until it
    /// finishes. It prefers those that `--focus` names.
    fn add_other_admin(&mut self, except: Situation, main_node: &str) {
        let mut candidates = self.chain.builder.runnable_admins();
        candidates.retain(|admin| Situation::Admin(*admin) != except);
        let system = self.chain.builder.system;
        let mut preferred = candidates.clone();
        preferred
            .retain(|admin| self.focus.is_from_user && self.focus.names_situation(system, Situation::Admin(*admin)));
        if !preferred.is_empty() && self.chain.builder.stream.ratio(2, 3) {
            candidates = preferred;
        }
        if let Some(admin) = self.chain.builder.stream.pick(&candidates).copied() {
            self.claim(Situation::Admin(admin));
            self.chain.add_admin(admin, main_node);
        }
    }

    /// Picks a kind of fault to inject in addition to the round's main fault, such as a partition or a pause. It
    /// prefers those that the focus names. Returns `None` if the system file allows none.
    pub(super) fn pick_background_fault(&mut self) -> Option<StepKind> {
        let builder = &mut *self.chain.builder;
        let kinds = background_faults(&builder.allowed_faults);
        let named = self.focus.named_faults(&kinds);
        let candidates = if !named.is_empty() && builder.stream.ratio(3, 4) { named } else { kinds };
        builder.stream.pick(&candidates).copied()
    }

    /// In one out of ten rounds, adds a further fault, such as a partition, that is still in effect when the round's
    /// activity starts. If `--focus` names such a fault, this happens in six out of ten. Returns whether a fault was
    /// added, which the caller must then heal.
    fn maybe_start_background_fault(&mut self) -> bool {
        let is_named = !self.focus.named_faults(&background_faults(&self.chain.builder.allowed_faults)).is_empty();
        let is_wanted = self.chain.builder.stream.ratio(if is_named { 6 } else { 1 }, 10);
        let Some(kind) = self.pick_background_fault() else { return false };
        let builder = &mut *self.chain.builder;
        if !is_wanted || !builder.system.searches_with(SearchPart::ComposedFaults) {
            return false;
        }

        let lasting = log_uniform_time(&mut builder.stream, BACKGROUND_FAULT_TIME);
        let head_start = builder.random_time_below(lasting);
        let node = builder.pick_target();
        let action = builder.fault_action(kind, node, lasting);
        self.chain.then(action);
        self.chain.delay(head_start);
        true
    }

    /// Adds the steps that start the aim's activity, such as a restart, and inject its fault at its recorded point. For
    /// each attempt to hit that point, this returns the steps that must take effect.
    fn add_aimed_fault(&mut self, aim: &Aim<'_>, main_node: &str) -> Vec<AimSteps> {
        let situation = aim.situation;
        match (aim.fault, aim.site) {
            (AimedFault::Hold(during_hold), _) => vec![self.add_hold(aim, during_hold, main_node)],
            (AimedFault::Crash(crash), Site::Point(point, occurrence)) => {
                self.crash_at_point(situation, point, occurrence, crash)
            }
            (AimedFault::Crash(crash), Site::Function(function)) => {
                vec![self.crash_at_function(situation, function, main_node, crash)]
            }
            (AimedFault::Crash(crash), Site::End) => vec![self.crash_after_situation(situation, main_node, crash)],
            (AimedFault::FailedCall, Site::Point(point, occurrence)) => {
                vec![self.fail_call(situation, point, occurrence)]
            }
            (AimedFault::FailedCall, Site::Function(function)) => {
                vec![self.fail_call_after_function(situation, function, main_node)]
            }
            (AimedFault::FailedCall, Site::End) => unreachable!("a call fails only at an event"),
        }
    }

    /// Decides which occurrence of the file operation or call `point` a step waits for, and returns its number, from 1.
    pub(super) fn pick_occurrence(&mut self, situation: Situation, point: &FaultPoint, occurrence: Occurrence) -> u64 {
        let stream = &mut self.chain.builder.stream;
        match occurrence {
            Occurrence::Nth(nth) => nth,
            Occurrence::Late => stream.range(point.count - point.count / 3..=point.count),
            // The clients cause such a point again and again, so an early occurrence will do. Calls outside normal work
            // are an exception, because a command may write far more than the clients do.
            Occurrence::Any if situation == Situation::Work || point.is_also_in_work && !point.event.is_call() => {
                stream.range(1..=point.count.min(4))
            }
            Occurrence::Any => log_uniform(stream, 1..=point.count),
        }
    }

    /// Picks the machine on which a step waits for a crash point or a call. `None` means any machine.
    pub(super) fn pick_node_for_point(&mut self, situation: Situation, point: &FaultPoint) -> Option<String> {
        if point.is_on_all_peers() && !situation.is_return() {
            return Some(self.chain.builder.pick(&point.nodes));
        }

        // If the point occurred on only some replicas, it belongs to a role such as the leader. Another machine may
        // have that role in this run.
        let recorded_node = &point.nodes[0];
        let depends_on_role = *recorded_node != point.main_node
            && point.peers.len() > 2
            && point.peers == self.chain.builder.faultable_nodes();
        if depends_on_role { None } else { Some(recorded_node.clone()) }
    }

    /// Adds steps that start the activity `situation`, and crash one or all machines when a file operation or a write
    /// occurs. For each machine that waits for that point, this returns the steps that must take effect to count as a
    /// hit.
    fn crash_at_point(
        &mut self,
        situation: Situation,
        point: &FaultPoint,
        occurrence: Occurrence,
        crash: Crash,
    ) -> Vec<AimSteps> {
        let Crash { kind, on_all_machines } = crash;
        let all_nodes = self.chain.builder.faultable_nodes();
        let node = self.pick_node_for_point(situation, point);
        self.affected_nodes = match &node {
            Some(node) if !on_all_machines => vec![node.clone()],
            _ => all_nodes.clone(),
        };
        let start = self.chain.start_situation(situation, &point.main_node, &self.affected_nodes);

        // Replicas repair each other unless each one crashes when it reaches the point itself. During normal client
        // work, they crash together instead.
        let waits_on_each = on_all_machines && point.is_on_all_peers() && situation != Situation::Work;
        let waiting_nodes = if waits_on_each { point.nodes.iter().cloned().map(Some).collect() } else { vec![node] };
        let nth = self.pick_occurrence(situation, point, occurrence);

        let mut attempts = Vec::new();
        for node in &waiting_nodes {
            let when = self.when_to_crash(situation, point, start, node.as_deref(), nth, kind);
            let down = self.chain.builder.short_outage();
            let action = self.chain.builder.fault_action(kind, Target::new(SAME), down);
            let crash_step = self.chain.branch(when, action);
            attempts.push(aim_steps(start, crash_step));

            if on_all_machines && !waits_on_each {
                for other in all_nodes.iter().filter(|other| Some(*other) != node.as_ref()) {
                    let action = self.chain.builder.fault_action(kind, Target::new(other), down);
                    self.chain.branch_after(crash_step, action);
                }
            }
        }
        self.chain.work(0);
        attempts
    }

    /// Returns the timing for a crash at the `nth` occurrence of `point` after the step numbered `start`, on `node` or
    /// on any machine. This may add steps that query the invariants before the crash, or that delay it slightly.
    fn when_to_crash(
        &mut self,
        situation: Situation,
        point: &FaultPoint,
        start: u64,
        node: Option<&str>,
        nth: u64,
        kind: StepKind,
    ) -> When {
        let chain = &mut self.chain;
        let at_point = chain.when_point_occurs(point, start, node, nth);

        // An admin command may raise a number and then lose it, so no query from before the command would notice.
        let is_late_in_admin = matches!(situation, Situation::Admin(_)) && nth > 1;
        if chain.builder.queries_invariants_before(kind) && (!point.is_also_in_work || is_late_in_admin) {
            let query = Action::Ask { node: Target::new(SAME) };
            if nth > 1 {
                let at_first_occurrence = chain.when_point_occurs(point, start, node, 1);
                chain.branch(at_first_occurrence, query);
            } else if chain.builder.allows(StepKind::Hold) && chain.builder.stream.ratio(1, 3) {
                // Suspend the thread at the point, so that there is time for the response before the crash.
                let hold = chain.branch(at_point, Action::Hold { lasting: Nanos(2 * INVARIANT_RESPONSE_TIME.0) });
                let query_step = chain.branch_after(hold, query);
                return When::After { step: query_step, wait: INVARIANT_RESPONSE_TIME };
            }
        }

        // Delay half of the power losses into the next sync, when further writes were made but are not durable yet.
        if kind == StepKind::PowerLoss && !point.event.is_call() && chain.builder.stream.ratio(1, 2) {
            let wait_us = chain.builder.stream.below(self.sync_time.0 / 1000 + 1);
            let mark = chain.branch(at_point, Action::Mark {});
            return When::After { step: mark, wait: Nanos(wait_us * 1000) };
        }
        at_point
    }

    /// Adds steps that start the activity `situation`, and crash one or all machines when a thread enters `function` or
    /// returns from it. Returns the steps that must take effect for the coverage summary to count a hit.
    fn crash_at_function(
        &mut self,
        situation: Situation,
        function: &RecordedFunction,
        main_node: &str,
        crash: Crash,
    ) -> AimSteps {
        let start = self.chain.start_situation(situation, main_node, &self.affected_nodes);
        let when = self.when_function_runs(situation, function, start, None);
        let down = self.chain.builder.short_outage();
        let action = self.chain.builder.fault_action(crash.kind, Target::new(SAME), down);
        let crash_step = self.chain.branch(when, action);

        if crash.on_all_machines {
            for node in self.chain.builder.faultable_nodes() {
                let action = self.chain.builder.fault_action(crash.kind, Target::new(node), down);
                self.chain.branch_after(crash_step, action);
            }
        }
        self.chain.work(0);
        aim_steps(start, crash_step)
    }

    /// Adds steps that let the activity `situation` finish, sometimes run admin commands and a check, and then crash
    /// one or all machines. Returns the steps that must take effect for the coverage summary to count a hit.
    fn crash_after_situation(&mut self, situation: Situation, main_node: &str, crash: Crash) -> AimSteps {
        let start = self.chain.start_situation(situation, main_node, &self.affected_nodes);
        let writes = self.chain.builder.stream.below(3);
        self.chain.work(writes);
        if self.chain.builder.stream.ratio(1, 2) {
            self.add_random_commands(main_node);
        }
        // Sometimes check first, because the restart may repair what the commands broke.
        if self.chain.builder.stream.ratio(1, 2) {
            self.check_unless_slow();
        }

        if crash.on_all_machines {
            self.affected_nodes = self.chain.builder.faultable_nodes();
        }
        let crash_step = self.chain.crash(crash.kind, &self.affected_nodes);
        aim_steps(start, crash_step)
    }

    /// Adds the check at the end of a short round. Some rounds then continue with writes, admin commands, a crash and
    /// another check, which can turn hidden damage into a failure.
    fn add_aftermath(&mut self, aim: &Aim<'_>, main_node: &str) {
        let is_crash = matches!(aim.fault, AimedFault::Crash(_));
        if aim.situation.is_return() && is_crash && self.chain.builder.stream.ratio(1, 2) {
            self.chain.work_without_leader(2);
        }
        if aim.fault == AimedFault::FailedCall {
            self.chain.check();
        } else {
            self.check_unless_slow();
        }

        // The next round needs the command unfinished, and the run repeats it after the faults anyway.
        if aim.time_in_first_call().is_some() {
            return;
        }

        let system = self.chain.builder.system;
        let named_crashes = self.focus.named_faults(&self.chain.builder.allowed_among(&CRASHES));
        let is_rare_point =
            aim.situation != Situation::Work && matches!(aim.site, Site::Point(point, _) if !point.is_also_in_work);
        // The round continues after its check with a chance of one in this many.
        let continues_one_in = if aim.situation.is_one_off(system) {
            1
        } else if !is_crash && !named_crashes.is_empty() {
            2
        } else if is_rare_point && is_crash && self.focus.names_situation(system, aim.situation) {
            1
        } else if is_rare_point {
            3
        } else {
            10
        };
        if self.chain.builder.stream.ratio(1, continues_one_in) {
            self.expose_hidden_damage(aim.situation, main_node, &named_crashes);
        }
    }

    /// Adds steps that can turn hidden damage from a round's fault into a failure: more writes, admin commands, a crash
    /// of the affected machines, and a check. If `situation` is an admin command, it runs again. The crash is one of
    /// `preferred_crashes`, if there are any.
    fn expose_hidden_damage(&mut self, situation: Situation, main_node: &str, preferred_crashes: &[StepKind]) {
        self.chain.builder.add_overtime(ROUND_TIME_BUDGET);
        self.chain.work_briefly();

        if let Situation::Admin(admin) = situation
            && self.chain.builder.is_command(admin)
        {
            let count_max = EXTRA_COMMANDS_MAX as usize / 2;
            self.chain.add_commands(main_node, Some(admin), count_max);
            self.chain.add_admin(admin, main_node);
        } else {
            let count_max = 1;
            self.chain.add_commands(main_node, None, count_max);
        }

        match self.chain.builder.stream.pick(preferred_crashes).copied() {
            Some(kind) => self.chain.crash(kind, &self.affected_nodes),
            None => self.chain.crash_with_any_kind(&self.affected_nodes),
        };
        self.check_unless_slow();
    }

    /// Appends a `check` step. If a check has to start a process for each key, this does so only in one out of
    /// [`ROUNDS_PER_SLOW_CHECK`] rounds.
    fn check_unless_slow(&mut self) {
        let client = &self.chain.builder.system.client;
        let is_slow = client.has_program() && client.dump.is_none() && client.command.is_none();
        if !is_slow || self.round_count.is_multiple_of(ROUNDS_PER_SLOW_CHECK) {
            self.chain.check();
        }
    }
}

/// Returns the two step numbers that decide whether a round hit its target: the step that starts its situation, and the
/// step that injects its fault.
pub(super) fn aim_steps(start_step: u64, fault_step: u64) -> AimSteps {
    AimSteps { begin: start_step as usize, fault: fault_step as usize }
}
