//! `confirm`: says whether the failure of a plan is fixed, and how sure that is.
//!
//! A fix changes the timing, so one pass proves little. The command runs the steps with other seeds on the old build
//! until [`FAILURES`] of them fail, and then on the new one. The new build gets all the seeds and the time that are
//! left, because a wrong fix often only makes the bug rarer. The seed of the plan was chosen because it fails, so it
//! does not count.

use std::{
    collections::BTreeMap,
    ops::ControlFlow,
    path::{Path, PathBuf},
    time::Instant,
};

use serde_json::{Value, json};

use crate::{
    any::{AnyPlan, Systems},
    cli::{
        campaign::{
            self,
            coverage::{Ran, Totals},
            interrupt, keep,
            pool::{Done, Pool},
            proof::{Proof, Runs},
        },
        exit,
        fixed::{self, Sightings},
        input::{self, Refused},
        kept::{Kept, may_hide_failure},
        output::{self, any_failure, counted, progress, text::inline},
        present::Present,
        run::PoolArgs,
        worker::Job,
    },
    evidence::Row,
    plan::{Nanos, Recorded},
    verdict::Class,
};

/// The old build stops after this number of failures. If the new build then passes as many seeds as the old one has
/// run, the chance of luck falls to [`fixed::FIXED`].
const FAILURES: u64 = 7;

/// The number of seeds for the new build if no fix can be confirmed, because there is no old build or it never fails.
const SEEDS_ALONE: usize = 20;

/// The new build gets no further seed if it has run this many, and as many as the old build, without a pass that
/// counts.
const IN_VAIN_MAX: u64 = 20;

/// The last line of the answer `fixed`, which names its limit. A wrong fix often moves the bug to a timing that this
/// plan does not hit.
const SCOPE: &str = "only this plan's steps were tested; a fix can move a bug elsewhere, so search again with `run`";

const HELP: &str = "\
The old build is the one that the plan pins: its images, its system file and its release directories. The new build has
the present images, or what --system and --path name. If a program or a script was replaced, --old names the earlier one.

The old build runs until seven seeds fail. The new one then gets all of --runs and the rest of --budget.

Exit status:
  0    fixed: no seed fails on the new build, and the chance of that without a fix is at most 1 in 128
  1    the new build fails, in this way or in another
  2    usage error, or a plan without a recorded failure
  3    unsure: too few seeds fail on the old build, there is no old build, or the passes miss the failure's conditions
  130  interrupted";

/// Arguments of `confirm`.
#[derive(clap::Args)]
#[command(after_help = HELP)]
pub struct Args {
    /// The failing plan; a shrunk plan needs fewer seeds
    #[arg(value_name = "FILE.toml")]
    file: PathBuf,
    /// A copy of the system file's directory from before the fix, or an earlier build of this program
    #[arg(long, value_name = "DIR|PROGRAM")]
    old: Option<PathBuf>,
    #[command(flatten)]
    present: Present,
    /// Maximum number of seeds for each build
    #[arg(long, value_name = "N", default_value_t = 200)]
    runs: usize,
    /// Wall-clock time limit for the whole command
    #[arg(long, value_name = "TIME", default_value = "20m", value_parser = |text: &str| text.parse::<Nanos>())]
    budget: Nanos,
    /// Directory for the plan and the report if the new build fails
    #[arg(long, value_name = "DIR", default_value = "target/reenact/confirm")]
    out: PathBuf,
    /// Prints one JSON object
    #[arg(long)]
    json: bool,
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
    let began = Instant::now();
    let plan = input::any_plan_file(systems, &args.file)?;
    let recorded = plan.recorded.clone().filter(|recorded| recorded.class.is_violation()).ok_or_else(|| {
        Refused(format!("{} has no recorded failure; name a plan of `run`, `fuzz` or `shrink`", args.file.display()))
    })?;
    input::out_folder("--out", &args.out)?;
    let pool = Pool { ends: Some(began + args.budget.duration()), report: true, ..args.pool.pool(plan.system, true) };
    let kept = args.present.of(systems, &plan)?;
    let new = Build { name: "new", pool: pool.around(&kept.plan), plan: kept.plan.clone() };
    let old = old_build(&plan, &new, pool, args.old.as_deref())?;
    args.present.give_hint(std::slice::from_ref(&kept));
    if !args.json {
        output::print(&kept.lines());
    }
    interrupt::listen()?;
    let mut seeds: Vec<u64> = kept.other_seeds().take(args.runs).collect();
    let mut answer = Answer::new(kept.clone());
    new.try_seeds(&[plan.seed], &mut |done| answer.of_new(done))?;
    // The plan was chosen because this seed fails, so its pass is no sample.
    if !answer.is_decided() {
        answer = Answer::new(kept);
    }
    match old.as_ref().filter(|_| !answer.is_decided()) {
        Some(old) => {
            // The new build needs at least as much time as the old one.
            let ends = pool.ends.map(|ends| ends - ends.saturating_duration_since(Instant::now()) * 11 / 20);
            let old = Build { pool: Pool { ends, confirm: false, ..old.pool }, plan: old.plan.clone(), ..*old };
            old.try_seeds(&seeds, &mut |done| answer.of_old(&old.plan, done))?;
            // Without a failure of the old build, no number of passes would confirm anything.
            if answer.sightings.failures == 0 {
                seeds.truncate(SEEDS_ALONE);
            }
        }
        None => seeds.truncate(SEEDS_ALONE),
    }
    if !answer.is_decided() {
        new.try_seeds(&seeds, &mut |done| answer.of_new(done))?;
    }
    let conclusion = answer.conclusion(&recorded, old.is_some());
    let is_interrupted = interrupt::happened() && answer.failure.is_none();
    let status = if is_interrupted { exit::INTERRUPTED } else { conclusion.status() };
    if args.json {
        output::print(&format!("{}\n", answer.as_json(conclusion, status, &args.out)?));
    } else if let Some(done) = &answer.failure {
        report_failure(&new.plan, done, &recorded, &args.out)?;
    } else {
        output::print(&(answer.reservations() + &answer.sentence(conclusion) + &answer.caveats));
        output::print(if is_interrupted { "interrupted\n" } else { "" });
    }
    Ok(status)
}

/// The conclusion from the runs of both builds. All but the first three mean that the command is not sure.
#[derive(Clone, Copy, PartialEq, Eq, serde::Serialize)]
#[serde(rename_all = "kebab-case")]
enum Conclusion {
    Fixed,
    NotFixed,
    OtherFailure,
    MayBeHidden,
    NoPass,
    PassesProveNothing,
    NoOldBuild,
    OldBuildPasses,
    TooFewSeeds,
}

impl Conclusion {
    fn status(self) -> u8 {
        match self {
            Self::Fixed => exit::PASSED,
            Self::NotFixed | Self::OtherFailure => exit::VIOLATION,
            _ => exit::VOID,
        }
    }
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
        let bar = progress::spinner();
        let mut waiting = BTreeMap::new();
        let mut next = seeds.iter().peekable();
        bar.set_message(format!("on the {} build", self.name));
        let job = |seed: &u64| Job::new(*seed, &with_seed(&self.plan, *seed));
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

/// Returns the plan that runs for a seed. Its own seed gives the plan as it is.
fn with_seed(plan: &AnyPlan, seed: u64) -> AnyPlan {
    if seed == plan.seed { plan.clone() } else { plan.system.backend.with_other_seed(plan, seed) }
}

/// The results so far.
struct Answer {
    /// The plan with the new build. Its needs are only those that all failures of the old build have had.
    kept: Kept,
    sightings: Sightings,
    /// The runs of the new build.
    totals: Totals,
    /// The first run of the new build that fails.
    failure: Option<Done>,
    /// For each build, the number of runs that prove nothing, and the first of them.
    void: BTreeMap<&'static str, (u64, Done)>,
    /// Lines about what the passes of the new build do not show.
    caveats: String,
}

impl Answer {
    fn new(kept: Kept) -> Self {
        let (sightings, totals, void, caveats) = Default::default();
        Self { kept, sightings, totals, failure: None, void, caveats }
    }

    /// Whether no number of passes could confirm a fix.
    fn is_decided(&self) -> bool {
        self.failure.is_some() || self.totals.evidence.count(&Row::Hidden) > 0
    }

    fn of_old(&mut self, plan: &AnyPlan, done: Done) -> ControlFlow<()> {
        self.sightings.seeds += 1;
        if self.kept.is_repeated_by(&done.result.verdict) {
            self.sightings.failures += 1;
            let needs = with_seed(plan, done.number).needs_of_run(&done.result);
            self.kept.narrow(needs, self.sightings.failures == 1);
        }
        if done.result.verdict.class == Class::Harness {
            self.void.entry("old").or_insert((0, done)).0 += 1;
            // A build that cannot run its first seed mostly runs none.
            if self.sightings.seeds == 1 {
                return ControlFlow::Break(());
            }
        }
        if self.sightings.failures >= FAILURES { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    }

    fn of_new(&mut self, mut done: Done) -> ControlFlow<()> {
        // Teams list a failure in `known` until it is fixed, so no entry may accept the recorded failure here. `weigh`
        // makes a run with any other known failure unarmed.
        self.kept.weigh(&mut done.result);
        self.totals.add(&Ran::new(&self.kept.plan, &done.result, false, &[]));
        match done.result.verdict.class {
            Class::Pass => {
                self.sightings.passes += 1;
                self.caveats = self.kept.caveats(&done.result);
            }
            class if class.is_violation() => self.failure = Some(done),
            _ if may_hide_failure(&done.result) => {
                let earlier = self.void.remove("new").map_or(0, |(count, _)| count);
                self.void.insert("new", (earlier + 1, done));
            }
            _ => self.void.entry("new").or_insert((0, done)).0 += 1,
        }
        let is_in_vain = self.sightings.passes == 0 && self.totals.runs >= IN_VAIN_MAX.max(self.sightings.seeds);
        if self.is_decided() || is_in_vain { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    }

    /// Lines about the runs that prove nothing.
    fn reservations(&self) -> String {
        let lines = |(build, (count, first)): (&&str, &(u64, Done))| {
            let runs = counted(*count, "run");
            let message = any_failure::message(self.kept.plan.system, &first.result);
            format!("not counted: {runs} of the {build} build, such as this one:\n{message}")
        };
        self.void.iter().map(lines).collect()
    }

    fn proof(&self) -> Proof {
        Runs::new(self.kept.plan.system, &self.totals).proof()
    }

    fn conclusion(&self, recorded: &Recorded, has_old: bool) -> Conclusion {
        match &self.failure {
            Some(done) if recorded.is_failure_of(&done.result.verdict) => Conclusion::NotFixed,
            Some(_) => Conclusion::OtherFailure,
            None if self.is_decided() => Conclusion::MayBeHidden,
            None if self.sightings.passes == 0 => Conclusion::NoPass,
            None if self.proof().status != exit::PASSED => Conclusion::PassesProveNothing,
            None if !has_old => Conclusion::NoOldBuild,
            None if self.sightings.failures == 0 => Conclusion::OldBuildPasses,
            None if self.sightings.luck() > fixed::FIXED => Conclusion::TooFewSeeds,
            None => Conclusion::Fixed,
        }
    }

    /// The answer in words, if the new build has no failure.
    fn sentence(&self, conclusion: Conclusion) -> String {
        let sightings @ Sightings { failures, seeds, passes } = self.sightings;
        let seeds = counted(seeds, "seed");
        let counts = format!("the old build fails with {failures} of {seeds}, and the new build passes all {passes}");
        let remedy = match () {
            () if interrupt::happened() => "let the command end",
            () if !self.void.is_empty() => "see the runs that were not counted",
            () => "shrink the plan, or raise --runs and --budget",
        };
        let why = match conclusion {
            Conclusion::MayBeHidden => format!("a run of the new build may hide the failure; {remedy}"),
            Conclusion::NoPass => format!("no further seed has passed on the new build; {remedy}"),
            Conclusion::PassesProveNothing => format!("the passes prove nothing:\n{}", self.proof().lines().trim_end()),
            Conclusion::NoOldBuild => format!(
                "the new build passes with {}, but the plan pins no other build, so the old one might pass with \
                 them, too; name it with --old",
                counted(passes, "seed")
            ),
            Conclusion::OldBuildPasses => format!("{counts}, so the passes say nothing; {remedy}"),
            Conclusion::TooFewSeeds => format!("{counts}; {}; {remedy}", sightings.luck_in_words()),
            Conclusion::Fixed => {
                return format!("fixed: {counts}; {}\n{}\n{SCOPE}\n", sightings.luck_in_words(), sightings.ruled_out());
            }
            Conclusion::NotFixed | Conclusion::OtherFailure => unreachable!("`report_failure` prints a failure"),
        };
        format!("not sure: {why}\n")
    }

    /// The answer for `--json`. It keeps a failure of the new build in `out`.
    fn as_json(&self, conclusion: Conclusion, status: u8, out: &Path) -> anyhow::Result<Value> {
        let mut failures = Vec::new();
        if let Some(done) = &self.failure {
            let plan = with_seed(&self.kept.plan, done.number);
            let kept = keep::keep(out, &plan, done, &campaign::build()).map_err(input::not_kept)?;
            let mut run = output::json::run(&plan, &done.result);
            run["plan"] = json!(kept.plan);
            run["report"] = json!(kept.report);
            failures.push(run);
        }
        let not_counted = self.void.iter().map(|(build, (runs, first))| {
            let example = output::json::run(&self.kept.with_seed(first.number), &first.result);
            json!({ "build": build, "runs": runs, "example": example })
        });
        Ok(json!({
            "answer": conclusion,
            "sightings": self.sightings,
            "luck": self.sightings.luck(),
            "failures": failures,
            "not_counted": Vec::from_iter(not_counted),
            "caveats": Vec::from_iter(self.caveats.lines()),
            "doubts": self.proof().doubt_kinds(),
            "status": status,
        }))
    }
}

/// Keeps and prints a failure of the new build.
fn report_failure(plan: &AnyPlan, done: &Done, recorded: &Recorded, out: &Path) -> anyhow::Result<()> {
    let plan = with_seed(plan, done.number);
    let verdict = &done.result.verdict;
    output::print(&(any_failure::summary(&plan, &done.result, &done.stderr) + &any_failure::concerned(done)));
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
    Ok(())
}
