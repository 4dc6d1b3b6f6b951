//! Value types and parsers that several tables of the system file share: enumerations, users, environment variables and
//! lists of patterns.

use std::sync::Arc;

use harness::plan::{Field as _, Fields, PlanError, Spot};

use super::container::Container;

/// Environment variables, as `(name, value)` pairs.
pub type Variables = Vec<(String, String)>;

harness::closed_list! {
    /// How much of the clients' data a node stores. This is the value of its `stores` key.
    StoredData, "share of the data", "all|part|nothing" {
        /// The node is a full replica.
        All = "all",
        /// The node is a shard. All shards together store every key.
        Part = "part",
        /// The node stores no keys, so clients do not query it.
        Nothing = "nothing",
    }
    /// A node's restart policy: which exits of its program lead to a restart instead of failing the run. A crash by a
    /// signal fails the run under every policy.
    Restart, "restart policy", "never|on-failure|always" {
        /// No exit is allowed.
        Never = "never",
        /// The program is restarted if it exits with a non-zero status.
        OnFailure = "on-failure",
        /// The program is restarted after every exit.
        Always = "always",
    }
    /// A feature of the search (the generator of random plans) that the `without` key in `[run]` can turn off.
    SearchPart, "part of the search", "slow-syncs|composed-faults|aimed-faults|early-ends|crash-points|overlapping-work|rotations|checks|hot-loads|idling|forks|thread-holds|split-writes|duplicates|rounds|sweeps|delays|failed-calls|long-holds|lags-and-overlaps|calm-periods" {
        /// Syncs take simulated time, instead of being instant.
        SlowSyncs = "slow-syncs",
        /// Faults are combined: one is injected while another is still active, or right after it.
        ComposedFaults = "composed-faults",
        /// Recording runs collect file operations, log lines and functions, so that faults can target them.
        AimedFaults = "aimed-faults",
        /// A run may end before `time`, once its steps and faults are over.
        EarlyEnds = "early-ends",
        /// Plans with short rounds work through the crash points: they crash a machine right after each kind of file
        /// operation.
        CrashPoints = "crash-points",
        /// An activity, such as an admin command, starts while a thread that does other work is suspended at a file
        /// operation.
        Pairs = "overlapping-work",
        /// Plans take down one leader after another.
        Rotations = "rotations",
        /// Plans have `check` steps, which verify the data in mid-run, and `ask` steps, which query the invariants
        /// before a crash.
        Checks = "checks",
        /// Plans may use hot keys, higher request rates and extra clients.
        HotLoads = "hot-loads",
        /// Plans may leave the system without client requests for minutes after a fault.
        Idling = "idling",
        /// Python scripts are forked from a process that already imported their libraries.
        Forks = "forks",
        /// Plans suspend a single thread when it reaches a function.
        Holds = "thread-holds",
        /// Long TCP writes arrive in pieces, and a connection can break between two pieces.
        SplitWrites = "split-writes",
        /// Some UDP datagrams arrive twice.
        Duplicates = "duplicates",
        /// Long plans are built from rounds, each of which combines a cluster condition, an activity and a fault. They
        /// are used despite `without` if no other family of plans suits the system.
        Rounds = "rounds",
        /// Plans test the effect of a power loss at many earlier points of one run.
        Sweeps = "sweeps",
        /// Threads are delayed and stalled, as on a busy host.
        Delays = "delays",
        /// Single system calls fail with an error.
        FailedCalls = "failed-calls",
        /// A thread may be suspended for more than 250 ms, and further steps may run in the meantime.
        LongHolds = "long-holds",
        /// A third of a cluster's plans let a machine lag, or let operations overlap.
        LagsAndOverlaps = "lags-and-overlaps",
        /// In some plans, fresh clients work after all faults and checks, and each call must get an answer.
        CalmPeriods = "calm-periods",
    }
}

/// The context in which the commands of a node or of the client run: the user, the environment variables and,
/// optionally, a container image.
#[derive(Clone, Debug, Default)]
pub struct Login {
    /// The user ID. It is 0 for root, and also with an image, where [`Container::user`] applies instead.
    pub user: u32,
    /// The `env` key. Values may refer to other variables, as in `/opt/db/bin:$PATH`.
    pub env: Variables,
    /// The `literal-env` key of a table without an image.
    pub literal_env: Variables,
    /// The image in which the commands run, with its settings. An image defines its own users.
    pub container: Option<Arc<Container>>,
}

impl Login {
    /// Parses the `user` and `env` keys and the container keys of a node's or the client's table.
    pub fn read(table: &Fields<'_, '_>) -> Result<Self, PlanError> {
        let container = Container::read(table)?.map(Arc::new);
        let user = match table.spot("user") {
            Some(spot) if container.is_none() => read_user_id(&spot)?,
            _ => 0,
        };
        let literal_env = if container.is_none() { read_variable_table(table, "literal-env")? } else { Vec::new() };
        Ok(Self { user, env: read_env(table)?, literal_env, container })
    }
}

/// Parses the environment variables in a table's `env` key. Returns an empty list if the key is absent.
pub fn read_env(table: &Fields<'_, '_>) -> Result<Variables, PlanError> {
    read_variable_table(table, "env")
}

/// Parses the environment variables under `key`. Returns an empty list if the key is absent.
pub fn read_variable_table(table: &Fields<'_, '_>, key: &str) -> Result<Variables, PlanError> {
    let Some(spot) = table.spot(key) else { return Ok(Vec::new()) };
    spot.fields("the table of variables")?.spots().map(|(_, spot)| read_variable(&spot)).collect()
}

/// Parses a TOML key and its value as an environment variable. Rejects those that a process environment cannot hold.
pub fn read_variable(spot: &Spot<'_, '_>) -> Result<(String, String), PlanError> {
    let value = read_scalar(spot)?;
    if spot.key.is_empty() || spot.key.contains(['=', '\0']) || value.contains('\0') {
        return Err(spot.wrong_value("a variable needs a name without `=`, and has no zero byte"));
    }
    Ok((spot.key.to_owned(), value))
}

/// Parses a `user` key into a user ID. The value is either a number, or the name of an account that exists on the
/// simulated machines.
fn read_user_id(spot: &Spot<'_, '_>) -> Result<u32, PlanError> {
    let name = read_scalar(spot)?;
    if let Some((_, id)) = machine::users().find(|(account, _)| *account == name) {
        return Ok(id);
    }
    if let Ok(id) = name.parse::<u16>() {
        return Ok(u32::from(id));
    }
    let accounts = machine::users().map(|(account, _)| account.to_owned());
    Err(spot.unknown("user", &name, accounts.chain(["a number".to_owned()]).collect()))
}

/// Reads a TOML string, number or boolean as text. Numbers and booleans keep the spelling that they have in the file.
pub fn read_scalar(spot: &Spot<'_, '_>) -> Result<String, PlanError> {
    let value = spot.value.get_ref();
    if value.is_integer() || value.is_float() || value.is_bool() {
        return Ok(spot.context.text[spot.value.span()].to_owned());
    }
    String::read(spot)
}

/// Parses an optional key that holds one string or a list of strings, usually patterns such as `alarms`. Rejects blank
/// strings, which would match everything.
pub fn read_patterns(spot: Option<Spot<'_, '_>>) -> Result<Vec<String>, PlanError> {
    read_list(spot, read_pattern)
}

/// Parses a string that must not be blank.
pub fn read_pattern(spot: &Spot<'_, '_>) -> Result<String, PlanError> {
    match spot.text("a text")? {
        text if text.trim().is_empty() => Err(spot.wrong_value("an empty text matches everything")),
        text => Ok(text.to_owned()),
    }
}

/// Parses each item of an optional list with `read_item`. A single string counts as a list of one item, and an absent
/// key as an empty list.
pub fn read_list<T>(
    spot: Option<Spot<'_, '_>>,
    read_item: impl Fn(&Spot<'_, '_>) -> Result<T, PlanError>,
) -> Result<Vec<T>, PlanError> {
    let Some(spot) = spot else { return Ok(Vec::new()) };
    let items: Vec<_> = if spot.text("").is_ok() { vec![spot] } else { spot.items("a list of texts")?.collect() };
    items.iter().map(read_item).collect()
}
