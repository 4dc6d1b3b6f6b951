//! `confirm`: says whether the failure of a plan is fixed, and how sure that is.
//!
//! A fix changes the timing, so one pass proves little. The command runs the steps with other seeds on the old build
//! until [`FAILURES`] of them fail, and then with the same seeds on the new one. If both builds failed equally often,
//! each failure would be that of the old one with a chance of at most a half. So a new build without any failure is
//! luck in at most one of 2^n cases. The seed of the plan was chosen because it fails, so it does not count.

mod steps;

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::ControlFlow,
    path::{Path, PathBuf},
    time::Instant,
};

use self::steps::Steps;
use crate::{
    any::{AnyPlan, Systems},
    cli::{
        campaign::{
            self, interrupt, keep, known,
            pool::{Done, Pool},
        },
        exit,
        input::{self, Refused},
        output::{self, any_failure, counted, progress, text::inline},
        present::Present,
        run::PoolArgs,
        worker::Job,
    },
    plan::{Nanos, Recorded},
    verdict::Class,
};

/// The failures of the old build that confirm a fix. Seven leave a chance of less than 1%.
const FAILURES: usize = 7;

/// The seeds for a new build that has no old one.
const SEEDS_ALONE: usize = 20;

/// A wrong fix often closes the window that the plan hits, and opens one beside it.
const SCOPE: &str = "only the steps of this plan have run; a fix can move a bug, so search again with `run`";

const HELP: &str = "\
The old build is the one that the plan pins: its images, its system file and its release directories. The new build has
the present images, or what --system and --path name. If a program or a script was replaced, --old names the earlier one.

Exit status:
  0    fixed: seven seeds fail on the old build, and no seed fails on the new one
  1    the new build fails, in this way or in another
  2    wrong usage, or a plan without a recorded failure
  3    not sure: too few seeds fail on the old build, there is no old build, or a step has lost its effect
  130  interrupted";

/// Arguments of `confirm`.
#[derive(clap::Args)]
#[command(after_help = HELP)]
pub struct Args {
    /// The plan of a failure; a shrunk one needs fewer seeds
    #[arg(value_name = "FILE.toml")]
    file: PathBuf,
    /// A copy of the directory of the system file from before the fix, or an earlier build of this program
    #[arg(long, value_name = "DIR|PROGRAM")]
    old: Option<PathBuf>,
    #[command(flatten)]
    present: Present,
    /// The most seeds for each build
    #[arg(long, value_name = "N", default_value_t = 200)]
    runs: usize,
    /// Real time for the whole command
    #[arg(long, value_name = "TIME", default_value = "20m", value_parser = |text: &str| text.parse::<Nanos>())]
    budget: Nanos,
    /// Directory for the plan and the report if the new build fails
    #[arg(long, value_name = "DIR", default_value = "target/reenact/confirm")]
    out: PathBuf,
    #[command(flatten)]
    pool: PoolArgs,
}

/// A build with the steps of the plan.
struct Build {
    name: &'static str,
    plan: AnyPlan,
    pool: Pool,
}

/// Runs both builds, and prints the answer.
pub fn confirm(systems: Systems, args: Args) -> anyhow::Result<u8> {
    let (began, plan) = (Instant::now(), input::any_plan_file(systems, &args.file)?);
    let recorded = plan.recorded.clone().filter(|recorded| recorded.class.is_violation()).ok_or_else(|| {
        Refused(format!("{} has no recorded failure; name a plan of `run`, `fuzz` or `shrink`", args.file.display()))
    })?;
    input::out_folder("--out", &args.out)?;
    let pool = Pool { ends: Some(began + args.budget.duration()), report: true, ..args.pool.pool(plan.system, true) };
    let present = args.present.of(systems, &plan)?;
    let new = Build { name: "new", pool: pool.around(&present), plan: present };
    let old = old_build(&plan, &new, pool, args.old.as_deref())?;
    args.present.give_hint(std::slice::from_ref(&plan));
    interrupt::listen()?;
    let others = (1..).filter(|seed| *seed != plan.seed).take(args.runs);
    let mut answer = Answer::default();
    new.try_seeds(&[plan.seed], &mut |done| answer.of_new(&new.plan, &recorded, done))?;
    answer.passed.clear();
    answer.idle.clear();
    let seeds: Vec<u64> = match old.as_ref().filter(|_| answer.failure.is_none()) {
        Some(old) => {
            // The new build needs as much time as the old one.
            let ends = pool.ends.map(|ends| ends - ends.saturating_duration_since(Instant::now()) * 11 / 20);
            let old = Build { pool: Pool { ends, confirm: false, ..old.pool }, plan: old.plan.clone(), ..*old };
            old.try_seeds(&others.collect::<Vec<_>>(), &mut |done| answer.of_old(&recorded, done))?;
            answer.old.keys().copied().collect()
        }
        None => others.take(SEEDS_ALONE).collect(),
    };
    if answer.failure.is_none() {
        new.try_seeds(&seeds, &mut |done| answer.of_new(&new.plan, &recorded, done))?;
    }
    if let Some(done) = &answer.failure {
        return report_failure(&new.plan, done, &recorded, &args.out);
    }
    let (text, status) = answer.sentence(old.is_some());
    output::print(&(answer.reservations(plan.system) + &text));
    if interrupt::happened() {
        output::print("interrupted\n");
        return Ok(exit::INTERRUPTED);
    }
    Ok(status)
}

/// The old build, if it differs from the new one.
fn old_build(plan: &AnyPlan, new: &Build, pool: Pool, named: Option<&Path>) -> Result<Option<Build>, Refused> {
    let plan = AnyPlan { recorded: None, ..plan.clone() };
    let build = |plan: AnyPlan, pool: Pool| Some(Build { name: "old", pool: pool.around(&plan), plan });
    let Some(path) = named else {
        return Ok(if plan.to_string() == new.plan.to_string() { None } else { build(plan, pool) });
    };
    let refused = |why: &str| Refused(format!("--old: {} {why}", path.display()));
    let path = path.canonicalize().map_err(|error| refused(&format!("cannot be read: {error}")))?;
    match plan.system.typed.in_folder(&plan, &path) {
        Some(moved) if path.is_dir() => Ok(build(moved, pool)),
        Some(_) => Err(refused("is not a directory; name a copy of the directory of the system file")),
        None if path.is_dir() => Err(refused("is a directory; name an earlier build of this program")),
        None => Ok(build(plan, Pool { program: Some(Box::leak(path.into_boxed_path())), ..pool })),
    }
}

impl Build {
    /// Runs these seeds. `on_done` gets them in their order, so the answer does not depend on the number of workers.
    fn try_seeds(&self, seeds: &[u64], on_done: &mut dyn FnMut(Done) -> ControlFlow<()>) -> std::io::Result<()> {
        let (bar, mut waiting, mut next) = (progress::spinner(), BTreeMap::new(), seeds.iter().peekable());
        bar.set_message(format!("on the {} build", self.name));
        let job = |seed: &u64| {
            let mut job = Job::new(*seed, &AnyPlan { seed: *seed, ..self.plan.clone() });
            job.options.report = true;
            job
        };
        self.pool.run(seeds.iter().map(job), |done| {
            bar.inc(1);
            waiting.insert(done.number, done);
            while let Some(done) = next.peek().and_then(|seed| waiting.remove(*seed)) {
                next.next();
                on_done(done)?;
            }
            ControlFlow::Continue(())
        })?;
        bar.finish_and_clear();
        Ok(())
    }
}

/// The results so far.
#[derive(Default)]
struct Answer {
    /// The seeds of the old build, and whether each has the failure.
    old: BTreeMap<u64, bool>,
    /// The seeds that pass on the new build.
    passed: BTreeSet<u64>,
    /// For each step, the number of those runs in which it has done nothing.
    idle: BTreeMap<usize, u64>,
    steps: Steps,
    /// The first run of the new build that fails.
    failure: Option<Done>,
    /// For each build, the number of runs that prove nothing, and the first of them.
    void: BTreeMap<&'static str, (u64, Done)>,
}

impl Answer {
    fn of_old(&mut self, recorded: &Recorded, done: Done) -> ControlFlow<()> {
        let fails = recorded.is_failure_of(&done.outcome.verdict);
        self.old.insert(done.number, fails);
        if fails {
            self.steps.add_old_failure(&done);
        }
        if done.outcome.verdict.class == Class::Harness {
            let is_hopeless = self.old.len() == 1;
            self.void.entry("old").or_insert((0, done)).0 += 1;
            if is_hopeless {
                return ControlFlow::Break(());
            }
        }
        let is_enough = self.old.values().filter(|fails| **fails).count() >= FAILURES;
        if is_enough { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    }

    fn of_new(&mut self, plan: &AnyPlan, recorded: &Recorded, done: Done) -> ControlFlow<()> {
        // Teams list a failure in `known` until it is fixed, so no entry excuses the recorded one.
        let is_excused = || {
            !recorded.is_failure_of(&done.outcome.verdict)
                && known::accepts(&plan.body.known_failures, plan, &done.outcome)
        };
        match done.outcome.verdict.class {
            Class::Pass => {
                self.passed.insert(done.number);
                self.steps.add_new_pass(&done);
                done.outcome.stats.idle_steps.iter().for_each(|idle| *self.idle.entry(idle.step).or_default() += 1);
            }
            class if class.is_violation() && !is_excused() => {
                self.failure = Some(done);
                return ControlFlow::Break(());
            }
            _ => self.void.entry("new").or_insert((0, done)).0 += 1,
        }
        ControlFlow::Continue(())
    }

    /// Lines about the runs that prove nothing, and about the steps that have done nothing.
    fn reservations(&self, system: &crate::any::AnySystem) -> String {
        let lines = |(build, (count, first)): (&&str, &(u64, Done))| {
            let (runs, message) = (counted(*count, "run"), any_failure::message(system, &first.outcome));
            format!("not counted: {runs} of the {build} build without a verdict, or with a known failure:\n{message}")
        };
        let idle = |(step, runs): (_, &u64)| {
            format!("step {step} did nothing in {} of the new build\n", counted(*runs, "run"))
        };
        self.void.iter().map(lines).chain(self.idle.iter().map(idle)).collect()
    }

    /// The answer if the new build has no failure, and the exit status.
    fn sentence(&self, has_old: bool) -> (String, u8) {
        let seeds = counted(self.passed.len() as u64, "seed");
        let failures = self.passed.iter().filter(|seed| self.old.get(seed) == Some(&true)).count();
        let counts = format!("of {seeds}, the old build fails with {failures} and the new one with none");
        let chance = format!("without a fix, the chance of that is at most 1 in {}", 1_u64 << failures);
        if let Some(step) = self.steps.lost() {
            let text = format!(
                "not sure: step {step} is part of each old failure, but mostly does nothing on the new build; adapt it, \
                 or search again with `run`\n"
            );
            return (text, exit::VOID);
        }
        let remedy = match () {
            () if interrupt::happened() => "let the command end",
            () if !self.void.is_empty() => "see the runs that were not counted",
            () => "shrink the plan, or raise --runs and --budget",
        };
        let text = match failures {
            FAILURES.. => return (format!("fixed: {counts}; {chance}\n{SCOPE}\n"), exit::PASSED),
            _ if self.passed.is_empty() => format!("no further seed has passed on the new build; {remedy}"),
            _ if !has_old => format!(
                "the new build passes with {seeds}, but the plan pins no other build, so the old one might pass with \
                 them, too; name it with --old"
            ),
            0 => format!("{counts}, so the passes say nothing; {remedy}"),
            _ => format!("{counts}; {chance}; {remedy}"),
        };
        (format!("not sure: {text}\n"), exit::VOID)
    }
}

/// Keeps and prints a failure of the new build.
fn report_failure(plan: &AnyPlan, done: &Done, recorded: &Recorded, out: &Path) -> anyhow::Result<u8> {
    let (plan, verdict) = (AnyPlan { seed: done.number, ..plan.clone() }, &done.outcome.verdict);
    output::print(&(any_failure::summary(&plan, &done.outcome, &done.stderr) + &any_failure::concerned(done)));
    let kept = keep::keep(out, &plan, done, &campaign::build()).map_err(input::not_kept)?;
    output::print(&any_failure::commands(plan.system, verdict.class, &kept));
    output::print(&match recorded.is_failure_of(verdict) {
        true => format!("not fixed: the new build has the same failure with seed {}\n", plan.seed),
        false => format!(
            "not confirmed: the new build has another failure with seed {}, which may hide {}\n",
            plan.seed,
            inline(&recorded.fingerprint)
        ),
    });
    Ok(exit::VIOLATION)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_failures_whose_seed_passes_on_the_new_build_count() {
        let status = |failures: u64, passes: u64| {
            let old = (1..=10).map(|seed| (seed, seed <= failures)).collect();
            Answer { old, passed: (1..=passes).collect(), ..Answer::default() }.sentence(true).1
        };
        assert_eq!([status(7, 10), status(6, 10), status(7, 6), status(0, 10)], [0, 3, 3, 3]);
    }
}
