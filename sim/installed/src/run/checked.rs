//! Executes a run that ends in a verdict, and assembles its result. All of this happens in the isolated process,
//! except for writing the event file.
//!
//! Some failures cannot be classified from a single run. The response lists these as [`OpenQuestions`], and the calling
//! process settles them with control runs.

use std::{fs::File, os::unix::fs::OpenOptionsExt as _, path::Path};

use harness::{
    Outcome, Plan, RunOptions,
    evidence::Row,
    outcome,
    plan::written::WrittenBytes,
    recorder::withheld::WithoutViolation,
    run::{Ended, Failure, RUN_TIMEOUT},
    verdict::{Class, Verdict},
};
use machine::cluster::HostId;
use serde::{Deserialize, Serialize};

use super::{
    Job,
    components::servers::ServerFailure,
    controls::{sweeps, watchdogs::ExitDuringHold},
    enter, failures,
    final_disks::Destination,
    item_history, jump_counter,
    phases::{self, ScriptInputs, evidence::Releases},
    resolve_plan, stalls,
    state::{Phase, Stop, SuspectedMistake, fail},
    summary,
    used::{self, FailureState, RunNotes},
    users,
    workloads::{self, operations::StateOutputs},
    world::World,
};
use crate::spec::{Installed, secrets};

/// An isolated process's response to a job with [`Purpose::Test`](super::Purpose::Test): the run's result, and what
/// remains for the calling process to do.
#[derive(Serialize, Deserialize)]
pub struct CheckedRun {
    pub result: Outcome,
    /// The contents of the event file, if the options ask for one. The calling process writes it, because the isolated
    /// process cannot reach the user's files.
    events: Option<Vec<u8>>,
    pub questions: OpenQuestions,
}

impl CheckedRun {
    /// Returns the response for a run that could not be executed. `check` names what failed, and `detail` is the
    /// message.
    pub fn without_verdict(check: &str, detail: String) -> Self {
        Self { result: Outcome::harness(check, detail), events: None, questions: OpenQuestions::default() }
    }

    /// Writes the event file, if the options ask for one. If that fails, the error replaces the run's result.
    pub fn write_events(&mut self, options: &RunOptions) {
        if let Some((path, events)) = options.events.as_ref().zip(self.events.take())
            && let Err(error) = std::fs::write(path, events)
        {
            self.result = Outcome::harness("files", format!("cannot write {}: {error}", path.display()));
        }
    }
}

/// The findings of a run that need a control run (a rerun with a changed plan) before the verdict is final. If the run
/// is itself a control that looks for the state after an operation, this also carries that state.
#[derive(Default, Serialize, Deserialize)]
pub struct OpenQuestions {
    /// A command failed that has never succeeded, so the cause may be a mistake in the system file instead of a bug.
    pub possible_mistake: Option<SuspectedMistake>,
    /// The first power loss that failed among those that `sweep` steps tried by rewinding the disks. A run with an
    /// ordinary power loss at the same time must confirm the failure.
    pub sweep_suspect: Option<sweeps::SweptPowerLoss>,
    /// A program exited cleanly while one of its threads was suspended for long, so its watchdog may have stopped it.
    pub exit_during_hold: Option<ExitDuringHold>,
    /// For each thread that was killed in what may have been an endless loop, a poll of the event loop before that.
    pub polls_before_kills: Vec<u64>,
    /// Whether an endless loop ended the run.
    pub has_endless_loop: bool,
    /// The outputs of the invariants after an uninterrupted operation. It is set only if this is the control run for a
    /// `begin` step, which starts that operation.
    pub state_after_operation: Option<StateOutputs>,
}

/// The outcome of taking a run through its phases. A violation is not included, because the event recorder holds it.
struct ScriptEnd {
    /// Whether the run got through all of its phases.
    is_complete: bool,
    /// The error that left the run without a verdict, if any.
    failure: Option<Failure>,
    /// Set if the violation may be a mistake in the system file.
    possible_mistake: Option<SuspectedMistake>,
    /// The first power loss that failed among those that `sweep` steps tried by rewinding the disks.
    sweep_suspect: Option<sweeps::SweptPowerLoss>,
}

/// Lists of the host's files, which go into a run's result to say which files it used. They are read before the run,
/// because creating the machines replaces this process's root file system.
struct HostListings {
    /// The files in the directories of the system's first release and of the one that it upgrades to.
    releases: Releases,
    /// The names of the files and directories that are mounted into containers.
    mounted: Vec<String>,
    /// The names of the entries in the system file's directory that programs see in `/here`.
    project: Vec<String>,
}

/// Runs a plan to a verdict in this isolated process. `original_plan` still has references in place of its variables'
/// values, and is the plan that the result records.
///
/// For the `enter` command, the process exits when the user leaves, and this returns only on an error.
pub fn run_inside(original_plan: &Plan<Installed>, options: &RunOptions, job: &Job) -> Result<CheckedRun, Stop> {
    let plan = &resolve_plan(original_plan, job);

    // Everything that needs the host's file system comes before `create_world`. That includes the transcript of system
    // calls, which this process writes itself because it can be too large for memory.
    let transcript = options.record.as_deref().map(create_file).transpose()?;
    let listings = HostListings {
        releases: Releases::list(&plan.setup.paths),
        mounted: used::mounted_files(&plan.setup),
        project: used::project_listing(&plan.setup),
    };
    let destination = job.final_disks.open();
    let user_session = job.enter_request.as_ref().map(enter::EnterSession::new).transpose();
    let user_session = user_session.or_else(|error| fail("files", format!("cannot reach the user: {error}")))?;

    let mut world = job.create_world(plan, options)?;
    world.set_enter_session(user_session);
    if let Some(file) = transcript {
        world.cluster().transcribe(file);
    }

    let end = run_script(&mut world, job.script_inputs(options));
    if world.has_enter_session() {
        return Err(Stop::Failed(serve_user_after_run(&mut world, end)));
    }
    build_response(&mut world, original_plan, job, end, listings, destination)
}

/// Creates the file for a transcript on the host. Only its owner may read it, because it has the raw data of every
/// call. If that fails, the run ends without a verdict.
fn create_file(path: &Path) -> Result<File, Stop> {
    let file = File::options().write(true).create(true).truncate(true).mode(0o600).open(path);
    file.or_else(|error| fail("files", format!("cannot write {}: {error}", path.display())))
}

/// Takes the run through all of its phases. If it passes, checks that it tested enough, and then tries the power losses
/// that its `sweep` steps picked.
fn run_script(world: &mut World<'_>, inputs: ScriptInputs<'_>) -> ScriptEnd {
    let played = match phases::run_all_phases(world, inputs) {
        Ok(()) => phases::endless_loops::await_suspect(world),
        Err(Stop::ObserverDone) if world.computations().has_stopped() => {
            world.abandon_plan().and_then(|()| phases::endless_loops::await_suspect(world)).and(Err(Stop::ObserverDone))
        }
        Err(stop) => Err(stop),
    };
    let mut end = ScriptEnd { is_complete: played.is_ok(), failure: None, possible_mistake: None, sweep_suspect: None };

    let played = played.and_then(|()| phases::sufficiency::require_sufficient_testing(world));
    let events = world.close_event_feed();
    // A sweep rewinds the disks. If it finds a suspect, the failures that it caused belong to that suspect's run.
    let before_sweeps = if played.is_ok() { world.server_failures() } else { Vec::new() };
    let checked = played.and_then(|()| phases::sweep::check_all(world));
    match checked {
        Ok(suspect) => end.sweep_suspect = suspect,
        Err(Stop::Violated | Stop::ObserverDone) => {}
        Err(Stop::NeedsControl(possible_mistake)) => {
            if world.recorder().has_violation() {
                end.possible_mistake = Some(possible_mistake);
            }
        }
        Err(Stop::Failed(failure)) => {
            // An endless loop in a server that was ready becomes a violation. Any other failure leaves no verdict.
            if let Err(failure) = phases::endless_loops::report(world, failure) {
                end.failure = Some(users::flag_root_refusal(world, failure));
            }
        }
    }
    // The user of `enter` still needs the machines.
    if (end.is_complete || world.recorder().has_violation())
        && !world.has_enter_session()
        && let Err(Stop::Failed(failure)) = phases::event_invariants::check_all(world, &events)
        && !world.recorder().has_violation()
    {
        end.failure.get_or_insert(failure);
    }
    if report_withheld_failures(world, &end, before_sweeps) {
        return ScriptEnd { is_complete: end.is_complete, failure: None, possible_mistake: None, sweep_suspect: None };
    }
    end
}

/// Adds the failures that did not end the run, such as a panic that a server survived. Returns whether one of them
/// becomes the verdict. It may also explain why the run could not continue.
fn report_withheld_failures(world: &mut World<'_>, end: &ScriptEnd, before_sweeps: Vec<ServerFailure>) -> bool {
    if end.sweep_suspect.is_some() {
        return world.report_withheld(before_sweeps, WithoutViolation::NewFails);
    }
    if end.is_complete || world.recorder().has_violation() {
        let failures = world.server_failures();
        return world.report_withheld(failures, WithoutViolation::AnyFails);
    }

    // A run that real time has ended would not repeat.
    let is_repeatable = |failure: &Failure| failure.check != RUN_TIMEOUT && failure.check != users::NEEDS_USER;
    if !end.failure.as_ref().is_some_and(is_repeatable) || world.run().phase() == Phase::Start {
        return false;
    }
    let mut failures = world.server_failures();
    failures.retain(|failure| world.run().phase() >= Phase::Work || !failure.termination.may_be_setup_mistake());
    world.report_withheld(failures, WithoutViolation::NewFails)
}

/// Tells the user of the `enter` command how the run ended, and keeps executing their commands until they leave.
/// Returns only with an error: either the simulation cannot continue, or the run must be repeated as an ordinary user.
fn serve_user_after_run(world: &mut World<'_>, end: ScriptEnd) -> Failure {
    let outcome = match end.failure {
        Some(failure) if failure.check == users::NEEDS_USER => return failure,
        Some(failure) => format!("has no verdict ({})", failure.detail),
        None if world.recorder().has_violation() || end.sweep_suspect.is_some() => "has failed".to_owned(),
        None if !world.system().operator.event_invariants.is_empty() => "has ended".to_owned(),
        None => "has passed".to_owned(),
    };
    enter::serve_after_run(world, &outcome)
}

/// Assembles the isolated process's response after a run: the verdict, the counts of what the run did and checked, and
/// the findings that need a control run. After a violation, it adds the nodes' disks, and notes for shrinking and
/// explaining the failure.
fn build_response(
    world: &mut World<'_>,
    original_plan: &Plan<Installed>,
    job: &Job,
    end: ScriptEnd,
    listings: HostListings,
    destination: Destination,
) -> Result<CheckedRun, Stop> {
    let stamp = world.stamp();
    world.recorder().finish(stamp);
    let mut record = world.recorder().recorded();
    failures::add_machine_kind_and_step(world.run(), &mut record);
    item_history::add(world.run(), &job.mask, &mut record);
    record.operations += world.unrecorded_operations();

    let used_files = [used::files_used_by_run(world, job), listings.mounted].concat();
    record.evidence.extend(phases::evidence::rows(world, &listings.releases, end.is_complete));
    if world.plan().scenario != harness::plan::vocabulary::HAND_WRITTEN && world.system().has_faults {
        record.evidence.extend(world.pairs().rows(world.system()));
    }
    record.evidence.extend(summary::evidence_rows(world));
    record.evidence.extend(used_files.iter().map(|name| (Row::Used(name.clone()), 1)));

    world.cluster().end_transcript().or_else(|error| fail("files", error.to_string()))?;
    let trace_hash = world.cluster().trace().0.hash;
    let failed_node = record.violation.as_ref().and_then(|record| record.violation.node);
    let events = record.file.take().map(|contents| secrets::hide_in_event_file(contents, &job.mask));
    let ended = Ended { steps: stamp.step, trace_hash, simulated_ns: stamp.time_ns, failure: end.failure };
    // The result must be the same for a plan and for its saved form.
    let counts_all_jumps = world.cluster().counts_all_jumps();
    let plan = jump_counter::plan_as_run(Plan { recorded: None, ..original_plan.clone() }, counts_all_jumps);
    let mut result = Outcome::new(&plan, ended, record);
    require_scenario_steps(&plan, &mut result);
    result.cases = workloads::test::cases(world);
    let (total, parts) = world.cluster().written_hashes();
    result.written = Some(WrittenBytes::new(total, parts));
    result.disk_bytes = world.cluster().disk_bytes();

    if result.verdict.class.is_violation() {
        let notes =
            RunNotes { used: used_files, listing: listings.project, swept: job.swept.clone(), ..failure_notes(world) };
        result.notes = outcome::SystemNotes::new(&notes);
        let failed_node = failed_node.and_then(|node| world.system().nodes.get(usize::from(node)));
        let failed = failed_node.map(|node| node.name.clone());
        let disks =
            world.machines().nodes().map(|node| (world.machine_name(node), world.cluster().image(node as HostId)));
        let state = FailureState { plan: plan.to_string(), disks: Default::default(), failed };
        destination.store(state, disks, &mut result);
    } else {
        let compared = workloads::operations::compared_line_kinds(world);
        let case_starts_ns = world.cluster().case_starts_ns();
        if !compared.is_empty() || !case_starts_ns.is_empty() || counts_all_jumps {
            result.notes = outcome::SystemNotes::new(&RunNotes {
                compared,
                case_starts_ns,
                counts_all_jumps,
                ..RunNotes::default()
            });
        }
    }
    result.losses = std::mem::take(&mut world.cluster().losses.happened);

    let questions = OpenQuestions {
        possible_mistake: end.possible_mistake,
        sweep_suspect: end.sweep_suspect,
        exit_during_hold: world.servers().exit_during_hold().cloned(),
        polls_before_kills: world.computations().polls_before_kills(),
        has_endless_loop: world.cluster().endless_loop().is_some(),
        state_after_operation: workloads::operations::take_control_result(world),
    };
    Ok(CheckedRun { result, events, questions })
}

/// A random plan has many steps that miss, but a named scenario has only those that it is about.
fn require_scenario_steps(plan: &Plan<Installed>, result: &mut Outcome) {
    if result.verdict.class == Class::Pass
        && plan.setup.named_scenario(&plan.scenario).is_some()
        && let Some(idle) = result.stats.idle_steps.first()
    {
        let Verdict { step, time_ns, trace, .. } = result.verdict;
        let detail = format!("step {} (`{}`) did nothing: {}", idle.step, idle.kind, idle.why);
        result.set_verdict(Verdict::new(Class::Unarmed, "steps-took-effect", detail, step, time_ns, trace));
    }
}

/// Collects what later commands need to shrink and explain a failure, such as the steps that took effect and the
/// threads' delays. The caller fills in `used`, `listing` and `swept`.
fn failure_notes(world: &mut World<'_>) -> RunNotes {
    let stall_totals = world.cluster().stall_totals();
    let stalls = stalls::describe(world);
    let positions = 0..world.plan().steps.len();
    let now = world.stamp();
    RunNotes {
        effective: positions.clone().filter(|position| world.run().took_effect(*position)).collect(),
        targets: positions.filter_map(|position| Some((position, world.run().target_node(position)?))).collect(),
        timings: world.run().step_timings().collect(),
        has_lost_writes: world.run().journal.has_lost_writes(),
        recovery: world.run().journal.recovery_cost(now),
        function: world.servers().crashed_in().map(str::to_owned),
        delays: world.delays().count() + stall_totals.count,
        longest_delay_ns: world.delays().longest_ns().max(stall_totals.longest_ns),
        ignores_time: world.system().standalone_test().is_some() && !world.cluster().has_timed_main_thread(),
        groups_of_delays: stall_totals.groups,
        stalls,
        case_starts_ns: world.cluster().case_starts_ns(),
        counts_all_jumps: world.cluster().counts_all_jumps(),
        test: workloads::test::notes(world),
        timed: workloads::test::timed_files(world),
        ..RunNotes::default()
    }
}
