//! Re-exports the parts of the simulator that the rest of this crate uses.
//!
//! Nodes get the simulator's environment from [`Recorder::env`](sim::run::Recorder::env).

use node::fact::Feed;

use crate::Store;

// Runs, their recorder and their steps.
pub use sim::run::{ActiveFault, RunConfig, run};
// The general steps and the phases of a run.
pub(crate) use sim::runner;
// Processes that go on with a run in several ways.
pub use sim::fork;
// The allocator of programs.
pub use sim::Allocator;
// Worlds without a plan, for the baseline.
pub use sim::{End, World};
// Processes and how they end.
pub use sim::{Exit, Handle, Process, ProcessId, Simulation, process::Supervision};
// Disks and links, and their faults.
pub use sim::{
    Latency,
    disk::{CrashKeep, DiskConfig, Fault, FaultRule},
    fabric::{Connection, Delivery, Link, ProcessSet, Rule, RuleAction},
};
// The steps of the trace.
pub use sim::{event, trace::Mixer};

/// The recorder of a run of the store.
pub type Recorder = sim::run::Recorder<Store>;

/// The steps of a plan of the store.
pub type Steps = sim::run::Steps<Store>;

/// The processes of a run of the store.
pub(crate) type Runner = runner::Runner<Store>;

/// The roles that every system has.
pub(crate) const GENERAL_ROLES: &[&str] = sim::run::ROLES;

/// One run of the store.
pub type Run = sim::run::Run<Store>;

/// Stops answering `getrandom` from the seed, for this whole process. Tests use it to show that the
/// comparison of traces finds the difference.
pub fn leak_entropy() {
    sim::entropy::set_seeded(false);
}

/// A hash for the trace, over the contents of a fact.
#[derive(Default)]
pub struct ContentHash(Mixer);

impl ContentHash {
    /// The hash so far.
    pub fn value(&self) -> u64 {
        self.0.value()
    }
}

impl Feed for ContentHash {
    #[inline]
    fn bytes(&mut self, bytes: &[u8]) {
        self.0.bytes(bytes);
    }

    #[inline]
    fn text(&mut self, text: &str) {
        self.0.text(text);
    }

    #[inline]
    fn number(&mut self, number: u64) {
        self.0.word(number);
    }
}
