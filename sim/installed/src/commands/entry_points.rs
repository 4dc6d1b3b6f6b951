//! The `main` functions for binaries that include this crate.
//!
//! A run starts the same binary again: as the isolated process that controls the simulated machines, and as the client
//! on those machines. Every `main` must therefore go through [`main_with`].

use std::process::ExitCode;

use harness::{any::AnySystem, cli, pool::interrupt};
use machine::{Role, native::Confined};

use super::{Commands, bench, open};
use crate::{
    client,
    run::{self, Purpose},
    search::recording,
    spec::Installed,
};

/// The `main` function of a binary that tests only installed programs.
pub fn alone() -> ExitCode {
    main_with(|| cli::main_of::<Commands>(&[system()]))
}

/// Returns installed programs as a type-erased system, for a binary that serves several systems. That binary must call
/// [`main_with`].
pub fn system() -> &'static AnySystem {
    AnySystem::of::<Installed>()
}

/// If Reenact started this process to control machines or to act as a client on one, does that job. Otherwise runs the
/// `command_line`.
pub fn main_with(command_line: fn() -> ExitCode) -> ExitCode {
    match machine::role() {
        Role::Control => Confined::inside().or_else(open::isolated_main).unwrap_or_else(serve_run_request),
        Role::Program => client::main(),
        Role::Outside | Role::Native => {
            harness::invocation::follow_test();
            let status = command_line();
            if interrupt::happened() {
                machine::remove_layers_of_killed_runs();
            }
            status
        }
    }
}

/// The `main` function of the child process that executes one plan in its own namespaces. `run::serve` handles ordinary
/// test runs itself. This function dispatches the other purposes, such as coverage and benchmarks, because some of them
/// are implemented in layers that `run` must not import.
fn serve_run_request() -> ExitCode {
    run::serve(|plan, job| match job.purpose {
        Purpose::Cover => run::respond_and_exit(&run::counts::run_coverage_inside(plan, job)),
        Purpose::Recording | Purpose::RecordingFunctions => {
            run::respond_and_exit(&recording::record_in_this_process(plan, job))
        }
        Purpose::Learn => run::respond_and_exit(&run::generator::learn_inside(plan, job)),
        Purpose::RecordingPlaces => run::respond_and_exit(&run::test::sharing::record_inside(plan, job)),
        Purpose::RecordingBytecode => run::test::bytecode::record_inside(plan, job),
        Purpose::ListFiles => run::respond_and_exit(&run::used::list_files_inside(plan, job)),
        // The remaining purposes are the measurements of `bench`.
        _ => run::respond_and_exit(&bench::measure_in_this_process(plan, job)),
    })
}
