//! Tests the changes of a cluster's members, the rules for operations, and settings.

use std::{
    collections::BTreeSet,
    io,
    sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
};

use env::{Env, Open, read_exact_at};
use harness::event::SimulatorEvent;
use sim::cluster::{Call, Checked, Cluster, Event, Me, Tolerate, check};

use super::SECOND;

env::facts! {
    /// A node runs. It has the number 1 in `joins` if it has joined with an empty disk.
    Beat "beat" { joins },
    /// The operator has added the node with this number.
    Added "added" { node },
    /// The operator has taken the vote from the node with this number.
    Demoted "demoted" { node },
}

const SEARCH: &str = "run --seeds 1..200 --fail-fast --jobs 1";
const CONTROL: &str = "run --seeds 1..60";

async fn beat(env: Env<Fact>, me: Me) {
    loop {
        env.emit(Fact::Beat { joins: me.joins.into() });
        env.sleep(SECOND).await;
    }
}

fn any_fact((): &mut (), event: Event<'_, Fact>) -> Checked {
    event.fact.and(check!(true))
}

fn three_nodes() -> Cluster<Fact> {
    Cluster::new().nodes("node", 3..=3, beat).invariant("any", || (), any_fact)
}

fn number(nodes: &[String], node: &str) -> u64 {
    1 + nodes.iter().take_while(|other| *other != node).count() as u64
}

/// Fails if a node other than `spared` has joined.
fn with_no_join(cluster: Cluster<Fact>, spared: &'static str) -> Cluster<Fact> {
    cluster.invariant(
        "no-join",
        || (),
        move |(), event| match *event.fact? {
            Fact::Beat { joins } => check!(joins == 0 || event.node == spared),
            _ => None,
        },
    )
}

#[test]
fn disks_are_wiped_only_on_request_and_only_where_the_test_allows_it() {
    with_no_join(three_nodes(), "").test_command(CONTROL, 0, "60 runs");
    let wiping = || with_no_join(three_nodes(), "node-3").tolerates([Tolerate::LostDisk]);
    wiping().test_command(SEARCH, 1, "no-join/violated");
    wiping().allow_loss(|| (), |(), _| Some(vec!["node-3".to_owned()])).test_command(SEARCH, 0, "200 runs");
    wiping().allow_loss(|| (), |(), _| None).test_command(SEARCH, 3, "the step `wipe`");
    wiping().allow_loss(|| (), |(), _| Some(vec!["3".to_owned()])).test_command(
        "run --seed 1",
        3,
        "which is not a node",
    );
}

#[test]
fn a_new_node_is_added_until_that_succeeds() {
    let cluster = |refusals: u64| {
        static CALLS: AtomicU64 = AtomicU64::new(0);
        let add = move |env: Env<Fact>, call: Call| async move {
            if CALLS.fetch_add(1, Relaxed) < refusals {
                return Err("not now");
            }
            env.emit(Fact::Added { node: number(&call.nodes, &call.node) });
            Ok(())
        };
        three_nodes().operation("add", add).eventually(
            "added",
            || 0,
            |added, event| match *event.fact? {
                Fact::Added { node } => {
                    *added = node;
                    None
                }
                Fact::Beat { joins: 1 } => {
                    check!(event.nodes.get((*added as usize).wrapping_sub(1)) == Some(&event.node))
                }
                _ => check!(true),
            },
        )
    };
    for declare in
        [|it: Cluster<Fact>| it.spare("node", "add"), |it: Cluster<Fact>| it.tolerates([Tolerate::Replacement("add")])]
    {
        declare(cluster(3)).test_command(SEARCH, 0, "200 runs");
        declare(cluster(u64::MAX)).test_command(SEARCH, 1, "recovers/never-joins");
    }
}

#[test]
fn a_spare_is_no_founder_and_counts_only_from_its_start() {
    let node = |env, me: Me| {
        assert_eq!((me.founders.len(), me.peers.len()), (2, 3));
        assert_eq!(me.joins, me.name == "node-spare" && me.number == 3);
        beat(env, me)
    };
    let listed = |has_started: &mut bool, event: Event<'_, Fact>| {
        *has_started |=
            event.node == "node-spare" && matches!(event.simulator, Some(SimulatorEvent::ProcessStarted { .. }));
        check!(event.nodes.contains(&"node-spare") == *has_started)
    };
    let cluster = Cluster::new().nodes("node", 2..=2, node).invariant("listed", || false, listed);
    cluster
        .operation("add", |_, _| async { io::Result::Ok(()) })
        .spare("node", "add")
        .test_command(CONTROL, 0, "60 runs");
}

#[test]
fn a_node_must_notice_a_damaged_file() {
    let cluster = |notices: bool, pattern| {
        let node = move |env: Env<Fact>, me| async move {
            let file = env.disk.open("state.log", Open::Create).await?;
            file.write_at(0, "data".into()).await?;
            file.sync().await?;
            if read_exact_at(&*file, 0, 4).await? != "data" {
                assert!(notices, "it serves wrong data");
                return Err(io::Error::other("the log is corrupt"));
            }
            beat(env, me).await;
            Ok(())
        };
        Cluster::new()
            .nodes("node", 3..=3, node)
            .invariant("any", || (), any_fact)
            .tolerates([Tolerate::DamagedFile(pattern)])
    };
    cluster(true, "*.log").test_command(SEARCH, 0, "the log is corrupt");
    cluster(false, "*.log").test_command(SEARCH, 1, "it serves wrong data");
    cluster(false, "*.wal").test_command(SEARCH, 3, "damage to the files `*.wal`");
}

async fn demote(env: Env<Fact>, call: Call) -> io::Result<()> {
    env.emit(Fact::Demoted { node: number(&call.nodes, &call.node) });
    Ok(())
}

#[test]
fn an_operation_gets_only_the_nodes_that_it_allows() {
    let cluster = || {
        let promote = |env: Env<Fact>, call: Call| async move {
            env.emit(Fact::Added { node: number(&call.nodes, &call.node) });
            io::Result::Ok(())
        };
        let was_demoted = |demoted: &mut BTreeSet<u64>, event: Event<'_, Fact>| match *event.fact? {
            Fact::Demoted { node } => {
                demoted.insert(node);
                check!(node <= 3, "the proxy has no vote")
            }
            Fact::Added { node } => check!(demoted.contains(&node)),
            Fact::Beat { .. } => None,
        };
        let cluster = three_nodes().node("proxy", beat).operation("demote", demote).operation("promote", promote);
        cluster.invariant("was-demoted", BTreeSet::new, was_demoted)
    };
    let demoted = |nodes: &mut Vec<String>, event: Event<'_, Fact>| {
        let Fact::Demoted { node } = *event.fact? else { return None };
        nodes.push(format!("node-{node}"));
        Some(nodes.clone())
    };
    cluster().targets("demote", "node").allow("promote", Vec::new, demoted).test_command(SEARCH, 0, "200 runs");
    cluster().targets("demote", "node").test_command(SEARCH, 1, "was-demoted/violated");
    let any_node = |(): &mut (), event: Event<'_, Fact>| Some(event.nodes.iter().map(ToString::to_string).collect());
    cluster().allow("demote", || (), any_node).allow("promote", || (), |(), _| None).test_command(
        SEARCH,
        1,
        "was-demoted",
    );
}

#[test]
fn plans_roll_back_only_before_the_operation_that_forbids_it() {
    let cluster = |may_roll_back_at_first: bool| {
        let releases = move |(nodes, is_final): &mut (BTreeSet<&str>, bool), event: Event<'_, Fact>| {
            *is_final |= matches!(event.fact, Some(Fact::Demoted { .. }));
            let SimulatorEvent::ProcessStarted { release } = event.simulator? else { return None };
            if release.as_str() == "new" {
                nodes.insert(event.node);
            }
            let is_rollback = release.as_str() == "old" && nodes.remove(event.node);
            check!(!is_rollback || (may_roll_back_at_first && !*is_final))
        };
        three_nodes().releases(["old", "new"]).operation("finalize", demote).invariant(
            "releases",
            Default::default,
            releases,
        )
    };
    cluster(true).no_rollback_after("finalize").test_command(SEARCH, 0, "200 runs");
    cluster(false).no_rollback_after("finalize").test_command(SEARCH, 1, "releases/violated");
    cluster(true).test_command(SEARCH, 1, "releases/violated");
}

#[test]
fn a_forced_recovery_follows_other_operations() {
    let cluster = |has_bug: bool| {
        static HAS_HISTORY: AtomicBool = AtomicBool::new(false);
        let recover = move |_, call: Call| async move {
            assert_eq!(call.lost.len(), 2, "it is called only after a loss");
            assert!(!(has_bug && HAS_HISTORY.load(Relaxed)), "the recovery ignores a demotion");
            io::Result::Ok(())
        };
        three_nodes()
            .operation("demote", |env, call| {
                HAS_HISTORY.store(true, Relaxed);
                demote(env, call)
            })
            .operation("recover", recover)
            .tolerates([Tolerate::LostMajority("recover")])
    };
    cluster(false).test_command(SEARCH, 0, "200 runs");
    cluster(true).test_command(SEARCH, 1, "the recovery ignores a demotion");
}

#[test]
fn a_forced_recovery_meets_delays_and_no_other_faults() {
    let cluster = |borne: &'static [&'static str]| {
        let recover = |env: Env<Fact>, _| async move {
            env.emit(Fact::Demoted { node: 0 });
            env.sleep(SECOND / 50).await;
            env.emit(Fact::Added { node: 0 });
            io::Result::Ok(())
        };
        let bears_faults = move |is_recovering: &mut bool, event: Event<'_, Fact>| {
            match (event.fact, event.simulator) {
                (Some(Fact::Demoted { .. }), _) => *is_recovering = true,
                (Some(Fact::Added { .. }), _) => *is_recovering = false,
                (_, Some(SimulatorEvent::FaultInjected { kind })) if *is_recovering && !kind.as_str().contains(':') => {
                    return check!(borne.contains(&kind.as_str()), "the recovery gives up");
                }
                _ => {}
            }
            check!(true)
        };
        let cluster = three_nodes().operation("recover", recover).invariant("bears-faults", || false, bears_faults);
        cluster.tolerates([Tolerate::LostMajority("recover")])
    };
    cluster(&["pause", "slow-link", "hang-disk", "hold-task"]).test_command(SEARCH, 0, "200 runs");
    cluster(&[]).test_command(SEARCH, 1, "the recovery gives up");
}

#[test]
fn a_plan_saves_its_settings_and_shrinks_them() {
    let cluster = |sizes: [u64; 2]| {
        let node = |env, me: Me| {
            assert!(me.setting::<u64>("batch-size") > 1 || me.setting::<String>("mode").is_empty(), "a batch is empty");
            beat(env, me)
        };
        let cluster = Cluster::new().node("server", node).invariant("any", || (), any_fact);
        cluster.setting("batch-size", sizes).setting("mode", ["plain", "packed"])
    };
    cluster([4, 2]).test_command("run --seeds 1..10", 0, "10 runs");
    cluster([4, 1]).test_command("run --seeds 1..10", 1, "a batch is empty");

    let directory = tempfile::tempdir().expect("a temporary folder");
    let path = directory.path().join("plan.toml");
    let plan =
        "reenact = 1\nscenario = 'random'\nseed = '1'\nsettings = { batch-size = 1, mode = 'packed' }\nsteps = []\n";
    std::fs::write(&path, plan).expect("the folder is writable");
    let shrunk = r#"settings = { batch-size = "1", mode = "plain" }"#;
    cluster([4, 1]).test_command(&format!("shrink {}", path.display()), 0, shrunk);
}
