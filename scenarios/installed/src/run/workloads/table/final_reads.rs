//! The end of the workload. A write must succeed after the last fault. Then each machine with data returns all that it
//! has, until no copy lags or the time of recovery is over.

use harness::{plan::Nanos, run::Failure, verdict::Class};
use histories::workload::Kind;

use super::{
    requests::{CallError, note_accounts, read_copy, start_worker, stop, use_function, wait_for_worker},
    state::{Seat, Workers},
    worker_id, workers,
};
use crate::{
    check::judge::Judge,
    facts::frozen::{self, FrozenText, NoRecovery},
    run::{
        core::{Stop, fail},
        parts::clients::{ClientDown, has_asked},
        script::{
            recovery::{lose_if_damaged, silent},
            requests::{QueryError, dismiss, request_one},
        },
        world::World,
    },
    spec::{terms::Gap, workloads::Function},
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

/// Waits for the last operations of the workers, and ends them. That frees their leases and their messages.
pub fn end_rounds(world: &mut World<'_>) -> Result<(), Stop> {
    let until_ns = world.after(world.system().client.timeout);
    world.go_on(until_ns, &|world| world.state::<Workers>().open_function().is_none())?;
    if let Some(function) = workers(world).open_function() {
        world.gap(Gap::OpenCall.with(&[function.as_str()]));
    }
    stop(world);
    Ok(())
}

/// Makes a write and the final reads with a new worker, and gives the whole history to the checker. Returns the failure
/// of a run whose history proves too little.
pub fn judge_workload(world: &mut World<'_>) -> Result<Option<Failure>, Stop> {
    let table = workers(world).table();
    if table.kind == Kind::Counter && workers(world).has_lost() {
        demand_rise(world)?;
    }
    write_and_read_at_last(world)?;
    // A message whose acknowledgement had no effect may come again long after the queue was empty.
    // So may a job that a worker has done just before a fault.
    let may_repeat_jobs = table.kind == Kind::Jobs
        && world.faults().has_faulted()
        && !workers(world).judge().is_some_and(Judge::lacks_something);
    if table.kind == Kind::Queue && table.promise.is_once || may_repeat_jobs {
        stop(world);
        world.pause(world.system().limits.recovery)?;
        write_and_read_at_last(world)?;
    }
    if table.kind == Kind::Lease {
        contend(world)?;
    }
    stop(world);
    let (workers, around) = world.lend::<Workers>();
    let report = workers.conclude(around.core)?;
    report.gaps.iter().for_each(|gap| world.gap(harness::evidence::Term::of_words(gap)));
    if world.recorder().has_violation() {
        return Err(Stop::Violated);
    }
    if report.judged == 0 {
        return Ok(Some(Failure::harness(
            "data-judged",
            format!("the workload `{}` has no result to judge", table.kind.as_str()),
        )));
    }
    let gap = histories::workload::EXCUSED;
    let count = report.excused_messages;
    let detail = format!("there are {gap} ({count}); add `acknowledge`, or refuse a `take` that has sent nothing");
    Ok((count > 0).then_some(Failure { class: Class::Unarmed, check: "data-judged", detail }))
}

/// Demands that an `add` raises the sum of the counter. After a loss, excused additions that have survived can stand in
/// for later ones that are lost, so the checker would miss those. The final reads report a system that does not answer.
fn demand_rise(world: &mut World<'_>) -> Result<(), Stop> {
    let added = world.persist(|world, _| {
        let worker = start_worker(world, Seat::Client(0))?;
        if wait_for_worker(world, worker)?.is_ok()
            && let Some(before) = sums(world, worker)?
            && use_function(world, worker, Function::Add)?.is_ok()
        {
            return Ok(Ok((worker, before)));
        }
        dismiss(world, worker_id(worker));
        Ok(Err(()))
    })?;
    let mut has_risen = false;
    let mut was_read = false;
    if let Ok((worker, mut before)) = added {
        let rise = world.persist(|world, _| {
            let now = sums(world, worker)?;
            was_read = now.is_some();
            let Some(now) = now else { return Ok(Err(())) };
            if now.highest > before.highest {
                return Ok(Ok(()));
            }
            // A copy that lagged still had the sum from before the loss, so another `add` must raise the new one.
            let has_caught_up = (before.lowest..before.highest).contains(&now.highest);
            if has_caught_up && use_function(world, worker, Function::Add)?.is_ok() {
                before = now;
            }
            Ok(Err(()))
        })?;
        has_risen = rise.is_ok();
    }
    if !was_read {
        world.gap(Gap::CounterAfterLoss);
    } else if !has_risen {
        let first = world.machines().holders()[0];
        let why = "an `add` was confirmed, but the sum does not rise";
        let frozen = NoRecovery::workload_fails(frozen::COUNTER_STUCK.to_owned());
        return silent(world, first, format!("although all faults have ended, {why}"), &frozen);
    }
    Ok(())
}

/// The sums of the counter on the machines with data.
struct Sums {
    lowest: i64,
    highest: i64,
}

/// Reads the counter on each machine with data. Returns `None` if one of them does not answer.
fn sums(world: &mut World<'_>, worker: usize) -> Result<Option<Sums>, Stop> {
    let mut all = Vec::new();
    for node in world.machines().holders() {
        let read = workers(world).rounds().read();
        let Ok(sum) = request_one(world, worker_id(worker), read, node)? else { return Ok(None) };
        all.push(sum.as_i64().unwrap_or(0));
    }
    Ok(all.iter().min().zip(all.iter().max()).map(|(&lowest, &highest)| Sums { lowest, highest }))
}

/// Reads the whole log of a damaged node, outside of the history. Final reads that break off would lack entries.
/// Returns false if the node fails to return its log.
pub fn probe_log(world: &mut World<'_>, node: usize) -> Result<bool, Stop> {
    if workers(world).table().kind != Kind::Log || !world.machines().holders().contains(&node) {
        return Ok(true);
    }
    let probe = start_worker(world, Seat::Probe)?;
    let has_failed = wait_for_worker(world, probe)?.is_ok() && read_copy(world, probe, node)?.is_err();
    dismiss(world, worker_id(probe));
    Ok(!has_failed)
}

/// Lets a second worker ask for the lease that the last worker holds. That may never have happened in the rounds.
fn contend(world: &mut World<'_>) -> Result<(), Stop> {
    let holder = workers(world).all().end - 1;
    let rival = start_worker(world, Seat::Client(0))?;
    if wait_for_worker(world, rival)?.is_ok() && use_function(world, holder, Function::Renew)?.is_ok() {
        // The answer goes into the history, where the checker sees it.
        drop(use_function(world, rival, Function::Acquire)?);
    }
    Ok(())
}

fn write_and_read_at_last(world: &mut World<'_>) -> Result<(), Stop> {
    let table = workers(world).table();
    let mut has_written = false;
    let mut unread = None;
    // The run has killed the holder of the lease.
    let time = Nanos(world.system().limits.recovery.0.saturating_add(table.promise.ttl_ns));
    // The inner error says that the reads work, but lack something.
    let last = world.persist_for(time, |world, is_late| {
        let worker = workers(world).all().end - 1;
        let worker = if world.clients().get(worker_id(worker)).is_gone() {
            start_worker(world, Seat::Client(0))?
        } else {
            worker
        };
        let mut reply = wait_for_worker(world, worker)?.map_err(FinalCallError::WorkerDown);
        unread = None;
        if reply.is_ok() && !has_written {
            reply = write_at_last(world, worker)?;
            has_written = reply.is_ok();
        }
        if reply.is_ok() {
            reply = read_at_last(world, worker)?.map_err(|QueryError { node, error }| {
                unread = Some(node);
                error
            });
        }
        // The worker's connections may be dead. An attempt without an answer may also have left it the lease.
        if reply.is_err() && (is_late || table.kind == Kind::Lease) {
            dismiss(world, worker_id(worker));
        }
        let lacks_something = workers(world).judge().is_some_and(Judge::lacks_something);
        Ok(reply.map_err(Some).and(if lacks_something { Err(None) } else { Ok(()) }))
    })?;
    match (last, unread) {
        (Err(Some(_)), Some(node)) if lose_if_damaged(world, node)? => write_and_read_at_last(world),
        (Err(Some(why)), _) => {
            let frozen = NoRecovery::workload_fails(why.frozen_text());
            silent(world, world.machines().holders()[0], format!("although all faults have ended, {why}"), &frozen)
        }
        _ => Ok(()),
    }
}

fn write_at_last(world: &mut World<'_>, worker: usize) -> Result<Result<(), FinalCallError>, Stop> {
    let kind = workers(world).table().kind;
    if kind == Kind::Bank
        && let Ok(balances) = use_function(world, worker, Function::Read)?
        && !note_accounts(world, &balances)
    {
        return Ok(Err(FinalCallError::NoMoney));
    }
    let function = Function::of(kind)[0];
    world.cluster().wire.forget_contacts();
    let reply = use_function(world, worker, function)?;
    let name = function.as_str();
    if reply.is_ok() && !world.machines().nodes().any(|node| has_asked(world.core(), node)) {
        return fail("client-works", format!("`{name}` succeeds, although it talks to no machine"));
    }
    Ok(reply.map(drop).map_err(|source| FinalCallError::Write { function, source }))
}

/// Makes the final reads on each machine with data. An error names the node that gives no data.
fn read_at_last(world: &mut World<'_>, worker: usize) -> Result<Result<(), QueryError<FinalCallError>>, Stop> {
    let kind = workers(world).table().kind;
    let mut replies = Vec::new();
    for node in world.machines().holders() {
        // A queue has no copies that a client could read: one machine that empties it is enough.
        let copy = if kind == Kind::Queue { String::new() } else { world.name(node) };
        workers(world).read_copy(worker, copy);
        world.cluster().wire.forget_contacts();
        let reply = read_copy(world, worker, node)?.map(drop).map_err(|source| {
            let machine = world.name(node);
            let error = match kind {
                Kind::Queue => FinalCallError::Drain { machine, source },
                _ => FinalCallError::Read { machine, source },
            };
            QueryError { node, error }
        });
        if reply.is_err() && kind != Kind::Queue {
            return Ok(reply);
        }
        if reply.is_err() {
            world.gap(Gap::CopyWithoutTake.with(&[&world.name(node)]));
        }
        if reply.is_ok() && kind != Kind::Lease && !has_asked(world.core(), node) {
            let name = kind.as_str();
            let machine = world.name(node);
            world.gap(Gap::CopyWithoutWorkload.with(&[&machine, name]));
        }
        replies.push(reply);
    }
    Ok(replies.into_iter().reduce(|first, next| next.or(first)).unwrap_or(Ok(())))
}
