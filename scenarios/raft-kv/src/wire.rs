//! The frames that nodes and clients exchange.

use std::io;

use protobuf::Message as _;
use raft::prelude::{Message, MessageType};
use reenact::Bytes;
use serde::{Deserialize, Serialize, de::DeserializeOwned};

use crate::Release;

/// A frame that is sent to a node.
#[derive(Serialize, Deserialize)]
pub enum Frame {
    Raft { group: u64, message: Bytes },
    Request(Request),
}

#[derive(Clone, Serialize, Deserialize)]
pub enum Request {
    Read { key: u64 },
    Write { key: u64, value: u64 },
    Split { key: u64 },
    Compact,
    Release,
    Finalize,
    Recover { voters: Vec<u64> },
}

#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub enum Reply {
    Done,
    Value(Option<u64>),
    Release(Release),
    /// The request had no effect, and may succeed later or on another node.
    Retry,
    /// The request is invalid.
    Refused,
}

impl Frame {
    pub fn raft(group: u64, message: &Message) -> Self {
        Self::Raft { group, message: message.write_to_bytes().expect("raft messages have no required fields").into() }
    }
}

pub fn encode(value: &impl Serialize) -> Bytes {
    postcard::to_vec(value).expect("postcard supports all frames").into()
}

pub fn decode<T: DeserializeOwned>(bytes: &[u8]) -> io::Result<T> {
    postcard::from_bytes(bytes).map_err(io::Error::other)
}

/// The kinds of messages between nodes.
pub const MESSAGE_KINDS: [&str; 5] = ["vote", "append", "append-response", "heartbeat", "snapshot"];

/// Returns one of [`MESSAGE_KINDS`] for a raft frame, and `other` for any other frame.
pub fn message_kind(frame: &[u8]) -> &'static str {
    use MessageType::*;
    let Ok(Frame::Raft { message, .. }) = decode(frame) else { return "other" };
    match Message::parse_from_bytes(&message).map(|message| message.msg_type) {
        Ok(MsgRequestPreVote | MsgRequestPreVoteResponse | MsgRequestVote | MsgRequestVoteResponse) => "vote",
        Ok(MsgAppend) => "append",
        Ok(MsgAppendResponse) => "append-response",
        Ok(MsgHeartbeat | MsgHeartbeatResponse) => "heartbeat",
        Ok(MsgSnapshot) => "snapshot",
        _ => "other",
    }
}
