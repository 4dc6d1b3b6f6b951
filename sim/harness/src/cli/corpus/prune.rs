//! `corpus prune`: removes resolved failures, and the damaged files that earlier commands renamed.
//!
//! New, ongoing, known and rare failures stay. A rare bug may still exist, and so may a resolved one. The command
//! therefore removes the last plan of a bug only if the evidence of a fix is as strong as `confirm` requires.

use std::{collections::BTreeMap, path::PathBuf};

use super::{NamedCorpus, print_notes};
use crate::{
    any::Systems,
    campaign::corpus::{
        directory::{CAMPAIGNS_DIR, Corpus, FAILURES_DIR, SHARDS_DIR},
        reader::{DAMAGED_EXTENSION, Reader, has_extension, list_dir},
        status::{ClassifiedFailure, Overview, Status},
    },
    cli::output,
    error::Refused,
    exit,
    questions::fix_confidence,
};

/// Arguments of `corpus prune`.
#[derive(clap::Args)]
pub struct Args {
    #[command(flatten)]
    corpus: NamedCorpus,
    /// Only shows what would be removed
    #[arg(long)]
    dry_run: bool,
}

/// Runs `corpus prune`, which deletes resolved failures and damaged files, and prints each path.
pub fn prune(systems: Systems, args: &Args) -> anyhow::Result<u8> {
    let corpus = Corpus::open(systems, &args.corpus.dir(systems)?)?;
    let lock = corpus.lock()?;
    let mut reader = Reader::read_only();
    let overview = Overview::read(&corpus, &mut reader)?;
    print_notes(&reader);

    let mut to_remove: Vec<PathBuf> = Vec::new();
    for group in group_by_cause(&overview.failures) {
        let retained = plan_to_retain(&group);
        if let Some(ClassifiedFailure { failure, sightings, .. }) = retained {
            let reason = sightings.luck_in_words();
            output::print(&format!(
                "kept {}, the last plan of its cause: it is absent, but {reason}\n",
                failure.dir.display()
            ));
        }
        for ClassifiedFailure { failure, status, .. } in group {
            let is_retained = retained.is_some_and(|retained| retained.failure.dir == failure.dir);
            if *status == Status::Resolved && !is_retained {
                to_remove.push(failure.dir.clone());
            }
        }
    }
    to_remove.extend(find_damaged_files(&corpus)?);

    for path in &to_remove {
        if !args.dry_run {
            let result = if path.is_dir() { std::fs::remove_dir_all(path) } else { std::fs::remove_file(path) };
            result.map_err(|error| Refused(format!("cannot remove {}: {error}", path.display())))?;
        }
        output::print(&format!("{} {}\n", if args.dry_run { "would remove" } else { "removed" }, path.display()));
    }
    if to_remove.is_empty() {
        output::print("nothing to remove\n");
    }
    drop(lock);
    Ok(exit::PASSED)
}

/// Lists the files and directories in a corpus that were renamed to `*.damaged`.
fn find_damaged_files(corpus: &Corpus) -> Result<Vec<PathBuf>, Refused> {
    let mut dirs = ["", FAILURES_DIR, SHARDS_DIR, CAMPAIGNS_DIR].map(|name| corpus.dir().join(name)).to_vec();
    dirs.extend(list_dir(&corpus.failures_dir())?.into_iter().filter(|path| path.is_dir()));

    let mut damaged = Vec::new();
    for dir in dirs {
        damaged.extend(list_dir(&dir)?.into_iter().filter(|path| has_extension(path, DAMAGED_EXTENSION)));
    }
    Ok(damaged)
}

/// Groups the failures that look like the same bug, because they have the same fingerprint and cause. If a failure's
/// cause is not known, all the step kinds, crash points and choices in its plan take the place of the cause.
fn group_by_cause(failures: &[ClassifiedFailure]) -> Vec<Vec<&ClassifiedFailure>> {
    let mut groups = BTreeMap::<_, Vec<&ClassifiedFailure>>::new();
    for classified in failures {
        let record = &classified.failure.record;
        let key = (&record.fingerprint, record.cause.as_ref().or(record.ingredients.as_ref()), &record.confirmed_parts);
        groups.entry(key).or_default().push(classified);
    }
    groups.into_values().collect()
}

/// Given the saved failures for one bug, returns the one with the smallest plan if it must survive pruning. A plan must
/// survive if all these failures are resolved, but too few seeds passed since to meet the stricter standard of
/// `confirm`.
fn plan_to_retain<'a>(group: &[&'a ClassifiedFailure]) -> Option<&'a ClassifiedFailure> {
    let all_resolved = group.iter().all(|classified| classified.status == Status::Resolved);
    let is_fix_uncertain = group.iter().any(|classified| classified.sightings.luck() > fix_confidence::FIXED_THRESHOLD);
    if !all_resolved || !is_fix_uncertain {
        return None;
    }
    group.iter().copied().min_by_key(|classified| classified.failure.smallest_plan().map(|plan| plan.body.steps.len()))
}
