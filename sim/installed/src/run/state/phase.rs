//! The four phases that a run goes through.

/// A phase of a run. The variants are in chronological order, so `phase >= Phase::Work` means that the fault phase has
/// begun.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Phase {
    /// The servers start for the first time.
    Start,
    /// The clients try each operation without faults, to show that the setup works.
    Trial,
    /// The fault phase: the clients work, and the plan's steps take effect.
    Work,
    /// All faults are over. The system must recover, and the final checks run.
    Healed,
}

impl Phase {
    /// Returns the words for this phase in a progress line, such as `seed 3 is in the recovery`.
    pub(super) const fn progress_name(self) -> &'static str {
        match self {
            Self::Start => "the first start",
            Self::Trial => "the trial of the client",
            Self::Work => "the faults",
            Self::Healed => "the recovery",
        }
    }
}
