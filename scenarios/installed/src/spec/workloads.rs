//! The tables `[workload.KIND]` of the system file.

use harness::{
    Plan, Seed, Stream,
    plan::{Fields, Nanos, PlanError, Problem, Spot},
};
use histories::workload::{Kind, Level};
use serde::{Deserialize, Serialize};

use super::{Installed, declared::Registry as _, knobs};

/// The most workers of a workload.
const CLIENTS_MAX: u64 = 32;

/// A key of the queue, and its alias.
const NO_REDELIVERY: &str = "no-redelivery";
const ONCE: &str = "once";

/// The table of a workload.
#[derive(Clone, Debug)]
pub struct Table {
    pub kind: Kind,
    /// The program that has all functions, if they are no commands.
    pub command: Option<String>,
    pub commands: Vec<(Function, String)>,
    pub clients: u64,
    pub every: Nanos,
    pub promise: Promise,
}

/// A function that the user writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Function {
    Transact,
    Append,
    Follow,
    Put,
    Take,
    Acknowledge,
    Add,
    Read,
    Transfer,
    Acquire,
    Renew,
    Release,
    Submit,
    Completed,
}

impl Function {
    /// The functions of a workload. The first one writes.
    pub fn of(kind: Kind) -> &'static [Self] {
        match kind {
            Kind::Transactions => &[Self::Transact],
            Kind::Log => &[Self::Append, Self::Follow],
            Kind::Queue => &[Self::Put, Self::Take, Self::Acknowledge],
            Kind::Bank => &[Self::Transfer, Self::Read],
            Kind::Lease => &[Self::Acquire, Self::Renew, Self::Release],
            Kind::Jobs => &[Self::Submit, Self::Completed],
            _ => &[Self::Add, Self::Read],
        }
    }

    /// The name of the function in the system file, in Python and in histories.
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

/// The guarantees that the table of a workload states. A fact takes them to the checker.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Promise {
    /// The isolation level of transactions.
    #[serde(with = "level")]
    pub isolation: Level,
    /// Whether reads of a set or counter are fresh.
    pub is_linearizable: bool,
    /// Whether a queue delivers no message again.
    pub is_once: bool,
    /// Whether the workers of a queue have the function `acknowledge`.
    pub has_acknowledgements: bool,
    /// Whether a balance may be negative.
    pub allows_negative: bool,
    /// Whether several machines have the accounts of a bank, so that one may lag.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub allows_lag: bool,
    /// The time that a lease lasts.
    pub ttl_ns: u64,
    /// Whether `acquire` returns fencing tokens.
    pub has_tokens: bool,
}

/// The level in events. Earlier event files have an empty text for the workloads without one.
mod level {
    use serde::{Deserialize as _, Deserializer, Serializer, de::Error as _};

    use super::Level;

    pub fn serialize<S: Serializer>(level: &Level, to: S) -> Result<S::Ok, S::Error> {
        to.serialize_str(level.as_str())
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Level, D::Error> {
        let name = String::deserialize(from)?;
        if name.is_empty() { Ok(Level::default()) } else { name.parse().map_err(D::Error::custom) }
    }
}

/// Reads all tables.
pub fn read(file: &Fields<'_, '_>) -> Result<Vec<Table>, PlanError> {
    let Some(table) = file.spot("workload") else { return Ok(Vec::new()) };
    let tables = table.fields("the table of workloads")?;
    tables.only(&Kind::ALL.iter().map(|kind| kind.as_str()).chain(Installed::tables()).collect::<Vec<_>>())?;
    let all = Kind::ALL.iter().filter_map(|kind| Some(read_one(*kind, &tables.spot(kind.as_str())?)));
    let all: Vec<Table> = all.collect::<Result<_, _>>()?;
    if tables.spots().next().is_none() {
        Err(table.wrong_value("name a kind, as in [workload.queue]"))
    } else {
        Ok(all)
    }
}

/// The names of all tables below `workload`.
pub fn names(file: &Fields<'_, '_>) -> Result<Vec<String>, PlanError> {
    Ok(all_tables(file)?.iter().flat_map(Fields::spots).map(|(_, spot)| spot.key.to_owned()).collect())
}

/// The place of the table `[workload.NAME]`, if the file has it.
pub fn spot<'a, 'i>(file: &Fields<'a, 'i>, name: &str) -> Result<Option<Spot<'a, 'i>>, PlanError> {
    Ok(all_tables(file)?.and_then(|tables| tables.spot(name)))
}

fn all_tables<'a, 'i>(file: &Fields<'a, 'i>) -> Result<Option<Fields<'a, 'i>>, PlanError> {
    file.spot("workload").map(|spot| spot.fields("the table of workloads")).transpose()
}

/// Returns the keys with which the table of a workload says what the system guarantees.
pub fn guarantees(kind: Kind) -> &'static [&'static str] {
    match kind {
        Kind::Transactions => &["isolation"],
        Kind::Queue => &[NO_REDELIVERY],
        Kind::Set | Kind::Counter => &["linearizable"],
        Kind::Bank => &["negative-balances"],
        Kind::Lease => &["ttl", "tokens"],
        _ => &[],
    }
}

/// Returns the workload of a run, if it has one beside the operations on keys.
pub fn drawn(plan: &Plan<Installed>) -> Option<&Table> {
    draw(plan, &mut stream(plan))
}

/// Returns the random numbers of the workload of a run. The first one chooses it.
pub fn stream(plan: &Plan<Installed>) -> Stream {
    Seed::new(plan.seed).split("workload").stream()
}

/// Chooses the workload of a run with the random numbers of `stream`, unless a knob names it.
pub fn draw<'a>(plan: &'a Plan<Installed>, stream: &mut Stream) -> Option<&'a Table> {
    let by_seed = stream.pick(&plan.setup.workload_tables);
    let by_knob =
        plan.knobs.get(knobs::WORKLOAD).checked_sub(1).and_then(|at| plan.setup.workload_tables.get(at as usize));
    let is_left_out = plan.knobs.get(knobs::ONLY_KEYS) && plan.setup.client.has_program();
    by_knob.or(by_seed).filter(|_| !is_left_out)
}

fn read_one(kind: Kind, spot: &Spot<'_, '_>) -> Result<Table, PlanError> {
    let fields = spot.fields(format!("the workload `{}`", kind.as_str()))?;
    let functions = Function::of(kind).iter().map(|function| function.as_str());
    let mut keys: Vec<&str> = vec!["command", "clients", "every"];
    keys.extend(guarantees(kind));
    keys.extend(functions);
    // Errors list the allowed keys, so the alias joins them only if the table uses it.
    if kind == Kind::Queue && fields.spot(ONCE).is_some() {
        if fields.spot(NO_REDELIVERY).is_some() {
            let problem = format!("`{ONCE}` is an alias of `{NO_REDELIVERY}`, so remove one of them");
            return Err(fields.error(Problem::Conflict(problem)));
        }
        keys.push(ONCE);
    }
    fields.only(&keys)?;
    let command: Option<String> = fields.optional("command")?;
    let mut commands = Vec::new();
    for function in Function::of(kind) {
        let name = function.as_str();
        let conflict = |problem| Err(fields.error(Problem::Conflict(problem)));
        match (fields.optional::<String>(name)?, &command) {
            (Some(_), Some(_)) => return conflict(format!("`command` has all functions, so remove `{name}`")),
            (Some(text), None) => commands.push((*function, text)),
            (None, None) if *function != Function::Acknowledge => {
                return conflict(format!("the workload needs the command `{name}`, or a program as `command`"));
            }
            (None, _) => {}
        }
    }
    let promise = read_promise(kind, &fields)?;
    let every = fields.optional("every")?.unwrap_or(match kind {
        Kind::Lease => Nanos(promise.ttl_ns / 5),
        _ => Nanos::millis(200),
    });
    if let Some(spot) = fields.spot("every").or(fields.spot("ttl")).filter(|_| every < Nanos::millis(1)) {
        return Err(spot.wrong_value("it leaves less than 1ms between two operations"));
    }
    let clients = fields.optional("clients")?.unwrap_or(if kind == Kind::Transactions { 4 } else { 2 });
    if let Some(spot) = fields.spot("clients").filter(|_| !(1..=CLIENTS_MAX).contains(&clients)) {
        return Err(spot.wrong_value(format!("a workload has 1 to {CLIENTS_MAX} clients")));
    }
    Ok(Table { kind, command, commands, clients, every, promise })
}

fn read_promise(kind: Kind, fields: &Fields<'_, '_>) -> Result<Promise, PlanError> {
    let flag = |key| fields.optional::<bool>(key).map(Option::unwrap_or_default);
    let mut promise = Promise {
        is_linearizable: flag("linearizable")?,
        is_once: flag(NO_REDELIVERY)? || flag(ONCE)?,
        allows_negative: flag("negative-balances")?,
        has_tokens: flag("tokens")?,
        ..Promise::default()
    };
    if kind == Kind::Transactions {
        let level: String = fields.required("isolation", Some("isolation = \"serializable\""))?;
        let spot = fields.spot("isolation").expect("it was just read");
        promise.isolation = level.parse::<Level>().map_err(|why| spot.wrong_value(why))?;
    }
    if kind == Kind::Lease {
        promise.ttl_ns = fields.required::<Nanos>("ttl", Some("ttl = \"5s\""))?.0;
    }
    Ok(promise)
}

#[cfg(test)]
mod tests {
    use crate::spec::SystemFile;

    #[test]
    fn a_queue_takes_no_redelivery_or_its_alias() {
        let is_set = |lines: &str| {
            let text = format!("[node.db]\ncommand = 'x'\n[workload.queue]\ncommand = 'y'\n{lines}\n");
            SystemFile::parse(&text, ".").ok().map(|system| system.workload_tables[0].promise.is_once)
        };
        assert_eq!(is_set(""), Some(false));
        assert_eq!(is_set("no-redelivery = false"), Some(false));
        assert_eq!(is_set("no-redelivery = true"), Some(true));
        assert_eq!(is_set("once = true"), Some(true));
        assert_eq!(is_set("once = true\nno-redelivery = true"), None);
    }
}
