//! The ingredients of a failing plan: the things that tell its cause from that of another failure with its fingerprint.
//!
//! Entries of `known` name them, so their words must not change.

use harness::{
    Plan,
    plan::{FactValue, Step, When},
    result::RunResult,
};

use crate::{
    run::used,
    spec::{Installed, choices, steps::Action},
    system::shrink::sweeps,
};

/// The kinds of the steps that have had an effect, the events for which they have waited, the function in which a
/// program has crashed, and the choices.
pub fn of(plan: &Plan<Installed>, result: &RunResult) -> Vec<String> {
    let ordinary = sweeps::ordinary(plan, result);
    let plan = ordinary.as_ref().unwrap_or(plan);
    let notes = used::Notes::of(result);
    let nodes = &plan.setup.nodes;
    let has_kinds = nodes.iter().any(|node| node.kind != nodes[0].kind);
    let target = |position| Some(&nodes.get(*notes.targets.get(position)?).filter(|_| has_kinds)?.kind[..]);
    let steps = || notes.effective.iter().filter_map(|position| Some((position, plan.steps.get(*position)?)));
    let mut kinds: Vec<String> = steps().filter_map(|(position, step)| kind(step, target(position))).collect();
    let mut points: Vec<String> = steps().filter_map(|(_, step)| point(step)).collect();
    for all in [&mut kinds, &mut points] {
        all.sort();
        all.dedup();
    }
    let function = notes.function.iter().map(|name| format!("in {}", name.replace(',', ""))).collect();
    [kinds, points, function, choices::all(&plan.setup.text).iter().map(choices::Choice::ingredient).collect()].concat()
}

/// Returns the ingredient for the kind of a step, unless the step is passive. `target` is the kind of machine that the
/// step has hit, if the system has several.
fn kind(step: &Step<Action>, target: Option<&str>) -> Option<String> {
    match (&step.action, step.action.sort()) {
        (Action::Admin { name, .. }, _) => Some(format!("admin {}", name.replace(',', ""))),
        (_, kind) if kind.is_passive() => None,
        (_, kind) => Some(target.map_or_else(|| kind.as_str().to_owned(), |it| format!("{} of {it}", kind.as_str()))),
    }
}

/// The file or the line of a log at which a step has taken effect.
fn point(step: &Step<Action>) -> Option<String> {
    let When::On(on) = &step.when else { return None };
    let text =
        on.fields.values().find_map(|value| if let FactValue::Text(text) = value { Some(text) } else { None })?;
    Some(format!("at {} {}", on.fact, text.replace(',', "").trim()))
}
