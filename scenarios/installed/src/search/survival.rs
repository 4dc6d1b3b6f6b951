//! Plans that test the states that survive: each round changes the state, and then disturbs the system.
//!
//! The state changes by operations without a model, or by the clients of the system file.

use harness::plan::{Nanos, On};

use super::{
    chain::Chain,
    draw::{Draw, ENDS, NOT_SINGLE},
    situation::Situation,
    turns::place,
};
use crate::{
    facts::{FILE_WRITTEN, MESSAGE_RECEIVED, MESSAGE_SENT},
    spec::{
        SystemFile,
        operations::{Line, Lines},
        operator::SAME,
        steps::{Action, Kind, Target},
    },
};

/// The most rounds of a plan.
const ROUNDS_MAX: u64 = 4;

/// The events at which a crash interrupts an operation or an admin table. Most half-done work shows at a write.
const MOMENTS: [&str; 6] = [FILE_WRITTEN, FILE_WRITTEN, FILE_WRITTEN, "file-synced", MESSAGE_RECEIVED, MESSAGE_SENT];

/// The time for which a crash waits for its event.
const WITHIN: Nanos = Nanos::secs(1);

/// The pauses before a fault, in milliseconds. Deadlines pass in them, and timers of the programs end.
const PAUSES: [u64; 8] = [0, 0, 0, 0, 1500, 1500, 3500, 12_000];

/// The kind of plan that a seed gets.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Turn {
    /// Operations without a model change the state.
    Operations,
    /// The clients change the state.
    Clients,
    /// The plan is of another family.
    Other,
}

/// Returns the turn of a seed, and the number of earlier turns of this kind.
pub fn turn(system: &SystemFile, seed: u64) -> Option<(Turn, u64)> {
    use Turn::*;
    let cycle: &[Turn] = match &system.operator {
        operator if operator.states.is_empty() => return None,
        _ if system.has_only_operations() => &[Operations],
        operator if operator.operations.is_some() => &[Operations, Other, Clients, Operations, Other],
        _ => &[Other, Other, Clients, Other],
    };
    let round = place(seed) / cycle.len() as u64;
    let at = (place(seed) % cycle.len() as u64) as usize;
    let alike = |part: &[Turn]| part.iter().filter(|other| **other == cycle[at]).count() as u64;
    Some((cycle[at], round * alike(cycle) + alike(&cycle[..at])))
}

/// A plan in the making.
struct Rounds<'c, 'd, 'a> {
    chain: &'c mut Chain<'d, 'a>,
    /// The subject of the scenario, until a round has had it. An upgrade stays the subject of all rounds.
    subject: Option<Situation>,
    /// The machines that run the other release.
    upgraded: Vec<String>,
    has_procedure: bool,
}

impl Draw<'_> {
    /// Draws the rounds of a plan. If it has `operations`, the rounds share them in their order.
    pub fn survival(&mut self, subject: Option<Situation>, mut operations: Vec<Line>) {
        let has_operations = !operations.is_empty();
        let has_clients = !self.system.has_only_operations();
        let least = if subject == Some(Situation::Upgrade) { 2 } else { 1 };
        let count = self.stream.range(least..=ROUNDS_MAX);
        let mut chain = Chain::new(self);
        let mut rounds = Rounds { chain: &mut chain, subject, upgraded: Vec::new(), has_procedure: false };
        for left in (1..=count).rev() {
            if has_clients && (!has_operations || left == count) {
                rounds.chain.live();
            }
            if has_operations {
                let most = (2 * operations.len() as u64).div_ceil(left).min(operations.len() as u64);
                let share = if left == 1 { most } else { rounds.chain.draw.stream.range(most.min(1)..=most) };
                rounds.with_operations(operations.drain(..share as usize).collect(), left == 1);
            } else {
                rounds.chain.then(Action::ReadState {});
                rounds.disturb(left == 1);
                rounds.chain.then(Action::CompareState {});
            }
        }
        chain.finish();
    }
}

impl Rounds<'_, '_, '_> {
    fn with_operations(&mut self, mut operations: Vec<Line>, is_last: bool) {
        let crashes = self.chain.draw.allowed_of(&[Kind::Kill, Kind::PowerLoss]);
        let is_interrupted = !crashes.is_empty() && self.subject.is_none() && self.chain.draw.stream.ratio(1, 3);
        let interrupted = operations.pop_if(|_| is_interrupted);
        if !operations.is_empty() {
            self.chain.then(Action::Apply { operations: Lines(operations) });
        }
        match interrupted {
            Some(operation) => {
                let begun = self.chain.then(Action::Begin { operation });
                let kind = self.chain.draw.pick(&crashes);
                self.interrupt(begun, kind);
            }
            None => self.disturb(is_last),
        }
        // The next round may have no operations, and its faults must not join these.
        if !is_last {
            self.chain.then(Action::CompareState {});
        }
    }

    /// Crashes a machine at one of the first events after the step with the number `begun`, and sometimes all others.
    fn interrupt(&mut self, begun: u64, kind: Kind) {
        let draw = &mut self.chain.draw;
        let nth = draw.pick(&[1, 1, 1, 2, 2, 3, 4]);
        let on = On { nth, ..On::new(draw.pick(&MOMENTS), WITHIN) };
        let down = draw.short();
        let all = if draw.stream.ratio(1, 2) { draw.members() } else { vec![SAME.to_owned()] };
        self.chain.wait_after(begun, on);
        for node in all {
            let action = self.chain.draw.action(kind, Target::new(node), down);
            self.chain.then(action);
        }
    }

    /// Adds an admin table, an upgrade or a fault. The last round ends with a crash, so that the disks have to give the
    /// state.
    fn disturb(&mut self, is_last: bool) {
        let draw = &mut self.chain.draw;
        let pause = Nanos::millis(draw.pick(&PAUSES));
        let mut admins = if draw.system.has_faults { draw.admins() } else { Vec::new() };
        admins.retain(|admin| !self.has_procedure || draw.is_command(*admin));
        let can_upgrade = draw.allows(Kind::Upgrade) && (draw.system.has_rollback || self.upgraded.is_empty());
        let situation = match (self.subject, draw.stream.below(6)) {
            (Some(Situation::Admin(_)), _) => self.subject.take(),
            (Some(Situation::Upgrade), _) if self.upgraded.is_empty() || draw.system.has_rollback => self.subject,
            (_, 0 | 1) => draw.stream.pick(&admins).copied().map(Situation::Admin),
            (_, 2 | 3) if can_upgrade => Some(Situation::Upgrade),
            _ => None,
        };
        let is_crash = is_last || draw.stream.ratio(2, 3);
        self.chain.pause(pause);
        match situation {
            Some(Situation::Admin(admin)) => self.admin(admin),
            Some(_) => self.change_release(),
            None if is_crash => return self.crash(),
            None => return self.other_fault(),
        }
        if is_last || self.chain.draw.stream.ratio(1, 2) {
            self.crash();
        }
    }

    /// Carries out an admin table to its end, in a third of the cases with a crash inside.
    fn admin(&mut self, admin: usize) {
        let draw = &mut self.chain.draw;
        let node = draw.pick(&draw.members());
        let ends = draw.allowed_of(&ENDS);
        self.has_procedure |= !draw.is_command(admin);
        let action = draw.admin_on(admin, &node);
        let kind = draw.stream.pick(&ends).copied();
        let kind = kind.filter(|_| draw.stream.ratio(1, 3));
        let begun = self.chain.then(action);
        kind.into_iter().for_each(|kind| self.interrupt(begun, kind));
        self.chain.work(0);
        if self.chain.draw.system.operator.admins[admin].changes_state {
            self.chain.then(Action::ReadState {});
        }
    }

    /// Moves machines to the other release, or back. Releases that work together may stay mixed for a round.
    fn change_release(&mut self) {
        let draw = &mut self.chain.draw;
        let mut nodes = draw.upgradable();
        let may_mix = draw.system.has_rollback;
        let back = nodes.iter().all(|node| self.upgraded.contains(node));
        nodes.retain(|node| self.upgraded.contains(node) == back);
        draw.stream.shuffle(&mut nodes);
        if may_mix && self.subject.is_none() && draw.stream.ratio(1, 3) {
            nodes.truncate(1);
        }
        for node in &nodes {
            self.chain.then(Action::Upgrade { node: Target::new(node), back });
            // The old program needs a moment to stop, and the new one to read its files.
            self.chain.pause(if may_mix { WITHIN } else { Nanos::ZERO });
        }
        self.chain.pause(WITHIN);
        self.chain.then(Action::Mark {});
        self.upgraded.retain(|node| !nodes.contains(node));
        self.upgraded.extend(nodes.into_iter().filter(|_| !back));
    }

    /// Ends the programs of one machine, or of all. Other copies may repair a single one.
    fn crash(&mut self) {
        let draw = &mut self.chain.draw;
        let Some(kind) = draw.stream.pick(&draw.allowed_of(&ENDS)).copied() else { return self.other_fault() };
        let nodes = if draw.stream.ratio(1, 2) { draw.members() } else { vec![draw.pick(&draw.members())] };
        self.chain.crash(kind, &nodes);
    }

    /// Adds a fault that needs nothing but a machine. It may last for long enough to cause a failover.
    fn other_fault(&mut self) {
        let draw = &mut self.chain.draw;
        let mut kinds = draw.allowed.clone();
        kinds.retain(|kind| !NOT_SINGLE.contains(kind) && *kind != Kind::Upgrade);
        let Some(kind) = draw.stream.pick(&kinds).copied() else { return };
        let node = draw.victim();
        let lasting = if draw.stream.ratio(1, 2) { draw.short() } else { draw.long() };
        let action = draw.action(kind, node, lasting);
        self.chain.then(action);
    }
}
