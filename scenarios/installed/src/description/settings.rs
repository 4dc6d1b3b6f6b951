//! The keys of the system file that [`Description`](super::Description) has no fields for.
//!
//! Programs of users build and match its types, so these cannot grow.

use harness::plan::{Field as _, Fields, PlanError, Size, Spot};

harness::closed_list! {
    /// The data of clients that a machine has.
    Holds, "share of the data", "all|part|nothing" {
        /// A whole copy.
        All = "all",
        /// Some keys. All such machines together have every key.
        Part = "part",
        /// No key. Clients do not ask it.
        Nothing = "nothing",
    }
}

/// Further keys of a system file.
#[derive(Clone, Debug)]
pub struct Settings {
    /// Those of each machine with a program.
    pub nodes: Vec<NodeSettings>,
    /// The user and the variables of the client.
    pub client: Login,
    /// Whether each read must see all writes that were confirmed before it.
    pub are_reads_fresh: bool,
    /// Whether random plans have steps.
    pub has_faults: bool,
    /// Parts of the fingerprints of known failures.
    pub known: Vec<String>,
    /// The limit of all files.
    pub disk_space: Size,
    /// The limit of all logs.
    pub log_space: Size,
}

/// Further keys of a node.
#[derive(Clone, Debug)]
pub struct NodeSettings {
    /// The name of its table, which machines of one kind share.
    pub kind: String,
    /// The user and the variables of its commands.
    pub login: Login,
    /// The data that it has.
    pub holds: Holds,
    /// The patterns of its log files.
    pub logs: Vec<String>,
}

/// The user and the variables of commands.
#[derive(Clone, Debug, Default)]
pub struct Login {
    /// The number of the user.
    pub user: u32,
    /// The variables. Their values may name other variables.
    pub env: Vec<(String, String)>,
}

impl Settings {
    /// Reads the keys of the tables `client` and `run`.
    pub fn read(
        nodes: Vec<NodeSettings>,
        client: Option<&Fields<'_, '_>>,
        run: Option<&Fields<'_, '_>>,
    ) -> Result<Self, PlanError> {
        let of_run = |key| run.and_then(|run| run.spot(key));
        let size = |key, default| of_run(key).map_or(Ok(default), |spot| Size::read(&spot));
        Ok(Self {
            // A single machine has no copy that could lag behind.
            are_reads_fresh: nodes.len() == 1 && client.is_some_and(|client| client.spot("linearizable").is_none()),
            nodes,
            client: client.map(Login::read).transpose()?.unwrap_or_default(),
            has_faults: of_run("faults").is_none() || !texts(of_run("faults"))?.is_empty(),
            known: texts(of_run("known"))?,
            disk_space: size("disk-space", Size(1 << 30))?,
            log_space: size("log-space", Size(32 << 20))?,
        })
    }

    /// The machines that have data, by position.
    pub fn holders(&self) -> Vec<usize> {
        (0..self.nodes.len()).filter(|node| self.nodes[*node].holds != Holds::Nothing).collect()
    }
}

impl NodeSettings {
    /// Reads the keys of the node with this name.
    pub fn read(kind: &str, node: &Fields<'_, '_>) -> Result<Self, PlanError> {
        let holds = node.optional("holds")?.unwrap_or(Holds::All);
        Ok(Self { kind: kind.to_owned(), login: Login::read(node)?, holds, logs: texts(node.spot("logs"))? })
    }
}

impl Login {
    fn read(table: &Fields<'_, '_>) -> Result<Self, PlanError> {
        let mut env = Vec::new();
        if let Some(spot) = table.spot("env") {
            for (_, variable) in spot.fields("the table of variables")?.spots() {
                let value = word(&variable)?;
                if variable.key.is_empty() || variable.key.contains(['=', '\0']) || value.contains('\0') {
                    return Err(variable.wrong_value("a variable needs a name without `=`, and has no zero byte"));
                }
                env.push((variable.key.to_owned(), value));
            }
        }
        Ok(Self { user: table.spot("user").map_or(Ok(0), |spot| user(&spot))?, env })
    }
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
fn word(spot: &Spot<'_, '_>) -> Result<String, PlanError> {
    let value = spot.value.get_ref();
    if value.is_integer() || value.is_float() || value.is_bool() {
        return Ok(spot.context.text[spot.value.span()].to_owned());
    }
    String::read(spot)
}

/// A list of texts. A single text counts as a list.
pub fn texts(spot: Option<Spot<'_, '_>>) -> Result<Vec<String>, PlanError> {
    let Some(spot) = spot else { return Ok(Vec::new()) };
    let items: Vec<_> = if spot.text("").is_ok() { vec![spot] } else { spot.items("a list of texts")?.collect() };
    let text = |item: &Spot<'_, '_>| match item.text("a text")? {
        text if text.trim().is_empty() => Err(item.wrong_value("an empty text matches everything")),
        text => Ok(text.to_owned()),
    };
    items.iter().map(text).collect()
}
