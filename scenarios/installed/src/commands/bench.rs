//! `bench`: measures what a second of CPU time buys, and how the simulated machines compare with the real kernel.

use std::{
    net::Ipv4Addr,
    path::{Path, PathBuf},
    thread,
    time::Duration,
};

use harness::{
    GenerateOptions, Plan, RunOptions,
    cli::{exit, input::Refused, meter::medians, output},
    system::Setup as _,
};
use machine::native::RealKernel;

use crate::{
    run::{self, IoError, Job, Measured, Purpose, RunError, commands, workloads::keys},
    search::{FAULTS, Planner},
    spec::{Installed, file, images, machines::Machines},
};

/// The time that servers on the real kernel get to start.
const START: Duration = Duration::from_secs(1);

/// Arguments of `bench`.
#[derive(clap::Args)]
pub struct Args {
    /// The system file
    #[arg(value_name = "SYSTEM.toml")]
    pub system: PathBuf,
    /// Number of times that each measurement is repeated; the result is the median [default: 5]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    pub repeat: Option<u64>,
}

/// Measures and prints the times of a system file.
pub fn measure(file: &Path, repeat: Option<u64>) -> Result<u8, Refused> {
    let system = file::read(file)?;
    let repeat = repeat.unwrap_or(5);
    let refused = |error: String| Refused(format!("cannot measure: {error}"));
    let planner = Planner::new(&system);
    let mut all = Measured::default();
    for seed in 1..=repeat {
        let plan =
            planner.try_plan(FAULTS.name, seed, &GenerateOptions::default()).map_err(|failed| refused(failed.why))?;
        let Measured { seconds, operations, faults } =
            measured(&plan, Purpose::Count).map_err(|error| refused(error.to_string()))?;
        all = Measured {
            seconds: all.seconds + seconds,
            operations: all.operations + operations,
            faults: all.faults + faults,
        };
    }
    let [runs, operations, faults] =
        [repeat, all.operations, all.faults].map(|count| count as f64 / all.seconds.max(0.001));
    output::print(&format!(
        "For each second of CPU time, all programs included, in the random plans of seeds 1 to {repeat}:\n\
         runs                {runs:>7.2}\n\
         operations          {operations:>7.0}\n\
         faults              {faults:>7.1}\n\n"
    ));
    let mut plan = Plan::<Installed>::new(FAULTS.name, 1, system);
    let times = medians(repeat, |seed| {
        plan.seed = seed;
        let real = measured(&plan, Purpose::MeasureRealKernel)?;
        Ok([measured(&plan, Purpose::Measure)?.seconds, real.seconds])
    });
    output::print(&times.map_or_else(
        |why: RunError| format!("The system cannot be compared with the real kernel: {why}\n"),
        |[simulated, real]| {
            format!(
                "The CPU time of servers and clients, without faults:\n\
                 simulated machines  {simulated:>7.2} s\n\
                 real kernel         {real:>7.2} s, all programs on one address\n\
                 ratio               {:>7.2}\n",
                simulated / real.max(0.001)
            )
        },
    ));
    Ok(exit::PASSED)
}

/// Measures a plan in an isolated process, and gives no verdict.
fn measured(plan: &Plan<Installed>, purpose: Purpose) -> Result<Measured, RunError> {
    Job::new(plan, purpose, false, None).ask(plan, &RunOptions::default())?
}

/// Measures a plan in this isolated process, on simulated machines or on the real kernel.
pub fn inside(plan: &Plan<Installed>, job: &Job) -> Result<Measured, RunError> {
    match job.purpose {
        Purpose::MeasureRealKernel => real(plan).map(|seconds| Measured { seconds, ..Measured::default() }),
        _ => run::measure(plan, job),
    }
}

fn real(plan: &Plan<Installed>) -> Result<f64, RunError> {
    let system = &plan.setup;
    if !images::names(system).is_empty() {
        return Err(RunError::ImagesOnRealKernel);
    }
    let mut machines = Machines::new(plan);
    machines.addresses = Some(vec![Ipv4Addr::LOCALHOST; system.nodes.len()]);
    let kernel = RealKernel::new(&system.endpoints(), &system.here())?;
    let mut servers = Vec::new();
    for (number, node) in system.nodes.iter().enumerate() {
        servers.push(kernel.start(&node.name, &commands::of_node(&machines, number, &node.command))?);
    }
    thread::sleep(START);
    let mut clients = Vec::new();
    for (number, name) in system.clients().iter().enumerate() {
        clients.push(kernel.start(name, &keys::programs::operations_without_a_run(&machines, number))?);
    }
    for client in &mut clients {
        let status = client.wait().map_err(|error| RunError::WaitForClient(IoError::new(&error)))?;
        if !status.success() {
            return Err(RunError::ClientOnRealKernel { status: status.to_string() });
        }
    }
    Ok(kernel.stop())
}
