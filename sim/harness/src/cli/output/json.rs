//! The parts of the `--json` output that several commands share: a run with its failures, and the evidence of what runs
//! checked.
//!
//! These fields are a stable interface. So they are spelled out here, independent of the format in which workers send
//! results.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use crate::{
    any::AnyPlan,
    campaign::exit_status::is_settled,
    evidence::{Ending, Evidence, Row},
    known,
    outcome::Outcome,
    properties,
};

/// Returns the `--json` object for one run: its plan's scenario and seed, its verdict and failures, and what it did and
/// checked.
pub(crate) fn run(plan: &AnyPlan, result: &Outcome) -> Value {
    // Suspects are the steps that may have caused the failure. They are stored from 0, but users count from 1.
    let suspects: Option<Vec<_>> =
        result.story.as_ref().map(|story| story.suspects.iter().map(|position| position + 1).collect());
    let mut object = json!({
        "scenario": plan.scenario,
        "seed": plan.seed.to_string(),
        "class": result.verdict.class,
        "fingerprint": result.verdict.fingerprint,
        "trace": format!("{:016x}", result.trace_hash),
        "differing_writes": result.differing_writes,
        "events": result.verdict.step,
        "time_ns": result.verdict.time_ns.saturating_sub(result.stats.began_ns),
        "known": known::accepts(&plan.body.known_failures, plan, result),
        "failures": result.failures,
        "evidence": evidence(&result.evidence),
        "unmet_needs": result.unmet_needs,
        "suspects": suspects,
        "faults_fired": result.stats.faults_fired,
        "facts": result.stats.coverage.facts,
        "idle_steps": result.stats.idle_steps,
    });
    if !result.hints.is_empty() {
        object["hints"] = json!(result.hints);
    }
    if let Some(explanation) = explanation(result) {
        object["explanation"] = explanation;
    }
    object
}

/// Returns the `explanation` object of a failure that has a story: the guess, and the results of the experiments.
pub(crate) fn explanation(result: &Outcome) -> Option<Value> {
    let story = result.story.as_ref()?;
    let guilty = story.guilty.as_ref();
    Some(json!({
        "damage": guilty.map_or(&story.damage, |guilty| &guilty.lines),
        "damaging_step": guilty.map(|guilty| guilty.step).or(story.damaging_step).map(|position| position + 1),
        "revealing_step": guilty.and_then(|guilty| guilty.revealing_step).map(|position| position + 1),
        "confirmed": result.proof.as_ref().is_some_and(|proof| proof.has_guilty_step),
        "likely": guilty.is_some(),
        "confirmed_cause": result.confirmed_cause(),
        "settings": story.settings,
        "experiments": story.experiments,
    }))
}

/// Returns the `evidence` object of `--json` for one or more runs. It counts what they checked and left unchecked, the
/// events that relaxed a checker, their assertions, and their client operations.
pub(crate) fn evidence(evidence: &Evidence) -> Value {
    let mut lists = BTreeMap::from(
        ["met", "lacking", "against", "gaps", "excuses", "notices", "unstated"].map(|name| (name, Vec::new())),
    );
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
            Row::Notice(term) => add("notices", json!({ "term": term, "count": count })),
            Row::Unstated(term) if !is_settled(evidence, term) => {
                add("unstated", json!({ "term": term, "key": term.name(0), "count": count }));
            }
            Row::Checked(check) => {
                checked.insert(check, count);
            }
            Row::Known(fingerprint) => {
                known.insert(fingerprint, count);
            }
            // Operations and assertions are added below, and commands print `Row::Aim` as `explored`. The other rows
            // are internal.
            _ => {}
        }
    }

    let assertions = properties::from_evidence(evidence).into_iter().map(|assertion| {
        json!({
            "name": assertion.name,
            "kind": assertion.kind,
            "is_needed": assertion.is_needed,
            "held": assertion.held,
            "failed": assertion.failed,
        })
    });
    let operations = |ending| evidence.count(&Row::Operations(ending));
    let mut object = json!(lists);
    object["checked"] = json!(checked);
    object["known"] = json!(known);
    object["limits"] = json!(crate::limits::recorded(evidence));
    object["assertions"] = assertions.collect();
    object["operations"] = json!({
        "succeeded": operations(Ending::Succeeded),
        "failed": operations(Ending::Failed),
        "unknown": operations(Ending::Unknown),
    });
    object
}
