//! The core of a run with its parts, and the loop that lets their time go on.
//!
//! | module | contents |
//! |---|---|
//! | `access` | what the script and the workloads may see |
//! | `actions` | the changes that they can make |
//! | `phases` | begins the phases of a run, and changes its scheduled tasks |
//! | `records` | records their results for the checkers and the report |
//! | `workload` | the trait through which a workload takes part in a run |
//! | `data` | the ways to read the data of a workload before the end |
//! | `news` | passes what programs have done to the parts that it concerns |
//! | `steps` | carries out the steps of the plan |
//! | `targets` | finds the machines that steps name |
//! | `damage` | damages a file of a stopped machine |
//! | `visit` | runs the commands of a user |

mod access;
mod actions;
pub mod damage;
pub mod data;
mod news;
mod phases;
mod records;
pub mod steps;
pub mod targets;
pub mod visit;
pub mod workload;

use std::path::Path;

use harness::{RunOptions, Seed, plan::Nanos, recorder::halt::halt};
use machine::{
    BootOptions, Program,
    cluster::{Cluster, HostId, ProgramId},
};

use self::{news::News, workload::States};
use super::{
    core::{CommandError, Core, LOOK, Phase, Stop, Task, fail},
    parts::{
        assertions::Assertions,
        calls::Calls,
        clients::Clients,
        containers::Opened,
        delays::Delays,
        entries::Entries,
        faults::Faults,
        invariants::{self, Questions},
        logs::Logs,
        operator::Operator,
        pairs::{Activity, Pairs},
        programs::{Owner, Programs},
        servers::{self, Servers},
        sweep::Sweep,
        traffic::Traffic,
    },
};
use crate::spec::{defects::SYNCS_DO_NOTHING, files, kernel, machines::Machines, names};

/// A run.
pub struct World<'a> {
    core: Core<'a>,
    programs: Programs,
    logs: Logs,
    faults: Faults,
    delays: Delays,
    sweep: Sweep,
    entries: Entries,
    calls: Calls,
    pairs: Pairs,
    servers: Servers,
    clients: Clients,
    operator: Operator,
    questions: Questions,
    assertions: Assertions,
    traffic: Traffic,
    visit: Option<visit::Visit>,
    news: News,
    states: States,
}

impl<'a> World<'a> {
    /// Creates the machines and the parts of a run. `states` has what the workloads were given from outside.
    pub fn new(mut machines: Machines<'a>, options: &RunOptions, mut states: States) -> Result<Self, Stop> {
        let opened = Opened::new(machines.system).or_else(|error| fail("images", error.to_string()))?;
        machines.system.workloads.iter().try_for_each(|workload| workload.prepare(machines.plan, &mut states))?;
        let mut cluster = cluster(&machines)?;
        let (containers, gaps) = opened
            .install(machines.names(), machines.system, &mut cluster)
            .or_else(|error| fail("images", error.to_string()))?;
        if names::are_served(machines.plan) {
            serve_names(&mut machines, &mut cluster)?;
        }
        cluster.limits.space = Some(machines.system.limits.disk_space.0);
        let mut core = Core::new(machines, cluster, options)?;
        core.show_phase();
        gaps.into_iter().for_each(|gap| core.gap(gap));
        Ok(Self {
            programs: Programs::new(containers),
            servers: Servers::new(core.system.nodes.len()),
            entries: Entries::new(&mut core),
            calls: Calls::new(&core),
            pairs: Pairs::default(),
            delays: Delays::new(&mut core),
            sweep: Sweep::new(&core),
            logs: Logs::default(),
            faults: Faults::default(),
            clients: Clients::default(),
            operator: Operator::default(),
            questions: Questions::default(),
            assertions: Assertions::default(),
            traffic: Traffic::default(),
            news: News::default(),
            visit: None,
            states,
            core,
        })
    }

    /// Goes on until a time, or until `is_done`.
    pub fn go_on(&mut self, until_ns: u64, is_done: &dyn Fn(&Self) -> bool) -> Result<(), Stop> {
        loop {
            while let Some(task) = self.core.take_due() {
                self.carry_out(task)?;
            }
            if self.core.recorder.has_violation() && self.visit.as_ref().is_none_or(|visit| !visit.is_after_the_end) {
                return Err(Stop::Violated);
            }
            if self
                .core
                .observer
                .as_ref()
                .map(|observer| observer.calls_max)
                .is_some_and(|most| self.core.stamp().step > most)
            {
                return Err(Stop::Observed);
            }
            if self.core.now_ns() >= until_ns || is_done(self) {
                return Ok(());
            }
            let visit_ns = visit::serve(self);
            let due_ns = self.core.tasks().next().map_or(until_ns, |(at_ns, _)| at_ns).min(visit_ns);
            let look = if self.has_silent_work() { LOOK } else { Nanos::secs(1) };
            news::watch(&mut self.core);
            self.entries.watch(&mut self.core);
            self.calls.watch(&mut self.core);
            let look_ns = self.core.after(look);
            self.core.cluster.go_on(due_ns.min(until_ns).min(look_ns))?;
            news::take(self)?;
        }
    }

    /// Whether something may happen that causes no event.
    fn has_silent_work(&mut self) -> bool {
        let now_ns = self.core.now_ns();
        let system = self.core.system;
        let awaits_ready = !system.operator.invariants.is_empty() || self.core.recorder.is_waiting_for("ready", now_ns);
        system.nodes.iter().any(|node| !node.logs.is_empty())
            || self.faults.is_alert()
            || self.core.phase() != Phase::Work
            || self.servers.have_silent_work(awaits_ready)
    }

    fn carry_out(&mut self, task: Task) -> Result<(), Stop> {
        match task {
            Task::Step(position) => steps::step(self, position)?,
            Task::GiveUp(position) => steps::give_up(&self.core, position),
            Task::End(position) => self.faults.end(&mut self.core, position),
            Task::Start(node) => {
                self.start(node)?;
                self.note_activity(Activity::Return);
            }
            Task::Kill(node, start) => {
                let (servers, mut around) = self.for_servers();
                servers.end_stop(&mut around, node, start)?;
            }
            Task::Ask(number) => {
                self.core.at(self.core.system.operator.invariants[number].every, task);
                let (questions, mut around) = self.for_questions();
                questions.ask(&mut around, number, None)?;
            }
            Task::Resume => self.hold_clients(self.operator.holds_clients()),
            Task::Workload(name) => self.workload(name).wake(self)?,
            Task::Heal => steps::heal(self)?,
            Task::Halt => halt(self.core.now_ns() - self.core.began_ns()),
        }
        Ok(())
    }

    /// Lets time pass.
    pub fn pause(&mut self, time: Nanos) -> Result<(), Stop> {
        let until_ns = self.core.after(time);
        self.go_on(until_ns, &|_| false)
    }

    /// Makes attempts, with growing pauses, until one succeeds or the time of recovery is over. The attempt learns
    /// whether half of this time has passed.
    pub fn persist<T, E>(
        &mut self,
        attempt: impl FnMut(&mut Self, bool) -> Result<Result<T, E>, Stop>,
    ) -> Result<Result<T, E>, Stop> {
        self.persist_for(self.core.system.limits.recovery, attempt)
    }

    /// Makes attempts, with growing pauses, until one succeeds or the time `recovery` is over. The attempt learns
    /// whether half of this time has passed.
    pub fn persist_for<T, E>(
        &mut self,
        recovery: Nanos,
        mut attempt: impl FnMut(&mut Self, bool) -> Result<Result<T, E>, Stop>,
    ) -> Result<Result<T, E>, Stop> {
        let until_ns = self.core.after(recovery);
        let mut pause_ns = Nanos::millis(250).0;
        loop {
            let is_late = self.core.after(Nanos(recovery.0 / 2)) >= until_ns;
            let result = attempt(self, is_late)?;
            let left_ns = until_ns.saturating_sub(self.core.now_ns());
            if result.is_ok() || left_ns == 0 && is_late {
                return Ok(result);
            }
            self.pause(Nanos(pause_ns.min(left_ns)))?;
            pause_ns = (2 * pause_ns).min(pause_ns.max(recovery.0 / 6));
        }
    }

    /// Runs a command to its end, at most for a time. Returns its output.
    pub fn ask(&mut self, host: usize, program: &Program, time: Nanos) -> Result<Result<String, CommandError>, Stop> {
        let id = self.programs.run(&mut self.core, host, Owner::Harness, program)?;
        self.wait_for(id, time)
    }

    /// Waits for the end of a program of the harness, at most for a time. Returns its output.
    pub fn wait_for(&mut self, id: ProgramId, time: Nanos) -> Result<Result<String, CommandError>, Stop> {
        let until_ns = self.core.after(time);
        self.go_on(until_ns, &|world| world.programs.has_ended(id))?;
        self.result(id, time)
    }

    /// A program has sent a line through an SDK.
    pub fn noted(&mut self, host: usize, line: &str) -> Result<(), Stop> {
        self.assertions.noted(&mut self.core, (&self.logs, &mut self.faults), host, line)
    }

    /// Takes the unfinished lines of all programs and log files, because the run is over and no line gets longer.
    pub fn end_all_lines(&mut self) -> Result<(), Stop> {
        self.programs.all().into_iter().try_for_each(|program| news::end_lines(self, program))?;
        self.logs.follow_files(&mut self.core, true)
    }

    /// Whether no fault lasts, no procedure runs, and all programs serve.
    fn is_calm(&self) -> bool {
        let are_up = || self.core.machines.members().into_iter().all(|node| self.servers.is_serving(node));
        !self.faults.lasts() && !self.operator.is_busy() && are_up()
    }

    fn for_servers(&mut self) -> (&mut Servers, servers::Around<'_, 'a>) {
        let Self { core, programs, logs, faults, servers, .. } = self;
        (servers, servers::Around { core, programs, logs, faults })
    }

    fn for_questions(&mut self) -> (&mut Questions, invariants::Around<'_, 'a>) {
        let Self { core, programs, servers, operator, questions, .. } = self;
        (questions, invariants::Around { core, programs, servers, operator })
    }
}

/// The machines of a plan, without programs.
fn cluster(machines: &Machines<'_>) -> Result<Cluster, Stop> {
    let plan = machines.plan;
    let folder = Path::new(&plan.setup.folder);
    // A test that has the surroundings of a shell gets its project as a whole.
    let here = if plan.setup.has_servers() || plan.setup.shell().is_none() { plan.setup.here() } else { Vec::new() };
    let refused = |problem: &str| fail("folder", format!("{} {problem}", folder.display()));
    if !folder.is_dir() {
        return refused(
            "is not a directory; run the command where the system file was, or correct `folder` in the plan",
        );
    }
    if here.len() > files::ENTRIES_MAX {
        let most = files::ENTRIES_MAX;
        return refused(&format!("has {most} entries or more; give the system file a folder of its own"));
    }
    let seed = Seed::new(plan.seed).split("machines");
    let stream = &mut seed.split("order").stream();
    // A test is short, and other orders of its threads are all that its seeds can offer.
    let preempts = if machines.system.has_servers() { [0, 0, 64, 512] } else { [0, 2, 8, 64] };
    let options = BootOptions {
        seed: seed.value(),
        preempt: *stream.pick(&preempts).expect("the list is not empty"),
        starve: stream.ratio(1, 3),
        ..BootOptions::default()
    };
    let mut cluster = Cluster::new(options, &here)?;
    cluster.set_kernel_version(kernel::version(&plan.knobs));
    if kernel::has_epoll_wakes(&plan.knobs) {
        cluster.wake_at_epoll_ctl();
    }
    machines.system.workloads.iter().for_each(|workload| workload.tune(machines.system, &mut cluster));
    cluster.set_date(machines.system.date_ns);
    for name in machines.names() {
        cluster.host(name)?;
    }
    cluster.syncs_do_nothing = plan.defects.iter().any(|defect| defect == SYNCS_DO_NOTHING.id());
    Ok(cluster)
}

/// Gives the machines their name server, and their commands the variables with addresses.
fn serve_names(machines: &mut Machines<'_>, cluster: &mut Cluster) -> Result<(), Stop> {
    let mut services = Vec::new();
    for (host, node) in (0..).zip(&machines.system.nodes) {
        services.extend(node.services.iter().map(|(name, port)| (name.clone(), host, *port)));
    }
    machines.addresses = Some(machines.nodes().map(|node| cluster.address(node as HostId)).collect());
    Ok(cluster.serve_names(&services)?)
}
