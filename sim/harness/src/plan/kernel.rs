//! The key `kernel`: the version of the simulated kernel on which a plan runs.
//!
//! A fix of the simulation is not a setting: without it, a sound program can fail. So no command changes the version of
//! a plan, and `shrink` does not reset it as it resets knobs. The parser gives a version to a plan that names none, and
//! the printer always writes it. [`Knobs`] stores it, because the released type [`Plan`] cannot get a field.

use super::{Fields, Knobs, Plan, PlanError, Problem, TESTS, vocabulary::HAND_WRITTEN};
use crate::system::{Setup as _, System};

/// The key in plans.
pub(super) const KEY: &str = "kernel";

/// The versions of the kernel of a system. They count from 1.
#[derive(Clone, Copy, Debug)]
pub struct Kernels {
    /// The version of new plans.
    pub newest: u32,
    /// The version of a hand-written plan without the key. It never changes, so such a plan keeps its run.
    pub default: u32,
    /// The knobs that switched fixes on before plans had a version. They stay in a plan as its version does.
    pub former_knobs: &'static [&'static str],
    /// Each random plan of a release without the key sets one of these knobs, unless it also lacks the key `tests`.
    pub drawn_knobs: &'static [&'static str],
    /// Returns the version of a plan that such a release has written.
    pub of_release: fn(&Knobs) -> u32,
}

impl Kernels {
    /// Returns the version of a plan.
    pub(super) fn read(&self, plan: &Fields<'_, '_>, scenario: &str, knobs: &Knobs) -> Result<u32, PlanError> {
        let Some(spot) = plan.spot(KEY) else {
            let is_saved = self.is_saved_by_release(plan, scenario, knobs);
            return Ok(if is_saved { (self.of_release)(knobs) } else { self.default });
        };
        let newest = self.newest;
        match u32::try_from(spot.integer()?) {
            Ok(version) if version > newest => Err(spot.error(Problem::Conflict(format!(
                "the plan needs kernel {version}, but the newest kernel of this program is {newest}; upgrade Reenact, \
                 or set `{KEY} = {newest}`, which may give another run"
            )))),
            Ok(version @ 1..) => Ok(version),
            _ => Err(spot.wrong_value(format!("it should be in the range 1 to {newest}"))),
        }
    }

    /// Returns a hint if a hand-written plan misses a newer kernel because it lacks the key.
    pub(super) fn hint(&self, plan: &Fields<'_, '_>, scenario: &str, knobs: &Knobs) -> Option<String> {
        let Self { newest, default, .. } = *self;
        let uses_default = plan.spot(KEY).is_none() && !self.is_saved_by_release(plan, scenario, knobs);
        (uses_default && default < newest).then(|| {
            format!("the plan runs on kernel {default}; add `{KEY} = {newest}` for the newest, or `{KEY} = {default}`")
        })
    }

    /// Whether a plan without the key was saved by a release up to 0.5.0, and not written by a person.
    fn is_saved_by_release(&self, plan: &Fields<'_, '_>, scenario: &str, knobs: &Knobs) -> bool {
        let has_drawn_knob = knobs.iter().any(|(name, _)| self.drawn_knobs.contains(&name));
        let is_drawn = scenario != HAND_WRITTEN && (has_drawn_knob || plan.spot(TESTS).is_none());
        is_drawn || plan.spot("recorded").is_some()
    }
}

impl<S: System> Plan<S> {
    /// Returns the knobs at their defaults, for the same kernel as that of this plan.
    #[doc(hidden)]
    pub fn default_knobs(&self) -> Knobs {
        let mut knobs = self.knobs.clone();
        self.resettable_knobs().for_each(|name| knobs.reset(name));
        knobs
    }

    /// The knobs that the plan sets, except for those that choose its kernel.
    pub(crate) fn resettable_knobs(&self) -> impl Iterator<Item = &'static str> {
        let former = S::Setup::KERNELS.map_or(&[][..], |kernels| kernels.former_knobs);
        self.knobs.iter().map(|(name, _)| name).filter(move |name| !former.contains(name))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::plan::{Vocabulary, read_file};

    /// Returns the version and the hint of a hand-written plan, for a program whose newest kernel is `newest`.
    fn read(newest: u32, text: &str) -> (u32, Option<String>) {
        let kernels = Kernels { newest, default: 3, former_knobs: &[], drawn_knobs: &[], of_release: |_| 1 };
        let knobs = Knobs::default();
        let read = |plan: &Fields<'_, '_>| {
            Ok((kernels.read(plan, HAND_WRITTEN, &knobs)?, kernels.hint(plan, HAND_WRITTEN, &knobs)))
        };
        read_file(text, "the plan", &Vocabulary::default(), read).unwrap()
    }

    #[test]
    fn a_plan_without_the_key_stays_on_its_kernel_and_gets_a_hint_once_a_newer_one_exists() {
        assert_eq!(read(3, ""), (3, None));
        let (version, hint) = read(4, "");
        assert_eq!(version, 3);
        assert!(hint.is_some_and(|hint| hint.contains("`kernel = 4`") && hint.lines().count() == 1));
        assert_eq!(read(4, "kernel = 3"), (3, None));
        assert_eq!(read(4, "kernel = 4"), (4, None));
        assert_eq!(read(4, "[recorded]"), (1, None));
    }
}
