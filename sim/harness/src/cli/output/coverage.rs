//! Formats the totals of a `fuzz` campaign, as text and as JSON: what its runs reached, and what they never reached.

use std::collections::BTreeMap;

use serde_json::json;

use crate::{
    any::AnySystem,
    campaign::coverage::{
        LACKING, Totals,
        gaps::{Gap, RUNS_MIN},
    },
    evidence::{Evidence, Row},
    known::KNOWN,
    run::{Asked, Target},
    text::inline,
    verdict::Class,
};

/// The maximum number of names in a "never reached" line of a campaign's totals. The rest are only counted.
const NAMES_MAX: usize = 12;

/// Formats a campaign's totals as rows of names and values, followed by the features that no run reached (`gaps`).
///
/// `is_whole_search` is false if the totals cover only some shards (subsets of the seeds). Only a whole campaign fails
/// because of an unreached step, plan setting or fault.
pub(crate) fn table(system: &AnySystem, totals: &Totals, gaps: &[Gap], is_whole_search: bool) -> String {
    let mut text = String::new();
    let mut row = |name: &str, value: String| text.push_str(&format!("{name:<22} {value}\n"));
    row("seeds", format!("{}: {}", totals.runs, class_counts(totals)));
    row("repeated", format!("the saved failures, and {} runs that passed", totals.spot_checks));
    row("trace steps", totals.steps.to_string());
    row("client operations", totals.operations.to_string());
    row("simulated time", format!("{}s", totals.simulated_ns / 1_000_000_000));

    let listed = |counts: &mut dyn Iterator<Item = (&String, &u64)>| {
        join_or_none(counts.map(|(name, count)| format!("{name} {count}")).collect())
    };
    // `totals.faults` also includes steps and failpoints, which have their own rows.
    let is_simulator = |name: &str| !totals.steps_done.contains_key(name) && !totals.points_fired.contains_key(name);
    row("plan steps", listed(&mut totals.steps_done.iter()));
    row("simulator faults", listed(&mut totals.faults.iter().filter(|(name, _)| is_simulator(name))));
    row("failpoints fired", listed(&mut totals.points_fired.iter()));
    let sites_reached = system.sites.iter().filter(|site| totals.points_reached.contains_key(site.name())).count();
    row("failpoints passed", format!("{sites_reached} of {}", system.sites.len()));
    let mut unreached_marks = system.marks.clone();
    unreached_marks.retain(|mark| !totals.points_reached.contains_key(*mark));
    if !system.marks.is_empty() {
        row("marks reached", format!("{} of {}", system.marks.len() - unreached_marks.len(), system.marks.len()));
    }
    if !unreached_marks.is_empty() {
        row("never reached: mark", unreached_marks.join(", "));
    }

    let success_ratio =
        |(kind, requests): (&String, &Asked)| format!("{kind} {}/{}", requests.succeeded, requests.asked);
    row("requests succeeded", join_or_none(totals.operations_by_kind.iter().map(success_ratio).collect()));
    let unfinished = never_finished_in_absence(&totals.evidence);
    if !unfinished.is_empty() {
        row("never finished", format!("while a machine was away: {}", inline(&unfinished.join(", "))));
    }
    row("facts reported", format!("{} kinds; `--json` counts each", totals.facts.len()));
    row("checkers used", format!("{} of {}", totals.checks.len(), system.checkers.len()));
    if let Some(chance) = totals.states.chance_of_new(totals.runs) {
        let distinct = totals.states.distinct();
        let chance = chance * 100.0;
        row("abstract states", format!("{distinct}; the next seed reaches a new one with a chance of {chance:.1} %"));
    }
    for name in totals.unarmed_scenarios() {
        row("unarmed", format!("{name}: too few runs reached the trigger to prove anything"));
    }
    text.push_str(&unreached_lines(totals, gaps, is_whole_search));
    text
}

/// Returns the admin operations that no run finished while a machine was away.
fn never_finished_in_absence(evidence: &Evidence) -> Vec<&str> {
    let is_unfinished = |name: &String| evidence.count(&Row::FinishedInAbsence(name.clone(), true)) == 0;
    let names = evidence.rows().filter_map(|(row, _)| match row {
        Row::FinishedInAbsence(name, false) if is_unfinished(name) => Some(name.as_str()),
        _ => None,
    });
    names.collect()
}

/// Joins items with commas, or returns "none" if there are no items.
fn join_or_none(items: Vec<String>) -> String {
    if items.is_empty() { "none".to_owned() } else { items.join(", ") }
}

/// Lists the number of runs in each verdict class, as in "18 pass, 2 safety failures".
pub(crate) fn class_counts(totals: &Totals) -> String {
    let names = Class::ALL.iter().map(|class| class.as_str()).chain([KNOWN, LACKING]);
    let describe = |name: &str, runs: u64| match Class::ALL.iter().find(|class| class.as_str() == name) {
        Some(Class::Harness) => format!("{runs} without a verdict"),
        Some(class) if class.is_violation() => crate::text::counted(runs, &format!("{name} failure")),
        _ => format!("{runs} {name}"),
    };
    let counts = names.filter_map(|name| Some(describe(name, *totals.classes.get(name)?)));
    counts.collect::<Vec<_>>().join(", ")
}

/// Returns the lines that list the steps, knobs (plan settings), faults and other features that no run of a campaign
/// reached, separating those left out on purpose. If a step, knob or fault is missing without a reason, a last line
/// says whether that fails the campaign.
fn unreached_lines(totals: &Totals, gaps: &[Gap], is_whole_search: bool) -> String {
    let mut text = String::new();
    for target in Target::ALL {
        let mut row = |what: &str, value: &str| {
            text.push_str(&format!("{:<22} {value}\n", format!("{what}: {}", target.as_str())));
        };
        let target_gaps = || gaps.iter().filter(|gap| gap.target == target);
        let missed: Vec<&str> = target_gaps().filter(|gap| gap.reason.is_none()).map(|gap| gap.name.as_str()).collect();
        if !missed.is_empty() {
            let omitted = missed.len().saturating_sub(NAMES_MAX);
            let suffix = if omitted > 0 { format!(" and {omitted} more") } else { String::new() };
            row("never reached", &format!("{}{suffix}", missed[..missed.len() - omitted].join(", ")));
        }

        let mut by_reason = BTreeMap::<&str, Vec<&str>>::new();
        for gap in target_gaps() {
            if let Some(reason) = gap.reason {
                by_reason.entry(reason).or_default().push(&gap.name);
            }
        }
        for (reason, names) in by_reason {
            row("left out", &format!("{}: {reason}", names.join(", ")));
        }
    }

    let unexplained: Vec<&str> = gaps.iter().filter(|gap| gap.is_unexpected()).map(|gap| gap.name.as_str()).collect();
    if unexplained.is_empty() {
        return text;
    }
    if !is_whole_search {
        text.push_str("A shard sees only a part of the search, so only the merged campaign fails because of this.\n");
    } else if totals.runs >= RUNS_MIN {
        text.push_str(&format!(
            "The campaign failed: {} runs never reached these steps, faults or knobs, and no reason is known: {}\n",
            totals.runs,
            unexplained.join(", ")
        ));
    } else {
        text.push_str(&format!("With fewer than {RUNS_MIN} runs, a campaign may miss something by chance.\n"));
    }
    text
}

/// Returns the `coverage` object of `fuzz --json`: a campaign's totals, and the features that no run reached (`gaps`).
pub fn as_json(totals: &Totals, gaps: &[Gap]) -> serde_json::Value {
    json!({
        "seeds": totals.runs,
        "twice": totals.spot_checks,
        "classes": totals.classes,
        "steps": totals.steps,
        "events": totals.events,
        "operations_committed": totals.operations,
        "simulated_ns": totals.simulated_ns,
        "faults_fired": totals.faults,
        "steps_planned": totals.steps_planned,
        "steps_done": totals.steps_done,
        "points_reached": totals.points_reached,
        "points_fired": totals.points_fired,
        "facts": totals.facts,
        "operations_by_kind": totals.operations_by_kind,
        "knobs_set": totals.knobs,
        "checks_reached": totals.checks,
        "unarmed": totals.unarmed_scenarios().collect::<Vec<_>>(),
        "states": {
            "distinct": totals.states.distinct(),
            "chance_of_new": totals.states.chance_of_new(totals.runs),
        },
        "never": gaps,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::counter::Counter;

    #[test]
    fn the_totals_name_what_was_reached_and_what_was_not() {
        let mut totals = Totals { runs: RUNS_MIN, ..Totals::default() };
        totals.faults = [("bounce".to_owned(), 3), ("disk-read".to_owned(), 2)].into();
        totals.steps_done = [("bounce".to_owned(), 3)].into();
        let hole = Gap { target: Target::Knob, name: "some.knob".to_owned(), reason: None };
        let left = Gap { target: Target::Step, name: "some-step".to_owned(), reason: Some("too loud") };
        let text = table(AnySystem::of::<Counter>(), &totals, &[hole, left], true);
        for line in [
            "plan steps             bounce 3\n",
            "simulator faults       disk-read 2\n",
            "never reached: knob    some.knob\n",
            "left out: step         some-step: too loud\n",
            "The campaign failed: 200 runs never reached",
        ] {
            assert!(text.contains(line), "`{line}` is missing in:\n{text}");
        }
    }
}
