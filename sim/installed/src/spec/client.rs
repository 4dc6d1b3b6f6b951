//! The `[client]` table, which says how many client machines there are, and how they write and read keys.

use harness::plan::{Field as _, Fields, Nanos, PlanError, Problem, Size};

use super::{
    Node, keys, node,
    settings::{Login, StoredData},
};

/// The default for `timeout` in `[client]`: how long a `write`, `read` or `remove` command may take before it is
/// killed.
const DEFAULT_TIMEOUT: Nanos = Nanos::secs(5);

/// The default for `keys` in `[client]`: the number of distinct data keys that the clients write and read.
const DEFAULT_KEY_COUNT: u64 = 80;

/// The default for `every` in `[client]`: the mean time between two operations of one client.
const DEFAULT_INTERVAL: Nanos = Nanos::millis(200);

/// The `[client]` table, which says how to write and read the system's data. It gives either one shell command for each
/// kind of operation, or one long-running program that performs them all. The default value stands for a system without
/// client machines.
#[derive(Clone, Debug, Default)]
pub struct Client {
    /// The command for a program that performs all operations, instead of `write` and `remove`.
    pub command: Option<String>,
    /// The commands that run from the first step on, beside any operations on keys.
    pub programs: Vec<String>,
    /// A command that runs once, when all machines are ready.
    pub setup: Option<String>,
    /// A command that stores `$VALUE` under `$KEY`.
    pub write: Option<String>,
    /// A command that prints the value of `$KEY`, or nothing if the key does not exist.
    pub read: Option<String>,
    /// A command that removes `$KEY`.
    pub remove: Option<String>,
    /// A command that prints everything stored on `$NODE`, as lines of `KEY VALUE`.
    pub dump: Option<String>,
    /// A command that runs at the end of a run, and fails if the system's state is wrong.
    pub verify: Option<String>,
    /// The number of clients, each on its own machine.
    pub count: u64,
    /// The number of distinct data keys, such as `k0`, that the clients write and read.
    pub keys: u64,
    /// The mean time between two operations of a client.
    pub every: Nanos,
    /// The time after which the command for a key operation is killed.
    pub timeout: Nanos,
    /// Whether the history of key operations must be linearizable, if the file says so.
    pub linearizable: Option<bool>,
    /// Whether each read must see all writes that were acknowledged before it. This is the case for a system with a
    /// single node, unless the file sets `linearizable`.
    pub are_reads_fresh: bool,
    /// A compare-and-set command, which stores `$VALUE` under `$KEY` if the current value is `$OLD`.
    pub cas: Option<String>,
    /// The `copies` setting: the minimum number of machines that must store each data key at the end of a run. It is 0
    /// if the table does not set it.
    pub replicas_min: u64,
    /// The maximum size of a written value. It is 0 if the table has no `value-size`, and values are then a few bytes
    /// long.
    pub value_size: Size,
    /// Whether values are decimal numbers.
    pub has_numbers: bool,
    /// Whether the client ignores `$NODE`, so that the copies of single machines are not meant to be checked.
    pub routes: bool,
    /// Whether calls may keep failing although no fault is active, if the file says so.
    pub may_fail: Option<bool>,
    /// The user, environment variables and image for the client's commands.
    pub login: Login,
}

impl Client {
    /// Whether a history that is not linearizable is a violation.
    pub fn is_linearizable(&self) -> bool {
        self.linearizable == Some(true)
    }

    /// Whether the file accepts a history that is not linearizable.
    pub fn accepts_any_order(&self) -> bool {
        self.linearizable == Some(false)
    }

    /// Whether the table sets `command`, `write`, `read` or `remove`, so that the clients have work of their own.
    /// Otherwise, their machines only serve other workloads and `verify`.
    pub fn has_program(&self) -> bool {
        [&self.command, &self.write, &self.read, &self.remove].iter().any(|command| command.is_some())
    }

    /// Returns the client for a file that has workloads but no `[client]` table: one machine, on which the workloads
    /// run.
    pub fn implied() -> Self {
        Self { count: 1, timeout: DEFAULT_TIMEOUT, ..Self::default() }
    }
}

/// Parses the `[client]` table. If `has_workloads` is true, the table may omit all commands.
pub fn read(fields: &Fields<'_, '_>, nodes: &[Node], has_workloads: bool) -> Result<Client, PlanError> {
    fields.only(&keys::in_table("client"))?;
    // Reject a list, which `node::read_count` would accept. Only the `count` of a node can be a choice.
    fields.optional::<u64>("count")?;
    let client = Client {
        command: fields.optional("command")?,
        programs: super::settings::read_patterns(fields.spot("programs"))?,
        setup: fields.optional("setup")?,
        write: fields.optional("write")?,
        read: fields.optional("read")?,
        remove: fields.optional("remove")?,
        dump: fields.optional("dump")?,
        verify: fields.optional("verify")?,
        count: node::read_count(fields)?.unwrap_or(1),
        keys: fields.optional("keys")?.unwrap_or(DEFAULT_KEY_COUNT).max(1),
        every: fields.optional("every")?.unwrap_or(DEFAULT_INTERVAL),
        timeout: fields.optional("timeout")?.unwrap_or(DEFAULT_TIMEOUT),
        linearizable: fields.optional("linearizable")?,
        // A single machine has no replica that could lag behind.
        are_reads_fresh: nodes.len() == 1 && fields.spot("linearizable").is_none(),
        cas: fields.optional("cas")?,
        replicas_min: read_replicas_min(fields, nodes)?,
        value_size: read_value_size(fields)?,
        routes: fields.optional("routes")?.unwrap_or(false),
        may_fail: fields.optional("may-fail")?,
        has_numbers: fields.optional("numbers")?.unwrap_or(false),
        login: Login::read(fields)?,
    };

    let conflict = |problem: &str| Err(fields.error(Problem::Conflict(problem.to_owned())));
    if !client.has_program() && !has_workloads && client.verify.is_none() && client.programs.is_empty() {
        return conflict(
            "the client needs `command`, `verify`, or commands for operations, such as `write` and `read`",
        );
    }
    if client.write.is_some() && client.read.is_none() && client.dump.is_none() {
        return conflict("the client has `write`, but neither `read` nor `dump`, so nothing can be checked");
    }
    if client.has_numbers && (client.value_size.0 > 0 || client.cas.is_some()) {
        return conflict("the client has `numbers`, which works neither with `value-size` nor with `cas`");
    }
    Ok(client)
}

/// Parses the client's `value-size` key, the maximum size of a written value. Returns 0 if the key is absent.
fn read_value_size(client: &Fields<'_, '_>) -> Result<Size, PlanError> {
    let Some(spot) = client.spot("value-size") else { return Ok(Size(0)) };
    let size = Size::read(&spot)?;
    if size > Size::kib(64) { Err(spot.wrong_value("the most is 64KiB")) } else { Ok(size) }
}

/// Parses `copies` in `[client]`: the minimum number of machines that must store each data key. Returns 0 if the table
/// does not set it. It is valid only for a sharded system with a `dump` command.
fn read_replicas_min(client: &Fields<'_, '_>, nodes: &[Node]) -> Result<u64, PlanError> {
    let Some(spot) = client.spot("copies") else { return Ok(0) };
    let replicas = u64::read(&spot)?;

    if nodes.iter().all(|node| node.stores != StoredData::Part) {
        return Err(
            spot.wrong_value("no node has `stores = \"part\"`, so each one must have every key; remove this key")
        );
    }
    if client.spot("dump").is_none() {
        return Err(spot.wrong_value("only `dump` shows the copies; add it"));
    }
    let data_nodes = nodes.iter().filter(|node| node.stores != StoredData::Nothing && !node.is_spare).count() as u64;
    if !(1..=data_nodes).contains(&replicas) {
        return Err(spot.wrong_value(format!("name a number from 1 to {data_nodes}, that of the machines with data")));
    }
    Ok(replicas)
}
