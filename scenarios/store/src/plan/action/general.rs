//! Converts the store's steps to those of the cluster runner.

use super::{Action, General};

impl Action {
    /// Returns the general form of a step, or `None` if only the store can execute it.
    pub(crate) fn to_general(&self) -> Option<General> {
        Some(match self.clone() {
            Self::General(action) => action,
            Self::Restart { node, release, prepared: true } => General::Restart { node, release },
            Self::Upgrade { release, every, stores } => General::Upgrade { release, every, nodes: stores },
            // The hook `select_messages` reads the kind and the key from the store's step.
            Self::Filter { action, from, to, delay, count, lasting, .. } => {
                General::Filter { action, message: None, from, to, delay, count, lasting }
            }
            _ => return None,
        })
    }
}
