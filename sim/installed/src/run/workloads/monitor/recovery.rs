//! Requires that the monitor's results go on after the faults, and that its `eventually` properties come true.

use harness::{
    check::Violation,
    plan::Nanos,
    run::{Failure, PATIENCE_FACTOR},
    verdict::Class,
};

use super::{
    Running,
    baseline::{self, Baseline},
    catch_up, properties,
};
use crate::{
    run::{
        state::Stop,
        workloads::programs,
        world::{World, workload::Stage},
    },
    spec::{
        monitor::{PROGRESS_CHECK, PropertyKind},
        terms::CoverageGap,
    },
};

/// A result within this time after the faults may come from a message that they had held back.
const QUIET: Nanos = Nanos::secs(1);

pub fn require_recovery(world: &mut World<'_>) -> Result<(), Stop> {
    catch_up(world)?;
    require_progress(world)?;
    require_each_invariant(world)?;
    require_each_answer(world)?;
    require_goals(world)
}

fn fresh_ns(world: &World<'_>) -> u64 {
    world.run().healed_ns() + QUIET.0
}

/// Waits until `is_done`. The clients of keys have finished, and an idle system may report nothing, so they work again.
fn work_until(world: &mut World<'_>, until_ns: u64, is_done: &dyn Fn(&World<'_>) -> bool) -> Result<(), Stop> {
    world.run_until(fresh_ns(world).min(until_ns), is_done)?;
    while !is_done(world) && world.now_ns() < until_ns {
        world.run_stage(Stage::MoreWork)?;
        let next_ns = world.deadline_after(QUIET).min(until_ns);
        world.run_until(next_ns, is_done)?;
    }
    catch_up(world)
}

/// Whether a property's results must go on. They may stop once all of the client's programs have exited.
fn must_go_on(world: &World<'_>, name: &str) -> bool {
    let states = programs::states(world);
    let have_finished = !states.is_empty() && states.iter().all(|(_, is_running)| !is_running);
    !have_finished && world.state::<Baseline>().properties.contains(name)
}

/// Returns what has not happened since the faults ended.
fn missing_progress(world: &World<'_>) -> Option<String> {
    let (running, baseline) = (world.state::<Running>(), world.state::<Baseline>());
    let states = programs::states(world);
    let is_silent = |host: &usize| running.checked_ns.get(host).is_none_or(|at_ns| *at_ns < fresh_ns(world));
    // If some programs wait without faults, as for a lock, others may wait after them. One may use only a lost machine.
    let needs_each = baseline.programs.len() == states.len() && !programs::has_lost_machine(world);
    for (position, (host, is_running)) in states.iter().enumerate() {
        if *is_running
            && is_silent(host)
            && baseline.programs.contains(&position)
            && (needs_each || states.iter().all(|(other, _)| is_silent(other)))
        {
            let machine = world.machine_name(*host);
            return Some(format!("the program on {machine} reported nothing that an invariant checks"));
        }
    }
    let is_expected =
        |(name, kind): &(String, PropertyKind)| *kind == PropertyKind::Invariant && must_go_on(world, name);
    let is_silent = running.checked_ns.values().all(|at_ns| *at_ns < fresh_ns(world));
    (is_silent && !world.system().client.has_program() && properties(world).iter().any(is_expected))
        .then(|| "no invariant checked anything".to_owned())
}

fn require_progress(world: &mut World<'_>) -> Result<(), Stop> {
    let Baseline { properties, programs, .. } = world.state();
    if properties.is_empty() && programs.is_empty() && !world.system().client.has_program() {
        world.record_gap(CoverageGap::NoProgressCheck);
    }
    let limit = world.system().limits.recovery;
    let until_ns = world.deadline_after(Nanos(limit.0 + QUIET.0));
    work_until(world, until_ns, &|world| missing_progress(world).is_none())?;
    match missing_progress(world) {
        Some(what) => {
            report(world, PROGRESS_CHECK, "no-progress", format!("{what} for {limit} after all faults ended"))
        }
        None => Ok(()),
    }
}

/// Returns an invariant that keeps checking the programs' events without faults, but has not done so since they ended.
fn silent_invariant<'a>(world: &World<'a>) -> Option<&'a String> {
    let states = programs::states(world);
    if states.is_empty() || states.iter().any(|(_, is_running)| !is_running) {
        return None;
    }
    let mut all = properties(world).iter().zip(&world.state::<Running>().results);
    let ((name, _), _) = all.find(|((name, kind), results)| {
        *kind == PropertyKind::Invariant
            && world.state::<Baseline>().of_programs.contains(name)
            && results.of_client_ns < Some(fresh_ns(world))
    })?;
    Some(name)
}

fn require_each_invariant(world: &mut World<'_>) -> Result<(), Stop> {
    if silent_invariant(world).is_none() {
        return Ok(());
    }
    let limit = Nanos(world.system().limits.recovery.0 * PATIENCE_FACTOR);
    let until_ns = world.deadline_after(limit);
    work_until(world, until_ns, &|world| silent_invariant(world).is_none())?;
    let Some(name) = silent_invariant(world) else { return Ok(()) };
    let detail = format!("no program reported an event that `{name}` checks for {limit} after all faults ended");
    report(world, PROGRESS_CHECK, "no-progress", detail)
}

/// One working client must not hide another that the servers ignore, even if neither reports facts.
fn require_each_answer(world: &mut World<'_>) -> Result<(), Stop> {
    let is_expected = world.state::<Baseline>().are_all_answered && world.faults().any_injected();
    if !is_expected || programs::states(world).is_empty() || programs::has_lost_machine(world) {
        return Ok(());
    }
    world.run_until(fresh_ns(world), &|_| false)?;
    let (before, limit) = (baseline::received(world), Nanos(world.system().limits.recovery.0 * PATIENCE_FACTOR));
    let until_ns = world.deadline_after(limit);
    work_until(world, until_ns, &|world| baseline::first_unanswered(world, &before).is_none())?;
    let Some(host) = baseline::first_unanswered(world, &before) else { return Ok(()) };
    let detail =
        format!("the program on {} got no answer for {limit} after all faults ended", world.machine_name(host));
    report(world, PROGRESS_CHECK, "no-progress", detail)
}

fn require_goals(world: &mut World<'_>) -> Result<(), Stop> {
    let (healed_ns, now_ns, limit) = (world.run().healed_ns(), world.now_ns(), world.system().limits.recovery);
    let goals = properties(world).iter().enumerate().filter(|(_, (_, kind))| *kind == PropertyKind::Eventually);
    let goals: Vec<(usize, &String)> = goals.map(|(position, (name, _))| (position, name)).collect();
    // A goal that held and was then broken must hold again.
    let since_ns = |position: usize| match &world.state::<Running>().results[position].latest {
        Some((_, Some(_))) => now_ns,
        _ => healed_ns,
    };
    let since_ns: Vec<u64> = (0..properties(world).len()).map(since_ns).collect();
    let has_held = |world: &World<'_>, (position, name): &(usize, &String)| {
        let earliest_ns = since_ns[*position].max(if must_go_on(world, name) { fresh_ns(world) } else { 0 });
        world.state::<Running>().results[*position].held_ns >= Some(earliest_ns)
    };
    work_until(world, now_ns + limit.0, &|world| goals.iter().all(|goal| has_held(world, goal)))?;

    let mut result = Ok(());
    for &(position, name) in goals.iter().filter(|goal| !has_held(world, goal)).collect::<Vec<_>>() {
        let start = format!("`{name}` did not come true within {limit} after all faults ended");
        match world.state::<Running>().results[position].latest.clone() {
            Some((at_ns, Some(why))) if at_ns >= healed_ns => {
                return report(world, name, "never-true", format!("{start}: {why}"));
            }
            _ if must_go_on(world, name) => {
                return report(
                    world,
                    name,
                    "silent",
                    format!("{start}: its events stopped, although they go on without faults"),
                );
            }
            _ => {
                let detail = format!("`{name}` had no result after the faults");
                result = Err(Stop::Failed(Failure { class: Class::Unarmed, check: "properties-checked", detail }));
            }
        }
    }
    result
}

fn report(world: &mut World<'_>, check: &str, rule: &'static str, detail: String) -> Result<(), Stop> {
    let violation = *Violation::new(rule, world.run().mask.hide(&detail));
    let now = world.stamp();
    world.recorder().report_violation(Violation { check: check.to_owned(), class: Class::Liveness, ..violation }, now);
    Err(Stop::Violated)
}
