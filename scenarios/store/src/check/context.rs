//! The state that all checkers share.
//!
//! The harness updates it before any checker sees an event. It holds only state that the runner or several checkers
//! need: the knobs, clocks and files; the processes with their peers, faults and jobs; the placement driver's records;
//! client operations; the reference data of each region; and the entries that unsafe recovery lost.
//!
//! # The order and meaning of facts
//!
//! Checkers rely on these rules for the facts that a node reports.
//!
//! ## Consensus
//!
//! * `entry-applied` is reported for every committed entry, including empty entries and membership changes, before any
//!   digest that includes the entry. A membership change carries raft-rs's `ConfChangeV2`, with the command in its
//!   context.
//! * `committed` precedes `entry-applied` for the same index and peer.
//! * `log-recovered` lists all entries that a store read at startup. It is followed by `peer-recovered`, which
//!   describes the log after any repairs.
//!
//! ## Regions
//!
//! * The task that owns the region maps reports `region-changed`, then the changes to the maps, and then
//!   `region-maps-settled`. The task reports every insertion since the process started.
//! * `region-map-inserted` means that a replica now owns its range.
//! * `merge-prepared` and `merge-committed` precede the `entry-applied` for their own entry. `merge-committed` follows
//!   the `entry-applied` facts for all of the source region's entries up to `commit`.
//!
//! ## Region cache
//!
//! * The facts for one cache step are consecutive. In a split, `cache-split` comes first.
//! * The cache learns of a region's new version before `region-state-written`.
//!
//! ## Snapshots and files
//!
//! * When a snapshot is built, `content-hashed` with `snapshot` carries the digest of its data. When a snapshot is
//!   applied, the same fact carries the digest of the resulting data.
//! * Snapshot files are named after the region, term and index, as in `snap/rev_2_6_40_default.sst`. The prefix is
//!   `gen_` on the sender and `rev_` on the receiver. Incomplete files and copies end in `.tmp` or `.clone`.
//! * `blob-file-written` follows the file's sync, and precedes the `manifest-edit-written` that lists it.
//! * `format-refused` precedes the `store-failed` for the same startup attempt.
//! * Moving a raft log to another directory does not produce `log-appended` facts.
//! * Paths are relative to the process's directory.
//!
//! ## Placement
//!
//! * `placement-store-put`, `placement-store-deleted` and facts about placement rules are reported in order, once the
//!   change is durable.
//! * `placement-store-commanded` is reported after the record that the command changed.
//! * `placement-removal-asked` comes before the leader receives the command.
//! * `store-blocked` means that this process will never send to the other store again.

pub mod client_ops;
pub mod cuts;
pub mod files;
pub(crate) mod health;
pub(crate) mod jobs;
pub mod keys;
pub mod processes;
pub mod records;

use std::sync::Arc;

use failpoints::{Catalog, Points};
use node::{
    env::Instant,
    fact::Fact,
    store::fact::{apply, region},
};

use super::{CheckSpec, Store, reference::Reference};
use crate::{
    event::{Body, Event, EventSource, Header, NodeId, SimulatorEvent},
    plan::{Knobs, Plan},
    site,
};

pub use client_ops::ClientOps;
pub use cuts::Cuts;
pub use files::Files;
use health::Health;
use jobs::Jobs;
pub use processes::Processes;
pub use records::Records;

/// The marks of the checkers. They have no failpoints.
const MARKS: Catalog = Catalog { sites: &[site::check::TABLE], defects: &[] };

pub struct CheckContext {
    header: Header,
    clocks: Vec<Option<ClockSegment>>,
    knobs: Option<Knobs>,
    has_historic_defect: bool,
    files: Files,
    processes: Processes,
    records: Records,
    client_ops: ClientOps,
    cuts: Cuts,
    health: Health,
    jobs: Jobs,
    /// `None` if no checker of the run needs it.
    reference: Option<Reference>,
    points: Points,
}

/// A period in which a clock runs at a constant rate.
#[derive(Clone, Copy)]
struct ClockSegment {
    true_ns: u64,
    local_ns: u64,
    rate_ppm: i64,
}

impl harness::system::Context<Store> for CheckContext {
    const PARTIAL_WITHOUT_PLAN: &'static [&'static str] = &[
        "counters-never-fall",
        "force-leader-commits",
        "majority-takes-writes",
        "steps-match-their-epoch",
        "store-commands-take-effect",
        "timestamps-grow",
    ];

    fn new(header: &Header, checks: &[&'static CheckSpec<Store>]) -> CheckContext {
        let with_reference = checks.iter().any(|spec| needs_reference(spec.name));
        let reference = with_reference.then(|| Reference::new(header.whole));
        CheckContext {
            clocks: vec![None; header.nodes.len()],
            knobs: None,
            has_historic_defect: false,
            files: Files::default(),
            processes: Processes::default(),
            records: Records::default(),
            client_ops: ClientOps::default(),
            cuts: Cuts::default(),
            health: Health::default(),
            jobs: Jobs::default(),
            reference,
            points: Points::new(MARKS, 0, Arc::new(()), Arc::new(())),
            header: header.clone(),
        }
    }

    fn configure(&mut self, plan: &Plan) {
        self.knobs = Some(plan.knobs.clone());
        self.has_historic_defect = !plan.defects.is_empty();
        self.health = Health::of(plan);
    }

    #[inline]
    fn on(&mut self, event: &Event) {
        self.processes.on(event);
        self.health.on(event);
        self.jobs.on(event);
        match &event.body {
            Body::Node(Fact::Placement(fact)) => self.records.on(fact),
            Body::Node(Fact::Apply(apply::Fact::Applied { region, index, term, kind, command, .. })) => {
                if let Some(reference) = &mut self.reference {
                    reference.apply(*region, *index, *term, kind.as_str(), command);
                }
            }
            Body::Node(Fact::Region(region::Fact::Changed { region, reason, .. }))
                if reason.as_str() == "create" && region.is_initialized() =>
            {
                if let Some(reference) = &mut self.reference {
                    reference.create(region.id, region.epoch);
                }
            }
            Body::Simulator(SimulatorEvent::ClockChanged { true_ns, local_ns, rate_ppm }) => {
                let segment = ClockSegment { true_ns: *true_ns, local_ns: *local_ns, rate_ppm: *rate_ppm };
                let node = usize::from(event.node);
                if self.clocks.len() <= node {
                    self.clocks.resize(node + 1, None);
                }
                self.clocks[node] = Some(segment);
            }
            Body::Client(client_event) => self.client_ops.on(event.seq, client_event),
            Body::Simulator(simulator_event) => self.files.on(event.node, simulator_event),
            _ => {}
        }
        self.cuts.on(event, self.reference.as_mut(), &self.client_ops, &self.points);
    }

    fn points(&self) -> Points {
        self.points.clone()
    }
}

impl CheckContext {
    /// The registry that counts the coverage marks.
    pub fn marks(&self) -> &Points {
        &self.points
    }

    pub fn reference(&self) -> Option<&Reference> {
        self.reference.as_ref()
    }

    pub fn cuts(&self) -> &Cuts {
        &self.cuts
    }

    pub(crate) fn health(&self) -> &Health {
        &self.health
    }

    pub(crate) fn jobs(&self) -> &Jobs {
        &self.jobs
    }

    pub fn client_ops(&self) -> &ClientOps {
        &self.client_ops
    }

    /// The knobs of the plan. Event files have none, so the rules that need them judge only runs.
    pub fn knobs(&self) -> Option<&Knobs> {
        self.knobs.as_ref()
    }

    /// The knobs, unless the plan switches on a historic defect. A rule that reports a mistake before it does harm uses
    /// this, because a re-enactment has to go on until it shows the harm that the upstream issue describes.
    pub(crate) fn knobs_unless_historic(&self) -> Option<&Knobs> {
        self.knobs.as_ref().filter(|_| !self.has_historic_defect)
    }

    pub fn processes(&self) -> &Processes {
        &self.processes
    }

    pub fn records(&self) -> &Records {
        &self.records
    }

    pub fn files(&self) -> &Files {
        &self.files
    }

    /// Whether the run has events of this source.
    pub fn has_source(&self, source: EventSource) -> bool {
        self.header.has(source)
    }

    /// Whether the events begin with a new cluster.
    pub fn begins_with_new_cluster(&self) -> bool {
        self.header.whole
    }

    pub fn node_name(&self, node: NodeId) -> &str {
        self.header.nodes.get(usize::from(node)).map_or("?", String::as_str)
    }

    /// The time that the monotonic clock of a process shows at true time `true_ns`, which must not
    /// be before the last change of its rate. `None` if the simulator has not reported this clock.
    pub fn local_time(&self, node: NodeId, true_ns: u64) -> Option<Instant> {
        let segment = self.clocks.get(usize::from(node))?.as_ref()?;
        if segment.rate_ppm == 0 {
            // Few clocks drift, and the division of wide numbers below is slow.
            return (segment.local_ns + true_ns).checked_sub(segment.true_ns).map(Instant);
        }
        let elapsed = i128::from(true_ns) - i128::from(segment.true_ns);
        let local = i128::from(segment.local_ns) + elapsed * (1_000_000 + i128::from(segment.rate_ppm)) / 1_000_000;
        u64::try_from(local).ok().map(Instant)
    }
}

fn needs_reference(check: &str) -> bool {
    matches!(
        check,
        "content-equals-reference"
            | "snapshot-equals-state"
            | "acknowledged-writes-survive"
            | "snapshot-scans"
            | "linearizable"
    )
}
