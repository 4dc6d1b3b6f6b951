//! The builder with which users define a cluster.

use std::{
    fmt::Display,
    marker::PhantomData,
    ops::RangeInclusive,
    path::PathBuf,
    process::{Command, ExitCode},
    time::Duration,
};

use env::{BoxFuture, Env, event::Facts};
use failpoints::{DefectTable, SiteTable};

use crate::{
    Allowed, Call, Checked, Entry, Event, Exit, Me, Script, Simulator, Tolerate,
    definition::{Body, Definition, Group, LOSS, Operate, Program},
    property::Property,
    registers,
};

/// A system under test. `F` is the `Fact` enum that `facts!` defines, or `()`, and `S` is the simulator.
///
/// End the definition with [`Cluster::test`] or [`Cluster::main`], which report any mistake in it.
#[must_use = "a cluster does nothing until you call `test` or `main`"]
pub struct Cluster<F, S> {
    definition: Definition<F>,
    simulator: PhantomData<S>,
}

impl<F: Facts, S: Simulator> Default for Cluster<F, S> {
    fn default() -> Self {
        Self::new()
    }
}

impl<F: Facts, S: Simulator> Cluster<F, S> {
    /// Starts a definition.
    pub fn new() -> Self {
        Self { definition: Definition::new(), simulator: PhantomData }
    }

    fn only_once(mut self, method: &'static str) -> Self {
        self.definition.single_calls.push(method);
        self
    }

    /// Adds the nodes `NAME-1`, `NAME-2` and so on, as real processes. Random plans draw their number from `counts`.
    ///
    /// `main` is called in a new process at each start, and may use any library, threads, files and statics. It blocks
    /// while the node serves. A panic in any thread, or an error, fails the run. `cargo sim` cannot run such nodes.
    #[track_caller]
    pub fn processes<T: Into<Exit>>(
        mut self,
        name: &'static str,
        counts: RangeInclusive<u64>,
        main: impl Fn(Me) -> T + Send + Sync + 'static,
    ) -> Self {
        let body = Body::Blocking(Box::new(move |me| main(me).into()));
        self.definition.groups.push(Group::with_body(name, Some(counts), body));
        self.facts_from_tracing()
    }

    /// Like [`Cluster::processes`], for a built program. `configure` adds its arguments at each start, and may write
    /// files. The program's facts are the JSON lines of its output.
    #[track_caller]
    pub fn programs(
        mut self,
        name: &'static str,
        counts: RangeInclusive<u64>,
        path: impl Into<PathBuf>,
        configure: impl Fn(&mut Command, Me) -> &mut Command + Send + Sync + 'static,
    ) -> Self {
        let body = Body::Program(Program { path: path.into(), configure: Box::new(configure) });
        self.definition.groups.push(Group::with_body(name, Some(counts), body));
        self
    }

    /// Adds the nodes `NAME-1`, `NAME-2` and so on, which both simulators can run. Random plans draw their number from
    /// `counts`.
    ///
    /// `main` is called at each start. A node that panics or returns an error fails the run.
    #[track_caller]
    pub fn nodes<Fut: Future<Output: Into<Exit>> + Send + 'static>(
        mut self,
        name: &'static str,
        counts: RangeInclusive<u64>,
        main: impl Fn(Env<F>, Me) -> Fut + Send + Sync + 'static,
    ) -> Self {
        self.definition.groups.push(Group::new(name, Some(counts), main));
        self
    }

    /// Adds a single node, whose name has no number.
    #[track_caller]
    pub fn node<Fut: Future<Output: Into<Exit>> + Send + 'static>(
        mut self,
        name: &'static str,
        main: impl Fn(Env<F>, Me) -> Fut + Send + Sync + 'static,
    ) -> Self {
        self.definition.groups.push(Group::new(name, None, main));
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
        self.definition.clients.push(Group::new(name, Some(count..=count), main));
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
        self.definition.registers =
            Some((count, Box::new(move |env, nodes| registers::erase(connect(env, nodes), read, write))));
        self.only_once("linearizable")
    }

    /// Limits the clients of [`Cluster::linearizable`] to the keys below `count`. The default is 8.
    pub fn keys(mut self, count: u64) -> Self {
        self.definition.keys = count;
        self.only_once("keys")
    }

    /// Adds a property that must hold at every event. `state` creates the closure's memory for each run.
    ///
    /// The closure returns `None` for an event that does not concern it, and otherwise [`check!`](crate::check).
    pub fn invariant<T: Send + 'static>(
        mut self,
        name: &'static str,
        state: impl Fn() -> T + Send + Sync + 'static,
        check: impl Fn(&mut T, Event<'_, F>) -> Checked + Send + Sync + 'static,
    ) -> Self {
        self.definition.invariants.push(Property::new(name, state, check));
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
        self.definition.goals.push(Property::new(name, state, check));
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
        self.definition.sometimes.push(Property::new(name, state, check));
        self
    }

    /// Declares that a node of `group` is ready once it has reported `fact` since its start.
    ///
    /// Rolling upgrades and [`Cluster::at_most_out`] wait for that, and each node must be ready after the faults.
    pub fn ready(mut self, group: &'static str, fact: &'static str) -> Self {
        self.definition.ready.push((group, fact));
        self
    }

    /// Skips each step that would take more than `count` nodes of a group out at once.
    ///
    /// A node is out while it is down, not ready, paused or cut off, or while its disk hangs or it gets errors.
    pub fn at_most_out(mut self, count: u64) -> Self {
        self.definition.out_max = Some(count);
        self.only_once("at_most_out")
    }

    /// Sets how long the system may take to make progress after the faults end. The default is a minute, or more for a
    /// system that starts slowly. A longer time also applies to starts, shutdowns, admin operations and late replies.
    pub fn recovers_within(mut self, limit: Duration) -> Self {
        self.definition.recovers_within = Some(limit);
        self.only_once("recovers_within")
    }

    /// Names the releases that nodes can run as, the oldest first. Random plans upgrade to the next one, and roll back.
    ///
    /// With three or more, the scenario `all-releases` upgrades through all of them, unless you define it yourself.
    pub fn releases(mut self, releases: impl IntoIterator<Item = &'static str>) -> Self {
        self.definition.releases = releases.into_iter().collect();
        self.only_once("releases")
    }

    /// Makes the nodes of `group` run a [built program](Cluster::programs) in one of the [releases](Cluster::releases).
    /// `cargo sim` leaves that release out.
    pub fn release_program(
        mut self,
        group: &'static str,
        release: &'static str,
        path: impl Into<PathBuf>,
        configure: impl Fn(&mut Command, Me) -> &mut Command + Send + Sync + 'static,
    ) -> Self {
        let program = Program { path: path.into(), configure: Box::new(configure) };
        self.definition.release_programs.push((group, release, program));
        self
    }

    /// Counts a `tracing` event as a fact if its message is that fact's name. [`Cluster::processes`] implies this.
    pub fn facts_from_tracing(mut self) -> Self {
        self.definition.has_traced_facts = true;
        self
    }

    /// Declares that the calls of `linearizable` may keep failing although no fault is active, as under a rate limit.
    pub fn calls_may_fail(mut self) -> Self {
        self.definition.calls_may_fail = true;
        self
    }

    /// Declares that the nodes install a `tracing` subscriber or a logger of their own, so real processes get none.
    /// To report facts, it must print JSON, or include `reenact::layer()`.
    pub fn own_subscriber(mut self) -> Self {
        self.definition.has_own_subscriber = true;
        self
    }

    /// Passes these environment variables on to real processes, which otherwise see none of the test's.
    pub fn pass_variables(mut self, names: impl IntoIterator<Item = &'static str>) -> Self {
        self.definition.variables.extend(names);
        self
    }

    /// Names the crates in which plans hold the threads of real processes. The default is those of the workspace.
    pub fn crates(mut self, names: impl IntoIterator<Item = &'static str>) -> Self {
        self.definition.crates.extend(names);
        self
    }

    /// Adds the `TABLE` of a `failpoints::sites!` module. Random plans delay its sites, and make them `return`.
    pub fn failpoints(mut self, table: SiteTable) -> Self {
        self.definition.sites.push(table);
        self
    }

    /// Adds the `TABLE` of a `failpoints::defects!` module, whose bugs `--defect` switches on.
    pub fn defects(mut self, table: DefectTable) -> Self {
        self.definition.defects.push(table);
        self
    }

    /// Names the kinds of messages between nodes, for `filter` steps and reports. `kind` classifies a frame.
    pub fn messages(
        mut self,
        kinds: impl IntoIterator<Item = &'static str>,
        kind: impl Fn(&[u8]) -> &'static str + Send + Sync + 'static,
    ) -> Self {
        self.definition.messages = kinds.into_iter().collect();
        self.definition.message_kind = Some(Box::new(kind));
        self.only_once("messages")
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
        self.definition.operations.push((name, operate));
        self
    }

    /// Calls an operation only for the nodes of a group, or for the node that has a [role](Cluster::role).
    pub fn targets(mut self, operation: &'static str, group_or_role: &'static str) -> Self {
        self.definition.targets.push((operation, group_or_role));
        self
    }

    /// Calls an operation only for the nodes that `nodes` has last returned, and for none before its first result.
    ///
    /// Like the closure of an [invariant](Cluster::invariant), it sees each event, and may return `None`.
    pub fn allow<T: Send + 'static>(
        mut self,
        operation: &'static str,
        state: impl Fn() -> T + Send + Sync + 'static,
        nodes: impl Fn(&mut T, Event<'_, F>) -> Allowed + Send + Sync + 'static,
    ) -> Self {
        self.definition.guards.push(Property::new(operation, state, nodes));
        self
    }

    /// Like [`Cluster::allow`], for the nodes that may be lost or lose data. It does not limit a lost majority.
    pub fn allow_loss<T: Send + 'static>(
        self,
        state: impl Fn() -> T + Send + Sync + 'static,
        nodes: impl Fn(&mut T, Event<'_, F>) -> Allowed + Send + Sync + 'static,
    ) -> Self {
        self.allow(LOSS, state, nodes)
    }

    /// Rolls no node back once this operation has been called, even if it failed.
    pub fn no_rollback_after(mut self, operation: &'static str) -> Self {
        self.definition.rollback_ends.push(operation);
        self
    }

    /// Adds the node `GROUP-spare` to a group. It stays off until a plan starts it, with [`Me::joins`]. `operation` is
    /// then called for it until it succeeds.
    pub fn spare(mut self, group: &'static str, operation: &'static str) -> Self {
        self.definition.spares.push((group, operation));
        self
    }

    /// Adds a setting, which all processes read with [`Me::setting`]. Each plan draws one value, and saves it.
    /// `shrink` prefers the first.
    pub fn setting(mut self, name: &'static str, values: impl IntoIterator<Item: ToString>) -> Self {
        self.definition.settings.push((name, values.into_iter().map(|value| value.to_string()).collect()));
        self
    }

    /// Adds a role that steps can name instead of a node. It belongs to the node that last reported `fact`.
    pub fn role(mut self, name: &'static str, fact: &'static str) -> Self {
        self.definition.roles.push((name, fact));
        self
    }

    /// Lets random plans inject further faults.
    pub fn tolerates(mut self, faults: impl IntoIterator<Item = Tolerate>) -> Self {
        self.definition.tolerated.extend(faults);
        self
    }

    /// Keeps random plans from using these kinds of steps, such as `clock`, or from rolling back (`rollback`).
    pub fn without(mut self, steps: impl IntoIterator<Item = &'static str>) -> Self {
        self.definition.without.extend(steps);
        self
    }

    /// Lets the test pass although no run has tested these declarations. The summary prints the name of each.
    pub fn exempt(mut self, names: impl IntoIterator<Item = &'static str>) -> Self {
        self.definition.exempt.extend(names);
        self
    }

    /// Adds a named scenario. `write` adds its steps, once for each seed.
    pub fn scenario(mut self, name: &'static str, write: impl Fn(&mut Script) + Send + Sync + 'static) -> Self {
        self.definition.scenarios.push((name, Box::new(write)));
        self
    }

    /// Adds a directory of saved plans that [`Cluster::test`] replays. It is relative to the package.
    pub fn regressions(mut self, directory: impl Into<PathBuf>) -> Self {
        self.definition.regressions.push(directory.into());
        self
    }

    /// Runs Reenact's command line for this cluster. Call it from `main`.
    #[track_caller]
    pub fn main(self) -> ExitCode {
        self.start(Entry::Main)
    }

    /// Replays the [kept plans](Cluster::regressions), then runs 200 seeds of each scenario and of random plans. Real
    /// processes stop earlier, after about a CPU minute. `REENACT_SEEDS=1..5000` selects other seeds.
    ///
    /// Call it from a `#[test]`, whose body runs again in each process. It prints a summary even if it passes.
    ///
    /// # Panics
    /// If a run fails, or if the runs prove nothing. The message has the command that reproduces the failure.
    #[track_caller]
    pub fn test(self) {
        let _ = self.start(Entry::Test);
    }

    /// Runs one command in a `#[test]`, such as `run --defect no-sync`. Spaces separate the arguments.
    ///
    /// # Panics
    /// If the exit status is not `status`, or the output lacks `text`. A violation gives 1, and prints its fingerprint.
    #[track_caller]
    pub fn test_command(self, arguments: &str, status: u8, text: &str) {
        let _ = self.start(Entry::TestCommand { arguments, status, text });
    }

    #[track_caller]
    fn start(mut self, entry: Entry<'_>) -> ExitCode {
        self.definition.add_all_releases();
        S::start(self.definition, entry)
    }
}
