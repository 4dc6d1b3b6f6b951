//! The `main` functions of programs that test installed programs.

use std::process::ExitCode;

use harness::{any::AnySystem, cli};
use machine::{Role, native::Confined};

use super::{Commands, bench, open};
use crate::{
    client,
    run::{self, Purpose},
    search::recording,
    spec::Installed,
};

/// The `main` function of a program that has no other system.
pub fn alone() -> ExitCode {
    inside().unwrap_or_else(|| cli::main_of::<Commands>(&[system()]))
}

/// The `main` function for a program that has a second command line for another system. Returns `None` if the
/// command is about something else. [`harness::cli::main_of`] serves both systems with one command line.
pub fn main() -> Option<ExitCode> {
    inside().or_else(cli::main_if_named::<Installed, Commands>)
}

/// Installed programs as one of the systems of a program. That program must call [`inside`] first.
pub fn system() -> &'static AnySystem {
    AnySystem::of::<Installed>()
}

/// Does the work of this process if a run has started it, to control machines or to be a client on one.
pub fn inside() -> Option<ExitCode> {
    match machine::role() {
        Role::Control => Some(Confined::inside().or_else(open::inside).unwrap_or_else(control)),
        Role::Program => Some(client::main()),
        Role::Outside | Role::Native => None,
    }
}

/// The `main` function of the isolated process of a run.
fn control() -> ExitCode {
    run::serve(|plan, job| match job.purpose {
        Purpose::Cover => run::answer(&run::counts::inside(plan, job)),
        Purpose::Recording | Purpose::RecordingFunctions => run::answer(&recording::inside(plan, job)),
        Purpose::Learn => run::answer(&run::generator::learn_inside(plan, job)),
        Purpose::RecordingPlaces => run::answer(&run::test::sharing::inside(plan, job)),
        Purpose::ListFiles => run::answer(&run::used::inside(plan, job)),
        _ => run::answer(&bench::inside(plan, job)),
    })
}
