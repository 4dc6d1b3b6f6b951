//! Checks that only a commit or a read-index round renews a lease, and that a lease renewed by a round starts no later
//! than the round did.
//!
//! The responses to a round prove only that a quorum heard from the leader at some time after the round began. The
//! checker takes the round's start time from the simulator's clock. `lease-begins-with-commit` checks the start of
//! leases that a commit renews.

use std::collections::BTreeMap;

use harness::verdict::Class;
use node::{
    env::Instant,
    fact::Fact,
    region::{PeerId, RegionId},
    store::fact::raft,
};
use sorted_vector_map::SortedVectorMap;

use super::super::{Check, CheckContext, CheckSpec, Judged, Store, Violation};
use crate::event::{Body, Event, NodeId, Topic};

pub const LEASE_BEGINS_WITH_ROUND: CheckSpec<Store> = CheckSpec {
    name: "lease-begins-with-round",
    family: "lease",
    class: Class::Safety,
    property: "Only a commit or a read-index round renews a lease, and the lease does not begin after that round.",
    source: "Ongaro's thesis, section 6.4.1",
    topics: &[Topic::Committed, Topic::Serving],
    make: || Box::new(LeaseBeginsWithRound::default()),
};

#[derive(Default)]
struct LeaseBeginsWithRound {
    /// The rounds that no quorum has confirmed, by their numbers.
    rounds: BTreeMap<(NodeId, PeerId, u64), Round>,
    /// For each process, the peer that its last fact entitles to a lease, and the cause.
    earned: SortedVectorMap<NodeId, Option<(PeerId, Cause)>>,
    judged: u64,
}

struct Round {
    seq: u64,
    /// The time by the leader's clock. `None` if the simulator has not reported this clock.
    began: Option<Instant>,
}

enum Cause {
    Commit,
    Round(Round),
}

impl Check<Store> for LeaseBeginsWithRound {
    fn on(&mut self, event: &Event, context: &CheckContext) -> Judged {
        let (Body::Node(Fact::Raft(fact)), Some(_)) = (&event.body, context.knobs_unless_historic()) else {
            return Ok(());
        };
        let node = event.node;
        let earned = self.earned.entry(node).or_default();
        let before = earned.take();
        match fact {
            raft::Fact::Committed { peer, .. } => *earned = Some((*peer, Cause::Commit)),
            raft::Fact::RoundBegun { peer, round, .. } => {
                let began = context.local_time(node, event.time_ns);
                self.rounds.insert((node, *peer, *round), Round { seq: event.seq, began });
            }
            raft::Fact::RoundConfirmed { peer, round, .. } => {
                *earned = self.rounds.remove(&(node, *peer, *round)).map(|round| (*peer, Cause::Round(round)));
            }
            raft::Fact::LeaseRenewed { region, peer, from, .. } => {
                self.judged += 1;
                let cause = before.filter(|(earner, _)| earner == peer).map(|(_, cause)| cause);
                return judge(*region, *from, cause);
            }
            _ => {}
        }
        Ok(())
    }

    fn reached(&self) -> u64 {
        self.judged
    }
}

fn judge(region: RegionId, from: Instant, cause: Option<Cause>) -> Judged {
    match cause {
        None => {
            let detail = format!("the leader of region {region} renews its lease without a commit or a round");
            Err(Violation::new("lease-not-earned", detail))
        }
        Some(Cause::Round(Round { seq, began: Some(began) })) if from > began => {
            let late_us = (from.0 - began.0).div_ceil(1_000);
            let detail =
                format!("the leader of region {region} counts its lease from {late_us} µs after its round began");
            Err(Violation::new("lease-begins-late", detail).against(seq, "the round began here"))
        }
        Some(_) => Ok(()),
    }
}
