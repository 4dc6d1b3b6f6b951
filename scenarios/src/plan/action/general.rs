//! Converts the store's steps to those of the cluster runner. `Action` is released, so it keeps its own variants.

use super::Action;
use crate::{
    plan::Keep,
    sim_env::{
        CrashKeep,
        runner::{self, Action as General},
    },
};

impl Action {
    /// Returns the general form of a step, or `None` if only the store can execute it.
    pub(crate) fn to_general(&self) -> Option<General> {
        let release = |name: crate::plan::Release| runner::Release::new(name.as_str());
        Some(match self.clone() {
            Self::Bounce { node, keep, down } => General::PowerLoss { node, keep: crash_keep(keep), down },
            Self::Crash { node, keep } => General::Crash { node, keep: crash_keep(keep) },
            Self::Stop { node } => General::Stop { node },
            Self::Restart { node, release: to, prepared: true } => General::Restart { node, release: to.map(release) },
            Self::Restore {} => General::Restore {},
            Self::Upgrade { release: to, every, stores } => {
                General::Upgrade { release: release(to), every, nodes: stores }
            }
            Self::Wipe { node } => General::Wipe { node },
            Self::Lose { node } => General::Lose { node },
            Self::Pause { node, lasting } => General::Pause { node, lasting },
            Self::Resume { node } => General::Resume { node },
            Self::HoldTask { node, task, lasting } => General::HoldTask { node, task: task.to_string(), lasting },
            Self::Clock { node, drift_ppm, wall_step } => General::Clock { node, drift_ppm, wall_step },
            Self::Failpoint { node, site, action } => General::Failpoint { node, site, action },
            Self::Partition { sides, symmetric, lasting } => General::Partition { sides, symmetric, lasting },
            Self::Isolate { node, lasting } => General::Isolate { node, lasting },
            Self::Clog { from, to, lasting } => General::Cut { from, to, lasting },
            Self::SlowLink { from, to, delay, lasting } => General::SlowLink { from, to, delay, lasting },
            Self::Lossy { from, to, drop, duplicate, reorder, lasting } => {
                General::Lossy { from, to, drop, duplicate, reorder, lasting }
            }
            // The hook `select_messages` reads the kind and the key from the store's step.
            Self::Filter { action, from, to, delay, count, lasting, .. } => {
                let action = same_word(runner::FilterAction::ALL, action);
                General::Filter { action, message: None, from, to, delay, count, lasting }
            }
            Self::ResetConnections { node, with } => General::Reset { node, with },
            Self::ForgetConnections { node, with } => General::Forget { node, with },
            Self::DiskFault { node, kind, path, count, delay, lasting } => {
                General::DiskFault { node, kind: same_word(runner::DiskFault::ALL, kind), path, count, delay, lasting }
            }
            Self::HangDisk { node, lasting } => General::HangDisk { node, lasting },
            Self::DamageFile { node, path, lasting } => General::DamageFile { node, path, lasting },
            Self::RemoveFiles { node, path } => General::RemoveFiles { node, path },
            Self::UnreadableStats { node, lasting } => General::UnreadableStats { node, lasting },
            Self::PauseClients { lasting } => General::PauseClients { lasting },
            Self::Note {} => General::Note {},
            Self::Settle {} => General::Settle {},
            Self::Lift { node } => General::Lift { node },
            Self::Heal {} => General::Heal {},
            Self::Expect {} => General::Expect {},
            Self::Forbid {} => General::Forbid {},
            _ => return None,
        })
    }
}

fn crash_keep(keep: Keep) -> CrashKeep {
    match keep {
        Keep::Nothing => CrashKeep::Nothing,
        Keep::Prefix => CrashKeep::Prefix,
        Keep::Sectors => CrashKeep::Sectors,
        Keep::Everything => CrashKeep::Everything,
        Keep::Ext4 => CrashKeep::Ext4,
        Keep::Seeded => CrashKeep::Seeded,
    }
}

/// Returns the one of `all` that plans spell like `own`.
fn same_word<T: Copy + ToString>(all: &[T], own: impl ToString) -> T {
    let word = own.to_string();
    *all.iter().find(|general| general.to_string() == word).expect("the runner has the store's words")
}
