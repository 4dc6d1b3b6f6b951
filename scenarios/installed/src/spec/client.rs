//! The table `[client]`: the machines of the clients, and their operations on keys.

use harness::plan::{Field as _, Fields, Nanos, PlanError, Problem, Size};

use super::{
    Node, keys, node,
    settings::{Holds, Login},
};

/// The time after which an operation has no answer, unless the file has another.
const TIMEOUT: Nanos = Nanos::secs(5);

/// The client: commands for single operations, or a program that makes them by itself.
#[derive(Clone, Debug, Default)]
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
    /// Whether each read must see all writes that were acknowledged before it.
    pub are_reads_fresh: bool,
    /// The command for compare-and-set.
    pub cas: Option<String>,
    /// The fewest machines that must have each key at the end. Zero if the file does not say.
    pub copies: u64,
    /// The size of the longest value.
    pub value_size: Size,
    /// The user and the variables of the client's commands.
    pub login: Login,
}

impl Client {
    /// Whether the client makes operations on keys, or has its own checks. Otherwise only workloads use its machines.
    pub fn has_program(&self) -> bool {
        [&self.command, &self.write, &self.read, &self.remove].iter().any(|command| command.is_some())
    }

    /// The single machine on which the workloads of a file without the table run.
    pub fn implied() -> Self {
        Self { count: 1, timeout: TIMEOUT, ..Self::default() }
    }
}

/// Reads the table. With `has_workloads`, it needs no commands of its own.
pub fn read(fields: &Fields<'_, '_>, nodes: &[Node], has_workloads: bool) -> Result<Client, PlanError> {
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
        count: node::count(fields)?.unwrap_or(1),
        keys: fields.optional("keys")?.unwrap_or(80).max(1),
        every: fields.optional("every")?.unwrap_or(Nanos::millis(200)),
        timeout: fields.optional("timeout")?.unwrap_or(TIMEOUT),
        is_linearizable: fields.optional("linearizable")?.unwrap_or(false),
        // A single machine has no copy that could lag behind.
        are_reads_fresh: nodes.len() == 1 && fields.spot("linearizable").is_none(),
        cas: fields.optional("cas")?,
        copies: copies(fields, nodes)?,
        value_size: value_size(fields)?,
        login: Login::read(fields)?,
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

fn value_size(client: &Fields<'_, '_>) -> Result<Size, PlanError> {
    let Some(spot) = client.spot("value-size") else { return Ok(Size(0)) };
    let size = Size::read(&spot)?;
    if size > Size::kib(64) { Err(spot.wrong_value("the most is 64KiB")) } else { Ok(size) }
}

/// The key `copies` of the client, or zero.
fn copies(client: &Fields<'_, '_>, nodes: &[Node]) -> Result<u64, PlanError> {
    let Some(spot) = client.spot("copies") else { return Ok(0) };
    let holders = nodes.iter().filter(|node| node.holds != Holds::Nothing && !node.is_spare).count() as u64;
    match u64::read(&spot)? {
        _ if nodes.iter().all(|node| node.holds != Holds::Part) => {
            Err(spot.wrong_value("no node has `stores = \"part\"`, so each one must have every key; remove this key"))
        }
        _ if client.spot("dump").is_none() => Err(spot.wrong_value("only `dump` shows the copies; add it")),
        copies if (1..=holders).contains(&copies) => Ok(copies),
        _ => Err(spot.wrong_value(format!("name a number from 1 to {holders}, that of the machines with data"))),
    }
}
