//! The `reenact` command line, shared by all systems under test.
//!
//! A program's `main` function calls [`main`] to get every built-in command. Plans run in worker processes of the same
//! program, so an abort or an endless loop affects only one run.
//!
//! One program can contain several systems. The plan, system file or corpus on the command line selects one of them. If
//! there is none, the command uses the first system.
//!
//! | module | contents |
//! |---|---|
//! | `run`, `replay`, `plan`, `list`, `check`, `determinism`, `compare`, `confirm`, `fuzz`, `corpus`, `shrink`, `report`, `explain`, `defects`, `reference` | one command each |
//! | `test` | `run` for a system that is described by command-line options, such as a user's test suite |
//! | `worker` | the process in which plans run |
//! | `output` | tables and reports, for people and for CI servers |
//! | `input`, `seeds` | validation of plan files and names, and seed ranges |
//! | `tested` | selects the system under test, and generates its plans |
//! | `current_build` | the options that run a saved plan against the current build |
//! | `known`, `focus`, `cache` | the options `--known`, `--focus`, `--until` and `--no-cache` |
//! | `help` | groups the commands in `--help` |
//! | `state` | restores the disks of a failed run, for the `open` command |
//! | `meter` | measures CPU time and memory |
//!
//! No other module of this crate imports this one, uses clap or prints.

pub mod cache;
mod check;
mod compare;
mod confirm;
mod corpus;
mod current_build;
pub mod defects;
mod determinism;
mod explain;
mod focus;
mod fuzz;
mod help;
pub mod input;
mod known;
mod list;
pub mod meter;
pub mod output;
mod plan;
mod reference;
mod replay;
mod report;
mod run;
mod seeds;
mod shrink;
pub mod state;
pub mod test;
mod tested;
mod worker;

use std::{panic::AssertUnwindSafe, process::ExitCode, sync::Arc};

use clap::{ArgMatches, CommandFactory, FromArgMatches, Parser, Subcommand};

pub use self::{run::jobs, seeds::Seeds, tested::Paths};
use crate::{
    any::{AnySystem, Systems},
    error::Refused,
    exit, invocation, notices,
    pool::auxiliary_runs,
    system::System,
    version::RELEASE,
};

/// Custom subcommands that a program adds to the built-in ones.
pub trait Commands: Subcommand {
    /// Runs the command and returns the exit status.
    fn run(self) -> anyhow::Result<u8>;
}

/// For systems without commands of their own.
#[derive(Subcommand)]
pub enum NoCommands {}

impl Commands for NoCommands {
    fn run(self) -> anyhow::Result<u8> {
        match self {}
    }
}

/// Finds bugs in a simulated system. Saves each failure as a plan that reproduces it exactly
#[derive(Parser)]
#[command(name = "reenact", version = RELEASE, after_help = exit::HELP)]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Tests a system under faults with many seeds, and saves each failure as a plan
    Run(run::Args),
    /// Reruns saved plans, and fails while their bugs are there
    Replay(replay::Args),
    /// Finds a smaller plan that fails in the same way
    Shrink(shrink::Args),
    /// Checks whether a plan's failure is fixed, and reports the confidence
    Confirm(confirm::Args),
    /// Writes an HTML report for a plan, or for all failures in a corpus
    Report(report::Args),
    /// Finds the point after which a failure is inevitable, and marks it in the HTML report
    Explain(explain::Args),
    /// Runs random plans until you stop it, and saves, groups and shrinks the failures
    Fuzz(fuzz::Args),
    /// Shows, prunes and merges the failures that `fuzz` saved
    Corpus(corpus::Args),
    /// Lists scenarios, checkers, steps and other names, each with an example
    List(list::Args),
    /// Prints the plan of a seed without running it
    Plan(plan::Args),
    /// Checks recorded event files or operation histories
    Check(check::Args),
    /// Runs each plan in two processes, and compares the traces
    Determinism(determinism::Args),
    /// Compares the cost of runs between two builds or two system files
    Compare(compare::Args),
    /// Measures how fast random plans find each historic defect
    Defects(defects::Args),
    /// Prints all commands, steps and keys of system files as Markdown
    #[command(hide = true)]
    Reference,
    /// Runs the plans that arrive on standard input
    #[command(hide = true)]
    Worker(worker::Args),
}

/// Returns the clap definition of a system's command line, so that tests can check its names and groups.
pub fn command<S: System, C: Commands>() -> clap::Command {
    command_of::<C>(&[AnySystem::of::<S>()])
}

/// Returns the clap definition of the command line for several systems, so that tests can check its names and groups.
pub fn command_of<C: Commands>(systems: &[&'static AnySystem]) -> clap::Command {
    Program::new::<C>(systems).command()
}

/// Parses the process's arguments, and runs the command for system `S`. Call it from `main`.
pub fn main<S: System>() -> ExitCode {
    main_with::<S, NoCommands>()
}

/// Parses the process's arguments, and runs a built-in command for system `S`, or one of the custom commands `C`.
pub fn main_with<S: System, C: Commands>() -> ExitCode {
    main_of::<C>(&[AnySystem::of::<S>()])
}

/// Parses the process's arguments, and runs the command in a program with several systems. Each system needs a
/// [`System::NAME`].
pub fn main_of<C: Commands>(systems: &[&'static AnySystem]) -> ExitCode {
    let program = Program::new::<C>(systems);
    program.execute(&program.command().get_matches_from(invocation::arguments()))
}

/// One executable's command line: the systems that it can test, and its custom commands. Both are type-erased, so that
/// the commands are compiled only once.
struct Program {
    systems: Systems,
    /// Adds the program's custom subcommands to the clap definition.
    add_custom_commands: fn(clap::Command) -> clap::Command,
    /// Parses and runs a custom subcommand, and returns its exit status.
    run_custom_command: fn(&ArgMatches) -> anyhow::Result<u8>,
}

impl Program {
    fn new<C: Commands>(systems: &[&'static AnySystem]) -> Self {
        Self {
            systems: Systems::new(systems),
            add_custom_commands: C::augment_subcommands,
            run_custom_command: |matches| C::from_arg_matches(matches).unwrap_or_else(|error| error.exit()).run(),
        }
    }

    /// Builds the complete clap definition: built-in and custom commands, `--no-cache`, and the grouped help.
    fn command(&self) -> clap::Command {
        let built_in = Cli::command().bin_name(&self.systems.first().command);
        let about = built_in.get_about().cloned().unwrap_or_default();
        // Adding the custom commands overwrites the program's description with that of their enum, so restore it.
        let complete = (self.add_custom_commands)(built_in).about(about).long_about(None).arg(cache::option());
        let system = self.systems.first();
        let scenarios: Vec<_> = system.scenarios.iter().filter(|_| !system.needs_system_file).map(|it| it.0).collect();
        help::with_groups(complete.mut_subcommand("list", |list| list::with_list_names(list, self.systems)), &scenarios)
    }

    /// Runs the parsed command, prints its error if there is one, and converts the result to an exit code.
    fn execute(&self, matches: &ArgMatches) -> ExitCode {
        // An uncaught panic would exit with 101, which means that cargo could not build the program.
        let status = match std::panic::catch_unwind(AssertUnwindSafe(|| self.dispatch(matches))) {
            Ok(Ok(status)) => status,
            Ok(Err(error)) => {
                output::print_error(&format!("error: {error:#}"));
                if error.is::<Refused>() { exit::USAGE } else { exit::VOID }
            }
            Err(_) => exit::VOID,
        };
        ExitCode::from(status)
    }

    /// Applies `--no-cache`, resets SIGCHLD, and calls the function that implements the subcommand. Returns the
    /// subcommand's exit status.
    fn dispatch(&self, matches: &ArgMatches) -> anyhow::Result<u8> {
        notices::listen(&output::StandardError);
        cache::apply_option(matches)?;
        if matches.subcommand_name() != Some("worker") {
            // If we inherited an ignored SIGCHLD, waiting for a child fails. Installing a handler undoes that, for our
            // children too.
            signal_hook::flag::register(signal_hook::consts::SIGCHLD, Arc::default())?;
            auxiliary_runs::allow_workers(run::requested_timeout(matches));
        }
        if !matches.subcommand_name().is_some_and(Command::has_subcommand) {
            return (self.run_custom_command)(matches);
        }

        let systems = self.systems;
        match Cli::from_arg_matches(matches).unwrap_or_else(|error| error.exit()).command {
            Command::Run(args) => run::run(systems, args),
            Command::Replay(args) => replay::replay(systems, args),
            Command::Report(args) => report::report(systems, args),
            Command::Explain(args) => explain::explain(systems, args),
            Command::Plan(args) => plan::plan(systems, args),
            Command::List(args) => list::list(systems, args),
            Command::Check(args) => check::check(systems.first(), args),
            Command::Determinism(args) => determinism::determinism(systems, args),
            Command::Compare(args) => compare::compare(systems, args),
            Command::Fuzz(args) => fuzz::fuzz(systems, args),
            Command::Corpus(args) => corpus::corpus(systems, args),
            Command::Shrink(args) => shrink::shrink(systems, args),
            Command::Confirm(args) => confirm::confirm(systems, args),
            Command::Defects(args) => defects::defects(systems, args),
            Command::Reference => Ok(reference::reference(systems, self.command())),
            Command::Worker(args) => worker::serve(systems, args),
        }
    }
}

#[cfg(test)]
mod tests {
    use clap::Arg;

    use super::{NoCommands, command};
    use crate::counter::Counter;

    #[test]
    fn no_command_uses_a_name_twice() {
        command::<Counter, NoCommands>().debug_assert();
    }

    #[test]
    #[should_panic(expected = "must be unique")]
    fn clap_detects_a_duplicate_name_in_this_build() {
        clap::Command::new("test").args([Arg::new("one"), Arg::new("one")]).debug_assert();
    }
}
