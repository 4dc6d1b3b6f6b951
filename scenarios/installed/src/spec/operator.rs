//! The tables `role`, `admin` and `invariant`: what an operator does to a system, and what it asks of it.

use harness::plan::{Field as _, Fields, Nanos, PlanError, Problem, Spot};
use serde::{Deserialize, Serialize};

use super::{
    Node, aliases, choices, keys, operations,
    settings::{Variables, environment, texts},
};

/// The default time between two questions of an invariant. Users raise it for slow commands.
pub const USUAL_PERIOD: Nanos = Nanos::secs(5);

/// The name of the machine on which the commands of the tables `role`, `admin` and `invariant` run. No fault reaches
/// it.
pub const MACHINE: &str = "operator";

/// The machine that a procedure works on, or that of the fact or the step before a step.
pub const SAME: &str = "same";

/// The node that has sent the most bytes to other nodes of late, and the next one, unless the system file uses these
/// names.
pub const BY_TRAFFIC: [&str; 2] = ["busiest", "second-busiest"];

/// The scenario of upgrades.
pub const UPGRADE: &str = "upgrade-rollback";

/// The tables `role`, `admin` and `invariant` of a system file.
#[derive(Clone, Debug, Default)]
pub struct Operator {
    /// The name of each role, with the command that prints its machine.
    pub roles: Vec<(String, String)>,
    /// The commands and procedures.
    pub admins: Vec<Admin>,
    /// The invariants.
    pub invariants: Vec<Invariant>,
    /// The invariants whose answers survive.
    pub states: Vec<State>,
    /// The operations without a model, which the operator applies.
    pub operations: Option<operations::Table>,
}

/// A command or a procedure.
#[derive(Clone, Debug)]
pub struct Admin {
    /// The name of the table, which is also that of its scenario.
    pub name: String,
    /// The machine, the kind of machine or the role that the table works on. By default any machine with data.
    pub node: Option<String>,
    /// The steps. A command has one.
    pub moves: Vec<Move>,
    /// Whether the table is a single command, which runs beside other ones.
    pub is_command: bool,
    /// The fewest machines that the system must have.
    pub machines: u64,
    /// Whether random plans have this table. Otherwise it is a part of other procedures.
    pub is_drawn: bool,
    /// The time after which a command is killed.
    pub timeout: Nanos,
    /// Whether the table is meant to change the states that otherwise survive.
    pub changes_state: bool,
}

/// A step of a procedure.
#[derive(Clone, Debug)]
pub struct Move {
    /// The machines: a machine, a kind of machine, a role, `same`, `others` or `all`.
    pub node: String,
    /// The action.
    pub action: Do,
}

/// The action of a step of a procedure. `keys` describes them.
#[derive(Clone, Debug)]
pub enum Do {
    Run(Command),
    Check(Command),
    Stop,
    Kill,
    Start(Variables),
    Restart(Variables),
    Lose {
        may_lose: Option<bool>,
    },
    Wipe {
        may_lose: Option<bool>,
    },
    Remember,
    Wait(Nanos),
    /// An earlier table, by its position.
    Admin(usize),
}

/// A command about one machine.
#[derive(Clone, Debug)]
pub struct Command {
    /// The text for the shell.
    pub text: String,
    /// Whether the command runs on the machine that it is about, and not on that of the operator.
    pub is_local: bool,
}

/// A question to each machine.
#[derive(Clone, Debug)]
pub struct Invariant {
    /// The name of the invariant.
    pub name: String,
    /// The question.
    pub command: Command,
    /// The properties of the answers.
    pub holds: Vec<Property>,
    /// The machine or the kind of machine to ask. By default all with data.
    pub node: Option<String>,
    /// The time between two questions.
    pub every: Nanos,
}

/// An invariant whose answer survives. Its lines are compared one by one.
#[derive(Clone, Debug)]
pub struct State {
    /// The invariant, with `survives` and perhaps `equal-at-rest`.
    pub invariant: Invariant,
    /// The patterns of the lines that do not count.
    pub ignore: Vec<String>,
}

impl State {
    /// Whether all machines must print the same lines.
    pub fn has_equal_copies(&self) -> bool {
        self.invariant.holds.contains(&Property::EqualAtRest)
    }
}

/// A property of the answers to an invariant.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Property {
    Succeeds,
    NeverFalls,
    EqualAtRest,
    AtMostOne,
    Survives,
}

const PROPERTIES: [(&str, Property); 5] = [
    ("succeeds", Property::Succeeds),
    ("never-falls", Property::NeverFalls),
    ("equal-at-rest", Property::EqualAtRest),
    ("at-most-one", Property::AtMostOne),
    ("survives", Property::Survives),
];

impl Property {
    pub const fn as_str(self) -> &'static str {
        PROPERTIES[self as usize].0
    }
}

impl Operator {
    /// Reads the tables of a file with these machines.
    pub fn read(file: &Fields<'_, '_>, nodes: &[Node]) -> Result<Self, PlanError> {
        let mut operator = Self::default();
        let mut names: Vec<String> = nodes.iter().map(|node| node.kind.clone()).collect();
        names.dedup();
        names.extend(nodes.iter().filter(|node| node.name != node.kind).map(|node| node.name.clone()));
        for spot in named(file, "invariant", &[])? {
            operator.add_invariant(&spot, &names)?;
        }
        let taken: Vec<&str> = names.iter().map(String::as_str).chain([SAME, "others", "all"]).collect();
        for spot in named(file, "role", &taken)? {
            operator.roles.push((spot.key.to_owned(), String::read(&spot)?));
        }
        names.extend(operator.roles.iter().map(|(name, _)| name.clone()));
        operator.operations = operations::Table::read(file, &names, !operator.states.is_empty())?;
        for spot in named(file, "admin", &["faults", UPGRADE, harness::plan::vocabulary::HAND_WRITTEN])? {
            operator.admins.push(read_admin(&spot, &names, &operator.admins)?);
        }
        if operator.is_needed() && nodes.iter().any(|node| node.name == MACHINE) {
            let problem = format!("admin commands run on a machine called `{MACHINE}`; give the node another name");
            return Err(file.error(Problem::Conflict(problem)));
        }
        Ok(operator)
    }

    /// Whether the file has a role, an admin table or an invariant, and so needs the machine of the operator.
    pub fn is_needed(&self) -> bool {
        !(self.roles.is_empty() && self.admins.is_empty() && self.invariants.is_empty() && self.states.is_empty())
    }

    /// Adds an invariant. If its answer survives, the properties that compare lines go to its state, and only the
    /// others are asked for during the faults.
    fn add_invariant(&mut self, spot: &Spot<'_, '_>, names: &[String]) -> Result<(), PlanError> {
        let invariant = read_invariant(spot, names)?;
        let ignore = spot.fields("")?.spot("ignore");
        if !invariant.holds.contains(&Property::Survives) {
            self.invariants.push(invariant);
            return ignore.map_or(Ok(()), |spot| Err(spot.wrong_value("only `survives` compares lines; add it")));
        }
        let (of_lines, others): (Vec<_>, Vec<_>) =
            invariant.holds.iter().partition(|it| matches!(it, Property::Survives | Property::EqualAtRest));
        self.invariants.extend((!others.is_empty()).then(|| Invariant { holds: others, ..invariant.clone() }));
        self.states.push(State { invariant: Invariant { holds: of_lines, ..invariant }, ignore: texts(ignore)? });
        Ok(())
    }

    /// All invariants, with those whose answers survive.
    pub fn all_invariants(&self) -> impl Iterator<Item = &Invariant> {
        self.invariants.iter().chain(self.states.iter().map(|state| &state.invariant))
    }
}

/// The entries of a table. Their keys become parts of plans and of the names of files.
fn named<'a, 'i>(file: &Fields<'a, 'i>, table: &str, taken: &[&str]) -> Result<Vec<Spot<'a, 'i>>, PlanError> {
    let Some(spot) = file.spot(table) else { return Ok(Vec::new()) };
    let fields = spot.fields(format!("the table `{table}`"))?;
    let check = |(key, spot): (_, Spot<'a, 'i>)| {
        let is_plain = |c: char| c.is_ascii_alphanumeric() || c == '-' || c == '_';
        if !spot.key.starts_with(|c: char| c.is_ascii_alphanumeric()) || !spot.key.chars().all(is_plain) {
            return Err(fields.conflict(key, "needs names of letters, digits, `-` and `_`"));
        }
        if taken.contains(&spot.key) {
            return Err(fields.conflict(key, &format!("cannot have `{}`, which has a meaning already", spot.key)));
        }
        Ok(spot)
    };
    fields.spots().map(check).collect()
}

/// The keys of an entry of a table.
fn entry<'a, 'i>(spot: &Spot<'a, 'i>, table: &str, example: &str) -> Result<Fields<'a, 'i>, PlanError> {
    let fields = spot.fields(format!("the {table} `{}`", spot.key));
    let fields = fields.map_err(|_| spot.wrong_type(format!("a table, as in `[{table}.{example}]`")))?;
    fields.only(&keys::of(table)).map(|()| fields)
}

fn machines(fields: &Fields<'_, '_>, names: &[String]) -> Result<Option<String>, PlanError> {
    fields.spot("node").map(|spot| spot.word("node", names).map(str::to_owned)).transpose()
}

fn command(fields: &Fields<'_, '_>) -> Result<Command, PlanError> {
    let text = fields.required("command", Some("command = \"sh ask.sh $NODE\""))?;
    Ok(Command { text, is_local: fields.optional("local")?.unwrap_or(false) })
}

/// Reads a key with a time that must be at least 10 ms, because the run would otherwise stand still.
pub fn period(fields: &Fields<'_, '_>, key: &str, default: Nanos) -> Result<Nanos, PlanError> {
    match (fields.optional(key)?.unwrap_or(default), fields.spot(key)) {
        (time, Some(spot)) if time < Nanos::millis(10) => Err(spot.wrong_value("the least is 10ms")),
        (time, _) => Ok(time),
    }
}

fn read_invariant(spot: &Spot<'_, '_>, names: &[String]) -> Result<Invariant, PlanError> {
    let fields = entry(spot, "invariant", "revision")?;
    let property = |spot: Spot<'_, '_>| {
        let word = spot.word("property", &PROPERTIES.map(|(word, _)| word))?;
        Ok(PROPERTIES.iter().find(|(known, _)| *known == word).expect("it was just found").1)
    };
    let holds = aliases::spot(&fields, aliases::PROPERTY)?
        .map(|spot| choices::values(spot)?.into_iter().map(property).collect());
    Ok(Invariant {
        name: spot.key.to_owned(),
        command: command(&fields)?,
        holds: holds.unwrap_or(Ok(vec![Property::Succeeds]))?,
        node: machines(&fields, names)?,
        every: period(&fields, "every", USUAL_PERIOD)?,
    })
}

fn read_admin(spot: &Spot<'_, '_>, names: &[String], earlier: &[Admin]) -> Result<Admin, PlanError> {
    let fields = entry(spot, "admin", "compact")?;
    let moves = match (fields.spot("steps"), fields.spot("command").or(fields.spot("local"))) {
        (None, _) => vec![Move { node: SAME.to_owned(), action: Do::Run(command(&fields)?) }],
        (Some(_), Some(other)) => return Err(other.wrong_value("a procedure has its commands in `steps`")),
        (Some(steps), None) => {
            let names = [names, &[SAME, "others", "all"].map(str::to_owned)].concat();
            let moves = steps.items("a list of steps")?.map(|step| read_move(&step, &names, earlier));
            let moves = moves.collect::<Result<Vec<_>, _>>()?;
            if moves.is_empty() { Err(steps.wrong_value("a procedure needs a step")) } else { Ok(moves) }?
        }
    };
    Ok(Admin {
        name: spot.key.to_owned(),
        node: machines(&fields, names)?,
        moves,
        is_command: fields.spot("steps").is_none(),
        machines: fields.optional("machines")?.unwrap_or(1),
        is_drawn: fields.optional("drawn")?.unwrap_or(true),
        timeout: period(&fields, "timeout", Nanos::secs(30))?,
        changes_state: fields.optional("changes-state")?.unwrap_or(false),
    })
}

fn read_move(spot: &Spot<'_, '_>, names: &[String], earlier: &[Admin]) -> Result<Move, PlanError> {
    let mut fields = spot.fields("a step of a procedure")?;
    fields.required::<String>("do", Some(r#"{ do = "run", command = "sh repair.sh" }"#))?;
    let kind = fields.spot("do").expect("it was just read").word("step of a procedure", &keys::of("do"))?;
    fields.inside = format!("a `{kind}` step");
    type Read = fn(&Fields<'_, '_>, &[Admin]) -> Result<Do, PlanError>;
    let (own, action): (&[&str], Read) = match kind {
        "run" => (&["node", "command", "local"], |fields, _| command(fields).map(Do::Run)),
        "check" => (&["node", "command", "local"], |fields, _| command(fields).map(Do::Check)),
        "stop" => (&["node"], |_, _| Ok(Do::Stop)),
        "kill" => (&["node"], |_, _| Ok(Do::Kill)),
        "start" => (&["node", "env"], |fields, _| environment(fields).map(Do::Start)),
        "restart" => (&["node", "env"], |fields, _| environment(fields).map(Do::Restart)),
        "lose" => (&["node", "may-lose"], |fields, _| Ok(Do::Lose { may_lose: fields.optional("may-lose")? })),
        "wipe" => (&["node", "may-lose"], |fields, _| Ok(Do::Wipe { may_lose: fields.optional("may-lose")? })),
        "remember" => (&["node"], |_, _| Ok(Do::Remember)),
        "wait" => (&["for"], |fields, _| fields.required("for", Some("for = \"2s\"")).map(Do::Wait)),
        "admin" => (&["node", "name"], |fields, earlier| {
            fields.required::<String>("name", Some("name = \"join\""))?;
            let names: Vec<&str> = earlier.iter().map(|admin| &admin.name[..]).collect();
            let name = fields.spot("name").expect("it was just read").word("earlier admin table", &names)?;
            Ok(Do::Admin(names.iter().position(|known| *known == name).expect("it was just found")))
        }),
        other => unreachable!("the table has no step {other}"),
    };
    fields.only(&[&["do"], own].concat())?;
    Ok(Move { node: machines(&fields, names)?.unwrap_or_else(|| SAME.to_owned()), action: action(&fields, earlier)? })
}

impl Do {
    /// The value of `do`.
    pub const fn word(&self) -> &'static str {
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
            Self::Admin(_) => "admin",
        }
    }
}
