//! Runs the commands of a test template of Antithesis, by the rules that the beginnings of their names stand for.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    os::unix::{fs::PermissionsExt as _, process::ExitStatusExt as _},
    path::Path,
    process::ExitStatus,
};

use harness::{Seed, Stream, event::Text, plan::Nanos};
use machine::cluster::{HostId, ProgramId};

use super::NAME;
use crate::{
    facts::{COMMAND, Fact},
    last_words::{LastWords, shown},
    run::{
        core::{Core, Phase, Stop, Task, fail},
        parts::{commands::of_node, programs::Owner, servers::refuse_read_only},
        world::workload::Around,
    },
    spec::{images::TEMPLATES, obligations::Sort, terms::Gap},
};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    First,
    Parallel,
    Serial,
    Singleton,
    Anytime,
    Eventually,
    Finally,
}

const PREFIXES: [(&str, Kind); 7] = [
    ("first_", Kind::First),
    ("parallel_driver_", Kind::Parallel),
    ("serial_driver_", Kind::Serial),
    ("singleton_driver_", Kind::Singleton),
    ("anytime_", Kind::Anytime),
    ("eventually_", Kind::Eventually),
    ("finally_", Kind::Finally),
];

#[derive(Clone)]
pub struct Command {
    pub node: usize,
    pub kind: Kind,
    /// The name of the command, as `TEMPLATE/FILE`.
    pub name: String,
}

/// The way in which a command of the template failed.
#[derive(Debug, thiserror::Error)]
pub enum TemplateCommandError {
    #[error("{status}{}", .log_tail.as_ref().map(|line| format!(": {line}")).unwrap_or_default())]
    Exited { status: ExitStatus, log_tail: Option<String> },
    #[error("it does not end within {0}")]
    TimedOut(Nanos),
}

struct Running {
    command: Command,
    /// The number of its machine's start in which the command began.
    start: u32,
    words: LastWords,
}

/// The template of a run.
pub struct Template {
    commands: Vec<Command>,
    running: BTreeMap<ProgramId, Running>,
    stream: Stream,
    /// The most drivers at once.
    parallel_max: u64,
    /// The mean time between two starts of drivers.
    pause: Nanos,
    has_driven: bool,
    /// Whether a command was killed.
    was_cut: bool,
}

impl Template {
    /// Draws one of the templates of the machines, if they have any.
    pub fn choose(around: &mut Around<'_, '_>) -> Result<Option<Self>, Stop> {
        let mut all = templates(around)?;
        if let Some(wanted) = &around.core.system.template {
            let names: Vec<&str> = all.keys().map(String::as_str).collect();
            if !all.contains_key(wanted) {
                return fail(
                    "template",
                    format!("no machine has the template `{wanted}`; there are: {}", names.join(", ")),
                );
            }
            all.retain(|name, _| name == wanted);
        }
        let drives = |command: &Command| !matches!(command.kind, Kind::First | Kind::Eventually | Kind::Finally);
        if let Some((name, _)) = all.iter().find(|(_, commands)| !commands.iter().any(drives)) {
            let remedy = "add an executable file whose name begins with `parallel_driver_`";
            return fail("template", format!("the template `{name}` has no driver; {remedy}"));
        }
        for command in all.values().flatten() {
            around.assertions.property(COMMAND, &command.name, true);
            around.core.witness.declare(Sort::Command.named(&command.name));
            around.core.witness.declare(Sort::Template.named(""));
        }
        let mut stream = Seed::new(around.core.plan.seed).split("template").stream();
        let Some(mut commands) = stream.pick(&Vec::from_iter(all.into_values())).cloned() else { return Ok(None) };
        // A run has one singleton driver, or else a mixture of the others.
        let is_driver = |command: &Command| matches!(command.kind, Kind::Parallel | Kind::Serial | Kind::Singleton);
        let drivers: Vec<Command> = commands.iter().filter(|command| is_driver(command)).cloned().collect();
        match stream.pick(&drivers).filter(|driver| driver.kind == Kind::Singleton) {
            Some(single) => commands
                .retain(|command| !is_driver(command) || (command.node, &command.name) == (single.node, &single.name)),
            None => commands.retain(|command| command.kind != Kind::Singleton),
        }
        let parallel_max = 1 << stream.below(5);
        let pause = Nanos::millis(200 << stream.below(3));
        Ok(Some(Self {
            commands,
            running: BTreeMap::new(),
            stream,
            parallel_max,
            pause,
            has_driven: false,
            was_cut: false,
        }))
    }

    fn of(&self, kinds: &[Kind]) -> Vec<Command> {
        self.commands.iter().filter(|command| kinds.contains(&command.kind)).cloned().collect()
    }

    fn count(&self, kind: Kind) -> u64 {
        self.running.values().filter(|running| running.command.kind == kind).count() as u64
    }

    /// Draws a command of these kinds. A `finally_` command may follow only drivers that have ended by themselves.
    pub fn pick(&mut self, kinds: &[Kind]) -> Option<Command> {
        let mut commands = self.of(kinds);
        commands.retain(|command| !(self.was_cut && command.kind == Kind::Finally));
        self.stream.pick(&commands).cloned()
    }

    pub fn is_running(&self) -> bool {
        !self.running.is_empty()
    }

    /// Whether the template is a single test: no command follows its singleton driver, or runs beside it.
    pub fn is_one_test(&self) -> bool {
        self.commands.iter().all(|command| matches!(command.kind, Kind::First | Kind::Singleton))
    }

    /// Whether the template is a single test, and that test has ended.
    pub fn is_over(&self) -> bool {
        self.is_one_test() && self.has_driven && !self.is_running()
    }

    pub fn has_singleton(&self) -> bool {
        self.count(Kind::Singleton) > 0
    }

    /// Kills the commands that still run.
    pub fn kill_all(&mut self, core: &mut Core<'_>) {
        std::mem::take(&mut self.running).into_keys().for_each(|program| core.cluster.kill_program(program));
    }

    /// Starts some commands, and does so again after a while.
    ///
    /// Work takes no simulated time, so commands overlap only if they start together.
    pub fn drive(&mut self, around: &mut Around<'_, '_>) -> Result<(), Stop> {
        if around.core.phase() != Phase::Work {
            return Ok(());
        }
        let burst = self.stream.range(1..=self.parallel_max);
        let pause = Nanos(self.stream.range(1..=2 * burst * self.pause.0));
        let has_anytime = self.stream.ratio(1, 2);
        around.core.at(pause, Task::Workload(NAME));
        let drivers = std::iter::repeat_n(&[Kind::Parallel, Kind::Serial, Kind::Singleton][..], burst as usize);
        for kinds in drivers.chain(has_anytime.then_some(&[Kind::Anytime][..])) {
            let mut commands = self.of(kinds);
            commands.retain(|command| around.servers.is_up(command.node));
            let Some(command) = self.stream.pick(&commands) else { continue };
            let may_start = match command.kind {
                Kind::Parallel => self.count(Kind::Serial) == 0 && self.count(Kind::Parallel) < self.parallel_max,
                Kind::Serial => self.count(Kind::Serial) + self.count(Kind::Parallel) == 0,
                Kind::Singleton => !self.has_driven,
                _ => self.count(Kind::Anytime) < self.parallel_max,
            };
            if may_start {
                self.has_driven |= command.kind != Kind::Anytime;
                self.start(around, command.clone())?;
            }
        }
        Ok(())
    }

    pub fn start(&mut self, Around { core, programs, .. }: &mut Around<'_, '_>, command: Command) -> Result<(), Stop> {
        let words = serde_json::to_string(&[format!("{TEMPLATES}/{}", command.name)]).expect("a list is plain data");
        core.fact(command.node, Fact::CommandBegan { name: Text::from(&command.name[..]) });
        let program = of_node(&core.machines, command.node, &words);
        let program = programs.run(core, command.node, Owner::Workload(NAME), &program)?;
        self.running
            .insert(program, Running { start: core.starts(command.node), command, words: LastWords::default() });
        Ok(())
    }

    /// A command has printed a line.
    pub fn printed(&mut self, program: ProgramId, line: &str, at_ns: u64) {
        if let Some(running) = self.running.get_mut(&program) {
            running.words.note(at_ns, line);
        }
    }

    /// Handles the exit of a command. A failure says nothing if a step has killed its machine, or has asked it to stop.
    pub fn ended(&mut self, around: &mut Around<'_, '_>, program: ProgramId, status: ExitStatus) -> Result<(), Stop> {
        let Some(Running { command, start, words }) = self.running.remove(&program) else { return Ok(()) };
        let is_stopped = around.core.starts(command.node) != start || !around.servers.is_up(command.node);
        if is_stopped && !status.success() || status.signal() == Some(libc::SIGKILL) {
            self.was_cut = true;
            return Ok(());
        }
        if status.success() {
            judge(around, &command, Ok(()));
            return Ok(());
        }

        let log_tail = words.reason().map(|line| shown(&line));
        let quoted = log_tail.as_ref().map(|line| format!(": {line}")).unwrap_or_default();
        refuse_read_only(around.core, around.programs, command.node, &quoted)?;
        judge(around, &command, Err(TemplateCommandError::Exited { status, log_tail }));
        Ok(())
    }
}

/// Gives the result of a command to the checker.
pub fn judge(
    Around { core, assertions, .. }: &mut Around<'_, '_>,
    command: &Command,
    result: Result<(), TemplateCommandError>,
) {
    let property = assertions.property(COMMAND, &command.name, true);
    if result.is_ok() {
        property.held += 1;
    } else {
        property.failed += 1;
    }
    let message = Text::from(&command.name[..]);
    let kind = Text::from(COMMAND);
    let fact = match result {
        Ok(()) => Fact::AssertionHeld { message, kind },
        Err(why) => {
            Fact::AssertionFailed { message, kind, place: Text::from(""), details: Text::from(why.to_string()) }
        }
    };
    core.fact(command.node, fact);
}

/// The commands of all machines, by the name of their template.
fn templates(
    Around { core, programs, servers, .. }: &mut Around<'_, '_>,
) -> Result<BTreeMap<String, Vec<Command>>, Stop> {
    let names = |folder: &Path| -> BTreeSet<String> {
        let entries = fs::read_dir(folder).into_iter().flatten().flatten();
        entries
            .filter_map(|entry| entry.file_name().into_string().ok())
            .filter(|name| !name.starts_with("helper_"))
            .collect()
    };
    let mut all = BTreeMap::<String, Vec<Command>>::new();
    let mut ignored = Vec::new();
    let mut orphans = Vec::new();
    let has_started = |node: &usize| !core.machines.is_absent(*node) || servers.is_done(*node);
    for node in core.machines.nodes().filter(|node| has_started(node) && programs.has_image(*node)) {
        let real = |name: &str| {
            core.cluster.follow_links(node as HostId, &Path::new(TEMPLATES).join(name)).unwrap_or_default()
        };
        let kind_of = |file: &str| PREFIXES.into_iter().find(|(prefix, _)| file.starts_with(prefix));
        for template in names(&real("")) {
            if kind_of(&template).is_some() && !real(&template).is_dir() {
                let remedy = format!("move it into a folder, such as {TEMPLATES}/main");
                return fail("template", format!("the command `{template}` is in no template; {remedy}"));
            }
            // Services may share an image, although only one of them mounts the target of its link.
            ignored.extend((!real(&template).exists()).then(|| Gap::BrokenLink.with(&[&template, &core.name(node)])));
            for file in names(&real(&template)) {
                let name = format!("{template}/{file}");
                // A link that leads nowhere counts as a command, so that its start reports it.
                let found = fs::metadata(real(&name)).or_else(|_| fs::symlink_metadata(real(&template).join(&file)));
                let found = found.ok().filter(|file| !file.is_dir());
                match (kind_of(&file), found.map(|file| file.permissions().mode() & 0o111 != 0)) {
                    (Some(_), Some(true)) if servers.is_done(node) => orphans.push((node, name)),
                    _ if servers.is_done(node) => {}
                    (Some((_, kind)), Some(true)) => {
                        all.entry(template.clone()).or_default().push(Command { node, kind, name })
                    }
                    (Some(_), Some(false)) => {
                        let problem = format!("the command `{name}` is not executable; use `chmod +x`");
                        return fail("template", problem);
                    }
                    (None, Some(true)) => ignored.push(Gap::NoCommand.with(&[&name])),
                    _ => {}
                }
            }
        }
    }
    // A job may share its image with the machine that runs the commands.
    if let Some((node, name)) =
        orphans.iter().find(|(_, name)| all.values().flatten().all(|command| command.name != *name))
    {
        return fail("template", has_ended(core, *node, name));
    }
    ignored.into_iter().for_each(|gap| core.gap(gap));
    Ok(all)
}

/// The message for a command whose machine has ended.
pub fn has_ended(core: &Core<'_>, node: usize, command: &str) -> String {
    format!("`{}` has ended before `{command}`; let it run `sleep infinity`", core.name(node))
}
