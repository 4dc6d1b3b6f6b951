//! The beginning and the end of the run's [workload](crate::workloads): its trial, and its final reads.
//!
//! As for keys, each function must succeed before the first fault, and a write must succeed after the last one. Then
//! each machine with data returns all that it has, until no copy lags or the time of recovery is over.

use harness::{event::Text, run::Failure, verdict::Class};
use histories::workload::{EXCUSED, Kind};
use serde_json::Value;

use super::{Stop, World, programs::Reply, workers::Worker};
use crate::{
    facts::Fact,
    last_words::shown,
    workloads::{
        Function, What,
        judge::Judge,
        results::{has_content, position},
    },
};

/// A log or queue that gives so many results more than were written never gets to its end.
const SURPLUS_MAX: u64 = 1000;

impl World<'_> {
    /// Starts the workers, and returns when each function has succeeded.
    pub fn try_workload(&mut self) -> Result<(), Stop> {
        let Some(crew) = &self.crew else { return Ok(()) };
        let (kind, name) = (crew.table.kind, crew.name());
        for seat in 0..crew.table.clients as usize {
            self.start_worker(seat)?;
        }
        for worker in 0..self.crew().workers.len() {
            if let Err(why) = self.wait_for_worker(worker)? {
                let remedy = format!("it must call `reenact.run_{name}`");
                return Self::fail("client-works", format!("the workload `{name}` does not begin: {why}; {remedy}"));
            }
        }
        let allows_lag = kind == Kind::Bank && self.settings.holders().len() > 1;
        let crew = self.crew();
        let mut promise = crew.table.promise.clone();
        promise.allows_lag = allows_lag;
        promise.has_acknowledgements =
            crew.workers[0].functions.iter().flatten().any(|it| *it == Function::Acknowledge);
        crew.judge = Some(Judge::new(kind, &promise));
        self.fact(self.servers.len(), Fact::WorkloadBegan { name: Text::from(name), promise });
        if kind == Kind::Bank {
            let balances = self.try_function(Function::Read)?;
            if !self.note_accounts(&balances) {
                let remedy = "let `setup` of [client] open at least two accounts, with money in them";
                return Self::fail("client-works", format!("`read` gives {}; {remedy}", shown(&balances.to_string())));
            }
        }
        for function in Function::of(kind).iter().filter(|function| **function != Function::Acknowledge) {
            let result = self.try_function(*function)?;
            if *function == Function::Acquire && self.crew().table.promise.has_tokens && !result.is_i64() {
                return Self::fail("client-works", "the file has `tokens = true`, but `acquire` gives no number");
            }
        }
        Ok(())
    }

    fn wait_for_worker(&mut self, worker: usize) -> Result<Reply<()>, Stop> {
        let until_ns = self.after(self.system.limits.recovery);
        self.go_on(until_ns, &|world| world.worker_is(worker, Worker::is_idle))?;
        let known = &self.crew().workers[worker];
        Ok(if known.is_idle() && !known.is_gone() { Ok(()) } else { Err(known.trouble()) })
    }

    /// Notes the accounts of a bank. Returns whether a transfer is possible.
    fn note_accounts(&mut self, balances: &Value) -> bool {
        let mut all: Vec<_> = balances.as_object().into_iter().flatten().collect();
        all.sort_by_key(|(_, balance)| std::cmp::Reverse(balance.as_i64()));
        self.crew().draw.accounts = all.iter().map(|(account, _)| position(&account.as_str().into())).collect();
        all.len() >= 2 && all[0].1.as_i64() > Some(0)
    }

    fn try_function(&mut self, function: Function) -> Result<Value, Stop> {
        self.persist(|world, _| world.use_function(0, function))?.or_else(|why| {
            Self::fail(
                "client-works",
                format!("no `{}` succeeded, although no fault occurred: {why}", function.as_str()),
            )
        })
    }

    /// Asks one machine with data after the other, until a function succeeds and shows what it should.
    fn use_function(&mut self, worker: usize, function: Function) -> Result<Reply<Value>, Stop> {
        let mut first = None;
        for node in self.settings.holders() {
            let crew = self.crew();
            let what = match function {
                Function::Read | Function::Follow | Function::Take => crew.draw.read(),
                Function::Release => What::Release { crashes: false },
                _ => crew.draw.write(),
            };
            let is_set = crew.table.kind == Kind::Set;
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
            match self.ask_worker(worker, what, node)? {
                Ok(result) if !shows_nothing(&result) => return Ok(Ok(result)),
                Ok(result) => first = first.or(Some(format!("it gives {}", shown(&result.to_string())))),
                Err(why) => first = first.or(Some(why)),
            }
        }
        Ok(Err(first.expect("a machine has data")))
    }

    /// Ends the workers. If their next operations come after a loss, their connections would still have old data.
    pub fn stop_workload(&mut self) {
        let Some(crew) = &mut self.crew else { return };
        crew.is_working = false;
        (0..crew.workers.len()).for_each(|worker| self.dismiss_worker(worker));
    }

    /// Judges the operations so far. All of their writes count as unconfirmed from now on.
    pub fn conclude_workload(&mut self) -> Result<(), Stop> {
        self.stop_workload();
        let Some(judge) = self.crew.as_mut().and_then(|crew| crew.judge.as_mut()) else { return Ok(()) };
        let report = judge.conclude().or_else(|why| Self::fail("client-works", why))?;
        let is_final = self.crew().copy.is_some();
        self.gaps.extend(report.gaps.into_iter().filter(|_| is_final));
        self.fact(self.servers.len(), Fact::WorkloadEnded {});
        if self.recorder.has_violation() { Err(Stop::Violated) } else { Ok(()) }
    }

    /// Waits for the last operations of the workers, and ends them. That frees their leases and their messages.
    pub fn end_rounds(&mut self) -> Result<(), Stop> {
        let Some(count) = self.crew.as_ref().map(|crew| crew.workers.len()) else { return Ok(()) };
        let until_ns = self.after(self.system.client.timeout);
        self.go_on(until_ns, &|world| (0..count).all(|worker| world.worker_is(worker, |it| it.open.is_none())))?;
        if let Some(open) = self.crew().workers.iter().find_map(|worker| worker.open.as_ref()) {
            let function = open.function.as_str();
            self.gaps.push(format!("a `{function}` that did not end; give its connection a timeout"));
        }
        self.stop_workload();
        Ok(())
    }

    /// Makes a write and the final reads with a new worker, and lets the checker judge the whole history.
    pub fn judge_workload(&mut self) -> Result<(), Stop> {
        let Some(kind) = self.crew.as_ref().map(|crew| crew.table.kind) else { return Ok(()) };
        self.write_and_read_at_last(kind)?;
        // A message whose acknowledgement had no effect may come again long after the queue was empty.
        if kind == Kind::Queue && self.crew().table.promise.is_once {
            self.stop_workload();
            self.pause(self.system.limits.recovery)?;
            self.write_and_read_at_last(kind)?;
        }
        self.conclude_workload()
    }

    fn write_and_read_at_last(&mut self, kind: Kind) -> Result<(), Stop> {
        let mut has_written = false;
        // The inner error says that the reads work, but lack something.
        let last = self.persist(|world, is_late| {
            let worker = world.crew().workers.len() - 1;
            let worker = if world.worker_is(worker, Worker::is_gone) { world.start_worker(0)? } else { worker };
            let mut reply = world.wait_for_worker(worker)?.map_err(|why| format!("the workload does not begin: {why}"));
            if reply.is_ok() && !has_written {
                reply = world.write_at_last(worker)?;
                has_written = reply.is_ok();
            }
            if reply.is_ok() {
                reply = world.read_at_last(worker)?;
            }
            // Its connections may be dead. An attempt without an answer may also have left it the lease.
            if reply.is_err() && (is_late || kind == Kind::Lease) {
                world.dismiss_worker(worker);
            }
            let lacks_something = world.crew().judge.as_ref().is_some_and(Judge::lacks_something);
            Ok(reply.map_err(Some).and(if lacks_something { Err(None) } else { Ok(()) }))
        })?;
        if let Err(Some(why)) = last {
            let first = self.settings.holders()[0];
            return self.silent(first, format!("although all faults have ended, {why}"), &why);
        }
        Ok(())
    }

    fn write_at_last(&mut self, worker: usize) -> Result<Reply<()>, Stop> {
        let kind = self.crew().table.kind;
        if kind == Kind::Bank
            && let Ok(balances) = self.use_function(worker, Function::Read)?
            && !self.note_accounts(&balances)
        {
            return Ok(Err("the accounts have no money".to_owned()));
        }
        let function = Function::of(kind)[0];
        self.cluster.wire.forget_contacts();
        let (reply, name) = (self.use_function(worker, function)?, function.as_str());
        if reply.is_ok() && !(0..self.servers.len()).any(|node| self.has_asked(node)) {
            return Self::fail("client-works", format!("`{name}` succeeds, although it talks to no machine"));
        }
        Ok(reply.map(drop).map_err(|why| format!("no `{name}` works: {why}")))
    }

    fn read_at_last(&mut self, worker: usize) -> Result<Reply<()>, Stop> {
        let (kind, mut replies) = (self.crew().table.kind, Vec::new());
        for node in self.settings.holders() {
            // A queue has no copies that a client could read: one machine that empties it is enough.
            self.crew().copy = Some(if kind == Kind::Queue { String::new() } else { self.name(node) });
            self.cluster.wire.forget_contacts();
            let hint = if kind == Kind::Queue { " (for an empty queue, `take` must return nothing)" } else { "" };
            let reply = self.read_copy(worker, node)?;
            let reply = reply.map_err(|why| format!("`{}` gives no data{hint}: {why}", self.name(node)));
            if reply.is_err() && kind != Kind::Queue {
                return Ok(reply);
            }
            if reply.is_ok() && kind != Kind::Lease && !self.has_asked(node) {
                let (name, machine) = (kind.as_str(), self.name(node));
                self.gaps.push(format!("the copy on `{machine}`: the workload `{name}` does not talk to it"));
            }
            replies.push(reply);
        }
        Ok(replies.into_iter().reduce(|first, next| next.or(first)).unwrap_or(Ok(())))
    }

    fn read_copy(&mut self, worker: usize, node: usize) -> Result<Reply<()>, Stop> {
        let crew = self.crew();
        let mut left = crew.counts[&Function::of(crew.table.kind)[0]].begun + SURPLUS_MAX;
        for what in crew.draw.final_reads() {
            let is_repeated = !matches!(what, What::Call { .. });
            loop {
                match self.ask_worker(worker, what.clone(), node)? {
                    Err(why) => return Ok(Err(why)),
                    Ok(result) if !is_repeated || !has_content(&result) => break,
                    Ok(_) if left == 0 => return Ok(Err("its results never end".to_owned())),
                    Ok(_) => left -= 1,
                }
            }
        }
        Ok(Ok(()))
    }

    /// Ends a run whose workload has judged nothing, and notes the promises that its table does not make.
    pub fn demand_judged_workload(&mut self) -> Result<(), Stop> {
        let Some(crew) = &self.crew else { return Ok(()) };
        let (kind, promise) = (crew.table.kind, &crew.table.promise);
        if crew.judge.as_ref().is_none_or(|judge| judge.judged() == 0) {
            return Self::fail("data-judged", format!("the workload `{}` has no result to judge", crew.name()));
        }
        if let Some(gap) = self.gaps.iter().find(|gap| gap.starts_with(EXCUSED)) {
            let detail = format!("there are {gap}; add `acknowledge`, or refuse a `take` that has sent nothing");
            return Err(Stop::Failed(Failure { class: Class::Unarmed, check: "data-judged", detail }));
        }
        let gaps = [
            (crew.table.clients == 1, "operations at the same time: the workload has one client"),
            (
                matches!(kind, Kind::Set | Kind::Counter) && !promise.is_linearizable,
                "whether reads of the workload are stale: its `linearizable = true` judges that",
            ),
            (kind == Kind::Queue && !promise.is_once, "messages that come again: `once = true` judges that"),
            (kind == Kind::Lease && !promise.has_tokens, "fencing tokens: `tokens = true` judges them"),
        ];
        self.gaps.extend(gaps.into_iter().filter(|(applies, _)| *applies).map(|(_, gap)| gap.to_owned()));
        Ok(())
    }
}
