//! The `plan` command: prints the plan that a seed generates, without running it.

use crate::{
    any::{AnyPlan, Systems},
    cli::{
        focus::Focus,
        input, output,
        tested::{Paths, TestedSystem},
    },
    error::Refused,
    exit,
    plan::required::with_optional_steps,
    scenario::GenerateOptions,
};

/// Arguments of `plan`.
#[derive(clap::Args)]
pub struct Args {
    /// The scenario that generates the plan, or a system file
    #[arg(value_name = "SCENARIO|SYSTEM.toml")]
    scenario: String,
    /// A scenario of the system file [default: faults]
    #[arg(value_name = "SCENARIO")]
    of_file: Option<String>,
    /// The seed of the plan
    #[arg(long, value_name = "N", required_unless_present = "failed_recording")]
    seed: Option<u64>,
    /// Prints the plan of the system file's first recording run whose failure is not known
    #[arg(long, conflicts_with_all = ["seed", "of_file", "defect"])]
    failed_recording: bool,
    /// Enables a historic defect; repeatable
    #[arg(long, value_name = "ID")]
    defect: Vec<String>,
    #[command(flatten)]
    paths: Paths,
    #[command(flatten)]
    focus: Focus,
}

/// Runs the `plan` command: prints the plan for `--seed`, or with `--failed-recording` the plan of the first recording
/// run that has a new failure. A recording run observes the system to find the points at which to inject faults.
pub fn plan(systems: Systems, args: Args) -> anyhow::Result<u8> {
    let names: Vec<String> = [args.scenario].into_iter().chain(args.of_file).collect();
    let (tested, scenarios) = TestedSystem::from_arguments(systems, &names, &args.paths)?;
    let tested = tested.with_focus(&args.focus, &scenarios)?;
    if scenarios.len() > 1 {
        return Err(Refused("a plan has one scenario; name only that".to_owned()).into());
    }

    // clap requires `--failed-recording` if there is no seed.
    let Some(seed) = args.seed else {
        let Some(plan) = tested.setup().and_then(|setup| tested.system.backend.failed_recording(setup)) else {
            let problem = "no recording run has a new failure; use --seed for the plan of a seed";
            return Err(Refused(problem.to_owned()).into());
        };
        print(&plan);
        return Ok(exit::PASSED);
    };

    let options = GenerateOptions { defects: input::validate_defects(tested.system, &args.defect)? };
    let scenario = scenarios.first().copied().unwrap_or(tested.system.swarm());
    print(&tested.plan(scenario, seed, &options)?);
    Ok(exit::PASSED)
}

fn print(plan: &AnyPlan) {
    output::print(&with_optional_steps(&plan.to_string(), plan.body.steps.len()));
}
