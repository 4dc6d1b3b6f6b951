//! The state of the simulated operator, who runs the system file's admin tables. Each `[admin.NAME]` table describes
//! one task, such as a compaction or a restore.
//!
//! Steps that take time wait in the operator's queue until the script carries them out. An admin table with a single
//! command runs in the background, and faults may interrupt it. If it fails, it is retried only after the data has been
//! checked, so that the retry cannot hide any damage. A procedure, which has several steps, runs to its end. Only
//! one that begins with the failure of a machine starts while commands run.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use harness::{Seed, event::Text};
use machine::cluster::ProgramId;

use super::{
    commands::client_shell_program,
    invariants::VIOLATION_EXIT_CODE,
    programs::{Owner, Programs},
    servers::Servers,
};
use crate::{
    facts::{Fact, frozen::FrozenText as _},
    log_tail::NetworkError,
    run::state::{CommandError, NoEffect, RunState, Stop},
    spec::{operator::Command, steps::ARGUMENTS, terms::ExcuseTerm},
};

/// A command gets this variable if it mentions it.
const ARGUMENT: &str = "ARGUMENT";

/// The state of the simulated operator, who carries out admin tasks and checks: the queue of plan steps, the admin
/// commands that are running, and their results so far.
#[derive(Default)]
pub struct Operator {
    /// The positions of the plan steps that are due but take time, such as `admin` and `check`, oldest first.
    queue: VecDeque<usize>,
    /// Whether a procedure (an admin task with several steps) is running.
    is_in_procedure: bool,
    /// Whether the current step, such as a `check`, needs the clients to stay paused.
    keeps_clients_paused: bool,
    /// The admin commands that are running in the background.
    running: Vec<RunningCommand>,
    /// The admin commands whose latest attempt failed, keyed by the table's index and the node.
    failed: BTreeMap<(usize, usize), AdminInvocation>,
    /// The steps of admin tasks that have succeeded. If one of them fails later, the system file is not to blame.
    succeeded: BTreeSet<SucceededStep>,
    /// The number of commands that the operator has started. Each one derives its `$SEED` from this count.
    commands_started: u64,
    /// The `argument` of the latest `admin` step, if it has one.
    argument: Option<u64>,
    /// Whether a table with `ends-rollback` has begun.
    has_ended_rollback: bool,
}

/// One execution of a task from the system file's `[admin.NAME]` tables: which task runs, and for which node.
#[derive(Clone, Copy)]
pub struct AdminInvocation {
    /// The index of the task among the system file's `[admin.NAME]` tables.
    pub admin: usize,
    pub node: usize,
    /// Whether the plan's step named no node, so that the task's `[admin.NAME]` table chose one, such as the current
    /// leader.
    pub is_node_chosen_by_table: bool,
    /// Whether the node was a member at the start, as opposed to a spare that has yet to join.
    pub is_for_member: bool,
    /// The position of the plan step that ends with the command.
    pub blocked_step: Option<usize>,
}

/// An admin command that is running in the background.
struct RunningCommand {
    program: ProgramId,
    invocation: AdminInvocation,
    /// The simulated time at which the command is killed.
    deadline_ns: u64,
    loss: Loss,
}

/// The worst that a procedure has destroyed while a command ran.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Loss {
    Nothing,
    /// The command may fail.
    Machine,
    /// The command may even report a violation.
    Writes,
}

/// A step of an `[admin.NAME]` task that has succeeded for a node.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct SucceededStep {
    /// The index of the task among the system file's `[admin.NAME]` tables.
    admin: usize,
    /// The number of the step within its task, starting at 1.
    step: u64,
    node: usize,
}

impl Operator {
    pub fn end_rollback(&mut self) {
        self.has_ended_rollback = true;
    }

    pub fn has_ended_rollback(&self) -> bool {
        self.has_ended_rollback
    }

    /// Queues the plan step at `position`, such as an `admin` or a `check` step. It takes simulated time, so it waits
    /// until the run's script carries it out.
    pub fn enqueue(&mut self, position: usize) {
        self.queue.push_back(position);
    }

    /// Removes the oldest queued plan step, such as an `admin` or a `check` step, and returns its position in the plan.
    pub fn pop_queued(&mut self) -> Option<usize> {
        self.queue.pop_front()
    }

    /// Returns the positions of the queued plan steps, such as `admin` and `check` steps, oldest first.
    pub fn queued(&self) -> impl Iterator<Item = usize> {
        self.queue.iter().copied()
    }

    /// Removes the plan step at `position` from the queue, so that the caller can carry it out ahead of its turn.
    pub fn remove_queued(&mut self, position: usize) {
        self.queue.retain(|queued| *queued != position);
    }

    /// Whether any plan step that takes time, such as `admin` or `check`, is due but has not started.
    pub fn has_queued_steps(&self) -> bool {
        !self.queue.is_empty()
    }

    /// Whether any admin command is running in the background.
    pub fn has_running_commands(&self) -> bool {
        !self.running.is_empty()
    }

    /// Returns the table of each admin command that is running in the background.
    pub fn running_tables(&self) -> impl Iterator<Item = usize> {
        self.running.iter().map(|command| command.invocation.admin)
    }

    /// Excuses the failures that `loss` can cause in the running commands.
    pub fn note_loss(&mut self, loss: Loss) {
        self.running.iter_mut().for_each(|command| command.loss = command.loss.max(loss));
    }

    /// Whether a procedure (an admin task with several steps) is running.
    pub fn is_in_procedure(&self) -> bool {
        self.is_in_procedure
    }

    /// Notes that a procedure (an admin task with several steps) begins or ends.
    pub fn set_in_procedure(&mut self, is_in_procedure: bool) {
        self.is_in_procedure = is_in_procedure;
    }

    /// Whether the operator's current step, such as a `check`, needs the clients to stay paused.
    pub fn keeps_clients_paused(&self) -> bool {
        self.keeps_clients_paused
    }

    /// Notes whether the operator's current step needs the clients to stay paused. This does not pause them.
    pub fn set_keeps_clients_paused(&mut self, keeps_clients_paused: bool) {
        self.keeps_clients_paused = keeps_clients_paused;
    }

    /// Whether no step is queued, and no admin task is running, either in the background or as a multi-step procedure.
    pub fn is_idle(&self) -> bool {
        !(self.has_queued_steps() || self.is_in_procedure || self.has_running_commands())
    }

    /// Notes that step number `step` of the `[admin.NAME]` task at index `admin` succeeded for `node`. Steps count from
    /// 1, and a task with a single command has only step 1.
    pub fn note_success(&mut self, admin: usize, step: u64, node: usize) {
        self.succeeded.insert(SucceededStep { admin, step, node });
    }

    /// Whether step number `step` of the `[admin.NAME]` task at index `admin` has succeeded in this run for `node`.
    /// With `None`, a success for any node counts.
    pub fn has_succeeded(&self, admin: usize, step: u64, node: Option<usize>) -> bool {
        self.succeeded.iter().any(|success| {
            success.admin == admin && success.step == step && node.is_none_or(|node| node == success.node)
        })
    }

    /// Tracks an admin command that was just started in the background, and may run until `deadline_ns`. If it could
    /// not start, it counts as failed and is retried later.
    pub fn track_command(
        &mut self,
        run: &mut RunState<'_>,
        invocation: AdminInvocation,
        program: Result<ProgramId, CommandError>,
        deadline_ns: u64,
    ) {
        match program {
            Ok(program) => self.running.push(RunningCommand { program, invocation, deadline_ns, loss: Loss::Nothing }),
            Err(error) => self.note_failure(run, invocation, &error),
        }
    }

    pub fn set_argument(&mut self, argument: Option<u64>) {
        self.argument = argument;
    }

    fn note_failure(&mut self, run: &mut RunState<'_>, invocation: AdminInvocation, error: &CommandError) {
        let table = &run.system.operator.admins[invocation.admin];
        if let Some(position) = invocation.blocked_step {
            run.end_step(position, Err(NoEffect::Refused { admin: table.name.clone(), why: error.to_string() }));
        }
        if !table.may_refuse {
            self.failed.insert((invocation.admin, invocation.node), invocation);
        }
    }

    /// Collects the background admin commands that have exited or timed out, and returns the tables of those that
    /// succeeded. Stops the run if a command reports a violation through its exit code.
    pub fn collect_results(&mut self, run: &mut RunState<'_>, programs: &mut Programs) -> Result<Vec<usize>, Stop> {
        let mut succeeded = Vec::new();
        for command in std::mem::take(&mut self.running) {
            let Some(result) = programs.poll_result(run, command.program, command.deadline_ns)? else {
                self.running.push(command);
                continue;
            };
            let AdminInvocation { admin, node, blocked_step, .. } = command.invocation;
            let name = Text::from(&run.system.operator.admins[admin].name[..]);
            let is_violation = |error| has_found_violation(run, programs, admin, command.program, error);
            let reports_violation = result.as_ref().is_err_and(is_violation);
            let excused_by = if reports_violation { Loss::Writes } else { Loss::Machine };
            match result {
                Ok(_) => {
                    succeeded.push(admin);
                    self.failed.remove(&(admin, node));
                    let only_step = 1;
                    self.note_success(admin, only_step, node);
                    run.record_fact(node, Fact::AdminEnded { name });
                    blocked_step.inspect(|position| run.end_step(*position, Ok(Some(node))));
                }
                Err(error) if command.loss >= excused_by && blocked_step.is_none() => {
                    run.print_log_line(Some(node), || format!("<`{name}` fails in a loss> {error}"));
                    run.count_excuse(ExcuseTerm::CommandInLoss.with(&[&name]));
                }
                Err(error) if reports_violation => return report_violation(run, admin, node, &error),
                Err(error) => {
                    run.print_log_line(Some(node), || format!("<`{name}` fails> {error}"));
                    self.note_failure(run, command.invocation, &error);
                }
            }
        }
        Ok(succeeded)
    }

    /// Removes and returns the admin commands whose latest attempt failed, so that the caller can retry them.
    pub fn take_failed(&mut self) -> Vec<AdminInvocation> {
        std::mem::take(&mut self.failed).into_values().collect()
    }

    /// Starts a command of an admin task or an invariant, with `$NODE` set to `node`, and returns its program without
    /// waiting. It runs on that node if `command.is_local`, and otherwise on the separate machine for admin commands.
    /// The inner error means that the node has no power.
    pub fn start_command(
        &mut self,
        run: &mut RunState<'_>,
        programs: &mut Programs,
        servers: &Servers,
        command: &Command,
        node: usize,
    ) -> Result<Result<ProgramId, CommandError>, Stop> {
        if command.is_local && servers.is_off(node) {
            return Ok(Err(CommandError::NoPower { machine: run.machine_name(node) }));
        }
        let (host, mut program) = if command.is_local {
            (node, servers.shell_program(run, node, &command.text))
        } else {
            let client_number = 0;
            (run.machines.operator(), client_shell_program(&run.machines, &command.text, client_number))
        };

        self.commands_started += 1;
        // The shift leaves 31 bits, which fit a signed 32-bit integer.
        let seed = Seed::new(run.plan.seed).split("operator").split(self.commands_started).value() >> 33;
        let others = run.machines.names_of(run.machines.peers(node));
        let variables = [("NODE", run.machine_name(node)), ("OTHERS", others.join(" ")), ("SEED", seed.to_string())];
        program.environment.extend(variables.map(|(name, value)| (name.to_owned(), value)));
        if command.text.contains(ARGUMENT) {
            program.environment.push((ARGUMENT.to_owned(), self.argument.unwrap_or(seed % ARGUMENTS).to_string()));
        }

        programs.spawn(run, host, Owner::Harness, &program).map(Ok)
    }
}

/// Whether a failed command of the table `admin` has found a violation. It says so with its exit code, or by a crash
/// that no retry would follow. Many tools panic if their server is unreachable, which only a strict file counts.
pub fn has_found_violation(
    run: &RunState<'_>,
    programs: &Programs,
    admin: usize,
    program: ProgramId,
    error: &CommandError,
) -> bool {
    /// The statuses of a Rust panic, and those by which a shell reports SIGABRT and SIGSEGV.
    const CRASH_CODES: [i32; 3] = [101, 128 + libc::SIGABRT, 128 + libc::SIGSEGV];

    let has_crashed = programs.exit_code(program).is_some_and(|code| CRASH_CODES.contains(&code))
        || programs.exit_signal(program).is_some_and(|signal| CRASH_CODES.contains(&(128 + signal)));
    let is_final = run.system.operator.admins[admin].may_refuse && NetworkError::named_in(&error.to_string()).is_none();
    programs.exit_code(program) == Some(VIOLATION_EXIT_CODE)
        || (has_crashed && (is_final || !run.system.excuses_panics))
}

/// Records that a command of the `[admin.NAME]` task at index `admin` reported a violation through its exit code, and
/// stops the run. The command is not retried, because another attempt might cover up what it found.
pub fn report_violation<T>(run: &mut RunState<'_>, admin: usize, node: usize, error: &CommandError) -> Result<T, Stop> {
    let name = &run.system.operator.admins[admin].name;
    let site = format!("{name}: {}", run.mask.cause(&error.frozen_text()));
    let why = format!("for {}: {error}", run.machine_name(node)).into();
    run.record_fact(node, Fact::AdminFailed { name: Text::from(&name[..]), why, site, is_check: true });
    Err(Stop::Violated)
}
