//! Runs the selected steps of `cargo check-all check`.
//!
//! The fast source checks and the build come first, and print directly to the terminal. All other steps and all tests
//! then share one queue. If a step fails, the others still run, so one check reports all problems.

use std::path::Path;

use anyhow::ensure;

use crate::changed::Affected;
use crate::count::{self, Count};
use crate::cpu::Stopwatch;
use crate::metadata::{Metadata, Target};
use crate::queue::{self, Finished, Job};
use crate::step::{self, Name, Step, Tier, Work, tests};
use crate::summary::{self, Report};
use crate::unchanged::Unchanged;
use crate::{night, program, quick, suite, timeout};

/// Identifies a job in the queue.
enum Label {
    Step(Name),
    Test { step: Name, name: String },
}

/// Runs the steps, prints a summary, and returns whether all passed. Only the tests that `affected` names run,
/// except for the `unchanged` ones.
pub fn run(root: &Path, selected: &[Name], affected: &Affected, unchanged: &Unchanged) -> anyhow::Result<bool> {
    let stopwatch = Stopwatch::start();
    let steps = step::with_requirements(selected);
    let is_first_build = !root.join(program::PATH).exists();
    let mut report = Report::new(steps.iter().map(|step| step.name));
    let mut jobs = Vec::new();
    let queued_steps = steps.iter().filter(|step| !matches!(step.work, Work::First(_))).count();
    for step in &steps {
        match step.work {
            Work::First(work) => run_in_foreground(root, step, work, &mut report),
            Work::Queued { work, .. } if queued_steps == 1 => run_in_foreground(root, step, work, &mut report),
            Work::Queued { lock, .. } => jobs.push(step_job(step.name, lock)),
            Work::BuildTests | Work::Tests { .. } => {}
        }
        // An older binary may still exist, and testing it would mislead.
        ensure!(step.name != Name::Build || report.has_passed(Name::Build), "fix the build, and check again");
    }
    if is_first_build && let Some(cpu) = report.cpu_of(Name::Build) {
        summary::save_first_build(root, cpu)?;
    }
    if steps.iter().any(|step| step.name == Name::BuildTests) {
        println!("== {}", step::named(Name::BuildTests));
        let stopwatch = Stopwatch::start();
        let test_jobs = timeout::within(timeout::BUILD, || test_jobs(root, &steps, affected, unchanged));
        report.add_step(Name::BuildTests, Count::one(test_jobs.is_ok()), stopwatch.stop());
        match test_jobs {
            Ok(test_jobs) => jobs.extend(test_jobs),
            Err(error) => println!("error: {error:#}"),
        }
    }
    run_queue(jobs, &mut report);
    report.save_costs(root)?;
    println!("\n{}\n{}", report.render(stopwatch.stop(), summary::first_build(root)), report.total());
    Ok(report.total().failed == 0)
}

fn run_in_foreground(root: &Path, step: &Step, work: step::Function, report: &mut Report) {
    println!("== {step}");
    let stopwatch = Stopwatch::start();
    let count = count_or_error(timeout::within(timeout::BUILD, || work(root)));
    report.add_step(step.name, count, stopwatch.stop());
}

/// Runs a queued step in this process, which the queue started for it. Returns whether the step passed.
pub fn run_queued_step(root: &Path, name: Name) -> anyhow::Result<bool> {
    let Work::Queued { work, .. } = step::named(name).work else { anyhow::bail!("`{name}` is not a queued step") };
    let count = count_or_error(work(root));
    println!("{count}");
    Ok(count.failed == 0)
}

fn count_or_error(result: anyhow::Result<Count>) -> Count {
    result.unwrap_or_else(|error| {
        println!("error: {error:#}");
        Count::one(false)
    })
}

fn step_job(name: Name, lock: Option<&'static str>) -> Job<Label> {
    let mut command = timeout::command(timeout::BUILD, crate::OWN_PROGRAM);
    command.args(["step", &name.to_string()]);
    Job { label: Label::Step(name), command, lock }
}

/// Builds the test binaries, and returns one job for each test of the steps.
fn test_jobs(
    root: &Path,
    steps: &[&Step],
    affected: &Affected,
    unchanged: &Unchanged,
) -> anyhow::Result<Vec<Job<Label>>> {
    let test_steps = steps.iter().filter(|step| matches!(step.work, Work::Tests { .. }));
    let test_steps: Vec<Name> = test_steps.map(|step| step.name).collect();
    let is_wanted = |package: &str, target: &Target| {
        affected.includes_tests(package, target)
            && test_steps.iter().any(|step| tests::may_contain(package, target, *step))
    };
    let mut tests = suite::build(root, &Metadata::read(root)?, is_wanted)?;
    tests.retain(|test| !unchanged.contains_test(test));
    tests.sort_by_key(tests::queue_position);
    if test_steps.contains(&Name::Tests) {
        quick::check_names(&tests)?;
    }
    let night = night::tests(root)?;
    let mut jobs = Vec::new();
    let mut empty_steps = test_steps.clone();
    for test in tests {
        let Some(step) = tests::step_of(&test, &night).filter(|step| test_steps.contains(step)) else { continue };
        empty_steps.retain(|other| *other != step);
        let lock = if let Work::Tests { lock } = step::named(step).work { lock } else { None };
        let limit = if step::named(step).tier == Tier::Night { timeout::BUILD } else { timeout::TEST };
        let command = test.command(root, limit);
        jobs.push(Job { label: Label::Test { step, name: test.to_string() }, command, lock });
    }
    if let (Affected::Everything, Some(step)) = (affected, empty_steps.first()) {
        anyhow::bail!("the step `{step}` has no tests; correct ci/src/step/tests.rs");
    }
    Ok(jobs)
}

fn run_queue(jobs: Vec<Job<Label>>, report: &mut Report) {
    // Tests often wait for their children, so one job more than there are CPUs keeps all of them busy.
    let slots = std::thread::available_parallelism().map_or(1, usize::from) + 1;
    let total = jobs.len();
    let mut done = 0;
    queue::run(jobs, slots, |Finished { label, succeeded, output, cost }| {
        done += 1;
        match label {
            Label::Step(name) => {
                print!("== {}\n{output}", step::named(name));
                report.add_step(name, count::of_step(succeeded, &output), cost);
            }
            Label::Test { step, name } => {
                let passed = succeeded && count::ran_one_test(&output);
                if !passed {
                    print!("== FAILED in `{step}`: {name}\n{output}");
                } else if cost.real.as_secs() > 0 {
                    println!("[{done}/{total}] ok: {name}");
                }
                report.add_test(step, name, passed, cost);
            }
        }
    });
}
