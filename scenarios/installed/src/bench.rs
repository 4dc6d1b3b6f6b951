//! `bench`: measures how much processor time the simulated machines need, next to the real kernel.

use std::{
    path::{Path, PathBuf},
    thread,
    time::Duration,
};

use harness::{
    Plan, RunOptions, System as _,
    cli::{exit, input::Refused, meter::medians, output},
    system::Setup as _,
};
use machine::{MachineError, native::RealKernel};

use crate::{
    run::{
        self, Purpose, World,
        commands::{of_node, operations_without_a_run},
    },
    system::Installed,
    system_file,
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
    let mut plan = Plan::<Installed>::new(Installed::swarm().name, 1, system_file::read(file).map_err(Refused)?);
    let [simulated, real] = medians(repeat.unwrap_or(5), |seed| {
        plan.seed = seed;
        Ok([run::measure(&plan, Purpose::Measure)?, run::measure(&plan, Purpose::MeasureRealKernel)?])
    })
    .map_err(|error: String| Refused(format!("cannot measure: {error}")))?;
    output::print(&format!(
        "The processor time of servers and clients, without faults:\n\
         simulated machines  {simulated:>7.2} s\n\
         real kernel         {real:>7.2} s, all programs on one address\n\
         ratio               {:>7.2}\n",
        simulated / real.max(0.001)
    ));
    Ok(exit::PASSED)
}

/// Runs a plan in this isolated process. Returns the processor time.
pub fn seconds(plan: &Plan<Installed>, purpose: Purpose) -> Result<f64, String> {
    if matches!(purpose, Purpose::MeasureRealKernel) { real(plan) } else { simulated(plan) }
}

fn simulated(plan: &Plan<Installed>) -> Result<f64, String> {
    let mut world = World::new(plan, &RunOptions::default()).map_err(|outcome| outcome.verdict.detail)?;
    world.play().map_err(|stop| stop.to_string())?;
    Ok(world.cluster.stop().0.iter().sum())
}

fn real(plan: &Plan<Installed>) -> Result<f64, String> {
    let say = |error: MachineError| error.to_string();
    let (system, settings) = (&plan.setup, plan.setup.settings());
    let kernel = RealKernel::new(&system.endpoints(), &system.here()).map_err(say)?;
    let mut servers = Vec::new();
    for (number, node) in system.nodes.iter().enumerate() {
        servers.push(kernel.start(&node.name, &of_node(system, &settings, number, &node.command)).map_err(say)?);
    }
    thread::sleep(START);
    let mut clients = Vec::new();
    for (number, name) in system.clients().iter().enumerate() {
        clients.push(kernel.start(name, &operations_without_a_run(plan, &settings, number)).map_err(say)?);
    }
    for client in &mut clients {
        let status = client.wait().map_err(|error| error.to_string())?;
        if !status.success() {
            return Err(format!(
                "a client ends with {status} on the real kernel; do all programs have ports of their own?"
            ));
        }
    }
    Ok(kernel.stop())
}
