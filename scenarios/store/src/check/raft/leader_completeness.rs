//! Checks that the log of a new leader reaches every entry that was committed in an earlier term.
//!
//! Only commits that peers learned before the term of the election count. A candidate of an old
//! term may win late, after a newer leader has committed more.
//!
//! After an unsafe recovery, the checker ignores entries that the force leader does not have.

use node::{fact::Fact, region::RegionId, store::fact::raft};
use sorted_vector_map::SortedVectorMap;

use harness::verdict::Class;

use super::super::{Check, CheckContext, CheckSpec, Judged, Store, Violation};
use crate::event::{Body, Event, Topic};

pub const LEADER_COMPLETENESS: CheckSpec<Store> = CheckSpec {
    name: "leader-completeness",
    family: "raft",
    class: Class::Safety,
    property: "The log of a new leader reaches every entry that was committed in an earlier term.",
    source: "Ongaro's thesis, figure 3.2, Leader Completeness",
    topics: &[Topic::Raft, Topic::Committed, Topic::Region, Topic::Recovery],
    make: || Box::new(LeaderCompleteness::default()),
};

#[derive(Default)]
struct LeaderCompleteness {
    /// The highest commit index that peers of a region learned in each term, by ascending term.
    commits: SortedVectorMap<RegionId, Vec<Commit>>,
    elections: u64,
}

struct Commit {
    term: u64,
    index: u64,
    /// The number of the event that reported it.
    seq: u64,
}

impl Check<Store> for LeaderCompleteness {
    fn on(&mut self, event: &Event, context: &CheckContext) -> Judged {
        if let Some(cut) = context.cuts().new_cut() {
            let commits = self.commits.entry(cut.region).or_default();
            commits.iter_mut().for_each(|commit| commit.index = commit.index.min(cut.from.saturating_sub(1)));
            return Ok(());
        }
        match &event.body {
            Body::Node(Fact::Raft(raft::Fact::Committed { region, term, index, .. })) => {
                let commits = self.commits.entry(*region).or_default();
                let new = Commit { term: *term, index: *index, seq: event.seq };
                match commits.binary_search_by_key(term, |commit| commit.term) {
                    Ok(at) if commits[at].index < new.index => commits[at] = new,
                    Ok(_) => {}
                    Err(at) => commits.insert(at, new),
                }
                Ok(())
            }
            Body::Node(Fact::Raft(raft::Fact::Elected { region, peer, term, last_index, .. })) => {
                self.elections += 1;
                let commits = self.commits.get(region).map_or(&[][..], |commits| commits);
                let before = commits.iter().filter(|commit| commit.term < *term);
                let Some(commit) = before.max_by_key(|commit| commit.index) else { return Ok(()) };
                if *last_index >= commit.index {
                    return Ok(());
                }
                let detail = format!(
                    "peer {peer} becomes leader of region {region} in term {term} with a log up to {last_index}, but \
                     entry {} was committed by term {}",
                    commit.index, commit.term
                );
                let violation = Violation::new("committed-entry-missing", detail);
                Err(violation.against(commit.seq, "this peer knows that the entry is committed"))
            }
            _ => Ok(()),
        }
    }

    fn reached(&self) -> u64 {
        self.elections
    }
}
