//! The `[node.NAME]` tables, each of which describes one or more identical machines and the program that they run.

use harness::plan::{Field as _, Fields, Nanos, PlanError, Problem, Spot};

use super::{
    MACHINES_MAX, choices, container, dns,
    failpoints::{self, Failpoint},
    keys,
    settings::{Login, Restart, StoredData, read_patterns},
    test::{self, Test},
};
use crate::migrate::system_file::key_or_holds;

/// A simulated machine that runs one of the system's programs. A `[node.NAME]` table with a `count` expands to several
/// of these, which differ only in `name`.
#[derive(Clone, Debug)]
pub struct Node {
    /// The machine's hostname: the name of its table, followed by a number if the table has a `count`, as in `db-2`.
    pub name: String,
    /// The command that starts the program. For a node with an image, this may be a JSON array of arguments, and `[]`
    /// stands for the default command of the image.
    pub command: String,
    /// The command that starts another release on the same data.
    pub upgrade: Option<String>,
    /// With the key `older`: the releases before that of `command`, which is then the last but one.
    pub earlier_releases: Option<Vec<String>>,
    /// The event with which the program says that it is ready.
    pub ready_fact: Option<String>,
    /// A command that runs before the program's first start, in every run.
    pub setup: Option<String>,
    /// A command that succeeds once the program is ready. Without it, the program is ready when it listens on its
    /// ports.
    pub ready: Option<String>,
    /// The path and the contents of each file to create on the machine's disk.
    pub files: Vec<(String, String)>,
    /// The name of the `[node.NAME]` table, such as `db` for the machines `db-1` and `db-2`.
    pub kind: String,
    /// The user, environment variables and image for the node's commands.
    pub login: Login,
    /// How much of the clients' data the node stores.
    pub stores: StoredData,
    /// Patterns for log files that Reenact reads in addition to the program's output.
    pub logs: Vec<String>,
    /// Which exits of the program lead to a restart, instead of failing the run.
    pub restart: Restart,
    /// Whether the machine stays powered off until an admin procedure starts it.
    pub is_spare: bool,
    /// Whether the node sets `keep-up`, so that random plans inject only network faults on it.
    pub is_kept_up: bool,
    /// If set, a clean stop works as in Docker. It signals only the main process, and kills all processes once the main
    /// one exits or this time has passed.
    pub stop_grace: Option<Nanos>,
    /// The number of the signal that a clean stop sends. By default, it is that of the image, or SIGTERM.
    pub stop_signal: Option<i32>,
    /// Patterns for the files that plans may corrupt.
    pub damage: Vec<String>,
    /// A command that prepares the machine's initial disk. It runs on its own, and its result is reused across runs.
    pub once: Option<String>,
    /// The name and port of each SRV record that points to this machine.
    pub srv_records: Vec<(String, u16)>,
    /// The failpoints that random plans may turn on, once with each of their actions.
    pub failpoints: Vec<Failpoint>,
    /// Whether the machine may return with a new address.
    pub has_dynamic_address: bool,
}

/// Parses all `[node.NAME]` tables. `file` is the top-level table, and `table` is its `node` entry.
///
/// Returns the machines, and the total number that the file requests, for error messages. The two differ if a `count`
/// is too large: such a table yields just one machine more than the limit, which is enough for the caller to reject it.
pub fn read_all(file: &Fields<'_, '_>, table: &Spot<'_, '_>) -> Result<(Vec<Node>, u64), PlanError> {
    let mut nodes = Vec::<Node>::new();
    let mut requested = 0_u64;
    for (_, spot) in table.fields("the table of nodes")?.spots() {
        let fields = spot.fields(format!("the node `{}`", spot.key))?;
        requested = requested.saturating_add(read_count(&fields)?.unwrap_or(1));
        for node in read_table(&spot, &fields)? {
            if nodes.iter().any(|earlier| earlier.name == node.name) {
                return Err(spot.error(Problem::Conflict(format!("two machines are called `{}`", node.name))));
            }
            nodes.push(node);
        }
    }
    if nodes.is_empty() { Err(no_nodes_error(file)) } else { Ok((nodes, requested)) }
}

/// Returns the error for a system file that defines no machine.
pub fn no_nodes_error(file: &Fields<'_, '_>) -> PlanError {
    file.error(Problem::Missing { what: file.inside.clone(), key: "node", example: Some("[node.server]") })
}

/// Builds the single machine for a file that has a `[test]` table but no nodes. Its program is the test's command.
pub fn for_standalone_test(test: &Test, table: &Spot<'_, '_>) -> Result<Node, PlanError> {
    Node::with_command(test::MACHINE, test.command_line.clone(), &table.fields("the test")?)
}

/// Parses one `[node.NAME]` table, and expands it into one machine, or into `count` numbered ones.
fn read_table(spot: &Spot<'_, '_>, fields: &Fields<'_, '_>) -> Result<Vec<Node>, PlanError> {
    let name = spot.key;
    let has_image = fields.spot("image").is_some();
    if !is_valid_name(name, has_image) {
        let why = "a machine's name may contain only letters, digits and `-`, and must not begin with `client`";
        return Err(spot.wrong_value(why));
    }
    fields.only(&keys::in_table("node"))?;

    let mut files = Vec::new();
    if let Some(spot) = fields.spot("files") {
        for (_, file) in spot.fields("the table of files")?.spots() {
            files.push((file.key.to_owned(), file.text("the text of the file")?.to_owned()));
        }
    }
    let count = read_count(fields)?;
    let command = match container::read_command(fields, "command")? {
        Some(command) => command,
        None => fields.required("command", Some("command = \"redis-server --port 6379\""))?,
    };
    let ready_fact = fields.spot("ready").map(|spot| super::operator::read_fact_table(&spot)).transpose()?.flatten();
    let mut node = Node {
        upgrade: container::read_command(fields, "upgrade")?,
        setup: fields.optional("setup")?,
        ready: if ready_fact.is_some() { None } else { container::read_command(fields, "ready")? },
        ready_fact,
        files,
        ..Node::with_command(name, command, fields)?
    };
    let mut older = read_patterns(fields.spot("older"))?;
    if let Some(previous) = older.pop() {
        if let Some(spot) = fields.spot("upgrade").or(fields.spot("image")) {
            return Err(spot.wrong_value("`older` has the other releases, as programs of this host; remove one key"));
        }
        node.upgrade = Some(std::mem::replace(&mut node.command, previous));
        node.earlier_releases = Some(older);
    }

    let Some(count) = count else { return Ok(vec![node]) };
    let numbers = 1..=count.min(MACHINES_MAX + 1);
    Ok(numbers.map(|number| Node { name: format!("{name}-{number}"), ..node.clone() }).collect())
}

/// Whether `name` is allowed in `[node.NAME]`. The rules are looser for a node with an image, because its name may come
/// from a compose file.
fn is_valid_name(name: &str, has_image: bool) -> bool {
    if name == "localhost" {
        return false;
    }
    if has_image && container::is_valid_hostname(name) {
        return true;
    }
    !name.is_empty() && name.chars().all(|c| c.is_ascii_alphanumeric() || c == '-') && !name.starts_with("client")
}

impl Node {
    /// Returns the command of each release, oldest first.
    pub fn releases(&self) -> impl Iterator<Item = &String> {
        self.earlier_releases.iter().flatten().chain([&self.command]).chain(&self.upgrade)
    }

    /// Builds a node that runs `command`, and parses its settings from `table`. Leaves `upgrade`, `setup`, `ready` and
    /// `files` empty for the caller to fill in.
    fn with_command(name: &str, command: String, table: &Fields<'_, '_>) -> Result<Self, PlanError> {
        Ok(Self {
            name: name.to_owned(),
            kind: name.to_owned(),
            command,
            upgrade: None,
            earlier_releases: None,
            ready_fact: None,
            setup: None,
            ready: None,
            files: Vec::new(),
            stores: key_or_holds(table, "stores")?.map_or(Ok(StoredData::All), |spot| StoredData::read(&spot))?,
            is_spare: table.optional("spare")?.unwrap_or(false),
            login: Login::read(table)?,
            logs: read_patterns(table.spot("logs"))?,
            restart: table.optional("restart")?.unwrap_or(Restart::Never),
            stop_grace: table.optional("stop-grace")?,
            stop_signal: table.spot("stop-signal").map(|spot| container::read_signal(&spot)).transpose()?,
            is_kept_up: table.optional("keep-up")?.unwrap_or(false),
            damage: read_patterns(table.spot("damage"))?,
            once: table.optional("once")?,
            srv_records: dns::read_srv_records(table)?,
            failpoints: failpoints::read_table(table)?,
            has_dynamic_address: container::has_dynamic_address(table),
        })
    }
}

/// Parses the `count` key of a node or of the client, which is a number of machines. If it is a list, validates all
/// entries and returns the first.
pub fn read_count(fields: &Fields<'_, '_>) -> Result<Option<u64>, PlanError> {
    let Some(spot) = fields.spot("count") else { return Ok(None) };
    let read_positive = |spot: Spot<'_, '_>| match u64::read(&spot)? {
        0 => Err(spot.wrong_value("at least one machine is needed")),
        count => Ok(count),
    };
    let counts = choices::one_or_many(spot)?.into_iter().map(read_positive).collect::<Result<Vec<_>, _>>()?;
    Ok(counts.first().copied())
}
