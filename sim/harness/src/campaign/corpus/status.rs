//! Classifies each failure in a corpus as new, ongoing, known, rare or resolved.
//!
//! A failure still exists if a seed of the current campaign hit it, or if its saved plan still fails. To be resolved,
//! its plan must pass under the conditions of the original failure. In addition, enough seeds must have passed since,
//! so that [luck](crate::questions::fix_confidence) is an unlikely explanation. A failure that is neither is rare.

use serde::Serialize;
use serde_json::json;

use super::{
    directory::{CampaignSummary, Corpus},
    failure::{CorpusFailure, ReplayResult, UNKNOWN_CAMPAIGN},
    reader::Reader,
    sightings,
};
use crate::{
    any::AnySystem,
    known,
    questions::fix_confidence::{self, Sightings},
};

/// The status of a saved failure, as far as the current campaign can tell. Lists are sorted in this order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Status {
    /// The current campaign is the first to find the failure.
    New,
    /// An earlier campaign found the failure, and it still exists.
    Ongoing,
    /// The failure still exists, but the user tolerates it with a `known` entry or `--known`.
    Known,
    /// The failure did not occur again, but too few seeds ran to call it resolved, or its replay proved nothing.
    Rare,
    /// The failure did not occur again, although at its earlier rate it should have.
    Resolved,
}

impl Status {
    /// Every status, in the order in which reports list them.
    pub const ALL: [Self; 5] = [Self::New, Self::Ongoing, Self::Known, Self::Rare, Self::Resolved];

    /// Returns the word that reports print for this status.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::New => "new",
            Self::Ongoing => "ongoing",
            Self::Known => known::KNOWN,
            Self::Rare => "rare",
            Self::Resolved => "resolved",
        }
    }

    /// Whether the failure needs the user's attention: it still exists, and is not listed as known.
    pub fn is_open(self) -> bool {
        matches!(self, Self::New | Self::Ongoing)
    }
}

/// A saved failure, with its status (new, resolved and so on) and the counts that the status is based on.
#[derive(Clone)]
pub struct ClassifiedFailure {
    pub failure: CorpusFailure,
    pub status: Status,
    /// The number of seeds in the current campaign that failed with this fingerprint, whatever their cause.
    pub count: u64,
    /// How often campaigns hit this particular bug, and how many seeds passed since.
    pub sightings: Sightings,
}

impl ClassifiedFailure {
    /// Whether two failures have the same status and the same confirmed cause. If either lacks one, they must have the
    /// same fingerprint, and need the same steps and choices.
    pub fn is_same_bug(&self, other: &Self) -> bool {
        let (ours, theirs) = (&self.failure.record, &other.failure.record);
        let has_same_cause = match (&ours.confirmed_cause, &theirs.confirmed_cause) {
            (Some(ours), Some(theirs)) => ours == theirs,
            _ => ours.label() == theirs.label() && ours.is_cause_pending() == theirs.is_cause_pending(),
        };
        self.status == other.status && has_same_cause
    }

    /// Returns the failure's entry in the `failures` array that `fuzz --json` and `corpus list --json` print.
    pub fn as_json(&self) -> serde_json::Value {
        json!({
            "status": self.status,
            "count": self.count,
            "sightings": self.sightings,
            "folder": self.failure.dir,
            "failure": self.failure.record,
        })
    }
}

/// A snapshot of a corpus for reporting: all failures with their statuses, and the totals of the current campaign.
pub struct Overview {
    /// The system that the corpus tests. If neither the campaign nor a plan names one, this is the default system.
    pub system: &'static AnySystem,
    /// The results of the current campaign, or `None` if the corpus has no campaign.
    pub summary: Option<CampaignSummary>,
    /// The saved failures, sorted by status (new ones first), then by fingerprint and cause.
    pub failures: Vec<ClassifiedFailure>,
}

impl Overview {
    /// Reads a corpus and classifies its failures. This needs no lock, so campaigns may keep writing meanwhile.
    pub fn read(corpus: &Corpus, reader: &mut Reader) -> anyhow::Result<Self> {
        let header = corpus.current_campaign(reader)?;
        let summary = header.as_ref().map(|header| corpus.summarize(header, reader)).transpose()?;
        let earlier = corpus.earlier_summaries(reader)?;

        let mut failures = classify_all(corpus.failures(reader)?, summary.as_ref(), &earlier);
        failures.sort_by_cached_key(|classified| {
            let record = &classified.failure.record;
            (classified.status, record.fingerprint.clone(), record.is_cause_pending(), record.cause.clone())
        });

        let system = header
            .and_then(|header| header.identity.system(corpus.systems))
            .or_else(|| failures.iter().find_map(|classified| Some(classified.failure.smallest_plan()?.system)))
            .unwrap_or(corpus.systems.first());
        Ok(Self { system, summary, failures })
    }

    /// Groups the failures that look like one bug. Returns the failure with the smallest plan from each group, together
    /// with the size of the group.
    pub fn distinct_bugs(&self) -> Vec<(&ClassifiedFailure, u64)> {
        let plan_steps = |classified: &&ClassifiedFailure| {
            classified.failure.smallest_plan().map_or(usize::MAX, |plan| plan.body.steps.len())
        };
        let mut groups: Vec<Vec<&ClassifiedFailure>> = Vec::new();
        for failure in &self.failures {
            match groups.iter_mut().find(|group| group.iter().all(|member| member.is_same_bug(failure))) {
                Some(group) => group.push(failure),
                None => groups.push(vec![failure]),
            }
        }
        groups
            .iter()
            .filter_map(|group| Some((group.iter().copied().min_by_key(plan_steps)?, group.len() as u64)))
            .collect()
    }

    /// Returns the number of saved violations that are new or ongoing, and so make the campaign fail.
    pub fn open_violations(&self) -> u64 {
        let open = self.failures.iter().filter(|classified| classified.status.is_open());
        open.filter(|classified| classified.failure.record.class.is_violation()).count() as u64
    }

    /// Returns the number of distinct bugs per status, as in `1 new, 0 ongoing, 0 rare, 2 resolved`. Known failures are
    /// mentioned only if there are any.
    pub fn format_counts(&self) -> String {
        let bugs = self.distinct_bugs();
        let mut parts = Vec::new();
        for status in Status::ALL {
            let count = bugs.iter().filter(|(bug, _)| bug.status == status).count();
            if status != Status::Known || count > 0 {
                parts.push(format!("{count} {}", status.as_str()));
            }
        }
        parts.join(", ")
    }
}

/// Determines the status of every failure, and returns them sorted by fingerprint. Without a `current` campaign, all of
/// them are rare.
fn classify_all(
    mut failures: Vec<CorpusFailure>,
    current: Option<&CampaignSummary>,
    earlier: &[CampaignSummary],
) -> Vec<ClassifiedFailure> {
    failures.sort_by(|one, other| one.record.fingerprint.cmp(&other.record.fingerprint));
    let campaigns: Vec<&CampaignSummary> = earlier.iter().chain(current).collect();

    let mut classified = Vec::new();
    for same_fingerprint in failures.chunk_by(|one, other| one.record.fingerprint == other.record.fingerprint) {
        for failure in same_fingerprint {
            let sightings = sightings::count(failure, same_fingerprint, &campaigns);
            let status = match current {
                Some(current) => classify(failure, same_fingerprint, sightings, current, earlier),
                None => Status::Rare,
            };
            let count = current.map_or(0, |current| seeds_with_fingerprint(failure, current));
            classified.push(ClassifiedFailure { failure: failure.clone(), status, count, sightings });
        }
    }
    classified
}

/// Determines whether one saved failure is new, ongoing, known, rare or resolved in the `current` campaign.
/// `same_fingerprint` holds all saved failures with its fingerprint, and `sightings` says how often its bug was hit and
/// how many seeds passed since.
fn classify(
    failure: &CorpusFailure,
    same_fingerprint: &[CorpusFailure],
    sightings: Sightings,
    current: &CampaignSummary,
    earlier: &[CampaignSummary],
) -> Status {
    let record = &failure.record;
    let exists = still_exists(failure, current);
    let may_exist = exists || seeds_with_fingerprint(failure, current) > 0;
    if may_exist && record.is_known(&current.campaign.identity.known) {
        return Status::Known;
    }
    if exists {
        return if is_new(failure, current, earlier) { Status::New } else { Status::Ongoing };
    }

    // The bug is not resolved while another saved plan that could have the same cause still fails.
    let may_exist_in_other_plan = same_fingerprint.iter().any(|other| {
        let may_be_same_bug =
            other.record.ingredients.as_ref().is_none_or(|ingredients| record.could_explain(ingredients));
        may_be_same_bug && still_exists(other, current)
    });
    if !may_exist_in_other_plan
        && passed_replay(failure, current)
        && sightings.luck() <= fix_confidence::RESOLVED_THRESHOLD
    {
        Status::Resolved
    } else {
        Status::Rare
    }
}

/// Returns how many seeds of a campaign failed with this failure's fingerprint, whatever their cause.
fn seeds_with_fingerprint(failure: &CorpusFailure, summary: &CampaignSummary) -> u64 {
    summary.failures.get(&failure.record.fingerprint).map_or(0, |found| found.count)
}

/// Whether the current campaign saw this particular failure. It did if it saved the failure's plan, or reproduced the
/// failure in a replay. A seed with the same fingerprint also counts, if the fingerprint identifies the bug.
fn still_exists(failure: &CorpusFailure, current: &CampaignSummary) -> bool {
    let record = &failure.record;
    let replay = record.replay_result(&current.campaign.identity);
    let failed_replay = match replay {
        Some(result) => result.still_fails(),
        // Corpora of earlier releases record the results of replays only in their shards.
        None => current.still_fail.contains(&failure.still_fail_key()),
    };
    // A merged failure has no campaign number, but its seeds were merged along with it.
    let is_merged_and_not_replayed = record.campaign == UNKNOWN_CAMPAIGN && replay.is_none();
    let fingerprint_decides = record.ingredients.is_none() || is_merged_and_not_replayed;

    failed_replay
        || record.campaign == current.campaign.number
        || (fingerprint_decides && seeds_with_fingerprint(failure, current) > 0)
}

/// Whether the current campaign is the first to find a failure's bug. If earlier campaigns had the same fingerprint,
/// the failure counts as new only after shrinking shows that it needs different steps or choices.
fn is_new(failure: &CorpusFailure, current: &CampaignSummary, earlier: &[CampaignSummary]) -> bool {
    let record = &failure.record;
    let has_new_fingerprint = earlier.iter().all(|summary| {
        let had_earlier_form = record.earlier_fingerprint().is_some_and(|form| summary.failures.contains_key(form));
        seeds_with_fingerprint(failure, summary) == 0 && !had_earlier_form
    });
    match record.first_campaign {
        UNKNOWN_CAMPAIGN => has_new_fingerprint && seeds_with_fingerprint(failure, current) > 0,
        first => first == current.campaign.number && (has_new_fingerprint || record.cause.is_some()),
    }
}

/// Whether a failure has a readable plan that passed when the current campaign replayed it. A saved run without a
/// verdict only needs a readable plan, because campaigns replay only violations.
fn passed_replay(failure: &CorpusFailure, current: &CampaignSummary) -> bool {
    let is_gone = failure.record.replay_result(&current.campaign.identity) == Some(ReplayResult::Gone);
    failure.has_plan() && (is_gone || !failure.record.class.is_violation())
}

#[cfg(test)]
mod tests {
    use std::{
        collections::{BTreeMap, BTreeSet},
        path::PathBuf,
    };

    use super::*;
    use crate::{
        any::AnyPlan,
        campaign::{
            corpus::{
                failure::{FailureRecord, Replay},
                header::{Header, Identity},
                shard_state::Found,
            },
            coverage::Totals,
        },
        counter,
        verdict::Class,
    };

    /// Returns the build and the source of plans that all campaigns in these tests share.
    fn identity() -> Identity {
        Identity { build: "b".to_owned(), source: "s".to_owned(), ..Identity::default() }
    }

    /// Builds the summary of a campaign in which `count` of its `seeds` failed with the fingerprint `f`.
    fn summary(number: u64, seeds: u64, count: u64) -> CampaignSummary {
        let found = Found { count, ..Found::default() };
        CampaignSummary {
            reenact_summary: 1,
            campaign: Header {
                reenact_campaign: 1,
                number,
                identity: identity(),
                first_seed: 1,
                search: <_>::default(),
            },
            seeds,
            end: seeds,
            failures: if count > 0 { BTreeMap::from([("f".to_owned(), found)]) } else { BTreeMap::new() },
            still_fail: BTreeSet::new(),
            totals: Totals { classes: [("pass".to_owned(), seeds - count)].into(), ..Totals::default() },
        }
    }

    /// Builds a saved failure with the fingerprint `f`, whose last replay passed.
    fn failure(first_campaign: u64) -> CorpusFailure {
        let record = FailureRecord {
            reenact_failure: 1,
            fingerprint: "f".to_owned(),
            class: Class::Safety,
            check: String::new(),
            detail: String::new(),
            first_campaign,
            campaign: first_campaign,
            build: String::new(),
            scenario: String::new(),
            seed: "1".to_owned(),
            defects: Vec::new(),
            step: 1,
            time_ns: 1,
            plan_steps: 1,
            shrunk: None,
            is_unconfirmed: false,
            without_faults: None,
            ingredients: None,
            confirmed_parts: Vec::new(),
            hints: Vec::new(),
            cause: None,
            confirmed_cause: None,
            guessed_cause: None,
            replay: Some(Replay { identity_digest: identity().digest(), result: ReplayResult::Gone }),
        };
        CorpusFailure {
            dir: PathBuf::new(),
            record,
            original: Some(AnyPlan::from_typed(&counter::plan(1))),
            shrunk: None,
        }
    }

    /// Classifies saved failures as new, ongoing and so on, given the current campaign and the earlier ones.
    fn statuses(failures: Vec<CorpusFailure>, current: &CampaignSummary, earlier: &[CampaignSummary]) -> Vec<Status> {
        classify_all(failures, Some(current), earlier).iter().map(|classified| classified.status).collect()
    }

    fn status(failure: CorpusFailure, current: &CampaignSummary, earlier: &[CampaignSummary]) -> Status {
        statuses(vec![failure], current, earlier)[0]
    }

    /// Builds a failure that campaign 1 saved, and whose last replay had this result.
    fn replayed(result: ReplayResult) -> CorpusFailure {
        let mut failure = failure(1);
        failure.record.replay = Some(Replay { identity_digest: identity().digest(), result });
        failure
    }

    #[test]
    fn failure_is_new_in_its_first_campaign_and_ongoing_in_later_ones() {
        assert_eq!(status(failure(1), &summary(1, 100, 2), &[]), Status::New);
        assert_eq!(status(failure(1), &summary(2, 100, 2), &[summary(1, 100, 2)]), Status::Ongoing);
        assert_eq!(status(replayed(ReplayResult::Fails), &summary(2, 100, 0), &[summary(1, 100, 2)]), Status::Ongoing);
    }

    #[test]
    fn a_quoted_message_does_not_make_an_old_failure_new() {
        for (fingerprint, expected) in [("f: message \"torn record\"", Status::Ongoing), ("f: other", Status::New)] {
            let mut found = failure(2);
            found.record.fingerprint = fingerprint.to_owned();
            assert_eq!(status(found, &summary(2, 100, 0), &[summary(1, 100, 2)]), expected);
        }
    }

    #[test]
    fn passes_add_up_across_campaigns_to_resolve_a_failure() {
        // (100 / 183)^5 is just below 0.05.
        let earlier = [summary(1, 100, 5), summary(2, 50, 0)];
        assert_eq!(status(failure(1), &summary(3, 32, 0), &earlier), Status::Rare);
        assert_eq!(status(failure(1), &summary(3, 33, 0), &earlier), Status::Resolved);
    }

    #[test]
    fn failure_stays_rare_without_a_comparable_rate_and_a_passing_replay() {
        let earlier = [summary(1, 100, 5)];
        let current = summary(2, 9000, 0);
        assert_eq!(status(failure(UNKNOWN_CAMPAIGN), &current, &[]), Status::Rare);
        assert_eq!(status(CorpusFailure { original: None, ..failure(1) }, &current, &earlier), Status::Rare);
        assert_eq!(status(replayed(ReplayResult::Unknown), &current, &earlier), Status::Rare);
        let mut with_other_plans = current;
        with_other_plans.campaign.search.generator_hash = "shorter".to_owned();
        assert_eq!(status(failure(1), &with_other_plans, &earlier), Status::Rare);
    }

    #[test]
    fn failure_rate_from_before_a_partial_fix_is_ignored() {
        let earlier = [summary(1, 100, 100), summary(2, 1000, 1)];
        assert_eq!(status(failure(1), &summary(3, 600, 0), &earlier), Status::Rare);
        assert_eq!(status(failure(1), &summary(3, 19_001, 0), &earlier), Status::Resolved);
    }

    #[test]
    fn each_cause_has_its_own_rate() {
        let words = |text: &str| text.split(' ').map(str::to_owned).collect::<Vec<_>>();
        let with_cause = |cause: &str| {
            let mut failure = failure(1);
            failure.record.ingredients = Some(words(cause));
            failure.record.cause = Some(words(cause));
            failure
        };
        let mut first = summary(1, 20, 17);
        let by_ingredients = vec![(words("kill"), 12), (words("kill pause"), 3), (words("pause"), 2)];
        first.failures.insert("f".to_owned(), Found { count: 17, seeds: Vec::new(), by_ingredients });
        let both = || vec![with_cause("kill"), with_cause("pause")];
        let earlier = [first];
        assert_eq!(statuses(both(), &summary(2, 10, 0), &earlier), [Status::Resolved, Status::Rare]);
        assert_eq!(statuses(both(), &summary(2, 70, 0), &earlier), [Status::Resolved; 2]);
    }
}
