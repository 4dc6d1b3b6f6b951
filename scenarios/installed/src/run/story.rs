//! Tells what happened to the item that a failure is about: a value of a key, an element, a message or a job.
//!
//! The story has the acknowledgement of the item, the machines that got its bytes, the last read that was right, and
//! the faults between that read and the first wrong one. These faults are the suspects with which `shrink` begins.
//!
//! | module | contents |
//! |---|---|
//! | `item` | finds the item among the operations of the clients, and the reads that concern it |
//! | `trail` | finds its bytes in messages, files and logs |

mod item;
mod trail;

use std::collections::BTreeSet;

use harness::{Body, cli::output::counted, plan::Nanos, recorder::Record};

use self::item::Item;
use super::core::Core;
use crate::{
    facts::Fact,
    spec::{
        secrets::Mask,
        steps::{Action, Kind},
    },
};

/// The most faults that a story shows.
const FAULTS_MAX: usize = 6;

/// The kinds of steps that end a process, which then forgets what it had in memory.
const ENDS: [Kind; 5] = [Kind::Kill, Kind::PowerLoss, Kind::Restart, Kind::KillProcess, Kind::Upgrade];

/// A line of the story, with its time.
type Line = (u64, String);

/// A fault or an admin step that has taken effect.
struct Fault {
    position: usize,
    at_ns: u64,
    ends_ns: u64,
    node: Option<usize>,
    action: Action,
    /// For a power loss, the number of the writes that it has lost, and that of all unsynced ones.
    loss: Option<(u64, u64)>,
}

/// The relation of a fault to the item, the likeliest cause first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Distance {
    CrashWithItem,
    /// Another fault on a machine with the item, or a fault of the network.
    NearItem,
    CrashElsewhere,
    Elsewhere,
}

/// Completes the story in the record of a run for a report, if the failure is about an item.
pub fn tell(core: &Core<'_>, mask: &Mask, record: &mut Record) {
    let (Some(story), Some(found), Some(failure)) = (&mut record.story, &record.run.violation, record.failures.first())
    else {
        return;
    };
    let Some(item) = Item::of(core, failure, &found.violation) else { return };
    let (mut lines, mut holders) = trail::follow(core, mask, &item);
    if holders.is_empty() {
        holders.extend(core.machines.holders());
    }
    let (since_ns, until_ns) = item.window(found.time_ns);
    let mut faults = faults(core);
    faults.retain(|fault| fault.ends_ns >= since_ns && fault.at_ns <= until_ns);
    faults.sort_by_key(|fault| (fault.distance(&holders, since_ns), fault.at_ns));
    lines.extend(item.lines(core, found.time_ns));
    // Once a machine with the item has crashed, the faults of the other machines only distract.
    let has_crash = faults.first().is_some_and(|fault| fault.distance(&holders, since_ns) == Distance::CrashWithItem);
    let is_near = |fault: &&Fault| !has_crash || fault.distance(&holders, since_ns) <= Distance::NearItem;
    let shown = Vec::from_iter(faults.iter().filter(is_near).take(FAULTS_MAX));
    lines.extend(shown.iter().map(|fault| (fault.at_ns, fault.in_words())));
    lines.sort_by_key(|(at_ns, _)| *at_ns);
    story.lines = lines.into_iter().map(|line| timed(core, &line)).collect();
    story.lines.extend(match faults.len() {
        0 => Some("no fault took effect between these times".to_owned()),
        count if count > shown.len() => {
            Some(format!("{} took effect in between", counted((count - shown.len()) as u64, "less likely fault")))
        }
        _ => None,
    });
    if item.was_never_read() && core.healed_ns() > 0 {
        let waited = Nanos::millis(found.time_ns.saturating_sub(core.healed_ns()) / 1_000_000);
        story
            .lines
            .push(format!("no read ever returned it; Reenact waited {waited} after the faults, as `recovery` allows"));
        story.may_be_late = item.others_were_late;
    }
    story.suspects = faults.iter().map(|fault| fault.position).collect();
    story.subject = item.name;
}

fn timed(core: &Core<'_>, (at_ns, text): &Line) -> String {
    let time = at_ns
        .checked_sub(core.began_ns())
        .map(|since_ns| format!("{}.{:03}s", since_ns / 1_000_000_000, since_ns / 1_000_000 % 1000));
    format!("{:>9}  {text}", time.unwrap_or_else(|| "set-up".to_owned()))
}

fn faults(core: &Core<'_>) -> Vec<Fault> {
    let is_heal = |position: usize| core.plan.steps[position].action == Action::Heal { node: None };
    let heals = Vec::from_iter(core.timings().filter(|it| is_heal(it.position)).map(|it| it.at_ns + core.began_ns()));
    let mut all = Vec::new();
    for timing in core.timings().filter(|it| !core.plan.steps[it.position].action.sort().is_passive()) {
        let (position, at_ns) = (timing.position, timing.at_ns + core.began_ns());
        let node = core.target(position);
        let planned = &core.plan.steps[position].action;
        let mut action = node.map_or_else(|| planned.clone(), |node| planned.aimed_at(&core.name(node)));
        let planned_end_ns = at_ns.saturating_add(action.lasting_mut().map_or(0, |lasting| lasting.0));
        let ends_ns = heals.iter().copied().filter(|heal_ns| *heal_ns >= at_ns).fold(planned_end_ns, u64::min);
        let loss = (action.sort() == Kind::PowerLoss).then(|| loss_at(core, at_ns, node)).flatten();
        all.push(Fault { position, at_ns, ends_ns, node, action, loss });
    }
    all
}

fn loss_at(core: &Core<'_>, at_ns: u64, node: Option<usize>) -> Option<(u64, u64)> {
    core.journal.entries().iter().find_map(|entry| match entry.body {
        Body::Node(Fact::PowerLost { changes, lost }) if entry.at_ns == at_ns && Some(entry.host) == node => {
            Some((lost, changes))
        }
        _ => None,
    })
}

impl Fault {
    /// Ranks the fault as a cause. `holders` are the machines that had the item,
    /// and the item was last right at `since_ns`.
    fn distance(&self, holders: &BTreeSet<usize>, since_ns: u64) -> Distance {
        let had_item = self.node.is_some_and(|node| holders.contains(&node));
        let ends_process = ENDS.contains(&self.action.sort()) && self.at_ns >= since_ns;
        match (had_item, ends_process) {
            (true, true) => Distance::CrashWithItem,
            (true, false) => Distance::NearItem,
            // A fault of the network names no single machine.
            (false, _) if self.node.is_none() => Distance::NearItem,
            (false, true) => Distance::CrashElsewhere,
            (false, false) => Distance::Elsewhere,
        }
    }

    fn in_words(&self) -> String {
        let loss = self
            .loss
            .filter(|(_, all)| *all > 0)
            .map(|(lost, all)| format!("; {lost} of {all} unsynced writes are lost"));
        format!("step {}: {}{}", self.position + 1, self.action.in_words(), loss.unwrap_or_default())
    }
}
