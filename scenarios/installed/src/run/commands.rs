//! The commands of a system file as programs, with the variables that they get.

use harness::{Plan, plan::Nanos};
use machine::{DISK, HERE, Program};

use super::{World, workload::Workload, world::Phase};
use crate::{
    client::{Job, worker},
    description::{
        Client, Description,
        settings::{Login, Settings, Variables},
        workloads,
    },
    knobs,
    orders::{Kind, Order},
    system::Installed,
};

/// The folder of the module for clients in Python.
pub const PYTHON: &str = "/machine/python";

/// The folders in which machines look for programs.
pub const PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

/// A command of a machine with a program.
pub fn of_node(system: &Description, settings: &Settings, node: usize, text: &str) -> Program {
    // Python would keep its log in a buffer, where no alarm is seen.
    let own = [("NODE", system.nodes[node].name.clone()), ("PYTHONUNBUFFERED", "1".to_owned())];
    let environment = variables(system, settings, &settings.nodes[node].login, own);
    Program { environment, ..Program::shell(text, "") }
}

/// The command `once` of a machine. It gets only the variables that its table names.
pub fn once(settings: &Settings, node: usize) -> Option<Program> {
    let node = &settings.nodes[node];
    let mut environment = [&settings.choices[..], &[("PATH".to_owned(), PATH.to_owned())]].concat();
    add(&mut environment, &node.login.env);
    put_first(&mut environment, settings.paths.first.as_ref());
    environment.drain(..settings.choices.len());
    Some(Program { environment, ..Program::shell(node.once.as_ref()?, "") })
}

impl World<'_> {
    /// A command of a machine, with the programs of its present release and the variables of a procedure.
    pub fn of_release(&self, node: usize, text: &str) -> Program {
        let (mut program, server) = (of_node(self.system, &self.settings, node, text), &self.servers[node]);
        let first = if self.phase == Phase::Start { "yes" } else { "" };
        program.environment.push(("FIRST".to_owned(), first.to_owned()));
        add(&mut program.environment, &server.variables);
        put_first(&mut program.environment, self.settings.paths.upgrade.as_ref().filter(|_| server.wants_upgrade));
        program
    }
}

/// A command of a client. It runs in the folder of the system file.
pub fn of_client(plan: &Plan<Installed>, settings: &Settings, text: &str, number: usize) -> Program {
    let environment = client_variables(plan, settings, number);
    Program { environment, ..Program::shell(&format!("cd {HERE}; {text}"), "") }
}

/// The program that makes the operations of a client.
pub fn operations(plan: &Plan<Installed>, settings: &Settings, number: usize) -> Program {
    match &plan.setup.client.command {
        Some(command) => of_client(plan, settings, command, number),
        None => with_commands(plan, settings, number, Vec::new()),
    }
}

/// The same for the real kernel, where no run gives orders.
pub fn operations_without_a_run(plan: &Plan<Installed>, settings: &Settings, number: usize) -> Program {
    let client = &plan.setup.client;
    if client.command.is_some() {
        return operations(plan, settings, number);
    }
    let kinds: Vec<Kind> = commands(client, settings).into_iter().map(|(kind, _)| kind).collect();
    with_commands(plan, settings, number, Workload::new(plan, settings).whole(number, &kinds))
}

/// The client that runs the commands `write`, `read` and `remove`.
pub fn with_commands(plan: &Plan<Installed>, settings: &Settings, number: usize, orders: Vec<Order>) -> Program {
    let client = &plan.setup.client;
    let job = Job { commands: commands(client, settings), timeout: client.timeout.duration(), orders };
    let mut program = Program::own(serde_json::to_string(&job).expect("a job is plain data"));
    program.environment.extend(client_variables(plan, settings, number));
    program
}

/// The program of the worker with this number.
pub fn worker(plan: &Plan<Installed>, settings: &Settings, table: &workloads::Workload, number: usize) -> Program {
    if let Some(command) = &table.command {
        return of_client(plan, settings, command, number);
    }
    let job = worker::Job { commands: table.commands.clone(), timeout: plan.setup.client.timeout.duration() };
    let mut program = Program::own(serde_json::to_string(&job).expect("a job is plain data"));
    program.environment.extend(client_variables(plan, settings, number));
    program
}

fn commands(client: &Client, settings: &Settings) -> Vec<(Kind, String)> {
    let all = [
        (Kind::Write, &client.write),
        (Kind::Read, &client.read),
        (Kind::Remove, &client.remove),
        (Kind::Cas, &settings.cas),
    ];
    all.into_iter().filter_map(|(kind, command)| Some((kind, command.clone()?))).collect()
}

fn client_variables(plan: &Plan<Installed>, settings: &Settings, number: usize) -> Variables {
    let (system, seconds) = (&plan.setup, |time: Nanos| time.duration().as_secs_f64().to_string());
    let own = [
        ("NODE", system.nodes[settings.holders().first().copied().unwrap_or(0)].name.clone()),
        ("CLIENT", number.to_string()),
        ("SEED", plan.seed.to_string()),
        ("SECONDS_TO_RUN", seconds(system.limits.time)),
        ("KEYS", system.client.keys.to_string()),
        ("EVERY", seconds(system.client.every)),
    ];
    let mut all = variables(system, settings, &settings.client, own);
    all.extend(plan.knobs.get(knobs::IMPATIENT).then(|| ("REENACT_IMPATIENT".to_owned(), "yes".to_owned())));
    let of_user = value(&all, "PYTHONPATH").map(|folders| format!("{folders}:")).unwrap_or_default();
    all.push(("PYTHONPATH".to_owned(), of_user + PYTHON));
    all
}

/// The variables of a command. Of several with one name, the last one counts.
fn variables<'a>(
    system: &Description,
    settings: &Settings,
    login: &Login,
    own: impl IntoIterator<Item = (&'a str, String)>,
) -> Variables {
    let nodes: Vec<&str> = system.nodes.iter().map(|node| &node.name[..]).collect();
    let members: Vec<&str> = settings.members().map(|node| nodes[node]).collect();
    let shared = [("PATH", PATH.to_owned()), ("NODES", nodes.join(" ")), ("MEMBERS", members.join(" "))];
    let mut all: Variables = shared.into_iter().chain(own).map(|(name, value)| (name.to_owned(), value)).collect();
    add(&mut all, &settings.choices);
    add(&mut all, &login.env);
    put_first(&mut all, settings.paths.first.as_ref());
    all
}

/// Adds variables whose values may name earlier ones.
fn add(all: &mut Variables, more: &Variables) {
    for (name, text) in more {
        let text = expand(text, all);
        all.push((name.clone(), text));
    }
}

/// Puts a folder first in `PATH`.
fn put_first(all: &mut Variables, folder: Option<&String>) {
    let path = folder.map(|folder| format!("{folder}:{}", value(all, "PATH").unwrap_or(PATH)));
    all.extend(path.map(|path| ("PATH".to_owned(), path)));
}

fn value<'a>(all: &'a Variables, name: &str) -> Option<&'a str> {
    all.iter().rfind(|(known, _)| known == name).map(|(_, value)| &value[..])
}

/// Replaces `$NAME` and `${NAME}` by the value of a variable. Any other `$` stays, as in a password.
fn expand(text: &str, all: &Variables) -> String {
    let mut parts = text.split('$');
    let mut expanded = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let end = part.find(|c: char| !c.is_ascii_alphanumeric() && c != '_').unwrap_or(part.len());
        let (name, rest) = part.strip_prefix('{').and_then(|part| part.split_once('}')).unwrap_or(part.split_at(end));
        expanded
            .extend(value(all, name).or((name == "HOME").then_some(DISK)).map_or(["$", part], |value| [value, rest]));
    }
    expanded
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_known_variables_are_replaced() {
        let all = vec![("NODE".to_owned(), "db-1".to_owned())];
        assert_eq!(expand("$NODE:1 ${NODE}x $NODES pa$$word $", &all), "db-1:1 db-1x $NODES pa$$word $");
    }
}
