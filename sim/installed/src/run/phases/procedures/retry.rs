//! Retries a procedure step until it succeeds, and reports a step that never does.
//!
//! A step that keeps failing can be a bug in the system, or a mistake in the system file. If this run cannot tell
//! which, it asks for a control run, which executes the same `[admin.NAME]` table without faults.

use harness::{event::Text, plan::Nanos};
use machine::cluster::HostId;

use super::Procedure;
use crate::{
    facts::{Fact, frozen::FrozenText},
    log_tail::is_setup_mistake,
    run::{
        phases::{loss, stuck_procedure::StuckDetector},
        state::{Stop, SuspectedMistake},
        world::World,
    },
    spec::operator::ProcedureAction,
};

/// The delay after the first failed attempt of a step in an admin procedure.
const FIRST_DELAY: Nanos = Nanos::millis(250);

/// The limit up to which the delay between two attempts of a step in an admin procedure grows.
const DELAY_MAX: Nanos = Nanos::secs(2);

/// Calls `attempt`, which performs the current step of an admin procedure, with backoff until it succeeds. If it still
/// fails when the `recovery` timeout after the faults expires, this reports the step as failed for `node`, and stops
/// the run.
pub fn retry_step<T, E: FrozenText>(
    world: &mut World<'_>,
    procedure: &Procedure<'_>,
    node: usize,
    mut attempt: impl FnMut(&mut World<'_>) -> Result<Result<T, E>, Stop>,
) -> Result<T, Stop> {
    retry_step_with_changing_node(world, procedure, node, |world, _| attempt(world))
}

/// Calls `attempt`, which performs the current step of an admin procedure, with backoff until it succeeds. If it still
/// fails when the `recovery` timeout after the faults expires, this reports the step as failed, and stops the run.
///
/// `attempt` receives the node to name in the log and the report, which starts as `node`. It may change that node, for
/// example when the leader moves.
pub fn retry_step_with_changing_node<T, E: FrozenText>(
    world: &mut World<'_>,
    procedure: &Procedure<'_>,
    mut node: usize,
    mut attempt: impl FnMut(&mut World<'_>, &mut usize) -> Result<Result<T, E>, Stop>,
) -> Result<T, Stop> {
    let began_ns = world.now_ns();
    let mut delay = FIRST_DELAY;
    let mut stuck_detector = StuckDetector::new(world);
    loop {
        let error = match attempt(world, &mut node)? {
            Ok(result) => return Ok(result),
            Err(error) => error,
        };
        world.print_log_line(node, || format!("<`{}` tries again> {error}", procedure.table.name));
        if !loss::has_time_left(world, began_ns) {
            return Err(report_failed_step(world, procedure, node, &error));
        }

        stuck_detector.on_failed_attempt(world);
        world.run_for(delay)?;
        delay = DELAY_MAX.min(Nanos(delay.0 * 3 / 2));
    }
}

/// Records that the current step of an admin procedure kept failing for `node` until its timeout, and returns the
/// reason to stop the run. That is a violation if the system is clearly at fault. Otherwise, it is a request to run the
/// procedure again without faults, which shows whether the system file is wrong.
fn report_failed_step(world: &mut World<'_>, procedure: &Procedure<'_>, node: usize, error: &impl FrozenText) -> Stop {
    let Procedure { table, invocation, step_number, .. } = *procedure;
    let name = &table.name;
    let machine = world.machine_name(node);
    let action = &procedure.current_step().action;
    let step_prefix =
        if table.is_command { String::new() } else { format!("step {step_number}, `{}`: ", action.name()) };
    let is_check = matches!(action, ProcedureAction::Check(_));
    let fact = Fact::AdminFailed {
        name: Text::from(name.as_str()),
        why: format!("for {machine}: {step_prefix}{error}").into(),
        site: format!("{name}: {}", world.run().mask.cause(&error.frozen_text())),
        is_check,
    };
    world.record_fact(node, fact);

    if has_worked_before(world, procedure, node) {
        return Stop::Violated;
    }
    if (is_check || was_refused_by_server(world, procedure)) && !is_setup_mistake(&error.to_string()) {
        return Stop::Violated;
    }

    // The control run repeats the outermost table, on the same node if the plan's step named one.
    let control_table = world.system().operator.admins[invocation.admin].name.clone();
    let control_node =
        if invocation.is_node_chosen_by_table { None } else { Some(world.machine_name(invocation.node)) };
    let mistake = format!("`{name}` fails for `{machine}`, although no fault is the cause: {step_prefix}{error}");
    Stop::NeedsControl(SuspectedMistake { table: Some((control_table, control_node)), mistake })
}

/// Whether the current step of an admin procedure succeeded earlier in this run, which rules out a mistake in the
/// system file. For a step that is waiting for the server of `node`, it is enough that a server of that kind has been
/// ready.
fn has_worked_before(world: &World<'_>, procedure: &Procedure<'_>, node: usize) -> bool {
    // If the plan's step named the node, only an earlier success for the same target counts.
    let required_target = if procedure.invocation.is_node_chosen_by_table { None } else { Some(procedure.target) };
    if world.operator().has_succeeded(procedure.table_index, procedure.step_number, required_target) {
        return true;
    }

    // Once `setup` is done, a step that starts a server runs only the node's own command. An exit of that command would
    // be a violation, too.
    matches!(procedure.current_step().action, ProcedureAction::Start(_) | ProcedureAction::Restart(_))
        && world.servers().is_awaited_by_procedure(node)
        && world.servers().kind_has_been_ready(world.run(), node)
}

/// Whether a server refused the current step of an admin procedure: it is a `run` step whose command reached a server
/// from the machine for admin commands, and earlier steps had succeeded.
///
/// The system then refused the command in a state that the procedure itself produced. A run without faults would reach
/// the same state, so it could not tell a bug from a mistake.
fn was_refused_by_server(world: &World<'_>, procedure: &Procedure<'_>) -> bool {
    let is_remote_command =
        matches!(&procedure.current_step().action, ProcedureAction::Run(command) if !command.is_local);
    let operator = world.machines().operator() as HostId;
    let wire = &world.run().cluster.wire;
    let has_reached_server = world.machines().nodes().any(|node| wire.have_talked(operator, node as HostId));
    procedure.has_earlier_success && has_reached_server && is_remote_command
}
