//! Runs the commands of the system file's invariants in the background, and passes their output to the checker.
//!
//! A *query* is one execution of an invariant's command for one node. Faults are active meanwhile, so a command that
//! fails or times out is no violation: it just yields no output.

use std::collections::BTreeMap;

use harness::{event::Text, plan::Nanos};
use machine::cluster::ProgramId;

use super::{operator::Operator, programs::Programs, servers::Servers};
use crate::{
    facts::{Fact, frozen::FrozenText as _},
    run::state::{CommandError, RunState, Stop},
    spec::{
        knobs,
        machines::Machines,
        operator::{Invariant, Property},
        steps::StepKind,
    },
};

/// The exit code with which a user's command, such as that of an invariant, reports that it found a violation. Any
/// other non-zero code only means that the command failed.
pub const VIOLATION_EXIT_CODE: i32 = 99;

/// How long an invariant's command may run before it is killed.
pub const INVARIANT_TIMEOUT: Nanos = Nanos::secs(10);

/// If several nodes print the same value for an `at-most-one` invariant, such as the term in which each claims to lead,
/// they are queried again at once. One node's unchanged output triggers at most this many such queries in a row.
const REQUERIES_MAX: u32 = 3;

/// The invariant commands that are running in the background, and the latest outputs of `at-most-one` invariants.
#[derive(Default)]
pub struct InvariantQueries {
    /// The running commands, keyed by the invariant's index and the node.
    pending: BTreeMap<(usize, usize), PendingQuery>,
    /// The latest output of each `at-most-one` invariant, keyed by the invariant's index and the node.
    claims: BTreeMap<(usize, usize), Claim>,
    /// The start time of the latest query if it succeeded, or else its error, keyed by invariant name and node.
    results: BTreeMap<(String, usize), Result<u64, CommandError>>,
    /// Whether new commands are kept from starting.
    are_paused: bool,
}

/// An invariant's command that is running in the background for one node.
#[derive(Clone, Copy)]
struct PendingQuery {
    program: ProgramId,
    started_ns: u64,
}

/// A node's latest output for an `at-most-one` invariant, such as the term in which it claims to be the leader.
struct Claim {
    /// The output. It is empty if the node claims nothing, or if the command failed.
    value: String,
    /// How often the node has repeated this output while another node had the same one.
    repeats: u32,
}

/// The other parts of a run that are needed to start an invariant's command and to collect its result.
pub struct InvariantContext<'w, 'a> {
    pub run: &'w mut RunState<'a>,
    pub programs: &'w mut Programs,
    pub servers: &'w Servers,
    pub operator: &'w mut Operator,
}

/// The result of an invariant's command: the node, the simulated time at which the command started, and its output.
pub type InvariantOutput = (usize, u64, String);

impl InvariantQueries {
    /// Whether any invariant's command is still running in the background.
    pub fn any_pending(&self) -> bool {
        !self.pending.is_empty()
    }

    /// Returns the command of the invariant at `index` that is running in the background for a node.
    pub fn pending_program(&self, index: usize, node: usize) -> Option<ProgramId> {
        self.pending.get(&(index, node)).map(|query| query.program)
    }

    /// Notes the result of a query: its start time if it succeeded, or else its error.
    pub fn note_result(&mut self, name: &str, node: usize, result: Result<u64, CommandError>) {
        self.results.insert((name.to_owned(), node), result);
    }

    /// Returns the start time of an invariant's latest query for a node if it succeeded, or else its error.
    pub fn latest_result(&self, name: &str, node: usize) -> Option<&Result<u64, CommandError>> {
        self.results.get(&(name.to_owned(), node))
    }

    /// Keeps new invariant commands from starting, or allows them again. Running commands are not affected.
    pub fn set_paused(&mut self, are_paused: bool) {
        self.are_paused = are_paused;
    }

    /// Starts the command of the invariant at `index` for each of its nodes, or just for `only_node`, without waiting.
    /// It skips nodes whose server is down or whose previous query is still running, and invariants that are checked
    /// only at rest, when no fault is active and no client is working.
    pub fn start_queries(
        &mut self,
        context: &mut InvariantContext<'_, '_>,
        index: usize,
        only_node: Option<usize>,
    ) -> Result<(), Stop> {
        let invariant = &context.run.system.operator.invariants[index];
        if invariant.properties == [Property::EqualAtRest] || self.are_paused {
            return Ok(());
        }
        for node in nodes_to_query(&context.run.machines, invariant) {
            if only_node.is_none_or(|only| only == node) {
                self.start_query(context, index, node)?;
            }
        }
        Ok(())
    }

    /// Starts the command of the invariant at `index` for one node, unless its server is down or its previous query is
    /// still running.
    pub fn start_query(
        &mut self,
        InvariantContext { run, programs, servers, operator }: &mut InvariantContext<'_, '_>,
        index: usize,
        node: usize,
    ) -> Result<(), Stop> {
        if !servers.is_running(node) || self.pending.contains_key(&(index, node)) {
            return Ok(());
        }
        let command = &run.system.operator.invariants[index].command;
        let started_ns = run.now_ns();
        if let Ok(program) = operator.start_command(run, programs, servers, command, node)? {
            self.pending.insert((index, node), PendingQuery { program, started_ns });
        }
        Ok(())
    }

    /// Collects the invariant commands that have exited or timed out, and passes their output to the checker. Stops the
    /// run if a command reports a violation through its exit code.
    pub fn collect_results(&mut self, context: &mut InvariantContext<'_, '_>) -> Result<(), Stop> {
        if self.pending.is_empty() {
            return Ok(());
        }
        for ((index, node), PendingQuery { program, started_ns }) in self.pending.clone() {
            let Some(result) = context.programs.poll_result(context.run, program, started_ns + INVARIANT_TIMEOUT.0)?
            else {
                continue;
            };
            self.pending.remove(&(index, node));

            let invariant = &context.run.system.operator.invariants[index];
            let exit_code = context.programs.exit_code(program);
            self.note_result(&invariant.name, node, result.as_ref().map(|_| started_ns).map_err(Clone::clone));
            let value = match result {
                Err(error) if exit_code == Some(VIOLATION_EXIT_CODE) => {
                    return report_violation(context.run, invariant, node, &error);
                }
                Err(_) => String::new(),
                Ok(output) => output.trim().to_owned(),
            };

            let is_at_most_one = invariant.properties.contains(&Property::AtMostOne);
            if is_at_most_one {
                for rival in self.note_claim(index, node, &value) {
                    self.start_queries(context, index, Some(rival))?;
                }
            }
            // For `at-most-one`, a failed command counts as an empty output, which claims nothing.
            if exit_code == Some(0) || is_at_most_one {
                let is_at_rest = false;
                record_output(context.run, invariant, (node, started_ns, value), is_at_rest);
            }
        }
        Ok(())
    }

    /// Notes a node's output for the `at-most-one` invariant at `index`. If other nodes last printed the same value,
    /// this returns all of them, including `node`, so that they are queried again at once. Only back-to-back queries
    /// can show that one node kept its claim while another had it too.
    fn note_claim(&mut self, index: usize, node: usize, value: &str) -> Vec<usize> {
        let is_new = self.claims.get(&(index, node)).is_none_or(|claim| claim.value != value);
        if is_new {
            self.claims.insert((index, node), Claim { value: value.to_owned(), repeats: 0 });
        }

        let claims = self.claims.range_mut((index, 0)..(index + 1, 0));
        let mut rivals: Vec<_> = claims.filter(|(_, claim)| claim.value == value).collect();
        if value.is_empty() || rivals.len() < 2 {
            return Vec::new();
        }

        for ((_, rival), claim) in &mut rivals {
            if is_new {
                claim.repeats = 0;
            } else if *rival == node {
                claim.repeats += 1;
                if claim.repeats > REQUERIES_MAX {
                    return Vec::new();
                }
            }
        }
        rivals.into_iter().map(|((_, rival), _)| *rival).collect()
    }
}

/// Whether the plan turns off the periodic queries of invariants. During the fault phase, only `ask` steps and every
/// nth `check` step then query them, and a server's restart queries only those that are not slow.
pub fn are_queried_rarely(run: &RunState<'_>) -> bool {
    run.plan.knobs.get(knobs::INVARIANTS_EVERY) > 0
}

/// Whether the `check` step at `position` runs the invariants' commands. Every `check` step does, unless the plan's
/// `invariants-every` setting limits that to every nth one.
pub fn are_due_at_check(run: &RunState<'_>, position: usize) -> bool {
    let checks =
        run.plan.steps[..=position].iter().filter(|step| step.action.step_kind() == StepKind::Check).count() as u64;
    !are_queried_rarely(run) || checks.is_multiple_of(run.plan.knobs.get(knobs::INVARIANTS_EVERY))
}

/// Returns the nodes for which an invariant's command runs, among those that currently belong to the system. These are
/// the nodes that the invariant's `node` key names, or else those that store data, or else all of them.
pub fn nodes_to_query(machines: &Machines<'_>, invariant: &Invariant) -> Vec<usize> {
    if let Some(name) = &invariant.node {
        return machines.resolve_name(name).into_iter().filter(|node| !machines.is_absent(*node)).collect();
    }
    let data_nodes = machines.data_nodes();
    if data_nodes.is_empty() { machines.members() } else { data_nodes }
}

/// Records the output of an invariant's command as an event for the checker. `is_at_rest` says that no fault was active
/// and no client was working.
pub fn record_output(
    run: &mut RunState<'_>,
    invariant: &Invariant,
    (node, asked_ns, value): InvariantOutput,
    is_at_rest: bool,
) {
    let name = Text::from(&invariant.name[..]);
    let machine = run.machine_name(node);
    let holds = invariant.properties.clone();
    run.record_fact(node, Fact::Answered { name, value: Text::from(value), machine, holds, asked_ns, is_at_rest });
}

/// Records that an invariant's command reported a violation on `node`, and stops the run.
pub fn report_violation<T>(
    run: &mut RunState<'_>,
    invariant: &Invariant,
    node: usize,
    error: &CommandError,
) -> Result<T, Stop> {
    let name = Text::from(&invariant.name[..]);
    let site = format!("{}: {}", invariant.name, run.mask.cause(&error.frozen_text()));
    run.record_fact(
        node,
        Fact::Objected { name, why: Text::from(format!("on {}: {error}", run.machine_name(node))), site },
    );
    Err(Stop::Violated)
}
