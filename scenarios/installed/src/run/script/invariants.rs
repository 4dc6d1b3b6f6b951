//! Asks the invariants while no fault lasts: before the first one, and at rest. Each command must succeed then.

use harness::plan::Nanos;

use super::{recovery::lose_if_damaged, requests::QueryError};
use crate::{
    check::number,
    last_words::shown,
    run::{
        core::{CommandError, Core, Phase, Stop, fail},
        parts::invariants::{ANSWER_MAX, Answer, OBJECTION, nodes_to_ask},
        world::World,
    },
    spec::operator::{Invariant, Property},
};

/// The answers of all nodes, or the node without one and its error.
type Round = Result<Vec<Answer>, QueryError<CommandError>>;

/// Asks all nodes until all answer, and agree if they have to.
pub fn ask_at_rest(world: &mut World<'_>) -> Result<(), Stop> {
    world.go_on(u64::MAX, &|world| !world.questions().are_open())?;
    world.system().operator.invariants.iter().try_for_each(|invariant| settle(world, invariant))?;
    world.pause(Nanos::ZERO)
}

fn settle(world: &mut World<'_>, invariant: &Invariant) -> Result<(), Stop> {
    let last = world.persist(|world, _| {
        let round = ask_round(world, invariant)?;
        let is_equal = |round: &Vec<Answer>| round.iter().all(|(_, _, value)| *value == round[0].2);
        let may_lag = invariant.holds.contains(&Property::EqualAtRest);
        Ok(if round.as_ref().is_ok_and(|round| !may_lag || is_equal(round)) { Ok(round) } else { Err(round) })
    })?;
    let is_first = world.phase() != Phase::Healed;
    let round = match last.clone().unwrap_or_else(|last| last) {
        Err(QueryError { node, error }) if is_first => {
            return never_holds(world.core(), invariant, node, &format!("fails: {error}"));
        }
        Err(QueryError { node, .. }) if lose_if_damaged(world, node)? => return settle(world, invariant),
        Err(QueryError { node, error }) => return world.fail_invariant(invariant, node, &error),
        Ok(round) => round,
    };
    if is_first && last.is_err() {
        let values: Vec<String> = round.iter().map(|(_, _, value)| format!("`{}`", shown(value))).collect();
        return never_holds(world.core(), invariant, round[0].0, &format!("differs: {}", values.join(", ")));
    }
    for answer in round {
        if is_first {
            demand_form(world.core(), invariant, &answer)?;
        }
        world.record_answer(invariant, answer, !is_first);
    }
    if invariant.holds.contains(&Property::AtMostOne) && !is_first {
        let again = ask_round(world, invariant)?.unwrap_or_default();
        again.into_iter().for_each(|answer| world.record_answer(invariant, answer, false));
    }
    Ok(())
}

/// Asks each node once during a check, in which no other questions are open. Returns whether all answer, and agree if
/// they have to.
pub fn hold_now(world: &mut World<'_>, invariant: &Invariant) -> Result<bool, Stop> {
    let Ok(round) = ask_round(world, invariant)? else { return Ok(false) };
    let is_equal = round.iter().all(|(_, _, value)| *value == round[0].2);
    round.into_iter().for_each(|answer| world.record_answer(invariant, answer, false));
    Ok(is_equal || !invariant.holds.contains(&Property::EqualAtRest))
}

fn ask_round(world: &mut World<'_>, invariant: &Invariant) -> Result<Round, Stop> {
    let mut round = Vec::new();
    for node in nodes_to_ask(world.machines(), invariant) {
        let asked_ns = world.now_ns();
        let program = world.start_command(&invariant.command, node)?;
        let reply = match program {
            Ok(program) => match world.wait_for(program, ANSWER_MAX)? {
                Err(why) if world.programs().status(program) == Some(OBJECTION) && world.phase() >= Phase::Work => {
                    return world.fail_invariant(invariant, node, &why);
                }
                reply => reply,
            },
            Err(why) => Err(why),
        };
        match reply {
            Ok(value) => round.push((node, asked_ns, value.trim().to_owned())),
            Err(error) => return Ok(Err(QueryError { node, error })),
        }
    }
    Ok(Ok(round))
}

/// Refuses a first answer with which the invariant could never fail.
fn demand_form(core: &Core<'_>, invariant: &Invariant, (node, _, value): &Answer) -> Result<(), Stop> {
    if invariant.holds.contains(&Property::NeverFalls) && number(value).is_none() {
        return never_holds(core, invariant, *node, &format!("prints `{}`, which is no number", shown(value)));
    }
    if invariant.holds.contains(&Property::EqualAtRest) && value.is_empty() {
        return never_holds(core, invariant, *node, "prints nothing that could be compared");
    }
    Ok(())
}

fn never_holds(core: &Core<'_>, invariant: &Invariant, node: usize, problem: &str) -> Result<(), Stop> {
    let name = &invariant.name;
    let machine = core.name(node);
    fail("invariant-works", format!("before any fault, the invariant `{name}` of `{machine}` {problem}"))
}
