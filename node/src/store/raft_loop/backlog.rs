//! Backpressure: withholds new entries from a peer if the log writer or apply lags too far behind it.
//!
//! Otherwise a follower with a slow disk would accept entries until it ran out of memory. The peer still responds to
//! heartbeats and vote requests, and the leader resends the entries.

use failpoints::mark;
use raft::eraftpb::MessageType;

use super::{RaftLoop, lifecycle::raft_type};
use crate::{
    store::{
        msg::StoreMsg,
        peer::Peer,
        poll_context::PollContext,
        queues::{QueueLimits, is_full},
        site,
    },
    wire::kv::{Ask, Reason},
};

impl RaftLoop {
    pub(in crate::store) fn with_limits(self, limits: QueueLimits) -> RaftLoop {
        RaftLoop { limits, ..self }
    }
}

/// Whether the message brings entries, and the peer has no room for them.
#[inline]
pub(super) fn is_too_long(peer: &Peer, ctx: &PollContext, limits: &QueueLimits, msg: &StoreMsg) -> bool {
    let queues = [("apply", peer.entries_to_apply(), limits.apply), ("log", peer.writes_under_way(), limits.log)];
    let Some((queue, length, limit)) = queues.into_iter().find(|(_, length, limit)| length >= limit) else {
        return false;
    };
    // Apply drops the entries of a removed peer. It stays only to acknowledge those of the next leader.
    if queue == "apply" && peer.is_removed_voter() {
        mark!(ctx.env.points, site::REMOVED_VOTER_WITH_A_BACKLOG);
        return false;
    }
    let brings_entries = match msg {
        StoreMsg::PeerMessage(message) => raft_type(message) == Some(MessageType::MsgAppend),
        StoreMsg::Request(request, _) => matches!(request.ask, Some(Ask::Write(_))),
        _ => false,
    };
    brings_entries && is_full(&ctx.env, queue, length, limit)
}

/// Refuses a write, or drops an append.
pub(super) fn refuse(msg: StoreMsg) {
    if let StoreMsg::Request(_, responder) = msg {
        responder.refuse(Reason::ServerIsBusy, "too many entries wait for the disk");
    }
}
