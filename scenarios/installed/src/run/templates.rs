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

use super::{
    Stop, World,
    commands::of_node,
    programs::Owner,
    world::{Phase, Task},
};
use crate::{containers::TEMPLATES, facts::Fact, last_words::LastWords};

/// The time that a first command or an ending may take.
const ALONE_MAX: Nanos = Nanos::secs(600);

/// The kind of the property that a command succeeds.
const KIND: &str = "command";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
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
struct Command {
    node: usize,
    kind: Kind,
    /// `TEMPLATE/FILE`.
    name: String,
}

struct Running {
    command: Command,
    /// The start of its machine in which it began.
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
    fn of(&self, kinds: &[Kind]) -> Vec<Command> {
        self.commands.iter().filter(|command| kinds.contains(&command.kind)).cloned().collect()
    }

    fn count(&self, kind: Kind) -> u64 {
        self.running.values().filter(|running| running.command.kind == kind).count() as u64
    }
}

impl World<'_> {
    /// Chooses a template, waits until the system is set up, and runs a first command.
    pub fn begin_template(&mut self) -> Result<(), Stop> {
        let Some(mut template) = self.choose_template()? else { return Ok(()) };
        let first = template.stream.pick(&template.of(&[Kind::First])).cloned();
        self.template = Some(template);
        let until_ns = self.after(self.system.limits.recovery);
        self.go_on(until_ns, &|world| world.assertions.is_set_up)?;
        if !self.assertions.is_set_up {
            self.gaps.push("whether the system was set up: no program sent `antithesis_setup`".to_owned());
        }
        first.map_or(Ok(()), |first| self.run_alone(first))?;
        // As `setup` of a node, it has all the time that it needs.
        (0..self.servers.len()).for_each(|node| self.cluster.sync_disk(node as HostId));
        Ok(())
    }

    fn choose_template(&mut self) -> Result<Option<Template>, Stop> {
        let mut all = self.templates()?;
        if let Some(wanted) = &self.settings.template {
            let names: Vec<&str> = all.keys().map(String::as_str).collect();
            if !all.contains_key(wanted) {
                return Self::fail(
                    "template",
                    format!("no machine has the template `{wanted}`; there are: {}", names.join(", ")),
                );
            }
            all.retain(|name, _| name == wanted);
        }
        let drives = |command: &Command| !matches!(command.kind, Kind::First | Kind::Eventually | Kind::Finally);
        if let Some((name, _)) = all.iter().find(|(_, commands)| !commands.iter().any(drives)) {
            let remedy = "add an executable file whose name begins with `parallel_driver_`";
            return Self::fail("template", format!("the template `{name}` has no driver; {remedy}"));
        }
        for command in all.values().flatten() {
            self.assertions.property(KIND, &command.name, true);
        }
        let mut stream = Seed::new(self.plan.seed).split("template").stream();
        let Some(mut commands) = stream.pick(&Vec::from_iter(all.into_values())).cloned() else { return Ok(None) };
        // A run has one singleton driver, or else a mixture of the others.
        let is_driver = |command: &Command| matches!(command.kind, Kind::Parallel | Kind::Serial | Kind::Singleton);
        let drivers: Vec<Command> = commands.iter().filter(|command| is_driver(command)).cloned().collect();
        match stream.pick(&drivers).filter(|driver| driver.kind == Kind::Singleton) {
            Some(single) => commands
                .retain(|command| !is_driver(command) || (command.node, &command.name) == (single.node, &single.name)),
            None => commands.retain(|command| command.kind != Kind::Singleton),
        }
        let (parallel_max, pause) = (1 << stream.below(5), Nanos::millis(200 << stream.below(3)));
        Ok(Some(Template {
            commands,
            running: BTreeMap::new(),
            stream,
            parallel_max,
            pause,
            has_driven: false,
            was_cut: false,
        }))
    }

    /// The commands of all machines, by the name of their template.
    fn templates(&mut self) -> Result<BTreeMap<String, Vec<Command>>, Stop> {
        let names = |folder: &Path| -> BTreeSet<String> {
            let entries = fs::read_dir(folder).into_iter().flatten().flatten();
            entries
                .filter_map(|entry| entry.file_name().into_string().ok())
                .filter(|name| !name.starts_with("helper_"))
                .collect()
        };
        let mut all = BTreeMap::<String, Vec<Command>>::new();
        for node in self.settings.members().filter(|node| self.containers.has(*node)) {
            let real = |name: &str| {
                self.cluster.real_path(node as HostId, &Path::new(TEMPLATES).join(name)).unwrap_or_default()
            };
            let kind_of = |file: &str| PREFIXES.into_iter().find(|(prefix, _)| file.starts_with(prefix));
            for template in names(&real("")) {
                if kind_of(&template).is_some() && !real(&template).is_dir() {
                    let remedy = format!("move it into a folder, such as {TEMPLATES}/main");
                    return Self::fail("template", format!("the command `{template}` is in no template; {remedy}"));
                }
                for file in names(&real(&template)) {
                    let name = format!("{template}/{file}");
                    let found = fs::symlink_metadata(real(&name)).ok().filter(|file| !file.is_dir());
                    match (kind_of(&file), found.map(|file| file.permissions().mode() & 0o111 != 0)) {
                        (Some((_, kind)), Some(true)) => {
                            all.entry(template.clone()).or_default().push(Command { node, kind, name })
                        }
                        (Some(_), Some(false)) => {
                            let problem = format!("the command `{name}` is not executable; use `chmod +x`");
                            return Self::fail("template", problem);
                        }
                        (None, Some(true)) => self.gaps.push(format!("`{name}`: its name is not that of a command")),
                        _ => {}
                    }
                }
            }
        }
        Ok(all)
    }

    /// Starts some commands, and does so again after a while.
    ///
    /// Work takes no simulated time, so commands overlap only if they start together.
    pub fn drive(&mut self) -> Result<(), Stop> {
        let Some(template) = self.template.as_mut().filter(|_| self.phase == Phase::Work) else { return Ok(()) };
        let burst = template.stream.range(1..=template.parallel_max);
        let pause = Nanos(template.stream.range(1..=2 * burst * template.pause.0));
        let has_anytime = template.stream.ratio(1, 2);
        self.at(pause, Task::Drive);
        let drivers = std::iter::repeat_n(&[Kind::Parallel, Kind::Serial, Kind::Singleton][..], burst as usize);
        for kinds in drivers.chain(has_anytime.then_some(&[Kind::Anytime][..])) {
            let Some(template) = self.template.as_mut() else { break };
            let mut commands = template.of(kinds);
            commands.retain(|command| {
                self.servers[command.node].program.is_some() && !self.servers[command.node].is_stopping()
            });
            let Some(command) = template.stream.pick(&commands) else { continue };
            let may_start = match command.kind {
                Kind::Parallel => {
                    template.count(Kind::Serial) == 0 && template.count(Kind::Parallel) < template.parallel_max
                }
                Kind::Serial => template.count(Kind::Serial) + template.count(Kind::Parallel) == 0,
                Kind::Singleton => !template.has_driven,
                _ => template.count(Kind::Anytime) < template.parallel_max,
            };
            if may_start {
                template.has_driven |= command.kind != Kind::Anytime;
                self.start_of_template(command.clone())?;
            }
        }
        Ok(())
    }

    /// Ends the commands, and runs an ending if the template has one that may follow them.
    pub fn end_template(&mut self) -> Result<(), Stop> {
        let Some(template) = &mut self.template else { return Ok(()) };
        let endings =
            template.of(if template.was_cut { &[Kind::Eventually] } else { &[Kind::Eventually, Kind::Finally] });
        let mut ending = template.stream.pick(&endings).cloned();
        if ending.as_ref().is_none_or(|ending| ending.kind == Kind::Finally) {
            let until_ns = self.after(self.system.limits.recovery);
            self.go_on(until_ns, &Self::has_no_command)?;
        }
        let Some(template) = &mut self.template else { return Ok(()) };
        let running = std::mem::take(&mut template.running);
        if ending.as_ref().is_some_and(|ending| ending.kind == Kind::Finally) && !running.is_empty() {
            ending = template.stream.pick(&template.of(&[Kind::Eventually])).cloned();
        }
        running.into_keys().for_each(|program| self.cluster.kill_program(program));
        ending.map_or(Ok(()), |ending| self.run_alone(ending))
    }

    fn has_no_command(&self) -> bool {
        self.template.as_ref().is_none_or(|template| template.running.is_empty())
    }

    fn run_alone(&mut self, command: Command) -> Result<(), Stop> {
        if self.servers[command.node].program.is_none() {
            let name = self.name(command.node);
            return Self::fail(
                "template",
                format!("`{name}` has ended before `{}`; let it run `sleep infinity`", command.name),
            );
        }
        self.start_of_template(command.clone())?;
        let until_ns = self.after(ALONE_MAX);
        self.go_on(until_ns, &Self::has_no_command)?;
        if !self.has_no_command() {
            self.judge_command(&command, Err(format!("it does not end within {ALONE_MAX}")));
        }
        self.pause(Nanos::ZERO)
    }

    fn start_of_template(&mut self, command: Command) -> Result<(), Stop> {
        let words = serde_json::to_string(&[format!("{TEMPLATES}/{}", command.name)]).expect("a list is plain data");
        self.fact(command.node, Fact::CommandBegan { name: Text::from(&command.name[..]) });
        let program =
            self.run(command.node, Owner::Command, &of_node(self.system, &self.settings, command.node, &words))?;
        let running = Running { start: self.servers[command.node].starts, command, words: LastWords::default() };
        self.template.as_mut().expect("the command is one of its own").running.insert(program, running);
        Ok(())
    }

    /// A command has printed a line.
    pub fn command_printed(&mut self, program: ProgramId, line: &str, at_ns: u64) {
        if let Some(running) = self.template.as_mut().and_then(|template| template.running.get_mut(&program)) {
            running.words.note(at_ns, line);
        }
    }

    /// A command has ended. That says nothing if a step has ended its machine, or asks it to stop.
    pub fn command_ended(&mut self, program: ProgramId, status: ExitStatus) -> Result<(), Stop> {
        let Some(template) = &mut self.template else { return Ok(()) };
        let Some(Running { command, start, words }) = template.running.remove(&program) else { return Ok(()) };
        let server = &self.servers[command.node];
        let is_stopped = server.starts != start || server.program.is_none() || server.is_stopping();
        if is_stopped && !status.success() || status.signal() == Some(libc::SIGKILL) {
            template.was_cut = true;
            return Ok(());
        }
        let words = words.reason().map(|line| format!(": {}", crate::last_words::shown(&line))).unwrap_or_default();
        if !status.success() {
            self.refuse_read_only(command.node, &words)?;
        }
        self.judge_command(&command, if status.success() { Ok(()) } else { Err(format!("{status}{words}")) });
        Ok(())
    }

    fn judge_command(&mut self, command: &Command, result: Result<(), String>) {
        let property = self.assertions.property(KIND, &command.name, true);
        *if result.is_ok() { &mut property.held } else { &mut property.failed } += 1;
        let (message, kind) = (Text::from(&command.name[..]), Text::from(KIND));
        let fact = match result {
            Ok(()) => Fact::AssertionHeld { message, kind },
            Err(why) => Fact::AssertionFailed { message, kind, place: Text::from(""), details: Text::from(why) },
        };
        self.fact(command.node, fact);
    }
}
