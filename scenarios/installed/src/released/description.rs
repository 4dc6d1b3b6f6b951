//! The public view of a system file, as earlier releases defined it.
//!
//! Users' programs construct and destructure these types, so no field may be added. The types show only a part of the
//! private `SystemFile`, which is recovered by parsing [`Description::text`] again.

use std::path::{Path, PathBuf};

use harness::{
    plan::{Fields, KernelVersions, Nanos, PlanError},
    system::Setup,
};
use machine::disk::DiskModel;

use crate::spec::{self, SystemFile, project_files};

/// A parsed system file: the programs to test, the client that uses them, and the limits of a run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Description {
    /// The complete text of the system file. Every plan embeds it.
    pub text: String,
    /// The directory that contains the system file.
    pub folder: String,
    /// The simulated machines that run the programs under test. Client machines are not included.
    pub nodes: Vec<Node>,
    /// The `[client]` table, which says how to read and write data.
    pub client: Client,
    /// The duration and the faults of a run, from the `[run]` table.
    pub limits: Limits,
    /// Patterns for log lines that count as failures. `*` matches any text.
    pub alarms: Vec<String>,
}

/// A simulated machine that runs one of the programs under test.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Node {
    /// The machine's name, which is also its hostname on the simulated network.
    pub name: String,
    /// The command that starts the program.
    pub command: String,
    /// The command that starts another release of the program on the same data, to test upgrades.
    pub upgrade: Option<String>,
    /// A command that runs once, before the program first starts.
    pub setup: Option<String>,
    /// A readiness probe: a command that succeeds once the program can serve requests.
    pub ready: Option<String>,
    /// The name and contents of each file to create on the machine's disk.
    pub files: Vec<(String, String)>,
}

/// The `[client]` table of a system file. It gives either one command for each kind of operation, or a program that
/// performs all operations itself.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Client {
    /// A program that performs all operations itself, and prints them.
    pub command: Option<String>,
    /// A command that runs once, when all machines are ready.
    pub setup: Option<String>,
    /// The command that stores `$VALUE` under `$KEY`.
    pub write: Option<String>,
    /// The command that prints the value of `$KEY`, or nothing if there is none.
    pub read: Option<String>,
    /// The command that removes `$KEY`.
    pub remove: Option<String>,
    /// The command that prints all data on `$NODE`, as one `KEY VALUE` line per key.
    pub dump: Option<String>,
    /// A command that checks the system at the end of a run.
    pub verify: Option<String>,
    /// The number of concurrent clients.
    pub count: u64,
    /// The number of distinct data keys, such as `k0`, that the clients write and read.
    pub keys: u64,
    /// The mean time between two operations of a client.
    pub every: Nanos,
    /// How long a client waits for the response to an operation.
    pub timeout: Nanos,
    /// Whether to check that the operations are linearizable: that a single order explains all their results.
    pub is_linearizable: bool,
}

/// The settings in a system file's `[run]` table that bound the duration and the faults of a run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Limits {
    /// The length of the phase in which clients run and faults are injected.
    pub time: Nanos,
    /// How long the system may take to work again after the last fault.
    pub recovery: Nanos,
    /// The kinds of faults that random plans may inject. An empty list means all that apply to the system, unless the
    /// file itself says `faults = []`.
    pub faults: Vec<String>,
    /// The file system model that decides which unsynced writes survive a power loss.
    pub disk: DiskModel,
}

impl Description {
    /// Parses the text of a system file. `folder` is the directory that contains the file.
    pub fn parse(text: &str, folder: &str) -> Result<Self, PlanError> {
        SystemFile::parse(text, folder).map(Self::from_system_file)
    }

    /// Whether a text looks like a system file rather than a plan. This does not check that it is valid.
    pub fn is_one(text: &str) -> bool {
        SystemFile::looks_like_system_file(text)
    }

    /// Returns the files and directories next to the system file that the simulated programs see in `/here`.
    pub fn here(&self) -> Vec<PathBuf> {
        project_files::visible_entries(&self.text, Path::new(&self.folder))
    }

    /// Returns the names of the client machines.
    pub fn clients(&self) -> Vec<String> {
        spec::client_names(self.client.count)
    }

    /// Recovers the private `SystemFile` by parsing `text` again. It then applies `limits`, which the user's program
    /// may have changed to steer the random plans. Changes to `nodes`, `client` and `alarms` are ignored.
    ///
    /// Panics if `text` is not a valid system file.
    pub(super) fn to_system_file(&self) -> SystemFile {
        let mut file = SystemFile::parse_for_plan(&self.text, &self.folder).expect("the text is that of a system file");
        let Limits { time, recovery, faults, disk } = self.limits.clone();
        file.limits = spec::Limits { time, recovery, faults, disk, ..file.limits };
        file
    }

    /// Copies the fields that earlier releases exposed out of the private `SystemFile`.
    pub(super) fn from_system_file(file: SystemFile) -> Self {
        let to_released_node = |node: &spec::Node| {
            let spec::Node { name, command, upgrade, setup, ready, files, .. } = node.clone();
            Node { name, command, upgrade, setup, ready, files }
        };
        let client = file.client.clone();
        let spec::Limits { time, recovery, faults, disk, .. } = file.limits.clone();
        Self {
            text: file.text.clone(),
            folder: file.directory.clone(),
            nodes: file.nodes.iter().map(to_released_node).collect(),
            client: Client {
                command: client.command,
                setup: client.setup,
                write: client.write,
                read: client.read,
                remove: client.remove,
                dump: client.dump,
                verify: client.verify,
                count: client.count,
                keys: client.keys,
                every: client.every,
                timeout: client.timeout,
                is_linearizable: client.is_linearizable,
            },
            limits: Limits { time, recovery, faults, disk },
            alarms: file.alarms.clone(),
        }
    }
}

impl Setup for Description {
    const KEYS: &'static [&'static str] = SystemFile::KEYS;
    const KERNELS: Option<KernelVersions> = SystemFile::KERNELS;
    const STEPS_WITH_OPTIONAL_EVENT: &'static [&'static str] = SystemFile::STEPS_WITH_OPTIONAL_EVENT;
    const STEP_ALIASES: &'static [(&'static str, &'static str)] = SystemFile::STEP_ALIASES;

    fn read(plan: &Fields<'_, '_>) -> Result<Self, PlanError> {
        SystemFile::read(plan).map(Self::from_system_file)
    }

    fn write(&self, key: &str, out: &mut String) {
        self.to_system_file().write(key, out);
    }

    fn nodes(&self) -> Vec<String> {
        self.nodes.iter().map(|node| node.name.clone()).collect()
    }

    fn endpoints(&self) -> Vec<String> {
        self.nodes().into_iter().chain(self.clients()).collect()
    }

    fn known_failures(&self) -> Vec<String> {
        self.to_system_file().known_failures()
    }

    fn known_entries(&self) -> Vec<harness::system::KnownEntry> {
        self.to_system_file().known_entries()
    }

    fn field_values(&self, fact: &str, field: &str) -> Option<Vec<String>> {
        self.to_system_file().field_values(fact, field)
    }

    fn identity(&self) -> String {
        self.to_system_file().identity()
    }

    fn scenarios(&self) -> Vec<String> {
        self.to_system_file().scenarios()
    }

    fn check_steps(&self, steps: &[Fields<'_, '_>]) -> Result<(), PlanError> {
        self.to_system_file().check_steps(steps)
    }

    fn with_paths(&self, path: Option<&Path>, upgrade: Option<&Path>) -> Result<Self, String> {
        self.to_system_file().with_paths(path, upgrade).map(Self::from_system_file)
    }

    fn with_choices_of(&self, other: &Self) -> Self {
        Self::from_system_file(self.to_system_file().with_choices_of(&other.to_system_file()))
    }

    fn other_choices(&self, chosen: &Self) -> Vec<(String, Vec<Self>)> {
        let choices = self.to_system_file().other_choices(&chosen.to_system_file()).into_iter();
        choices.map(|(choice, others)| (choice, others.into_iter().map(Self::from_system_file).collect())).collect()
    }

    fn renewed(&self, path: Option<&Path>, upgrade: Option<&Path>) -> Result<Self, String> {
        self.to_system_file().renewed(path, upgrade).map(Self::from_system_file)
    }

    fn outdated(&self) -> Vec<String> {
        self.to_system_file().outdated()
    }

    fn in_folder(&self, folder: &Path) -> Option<Self> {
        self.to_system_file().in_folder(folder).map(Self::from_system_file)
    }

    fn surroundings(&self) -> Option<(&'static str, String)> {
        self.to_system_file().surroundings()
    }
}
