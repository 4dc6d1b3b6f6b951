//! Builds lists of events. Each method adds one event, with the next number and time.

use std::sync::Arc;

use bytes::Bytes;
use node::{
    fact::{Digest, Fact, Mark, Marks},
    raftlog::fact as raftlog,
    region::{Epoch, Peer, Region, Role},
    store::fact::{apply, raft, region, snapshot},
    wire::command::{Body as CommandBody, Command, CommitMerge, Mutation, PrepareMerge, Split, SplitChild, Write},
};
use prost::Message;
use scenarios::event::{
    Body, ClientEvent, Edit, Event, Exit, Header, OpOutcome, Request, ScanPart, SeenVersion, SimulatorEvent,
    client::value_digest,
};

/// The events of a run. Process 0 is the placement driver, and processes 1 to 3 are stores.
pub struct RunBuilder {
    events: Vec<Event>,
    time_ns: u64,
    incarnations: [u32; 5],
    ops: u64,
}

/// A region with three voters. The id of a peer is `id * 10 + store`.
pub fn region(id: u64, start: &str, end: &str, version: u64) -> Arc<Region> {
    let peers = (1..=3).map(|store| Peer { id: id * 10 + store, store, role: Role::Voter as i32 }).collect();
    let epoch = Epoch { conf_ver: 1, version };
    Arc::new(Region { id, start: key(start), end: key(end), epoch, peers })
}

/// The same region after a membership change.
pub fn with_peers(region: &Region, conf_ver: u64, peers: &[(u64, u64)]) -> Arc<Region> {
    let peers = peers.iter().map(|&(id, store)| Peer { id, store, role: Role::Voter as i32 }).collect();
    Arc::new(Region { peers, epoch: Epoch { conf_ver, ..region.epoch }, ..region.clone() })
}

pub fn key(text: &str) -> Bytes {
    Bytes::copy_from_slice(text.as_bytes())
}

pub fn put(version: u64, name: &str, timestamp: u64, value: Option<&str>) -> Bytes {
    let mutation = Mutation { key: key(name), timestamp, value: value.map(key), expect: None };
    command(version, CommandBody::Write(Write { mutations: vec![mutation] }))
}

pub fn split(version: u64, at: &str, child: u64) -> Bytes {
    let peers = (1..=3).map(|store| child * 10 + store).collect();
    command(
        version,
        CommandBody::Split(Split { children: vec![SplitChild { split_key: key(at), region: child, peers }] }),
    )
}

pub fn prepare_merge(version: u64, target: &Region) -> Bytes {
    command(version, CommandBody::PrepareMerge(PrepareMerge { target: target.clone(), min_index: 7 }))
}

/// Merges `source`, with its entries up to `commit`.
pub fn commit_merge(version: u64, source: &Region, commit: u64) -> Bytes {
    command(version, CommandBody::CommitMerge(CommitMerge { source: source.clone(), commit, entries: Vec::new() }))
}

/// The region after its merge was prepared.
pub fn prepared(region: &Region) -> Arc<Region> {
    let Epoch { conf_ver, version } = region.epoch;
    Arc::new(Region { epoch: Epoch { conf_ver: conf_ver + 1, version: version + 1 }, ..region.clone() })
}

fn command(version: u64, body: CommandBody) -> Bytes {
    let command = Command { region: 1, epoch: Epoch { conf_ver: 1, version }, body: Some(body) };
    command.encode_to_vec().into()
}

/// The digest of these keys, timestamps and values.
pub fn digest(content: &[(&str, u64, &str)]) -> Digest {
    let shares =
        content.iter().map(|(name, timestamp, value)| Digest::of(name.as_bytes(), *timestamp, value.as_bytes()));
    shares.fold(Digest(0), |sum, share| sum + share)
}

pub fn seen(name: &str, timestamp: u64, value: Option<&str>) -> SeenVersion {
    SeenVersion { key: key(name), timestamp, value: value.map(|value| value_digest(value.as_bytes())) }
}

pub fn part(start: &str, end: &str, seen: Vec<SeenVersion>) -> ScanPart {
    ScanPart { region: 1, start: key(start), end: key(end), seen }
}

impl RunBuilder {
    /// A new cluster of three stores with exact clocks.
    pub fn new() -> RunBuilder {
        let mut run = RunBuilder { events: Vec::new(), time_ns: 0, incarnations: [0; 5], ops: 0 };
        for node in 1..=3 {
            run.start(node);
        }
        run
    }

    pub fn header() -> Header {
        Header::new(["pd-1", "store-1", "store-2", "store-3", "store-4"].map(str::to_owned).to_vec(), "8.1.0")
    }

    pub fn events(self) -> Vec<Event> {
        self.events
    }

    fn push(&mut self, node: u16, body: Body) -> &mut RunBuilder {
        self.time_ns += 1_000_000;
        let incarnation = self.incarnations[usize::from(node)];
        let seq = self.events.len() as u64 + 1;
        self.events.push(Event { seq, time_ns: self.time_ns, node, incarnation, body });
        self
    }

    pub fn wait_ms(&mut self, ms: u64) -> &mut RunBuilder {
        self.time_ns += ms * 1_000_000;
        self
    }

    /// The time of the next event.
    pub fn next_ns(&self) -> u64 {
        self.time_ns + 1_000_000
    }

    pub fn fact(&mut self, node: u16, fact: impl Into<Fact>) -> &mut RunBuilder {
        self.push(node, Body::Node(fact.into()))
    }

    pub fn simulator(&mut self, node: u16, event: SimulatorEvent) -> &mut RunBuilder {
        self.push(node, Body::Simulator(event))
    }

    pub fn client(&mut self, event: ClientEvent) -> &mut RunBuilder {
        self.push(0, Body::Client(event))
    }

    pub fn start(&mut self, node: u16) -> &mut RunBuilder {
        self.incarnations[usize::from(node)] += 1;
        self.simulator(node, SimulatorEvent::ProcessStarted { release: "8.1.0".into() });
        let true_ns = self.next_ns();
        self.simulator(node, SimulatorEvent::ClockChanged { true_ns, local_ns: true_ns, rate_ppm: 0 })
    }

    pub fn kill(&mut self, node: u16) -> &mut RunBuilder {
        self.simulator(node, SimulatorEvent::ProcessExited { cause: Exit::Killed })
    }

    /// The process loses power. All its files stay as they are.
    pub fn crash(&mut self, node: u16) -> &mut RunBuilder {
        self.kill(node);
        self.simulator(node, SimulatorEvent::DiskCrashed { kept: Vec::new(), gone: Vec::new(), back: Vec::new() })
    }

    pub fn created(&mut self, node: u16, path: &str) -> &mut RunBuilder {
        self.simulator(node, SimulatorEvent::FileCreated { path: path.to_owned().into() })
    }

    pub fn removed(&mut self, node: u16, path: &str) -> &mut RunBuilder {
        self.simulator(node, SimulatorEvent::FileRemoved { path: path.to_owned().into() })
    }

    pub fn synced(&mut self, node: u16, path: &str, durable: u64) -> &mut RunBuilder {
        self.simulator(node, SimulatorEvent::FileSynced { path: path.to_owned().into(), durable })
    }

    /// Creates a log file with a durable name.
    pub fn log_file(&mut self, node: u16, path: &str) -> &mut RunBuilder {
        self.created(node, path);
        let directory = path.rsplit_once('/').map_or("", |(directory, _)| directory).to_owned();
        self.simulator(node, SimulatorEvent::DirSynced { path: directory.into() })
    }

    /// Region 1 appends entries of one term, up to byte `end` of `raft/1.log`.
    pub fn appended(&mut self, node: u16, first: u64, last: u64, term: u64, end: u64) -> &mut RunBuilder {
        let marks = Marks((first..=last).map(|index| mark(index, term)).collect());
        let peer = 10 + u64::from(node);
        self.fact(node, raftlog::Fact::Appended { region: 1, peer, marks, file: "raft/1.log".into(), end })
    }

    pub fn acknowledged(&mut self, node: u16, term: u64, index: u64) -> &mut RunBuilder {
        self.fact(node, raft::Fact::Acknowledged { region: 1, peer: 10 + u64::from(node), term, index })
    }

    pub fn elected(&mut self, node: u16, term: u64, last_index: u64) -> &mut RunBuilder {
        let peer = 10 + u64::from(node);
        self.fact(node, raft::Fact::Elected { region: 1, peer, term, last_index, last_term: term - 1 })
    }

    pub fn committed(&mut self, node: u16, term: u64, index: u64) -> &mut RunBuilder {
        self.fact(node, raft::Fact::Committed { region: 1, peer: 10 + u64::from(node), term, index })
    }

    /// A restarted store finds the log of region 1, with entries of one term.
    pub fn log_recovered(&mut self, node: u16, first: u64, last: u64, term: u64) -> &mut RunBuilder {
        let marks = Marks((first..=last).map(|index| mark(index, term)).collect());
        let peer = 10 + u64::from(node);
        self.fact(node, raftlog::Fact::Recovered { region: 1, peer, first, marks, term, vote: 0, commit: 0 })
    }

    /// A restarted store finds the peer of region 1. Its state begins at `start`, and its log ends
    /// at `last`, each as (index, term).
    pub fn peer_recovered(&mut self, node: u16, applied: u64, start: (u64, u64), last: (u64, u64)) -> &mut RunBuilder {
        let peer = 10 + u64::from(node);
        let (truncated_index, truncated_term) = start;
        let (last_index, last_term) = last;
        let (term, vote, commit) = (last_term.max(truncated_term), 0, applied);
        self.fact(
            node,
            raft::Fact::PeerRecovered {
                region: 1,
                peer,
                term,
                vote,
                commit,
                applied,
                truncated_index,
                truncated_term,
                last_index,
                last_term,
            },
        )
    }

    pub fn applied(&mut self, node: u16, index: u64, term: u64, command: Bytes) -> &mut RunBuilder {
        self.applied_in(node, 1, index, term, command)
    }

    pub fn applied_in(&mut self, node: u16, region: u64, index: u64, term: u64, command: Bytes) -> &mut RunBuilder {
        let peer = region * 10 + u64::from(node);
        let kind = if command.is_empty() { "empty" } else { "normal" }.into();
        self.fact(node, apply::Fact::Applied { region, peer, index, term, kind, command })
    }

    pub fn hashed(
        &mut self,
        node: u16,
        region: u64,
        index: u64,
        content: &[(&str, u64, &str)],
        why: &'static str,
    ) -> &mut RunBuilder {
        let peer = region * 10 + u64::from(node);
        let (digest, keys) = (digest(content), content.len() as u64);
        self.fact(node, apply::Fact::Hashed { region, peer, index, digest, keys, why: why.into() })
    }

    pub fn changed(&mut self, node: u16, region: &Arc<Region>, reason: &'static str, index: u64) -> &mut RunBuilder {
        let peer = region.id * 10 + u64::from(node);
        self.fact(node, region::Fact::Changed { region: region.clone(), peer, reason: reason.into(), index })
    }

    pub fn state_written(
        &mut self,
        node: u16,
        region: &Arc<Region>,
        state: &'static str,
        term: u64,
        index: u64,
    ) -> &mut RunBuilder {
        let peer = region.id * 10 + u64::from(node);
        let region = region.clone();
        self.fact(node, region::Fact::StateWritten { region, peer, state: state.into(), index, term })
    }

    pub fn state_recovered(
        &mut self,
        node: u16,
        region: &Arc<Region>,
        state: &'static str,
        term: u64,
        index: u64,
    ) -> &mut RunBuilder {
        let peer = region.id * 10 + u64::from(node);
        let region = region.clone();
        self.fact(node, region::Fact::StateRecovered { region, peer, state: state.into(), index, term })
    }

    pub fn snapshot_applied(&mut self, node: u16, term: u64, index: u64) -> &mut RunBuilder {
        self.fact(node, snapshot::Fact::Applied { region: 1, peer: 10 + u64::from(node), term, index })
    }

    /// Store 1 creates region 1 with all keys.
    pub fn bootstrapped(&mut self) -> &mut RunBuilder {
        let first = region(1, "", "", 1);
        self.changed(1, &first, "create", 5)
    }

    pub fn invoke(&mut self, ask: Request) -> u64 {
        self.ops += 1;
        let op = self.ops;
        self.client(ClientEvent::Invoked { client: 1, op, ask });
        op
    }

    pub fn invoke_get(&mut self, name: &str) -> u64 {
        self.invoke(Request::Get { key: key(name), by: "lease".into() })
    }

    pub fn invoke_write(&mut self, timestamp: u64, edits: &[(&str, Option<&str>, Option<u64>)]) -> u64 {
        let edit = |(name, value, expect): &(&str, Option<&str>, Option<u64>)| Edit {
            key: key(name),
            value: value.map(|value| value_digest(value.as_bytes())),
            expect: *expect,
        };
        let op = self.invoke(Request::Write { edits: edits.iter().map(edit).collect() });
        self.client(ClientEvent::Stamped { client: 1, op, timestamp });
        op
    }

    pub fn returned(&mut self, op: u64, outcome: OpOutcome) -> &mut RunBuilder {
        self.client(ClientEvent::Returned { client: 1, op, outcome })
    }

    /// A client puts a key and gets an acknowledgement.
    pub fn put(&mut self, name: &str, timestamp: u64, value: &str) -> &mut RunBuilder {
        let op = self.invoke_write(timestamp, &[(name, Some(value), None)]);
        self.returned(op, OpOutcome::Written { timestamp })
    }

    /// A client gets a key.
    pub fn get(&mut self, name: &str, timestamp: u64, value: Option<&str>) -> &mut RunBuilder {
        let op = self.invoke_get(name);
        self.returned(op, OpOutcome::Got(seen(name, timestamp, value)))
    }

    /// A client begins to scan all keys as of a timestamp.
    pub fn invoke_snapshot_scan(&mut self, at: u64) -> u64 {
        let op = self.invoke(Request::Scan { start: key(""), end: key(""), by: "snapshot".into() });
        self.client(ClientEvent::Stamped { client: 1, op, timestamp: at });
        op
    }

    pub fn snapshot_scan(&mut self, at: u64, parts: Vec<ScanPart>) -> &mut RunBuilder {
        let op = self.invoke_snapshot_scan(at);
        self.returned(op, OpOutcome::Scanned { parts: parts.into() })
    }

    pub fn scan(&mut self, parts: Vec<ScanPart>) -> &mut RunBuilder {
        let op = self.invoke(Request::Scan { start: key(""), end: key(""), by: "lease".into() });
        self.returned(op, OpOutcome::Scanned { parts: parts.into() })
    }
}

pub fn mark(index: u64, term: u64) -> Mark {
    Mark { index, term, digest: index * 100 + term }
}
