//! The table `[test]` as a workload. The test runs alone, or after the faults of a system.

pub mod state;

use harness::{Plan, event::Text, evidence::Row, plan::Nanos};
use machine::{
    Program, Workspace,
    cluster::{Cluster, HostId},
};

use self::state::Test;
use super::found_if;
use crate::{
    check::TEST_CASES,
    facts::{self, Fact},
    run::{
        core::{Stop, fail},
        parts::{clients::has_asked, programs::Owner},
        world::{
            World,
            workload::{Happening, Printed, Stage, States, Status, Workload},
        },
    },
    spec::{
        Installed, Parsed, SystemFile,
        declared::Declared,
        files,
        obligations::{Obligation, Sort},
    },
};

pub(super) const KIND: super::Kind =
    super::Kind { table: None, read: |system, _| found_if(system.test.is_some(), OwnTest) };

const NAME: &str = "test";

/// The line that runs the compiled programs of the test, or the reason why they do not compile.
pub struct Compiled(pub Result<String, String>);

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
        let compiled = states.find::<Compiled>().and_then(|compiled| compiled.0.as_deref().ok());
        let test = Test::new(&plan.setup, compiled.unwrap_or_default());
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
        world.state_mut::<Test>().printed(printed.line);
        Ok(false)
    }

    fn note(&self, world: &mut World<'_>, happening: Happening<'_>) {
        if let Happening::MissingCall { host, call } = happening {
            world.state_mut::<Test>().misses(host, call);
        }
    }

    fn evidence(&self, world: &mut World<'_>, _: bool) -> Vec<(Row, u64)> {
        Vec::from_iter(world.state::<Test>().cases().map(|cases| (Row::Checked(TEST_CASES.to_owned()), cases)))
    }

    /// The machine notes no file of its own disk, on which the copy of the project lies.
    fn used_files(&self) -> Vec<String> {
        let copied = Workspace::copied(files::is_hidden_from_test).into_iter();
        let copied = copied.map(|path| if path.is_dir() { path.join("**") } else { path });
        copied.filter_map(|path| path.into_os_string().into_string().ok()).collect()
    }

    fn shell(&self, world: &World<'_>, host: usize, line: &str) -> Option<Program> {
        world.state::<Test>().command(world.machines(), host, line)
    }
}

/// The notes about the test of a run, if it has begun.
pub fn notes(world: &World<'_>) -> Option<state::Notes> {
    world.find_state::<Test>()?.notes()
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
    let line = match world.find_state::<Compiled>().map(|compiled| &compiled.0) {
        Some(Ok(line)) => line.clone(),
        Some(Err(why)) => return fail("test-compiles", why.clone()),
        None => test.line.clone(),
    };
    let phase = format!("seed {} is in the test", world.plan().seed);
    world.cluster().set_phase(&phase);
    let (state, around) = world.lend::<Test>();
    state.lay_out(around.core, host)?;
    let program = state.command(&around.core.machines, host, &line).expect("the machine has the copy");
    let id = world.run_as_root(host, Owner::Workload(NAME), &program)?;
    let until_ns = world.after(test.timeout);
    world.go_on(until_ns, &|world| world.programs().has_ended(id))?;
    world.end_all_lines()?;
    let known = &world.system().known;
    let ended = world.programs().exit_status(id).map(facts::Status::from).unwrap_or_default();
    let fact = match (world.programs().has_ended(id), ended.code) {
        (true, Some(0)) if world.state_mut::<Test>().cases() == Some(0) => {
            return fail("test-runs", "the test has run no case, so it proves nothing; correct its filter");
        }
        (true, Some(0)) => {
            Fact::TestEnded { failure: Text::from(""), site: String::new(), status: ended, cases: Vec::new() }
        }
        (true, Some(status)) => {
            world.state_mut::<Test>().failure(known, ended, &format!("exits with status {status}"), "exit")
        }
        (true, None) => world.state_mut::<Test>().failure(known, ended, "is ended by a signal", "signal"),
        (false, _) => world.state_mut::<Test>().failure(
            known,
            ended,
            &format!("has not ended after {} of simulated time", test.timeout),
            "timeout",
        ),
    };
    world.witness().meet(Sort::OwnTest.named(""));
    world.fact(host, fact);
    world.pause(Nanos::ZERO)
}
