//! The system file: machines with their programs, the client, and the limits of a run.

pub mod choices;
mod compose;
pub mod container;
pub mod date;
pub mod entries;
pub mod faults;
pub mod file;
pub mod files;
pub mod flat;
pub mod images;
pub mod kernel;
mod keys;
pub mod knobs;
pub mod machines;
pub mod names;
pub mod obligations;
pub mod operations;
pub mod operator;
mod parsed;
pub mod paths;
mod present;
pub mod secrets;
pub mod settings;
pub mod steps;
pub mod terms;
pub mod test;
pub mod workloads;

use std::{
    fmt::Write as _,
    path::{Path, PathBuf},
};

use harness::{
    plan::{Field, Fields, Nanos, PlanError, Problem, Spot, Vocabulary, field::quote, read_file},
    system::Setup,
};
use machine::disk::DiskModel;

pub use self::keys::KEYS;
use self::{
    settings::{NodeSettings, Settings, texts},
    test::Test,
};
pub use harness::isolated::defects;

/// The tables of a system file.
const TABLES: [&str; 11] =
    ["node", "images", "client", "workload", "test", "run", "choices", "role", "admin", "invariant", "path"];

/// The most machines of a system, with those of the clients.
const MACHINES_MAX: u64 = 60;

/// The time after which an operation has no answer, unless the file has another.
const TIMEOUT: Nanos = Nanos::secs(5);

/// A system of installed programs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Installed;

/// A system under test.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Description {
    /// The text of the system file. Plans contain it.
    pub text: String,
    /// The directory of the system file.
    pub folder: String,
    /// The machines with a program.
    pub nodes: Vec<Node>,
    /// The client.
    pub client: Client,
    /// The limits of a run.
    pub limits: Limits,
    /// Log lines with one of these texts are failures. `*` stands for any text.
    pub alarms: Vec<String>,
}

/// A machine with a program.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Node {
    /// The name of the machine, which is also its name in the network.
    pub name: String,
    /// The command that starts the program.
    pub command: String,
    /// The command that starts another release on the same data.
    pub upgrade: Option<String>,
    /// A command that runs once, before the first start.
    pub setup: Option<String>,
    /// A command that succeeds when the program can be used.
    pub ready: Option<String>,
    /// The files on the machine's disk, by name.
    pub files: Vec<(String, String)>,
}

/// The client: commands for single operations, or a program that makes them by itself.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Client {
    /// A program that makes all operations and prints them.
    pub command: Option<String>,
    /// A command that runs once, when all machines are ready.
    pub setup: Option<String>,
    /// Stores `$VALUE` for `$KEY`.
    pub write: Option<String>,
    /// Prints the value of `$KEY`, or nothing.
    pub read: Option<String>,
    /// Removes `$KEY`.
    pub remove: Option<String>,
    /// Prints everything that `$NODE` contains, as lines `KEY VALUE`.
    pub dump: Option<String>,
    /// Checks the system at the end.
    pub verify: Option<String>,
    /// The number of clients.
    pub count: u64,
    /// The number of keys.
    pub keys: u64,
    /// The mean time between two operations of a client.
    pub every: Nanos,
    /// The time after which an operation has no answer.
    pub timeout: Nanos,
    /// Whether all operations must have one order that explains their results.
    pub is_linearizable: bool,
}

/// The limits of a run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Limits {
    /// The time with clients and faults.
    pub time: Nanos,
    /// The time within which everything works again after the last fault.
    pub recovery: Nanos,
    /// The kinds of steps in random plans. Empty: all that suit the system, unless the file says `[]`.
    pub faults: Vec<String>,
    /// The rules for what a power loss leaves.
    pub disk: DiskModel,
}

impl Client {
    /// Whether the client makes operations on keys, or has its own checks. Otherwise only workloads use its machines.
    pub(crate) fn has_program(&self) -> bool {
        [&self.command, &self.write, &self.read, &self.remove].iter().any(|command| command.is_some())
    }
}

impl Description {
    /// Reads a system file. `folder` is the one that contains it.
    pub fn parse(text: &str, folder: &str) -> Result<Self, PlanError> {
        let (system, _) = Self::read_text(text, folder, true)?;
        // A procedure may name a machine that some runs lack, and some runs may have too many.
        for is_most in [false, true] {
            let text = choices::made(&system.text, |choice| choice.extreme(is_most));
            if text != system.text {
                let place = |problem| PlanError { problem, ..PlanError::at(&system.text, 0..0, Problem::Empty) };
                let explained = |error: PlanError| format!("with another value of `count`, {}", error.problem);
                Self::read_text(&text, folder, false).map_err(|error| place(Problem::Conflict(explained(error))))?;
            }
        }
        Ok(system)
    }

    /// The keys that this type has no fields for.
    pub(crate) fn settings(&self) -> Settings {
        let parse = || Self::read_text(&self.text, &self.folder, false).expect("the text is that of a system file").1;
        parsed::find(self).unwrap_or_else(parse)
    }

    /// Reads the text of a system file. With `draws_plans`, the file must also allow random plans. A plan has its steps
    /// already, so its file need not.
    fn read_text(text: &str, folder: &str, draws_plans: bool) -> Result<(Self, Settings), PlanError> {
        // The shell would take a carriage return for a part of a word.
        let text = &text.replace("\r\n", "\n");
        read_file(text, "the system file", &Vocabulary::default(), |file| {
            let (system, settings) = Self::read_tables(text, folder, file)?;
            if let Some(run) = file.spot("run").filter(|_| draws_plans) {
                system.refuse_idle_plans(&settings, &run.fields("the table `run`")?)?;
            }
            parsed::keep(&system, &settings);
            Ok((system, settings))
        })
    }

    /// Whether the only workload is that of operations without a model.
    pub(crate) fn has_only_operations(&self, settings: &Settings) -> bool {
        settings.operator.operations.is_some() && !self.client.has_program() && settings.workloads.is_empty()
    }

    /// Whether a text is a system file, and not a plan. It may have errors.
    pub fn is_one(text: &str) -> bool {
        let begins =
            |word: &str| text.lines().any(|line| line.trim_start_matches('\u{feff}').trim_start().starts_with(word));
        (begins("[node") || begins("[test]")) && !begins("reenact")
    }

    fn read_tables(text: &str, folder: &str, file: &Fields<'_, '_>) -> Result<(Self, Settings), PlanError> {
        file.only(&TABLES)?;
        let test = Test::read(file)?;
        let (table, (mut nodes, of_nodes, wanted)) = match (file.spot("node"), file.spot("test").zip(test.as_ref())) {
            (Some(table), _) => {
                let machines = read_nodes(file, &table)?;
                (table, machines)
            }
            (None, Some((table, test))) => {
                let machine = machine_of_test(test, &table)?;
                (table, machine)
            }
            (None, None) => return Err(lacks_node(file)),
        };
        let of_client = file.spot("client").map(|spot| spot.fields("the client")).transpose()?;
        let run = file.spot("run").map(|spot| spot.fields("the table `run`")).transpose()?;
        let workloads = workloads::read(file)?;
        let has_operations = operations::spot(file)?.is_some();
        let client = match &of_client {
            Some(fields) => read_client(fields, !workloads.is_empty() || test.is_some() || has_operations)?,
            None if workloads.is_empty() && test.as_ref().is_none_or(|test| test.is_alone) => Client::default(),
            None => Client { count: 1, timeout: TIMEOUT, ..Client::default() },
        };
        let (limits, alarms) = read_run(run.as_ref())?;
        let settings = Settings::read(file, (&nodes, of_nodes), of_client.as_ref(), run.as_ref())?;
        let has_faults = settings.has_faults && test.as_ref().is_none_or(|test| !test.is_alone);
        let settings = Settings { workloads, test, has_faults, ..settings };
        if let Some(spot) = file.spot("test").filter(|_| settings.client.container.is_some()) {
            return Err(spot.wrong_value("a test uses the programs of this host, so the client can have no `image`"));
        }
        if settings.members().next().is_none() {
            return Err(table.wrong_value("all machines have `spare`, so none would start"));
        }
        for node in nodes.iter_mut().filter(|_| settings.paths.upgrade.is_some()) {
            node.upgrade.get_or_insert_with(|| node.command.clone());
        }
        let is_taken = |name: &str| {
            client.count > 0
                && name.starts_with("client")
                && name[6..].trim_start_matches('-').chars().all(char::is_numeric)
        };
        if let Some((_, spot)) = table.fields("the table of nodes")?.spots().find(|(_, spot)| is_taken(spot.key)) {
            return Err(spot.wrong_value("a machine of the client has this name; choose another one"));
        }
        if settings.members().all(|node| settings.nodes[node].is_kept_up) {
            return Err(table.wrong_value("all machines have `keep-up`, so faults have no target"));
        }
        if nodes.len() as u64 + client.count > MACHINES_MAX {
            let why = format!("{wanted} nodes and {} clients are more than {MACHINES_MAX} machines", client.count);
            return Err(table.wrong_value(why));
        }
        if client.count > 0 && settings.holders().is_empty() {
            let problem = "the client has no machine to ask: all have `holds = \"nothing\"`";
            return Err(of_client.as_ref().unwrap_or(file).error(Problem::Conflict(problem.to_owned())));
        }
        let (text, folder) = (text.to_owned(), folder.to_owned());
        Ok((Self { text, folder, nodes, client, limits, alarms }, settings))
    }

    /// Refuses a table `run` with which random plans would have none of the steps that it asks for.
    fn refuse_idle_plans(&self, settings: &Settings, run: &Fields<'_, '_>) -> Result<(), PlanError> {
        if let Some(spot) = run.spot("time").filter(|_| self.limits.time < Nanos::millis(1)) {
            return Err(spot.wrong_value("faults and operations need at least 1ms"));
        }
        let asked = &self.limits.faults;
        let Some(spot) =
            run.spot("faults").filter(|_| !asked.is_empty() && faults::suitable(self, settings).is_empty())
        else {
            return Ok(());
        };
        Err(spot.wrong_value(match faults::is_asked(self, steps::Kind::Upgrade) {
            true => "no node has `upgrade`; add the command of the other release to one",
            false if faults::is_asked(self, steps::Kind::Damage) => {
                "`damage` needs three machines with data, and a node whose key `damage` names its files"
            }
            false => "these faults need a second machine; add a client, or other faults",
        }))
    }

    /// The files of the user that programs see in `/here`.
    pub fn here(&self) -> Vec<PathBuf> {
        files::beside(&self.text, Path::new(&self.folder))
    }

    /// The names of the clients.
    pub fn clients(&self) -> Vec<String> {
        match self.client.count {
            1 => vec!["client".to_owned()],
            count => (1..=count).map(|number| format!("client-{number}")).collect(),
        }
    }
}

/// Refuses a kind of step for which the system file lacks a table.
fn demand_table(kind: &Spot<'_, '_>, operator: &operator::Operator) -> Result<(), PlanError> {
    match kind.text("") {
        Ok("apply" | "begin") if operator.operations.is_none() => {
            Err(kind.wrong_value("the system file has no `[workload.operations]`"))
        }
        Ok("read-state" | "compare-state") if operator.states.is_empty() => {
            Err(kind.wrong_value("the system file has no invariant with `survives`"))
        }
        _ => Ok(()),
    }
}

/// The nodes, their further keys, and the number of machines that the file asks for.
type Nodes = (Vec<Node>, Vec<NodeSettings>, u64);

fn read_nodes(file: &Fields<'_, '_>, table: &Spot<'_, '_>) -> Result<Nodes, PlanError> {
    let (mut nodes, mut of_nodes) = (Vec::<Node>::new(), Vec::new());
    // `read_node` stops just past the limit, so the error needs a count of its own.
    let mut wanted = 0_u64;
    for (_, spot) in table.fields("the table of nodes")?.spots() {
        let fields = spot.fields(format!("the node `{}`", spot.key))?;
        wanted = wanted.saturating_add(count(&fields)?.unwrap_or(1));
        for node in read_node(&spot, &fields)? {
            if nodes.iter().any(|known| known.name == node.name) {
                return Err(spot.error(Problem::Conflict(format!("two machines are called `{}`", node.name))));
            }
            nodes.push(node);
            of_nodes.push(NodeSettings::read(spot.key, &fields)?);
        }
    }
    if nodes.is_empty() { Err(lacks_node(file)) } else { Ok((nodes, of_nodes, wanted)) }
}

fn lacks_node(file: &Fields<'_, '_>) -> PlanError {
    file.error(Problem::Missing { what: file.inside.clone(), key: "node", example: Some("[node.server]") })
}

/// The only machine of a test without a system.
fn machine_of_test(test: &Test, table: &Spot<'_, '_>) -> Result<Nodes, PlanError> {
    let (name, command) = (test::MACHINE.to_owned(), test.line.clone());
    let node = Node { name, command, upgrade: None, setup: None, ready: None, files: Vec::new() };
    Ok((vec![node], vec![NodeSettings::read(test::MACHINE, &table.fields("the test")?)?], 1))
}

fn read_node(spot: &Spot<'_, '_>, fields: &Fields<'_, '_>) -> Result<Vec<Node>, PlanError> {
    let name = spot.key;
    let is_plain = |c: char| c.is_ascii_alphanumeric() || c == '-';
    let is_of_compose = fields.spot("image").is_some() && container::is_name(name);
    if name == "localhost"
        || !is_of_compose && (name.is_empty() || !name.chars().all(is_plain) || name.starts_with("client"))
    {
        let why = "a machine's name has letters, digits and `-`, and does not begin with `client`";
        return Err(spot.wrong_value(why));
    }
    fields.only(&keys::of("node"))?;
    let mut files = Vec::new();
    if let Some(spot) = fields.spot("files") {
        for (_, file) in spot.fields("the table of files")?.spots() {
            files.push((file.key.to_owned(), file.text("the text of the file")?.to_owned()));
        }
    }
    let count = count(fields)?;
    let node = Node {
        name: name.to_owned(),
        command: container::command(fields, "command")?
            .map_or_else(|| fields.required("command", Some("command = \"redis-server --port 6379\"")), Ok)?,
        upgrade: container::command(fields, "upgrade")?,
        setup: fields.optional("setup")?,
        ready: container::command(fields, "ready")?,
        files,
    };
    Ok(match count {
        None => vec![node],
        Some(count) => {
            let numbers = 1..=count.min(MACHINES_MAX + 1);
            numbers.map(|number| Node { name: format!("{name}-{number}"), ..node.clone() }).collect()
        }
    })
}

/// The number of machines that a table asks for.
fn count(fields: &Fields<'_, '_>) -> Result<Option<u64>, PlanError> {
    let read = |spot: Spot<'_, '_>| match u64::read(&spot)? {
        0 => Err(spot.wrong_value("at least one machine is needed")),
        count => Ok(count),
    };
    let Some(spot) = fields.spot("count") else { return Ok(None) };
    Ok(choices::values(spot)?.into_iter().map(read).collect::<Result<Vec<_>, _>>()?.first().copied())
}

fn read_client(fields: &Fields<'_, '_>, has_workloads: bool) -> Result<Client, PlanError> {
    fields.only(&keys::of("client"))?;
    // Only nodes can have a list.
    fields.optional::<u64>("count")?;
    let client = Client {
        command: fields.optional("command")?,
        setup: fields.optional("setup")?,
        write: fields.optional("write")?,
        read: fields.optional("read")?,
        remove: fields.optional("remove")?,
        dump: fields.optional("dump")?,
        verify: fields.optional("verify")?,
        count: count(fields)?.unwrap_or(1),
        keys: fields.optional("keys")?.unwrap_or(80).max(1),
        every: fields.optional("every")?.unwrap_or(Nanos::millis(200)),
        timeout: fields.optional("timeout")?.unwrap_or(TIMEOUT),
        is_linearizable: fields.optional("linearizable")?.unwrap_or(false),
    };
    let has_operations = client.write.is_some() || client.read.is_some() || client.remove.is_some();
    match (&client.command, has_operations) {
        (None, false) if !has_workloads && client.verify.is_none() => Err(fields.error(Problem::Conflict(
            "the client needs `command`, `verify`, or commands for operations, such as `write` and `read`".to_owned(),
        ))),
        _ if client.write.is_some() && client.read.is_none() && client.dump.is_none() => {
            Err(fields.error(Problem::Conflict(
                "the client has `write`, but neither `read` nor `dump`, so nothing can be checked".to_owned(),
            )))
        }
        _ => Ok(client),
    }
}

fn read_run(fields: Option<&Fields<'_, '_>>) -> Result<(Limits, Vec<String>), PlanError> {
    let mut limits =
        Limits { time: Nanos::secs(30), recovery: Nanos::secs(60), faults: Vec::new(), disk: DiskModel::Ext4 };
    let Some(fields) = fields else { return Ok((limits, Vec::new())) };
    fields.only(&keys::of("run"))?;
    limits.time = fields.optional("time")?.unwrap_or(limits.time);
    limits.recovery = fields.optional("recovery")?.unwrap_or(limits.recovery);
    if let Some(spot) = fields.spot("disk") {
        limits.disk = choices::values(spot)?.iter().map(DiskModel::read).collect::<Result<Vec<_>, _>>()?[0];
    }
    if let Some(spot) = fields.spot("faults") {
        for item in spot.items("a list of steps")? {
            limits.faults.push(item.word("kind of step", &steps::kinds())?.to_owned());
        }
    }
    Ok((limits, texts(fields.spot("alarms"))?))
}

impl Setup for Description {
    const KEYS: &'static [&'static str] = &["folder", "system"];
    const KERNELS: Option<harness::plan::Kernels> = Some(kernel::KERNELS);

    fn read(plan: &Fields<'_, '_>) -> Result<Self, PlanError> {
        let folder: String = plan.optional("folder")?.unwrap_or_else(|| ".".to_owned());
        let text: String = plan.required("system", None)?;
        let spot = plan.spot("system").expect("it was just read");
        Self::read_text(&text, &folder, false).map(|(system, _)| system).map_err(|error| {
            let (place, problem) = (error.place, error.problem);
            spot.error(Problem::Conflict(format!("the system file in this plan, {place}: {problem}")))
        })
    }

    fn scenarios(&self) -> Vec<String> {
        let operator = self.settings().operator;
        let admins = operator.admins.iter().filter(|admin| admin.is_drawn).map(|admin| admin.name.clone());
        admins
            .chain(self.nodes.iter().any(|node| node.upgrade.is_some()).then(|| operator::UPGRADE.to_owned()))
            .collect()
    }

    fn check_steps(&self, steps: &[Fields<'_, '_>]) -> Result<(), PlanError> {
        let Settings { operator, test, .. } = self.settings();
        if let Some(step) = steps.first().filter(|_| test.is_some_and(|test| test.is_alone)) {
            return Err(step.error(Problem::Conflict("steps need a system; a test alone has only knobs".to_owned())));
        }
        let roles = operator.roles.iter().map(|(name, _)| name.clone());
        let targets: Vec<String> = self
            .nodes()
            .into_iter()
            .chain(roles)
            .chain([operator::SAME.to_owned()])
            .chain(operator::BY_TRAFFIC.map(str::to_owned))
            .collect();
        let admins: Vec<&str> = operator.admins.iter().map(|admin| &admin.name[..]).collect();
        for step in steps {
            step.spot("node").map(|spot| spot.word("node", &targets)).transpose()?;
            let is_admin = step.spot("do").is_some_and(|spot| spot.text("") == Ok("admin"));
            step.spot("do").map(|spot| demand_table(&spot, &operator)).transpose()?;
            step.spot("name").filter(|_| is_admin).map(|spot| spot.word("admin table", &admins)).transpose()?;
        }
        entries::check(steps)
    }

    fn with_paths(&self, path: Option<&Path>, upgrade: Option<&Path>) -> Result<Self, String> {
        paths::add(self, path, upgrade)
    }

    fn renewed(&self, path: Option<&Path>, upgrade: Option<&Path>) -> Result<Self, String> {
        present::renewed(self, path, upgrade)
    }

    fn outdated(&self) -> Vec<String> {
        [present::moved_images(self), secrets::changes(self)].concat()
    }

    fn in_folder(&self, folder: &Path) -> Option<Self> {
        Some(Self { folder: folder.to_string_lossy().into_owned(), ..self.clone() })
    }

    fn surroundings(&self) -> Option<(&'static str, String)> {
        files::listing(&self.text, Path::new(&self.folder))
    }

    fn other_choices(&self, drawn: &Self) -> Vec<(String, Vec<Self>)> {
        choices::others(self, drawn)
    }

    fn with_choices_of(&self, other: &Self) -> Self {
        choices::of_plan(self, other).0
    }

    fn write(&self, key: &str, out: &mut String) {
        let is_literal = |c: char| c == '\n' || c == '\t' || !c.is_control();
        match key {
            "folder" if self.folder != "." => quote(&self.folder, out),
            "system"
                if !self.text.contains("'''") && !self.text.ends_with('\'') && self.text.chars().all(is_literal) =>
            {
                write!(out, "'''\n{}'''", self.text).expect("a String takes every write");
            }
            "system" => quote(&self.text, out),
            _ => {}
        }
    }

    fn nodes(&self) -> Vec<String> {
        self.nodes.iter().map(|node| node.name.clone()).collect()
    }

    fn endpoints(&self) -> Vec<String> {
        self.nodes().into_iter().chain(self.clients()).collect()
    }

    /// The text has the digests of the images, and hashes of the variables of a compose file.
    fn identity(&self) -> String {
        self.text.clone()
    }

    fn known_failures(&self) -> Vec<String> {
        self.settings().known
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = "[node.db]\ncommand = \"server\"\ncount = 2\n[client]\nwrite = 'w \"$KEY\"'\nread = 'r'\n";

    #[test]
    fn a_system_file_names_its_machines() {
        let system = Description::parse(TEXT, ".").expect("the file is valid");
        assert_eq!(system.endpoints(), ["db-1", "db-2", "client"]);
    }

    #[test]
    fn an_error_has_its_place() {
        let error = |text: &str| Description::parse(text, ".").expect_err("the file has an error").to_string();
        assert!(error("[node.a]\ncomand = 'x'").starts_with("2:1: unknown key `comand`"));
        assert!(error("[node.a]\n").contains("needs `command`"));
        assert!(error("[client]\ncommand = 'x'").contains("needs `node`"));
        assert!(error("[node.'a b']\ncommand = 'x'").contains("letters, digits"));
        assert!(error("[node.a]\ncommand = 'x'\n[run]\ntime = '3 parsecs'").starts_with("4:8"));
        let with = |more: &str| error(&format!("[node.a]\ncommand = 'x'\n{more}"));
        for (more, message) in [
            ("[run]\ntime = '0s'", "4:8"),
            ("[client]\ncommand = 'x'\ncount = 0", "at least one machine"),
            ("[run]\nfaults = ['upgrade']", "no node has `upgrade`"),
            ("[run]\nfaults = ['cut']", "need a second machine"),
            ("[run]\nfaults = ['damage']", "needs three machines with data"),
            ("[run]\nknown = ['']", "matches everything"),
            ("user = 'postgress'", "did you mean `postgres`"),
            ("holds = 'nothing'\n[client]\nread = 'r'", "no machine to ask"),
            ("count = 1\n[node.a-1]\ncommand = 'x'", "two machines are called `a-1`"),
        ] {
            assert!(with(more).contains(message), "{more}: {}", with(more));
        }
    }

    #[test]
    fn line_ends_of_windows_change_nothing() {
        let text = "[node.a]\ncommand = '''\nmkdir data\nserver \\\n --flag\n'''\nfiles.a = \"one\\r\\n\"\n";
        let system = Description::parse(&text.replace('\n', "\r\n"), ".").expect("the file is valid");
        assert_eq!(Ok(&system), Description::parse(text, ".").as_ref());
        assert_eq!(system.nodes[0].files[0].1, "one\r\n");
    }
}
