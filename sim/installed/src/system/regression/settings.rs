//! Decides which changes to a system file could hide the failure of a saved plan.
//!
//! Any changed setting counts as risky, unless a rule here says otherwise. A setting that is added to Reenact later is
//! therefore handled safely without a rule.

use std::path::Path;

use harness::{Plan, evidence::Term, failure::SubjectKind, plan::RecordedFailure};

use super::needs::{is_failure_about, may_come_from_ready_command};
use crate::{
    check::{COMES_BACK, CheckerTag, has_tag},
    spec::{Installed, SystemFile, flat, operations, secrets, steps::StepKind, terms::Need, test, workloads},
};

/// Compares the `current` system file with the one in a saved plan. Returns a `Need::Setting` term for each key that
/// was added, removed or changed, if that could make the plan pass although the bug behind its `failure` is still
/// there.
pub fn risky_changes(plan: &Plan<Installed>, current: &SystemFile, failure: &RecordedFailure) -> Vec<Term> {
    // Ignore references to variables. Secrets may differ between users, and `needs` tracks the other variables.
    let settings = |file: &SystemFile| {
        let keys = flat::flatten(&secrets::references_to_wildcards(&file.text, Path::new(&file.directory)));
        // A variable may move between these two tables.
        let unified = keys.into_iter().map(|(key, value)| (key.replace("client.literal-env.", "client.env."), value));
        unified.collect::<flat::FlatKeys>()
    };
    let old = settings(&plan.setup);
    let new = settings(current);
    let context = ChangeContext { plan, current, failure };

    let added_keys = new.keys().filter(|key| !old.contains_key(*key));
    let mut terms = Vec::new();
    for key in old.keys().chain(added_keys) {
        let is_added = !old.contains_key(key);
        if old.get(key) != new.get(key) && !context.is_harmless(key, is_added) {
            terms.push(Need::Setting.with(&[key]));
        }
    }
    terms
}

/// The inputs for deciding whether a changed system file key could hide a saved plan's failure.
struct ChangeContext<'a> {
    /// The saved plan, which contains the system file as it was when the plan failed.
    plan: &'a Plan<Installed>,
    /// The changed system file with which the plan is to run.
    current: &'a SystemFile,
    /// The failure that the saved plan recorded.
    failure: &'a RecordedFailure,
}

impl ChangeContext<'_> {
    /// Whether a change to the system file's dotted `key`, such as `run.time`, is harmless. It is if the saved plan can
    /// still reveal its failure, or if another check would notice that it cannot. `is_added` means that the plan's own
    /// system file does not set the key.
    fn is_harmless(&self, key: &str, is_added: bool) -> bool {
        let Self { plan, current, failure } = *self;
        let checker = failure.verdict.check.as_str();
        let has_step = |kind: StepKind| plan.steps.iter().any(|step| step.action.step_kind() == kind);
        let plan_workload = workloads::selected_table(plan).map(|table| table.kind);

        match key.split('.').collect::<Vec<_>>()[..] {
            // A fix may change a `ready` command, unless that command detected the failure.
            ["node", kind, "ready"] if !is_added => {
                let has_detected_failure = checker == COMES_BACK && may_come_from_ready_command(kind, failure);
                !has_detected_failure
            }
            // These describe the system under test, so a fix may change them.
            ["node" | "images" | "path", ..] | ["client", "setup" | "image" | "user"] => true,
            // These only decide which plans new seeds generate, or how much a run may write.
            ["run", "faults" | "without" | "disk-space" | "log-space"] => true,
            ["run", "with-faults" | "without-faults" | "crates" | "exempt" | "work"] | ["scenario", ..] => true,
            // The property that failed must have a result again, and the steps must take effect.
            ["monitor", "invariants" | "eventually" | "sometimes"] | ["run", "facts"] => true,
            ["monitor", ..] if is_added => true,
            ["run", "excuse-panics"] => !current.excuses_panics,
            ["workload", operations::NAME, "generate" | "learn" | "files" | "avoid"] => true,
            // The `needs` module compares these by their meaning, or notices when they relax a checker.
            ["choices", _] | ["run", "time" | "disk" | "alarms" | "known"] | ["client", "linearizable"] => true,
            ["test", "command" | "results"]
            | ["invariant", _, "property" | "ignore"]
            | ["workload", _, "not-atomic"] => true,
            ["workload", _, name]
                if plan_workload.is_some_and(|kind| workloads::guarantee_keys(kind).contains(&name)) =>
            {
                true
            }
            // Reenact adds these tables itself.
            ["shell" | "baseline", ..] => true,
            // The plan keeps its order of cases in a knob, and its case must still run and pass.
            ["rerun", ..] | ["test", "shuffle"] => true,
            // This key has no effect.
            ["test", test::OLD_KNOWN_RULES] => true,
            // The plan keeps its start time in a knob.
            ["test", test::VARY_TIME] => true,
            // This only answers a question. A failure without the key did not depend on it.
            ["admin", _, "atomic"] | ["client", "may-fail"] if is_added => true,
            // An additional check cannot hide anything, and neither can a client for a plan that had no operations.
            ["client", "read" | "dump" | "verify" | "copies"] if is_added => true,
            ["client", ..] if is_added && !plan.setup.client.has_program() && plan_workload.is_none() => true,
            // Only a corpus replays with the current `recovery`, so that a longer one ends a false alarm.
            ["run", "recovery"] => {
                current.limits.recovery == plan.setup.limits.recovery
                    || has_tag(checker, CheckerTag::UnaffectedByRecoveryTime)
            }
            // These matter only if the plan uses them.
            ["run", "rollback" | "rolling"] => !has_step(StepKind::Upgrade),
            ["workload", operations::NAME, ..] => !has_step(StepKind::Apply) && !has_step(StepKind::Begin),
            ["workload", name, ..] => plan_workload.is_none_or(|kind| kind.as_str() != name),
            ["role", name] => {
                plan.steps.iter().all(|step| step.action.target().is_none_or(|target| target.as_str() != name))
            }
            // A fix may change any invariant or `[admin.NAME]` task, except the one that failed.
            ["invariant", name, ..] => {
                let has_failed = has_tag(checker, CheckerTag::InvariantTables)
                    && is_failure_about(SubjectKind::Invariant, name, failure);
                !has_failed
            }
            ["admin", name, ..] => {
                let has_failed =
                    has_tag(checker, CheckerTag::AdminTables) && is_failure_about(SubjectKind::Admin, name, failure);
                !has_failed
            }
            _ => false,
        }
    }
}
