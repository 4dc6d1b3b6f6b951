//! The table of the steps of `cargo check-all check`.
//!
//! | module | contents |
//! |---|---|
//! | `sources` | steps that only read the sources |
//! | `runs` | steps that run the binary that `cargo reenact` builds |
//! | `tests` | assigns each test to its step |
//! | `builds` | steps that need an additional build |

mod builds;
mod runs;
mod sources;
pub mod tests;

use std::fmt;
use std::path::Path;

use clap::ValueEnum;

use crate::count::Count;
use crate::production;

/// The name of a step, for the option `--only`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Name {
    Format,
    Style,
    Layers,
    Version,
    Build,
    BuildTests,
    Tests,
    Scenarios,
    Lints,
    MoreTests,
    SlowTests,
    DocTests,
    Profiles,
    Production,
    #[value(alias = "absent")]
    ProductionTests,
    ProductionSystem,
    Libraries,
    Systems,
    Hosts,
    Users,
    Histories,
    Compose,
    Pages,
    Outside,
    Interface,
    Tools,
    Python,
    Workflows,
    Book,
    Packages,
    WithoutMachine,
    Searches,
    MoreSeeds,
    AllLibraries,
    NewestCrates,
}

impl fmt::Display for Name {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let value = self.to_possible_value().expect("no name is skipped");
        out.pad(value.get_name())
    }
}

/// The occasion on which a step runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Tier {
    /// The README's test command, which needs only a clone. CI runs it, too.
    Quick,
    /// CI. These steps guard released interfaces and files, determinism, the guides, and one replay of each behaviour.
    Slow,
    /// The nightly workflow. These steps search, or can fail without a commit.
    Night,
}

pub struct Step {
    pub name: Name,
    /// The property that the step checks.
    property: &'static str,
    pub tier: Tier,
    pub work: Work,
    /// The steps whose output this one uses. Each runs before the queue, or holds the same lock earlier.
    requires: &'static [Name],
    pub inputs: Inputs,
}

impl fmt::Display for Step {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{}: {}", self.name, self.property)
    }
}

/// Checks something in the repository at this path.
pub type Function = fn(&Path) -> anyhow::Result<Count>;

/// How a step runs. A `lock` names the cargo build directory that its jobs use.
#[derive(Clone, Copy)]
pub enum Work {
    /// Runs before the queue starts.
    First(Function),
    /// Builds the binaries that the selected `Tests` steps need.
    BuildTests,
    /// Runs as one job in the queue.
    Queued { work: Function, lock: Option<&'static str> },
    /// Runs each test that [`tests::step_of`] assigns to the step as one job in the queue.
    Tests { lock: Option<&'static str> },
}

/// The changes for which `--changed` selects a step.
#[derive(Clone, Copy)]
pub enum Inputs {
    AnyFile,
    AnyCrate,
    /// A change in one of these crates, or in their dependencies.
    Crates(&'static [&'static str]),
    /// Like `Crates`, but also a change in another file that their tests read.
    TestsOf(&'static [&'static str]),
    AnyCrateOrTestsOf(&'static str),
}

/// The build directory of `cargo reenact`.
const MAIN: &str = "target/sim";

pub const STEPS: &[Step] = &[
    Step {
        name: Name::Format,
        property: "`cargo fmt` changes no file",
        tier: Tier::Quick,
        work: Work::First(sources::format),
        requires: &[],
        inputs: Inputs::AnyCrate,
    },
    Step {
        name: Name::Style,
        property: "source files follow the rules for style",
        tier: Tier::Quick,
        work: Work::First(sources::style),
        requires: &[],
        inputs: Inputs::AnyCrate,
    },
    Step {
        name: Name::Layers,
        property: "crates and modules use only what they may",
        tier: Tier::Quick,
        work: Work::First(sources::layers),
        requires: &[],
        inputs: Inputs::AnyFile,
    },
    Step {
        name: Name::Version,
        property: "the changelog, the manifest and the list of releases agree",
        tier: Tier::Quick,
        work: Work::First(sources::version),
        requires: &[],
        inputs: Inputs::AnyFile,
    },
    Step {
        name: Name::Build,
        property: "the program of `cargo reenact` builds",
        tier: Tier::Quick,
        work: Work::First(runs::build),
        requires: &[],
        inputs: Inputs::Crates(&["reenact"]),
    },
    Step {
        name: Name::BuildTests,
        property: "the test binaries build",
        tier: Tier::Quick,
        work: Work::BuildTests,
        requires: &[Name::Build],
        inputs: Inputs::Crates(&[]),
    },
    Step {
        name: Name::Tests,
        property: "each checker notices a broken system, each command works once, and small crates pass unit tests",
        tier: Tier::Quick,
        work: Work::Tests { lock: None },
        requires: &[Name::Build, Name::BuildTests],
        inputs: Inputs::AnyFile,
    },
    Step {
        name: Name::Scenarios,
        property: "scenarios pass with four fixed seeds and the seed of this commit",
        tier: Tier::Quick,
        work: Work::Queued { work: runs::scenarios, lock: None },
        requires: &[Name::Build],
        inputs: Inputs::Crates(&["reenact"]),
    },
    Step {
        name: Name::Lints,
        property: "clippy has no warnings",
        tier: Tier::Slow,
        work: Work::Queued { work: sources::lints, lock: Some(MAIN) },
        requires: &[],
        inputs: Inputs::AnyCrate,
    },
    Step {
        name: Name::MoreTests,
        property: "all other tests pass that are not ignored",
        tier: Tier::Slow,
        work: Work::Tests { lock: None },
        requires: &[Name::Build, Name::BuildTests],
        inputs: Inputs::AnyFile,
    },
    Step {
        name: Name::SlowTests,
        property: "the slow tests pass that need no server",
        tier: Tier::Slow,
        work: Work::Tests { lock: None },
        requires: &[Name::Build, Name::BuildTests],
        inputs: Inputs::AnyFile,
    },
    Step {
        name: Name::DocTests,
        property: "the examples in doc comments pass",
        tier: Tier::Slow,
        work: Work::Queued { work: builds::doc_tests, lock: Some(MAIN) },
        requires: &[],
        inputs: Inputs::AnyCrate,
    },
    Step {
        name: Name::Profiles,
        property: "code gives equal traces with and without optimisation",
        tier: Tier::Slow,
        work: Work::Queued { work: builds::profiles, lock: Some(MAIN) },
        requires: &[Name::Build],
        inputs: Inputs::Crates(&["reenact"]),
    },
    Step {
        name: Name::Production,
        property: "the production program contains no failpoint and no defect",
        tier: Tier::Slow,
        work: Work::Queued { work: builds::production, lock: Some(production::TARGET) },
        requires: &[],
        inputs: Inputs::Crates(&["node"]),
    },
    Step {
        name: Name::ProductionTests,
        property: "tests pass without failpoints, and checkers accept the events of a real cluster",
        tier: Tier::Slow,
        work: Work::Queued { work: builds::production_tests, lock: Some(production::TARGET) },
        requires: &[Name::Build],
        inputs: Inputs::Crates(&["node", "scenarios"]),
    },
    Step {
        name: Name::ProductionSystem,
        property: "the production program keeps acknowledged writes on simulated machines",
        tier: Tier::Slow,
        work: Work::Tests { lock: Some(production::TARGET) },
        requires: &[Name::Build, Name::BuildTests, Name::Production],
        inputs: Inputs::Crates(&["node", "installed"]),
    },
    Step {
        name: Name::Libraries,
        property: "SQLite and LMDB survive power losses on the simulated machine",
        tier: Tier::Slow,
        work: Work::Queued { work: builds::libraries, lock: Some(MAIN) },
        requires: &[],
        inputs: Inputs::Crates(&["adapters"]),
    },
    Step {
        name: Name::Systems,
        property: "installed servers keep their guarantees, broken ones fail, and the guides are true",
        tier: Tier::Slow,
        work: Work::Tests { lock: None },
        requires: &[Name::Build, Name::BuildTests],
        inputs: Inputs::TestsOf(&["installed", "reenact"]),
    },
    Step {
        name: Name::Hosts,
        property: "a finding has the same trace on disguised hosts and in containers; needs Docker",
        tier: Tier::Slow,
        work: Work::Tests { lock: None },
        requires: &[Name::Build, Name::BuildTests],
        inputs: Inputs::TestsOf(&["installed"]),
    },
    Step {
        name: Name::Users,
        property: "users and permissions on the simulated machine agree with the real kernel; needs root",
        tier: Tier::Slow,
        work: Work::Tests { lock: None },
        requires: &[Name::Build, Name::BuildTests],
        inputs: Inputs::TestsOf(&["machine"]),
    },
    Step {
        name: Name::Histories,
        property: "public histories of Jepsen and Porcupine get their known verdicts",
        tier: Tier::Slow,
        work: Work::Tests { lock: None },
        requires: &[Name::Build, Name::BuildTests],
        inputs: Inputs::TestsOf(&["histories"]),
    },
    Step {
        name: Name::Compose,
        property: "compose files mean the same as for Docker Compose",
        tier: Tier::Slow,
        work: Work::Tests { lock: None },
        requires: &[Name::Build, Name::BuildTests],
        inputs: Inputs::TestsOf(&["compose"]),
    },
    Step {
        name: Name::Pages,
        property: "Chromium shows the reports without an error",
        tier: Tier::Slow,
        work: Work::Tests { lock: None },
        requires: &[Name::Build, Name::BuildTests],
        inputs: Inputs::TestsOf(&["harness"]),
    },
    Step {
        name: Name::Outside,
        property: "the program of the guide and programs for released crates build and run",
        tier: Tier::Slow,
        work: Work::Tests { lock: Some(MAIN) },
        requires: &[Name::Build, Name::BuildTests],
        inputs: Inputs::AnyCrateOrTestsOf("ci"),
    },
    Step {
        name: Name::Interface,
        property: "the public items are those of the releases, and the listed additions",
        tier: Tier::Slow,
        work: Work::Queued { work: sources::interface, lock: Some(MAIN) },
        requires: &[],
        inputs: Inputs::AnyCrateOrTestsOf("interface"),
    },
    Step {
        name: Name::Tools,
        property: "the tests of `interface` and `mutator` pass, and clippy has no warnings for them",
        tier: Tier::Slow,
        work: Work::Queued { work: builds::tools, lock: Some(sources::TOOLS) },
        requires: &[],
        inputs: Inputs::Crates(&["interface", "mutator"]),
    },
    Step {
        name: Name::Python,
        property: "ruff and mypy have no warnings",
        tier: Tier::Slow,
        work: Work::Queued { work: sources::python, lock: None },
        requires: &[],
        inputs: Inputs::AnyFile,
    },
    Step {
        name: Name::Workflows,
        property: "actionlint and shellcheck have no warnings",
        tier: Tier::Slow,
        work: Work::Queued { work: sources::workflows, lock: None },
        requires: &[],
        inputs: Inputs::AnyFile,
    },
    Step {
        name: Name::Book,
        property: "mdBook builds the manual without a warning, and no link is broken",
        tier: Tier::Slow,
        work: Work::Queued { work: sources::book, lock: None },
        requires: &[],
        inputs: Inputs::AnyFile,
    },
    Step {
        name: Name::Packages,
        property: "cargo packs all crates, and the manual's lines install the archive of a release",
        tier: Tier::Slow,
        work: Work::Queued { work: runs::packages, lock: Some(MAIN) },
        requires: &[Name::Build],
        inputs: Inputs::AnyFile,
    },
    Step {
        name: Name::WithoutMachine,
        property: "for other architectures, the program builds without the simulated Linux machine, and says so",
        tier: Tier::Slow,
        work: Work::Queued { work: builds::without_machine, lock: Some(MAIN) },
        requires: &[],
        inputs: Inputs::Crates(&["reenact"]),
    },
    Step {
        name: Name::Searches,
        property: "searches over many seeds find their bugs, and the bugs of other programs show their causes",
        tier: Tier::Night,
        work: Work::Tests { lock: None },
        requires: &[Name::Build, Name::BuildTests],
        inputs: Inputs::AnyFile,
    },
    Step {
        name: Name::MoreSeeds,
        property: "scenarios, property tests and the comparison with the real kernel pass with more seeds",
        tier: Tier::Night,
        work: Work::Queued { work: runs::more_seeds, lock: Some(MAIN) },
        requires: &[Name::Build],
        inputs: Inputs::AnyFile,
    },
    Step {
        name: Name::AllLibraries,
        property: "the other storage libraries fail as their findings say",
        tier: Tier::Night,
        work: Work::Queued { work: builds::all_libraries, lock: None },
        requires: &[],
        inputs: Inputs::AnyFile,
    },
    Step {
        name: Name::NewestCrates,
        property: "crates outside of this repository build with the newest dependencies, and run",
        tier: Tier::Night,
        work: Work::Tests { lock: Some("target/outside") },
        requires: &[Name::Build, Name::BuildTests],
        inputs: Inputs::AnyFile,
    },
];

pub fn named(name: Name) -> &'static Step {
    &STEPS[name as usize]
}

/// Returns these steps and those that they require, in the order of the table.
pub fn with_requirements(names: &[Name]) -> Vec<&'static Step> {
    let is_required = |step: &Step| names.iter().any(|name| named(*name).requires.contains(&step.name));
    STEPS.iter().filter(|step| names.contains(&step.name) || is_required(step)).collect()
}

pub fn print_list() {
    for step in STEPS {
        let tier = match step.tier {
            Tier::Quick => "",
            Tier::Slow => "(slow) ",
            Tier::Night => "(night) ",
        };
        println!("{:<18}{tier}{}", step.name, step.property);
    }
}

#[cfg(test)]
mod table_tests {
    use super::*;

    #[test]
    fn every_name_has_one_step() {
        let names: Vec<_> = STEPS.iter().map(|step| step.name).collect();
        assert_eq!(names, Name::value_variants());
    }

    #[test]
    fn a_step_of_tests_builds_the_program_and_the_tests() {
        for step in STEPS.iter().filter(|step| matches!(step.work, Work::Tests { .. })) {
            assert!(step.requires.starts_with(&[Name::Build, Name::BuildTests]), "{}", step.name);
        }
    }
}
