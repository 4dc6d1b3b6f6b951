//! The steps of `cargo check-all check`.
//!
//! Fast steps come first. If a step fails, the next ones run nevertheless, so one run reports all
//! problems.
//!
//! | module | contents |
//! |---|---|
//! | `sources` | steps that only read the sources |
//! | `runs` | steps that run the program of `cargo reenact` |
//! | `tests` | steps that run tests with the build of that program |
//! | `builds` | steps that need a further build |

mod builds;
mod runs;
mod sources;
mod tests;

use std::fmt;
use std::path::Path;
use std::time::Instant;

use clap::ValueEnum;

use crate::count::Count;
use crate::cpu::CpuTime;
use crate::summary::{self, Row};

/// The name of a step, for the option `--only`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Name {
    Format,
    Style,
    Layers,
    Version,
    Build,
    Tests,
    Scenarios,
    Lints,
    MoreTests,
    SlowTests,
    Profiles,
    Production,
    #[value(alias = "absent")]
    ProductionTests,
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

struct Step {
    name: Name,
    /// The property that the step checks.
    property: &'static str,
    tier: Tier,
    /// The CPU seconds that the step should need in a fresh clone, on the host of docs/speed.md.
    share: u64,
    run: fn(&Path) -> anyhow::Result<Count>,
}

const STEPS: &[Step] = &[
    Step {
        name: Name::Format,
        property: "`cargo fmt` changes no file",
        tier: Tier::Quick,
        share: 5,
        run: sources::format,
    },
    Step {
        name: Name::Style,
        property: "source files follow the rules for style",
        tier: Tier::Quick,
        share: 5,
        run: sources::style,
    },
    Step {
        name: Name::Layers,
        property: "crates and modules use only what they may",
        tier: Tier::Quick,
        share: 5,
        run: sources::layers,
    },
    Step {
        name: Name::Version,
        property: "the changelog, the manifest and the list of releases agree",
        tier: Tier::Quick,
        share: 1,
        run: sources::version,
    },
    Step {
        name: Name::Build,
        property: "the program of `cargo reenact` builds",
        tier: Tier::Quick,
        share: 550,
        run: runs::build,
    },
    Step {
        name: Name::Tests,
        property: "each checker notices a broken system, and each command works once",
        tier: Tier::Quick,
        share: 200,
        run: tests::quick,
    },
    Step {
        name: Name::Scenarios,
        property: "scenarios pass with four fixed seeds and the seed of this commit",
        tier: Tier::Quick,
        share: 10,
        run: runs::scenarios,
    },
    Step { name: Name::Lints, property: "clippy has no warnings", tier: Tier::Slow, share: 200, run: sources::lints },
    Step {
        name: Name::MoreTests,
        property: "all other tests pass that are not ignored",
        tier: Tier::Slow,
        share: 500,
        run: tests::more,
    },
    Step {
        name: Name::SlowTests,
        property: "the slow tests pass that need no server",
        tier: Tier::Slow,
        share: 60,
        run: tests::slow,
    },
    Step {
        name: Name::Profiles,
        property: "code gives equal traces with and without optimisation",
        tier: Tier::Slow,
        share: 70,
        run: builds::profiles,
    },
    Step {
        name: Name::Production,
        property: "the production program contains no failpoint and no defect",
        tier: Tier::Slow,
        share: 170,
        run: builds::production,
    },
    Step {
        name: Name::ProductionTests,
        property: "tests pass without failpoints, and checkers accept the events of a real cluster",
        tier: Tier::Slow,
        share: 90,
        run: builds::production_tests,
    },
    Step {
        name: Name::Libraries,
        property: "SQLite and LMDB survive power losses on the simulated machine",
        tier: Tier::Slow,
        share: 100,
        run: builds::libraries,
    },
    Step {
        name: Name::Systems,
        property: "installed servers keep their guarantees, broken ones fail, and the guides are true",
        tier: Tier::Slow,
        share: 480,
        run: tests::systems,
    },
    Step {
        name: Name::Hosts,
        property: "a finding has the same trace on disguised hosts and in containers; needs Docker",
        tier: Tier::Slow,
        share: 50,
        run: tests::hosts,
    },
    Step {
        name: Name::Users,
        property: "users and permissions on the simulated machine agree with the real kernel; needs root",
        tier: Tier::Slow,
        share: 5,
        run: tests::users,
    },
    Step {
        name: Name::Histories,
        property: "public histories of Jepsen and Porcupine get their known verdicts",
        tier: Tier::Slow,
        share: 5,
        run: tests::histories,
    },
    Step {
        name: Name::Compose,
        property: "compose files mean the same as for Docker Compose",
        tier: Tier::Slow,
        share: 5,
        run: tests::compose,
    },
    Step {
        name: Name::Pages,
        property: "Chromium shows the reports without an error",
        tier: Tier::Slow,
        share: 20,
        run: tests::pages,
    },
    Step {
        name: Name::Outside,
        property: "the program of the guide and programs for released crates build and run",
        tier: Tier::Slow,
        share: 20,
        run: builds::outside,
    },
    Step {
        name: Name::Interface,
        property: "the public items are those of the releases, and the listed additions",
        tier: Tier::Slow,
        share: 110,
        run: sources::interface,
    },
    Step {
        name: Name::Tools,
        property: "the tests of `interface` and `mutator` pass",
        tier: Tier::Slow,
        share: 50,
        run: builds::tools,
    },
    Step {
        name: Name::Python,
        property: "ruff and mypy have no warnings",
        tier: Tier::Slow,
        share: 5,
        run: sources::python,
    },
    Step {
        name: Name::Workflows,
        property: "actionlint and shellcheck have no warnings",
        tier: Tier::Slow,
        share: 5,
        run: sources::workflows,
    },
    Step {
        name: Name::Book,
        property: "mdBook builds the manual without a warning, and no link is broken",
        tier: Tier::Slow,
        share: 5,
        run: sources::book,
    },
    Step {
        name: Name::Packages,
        property: "cargo packs all crates, and the manual's lines install the archive of a release",
        tier: Tier::Slow,
        share: 40,
        run: runs::packages,
    },
    Step {
        name: Name::WithoutMachine,
        property: "for other architectures, the program builds without the simulated Linux machine, and says so",
        tier: Tier::Slow,
        share: 5,
        run: builds::without_machine,
    },
    Step {
        name: Name::Searches,
        property: "searches over many seeds find their bugs, and the bugs of other programs show their causes",
        tier: Tier::Night,
        share: 650,
        run: tests::searches,
    },
    Step {
        name: Name::MoreSeeds,
        property: "scenarios, property tests and the comparison with the real kernel pass with more seeds",
        tier: Tier::Night,
        share: 150,
        run: runs::more_seeds,
    },
    Step {
        name: Name::AllLibraries,
        property: "the other storage libraries fail as their findings say",
        tier: Tier::Night,
        share: 430,
        run: builds::all_libraries,
    },
    Step {
        name: Name::NewestCrates,
        property: "crates outside of this repository build with the newest dependencies, and run",
        tier: Tier::Night,
        share: 380,
        run: builds::newest_crates,
    },
];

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

/// Runs the steps in `only`, or those of `tier` if `only` is empty. Prints a summary and returns whether all passed.
pub fn run(root: &Path, only: &[Name], except: &[Name], tier: Tier) -> anyhow::Result<bool> {
    let is_selected = |step: &&Step| if only.is_empty() { step.tier == tier } else { only.contains(&step.name) };
    let steps = STEPS.iter().filter(is_selected).filter(|step| !except.contains(&step.name));
    let rows: Vec<Row> = steps.map(|step| run_step(root, step)).collect();
    let total = summary::total(&rows);
    println!("\n{}\n{total}", summary::table(&rows));
    Ok(total.failed == 0)
}

fn run_step(root: &Path, step: &Step) -> Row {
    println!("== {}: {}", step.name, step.property);
    let started = Instant::now();
    let cpu_time = CpuTime::start();
    let count = (step.run)(root).unwrap_or_else(|error| {
        println!("error: {error:#}");
        Count::one(false)
    });
    let cpu_seconds = cpu_time.and_then(CpuTime::seconds);
    Row { name: step.name.to_string(), count, elapsed: started.elapsed(), cpu_seconds, share: step.share }
}

#[cfg(test)]
mod table_tests {
    use super::*;

    /// The CPU seconds of two cores in 45 minutes, which is half of the time after which CI gives up.
    const BUDGET: u64 = 2 * 45 * 60;

    #[test]
    fn every_name_has_one_step() {
        let names: Vec<_> = STEPS.iter().map(|step| step.name).collect();
        assert_eq!(names, Name::value_variants());
    }

    #[test]
    fn the_shares_of_ci_fit_its_budget() {
        let shares: u64 = STEPS.iter().filter(|step| step.tier != Tier::Night).map(|step| step.share).sum();
        assert!(shares <= BUDGET, "the shares are {shares} CPU seconds; move a search to the night");
    }
}
