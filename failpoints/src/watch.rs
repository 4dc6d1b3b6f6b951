//! Lets a search decide whether a defect takes effect, even though no registry has switched it on.
//!
//! The search learns where each defect would first take effect, and can fork the run there. The watcher is
//! thread-local, so it sees all nodes of one simulation and no other simulation.

use std::cell::Cell;

use crate::Defect;

/// Decides about the defects that are off.
#[derive(Clone, Copy)]
pub struct Watcher {
    /// Whether the search is about this defect. Only then does the node evaluate its condition.
    pub watches: fn(&'static Defect) -> bool,
    /// The defect would act now. Returns whether it does.
    pub acts: fn(&'static Defect) -> bool,
}

thread_local! {
    static WATCHER: Cell<Option<Watcher>> = const { Cell::new(None) };
}

/// Sets the watcher of this thread.
pub fn set(watcher: Watcher) {
    WATCHER.set(Some(watcher));
}

/// Whether a defect that is off acts nevertheless.
#[inline]
pub(crate) fn acts(defect: &'static Defect, condition: impl FnOnce() -> bool) -> bool {
    WATCHER.get().is_some_and(|watcher| (watcher.watches)(defect) && condition() && (watcher.acts)(defect))
}
