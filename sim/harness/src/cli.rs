//! The command line of one or several systems under test.
//!
//! The `main` function of a program calls [`main`] and gets every command. Plans run in worker
//! processes of the same program, so an abort or an endless loop affects only one run.
//!
//! The files that a command names say which system it is about. Without any, it is about the first one.
//!
//! | module | contents |
//! |---|---|
//! | `run`, `replay`, `plan`, `list`, `check`, `determinism`, `compare`, `confirm`, `fuzz`, `corpus`, `shrink`, `report`, `explain`, `defects`, `reference` | one command each |
//! | `test` | `run` for a system that the command line describes, such as a team's own test |
//! | `activity` | the latest status message of a long run |
//! | `worker` | the process in which plans run |
//! | `campaign` | many runs: worker processes, totals, kept failures |
//! | `output` | tables and reports, for people and for CI servers |
//! | `input`, `seeds`, `exit` | plan files, ranges of seeds, exit statuses |
//! | `present` | the arguments that name the present build |
//! | `kept` | a kept plan as the test of a later build |
//! | `known`, `focus` | the options `--known`, `--focus` and `--until` |
//! | `fixed` | the statistics behind "is it fixed?" |
//! | `help` | the groups of commands in `--help` |
//! | `tested` | tells system files from scenarios |
//! | `called` | the command that started the program, for lines to copy |
//! | `cache` | the option `--no-cache`, and the size of the cache |
//! | `meter` | CPU time and memory |

#[doc(hidden)]
pub mod activity;
#[doc(hidden)]
pub mod cache;
#[doc(hidden)]
pub mod called;
pub(crate) mod campaign;
pub(crate) mod check;
mod compare;
mod confirm;
mod corpus;
pub mod defects;
mod determinism;
pub mod exit;
mod explain;
mod fixed;
mod focus;
mod fuzz;
mod help;
pub mod input;
mod kept;
mod known;
mod list;
#[doc(hidden)]
pub mod meter;
#[doc(hidden)]
pub mod output;
mod plan;
mod present;
mod reference;
mod replay;
mod report;
mod run;
mod seeds;
mod shrink;
#[doc(hidden)]
pub mod state;
#[doc(hidden)]
pub mod test;
mod tested;
mod worker;

use std::{panic::AssertUnwindSafe, path::Path, process::ExitCode, sync::Arc};

use clap::{ArgMatches, CommandFactory, FromArgMatches, Parser, Subcommand};

#[doc(hidden)]
pub use self::{
    campaign::interrupt,
    run::jobs,
    seeds::Seeds,
    tested::Paths,
    worker::{dependent_command, is_worker},
};
use crate::{
    any::{AnySystem, Systems},
    system::System,
};

/// The release that `--version` and saved plans report. It differs from the version of this crate, which never changes.
const RELEASE: &str = "0.7.0";

/// Commands that only one system has.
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
    /// Reruns saved plans, and compares each outcome with the recorded one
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
    /// The earlier name of `defects`
    #[command(hide = true)]
    Zoo(defects::Args),
    /// Prints all commands, steps and keys of system files as Markdown
    #[command(hide = true)]
    Reference,
    /// Runs the plans that arrive on standard input
    #[command(hide = true)]
    Worker(worker::Args),
}

/// The command line of a system, for tests of its names and groups.
pub fn command<S: System, C: Commands>() -> clap::Command {
    command_of::<C>(&[AnySystem::of::<S>()])
}

/// Returns the command line of a program with several systems, for tests of its names and groups.
pub fn command_of<C: Commands>(systems: &[&'static AnySystem]) -> clap::Command {
    Program::new::<C>(systems).command()
}

/// The `main` function of a system.
pub fn main<S: System>() -> ExitCode {
    main_with::<S, NoCommands>()
}

/// The `main` function of a system with commands of its own.
pub fn main_with<S: System, C: Commands>() -> ExitCode {
    main_of::<C>(&[AnySystem::of::<S>()])
}

/// The `main` function of a program with several systems. Each needs a [`System::NAME`].
pub fn main_of<C: Commands>(systems: &[&'static AnySystem]) -> ExitCode {
    let program = Program::new::<C>(systems);
    program.serve(&program.command().get_matches())
}

/// The `main` function of a system that shares its program with another command line. Returns `None`, and does
/// nothing, unless the command is one of `C`, or names a system file, a plan or a corpus of this system.
pub fn main_if_named<S: System, C: Commands>() -> Option<ExitCode> {
    Program::new::<C>(&[AnySystem::of::<S>()]).serve_if_named()
}

/// The systems of a program, and its own commands.
struct Program {
    systems: Systems,
    add_own: fn(clap::Command) -> clap::Command,
    run_own: fn(&ArgMatches) -> anyhow::Result<u8>,
}

impl Program {
    fn new<C: Commands>(systems: &[&'static AnySystem]) -> Self {
        Self {
            systems: Systems::new(systems),
            add_own: C::augment_subcommands,
            run_own: |matches| C::from_arg_matches(matches).unwrap_or_else(|error| error.exit()).run(),
        }
    }

    fn command(&self) -> clap::Command {
        let common = Cli::command().bin_name(&self.systems.first().command);
        let about = common.get_about().cloned().unwrap_or_default();
        // clap would take the description of the program's own commands as that of the whole program.
        let all = (self.add_own)(common).about(about).long_about(None).arg(cache::option());
        help::with_groups(all.mut_subcommand("list", |list| list::with_names(list, self.systems)))
    }

    fn serve_if_named(&self) -> Option<ExitCode> {
        let matches = self.command().try_get_matches().ok()?;
        let (name, mut own) = matches.subcommand()?;
        own = own.subcommand().map_or(own, |(_, inner)| inner);
        let system = self.systems.first();
        let is_named = |value: &Path| match name {
            "worker" => value == system.name,
            _ if value.is_dir() => corpus::system_of(self.systems, value).is_some(),
            _ => input::is_about(self.systems, value),
        };
        let names = ["scenarios", "scenario", "before", "files", "file", "system", "plan", "from", "corpus", "tests"];
        let mut values = names.iter().filter_map(|id| own.try_get_raw(id).ok()?).flatten();
        let is_ours = !Command::has_subcommand(name) || name != "check" && values.any(|value| is_named(value.as_ref()));
        is_ours.then(|| self.serve(&matches))
    }

    fn serve(&self, matches: &ArgMatches) -> ExitCode {
        // Without this, a panic would exit with 101, which says that cargo could not build the program.
        ExitCode::from(match std::panic::catch_unwind(AssertUnwindSafe(|| self.run(matches))) {
            Ok(Ok(status)) => status,
            Ok(Err(error)) => {
                output::print_error(&format!("error: {error:#}"));
                if error.is::<input::Refused>() { exit::USAGE } else { exit::VOID }
            }
            Err(_) => exit::VOID,
        })
    }

    fn run(&self, matches: &ArgMatches) -> anyhow::Result<u8> {
        cache::apply(matches)?;
        if matches.subcommand_name() != Some("worker") {
            // If the parent process ignores SIGCHLD, waiting for a child fails. A handler undoes that, also for
            // children.
            signal_hook::flag::register(signal_hook::consts::SIGCHLD, Arc::default())?;
        }
        if !matches.subcommand_name().is_some_and(Command::has_subcommand) {
            return (self.run_own)(matches);
        }
        let systems = self.systems;
        match Cli::from_arg_matches(matches).unwrap_or_else(|error| error.exit()).command {
            Command::Run(args) => run::run(systems, args),
            Command::Replay(args) => replay::replay(systems, args),
            Command::Report(args) => report::report(systems, args),
            Command::Explain(args) => explain::explain(systems, args),
            Command::Plan(args) => plan::plan(systems, args),
            Command::List(args) => list::list(systems, args),
            Command::Check(args) => systems.first().typed.check(args),
            Command::Determinism(args) => determinism::determinism(systems, args),
            Command::Compare(args) => compare::compare(systems, args),
            Command::Fuzz(args) => fuzz::fuzz(systems, args),
            Command::Corpus(args) => corpus::corpus(systems, args),
            Command::Shrink(args) => shrink::shrink(systems, args),
            Command::Confirm(args) => confirm::confirm(systems, args),
            Command::Defects(args) => defects::search_for(systems, args),
            Command::Zoo(args) => defects::search_as_zoo(systems, args),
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
    fn this_build_notices_a_name_that_is_used_twice() {
        clap::Command::new("test").args([Arg::new("one"), Arg::new("one")]).debug_assert();
    }
}
