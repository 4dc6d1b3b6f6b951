//! Tests that run plans from their text: printing and parsing a plan does not change its run, and some plans have known
//! outcomes.

use harness::{GenerateOptions, RunOptions, System as _, event::file, plan::Vocabulary, verdict::Class};
use scenarios::{
    Store,
    event::{Body, ClientEvent, Request, SimulatorEvent},
    plan::Plan,
    run,
};

fn parse(text: &str) -> Plan {
    Plan::parse(text, &Vocabulary::of::<Store>()).unwrap_or_else(|error| panic!("{}", error.render("plan", text)))
}

#[test]
fn a_printed_and_parsed_plan_gives_the_same_trace() {
    for scenario in Store::scenarios() {
        for seed in 1..=3 {
            let plan = (scenario.generate)(seed, &GenerateOptions::default());
            let again = parse(&plan.to_string());
            assert_eq!(again, plan, "{} seed {seed}", scenario.name);
            assert_eq!(again.to_string(), plan.to_string(), "{} seed {seed}", scenario.name);
            let (first, second) = (run::run(&plan, &RunOptions::default()), run::run(&again, &RunOptions::default()));
            assert!(first.stats.steps > 1_000, "{} seed {seed}: {:?}", scenario.name, first.verdict);
            assert_eq!(first, second, "{} seed {seed}", scenario.name);
        }
    }
}

#[test]
fn a_run_without_a_hash_differs_in_nothing_else() {
    let random = (1..=5).map(|seed| (scenarios::swarm::SWARM.generate)(seed, &GenerateOptions::default()));
    for plan in random.chain([parse(include_str!("compaction-drops-a-key.toml"))]) {
        let mut hashed = run::run(&plan, &RunOptions::default());
        assert_ne!(hashed.trace_hash, 0);
        (hashed.trace_hash, hashed.verdict.trace) = (0, 0);
        hashed.last_events.retain(|_| hashed.verdict.class.is_violation());
        assert_eq!(run::run(&plan, &RunOptions { without_hash: true, ..RunOptions::default() }), hashed);
    }
}

#[test]
#[expect(clippy::disallowed_methods, reason = "the test reads events from its own temporary folder")]
fn checkers_miss_a_key_that_no_client_reads() {
    let defective = parse(include_str!("compaction-drops-a-key.toml"));
    let folder = tempfile::tempdir().expect("the system has a temporary folder");
    let events = folder.path().join("events.jsonl");
    let options = RunOptions { events: Some(events.clone()), ..RunOptions::default() };
    let outcome = run::run(&defective, &options);
    assert_eq!(outcome.verdict.class, Class::Safety, "{:?}", outcome.verdict);
    let checks = ["content-equals-reference", "snapshot-equals-state"];
    assert!(checks.contains(&outcome.verdict.check.as_str()), "{:?}", outcome.verdict);

    let reader = std::io::BufReader::new(std::fs::File::open(&events).expect("the run has written its events"));
    let mut reader = file::Reader::<Store, _>::new(reader).expect("the file has a header");
    let (mut asked, mut reads) = (0, 0);
    while let Some(event) = reader.next().transpose().expect("the file is complete") {
        if let Body::Client(ClientEvent::Invoked { ask, .. }) = event.body {
            asked += 1;
            reads += u64::from(!matches!(ask, Request::Write { .. }));
        }
    }
    assert!(asked > 50, "clients began only {asked} operations");
    assert_eq!(reads, 0, "a client read a key before the verdict");

    let sound = Plan { test_defects: Vec::new(), ..defective };
    let outcome = run::run(&sound, &RunOptions::default());
    assert_eq!(outcome.verdict.class, Class::Pass, "{:?}", outcome.verdict);
}

#[test]
fn plans_of_the_documentation_fail_because_of_their_defects() {
    let plans = [
        (include_str!("../../../../docs/images/report.toml"), "durable-applying-has-files"),
        (include_str!("../../../../docs/images/stale-read.toml"), "linearizable"),
        (include_str!("../../../../docs/late-return.toml"), "table-replicas-become-available"),
    ];
    for (text, check) in plans {
        let defective = parse(text);
        let verdict = run::run(&defective, &RunOptions::default()).verdict;
        assert!(verdict.class.is_violation() && verdict.check == check, "{check}: {verdict:?}");
        let sound = Plan { defects: Vec::new(), ..defective };
        let verdict = run::run(&sound, &RunOptions::default()).verdict;
        assert!(matches!(verdict.class, Class::Pass | Class::Unarmed), "{check}: {verdict:?}");
    }
}

#[test]
fn a_cluster_survives_connection_resets() {
    let plan = parse(include_str!("connections-are-reset.toml"));
    let outcome = run::run(&plan, &RunOptions::default());
    assert_eq!(outcome.verdict.class, Class::Pass, "{:?}", outcome.verdict);
    let faults = &outcome.stats.faults_fired;
    assert_eq!(faults.get("reset"), Some(&5), "{faults:?}");
    assert!(faults.get("connection-reset").is_some_and(|broken| *broken >= 10), "{faults:?}");
}

#[test]
fn a_cluster_notices_forgotten_connections() {
    let plan = parse(include_str!("connections-are-forgotten.toml"));
    let outcome = run::run(&plan, &RunOptions::default());
    assert_eq!(outcome.verdict.class, Class::Pass, "{:?}", outcome.verdict);
    let faults = &outcome.stats.faults_fired;
    assert!(faults.get("connection-forgotten").is_some_and(|broken| *broken >= 10), "{faults:?}");
}

#[test]
fn a_store_loses_power_right_after_operations_on_its_files() {
    let plan = parse(include_str!("power-loss-at-file-events.toml"));
    let outcome = run::run(&plan, &RunOptions::default());
    assert_eq!(outcome.verdict.class, Class::Pass, "{:?}", outcome.verdict);
    assert_eq!(outcome.stats.faults_fired.get("power-loss"), Some(&2), "{:?}", outcome.stats.faults_fired);
}

#[test]
fn stores_survive_errors_of_file_names() {
    let outcome = run::run(&parse(include_str!("names-fail.toml")), &RunOptions::default());
    assert_eq!(outcome.verdict.class, Class::Pass, "{:?}", outcome.verdict);
}

#[test]
#[ignore = "night: it searches many seeds"]
fn random_plans_reach_conflicts_of_raft_logs() {
    let plans = (1..).map(scenarios::swarm::generate).filter(|plan| plan.to_string().contains("log-conflict"));
    let has_conflict = |plan: &Plan| {
        let facts = run::run(plan, &RunOptions::default()).stats.coverage.facts;
        facts.get("log-conflict").is_some_and(|count| *count > 0)
    };
    let reached = plans.take(60).filter(has_conflict).count();
    assert!(reached >= 12, "only {reached} of the 60 plans that wait for a conflict reach one");
}

#[test]
#[expect(clippy::disallowed_methods, reason = "the test reads events from its own temporary folder")]
fn aged_plans_have_several_levels_and_dropped_versions_before_their_first_step() {
    use node::{engine::fact::Fact::Compacted, fact::Fact};
    let is_aged = |plan: &Plan| plan.to_string().contains(r#""engine.level1" = "4KiB""#);
    for mut plan in (1..).map(scenarios::swarm::generate).filter(is_aged).take(3) {
        let is_early = |at: harness::plan::Nanos| (1..3_000_000_000).contains(&at.0);
        assert!(!plan.steps.iter().any(|step| matches!(step.when, harness::plan::When::At(at) if is_early(at))));
        (plan.steps, plan.setup.workload.lasting) = (Vec::new(), harness::plan::Nanos::secs(3));
        let folder = tempfile::tempdir().expect("the system has a temporary folder");
        let path = folder.path().join("events.jsonl");
        run::run(&plan, &RunOptions { events: Some(path.clone()), ..RunOptions::default() });
        let text = std::fs::read_to_string(path).expect("the run has written its events");
        let events = text.lines().skip(1).map(|line| serde_json::from_str(line).expect("each line is an event"));
        let is_deep = |event: &scenarios::event::Event| {
            matches!(event.body, Body::Node(Fact::Engine(Compacted { level: 1.., dropped: 1.., .. })))
        };
        assert!(events.filter(is_deep).count() > 0, "seed {}", plan.seed);
    }
}

#[test]
#[expect(clippy::disallowed_methods, reason = "the test reads events from its own temporary folder")]
fn a_store_that_waits_for_the_placement_driver_stops_as_asked() {
    use node::{fact::Fact, store::fact::lifecycle::Fact::Started};
    // The course of the store's second process, which gets a request to stop a second after its start.
    let second_process = |first_step: &str| -> Vec<String> {
        let plan = parse(&format!(
            "reenact = 1\nscenario = 'hand-written'\nseed = '1'\ncluster = {{ stores = 3, release = '8.5.0' }}\n\
             workload = {{ for = '16s' }}\nsteps = [{first_step} {{ at = '2s', do = 'restart', node = 'store-1' }}, \
             {{ at = '3s', do = 'stop', node = 'store-1' }}, {{ at = '15s', do = 'restart', node = 'pd' }}, \
             {{ at = '15s', do = 'restart', node = 'store-1' }}]"
        ));
        let folder = tempfile::tempdir().expect("the system has a temporary folder");
        let path = folder.path().join("events.jsonl");
        let outcome = run::run(&plan, &RunOptions { events: Some(path.clone()), ..RunOptions::default() });
        assert_eq!(outcome.verdict.class, Class::Pass, "{:?}", outcome.verdict);
        let text = std::fs::read_to_string(path).expect("the run has written its events");
        let events = file::Reader::<Store, _>::new(text.as_bytes()).expect("the file has a header");
        let store = events.header().nodes.iter().position(|name| name == "store-1").expect("the plan has this store");
        let events = events.map(|event| event.expect("each line is an event"));
        let own = events.filter(|event| usize::from(event.node) == store && event.incarnation == 2);
        own.filter_map(|event| match event.body {
            Body::Simulator(SimulatorEvent::ProcessStarted { .. }) => Some("starts".to_owned()),
            Body::Node(Fact::Store(Started { .. })) => Some("serves".to_owned()),
            Body::Simulator(exit @ SimulatorEvent::ProcessExited { .. }) => exit.in_words(),
            _ => None,
        })
        .collect()
    };
    assert_eq!(second_process("{ at = '1s', do = 'stop', node = 'pd' },"), ["starts", "shuts down cleanly"]);
    // With the placement driver, the start ends before the request.
    assert_eq!(second_process(""), ["starts", "serves", "shuts down cleanly"]);
}
