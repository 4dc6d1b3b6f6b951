//! Seeds a cluster's sources of variation, and gives its machines and programs the stable names from which their random
//! streams derive. The kernel model names the processes and threads that programs create.

use seeds::Seed;

use super::{Cluster, HostId};
use crate::{
    disk::Draw,
    kernel::sources::{Seeds, Source},
    wire::LinkRandom,
};

impl Cluster {
    /// Replaces the seeds that [`Cluster::new`] derived from the run's seed. Call it before setting the date and adding
    /// machines.
    pub fn set_seeds(&mut self, seeds: Seeds) {
        self.memory.kernel().set_seeds(seeds);
        self.memory.net().seed_ephemeral_ports(seeds.get(Source::Ports));
        self.memory.net().reuse_ports(seeds.get(Source::Ports));
        self.wire.random = LinkRandom::new(seeds);
    }

    /// Says what the next program that starts is for, such as `server`. Its random streams then depend only on its
    /// machine, on this role, and on how many programs with the same role started there before.
    pub fn set_next_role(&mut self, role: &str) {
        role.clone_into(&mut self.next_role);
    }

    /// Starts the random streams of a new machine and its links.
    pub(super) fn start_machine_streams(&mut self, host: HostId) {
        let name = self.hashed_name(host).value();
        self.memory.kernel().schedule.name_machine(host, name);
        self.wire.random.add_machine(name);
    }

    /// Starts the random streams of a new program, whose thread is in the slot `thread`.
    pub(super) fn start_program_streams(&mut self, host: HostId, thread: u32) {
        let role = std::mem::take(&mut self.next_role);
        let name = self.hashed_name(host).split(&role).value();
        let name = self.memory.name_counts().numbered(name);
        self.memory.kernel().schedule.name_program(thread, name);
    }

    fn hashed_name(&self, host: HostId) -> Seed {
        Seed::new(0).split(&self.hosts[host as usize].name)
    }

    /// Returns the seed of one source of variation.
    pub(super) fn source_seed(&mut self, source: Source) -> Seed {
        Seed::new(self.memory.kernel().seed(source))
    }

    /// Returns how a power loss with this seed chooses the changes that survive.
    pub(super) fn loss_draw(&self, seed: Seed) -> Draw {
        if self.loses_all { Draw::All } else { Draw::PerFile(seed) }
    }
}
