//! The machines of a run, and the loop that lets their time go on.

use std::{
    collections::{BTreeMap, VecDeque},
    io::{self, Write as _},
    path::Path,
    sync::{Arc, Mutex, PoisonError, Weak},
};

use harness::{
    Body, Outcome, Plan, RunOptions, Seed,
    event::{Header, NodeId, SimulatorEvent},
    plan::{Nanos, When},
    recorder::{EventRecorder, Stamp, StepRunner, halt::halt},
    run::Failure,
    system::Setup as _,
};
use machine::{
    BootOptions, MachineError,
    cluster::{Cluster, HostId},
    wire::Carried,
};

use super::{
    Stop,
    assertions::Assertions,
    clients::Clients,
    containers::{Containers, Opened},
    faults::Lasting,
    forks::Forks,
    invariants::Questions,
    logs::Logs,
    moments::Surveyor,
    operator::Operator,
    programs::Programs,
    servers::Server,
    templates::Template,
    throttle::Throttle,
};
use crate::{
    description::{Description, operator::MACHINE, settings::Settings},
    facts::Fact,
    files, knobs,
    open::State,
    steps::Action,
    system::{Installed, defects::SYNCS_DO_NOTHING},
};

/// The time between two looks at things that cause no event: lines of clients, and processes in the background.
pub const LOOK: Nanos = Nanos::millis(25);

/// The parts of a run, in their order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Phase {
    /// The programs start for the first time.
    Start,
    /// The clients show that they work without faults.
    Trial,
    /// The clients work, and the steps of the plan take effect.
    Work,
    /// All faults have ended.
    Healed,
}

/// Something to do at a time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Task {
    /// A step of the plan takes effect.
    Step(usize),
    /// The lasting fault of a step ends.
    End(usize),
    /// The program of a machine starts.
    Start(usize),
    /// The program of a machine, in its start with this number, has had enough time to stop.
    Kill(usize, u32),
    /// The machines get the question of an invariant.
    Ask(usize),
    /// The clients go on after the beginning of an admin command.
    Resume,
    /// The time of faults is over.
    Heal,
    /// Commands of the test template start.
    Drive,
    /// A debugger wants to look at the machines.
    Halt,
}

/// Steps that wait for a fact, and have seen it.
#[derive(Default)]
struct Seen(Mutex<VecDeque<usize>>);

impl StepRunner for Seen {
    fn run_step(&self, position: usize) {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).push_back(position);
    }
}

/// A run.
pub struct World<'a> {
    pub plan: &'a Plan<Installed>,
    pub system: &'a Description,
    pub settings: Settings,
    pub cluster: Cluster,
    pub recorder: Arc<EventRecorder<Installed>>,
    pub servers: Vec<Server>,
    pub clients: Clients,
    pub crew: Option<super::workers::Crew>,
    pub programs: Programs,
    pub forks: Forks,
    pub logs: Logs,
    pub containers: Containers,
    pub assertions: Assertions,
    pub template: Option<Template>,
    /// The faults that last, by the position of their step.
    pub lasting: BTreeMap<usize, Lasting>,
    pub throttle: Throttle,
    pub phase: Phase,
    /// The beginning of [`Phase::Work`].
    pub began_ns: u64,
    /// Things that the run could not judge, for its summary.
    pub gaps: Vec<String>,
    /// Whether a program has complained about being root, or about a permission, before the first fault.
    pub doubts_root: bool,
    /// Whether a step has taken effect.
    pub has_stepped: bool,
    /// Whether a fault has.
    pub has_faulted: bool,
    /// The beginning of [`Phase::Healed`].
    pub healed_ns: u64,
    /// The machine of each step that has seen its fact or taken effect, by position.
    pub subjects: BTreeMap<usize, usize>,
    pub operator: Operator,
    pub questions: Questions,
    /// The moments so far, if the run is a survey.
    pub surveyor: Option<Surveyor>,
    pub disks: super::once::Disks,
    /// The things to do, by their time and in the order in which they were noted.
    pub agenda: BTreeMap<(u64, u64), Task>,
    /// The names of all machines.
    names: Vec<String>,
    options: RunOptions,
    seen: Arc<Seen>,
    noted: u64,
    /// The time of the fact that is being recorded, if it is not the present.
    written_ns: Option<u64>,
    /// The number of messages that reports know.
    messages: u64,
}

impl<'a> World<'a> {
    pub fn new(plan: &'a Plan<Installed>, options: &RunOptions) -> Result<Self, Box<Outcome>> {
        let (system, settings) = (&plan.setup, plan.setup.settings());
        let operator = settings.operator.is_needed().then(|| MACHINE.to_owned());
        let names: Vec<String> = system.endpoints().into_iter().chain(operator).collect();
        let header = Header::new(names.clone(), "");
        let recorder = EventRecorder::new(plan, &header, options)
            .map_err(|error| Box::new(Outcome::harness("runner", error.to_string())))?;
        let seen = Arc::new(Seen::default());
        recorder.set_runner(Arc::downgrade(&seen) as Weak<dyn StepRunner>);
        let refused = |problem| Box::new(Outcome::harness("images", problem));
        let opened = Opened::new(system, &settings).map_err(refused)?;
        let mut cluster = machines(plan, &names)?;
        let containers = opened.install(&names, &settings, &mut cluster).map_err(refused)?;
        cluster.limits.space = Some(settings.disk_space.0);
        cluster.wire.log = recorder.wants_messages().then(Vec::new);
        Ok(Self {
            plan,
            system,
            cluster,
            recorder,
            servers: system.nodes.iter().map(|_| Server::default()).collect(),
            clients: Clients::new(plan, &settings),
            crew: super::workers::Crew::new(plan, &settings),
            settings,
            programs: Programs::default(),
            forks: Forks::new(),
            logs: Logs::default(),
            containers,
            assertions: Assertions::default(),
            template: None,
            lasting: BTreeMap::new(),
            throttle: Throttle::default(),
            phase: Phase::Start,
            began_ns: 0,
            gaps: Vec::new(),
            doubts_root: false,
            has_stepped: false,
            has_faulted: false,
            healed_ns: 0,
            subjects: BTreeMap::new(),
            operator: Operator::default(),
            questions: Questions::default(),
            surveyor: None,
            disks: <_>::default(),
            names,
            options: options.clone(),
            seen,
            agenda: BTreeMap::new(),
            noted: 0,
            written_ns: None,
            messages: 0,
        })
    }

    /// The steps of the plan begin, and the clients get their work.
    pub fn begin(&mut self) -> Result<(), Stop> {
        (self.phase, self.began_ns) = (Phase::Work, self.cluster.now_ns());
        self.recorder.begin(self.began_ns);
        self.cluster.set_sync_time(self.plan.knobs.get(knobs::SYNC_TIME).0);
        if self.plan.knobs.get(knobs::SETTLED) {
            (0..self.servers.len()).for_each(|node| self.cluster.sync_disk(node as HostId));
        }
        for (position, step) in self.plan.steps.iter().enumerate() {
            if matches!(step.action, Action::Admin { .. } | Action::Mark {}) {
                self.recorder.step_is_command(position);
            }
            if let When::At(at) = step.when {
                self.at(at, Task::Step(position));
            }
        }
        self.at(self.system.limits.time, Task::Heal);
        for (number, invariant) in self.settings.operator.clone().invariants.iter().enumerate() {
            self.at(invariant.every, Task::Ask(number));
        }
        if self.template.is_some() {
            self.at(Nanos::ZERO, Task::Drive);
        }
        if let Some(stop_at_ns) = self.options.stop_at_ns {
            self.at(Nanos(stop_at_ns), Task::Halt);
        }
        (0..self.clients.all.len()).try_for_each(|client| self.give_work(client))
    }

    /// Lets the checkers judge the end. Returns the number of calls, their hash, and the time.
    pub fn finish(&mut self) -> (u64, u64, u64) {
        let stamp = self.stamp();
        self.recorder.finish(stamp);
        let (trace, _) = self.cluster.trace();
        (trace.count, trace.hash, self.cluster.now_ns())
    }

    /// The disks as they are now, for the command `open`.
    pub fn state(&mut self) -> State {
        let names = self.system.nodes.iter().map(|node| node.name.clone());
        let disks = names.enumerate().map(|(node, name)| (name, self.cluster.image(node as HostId))).collect();
        let mut used = self.cluster.used_files();
        used.extend(self.disks.values().flatten().flat_map(|kept| kept.used.clone()));
        State { plan: self.plan.to_string(), disks, used: crate::used::names(used) }
    }

    /// Records a line of a log with the time at which its program wrote it.
    pub fn fact_at(&mut self, node: usize, at_ns: u64, fact: Fact) {
        self.written_ns = Some(at_ns);
        self.fact(node, fact);
        self.written_ns = None;
    }

    pub fn stamp(&mut self) -> Stamp {
        Stamp { step: self.cluster.trace().0.count, time_ns: self.written_ns.unwrap_or(self.cluster.now_ns()) }
    }

    /// The time after a while.
    pub fn after(&mut self, time: Nanos) -> u64 {
        self.cluster.now_ns().saturating_add(time.0)
    }

    /// Does something after a time.
    pub fn at(&mut self, after: Nanos, task: Task) {
        self.noted += 1;
        let at_ns = self.after(after);
        self.agenda.insert((at_ns, self.noted), task);
    }

    /// Forgets everything that was to be done, but for the ends of programs that were asked to stop.
    pub fn forget_tasks(&mut self) {
        self.agenda.retain(|_, task| matches!(task, Task::Kill(..)));
    }

    /// Whether the program of a machine is going to start.
    pub fn will_start(&self, node: usize) -> bool {
        self.agenda.values().any(|task| *task == Task::Start(node))
    }

    /// The name of a machine.
    pub fn name(&self, host: usize) -> String {
        self.names[host].clone()
    }

    /// Records a fact about a machine.
    pub fn fact(&mut self, node: usize, fact: Fact) {
        self.log(Some(node), || match &fact {
            Fact::Log { line } => line.to_string(),
            Fact::Contents { entries, .. } => format!("<returns {} keys>", entries.len()),
            Fact::Silent { why: text, .. } | Fact::Ended { how: text, .. } | Fact::Alarm { line: text, .. } => {
                format!("<{}> {text}", fact.name())
            }
            Fact::AssertionHeld { message: text, .. }
            | Fact::AssertionFailed { message: text, .. }
            | Fact::Event { name: text, .. }
            | Fact::CommandBegan { name: text } => format!("<{}> {text}", fact.name()),
            Fact::Judged { objection } => format!("<judged> {objection}"),
            Fact::PowerLost { changes, lost } => format!("<loses power, and {lost} of {changes} pending changes>"),
            Fact::AdminStep { name, step, does } => format!("<admin-step> {name} {step}: {does}"),
            Fact::AdminBegan { name } | Fact::AdminEnded { name } => format!("<{}> {name}", fact.name()),
            Fact::Answered { name, value, .. } => format!("<answered> {name}: {value}"),
            other => format!("<{}>", other.name()),
        });
        if let (Some(surveyor), Fact::AdminEnded { .. }) = (&mut self.surveyor, &fact) {
            surveyor.ended_ns = Some(self.cluster.now_ns() - self.began_ns);
        }
        self.record(node, Body::Node(fact));
    }

    fn record(&mut self, node: usize, body: Body<Installed>) {
        let stamp = self.stamp();
        self.recorder.record(node as NodeId, self.incarnation(node), stamp, body);
        for position in self.seen.0.lock().unwrap_or_else(PoisonError::into_inner).iter() {
            self.subjects.entry(*position).or_insert(node);
        }
    }

    /// Records what happened to a machine.
    pub fn happened(&mut self, node: usize, event: SimulatorEvent) {
        self.log(Some(node), || match event.path("path").or(event.path("to")) {
            Some(path) => format!("<{}> {path}", event.name()),
            None => format!("<{}>", event.in_words().unwrap_or_else(|| event.name().to_owned())),
        });
        self.record(node, Body::Simulator(event));
    }

    /// Writes a line of a machine or of the plan to standard error, if the command asks for a log.
    pub fn log(&mut self, host: Option<usize>, text: impl FnOnce() -> String) {
        if self.options.log.is_some() {
            let seconds = self.stamp().time_ns.saturating_sub(self.began_ns) as f64 / 1e9;
            let time = if self.phase < Phase::Work { "set-up".to_owned() } else { format!("{seconds:.6}") };
            let name = host.map_or("plan".to_owned(), |host| self.name(host));
            let text: String = text().chars().filter(|c| !c.is_control()).collect();
            // If standard error is closed, there is no reader.
            let _ = writeln!(io::stderr(), "{time:>10} {name}: {text}");
        }
    }

    fn incarnation(&self, node: usize) -> u32 {
        self.servers.get(node).map_or(1, |server| server.starts)
    }

    /// Goes on until a time, or until `is_done`.
    pub fn go_on(&mut self, until_ns: u64, is_done: &dyn Fn(&Self) -> bool) -> Result<(), Stop> {
        loop {
            self.do_due()?;
            if self.recorder.has_violation() || self.is_survey_over() {
                return Err(Stop::Violated);
            }
            if self.cluster.now_ns() >= until_ns || is_done(self) {
                return Ok(());
            }
            let due_ns = self.agenda.first_key_value().map_or(until_ns, |((at_ns, _), _)| *at_ns);
            let has_files = self.settings.nodes.iter().any(|node| !node.logs.is_empty());
            let now_ns = self.cluster.now_ns();
            let awaits_ready =
                self.recorder.is_waiting_for("ready", now_ns) || !self.settings.operator.invariants.is_empty();
            let is_silent = |server: &Server| server.is_in_background() || awaits_ready && server.is_starting;
            let has_silent_work =
                has_files || self.throttle.is_alert || self.phase != Phase::Work || self.servers.iter().any(is_silent);
            self.watch();
            let look_ns = self.after(if has_silent_work { LOOK } else { Nanos::secs(1) });
            self.cluster.go_on(due_ns.min(until_ns).min(look_ns))?;
            self.throttle();
            self.report_messages();
            self.take_file_changes();
            self.take_events()?;
            self.follow_log_files(false)?;
            self.watch_background()?;
            self.notice_starts()?;
            self.follow_commands()?;
            self.follow_questions()?;
        }
    }

    /// Lets time pass.
    pub fn pause(&mut self, time: Nanos) -> Result<(), Stop> {
        let until_ns = self.after(time);
        self.go_on(until_ns, &|_| false)
    }

    /// Makes attempts, with growing pauses, until one succeeds or the time of recovery is over. The attempt learns
    /// whether half of this time has passed.
    pub fn persist<T, E>(
        &mut self,
        mut attempt: impl FnMut(&mut Self, bool) -> Result<Result<T, E>, Stop>,
    ) -> Result<Result<T, E>, Stop> {
        let recovery = self.system.limits.recovery;
        let (until_ns, mut pause_ns) = (self.after(recovery), Nanos::millis(250).0);
        loop {
            let is_late = self.after(Nanos(recovery.0 / 2)) >= until_ns;
            let result = attempt(self, is_late)?;
            let left_ns = until_ns.saturating_sub(self.cluster.now_ns());
            if result.is_ok() || left_ns == 0 && is_late {
                return Ok(result);
            }
            self.pause(Nanos(pause_ns.min(left_ns)))?;
            pause_ns = (2 * pause_ns).min(pause_ns.max(recovery.0 / 6));
        }
    }

    /// Passes on what the network has carried, if the run is made for a report.
    fn report_messages(&mut self) {
        let Some(carried) = self.cluster.wire.log.as_mut().map(std::mem::take) else { return };
        let step = self.cluster.trace().0.count;
        for Carried { from, to, sent_ns, ended_ns, fate, bytes, text } in carried {
            if from == to {
                continue;
            }
            self.messages += 1;
            let describe = move || match &text {
                Some(text) => format!("{bytes} bytes: {}", text.escape_debug()),
                None => format!("{bytes} bytes"),
            };
            let times = (Stamp { step, time_ns: sent_ns }, Stamp { step, time_ns: ended_ns });
            self.recorder.message(self.messages, (from as NodeId, to as NodeId), times, fate, Box::new(describe));
        }
    }

    fn do_due(&mut self) -> Result<(), Stop> {
        loop {
            let seen = self.seen.0.lock().unwrap_or_else(PoisonError::into_inner).pop_front();
            let now_ns = self.cluster.now_ns();
            let task = match (seen, self.agenda.first_entry()) {
                (Some(position), _) => Task::Step(position),
                (None, Some(entry)) if entry.key().0 <= now_ns => entry.remove(),
                _ => return Ok(()),
            };
            match task {
                Task::Step(position) => self.step(position)?,
                Task::End(position) => self.end_fault(position),
                Task::Start(node) => self.start(node)?,
                Task::Kill(node, start) => self.end_stop(node, start)?,
                Task::Ask(invariant) => self.ask_regularly(invariant)?,
                Task::Resume => self.hold_clients(false),
                Task::Heal => self.heal()?,
                Task::Drive => self.drive()?,
                Task::Halt => halt(self.cluster.now_ns() - self.began_ns),
            }
        }
    }

    /// The run proves nothing.
    pub fn fail<T>(check: &'static str, detail: impl Into<String>) -> Result<T, Stop> {
        Err(Stop::Failed(Failure::harness(check, detail)))
    }
}

/// The machines of a plan, without programs.
fn machines(plan: &Plan<Installed>, names: &[String]) -> Result<Cluster, Box<Outcome>> {
    let (folder, here) = (Path::new(&plan.setup.folder), plan.setup.here());
    let refused = |problem: &str| Box::new(Outcome::harness("folder", format!("{} {problem}", folder.display())));
    if !folder.is_dir() {
        return Err(refused(
            "is no folder; run the command where the system file was, or correct `folder` in the plan",
        ));
    }
    if here.len() > files::ENTRIES_MAX {
        let most = files::ENTRIES_MAX;
        return Err(refused(&format!("has {most} entries or more; give the system file a folder of its own")));
    }
    let seed = Seed::new(plan.seed).split("machines");
    let stream = &mut seed.split("order").stream();
    let options = BootOptions {
        seed: seed.value(),
        preempt: *stream.pick(&[0, 0, 64, 512]).expect("the list is not empty"),
        starve: stream.ratio(1, 3),
        ..BootOptions::default()
    };
    let machine = |error: MachineError| Box::new(Outcome::harness("machine", error.to_string()));
    let mut cluster = Cluster::new(options, &here).map_err(machine)?;
    for name in names {
        cluster.host(name).map_err(machine)?;
    }
    cluster.syncs_do_nothing = plan.defects.iter().any(|defect| defect == SYNCS_DO_NOTHING.id());
    Ok(cluster)
}
