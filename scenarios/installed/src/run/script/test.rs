//! Runs the test of the table `test`, alone or after the faults of a system.

use harness::{event::Text, plan::Nanos};
use machine::cluster::HostId;

use super::Props;
use crate::{
    facts::Fact,
    run::{
        core::{Phase, Stop, Task, fail},
        parts::{clients::has_asked, programs::Owner},
        world::World,
    },
    spec::{knobs, obligations::Sort},
};

/// The whole run of a test without a system.
pub fn play_alone(world: &mut World<'_>, props: Props<'_>) -> Result<(), Stop> {
    let (plan, core) = (world.core.plan, &mut world.core);
    core.enter(Phase::Work);
    core.cluster.set_sync_time(plan.knobs.get(knobs::SYNC_TIME).0);
    crate::run::parts::delays::begin(core);
    props.halt.into_iter().for_each(|at| core.at(at, Task::Halt));
    run(world, 0, props)
}

/// Runs the test of a system whose faults have ended, if it has one.
pub fn run_after_faults(world: &mut World<'_>, props: Props<'_>) -> Result<(), Stop> {
    let host = world.core.machines.client(0);
    if world.core.system.test.is_none() {
        return Ok(());
    }
    // A check may have left the clients standing.
    world.core.cluster.pause(host as HostId, false);
    world.clients.has_talked(&world.core);
    world.core.cluster.wire.forget_contacts();
    run(world, host, props)?;
    if !world.core.machines.nodes().any(|node| has_asked(&world.core, node)) {
        let remedy = "give it the names of the machines in place of `localhost`, for example with `--env`";
        return fail("client-works", format!("the test never talked to a machine, so it proves nothing; {remedy}"));
    }
    world.faults.note_test(true);
    Ok(())
}

fn run(world: &mut World<'_>, host: usize, props: Props<'_>) -> Result<(), Stop> {
    let test = world.core.system.test.as_ref().expect("the system file has a test");
    let line = match props.compiled {
        Some(Ok(line)) => line,
        Some(Err(why)) => return fail("test-compiles", why.clone()),
        None => &test.line,
    };
    world.core.cluster.set_phase(&format!("seed {} is in the test", world.core.plan.seed));
    world.test.lay_out(&mut world.core, host)?;
    let program = world.test.command(&world.core.machines, host, line).expect("the machine has the copy");
    let id = world.programs.run_as(&mut world.core, (host, 0), Owner::Test, &program)?;
    let until_ns = world.core.after(test.timeout);
    world.go_on(until_ns, &|world| world.programs.has_ended(id))?;
    world.end_all_lines()?;
    let known = &world.core.system.known;
    let fact = match (world.programs.has_ended(id), world.programs.status(id)) {
        (true, Some(0)) if world.test.cases() == Some(0) => {
            return fail("test-runs", "the test has run no case, so it proves nothing; correct its filter");
        }
        (true, Some(0)) => Fact::TestEnded { failure: Text::from(""), site: String::new() },
        (true, Some(status)) => world.test.failure(known, &format!("exits with status {status}"), "exit"),
        (true, None) => world.test.failure(known, "is ended by a signal", "signal"),
        (false, _) => {
            world.test.failure(known, &format!("has not ended after {} of simulated time", test.timeout), "timeout")
        }
    };
    world.core.witness.meet(Sort::OwnTest.named(""));
    world.core.fact(host, fact);
    world.pause(Nanos::ZERO)
}
