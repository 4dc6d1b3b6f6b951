//! The steps in which the operator acts as a client: `write`, `read` and `expect-leader`.
//!
//! Checkers see their operations like those of the workload, so a stale read fails the run.

use std::{collections::BTreeMap, pin::pin, time::Duration};

use bytes::Bytes;
use futures::future::{Either, select};
use harness::plan::Action as _;
use node::{
    client::Client,
    region::{Peer, has_majority},
    wire::kv::ReadBy,
};
use parking_lot::Mutex;

use super::{Operator, done};
use crate::{
    cluster,
    event::client::FIRST_CLIENT_OF_STEPS,
    nemesis::filter,
    plan::{Action, Key, Node, ReadKind},
    workload::{self, Log},
};

/// The pause between two attempts to meet an expectation.
const AGAIN: Duration = Duration::from_millis(10);

const MOMENT: Duration = Duration::from_millis(1);

impl Operator {
    /// Carries out the step at this position. With a deadline, it tries until then. The error says what went wrong.
    pub(super) async fn request(&self, action: &Action, position: usize) -> Result<(), String> {
        let client = FIRST_CLIENT_OF_STEPS + position as u32;
        let mut log =
            Log::new(self.handle.clone(), self.cluster.recorder().clone(), client, &self.cluster.plan().knobs);
        let deadline = match action {
            Action::Write { deadline, .. } | Action::Read { deadline, .. } => *deadline,
            Action::ExpectLeader { deadline, .. } => Some(*deadline),
            other => unreachable!("`{}` is not a request", other.kind()),
        };
        let Some(deadline) = deadline else { return self.attempt(action, (client, 0), &mut log).await };
        let last_error = Mutex::new(None);
        let attempts = async {
            for number in 0.. {
                let Err(error) = self.attempt(action, (client, number), &mut log).await else { break };
                *last_error.lock() = Some(error);
                self.cluster.sim().sleep(AGAIN).await;
            }
        };
        match select(pin!(attempts), pin!(self.cluster.sim().sleep(deadline.duration()))).await {
            Either::Left(_) => Ok(()),
            Either::Right(_) => {
                let why = self.as_follower(action).or(last_error.lock().take());
                let why = why.map(|why| format!(": {why}")).unwrap_or_default();
                Err(format!("{} within {deadline}{why}", failure_in_words(action)))
            }
        }
    }

    /// `unique` makes the value of a write differ from all others.
    async fn attempt(&self, action: &Action, unique: (u32, u64), log: &mut Log) -> Result<(), String> {
        let known = &mut BTreeMap::new();
        match action {
            Action::Write { key, node, .. } => {
                let value = Bytes::from([u64::from(unique.0).to_be_bytes(), unique.1.to_be_bytes()].concat());
                done(workload::put(&self.client_of(node.as_ref())?, key.bytes(), value, log, known).await)
            }
            Action::Read { key, node, by, .. } => {
                let by = match by {
                    ReadKind::Lease => ReadBy::Lease,
                    ReadKind::ReadIndex => ReadBy::ReadIndex,
                    ReadKind::Replica => ReadBy::Replica,
                };
                done(workload::get(&self.client_of(node.as_ref())?, key.bytes(), by, log, known).await)
            }
            Action::ExpectLeader { key, node, .. } => {
                // Steps of the same moment take effect first.
                self.cluster.sim().sleep(MOMENT).await;
                self.has_leader(key, node.as_ref())
            }
            other => unreachable!("`{}` is not a request", other.kind()),
        }
    }

    fn client_of(&self, node: Option<&Node>) -> Result<Client, String> {
        Ok(match node {
            Some(node) => self.client.through(self.store(node)?),
            None => self.client.clone(),
        })
    }

    /// Looks at the region without sending a request, which would wake it.
    fn has_leader(&self, key: &Key, wanted: Option<&Node>) -> Result<(), String> {
        let Some(leader) = self.leader(&key.bytes()) else { return Err("no peer is the leader".to_owned()) };
        if wanted.is_some_and(|wanted| wanted.as_str() != leader) {
            return Err(format!("{leader} is the leader"));
        }
        let regions = self.cluster.recorder().with_state(|state| state.regions());
        let region = regions.iter().find(|region| region.contains(&key.bytes())).expect("it has a leader");
        let names = cluster::names(self.cluster.plan());
        let is_lost = |peer: &Peer| {
            let node = self.cluster.recorder().with_state(|state| state.node_of(peer.store));
            let Some(name) = node.map(|node| &names[usize::from(node)]) else { return true };
            let (from, to) = (self.cluster.id(&leader), self.cluster.id(name));
            !self.is_working(name) || from != to && !filter::can_lead(&self.cluster, region.id, from, to)
        };
        match self.is_working(&leader) && has_majority(region, is_lost, false) {
            true => Ok(()),
            false => Err(format!("{leader} believes that it leads, but cannot reach a majority")),
        }
    }

    /// Whether a process runs, and is neither paused nor shutting down.
    fn is_working(&self, name: &str) -> bool {
        let member = self.cluster.member(name);
        !member.process.is_paused() && member.live().is_some_and(|live| !live.handle.is_stop_requested())
    }

    /// Explains why a store cannot serve a request, if it is a follower.
    fn as_follower(&self, action: &Action) -> Option<String> {
        let (key, node, advice) = match action {
            Action::Read { by: ReadKind::Replica, .. } => return None,
            Action::Read { key, node, .. } => (key, node, ", and a follower serves only `by = \"replica\"`"),
            Action::Write { key, node, .. } => (key, node, ""),
            _ => return None,
        };
        let (node, leader) = (node.as_ref()?, self.leader(&key.bytes())?);
        (leader != node.as_str()).then(|| format!("{leader} leads the region{advice}"))
    }
}

fn failure_in_words(action: &Action) -> String {
    let through = |node: &Option<Node>| node.as_ref().map(|node| format!(" through {node}")).unwrap_or_default();
    match action {
        Action::Write { key, node, .. } => format!("the write of {key}{} did not succeed", through(node)),
        Action::Read { key, node, .. } => format!("the read of {key}{} did not succeed", through(node)),
        Action::ExpectLeader { key, node: Some(node), .. } => format!("{node} did not lead the region of {key}"),
        Action::ExpectLeader { key, .. } => format!("the region of {key} had no leader"),
        other => unreachable!("`{}` is not a request", other.kind()),
    }
}
