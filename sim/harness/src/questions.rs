//! The questions that commands answer by running variants of a plan.
//!
//! | module | question |
//! |---|---|
//! | `blame` | does the failure need any fault? |
//! | `round` | is one round of the plan enough? |
//! | `diagnosis` | which step causes it? |
//! | `cause_proof` | do fresh seeds confirm that, and which other steps does it need? |
//! | `known_entry` | does the suggested entry for `known` accept it? |
//! | `explanation` | what else can the system say about it? |
//! | `choices` | does a choice in the system file matter? |
//! | `comparison_runs` | which steps matter, and which passing run is the nearest? |
//! | `shrinker`, `shrunk` | does a smaller plan fail in the same way? |
//! | `regression_plan` | did a passing run meet the conditions of the plan's original failure? |
//! | `regression_test` | which variant fails most often, and does a later build still have the bug? |
//! | `fix_confidence` | how likely are this many passes if the bug is not fixed? |

pub mod blame;
pub mod cause_proof;
pub mod choices;
pub mod comparison_runs;
pub mod diagnosis;
pub mod explanation;
pub mod fix_confidence;
pub mod known_entry;
#[cfg(test)]
mod oracle;
pub mod regression_plan;
pub mod regression_test;
pub mod round;
pub mod shrinker;
pub mod shrunk;
