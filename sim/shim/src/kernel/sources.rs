//! The sources of variation in a run, and their seeds.
//!
//! Each random choice derives from the seed of one source, and from the stable name of the thing that it concerns. An
//! experiment can therefore reseed one source, and leave all others as they were.

use super::random::Random;

/// A kind of choice that the simulation makes for the programs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Source {
    /// Which thread runs next, and where threads are preempted, delayed and stalled.
    ThreadOrder,
    /// The bytes from `getrandom`, `/dev/urandom` and `AT_RANDOM`, and the UUIDs in `/proc`.
    RandomBytes,
    /// The order in which a directory on a simulated disk lists its entries.
    DirectoryOrder,
    /// How long after the run's date the wall clocks start.
    Clock,
    /// The first ephemeral port of each machine.
    Ports,
    /// The jitter, loss, duplication and splitting of packets.
    Network,
    /// The duration of syncs, and the writes that survive a power loss.
    Disk,
}

impl Source {
    /// All sources. Append new ones to the enum, because a source's seed depends on its position.
    pub const ALL: &[Self] = &[
        Self::ThreadOrder,
        Self::RandomBytes,
        Self::DirectoryOrder,
        Self::Clock,
        Self::Ports,
        Self::Network,
        Self::Disk,
    ];
}

/// The seed of each [`Source`].
#[repr(C)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Seeds([u64; Source::ALL.len()]);

impl Seeds {
    /// The placeholder in a model that is not configured yet.
    pub(super) const ZERO: Self = Self([0; _]);

    /// Derives the seeds of all sources from the seed of a run.
    ///
    /// The clock and the ports get the seed zero, so they vary only if they are reseeded. A system file promises the
    /// date at which the clocks start, and a random ephemeral port could take the fixed port of a server.
    pub fn new(run_seed: u64) -> Self {
        let mut seeds = core::array::from_fn(|source| split(run_seed, source as u64));
        seeds[Source::Clock as usize] = 0;
        seeds[Source::Ports as usize] = 0;
        seeds[Source::Disk as usize] = run_seed;
        Self(seeds)
    }

    /// Returns the seed of one source.
    pub fn get(&self, source: Source) -> u64 {
        self.0[source as usize]
    }

    /// Returns these seeds with a different one for `source`. Each `variant` gives another.
    #[must_use]
    pub fn reseeded(mut self, source: Source, variant: u64) -> Self {
        self.0[source as usize] = split(self.get(source), variant);
        self
    }

    /// Returns the stream that a source has for the thread, process, machine or link with this hashed name.
    pub fn stream(&self, source: Source, name: u64) -> Random {
        Random::new(split(self.get(source), name))
    }
}

/// Derives the seed or the hashed name of a numbered part from that of the whole.
pub fn split(whole: u64, part: u64) -> u64 {
    Random::new(Random::new(whole).draw() ^ part).draw()
}

/// Derives the seed or the hashed name of a named part from that of the whole.
pub fn split_by_text(whole: u64, text: &[u8]) -> u64 {
    text.iter().fold(split(whole, text.len() as u64), |hash, byte| split(hash, (*byte).into()))
}
