//! Simulates the store: as real processes with `cargo test`, and on madsim with `cargo sim`.

use std::{collections::BTreeMap, time::Duration};

use raft_kv::{Client, Config, Fact, Release};
use reenact::{Checked, Cluster, Event, Script, Tolerate, check};

const KEYS: u64 = 8;
const SECOND: Duration = Duration::from_secs(1);

#[test]
fn simulate() {
    cluster().regressions("regressions").test();
}

#[test]
fn scenarios_find_their_bugs() {
    let bugs = [
        ("upgrade-and-rollback", "early-format", "a snapshot has an unknown format; upgrade this node"),
        ("forced-recovery", "unsaved-voters", if cfg!(madsim) { "recovers/no-progress" } else { "comes-back" }),
        ("concurrent-splits", "stale-split", "disjoint-ranges/violated"),
        ("snapshot-collection", "eager-collector", "#-#.snapshot"),
    ];
    // Only madsim can filter messages.
    for (scenario, defect, fingerprint) in bugs.into_iter().filter(|bug| cfg!(madsim) || bug.0 != "concurrent-splits") {
        cluster().test_command(&format!("run {scenario} --defect {defect} --seeds 1..3"), 1, fingerprint);
    }
}

fn cluster() -> Cluster<Fact> {
    Cluster::new()
        .nodes("node", 3..=5, |env, me| {
            let release = if me.release == "1.0" { Release::V1_0 } else { Release::V1_1 };
            raft_kv::run(env, Config { id: me.number, addresses: me.peers, release })
        })
        .releases(["1.0", "1.1"])
        .failpoints(raft_kv::site::TABLE)
        .defects(raft_kv::defect::TABLE)
        .messages(raft_kv::MESSAGE_KINDS, raft_kv::message_kind)
        .role("leader", "elected")
        .tolerates([Tolerate::DiskErrors, Tolerate::LostMinority, Tolerate::LostMajority("recover")])
        .no_rollback_after("finalize")
        .operation("split", |env, call| async move { Client::new(env, call.nodes).split(call.argument % KEYS).await })
        .operation("compact", |env, call| async move { Client::new(env, call.nodes).compact(&call.node).await })
        .operation("finalize", |env, call| async move { Client::new(env, call.nodes).finalize(&call.lost).await })
        .operation("recover", |env, call| async move { Client::new(env, call.nodes).recover(&call.lost).await })
        .keys(KEYS)
        .linearizable(
            2,
            Client::new,
            |client, key| Box::pin(client.read(key)),
            |client, key, value| Box::pin(client.write(key, value)),
        )
        .invariant("one-leader", BTreeMap::new, one_leader)
        .invariant("same-entries", BTreeMap::new, same_entries)
        .invariant("disjoint-ranges", BTreeMap::new, disjoint_ranges)
        .eventually("caught-up", BTreeMap::new, caught_up)
        .scenario("upgrade-and-rollback", upgrade_and_rollback)
        .scenario("forced-recovery", forced_recovery)
        .scenario("concurrent-splits", concurrent_splits)
        .scenario("snapshot-collection", snapshot_collection)
}

/// The new release writes a snapshot, and the old one starts from it. A second upgrade is then finalized.
fn upgrade_and_rollback(plan: &mut Script) {
    plan.on("elected").admin("split", "leader", 4).wait_up_to(SECOND);
    plan.upgrade("1.1").admin("compact", "node-1", 0).upgrade("1.0");
    plan.upgrade("1.1").wait(SECOND / 2).admin("finalize", "node-1", 0);
    plan.admin("compact", "node-1", 0).power_loss("node-1", SECOND / 2);
}

/// Two of three nodes are lost. The survivor takes over, and later restarts.
fn forced_recovery(plan: &mut Script) {
    plan.on("elected").admin("split", "leader", 4).wait(SECOND).wait_up_to(SECOND);
    // Forced recovery may lose writes that the survivor has not seen, so it gets time to catch up.
    plan.pause_clients(3 * SECOND).wait(3 * SECOND - SECOND / 10);
    plan.lose("node-2").lose("node-3").admin("recover", "node-1", 0);
    plan.expect("elected").wait_up_to(SECOND).power_loss("node-1", SECOND / 2);
}

/// The leader proposes a second split of a range before it has applied the first.
fn concurrent_splits(plan: &mut Script) {
    let (first, second) = (plan.random(1..=3), plan.random(4..=7));
    plan.on("elected").wait_up_to(SECOND).hold("append-response", "leader", SECOND / 4);
    plan.start_admin("split", "leader", first).admin("split", "leader", second).wait(SECOND);
}

/// A follower needs a snapshot. The leader compacts again while the transfer is slow to start.
fn snapshot_collection(plan: &mut Script) {
    plan.on("elected").failpoint("leader", "before-send-snapshot", "1*sleep(1s)");
    plan.power_loss("not leader", SECOND).wait(SECOND * 3 / 4).admin("compact", "leader", 0);
    plan.on("snapshot-requested").admin("compact", "reporter", 0);
    plan.expect("snapshot-installed");
}

/// A group has at most one leader in each term.
fn one_leader(leaders: &mut BTreeMap<(u64, u64), &'static str>, event: Event<'_, Fact>) -> Checked {
    let Fact::Elected { group, term } = *event.fact? else { return None };
    let first = *leaders.entry((group, term)).or_insert(event.node);
    check!(first == event.node, "{first} and {} both lead group {group} in term {term}", event.node)
}

/// All replicas apply the same entry at each index. In raft, the term identifies it.
fn same_entries(terms: &mut BTreeMap<(u64, u64), u64>, event: Event<'_, Fact>) -> Checked {
    let Fact::Applied { group, index, term } = *event.fact? else { return None };
    let first = *terms.entry((group, index)).or_insert(term);
    check!(first == term, "entry {index} of group {group} was applied with terms {first} and {term}")
}

/// A split divides exactly the range that the group had after its previous split.
fn disjoint_ranges(splits: &mut BTreeMap<(u64, u64), u64>, event: Event<'_, Fact>) -> Checked {
    let Fact::Split { group, index, key, end } = *event.fact? else { return None };
    splits.insert((group, index), key);
    let previous_key = splits.range((group, 0)..(group, index)).next_back().map(|(_, key)| *key);
    let old_end = previous_key.unwrap_or(end);
    check!(end == old_end, "group {group} split off {key}..{end}, but the keys from {old_end} on are in another group")
}

/// All nodes have applied the same number of entries in every group.
fn caught_up(groups: &mut BTreeMap<u64, BTreeMap<&'static str, u64>>, event: Event<'_, Fact>) -> Checked {
    let Fact::Applied { group, index, .. } = *event.fact? else { return None };
    groups.entry(group).or_default().insert(event.node, index);
    let uneven = groups
        .iter()
        .find(|(_, applied)| event.nodes.iter().any(|node| applied.get(node) != applied.get(event.nodes[0])));
    check!(uneven.is_none(), "the replicas of a group are at different indexes: {uneven:?}")
}
