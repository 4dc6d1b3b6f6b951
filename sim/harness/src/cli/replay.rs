//! `replay`: runs plans from files, and compares the outcomes with the recorded ones.

mod filter;
mod print;
mod seeds;
mod steps;

use std::{
    cell::LazyCell,
    ops::ControlFlow,
    path::{Path, PathBuf},
    time::Duration,
};

use serde_json::{Value, json};

pub use self::filter::LogFilter;
use self::{print::Replayed, seeds::Trial};
use crate::{
    any::{AnyPlan, AnySystem, Systems},
    cli::{
        campaign::{self, interrupt, known, pool::Pool, proof::Proof},
        exit, input,
        kept::Kept,
        output::{self, progress, text::inline},
        present::Present,
        run::PoolArgs,
        seeds::Seeds,
        worker::Job,
    },
    plan::Nanos,
    run::RunOptions,
    verdict::Class,
};

const HELP: &str = "\
Exit status:
  0    the outcome is the recorded one; or nothing was recorded and the run passed
  1    nothing was recorded, and a checker reported a violation that is not known
  2    usage error, or a plan that cannot be read
  3    the run proves nothing, for the same reasons as with `run`
  5    the outcome differs from the recorded one
With several plans, status 5 takes precedence, then 1, then 3.

With --present, --system, --path or several seeds:
  0    no run failed, and each plan passed under the conditions of its recorded failure
  1    a run failed: a checker reported a violation that is not known
  3    no run failed, but the runs of some plan prove nothing

With --bisect, for `git bisect run`:
  0    no violation
  1    a violation
  125  the run proves nothing

After an interruption, the status is 130.";

/// The time-out of a run that waits for a debugger: a year.
const NEVER: Duration = Duration::from_secs(365 * 24 * 3600);

/// Exit statuses from the least to the most important. The command returns the most important one.
const PRECEDENCE: [u8; 6] =
    [exit::PASSED, exit::NOTHING, exit::BISECT_SKIP, exit::VOID, exit::VIOLATION, exit::NOT_AS_RECORDED];

/// Arguments of `replay`.
#[derive(clap::Args)]
#[command(after_help = HELP)]
pub struct Args {
    /// Plans to run, or directories of plans
    #[arg(required = true, value_name = "FILE.toml")]
    files: Vec<PathBuf>,
    /// Runs the plans as regression tests: uses the current images, and ignores the recorded outcomes
    #[arg(long)]
    present: bool,
    #[command(flatten)]
    build: Present,
    /// Shows the logs of the processes: a level such as `info`, or a filter such as `node=debug`
    #[arg(long, value_name = "FILTER", value_parser = log_filter, group = "lines")]
    log: Option<String>,
    /// Shows the steps and the main facts of the whole run, even if it passes
    #[arg(long, group = "lines")]
    timeline: bool,
    /// Shows only the facts about the region with this id, and then all rare ones; repeatable
    #[arg(long, value_name = "ID", requires = "timeline")]
    region: Vec<u64>,
    #[command(flatten)]
    filter: LogFilter,
    /// Searches for the smallest set of unsynced writes whose loss reproduces the failure, however long it takes
    #[arg(long, conflicts_with_all = ["bisect", "log", "record"])]
    smallest_loss: bool,
    /// Writes the whole trace to a file, one event per line. Requires a single plan
    #[arg(long, value_name = "FILE")]
    record: Option<PathBuf>,
    /// Halts at this simulated time, and prints how to attach a debugger. Requires a single plan
    #[arg(long, value_name = "TIME")]
    stop_at: Option<Nanos>,
    /// Exits with the statuses that `git bisect run` expects
    #[arg(long)]
    bisect: bool,
    /// Runs the plan with these seeds, and reports how many fail. With several seeds or --present, it also runs the
    /// seed of the recorded failure. Requires a single plan, or --present
    #[arg(long, value_name = "A..B")]
    seeds: Option<Seeds>,
    /// Stops at the first failure
    #[arg(long, requires = "seeds")]
    fail_fast: bool,
    /// Prints one JSON object
    #[arg(long, conflicts_with_all = ["timeline", "smallest_loss", "stop_at"])]
    json: bool,
    #[command(flatten)]
    pool: PoolArgs,
}

impl Args {
    fn is_for_one_run(&self) -> bool {
        self.log.is_some() || self.timeline || self.record.is_some() || self.stop_at.is_some() || self.bisect
    }
}

/// Checks the levels of a filter. The system checks the rest, such as fields in brackets, because a dependency on
/// `tracing-subscriber` would bring unoptimised code into this crate; see the profile `sim`.
fn log_filter(text: &str) -> Result<String, String> {
    const LEVELS: [&str; 13] = ["off", "error", "warn", "info", "debug", "trace", "", "0", "1", "2", "3", "4", "5"];
    let behind_fields = text.rsplit(']').next().unwrap_or_default();
    let mut levels = behind_fields.split(',').filter_map(|directive| Some(directive.split_once('=')?.1.trim()));
    match levels.find(|level| !LEVELS.iter().any(|known| known.eq_ignore_ascii_case(level))) {
        Some(level) => Err(format!("`{text}` is not a log filter: `{level}` is none of {}", LEVELS[..6].join(", "))),
        None => Ok(text.to_owned()),
    }
}

/// Replays all files. Nothing runs unless every file can be read.
pub fn replay(systems: Systems, mut args: Args) -> anyhow::Result<u8> {
    (args.files, args.present) = (input::plan_files(&args.files)?, args.present || args.build.is_named());
    refuse_several_runs(&args)?;
    let plans = args.files.iter().map(|file| input::any_plan_file(systems, file)).collect::<Result<Vec<_>, _>>()?;
    let with_build = |plan| if args.present { args.build.of(systems, plan) } else { Ok(Kept::pinned(plan)) };
    let mut kept = plans.iter().map(with_build).collect::<Result<Vec<_>, _>>()?;
    refuse_unknown_machines(&args.filter.only, &kept)?;

    if args.present {
        args.build.give_hint(&kept);
    }
    interrupt::listen()?;
    let system =
        plans.iter().map(|plan| plan.system).max_by_key(|system| system.run_timeout).unwrap_or(systems.first());
    let (status, entries) = match args.seeds {
        Some(seeds) if seeds.count() > 1 || args.present && !args.is_for_one_run() => {
            run_seeds(&args, system, &plans, &kept, seeds)?
        }
        Some(seeds) => {
            for kept in &mut kept {
                kept.plan.seed = seeds.first;
                // The user wants to see this one run, and asks nothing about the recorded failure.
                kept.failure.take_if(|_| !args.present);
            }
            run_once(&args, system, &kept, None)?
        }
        None => run_once(&args, system, &kept, Some(&plans[..]).filter(|_| !args.present))?,
    };
    let status = if interrupt::happened() { exit::INTERRUPTED } else { status };
    if args.json {
        output::print(&format!("{}\n", json!({ "plans": entries, "status": status })));
    } else if status == exit::INTERRUPTED {
        output::print("interrupted\n");
    }
    Ok(status)
}

/// Returns the entry of one plan for `--json`. `differences` are those from its recorded outcome, if that was compared.
fn entry(file: &Path, differences: Option<&[String]>, runs: Vec<Value>, proof: &Proof) -> Value {
    json!({
        "file": file.to_string_lossy(),
        "as_recorded": differences.map(<[String]>::is_empty),
        "differences": differences.unwrap_or_default(),
        "runs": runs,
        "doubts": proof.doubt_kinds(),
        "status": proof.status,
    })
}

/// Runs each plan with several seeds. `plans` are the same plans as their files have them. Returns the exit
/// status, and the entries for `--json`.
fn run_seeds(
    args: &Args,
    system: &'static AnySystem,
    plans: &[AnyPlan],
    kept: &[Kept],
    seeds: Seeds,
) -> anyhow::Result<(u8, Vec<Value>)> {
    let mut entries = Vec::new();
    let mut proofs = Vec::new();
    for ((file, plan), kept) in args.files.iter().zip(plans).zip(kept).take_while(|_| !interrupt::happened()) {
        let mut text = if plans.len() > 1 { format!("{}:\n", inline(&file.to_string_lossy())) } else { String::new() };
        let outdated = system.typed.outdated(if args.present { &kept.plan } else { plan });
        text.extend(outdated.iter().map(|sentence| format!("  {}\n", inline(sentence))));
        if !args.json {
            output::print(&(text + &kept.lines()));
        }
        let mut trial = Trial::new(kept, args.pool.pool(system, true).around(&kept.plan), args.json);
        trial.run_seeds(seeds, args.present || kept.failure.is_some(), args.fail_fast)?;
        trial.insist()?;
        match args.json {
            true => entries.push(entry(file, None, trial.take_json(), &trial.proof())),
            false => trial.report(true)?,
        }
        trial.warn_about_prefixes();
        proofs.push(trial.proof());
    }
    Ok((Proof::together(&proofs), entries))
}

/// Runs each plan once. With `as_in_files`, it compares the outcomes with those that these plans record. Returns the
/// exit status, and the entries for `--json`.
fn run_once(
    args: &Args,
    system: &'static AnySystem,
    kept: &[Kept],
    as_in_files: Option<&[AnyPlan]>,
) -> anyhow::Result<(u8, Vec<Value>)> {
    let plans = as_in_files.map_or_else(|| kept.iter().map(|kept| kept.plan.clone()).collect(), <[_]>::to_vec);
    let record = args.record.as_ref().map(std::path::absolute).transpose()?;
    let stop_at_ns = args.stop_at.map(|time| time.0);
    let options = RunOptions { log: args.log.clone(), record, stop_at_ns, ..RunOptions::default() };
    let jobs = (0..).zip(&plans).map(|(number, plan)| Job { options: options.clone(), ..Job::new(number, plan) });
    let mut results: Vec<_> = plans.iter().map(|_| None).collect();
    // A confirmation would write the same log a second time.
    let is_watched = args.log.is_some() || args.stop_at.is_some();
    let log_filter = Some(&*Box::leak(Box::new(args.filter.clone())));
    let pool = args.pool.pool(system, !is_watched).around(&plans[0]);
    let mut pool = Pool { forward_stderr: is_watched, log_filter, report: system.needs_file, ..pool };
    if args.stop_at.is_some() {
        pool.run_timeout = NEVER;
    }
    let bar = (!is_watched).then(|| progress::bar(plans.len() as u64));
    pool.run(jobs, |done| {
        bar.iter().for_each(|bar| bar.inc(1));
        let index = usize::try_from(done.number).expect("jobs have the numbers of the files");
        results[index] = Some(done);
        ControlFlow::Continue(())
    })?;
    bar.iter().for_each(|bar| bar.finish_and_clear());
    let build = LazyCell::new(campaign::build);
    let mut worst = exit::PASSED;
    let mut proofs = Vec::new();
    let mut entries = Vec::new();
    for (((file, plan), kept), done) in args.files.iter().zip(&plans).zip(kept).zip(results) {
        // An interruption leaves some plans without a result.
        let Some(mut done) = done else { continue };
        if plan.recorded.is_none() {
            kept.weigh(&mut done.result);
        }
        let verdict = &done.result.verdict;
        let differences = plan.recorded.as_ref().map(|recorded| recorded.differences(verdict, &build));
        let ran = Replayed { file, plan, kept, differences: differences.as_deref() };
        if !args.json {
            ran.print_headline(&done);
        }
        let known = &kept.plan.body.known_failures;
        let accepted = known::accepts(known, &kept.plan, &done.result).then_some(&verdict.fingerprint);
        known::warn_about_prefixes(known, done.result.evidence.known().chain(accepted));
        if !args.bisect {
            let calm = Pool { log_filter: None, run_timeout: args.pool.pool(system, false).run_timeout, ..pool };
            let find = || campaign::blame::find(&calm, plan, verdict, &[]);
            done.blame = progress::during("running the plan without its faults", find)?;
        }
        if args.timeline {
            output::print(&steps::timeline(pool, plan, &args.filter, &args.region)?);
        }
        if !args.json {
            ran.print_details(args, &done);
        }
        if let Some(differences) = ran.differences.filter(|_| !args.bisect) {
            let status = status_of_comparison(verdict.class, differences);
            worst = exit::worse(&PRECEDENCE, worst, status);
            let proof = Proof { status, doubts: Vec::new() };
            entries
                .extend(args.json.then(|| entry(file, Some(differences), vec![seeds::as_json(plan, &done)], &proof)));
            continue;
        }
        let is_violation = verdict.class.is_violation();
        let mut trial = Trial::new(kept, args.pool.pool(system, true).around(plan), args.json);
        done.number = plan.seed;
        trial.add(done);
        if plan.recorded.is_none() && !args.is_for_one_run() && trial.insist()? && !args.json {
            trial.report(false)?;
        }
        let mut proof = trial.proof();
        if args.bisect {
            proof.status = status_for_bisect(is_violation, &proof);
        }
        entries.extend(args.json.then(|| entry(file, ran.differences, trial.take_json(), &proof)));
        match args.bisect {
            true => worst = exit::worse(&PRECEDENCE, worst, proof.status),
            false => proofs.push(proof),
        }
    }
    Ok((exit::worse(&PRECEDENCE, worst, Proof::together(&proofs)), entries))
}

/// Refuses several plans or seeds with an option that is for one.
fn refuse_several_runs(args: &Args) -> Result<(), input::Refused> {
    let several_files = args.files.len() > 1;
    let several_seeds = args.seeds.is_some_and(|seeds| seeds.count() > 1);
    let refusals = [
        (several_files && args.record.is_some(), "--record writes the trace of one plan; name one file"),
        (several_files && args.stop_at.is_some(), "--stop-at halts the run of one plan; name one file"),
        (several_files && args.seeds.is_some() && !args.present, "--seeds is for one plan; name one file"),
        (several_seeds && args.timeline, "--timeline shows one run; name one seed"),
        (
            several_seeds && args.is_for_one_run(),
            "--log, --record, --stop-at and --bisect are for one run; name one seed",
        ),
    ];
    match refusals.iter().find(|(applies, _)| *applies) {
        Some((_, reason)) => Err(input::Refused((*reason).to_owned())),
        None => Ok(()),
    }
}

/// Refuses a name of `--only` that would show nothing.
fn refuse_unknown_machines(names: &[String], plans: &[Kept]) -> Result<(), input::Refused> {
    let of_plans = plans.iter().flat_map(|kept| &kept.plan.body.endpoints).map(String::as_str);
    let known: Vec<&str> = of_plans.chain(["operator", "plan"]).collect();
    match names.iter().find(|name| !known.iter().any(|machine| filter::is_called(machine, name))) {
        Some(name) => Err(input::unknown("machine", name, known.into_iter())),
        None => Ok(()),
    }
}

/// The exit status of a plan with a recorded outcome, from which its run has these differences.
fn status_of_comparison(class: Class, differences: &[String]) -> u8 {
    match (class, differences) {
        (_, []) => exit::PASSED,
        (Class::Harness, _) => exit::VOID,
        _ => exit::NOT_AS_RECORDED,
    }
}

/// The exit status for `git bisect run`. People bisect known failures, too.
fn status_for_bisect(is_violation: bool, proof: &Proof) -> u8 {
    match proof.status {
        _ if is_violation => exit::VIOLATION,
        exit::PASSED => exit::PASSED,
        _ => exit::BISECT_SKIP,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_recorded_violation_that_repeats_is_a_success() {
        let differs = ["class".to_owned()];
        assert_eq!(status_of_comparison(Class::Safety, &[]), exit::PASSED);
        assert_eq!(status_of_comparison(Class::Pass, &differs), exit::NOT_AS_RECORDED);
        assert_eq!(status_of_comparison(Class::Harness, &differs), exit::VOID);
    }

    #[test]
    fn bisect_skips_a_run_that_proves_nothing_but_no_known_failure() {
        let proof = |status| Proof { status, doubts: Vec::new() };
        assert_eq!(status_for_bisect(true, &proof(exit::VOID)), exit::VIOLATION);
        assert_eq!(status_for_bisect(false, &proof(exit::PASSED)), exit::PASSED);
        assert_eq!(status_for_bisect(false, &proof(exit::VOID)), exit::BISECT_SKIP);
    }
}
