//! `fuzz`: runs a campaign of random plans, and saves, groups and shrinks the failures.
//!
//! A seed counts as finished only once its failure is on disk and its run is in the journal. So if the process is
//! killed at any time, no failure is lost, and the same command resumes the campaign.
//!
//! If the system has a *canary*, a plan that must fail, the campaign runs that first. If it passes, this build cannot
//! detect failures, and the campaign stops.
//!
//! | module | contents |
//! |---|---|
//! | `source` | provides the plan for each seed |
//! | `replays` | replays the failures of earlier campaigns |
//! | `shrinking` | shrinks the failures of this campaign |
//! | `baseline` | detects kinds of events that became much rarer than in an earlier campaign |
//! | `reporter` | prints progress and results, as text or JSON |
//! | `cases` | turns the results into test cases for CI servers |

pub(super) mod baseline;
mod cases;
mod replays;
mod reporter;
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
    reporter::{FinalReport, Reporter},
    source::PlanSource,
};
use crate::{
    any::{AnyPlan, Search, Systems},
    campaign::{
        corpus::{
            directory::{CampaignRequest, Corpus},
            duplicates,
            header::Header,
            placement::{Novelty, SaveOutcome},
            reader::Reader,
            shard_state::{ShardState, ShardWriter},
            status::Overview,
        },
        coverage::{self, RunRecord, gaps},
        exit_status,
        planned::PlanRunner,
        shard::Shard,
    },
    cli::{
        corpus::{self, into_usage_error},
        focus::{Focus, Until},
        input,
        known::Known,
        output::server::{self, Server},
        run::PoolArgs,
        seeds::Seeds,
        tested::Paths,
    },
    error::Refused,
    exit,
    experiment::{Answer, Experiment},
    obligations,
    pool::{FinishedJob, Pool, interrupt},
    questions::diagnosis,
    verdict::Class,
};

/// A campaign repeats about one in this many runs in a second process even if they pass, to check determinism.
const SPOT_CHECK_ONE_IN: u64 = 20;

/// To check that this build can detect failures, a campaign first runs a plan that must fail (the canary), with up to
/// this many seeds. One failure is enough.
const CANARY_SEEDS: u64 = 3;

/// A campaign that has not met a declaration goes on with this many seeds at a time.
const FURTHER_SEEDS: u64 = 4;

/// The largest `--seeds` range whose remaining seeds are counted for a progress bar. A larger one gets a spinner.
const PROGRESS_BAR_SEEDS_MAX: u64 = 10_000_000;

/// The heading of the campaign's job summary on a CI server.
const CI_SUMMARY_TITLE: &str = "Reenact: campaign";

/// The text below the options in `fuzz --help`. It explains resuming, shrinking and the exit statuses.
const AFTER_HELP: &str = "\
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
       unarmed, none passed, a used file has changed, or known failures ended most runs; or something that the test
       declares cannot be checked, or never ran in a campaign as large as a default `run`;
       or 200 runs of random plans never reached some knob, fault, kind of step or assertion, for which the shards of a
       system file count only together
  4    no seed was left to run
  130  interrupted";

/// Arguments of `fuzz`.
#[derive(clap::Args)]
#[command(after_help = AFTER_HELP)]
pub struct Args {
    /// Tests the installed programs of this system file
    #[arg(value_name = "SYSTEM.toml")]
    system: Option<PathBuf>,
    /// Starts no new runs after this much wall-clock time [default: until interrupted]
    #[arg(long, value_name = "M", value_parser = parse_minutes, conflicts_with = "seeds")]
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
    /// Also shows what the runs did and checked, and what they never reached
    #[arg(short, long)]
    verbose: bool,
    /// Prints one JSON object per line
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    server: server::Args,
    /// Replaces the canary, to test that a campaign notices one that passes
    #[arg(long, value_name = "FILE.toml", hide = true)]
    canary: Option<PathBuf>,
}

/// Parses the value of `--minutes`, a positive number that may have a fraction.
fn parse_minutes(text: &str) -> Result<Duration, String> {
    let minutes = text.parse::<f64>().map_err(|_| format!("`{text}` is not a number of minutes"))?;
    if !(minutes > 0.0 && minutes < 1e9) {
        return Err("the time must be more than zero and less than a billion minutes".to_owned());
    }
    Ok(Duration::from_secs_f64(minutes * 60.0))
}

/// Runs the `fuzz` command: starts or resumes a campaign, prints its results, and returns the exit status.
pub fn fuzz(systems: Systems, args: Args) -> anyhow::Result<u8> {
    let shard = resolve_shard(args.shard.as_deref())?;
    let source = PlanSource::new(systems, args.system.as_deref(), &args.paths, &args.plan, &args.defect)?
        .with_focus(&args.focus)?
        .with_known(systems, &args.known)?;
    let system = source.tested.system;
    let server = args.server.server()?;
    let baseline = args.baseline.open(&source, shard)?;
    interrupt::listen()?;
    let reporter = Reporter::new(args.json, args.verbose);

    let corpus = Corpus::create(systems, &corpus::resolve_dir(args.corpus.as_deref(), args.system.as_deref()))?;
    let mut reader = Reader::repairing();
    let opened = open_campaign(&corpus, &source, shard, args.new_build, &mut reader);
    // Report the damaged files even if opening failed, because they may have been renamed.
    reporter.notes(&reader.notes);
    let (header, writer) = opened.map_err(into_usage_error)?;

    let mut pool =
        Pool { spot_check_one_in: SPOT_CHECK_ONE_IN, collect_report: true, ..args.pool.confirming_pool(system) };
    if let Some(setup) = source.setup() {
        pool = pool.with_directory_listing(setup);
    }
    reporter.started(&corpus, &header, shard, writer.state.finished.len());
    let mut campaign = Campaign { corpus, header, shard, source, pool, writer, reporter };

    let canary = match (&args.canary, system.canary) {
        (Some(file), _) => Some(input::any_plan_file(systems, file)?),
        (None, Some(text)) => Some(system.typed.parse(system, text).context("the canary is invalid")?),
        (None, None) => None,
    };
    if let Some(canary) = canary
        && !campaign.canary_fails(&canary)?
        && !interrupt::happened()
    {
        campaign.reporter.canary_passed();
        let canary_failed = false;
        server.report(CI_SUMMARY_TITLE, "The canary passed.", &[cases::for_canary(canary_failed)])?;
        return Ok(exit::VOID);
    }

    replays::replay_saved_failures(&mut campaign).map_err(into_usage_error)?;
    let shrink_budget = if args.no_shrink { None } else { Some(Duration::from_secs(args.shrink_seconds)) };
    let limits = Limits { seeds: args.seeds, time: args.minutes, until: &args.until, shrink_budget };
    let setup_failed = campaign.run(&limits)?;
    let mut latest = args.seeds;
    let (began, overtime) = (Instant::now(), args.minutes.map(|time| time * obligations::EXTRA_BUDGETS as u32));
    while let Some(seeds) = campaign.further_seeds(latest)
        && overtime.is_none_or(|time| began.elapsed() < time)
    {
        latest = Some(seeds);
        let time = overtime.map(|time| time.saturating_sub(began.elapsed()));
        campaign.run(&Limits { seeds: latest, time, ..limits })?;
    }
    if let Some(budget) = shrink_budget {
        shrinking::shrink_pending(&campaign, budget, usize::MAX).map_err(into_usage_error)?;
    }
    campaign.conclude(&server, &baseline, setup_failed)
}

/// Returns the shard that the value of `--shard` selects. Without that option, there is a single shard with all seeds.
fn resolve_shard(option: Option<&str>) -> Result<Shard, Refused> {
    match option {
        None => Ok(Shard::default()),
        Some("auto") => Shard::from_env(|name| std::env::var(name).ok()).map_err(Refused),
        Some(text) => text.parse().map_err(|error| Refused(format!("--shard: {error}"))),
    }
}

/// Starts or resumes the campaign for `source` under the corpus lock. Returns the campaign's description, and the
/// writer that records the seeds which this process finishes. `new_build` allows replacing a campaign that has a
/// different build or plans.
fn open_campaign(
    corpus: &Corpus,
    source: &PlanSource,
    shard: Shard,
    new_build: bool,
    reader: &mut Reader,
) -> anyhow::Result<(Header, ShardWriter)> {
    let lock = corpus.lock()?;
    let request = CampaignRequest {
        identity: source.identity(),
        search: source.describe_search(),
        locate_file: &|name| source.locate_file(name),
    };
    let header = corpus.start_or_resume(&request, new_build, &lock, reader)?;
    // Reading the failures renames the damaged ones, which is safe only while the lock keeps other processes out.
    corpus.failures(reader)?;
    let writer = corpus.open_shard(&header, shard, reader)?;
    Ok((header, writer))
}

/// The state of a running `fuzz` command, which runs one shard (a subset of the seeds) of a campaign.
struct Campaign {
    /// The directory in which failures and progress are saved.
    corpus: Corpus,
    /// The campaign's number and identity, as stored in the corpus.
    header: Header,
    /// The subset of the seeds that this process runs.
    shard: Shard,
    /// Provides the plan for each seed.
    source: PlanSource,
    pool: Pool,
    /// Records this shard's finished seeds in the corpus.
    writer: ShardWriter,
    reporter: Reporter,
}

/// The command-line options that decide when a campaign stops, and how long it spends on shrinking.
struct Limits<'a> {
    /// The range from `--seeds`. Without it, the campaign continues after the previous one and has no last seed.
    seeds: Option<Seeds>,
    /// The wall-clock time from `--minutes`, after which no new run starts.
    time: Option<Duration>,
    /// The `--until` option, which stops the campaign at the first failure whose report contains a given text.
    until: &'a Until,
    /// The wall-clock time for shrinking one failure, or `None` with `--no-shrink`.
    shrink_budget: Option<Duration>,
}

/// Tracks whether a campaign should start another run, pause to shrink a failure, or stop. The pool's threads consult
/// it while the main thread updates it, hence the atomics.
struct Pacing {
    /// When this process began to run seeds.
    started: Instant,
    /// The wall-clock time after which no new run starts.
    time_limit: Option<Duration>,
    /// The wall-clock time spent on shrinking since `started`.
    time_shrinking: Duration,
    /// Whether the corpus may contain a failure that is waiting to be shrunk.
    has_failure_to_shrink: AtomicBool,
    /// Whether a run found the failure that `--until` describes.
    is_until_reached: AtomicBool,
}

impl Pacing {
    /// Whether the campaign should start no more runs, because it found the failure that `--until` describes, or
    /// `--minutes` ran out.
    fn is_over(&self) -> bool {
        self.is_until_reached.load(Ordering::Relaxed)
            || self.time_limit.is_some_and(|limit| self.started.elapsed() >= limit)
    }

    /// Whether to pause the runs and shrink a failure. Shrinking finds no new bugs, so it is postponed while it has
    /// taken more than half of the time.
    fn should_shrink(&self) -> bool {
        self.has_failure_to_shrink.load(Ordering::Relaxed) && 2 * self.time_shrinking <= self.started.elapsed()
    }
}

impl Campaign {
    /// Runs the canary, a plan that must fail, and returns whether any of [`CANARY_SEEDS`] seeds gave a violation.
    fn canary_fails(&self, canary: &AnyPlan) -> anyhow::Result<bool> {
        // The first seed nearly always fails, so other workers would only waste time.
        let mut experiment = Experiment::for_report(&Pool { workers: 1, ..self.pool });
        let variants = (1..=CANARY_SEEDS).map(|seed| AnyPlan { seed, ..canary.clone() });
        Ok(experiment.first(variants, |answer, _| answer == Answer::Other)?.is_ok())
    }

    /// Runs this shard's remaining seeds until a limit is reached, and pauses now and then to shrink a new failure.
    /// Returns `true` if it stopped early because the system's setup failed in the first run.
    fn run(&mut self, limits: &Limits<'_>) -> anyhow::Result<bool> {
        let mut pacing = Pacing {
            started: Instant::now(),
            time_limit: limits.time,
            time_shrinking: Duration::ZERO,
            // An earlier process may have left failures to shrink.
            has_failure_to_shrink: AtomicBool::new(limits.shrink_budget.is_some()),
            is_until_reached: AtomicBool::new(false),
        };

        // Earlier processes may have used another shard count in this corpus, and so finished some of our seeds.
        let mut other_shards = self.corpus.shard_states(&self.header, &mut Reader::read_only())?;
        other_shards.retain(|state| state.shard != self.shard);

        // Once any run of the campaign has reached a verdict, the setup is known to work.
        let has_verdict = |state: &ShardState| state.totals.runs > state.totals.count(Class::Harness);
        let is_setup_untested =
            self.pool.system.needs_system_file && !other_shards.iter().chain([&self.writer.state]).any(has_verdict);
        let runs_before = self.writer.state.totals.runs;

        loop {
            let stop_if_setup_fails = is_setup_untested && self.writer.state.totals.runs == runs_before;
            let setup_failed = self.run_batch(limits, &pacing, &other_shards, stop_if_setup_fails)?;
            let Some(budget) = limits.shrink_budget else { return Ok(setup_failed) };
            if setup_failed || pacing.is_over() || interrupt::happened() || !pacing.should_shrink() {
                return Ok(setup_failed);
            }

            let shrinking_started = Instant::now();
            let failures_max = 1;
            let has_more = shrinking::shrink_pending(self, budget, failures_max).map_err(into_usage_error)?;
            pacing.has_failure_to_shrink.store(has_more, Ordering::Relaxed);
            pacing.time_shrinking += shrinking_started.elapsed();
        }
    }

    /// Returns the next few seeds after `chosen` if the campaign has a declaration left to meet, and a budget for it.
    /// A shard gets none, because another one may meet it.
    fn further_seeds(&self, chosen: Option<Seeds>) -> Option<Seeds> {
        let (system, state) = (self.source.tested.system, &self.writer.state);
        let is_search = self.expects_full_coverage() && system.has_obligations();
        let goes_on = self.shard.count == 1
            && is_search
            && !interrupt::happened()
            && state.totals.default_searches() <= obligations::EXTRA_BUDGETS
            && exit_status::Assessor::new(system, &state.totals).with_search(true).assess().awaits_declarations();
        let start = chosen.map_or(self.header.first_seed, |seeds| seeds.last.saturating_add(1));
        let first = (start..u64::MAX).find(|seed| !state.has_finished(*seed)).filter(|_| goes_on)?;
        Some(Seeds { first, last: first.checked_add(FURTHER_SEEDS - 1)? })
    }

    /// `--focus` leaves out most steps on purpose.
    fn expects_full_coverage(&self) -> bool {
        self.source.is_random() && self.source.tested.focus().is_empty()
    }

    /// Runs and records the seeds that no shard has finished, until none is left or `pacing` says to stop or to shrink.
    /// Returns `true` if it stopped early because the system's setup failed in the first run.
    fn run_batch(
        &mut self,
        limits: &Limits<'_>,
        pacing: &Pacing,
        other_shards: &[ShardState],
        stop_if_setup_fails: bool,
    ) -> anyhow::Result<bool> {
        let Seeds { first, last } = limits.seeds.unwrap_or(Seeds { first: self.header.first_seed, last: u64::MAX });
        // The pool's threads pick seeds from a copy of the state, because this thread keeps changing the original.
        let state_before = self.writer.state.clone();
        let retries = self.writer.retries.clone();
        let is_finished = |seed: u64| {
            (state_before.has_finished(seed) && !retries.contains(&seed))
                || other_shards.iter().any(|state| state.has_finished(seed))
        };
        let remaining_seeds = || self.shard.seeds(first, last).filter(|seed| !is_finished(*seed));
        let is_countable = limits.seeds.is_some() && last - first < PROGRESS_BAR_SEEDS_MAX;
        self.reporter.start_progress(is_countable.then(|| remaining_seeds().count() as u64));

        let runner = PlanRunner {
            pool: self.pool,
            without_hash: !self.reporter.prints_hashes(),
            generate_plan: &|seed| self.source.plan(seed),
            generator: &|| self.source.generator(),
            scenario_and_seed: &|seed| (self.pool.system.swarm(), seed),
            will_keep: &|plan, done| {
                limits.until.may_be_reached(&self.header.identity.known, plan, done)
                    || self.corpus.would_save(plan, done, &self.header).unwrap_or(true)
                    || duplicates::deserves_second_run(plan, done, &self.header.identity.known)
            },
            stop_if_setup_fails,
            is_ordered: limits.until.is_given(),
        };
        let mut handler = ResultHandler {
            corpus: &self.corpus,
            header: &self.header,
            source: &self.source,
            pool: self.pool,
            writer: &mut self.writer,
            reporter: &self.reporter,
        };
        let mut seeds = remaining_seeds().take_while(|_| !pacing.is_over() && !pacing.should_shrink());
        let mut save_error = None;
        let setup_failed = runner.run(&mut seeds, &mut |plan, done| {
            if limits.until.is_reached(&self.header.identity.known, &plan, &done) {
                pacing.is_until_reached.store(true, Ordering::Relaxed);
            }
            match handler.handle(&plan, done) {
                Ok(Some(saved)) if saved.novelty == Novelty::New && limits.shrink_budget.is_some() => {
                    pacing.has_failure_to_shrink.store(true, Ordering::Relaxed);
                }
                Ok(_) => {}
                Err(error) => save_error = Some(error),
            }
            if save_error.is_some() || pacing.is_until_reached.load(Ordering::Relaxed) {
                return ControlFlow::Break(());
            }
            ControlFlow::Continue(())
        })?;
        self.reporter.finish_progress();

        if let Some(error) = save_error {
            return Err(into_usage_error(error));
        }
        self.writer.checkpoint().map_err(into_usage_error)?;
        Ok(setup_failed)
    }

    /// Prints the final report, writes the results for CI servers, and returns the exit status. With
    /// `--update-baseline`, it also saves how often each kind of event occurred. All of these cover the whole campaign
    /// so far, not just the runs of this process.
    fn conclude(&self, server: &Server, baseline: &Baseline, setup_failed: bool) -> anyhow::Result<u8> {
        let tested = &self.source.tested;
        let system = tested.system;
        let mut reader = Reader::read_only();
        let overview = Overview::read(&self.corpus, &mut reader).map_err(into_usage_error)?;
        self.reporter.notes(&reader.notes);

        // A shard reports only its own runs, whereas an unsharded process reports all runs in the corpus.
        let totals = match &overview.summary {
            Some(summary) if self.shard.count == 1 => &summary.totals,
            _ => &self.writer.state.totals,
        };
        let campaign_totals = overview.summary.as_ref().map_or(totals, |summary| &summary.totals);
        let obligations = campaign_totals.obligations(system);
        let expects_full_coverage = self.expects_full_coverage();
        let gaps = if expects_full_coverage { gaps::find(system, tested.setup(), campaign_totals) } else { Vec::new() };
        let is_whole_search = !self.source.is_random() || self.corpus.covers_whole_search(&self.header, system)?;
        let rarer_facts = baseline.rarer_facts(totals);

        let assessment = exit_status::Assessor::new(system, totals)
            .with_campaign_totals(campaign_totals)
            .with_gaps(is_whole_search.then_some(&gaps))
            .with_search(expects_full_coverage && system.has_obligations())
            .with_other_failures(overview.open_violations() + rarer_facts.len() as u64)
            .with_changed_files(self.corpus.changed_files(&self.header, &|name| self.source.locate_file(name))?)
            .assess();
        let status = if interrupt::happened() { exit::INTERRUPTED } else { assessment.status };

        // The summary needs only the system file, which every plan contains, so the plan of any seed will do.
        let setup = self.source.plan(0).unwrap_or_else(|unplanned| unplanned.recording);
        let mut summary_lines = system.backend.summary(&setup, &totals.coverage(), &totals.evidence);
        summary_lines.extend(crate::explored::summary_lines(&totals.explored()));
        summary_lines.extend(obligations::summary_lines(&obligations));
        let report = FinalReport {
            overview: &overview,
            totals,
            gaps: &gaps,
            rarer_facts: &rarer_facts,
            is_whole_search,
            assessment: &assessment,
            obligations: &obligations,
            summary_lines: &summary_lines,
            known: &self.header.identity.known,
            setup_failed,
            status,
        };

        // The report must be the last line of `--json`, and must appear even if the baseline cannot be written.
        let baseline_update = baseline.update(system.name, totals, status == exit::PASSED);
        if let Ok(Some(note)) = &baseline_update {
            self.reporter.note(note);
        }
        self.reporter.final_report(&report, self.shard);

        let mut cases = cases::for_campaign(&overview, &assessment, system.canary.is_some());
        cases.extend(rarer_facts.iter().map(|(fact, message)| cases::for_rarer_fact(fact, message)));
        server.report(CI_SUMMARY_TITLE, &report.to_text(), &cases)?;
        baseline_update?;
        Ok(status)
    }
}

/// Saves and reports a campaign's runs as they finish. It borrows individual fields of [`Campaign`], so that it can
/// update the shard while the pool's threads generate plans.
struct ResultHandler<'a> {
    corpus: &'a Corpus,
    header: &'a Header,
    source: &'a PlanSource,
    pool: Pool,
    writer: &'a mut ShardWriter,
    reporter: &'a Reporter,
}

impl ResultHandler<'_> {
    /// Processes a finished run: saves its failure if it has one, then marks its seed as finished, and then reports it.
    /// Returns what the corpus did with the failure, or `None` if there was none.
    fn handle(&mut self, plan: &AnyPlan, mut done: FinishedJob) -> anyhow::Result<Option<SaveOutcome>> {
        // If generating the plan failed, `plan` is that of a recording run, with another seed. So go by the job number.
        let seed = done.number;
        self.source.validate_pass(seed, &mut done.result);

        // The run must not count until the corpus has recorded the files that it used.
        let used_files = self.source.take_used_files(plan, &mut done.result);
        let has_new_files = self.writer.state.used_files.add(used_files, &|name| self.source.locate_file(name));
        if has_new_files {
            self.writer.checkpoint()?;
        }

        let is_failure = coverage::should_save(done.result.verdict.class);
        let is_spot_checked = !is_failure && !done.is_unconfirmed && self.pool.is_spot_checked(seed);
        let run =
            RunRecord { seed, is_spot_checked, ..RunRecord::new(plan, &done.result, &self.header.identity.known) };

        // Every plan that gets saved needs its own experiments, even if it replaces another. An unreadable
        // corpus is ignored here, because saving reports it.
        if run.class.is_violation()
            && !run.is_known
            && self.corpus.would_save(plan, &done, self.header).unwrap_or(false)
        {
            let fingerprint = &done.result.verdict.fingerprint;
            let is_first = !self.writer.state.failures.contains_key(fingerprint);
            let search = if is_first { Search::Thorough } else { Search::Guess };
            diagnosis::diagnose(&self.pool, plan, &mut done, search)?;
        }

        let saved = if is_failure { Some(self.save_failure(plan, &done)?) } else { None };
        self.writer.add(&run)?;
        self.reporter.run_finished(&run, plan, &done, saved.as_ref());
        Ok(saved)
    }

    /// Offers a failing run to the corpus. If saving fails, this prints its report and plan, so that they are not lost.
    fn save_failure(&self, plan: &AnyPlan, done: &FinishedJob) -> anyhow::Result<SaveOutcome> {
        let saved = self.corpus.save_run(plan, done, self.header);
        if saved.is_err() {
            self.reporter.print_unsaved(plan, done);
        }
        saved
    }
}
