//! Checks that a vote is durable before a peer sends it, and that no restart forgets it.
//!
//! The simulator knows how many bytes of a file are synced, and so whether the hard state with the
//! vote is durable. After a restart, a peer must know its newest vote or a later term. A durable
//! later term is as good as the vote itself, because the peer can no longer vote in the older term.
//!
//! A peer writes its hard state again when only the commit index has grown, and does not sync this
//! write. The vote is then still durable in the earlier place.

use failpoints::mark;
use node::{
    fact::{Fact, Text},
    raftlog::fact as raftlog,
    region::PeerId,
    store::fact::raft,
};
use sorted_vector_map::SortedVectorMap;

use harness::verdict::Class;

use super::super::{Check, CheckContext, CheckSpec, Judged, Store, Violation};
use crate::{
    event::{Body, Event, NodeId, SimulatorEvent, Topic},
    site::check as site,
};

pub const VOTES_DURABLE: CheckSpec<Store> = CheckSpec {
    name: "votes-durable",
    family: "raft",
    class: Class::Safety,
    property: "A vote is durable before a peer sends it, and no restart forgets it.",
    source: "Ongaro's thesis, section 3.8; tikv#9579",
    topics: &[Topic::HardState, Topic::Raft, Topic::Disk],
    make: || Box::new(VotesDurable::default()),
};

#[derive(Default)]
struct VotesDurable {
    peers: SortedVectorMap<(NodeId, PeerId), Peer>,
    votes: u64,
}

#[derive(Default)]
struct Peer {
    /// The hard states of the newest terms. A slow disk takes several at once, and the peer sends
    /// its votes afterwards.
    written: Vec<Written>,
    /// Term and candidate of the newest vote that the peer sent, and the number of the event.
    sent: (u64, PeerId, u64),
}

/// The number of terms for which the checker keeps the hard state.
const KEPT_TERMS: usize = 8;

struct Written {
    incarnation: u32,
    term: u64,
    vote: PeerId,
    /// The files that contain this vote, each with the end of the hard state. Only the last durable
    /// place and those after it are kept.
    places: Vec<(Text, u64)>,
    /// The number of the event.
    seq: u64,
}

impl Written {
    /// Forgets the places before the last durable one.
    fn forget_old_places(&mut self, node: NodeId, context: &CheckContext) {
        let is_durable = |(file, end): &(Text, u64)| context.files().covers(node, file.as_str(), *end) == Some(true);
        let last = self.places.iter().rposition(is_durable).unwrap_or(0);
        self.places.drain(..last);
    }
}

impl Check<Store> for VotesDurable {
    fn on(&mut self, event: &Event, context: &CheckContext) -> Judged {
        match &event.body {
            Body::Node(Fact::RaftLog(raftlog::Fact::HardStateWritten { peer, term, vote, file, end, .. })) => {
                let state = self.peers.entry((event.node, *peer)).or_default();
                let (term, vote, end) = (*term, *vote, *end);
                let incarnation = event.incarnation;
                state.written.retain(|written| written.incarnation == incarnation);
                let old = state.written.iter().position(|written| written.term == term);
                let old = old.map(|position| state.written.remove(position)).filter(|old| old.vote == vote);
                let mut new = old.unwrap_or(Written { incarnation, term, vote, places: Vec::new(), seq: event.seq });
                new.places.push((file.clone(), end));
                new.forget_old_places(event.node, context);
                state.written.push(new);
                if state.written.len() > KEPT_TERMS {
                    state.written.remove(0);
                }
                Ok(())
            }
            Body::Node(Fact::Raft(raft::Fact::VoteSent { region, peer, term, to })) => {
                self.votes += 1;
                let state = self.peers.entry((event.node, *peer)).or_default();
                if (*term, *to) > (state.sent.0, state.sent.1) {
                    state.sent = (*term, *to, event.seq);
                }
                let newest = state.written.last().filter(|written| written.incarnation == event.incarnation);
                let Some(newest) = newest else { return Ok(()) };
                // A peer that passes several terms at once writes only the last one. It cannot vote
                // in an earlier one again.
                let other = |written: &&Written| written.term == *term && ![0, *to].contains(&written.vote);
                let holds = |written: &&Written| written.term > *term || (written.term, written.vote) == (*term, *to);
                let other = state.written.iter().find(other);
                let Some(written) = state.written.iter().find(holds).filter(|_| other.is_none()) else {
                    let written = other.unwrap_or(newest);
                    let detail = format!(
                        "peer {peer} of region {region} votes for peer {to} in term {term}, but it wrote a vote for \
                         peer {} in term {}",
                        written.vote, written.term
                    );
                    return Err(Violation::new("vote-not-written", detail).against(written.seq, "the peer wrote this"));
                };
                let covers = |(file, end): &(Text, u64)| context.files().covers(event.node, file.as_str(), *end);
                let last = written.places.last().expect("a hard state has a place");
                let is_durable = written.places.iter().any(|place| covers(place) == Some(true));
                let is_last_durable = covers(last) != Some(false);
                mark!(context.marks(), site::VOTE_IS_DURABLE_ELSEWHERE, is_durable && !is_last_durable);
                if !is_durable && !is_last_durable {
                    let (file, end) = last;
                    let detail = format!(
                        "peer {peer} of region {region} sends its vote for peer {to} in term {term}, but the vote is \
                         not synced: it ends at byte {end} of {file}"
                    );
                    let violation = Violation::new("vote-not-durable", detail);
                    return Err(violation.against(written.seq, "here the peer wrote the vote"));
                }
                Ok(())
            }
            Body::Node(Fact::Raft(raft::Fact::PeerRecovered { region, peer, term, vote, .. })) => {
                let Some(state) = self.peers.get(&(event.node, *peer)) else { return Ok(()) };
                let (sent_term, sent_to, sent_at) = state.sent;
                if *term > sent_term || (*term == sent_term && (*vote == sent_to || sent_term == 0)) {
                    return Ok(());
                }
                let detail = format!(
                    "peer {peer} of region {region} restarts with term {term} and vote {vote}, but it had voted for \
                     peer {sent_to} in term {sent_term}"
                );
                Err(Violation::new("vote-forgotten", detail).against(sent_at, "the peer had voted here"))
            }
            Body::Node(Fact::Raft(raft::Fact::PeerDestroyed { peer, .. })) => {
                self.peers.remove(&(event.node, *peer));
                Ok(())
            }
            Body::Simulator(SimulatorEvent::DiskWiped {}) => {
                self.peers.retain(|(node, _), _| *node != event.node);
                Ok(())
            }
            _ => Ok(()),
        }
    }

    fn reached(&self) -> u64 {
        self.votes
    }
}
