//! The store of the crate `node` as a system under test.
//!
//! ```text
//!  seed --catalog--> Plan --run--> cluster, clients, nemesis --> events --checkers--> Verdict
//! ```
//!
//! | module | contents |
//! |---|---|
//! | [`system`] | the tables that the harness needs |
//! | [`plan`] | steps, knobs, cluster and workload of a plan |
//! | [`catalog`] | scenarios that re-enact upstream issues |
//! | [`swarm`] | random plans over all faults and commands |
//! | `situations` | groups of steps that the catalog and the swarm share |
//! | [`sim_env`] | the simulator as the environment of a node |
//! | [`cluster`] | the processes of a plan |
//! | [`workload`] | the clients |
//! | [`nemesis`] | connects the store to the cluster runner |
//! | [`describe`] | readable descriptions of network frames, for traces |
//! | [`subjects`] | the replicas and keys that events concern, for reports |
//! | [`event`] | topics of events, and the events of clients |
//! | [`pattern`] | triggers that need several events |
//! | [`cluster_state`] | regions, leaders and replicas, and whether they have converged |
//! | [`check`] | the checkers |
//! | [`run`] | a run from boot to convergence |
//! | [`site`] | coverage marks of the checkers and the operator |
//! | [`budget`] | how many stores a plan may remove permanently |
//! | [`baseline`] | the raft-rs baseline, against which the benchmark measures speed |
//! | `forks` | tests many defects by forking a single run |
//! | [`mod@bench`] | the command `bench`, which measures speed |

pub mod baseline;
pub mod bench;
pub mod budget;
pub mod catalog;
pub mod check;
pub mod cluster;
pub mod cluster_state;
pub mod describe;
pub mod event;
mod forks;
pub mod nemesis;
pub mod pattern;
pub mod plan;
pub mod run;
pub mod sim_env;
pub mod site;
mod situations;
pub mod subjects;
pub mod swarm;
pub mod system;
pub mod workload;

pub use system::Store;
