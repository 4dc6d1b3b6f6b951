//! Describes the store to the harness as a system under test: its scenarios, checkers, facts, knobs and failpoints.

use std::path::Path;

use failpoints::{Catalog, SiteTable};
use harness::{
    Event, Outcome, RunOptions, Scenario, System,
    check::CheckSpec,
    error::Refused,
    event::{Body, Value},
    migrate::{NameKind, Renamed},
    plan::{FactSpec, KnobSpec, Words},
    registry::{Entry, List},
    report::Subject,
    run::{LeftOut, Target},
    system::Tried,
    trigger::PatternSpec,
};
use node::fact::Fact;

use crate::{
    budget::Excess,
    catalog, check,
    cluster_state::ClusterState,
    event::{ClientEvent, Topic},
    forks, pattern,
    plan::{Action, Cluster, Plan, Setup, Workload, knobs, setup::WORKLOAD_KEYS},
    run,
    sim_env::{self, ContentHash},
    site, subjects, swarm,
};

/// The store of the crate `node`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Store;

/// The kinds of workload.
const WORKLOADS: &[&str] = &["registers"];

/// Facts that the timeline of a failure shows. They concern leaders, membership, ranges and
/// snapshots.
const TIMELINE: &[&str] = &[
    "elected",
    "leader-transfer-started",
    "peer-created",
    "peer-destroyed",
    "split-applied",
    "split-child",
    "conf-changed",
    "merge-prepared",
    "merge-committed",
    "merge-rolled-back",
    "merge-source-destroyed",
    "snapshot-generated",
    "snapshot-apply-started",
    "snapshot-applied",
    "cache-transition",
    "force-leader-entered",
    "voters-demoted",
    "empty-region-created",
    "recovery-begun",
    "recovery-stage",
    "recovery-ended",
    "placement-started",
    "placement-store-deleted",
    "operator-created",
    "engine-corruption",
    "format-refused",
    "release-refused",
    "store-failed",
];

/// Faults that the simulator injects into disks and connections.
const FAULTS: &[&str] = &[
    "disk-read",
    "disk-write",
    "disk-sync",
    "disk-name",
    "frame-dropped",
    "frame-duplicated",
    "frame-delayed",
    "frame-stalled",
    "connection-reset",
    "connection-forgotten",
];

/// Names that plans and event files of version 1 may still have.
const RENAMED: &[Renamed] = &[
    Renamed { kind: NameKind::Step, old: "bury-store", new: "tombstone-store" },
    Renamed { kind: NameKind::Fact, old: "mail-left-behind", new: "messages-left-behind" },
    Renamed { kind: NameKind::FactField, old: "room", new: "component" },
];

/// The sites of the node, and the coverage marks of this crate.
const SITES: &[SiteTable] = &{
    const OF_NODE: &[SiteTable] = node::CATALOG.sites;
    let mut all = [site::check::TABLE; OF_NODE.len() + 2];
    all[1] = site::operator::TABLE;
    let mut position = 0;
    while position < OF_NODE.len() {
        all[position + 2] = OF_NODE[position];
        position += 1;
    }
    all
};

impl System for Store {
    const COMMAND: &'static str = "cargo reenact";
    const NAME: &'static str = "store";
    const MANAGES_PROCESSES: bool = true;

    type Setup = Setup;
    type Action = Action;
    type Fact = Fact;
    type ClientEvent = ClientEvent;
    type Topic = Topic;
    type Context = check::CheckContext;
    type State = ClusterState;

    fn run(plan: &Plan, options: &RunOptions) -> Outcome {
        run::run(plan, options)
    }

    fn scenarios() -> &'static [&'static Scenario<Self>] {
        const ALL: &[&Scenario<Store>] = &[
            &catalog::SNAPSHOT_GC,
            &catalog::CONCURRENT_SPLIT,
            &catalog::LEADER_CHANGE,
            &catalog::CACHE_SPLIT,
            &catalog::STORE_REMOVAL,
            &catalog::UNSAFE_RECOVERY,
            &catalog::UPGRADE_ROLLBACK,
        ];
        ALL
    }

    fn example_nodes() -> Vec<String> {
        (1..=3).map(|number| Cluster::store(number).to_string()).collect()
    }

    fn swarm() -> &'static Scenario<Self> {
        &swarm::SWARM
    }

    fn checks() -> &'static [CheckSpec<Self>] {
        check::TABLE
    }

    fn facts() -> Vec<FactSpec> {
        Fact::specs()
    }

    #[inline]
    fn fact_index(fact: &Fact) -> usize {
        fact.index()
    }

    fn fact_name(fact: &Fact) -> &'static str {
        fact.name()
    }

    fn fact_field<'a>(fact: &'a Fact, name: &str) -> Option<Value<'a>> {
        fact.field(name)
    }

    #[inline]
    fn fact_digest(fact: &Fact) -> u64 {
        let mut hash = ContentHash::default();
        fact.feed(&mut hash);
        hash.value()
    }

    #[inline]
    fn topic(event: &Event<Self>) -> Topic {
        match &event.body {
            Body::Node(fact) => Topic::of_fact(fact),
            Body::Simulator(event) => Topic::of_simulator(event),
            Body::Client(_) => Topic::Client,
        }
    }

    fn knobs() -> &'static [KnobSpec] {
        knobs::TABLE
    }

    fn patterns() -> &'static [PatternSpec<Self>] {
        pattern::TABLE
    }

    fn failpoints() -> Catalog {
        Catalog { sites: SITES, ..node::CATALOG }
    }

    fn test_defects() -> Vec<&'static str> {
        node::test_defects::TABLE.iter().map(|defect| defect.id()).collect()
    }

    fn words() -> Words {
        Words::from([
            ("release", node::release::RELEASES.iter().map(|release| release.name).collect()),
            ("kind of workload", WORKLOADS.to_vec()),
            (harness::plan::name::ROLES, [sim_env::GENERAL_ROLES, crate::nemesis::ROLES].concat()),
        ])
    }

    fn canary() -> Option<&'static str> {
        Some(include_str!("swarm/canary.toml"))
    }

    fn faults() -> &'static [&'static str] {
        FAULTS
    }

    fn left_out() -> Vec<LeftOut> {
        let excluded = swarm::EXCLUDED.iter().map(|(name, reason)| {
            let target = if name.starts_with("disk-fault ") { Target::Fault } else { Target::Step };
            LeftOut { target, name, reason }
        });
        let knobs = swarm::KNOBS_LEFT.iter().map(|(name, reason)| LeftOut { target: Target::Knob, name, reason });
        let heal = LeftOut { target: Target::Step, name: "heal", reason: "every run ends its faults by itself" };
        excluded.chain(knobs).chain([heal]).collect()
    }

    fn renamed() -> &'static [Renamed] {
        RENAMED
    }

    fn lists() -> Vec<List> {
        vec![List { name: "releases", entries: releases }, List { name: "workloads", entries: workloads }]
    }

    fn refuse_system_file(name: &Path) -> Option<Refused> {
        let is_toml = name.extension().is_some_and(|ending| ending.eq_ignore_ascii_case("toml"));
        (is_toml && !HAS_MACHINE).then(|| needs_machine(name))
    }

    fn may_shrink(original: &Plan, smaller: &Plan) -> bool {
        // An expectation is about its whole plan. Another plan can miss it without any bug.
        let expects = smaller.steps.iter().any(|step| step.action.is_expectation());
        !expects && Excess::of(smaller).is_within(&Excess::of(original))
    }

    fn try_defects(plan: &Plan, defects: &[String]) -> Option<Vec<Tried>> {
        Some(forks::try_defects(plan, defects))
    }

    fn timeline_facts() -> &'static [&'static str] {
        TIMELINE
    }

    fn subjects(event: &Event<Self>, state: &ClusterState) -> Vec<Subject> {
        subjects::of(event, state)
    }

    fn leak_entropy() {
        sim_env::leak_entropy();
    }
}

const HAS_MACHINE: bool =
    cfg!(all(target_arch = "x86_64", target_os = "linux", target_env = "gnu", not(feature = "without-machine")));

/// Returns the error of a program that has only the store.
pub fn needs_machine(file: &Path) -> Refused {
    Refused(format!(
        "{} needs the simulated Linux machine, which this program does not have; \
         use a host with an x86-64 CPU and the GNU C library",
        file.display()
    ))
}

fn releases() -> Vec<Entry> {
    let line = |name: &str| format!("{{ at = \"3s\", do = \"restart\", node = \"store-2\", release = \"{name}\" }}");
    let lists = |numbers: &[u8]| numbers.iter().map(u8::to_string).collect::<Vec<_>>().join(" ");
    let entry = |release: &node::release::Release| {
        let back = release.may_roll_back_to.join(", ");
        Entry::new(release.name, "A process can run as this release.", line(release.name))
            .with("blob header written", release.blob_header_written.to_string())
            .with("blob headers read", lists(release.blob_headers_read))
            .with("manifest tag written", release.manifest_tag_written.to_string())
            .with("manifest tags read", lists(release.manifest_tags_read))
            .with(
                "raft log",
                match release.raft_log {
                    node::release::RaftLogLayout::Old => "old",
                    node::release::RaftLogLayout::New => "new",
                    node::release::RaftLogLayout::NewImportingOld => "new, imports old",
                },
            )
            .with("wire", release.wire.to_string())
            .with("may roll back to", if back.is_empty() { "none".to_owned() } else { back })
    };
    node::release::RELEASES.iter().map(entry).collect()
}

fn workloads() -> Vec<Entry> {
    let line = |name: &str| format!("workload = {{ kind = \"{name}\", clients = 3, rate = 40, keys = 128 }}");
    let doc = "Clients read, write and compare single keys. All values are different.";
    let with_key = |entry: Entry, (key, doc): &(&str, &str)| {
        entry.with(*key, format!("default {}: {doc}", Workload::default_of(key)))
    };
    WORKLOADS.iter().map(|name| WORKLOAD_KEYS.iter().fold(Entry::new(*name, doc, line(name)), with_key)).collect()
}
