//! Faults that affect individual messages between stores: message filters, and corruption of snapshots in transit.
//!
//! A store batches the messages of many regions into one frame. A filter first splits such a frame, so that the
//! messages that it does not match still get through.

use bytes::Bytes;
use node::{
    region::RegionId,
    rpc,
    wire::{
        peer::{self, ExtraMessage, PeerMessage},
        transfer,
    },
};
use prost::Message as _;
use protobuf::Message as _;
use raft::eraftpb::{self, MessageType};

use crate::{
    cluster::Cluster,
    plan::{Action, MessageKind, Node},
    sim_env::{ProcessId, Rule, RuleAction},
};

/// The messages that a filter takes.
#[derive(Clone, Copy)]
struct Selection {
    kind: MessageKind,
    region: Option<RegionId>,
}

/// Restricts the rule of a step `filter` to its kind and region. The error says why it can have no effect.
pub(super) fn select(cluster: &Cluster, step: &Action, rule: Rule) -> Result<Rule, String> {
    let Action::Filter { message, key, .. } = step else { unreachable!("the step is a filter") };
    let region_of = |key: &crate::plan::Key| {
        let regions = cluster.recorder().with_state(|state| state.regions());
        let region = regions.iter().find(|region| region.contains(&key.bytes()));
        region.map(|region| region.id).ok_or_else(|| format!("no running store had a region with `{key}`"))
    };
    let selection = Selection { kind: *message, region: key.as_ref().map(region_of).transpose()? };
    Ok(rule.only(move |frame| selection.is_in(frame.bytes)).rewriting(move |frame| selection.take_apart(frame.bytes)))
}

/// The rule of a step `damage-snapshot`.
pub(super) fn damage(cluster: &Cluster, to: Option<&Node>, count: u64, position: usize) -> Rule {
    let (mut left, mut stream) = (count, cluster.sim().stream(&format!("damage of step {position}")));
    let rule = Rule::new(&stores(cluster, None)[..], &stores(cluster, to)[..], RuleAction::Pass).only(|_| false);
    rule.rewriting(move |frame| {
        let Some(transfer::Part::Chunk(mut chunk)) = snapshot_part(frame.bytes).filter(|_| left > 0) else {
            return None;
        };
        let mut data = chunk.data.to_vec();
        let position = stream.below(data.len().max(1) as u64) as usize;
        *data.get_mut(position)? ^= 1 << stream.below(8);
        (chunk.data, left) = (data.into(), left - 1);
        let damaged = transfer::Frame { part: Some(transfer::Part::Chunk(chunk)) };
        Some(vec![rpc::one_way(rpc::SNAPSHOT, damaged.encode_to_vec().into())])
    })
}

/// The process of a store, or those of all stores.
pub(super) fn stores(cluster: &Cluster, only: Option<&Node>) -> Vec<ProcessId> {
    only.map_or_else(|| cluster.stores(), |node| vec![node.to_string()]).iter().map(|name| cluster.id(name)).collect()
}

impl Selection {
    fn takes(self, region: RegionId, kind: impl FnOnce() -> MessageKind) -> bool {
        self.region.is_none_or(|wanted| wanted == region) && (self.kind == MessageKind::Any || self.kind == kind())
    }

    fn takes_message(self, message: &PeerMessage) -> bool {
        self.takes(message.region, || kind_of(message))
    }

    /// Whether a frame has such a message. The first frame of a snapshot stands for its whole connection.
    fn is_in(self, frame: &Bytes) -> bool {
        match snapshot_part(frame) {
            Some(transfer::Part::Header(header)) => self.takes(header.meta.region.id, || MessageKind::Snapshot),
            _ => messages(frame).any(|message| self.takes_message(&message)),
        }
    }

    /// One frame for each message, if the frame has several and the filter takes one of them.
    fn take_apart(self, frame: &Bytes) -> Option<Vec<Bytes>> {
        let all: Vec<_> = messages(frame).collect();
        let alone = |message: &PeerMessage| {
            let encoded = message.encode_to_vec();
            rpc::one_way_of(rpc::RAFT, peer::framed_len(&encoded), |out| peer::put_framed(&encoded, out))
        };
        let is_mixed = all.len() > 1 && all.iter().any(|message| self.takes_message(message));
        is_mixed.then(|| all.iter().map(|message| alone(message)).collect())
    }
}

/// Whether a leader's messages reach a follower of a region, and its answers come back. Either heartbeats or appends
/// are enough for that.
pub(super) fn can_lead(cluster: &Cluster, region: RegionId, leader: ProcessId, follower: ProcessId) -> bool {
    use MessageType::*;
    let passes = |from, to, kind| !cluster.sim().fabric().is_blocked(from, to, &frame(&[(region, kind)]));
    let exchanges = [(MsgHeartbeat, MsgHeartbeatResponse), (MsgAppend, MsgAppendResponse)];
    exchanges.into_iter().any(|(ask, answer)| passes(leader, follower, ask) && passes(follower, leader, answer))
}

/// A frame with an empty message of each region and kind.
fn frame(all: &[(RegionId, MessageType)]) -> Bytes {
    let mut body = Vec::new();
    for (region, kind) in all {
        let mut raft = eraftpb::Message::default();
        raft.set_msg_type(*kind);
        let raft = Some(raft.write_to_bytes().expect("the message is valid").into());
        peer::put_framed(&PeerMessage { region: *region, raft, ..Default::default() }.encode_to_vec(), &mut body);
    }
    rpc::one_way(rpc::RAFT, body.into())
}

fn body(frame: &Bytes, service: u32) -> Option<Bytes> {
    rpc::parse(frame.clone()).filter(|envelope| envelope.service == service).map(|envelope| envelope.body)
}

fn messages(frame: &Bytes) -> impl Iterator<Item = Box<PeerMessage>> {
    body(frame, rpc::RAFT).into_iter().flat_map(peer::framed)
}

fn snapshot_part(frame: &Bytes) -> Option<transfer::Part> {
    transfer::Frame::decode(body(frame, rpc::SNAPSHOT)?).ok()?.part
}

/// The kind of a message. Those without a name of their own are `any`.
fn kind_of(message: &PeerMessage) -> MessageKind {
    let raft = || Some(eraftpb::Message::parse_from_carllerche_bytes(message.raft.as_ref()?).ok()?.get_msg_type());
    match &message.extra {
        Some(ExtraMessage::HibernateRequest(_) | ExtraMessage::HibernateResponse(_)) => MessageKind::Hibernate,
        Some(ExtraMessage::CheckStalePeer(_)) => MessageKind::StaleCheck,
        Some(ExtraMessage::PeerRemoved(_) | ExtraMessage::PeerDestroyed(_)) => MessageKind::PeerRemoved,
        Some(ExtraMessage::RequestRollback(_) | ExtraMessage::RegionMerged(_)) => MessageKind::Merge,
        Some(ExtraMessage::PreloadRegion(_)) => MessageKind::Preload,
        None => match raft() {
            Some(MessageType::MsgAppend) => MessageKind::Append,
            Some(MessageType::MsgAppendResponse) => MessageKind::AppendResponse,
            Some(MessageType::MsgHeartbeat) => MessageKind::Heartbeat,
            Some(MessageType::MsgHeartbeatResponse) => MessageKind::HeartbeatResponse,
            Some(MessageType::MsgRequestPreVote) => MessageKind::PreVote,
            Some(MessageType::MsgRequestPreVoteResponse) => MessageKind::PreVoteResponse,
            Some(MessageType::MsgRequestVote) => MessageKind::Vote,
            Some(MessageType::MsgRequestVoteResponse) => MessageKind::VoteResponse,
            Some(MessageType::MsgReadIndex) => MessageKind::ReadIndex,
            Some(MessageType::MsgReadIndexResp) => MessageKind::ReadIndexResponse,
            Some(MessageType::MsgTransferLeader) => MessageKind::TransferLeader,
            Some(MessageType::MsgTimeoutNow) => MessageKind::TimeoutNow,
            _ => MessageKind::Any,
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_filter_takes_only_its_kind_and_region_out_of_a_frame() {
        let all = [(1, MessageType::MsgAppend), (2, MessageType::MsgAppend), (2, MessageType::MsgHeartbeat)];
        let selection = Selection { kind: MessageKind::Append, region: Some(2) };
        let parts = selection.take_apart(&frame(&all)).expect("the frame has such a message");
        assert_eq!(parts, all.map(|message| frame(&[message])));
        assert_eq!(parts.iter().map(|part| selection.is_in(part)).collect::<Vec<_>>(), [false, true, false]);
        assert_eq!(selection.take_apart(&frame(&[all[0], all[2]])), None);
    }
}
