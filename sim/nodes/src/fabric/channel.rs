//! The two halves of a connection.
//!
//! An *ordered* connection delivers frames once and in order. Frames that cannot get through wait.
//! A *lossy* connection may lose, duplicate, delay or reorder frames. Both break when the process
//! at either side ends.

use std::{
    collections::VecDeque,
    fmt, io,
    sync::{Arc, atomic::Ordering},
    task::{Context, Poll, Waker},
};

use bytes::Bytes;

use super::{Delivery, link::LinkCell};
use crate::{
    event::{Direction, Stamp},
    lock::Mutex,
    process::{Incarnation, ProcessId},
    simulation::Core,
};

/// [`Sender::ready`] waits while at least this many bytes are queued.
pub const WINDOW_BYTES: usize = 1 << 20;

/// Why a connection cannot be used.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Broken {
    /// No process listens at the address.
    #[error("connection refused: no process listens at the address")]
    Refused,
    /// The other process ended, or a rule broke the connection.
    #[error("connection reset")]
    Reset,
    /// The other side closed the connection.
    #[error("connection closed by the other side")]
    Closed,
    /// Another process listens at the address.
    #[error("address in use")]
    AddressInUse,
}

impl From<Broken> for io::Error {
    fn from(broken: Broken) -> Self {
        let kind = match broken {
            Broken::Refused => io::ErrorKind::ConnectionRefused,
            Broken::Reset => io::ErrorKind::ConnectionReset,
            Broken::Closed => io::ErrorKind::UnexpectedEof,
            Broken::AddressInUse => io::ErrorKind::AddrInUse,
        };
        io::Error::new(kind, broken)
    }
}

/// When a frame was sent.
#[derive(Clone, Copy)]
pub(crate) struct Sent {
    /// The number of the frame, counted in the order of sending.
    pub(crate) number: u64,
    /// The newest step of the trace.
    pub(crate) at: Stamp,
}

impl Core {
    /// The mark of a frame that is sent now.
    fn sent(&self) -> Sent {
        Sent { number: self.fabric.frames.fetch_add(1, Ordering::Relaxed), at: self.stamp() }
    }
}

/// The content of a pipe.
pub(crate) enum Packet {
    Frame(Bytes, Sent),
    /// The sender was dropped, and no frames follow.
    End,
}

/// One direction of a connection.
pub(crate) struct Pipe {
    pub(crate) connection: u64,
    pub(crate) from: Arc<Incarnation>,
    pub(crate) to: Arc<Incarnation>,
    pub(crate) direction: Direction,
    pub(crate) delivery: Delivery,
    pub(crate) link: Arc<LinkCell>,
    pub(crate) state: Mutex<PipeState>,
}

#[derive(Default)]
pub(crate) struct PipeState {
    pub(crate) inbox: VecDeque<Bytes>,
    pub(crate) queued_bytes: usize,
    pub(crate) last_due_ns: u64,
    /// Nothing passes any more.
    pub(crate) is_forgotten: bool,
    /// The sender ended before its kernel had the frames that are still under way.
    pub(crate) loses_rest: bool,
    pub(crate) stalled: VecDeque<Packet>,
    pub(crate) send_end: Option<Broken>,
    pub(crate) recv_end: Option<Broken>,
    /// The sender was dropped.
    pub(crate) no_sender: bool,
    /// The receiver was dropped. Frames that arrive are discarded.
    pub(crate) no_receiver: bool,
    pub(crate) reader: Option<Waker>,
    pub(crate) writers: Vec<Waker>,
}

impl Pipe {
    /// Whether the process that sends through `out` and receives from `input` knows the end of both.
    pub(crate) fn has_ended(out: &Pipe, input: &Pipe) -> bool {
        out.state.lock().send_end.is_some() && input.state.lock().recv_end.is_some()
    }

    pub(crate) fn is_forgotten(&self) -> bool {
        self.state.lock().is_forgotten
    }

    /// Makes all further sends fail.
    pub(crate) fn end_sending(&self, broken: Broken) {
        let writers = {
            let mut state = self.state.lock();
            state.send_end.get_or_insert(broken);
            state.stalled.clear();
            std::mem::take(&mut state.writers)
        };
        writers.into_iter().for_each(Waker::wake);
    }

    /// Ends receiving after the frames that have already arrived.
    pub(crate) fn end_receiving(&self, broken: Broken) {
        let reader = {
            let mut state = self.state.lock();
            state.recv_end.get_or_insert(broken);
            state.reader.take()
        };
        if let Some(reader) = reader {
            reader.wake();
        }
    }
}

/// A connection to another process.
pub struct Connection {
    /// Sends to the other side.
    pub sender: Sender,
    /// Receives from the other side.
    pub receiver: Receiver,
}

impl Connection {
    pub(crate) fn new(core: &Arc<Core>, out: &Arc<Pipe>, input: &Arc<Pipe>) -> Self {
        Connection {
            sender: Sender { core: core.clone(), out: out.clone(), input: input.clone() },
            receiver: Receiver { core: core.clone(), out: out.clone(), input: input.clone() },
        }
    }

    /// Both halves.
    pub fn split(self) -> (Sender, Receiver) {
        (self.sender, self.receiver)
    }
}

impl fmt::Debug for Connection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Connection({} {}->{})", self.number(), self.sender.out.from.process, self.sender.out.to.process)
    }
}

impl Connection {
    /// The number of the connection, counted in the order of connecting.
    pub fn number(&self) -> u64 {
        self.sender.out.connection
    }

    /// The process at the other side.
    pub fn peer(&self) -> ProcessId {
        self.sender.out.to.process
    }
}

/// Sends frames. Dropping it tells the other side that no frames follow.
pub struct Sender {
    core: Arc<Core>,
    out: Arc<Pipe>,
    input: Arc<Pipe>,
}

impl Sender {
    /// Sends a frame without waiting. The frame is lost if the connection breaks before it arrives.
    pub fn send(&self, frame: Bytes) -> Result<(), Broken> {
        if !self.out.from.is_alive() {
            return Err(Broken::Reset);
        }
        self.out.from.traffic.count_request();
        match self.core.fabric.rewrite(&self.out, &frame) {
            Some(frames) => frames.into_iter().try_for_each(|frame| self.send_as_it_is(frame)),
            None => self.send_as_it_is(frame),
        }
    }

    fn send_as_it_is(&self, frame: Bytes) -> Result<(), Broken> {
        {
            let mut state = self.out.state.lock();
            if let Some(broken) = state.send_end {
                return Err(broken);
            }
            state.queued_bytes += frame.len();
        }
        self.core.route(&self.out, &self.input, Packet::Frame(frame, self.core.sent()));
        Ok(())
    }

    /// Bytes that were sent and not yet received.
    pub fn queued_bytes(&self) -> usize {
        self.out.state.lock().queued_bytes
    }

    /// Waits until less than [`WINDOW_BYTES`] are queued.
    pub async fn ready(&self) -> Result<(), Broken> {
        std::future::poll_fn(|context| {
            if !self.out.from.is_alive() {
                return Poll::Pending;
            }
            let mut state = self.out.state.lock();
            if let Some(broken) = state.send_end {
                return Poll::Ready(Err(broken));
            }
            if state.queued_bytes < WINDOW_BYTES {
                return Poll::Ready(Ok(()));
            }
            self.out.from.traffic.count_wait();
            if !state.writers.iter().any(|waker| waker.will_wake(context.waker())) {
                state.writers.push(context.waker().clone());
            }
            Poll::Pending
        })
        .await
    }
}

impl Drop for Sender {
    fn drop(&mut self) {
        if !self.out.from.is_alive() {
            return;
        }
        let is_open = {
            let mut state = self.out.state.lock();
            state.no_sender = true;
            state.send_end.is_none()
        };
        if is_open {
            self.core.route(&self.out, &self.input, Packet::End);
        }
        let state = self.input.state.lock();
        if state.no_receiver && state.recv_end.is_none() {
            drop(state);
            self.core.close(&self.input);
        }
    }
}

/// Receives frames. After it was dropped, frames that arrive are discarded. If the sender was
/// dropped, too, further sends of the other side fail.
pub struct Receiver {
    core: Arc<Core>,
    out: Arc<Pipe>,
    input: Arc<Pipe>,
}

impl Receiver {
    /// The next frame. An error comes only after all frames that arrived before it.
    pub async fn recv(&mut self) -> Result<Bytes, Broken> {
        std::future::poll_fn(|context| self.poll_recv(context)).await
    }

    /// Polls for the next frame, like [`recv`](Receiver::recv). Only the context of the last call
    /// is woken.
    pub fn poll_recv(&mut self, context: &mut Context<'_>) -> Poll<Result<Bytes, Broken>> {
        if !self.input.to.is_alive() {
            return Poll::Pending;
        }
        let mut state = self.input.state.lock();
        if let Some(frame) = state.inbox.pop_front() {
            self.input.to.traffic.count_answer();
            let was_full = state.queued_bytes >= WINDOW_BYTES;
            state.queued_bytes -= frame.len();
            if was_full && state.queued_bytes < WINDOW_BYTES {
                let writers = std::mem::take(&mut state.writers);
                drop(state);
                writers.into_iter().for_each(Waker::wake);
            }
            return Poll::Ready(Ok(frame));
        }
        self.input.to.traffic.count_wait();
        if let Some(broken) = state.recv_end {
            return Poll::Ready(Err(broken));
        }
        match &mut state.reader {
            Some(reader) if reader.will_wake(context.waker()) => {}
            reader => *reader = Some(context.waker().clone()),
        }
        Poll::Pending
    }
}

impl Drop for Receiver {
    fn drop(&mut self) {
        if !self.input.to.is_alive() {
            return;
        }
        let (is_open, writers) = {
            let mut state = self.input.state.lock();
            state.no_receiver = true;
            let unread: usize = state.inbox.drain(..).map(|frame| frame.len()).sum();
            state.queued_bytes -= unread;
            (state.recv_end.is_none(), std::mem::take(&mut state.writers))
        };
        writers.into_iter().for_each(Waker::wake);
        if is_open && self.out.state.lock().no_sender {
            self.core.close(&self.input);
        }
    }
}
