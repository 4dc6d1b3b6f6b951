//! The work that `reenact test` does for the user's own test, apart from the simulated runs that check it. Those are in
//! `workloads::test`.
//!
//! | module | purpose |
//! |---|---|
//! | `compile` | compiles Go and Rust tests on the host, once for all seeds |
//! | `bytecode` | lets Python compile the project's modules once for all seeds |
//! | `survey` | finds the project's large directories once for all seeds |
//! | `baseline` | runs the test without the simulation, for comparison |
//! | `sharing` | records which instructions access shared memory, so that most seeds stall threads only there |

pub mod baseline;
pub mod bytecode;
pub mod compile;
pub mod sharing;
pub mod survey;
