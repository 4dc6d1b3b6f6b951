//! Tests that each panic, each error and each silence of a process counts.

use std::{io, thread};

use cluster::{Me, Script, action::Action};
use harness::plan::Node;

use crate::{Bug, Cluster, Fact, ONCE, SECOND, ask, power_loss, server, with_keys};

#[test]
fn a_panic_fails_under_the_hook_of_the_service() {
    for (has_bug, prefix, status, text) in [
        (false, "", 0, "1 pass"),
        (true, "", 1, "its hook got `out of step`"),
        (true, "a worker panicked at src/a.rs:3:5: ", 1, "its hook got `out of step`"),
    ] {
        let node = move |me: Me| {
            std::panic::set_hook(Box::new(move |panic| {
                tracing::error!("{prefix}its hook got `{}`", panic.payload_as_str().unwrap_or_default());
            }));
            let has_restarted = std::fs::exists("starts")?;
            thread::spawn(move || assert!(!(has_bug && has_restarted), "out of step"));
            server::serve(&me, None)
        };
        with_keys(Cluster::new().processes("server", 1..=1, node))
            .scenario("s", power_loss)
            .test_command(ONCE, status, text);
    }
}

#[test]
fn a_panic_in_an_operation_is_no_refusal() {
    for (panics, status, text) in [(false, 3, "refused"), (true, 1, "dangling blocks")] {
        let audit = move |_, _| async move {
            assert!(!panics, "dangling blocks");
            Err("refused")
        };
        with_keys(server(None))
            .operation("audit", audit)
            .scenario("s", |plan| _ = plan.wait(SECOND).admin("audit", "server-1", 0))
            .test_command(ONCE, status, text);
    }
}

#[test]
fn an_error_in_a_shutdown_fails_and_an_endless_one_is_named() {
    let cluster = |shut_down: fn() -> io::Result<()>| {
        let node = move |_, me: Me| async move {
            let stop = me.stop_requested();
            thread::spawn(move || server::serve(&me, None));
            stop.await;
            shut_down()
        };
        let stop = |plan: &mut Script| _ = plan.wait(SECOND).step(Action::Stop { node: Node::new("server-1") });
        with_keys(Cluster::new().nodes("server", 1..=1, node)).scenario("s", stop)
    };
    cluster(|| Ok(())).test_command(ONCE, 0, "1 pass");
    cluster(|| Err(io::Error::other("no checkpoint"))).test_command(ONCE, 1, "it fails while it stops");
    let hangs = || {
        thread::sleep(3600 * SECOND);
        Ok(())
    };
    cluster(hangs).test_command(ONCE, 0, "a shutdown of `server` never ended");
}

#[test]
fn a_working_client_does_not_hide_one_that_gets_no_answer() {
    for (bug, status, text) in [(None, 0, "1 pass"), (Some(Bug::RefusesKeyAfterRestart), 1, "client-2 got no answer")] {
        let user = |env: env::Env<Fact>, me: Me| async move {
            for number in 0..=u64::MAX {
                env.sleep(SECOND).await;
                let _ = ask(&env, format!("{}={number}", me.number + 1)).await;
            }
        };
        server(bug)
            .clients("user", 2, user)
            .invariant("stores", || (), |(), event| matches!(event.fact?, Fact::Stored { .. }).then_some(Ok(())))
            .recovers_within(2 * SECOND)
            .scenario("s", power_loss)
            .test_command(ONCE, status, text);
    }
}

#[test]
fn an_error_at_a_long_timeout_counts_as_a_failed_call() {
    for (bug, status, text) in [(None, 0, "1 pass"), (Some(Bug::DropsLate), 3, "calls_may_fail")] {
        with_keys(server(bug)).test_command("run faults --seed 1", status, text);
    }
}
