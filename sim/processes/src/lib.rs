//! Runs the nodes of a cluster as real processes, on the simulated Linux of the program `reenact`.
//!
//! A test writes a system file, and runs that program. Each command in the file starts the test's binary again, with
//! a *part* to play. The test then builds its `Cluster` once more, and this crate plays that part instead of returning.
//! So the search, the runner and the checkers are those of any system file.
//!
//! | module | contents |
//! |---|---|
//! | `driver` | runs the commands of a test |
//! | `system_file` | translates a definition into a system file |
//! | `steps` | translates the steps of a scenario |
//! | `part` | the parts, which run on the simulated machines |

#![warn(missing_docs)]

mod driver;
mod part;
mod steps;
mod system_file;

use std::process::ExitCode;

use cluster::{Definition, Entry, Simulator, test::Simulation};
use env::event::Facts;

use crate::part::Part;
pub use crate::part::facts::layer;

/// The simulator that runs nodes as real processes.
#[derive(Debug)]
pub struct Processes;

impl Simulator for Processes {
    fn start<F: Facts>(definition: Definition<F>, entry: Entry<'_>) -> ExitCode {
        let simulation = if matches!(entry, Entry::Main) { None } else { Some(Simulation::next()) };
        match Part::current() {
            Some((earlier, part)) if simulation.as_ref().is_none_or(|it| it.earlier == earlier) => {
                part.play(definition)
            }
            // The process is meant for a later simulation of this test.
            Some(_) => ExitCode::SUCCESS,
            None => driver::run(&definition, simulation.as_ref(), entry),
        }
    }
}
