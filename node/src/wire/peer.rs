//! The messages between stores: raft messages, and the few others that peers exchange.
//!
//! Messages to the same store share a frame. Frames travel one way on lossy connections. So a
//! message can be lost, duplicated, delayed or overtaken, and a sender that needs an answer has to
//! repeat it.
//!
//! A frame is a protobuf message with one repeated field, the messages in the order in which they
//! were sent. Most of a store's work is to send and receive these frames. That is why
//! [`put_framed`] builds a frame from encoded messages, and [`framed`] decodes one message at a
//! time.

use bytes::{Buf as _, BufMut as _, Bytes};
use prost::{
    Message as _,
    encoding::{self, WireType},
};
use sorted_vector_map::SortedVectorMap;

use crate::region::{Epoch, Peer, Region, RegionId};

/// The field of a frame that holds the messages.
const MESSAGES: u32 = 1;
/// The field of a message that holds the raft message.
const RAFT: u32 = 7;

fn put_bytes_header(field: u32, len: usize, out: &mut Vec<u8>) {
    encoding::encode_key(field, WireType::LengthDelimited, out);
    encoding::encode_varint(len as u64, out);
}

/// The number of bytes that an encoded message takes in a frame.
pub fn framed_len(message: &[u8]) -> usize {
    encoding::key_len(MESSAGES) + encoding::encoded_len_varint(message.len() as u64) + message.len()
}

/// Appends an encoded message to a frame.
pub fn put_framed(message: &[u8], out: &mut Vec<u8>) {
    put_bytes_header(MESSAGES, message.len(), out);
    out.put_slice(message);
}

/// Decodes the messages of a frame, up to the first one that does not parse.
pub fn framed(frame: Bytes) -> impl Iterator<Item = Box<PeerMessage>> {
    parts(frame).map_while(|message| PeerMessage::decode(message).ok().map(Box::new))
}

/// Returns the encoded messages of a frame.
fn parts(mut frame: Bytes) -> impl Iterator<Item = Bytes> {
    std::iter::from_fn(move || {
        // Return early at the end of the frame, because an error would be boxed.
        if frame.is_empty() {
            return None;
        }
        let (field, wire_type) = encoding::decode_key(&mut frame).ok()?;
        let len = usize::try_from(encoding::decode_varint(&mut frame).ok()?).ok()?;
        if (field, wire_type) != (MESSAGES, WireType::LengthDelimited) || len > frame.remaining() {
            return None;
        }
        Some(frame.split_to(len))
    })
}

/// Decodes messages faster than [`framed`]. It keeps the header of the last message of each region.
/// The next message most often has the same header, which is then not decoded again.
#[derive(Debug, Default)]
pub struct MessageReader(SortedVectorMap<RegionId, (Bytes, PeerMessage)>);

impl MessageReader {
    pub fn framed(&mut self, frame: Bytes) -> impl Iterator<Item = Box<PeerMessage>> {
        parts(frame).map_while(|message| self.message(message))
    }

    fn message(&mut self, bytes: Bytes) -> Option<Box<PeerMessage>> {
        // A message begins with its region.
        let mut rest = &bytes[..];
        let region = match encoding::decode_key(&mut rest) {
            Ok((1, WireType::Varint)) => encoding::decode_varint(&mut rest).ok()?,
            _ => 0,
        };
        if let Some((header, known)) = self.0.get(&region)
            && let Some(raft) = raft_after(header, &bytes)
        {
            let mut message = Box::new(known.clone());
            message.raft = Some(raft);
            return Some(message);
        }
        let message = Box::new(PeerMessage::decode(bytes.clone()).ok()?);
        if let Some(raft) = &message.raft {
            let tail = encoding::key_len(RAFT) + encoding::encoded_len_varint(raft.len() as u64) + raft.len();
            let header = Bytes::copy_from_slice(&bytes[..bytes.len().saturating_sub(tail)]);
            // Keep the header only if the raft message is the last field.
            if raft_after(&header, &bytes).as_ref() == Some(raft)
                && let Ok(known) = PeerMessage::decode(header.clone())
                && known.region == region
            {
                self.0.insert(region, (header, known));
            }
        }
        Some(message)
    }
}

/// Returns the raft message of a message that has this header and no other field.
fn raft_after(header: &[u8], message: &Bytes) -> Option<Bytes> {
    let mut rest = message.strip_prefix(header)?;
    if encoding::decode_key(&mut rest).ok()? != (RAFT, WireType::LengthDelimited) {
        return None;
    }
    let len = encoding::decode_varint(&mut rest).ok()?;
    (len == rest.len() as u64).then(|| message.slice(message.len() - rest.len()..))
}

/// The encoded fields of a message, except for its content. All messages from one peer to another
/// have the same header, until the region changes.
#[derive(Clone, Debug)]
pub struct MessageHeader(Vec<u8>);

impl MessageHeader {
    /// Encodes the header of a message that has no content yet.
    pub fn of(message: &PeerMessage) -> MessageHeader {
        assert!(message.raft.is_none() && message.extra.is_none(), "a header has no content");
        MessageHeader(message.encode_to_vec())
    }

    /// Encodes a message with this header and a raft message of `len` bytes, which `write` writes
    /// in place.
    pub fn raft(&self, len: usize, write: impl FnOnce(&mut [u8])) -> Vec<u8> {
        let header = encoding::key_len(RAFT) + encoding::encoded_len_varint(len as u64);
        let mut out = Vec::with_capacity(self.0.len() + header + len);
        out.put_slice(&self.0);
        put_bytes_header(RAFT, len, &mut out);
        let start = out.len();
        out.resize(start + len, 0);
        write(&mut out[start..]);
        out
    }
}

/// The first frame of a store to a store that connects to it.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub struct Greeting {
    /// The newest version of this wire that the store speaks.
    #[prost(uint32, tag = "1")]
    pub wire: u32,
}

/// A message from one peer to another peer of the same region.
#[derive(Clone, PartialEq, prost::Message)]
pub struct PeerMessage {
    #[prost(uint64, tag = "1")]
    pub region: RegionId,
    #[prost(message, required, tag = "2")]
    pub from: Peer,
    #[prost(message, required, tag = "3")]
    pub to: Peer,
    /// The epoch of the sender's region.
    #[prost(message, required, tag = "4")]
    pub epoch: Epoch,
    /// The start of the sender's range.
    #[prost(bytes = "bytes", tag = "5")]
    pub start: Bytes,
    /// The exclusive end of the sender's range. An empty end means the end of the key space.
    #[prost(bytes = "bytes", tag = "6")]
    pub end: Bytes,
    /// A raft message, as raft-rs encodes it.
    #[prost(bytes = "bytes", optional, tag = "7")]
    pub raft: Option<Bytes>,
    /// A message that is not for raft-rs. A peer message has either this one or a raft message.
    #[prost(oneof = "ExtraMessage", tags = "8, 9, 10, 11, 12, 13, 14, 15")]
    pub extra: Option<ExtraMessage>,
}

/// A message that is not for raft-rs.
#[derive(Clone, PartialEq, prost::Oneof)]
pub enum ExtraMessage {
    /// The receiver was removed from the region, and has to destroy itself.
    #[prost(message, tag = "8")]
    PeerRemoved(Nothing),
    /// The leader asks a follower to hibernate. A follower that has all entries hibernates and
    /// answers.
    #[prost(message, tag = "9")]
    HibernateRequest(Hibernate),
    /// A follower hibernates.
    #[prost(message, tag = "10")]
    HibernateResponse(Hibernate),
    /// A peer without a leader asks whether it still belongs to the region.
    #[prost(message, tag = "11")]
    CheckStalePeer(Nothing),
    /// The leader is about to transfer leadership. The receiver should load the region into its
    /// cache, because the leader has it there.
    #[prost(message, tag = "12")]
    PreloadRegion(Nothing),
    /// A peer of a region that is prepared for a merge asks its leader to roll the merge back.
    #[prost(message, tag = "13")]
    RequestRollback(RequestRollback),
    /// The region of the receiver was merged into another one.
    #[prost(message, tag = "14")]
    RegionMerged(RegionMerged),
    /// The sender was destroyed, although its region may still list it after an unsafe recovery.
    #[prost(message, tag = "15")]
    PeerDestroyed(Nothing),
}

/// An empty message.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub struct Nothing {}

/// The state in which a region hibernates.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub struct Hibernate {
    /// The term of the leader.
    #[prost(uint64, tag = "1")]
    pub term: u64,
    /// The last index of the log. It is committed and applied.
    #[prost(uint64, tag = "2")]
    pub index: u64,
}

/// A peer's request to roll a merge back.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub struct RequestRollback {
    /// The index of the `PrepareMerge`.
    #[prost(uint64, tag = "1")]
    pub commit: u64,
    /// True if the merge can never happen, because the target has changed without it. False if the
    /// target only has no peer on this store any more.
    #[prost(bool, tag = "2")]
    pub sure: bool,
}

/// A merge that the receiver has missed.
#[derive(Clone, PartialEq, prost::Message)]
pub struct RegionMerged {
    /// The target of the merge, at the epoch that the source was prepared for.
    #[prost(message, required, tag = "1")]
    pub target: Region,
}

#[cfg(test)]
mod tests {
    use super::*;

    fn message() -> PeerMessage {
        let from = Peer { id: 7, store: 1, ..Peer::default() };
        let to = Peer { id: 300, store: 2, ..Peer::default() };
        let epoch = Epoch { conf_ver: 3, version: 200 };
        PeerMessage { region: 5, from, to, epoch, start: "k1".into(), end: Bytes::new(), raft: None, extra: None }
    }

    fn with_raft(raft: impl Into<Bytes>) -> PeerMessage {
        PeerMessage { raft: Some(raft.into()), ..message() }
    }

    fn with_extra() -> PeerMessage {
        PeerMessage { extra: Some(ExtraMessage::CheckStalePeer(Nothing {})), ..message() }
    }

    #[test]
    fn a_header_and_a_raft_message_encode_the_whole_message() {
        let raft = vec![9; 300];
        let encoded = MessageHeader::of(&message()).raft(raft.len(), |out| out.copy_from_slice(&raft));
        assert_eq!(encoded, with_raft(raft).encode_to_vec());
    }

    #[test]
    fn the_reader_decodes_the_same_messages_as_framed() {
        let raft =
            |version: u64, raft: &'static str| PeerMessage { epoch: Epoch { conf_ver: 3, version }, ..with_raft(raft) };
        let all =
            [raft(200, "one"), with_extra(), raft(200, "two"), raft(201, ""), raft(200, "three"), raft(200, "four")];
        let mut reader = MessageReader::default();
        for message in &all {
            let mut frame = Vec::new();
            put_framed(&message.encode_to_vec(), &mut frame);
            let read: Vec<_> = reader.framed(frame.into()).map(|message| *message).collect();
            assert_eq!(read, std::slice::from_ref(message));
        }
        // Two encoded messages in a row decode as one message. The second raft message counts.
        let odd = [raft(200, "five").encode_to_vec(), raft(202, "six").encode_to_vec()].concat();
        let mut frame = Vec::new();
        put_framed(&odd, &mut frame);
        let read: Vec<_> = reader.framed(frame.clone().into()).collect();
        assert_eq!(read, framed(frame.into()).collect::<Vec<_>>());
    }

    #[test]
    fn a_torn_frame_loses_only_its_last_message() {
        let sent = [with_extra(), with_raft("raft")];
        let mut frame = Vec::new();
        for message in &sent {
            put_framed(&message.encode_to_vec(), &mut frame);
        }
        assert_eq!(frame.len(), sent.iter().map(|message| framed_len(&message.encode_to_vec())).sum::<usize>());
        let all: Vec<_> = framed(frame.clone().into()).map(|message| *message).collect();
        assert_eq!(all, sent);
        frame.pop();
        assert_eq!(framed(frame.into()).count(), 1);
    }
}
