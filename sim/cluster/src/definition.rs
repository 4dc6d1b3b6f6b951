//! The data that a simulator needs to test a cluster.
#![allow(missing_docs, reason = "the methods of `Cluster` describe the fields")]

use std::{ops::RangeInclusive, panic::Location, path::PathBuf, process::Command, time::Duration};

use env::{BoxFuture, Env};
use failpoints::{DefectTable, SiteTable};
use runs::plan::Nanos;

use crate::{Allowed, Call, Exit, Me, Script, property::Property, registers::Connect};

/// The default of `Cluster::keys`.
const KEYS: u64 = 8;

/// The name of the guard of `Cluster::allow_loss`.
pub const LOSS: &str = "loss";

/// The end of the name of a group's spare node.
const SPARE_SUFFIX: &str = "-spare";

/// The scenario that upgrades through all releases, and the time for which each of them works.
const ALL_RELEASES: &str = "all-releases";
const RELEASE_TIME: Duration = Duration::from_secs(3);

/// All that a [`Cluster`](crate::Cluster) has declared.
pub struct Definition<F> {
    /// The crate that defines the facts.
    pub crate_name: &'static str,
    pub groups: Vec<Group<F>>,
    pub clients: Vec<Group<F>>,
    /// The number of clients of [`Cluster::linearizable`], and their constructor.
    pub registers: Option<(u64, Connect<F>)>,
    pub keys: u64,
    pub calls_may_fail: bool,
    pub releases: Vec<&'static str>,
    /// A group, a release, and the program that this group runs in that release.
    pub release_programs: Vec<(&'static str, &'static str, Program)>,
    pub has_traced_facts: bool,
    pub has_own_subscriber: bool,
    pub variables: Vec<&'static str>,
    pub crates: Vec<&'static str>,
    pub sites: Vec<SiteTable>,
    pub defects: Vec<DefectTable>,
    pub messages: Vec<&'static str>,
    pub message_kind: Option<Classify>,
    pub operations: Vec<(&'static str, Operate<F>)>,
    /// The name of an operation, and the group or the role that it is for.
    pub targets: Vec<(&'static str, &'static str)>,
    /// The closures of `Cluster::allow`, each with the name of its operation, or [`LOSS`].
    pub guards: Vec<Property<F, Allowed>>,
    pub rollback_ends: Vec<&'static str>,
    /// The name of a group, and the operation that adds its spare node.
    pub spares: Vec<(&'static str, &'static str)>,
    pub settings: Vec<(&'static str, Vec<String>)>,
    /// The name of each role, and the fact that confers it.
    pub roles: Vec<(&'static str, &'static str)>,
    pub invariants: Vec<Property<F>>,
    pub goals: Vec<Property<F>>,
    pub sometimes: Vec<Property<F>>,
    /// The name of a group, and the fact with which its nodes say that they are ready.
    pub ready: Vec<(&'static str, &'static str)>,
    pub out_max: Option<u64>,
    pub tolerated: Vec<Tolerate>,
    pub without: Vec<&'static str>,
    pub exempt: Vec<&'static str>,
    pub recovers_within: Option<Duration>,
    pub scenarios: Vec<(&'static str, Write)>,
    pub regressions: Vec<PathBuf>,
    /// The methods that have been called, of those that allow only one call.
    pub single_calls: Vec<&'static str>,
}

pub type Main<F> = Box<dyn Fn(Env<F>, Me) -> BoxFuture<'static, Exit> + Send + Sync>;
pub type Operate<F> = Box<dyn Fn(Env<F>, Call) -> BoxFuture<'static, Result<(), String>> + Send + Sync>;
pub type Classify = Box<dyn Fn(&[u8]) -> &'static str + Send + Sync>;
pub type Write = Box<dyn Fn(&mut Script) + Send + Sync>;

/// Processes with the same main function.
pub struct Group<F> {
    pub name: &'static str,
    /// The possible numbers of processes. `None` for a single one, whose name has no number.
    pub counts: Option<RangeInclusive<u64>>,
    pub body: Body<F>,
    pub place: &'static Location<'static>,
}

/// The code of a group's processes. Only a task can run on madsim.
pub enum Body<F> {
    Task(Main<F>),
    Blocking(Box<dyn Fn(Me) -> Exit + Send + Sync>),
    Program(Program),
}

/// A built program, and the function that adds its arguments.
pub struct Program {
    pub path: PathBuf,
    pub configure: Configure,
}

pub type Configure = Box<dyn Fn(&mut Command, Me) -> &mut Command + Send + Sync>;

/// A fault that random plans inject only into a system that claims to survive it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Tolerate {
    /// Disk calls fail with EIO or ENOSPC. A node may then return the error, and is restarted.
    DiskErrors,
    /// Fewer than half of the nodes in a group are lost for good.
    LostMinority,
    /// At least half of the nodes in a group are lost for good, and the operation with this name recovers the rest.
    /// Clients pause for at least five seconds before the loss, so that the survivors have all writes.
    LostMajority(&'static str),
    /// One node loses its disk, and starts again with [`Me::joins`]. The system must add it again by itself.
    LostDisk,
    /// Like [`Tolerate::LostDisk`], but the operation with this name is then called for the node until it succeeds.
    Replacement(&'static str),
    /// On one node, a byte reads wrong in a file that matches this pattern. The node may then return an error.
    DamagedFile(&'static str),
}

/// Returns the role of a node for which an operation is allowed.
pub fn target_role(operation: &str) -> String {
    format!("{operation}-target")
}

/// Returns the variable through which real processes get a setting.
pub fn setting_variable(name: &str) -> String {
    format!("{}_SETTING", name.to_uppercase().replace('-', "_"))
}

impl<F> Definition<F> {
    pub(crate) fn new() -> Self {
        Self {
            // Only cargo knows the package, and reports print commands without it.
            crate_name: std::any::type_name::<F>().split("::").next().unwrap_or_default(),
            groups: Vec::new(),
            clients: Vec::new(),
            registers: None,
            keys: KEYS,
            calls_may_fail: false,
            releases: Vec::new(),
            release_programs: Vec::new(),
            has_traced_facts: false,
            has_own_subscriber: false,
            variables: Vec::new(),
            crates: Vec::new(),
            sites: Vec::new(),
            defects: Vec::new(),
            messages: Vec::new(),
            message_kind: None,
            operations: Vec::new(),
            targets: Vec::new(),
            guards: Vec::new(),
            rollback_ends: Vec::new(),
            spares: Vec::new(),
            settings: Vec::new(),
            roles: Vec::new(),
            invariants: Vec::new(),
            goals: Vec::new(),
            sometimes: Vec::new(),
            ready: Vec::new(),
            out_max: None,
            tolerated: Vec::new(),
            without: Vec::new(),
            exempt: Vec::new(),
            recovers_within: None,
            scenarios: Vec::new(),
            regressions: Vec::new(),
            single_calls: Vec::new(),
        }
    }

    /// Random plans involve only two releases, but a later one must also read what the first has left behind.
    pub(crate) fn add_all_releases(&mut self) {
        let is_defined = self.scenarios.iter().any(|(name, _)| *name == ALL_RELEASES);
        if self.releases.len() < 3 || is_defined || self.without.contains(&"upgrade") {
            return;
        }
        let later = self.releases[1..].to_vec();
        let write = move |plan: &mut Script| {
            for release in &later {
                plan.wait(RELEASE_TIME).wait_up_to(RELEASE_TIME).upgrade(release);
            }
            plan.wait(RELEASE_TIME);
        };
        self.scenarios.push((ALL_RELEASES, Box::new(write)));
    }

    pub fn release_position(&self, release: &str) -> Option<usize> {
        self.releases.iter().position(|other| *other == release)
    }

    pub fn recovery_limit(&self) -> Option<Nanos> {
        self.recovers_within.map(|limit| Nanos(limit.as_nanos() as u64))
    }

    /// Returns the operation that recovers from a lost majority.
    pub fn recovery(&self) -> Option<&'static str> {
        self.tolerated.iter().find_map(|fault| match fault {
            Tolerate::LostMajority(operation) => Some(*operation),
            _ => None,
        })
    }

    /// Returns the operation that adds a node after the loss of its disk.
    pub fn replacement(&self) -> Option<&'static str> {
        self.tolerated.iter().find_map(|fault| match fault {
            Tolerate::Replacement(operation) => Some(*operation),
            _ => None,
        })
    }

    /// Whether `Cluster::allow` restricts this operation, or `Cluster::allow_loss` the [`LOSS`].
    pub fn has_guard(&self, name: &str) -> bool {
        self.guards.iter().any(|guard| guard.name == name)
    }

    /// Returns the operation whose [`target_role`] is `role`.
    pub fn operation_of_role(&self, role: &str) -> Option<&'static str> {
        self.guards.iter().map(|guard| guard.name).find(|name| target_role(name) == role)
    }

    pub fn has_wipes(&self) -> bool {
        self.replacement().is_some() || self.tolerated.contains(&Tolerate::LostDisk)
    }

    pub fn damaged_files(&self) -> Vec<&'static str> {
        let pattern = |fault: &Tolerate| if let Tolerate::DamagedFile(pattern) = fault { Some(*pattern) } else { None };
        self.tolerated.iter().filter_map(pattern).collect()
    }

    /// Returns the operations that are called only after a loss or a join.
    pub fn reserved_operations(&self) -> Vec<&'static str> {
        let of_spares = self.spares.iter().map(|(_, operation)| *operation);
        of_spares.chain(self.recovery()).chain(self.replacement()).collect()
    }

    /// Returns the group or the role that an operation is for.
    pub fn target(&self, operation: &str) -> Option<&'static str> {
        self.targets.iter().find(|(name, _)| *name == operation).map(|(_, target)| *target)
    }

    /// Returns the name of a group's spare node.
    pub fn spare_of(&self, group: &Group<F>) -> Option<String> {
        self.spares.iter().find(|(name, _)| *name == group.name).map(|(name, _)| format!("{name}{SPARE_SUFFIX}"))
    }

    /// Returns the operation that adds `node`, if that is a spare.
    pub fn spare_operation(&self, node: &str) -> Option<&'static str> {
        let group = node.strip_suffix(SPARE_SUFFIX)?;
        self.spares.iter().find(|(name, _)| *name == group).map(|(_, operation)| *operation)
    }

    /// Returns the names of a group's first `count` nodes, and then that of its spare.
    pub fn peers(&self, group: &Group<F>, count: u64) -> Vec<String> {
        group.names(count).into_iter().chain(self.spare_of(group)).collect()
    }

    pub fn group_of(&self, node: &str) -> Option<&Group<F>> {
        self.groups.iter().find(|group| self.peers(group, *group.range().end()).iter().any(|name| name == node))
    }

    /// Returns the names of the nodes in the largest cluster.
    pub fn node_names(&self) -> Vec<String> {
        self.groups.iter().flat_map(|group| self.peers(group, *group.range().end())).collect()
    }

    pub fn register_clients(&self) -> Vec<String> {
        let count = self.registers.as_ref().map_or(0, |(count, _)| *count);
        (1..=count).map(|number| format!("client-{number}")).collect()
    }

    pub fn own_clients(&self) -> Vec<String> {
        self.clients.iter().flat_map(|group| group.names(*group.range().end())).collect()
    }

    pub fn client_names(&self) -> Vec<String> {
        [self.register_clients(), self.own_clients()].concat()
    }
}

impl<F> Group<F> {
    #[track_caller]
    pub(crate) fn new<Fut: Future<Output: Into<Exit>> + Send + 'static>(
        name: &'static str,
        counts: Option<RangeInclusive<u64>>,
        main: impl Fn(Env<F>, Me) -> Fut + Send + Sync + 'static,
    ) -> Self {
        let main: Main<F> = Box::new(move |env, me| {
            let main = main(env, me);
            Box::pin(async move { main.await.into() })
        });
        Self::with_body(name, counts, Body::Task(main))
    }

    #[track_caller]
    pub(crate) fn with_body(name: &'static str, counts: Option<RangeInclusive<u64>>, body: Body<F>) -> Self {
        Self { name, counts, body, place: Location::caller() }
    }

    pub fn is_task(&self) -> bool {
        matches!(self.body, Body::Task(_))
    }

    pub fn range(&self) -> RangeInclusive<u64> {
        self.counts.clone().unwrap_or(1..=1)
    }

    /// Returns the names of the first `count` processes.
    pub fn names(&self, count: u64) -> Vec<String> {
        match self.counts {
            Some(_) => (1..=count).map(|number| format!("{}-{number}", self.name)).collect(),
            None => vec![self.name.to_owned()],
        }
    }
}
