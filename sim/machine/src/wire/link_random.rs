//! The random streams of the links. Each link has its own, so traffic on one link does not change the delays and
//! losses on another.

use crate::kernel::{
    random::Random,
    sources::{Seeds, Source, split},
};

/// Mixed into the network's seed for the fallback stream. It spells "wire" in ASCII.
const SEED_SALT: u64 = 0x7769_7265;

/// The random streams of all links.
pub(crate) struct LinkRandom {
    /// The stream for traffic to machines that do not exist.
    fallback: Random,
    seeds: Seeds,
    /// The hashed name of each machine.
    names: Vec<u64>,
    /// The stream of each link, indexed by sender and then by receiver.
    streams: Vec<Vec<Random>>,
}

impl LinkRandom {
    pub fn new(seeds: Seeds) -> Self {
        let fallback = Random::new(seeds.get(Source::Network) ^ SEED_SALT);
        Self { fallback, seeds, names: Vec::new(), streams: Vec::new() }
    }

    /// Starts the streams of the links to and from the next machine, which has this hashed name.
    pub fn add_machine(&mut self, name: u64) {
        let seeds = self.seeds;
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
        own.unwrap_or(&mut self.fallback)
    }
}
