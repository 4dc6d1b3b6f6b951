//! Lists the values that the text fields of facts (the events that steps wait for) can have in a given system.
//!
//! A step that waits for any other value would never start, so commands use these lists to catch such mistakes.

use harness::system::Setup as _;
use histories::workload::Kind;
use machine::kernel::failable::Failable;

use super::{
    SystemFile,
    operator::{self, Admin},
};

/// The values of the `kind` field in the events that report an assertion: the kinds that programs report through the
/// Antithesis SDKs, and `command` for the result of an Antithesis test command.
const ASSERTION_KINDS: [&str; 6] =
    ["always", "always-or-unreachable", "sometimes", "reachable", "unreachable", "command"];

/// Returns every value that `field` of the event named `fact` can have in this system, so that a plan that waits for
/// any other value can be flagged. Returns `None` if the field holds free text, such as a path or a log line.
pub fn possible_values(system: &SystemFile, fact: &str, field: &str) -> Option<Vec<String>> {
    let admins = &system.operator.admins;
    let states = &system.operator.states;
    let machines = system.endpoints();

    let values: Vec<&str> = match (fact, field) {
        ("message-sent", "to") | ("message-received", "from") => {
            machines.iter().map(String::as_str).chain([operator::MACHINE]).collect()
        }
        ("admin-began" | "admin-step" | "admin-ended", "name") => admins.iter().map(|admin| &*admin.name).collect(),
        ("admin-step", "does") => admins.iter().flat_map(action_names).collect(),
        ("answered", "name") => system.operator.all_invariants().map(|invariant| invariant.name.as_str()).collect(),
        ("state-survived" | "state-differs", "name") => states.iter().map(|state| &*state.invariant.name).collect(),
        ("workload-began", "name") => Kind::ALL.iter().map(|kind| kind.as_str()).collect(),
        ("assertion-held" | "assertion-failed", "kind") => ASSERTION_KINDS.into(),
        ("calls" | "call-failed", "call") => Failable::ALL.map(Failable::name).into(),
        _ => return None,
    };
    Some(values.into_iter().map(str::to_owned).collect())
}

/// Returns the `do` value of each step in an `[admin.NAME]` table, such as `stop` or `run`.
fn action_names(admin: &Admin) -> impl Iterator<Item = &str> {
    admin.steps.iter().map(|step| step.action.name())
}
