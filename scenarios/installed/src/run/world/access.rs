//! The accessors through which the script and the workloads see the world.
//!
//! They can read the core and every part, but change them only through `actions`, `phases` and `records`. The
//! exceptions are the cluster, the evidence for obligations, and the operator, whose steps the script carries out.

use harness::{
    Plan,
    evidence::Term,
    plan::Nanos,
    recorder::{EventRecorder, Stamp},
};
use machine::cluster::Cluster;

use super::World;
use crate::{
    check::evidence::Witness,
    facts::Fact,
    run::{
        core::{Core, Phase},
        parts::{
            assertions::Assertions, clients::Clients, delays::Delays, faults::Faults, invariants::Questions,
            logs::Logs, operator::Operator, pairs::Pairs, programs::Programs, servers::Servers, sweep::Sweep,
        },
    },
    spec::{Installed, SystemFile, machines::Machines},
};

/// The core, and the members of it that nearly every function needs.
impl<'a> World<'a> {
    pub fn core(&self) -> &Core<'a> {
        &self.core
    }

    pub fn plan(&self) -> &'a Plan<Installed> {
        self.core.plan
    }

    pub fn system(&self) -> &'a SystemFile {
        self.core.system
    }

    pub fn machines(&self) -> &Machines<'a> {
        &self.core.machines
    }

    pub fn recorder(&self) -> &EventRecorder<Installed> {
        &self.core.recorder
    }

    pub fn cluster(&mut self) -> &mut Cluster {
        &mut self.core.cluster
    }

    /// The evidence for the obligations of the system file.
    pub fn witness(&mut self) -> &mut Witness {
        &mut self.core.witness
    }

    pub fn phase(&self) -> Phase {
        self.core.phase()
    }

    pub fn now_ns(&mut self) -> u64 {
        self.core.now_ns()
    }

    /// The current position in the trace, and the current simulated time.
    pub fn stamp(&mut self) -> Stamp {
        self.core.stamp()
    }

    /// Returns the simulated time at which `time` will have passed.
    pub fn after(&mut self, time: Nanos) -> u64 {
        self.core.after(time)
    }

    /// The name of a machine.
    pub fn name(&self, host: usize) -> String {
        self.core.name(host)
    }

    /// Records a fact about a machine.
    pub fn fact(&mut self, host: usize, fact: Fact) {
        self.core.fact(host, fact);
    }

    /// Notes something that the run cannot check.
    pub fn gap(&mut self, gap: impl Into<Term>) {
        self.core.gap(gap);
    }
}

/// The parts.
impl World<'_> {
    pub fn programs(&self) -> &Programs {
        &self.programs
    }

    pub fn logs(&self) -> &Logs {
        &self.logs
    }

    pub fn faults(&self) -> &Faults {
        &self.faults
    }

    pub fn pairs(&self) -> &Pairs {
        &self.pairs
    }

    pub fn delays(&self) -> &Delays {
        &self.delays
    }

    pub fn sweep(&self) -> &Sweep {
        &self.sweep
    }

    pub fn servers(&self) -> &Servers {
        &self.servers
    }

    pub fn clients(&self) -> &Clients {
        &self.clients
    }

    pub fn questions(&self) -> &Questions {
        &self.questions
    }

    pub fn assertions(&self) -> &Assertions {
        &self.assertions
    }

    pub fn operator(&self) -> &Operator {
        &self.operator
    }

    pub fn operator_mut(&mut self) -> &mut Operator {
        &mut self.operator
    }

    /// Whether a user wants to run commands on the machines.
    pub fn has_visit(&self) -> bool {
        self.visit.is_some()
    }
}
