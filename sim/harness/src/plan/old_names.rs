//! Replaces old names in the tree of a plan, before the parser reads it.
//!
//! Names keep their positions, so that errors point at the right word.

use std::borrow::Cow;

use toml::{
    Spanned,
    de::{DeTable, DeValue},
};

use super::{Action as _, Plan, error::Place, spaces};
use crate::{
    renamed::{NameKind, Renamed},
    system::{Setup, System},
};

/// Keys of plans of every system.
const KEYS: &[Renamed] = &[Renamed { kind: NameKind::PlanKey, old: "plant", new: "test-defects" }];

/// Steps of every system that has the new name, and not the old one.
const STEPS: &[Renamed] = &[
    Renamed { kind: NameKind::Step, old: "bounce", new: "power-loss" },
    Renamed { kind: NameKind::Step, old: "clog", new: "cut" },
    Renamed { kind: NameKind::Step, old: "reset-connections", new: "reset" },
    Renamed { kind: NameKind::Step, old: "forget-connections", new: "forget" },
];

impl<S: System> Plan<S> {
    /// The old names in the text of a plan, in the order of the text. [`Plan::parse`] accepts them.
    pub fn old_names(text: &str) -> Vec<(Place, &'static Renamed)> {
        let plain = spaces::plain(text);
        let Ok(mut document) = DeTable::parse(&plain) else { return Vec::new() };
        let mut found = replace::<S>(document.get_mut());
        found.sort_by_key(|(position, _)| *position);
        found.into_iter().map(|(position, renamed)| (Place::of(text, position), renamed)).collect()
    }

    /// Returns the present name of a kind of step, given any of its names.
    #[doc(hidden)]
    pub fn step_name(name: &str) -> &str {
        let aliases = S::Setup::STEP_ALIASES.iter().copied();
        let renamed = all_renamed::<S>().filter(|it| it.kind == NameKind::Step).map(|it| (it.old, it.new));
        aliases.chain(renamed).find(|(other, _)| *other == name).map_or(name, |(_, present)| present)
    }
}

/// Returns the old names of a system's steps and facts.
fn all_renamed<S: System>() -> impl Iterator<Item = &'static Renamed> {
    let has_step = |name| S::Action::KINDS.iter().any(|kind| kind.name == name);
    S::renamed().iter().chain(STEPS.iter().filter(move |step| has_step(step.new) && !has_step(step.old)))
}

/// Replaces the old names, and returns each with its position.
pub(super) fn replace<S: System>(plan: &mut DeTable<'_>) -> Vec<(usize, &'static Renamed)> {
    let mut found = Vec::new();
    for renamed in KEYS {
        let is_free = !plan.contains_key(renamed.new) && !S::Setup::KEYS.contains(&renamed.old);
        if is_free && let Some((key, value)) = plan.remove_entry(renamed.old) {
            found.push((key.span().start, renamed));
            plan.insert(Spanned::new(key.span(), Cow::Borrowed(renamed.new)), value);
        }
    }
    let mut replace_word = |kind: NameKind, word: Option<&mut Spanned<DeValue<'_>>>| {
        let Some(word) = word else { return };
        let position = word.span().start;
        if let DeValue::String(name) = word.get_mut()
            && kind == NameKind::Step
            && let Some((_, step)) = S::Setup::STEP_ALIASES.iter().find(|(alias, _)| *alias == *name)
        {
            *name = Cow::Borrowed(step);
        }
        if let DeValue::String(name) = word.get_mut()
            && let Some(renamed) = all_renamed::<S>().find(|renamed| renamed.kind == kind && renamed.old == *name)
        {
            *name = Cow::Borrowed(renamed.new);
            found.push((position, renamed));
        }
    };
    if let Some(DeValue::Array(names)) = plan.get_mut("trigger").map(Spanned::get_mut) {
        names.iter_mut().for_each(|name| replace_word(NameKind::Fact, Some(name)));
    }
    if let Some(DeValue::Array(steps)) = plan.get_mut("steps").map(Spanned::get_mut) {
        for step in steps.iter_mut() {
            let DeValue::Table(step) = step.get_mut() else { continue };
            replace_word(NameKind::Step, step.get_mut("do"));
            if let Some(DeValue::Table(on)) = step.get_mut("on").map(Spanned::get_mut) {
                replace_word(NameKind::Fact, on.get_mut("fact"));
                // The fact of a fault names its step.
                replace_word(NameKind::Step, on.get_mut("kind"));
            }
        }
    }
    found
}
