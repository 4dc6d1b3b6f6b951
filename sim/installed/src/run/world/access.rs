//! Accessors for the private fields of [`World`].
//!
//! The script and the workloads can read the run's state and the parts, but change them only through `actions`,
//! `phases` and `records`. The exceptions are the cluster, the obligation tracker (which records what the run
//! exercised), and the operator (the queue of plan steps that the script executes).

use harness::{
    Plan,
    evidence::Term,
    plan::Nanos,
    recorder::{EventRecorder, Stamp},
};
use machine::cluster::Cluster;

use super::World;
use crate::{
    check::evidence::ObligationTracker,
    facts::Fact,
    run::{
        components::{
            assertions::Assertions, clients::Clients, delays::Delays, faults::Faults, invariants::InvariantQueries,
            logs::Logs, operator::Operator, pairs::PairCoverage, programs::Programs, servers::Servers, sweep::Sweep,
        },
        state::{Phase, RunState},
    },
    spec::{Installed, SystemFile, machines::Machines},
};

/// The run's state, and shortcuts to its most used members.
impl<'a> World<'a> {
    /// The state that all parts share: the cluster, the event recorder and the scheduled tasks.
    pub fn run(&self) -> &RunState<'a> {
        &self.run
    }

    pub fn plan(&self) -> &'a Plan<Installed> {
        self.run.plan
    }

    pub fn system(&self) -> &'a SystemFile {
        self.run.system
    }

    /// The names and indices of the simulated machines, and which nodes currently belong to the system.
    pub fn machines(&self) -> &Machines<'a> {
        &self.run.machines
    }

    /// The event recorder, which passes each event to the checkers and to the plan steps that wait for it.
    pub fn recorder(&self) -> &EventRecorder<Installed> {
        &self.run.recorder
    }

    /// The simulator itself: the machines with their processes and disks, and the network between them.
    pub fn cluster(&mut self) -> &mut Cluster {
        &mut self.run.cluster
    }

    /// Tracks which obligations this run has met. An obligation is something in the system file, such as an admin
    /// command or an invariant, that at least one run must exercise before a pass counts.
    pub fn obligations(&mut self) -> &mut ObligationTracker {
        &mut self.run.obligations
    }

    pub fn phase(&self) -> Phase {
        self.run.phase()
    }

    /// The current simulated time.
    pub fn now_ns(&mut self) -> u64 {
        self.run.now_ns()
    }

    /// The number of system calls so far, and the current simulated time.
    pub fn stamp(&mut self) -> Stamp {
        self.run.stamp()
    }

    /// Returns the current simulated time plus `duration`, in nanoseconds.
    pub fn deadline_after(&mut self, duration: Nanos) -> u64 {
        self.run.deadline_after(duration)
    }

    /// Returns the hostname of the simulated machine with this index, such as `db-1`.
    pub fn machine_name(&self, host: usize) -> String {
        self.run.machine_name(host)
    }

    /// Records an event about a machine, for the checkers and for the plan steps that wait for it.
    pub fn record_fact(&mut self, host: usize, fact: Fact) {
        self.run.record_fact(host, fact);
    }

    /// Records something that this run could not check. The summary lists it under `not checked`.
    pub fn record_gap(&mut self, gap: impl Into<Term>) {
        self.run.record_gap(gap);
    }
}

/// The parts.
impl World<'_> {
    /// Every program that the run started, with its owner, output and exit status.
    pub fn programs(&self) -> &Programs {
        &self.programs
    }

    /// The machines' logs, which consist of their programs' output and their log files.
    pub fn logs(&self) -> &Logs {
        &self.logs
    }

    /// The faults that are active, and counts of those that were injected so far.
    pub fn faults(&self) -> &Faults {
        &self.faults
    }

    /// The combinations of cluster condition and activity that occurred, such as an upgrade during a partition.
    pub fn pairs(&self) -> &PairCoverage {
        &self.pairs
    }

    /// Statistics about the thread delays that the plan has injected.
    pub fn delays(&self) -> &Delays {
        &self.delays
    }

    /// The state of the `sweep` steps, which test power losses at earlier crash points after the run.
    pub fn sweep(&self) -> &Sweep {
        &self.sweep
    }

    /// The state of each node's server, such as whether it is running or ready.
    pub fn servers(&self) -> &Servers {
        &self.servers
    }

    /// The client processes of all workloads, and counts of their operations.
    pub fn clients(&self) -> &Clients {
        &self.clients
    }

    /// The invariant commands that run in the background during the fault phase.
    pub fn invariant_queries(&self) -> &InvariantQueries {
        &self.invariant_queries
    }

    /// The assertions that programs have reported through an SDK.
    pub fn assertions(&self) -> &Assertions {
        &self.assertions
    }

    /// The state of the simulated human operator: the queue of plan steps that take time, such as `admin` and `check`,
    /// and the running admin commands.
    pub fn operator(&self) -> &Operator {
        &self.operator
    }

    /// Gives mutable access to the queue of plan steps that take time, and to the running admin commands.
    pub fn operator_mut(&mut self) -> &mut Operator {
        &mut self.operator
    }

    /// Whether this run is a replay for `reenact enter`, in which a user runs commands on the machines.
    pub fn has_enter_session(&self) -> bool {
        self.enter_session.is_some()
    }
}
