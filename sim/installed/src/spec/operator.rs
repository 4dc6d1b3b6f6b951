//! The `[role]`, `[admin.NAME]` and `[invariant.NAME]` tables, which describe the work of a system's operator.
//!
//! A *role* is a name, such as `leader`, for whichever machine a command prints. An *admin table* is a maintenance
//! task: a single command, or a *procedure* of several steps. An *invariant* is a command whose output must satisfy a
//! property. By default, these commands run on a separate machine that faults don't affect.

use harness::plan::{Field as _, Fields, Nanos, PlanError, Problem, Spot};
use serde::{Deserialize, Serialize};

use super::{
    Node, choices, keys,
    monitor::Monitor,
    operations,
    settings::{Variables, read_env, read_patterns},
};
use crate::migrate::system_file::key_or_holds;

/// The default for an invariant's `every` key, the time between two queries. An invariant with a longer interval is
/// assumed to be slow, and some extra queries skip it.
pub const DEFAULT_QUERY_INTERVAL: Nanos = Nanos::secs(5);

/// The default for `timeout` in `[admin.NAME]`: the time after which each command of that operator task is killed.
const DEFAULT_ADMIN_TIMEOUT: Nanos = Nanos::secs(30);

/// The hostname of the operator's machine, which runs the commands of roles, admin tables and invariants. Faults never
/// affect it.
pub const MACHINE: &str = "operator";

/// A value for a step's `node` that takes the machine from the context. In an admin procedure, it is the machine that
/// the procedure acts on. In a plan, it is the machine of the awaited event, or of the step that this one follows.
pub const SAME: &str = "same";

/// A value for a plan step's `node`: the machine that the last fault hit, among the steps that lead up to this one.
pub const FAULTED: &str = "faulted";

/// A value for the `node` of a step. In a plan, it means the peers of the [`FAULTED`] machine, and in a procedure those
/// of the procedure's target.
pub const OTHERS: &str = "others";

/// A value for a plan step's `node`: the machine of the last awaited event, among the steps that lead up to this one.
pub const REPORTER: &str = "reporter";

/// A value for a plan step's `node`: the machine that the last of those steps with a `node` named.
pub const PREVIOUS: &str = "previous";

/// Before any value of a plan step's `node`, this selects the next running machine of the same kind.
pub const NOT: &str = "not ";

/// The keywords that a procedure step's `node` accepts in addition to the names of machines, node tables and roles.
const RELATIVE_TARGETS: [&str; 3] = [SAME, OTHERS, "all"];

/// Values for a step's `node` that select the node that recently sent the most bytes to other nodes, and the runner-up.
/// A node or role with the same name takes precedence.
pub const BUSIEST_TARGETS: [&str; 2] = ["busiest", "second-busiest"];

/// The name of the scenario that generates upgrades and rollbacks.
pub const UPGRADE_SCENARIO: &str = "upgrade-rollback";

/// The commands with which Reenact manages and queries a system, as its operator would: roles, `[admin.NAME]` tasks,
/// invariants and `[workload.operations]`. By default, they run on a separate machine that faults don't affect.
#[derive(Clone, Debug, Default)]
pub struct Operator {
    /// The name and the definition of each role, such as `leader`.
    pub roles: Vec<(String, Role)>,
    pub monitor: Option<Monitor>,
    /// Whether a `[scenario.NAME]` table has a command.
    pub has_generators: bool,
    /// The operator tasks, in the order of their `[admin.NAME]` tables. A task can refer only to those before it.
    pub admins: Vec<Admin>,
    /// The invariants that are queried periodically during a run. Those with `survives` are in `states`, and appear
    /// here too only if they have further properties.
    pub invariants: Vec<Invariant>,
    /// The invariants with the `survives` property, whose output is compared across faults.
    pub states: Vec<StateInvariant>,
    /// The invariants that read the events of a run after its end. They need no machine during the run.
    pub event_invariants: Vec<EventInvariant>,
    /// The `[workload.operations]` table. Its commands run on the same machine as the admin commands.
    pub operations: Option<operations::OperationsTable>,
}

/// How a run finds the machine that has a role.
#[derive(Clone, Debug)]
pub enum Role {
    /// This command prints its name.
    Command(String),
    /// It is the one that last reported this event.
    Fact(String),
}

impl Role {
    pub fn fact(&self) -> Option<&str> {
        if let Self::Fact(name) = self { Some(name) } else { None }
    }
}

/// Parses `{ fact = "NAME" }`. Returns `None` if the value is no table.
pub(super) fn read_fact_table(spot: &Spot<'_, '_>) -> Result<Option<String>, PlanError> {
    let Ok(fields) = spot.fields(format!("`{}`", spot.key)) else { return Ok(None) };
    fields.only(&["fact"])?;
    fields.required("fact", Some("fact = \"elected\"")).map(Some)
}

/// An `[admin.NAME]` table: an operator task, given as a single command or as a procedure of several steps.
#[derive(Clone, Debug)]
pub struct Admin {
    /// The table's name, which also names the scenario that focuses on it.
    pub name: String,
    /// The machine, node table or role that the task acts on. By default, it is any machine that stores data.
    pub node: Option<String>,
    /// The steps of the procedure. A single command is represented as one `run` step.
    pub steps: Vec<ProcedureStep>,
    /// Whether the table is a single command. Commands run in the background, whereas a procedure runs to its end.
    pub is_command: bool,
    /// The minimum number of machines that a system needs for random plans to use this table.
    pub machines_min: u64,
    /// Whether random plans run this table. Otherwise, only procedures and hand-written plans use it.
    pub is_in_random_plans: bool,
    /// The time after which each of its commands is killed.
    pub timeout: Nanos,
    /// Whether the task is allowed to change the output of invariants with `survives`.
    pub changes_state: bool,
    /// Whether no other table may run at the same time.
    pub is_exclusive: bool,
    /// Whether the command changes all replicas or none, so that they must agree even before it is retried. `None`
    /// if the file does not say.
    pub atomic: Option<bool>,
    /// Whether a failure of the command only means that the system refused it.
    pub may_refuse: bool,
    /// Whether no machine may be rolled back once the table has begun.
    pub ends_rollback: bool,
    /// Whether the table needs a majority of its target's kind besides the target.
    pub keeps_majority: bool,
}

/// One step of an admin procedure, such as `{ do = "stop", node = "others" }`.
#[derive(Clone, Debug)]
pub struct ProcedureStep {
    /// The machines to act on: a machine, a node table, a role, `same`, `others` or `all`.
    pub node: String,
    pub action: ProcedureAction,
}

/// The action that a step of an admin procedure takes on its machines, as given by its `do` key.
#[derive(Clone, Debug)]
pub enum ProcedureAction {
    /// Repeats a command for each machine until it succeeds.
    Run(Command),
    /// Repeats a command for each machine until it succeeds. Unlike with `Run`, a command that never succeeds always
    /// counts as a bug in the system.
    Check(Command),
    /// Stops the programs cleanly. They stay down until a `start` step or the end of the procedure.
    Stop,
    /// Kills the programs. They stay down until a `start` step or the end of the procedure.
    Kill,
    /// Starts the programs with these extra environment variables, and waits until they are ready.
    Start(Variables),
    /// Stops the programs and starts them with these extra environment variables, one machine at a time.
    Restart(Variables),
    /// Removes the machines and their disks, until a `start` step replaces them with new ones.
    Lose {
        /// Whether acknowledged writes may be lost. If it is `None`, the run decides from the machines that remain.
        may_lose: Option<bool>,
    },
    /// Kills the programs, empties their disks, and runs `setup` again.
    Wipe {
        /// Whether acknowledged writes may be lost. If it is `None`, the run decides from the machines that remain.
        may_lose: Option<bool>,
    },
    /// Records the current data, so that a later `lose` or `wipe` step may lose only newer writes.
    Remember,
    /// Waits for this long.
    Wait(Nanos),
    /// Ends all faults, and lets the system run for this long without clients.
    Rest(Nanos),
    /// Runs an earlier admin table, given by its index in [`Operator::admins`], for each machine.
    Admin(usize),
}

/// A shell command from an admin table or an invariant. It acts on one machine, whose name it gets in `$NODE`.
#[derive(Clone, Debug)]
pub struct Command {
    /// The command line.
    pub text: String,
    /// Whether the command runs on `$NODE` itself, instead of on the separate machine for admin commands.
    pub is_local: bool,
}

/// An `[invariant.NAME]` table: a command that Reenact runs for each machine, and the properties that its output must
/// satisfy.
#[derive(Clone, Debug)]
pub struct Invariant {
    pub name: String,
    /// The command that queries one machine.
    pub command: Command,
    /// The properties that the command's output must satisfy.
    pub properties: Vec<Property>,
    /// The machine or node table to query. By default, all machines that store data are queried.
    pub node: Option<String>,
    /// The time between two periodic queries.
    pub every: Nanos,
}

/// An invariant with the `survives` property. Its command prints the system's state, which Reenact compares line by
/// line before and after faults.
#[derive(Clone, Debug)]
pub struct StateInvariant {
    /// The invariant, with only the properties that compare lines: `survives`, and possibly `equal-at-rest`.
    pub invariant: Invariant,
    /// Patterns for the lines to leave out of the comparison.
    pub ignore: Vec<String>,
}

/// An invariant with `property = "events"`: a program that reads a run's events, and names one that breaks its rule.
#[derive(Clone, Debug)]
pub struct EventInvariant {
    pub name: String,
    pub command: String,
}

impl EventInvariant {
    /// The value of the `property` key.
    pub const PROPERTY: &str = "events";

    /// Parses an `[invariant.NAME]` table. Returns `None` if it has other properties.
    fn read(spot: &Spot<'_, '_>) -> Result<Option<Self>, PlanError> {
        let fields = entry_fields(spot, "invariant", "revision")?;
        let Some(key) = key_or_holds(&fields, "property")? else { return Ok(None) };
        let properties = choices::one_or_many(key)?;
        if !properties.iter().all(|property| property.text("") == Ok(Self::PROPERTY)) {
            return Ok(None);
        }
        if let Some(spot) = ["node", "local", "every", "ignore"].into_iter().find_map(|key| fields.spot(key)) {
            return Err(
                spot.wrong_value("the command runs once, and reads the events of all machines; remove this key")
            );
        }
        let command = fields.required("command", Some("command = \"python3 leaders.py\""))?;
        Ok(Some(Self { name: spot.key.to_owned(), command }))
    }
}

impl StateInvariant {
    /// Whether the invariant also has `equal-at-rest`, so that all machines must print the same lines.
    pub fn requires_equal_replicas(&self) -> bool {
        self.invariant.properties.contains(&Property::EqualAtRest)
    }
}

/// A property that the output of an invariant's command must satisfy.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Property {
    /// The command exits successfully.
    Succeeds,
    /// The output is a number that never decreases on any one machine.
    NeverFalls,
    /// All machines print the same output once the faults are over.
    EqualAtRest,
    /// At most one machine at a time makes a given claim, such as being the leader for a term.
    AtMostOne,
    /// The printed lines are the same before and after a fault.
    Survives,
}

/// The name of each invariant property in the system file. The rows must be in the order of the variants, because
/// [`Property::as_str`] indexes them.
const PROPERTY_NAMES: [(&str, Property); 5] = [
    ("succeeds", Property::Succeeds),
    ("never-falls", Property::NeverFalls),
    ("equal-at-rest", Property::EqualAtRest),
    ("at-most-one", Property::AtMostOne),
    ("survives", Property::Survives),
];

impl Property {
    /// Returns the property's name in the system file, such as `never-falls`.
    pub const fn as_str(self) -> &'static str {
        PROPERTY_NAMES[self as usize].0
    }
}

impl Operator {
    /// Parses the invariants, roles, `[workload.operations]` and admin tables of a system file. Their `node` keys are
    /// checked against `nodes`.
    pub fn read(file: &Fields<'_, '_>, nodes: &[Node]) -> Result<Self, PlanError> {
        let mut operator = Self { monitor: Monitor::read(file)?, ..Self::default() };

        // A `node` key can name a node table, or a single one of its machines.
        let mut targets: Vec<String> = nodes.iter().map(|node| node.kind.clone()).collect();
        targets.dedup();
        targets.extend(nodes.iter().filter(|node| node.name != node.kind).map(|node| node.name.clone()));

        for spot in named_entries(file, "invariant", &[])? {
            match EventInvariant::read(&spot)? {
                Some(invariant) => operator.event_invariants.push(invariant),
                None => operator.add_invariant(&spot, &targets)?,
            }
        }

        let reserved: Vec<&str> = targets.iter().map(String::as_str).chain(RELATIVE_TARGETS).collect();
        for spot in named_entries(file, "role", &reserved)? {
            let role = match read_fact_table(&spot)? {
                Some(fact) => Role::Fact(fact),
                None => Role::Command(String::read(&spot)?),
            };
            operator.roles.push((spot.key.to_owned(), role));
        }
        // Unlike invariants, the remaining tables can also name a role.
        targets.extend(operator.roles.iter().map(|(name, _)| name.clone()));

        let has_state = !operator.states.is_empty();
        operator.operations = operations::OperationsTable::read(file, &targets, has_state)?;
        // An admin table gives its name to a scenario, so it cannot take that of a built-in one.
        for spot in
            named_entries(file, "admin", &["faults", UPGRADE_SCENARIO, harness::plan::vocabulary::HAND_WRITTEN])?
        {
            operator.admins.push(read_admin(&spot, &targets, &operator.admins)?);
        }

        if operator.is_needed() && nodes.iter().any(|node| node.name == MACHINE) {
            let problem = format!("admin commands run on a machine called `{MACHINE}`; give the node another name");
            return Err(file.error(Problem::Conflict(problem)));
        }
        Ok(operator)
    }

    /// Whether the file has a role, an `[admin.NAME]` table or an invariant, so that a run needs a separate machine for
    /// their commands.
    pub fn is_needed(&self) -> bool {
        !(self.roles.is_empty() && self.admins.is_empty() && self.invariants.is_empty() && self.states.is_empty())
            || self.monitor.is_some()
            || self.has_generators
    }

    /// Parses an `[invariant.NAME]` table, and adds it to `invariants`, to `states`, or to both.
    ///
    /// An invariant with `survives` is split. The properties that compare lines go to `states`. Only the others go to
    /// `invariants`, and are queried while faults are active.
    fn add_invariant(&mut self, spot: &Spot<'_, '_>, targets: &[String]) -> Result<(), PlanError> {
        let invariant = read_invariant(spot, targets)?;
        let ignore = spot.fields("")?.spot("ignore");
        if !invariant.properties.contains(&Property::Survives) {
            if let Some(spot) = ignore {
                return Err(spot.wrong_value("only `survives` compares lines; add it"));
            }
            self.invariants.push(invariant);
            return Ok(());
        }

        let (line_properties, other_properties): (Vec<_>, Vec<_>) = invariant
            .properties
            .iter()
            .partition(|property| matches!(property, Property::Survives | Property::EqualAtRest));
        if !other_properties.is_empty() {
            self.invariants.push(Invariant { properties: other_properties, ..invariant.clone() });
        }
        let invariant = Invariant { properties: line_properties, ..invariant };
        self.states.push(StateInvariant { invariant, ignore: read_patterns(ignore)? });
        Ok(())
    }

    /// Returns all invariants, including those with `survives`. An invariant that also has periodically checked
    /// properties appears twice, each time with some of its properties.
    pub fn all_invariants(&self) -> impl Iterator<Item = &Invariant> {
        self.invariants.iter().chain(self.states.iter().map(|state| &state.invariant))
    }
}

/// Returns the entries of the top-level table `table`, such as each `[admin.NAME]`, after validating their names.
///
/// The names appear in plans and in file names, so they are limited to letters, digits, `-` and `_`. They must not be
/// in `reserved`.
pub(super) fn named_entries<'a, 'i>(
    file: &Fields<'a, 'i>,
    table: &str,
    reserved: &[&str],
) -> Result<Vec<Spot<'a, 'i>>, PlanError> {
    let Some(spot) = file.spot(table) else { return Ok(Vec::new()) };
    let fields = spot.fields(format!("the table `{table}`"))?;
    let is_name_char = |c: char| c.is_ascii_alphanumeric() || c == '-' || c == '_';

    let mut entries = Vec::new();
    for (key, spot) in fields.spots() {
        if !spot.key.starts_with(|c: char| c.is_ascii_alphanumeric()) || !spot.key.chars().all(is_name_char) {
            return Err(fields.conflict(key, "needs names of letters, digits, `-` and `_`"));
        }
        if reserved.contains(&spot.key) {
            return Err(fields.conflict(key, &format!("cannot have `{}`, which has a meaning already", spot.key)));
        }
        entries.push(spot);
    }
    Ok(entries)
}

/// Returns the keys of one `[admin.NAME]` or `[invariant.NAME]` table, and rejects unknown ones. `table` is `admin` or
/// `invariant`, and `example` is a sample name for the error if the entry is not a table.
pub(super) fn entry_fields<'a, 'i>(
    spot: &Spot<'a, 'i>,
    table: &str,
    example: &str,
) -> Result<Fields<'a, 'i>, PlanError> {
    let fields = spot
        .fields(format!("the {table} `{}`", spot.key))
        .map_err(|_| spot.wrong_type(format!("a table, as in `[{table}.{example}]`")))?;
    fields.only(&keys::in_table(table))?;
    Ok(fields)
}

/// Parses the optional `node` key, which selects the machines to act on. It must be one of `targets`.
fn read_target(fields: &Fields<'_, '_>, targets: &[String]) -> Result<Option<String>, PlanError> {
    fields.spot("node").map(|spot| spot.word("node", targets).map(str::to_owned)).transpose()
}

/// Parses the `command` and `local` keys of an admin table, a procedure step or an invariant.
fn read_command(fields: &Fields<'_, '_>) -> Result<Command, PlanError> {
    let text = fields.required("command", Some("command = \"sh ask.sh $NODE\""))?;
    Ok(Command { text, is_local: fields.optional("local")?.unwrap_or(false) })
}

/// Parses an optional interval or timeout. Rejects values below 10 ms, with which a run would hardly advance.
pub fn read_duration(fields: &Fields<'_, '_>, key: &str, default: Nanos) -> Result<Nanos, PlanError> {
    let Some(spot) = fields.spot(key) else { return Ok(default) };
    let duration = Nanos::read(&spot)?;
    if duration < Nanos::millis(10) { Err(spot.wrong_value("the least is 10ms")) } else { Ok(duration) }
}

/// Parses an `[invariant.NAME]` table, except for its `ignore` key. Its `node` key must be one of `targets`.
fn read_invariant(spot: &Spot<'_, '_>, targets: &[String]) -> Result<Invariant, PlanError> {
    let fields = entry_fields(spot, "invariant", "revision")?;
    let property_key = key_or_holds(&fields, "property")?;
    let command = read_command(&fields)?;
    let properties = match property_key {
        Some(spot) => choices::one_or_many(spot)?.iter().map(read_property).collect::<Result<_, _>>()?,
        None => vec![Property::Succeeds],
    };
    Ok(Invariant {
        name: spot.key.to_owned(),
        command,
        properties,
        node: read_target(&fields, targets)?,
        every: read_duration(&fields, "every", DEFAULT_QUERY_INTERVAL)?,
    })
}

/// Parses one value of an invariant's `property` key, such as `never-falls`.
fn read_property(spot: &Spot<'_, '_>) -> Result<Property, PlanError> {
    let names = [&PROPERTY_NAMES.map(|(name, _)| name)[..], &[EventInvariant::PROPERTY]].concat();
    let name = spot.word("property", &names)?;
    match PROPERTY_NAMES.iter().find(|(known, _)| *known == name) {
        Some((_, property)) => Ok(*property),
        None => Err(spot.wrong_value("a command that reads events answers no query; give it a table of its own")),
    }
}

/// Parses an `[admin.NAME]` table. `targets` lists the machines, node tables and roles that it may name, and `earlier`
/// holds the admin tables that its steps may run.
fn read_admin(spot: &Spot<'_, '_>, targets: &[String], earlier: &[Admin]) -> Result<Admin, PlanError> {
    let fields = entry_fields(spot, "admin", "compact")?;
    let steps = match (fields.spot("steps"), fields.spot("command").or(fields.spot("local"))) {
        (None, _) => {
            vec![ProcedureStep { node: SAME.to_owned(), action: ProcedureAction::Run(read_command(&fields)?) }]
        }
        (Some(_), Some(command_key)) => return Err(command_key.wrong_value("a procedure has its commands in `steps`")),
        (Some(steps), None) => read_procedure(&steps, targets, earlier)?,
    };
    if let Some(atomic) = fields.spot("atomic").filter(|_| fields.spot("steps").is_some()) {
        return Err(atomic.wrong_value("only a `command` can be atomic; remove this key from the procedure"));
    }
    Ok(Admin {
        name: spot.key.to_owned(),
        node: read_target(&fields, targets)?,
        steps,
        is_command: fields.spot("steps").is_none(),
        machines_min: fields.optional("machines")?.unwrap_or(1),
        is_in_random_plans: fields.optional("drawn")?.unwrap_or(true),
        timeout: read_duration(&fields, "timeout", DEFAULT_ADMIN_TIMEOUT)?,
        changes_state: fields.optional("changes-state")?.unwrap_or(false),
        is_exclusive: fields.optional("exclusive")?.unwrap_or(false),
        atomic: fields.optional("atomic")?,
        may_refuse: fields.optional("may-refuse")?.unwrap_or(false),
        ends_rollback: fields.optional("ends-rollback")?.unwrap_or(false),
        keeps_majority: fields.optional("keeps-majority")?.unwrap_or(false),
    })
}

/// Parses the `steps` key of an admin table, which must not be empty. Besides `targets`, the `node` of a step may be
/// `same`, `others` or `all`.
fn read_procedure(list: &Spot<'_, '_>, targets: &[String], earlier: &[Admin]) -> Result<Vec<ProcedureStep>, PlanError> {
    let targets = [targets, &RELATIVE_TARGETS.map(str::to_owned)].concat();
    let steps: Vec<ProcedureStep> = list
        .items("a list of steps")?
        .map(|step| read_procedure_step(&step, &targets, earlier))
        .collect::<Result<_, _>>()?;
    if steps.is_empty() { Err(list.wrong_value("a procedure needs a step")) } else { Ok(steps) }
}

/// Parses one step of an admin procedure. Its `node` must be one of `targets`, and an `admin` step can run only one of
/// the `earlier` tables, which rules out recursion.
fn read_procedure_step(spot: &Spot<'_, '_>, targets: &[String], earlier: &[Admin]) -> Result<ProcedureStep, PlanError> {
    type ReadAction = fn(&Fields<'_, '_>, &[Admin]) -> Result<ProcedureAction, PlanError>;

    let mut fields = spot.fields("a step of a procedure")?;
    fields.required::<String>("do", Some(r#"{ do = "run", command = "sh repair.sh" }"#))?;
    let kind = fields.spot("do").expect("it was just read").word("step of a procedure", &keys::in_table("do"))?;
    fields.inside = format!("a `{kind}` step");

    let (allowed_keys, read_action): (&[&str], ReadAction) = match kind {
        "run" => (&["node", "command", "local"], |fields, _| read_command(fields).map(ProcedureAction::Run)),
        "check" => (&["node", "command", "local"], |fields, _| read_command(fields).map(ProcedureAction::Check)),
        "stop" => (&["node"], |_, _| Ok(ProcedureAction::Stop)),
        "kill" => (&["node"], |_, _| Ok(ProcedureAction::Kill)),
        "start" => (&["node", "env"], |fields, _| read_env(fields).map(ProcedureAction::Start)),
        "restart" => (&["node", "env"], |fields, _| read_env(fields).map(ProcedureAction::Restart)),
        "lose" => {
            (&["node", "may-lose"], |fields, _| Ok(ProcedureAction::Lose { may_lose: fields.optional("may-lose")? }))
        }
        "wipe" => {
            (&["node", "may-lose"], |fields, _| Ok(ProcedureAction::Wipe { may_lose: fields.optional("may-lose")? }))
        }
        "remember" => (&["node"], |_, _| Ok(ProcedureAction::Remember)),
        "wait" => (&["for"], |fields, _| fields.required("for", Some("for = \"2s\"")).map(ProcedureAction::Wait)),
        "rest" => (&["for"], |fields, _| fields.required("for", Some("for = \"5s\"")).map(ProcedureAction::Rest)),
        "admin" => (&["node", "name"], read_admin_action),
        other => unreachable!("the table has no step {other}"),
    };
    fields.only(&[&["do"], allowed_keys].concat())?;

    let node = read_target(&fields, targets)?.unwrap_or_else(|| SAME.to_owned());
    Ok(ProcedureStep { node, action: read_action(&fields, earlier)? })
}

/// Parses a `do = "admin"` step of a procedure, which runs another operator task. Its `name` must refer to one of the
/// `earlier` `[admin.NAME]` tables.
fn read_admin_action(fields: &Fields<'_, '_>, earlier: &[Admin]) -> Result<ProcedureAction, PlanError> {
    fields.required::<String>("name", Some("name = \"join\""))?;
    let names: Vec<&str> = earlier.iter().map(|admin| admin.name.as_str()).collect();
    let name = fields.spot("name").expect("it was just read").word("earlier admin table", &names)?;
    Ok(ProcedureAction::Admin(names.iter().position(|known| *known == name).expect("it was just found")))
}

impl ProcedureAction {
    /// Returns the action's name, as written in the `do` key.
    pub const fn name(&self) -> &'static str {
        match self {
            Self::Run(_) => "run",
            Self::Check(_) => "check",
            Self::Stop => "stop",
            Self::Kill => "kill",
            Self::Start(_) => "start",
            Self::Restart(_) => "restart",
            Self::Lose { .. } => "lose",
            Self::Wipe { .. } => "wipe",
            Self::Remember => "remember",
            Self::Wait(_) => "wait",
            Self::Rest(_) => "rest",
            Self::Admin(_) => "admin",
        }
    }
}
