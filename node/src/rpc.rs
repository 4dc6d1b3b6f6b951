//! Concurrent requests and answers over one ordered connection.
//!
//! A [`Caller`] sends requests and [`serve`] answers them. Each frame is an [`Envelope`], whose id
//! matches an answer to its request. Answers can come in any order. If a call fails, its error says
//! whether the server may have executed the request. The caller needs this to decide whether to
//! retry.
//!
//! There are no tasks or timers per request. One task reads the connection, and one task watches
//! the deadlines of all its calls.

mod caller;
mod serve;

use bytes::Bytes;
use prost::{
    Message,
    encoding::{self, WireType},
};

pub use caller::{CallError, Caller};
pub use serve::{Handler, Reply, Server, serve};

use crate::{env::BoxFuture, wire::Envelope};

/// Client requests to stores.
pub const KV: u32 = 1;
/// Requests to the placement driver.
pub const PLACEMENT: u32 = 2;
/// Snapshots between stores. The session takes over the connection after its first frame.
pub const SNAPSHOT: u32 = 3;
/// Raft messages between stores. They are one-way frames on lossy connections.
pub const RAFT: u32 = 4;

/// The maximum length of a frame's header.
const HEADER_BYTES_MAX: usize = 32;

/// The service of an answer to a refused request. The server did nothing, and the body says why.
const REFUSED: u32 = u32::MAX;
/// The service of an answer to an abandoned request. The server may have executed it. The body says
/// why.
const ABANDONED: u32 = u32::MAX - 1;

/// Encodes a frame that needs no answer.
pub fn one_way(service: u32, body: Bytes) -> Bytes {
    frame(0, service, &body)
}

/// Like [`one_way`], but `write` writes the body of `len` bytes directly into the frame.
pub fn one_way_of(service: u32, len: usize, write: impl FnOnce(&mut Vec<u8>)) -> Bytes {
    let mut out = Vec::with_capacity(len + HEADER_BYTES_MAX);
    put_body(service, len, &mut out);
    let header_end = out.len();
    write(&mut out);
    assert_eq!(out.len(), header_end + len, "the body has a different length than its header says");
    out.into()
}

/// Decodes a frame. Returns `None` if it is malformed.
pub fn parse(frame: Bytes) -> Option<Envelope> {
    Envelope::decode(frame).ok()
}

/// Encodes an [`Envelope`] without an extra copy of its body.
fn frame(id: u64, service: u32, body: &Bytes) -> Bytes {
    let mut out = Vec::with_capacity(body.len() + HEADER_BYTES_MAX);
    if id != 0 {
        encoding::uint64::encode(1, &id, &mut out);
    }
    put_body(service, body.len(), &mut out);
    out.extend_from_slice(body);
    out.into()
}

fn put_body(service: u32, len: usize, out: &mut Vec<u8>) {
    encoding::uint32::encode(2, &service, out);
    encoding::encode_key(3, WireType::LengthDelimited, out);
    encoding::encode_varint(len as u64, out);
}

/// The task of a handler that took over a connection. It stops together with the server.
pub type Session = BoxFuture<'static, ()>;

#[cfg(test)]
mod tests;
