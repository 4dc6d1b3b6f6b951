//! Tracks the leader transfers of each region, because a region takes no writes during one.

use node::region::RegionId;
use sorted_vector_map::SortedVectorMap;

use super::ClusterState;

/// The times are true nanoseconds. A transfer ends when its region elects a leader.
#[derive(Debug, Default)]
pub(super) struct Transfers {
    /// The start and the end of each transfer. One that its leader has given up may never end.
    spans: Vec<(u64, Option<u64>)>,
    /// The positions of the spans that have no end yet.
    open: SortedVectorMap<RegionId, Vec<usize>>,
}

impl Transfers {
    pub(super) fn begin(&mut self, region: RegionId, now_ns: u64) {
        self.open.entry(region).or_default().push(self.spans.len());
        self.spans.push((now_ns, None));
    }

    pub(super) fn end(&mut self, region: RegionId, now_ns: u64) {
        for position in self.open.remove(&region).unwrap_or_default() {
            self.spans[position].1 = Some(now_ns);
        }
    }

    fn longest_since(&self, since_ns: u64, timeout_ns: u64) -> u64 {
        let lasted = |&(began_ns, ended_ns): &(u64, Option<u64>)| {
            ended_ns.unwrap_or(u64::MAX).min(began_ns + timeout_ns).saturating_sub(began_ns.max(since_ns))
        };
        self.spans.iter().map(lasted).max().unwrap_or(0)
    }
}

impl ClusterState {
    /// The longest time for which one transfer was in progress after `since_ns`. A leader gives a transfer up after
    /// `timeout_ns`.
    pub(crate) fn longest_transfer_ns(&self, since_ns: u64, timeout_ns: u64) -> u64 {
        self.transfers.longest_since(since_ns, timeout_ns)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_transfer_counts_until_its_region_elects_a_leader_or_its_leader_gives_up() {
        let mut transfers = Transfers::default();
        transfers.begin(1, 1000);
        transfers.end(1, 1005);
        assert_eq!(transfers.longest_since(0, 100), 5);

        transfers.begin(1, 2000);
        transfers.end(2, 2005);
        // A later transfer that succeeds does not shorten the lost one.
        transfers.begin(1, 2200);
        transfers.end(1, 2205);
        assert_eq!([0, 2070, 2100, 2300].map(|since_ns| transfers.longest_since(since_ns, 100)), [100, 30, 5, 0]);
    }
}
