//! The table `[test]` as a workload. The test runs alone, or after the faults of a system.
//!
//! | module | contents |
//! |---|---|
//! | `surroundings` | its files, its user and its variables |
//! | `state` | its programs, its output and its failures |
//! | `released` | guesses the failures of a table that does not ask its runner for results |
//! | `stacks` | shows where a test hangs |
//! | `compile_error` | the reasons why a test does not compile |

pub mod compile_error;
mod released;
mod stacks;
pub mod state;
pub mod surroundings;

use harness::{Plan, cases::TestCase, evidence::Row, plan::Nanos};
use machine::{
    Program,
    cluster::{Cluster, HostId},
};

use self::{compile_error::CompileError, state::Test};
use super::found_if;
use crate::{
    check::TEST_CASES,
    run::{
        core::{Stop, fail},
        parts::{clients::has_asked, programs::Owner},
        world::{
            World,
            workload::{Happening, Printed, Stage, States, Status, Workload},
        },
    },
    runners::Commands,
    spec::{
        Installed, Parsed, SystemFile,
        declared::Declared,
        knobs,
        obligations::{Obligation, Sort},
        terms::{Gap, Relaxed},
    },
};

pub(super) const KIND: super::Kind =
    super::Kind { table: None, read: |system, _| found_if(system.test.is_some(), OwnTest) };

const NAME: &str = "test";

/// The commands of the test, or the reason why it does not compile.
pub struct Compiled(pub Result<Commands, CompileError>);

#[derive(Debug)]
struct OwnTest;

impl Declared for OwnTest {
    fn name(&self) -> &'static str {
        NAME
    }

    /// The test begins when all faults have ended.
    fn has_clients(&self) -> bool {
        false
    }

    fn obligations(&self, _: &Parsed) -> Vec<Obligation> {
        vec![Sort::OwnTest.named("")]
    }
}

impl Workload for OwnTest {
    fn prepare(&self, plan: &Plan<Installed>, states: &mut States) -> Result<(), Stop> {
        let compiled = states.find::<Compiled>().and_then(|compiled| compiled.0.as_ref().ok());
        let test = Test::new(&plan.setup, compiled);
        states.add(test.or_else(|error| fail("folder", format!("cannot open the project: {error}")))?);
        Ok(())
    }

    fn tune(&self, system: &SystemFile, cluster: &mut Cluster) {
        // Tests have this fix on every version of the kernel.
        cluster.wake_at_epoll_ctl();
        // With faults, a reset may well lose bytes. A test would be called flaky for it.
        cluster.wire.order_resets();
        if !system.has_servers() {
            cluster.preempt_goroutines();
        }
    }

    fn play(&self, world: &mut World<'_>, stage: Stage) -> Result<(), Stop> {
        match stage {
            Stage::Alone => run(world, 0),
            Stage::AtRest => run_after_faults(world),
            _ => Ok(()),
        }
    }

    fn status(&self, _: &World<'_>) -> Status {
        Status { changes_data_at_rest: true, has_checks: true, ..Status::default() }
    }

    fn printed(&self, world: &mut World<'_>, printed: &Printed<'_>) -> Result<bool, Stop> {
        let host = world.programs().place(printed.program).1;
        world.state_mut::<Test>().note_output(printed.at_ns);
        let lines = world.state_mut::<Test>().printed(printed.program, printed.line);
        lines.iter().try_for_each(|line| world.log(host, line, printed.at_ns))?;
        Ok(true)
    }

    fn note(&self, world: &mut World<'_>, happening: Happening<'_>) {
        if let Happening::MissingCall { host, call } = happening {
            world.state_mut::<Test>().misses(host, call);
        }
    }

    fn evidence(&self, world: &mut World<'_>, _: bool) -> Vec<(Row, u64)> {
        let test = world.state::<Test>();
        let known = test.known().iter().map(|fingerprint| (Row::Known(fingerprint.clone()), 1));
        known.chain(test.count().map(|cases| (Row::Checked(TEST_CASES.to_owned()), cases))).collect()
    }

    /// The machine notes no file of its own disk, on which the copy of the project lies.
    fn used_files(&self, world: &mut World<'_>) -> Vec<String> {
        let (test, around) = world.lend::<Test>();
        test.surroundings().used_files(around.core)
    }

    fn shell(&self, world: &World<'_>, host: usize, line: &str) -> Option<(Program, u32)> {
        world.state::<Test>().surroundings().command(world.machines(), host, line)
    }
}

/// The notes about the test of a run, if it has begun.
pub fn notes(world: &World<'_>) -> Option<state::Notes> {
    world.find_state::<Test>()?.notes()
}

/// The cases of the test of a run, if its runner has reported them.
pub fn cases(world: &World<'_>) -> Option<Vec<TestCase>> {
    world.find_state::<Test>()?.cases()
}

/// Runs the test of a system whose faults have ended.
fn run_after_faults(world: &mut World<'_>) -> Result<(), Stop> {
    let host = world.machines().client(0);
    // A check may have left the clients standing.
    world.cluster().pause(host as HostId, false);
    world.forget_contacts();
    run(world, host)?;
    if !world.machines().nodes().any(|node| has_asked(world.core(), node)) {
        let remedy = "give it the names of the machines in place of `localhost`, for example with `--env`";
        return fail("client-works", format!("the test never talked to a machine, so it proves nothing; {remedy}"));
    }
    world.note_test(true);
    Ok(())
}

fn run(world: &mut World<'_>, host: usize) -> Result<(), Stop> {
    let test = world.system().test.as_ref().expect("the system file has a test");
    let commands = match world.find_state::<Compiled>().map(|compiled| &compiled.0) {
        Some(Ok(commands)) => commands.clone(),
        Some(Err(why)) => return fail("test-compiles", why.to_string()),
        None => Commands::of_line(test.line.clone()),
    };
    let phase = format!("seed {} is in the test", world.plan().seed);
    world.cluster().set_phase(&phase);
    let (state, around) = world.lend::<Test>();
    state.begin(around.core, host, &commands)?;
    let has_ended = run_parts(world, host, &commands, test.timeout)?;
    world.end_all_lines()?;
    let (state, around) = world.lend::<Test>();
    state.conclude(around.core, around.programs, host);
    if !has_ended && world.state::<Test>().asks_for_results() {
        stacks::add(world, host)?;
    }
    let known = &world.system().known;
    let fact = world.state_mut::<Test>().verdict(test, known)?;
    if world.state::<Test>().count().is_none() {
        world.gap(Gap::NoCases);
    }
    for name in world.state::<Test>().retried() {
        world.count_excuse(Relaxed::RetriedCase.with(&[&name]));
    }
    world.witness().meet(Sort::OwnTest.named(""));
    world.fact(host, fact);
    world.pause(Nanos::ZERO)
}

/// Runs the programs of the test, as many at a time as it has threads. Returns whether all have ended in time.
fn run_parts(world: &mut World<'_>, host: usize, commands: &Commands, timeout: Nanos) -> Result<bool, Stop> {
    let parallel = commands.parallel_max.min(world.plan().knobs.get(knobs::TEST_THREADS)) as usize;
    let (mut waiting, mut running, mut until_ns) = (commands.parts.iter(), Vec::new(), None);
    // The plans of a table without results must end at their recorded time.
    let mut may_catch_up = world.state::<Test>().asks_for_results() && !world.system().has_servers();
    loop {
        running.retain(|id| !world.programs().has_ended(*id));
        if until_ns.is_some_and(|until_ns| world.now_ns() >= until_ns) {
            let stalled_ns = world.cluster().stall_totals().total_ns;
            let lost = Nanos(world.delays().total_ns().saturating_add(stalled_ns).min(timeout.0));
            if !std::mem::take(&mut may_catch_up) || lost == Nanos::ZERO {
                return Ok(running.is_empty() && waiting.len() == 0);
            }
            // Many delays can use up the timeout of a sound test. So they end, and it gets their time back.
            world.end_delays();
            until_ns = Some(world.after(lost));
        }
        for part in waiting.by_ref().take(parallel - running.len()) {
            let command = world.state::<Test>().surroundings().command(world.machines(), host, &part.line);
            let (program, user) = command.expect("the machine has the copy");
            let id = world.run_as(host, user, Owner::Workload(NAME), &program)?;
            world.state_mut::<Test>().started(id);
            running.push(id);
        }
        if running.is_empty() {
            return Ok(true);
        }
        let until_ns = *until_ns.get_or_insert_with(|| world.after(timeout));
        world.go_on(until_ns, &|world| running.iter().any(|id| world.programs().has_ended(*id)))?;
    }
}
