//! The released view of a system file. Programs of users build and match these types, so they cannot grow.

use std::path::{Path, PathBuf};

use harness::{
    plan::{Fields, Kernels, Nanos, PlanError},
    system::Setup,
};
use machine::disk::DiskModel;

use crate::spec::{self, SystemFile, files};

/// A system under test.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Description {
    /// The text of the system file. Plans contain it.
    pub text: String,
    /// The directory of the system file.
    pub folder: String,
    /// The machines with a program.
    pub nodes: Vec<Node>,
    /// The client.
    pub client: Client,
    /// The limits of a run.
    pub limits: Limits,
    /// Log lines with one of these texts are failures. `*` stands for any text.
    pub alarms: Vec<String>,
}

/// A machine with a program.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Node {
    /// The name of the machine, which is also its name in the network.
    pub name: String,
    /// The command that starts the program.
    pub command: String,
    /// The command that starts another release on the same data.
    pub upgrade: Option<String>,
    /// A command that runs once, before the first start.
    pub setup: Option<String>,
    /// A command that succeeds when the program can be used.
    pub ready: Option<String>,
    /// The files on the machine's disk, by name.
    pub files: Vec<(String, String)>,
}

/// The client: commands for single operations, or a program that makes them by itself.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Client {
    /// A program that makes all operations and prints them.
    pub command: Option<String>,
    /// A command that runs once, when all machines are ready.
    pub setup: Option<String>,
    /// Stores `$VALUE` for `$KEY`.
    pub write: Option<String>,
    /// Prints the value of `$KEY`, or nothing.
    pub read: Option<String>,
    /// Removes `$KEY`.
    pub remove: Option<String>,
    /// Prints everything that `$NODE` contains, as lines `KEY VALUE`.
    pub dump: Option<String>,
    /// Checks the system at the end.
    pub verify: Option<String>,
    /// The number of clients.
    pub count: u64,
    /// The number of keys.
    pub keys: u64,
    /// The mean time between two operations of a client.
    pub every: Nanos,
    /// The time after which an operation has no answer.
    pub timeout: Nanos,
    /// Whether all operations must have one order that explains their results.
    pub is_linearizable: bool,
}

/// The limits of a run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Limits {
    /// The time with clients and faults.
    pub time: Nanos,
    /// The time within which everything works again after the last fault.
    pub recovery: Nanos,
    /// The kinds of steps in random plans. Empty: all that suit the system, unless the file says `[]`.
    pub faults: Vec<String>,
    /// The rules for what a power loss leaves.
    pub disk: DiskModel,
}

impl Description {
    /// Reads a system file. `folder` is the one that contains it.
    pub fn parse(text: &str, folder: &str) -> Result<Self, PlanError> {
        SystemFile::parse(text, folder).map(view)
    }

    /// Whether a text is a system file, and not a plan. It may have errors.
    pub fn is_one(text: &str) -> bool {
        SystemFile::is_one(text)
    }

    /// The files of the user that programs see in `/here`.
    pub fn here(&self) -> Vec<PathBuf> {
        files::beside(&self.text, Path::new(&self.folder))
    }

    /// The names of the clients.
    pub fn clients(&self) -> Vec<String> {
        spec::client_names(self.client.count)
    }

    /// Parses the text again. A program may have changed the limits, and random plans follow those.
    pub(super) fn file(&self) -> SystemFile {
        let file = SystemFile::read_text(&self.text, &self.folder, false);
        let mut file = file.expect("the text is that of a system file");
        let Limits { time, recovery, faults, disk } = self.limits.clone();
        file.limits = spec::Limits { time, recovery, faults, disk, ..file.limits };
        file
    }
}

/// Returns the released view of a system file.
pub(super) fn view(file: SystemFile) -> Description {
    let node = |node: &spec::Node| {
        let spec::Node { name, command, upgrade, setup, ready, files, .. } = node.clone();
        Node { name, command, upgrade, setup, ready, files }
    };
    let spec::Client {
        command,
        setup,
        write,
        read,
        remove,
        dump,
        verify,
        count,
        keys,
        every,
        timeout,
        is_linearizable,
        ..
    } = file.client.clone();
    let spec::Limits { time, recovery, faults, disk, .. } = file.limits.clone();
    Description {
        text: file.text.clone(),
        folder: file.folder.clone(),
        nodes: file.nodes.iter().map(node).collect(),
        client: Client {
            command,
            setup,
            write,
            read,
            remove,
            dump,
            verify,
            count,
            keys,
            every,
            timeout,
            is_linearizable,
        },
        limits: Limits { time, recovery, faults, disk },
        alarms: file.alarms.clone(),
    }
}

impl Setup for Description {
    const KEYS: &'static [&'static str] = SystemFile::KEYS;
    const KERNELS: Option<Kernels> = SystemFile::KERNELS;
    const STEP_ALIASES: &'static [(&'static str, &'static str)] = SystemFile::STEP_ALIASES;

    fn read(plan: &Fields<'_, '_>) -> Result<Self, PlanError> {
        SystemFile::read(plan).map(view)
    }

    fn write(&self, key: &str, out: &mut String) {
        self.file().write(key, out);
    }

    fn nodes(&self) -> Vec<String> {
        self.nodes.iter().map(|node| node.name.clone()).collect()
    }

    fn endpoints(&self) -> Vec<String> {
        self.nodes().into_iter().chain(self.clients()).collect()
    }

    fn known_failures(&self) -> Vec<String> {
        self.file().known_failures()
    }

    fn known_entries(&self) -> Vec<harness::system::KnownEntry> {
        self.file().known_entries()
    }

    fn field_values(&self, fact: &str, field: &str) -> Option<Vec<String>> {
        self.file().field_values(fact, field)
    }

    fn identity(&self) -> String {
        self.file().identity()
    }

    fn scenarios(&self) -> Vec<String> {
        self.file().scenarios()
    }

    fn check_steps(&self, steps: &[Fields<'_, '_>]) -> Result<(), PlanError> {
        self.file().check_steps(steps)
    }

    fn with_paths(&self, path: Option<&Path>, upgrade: Option<&Path>) -> Result<Self, String> {
        self.file().with_paths(path, upgrade).map(view)
    }

    fn with_choices_of(&self, other: &Self) -> Self {
        view(self.file().with_choices_of(&other.file()))
    }

    fn other_choices(&self, drawn: &Self) -> Vec<(String, Vec<Self>)> {
        let choices = self.file().other_choices(&drawn.file()).into_iter();
        choices.map(|(choice, others)| (choice, others.into_iter().map(view).collect())).collect()
    }

    fn renewed(&self, path: Option<&Path>, upgrade: Option<&Path>) -> Result<Self, String> {
        self.file().renewed(path, upgrade).map(view)
    }

    fn outdated(&self) -> Vec<String> {
        self.file().outdated()
    }

    fn in_folder(&self, folder: &Path) -> Option<Self> {
        self.file().in_folder(folder).map(view)
    }

    fn surroundings(&self) -> Option<(&'static str, String)> {
        self.file().surroundings()
    }
}
