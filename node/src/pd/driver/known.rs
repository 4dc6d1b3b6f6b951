//! Answers a store's queries about regions that it may have lost touch with.

use failpoints::mark;

use super::{Driver, Refused, located};
use crate::{
    env::Instant,
    pd::site,
    region::{Peer, RegionId},
    wire::placement::{Answer, Ids, Reason, Version},
};

impl Driver {
    /// Returns a region, if PD is certain about it.
    pub(super) fn region_by_id(&self, id: RegionId) -> Result<Answer, Refused> {
        let unknown = |cause: &str| Err((Reason::RegionsUnknown, format!("region {id}: {cause}")));
        // Stores may have lost the newest version of the region that PD knows.
        if self.recovery.is_running() {
            return unknown("an unsafe recovery is running");
        }
        // After a restart or a recovery, PD learns the regions again from heartbeats. Until then
        // the saved version may be outdated, because region updates are not synced.
        match self.regions.get(id) {
            Some(info) if info.leader.is_some() => Ok(located(info)),
            Some(_) => unknown("its leader has not sent a heartbeat yet"),
            None if !self.regions.have_leaders() => {
                mark!(self.points, site::REGION_IS_NOT_KNOWN_YET);
                mark!(self.points, site::REGION_WAS_SPLIT_OFF, self.regions.cover_all_keys());
                unknown("some leaders have not sent a heartbeat yet")
            }
            // The parent of a split reports its old range until its leader has applied the split.
            None if id > self.ids_before && !self.regions.was_replaced(id) => {
                mark!(self.points, site::REGION_WAS_NEVER_REPORTED);
                unknown("no leader has reported it yet")
            }
            None => Err((Reason::RegionNotFound, format!("region {id} not found"))),
        }
    }

    /// Returns those of the given regions that have changed since the given epoch, or whose leader is on a disconnected
    /// store. Leaves out regions that PD is not certain about.
    pub(super) fn outdated(&self, regions: &[Version], now: Instant) -> Answer {
        // Only a leader can replace the replicas of such a store, and a store that hangs breaks no connection.
        let is_disconnected = |leader: Peer| {
            self.stores.get(leader.store).is_ok_and(|entry| entry.silence(now) >= self.options.store_disconnected)
        };
        let is_outdated = |named: &&Version| match self.regions.get(named.id) {
            Some(info) => {
                let (newest, named) = (info.region.epoch, named.epoch);
                let needs_leader = info.leader.is_some_and(is_disconnected);
                mark!(self.points, site::HIBERNATED_LEADER_IS_DISCONNECTED, needs_leader);
                newest.conf_ver > named.conf_ver || newest.version > named.version || needs_leader
            }
            None => self.regions.have_leaders(),
        };
        let is_certain = !self.recovery.is_running();
        Answer::Ids(Ids {
            ids: regions.iter().filter(|named| is_certain && is_outdated(named)).map(|named| named.id).collect(),
        })
    }
}
