//! Runs a plan: boots a cluster, carries out the steps, ends all faults, and waits for convergence.

pub(crate) mod phases;

use harness::{Outcome, evidence::Row, limits::Limit, run::RunOptions};

use crate::{
    check::deadlines,
    cluster::{self, Cluster},
    describe,
    nemesis::{AdminClient, StoreHooks},
    plan::Plan,
    sim_env::{self, RunConfig},
};

/// Runs a plan on a thread of its own, and waits for the outcome.
pub fn run(plan: &Plan, options: &RunOptions) -> Outcome {
    let setup = &plan.setup;
    let config = RunConfig {
        nodes: cluster::names(plan),
        version: setup.cluster.release.as_str().to_owned(),
        describe_frame: describe::frame,
        limit: phases::BOOT_LIMIT
            + setup.workload.lasting.duration()
            + setup.converge_within.duration()
            + phases::housekeeping_time(&plan.knobs).duration()
            + deadlines::longest_limit(&plan.knobs),
    };
    let mut outcome = sim_env::run(plan, options, &config, |run| {
        let cluster = Cluster::new(&run);
        let admin = AdminClient::start(&cluster);
        sim_env::runner::phases(StoreHooks::new(cluster, admin))
    });
    outcome.evidence.set(Row::Limit(Limit::StoreDeadlines), 1);
    outcome
}
