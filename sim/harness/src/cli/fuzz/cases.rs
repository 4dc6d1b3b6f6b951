//! Turns the results of a campaign into test cases for CI servers.
//!
//! There is one case for the canary (a plan that must fail), one for each reason why the campaign is inconclusive, and
//! one for each bug in the corpus. Individual runs get none, because a campaign has millions of them. A bug's case is
//! named after its fingerprint and cause, so that the server recognises it in later jobs, and it passes once the bug is
//! resolved.

use crate::{
    campaign::{
        corpus::{
            failure::TEXT_REPORT_FILE,
            status::{ClassifiedFailure, Overview, Status},
        },
        exit_status::{Assessment, CAMPAIGN_SUITE},
    },
    cli::output::case::Case,
    text::{guarded, inline},
    verdict::Class,
};

/// Returns the CI test cases for a finished campaign: the canary (a plan that must fail) if there is one, each reason
/// why the campaign is inconclusive, and each distinct bug in the corpus.
pub(super) fn for_campaign(overview: &Overview, assessment: &Assessment, has_canary: bool) -> Vec<Case> {
    let mut cases = Vec::new();
    if has_canary {
        // The campaign would have stopped if the canary had passed.
        let canary_failed = true;
        cases.push(for_canary(canary_failed));
    }
    cases.extend(assessment.cases());
    cases.extend(overview.distinct_bugs().into_iter().map(|(bug, _)| for_failure(bug)));
    cases
}

/// Returns the CI test case for the canary, a plan that must fail. The case passes if the canary failed.
pub(super) fn for_canary(canary_failed: bool) -> Case {
    if canary_failed {
        Case { class: Class::Pass, headline: String::new(), text: String::new(), ..campaign_error("canary", "") }
    } else {
        campaign_error("canary", "a plan that must fail has passed: this build would not notice a failure")
    }
}

/// Returns the failed CI test case for a kind of fact (reported event) that vanished or became much rarer than in the
/// baseline file.
pub(super) fn for_rarer_fact(fact: &str, message: &str) -> Case {
    // A violation class makes CI servers show a failure instead of an error.
    Case { class: Class::Liveness, ..campaign_error(&format!("baseline: {}", inline(fact)), &inline(message)) }
}

/// Returns a failed CI test case about the campaign as a whole, rather than about one run.
fn campaign_error(name: &str, text: &str) -> Case {
    Case::inconclusive(CAMPAIGN_SUITE, name, text)
}

/// Returns the CI test case for a saved failure. It fails if the failure is new or ongoing, is skipped if it is known
/// or rare, and passes if it is resolved.
fn for_failure(classified: &ClassifiedFailure) -> Case {
    let ClassifiedFailure { failure, status, count, .. } = classified;
    let record = &failure.record;
    let label = inline(&record.title());
    let case = Case { fingerprint: label.clone(), ..Case::new(&record.scenario, label, record.class) };
    match status {
        Status::New | Status::Ongoing | Status::Known => {
            let report = failure.dir.join(TEXT_REPORT_FILE);
            let detail = inline(record.detail.lines().next().unwrap_or_default());
            let case = Case {
                headline: format!("{}: {detail} ({}, {count} seeds)", record.check, status.as_str()),
                text: guarded(&std::fs::read_to_string(&report).unwrap_or_else(|_| record.detail.clone())),
                commands: format!("{}\nReport:    {}\n", failure.reproduce_line(), report.display()),
                ..case
            };
            if *status == Status::Known { case.into_known() } else { case }
        }
        Status::Rare => {
            let headline =
                "absent, but the campaign is too small to call it resolved, or its replay proves nothing".to_owned();
            // CI servers show this class as skipped.
            Case { class: Class::Unarmed, headline, ..case }
        }
        Status::Resolved => Case { class: Class::Pass, ..case },
    }
}
