//! Scenarios that re-enact upstream issues, one file per scenario.
//!
//! A scenario covers several *histories*, each of which describes one historic bug. Each history has a recipe for its
//! plans: a situation that random plans also use, in a cluster that suits it.

mod cache_split;
mod concurrent_split;
mod leader_change;
mod recipe;
mod snapshot_gc;
mod store_removal;
mod unsafe_recovery;
mod upgrade_rollback;

pub use harness::{GenerateOptions, History};

pub use self::{
    cache_split::CACHE_SPLIT, concurrent_split::CONCURRENT_SPLIT, leader_change::LEADER_CHANGE,
    snapshot_gc::SNAPSHOT_GC, store_removal::STORE_REMOVAL, unsafe_recovery::UNSAFE_RECOVERY,
    upgrade_rollback::UPGRADE_ROLLBACK,
};

/// A scenario of the store.
pub type Scenario = harness::Scenario<crate::Store>;
