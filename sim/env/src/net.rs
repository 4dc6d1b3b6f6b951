//! The network of a process: connections that carry frames.

use std::{
    future::Future,
    io,
    task::{Context, Poll},
    time::Duration,
};

use bytes::Bytes;

use crate::BoxFuture;

/// A connection on which nothing passes for so long is broken, for both sides. Keepalives find it out.
pub const SILENCE_MAX: Duration = Duration::from_secs(13);

/// The largest frame.
pub const FRAME_BYTES_MAX: usize = 64 << 20;

/// Returns `InvalidInput` for a frame that no [`FrameSender`] may accept.
#[inline]
pub fn check_frame(frame: &[u8]) -> io::Result<()> {
    if frame.len() <= FRAME_BYTES_MAX {
        return Ok(());
    }
    let detail = format!("the frame has {} bytes; the limit is {FRAME_BYTES_MAX}", frame.len());
    Err(io::Error::new(io::ErrorKind::InvalidInput, detail))
}

/// The guarantees of a connection for its frames.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Delivery {
    /// Frames arrive once and in order until the connection breaks.
    Ordered,
    /// Each frame may be lost, duplicated, delayed or overtaken. Raft messages survive that.
    Lossy,
}

/// Connections to other processes, by address.
pub trait Net: Send + Sync {
    /// Listens at an address of this process.
    fn listen<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Listener>>>;
    /// Connects to the process that listens at `address`; `ConnectionRefused` if there is none.
    fn connect<'a>(&'a self, address: &'a str, delivery: Delivery) -> BoxFuture<'a, io::Result<Connection>>;
}

/// Accepts connections at one address.
pub trait Listener: Send {
    /// The next connection.
    fn accept(&mut self) -> BoxFuture<'_, io::Result<Connection>>;
}

/// Both halves of a connection. It closes when both are dropped.
///
/// * If one side drops its sender, the other side receives the frames that were sent before, and
///   then `UnexpectedEof`. It can still answer.
/// * If one side drops its receiver, it discards what arrives. The other side can go on sending.
/// * If one side drops both, the other side still receives the frames that were sent before. Its
///   own sends fail after a while.
/// * If a process exits or is killed, the other side gets either error. So `UnexpectedEof` does not mean that a
///   transfer is complete. Frames are lost if more than 64 KiB were under way.
///
/// The module [`contract`](crate::contract) tests these rules.
pub struct Connection {
    /// Sends to the other side.
    pub sender: Box<dyn FrameSender>,
    /// Receives from the other side.
    pub receiver: Box<dyn FrameReceiver>,
}

/// Sends frames.
pub trait FrameSender: Send + Sync {
    /// Queues a frame. It returns `ConnectionReset` once the connection is known to be closed or
    /// broken, and `InvalidInput` above [`FRAME_BYTES_MAX`]. A queued frame is lost if the connection breaks later.
    fn send(&self, frame: Bytes) -> io::Result<()>;
    /// Bytes in the queue.
    fn queued_bytes(&self) -> usize;
    /// Waits until the queue is short enough to send more.
    fn ready(&self) -> BoxFuture<'_, io::Result<()>>;
}

/// Receives frames.
pub trait FrameReceiver: Send {
    /// Polls for the next frame. Only the context of the last call is woken.
    ///
    /// The error is `UnexpectedEof` if the other side closed the connection, and `ConnectionReset`
    /// if the connection broke.
    fn poll_recv(&mut self, context: &mut Context<'_>) -> Poll<io::Result<Bytes>>;
}

impl dyn FrameReceiver + '_ {
    /// The next frame, with the errors of [`poll_recv`](FrameReceiver::poll_recv). Dropping the
    /// future loses no frame.
    pub fn recv(&mut self) -> impl Future<Output = io::Result<Bytes>> + Send + Unpin + '_ {
        std::future::poll_fn(|context| self.poll_recv(context))
    }
}
