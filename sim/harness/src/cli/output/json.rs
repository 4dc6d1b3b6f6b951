//! The parts of `--json` that several commands share: the failures and the evidence of runs.
//!
//! These fields are a stable interface, so they are named here, apart from the form in which workers send them.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use crate::{
    any::AnyPlan,
    cli::campaign::known,
    evidence::{Ending, Evidence, Row},
    properties,
    result::RunResult,
};

/// Returns one run with its failures and its evidence.
pub(crate) fn run(plan: &AnyPlan, result: &RunResult) -> Value {
    json!({
        "scenario": plan.scenario,
        "seed": plan.seed.to_string(),
        "class": result.verdict.class,
        "fingerprint": result.verdict.fingerprint,
        "trace": format!("{:016x}", result.trace_hash),
        "events": result.verdict.step,
        "time_ns": result.verdict.time_ns.saturating_sub(result.stats.began_ns),
        "known": known::accepts(&plan.body.known_failures, plan, result),
        "failures": result.failures,
        "evidence": evidence(&result.evidence),
        "unmet_needs": result.unmet_needs,
    "suspects": result.story.as_ref().map(|story| Vec::from_iter(story.suspects.iter().map(|position| position + 1))),
        "faults_fired": result.stats.faults_fired,
        "facts": result.stats.coverage.facts,
        "idle_steps": result.stats.idle_steps,
    })
}

/// Returns the evidence of one run, or the sum of several.
pub(crate) fn evidence(evidence: &Evidence) -> Value {
    let mut lists = BTreeMap::from(["met", "lacking", "against", "gaps", "excuses"].map(|name| (name, Vec::new())));
    let mut checked = BTreeMap::new();
    let mut known = BTreeMap::new();
    for (row, count) in evidence.rows() {
        let mut add = |list, item| lists.entry(list).or_default().push(item);
        match row {
            Row::Met(term) => add("met", json!({ "term": term, "count": count })),
            Row::Lacking(term, why) => add("lacking", json!({ "term": term, "why": why, "count": count })),
            Row::Against(term, why) => add("against", json!({ "term": term, "why": why, "count": count })),
            Row::Gap(term) => add("gaps", json!({ "term": term, "count": count })),
            Row::Excuse(term) => add("excuses", json!({ "term": term, "count": count })),
            Row::Checked(check) => drop(checked.insert(check, count)),
            Row::Known(fingerprint) => drop(known.insert(fingerprint, count)),
            // Operations and assertions follow below, and commands print the aims as `explored`. The rest is internal.
            _ => {}
        }
    }
    let assertions = properties::of_evidence(evidence).into_iter().map(|it| {
        json!({ "name": it.name, "kind": it.kind, "is_needed": it.is_needed, "held": it.held, "failed": it.failed })
    });
    let operations = |ending| evidence.count(&Row::Operations(ending));
    let mut object = json!(lists);
    object["checked"] = json!(checked);
    object["known"] = json!(known);
    object["assertions"] = assertions.collect();
    object["operations"] = json!({
        "succeeded": operations(Ending::Succeeded),
        "failed": operations(Ending::Failed),
        "unknown": operations(Ending::Unknown),
    });
    object
}
