//! The store's first and last phase of a run: it boots before the steps, and has to converge after all faults end.
//!
//! A phase itself reports a failure only if no checker can evaluate the run, for example if the cluster does not boot.

use std::{
    collections::BTreeMap,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use bytes::Bytes;
use futures::future::{Either, select};
use harness::run::Failure;
use node::pd::{span, timestamp_at};

use crate::{
    cluster::{Cluster, OPERATOR, log_cut_threshold, safe_point_distance},
    cluster_state::Goals,
    event::SimulatorEvent,
    nemesis::{self, AdminClient, AdminCommand, Latencies, Unanswered, ValueBytes},
    plan::{Action, General, Key, Keys, Knobs, Nanos, Ratio, Size, Step, knobs},
    workload,
};

/// How long the cluster may take to boot and to be split into the plan's regions.
pub const BOOT_LIMIT: Duration = Duration::from_secs(60);

/// The pause between two checks of a condition.
const POLL: Duration = Duration::from_millis(100);

/// How long the cluster has to stay converged before it counts as at rest.
const QUIET: Duration = Duration::from_millis(500);

/// How long clients work after the cluster has converged. Less time saves little, and leaves too few operations
/// for [`slow_answers`].
const WORK: Duration = Duration::from_secs(1);

/// How long an operation may take without the network and the disks.
const SERVED_WITHIN: Duration = Duration::from_millis(8);

/// The entries that every log may keep, because followers and the cut itself need them.
const LOG_ENTRIES_LEFT: u64 = 4;

/// The idle ticks after which a store lets a region hibernate.
const HIBERNATE_TICKS: u64 = 10;

/// The most keys and regions that a failure names.
const NAMED_MAX: usize = 3;

/// Starts all processes, waits until every region has all its replicas, and starts the clients. Returns how long they
/// work.
pub(crate) async fn boot(cluster: &Arc<Cluster>, admin: &AdminClient) -> Result<Duration, Failure> {
    for name in cluster.initial() {
        cluster.start(&name, None);
    }
    let plan = cluster.plan();
    let deadline_ns = cluster.sim().true_ns() + BOOT_LIMIT.as_nanos() as u64;
    settle(cluster, deadline_ns).await.map_err(|missing| unbooted(&missing))?;
    let keys = workload::borders(&plan.setup.workload, plan.setup.cluster.regions);
    split(cluster, admin, keys, deadline_ns).await?;
    workload::start(cluster, &cluster.clients_stop);
    Ok(plan.setup.workload.lasting.duration())
}

/// Splits the key space into the regions of the plan.
///
/// On a slow cluster, a split can time out and still take effect. So the runner checks which
/// regions exist and repeats only the missing splits.
async fn split(cluster: &Cluster, admin: &AdminClient, keys: Vec<Key>, deadline_ns: u64) -> Result<(), Failure> {
    let mut keys = keys;
    while !keys.is_empty() {
        let split = Action::BatchSplit { keys: Keys(keys.clone()) };
        let result = admin.carry_out(AdminCommand::Step(split)).await;
        settle(cluster, deadline_ns).await.map_err(|missing| unbooted(&missing))?;
        let Err(cause) = result else { return Ok(()) };
        if cluster.sim().true_ns() >= deadline_ns {
            return Err(unbooted(&[cause]));
        }
        cluster.sim().sleep(POLL).await;
        let regions = cluster.recorder().with_state(|state| state.regions());
        keys.retain(|key| !regions.iter().any(|region| region.start == key.bytes()));
    }
    settle(cluster, deadline_ns).await.map_err(|missing| unbooted(&missing))
}

fn unbooted(missing: &[String]) -> Failure {
    Failure::harness("boot", format!("the cluster did not boot: {}", missing.join("; ")))
}

/// The number of voters that each region can have.
fn voters(cluster: &Cluster) -> u64 {
    cluster.plan().knobs.get(knobs::PD_REPLICAS).min(cluster.remaining_stores())
}

/// Waits until the cluster has converged. The error lists what is missing at the deadline.
async fn settle(cluster: &Cluster, deadline_ns: u64) -> Result<(), Vec<String>> {
    loop {
        let missing = cluster.recorder().with_state(|state| state.missing(Some(voters(cluster))));
        if missing.is_empty() {
            return Ok(());
        }
        if cluster.sim().true_ns() >= deadline_ns {
            return Err(missing);
        }
        cluster.sim().sleep(POLL).await;
    }
}

/// Waits until the cluster has converged, then reads every key and hashes every replica.
pub(crate) async fn converge(cluster: &Arc<Cluster>, admin: &AdminClient) {
    cluster.clients_stop.store(true, Ordering::Relaxed);
    let sim = cluster.sim();
    let operator = cluster.id(OPERATOR);
    cluster.record(operator, SimulatorEvent::ConvergeStarted {});
    let healed_ns = cluster.recorder().with_context(|context| context.health().healed_ns());
    let deadline_ns = sim.true_ns().max(healed_ns.unwrap_or(0)) + cluster.plan().setup.converge_within.0;
    let mut reasons = Vec::new();
    if let Err(missing) = settle(cluster, deadline_ns).await {
        reasons = missing;
    } else {
        let limit = Duration::from_nanos(deadline_ns.saturating_sub(sim.true_ns()));
        let (unanswered, value_bytes) = (Unanswered::default(), ValueBytes::default());
        let command = AdminCommand::ReadAll { unanswered: unanswered.clone(), value_bytes: value_bytes.clone() };
        let (timer, reads) = (std::pin::pin!(sim.sleep(limit)), std::pin::pin!(admin.carry_out(command)));
        match select(reads, timer).await {
            Either::Left((Ok(()), _)) => {}
            Either::Left((Err(cause), _)) => reasons.push(format!("no progress: {cause}")),
            Either::Right(_) => reasons.push(no_answer(&unanswered)),
        }
        let value_bytes = std::mem::take(&mut *value_bytes.lock());
        if reasons.is_empty()
            && let Err(missing) = keep_house(cluster, admin, value_bytes, deadline_ns).await
        {
            reasons = missing;
        }
    }
    let has_converged = reasons.is_empty();
    let reasons = reasons.into_iter().map(Into::into).collect();
    cluster.record(operator, SimulatorEvent::ConvergeEnded { reasons });
    if has_converged {
        // Checkers judge the answers. The operations have deadlines of their own.
        let (took, began_ns, knobs) = (Latencies::default(), sim.true_ns(), &cluster.plan().knobs);
        let _ = admin.carry_out(AdminCommand::Work { lasting: WORK, took: took.clone() }).await;
        let timeout_ns = knobs::election_timeout(knobs).0;
        let transfer_ns = cluster.recorder().with_state(|state| state.longest_transfer_ns(began_ns, timeout_ns));
        if let Some(reason) = slow_answers(&mut took.lock(), knobs, Duration::from_nanos(transfer_ns)) {
            cluster.record(operator, SimulatorEvent::ConvergeEnded { reasons: vec![reason.into()] });
        }
        rest(cluster, deadline_ns).await;
        nemesis::settle::all_work(cluster).await;
    }
}

/// Says so if clients of a healthy cluster wait for more than the network and the disks.
///
/// An operation needs up to ten messages, one after the other: for a timestamp, for the route to the leader,
/// and for a quorum. Most operations of the sound store need a quarter of the limit. `transfer` is the longest time
/// for which a leader transfer was in progress while the clients worked.
fn slow_answers(took: &mut [Duration], knobs: &Knobs, transfer: Duration) -> Option<String> {
    took.sort_unstable();
    let slow = *took.get(took.len() * 3 / 4)?;
    let [message, sync, write, read] = [knobs::NET_DELAY, knobs::DISK_SYNC, knobs::DISK_WRITE, knobs::DISK_READ]
        .map(|knob| knobs.get(knob).most.duration());
    let mut limit = 10 * message + 3 * sync + 5 * (write + read) + SERVED_WITHIN;
    // If the one message of a transfer is lost, the leader takes no writes until it gives up, and the clients back off
    // for up to as long.
    if knobs.get(knobs::NET_LOSS) > Ratio::ZERO {
        limit += 2 * transfer;
    }
    // On slower links, frames wait for each other. Lost messages wait for the next heartbeat.
    let is_clear = knobs.get(knobs::NET_CAPACITY) >= Size::mib(1) && knobs.get(knobs::NET_LOSS) <= Ratio::percent(3);
    (is_clear && slow > limit)
        .then(|| format!("clients wait: a quarter of the operations takes {slow:?} or more, not {limit:?}"))
}

/// Waits until the cluster has converged, no housekeeping is left, and the commands of the plan have
/// ended. Stores may refuse such a command until then.
async fn keep_house(
    cluster: &Cluster,
    admin: &AdminClient,
    value_bytes: BTreeMap<Bytes, u64>,
    deadline_ns: u64,
) -> Result<(), Vec<String>> {
    let knobs = &cluster.plan().knobs;
    let stays = |step: &Step| {
        matches!(&step.action, Action::General(General::Failpoint { site, action, .. })
            if site.as_str() == node::engine::site::BEFORE_REMOVE.name() && action.as_str().contains("return"))
    };
    let deadline_ns = deadline_ns.max(cluster.sim().true_ns() + housekeeping_time(knobs).0);
    let mut goals = Goals {
        safe_point_above: 0,
        collectable_above: safe_point_goal(cluster),
        split_bytes: knobs.get(knobs::REGION_SPLIT_SIZE).0,
        value_bytes,
        balances_regions: knobs.get(knobs::PD_BALANCE_REGIONS),
        balances_leaders: knobs.get(knobs::PD_BALANCE_LEADERS),
        deletes_files: !cluster.plan().steps.iter().any(stays),
        log_entries_max: log_cut_threshold(knobs) + LOG_ENTRIES_LEFT,
        hibernates: knobs.get(knobs::RAFT_HIBERNATE),
        collects_within_ns: 3 * knobs.get(knobs::SNAPSHOT_GC_TICK).0 + Nanos::secs(2).0,
    };
    loop {
        goals.safe_point_above = safe_point_goal(cluster);
        let left = cluster.recorder().with_state(|state| {
            let mut left = state.missing(Some(voters(cluster)));
            left.extend(state.housekeeping_left(&goals));
            left
        });
        let is_late = cluster.sim().true_ns() >= deadline_ns;
        if left.is_empty() && (is_late || !admin.is_busy()) {
            return Ok(());
        }
        if is_late {
            return Err(left);
        }
        cluster.sim().sleep(POLL).await;
    }
}

/// The time that housekeeping gets even after the plan's deadline. A leader cuts its log at one timer, and stores then
/// purge the segments and let the region hibernate at others. The factor leaves room for a missed round.
pub(super) fn housekeeping_time(knobs: &Knobs) -> Nanos {
    let idle_ns = knobs.get(knobs::RAFT_TICK).0 * (HIBERNATE_TICKS + knobs.get(knobs::RAFT_HEARTBEAT_TICKS));
    Nanos(2 * (knobs.get(knobs::RAFT_LOG_GC_TICK).0 + knobs.get(knobs::RAFT_LOG_PURGE_TICK).0 + idle_ns))
}

/// The safe point follows the newest timestamp and the clock of the placement driver, whichever is
/// lower, at the distance that the plan sets. It rises in steps.
fn safe_point_goal(cluster: &Cluster) -> u64 {
    let clock = cluster.member(crate::plan::Cluster::PD).process.clock().map();
    let wall_ns = u64::try_from(clock.wall_ns_at(cluster.sim().true_ns())).unwrap_or(0);
    let newest = cluster.recorder().with_state(|state| state.newest_timestamp());
    let (retention, step) = safe_point_distance(&cluster.plan().knobs);
    timestamp_at(wall_ns).min(newest).saturating_sub(span(retention)).saturating_sub(span(step))
}

/// Names the first keys and regions that do not answer.
fn no_answer(unanswered: &Unanswered) -> String {
    let unanswered = unanswered.lock();
    let named: Vec<&str> = unanswered.iter().take(NAMED_MAX).map(String::as_str).collect();
    let more = if unanswered.len() > NAMED_MAX {
        format!(" and {} more", unanswered.len() - NAMED_MAX)
    } else {
        String::new()
    };
    format!("no progress: the cluster does not answer for {}{more}", named.join(", "))
}

/// Waits until the cluster stays converged for a while, and records that it is at rest.
///
/// The placement driver may still balance the load, and snapshots may still be in progress. At the
/// deadline, the run stops waiting for them.
async fn rest(cluster: &Cluster, deadline_ns: u64) {
    let (sim, recorder) = (cluster.sim(), cluster.recorder());
    loop {
        sim.sleep(QUIET).await;
        if recorder.with_state(|state| state.has_snapshots_under_way()) && sim.true_ns() < deadline_ns {
            continue;
        }
        if recorder.with_state(|state| state.missing(Some(voters(cluster)))).is_empty() {
            cluster.record(cluster.id(OPERATOR), SimulatorEvent::AtRest {});
            return;
        }
        if settle(cluster, deadline_ns).await.is_err() {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clients_may_wait_only_for_a_transfer_that_may_be_lost() {
        let (clear, mut lossy) = (Knobs::default(), Knobs::default());
        lossy.set(knobs::NET_LOSS, Ratio::percent(2));
        let (lost, quick) = (Duration::from_millis(500), Duration::from_millis(5));
        let is_slow = |took, knobs, transfer| slow_answers(&mut [took], knobs, transfer).is_some();
        assert!(!is_slow(lost, &lossy, lost));
        assert!(is_slow(3 * lost, &lossy, lost) && is_slow(lost, &lossy, quick) && is_slow(lost, &clear, lost));
    }
}
