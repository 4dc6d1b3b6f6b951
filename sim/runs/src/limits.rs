//! Names the kinds of bugs that a pass does not rule out.
//!
//! A run records those that apply to it, and the summary of a pass names them. `docs/limits.md` explains each one.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::evidence::{Evidence, Row};

/// A kind of bug that a pass does not rule out.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[expect(missing_docs, reason = "the manual explains them")]
pub enum Limit {
    MemoryOrder,
    OptionalFaults,
    MappedFiles,
    StorageFaults,
    LateLoops,
    SharedGlobals,
    LogFiles,
    InventedKeys,
    BankTransfers,
    ShardCopies,
    TestScripts,
    StoreDeadlines,
    KnownFailures,
    Excuses,
    UnarmedRuns,
    WeakenedChecks,
}

impl Limit {
    /// Returns the name of the limit in `docs/limits.md`.
    fn name(self) -> String {
        serde_json::json!(self).as_str().expect("it has no fields").to_owned()
    }
}

/// Returns the limits that runs have recorded.
pub fn recorded(evidence: &Evidence) -> BTreeSet<Limit> {
    evidence.rows().filter_map(|(row, _)| if let Row::Limit(limit) = row { Some(*limit) } else { None }).collect()
}

/// Returns the line that names the limits, or an empty string if there are none.
pub fn line(limits: &BTreeSet<Limit>) -> String {
    if limits.is_empty() {
        return String::new();
    }
    let names: Vec<String> = limits.iter().map(|limit| limit.name()).collect();
    format!("limits (docs/limits.md): {}\n", names.join(", "))
}
