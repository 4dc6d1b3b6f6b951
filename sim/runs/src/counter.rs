//! A tiny system for testing the harness: a counter that must survive crashes.
//!
//! The `add` step increments the counter and syncs it to a simulated disk. The `crash` step restarts the process from
//! that disk. If a defect is enabled, the process skips the sync, so a crash loses additions.
//!
//! The functions that instantiate the harness's generic code are `#[inline]`, so that they are compiled only in the
//! tests that call them.

use std::{
    collections::BTreeSet,
    hash::{BuildHasher, RandomState},
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use harness::{
    Body, Event, GenerateOptions, History, Outcome, Plan, RunOptions, Scenario, Seed, System,
    account::Subject,
    check::{Check, CheckSpec, Judged, Violation},
    event::Header,
    generate,
    plan::{Action as _, Nanos, Step, When, vocabulary::HAND_WRITTEN},
    recorder::{EventRecorder, Stamp, StepRunner},
    run::{Ended, LeftOut, Target},
    verdict::Class,
};

/// The system that the harness's own tests run: a counter that must survive crashes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Counter;

harness::actions! {
    /// Adds to the counter and syncs it.
    Add "add", r#"{ at = "1s", do = "add", by = 2 }"# {
        /// The number to add.
        by "by": u64 = 1,
    }
    /// Restarts the process from its disk.
    Crash "crash", r#"{ at = "1s", do = "crash" }"# {
        /// How long the process stays down.
        down "down": Nanos = Nanos::ZERO,
    }
}

harness::facts! {
    /// An addition is complete.
    Added "added" { value },
    /// The process has read its disk.
    Restarted "restarted" { value },
}

failpoints::defects! {
    /// Historic defects.
    pub mod defect {
        /// A crash loses additions.
        COUNTER_1: "counter-1" from "counter#1" = "the process does not sync its disk";
    }
}

/// The name of the test defect that makes the process skip syncing, so that a crash loses additions.
const FORGETS_TO_SYNC: &str = "forgets-to-sync";

/// The name of the test defect that makes each run sleep for half a second of real time, so that a test can interfere
/// while the run is in progress.
const IS_SLOW: &str = "is-slow";

/// The counter's only checker. It verifies that the value after a restart is at least the value after the last
/// addition.
#[derive(Default)]
struct NoLostAddition {
    /// The counter's value after the latest addition.
    added: u64,
    /// The number of restarts so far, each of which was checked.
    restarts: u64,
}

impl Check<Counter> for NoLostAddition {
    fn on(&mut self, event: &Event<Counter>, _: &()) -> Judged {
        match event.body {
            Body::Node(Fact::Added { value }) => self.added = value,
            Body::Node(Fact::Restarted { value }) => {
                self.restarts += 1;
                if value < self.added {
                    return Err(Violation::new(
                        "lost-addition",
                        format!("{value} after a crash, {} before", self.added),
                    ));
                }
            }
            _ => {}
        }
        Ok(())
    }

    fn reached(&self) -> u64 {
        self.restarts
    }
}

impl System for Counter {
    const COMMAND: &'static str = "counter";

    harness::small_system!();

    #[inline]
    fn run(plan: &Plan<Self>, options: &RunOptions) -> Outcome {
        if plan.test_defects.iter().any(|defect| defect == IS_SLOW) {
            std::thread::sleep(Duration::from_millis(500));
        }

        let header = Header::new(vec!["node".to_owned()], "");
        let recorder = match EventRecorder::new(plan, &header, options) {
            Ok(recorder) => recorder,
            Err(error) => return Outcome::harness("runner", error.to_string()),
        };
        let process = Arc::new(Process {
            steps: plan.steps.clone(),
            syncs: syncs_to_disk(plan),
            leaks_entropy: std::env::args().any(|argument| argument == "--leak-entropy"),
            recorder,
            state: Mutex::default(),
        });
        let runner: Arc<dyn StepRunner> = process.clone();
        process.recorder.set_runner(Arc::downgrade(&runner));

        process.run();
        let recorded = process.recorder.recorded();
        let state = process.state();

        let trace = state.trace.join("\n").into_bytes();
        let files = [(&options.record, Some(trace)), (&options.events, recorded.file.clone())];
        for (path, contents) in files {
            if let (Some(path), Some(contents)) = (path, contents) {
                std::fs::write(path, contents).expect("the test can write the file");
            }
        }

        let steps = state.trace.len() as u64;
        let ended = Ended { steps, trace_hash: state.hash, simulated_ns: state.now_ns, failure: None };
        Outcome::new(plan, ended, recorded)
    }

    fn scenarios() -> &'static [&'static Scenario<Self>] {
        const ALL: &[&Scenario<Counter>] = &[&CRASHES];
        ALL
    }

    fn swarm() -> &'static Scenario<Self> {
        &SWARM
    }

    fn checks() -> &'static [CheckSpec<Self>] {
        &[CheckSpec {
            name: "no-lost-addition",
            family: "counter",
            class: Class::Safety,
            property: "a crash loses no addition",
            source: "the definition of durability",
            // All of the counter's events belong to the single topic `()`.
            topics: &[()],
            make: || Box::<NoLostAddition>::default(),
        }]
    }

    fn failpoints() -> failpoints::Catalog {
        failpoints::Catalog { sites: &[], defects: &[defect::TABLE] }
    }

    fn test_defects() -> Vec<&'static str> {
        vec![FORGETS_TO_SYNC, IS_SLOW]
    }

    fn canary() -> Option<&'static str> {
        Some(CANARY)
    }

    fn left_out() -> Vec<LeftOut> {
        vec![LeftOut { target: Target::Fault, name: "lost-disk", reason: "a counter has no second disk" }]
    }

    fn timeline_facts() -> &'static [&'static str] {
        &["restarted"]
    }

    fn subjects(event: &Event<Self>, _: &Self::State) -> Vec<Subject> {
        match event.body {
            Body::Node(Fact::Added { value } | Fact::Restarted { value }) => {
                vec![Subject::new("counter").with("value", value)]
            }
            _ => Vec::new(),
        }
    }
}

/// The text of a plan that must fail, because it crashes a counter that does not sync. Campaigns run it first, to
/// verify that they detect failures.
pub const CANARY: &str = "reenact = 1
scenario = \"hand-written\"
seed = \"1\"
test-defects = [\"forgets-to-sync\"]
steps = [
  { at = \"10ms\", do = \"add\" },
  { at = \"20ms\", do = \"add\", by = 5 },
  { at = \"30ms\", do = \"crash\", down = \"70ms\" },
]
";

/// The scenario that re-enacts the defect `counter-1`.
static CRASHES: Scenario<Counter> = Scenario {
    name: "crashes",
    doc: "Additions, and a crash in between.",
    histories: &[History {
        name: "counter-1",
        doc: "The process crashes after an addition.",
        check: "no-lost-addition",
        trigger: &["restarted"],
    }],
    generate: generate_crashes,
};

/// The scenario that generates random plans.
static SWARM: Scenario<Counter> = Scenario {
    name: "swarm",
    doc: "Random plans.",
    histories: &[],
    generate: |seed, options| Plan {
        defects: options.defects.clone(),
        ..generate::random("swarm", seed, (), Nanos::secs(2))
    },
};

/// Generates a plan for the `crashes` scenario: one addition at the start, and then two more and a crash at random
/// times within a second.
fn generate_crashes(seed: u64, options: &GenerateOptions) -> Plan<Counter> {
    let mut stream = Seed::new(seed).split("crashes").stream();
    let mut at_random_time = |action| Step { when: When::At(Nanos::millis(stream.range(1..=1_000))), action };
    Plan {
        history: Some("counter-1".to_owned()),
        defects: options.defects.clone(),
        trigger: vec!["restarted".to_owned()],
        steps: vec![
            Step { when: When::At(Nanos::ZERO), action: Action::Add { by: 3 } },
            at_random_time(Action::Add { by: 1 }),
            at_random_time(Action::Crash { down: Nanos::millis(5) }),
            at_random_time(Action::Add { by: 2 }),
        ],
        ..Plan::new("crashes", seed, ())
    }
}

/// Returns a plan without steps, which always passes.
pub fn plan(seed: u64) -> Plan<Counter> {
    Plan::new(HAND_WRITTEN, seed, ())
}

/// Whether the process syncs each addition. It does unless the plan enables a historical defect or `forgets-to-sync`.
fn syncs_to_disk(plan: &Plan<Counter>) -> bool {
    plan.defects.is_empty() && !plan.test_defects.iter().any(|defect| defect == FORGETS_TO_SYNC)
}

/// The counter's one simulated process, which executes the steps of a plan.
struct Process {
    steps: Vec<Step<Action>>,
    /// Whether an addition reaches the disk.
    syncs: bool,
    /// Whether the trace includes real randomness, which makes the run nondeterministic. Workers receive
    /// `--leak-entropy` from their parent.
    leaks_entropy: bool,
    recorder: Arc<EventRecorder<Counter>>,
    state: Mutex<ProcessState>,
}

/// The mutable state of the counter's simulated process: its clock, its pending steps, its value and its trace.
#[derive(Default)]
struct ProcessState {
    /// The current simulated time.
    now_ns: u64,
    /// The pending steps whose time is known, as pairs of that time in nanoseconds and the step's index.
    due: BTreeSet<(u64, usize)>,
    /// The counter's value in memory, which a crash loses.
    memory: u64,
    /// The last synced value, which a restart reads.
    disk: u64,
    /// One line for each event that the process reported.
    trace: Vec<String>,
    /// The rolling hash of `trace`.
    hash: u64,
}

impl Process {
    fn state(&self) -> MutexGuard<'_, ProcessState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Executes the plan's steps in time order, until none is pending.
    fn run(&self) {
        for (position, step) in self.steps.iter().enumerate() {
            if let When::At(at) = step.when {
                self.state().due.insert((at.0, position));
            }
        }

        let start_ns = 0;
        self.recorder.begin(start_ns);
        loop {
            let Some((at_ns, position)) = self.state().due.pop_first() else { break };
            self.state().now_ns = at_ns;
            self.run_step(position);
        }
        self.recorder.finish(self.stamp());
    }

    /// Returns the current position in the trace and the simulated time, with which the recorder labels an event.
    fn stamp(&self) -> Stamp {
        let state = self.state();
        Stamp { step: state.trace.len() as u64, time_ns: state.now_ns }
    }

    /// Reports an addition or a restart: appends the event to the trace and its hash, and passes it to the recorder,
    /// which runs the checker.
    fn report(&self, fact: Fact) {
        let mut state = self.state();
        let noise = if self.leaks_entropy { RandomState::new().hash_one(0) } else { 0 };
        let line = format!("#{} {}ns {fact:?} {noise}", state.trace.len() + 1, state.now_ns);
        state.hash = Seed::new(state.hash).split(&line).value();
        state.trace.push(line);
        drop(state);

        let node = 0;
        let incarnation = 1;
        self.recorder.record(node, incarnation, self.stamp(), Body::Node(fact));
    }
}

impl StepRunner for Process {
    fn run_step(&self, position: usize) {
        let action = &self.steps[position].action;
        let now_ns = self.state().now_ns;
        self.recorder.step_done(position, action, now_ns);
        self.recorder.fault(action.kind());

        let fact = match action {
            Action::Add { by } => {
                let mut state = self.state();
                state.memory = state.memory.saturating_add(*by);
                if self.syncs {
                    state.disk = state.memory;
                }
                Fact::Added { value: state.memory }
            }
            Action::Crash { down } => {
                let mut state = self.state();
                state.now_ns += down.0;
                state.memory = state.disk;
                Fact::Restarted { value: state.memory }
            }
        };
        self.report(fact);

        // Schedule the steps that follow this one. Plans number their steps from 1.
        self.recorder.start_waiting_after(position, now_ns);
        for (follower, step) in self.steps.iter().enumerate() {
            if let When::After { step: earlier, wait } = step.when
                && earlier == position as u64 + 1
            {
                let at_ns = self.state().now_ns + wait.0;
                self.state().due.insert((at_ns, follower));
            }
        }
    }
}
