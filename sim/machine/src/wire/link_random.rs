//! The random streams of the links. Each link has its own, so traffic on one link does not change the delays and
//! losses on another.

use crate::kernel::{
    random::Random,
    sources::{Seeds, Source, split},
};

/// Mixed into the run's seed for the stream that links share. It spells "wire" in ASCII.
const SEED_SALT: u64 = 0x7769_7265;

/// The random streams of all links.
pub(crate) struct LinkRandom {
    /// The stream for traffic to machines that do not exist. In old versions of the kernel model, all links use it.
    shared: Random,
    /// The run's seeds, or `None` if all links share one stream.
    seeds: Option<Seeds>,
    /// The hashed name of each machine.
    names: Vec<u64>,
    /// The stream of each link, indexed by sender and then by receiver.
    streams: Vec<Vec<Random>>,
}

impl LinkRandom {
    /// Creates one stream that all links share.
    pub fn shared(seed: u64) -> Self {
        Self { shared: Random::new(seed ^ SEED_SALT), seeds: None, names: Vec::new(), streams: Vec::new() }
    }

    /// Gives each link its own stream. Call this before adding any machine.
    pub fn separate(&mut self, seeds: Seeds) {
        *self = Self { seeds: Some(seeds), ..Self::shared(seeds.get(Source::Network)) };
    }

    /// Starts the streams of the links to and from the next machine, which has this hashed name.
    pub fn add_machine(&mut self, name: u64) {
        let Some(seeds) = self.seeds else { return };
        let stream = |from, to| seeds.stream(Source::Network, split(from, to));
        for (outgoing, sender) in self.streams.iter_mut().zip(&self.names) {
            outgoing.push(stream(*sender, name));
        }
        self.names.push(name);
        self.streams.push(self.names.iter().map(|receiver| stream(name, *receiver)).collect());
    }

    /// Returns the stream of the link from one machine to another.
    pub fn link(&mut self, from: u32, to: u32) -> &mut Random {
        let own = self.streams.get_mut(from as usize).and_then(|outgoing| outgoing.get_mut(to as usize));
        own.unwrap_or(&mut self.shared)
    }
}
