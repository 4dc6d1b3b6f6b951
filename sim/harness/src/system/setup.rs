//! The sections of a plan that only one system has.

use std::{fmt, path::Path};

use crate::plan::{Fields, PlanError};

/// The sections of a plan that only one system has.
pub trait Setup: Clone + fmt::Debug + PartialEq + Eq + Send + Sync + 'static {
    /// The keys of these sections, in the order of printing.
    const KEYS: &'static [&'static str];

    /// The versions of the simulated kernel, if plans name one.
    #[doc(hidden)]
    const KERNELS: Option<crate::plan::Kernels> = None;

    /// Other names that plans may use for steps, each with the name that Reenact writes. They cause no hint.
    #[doc(hidden)]
    const STEP_ALIASES: &'static [(&'static str, &'static str)] = &[];

    /// Reads the sections from the top level of a plan.
    fn read(plan: &Fields<'_, '_>) -> Result<Self, PlanError>;

    /// Appends the value of one key as TOML. An empty value leaves the key out.
    fn write(&self, key: &str, out: &mut String);

    /// The processes that steps can name.
    fn nodes(&self) -> Vec<String>;

    /// Everything with a network address: processes and clients.
    fn endpoints(&self) -> Vec<String> {
        self.nodes()
    }

    /// Failures that the team knows. Each is a text that a part of the fingerprint matches, in which `*` stands for
    /// any text. Commands report them as known, and do not fail because of them.
    fn known_failures(&self) -> Vec<String> {
        Vec::new()
    }

    /// The known failures as matchers.
    #[doc(hidden)]
    fn known_entries(&self) -> Vec<super::KnownEntry> {
        self.known_failures().iter().map(|text| super::KnownEntry::parse(text)).collect()
    }

    /// Returns all values that a text field of a fact can have, or `None` if it holds free text.
    #[doc(hidden)]
    fn field_values(&self, fact: &str, field: &str) -> Option<Vec<String>> {
        let _ = (fact, field);
        None
    }

    /// Everything that the setup says about the system under test, but not where its file lies. A campaign goes on only
    /// while this text stays the same.
    #[doc(hidden)]
    fn identity(&self) -> String {
        let mut text = String::new();
        Self::KEYS.iter().for_each(|key| self.write(key, &mut text));
        text
    }

    /// The scenarios that only this setup has. The planner of the system makes their plans.
    fn scenarios(&self) -> Vec<String> {
        Vec::new()
    }

    /// Refuses steps with names that this setup does not have, other than those of processes.
    fn check_steps(&self, steps: &[Fields<'_, '_>]) -> Result<(), PlanError> {
        let _ = steps;
        Ok(())
    }

    /// The setup with the programs of the directories that `--path` and `--upgrade-path` name.
    fn with_paths(&self, path: Option<&Path>, upgrade: Option<&Path>) -> Result<Self, String> {
        let _ = (path, upgrade);
        Err("this system has no installed programs".to_owned())
    }

    /// The setup with the values that have been drawn for `other`, wherever both leave a choice.
    #[must_use]
    fn with_choices_of(&self, other: &Self) -> Self {
        let _ = other;
        self.clone()
    }

    /// Returns, for each choice that `drawn` has made, the text that names its value in a cause, and copies of `drawn`
    /// with each other value that this setup allows.
    #[doc(hidden)]
    fn other_choices(&self, drawn: &Self) -> Vec<(String, Vec<Self>)> {
        let _ = drawn;
        Vec::new()
    }

    /// The setup with the present images in place of the pinned ones, and with these directories of releases.
    #[doc(hidden)]
    fn renewed(&self, path: Option<&Path>, upgrade: Option<&Path>) -> Result<Self, String> {
        if path.or(upgrade).is_some() { self.with_paths(path, upgrade) } else { Ok(self.clone()) }
    }

    /// Returns a sentence for each pinned value that has changed, such as an image whose name stands for another one.
    #[doc(hidden)]
    fn outdated(&self) -> Vec<String> {
        Vec::new()
    }

    /// The setup with the files of another directory, if it has files.
    #[doc(hidden)]
    fn in_folder(&self, folder: &Path) -> Option<Self> {
        let _ = folder;
        None
    }

    /// Returns an environment variable for all workers of a command, and its value. It tells them what the command has
    /// seen at its start, such as the files beside the system file.
    #[doc(hidden)]
    fn surroundings(&self) -> Option<(&'static str, String)> {
        None
    }

    /// Simpler setups, each with the change in words. No change may undo another, or shrinking
    /// would not end.
    fn simpler(&self) -> Vec<(String, Self)> {
        Vec::new()
    }
}

/// A setup without any section: one process, called `node`.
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
