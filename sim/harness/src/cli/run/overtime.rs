//! Chooses the further seeds of a search that has used its budget without meeting all declarations.
//!
//! Only the scenarios that can meet one go on. Results arrive in order, so every host runs the same seeds.

use std::collections::{BTreeMap, BTreeSet};

use super::{Jobs, summary::Results};
use crate::{
    campaign::exit_status::{Assessor, InconclusiveReason},
    evidence::{Evidence, Row, Term},
    obligations::{CAMPAIGN_RUNS, EXTRA_BUDGETS},
    pool::interrupt,
};

pub(super) struct Overtime<'a> {
    jobs: &'a Jobs<'a>,
    /// The obligations that the runs of each scenario could have met.
    within_reach: BTreeMap<&'static str, BTreeSet<Term>>,
    /// The number after that of the last finished job.
    next_number: u64,
    /// `None` until the overtime begins.
    end: Option<End>,
    /// The declarations for which the current jobs run.
    awaited: Vec<String>,
}

/// The overtime ends with either limit.
#[derive(Clone, Copy)]
struct End {
    job_number: u64,
    work: u64,
}

impl<'a> Overtime<'a> {
    pub(super) fn new(jobs: &'a Jobs<'a>) -> Self {
        Self { jobs, within_reach: BTreeMap::new(), next_number: 0, end: None, awaited: Vec::new() }
    }

    /// Notes a finished job, which `results` already include. Returns whether the current jobs end with it.
    pub(super) fn ends_jobs(&mut self, number: u64, evidence: &Evidence, results: &Results) -> bool {
        self.next_number = self.next_number.max(number + 1);
        let within_reach = self.within_reach.entry(self.jobs.scenario_and_seed(number).0).or_default();
        for (row, _) in evidence.rows() {
            if let Row::Required(term, _) = row {
                within_reach.insert(term.clone());
            }
        }
        match self.end {
            None => self.jobs.is_out_of_work(number, results.system_calls),
            Some(end) => results.system_calls >= end.work || titles(&self.unmet(results)) != self.awaited,
        }
    }

    /// Returns the numbers of the jobs to run next. The list is empty if the search is over.
    pub(super) fn further_jobs(&mut self, results: &Results) -> Vec<u64> {
        let Jobs { args, scenarios, seeds, .. } = self.jobs;
        let (unmet, work) = (self.unmet(results), results.system_calls);
        let end = *self.end.get_or_insert_with(|| {
            let extra_jobs = EXTRA_BUDGETS * seeds.count().min(CAMPAIGN_RUNS) * scenarios.len() as u64;
            // Each scenario gets the same seeds, so the runs may have taken much more than `--work-max`.
            let extra_work = args.work_max.map_or(u64::MAX, |budget| budget.max(work).saturating_mul(EXTRA_BUDGETS));
            End { job_number: self.next_number + extra_jobs, work: work.saturating_add(extra_work) }
        });
        if work >= end.work || interrupt::happened() {
            return Vec::new();
        }
        self.awaited = titles(&unmet);

        let can_meet = |scenario: &str, reason: &InconclusiveReason| match reason {
            InconclusiveReason::NeverMet(obligation) => {
                self.within_reach.get(scenario).is_some_and(|terms| terms.contains(&obligation.term))
            }
            _ => true,
        };
        let is_useful = |number: &u64| unmet.iter().any(|it| can_meet(self.jobs.scenario_and_seed(*number).0, it));
        (self.next_number..end.job_number).filter(is_useful).collect()
    }

    /// Returns the unmet declarations, unless the search cannot pass anyway.
    fn unmet(&self, results: &Results) -> Vec<InconclusiveReason> {
        let assessor = Assessor::new(self.jobs.tested.system, &results.tally.totals);
        let assessment = assessor.with_search(self.jobs.is_search()).assess();
        let goes_on = self.jobs.is_search() && assessment.awaits_declarations();
        if goes_on { assessment.inconclusive_reasons } else { Vec::new() }
    }
}

fn titles(reasons: &[InconclusiveReason]) -> Vec<String> {
    reasons.iter().map(InconclusiveReason::title).collect()
}
