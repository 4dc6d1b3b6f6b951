//! The definition of a cluster: its processes, its faults and its properties.

use std::{
    fmt::Display,
    future::Future,
    ops::RangeInclusive,
    panic::Location,
    path::PathBuf,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use env::{BoxFuture, Env, event::Facts};
use failpoints::{DefectTable, SiteTable};
use harness::plan::Nanos;

use super::{
    Checked, Event, Script,
    invariant::Property,
    registers::{self, Connect},
};
use crate::{Exit, Handle};

/// The default of [`Cluster::keys`].
const KEYS: u64 = 8;

/// A system under test. `F` is the `Fact` enum that [`env::facts!`] defines.
///
/// End the definition with [`Cluster::test`] or [`Cluster::main`], which report any mistake in it.
#[must_use = "a cluster does nothing until you call `test` or `main`"]
#[non_exhaustive]
pub struct Cluster<F> {
    pub(super) groups: Vec<Group<F>>,
    pub(super) clients: Vec<Group<F>>,
    /// The number of clients of [`Cluster::linearizable`], and their constructor.
    pub(super) registers: Option<(u64, Connect<F>)>,
    pub(super) keys: u64,
    pub(super) releases: Vec<&'static str>,
    pub(super) sites: Vec<SiteTable>,
    pub(super) defects: Vec<DefectTable>,
    pub(super) messages: Vec<&'static str>,
    pub(super) message_kind: Option<Classify>,
    pub(super) operations: Vec<(&'static str, Operate<F>)>,
    /// The name of each role, and the fact that confers it.
    pub(super) roles: Vec<(&'static str, &'static str)>,
    pub(super) invariants: Vec<Property<F>>,
    pub(super) goals: Vec<Property<F>>,
    pub(super) sometimes: Vec<Property<F>>,
    /// The name of a group, and the fact with which its nodes say that they are ready.
    pub(super) ready: Vec<(&'static str, &'static str)>,
    pub(super) out_max: Option<u64>,
    pub(super) tolerated: Vec<Tolerate>,
    pub(super) without: Vec<&'static str>,
    pub(super) recovers_within: Option<Duration>,
    pub(super) scenarios: Vec<(&'static str, Write)>,
    pub(super) regressions: Vec<PathBuf>,
    /// The methods that have been called, of those that allow only one call.
    pub(super) single_calls: Vec<&'static str>,
}

type Main<F> = Box<dyn Fn(Env<F>, Me) -> BoxFuture<'static, Exit> + Send + Sync>;
type Operate<F> = Box<dyn Fn(Env<F>, Call) -> BoxFuture<'static, Result<(), String>> + Send + Sync>;
type Classify = Box<dyn Fn(&[u8]) -> &'static str + Send + Sync>;
type Write = Box<dyn Fn(&mut Script) + Send + Sync>;

/// Processes with the same main function.
pub(super) struct Group<F> {
    pub(super) name: &'static str,
    /// The possible numbers of processes. `None` for a single one, whose name has no number.
    pub(super) counts: Option<RangeInclusive<u64>>,
    pub(super) main: Main<F>,
    pub(super) place: &'static Location<'static>,
}

/// Tells a process who it is.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Me {
    /// The name of the process, such as `node-2`. Use it as the address to listen on.
    pub name: String,
    /// The number in its name, or 1.
    pub number: u64,
    /// The names in its group, in order, including its own.
    pub peers: Vec<String>,
    /// The names of all nodes, in order.
    pub nodes: Vec<String>,
    /// The release that the process runs as, or an empty string.
    pub release: String,
    pub(super) handle: Handle,
    pub(super) handles_stop: Arc<AtomicBool>,
}

impl Me {
    /// Completes when a `stop` or an `upgrade` asks the process to shut down. It is killed if it does not return
    /// within the [recovery time](Cluster::recovers_within).
    ///
    /// A process that has not called this is ended at once.
    pub fn stop_requested(&self) -> impl Future<Output = ()> + Send + use<> {
        self.handles_stop.store(true, Relaxed);
        let handle = self.handle.clone();
        async move { handle.stop_requested().await }
    }
}

/// The arguments of an admin operation.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Call {
    /// The node that the step names.
    pub node: String,
    /// The number that the step gives. Random plans draw it from 0 to 99.
    pub argument: u64,
    /// The names of all nodes, in order.
    pub nodes: Vec<String>,
    /// The nodes that are lost for good.
    pub lost: Vec<String>,
}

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
}

impl<F: Facts> Default for Cluster<F> {
    fn default() -> Self {
        Self::new()
    }
}

impl<F: Facts> Cluster<F> {
    /// Starts a definition.
    pub fn new() -> Self {
        Self {
            groups: Vec::new(),
            clients: Vec::new(),
            registers: None,
            keys: KEYS,
            releases: Vec::new(),
            sites: Vec::new(),
            defects: Vec::new(),
            messages: Vec::new(),
            message_kind: None,
            operations: Vec::new(),
            roles: Vec::new(),
            invariants: Vec::new(),
            goals: Vec::new(),
            sometimes: Vec::new(),
            ready: Vec::new(),
            out_max: None,
            tolerated: Vec::new(),
            without: Vec::new(),
            recovers_within: None,
            scenarios: Vec::new(),
            regressions: Vec::new(),
            single_calls: Vec::new(),
        }
    }

    fn only_once(mut self, method: &'static str) -> Self {
        self.single_calls.push(method);
        self
    }

    /// Adds the nodes `NAME-1`, `NAME-2` and so on. Each random plan draws their number from `counts`.
    ///
    /// `main` is called at each start. A node that panics or returns an error fails the run.
    #[track_caller]
    pub fn nodes<Fut: Future<Output: Into<Exit>> + Send + 'static>(
        mut self,
        name: &'static str,
        counts: RangeInclusive<u64>,
        main: impl Fn(Env<F>, Me) -> Fut + Send + Sync + 'static,
    ) -> Self {
        self.groups.push(Group::new(name, Some(counts), main));
        self
    }

    /// Adds a single node, whose name has no number.
    #[track_caller]
    pub fn node<Fut: Future<Output: Into<Exit>> + Send + 'static>(
        mut self,
        name: &'static str,
        main: impl Fn(Env<F>, Me) -> Fut + Send + Sync + 'static,
    ) -> Self {
        self.groups.push(Group::new(name, None, main));
        self
    }

    /// Adds the clients `NAME-1` to `NAME-COUNT`. Faults cut their links, but never restart them.
    #[track_caller]
    pub fn clients<Fut: Future<Output: Into<Exit>> + Send + 'static>(
        mut self,
        name: &'static str,
        count: u64,
        main: impl Fn(Env<F>, Me) -> Fut + Send + Sync + 'static,
    ) -> Self {
        self.clients.push(Group::new(name, Some(count..=count), main));
        self
    }

    /// Adds the clients `client-1` to `client-COUNT`, which read and write keys, and checks linearizability.
    ///
    /// `connect` gets the names of the nodes. A read returns `None` for a key that was never written. An error means
    /// that the outcome is unknown. A slow call runs on while a fresh client takes over. After the faults end, each
    /// client must read and write successfully.
    #[expect(clippy::type_complexity, reason = "an alias would hide the signatures that users must write")]
    pub fn linearizable<C: Send + 'static, E: Display + 'static>(
        mut self,
        count: u64,
        connect: impl Fn(Env<F>, Vec<String>) -> C + Send + Sync + 'static,
        read: for<'a> fn(&'a mut C, u64) -> BoxFuture<'a, Result<Option<u64>, E>>,
        write: for<'a> fn(&'a mut C, u64, u64) -> BoxFuture<'a, Result<(), E>>,
    ) -> Self {
        self.registers = Some((count, Box::new(move |env, nodes| registers::erase(connect(env, nodes), read, write))));
        self.only_once("linearizable")
    }

    /// Limits the clients of [`Cluster::linearizable`] to the keys below `count`. The default is 8.
    pub fn keys(self, count: u64) -> Self {
        Self { keys: count, ..self }.only_once("keys")
    }

    /// Adds a property that must hold at every event. `state` creates the closure's memory for each run.
    ///
    /// The closure returns `None` for an event that does not concern it, and otherwise [`check!`](super::check).
    pub fn invariant<T: Send + 'static>(
        mut self,
        name: &'static str,
        state: impl Fn() -> T + Send + Sync + 'static,
        check: impl Fn(&mut T, Event<'_, F>) -> Checked + Send + Sync + 'static,
    ) -> Self {
        self.invariants.push(Property::new(name, state, check));
        self
    }

    /// Adds a property that must come true after the faults end, such as that all replicas have caught up.
    ///
    /// The closure is that of an [invariant](Cluster::invariant), but it only has to hold at one event.
    pub fn eventually<T: Send + 'static>(
        mut self,
        name: &'static str,
        state: impl Fn() -> T + Send + Sync + 'static,
        check: impl Fn(&mut T, Event<'_, F>) -> Checked + Send + Sync + 'static,
    ) -> Self {
        self.goals.push(Property::new(name, state, check));
        self
    }

    /// Adds a state that some run must reach, such as that a follower installs a snapshot.
    ///
    /// The closure is that of an [invariant](Cluster::invariant), but it only has to hold at one event of one run.
    pub fn sometimes<T: Send + 'static>(
        mut self,
        name: &'static str,
        state: impl Fn() -> T + Send + Sync + 'static,
        check: impl Fn(&mut T, Event<'_, F>) -> Checked + Send + Sync + 'static,
    ) -> Self {
        self.sometimes.push(Property::new(name, state, check));
        self
    }

    /// Declares that a node of `group` is ready once it has reported `fact` since its start.
    ///
    /// Rolling upgrades and [`Cluster::at_most_out`] wait for that, and each node must be ready after the faults.
    pub fn ready(mut self, group: &'static str, fact: &'static str) -> Self {
        self.ready.push((group, fact));
        self
    }

    /// Skips each step that would take more than `count` nodes of a group out at once.
    ///
    /// A node is out while it is down, not ready, paused or cut off, or while its disk hangs or it gets errors.
    pub fn at_most_out(self, count: u64) -> Self {
        Self { out_max: Some(count), ..self }.only_once("at_most_out")
    }

    /// Sets how long the system may take to make progress after the faults end. The default is a minute, or more for a
    /// system that starts slowly. A longer time also applies to starts, shutdowns, admin operations and late replies.
    pub fn recovers_within(self, limit: Duration) -> Self {
        Self { recovers_within: Some(limit), ..self }.only_once("recovers_within")
    }

    /// Names the releases that nodes can run as, the oldest first. Random plans upgrade to the next one, and roll back.
    pub fn releases(self, releases: impl IntoIterator<Item = &'static str>) -> Self {
        Self { releases: releases.into_iter().collect(), ..self }.only_once("releases")
    }

    /// Adds the `TABLE` of a `failpoints::sites!` module. Random plans delay its sites, and make them `return`.
    pub fn failpoints(mut self, table: SiteTable) -> Self {
        self.sites.push(table);
        self
    }

    /// Adds the `TABLE` of a `failpoints::defects!` module, whose bugs `--defect` switches on.
    pub fn defects(mut self, table: DefectTable) -> Self {
        self.defects.push(table);
        self
    }

    /// Names the kinds of messages between nodes, for `filter` steps and reports. `kind` classifies a frame.
    pub fn messages(
        self,
        kinds: impl IntoIterator<Item = &'static str>,
        kind: impl Fn(&[u8]) -> &'static str + Send + Sync + 'static,
    ) -> Self {
        Self { messages: kinds.into_iter().collect(), message_kind: Some(Box::new(kind)), ..self }.only_once("messages")
    }

    /// Adds an admin operation, which runs in the process `operator`. An error means that the system refused it.
    pub fn operation<E: Display, Fut: Future<Output = Result<(), E>> + Send + 'static>(
        mut self,
        name: &'static str,
        operate: impl Fn(Env<F>, Call) -> Fut + Send + Sync + 'static,
    ) -> Self {
        let operate: Operate<F> = Box::new(move |env, call| {
            let operation = operate(env, call);
            Box::pin(async move { operation.await.map_err(|error| error.to_string()) })
        });
        self.operations.push((name, operate));
        self
    }

    /// Adds a role that steps can name instead of a node. It belongs to the node that last reported `fact`.
    pub fn role(mut self, name: &'static str, fact: &'static str) -> Self {
        self.roles.push((name, fact));
        self
    }

    /// Lets random plans inject further faults.
    pub fn tolerates(mut self, faults: impl IntoIterator<Item = Tolerate>) -> Self {
        self.tolerated.extend(faults);
        self
    }

    pub(super) fn recovery_limit(&self) -> Option<Nanos> {
        self.recovers_within.map(|limit| Nanos(limit.as_nanos() as u64))
    }

    /// Returns the operation that recovers from a lost majority.
    pub(super) fn recovery(&self) -> Option<&'static str> {
        self.tolerated.iter().find_map(|fault| match fault {
            Tolerate::LostMajority(operation) => Some(*operation),
            _ => None,
        })
    }

    /// Keeps random plans from using these kinds of steps, such as `clock`, or from rolling back (`rollback`).
    pub fn without(mut self, steps: impl IntoIterator<Item = &'static str>) -> Self {
        self.without.extend(steps);
        self
    }

    /// Adds a named scenario. `write` adds its steps, once for each seed.
    pub fn scenario(mut self, name: &'static str, write: impl Fn(&mut Script) + Send + Sync + 'static) -> Self {
        self.scenarios.push((name, Box::new(write)));
        self
    }

    /// Adds a directory of saved plans that [`Cluster::test`] replays. It is relative to the package.
    pub fn regressions(mut self, directory: impl Into<PathBuf>) -> Self {
        self.regressions.push(directory.into());
        self
    }
}

impl<F> Group<F> {
    #[track_caller]
    fn new<Fut: Future<Output: Into<Exit>> + Send + 'static>(
        name: &'static str,
        counts: Option<RangeInclusive<u64>>,
        main: impl Fn(Env<F>, Me) -> Fut + Send + Sync + 'static,
    ) -> Self {
        let main: Main<F> = Box::new(move |env, me| {
            let main = main(env, me);
            Box::pin(async move { main.await.into() })
        });
        Self { name, counts, main, place: Location::caller() }
    }

    pub(super) fn range(&self) -> RangeInclusive<u64> {
        self.counts.clone().unwrap_or(1..=1)
    }

    /// Returns the names of the first `count` processes.
    pub(super) fn names(&self, count: u64) -> Vec<String> {
        match self.counts {
            Some(_) => (1..=count).map(|number| format!("{}-{number}", self.name)).collect(),
            None => vec![self.name.to_owned()],
        }
    }
}
