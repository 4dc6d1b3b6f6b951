//! The program behind `cargo check-all`: it checks the whole repository, on a laptop as in CI.
//!
//! It changes no source file. Each finding has a place and a remedy.
//!
//! | module | contents |
//! |---|---|
//! | `step` | the steps of the check, and their summary |
//! | `style` | rules for single source files |
//! | `layers` | rules for dependencies between crates and between modules |
//! | `lockfile` | rules for `Cargo.lock`, as part of the step `layers` |
//! | `production` | the check that the production program contains no failpoint and no defect |
//! | `archive` | tries the archive of a release |
//! | `workspace` | the files that the rules read |
//! | `lexer` | separates code, literals and comments |
//! | `cargo` | runs cargo |

#![allow(missing_docs, reason = "only crates that others use document every item")]
#![allow(clippy::print_stdout, clippy::print_stderr, reason = "a program")]

mod archive;
mod cargo;
mod finding;
mod layers;
mod lexer;
mod lockfile;
mod production;
mod step;
mod style;
mod workspace;

use std::path::Path;
use std::process::ExitCode;

use clap::{Parser, Subcommand};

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
        /// Runs the slow steps instead, which build the workspace again with other settings
        #[arg(long, conflicts_with = "only")]
        slow: bool,
        /// Runs only these steps
        #[arg(long, value_delimiter = ',', value_name = "STEP")]
        only: Vec<step::Name>,
        /// Leaves these steps out
        #[arg(long, value_delimiter = ',', value_name = "STEP")]
        except: Vec<step::Name>,
        /// Prints the steps and runs none
        #[arg(long)]
        list: bool,
    },
}

fn main() -> anyhow::Result<ExitCode> {
    let Command::Check { slow, only, except, list } = Cli::parse().command;
    if list {
        step::print_list();
        return Ok(ExitCode::SUCCESS);
    }
    // Cargo sets the variable for the program, too. A checkout can move after its build.
    let package = std::env::var_os("CARGO_MANIFEST_DIR").unwrap_or_else(|| env!("CARGO_MANIFEST_DIR").into());
    let root = Path::new(&package).parent().expect("the crate is in a folder of the workspace");
    Ok(if step::run(root, &only, &except, slow)? { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}
