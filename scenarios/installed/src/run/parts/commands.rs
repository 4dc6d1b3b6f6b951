//! The commands of a system file as programs, with the variables that they get.

use harness::plan::Nanos;
use machine::{DISK, HERE, Program};

use crate::{
    client::{Commands, Job, orders::Order},
    spec::{
        SystemFile, knobs,
        machines::Machines,
        settings::{Login, Variables},
    },
};

/// The directory of the module for clients in Python.
pub const PYTHON: &str = "/machine/python";

/// The directories in which machines look for programs.
pub const PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

/// A machine has one CPU. In a plan with stalls, these variables let runtimes use more threads nevertheless.
const THREADS: [&str; 2] = ["GOMAXPROCS", "TOKIO_WORKER_THREADS"];

/// A command of a machine with a program.
pub fn of_node(machines: &Machines<'_>, node: usize, text: &str) -> Program {
    // Python would keep its log in a buffer, where no alarm is seen.
    let own = [("NODE", machines.name(node)), ("PYTHONUNBUFFERED", "1".to_owned())];
    let login = &machines.system.nodes[node].login;
    let addresses = [("ADDRESS", vec![node]), ("PEER_ADDRESSES", machines.others(node))];
    let addresses = addresses.into_iter().filter_map(|(name, nodes)| with_addresses(machines, login, name, nodes));
    let has_stalls = machines.system.has_servers() && machines.plan.knobs.get(knobs::STALL) > Nanos::ZERO;
    let count = machines.plan.knobs.get(knobs::TEST_THREADS);
    let threads = THREADS.into_iter().filter(|_| has_stalls && count > 1).map(|name| (name, count.to_string()));
    let environment = variables(machines, login, own.into_iter().chain(addresses).chain(threads));
    Program { environment, ..Program::shell(text, "") }
}

/// The command `once` of a machine. It gets only the variables that its table names.
pub fn once(system: &SystemFile, node: usize) -> Option<Program> {
    let node = &system.nodes[node];
    let mut environment = [&system.choices[..], &[("PATH".to_owned(), PATH.to_owned())]].concat();
    add(&mut environment, &node.login.env);
    put_first(&mut environment, system.paths.first.as_ref());
    environment.drain(..system.choices.len());
    Some(Program { environment, ..Program::shell(node.once.as_ref()?, "") })
}

/// A command of a node, with the programs of a release and further variables.
pub fn of_release(machines: &Machines<'_>, node: usize, text: &str, more: &Variables, is_upgraded: bool) -> Program {
    let mut program = of_node(machines, node, text);
    add(&mut program.environment, more);
    put_first(&mut program.environment, machines.system.paths.upgrade.as_ref().filter(|_| is_upgraded));
    program
}

/// A command of a client. It runs in the directory of the system file.
pub fn of_client(machines: &Machines<'_>, text: &str, number: usize) -> Program {
    Program { environment: client_variables(machines, number), ..Program::shell(&format!("cd {HERE}; {text}"), "") }
}

/// The client that Reenact brings, which runs these commands.
pub fn own_client(machines: &Machines<'_>, number: usize, commands: Commands, orders: Option<Vec<Order>>) -> Program {
    let job = Job { commands, timeout: machines.system.client.timeout.duration(), orders };
    let mut program = Program::own(serde_json::to_string(&job).expect("a job is plain data"));
    // A run must be the same with and without the cache.
    program.environment.retain(|(name, _)| name != harness::cli::cache::SIZE);
    program.environment.extend(client_variables(machines, number));
    program
}

/// The variables of the client with this number.
pub fn client_variables(machines: &Machines<'_>, number: usize) -> Variables {
    let Machines { plan, system, .. } = machines;
    let seconds = |time: Nanos| time.duration().as_secs_f64().to_string();
    let own = [
        ("NODE", machines.name(machines.holders().first().copied().unwrap_or(0))),
        ("CLIENT", number.to_string()),
        ("SEED", plan.seed.to_string()),
        ("SECONDS_TO_RUN", seconds(system.limits.time)),
        ("KEYS", system.client.keys.to_string()),
        ("EVERY", seconds(system.client.every)),
    ];
    let mut all = variables(machines, &system.client.login, own);
    all.extend(plan.knobs.get(knobs::IMPATIENT).then(|| ("REENACT_IMPATIENT".to_owned(), "yes".to_owned())));
    let of_user = value(&all, "PYTHONPATH").map(|folders| format!("{folders}:")).unwrap_or_default();
    all.push(("PYTHONPATH".to_owned(), of_user + PYTHON));
    all
}

/// The variables of a command. Of several with one name, the last one counts.
fn variables<'a>(
    machines: &Machines<'_>,
    login: &Login,
    own: impl IntoIterator<Item = (&'a str, String)>,
) -> Variables {
    let nodes = machines.names_of(machines.nodes().collect());
    let members = machines.names_of(machines.members());
    let system = machines.system;
    let shared = [("PATH", PATH.to_owned()), ("NODES", nodes.join(" ")), ("MEMBERS", members.join(" "))];
    let shared = shared.into_iter().chain(with_addresses(machines, login, "ADDRESSES", machines.nodes().collect()));
    let mut all: Variables = shared.chain(own).map(|(name, value)| (name.to_owned(), value)).collect();
    add(&mut all, &system.choices);
    add(&mut all, &login.env);
    put_first(&mut all, system.paths.first.as_ref());
    all
}

/// A variable with the addresses of some nodes, if the plan has such variables.
///
/// The program of an image may take `ADDRESS` for a setting of its own, which Docker does not set. So an image gets a
/// variable only if the system file mentions it.
fn with_addresses<'a>(
    machines: &Machines<'_>,
    login: &Login,
    name: &'a str,
    nodes: Vec<usize>,
) -> Option<(&'a str, String)> {
    let is_mentioned = || [format!("${name}"), format!("${{{name}")].iter().any(|it| machines.system.text.contains(it));
    let all = machines.addresses.as_ref().filter(|_| login.container.is_none() || is_mentioned())?;
    Some((name, nodes.into_iter().map(|node| all[node].to_string()).collect::<Vec<_>>().join(" ")))
}

/// Adds variables whose values may name earlier ones.
pub fn add(all: &mut Variables, more: &Variables) {
    for (name, text) in more {
        let text = expand(text, all);
        all.push((name.clone(), text));
    }
}

/// Puts a directory first in `PATH`.
pub fn put_first(all: &mut Variables, folder: Option<&String>) {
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
