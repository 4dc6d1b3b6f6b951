//! Maps each event to its subjects, which reports display: the replicas and keys that the event concerns.

use std::fmt::Write as _;

use harness::{report::Subject, system::State as _};
use node::{
    fact::{Fact, Value},
    region::Region,
    store::fact::{apply, raft, region},
};

use crate::{
    cluster_state::ClusterState,
    event::{Body, ClientEvent, Event, OpOutcome, Request, client::operation_name},
};

/// The most keys of a request that count as its subjects.
const KEYS_MAX: usize = 4;

/// The things that an event concerns, with the fields that it changes.
pub fn of(event: &Event, cluster: &ClusterState) -> Vec<Subject> {
    match &event.body {
        Body::Node(fact) => replica(fact, cluster).into_iter().chain(relative(fact)).collect(),
        Body::Client(event) => operation(event),
        Body::Simulator(_) => Vec::new(),
    }
}

/// The other region of a split or a merge.
fn relative(fact: &Fact) -> Option<Subject> {
    match fact {
        Fact::Region(
            region::Fact::SplitChild { source: other, .. }
            | region::Fact::MergeCommitted { source: other, .. }
            | region::Fact::MergePrepared { target: other, .. }
            | region::Fact::MergeRolledBack { target: other, .. }
            | region::Fact::SourceDestroyed { target: other, .. },
        ) => Some(Subject::new(format!("region {other}"))),
        _ => None,
    }
}

/// The replica that a fact concerns.
fn replica(fact: &Fact, cluster: &ClusterState) -> Option<Subject> {
    let Some(Value::Number(id)) = fact.field("region") else { return None };
    let replica = Subject::new(format!("region {id}"));
    Some(match fact {
        Fact::Raft(fact) => consensus(fact, replica),
        Fact::Apply(apply::Fact::Applied { index, .. }) => replica.with("applied", index),
        Fact::Region(region::Fact::Changed { region, .. } | region::Fact::ConfChanged { region, .. }) => {
            of_region(region, replica, cluster)
        }
        Fact::Region(
            region::Fact::StateWritten { region, state, .. } | region::Fact::StateRecovered { region, state, .. },
        ) => of_region(region, replica, cluster).with("state", state.as_str()),
        _ => replica,
    })
}

fn consensus(fact: &raft::Fact, replica: Subject) -> Subject {
    match fact {
        raft::Fact::RoleChanged { term, role, .. } => {
            let replica = replica.with("role", role.as_str()).with("term", term);
            if role.as_str() == "leader" { replica } else { replica.with("lease", "") }
        }
        raft::Fact::Elected { term, .. } => replica.with("role", "leader").with("term", term),
        raft::Fact::PeerRecovered { term, commit, applied, .. } => {
            let replica = replica.with("role", "follower").with("lease", "").with("term", term);
            replica.with("commit", commit).with("applied", applied)
        }
        raft::Fact::PeerDestroyed { .. } => replica.with("role", "destroyed"),
        raft::Fact::Committed { term, index, .. } => replica.with("term", term).with("commit", index),
        raft::Fact::LeaseRenewed { .. } => replica.with("lease", "held"),
        raft::Fact::LeaseRevoked { .. } => replica.with("lease", ""),
        _ => replica,
    }
}

fn of_region(region: &Region, replica: Subject, cluster: &ClusterState) -> Subject {
    let mut range = String::new();
    let end = if region.end.is_empty() { "end".to_owned() } else { region.end.escape_ascii().to_string() };
    write!(range, "{}..{end}", region.start.escape_ascii()).expect("writing to a string cannot fail");
    let name = |store| cluster.process_name(store).map_or_else(|| format!("store {store}"), str::to_owned);
    let stores: Vec<String> = region.peers.iter().map(|peer| name(peer.store)).collect();
    replica
        .with("epoch", format!("{}.{}", region.epoch.conf_ver, region.epoch.version))
        .with("range", range)
        .with("stores", stores.join(", "))
}

/// The operation of a client, and its keys.
fn operation(event: &ClientEvent) -> Vec<Subject> {
    let (op, keys) = match event {
        ClientEvent::Invoked { op, ask, .. } => match ask {
            Request::Get { key, .. } => (op, vec![key]),
            Request::Scan { .. } => (op, Vec::new()),
            Request::Write { edits } => (op, edits.iter().map(|edit| &edit.key).collect()),
        },
        ClientEvent::Returned { op, outcome: OpOutcome::Got(seen), .. } => (op, vec![&seen.key]),
        ClientEvent::Stamped { op, .. } | ClientEvent::Returned { op, .. } => (op, Vec::new()),
    };
    let keys = keys.into_iter().take(KEYS_MAX).map(|key| Subject::new(key.escape_ascii().to_string()));
    keys.chain([Subject::new(operation_name(*op))]).collect()
}
