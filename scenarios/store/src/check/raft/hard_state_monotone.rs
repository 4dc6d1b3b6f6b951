//! Checks that the hard state of a peer never goes back.
//!
//! The rule also holds if a split replaces an uninitialized peer with one of the same id, because the first one may
//! have voted. A crash may lose unsynced hard states, so the checker starts again with each incarnation of a process.
//! `votes-durable` checks votes across restarts.

use node::{fact::Fact, raftlog::fact as raftlog, region::PeerId};
use sorted_vector_map::SortedVectorMap;

use harness::verdict::Class;

use super::super::{Check, CheckContext, CheckSpec, Judged, Store, Violation};
use crate::event::{Body, Event, NodeId, Topic};

pub const HARD_STATE_MONOTONE: CheckSpec<Store> = CheckSpec {
    name: "hard-state-monotone",
    family: "raft",
    class: Class::Safety,
    property: "A peer never writes a lower term or commit index than before, and never changes its vote in a term.",
    source: "Ongaro's thesis, figure 3.1",
    topics: &[Topic::HardState],
    make: || Box::new(HardStateMonotone::default()),
};

#[derive(Default)]
struct HardStateMonotone {
    peers: SortedVectorMap<(NodeId, PeerId), HardState>,
    written: u64,
}

#[derive(Clone, Copy)]
struct HardState {
    incarnation: u32,
    term: u64,
    vote: PeerId,
    commit: u64,
    /// The number of the event.
    seq: u64,
}

impl Check<Store> for HardStateMonotone {
    fn on(&mut self, event: &Event, _context: &CheckContext) -> Judged {
        let Body::Node(Fact::RaftLog(raftlog::Fact::HardStateWritten { region, peer, term, vote, commit, .. })) =
            &event.body
        else {
            return Ok(());
        };
        self.written += 1;
        let now =
            HardState { incarnation: event.incarnation, term: *term, vote: *vote, commit: *commit, seq: event.seq };
        let Some(last) = self.peers.insert((event.node, *peer), now) else { return Ok(()) };
        if last.incarnation != now.incarnation {
            return Ok(());
        }
        let rule = if now.term < last.term {
            "term-went-back"
        } else if now.term == last.term && last.vote != 0 && now.vote != last.vote {
            "vote-changed"
        } else if now.commit < last.commit {
            "commit-went-back"
        } else {
            return Ok(());
        };
        let detail = format!(
            "peer {peer} of region {region} writes term {term}, vote {vote} and commit {commit} after term {}, vote {} \
             and commit {}",
            last.term, last.vote, last.commit
        );
        Err(Violation::new(rule, detail).against(last.seq, "the peer had written this before"))
    }

    fn reached(&self) -> u64 {
        self.written
    }
}
