//! Chooses one Antithesis test template for a run, starts its commands by the rules for their kinds, and passes their
//! results to the checkers.

use std::{collections::BTreeMap, os::unix::process::ExitStatusExt as _, process::ExitStatus};

use harness::{Seed, Stream, event::Text, plan::Nanos};
use machine::cluster::ProgramId;

use super::{
    NAME,
    discovery::{CommandKind, TemplateCommand, find_templates},
};
use crate::{
    facts::{COMMAND_ASSERTION, Fact},
    log_tail::{LogTail, display_line},
    run::{
        components::{commands::node_program, programs::Owner, servers::check_read_only_error},
        state::{Phase, RunState, Stop, Task, fail},
        world::workload::WorkloadContext,
    },
    spec::{images::TEMPLATE_DIRECTORY, obligations::ObligationKind},
};

/// The way in which a command of an Antithesis test template failed.
#[derive(Debug, thiserror::Error)]
pub enum TemplateCommandError {
    #[error("{status}{}", .log_tail.as_ref().map(|line| format!(": {line}")).unwrap_or_default())]
    Exited { status: ExitStatus, log_tail: Option<String> },
    #[error("it does not end within {0}")]
    TimedOut(Nanos),
}

/// Starts and tracks the commands of the Antithesis test template that a run chose.
pub struct TemplateRunner {
    /// The commands that this run may start. They include either one singleton driver, or the other drivers.
    commands: Vec<TemplateCommand>,
    running: BTreeMap<ProgramId, RunningCommand>,
    stream: Stream,
    /// The maximum number of parallel drivers that run at once. The same limit applies to `anytime_` commands.
    parallel_max: u64,
    /// The mean time between two attempts to start a driver, averaged over the batches.
    driver_interval: Nanos,
    /// Whether any command that generates load (a driver) was started. A singleton driver starts only if none was.
    has_started_driver: bool,
    /// Whether any command was killed, or failed because its machine stopped. That rules out a `finally_` command.
    was_any_interrupted: bool,
}

/// A command of an Antithesis test template that was started and has not exited.
struct RunningCommand {
    command: TemplateCommand,
    /// The number of times that its node had started when the command began. A higher count shows a restart since.
    node_starts: u32,
    /// The end of its output, from which a failure message quotes.
    log_tail: LogTail,
}

impl TemplateRunner {
    /// Picks one of the Antithesis test templates (directories of test commands) on the machines, and how much load to
    /// generate with it. Returns `None` if there is none.
    ///
    /// It also declares that each command of each eligible template must succeed in some run.
    pub fn for_random_template(context: &mut WorkloadContext<'_, '_>) -> Result<Option<Self>, Stop> {
        let templates = eligible_templates(context)?;
        for command in templates.iter().flatten() {
            let must_hit = true;
            context.assertions.property(COMMAND_ASSERTION, &command.name, must_hit);
            context.run.obligations.declare(ObligationKind::Command.named(&command.name));
            context.run.obligations.declare(ObligationKind::Template.named(""));
        }

        let mut stream = Seed::new(context.run.plan.seed).split("template").stream();
        let Some(mut commands) = stream.pick(&templates).cloned() else { return Ok(None) };
        choose_drivers(&mut commands, &mut stream);
        // Up to 1, 2, 4, 8 or 16 drivers run at once, and one starts every 200, 400 or 800 ms on average.
        let parallel_max = 1 << stream.below(5);
        let driver_interval = Nanos::millis(200 << stream.below(3));
        Ok(Some(Self {
            commands,
            running: BTreeMap::new(),
            stream,
            parallel_max,
            driver_interval,
            has_started_driver: false,
            was_any_interrupted: false,
        }))
    }

    /// Returns the commands of the chosen Antithesis test template that have one of these kinds.
    fn commands_with_kinds(&self, kinds: &[CommandKind]) -> Vec<TemplateCommand> {
        self.commands.iter().filter(|command| kinds.contains(&command.kind)).cloned().collect()
    }

    /// The number of running commands of one kind in the chosen Antithesis test template.
    fn running_count(&self, kind: CommandKind) -> u64 {
        self.running.values().filter(|running| running.command.kind == kind).count() as u64
    }

    /// Picks a random command of the Antithesis test template that has one of these kinds, or `None` if there is none.
    /// `finally_` commands are left out if any earlier command was interrupted.
    pub fn pick_command(&mut self, kinds: &[CommandKind]) -> Option<TemplateCommand> {
        let mut candidates = self.commands_with_kinds(kinds);
        if self.was_any_interrupted {
            candidates.retain(|command| command.kind != CommandKind::Finally);
        }
        self.stream.pick(&candidates).cloned()
    }

    /// Whether any command of the Antithesis test template was started and has not exited.
    pub fn is_any_running(&self) -> bool {
        !self.running.is_empty()
    }

    /// Whether the Antithesis test template amounts to a single test: a `singleton_driver_` command, with no command
    /// beside it or after it.
    pub fn is_single_test(&self) -> bool {
        self.commands.iter().all(|command| matches!(command.kind, CommandKind::First | CommandKind::Singleton))
    }

    /// Whether the only test in the Antithesis test template is a `singleton_driver_` command, and that command has
    /// exited. Later faults test nothing.
    pub fn has_single_test_finished(&self) -> bool {
        self.is_single_test() && self.has_started_driver && !self.is_any_running()
    }

    /// Whether a `singleton_driver_` command was started and has not exited.
    pub fn is_singleton_running(&self) -> bool {
        self.running_count(CommandKind::Singleton) > 0
    }

    /// Kills the commands of the Antithesis test template that are still running. They count as neither passed nor
    /// failed.
    pub fn kill_all(&mut self, run: &mut RunState<'_>) {
        for program in std::mem::take(&mut self.running).into_keys() {
            run.cluster.kill_program(program);
        }
    }

    /// Tries to start a random number of drivers (the commands of an Antithesis test template that generate load), and
    /// sometimes an `anytime_` command. It also schedules the next batch. Does nothing once the fault phase is over.
    ///
    /// Computation takes no simulated time, so commands only overlap if they start together.
    pub fn start_next_batch(&mut self, context: &mut WorkloadContext<'_, '_>) -> Result<(), Stop> {
        if context.run.phase() != Phase::Work {
            return Ok(());
        }
        let batch_size = self.stream.range(1..=self.parallel_max);
        let pause = Nanos(self.stream.range(1..=2 * batch_size * self.driver_interval.0));
        let includes_anytime = self.stream.ratio(1, 2);
        context.run.schedule(pause, Task::WakeWorkload(NAME));

        for _ in 0..batch_size {
            self.try_start_random(context, &CommandKind::DRIVERS)?;
        }
        if includes_anytime {
            self.try_start_random(context, &[CommandKind::Anytime])?;
        }
        Ok(())
    }

    /// Picks a random command of the Antithesis test template that has one of these kinds, and whose machine is up. It
    /// starts that command unless the running ones rule it out. For example, a serial driver never runs beside another
    /// driver.
    fn try_start_random(&mut self, context: &mut WorkloadContext<'_, '_>, kinds: &[CommandKind]) -> Result<(), Stop> {
        let mut candidates = self.commands_with_kinds(kinds);
        candidates.retain(|command| context.servers.is_up(command.node));
        let Some(command) = self.stream.pick(&candidates) else { return Ok(()) };

        let serial_count = self.running_count(CommandKind::Serial);
        let parallel_count = self.running_count(CommandKind::Parallel);
        let may_start = match command.kind {
            CommandKind::Parallel => serial_count == 0 && parallel_count < self.parallel_max,
            CommandKind::Serial => serial_count + parallel_count == 0,
            CommandKind::Singleton => !self.has_started_driver,
            _ => self.running_count(CommandKind::Anytime) < self.parallel_max,
        };
        if may_start {
            self.has_started_driver |= command.kind.is_driver();
            self.start(context, command.clone())?;
        }
        Ok(())
    }

    /// Starts a command of the Antithesis test template on its machine, without waiting for it.
    pub fn start(
        &mut self,
        WorkloadContext { run, programs, .. }: &mut WorkloadContext<'_, '_>,
        command: TemplateCommand,
    ) -> Result<(), Stop> {
        let argv = [format!("{TEMPLATE_DIRECTORY}/{}", command.name)];
        let argv_json = serde_json::to_string(&argv).expect("a list is plain data");
        run.record_fact(command.node, Fact::CommandBegan { name: Text::from(&command.name[..]) });
        let program = node_program(&run.machines, command.node, &argv_json);
        let id = programs.spawn(run, command.node, Owner::Workload(NAME), &program)?;

        let node_starts = run.start_count(command.node);
        self.running.insert(id, RunningCommand { command, node_starts, log_tail: LogTail::default() });
        Ok(())
    }

    /// Remembers a line of a running command's output, in case its failure has to be explained.
    pub fn record_output(&mut self, program: ProgramId, line: &str, at_ns: u64) {
        if let Some(running) = self.running.get_mut(&program) {
            running.log_tail.push_line(at_ns, line);
        }
    }

    /// Passes the exit status of a command of the Antithesis test template to the checkers. A failure is ignored if the
    /// command got SIGKILL, or if its machine was stopped or restarted while it ran.
    pub fn handle_exit(
        &mut self,
        context: &mut WorkloadContext<'_, '_>,
        program: ProgramId,
        status: ExitStatus,
    ) -> Result<(), Stop> {
        let Some(RunningCommand { command, node_starts, log_tail }) = self.running.remove(&program) else {
            return Ok(());
        };
        if status.success() {
            record_result(context, &command, Ok(()));
            return Ok(());
        }

        let was_node_stopped =
            context.run.start_count(command.node) != node_starts || !context.servers.is_up(command.node);
        if was_node_stopped || status.signal() == Some(libc::SIGKILL) {
            self.was_any_interrupted = true;
            return Ok(());
        }

        let log_tail = log_tail.error_or_last_line().map(|line| display_line(&line));
        let quoted = log_tail.as_ref().map(|line| format!(": {line}")).unwrap_or_default();
        check_read_only_error(context.run, context.programs, command.node, &quoted)?;
        record_result(context, &command, Err(TemplateCommandError::Exited { status, log_tail }));
        Ok(())
    }
}

/// Returns the commands of each Antithesis test template that a run may choose: all templates on the machines, or only
/// the one that the system file names. Stops the run without a verdict if the named template is missing, or if a
/// template has nothing to run during the faults.
fn eligible_templates(context: &mut WorkloadContext<'_, '_>) -> Result<Vec<Vec<TemplateCommand>>, Stop> {
    let mut templates = find_templates(context)?;
    if let Some(wanted) = &context.run.system.template {
        if !templates.contains_key(wanted) {
            let names: Vec<&str> = templates.keys().map(String::as_str).collect();
            return fail(
                "template",
                format!("no machine has the template `{wanted}`; there are: {}", names.join(", ")),
            );
        }
        templates.retain(|name, _| name == wanted);
    }

    let runs_during_faults =
        |command: &TemplateCommand| command.kind.is_driver() || command.kind == CommandKind::Anytime;
    if let Some((name, _)) = templates.iter().find(|(_, commands)| !commands.iter().any(runs_during_faults)) {
        let remedy = "add an executable file whose name begins with `parallel_driver_`";
        return fail("template", format!("the template `{name}` has no driver; {remedy}"));
    }
    Ok(templates.into_values().collect())
}

/// Chooses which drivers (the commands of an Antithesis test template that generate load) a run uses, and removes the
/// others from `commands`. It picks one driver at random. If that is a singleton driver, it is the only one left.
/// Otherwise, all parallel and serial drivers stay.
fn choose_drivers(commands: &mut Vec<TemplateCommand>, stream: &mut Stream) {
    let drivers: Vec<TemplateCommand> = commands.iter().filter(|command| command.kind.is_driver()).cloned().collect();
    match stream.pick(&drivers) {
        Some(picked) if picked.kind == CommandKind::Singleton => {
            let is_picked = |command: &TemplateCommand| command.node == picked.node && command.name == picked.name;
            commands.retain(|command| !command.kind.is_driver() || is_picked(command));
        }
        _ => commands.retain(|command| command.kind != CommandKind::Singleton),
    }
}

/// Records the result of a command of an Antithesis test template as an assertion that held or failed. The checkers
/// report the latter as a violation.
pub fn record_result(
    WorkloadContext { run, assertions, .. }: &mut WorkloadContext<'_, '_>,
    command: &TemplateCommand,
    result: Result<(), TemplateCommandError>,
) {
    let must_hit = true;
    let property = assertions.property(COMMAND_ASSERTION, &command.name, must_hit);
    let message = Text::from(&command.name[..]);
    let kind = Text::from(COMMAND_ASSERTION);
    let fact = match result {
        Ok(()) => {
            property.held += 1;
            Fact::AssertionHeld { message, kind }
        }
        Err(error) => {
            property.failed += 1;
            Fact::AssertionFailed { message, kind, place: Text::from(""), details: Text::from(error.to_string()) }
        }
    };
    run.record_fact(command.node, fact);
}
