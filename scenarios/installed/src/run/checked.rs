//! A run that checks a plan, inside its isolated process.

use std::{fs::File, path::Path};

use harness::{
    Plan, RunOptions,
    evidence::Row,
    result::{self, RunResult},
    run::{Ended, Failure},
};
use machine::cluster::HostId;
use serde::{Deserialize, Serialize};

use super::{
    Job,
    controls::{sweeps, watchdogs::Stall},
    core::{Doubt, Stop, fail},
    failures, prepared,
    script::{self, Props, evidence::Releases},
    story, summary,
    used::{self, Notes, State},
    users, visit,
    workloads::{self, operations::Reading},
    world::World,
};
use crate::spec::Installed;

/// The answer of an isolated process to a job with [`Purpose::Test`].
#[derive(Serialize, Deserialize)]
pub struct Finished {
    pub result: RunResult,
    /// The contents of the event file, if the options ask for one. The isolated process cannot write the user's files.
    events: Option<Vec<u8>>,
    pub open: Open,
}

impl Finished {
    /// The answer for a run that never began.
    pub fn without_verdict(check: &str, detail: String) -> Self {
        Self { result: RunResult::harness(check, detail), events: None, open: Open::default() }
    }

    /// Writes the event file. If that fails, the run has no verdict.
    pub fn write_events(&mut self, options: &RunOptions) {
        if let Some((path, events)) = options.events.as_ref().zip(self.events.take())
            && let Err(error) = std::fs::write(path, events)
        {
            self.result = RunResult::harness("files", format!("cannot write {}: {error}", path.display()));
        }
    }
}

/// The questions of a run that only a control can answer.
#[derive(Default, Serialize, Deserialize)]
pub struct Open {
    pub doubt: Option<Doubt>,
    pub suspect: Option<sweeps::Moment>,
    pub stall: Option<Stall>,
    /// The states after the operation of a control.
    pub result: Option<Reading>,
}

/// How the script of a run has ended.
struct Ending {
    /// Whether the run got through all phases.
    is_whole: bool,
    /// The reason why the run has no verdict.
    failure: Option<Failure>,
    doubt: Option<Doubt>,
    suspect: Option<sweeps::Moment>,
}

/// The names that a run must look up on the host before its machines hide the real paths.
struct OfHost {
    releases: Releases,
    /// The names of the files that machines with an image mount.
    mounted: Vec<String>,
    /// The names beside the system file.
    listing: Vec<String>,
}

/// Runs a plan. If a user has asked for a visit, the process ends with that.
pub fn run(kept: &Plan<Installed>, options: &RunOptions, job: &Job) -> Result<Finished, Stop> {
    let plan = &prepared(kept, job);
    // A trace can be larger than the memory, so this process writes it, and opens it before it gets another root.
    let trace = options.record.as_deref().map(create).transpose()?;
    let of_host = OfHost {
        releases: Releases::list(&plan.setup.paths),
        mounted: used::mounted(&plan.setup),
        listing: used::listing(&plan.setup),
    };
    let visit = job.visit.as_ref().map(visit::Visit::new).transpose();
    let visit = visit.or_else(|error| fail("files", format!("cannot reach the user: {error}")))?;
    let mut world = job.world(plan, options)?;
    world.admit(visit);
    if plan.setup.has_servers() {
        world.cluster().limits.loop_patience_ns = script::loops::PATIENCE.0;
    }
    trace.into_iter().for_each(|file| world.cluster().transcribe(file));
    let ending = play(&mut world, job.props(options));
    if world.has_visit() {
        return Err(Stop::Failed(stay(&mut world, ending)));
    }
    conclude(&mut world, kept, job, ending, of_host)
}

fn create(path: &Path) -> Result<File, Stop> {
    File::create(path).or_else(|error| fail("files", format!("cannot write {}: {error}", path.display())))
}

fn play(world: &mut World<'_>, props: Props<'_>) -> Ending {
    let played = script::play(world, props);
    let mut ending = Ending { is_whole: played.is_ok(), failure: None, doubt: None, suspect: None };
    match played.and_then(|()| script::proof::demand_proof(world)).and_then(|()| script::sweep::check_all(world)) {
        Ok(suspect) => ending.suspect = suspect,
        Err(Stop::Violated | Stop::Observed) => {}
        Err(Stop::Doubted(doubt)) => ending.doubt = Some(doubt).filter(|_| world.recorder().has_violation()),
        Err(Stop::Failed(failure)) => {
            ending.failure =
                script::loops::report(world, failure).err().map(|failure| users::blame_root(world, failure));
        }
    }
    ending
}

/// Serves the user after the end of the run. Returns only if that is impossible.
fn stay(world: &mut World<'_>, ending: Ending) -> Failure {
    let how = match ending.failure {
        Some(failure) if failure.check == users::NEEDS_USER => return failure,
        Some(failure) => format!("has no verdict ({})", failure.detail),
        None if world.recorder().has_violation() || ending.suspect.is_some() => "has failed".to_owned(),
        None => "has passed".to_owned(),
    };
    visit::stay(world, &how)
}

/// Makes the result of a run that has ended.
fn conclude(
    world: &mut World<'_>,
    kept: &Plan<Installed>,
    job: &Job,
    Ending { is_whole, failure, doubt, suspect }: Ending,
    OfHost { releases, mounted, listing }: OfHost,
) -> Result<Finished, Stop> {
    let stamp = world.stamp();
    world.recorder().finish(stamp);
    let mut record = world.recorder().take_record();
    failures::complete(world.core(), &mut record);
    story::tell(world.core(), &job.mask, &mut record);
    record.run.operations += world.unrecorded_operations();
    let used = [used::of_run(world, job), mounted].concat();
    record.evidence.extend(script::evidence::rows(world, &releases, is_whole));
    record.evidence.extend(script::aims::rows(world));
    record.evidence.extend(summary::rows(world));
    record.evidence.extend(used.iter().map(|name| (Row::Used(name.clone()), 1)));
    world.cluster().end_transcript().or_else(|error| fail("files", error.to_string()))?;
    let trace_hash = world.cluster().trace().0.hash;
    let failed_node = record.run.violation.as_ref().and_then(|record| record.violation.node);
    let events = record.run.file.take();
    let ended = Ended { steps: stamp.step, trace_hash, simulated_ns: stamp.time_ns, failure };
    let mut result = RunResult::new(kept, ended, record);
    result.cases = workloads::test::cases(world);
    // Real time decides where a loop is stopped, so two runs agree only in their failure.
    if world.cluster().endless_loop().is_some() {
        (result.verdict.step, result.verdict.trace, result.trace_hash) = (0, 0, 0);
    }
    if result.verdict.class.is_violation() {
        let notes = Notes { used, listing, swept: job.swept.clone(), ..notes(world) };
        result.notes = result::Notes::new(&notes);
        let failed = failed_node.and_then(|node| world.system().nodes.get(usize::from(node))).map(|it| it.name.clone());
        let disks = world.machines().nodes().map(|node| (world.name(node), world.cluster().image(node as HostId)));
        result.keep_state(&State { plan: kept.to_string(), disks: disks.collect(), failed, notes });
    } else if let compared @ [_, ..] = &workloads::operations::compared_lines(world)[..] {
        result.notes = result::Notes::new(&Notes { compared: compared.to_vec(), ..Notes::default() });
    }
    result.losses = std::mem::take(&mut world.cluster().losses.happened);
    let open = Open {
        doubt,
        suspect,
        stall: world.servers().stall().cloned(),
        result: workloads::operations::foreseen(world),
    };
    Ok(Finished { result, events, open })
}

/// The facts of the world about a failure, for later commands.
fn notes(world: &mut World<'_>) -> Notes {
    let (totals, stalls) = (world.cluster().stall_totals(), super::stalls::describe(world));
    let steps = 0..world.plan().steps.len();
    let now = world.stamp();
    Notes {
        effective: steps.clone().filter(|position| world.core().has_had_effect(*position)).collect(),
        targets: steps.filter_map(|position| Some((position, world.core().target(position)?))).collect(),
        timings: world.core().timings().collect(),
        has_lost_writes: world.core().journal.has_lost_writes(),
        recovery: world.core().journal.recovery(now),
        function: world.servers().crashed_in().map(str::to_owned),
        delays: world.delays().count() + totals.count,
        longest_delay_ns: world.delays().longest_ns().max(totals.longest_ns),
        groups_of_delays: totals.groups,
        stalls,
        test: workloads::test::notes(world),
        ..Notes::default()
    }
}
