//! The deadline table: for each kind of work, the processes that it depends on and how long it may take.
//!
//! A job's clock runs only while all the processes that it depends on are healthy, and restarts whenever the job makes
//! progress. A store that is down, paused or partitioned stops the clock only for jobs that cannot finish without it.
//!
//! A run also reads this table, so that it keeps going long enough to expose overdue work.

mod find;
mod pace;
mod view;

use std::time::Duration;

use node::region::RegionId;

use self::{pace::Pace, view::View};
use super::CheckContext;
use crate::{event::NodeId, plan::Knobs};

/// A kind of work.
struct Row {
    name: &'static str,
    needs: Needs,
    limit_ns: fn(&Pace) -> u64,
    /// Finds the work of this kind that has begun and not ended.
    find: fn(&View<'_>) -> Vec<Job>,
}

/// The processes without which some work cannot go on.
#[derive(Clone, Copy)]
enum Needs {
    /// The tasks and the disk of its own process.
    Process,
    /// Its process and the placement driver.
    Placement,
    /// These two and a majority of its region. The other peers may be gone, but not unsteady.
    Majority,
    /// The same for all regions.
    AllMajorities,
    /// All stores but tombstones.
    AllStores,
}

const fn row(name: &'static str, needs: Needs, find: fn(&View<'_>) -> Vec<Job>, limit_ns: fn(&Pace) -> u64) -> Row {
    Row { name, needs, limit_ns, find }
}

/// `scenarios/store/README.md` has the same table in words. A split, a transfer and a change of members are commands.
const TABLE: &[Row] = &[
    row("election", Needs::Majority, find::elections, |it| 20 * it.election + it.asleep + it.copy),
    row("command", Needs::Majority, find::commands, Pace::replication),
    row("catch-up", Needs::AllMajorities, find::lagging_peers, |it| it.replication() + 3 * it.stale_check),
    row("joint change", Needs::AllMajorities, find::joint_changes, |it| it.replication() + 3 * it.stale_check),
    row("merge", Needs::AllMajorities, find::merges, |it| it.replication() + 3 * it.stale_check),
    row("removal of a peer", Needs::AllMajorities, find::stale_peers, |it| 4 * it.stale_check + it.replication()),
    row("report of a region", Needs::Majority, find::unreported_regions, |it| 2 * it.report),
    row("build of a snapshot", Needs::Process, find::snapshot_builds, |it| it.local()),
    row("use of a snapshot", Needs::AllStores, find::snapshot_uses, |it| it.replication() + 3 * it.stale_check),
    row("load or eviction of the cache", Needs::Process, find::cache_changes, |it| it.local() + 3 * it.cache_tick),
    row("compaction", Needs::Process, find::compactions, Pace::local),
    row("collection of a blob file", Needs::Process, find::blob_collections, Pace::local),
    row("operator", Needs::Placement, find::operators, |it| it.operator + 2 * it.report),
    row("drain of a store", Needs::AllStores, find::drains, |it| 2 * it.operator + 4 * it.report + it.replication()),
    row("tombstone of a drained store", Needs::AllStores, find::empty_stores, |it| it.operator + 3 * it.report),
    row("exit of a tombstone", Needs::Placement, find::running_tombstones, |it| 2 * it.report),
    row("progress of a table", Needs::AllStores, find::wrong_progress, |it| 2 * it.report + it.disconnected),
    row("stage of a recovery", Needs::AllStores, find::recovery_stages, |it| {
        it.redispatch + 2 * it.report + 20 * it.election + it.replication()
    }),
    row("start or change of release", Needs::Placement, find::starts, |it| it.local() + 2 * it.report),
    row("shutdown", Needs::Process, find::stops, Pace::local),
];

/// A piece of work.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Job {
    /// The process that has to do it.
    pub node: NodeId,
    /// Its region, or 0.
    pub region: RegionId,
    /// A number that changes when the work makes progress.
    progress: u64,
}

/// A piece of work whose time runs.
#[derive(Clone, Copy, Debug)]
pub struct Work {
    pub kind: &'static str,
    pub job: Job,
    pub limit_ns: u64,
    /// The time from which no fault can have held it up.
    free_from_ns: u64,
}

impl Work {
    /// It is the same until the work ends or makes progress.
    pub fn identity(&self) -> (&'static str, Job) {
        (self.kind, self.job)
    }

    /// The deadline, if the work was first seen at this time.
    pub fn deadline_ns(&self, seen_ns: u64) -> u64 {
        seen_ns.max(self.free_from_ns).saturating_add(self.limit_ns)
    }
}

/// The longest limit for a cluster with little data.
pub fn longest_limit(knobs: &Knobs) -> Duration {
    let pace = Pace::new(knobs, 0);
    Duration::from_nanos(TABLE.iter().map(|row| (row.limit_ns)(&pace)).max().unwrap_or(0))
}

/// All work whose time runs now. Event files have no knobs, and so no deadlines.
pub fn open_work(context: &CheckContext) -> Vec<Work> {
    let Some(knobs) = context.knobs() else { return Vec::new() };
    let (view, pace) = (View::new(context, knobs), Pace::new(knobs, context.jobs().applied_bytes));
    let mut all = Vec::new();
    for Row { name, needs, limit_ns, find } in TABLE {
        if matches!(needs, Needs::Process) || pace.is_steady {
            let work = |job| {
                Some(Work { kind: name, job, limit_ns: limit_ns(&pace), free_from_ns: view.free_from_ns(*needs, job)? })
            };
            all.extend(find(&view).into_iter().filter_map(work));
        }
    }
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_manual_has_each_deadline_with_the_default_knobs() {
        let (manual, pace) = (include_str!("../../README.md"), Pace::new(&Default::default(), 0));
        for Row { name, limit_ns, .. } in TABLE {
            let (start, end) = (format!("| {name} |"), format!("| {} s |", limit_ns(&pace).div_ceil(1_000_000_000)));
            assert!(manual.lines().any(|line| line.starts_with(&start) && line.ends_with(&end)), "{start} … {end}");
        }
    }
}
