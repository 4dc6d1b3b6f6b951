//! Tests `Cluster` with real processes. Each verdict has a sound system that passes, and a broken one that fails.

#![cfg(all(target_arch = "x86_64", target_os = "linux", target_env = "gnu"))]
#![expect(clippy::disallowed_methods, reason = "these nodes are ordinary programs")]

mod deaths;
mod declarations;
mod facts;
mod kept;
mod server;

use std::{process::Command, time::Duration};

use cluster::{
    Checked, Event, Script, Tolerate,
    action::{Action, DiskFault},
    check,
};
use env::Delivery;
use harness::plan::{Nanos, Node, On};
use server::{Bug, ask};

type Cluster = cluster::Cluster<Fact, processes::Processes>;

const SECOND: Duration = Duration::from_secs(1);

/// Runs the scenario `s` once.
const ONCE: &str = "run s --seed 1 --jobs 1";

env::facts! {
    /// The server has started this often.
    Started "server started" { count },
    /// The server has stored a value.
    Stored "stored" { key },
    /// A client got an answer.
    Answered "answered" {},
}

fn server(bug: Option<Bug>) -> Cluster {
    Cluster::new().processes("server", 1..=1, move |me| server::serve(&me, bug))
}

fn with_keys(cluster: Cluster) -> Cluster {
    cluster.keys(4).linearizable(
        2,
        |env, _| env,
        |env, key| Box::pin(ask(env, format!("{key}"))),
        |env, key, value| Box::pin(async move { ask(env, format!("{key}={value}")).await.map(drop) }),
    )
}

fn counts_up(last: &mut u64, event: Event<'_, Fact>) -> Checked {
    let Fact::Started { count } = *event.fact? else { return None };
    check!(count > std::mem::replace(last, count), "{} forgot a start", event.node)
}

fn power_loss(plan: &mut Script) {
    plan.wait(SECOND).on("stored").wait(SECOND / 100).power_loss("reporter", SECOND / 10);
}

#[test]
fn a_lost_write_fails() {
    let cluster = |bug| with_keys(server(bug)).scenario("s", power_loss);
    cluster(None).test_command("run s --seeds 1..40", 0, "40 runs: 40 pass");
    cluster(Some(Bug::NoSync)).test_command("run s --seeds 1..40 --fail-fast", 1, "safety violation");
}

#[test]
fn a_restart_resets_statics() {
    for (bug, status, text) in [(None, 0, "1 pass"), (Some(Bug::CountInStatic), 1, "`server started` with count=1;\n")]
    {
        let cluster = with_keys(server(bug)).invariant("counts-up", || 0, counts_up);
        cluster.scenario("s", power_loss).test_command(ONCE, status, text);
    }
}

#[test]
fn a_panic_in_any_thread_or_in_an_invariant_fails() {
    with_keys(server(Some(Bug::PanicsInThread))).scenario("s", power_loss).test_command(ONCE, 1, "no second start");
    let cluster = with_keys(server(None)).invariant("asserts", || (), |(), _| panic!("not so"));
    cluster.scenario("s", power_loss).test_command(ONCE, 1, "asserts/violated");
}

#[test]
fn a_disk_error_excuses_no_panic() {
    let error = |plan: &mut Script| {
        let (node, kind, count) = (Node::new("server-1"), DiskFault::WriteEio, Some(1));
        plan.wait(SECOND)
            .step(Action::DiskFault { node, kind, count, path: None, delay: None, lasting: None })
            .wait(SECOND);
    };
    for (bug, status, text) in [(None, 0, "1 pass"), (Some(Bug::PanicsOnError), 1, "Input/output error")] {
        with_keys(server(bug)).tolerates([Tolerate::DiskErrors]).scenario("s", error).test_command(ONCE, status, text);
    }
}

#[test]
fn a_client_may_need_several_calls_to_find_the_server() {
    async fn ask_sometimes(env: &env::Env<Fact>, request: String) -> std::io::Result<Option<u64>> {
        env.sleep(SECOND / 1000).await;
        if env.rng.below(3) == 0 { ask(env, request).await } else { Err(std::io::Error::other("not the leader")) }
    }
    let cluster = server(None).linearizable(
        2,
        |env, _| env,
        |env, key| Box::pin(ask_sometimes(env, format!("{key}"))),
        |env, key, value| Box::pin(async move { ask_sometimes(env, format!("{key}={value}")).await.map(drop) }),
    );
    // One run is unarmed, because too few of its writes succeed.
    cluster.scenario("s", power_loss).test_command("run s --seeds 1..10", 0, "10 runs: 9 pass, 1 unarmed");
}

#[test]
fn each_key_must_take_a_write_after_the_faults() {
    let cluster = with_keys(server(Some(Bug::RefusesKeyAfterRestart))).recovers_within(5 * SECOND);
    cluster.scenario("s", power_loss).test_command(ONCE, 1, "no `write` works");
}

#[test]
fn the_late_reply_of_a_slow_server_is_checked() {
    let wait = |plan: &mut Script| _ = plan.wait(40 * SECOND);
    with_keys(server(Some(Bug::Slow))).scenario("s", wait).test_command(ONCE, 0, "1 pass");
    let paused = |plan: &mut Script| _ = plan.wait(SECOND).power_loss("server-1", SECOND / 10).wait(2 * SECOND);
    with_keys(server(Some(Bug::LateAndWrongOnce))).scenario("s", paused).test_command(ONCE, 1, "safety violation");
}

#[test]
fn a_goal_must_come_true_after_the_faults() {
    for (key, status, text) in [(3, 0, "1 pass"), (4, 1, "goal/never-true")] {
        let goal = move |(): &mut (), event: Event<'_, Fact>| {
            let Fact::Stored { key: stored } = *event.fact? else { return None };
            check!(stored == key)
        };
        let cluster = with_keys(server(None)).recovers_within(5 * SECOND).eventually("goal", || (), goal);
        cluster.scenario("s", power_loss).test_command(ONCE, status, text);
    }
}

#[test]
fn own_clients_must_get_answers_after_the_faults() {
    for (bug, status, text) in [(None, 0, "1 pass"), (Some(Bug::SilentAfterRestart), 1, "recovers/no-progress")] {
        server(bug)
            .clients("user", 2, |env, _| async move {
                for number in 0..=u64::MAX {
                    env.sleep(SECOND / 2).await;
                    if let Some(Ok(_)) = env.timeout(SECOND, ask(&env, format!("1={number}"))).await {
                        env.emit(Fact::Answered {});
                    }
                }
            })
            .invariant(
                "answers",
                || (),
                |(), event| {
                    matches!(event.fact?, Fact::Answered {}).then(|| check!(event.node.starts_with("user-")))?
                },
            )
            .recovers_within(5 * SECOND)
            .scenario("s", power_loss)
            .test_command(ONCE, status, text);
    }
}

#[test]
fn reads_do_not_hide_writes_that_never_work_again() {
    for (bug, status, text) in [(None, 0, "1 pass"), (Some(Bug::RefusesKeyAfterRestart), 1, "`writes` checks")] {
        let user = |env: env::Env<Fact>, _| async move {
            for number in 0..=u64::MAX {
                env.sleep(SECOND).await;
                if ask(&env, "1".to_owned()).await.is_ok() {
                    env.emit(Fact::Answered {});
                }
                if ask(&env, format!("3={number}")).await.is_ok() {
                    env.emit(Fact::Started { count: 0 });
                }
            }
        };
        server(bug)
            .clients("user", 1, user)
            .invariant("reads", || (), |(), event| matches!(event.fact?, Fact::Answered {}).then_some(Ok(())))
            .invariant("writes", || (), |(), event| matches!(event.fact?, Fact::Started { count: 0 }).then_some(Ok(())))
            .recovers_within(2 * SECOND)
            .scenario("s", |plan| _ = plan.wait(3 * SECOND).power_loss("server-1", SECOND / 10))
            .test_command(ONCE, status, text);
    }
}

#[test]
fn a_fact_that_never_occurs_is_a_gap_and_one_with_other_fields_has_no_verdict() {
    with_keys(server(None)).scenario("s", power_loss).test_command(ONCE, 0, "not checked: the fact `answered`");
    let cluster = with_keys(server(Some(Bug::RenamesField))).invariant("counts-up", || 0, counts_up);
    cluster.scenario("s", power_loss).test_command(ONCE, 3, "missing field `count`");
}

#[test]
fn steps_wait_for_the_fields_of_a_fact() {
    for (count, status, text) in [(2, 0, "1 pass"), (3, 1, "expectations-met")] {
        let scenario = move |plan: &mut Script| {
            power_loss(plan);
            plan.when(On::new("server started", Nanos::secs(2)).with("count", count)).step(Action::Expect {});
        };
        with_keys(server(None)).scenario("s", scenario).test_command(ONCE, status, text);
    }
    let unreached = |plan: &mut Script| _ = plan.wait(SECOND).reach("answered");
    server(None).invariant("counts-up", || 0, counts_up).scenario("s", unreached).test_command(ONCE, 3, "unarmed");
}

#[test]
fn the_json_lines_of_an_older_program_are_facts() {
    for (count, status, text) in [(0, 0, "1 pass"), (7, 1, "counts-up/violated")] {
        let script =
            format!(r#"echo '{{"fields": {{"message": "server started", "count": "{count}"}}}}'; exec sleep 9999"#);
        let counts_up = |last: &mut Option<u64>, event: Event<'_, Fact>| {
            let Fact::Started { count } = *event.fact? else { return None };
            check!(last.replace(count) < Some(count))
        };
        server(None)
            .releases(["1.0", "1.1"])
            .release_program("server", "1.0", "/bin/sh", move |command, _| command.args(["-c", &script]))
            .invariant("counts-up", || None, counts_up)
            .scenario("s", |plan| _ = plan.on("server started").upgrade("1.1"))
            .test_command(ONCE, status, text);
    }
}

/// Nodes on `env` that greet the first one, and report when they stop.
fn greeters() -> Cluster {
    let node = |env: env::Env<Fact>, me: cluster::Me| async move {
        let stop = me.stop_requested();
        let mut listener = env.net.listen(&format!("{}/greetings", me.name)).await?;
        let own = env.clone();
        env.spawn("greet", async move {
            while own.net.connect("node-1/greetings", Delivery::Ordered).await.is_err() {
                own.sleep(SECOND / 10).await;
            }
            own.emit(Fact::Started { count: 1 });
            while listener.accept().await.is_ok() {}
        });
        stop.await;
        env.emit(Fact::Stored { key: me.number });
        std::io::Result::Ok(())
    };
    Cluster::new().nodes("node", 3..=3, node).invariant("named", || (), |(), event| check!(event.nodes.len() <= 3))
}

#[test]
fn nodes_on_env_use_names_without_ports_and_stop_cleanly() {
    let scenario = |plan: &mut Script| {
        plan.on("server started").wait(SECOND).step(Action::Stop { node: Node::new("node-2") });
        plan.when(On::new("stored", Nanos::secs(2)).with("key", 2)).step(Action::Expect {});
    };
    greeters().scenario("s", scenario).test_command(ONCE, 0, "1 pass");
}

#[test]
fn at_most_out_skips_the_second_outage() {
    let both = |plan: &mut Script| _ = plan.wait(SECOND).pause("node-2", SECOND).isolate("node-3", SECOND);
    greeters().at_most_out(2).scenario("s", both).test_command(ONCE, 0, "1 pass");
    greeters().at_most_out(1).scenario("s", both).test_command(ONCE, 3, "at-most-out");
}

#[test]
fn operations_get_their_arguments_and_the_lost_nodes() {
    for (lost, status, text) in [("node-3", 0, "1 pass"), ("node-2", 3, "not that call")] {
        let operate = move |_, call: cluster::Call| async move {
            if (&*call.node, call.argument, &call.lost[..]) == ("node-1", 7, &[lost.to_owned()]) {
                Ok(())
            } else {
                Err("not that call")
            }
        };
        greeters()
            .tolerates([Tolerate::LostMinority])
            .operation("check", operate)
            .scenario("s", |plan| _ = plan.wait(SECOND).lose("node-3").admin("check", "node-1", 7))
            .test_command(ONCE, status, text);
    }
}

/// Three nodes that report their setting, and then whether they have joined.
fn joiners() -> Cluster {
    let node = |env: env::Env<Fact>, me: cluster::Me| async move {
        let _listener = env.net.listen(&me.name).await?;
        env.emit(Fact::Stored { key: me.setting("batch-size") });
        env.emit(Fact::Started { count: me.joins.into() });
        std::future::pending::<std::io::Result<()>>().await
    };
    let add = |env: env::Env<Fact>, call: cluster::Call| async move {
        env.emit(Fact::Answered {});
        if call.lost.is_empty() { Ok(()) } else { Err("a node is lost") }
    };
    Cluster::new().nodes("node", 3..=3, node).setting("batch-size", [4, 1]).operation("add", add)
}

/// Fails if the operator adds a node, or a node joins, other than `allowed`.
fn only_joins(cluster: Cluster, allowed: &'static str) -> Cluster {
    cluster.invariant(
        "joins",
        || (),
        move |(), event| match *event.fact? {
            Fact::Started { count } => check!(count == 0 || event.node == allowed),
            _ => None,
        },
    )
}

#[test]
fn random_plans_add_a_spare_and_replace_the_nodes_that_the_test_allows() {
    let spare = |allowed| only_joins(joiners().spare("node", "add"), allowed);
    spare("node-spare").test_command("run join-node-spare --seeds 1..2", 0, "2 pass");
    spare("").test_command("run join-node-spare --seeds 1..2 --fail-fast", 1, "joins/violated");

    let wiping = || only_joins(joiners().tolerates([Tolerate::Replacement("add")]), "node-3");
    wiping().test_command("run wipe-one-of-node --seeds 1..4 --fail-fast", 1, "joins/violated");
    let allowing = wiping().allow_loss(|| (), |(), _| Some(vec!["node-3".to_owned()]));
    allowing.test_command("run wipe-one-of-node --seeds 1..4", 0, "4 pass");
}

#[test]
fn a_spare_that_has_joined_can_be_lost() {
    let names_spare =
        |_, call: cluster::Call| async move { if call.lost == ["node-spare"] { Ok(()) } else { Err("no") } };
    let cluster = only_joins(joiners().spare("node", "add"), "node-spare").operation("check", names_spare).scenario(
        "loss",
        |plan| {
            plan.step(Action::Restart { node: Node::new("node-spare"), release: None }).wait(5 * SECOND);
            plan.lose("node-spare").admin("check", "node-1", 0);
        },
    );
    cluster.test_command("run loss --seed 1", 0, "1 pass");
}

#[test]
fn plans_draw_the_settings() {
    for (least, status, text) in [(1, 0, "6 pass"), (2, 1, "size/violated")] {
        let size = move |(): &mut (), event: Event<'_, Fact>| {
            let Fact::Stored { key } = *event.fact? else { return None };
            check!(key >= least)
        };
        let cluster = joiners().invariant("size", || (), size).scenario("s", |plan| _ = plan.pause("node-1", SECOND));
        cluster.test_command("run s --seeds 1..6 --fail-fast", status, text);
    }
}

#[test]
fn a_scenario_for_madsim_cannot_pass_here() {
    let filter = |plan: &mut Script| _ = plan.hold("vote", "node-1", SECOND);
    greeters().scenario("s", filter).test_command(ONCE, 2, "only `cargo sim` can run the scenario `s`");
    with_keys(server(None)).scenario("s", |plan| _ = plan.hold("vote", "server-1", SECOND)).test_command(
        ONCE,
        2,
        "do not support",
    );
}

/// A shell or a system file would change this value.
const SECRET: &str = "it's $o ${PATH} $PATH \\ \"";

fn test_with_a_variable() {
    let bug = std::env::var("HAS_BUG").is_ok_and(|value| value == SECRET).then_some(Bug::CountInStatic);
    server(bug)
        .invariant("counts-up", || 0, counts_up)
        .pass_variables(["HAS_BUG"])
        .scenario("s", |plan| _ = plan.wait(SECOND).power_loss("server-1", SECOND))
        .test();
}

/// Runs that function as a test of its own. Returns whether it passes with one more variable, and its output.
fn run_test_with(name: &str, value: &str) -> (bool, String) {
    let mut command = Command::new(std::env::current_exe().unwrap());
    let output = command
        .args(["--exact", "the_test_passes_variables_on_and_never_skips"])
        .env("REENACT_SEEDS", "1")
        .env(name, value)
        .output()
        .unwrap();
    (output.status.success(), String::from_utf8(output.stdout).unwrap())
}

#[test]
fn the_test_passes_variables_on_and_never_skips() {
    if ["REENACT_SEEDS", "REENACT_PART"].into_iter().any(|name| std::env::var_os(name).is_some()) {
        return test_with_a_variable();
    }
    let (passed, text) = run_test_with("OTHER", "");
    assert!(passed && text.contains("never_skips, on real processes"), "{text}");

    let (passed, text) = run_test_with("HAS_BUG", SECRET);
    assert!(!passed && text.contains("counts-up/violated"), "{text}");
    // Each command needs the variable, because no file has its value or its length.
    let plan = text.lines().find_map(|line| line.strip_prefix("Reproduce: ")?.split(' ').next_back()).unwrap();
    let directory = std::path::Path::new(plan).ancestors().nth(2).unwrap();
    let found = Command::new("grep").args(["-rlE", "it's .o|HAS_BUG.*-bytes"]).arg(directory).output();
    assert_eq!(String::from_utf8_lossy(&found.unwrap().stdout), "");
    let replay = |value: Option<&str>| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_reenact"));
        command.args(["replay", plan]).envs(value.map(|value| ("HAS_BUG", value))).output().unwrap().status.code()
    };
    assert_eq!([replay(Some(SECRET)), replay(None)], [Some(1), Some(3)]);

    for program in ["/no/such/program", "/bin/sleep"] {
        let (passed, text) = run_test_with("REENACT_PROGRAM", program);
        assert!(!passed && text.contains("install reenact"), "{text}");
    }
}
