//! Works out which steps and tests a diff can affect, for `check --changed`.
//!
//! A file in a crate affects that crate and all crates that depend on it. Some tests also read files outside their own
//! crate, which [`READERS`] lists. A file that matches no rule affects everything.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, ensure};

use crate::metadata::{Metadata, Target};
use crate::step::{Inputs, Step};

/// Paths that affect everything, although they are in the directory of a crate: the checks themselves.
const CHECKS: [&str; 6] =
    ["ci/src/", "ci/Cargo.toml", "ci/rustc-for-tests", "ci/production.toml", "ci/install-", "ci/python-tools.txt"];

/// Path prefixes, each with the crates whose tests read these files from outside. A test that starts to read such a
/// file needs a row here.
const READERS: [(&str, &[&str]); 12] = [
    ("docs/", &["ci", "interface", "reenact", "scenarios"]),
    ("README.md", &["reenact"]),
    ("ARCHITECTURE.md", &["ci", "reenact"]),
    ("CHANGELOG.md", &["reenact"]),
    ("CONTRIBUTING.md", &["reenact"]),
    ("FINDINGS.md", &["reenact"]),
    (".github/", &["reenact"]),
    ("action.yml", &["installed", "reenact"]),
    ("ci/", &["installed", "reenact"]),
    // The tests of `installed` start the whole program, with this command line and this allocator.
    ("scenarios/reenact/src/", &["installed"]),
    ("scenarios/src/program", &["installed"]),
    ("sim/src/allocator", &["installed"]),
];

/// The crates whose tests and builds a diff can affect.
#[derive(Debug, PartialEq, Eq)]
pub enum Affected {
    Everything,
    Crates {
        /// The crates that contain a changed file, or depend on one that does.
        rebuilt: BTreeSet<String>,
        /// Those crates, and the ones whose tests read a changed file.
        tested: BTreeSet<String>,
    },
}

impl Affected {
    /// Compares the working tree, including untracked files, with the commit at which it branched off from `base`.
    pub fn since(root: &Path, base: &str) -> anyhow::Result<Self> {
        let mut paths = git(root, &["diff", "-z", "--name-only", "--no-renames", "--merge-base", base, "--"])
            .context("cannot list the changed files; name a commit or a branch, as in `--changed main`")?;
        paths += &git(root, &["ls-files", "-z", "--others", "--exclude-standard"])?;
        let paths: Vec<&str> = paths.split_terminator('\0').collect();
        Ok(Self::by_paths(&paths, &Metadata::read(root)?))
    }

    fn by_paths(paths: &[&str], metadata: &Metadata) -> Self {
        let mut owners = BTreeSet::new();
        let mut tested = BTreeSet::new();
        for path in paths {
            let readers = READERS.iter().filter(|(prefix, _)| path.starts_with(prefix));
            let readers: Vec<String> = readers.flat_map(|(_, names)| *names).map(ToString::to_string).collect();
            let owner = owner(path, metadata);
            let is_unknown = owner.is_none() && readers.is_empty();
            // A manifest can change the features of a dependency that all crates share.
            if is_unknown || path.ends_with("Cargo.toml") || CHECKS.iter().any(|prefix| path.starts_with(prefix)) {
                return Self::Everything;
            }
            owners.extend(owner);
            tested.extend(readers);
        }
        let rebuilt = with_dependents(owners, metadata);
        tested.extend(rebuilt.iter().cloned());
        Self::Crates { rebuilt, tested }
    }

    pub fn includes_step(&self, step: &Step) -> bool {
        let Self::Crates { rebuilt, tested } = self else { return true };
        match step.inputs {
            Inputs::AnyFile => !tested.is_empty(),
            Inputs::AnyCrate => !rebuilt.is_empty(),
            Inputs::Crates(names) => names.iter().any(|name| rebuilt.contains(*name)),
            Inputs::TestsOf(names) => names.iter().any(|name| tested.contains(*name)),
            Inputs::AnyCrateOrTestsOf(name) => !rebuilt.is_empty() || tested.contains(name),
        }
    }

    pub fn includes_tests(&self, package: &str, target: &Target) -> bool {
        let Self::Crates { rebuilt, tested } = self else { return true };
        // `outside` compiles programs against our libraries, on which its own crate does not depend.
        tested.contains(package) || (target.name == crate::step::tests::OUTSIDE && !rebuilt.is_empty())
    }
}

/// Returns the innermost crate whose directory contains the file.
fn owner(path: &str, metadata: &Metadata) -> Option<String> {
    let path = metadata.workspace_root.join(path);
    let containing = metadata.packages.iter().filter(|package| path.starts_with(package.directory()));
    containing.max_by_key(|package| package.directory().components().count()).map(|package| package.name.clone())
}

fn with_dependents(mut crates: BTreeSet<String>, metadata: &Metadata) -> BTreeSet<String> {
    loop {
        let dependent = metadata.packages.iter().find(|package| {
            !crates.contains(&package.name) && package.dependencies.iter().any(|used| crates.contains(&used.name))
        });
        let Some(dependent) = dependent else { return crates };
        crates.insert(dependent.name.clone());
    }
}

pub fn git(root: &Path, arguments: &[&str]) -> anyhow::Result<String> {
    let output = Command::new("git").args(arguments).current_dir(root).output().context("start git")?;
    let errors = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "`git {}` failed: {}", arguments.join(" "), errors.trim_end());
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::step::{self, Name};

    fn metadata() -> Metadata {
        Metadata::read(Path::new(env!("CARGO_MANIFEST_DIR"))).expect("cargo reads the workspace")
    }

    #[test]
    fn a_file_selects_the_steps_that_it_can_affect() {
        let metadata = metadata();
        for (path, selected, skipped) in [
            ("docs/tutorial.md", &[Name::Book, Name::Systems, Name::Outside][..], &[Name::Lints, Name::Hosts][..]),
            ("docs/stability.md", &[Name::Interface], &[Name::Production]),
            ("node/src/store.rs", &[Name::Production, Name::Profiles, Name::Lints], &[Name::Hosts, Name::Pages]),
            ("sim/shim/src/lib.rs", &[Name::Users, Name::Hosts, Name::Libraries], &[Name::Production, Name::Compose]),
            ("ci/deploy/docker/Dockerfile", &[Name::Hosts, Name::Workflows], &[Name::Production]),
            ("ci/mutator/src/main.rs", &[Name::Tools], &[Name::Production]),
        ] {
            let affected = Affected::by_paths(&[path], &metadata);
            for name in selected {
                assert!(affected.includes_step(step::named(*name)), "{path} must select {name}");
            }
            for name in skipped {
                assert!(!affected.includes_step(step::named(*name)), "{path} must not select {name}");
            }
        }
    }

    #[test]
    fn unknown_files_manifests_and_the_checks_affect_everything() {
        let metadata = metadata();
        for path in ["a-new-file", "Cargo.lock", "node/Cargo.toml", ".cargo/config.toml", "ci/src/step.rs"] {
            assert_eq!(Affected::by_paths(&["README.md", path], &metadata), Affected::Everything, "{path}");
        }
    }

    #[test]
    fn the_rules_name_only_crates_that_exist() {
        let metadata = metadata();
        let mut names: Vec<&str> = READERS.iter().flat_map(|(_, names)| *names).copied().collect();
        for step in step::STEPS {
            match step.inputs {
                Inputs::Crates(crates) | Inputs::TestsOf(crates) => names.extend(crates),
                Inputs::AnyCrateOrTestsOf(name) => names.push(name),
                Inputs::AnyFile | Inputs::AnyCrate => {}
            }
        }
        for name in names {
            assert!(metadata.packages.iter().any(|package| package.name == name), "there is no crate {name}");
        }
    }
}
