//! Selects the simulator of a build.

use std::process::ExitCode;

use cluster::{Definition, Entry, Simulator};
use env::event::Facts;

#[cfg(madsim)]
use crate::any_fact::{self, AnyFact};

/// The simulator that `cfg(madsim)` selects.
#[derive(Debug)]
pub struct Selected;

impl Simulator for Selected {
    #[cfg(madsim)]
    fn start<F: Facts>(definition: Definition<F>, entry: Entry<'_>) -> ExitCode {
        start_tasks(any_fact::erase(definition), entry)
    }

    #[cfg(not(madsim))]
    fn start<F: Facts>(_: Definition<F>, _: Entry<'_>) -> ExitCode {
        panic!("this build has no simulator; run `cargo sim`, and unset RUSTFLAGS, which overrides its `--cfg madsim`");
    }
}

/// It has no type parameter, so the runner is compiled with this crate, and not again with each test.
#[cfg(madsim)]
#[inline(never)]
#[track_caller]
fn start_tasks(definition: Definition<AnyFact>, entry: Entry<'_>) -> ExitCode {
    sim::cluster::Tasks::start(definition, entry)
}
