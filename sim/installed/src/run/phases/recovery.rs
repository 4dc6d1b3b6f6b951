//! The recovery phase, which follows the faults. The servers must come back, return the right data, and accept writes.

use harness::event::Text;

use super::{fault_phase::retry_failed_commands, invariants, server_recovery::await_servers, start::check_ready};
use crate::{
    facts::{Fact, excuse::Excused, frozen::NoRecovery},
    log_tail::{file_clause, stable_cause},
    run::{
        components::{disks::PreparedDisks, missing_files},
        state::Stop,
        world::{World, workload::Stage},
    },
    spec::terms::CoverageGap,
};

/// Runs the phase after the faults: waits for the servers, retries failed admin commands, and takes the workloads
/// through their final reads and checks.
pub fn verify_recovery(world: &mut World<'_>, disks: &PreparedDisks) -> Result<(), Stop> {
    // This needs no deadline, because a scheduled task kills any server that takes too long to stop.
    world.run_until(u64::MAX, &|world| !world.servers().is_any_stopping())?;
    remove_unresponsive_damaged_nodes(world, serves_data)?;
    world.run_stage(Stage::Healed)?;
    await_servers(world)?;
    world.run_stage(Stage::Ready)?;

    // Remember whether the clients reached a server, before the script sends requests of its own.
    world.have_clients_talked();
    world.run_stage(Stage::InspectData)?;
    // An admin command that only succeeds now may destroy data now, so read the data again.
    if retry_failed_commands(world, disks)? {
        world.run_stage(Stage::InspectData)?;
    }
    world.run_stage(Stage::FinalReads)?;
    world.run_stage(Stage::Finish)?;

    invariants::check_at_rest(world)?;
    world.run_stage(Stage::AtRest)?;
    world.flush_partial_lines()?;
    world.record_at_rest();

    if !world.recorder().has_violation() {
        // Again, remember the clients' own contacts first.
        world.have_clients_talked();
        world.run_stage(Stage::LastCalls)?;
        // The script's own requests must not count as the clients having reached a server.
        world.cluster().wire.forget_contacts();
    }
    Ok(())
}

/// Retries `probe` on each node on which a `damage` step corrupted a file. A node for which it does not return true
/// within the `recovery` timeout is removed from the system.
pub fn remove_unresponsive_damaged_nodes(
    world: &mut World<'_>,
    probe: fn(&mut World<'_>, usize) -> Result<bool, Stop>,
) -> Result<(), Stop> {
    for node in world.machines().members() {
        if !world.run().is_excused(node, Excused::Silence) {
            continue;
        }
        let outcome = world.retry(|world, _| Ok(if probe(world, node)? { Ok(()) } else { Err(()) }))?;
        if outcome.is_err() {
            remove_if_damaged(world, node)?;
        }
    }
    Ok(())
}

/// Whether a node with a corrupted file is ready, and responds to reads of every workload's data. Also returns true if
/// the node has already left the system, so that the caller stops retrying.
fn serves_data(world: &mut World<'_>, node: usize) -> Result<bool, Stop> {
    let mut responds = check_ready(world, node)?.is_ok();
    for data in world.readable_data() {
        if responds && !world.machines().is_absent(node) {
            responds = data.probe(world, node)?;
        }
    }
    Ok(responds || world.machines().is_absent(node))
}

/// Removes an unresponsive node from the system if a `damage` step corrupted one of its files, because it is then
/// allowed to refuse requests. Returns whether it removed the node.
pub fn remove_if_damaged(world: &mut World<'_>, node: usize) -> Result<bool, Stop> {
    let is_damaged_member = world.run().is_excused(node, Excused::Silence) && !world.machines().is_absent(node);
    if is_damaged_member {
        let name = world.machine_name(node);
        world.record_gap(CoverageGap::DamagedCopy.with(&[&name]));
        world.abandon_damaged_node(node)?;
    }
    Ok(is_damaged_member)
}

/// Reports a liveness violation because a node did not recover, and stops the run. `message` is for the report, and
/// `frozen` describes the same failure in the fixed wording that fingerprints use.
pub fn report_no_recovery<T>(
    world: &mut World<'_>,
    node: usize,
    mut message: String,
    frozen: &NoRecovery,
) -> Result<T, Stop> {
    let mask = &world.run().mask;
    let frozen = frozen.map_texts(|text| mask.with_stand_ins(text));
    // `site` becomes part of the fingerprint. If the server has exited, its log tail tells this failure apart from
    // others.
    let site_details = match world.logs().last_error_line(node) {
        Some(log_tail) if !world.servers().is_running(node) => mask.clauses(&log_tail),
        _ => file_clause(&frozen.reason),
    };
    let site = format!("{}: {}{site_details}", world.run().machine_kind(node), stable_cause(&frozen.reason));

    let explanation = missing_files::explanation(world.run(), world.programs(), node, &message);
    let missing_file = missing_files::find_removal(world.run(), node, &message).map(|removal| removal.path);
    // Earlier releases derived the failure's headline from its message. They left out any explanation that would have
    // changed the headline, and this keeps their messages the same.
    if frozen.headline_ignores(&explanation) {
        message += &explanation;
    }

    let headline = Some(frozen.headline());
    world.record_fact(node, Fact::Silent { why: Text::from(message), site, missing_file, headline });
    Err(Stop::Violated)
}
