//! The `bench` command, which measures how fast a system runs under Reenact.
//!
//! It prints the runs, operations and faults per CPU second for random plans. It then runs the servers and clients
//! without faults, both simulated and on the real kernel, and compares the CPU time.

use std::{
    net::Ipv4Addr,
    path::{Path, PathBuf},
    thread,
    time::Duration,
};

use harness::{
    GenerateOptions, Plan, RunOptions,
    cli::{meter::medians, output},
    error::Refused,
    exit,
    system::Setup as _,
};
use machine::native::RealKernel;

use crate::{
    run::{self, IoError, Job, Measurement, Purpose, RunError, commands, workloads::keys},
    search::{FAULTS, Planner},
    spec::{Installed, SystemFile, file, images, machines::Machines},
};

/// How long to wait after starting the servers on the real kernel, before starting the clients.
const SERVER_STARTUP_WAIT: Duration = Duration::from_secs(1);

/// The number of seeds that `bench` measures if `--repeat` is not given.
const DEFAULT_REPEAT: u64 = 5;

/// The lower bound for a measured CPU time that is used as a divisor, to avoid dividing by zero.
const DIVISOR_SECONDS_MIN: f64 = 0.001;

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

/// Runs the `bench` command for the system file at `file`, with seeds 1 to `repeat`, and prints the measurements.
/// Returns the exit status.
pub fn measure(file: &Path, repeat: Option<u64>) -> Result<u8, Refused> {
    let system = file::read(file)?;
    let repeat = repeat.unwrap_or(DEFAULT_REPEAT);
    let planner = Planner::new(&system);
    print_throughput(&planner, repeat)?;
    print_real_kernel_comparison(system, repeat);
    Ok(exit::PASSED)
}

/// Runs the random plans of seeds 1 to `repeat`, and prints their runs, operations and faults per CPU second.
fn print_throughput(planner: &Planner, repeat: u64) -> Result<(), Refused> {
    let refused = |error: String| Refused(format!("cannot measure: {error}"));
    let mut total = Measurement::default();
    for seed in 1..=repeat {
        let plan =
            planner.try_plan(FAULTS.name, seed, &GenerateOptions::default()).map_err(|failed| refused(failed.why))?;
        let measured = measure_isolated(&plan, Purpose::Count).map_err(|error| refused(error.to_string()))?;
        total.seconds += measured.seconds;
        total.operations += measured.operations;
        total.faults += measured.faults;
    }

    let per_second = |count: u64| count as f64 / total.seconds.max(DIVISOR_SECONDS_MIN);
    let runs = per_second(repeat);
    let operations = per_second(total.operations);
    let faults = per_second(total.faults);
    output::print(&format!(
        "For each second of CPU time, all programs included, in the random plans of seeds 1 to {repeat}:\n\
         runs                {runs:>7.2}\n\
         operations          {operations:>7.0}\n\
         faults              {faults:>7.1}\n\n"
    ));
    Ok(())
}

/// Runs the system without faults, `repeat` times on the real kernel and as often in the simulation. Prints the median
/// CPU time of each, or the reason why they cannot be compared.
fn print_real_kernel_comparison(system: SystemFile, repeat: u64) {
    // A new plan has no steps, and so no faults. Each repetition sets its own seed.
    let mut plan = Plan::<Installed>::new(FAULTS.name, 1, system);
    let times: Result<_, RunError> = medians(repeat, |seed| {
        plan.seed = seed;
        let real = measure_isolated(&plan, Purpose::MeasureRealKernel)?;
        let simulated = measure_isolated(&plan, Purpose::Measure)?;
        Ok([simulated.seconds, real.seconds])
    });

    let text = match times {
        Ok([simulated, real]) => format!(
            "The CPU time of servers and clients, without faults:\n\
             simulated machines  {simulated:>7.2} s\n\
             real kernel         {real:>7.2} s, all programs on one address\n\
             ratio               {:>7.2}\n",
            simulated / real.max(DIVISOR_SECONDS_MIN)
        ),
        Err(why) => format!("The system cannot be compared with the real kernel: {why}\n"),
    };
    output::print(&text);
}

/// Runs the plan in a child process with its own namespaces, and returns its CPU time and counts instead of a verdict.
fn measure_isolated(plan: &Plan<Installed>, purpose: Purpose) -> Result<Measurement, RunError> {
    let as_ordinary_user = false;
    let time_limit = None;
    Job::new(plan, purpose, as_ordinary_user, time_limit).run_isolated(plan, &RunOptions::default())?
}

/// Runs the plan and returns its measurements. This is the side of [`measure_isolated`] that executes in the child
/// process. The job's purpose selects between simulated machines and the real kernel.
pub fn measure_in_this_process(plan: &Plan<Installed>, job: &Job) -> Result<Measurement, RunError> {
    match job.purpose {
        Purpose::MeasureRealKernel => {
            let seconds = cpu_seconds_on_real_kernel(plan)?;
            Ok(Measurement { seconds, ..Measurement::default() })
        }
        _ => run::measure(plan, job),
    }
}

/// Runs the plan's servers and clients on the real kernel, all on the loopback address, until the clients exit. Returns
/// the CPU seconds that servers and clients used. Systems with container images are not supported.
fn cpu_seconds_on_real_kernel(plan: &Plan<Installed>) -> Result<f64, RunError> {
    let system = &plan.setup;
    if !images::names(system).is_empty() {
        return Err(RunError::ImagesOnRealKernel);
    }

    let mut machines = Machines::new(plan);
    machines.addresses = Some(vec![Ipv4Addr::LOCALHOST; system.nodes.len()]);
    let kernel = RealKernel::new(&system.endpoints(), &system.project_entries())?;

    let mut servers = Vec::new();
    for (number, node) in system.nodes.iter().enumerate() {
        servers.push(kernel.start(&node.name, &commands::node_program(&machines, number, &node.command))?);
    }
    thread::sleep(SERVER_STARTUP_WAIT);

    let mut clients = Vec::new();
    for (number, name) in system.client_names().iter().enumerate() {
        clients.push(kernel.start(name, &keys::programs::standalone_client_program(&machines, number))?);
    }
    for client in &mut clients {
        let status = client.wait().map_err(|error| RunError::WaitForClient(IoError::new(&error)))?;
        if !status.success() {
            return Err(RunError::ClientOnRealKernel { status: status.to_string() });
        }
    }
    Ok(kernel.stop())
}
