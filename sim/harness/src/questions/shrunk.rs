//! The result of shrinking: the smallest failing plan, its cause, its regression test, and the text of its file.

use crate::{
    any::{AnyPlan, Search, StrongerPlan},
    outcome::Outcome,
    plan::{measured::MeasuredTest, to_toml_comment},
    pool::{FinishedJob, Pool, interrupt},
    questions::{cause_proof, diagnosis, explanation, regression_test::measure},
    report::{RunHistory, blame::Blame, cause},
    version,
};

/// The smallest failing plan that shrinking has found so far, with its result.
pub struct ShrunkPlan {
    /// The plan, without `[recorded]`.
    pub plan: AnyPlan,
    /// The result of the plan's run.
    pub result: Outcome,
    /// The data for the plan's HTML report. It is set only after the final plan was verified in a fresh process.
    pub history: Option<Box<RunHistory>>,
    /// The number of candidate plans that the search tried.
    pub attempts: u64,
    /// Whether the search tried every simplification, rather than being interrupted or running out of time.
    pub is_done: bool,
    /// The result of running the plan without faults, once it is diagnosed.
    pub blame: Option<Blame>,
    /// The regression test, once it is measured.
    pub(super) test: Option<MeasuredTest>,
    /// The first plan with each smaller number of steps that shrinking found, the longest first.
    pub(super) earlier_plans: Vec<AnyPlan>,
}

impl ShrunkPlan {
    /// Chooses and measures the regression test until the pool's deadline. Returns a line with the result, or an empty
    /// string if there are no experiments.
    pub fn measure(&mut self, pool: Pool, mut unshrunk: Vec<StrongerPlan>) -> std::io::Result<String> {
        if explanation::skips_experiments() || interrupt::happened() {
            return Ok(String::new());
        }
        // One seed does not need the last steps and settings that shrinking removed, but other seeds often do.
        let mut steps_min = 0;
        for plan in self.earlier_plans.iter().rev() {
            if plan.body.steps.len() >= steps_min {
                steps_min = (plan.body.steps.len() * 3).div_ceil(2);
                unshrunk.push(StrongerPlan { plan: plan.clone(), round: None });
            }
        }

        let plan = self.plan_as_saved();
        let measurement = measure::measure(pool, &plan, &self.result, unshrunk, measure::MEASURED_SEEDS_MAX)?;
        let line = measure::summary_line(measurement.as_ref());
        if let Some(measurement) = measurement {
            self.test = Some(measurement.test);
            self.result.evidence = measurement.evidence;
        }
        Ok(line)
    }

    /// Tests with fresh seeds which steps the failure needs.
    pub fn prove_cause(&mut self, pool: &Pool) -> std::io::Result<()> {
        let plan = AnyPlan { measured: self.test.clone().map(Into::into), ..self.plan_as_saved() };
        let mut done = FinishedJob::new(0, self.result.clone(), String::new());
        done.blame.clone_from(&self.blame);
        cause_proof::prove(pool, &plan, &mut done, cause_proof::SHRINK_WORK)?;
        self.result = done.result;
        Ok(())
    }

    fn plan_as_saved(&self) -> AnyPlan {
        self.plan.system.backend.plan_as_run(&self.plan, &self.result)
    }

    /// Runs the experiments that name the guilty step, for the plan's comment and its HTML report.
    pub fn diagnose(&mut self, pool: &Pool, search: Search) -> std::io::Result<()> {
        let mut done = FinishedJob::new(0, self.result.clone(), String::new());
        diagnosis::diagnose(pool, &self.plan, &mut done, search)?;
        self.result = done.result;
        self.blame = done.blame;
        Ok(())
    }

    /// Returns the contents of the shrunk plan's file: a comment that describes the failure, the plan, and the recorded
    /// outcome.
    pub fn file_text(&self) -> String {
        let mut plan = self.plan.to_saved_text(&self.result, &version::build_id());
        if let Some(test) = &self.test {
            self.plan_as_saved().write_test(test, &mut plan);
        }
        format!("{}\n{plan}", to_toml_comment(&self.description()))
    }

    /// Returns the text of the comment at the top of a shrunk plan: the checker and its property, the violation, the
    /// enabled defects, and the timeline.
    ///
    /// The plan reader recognizes a shrunk plan by this first line, `CLASS: CHECKER`.
    fn description(&self) -> String {
        let verdict = &self.result.verdict;
        let mut text = format!("{}: {}\n", verdict.class, verdict.check);
        if let Some(spec) = self.plan.system.checker(&verdict.check) {
            text.push_str(&format!("property: {} ({})\n", spec.property, spec.source));
        }
        text.push_str(&format!("{}\n", verdict.detail));
        for defect in &self.plan.system.defects {
            if self.plan.defects.iter().any(|id| id == defect.id()) {
                text.push_str(&format!("defect {}: {}\n", defect.id(), defect.doc().trim()));
            }
        }
        if self.result.has_tested_cause() {
            text.push_str(&format!("\n{}\n", cause::lines(&self.result).join("\n")));
        }
        if !self.result.timeline.is_empty() {
            text.push_str(&format!("\nTimeline since the first step:\n{}\n", self.result.timeline.join("\n")));
        }
        text
    }
}
