//! `corpus merge`: copies the failures and the finished seeds of other corpora into one.
//!
//! If both corpora contain the same failure, the merge keeps the better original plan and the smaller shrunk plan.
//! Seeds are merged only if both campaigns have the same build and source of plans, and a seed that both ran counts
//! once. The source corpora are not modified, and repeating a merge changes nothing.
//!
//! If a failure cannot be copied, none of the seeds from its corpus are merged, because the target would then count
//! those seeds without containing their failure.

use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
};

use anyhow::Context;

use super::{CorpusArg, into_usage_error, print_notes};
use crate::{
    any::Systems,
    campaign::{
        corpus::{
            directory::Corpus,
            failure::{
                CorpusFailure, FailureRecord, ORIGINAL_PLAN_FILE, SHRUNK_PLAN_FILE, TEXT_REPORT_FILE, UNKNOWN_CAMPAIGN,
                is_dir_for_fingerprint,
            },
            header::Header,
            missing_shards,
            reader::{self, FORMAT_VERSION, Reader},
            shard_state::ShardState,
            status::Overview,
        },
        coverage::gaps,
        exit_status::{Assessment, Assessor},
        failure_text, save,
    },
    cli::{fuzz::baseline::Baseline, input, output},
    error::Refused,
    exit, obligations,
};

/// The text at the end of `corpus merge --help`, which explains the exit status.
const EXIT_STATUS_HELP: &str = "\
The exit status is that of `fuzz` for the merged campaign. If no run failed, it is 3 if a shard has no finished seed,
unless you pass --partial. A source of another build adds no seeds, and counts with its own status and its own missing
shards. The status is 2 if a failure cannot be copied.";

/// Arguments of `corpus merge`.
#[derive(clap::Args)]
#[command(after_help = EXIT_STATUS_HELP)]
pub struct Args {
    /// Corpora to copy from
    #[arg(value_name = "FROM", required = true)]
    from: Vec<PathBuf>,
    #[command(flatten)]
    corpus: CorpusArg,
    /// Accepts shards without a finished seed
    #[arg(long)]
    partial: bool,
    /// Requires a finished seed from every shard, which is the default
    #[arg(long, conflicts_with = "partial")]
    all_shards: bool,
}

/// Runs `corpus merge`, and returns the exit status of the merged campaign.
pub fn merge(systems: Systems, args: &Args) -> anyhow::Result<u8> {
    let sources = args.from.iter().map(|dir| Corpus::open(systems, dir)).collect::<Result<Vec<_>, _>>()?;
    let target = Corpus::create(systems, &args.corpus.corpus)?;
    for source in &sources {
        if input::is_same(source.dir(), target.dir()) {
            return Err(Refused(format!("{}: a corpus cannot be merged into itself", source.dir().display())).into());
        }
    }

    let lock = target.lock()?;
    let mut uncopied = Vec::new();
    let mut source_violations = 0;
    for source in &sources {
        // A source's violations count even if its seeds belong to another build.
        let overview = Overview::read(source, &mut Reader::read_only()).map_err(into_usage_error)?;
        source_violations += overview.open_violations();
        uncopied.extend(merge_corpus(&target, source).map_err(into_usage_error)?);
    }
    drop(lock);

    // The merged campaign says nothing about a source from another build, so such a source is assessed on its own.
    let mut incompatible = Vec::new();
    for source in &sources {
        if is_incompatible(&target, source).map_err(into_usage_error)? {
            incompatible.push(source);
        }
    }
    let mut status = exit::PASSED;
    if incompatible.len() < sources.len() {
        status = report_status(&target, source_violations, args)?;
    }
    for source in incompatible {
        output::print(&format!("{} alone, since it has another campaign:\n", source.dir().display()));
        let other_violations = 0;
        status = Assessment::worse_status(status, report_status(source, other_violations, args)?);
    }

    if uncopied.is_empty() {
        return Ok(status);
    }
    let dirs: String = uncopied.iter().map(|dir| format!("\n  in {}", dir.display())).collect();
    let remedy = "merge with the build that found them, or remove their directories";
    Err(Refused(format!("cannot copy failures, because none of their plans can be read; {remedy}{dirs}")).into())
}

/// Prints what the current campaign in a corpus tested across all its shards, and returns the exit status that `fuzz`
/// would give it. `other_violations` counts violations from other corpora, which also cause status 1 (violation).
fn report_status(corpus: &Corpus, other_violations: u64, args: &Args) -> anyhow::Result<u8> {
    let overview = Overview::read(corpus, &mut Reader::read_only())?;
    let system = overview.system;
    let totals = overview.summary.as_ref().map(|summary| summary.totals.clone()).unwrap_or_default();
    // `None` means that missing shards may still reach a feature. An empty list means that nothing must be reached.
    let gaps = match overview.summary.as_ref().map(|summary| &summary.campaign) {
        Some(header) if header.expects_full_coverage(system) => {
            if corpus.covers_whole_search(header, system)? {
                Some(gaps::find_without_system_file(system, &header.search.left_out, &totals))
            } else {
                None
            }
        }
        _ => Some(Vec::new()),
    };
    let missing = missing_shards::find(corpus)?;
    let is_random = overview.summary.as_ref().is_some_and(|summary| summary.campaign.expects_full_coverage(system));
    let baseline = if is_random && missing.is_empty() { Baseline::open_default(system)? } else { Baseline::Ignore };
    let rarer_facts = baseline.rarer_facts(&totals);
    let assessment = Assessor::new(system, &totals)
        .with_gaps(gaps.as_deref())
        .with_search(is_random && system.has_obligations())
        .with_other_failures(overview.open_violations() + other_violations + rarer_facts.len() as u64)
        .assess();

    let mut lines = crate::explored::summary_lines(&totals.explored());
    lines.extend(obligations::summary_lines(&totals.obligations(system)));
    // The lines about obligations may already include some of the reasons why the campaign is inconclusive.
    let mut reasons: Vec<String> = assessment.lines().lines().map(str::to_owned).collect();
    reasons.retain(|reason| !lines.contains(reason));
    lines.extend(reasons);
    lines.extend(rarer_facts.into_iter().map(|(_, message)| message));
    output::print(&failure_text::summary_lines(&lines, ""));
    if !overview.failures.is_empty() {
        output::print(&format!("failures: {}\n", overview.format_counts()));
    }

    output::print(&missing_shards::line(&missing));
    if !args.partial && !missing.is_empty() {
        output::print("the merge proves nothing without these shards; run them and merge again, or pass --partial\n");
        return Ok(Assessment::worse_status(assessment.status, exit::VOID));
    }
    Ok(assessment.status)
}

/// Merges the failures and seeds of one corpus into `target`, and prints a line about the result. Returns the
/// directories of the failures that could not be copied.
fn merge_corpus(target: &Corpus, source: &Corpus) -> anyhow::Result<Vec<PathBuf>> {
    let mut reader = Reader::read_only();
    let failures = source.failures(&mut reader)?;
    let mut new_failures = 0;
    for failure in &failures {
        if merge_failure(target, failure)? {
            new_failures += 1;
        }
    }

    let uncopied = find_uncopied(target, source, &failures)?;
    let seeds = match uncopied.len() {
        0 => merge_seeds(target, source, &mut reader)?,
        count => format!("{count} not copied, so no seeds added"),
    };
    print_notes(&reader);
    output::print(&format!(
        "{}: {} failures, {new_failures} of them new; {seeds}\n",
        source.dir().display(),
        failures.len()
    ));
    Ok(uncopied)
}

/// Returns the failure directories in `source` that the merge lost, because none of their plans is readable. `failures`
/// are the ones that could be loaded from `source`.
///
/// A failure without a readable plan is not lost if `target` has a failure with the same fingerprint, and that
/// fingerprint identifies a single bug.
fn find_uncopied(target: &Corpus, source: &Corpus, failures: &[CorpusFailure]) -> anyhow::Result<Vec<PathBuf>> {
    let mut missing_fingerprints: BTreeSet<String> =
        failures.iter().map(|failure| failure.record.fingerprint.clone()).collect();
    // The campaign's totals also list the fingerprints of failures whose records are damaged.
    if let Some(header) = source.current_campaign(&mut Reader::read_only())? {
        missing_fingerprints.extend(source.summarize(&header, &mut Reader::read_only())?.failures.into_keys());
    }
    let target_dirs = reader::list_dir(&target.failures_dir())?;
    missing_fingerprints.retain(|fingerprint| !target_dirs.iter().any(|dir| is_dir_for_fingerprint(dir, fingerprint)));

    let is_irreplaceable = |failure: &&CorpusFailure| failure.record.ingredients.is_some() && !failure.has_plan();
    let mut uncopied = reader::list_dir(&source.failures_dir())?;
    uncopied.retain(|dir| {
        missing_fingerprints.iter().any(|fingerprint| is_dir_for_fingerprint(dir, fingerprint))
            || failures.iter().filter(is_irreplaceable).any(|failure| failure.dir == *dir)
    });
    Ok(uncopied)
}

/// Copies a failure from another corpus into `target`, or updates the matching failure that is already there. Returns
/// whether it added a new directory.
fn merge_failure(target: &Corpus, incoming: &CorpusFailure) -> anyhow::Result<bool> {
    let mut reader = Reader::repairing();
    let same_fingerprint = target.failures_with_fingerprint(&incoming.record.fingerprint, &mut reader)?;
    print_notes(&reader);
    if let Some(existing) = same_fingerprint.iter().find(|saved| is_same_failure(&saved.record, &incoming.record)) {
        update_failure(target, existing, incoming)?;
        return Ok(false);
    }
    if !incoming.has_plan() {
        return Ok(false);
    }

    let dir = target.unused_failure_dir(&incoming.record, &same_fingerprint);
    let record =
        FailureRecord { first_campaign: UNKNOWN_CAMPAIGN, campaign: UNKNOWN_CAMPAIGN, ..incoming.record.clone() };
    target.create_failure_dir(&dir, |staging_dir| {
        copy_plans(incoming, staging_dir)?;
        CorpusFailure { dir: staging_dir.to_owned(), record, ..incoming.clone() }.save_record()
    })?;
    Ok(true)
}

/// Whether two saved failures with the same fingerprint belong in the same directory of a corpus. They always do if the
/// fingerprint identifies the bug. Otherwise each plan has its own directory, so both must come from the same build and
/// seed.
fn is_same_failure(one: &FailureRecord, other: &FailureRecord) -> bool {
    let is_same_run = one.build == other.build && one.seed == other.seed;
    one.ingredients == other.ingredients && (one.ingredients.is_none() || is_same_run)
}

/// Improves a failure in `target` with the same failure from another corpus. It takes over a better original plan, a
/// smaller shrunk plan, and the result of a replay that the target's campaign lacks.
fn update_failure(target: &Corpus, existing: &CorpusFailure, incoming: &CorpusFailure) -> anyhow::Result<()> {
    let mut merged = existing.clone();

    let is_better_original = existing.original.is_none()
        || (existing.record.build == incoming.record.build && existing.should_be_replaced_by(&incoming.record));
    if is_better_original && incoming.original.is_some() {
        copy_original(incoming, &existing.dir)?;
        merged.record = FailureRecord {
            first_campaign: existing.record.first_campaign,
            campaign: existing.record.campaign,
            shrunk: existing.record.shrunk.clone(),
            ..incoming.record.clone()
        };
    }

    let shrunk_steps = |failure: &CorpusFailure| match &failure.record.shrunk {
        Some(shrunk) if shrunk.error.is_none() => shrunk.plan_steps,
        _ => usize::MAX,
    };
    if shrunk_steps(incoming) < shrunk_steps(existing) {
        copy_file(incoming, SHRUNK_PLAN_FILE, &existing.dir)?;
        merged.record.shrunk.clone_from(&incoming.record.shrunk);
        merged.record.cause.clone_from(&incoming.record.cause);
    }

    if let Some(header) = target.current_campaign(&mut Reader::read_only())?
        && incoming.record.replay_result(&header.identity).is_some()
        && merged.record.replay_result(&header.identity).is_none()
        && merged.record.seed == incoming.record.seed
    {
        merged.record.replay.clone_from(&incoming.record.replay);
    }

    if merged.record != existing.record {
        merged.save_record()?;
    }
    Ok(())
}

/// Copies a failure's usable plans, and the text report of the original, to the directory `to`.
fn copy_plans(failure: &CorpusFailure, to: &Path) -> anyhow::Result<()> {
    if failure.original.is_some() {
        copy_original(failure, to)?;
    }
    if failure.shrunk.is_some() {
        copy_file(failure, SHRUNK_PLAN_FILE, to)?;
    }
    Ok(())
}

/// Copies a failure's original plan, and its text report and cut plan if it has them, to the directory `to`.
fn copy_original(failure: &CorpusFailure, to: &Path) -> anyhow::Result<()> {
    copy_file(failure, ORIGINAL_PLAN_FILE, to)?;
    for name in [TEXT_REPORT_FILE, save::CUT_PLAN_FILE] {
        if failure.dir.join(name).exists() {
            copy_file(failure, name, to)?;
        }
    }
    Ok(())
}

/// Atomically copies the text file `name` from a failure's directory to the directory `to`.
fn copy_file(failure: &CorpusFailure, name: &str, to: &Path) -> anyhow::Result<()> {
    let from = failure.dir.join(name);
    let bytes = std::fs::read(&from).with_context(|| format!("cannot read {}", from.display()))?;
    save::write_atomically(&to.join(name), &String::from_utf8_lossy(&bytes))
}

/// Whether the seeds of two corpora cannot be added up, because their campaigns differ in build, system or plans, or
/// used the same host file with different contents. False if either corpus has no campaign.
fn is_incompatible(target: &Corpus, source: &Corpus) -> anyhow::Result<bool> {
    let ours = target.current_campaign(&mut Reader::read_only())?;
    let theirs = source.current_campaign(&mut Reader::read_only())?;
    let (Some(ours), Some(theirs)) = (ours, theirs) else { return Ok(false) };
    Ok(ours.identity != theirs.identity || target.used_files(&ours)?.contradicts(&source.used_files(&theirs)?))
}

/// Adds the finished seeds of `source`, with their totals, to the campaign in `target`. A target without a campaign
/// adopts that of the source. Returns a phrase for the output, such as `12 seeds added`.
fn merge_seeds(target: &Corpus, source: &Corpus, reader: &mut Reader) -> anyhow::Result<String> {
    let Some(theirs) = source.current_campaign(reader)? else { return Ok("no seeds".to_owned()) };
    let ours = match target.current_campaign(&mut Reader::read_only())? {
        Some(ours) => ours,
        None => {
            let ours = Header { reenact_campaign: FORMAT_VERSION, number: 1, ..theirs.clone() };
            target.set_current_campaign(&ours)?;
            ours
        }
    };
    if is_incompatible(target, source)? {
        return Ok("seeds ignored, because they belong to another build or other plans".to_owned());
    }

    let mut added = 0;
    let mut ignored = 0;
    for state in source.shard_states(&theirs, reader)? {
        match merge_shard(target, &ours, &state)? {
            NewSeeds::Added(seeds) => added += seeds,
            NewSeeds::Ignored(seeds) => ignored += seeds,
        }
    }
    let ignored = match ignored {
        0 => String::new(),
        ignored => format!("; {ignored} ignored, because they are mixed with seeds that are known"),
    };
    Ok(format!("{added} seeds added{ignored}"))
}

/// Says how many seeds of a source shard were new to the target corpus, and whether the merge could count them.
enum NewSeeds {
    /// This many seeds were added to the target's totals.
    Added(u64),
    /// This many seeds were left out, because the shard's totals also include seeds that the target already counts.
    Ignored(u64),
}

/// Adds the finished seeds and totals of one shard (a subset of the seeds) from another corpus to the same shard of the
/// campaign `header` in `target`. No seed counts twice. Returns how many were new, and whether they could be added.
fn merge_shard(target: &Corpus, header: &Header, incoming: &ShardState) -> anyhow::Result<NewSeeds> {
    let (files, _lock) = target.lock_shard(header, incoming.shard)?;
    let mut other_shards = target.shard_states(header, &mut Reader::read_only())?;
    other_shards.retain(|other| other.shard != incoming.shard);
    let mut reader = Reader::repairing();
    let existing = files.read(&mut reader)?.filter(|existing| existing.campaign == *header);
    print_notes(&reader);
    let existing = existing.unwrap_or_else(|| ShardState::new(header.clone(), incoming.shard));

    let in_same_shard = existing.count_common_seeds(incoming);
    let in_other_shards: u64 = other_shards.iter().map(|other| other.count_common_seeds(incoming)).sum();
    let new_seeds = incoming.finished.len().saturating_sub(in_same_shard + in_other_shards);
    if new_seeds == 0 {
        return Ok(NewSeeds::Added(0));
    }
    // Totals can be added but not subtracted. So the incoming seeds must either all be new, or include every seed of
    // the existing state, which can then be replaced.
    let overlaps_partly = in_same_shard > 0 && in_same_shard < existing.finished.len();
    if in_other_shards > 0 || overlaps_partly {
        return Ok(NewSeeds::Ignored(new_seeds));
    }

    let merged = if in_same_shard > 0 {
        ShardState { campaign: header.clone(), ..incoming.clone() }
    } else {
        let mut merged = existing;
        merged.merge(incoming);
        merged
    };
    reader::write_json(&files.state, &merged)?;
    Ok(NewSeeds::Added(new_seeds))
}
