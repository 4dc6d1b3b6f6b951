//! Remembers which executions of admin commands a fault may have damaged.
//!
//! Running such a command again could repair the damage, so `script/reruns` first queries the invariants. Procedures
//! are not tracked, because an invariant need not hold between their steps.

use machine::cluster::{HostId, ProgramId};

use super::{faults::Faults, programs::Programs, servers::Servers};
use crate::run::state::RunState;

/// The executions of admin commands that began during the faults, and whose command has not run again since.
#[derive(Default)]
pub struct AdminAttempts(Vec<Attempt>);

/// One execution of the single command of an `[admin.NAME]` table.
#[derive(Clone, Copy)]
pub struct Attempt {
    /// The index of the table.
    pub admin: usize,
    pub node: usize,
    pub is_local: bool,
    program: ProgramId,
    started_ns: u64,
    /// Whether the node's server was up when the command started.
    was_server_up: bool,
    /// `None` while the command runs.
    ended_ns: Option<u64>,
    /// Whether a fault hit the command, or may have made it fail.
    is_disturbed: bool,
}

impl Attempt {
    /// Describes the command of the table `admin` that has just started for `node`.
    pub fn new(
        run: &mut RunState<'_>,
        programs: &Programs,
        servers: &Servers,
        admin: usize,
        node: usize,
        program: ProgramId,
    ) -> Self {
        Self {
            admin,
            node,
            is_local: programs.is_tested_command(program),
            program,
            started_ns: run.now_ns(),
            was_server_up: servers.is_up(node),
            ended_ns: None,
            is_disturbed: false,
        }
    }

    /// Whether running the table `admin` for `node` repeats this attempt.
    pub fn is_repeated_by(&self, admin: usize, node: usize) -> bool {
        self.admin == admin && (self.node == node || !self.is_local)
    }

    /// Whether a fault may have damaged the command's work. A local command that succeeded is also suspect once its
    /// node restarts, because a power loss drops the writes that it did not sync.
    pub fn is_suspect(&self, servers: &Servers) -> bool {
        let is_cut_short = self.ended_ns.is_none() && self.was_server_up && !servers.is_up(self.node);
        self.is_disturbed || self.is_local && (is_cut_short || servers.started_ns(self.node) > self.started_ns)
    }

    /// Returns the time from which a query sees all of the damage, or `None` while the command runs.
    pub fn settled_ns(&self, servers: &Servers) -> Option<u64> {
        let restarted_ns = if self.is_local { servers.started_ns(self.node) } else { 0 };
        Some(self.ended_ns?.max(restarted_ns))
    }
}

impl AdminAttempts {
    /// Tracks a command that has just started.
    pub fn add(&mut self, attempt: Attempt) {
        self.0.push(attempt);
    }

    /// Forgets the finished attempts of the table `admin`, because it runs again for `node`.
    pub fn forget_repeated(&mut self, admin: usize, node: usize) {
        self.0.retain(|attempt| attempt.ended_ns.is_none() || !attempt.is_repeated_by(admin, node));
    }

    /// Returns the attempts whose work a fault may have damaged.
    pub fn suspects(&self, servers: &Servers) -> Vec<Attempt> {
        self.0.iter().filter(|attempt| attempt.is_suspect(servers)).copied().collect()
    }

    /// Notes which of the running commands a fault has hit, and which have exited.
    pub fn poll(&mut self, run: &mut RunState<'_>, programs: &Programs, servers: &Servers, faults: &Faults) {
        for attempt in self.0.iter_mut().filter(|attempt| attempt.ended_ns.is_none()) {
            // A command may ignore an error or handle a signal, and still exit with status 0.
            let has_disk_error =
                attempt.is_local && run.cluster.disk_error_ns(attempt.node as HostId) >= Some(attempt.started_ns);
            attempt.is_disturbed =
                attempt.is_suspect(servers) || has_disk_error || programs.has_failed_call(attempt.program);
            if let Some(status) = programs.exit_status(attempt.program) {
                attempt.ended_ns = Some(run.now_ns());
                attempt.is_disturbed |= !status.success() && faults.any_injected();
            }
        }
    }
}
