//! Tests rmqtt-raft. Its log is in memory, so only one node may be out at a time.

use std::collections::BTreeMap;

use reenact::{Cluster, check, local};
use try_rmqtt_raft::client;

reenact::facts! {
    /// A node applied a command.
    Applied "applied" { position: Number, command: Text } {}
    /// A node installed a snapshot.
    Restored "restored" { commands: Number } {}
    /// A node takes part in the log.
    Joined "joined" {} {}
}

#[test]
fn simulate() {
    Cluster::new()
        .processes("node", 3..=3, |me| try_rmqtt_raft::run(me.number, &me.name, &me.peers))
        .crates(["rmqtt_raft"])
        .ready("node", "joined")
        .at_most_out(1)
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
        .regressions("tests/regressions")
        .test();
}
