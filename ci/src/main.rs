//! The program behind `cargo check-all`, which checks the whole repository, both locally and in CI.
//!
//! It never changes a source file. Each finding states its location and how to fix it.
//!
//! | module | contents |
//! |---|---|
//! | `step` | the table of steps |
//! | `check` | runs the selected steps |
//! | `changed` | selects the steps and tests that a diff can affect |
//! | `unchanged` | finds the extra builds and costly guides that CI skips |
//! | `queue` | runs jobs in parallel |
//! | `timeout` | kills a job that hangs |
//! | `suite` | builds the test binaries, and lists their tests |
//! | `summary` | the report of results and costs |
//! | `cpu` | measures the CPU time of a job |
//! | `quick` | the tests that the README's test command runs |
//! | `night` | the tests that run only at night |
//! | `test` | `cargo test` commands that reuse the build of `cargo reenact` |
//! | `metadata` | the crates of the workspace |
//! | `program` | builds and runs the `reenact` binary |
//! | `count` | counts the checks that pass and fail |
//! | `clippy` | runs clippy |
//! | `style` | rules for single source files |
//! | `layers` | rules for dependencies between crates and between modules |
//! | `lockfile` | rules for `Cargo.lock`, as part of the `layers` step |
//! | `version` | compares the changelog, the manifest and the list of releases |
//! | `production` | checks that the production binary contains no failpoints or defects |
//! | `archive` | tests the release archive |
//! | `workspace` | the files that the rules read |
//! | `tokens` | the tokens and comments of a source file |
//! | `cargo` | runs cargo |

#![allow(clippy::print_stdout, clippy::print_stderr, reason = "a program")]

mod archive;
mod cargo;
mod changed;
mod check;
mod clippy;
mod count;
mod cpu;
mod finding;
mod layers;
mod lockfile;
mod metadata;
mod night;
mod production;
mod program;
mod queue;
mod quick;
mod step;
mod style;
mod suite;
mod summary;
mod test;
mod timeout;
mod tokens;
mod unchanged;
mod version;
mod workspace;

use std::ffi::OsString;
use std::path::Path;
use std::process::ExitCode;
use std::time::Duration;

use clap::{Parser, Subcommand};

use crate::changed::Affected;
use crate::step::{Step, Tier};
use crate::unchanged::Unchanged;

/// Cargo may replace this program's file during a check, but the link in /proc stays valid.
const OWN_PROGRAM: &str = "/proc/self/exe";

/// Checks this repository
#[derive(Parser)]
#[command(bin_name = "cargo check-all")]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Checks format, style, dependencies, tests and scenarios; changes no source file
    Check {
        /// Runs the further steps of CI instead, which need more time, servers, or builds with other settings
        #[arg(long, conflicts_with = "only")]
        slow: bool,
        /// Runs the steps of the night instead, which search many seeds and replay the bugs of other programs
        #[arg(long, conflicts_with_all = ["only", "slow"])]
        night: bool,
        /// Runs the steps and tests of CI that your changes since this commit can affect, including uncommitted ones
        #[arg(long, value_name = "COMMIT", num_args = 0..=1, default_missing_value = "@{upstream}")]
        #[arg(conflicts_with_all = ["slow", "night"])]
        changed: Option<String>,
        /// Skips the extra builds and the costly guides whose own sources are as in the commit in ci/last-full-check
        #[arg(long)]
        skip_unchanged: bool,
        /// Runs only these steps, and the builds that they need
        #[arg(long, value_delimiter = ',', value_name = "STEP")]
        only: Vec<step::Name>,
        /// Leaves these steps out
        #[arg(long, value_delimiter = ',', value_name = "STEP")]
        except: Vec<step::Name>,
        /// Prints the steps and runs none
        #[arg(long)]
        list: bool,
    },
    /// Runs the tests of one crate that are not ignored, and compiles only what has changed in it
    Test {
        /// The crate, such as `installed`
        #[arg(value_name = "CRATE")]
        name: String,
        /// Runs only the tests with this text in their names, also ignored ones
        filter: Option<String>,
    },
    /// Runs one step as a job of the queue
    #[command(hide = true)]
    Step { name: step::Name },
    /// Runs a job of the queue with a timeout
    #[command(hide = true)]
    Supervise { limit_seconds: u64, program: OsString, arguments: Vec<OsString> },
}

fn main() -> anyhow::Result<ExitCode> {
    // Cargo sets the variable for the program, too. A checkout can move after its build.
    let package = std::env::var_os("CARGO_MANIFEST_DIR").unwrap_or_else(|| env!("CARGO_MANIFEST_DIR").into());
    let root = Path::new(&package).parent().expect("the crate is in a folder of the workspace");
    let has_passed = match Cli::parse().command {
        Command::Check { list: true, .. } => {
            step::print_list();
            true
        }
        Command::Check { slow, night, changed, skip_unchanged, only, mut except, .. } => {
            let unchanged = if skip_unchanged { Unchanged::since_full_check(root) } else { Unchanged::default() };
            except.extend(&unchanged.steps);
            let (tiers, affected) = match &changed {
                Some(base) => (&[Tier::Quick, Tier::Slow][..], Affected::since(root, base)?),
                None if slow => (&[Tier::Slow][..], Affected::Everything),
                None if night => (&[Tier::Night][..], Affected::Everything),
                None => (&[Tier::Quick][..], Affected::Everything),
            };
            let is_named =
                |step: &Step| if only.is_empty() { tiers.contains(&step.tier) } else { only.contains(&step.name) };
            let steps = step::STEPS.iter().filter(|step| is_named(step) && !except.contains(&step.name));
            let selected: Vec<_> = steps.filter(|step| affected.includes_step(step)).map(|step| step.name).collect();
            check::run(root, &selected, &affected, &unchanged)?
        }
        Command::Step { name } => check::run_queued_step(root, name)?,
        Command::Supervise { limit_seconds, program, arguments } => {
            timeout::supervise(Duration::from_secs(limit_seconds), &program, &arguments)?
        }
        Command::Test { name, filter } => {
            let count = test::of_crate(root, &name, filter.as_deref())?;
            println!("{count}");
            count.failed == 0
        }
    };
    Ok(if has_passed { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}
