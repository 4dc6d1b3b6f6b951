//! The conditions on which the failure of a test case depends.

use serde::Serialize;

use crate::plan::Nanos;

/// A test failure that needs a thread to stall for at most this long is reported as a race. One that needs a longer
/// stall is reported as a timing assumption.
pub const RACE_DELAY_MAX: Nanos = Nanos::millis(1);

/// The result of rerunning a failing test case.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Diagnosis {
    /// The source of variation that the failure depends on.
    pub cause: Cause,
    /// The shortest thread stall that is known to cause the failure, if stalls matter. Zero if the order of threads
    /// alone causes it.
    pub delay: Option<Nanos>,
    /// A clause that explains the failure, such as the line at which a thread stalls.
    pub why: Option<String>,
}

/// The diagnosis of a test failure. The summary lists failures in the order of these variants.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Cause {
    /// The failure occurs in every run, also outside the simulation.
    Always,
    /// The failure depends on the order of threads, and more time does not help.
    Race,
    /// The case passes alone, and fails after another case.
    EarlierCase,
    /// The failure depends on the date or the time of day.
    Clock,
    /// The failure depends on random numbers, which also decide the order of hash tables.
    Random,
    /// The failure depends on the order in which a directory lists its entries.
    DirectoryOrder,
    /// The failure depends on which free ports the kernel picks.
    Port,
    /// The failure occurs in some runs, and the experiments did not single out a cause.
    Inconclusive,
    /// The failure needs a thread stall longer than [`RACE_DELAY_MAX`], so it is a timing assumption that a busy host
    /// can break.
    Timing,
    /// The failure occurred only in the run outside the simulation.
    OnlyBaseline,
    /// The failure occurs in every simulated run without delays, but not outside the simulation.
    OnlySimulated,
    /// The test needs something on the host that Reenact's isolation hides from it.
    Isolation,
}

impl Diagnosis {
    /// Creates a diagnosis without a delay or an explanation.
    pub fn new(cause: Cause) -> Self {
        Self { cause, delay: None, why: None }
    }
}

impl Cause {
    /// Whether the test or the code under test is at fault, rather than the simulation or its isolation.
    pub fn is_real_failure(self) -> bool {
        !matches!(self, Self::OnlySimulated | Self::Isolation)
    }

    /// Returns the heading under which the terminal lists the failures with this cause.
    pub fn heading(self) -> &'static str {
        match self {
            Self::Always => "failures in every run, also without the simulation",
            Self::Race => "races between threads or processes",
            Self::EarlierCase => "failures that depend on an earlier case",
            Self::Clock => "failures that depend on the date or the time of day",
            Self::Random => "failures that depend on random numbers or the order of a hash table",
            Self::DirectoryOrder => "failures that depend on the order of a directory's entries",
            Self::Port => "failures that depend on which free port the kernel picks",
            Self::Inconclusive => "flaky failures for which the experiments were inconclusive",
            Self::Timing => "probably timing assumptions that a busy host can break",
            Self::OnlyBaseline => "failures outside the simulation that no seed reproduces",
            Self::OnlySimulated => "probably differences between the simulation and Linux, which docs/kernel.md lists",
            Self::Isolation => "failures caused by the isolation from this host",
        }
    }
}
