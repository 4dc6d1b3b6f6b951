//! The background work of the region cache: loads, deletions, and periodic rounds.
//!
//! One task waits for work and starts a new task for each load and deletion, so a slow load delays nothing else. A
//! round collects old versions, compares one region with the engine, and loads or evicts regions depending on how often
//! they are read. Rounds only run after the cache was used; an idle cache has no timer.

use std::sync::atomic::Ordering::SeqCst;

use failpoints::{defect, point};

use super::{
    Cache, Load,
    fact::Fact,
    manager::Job,
    memory::{Version, stamped},
    region::{Meta, Span, State},
    site,
    view::{View, content},
};
use crate::{
    defects,
    engine::{Error, Family, Snapshot, record::Record},
    key,
    region::{Region, RegionId},
    store::snapshot::content::hash,
    test_defects,
};

/// Versions per step of a load or a collection.
const STEP: usize = 128;
/// A region that was loaded because of its reads is evicted after this many rounds with few reads.
const COLD_ROUNDS: u64 = 10;

impl Cache {
    /// Starts loads, deletions and rounds until the process ends.
    pub(super) async fn run(self) {
        loop {
            self.emit_pending();
            let (loads, jobs) =
                self.with(|inner| (std::mem::take(&mut inner.loads), std::mem::take(&mut inner.manager.jobs)));
            for load in loads {
                let cache = self.clone();
                self.shared.env.spawn("cache-load", async move { cache.run_load(load).await });
            }
            for job in jobs {
                match job {
                    Job::Delete { number, span } => {
                        let cache = self.clone();
                        self.shared.env.spawn("cache-delete", async move { cache.delete(number, &span).await });
                    }
                    Job::Reload { region, cause } => (self.shared.request_load)(region, cause),
                }
            }
            if self.shared.round_pending.load(SeqCst) && !self.shared.rounds_running.swap(true, SeqCst) {
                let cache = self.clone();
                self.shared.env.spawn("cache-round", async move { cache.rounds().await });
            }
            self.shared.wake.notified().await;
        }
    }

    async fn run_load(&self, load: Load) {
        let Load { number, span, snapshot, flushes } = load;
        point!(self.shared.env.points, site::BEFORE_LOAD).await;
        self.with(|inner| inner.manager.load_started(span.id, number));
        let copied = self.copy_from_engine(number, &span, &snapshot).await;
        if defect!(self.shared.env.points, test_defects::LOADS_NEVER_END) {
            std::future::pending::<()>().await;
        }
        let failed = match copied {
            Ok(None) => self.verify_load(number, flushes).await,
            Ok(Some(why)) => Some(why),
            // Ignore the error: the next reader of this data will see it too.
            Err(_) => Some("read-failed"),
        };
        drop(snapshot);
        self.with(|inner| {
            inner.buffers.remove(&number);
            match failed {
                None => inner.manager.loaded(number),
                Some(why) => {
                    inner.manager.facts.push(Fact::LoadFailed { region: span.id, load: number, cause: why.into() });
                    inner.manager.load_failed(number, why);
                }
            }
        });
        self.schedule_round();
    }

    /// Copies the region's data from the engine snapshot to the cache. Returns the reason if the
    /// load was stopped.
    async fn copy_from_engine(
        &self,
        number: u64,
        span: &Span,
        snapshot: &Snapshot,
    ) -> Result<Option<&'static str>, Error> {
        let (start, end) = (key::range_start(&span.start), key::range_end(&span.end));
        let mut entries = snapshot.iter(Family::Write, start, end);
        let stamp = stamped(snapshot.sequence());
        let (mut total, mut at_end) = (0, false);
        while !at_end {
            let mut step = Vec::with_capacity(STEP);
            while step.len() < STEP {
                let Some((key, record)) = entries.next().await? else {
                    at_end = true;
                    break;
                };
                let large = match Record::is_indirect(&record) {
                    true => snapshot.get(Family::Default, &key).await?,
                    false => None,
                };
                step.push(Version { key, record, large });
            }
            point!(self.shared.env.points, site::DURING_LOAD).await;
            let limit = self.shared.options.limit_bytes();
            let stopped = self.with(|inner| {
                let wanted = inner.manager.loading_spans(number);
                if wanted.is_empty() {
                    return Some("canceled");
                }
                if inner.memory.bytes() >= limit {
                    return Some("memory-limit");
                }
                for version in step {
                    let user_key = key::parse_version(&version.key).map(|(user_key, _)| user_key);
                    if user_key.is_some_and(|key| wanted.iter().any(|span| span.contains(&key))) {
                        inner.memory.insert(version, stamp.clone());
                        total += 1;
                    }
                }
                None
            });
            if stopped.is_some() {
                return Ok(stopped);
            }
        }
        // Add the writes that arrived during the load. Later writes go directly to the cache.
        self.with(|inner| {
            let wanted = inner.manager.loading_spans(number);
            let buffer = inner.buffers.remove(&number).unwrap_or_default();
            let buffered = buffer.len() as u64;
            for (write, stamp) in buffer {
                if wanted.iter().any(|span| span.contains(&write.user_key)) {
                    inner.memory.insert(write.version, stamp);
                }
            }
            inner.manager.write_directly(number);
            inner.manager.facts.push(Fact::Loaded { region: span.id, load: number, versions: total, buffered });
        });
        Ok(None)
    }

    /// Compares the loaded data with the engine before the region serves reads. Returns the reason
    /// if the load failed.
    async fn verify_load(&self, number: u64, flushes: u64) -> Option<&'static str> {
        // Wait until apply has flushed the writes that it held when the load was scheduled.
        // Otherwise the comparison could not show that the load missed them.
        loop {
            let flushed = self.shared.flushed.notified();
            if self.shared.flushes.load(SeqCst) > flushes {
                break;
            }
            flushed.await;
        }
        point!(self.shared.env.points, site::BEFORE_ACTIVE).await;
        let loading = {
            let inner = self.shared.inner.lock();
            inner.manager.loading_spans(number)
        };
        if loading.is_empty() {
            return Some("canceled");
        }
        let snapshot = self.shared.engine.snapshot();
        for part in loading {
            let cached = content(self, &part, snapshot.sequence());
            match self.cross_check(&part, cached, &snapshot, "load").await {
                Ok(true) => {}
                Ok(false) => return Some("cross-check"),
                Err(_) => return Some("read-failed"),
            }
        }
        None
    }

    /// Compares the cached content of a region with an engine snapshot of the same moment.
    async fn cross_check(
        &self,
        span: &Span,
        (cached, cached_keys): (crate::fact::Digest, u64),
        snapshot: &Snapshot,
        why: &'static str,
    ) -> Result<bool, Error> {
        let (start, end) = (span.start.clone(), span.end.clone());
        let range = Region { id: span.id, start, end, ..Region::default() };
        let found = hash(snapshot, &range).await?;
        let (region, version) = (span.id, span.version);
        let (engine, engine_keys, why) = (found.digest, found.keys, why.into());
        self.emit(Fact::CrossChecked { region, version, cached, cached_keys, engine, engine_keys, why });
        Ok((cached, cached_keys) == (engine, engine_keys))
    }

    async fn delete(&self, number: u64, span: &Span) {
        point!(self.shared.env.points, site::BEFORE_DELETE).await;
        let (mut from, end) = (Some(key::range_start(&span.start)), key::range_end(&span.end));
        let mut versions = 0;
        while let Some(begin) = from {
            let step = self.shared.inner.lock().memory.delete(&begin, &end, 1024);
            (from, versions) = (step.next, versions + step.dropped);
        }
        self.with(|inner| {
            inner.manager.facts.push(Fact::RangeDeleted { region: span.id, versions });
            inner.manager.deleted(number);
        });
    }

    /// Runs rounds until the cache has been idle for a whole round.
    async fn rounds(&self) {
        while self.shared.round_pending.swap(false, SeqCst) {
            self.shared.env.sleep(self.shared.options.tick).await;
            self.load_hot_and_evict_cold();
            if point!(self.shared.env.points, site::BEFORE_COLLECT).await.is_none() {
                self.collect();
            }
            self.cross_check_next().await;
            self.evict_coldest();
            let [bytes, limit] = [self.shared.inner.lock().memory.bytes(), self.shared.options.evict_bytes];
            self.emit(Fact::MemoryUsed { bytes: bytes as u64, limit: limit as u64 });
        }
        self.shared.rounds_running.store(false, SeqCst);
        // Work may have arrived after the last check.
        self.shared.wake.notify_one();
    }

    /// Loads regions with many reads. Evicts regions that were loaded for their reads and now have
    /// few.
    fn load_hot_and_evict_cold(&self) {
        let hot_reads = self.shared.options.hot_reads;
        let hot = self.with(|inner| {
            let mut cold = Vec::new();
            let ids: Vec<RegionId> = inner.manager.regions().map(|meta| meta.span.id).collect();
            for id in ids {
                let Some(meta) = inner.manager.get_mut(id) else { continue };
                let reads = std::mem::take(&mut meta.reads);
                meta.cold_rounds = if reads * 4 < hot_reads { meta.cold_rounds + 1 } else { 0 };
                if meta.cause == "auto" && meta.state == State::Active && meta.cold_rounds >= COLD_ROUNDS {
                    cold.push(meta.span.clone());
                }
            }
            for span in cold {
                inner.manager.evict(&span, "auto", false);
            }
            std::mem::take(&mut inner.hot)
        });
        for (region, _) in hot.into_iter().filter(|(_, reads)| *reads >= hot_reads) {
            (self.shared.request_load)(region, "auto");
        }
    }

    /// Drops old versions that no reader needs.
    fn collect(&self) {
        let regions: Vec<Span> = {
            let inner = self.shared.inner.lock();
            inner.manager.regions().map(|meta| meta.span.clone()).collect()
        };
        // A version that the engine does not have yet must not make an older one obsolete.
        let visible = self.shared.engine.snapshot().sequence();
        for span in regions {
            let wanted = (self.shared.safe_point)(&span.start);
            let ignore_historical = defect!(self.shared.env.points, defects::TIKV_17282);
            let begun = self.with(|inner| inner.manager.begin_collect(span.id, wanted, ignore_historical));
            let Some((span, collection)) = begun else { continue };
            let (mut from, end) = (Some(key::range_start(&span.start)), key::range_end(&span.end));
            let mut dropped = 0;
            while let Some(begin) = from {
                let step = self.shared.inner.lock().memory.collect(&begin, &end, collection.until, visible, STEP);
                (from, dropped) = (step.next, dropped + step.dropped);
            }
            self.with(|inner| {
                let until = collection.until;
                inner.manager.facts.push(Fact::Collected { region: span.id, until, dropped });
                inner.manager.end_collect(collection);
            });
        }
    }

    /// Compares one region with the engine. Picks a region that was written since its last
    /// comparison.
    async fn cross_check_next(&self) {
        let snapshot = self.shared.engine.snapshot();
        let next = self.with(|inner| {
            let unchecked = |meta: &&Meta| meta.unchecked && meta.state == State::Active;
            let meta = inner.manager.regions().find(unchecked)?;
            let (span, safe_point) = (meta.span.clone(), meta.safe_point);
            // Writes from now on count for the next comparison.
            inner.manager.get_mut(span.id)?.unchecked = false;
            let more = inner.manager.regions().any(|meta| unchecked(&meta));
            inner.manager.begin_read(&span, 0, safe_point).then_some((span, safe_point, more))
        });
        let Some((span, safe_point, more)) = next else { return };
        let view = View::new(self.clone(), span.clone(), snapshot.sequence(), safe_point);
        // Ignore the error: the next reader of this data will see it too.
        let same = self.cross_check(&span, view.content(), &snapshot, "round").await.unwrap_or(true);
        if !same {
            self.with(|inner| inner.manager.evict(&span, "cross-check", true));
        }
        if more {
            self.schedule_round();
        }
    }

    /// Evicts the region with the fewest reads if the cache exceeds its limit.
    fn evict_coldest(&self) {
        let limit = self.shared.options.evict_bytes;
        self.with(|inner| {
            if inner.memory.bytes() <= limit {
                return;
            }
            let active = inner.manager.regions().filter(|meta| meta.state == State::Active);
            let coldest = active.max_by_key(|meta| (meta.cold_rounds, meta.span.id)).map(|meta| meta.span.clone());
            if let Some(span) = coldest {
                inner.manager.evict(&span, "memory-limit", false);
            }
        });
    }
}
