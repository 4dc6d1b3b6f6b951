//! Executes sweeps, which test power losses at many crash points after a single run.
//!
//! The run kept the history of its disks and its client operations. For each crash point, all nodes receive the disks
//! that a power loss at that time could have left. They must then start, and hold every write acknowledged until then.
//!
//! Clocks and clients are not rewound, so a crash point that fails here is only a suspect. `run/controls/sweeps`
//! confirms it by rerunning the plan with an ordinary power loss.

use harness::plan::Nanos;
use machine::{cluster::HostId, disk::DiskModel};

use super::start::are_all_ready;
use crate::{
    run::{
        components::sweep::{SweepSnapshot, SweptPowerLoss},
        state::Stop,
        world::{
            World,
            data::{Agreement, ComparisonPurpose, PendingComparisons},
        },
    },
    spec::terms::CoverageGap,
};

/// The delay between restarting the servers after one of the power losses that a `sweep` step tests, and the first
/// check of their data.
const FIRST_CHECK_DELAY: Nanos = Nanos::millis(100);

/// The limit up to which the delay between two checks of the data doubles, after one of the power losses that a `sweep`
/// step tests.
const CHECK_DELAY_MAX: Nanos = Nanos::secs(2);

/// How the system recovered from one power loss.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Recovery {
    Complete,
    /// The servers answered, but not with the acknowledged writes.
    WrongData,
    /// A server crashed or did not answer.
    Failed,
}

/// Tests a power loss at every crash point that the plan's `sweep` steps chose. Returns the first power loss from which
/// the system does not recover, or `None` if it survives them all. Call this only after the run's other checks have
/// passed, because it replaces the disks.
pub fn check_all(world: &mut World<'_>) -> Result<Option<SweptPowerLoss>, Stop> {
    let sweeps = world.take_sweeps();
    if !sweeps.is_empty() {
        // Stop here if the run itself has a violation, so that it is not attributed to the first crash point.
        world.run_for(Nanos::ZERO)?;
    }

    // Each crash point has a different number, which selects the unsynced writes that survive.
    let mut survivor_choice = 0;
    for sweep in sweeps {
        let has_same_members = sweep.members.iter().map(|member| member.node).eq(world.machines().members());
        if !has_same_members {
            world.record_gap(CoverageGap::SweepAfterChange);
            continue;
        }

        for &at_ns in &sweep.power_losses_ns {
            survivor_choice += 1;
            match try_power_loss(world, &sweep, at_ns, survivor_choice) {
                Ok(Recovery::Complete) => world.count_passed_crash_point(),
                result @ (Ok(_) | Err(Stop::Violated | Stop::NeedsControl(_))) => {
                    return Ok(Some(SweptPowerLoss {
                        at_ns: at_ns - world.run().faults_began_ns(),
                        draw: survivor_choice,
                        members: sweep.members.iter().map(|member| world.machine_name(member.node)).collect(),
                        only: sweep.only_node.map(|node| world.machine_name(node)),
                        has_wrong_data: matches!(result, Ok(Recovery::WrongData)),
                    }));
                }
                Err(stop) => return Err(stop),
            }
        }
    }
    Ok(None)
}

/// Rewinds all disks to what a power loss at `at_ns` could have left, and restarts the servers. Returns whether they
/// recover with all the writes that were acknowledged by then. `survivor_choice` selects the surviving unsynced writes.
fn try_power_loss(
    world: &mut World<'_>,
    sweep: &SweepSnapshot,
    at_ns: u64,
    survivor_choice: u64,
) -> Result<Recovery, Stop> {
    world.cancel_all_starts();
    for member in &sweep.members {
        // If the sweep names one node, the others are only killed, and keep their unsynced writes.
        let loses_power = sweep.only_node.is_none_or(|node| node == member.node);
        let disk_model = if loses_power { world.system().limits.disk } else { DiskModel::Kill };
        world.kill_server(member.node)?;
        world.replace_disk(member.node, |cluster| {
            cluster.rewind(member.node as HostId, (&member.disk_history, at_ns), disk_model, survivor_choice)
        })?;
        world.choose_release(member.node, member.is_upgraded);
    }
    for member in &sweep.members {
        world.start_server(member.node)?;
    }

    // Rewind the ledger of acknowledged writes too, and restore it afterwards, even if the check stops the run.
    let current_ledger = world.recorder().with_state(|ledger| {
        let earlier_ledger = ledger.as_of(at_ns);
        std::mem::replace(ledger, earlier_ledger)
    });
    let result = await_recovery(world);
    world.recorder().with_state(|ledger| *ledger = current_ledger);
    result
}

/// Waits until all servers are ready and return the acknowledged writes, for at most the `recovery` timeout.
fn await_recovery(world: &mut World<'_>) -> Result<Recovery, Stop> {
    let deadline_ns = world.deadline_after(world.system().limits.recovery);
    let mut delay = FIRST_CHECK_DELAY;
    let mut comparisons = PendingComparisons::begin(world, ComparisonPurpose::Sweep);
    let mut recovery = Recovery::Failed;
    while world.now_ns() < deadline_ns {
        world.run_for(delay)?;
        delay = CHECK_DELAY_MAX.min(Nanos(2 * delay.0));
        if !are_all_ready(world, &mut comparisons)? || !comparisons.query(world)? {
            continue;
        }
        match comparisons.compare(world)? {
            Agreement::Right => return Ok(Recovery::Complete),
            Agreement::Wrong => return Ok(Recovery::WrongData),
            Agreement::Lagging => recovery = Recovery::WrongData,
        }
    }
    Ok(recovery)
}
