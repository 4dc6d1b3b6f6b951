//! Prints the logs of the processes on standard error, with the simulated time.
//!
//! The subscriber is created before the run, on another thread, so that it draws nothing from the run's random streams.
//! It is installed only on the run's thread, so that runs do not log each other's lines.

use std::{
    fmt,
    sync::{Arc, OnceLock},
};

use tracing::{Dispatch, dispatcher, subscriber::DefaultGuard};
use tracing_subscriber::{
    EnvFilter,
    fmt::{format::Writer, time::FormatTime},
};

use crate::Simulation;

/// A log without a run.
pub(super) struct Log {
    dispatch: Dispatch,
    clock: Arc<OnceLock<Simulation>>,
}

impl Log {
    /// A log of the lines that pass a filter in `tracing`'s filter language.
    pub(super) fn new(filter: &str) -> Result<Self, String> {
        let filter = EnvFilter::try_new(filter).map_err(|error| format!("`{filter}` is not a log filter: {error}"))?;
        let clock = Arc::new(OnceLock::new());
        let subscriber = tracing_subscriber::fmt()
            .with_env_filter(filter)
            .with_timer(SimulatedTime(clock.clone()))
            .with_writer(std::io::stderr)
            .with_ansi(false)
            .finish();
        Ok(Self { dispatch: Dispatch::new(subscriber), clock })
    }

    /// Logs what this thread does until the guard is dropped.
    pub(super) fn subscribe(self, sim: &Simulation) -> DefaultGuard {
        assert!(self.clock.set(sim.clone()).is_ok(), "a log belongs to one run");
        dispatcher::set_default(&self.dispatch)
    }
}

/// True time, in seconds.
struct SimulatedTime(Arc<OnceLock<Simulation>>);

impl FormatTime for SimulatedTime {
    fn format_time(&self, writer: &mut Writer<'_>) -> fmt::Result {
        let true_ns = self.0.get().map_or(0, Simulation::true_ns);
        write!(writer, "{}.{:09}", true_ns / 1_000_000_000, true_ns % 1_000_000_000)
    }
}
