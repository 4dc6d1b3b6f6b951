//! Completes the history of a `[workload.KIND]` table after the faults, and has it checked.
//!
//! First, a write must succeed. Then a worker reads all data from each machine that stores any, until no replica lags
//! or the recovery time is over. Some kinds of workload need a few more calls to reveal their typical failures.

use harness::{evidence::Term, plan::Nanos, run::Failure, verdict::Class};
use histories::workload::{Kind, Report};

use super::{
    pool,
    requests::{
        CallError, call_on_any_node, kill_all_workers, read_all_data, start_worker, update_accounts, wait_for_worker,
    },
    rounds::write_function,
    state::{WorkerPool, WorkerRole},
    worker_id,
};
use crate::{
    facts::frozen::{self, FrozenText, NoRecovery},
    run::{
        components::clients::{ClientDown, any_client_contacted},
        phases::{
            open_calls,
            recovery::{remove_if_damaged, report_no_recovery},
            requests::{QueryError, kill_client, request_one},
        },
        state::{Stop, fail},
        world::World,
    },
    spec::{terms::CoverageGap, workloads::Function},
};

/// The reason why the write or the reads after the last fault did not work.
#[derive(Debug, thiserror::Error)]
enum FinalCallError {
    #[error("the workload does not begin: {0}")]
    WorkerDown(#[source] ClientDown),
    /// No transfer is possible in the `bank` workload.
    #[error("the accounts have no money")]
    NoMoney,
    #[error("no `{}` works: {source}", .function.as_str())]
    Write { function: Function, source: CallError },
    #[error("`{machine}` gives no data: {source}")]
    Read { machine: String, source: CallError },
    /// The queue could not be emptied.
    #[error("`{machine}` gives no data (for an empty queue, `take` must return nothing): {source}")]
    Drain { machine: String, source: CallError },
}

impl FrozenText for FinalCallError {
    fn frozen_text(&self) -> String {
        match self {
            Self::WorkerDown(source) => frozen::worker_down(&source.frozen_text()),
            Self::NoMoney => frozen::NO_MONEY.to_owned(),
            Self::Write { function, source } => frozen::final_write_fails(function.as_str(), &source.frozen_text()),
            Self::Read { machine, source } => frozen::final_read_fails(machine, &source.frozen_text()),
            Self::Drain { machine, source } => frozen::drain_fails(machine, &source.frozen_text()),
        }
    }
}

/// The reason why an attempt at the final write and the final reads has to be repeated.
enum RetryReason {
    /// The worker did not start, or a call failed. If it was a read, `unreadable_node` is the node that it went to.
    CallFailed { error: FinalCallError, unreadable_node: Option<usize> },
    /// All calls worked, but the reads lack an acknowledged write. If that does not change, the checker reports it.
    WritesMissing,
}

/// The lowest and the highest total that the nodes returned for the `counter` workload.
struct CounterRange {
    lowest: i64,
    highest: i64,
}

/// Waits, at most for the client timeout, for the calls that are in flight when the faults end. Then kills the workers,
/// which frees their leases and their unacknowledged messages. A worker is a client process that calls the user's
/// functions.
pub fn finish_random_operations(world: &mut World<'_>) -> Result<(), Stop> {
    let until_ns = world.deadline_after(world.system().client.timeout);
    world.run_until(until_ns, &|world| world.state::<WorkerPool>().pending_function().is_none())?;
    open_calls::await_answers(world)?;
    if let Some(function) = pool(world).pending_function() {
        world.record_gap(CoverageGap::OpenCall.with(&[function.as_str()]));
    }
    kill_all_workers(world);
    Ok(())
}

/// Makes the final write and the final reads with a new worker process, and then has the whole history checked. Stops
/// the run on a violation. If the history is valid but too weak for a pass, returns the reason.
pub fn complete_and_check_history(world: &mut World<'_>) -> Result<Option<Failure>, Stop> {
    let table = pool(world).table();
    if table.kind == Kind::Counter && pool(world).may_have_lost_writes() {
        check_counter_increases(world)?;
    }
    make_final_write_and_reads(world)?;

    // If an acknowledgement had no effect, its message may be delivered again long after the queue was empty. Likewise,
    // a job that was done just before a fault may be done again. So wait, and look once more.
    let must_watch_for_redelivery = table.kind == Kind::Queue && table.guarantees.is_once;
    let must_watch_for_repeated_jobs = table.kind == Kind::Jobs && !pool(world).are_final_reads_incomplete();
    if must_watch_for_redelivery || must_watch_for_repeated_jobs {
        kill_all_workers(world);
        world.run_for(world.system().limits.recovery)?;
        make_final_write_and_reads(world)?;
    }
    let may_forbid_duplicates = table.kind == Kind::Jobs
        || table.kind == Kind::Queue && (table.guarantees.is_once || table.unstated_key.is_some());
    if may_forbid_duplicates && !pool(world).are_final_reads_incomplete() {
        super::late_duplicates::look_again(world)?;
    }
    if table.kind == Kind::Lease {
        contend_for_lease(world)?;
    }
    kill_all_workers(world);

    let (pool, context) = world.state_with_context::<WorkerPool>();
    let report = pool.end_history(context.run)?;
    for gap in &report.gaps {
        world.record_gap(Term::of_words(gap));
    }
    if world.recorder().has_violation() {
        return Err(Stop::Violated);
    }
    Ok(inconclusive_reason(table.kind, &report))
}

/// Returns why a history without anomalies still does not count as a pass, or `None` if it does count. Either none of
/// its results could be checked, or a queue lacks messages that a `take` without a response may have removed.
fn inconclusive_reason(kind: Kind, report: &Report) -> Option<Failure> {
    if report.judged == 0 {
        let detail = format!("the workload `{}` has no result to judge", kind.as_str());
        return Some(Failure::harness("data-judged", detail));
    }
    if report.excused_messages > 0 {
        let gap = histories::workload::EXCUSED;
        let count = report.excused_messages;
        let detail = format!("there are {gap} ({count}); add `acknowledge`, or refuse a `take` that has sent nothing");
        return Some(Failure { class: Class::Unarmed, check: "data-judged", detail });
    }
    None
}

/// After an admin procedure that may lose writes, reports a violation if an acknowledged `add` does not raise the
/// counter.
///
/// The history's checker would miss that. Additions that were allowed to be lost may have survived, and can make up for
/// later ones that really are lost. If the system does not respond, the final reads report that instead.
fn check_counter_increases(world: &mut World<'_>) -> Result<(), Stop> {
    let Ok((worker, mut before)) = world.retry(|world, _| read_counter_and_add(world))? else {
        world.record_gap(CoverageGap::CounterAfterLoss);
        return Ok(());
    };

    let mut did_last_read_succeed = false;
    let increase = world.retry(|world, _| {
        let current = read_counter(world, worker)?;
        did_last_read_succeed = current.is_some();
        let Some(current) = current else { return Ok(Err(())) };
        if current.highest > before.highest {
            return Ok(Ok(()));
        }
        // If the highest total fell, the earlier one came from a lagging replica that had not seen the loss yet. Add
        // again, and expect the new total to rise.
        let has_caught_up = (before.lowest..before.highest).contains(&current.highest);
        if has_caught_up && call_on_any_node(world, worker, Function::Add)?.is_ok() {
            before = current;
        }
        Ok(Err(()))
    })?;

    if !did_last_read_succeed {
        world.record_gap(CoverageGap::CounterAfterLoss);
    } else if increase.is_err() {
        let first_node = world.machines().data_nodes()[0];
        let problem = "an `add` was confirmed, but the sum does not rise";
        let frozen = NoRecovery::workload_fails(frozen::COUNTER_STUCK.to_owned());
        return report_no_recovery(world, first_node, format!("although all faults have ended, {problem}"), &frozen);
    }
    Ok(())
}

/// Starts a worker that reads the counter on every node, and then adds to it. Returns the worker's index and the totals
/// from before the addition. If any of that fails, kills the worker and returns the inner error.
fn read_counter_and_add(world: &mut World<'_>) -> Result<Result<(usize, CounterRange), ()>, Stop> {
    let worker = start_worker(world, WorkerRole::Client(0))?;
    if wait_for_worker(world, worker)?.is_ok()
        && let Some(before) = read_counter(world, worker)?
        && call_on_any_node(world, worker, Function::Add)?.is_ok()
    {
        return Ok(Ok((worker, before)));
    }
    kill_client(world, worker_id(worker));
    Ok(Err(()))
}

/// Has a worker read the counter on each node that stores data. Returns the lowest and the highest total, or `None` if
/// any of those reads fails.
fn read_counter(world: &mut World<'_>, worker: usize) -> Result<Option<CounterRange>, Stop> {
    let mut totals = Vec::new();
    for node in world.machines().data_nodes() {
        let read = pool(world).generator().read_operation();
        let Ok(total) = request_one(world, worker_id(worker), read, node)? else { return Ok(None) };
        totals.push(total.as_i64().unwrap_or(0));
    }
    let (Some(&lowest), Some(&highest)) = (totals.iter().min(), totals.iter().max()) else { return Ok(None) };
    Ok(Some(CounterRange { lowest, highest }))
}

/// Tests whether a node whose files were damaged can return all entries of the `log` workload. Returns false only if
/// such a read fails, and true for other workloads.
///
/// These reads are left out of the history, because final reads that break off would look as if entries were lost.
pub fn can_read_whole_log(world: &mut World<'_>, node: usize) -> Result<bool, Stop> {
    if pool(world).table().kind != Kind::Log || !world.machines().data_nodes().contains(&node) {
        return Ok(true);
    }
    let probe = start_worker(world, WorkerRole::Probe)?;
    let has_read_failed = wait_for_worker(world, probe)?.is_ok() && read_all_data(world, probe, node)?.is_err();
    kill_client(world, worker_id(probe));
    Ok(!has_read_failed)
}

/// Has a second worker process try to acquire the lease that the final write obtained, right after its holder renewed
/// it. The random operations may never have tested that a held lease is refused.
fn contend_for_lease(world: &mut World<'_>) -> Result<(), Stop> {
    let holder = pool(world).newest_worker();
    let rival = start_worker(world, WorkerRole::Client(0))?;
    if wait_for_worker(world, rival)?.is_ok() && call_on_any_node(world, holder, Function::Renew)?.is_ok() {
        // The response is added to the history, where the checker sees it.
        let _ = call_on_any_node(world, rival, Function::Acquire)?;
    }
    Ok(())
}

/// Makes one write after the faults, and then reads all nodes until they return every acknowledged write. Reports a
/// violation if the calls still fail after the recovery time. Writes that stay missing are left to the checker.
fn make_final_write_and_reads(world: &mut World<'_>) -> Result<(), Stop> {
    let table = pool(world).table();
    // The run killed the holder of a lease, so the lease has to expire first.
    let time_limit = Nanos(world.system().limits.recovery.0.saturating_add(table.guarantees.ttl_ns));
    let mut has_written = false;
    let result = world.retry_for(time_limit, |world, is_late| {
        let mut worker = pool(world).newest_worker();
        if world.clients().get(worker_id(worker)).is_gone() {
            worker = start_worker(world, WorkerRole::Client(0))?;
        }
        let result = attempt_final_calls(world, worker, &mut has_written)?;
        // Replace a failing worker once half the time is gone, because its connections may be dead. For a lease, do so
        // at once, because an `acquire` without a response may have left it holding the lease.
        let has_call_failed = matches!(result, Err(RetryReason::CallFailed { .. }));
        if has_call_failed && (is_late || table.kind == Kind::Lease) {
            kill_client(world, worker_id(worker));
        }
        Ok(result)
    })?;

    let Err(RetryReason::CallFailed { error, unreadable_node }) = result else { return Ok(()) };
    if let Some(node) = unreadable_node
        && remove_if_damaged(world, node)?
    {
        // The damaged node has left the system, so start over with the others.
        return make_final_write_and_reads(world);
    }
    let frozen = NoRecovery::workload_fails(error.frozen_text());
    report_no_recovery(
        world,
        world.machines().data_nodes()[0],
        format!("although all faults have ended, {error}"),
        &frozen,
    )
}

/// Makes one attempt at the final write and the final reads with `worker`. `has_written` carries over between attempts,
/// so that the write is skipped once it has succeeded.
fn attempt_final_calls(
    world: &mut World<'_>,
    worker: usize,
    has_written: &mut bool,
) -> Result<Result<(), RetryReason>, Stop> {
    let call_failed = |error, unreadable_node| Ok(Err(RetryReason::CallFailed { error, unreadable_node }));
    if let Err(error) = wait_for_worker(world, worker)? {
        return call_failed(FinalCallError::WorkerDown(error), None);
    }
    if !*has_written {
        if let Err(error) = attempt_final_write(world, worker)? {
            return call_failed(error, None);
        }
        *has_written = true;
    }
    if let Err(QueryError { node, error }) = attempt_final_reads(world, worker)? {
        return call_failed(error, Some(node));
    }
    Ok(if pool(world).are_final_reads_incomplete() { Err(RetryReason::WritesMissing) } else { Ok(()) })
}

/// Has `worker` try the workload's write function on each node that stores data, until it succeeds. If it succeeds
/// without contacting any server, the user's function is wrong, and the run stops without a verdict.
fn attempt_final_write(world: &mut World<'_>, worker: usize) -> Result<Result<(), FinalCallError>, Stop> {
    let kind = pool(world).table().kind;
    // The transfer must come from an account that still has money.
    if kind == Kind::Bank
        && let Ok(balances) = call_on_any_node(world, worker, Function::Read)?
        && !update_accounts(world, &balances)
    {
        return Ok(Err(FinalCallError::NoMoney));
    }

    let function = write_function(kind);
    world.cluster().wire.forget_contacts();
    if let Err(source) = call_on_any_node(world, worker, function)? {
        return Ok(Err(FinalCallError::Write { function, source }));
    }
    if !world.machines().nodes().any(|node| any_client_contacted(world.run(), node)) {
        return fail("client-works", format!("`{}` succeeds, although it talks to no machine", function.as_str()));
    }
    Ok(Ok(()))
}

/// Has `worker` read all of the workload's data from each node that stores it, and marks those calls as final reads in
/// the history. Fails at the first node that cannot be read. For a queue, it only fails if no node can be read.
fn attempt_final_reads(world: &mut World<'_>, worker: usize) -> Result<Result<(), QueryError<FinalCallError>>, Stop> {
    let kind = pool(world).table().kind;
    let mut has_read_any_node = false;
    let mut first_drain_error = None;
    for node in world.machines().data_nodes() {
        let machine = world.machine_name(node);
        // A client cannot read the replicas of a queue separately, so it is enough if one machine empties it.
        let replica_name = if kind == Kind::Queue { String::new() } else { machine.clone() };
        pool(world).set_final_read_target(worker, replica_name);
        world.cluster().wire.forget_contacts();

        match read_all_data(world, worker, node)? {
            Ok(_) => {
                has_read_any_node = true;
                let was_contacted = match kind {
                    Kind::Lease => true,
                    Kind::Queue => any_client_contacted(world.run(), node),
                    _ => world.note_replica_read(node),
                };
                if !was_contacted {
                    world.record_gap(CoverageGap::CopyWithoutWorkload.with(&[&machine, kind.as_str()]));
                }
            }
            Err(source) if kind == Kind::Queue => {
                world.record_gap(CoverageGap::CopyWithoutTake.with(&[&machine]));
                first_drain_error.get_or_insert(QueryError { node, error: FinalCallError::Drain { machine, source } });
            }
            Err(source) => return Ok(Err(QueryError { node, error: FinalCallError::Read { machine, source } })),
        }
    }
    match first_drain_error {
        Some(error) if !has_read_any_node => Ok(Err(error)),
        _ => Ok(Ok(())),
    }
}
