//! The results of the runs of `run` or `test`, and the exit status that follows from them.

use std::{collections::BTreeMap, path::Path};

use super::{
    Target,
    cases::{Listing, Outcomes},
};
use crate::{
    any::AnyPlan,
    cli::{
        campaign::{
            interrupt, keep, known,
            pool::Done,
            proof::{self, Proof},
            tally::Tally,
        },
        exit,
        output::{case::Case, progress},
        test::{Always, Cause, Conclusion, Experiments},
    },
    explored::{self, Explored},
    obligations::{self, Obligation},
    verdict::Class,
};

/// The conclusion from all runs of a command.
pub(in crate::cli) struct Summary {
    pub(super) results: Results,
    pub(super) proof: Proof,
    pub(super) obligations: Vec<Obligation>,
    pub(super) explored: Vec<Explored>,
    /// The lines that say what the runs checked.
    pub(super) lines: Vec<String>,
    /// The entries of `known` in the system file.
    pub(super) known_entries: Vec<known::KnownEntry>,
    /// The conclusion about a test without a system.
    pub(super) test: Option<Conclusion>,
    /// The failing cases of such a test.
    pub(super) listing: Listing,
    pub(super) status: u8,
}

/// The results of all runs, by the numbers of their jobs.
#[derive(Default)]
pub(super) struct Results {
    pub tally: Tally,
    pub failures: BTreeMap<u64, FailedRun>,
    /// The runs that proved nothing, if the command prints JSON.
    pub unarmed: BTreeMap<u64, serde_json::Value>,
    /// All runs, if a CI server wants them.
    pub cases: BTreeMap<u64, Case>,
    /// The cases of a team's own test.
    pub test_cases: Outcomes,
    /// Whether a failed set-up has ended the runs.
    pub has_failed_setup: bool,
}

/// A run that failed.
pub(super) struct FailedRun {
    pub plan: AnyPlan,
    pub done: Done,
    /// The files of the failure, or why they could not be written.
    pub kept: anyhow::Result<keep::FailureFiles>,
}

impl Summary {
    /// Concludes from the results. `setup` is one of the plans, and `out` the directory for failures.
    pub(super) fn new(setup: &AnyPlan, results: Results, target: Target<'_>, out: &Path) -> Self {
        let system = setup.system;
        let totals = &results.tally.totals;
        let proof = proof::Runs::new(system, totals).proof();
        let (test, listing) = match target {
            Target::LoneTest(experiments) => conclude_test(&results, experiments, out),
            Target::System => (None, Listing::default()),
        };
        let status = if results.failures.values().any(|failure| failure.kept.is_err()) {
            exit::USAGE
        } else if interrupt::happened() {
            exit::INTERRUPTED
        } else if listing.count(&[Cause::OnlyBaseline]) > 0 {
            exit::VIOLATION
        } else if test.as_ref().is_some_and(Conclusion::has_no_verdict) {
            exit::VOID
        } else if matches!(target, Target::LoneTest(experiments) if experiments.baseline().has_race()) {
            exit::VIOLATION
        } else {
            proof.status
        };
        let obligations = totals.obligations(system);
        let explored = totals.explored();
        let of_system = system.backend.summary(setup, &totals.coverage(), &totals.evidence);
        let lines = [of_system, explored::lines(&explored), obligations::lines(&obligations)].concat();
        let known_entries = setup.body.known_failures.clone();
        Self { results, proof, obligations, explored, lines, known_entries, test, listing, status }
    }
}

impl FailedRun {
    pub fn is_known(&self) -> bool {
        known::accepts(&self.plan.body.known_failures, &self.plan, &self.done.result)
    }
}

/// Concludes about a test without a system. There is no conclusion if no run failed, and some have no verdict.
fn conclude_test(results: &Results, experiments: &dyn Experiments, out: &Path) -> (Option<Conclusion>, Listing) {
    let is_new = |failure: &&FailedRun| failure.done.result.verdict.class.is_violation() && !failure.is_known();
    let failed = Vec::from_iter(results.failures.values().filter(is_new));
    let passed = results.tally.totals.count(Class::Pass);
    let listing = progress::during("searching for the smallest delays", || {
        Listing::new(&failed, passed + failed.len() as u64, experiments, out)
    });
    let is_interrupted = interrupt::happened();
    let prevented = experiments.baseline().prevents_seeds.clone();
    let is_open = failed.is_empty() && !is_interrupted && (passed == 0 || passed < results.tally.total().drawn);
    if is_open && prevented.is_none() {
        return (None, listing);
    }
    let always = match failed.first().filter(|_| passed == 0) {
        _ if listing.count(&[Cause::Always]) > 0 => Some(Always::Fails),
        Some(first) => {
            progress::during("running the test without delays", || experiments.always(&first.plan, &first.done.result))
        }
        None => prevented,
    };
    let conclusion = Conclusion {
        failed: failed.iter().map(|failure| failure.plan.seed).collect(),
        passed,
        always,
        is_interrupted,
        open_cases: listing.count(&[Cause::OnlySimulated, Cause::Isolation]),
        fails_in_baseline: listing.count(&[Cause::OnlyBaseline]) > 0,
        fails_before_seeds: experiments.baseline().has_race(),
    };
    (Some(conclusion), listing)
}
