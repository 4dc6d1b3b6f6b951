//! Runs that count the entries of functions: for coverage, for the list of functions, and for plans with holds.

use std::collections::{BTreeMap, BTreeSet};

use functions::{Owner, Role};
use harness::{Plan, RunOptions, System as _, run::RUN_TIMEOUT};
use machine::cluster::{CodeFile, Entry};
use serde::{Deserialize, Serialize};

use super::{
    Job, Observed, Observer, Purpose, RunError,
    core::{Phase, Stop},
    is_complete,
    observed::{ending, play_for},
    script, users,
};
use crate::spec::Installed;

/// A recording run counts at most this many entries of a function. Each entry costs two signals.
pub const COUNT_MAX: u8 = 32;

/// The message for a system without functions.
pub const NO_CODE: &str =
    "the nodes run no compiled program; functions of Java, Python and shell scripts are not visible";

/// The message for a system that starts only without breakpoints.
const CHECKS_ITS_CODE: &str = "the system starts only without breakpoints, which change the code of its programs in \
                               memory; if a program checks its own code, as a FIPS module does, build it \
                               without that check";

/// A file with code: its path on its machine, and its length.
pub type FileId = (String, u64);

/// The request for a run with [`Purpose::Cover`]: which files to count and to describe.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct Wish {
    /// The patterns of the files that count beside the code of the system.
    pub further: Vec<String>,
    /// The files that need no description.
    pub known: BTreeSet<FileId>,
    /// Whether only the descriptions are wanted. The run then ends after the first start.
    pub is_list: bool,
    /// Whether the run is a control without breakpoints.
    pub is_control: bool,
}

/// The result of a run with `Purpose::Cover`: the functions of the programs, and those that were reached.
#[derive(Default, Serialize, Deserialize)]
pub struct Covered {
    pub described: Vec<(FileId, Vec<Function>)>,
    /// The addresses of the functions that were entered.
    pub reached: Vec<(FileId, Vec<u64>)>,
    /// The paths of the other programs and libraries, except for the runtime of C.
    pub left_out: BTreeSet<String>,
    /// Whether a checker has ended the run.
    pub has_failed: bool,
    /// The reason why the run has no verdict.
    pub problem: Option<String>,
    needs_user: bool,
    has_started: bool,
}

/// A function of a file.
#[derive(Clone, Serialize, Deserialize)]
pub struct Function {
    /// The name of the function in steps. `is_named` says whether the name comes from a symbol.
    pub name: String,
    pub is_named: bool,
    /// The further names of the function. Steps accept those, too.
    pub aliases: Vec<String>,
    pub address: u64,
    pub package: String,
    pub source: Option<(String, u32)>,
    /// Whether the function belongs to the program itself (`is_own`), or to the runtime of its language
    /// (`is_of_runtime`).
    pub is_own: bool,
    pub is_of_runtime: bool,
    /// Whether the code of the function also runs inside of other functions, where no breakpoint sees it.
    pub is_inlined: bool,
}

/// The entries of a function in a recording run.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Counted {
    pub is_own: bool,
    pub is_of_first_start: bool,
    /// Whether a hold at the entry stops only a goroutine.
    pub is_of_go: bool,
    /// The times of the first [`COUNT_MAX`] entries since the steps began.
    pub times_ns: Vec<u64>,
}

/// Runs a plan in an isolated process, and returns the functions that it has reached.
pub fn cover(plan: &Plan<Installed>, wish: &Wish) -> Covered {
    let broken = |error: RunError| Covered { problem: Some(error.to_string()), ..Covered::default() };
    if let Err(error) = is_complete(plan) {
        return broken(error);
    }
    let run_as = |wish: &Wish, has_user| {
        let job = Job::new(plan, Purpose::Cover, has_user, Some(Installed::RUN_TIMEOUT));
        Job { counts: wish.clone(), ..job }.ask(plan, &RunOptions::default()).unwrap_or_else(broken)
    };
    let run = |wish: &Wish| {
        let as_root = run_as(wish, false);
        if as_root.needs_user { run_as(wish, true) } else { as_root }
    };
    let mut covered = run(wish);
    if let Some(problem) = covered.problem.as_mut().filter(|_| !covered.has_started)
        && run(&Wish { is_control: true, ..Wish::default() }).has_started
    {
        *problem = format!("{CHECKS_ITS_CODE}; with them, {problem}");
    }
    covered
}

/// Runs a plan in this isolated process, and returns the functions that it has reached.
pub fn inside(plan: &Plan<Installed>, job: &Job) -> Covered {
    let wish = &job.counts;
    let options = RunOptions::default();
    let mut world = match job.world(plan, &options) {
        Ok(world) => world,
        Err(stop) => return Covered { problem: Some(stop.to_string()), ..Covered::default() },
    };
    if !wish.is_control {
        world.count_entries(wish.further.clone(), (u8::from(!wish.is_list), None));
    }
    let played = match wish.is_list || wish.is_control {
        true => script::play_faults(&mut world, job.props(&options)),
        false => script::play(&mut world, job.props(&options)).map(drop),
    };
    let has_failed = world.recorder().has_violation();
    let has_started = world.phase() >= Phase::Work;
    let mut covered = Covered { has_failed, has_started, ..Covered::default() };
    if let Err(Stop::Failed(failure)) = played {
        let failure = users::blame_root(&world, failure);
        (covered.needs_user, covered.problem) = (failure.check == users::NEEDS_USER, Some(failure.detail));
    }
    let mut reached = BTreeMap::<usize, Vec<u64>>::new();
    for entry in world.cluster().counted_entries() {
        reached.entry(entry.file).or_default().push(entry.address);
    }
    let others = world.cluster().code_files().iter().filter(|file| !file.is_counted && !file.is_runtime());
    covered.left_out = others.map(|file| file.path.to_string_lossy().into_owned()).collect();
    let mut known = wish.known.clone();
    for (position, file) in world.cluster().code_files().iter().enumerate().filter(|(_, file)| file.is_counted) {
        let id = (file.path.to_string_lossy().into_owned(), file.bytes());
        covered.described.extend(known.insert(id.clone()).then(|| (id.clone(), describe(file))));
        covered.reached.push((id, reached.remove(&position).unwrap_or_default()));
    }
    covered
}

fn describe(file: &CodeFile) -> Vec<Function> {
    let description = file.describe();
    let function = |function: &functions::Function| Function {
        name: file.name_of(function),
        is_named: !function.names.is_empty(),
        aliases: function.names.iter().skip(1).cloned().collect(),
        address: function.address,
        package: function.package(),
        source: function.source.clone(),
        is_own: function.owner == Owner::Program,
        is_of_runtime: function.owner == Owner::Runtime,
        is_inlined: function.names.iter().any(|name| description.inlined.contains(name)),
    };
    description.functions.iter().filter(|function| function.role != Role::Wrapper).map(function).collect()
}

/// Makes a recording run in this isolated process. Returns the functions of the files that the first start has run,
/// because each plan has those. A program that checks its own code may not start with breakpoints, and has none.
pub fn observe(plan: &Plan<Installed>, job: &Job, observer: Observer<'_>) -> (Observed, BTreeMap<String, Counted>) {
    let mut all = BTreeMap::<String, Counted>::new();
    let mut world = match job.world(plan, &RunOptions::default()) {
        Ok(world) => world,
        Err(stop) => return (Observed::Broken(stop.to_string()), all),
    };
    world.count_entries(Vec::new(), (1, Some(COUNT_MAX)));
    let observed = match play_for(&mut world, job, observer) {
        Some(failure) if failure.check == users::NEEDS_USER => return (Observed::NeedsUser, all),
        Some(failure) if failure.check == RUN_TIMEOUT => return (Observed::Broken(failure.detail), all),
        _ if world.phase() < Phase::Work => return (Observed::Ended, all),
        failure => ending(&mut world, failure),
    };
    let began_ns = world.core().began_ns();
    let mut files = BTreeSet::new();
    for Entry { at_ns, file, function, owner, is_goroutine, .. } in world.cluster().counted_entries() {
        files.extend((at_ns < began_ns).then_some(file));
        if files.contains(&file) {
            let counted = all.entry(function).or_default();
            counted.is_own = owner == Owner::Program;
            counted.is_of_go = is_goroutine;
            counted.is_of_first_start |= at_ns < began_ns;
            counted.times_ns.extend(at_ns.checked_sub(began_ns));
        }
    }
    (observed, all)
}
