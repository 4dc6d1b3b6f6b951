//! Decides which changes of a system file may hide the failure of a saved plan.
//!
//! A changed setting may hide it, unless this file knows better. So a new key is safe without a row here.

use std::path::Path;

use harness::{Plan, evidence::Term, failure::SubjectKind, plan::RecordedFailure};

use super::needs::{is_about, is_ready_of};
use crate::{
    check::{COMES_BACK, Tag, has_tag},
    spec::{Installed, SystemFile, flat, operations, secrets, steps::Kind, terms::Need, test, workloads},
};

/// Returns a need for each key that `now` sets differently than the plan, and that may hide the failure.
pub fn changed(plan: &Plan<Installed>, now: &SystemFile, failure: &RecordedFailure) -> Vec<Term> {
    // Each member of a team may have other secrets, and variables have needs of their own.
    let keys = |file: &SystemFile| flat::of(&secrets::as_pattern(&file.text, Path::new(&file.folder)));
    let (old, new) = (keys(&plan.setup), keys(now));
    let all = old.keys().chain(new.keys().filter(|key| !old.contains_key(*key)));
    let change = Change { plan, now, failure };
    let is_doubtful =
        |key: &&String| old.get(*key) != new.get(*key) && !change.is_harmless(key, !old.contains_key(*key));
    all.filter(is_doubtful).map(|key| Need::Setting.with(&[key])).collect()
}

/// A saved plan with its failure, and the system file as it is now.
struct Change<'a> {
    plan: &'a Plan<Installed>,
    now: &'a SystemFile,
    failure: &'a RecordedFailure,
}

impl Change<'_> {
    /// Whether a change of this key leaves the plan as able to show its failure as before. `is_new` says that the plan
    /// does not set the key.
    fn is_harmless(&self, key: &str, is_new: bool) -> bool {
        let Self { plan, now, failure } = *self;
        let check = failure.verdict.check.as_str();
        let has_step = |is_meant: fn(Kind) -> bool| plan.steps.iter().any(|step| is_meant(step.action.sort()));
        let drawn = workloads::drawn(plan).map(|table| table.kind);
        match key.split('.').collect::<Vec<_>>()[..] {
            ["node", kind, "ready"] if !is_new => !(check == COMES_BACK && is_ready_of(kind, failure)),
            // These describe the system under test, so a fix may change them.
            ["node" | "images" | "path", ..] | ["client", "setup" | "image" | "user"] => true,
            // These decide only which plans new seeds give, or how much a run may write.
            ["run", "faults" | "without" | "disk-space" | "log-space"] => true,
            ["workload", operations::NAME, "generate" | "learn" | "files" | "avoid"] => true,
            // `needs` compares these by their meaning, or counts them as excuses.
            ["choices", _] | ["run", "time" | "disk" | "alarms" | "known"] | ["client", "linearizable"] => true,
            ["test", "command" | "results"] | ["invariant", _, "holds" | "ignore"] | ["workload", _, "not-atomic"] => {
                true
            }
            ["workload", _, name] if drawn.is_some_and(|kind| workloads::guarantees(kind).contains(&name)) => true,
            // Reenact has added these tables.
            ["shell" | "baseline", ..] => true,
            // Like `known` itself, this cannot hide the failure unnoticed.
            ["test", test::OLD_KNOWN_RULES] => true,
            // A further check hides nothing.
            ["client", "read" | "dump" | "verify" | "copies"] if is_new => true,
            ["client", ..] if is_new && !plan.setup.client.has_program() && drawn.is_none() => true,
            // A longer wait hides what is only late.
            ["run", "recovery"] => {
                now.limits.recovery <= plan.setup.limits.recovery || has_tag(check, Tag::IgnoresRecoveryTime)
            }
            // The others matter only if the plan uses them.
            ["run", "rollback" | "rolling"] => !has_step(|kind| kind == Kind::Upgrade),
            ["workload", operations::NAME, ..] => !has_step(|kind| matches!(kind, Kind::Apply | Kind::Begin)),
            ["workload", name, ..] => drawn.is_none_or(|kind| kind.as_str() != name),
            ["role", name] => plan.steps.iter().all(|step| step.action.target().is_none_or(|it| it.as_str() != name)),
            ["invariant", name, ..] => {
                !(has_tag(check, Tag::InvariantTables) && is_about(SubjectKind::Invariant, name, failure))
            }
            // A fix may change a procedure, but not the one that has failed.
            ["admin", name, ..] => !(has_tag(check, Tag::AdminTables) && is_about(SubjectKind::Admin, name, failure)),
            _ => false,
        }
    }
}
