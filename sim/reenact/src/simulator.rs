//! Selects the simulator of a build.

use std::process::ExitCode;

use cluster::{Definition, Entry, Simulator};
use env::event::Facts;
#[cfg(not(madsim))]
use processes::Processes as Implementation;
#[cfg(madsim)]
use sim::cluster::Tasks as Implementation;

use crate::any_fact::{self, AnyFact};

/// madsim with `cfg(madsim)`, and otherwise real processes.
#[derive(Debug)]
pub struct Selected;

impl Simulator for Selected {
    fn start<F: Facts>(definition: Definition<F>, entry: Entry<'_>) -> ExitCode {
        start_erased(any_fact::erase(definition), entry)
    }
}

/// It has no type parameter, so the simulator is compiled with this crate, and not again with each test.
#[inline(never)]
#[track_caller]
fn start_erased(definition: Definition<AnyFact>, entry: Entry<'_>) -> ExitCode {
    Implementation::start(definition, entry)
}
