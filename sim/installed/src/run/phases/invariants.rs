//! Queries the user's invariants while no fault is active: before the first fault, in `check` steps, and at the end.
//!
//! At these times, the script waits for each command, and expects it to succeed. The background queries during the
//! faults, whose commands may fail, are in `parts/invariants`.

use harness::plan::Nanos;

use super::{recovery::remove_if_damaged, requests::QueryError};
use crate::{
    check::{INVARIANTS, parse_number},
    log_tail::display_line,
    run::{
        components::invariants::{INVARIANT_TIMEOUT, InvariantOutput, VIOLATION_EXIT_CODE, nodes_to_query},
        state::{CommandError, Phase, RunState, Stop, fail},
        world::World,
    },
    spec::{
        operator::{Admin, Invariant, Property},
        terms::{CoverageGap, Question},
    },
};

/// How long replicas that already return the same data may differ in an invariant, before the summary mentions it.
const CATCH_UP_TIME: Nanos = Nanos::secs(5);

/// The result of running an invariant's command once for each node: all outputs, or the first node whose command
/// failed.
type QueryResult = Result<Vec<InvariantOutput>, QueryError<CommandError>>;

/// Runs the command of every invariant for all nodes, and checks the output, while the system is idle, either before
/// the first fault or after the recovery.
pub fn check_at_rest(world: &mut World<'_>) -> Result<(), Stop> {
    // Let the background queries finish first.
    world.run_until(u64::MAX, &|world| !world.invariant_queries().any_pending())?;
    let mut invariants = world.system().operator.invariants.iter();
    while let Some(invariant) = invariants.next() {
        let checked = check_with_retries(world, invariant);
        if world.recorder().look_past_violation(INVARIANTS) {
            // A known failure of this invariant must not hide the others. The violation stands if they cannot be run.
            for invariant in invariants {
                if !matches!(check_with_retries(world, invariant), Ok(()) | Err(Stop::Violated)) {
                    break;
                }
            }
            world.recorder().stop_looking();
            return Err(Stop::Violated);
        }
        checked?;
    }
    // This stops the run if a checker reported a violation.
    world.run_for(Nanos::ZERO)
}

/// Compares the replicas before the failed command of `table` runs again, which could make them agree. A difference
/// fails the run if the command is atomic. Otherwise it may be the command's unfinished work.
pub fn compare_before_retry(world: &mut World<'_>, table: &Admin) -> Result<(), Stop> {
    let invariants = world.system().operator.invariants.iter();
    let timeout = if table.atomic == Some(false) { CATCH_UP_TIME } else { world.system().limits.recovery };
    for invariant in invariants.filter(|invariant| invariant.properties.contains(&Property::EqualAtRest)) {
        world.run_until(u64::MAX, &|world| !world.invariant_queries().any_pending())?;
        let last_attempt = world.retry_for(timeout, |world, _| {
            let outputs = query_all_nodes(world, invariant)?.ok();
            Ok(if outputs.as_ref().is_some_and(|it| agree_if_required(invariant, it)) { Ok(()) } else { Err(outputs) })
        })?;
        // `reruns` has dealt with a node that does not answer.
        let Err(Some(outputs)) = last_attempt else { continue };
        match table.atomic {
            Some(true) => {
                let is_at_rest = true;
                outputs.into_iter().for_each(|output| world.record_invariant_output(invariant, output, is_at_rest));
            }
            Some(false) => world.record_gap(CoverageGap::DifferedUntilRetry.with(&[&invariant.name, &table.name])),
            None => {
                let key = format!("admin.{}.atomic", table.name);
                world.obligations().ask(Question::Differed.with(&[&key, &invariant.name]));
            }
        }
    }
    // This stops the run if the checker reported a violation.
    world.run_for(Nanos::ZERO)
}

/// Queries one invariant repeatedly, and passes the last outputs to the checker. It stops when the `recovery` timeout
/// expires, or when all nodes respond. For an `equal-at-rest` invariant, they must also agree.
///
/// A failure before the first fault is a mistake in the system file, so it stops the run without a verdict.
fn check_with_retries(world: &mut World<'_>, invariant: &Invariant) -> Result<(), Stop> {
    let last_attempt = world.retry(|world, _| {
        let result = query_all_nodes(world, invariant)?;
        let is_settled = result.as_ref().is_ok_and(|outputs| agree_if_required(invariant, outputs));
        Ok(if is_settled { Ok(result) } else { Err(result) })
    })?;
    let is_settled = last_attempt.is_ok();
    // After a timeout, the last result is used as well.
    let (Ok(result) | Err(result)) = last_attempt;

    let is_before_faults = world.phase() != Phase::Healed;
    let outputs = match result {
        Ok(outputs) => outputs,
        Err(QueryError { node, error }) => {
            if is_before_faults {
                return reject_invariant(world.run(), invariant, node, &format!("fails: {error}"));
            }
            if remove_if_damaged(world, node)? {
                return check_with_retries(world, invariant);
            }
            return world.fail_invariant(invariant, node, &error);
        }
    };
    if is_before_faults && !is_settled {
        let values: Vec<String> = outputs.iter().map(|(_, _, value)| format!("`{}`", display_line(value))).collect();
        let (first_node, _, _) = outputs[0];
        return reject_invariant(world.run(), invariant, first_node, &format!("differs: {}", values.join(", ")));
    }

    let is_at_rest = !is_before_faults;
    for output in outputs {
        if is_before_faults {
            require_checkable_output(world.run(), invariant, &output)?;
        }
        world.record_invariant_output(invariant, output, is_at_rest);
    }

    // Query a second time. Only repeated outputs can show that two nodes held a claim, such as leadership, at once.
    if invariant.properties.contains(&Property::AtMostOne) && !is_before_faults {
        let is_at_rest = false;
        for output in query_all_nodes(world, invariant)?.unwrap_or_default() {
            world.record_invariant_output(invariant, output, is_at_rest);
        }
    }
    Ok(())
}

/// Queries an invariant once on each node for a `check` step, and passes the outputs to the checker. Returns true if
/// all nodes responded and, for an `equal-at-rest` invariant, printed the same text. No background query may be
/// running.
pub fn check_once(world: &mut World<'_>, invariant: &Invariant) -> Result<bool, Stop> {
    let Ok(outputs) = query_all_nodes(world, invariant)? else { return Ok(false) };
    let is_settled = agree_if_required(invariant, &outputs);
    let is_at_rest = false;
    for output @ (node, queried_ns, _) in outputs {
        world.note_invariant_answer(&invariant.name, node, queried_ns);
        world.record_invariant_output(invariant, output, is_at_rest);
    }
    Ok(is_settled)
}

/// Whether all nodes printed the same text for an `equal-at-rest` invariant. Always true for other invariants.
fn agree_if_required(invariant: &Invariant, outputs: &[InvariantOutput]) -> bool {
    let [(_, _, first_value), others @ ..] = outputs else { return true };
    !invariant.properties.contains(&Property::EqualAtRest) || others.iter().all(|(_, _, value)| value == first_value)
}

/// Runs an invariant's command for each of its nodes in turn, and returns all outputs or the first failure. From the
/// fault phase on, a command that exits with status 99 reports a violation, which stops the run.
fn query_all_nodes(world: &mut World<'_>, invariant: &Invariant) -> Result<QueryResult, Stop> {
    let mut outputs = Vec::new();
    for node in nodes_to_query(world.machines(), invariant) {
        let queried_ns = world.now_ns();
        let program = match world.start_operator_command(&invariant.command, node)? {
            Ok(program) => program,
            Err(error) => return Ok(Err(QueryError { node, error })),
        };
        match world.wait_for_command(program, INVARIANT_TIMEOUT)? {
            Ok(output) => outputs.push((node, queried_ns, output.trim().to_owned())),
            Err(error)
                if world.programs().exit_code(program) == Some(VIOLATION_EXIT_CODE) && world.phase() >= Phase::Work =>
            {
                return world.fail_invariant(invariant, node, &error);
            }
            Err(error) => return Ok(Err(QueryError { node, error })),
        }
    }
    Ok(Ok(outputs))
}

/// Stops the run without a verdict if an invariant's output before the first fault would let it pass vacuously: text
/// that is not a number for `never-falls`, or empty text for `equal-at-rest`.
fn require_checkable_output(run: &RunState<'_>, invariant: &Invariant, output: &InvariantOutput) -> Result<(), Stop> {
    let (node, _, value) = output;
    if invariant.properties.contains(&Property::NeverFalls) && parse_number(value).is_none() {
        return reject_invariant(
            run,
            invariant,
            *node,
            &format!("prints `{}`, which is no number", display_line(value)),
        );
    }
    if invariant.properties.contains(&Property::EqualAtRest) && value.is_empty() {
        return reject_invariant(run, invariant, *node, "prints nothing that could be compared");
    }
    Ok(())
}

/// Stops the run without a verdict, because an invariant does not work even before the first fault. `problem` completes
/// the error message.
fn reject_invariant(run: &RunState<'_>, invariant: &Invariant, node: usize, problem: &str) -> Result<(), Stop> {
    let name = &invariant.name;
    let machine = run.machine_name(node);
    fail("invariant-works", format!("before any fault, the invariant `{name}` of `{machine}` {problem}"))
}
