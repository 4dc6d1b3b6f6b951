//! Accepts client requests, raft messages and snapshots from other processes, unless the queue for them is full.

use std::sync::Arc;

use bytes::Bytes;
use prost::Message as _;

use super::{
    admission::Admission,
    fact,
    msg::{Mailbox, StoreMsg},
    peer_wire,
    queues::{OpenRequests, QueueLimits, is_full},
    raft_loop,
    service::Responder,
    snapshot,
};
use crate::{
    env::{Connection, Env},
    region::StoreId,
    rpc::{self, Reply, Session},
    wire::{
        kv::{Reason, Request},
        peer::PeerMessage,
    },
};

pub(super) struct Handler {
    pub(super) env: Env,
    pub(super) store: StoreId,
    /// The newest version of the wire between stores that this store speaks.
    pub(super) wire: u8,
    pub(super) mailbox: Mailbox,
    pub(super) manager: snapshot::Manager,
    pub(super) limits: QueueLimits,
    pub(super) requests: OpenRequests,
}

impl Handler {
    fn request(&self, request: Request, responder: Responder) {
        if request.store != self.store {
            let (region, reason) = (request.region, "store-not-match".into());
            self.env.emit(fact::raft::Fact::Refused { region, peer: 0, reason });
            return responder.send(raft_loop::other_store(self.store));
        }
        if is_full(&self.env, "requests", self.requests.count(), self.limits.requests)
            || is_full(&self.env, "mailbox", self.mailbox.waiting(), self.limits.mailbox)
        {
            return responder.refuse(Reason::ServerIsBusy, "the store has too many requests");
        }
        self.mailbox.send(StoreMsg::Request(Box::new(request), responder.counted_in(&self.requests)));
    }
}

impl rpc::Handler for Handler {
    fn handle(&self, service: u32, body: Bytes, reply: Reply) {
        match service {
            rpc::KV => match Request::decode(body) {
                Err(error) => reply.refuse(format!("cannot decode the request: {error}")),
                Ok(request) => self.request(request, Responder::new(reply)),
            },
            _ => reply.refuse(format!("unknown service {service}")),
        }
    }

    fn take_over(&self, service: u32, first: &Bytes, connection: Connection) -> Result<Session, Connection> {
        let (mailbox, store) = (self.mailbox.clone(), self.store);
        if service == rpc::RAFT {
            let admission = Admission::new(self.env.clone(), store, mailbox, self.limits.mailbox);
            return Ok(Box::pin(peer_wire::session(self.env.clone(), self.wire, first.clone(), connection, admission)));
        }
        if service != rpc::SNAPSHOT {
            return Err(connection);
        }
        if is_full(&self.env, "snapshots", self.manager.transfers() as usize, self.limits.snapshots) {
            // The connection closes, so the transfer fails.
            return Ok(Box::pin(std::future::ready(())));
        }
        let deliver: snapshot::receive::Deliver = Arc::new(move |header| {
            let Ok(message) = PeerMessage::decode(header.message) else { return false };
            if message.to.store != store || message.region != header.meta.region.id {
                return false;
            }
            mailbox.send(StoreMsg::SnapshotReceived(Box::new(message), Box::new(header.meta.region)));
            true
        });
        Ok(Box::pin(snapshot::receive::session(self.manager.clone(), first.clone(), connection, deliver)))
    }
}
