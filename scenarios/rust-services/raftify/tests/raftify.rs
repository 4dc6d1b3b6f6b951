//! Tests raftify with LMDB: with and without forwarded proposals, and with snapshots.

use std::collections::BTreeMap;

use reenact::{Cluster, check, local};
use try_raftify::{Options, client};

reenact::facts! {
    /// A node applied a command.
    Applied "applied" { position: Number, command: Text } {}
    /// A node installed a snapshot.
    Restored "restored" { commands: Number } {}
}

fn cluster(options: Options) -> Cluster<Fact> {
    Cluster::new()
        .processes("node", 3..=3, move |me| try_raftify::run(me.number, &me.peers, options))
        .crates(["raftify"])
        .linearizable(
            3,
            |_env, nodes| nodes.to_vec(),
            |nodes, key| local(client::get(nodes, key)),
            |nodes, key, value| local(client::set(nodes, key, value)),
        )
        .invariant("same-commands", BTreeMap::new, |log, event| {
            let Fact::Applied { position, command } = event.fact? else { return None };
            let first = log.entry(*position).or_insert(command.clone());
            check!(first == command, "{} applied `{command}` at {position}, instead of `{first}`", event.node)
        })
}

#[test]
fn any_node() {
    cluster(Options { forward: true, snapshot_interval: None }).test();
}

#[test]
fn leader_only() {
    cluster(Options { forward: false, snapshot_interval: None }).test();
}

#[test]
fn snapshots() {
    cluster(Options { forward: false, snapshot_interval: Some(3.0) }).test();
}
