//! Passes the failpoint of a step to a server, and recognises the panics that it causes.
//!
//! fail-rs reads `$FAILPOINTS` only when a program starts, so turning a point on or off takes a restart. A server gets
//! one point at a time. So each call of [`EVALUATION`] is a hit of that point, unless the user turns on others.

use std::collections::BTreeSet;

use harness::run::FAILPOINTS_VARIABLE;
use machine::{Program, cluster::HostId};

use crate::{
    check::evidence::ObligationStatus,
    facts::Fact,
    run::state::{RunState, Stop, fail},
    spec::{
        failpoints::Failpoint,
        obligations::ObligationKind,
        steps::Action,
        terms::{CoverageGap, UnmetReason},
    },
};

/// The function that fail-rs and our crate `failpoints` call for a point that has an action, and for no other.
pub const EVALUATION: &str = "fail*::FailPoint::eval";

/// The functions with which a program turns on a point itself.
pub const CONFIGURATION: &str = "fail::cfg*";

/// The start of the panic message of a point that has no closure to return from.
pub const UNSUPPORTED_RETURN: &str = "Return is not supported for the fail point";

/// Returns the point and the action of the step at `position`, if it is a `failpoint` step.
pub fn of_step(run: &RunState<'_>, position: usize) -> Option<Failpoint> {
    let Action::Failpoint { name, action, .. } = &run.plan.steps[position].action else { return None };
    Some(Failpoint { name: name.clone(), action: action.clone() })
}

/// Returns the point that the latest start of a machine's server got.
pub fn current(run: &RunState<'_>, host: usize) -> Option<Failpoint> {
    of_step(run, run.failpoint_step(host)?)
}

/// Turns the point on in a server's environment, after those that the system file sets there.
pub fn turn_on(program: &mut Program, Failpoint { name, action }: &Failpoint) {
    let earlier = program.variables().get(FAILPOINTS_VARIABLE).map(|points| format!("{points};")).unwrap_or_default();
    program.environment.push((FAILPOINTS_VARIABLE.to_owned(), format!("{earlier}{name}={action}")));
}

/// Whether the system file, a script or an image has changed the variable, so that a hit may belong to another point.
pub fn has_other_points(run: &mut RunState<'_>, node: usize, Failpoint { name, action }: &Failpoint) -> bool {
    let own = format!("{name}={action}");
    let values = run.cluster.variable_values(node as HostId, FAILPOINTS_VARIABLE);
    values.iter().flat_map(|(_, value)| value.split(';')).any(|point| !point.trim().is_empty() && point != own)
}

/// Returns the PIDs of a node's processes that have the point. Each of them counts its own hits.
pub fn holders(run: &mut RunState<'_>, node: usize) -> BTreeSet<u32> {
    run.cluster.variable_values(node as HostId, FAILPOINTS_VARIABLE).into_iter().map(|(pid, _)| pid).collect()
}

/// Whether `text` has the message with which fail-rs panics at the server's current point, unless the action has one.
pub fn names_injected_panic(run: &RunState<'_>, host: usize, text: &str) -> bool {
    current(run, host).is_some_and(|point| {
        let standard = point.standard_panic_message();
        text.contains(&standard) && point.panic_messages().contains(&standard)
    })
}

/// Whether `text` is exactly the message of a panic of the server's current point, or has that panic's location. An
/// action's own message, such as `disk`, could also be a part of another panic's.
pub fn is_panic_message(run: &RunState<'_>, host: usize, text: &str) -> bool {
    let is_exact = current(run, host).is_some_and(|point| point.panic_messages().iter().any(|it| it == text.trim()));
    is_exact || announces_injected_panic(run, host, text)
}

/// Whether a log line announces a panic in fail-rs itself. A panic hook may print its location in any format.
pub fn announces_injected_panic(run: &RunState<'_>, host: usize, line: &str) -> bool {
    let messages = current(run, host).map(|point| point.panic_messages()).unwrap_or_default();
    let has_message = messages.iter().any(|message| line.contains(message));
    !messages.is_empty() && names_source_of_fail_rs(line) && (line.contains("panicked at ") || has_message)
}

/// Whether a line has the path of fail-rs's only source file: from a registry, from `cargo vendor`, or from git.
fn names_source_of_fail_rs(line: &str) -> bool {
    // A patched copy may have a suffix after the version.
    let is_version = |text: &str| text.split(['.', '-']).take_while(|part| part.parse::<u32>().is_ok()).count() >= 3;
    line.match_indices("/src/lib.rs").any(|(end, _)| {
        let mut directories = line[..end].rsplit(|it: char| !it.is_alphanumeric() && !"-._".contains(it));
        match [(); 3].map(|()| directories.next().unwrap_or_default()) {
            ["fail", parent, _] => parent.contains("vendor"),
            [_, repository, "checkouts"] => repository.starts_with("fail-rs-"),
            [package, ..] => package.strip_prefix("fail-").is_some_and(is_version),
        }
    })
}

/// Stops the run without a verdict if a log line shows that the server's current point cannot return.
pub fn check_return_is_supported(run: &RunState<'_>, host: usize, line: &str) -> Result<(), Stop> {
    match current(run, host) {
        Some(Failpoint { name, .. }) if line.contains(UNSUPPORTED_RETURN) => {
            let remedy = "give its `fail_point!` a closure, or remove `return` from `failpoints`";
            fail(
                "failpoints",
                format!("the failpoint `{name}` of `{}` cannot return; {remedy}", run.machine_name(host)),
            )
        }
        _ => Ok(()),
    }
}

/// Records that a node's server has reached its current point. Tables that list the same name share the point.
pub fn record_first_hit(run: &mut RunState<'_>, node: usize, point: &Failpoint) {
    for table in &run.system.nodes {
        run.obligations.meet(ObligationKind::Failpoint.qualified(&point.name, &table.kind));
    }
    run.record_fact(node, Fact::FailpointReached { name: point.name.as_str().into() });
}

/// Records that the hits of a node's current point cannot be told from those of other points.
pub fn record_shared_hit(run: &mut RunState<'_>, node: usize, point: &Failpoint) {
    let kind = &run.system.nodes[node].kind;
    run.record_gap(CoverageGap::SharedFailpoint.with(&[&point.name, kind]));
    run.obligations.meet(ObligationKind::Failpoint.qualified(&point.name, kind));
}

/// Records, at the end of a run, the points that were on and had no hit. `is_observed` says whether a node's hits would
/// have been seen.
pub fn record_misses(run: &mut RunState<'_>, is_observed: impl Fn(&mut RunState<'_>, usize) -> bool) {
    for position in run.effective_steps_until(u64::MAX).collect::<Vec<_>>() {
        let Some((point, node)) = of_step(run, position).zip(run.target_node(position)) else { continue };
        let kind = &run.system.nodes[node].kind;
        let status = if is_observed(run, node) {
            ObligationStatus::Lacking(UnmetReason::NeverHit.into())
        } else {
            run.record_gap(CoverageGap::UnobservedFailpoint.with(&[&point.name, kind]));
            ObligationStatus::Met
        };
        run.obligations.set_status(ObligationKind::Failpoint.qualified(&point.name, kind), status);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_paths_that_cargo_gives_fail_rs_are_its_source() {
        for (path, is_source) in [
            ("/home/ann/.cargo/registry/src/index.crates.io-1949cf8c/fail-0.5.1/src/lib.rs", true),
            ("/home/ann/.cargo/git/checkouts/fail-rs-8c3a5b1e/5bc95a1/src/lib.rs", true),
            ("/build/vendor/fail/src/lib.rs", true),
            ("vendor/fail/src/lib.rs", true),
            ("vendor/fail-0.4.0/src/lib.rs", true),
            ("/build/rust-vendor/fail/src/lib.rs", true),
            ("/build/fail-0.5.1-patched/src/lib.rs", true),
            ("/home/ann/fail-rs-demo/src/lib.rs", false),
            ("/home/ann/fail-0.1-demo/src/lib.rs", false),
            ("/home/ann/fail-0.5.1/server/src/lib.rs", false),
            ("/build/vendor/failure/src/lib.rs", false),
            ("src/fail/src/lib.rs", false),
        ] {
            for line in [format!("thread 'main' panicked at {path}:12:5:"), format!(r#"[location="{path}:12"]"#)] {
                assert_eq!(names_source_of_fail_rs(&line), is_source, "{line}");
            }
        }
    }
}
