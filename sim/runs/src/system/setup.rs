//! The system-specific sections of a plan, which describe what the plan's steps run against.
//!
//! For the built-in store, that is its processes and its workload. For installed programs, it is the whole system file.

use std::{fmt, path::Path};

use crate::plan::{Fields, PlanError};

/// The system-specific sections of a plan, such as its processes and its workload.
pub trait Setup: Clone + fmt::Debug + PartialEq + Eq + Send + Sync + 'static {
    /// The top-level plan keys of these sections, in the order in which they are printed.
    const KEYS: &'static [&'static str];

    /// The knobs that record how a run went, and that shrinking must not reset.
    const KEPT_KNOBS: &'static [&'static str] = &[];

    /// The kinds of steps that take effect even if their event never occurs.
    const STEPS_WITH_OPTIONAL_EVENT: &'static [&'static str] = &[];

    /// Alternative names for kinds of steps, as `(alias, name that Reenact writes)`. Unlike an outdated name, an alias
    /// does not make commands suggest the other name.
    const STEP_ALIASES: &'static [(&'static str, &'static str)] = &[];

    /// Updates the TOML tree of a plan that an earlier release may have stored, before it is parsed.
    fn migrate(_plan: &mut toml::de::DeTable<'_>) {}

    /// Parses the sections from the top level of a plan.
    fn read(plan: &Fields<'_, '_>) -> Result<Self, PlanError>;

    /// Appends the value of one of the [`Setup::KEYS`] to `out`, as TOML. If nothing is appended, the plan omits the
    /// key.
    fn write(&self, key: &str, out: &mut String);

    /// Returns the names of the processes that steps can refer to.
    fn nodes(&self) -> Vec<String>;

    /// Returns the names of everything with a network address: processes and clients.
    fn endpoints(&self) -> Vec<String> {
        self.nodes()
    }

    /// Returns the patterns for failures that the user already knows about. Each one matches part of a fingerprint, and
    /// `*` stands for any text. Commands report these failures as known, and do not fail because of them.
    fn known_failures(&self) -> Vec<String> {
        Vec::new()
    }

    /// Returns the [`Setup::known_failures`], parsed into matchers.
    fn known_entries(&self) -> Vec<super::KnownEntry> {
        self.known_failures().iter().map(|text| super::KnownEntry::parse(text)).collect()
    }

    /// Returns all values that a text field can have in events of the kind `fact`, or `None` if it holds free text.
    /// Commands use this to catch a step that waits for an impossible value.
    fn field_values(&self, fact: &str, field: &str) -> Option<Vec<String>> {
        let _ = (fact, field);
        None
    }

    /// Returns a text that identifies the system under test. It includes everything in the setup except the location of
    /// its file. A campaign resumes only if this text is unchanged.
    fn identity(&self) -> String {
        let mut text = String::new();
        for key in Self::KEYS {
            self.write(key, &mut text);
        }
        text
    }

    /// Returns the names of the extra scenarios that this setup adds. The system's planner generates their plans.
    fn scenarios(&self) -> Vec<String> {
        Vec::new()
    }

    /// Rejects steps that refer to something that this setup does not define. The plan parser checks the names of
    /// processes itself.
    fn check_steps(&self, steps: &[Fields<'_, '_>]) -> Result<(), PlanError> {
        let _ = steps;
        Ok(())
    }

    /// Returns a copy of the setup that runs the programs in the `--path` and `--upgrade-path` directories.
    fn with_paths(&self, path: Option<&Path>, upgrade: Option<&Path>) -> Result<Self, String> {
        let _ = (path, upgrade);
        Err("this system has no installed programs".to_owned())
    }

    /// Returns a copy of the setup with the same choices as `other`. A choice is a list of values in a system file, of
    /// which each plan picks one. Only choices that both setups have are copied.
    #[must_use]
    fn with_choices_of(&self, other: &Self) -> Self {
        let _ = other;
        self.clone()
    }

    /// Returns the variants of `picked` that differ in one choice. A choice is a list of values in a system file, of
    /// which each plan picks one.
    ///
    /// There is one item per choice: the label for the picked value in a failure's cause, and a copy of `picked` for
    /// each other value that `self` allows.
    fn other_choices(&self, picked: &Self) -> Vec<(String, Vec<Self>)> {
        let _ = picked;
        Vec::new()
    }

    /// Returns a copy of the setup that runs the current container images instead of the pinned ones, and the programs
    /// in the `--path` and `--upgrade-path` directories, if given.
    fn renewed(&self, path: Option<&Path>, upgrade: Option<&Path>) -> Result<Self, String> {
        if path.or(upgrade).is_some() { self.with_paths(path, upgrade) } else { Ok(self.clone()) }
    }

    /// Returns a sentence for each value that changed after a saved plan pinned it, such as an image tag that now
    /// refers to another image.
    fn outdated(&self) -> Vec<String> {
        Vec::new()
    }

    /// Fails if a program of the setup is older than its sources.
    fn require_current_build(&self) -> Result<(), String> {
        Ok(())
    }

    /// Returns a copy of the setup that reads its files from `directory`, or `None` if it uses no files.
    fn in_folder(&self, directory: &Path) -> Option<Self> {
        let _ = directory;
        None
    }

    /// Returns the name and value of an environment variable to set for all of a command's workers. It gives them a
    /// snapshot of what the command saw when it started, such as the files next to the system file.
    fn surroundings(&self) -> Option<(&'static str, String)> {
        None
    }

    /// Returns simpler setups for shrinking to try, each with a description of the change. No change may undo another,
    /// or shrinking would never end.
    fn simpler(&self) -> Vec<(String, Self)> {
        Vec::new()
    }
}

/// A setup without any sections. It has one process, called `node`.
impl Setup for () {
    const KEYS: &'static [&'static str] = &[];

    fn read(_: &Fields<'_, '_>) -> Result<Self, PlanError> {
        Ok(())
    }

    fn write(&self, _: &str, _: &mut String) {}

    fn nodes(&self) -> Vec<String> {
        vec!["node".to_owned()]
    }
}
