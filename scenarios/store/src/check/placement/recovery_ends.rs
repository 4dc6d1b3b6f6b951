//! Checks that an unsafe recovery finishes.
//!
//! It must not fail, and it must finish before its own time limit and before the end of the run. If the placement
//! driver restarts, it forgets the recovery, and the operator must ask for it again. The checker skips such a recovery.
//!
//! If a store that it does not name has lost its disk, the recovery may wait in vain for that store's report. So may a
//! region that had a voter there, which holds up the reports of its other stores. Nothing else is excused.

use node::{fact::Fact, pd::fact, region::StoreId};
use sorted_vector_map::SortedVectorSet;

use harness::verdict::Class;

use super::super::{Check, CheckContext, CheckSpec, Judged, Store, Violation};
use crate::event::{Body, Event, SimulatorEvent, Topic};

pub const RECOVERY_ENDS: CheckSpec<Store> = CheckSpec {
    name: "recovery-ends",
    family: "placement",
    class: Class::Liveness,
    property: "An unsafe recovery finishes within its time limit.",
    source: "pd#5085, tikv#12644",
    topics: &[Topic::Placement, Topic::Plan],
    make: || Box::new(RecoveryEnds::default()),
};

#[derive(Default)]
struct RecoveryEnds {
    /// The stage of the current recovery.
    stage: Option<String>,
    /// The stores that have been sent the plan of the current step.
    asked: SortedVectorSet<StoreId>,
    /// The stores that have reported in the current step.
    reported: SortedVectorSet<StoreId>,
    /// Whether the recovery has given up, and a lost store explains that.
    is_excused: bool,
    judged: u64,
}

impl RecoveryEnds {
    /// Whether the current step lacks reports, and lost stores explain each of them.
    fn waits_only_for_losses(&self, context: &CheckContext) -> bool {
        let cuts = context.cuts();
        let regions = cuts.regions_with_lost_voters();
        let is_explained = |store: StoreId| {
            cuts.undeclared_losses().any(|lost| lost == store)
                || regions.iter().any(|region| cuts.shares_region(store, region))
        };
        let awaited = self.asked.iter().copied().chain(cuts.undeclared_losses());
        let mut silent = awaited.filter(|store| !self.reported.contains(store)).peekable();
        silent.peek().is_some() && silent.all(is_explained)
    }
}

impl Check<Store> for RecoveryEnds {
    fn on(&mut self, event: &Event, context: &CheckContext) -> Judged {
        match &event.body {
            Body::Node(Fact::Placement(fact::Fact::RecoveryBegun { .. })) => {
                self.stage = Some(String::new());
                self.is_excused = false;
            }
            Body::Node(Fact::Placement(fact::Fact::RecoveryPlanDispatched { store, .. })) => {
                self.asked.insert(*store);
            }
            Body::Node(Fact::Placement(fact::Fact::RecoveryReportAccepted { store, .. })) => {
                self.reported.insert(*store);
            }
            Body::Node(Fact::Placement(fact::Fact::Started { .. })) => self.stage = None,
            Body::Node(Fact::Placement(fact::Fact::RecoveryStage { stage, step, cause })) => {
                let gives_up = !cause.as_str().is_empty();
                self.is_excused |= gives_up && self.waits_only_for_losses(context);
                self.asked.clear();
                self.reported.clear();
                if gives_up && !self.is_excused && stage.as_str() == "exit-force-leader" {
                    self.judged += 1;
                    let before = self.stage.take().unwrap_or_default();
                    let detail = format!("the recovery fails at step {step} in stage {before}: {}", cause.as_str());
                    return Err(Violation::new("gave-up", detail).at(&before));
                }
                self.stage = Some(stage.as_str().to_owned());
            }
            Body::Node(Fact::Placement(fact::Fact::RecoveryEnded { outcome, step, cause })) => {
                self.judged += 1;
                let before = self.stage.take().unwrap_or_default();
                if !self.is_excused && outcome.as_str() != "finished" {
                    let detail = format!("the recovery ends at step {step} as {outcome}: {cause}");
                    return Err(Violation::new("gave-up", detail).at(&before));
                }
            }
            Body::Simulator(SimulatorEvent::ConvergeEnded { .. }) => {
                if let Some(stage) = self.stage.take() {
                    return Err(Violation::new(
                        "not-ended",
                        format!("the run ends while the recovery is in stage {stage}"),
                    )
                    .at(&stage));
                }
            }
            _ => {}
        }
        Ok(())
    }

    fn reached(&self) -> u64 {
        self.judged
    }
}
