//! Replays the regression plans. Each one found a bug in the store, and must pass with the fix.
//!
//! The first lines of each plan describe the bug. Its triggers prove that the run still reaches the situation in which
//! the bug occurred. If the run misses them, the test fails.

use std::{collections::BTreeMap, path::PathBuf, sync::Mutex, thread};

use harness::{
    RunOptions,
    plan::Vocabulary,
    verdict::{Class, Verdict},
};
use scenarios::{Store, plan::Plan, run::run};

/// The replays would be the last test to end if one thread did them all.
const THREADS: usize = 2;

#[test]
#[expect(clippy::disallowed_methods, reason = "the test reads plans of this repository")]
fn every_plan_reaches_its_bug_and_passes() {
    let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/regressions");
    let entries = std::fs::read_dir(folder).expect("the folder of regressions exists");
    let paths: Vec<PathBuf> = entries.map(|entry| entry.expect("the folder can be read").path()).collect();
    assert!(!paths.is_empty(), "the folder has no plans");
    let left = Mutex::new(paths.into_iter());
    let next = || left.lock().expect("no thread panics while it takes a path").next();
    let failures = Mutex::new(BTreeMap::new());
    thread::scope(|scope| {
        for _ in 0..THREADS {
            scope.spawn(|| {
                while let Some(path) = next() {
                    let text = std::fs::read_to_string(&path).expect("the plan can be read");
                    if let Err(cause) = replay(&text) {
                        failures.lock().expect("no thread panics while it adds a failure").insert(path, cause);
                    }
                }
            });
        }
    });
    let failures = failures.into_inner().expect("no thread has panicked");
    let lines: Vec<String> = failures.iter().map(|(path, cause)| format!("{}: {cause}", path.display())).collect();
    assert!(lines.is_empty(), "{} plans fail:\n{}", lines.len(), lines.join("\n"));
}

/// Runs a plan. The error says why the plan proves nothing, or how it fails.
fn replay(text: &str) -> Result<(), String> {
    let plan = Plan::parse(text, &Vocabulary::of::<Store>()).map_err(|error| format!("{error:?}"))?;
    if !plan.defects.is_empty() || !plan.test_defects.is_empty() {
        return Err("a regression must not use defects".to_owned());
    }
    if plan.trigger.is_empty() {
        return Err("a regression needs a `trigger` that shows that it reaches its bug".to_owned());
    }
    match run(&plan, &RunOptions::default()).verdict {
        Verdict { class: Class::Pass, .. } => Ok(()),
        verdict => Err(format!("{}: {}", verdict.class, verdict.detail)),
    }
}
