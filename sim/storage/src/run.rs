//! Runs a plan: the machine boots, works, loses power, boots again, and so on.
//!
//! [`outside`] starts an isolated process, which runs [`control`] and sends back the outcome.

mod explain;
pub mod reports;

use std::{process::ExitCode, sync::Arc};

use harness::{
    Body, GenerateOptions, Outcome, Plan, RunOptions, Seed,
    event::Header,
    evidence::Row,
    isolated::{Answer, Request, defects::SYNCS_DO_NOTHING},
    limits::Limit,
    plan::When,
    recorder::{EventRecorder, Stamp},
    run::{Ended as RunEnded, Failure},
    verdict::Class,
};
use machine::{
    BootOptions, Machine, MachineError, Program,
    disk::{self, Disk, DiskModel, Image},
    kernel::fault::{FAULTS, Fault},
    record::Entry,
};
use serde::{Deserialize, Serialize};

use crate::{
    system::{Action, Fact, Tested, effect},
    worker::{Job, Step, Work},
};

/// The disk with which the last incarnation began, for the command `open`.
#[derive(Serialize, Deserialize)]
pub struct State {
    /// The seed of the plan.
    pub seed: u64,
    /// The facts up to the power loss.
    pub facts: Vec<Fact>,
    /// The files.
    pub disk: Image,
}

/// Runs a plan in an isolated process.
pub fn outside(plan: &Plan<Tested>, options: &RunOptions) -> Outcome {
    ask(plan, options, false, &[]).write_files(options)
}

/// Runs a plan that fails, and finds out why.
pub fn explain(plan: &Plan<Tested>) -> Vec<String> {
    ask(plan, &RunOptions::default(), true, &[]).more
}

/// The time until the program starts again after a power loss or its death. Some libraries name
/// files by the time.
const RESTART_NS: u64 = 100_000_000;

/// The user who runs the program. Root may do more than most programs may.
const USER: u32 = 1000;

/// The seeds that a test runs with each scenario.
const TEST_SEEDS: u64 = 10;

/// The seeds within which a store must lose data if its syncs do nothing. Most need only the first.
const CANARY_SEEDS: u64 = 20;

/// Runs a few plans of each of `kill`, `ext4` and `faults`, and panics with a report if one fails. It also panics if
/// the store survives syncs that do nothing. `path` is that of the test, with its crate.
pub fn test(path: &str) {
    let name = path.split_once("::").map_or(path, |(_, name)| name);
    let arguments = [name, "--exact", "--nocapture", "--test-threads=1"];
    let verdict = |plan: &_| ask(plan, &RunOptions::default(), false, &arguments).outcome.verdict;
    for scenario in [&Tested::KILL, &Tested::EXT4, &Tested::FAULTS] {
        for seed in 0..TEST_SEEDS {
            let plan = (scenario.generate)(seed, &GenerateOptions::default());
            let verdict = verdict(&plan);
            if verdict.class != Class::Pass {
                let why = ask(&plan, &RunOptions::default(), true, &arguments).more.join("\n");
                panic!("{}: {}: {}\n{why}\nThe plan:\n{plan}", verdict.class, verdict.check, verdict.detail);
            }
        }
    }

    let without_syncs = GenerateOptions { defects: vec![SYNCS_DO_NOTHING.id().to_owned()] };
    assert!(
        (0..CANARY_SEEDS).any(|seed| verdict(&(Tested::EXT4.generate)(seed, &without_syncs)).class.is_violation()),
        "the store passes with the defect `{}` too, so the test proves nothing; let `commit` sync the store's files, \
         and `read` read them",
        SYNCS_DO_NOTHING.id()
    );
}

/// `explain` says whether the answer explains a failure.
fn ask(plan: &Plan<Tested>, options: &RunOptions, explain: bool, arguments: &[&str]) -> Answer<Vec<String>> {
    let answer = machine::ask(&Request::new(plan, options, explain), arguments);
    let answer: Answer<_> = answer.unwrap_or_else(Answer::of_broken_machine);
    let has_no_verdict = answer.outcome.verdict.class == harness::verdict::Class::Harness;
    has_no_verdict.then(machine::needs::refusal).flatten().map_or(answer, Answer::of_broken_machine)
}

/// The `main` function of the isolated process.
pub fn control() -> ExitCode {
    machine::serve(|request: Request<bool>| {
        request.answer(|plan| run(plan, &request).unwrap_or_else(Answer::of_broken_machine))
    })
}

/// The work of one incarnation, and the power loss that ends it.
#[derive(Default)]
struct Incarnation {
    steps: Vec<Step>,
    /// The faults of the disk. Their times count from the beginning of the incarnation.
    faults: Vec<Fault>,
    loss: Option<Loss>,
}

#[derive(Clone, Copy)]
struct Loss {
    disk: DiskModel,
    back: u64,
    keep: u64,
}

/// Splits the steps of a plan at its power losses.
fn incarnations(plan: &Plan<Tested>) -> Result<Vec<Incarnation>, &'static str> {
    let mut steps = Vec::new();
    for step in &plan.steps {
        let When::At(at) = step.when else { return Err("steps of a storage library take effect `at` a time") };
        steps.push((at.0, &step.action));
    }
    steps.sort_by_key(|(at, _)| *at);
    let (mut all, mut now, mut start_ns) = (Vec::new(), Incarnation::default(), 0);
    for (at, action) in steps {
        let work = match *action {
            Action::Commit { batch } => Work::Commit(batch),
            Action::Maintain { choice } => Work::Maintain(choice),
            Action::Reopen {} => Work::Reopen,
            Action::DiskFault { kind, skip, count } => {
                if now.faults.len() == FAULTS {
                    return Err("the disk can have at most 8 faults before it loses power");
                }
                now.faults.push(Fault { effect: effect(kind), from_ns: at - start_ns, skip, count });
                continue;
            }
            Action::PowerLoss { disk, back, keep } => {
                now.loss = Some(Loss { disk, back, keep });
                all.push(std::mem::take(&mut now));
                start_ns = at;
                continue;
            }
        };
        now.steps.push(Step { after_ns: at - start_ns, work });
    }
    all.push(now);
    Ok(all)
}

struct Run {
    seed: Seed,
    recorder: Arc<EventRecorder<Tested>>,
    /// All facts so far, to judge an incarnation again.
    facts: Vec<Fact>,
    /// The power losses since the store was last read. Each of them can be the cause of a failure.
    losses: Vec<explain::Incident>,
    /// The number of facts at the beginning of the last incarnation, and its disk.
    booted: (usize, Disk),
    /// The text of the trace, if the options ask for it.
    trace: Option<String>,
    /// Whether syncs do nothing.
    lies: bool,
    hash: u64,
    calls: u64,
    now_ns: u64,
    incarnation: u32,
}

fn run(plan: &Plan<Tested>, request: &Request<bool>) -> Result<Answer<Vec<String>>, MachineError> {
    let header = Header::new(vec!["machine".to_owned()], "");
    let recorder = match EventRecorder::new(plan, &header, &request.options) {
        Ok(recorder) => recorder,
        Err(error) => return Ok(Outcome::harness("runner", error.to_string()).into()),
    };
    let incarnations = match incarnations(plan) {
        Ok(incarnations) => incarnations,
        Err(problem) => return Ok(Outcome::harness("plan", problem).into()),
    };
    let mut run = Run {
        seed: Seed::new(plan.seed),
        recorder,
        facts: Vec::new(),
        losses: Vec::new(),
        booted: (0, Disk::new(0)),
        trace: request.options.record.is_some().then(String::new),
        lies: plan.defects.iter().any(|defect| defect == SYNCS_DO_NOTHING.id()),
        hash: 0,
        calls: 0,
        now_ns: 1_000_000_000,
        incarnation: 0,
    };
    run.recorder.begin(run.now_ns);
    let mut machine = Machine::new()?;
    let failure = run.all(&mut machine, incarnations)?;
    run.recorder.finish(run.stamp(run.now_ns));
    let mut recorded = run.recorder.recorded();
    recorded.evidence.set(Row::Limit(Limit::StorageFaults), 1);
    let failed = failure.as_ref().map(|failure| failure.check.to_owned());
    let failed = failed.or_else(|| recorded.violation.as_ref().map(|record| record.violation.rule.clone()));
    let explanation = match failed {
        Some(failed) if request.purpose => explain::explain(&run.losses, &mut machine, &failed)?,
        _ => Vec::new(),
    };
    let ended = RunEnded { steps: run.calls, trace_hash: run.hash, simulated_ns: run.now_ns, failure };
    let (facts, disk) = &run.booted;
    let state = || State { seed: plan.seed, facts: run.facts[..*facts].to_vec(), disk: disk.into() };
    Ok(Answer::new(plan, ended, recorded, run.trace.unwrap_or_default(), state).with(explanation))
}

impl Run {
    fn all(&mut self, machine: &mut Machine, all: Vec<Incarnation>) -> Result<Option<Failure>, MachineError> {
        let mut disk = machine.install(Disk::new(0))?;
        for incarnation in all {
            self.incarnation += 1;
            let has_faults = !incarnation.faults.is_empty();
            let job = Job { seed: self.seed.value(), steps: incarnation.steps, has_faults };
            let options = self.options(&incarnation.faults);
            if let Some(incident) = self.losses.last_mut() {
                incident.next = Some((job.clone(), options));
            }
            let boot = machine.boot(&Program::own(job.to_string()), options)?;
            if let Some(text) = &mut self.trace {
                boot.trace.iter().for_each(|call| text.push_str(&format!("{call}\n")));
            }
            self.hash = self.seed.split(self.hash).split(boot.trace_hash).value();
            self.calls += boot.calls;
            let cut = incarnation.loss.map_or(boot.record.len(), |loss| cut(&boot.record, loss.back));
            let (facts, failure) = reports::read(self.seed, &boot, cut);
            let was_read = facts.iter().any(|(_, fact)| matches!(fact, Fact::ReadAll { .. }));
            facts.into_iter().for_each(|(now_ns, fact)| self.record(now_ns, fact));
            self.now_ns = boot.now_ns;
            if failure.is_some() || self.recorder.has_violation() {
                return Ok(failure);
            }
            let Some(loss) = incarnation.loss else { break };
            let done = boot.record.into_iter().take(cut).map(|entry| (entry.now_ns, entry.operation));
            let (before, record) = (disk, disk::seen(done, self.lies));
            let lost_ns = record.last().map_or(self.now_ns, |(now_ns, _)| *now_ns);
            let result =
                disk::lose_power(before.clone(), &record, lost_ns, loss.disk, Seed::new(loss.keep).split("keep"));
            self.record(self.now_ns, Fact::PowerLost { operations: cut as u64, lost: result.lost() as u64 });
            let (after, kept) = (result.after, result.kept);
            if was_read {
                self.losses.clear();
            }
            let (seed, facts, model) = (self.seed, self.facts.clone(), loss.disk);
            self.losses.push(explain::Incident { seed, facts, before, record, lost_ns, model, kept, next: None });
            self.now_ns += RESTART_NS;
            self.booted = (self.facts.len(), after.clone());
            disk = machine.install(after)?;
        }
        Ok(None)
    }

    fn options(&self, faults: &[Fault]) -> BootOptions {
        let begins = |fault: &Fault| Fault { from_ns: self.now_ns + fault.from_ns, ..*fault };
        let faults = std::array::from_fn(|position| faults.get(position).map(begins));
        let seed = self.seed.split("boot").split(u64::from(self.incarnation));
        let mut stream = seed.split("options").stream();
        BootOptions {
            seed: seed.value(),
            preempt: *stream.pick(&[0, 2, 8, 32, 128]).expect("the list is not empty"),
            starve: stream.ratio(1, 2),
            now_ns: self.now_ns,
            faults,
            user: USER,
        }
    }

    fn stamp(&self, now_ns: u64) -> Stamp {
        Stamp { step: self.calls, time_ns: now_ns }
    }

    fn record(&mut self, now_ns: u64, fact: Fact) {
        self.facts.push(fact);
        self.recorder.record(0, self.incarnation, self.stamp(now_ns), Body::Node(fact));
    }
}

/// The work of each incarnation of a plan.
pub fn jobs(plan: &Plan<Tested>) -> anyhow::Result<Vec<Job>> {
    let incarnations = incarnations(plan).map_err(anyhow::Error::msg)?;
    let job = |incarnation: Incarnation| Job { seed: plan.seed, steps: incarnation.steps, has_faults: false };
    Ok(incarnations.into_iter().map(job).collect())
}

/// The length of the record up to the power loss: so many disk operations before its end. Changes
/// through memory that belong to the same moment stay together.
fn cut(record: &[Entry], back: u64) -> usize {
    let Some(skipped) = back.checked_sub(1) else { return record.len() };
    let operations = record.iter().enumerate().rev().filter(|(_, entry)| entry.operation.is_of_disk());
    let cut = operations.map(|(position, _)| position).nth(skipped as usize).unwrap_or(0);
    let is_through_memory = |position: usize| record[position].operation.is_through_memory();
    let splits_moment = |cut: &usize| *cut > 0 && is_through_memory(cut - 1) && is_through_memory(*cut);
    (cut..record.len()).find(|cut| !splits_moment(cut)).unwrap_or(record.len())
}

#[cfg(test)]
mod tests {
    use super::*;
    use machine::record::Operation;

    #[test]
    fn a_power_loss_does_not_split_a_moment() {
        let entry = |operation| Entry { now_ns: 0, thread: 0, process: 0, operation };
        let changed = |offset| entry(Operation::WriteThroughMemory { inode: 1, offset, bytes: vec![1] });
        let record = [entry(Operation::SyncAll), changed(0), changed(1), changed(2), entry(Operation::SyncAll)];
        assert_eq!([0, 1, 2, 3, 4, 5].map(|back| cut(&record, back)), [5, 4, 4, 4, 1, 0]);
    }
}
