//! Reads the output of a `survives` invariant until it is correct, and reports the lines that stay wrong.
//!
//! A *reading* runs the invariant's command once for each node, and its output is a *state*. A reading is correct if
//! each node's lines match one of the allowed states. If the invariant has `equal-at-rest`, all replicas must also
//! agree. An `invariant_index` is an index into `operator.states`.
//!
//! A state that keeps changing while the clients are paused gives no verdict. A test template cannot be paused, so its
//! state is not compared.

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
    check::{
        SURVIVES,
        state::{Exemptions, LineDifference, StateLines, format_differences, other_groups},
    },
    facts::{Fact, LineChange, excuse::Excused},
    run::{
        components::invariants::{VIOLATION_EXIT_CODE, nodes_to_query},
        phases::{recovery::remove_if_damaged, requests::QueryError, server_recovery::await_servers},
        state::{CommandError, Phase, RunState, Stop, Task, fail},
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

/// How long before its expiry time a line may disappear from the output of a `survives` invariant, to allow for clock
/// drift.
const EXPIRY_TOLERANCE: Nanos = Nanos::millis(100);

/// The result of running one `survives` invariant's command for every node.
pub struct InvariantReading {
    /// Each node's output, as it was printed.
    pub outputs: NodeOutputs,
    /// The same output, parsed into lines. All shards share one entry.
    pub replicas: ReplicaLines,
    /// The latest Unix time, in seconds, that any node's clock could show when the last command ended. Lines that
    /// expire by then may be missing.
    unix_time: f64,
}

/// The lines of a `survives` invariant in which one node differs from the allowed output, or from another replica.
struct Mismatch {
    node: usize,
    /// If the lines of all shards were merged, the shard that the first wrong line came from.
    shard: Option<usize>,
    /// Names the other side of the comparison for the failure message, as in "the copy on db-1".
    compared_with: String,
    differences: Vec<LineDifference>,
}

/// Reads and saves the state of each `survives` invariant before the first fault. If a command keeps failing, the setup
/// is wrong, and the run stops without a verdict.
pub fn read_initial_states(world: &mut World<'_>) -> Result<(), Stop> {
    for config in &world.system().operator.states {
        match world.retry(|world, _| read_once(world, config))? {
            Ok(reading) => tracker_mut(world).push_initial_state(reading.replicas),
            Err(QueryError { node, error }) => {
                let name = &config.invariant.name;
                let machine = world.machine_name(node);
                let problem = format!("before any fault, the invariant `{name}` of `{machine}` fails: {error}");
                return fail("invariant-works", problem);
            }
        }
    }
    Ok(())
}

/// Reads a `survives` invariant until its lines are correct, or until no fault has occurred for the `recovery` timeout.
/// Returns the last reading. That may be wrong, which [`check_reading`] reports.
///
/// The lines must match `allowed`, and the replicas must agree if the invariant requires that. If `allowed` is `None`
/// and the lines may still change, as with a request in flight or a lagging replica, it waits until they are stable.
pub fn read_until_settled(
    world: &mut World<'_>,
    invariant_index: usize,
    allowed: Option<&AllowedStates>,
) -> Result<InvariantReading, Stop> {
    let config = &world.system().operator.states[invariant_index];
    let mut policy = RereadPolicy::new(world.system().limits.recovery);
    let mut wrong_since = None;
    loop {
        wait_until_undisturbed(world)?;
        let activity =
            Activity { disturbances: disturbance_count(world), disturbances_and_starts: activity_count(world) };
        policy.begin_reading(world.now_ns(), activity);

        let pause = match read_once(world, config)? {
            Ok(reading) => {
                let grade = grade_reading(world, invariant_index, &reading, allowed, &mut wrong_since);
                let must_settle = allowed.is_none() && may_still_change(world, config, &reading);
                let graded =
                    GradedReading { replicas: &reading.replicas, unix_time: reading.unix_time, grade, must_settle };
                match policy.decide(disturbance_count(world), &graded) {
                    Decision::ReadAgain(pause) => pause,
                    Decision::Accept | Decision::TimedOut => return Ok(reading),
                    Decision::NeverSettles(changes) => return fail_unstable_state(config, &changes),
                }
            }
            Err(failure) => match policy.pause_after_failure(disturbance_count(world)) {
                Some(pause) => pause,
                None => {
                    handle_unreadable_node(world, config, &failure)?;
                    // The node was damaged and has left the system, so start over with the others.
                    return read_until_settled(world, invariant_index, allowed);
                }
            },
        };
        world.run_for(pause)?;
    }
}

/// Decides whether one reading of a `survives` invariant is correct, differs only in ways that the system file lists in
/// `known`, or is wrong.
///
/// `wrong_since` carries, from call to call, the Unix time since which the readings have been wrong. A wrong line can
/// expire between two readings, which makes the later one look correct. The summary then lists such lines as not
/// checked.
fn grade_reading(
    world: &mut World<'_>,
    invariant_index: usize,
    reading: &InvariantReading,
    allowed: Option<&AllowedStates>,
    wrong_since: &mut Option<f64>,
) -> Grade {
    let config = &world.system().operator.states[invariant_index];
    let mismatches = find_mismatches(world, invariant_index, &reading.replicas, reading.unix_time, allowed);
    if !mismatches.is_empty() {
        wrong_since.get_or_insert(reading.unix_time);
        return if may_all_be_known(world.run(), config, &mismatches) {
            Grade::OnlyKnownDifferences
        } else {
            Grade::Wrong
        };
    }

    if let Some(earlier_time) = wrong_since.take()
        && !find_mismatches(world, invariant_index, &reading.replicas, earlier_time, allowed).is_empty()
    {
        world.record_gap(CoverageGap::ExpiredLines.with(&[&config.invariant.name]));
    }
    Grade::Correct
}

/// Reports a violation if the final reading of a `survives` invariant from [`read_until_settled`] has wrong lines, and
/// otherwise records what it tested. Differences that the system file lists in `known` do not stop the run, and their
/// lines are ignored from then on.
pub fn check_reading(
    world: &mut World<'_>,
    invariant_index: usize,
    reading: &InvariantReading,
    allowed: Option<&AllowedStates>,
) -> Result<(), Stop> {
    let config = &world.system().operator.states[invariant_index];
    let has_same_fingerprint =
        |one: &LineDifference, other: &LineDifference| one.kind == other.kind && one.how == other.how;
    // Ignoring some lines can uncover further differences, so compare again until none is left.
    loop {
        let mismatches = find_mismatches(world, invariant_index, &reading.replicas, reading.unix_time, allowed);
        if mismatches.is_empty() {
            record_passed_check(world, invariant_index, reading, allowed);
            return Ok(());
        }
        for mismatch in &mismatches {
            for group in mismatch.differences.chunk_by(has_same_fingerprint) {
                report_differences(world, config, mismatch, group)?;
                tracker_mut(world).skip_keys(invariant_index, group.iter().map(|difference| difference.key.clone()));
            }
        }
    }
}

/// The number of faults, admin tasks and server starts so far. If it is the same at two readings of a `survives`
/// invariant, nothing happened in between that the data had to survive.
pub fn activity_count(world: &World<'_>) -> u64 {
    let starts: u64 = world.machines().nodes().map(|node| u64::from(world.run().start_count(node))).sum();
    disturbance_count(world) + starts
}

/// The number of faults that were injected and of admin tasks that were started so far.
fn disturbance_count(world: &World<'_>) -> u64 {
    world.faults().injected_count() + tracker(world).admin_count()
}

/// Whether an interrupted operation seems to have taken effect in one `survives` invariant but not in another, on the
/// same node. `readings` has one entry for each such invariant.
pub fn has_node_in_mixed_state(world: &World<'_>, readings: &[InvariantReading], allowed: &AllowedStates) -> bool {
    if readings.len() < 2 || allowed.alternatives.len() < 2 {
        return false;
    }
    let nodes_differing_from = |alternative: usize| {
        let allowed = allowed.with_only_alternative(alternative);
        let mut nodes = BTreeSet::new();
        for (invariant_index, reading) in readings.iter().enumerate() {
            let mismatches =
                find_mismatches(world, invariant_index, &reading.replicas, reading.unix_time, Some(&allowed));
            nodes.extend(mismatches.iter().map(|mismatch| mismatch.node));
        }
        nodes
    };
    let not_in_old_state = nodes_differing_from(AllowedStates::BEFORE_OPERATION);
    let not_in_new_state = nodes_differing_from(AllowedStates::AFTER_OPERATION);
    let mut in_neither_state = not_in_old_state.intersection(&not_in_new_state);
    in_neither_state.next().is_some()
}

/// Whether a node has `stores = "part"`, so that it stores only some of the data.
fn is_shard(run: &RunState<'_>, node: usize) -> bool {
    run.system.nodes[node].stores == StoredData::Part
}

/// A line of a `survives` invariant may move between shards, so all shards are compared as one replica. Returns the
/// node under which their merged lines are stored, which is the first shard. Returns `None` if there are no shards, or
/// if all machines must print the same lines.
fn merged_shards_node(run: &RunState<'_>, config: &StateInvariant) -> Option<usize> {
    if config.requires_equal_replicas() { None } else { run.machines.nodes().find(|node| is_shard(run, *node)) }
}

/// Parses each node's output of a `survives` invariant into lines, and merges those of the shards. Lines that match the
/// invariant's `ignore` key are dropped, and counted for the summary.
pub fn parse_outputs(world: &mut World<'_>, config: &StateInvariant, outputs: &NodeOutputs) -> ReplicaLines {
    let merged_node = merged_shards_node(world.run(), config);
    let mut replicas = ReplicaLines::new();
    for (&node, output) in outputs {
        let (lines, ignored_kinds) = StateLines::parse(output, &config.ignore);
        for kind in &ignored_kinds {
            world.count_excuse(ExcuseTerm::IgnoredLines.with(&[&config.invariant.name, kind]));
        }
        if let Some(merged_node) = merged_node
            && is_shard(world.run(), node)
        {
            replicas.entry(merged_node).or_default().merge_shard(node, lines);
        } else {
            replicas.insert(node, lines);
        }
    }

    // If a shard did not respond, its lines would seem lost, so the shards cannot be compared.
    let queried_nodes = nodes_to_query(world.machines(), &config.invariant);
    let lacks_shard = queried_nodes.iter().any(|node| is_shard(world.run(), *node) && !outputs.contains_key(node));
    if lacks_shard && let Some(merged_node) = merged_node {
        replicas.remove(&merged_node);
    }
    replicas
}

/// Waits until no fault is active, no server is stopping or due to restart, and no admin command is running. It then
/// gives the running servers up to a second to open their ports.
fn wait_until_undisturbed(world: &mut World<'_>) -> Result<(), Stop> {
    let is_undisturbed = |world: &World<'_>| {
        let is_restart_pending = world.run().tasks().any(|(_, task)| matches!(task, Task::StartServer(_)));
        let has_fault = world.phase() == Phase::Work && (world.faults().any_active() || is_restart_pending);
        !has_fault && !world.servers().is_any_stopping() && !world.operator().has_running_commands()
    };
    // A server in a crash loop always has a restart pending. Stop waiting then, or the wait would last as long as the
    // faults.
    world.run_until(u64::MAX, &|world| is_undisturbed(world) || world.servers().node_in_crash_loop().is_some())?;

    let until_ns = world.deadline_after(SETTLE_TIME);
    let is_starting = |world: &mut World<'_>, node| world.servers().is_up(node) && world.is_listening(node).is_err();
    while world.now_ns() < until_ns && world.machines().members().into_iter().any(|node| is_starting(world, node)) {
        world.run_for(FIRST_PAUSE)?;
    }
    Ok(())
}

/// Runs the command of a `survives` invariant once for each node. Returns the parsed output, or the first failure.
///
/// From the start of the fault phase, exit status 99 reports a violation. During that phase, the failure of a node
/// whose files were corrupted is ignored, and that node is left out.
fn read_once(
    world: &mut World<'_>,
    config: &StateInvariant,
) -> Result<Result<InvariantReading, QueryError<CommandError>>, Stop> {
    let mut outputs = NodeOutputs::new();
    for node in nodes_to_query(world.machines(), &config.invariant) {
        let output_or_error = match world.start_operator_command(&config.invariant.command, node)? {
            Ok(program) => {
                let result = world.wait_for_command(program, STATE_COMMAND_TIMEOUT)?;
                if let Err(error) = &result
                    && world.programs().exit_code(program) == Some(VIOLATION_EXIT_CODE)
                    && world.phase() >= Phase::Work
                {
                    return world.fail_invariant(&config.invariant, node, error);
                }
                result
            }
            Err(error) => Err(error),
        };
        match output_or_error {
            Ok(output) => {
                outputs.insert(node, output);
            }
            // A node may refuse requests (`Excused::Silence`) exactly if one of its files was corrupted.
            Err(_) if world.run().is_excused(node, Excused::Silence) && world.phase() == Phase::Work => {}
            Err(error) => return Ok(Err(QueryError { node, error })),
        }
    }
    let replicas = parse_outputs(world, config, &outputs);
    Ok(Ok(InvariantReading { outputs, replicas, unix_time: latest_node_clock(world) }))
}

/// Returns an upper bound for the clocks of all nodes, as a Unix time in seconds. It includes every forward jump and
/// drift that a `clock` step has caused so far. Lines of a `survives` invariant that expire by then may be missing.
fn latest_node_clock(world: &mut World<'_>) -> f64 {
    let now_ns = world.now_ns();
    let run = world.run();
    let mut ahead_ns = EXPIRY_TOLERANCE.0 as f64;
    for (position, step) in run.plan.steps.iter().enumerate() {
        if let Action::Clock { by: jump, drift: drift_ppm, .. } = &step.action
            && run.took_effect(position)
        {
            let jump_ns = jump.0.max(0) as f64;
            let drift_ns = now_ns as f64 * (*drift_ppm).max(0) as f64 / 1e6;
            ahead_ns += jump_ns + drift_ns;
        }
    }
    (run.system.date_ns as f64 + now_ns as f64 + ahead_ns) / 1e9
}

/// Whether the output of a `survives` invariant could still change after this reading. There are two such cases:
///
/// * The clients are paused, and one of them may have a request in flight.
/// * The replicas differ during the fault phase, and the invariant allows that. One of them may be catching up.
fn may_still_change(world: &World<'_>, config: &StateInvariant, reading: &InvariantReading) -> bool {
    if world.has_clients() && tracker(world).are_clients_paused() {
        return true;
    }
    let mut neighbours = reading.replicas.values().zip(reading.replicas.values().skip(1));
    !config.requires_equal_replicas()
        && world.phase() == Phase::Work
        && neighbours.any(|(one, next)| !one.has_same_lines_as(next))
}

/// Stops the run without a verdict, because an invariant prints lines that keep changing while the clients are paused.
/// `changes` is a diff of those lines.
fn fail_unstable_state<T>(config: &StateInvariant, changes: &str) -> Result<T, Stop> {
    let name = &config.invariant.name;
    let remedy = "leave such lines out, or name them in `ignore`";
    fail("invariant-works", format!("`{name}` keeps changing while the clients stand still; {remedy}:{changes}"))
}

/// Handles a node for which an invariant's command still fails after the recovery time. If a step damaged the node's
/// files, removes it from the system and returns `Ok`. Otherwise reports a violation.
fn handle_unreadable_node(
    world: &mut World<'_>,
    config: &StateInvariant,
    failure: &QueryError<CommandError>,
) -> Result<(), Stop> {
    if remove_if_damaged(world, failure.node)? {
        return Ok(());
    }
    // A server that does not come back is the better explanation, so check that first.
    await_servers(world)?;
    world.fail_invariant(&config.invariant, failure.node, &failure.error)
}

/// Returns the lines of a `survives` invariant that are wrong, by node. It compares each replica with the `allowed`
/// states, if there are any. If the invariant requires the replicas to agree, it also compares them with each other.
/// Lines that expire by `unix_time` may be missing.
fn find_mismatches(
    world: &World<'_>,
    invariant_index: usize,
    replicas: &ReplicaLines,
    unix_time: f64,
    allowed: Option<&AllowedStates>,
) -> Vec<Mismatch> {
    let must_replicas_agree = world.system().operator.states[invariant_index].requires_equal_replicas();
    let no_keys = BTreeSet::new();
    let skipped_keys = tracker(world).skipped_keys(invariant_index).unwrap_or(&no_keys);
    let exemptions = Exemptions { now: unix_time, known_keys: skipped_keys };

    let mut mismatches = Vec::new();
    if let Some(allowed) = allowed {
        for (&node, lines) in replicas {
            mismatches.push(compare_with_allowed(
                allowed,
                invariant_index,
                node,
                lines,
                must_replicas_agree,
                exemptions,
            ));
        }
    }

    // The reference is the node that received the latest operations, or else the first one.
    let latest_target = tracker(world).reference_node().and_then(|node| replicas.get_key_value(&node));
    let reference = latest_target.or(replicas.first_key_value());
    if must_replicas_agree && let Some((&reference_node, reference_lines)) = reference {
        for (&node, lines) in replicas.iter().filter(|(node, _)| **node != reference_node) {
            let compared_with = format!("the copy on {}", world.machine_name(reference_node));
            let differences = lines.differences(&[reference_lines], exemptions);
            mismatches.push(Mismatch { node, shard: None, compared_with, differences });
        }
    }

    mismatches.retain(|mismatch| !mismatch.differences.is_empty());
    mismatches
}

/// Compares the `lines` that one node printed for a `survives` invariant with the states that it may be in. The result
/// has no differences if the lines match one of those states, or if nothing is known about the node.
fn compare_with_allowed(
    allowed: &AllowedStates,
    invariant_index: usize,
    node: usize,
    lines: &StateLines,
    must_replicas_agree: bool,
    exemptions: Exemptions<'_>,
) -> Mismatch {
    // If the state after an interrupted operation has random words, accept the values that this node has for them. That
    // state is always the last alternative.
    let adapted;
    let mut alternatives = allowed.lines_for_node(invariant_index, node, must_replicas_agree).unwrap_or_default();
    if let Some(varying) = allowed.varying_words.get(&(invariant_index, node))
        && let Some(after_operation) = alternatives.last_mut()
    {
        adapted = varying.adapt(after_operation, lines);
        *after_operation = &adapted;
    }

    let mut differences = lines.differences(&alternatives, exemptions);
    if allowed.is_partly_applied {
        for difference in &mut differences {
            difference.how = LineChange::HalfDone;
        }
    }
    // A missing line is only in the allowed states, and an unexpected one is only in `lines`.
    let find_shard = |difference: &LineDifference| {
        alternatives.iter().chain([&lines]).find_map(|candidate| candidate.source_node(difference))
    };
    let shard = differences.first().and_then(find_shard);
    Mismatch { node, shard, compared_with: allowed.description.clone(), differences }
}

/// Whether each of these wrong lines of a `survives` invariant may be a known failure, because its fingerprint matches
/// an entry in the system file's `known` list.
fn may_all_be_known(run: &RunState<'_>, config: &StateInvariant, mismatches: &[Mismatch]) -> bool {
    let differences = mismatches.iter().flat_map(|mismatch| &mismatch.differences);
    let fingerprints: BTreeSet<String> =
        differences.map(|difference| difference.fingerprint(&config.invariant.name)).collect();
    fingerprints.iter().all(|fingerprint| may_accept(&run.system.known, fingerprint))
}

/// Reports a `group` of wrong lines of a `survives` invariant that share one fingerprint as a violation, and stops the
/// run.
///
/// The run continues if the system file lists the fingerprint in `known`. Such an entry may also require a certain
/// cause. The cause is only clear when the run ends, so the report is then deferred.
fn report_differences(
    world: &mut World<'_>,
    config: &StateInvariant,
    mismatch: &Mismatch,
    group: &[LineDifference],
) -> Result<(), Stop> {
    let name = &config.invariant.name;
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
        if tracker_mut(world).defer_difference(fingerprint, node, fact.clone()) {
            world.withhold(SURVIVES, node, fact);
        }
    } else {
        world.record_fact(node, fact);
        return Err(Stop::Violated);
    }
    Ok(())
}

/// Records what a correct reading of a `survives` invariant has tested, for the summary and for later regression
/// checks.
///
/// It only counts as a test of `survives` if a fault, an admin task or a restart happened since the allowed states were
/// read. An empty state does not count as a test of any property.
fn record_passed_check(
    world: &mut World<'_>,
    invariant_index: usize,
    reading: &InvariantReading,
    allowed: Option<&AllowedStates>,
) {
    let config = &world.system().operator.states[invariant_index];
    let name = &config.invariant.name;
    let were_replicas_compared = config.requires_equal_replicas() && reading.replicas.len() > 1;
    // States from a control run have no activity count, so a comparison with them always counts as a test.
    let was_disturbed = allowed.is_some_and(|allowed| allowed.activity_count != Some(activity_count(world)));
    tracker_mut(world).record_whether_empty(invariant_index, &reading.replicas);

    for (&node, lines) in &reading.replicas {
        let alternatives =
            allowed.and_then(|allowed| allowed.lines_for_node(invariant_index, node, config.requires_equal_replicas()));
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
            tracker_mut(world).record_compared_kinds(invariant_index, kinds);
        }
        if were_replicas_compared {
            if has_lines {
                world.obligations().meet(ObligationKind::Invariant.qualified(name, Property::EqualAtRest.as_str()));
            }
            tracker_mut(world).record_compared_kinds(invariant_index, lines.unexpired_kinds(reading.unix_time));
        }

        if alternatives.is_some() || were_replicas_compared {
            world.record_fact(node, Fact::StateSurvived { name: Text::from(&name[..]), lines: lines.count() });
        }
    }
}
