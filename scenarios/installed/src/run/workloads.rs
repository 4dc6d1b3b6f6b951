//! The workloads. Each one has a module with its state and its stages, and a row in [`KINDS`].
//!
//! | module | workload |
//! |---|---|
//! | `operations` | the states that must survive, and the operations without a model that change them |
//! | `keys` | the reads, writes and checks of `[client]` |
//! | `table` | the table `[workload.KIND]` that the plan has drawn |
//! | `test` | the table `[test]` |
//! | `template` | a test template of Antithesis |

pub mod keys;
pub mod operations;
mod table;
mod template;
pub mod test;

use std::sync::Arc;

use harness::plan::{Fields, PlanError};

use super::world::workload::Workload;
use crate::spec::{Installed, Parsed, declared::Registry};

/// All kinds of workloads. Traces depend on this order:
///
/// * `operations` compares the states before other clients go on.
/// * `keys` comes before `table`, because a machine that refuses a log may still give wrong keys.
/// * `test` and `template` may change any data, so they come last.
const KINDS: &[Kind] = &[operations::KIND, keys::KIND, table::KIND, test::KIND, template::KIND];

/// A kind of workload.
struct Kind {
    /// The name of its own table `[workload.NAME]`, if it has one. `spec::workloads::spot` finds that table.
    table: Option<&'static str>,
    /// Returns the workload, if the system file has it. It gets the other tables parsed, and the whole file.
    read: fn(&Parsed, &Fields<'_, '_>) -> Found,
}

type Found = Result<Option<Arc<dyn Workload>>, PlanError>;

impl Registry for Installed {
    type Workload = dyn Workload;

    fn tables() -> Vec<&'static str> {
        KINDS.iter().filter_map(|kind| kind.table).collect()
    }

    fn read(system: &Parsed, file: &Fields<'_, '_>) -> Result<Vec<Arc<dyn Workload>>, PlanError> {
        KINDS.iter().filter_map(|kind| (kind.read)(system, file).transpose()).collect()
    }
}

/// The result of `Kind::read` for a workload that the file has if `is_declared`.
fn found_if(is_declared: bool, workload: impl Workload + 'static) -> Found {
    Ok(is_declared.then(|| Arc::new(workload) as Arc<dyn Workload>))
}
