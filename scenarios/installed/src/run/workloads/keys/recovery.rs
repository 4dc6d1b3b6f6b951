//! The end of the work of the clients, the final reads of all keys, and the command `verify`.

use harness::plan::Nanos;

use super::{
    bursts::key,
    client_id,
    contents::{Question, read_all, tell_differences},
    keys,
    requests::answering,
    state::Keys,
};
use crate::{
    check::ledger,
    client::orders::Kind,
    facts::{
        Fact,
        frozen::{self, FrozenText, NoRecovery},
    },
    run::{
        core::{CommandError, Stop, fail},
        parts::{
            clients::{ANSWER_MAX, has_asked},
            commands::of_client,
        },
        script::{
            recovery::{lose_if_damaged, silent},
            requests::QueryError,
        },
        world::World,
    },
    spec::obligations::Sort,
};

/// The most keys that are read at the end although no operation had them.
const UNUSED_KEYS_MAX: u64 = 8;

/// A failure of the `verify` command, which counts as a violation.
#[derive(Debug, thiserror::Error)]
#[error("`verify` fails: {0}")]
struct VerifyError(#[source] CommandError);

impl FrozenText for VerifyError {
    fn frozen_text(&self) -> String {
        frozen::command_fails("verify", &self.0.frozen_text())
    }
}

/// Waits until the clients have done their work. A client that goes on for too long ends the run without a verdict.
pub fn wait_for_clients(world: &mut World<'_>) -> Result<(), Stop> {
    // If the run ends early, the last orders of the clients may still last until the planned end.
    let ends_ns = world.now_ns().max(world.core().began_ns().saturating_add(world.core().time().0));
    let until_ns =
        ends_ns.saturating_add(world.system().client.timeout.0).saturating_add(world.system().limits.recovery.0);
    world.go_on(until_ns, &|world| keys(world).are_idle(world.clients()))?;
    let Some(client) = keys(world).all().find(|client| !world.clients().get(client_id(*client)).is_idle()) else {
        return Ok(());
    };
    let remedy = match (!keys(world).has_open_operation(client), keys(world).takes_orders(client)) {
        (false, _) => "an operation never ends; give its connection a timeout",
        (true, true) => "it must end when `reenact.run` returns",
        (true, false) => "it must end by itself after `$SECONDS_TO_RUN`",
    };
    let name = world.name(world.clients().get(client_id(client)).host());
    let time = world.system().limits.time;
    fail("client-ends", format!("`{name}` still runs long after the {time} of the run; {remedy}"))
}

/// Lets the checkers see all that each machine has.
pub fn judge_contents(world: &mut World<'_>) -> Result<(), Stop> {
    let question = match world.system().client.dump.is_some() {
        true if !world.system().client.has_program() => return Ok(()),
        true => Question::Dump,
        false if !keys(world).has_history() || answering(world, Kind::Read, false)?.is_none() => return Ok(()),
        false => {
            let used =
                world.recorder().with_state(|ledger| ledger.keys().into_iter().map(str::to_owned).collect::<Vec<_>>());
            let has_own_keys = !keys(world).takes_orders(0);
            let numbers = (0..world.system().client.keys).rev().take_while(|_| !has_own_keys);
            Question::Read(numbers.take(UNUSED_KEYS_MAX as usize).map(key).chain(used).collect())
        }
    };
    let name = question.name();
    match read_all(world, &question)? {
        Ok(copies) => {
            if matches!(question, Question::Dump) && keys(world).has_history() {
                world.witness().meet(Sort::Dump.named(""));
            }
            tell_differences(world, &copies);
            for (node, contents) in copies {
                world.fact(node, Fact::Contents { machine: world.name(node), entries: ledger::entries(&contents) });
            }
            world.pause(Nanos::ZERO)
        }
        Err(QueryError { node, .. }) if lose_if_damaged(world, node)? => judge_contents(world),
        Err(QueryError { node, error }) => {
            let frozen = NoRecovery::read_fails(name, error.frozen_text());
            silent(world, node, format!("`{name}` fails although all faults have ended: {error}"), &frozen)
        }
    }
}

/// Ends the clients that take orders, and the history.
pub fn finish(world: &mut World<'_>) -> Result<(), Stop> {
    let (state, around) = world.lend::<Keys>();
    for client in state.all().filter(|client| state.takes_orders(*client)) {
        around.clients.order(client_id(client), None)?;
    }
    // The bytes of the run's own questions do not count as talk.
    world.cluster().wire.forget_contacts();
    wait_for_clients(world)?;
    if world.system().client.is_linearizable {
        world.fact(0, Fact::HistoryEnded {});
    }
    Ok(())
}

/// Runs the command `verify`, and records its verdict.
pub fn verify(world: &mut World<'_>) -> Result<(), Stop> {
    let Some(verify) = &world.system().client.verify else { return Ok(()) };
    let program = of_client(world.machines(), verify, 0);
    let verdict = world.ask(world.machines().client(0), &program, ANSWER_MAX)?.map(drop).map_err(VerifyError);
    world.witness().meet(Sort::Verify.named(""));
    world.note_test(world.machines().nodes().any(|node| has_asked(world.core(), node)));
    let host = world.machines().client(0);
    world.record_verdict(host, verdict)
}
