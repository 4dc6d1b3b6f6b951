//! The `[monitor]` table: one program that reads a run's events as they occur, and evaluates properties.

use harness::plan::{Fields, PlanError};

use super::{
    keys,
    settings::{read_list, read_patterns},
};

/// The check that fails if the monitor's results do not go on after the faults.
pub const PROGRESS_CHECK: &str = "recovers";

#[derive(Clone, Debug)]
pub struct Monitor {
    pub command: String,
    pub properties: Vec<(String, PropertyKind)>,
    /// The admin tables whose machines the program chooses.
    pub restricts: Vec<String>,
    pub reads_log: bool,
    pub reads_files: bool,
}

/// When a property must hold.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PropertyKind {
    Invariant,
    Eventually,
    Sometimes,
}

const LISTS: [(&str, PropertyKind); 3] = [
    ("invariants", PropertyKind::Invariant),
    ("eventually", PropertyKind::Eventually),
    ("sometimes", PropertyKind::Sometimes),
];

impl Monitor {
    /// Whether a violation with this check comes from the monitor.
    pub fn reports(&self, check: &str) -> bool {
        check == PROGRESS_CHECK || self.properties.iter().any(|(name, _)| name == check)
    }

    pub fn read(file: &Fields<'_, '_>) -> Result<Option<Self>, PlanError> {
        let Some(spot) = file.spot("monitor") else { return Ok(None) };
        let fields = spot.fields("the table `monitor`")?;
        fields.only(&keys::in_table("monitor"))?;
        let mut properties: Vec<(String, PropertyKind)> = Vec::new();
        for (key, kind) in LISTS {
            for name in read_patterns(fields.spot(key))? {
                if properties.iter().any(|(other, _)| *other == name) {
                    return Err(spot.wrong_value(format!("two properties are called `{name}`; rename one")));
                }
                properties.push((name, kind));
            }
        }
        let tables = file.spot("admin").map(|admin| admin.fields("the table `admin`")).transpose()?;
        let tables: Vec<&str> = tables.iter().flat_map(Fields::spots).map(|(_, table)| table.key).collect();
        let restricts =
            read_list(fields.spot("restricts"), |item| item.word("admin table", &tables).map(String::from))?;
        if properties.is_empty() && restricts.is_empty() {
            return Err(spot.wrong_value("the monitor has nothing to check; name its `invariants`"));
        }
        let reads =
            read_list(fields.spot("reads"), |item| item.word("kind of event", &["log", "files"]).map(String::from))?;
        Ok(Some(Self {
            command: fields.required("command", Some("command = \"python3 monitor.py\""))?,
            properties,
            restricts,
            reads_log: reads.iter().any(|kind| kind == "log"),
            reads_files: reads.iter().any(|kind| kind == "files"),
        }))
    }
}
