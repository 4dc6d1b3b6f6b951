//! The work that `reenact test` does outside the simulated runs of a test. The runs are in `workloads::test`.
//!
//! | module | purpose |
//! |---|---|
//! | `compile` | compiles Go and Rust tests on the host, once for all seeds |
//! | `baseline` | runs the test without the simulation, for comparison |
//! | `sharing` | records which instructions access shared memory, so that seeds stall threads only there |

pub mod baseline;
pub mod compile;
pub mod sharing;
