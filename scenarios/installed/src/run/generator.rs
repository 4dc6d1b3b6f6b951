//! Runs the commands `learn` and `generate` of the workload `operations`, each in an isolated process.
//!
//! They run on simulated machines, so that a seed always gives the same operations.

use std::time::Instant;

use harness::{Plan, RunOptions, System as _, plan::Vocabulary};
use serde::{Deserialize, Serialize};

use super::{
    Computed, Job, Purpose, RunError, WATCHER, Work, cache,
    core::{Stop, fail},
    parts::{assertions, commands::of_client},
    script::{self, SETUP_MAX},
    users,
    world::{World, workload::States},
};
use crate::spec::{Installed, SystemFile, images, machines::Machines, operations::Source, secrets};

/// The request to run `generate`.
#[derive(Serialize, Deserialize)]
pub struct Order {
    /// A plan without steps, with the values of its variables. Its seed is that of the command.
    plan: String,
    /// The output of `learn`.
    learned: String,
}

/// The output of `learn` or of `generate`.
pub type Output = Result<String, RunError>;

/// Returns the output of `learn` for a plan without steps, from the cache if that has it.
pub fn learn(plan: &Plan<Installed>) -> Output {
    images::fetch(&plan.setup).map_err(RunError::of_images)?;
    users::or_as_user(|has_user| Job::new(plan, Purpose::Learn, has_user, None).ask_cache_first::<Output>(plan)?)
}

/// Starts the system, and runs `learn`, in this isolated process.
pub fn learn_inside(plan: &Plan<Installed>, job: &Job) -> Computed<Output> {
    let options = RunOptions::default();
    let mut world = match job.world(plan, &options) {
        Ok(world) => world,
        Err(stop) => return Computed { value: Err(stop.into()), inputs: None },
    };
    cache::note_inputs(world.cluster());
    let (_, learn) = commands(&plan.setup);
    let output = script::start_all(&mut world, &job.disks).and_then(|()| run(&mut world, ("learn", learn), ""));
    let value = output.map(|output| job.mask.hide(&job.mask.with_references(&output))).map_err(|stop| match stop {
        Stop::Failed(failure) => users::blame_root(&world, failure).into(),
        _ => {
            let violation = world.recorder().recorded().violation.map(|record| record.violation.detail);
            RunError::ViolatedInLearn(violation.unwrap_or_default())
        }
    });
    let value = value.map_err(|error| error.masked(&job.mask));
    Computed { inputs: world.cluster().inputs().filter(|_| value.is_ok()), value }
}

/// Returns the output of `generate` for the seed of a plan without steps. It may contain secrets.
pub fn generate(plan: &Plan<Installed>, learned: &str) -> Output {
    images::fetch(&plan.setup).map_err(RunError::of_images)?;
    let revealed = Plan { setup: secrets::revealed(&plan.setup).map_err(RunError::of_variables)?, ..plan.clone() };
    let work =
        Work::Generate(Order { plan: revealed.to_string(), learned: secrets::in_plain_text(learned, &plan.setup) });
    let (output, _): (Output, _) = machine::ask_watched(&work, &[], &[], WATCHER).map_err(RunError::IsolatedProcess)?;
    let mask = secrets::Mask::of(&plan.setup);
    output.map_err(|error| error.masked(&mask))
}

/// Runs `generate` in this isolated process, and answers with its output.
pub fn answer(order: &Order) -> ! {
    super::answer(&generate_inside(order).map_err(RunError::from))
}

fn generate_inside(order: &Order) -> Result<String, Stop> {
    let plan = Plan::<Installed>::parse(&order.plan, &Vocabulary::of::<Installed>());
    let plan = plan.or_else(|error| fail("plan", error.to_string()))?;
    let mut world = World::new(Machines::new(&plan), &RunOptions::default(), States::default())?;
    assertions::make_files()
        .or_else(|error| fail("files", format!("cannot make the files for assertions: {error}")))?;
    run(&mut world, ("generate", commands(&plan.setup).0), &order.learned)
}

/// The commands `generate` and `learn`. A missing one is empty.
fn commands(system: &SystemFile) -> (&str, &str) {
    match system.operator.operations.as_ref().map(|table| &table.source) {
        Some(Source::Generator { generate, learn }) => (generate, learn.as_deref().unwrap_or_default()),
        Some(Source::Files(_)) | None => ("", ""),
    }
}

/// Runs a command on the machine of the operator, and returns its output.
fn run(world: &mut World<'_>, (key, command): (&str, &str), input: &str) -> Result<String, Stop> {
    world.cluster().limits.deadline = Instant::now().checked_add(Installed::RUN_TIMEOUT);
    let mut program = of_client(world.machines(), command, 0);
    input.clone_into(&mut program.input);
    let reply = world.ask(world.machines().operator(), &program, SETUP_MAX)?;
    reply.or_else(|why| fail("operations", format!("`{key}` fails: {why}")))
}
