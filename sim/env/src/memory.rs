//! An in-memory network for unit tests.
//!
//! Frames arrive immediately and in order. [`env`] combines it with real files, and [`TestEnv`] with in-memory ones.

mod test_env;

use std::{
    collections::BTreeMap,
    io::{self, ErrorKind},
    path::Path,
    sync::{
        Arc, Weak,
        atomic::{AtomicUsize, Ordering},
    },
    task::{Context, Poll, ready},
};

use bytes::Bytes;
use parking_lot::Mutex;
use serde::Serialize;
use tokio::sync::{
    Notify,
    mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel},
};

pub use test_env::{MemDisk, RecordedFacts, TestEnv, run};

use super::{BoxFuture, Connection, Delivery, Env, FrameReceiver, FrameSender, Listener, Net, real};

/// `ready` waits while more bytes than this are queued.
const QUEUED_BYTES_HIGH: usize = 1 << 20;

/// The network: a queue of new connections for each address.
#[derive(Default)]
pub struct MemoryNet(Mutex<BTreeMap<String, UnboundedSender<Connection>>>);

struct MemorySender {
    frames: UnboundedSender<Bytes>,
    queue: Arc<Queue>,
    /// Both halves of this side hold it.
    _side: Arc<()>,
    other_side: Weak<()>,
}

struct MemoryReceiver {
    frames: UnboundedReceiver<Bytes>,
    queue: Arc<Queue>,
    _side: Arc<()>,
}

/// The length of a queue of frames.
#[derive(Default)]
struct Queue {
    bytes: AtomicUsize,
    shorter: Notify,
}

struct MemoryListener(UnboundedReceiver<Connection>);

/// An environment on this network, with files below `root`. Its events are discarded.
pub fn env<E: Serialize + 'static>(root: &Path, net: &Arc<MemoryNet>) -> Env<E> {
    let env = real::env(root, None).expect("the directory of a test can be used");
    Env { net: Arc::clone(net) as Arc<dyn Net>, ..env }
}

/// Both sides of a connection.
fn pair() -> (Connection, Connection) {
    let sides = [Arc::new(()), Arc::new(())];
    let half = |from: &Arc<()>, to: &Arc<()>| {
        let (frames, waiting) = unbounded_channel();
        let queue = Arc::<Queue>::default();
        let sender =
            MemorySender { frames, queue: Arc::clone(&queue), _side: Arc::clone(from), other_side: Arc::downgrade(to) };
        (Box::new(sender), Box::new(MemoryReceiver { frames: waiting, queue, _side: Arc::clone(to) }))
    };
    let (to_right, from_left) = half(&sides[0], &sides[1]);
    let (to_left, from_right) = half(&sides[1], &sides[0]);
    (Connection { sender: to_right, receiver: from_right }, Connection { sender: to_left, receiver: from_left })
}

impl Net for MemoryNet {
    fn listen<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Listener>>> {
        let (accept, connections) = unbounded_channel();
        self.0.lock().insert(address.to_owned(), accept);
        Box::pin(async move { Ok(Box::new(MemoryListener(connections)) as Box<dyn Listener>) })
    }

    fn connect<'a>(&'a self, address: &'a str, _: Delivery) -> BoxFuture<'a, io::Result<Connection>> {
        Box::pin(async move {
            let (here, there) = pair();
            let accepted = self.0.lock().get(address).is_some_and(|accept| accept.send(there).is_ok());
            if accepted { Ok(here) } else { Err(ErrorKind::ConnectionRefused.into()) }
        })
    }
}

impl Listener for MemoryListener {
    fn accept(&mut self) -> BoxFuture<'_, io::Result<Connection>> {
        Box::pin(async { self.0.recv().await.ok_or_else(|| ErrorKind::NotConnected.into()) })
    }
}

impl MemorySender {
    fn check(&self) -> io::Result<()> {
        if self.other_side.strong_count() == 0 { Err(ErrorKind::ConnectionReset.into()) } else { Ok(()) }
    }
}

impl FrameSender for MemorySender {
    fn send(&self, frame: Bytes) -> io::Result<()> {
        crate::check_frame(&frame)?;
        self.check()?;
        let len = frame.len();
        self.queue.bytes.fetch_add(len, Ordering::Relaxed);
        if self.frames.send(frame).is_err() {
            // The other side has dropped its receiver and discards the frame.
            self.queue.shrink(len);
        }
        Ok(())
    }

    fn queued_bytes(&self) -> usize {
        self.queue.bytes.load(Ordering::Relaxed)
    }

    fn ready(&self) -> BoxFuture<'_, io::Result<()>> {
        Box::pin(async {
            loop {
                let mut shorter = std::pin::pin!(self.queue.shorter.notified());
                shorter.as_mut().enable();
                self.check()?;
                if self.queued_bytes() <= QUEUED_BYTES_HIGH {
                    return Ok(());
                }
                shorter.await;
            }
        })
    }
}

impl Queue {
    fn shrink(&self, len: usize) {
        self.bytes.fetch_sub(len, Ordering::Relaxed);
        self.shorter.notify_waiters();
    }
}

impl FrameReceiver for MemoryReceiver {
    fn poll_recv(&mut self, context: &mut Context<'_>) -> Poll<io::Result<Bytes>> {
        let frame = ready!(self.frames.poll_recv(context));
        Poll::Ready(
            frame.inspect(|frame| self.queue.shrink(frame.len())).ok_or_else(|| ErrorKind::UnexpectedEof.into()),
        )
    }
}

impl Drop for MemoryReceiver {
    fn drop(&mut self) {
        self.frames.close();
        while let Ok(frame) = self.frames.try_recv() {
            self.queue.shrink(frame.len());
        }
    }
}
