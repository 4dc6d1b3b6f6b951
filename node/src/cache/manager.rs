//! The state machine of the region cache: which regions are cached, and in which state.
//!
//! Two maps must agree: `regions` (id to region) and `ranges` (end key to id). Cached ranges never
//! overlap. If a region is split while snapshots of it are live, the old region stays in
//! `historical` until the last snapshot is dropped. Until then the cache deletes none of its data
//! and keeps every version that the snapshots need.
//!
//! The manager has no clock, no lock and no data. It returns facts to emit and jobs to run in the
//! background. An unexpected state is a return value, never a panic.

use std::{collections::BTreeMap, ops::Bound};

use super::{
    fact::Fact,
    region::{Collection, Eviction, Meta, Span, State},
};
use crate::region::{End, RegionId};

/// Background work.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Job {
    /// Delete the data of a range.
    Delete {
        /// The deletion's number.
        number: u64,
        span: Span,
    },
    /// Load an evicted region again, if the store still has it.
    Reload { region: RegionId, cause: &'static str },
}

/// Tells apply how to handle the entries of a region.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CacheStatus {
    /// Write only to the engine.
    Absent,
    /// Write to the cache as well.
    Cached,
    /// Start the load of the region.
    Load,
    /// The cached region has an outdated epoch version and still serves reads. Holds its state and
    /// version.
    Unexpected(State, u64),
}

/// The regions of one store's cache.
#[derive(Default)]
pub struct Manager {
    regions: BTreeMap<RegionId, Meta>,
    ranges: BTreeMap<End, RegionId>,
    historical: BTreeMap<(End, u64), Meta>,
    numbers: u64,
    /// Facts to emit, in order.
    pub facts: Vec<Fact>,
    /// Background work to start.
    pub jobs: Vec<Job>,
}

impl Manager {
    pub fn is_empty(&self) -> bool {
        self.regions.is_empty() && self.historical.is_empty()
    }

    pub fn get(&self, region: RegionId) -> Option<&Meta> {
        self.regions.get(&region)
    }

    pub fn get_mut(&mut self, region: RegionId) -> Option<&mut Meta> {
        self.regions.get_mut(&region)
    }

    pub fn count(&self) -> usize {
        self.regions.len()
    }

    pub fn regions(&self) -> impl Iterator<Item = &Meta> {
        self.regions.values()
    }

    /// The region whose range contains a user key.
    pub fn region_of_key(&self, key: &[u8]) -> Option<&Meta> {
        let from = Bound::Excluded(End::Key(bytes::Bytes::copy_from_slice(key)));
        let (_, id) = self.ranges.range((from, Bound::Unbounded)).next()?;
        self.regions.get(id).filter(|meta| meta.span.contains(key))
    }

    fn number(&mut self) -> u64 {
        self.numbers += 1;
        self.numbers
    }

    fn overlapping(&self, span: &Span) -> Vec<RegionId> {
        let from = Bound::Excluded(End::Key(span.start.clone()));
        let candidates = self.ranges.range((from, Bound::Unbounded)).map(|(_, id)| &self.regions[id]);
        // The bound excludes a region that ends where the span begins.
        candidates.take_while(|meta| span.overlaps(&meta.span)).map(|meta| meta.span.id).collect()
    }

    fn record_transition(&mut self, span: &Span, from: &'static str, to: &'static str, cause: &'static str) {
        let (region, version) = (span.id, span.version);
        self.facts.push(Fact::Transition { region, from: from.into(), to: to.into(), version, cause: cause.into() });
    }

    fn insert(&mut self, meta: Meta) {
        self.ranges.insert(meta.span.end_key(), meta.span.id);
        self.regions.insert(meta.span.id, meta);
    }

    fn take(&mut self, region: RegionId) -> Option<Meta> {
        let meta = self.regions.remove(&region)?;
        let end = meta.span.end_key();
        if self.ranges.get(&end) == Some(&region) {
            self.ranges.remove(&end);
        }
        Some(meta)
    }

    fn remove(&mut self, region: RegionId, cause: &'static str) {
        if let Some(meta) = self.take(region) {
            self.record_transition(&meta.span, meta.state.name(), "removed", cause);
        }
    }

    fn transition(&mut self, region: RegionId, next: State, cause: &'static str) {
        let Some(meta) = self.regions.get_mut(&region) else { return };
        assert!(meta.state.may_become(next), "{:?} -> {next:?}", meta.state);
        let before = std::mem::replace(&mut meta.state, next);
        let span = meta.span.clone();
        self.record_transition(&span, before.name(), next.name(), cause);
    }

    /// Marks a region as pending. Apply starts the load later. Returns the reason if the cache
    /// refuses.
    pub fn load(&mut self, span: Span, cause: &'static str) -> Result<(), &'static str> {
        if let Some(meta) = self.regions.get(&span.id)
            && meta.state != State::Pending
        {
            return Err(if meta.state.takes_writes() { "cached" } else { "being-evicted" });
        }
        if self.historical.values().any(|meta| meta.span.overlaps(&span)) {
            return Err("historical-readers");
        }
        let overlapping = self.overlapping(&span);
        let is_loaded = |id: &RegionId| self.regions[id].state != State::Pending;
        if overlapping.iter().any(is_loaded) {
            return Err("overlaps");
        }
        if self.regions.get(&span.id).is_some_and(|meta| meta.span == span || meta.load != 0) {
            return Err("pending");
        }
        for id in overlapping {
            self.remove(id, "replaced");
        }
        self.remove(span.id, "replaced");
        self.record_transition(&span, "none", State::Pending.name(), cause);
        self.insert(Meta::pending(span, cause));
        Ok(())
    }

    /// Tells apply what to do before it executes entries of a region.
    pub fn prepare(&mut self, current: &Span) -> CacheStatus {
        let Some(meta) = self.regions.get_mut(&current.id) else { return CacheStatus::Absent };
        if meta.span.version != current.version {
            if meta.state != State::Pending {
                // An evicted region keeps the epoch from the time of its eviction.
                let is_leaving = !meta.state.takes_writes();
                return if is_leaving {
                    CacheStatus::Absent
                } else {
                    CacheStatus::Unexpected(meta.state, meta.span.version)
                };
            }
            if meta.span.version > current.version {
                return CacheStatus::Absent;
            }
            // A pending region may have an outdated epoch. Update it, or drop it if its range has
            // grown.
            let cause = meta.cause;
            let fits = meta.span.covers(current) && meta.load == 0;
            self.remove(current.id, "stale");
            if !fits || !self.overlapping(current).is_empty() {
                return CacheStatus::Absent;
            }
            self.record_transition(current, "none", State::Pending.name(), cause);
            self.insert(Meta::pending(current.clone(), cause));
            return CacheStatus::Load;
        }
        match meta.state {
            State::Pending if meta.load == 0 => CacheStatus::Load,
            State::Pending | State::Loading | State::Active => CacheStatus::Cached,
            State::LoadingCanceled | State::PendingEvict | State::Evicting => CacheStatus::Absent,
        }
    }

    /// Schedules the load of a pending region and returns the load's number. The region changes to
    /// `Loading`. With the defect tikv-17403 it stays `Pending` until the load starts.
    pub fn begin_load(&mut self, current: &Span, stays_pending: bool) -> Option<u64> {
        let pending = |meta: &&Meta| meta.span == *current && meta.state == State::Pending && meta.load == 0;
        self.regions.get(&current.id).filter(pending)?;
        let number = self.number();
        self.regions.get_mut(&current.id)?.load = number;
        if !stays_pending {
            self.transition(current.id, State::Loading, "scheduled");
        }
        Some(number)
    }

    /// Records that a load started in the background.
    pub fn load_started(&mut self, region: RegionId, load: u64) {
        if self.regions.get(&region).is_some_and(|meta| meta.load == load && meta.state == State::Pending) {
            self.transition(region, State::Loading, "started");
        }
        self.facts.push(Fact::LoadStarted { region, load });
    }

    /// The regions that a load still has to fill.
    pub fn loading_spans(&self, load: u64) -> Vec<Span> {
        let loading = |meta: &&Meta| meta.load == load && meta.state == State::Loading;
        self.regions.values().filter(loading).map(|meta| meta.span.clone()).collect()
    }

    /// From now on writes go directly to the cache, although the load is not finished.
    pub fn write_directly(&mut self, load: u64) {
        for meta in self.regions.values_mut().filter(|meta| meta.load == load) {
            meta.writes_directly = true;
        }
    }

    /// A load has copied all data.
    pub fn loaded(&mut self, load: u64) {
        for span in self.loading_spans(load) {
            self.transition(span.id, State::Active, "loaded");
        }
        self.continue_canceled(load);
    }

    /// A load has failed.
    pub fn load_failed(&mut self, load: u64, cause: &'static str) {
        for span in self.loading_spans(load) {
            let deletion = self.number();
            if let Some(meta) = self.regions.get_mut(&span.id) {
                meta.eviction = Some(Eviction { cause, deletion, reload: false });
            }
            self.transition(span.id, State::Evicting, cause);
            self.jobs.push(Job::Delete { number: deletion, span });
        }
        self.continue_canceled(load);
    }

    /// Continues the eviction of regions that were evicted during their load.
    fn continue_canceled(&mut self, load: u64) {
        let canceled = |meta: &&Meta| meta.load == load && meta.state == State::LoadingCanceled;
        let ids: Vec<RegionId> = self.regions.values().filter(canceled).map(|meta| meta.span.id).collect();
        for id in ids {
            if self.is_released(id) {
                self.start_deletion(id);
            } else {
                self.transition(id, State::PendingEvict, self.cause(id));
            }
        }
    }

    fn cause(&self, region: RegionId) -> &'static str {
        self.regions.get(&region).and_then(|meta| meta.eviction).map_or("evicted", |eviction| eviction.cause)
    }

    /// Whether the data of a region can be deleted: it has no live snapshots, not even from before
    /// a split, and neither apply nor a collection uses it.
    fn is_released(&self, region: RegionId) -> bool {
        let Some(meta) = self.regions.get(&region) else { return false };
        let is_read = !meta.snapshots.is_empty()
            || self.historical.values().any(|historical| historical.span.overlaps(&meta.span));
        !is_read && !meta.is_written && meta.collection.is_none()
    }

    fn start_deletion(&mut self, region: RegionId) {
        let number = self.number();
        let cause = self.cause(region);
        let Some(meta) = self.regions.get_mut(&region) else { return };
        let reload = meta.eviction.is_some_and(|eviction| eviction.reload);
        meta.eviction = Some(Eviction { cause, deletion: number, reload });
        let span = meta.span.clone();
        self.transition(region, State::Evicting, cause);
        self.jobs.push(Job::Delete { number, span });
    }

    /// Evicts all regions that overlap a range, and the region itself even if its cached range
    /// differs. Returns the number of regions.
    pub fn evict(&mut self, span: &Span, cause: &'static str, reload: bool) -> usize {
        let mut ids = self.overlapping(span);
        if self.regions.contains_key(&span.id) && !ids.contains(&span.id) {
            ids.push(span.id);
        }
        for &id in &ids {
            self.evict_one(id, cause, reload && id == span.id);
        }
        ids.len()
    }

    fn evict_one(&mut self, id: RegionId, cause: &'static str, reload: bool) {
        let Some(meta) = self.regions.get_mut(&id) else { return };
        let eviction = Eviction { cause, deletion: 0, reload };
        match meta.state {
            State::Pending => {
                self.remove(id, cause);
                if reload {
                    self.jobs.push(Job::Reload { region: id, cause });
                }
            }
            State::Loading => {
                meta.eviction = Some(eviction);
                self.transition(id, State::LoadingCanceled, cause);
            }
            State::Active => {
                meta.eviction = Some(eviction);
                self.transition(id, State::PendingEvict, cause);
                self.delete_released();
            }
            State::LoadingCanceled | State::PendingEvict | State::Evicting => {}
        }
    }

    /// Starts the deletion of evicted regions that are no longer in use.
    pub fn delete_released(&mut self) {
        let waiting = |meta: &&Meta| meta.state == State::PendingEvict;
        let ids: Vec<RegionId> = self.regions.values().filter(waiting).map(|meta| meta.span.id).collect();
        for id in ids {
            if self.is_released(id) {
                self.start_deletion(id);
            }
        }
    }

    /// Removes the regions whose data a deletion has removed.
    pub fn deleted(&mut self, number: u64) {
        let gone = |meta: &&Meta| {
            meta.state == State::Evicting && meta.eviction.is_some_and(|eviction| eviction.deletion == number)
        };
        let all: Vec<(RegionId, Option<Eviction>)> =
            self.regions.values().filter(gone).map(|meta| (meta.span.id, meta.eviction)).collect();
        for (id, eviction) in all {
            let (cause, reload) = eviction.map_or(("evicted", false), |eviction| (eviction.cause, eviction.reload));
            self.remove(id, "deleted");
            if reload {
                self.jobs.push(Job::Reload { region: id, cause });
            }
        }
    }

    /// Splits a region. The parts inherit its state. Returns the state and version of the cached
    /// region as an error if its epoch is outdated although it serves reads.
    pub fn split(&mut self, before: &Span, after: &[Span]) -> Result<(), (State, u64)> {
        let Some(meta) = self.regions.get(&before.id) else { return Ok(()) };
        let (state, version) = (meta.state, meta.span.version);
        if meta.span != *before && state.takes_writes() {
            return Err((state, version));
        }
        if meta.span != *before && state != State::Pending {
            // The region is evicted and keeps its old range.
            return Ok(());
        }
        let Some(source) = self.take(before.id) else { return Ok(()) };
        let has_readers = !source.snapshots.is_empty();
        let count = after.len() as u64;
        self.facts.push(Fact::Split {
            region: before.id,
            version,
            state: state.name().into(),
            count,
            historical: has_readers,
        });
        // A pending region may be older than the region before the split. Keep only the parts
        // inside its range.
        let parts: Vec<&Span> = after.iter().filter(|part| source.span.covers(part)).collect();
        if !parts.iter().any(|part| part.id == before.id) {
            self.record_transition(&source.span, state.name(), "removed", "split");
        }
        for part in parts {
            let from = if part.id == before.id { state.name() } else { "none" };
            self.record_transition(part, from, state.name(), "split");
            self.insert(source.split_off(part.clone()));
        }
        if has_readers {
            self.historical.insert((source.span.end_key(), version), source);
        }
        Ok(())
    }

    /// Registers a reader of an active region. Refuses if the reader knows a different epoch or
    /// range, or if versions at timestamp `at` may already be dropped. 0 stands for the newest
    /// versions, which always exist.
    pub fn begin_read(&mut self, span: &Span, at: u64, read_ts: u64) -> bool {
        let Some(meta) = self.regions.get_mut(&span.id) else { return false };
        let collected = meta.collection.map_or(0, |collection| collection.until).max(meta.safe_point);
        if meta.state != State::Active || meta.span != *span || (at != 0 && at < collected) {
            return false;
        }
        meta.snapshots.add(read_ts);
        true
    }

    /// Removes a reader of a region or of its state before a split.
    pub fn end_read(&mut self, span: &Span, read_ts: u64) {
        if let Some(meta) = self.regions.get_mut(&span.id)
            && meta.span.version == span.version
        {
            meta.snapshots.remove(read_ts);
        } else {
            let key = (span.end_key(), span.version);
            let Some(meta) = self.historical.get_mut(&key) else { return };
            meta.snapshots.remove(read_ts);
            if meta.snapshots.is_empty() {
                self.historical.remove(&key);
                self.facts.push(Fact::HistoricalRemoved { region: span.id, version: span.version });
            }
        }
        self.delete_released();
    }

    /// Starts to drop old versions of an active region up to `wanted`, or up to the oldest live
    /// snapshot. Returns `None` if there is nothing to drop. `ignore_historical` is the defect
    /// tikv-17282: it ignores snapshots from before a split.
    pub fn begin_collect(
        &mut self,
        region: RegionId,
        wanted: u64,
        ignore_historical: bool,
    ) -> Option<(Span, Collection)> {
        let meta = self.regions.get(&region)?;
        if meta.state != State::Active || meta.collection.is_some() || wanted <= meta.safe_point {
            return None;
        }
        let (span, safe_point) = (meta.span.clone(), meta.safe_point);
        let own = meta.snapshots.oldest();
        let overlapping = self.historical.values().filter(|historical| historical.span.overlaps(&span));
        let before = overlapping.filter_map(|historical| historical.snapshots.oldest()).min();
        let mut until = wanted;
        for (held, by, counts) in [(own, "own", true), (before, "historical", !ignore_historical)] {
            let Some(held) = held.filter(|held| *held < wanted) else { continue };
            self.facts.push(Fact::CollectionHeld { region, wanted, held, by: by.into() });
            if counts {
                until = until.min(held);
            }
        }
        if until <= safe_point {
            return None;
        }
        let collection = Collection { number: self.number(), until };
        self.regions.get_mut(&region)?.collection = Some(collection);
        Some((span, collection))
    }

    /// Finishes a collection, also for regions that were split off meanwhile.
    pub fn end_collect(&mut self, done: Collection) {
        for meta in self.regions.values_mut().filter(|meta| meta.collection == Some(done)) {
            meta.collection = None;
            meta.safe_point = meta.safe_point.max(done.until);
        }
        self.delete_released();
    }

    /// Apply has writes of a region that are not in the cache yet.
    pub fn begin_write(&mut self, region: RegionId) {
        if let Some(meta) = self.regions.get_mut(&region) {
            meta.is_written = true;
        }
    }

    /// All writes that apply held are in the cache or dropped.
    pub fn end_writes(&mut self) {
        for meta in self.regions.values_mut() {
            meta.is_written = false;
        }
        self.delete_released();
    }

    /// Whether the maps agree and no two ranges overlap.
    pub fn is_consistent(&self) -> bool {
        let mut spans: Vec<&Span> = self.regions.values().map(|meta| &meta.span).collect();
        spans.sort_by(|a, b| a.start.cmp(&b.start));
        let are_disjoint = spans.windows(2).all(|pair| !pair[0].overlaps(pair[1]));
        let maps_agree = spans.iter().all(|span| self.ranges.get(&span.end_key()) == Some(&span.id));
        let historical_have_readers = self.historical.values().all(|meta| !meta.snapshots.is_empty());
        are_disjoint && maps_agree && historical_have_readers && self.ranges.len() == self.regions.len()
    }
}

#[cfg(test)]
mod tests;
