//! Tells the *story* of a lost or duplicated *item*: a key's value, a set element, a log entry, a message or a job.
//!
//! The story is a section of the failure report. It shows when the item was acknowledged, which machines received its
//! bytes, the last read that was correct, and the faults between that read and the first wrong one. These faults are
//! also the suspects that `shrink` tries first.
//!
//! | module | contents |
//! |---|---|
//! | `damage` | guesses which fault did the damage, for the first section of any failure's report |
//! | `files`, `warnings` | find the files that a fault affected, and the new warnings in the logs |
//! | `item` | finds the client operation that wrote the item, and the later reads |
//! | `stale_read` | tells the story of a read that missed a write instead |
//! | `trail` | follows the item's bytes through messages, files and logs |
//!
//! A story adds no cost to a passing run, because only the second run, which confirms a failure, keeps its operations,
//! log lines and bytes.

mod damage;
mod files;
mod item;
mod stale_read;
mod trail;
mod warnings;

use std::collections::BTreeSet;

use harness::{Body, plan::Nanos, recorder::RecordedRun, text::counted};

use self::item::Item;
use super::state::RunState;
use crate::{
    check::LINEARIZABLE,
    facts::Fact,
    spec::{
        secrets::Mask,
        steps::{Action, StepKind},
    },
};

/// The maximum number of faults that a report lists in the story of a lost or duplicated item.
const FAULTS_SHOWN_MAX: usize = 6;

/// The kinds of steps that terminate a process, so that it loses what it had in memory.
const TERMINATING_STEPS: [StepKind; 7] = [
    StepKind::Kill,
    StepKind::PowerLoss,
    StepKind::Restart,
    StepKind::KillProcess,
    StepKind::Upgrade,
    StepKind::Failpoint,
    StepKind::NewAddress,
];

/// One line in the section of a failure report that tells what happened to a lost or duplicated item, such as a key's
/// value.
struct StoryLine {
    /// The simulated time of the event.
    at_ns: u64,
    text: String,
}

/// A fault or an admin step that took effect, and that may therefore have caused the failure.
struct Fault {
    /// The step's position in the plan, counted from zero.
    position: usize,
    at_ns: u64,
    /// The time at which the fault ended, either as planned or because a `heal` step ended all faults.
    ends_ns: u64,
    /// The node that the step hit. `None` if it targets no single node, as in a partition.
    node: Option<usize>,
    /// The step's action, with the name of `node` as its target.
    action: Action,
    /// For a power loss, how many writes were lost.
    write_loss: Option<WriteLoss>,
}

/// The number of unsynced writes on a disk when it lost power, and how many of them were lost.
#[derive(Clone, Copy)]
struct WriteLoss {
    lost: u64,
    unsynced: u64,
}

/// How closely a fault is related to the item, such as a key's value, that was lost or duplicated. The likeliest cause
/// sorts first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Distance {
    /// The fault terminated a process on a machine that had the item.
    CrashWithItem,
    /// The fault hit a machine that had the item in some other way, or it hit the network.
    NearItem,
    /// The fault terminated a process on a machine that did not have the item.
    CrashElsewhere,
    /// The fault hit a machine that did not have the item in some other way.
    Elsewhere,
}

/// Adds to `record` everything that the run itself shows about the cause of its failure, if it produces a report.
pub fn add(run: &RunState<'_>, mask: &Mask, record: &mut RecordedRun) {
    add_item_story(run, mask, record);
    damage::add(run, mask, record);
}

/// Adds to `record` the report section that tells what happened to a lost or duplicated item, such as a key's value,
/// and ranks the faults by how likely they caused that. It does nothing unless the run produces a report, and its first
/// failure is about such an item. `mask` hides secrets in quoted log lines.
fn add_item_story(run: &RunState<'_>, mask: &Mask, record: &mut RecordedRun) {
    let Some(story) = &mut record.story else { return };
    let Some(violation) = &record.violation else { return };
    let Some(failure) = record.failures.first() else { return };
    if failure.check == LINEARIZABLE {
        stale_read::add(run, mask, &violation.violation, story);
        return;
    }
    let Some(item) = Item::from_failure(run, failure, &violation.violation) else { return };
    let failed_ns = violation.time_ns;

    let trail::Trail { mut lines, mut holders } = trail::follow(run, mask, &item);
    if holders.is_empty() {
        // The item left no trail, so any machine that stores data may have had it.
        holders.extend(run.machines.data_nodes());
    }

    let (since_ns, until_ns) = item.failure_window(failed_ns);
    let distance = |fault: &Fault| fault.distance(&holders, since_ns);
    let mut suspects = effective_faults(run);
    suspects.retain(|fault| fault.ends_ns >= since_ns && fault.at_ns <= until_ns);
    suspects.sort_by_key(|fault| (distance(fault), fault.at_ns));

    // If a machine with the item crashed, the faults on other machines would only distract.
    let has_crash_with_item = suspects.first().is_some_and(|fault| distance(fault) == Distance::CrashWithItem);
    let is_relevant = |fault: &&Fault| !has_crash_with_item || distance(fault) <= Distance::NearItem;
    let shown: Vec<&Fault> = suspects.iter().filter(is_relevant).take(FAULTS_SHOWN_MAX).collect();

    lines.extend(item.client_lines(run, failed_ns));
    lines.extend(shown.iter().map(|fault| StoryLine { at_ns: fault.at_ns, text: fault.describe() }));
    lines.sort_by_key(|line| line.at_ns);
    story.lines = lines.iter().map(|line| line.format(run.faults_began_ns())).collect();

    let omitted = suspects.len() - shown.len();
    if suspects.is_empty() {
        story.lines.push("no fault took effect between these times".to_owned());
    } else if omitted > 0 {
        story.lines.push(format!("{} took effect in between", counted(omitted as u64, "less likely fault")));
    }
    if item.was_never_read() && run.healed_ns() > 0 {
        let waited = Nanos::millis(failed_ns.saturating_sub(run.healed_ns()) / 1_000_000);
        let line = format!("no read ever returned it; Reenact waited {waited} after the faults, as `recovery` allows");
        story.lines.push(line);
        story.may_be_late = item.others_were_late;
    }
    story.suspects = suspects.iter().map(|fault| fault.position).collect();
    story.subject = item.name;
}

impl StoryLine {
    /// Formats the line for the report, with its time since `steps_began_ns`, or `set-up` if it is earlier.
    fn format(&self, steps_began_ns: u64) -> String {
        let Self { at_ns, text } = self;
        let time = match at_ns.checked_sub(steps_began_ns) {
            Some(since_ns) => format!("{}.{:03}s", since_ns / 1_000_000_000, since_ns / 1_000_000 % 1000),
            None => "set-up".to_owned(),
        };
        format!("{time:>9}  {text}")
    }
}

/// Returns the faults and admin steps that took effect in the run, in that order.
fn effective_faults(run: &RunState<'_>) -> Vec<Fault> {
    let heals =
        run.step_timings().filter(|timing| run.plan.steps[timing.position].action == Action::Heal { node: None });
    let heal_times_ns: Vec<u64> = heals.map(|timing| timing.at_ns + run.faults_began_ns()).collect();

    let mut faults = Vec::new();
    for timing in run.step_timings() {
        let position = timing.position;
        let planned = &run.plan.steps[position].action;
        if planned.step_kind().is_passive() {
            continue;
        }
        let node = run.target_node(position);
        let mut action = match node {
            Some(node) => planned.aimed_at(&run.machine_name(node)),
            None => planned.clone(),
        };

        let at_ns = timing.at_ns + run.faults_began_ns();
        let planned_end_ns = at_ns.saturating_add(action.fault_duration_mut().map_or(0, |lasting| lasting.0));
        let later_heals_ns = heal_times_ns.iter().copied().filter(|heal_ns| *heal_ns >= at_ns);
        let ends_ns = later_heals_ns.fold(planned_end_ns, u64::min);

        let write_loss = if action.step_kind() == StepKind::PowerLoss { write_loss_at(run, at_ns, node) } else { None };
        faults.push(Fault { position, at_ns, ends_ns, node, action, write_loss });
    }
    faults
}

/// Looks up how many unsynced writes `node` lost in its power loss at `at_ns`.
fn write_loss_at(run: &RunState<'_>, at_ns: u64, node: Option<usize>) -> Option<WriteLoss> {
    run.journal.entries().iter().find_map(|entry| match entry.body {
        Body::Node(Fact::PowerLost { changes, lost }) if entry.at_ns == at_ns && Some(entry.host) == node => {
            Some(WriteLoss { lost, unsynced: changes })
        }
        _ => None,
    })
}

impl Fault {
    /// Ranks the fault as a cause of the item's loss or duplication. `holders` are the machines that had the item, and
    /// `since_ns` is the last time at which it was known to be correct. A crash before that time ranks like any other
    /// fault, because the item survived it.
    fn distance(&self, holders: &BTreeSet<usize>, since_ns: u64) -> Distance {
        // A network fault targets no single machine.
        let Some(node) = self.node else { return Distance::NearItem };
        let had_item = holders.contains(&node);
        let is_crash = TERMINATING_STEPS.contains(&self.action.step_kind()) && self.at_ns >= since_ns;
        match (had_item, is_crash) {
            (true, true) => Distance::CrashWithItem,
            (true, false) => Distance::NearItem,
            (false, true) => Distance::CrashElsewhere,
            (false, false) => Distance::Elsewhere,
        }
    }

    /// Returns the fault's text in the story: its step number, its action and, for a power loss, the lost writes.
    fn describe(&self) -> String {
        let loss = match self.write_loss {
            Some(WriteLoss { lost, unsynced }) if unsynced > 0 => {
                format!("; {lost} of {unsynced} unsynced writes are lost")
            }
            _ => String::new(),
        };
        format!("step {}: {}{loss}", self.position + 1, self.action.in_words())
    }
}
