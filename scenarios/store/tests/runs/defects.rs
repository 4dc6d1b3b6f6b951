//! Tests that every historic defect is caught by the checker that its history in the catalog names.
//!
//! The test tries a few seeds of each history. `cargo reenact run --defect` measures how often a
//! defect is caught.

use std::collections::BTreeMap;

use harness::{GenerateOptions, History, RunOptions, System as _};
use scenarios::{Store, catalog::Scenario, check, plan::Plan, run};

/// The number of seeds within which each defect has to be caught.
const SEEDS: u64 = 16;

fn histories() -> impl Iterator<Item = (&'static Scenario, &'static History)> {
    Store::scenarios()
        .iter()
        .copied()
        .flat_map(|scenario| scenario.histories.iter().map(move |history| (scenario, history)))
}

#[test]
fn every_defect_has_exactly_one_history() {
    let defects: Vec<&str> = node::defects::TABLE.iter().map(|defect| defect.id()).collect();
    let mut count: BTreeMap<&str, usize> = defects.iter().map(|defect| (*defect, 0)).collect();
    assert_eq!(count.len(), defects.len(), "the table lists a defect twice");
    for (scenario, history) in histories() {
        let Some(count) = count.get_mut(history.name) else {
            panic!("{} re-enacts `{}`, but the node has no such defect", scenario.name, history.name)
        };
        *count += 1;
        assert!(check::TABLE.iter().any(|check| check.name == history.check), "there is no check `{}`", history.check);
        assert!(!history.trigger.is_empty(), "the history `{}` has no trigger", history.name);
    }
    let wrong: Vec<_> = count.iter().filter(|(_, count)| **count != 1).collect();
    assert!(wrong.is_empty(), "these defects do not have exactly one history: {wrong:?}");
}

#[test]
fn every_defect_is_caught_by_its_check_in_an_armed_run() {
    let failed: Vec<_> = histories().filter_map(|(scenario, history)| caught(scenario, history).err()).collect();
    assert!(failed.is_empty(), "{}", failed.join("\n"));
}

/// Runs seeds until the check of the history reports a violation.
fn caught(scenario: &Scenario, history: &History) -> Result<(), String> {
    let options = GenerateOptions { defects: vec![history.name.to_owned()] };
    let mut outcomes = BTreeMap::<String, u64>::new();
    for seed in 1..=SEEDS {
        let outcome = run::run(&(scenario.generate)(seed, &options), &RunOptions::default());
        if outcome.verdict.check == history.check {
            return match outcome.is_armed() {
                true => Ok(()),
                false => Err(format!("{}: seed {seed} was caught, but its trigger did not occur", history.name)),
            };
        }
        *outcomes.entry(format!("{} {}", outcome.verdict.class, outcome.verdict.check)).or_default() += 1;
    }
    Err(format!("{}: not caught by {} within {SEEDS} seeds: {outcomes:?}", history.name, history.check))
}

/// The explanation of a history's first failure.
fn explanation(name: &str) -> Vec<String> {
    let (scenario, history) = histories().find(|(_, history)| history.name == name).expect("the history exists");
    let options = GenerateOptions { defects: vec![name.to_owned()] };
    let mut plans = (1..=SEEDS).map(|seed| (scenario.generate)(seed, &options));
    let fails = |plan: &Plan| run::run(plan, &RunOptions::default()).verdict.check == history.check;
    harness::losses::explain(&plans.find(fails).expect("one of the seeds fails"))
}

#[test]
fn an_explanation_names_the_least_that_disks_have_to_lose() {
    // The collector removes files while the state that needs them is not synced.
    let lines = explanation("tikv-11746");
    assert!(lines.iter().any(|line| line.starts_with("smallest set of unsynced writes on store-")), "{lines:?}");
    assert!(lines.iter().any(|line| line.contains(" of /engine/")), "{lines:?}");
    assert_eq!(lines.last().map(String::as_str), Some("the safest disk model that reproduces the failure: ext4"));
    // This one fails before any power loss.
    assert_eq!(explanation("tikv-994"), Vec::<String>::new());
}
