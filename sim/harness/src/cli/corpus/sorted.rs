//! The status of each failure: new, ongoing, known, rare or resolved.
//!
//! A failure is ongoing if a seed of the current campaign has it, or if its kept plan still fails.
//! It is resolved only if the campaign is large enough: at its earlier rate, the failure should
//! have appeared three times by now, which happens by chance in one of twenty campaigns. Until then
//! it is rare. A failure without a usable plan stays rare, because no run shows that it is gone.

use serde::Serialize;
use serde_json::json;

use super::{
    failure::{Failure, Replayed},
    folder::{Folder, Summary},
    reader::Reader,
};
use crate::{any::AnySystem, cli::campaign::known};

/// How often a failure should have appeared before its absence counts.
const EXPECTED_MIN: f64 = 3.0;

/// The status of a failure in the current campaign.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Status {
    /// The current campaign found it first.
    New,
    /// An earlier campaign found it, and it still exists.
    Ongoing,
    /// It still exists, and the system file of the campaign lists it.
    Known,
    /// It has not appeared again, but the campaign is too small to call it resolved, or its replay proves nothing.
    Rare,
    /// It has not appeared again, although it should have.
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
    /// The number of seeds of the current campaign that have it.
    pub count: u64,
}

impl Sorted {
    /// The failure as `--json` prints it.
    pub fn as_json(&self) -> serde_json::Value {
        json!({
            "status": self.status,
            "count": self.count,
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
        let failures = folder.failures(reader)?.into_iter();
        let mut failures: Vec<_> = failures.map(|failure| sorted(failure, summary.as_ref(), &earlier)).collect();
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

    /// The number of failures of each status, as text.
    pub fn counts(&self) -> String {
        let count = |status| self.causes().iter().filter(|(sorted, _)| sorted.status == status).count();
        let shown = Status::ALL.into_iter().filter(|status| *status != Status::Known || count(*status) > 0);
        shown.map(|status| format!("{} {}", count(status), status.as_str())).collect::<Vec<_>>().join(", ")
    }
}

fn sorted(failure: Failure, now: Option<&Summary>, earlier: &[Summary]) -> Sorted {
    let fingerprint = &failure.record.fingerprint;
    let count = now.and_then(|now| now.failures.get(fingerprint)).map_or(0, |found| found.count);
    let before =
        earlier.iter().rev().find_map(|summary| Some((summary.failures.get(fingerprint)?.count, summary.seeds)));
    let number = now.map_or(0, |now| now.campaign.number);
    let replayed = now.and_then(|now| failure.record.replayed(&now.campaign.identity));
    let is_one_of_many = failure.record.is_one_of_many() || failure.record.ingredients.is_some() && replayed.is_some();
    // Released corpora have the results of replays only in their shards.
    let still_fails = replayed.map_or(now.is_some_and(|now| now.still_fail.contains(&failure.key())), Replayed::fails);
    let is_new_cause = failure.record.cause.is_some() && failure.record.first_campaign == number;
    let entries = now.map_or(&[][..], |now| &now.campaign.identity.known);
    let status = match before {
        _ if (count > 0 || still_fails) && failure.record.is_accepted(entries) => Status::Known,
        _ if is_one_of_many && failure.record.campaign != number && count > 0 && !still_fails => Status::Rare,
        _ if is_new_cause => Status::New,
        None if failure.record.first_campaign == number || count > 0 && failure.record.first_campaign == 0 => {
            Status::New
        }
        _ if count > 0 || still_fails => Status::Ongoing,
        Some((found, seeds))
            if failure.plans().next().is_some()
                && replayed != Some(Replayed::Unknown)
                && expected(found, seeds, now.map_or(0, |now| now.seeds)) >= EXPECTED_MIN =>
        {
            Status::Resolved
        }
        _ => Status::Rare,
    };
    Sorted { failure, status, count }
}

/// How often a failure should appear in `now` seeds if it appeared `found` times in `seeds` seeds.
fn expected(found: u64, seeds: u64, now: u64) -> f64 {
    found as f64 / seeds.max(1) as f64 * now as f64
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
                failure::Record,
                folder::{Header, Identity},
                shard::Found,
            },
        },
        counter,
        verdict::Class,
    };

    fn summary(number: u64, seeds: u64, count: u64) -> Summary {
        let identity = Identity { build: "b".to_owned(), source: "s".to_owned(), ..Identity::default() };
        let found = Found { count, seeds: Vec::new() };
        Summary {
            reenact_summary: 1,
            campaign: Header { reenact_campaign: 1, number, identity, first_seed: 1 },
            seeds,
            end: seeds,
            failures: if count > 0 { BTreeMap::from([("f".to_owned(), found)]) } else { BTreeMap::new() },
            still_fail: BTreeSet::new(),
            totals: Totals::default(),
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
            replay: None,
        };
        Failure { folder: PathBuf::new(), record, original: Some(AnyPlan::of(&counter::plan(1))), shrunk: None }
    }

    fn status(first_campaign: u64, now: &Summary, earlier: &[Summary]) -> Status {
        sorted(failure(first_campaign), Some(now), earlier).status
    }

    #[test]
    fn a_failure_is_new_in_its_first_campaign_and_ongoing_in_later_ones() {
        assert_eq!(status(1, &summary(1, 100, 2), &[]), Status::New);
        assert_eq!(status(1, &summary(2, 100, 2), &[summary(1, 100, 2)]), Status::Ongoing);
        let still = Summary { still_fail: ["f".to_owned()].into(), ..summary(2, 100, 0) };
        assert_eq!(status(1, &still, &[summary(1, 100, 2)]), Status::Ongoing);
    }

    #[test]
    fn an_absent_failure_is_resolved_once_it_should_have_appeared_again() {
        let earlier = [summary(1, 100, 5), summary(2, 100, 0)];
        assert_eq!(status(1, &summary(3, 59, 0), &earlier), Status::Rare);
        assert_eq!(status(1, &summary(3, 60, 0), &earlier), Status::Resolved);
        assert_eq!(status(9, &summary(3, 1000, 0), &[]), Status::Rare, "merged: its earlier rate is unknown");
        let without_plan = Failure { original: None, ..failure(1) };
        assert_eq!(sorted(without_plan, Some(&summary(3, 60, 0)), &earlier).status, Status::Rare);
    }
}
