//! Runs a plan in an isolated process, along with the control runs that its verdict depends on. A control run repeats
//! the plan with one possible cause of a failure removed.
//!
//! The calling process, usually a worker, prepares a [`Job`] and sends it to a new *isolated process*, which has its
//! own namespaces. There, [`serve`] creates the simulated machines, executes the job and responds with JSON. Functions
//! whose names end in `inside` run in the isolated process.
//!
//! The run itself consists of five layers. Each one imports only from those below it.
//!
//! | layer | contents |
//! |---|---|
//! | `workloads` | the workloads, each with its state and its actions in every stage |
//! | `phases` | takes a run through its phases, with their requests and waits |
//! | `world` | joins `state` and `components`, and contains the loop that advances time |
//! | `components` | servers, clients, operator, invariants, logs and others; each owns its state |
//! | `state` | the state that all components share (cluster, event recorder, scheduled tasks), and the error types |
//!
//! The other modules prepare runs, start them for various purposes, or process their results.
//!
//! | module | contents |
//! |---|---|
//! | `job` | prepares the work for an isolated process |
//! | `checked` | executes a run that ends in a verdict, and assembles its result |
//! | `observed` | executes runs without a verdict: recording runs and benchmark runs |
//! | `counts` | executes runs that count how often functions are entered |
//! | `controls` | extra runs that determine what caused a failure, or what a run should expect |
//! | `generator` | runs the user's `learn` and `generate` commands, which generate operations |
//! | `test` | compiles the user's own test, and runs it without the simulation |
//! | `once` | runs the `once` commands, which prepare initial disks that many runs share |
//! | `cache` | keeps those disks and the results of recording runs between commands |
//! | `users` | retries as an ordinary user if the programs refuse to run as root |
//! | `jump_counter` | chooses the processes that count their jumps, and records that choice |
//! | `failures` | adds the kind of machine and the related step to each failure |
//! | `item_history` | tells what happened to the value that was lost or duplicated |
//! | `summary` | summarises what runs checked, and which failures they tolerated |
//! | `used` | the notes and disks that a failing run leaves, and the host files that runs use |
//! | `final_disks` | hands over the disks of a failing run |
//! | `stalls` | describes where the threads of a failing run stalled |
//! | `halted` | prints `gdb` commands for the processes of a halted run |

mod cache;
mod checked;
mod components;
pub mod controls;
pub mod counts;
mod failures;
mod final_disks;
pub mod generator;
mod halted;
mod item_history;
mod job;
pub mod jump_counter;
mod limits;
mod observed;
mod once;
mod phases;
pub mod stalls;
mod state;
pub mod summary;
pub mod test;
pub mod used;
mod users;
pub mod workloads;
mod world;

use std::{process::ExitCode, time::Duration};

use harness::{
    Outcome, Plan, RunOptions,
    isolated::Request,
    plan::Nanos,
    pool::{activity, auxiliary_runs, interrupt, provisional},
    verdict::{Class, Verdict},
};
use machine::Watcher;
use serde::{Deserialize, Serialize};

use self::{
    checked::{CheckedRun, OpenQuestions},
    controls::{blame, expected_state, flakiness, sweeps, symptoms, watchdogs},
    state::Stop,
};
use crate::spec::{Installed, date, images, knobs, secrets};

pub use self::{
    cache::Cacheable,
    components::commands,
    controls::blame::without_faults,
    final_disks::FinalDisks,
    job::{Job, Purpose},
    observed::{Measurement, RecordingOutcome, measure, record_events_inside},
    phases::{FULL_PYTHON_MODULE, closing_steps_start},
    state::{IoError, Observer, RunError},
    world::enter,
};

/// Connects an isolated process to the command line, which shows the process's progress and stops it on an interrupt.
const PROGRESS_WATCHER: Watcher = Watcher::new(activity::set, interrupt::should_abort_runs);

/// The message that tells a new isolated process what to do. It is sent as JSON.
#[derive(Serialize, Deserialize)]
enum IsolatedRequest {
    /// Run a plan.
    Run(Box<Request<Job>>),
    /// Run a node's `once` command, such as `initdb`, and return the disk that it leaves.
    Once(once::OnceRequest),
    /// Check whether the host files that a cache entry depends on are unchanged.
    Compare(cache::InputCheck),
    /// Run the user's `generate` command, which prints the operations for one plan.
    Generate(generator::GenerateRequest),
}

/// Runs a plan in an isolated process, along with any control runs (reruns with a changed plan) that its verdict
/// depends on. The result's texts hide the values of secret variables. `limit` is the real time that each of these runs
/// may take.
pub fn run_plan(plan: &Plan<Installed>, options: &RunOptions, limit: Option<Duration>) -> Outcome {
    run_leaving_disks(plan, options, limit, &FinalDisks::InResult)
}

/// Runs a plan like [`run_plan`], but leaves the disks of a failure in `disks`.
pub fn run_leaving_disks(
    plan: &Plan<Installed>,
    options: &RunOptions,
    limit: Option<Duration>,
    disks: &FinalDisks,
) -> Outcome {
    hide_secrets(plan, run_with_controls(plan, options, limit, disks))
}

/// Runs a variant of a standalone test's plan once, without any control runs. It has no verdict if it costs far more
/// than the `original` run.
pub fn run_experiment(plan: &Plan<Installed>, original: &Outcome, limit: Option<Duration>) -> Outcome {
    let (result, ()) = users::run_as_root_or_user(|as_ordinary_user| {
        let job = Job {
            calls_max: Some(calls_allowed_after(original)),
            ..Job::new(plan, Purpose::Test, as_ordinary_user, limit)
        };
        let run = job.run_isolated(plan, &RunOptions::default());
        (run.unwrap_or_else(|error| CheckedRun::without_verdict(error.check_name(), error.to_string())).result, ())
    });
    hide_secrets(plan, result)
}

/// Runs some cases of a standalone test, with the result that a replay would have. It has no verdict if it costs far
/// more than the run of the whole `suite`.
pub fn run_cases(plan: &Plan<Installed>, suite: &Outcome, limit: Option<Duration>) -> Outcome {
    let calls_max = Some(calls_allowed_after(suite));
    hide_secrets(plan, run_checked(plan, &RunOptions::default(), limit, None, calls_max, &FinalDisks::InResult).0)
}

/// Returns the number of system calls that a variant of this run may make. A variant that hangs would otherwise keep
/// its timers going until the test's timeout.
fn calls_allowed_after(original: &Outcome) -> u64 {
    const FACTOR: u64 = 3;
    // A run that failed early says little about the cost of a pass.
    const MARGIN: u64 = 100_000;

    original.stats.steps * FACTOR + MARGIN
}

/// Hides the values of the plan's secret variables in a result.
fn hide_secrets(plan: &Plan<Installed>, mut result: Outcome) -> Outcome {
    let mask = secrets::Mask::for_system(&plan.setup);
    if !mask.is_empty() {
        result.change_texts(&|text| mask.hide(text));
    }
    // A program may write any withheld value, in any encoding.
    if let Some(written) = result.written.as_mut().filter(|_| secrets::withholds_values(&plan.setup)) {
        written.keep_out_of_plans();
    }
    result
}

/// Runs a plan, and then any control runs (reruns with a changed plan) that its result calls for. They confirm a
/// failure that a `sweep` step found, tell a bug from a mistake in the system file, or show which steps the failure
/// needs. The result may still contain secrets.
fn run_with_controls(
    plan: &Plan<Installed>,
    options: &RunOptions,
    limit: Option<Duration>,
    disks: &FinalDisks,
) -> Outcome {
    if let Err(error) = ensure_variables_and_images(plan) {
        return Outcome::harness(error.check_name(), error.to_string());
    }
    if let Some(stop_at_ns) = options.stop_at_ns {
        std::thread::spawn(move || halted::print_gdb_commands_when_halted(Nanos(stop_at_ns)));
    }

    let (mut result, questions) = run_checked(plan, options, limit, None, None, disks);
    // The controls must be the same for a plan and for its saved form.
    let plan = &jump_counter::plan_as_run(plan.clone(), used::RunNotes::from_result(&result).counts_all_jumps);
    if let Some(suspect) = questions.sweep_suspect {
        let run_power_loss = |loss: &sweeps::SweptPowerLoss| {
            run_checked(&loss.to_ordinary_plan(plan), options, limit, Some(loss), None, disks).0
        };
        return sweeps::confirm_suspect(&suspect, run_power_loss);
    }
    // If the host lacks something that the simulation needs, report that instead, because it is the likeliest reason
    // why the run has no verdict.
    if result.verdict.class == Class::Harness
        && let Some(refusal) = machine::needs::refusal()
    {
        return Outcome::harness("computer", refusal);
    }

    let run_control = |control: &Plan<Installed>| {
        let (result, questions) = run_checked(control, &RunOptions::default(), limit, None, None, &FinalDisks::Dropped);
        (result, questions.possible_mistake)
    };
    if let Some(possible_mistake) = questions.possible_mistake {
        result = blame::decide(plan, result, possible_mistake, run_control);
    }
    symptoms::mark_needless_steps(plan, &mut result, |control| run_control(control).0);

    if result.verdict.class == Class::Harness
        && let Some(hint) = date::certificate_hint(&result.verdict.detail, plan.setup.date_ns)
    {
        result.append_to_message(&hint);
    }
    result
}

/// Runs a plan to a verdict, and writes its event file if `options` ask for one. Also returns the findings that the
/// caller must still check with control runs. `swept` is set if `plan` repeats a power loss that failed in a `sweep`
/// step.
///
/// The plan is run again if its programs refuse root, if a server's own watchdog made it exit, or if the state after an
/// interrupted operation may depend on random numbers.
fn run_checked(
    plan: &Plan<Installed>,
    options: &RunOptions,
    limit: Option<Duration>,
    swept: Option<&sweeps::SweptPowerLoss>,
    calls_max: Option<u64>,
    disks: &FinalDisks,
) -> (Outcome, OpenQuestions) {
    users::run_as_root_or_user(|as_ordinary_user| {
        let new_job = |plan: &_| Job {
            swept: swept.cloned(),
            final_disks: disks.clone(),
            calls_max,
            ..Job::new(plan, Purpose::Test, as_ordinary_user, limit)
        };
        let mut run = run_awaiting_loops(plan, options, new_job);
        if let Some(reseeded) = expected_state::find_reseeded(plan, &run.result, &new_job) {
            let new_reseeded_job = |plan: &_| expected_state::job_with_reseeded(plan, &reseeded, &new_job);
            run = run_awaiting_loops(plan, options, new_reseeded_job);
        }
        let accepted =
            flakiness::accepted_timing_assumptions(plan, &run.result, &|plan| run_experiment(plan, &run.result, limit));
        if !accepted.is_empty() {
            let new_tolerant_job = |plan: &_| Job { timing_assumptions: accepted.clone(), ..new_job(plan) };
            run = run_awaiting_loops(plan, options, new_tolerant_job);
        }
        run.write_events(options);
        limits::record(plan, &mut run.result);
        (run.result, run.questions)
    })
}

/// Runs a plan with `recovery` instead of the system file's recovery time, to see whether data that seems to be lost,
/// such as a job or a set element, only arrives late.
pub fn run_with_recovery_time(plan: &Plan<Installed>, recovery: Nanos) -> Outcome {
    let (result, ()) = users::run_as_root_or_user(|as_ordinary_user| {
        let new_job = |plan: &_| Job {
            recovery_ns: Some(recovery.0),
            ..Job::new(plan, Purpose::Test, as_ordinary_user, Some(auxiliary_runs::limit::<Installed>()))
        };
        let (run, _) = run_allowing_watchdogs(plan, &RunOptions::default(), new_job);
        (run.result, ())
    });
    result
}

/// Runs a plan. If it passes, but a thread was killed during a long computation, a control run stops before that
/// kill and waits. If the computation turns out to be endless, that run replaces the first one.
fn run_awaiting_loops(
    plan: &Plan<Installed>,
    options: &RunOptions,
    new_job: impl Fn(&Plan<Installed>) -> Job,
) -> CheckedRun {
    let (run, watchdogs) = run_allowing_watchdogs(plan, options, &new_job);
    if run.result.verdict.class.is_violation() {
        return run;
    }
    for poll in &run.questions.polls_before_kills {
        let job = Job { watchdogs: watchdogs.clone(), final_poll: Some(*poll), ..new_job(plan) };
        let counted_all = true;
        let control = job.run_isolated(&jump_counter::plan_as_run(plan.clone(), counted_all), options);
        let control =
            control.unwrap_or_else(|error| CheckedRun::without_verdict(error.check_name(), error.to_string()));
        if control.questions.has_endless_loop || control.result.verdict.class == Class::Harness {
            return control;
        }
    }
    run
}

/// Runs a plan. If a program exits during a long hold (a suspended thread), and a control run attributes that exit to
/// the program's watchdog, runs the plan again with the exit allowed.
///
/// Returns the last run of the plan, and the exits that it allowed, each identified by the last part of its
/// fingerprint. `new_job` creates the job for each run.
fn run_allowing_watchdogs(
    plan: &Plan<Installed>,
    options: &RunOptions,
    new_job: impl Fn(&Plan<Installed>) -> Job,
) -> (CheckedRun, Vec<String>) {
    let run_allowing = |plan: &Plan<Installed>, options: &RunOptions, watchdogs| {
        let response = Job { watchdogs, ..new_job(plan) }.run_isolated(plan, options);
        response.unwrap_or_else(|error| CheckedRun::without_verdict(error.check_name(), error.to_string()))
    };

    let mut allowed = Vec::new();
    loop {
        let mut run = run_allowing(plan, options, allowed.clone());
        // A run for a report repeats a violation that the command already has.
        if run.result.verdict.class.is_violation() && !options.report {
            // Disks in the result are too large to send twice, and a replay restores them.
            let disks = run.result.state.take();
            provisional::send(&hide_secrets(plan, run.result.clone()));
            run.result.state = disks;
        }
        let Some(exit) = &run.questions.exit_during_hold else { return (run, allowed) };
        if allowed.len() >= watchdogs::WATCHDOGS_MAX {
            return (run, allowed);
        }

        let control = run_allowing(&watchdogs::control_plan(plan, exit), &RunOptions::default(), allowed.clone());
        let control_exit = control.questions.exit_during_hold;
        if !control_exit.is_some_and(|control_exit| watchdogs::is_caused_by_hold(exit, &control_exit)) {
            return (run, allowed);
        }
        allowed.push(exit.site.clone());
    }
}

/// Replays a plan for the `enter` command, which lets the user run commands on its machines. Returns whether one of
/// those commands failed.
pub fn enter(plan: &Plan<Installed>, request: &enter::EnterRequest) -> Result<bool, RunError> {
    /// The isolated process's response to the `enter` command.
    #[derive(Deserialize)]
    #[serde(untagged)]
    enum Visited {
        /// The user left. The value says whether one of their commands failed.
        HasFailed(bool),
        /// The simulation could not continue. The run's verdict gives the reason.
        Ended(Box<CheckedRun>),
    }

    ensure_variables_and_images(plan)?;
    users::try_as_root_or_user(|as_ordinary_user| {
        let new_job = |plan: &_| Job::new(plan, Purpose::Test, as_ordinary_user, None);
        // The user must see the same run as `replay` shows, so first find the exits that `replay` would attribute to a
        // watchdog and allow.
        let watchdogs = if watchdogs::may_trip(plan) {
            run_allowing_watchdogs(plan, &RunOptions::default(), new_job).1
        } else {
            Vec::new()
        };
        let job = Job { enter_request: Some(request.clone()), watchdogs, ..new_job(plan) };
        match job.run_isolated(plan, &RunOptions::default())? {
            Visited::HasFailed(has_failed) => Ok(has_failed),
            Visited::Ended(run) => {
                let Verdict { check, detail, .. } = run.result.verdict;
                Err(RunError::Stopped { check, detail })
            }
        }
    })
}

/// The `main` function of the isolated process: reads one request, executes it and responds.
///
/// `run_other_purpose` executes every job whose purpose is not [`Purpose::Test`], and must end the process with
/// [`respond_and_exit`]. It is a parameter because some purposes belong to layers that this module may not import.
pub fn serve(run_other_purpose: fn(&Plan<Installed>, &Job) -> std::convert::Infallible) -> ExitCode {
    machine::serve(|request| {
        let mut request = match request {
            IsolatedRequest::Run(request) => request,
            IsolatedRequest::Once(request) => once::serve(request),
            IsolatedRequest::Compare(request) => cache::serve_input_check(&request),
            IsolatedRequest::Generate(request) => generator::serve(&request),
        };
        once::receive_disk_bytes(&mut request.purpose.disks);
        if let Ok(bytecode) = &mut request.purpose.bytecode {
            bytecode.bytes = machine::attached(bytecode.byte_count()).unwrap_or_default().into();
        }
        let job = &request.purpose;
        let plan = match request.plan() {
            Ok(plan) => plan,
            Err(error) => return CheckedRun::without_verdict("plan", error.to_string()),
        };

        match job.purpose {
            Purpose::Test => match checked::run_inside(&plan, &request.options, job) {
                Ok(run) => run,
                Err(Stop::Failed(failure)) => CheckedRun::without_verdict(failure.check, failure.detail),
                Err(_) => unreachable!("only a run that has begun ends in another way"),
            },
            Purpose::RecordingBaseline => {
                respond_and_exit(&controls::monitor_baseline::record_inside(&resolve_plan(&plan, job), job))
            }
            _ => match run_other_purpose(&resolve_plan(&plan, job), job) {},
        }
    })
}

/// Sends `response` as JSON to the process that started this isolated process, and exits.
pub fn respond_and_exit(response: &impl Serialize) -> ! {
    machine::answer(&serde_json::to_string(response).expect("an answer is plain data"))
}

/// Returns the plan as the isolated process executes it: variables are replaced by their values, the job's user and
/// recovery time apply, and the plan's `time` setting caps the system file's run time.
///
/// Missing variables are ignored here, because [`ensure_variables_and_images`] reports them before the run.
fn resolve_plan(plan: &Plan<Installed>, job: &Job) -> Plan<Installed> {
    let mut plan = plan.clone();
    secrets::reveal_operations(&mut plan);
    let revealed = secrets::revealed(&plan.setup).unwrap_or(plan.setup);
    plan.setup = users::apply_user(revealed, job.as_ordinary_user);

    if let Some(test) = &mut plan.setup.test {
        test.timing_assumptions.clone_from(&job.timing_assumptions);
    }
    let limits = &mut plan.setup.limits;
    limits.time = limits.time.min(plan.knobs.get(knobs::TIME));
    if let Some(recovery_ns) = job.recovery_ns {
        limits.recovery = Nanos(recovery_ns);
    }
    plan
}

/// Checks that the environment variables that the plan refers to are set, and fetches its container images.
fn ensure_variables_and_images(plan: &Plan<Installed>) -> Result<(), RunError> {
    secrets::revealed(&plan.setup).map_err(RunError::missing_variables)?;
    images::fetch(&plan.setup).map_err(RunError::missing_images)
}
