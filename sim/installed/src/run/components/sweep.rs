//! Saves the history of the disks at each `sweep` step, and picks the times of the power losses to try.
//!
//! A sweep checks many power losses at the cost of one run. After the run's final checks, `run/phases/sweep` rewinds
//! the disks to each of these times, and checks that the system recovers from the result.

use std::collections::BTreeMap;

use harness::{Seed, Stream};
use machine::{
    cluster::{HostId, Past},
    record::Operation,
};
use serde::{Deserialize, Serialize};

use super::servers::Servers;
use crate::{
    run::state::{NoEffect, RunState},
    spec::steps::StepKind,
};

/// The disk histories that a run's `sweep` steps saved, from which power losses at earlier times are tried later.
#[derive(Default)]
pub struct Sweep {
    snapshots: Vec<SweepSnapshot>,
    /// The number of tried power losses from which the system recovered correctly.
    passed_states: u64,
}

/// Everything that one `sweep` step saved: the history of each node's disk, and the power losses to try.
pub struct SweepSnapshot {
    pub members: Vec<MemberSnapshot>,
    /// The only node that loses power, while the others are just killed. With `None`, all of them lose power.
    pub only_node: Option<usize>,
    /// The simulated times of the power losses to try, in ascending order.
    pub power_losses_ns: Vec<u64>,
}

/// A node as it was at a `sweep` step, from which its disk can be rewound to try an earlier power loss.
pub struct MemberSnapshot {
    pub node: usize,
    /// Whether the node was running the release from its `upgrade` key.
    pub is_upgraded: bool,
    /// The file operations on the node's disk, with which it can be rewound to an earlier time.
    pub disk_history: Past,
}

/// One power loss that a `sweep` step tried by rewinding the disks. If it fails, another run repeats it with ordinary
/// steps to confirm the failure.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SweptPowerLoss {
    /// The time of the power loss, counted from the start of the fault phase.
    pub at_ns: u64,
    /// The random number that selects which unsynced writes survive.
    pub draw: u64,
    /// The names of the nodes that were running.
    pub members: Vec<String>,
    /// The name of the only node that lost power. With `None`, all of them did.
    pub only: Option<String>,
    /// Whether the servers answered afterwards, but not with the acknowledged writes.
    #[serde(default)]
    pub has_wrong_data: bool,
}

impl Sweep {
    /// If the plan has a `sweep` step, tells the ledger of acknowledged client writes to keep its history, so that the
    /// ledger can be rewound along with the disks.
    pub fn new(run: &RunState<'_>) -> Self {
        if run.plan.steps.iter().any(|step| step.action.step_kind() == StepKind::Sweep) {
            run.recorder.with_state(|ledger| ledger.keep_history());
        }
        Self::default()
    }

    /// Carries out a `sweep` step: saves the history of every node's disk, and picks up to `states_max` earlier times
    /// for a power loss. These lie within the fault phase, and after the latest start of any server. With `only_node`,
    /// just that node will lose power.
    pub fn save_snapshot(
        &mut self,
        run: &mut RunState<'_>,
        servers: &Servers,
        states_max: u64,
        only_node: Option<usize>,
    ) -> Result<(), NoEffect> {
        let mut members = Vec::new();
        let mut earliest_ns = run.faults_began_ns();
        for node in run.machines.members() {
            if !servers.is_up(node) {
                return Err(NoEffect::MachineDown { machine: run.machine_name(node) });
            }
            let history = run.cluster.past(node as HostId).ok_or(NoEffect::SharedVolume)?;
            earliest_ns = earliest_ns.max(servers.started_ns(node));
            members.push(MemberSnapshot { node, is_upgraded: run.is_upgraded(node), disk_history: history });
        }

        let losing_power = members.iter().filter(|member| only_node.is_none_or(|node| node == member.node));
        let operations =
            losing_power.flat_map(|member| member.disk_history.operations()).filter(|(at_ns, _)| *at_ns > earliest_ns);
        let stream = &mut Seed::new(run.plan.seed).split("sweep").split(self.snapshots.len() as u64).stream();
        let times_ns = pick_power_loss_times(operations, states_max, stream);
        if times_ns.is_empty() {
            return Err(NoEffect::NoFileOperations);
        }
        self.snapshots.push(SweepSnapshot { members, only_node, power_losses_ns: times_ns });
        Ok(())
    }

    /// Counts a power loss that a sweep tried, and from which the system recovered correctly.
    pub fn note_pass(&mut self) {
        self.passed_states += 1;
    }

    /// Returns the number of power losses that sweeps tried, and from which the system recovered correctly.
    pub fn passed_states(&self) -> u64 {
        self.passed_states
    }

    /// Removes and returns the disk histories that the `sweep` steps saved.
    pub fn take_snapshots(&mut self) -> Vec<SweepSnapshot> {
        std::mem::take(&mut self.snapshots)
    }
}

/// Randomly picks up to `count` times for a power loss, each at one of the file `operations`, and returns them sorted.
/// The kinds of operations take turns, so that the many writes do not crowd out a rare rename.
fn pick_power_loss_times<'a>(
    operations: impl Iterator<Item = (u64, &'a Operation)>,
    count: u64,
    stream: &mut Stream,
) -> Vec<u64> {
    let mut times_by_kind = BTreeMap::<&str, Vec<u64>>::new();
    for (at_ns, operation) in operations {
        let (kind, at_ns) = match operation {
            Operation::Write { .. } | Operation::WriteThroughMemory { .. } => ("write", at_ns),
            // The most unsynced data is at risk just before a sync completes.
            Operation::Sync { .. } | Operation::SyncData { .. } | Operation::SyncRange { .. } => ("sync", at_ns - 1),
            Operation::Create { .. } | Operation::Link { .. } | Operation::Symlink { .. } => ("create", at_ns),
            Operation::Rename { .. } | Operation::Exchange { .. } => ("rename", at_ns),
            Operation::Remove { .. } | Operation::Length { .. } => ("remove", at_ns),
            _ => continue,
        };
        let times = times_by_kind.entry(kind).or_default();
        if times.last() != Some(&at_ns) {
            times.push(at_ns);
        }
    }

    // Sorting by rank within the shuffled kinds puts one time of each kind first, then a second of each, and so on.
    let mut ranked: Vec<(usize, u64)> = Vec::new();
    for mut times in times_by_kind.into_values() {
        stream.shuffle(&mut times);
        ranked.extend(times.into_iter().enumerate());
    }
    ranked.sort_unstable();

    let mut picked: Vec<u64> = ranked.into_iter().take(count as usize).map(|(_, at_ns)| at_ns).collect();
    picked.sort_unstable();
    picked.dedup();
    picked
}
