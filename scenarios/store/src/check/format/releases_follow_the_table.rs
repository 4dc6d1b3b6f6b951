//! Checks that the placement driver admits exactly the releases that the release table allows, and that stores use
//! them.
//!
//! If the driver wrongly refuses a release, the store goes back to its old one, and the upgrade never happens.

use harness::verdict::Class;
use node::{
    fact::{Fact, Text},
    pd::fact as placement,
    region::StoreId,
    release::Release,
    store::fact::lifecycle,
};
use sorted_vector_map::SortedVectorMap;

use super::super::{Check, CheckContext, CheckSpec, Judged, Store, Violation};
use crate::event::{Body, Event, NodeId, SimulatorEvent, Topic};

pub const RELEASES_FOLLOW_THE_TABLE: CheckSpec<Store> = CheckSpec {
    name: "releases-follow-the-table",
    family: "format",
    class: Class::Safety,
    property: "A store changes its release if, and only if, the table of releases allows it.",
    source: "pd's check of the cluster version",
    topics: &[Topic::Placement, Topic::Store, Topic::Process],
    make: || Box::new(ReleasesFollowTheTable::default()),
};

#[derive(Default)]
struct ReleasesFollowTheTable {
    /// All releases as which each process has started, the newest last.
    started: SortedVectorMap<NodeId, Vec<&'static Release>>,
    /// The release in each record that the placement driver has reported since its start.
    recorded: SortedVectorMap<StoreId, &'static Release>,
    judged: u64,
}

impl Check<Store> for ReleasesFollowTheTable {
    fn on(&mut self, event: &Event, context: &CheckContext) -> Judged {
        let parse = |release: &Text| Release::parse(release.as_str()).ok();
        match &event.body {
            _ if context.knobs().is_none() => {}
            Body::Simulator(SimulatorEvent::ProcessStarted { release }) => {
                self.started.entry(event.node).or_default().extend(Release::parse(release.as_str()).ok());
            }
            Body::Node(Fact::Placement(placement::Fact::Started { .. })) => self.recorded.clear(),
            Body::Node(Fact::Placement(placement::Fact::StorePut { store, release, .. })) => {
                let Some(release) = parse(release) else { return Ok(()) };
                self.judged += 1;
                if let Some(Err(why)) = self.recorded.insert(*store, release).map(|before| release.change_from(before))
                {
                    return Err(Violation::new(
                        "admitted",
                        format!("the placement driver admits store {store}: {why}"),
                    ));
                }
            }
            Body::Node(Fact::Store(lifecycle::Fact::Started { store, release, .. })) => {
                if let Some(recorded) = self.recorded.get(store).filter(|recorded| recorded.name != release.as_str()) {
                    let detail = format!("store {store} runs as {release}, but its record says {recorded}");
                    return Err(Violation::new("not-recorded", detail));
                }
            }
            Body::Node(Fact::Store(lifecycle::Fact::ReleaseRefused { release, cause })) => {
                self.judged += 1;
                if parse(release).is_some_and(|release| self.fits_all(event.node, release)) {
                    let detail = format!("{release} fits all releases of this run, but is refused: {cause}");
                    return Err(Violation::new("refused", detail));
                }
            }
            Body::Node(Fact::Store(lifecycle::Fact::WireNegotiated { store, version })) => {
                let other = context.processes().node_of(*store);
                if other.and_then(|other| self.is_best_wire([event.node, other], *version)) == Some(false) {
                    let detail = format!("wire version {version} to store {store} is not the newest that both speak");
                    return Err(Violation::new("wrong-wire", detail));
                }
            }
            _ => {}
        }
        Ok(())
    }

    fn reached(&self) -> u64 {
        self.judged
    }
}

impl ReleasesFollowTheTable {
    /// Whether a process may change to a release, whichever of the earlier releases the stores still have.
    fn fits_all(&self, node: NodeId, release: &Release) -> bool {
        self.started.iter().all(|(other, earlier)| {
            earlier.iter().all(|earlier| match *other == node {
                true => release.change_from(earlier).is_ok() && release.reads_blobs_of(earlier),
                false => release.change_from(earlier).is_ok() || earlier.change_from(release).is_ok(),
            })
        })
    }

    /// The other store may have changed its release since its greeting.
    fn is_best_wire(&self, [node, other]: [NodeId; 2], version: u64) -> Option<bool> {
        let own = self.started.get(&node)?.last()?;
        Some(self.started.get(&other)?.iter().any(|other| u64::from(own.wire.min(other.wire)) == version))
    }
}
