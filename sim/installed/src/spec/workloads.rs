//! The `[workload.KIND]` tables, each of which tests one kind of guarantee, such as that of a queue or a lease.
//!
//! The user implements the workload's functions, such as `put` and `take`, and states what the system guarantees. A
//! file may have several such tables, but each run uses at most one. `[workload.operations]` works differently, and is
//! parsed in `operations`.

use harness::{
    Plan, Seed, Stream,
    plan::{Fields, Nanos, PlanError, Problem, Spot},
};
use histories::workload::{Kind, Level};
use serde::{Deserialize, Serialize};

use super::{Installed, declared::Registry as _, knobs};

/// The maximum for a workload's `clients` key, the number of processes that run its operations concurrently.
const CLIENTS_MAX: u64 = 32;

/// The key with which a queue guarantees not to deliver a message again after its acknowledgement.
const NO_REDELIVERY: &str = "no-redelivery";

/// The older name of the queue's `no-redelivery` key, which is still accepted.
const ONCE: &str = "once";

/// One `[workload.KIND]` table: how to call the workload's functions, how often, and what the system guarantees.
#[derive(Clone, Debug)]
pub struct WorkloadTable {
    pub kind: Kind,
    /// The command for a Python program that implements all functions. If it is `None`, `commands` applies.
    pub command: Option<String>,
    /// A separate shell command for each function. It is empty if `command` is set.
    pub commands: Vec<(Function, String)>,
    /// The number of client processes that run operations concurrently.
    pub clients: u64,
    /// The mean time between two operations of each client process.
    pub every: Nanos,
    /// The guarantees that the checker verifies.
    pub guarantees: Guarantees,
    /// The key of a guarantee that the table neither gives nor denies.
    pub unstated_key: Option<&'static str>,
}

/// An operation of a workload that the user implements, as a command or as a Python function. For example, a queue has
/// `put`, `take` and `acknowledge`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Function {
    /// Runs one transaction of reads and appends.
    Transact,
    /// Appends a value to a log.
    Append,
    /// Reads the entries of a log after a given position.
    Follow,
    /// Puts a message into a queue.
    Put,
    /// Takes a message from a queue.
    Take,
    /// Confirms that a message from a queue was processed.
    Acknowledge,
    /// Adds an element to a set, or an amount to a counter.
    Add,
    /// Reads a set's elements, a counter's total, or a bank's balances.
    Read,
    /// Moves an amount between two accounts of a bank.
    Transfer,
    /// Tries to take a lease.
    Acquire,
    /// Tries to extend a lease.
    Renew,
    /// Gives up a lease.
    Release,
    /// Submits a job.
    Submit,
    /// Lists the jobs that were done.
    Completed,
}

impl Function {
    /// Whether a call may wait by design: for a message, for a new entry, or for the end of a lease.
    pub fn may_block(self) -> bool {
        matches!(self, Self::Take | Self::Follow | Self::Acquire)
    }

    /// Returns the functions that make up a kind of workload. The first one is the one that writes.
    pub fn for_workload(kind: Kind) -> &'static [Self] {
        match kind {
            Kind::Transactions => &[Self::Transact],
            Kind::Log => &[Self::Append, Self::Follow],
            Kind::Queue => &[Self::Put, Self::Take, Self::Acknowledge],
            Kind::Bank => &[Self::Transfer, Self::Read],
            Kind::Lease => &[Self::Acquire, Self::Renew, Self::Release],
            Kind::Jobs => &[Self::Submit, Self::Completed],
            // Sets and counters.
            _ => &[Self::Add, Self::Read],
        }
    }

    /// Returns the function's name, as it appears in the system file, in Python clients and in histories.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Transact => "transact",
            Self::Append => "append",
            Self::Follow => "follow",
            Self::Put => "put",
            Self::Take => "take",
            Self::Acknowledge => "acknowledge",
            Self::Add => "add",
            Self::Read => "read",
            Self::Transfer => "transfer",
            Self::Acquire => "acquire",
            Self::Renew => "renew",
            Self::Release => "release",
            Self::Submit => "submit",
            Self::Completed => "completed",
        }
    }
}

/// The guarantees that a `[workload.KIND]` table states for the system. Each field applies only to some kinds of
/// workloads.
///
/// The `workload-began` event carries them to the checker, so the field names appear in event files.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Guarantees {
    /// The isolation level of transactions.
    #[serde(with = "level")]
    pub isolation: Level,
    /// Whether each read of a set or counter must see everything that was acknowledged before it.
    pub is_linearizable: bool,
    /// Whether a queue must not deliver a message again after its acknowledgement.
    pub is_once: bool,
    /// Whether a queue's clients implement `acknowledge`. The run sets this, not the parser.
    pub has_acknowledgements: bool,
    /// Whether a bank's balances may be negative.
    pub allows_negative: bool,
    /// Whether a bank's accounts are replicated on several machines, so that one may lag. The run sets this, not the
    /// parser.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub allows_lag: bool,
    /// How long a lease lasts after a request to acquire or renew it.
    pub ttl_ns: u64,
    /// Whether a lease's `acquire` returns fencing tokens, which must increase.
    pub has_tokens: bool,
}

/// Serializes an isolation level by its name. An empty name deserializes to the default level, because older event
/// files have that for workloads without transactions.
mod level {
    use serde::{Deserialize as _, Deserializer, Serializer, de::Error as _};

    use super::Level;

    pub fn serialize<S: Serializer>(level: &Level, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(level.as_str())
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Level, D::Error> {
        let name = String::deserialize(deserializer)?;
        if name.is_empty() { Ok(Level::default()) } else { name.parse().map_err(D::Error::custom) }
    }
}

/// Parses the `[workload.KIND]` tables, in the fixed order of their kinds. It accepts but skips the tables that a
/// workload parses itself, such as `[workload.operations]`.
pub fn read(file: &Fields<'_, '_>) -> Result<Vec<WorkloadTable>, PlanError> {
    let Some(spot) = file.spot("workload") else { return Ok(Vec::new()) };
    let tables = spot.fields("the table of workloads")?;
    let allowed: Vec<&str> = Kind::ALL.iter().map(|kind| kind.as_str()).chain(Installed::tables()).collect();
    tables.only(&allowed)?;
    if tables.spots().next().is_none() {
        return Err(spot.wrong_value("name a kind, as in [workload.queue]"));
    }

    let mut workloads = Vec::new();
    for kind in Kind::ALL {
        if let Some(spot) = tables.spot(kind.as_str()) {
            workloads.push(read_table(*kind, &spot)?);
        }
    }
    Ok(workloads)
}

/// Returns the `NAME` of each `[workload.NAME]` table in a system file, including `operations`.
pub fn table_names(file: &Fields<'_, '_>) -> Result<Vec<String>, PlanError> {
    Ok(parent_table(file)?.iter().flat_map(Fields::spots).map(|(_, spot)| spot.key.to_owned()).collect())
}

/// Returns the unparsed `[workload.NAME]` table, if the file has it, for a workload that parses its table itself.
pub fn spot<'a, 'i>(file: &Fields<'a, 'i>, name: &str) -> Result<Option<Spot<'a, 'i>>, PlanError> {
    Ok(parent_table(file)?.and_then(|tables| tables.spot(name)))
}

/// Returns the top-level `workload` table, whose entries are the `[workload.NAME]` tables, if the file has it.
fn parent_table<'a, 'i>(file: &Fields<'a, 'i>) -> Result<Option<Fields<'a, 'i>>, PlanError> {
    file.spot("workload").map(|spot| spot.fields("the table of workloads")).transpose()
}

/// Returns the keys with which a `[workload.KIND]` table states what the system guarantees, such as `isolation`.
pub fn guarantee_keys(kind: Kind) -> &'static [&'static str] {
    match kind {
        Kind::Transactions => &["isolation"],
        Kind::Queue => &[NO_REDELIVERY],
        Kind::Set | Kind::Counter => &["linearizable"],
        Kind::Bank => &["negative-balances"],
        Kind::Lease => &["ttl", "tokens"],
        _ => &[],
    }
}

/// Returns the `[workload.KIND]` table that a plan's run uses, or `None` if it uses none.
pub fn selected_table(plan: &Plan<Installed>) -> Option<&WorkloadTable> {
    select_table(plan, &mut stream(plan))
}

/// Returns the random stream for a plan's `[workload.KIND]` workload. Its first value selects which table the run uses.
pub fn stream(plan: &Plan<Installed>) -> Stream {
    Seed::new(plan.seed).split("workload").stream()
}

/// Selects the `[workload.KIND]` table for a plan's run: the one that the `workload` knob names, or else a random one
/// from `stream`. Returns `None` if the file has none, or if the `only-keys` knob restricts the run to `[client]`.
///
/// The random pick happens in every case, so the knobs don't affect the later values of `stream`.
pub fn select_table<'a>(plan: &'a Plan<Installed>, stream: &mut Stream) -> Option<&'a WorkloadTable> {
    let tables = &plan.setup.workload_tables;
    let by_seed = stream.pick(tables);
    if plan.knobs.get(knobs::ONLY_KEYS) && plan.setup.client.has_program() {
        return None;
    }
    // The knob counts from 1, and 0 leaves the choice to the seed.
    let by_knob = plan.knobs.get(knobs::WORKLOAD).checked_sub(1).and_then(|index| tables.get(index as usize));
    by_knob.or(by_seed)
}

/// Parses one `[workload.KIND]` table, and fills in the defaults for its kind.
fn read_table(kind: Kind, spot: &Spot<'_, '_>) -> Result<WorkloadTable, PlanError> {
    let fields = spot.fields(format!("the workload `{}`", kind.as_str()))?;
    validate_keys(kind, &fields)?;

    let command: Option<String> = fields.optional("command")?;
    let has_program = command.is_some();
    let commands = read_function_commands(kind, &fields, has_program)?;
    let guarantees = read_guarantees(kind, &fields)?;

    let every = fields.optional("every")?.unwrap_or(match kind {
        Kind::Lease => Nanos(guarantees.ttl_ns / 5),
        _ => Nanos::millis(200),
    });
    if every < Nanos::millis(1)
        && let Some(spot) = fields.spot("every").or(fields.spot("ttl"))
    {
        return Err(spot.wrong_value("it leaves less than 1ms between two operations"));
    }

    let clients = fields.optional("clients")?.unwrap_or(if kind == Kind::Transactions { 4 } else { 2 });
    if !(1..=CLIENTS_MAX).contains(&clients)
        && let Some(spot) = fields.spot("clients")
    {
        return Err(spot.wrong_value(format!("a workload has 1 to {CLIENTS_MAX} clients")));
    }
    let unstated_key = match kind {
        Kind::Set | Kind::Counter => Some("linearizable"),
        Kind::Queue if fields.spot(ONCE).is_none() => Some(NO_REDELIVERY),
        _ => None,
    };
    let unstated_key = unstated_key.filter(|key| fields.spot(key).is_none());
    Ok(WorkloadTable { kind, command, commands, clients, every, guarantees, unstated_key })
}

/// Rejects the keys in a `[workload.KIND]` table that don't apply to its kind, and a queue that sets both
/// `no-redelivery` and its alias.
fn validate_keys(kind: Kind, fields: &Fields<'_, '_>) -> Result<(), PlanError> {
    let mut allowed = vec!["command", "clients", "every"];
    allowed.extend(guarantee_keys(kind));
    allowed.extend(Function::for_workload(kind).iter().map(|function| function.as_str()));

    // Error messages list the allowed keys, so include the alias only if the table uses it.
    if kind == Kind::Queue && fields.spot(ONCE).is_some() {
        if fields.spot(NO_REDELIVERY).is_some() {
            let problem = format!("`{ONCE}` is an alias of `{NO_REDELIVERY}`, so remove one of them");
            return Err(fields.error(Problem::Conflict(problem)));
        }
        allowed.push(ONCE);
    }
    fields.only(&allowed)
}

/// Parses the shell command for each of a workload's functions. If `has_program` is true, one program implements them
/// all, and no such command is allowed. Otherwise, all are required except `acknowledge`.
fn read_function_commands(
    kind: Kind,
    fields: &Fields<'_, '_>,
    has_program: bool,
) -> Result<Vec<(Function, String)>, PlanError> {
    let conflict = |problem| Err(fields.error(Problem::Conflict(problem)));
    let mut commands = Vec::new();
    for function in Function::for_workload(kind) {
        let name = function.as_str();
        match fields.optional::<String>(name)? {
            Some(_) if has_program => return conflict(format!("`command` has all functions, so remove `{name}`")),
            Some(command) => commands.push((*function, command)),
            None if has_program || *function == Function::Acknowledge => {}
            None => return conflict(format!("the workload needs the command `{name}`, or a program as `command`")),
        }
    }
    Ok(commands)
}

/// Parses the keys with which a `[workload.KIND]` table states what the system guarantees. Transactions require
/// `isolation`, and a lease requires `ttl`.
fn read_guarantees(kind: Kind, fields: &Fields<'_, '_>) -> Result<Guarantees, PlanError> {
    let flag = |key| fields.optional::<bool>(key).map(Option::unwrap_or_default);
    let mut guarantees = Guarantees {
        is_linearizable: flag("linearizable")?,
        is_once: flag(NO_REDELIVERY)? || flag(ONCE)?,
        allows_negative: flag("negative-balances")?,
        has_tokens: flag("tokens")?,
        ..Guarantees::default()
    };
    if kind == Kind::Transactions {
        let level: String = fields.required("isolation", Some("isolation = \"serializable\""))?;
        let spot = fields.spot("isolation").expect("it was just read");
        guarantees.isolation = level.parse::<Level>().map_err(|why| spot.wrong_value(why))?;
    }
    if kind == Kind::Lease {
        guarantees.ttl_ns = fields.required::<Nanos>("ttl", Some("ttl = \"5s\""))?.0;
    }
    Ok(guarantees)
}

#[cfg(test)]
mod tests {
    use crate::spec::SystemFile;

    #[test]
    fn a_queue_takes_no_redelivery_or_its_alias() {
        let is_set = |lines: &str| {
            let text = format!("[node.db]\ncommand = 'x'\n[workload.queue]\ncommand = 'y'\n{lines}\n");
            SystemFile::parse(&text, ".").ok().map(|system| system.workload_tables[0].guarantees.is_once)
        };
        assert_eq!(is_set(""), Some(false));
        assert_eq!(is_set("no-redelivery = false"), Some(false));
        assert_eq!(is_set("no-redelivery = true"), Some(true));
        assert_eq!(is_set("once = true"), Some(true));
        assert_eq!(is_set("once = true\nno-redelivery = true"), None);
    }
}
