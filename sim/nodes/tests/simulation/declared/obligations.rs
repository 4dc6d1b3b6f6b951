//! Tests that a cluster passes only if its declarations happen.

use std::{fs::OpenOptions, io::Write as _};

use env::Env;
use sim::cluster::{Cluster, Me, check};

use super::{Fact, SECOND, plain, replicas::only, serve};

failpoints::sites! {
    /// A table that no code uses.
    pub mod unused in "server" {
        /// No process reaches this.
        NOWHERE: Async = "nowhere";
    }
}

#[test]
fn each_declaration_must_happen() {
    let stores = |least| {
        move |_: &mut (), event: sim::cluster::Event<'_, Fact>| match *event.fact? {
            Fact::Stored { bytes } => check!(bytes >= least),
            _ => None,
        }
    };
    let all = || {
        plain()
            .operation("refused", |_, _| async { Err("no") })
            .failpoints(unused::TABLE)
            .messages(["gossip"], |_| "gossip")
            .role("nobody", "never")
            .sometimes("huge", || (), stores(100))
            .sometimes("small", || (), stores(1))
    };
    all().test_command("run --seeds 1..10", 0, "not tested yet: the failpoint `nowhere`");
    let line = |(subject, name)| {
        format!(
            "never tested: {subject} `{name}`: the test declares it; correct or remove it, or list `{name}` in `exempt`\n"
        )
    };
    let unmet = [
        ("the failpoint", "nowhere"),
        ("the kind of message", "gossip"),
        ("the operation", "refused"),
        ("the role", "nobody"),
    ];
    all().test_command("run", 3, &unmet.map(line).concat());
    all().exempt(unmet.map(|(_, name)| name)).test_command("run", 0, "20 runs");
    all().exempt(unmet.map(|(_, name)| name)).test_command("run --seeds 1..200", 3, &line(("the state", "huge")));
    only(plain(), "pause").sometimes("small", || (), stores(1)).test_command("run --seeds 1..200", 0, "200 runs");
}

#[test]
fn the_first_plans_aim_at_each_declaration() {
    for (seed, met) in [(2, r#"["step","rollback"]"#), (4, r#"["operation","tidy"]"#), (8, r#"["step","disk-fault"]"#)]
    {
        super::full().test_command(&format!("run random --seed {seed} --json"), 0, &format!(r#""term":{met}}}"#));
    }
}

#[test]
fn a_timed_fault_must_come_after_a_write() {
    let cluster = |start| {
        let server = move |env: Env<Fact>, me: Me| async move {
            env.sleep(start).await;
            serve(env, me).await
        };
        super::with_clients(Cluster::new().node("server", server))
            .scenario("loss", |plan| _ = plan.wait(SECOND).power_loss("server", SECOND))
    };
    cluster(SECOND / 10).test_command("run loss --seeds 1..20", 0, "20 runs");
    cluster(2 * SECOND).test_command("run loss --seeds 1..20", 3, "a fault under load");
}

/// Reports an assertion as the Antithesis SDK does.
fn assert_in_sdk(kind: &str, condition: bool) {
    let path = std::env::var_os("ANTITHESIS_SDK_LOCAL_OUTPUT").expect("Reenact sets it");
    let fields = format!(r#""assert_type": "{kind}", "condition": {condition}, "message": "keeps its money""#);
    let line = format!("{{\"antithesis_assert\": {{{fields}, \"hit\": true, \"must_hit\": true}}}}\n");
    let mut file = OpenOptions::new().create(true).append(true).open(path).expect("the simulation allows this file");
    file.write_all(line.as_bytes()).expect("the write succeeds");
}

#[test]
fn assertions_of_the_sdk_count() {
    let cluster = |kind, condition| {
        let node = move |_, _| async move {
            assert_in_sdk(kind, condition);
            std::future::pending::<()>().await;
        };
        only(plain().node("bank", node), "note")
    };
    cluster("always", true).test_command("run --seeds 1..20", 0, "20 runs");
    cluster("always", false).test_command("run --seed 1", 1, "bank failed `keeps its money`");
    cluster("sometimes", false).test_command("run --seeds 1..200", 3, "the assertion `keeps its money`");
}
