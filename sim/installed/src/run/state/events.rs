//! Records the events of a run, and prints its log.

use std::io::{self, Write as _};

use harness::{
    Body,
    event::{NodeId, SimulatorEvent},
    recorder::Stamp,
};
use machine::cluster::HostId;

use crate::{
    facts::{Fact, Operation},
    spec::Installed,
};

use super::{Phase, RunState, Starts};

impl RunState<'_> {
    /// Records that something happened on a machine just now, such as a log line or an exit. The checkers and the
    /// waiting steps see it as an event.
    pub fn record_fact(&mut self, host: usize, fact: Fact) {
        if let (Fact::Ready {}, Some(starts)) = (&fact, self.starts.get(host)) {
            let lineages = self.cluster.lineages(host as HostId).into_iter().map(|lineage| (host, lineage));
            self.ready_lineages[usize::from(starts.is_upgraded)].extend(lineages);
        }
        let now_ns = self.now_ns();
        self.record(host, now_ns, Body::Node(fact));
    }

    /// Records the start of a node's server in the release with this index.
    pub fn record_start(&mut self, node: usize, release: usize, is_upgraded: bool) {
        self.starts[node] = Starts { count: self.start_count(node) + 1, is_upgraded, ..Starts::default() };
        let release = match self.system.nodes[node].earlier_releases {
            Some(_) => format!("release {}", release + 1),
            None if is_upgraded => "the other release".to_owned(),
            None => String::new(),
        };
        self.record_simulator_event(node, SimulatorEvent::ProcessStarted { release: release.into() });
    }

    /// Records an event that the simulator observed on a node just now, such as a process start or a file operation.
    pub fn record_simulator_event(&mut self, node: usize, event: SimulatorEvent) {
        let now_ns = self.now_ns();
        self.record(node, now_ns, Body::Simulator(event));
    }

    /// Records a client's operation as an event. `time_ns` is the time at which the client printed its line about it.
    pub fn record_operation(&mut self, host: usize, time_ns: u64, operation: Operation) {
        self.print_log_line(Some(host), || operation.log_line());
        self.record(host, time_ns, Body::Client(operation));
    }

    /// Passes an event to everything that follows the run, including the checkers and the steps that wait for it.
    /// `time_ns` is the simulated time of the event, which may be in the past.
    pub fn record(&mut self, host: usize, time_ns: u64, body: Body<Installed>) {
        match &body {
            Body::Node(fact) => self.log_at(Some(host), time_ns, || fact.log_line()),
            Body::Simulator(event) => self.print_log_line(Some(host), || describe_for_log(event)),
            Body::Client(_) => {}
        }

        let now = self.stamp();
        let stamp = Stamp { time_ns, ..now };
        let faults_began = self.phase >= Phase::Work;
        if faults_began && let Some(observer) = &mut self.observer {
            (observer.on_event)(host, now.time_ns - self.faults_began_ns, &body);
        }
        self.obligations.observe(host, &body, faults_began);
        self.excuses.observe(host as NodeId, &body);
        self.journal.record(host, stamp, &body);
        self.event_feed.observe(host, time_ns, &body);

        // Only nodes restart. Any other machine counts as started once.
        let start_count = self.starts.get(host).map_or(1, |starts| starts.count);
        let is_operation = matches!(body, Body::Client(_));
        self.recorder.record(host as NodeId, start_count, stamp, body);

        // The recorder has just queued the steps that waited for this event. Remember on which machine it happened.
        if !is_operation {
            for position in self.due_steps.lock().iter() {
                self.step_hosts.entry(*position).or_insert(host);
                self.reporters.entry(*position).or_insert(host);
            }
        }
    }

    /// Prints a line about a machine to standard error, or about the plan if `host` is `None`. It does nothing, and
    /// does not call `text`, unless the user asked for a log.
    pub fn print_log_line(&mut self, host: Option<usize>, text: impl FnOnce() -> String) {
        let now_ns = self.now_ns();
        self.log_at(host, now_ns, text);
    }

    /// Prints a line to standard error with the simulated time `time_ns`, if the user asked for a log.
    fn log_at(&self, host: Option<usize>, time_ns: u64, text: impl FnOnce() -> String) {
        if !self.prints_log {
            return;
        }
        let seconds = time_ns.saturating_sub(self.faults_began_ns) as f64 / 1e9;
        let time = if self.phase < Phase::Work { "set-up".to_owned() } else { format!("{seconds:.6}") };
        let name = host.map_or("plan".to_owned(), |host| self.machine_name(host));
        let text: String = self.mask.hide(&text()).chars().filter(|c| *c == '\t' || !c.is_control()).collect();
        // If standard error is closed, there is no reader to tell about the error.
        let _ = writeln!(io::stderr(), "{time:>10} {name}: {text}");
    }
}

/// Returns the text for a simulator event in the log on standard error, such as `<file-synced> wal/1.log`.
fn describe_for_log(event: &SimulatorEvent) -> String {
    match event.path("path").or(event.path("to")) {
        Some(path) => format!("<{}> {path}", event.name()),
        None => format!("<{}>", event.in_words().unwrap_or_else(|| event.name().to_owned())),
    }
}
