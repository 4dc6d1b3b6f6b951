//! The real network: length-delimited frames over TCP.
//!
//! `send` passes a frame to the kernel at once, so that the process may exit right after it. Frames that do not fit
//! wait in a queue, which a task writes out. TCP loses nothing while a connection is open, so a lossy connection
//! differs in only one way: it drops frames when its queue is full.
//!
//! If a connection is closed with unread data, the kernel resets it, and the other side can lose the last frames. So a
//! task reads and discards whatever arrives after the receiver is dropped.

use std::{
    collections::VecDeque,
    io::{self, ErrorKind, IoSlice},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    task::{Context, Poll, ready},
    time::Duration,
};

use bytes::{Buf as _, Bytes};
use futures::{
    StreamExt,
    future::{Either, select},
};
use parking_lot::Mutex;
use socket2::{SockRef, TcpKeepalive};
use tokio::{
    io::{AsyncReadExt, Interest},
    net::{
        TcpListener, TcpStream,
        tcp::{OwnedReadHalf, OwnedWriteHalf},
    },
    sync::Notify,
};
use tokio_util::codec::{FramedRead, LengthDelimitedCodec};

use crate::{
    BoxFuture, Connection, Delivery, FRAME_BYTES_MAX, FrameReceiver, FrameSender, Listener, Net, SILENCE_MAX,
    check_frame,
};

/// `ready` waits while more bytes than this are queued.
const QUEUED_BYTES_HIGH: usize = 4 << 20;
/// A lossy connection drops frames while more bytes than this are queued.
const LOSSY_BYTES_MAX: usize = 64 << 20;
/// The most headers and frames that are written with one call.
const BATCH_MAX: usize = 128;
/// How long a closed connection waits until the other side closes it, too.
const LINGER: Duration = Duration::from_secs(1);
/// A closed connection discards at most this many bytes. They are more than a TCP window, so the
/// other side has received all frames by then.
const LINGER_BYTES: u64 = 8 << 20;

pub(super) struct RealNet;

struct RealListener(TcpListener);

struct RealSender {
    socket: Arc<OwnedWriteHalf>,
    queue: Arc<Queue>,
    delivery: Delivery,
}

/// The headers and frames that the kernel has not taken yet.
#[derive(Default)]
struct Unsent {
    parts: VecDeque<Bytes>,
    bytes: usize,
}

#[derive(Default)]
struct Queue {
    unsent: Mutex<Unsent>,
    has_no_sender: AtomicBool,
    /// Notified when a frame has to wait, and when the sender is dropped.
    work: Notify,
    is_broken: AtomicBool,
    /// Notified when the queue gets shorter and when the connection breaks.
    shorter: Notify,
    /// Notified when the sender was dropped and all its frames are written.
    written: Notify,
}

struct RealReceiver {
    /// `None` after the end.
    frames: Option<FramedRead<OwnedReadHalf, LengthDelimitedCodec>>,
    /// The error that ended the frames.
    end: ErrorKind,
    queue: Arc<Queue>,
}

impl Net for RealNet {
    fn listen<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Listener>>> {
        Box::pin(async move {
            let listener = TcpListener::bind(address).await?;
            Ok(Box::new(RealListener(listener)) as Box<dyn Listener>)
        })
    }

    fn connect<'a>(&'a self, address: &'a str, delivery: Delivery) -> BoxFuture<'a, io::Result<Connection>> {
        Box::pin(async move {
            let stream = TcpStream::connect(address).await?;
            refuse_self_connection(&SockRef::from(&stream))?;
            connection(stream, delivery)
        })
    }
}

impl Listener for RealListener {
    fn accept(&mut self) -> BoxFuture<'_, io::Result<Connection>> {
        Box::pin(async move { connection(self.0.accept().await?.0, Delivery::Ordered) })
    }
}

#[expect(clippy::disallowed_methods, reason = "this is the real runtime")]
fn connection(stream: TcpStream, delivery: Delivery) -> io::Result<Connection> {
    stream.set_nodelay(true)?;
    end_when_silent(&stream)?;
    let (read, write) = stream.into_split();
    let queue = Arc::new(Queue::default());
    let socket = Arc::new(write);
    tokio::spawn(send(Arc::clone(&socket), Arc::clone(&queue)));
    let codec = LengthDelimitedCodec::builder().max_frame_length(FRAME_BYTES_MAX).new_codec();
    let received = Some(FramedRead::new(read, codec));
    let receiver = RealReceiver { frames: received, end: ErrorKind::UnexpectedEof, queue: Arc::clone(&queue) };
    let sender = RealSender { socket, queue, delivery };
    Ok(Connection { sender: Box::new(sender), receiver: Box::new(receiver) })
}

/// If no server listens on a local port, Linux may choose that same port for the client. The socket then connects to
/// itself, and the client would read its own requests as answers.
fn refuse_self_connection(socket: &SockRef<'_>) -> io::Result<()> {
    if socket.local_addr()? != socket.peer_addr()? {
        return Ok(());
    }
    // A reset frees the port for the server at once.
    socket.set_linger(Some(Duration::ZERO))?;
    Err(ErrorKind::ConnectionRefused.into())
}

/// Keepalives notice a connection that a firewall has forgotten. They do not run while data waits for
/// its acknowledgement, so that time has the same limit.
fn end_when_silent(stream: &TcpStream) -> io::Result<()> {
    let (probes, pause) = (3, Duration::from_secs(1));
    let keepalive = TcpKeepalive::new().with_time(SILENCE_MAX - pause * probes).with_interval(pause);
    let socket = SockRef::from(stream);
    socket.set_tcp_keepalive(&keepalive.with_retries(probes))?;
    socket.set_tcp_user_timeout(Some(SILENCE_MAX))
}

/// Writes the queued frames until the sender is dropped or the connection breaks. Dropping the socket's last reference
/// then tells the other side that no more frames follow.
async fn send(socket: Arc<OwnedWriteHalf>, queue: Arc<Queue>) {
    let stream: &TcpStream = (*socket).as_ref();
    loop {
        let has_no_sender = queue.has_no_sender.load(Ordering::Acquire);
        if queue.unsent.lock().parts.is_empty() {
            if has_no_sender {
                break;
            }
            queue.work.notified().await;
        } else if stream.async_io(Interest::WRITABLE, || queue.unsent.lock().write_to(stream)).await.is_ok() {
            queue.shorter.notify_waiters();
        } else {
            queue.mark_broken();
            break;
        }
    }
    queue.written.notify_one();
}

impl Unsent {
    /// Makes one call that does not block, and removes the bytes that it wrote.
    fn write_to(&mut self, stream: &TcpStream) -> io::Result<()> {
        let slices: Vec<_> = self.parts.iter().take(BATCH_MAX).map(|part| IoSlice::new(part)).collect();
        let mut written = SockRef::from(stream).send_vectored(&slices)?;
        self.bytes -= written;
        while let Some(part) = self.parts.pop_front_if(|part| part.len() <= written) {
            written -= part.len();
        }
        if let Some(part) = self.parts.front_mut() {
            part.advance(written);
        }
        Ok(())
    }
}

/// Discards what arrives until the other side closes the connection, or this side has closed it and
/// the other side goes on sending.
#[expect(clippy::disallowed_methods, reason = "this is the real clock")]
async fn discard(mut read: OwnedReadHalf, queue: Arc<Queue>) {
    let mut sink = tokio::io::sink();
    let has_ended = {
        let (end, written) = (tokio::io::copy(&mut read, &mut sink), queue.written.notified());
        matches!(select(std::pin::pin!(end), std::pin::pin!(written)).await, Either::Left(_))
    };
    if has_ended {
        return;
    }
    let mut rest = read.take(LINGER_BYTES);
    let _ = tokio::time::timeout(LINGER, tokio::io::copy(&mut rest, &mut sink)).await;
}

impl Queue {
    fn mark_broken(&self) {
        self.is_broken.store(true, Ordering::Release);
        self.shorter.notify_waiters();
    }

    fn check(&self) -> io::Result<()> {
        if self.is_broken.load(Ordering::Acquire) { Err(ErrorKind::ConnectionReset.into()) } else { Ok(()) }
    }
}

impl FrameSender for RealSender {
    fn send(&self, frame: Bytes) -> io::Result<()> {
        self.queue.check()?;
        check_frame(&frame)?;
        let mut unsent = self.queue.unsent.lock();
        if self.delivery == Delivery::Lossy && unsent.bytes > LOSSY_BYTES_MAX {
            return Ok(());
        }
        let is_first = unsent.parts.is_empty();
        let header = Bytes::copy_from_slice(&(frame.len() as u32).to_be_bytes());
        unsent.bytes += header.len() + frame.len();
        unsent.parts.extend([header, frame]);
        // After an error, the task tries again, and marks the connection as broken.
        if is_first && (unsent.write_to((*self.socket).as_ref()).is_err() || !unsent.parts.is_empty()) {
            self.queue.work.notify_one();
        }
        Ok(())
    }

    fn queued_bytes(&self) -> usize {
        self.queue.unsent.lock().bytes
    }

    fn ready(&self) -> BoxFuture<'_, io::Result<()>> {
        Box::pin(async move {
            loop {
                let shorter = self.queue.shorter.notified();
                let mut shorter = std::pin::pin!(shorter);
                shorter.as_mut().enable();
                self.queue.check()?;
                if self.queued_bytes() <= QUEUED_BYTES_HIGH {
                    return Ok(());
                }
                shorter.await;
            }
        })
    }
}

impl Drop for RealSender {
    fn drop(&mut self) {
        self.queue.has_no_sender.store(true, Ordering::Release);
        self.queue.work.notify_one();
    }
}

impl FrameReceiver for RealReceiver {
    fn poll_recv(&mut self, context: &mut Context<'_>) -> Poll<io::Result<Bytes>> {
        let Some(frames) = &mut self.frames else { return Poll::Ready(Err(self.end.into())) };
        match ready!(frames.poll_next_unpin(context)) {
            Some(Ok(frame)) => Poll::Ready(Ok(frame.freeze())),
            // The other side can still receive.
            None => {
                self.frames = None;
                Poll::Ready(Err(self.end.into()))
            }
            Some(Err(error)) => {
                (self.frames, self.end) = (None, ErrorKind::ConnectionReset);
                self.queue.mark_broken();
                Poll::Ready(Err(io::Error::new(self.end, error)))
            }
        }
    }
}

impl Drop for RealReceiver {
    fn drop(&mut self) {
        // Without a runtime, the process ends and the kernel closes the connection.
        if let (Some(frames), Ok(runtime)) = (self.frames.take(), tokio::runtime::Handle::try_current()) {
            runtime.spawn(discard(frames.into_inner(), Arc::clone(&self.queue)));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_silent_connection_breaks_after_the_limit() {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_io().build().expect("a runtime starts");
        runtime.block_on(async {
            let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
            let stream = TcpStream::connect(listener.local_addr().expect("it listens")).await.expect("it accepts");
            end_when_silent(&stream).expect("the system knows these options");
            let socket = SockRef::from(&stream);
            let probes = socket.tcp_keepalive_interval().unwrap() * socket.tcp_keepalive_retries().unwrap();
            assert_eq!(socket.tcp_keepalive_time().unwrap() + probes, SILENCE_MAX);
            assert_eq!(socket.tcp_user_timeout().unwrap(), Some(SILENCE_MAX));
        });
    }

    #[test]
    fn a_socket_that_connected_to_itself_is_refused() {
        use socket2::{Domain, Socket, Type};
        let bound = || {
            let socket = Socket::new(Domain::IPV4, Type::STREAM, None).unwrap();
            socket.bind(&std::net::SocketAddr::from(([127, 0, 0, 1], 0)).into()).unwrap();
            socket
        };
        let (server, client, alone) = (bound(), bound(), bound());
        server.listen(1).unwrap();
        client.connect(&server.local_addr().unwrap()).unwrap();
        alone.connect(&alone.local_addr().unwrap()).unwrap();
        assert!(refuse_self_connection(&SockRef::from(&client)).is_ok());
        assert_eq!(refuse_self_connection(&SockRef::from(&alone)).unwrap_err().kind(), ErrorKind::ConnectionRefused);
    }
}
