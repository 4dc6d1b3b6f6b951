//! The parts that a test's binary plays on the simulated machines.
//!
//! The test runner prints to standard output, so each command discards that. A part then sends its standard output to
//! standard error. One that speaks a protocol gets the original standard output as its standard input.
//!
//! | module | contents |
//! |---|---|
//! | `process` | nodes, clients and admin operations |
//! | `keys` | the clients of `Cluster::linearizable` |
//! | `monitor` | the properties |
//! | `facts` | reports `tracing` events and emitted facts |
//! | `failpoints` | applies the `failpoint` steps of a scenario |
//! | `net` | gives a port to the addresses that have none |

pub mod facts;
pub mod failpoints;
mod keys;
mod monitor;
mod net;
mod process;

use std::{fs::File, io::Write as _, os::fd::AsFd as _};

use cluster::{Definition, test::Simulation};
use env::event::Facts;

use crate::{steps, system_file::TEST_LINK};

/// The variable that names the part. Saved plans contain its values.
const VARIABLE: &str = "REENACT_PART";

/// The variable with the defects that are switched on.
pub const DEFECTS_VARIABLE: &str = "REENACT_DEFECTS";

/// The stack of a program's main thread. A test's thread has a quarter of it.
const STACK_BYTES: usize = 8 << 20;

type Outcome = Result<(), Box<dyn std::error::Error + Send + Sync>>;

pub enum Part {
    /// `release` is an index.
    Node {
        group: String,
        release: usize,
    },
    Client(String),
    Keys,
    Operation(String),
    Monitor,
    /// Prints the plan of a scenario.
    Scenario(String),
}

impl Part {
    /// Returns the part of this process, after the number of simulations that its test starts first.
    pub fn current() -> Option<(usize, Self)> {
        let value = std::env::var(VARIABLE).ok()?;
        let words: Vec<&str> = value.split(':').collect();
        let part = match words[1..] {
            ["node", group, release] => Self::Node { group: group.to_owned(), release: release.parse().ok()? },
            ["client", name] => Self::Client(name.to_owned()),
            ["keys"] => Self::Keys,
            ["operation", name] => Self::Operation(name.to_owned()),
            ["monitor"] => Self::Monitor,
            ["scenario", name] => Self::Scenario(name.to_owned()),
            _ => panic!("${VARIABLE} has the unknown value `{value}`; unset it"),
        };
        Some((words[0].parse().ok()?, part))
    }

    /// Returns the shell command that plays this part. `simulation` is `None` for a program's `main`.
    pub fn command(&self, simulation: Option<&Simulation>) -> String {
        let (name, before, redirection) = match self {
            // A command gets these variables only if it mentions them.
            Self::Node { group, release } => (format!("node:{group}:{release}"), "JOINS=$JOINS ", ""),
            Self::Client(name) => (format!("client:{name}"), "", ""),
            Self::Keys => ("keys".to_owned(), "", " 0>&1"),
            Self::Operation(name) => (format!("operation:{name}"), "ARGUMENT=$ARGUMENT ", ""),
            Self::Monitor => ("monitor".to_owned(), "", " 0>&1"),
            Self::Scenario(name) => (format!("scenario:{name}"), "", " 0>&1"),
        };
        let options = "--exact --nocapture --include-ignored --test-threads=1";
        let selection = simulation.map(|it| format!(" {options} '{}'", it.test)).unwrap_or_default();
        let earlier = simulation.map_or(0, |it| it.earlier);
        format!("{before}{VARIABLE}={earlier}:{name} exec /here/{TEST_LINK}{selection}{redirection} >/dev/null")
    }

    pub fn play<F: Facts>(self, cluster: Definition<F>) -> ! {
        let cluster: &'static Definition<F> = Box::leak(Box::new(cluster));
        let main = move || {
            rustix::stdio::dup2_stdout(std::io::stderr())?;
            match self {
                Self::Node { group, release } => process::node(cluster, &group, release),
                Self::Client(name) => process::client(cluster, &name),
                Self::Keys => keys::serve(cluster, protocol()?),
                Self::Operation(name) => process::operation(cluster, &name),
                Self::Monitor => monitor::serve(cluster, protocol()?),
                Self::Scenario(name) => print_plan(cluster, &name),
            }
        };
        let thread = std::thread::Builder::new().name("main".to_owned()).stack_size(STACK_BYTES).spawn(main);
        std::process::exit(match thread.expect("a process can start a thread").join() {
            Ok(Ok(())) => 0,
            Ok(Err(error)) => {
                let _ = std::io::stderr().write_all(format!("Error: {error}\n").as_bytes());
                1
            }
            Err(_) => process::PANIC_STATUS,
        })
    }
}

fn protocol() -> std::io::Result<File> {
    Ok(std::io::stdin().as_fd().try_clone_to_owned()?.into())
}

fn print_plan<F: Facts>(cluster: &Definition<F>, name: &str) -> Outcome {
    let position =
        cluster.scenarios.iter().position(|(other, _)| *other == name).ok_or_else(|| missing("scenario", name))?;
    match steps::translate(cluster, position, variable("SEED").parse()?, &names("NODES")) {
        Ok(plan) => Ok(protocol()?.write_all(plan.to_string().as_bytes())?),
        Err(steps::Untranslated::Unsupported(why)) => Err(format!("with this seed, it needs madsim for {why}").into()),
        Err(steps::Untranslated::Invalid(why)) => Err(why.into()),
    }
}

/// The error for a plan that is older than the test.
fn missing(what: &str, name: &str) -> String {
    format!("the test has no {what} `{name}`; run the plan with `--system` and the test's current system file")
}

fn variable(name: &str) -> String {
    std::env::var(name).unwrap_or_else(|_| panic!("${name} is not set; only `reenact` can start this part"))
}

fn names(variable_name: &str) -> Vec<String> {
    variable(variable_name).split_whitespace().map(str::to_owned).collect()
}
