//! The `determinism` command: runs each plan in two processes, and checks that the traces and the written bytes are
//! equal.
//!
//! The plans run in order, and then in reverse order. Each plan therefore follows different plans the second time,
//! which must not change its trace. If two traces differ, the command records them to files and shows the first event
//! that differs.
//!
//! The second pass bypasses the cache, so it recomputes everything that the first pass stored there or loaded from
//! there.

use std::{
    collections::{BTreeMap, VecDeque},
    fs::File,
    io::{BufRead, BufReader},
    ops::ControlFlow,
    path::Path,
};

use crate::{
    any::{AnyPlan, AnySystem, Systems},
    cache::BYPASS,
    cli::{
        input,
        output::{self, progress},
        run::PoolArgs,
        seeds::Seeds,
        tested::{Paths, TestedSystem},
    },
    exit,
    outcome::Outcome,
    plan::written::WrittenBytes,
    pool::{Pool, worker::Job},
    run::RunOptions,
    scenario::GenerateOptions,
    text::inline,
    verdict::Class,
};

/// The number of equal trace lines that are shown before the first difference.
const CONTEXT_LINES: usize = 10;

/// The maximum number of times that a nondeterministic plan is rerun with its trace written to a file, to locate the
/// difference. The difference may appear only in some runs.
const RECORDED_RUNS_MAX: usize = 4;

/// The text below the options in `determinism --help`, which lists the exit statuses.
const AFTER_HELP: &str = "\
Exit status:
  0  all traces are equal
  2  usage error
  3  traces differ, or runs have no verdict";

/// Arguments of `determinism`.
#[derive(clap::Args)]
#[command(after_help = AFTER_HELP)]
pub struct Args {
    /// Scenarios to run, or a system file [default: all scenarios]
    #[arg(value_name = "SCENARIO|SYSTEM.toml")]
    scenarios: Vec<String>,
    /// Seeds to run, both ends included
    #[arg(long, value_name = "A..B", default_value = "1..20")]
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
    /// Returns the worker pool for running the plans once. Only the first of the two passes over the plans sets
    /// `uses_cache`.
    fn pool(&self, system: &'static AnySystem, uses_cache: bool) -> Pool {
        let variable = if uses_cache { None } else { Some(BYPASS) };
        Pool { leak_entropy: self.leak_entropy, extra_env: variable, ..self.pool.pool(system) }
    }
}

/// Runs the `determinism` command: runs every plan twice, shows the first difference for each plan whose results
/// differ, and returns the exit status.
pub fn determinism(systems: Systems, args: Args) -> anyhow::Result<u8> {
    const WITH_CACHE: bool = true;
    const WITHOUT_CACHE: bool = false;

    let (tested, scenarios) = TestedSystem::from_arguments(systems, &args.scenarios, &args.paths)?;
    let generate = GenerateOptions { defects: input::validate_defects(tested.system, &args.defect)? };
    let plans = tested.plans(scenarios, args.seeds, &generate)?;

    let bar = progress::bar(2 * plans.len() as u64);
    let run_pass = |order: Vec<usize>, uses_cache| -> std::io::Result<BTreeMap<u64, Outcome>> {
        let mut results = BTreeMap::new();
        let job = |i: usize| Job::new(i as u64, &plans[i]);
        args.pool(tested.system, uses_cache).run(order.into_iter().map(job), |done| {
            results.insert(done.number, done.result);
            bar.inc(1);
            ControlFlow::Continue(())
        })?;
        Ok(results)
    };
    let first = run_pass((0..plans.len()).collect(), WITH_CACHE)?;
    let second = run_pass((0..plans.len()).rev().collect(), WITHOUT_CACHE)?;
    bar.finish_and_clear();

    let mut differing = 0;
    let mut steps = 0;
    let mut without_verdict = 0;
    let mut combined_hash = 0_u64;
    for (number, plan) in (0..).zip(&plans) {
        let a = &first[&number];
        let b = &second[&number];
        steps += a.stats.steps;
        // Combine the hashes in plan order, so that the result does not depend on the number of workers.
        combined_hash = combined_hash.rotate_left(7) ^ a.trace_hash;
        let different_bytes = WrittenBytes::describe_difference(&a.writes_differing_from(b));
        let without_written = |result: &Outcome| Outcome { written: None, ..result.clone() };
        if different_bytes.is_none() && without_written(a) == without_written(b) {
            // Two runs that never started are equal too, but prove nothing.
            if a.verdict.class == Class::Harness {
                without_verdict += 1;
                let scenario = &plan.scenario;
                let seed = plan.seed;
                let why = &a.verdict.detail;
                output::print_guarded(&format!("no verdict: scenario = \"{scenario}\", seed = \"{seed}\"\n  {why}\n"));
            }
            continue;
        }
        differing += 1;
        let describe = |result: &Outcome| {
            format!("{} at step {}, trace {:016x}", result.verdict.class, result.verdict.step, result.trace_hash)
        };
        output::print_guarded(&format!(
            "differs: scenario = \"{}\", seed = \"{}\"\n  first:  {}\n  second: {}\n{}{}",
            plan.scenario,
            plan.seed,
            describe(a),
            describe(b),
            different_bytes.map(|difference| format!("  {}\n", inline(&difference))).unwrap_or_default(),
            first_difference(&args, plan)?
        ));
    }

    let total = plans.len();
    let equal = plans.len() as u64 - differing;
    output::print(&format!(
        "{equal} of {total} plans gave equal traces in two processes, with {steps} events and the hash {combined_hash:016x}\n"
    ));
    if without_verdict > 0 {
        output::print(&format!("{without_verdict} of them have no verdict.\n"));
    }
    Ok(if differing + without_verdict > 0 { exit::VOID } else { exit::PASSED })
}

/// Reruns a plan with its trace written to a temporary file until two traces differ, and describes the first
/// difference. If all [`RECORDED_RUNS_MAX`] traces are equal, the text says so.
fn first_difference(args: &Args, plan: &AnyPlan) -> anyhow::Result<String> {
    let directory = std::env::temp_dir().join(format!("reenact-determinism-{}", std::process::id()));
    std::fs::create_dir_all(&directory)?;
    let first = directory.join("first.jsonl");
    let other = directory.join("other.jsonl");
    let record = |path: &Path| {
        let options = RunOptions { record: Some(path.to_owned()), ..RunOptions::default() };
        let job = Job { options, ..Job::single(plan) };
        let uses_cache = path == first;
        args.pool(plan.system, uses_cache).run([job].into_iter(), |_| ControlFlow::Continue(()))
    };
    let find_difference = || -> std::io::Result<Option<String>> {
        record(&first)?;
        for _ in 1..RECORDED_RUNS_MAX {
            record(&other)?;
            if let Some(difference) = diff_traces(&first, &other)? {
                return Ok(Some(difference));
            }
        }
        Ok(None)
    };

    // Remove the traces even if recording them failed.
    let difference = find_difference();
    std::fs::remove_dir_all(&directory)?;
    let reason = "so the difference is rare, or depends on earlier runs";
    Ok(difference?
        .unwrap_or(format!("  {RECORDED_RUNS_MAX} more runs in fresh processes gave equal traces, {reason}\n")))
}

/// Describes the first line in which two trace files differ, with the lines before it. Returns `None` if they are
/// equal.
///
/// A trace line may hold the bytes of a system call after a tab. A difference in those bytes can be harmless, for
/// example if a program writes uninitialized memory. In that case, the text also shows the first line that differs
/// before the tab.
fn diff_traces(first: &Path, second: &Path) -> std::io::Result<Option<String>> {
    if !first.exists() || !second.exists() {
        return Ok(Some("  no trace was written\n".to_owned()));
    }
    let mut a = BufReader::new(File::open(first)?).lines();
    let mut b = BufReader::new(File::open(second)?).lines();
    let mut preceding = VecDeque::<String>::new();
    let mut text = None::<String>;
    for number in 1u64.. {
        let lines = match (a.next().transpose()?, b.next().transpose()?) {
            (None, None) => break,
            (a, b) => [a, b].map(|line| line.unwrap_or_else(|| "the end of the trace".to_owned())),
        };
        let call_differs = lines[0].split('\t').next() != lines[1].split('\t').next();
        if call_differs || (text.is_none() && lines[0] != lines[1]) {
            let title = if text.is_none() { "first differing event" } else { "first that differs in more than bytes" };
            let context: String = preceding.drain(..).map(|line| format!("      {}\n", excerpt(&line, 0))).collect();
            let column = lines[0].bytes().zip(lines[1].bytes()).take_while(|(a, b)| a == b).count();
            let [a, b] = lines.each_ref().map(|line| excerpt(line, column));
            text.get_or_insert_default().push_str(&format!("  {title}: {number}\n{context}    < {a}\n    > {b}\n"));
        } else {
            let [line, _] = lines;
            preceding.push_back(line);
            if preceding.len() > CONTEXT_LINES {
                preceding.pop_front();
            }
        }
        if call_differs {
            break;
        }
    }
    Ok(text)
}

/// Shortens a trace line for display. The line may end in a tab and the bytes that a system call transferred. Only the
/// bytes near `column`, an offset in the whole line, are kept.
fn excerpt(line: &str, column: usize) -> String {
    /// The number of bytes to keep on each side of the column.
    const RADIUS: usize = 60;

    let Some((call, bytes)) = line.split_once('\t') else { return line.to_owned() };
    let column = column.saturating_sub(call.len() + 1);
    let [from, to] = [column.saturating_sub(RADIUS), column + RADIUS].map(|at| bytes.floor_char_boundary(at));
    let dots = |is_cut: bool| if is_cut { "…" } else { "" };
    format!("{call}  \"{}{}{}\"", dots(from > 0), &bytes[from..to], dots(to < bytes.len()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_difference_is_shown_with_the_lines_before_it() {
        let directory = tempfile::tempdir().expect("a temporary folder");
        let write = |name: &str, text: &str| {
            let path = directory.path().join(name);
            std::fs::write(&path, text).expect("the folder is writable");
            path
        };
        let a = write("a", "x\ny\nz\n");
        let b = write("b", "x\ny\nw\n");
        let found = |a: &Path, b: &Path| diff_traces(a, b).expect("both files exist").unwrap_or_default();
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
