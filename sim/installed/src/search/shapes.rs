//! Turns the [shapes](harness::shapes) that all systems share, lags and overlaps, into steps for a system file.
//!
//! The laggard may be a role, so that only the run knows the machine. Later steps call it `faulted`, and its peers
//! `others`. Any further fault therefore branches off the chain.

use harness::{
    Plan,
    plan::{Nanos, Node, On, When},
    shapes::{Move, Operation, Recipient, Round, Vocabulary},
};

use super::{
    builder::{CRASHES, PlanBuilder},
    chain::Chain,
    families::Turn,
    log_uniform_time,
    long_rounds::Pace,
    round_options::{ConditionTarget, possible_condition_targets},
};
use crate::{
    facts::{FILE_WRITTEN, MESSAGE_RECEIVED, MESSAGE_SENT},
    spec::{
        Installed, knobs,
        operator::{BUSIEST_TARGETS, FAULTED, OTHERS, SAME},
        settings::SearchPart,
        steps::{Action, Isolation, StepKind, Target},
    },
};

/// The rounds of a plan that may outlast `time`. Any other plan has one.
const ROUNDS: u64 = 4;

/// How long a step waits for its first write, which may follow an election.
const WRITE_TIME_MIN: Nanos = Nanos::secs(8);

/// How long a step waits for an event of an operation.
const EVENT_WITHIN: Nanos = Nanos::secs(1);

/// The events that every operation on a cluster causes.
const EVENTS: [&str; 4] = [MESSAGE_RECEIVED, MESSAGE_SENT, FILE_WRITTEN, "file-synced"];

/// A way in which a machine lags, or keeps an operation open.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Way {
    Isolated(Isolation),
    /// A pause or a stalled disk.
    Fault(StepKind),
    Down,
    HeldThread,
    /// The operation takes its usual time.
    Unhindered,
}

impl PlanBuilder<'_> {
    /// Adds the steps of a plan in the `Lag` or `Overlap` family.
    pub fn add_shape_steps(
        &mut self,
        plan: &mut Plan<Installed>,
        shape: fn(&Vocabulary, u64) -> Round,
        turn: &Turn<'_>,
    ) {
        let mut laggards = possible_condition_targets(self);
        let [_, second_busiest] = BUSIEST_TARGETS;
        laggards.push(ConditionTarget::Role(second_busiest.to_owned()));
        let lags = self.ways_to_lag();
        let mut holds = [&[Way::Unhindered], &lags[..]].concat();
        holds.retain(|way| *way != Way::Down);
        let tables = self.runnable_admins();
        let vocabulary = Vocabulary {
            laggards: laggards.len(),
            lags: lags.len(),
            holds: holds.len(),
            operations: tables.len(),
            has_releases: self.allows(StepKind::Upgrade),
        };

        let round_count = if turn.pace == Pace::Waiting { ROUNDS } else { 1 };
        self.set_cheap_round_knobs(plan);
        if !self.system.operator.invariants.is_empty() {
            // No check may skip the invariants. In every second plan, they are also queried during the faults.
            plan.knobs.set(knobs::INVARIANTS_EVERY, turn.number % 2);
        }
        let mut chain = Chain::new(self);
        for index in 0..round_count {
            let Round { laggard, moves } =
                shape(&vocabulary, turn.number.wrapping_mul(round_count).wrapping_add(index));
            let (laggard, is_role) = match &laggards[laggard] {
                ConditionTarget::AnyOf(names) => (chain.builder.pick(names), false),
                ConditionTarget::Role(role) => (role.clone(), true),
            };
            let lasting = chain.builder.longest_lag(&tables, &moves);
            chain.builder.add_overtime(lasting);
            let mut round = RoundSteps {
                chain: &mut chain,
                tables: &tables,
                laggard,
                is_role,
                lasting,
                way: None,
                is_lagging: false,
            };
            moves.into_iter().for_each(|next| round.add(next, &lags, &holds));
        }

        if turn.pace == Pace::Waiting {
            let node = chain.builder.pick(&chain.builder.faultable_nodes());
            chain.finish_with_crash(&[node]);
        } else {
            chain.finish();
            self.add_final_fault();
        }
    }

    fn ways_to_lag(&self) -> Vec<Way> {
        let mut ways: Vec<Way> = self.allowed_isolations().into_iter().map(Way::Isolated).collect();
        ways.extend(self.allowed_among(&[StepKind::Pause, StepKind::Stall]).into_iter().map(Way::Fault));
        ways.extend(self.allows_crashes().then_some(Way::Down));
        let has_long_holds = self.allows(StepKind::Hold) && self.system.searches_with(SearchPart::LongHolds);
        ways.extend(has_long_holds.then_some(Way::HeldThread));
        ways
    }

    /// Returns the time after which a lag ends by itself. A command may hang until its timeout, and a procedure may
    /// wait for the laggard forever.
    fn longest_lag(&self, tables: &[usize], moves: &[Move]) -> Nanos {
        let is_procedure = |next: &Move| match next {
            Move::Run(operation) | Move::Start(operation) | Move::Hold(_, operation) => {
                !self.is_command(tables[operation.kind])
            }
            _ => false,
        };
        Nanos(self.fault_phase.0 * if moves.iter().any(is_procedure) { 1 } else { 2 })
    }
}

/// Adds the steps of one round to a chain.
struct RoundSteps<'r, 'b, 'a> {
    chain: &'r mut Chain<'b, 'a>,
    /// The admin table of each kind of operation.
    tables: &'r [usize],
    laggard: String,
    is_role: bool,
    lasting: Nanos,
    /// The way in which the laggard lags, from the beginning of the lag to the end of the round.
    way: Option<Way>,
    is_lagging: bool,
}

impl RoundSteps<'_, '_, '_> {
    fn add(&mut self, next: Move, lags: &[Way], holds: &[Way]) {
        match next {
            Move::WriteFew => self.write(1..=4),
            Move::WriteMany => self.write(12..=40),
            Move::Run(operation) => {
                self.start(operation);
                self.chain.work(0);
            }
            Move::Start(operation) => {
                self.start(operation);
                self.pause_briefly();
            }
            Move::Lag(way) => self.begin_lag(lags[way]),
            Move::Hold(way, operation) if holds[way] == Way::HeldThread => {
                self.start(operation);
                self.begin_lag(Way::HeldThread);
            }
            Move::Hold(way, operation) => {
                self.begin_lag(holds[way]);
                self.add(Move::Start(operation), lags, holds);
            }
            Move::Disrupt(_) => self.disrupt(),
            Move::ChangeLeader => self.change_leader(),
            Move::ChangeRelease => self.change_release(),
            Move::Idle => {
                let time = self.time_between(Nanos::secs(2), Nanos::secs(30));
                self.chain.idle_in_overtime(time);
            }
            Move::Return => self.end_lag(),
            Move::ReturnInSilence => {
                // The clients pause first, so that no write reaches the laggard.
                let silence = self.time_between(Nanos::secs(2), Nanos::secs(5));
                let now = self.chain.then(Action::Mark {});
                self.chain.branch(When::After { step: now, wait: Nanos::millis(100) }, Action::Heal { node: None });
                self.chain.then(Action::Idle { lasting: silence });
                self.end_lag();
            }
            Move::Restart => {
                let (node, down) = (self.laggard(), self.chain.builder.short_outage());
                if let Some(crash) = self.crash(node, down) {
                    self.chain.then(crash);
                }
            }
            Move::Check => self.chain.check(),
        }
    }

    fn laggard(&self) -> Target {
        let has_begun = self.way.is_some_and(|way| way != Way::Unhindered);
        Target::new(if has_begun && self.is_role { FAULTED } else { &self.laggard })
    }

    fn write(&mut self, count: std::ops::RangeInclusive<u64>) {
        let has_clients = self.chain.builder.system.workloads.iter().any(|workload| workload.has_clients());
        let writes = if has_clients { self.chain.builder.stream.range(count) } else { 0 };
        // The lag may have left no majority.
        let lasting = Nanos(WRITE_TIME_MIN.0 + writes * Nanos::millis(200).0);
        self.chain.then(Action::Work { writes, lasting });
    }

    fn time_between(&mut self, min: Nanos, max: Nanos) -> Nanos {
        log_uniform_time(&mut self.chain.builder.stream, min..=max)
    }

    fn pause_briefly(&mut self) {
        let pause = self.time_between(Nanos::millis(1), Nanos::millis(300));
        self.chain.delay(pause);
    }

    fn start(&mut self, Operation { kind, on }: Operation) {
        let (admin, builder) = (self.tables[kind], &mut *self.chain.builder);
        let mut eligible = builder.admin_nodes(admin);
        // A keyword or a role could stand for a machine that does not suit the table.
        let suits_all = builder.faultable_nodes().iter().all(|node| eligible.contains(node));
        let can_answer = !self.is_lagging || !matches!(self.way, Some(Way::Down | Way::Fault(StepKind::Pause)));
        let knows_laggard = self.way.is_some_and(|way| way != Way::Unhindered);
        let target = match on {
            Recipient::Laggard if can_answer => self.laggard(),
            Recipient::Others if knows_laggard => Target::new(OTHERS),
            _ => builder.pick_leader(),
        };

        eligible.retain(|node| *node != self.laggard);
        let named =
            if on == Recipient::Laggard { Some(&self.laggard) } else { self.chain.builder.stream.pick(&eligible) };
        let mut action = self.chain.admin_action_unless_repeated(admin, named.map_or("", String::as_str));
        if let Action::Admin { node: Some(node), .. } = &mut action
            && suits_all
        {
            *node = target;
        }
        self.chain.then(action);
    }

    fn begin_lag(&mut self, way: Way) {
        let (node, lasting) = (Target::new(&self.laggard), self.lasting);
        let fault = match way {
            Way::Isolated(how) => Some(Action::Isolate { node, lasting, how }),
            Way::Fault(kind) => Some(self.chain.builder.fault_action(kind, node, lasting)),
            Way::Down => self.crash(node, lasting),
            Way::HeldThread => {
                // An event cannot name a role, so then the machine that reports it lags.
                let on = self.next_event();
                self.chain.wait_for(if self.is_role { on } else { on.by(&Node::new(&self.laggard)) });
                Some(Action::Hold { lasting })
            }
            Way::Unhindered => None,
        };
        (self.way, self.is_lagging) = (Some(way), true);
        self.chain.then(fault.unwrap_or(Action::Mark {}));
    }

    fn end_lag(&mut self) {
        self.is_lagging = false;
        self.chain.then(Action::Heal { node: None });
        // Without rollbacks, the releases need not work together for long, and no check runs meanwhile.
        if !self.chain.builder.system.has_rollback && !self.chain.upgraded.is_empty() {
            let nodes = self.chain.builder.upgradable_nodes();
            self.set_release(&nodes, true);
        }
    }

    fn crash(&mut self, node: Target, down: Nanos) -> Option<Action> {
        let builder = &mut *self.chain.builder;
        let kinds = builder.allowed_among(&CRASHES);
        let kind = *builder.stream.pick(&kinds)?;
        Some(builder.fault_action(kind, node, down))
    }

    fn next_event(&mut self) -> On {
        let on = On::new(self.chain.builder.pick(&EVENTS), EVENT_WITHIN);
        On { nth: 1 << self.chain.builder.stream.below(3), ..on }
    }

    /// Adds a brief fault on the machine of one of the next events.
    fn disrupt(&mut self) {
        let (now, on) = (self.chain.then(Action::Mark {}), self.next_event());
        let event = self.chain.branch(When::On(on.after(now)), Action::Await {});
        let (node, lasting) = (Target::new(SAME), self.time_between(Nanos::millis(100), Nanos::secs(2)));
        let fault = if self.chain.builder.allows_crashes() && self.chain.builder.stream.ratio(1, 2) {
            self.crash(node, lasting)
        } else {
            self.chain.builder.pick_outage(node, lasting)
        };
        let fault = self.chain.branch_after(event, fault.unwrap_or(Action::Mark {}));
        // The next `work` step waits for this one, and so for the end of the fault.
        self.chain.branch(When::After { step: fault, wait: lasting }, Action::Mark {});
    }

    /// Takes the leader out for a time in which most systems begin an election.
    fn change_leader(&mut self) {
        let (leader, lasting) = (self.chain.builder.pick_leader(), self.time_between(Nanos::secs(2), Nanos::secs(8)));
        // The role may still name the laggard, whose lag has changed the leader anyway.
        if self.is_lagging && leader.as_str() == self.laggard {
            return;
        }
        // A leader that restarts has to be elected again, even if the laggard is needed for a majority.
        let outage = self.crash(leader.clone(), lasting).or_else(|| self.chain.builder.pick_outage(leader, lasting));
        let now = self.chain.then(Action::Mark {});
        self.chain.branch_after(now, outage.unwrap_or(Action::Mark {}));
        self.chain.delay(lasting);
        self.write(1..=1);
    }

    /// Upgrades the machines that do not lag, or rolls them back. If a role lags, a random machine keeps its release.
    fn change_release(&mut self) {
        let mut nodes = self.chain.builder.upgradable_nodes();
        self.chain.builder.stream.shuffle(&mut nodes);
        if nodes.len() > 1 {
            let kept = nodes.iter().position(|node| *node == self.laggard).or(self.is_role.then_some(0));
            kept.map(|kept| nodes.remove(kept));
        }
        let is_upgrade = !nodes.iter().all(|node| self.chain.upgraded.contains(node));
        self.set_release(&nodes, is_upgrade);
    }

    fn set_release(&mut self, nodes: &[String], is_upgraded: bool) {
        for node in nodes {
            if self.chain.upgraded.contains(node) != is_upgraded
                && let change @ Action::Upgrade { .. } = self.chain.release_change_action(node)
            {
                self.chain.then(change);
                // The machine may not get ready before the laggard has returned.
                self.chain.wait_for(On::new("ready", Nanos(self.chain.builder.fault_phase.0 / 4)).by(&Node::new(node)));
            }
        }
    }
}
