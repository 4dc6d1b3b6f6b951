//! The workloads. A workload issues operations to the system under test, and checks their results.
//!
//! Each workload is a module here and a row in [`KINDS`]. It implements [`Workload`], which the script calls in every
//! stage of a run. No workload imports another.
//!
//! | module | workload |
//! |---|---|
//! | `operations` | checks that the output of `survives` invariants only changes through operations |
//! | `keys` | reads and writes keys with the commands or the program in `[client]` |
//! | `table` | runs the `[workload.KIND]` table that the plan chose, such as a queue or a bank |
//! | `test` | runs the user's own test command, from `[test]` |
//! | `template` | runs an Antithesis test template |
//!
//! The script and the world see only the list of a system file's workloads. The search and the control runs still look
//! at the keys of particular ones.
//!
//! # Adding a workload
//!
//! Declare its module here, and add it to `KINDS`. The module defines three things:
//!
//! * A `KIND` constant names the `[workload.NAME]` table that the workload owns, and provides the function that parses
//!   it, using `spec::workloads::spot`. A file with such a table gets a client machine.
//! * `impl Declared` provides the name, says whether its programs change data on their own, and lists the obligations.
//!   By default, some run must call `world.obligations().meet(ObligationKind::Workload.named(NAME))` after its last
//!   check, or a pass proves nothing.
//! * `impl Workload` takes part in a run. Its only required method is `run_stage`, which can advance time. A simple
//!   workload verifies that its commands work in `Stage::Trial`, and checks the system in `Stage::AtRest`.
//!
//! `verify` in `keys/recovery.rs` is a short example. It runs a command on the client machine, and passes the `Result`
//! to `World::record_verdict`. The `client-agrees` checker reports an error as a violation, unless it looks like a
//! setup mistake and also occurs without faults. `fail` ends a run without a verdict.
//!
//! A stateful workload registers its state in `prepare`, and retrieves it by type. Workloads learn about each other
//! through `Status`.

pub mod keys;
pub mod monitor;
pub mod operations;
mod programs;
mod table;
mod template;
pub mod test;

use std::sync::Arc;

use harness::plan::{Fields, PlanError};

use super::world::workload::Workload;
use crate::spec::{Installed, ParsedSystem, declared::Registry};

/// All kinds of workloads, in the order in which they act in each stage of a run. Traces depend on this order:
///
/// * `operations` compares the states before the other clients resume.
/// * `keys` comes before `table`, because a machine that refuses to return a log may still return wrong keys.
/// * `test` and `template` may change any data, so they come after those.
/// * `monitor` must see the events of all others.
const KINDS: &[WorkloadKind] =
    &[operations::KIND, keys::KIND, table::KIND, test::KIND, template::KIND, programs::KIND, monitor::KIND];

/// Tells the parser of system files how to recognise one kind of workload.
struct WorkloadKind {
    /// The `NAME` of the `[workload.NAME]` table that belongs to this workload, if there is one. The workload finds the
    /// table with `spec::workloads::spot`.
    table: Option<&'static str>,
    /// Creates the workload if the system file uses it. Receives the tables that are already parsed, and the raw file.
    parse: fn(&ParsedSystem, &Fields<'_, '_>) -> ParseResult,
}

/// The result of looking for a workload in a system file: `None` if the file does not use it.
type ParseResult = Result<Option<Arc<dyn Workload>>, PlanError>;

impl Registry for Installed {
    type Workload = dyn Workload;

    fn tables() -> Vec<&'static str> {
        KINDS.iter().filter_map(|kind| kind.table).collect()
    }

    fn read(system: &ParsedSystem, file: &Fields<'_, '_>) -> Result<Vec<Arc<dyn Workload>>, PlanError> {
        KINDS.iter().filter_map(|kind| (kind.parse)(system, file).transpose()).collect()
    }
}

/// Implements [`WorkloadKind::parse`] for a workload that has nothing to parse: returns it if `is_used` is true.
fn include_if(is_used: bool, workload: impl Workload + 'static) -> ParseResult {
    if is_used { Ok(Some(Arc::new(workload))) } else { Ok(None) }
}
