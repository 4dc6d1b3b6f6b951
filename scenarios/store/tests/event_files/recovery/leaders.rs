//! The cases of the forced leaders of an unsafe recovery.

use super::*;

pub(super) fn cases() -> Vec<Case> {
    let exited = |reason: &'static str| Fact::ForceLeaderExited { region: 1, peer: 13, term: 7, reason: reason.into() };
    vec![
        violates("force-leaders-stay", "stepped-down", "a force leader steps down before the stage ends", move |run| {
            two_writes(run);
            stores_lost(run, &[1, 2]);
            stage(run, "force-leader", 2, "");
            force_leader_entered(run);
            stage(run, "force-leader", 3, "");
            run.fact(3, exited("plan"));
        }),
        passes("force-leaders-stay", "a force leader steps down in a later stage", move |run| {
            two_writes(run);
            stores_lost(run, &[1, 2]);
            stage(run, "force-leader", 2, "");
            force_leader_entered(run);
            stage(run, "demote-failed-voter", 3, "");
            run.fact(3, exited("plan"));
        }),
        violates("force-leader-commits", "commits-nothing", "a force leader commits nothing for 11 s", |run| {
            recovers(run);
            run.simulator(0, SimulatorEvent::Healed {}).wait_ms(11_000).committed(3, 7, 7);
        }),
        passes("force-leader-commits", "a force leader commits soon after faults have ended", |run| {
            recovers(run);
            run.wait_ms(11_000).simulator(0, SimulatorEvent::Healed {}).wait_ms(9_000);
            run.fact(3, Fact::CommitForwarded { region: 1, peer: 13, term: 7, index: 7 }).committed(3, 7, 7);
        }),
        passes("force-leader-commits", "a force leader commits only in the recovery after a second loss", |run| {
            second_loss(run);
            force_leader_entered(run);
            run.simulator(0, SimulatorEvent::Healed {}).wait_ms(11_000).committed(3, 7, 6);
            run.fact(0, Placement::RecoveryStoreFailed { store: 2 });
            recovery_begins(run, 4);
            force_leader_entered(run);
            run.fact(3, Fact::CommitForwarded { region: 1, peer: 13, term: 7, index: 7 });
        }),
        violates("force-leader-commits", "commits-nothing", "the recovery knows of the second loss", |run| {
            second_loss(run);
            run.fact(0, Placement::RecoveryStoreFailed { store: 2 });
            recovery_begins(run, 4);
            force_leader_entered(run);
            run.simulator(0, SimulatorEvent::Healed {}).wait_ms(11_000).committed(3, 7, 7);
        }),
        violates("force-leader-commits", "commits-nothing", "the second loss takes only a learner", |run| {
            second_loss(run);
            let mut demoted = (*with_peers(&region(1, "", "", 1), 5, &[(11, 1), (12, 2), (13, 3)])).clone();
            demoted.peers[1].role = node::region::Role::Learner as i32;
            run.changed(3, &demoted.into(), "conf-change", 6);
            force_leader_entered(run);
            run.simulator(0, SimulatorEvent::Healed {}).wait_ms(11_000).committed(3, 7, 6);
        }),
        passes("force-leader-commits", "a forgotten connection outlasts the other faults", |run| {
            recovers(run);
            run.simulator(3, SimulatorEvent::FaultInjected { kind: "forget".into() });
            run.simulator(0, SimulatorEvent::Healed {}).wait_ms(22_000).committed(3, 7, 7);
            run.fact(3, Fact::CommitForwarded { region: 1, peer: 13, term: 7, index: 7 });
        }),
        passes("force-leader-commits", "a force leader commits at once", |run| {
            two_writes(run);
            stores_lost(run, &[1, 2]);
            force_leader_entered(run);
            run.fact(3, Fact::CommitForwarded { region: 1, peer: 13, term: 7, index: 7 });
            run.simulator(0, SimulatorEvent::Healed {}).wait_ms(11_000).committed(3, 7, 7);
        }),
    ]
}
