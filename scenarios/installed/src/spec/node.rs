//! The tables `[node.NAME]`: the machines with a program.

use harness::plan::{Field as _, Fields, Nanos, PlanError, Problem, Spot};

use super::{
    MACHINES_MAX, aliases, choices, container, keys, names,
    settings::{Holds, Login, Restart, texts},
    test::{self, Test},
};

/// A machine with a program.
#[derive(Clone, Debug)]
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
    /// The name of the node's table, which machines of one kind share.
    pub kind: String,
    /// The user and the variables of the node's commands.
    pub login: Login,
    /// The data that the node has.
    pub holds: Holds,
    /// The patterns of the node's log files.
    pub logs: Vec<String>,
    /// The exits after which the node's program starts again, and which are no failures.
    pub restart: Restart,
    /// Whether the node has no power until a procedure starts it.
    pub is_spare: bool,
    /// Whether random plans aim only faults of links at the node.
    pub is_kept_up: bool,
    /// The grace period of a node that stops as a container does.
    pub stop_grace: Option<Nanos>,
    /// The patterns of the files that plans may damage.
    pub damage: Vec<String>,
    /// The command that creates the node's first files, for all runs.
    pub once: Option<String>,
    /// The SRV records that name the node, each with its port.
    pub services: Vec<(String, u16)>,
}

/// Reads the table `node`. Returns the machines, and the number that the file asks for. Of a table that asks for too
/// many, it makes only one more than the limit.
pub fn read_all(file: &Fields<'_, '_>, table: &Spot<'_, '_>) -> Result<(Vec<Node>, u64), PlanError> {
    let mut nodes = Vec::<Node>::new();
    let mut wanted = 0_u64;
    for (_, spot) in table.fields("the table of nodes")?.spots() {
        let fields = spot.fields(format!("the node `{}`", spot.key))?;
        wanted = wanted.saturating_add(count(&fields)?.unwrap_or(1));
        for node in read_table(&spot, &fields)? {
            if nodes.iter().any(|known| known.name == node.name) {
                return Err(spot.error(Problem::Conflict(format!("two machines are called `{}`", node.name))));
            }
            nodes.push(node);
        }
    }
    if nodes.is_empty() { Err(missing(file)) } else { Ok((nodes, wanted)) }
}

/// The error of a file without a machine.
pub fn missing(file: &Fields<'_, '_>) -> PlanError {
    file.error(Problem::Missing { what: file.inside.clone(), key: "node", example: Some("[node.server]") })
}

/// The only machine of a test without a system.
pub fn of_test(test: &Test, table: &Spot<'_, '_>) -> Result<Node, PlanError> {
    Node::with_command(test::MACHINE, test.line.clone(), &table.fields("the test")?)
}

fn read_table(spot: &Spot<'_, '_>, fields: &Fields<'_, '_>) -> Result<Vec<Node>, PlanError> {
    let name = spot.key;
    let is_plain = |c: char| c.is_ascii_alphanumeric() || c == '-';
    let is_of_compose = fields.spot("image").is_some() && container::is_name(name);
    if name == "localhost"
        || !is_of_compose && (name.is_empty() || !name.chars().all(is_plain) || name.starts_with("client"))
    {
        let why = "a machine's name may contain only letters, digits and `-`, and must not begin with `client`";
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
    let command = container::command(fields, "command")?
        .map_or_else(|| fields.required("command", Some("command = \"redis-server --port 6379\"")), Ok)?;
    let node = Node {
        upgrade: container::command(fields, "upgrade")?,
        setup: fields.optional("setup")?,
        ready: container::command(fields, "ready")?,
        files,
        ..Node::with_command(name, command, fields)?
    };
    Ok(match count {
        None => vec![node],
        Some(count) => {
            let numbers = 1..=count.min(MACHINES_MAX + 1);
            numbers.map(|number| Node { name: format!("{name}-{number}"), ..node.clone() }).collect()
        }
    })
}

impl Node {
    /// Reads the keys of a table, but not its other commands and its files.
    fn with_command(name: &str, command: String, table: &Fields<'_, '_>) -> Result<Self, PlanError> {
        Ok(Self {
            name: name.to_owned(),
            kind: name.to_owned(),
            command,
            upgrade: None,
            setup: None,
            ready: None,
            files: Vec::new(),
            holds: aliases::spot(table, aliases::STORES)?.map_or(Ok(Holds::All), |spot| Holds::read(&spot))?,
            is_spare: table.optional("spare")?.unwrap_or(false),
            login: Login::read(table)?,
            logs: texts(table.spot("logs"))?,
            restart: table.optional("restart")?.unwrap_or(Restart::Never),
            stop_grace: table.optional("stop-grace")?,
            is_kept_up: table.optional("keep-up")?.unwrap_or(false),
            damage: texts(table.spot("damage"))?,
            once: table.optional("once")?,
            services: names::services(table)?,
        })
    }
}

/// The number of machines that a table asks for.
pub fn count(fields: &Fields<'_, '_>) -> Result<Option<u64>, PlanError> {
    let read = |spot: Spot<'_, '_>| match u64::read(&spot)? {
        0 => Err(spot.wrong_value("at least one machine is needed")),
        count => Ok(count),
    };
    let Some(spot) = fields.spot("count") else { return Ok(None) };
    Ok(choices::values(spot)?.into_iter().map(read).collect::<Result<Vec<_>, _>>()?.first().copied())
}
