//! The steps that wait until a machine enters a function or returns from it, and the counts of entries.
//!
//! The machine counts the entries for each step, so only the awaited one becomes an event.

use functions::Description;
use harness::{
    event::Text,
    plan::{On, When, vocabulary::HAND_WRITTEN},
};
use machine::cluster::{CodeFile, Entry, HostId};

use crate::{
    facts::Fact,
    run::core::{Core, Phase, Stop, fail},
    spec::{
        entries::{RETURNS, awaited},
        steps::Kind,
    },
};

/// The state of the breakpoints.
pub struct Entries {
    /// The steps, in the order of their watches.
    steps: Vec<Awaiting>,
    /// The most entries of a function that count after the steps have begun. With `None`, the counts do not begin anew
    /// then.
    later_max: Option<u8>,
}

struct Awaiting {
    position: usize,
    on: On,
    pattern: String,
    has_begun: bool,
    entry: Option<Entry>,
}

impl Entries {
    pub fn new(core: &mut Core<'_>) -> Self {
        let step = |(position, step)| {
            let (on, pattern) = awaited(step)?;
            core.recorder.leave_step_to_run(position);
            Some(Awaiting { position, on: on.clone(), pattern: pattern.to_owned(), has_begun: false, entry: None })
        };
        let entries = Self { steps: core.plan.steps.iter().enumerate().filter_map(step).collect(), later_max: None };
        if !entries.steps.is_empty() {
            entries.use_breakpoints(core, None);
        }
        entries
    }

    fn use_breakpoints(&self, core: &mut Core<'_>, further: Option<Vec<String>>) {
        let patterns = self.steps.iter().map(|step| step.pattern.clone()).collect();
        core.cluster.use_breakpoints(core.system.nodes.len(), patterns, further);
    }

    /// Counts up to `first_max` entries of each function: in the code of the system, and in the files that `further`
    /// names. With `later_max`, the counts begin anew with the steps. Call it before the first start.
    pub fn count(&mut self, core: &mut Core<'_>, further: Vec<String>, (first_max, later_max): (u8, Option<u8>)) {
        self.use_breakpoints(core, Some(further));
        core.cluster.count_entries(first_max);
        self.later_max = later_max;
    }

    /// Tells the machine about the steps that have begun to wait.
    pub fn watch(&mut self, core: &mut Core<'_>) {
        if let Some(count_max) = self.later_max.take_if(|_| core.phase() >= Phase::Work) {
            core.cluster.count_entries(count_max);
        }
        for (watch, step) in self.steps.iter_mut().enumerate().filter(|(_, step)| !step.has_begun) {
            if let Some(until_ns) = core.recorder.step_waits_until(step.position) {
                let host = step.on.node.as_ref().and_then(|node| core.machines.called(node.as_str()).first().copied());
                if step.on.fact == RETURNS {
                    core.cluster.await_return(watch);
                }
                core.cluster.await_entry(watch, host.map(|host| host as HostId), step.on.nth, until_ns);
                step.has_begun = true;
            }
        }
    }

    /// Records the entry at which the machine has stopped, if there is one. Its steps are then due.
    pub fn take(&mut self, core: &mut Core<'_>) {
        let Some((entry, watches)) = core.cluster.take_entry() else { return };
        let mut is_return = false;
        for (_, step) in self.steps.iter_mut().enumerate().filter(|(watch, _)| watches >> watch & 1 != 0) {
            is_return = step.on.fact == RETURNS;
            core.recorder.step_is_due(step.position);
            step.entry = Some(entry.clone());
        }
        let function = Text::from(entry.function);
        core.fact(entry.host as usize, if is_return { Fact::Returns { function } } else { Fact::Enters { function } });
    }

    /// Notes that a step holds a thread. If the step has waited for a function, reports show the fact `held` in its
    /// place.
    pub fn note_hold(&self, core: &mut Core<'_>, position: usize, lasting_ns: u64) {
        let follows = matches!(core.plan.steps[position].when, When::After { .. });
        let waiter = if follows { core.earlier(position) } else { Some(position) };
        let Some(step) = self.steps.iter().find(|step| Some(step.position) == waiter) else { return };
        if let Some(entry) = &step.entry {
            let function = Text::from(&entry.function[..]);
            let is_at_return = step.on.fact == RETURNS;
            let is_goroutine = entry.is_goroutine && !is_at_return;
            core.recorder.hide_step(position);
            core.fact(entry.host as usize, Fact::Held { function, lasting_ns, is_goroutine, is_at_return });
        }
    }

    /// Ends a run in which a pattern has matched no function. Until its end, a program may load further code.
    pub fn demand_functions(&self, core: &mut Core<'_>) -> Result<(), Stop> {
        self.note_detours(core);
        // A drawn plan may have other choices than the run that has recorded the function. Its `await` comes anyway.
        let is_drawn = core.plan.scenario != HAND_WRITTEN;
        let needs = |step: &Awaiting| !is_drawn || core.plan.steps[step.position].action.sort() != Kind::Await;
        let needing: Vec<(usize, &Awaiting)> = self.steps.iter().enumerate().filter(|(_, step)| needs(step)).collect();
        let mut steps = needing.into_iter();
        let Some((watch, step)) = steps.find(|(watch, _)| !core.cluster.has_function(*watch)) else { return Ok(()) };
        let (number, pattern) = (step.position + 1, &step.pattern);
        let advice = core.cluster.detour(watch).unwrap_or_else(|| advice(pattern, core.cluster.code_files()));
        fail(
            "functions",
            format!("step {number} waits for `{pattern}`, but no node has a breakpoint for such a function; {advice}"),
        )
    }

    /// Tells reports why a step may have waited in vain: calls can bypass the entry of its function.
    fn note_detours(&self, core: &mut Core<'_>) {
        for (watch, step) in self.steps.iter().enumerate().filter(|(_, step)| step.has_begun && step.entry.is_none()) {
            if let Some(detour) = core.cluster.detour(watch) {
                core.recorder.advise_step(step.position, &detour);
            }
        }
    }
}

/// The remedy for a pattern that matches no function of these files.
fn advice(pattern: &str, files: &[CodeFile]) -> String {
    if pattern.contains("+0x") {
        return "an address holds for one build only; take it from `list functions`, or search again".to_owned();
    }
    let described: Vec<Description> = files.iter().map(CodeFile::describe).collect();
    let inlined = || described.iter().flat_map(|file| &file.inlined);
    // Debug information may lack the namespace.
    let is_meant = |name: &&String| functions::matches(pattern, name) || pattern.ends_with(&format!("::{name}"));
    if let Some(name) = inlined().find(is_meant) {
        return format!("the compiler has inlined `{name}`, so wait for its caller, or for a function that it calls");
    }
    let names = described.iter().flat_map(|file| &file.functions).flat_map(|function| &function.names);
    let near: Vec<String> =
        functions::near(pattern, names.map(String::as_str)).iter().map(|it| format!("`{it}`")).collect();
    let list =
        "`list functions` shows the names; it lacks functions that are inlined, stripped or selected by the loader";
    if near.is_empty() { list.to_owned() } else { format!("did you mean {}? {list}", near.join(" or ")) }
}
