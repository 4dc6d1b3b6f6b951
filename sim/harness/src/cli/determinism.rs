//! `determinism`: runs each plan in two processes and compares the traces.
//!
//! The plans run in order and then in reverse order. So each plan runs after other plans the second
//! time, which must not change its trace. If two traces differ, the command records both and shows
//! the first event that differs.

use std::{
    collections::{BTreeMap, VecDeque},
    fs::File,
    io::{BufRead, BufReader},
    ops::ControlFlow,
    path::Path,
};

use crate::{
    any::{AnyPlan, AnySystem, Systems},
    cli::{
        campaign::pool::Pool,
        exit, input,
        output::{self, progress},
        run::PoolArgs,
        seeds::Seeds,
        tested::Tested,
        worker::Job,
    },
    run::{Outcome, RunOptions},
    scenario::GenerateOptions,
    verdict::Class,
};

/// The number of events that are shown before the first difference.
const CONTEXT: usize = 10;

const HELP: &str = "\
Exit status:
  0  all traces are equal
  2  wrong usage
  3  traces differ, or runs have no verdict";

/// Arguments of `determinism`.
#[derive(clap::Args)]
#[command(after_help = HELP)]
pub struct Args {
    /// Scenarios to run, or a system file [default: all scenarios]
    #[arg(value_name = "SCENARIO|SYSTEM.toml")]
    scenarios: Vec<String>,
    /// Seeds to run, both ends included
    #[arg(long, value_name = "A..B", default_value = "1..20")]
    seeds: Seeds,
    /// Switches on a historic defect; repeatable
    #[arg(long, value_name = "ID")]
    defect: Vec<String>,
    #[command(flatten)]
    pool: PoolArgs,
    /// Makes runs depend on the kernel's randomness, to test this command
    #[arg(long, hide = true)]
    leak_entropy: bool,
}

impl Args {
    fn pool(&self, system: &'static AnySystem) -> Pool {
        Pool { leak_entropy: self.leak_entropy, ..self.pool.pool(system, false) }
    }
}

/// Compares the traces, and shows the first difference of each plan.
pub fn determinism(systems: Systems, args: Args) -> anyhow::Result<u8> {
    let (tested, scenarios) = Tested::of_names(systems, &args.scenarios)?;
    let generate = GenerateOptions { defects: input::defects_of(tested.system, &args.defect)? };
    let plans = tested.plans(scenarios, args.seeds, &generate);
    let bar = progress::bar(2 * plans.len() as u64);
    let run = |order: Vec<usize>| -> std::io::Result<BTreeMap<u64, Outcome>> {
        let mut outcomes = BTreeMap::new();
        let job = |i: usize| Job::new(i as u64, &plans[i]);
        args.pool(tested.system).run(order.into_iter().map(job), |done| {
            outcomes.insert(done.number, done.outcome);
            bar.inc(1);
            ControlFlow::Continue(())
        })?;
        Ok(outcomes)
    };
    let first = run((0..plans.len()).collect())?;
    let second = run((0..plans.len()).rev().collect())?;
    bar.finish_and_clear();

    let (mut differing, mut steps, mut failed, mut traces) = (0, 0, 0, 0_u64);
    for (number, plan) in (0..).zip(&plans) {
        let (a, b) = (&first[&number], &second[&number]);
        steps += a.stats.steps;
        // In the order of the plans, so that the hash does not depend on the number of workers.
        traces = traces.rotate_left(7) ^ a.trace_hash;
        if a == b {
            // Two runs that never began are equal, too.
            failed += u64::from(a.verdict.class == Class::Harness);
            continue;
        }
        differing += 1;
        let describe = |outcome: &Outcome| {
            format!("{} at step {}, trace {:016x}", outcome.verdict.class, outcome.verdict.step, outcome.trace_hash)
        };
        output::print_guarded(&format!(
            "differs: scenario = \"{}\", seed = \"{}\"\n  first:  {}\n  second: {}\n{}",
            plan.scenario,
            plan.seed,
            describe(a),
            describe(b),
            first_difference(&args, plan)?
        ));
    }
    let (total, equal) = (plans.len(), plans.len() as u64 - differing);
    output::print(&format!(
        "{equal} of {total} plans gave equal traces in two processes, {steps} steps each, all together {traces:016x}\n"
    ));
    if failed > 0 {
        output::print(&format!("{failed} of them have no verdict; the command `run` shows why.\n"));
    }
    Ok(if differing + failed > 0 { exit::VOID } else { exit::PASSED })
}

/// Records the trace of the plan twice, and describes the first difference.
fn first_difference(args: &Args, plan: &AnyPlan) -> anyhow::Result<String> {
    let folder = std::env::temp_dir().join(format!("reenact-determinism-{}", std::process::id()));
    std::fs::create_dir_all(&folder)?;
    let paths = [folder.join("first.jsonl"), folder.join("second.jsonl")];
    for path in &paths {
        let options = RunOptions { record: Some(path.clone()), ..RunOptions::default() };
        let job = Job { options, ..Job::new(0, plan) };
        args.pool(plan.system).run([job].into_iter(), |_| ControlFlow::Continue(()))?;
    }
    let text = compare(&paths[0], &paths[1]);
    std::fs::remove_dir_all(&folder)?;
    Ok(text?)
}

/// The first line in which two traces differ, with the lines before it.
fn compare(first: &Path, second: &Path) -> std::io::Result<String> {
    if !first.exists() || !second.exists() {
        return Ok("  no trace was written\n".to_owned());
    }
    let (mut a, mut b) = (BufReader::new(File::open(first)?).lines(), BufReader::new(File::open(second)?).lines());
    let mut before = VecDeque::new();
    for number in 1u64.. {
        match (a.next().transpose()?, b.next().transpose()?) {
            (None, None) => break,
            (a, b) if a == b => {
                before.extend(a);
                if before.len() > CONTEXT {
                    before.pop_front();
                }
            }
            (a, b) => {
                let end = || "the end of the trace".to_owned();
                let before: String = before.iter().map(|line| format!("      {line}\n")).collect();
                let (a, b) = (a.unwrap_or_else(end), b.unwrap_or_else(end));
                return Ok(format!("  first differing event: {number}\n{before}    < {a}\n    > {b}\n"));
            }
        }
    }
    Ok("  two more runs in fresh processes gave equal traces, so the difference depends on earlier runs\n".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_difference_is_shown_with_the_lines_before_it() {
        let folder = tempfile::tempdir().expect("a temporary folder");
        let write = |name: &str, text: &str| {
            let path = folder.path().join(name);
            std::fs::write(&path, text).expect("the folder is writable");
            path
        };
        let (a, b) = (write("a", "x\ny\nz\n"), write("b", "x\ny\nw\n"));
        let text = compare(&a, &b).expect("both files exist");
        assert_eq!(text, "  first differing event: 3\n      x\n      y\n    < z\n    > w\n");
        let short = write("c", "x\n");
        assert!(compare(&a, &short).expect("both files exist").contains("> the end of the trace"));
        assert!(compare(&a, &a).expect("the file exists").contains("equal"));
    }
}
