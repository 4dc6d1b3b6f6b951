//! Tests storage libraries against power losses on a simulated Linux machine.
//!
//! To test a storage library, implement [`Storage`], and call [`main`] or use [`test!`]. To test a program in any
//! language, provide three shell commands; see [`Commands`].
//!
//! | module | contents |
//! |---|---|
//! | [`library`] | the interface that an adapter implements, and the batches that it commits |
//! | `commands` | a store that is driven by three shell commands |
//! | [`log`] | encodes batches as log entries |
//! | `worker` | the program on the machine: it executes steps and reports their results |
//! | `system` | steps, facts and scenarios for the harness |
//! | `cli` | the commands that only storage libraries have |
//! | `bench` | measures the speed |
//! | `open` | opens a failed run's store on the real file system |
//! | `check` | the checker: each batch is durable and atomic |
//! | `run` | runs a plan: boot, power loss, boot and so on |

#![warn(missing_docs)]

mod bench;
mod check;
mod cli;
mod commands;
pub mod library;
pub mod log;
mod open;
mod run;
mod system;
mod worker;

use std::{path::Path, process::ExitCode};

pub use commands::Commands;
pub use library::{Batch, Contents, Error, Storage};
pub use system::Tested;

/// The `main` function of a program that tests a storage library.
pub fn main<S: Storage>() -> ExitCode {
    match machine::role() {
        machine::Role::Outside => command_line(),
        machine::Role::Control => machine::native::Confined::inside().unwrap_or_else(run::control),
        machine::Role::Program => worker::run::<S>(Path::new(machine::DISK)),
        machine::Role::Native => worker::run::<S>(Path::new(".")),
    }
}

/// The command line of the harness. It is inlined, so that only programs that test a storage library compile it.
#[inline]
fn command_line() -> ExitCode {
    harness::cli::main_with::<Tested, cli::Commands>()
}

/// Makes a test for `cargo test` that puts a storage library through power losses.
///
/// ```text
/// storage::test!(survives_power_losses, MyStore);
/// ```
#[macro_export]
macro_rules! test {
    ($name:ident, $storage:ty) => {
        #[test]
        fn $name() {
            $crate::run_test::<$storage>(concat!(module_path!(), "::", stringify!($name)));
        }
    };
}

/// The body of a test that [`test!`] makes.
pub fn run_test<S: Storage>(path: &str) {
    match machine::role() {
        machine::Role::Outside => run::test(path),
        machine::Role::Control => drop(run::control()),
        machine::Role::Program | machine::Role::Native => {
            std::process::exit(i32::from(worker::run::<S>(Path::new(machine::DISK)) != ExitCode::SUCCESS));
        }
    }
}
