//! Queries the invariants before an admin command that a fault has hit runs again, so that it cannot hide the damage.
//!
//! An invariant may be unable to answer during the faults, so a failing one only holds the command back. It becomes a
//! violation if it still fails `recovery` after the faults. Any answer since the fault counts, such as one in a `check`
//! step, so most reruns need no query of their own.

use harness::plan::Nanos;

use super::{loss::has_time_left, stuck_procedure::StuckDetector};
use crate::{
    facts::excuse::Excused,
    run::{
        components::{admin_attempts::Attempt, invariants::nodes_to_query},
        state::{NoEffect, Phase, Stop},
        world::World,
    },
    spec::operator::{Admin, ProcedureAction, Property},
};

/// How long an `admin` step waits for the invariants, for example while a server restarts, before it is skipped.
const STEP_WAIT_MAX: Nanos = Nanos::secs(3);

/// The delay after the first query without an answer.
const FIRST_DELAY: Nanos = Nanos::millis(100);

/// The limit up to which the delay between two queries doubles.
const DELAY_MAX: Nanos = Nanos::secs(5);

/// An admin table that is about to run for a node.
#[derive(Clone, Copy)]
pub struct Rerun {
    pub admin: usize,
    pub node: usize,
    /// Whether the system has recovered, so that invariants that are only `equal-at-rest` must answer, too.
    pub is_at_rest: bool,
}

/// An answer that a rerun is waiting for.
#[derive(Clone, Copy, PartialEq, Eq)]
struct MissingAnswer {
    /// The index of the invariant.
    invariant: usize,
    node: usize,
    /// Whether the interrupted command has exited, and the node's server is up.
    can_query: bool,
}

/// Waits briefly for the invariants before an `admin` step. The inner error says why the step must be skipped.
pub fn check_before_step(world: &mut World<'_>, rerun: Rerun) -> Result<Result<(), NoEffect>, Stop> {
    let deadline_ns = world.deadline_after(STEP_WAIT_MAX);
    // An active fault may last until a step that follows this one.
    let missing = await_answers(world, rerun, &mut |world| {
        world.phase() == Phase::Work && !world.faults().any_active() && world.now_ns() < deadline_ns
    })?;
    let Some(MissingAnswer { invariant, .. }) = missing else { return Ok(Ok(())) };
    Ok(Err(NoEffect::InvariantUnanswered { invariant: world.system().operator.invariants[invariant].name.clone() }))
}

/// Waits for the invariants before a retry. Reports a violation if one still fails `recovery` after the faults.
pub fn check_before_retry(world: &mut World<'_>, rerun: Rerun) -> Result<(), Stop> {
    let began_ns = world.now_ns();
    let mut stuck_detector = StuckDetector::new(world);
    let missing = await_answers(world, rerun, &mut |world| {
        stuck_detector.on_failed_attempt(world);
        has_time_left(world, began_ns)
    })?;
    // A server that stays down is left to the checks of the recovery.
    let Some(MissingAnswer { invariant, node, can_query: true }) = missing else { return Ok(()) };
    let invariant = &world.system().operator.invariants[invariant];
    match world.invariant_queries().latest_result(&invariant.name, node).cloned() {
        Some(Err(error)) => world.fail_invariant(invariant, node, &error),
        Some(Ok(_)) | None => Ok(()),
    }
}

/// Queries the invariants until all have answered, or `may_wait` returns false. Returns an answer that is missing.
fn await_answers(
    world: &mut World<'_>,
    rerun: Rerun,
    may_wait: &mut dyn FnMut(&mut World<'_>) -> bool,
) -> Result<Option<MissingAnswer>, Stop> {
    let mut delay = FIRST_DELAY;
    while let Some(missing @ MissingAnswer { invariant, node, can_query }) = first_missing_answer(world, rerun) {
        if can_query {
            // A query that is already running may have started too early to count.
            await_query(world, invariant, node)?;
            if first_missing_answer(world, rerun) == Some(missing) {
                world.query_invariant(invariant, node)?;
                await_query(world, invariant, node)?;
            }
            // Only progress skips the delay, so that a server in a crash loop cannot keep this loop going.
            let next = first_missing_answer(world, rerun);
            if next.is_none_or(|next| (next.invariant, next.node) != (invariant, node)) {
                continue;
            }
        }
        if !may_wait(world) {
            return Ok(Some(missing));
        }
        world.run_for(delay)?;
        delay = DELAY_MAX.min(Nanos(2 * delay.0));
    }
    Ok(None)
}

/// Waits for the query of an invariant that is running for a node, if there is one.
fn await_query(world: &mut World<'_>, invariant: usize, node: usize) -> Result<(), Stop> {
    let Some(program) = world.invariant_queries().pending_program(invariant, node) else { return Ok(()) };
    world.run_until(u64::MAX, &|world| world.invariant_queries().pending_program(invariant, node) != Some(program))
}

/// Finds an invariant that has not answered since a fault hit a command that `rerun` repeats.
fn first_missing_answer(world: &World<'_>, rerun: Rerun) -> Option<MissingAnswer> {
    let tables = &world.system().operator.admins;
    world
        .suspect_admin_attempts()
        .iter()
        .filter(|attempt| attempt.is_repeated_by(rerun.admin, rerun.node) || calls(tables, rerun.admin, attempt.admin))
        .find_map(|attempt| missing_answer_after(world, attempt, rerun.is_at_rest))
}

/// Finds an invariant that has not answered since `attempt`. If an invariant covers the command's node, only that node
/// must answer. A node with a corrupted file need not.
fn missing_answer_after(world: &World<'_>, attempt: &Attempt, is_at_rest: bool) -> Option<MissingAnswer> {
    let settled_ns = attempt.settled_ns(world.servers());
    for (index, invariant) in world.system().operator.invariants.iter().enumerate() {
        if invariant.properties == [Property::EqualAtRest] && !is_at_rest {
            continue;
        }
        let mut nodes = nodes_to_query(world.machines(), invariant);
        if nodes.contains(&attempt.node) {
            nodes = vec![attempt.node];
        }
        for node in nodes {
            let latest = world.invariant_queries().latest_result(&invariant.name, node);
            let has_answered =
                matches!((latest, settled_ns), (Some(Ok(queried_ns)), Some(settled_ns)) if *queried_ns >= settled_ns);
            if !has_answered && !world.run().is_excused(node, Excused::Silence) {
                let can_query = settled_ns.is_some() && world.servers().is_up(node);
                return Some(MissingAnswer { invariant: index, node, can_query });
            }
        }
    }
    None
}

/// Whether the table at index `caller` runs the one at index `callee`, directly or through other tables.
fn calls(tables: &[Admin], caller: usize, callee: usize) -> bool {
    tables[caller].steps.iter().any(|step| match step.action {
        ProcedureAction::Admin(nested) => nested == callee || calls(tables, nested, callee),
        _ => false,
    })
}
