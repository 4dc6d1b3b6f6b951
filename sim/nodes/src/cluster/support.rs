//! Finds the parts of a definition that this simulator cannot run.

use std::collections::BTreeSet;

use cluster::{Definition, Script, mistakes};
use env::event::Facts;
use harness::{
    GenerateOptions, Plan, Seed,
    plan::{Nanos, Vocabulary},
};

use super::{
    plans,
    system::{Declared, installed},
};
use crate::runner::Action;

/// Removes the releases that are built programs, and the scenarios that use them. Returns a description of each.
pub(super) fn remove_programs<F>(cluster: &mut Definition<F>) -> Vec<String> {
    let is_program = |name: &str| cluster.release_programs.iter().any(|(_, release, _)| *release == name);
    let mut removed: Vec<String> =
        cluster.releases.extract_if(.., |name| is_program(name)).map(|name| format!("the release `{name}`")).collect();
    if removed.is_empty() {
        return removed;
    }
    let needs_program = |action: &Action| match action {
        Action::Upgrade { release, .. } | Action::Restart { release: Some(release), .. } => {
            // With one release left, an upgrade would test nothing.
            is_program(release.as_str()) || cluster.releases.len() < 2
        }
        _ => false,
    };
    let scenarios = cluster.scenarios.extract_if(.., |(_, write)| {
        Script::SAMPLED_SEEDS.into_iter().any(|seed| {
            let mut script = Script::new(Nanos::ZERO, Seed::new(seed).stream());
            write(&mut script);
            script.finish().0.iter().any(|step| needs_program(&step.action))
        })
    });
    removed.extend(scenarios.map(|(name, _)| format!("the scenario `{name}`")));
    removed
}

/// Fails if a group needs real processes.
pub(super) fn check_groups<F>(cluster: &Definition<F>) -> Result<(), String> {
    match cluster.groups.iter().find(|group| !group.is_task()) {
        Some(group) => Err(format!(
            "the nodes `{}` are real processes, which madsim cannot run; run this test with `cargo test`",
            group.name
        )),
        None => Ok(()),
    }
}

/// Parses plans of each scenario of the installed cluster, which checks the names in their steps. A batch parses none.
pub(super) fn check_scenarios<F: Facts>() -> Result<(), String> {
    if harness::pool::worker::is_worker() {
        return Ok(());
    }
    let (vocabulary, mut shapes) = (Vocabulary::of::<Declared<F>>(), BTreeSet::new());
    for (position, (name, _)) in installed::<F>().cluster.scenarios.iter().enumerate() {
        for seed in Script::SAMPLED_SEEDS {
            let plan = plans::named::<F>(position, seed, &GenerateOptions::default(), None);
            if seed == 1 && plan.steps.is_empty() {
                return Err(mistakes::empty_scenario(name));
            }
            // Parsing is slow, and most seeds differ only in their times.
            if shapes.insert(plan.steps.iter().map(|step| format!("{:?}", step.action)).collect::<String>()) {
                let parsed = Plan::<Declared<F>>::parse(&plan.to_string(), &vocabulary);
                parsed.map_err(|error| format!("the scenario `{name}` is invalid: {}", error.problem))?;
            }
        }
    }
    Ok(())
}
