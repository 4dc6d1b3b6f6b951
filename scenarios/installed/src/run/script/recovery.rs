//! The end of a run: all data is read, and a write must succeed again.

use harness::event::Text;

use super::{comeback::await_programs, invariants::ask_at_rest, start::check_ready, work::repeat_commands};
use crate::{
    facts::{Fact, excuse::Excused, frozen::NoRecovery},
    last_words::{cause, clauses, files},
    run::{
        core::Stop,
        parts::{disks::Disks, missing},
        world::{World, workload::Stage},
    },
    spec::terms::Gap,
};

/// Lets the checkers see whether the system has recovered.
pub fn recover(world: &mut World<'_>, disks: &Disks) -> Result<(), Stop> {
    // A task kills each program that takes too long.
    world.go_on(u64::MAX, &|world| !world.servers().is_any_stopping())?;
    lose_damaged(world, works)?;
    world.play(Stage::Healed)?;
    await_programs(world)?;
    world.play(Stage::Ready)?;
    world.have_clients_talked();
    world.play(Stage::Look)?;
    // A command that succeeds only now may also destroy data only now.
    if repeat_commands(world, disks)? {
        world.play(Stage::Look)?;
    }
    world.play(Stage::FinalReads)?;
    world.play(Stage::Finish)?;
    ask_at_rest(world)?;
    world.play(Stage::AtRest)?;
    world.end_all_lines()?;
    world.record_at_rest();
    if !world.recorder().has_violation() {
        world.have_clients_talked();
        world.play(Stage::LastCalls)?;
        // The bytes of the run's own questions do not count as talk.
        world.cluster().wire.forget_contacts();
    }
    Ok(())
}

/// Takes the damaged machines out of the system that do not pass `probe` in time.
pub fn lose_damaged(world: &mut World<'_>, probe: fn(&mut World<'_>, usize) -> Result<bool, Stop>) -> Result<(), Stop> {
    for node in world.machines().members() {
        if !world.core().is_excused(node, Excused::Silence) {
            continue;
        }
        let probed = world.persist(|world, _| Ok(if probe(world, node)? { Ok(()) } else { Err(()) }))?;
        if probed.is_err() {
            lose_if_damaged(world, node)?;
        }
    }
    Ok(())
}

/// Whether a damaged node is ready and gives its data, unless it is lost already.
fn works(world: &mut World<'_>, node: usize) -> Result<bool, Stop> {
    let mut has_answered = check_ready(world, node)?.is_ok();
    for data in world.data() {
        if has_answered && !world.machines().is_absent(node) {
            has_answered = data.probe(world, node)?;
        }
    }
    Ok(has_answered || world.machines().is_absent(node))
}

/// Takes a node that refuses to answer out of the system, if damage to its files excuses that. Returns whether it has.
pub fn lose_if_damaged(world: &mut World<'_>, node: usize) -> Result<bool, Stop> {
    let is_excused = world.core().is_excused(node, Excused::Silence) && !world.machines().is_absent(node);
    if is_excused {
        let name = world.name(node);
        world.gap(Gap::DamagedCopy.with(&[&name]));
        world.abandon(node)?;
    }
    Ok(is_excused)
}

/// Reports that a machine has not recovered, and ends the run. `message` is for the report, and `frozen` describes the
/// same failure for the fingerprint.
pub fn silent<T>(world: &mut World<'_>, node: usize, mut message: String, frozen: &NoRecovery) -> Result<T, Stop> {
    let ended = world.logs().last_reason(node).filter(|_| !world.servers().runs(node));
    let ended = ended.map_or_else(|| files(&frozen.reason), |lines| clauses(&lines));
    let site = format!("{}: {}{ended}", world.core().kind(node), cause(&frozen.reason));

    let explanation = missing::explanation(world.core(), world.programs(), node, &message);
    let missing_file = missing::removal(world.core(), node, &message).map(|removal| removal.path);
    // Earlier releases cut the headline from the message, and so left out an explanation that would have extended it.
    // This keeps their messages.
    if frozen.headline_ignores(&explanation) {
        message += &explanation;
    }

    let headline = Some(frozen.headline());
    world.fact(node, Fact::Silent { why: Text::from(message), site, missing_file, headline });
    Err(Stop::Violated)
}
