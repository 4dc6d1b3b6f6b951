//! Tests a register with a write-ahead log, and finds a missing sync.
//!
//! The server appends each value to its log, and then acknowledges it. After a restart, it reads the log back. With the
//! `no-sync` defect, it acknowledges values that are not on the disk yet.
//!
//! ```sh
//! cargo run --example register -p reenact-sim -- run --defect no-sync
//! ```

use std::{io, process::ExitCode, time::Duration};

use bytes::Bytes;
use env::{Delivery, Env, Open, read_exact_at};
use failpoints::{Catalog, defect};
use harness::{
    Event, GenerateOptions, Outcome, Plan, RunOptions, Scenario, System,
    check::{Check, CheckSpec, Judged, Violation},
    event::Body,
    plan::Nanos,
    verdict::Class,
};
use sim::{
    Exit,
    disk::CrashKeep,
    run::{Run, RunConfig},
};

const RECORD: usize = 8;

failpoints::defects! {
    /// The defects of the server.
    mod defects {
        /// The server confirms a value before it is on the disk.
        NO_SYNC: "no-sync" from "this example" = "the server does not sync its log";
    }
}

harness::facts! {
    /// The server has confirmed a value.
    Confirmed "confirmed" { value },
    /// The server starts with this value in its log.
    Recovered "recovered" { value },
}

harness::actions! {
    /// The server loses power and starts again.
    PowerLoss "power-loss", r#"{ at = "20ms", do = "power-loss" }"# {}

    /// The server pauses.
    Pause "pause", r#"{ at = "20ms", do = "pause", for = "5ms" }"# {
        /// How long.
        lasting "for": Nanos = Nanos::millis(5),
    }
}

/// The server. It runs for real, too: it uses nothing but its `Env`.
async fn serve(env: Env<Fact>) -> io::Result<()> {
    let log = env.disk.open("log", Open::Create).await?;
    env.disk.sync_dir("").await?;
    let whole = log.len().await? / RECORD as u64 * RECORD as u64;
    log.truncate(whole).await?;
    let value = match whole.checked_sub(RECORD as u64) {
        Some(last) => read_exact_at(&*log, last, RECORD).await?.as_ref().try_into().map_or(0, u64::from_le_bytes),
        None => 0,
    };
    env.emit(Fact::Recovered { value });
    let mut listener = env.net.listen("register").await?;
    loop {
        let mut connection = listener.accept().await?;
        while let Ok(request) = connection.receiver.recv().await {
            log.append(request.clone()).await?;
            if !defect!(env.points, defects::NO_SYNC) {
                log.sync().await?;
            }
            env.emit(Fact::Confirmed { value: request[..].try_into().map_or(0, u64::from_le_bytes) });
            if connection.sender.send(request).is_err() {
                break;
            }
        }
    }
}

/// Writes 1, 2, 3 and so on, and connects again when the connection breaks.
async fn write(env: Env<Fact>) {
    let mut value = 0u64;
    loop {
        env.sleep(Duration::from_millis(1)).await;
        let Ok(mut connection) = env.net.connect("register", Delivery::Ordered).await else { continue };
        while connection.sender.send(Bytes::copy_from_slice(&(value + 1).to_le_bytes())).is_ok() {
            value += 1;
            if connection.receiver.recv().await.is_err() {
                break;
            }
        }
    }
}

/// A confirmed value survives every restart.
#[derive(Default)]
struct ConfirmedSurvives {
    confirmed: u64,
    restarts: u64,
}

impl Check<Register> for ConfirmedSurvives {
    fn on(&mut self, event: &Event<Register>, (): &()) -> Judged {
        match event.body {
            Body::Node(Fact::Confirmed { value }) => self.confirmed = value,
            Body::Node(Fact::Recovered { value }) if value < self.confirmed => {
                let detail = format!("{} was acknowledged, and the log ends with {value}", self.confirmed);
                return Err(Violation::new("value-lost", detail));
            }
            Body::Node(Fact::Recovered { .. }) => self.restarts += 1,
            _ => {}
        }
        Ok(())
    }

    fn reached(&self) -> u64 {
        self.restarts
    }
}

/// The system under test.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Register;

static RANDOM: Scenario<Register> = Scenario {
    name: "random",
    doc: "Power losses and pauses at random times.",
    histories: &[],
    generate: |seed, options: &GenerateOptions| Plan {
        defects: options.defects.clone(),
        ..harness::generate::random("random", seed, (), Nanos::millis(100))
    },
};

impl System for Register {
    const COMMAND: &'static str = "cargo run --example register -p reenact-sim --";

    harness::small_system!();

    fn run(plan: &Plan<Self>, options: &RunOptions) -> Outcome {
        sim::run::run(plan, options, &RunConfig::of(plan).with_process("writer"), async |run: Run<Self>| {
            let (server, writer) = (run.sim.process("node"), run.sim.process("writer"));
            let (at_server, at_writer) = (run.clone(), run.clone());
            server.start(move |handle| {
                let env = at_server.recorder.env(&handle, &at_server.plan);
                async move { Exit::from(serve(env).await) }
            });
            writer.start(move |handle| write(at_writer.recorder.env(&handle, &at_writer.plan)));
            let (sim, process) = (run.sim.clone(), server.clone());
            run.steps(move |action| match action {
                Action::PowerLoss {} => {
                    process.crash(CrashKeep::Seeded);
                    process.restart();
                }
                Action::Pause { lasting } => {
                    let (process, end) = (process.clone(), sim.sleep(lasting.duration()));
                    process.pause();
                    sim.spawn(async move {
                        end.await;
                        process.resume();
                    });
                }
            })
            .await;
            run.sim.sleep(Duration::from_millis(50)).await;
            Ok(())
        })
    }

    fn swarm() -> &'static Scenario<Self> {
        &RANDOM
    }

    fn checks() -> &'static [CheckSpec<Self>] {
        &[CheckSpec {
            name: "confirmed-survives",
            family: "register",
            class: Class::Safety,
            property: "an acknowledged value is in the log after every restart",
            source: "the documentation of the register",
            topics: &[()],
            make: || Box::new(ConfirmedSurvives::default()),
        }]
    }

    fn failpoints() -> Catalog {
        Catalog { sites: &[], defects: &[defects::TABLE] }
    }
}

#[cfg(test)]
#[path = "../tests/examples/register.rs"]
mod tests;

fn main() -> ExitCode {
    harness::cli::main::<Register>()
}
