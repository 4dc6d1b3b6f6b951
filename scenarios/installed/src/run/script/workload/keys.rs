//! The keys as a workload. A system file without operations on keys has no such clients, so the hooks do nothing.

use harness::{plan::Nanos, run::Failure};

use super::Workload;
use crate::{
    check::ledger,
    client::orders::Kind,
    facts::{Fact, Function},
    run::{
        core::{Stop, fail},
        parts::{bursts::key, programs::ClientId},
        script::{
            contents::{Question, read_all, tell_differences},
            last_calls::call_keys,
            last_write::write_again,
            proof::{has_writes, unarmed},
            read_back::read_back,
            recovery::{lose_if_damaged, silent},
            requests::answering,
            trial::{demand_final_read, never_worked, try_clients},
        },
        world::World,
    },
    spec::{obligations::Sort, terms::Gap},
};

/// The most keys that are read at the end although no operation had them.
const UNUSED_KEYS_MAX: u64 = 8;

pub struct Keys;

impl Workload for Keys {
    fn try_out(&self, world: &mut World<'_>) -> Result<(), Stop> {
        try_clients(world)
    }

    fn begin_work(&self, world: &mut World<'_>) -> Result<(), Stop> {
        world.keys.all().try_for_each(|client| world.keys.give_work(&mut world.core, &mut world.clients, client))
    }

    fn await_clients(&self, world: &mut World<'_>) -> Result<(), Stop> {
        wait_for_clients(world)
    }

    fn look(&self, world: &mut World<'_>) -> Result<(), Stop> {
        judge_contents(world)
    }

    fn final_reads(&self, world: &mut World<'_>) -> Result<Option<Failure>, Stop> {
        write_again(world).map(|()| None)
    }

    fn finish(&self, world: &mut World<'_>) -> Result<(), Stop> {
        for client in world.keys.all().filter(|client| world.keys.takes_orders(*client)) {
            world.clients.order(ClientId::Keys(client), None)?;
        }
        // The bytes of the run's own questions do not count as talk.
        world.core.cluster.wire.forget_contacts();
        wait_for_clients(world)?;
        if world.core.system.client.is_linearizable {
            world.core.fact(0, Fact::HistoryEnded {});
        }
        Ok(())
    }

    fn last_calls(&self, world: &mut World<'_>) -> Result<(), Stop> {
        read_back(world)?;
        call_keys(world)
    }

    fn demand_proof(&self, world: &mut World<'_>) -> Result<(), Stop> {
        demand_final_read(world, has_writes(world))?;
        if world.core.system.client.is_linearizable && !world.keys.has_history() {
            return fail("data-judged", "the file asks for `linearizable`, but the client prints no operations");
        }
        // The trial has shown that the operations of clients with orders work.
        let mut clients = world.keys.all().take(world.core.system.client.count as usize);
        if clients.any(|client| !world.keys.takes_orders(client))
            && let Some(problem) = never_worked(world)
        {
            return unarmed(problem);
        }
        Ok(())
    }

    fn gaps(&self, world: &World<'_>) -> Vec<(bool, Gap)> {
        let (file, has_operations) = (&world.core.system.client, world.keys.has_history());
        let has = |function| world.clients.counts_of_keys().any(|(known, _)| known == function);
        let has_reads = has(Function::Read) || world.keys.can(Kind::Read);
        let has_failed_cas =
            world.clients.counts_of_keys().any(|(it, counts)| it == Function::Cas && counts.failed > 0);
        let has_only_verify = file.verify.is_some() && world.core.system.workload_tables.is_empty();
        vec![
            ((file.has_program() || has_only_verify) && !has_operations, Gap::NoOperations),
            (has_operations && !has_writes(world), Gap::NoWrites),
            (has_operations && file.dump.is_none(), Gap::UnknownKeys),
            (has_reads && !file.is_linearizable && !world.core.system.client.are_reads_fresh, Gap::StaleReads),
            (file.command.is_some() && (file.write.is_some() || file.remove.is_some()), Gap::ReplacedCommands),
            (has_failed_cas && file.is_linearizable && !world.keys.has_mismatch(), Gap::FailedCas),
            (has(Function::Append) && !file.is_linearizable, Gap::Appends),
            (has_operations && world.core.recorder.with_state(|ledger| ledger.first().is_none()), Gap::FirstValue),
            (has_writes(world) && !world.keys.can(Kind::Write), Gap::LastWrite),
        ]
    }
}

/// Waits until the clients have done their work. A client that goes on for too long ends the run without a verdict.
fn wait_for_clients(world: &mut World<'_>) -> Result<(), Stop> {
    // If the run ends early, the last orders of the clients may still last until the planned end.
    let ends_ns = world.core.now_ns().max(world.core.began_ns().saturating_add(world.core.time().0));
    let until_ns =
        ends_ns.saturating_add(world.core.system.client.timeout.0).saturating_add(world.core.system.limits.recovery.0);
    world.go_on(until_ns, &|world| world.keys.are_idle(&world.clients))?;
    let Some(client) = world.keys.all().find(|client| !world.clients.get(ClientId::Keys(*client)).is_idle()) else {
        return Ok(());
    };
    let remedy = match (!world.keys.has_open_operation(client), world.keys.takes_orders(client)) {
        (false, _) => "an operation never ends; give its connection a timeout",
        (true, true) => "it must end when `reenact.run` returns",
        (true, false) => "it must end by itself after `$SECONDS_TO_RUN`",
    };
    let (name, time) =
        (world.core.name(world.clients.get(ClientId::Keys(client)).host()), world.core.system.limits.time);
    fail("client-ends", format!("`{name}` still runs long after the {time} of the run; {remedy}"))
}

/// Lets the checkers see all that each machine has.
fn judge_contents(world: &mut World<'_>) -> Result<(), Stop> {
    let question = match world.core.system.client.dump.is_some() {
        true if !world.core.system.client.has_program() => return Ok(()),
        true => Question::Dump,
        false if !world.keys.has_history() || answering(world, Kind::Read, false)?.is_none() => return Ok(()),
        false => {
            let used = world
                .core
                .recorder
                .with_state(|ledger| ledger.keys().into_iter().map(str::to_owned).collect::<Vec<_>>());
            let has_own_keys = !world.keys.takes_orders(0);
            let numbers = (0..world.core.system.client.keys).rev().take_while(|_| !has_own_keys);
            Question::Read(numbers.take(UNUSED_KEYS_MAX as usize).map(key).chain(used).collect())
        }
    };
    let name = question.name();
    match read_all(world, &question)? {
        Ok(copies) => {
            if matches!(question, Question::Dump) && world.keys.has_history() {
                world.core.witness.meet(Sort::Dump.named(""));
            }
            tell_differences(world, &copies);
            for (node, contents) in copies {
                world
                    .core
                    .fact(node, Fact::Contents { machine: world.core.name(node), entries: ledger::entries(&contents) });
            }
            world.pause(Nanos::ZERO)
        }
        Err((node, _)) if lose_if_damaged(world, node)? => judge_contents(world),
        Err((node, why)) => silent(world, node, format!("`{name}` fails although all faults have ended: {why}"), &why),
    }
}
