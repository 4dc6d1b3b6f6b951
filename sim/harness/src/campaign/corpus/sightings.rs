//! Counts how often the campaigns in a corpus hit a saved failure's bug, and how many seeds passed since. These numbers
//! decide whether the failure counts as resolved.
//!
//! One fingerprint can stand for both a frequent bug and a rare one, and fixing the first says nothing about the
//! second. The counts therefore err on the side of "not fixed": the failure rate includes only the runs that certainly
//! hit this bug, and passes count only after the last campaign that may have hit it.

use super::{
    directory::CampaignSummary,
    failure::{CorpusFailure, FailureRecord},
};
use crate::{questions::fix_confidence::Sightings, verdict::Class};

/// Counts how many seeds hit a failure's bug, out of how many, and how many passed in later campaigns. All counts are
/// zero if no campaign certainly saw it.
///
/// `same_fingerprint` contains all saved failures with its fingerprint, and `campaigns` is sorted oldest first.
pub fn count(failure: &CorpusFailure, same_fingerprint: &[CorpusFailure], campaigns: &[&CampaignSummary]) -> Sightings {
    let record = &failure.record;
    let last_affected = campaigns
        .iter()
        .rposition(|summary| summary.still_fail.contains(&failure.still_fail_key()) || may_have_hit(record, summary));
    let Some(last_affected) = last_affected else { return Sightings::default() };
    let (until_last_affected, since) = campaigns.split_at(last_affected + 1);

    let hits_in = |summary: &CampaignSummary| count_certain_hits(record, same_fingerprint, summary);
    let Some(last_hit) = until_last_affected.iter().rfind(|summary| hits_in(summary) > 0) else {
        return Sightings::default();
    };
    // A failure rate predicts nothing for a campaign that generates other plans.
    let is_comparable = |summary: &CampaignSummary| summary.campaign.generates_same_plans(&last_hit.campaign);
    let passes =
        since.iter().filter(|summary| is_comparable(summary)).map(|summary| summary.totals.count(Class::Pass)).sum();

    // A partial fix may have lowered the rate in any campaign. So try starting the count at each campaign with a hit.
    // Then take the most cautious count: the one under which the later passes are most likely to be luck.
    let mut running_total = Sightings { passes, ..Sightings::default() };
    let mut candidates = Vec::new();
    for summary in until_last_affected.iter().rev().filter(|summary| is_comparable(summary)) {
        let hits = hits_in(summary);
        running_total.failures += hits;
        running_total.seeds += summary.seeds;
        if hits > 0 {
            candidates.push(running_total);
        }
    }
    candidates.into_iter().max_by(|one, other| one.luck().total_cmp(&other.luck())).unwrap_or_default()
}

/// Whether any seed of a campaign may have hit this failure's bug: it failed with the same fingerprint, and its plan
/// may have had every step, crash point and choice that the bug needs.
fn may_have_hit(record: &FailureRecord, summary: &CampaignSummary) -> bool {
    let Some(found) = summary.failures.get(&record.fingerprint) else { return false };
    let ruled_out = found.by_ingredients.iter().filter(|(ingredients, _)| !record.could_explain(ingredients));
    found.count > ruled_out.map(|(_, runs)| runs).sum()
}

/// Counts the seeds of a campaign that certainly hit this failure's bug. A seed is left out if its plan also has all
/// the steps and choices that a different bug in `same_fingerprint` needs.
fn count_certain_hits(record: &FailureRecord, same_fingerprint: &[CorpusFailure], summary: &CampaignSummary) -> u64 {
    let Some(found) = summary.failures.get(&record.fingerprint) else { return 0 };
    // If the record lists no possible causes, the fingerprint identifies the bug.
    let Some(own_ingredients) = &record.ingredients else { return found.count };

    let fits_another_cause = |ingredients: &[String]| {
        let mut others = same_fingerprint.iter().map(|other| &other.record);
        others.any(|other| other.cause.is_some() && other.cause != record.cause && other.could_explain(ingredients))
    };
    let is_this_bug = |ingredients: &[String]| match &record.cause {
        Some(_) => record.could_explain(ingredients) && !fits_another_cause(ingredients),
        None => ingredients == own_ingredients,
    };
    let hits: u64 =
        found.by_ingredients.iter().filter(|(ingredients, _)| is_this_bug(ingredients)).map(|(_, runs)| runs).sum();

    // The campaign that saved the failure hit it at least once.
    if record.campaign == summary.campaign.number { hits.max(1) } else { hits }
}
