//! `fuzz`: a campaign of random plans, which keeps, groups and shrinks the failures.
//!
//! A seed is finished when its failure is on the disk and its line is in the journal. If the
//! process is killed at any moment, no failure is lost, and the same command resumes the campaign.
//! The campaign begins with the canary, a plan that must fail. If it passes, this build would not
//! notice a failure, and the campaign stops.
//!
//! | module | contents |
//! |---|---|
//! | `source` | makes the plan of a seed |
//! | `shard` | the seeds of one process |
//! | `earlier` | replays the failures of earlier campaigns |
//! | `shrinking` | shrinks the failures of the campaign |
//! | `cause` | finds the kinds of steps, crash points and choices that a shrunk failure needs |
//! | `baseline` | compares the kinds of facts with those of an earlier campaign |
//! | `reporter` | progress and results, for people or as JSON |
//! | `cases` | results for CI servers |

mod baseline;
mod cases;
mod cause;
mod earlier;
mod reporter;
pub mod shard;
mod shrinking;
mod source;

use std::{
    ops::ControlFlow,
    path::PathBuf,
    sync::atomic::{AtomicBool, Ordering},
    time::{Duration, Instant},
};

use anyhow::Context;

use self::{
    baseline::{Baseline, BaselineArgs},
    reporter::{Conclusion, Reporter},
    shard::Shard,
    source::Source,
};
use crate::{
    any::{AnyPlan, Systems},
    cli::{
        campaign::{
            blame,
            coverage::{self, Ran, gaps},
            interrupt,
            planned::Runs,
            pool::{Done, Pool},
            proof,
        },
        corpus::{
            self,
            folder::{Folder, Header, Novelty, SavedFailure, Wanted},
            reader::Reader,
            shard::{State, Writer},
            sorted::Overview,
            unusable,
        },
        exit,
        focus::{Focus, Until},
        input::{self, Refused},
        known::Known,
        output::server::{self, Server},
        run::PoolArgs,
        seeds::Seeds,
        tested::Paths,
        worker::Job,
    },
    obligations,
    run::RunOptions,
    verdict::Class,
};

/// One of this many passing runs is repeated in a second process.
const REPEAT_ONE_OF: u64 = 20;

/// The number of seeds with which a campaign tries the canary, a plan that must fail.
const CANARY_SEEDS: u64 = 3;

/// The greatest number of seeds that are counted for the progress bar.
const COUNTED_MAX: u64 = 10_000_000;

/// The title of the job summary.
const TITLE: &str = "Reenact: campaign";

const HELP: &str = "\
The same command resumes a campaign that was stopped, even by `kill -9`. `corpus list` shows the failures.
Shards that share a directory must use the same shard count.

A failure counts only if it repeats in a fresh process. Each new failure is shrunk as soon as it is found; this takes
at most half of the time. The rest is shrunk after the last run.

Exit status, for all runs of the campaign so far:
  0    every run passed, or ended in a known failure
  1    a run failed, or a saved failure still fails: a checker reported a violation that is not known;
       or a kind of fact has vanished, or is far rarer than in the baseline
  2    usage error, or a corpus that cannot be used
  3    no run failed, but the campaign proves nothing: a run has no verdict, the canary passed, too many runs were
       unarmed, none passed, a used file has changed, or something that the system file declares cannot be checked;
       or 200 runs of random plans never reached some knob, fault, kind of step or assertion, for which the shards of a
       system file count only together
  4    no seed was left to run
  130  interrupted";

/// Arguments of `fuzz`.
#[derive(clap::Args)]
#[command(after_help = HELP)]
pub struct Args {
    /// Tests the installed programs of this system file
    #[arg(value_name = "SYSTEM.toml")]
    system: Option<PathBuf>,
    /// Starts no new runs after this much wall-clock time [default: until interrupted]
    #[arg(long, value_name = "M", value_parser = minutes, conflicts_with = "seeds")]
    minutes: Option<Duration>,
    /// Seeds to run, both ends included [default: all after the previous campaign]
    #[arg(long, value_name = "A..B")]
    seeds: Option<Seeds>,
    /// Runs one part of the seeds, such as `1/3`; `auto` uses variables of Kubernetes, Slurm or the
    /// CI server
    #[arg(long, value_name = "I/N|auto")]
    shard: Option<String>,
    /// Directory for failures and finished seeds [default: target/reenact/corpus, or target/reenact/corpus-of/SYSTEM]
    #[arg(long, value_name = "DIR")]
    corpus: Option<PathBuf>,
    /// Enables a historic defect; repeatable
    #[arg(long, value_name = "ID")]
    defect: Vec<String>,
    /// Runs this plan with every seed instead of random plans; repeatable
    #[arg(long, value_name = "FILE.toml")]
    plan: Vec<PathBuf>,
    #[command(flatten)]
    paths: Paths,
    #[command(flatten)]
    focus: Focus,
    #[command(flatten)]
    known: Known,
    #[command(flatten)]
    until: Until,
    #[command(flatten)]
    pool: PoolArgs,
    /// Starts a new campaign if the build, system file, images, input files or plans have changed
    #[arg(long)]
    new_build: bool,
    #[command(flatten)]
    baseline: BaselineArgs,
    /// Does not shrink failures
    #[arg(long)]
    no_shrink: bool,
    /// Wall-clock time limit for shrinking one failure, in seconds
    #[arg(long, value_name = "S", default_value_t = 60, conflicts_with = "no_shrink")]
    shrink_seconds: u64,
    /// Prints one JSON object per line
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    server: server::Args,
    /// Replaces the canary, to test that a campaign notices one that passes
    #[arg(long, value_name = "FILE.toml", hide = true)]
    canary: Option<PathBuf>,
}

fn minutes(text: &str) -> Result<Duration, String> {
    let minutes = text.parse::<f64>().map_err(|_| format!("`{text}` is not a number of minutes"))?;
    if !(minutes > 0.0 && minutes < 1e9) {
        return Err("the time must be more than zero and less than a billion minutes".to_owned());
    }
    Ok(Duration::from_secs_f64(minutes * 60.0))
}

/// Runs the campaign and prints the results.
pub fn fuzz(systems: Systems, args: Args) -> anyhow::Result<u8> {
    let shard = shard(args.shard.as_deref())?;
    let source = Source::new(systems, args.system.as_deref(), &args.paths, &args.plan, &args.defect)?;
    let source = source.with_focus(&args.focus)?.with_known(systems, &args.known)?;
    let system = source.tested.system;
    let server = args.server.server()?;
    let baseline = args.baseline.open(&source, shard)?;
    interrupt::listen()?;
    let reporter = Reporter::new(args.json);

    let folder = Folder::create(systems, &corpus::dir(args.corpus.as_deref(), args.system.as_deref()))?;
    let mut reader = Reader::repairing();
    let entered = folder.lock().map_err(anyhow::Error::from).and_then(|lock| {
        let wanted = Wanted { identity: source.identity(), search: source.search(), place: &|name| source.place(name) };
        let header = folder.enter(&wanted, args.new_build, &lock, &mut reader)?;
        // Renames damaged failures while the lock keeps other processes away.
        folder.failures(&mut reader)?;
        let writer = folder.shard(&header, shard, &mut reader)?;
        Ok((header, writer))
    });
    reader.notes.iter().for_each(|note| reporter.note(note));
    let (header, writer) = entered.map_err(unusable)?;

    let pool = Pool { repeat_one_of: REPEAT_ONE_OF, report: true, ..args.pool.pool(system, true) };
    let pool = source.setup().map_or(pool, |setup| pool.around(setup));
    let mut campaign = Campaign { folder, header, shard, source, pool, writer, reporter };
    campaign.reporter.started(&campaign.folder, &campaign.header, shard, campaign.writer.state.done.len());
    let canary = match &args.canary {
        Some(file) => Some(input::any_plan_file(systems, file)?),
        None => {
            system.canary.map(|text| system.typed.parse(system, text)).transpose().context("the canary is invalid")?
        }
    };
    if let Some(canary) = canary
        && !campaign.fails(&canary)?
        && !interrupt::happened()
    {
        campaign.reporter.canary_passed();
        server.report(TITLE, "The canary passed.", &[cases::canary(false)])?;
        return Ok(exit::VOID);
    }
    earlier::replay(&mut campaign).map_err(unusable)?;
    let budget = (!args.no_shrink).then_some(Duration::from_secs(args.shrink_seconds));
    let has_failed_setup = campaign.run(Ends { seeds: args.seeds, time: args.minutes, until: &args.until }, budget)?;
    if let Some(budget) = budget {
        shrinking::shrink(&campaign, budget, usize::MAX).map_err(unusable)?;
    }
    campaign.conclude(&server, &baseline, has_failed_setup)
}

fn shard(text: Option<&str>) -> Result<Shard, Refused> {
    match text {
        None => Ok(Shard::default()),
        Some("auto") => Shard::detect(|name| std::env::var(name).ok()).map_err(Refused),
        Some(text) => text.parse().map_err(|error| Refused(format!("--shard: {error}"))),
    }
}

/// A running campaign.
struct Campaign {
    folder: Folder,
    header: Header,
    shard: Shard,
    source: Source,
    pool: Pool,
    writer: Writer,
    reporter: Reporter,
}

/// The limits at which a campaign begins no further run.
struct Ends<'a> {
    seeds: Option<Seeds>,
    time: Option<Duration>,
    until: &'a Until,
}

impl Campaign {
    /// Whether a plan fails with one of a few seeds.
    fn fails(&self, plan: &AnyPlan) -> anyhow::Result<bool> {
        let mut fails = false;
        let jobs = (1..=CANARY_SEEDS).map(|seed| Job::new(seed, &AnyPlan { seed, ..plan.clone() }));
        Pool { jobs: 1, repeat_one_of: 0, ..self.pool }.run(jobs, |done| {
            fails |= done.result.verdict.class.is_violation();
            if fails { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        })?;
        Ok(fails)
    }

    /// Runs the seeds that are left. New failures are shrunk meanwhile, each for at most `budget`. Returns whether
    /// a failed set-up has ended the runs.
    fn run(&mut self, Ends { seeds, time, until }: Ends<'_>, budget: Option<Duration>) -> anyhow::Result<bool> {
        let began = Instant::now();
        let mut shrinking = Duration::ZERO;
        let Seeds { first, last } = seeds.unwrap_or(Seeds { first: self.header.first_seed, last: u64::MAX });
        let is_counted = seeds.is_some() && last - first < COUNTED_MAX;
        // Earlier processes may have used another shard count in this directory.
        let mut others = self.folder.shards(&self.header, &mut Reader::read_only())?;
        others.retain(|state| state.shard != self.shard);
        let has_verdict = |state: &State| state.totals.runs > state.totals.count(Class::Harness);
        let is_untried = self.pool.system.needs_file && !others.iter().chain([&self.writer.state]).any(has_verdict);
        let runs_before = self.writer.state.totals.runs;
        // An earlier process may have left failures to shrink.
        let has_new_failure = AtomicBool::new(budget.is_some());
        let is_found = AtomicBool::new(false);
        loop {
            let is_over = || is_found.load(Ordering::Relaxed) || time.is_some_and(|time| began.elapsed() >= time);
            // Shrinking takes at most half of the time, because it finds nothing new.
            let may_shrink = || has_new_failure.load(Ordering::Relaxed) && 2 * shrinking <= began.elapsed();
            let done = self.writer.state.clone();
            let is_done = |seed: u64| done.has_done(seed) || others.iter().any(|state| state.has_done(seed));
            let left = || self.shard.seeds(first, last).filter(|seed| !is_done(*seed));
            self.reporter.begins(is_counted.then(|| left().count() as u64));

            let options = RunOptions { without_hash: !self.reporter.prints_hashes(), ..RunOptions::default() };
            let tries_setup = is_untried && done.totals.runs == runs_before;
            let runs = Runs { pool: self.pool, options, plan_of: &|seed| self.source.plan(seed), tries_setup };
            let mut seeds = left().take_while(|_| !is_over() && !may_shrink());
            let mut trouble = None;
            let mut results = Results {
                folder: &self.folder,
                header: &self.header,
                source: &self.source,
                pool: self.pool,
                writer: &mut self.writer,
                reporter: &self.reporter,
            };
            let has_failed_setup = runs.run(&mut seeds, &mut |plan, done| {
                is_found.fetch_or(until.is_reached(&self.header.identity.known, &plan, &done), Ordering::Relaxed);
                match results.add(&plan, done) {
                    Ok(kept) if budget.is_some() && kept.as_ref().is_some_and(|kept| kept.novelty == Novelty::New) => {
                        has_new_failure.store(true, Ordering::Relaxed);
                    }
                    Ok(_) => {}
                    Err(error) => trouble = Some(error),
                }
                let stops = trouble.is_some() || is_found.load(Ordering::Relaxed);
                if stops { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
            })?;
            self.reporter.ends();
            if let Some(error) = trouble {
                return Err(unusable(error));
            }
            self.writer.checkpoint().map_err(unusable)?;
            match budget.filter(|_| !has_failed_setup && !is_over() && !interrupt::happened() && may_shrink()) {
                None => return Ok(has_failed_setup),
                Some(budget) => {
                    let since = Instant::now();
                    let has_more = shrinking::shrink(self, budget, 1).map_err(unusable)?;
                    has_new_failure.store(has_more, Ordering::Relaxed);
                    shrinking += since.elapsed();
                }
            }
        }
    }

    /// Prints the results, and returns the exit status.
    fn conclude(&self, server: &Server, baseline: &Baseline, has_failed_setup: bool) -> anyhow::Result<u8> {
        let mut reader = Reader::read_only();
        let overview = Overview::of(&self.folder, &mut reader).map_err(unusable)?;
        reader.notes.iter().for_each(|note| self.reporter.note(note));
        // A shard reports its own runs. A process without shards reports all runs of the campaign.
        let totals = match &overview.summary {
            Some(summary) if self.shard.count == 1 => &summary.totals,
            _ => &self.writer.state.totals,
        };
        let tested = &self.source.tested;
        let system = self.source.tested.system;
        let of_all_shards = overview.summary.as_ref().map_or(totals, |summary| &summary.totals);
        let obligations = &of_all_shards.obligations(system);
        // A focus leaves out most steps on purpose.
        let is_broad = self.source.is_random() && tested.focus().is_empty();
        let gaps = if is_broad { gaps::gaps(system, tested.setup(), of_all_shards) } else { Vec::new() };
        let is_whole = !self.source.is_random() || self.folder.has_whole_search(&self.header, system)?;
        let rarer = &baseline.rarer(totals);
        let proof = proof::Runs::new(system, totals)
            .among(of_all_shards)
            .with_gaps(is_whole.then_some(&gaps))
            .with_failures(overview.violations() + rarer.len() as u64)
            .with_changed_files(self.folder.changed_files(&self.header, &|name| self.source.place(name))?)
            .proof();
        let status = if interrupt::happened() { exit::INTERRUPTED } else { proof.status };
        let setup = self.source.plan(0).unwrap_or_else(|unplanned| unplanned.recording);
        let summary = tested.system.backend.summary(&setup, &totals.coverage(), &totals.evidence);
        let summary = &[summary, crate::explored::lines(&totals.explored()), obligations::lines(obligations)].concat();
        let known = &self.header.identity.known;
        let conclusion = Conclusion {
            overview: &overview,
            totals,
            gaps: &gaps,
            rarer,
            is_whole,
            proof: &proof,
            obligations,
            summary,
            known,
            has_failed_setup,
            status,
        };
        // The report is the last line of `--json`, and comes even if the baseline cannot be written.
        let updated = baseline.update(system.name, totals, status == exit::PASSED);
        updated.iter().flatten().for_each(|note| self.reporter.note(note));
        self.reporter.report(&conclusion, self.shard);
        let mut cases = cases::cases(&overview, &proof, system.canary.is_some());
        cases.extend(rarer.iter().map(|(fact, sentence)| cases::of_rare_fact(fact, sentence)));
        server.report(TITLE, &reporter::text(&conclusion), &cases)?;
        updated.map(|_| status)
    }
}

/// Takes the results of runs, in the order in which they finish.
struct Results<'a> {
    folder: &'a Folder,
    header: &'a Header,
    source: &'a Source,
    pool: Pool,
    writer: &'a mut Writer,
    reporter: &'a Reporter,
}

impl Results<'_> {
    /// Writes a finished run to the disk, and reports it.
    fn add(&mut self, plan: &AnyPlan, mut done: Done) -> anyhow::Result<Option<SavedFailure>> {
        self.source.weigh(done.number, &mut done.result);
        let used = self.source.take_used_files(plan, &mut done.result);
        // The run must not count before the corpus knows its files.
        if self.writer.state.used.add(used, &|name| self.source.place(name)) {
            self.writer.checkpoint()?;
        }
        let is_failure = coverage::is_kept(done.result.verdict.class);
        let is_twice = !is_failure && !done.is_unconfirmed && self.pool.is_repeated(done.number);
        // A recording run has a seed of its own.
        let ran = Ran { seed: done.number, ..Ran::new(plan, &done.result, is_twice, &self.header.identity.known) };
        // The result without faults belongs to one plan, so a run that replaces the kept one needs its own. An error is
        // ignored here, because `keep` reports a corpus that cannot be read.
        let is_wanted = || self.folder.wants(plan, &done, self.header).unwrap_or(false);
        if ran.class.is_violation() && !ran.is_known && is_wanted() {
            done.blame = blame::find(&self.pool, plan, &done.result.verdict, &[])?;
        }
        let done = &done;
        let kept = match is_failure {
            false => None,
            true => match self.folder.keep(plan, done, self.header) {
                Ok(kept) => Some(kept),
                Err(error) => {
                    self.reporter.print_unsaved(plan, done);
                    return Err(error);
                }
            },
        };
        self.writer.add(&ran)?;
        self.reporter.ran((&ran, plan), done, kept.as_ref());
        Ok(kept)
    }
}
