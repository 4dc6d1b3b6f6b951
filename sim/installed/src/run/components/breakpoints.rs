//! Triggers the plan steps that wait until a node enters a function or returns from it, and counts function entries.
//!
//! Both rely on breakpoints in the programs. Each waiting step has a *watch* in the cluster, which counts the entries
//! of the functions that match the step's pattern. Only the entry that the step waits for stops the machines and
//! becomes an event.

use functions::Description;
use harness::{
    event::Text,
    plan::{On, When, vocabulary::HAND_WRITTEN},
};
use machine::{
    cluster::{CodeFile, Entry, HostId},
    kernel::breakpoints::WATCHES,
};

use super::failpoints;
use crate::{
    facts::Fact,
    run::state::{Phase, RunState, Stop, fail},
    spec::{
        function_steps::{RETURNS, awaited_function},
        steps::StepKind,
    },
};

/// The function of Rust's standard library that calls the panic hook.
const PANIC: &str = "std::panicking::*panic_with_hook";

/// Manages a run's function breakpoints: those of the steps that wait for a function, and those that count entries.
pub struct FunctionWatcher {
    /// The steps that wait for a function. A step's index in this list is the number of its watch in the cluster.
    steps: Vec<FunctionStep>,
    /// If set, the entry counts restart when the fault phase begins, and then go up to this many per function.
    fault_phase_count_max: Option<u8>,
    /// For each node, the hit of its failpoint that is awaited, counting from 1. Its watch follows those of `steps`.
    /// The list is empty if the plan has no failpoint, or too few watches are left.
    awaited_hits: Vec<u64>,
    /// For each node, whether its server has turned on a point itself since it started. One last watch notices that.
    has_own_points: Vec<bool>,
    /// The watch for [`PANIC`], after all others, if no panic may go unnoticed.
    panic_watch: Option<usize>,
    /// The node that has just begun to panic.
    panicking: Option<usize>,
}

/// A plan step that waits until a node enters a function, or returns from it.
struct FunctionStep {
    /// The index of the step in the plan.
    position: usize,
    /// The event that the step waits for: an entry or a return, on which node, and which occurrence.
    on: On,
    /// The pattern for the function's name, such as `*.applySnapshot`.
    pattern: String,
    /// Whether the step has begun to wait, and the cluster has been told.
    is_armed: bool,
    /// The function entry or return that ended the wait, once it has happened.
    hit: Option<Entry>,
}

impl FunctionWatcher {
    /// Finds the plan's steps that wait for a function, and enables breakpoints if there are any.
    pub fn new(run: &mut RunState<'_>) -> Self {
        let mut steps = Vec::new();
        for (position, step) in run.plan.steps.iter().enumerate() {
            if let Some((on, pattern)) = awaited_function(step) {
                // The cluster counts the entries, so the recorder must not match events against this step.
                run.recorder.leave_step_to_run(position);
                let pattern = pattern.to_owned();
                steps.push(FunctionStep { position, on: on.clone(), pattern, is_armed: false, hit: None });
            }
        }

        let nodes = run.system.nodes.len();
        let has_failpoints = run.plan.steps.iter().any(|step| step.action.step_kind() == StepKind::Failpoint);
        let awaited_hits = vec![0; if has_failpoints && steps.len() + nodes < WATCHES { nodes } else { 0 }];

        let watches = steps.len() + awaited_hits.len() + usize::from(!awaited_hits.is_empty());
        let panic_watch = (!run.system.excuses_panics && watches < WATCHES).then_some(watches);

        let has_own_points = vec![false; nodes];
        let watcher =
            Self { steps, fault_phase_count_max: None, awaited_hits, has_own_points, panic_watch, panicking: None };
        if watches > 0 || panic_watch.is_some() {
            watcher.enable_breakpoints(run, None);
        }
        if let Some(watch) = panic_watch {
            run.cluster.await_entry(watch, None, 1, u64::MAX);
        }
        watcher
    }

    /// Enables breakpoints on the nodes for the steps' patterns. If `counted_files` is set, function entries can also
    /// be counted, both in the code of the system under test and in the files that match one of its patterns.
    fn enable_breakpoints(&self, run: &mut RunState<'_>, counted_files: Option<Vec<String>>) {
        let of_failpoints = self.awaited_hits.iter().map(|_| failpoints::EVALUATION.to_owned());
        let mut patterns: Vec<_> = self.steps.iter().map(|step| step.pattern.clone()).chain(of_failpoints).collect();
        if !self.awaited_hits.is_empty() {
            patterns.push(failpoints::CONFIGURATION.to_owned());
        }
        patterns.extend(self.panic_watch.map(|_| PANIC.to_owned()));
        run.cluster.use_breakpoints(run.system.nodes.len(), patterns, counted_files);
    }

    /// Makes the run count up to `initial_max` entries of each function in the system's own code, and in the files that
    /// match `extra_files`. With `fault_phase_max`, the counts restart with that limit when the fault phase begins.
    /// Call it before the first server starts.
    pub fn enable_counting(
        &mut self,
        run: &mut RunState<'_>,
        extra_files: Vec<String>,
        (initial_max, fault_phase_max): (u8, Option<u8>),
    ) {
        self.enable_breakpoints(run, Some(extra_files));
        run.cluster.count_entries(initial_max);
        self.fault_phase_count_max = fault_phase_max;
    }

    /// Arms the breakpoints of the steps that have begun to wait for their function, and restarts the entry counts if
    /// that is due. Call it each time before the machines run.
    pub fn watch(&mut self, run: &mut RunState<'_>) {
        if run.phase() >= Phase::Work
            && let Some(count_max) = self.fault_phase_count_max.take()
        {
            run.cluster.count_entries(count_max);
        }

        for (watch, step) in self.steps.iter_mut().enumerate().filter(|(_, step)| !step.is_armed) {
            let Some(until_ns) = run.recorder.step_waits_until(step.position) else { continue };
            let host = step.on.node.as_ref().and_then(|node| run.machines.resolve_name(node.as_str()).first().copied());
            if step.on.fact == RETURNS {
                run.cluster.await_return(watch);
            }
            run.cluster.await_entry(watch, host.map(|host| host as HostId), step.on.nth, until_ns);
            step.is_armed = true;
        }
    }

    /// If the cluster stopped at an awaited function entry or return, records it as an event, and queues the steps that
    /// waited for it. Returns the node and the number of an awaited hit of a failpoint.
    pub fn record_hit(&mut self, run: &mut RunState<'_>) -> Option<(usize, u64)> {
        let (entry, watch_bits) = run.cluster.take_entry()?;
        let node = entry.host as usize;
        if !self.awaited_hits.is_empty() && watch_bits >> self.configuration_watch() & 1 != 0 {
            self.has_own_points[node] = true;
            run.cluster.await_entry(self.configuration_watch(), None, 1, u64::MAX);
        }
        if let Some(watch) = self.panic_watch.filter(|watch| watch_bits >> watch & 1 != 0) {
            self.panicking = Some(node);
            run.cluster.await_entry(watch, None, 1, u64::MAX);
        }
        let hit = self.awaited_hits.get(node).filter(|_| watch_bits >> (self.steps.len() + node) & 1 != 0);
        let failpoint_hit = hit.map(|hit| (node, *hit));
        if watch_bits.trailing_zeros() as usize >= self.steps.len() {
            return failpoint_hit;
        }

        let mut is_return = false;
        for (watch, step) in self.steps.iter_mut().enumerate() {
            if (watch_bits >> watch) & 1 != 0 {
                is_return = step.on.fact == RETURNS;
                run.recorder.step_is_due(step.position);
                step.hit = Some(entry.clone());
            }
        }
        let function = Text::from(entry.function);
        run.record_fact(node, if is_return { Fact::Returns { function } } else { Fact::Enters { function } });
        failpoint_hit
    }

    /// Returns the node on which the latest hit was the start of a panic.
    pub fn take_panicking(&mut self) -> Option<usize> {
        self.panicking.take()
    }

    /// Waits for hit number `nth` of a node's failpoint, which has had `so_far` hits since the server started.
    pub fn await_failpoint(&mut self, run: &mut RunState<'_>, node: usize, so_far: u64, nth: u64) {
        if node < self.awaited_hits.len() {
            self.awaited_hits[node] = nth;
            if so_far == 0 {
                self.has_own_points[node] = false;
                run.cluster.await_entry(self.configuration_watch(), None, 1, u64::MAX);
            }
            run.cluster.await_entry(self.steps.len() + node, Some(node as HostId), nth - so_far, u64::MAX);
        }
    }

    /// Whether a node's server has called `fail::cfg` since it started, so that a hit may be that of another point.
    pub fn has_own_points(&self, node: usize) -> bool {
        self.has_own_points[node]
    }

    fn configuration_watch(&self) -> usize {
        self.steps.len() + self.awaited_hits.len()
    }

    /// Whether the hits of a node's failpoints are seen. That takes the symbols of its program.
    pub fn observes_failpoints(&self, run: &mut RunState<'_>, node: usize) -> bool {
        node < self.awaited_hits.len() && run.cluster.has_function(self.steps.len() + node)
    }

    /// Notes that the `hold` step at `position` suspends a thread for `lasting_ns`. If the thread is at an awaited
    /// function, this records a `held` event that names the function, which reports show instead of the step.
    pub fn note_hold(&self, run: &mut RunState<'_>, position: usize, lasting_ns: u64) {
        // The `hold` step either waits for the function itself, or follows an `await` step that does.
        let follows_await = matches!(run.plan.steps[position].when, When::After { .. });
        let waiter = if follows_await { run.preceding_step(position) } else { Some(position) };
        let Some(step) = self.steps.iter().find(|step| Some(step.position) == waiter) else { return };
        let Some(entry) = &step.hit else { return };

        let function = Text::from(&entry.function[..]);
        let is_at_return = step.on.fact == RETURNS;
        let is_goroutine = entry.is_goroutine && !is_at_return;
        run.recorder.hide_step(position);
        run.record_fact(entry.host as usize, Fact::Held { function, lasting_ns, is_goroutine, is_at_return });
    }

    /// Stops the run without a verdict if a step's pattern matched no function in any node's code. Call it at the end
    /// of the run, because programs can load more code until then.
    pub fn require_awaited_functions(&self, run: &mut RunState<'_>) -> Result<(), Stop> {
        self.explain_missed_entries(run);

        let is_generated = run.plan.scenario != HAND_WRITTEN;
        for (watch, step) in self.steps.iter().enumerate() {
            // A generated plan may pick another configuration of the system than the run that recorded the function,
            // and so run other code. Its `await` step then simply times out.
            let is_optional = is_generated && run.plan.steps[step.position].action.step_kind() == StepKind::Await;
            if is_optional || run.cluster.has_function(watch) {
                continue;
            }
            let number = step.position + 1;
            let pattern = &step.pattern;
            let advice =
                run.cluster.detour(watch).unwrap_or_else(|| unmatched_advice(pattern, run.cluster.code_files()));
            return fail(
                "functions",
                format!(
                    "step {number} waits for `{pattern}`, but no node has a breakpoint for such a function; {advice}"
                ),
            );
        }
        Ok(())
    }

    /// Explains in the report why a step never saw the function that it waited for, if calls can bypass that function's
    /// breakpoint, for example because the compiler inlined its start.
    fn explain_missed_entries(&self, run: &mut RunState<'_>) {
        for (watch, step) in self.steps.iter().enumerate().filter(|(_, step)| step.is_armed && step.hit.is_none()) {
            if let Some(advice) = run.cluster.detour(watch) {
                run.recorder.advise_step(step.position, &advice);
            }
        }
    }
}

/// Returns advice for a function pattern that matches nothing in the executables and libraries `files`. It points out
/// a stale address or an inlined function, or else suggests similar names.
fn unmatched_advice(pattern: &str, files: &[CodeFile]) -> String {
    if pattern.contains("+0x") {
        return "an address holds for one build only; take it from `list functions`, or search again".to_owned();
    }

    let descriptions: Vec<Description> = files.iter().map(CodeFile::describe).collect();
    let mut inlined = descriptions.iter().flat_map(|file| &file.inlined);
    // Debug information may lack the namespace.
    let matches = |name: &&String| functions::matches(pattern, name) || pattern.ends_with(&format!("::{name}"));
    if let Some(name) = inlined.find(matches) {
        return format!("the compiler has inlined `{name}`, so wait for its caller, or for a function that it calls");
    }

    let names = descriptions.iter().flat_map(|file| &file.functions).flat_map(|function| &function.names);
    let similar: Vec<String> =
        functions::near(pattern, names.map(String::as_str)).iter().map(|name| format!("`{name}`")).collect();
    let hint =
        "`list functions` shows the names; it lacks functions that are inlined, stripped or selected by the loader";
    if similar.is_empty() { hint.to_owned() } else { format!("did you mean {}? {hint}", similar.join(" or ")) }
}
