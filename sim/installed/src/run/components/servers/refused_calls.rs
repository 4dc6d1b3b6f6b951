//! Recognises a server that fails because the simulated kernel refuses a call that Linux has. That is not its bug.

use super::{Servers, Termination};
use crate::run::state::{RunState, Stop, fail};

/// The names of `ENOSYS` in the messages of common languages, in lower case.
const NAMES_OF_ENOSYS: [&str; 2] = ["function not implemented", "enosys"];

impl Servers {
    /// Returns whether a refused call explains the failure of a node's server. The run then has no verdict.
    pub(super) fn blame_refused_call(
        &mut self,
        run: &mut RunState<'_>,
        node: usize,
        termination: &Termination,
    ) -> bool {
        let refused: Vec<&str> = run.cluster.refusals().names().collect();
        let names_enosys = |line: &&String| NAMES_OF_ENOSYS.iter().any(|name| line.to_lowercase().contains(name));
        let Some(line) = termination.log_lines.iter().find(names_enosys).filter(|_| !refused.is_empty()) else {
            return false;
        };
        self.refused_call_failure.get_or_insert(format!(
            "`{}` fails with `{}`, and the simulated machine has refused `{}`; configure it to use other calls",
            run.machine_name(node),
            crate::log_tail::display_line(line),
            refused.join("`, `")
        ));
        true
    }

    /// Stops the run without a verdict if a server has failed because of a refused call.
    pub fn require_no_refused_call(&self) -> Result<(), Stop> {
        self.refused_call_failure.as_ref().map_or(Ok(()), |detail| fail("refused-call", detail))
    }
}
