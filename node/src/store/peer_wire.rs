//! Negotiates the wire version of a connection between two stores, and reads the messages that
//! arrive on it.
//!
//! Frames travel one way, from the store that connected. The other store answers with a greeting,
//! which names the newest version that it speaks. From then on the sender uses the newest version
//! that both stores speak. Until the greeting arrives, the sender uses the oldest version, which
//! every release understands. So releases can mix, and no store has to know the release of another
//! one.

use bytes::Bytes;
use prost::Message as _;

use super::{admission::Admission, fact::lifecycle::Fact};
use crate::{
    env::{Connection, Env},
    release::WIRE_BATCHED,
    rpc,
    wire::peer::{Greeting, MessageReader, framed},
};

/// Delivers the messages of a connection from a peer store, until the connection ends.
pub(super) async fn session(env: Env, own: u8, first: Bytes, mut connection: Connection, mut admission: Admission) {
    // If the connection is already broken, the next read fails.
    let _ = connection.sender.send(rpc::one_way(rpc::RAFT, Greeting { wire: u32::from(own) }.encode_to_vec().into()));
    let mut reader = MessageReader::default();
    let mut next = Some(first);
    while let Some(body) = next {
        // If a message does not parse, the rest of the frame is lost.
        if own >= WIRE_BATCHED || framed(body.clone()).nth(1).is_none() {
            for message in reader.framed(body) {
                admission.deliver(message).await;
            }
        } else {
            env.emit(Fact::FrameNotUnderstood { messages: framed(body).count() as u64 });
        }
        let frame = connection.receiver.recv().await.ok().and_then(rpc::parse);
        next = frame.filter(|frame| frame.service == rpc::RAFT).map(|frame| frame.body);
    }
}

/// The version that a greeting offers. `None` if the frame is not a greeting.
pub(super) fn greeted(frame: Bytes) -> Option<u8> {
    let frame = rpc::parse(frame).filter(|frame| frame.service == rpc::RAFT)?;
    let greeting = Greeting::decode(frame.body).ok()?;
    u8::try_from(greeting.wire).ok().filter(|version| *version > 0)
}
