//! Tests of unsafe recovery on small clusters. The fake stores carry out each plan immediately.

use sorted_vector_map::SortedVectorSet;

use super::*;
use crate::{
    region::{Epoch, Peer, Region, Role},
    wire::recovery::{Gone, PeerReport, Removed},
};

const SECOND: u64 = 1_000_000_000;

/// Stores that carry out their plans at once.
struct TestCluster {
    recovery: Recovery,
    now: u64,
    peers: SortedVectorMap<StoreId, Vec<PeerReport>>,
    facts: Vec<Fact>,
    next_id: u64,
    /// The number of times that a region refuses to elect its force leader.
    refusals: SortedVectorMap<RegionId, u32>,
    /// Members that a force leader has in its log and applies just before it demotes peers.
    unapplied: Vec<Peer>,
    /// The destroyed peers that each store reports.
    gone: SortedVectorMap<StoreId, Vec<Gone>>,
}

/// Builds a peer on a store. `term` and `last` are the term and index of its last log entry.
fn peer(region: &Region, store: StoreId, term: u64, last: u64) -> (StoreId, PeerReport) {
    let peer = region.peer_on(store).copied().expect("a peer on the store");
    let report = PeerReport {
        region: region.clone(),
        peer,
        last_term: term,
        last_index: last,
        commit: last,
        applied: last,
        is_force_leader: false,
        has_commit_merge: false,
        merged: Vec::new(),
        pending: Default::default(),
    };
    (store, report)
}

/// Builds a region with peers such as `1 2 5:learner`, by store. Peer ids are `region * 10 +
/// store`.
fn region(id: RegionId, start: &'static str, end: &'static str, version: u64, words: &str) -> Region {
    let of = |word: &str| {
        let (store, role) = word.split_once(':').unwrap_or((word, ""));
        let store: StoreId = store.parse().expect("a store's id");
        let role = match role {
            "learner" => Role::Learner,
            "incoming" => Role::IncomingVoter,
            "demoting" => Role::DemotingVoter,
            _ => Role::Voter,
        };
        Peer { id: id * 10 + store, store, role: role as i32 }
    };
    let peers = words.split_whitespace().map(of).collect();
    Region { id, start: start.into(), end: end.into(), epoch: Epoch { conf_ver: 1, version }, peers }
}

impl TestCluster {
    /// Starts a recovery. The `failed` stores are lost and the `tiflash` stores hold learners.
    fn new(
        peers: Vec<(StoreId, PeerReport)>,
        failed: &[StoreId],
        live: &[StoreId],
        tiflash: &[StoreId],
    ) -> TestCluster {
        let mut cluster = TestCluster {
            recovery: Recovery::resume(6, false, Duration::from_secs(60), Points::default()),
            now: 0,
            peers: live.iter().map(|&store| (store, Vec::new())).collect(),
            facts: Vec::new(),
            next_id: 1000,
            refusals: SortedVectorMap::new(),
            unapplied: Vec::new(),
            gone: SortedVectorMap::new(),
        };
        for (store, report) in peers {
            if let Some(known) = cluster.peers.get_mut(&store) {
                known.push(report);
            }
        }
        let stores = live.iter().map(|store| (*store, tiflash.contains(store)));
        cluster.recovery.begin(failed, stores, Instant(0), Duration::from_secs(600));
        cluster.collect();
        cluster
    }

    fn collect(&mut self) {
        self.facts.extend(self.recovery.take_effects().facts);
    }

    fn heartbeat(&mut self, store: StoreId, report: Option<Report>) -> Option<Plan> {
        let next = &mut self.next_id;
        let mut ids = || {
            *next += 2;
            Some((*next, *next + 1))
        };
        let plan = self.recovery.heartbeat(store, report, Instant(self.now), &mut ids);
        self.collect();
        plan
    }

    /// Sends one heartbeat per store. Each store carries out its plan and reports.
    fn round(&mut self) {
        self.now += SECOND;
        for store in self.peers.keys().copied().collect::<Vec<_>>() {
            if let Some(plan) = self.heartbeat(store, None) {
                let step = plan.step;
                self.carry_out(store, plan);
                let report = self.report(store, step);
                // The report may start the next step, and then the answer already holds the next
                // plan.
                self.heartbeat(store, Some(report)).into_iter().for_each(|next| {
                    let step = next.step;
                    self.carry_out(store, next);
                    let report = self.report(store, step);
                    self.heartbeat(store, Some(report));
                });
            }
        }
    }

    fn report(&self, store: StoreId, step: u64) -> Report {
        let gone = self.gone.get(&store).cloned().unwrap_or_default();
        Report { step, peers: self.peers[&store].clone(), gone }
    }

    fn carry_out(&mut self, store: StoreId, plan: Plan) {
        let there: SortedVectorSet<PeerId> = self.peers.values().flatten().map(|peer| peer.peer.id).collect();
        let peers = self.peers.get_mut(&store).expect("a live store");
        for gone in plan.tombstones {
            peers.retain(|peer| (peer.region.id, peer.peer.id) != (gone.region, gone.peer));
        }
        for region in plan.creates {
            let report =
                PeerReport { region, last_term: 5, last_index: 5, commit: 5, applied: 5, ..Default::default() };
            peers.push(PeerReport { peer: report.region.peers[0], ..report });
        }
        for demote in &plan.demotes {
            let mine = peers.iter_mut().find(|peer| peer.region.id == demote.region).expect("the force leader's peer");
            assert!(mine.is_force_leader, "only a force leader can demote");
            mine.region.peers.append(&mut self.unapplied);
            for lost in &demote.failed {
                mine.region.peers.retain(|peer| peer.id != lost.id || peer.role() != Role::Learner);
                mine.region.peers.iter_mut().filter(|peer| peer.id == lost.id).for_each(|peer| {
                    peer.set_role(Role::Learner);
                });
            }
            let me = mine.peer.id;
            mine.region.peers.iter_mut().for_each(|peer| match peer.role() {
                Role::IncomingVoter => peer.set_role(Role::Voter),
                Role::DemotingVoter => peer.set_role(Role::Learner),
                Role::Learner if peer.id == me => peer.set_role(Role::Voter),
                _ => {}
            });
            mine.region.epoch.conf_ver += 1;
            mine.is_force_leader = false;
        }
        match plan.force_leader {
            Some(force) => {
                for region in force.regions {
                    let refusals = self.refusals.entry(region).or_default();
                    if *refusals > 0 {
                        *refusals -= 1;
                        continue;
                    }
                    let mine = peers.iter_mut().find(|peer| peer.region.id == region).expect("a peer of the region");
                    // All voters must agree, except those that the plan counts as lost.
                    let agrees = |peer: &Peer| {
                        let is_removed = |newest: &Removed| {
                            (newest.region, newest.store) == (region, peer.store) && peer.id <= newest.peer
                        };
                        let lost = force.failed_stores.contains(&peer.store) || force.removed.iter().any(is_removed);
                        lost || peer.role() == Role::Learner || there.contains(&peer.id)
                    };
                    mine.is_force_leader = mine.region.peers.iter().all(agrees);
                }
            }
            None => peers.iter_mut().for_each(|peer| peer.is_force_leader = false),
        }
    }

    fn run(&mut self) -> String {
        for _ in 0..200 {
            if !self.recovery.is_running() {
                break;
            }
            self.round();
        }
        self.stages()
    }

    fn stages(&self) -> String {
        let stage = |fact: &Fact| match fact {
            Fact::RecoveryStage { stage, .. } => Some(stage.as_str().to_owned()),
            _ => None,
        };
        self.facts.iter().filter_map(stage).collect::<Vec<_>>().join(" ")
    }

    fn regions(&self) -> String {
        let peers = self.peers.iter().flat_map(|(store, peers)| peers.iter().map(move |peer| (store, peer)));
        let text = peers.map(|(store, peer)| {
            let (start, end) = (String::from_utf8_lossy(&peer.region.start), String::from_utf8_lossy(&peer.region.end));
            format!("{store}:{}[{start},{end})", peer.region.id)
        });
        text.collect::<Vec<_>>().join(" ")
    }
}

#[test]
fn nothing_happens_if_every_region_has_a_majority() {
    let whole = region(1, "", "", 1, "1 2 3");
    let peers = [1, 2].map(|store| peer(&whole, store, 5, 9)).to_vec();
    let mut cluster = TestCluster::new(peers, &[3], &[1, 2], &[]);
    assert_eq!(cluster.run(), "collect-report finished");
}

#[test]
fn the_peer_with_the_best_log_leads_and_demotes_lost_voters() {
    let whole = region(1, "", "", 1, "1 2 3 4 5");
    // The longer log has an older term.
    let peers = vec![peer(&whole, 1, 5, 20), peer(&whole, 2, 6, 9)];
    let mut cluster = TestCluster::new(peers, &[3, 4, 5], &[1, 2], &[]);
    assert_eq!(cluster.run(), "collect-report force-leader demote-failed-voter finished");
    let roles: Vec<_> = cluster.peers[&2][0].region.peers.iter().map(|peer| peer.role()).collect();
    let (voter, learner) = (Role::Voter, Role::Learner);
    assert_eq!(roles, [voter, voter, learner, learner, learner]);
}

#[test]
fn a_lost_region_becomes_an_empty_one() {
    let (left, right) = (region(1, "", "m", 2, "1 2 3"), region(2, "m", "", 2, "3 4 5"));
    let peers = vec![peer(&left, 1, 5, 9), peer(&left, 2, 5, 9), peer(&right, 3, 5, 9)];
    let mut cluster = TestCluster::new(peers, &[3, 4, 5], &[1, 2], &[]);
    assert_eq!(cluster.run(), "collect-report create-empty-region finished");
    assert!(cluster.regions().contains("1002[m,)"), "{}", cluster.regions());
}

#[test]
fn stale_peers_under_newer_regions_are_destroyed() {
    let old = region(1, "", "", 1, "1 4 5");
    let (left, right) = (region(1, "", "m", 2, "2 3 4"), region(2, "m", "", 2, "2 3 4"));
    let mut peers: Vec<_> = [2, 3].map(|store| peer(&left, store, 6, 9)).to_vec();
    peers.extend([2, 3].map(|store| peer(&right, store, 6, 9)));
    let mut stale = peer(&old, 1, 5, 9);
    stale.1.region.id = 9;
    peers.push(stale);
    let mut cluster = TestCluster::new(peers, &[4, 5], &[1, 2, 3], &[]);
    assert_eq!(cluster.run(), "collect-report demote-failed-voter finished");
    assert!(!cluster.regions().contains("9["), "{}", cluster.regions());
}

#[test]
fn a_peer_without_a_range_stays() {
    let (left, right) = (region(1, "", "m", 2, "1 2 3"), region(2, "m", "", 2, "3 4 5"));
    let bare = Region { peers: vec![], start: "".into(), end: "".into(), epoch: Epoch::default(), ..right.clone() };
    let mut newcomer = peer(&region(2, "m", "", 2, "1"), 1, 0, 0);
    newcomer.1.region = bare;
    let mut cluster =
        TestCluster::new(vec![peer(&left, 1, 5, 9), peer(&left, 2, 5, 9), newcomer], &[3, 4, 5], &[1, 2], &[]);
    assert_eq!(cluster.run(), "collect-report create-empty-region finished");
    assert!(cluster.regions().contains(":2["), "{}", cluster.regions());
}

#[test]
fn a_tiflash_learner_with_the_newest_log_is_destroyed_and_removed() {
    let whole = region(1, "", "", 1, "1 2 3 4:learner");
    let peers = vec![peer(&whole, 1, 5, 9), peer(&whole, 4, 5, 12)];
    let mut cluster = TestCluster::new(peers, &[2, 3], &[1, 4], &[4]);
    let stages = "collect-report tombstone-tiflash-learner force-leader demote-failed-voter finished";
    assert_eq!(cluster.run(), stages);
    let stores: Vec<_> = cluster.peers[&1][0].region.peers.iter().map(|peer| peer.store).collect();
    assert_eq!(stores, [1, 2, 3], "the destroyed learner is no longer a member");
}

#[test]
fn a_destroyed_learner_is_removed_even_if_its_leader_has_not_applied_it() {
    let (before, after) = (region(1, "", "", 1, "1 2 3"), region(1, "", "", 1, "1 2 3 4:learner"));
    let newer = Region { epoch: Epoch { conf_ver: 2, version: 1 }, ..after.clone() };
    let mut cluster = TestCluster::new(vec![peer(&before, 1, 5, 9), peer(&newer, 4, 5, 12)], &[2, 3], &[1, 4], &[4]);
    cluster.unapplied.extend(after.peer_on(4));
    let stages = "collect-report tombstone-tiflash-learner force-leader demote-failed-voter finished";
    assert_eq!(cluster.run(), stages);
    let stores: Vec<_> = cluster.peers[&1][0].region.peers.iter().map(|peer| peer.store).collect();
    assert_eq!(stores, [1, 2, 3]);
}

#[test]
fn a_majority_that_only_a_learner_knows_of_does_not_count() {
    let old = region(1, "", "", 1, "1 2 3 4 5:learner");
    let new = Region { epoch: Epoch { conf_ver: 2, version: 1 }, ..region(1, "", "", 1, "1 2 3 4:learner 5:learner") };
    let peers = vec![peer(&old, 1, 5, 9), peer(&old, 2, 5, 9), peer(&new, 5, 5, 12)];
    let stages = TestCluster::new(peers, &[3, 4], &[1, 2, 5], &[5]).run();
    assert_eq!(stages, "collect-report tombstone-tiflash-learner force-leader demote-failed-voter finished");
}

#[test]
fn a_removed_voter_counts_as_lost() {
    let whole = region(1, "", "", 1, "1 2 3 4");
    let mut cluster = TestCluster::new(vec![peer(&whole, 1, 5, 9)], &[2, 3], &[1, 4], &[]);
    cluster.gone.insert(4, vec![Gone { region: 1, peer: 14 }]);
    assert_eq!(cluster.run(), "collect-report force-leader demote-failed-voter finished");
    let roles: Vec<_> = cluster.peers[&1][0].region.peers.iter().map(|peer| peer.role()).collect();
    assert_eq!(roles, [Role::Voter, Role::Learner, Role::Learner, Role::Learner]);
    // Store 4 has a newer peer than the destroyed one.
    let mut cluster = TestCluster::new(vec![peer(&whole, 1, 5, 9), peer(&whole, 4, 5, 9)], &[2, 3], &[1, 4], &[]);
    cluster.gone.insert(4, vec![Gone { region: 1, peer: 13 }]);
    assert_eq!(cluster.run(), "collect-report force-leader demote-failed-voter finished");
    let roles: Vec<_> = cluster.peers[&1][0].region.peers.iter().map(|peer| peer.role()).collect();
    assert_eq!(roles, [Role::Voter, Role::Learner, Role::Learner, Role::Voter]);
}

#[test]
fn unfinished_merges_come_first() {
    let (left, right) = (region(1, "", "m", 2, "1 2 3"), region(2, "m", "", 2, "1 2 3"));
    let mut merging = peer(&right, 1, 5, 9);
    merging.1.has_commit_merge = true;
    let mut cluster = TestCluster::new(vec![peer(&left, 1, 5, 9), merging], &[2, 3], &[1], &[]);
    let stages = "collect-report force-leader-for-commit-merge force-leader demote-failed-voter finished";
    assert_eq!(cluster.run(), stages);
}

#[test]
fn leaving_a_joint_configuration_can_be_enough() {
    let whole = region(1, "", "", 1, "1 2:incoming 3:incoming 4:demoting 5:demoting");
    let peers = [1, 2, 3].map(|store| peer(&whole, store, 5, 9)).to_vec();
    let mut cluster = TestCluster::new(peers, &[4, 5], &[1, 2, 3], &[]);
    assert_eq!(cluster.run(), "collect-report force-leader demote-failed-voter finished");
    assert!(cluster.peers.values().flatten().any(|peer| peer.region.peers.iter().all(|peer| peer.role as u8 <= 1)));
}

#[test]
fn a_retry_keeps_the_elected_force_leaders() {
    let (left, right) = (region(1, "", "m", 2, "1 3 4"), region(2, "m", "", 2, "2 3 4"));
    let peers = vec![peer(&left, 1, 5, 9), peer(&right, 2, 5, 9)];
    let mut cluster = TestCluster::new(peers, &[3, 4], &[1, 2], &[]);
    cluster.refusals.insert(2, 2);
    let stages = cluster.run();
    assert_eq!(stages, "collect-report force-leader force-leader force-leader demote-failed-voter finished");
    let emptied = |fact: &&Fact| matches!(fact, Fact::RecoveryPlanDispatched { keeps_leaders: false, step, .. } if (10..12).contains(step));
    assert_eq!(cluster.facts.iter().filter(emptied).count(), 0);
}

#[test]
fn an_unanswered_plan_is_sent_again_and_a_late_report_is_ignored() {
    let whole = region(1, "", "", 1, "1 2 3");
    let peers = vec![peer(&whole, 1, 5, 9)];
    let mut cluster = TestCluster::new(peers.clone(), &[2, 3], &[1], &[]);
    let first = cluster.heartbeat(1, None).expect("the first heartbeat brings a plan");
    cluster.now += 59 * SECOND;
    assert_eq!(cluster.heartbeat(1, None), None);
    cluster.now += SECOND;
    assert_eq!(cluster.heartbeat(1, None), Some(first.clone()));
    let late = Report { step: first.step - 1, peers: vec![peers[0].1.clone()], gone: vec![] };
    assert_eq!(cluster.heartbeat(1, Some(late)), None);
    assert!(cluster.facts.iter().any(|fact| matches!(fact, Fact::RecoveryReportIgnored { store: 1, .. })));
    assert_eq!(cluster.stages(), "collect-report");
}

#[test]
fn a_recovery_that_times_out_exits_force_leader_and_fails() {
    let whole = region(1, "", "", 1, "1 2 3");
    let mut cluster = TestCluster::new(vec![peer(&whole, 1, 5, 9)], &[2, 3], &[1, 4], &[]);
    cluster.heartbeat(1, None).expect("a plan");
    cluster.now += 601 * SECOND;
    cluster.recovery.tick(Instant(cluster.now));
    cluster.collect();
    assert_eq!(cluster.stages(), "collect-report exit-force-leader");
    cluster.now += 61 * SECOND;
    cluster.recovery.tick(Instant(cluster.now));
    cluster.collect();
    assert_eq!(cluster.stages(), "collect-report exit-force-leader failed");
    assert_eq!(cluster.recovery.progress().cause, "the time limit has passed");
    let steps: Vec<u64> = cluster
        .facts
        .iter()
        .filter_map(|fact| match fact {
            Fact::RecoveryStage { step, .. } => Some(*step),
            _ => None,
        })
        .collect();
    assert_eq!(steps, [8, 9, 10], "step numbers continue after the saved one");
}

#[test]
fn regions_are_surveyed_again_after_empty_ones_were_created() {
    let (left, right) = (region(1, "", "m", 2, "1 2 3"), region(2, "m", "", 2, "3 4 5 1:learner"));
    let mut cluster = TestCluster::new(vec![peer(&left, 1, 5, 9), peer(&left, 2, 5, 9)], &[3, 4, 5], &[1, 2], &[]);
    cluster.round();
    assert!(cluster.stages().ends_with("create-empty-region"), "{}", cluster.stages());
    // Meanwhile store 1 got a learner of the lost region by snapshot. The learner cannot be
    // elected.
    for store in [1, 2] {
        let plan = cluster.heartbeat(store, None);
        let step = plan.map_or(cluster.recovery.step, |plan| plan.step);
        if store == 1 {
            cluster.peers.get_mut(&1).expect("a live store").push(peer(&right, 1, 5, 9).1);
        }
        cluster.peers.get_mut(&store).expect("a live store").retain(|peer| peer.region.id < 1000);
        let report = cluster.report(store, step);
        cluster.heartbeat(store, Some(report));
    }
    let stages = cluster.run();
    assert!(stages.ends_with("force-leader demote-failed-voter finished"), "{stages}");
}

#[test]
fn the_regions_of_a_survey_never_overlap() {
    let stores = StoreSets { failed: SortedVectorSet::from_iter([9]), ..StoreSets::default() };
    let reports: Vec<(StoreId, Report)> = vec![
        (1, Report { step: 1, peers: vec![peer(&region(1, "a", "z", 3, "1 2 9"), 1, 5, 9).1], gone: vec![] }),
        (2, Report { step: 1, peers: vec![peer(&region(2, "m", "p", 5, "2 1 9"), 2, 5, 9).1], gone: vec![] }),
        (3, Report { step: 1, peers: vec![peer(&region(3, "p", "", 4, "3 1 9"), 3, 5, 9).1], gone: vec![] }),
    ];
    let points = Points::none();
    let survey = Survey::of(reports.iter().map(|(store, report)| (*store, report)), &stores, &points);
    let ids: Vec<_> = survey.newest.iter().map(|peer| peer.region().id).collect();
    assert_eq!(ids, [2, 3], "the oldest region overlaps both");
    assert_eq!(survey.holes(), [("".into(), "m".into(), Some(2))]);
    let hole = region(7, "", "m", 1, "2");
    assert_eq!(survey.overlapping(&hole).map(|peer| peer.region().id).collect::<Vec<_>>(), [1]);
}

#[test]
fn a_stale_merge_source_stays_while_its_target_lags_behind() {
    // On the other stores, the left region has merged the right one. Store 4 still has both.
    let merged = region(1, "", "", 3, "1 2 3 4:learner");
    let (left, right) = (region(1, "", "m", 1, "1 2 3 4:learner"), region(2, "m", "", 1, "1 2 3 4:learner"));
    let bare = Region { start: "".into(), end: "".into(), peers: vec![], epoch: Epoch::default(), ..left.clone() };
    for (name, target, kept) in [
        ("the target lags behind", Some(left), true),
        ("the target waits for a snapshot", Some(bare), true),
        ("the target is not on the store", None, false),
    ] {
        let mut peers = vec![peer(&merged, 1, 5, 20), peer(&right, 4, 5, 12)];
        peers[0].1.merged.push(right.id);
        peers.extend(target.map(|target| {
            let (store, report) = peer(&merged, 4, 5, 12);
            (store, PeerReport { region: target, ..report })
        }));
        let mut cluster = TestCluster::new(peers, &[2, 3], &[1, 4], &[4]);
        assert_eq!(cluster.run(), "collect-report force-leader demote-failed-voter finished", "{name}");
        assert_eq!(cluster.regions().contains("4:2["), kept, "{name}: {}", cluster.regions());
    }
}

#[test]
fn a_stale_merge_source_stays_while_a_split_may_create_its_target() {
    // On the other stores, region 3 was split off from region 1, and has merged region 2. Store 4 knows of neither.
    let (source, parent) = (region(2, "", "g", 2, "1 2 4"), region(1, "g", "", 2, "1 2 4"));
    let (target, rest) = (region(3, "", "m", 5, "1 2 4"), region(1, "m", "", 3, "1 2 4"));
    let mut peers = vec![peer(&target, 1, 6, 9), peer(&rest, 1, 6, 20), peer(&source, 4, 6, 9), peer(&parent, 4, 6, 9)];
    peers[0].1.merged.push(source.id);
    let mut cluster = TestCluster::new(peers, &[2], &[1, 4], &[]);
    cluster.gone.insert(1, vec![Gone { region: source.id, peer: 21 }]);
    assert_eq!(cluster.run(), "collect-report finished");
    assert!(cluster.regions().contains("4:2["), "{}", cluster.regions());
}

#[test]
fn a_stale_peer_does_not_block_the_snapshot_of_a_region_that_was_split_off() {
    // The lost stores had applied the split. Store 1 got the left region in a snapshot, and store 2
    // needs one, too. Its peer of the whole region covers the same range.
    let (whole, left) = (region(1, "", "", 1, "2 3 4"), region(2, "", "m", 2, "1 2 3 4"));
    let (store, waits) = peer(&left, 2, 0, 0);
    let bare = Region { start: "".into(), end: "".into(), peers: vec![], epoch: Epoch::default(), ..left.clone() };
    let peers = vec![peer(&left, 1, 6, 7), peer(&whole, 2, 6, 10), (store, PeerReport { region: bare, ..waits })];
    let mut cluster = TestCluster::new(peers, &[3, 4], &[1, 2], &[]);
    assert_eq!(cluster.run(), "collect-report force-leader demote-failed-voter create-empty-region finished");
    assert!(!cluster.regions().contains("2:1["), "{}", cluster.regions());
}

#[test]
fn a_removed_leader_without_live_voters_is_replaced_by_an_empty_region() {
    let mut leaving = peer(&region(1, "", "", 1, "1 2"), 1, 5, 9);
    leaving.1.region.peers.retain(|peer| peer.store == 2);
    let mut cluster = TestCluster::new(vec![leaving], &[2], &[1], &[]);
    assert_eq!(cluster.run(), "collect-report demote-failed-voter create-empty-region finished");
    assert_eq!(cluster.regions(), "1:1002[,)");
}

#[test]
fn no_empty_region_is_created_under_a_peer_that_will_catch_up() {
    // The right region was on the lost stores and on store 2, which has not applied the split.
    let (whole, left) = (region(1, "", "", 1, "2 3 4"), region(1, "", "m", 2, "1 2 3"));
    let right = region(2, "m", "", 2, "2 3 4");
    let mut cluster = TestCluster::new(vec![peer(&left, 1, 6, 20), peer(&whole, 2, 5, 12)], &[3, 4], &[1, 2], &[]);
    for _ in 0..5 {
        cluster.round();
    }
    assert!(cluster.recovery.is_running() && !cluster.stages().contains("exit"), "{}", cluster.stages());
    *cluster.peers.get_mut(&2).expect("a live store") = vec![peer(&left, 2, 6, 20).1, peer(&right, 2, 5, 5).1];
    let stages = cluster.run();
    assert!(stages.ends_with("collect-report force-leader demote-failed-voter finished"), "{stages}");
    assert_eq!(cluster.regions(), "1:1[,m) 2:1[,m) 2:2[m,)");
}

#[test]
fn a_stuck_peer_does_not_keep_its_range() {
    let left = region(1, "", "m", 2, "1 6 7");
    for (name, words, expected) in [
        (
            "the peer is stuck and is destroyed",
            "2 3 4",
            "collect-report demote-failed-voter create-empty-region finished",
        ),
        ("other voters may still be alive", "2 5 3", "collect-report collect-report exit-force-leader failed"),
    ] {
        let mut peers: Vec<_> = [1, 6, 7].map(|store| peer(&left, store, 6, 20)).into();
        peers.push(peer(&region(1, "", "", 1, words), 2, 5, 12));
        let mut cluster = TestCluster::new(peers, &[3, 4], &[1, 2, 5, 6, 7], &[]);
        assert_eq!(cluster.run(), expected, "{name}");
    }
}

#[test]
fn a_removed_peer_that_sees_a_majority_is_destroyed_only_if_it_covers_a_gap() {
    let old = region(1, "", "", 1, "1 2 3");
    for (end, stages, regions) in [
        ("m", "collect-report demote-failed-voter create-empty-region finished", "2:1[,m) 4:1[,m) 4:1002[m,)"),
        ("", "collect-report finished", "1:1[,) 2:1[,) 4:1[,)"),
    ] {
        let new = Region { epoch: Epoch { conf_ver: 3, version: 2 }, ..region(1, "", end, 2, "2 3 4") };
        let peers = vec![peer(&old, 1, 5, 9), peer(&new, 2, 5, 20), peer(&new, 4, 5, 20)];
        let mut cluster = TestCluster::new(peers, &[3], &[1, 2, 4], &[]);
        assert_eq!(cluster.run(), stages);
        assert_eq!(cluster.regions(), regions);
    }
}

#[test]
fn a_split_between_two_reports_does_not_fail_the_recovery() {
    let whole = region(1, "", "", 1, "1");
    let (left, right) = (region(2, "", "m", 2, "1 2:learner"), region(1, "m", "", 2, "1"));
    let mut cluster = TestCluster::new(vec![peer(&whole, 1, 5, 9), peer(&left, 2, 5, 9)], &[3], &[1, 2], &[]);
    let early = cluster.report(1, cluster.recovery.step);
    cluster.heartbeat(1, Some(early));
    cluster.peers.insert(1, vec![peer(&left, 1, 5, 9).1, peer(&right, 1, 5, 10).1]);
    assert_eq!(cluster.run(), "collect-report collect-report finished");
}

#[test]
fn a_removed_peer_with_the_newest_log_is_destroyed_and_another_one_leads() {
    // With three voters, the removed one seems to complete a majority.
    for (before, after) in [("1 2 3 4", "2 3 4"), ("1 2 4", "2 4")] {
        let (before, after) = (region(1, "", "", 1, before), region(1, "", "", 1, after));
        let removed = PeerReport { region: after, ..peer(&before, 1, 5, 12).1 };
        let mut cluster = TestCluster::new(vec![(1, removed), peer(&before, 4, 5, 9)], &[2, 3], &[1, 4], &[]);
        cluster.round();
        cluster.gone.insert(1, vec![Gone { region: 1, peer: 11 }]);
        assert_eq!(cluster.run(), "collect-report tombstone-tiflash-learner force-leader demote-failed-voter finished");
        assert!(cluster.peers[&1].is_empty());
    }
}

#[test]
fn a_voter_is_lost_if_its_store_has_a_newer_peer() {
    let old = region(1, "", "", 1, "1 2 3");
    let newcomer = Peer { id: 29, store: 2, role: 0 };
    let bare = Region { peers: vec![], epoch: Epoch::default(), ..old.clone() };
    let newcomer = PeerReport { region: bare, peer: newcomer, ..PeerReport::default() };
    let mut cluster = TestCluster::new(vec![peer(&old, 1, 5, 9), (2, newcomer)], &[3], &[1, 2], &[]);
    assert_eq!(cluster.run(), "collect-report force-leader demote-failed-voter finished");
}
