//! Tests of the example `register`.

use super::*;

/// The outcome of the first seed, with the data of its report.
fn outcome(defects: &[&str]) -> Outcome {
    let defects = defects.iter().map(|&defect| defect.to_owned()).collect();
    let plan = (RANDOM.generate)(1, &GenerateOptions { defects });
    Register::run(&plan, &RunOptions { report: true, ..RunOptions::default() })
}

#[test]
fn the_missing_sync_loses_a_value_and_the_report_names_all_processes() {
    let outcome = outcome(&["no-sync"]);
    assert_eq!(outcome.verdict.check, "confirmed-survives", "{:?}", outcome.verdict);
    let history = outcome.history.expect("the options asked for a report");
    assert_eq!(history.lanes.iter().map(|lane| &*lane.name).collect::<Vec<_>>(), ["node", "writer"]);
}

#[test]
fn the_register_keeps_its_values() {
    let outcome = outcome(&[]);
    assert_eq!(outcome.verdict.class, Class::Pass, "{:?}", outcome.verdict);
}

#[test]
fn a_process_that_the_configuration_does_not_name_ends_the_run() {
    let plan = (RANDOM.generate)(1, &GenerateOptions::default());
    let outcome = sim::run::run(&plan, &RunOptions::default(), &RunConfig::of(&plan), async |run: Run<Register>| {
        run.sim.process("writer");
        Ok(())
    });
    assert_eq!(outcome.verdict.class, Class::Harness);
    assert!(outcome.verdict.detail.contains("add it with `RunConfig::with_process`"), "{:?}", outcome.verdict);
}
