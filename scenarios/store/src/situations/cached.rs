//! Situations that involve cached regions. They occur only in plans that enable the region cache.

use harness::Stream;
use node::{cache::site, store::site as store_site};

use super::{commands::admin_command, focus::Focus, step_group::*};
use crate::plan::{
    Action, DiskFault, General, Key, Nanos,
    builder::{failpoint, one_of},
};

/// Returns `None` if the stores have no cache.
fn require_cache(focus: &Focus<'_>) -> Option<()> {
    focus.has_cache().then_some(())
}

/// Reads from a cache take long. Their region splits, and later reads are fast.
pub fn long_cached_reads(focus: &Focus<'_>, stream: &mut Stream) -> Option<StepGroup> {
    require_cache(focus)?;
    let key = focus.border(stream);
    let from = stream.range(30..=100);
    let to = from + stream.range(100..=300);
    let mut steps = slow_stores(focus, site::DURING_SCAN.name(), stream.range(600..=2_000), (from, to));
    steps.push((Nanos::ZERO, Action::CacheLoad { node: None, key: key.clone() }));
    steps.push((Nanos::millis(to), Action::Split { key }));
    Some(steps.into())
}

/// All stores are slow at a failpoint between two times, in milliseconds.
fn slow_stores(focus: &Focus<'_>, site: &str, slow_ms: u64, (from, to): (u64, u64)) -> Steps {
    let mut steps = Steps::new();
    for node in focus.stores() {
        steps.push((Nanos::millis(from), failpoint(&node, site, format!("sleep({slow_ms}ms)"))));
        steps.push((Nanos::millis(to), failpoint(&node, site, "off")));
    }
    steps
}

/// A region splits after its load was scheduled, and before the load begins.
pub fn split_before_a_load(focus: &Focus<'_>, stream: &mut Stream) -> Option<StepGroup> {
    require_cache(focus)?;
    let (key, slow) = (focus.border(stream), stream.range(20..=400));
    let mut steps = slow_stores(focus, site::BEFORE_LOAD.name(), slow, (0, 50 + slow));
    steps.push((Nanos::ZERO, Action::CacheEvict { node: None, key: key.clone() }));
    steps.push((Nanos::millis(50), Action::CacheLoad { node: None, key: key.clone() }));
    steps.push((Nanos::millis(50 + stream.range(1..=slow)), Action::Split { key }));
    Some(steps.into())
}

/// Stores apply writes so slowly that several wait, and meanwhile load their region.
pub fn loads_between_writes(focus: &Focus<'_>, stream: &mut Stream) -> Option<StepGroup> {
    require_cache(focus)?;
    let (key, slow) = (focus.key(stream), stream.range(15..=50));
    let mut at = stream.range(50..=200);
    let mut steps = Steps::new();
    for _ in 0..stream.range(2..=4) {
        let evicted = at + slow * stream.range(4..=6);
        for node in focus.stores() {
            let load = Action::CacheLoad { node: Some(node.clone()), key: key.clone() };
            steps.push((Nanos::millis(at + stream.range(0..=slow)), load));
            steps.push((Nanos::millis(evicted), Action::CacheEvict { node: Some(node), key: key.clone() }));
        }
        at = evicted + slow * stream.range(2..=3);
    }
    steps.extend(slow_stores(focus, site::BEFORE_PREPARE.name(), slow, (0, at)));
    Some(steps.into())
}

/// A region is loaded while it waits for a merge. Then its target splits, which cancels the merge.
pub fn load_in_a_cancelled_merge(focus: &Focus<'_>, stream: &mut Stream) -> Option<StepGroup> {
    require_cache(focus)?;
    let border = stream.range(2..=focus.plan.setup.workload.keys.max(4) - 2);
    let (before, after) = (Key::numbered(border - 1), Key::numbered(border));
    let mut steps = vec![(Nanos::ZERO, Action::Split { key: after.clone() })];
    let (source, target, change) = match stream.ratio(1, 2) {
        true => (before, after, Key::numbered(border + 1)),
        false => (after, before.clone(), before),
    };
    let mut at = stream.range(50..=300);
    steps.push((Nanos::millis(at), Action::Merge { key: source.clone(), into: Some(target) }));
    for _ in 0..stream.range(1..=3) {
        at += stream.range(5..=40);
        let node = stream.ratio(1, 2).then(|| focus.store(stream));
        steps.push((Nanos::millis(at), Action::CacheLoad { node, key: source.clone() }));
    }
    at += stream.range(0..=40);
    steps.push((Nanos::millis(at), Action::Split { key: change }));
    let slow = stream.range(100..=600);
    steps.extend(slow_stores(focus, store_site::BEFORE_MERGE_SCHEDULED.name(), slow, (0, at + slow)));
    Some(steps.into())
}

/// A follower has cached a region, and misses a split. It needs a snapshot, because the others
/// compact their logs.
pub fn snapshot_of_a_cached_region(focus: &Focus<'_>, stream: &mut Stream) -> Option<StepGroup> {
    require_cache(focus)?;
    let (node, key) = (focus.store(stream), focus.border(stream));
    let others = focus.others(&node);
    let leader = stream.pick(&others)?.clone();
    let load = stream.range(100..=200);
    let (cut, away) = (load + stream.range(30..=200), stream.range(300..=800));
    let mut steps = vec![
        (Nanos::ZERO, Action::TransferLeader { key: key.clone(), to: leader }),
        (Nanos::millis(load), Action::CacheLoad { node: Some(node.clone()), key: key.clone() }),
        (Nanos::millis(cut), General::Isolate { node, lasting: Some(Nanos::millis(away)) }.into()),
        (Nanos::millis(cut + stream.range(10..=150)), Action::Split { key }),
    ];
    let compacted = Nanos::millis(cut + away - stream.range(20..=100));
    steps.extend(others.into_iter().map(|node| (compacted, Action::CompactLog { node, key: None })));
    Some(steps.into())
}

/// Loads of a cache meet failed reads while their region changes.
pub fn failing_loads(focus: &Focus<'_>, stream: &mut Stream) -> Option<StepGroup> {
    let StepGroup { steps: loads, .. } = repeated_loads(focus, stream)?;
    let (node, lasting) = (focus.store(stream), Some(fault_duration(stream)));
    // The store tries a read five times, and stops if another component than the cache gets the
    // error.
    let (kind, path, count) = (DiskFault::ReadEio, Some("engine/*.table".to_owned()), Some(stream.range(5..=12)));
    let mut steps = vec![(Nanos::ZERO, Action::Flush { node: node.clone() })];
    steps.push((Nanos::millis(200), General::DiskFault { node, kind, path, count, delay: None, lasting }.into()));
    steps.extend(delayed(Nanos::millis(stream.range(150..=300)), loads));
    for _ in 0..stream.range(1..=3) {
        steps.push((Nanos::millis(stream.range(200..=1_500)), Action::Split { key: focus.border(stream) }));
    }
    Some(steps.into())
}

/// One step of every load is slow, and meanwhile the region splits or gets writes.
pub fn slow_loads(focus: &Focus<'_>, stream: &mut Stream) -> Option<StepGroup> {
    let StepGroup { steps: loads, .. } = repeated_loads(focus, stream)?;
    let (site, least, most) = one_of(
        stream,
        &[
            (&site::BEFORE_PREPARE, 5, 30),
            (&site::BEFORE_PREPARE, 5, 30),
            (&site::BEFORE_SNAPSHOT, 5, 900),
            (&site::BEFORE_LOAD, 100, 900),
            (&site::DURING_LOAD, 5, 900),
            (&site::BEFORE_ACTIVE, 5, 900),
        ],
    );
    let site = site.name();
    let slow = format!("sleep({}ms)", stream.range(least..=most));
    let last = loads.iter().map(|(at, _)| at.0).max().unwrap_or_default();
    let mut steps: Steps =
        focus.stores().iter().map(|node| (Nanos::ZERO, failpoint(node, site, slow.clone()))).collect();
    steps.extend(delayed(Nanos::millis(50), loads));
    for _ in 0..stream.range(1..=3) {
        steps.push((Nanos(stream.range(0..=last)), Action::Split { key: focus.border(stream) }));
    }
    let over = Nanos(last + Nanos::millis(most).0);
    steps.extend(focus.stores().iter().map(|node| (over, failpoint(node, site, "off"))));
    Some(steps.into())
}

/// Stores load and evict the same region repeatedly. Other commands may run during a load.
pub fn repeated_loads(focus: &Focus<'_>, stream: &mut Stream) -> Option<StepGroup> {
    require_cache(focus)?;
    let key = focus.key(stream);
    let mut steps = Vec::new();
    let mut at = Nanos::ZERO;
    for _ in 0..stream.range(2..=10) {
        let node = stream.ratio(1, 2).then(|| focus.store(stream));
        steps.push((at, Action::CacheEvict { node: node.clone(), key: key.clone() }));
        at = Nanos(at.0 + Nanos::millis(stream.range(5..=200)).0);
        steps.push((at, Action::CacheLoad { node, key: key.clone() }));
        let next = match stream.below(8) {
            0 => Some(Action::Split { key: focus.border(stream) }),
            1 => admin_command(focus, None, stream),
            _ => None,
        };
        let wait = short_pause(stream);
        steps.extend(next.map(|action| (Nanos(at.0 + wait.0), action)));
        at = Nanos(at.0 + Nanos::millis(stream.range(20..=400)).0);
    }
    Some(steps.into())
}
