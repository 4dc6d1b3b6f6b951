//! Finds the smallest set of unsynced changes whose loss reproduces a failure, and the safest disk model that does.
//!
//! The search repeats the boot after the power loss many times, each time with a different disk. This keeps reports
//! readable, because most of what a random power loss discards is irrelevant.

use harness::Seed;

use super::reports;
use machine::{
    BootOptions, Machine, MachineError, Program,
    disk::{self, Disk, DiskModel, Item, Timed},
    record::Operation,
};

use crate::{
    check::AtomicAndDurable,
    system::Fact,
    worker::{Job, Report, Work},
};

/// The most incarnations that one search starts.
const ATTEMPTS: u32 = 250;

/// The most system calls that one search makes. It limits the time for programs that start slowly.
const CALLS_MAX: u64 = 2_000_000;

/// The random choices that are tried for each milder disk model.
const DRAWS: u64 = 30;

/// The operations before the power loss that an explanation shows.
const OPERATIONS: usize = 15;

/// A power loss, and everything that is needed to repeat what follows it.
pub struct Incident {
    pub seed: Seed,
    /// The facts up to the power loss.
    pub facts: Vec<Fact>,
    /// The disk at the beginning of the incarnation that lost power.
    pub before: Disk,
    /// The operations of that incarnation.
    pub record: Vec<Timed>,
    /// The time of the power loss.
    pub lost_ns: u64,
    pub model: DiskModel,
    /// Which of the pending changes survived.
    pub kept: Vec<bool>,
    /// The incarnation after the power loss.
    pub next: Option<(Job, BootOptions)>,
}

/// The pending changes at a power loss under one disk model.
struct Moment {
    model: DiskModel,
    disk: Disk,
    items: Vec<Item>,
}

/// Explains a failure by the first power loss that is enough for it. `failed` is the name of the
/// check or rule that failed.
pub fn explain(losses: &[Incident], machine: &mut Machine, failed: &str) -> Result<Vec<String>, MachineError> {
    for incident in losses {
        let mut search = Search { incident, machine, failed, attempts: 0, calls: 0 };
        if let Some((moment, kept)) = search.safest()? {
            let kept = search.least(&moment, kept)?;
            return Ok(incident.lines(&moment, &kept));
        }
    }
    let text = match losses {
        [] => "the library fails before any power loss, so check the adapter first",
        _ => "the failure needs more than one power loss",
    };
    Ok(vec![text.to_owned()])
}

impl Incident {
    fn moment(&self, model: DiskModel) -> Moment {
        let mut disk = self.before.clone();
        disk::follow(&mut disk, &self.record, self.lost_ns, model);
        Moment { model, items: disk.items(model), disk }
    }

    fn lines(&self, moment: &Moment, kept: &[bool]) -> Vec<String> {
        let mut disk = self.before.clone();
        let mut operations = Vec::new();
        for (_, operation) in &self.record {
            match operation {
                Operation::Note(note) => operations.extend(milestone(note)),
                _ => operations.push(disk::describe(&disk, operation)),
            }
            disk::apply(&mut disk, operation, moment.model);
        }
        let mut lines = vec!["the last operations before the power loss:".to_owned()];
        let first = operations.len().saturating_sub(OPERATIONS);
        lines.extend(operations[first..].iter().map(|operation| format!("  {operation}")));
        let lost = moment.items.iter().zip(kept).filter(|(_, kept)| !**kept).map(|(item, _)| item);
        let lost: Vec<String> = lost.map(|item| format!("  {}", moment.disk.describe_item(item))).collect();
        let has_forgotten =
            moment.model != DiskModel::Kill && self.record.iter().any(|(_, operation)| operation.is_failed_sync());
        if lost.is_empty() && has_forgotten {
            lines.push("only the bytes have to be lost that the failed sync should have written".to_owned());
        } else if lost.is_empty() {
            lines.push("nothing has to be lost: it is enough that the process dies here".to_owned());
        } else {
            let all = moment.items.len();
            lines
                .push(format!("smallest set of unsynced writes whose loss reproduces this ({} of {all}):", lost.len()));
            lines.extend(lost);
        }
        lines.push(format!("the safest disk model that reproduces the failure: {}", moment.model));
        lines
    }
}

/// Describes a report that readers want to see among the operations.
fn milestone(note: &str) -> Option<String> {
    match serde_json::from_str(note).ok()? {
        Report::Begins(Work::Commit(batch)) => Some(format!("-- the commit of batch {batch} begins")),
        Report::Done(Work::Commit(batch)) => Some(format!("-- batch {batch} is acknowledged as durable")),
        Report::Begins(Work::Maintain(_)) => Some("-- maintenance begins".to_owned()),
        Report::Begins(Work::Reopen) => Some("-- the store is closed and opened again".to_owned()),
        Report::CommitFailed { batch, error } => Some(format!("-- the commit of batch {batch} fails: {error}")),
        Report::Opened => Some("-- the store is open".to_owned()),
        _ => None,
    }
}

struct Search<'a> {
    incident: &'a Incident,
    machine: &'a mut Machine,
    failed: &'a str,
    attempts: u32,
    calls: u64,
}

impl Search<'_> {
    fn may_go_on(&self) -> bool {
        self.attempts < ATTEMPTS && self.calls < CALLS_MAX
    }

    /// Whether the failure appears if the power loss keeps these changes.
    fn fails(&mut self, moment: &Moment, kept: &[bool]) -> Result<bool, MachineError> {
        self.attempts += 1;
        let Some((job, options)) = &self.incident.next else { return Ok(false) };
        self.machine.install(moment.disk.after_loss(&moment.items, kept))?;
        let boot = self.machine.boot(&Program::own(job.to_string()), *options)?;
        self.calls += boot.calls;
        let (facts, failure) = reports::read(self.incident.seed, &boot, boot.record.len());
        if let Some(failure) = failure {
            return Ok(failure.check == self.failed);
        }
        let mut check = AtomicAndDurable::default();
        let new = facts.iter().map(|(_, fact)| fact);
        let violation = self.incident.facts.iter().chain(new).find_map(|fact| check.take(fact).err());
        Ok(violation.is_some_and(|violation| violation.rule == self.failed))
    }

    /// Finds the safest model that shows the failure, with a choice of survivors that does.
    fn safest(&mut self) -> Result<Option<(Moment, Vec<bool>)>, MachineError> {
        for model in DiskModel::ALL.iter().copied().take_while(|model| *model < self.incident.model) {
            let moment = self.incident.moment(model);
            let draws = if model == DiskModel::Kill { 1 } else { DRAWS };
            for draw in 0..draws {
                let mut stream = Seed::new(draw).split("explain").stream();
                let kept = moment.disk.draw(&moment.items, model, &mut stream);
                if self.may_go_on() && self.fails(&moment, &kept)? {
                    return Ok(Some((moment, kept)));
                }
            }
        }
        let moment = self.incident.moment(self.incident.model);
        let kept = self.incident.kept.clone();
        Ok(if self.fails(&moment, &kept)? { Some((moment, kept)) } else { None })
    }

    /// Keeps as many changes as possible, first many at a time, then one by one.
    fn least(&mut self, moment: &Moment, mut kept: Vec<bool>) -> Result<Vec<bool>, MachineError> {
        let mut size = kept.len();
        while size > 0 {
            for start in (0..kept.len()).step_by(size) {
                let mut more = kept.clone();
                let end = (start + size).min(kept.len());
                more[start..end].fill(true);
                let is_new = more != kept && self.may_go_on();
                if is_new && moment.disk.is_possible(&moment.items, moment.model, &more) && self.fails(moment, &more)? {
                    kept = more;
                }
            }
            size /= 2;
        }
        Ok(kept)
    }
}
