//! Strikes: faults that hit a process exactly when it reports a fact or performs a file operation.
//!
//! Situations hit only the facts that their authors thought of, but strikes choose among all of the runner's targets.
//! Many targets never occur in a given run, so a plan with strikes has about a dozen.

use harness::{Stream, System as _};

use crate::{
    Store,
    plan::{Action, Cluster, General, Nanos, Node, On},
    sim_env::runner::random::{Target, declared_targets},
    situations::{
        facts::nth,
        faults::{FILES, cut_off},
        focus::Focus,
        step_group::{any_duration, fault_duration, keep},
    },
};

/// The events for which a strike can wait, each with a store or with the placement driver.
pub(super) struct Targets(Vec<(On, bool)>);

impl Targets {
    /// All targets. Facts for which `can_occur` is false are left out.
    pub(super) fn new(within: Nanos, can_occur: impl Fn(&str) -> bool) -> Self {
        let facts: Vec<_> = Store::facts().into_iter().filter(|fact| can_occur(fact.name)).collect();
        let mut all = Vec::new();
        for Target { on, component, .. } in declared_targets(&facts, &FILES, within) {
            // The patterns match only the files of stores.
            all.push((on.clone(), component == "placement" || (component == "disk" && on.fields.is_empty())));
            if on.fact == "dir-synced" {
                all.push((on, false));
            }
        }
        Self(all)
    }

    /// Draws an event, and the fault of the process that causes it.
    pub(super) fn draw(&self, focus: &Focus<'_>, stream: &mut Stream) -> (On, Action) {
        let (on, is_of_pd) = stream.pick(&self.0).expect("the store has facts");
        let node = if *is_of_pd { Node::new(Cluster::PD) } else { focus.store(stream) };
        let on = On { nth: nth(&on.fact, stream), ..on.clone().by(&node) };
        let lasting = fault_duration(stream);
        let fault = match stream.below(4) {
            0 => General::Pause { node, lasting: Some(lasting) }.into(),
            1 if !is_of_pd => cut_off(focus, &node, lasting, stream),
            _ => General::PowerLoss { node, keep: keep(stream), down: any_duration(stream) }.into(),
        };
        (on, fault)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use harness::Seed;

    use super::*;
    use crate::{plan::PlanBuilder, swarm::long_plan};

    #[test]
    fn each_fact_and_file_operation_gets_as_many_strikes_at_the_process_that_reports_it() {
        let builder = PlanBuilder::new(long_plan(1), Seed::new(1));
        let (targets, focus) = (Targets::new(Nanos::secs(1), |_| true), Focus::draw(&builder));
        let (mut counts, mut stream) = (BTreeMap::<String, u64>::new(), builder.stream("a test"));
        for _ in 0..200 * targets.0.len() {
            let (on, fault) = targets.draw(&focus, &mut stream);
            assert!(fault.effect().nodes.iter().all(|node| Some(node) == on.node.as_ref()), "{on:?} {fault:?}");
            let is_of_pd = on.node == Some(Node::new(Cluster::PD));
            *counts.entry(format!("{} {:?} {is_of_pd}", on.fact, on.fields)).or_default() += 1;
        }
        assert!(counts.len() > Store::facts().len() + 5 * FILES.len(), "{}", counts.len());
        assert!(counts.values().all(|count| (140..260).contains(count)), "{counts:?}");
    }
}
