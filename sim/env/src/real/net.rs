//! The real network: length-delimited frames over TCP.
//!
//! Each connection has a send queue, and a task that writes out several frames per flush. TCP loses nothing while a
//! connection is open, so a lossy connection differs in only one way: it drops frames when its queue is full.
//!
//! If a connection is closed with unread data, the kernel resets it, and the other side can lose the last frames. So a
//! task reads and discards whatever arrives after the receiver is dropped.

use std::{
    io::{self, ErrorKind},
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicUsize, Ordering},
    },
    task::{Context, Poll, ready},
    time::Duration,
};

use bytes::Bytes;
use futures::{
    StreamExt,
    future::{Either, select},
};
use socket2::{SockRef, TcpKeepalive};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt, BufWriter},
    net::{
        TcpListener, TcpStream,
        tcp::{OwnedReadHalf, OwnedWriteHalf},
    },
    sync::{Notify, mpsc},
};
use tokio_util::codec::{FramedRead, LengthDelimitedCodec};

use crate::{BoxFuture, Connection, Delivery, FrameReceiver, FrameSender, Listener, Net, SILENCE_MAX};

/// The largest frame.
pub const FRAME_BYTES_MAX: usize = 64 << 20;
/// `ready` waits while more bytes than this are queued.
const QUEUED_BYTES_HIGH: usize = 4 << 20;
/// A lossy connection drops frames while more bytes than this are queued.
const LOSSY_BYTES_MAX: usize = 64 << 20;
/// The most frames that are written with one flush.
const BATCH_MAX: usize = 64;
/// How long a closed connection waits until the other side closes it, too.
const LINGER: Duration = Duration::from_secs(1);
/// A closed connection discards at most this many bytes. They are more than a TCP window, so the
/// other side has received all frames by then.
const LINGER_BYTES: u64 = 8 << 20;

pub(super) struct RealNet;

struct RealListener(TcpListener);

struct RealSender {
    frames: mpsc::UnboundedSender<Bytes>,
    queue: Arc<Queue>,
    delivery: Delivery,
}

#[derive(Default)]
struct Queue {
    bytes: AtomicUsize,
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
    let (frames, waiting) = mpsc::unbounded_channel();
    tokio::spawn(send(write, waiting, Arc::clone(&queue)));
    let codec = LengthDelimitedCodec::builder().max_frame_length(FRAME_BYTES_MAX).new_codec();
    let received = Some(FramedRead::new(read, codec));
    let receiver = RealReceiver { frames: received, end: ErrorKind::UnexpectedEof, queue: Arc::clone(&queue) };
    let sender = RealSender { frames, queue, delivery };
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

/// Writes the queued frames until the sender is dropped or the connection breaks.
async fn send(write: OwnedWriteHalf, mut waiting: mpsc::UnboundedReceiver<Bytes>, queue: Arc<Queue>) {
    let mut write = BufWriter::new(write);
    let mut batch = Vec::new();
    while waiting.recv_many(&mut batch, BATCH_MAX).await > 0 {
        let bytes: usize = batch.iter().map(Bytes::len).sum();
        let written = async {
            for frame in batch.drain(..) {
                write
                    .write_u32(u32::try_from(frame.len()).expect("`send` refuses frames above FRAME_BYTES_MAX"))
                    .await?;
                write.write_all(&frame).await?;
            }
            write.flush().await
        };
        let result: io::Result<()> = written.await;
        queue.bytes.fetch_sub(bytes, Ordering::Relaxed);
        if result.is_err() {
            queue.mark_broken();
            queue.written.notify_one();
            return;
        }
        queue.shorter.notify_waiters();
    }
    // Tells the other side that no more frames follow. It is no error if the other side is gone.
    let _ = write.shutdown().await;
    queue.written.notify_one();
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
        if frame.len() > FRAME_BYTES_MAX {
            let detail = format!("the frame has {} bytes; the limit is {FRAME_BYTES_MAX}", frame.len());
            return Err(io::Error::new(ErrorKind::InvalidInput, detail));
        }
        if self.delivery == Delivery::Lossy && self.queued_bytes() > LOSSY_BYTES_MAX {
            return Ok(());
        }
        self.queue.bytes.fetch_add(frame.len(), Ordering::Relaxed);
        self.frames.send(frame).map_err(|_| ErrorKind::ConnectionReset.into())
    }

    fn queued_bytes(&self) -> usize {
        self.queue.bytes.load(Ordering::Relaxed)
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
