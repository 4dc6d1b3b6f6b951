//! The simulated implementation of the crate `env`.
//!
//! Code that uses an [`Env`] runs in a process of the simulation as it does on a real machine.
//! [`Handle::env`] makes the `Env` of one incarnation.

use std::{
    fmt, io,
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

use bytes::Bytes;
use env::{BoxFuture, Env, EventSink, Instant, IoBytes, NamedEvent, Open, Points, Stat, Task};
use tracing::Instrument as _;

use crate::{
    clock::Clock,
    disk::{Disk, File},
    event::SystemEvent,
    fabric::{Broken, Connection, Delivery, Listener, Net, Receiver, Sender},
    lock::Mutex,
    process::{Exit, Handle},
    seed::Stream,
    task::outside_process,
    trace,
};

/// The target of [`Handle::span`].
pub(crate) const SPAN_TARGET: &str = module_path!();

impl Handle {
    /// The environment of this incarnation. `events` receives the events of the process: `()`
    /// discards them, and a clone of this handle records them in the trace. Failpoints are off
    /// until [`Env::with_points`].
    pub fn env<E>(&self, events: impl EventSink<E> + 'static) -> Env<E> {
        Env {
            clock: Arc::new(self.clock()),
            disk: Arc::new(self.disk()),
            net: Arc::new(self.net()),
            spawn: Arc::new(self.clone()),
            rng: Arc::new(SimRng(Mutex::new(self.stream("env")))),
            io_stats: Arc::new(self.disk()),
            events: Arc::new(events),
            points: Points::none(),
        }
    }

    /// A span for the log lines of this incarnation. It is disabled if nothing subscribes to it.
    pub fn span(&self) -> tracing::Span {
        tracing::info_span!(target: SPAN_TARGET, "node", name = %self.name(), incarnation = self.incarnation())
    }
}

/// Records events in the trace. Two events count as equal there if their `Debug` texts are equal.
impl<E: NamedEvent + fmt::Debug + Send + Sync + 'static> EventSink<E> for Handle {
    fn emit(&self, event: E) {
        let digest = trace::digest(format!("{event:?}").as_bytes());
        self.record(SystemEvent { name: event.name(), digest, detail: Some(Arc::new(event)) });
    }
}

impl env::Clock for Clock {
    fn now(&self) -> Instant {
        Instant(self.now_ns())
    }

    fn wall_ns(&self) -> u64 {
        u64::try_from(Clock::wall_ns(self)).unwrap_or(0)
    }

    fn sleep(&self, duration: Duration) -> BoxFuture<'static, ()> {
        Box::pin(Clock::sleep(self, duration))
    }
}

/// Implements methods of a trait with those of the same name that the type has itself.
macro_rules! same_methods {
    ($($name:ident($($argument:ident: $type:ty),*) -> $result:ty;)*) => {
        $(fn $name<'a>(&'a self, $($argument: $type),*) -> BoxFuture<'a, io::Result<$result>> {
            Box::pin(Self::$name(self, $($argument),*))
        })*
    };
}

/// Like `same_methods`, for calls on paths that take effect even if their future is dropped.
macro_rules! changes_of_names {
    ($($name:ident($($path:ident),*)),*) => {
        $(fn $name<'a>(&'a self, $($path: &'a str),*) -> BoxFuture<'a, io::Result<()>> {
            let (disk, $($path),*) = (self.clone(), $($path.to_owned()),*);
            self.uncancellable(async move { disk.$name($(&$path),*).await })
        })*
    };
}

/// Like `same_methods`, for calls on a file that take effect even if their future is dropped.
macro_rules! changes_of_content {
    ($($name:ident($($argument:ident: $type:ty),*) -> $result:ty;)*) => {
        $(fn $name(&self, $($argument: $type),*) -> BoxFuture<'_, io::Result<$result>> {
            let file = self.clone();
            self.disk.uncancellable(async move { file.$name($($argument),*).await })
        })*
    };
}

impl env::Disk for Disk {
    fn open<'a>(&'a self, path: &'a str, how: Open) -> BoxFuture<'a, io::Result<Arc<dyn env::File>>> {
        let (disk, path) = (self.clone(), path.to_owned());
        self.uncancellable(async move { Ok(Arc::new(disk.open(&path, how).await?) as Arc<dyn env::File>) })
    }

    same_methods! {
        list(path: &'a str) -> Vec<String>;
        stat(path: &'a str) -> Option<Stat>;
    }

    changes_of_names!(create_dir(path), rename(from, to), remove(path), remove_dir(path), sync_dir(path));
}

impl env::File for File {
    same_methods! {
        read_at(offset: u64, len: usize) -> Bytes;
        len() -> u64;
    }

    changes_of_content! {
        write_at(offset: u64, data: Bytes) -> ();
        append(data: Bytes) -> u64;
        truncate(len: u64) -> ();
        sync() -> ();
    }
}

/// The count covers all tasks and incarnations of the process.
impl env::IoStats for Disk {
    fn task_io_bytes(&self) -> io::Result<IoBytes> {
        self.io_bytes()
    }
}

impl From<Connection> for env::Connection {
    fn from(connection: Connection) -> env::Connection {
        let (sender, receiver) = connection.split();
        env::Connection { sender: Box::new(sender), receiver: Box::new(receiver) }
    }
}

impl env::Net for Net {
    fn listen<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<Box<dyn env::Listener>>> {
        Box::pin(async move { Ok(Box::new(Net::listen(self, address)?) as Box<dyn env::Listener>) })
    }

    fn connect<'a>(&'a self, address: &'a str, delivery: Delivery) -> BoxFuture<'a, io::Result<env::Connection>> {
        Box::pin(async move { Ok(Net::connect(self, address, delivery).await?.into()) })
    }
}

impl env::Listener for Listener {
    fn accept(&mut self) -> BoxFuture<'_, io::Result<env::Connection>> {
        Box::pin(async move { Ok(Listener::accept(self).await.into()) })
    }
}

/// The error of a send. On a real network, it does not tell whether the other side has closed the
/// connection or broken it.
fn unsent(broken: Broken) -> io::Error {
    io::Error::new(io::ErrorKind::ConnectionReset, broken)
}

impl env::FrameSender for Sender {
    fn send(&self, frame: Bytes) -> io::Result<()> {
        env::check_frame(&frame)?;
        Sender::send(self, frame).map_err(unsent)
    }

    fn queued_bytes(&self) -> usize {
        Sender::queued_bytes(self)
    }

    fn ready(&self) -> BoxFuture<'_, io::Result<()>> {
        Box::pin(async move { Sender::ready(self).await.map_err(unsent) })
    }
}

impl env::FrameReceiver for Receiver {
    fn poll_recv(&mut self, context: &mut Context<'_>) -> Poll<io::Result<Bytes>> {
        Receiver::poll_recv(self, context).map_err(io::Error::from)
    }
}

impl env::Spawn for Handle {
    fn spawn(&self, name: &'static str, future: BoxFuture<'static, ()>) -> Task {
        let span = self.span();
        let future = if span.is_disabled() { future } else { outside_process(|| Box::pin(future.instrument(span))) };
        let task = self.spawn_named(name, future);
        Task::new(move || task.abort())
    }

    fn exit(&self, cause: &str) {
        Handle::exit(self, Exit::Failed(cause.into()));
    }
}

/// The random numbers of one incarnation.
struct SimRng(Mutex<Stream>);

impl env::Rng for SimRng {
    fn next_u64(&self) -> u64 {
        self.0.lock().next_u64()
    }
}
