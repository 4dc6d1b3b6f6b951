//! Tests the scheduler, the roles and the phases of the cluster runner.

use std::{io, sync::Arc, time::Duration};

use env::{Delivery, Env};
use harness::{
    Body, Event, Outcome, Plan, RunOptions, Scenario, System,
    check::{Check, CheckSpec, Judged, Violation},
    plan::Vocabulary,
    verdict::Class,
};
use parking_lot::Mutex;
use sim::runner::Action;

use crate::processes::{self, Processes};

harness::facts! {
    /// A node runs.
    Beat "beat" { number },
    /// The client got an answer.
    Answered "answered" {},
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Echo;

/// The time in milliseconds and the node of each beat.
type Beats = Arc<Mutex<Vec<(u64, u16)>>>;

impl System for Echo {
    const COMMAND: &'static str = "";

    type Setup = Processes;
    harness::small_system!(@shared);

    fn run(plan: &Plan<Self>, options: &RunOptions) -> Outcome {
        processes::run(plan, options, |name, env, behaviour| Box::pin(main(name, env, behaviour)))
    }

    fn swarm() -> &'static Scenario<Self> {
        const { &processes::without_steps() }
    }

    fn checks() -> &'static [CheckSpec<Self>] {
        &[CheckSpec {
            name: "answers",
            family: "echo",
            class: Class::Safety,
            property: "the client gets answers",
            source: "the test",
            topics: &[()],
            make: || Box::new(Answers(0, BEATS.with(Arc::clone))),
        }]
    }
}

thread_local! {
    static BEATS: Beats = Beats::default();
}

struct Answers(u64, Beats);

impl Check<Echo> for Answers {
    fn on(&mut self, event: &Event<Echo>, (): &()) -> Judged {
        match event.body {
            Body::Node(Fact::Beat { .. }) => self.1.lock().push((event.time_ns / 1_000_000, event.node)),
            Body::Node(Fact::Answered {}) => self.0 += 1,
            _ => {}
        }
        Ok(())
    }

    fn finish(&mut self, (): &()) -> Judged {
        if self.0 == 0 { Err(Violation::new("none", "no answer")) } else { Ok(()) }
    }

    fn reached(&self) -> u64 {
        self.0
    }
}

async fn main(name: Arc<str>, env: Env<Fact>, behaviour: String) -> io::Result<()> {
    const PAUSE: Duration = Duration::from_millis(50);
    if &*name == "client" {
        for _ in 0..if ["finishes", "idles"].contains(&&*behaviour) {
            3
        } else if behaviour == "gives-up" {
            60
        } else {
            u64::MAX
        } {
            env.sleep(PAUSE).await;
            let answer = async { env.net.connect("node-1", Delivery::Ordered).await?.receiver.recv().await };
            if let Some(Ok(_)) = env.timeout(PAUSE, answer).await {
                env.emit(Fact::Answered {});
            }
        }
        return if behaviour == "idles" { std::future::pending().await } else { Ok(()) };
    }

    assert_ne!(behaviour, "panics");
    let is_restart = env.disk.stat("started").await?.is_some();
    env.disk.create_dir("started").await.ok();
    env.disk.sync_dir("").await?;
    let mut listener = env.net.listen(&name).await?;
    env.spawn("answer", async move {
        while let Ok(connection) = listener.accept().await {
            if !(is_restart && ["stays-silent", "gives-up"].contains(&&*behaviour)) {
                let _ = connection.sender.send("!".into());
            }
        }
    });
    for number in 1..=u64::MAX {
        env.emit(Fact::Beat { number });
        env.sleep(PAUSE).await;
    }
    Ok(())
}

/// Runs a plan with further keys, such as `steps`, and returns its beats, too.
fn run(behaviour: &str, keys: &str) -> (Outcome, Vec<(u64, u16)>) {
    let text = format!("reenact = 1\nscenario = \"hand-written\"\nseed = \"1\"\n{keys}\n");
    let plan = Plan::parse(&text, &Vocabulary::of::<Echo>()).expect("the plan is correct");
    let outcome = Echo::run(&Plan { scenario: behaviour.to_owned(), ..plan }, &RunOptions::default());
    (outcome, BEATS.with(|beats| std::mem::take(&mut *beats.lock())))
}

/// Returns the numbers of the nodes that report nothing in the third second.
fn silent_nodes(steps: &str) -> Vec<u16> {
    let (outcome, beats) = run("sound", &format!("steps = [{steps}]"));
    assert_eq!(outcome.verdict.class, Class::Pass, "{steps}: {:?}", outcome.verdict);
    let has_beat = |node: u16| beats.iter().any(|(ms, other)| (2_000..3_000).contains(ms) && *other == node - 1);
    (1..=3).filter(|node| !has_beat(*node)).collect()
}

#[test]
fn the_end_of_a_short_fault_does_not_end_a_long_one() {
    for kind in ["do = 'pause', for", "do = 'power-loss', down"] {
        let step = |at, lasting| format!("{{ at = '{at}', node = 'node-2', {kind} = '{lasting}' }}");
        assert_eq!(silent_nodes(&format!("{}, {}", step("900ms", "200ms"), step("1s", "3s"))), [2], "{kind}");
        assert_eq!(silent_nodes(&format!("{}, {}", step("1s", "3s"), step("1100ms", "200ms"))), [2], "{kind}");
    }
}

#[test]
fn a_fault_without_an_end_outlasts_the_last_step() {
    assert_eq!(silent_nodes("{ at = '1999ms', do = 'pause', node = 'node-2' }, { at = '2s', do = 'note' }"), [2]);
}

#[test]
fn a_node_that_a_step_keeps_down_starts_when_the_faults_end() {
    for kind in ["crash", "stop"] {
        // The client needs this node for any progress.
        let verdict = run("sound", &format!("steps = [{{ at = '1s', do = '{kind}', node = 'node-1' }}]")).0.verdict;
        assert_eq!(verdict.class, Class::Pass, "{kind}: {verdict:?}");
    }
}

#[test]
fn a_later_start_ends_a_stop_and_a_crash() {
    let at = |time, step| format!("{{ at = '{time}', node = 'node-2', do = {step} }}");
    let end = "{ at = '3s', do = 'note' }";
    let restart = "{ after = 1, node = 'node-2', do = 'restart' }";
    assert_eq!(silent_nodes(&format!("{}, {restart}, {end}", at("1s", "'stop'"))), [0; 0]);
    let power_loss = at("1200ms", "'power-loss', down = '100ms'");
    assert_eq!(silent_nodes(&format!("{}, {power_loss}, {end}", at("1s", "'crash'"))), [0; 0]);
    assert_eq!(silent_nodes(&format!("{}, {end}", at("1s", "'crash'"))), [2]);
}

#[test]
fn an_expectation_about_a_role_that_nobody_has_proves_nothing() {
    for kind in ["expect", "forbid"] {
        let steps = format!("steps = [{{ on = {{ fact = 'beat', node = 'same' }}, within = '1s', do = '{kind}' }}]");
        assert_eq!(run("sound", &steps).0.verdict.class, Class::Unarmed, "{kind}");
    }
}

#[test]
fn a_role_is_resolved_when_its_step_fires() {
    let beat = "on = { fact = 'beat', node = 'node-3', number = 20 }, within = '5s'";
    let pause = |node| format!("do = 'pause', node = '{node}', for = '3s'");
    assert_eq!(silent_nodes(&format!("{{ {beat}, {} }}", pause("reporter"))), [3]);
    assert_eq!(silent_nodes(&format!("{{ {beat}, {} }}", pause("not reporter"))), [1]);
    let clock = "{ at = '1s', do = 'clock', node = 'node-2', drift-ppm = 1 }";
    assert_eq!(silent_nodes(&format!("{clock}, {{ after = 1, {} }}", pause("same"))), [2]);

    let (outcome, _) = run("sound", &format!("steps = [{{ at = '1s', {} }}]", pause("reporter")));
    assert_eq!(outcome.stats.idle_steps.len(), 1, "no event set the step off");
}

#[test]
fn a_late_step_does_not_change_earlier_events() {
    let early = "{ at = '100ms', do = 'pause', node = 'node-2', for = '100ms' }, { at = '2s', do = 'note' }";
    let beats = |steps: String| {
        let (_, mut beats) = run("sound", &format!("steps = [{steps}]"));
        beats.retain(|(ms, _)| *ms < 2_000);
        beats
    };
    let alone = beats(early.to_owned());
    assert!(alone.len() > 100);
    assert_eq!(alone, beats(format!("{{ at = '3s', do = 'restart', node = 'node-1' }}, {early}")));
}

#[test]
fn a_system_must_make_progress_after_the_faults() {
    let steps = "steps = [{ at = '1s', do = 'restart', node = 'node-1' }]";
    let required = format!("knobs = {{ 'run.recovers-within' = '5s' }}\n{steps}");
    for (behaviour, keys, class) in [
        ("sound", &*required, Class::Pass),
        ("finishes", &*required, Class::Pass),
        ("stays-silent", &*required, Class::Liveness),
        ("stays-silent", steps, Class::Inconclusive),
        ("idles", &*required, Class::Pass),
        ("gives-up", &*required, Class::Unarmed),
    ] {
        let verdict = run(behaviour, keys).0.verdict;
        assert_eq!(verdict.class, class, "{behaviour}: {verdict:?}");
    }
}

#[test]
fn a_panic_leads_the_report_and_not_the_checker_that_misses_the_process() {
    let verdict = run("panics", "steps = []").0.verdict;
    assert_eq!(verdict.check, "process-panics", "{verdict:?}");
}
