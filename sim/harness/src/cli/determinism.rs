//! `determinism`: runs each plan in two processes and compares the traces.
//!
//! The plans run in order and then in reverse order. So each plan runs after other plans the second
//! time, which must not change its trace. If two traces differ, the command records both and shows
//! the first event that differs.
//!
//! The second run bypasses the cache. So it repeats all that the first one has stored there or taken from there.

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
        cache,
        campaign::pool::Pool,
        exit, input,
        output::{self, progress},
        run::PoolArgs,
        seeds::Seeds,
        tested::{Paths, Tested},
        worker::Job,
    },
    result::RunResult,
    run::RunOptions,
    scenario::GenerateOptions,
    verdict::Class,
};

/// The number of events that are shown before the first difference.
const CONTEXT: usize = 10;

/// The most runs that record their trace. A difference may appear only in some runs.
const RECORDINGS: usize = 4;

const HELP: &str = "\
Exit status:
  0  all traces are equal
  2  usage error
  3  traces differ, or runs have no verdict";

/// Arguments of `determinism`.
#[derive(clap::Args)]
#[command(after_help = HELP)]
pub struct Args {
    /// Scenarios to run, or a system file [default: all scenarios]
    #[arg(value_name = "SCENARIO|SYSTEM.toml")]
    scenarios: Vec<String>,
    /// Seeds to run, both ends included
    #[arg(long, alias = "seed", value_name = "A..B", default_value = "1..20")]
    seeds: Seeds,
    /// Enables a historic defect; repeatable
    #[arg(long, value_name = "ID")]
    defect: Vec<String>,
    #[command(flatten)]
    paths: Paths,
    #[command(flatten)]
    pool: PoolArgs,
    /// Makes runs depend on the kernel's randomness, to test this command
    #[arg(long, hide = true)]
    leak_entropy: bool,
}

impl Args {
    fn pool(&self, system: &'static AnySystem, is_first: bool) -> Pool {
        let surroundings = (!is_first).then_some(cache::BYPASS);
        Pool { leak_entropy: self.leak_entropy, surroundings, ..self.pool.pool(system, false) }
    }
}

/// Compares the traces, and shows the first difference of each plan.
pub fn determinism(systems: Systems, args: Args) -> anyhow::Result<u8> {
    let (tested, scenarios) = Tested::of_names(systems, &args.scenarios, &args.paths)?;
    let generate = GenerateOptions { defects: input::defects_of(tested.system, &args.defect)? };
    let plans = tested.plans(scenarios, args.seeds, &generate)?;
    let bar = progress::bar(2 * plans.len() as u64);
    let run = |order: Vec<usize>, is_first| -> std::io::Result<BTreeMap<u64, RunResult>> {
        let mut outcomes = BTreeMap::new();
        let job = |i: usize| Job::new(i as u64, &plans[i]);
        args.pool(tested.system, is_first).run(order.into_iter().map(job), |done| {
            outcomes.insert(done.number, done.result);
            bar.inc(1);
            ControlFlow::Continue(())
        })?;
        Ok(outcomes)
    };
    let first = run((0..plans.len()).collect(), true)?;
    let second = run((0..plans.len()).rev().collect(), false)?;
    bar.finish_and_clear();

    let mut differing = 0;
    let mut steps = 0;
    let mut failed = 0;
    let mut traces = 0_u64;
    for (number, plan) in (0..).zip(&plans) {
        let a = &first[&number];
        let b = &second[&number];
        steps += a.stats.steps;
        // In the order of the plans, so that the hash does not depend on the number of workers.
        traces = traces.rotate_left(7) ^ a.trace_hash;
        if a == b {
            // Two runs that never began are equal, too.
            if a.verdict.class == Class::Harness {
                failed += 1;
                let scenario = &plan.scenario;
                let seed = plan.seed;
                let why = &a.verdict.detail;
                output::print_guarded(&format!("no verdict: scenario = \"{scenario}\", seed = \"{seed}\"\n  {why}\n"));
            }
            continue;
        }
        differing += 1;
        let describe = |result: &RunResult| {
            format!("{} at step {}, trace {:016x}", result.verdict.class, result.verdict.step, result.trace_hash)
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
    let total = plans.len();
    let equal = plans.len() as u64 - differing;
    output::print(&format!(
        "{equal} of {total} plans gave equal traces in two processes, with {steps} events and the hash {traces:016x}\n"
    ));
    if failed > 0 {
        output::print(&format!("{failed} of them have no verdict.\n"));
    }
    Ok(if differing + failed > 0 { exit::VOID } else { exit::PASSED })
}

/// Records the trace of the plan until two differ, and describes the first difference.
fn first_difference(args: &Args, plan: &AnyPlan) -> anyhow::Result<String> {
    let folder = std::env::temp_dir().join(format!("reenact-determinism-{}", std::process::id()));
    std::fs::create_dir_all(&folder)?;
    let first = folder.join("first.jsonl");
    let other = folder.join("other.jsonl");
    let record = |path: &Path| {
        let options = RunOptions { record: Some(path.to_owned()), ..RunOptions::default() };
        let job = Job { options, ..Job::new(0, plan) };
        args.pool(plan.system, path == first).run([job].into_iter(), |_| ControlFlow::Continue(()))
    };
    let difference = record(&first).and_then(|()| {
        let mut attempts = (1..RECORDINGS).map(|_| record(&other).and_then(|()| compare(&first, &other)));
        attempts.find_map(Result::transpose).transpose()
    });
    std::fs::remove_dir_all(&folder)?;
    let reason = "so the difference is rare, or depends on earlier runs";
    Ok(difference?.unwrap_or(format!("  {RECORDINGS} more runs in fresh processes gave equal traces, {reason}\n")))
}

/// The first line in which two traces differ, with the lines before it.
///
/// The bytes of a call stand behind a tab. Other bytes may have no effect, as when a program writes memory that it has
/// never set. So the first line that differs in another way follows.
fn compare(first: &Path, second: &Path) -> std::io::Result<Option<String>> {
    if !first.exists() || !second.exists() {
        return Ok(Some("  no trace was written\n".to_owned()));
    }
    let mut a = BufReader::new(File::open(first)?).lines();
    let mut b = BufReader::new(File::open(second)?).lines();
    let mut before = VecDeque::<String>::new();
    let mut text = None::<String>;
    for number in 1u64.. {
        let lines = match (a.next().transpose()?, b.next().transpose()?) {
            (None, None) => break,
            (a, b) => [a, b].map(|line| line.unwrap_or_else(|| "the end of the trace".to_owned())),
        };
        let has_effect = lines[0].split('\t').next() != lines[1].split('\t').next();
        if has_effect || text.is_none() && lines[0] != lines[1] {
            let title = if text.is_none() { "first differing event" } else { "first that differs in more than bytes" };
            let context: String = before.drain(..).map(|line| format!("      {}\n", around(&line, 0))).collect();
            let column = lines[0].bytes().zip(lines[1].bytes()).take_while(|(a, b)| a == b).count();
            let [a, b] = lines.each_ref().map(|line| around(line, column));
            *text.get_or_insert_default() += &*format!("  {title}: {number}\n{context}    < {a}\n    > {b}\n");
        } else {
            before.extend(lines.into_iter().next());
            before.drain(..before.len().saturating_sub(CONTEXT));
        }
        if has_effect {
            break;
        }
    }
    Ok(text)
}

/// Shortens a line of a trace: of the bytes behind its tab, only those near `column` stay.
fn around(line: &str, column: usize) -> String {
    const NEAR: usize = 60;
    let Some((call, bytes)) = line.split_once('\t') else { return line.to_owned() };
    let column = column.saturating_sub(call.len() + 1);
    let [from, to] = [column.saturating_sub(NEAR), column + NEAR].map(|at| bytes.floor_char_boundary(at));
    let dots = |is_cut: bool| if is_cut { "…" } else { "" };
    format!("{call}  \"{}{}{}\"", dots(from > 0), &bytes[from..to], dots(to < bytes.len()))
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
        let a = write("a", "x\ny\nz\n");
        let b = write("b", "x\ny\nw\n");
        let found = |a: &Path, b: &Path| compare(a, b).expect("both files exist").unwrap_or_default();
        let text = found(&a, &b);
        assert_eq!(text, "  first differing event: 3\n      x\n      y\n    < z\n    > w\n");
        let short = write("c", "x\n");
        assert!(found(&a, &short).contains("> the end of the trace"));
        assert_eq!(found(&a, &a), "");
        let calls = |name: &str| write(name, &format!("read\t{}{name}\nwrite\t{name}\n{name}\n", ".".repeat(99)));
        let near = ".".repeat(60);
        let expected = format!(
            "  first differing event: 1\n    < read  \"…{near}d\"\n    > read  \"…{near}e\"\n  \
             first that differs in more than bytes: 3\n      write  \"d\"\n    < d\n    > e\n"
        );
        assert_eq!(found(&calls("d"), &calls("e")), expected);
    }
}
