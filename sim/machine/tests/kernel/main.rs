//! Compares the simulated machine with the real kernel.
//!
//! Each small program uses one family of system calls, and prints the results. It runs on the real kernel, and with
//! several seeds on the simulated machine. All outputs must be equal. When you add a system call to the shim, add a
//! line for it here.

#![allow(clippy::print_stdout, clippy::print_stderr, reason = "the programs print their answers")]

mod checks;
mod linked;
mod net;
#[allow(unsafe_code, reason = "std has no safe form of many calls")]
mod programs;
mod raw;
mod sources;
mod wire;

use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode, Stdio};

use machine::kernel::call as calls;
use machine::record::Operation;
use machine::{BootOptions, Ended, Machine, Program, Role};

/// The seeds of each program. Three have each rate of preemption. The night asks for ignored tests, and gets more.
fn seeds() -> u64 {
    if std::env::args().any(|argument| argument.ends_with("-ignored")) { 6 } else { 3 }
}

/// The calls that a report shows if a program ends badly.
const LAST_CALLS: usize = 25;

/// The comparison that needs root. It runs only by its name, and nextest counts it as ignored.
const NEEDS_ROOT: &str = "users";

fn main() -> ExitCode {
    match machine::role() {
        Role::Outside => return compare_all(),
        Role::Control => control(),
        Role::Program | Role::Native => {
            let name = std::io::read_to_string(std::io::stdin()).expect("the input is text");
            earn_patches();
            if !net::run(name.trim()) && !wire::run(name.trim()) {
                programs::run(name.trim());
            }
        }
    }
    ExitCode::SUCCESS
}

/// Makes so many calls that the shim patches further ones. Each then comes once as a signal, and later by a jump.
fn earn_patches() {
    for _ in 0..128 {
        std::fs::File::open("/dev/null").expect("the machine has this device");
    }
}

fn compare_all() -> ExitCode {
    let arguments: Vec<String> = std::env::args().collect();
    let filters = arguments.windows(2).filter(|pair| pair[0] != "--skip" && !pair[1].starts_with('-'));
    let filters: Vec<String> = filters.map(|pair| pair[1].clone()).collect();
    let has = |flag: &str| arguments.iter().any(|argument| argument == flag);
    if has("--list") {
        list(has("--ignored"));
        return ExitCode::SUCCESS;
    }
    let is_wanted = |name: &str| {
        if name == NEEDS_ROOT || has("--exact") {
            return filters.iter().any(|filter| filter == name);
        }
        filters.is_empty() || filters.iter().any(|filter| name.contains(filter.as_str()))
    };
    let (mut passed, mut failed) = (0, 0);
    for name in programs::names_of_all().chain(linked::NAMES).chain(net::names()).filter(|name| is_wanted(name)) {
        let (real, answers) = match name {
            _ if name.starts_with("net-") => net::answers(name, seeds()),
            _ if linked::NAMES.contains(&name) => linked::answers(name),
            _ => answers(name),
        };
        if real.contains(programs::NEEDS_ROOT) {
            failed += 1;
            println!("{name}: FAILED, {}; run the test as root", programs::NEEDS_ROOT);
            continue;
        }
        match answers.iter().position(|simulated| *simulated != real) {
            None => {
                passed += 1;
                println!("{name}: {} lines, equal with {} seeds", real.lines().count(), answers.len());
            }
            Some(seed) => {
                failed += 1;
                println!("{name}: FAILED with seed {seed}\n{}", difference(&real, &answers[seed]));
            }
        }
    }
    for name in wire::names().filter(|name| is_wanted(name)) {
        match wire::check(name) {
            None => {
                passed += 1;
                println!("{name}: passed");
            }
            Some(problem) => {
                failed += 1;
                println!("{name}: FAILED, {problem}");
            }
        }
    }
    for (name, check) in checks::ALL.iter().filter(|(name, _)| is_wanted(name)) {
        let problems = check();
        if problems.is_empty() {
            passed += 1;
            println!("{name}: passed");
        }
        failed += problems.len();
        problems.iter().for_each(|problem| println!("{name}: FAILED, {problem}"));
    }
    println!("test result: {}. {passed} passed; {failed} failed", if failed == 0 { "ok" } else { "FAILED" });
    if failed == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

/// Prints the names of the tests in the format of `cargo test -- --list`, which nextest reads.
fn list(only_ignored: bool) {
    let names = programs::names_of_all().chain(linked::NAMES).chain(net::names()).chain(wire::names());
    let names = names.chain(checks::ALL.iter().map(|(name, _)| *name));
    names.filter(|name| !only_ignored || *name == NEEDS_ROOT).for_each(|name| println!("{name}: test"));
}

/// The answer of the real kernel, and those of the machine.
fn answers(name: &str) -> (String, Vec<String>) {
    let folder = tempfile::tempdir().expect("the test can make a folder");
    let real = run_on_the_real_kernel(name, folder.path());
    let answers = machine::run_isolated(&job(name), &[]).unwrap_or_else(|error| error.to_string());
    (real, serde_json::from_str(&answers).unwrap_or_else(|_| vec![answers]))
}

/// The job that runs a program with each seed.
fn job(name: &str) -> String {
    format!("{} {name}", seeds())
}

fn run_on_the_real_kernel(name: &str, folder: &Path) -> String {
    let mut command = Command::new(std::env::current_exe().expect("the program has a file"));
    machine::set_role(&mut command, Role::Native);
    command.current_dir(folder).stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut child = command.spawn().expect("the program starts");
    child.stdin.take().expect("it is piped").write_all(name.as_bytes()).expect("the program reads its name");
    let output = child.wait_with_output().expect("the program ends");
    String::from_utf8_lossy(&output.stdout).into_owned()
}

/// A folder for files that the machine has to see. The machine has a `/tmp` of its own, which may hide Cargo's folder.
fn visible_folder() -> PathBuf {
    let folder = Path::new(env!("CARGO_TARGET_TMPDIR"));
    let folder =
        if folder.starts_with("/tmp") { PathBuf::from(format!("/var{}", folder.display())) } else { folder.into() };
    std::fs::create_dir_all(&folder).expect("the folder is writable");
    folder
}

/// Shows the first line that differs.
fn difference(real: &str, simulated: &str) -> String {
    let (mut real, mut simulated) = (real.lines(), simulated.lines());
    loop {
        let pair = (real.next(), simulated.next());
        if pair.0 != pair.1 || pair.0.is_none() {
            let [real, simulated] = [pair.0, pair.1].map(|line| line.unwrap_or("(nothing)"));
            return format!("  real kernel: {real}\n  simulated:   {simulated}");
        }
    }
}

/// Runs a program on the machine with several seeds, and prints its answers.
fn control() {
    let name = std::io::read_to_string(std::io::stdin()).expect("the job is text");
    if name == programs::DISK {
        return checks::control_disk();
    }
    if name == programs::LOSS {
        return checks::control_loss();
    }
    if name == programs::WRITE || name.starts_with(programs::MAPPING) {
        return checks::control_writes(&name);
    }
    if let Some(variant) = name.strip_prefix(sources::JOB) {
        return sources::control(variant);
    }
    if let Some(job) = name.strip_prefix("net ") {
        return net::control(job);
    }
    let (seeds, name) = name.split_once(' ').expect("the job has a number of seeds and a name");
    let program = linked::program(name).unwrap_or_else(|| Program::own(name));
    let mut machine = Machine::new().expect("the test can make a machine");
    let run = |seed| {
        machine.install(machine::disk::Disk::new(0)).expect("the disk can be mounted");
        let options = BootOptions {
            seed,
            preempt: [0, 2, 16][seed as usize % 3],
            starve: seed % 2 == 1,
            ..BootOptions::default()
        };
        let boot = machine.boot(&program, options).expect("the program starts");
        let end = match boot.ended {
            Ended::Exited(0) => String::new(),
            other => {
                let calls = boot.trace[boot.trace.len().saturating_sub(LAST_CALLS)..].iter();
                let calls = calls.map(|call| format!("{}={}", calls::name(call.call.into()), call.result));
                format!("{other:?} after {}\n", calls.collect::<Vec<_>>().join(" "))
            }
        };
        let said = boot.record.iter().filter_map(|entry| match &entry.operation {
            Operation::Output { descriptor: 1, text } => Some(text.as_str()),
            _ => None,
        });
        said.collect::<String>() + &end
    };
    let answers: Vec<String> = (0..seeds.parse().expect("it is a number")).map(run).collect();
    machine::answer(&serde_json::to_string(&answers).expect("texts can be written as JSON"));
}
