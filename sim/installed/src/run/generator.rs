//! Runs the user's `learn` and `generate` commands from `[workload.operations]`, each in an isolated process.
//!
//! `learn` runs once against the started system, for example to fetch its API description. `generate` reads that output
//! and prints the operations for one plan. Both run on simulated machines, so a seed always yields the same operations.
//! The `generate` command of a scenario runs in the same way.

use std::time::{Duration, Instant};

use harness::{Plan, RunOptions, plan::Vocabulary, pool::auxiliary_runs};
use serde::{Deserialize, Serialize};

use super::{
    Cacheable, IsolatedRequest, Job, PROGRESS_WATCHER, Purpose, RunError, cache,
    components::{assertions, commands::client_shell_program},
    phases::{self, SETUP_TIMEOUT},
    state::{Stop, fail},
    users,
    world::{World, workload::WorkloadStates},
};
use crate::spec::{Installed, SystemFile, images, machines::Machines, operations::OperationSource, secrets};

/// Asks an isolated process to run the user's `generate` command, which prints the operations for one plan.
#[derive(Serialize, Deserialize)]
pub struct GenerateRequest {
    /// The text of a plan without steps, with the values of its variables filled in. The command receives its seed.
    plan: String,
    /// The output of `learn`, which the command reads on standard input.
    learned: String,
    /// The real time that the command may take.
    limit: Duration,
}

/// The standard output of the user's `learn` or `generate` command, or the reason why it failed.
pub type Output = Result<String, RunError>;

/// The user's commands that generate operations. A command that the system file does not define is empty.
#[derive(Default)]
struct GeneratorCommands<'a> {
    learn: &'a str,
    generate: &'a str,
}

impl<'a> GeneratorCommands<'a> {
    fn from_system(system: &'a SystemFile) -> Self {
        match system.operator.operations.as_ref().map(|table| &table.source) {
            Some(OperationSource::Generator { generate, learn }) => {
                Self { learn: learn.as_deref().unwrap_or_default(), generate }
            }
            Some(OperationSource::Files(_)) | None => Self::default(),
        }
    }
}

/// Returns the output of the user's `learn` command, which inspects the running system so that `generate` can produce
/// operations for it. `plan` provides the system, and has no steps. The output comes from the cache if possible.
pub fn learn(plan: &Plan<Installed>) -> Output {
    images::fetch(&plan.setup).map_err(RunError::missing_images)?;
    users::try_as_root_or_user(|as_ordinary_user| {
        Job::new(plan, Purpose::Learn, as_ordinary_user, None).run_cached::<Output>(plan)?
    })
}

/// Starts the system and runs the user's `learn` command, in this isolated process. The output goes into the cache, so
/// secret values in it are replaced by references to their variables, or hidden. Errors are not cached.
pub fn learn_inside(plan: &Plan<Installed>, job: &Job) -> Cacheable<Output> {
    let options = RunOptions::default();
    let mut world = match job.create_world(plan, &options) {
        Ok(world) => world,
        Err(stop) => return Cacheable { value: Err(stop.into()), inputs: None },
    };
    cache::track_inputs(world.cluster());

    let command = GeneratorCommands::from_system(&plan.setup).learn;
    let output = phases::start_all(&mut world, &job.disks)
        .and_then(|()| run_command(&mut world, "learn", command, "", job.auxiliary_limit));
    let value = match output {
        Ok(output) => Ok(job.mask.hide(&job.mask.with_references(&output))),
        Err(stop) => Err(learn_error(&mut world, stop).masked(&job.mask)),
    };
    let inputs = world.cluster().inputs();
    if value.is_ok() { Cacheable { value, inputs } } else { Cacheable { value, inputs: None } }
}

/// Converts the reason why the run for the `learn` command ended early into an error for the user.
fn learn_error(world: &mut World<'_>, stop: Stop) -> RunError {
    match stop {
        Stop::Failed(failure) => users::flag_root_refusal(world, failure).into(),
        _ => {
            let violation = world.recorder().recorded().violation.map(|record| record.violation.detail);
            RunError::ViolatedInLearn(violation.unwrap_or_default())
        }
    }
}

/// Runs the user's `generate` command with the seed of `plan`, which has no steps, and with `learned` as its input.
/// Returns the operations that it printed. They may contain secrets, but an error does not.
pub fn generate(plan: &Plan<Installed>, learned: &str) -> Output {
    images::fetch(&plan.setup).map_err(RunError::missing_images)?;
    let revealed = Plan { setup: secrets::revealed(&plan.setup).map_err(RunError::missing_variables)?, ..plan.clone() };
    let request = GenerateRequest {
        plan: revealed.to_string(),
        learned: secrets::expand_in_plain_text(learned, &plan.setup),
        limit: auxiliary_runs::limit::<Installed>(),
    };

    let (output, _): (Output, _) =
        machine::ask_watched(&IsolatedRequest::Generate(request), &[], &[], PROGRESS_WATCHER)
            .map_err(RunError::IsolatedProcess)?;
    let mask = secrets::Mask::for_system(&plan.setup);
    output.map_err(|error| error.masked(&mask))
}

/// Runs the user's `generate` command in this isolated process, responds with its output, and exits.
pub fn serve(request: &GenerateRequest) -> ! {
    super::respond_and_exit(&generate_inside(request).map_err(RunError::from))
}

/// Creates the machines, without starting any server, runs the user's `generate` command on them, and returns the
/// operations that it printed.
fn generate_inside(request: &GenerateRequest) -> Result<String, Stop> {
    let plan = Plan::<Installed>::parse(&request.plan, &Vocabulary::of::<Installed>());
    let plan = plan.or_else(|error| fail("plan", error.to_string()))?;
    let mut world = World::new(Machines::new(&plan), &RunOptions::default(), WorkloadStates::default())?;
    assertions::create_sdk_files()
        .or_else(|error| fail("files", format!("cannot make the files for assertions: {error}")))?;

    let command = match plan.setup.named_scenario(&plan.scenario) {
        Some(scenario) => &scenario.source,
        None => GeneratorCommands::from_system(&plan.setup).generate,
    };
    run_command(&mut world, "generate", command, &request.learned, request.limit)
}

/// Runs `command` on the machine for admin commands, with `input` as its standard input, and returns its output. `key`
/// is the command's key in the system file, for the error message. `limit` is in real time.
fn run_command(world: &mut World<'_>, key: &str, command: &str, input: &str, limit: Duration) -> Result<String, Stop> {
    world.cluster().limits.deadline = Instant::now().checked_add(limit);
    let client_number = 0;
    let mut program = client_shell_program(world.machines(), command, client_number);
    input.clone_into(&mut program.input);
    let output = world.run_command(world.machines().operator(), &program, SETUP_TIMEOUT)?;
    output.or_else(|why| fail("operations", format!("`{key}` fails: {why}")))
}
