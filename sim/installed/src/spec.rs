//! The system file: the TOML file that describes a system's machines and programs, its clients, and the limits of a
//! run.
//!
//! `file` loads the file, and `read` parses its text once into a [`SystemFile`], which plans, runs and commands share.
//! Most other modules parse one TOML table or key. `steps` and `knobs` define what a plan can contain, `obligations`
//! lists what runs must exercise before a pass counts, and `setup` embeds the system file in a plan.
//!
//! Parsing functions work on two types from `harness`. A `Spot` is a TOML value with its key and its position in the
//! text, so that an error can point at it. `Fields` is a TOML table. The string in a call such as
//! `spot.text("a digest")` only goes into the error, so code that discards the error passes `""`.

pub mod calls;
pub mod choices;
mod client;
mod compose;
pub mod container;
pub mod date;
pub mod declared;
pub mod dns;
mod error;
pub mod failpoints;
pub mod faults;
mod field_values;
pub mod file;
pub mod flat;
pub mod function_steps;
pub mod images;
mod keys;
pub mod knobs;
mod known;
pub mod machines;
pub mod monitor;
mod node;
pub mod obligations;
pub mod operations;
pub mod operator;
pub mod paths;
pub mod project_files;
mod read;
pub mod repin;
pub mod scenarios;
pub mod secrets;
pub mod settings;
mod setup;
mod stale;
pub mod steps;
pub mod terms;
pub mod test;
pub mod workloads;

use std::{
    collections::BTreeMap,
    ops::{Deref, DerefMut},
    path::{Path, PathBuf},
    sync::Arc,
};

use harness::plan::{Nanos, Size};
use machine::disk::DiskModel;

use self::{
    container::StartCondition,
    declared::Registry,
    operator::Operator,
    paths::Paths,
    settings::{SearchPart, StoredData, Variables},
    test::Test,
};

pub use self::{client::Client, error::SystemError, keys::KEYS, node::Node};
pub use harness::isolated::defects;

/// The length of the fault phase if the system file does not set `time`.
pub const DEFAULT_TIME: Nanos = Nanos::secs(30);

/// The maximum number of simulated machines in a system, counting nodes and client machines.
const MACHINES_MAX: u64 = 60;

/// The marker type that identifies clusters of installed programs to the harness, as in `Plan<Installed>`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Installed;

/// A parsed system file. Clones are cheap: they share one [`ParsedSystem`], which is copied on write.
#[derive(Clone, Debug)]
pub struct SystemFile(Arc<ParsedSystem>);

/// The contents of a system file, with defaults filled in. [`SystemFile`] dereferences to it.
#[derive(Clone, Debug)]
pub struct ParsedSystem {
    /// The TOML text, with old names and aliases replaced. Every plan embeds it.
    pub text: String,
    /// The host directory that contains the system file. Relative paths in the file start here.
    pub directory: String,
    /// The machines that run the system's programs. A table with `count = 3` contributes three.
    pub nodes: Vec<Node>,
    /// The `after` key of each node, indexed like `nodes`. Each entry is the index of another node, and the state that
    /// it must reach before this node first starts.
    pub start_dependencies: Vec<Vec<(usize, StartCondition)>>,
    /// The `[client]` table. Its `count` is 0 if the system needs no client machine.
    pub client: Client,
    /// The `[role]`, `[admin.NAME]` and `[invariant.NAME]` tables: the commands that manage and query the system.
    pub operator: Operator,
    /// All workloads, no matter which tables or keys define them. A run drives its clients only through this list.
    pub workloads: Vec<Arc<<Installed as Registry>::Workload>>,
    /// The `[workload.KIND]` tables other than `operations`. Each run uses at most one of them.
    pub workload_tables: Vec<workloads::WorkloadTable>,
    /// The `[test]` table, which runs the user's existing test suite.
    pub test: Option<Test>,
    /// The name of the only Antithesis test template (a directory of test commands) to run. If it is `None`, each run
    /// picks one.
    pub template: Option<String>,
    /// The time limits, size limits and kinds of faults from `[run]`.
    pub limits: Limits,
    /// The `[scenario.NAME]` tables.
    pub named_scenarios: Vec<scenarios::NamedScenario>,
    /// The messages of the JSON log lines that count as events.
    pub facts: Vec<String>,
    /// The names of the declarations that a search need not meet.
    pub exempt: Vec<String>,
    /// The system calls after which a search counts as a default one, even with fewer seeds.
    pub default_work: Option<u64>,
    /// Whether a fault can excuse a panic.
    pub excuses_panics: bool,
    /// The Rust crates in which plans hold and stall threads. If it is empty, the search chooses.
    pub crates: Vec<String>,
    /// Patterns for log lines that fail a run. `*` matches any text.
    pub alarms: Vec<String>,
    /// The entries of `known`, which match the failures that the user already knows about.
    pub known: Vec<harness::system::KnownEntry>,
    /// The `resembles` entries of `known`, which add a note to a failure without accepting it.
    pub known_hints: Vec<harness::system::KnownEntry>,
    /// Whether random plans inject faults. It is false with `faults = []`, and for a test without servers.
    pub has_faults: bool,
    /// The search features that the `without` key turns off.
    pub disabled_search_parts: Vec<SearchPart>,
    /// Whether an upgraded machine may be rolled back to the first release.
    pub has_rollback: bool,
    /// Whether upgrades are rolling, so that both releases may run at the same time.
    pub is_rolling: bool,
    /// The environment variables from `[choices]`. A variable that still has a list takes its first value.
    pub choices: Variables,
    /// The host directories that contain the releases under test.
    pub paths: Paths,
    /// The `[images]` table, which maps each image name to its pinned digest.
    pub digests: BTreeMap<String, String>,
    /// The Unix time at which the machines' clocks start.
    pub date_ns: u64,
}

/// The settings from `[run]` that bound a run and select its faults.
#[derive(Clone, Debug)]
pub struct Limits {
    /// The length of the fault phase, during which clients work and faults are injected.
    pub time: Nanos,
    /// How long programs may take to start, and to work again after the last fault.
    pub recovery: Nanos,
    /// The step kinds that the `faults` key lists. If the key is absent, this is empty and random plans use the default
    /// kinds. `faults = []` also leaves it empty, so check [`ParsedSystem::has_faults`] to tell the two apart.
    pub faults: Vec<String>,
    pub added_faults: Vec<String>,
    pub removed_faults: Vec<String>,
    /// The most machines of one `[node.NAME]` table that may be out at once.
    pub out_max: Option<u64>,
    /// The disk model, which decides which unsynced writes survive a power loss.
    pub disk: DiskModel,
    /// The size limit for all files, and for all writes since the last power loss.
    pub disk_space: Size,
    /// The size limit for all output and log files.
    pub log_space: Size,
}

impl Deref for SystemFile {
    type Target = ParsedSystem;

    fn deref(&self) -> &ParsedSystem {
        &self.0
    }
}

impl DerefMut for SystemFile {
    fn deref_mut(&mut self) -> &mut ParsedSystem {
        Arc::make_mut(&mut self.0)
    }
}

/// Compares only the text and the directory, because a plan saves nothing else.
impl PartialEq for SystemFile {
    fn eq(&self, other: &Self) -> bool {
        self.text == other.text && self.directory == other.directory
    }
}

impl Eq for SystemFile {}

impl ParsedSystem {
    /// Whether the data changes only through the lines of `[workload.operations]`, which are steps in the plan. That is
    /// so if the file has this table, and no workload whose clients write on their own.
    pub fn has_only_operations(&self) -> bool {
        self.operator.operations.is_some() && !self.workloads.iter().any(|workload| workload.has_clients())
    }

    /// Returns the number of releases, including that of `command`.
    pub fn release_count(&self) -> usize {
        self.nodes.iter().map(|node| node.releases().count()).max().unwrap_or(1)
    }

    /// Returns the `[scenario.NAME]` table with this name.
    pub fn named_scenario(&self, name: &str) -> Option<&scenarios::NamedScenario> {
        self.named_scenarios.iter().find(|scenario| scenario.name == name)
    }

    /// Whether a search feature is enabled, which means that the `without` key does not list it.
    pub fn searches_with(&self, part: SearchPart) -> bool {
        !self.disabled_search_parts.contains(&part)
    }

    /// Whether the file has `[node]` tables whose programs a run must start. Otherwise it only has a standalone test.
    pub fn has_servers(&self) -> bool {
        self.standalone_test().is_none()
    }

    /// Returns the test if it is standalone, which means that the file has no `[node]` table.
    pub fn standalone_test(&self) -> Option<&Test> {
        self.test.as_ref().filter(|test| test.is_standalone)
    }

    /// Returns the recorded shell environment, if the file has a test with `surroundings = "shell"`.
    pub fn shell(&self) -> Option<&test::Shell> {
        self.test.as_ref()?.shell.as_ref()
    }

    /// Returns the indexes of the nodes that store client data when a run starts. Spare machines do not count.
    pub fn data_nodes(&self) -> Vec<usize> {
        self.members().filter(|node| self.nodes[*node].stores != StoredData::Nothing).collect()
    }

    /// Returns the indexes of the nodes that belong to the system when a run starts: all but the spare machines.
    pub fn members(&self) -> impl Iterator<Item = usize> {
        (0..self.nodes.len()).filter(|node| !self.nodes[*node].is_spare)
    }

    /// Returns the entries of the system file's directory that programs see in `/here`, as host paths.
    pub fn project_entries(&self) -> Vec<PathBuf> {
        project_files::visible_entries(&self.text, Path::new(&self.directory))
    }

    /// Returns the hostnames of the client machines.
    pub fn client_names(&self) -> Vec<String> {
        client_names(self.client.count)
    }
}

/// Returns the hostnames of `count` client machines. They are numbered only if there are several.
pub fn client_names(count: u64) -> Vec<String> {
    match count {
        1 => vec!["client".to_owned()],
        count => (1..=count).map(|number| format!("client-{number}")).collect(),
    }
}

#[cfg(test)]
mod tests {
    use harness::system::Setup as _;

    use super::*;

    /// A valid system file with two servers and one client.
    const TEXT: &str = "[node.db]\ncommand = \"server\"\ncount = 2\n[client]\nwrite = 'w \"$KEY\"'\nread = 'r'\n";

    #[test]
    fn a_system_file_names_its_machines() {
        let system = SystemFile::parse(TEXT, ".").expect("the file is valid");
        assert_eq!(system.endpoints(), ["db-1", "db-2", "client"]);
    }

    #[test]
    fn invalid_files_are_rejected_with_a_position_and_a_reason() {
        let error = |text: &str| SystemFile::parse(text, ".").expect_err("the file has an error").to_string();
        assert!(error("[node.a]\ncomand = 'x'").starts_with("2:1: unknown key `comand`"));
        assert!(error("[node.a]\n").contains("needs `command`"));
        assert!(error("[client]\ncommand = 'x'").contains("needs `node`"));
        assert!(error("[node.'a b']\ncommand = 'x'").contains("letters, digits"));
        assert!(error("[node.a]\ncommand = 'x'\n[run]\ntime = '3 parsecs'").starts_with("4:8"));
        let error_after_node = |more: &str| error(&format!("[node.a]\ncommand = 'x'\n{more}"));
        for (more, message) in [
            ("[run]\ntime = '0s'", "4:8"),
            ("[client]\ncommand = 'x'\ncount = 0", "at least one machine"),
            ("[run]\nfaults = ['upgrade']", "no node has `upgrade`"),
            ("[run]\nfaults = ['cut']", "need a second machine"),
            ("[run]\nfaults = ['damage']", "needs three machines with data"),
            ("[run]\nknown = ['']", "matches everything"),
            ("user = 'postgress'", "did you mean `postgres`"),
            ("holds = 'nothing'\n[client]\nread = 'r'", "no machine to ask"),
            ("count = 1\n[node.a-1]\ncommand = 'x'", "two machines are called `a-1`"),
        ] {
            assert!(error_after_node(more).contains(message), "{more}: {}", error_after_node(more));
        }
    }

    #[test]
    fn crlf_line_endings_parse_like_lf() {
        let text = "[node.a]\ncommand = '''\nmkdir data\nserver \\\n --flag\n'''\nfiles.a = \"one\\r\\n\"\n";
        let system = SystemFile::parse(&text.replace('\n', "\r\n"), ".").expect("the file is valid");
        assert_eq!(Ok(&system), SystemFile::parse(text, ".").as_ref());
        assert_eq!(system.nodes[0].files[0].1, "one\r\n");
    }
}
