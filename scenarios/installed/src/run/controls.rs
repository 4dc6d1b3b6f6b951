//! Control runs: further runs of a plan, or of a variant of it, that answer a question about its own run.
//!
//! | module | contents |
//! |---|---|
//! | `blame` | decides by a control whether a failing command is a mistake of the system file |
//! | `symptoms` | decides by a control whether a failure needs the steps that wait for its own message |
//! | `sweeps` | decides by a control whether a state that has failed in a sweep shows a bug |
//! | `foresight` | finds by a control the state after an operation that a crash interrupts |
//! | `watchdogs` | decides by a control whether a long hold alone lets a program exit |

pub mod blame;
pub mod foresight;
pub mod sweeps;
pub mod symptoms;
pub mod watchdogs;
