//! Turns the commands in a system file into programs, each with the environment variables that it may use.
//!
//! An environment is an ordered list. If a name appears more than once, the last value wins.

use harness::plan::Nanos;
use machine::{DISK, HERE, Program};

use crate::{
    client::{ClientCommands, ClientConfig, orders::Order},
    spec::{
        SystemFile, knobs,
        machines::Machines,
        settings::{Login, Variables},
    },
};

/// The directory on the simulated machines that contains `reenact.py`, the module that Python clients import.
pub const PYTHON_MODULE_DIR: &str = "/machine/python";

/// The value of `$PATH` on a simulated machine, unless the system file or a container image changes it.
pub const DEFAULT_PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

/// The variables that set the number of worker threads in Go and tokio, whatever the number of CPUs.
const THREAD_COUNT_VARIABLES: [&str; 2] = ["GOMAXPROCS", "TOKIO_WORKER_THREADS"];

/// The standard input of a command that reads none.
const NO_INPUT: &str = "";

/// Returns the program that runs the shell command `command` on a node, with that node's environment, such as `$NODE`.
pub fn node_program(machines: &Machines<'_>, node: usize, command: &str) -> Program {
    let login = &machines.system.nodes[node].login;
    // Python would otherwise buffer its output, and the run would miss alarms in it.
    let mut specific = vec![("NODE", machines.name(node)), ("PYTHONUNBUFFERED", "1".to_owned())];
    specific.extend(address_variable(machines, login, "ADDRESS", vec![node]));
    specific.extend(address_variable(machines, login, "PEER_ADDRESSES", machines.peers(node)));

    let has_stalls = machines.system.has_servers() && machines.plan.knobs.get(knobs::STALL) > Nanos::ZERO;
    let thread_count = machines.plan.knobs.get(knobs::TEST_THREADS);
    if has_stalls && thread_count > 1 {
        specific.extend(THREAD_COUNT_VARIABLES.map(|name| (name, thread_count.to_string())));
    } else if machines.plan.knobs.get(knobs::CPUS) > 1 {
        // More threads double the cost of a Go server, and a hold suspends only one goroutine anyway.
        specific.push(("GOMAXPROCS", "1".to_owned()));
    }

    Program { environment: build_environment(machines, login, specific), ..Program::shell(command, NO_INPUT) }
}

/// Returns the program that runs a node's `once` command, if it has one. That command prepares the node's initial disk.
/// Its environment contains only `$PATH` and the variables in the node's `env`.
pub fn once_program(system: &SystemFile, node: usize) -> Option<Program> {
    let config = &system.nodes[node];
    // The values in `env` may refer to the variables for which each plan picks a value (the choices). So add those
    // first, and remove them again after the expansion.
    let mut environment = [&system.choices[..], &[("PATH".to_owned(), DEFAULT_PATH.to_owned())]].concat();
    environment.extend(config.login.literal_env.iter().cloned());
    append_expanded(&mut environment, &config.login.env);
    prepend_to_path(&mut environment, system.paths.first.as_ref());
    environment.drain(..system.choices.len());
    Some(Program { environment, ..Program::shell(config.once.as_ref()?, NO_INPUT) })
}

/// Returns the program that runs the shell command `command` on a node, with `extra` variables. If `is_upgraded`, the
/// directory of the upgraded release comes first in `$PATH`.
pub fn release_program(
    machines: &Machines<'_>,
    node: usize,
    command: &str,
    extra: &Variables,
    is_upgraded: bool,
) -> Program {
    let mut program = node_program(machines, node, command);
    append_expanded(&mut program.environment, extra);
    if is_upgraded {
        prepend_to_path(&mut program.environment, machines.system.paths.upgrade.as_ref());
    }
    program
}

/// Returns the program that runs the shell command `command` in the system file's directory, with the environment of
/// the client with this `number`.
pub fn client_shell_program(machines: &Machines<'_>, command: &str, number: usize) -> Program {
    Program {
        environment: client_variables(machines, number),
        ..Program::shell(&format!("cd {HERE}; {command}"), NO_INPUT)
    }
}

/// Returns the program for Reenact's built-in client, which performs each operation by running one of the user's shell
/// `commands`. It performs the batches of requests in `orders`. With `None`, it reads such batches from a file instead.
pub fn builtin_client_program(
    machines: &Machines<'_>,
    number: usize,
    commands: ClientCommands,
    orders: Option<Vec<Order>>,
) -> Program {
    let job = ClientConfig { commands, timeout: machines.system.client.timeout.duration(), orders };
    let mut program = Program::own(serde_json::to_string(&job).expect("a job is plain data"));
    // The program inherits Reenact's own variables, but a run must be the same with and without the cache.
    program.environment.retain(|(name, _)| name != harness::cache::SIZE);
    program.environment.extend(client_variables(machines, number));
    program
}

/// Returns the environment of the client with this `number`, such as `$CLIENT`, `$SEED` and `$NODES`.
pub fn client_variables(machines: &Machines<'_>, number: usize) -> Variables {
    let Machines { plan, system, .. } = machines;
    let seconds = |time: Nanos| time.duration().as_secs_f64().to_string();
    let specific = [
        ("NODE", machines.name(machines.data_nodes().first().copied().unwrap_or(0))),
        ("CLIENT", number.to_string()),
        ("SEED", plan.seed.to_string()),
        ("SECONDS_TO_RUN", seconds(system.limits.time)),
        ("KEYS", system.client.keys.to_string()),
        ("EVERY", seconds(system.client.every)),
    ];
    let mut environment = build_environment(machines, &system.client.login, specific);
    if plan.knobs.get(knobs::IMPATIENT) {
        environment.push(("REENACT_IMPATIENT".to_owned(), "yes".to_owned()));
    }

    let user_python_path = lookup(&environment, "PYTHONPATH").map(|dirs| format!("{dirs}:")).unwrap_or_default();
    environment.push(("PYTHONPATH".to_owned(), user_python_path + PYTHON_MODULE_DIR));
    environment
}

/// Returns the environment of a command. In order of rising precedence, it contains the variables that all commands
/// get, those in `specific`, the values that the plan picked from the system file's lists, and the user's `env` from
/// `login`.
fn build_environment<'a>(
    machines: &Machines<'_>,
    login: &Login,
    specific: impl IntoIterator<Item = (&'a str, String)>,
) -> Variables {
    let system = machines.system;
    let nodes = machines.names_of(machines.nodes().collect());
    let members = machines.names_of(machines.members());
    let shared = [("PATH", DEFAULT_PATH.to_owned()), ("NODES", nodes.join(" ")), ("MEMBERS", members.join(" "))];
    let addresses = address_variable(machines, login, "ADDRESSES", machines.nodes().collect());

    let mut environment: Variables =
        shared.into_iter().chain(addresses).chain(specific).map(|(name, value)| (name.to_owned(), value)).collect();
    append_expanded(&mut environment, &system.choices);
    environment.extend(login.literal_env.iter().cloned());
    append_expanded(&mut environment, &login.env);
    prepend_to_path(&mut environment, system.paths.first.as_ref());
    environment
}

/// Returns the variable `name`, set to the IP addresses of `nodes`. Returns `None` if the plan provides no address
/// variables.
///
/// A program in a container image may read `$ADDRESS` as a setting of its own, which Docker would not set. So a machine
/// with an image gets the variable only if the system file mentions it.
fn address_variable<'a>(
    machines: &Machines<'_>,
    login: &Login,
    name: &'a str,
    nodes: Vec<usize>,
) -> Option<(&'a str, String)> {
    let addresses = machines.addresses.as_ref()?;
    if login.container.is_some() {
        let references = [format!("${name}"), format!("${{{name}")];
        if !references.iter().any(|reference| machines.system.text.contains(reference)) {
            return None;
        }
    }
    let selected: Vec<String> = nodes.into_iter().map(|node| addresses[node].to_string()).collect();
    Some((name, selected.join(" ")))
}

/// Appends `extra` to `environment`. Each `$NAME` in a new value is replaced with the value of an earlier variable.
pub fn append_expanded(environment: &mut Variables, extra: &Variables) {
    for (name, value) in extra {
        let value = expand(value, environment);
        environment.push((name.clone(), value));
    }
}

/// Puts `dir`, if there is one, at the front of `$PATH` in `environment`.
pub fn prepend_to_path(environment: &mut Variables, dir: Option<&String>) {
    if let Some(dir) = dir {
        let path = format!("{dir}:{}", lookup(environment, "PATH").unwrap_or(DEFAULT_PATH));
        environment.push(("PATH".to_owned(), path));
    }
}

/// Returns the effective value of the variable `name`, which is the last one in `environment`.
fn lookup<'a>(environment: &'a Variables, name: &str) -> Option<&'a str> {
    environment.iter().rfind(|(candidate, _)| candidate == name).map(|(_, value)| &value[..])
}

/// Replaces `$NAME` and `${NAME}` in `text` with values from `environment`. `$HOME` defaults to the machine's disk. Any
/// other `$` is kept, because it may be part of a password.
fn expand(text: &str, environment: &Variables) -> String {
    let mut pieces = text.split('$');
    let mut expanded = pieces.next().unwrap_or_default().to_owned();
    for piece in pieces {
        let braced = piece.strip_prefix('{').and_then(|inner| inner.split_once('}'));
        let bare_length = piece.find(|c: char| !c.is_ascii_alphanumeric() && c != '_').unwrap_or(piece.len());
        let (name, rest) = braced.unwrap_or(piece.split_at(bare_length));
        match lookup(environment, name) {
            Some(value) => expanded.extend([value, rest]),
            None if name == "HOME" => expanded.extend([DISK, rest]),
            None => expanded.extend(["$", piece]),
        }
    }
    expanded
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_known_variables_are_replaced() {
        let variables = vec![("NODE".to_owned(), "db-1".to_owned())];
        assert_eq!(expand("$NODE:1 ${NODE}x $NODES pa$$word $", &variables), "db-1:1 db-1x $NODES pa$$word $");
    }
}
