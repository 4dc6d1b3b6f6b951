//! The workload that runs the user's own test command, such as `pytest`, from the `[test]` table of a system file.
//!
//! If the file has no servers, the test is the whole run, and the seed only varies how its threads are scheduled.
//! Otherwise the test runs on the first client machine after the faults end.
//!
//! | module | contents |
//! |---|---|
//! | `environment` | sets up the test's copy of the project, its user and its environment variables |
//! | `state` | collects the test's output and results, and turns them into failures |
//! | `stacks` | collects the thread stacks of a test that hangs |
//! | `compile_error` | describes why a test does not compile |

pub mod compile_error;
pub mod environment;
mod stacks;
pub mod state;

use harness::{
    Plan,
    cases::TestCase,
    evidence::{Row, Term},
    plan::Nanos,
};
use machine::{
    Bytecode, Program, Survey,
    cluster::{Cluster, HostId, ProgramId},
};

use self::{compile_error::CompileError, state::TestRun};
use super::{WorkloadKind, include_if};
use crate::{
    check::TEST_CASES,
    run::{
        components::{clients::any_client_contacted, programs::Owner},
        state::{Stop, fail},
        world::{
            World,
            workload::{Notification, OutputLine, Stage, Status, Workload, WorkloadStates},
        },
    },
    runners::{Selector, TestCommands},
    spec::{
        Installed, ParsedSystem, SystemFile,
        declared::Declared,
        knobs,
        obligations::{Obligation, ObligationKind},
        terms::{CoverageGap, UnmetReason},
        test::has_own_shuffle,
    },
};

/// Registers the test workload for every system file that has a `[test]` table.
pub(super) const KIND: WorkloadKind =
    WorkloadKind { table: None, parse: |system, _| include_if(system.test.is_some(), TestWorkload) };

/// The name under which the run routes the output of the test's programs to this workload.
const NAME: &str = "test";

/// The result of preparing the user's test on the host, before the run: the commands that run it, or the reason why it
/// does not compile. The run receives it in its initial [`WorkloadStates`].
pub struct CompiledTest(pub Result<TestCommands, CompileError>);

/// If a run's initial [`WorkloadStates`] have this, its test stops at the first case, or after [`IMPORT_TIME_MAX`].
pub struct OnlyImports;

/// The time that a test gets to import its modules, and the interval at which the run looks for its first case.
const IMPORT_TIME_MAX: Nanos = Nanos::secs(10);
const IMPORT_POLL: Nanos = Nanos::millis(5);

/// How often the run looks for new runners in a test's script before the timeout expires.
const PROCESS_CHECKS_PER_TIMEOUT: u64 = 16;

/// The workload that runs the user's own test command from `[test]`. Its state during a run is a [`TestRun`].
#[derive(Debug)]
struct TestWorkload;

impl Declared for TestWorkload {
    fn name(&self) -> &'static str {
        NAME
    }

    /// The test changes no data during the faults, because it only starts after them.
    fn has_clients(&self) -> bool {
        false
    }

    fn obligations(&self, _: &ParsedSystem) -> Vec<Obligation> {
        vec![ObligationKind::OwnTest.named("")]
    }
}

impl Workload for TestWorkload {
    fn prepare(&self, plan: &Plan<Installed>, states: &mut WorkloadStates) -> Result<(), Stop> {
        let commands = states.find::<CompiledTest>().and_then(|compiled| compiled.0.as_ref().ok());
        let bytecode = states.find::<Bytecode>().cloned().unwrap_or_default();
        let survey = states.find::<Survey>().cloned().unwrap_or_default();
        let test_run = TestRun::new(plan, commands, bytecode, survey)
            .or_else(|error| fail("folder", format!("cannot open the project: {error}")))?;
        states.add(test_run);
        Ok(())
    }

    fn configure_cluster(&self, _system: &SystemFile, cluster: &mut Cluster) {
        // Otherwise a connection reset may overtake the last bytes. That is acceptable among faults, but it would make
        // a correct test look flaky.
        cluster.wire.order_resets();
    }

    fn run_stage(&self, world: &mut World<'_>, stage: Stage) -> Result<(), Stop> {
        match stage {
            // Without servers, the test runs on the first machine.
            Stage::StandaloneTest => run_test(world, 0),
            Stage::AtRest => run_test_after_faults(world),
            _ => Ok(()),
        }
    }

    fn status(&self, _: &World<'_>) -> Status {
        Status { changes_data_at_rest: true, has_checks: true, ..Status::default() }
    }

    fn on_output_line(&self, world: &mut World<'_>, printed: &OutputLine<'_>) -> Result<bool, Stop> {
        let (_, host) = world.programs().owner_and_host(printed.program);
        let (test_run, context) = world.state_with_context::<TestRun>();
        test_run.follow_processes(context.run);
        let log_lines = test_run.handle_line(printed.program, printed.line, printed.at_ns);
        if test_run.take_case_boundary() && context.run.system.standalone_test().is_some() {
            context.run.cluster.add_case_boundary(printed.at_ns);
        }
        for line in &log_lines {
            world.append_to_log(host, line, printed.at_ns)?;
        }
        Ok(true)
    }

    fn on_notification(&self, world: &mut World<'_>, notification: Notification<'_>) {
        if let Notification::MissingCall { host, call } = notification {
            world.state_mut::<TestRun>().record_unsupported_call(host, call);
        }
    }

    fn evidence(&self, world: &mut World<'_>, _: bool) -> Vec<(Row, u64)> {
        let test_run = world.state::<TestRun>();
        let mut rows = Vec::new();
        for fingerprint in test_run.tolerated_fingerprints() {
            rows.push((Row::Known(fingerprint.clone()), 1));
        }
        if let Some(count) = test_run.case_count() {
            rows.push((Row::Checked(TEST_CASES.to_owned()), count));
        }
        if let Some(report) = test_run.report().filter(|_| has_own_shuffle(world.plan())) {
            let shuffle = Term::from(ObligationKind::Shuffle);
            let row = if report.has_workers {
                Row::Against(shuffle, UnmetReason::XdistWorkers.into())
            } else {
                Row::Varies(shuffle, UnmetReason::SameOrder.into(), report.order_hash as u16)
            };
            rows.push((row, 1));
        }
        rows
    }

    /// Lists the project files that the test depends on. A machine does not track the files on its own disk, which is
    /// where the test's copy of the project is.
    fn used_files(&self, world: &mut World<'_>) -> Vec<String> {
        let (test_run, context) = world.state_with_context::<TestRun>();
        test_run.environment().used_files(context.run)
    }

    fn enter_command(&self, world: &World<'_>, host: usize, line: &str) -> Option<(Program, u32)> {
        world.state::<TestRun>().environment().shell_command(world.machines(), host, line)
    }
}

/// Returns the details about the user's test that reports and later commands need, such as its output and its thread
/// stacks. Returns `None` if the run has no test, or did not get as far as starting it.
pub fn notes(world: &World<'_>) -> Option<state::TestNotes> {
    let mut notes = world.find_state::<TestRun>()?.notes()?;
    notes.python_stalls_ns.extend(world.delays().python_times_ns());
    notes.python_stalls_ns.sort_unstable();
    Some(notes)
}

/// Returns the names of the project's files whose modification times the user's test has seen, if the run has a test.
pub fn timed_files(world: &mut World<'_>) -> Vec<String> {
    if world.find_state::<TestRun>().is_none() {
        return Vec::new();
    }
    let (test_run, context) = world.state_with_context::<TestRun>();
    test_run.environment().timed_files(context.run)
}

/// Returns the modules that Python has compiled in a standalone test's copy of the project.
pub fn bytecode(world: &mut World<'_>) -> Bytecode {
    world.cluster().workspace_bytecode(0)
}

/// Returns the cases of the user's test with their outcomes, if the run has a test and its runner reported them.
pub fn cases(world: &World<'_>) -> Option<Vec<TestCase>> {
    world.find_state::<TestRun>()?.cases()
}

/// Runs the user's test on the first client machine, against servers that have recovered from the faults. If the test
/// passes without contacting any of them, the run stops without a verdict.
fn run_test_after_faults(world: &mut World<'_>) -> Result<(), Stop> {
    let host = world.machines().client(0);
    // A `check` step may have left the client machines paused.
    world.cluster().pause(host as HostId, false);
    world.forget_contacts();
    run_test(world, host)?;

    if !world.machines().nodes().any(|node| any_client_contacted(world.run(), node)) {
        let remedy = "give it the names of the machines in place of `localhost`, for example with `--env`";
        return fail("client-works", format!("the test never talked to a machine, so it proves nothing; {remedy}"));
    }
    world.note_test_activity(true);
    Ok(())
}

/// Runs the user's test on the simulated machine `host` until it exits or times out, and passes its result to the
/// checkers. Stops the run if the test failed.
fn run_test(world: &mut World<'_>, host: usize) -> Result<(), Stop> {
    let config = world.system().test.as_ref().expect("the system file has a test");
    let commands = match world.find_state::<CompiledTest>() {
        Some(CompiledTest(Ok(commands))) => commands.clone(),
        Some(CompiledTest(Err(error))) => return fail("test-compiles", error.to_string()),
        None => TestCommands::single(config.command_line.clone()),
    };
    if config.shuffles && Selector::for_test(config).is_none() {
        return fail("test-results", Selector::CANNOT_SHUFFLE.to_owned());
    }
    let progress = format!("seed {} is in the test", world.plan().seed);
    world.cluster().set_phase(&progress);
    let (test_run, context) = world.state_with_context::<TestRun>();
    test_run.prepare_machine(context.run, host, &commands)?;
    if world.find_state::<OnlyImports>().is_some() {
        return run_until_first_case(world, host, &commands);
    }

    let slowdown = world.plan().knobs.get(knobs::SLOW_CLOCK);
    if slowdown > 1 {
        world.slow_down_clock(host as HostId, slowdown);
    }
    let has_finished = run_programs(world, host, &commands, Nanos(config.timeout.0.saturating_mul(slowdown)))?;
    world.flush_partial_lines()?;
    let (test_run, context) = world.state_with_context::<TestRun>();
    test_run.collect_results(context.run, context.programs, host);
    if !has_finished {
        stacks::collect_stacks(world, host)?;
    }

    let known = &world.system().known;
    let verdict = world.state_mut::<TestRun>().verdict(config, known)?;
    if world.state::<TestRun>().case_count().is_none() {
        world.record_gap(CoverageGap::NoCases);
    }
    for runner in world.state::<TestRun>().idle_runners() {
        world.record_gap(CoverageGap::IdleRunner.with(&[runner]));
    }
    world.obligations().meet(ObligationKind::OwnTest.named(""));
    world.record_fact(host, verdict);
    // This stops the run if a checker reported a violation.
    world.run_for(Nanos::ZERO)
}

/// Runs the test's first program until it starts a case, exits, or has had [`IMPORT_TIME_MAX`].
fn run_until_first_case(world: &mut World<'_>, host: usize, commands: &TestCommands) -> Result<(), Stop> {
    let Some(part) = commands.parts.first() else { return Ok(()) };
    // Many images set this variable to keep a project clean, but this run writes only to a copy.
    let program = start_program(world, host, &format!("unset PYTHONDONTWRITEBYTECODE; {}", part.line))?;
    let deadline_ns = world.deadline_after(IMPORT_TIME_MAX);
    while world.now_ns() < deadline_ns
        && world.cluster().last_case_start_ns() == 0
        && !world.programs().has_exited(program)
    {
        world.run_for(IMPORT_POLL)?;
    }
    Ok(())
}

/// Runs the programs that make up the test, such as one binary per Go package, on the simulated machine `host`. The
/// `test-threads` knob limits how many run at once. Returns whether all of them exited within the timeout.
fn run_programs(world: &mut World<'_>, host: usize, commands: &TestCommands, timeout: Nanos) -> Result<bool, Stop> {
    let parallel_max = commands.parallel_max.min(world.plan().knobs.get(knobs::TEST_THREADS)) as usize;
    let mut not_started = commands.parts.iter();
    let mut running: Vec<ProgramId> = Vec::new();
    // The timeout counts from the start of the first programs.
    let mut deadline_ns = None;
    let mut may_extend_deadline = !world.system().has_servers();
    let mut delays_end_ns = Some(world.plan().knobs.get(knobs::DELAYS_END).0)
        .filter(|ns| *ns > 0 && world.system().standalone_test().is_some());

    loop {
        running.retain(|program| !world.programs().has_exited(*program));
        if delays_end_ns.take_if(|end_ns| world.now_ns() >= *end_ns).is_some() {
            world.end_delays();
            world.cluster().set_sync_time(0);
            if world.plan().knobs.get(knobs::PYTHON_LINES) && !running.is_empty() {
                return Ok(false);
            }
        }
        let (test_run, context) = world.state_with_context::<TestRun>();
        test_run.follow_processes(context.run);
        // A suite that still starts new cases does not hang.
        let case_deadline_ns = world.cluster().last_case_start_ns().saturating_add(timeout.0);
        deadline_ns = deadline_ns.map(|deadline_ns: u64| deadline_ns.max(case_deadline_ns));
        if deadline_ns.is_some_and(|deadline_ns| world.now_ns() >= deadline_ns) {
            let extension = total_injected_delay(world).min(timeout);
            if !may_extend_deadline || extension == Nanos::ZERO {
                return Ok(running.is_empty() && not_started.len() == 0);
            }
            // Injected delays can use up the timeout of a correct test. So stop them, and give their time back once.
            may_extend_deadline = false;
            world.end_delays();
            deadline_ns = Some(world.deadline_after(extension));
        }

        for part in not_started.by_ref().take(parallel_max - running.len()) {
            running.push(start_program(world, host, &part.line)?);
        }
        if running.is_empty() {
            return Ok(true);
        }
        let until_ns = *deadline_ns.get_or_insert_with(|| world.deadline_after(timeout));
        let mut until_ns = until_ns.min(delays_end_ns.unwrap_or(u64::MAX));
        if world.system().standalone_test().is_some() {
            // A script may start a runner that prints nothing for long.
            until_ns = until_ns.min(world.deadline_after(Nanos(timeout.0.div_ceil(PROCESS_CHECKS_PER_TIMEOUT))));
        }
        world.run_until(until_ns, &|world| running.iter().any(|program| world.programs().has_exited(*program)))?;
    }
}

/// The sum of all delays after system calls, and all stalls before instructions, that the run has injected so far. A
/// test that times out receives this much extra time.
fn total_injected_delay(world: &mut World<'_>) -> Nanos {
    let stalled_ns = world.cluster().stall_totals().total_ns;
    Nanos(world.delays().total_ns().saturating_add(stalled_ns))
}

/// Starts the next program of the test on the simulated machine `host`, by running the shell command `line` with the
/// test's user, directory and environment variables.
fn start_program(world: &mut World<'_>, host: usize, line: &str) -> Result<ProgramId, Stop> {
    let command = world.state::<TestRun>().environment().shell_command(world.machines(), host, line);
    let (program, user) = command.expect("the machine has the copy");
    let id = world.spawn_as(host, user, Owner::Workload(NAME), &program)?;
    world.state_mut::<TestRun>().record_start(id);
    Ok(id)
}
