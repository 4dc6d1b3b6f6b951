//! Makes some of the first random plans aim at one declaration each, so that a default search tests all of them.

use harness::{
    Stream,
    obligations::AimTurn,
    plan::{Nanos, Node, PointAction, Site},
};

use super::{Menu, menu::ARGUMENTS, one_of, recovery::Opening};
use crate::runner::{Action, DiskFault, Release};

/// The time for which the system works between two steps, before the pace stretches it.
const WORK_TIME: Nanos = Nanos::millis(500);

/// The length of an outage from which a node must catch up.
const OUTAGE_TIME: Nanos = Nanos::secs(3);

/// Each site needs two steps for each node, so only this many nodes get them.
const FAILPOINT_NODES_MAX: usize = 3;

/// The subject of a plan.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Declaration {
    Upgrade,
    Operations,
    Failpoints,
    DiskError,
    Damage(&'static str),
    LostMinority,
    Wipe,
    Spare(String),
    LostMajority,
}

impl Declaration {
    /// Returns the subject of a seed, if it has one. `largest` is for the largest cluster, with an upgrade.
    pub(crate) fn of_seed(seed: u64, largest: &Menu) -> Option<Self> {
        let changes = &largest.changes;
        let has_minority = changes.losing_groups.iter().any(|group| group.len() > 2);
        let mut all = vec![
            (Self::Upgrade, "upgrade", largest.upgrade.is_some()),
            (Self::Operations, "admin", !largest.operations.is_empty()),
            (Self::Failpoints, "failpoint", !largest.failpoints.is_empty()),
            (Self::DiskError, "disk-fault", largest.has_disk_errors),
            (Self::LostMinority, "lose", has_minority),
            (Self::Wipe, "wipe", changes.has_wipes),
            (Self::LostMajority, "lose", largest.recovery.is_some()),
        ];
        all.extend(changes.damaged_files.iter().map(|pattern| (Self::Damage(pattern), "damage-file", true)));
        all.extend(changes.spares.iter().map(|spare| (Self::Spare(spare.clone()), "admin", true)));
        all.retain(|(_, step, is_declared)| *is_declared && largest.has(step));

        let turn = AimTurn::of(seed, all.len());
        turn.is_aimed.then(|| all.swap_remove(turn.earlier).0)
    }
}

/// Returns the steps that test the plan's declaration before any other fault can prevent that. They are empty for a
/// change of the members, which `members` adds.
pub(super) fn opening(menu: &mut Menu, stream: &mut Stream) -> Opening {
    let (mut opening, work) = (Opening::start(), menu.paced(WORK_TIME));
    match &menu.declaration {
        Some(Declaration::Upgrade) => {
            let (old, new) = menu.upgrade.take().expect("this plan has two releases");
            for release in [new].into_iter().chain(menu.has_rollbacks.then_some(old)) {
                opening.then(work, Action::Upgrade { release: Release::new(release), every: Some(work), nodes: None });
            }
        }
        Some(Declaration::Operations) => call_operations(&mut opening, menu, stream),
        Some(Declaration::Failpoints) => {
            let (node, outage) = (Node::new(one_of(stream, &menu.nodes)), menu.paced(OUTAGE_TIME));
            set_failpoints(&mut opening, menu, |waits| if waits { "sleep(20ms)" } else { "1*return" });
            if menu.has("isolate") {
                opening.then(work, Action::Isolate { node, lasting: Some(outage) });
            }
            call_operations(&mut opening, menu, stream);
            opening.then(Nanos(outage.0 + work.0), Action::Note {});
            set_failpoints(&mut opening, menu, |_| "off");
        }
        Some(Declaration::DiskError) => {
            let (node, lasting) = (Node::new(one_of(stream, &menu.nodes)), Some(work));
            let kind = DiskFault::WriteEio;
            opening.then(work, Action::DiskFault { node, kind, path: None, count: Some(1), delay: None, lasting });
        }
        _ => return Opening::default(),
    }
    opening.then(work, Action::Note {});
    opening
}

fn call_operations(opening: &mut Opening, menu: &Menu, stream: &mut Stream) {
    for position in (0..menu.operations.len()).filter(|_| menu.has("admin")) {
        let (node, argument) = (menu.draw_victim(stream), stream.below(ARGUMENTS));
        opening.then(menu.paced(WORK_TIME), menu.call(position, &node, argument, stream));
    }
}

/// Gives each site on the first nodes the action that `action` returns for whether the site can wait.
fn set_failpoints(opening: &mut Opening, menu: &Menu, action: fn(bool) -> &'static str) {
    for site in menu.failpoints.sites() {
        for node in menu.nodes.iter().take(FAILPOINT_NODES_MAX).map(Node::new) {
            let (site, action) = (Site::new(site.name()), PointAction::new(action(site.waits())));
            opening.then(Nanos::ZERO, Action::Failpoint { node, site, action });
        }
    }
}
