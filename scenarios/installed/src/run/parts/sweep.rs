//! Keeps the histories of the disks at the steps `sweep`, and chooses the times of their power losses.

use std::collections::BTreeMap;

use harness::{Seed, Stream};
use machine::{
    cluster::{HostId, Past},
    record::Operation,
};
use serde::{Deserialize, Serialize};

use super::servers::Servers;
use crate::{
    run::core::{Core, NoEffect},
    spec::steps::Kind,
};

/// The sweeps of a run.
#[derive(Default)]
pub struct Sweep {
    kept: Vec<Kept>,
    /// The number of states that have passed.
    passed: u64,
}

/// The system at a step `sweep`.
pub struct Kept {
    pub members: Vec<Member>,
    /// The only machine that loses power.
    pub only: Option<usize>,
    /// The simulated times of the power losses, in their order.
    pub moments: Vec<u64>,
}

/// A machine at a step `sweep`, with the history of its disk.
pub struct Member {
    pub node: usize,
    pub is_upgraded: bool,
    pub past: Past,
}

/// A power loss of a sweep: its time, and the machines that it concerns.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Moment {
    /// The time since the steps began.
    pub at_ns: u64,
    /// The number of the draw of the surviving writes.
    pub draw: u64,
    /// The machines that ran, and the only one of them that has lost power.
    pub members: Vec<String>,
    pub only: Option<String>,
}

impl Sweep {
    pub fn new(core: &Core<'_>) -> Self {
        if core.plan.steps.iter().any(|step| step.action.sort() == Kind::Sweep) {
            core.recorder.with_state(|ledger| ledger.keep_history());
        }
        Self::default()
    }

    /// A step `sweep` takes effect. Returns the reason if it does nothing.
    pub fn keep(
        &mut self,
        core: &mut Core<'_>,
        servers: &Servers,
        states: u64,
        only: Option<usize>,
    ) -> Result<(), NoEffect> {
        let (mut members, mut first_ns) = (Vec::new(), core.began_ns());
        for node in core.machines.members() {
            if !servers.is_up(node) {
                return Err(NoEffect::MachineDown { machine: core.name(node) });
            }
            let past = core.cluster.past(node as HostId).ok_or(NoEffect::SharedVolume)?;
            first_ns = first_ns.max(servers.started_ns(node));
            members.push(Member { node, is_upgraded: core.is_upgraded(node), past });
        }
        let losing = members.iter().filter(|member| only.is_none_or(|node| node == member.node));
        let operations = losing.flat_map(|member| member.past.operations()).filter(|(at_ns, _)| *at_ns > first_ns);
        let stream = &mut Seed::new(core.plan.seed).split("sweep").split(self.kept.len() as u64).stream();
        let moments = moments(operations, states, stream);
        if moments.is_empty() {
            return Err(NoEffect::NoFileOperations);
        }
        self.kept.push(Kept { members, only, moments });
        Ok(())
    }

    pub fn note_pass(&mut self) {
        self.passed += 1;
    }

    pub fn passed(&self) -> u64 {
        self.passed
    }

    pub fn take(&mut self) -> Vec<Kept> {
        std::mem::take(&mut self.kept)
    }
}

/// Chooses the times of up to `count` power losses among file operations. The kinds of operations take turns, so that
/// writes do not crowd out a rename.
fn moments<'a>(operations: impl Iterator<Item = (u64, &'a Operation)>, count: u64, stream: &mut Stream) -> Vec<u64> {
    let mut kinds = BTreeMap::<&str, Vec<u64>>::new();
    for (at_ns, operation) in operations {
        let (kind, at_ns) = match operation {
            Operation::Write { .. } | Operation::WriteThroughMemory { .. } => ("write", at_ns),
            // The most is at stake just before a sync ends.
            Operation::Sync { .. } | Operation::SyncData { .. } | Operation::SyncRange { .. } => ("sync", at_ns - 1),
            Operation::Create { .. } | Operation::Link { .. } | Operation::Symlink { .. } => ("create", at_ns),
            Operation::Rename { .. } | Operation::Exchange { .. } => ("rename", at_ns),
            Operation::Remove { .. } | Operation::Length { .. } => ("remove", at_ns),
            _ => continue,
        };
        let times = kinds.entry(kind).or_default();
        times.extend((times.last() != Some(&at_ns)).then_some(at_ns));
    }
    kinds.values_mut().for_each(|times| stream.shuffle(times));
    let mut all: Vec<(usize, u64)> = kinds.into_values().flat_map(|times| times.into_iter().enumerate()).collect();
    all.sort_unstable();
    let mut chosen: Vec<u64> = all.into_iter().take(count as usize).map(|(_, at_ns)| at_ns).collect();
    chosen.sort_unstable();
    chosen.dedup();
    chosen
}
