//! Tests a multi-process system that uses the ready-made steps, and checks that misbehaving processes fail a run.

#![expect(clippy::disallowed_methods, reason = "some processes of the test call the host")]

use std::{fs, io, sync::Arc, thread, time::Duration};

use env::{Bytes, Delivery, Env};
use harness::{Outcome, Plan, RunOptions, Scenario, System, check::CheckSpec, plan::Vocabulary, verdict::Class};
use sim::runner::Action;

use crate::processes::{self, Processes};

harness::facts! {
    /// A process runs.
    Beat "beat" { number },
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Beating;

impl System for Beating {
    const COMMAND: &'static str = "";

    type Setup = Processes;
    harness::small_system!(@shared);

    fn run(plan: &Plan<Self>, options: &RunOptions) -> Outcome {
        processes::run(plan, options, |name, env, behaviour| Box::pin(beat(name, env, behaviour)))
    }

    fn swarm() -> &'static Scenario<Self> {
        const { &processes::without_steps() }
    }

    fn checks() -> &'static [CheckSpec<Self>] {
        &[]
    }
}

/// Beats for ever, unless the process is `node-2` and misbehaves. The client talks to `node-2`.
async fn beat(name: Arc<str>, env: Env<Fact>, behaviour: String) -> io::Result<()> {
    match &*name {
        "node-2" => drop(env.spawn("answer", answer(env.clone()))),
        "client" => drop(env.spawn("ask", ask(env.clone()))),
        _ => {}
    }
    for number in 1.. {
        env.emit(Fact::Beat { number });
        env.sleep(Duration::from_millis(10)).await;
        match &*behaviour {
            _ if &*name != "node-2" => {}
            "panics" => panic!("no configuration"),
            "fails" => return Err(io::Error::other("no quorum")),
            other => use_host(other),
        }
    }
    Ok(())
}

/// A report can name only a function that the compiler has kept.
#[inline(never)]
fn use_host(behaviour: &str) {
    match behaviour {
        "starts-thread" => drop(thread::spawn(|| ())),
        "opens-file" => drop(fs::read("/etc/hostname")),
        _ => {}
    }
}

async fn answer(env: Env<Fact>) {
    let mut listener = env.net.listen("node-2").await.expect("the address is free");
    while let Ok(mut connection) = listener.accept().await {
        while let Ok(frame) = connection.receiver.recv().await {
            let _ = connection.sender.send(frame);
        }
    }
}

async fn ask(env: Env<Fact>) {
    loop {
        env.sleep(Duration::from_millis(10)).await;
        let Ok(mut connection) = env.net.connect("node-2", Delivery::Ordered).await else { continue };
        while connection.sender.send(Bytes::from_static(b"?")).is_ok() && connection.receiver.recv().await.is_ok() {
            env.sleep(Duration::from_millis(10)).await;
        }
    }
}

fn outcome(behaviour: &str, steps: &str) -> Outcome {
    let text = format!("reenact = 1\nscenario = \"hand-written\"\nseed = \"1\"\nsteps = [{steps}]\n");
    let plan = Plan::parse(&text, &Vocabulary::of::<Beating>()).expect("the plan is correct");
    let plan = Plan { scenario: behaviour.to_owned(), ..plan };
    Beating::run(&plan, &RunOptions { report: true, ..RunOptions::default() })
}

#[test]
fn a_process_that_fails_or_calls_the_host_fails_the_run() {
    for (scenario, check, words) in [
        (
            "panics",
            "process-panics",
            ["panicked at sim/nodes/tests/simulation/cluster.rs:", "no configuration", "return an error"],
        ),
        ("fails", "process-fails", ["returned an error: no quorum", "processes.rs:", "handle the error"]),
        ("starts-thread", "process-uses-host", ["called std::thread::spawn()", "cluster::use_host", "`Env::spawn`"]),
        ("opens-file", "process-uses-host", ["/etc/hostname", "cluster::use_host", "use the disk of its `Env`"]),
    ] {
        let verdict = outcome(scenario, "").verdict;
        assert_eq!((verdict.class, &*verdict.check), (Class::Crash, check), "{verdict:?}");
        assert!(verdict.detail.starts_with("process `node-2` "), "{verdict:?}");
        for word in words {
            assert!(verdict.detail.contains(word), "`{word}` is missing in {verdict:?}");
        }
    }
}

#[test]
fn each_step_takes_effect_and_ends() {
    for (step, down) in [
        (r#"{ at = "100ms", do = "power-loss", node = "node-2", down = "50ms" }"#, Some("down")),
        (r#"{ at = "100ms", do = "pause", node = "node-2", for = "50ms" }"#, Some("paused")),
        (r#"{ at = "100ms", do = "isolate", node = "node-2", for = "50ms" }"#, None),
        (r#"{ at = "100ms", do = "cut", from = "node-2", to = "client", for = "50ms" }"#, None),
        (r#"{ at = "100ms", do = "reset", node = "node-2" }"#, None),
        (r#"{ at = "100ms", do = "forget", node = "node-2" }"#, None),
    ] {
        let outcome = outcome("beats", step);
        assert_eq!(outcome.verdict.class, Class::Pass, "{step}: {:?}", outcome.verdict);
        assert_eq!(outcome.stats.coverage.steps_done.values().sum::<u64>(), 1, "{step}");
        let history = outcome.history.expect("the options asked for a report");
        if let Some(text) = down {
            let band = history.bands.iter().find(|band| band.text == text);
            let band = band.unwrap_or_else(|| panic!("{step}: {:?}", history.bands));
            let lasted_ms = (band.to_ns - band.from_ns) / 1_000_000;
            assert!((50..60).contains(&lasted_ms), "{step}: {lasted_ms} ms");
        }
    }
}
