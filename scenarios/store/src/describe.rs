//! Formats the store's network frames as readable text for traces.

use bytes::Bytes;
use node::{
    rpc,
    wire::{
        kv,
        peer::{self, PeerMessage},
        placement, transfer,
    },
};
use prost::Message as _;

use crate::sim_env::event::Direction;

/// Describes the content of a frame, such as `region 3, peer 7 to peer 4: MsgAppend term 6 index 12`.
pub fn frame(direction: Direction, bytes: &[u8]) -> String {
    let Some(envelope) = rpc::parse(Bytes::copy_from_slice(bytes)) else { return "unreadable".to_owned() };
    let body = envelope.body;
    let described = match (envelope.service, direction) {
        (rpc::KV, Direction::ToServer) => kv::Request::decode(body).ok().and_then(|request| {
            let region = request.region;
            request.ask.map(|ask| format!("request {} region {region}: {ask:?}", envelope.id))
        }),
        (rpc::KV, Direction::ToClient) => kv::Response::decode(body)
            .ok()
            .and_then(|response| response.answer.map(|answer| format!("answer {}: {answer:?}", envelope.id))),
        (rpc::PLACEMENT, Direction::ToServer) => placement::Request::decode(body)
            .ok()
            .and_then(|request| request.ask.map(|ask| format!("placement request {}: {ask:?}", envelope.id))),
        (rpc::PLACEMENT, Direction::ToClient) => placement::Response::decode(body)
            .ok()
            .and_then(|response| response.answer.map(|answer| format!("placement answer {}: {answer:?}", envelope.id))),
        (rpc::SNAPSHOT, _) => transfer::Frame::decode(body).ok().map(|frame| format!("snapshot {}", part(&frame))),
        (rpc::RAFT, Direction::ToServer) => {
            Some(peer::framed(body).map(|message| peer_message(&message)).collect::<Vec<_>>().join("; "))
        }
        (rpc::RAFT, Direction::ToClient) => Some("greeting".to_owned()),
        _ => Some(format!("refused {}: {}", envelope.id, String::from_utf8_lossy(&body))),
    };
    described.unwrap_or_else(|| "unreadable".to_owned())
}

fn part(frame: &transfer::Frame) -> String {
    match &frame.part {
        Some(transfer::Part::Chunk(_)) => "chunk".to_owned(),
        other => format!("{other:?}"),
    }
}

fn peer_message(message: &PeerMessage) -> String {
    let (region, from, to) = (message.region, message.from.id, message.to.id);
    let content = match (&message.raft, &message.extra) {
        (Some(raft), _) => raft_message(raft),
        (None, Some(extra)) => format!("{extra:?}"),
        (None, None) => "nothing".to_owned(),
    };
    format!("region {region}, peer {from} to peer {to}: {content}")
}

fn raft_message(bytes: &Bytes) -> String {
    use protobuf::Message as _;
    use raft::eraftpb::MessageType;
    let Ok(message) = raft::eraftpb::Message::parse_from_carllerche_bytes(bytes) else {
        return "unreadable".to_owned();
    };
    let mut text = format!("{:?} term {} index {}", message.get_msg_type(), message.term, message.index);
    let facts = [("log term", message.log_term), ("commit", message.commit), ("entries", message.entries.len() as u64)];
    for (name, value) in facts {
        if value > 0 {
            text.push_str(&format!(" {name} {value}"));
        }
    }
    let is_vote =
        matches!(message.get_msg_type(), MessageType::MsgRequestVoteResponse | MessageType::MsgRequestPreVoteResponse);
    match message.reject {
        true => text.push_str(" rejected"),
        false if is_vote => text.push_str(" granted"),
        false => {}
    }
    text
}
