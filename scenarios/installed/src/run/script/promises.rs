//! The beginning and the end of the run's workload other than keys: its trial, and its final reads.
//!
//! As for keys, each function must succeed before the first fault, and a write must succeed after the last one. Then
//! each machine with data returns all that it has, until no copy lags or the time of recovery is over.

use harness::{plan::Nanos, run::Failure, verdict::Class};
use histories::workload::Kind;
use serde_json::Value;

use super::{
    recovery::{lose_if_damaged, silent},
    requests::{dismiss, request_one},
};
use crate::spec::terms::Gap;
use crate::{
    check::judge::Judge,
    client::{
        orders::What,
        results::{has_content, position},
    },
    last_words::shown,
    run::{
        core::{Reply, Stop, fail},
        parts::{
            clients::{self, has_asked},
            programs::ClientId::Worker,
            workers::{Seat, Workers},
        },
        world::World,
    },
    spec::workloads::Function,
};

/// A log or a queue that gives this many more results than were written counts as endless.
const SURPLUS_MAX: u64 = 1000;

fn workers<'w, 'a>(world: &'w mut World<'a>) -> &'w mut Workers<'a> {
    world.for_workers().0
}

/// Starts the workers, and returns when each function has succeeded.
pub fn try_workload(world: &mut World<'_>) -> Result<(), Stop> {
    let Some(table) = world.workers.as_ref().map(Workers::table) else { return Ok(()) };
    let (kind, name) = (table.kind, table.kind.as_str());
    for seat in 0..table.clients as usize {
        start_worker(world, Seat::Client(seat))?;
    }
    for worker in workers(world).all() {
        if let Err(why) = wait_for_worker(world, worker)? {
            let remedy = format!("it must call `reenact.run_{name}`");
            return fail("client-works", format!("the workload `{name}` does not begin: {why}; {remedy}"));
        }
    }
    let (workers, around) = world.for_workers();
    workers.begin(around.core);
    if kind == Kind::Bank {
        let balances = try_function(world, Function::Read)?;
        if !note_accounts(world, &balances) {
            let remedy = "let `setup` of [client] open at least two accounts, with money in them";
            return fail("client-works", format!("`read` gives {}; {remedy}", shown(&balances.to_string())));
        }
    }
    for function in Function::of(kind).iter().filter(|function| **function != Function::Acknowledge) {
        let result = try_function(world, *function)?;
        if *function == Function::Acquire && table.promise.has_tokens && !result.is_i64() {
            return fail("client-works", "the file has `tokens = true`, but `acquire` gives no number");
        }
    }
    self::workers(world).note_tried();
    Ok(())
}

pub fn start_worker(world: &mut World<'_>, seat: Seat) -> Result<usize, Stop> {
    let (workers, mut around) = world.for_workers();
    workers.start(&mut around, seat)
}

pub fn wait_for_worker(world: &mut World<'_>, worker: usize) -> Result<Reply<()>, Stop> {
    let until_ns = world.core.after(world.core.system.limits.recovery);
    world.go_on(until_ns, &|world| world.clients.get(Worker(worker)).is_idle())?;
    let known = world.clients.get(Worker(worker));
    Ok(if known.is_idle() && !known.is_gone() { Ok(()) } else { Err(known.trouble()) })
}

/// Notes the accounts of a bank. Returns whether a transfer is possible.
fn note_accounts(world: &mut World<'_>, balances: &Value) -> bool {
    let mut all: Vec<_> = balances.as_object().into_iter().flatten().collect();
    all.sort_by_key(|(_, balance)| std::cmp::Reverse(balance.as_i64()));
    workers(world).rounds().accounts = all.iter().map(|(account, _)| position(&account.as_str().into())).collect();
    all.len() >= 2 && all[0].1.as_i64() > Some(0)
}

fn try_function(world: &mut World<'_>, function: Function) -> Result<Value, Stop> {
    world.persist(|world, _| use_function(world, 0, function))?.or_else(|why| {
        fail("client-works", format!("no `{}` succeeded, although no fault occurred: {why}", function.as_str()))
    })
}

/// Asks one machine with data after the other, until a function succeeds and shows what it should.
fn use_function(world: &mut World<'_>, worker: usize, function: Function) -> Result<Reply<Value>, Stop> {
    let mut first = None;
    for node in world.core.machines.holders() {
        let workers = workers(world);
        let what = match function {
            Function::Read | Function::Follow | Function::Take => workers.rounds().read(),
            Function::Release => What::Release { crashes: false },
            _ => workers.rounds().write(),
        };
        let is_set = workers.table().kind == Kind::Set;
        let shows_nothing = |result: &Value| match function {
            Function::Transact => result[1][2].as_array().is_none_or(|list| !list.contains(&result[0][2])),
            Function::Follow | Function::Take | Function::Acquire | Function::Renew => !has_content(result),
            Function::Read => {
                if is_set {
                    !has_content(result)
                } else {
                    result.is_null() || *result == 0
                }
            }
            _ => false,
        };
        match request_one(world, Worker(worker), what, node)? {
            Ok(result) if !shows_nothing(&result) => return Ok(Ok(result)),
            Ok(result) => first = first.or(Some(format!("it gives {}", shown(&result.to_string())))),
            Err(why) => first = first.or(Some(why)),
        }
    }
    Ok(Err(first.expect("a machine has data")))
}

/// Lets the workers take part in the rounds, if the run has a workload.
pub fn resume(world: &mut World<'_>) -> Result<(), Stop> {
    if world.workers.is_none() || world.survival.holds_clients() {
        return Ok(());
    }
    let (workers, mut around) = world.for_workers();
    workers.resume(&mut around)
}

/// Ends the workers.
pub fn stop(world: &mut World<'_>) {
    let (workers, mut around) = world.for_workers();
    workers.stop(&mut around);
}

/// Waits for the last operations of the workers, and ends them. That frees their leases and their messages.
pub fn end_rounds(world: &mut World<'_>) -> Result<(), Stop> {
    if world.workers.is_none() {
        return Ok(());
    }
    let until_ns = world.core.after(world.core.system.client.timeout);
    world.go_on(until_ns, &|world| world.workers.as_ref().and_then(Workers::open_function).is_none())?;
    if let Some(function) = workers(world).open_function() {
        world.core.gap(Gap::OpenCall.with(&[function.as_str()]));
    }
    stop(world);
    Ok(())
}

/// Makes a write and the final reads with a new worker, and gives the whole history to the checker. Returns the failure
/// of a run whose history proves too little.
pub fn judge_workload(world: &mut World<'_>) -> Result<Option<Failure>, Stop> {
    let Some(table) = world.workers.as_ref().map(Workers::table) else { return Ok(None) };
    if table.kind == Kind::Counter && workers(world).has_lost() {
        demand_rise(world)?;
    }
    write_and_read_at_last(world)?;
    // A message whose acknowledgement had no effect may come again long after the queue was empty.
    if table.kind == Kind::Queue && table.promise.is_once {
        stop(world);
        world.pause(world.core.system.limits.recovery)?;
        write_and_read_at_last(world)?;
    }
    if table.kind == Kind::Lease {
        contend(world)?;
    }
    stop(world);
    let (workers, around) = world.for_workers();
    let report = workers.conclude(around.core)?;
    report.gaps.iter().for_each(|gap| world.core.gap(harness::evidence::Term::of_words(gap)));
    if world.core.recorder.has_violation() {
        return Err(Stop::Violated);
    }
    if report.judged == 0 {
        return Ok(Some(Failure::harness(
            "data-judged",
            format!("the workload `{}` has no result to judge", table.kind.as_str()),
        )));
    }
    let (gap, count) = (histories::workload::EXCUSED, report.excused_messages);
    let detail = format!("there are {gap} ({count}); add `acknowledge`, or refuse a `take` that has sent nothing");
    Ok((count > 0).then_some(Failure { class: Class::Unarmed, check: "data-judged", detail }))
}

/// Demands that an `add` raises the sum of the counter. After a loss, excused additions that have survived can stand in
/// for later ones that are lost, so the checker would miss those. The final reads report a system that does not answer.
fn demand_rise(world: &mut World<'_>) -> Result<(), Stop> {
    let added = world.persist(|world, _| {
        let worker = start_worker(world, Seat::Client(0))?;
        if wait_for_worker(world, worker)?.is_ok()
            && let Some(before) = highest_sum(world, worker)?
            && use_function(world, worker, Function::Add)?.is_ok()
        {
            return Ok(Ok((worker, before)));
        }
        dismiss(world, Worker(worker));
        Ok(Err(()))
    })?;
    let (mut has_risen, mut was_read) = (false, false);
    if let Ok((worker, before)) = added {
        let rise = world.persist(|world, _| {
            let sum = highest_sum(world, worker)?;
            was_read = sum.is_some();
            Ok(if sum > Some(before) { Ok(()) } else { Err(()) })
        })?;
        has_risen = rise.is_ok();
    }
    if !was_read {
        world.core.gap(Gap::CounterAfterLoss);
    } else if !has_risen {
        let (first, why) = (world.core.machines.holders()[0], "an `add` was confirmed, but the sum does not rise");
        return silent(world, first, format!("although all faults have ended, {why}"), why);
    }
    Ok(())
}

/// The highest sum of the counter on any machine with data, if all of them answer.
fn highest_sum(world: &mut World<'_>, worker: usize) -> Result<Option<i64>, Stop> {
    let mut highest = None;
    for node in world.core.machines.holders() {
        let read = workers(world).rounds().read();
        let Ok(sum) = request_one(world, Worker(worker), read, node)? else { return Ok(None) };
        highest = highest.max(Some(sum.as_i64().unwrap_or(0)));
    }
    Ok(highest)
}

/// Reads the whole log of a damaged node, outside of the history. Final reads that break off would lack entries.
pub fn probe_log(world: &mut World<'_>, node: usize) -> Result<Reply<()>, Stop> {
    if world.workers.as_ref().is_none_or(|workers| workers.table().kind != Kind::Log)
        || !world.core.machines.holders().contains(&node)
    {
        return Ok(Ok(()));
    }
    let probe = start_worker(world, Seat::Probe)?;
    let reply = if wait_for_worker(world, probe)?.is_ok() { read_copy(world, probe, node)?.map(drop) } else { Ok(()) };
    dismiss(world, Worker(probe));
    Ok(reply)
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
    let (table, mut has_written, mut unread) = (workers(world).table(), false, None);
    // The run has killed the holder of the lease.
    let time = Nanos(world.core.system.limits.recovery.0.saturating_add(table.promise.ttl_ns));
    // The inner error says that the reads work, but lack something.
    let last = world.persist_for(time, |world, is_late| {
        let worker = workers(world).all().end - 1;
        let worker =
            if world.clients.get(Worker(worker)).is_gone() { start_worker(world, Seat::Client(0))? } else { worker };
        let mut reply = wait_for_worker(world, worker)?.map_err(|why| format!("the workload does not begin: {why}"));
        unread = None;
        if reply.is_ok() && !has_written {
            reply = write_at_last(world, worker)?;
            has_written = reply.is_ok();
        }
        if reply.is_ok() {
            reply = read_at_last(world, worker)?.map_err(|(node, why)| {
                unread = Some(node);
                why
            });
        }
        // The worker's connections may be dead. An attempt without an answer may also have left it the lease.
        if reply.is_err() && (is_late || table.kind == Kind::Lease) {
            dismiss(world, Worker(worker));
        }
        let lacks_something = workers(world).judge().is_some_and(Judge::lacks_something);
        Ok(reply.map_err(Some).and(if lacks_something { Err(None) } else { Ok(()) }))
    })?;
    match (last, unread) {
        (Err(Some(_)), Some(node)) if lose_if_damaged(world, node)? => write_and_read_at_last(world),
        (Err(Some(why)), _) => {
            silent(world, world.core.machines.holders()[0], format!("although all faults have ended, {why}"), &why)
        }
        _ => Ok(()),
    }
}

fn write_at_last(world: &mut World<'_>, worker: usize) -> Result<Reply<()>, Stop> {
    let kind = workers(world).table().kind;
    if kind == Kind::Bank
        && let Ok(balances) = use_function(world, worker, Function::Read)?
        && !note_accounts(world, &balances)
    {
        return Ok(Err("the accounts have no money".to_owned()));
    }
    let function = Function::of(kind)[0];
    world.core.cluster.wire.forget_contacts();
    let (reply, name) = (use_function(world, worker, function)?, function.as_str());
    if reply.is_ok() && !world.core.machines.nodes().any(|node| has_asked(&world.core, node)) {
        return fail("client-works", format!("`{name}` succeeds, although it talks to no machine"));
    }
    Ok(reply.map(drop).map_err(|why| format!("no `{name}` works: {why}")))
}

/// Makes the final reads on each machine with data. An error names the node that gives no data.
fn read_at_last(world: &mut World<'_>, worker: usize) -> Result<Result<(), (usize, String)>, Stop> {
    let (kind, mut replies) = (workers(world).table().kind, Vec::new());
    for node in world.core.machines.holders() {
        // A queue has no copies that a client could read: one machine that empties it is enough.
        let copy = if kind == Kind::Queue { String::new() } else { world.core.name(node) };
        workers(world).read_copy(worker, copy);
        world.core.cluster.wire.forget_contacts();
        let hint = if kind == Kind::Queue { " (for an empty queue, `take` must return nothing)" } else { "" };
        let reply = read_copy(world, worker, node)?.map(drop);
        let reply = reply.map_err(|why| (node, format!("`{}` gives no data{hint}: {why}", world.core.name(node))));
        if reply.is_err() && kind != Kind::Queue {
            return Ok(reply);
        }
        if reply.is_err() {
            world.core.gap(Gap::CopyWithoutTake.with(&[&world.core.name(node)]));
        }
        if reply.is_ok() && kind != Kind::Lease && !has_asked(&world.core, node) {
            let (name, machine) = (kind.as_str(), world.core.name(node));
            world.core.gap(Gap::CopyWithoutWorkload.with(&[&machine, name]));
        }
        replies.push(reply);
    }
    Ok(replies.into_iter().reduce(|first, next| next.or(first)).unwrap_or(Ok(())))
}

/// Reads all that a node has. Returns the results, without the empty one at the end of a log or a queue.
pub fn read_copy(world: &mut World<'_>, worker: usize, node: usize) -> Result<Reply<Vec<Value>>, Stop> {
    let write = clients::Function::Other(Function::of(workers(world).table().kind)[0]);
    let (most, mut results) = (world.clients.counts()[&write].begun + SURPLUS_MAX, Vec::new());
    for what in workers(world).rounds().final_reads() {
        let is_repeated = !matches!(what, What::Call { .. });
        loop {
            match request_one(world, Worker(worker), what.clone(), node)? {
                Err(why) => return Ok(Err(why)),
                Ok(result) if is_repeated && !has_content(&result) => break,
                Ok(_) if is_repeated && results.len() as u64 == most => {
                    return Ok(Err("its results never end".to_owned()));
                }
                Ok(result) => results.push(result),
            }
            if !is_repeated {
                break;
            }
        }
    }
    Ok(Ok(results))
}
