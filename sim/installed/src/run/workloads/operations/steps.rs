//! Executes the plan steps `read-state`, `compare-state`, `apply` and `begin`, and compares the states once more after
//! the faults.
//!
//! A *state* is the output of an invariant with `property = "survives"`. From the time the states are read until they
//! are compared, the clients are paused. Nothing may then change the states, so no model of the operations is needed.

use std::collections::BTreeSet;

use harness::plan::Nanos;
use machine::cluster::ProgramId;

use super::{
    readings::{self, InvariantReading, activity_count},
    state::{AllowedStates, ReplicaLines, StateOutputs, StateTracker, VaryingWords, have_same_lines},
    tracker, tracker_mut,
};
use crate::{
    check::{evidence::ObligationStatus::Against, state::VaryingLines},
    facts::{Fact, frozen::FrozenText as _},
    log_tail::display_line,
    run::{
        components::{commands::client_shell_program, invariants::VIOLATION_EXIT_CODE, programs::Owner},
        phases::{server_recovery::await_servers, sufficiency::fail_as_unarmed},
        state::{NoEffect, Phase, Stop, fail},
        world::{FIRST_CLIENT, World, steps::begin_step, targets::resolve_target, workload::Stage},
    },
    spec::{
        operations::{Line, OperationsTable},
        operator::Property,
        steps::Action,
        terms::{CoverageGap, ExcuseTerm, ObligationKind, UnmetReason},
    },
};

/// The number of operations that the timeline quotes for an `apply` step.
const QUOTED_OPERATIONS_MAX: usize = 3;

/// A run does not count as a pass if it applied at least this many operations and none changed the output of a
/// `survives` invariant. A few operations may well have no effect.
const INEFFECTIVE_OPERATIONS_LIMIT: u64 = 10;

/// The time for which a control run, which learns the result of a `begin` step's operation, suspends all faults once
/// that operation has started. It is meant to outlast the run.
const CONTROL_FAULT_SUSPENSION: Nanos = Nanos::secs(86_400);

/// Two control runs without faults learn the result of a `begin` step's operation. The second starts the operation this
/// much later than the first, so that timestamps in whole seconds differ between them.
const SECOND_CONTROL_DELAY: Nanos = Nanos::secs(2);

/// Executes the `read-state`, `compare-state`, `apply` or `begin` step at `position` in the plan. If the system was
/// disturbed since the `survives` invariants were last read, their output is compared first.
pub fn execute_step(world: &mut World<'_>, position: usize) -> Result<(), Stop> {
    let action = &world.plan().steps[position].action;
    let unpausable = world.statuses().find_map(|status| status.unpausable_programs);
    if let Some(programs) = unpausable {
        begin_step(world, position);
        world.end_step(position, Err(NoEffect::ProgramsNotPausable { programs }));
        return Ok(());
    }

    let had_allowed_states = tracker(world).allowed().is_some();
    if matches!(action, Action::CompareState {}) || is_comparison_due(world) {
        compare_states(world)?;
    }
    if matches!(action, Action::Begin { .. }) && tracker(world).allowed().is_none() {
        capture_states(world)?;
    }

    begin_step(world, position);
    world.recorder().hide_step(position);
    let outcome = match action {
        Action::Apply { operations } => apply_operations(world, position, &operations.0)?,
        Action::Begin { operation } => return apply_interruptible_operation(world, position, operation),
        Action::ReadState {} => {
            capture_states(world)?;
            Ok(())
        }
        // This is `compare-state`, whose comparison happened above.
        _ => {
            resume_clients(world)?;
            if had_allowed_states { Ok(()) } else { Err(NoEffect::NoExpectedState) }
        }
    };
    world.end_step(position, outcome.map(|()| None));
    Ok(())
}

/// Runs when the fault phase ends. If the expected output of the `survives` invariants is known, it waits for the
/// servers and compares their output with it. It then resumes the clients.
pub fn compare_after_faults(world: &mut World<'_>) -> Result<(), Stop> {
    if tracker(world).allowed().is_some() {
        await_servers(world)?;
        compare_states(world)?;
    }
    resume_clients(world)
}

/// Checks the `survives` invariants once the clients have finished. If their expected output is unknown, it only checks
/// that replicas agree where they must. Otherwise, it compares with that output if anything disturbed the system since
/// the last comparison.
pub fn check_at_rest(world: &mut World<'_>) -> Result<(), Stop> {
    if tracker(world).allowed().is_none() {
        read_and_check_states(world, None)?;
    } else if is_comparison_due(world) {
        compare_states(world)?;
    }
    Ok(())
}

/// Compares the `survives` invariants a last time if any server restarted, because a program may lose data some time
/// after it starts. Then reports one of the differences whose report was postponed to the end of the run, if there are
/// any.
pub fn check_at_end(world: &mut World<'_>) -> Result<(), Stop> {
    let has_restarted = world.machines().members().into_iter().any(|node| world.run().start_count(node) > 1);
    // The user's test may have changed the states since they were last read.
    if has_restarted && !world.statuses().any(|status| status.changes_data_at_rest) {
        compare_states(world)?;
    }

    let seed = world.plan().seed;
    let Some((node, difference)) = tracker_mut(world).take_deferred_difference(seed) else { return Ok(()) };
    world.record_fact(node, difference);
    Err(Stop::Violated)
}

/// Stops the run without a pass if its operations tested nothing: `apply` never succeeded, or many operations never
/// changed the output of a `survives` invariant. Also flags each invariant that printed no line even after operations.
pub fn check_sufficient(world: &mut World<'_>) -> Result<(), Stop> {
    let applied = tracker(world).applied_operations();
    for (invariant_index, config) in world.system().operator.states.iter().enumerate() {
        let was_compared = tracker(world).compared_kinds().iter().any(|(compared, _)| *compared == invariant_index);
        if applied > 0 && !tracker(world).has_printed_lines(invariant_index) && !was_compared {
            let obligation = ObligationKind::Invariant.qualified(&config.invariant.name, Property::Survives.as_str());
            world.obligations().set_status(obligation, Against(UnmetReason::NoLine.into()));
        }
    }

    if applied == 0
        && let Some(error) = tracker(world).apply_error()
    {
        return fail("apply-works", format!("`apply` never succeeded: {error}"));
    }
    if applied >= INEFFECTIVE_OPERATIONS_LIMIT && !tracker(world).has_state_changed() {
        return fail_as_unarmed(format!("{applied} operations never changed a line of a state"));
    }
    Ok(())
}

/// Whether the output of the `survives` invariants must be compared with the expected one. That is the case if a fault,
/// an admin task or a restart happened since the expected output was read, or if it comes from a control run and was
/// never compared. False if it is unknown.
fn is_comparison_due(world: &World<'_>) -> bool {
    tracker(world).allowed().is_some_and(|allowed| allowed.activity_count != Some(activity_count(world)))
}

/// Pauses the clients of the other workloads, if there are any, so that they cannot change the output of the `survives`
/// invariants between two readings.
fn pause_clients(world: &mut World<'_>) -> Result<(), Stop> {
    if world.has_clients() && !tracker(world).are_clients_paused() {
        tracker_mut(world).set_clients_paused(true);
        world.run_stage(Stage::Interrupt)?;
        world.set_clients_paused(true);
    }
    Ok(())
}

/// Resumes the clients if this workload paused them. They may then change the data, so the expected output of the
/// `survives` invariants is forgotten.
fn resume_clients(world: &mut World<'_>) -> Result<(), Stop> {
    let tracker = tracker_mut(world);
    if !tracker.are_clients_paused() {
        return Ok(());
    }
    tracker.set_clients_paused(false);
    tracker.take_allowed();
    world.set_clients_paused(false);
    world.run_stage(Stage::Resume)
}

/// Records whether the operations applied so far changed the output of any `survives` invariant from what it was before
/// the first fault.
fn record_effect_of_operations(world: &mut World<'_>) {
    let (tracker, context) = world.state_with_context::<StateTracker>();
    tracker.check_operations_had_effect(context.run);
}

/// Reads each `survives` invariant until it settles, and reports a violation if it does not match `allowed`, or if
/// replicas differ that must agree. Returns the final readings, in the order of the invariants.
fn read_and_check_states(
    world: &mut World<'_>,
    allowed: Option<&AllowedStates>,
) -> Result<Vec<InvariantReading>, Stop> {
    let mut final_readings = Vec::new();
    for invariant_index in 0..world.system().operator.states.len() {
        let reading = readings::read_until_settled(world, invariant_index, allowed)?;
        readings::check_reading(world, invariant_index, &reading, allowed)?;
        final_readings.push(reading);
    }
    Ok(final_readings)
}

/// Pauses the clients, reads the `survives` invariants, and makes their current output the one that the system must
/// keep.
fn capture_states(world: &mut World<'_>) -> Result<(), Stop> {
    pause_clients(world)?;
    let current = read_and_check_states(world, None)?;
    allow_only(world, current.into_iter().map(|reading| reading.replicas).collect());
    Ok(())
}

/// Makes `states`, the output of the `survives` invariants that was just read, the only one that the next comparison
/// accepts.
fn allow_only(world: &mut World<'_>, states: Vec<ReplicaLines>) {
    let read_at = Nanos::millis((world.now_ns() - world.run().faults_began_ns()) / 1_000_000);
    let allowed = AllowedStates {
        alternatives: vec![states],
        description: format!("what it was at {read_at}"),
        activity_count: Some(activity_count(world)),
        wiped_nodes: BTreeSet::new(),
        is_partly_applied: false,
        varying_words: VaryingWords::new(),
    };
    tracker_mut(world).set_allowed(allowed);
}

/// Reads the `survives` invariants, and reports a violation unless their output matches an allowed state. Does nothing
/// if the allowed states are unknown.
///
/// The new readings then become the allowed states, because the expiry times in their lines may have changed.
fn compare_states(world: &mut World<'_>) -> Result<(), Stop> {
    let Some(allowed) = tracker_mut(world).take_allowed() else { return Ok(()) };
    let mut current = read_and_check_states(world, Some(&allowed))?;
    if readings::has_node_in_mixed_state(world, &current, &allowed) {
        // The interrupted operation may have taken effect between the readings of two invariants. In that case, all of
        // them show its effect now.
        let after_operation = allowed.with_only_alternative(AllowedStates::AFTER_OPERATION);
        current = read_and_check_states(world, Some(&AllowedStates { is_partly_applied: true, ..after_operation }))?;
    }

    let states: Vec<ReplicaLines> = current.into_iter().map(|reading| reading.replicas).collect();
    let was_interrupted = allowed.alternatives.len() > 1;
    if was_interrupted && have_same_lines(&states, &allowed.alternatives[AllowedStates::BEFORE_OPERATION]) {
        // The interrupted operation may still take effect, so both alternatives stay allowed.
        let activity_count = Some(activity_count(world));
        tracker_mut(world).set_allowed(AllowedStates { activity_count, ..allowed });
    } else {
        allow_only(world, states);
    }
    Ok(())
}

/// Returns the system file's `[workload.operations]` table. A plan with `apply` or `begin` steps always has one.
fn operations_table<'a>(world: &World<'a>) -> &'a OperationsTable {
    world.system().operator.operations.as_ref().expect("the parser demands the table")
}

/// Executes an `apply` step: passes the operations to the user's `apply` command, and then saves the new output of the
/// `survives` invariants. If the command fails, the expected output is unknown until it is next read. The inner error
/// says why the step failed.
fn apply_operations(world: &mut World<'_>, position: usize, operations: &[Line]) -> Result<Result<(), NoEffect>, Stop> {
    let program = match start_apply_command(world, position, operations)? {
        Ok(program) => program,
        Err(reason) => return Ok(Err(reason)),
    };
    let activity_before = activity_count(world);
    // The operations may change the states, so forget the old ones.
    tracker_mut(world).take_allowed();
    let outcome = wait_for_apply_command(world, program, operations.len(), &|_| false)?;

    if outcome.is_ok() {
        capture_states(world)?;
        record_effect_of_operations(world);
    }
    // If a fault came before the new states were read, it may have lost some effects unnoticed.
    if outcome.is_err() || activity_count(world) != activity_before {
        world.record_gap(CoverageGap::FailedApply);
    }
    Ok(outcome)
}

/// Executes a `begin` step: starts one operation, and ends the step at once, so that later steps can inject a fault
/// while the operation runs. It then waits for the operation or the fault, and sets the output that the `survives`
/// invariants may have next.
///
/// If this is the control run that learns the result of that step, it suspends the faults instead, saves the resulting
/// output, and stops.
fn apply_interruptible_operation(world: &mut World<'_>, position: usize, operation: &Line) -> Result<(), Stop> {
    let expected_state = tracker_mut(world).expected_state();
    let is_control = expected_state.control_step == Some(position);
    if is_control && expected_state.delays_operation {
        world.run_for(SECOND_CONTROL_DELAY)?;
    }

    let started = start_apply_command(world, position, std::slice::from_ref(operation))?;
    let node = tracker(world).reference_node();
    world.end_step(position, started.clone().map(|_| node));
    let Ok(program) = started else { return Ok(()) };
    if is_control {
        world.suspend_faults(CONTROL_FAULT_SUSPENSION);
    }

    let faults_before = world.faults().injected_count();
    let before = tracker_mut(world).take_allowed();
    let has_new_fault = |world: &World<'_>| world.faults().injected_count() != faults_before;
    let operation_count = 1;
    let outcome = wait_for_apply_command(world, program, operation_count, &has_new_fault)?;
    if is_control {
        return finish_control_run(world, position, outcome.is_ok());
    }
    allow_outcomes_of_operation(world, position, operation, before, outcome.is_ok());
    Ok(())
}

/// Sets the output that the `survives` invariants may have after the operation of the `begin` step at `position`.
///
/// If the operation succeeded, only the state that a control run without faults found is allowed. If it did not, the
/// state `before` it is allowed too. The states stay unknown if the control run found no result. They also do if the
/// operation did not succeed, and is listed in `not-atomic`.
fn allow_outcomes_of_operation(
    world: &mut World<'_>,
    position: usize,
    operation: &Line,
    before: Option<AllowedStates>,
    has_succeeded: bool,
) {
    let control_outputs = tracker_mut(world).expected_state().after_operation.remove(&position);
    let (Some(before), Some(control_outputs)) = (before, control_outputs) else {
        world.record_gap(CoverageGap::UnknownResult);
        return;
    };
    let after = parse_states(world, &control_outputs);

    // A server may finish an interrupted operation when it restarts, and then pick other random values.
    let mut varying_words = VaryingWords::new();
    let reseeded_outputs = tracker_mut(world).expected_state().after_reseeded_operation.remove(&position);
    if !has_succeeded && let Some(reseeded_outputs) = reseeded_outputs {
        varying_words = find_varying_words(&before, &after, &parse_states(world, &reseeded_outputs));
    }
    if !varying_words.is_empty() {
        world.record_gap(CoverageGap::VaryingWords);
    }

    let mut alternatives = if has_succeeded {
        Vec::new()
    } else if operations_table(world).is_atomic(&operation.0) {
        before.alternatives
    } else {
        world.count_excuse(ExcuseTerm::NotAtomic.into());
        return;
    };
    alternatives.push(after);
    tracker_mut(world).set_allowed(AllowedStates {
        alternatives,
        description: format!("the state after `{}`", display_line(&operation.0)),
        // `after` comes from the control run, so compare with it even if no fault follows.
        activity_count: None,
        wiped_nodes: before.wiped_nodes,
        is_partly_applied: false,
        varying_words,
    });
    record_effect_of_operations(world);
}

/// Parses the output of all `survives` invariants that a control run (the same plan without a fault during the
/// operation) saved. The result has the lines of each invariant, by node.
fn parse_states(world: &mut World<'_>, outputs: &StateOutputs) -> Vec<ReplicaLines> {
    let states = world.system().operator.states.iter().zip(outputs);
    states.map(|(config, node_outputs)| readings::parse_outputs(world, config, node_outputs)).collect()
}

/// Finds the words in an operation's result that depend on random numbers or the time, by comparing the states after it
/// in two runs with different seeds, in which no fault interrupted it.
fn find_varying_words(before: &AllowedStates, after: &[ReplicaLines], after_reseeded: &[ReplicaLines]) -> VaryingWords {
    let mut varying_words = VaryingWords::new();
    let Some(before) = before.alternatives.last() else { return varying_words };
    for (invariant_index, replicas) in after.iter().enumerate() {
        for (&node, lines) in replicas {
            let Some(lines_before) = before[invariant_index].get(&node) else { continue };
            let Some(reseeded_lines) = after_reseeded[invariant_index].get(&node) else { continue };
            let varying = VaryingLines::new(lines_before, lines, reseeded_lines);
            if !varying.is_empty() {
                varying_words.insert((invariant_index, node), varying);
            }
        }
    }
    varying_words
}

/// Stops a control run, whose only purpose is to learn the result of the `begin` step at `position` without faults. If
/// the operation succeeded, it first saves the output of the `survives` invariants. That is not checked here, because
/// the main run reports any differences.
fn finish_control_run(world: &mut World<'_>, position: usize, has_succeeded: bool) -> Result<(), Stop> {
    if has_succeeded {
        let mut outputs = Vec::new();
        for invariant_index in 0..world.system().operator.states.len() {
            outputs.push(readings::read_until_settled(world, invariant_index, None)?.outputs);
        }
        tracker_mut(world).expected_state().after_operation.insert(position, outputs);
    }
    Err(Stop::ObserverDone)
}

/// Starts the user's `apply` command on the machine for admin commands, with the operations on its standard input, once
/// the system has recovered from earlier steps. The inner error says why no node could be found to receive them.
fn start_apply_command(
    world: &mut World<'_>,
    position: usize,
    operations: &[Line],
) -> Result<Result<ProgramId, NoEffect>, Stop> {
    // Reading the states waits for the system, and also ensures that no client has a request in flight.
    if tracker(world).allowed().is_none() && (world.has_clients() || world.faults().any_injected()) {
        capture_states(world)?;
    }

    let table = operations_table(world);
    let machines = world.machines();
    let default_node = machines.data_nodes().into_iter().chain(machines.members()).next().unwrap_or(0);
    let node = match &table.node {
        Some(name) => world.retry(|world, _| resolve_target(world, position, name))?,
        None => Ok(default_node),
    };
    let node = match node {
        Ok(node) => node,
        Err(reason) => {
            tracker_mut(world).set_apply_error(&reason);
            return Ok(Err(reason));
        }
    };
    tracker_mut(world).set_reference_node(node);
    world.record_fact(
        node,
        Fact::Applies { operations: operations.len() as u64, first: quote_first_operations(operations) },
    );

    let mut program = client_shell_program(world.machines(), &table.apply, FIRST_CLIENT);
    program.input = operations.iter().flat_map(|line| [&line.0, "\n"]).collect();
    program.environment.push(("NODE".to_owned(), world.machine_name(node)));
    let host = world.machines().operator();
    world.spawn(host, Owner::Harness, &program).map(Ok)
}

/// Formats the first few operations of a step for the timeline, with an ellipsis if there are more.
fn quote_first_operations(operations: &[Line]) -> String {
    let quoted: Vec<String> =
        operations.iter().take(QUOTED_OPERATIONS_MAX).map(|line| format!("`{}`", display_line(&line.0))).collect();
    let ellipsis = if operations.len() > QUOTED_OPERATIONS_MAX { ", …" } else { "" };
    quoted.join(", ") + ellipsis
}

/// Waits for the user's `apply` command to exit, and counts its operations. Exit status 99 reports a violation, and any
/// other failure is returned as the inner error.
///
/// The command is killed at its timeout, or as soon as `is_interrupted` returns true. It might otherwise retry the
/// operation after a fault, with a different result than in the control run.
fn wait_for_apply_command(
    world: &mut World<'_>,
    program: ProgramId,
    operation_count: usize,
    is_interrupted: &dyn Fn(&World<'_>) -> bool,
) -> Result<Result<(), NoEffect>, Stop> {
    let timeout = operations_table(world).timeout;
    let activity_before = activity_count(world);
    let until_ns = world.deadline_after(timeout);
    world.run_until(until_ns, &|world| world.programs().has_exited(program) || is_interrupted(world))?;
    let result = world.take_command_result(program, timeout)?;
    tracker_mut(world).count_operations(operation_count as u64, result.is_ok());
    let Err(error) = result else { return Ok(Ok(())) };

    if world.programs().exit_code(program) == Some(VIOLATION_EXIT_CODE) && world.phase() >= Phase::Work {
        let node = tracker(world).reference_node().unwrap_or(0);
        let site = format!("apply: {}", world.run().mask.cause(&error.frozen_text()));
        let why = format!("on {}: {error}", world.machine_name(node)).into();
        world.record_fact(node, Fact::Objected { name: "apply".into(), why, site });
        return Err(Stop::Violated);
    }
    if activity_count(world) == activity_before {
        tracker_mut(world).set_apply_error(&error);
    }
    Ok(Err(NoEffect::ApplyFailed(error)))
}
