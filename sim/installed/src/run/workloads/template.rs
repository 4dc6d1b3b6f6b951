//! The workload that runs an Antithesis test template.
//!
//! A *template* is a directory of executable commands inside a container image. The prefix of a command's name says
//! when it runs: `first_` before the faults, *drivers* and `anytime_` commands during them, and `eventually_` or
//! `finally_` afterwards. A command that exits with an error is a violation.
//!
//! The system file does not show whether an image contains a template, so each run looks for one after the servers have
//! started. If it finds none, this workload does nothing.
//!
//! | module | contents |
//! |---|---|
//! | `discovery` | finds the templates and their commands on the machines |
//! | `state` | chooses a template, and starts and tracks its commands |

mod discovery;
mod state;

use std::process::ExitStatus;

use harness::{evidence::Row, plan::Nanos};
use machine::cluster::{HostId, ProgramId};

use self::{
    discovery::{CommandKind, TemplateCommand, fail_exited_machine},
    state::{TemplateCommandError, TemplateRunner},
};
use super::{WorkloadKind, include_if};
use crate::{
    check::evidence::ObligationStatus::Against,
    run::{
        phases::evidence,
        state::Stop,
        world::{
            World,
            workload::{Notification, OutputLine, Stage, Status, Workload},
        },
    },
    spec::{
        ParsedSystem,
        declared::Declared,
        obligations::{Obligation, ObligationKind},
        terms::{CoverageGap, UnmetReason},
    },
};

/// The longest simulated time that the run waits for a `first_`, `eventually_` or `finally_` command of an Antithesis
/// test template, or for its `singleton_driver_` command after the faults.
const COMMAND_TIMEOUT: Nanos = Nanos::secs(600);

/// Registers the template workload for every system file that has servers, because any image may contain an Antithesis
/// test template.
pub(super) const KIND: WorkloadKind =
    WorkloadKind { table: None, parse: |system, _| include_if(system.has_servers(), TemplateWorkload) };

/// The name under which the run routes the output and the timers of template commands to this workload.
const NAME: &str = "template";

/// The workload that runs an Antithesis test template from the machines' images. Its state during a run is a
/// [`TemplateRunner`], which only exists if a template was found.
#[derive(Debug)]
struct TemplateWorkload;

/// The system file does not show whether an image contains a template, so this declares no clients, and nothing that
/// runs must exercise. A run that finds a template declares its commands itself.
impl Declared for TemplateWorkload {
    fn name(&self) -> &'static str {
        NAME
    }

    fn has_clients(&self) -> bool {
        false
    }

    fn obligations(&self, _: &ParsedSystem) -> Vec<Obligation> {
        Vec::new()
    }
}

impl Workload for TemplateWorkload {
    fn run_stage(&self, world: &mut World<'_>, stage: Stage) -> Result<(), Stop> {
        let has_template = world.find_state::<TemplateRunner>().is_some();
        match stage {
            Stage::SetUp => set_up_template(world)?,
            Stage::Work if has_template => world.wake_workload(NAME),
            Stage::AtRest if has_template => finish_template(world)?,
            _ => {}
        }
        Ok(())
    }

    fn status(&self, world: &World<'_>) -> Status {
        if world.find_state::<TemplateRunner>().is_none() {
            return Status::default();
        }
        Status {
            changes_data: true,
            has_checks: true,
            ignores_orders: true,
            unpausable_programs: Some("the commands of a test template"),
            ..Status::default()
        }
    }

    fn on_output_line(&self, world: &mut World<'_>, printed: &OutputLine<'_>) -> Result<bool, Stop> {
        runner(world).record_output(printed.program, printed.line, printed.at_ns);
        Ok(false)
    }

    fn on_exit(&self, world: &mut World<'_>, program: ProgramId, status: ExitStatus) -> Result<(), Stop> {
        let (runner, mut context) = world.state_with_context::<TemplateRunner>();
        runner.handle_exit(&mut context, program, status)
    }

    fn wake(&self, world: &mut World<'_>) -> Result<(), Stop> {
        let (runner, mut context) = world.state_with_context::<TemplateRunner>();
        runner.start_next_batch(&mut context)
    }

    fn on_notification(&self, world: &mut World<'_>, notification: Notification<'_>) {
        if matches!(notification, Notification::Fault) {
            let is_testing =
                world.find_state::<TemplateRunner>().is_some_and(|runner| !runner.has_single_test_finished());
            world.note_test_activity(is_testing);
        }
    }

    fn evidence(&self, world: &mut World<'_>, is_complete_run: bool) -> Vec<(Row, u64)> {
        if is_complete_run && let Some(runner) = world.find_state::<TemplateRunner>() {
            let is_single_test = runner.is_single_test();
            // Record that no command finished in time. If one did after the steps began, the obligation is already met,
            // and this has no effect.
            world
                .obligations()
                .set_status(ObligationKind::Template.named(""), Against(UnmetReason::NoEndInTime.into()));
            if is_single_test {
                evidence::record_test_under_faults(world, UnmetReason::DriverEndsEarly);
            }
        }
        Vec::new()
    }
}

/// Chooses one of the Antithesis test templates (directories of test commands) in the machines' images, if there are
/// any. It then waits at most the `recovery` timeout for a program to send `antithesis_setup`, and runs one of the
/// template's `first_` commands.
fn set_up_template(world: &mut World<'_>) -> Result<(), Stop> {
    let Some(chosen) = TemplateRunner::for_random_template(&mut world.workload_context())? else { return Ok(()) };
    world.add_state(chosen);
    let first_command = runner(world).pick_command(&[CommandKind::First]);

    let until_ns = world.deadline_after(world.system().limits.recovery);
    world.run_until(until_ns, &|world| world.assertions().is_set_up())?;
    if !world.assertions().is_set_up() {
        world.record_gap(CoverageGap::NoSetup);
    }

    if let Some(command) = first_command {
        run_to_completion(world, command)?;
    }
    // As with a node's `setup`, whatever the `first_` command wrote is durable before the first fault.
    for node in world.machines().nodes() {
        world.cluster().sync_disk(node as HostId);
    }
    Ok(())
}

/// Ends the running commands of the Antithesis test template after the faults, and then runs one of its `eventually_`
/// or `finally_` commands, if it has any. A `finally_` command may only run if all earlier commands exited by
/// themselves.
fn finish_template(world: &mut World<'_>) -> Result<(), Stop> {
    // A singleton driver is a whole test, which has no result until it exits.
    if runner(world).is_singleton_running() {
        let until_ns = world.deadline_after(COMMAND_TIMEOUT);
        world.run_until(until_ns, &|world| !world.state::<TemplateRunner>().is_singleton_running())?;
    }

    // An `eventually_` command interrupts the running commands. In any other case, they have time to finish.
    let mut last_command = runner(world).pick_command(&[CommandKind::Eventually, CommandKind::Finally]);
    let last_kind = last_command.as_ref().map(|command| command.kind);
    if last_kind != Some(CommandKind::Eventually) {
        let until_ns = world.deadline_after(world.system().limits.recovery);
        world.run_until(until_ns, &have_all_commands_exited)?;
    }
    if last_kind == Some(CommandKind::Finally) && !have_all_commands_exited(world) {
        last_command = runner(world).pick_command(&[CommandKind::Eventually]);
    }

    let (runner, context) = world.state_with_context::<TemplateRunner>();
    runner.kill_all(context.run);
    if let Some(command) = last_command {
        run_to_completion(world, command)?;
    }
    Ok(())
}

/// Returns the state that tracks the commands of the run's Antithesis test template. Panics if the run found no
/// template.
fn runner<'w>(world: &'w mut World<'_>) -> &'w mut TemplateRunner {
    world.state_mut()
}

/// Whether none of the commands of the run's Antithesis test template is running.
fn have_all_commands_exited(world: &World<'_>) -> bool {
    !world.state::<TemplateRunner>().is_any_running()
}

/// Runs a command of the Antithesis test template while no other one is running, and waits for it. If it fails or
/// exceeds [`COMMAND_TIMEOUT`], that is a violation.
fn run_to_completion(world: &mut World<'_>, command: TemplateCommand) -> Result<(), Stop> {
    if !world.servers().is_running(command.node) {
        return fail_exited_machine(world.run(), command.node, &command.name);
    }
    let (runner, mut context) = world.state_with_context::<TemplateRunner>();
    runner.start(&mut context, command.clone())?;

    let until_ns = world.deadline_after(COMMAND_TIMEOUT);
    world.run_until(until_ns, &have_all_commands_exited)?;
    if !have_all_commands_exited(world) {
        state::record_result(
            &mut world.workload_context(),
            &command,
            Err(TemplateCommandError::TimedOut(COMMAND_TIMEOUT)),
        );
    }
    // This stops the run if a checker reported a violation.
    world.run_for(Nanos::ZERO)
}
