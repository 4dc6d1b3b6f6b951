//! Keeps plans from earlier releases readable, by replacing renamed keys, steps and facts with their current names.
//!
//! The replacement happens in the TOML tree, before the parser reads it. Each name keeps its position in the text, so
//! errors still point at the right word.

use std::borrow::Cow;

use toml::{
    Spanned,
    de::{DeTable, DeValue},
};

use crate::{
    migrate::{NameKind, Renamed},
    plan::{Action as _, Place, Plan, spaces},
    system::{Setup, System},
};

/// Top-level plan keys that were renamed for all systems.
const RENAMED_KEYS: &[Renamed] = &[Renamed { kind: NameKind::PlanKey, old: "plant", new: "test-defects" }];

/// Step kinds that were renamed across systems. A row applies to a system only if it has a step with the new name, and
/// no step with the old name.
const RENAMED_STEPS: &[Renamed] = &[
    Renamed { kind: NameKind::Step, old: "bounce", new: "power-loss" },
    Renamed { kind: NameKind::Step, old: "clog", new: "cut" },
    Renamed { kind: NameKind::Step, old: "reset-connections", new: "reset" },
    Renamed { kind: NameKind::Step, old: "forget-connections", new: "forget" },
];

impl<S: System> Plan<S> {
    /// Returns the outdated names in a plan's text, each with its line and column, in order of appearance.
    /// [`Plan::parse`] still accepts them.
    pub fn old_names(text: &str) -> Vec<(Place, &'static Renamed)> {
        let normalized = spaces::normalize(text);
        let Ok(mut document) = DeTable::parse(&normalized) else { return Vec::new() };

        let mut found = replace::<S>(document.get_mut());
        found.sort_by_key(|(offset, _)| *offset);
        found.into_iter().map(|(offset, renamed)| (Place::of(text, offset), renamed)).collect()
    }

    /// Resolves an alias or outdated name of a step kind to its current name. Other names are returned unchanged.
    pub fn step_name(name: &str) -> &str {
        let aliases = S::Setup::STEP_ALIASES.iter().copied();
        let renamed_steps = all_renamed::<S>().filter(|renamed| renamed.kind == NameKind::Step);
        let mut synonyms = aliases.chain(renamed_steps.map(|renamed| (renamed.old, renamed.new)));
        synonyms.find(|(synonym, _)| *synonym == name).map_or(name, |(_, current)| current)
    }
}

/// Returns the renames that apply to system `S`: its own, and those in [`RENAMED_STEPS`] that fit its step kinds.
fn all_renamed<S: System>() -> impl Iterator<Item = &'static Renamed> {
    let has_step = |name| S::Action::KINDS.iter().any(|kind| kind.name == name);
    let shared = RENAMED_STEPS.iter().filter(move |step| has_step(step.new) && !has_step(step.old));
    S::renamed().iter().chain(shared)
}

/// Replaces all outdated names and step aliases in a plan's TOML tree. Returns each outdated name that it found, with
/// its byte offset in the text.
pub(crate) fn replace<S: System>(plan: &mut DeTable<'_>) -> Vec<(usize, &'static Renamed)> {
    let mut found = Vec::new();
    for renamed in RENAMED_KEYS {
        // Leave the old key alone if the plan also has the new one, or if the system uses the old name itself.
        let can_rename = !plan.contains_key(renamed.new) && !S::Setup::KEYS.contains(&renamed.old);
        if can_rename && let Some((key, value)) = plan.remove_entry(renamed.old) {
            found.push((key.span().start, renamed));
            plan.insert(Spanned::new(key.span(), Cow::Borrowed(renamed.new)), value);
        }
    }

    if let Some(DeValue::Array(triggers)) = plan.get_mut("trigger").map(Spanned::get_mut) {
        for trigger in triggers.iter_mut() {
            replace_name::<S>(NameKind::Fact, Some(trigger), &mut found);
        }
    }

    if let Some(DeValue::Array(steps)) = plan.get_mut("steps").map(Spanned::get_mut) {
        for step in steps.iter_mut() {
            let DeValue::Table(step) = step.get_mut() else { continue };
            replace_name::<S>(NameKind::Step, step.get_mut("do"), &mut found);
            if let Some(DeValue::Table(on)) = step.get_mut("on").map(Spanned::get_mut) {
                replace_name::<S>(NameKind::Fact, on.get_mut("fact"), &mut found);
                // In a fact that reports a fault, `kind` is the name of the step that injected it.
                replace_name::<S>(NameKind::Step, on.get_mut("kind"), &mut found);
            }
        }
    }
    found
}

/// Replaces a TOML string with the current name if it is a step alias, or an outdated name of the given kind. Only
/// outdated names are added to `found`, with their byte offset.
fn replace_name<S: System>(
    kind: NameKind,
    value: Option<&mut Spanned<DeValue<'_>>>,
    found: &mut Vec<(usize, &'static Renamed)>,
) {
    let Some(value) = value else { return };
    let offset = value.span().start;
    let DeValue::String(name) = value.get_mut() else { return };

    if kind == NameKind::Step
        && let Some((_, step)) = S::Setup::STEP_ALIASES.iter().find(|(alias, _)| *alias == *name)
    {
        *name = Cow::Borrowed(step);
    }
    if let Some(renamed) = all_renamed::<S>().find(|renamed| renamed.kind == kind && renamed.old == *name) {
        *name = Cow::Borrowed(renamed.new);
        found.push((offset, renamed));
    }
}
