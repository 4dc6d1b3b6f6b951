//! Storage libraries as a system for the harness: steps, facts, scenarios and the checker.

use failpoints::Catalog;
use harness::{
    GenerateOptions, Outcome, Plan, RunOptions, Scenario, Seed, System,
    check::CheckSpec,
    isolated::{DiskFault as FaultKind, defects},
    plan::{Nanos, Step, When},
    registry::{Entry, List},
    verdict::Class,
};
use machine::{disk::DiskModel, kernel::fault::Effect};

use crate::{check::AtomicAndDurable, run};

/// The effect of a kind of fault on the machine.
pub fn effect(kind: FaultKind) -> Effect {
    match kind {
        FaultKind::WriteEio => Effect::WriteFails,
        FaultKind::NoSpace => Effect::DiskIsFull,
        FaultKind::SyncEio => Effect::SyncFails,
        FaultKind::Stall => Effect::SyncStalls,
    }
}

harness::facts! {
    /// The store is open.
    Opened "opened" {},
    /// A commit begins.
    CommitBegins "commit-begins" { batch },
    /// A batch sets a key, or deletes it if `deletes` is 1.
    Changes "changes" { batch, key, deletes },
    /// The library has acknowledged a commit as durable.
    Committed "committed" { batch },
    /// The library could not commit a batch, because a disk fault occurred. The batch may be there.
    CommitFailed "commit-failed" { batch },
    /// The store contains a key with the value of this batch.
    Contains "contains" { key, batch },
    /// The store contains a value that no batch wrote.
    ContainsGarbage "contains-garbage" { key },
    /// The whole store was read.
    ReadAll "read-all" { keys },
    /// The store was closed in the proper way and opened again.
    Reopened "reopened" {},
    /// The machine lost power after so many disk operations. So many pending changes were lost.
    PowerLost "power-lost" { operations, lost },
}

harness::actions! {
    /// Commits a batch of changes.
    Commit "commit", r#"{ at = "1ms", do = "commit", batch = 3 }"# {
        /// The number of the batch. The seed of the plan decides what is in it.
        batch "batch": u64,
    }
    /// Maintains the store: compaction, checkpoints and the like.
    Maintain "maintain", r#"{ at = "1ms", do = "maintain" }"# {
        /// A number that the adapter may use to choose.
        choice "choice": u64 = 0,
    }
    /// Closes the store in the proper way and opens it again.
    Reopen "reopen", r#"{ at = "1ms", do = "reopen" }"# {}

    /// Some calls of the library fail or take long, until the power fails.
    DiskFault "disk-fault", r#"{ at = "1ms", do = "disk-fault", kind = "sync-eio", skip = 3 }"# {
        /// The kind of fault.
        kind "kind": FaultKind,
        /// The calls that it does not affect at first.
        skip "skip": u64 = 0,
        /// The calls that it then affects.
        count "count": u64 = 1,
    }

    /// The machine loses power and starts again.
    PowerLoss "power-loss", r#"{ at = "1ms", do = "power-loss", disk = "ext4", back = 2 }"# {
        /// The rules for what survives.
        disk "disk": DiskModel = DiskModel::Ext4,
        /// The power goes so many disk operations before the end of the earlier steps.
        back "back": u64 = 0,
        /// The seed of the choice of what survives.
        keep "keep": u64 = 0,
    }
}

/// A storage library under test. The program that runs decides which one it is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Tested;

/// Makes a scenario whose power losses follow one disk model.
macro_rules! scenario {
    ($name:literal, $model:expr, $doc:literal) => {
        Scenario {
            name: $name,
            doc: $doc,
            histories: &[],
            generate: |seed, options| plan($name, seed, options, $model),
        }
    };
}

impl Tested {
    /// Only the process dies.
    pub const KILL: Scenario<Self> =
        scenario!("kill", DiskModel::Kill, "The process dies, and the disk keeps everything.");
    /// The power fails on ext4.
    pub const EXT4: Scenario<Self> =
        scenario!("ext4", DiskModel::Ext4, "The power fails on ext4 with its default options.");
    /// The disk has faults, and the power fails on ext4.
    pub const FAULTS: Scenario<Self> = Scenario {
        name: "faults",
        doc: "Writes and syncs fail or take long, and the power fails on ext4.",
        histories: &[],
        generate: |seed, options| {
            let mut plan = plan("faults", seed, options, DiskModel::Ext4);
            add_faults(&mut plan);
            plan
        },
    };
    const ROUGH: Scenario<Self> =
        scenario!("rough", DiskModel::Rough, "As `ext4`, but bytes survive in any pieces of 512 bytes.");
    const POSIX: Scenario<Self> =
        scenario!("posix", DiskModel::Posix, "The power fails on a disk that gives only the guarantees of POSIX.");
}

impl System for Tested {
    const COMMAND: &'static str = "";
    const ISOLATES_RUNS: bool = true;

    harness::small_system!();

    fn run(plan: &Plan<Self>, options: &RunOptions) -> Outcome {
        run::outside(plan, options)
    }

    fn lists() -> Vec<List> {
        let entries = || {
            let rows = machine::CALLS.iter().map(|call| (call.name(), call.support.to_string()));
            rows.map(|(name, support)| Entry::new(name, support, format!("man 2 {name}"))).collect()
        };
        vec![List { name: "calls", entries }]
    }

    fn failpoints() -> Catalog {
        Catalog { sites: &[], defects: &[defects::TABLE] }
    }

    fn explain(plan: &Plan<Self>) -> Option<Vec<String>> {
        Some(run::explain(plan))
    }

    fn scenarios() -> &'static [&'static Scenario<Self>] {
        const { &[&Self::KILL, &Self::EXT4, &Self::ROUGH, &Self::FAULTS] }
    }

    fn swarm() -> &'static Scenario<Self> {
        const { &Self::POSIX }
    }

    fn checks() -> &'static [CheckSpec<Self>] {
        const {
            &[CheckSpec {
                name: "atomic-and-durable",
                family: "storage",
                class: Class::Safety,
                property: "a store contains every acknowledged batch, and each batch as a whole or not at all",
                source: "the documentation of the library",
                topics: &[()],
                make: || Box::new(AtomicAndDurable::default()),
            }]
        }
    }
}

/// Draws a plan: commits, now and then maintenance or reopening, and power losses.
fn plan(name: &str, seed: u64, options: &GenerateOptions, disk: DiskModel) -> Plan<Tested> {
    let mut stream = Seed::new(seed).split("storage").split(name).stream();
    let mut plan = Plan::new(name, seed, ());
    plan.defects.clone_from(&options.defects);
    let mut at = Nanos::ZERO;
    let mut batch = 0;
    let mut add = |plan: &mut Plan<Tested>, wait: Nanos, action| {
        at = Nanos(at.0 + wait.0);
        plan.steps.push(Step { when: When::At(at), action });
    };
    for _ in 0..stream.range(1..=4) {
        for _ in 0..stream.range(1..=12) {
            // A pause lets threads in the background work.
            let wait = if stream.ratio(1, 8) { Nanos::millis(stream.range(1..=1_000)) } else { Nanos::ZERO };
            let action = match stream.below(16) {
                0 | 1 => Action::Maintain { choice: stream.below(4) },
                2 => Action::Reopen {},
                _ => {
                    batch += 1;
                    Action::Commit { batch }
                }
            };
            add(&mut plan, wait, action);
        }
        let back = if stream.ratio(1, 4) { 0 } else { stream.below(40) };
        add(&mut plan, Nanos::ZERO, Action::PowerLoss { disk, back, keep: stream.below(1_000) });
    }
    plan
}

/// Adds faults of the disk before about half of the power losses.
fn add_faults(plan: &mut Plan<Tested>) {
    let mut stream = Seed::new(plan.seed).split("faults").stream();
    let mut steps = Vec::new();
    let mut starts = true;
    for step in std::mem::take(&mut plan.steps) {
        if std::mem::take(&mut starts) && stream.ratio(1, 2) {
            let kind = *stream.pick(FaultKind::ALL).expect("the list is not empty");
            // Libraries often ignore a failed `fallocate`, so a full disk must last for the writes after it too.
            let count_max = if kind == FaultKind::NoSpace { 8 } else { 3 };
            let action = Action::DiskFault { kind, skip: stream.below(60), count: stream.range(1..=count_max) };
            steps.push(Step { when: step.when.clone(), action });
        }
        starts = matches!(step.action, Action::PowerLoss { .. });
        steps.push(step);
    }
    plan.steps = steps;
}
