//! Decides whether a run without a violation tested enough to count as a pass, and records what it could not check.

use harness::{event::Header, run::Failure, verdict::Class};

use crate::{
    check::unstated::FinishedRun,
    run::{
        components::{
            clients::OperationCounts,
            successes::{CALLS_PER_SUCCESS_MAX, HEALTHY_CALLS_MIN},
        },
        state::Stop,
        world::{World, workload::Stage},
    },
    spec::{knobs, terms::CoverageGap},
};

/// Stops a run that found no violation, but tested too little to count as a pass. For example, a log file never
/// appeared, or nearly all calls of a client function failed. Otherwise, it records what the run could not check.
pub fn require_sufficient_testing(world: &mut World<'_>) -> Result<(), Stop> {
    if !world.system().has_servers() {
        return Ok(());
    }
    world.servers().require_no_refused_call()?;
    ask_about_unstated_guarantees(world);
    // A workload that this run leaves out may read the other machines.
    if world.system().workload_tables.is_empty() || !world.plan().knobs.get(knobs::ONLY_KEYS) {
        world.ask_about_unread_replicas();
    }
    if let Some(detail) = world.servers().undecided_handler() {
        return Err(Stop::Failed(Failure {
            class: Class::Inconclusive,
            check: "signal-handler",
            detail: detail.into(),
        }));
    }
    world.logs().require_log_files(world.run())?;
    world.require_awaited_functions()?;
    world.run_stage(Stage::Sufficiency)?;
    require_successful_operations(world)?;
    record_gaps(world);
    Ok(())
}

fn ask_about_unstated_guarantees(world: &mut World<'_>) {
    let (plan, header) = (world.plan(), Header::new(world.machines().names().to_vec(), ""));
    let checkers = world.recorder().tallies().into_iter().map(|tally| tally.check).collect();
    let questions = world
        .recorder()
        .with_state(|ledger| FinishedRun { plan, header, events: ledger.history(), checkers }.questions());
    questions.into_iter().for_each(|question| world.obligations().ask(question));
}

/// Stops the run as `unarmed` (neither a pass nor a violation) if nearly all calls of some client function failed while
/// no fault was active.
fn require_successful_operations(world: &World<'_>) -> Result<(), Stop> {
    for (function, counts) in world.clients().counts() {
        let OperationCounts { begun_while_healthy: attempted, succeeded_while_healthy: succeeded, .. } = *counts;
        if attempted >= HEALTHY_CALLS_MIN && succeeded * CALLS_PER_SUCCESS_MAX < attempted {
            let name = function.name;
            let error = counts.last_error.as_ref().map(|error| format!(": {error}")).unwrap_or_default();
            return fail_as_unarmed(format!(
                "while no fault lasted, only {succeeded} of {attempted} {name}s succeeded{error}"
            ));
        }
    }
    Ok(())
}

/// Stops the run with the verdict `unarmed`, which is neither a pass nor a violation, because too few of its operations
/// worked. `detail` is the message.
pub fn fail_as_unarmed(detail: String) -> Result<(), Stop> {
    Err(Stop::Failed(Failure { class: Class::Unarmed, check: "operations-succeed", detail }))
}

/// Records, for the summary, what this run could not check, regardless of its workloads. For example, it cannot check
/// the data without a client, or match the `alarms` patterns if a server logged nothing.
fn record_gaps(world: &mut World<'_>) {
    if !world.statuses().any(|status| status.has_checks) {
        world.record_gap(CoverageGap::NoClient);
    }
    if world.plan().steps.is_empty() {
        world.record_gap(CoverageGap::NoFaults);
    }

    // List the functions that stopped working. For clients that take their operations from the run, `Stage::LastCalls`
    // has already covered them.
    let failing_functions: Vec<_> = world
        .clients()
        .successes()
        .stuck_functions()
        .map(|function| CoverageGap::AfterFaults.with(&[&function.name]))
        .collect();
    for gap in failing_functions {
        world.record_gap(gap);
    }

    if !world.system().alarms.is_empty() {
        for node in world.machines().members() {
            if !world.logs().has_printed(node) {
                world.record_gap(CoverageGap::SilentLog.with(&[&world.machine_name(node)]));
            }
        }
    }
}
