//! The values that the text fields of facts can have in a system. A step that waits for any other value never begins.

use harness::system::Setup as _;
use histories::workload::Kind;
use machine::kernel::failable::Failable;

use super::{
    SystemFile,
    operator::{self, Admin},
};

/// The kinds of assertions that programs report, and that of a test template's command.
const ASSERTIONS: [&str; 6] = ["always", "always-or-unreachable", "sometimes", "reachable", "unreachable", "command"];

/// Returns all values of a field, or `None` if it holds free text, such as a path or a log line.
pub fn of(system: &SystemFile, fact: &str, field: &str) -> Option<Vec<String>> {
    let (admins, states) = (&system.operator.admins, &system.operator.states);
    let invariants = || system.operator.all_invariants().map(|invariant| invariant.name.as_str());
    let machines = system.endpoints();
    let values: Vec<&str> = match (fact, field) {
        ("message-sent", "to") | ("message-received", "from") => {
            machines.iter().map(String::as_str).chain([operator::MACHINE]).collect()
        }
        ("admin-began" | "admin-step" | "admin-ended", "name") => admins.iter().map(|admin| &*admin.name).collect(),
        ("admin-step", "does") => admins.iter().flat_map(step_words).collect(),
        ("answered", "name") => invariants().collect(),
        ("state-survived" | "state-differs", "name") => states.iter().map(|state| &*state.invariant.name).collect(),
        ("workload-began", "name") => Kind::ALL.iter().map(|kind| kind.as_str()).collect(),
        ("assertion-held" | "assertion-failed", "kind") => ASSERTIONS.into(),
        ("calls" | "call-failed", "call") => Failable::ALL.map(Failable::name).into(),
        _ => return None,
    };
    Some(values.into_iter().map(str::to_owned).collect())
}

fn step_words(admin: &Admin) -> impl Iterator<Item = &str> {
    admin.moves.iter().map(|step| step.action.word())
}
