//! The tasks that connect a node's event loop to its peers and clients.

use std::{io, time::Duration};

use protobuf::Message as _;
use raft::{SnapshotStatus, prelude::Message};
use reenact::{Connection, Delivery, Listener};
use tokio::sync::{
    mpsc::{self, UnboundedSender},
    oneshot,
};

use crate::{
    Env, files, site,
    wire::{self, Frame, Reply, Request},
};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);

/// Work for the event loop.
pub enum Input {
    Raft { group: u64, message: Box<Message> },
    Request(Request, oneshot::Sender<Reply>),
    SnapshotSent { group: u64, to: u64, path: String, status: SnapshotStatus },
    Failed(io::Error),
}

pub type Inbox = UnboundedSender<Input>;
pub type Outbox = UnboundedSender<Frame>;

pub async fn accept(env: Env, mut listener: Box<dyn Listener>, inbox: Inbox) {
    loop {
        let connection = match listener.accept().await {
            Ok(connection) => connection,
            Err(error) => {
                let _ = inbox.send(Input::Failed(error));
                return;
            }
        };
        let inbox = inbox.clone();
        env.spawn("connection", async move {
            serve(connection, inbox).await;
        });
    }
}

/// Serves a connection until it breaks or carries an invalid frame.
async fn serve(mut connection: Connection, inbox: Inbox) -> Option<()> {
    loop {
        match wire::decode(&connection.receiver.recv().await.ok()?).ok()? {
            Frame::Raft { group, message } => {
                let message = Box::new(Message::parse_from_bytes(&message).ok()?);
                inbox.send(Input::Raft { group, message }).ok()?;
            }
            Frame::Request(request) => {
                let (client, reply) = oneshot::channel();
                inbox.send(Input::Request(request, client)).ok()?;
                connection.sender.send(wire::encode(&reply.await.ok()?)).ok()?;
            }
        }
    }
}

/// Starts a task that sends frames to a peer. It drops them while the peer is unreachable, because raft retries.
pub fn connect(env: &Env, address: String) -> Outbox {
    let (outbox, mut frames) = mpsc::unbounded_channel();
    let task_env = env.clone();
    env.spawn("peer", async move {
        let mut connection = None;
        while let Some(frame) = frames.recv().await {
            if connection.is_none() {
                let connecting = task_env.net.connect(&address, Delivery::Lossy);
                connection = task_env.timeout(CONNECT_TIMEOUT, connecting).await.and_then(Result::ok);
            }
            if connection.as_ref().is_none_or(|connection| connection.sender.send(wire::encode(&frame)).is_err()) {
                connection = None;
                while frames.try_recv().is_ok() {}
            }
        }
    });
    outbox
}

/// Adds the contents of a snapshot file to raft's message, and sends it. Returns the report for the event loop.
pub async fn send_snapshot(env: &Env, outbox: &Outbox, group: u64, mut message: Message, path: String) -> Input {
    let mut status = SnapshotStatus::Failure;
    if reenact::failpoints::point!(env.points, site::BEFORE_SEND_SNAPSHOT).await.is_none() {
        message.mut_snapshot().data = match files::read(env, &path).await {
            Ok(contents) => contents,
            Err(error) => return Input::Failed(error),
        };
        let _ = outbox.send(Frame::raft(group, &message));
        status = SnapshotStatus::Finish;
    }
    Input::SnapshotSent { group, to: message.to, path, status }
}
