//! Plans in which one majority follows the other.
//!
//! In each phase, one machine is away, mostly the leader. The others work for some writes, and the next phase begins as
//! this one ends. So a leader leaves unacknowledged entries, and the next majority depends on a member
//! that has just returned or restarted. A check follows each series of a few phases.

use harness::{Plan, plan::Nanos};

use super::{
    chain::{Chain, UNTIL_HEALED},
    draw::Draw,
    spread,
};
use crate::spec::{
    Installed, knobs,
    operator::{BY_TRAFFIC, SAME},
    settings::SearchPart,
    steps::{Action, Isolation, Kind, Target},
};

impl Draw<'_> {
    /// The steps of the plan with this number.
    pub fn rotation(&mut self, plan: &mut Plan<Installed>, number: u64) {
        let members = self.members();
        let series = (self.time.0 / Nanos::secs(12).0).clamp(1, 2);
        let mut chain = Chain::new(self);
        for _ in 0..series {
            chain.disturb();
            let phases = chain.draw.pick(&[2, 3, 3, 3, 3, 4]);
            (1..=phases).for_each(|phase| chain.phase(phase == phases));
            chain.check();
        }
        if number.is_multiple_of(2) && chain.draw.system.searches_with(SearchPart::Idling) {
            // A restart would clear the timers that this outage sets.
            chain.live();
            let node = Target::new(chain.draw.pick(&members));
            if let Some(action) = chain.draw.away(node, Nanos::secs(8)) {
                chain.then(action);
            }
            chain.idle();
        } else {
            // Clients that avoid the old leader would not see its stale reads.
            plan.knobs.set(knobs::IMPATIENT, false);
            chain.live();
            chain.without_leader(16);
        }
        chain.end(&members[..1]);
    }
}

impl Chain<'_, '_> {
    /// Adds a phase in which one machine is away. The last phase of a series mostly begins with a crash of all
    /// machines, so only their disks count.
    pub fn phase(&mut self, is_last: bool) {
        let kinds = self.draw.allowed_of(&[Kind::Kill, Kind::PowerLoss]);
        let crashes = self.draw.stream.ratio(if is_last { 7 } else { 0 }, 8);
        let restart = self.draw.stream.pick(&kinds).copied().filter(|_| crashes);
        self.depose(restart);
        if let Some(kind) = restart {
            self.crash(kind, &self.draw.members());
        }
        let writes = self.draw.pick(&[1, 1, 1, 2, 4]);
        self.then(Action::Work { writes, lasting: Nanos::secs(10) });
        self.then(Action::Heal { node: None });
    }

    /// The system goes on without its leader for some writes.
    pub fn without_leader(&mut self, writes: u64) {
        let leader = self.draw.leader();
        if let Some(action) = self.draw.away(leader, UNTIL_HEALED) {
            self.then(action);
            self.then(Action::Work { writes, lasting: Nanos::secs(12) });
            self.then(Action::Heal { node: None });
        }
    }

    /// All members work together for a while, maybe with a mild fault.
    fn disturb(&mut self) {
        let kinds = self.draw.allowed_of(&[Kind::Clock, Kind::Reset, Kind::Forget, Kind::SlowLink, Kind::Stall]);
        if let Some(kind) = self.draw.stream.pick(&kinds).copied().filter(|_| self.draw.stream.ratio(1, 2)) {
            let node = self.draw.victim();
            let action = self.draw.action(kind, node, Nanos::secs(1));
            self.then(action);
        }
        self.live();
    }

    /// Takes the leader or another member away. Before that, a leader may take requests that it cannot finish.
    fn depose(&mut self, restart: Option<Kind>) {
        // Without its follower, the next majority has only the entries that the leader has synced.
        let is_leader = self.draw.stream.ratio(if restart == Some(Kind::PowerLoss) { 2 } else { 7 }, 8);
        let mut node = if is_leader { self.draw.leader() } else { Target::new(BY_TRAFFIC[1]) };
        let (how, kind, most) = self.draw.pick(&[
            (Isolation::WithClients, Kind::Partition, Nanos::secs(12)),
            (Isolation::Deaf, Kind::Cut, Nanos::secs(4)),
            (Isolation::Deaf, Kind::Cut, Nanos::secs(4)),
            (Isolation::Alone, Kind::Mark, Nanos::ZERO),
        ]);
        if restart.is_some() || !is_leader || !self.draw.allows(Kind::Isolate) || !self.draw.allows(kind) {
            let action = self.draw.away(node, UNTIL_HEALED);
            self.then(action.unwrap_or(Action::Mark {}));
            return;
        }
        let lasting = spread(&mut self.draw.stream, Nanos(most.0 / 4), most);
        self.then(Action::Isolate { node, lasting, how });
        self.pause(lasting);
        node = Target::new(SAME);
        self.then(Action::Isolate { node, lasting: UNTIL_HEALED, how: Isolation::Alone });
    }
}
