//! Delivers the raft messages of one connection to the raft loop's mailbox, and drops them if the mailbox stays full.

use std::time::Duration;

use failpoints::mark;

use super::{
    msg::{Mailbox, StoreMsg},
    queues::is_full,
    site,
};
use crate::{env::Env, region::StoreId, wire::peer::PeerMessage};

/// How long a message waits for room in the mailbox. An idle raft loop empties it much sooner.
const PATIENCE: Duration = Duration::from_millis(1);

/// The way from one connection into the mailbox.
pub(super) struct Admission {
    env: Env,
    store: StoreId,
    mailbox: Mailbox,
    limit: usize,
    /// Whether the last message was dropped. Then the raft loop is busy, and waiting would only delay later messages.
    is_dropping: bool,
}

impl Admission {
    pub(super) fn new(env: Env, store: StoreId, mailbox: Mailbox, limit: usize) -> Admission {
        Admission { env, store, mailbox, limit, is_dropping: false }
    }

    pub(super) async fn deliver(&mut self, message: Box<PeerMessage>) {
        if message.to.store != self.store {
            return;
        }
        // The heartbeats of a store's regions arrive together, always in the same order. If they outnumber the limit,
        // dropping at once would starve the same regions for ever.
        if !self.is_dropping && self.mailbox.waiting() >= self.limit {
            mark!(self.env.points, site::BURST_WAITS_FOR_THE_MAILBOX);
            self.env.sleep(PATIENCE).await;
        }
        self.is_dropping = is_full(&self.env, "mailbox", self.mailbox.waiting(), self.limit);
        if !self.is_dropping {
            self.mailbox.send(StoreMsg::PeerMessage(message));
        }
    }
}
