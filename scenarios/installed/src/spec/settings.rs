//! The values that several tables of the system file share: closed lists of words, users, variables and lists of texts.

use std::sync::Arc;

use harness::plan::{Field as _, Fields, PlanError, Spot};

use super::container::Container;

/// Variables of commands, with their values.
pub type Variables = Vec<(String, String)>;

harness::closed_list! {
    /// The data of clients that a machine has.
    Holds, "share of the data", "all|part|nothing" {
        /// The machine has a whole copy of the data.
        All = "all",
        /// The machine has some keys. All machines with a part together have every key.
        Part = "part",
        /// The machine has no key. Clients do not ask it.
        Nothing = "nothing",
    }
    /// The exits after which a program starts again, and which are no failures. A crash by a signal always is a
    /// failure.
    Restart, "restart policy", "never|on-failure|always" {
        /// No exit is allowed.
        Never = "never",
        /// The program starts again after an exit with a status other than 0.
        OnFailure = "on-failure",
        /// The program starts again after every exit.
        Always = "always",
    }
    /// The parts of the search that random plans can do without.
    SearchPart, "part of the search", "slow-syncs|composed-faults|aimed-faults|flapping|early-ends|crash-points|pairs|rotations|checks|hot-loads|idling|forks|holds|split-writes|duplicates|rounds|sweeps|delays|failed-calls|long-holds" {
        /// Syncs take time.
        SlowSyncs = "slow-syncs",
        /// Faults during a condition, and second faults.
        ComposedFaults = "composed-faults",
        /// Faults at the events that a recording run has found.
        AimedFaults = "aimed-faults",
        /// No plan has this part. Released system files may name it.
        Flapping = "flapping",
        /// A run ends when nothing more can happen.
        EarlyEnds = "early-ends",
        /// Plans that go through the crash points.
        CrashPoints = "crash-points",
        /// Activities that begin while a thread is held at a file operation.
        Pairs = "pairs",
        /// Plans that take one leader away after the other.
        Rotations = "rotations",
        /// Checks of the data during a run, and questions before crashes.
        Checks = "checks",
        /// Hot keys, high rates and further clients.
        HotLoads = "hot-loads",
        /// Minutes without clients after a fault.
        Idling = "idling",
        /// Scripts in Python start by `fork`.
        Forks = "forks",
        /// Plans that hold threads at functions.
        Holds = "holds",
        /// Long writes to TCP arrive in pieces, and connections break between them.
        SplitWrites = "split-writes",
        /// Datagrams arrive twice.
        Duplicates = "duplicates",
        /// Plans of the grammar, unless the system has no other family.
        Rounds = "rounds",
        /// Plans that check many power losses after one run.
        Sweeps = "sweeps",
        /// Delays of threads, and switches at wake-ups and unlocks.
        Delays = "delays",
        /// Calls that fail.
        FailedCalls = "failed-calls",
        /// Holds of more than a quarter of a second, and all that happens during them.
        LongHolds = "long-holds",
    }
}

/// The user and the variables of commands.
#[derive(Clone, Debug, Default)]
pub struct Login {
    /// The number of the user.
    pub user: u32,
    /// The variables. Their values may name other variables.
    pub env: Variables,
    /// The image in which the commands run. It has users of its own.
    pub container: Option<Arc<Container>>,
}

impl Login {
    pub fn read(table: &Fields<'_, '_>) -> Result<Self, PlanError> {
        let container = Container::read(table)?.map(Arc::new);
        let user = table.spot("user").filter(|_| container.is_none()).map_or(Ok(0), |spot| user(&spot))?;
        Ok(Self { user, env: environment(table)?, container })
    }
}

/// The key `env` of a table.
pub fn environment(table: &Fields<'_, '_>) -> Result<Variables, PlanError> {
    let Some(spot) = table.spot("env") else { return Ok(Vec::new()) };
    spot.fields("the table of variables")?.spots().map(|(_, spot)| variable(&spot)).collect()
}

/// A variable with its value.
pub fn variable(spot: &Spot<'_, '_>) -> Result<(String, String), PlanError> {
    let value = word(spot)?;
    if spot.key.is_empty() || spot.key.contains(['=', '\0']) || value.contains('\0') {
        return Err(spot.wrong_value("a variable needs a name without `=`, and has no zero byte"));
    }
    Ok((spot.key.to_owned(), value))
}

/// The number of a user.
fn user(spot: &Spot<'_, '_>) -> Result<u32, PlanError> {
    let name = word(spot)?;
    let known = machine::users().find(|(known, _)| *known == name).map(|(_, number)| number);
    known.or(name.parse::<u16>().ok().map(u32::from)).ok_or_else(|| {
        let names = machine::users().map(|(name, _)| name.to_owned());
        spot.unknown("user", &name, names.chain(["a number".to_owned()]).collect())
    })
}

/// A string, or a number or boolean as it stands in the file.
pub fn word(spot: &Spot<'_, '_>) -> Result<String, PlanError> {
    let value = spot.value.get_ref();
    if value.is_integer() || value.is_float() || value.is_bool() {
        return Ok(spot.context.text[spot.value.span()].to_owned());
    }
    String::read(spot)
}

/// A list of texts that are not empty.
pub fn texts(spot: Option<Spot<'_, '_>>) -> Result<Vec<String>, PlanError> {
    list(spot, |item| match item.text("a text")? {
        text if text.trim().is_empty() => Err(item.wrong_value("an empty text matches everything")),
        text => Ok(text.to_owned()),
    })
}

/// The values of a list of texts. A single text counts as a list.
pub fn list<T>(
    spot: Option<Spot<'_, '_>>,
    read: impl Fn(&Spot<'_, '_>) -> Result<T, PlanError>,
) -> Result<Vec<T>, PlanError> {
    let Some(spot) = spot else { return Ok(Vec::new()) };
    let items: Vec<_> = if spot.text("").is_ok() { vec![spot] } else { spot.items("a list of texts")?.collect() };
    items.iter().map(read).collect()
}
