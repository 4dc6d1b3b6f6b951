//! Situations in which a store is likely to fail, but which independent random steps rarely reach.
//!
//! Each function generates a group of steps that puts a region or a store into a general situation, such as a merge
//! whose target changes. All other details are random. The catalog's scenarios repeat a single situation, and random
//! plans mix them.
//!
//! | file | contents |
//! |---|---|
//! | `settings` | clusters, workloads and knobs in which situations occur |
//! | `focus` | the store and the key that most steps concern |
//! | `step_group` | steps that belong together |
//! | `regions` | corrects commands that could have no effect |
//! | `facts`, `effects` | the facts for which steps wait, and those that steps cause |
//! | `failpoints` | failpoints, and slow components |
//! | `faults` | faults of processes and of the network |
//! | `narrow` | faults that affect one kind of message, one task or one file |
//! | `outages` | a store that stays unavailable until all faults end |
//! | `merges` | merges that a store partly misses |
//! | `commands` | admin commands that race with each other and with faults |
//! | `requests` | requests that are delayed while their region changes |
//! | `cached` | cached regions |
//! | `elections` | regions that change their leader |
//! | `snapshots` | stores that need snapshots |
//! | `splits` | stores that learn about a split late |
//! | `stores` | stores that join and leave |
//! | `recovery` | unsafe recovery |
//! | `divergence` | unsafe recovery of regions that lag in different ways |
//! | `releases` | upgrades and rollbacks |

pub mod cached;
pub mod commands;
pub mod divergence;
pub mod effects;
pub mod elections;
pub mod facts;
pub mod failpoints;
pub mod faults;
pub mod focus;
pub mod merges;
pub mod narrow;
pub mod outages;
pub mod recovery;
mod regions;
pub mod releases;
pub mod requests;
pub mod settings;
pub mod snapshots;
pub mod splits;
pub mod step_group;
pub mod stores;
