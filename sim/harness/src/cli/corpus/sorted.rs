//! The status of each failure: new, ongoing, known, rare or resolved.
//!
//! A failure is ongoing if a seed of the current campaign has it, or if its kept plan still fails. It is resolved only
//! if its plan passes with all that it needed, and enough seeds have passed to make [luck](crate::cli::fixed) unlikely.
//! Until then it is rare.

use serde::Serialize;
use serde_json::json;

use super::{
    failure::{Failure, MERGED, Replayed},
    folder::{Folder, Summary},
    reader::Reader,
    sightings,
};
use crate::{
    any::AnySystem,
    cli::{
        campaign::known,
        fixed::{self, Sightings},
    },
};

/// The status of a failure in the current campaign.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Status {
    /// The current campaign is the first one that found the failure.
    New,
    /// An earlier campaign found the failure, and it still exists.
    Ongoing,
    /// The failure still exists, and the system file of the campaign lists it in `known`.
    Known,
    /// The failure has not appeared again, but the campaign is too small to call it resolved, or its replay proves
    /// nothing.
    Rare,
    /// The failure has not appeared again, although it should have at its earlier rate.
    Resolved,
}

impl Status {
    /// Every status, in the order of lists.
    pub const ALL: [Self; 5] = [Self::New, Self::Ongoing, Self::Known, Self::Rare, Self::Resolved];

    /// The name in reports.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::New => "new",
            Self::Ongoing => "ongoing",
            Self::Known => known::KNOWN,
            Self::Rare => "rare",
            Self::Resolved => "resolved",
        }
    }
}

/// A failure with its status.
#[derive(Clone)]
pub struct Sorted {
    /// The failure.
    pub failure: Failure,
    /// The status.
    pub status: Status,
    /// The number of seeds of the current campaign that have the fingerprint of the failure.
    pub count: u64,
    /// How often earlier campaigns have seen the cause of the failure, and how many seeds have passed since.
    pub sightings: Sightings,
}

impl Sorted {
    /// The failure as `--json` prints it.
    pub fn as_json(&self) -> serde_json::Value {
        json!({
            "status": self.status,
            "count": self.count,
            "sightings": self.sightings,
            "folder": self.failure.folder,
            "failure": self.failure.record,
        })
    }
}

/// All failures of a corpus, and the totals of the current campaign.
pub struct Overview {
    /// The system of the current campaign.
    pub system: &'static AnySystem,
    /// The totals.
    pub summary: Option<Summary>,
    /// The failures, new ones first.
    pub failures: Vec<Sorted>,
}

impl Overview {
    /// Reads a corpus. Campaigns may write to it meanwhile.
    pub fn of(folder: &Folder, reader: &mut Reader) -> anyhow::Result<Self> {
        let campaign = folder.header(reader)?;
        let summary = campaign.as_ref().map(|header| folder.summary(header, reader)).transpose()?;
        let earlier = folder.summaries(reader)?;
        let mut failures = sort(folder.failures(reader)?, summary.as_ref(), &earlier);
        failures.sort_by_cached_key(|Sorted { failure: Failure { record, .. }, status, .. }| {
            (*status, record.fingerprint.clone(), record.needs_shrinking(), record.cause.clone())
        });
        let of_plans = || failures.iter().find_map(|sorted| Some(sorted.failure.plans().next()?.1.system));
        let system = campaign.and_then(|header| header.identity.system(folder.systems)).or_else(of_plans);
        Ok(Self { system: system.unwrap_or(folder.systems.first()), summary, failures })
    }

    /// One failure for each fingerprint, cause and status: the one with the smallest plan. Each has the number of
    /// plans.
    pub fn causes(&self) -> Vec<(&Sorted, u64)> {
        let key =
            |sorted: &Sorted| (sorted.status, sorted.failure.record.label(), sorted.failure.record.needs_shrinking());
        let size =
            |sorted: &&Sorted| sorted.failure.plans().next().map_or(usize::MAX, |(_, plan)| plan.body.steps.len());
        let groups = self.failures.chunk_by(|a, b| key(a) == key(b));
        groups.filter_map(|all| Some((all.iter().min_by_key(size)?, all.len() as u64))).collect()
    }

    /// The number of violations that exist in the current campaign, and are not known.
    pub fn violations(&self) -> u64 {
        let exists = |sorted: &&Sorted| matches!(sorted.status, Status::New | Status::Ongoing);
        self.failures.iter().filter(exists).filter(|sorted| sorted.failure.record.class.is_violation()).count() as u64
    }

    /// The number of failures of each status, as text.
    pub fn counts(&self) -> String {
        let count = |status| self.causes().iter().filter(|(sorted, _)| sorted.status == status).count();
        let shown = Status::ALL.into_iter().filter(|status| *status != Status::Known || count(*status) > 0);
        shown.map(|status| format!("{} {}", count(status), status.as_str())).collect::<Vec<_>>().join(", ")
    }
}

/// Gives each failure its status.
fn sort(mut failures: Vec<Failure>, now: Option<&Summary>, earlier: &[Summary]) -> Vec<Sorted> {
    failures.sort_by(|one, other| one.record.fingerprint.cmp(&other.record.fingerprint));
    let campaigns: Vec<&Summary> = earlier.iter().chain(now).collect();
    let mut all = Vec::new();
    for kin in failures.chunk_by(|one, other| one.record.fingerprint == other.record.fingerprint) {
        let kin: Vec<&Failure> = kin.iter().collect();
        for failure in kin.iter().copied() {
            let sightings = sightings::of(failure, &kin, &campaigns);
            let status = now.map_or(Status::Rare, |now| status(failure, &kin, sightings, now, earlier));
            let count = now.map_or(0, |now| seeds_with(failure, now));
            all.push(Sorted { failure: failure.clone(), status, count, sightings });
        }
    }
    all
}

fn status(failure: &Failure, kin: &[&Failure], sightings: Sightings, now: &Summary, earlier: &[Summary]) -> Status {
    let (record, exists) = (&failure.record, exists(failure, now));
    if (exists || seeds_with(failure, now) > 0) && record.is_accepted(&now.campaign.identity.known_as_written()) {
        return Status::Known;
    }
    if exists {
        return if is_new(failure, now, earlier) { Status::New } else { Status::Ongoing };
    }
    let may_be_the_same = |other: &&&Failure| other.record.ingredients.as_ref().is_none_or(|all| record.may_cause(all));
    let has_living_twin = kin.iter().filter(may_be_the_same).any(|other| self::exists(other, now));
    let is_resolved = !has_living_twin && has_passed_its_replay(failure, now) && sightings.luck() <= fixed::RESOLVED;
    if is_resolved { Status::Resolved } else { Status::Rare }
}

/// The number of seeds of a campaign that have the fingerprint of a failure.
fn seeds_with(failure: &Failure, summary: &Summary) -> u64 {
    summary.failures.get(&failure.record.fingerprint).map_or(0, |found| found.count)
}

/// Whether the current campaign has seen this very failure.
fn exists(failure: &Failure, now: &Summary) -> bool {
    let (record, replayed) = (&failure.record, failure.record.replayed(&now.campaign.identity));
    // Corpora of earlier releases have the results of replays only in their shards.
    let still_fails = replayed.map_or(now.still_fail.contains(&failure.key()), Replayed::fails);
    // A merge brings the plans of a campaign together with its seeds.
    let fingerprint_decides = record.ingredients.is_none() || record.campaign == MERGED && replayed.is_none();
    still_fails || record.campaign == now.campaign.number || fingerprint_decides && seeds_with(failure, now) > 0
}

/// Whether the current campaign is the first one that has a failure.
fn is_new(failure: &Failure, now: &Summary, earlier: &[Summary]) -> bool {
    let record = &failure.record;
    let has_new_fingerprint = earlier.iter().all(|summary| seeds_with(failure, summary) == 0);
    match record.first_campaign {
        MERGED => has_new_fingerprint && seeds_with(failure, now) > 0,
        first => first == now.campaign.number && (has_new_fingerprint || record.cause.is_some()),
    }
}

fn has_passed_its_replay(failure: &Failure, now: &Summary) -> bool {
    // Campaigns do not replay runs without a verdict.
    let is_gone = failure.record.replayed(&now.campaign.identity) == Some(Replayed::Gone);
    failure.plans().next().is_some() && (is_gone || !failure.record.class.is_violation())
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
        cli::{
            campaign::coverage::Totals,
            corpus::{
                failure::{Record, Replay},
                folder::{Header, Identity},
                shard::Found,
            },
        },
        counter,
        verdict::Class,
    };

    fn identity() -> Identity {
        Identity { build: "b".to_owned(), source: "s".to_owned(), ..Identity::default() }
    }

    fn summary(number: u64, seeds: u64, count: u64) -> Summary {
        let found = Found { count, ..Found::default() };
        Summary {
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

    fn failure(first_campaign: u64) -> Failure {
        let record = Record {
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
            cause: None,
            replay: Some(Replay { with: identity().digest(), result: Replayed::Gone }),
        };
        Failure { folder: PathBuf::new(), record, original: Some(AnyPlan::of(&counter::plan(1))), shrunk: None }
    }

    fn statuses(failures: Vec<Failure>, now: &Summary, earlier: &[Summary]) -> Vec<Status> {
        sort(failures, Some(now), earlier).iter().map(|sorted| sorted.status).collect()
    }

    fn status(failure: Failure, now: &Summary, earlier: &[Summary]) -> Status {
        statuses(vec![failure], now, earlier)[0]
    }

    fn replayed(result: Replayed) -> Failure {
        let mut failure = failure(1);
        failure.record.replay = Some(Replay { with: identity().digest(), result });
        failure
    }

    #[test]
    fn a_failure_is_new_in_its_first_campaign_and_ongoing_in_later_ones() {
        assert_eq!(status(failure(1), &summary(1, 100, 2), &[]), Status::New);
        assert_eq!(status(failure(1), &summary(2, 100, 2), &[summary(1, 100, 2)]), Status::Ongoing);
        assert_eq!(status(replayed(Replayed::Fails), &summary(2, 100, 0), &[summary(1, 100, 2)]), Status::Ongoing);
    }

    #[test]
    fn the_passes_of_several_campaigns_resolve_a_failure_once_luck_is_unlikely() {
        // (100 / 183)^5 is just below 0.05.
        let earlier = [summary(1, 100, 5), summary(2, 50, 0)];
        assert_eq!(status(failure(1), &summary(3, 32, 0), &earlier), Status::Rare);
        assert_eq!(status(failure(1), &summary(3, 33, 0), &earlier), Status::Resolved);
    }

    #[test]
    fn no_number_of_passes_resolves_a_failure_whose_rate_or_replay_says_nothing() {
        let (earlier, now) = ([summary(1, 100, 5)], summary(2, 9000, 0));
        assert_eq!(status(failure(MERGED), &now, &[]), Status::Rare);
        assert_eq!(status(Failure { original: None, ..failure(1) }, &now, &earlier), Status::Rare);
        assert_eq!(status(replayed(Replayed::Unknown), &now, &earlier), Status::Rare);
        let mut with_other_plans = now;
        with_other_plans.campaign.search.draws = "shorter".to_owned();
        assert_eq!(status(failure(1), &with_other_plans, &earlier), Status::Rare);
    }

    #[test]
    fn the_rate_from_before_a_partial_fix_resolves_nothing() {
        let earlier = [summary(1, 100, 100), summary(2, 1000, 1)];
        assert_eq!(status(failure(1), &summary(3, 600, 0), &earlier), Status::Rare);
        assert_eq!(status(failure(1), &summary(3, 19_001, 0), &earlier), Status::Resolved);
    }

    #[test]
    fn each_cause_has_its_own_rate() {
        let words = |text: &str| Vec::from_iter(text.split(' ').map(str::to_owned));
        let with_cause = |cause: &str| {
            let mut failure = failure(1);
            (failure.record.ingredients, failure.record.cause) = (Some(words(cause)), Some(words(cause)));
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
