//! Runs the experiments that explain a failure once, and adds their results to every form of its report.

use super::{Jobs, RunKind, summary::FailedRun};
use crate::{
    cli::{
        campaign::{self, save},
        output::any_failure,
    },
    report::blame::Blame,
};

impl FailedRun {
    /// Returns the results of the extra runs that search for the failure's cause. The first call performs these runs,
    /// unless the failure also occurs without faults.
    pub fn run_experiments(&self) -> &[String] {
        self.experiments.get_or_init(|| {
            if self.done.blame.as_ref().is_some_and(Blame::reproduces_without_faults) {
                return Vec::new();
            }
            any_failure::cheap_experiments(&self.plan, &self.done.result)
        })
    }

    /// Adds the results of finished experiments to the run's story, and saves its reports again.
    pub fn save_experiments(&mut self, jobs: &Jobs<'_>) {
        if matches!(jobs.kind, RunKind::System)
            && let Some(lines) = self.experiments.get().filter(|lines| !lines.is_empty())
            && let Some(story) = &mut self.done.result.story
        {
            story.experiments.clone_from(lines);
            if self.files.is_ok() {
                self.files = save::save_failure(&jobs.args.out, &self.plan, &self.done, &campaign::build_id());
            }
        }
    }
}
