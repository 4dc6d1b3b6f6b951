//! Checks that an acknowledged write has been applied, and that every later leader has it.
//!
//! A client reports the acknowledgement. The commands that replicas apply show the log entry of the write. From then
//! on, the log of every new leader of the region must reach this entry. The checker considers an election only if its
//! term is higher than every term seen at the time of the acknowledgement. A candidate of an older term may still win
//! late without the entry.
//!
//! Unsafe recovery may lose acknowledged writes, but only if no surviving voter has the first lost
//! entry.

use node::{fact::Fact, region::RegionId, store::fact::raft};
use sorted_vector_map::SortedVectorMap;

use harness::verdict::Class;

use super::super::{
    Check, CheckContext, CheckSpec, Judged, Store, Violation, context::cuts::Cut, reference::AppliedWrite,
};
use crate::event::{Body, ClientEvent, Event, OpOutcome, Topic};

pub const ACKNOWLEDGED_WRITES_SURVIVE: CheckSpec<Store> = CheckSpec {
    name: "acknowledged-writes-survive",
    family: "client",
    class: Class::Safety,
    property: "An acknowledged write has been applied, and every later leader has it.",
    source: "Ongaro's thesis, section 8.2; tikv#994",
    topics: &[Topic::Client, Topic::Raft, Topic::Region, Topic::Recovery],
    make: || Box::new(AcknowledgedWrites::default()),
};

/// Why an acknowledgement matters for a violation.
const ACKNOWLEDGED: &str = "the client learns here that its write is safe";

#[derive(Default)]
struct AcknowledgedWrites {
    regions: SortedVectorMap<RegionId, RegionWrites>,
    judged: u64,
}

#[derive(Default)]
struct RegionWrites {
    /// The newest term in which a peer was elected.
    newest_term: u64,
    /// The newest entry with an acknowledged write, by the newest term at the time of the
    /// acknowledgement. Each has the event of its acknowledgement.
    entries: Vec<(u64, AppliedWrite, u64)>,
}

impl AcknowledgedWrites {
    fn cut(&mut self, cut: &Cut) -> Judged {
        self.judged += 1;
        let Some(region) = self.regions.get_mut(&cut.region) else { return Ok(()) };
        let lost = region.entries.iter().find(|(_, entry, _)| entry.index >= cut.from).copied();
        region.entries.retain(|(_, entry, _)| entry.index < cut.from);
        let (Some((_, lost, acknowledged)), Some(holder)) = (lost, cut.held_by) else { return Ok(()) };
        let detail = format!(
            "unsafe recovery of region {} loses the entries from {} on, and an acknowledged write in entry {} of term \
             {}, but the surviving peer {holder} has entry {}",
            cut.region, cut.from, lost.index, lost.term, cut.from
        );
        Err(Violation::new("lost-though-held", detail).against(acknowledged, ACKNOWLEDGED))
    }
}

impl Check<Store> for AcknowledgedWrites {
    fn on(&mut self, event: &Event, context: &CheckContext) -> Judged {
        if let Some(cut) = context.cuts().new_cut() {
            return self.cut(cut);
        }
        match &event.body {
            Body::Client(ClientEvent::Returned { op, outcome: OpOutcome::Written { timestamp }, .. }) => {
                let Some(reference) = context.reference().filter(|reference| reference.is_complete()) else {
                    return Ok(());
                };
                self.judged += 1;
                let Some(write) = reference.applied_write(*timestamp) else {
                    let detail = format!(
                        "operation {op} was acknowledged with timestamp {timestamp}, but no peer has applied it"
                    );
                    return Err(Violation::new("acknowledged-before-applied", detail));
                };
                let region = self.regions.entry(write.region).or_default();
                match region.entries.last_mut() {
                    Some((term, newest, seq)) if *term == region.newest_term => {
                        if newest.index < write.index {
                            (*newest, *seq) = (write, event.seq);
                        }
                    }
                    _ => region.entries.push((region.newest_term, write, event.seq)),
                }
                Ok(())
            }
            Body::Node(Fact::Raft(raft::Fact::Elected { region, peer, term, last_index, .. })) => {
                self.judged += 1;
                let writes = self.regions.entry(*region).or_default();
                writes.newest_term = writes.newest_term.max(*term);
                let lost = writes.entries.iter().find(|(newest, entry, _)| newest < term && entry.index > *last_index);
                let Some((_, lost, acknowledged)) = lost else { return Ok(()) };
                let detail = format!(
                    "peer {peer} becomes leader of region {region} in term {term} with a log up to {last_index}, but \
                     entry {} of term {} has an acknowledged write",
                    lost.index, lost.term
                );
                Err(Violation::new("leader-without-acknowledged-write", detail).against(*acknowledged, ACKNOWLEDGED))
            }
            _ => Ok(()),
        }
    }

    fn reached(&self) -> u64 {
        self.judged
    }
}
