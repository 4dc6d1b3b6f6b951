//! Reads the output of a `survives` invariant until it is correct, and reports the lines that stay wrong.
//!
//! A *reading* runs the invariant's command once for each node. It is correct if each node's lines match one of the
//! allowed states, and if the replicas agree where `equal-at-rest` requires that. An `invariant` parameter is an index
//! into `operator.states`.

use std::collections::BTreeSet;

use harness::{
    event::Text,
    plan::Nanos,
    system::{always_accepts, may_accept},
};

use super::{
    reread::{Activity, Decision, FIRST_PAUSE, Grade, GradedReading, RereadPolicy, SETTLE_TIME},
    state::{AllowedStates, NodeOutputs, ReplicaLines},
    tracker, tracker_mut,
};
use crate::{
    check::state::{Exemptions, LineDifference, StateLines, format_differences, other_groups},
    facts::{Fact, LineChange, excuse::Excused},
    run::{
        core::{CommandError, Core, Phase, Stop, Task, fail},
        parts::invariants::{VIOLATION_EXIT_CODE, nodes_to_query},
        script::{recovery::remove_if_damaged, requests::QueryError, server_recovery::await_servers},
        world::World,
    },
    spec::{
        obligations::ObligationKind,
        operator::{Property, StateInvariant},
        settings::StoredData,
        steps::Action,
        terms::{CoverageGap, ExcuseTerm},
    },
};

/// The time after which the command of a `survives` invariant is killed. It is longer than for other invariants,
/// because a state is far larger than their output.
const STATE_COMMAND_TIMEOUT: Nanos = Nanos::secs(60);

/// A state line with an expiry time may disappear this much too early, because clocks drift.
const EXPIRY_TOLERANCE: Nanos = Nanos::millis(100);

/// The result of running one `survives` invariant's command for every node.
pub struct InvariantReading {
    pub outputs: NodeOutputs,
    pub replicas: ReplicaLines,
    /// The latest Unix time, in seconds, that any node's clock could show when the last command ended. Lines that
    /// expire by then may be missing.
    unix_time: f64,
}

/// The state lines in which one node differs from the allowed states, or from another replica.
struct Mismatch {
    node: usize,
    /// If the lines are the union of all shards, the shard that has or had the first wrong line.
    shard: Option<usize>,
    /// Names the other side of the comparison for the failure message, as in "the copy on db-1".
    compared_with: String,
    differences: Vec<LineDifference>,
}

/// Reads and saves the state of each `survives` invariant before the first fault. If a command keeps failing, the setup
/// is wrong, and the run stops without a verdict.
pub fn read_initial_states(world: &mut World<'_>) -> Result<(), Stop> {
    for state in &world.system().operator.states {
        match world.retry(|world, _| read_once(world, state))? {
            Ok(reading) => tracker_mut(world).push_initial_state(reading.replicas),
            Err(QueryError { node, error }) => {
                let name = &state.invariant.name;
                let machine = world.machine_name(node);
                let problem = format!("before any fault, the invariant `{name}` of `{machine}` fails: {error}");
                return fail("invariant-works", problem);
            }
        }
    }
    Ok(())
}

/// Reads a `survives` invariant until its lines are correct, or until the recovery time has passed without a fault.
/// Returns the last reading, which may be wrong; [`check_reading`] reports that.
///
/// The lines must match `allowed`, and the replicas must agree if the invariant requires that. Without `allowed`, lines
/// that a request in flight or a lagging replica could still change must instead stay the same for a while.
pub fn read_until_settled(
    world: &mut World<'_>,
    invariant: usize,
    allowed: Option<&AllowedStates>,
) -> Result<InvariantReading, Stop> {
    let state = &world.system().operator.states[invariant];
    let mut policy = RereadPolicy::new(world.system().limits.recovery);
    let mut wrong_since = None;
    loop {
        wait_until_undisturbed(world)?;
        let activity = Activity { disturbances: disturbance_count(world), total: activity_count(world) };
        policy.begin_reading(world.now_ns(), activity);

        let pause = match read_once(world, state)? {
            Ok(reading) => {
                let grade = grade_reading(world, invariant, &reading, allowed, &mut wrong_since);
                let must_settle = allowed.is_none() && may_still_change(world, state, &reading);
                let graded =
                    GradedReading { replicas: &reading.replicas, unix_time: reading.unix_time, grade, must_settle };
                match policy.decide(disturbance_count(world), &graded) {
                    Decision::ReadAgain(pause) => pause,
                    Decision::Accept | Decision::TimedOut => return Ok(reading),
                    Decision::NeverSettles(changes) => return fail_unstable_state(state, &changes),
                }
            }
            Err(failure) => match policy.pause_after_failure(disturbance_count(world)) {
                Some(pause) => pause,
                None => {
                    handle_unreadable_node(world, state, &failure)?;
                    // The node was damaged and has left the system, so start over with the others.
                    return read_until_settled(world, invariant, allowed);
                }
            },
        };
        world.run_for(pause)?;
    }
}

/// Decides whether a reading of a state is correct, differs only in known ways, or is wrong.
///
/// `wrong_since` carries, from call to call, the Unix time since which the readings have been wrong. If a reading is
/// only correct because the wrong lines expired in the meantime, the summary lists them as not checked.
fn grade_reading(
    world: &mut World<'_>,
    invariant: usize,
    reading: &InvariantReading,
    allowed: Option<&AllowedStates>,
    wrong_since: &mut Option<f64>,
) -> Grade {
    let state = &world.system().operator.states[invariant];
    let mismatches = find_mismatches(world, invariant, &reading.replicas, reading.unix_time, allowed);
    if !mismatches.is_empty() {
        wrong_since.get_or_insert(reading.unix_time);
        return if may_all_be_known(world.core(), state, &mismatches) {
            Grade::OnlyKnownDifferences
        } else {
            Grade::Wrong
        };
    }

    if let Some(earlier_time) = wrong_since.take()
        && !find_mismatches(world, invariant, &reading.replicas, earlier_time, allowed).is_empty()
    {
        world.record_gap(CoverageGap::ExpiredLines.with(&[&state.invariant.name]));
    }
    Grade::Correct
}

/// Reports a violation if a final reading from [`read_until_settled`] has wrong lines, and otherwise records what it
/// tested. Differences that the system file lists in `known` do not stop the run, and their lines are ignored from then
/// on.
pub fn check_reading(
    world: &mut World<'_>,
    invariant: usize,
    reading: &InvariantReading,
    allowed: Option<&AllowedStates>,
) -> Result<(), Stop> {
    let state = &world.system().operator.states[invariant];
    let has_same_fingerprint =
        |one: &LineDifference, other: &LineDifference| one.kind == other.kind && one.how == other.how;
    // Ignoring some lines can uncover further differences, so compare again until none is left.
    loop {
        let mismatches = find_mismatches(world, invariant, &reading.replicas, reading.unix_time, allowed);
        if mismatches.is_empty() {
            record_passed_check(world, invariant, reading, allowed);
            return Ok(());
        }
        for mismatch in &mismatches {
            for group in mismatch.differences.chunk_by(has_same_fingerprint) {
                report_differences(world, state, mismatch, group)?;
                tracker_mut(world).skip_keys(invariant, group.iter().map(|difference| difference.key.clone()));
            }
        }
    }
}

/// The number of faults, admin tasks and program starts so far. While it stays the same, nothing has happened that a
/// state would have to survive.
pub fn activity_count(world: &World<'_>) -> u64 {
    let starts: u64 = world.machines().nodes().map(|node| u64::from(world.core().start_count(node))).sum();
    disturbance_count(world) + starts
}

/// The number of faults that were injected and of admin tasks that were started so far.
fn disturbance_count(world: &World<'_>) -> u64 {
    world.faults().injected_count() + tracker(world).admin_count()
}

/// After a fault interrupted an operation, checks whether some node shows the state before it in one invariant, and the
/// state after it in another. `readings` has one entry for each `survives` invariant.
pub fn has_node_in_mixed_state(world: &World<'_>, readings: &[InvariantReading], allowed: &AllowedStates) -> bool {
    if readings.len() < 2 || allowed.alternatives.len() < 2 {
        return false;
    }
    let nodes_differing_from = |alternative: usize| {
        let allowed = allowed.with_only_alternative(alternative);
        let mut nodes = BTreeSet::new();
        for (invariant, reading) in readings.iter().enumerate() {
            let mismatches = find_mismatches(world, invariant, &reading.replicas, reading.unix_time, Some(&allowed));
            nodes.extend(mismatches.iter().map(|mismatch| mismatch.node));
        }
        nodes
    };
    let not_in_old_state = nodes_differing_from(AllowedStates::BEFORE_OPERATION);
    let not_in_new_state = nodes_differing_from(AllowedStates::AFTER_OPERATION);
    !not_in_old_state.is_disjoint(&not_in_new_state)
}

/// Whether a node has `stores = "part"`, so that it stores only some of the data.
fn is_shard(core: &Core<'_>, node: usize) -> bool {
    core.system.nodes[node].stores == StoredData::Part
}

/// Returns the node under which the lines of all shards are merged into one replica, because a line may move between
/// shards. Returns `None` if there are no shards, or if all machines must print the same lines for this invariant.
fn merged_shards_node(core: &Core<'_>, state: &StateInvariant) -> Option<usize> {
    if state.requires_equal_replicas() { None } else { core.machines.nodes().find(|node| is_shard(core, *node)) }
}

/// Parses each node's output of a `survives` invariant into lines, and merges those of the shards. Lines that match
/// `ignore` are dropped, and counted for the summary.
pub fn parse_outputs(world: &mut World<'_>, state: &StateInvariant, outputs: &NodeOutputs) -> ReplicaLines {
    let merged_node = merged_shards_node(world.core(), state);
    let mut replicas = ReplicaLines::new();
    for (&node, output) in outputs {
        let (lines, ignored_kinds) = StateLines::parse(output, &state.ignore);
        for kind in &ignored_kinds {
            world.count_excuse(ExcuseTerm::IgnoredLines.with(&[&state.invariant.name, kind]));
        }
        if output.contains(char::REPLACEMENT_CHARACTER) {
            world.record_gap(CoverageGap::NoText.with(&[&state.invariant.name]));
        }
        if let Some(merged_node) = merged_node
            && is_shard(world.core(), node)
        {
            replicas.entry(merged_node).or_default().merge_shard(node, lines);
        } else {
            replicas.insert(node, lines);
        }
    }

    // If a shard did not respond, its lines would seem lost, so the shards cannot be compared.
    let queried_nodes = nodes_to_query(world.machines(), &state.invariant);
    let lacks_shard = queried_nodes.iter().any(|node| is_shard(world.core(), *node) && !outputs.contains_key(node));
    if lacks_shard && let Some(merged_node) = merged_node {
        replicas.remove(&merged_node);
    }
    replicas
}

/// Waits until no fault is active, no server is stopping or due to restart, and no admin command is running. It then
/// gives the running servers up to a second to open their ports.
fn wait_until_undisturbed(world: &mut World<'_>) -> Result<(), Stop> {
    let is_undisturbed = |world: &World<'_>| {
        let is_restart_pending = world.core().tasks().any(|(_, task)| matches!(task, Task::StartServer(_)));
        let has_fault = world.phase() == Phase::Work && (world.faults().any_active() || is_restart_pending);
        !(has_fault || world.servers().is_any_stopping() || world.operator().has_running_commands())
    };
    // A program in a crash loop always has a restart pending.
    world.run_until(u64::MAX, &|world| is_undisturbed(world) || world.servers().node_in_crash_loop().is_some())?;

    let until_ns = world.deadline_after(SETTLE_TIME);
    let is_starting = |world: &mut World<'_>, node| world.servers().is_up(node) && world.is_listening(node).is_err();
    while world.now_ns() < until_ns && world.machines().members().into_iter().any(|node| is_starting(world, node)) {
        world.run_for(FIRST_PAUSE)?;
    }
    Ok(())
}

/// Runs the command of a `survives` invariant once for each node, and stops at the first failure.
///
/// During the fault phase, a node whose files were damaged may fail, and is left out. Once the steps have begun, exit
/// status 99 reports a violation.
fn read_once(
    world: &mut World<'_>,
    state: &StateInvariant,
) -> Result<Result<InvariantReading, QueryError<CommandError>>, Stop> {
    let mut outputs = NodeOutputs::new();
    for node in nodes_to_query(world.machines(), &state.invariant) {
        let result = match world.start_operator_command(&state.invariant.command, node)? {
            Ok(program) => {
                let result = world.wait_for_command(program, STATE_COMMAND_TIMEOUT)?;
                if let Err(error) = &result
                    && world.programs().exit_code(program) == Some(VIOLATION_EXIT_CODE)
                    && world.phase() >= Phase::Work
                {
                    return world.fail_invariant(&state.invariant, node, error);
                }
                result
            }
            Err(error) => Err(error),
        };
        match result {
            Ok(output) => {
                outputs.insert(node, output);
            }
            Err(_) if world.core().is_excused(node, Excused::Silence) && world.phase() == Phase::Work => {}
            Err(error) => return Ok(Err(QueryError { node, error })),
        }
    }
    let replicas = parse_outputs(world, state, &outputs);
    Ok(Ok(InvariantReading { outputs, replicas, unix_time: latest_node_clock(world) }))
}

/// Returns an upper bound for the clocks of all nodes, as a Unix time in seconds. It includes every forward jump and
/// drift that a `clock` step has caused so far.
fn latest_node_clock(world: &mut World<'_>) -> f64 {
    let now_ns = world.now_ns();
    let core = world.core();
    let mut ahead_ns = EXPIRY_TOLERANCE.0 as f64;
    for (position, step) in core.plan.steps.iter().enumerate() {
        if let Action::Clock { by: jump, drift: drift_ppm, .. } = &step.action
            && core.took_effect(position)
        {
            ahead_ns += jump.0.max(0) as f64 + now_ns as f64 * (*drift_ppm).max(0) as f64 / 1e6;
        }
    }
    (core.system.date_ns as f64 + now_ns as f64 + ahead_ns) / 1e9
}

/// Whether a state could still change after this reading: a paused client may have a request in flight, or the replicas
/// differ during the fault phase, which this invariant allows, and one of them may be catching up.
fn may_still_change(world: &World<'_>, state: &StateInvariant, reading: &InvariantReading) -> bool {
    if world.has_clients() && tracker(world).are_clients_paused() {
        return true;
    }
    let mut neighbours = reading.replicas.values().zip(reading.replicas.values().skip(1));
    !state.requires_equal_replicas()
        && world.phase() == Phase::Work
        && neighbours.any(|(one, next)| !one.has_same_lines_as(next))
}

/// Stops the run without a verdict, because an invariant prints lines that keep changing while the clients are paused.
/// `changes` is a diff of those lines.
fn fail_unstable_state<T>(state: &StateInvariant, changes: &str) -> Result<T, Stop> {
    let name = &state.invariant.name;
    let remedy = "leave such lines out, or name them in `ignore`";
    fail("invariant-works", format!("`{name}` keeps changing while the clients stand still; {remedy}:{changes}"))
}

/// Handles a node for which an invariant's command still fails after the recovery time. If a step damaged the node's
/// files, removes it from the system and returns `Ok`. Otherwise reports a violation.
fn handle_unreadable_node(
    world: &mut World<'_>,
    state: &StateInvariant,
    failure: &QueryError<CommandError>,
) -> Result<(), Stop> {
    if remove_if_damaged(world, failure.node)? {
        return Ok(());
    }
    // A server that does not come back is the better explanation, so check that first.
    await_servers(world)?;
    world.fail_invariant(&state.invariant, failure.node, &failure.error)
}

/// Compares each replica's lines with the `allowed` states, if there are any, and then the replicas with each other, if
/// the invariant requires them to agree. Lines that expire by `unix_time` may be missing.
fn find_mismatches(
    world: &World<'_>,
    invariant: usize,
    replicas: &ReplicaLines,
    unix_time: f64,
    allowed: Option<&AllowedStates>,
) -> Vec<Mismatch> {
    let must_replicas_agree = world.system().operator.states[invariant].requires_equal_replicas();
    let no_keys = BTreeSet::new();
    let leeway = Exemptions { now: unix_time, known_keys: tracker(world).skipped_keys(invariant).unwrap_or(&no_keys) };

    let mut mismatches = Vec::new();
    if let Some(allowed) = allowed {
        for (&node, lines) in replicas {
            mismatches.push(compare_with_allowed(allowed, invariant, node, lines, must_replicas_agree, leeway));
        }
    }

    let reference = tracker(world).reference_node().and_then(|node| replicas.get_key_value(&node));
    if must_replicas_agree && let Some((&reference_node, reference_lines)) = reference.or(replicas.first_key_value()) {
        for (&node, lines) in replicas.iter().filter(|(node, _)| **node != reference_node) {
            let compared_with = format!("the copy on {}", world.machine_name(reference_node));
            let differences = lines.differences(&[reference_lines], leeway);
            mismatches.push(Mismatch { node, shard: None, compared_with, differences });
        }
    }

    mismatches.retain(|mismatch| !mismatch.differences.is_empty());
    mismatches
}

/// Compares the `lines` that one node printed for an invariant with the states that it may be in. The result has no
/// differences if they match one of those, or if nothing is known about the node.
fn compare_with_allowed(
    allowed: &AllowedStates,
    invariant: usize,
    node: usize,
    lines: &StateLines,
    must_replicas_agree: bool,
    leeway: Exemptions<'_>,
) -> Mismatch {
    // If the state after an interrupted operation has random words, accept the values that this node has for them.
    let adapted;
    let mut alternatives = allowed.lines_for_node(invariant, node, must_replicas_agree).unwrap_or_default();
    if let Some(varying) = allowed.varying_words.get(&(invariant, node))
        && let Some(after_operation) = alternatives.last_mut()
    {
        adapted = varying.adapt(after_operation, lines);
        *after_operation = &adapted;
    }

    let mut differences = lines.differences(&alternatives, leeway);
    if allowed.is_partly_applied {
        for difference in &mut differences {
            difference.how = LineChange::HalfDone;
        }
    }
    let shard = differences
        .first()
        .and_then(|first| alternatives.iter().chain([&lines]).find_map(|candidate| candidate.source_node(first)));
    Mismatch { node, shard, compared_with: allowed.description.clone(), differences }
}

/// Whether the system file has a `known` entry that may accept each of these differences in an invariant's lines.
fn may_all_be_known(core: &Core<'_>, state: &StateInvariant, mismatches: &[Mismatch]) -> bool {
    let differences = mismatches.iter().flat_map(|mismatch| &mismatch.differences);
    let fingerprints: BTreeSet<String> =
        differences.map(|difference| difference.fingerprint(&state.invariant.name)).collect();
    fingerprints.iter().all(|fingerprint| may_accept(&core.system.known, fingerprint))
}

/// Reports a `group` of wrong state lines that share one fingerprint as a violation, and stops the run.
///
/// The run continues if the system file lists the fingerprint in `known`. If that entry also names a cause, only the
/// whole run shows whether it matches, so the report is postponed to the end.
fn report_differences(
    world: &mut World<'_>,
    state: &StateInvariant,
    mismatch: &Mismatch,
    group: &[LineDifference],
) -> Result<(), Stop> {
    let name = &state.invariant.name;
    let first = &group[0];
    let node = mismatch.shard.unwrap_or(mismatch.node);
    let machine = match mismatch.shard {
        Some(_) => format!("all parts together, first on {},", world.machine_name(node)),
        None => world.machine_name(node),
    };
    let compared_with = &mismatch.compared_with;
    let summary = match first.how {
        LineChange::HalfDone => {
            format!("`{name}` of {machine} has only a part of an operation; compared with {compared_with}")
        }
        _ => format!("`{name}` of {machine} differs from {compared_with}"),
    };
    let lines = format_differences(group);
    let fact = Fact::StateDiffers {
        name: Text::from(&name[..]),
        kind: Text::from(&first.kind[..]),
        how: first.how,
        detail: format!("{summary}:{lines}"),
        lines,
        others: other_groups(&mismatch.differences, first),
    };

    let fingerprint = first.fingerprint(name);
    let known = &world.system().known;
    if always_accepts(known, &fingerprint) {
        tracker_mut(world).record_tolerated(fingerprint);
    } else if may_accept(known, &fingerprint) {
        tracker_mut(world).defer_difference(fingerprint, node, fact);
    } else {
        world.record_fact(node, fact);
        return Err(Stop::Violated);
    }
    Ok(())
}

/// Records what a correct reading of a state has tested, for the summary and for later regression checks.
///
/// It only counts as a test of `survives` if a fault, an admin task or a restart happened since the allowed states were
/// read. An empty state does not count as a test of any property.
fn record_passed_check(
    world: &mut World<'_>,
    invariant: usize,
    reading: &InvariantReading,
    allowed: Option<&AllowedStates>,
) {
    let state = &world.system().operator.states[invariant];
    let name = &state.invariant.name;
    let were_replicas_compared = state.requires_equal_replicas() && reading.replicas.len() > 1;
    let was_disturbed = allowed.is_some_and(|allowed| allowed.activity_count != Some(activity_count(world)));
    tracker_mut(world).record_whether_empty(invariant, &reading.replicas);

    for (&node, lines) in &reading.replicas {
        let alternatives =
            allowed.and_then(|allowed| allowed.lines_for_node(invariant, node, state.requires_equal_replicas()));
        if allowed.is_some() && alternatives.is_none() {
            world.record_gap(CoverageGap::StateOfNewDisk.with(&[name]));
        }

        let has_lines = lines.has_unexpired_lines(reading.unix_time);
        if was_disturbed && let Some(alternatives) = &alternatives {
            if has_lines {
                world.obligations().meet(ObligationKind::Invariant.qualified(name, Property::Survives.as_str()));
            }
            // After an interrupted operation, the comparison looked for the lines of both alternatives.
            let kinds = alternatives.iter().flat_map(|lines| lines.unexpired_kinds(reading.unix_time));
            tracker_mut(world).record_compared_kinds(invariant, kinds);
        }
        if were_replicas_compared {
            if has_lines {
                world.obligations().meet(ObligationKind::Invariant.qualified(name, Property::EqualAtRest.as_str()));
            }
            tracker_mut(world).record_compared_kinds(invariant, lines.unexpired_kinds(reading.unix_time));
        }

        if alternatives.is_some() || were_replicas_compared {
            world.record_fact(node, Fact::StateSurvived { name: Text::from(&name[..]), lines: lines.count() });
        }
    }
}
