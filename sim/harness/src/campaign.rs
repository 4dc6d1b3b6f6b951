//! Runs many generated plans, sums up their results, and keeps their failures, for `run`, `test` and `fuzz`.
//!
//! | module | contents |
//! |---|---|
//! | `planned` | generates plans while the pool runs them, and stops early if the setup fails |
//! | `aimed_plans` | the recording run of a Rust system |
//! | `shard`, `intervals` | divides the seeds among processes, and stores sets of them |
//! | `tally`, `coverage` | totals per scenario, and totals over all runs |
//! | `exit_status` | decides whether a set of runs passed, failed or tested too little |
//! | `failure_text` | the text report of a failure |
//! | `save`, `overwrite` | writes the plan and the reports of a failure, unless that would replace another kind of file |
//! | `corpus` | the directory of a campaign |

pub(crate) mod aimed_plans;
pub(crate) mod corpus;
pub(crate) mod coverage;
pub(crate) mod exit_status;
pub(crate) mod failure_text;
pub(crate) mod intervals;
pub mod overwrite;
pub(crate) mod planned;
pub(crate) mod save;
pub(crate) mod shard;
pub(crate) mod tally;
