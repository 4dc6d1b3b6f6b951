//! The system file: machines with their programs, the client, and the limits of a run.
//!
//! `read` parses the text once into a [`SystemFile`], which plans, runs and commands share. The other modules read
//! single tables or keys, and define the steps and knobs of plans.

mod aliases;
pub mod calls;
pub mod choices;
mod client;
mod compose;
pub mod container;
pub mod date;
pub mod declared;
pub mod entries;
mod error;
pub mod faults;
mod field_values;
pub mod file;
pub mod files;
pub mod flat;
pub mod images;
pub mod kernel;
mod keys;
pub mod knobs;
pub mod machines;
pub mod names;
mod node;
pub mod obligations;
pub mod operations;
pub mod operator;
pub mod paths;
mod present;
mod read;
pub mod secrets;
pub mod settings;
mod setup;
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
    container::State,
    declared::Registry,
    operator::Operator,
    paths::Paths,
    settings::{Holds, SearchPart, Variables},
    test::Test,
};

pub use self::{client::Client, error::SystemError, keys::KEYS, node::Node};
pub use harness::isolated::defects;

/// The most machines of a system, with those of the clients.
const MACHINES_MAX: u64 = 60;

/// A system of installed programs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Installed;

/// A parsed system file. Its clones share their tables until one of them is changed.
#[derive(Clone, Debug)]
pub struct SystemFile(Arc<Parsed>);

/// The contents of a system file.
#[derive(Clone, Debug)]
pub struct Parsed {
    /// The text of the system file. Plans contain it.
    pub text: String,
    /// The directory of the system file.
    pub folder: String,
    /// The machines with a program.
    pub nodes: Vec<Node>,
    /// For each node, those that it waits for before its first start.
    pub after: Vec<Vec<(usize, State)>>,
    pub client: Client,
    /// The roles, procedures and invariants.
    pub operator: Operator,
    /// All workloads, whichever keys define them. Runs see the clients only through this list.
    pub workloads: Vec<Arc<<Installed as Registry>::Workload>>,
    /// The tables `[workload.KIND]`, of which each run draws one.
    pub workload_tables: Vec<workloads::Table>,
    /// The table `test`.
    pub test: Option<Test>,
    /// The only test template that runs.
    pub template: Option<String>,
    pub limits: Limits,
    /// Log lines with one of these texts are failures. `*` stands for any text.
    pub alarms: Vec<String>,
    /// The known failures.
    pub known: Vec<harness::system::KnownEntry>,
    /// Whether random plans have steps.
    pub has_faults: bool,
    /// The parts of the search that random plans leave out.
    pub without: Vec<SearchPart>,
    /// Whether a machine may go back to the first release.
    pub has_rollback: bool,
    /// Whether machines of both releases may run at the same time.
    pub is_rolling: bool,
    /// The variables of the table `choices`.
    pub choices: Variables,
    /// The directories of the releases.
    pub paths: Paths,
    /// The digest of each image, by its name.
    pub digests: BTreeMap<String, String>,
    /// The Unix time at which the clocks begin.
    pub date_ns: u64,
}

/// The limits of a run.
#[derive(Clone, Debug)]
pub struct Limits {
    /// The time with clients and faults.
    pub time: Nanos,
    /// The time within which everything works again after the last fault.
    pub recovery: Nanos,
    /// The kinds of steps in random plans. Empty: all that suit the system, unless the file says `[]`.
    pub faults: Vec<String>,
    /// The rules for what a power loss leaves.
    pub disk: DiskModel,
    /// The limit of all files.
    pub disk_space: Size,
    /// The limit of all logs.
    pub log_space: Size,
}

impl Deref for SystemFile {
    type Target = Parsed;

    fn deref(&self) -> &Parsed {
        &self.0
    }
}

impl DerefMut for SystemFile {
    fn deref_mut(&mut self) -> &mut Parsed {
        Arc::make_mut(&mut self.0)
    }
}

/// A plan saves only the text and the directory, so they decide.
impl PartialEq for SystemFile {
    fn eq(&self, other: &Self) -> bool {
        self.text == other.text && self.folder == other.folder
    }
}

impl Eq for SystemFile {}

impl Parsed {
    /// Whether the only workload is that of operations without a model.
    pub fn has_only_operations(&self) -> bool {
        self.operator.operations.is_some() && !self.workloads.iter().any(|workload| workload.has_clients())
    }

    /// Whether random plans have a part of the search.
    pub fn searches_with(&self, part: SearchPart) -> bool {
        !self.without.contains(&part)
    }

    /// Whether the file has a system to start. Otherwise its only workload runs alone.
    pub fn has_servers(&self) -> bool {
        self.lone_test().is_none()
    }

    /// The test, if the file has nothing else.
    pub fn lone_test(&self) -> Option<&Test> {
        self.test.as_ref().filter(|test| test.is_alone)
    }

    /// The surroundings of the test, if it has those of a shell.
    pub fn shell(&self) -> Option<&test::Shell> {
        self.test.as_ref()?.shell.as_ref()
    }

    /// The machines that have data at first, by position.
    pub fn holders(&self) -> Vec<usize> {
        self.members().filter(|node| self.nodes[*node].holds != Holds::Nothing).collect()
    }

    /// The machines that are a part of the system at first, by position.
    pub fn members(&self) -> impl Iterator<Item = usize> {
        (0..self.nodes.len()).filter(|node| !self.nodes[*node].is_spare)
    }

    /// The files of the user that programs see in `/here`.
    pub fn here(&self) -> Vec<PathBuf> {
        files::beside(&self.text, Path::new(&self.folder))
    }

    /// The names of the clients.
    pub fn clients(&self) -> Vec<String> {
        client_names(self.client.count)
    }
}

/// The names of so many clients.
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

    const TEXT: &str = "[node.db]\ncommand = \"server\"\ncount = 2\n[client]\nwrite = 'w \"$KEY\"'\nread = 'r'\n";

    #[test]
    fn a_system_file_names_its_machines() {
        let system = SystemFile::parse(TEXT, ".").expect("the file is valid");
        assert_eq!(system.endpoints(), ["db-1", "db-2", "client"]);
    }

    #[test]
    fn an_error_has_its_place() {
        let error = |text: &str| SystemFile::parse(text, ".").expect_err("the file has an error").to_string();
        assert!(error("[node.a]\ncomand = 'x'").starts_with("2:1: unknown key `comand`"));
        assert!(error("[node.a]\n").contains("needs `command`"));
        assert!(error("[client]\ncommand = 'x'").contains("needs `node`"));
        assert!(error("[node.'a b']\ncommand = 'x'").contains("letters, digits"));
        assert!(error("[node.a]\ncommand = 'x'\n[run]\ntime = '3 parsecs'").starts_with("4:8"));
        let with = |more: &str| error(&format!("[node.a]\ncommand = 'x'\n{more}"));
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
            assert!(with(more).contains(message), "{more}: {}", with(more));
        }
    }

    #[test]
    fn line_ends_of_windows_change_nothing() {
        let text = "[node.a]\ncommand = '''\nmkdir data\nserver \\\n --flag\n'''\nfiles.a = \"one\\r\\n\"\n";
        let system = SystemFile::parse(&text.replace('\n', "\r\n"), ".").expect("the file is valid");
        assert_eq!(Ok(&system), SystemFile::parse(text, ".").as_ref());
        assert_eq!(system.nodes[0].files[0].1, "one\r\n");
    }
}
