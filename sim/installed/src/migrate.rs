//! Reads the system files and plans that earlier releases stored.
//!
//! | module | contents |
//! |---|---|
//! | `system_file` | the old names of keys and values |
//! | `plan` | the keys, knobs and steps that plans may still contain |
//! | `fingerprints` | what a failure was about, for a plan without `[recorded.failure]` |

pub mod fingerprints;
pub mod plan;
pub mod system_file;
#[cfg(test)]
mod tests;
