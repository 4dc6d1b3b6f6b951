//! Runs that count how often the programs enter their functions, using a breakpoint at each entry.
//!
//! There are two kinds. A *coverage run* describes the functions and reports those that a plan reaches, for the
//! `coverage` command and for listing functions. A *recording run* notes when each function is entered, so that the
//! search can choose where to suspend threads.

use std::collections::{BTreeMap, BTreeSet};

use functions::{Owner, Role};
use harness::{
    Plan, RunOptions, pool::auxiliary_runs, recorder::ViolationRecord, run::RUN_TIMEOUT, system::may_accept,
};
use machine::cluster::{CodeFile, Entry};
use serde::{Deserialize, Serialize};

use super::{
    Job, Observer, Purpose, RecordingOutcome, RunError, ensure_variables_and_images,
    observed::{outcome_after_setup, play_with_observer},
    phases,
    state::{Phase, Stop},
    users,
    world::World,
};
use crate::spec::Installed;

/// The maximum number of entries into one function whose times a recording run keeps, once the plan's steps have begun.
/// Later plans suspend threads at these entries. The number is limited because each entry costs two signals.
pub const RECORDED_ENTRIES_MAX: u8 = 32;

/// The error message for a system in which Reenact finds no functions, because none of its programs is compiled.
pub const NO_CODE: &str =
    "the nodes run no compiled program; functions of Java, Python and shell scripts are not visible";

/// The error message for a system that fails to start with breakpoints in its code, but starts without them.
const REJECTS_BREAKPOINTS: &str = "the system starts only without breakpoints, which change the code of its programs \
                                   in memory; if a program checks its own code, as a FIPS module does, build it \
                                   without that check";

/// Identifies an executable or a library by its path on the simulated machine and its size in bytes.
pub type FileId = (String, u64);

/// The options of a coverage run ([`Purpose::Cover`]): the files whose functions it counts and describes, and how far
/// it runs.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct CoverageRequest {
    /// Patterns for files, such as libraries, whose functions are counted in addition to those of the system's own
    /// code.
    #[serde(rename = "further")]
    pub extra_file_patterns: Vec<String>,
    /// The files whose functions the caller already knows from an earlier run. They are not described again.
    #[serde(rename = "known")]
    pub already_described: BTreeSet<FileId>,
    /// Whether the caller only wants the list of functions. The run then counts no entries, and skips the recovery and
    /// the final checks.
    #[serde(rename = "is_list")]
    pub is_list_only: bool,
    /// Whether this is a control run without breakpoints, which shows whether they keep the system from starting.
    pub is_control: bool,
}

/// The result of a coverage run: the functions in the programs' files, and which of them the run entered.
#[derive(Default, Serialize, Deserialize)]
pub struct RunCoverage {
    /// The functions in each counted file, except for the files that the request marked as already described.
    pub described: Vec<(FileId, Vec<FunctionInfo>)>,
    /// For each counted file, the addresses of the functions that were entered.
    pub reached: Vec<(FileId, Vec<u64>)>,
    /// The paths of the programs and libraries that ran without being counted, except for the C and C++ runtimes.
    pub left_out: BTreeSet<String>,
    /// Whether a checker reported a violation, which ended the run early.
    pub has_failed: bool,
    /// Whether no entry of `known` matches the failure.
    pub has_new_failure: bool,
    /// The message of the error that left the run without a verdict, if any.
    pub problem: Option<String>,
    /// Whether the programs seem to refuse root, so that the run should be repeated as an ordinary user.
    needs_user: bool,
    /// Whether the system started and the run reached its steps.
    has_started: bool,
}

/// Describes one function in an executable or a library, for coverage reports and function lists.
#[derive(Clone, Serialize, Deserialize)]
pub struct FunctionInfo {
    /// The name by which a plan's steps refer to the function.
    pub name: String,
    /// Whether the function has a symbol. Otherwise, Reenact made up its `name`.
    pub is_named: bool,
    /// The function's other symbols. Steps accept these too.
    pub aliases: Vec<String>,
    /// The address of the function's entry in its file. [`RunCoverage::reached`] identifies functions by it.
    pub address: u64,
    /// The function's Go package, Rust module or C++ namespace. In C, it is the source file, or else the first word of
    /// the function's name.
    pub package: String,
    /// The source file and the line number, if they are known.
    pub source: Option<(String, u32)>,
    /// Whether the function belongs to the program itself, as opposed to a dependency or the language runtime.
    pub is_in_program: bool,
    /// Whether the function belongs to the runtime of the program's language.
    pub is_in_runtime: bool,
    /// Whether the function is also inlined into other functions, where its breakpoint does not see it run.
    pub is_inlined: bool,
}

/// The times at which a recording run entered one function, and the function's properties that the search uses to
/// decide whether to suspend threads there. It is stored in the cache.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct FunctionEntryTimes {
    /// Whether the function belongs to the program itself, as opposed to a dependency or the language runtime.
    #[serde(rename = "is_own")]
    pub is_in_program: bool,
    /// Whether the function was already entered before the steps began, such as during the first start.
    #[serde(rename = "is_of_first_start")]
    pub is_entered_before_steps: bool,
    /// Whether a `hold` step at the function's entry suspends only a goroutine, instead of a whole thread.
    #[serde(rename = "is_of_go")]
    pub runs_on_goroutine: bool,
    /// The times of the first [`RECORDED_ENTRIES_MAX`] entries after the steps began, measured from that moment.
    pub times_ns: Vec<u64>,
}

/// Runs a plan in an isolated process, and returns the functions that it reached. If the system does not start, this
/// runs the plan again without breakpoints. If it starts then, the result's `problem` blames the breakpoints.
pub fn run_coverage(plan: &Plan<Installed>, request: &CoverageRequest) -> RunCoverage {
    let from_error = |error: RunError| RunCoverage { problem: Some(error.to_string()), ..RunCoverage::default() };
    if let Err(error) = ensure_variables_and_images(plan) {
        return from_error(error);
    }
    let run_as = |request: &CoverageRequest, as_ordinary_user| {
        let job = Job::new(plan, Purpose::Cover, as_ordinary_user, Some(auxiliary_runs::limit::<Installed>()));
        Job { coverage: request.clone(), ..job }.run_isolated(plan, &RunOptions::default()).unwrap_or_else(from_error)
    };
    let run = |request: &CoverageRequest| {
        let as_root = run_as(request, false);
        if as_root.needs_user { run_as(request, true) } else { as_root }
    };

    let mut coverage = run(request);
    if !coverage.has_started
        && let Some(problem) = &mut coverage.problem
        && run(&CoverageRequest { is_control: true, ..CoverageRequest::default() }).has_started
    {
        *problem = format!("{REJECTS_BREAKPOINTS}; with them, {problem}");
    }
    coverage
}

/// Executes a coverage run in this isolated process, and returns the functions that it reached.
pub fn run_coverage_inside(plan: &Plan<Installed>, job: &Job) -> RunCoverage {
    let request = &job.coverage;
    let options = RunOptions::default();
    let mut world = match job.create_world(plan, &options) {
        Ok(world) => world,
        Err(stop) => return RunCoverage { problem: Some(stop.to_string()), ..RunCoverage::default() },
    };
    if !request.is_control {
        // The first entry of a function is enough to cover it.
        let entries_max = if request.is_list_only { 0 } else { 1 };
        world.count_function_entries(request.extra_file_patterns.clone(), (entries_max, None));
    }
    let played = if request.is_list_only || request.is_control {
        phases::run_through_fault_phase(&mut world, job.script_inputs(&options))
    } else {
        phases::run_all_phases(&mut world, job.script_inputs(&options))
    };

    let has_failed = world.recorder().has_violation();
    let is_new = |record: ViolationRecord| !may_accept(&plan.setup.known, &record.violation.fingerprint());
    let has_new_failure = has_failed && world.recorder().recorded().violation.is_some_and(is_new);
    let has_started = world.phase() >= Phase::Work;
    let mut coverage = RunCoverage { has_failed, has_new_failure, has_started, ..RunCoverage::default() };
    if let Err(Stop::Failed(failure)) = played {
        let failure = users::flag_root_refusal(&world, failure);
        coverage.needs_user = failure.check == users::NEEDS_USER;
        coverage.problem = Some(failure.detail);
    }
    add_functions(&mut world, request, &mut coverage);
    coverage
}

/// Fills in `coverage` after a run: the files that were not counted, and for each counted file, the functions that were
/// entered and, unless the caller already has it, the list of all its functions.
fn add_functions(world: &mut World<'_>, request: &CoverageRequest, coverage: &mut RunCoverage) {
    let mut reached_by_file = BTreeMap::<usize, Vec<u64>>::new();
    for entry in world.cluster().counted_entries() {
        reached_by_file.entry(entry.file).or_default().push(entry.address);
    }

    let uncounted = world.cluster().code_files().iter().filter(|file| !file.is_counted && !file.is_runtime());
    coverage.left_out = uncounted.map(|file| file.path.to_string_lossy().into_owned()).collect();

    let mut described_files = request.already_described.clone();
    for (position, file) in world.cluster().code_files().iter().enumerate().filter(|(_, file)| file.is_counted) {
        let id = (file.path.to_string_lossy().into_owned(), file.bytes());
        if described_files.insert(id.clone()) {
            coverage.described.push((id.clone(), describe_functions(file)));
        }
        coverage.reached.push((id, reached_by_file.remove(&position).unwrap_or_default()));
    }
}

/// Describes every function in an executable or a library, except for the wrappers that a compiler generates, which
/// only lead to another function.
fn describe_functions(file: &CodeFile) -> Vec<FunctionInfo> {
    let description = file.describe();
    let describe = |function: &functions::Function| FunctionInfo {
        name: file.name_of(function),
        is_named: !function.names.is_empty(),
        aliases: function.names.iter().skip(1).cloned().collect(),
        address: function.address,
        package: function.package(),
        source: function.source.clone(),
        is_in_program: function.owner == Owner::Program,
        is_in_runtime: function.owner == Owner::Runtime,
        is_inlined: function.names.iter().any(|name| description.inlined.contains(name)),
    };
    description.functions.iter().filter(|function| function.role != Role::Wrapper).map(describe).collect()
}

/// Runs a plan with a breakpoint at each function in this isolated process, so that the search can learn where to
/// suspend threads. Returns how the run ended, and when each function was entered, by name.
///
/// A program that checks its own code may not start with breakpoints. That is not an error, and yields no functions.
pub fn record_functions_inside(
    plan: &Plan<Installed>,
    job: &Job,
    observer: Observer<'_>,
) -> (RecordingOutcome, BTreeMap<String, FunctionEntryTimes>) {
    let mut world = match job.create_world(plan, &RunOptions::default()) {
        Ok(world) => world,
        Err(stop) => return (RecordingOutcome::Broken(stop.to_string()), BTreeMap::new()),
    };
    // Count one entry per function before the steps begin, and more afterwards.
    world.count_function_entries(Vec::new(), (1, Some(RECORDED_ENTRIES_MAX)));

    let outcome = match play_with_observer(&mut world, job, observer) {
        Some(failure) if failure.check == users::NEEDS_USER => return (RecordingOutcome::NeedsUser, BTreeMap::new()),
        Some(failure) if failure.check == RUN_TIMEOUT => {
            return (RecordingOutcome::Broken(failure.detail), BTreeMap::new());
        }
        _ if world.phase() < Phase::Work => return (RecordingOutcome::Ended, BTreeMap::new()),
        failure => outcome_after_setup(&mut world, failure),
    };
    (outcome, recorded_functions(&mut world))
}

/// Groups the function entries of a finished recording run by function name. It keeps only the functions in files that
/// already ran before the steps began, because every plan runs those files.
fn recorded_functions(world: &mut World<'_>) -> BTreeMap<String, FunctionEntryTimes> {
    let steps_began_ns = world.run().faults_began_ns();
    let mut startup_files = BTreeSet::new();
    let mut functions = BTreeMap::<String, FunctionEntryTimes>::new();
    for Entry { at_ns, file, function, owner, is_goroutine, .. } in world.cluster().counted_entries() {
        let is_before_steps = at_ns < steps_began_ns;
        if is_before_steps {
            startup_files.insert(file);
        }
        if !startup_files.contains(&file) {
            continue;
        }

        let recorded = functions.entry(function).or_default();
        recorded.is_in_program = owner == Owner::Program;
        recorded.runs_on_goroutine = is_goroutine;
        if is_before_steps {
            recorded.is_entered_before_steps = true;
        } else {
            recorded.times_ns.push(at_ns - steps_began_ns);
        }
    }
    functions
}
