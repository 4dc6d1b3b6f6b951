//! Unsafe recovery restores regions that lost their majority together with their stores.
//!
//! The remaining stores report their peers, and PD sends each of them a plan. This repeats in
//! stages until every key belongs to a region that can elect a leader.
//!
//! The recovery is a state machine without I/O. Reports and the time come in as arguments. Plans
//! are returned; facts and the step to save go out as [`Effects`]. Each stage begins a new step.
//! Step numbers are never reused, not even after a restart, and PD ignores reports for another
//! step. A restart of PD ends the recovery, and the administrator must start it again. The same is
//! true if a region has no leader afterwards: a membership change that is proposed after the last
//! reports can take a majority away. The recovery only waits for the changes that are in the logs.
//!
//! | stage | what the stores do |
//! |---|---|
//! | collect-report | apply their logs as far as they can, and report |
//! | tombstone-tiflash-learner | destroy TiFlash learners and removed peers with the newest log: they cannot lead |
//! | force-leader-for-commit-merge, force-leader | make a peer leader without a majority |
//! | demote-failed-voter | make lost voters learners, remove lost learners, destroy stale peers |
//! | create-empty-region | create empty regions for ranges that no region covers |
//! | exit-force-leader | return to normal raft |
//!
//! `survey` evaluates the reports of a step. `plans` turns the result into plans, and `merges` decides
//! the outcome of unfinished merges.

mod merges;
mod plans;
mod survey;

use std::time::Duration;

use sorted_vector_map::SortedVectorMap;

use failpoints::{Points, defect, mark};

use self::{
    plans::Plans,
    survey::{Destroyed, StoreSets, Survey},
};
use super::{fact::Fact, site};
use crate::{
    defects,
    env::Instant,
    fact::Text,
    region::{Peer, PeerId, Region, RegionId, StoreId, has_majority},
    wire::recovery::{Plan, Progress, Report},
};

/// The stage of a recovery.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Stage {
    Idle,
    CollectReport,
    TombstoneTiFlashLearner,
    ForceLeaderForCommitMerge,
    ForceLeader,
    DemoteFailedVoter,
    CreateEmptyRegion,
    ExitForceLeader,
    Finished,
    Failed,
}

impl Stage {
    /// The name in facts and in `Progress`.
    pub(super) fn name(self) -> &'static str {
        match self {
            Stage::Idle => "idle",
            Stage::CollectReport => "collect-report",
            Stage::TombstoneTiFlashLearner => "tombstone-tiflash-learner",
            Stage::ForceLeaderForCommitMerge => "force-leader-for-commit-merge",
            Stage::ForceLeader => "force-leader",
            Stage::DemoteFailedVoter => "demote-failed-voter",
            Stage::CreateEmptyRegion => "create-empty-region",
            Stage::ExitForceLeader => "exit-force-leader",
            Stage::Finished => "finished",
            Stage::Failed => "failed",
        }
    }
}

/// Work that the caller must do before it sends a plan.
#[derive(Debug, Default)]
pub(super) struct Effects {
    /// The step number to save.
    pub step: Option<u64>,
    /// The facts to emit.
    pub facts: Vec<Fact>,
    /// Whether the recovery has ended. PD then forgets all regions, because stores may have lost
    /// their newest versions.
    pub ended: bool,
}

/// The current or the last recovery.
pub(super) struct Recovery {
    points: Points,
    /// PD sends a plan again if the store has not reported after this time.
    redispatch: Duration,
    stage: Stage,
    step: u64,
    stores: StoreSets,
    /// The reports for the current step, by store. `None` until the store reports.
    reports: SortedVectorMap<StoreId, Option<Report>>,
    dispatched: SortedVectorMap<StoreId, Instant>,
    plans: Plans,
    /// Learners that the recovery destroyed because they had the newest log, by region. A force
    /// leader may have such a learner in its log without having applied it yet.
    destroyed: Destroyed,
    /// The reasons for which this recovery could not plan a stage, and collected the reports again.
    obstacles: Vec<plans::Error>,
    /// Whether a leader has reported a region without a majority during the current step.
    has_seen_minority: bool,
    deadline: Instant,
    error: Option<String>,
    effects: Effects,
}

/// Allocates the ids of a new region and its peer.
pub(super) type AllocateIds<'a> = &'a mut dyn FnMut() -> Option<(RegionId, PeerId)>;

impl Recovery {
    /// Starts without a recovery. `step` is the last saved step, or 0.
    ///
    /// The end of a recovery takes a step number that no store receives, and stores recognize the next recovery by this
    /// gap. So a recovery that the restart may have ended takes one, too.
    pub(super) fn resume(step: u64, has_finished: bool, redispatch: Duration, points: Points) -> Recovery {
        Recovery {
            points,
            redispatch,
            stage: if has_finished { Stage::Finished } else { Stage::Idle },
            step: step + u64::from(step > 0 && !has_finished),
            stores: StoreSets::default(),
            reports: SortedVectorMap::new(),
            dispatched: SortedVectorMap::new(),
            plans: Plans::new(),
            destroyed: Destroyed::new(),
            obstacles: Vec::new(),
            has_seen_minority: false,
            deadline: Instant(0),
            error: None,
            effects: Effects::default(),
        }
    }

    pub(super) fn is_running(&self) -> bool {
        !matches!(self.stage, Stage::Idle | Stage::Finished | Stage::Failed)
    }

    /// Whether the last recovery has reached its goal.
    pub(super) fn has_finished(&self) -> bool {
        self.stage == Stage::Finished
    }

    /// Returns the effects since the last call.
    pub(super) fn take_effects(&mut self) -> Effects {
        std::mem::take(&mut self.effects)
    }

    pub(super) fn progress(&self) -> Progress {
        let cause = self.error.clone().unwrap_or_default();
        Progress { stage: self.stage.name().into(), step: self.step, cause }
    }

    /// Starts a recovery. `live` are the remaining stores, each with a flag for TiFlash.
    pub(super) fn begin(
        &mut self,
        failed: &[StoreId],
        live: impl Iterator<Item = (StoreId, bool)>,
        now: Instant,
        limit: Duration,
    ) {
        self.stores = StoreSets { failed: failed.iter().copied().collect(), ..StoreSets::default() };
        self.reports.clear();
        self.destroyed.clear();
        self.obstacles.clear();
        live.for_each(|(store, is_tiflash)| self.wait_for(store, is_tiflash));
        self.deadline = now + limit;
        self.error = None;
        for &store in failed {
            self.effects.facts.push(Fact::RecoveryStoreFailed { store });
        }
        let limit_ms = u64::try_from(limit.as_millis()).unwrap_or(u64::MAX);
        self.effects.facts.push(Fact::RecoveryBegun { step: self.step + 1, failed: failed.len() as u64, limit_ms });
        self.enter_stage(Stage::CollectReport, Plans::new());
    }

    /// Adds a store that registers during the recovery. A region may already list it, so it can receive a peer.
    pub(super) fn on_registered(&mut self, store: StoreId, is_tiflash: bool) {
        if self.is_running() && !self.reports.contains_key(&store) {
            mark!(self.points, site::STORE_JOINS_A_RECOVERY);
            self.wait_for(store, is_tiflash);
        }
    }

    /// Notes a region that its leader has reported. It may be newer than the stores' reports.
    pub(super) fn on_region_heartbeat(&mut self, region: &Region) {
        let is_lost = |peer: &Peer| self.stores.failed.contains(&peer.store);
        self.has_seen_minority |= self.is_running() && !has_majority(region, is_lost, false);
    }

    fn wait_for(&mut self, store: StoreId, is_tiflash: bool) {
        self.reports.insert(store, None);
        if is_tiflash {
            self.stores.tiflash.insert(store);
        }
    }

    /// Handles the heartbeat of a store: records its report and returns its next plan, if there is
    /// one.
    pub(super) fn heartbeat(
        &mut self,
        store: StoreId,
        report: Option<Report>,
        now: Instant,
        ids: AllocateIds<'_>,
    ) -> Option<Plan> {
        self.tick(now);
        if !self.is_running() {
            return None;
        }
        if let Some(report) = report {
            self.record_report(store, report);
            if self.reports.values().all(Option::is_some) {
                self.advance(now, ids);
            }
        }
        self.dispatch(store, now)
    }

    /// Fails the recovery if it has run out of time.
    pub(super) fn tick(&mut self, now: Instant) {
        if self.is_running() && now >= self.deadline {
            self.fail("the time limit has passed".into(), now);
        }
    }

    fn record_report(&mut self, store: StoreId, report: Report) {
        let (step, peers) = (report.step, report.peers.len() as u64);
        let slot = self.reports.get_mut(&store).filter(|_| step == self.step);
        self.effects.facts.push(match slot {
            Some(_) => Fact::RecoveryReportAccepted { store, step, peers },
            None => Fact::RecoveryReportIgnored { store, step, current: self.step },
        });
        if let Some(slot) = slot {
            // A later report for the same step replaces an earlier one.
            *slot = Some(report);
        }
    }

    /// Returns the plan of a store that has not reported yet, unless PD has sent it recently.
    fn dispatch(&mut self, store: StoreId, now: Instant) -> Option<Plan> {
        if !self.is_running() || self.reports.get(&store)?.is_some() {
            return None;
        }
        let last_sent = self.dispatched.get(&store).copied();
        if last_sent.is_some_and(|at| now.since(at) < self.redispatch) {
            return None;
        }
        self.dispatched.insert(store, now);
        let plan = Plan { step: self.step, ..self.plans.get(&store).cloned().unwrap_or_default() };
        self.effects.facts.push(Fact::RecoveryPlanDispatched {
            store,
            step: self.step,
            force_leaders: plan.force_leader.as_ref().map_or(0, |plan| plan.regions.len() as u64),
            demotes: plan.demotes.len() as u64,
            tombstones: plan.tombstones.len() as u64,
            creates: plan.creates.len() as u64,
            keeps_leaders: plan.force_leader.is_some(),
            again: last_sent.is_some(),
        });
        Some(plan)
    }

    /// Enters the next stage once all stores have reported.
    fn advance(&mut self, now: Instant, ids: AllocateIds<'_>) {
        let reports = std::mem::take(&mut self.reports);
        match self.next_stage(&reports, ids) {
            // A region removed a voter while the recovery waited for the last report.
            Ok((Stage::Finished, _)) if self.has_seen_minority => {
                mark!(self.points, site::MAJORITY_LOST_DURING_RECOVERY);
                self.reports = reports;
                self.enter_stage(Stage::CollectReport, Plans::new());
            }
            Ok((stage, plans)) => {
                self.reports = reports;
                if stage == Stage::TombstoneTiFlashLearner {
                    self.record_destroyed(&plans);
                }
                self.enter_stage(stage, plans);
            }
            // Stores report at different times, and healthy regions go on splitting and moving in between. So the
            // reports can describe a state that never existed. Only an obstacle that is seen again is real.
            Err(obstacle) if !self.obstacles.contains(&obstacle) => {
                mark!(self.points, site::RECOVERY_LOOKS_AGAIN);
                self.reports = reports;
                self.obstacles.push(obstacle);
                self.enter_stage(Stage::CollectReport, Plans::new());
            }
            Err(error) => {
                self.reports = reports;
                self.fail(error.to_string(), now);
            }
        }
    }

    fn record_destroyed(&mut self, plans: &Plans) {
        for (store, plan) in plans {
            let reported =
                self.reports.get(store).and_then(Option::as_ref).into_iter().flat_map(|report| &report.peers);
            for report in reported.filter(|report| plan.tombstones.iter().any(|gone| gone.peer == report.peer.id)) {
                self.destroyed.entry(report.region.id).or_default().push(report.peer);
            }
        }
    }

    /// Returns the next stage that has work, and its plans.
    fn next_stage(
        &self,
        reports: &SortedVectorMap<StoreId, Option<Report>>,
        ids: AllocateIds<'_>,
    ) -> Result<(Stage, Plans), plans::Error> {
        let reports_by_store = reports.iter().filter_map(|(&store, report)| Some((store, report.as_ref()?)));
        let survey = Survey::of(reports_by_store, &self.stores, &self.points);
        let failed: Vec<StoreId> = self.stores.failed.iter().copied().collect();
        let row_stores: Vec<StoreId> =
            reports.keys().copied().filter(|store| !self.stores.tiflash.contains(store)).collect();
        let points = &self.points;
        let force_leaders = |for_commit_merge| {
            // The stage is repeated because some force leaders were not elected, although others
            // were.
            let retried = || self.stage == Stage::ForceLeader;
            let drops_idle_stores = || defect!(points, defects::PD_5085, retried());
            plans::force_leaders(&survey, &failed, reports.keys().copied(), for_commit_merge, drops_idle_stores)
        };
        // Meanwhile a late snapshot or a split may have created other regions, so start over after
        // this stage. The defect does not.
        let skips_second_look = self.stage == Stage::CreateEmptyRegion && defect!(points, defects::PD_6859);
        let mut stage = match self.stage {
            Stage::CollectReport => Stage::TombstoneTiFlashLearner,
            Stage::CreateEmptyRegion if !skips_second_look => Stage::TombstoneTiFlashLearner,
            other => other,
        };
        let mut surveyed_again = false;
        loop {
            let (plans, next) = match stage {
                Stage::TombstoneTiFlashLearner => {
                    (plans::tombstone_learners(&survey)?, Stage::ForceLeaderForCommitMerge)
                }
                Stage::ForceLeaderForCommitMerge => (force_leaders(true)?, Stage::ForceLeader),
                Stage::ForceLeader => (force_leaders(false)?, Stage::DemoteFailedVoter),
                Stage::DemoteFailedVoter => {
                    let with_orphans = || !defect!(points, defects::PD_9624);
                    let plans = plans::demotions(&survey, &self.destroyed, with_orphans);
                    let again = !std::mem::replace(&mut surveyed_again, true);
                    (plans, if again { Stage::TombstoneTiFlashLearner } else { Stage::CreateEmptyRegion })
                }
                Stage::CreateEmptyRegion => match plans::empty_regions(&survey, &row_stores, &mut *ids)? {
                    Some(plans) => (plans, Stage::ExitForceLeader),
                    None => {
                        mark!(points, site::GAP_WAITS_FOR_A_SPLIT);
                        return Ok((Stage::CollectReport, Plans::new()));
                    }
                },
                Stage::ExitForceLeader if self.error.is_none() && survey.may_lose_a_majority() => {
                    mark!(points, site::RECOVERY_WAITS_FOR_A_CONF_CHANGE);
                    return Ok((Stage::CollectReport, Plans::new()));
                }
                Stage::ExitForceLeader => {
                    let final_stage = if self.error.is_some() { Stage::Failed } else { Stage::Finished };
                    (plans::exits(&survey), final_stage)
                }
                final_stage => return Ok((final_stage, Plans::new())),
            };
            if !plans.is_empty() {
                return Ok((stage, plans));
            }
            stage = next;
        }
    }

    /// Aborts the recovery. The force leaders get a short time to step down.
    fn fail(&mut self, error: String, now: Instant) {
        self.error.get_or_insert(error);
        if self.stage == Stage::ExitForceLeader {
            return self.enter_stage(Stage::Failed, Plans::new());
        }
        self.deadline = now + self.redispatch;
        self.enter_stage(Stage::ExitForceLeader, Plans::new());
    }

    fn enter_stage(&mut self, stage: Stage, plans: Plans) {
        self.stage = stage;
        self.step += 1;
        self.effects.step = Some(self.step);
        self.plans = plans;
        self.has_seen_minority = false;
        self.dispatched.clear();
        self.reports.values_mut().for_each(|report| *report = None);
        let (step, name) = (self.step, stage.name());
        let cause = self.error.clone().map_or(Text::from(""), Text::from);
        self.effects.facts.push(Fact::RecoveryStage { stage: name.into(), step, cause: cause.clone() });
        if !self.is_running() {
            self.effects.ended = true;
            self.effects.facts.push(Fact::RecoveryEnded { outcome: name.into(), step, cause });
        }
    }
}

#[cfg(test)]
mod tests;
