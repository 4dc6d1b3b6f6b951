//! The fault budget: how many stores a plan may remove permanently.
//!
//! The store guarantees to survive the loss of a minority of each region's replicas, if enough stores remain to replace
//! them. [`Losses`] lists the stores that a plan removes, and [`Excess`] measures how far the plan exceeds this
//! guarantee.
//!
//! Random plans stay within the budget. A hand-written plan may exceed it on purpose, but shrinking must not increase
//! the excess. If shrinking dropped the unsafe recovery step or some of the surviving stores, the plan would fail
//! simply because too many replicas are lost, and that failure can look like the original one. The same holds for the
//! `heal` or `restart` before a recovery, because a recovery needs all surviving stores.

use sorted_vector_map::SortedVectorSet;

use crate::plan::{Action, Cluster, General, Nanos, Node, NodeChange, Plan, action::Blocker, knobs};

/// The stores that steps take away for good, and their replacements.
#[derive(Clone, Debug, Default)]
pub struct Losses {
    /// Stores whose data is lost.
    lost: SortedVectorSet<Node>,
    /// Lost stores that start again with an empty disk.
    replaced: SortedVectorSet<Node>,
    /// Stores that the placement driver removes while they run.
    drained: SortedVectorSet<Node>,
    /// Drained stores that the placement driver takes back.
    returned: SortedVectorSet<Node>,
    started: SortedVectorSet<Node>,
    /// Lost stores that unsafe recovery gives up.
    given_up: SortedVectorSet<Node>,
    /// The shortest time limit of a recovery. Without a recovery, the greatest possible value.
    recovery_timeout: Nanos,
    /// The most TiFlash replicas that a table wants.
    tiflash_replicas: u64,
}

/// How far a plan exceeds the budget.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Excess {
    /// Lost voters of one region beyond a minority, without those that a recovery gives up.
    voters: usize,
    /// Stores that are missing for the replicas of one region.
    stores: usize,
    /// TiFlash stores that are missing for the replicas of one table.
    tiflash: u64,
    recovery_timeout: Nanos,
    /// For each kind of [`Blocker`], the most that are active when a recovery begins.
    recovery_blockers: [usize; Blocker::COUNT],
}

impl Losses {
    /// The losses that these steps cause.
    pub fn of<'a>(actions: impl IntoIterator<Item = &'a Action>) -> Self {
        let mut losses = Self { recovery_timeout: Nanos(u64::MAX), ..Self::default() };
        let mut recoveries = Vec::new();
        for action in actions {
            let effect = action.effect();
            for node in effect.nodes {
                losses.add(node, effect.change);
            }
            match action {
                Action::UnsafeRecover { stores, timeout } => {
                    losses.recovery_timeout = losses.recovery_timeout.min(*timeout);
                    recoveries.push(&stores.0);
                }
                Action::SetTiflashReplica { count, .. } => {
                    losses.tiflash_replicas = losses.tiflash_replicas.max(*count);
                }
                _ => {}
            }
        }
        // The placement driver refuses a recovery if one of its stores is alive.
        recoveries.retain(|stores| stores.iter().all(|node| losses.lost.contains(node)));
        losses.given_up.extend(recoveries.into_iter().flatten().cloned());
        losses
    }

    fn add(&mut self, node: &Node, change: Option<NodeChange>) {
        let node = node.clone();
        match change {
            Some(NodeChange::Lose) => drop(self.lost.insert(node)),
            Some(NodeChange::Replace) => {
                self.replaced.insert(node.clone());
                self.lost.insert(node);
            }
            Some(NodeChange::Drain) => {
                self.returned.remove(&node);
                self.drained.insert(node);
            }
            Some(NodeChange::Return) => drop(self.returned.insert(node)),
            Some(NodeChange::Start) => drop(self.started.insert(node)),
            Some(NodeChange::Stop | NodeChange::GiveUp) | None => {}
        }
    }

    /// Whether stores are lost that no recovery gives up.
    pub fn has_unrecovered(&self) -> bool {
        self.lost.difference(&self.given_up).next().is_some()
    }

    /// Whether a store leaves the cluster, even if only for a while.
    pub fn is_leaving(&self, node: &Node) -> bool {
        self.drained.contains(node) || (self.lost.contains(node) && !self.replaced.contains(node))
    }

    /// The most replicas that a table may want, if TiFlash stores are lost.
    ///
    /// The placement driver replaces a lost TiFlash replica and never gives it up (pd#9624). Unsafe
    /// recovery does give it up, but only in the regions that it recovers. It recovers all of them
    /// if at most one store with voters remains, and a region needs more than one.
    pub fn tiflash_limit_of(&self, plan: &Plan) -> Option<u64> {
        self.tiflash_limit_with(&plan.setup.cluster, plan.knobs.get(knobs::PD_REPLICAS) > 1)
    }

    fn tiflash_limit_with(&self, cluster: &Cluster, has_several_voters: bool) -> Option<u64> {
        let lost = self.lost.iter().filter(|node| Cluster::is_tiflash(node)).count() as u64;
        let given_up = self.given_up.iter().filter(|node| !Cluster::is_tiflash(node)).count();
        let recovers_all = given_up > 0 && given_up + 1 >= self.stores(cluster) && has_several_voters;
        (lost > 0 && !recovers_all).then(|| cluster.tiflash.saturating_sub(lost))
    }

    /// The number of stores with voters that run at any time. A spare store runs once a step starts
    /// it.
    fn stores(&self, cluster: &Cluster) -> usize {
        let spare = cluster.stores + 1..=cluster.stores + cluster.spare;
        cluster.stores as usize + spare.filter(|number| self.started.contains(&Cluster::store(*number))).count()
    }
}

impl Excess {
    /// How far a plan exceeds the budget.
    pub fn of(plan: &Plan) -> Self {
        let losses = Losses::of(plan.steps.iter().map(|step| &step.action));
        let cluster = &plan.setup.cluster;
        let has_voters = |node: &&Node| !Cluster::is_tiflash(node);
        let lost: SortedVectorSet<&Node> = losses.lost.iter().filter(has_voters).collect();
        let drained = losses.drained.difference(&losses.returned).filter(has_voters);
        let away: SortedVectorSet<&Node> =
            lost.iter().copied().chain(drained).filter(|node| !losses.replaced.contains(*node)).collect();

        let stores = losses.stores(cluster);
        let replicas = (plan.knobs.get(knobs::PD_REPLICAS) as usize).min(stores);
        let minority = replicas.saturating_sub(1) / 2;
        let unrecovered = lost.iter().filter(|node| !losses.given_up.contains(**node)).count();
        let is_all_lost = lost.len() >= stores;
        let is_recovered = away.iter().all(|node| losses.given_up.contains(*node));
        let remaining = stores.saturating_sub(away.len());
        Self {
            voters: unrecovered.saturating_sub(minority) + usize::from(is_all_lost),
            stores: if is_recovered { 0 } else { replicas.saturating_sub(remaining) },
            tiflash: losses.tiflash_limit_of(plan).map_or(0, |limit| losses.tiflash_replicas.saturating_sub(limit)),
            recovery_timeout: losses.recovery_timeout,
            recovery_blockers: recovery_blockers(plan),
        }
    }

    /// Whether the store promises to survive the plan.
    pub fn is_none(&self) -> bool {
        (self.voters, self.stores, self.tiflash) == (0, 0, 0)
    }

    /// Whether no part of the excess is greater than in another plan.
    pub fn is_within(&self, other: &Self) -> bool {
        self.voters <= other.voters
            && self.stores <= other.stores
            && self.tiflash <= other.tiflash
            && self.recovery_timeout >= other.recovery_timeout
            && self.recovery_blockers.iter().zip(other.recovery_blockers).all(|(own, other)| *own <= other)
    }
}

/// Counts the lasting faults at the start of each recovery. It assumes that the steps are listed in time order, and
/// that `lift` and `resume` end all faults of their kinds. That suffices to notice when such a step is missing.
fn recovery_blockers(plan: &Plan) -> [usize; Blocker::COUNT] {
    let (mut most, mut active) = ([0; Blocker::COUNT], [0; Blocker::COUNT]);
    let mut down = SortedVectorSet::new();
    for action in plan.steps.iter().map(|step| &step.action) {
        match action {
            Action::UnsafeRecover { .. } => {
                active[Blocker::Stop as usize] = down.len();
                most = std::array::from_fn(|kind| active[kind].max(most[kind]));
            }
            Action::General(General::Heal {}) => active.fill(0),
            Action::General(General::Lift { .. }) => {
                (active[Blocker::Filter as usize], active[Blocker::HeldTask as usize]) = (0, 0)
            }
            Action::General(General::Resume { .. }) => active[Blocker::Pause as usize] = 0,
            Action::General(General::Stop { node } | General::Crash { node, .. }) => _ = down.insert(node.clone()),
            Action::Restart { node, .. } | Action::General(General::Wipe { node } | General::Lose { node }) => {
                _ = down.remove(node)
            }
            _ => action.blocker().into_iter().for_each(|kind| active[kind as usize] += 1),
        }
    }
    most
}

#[cfg(test)]
mod tests {
    use harness::plan::Vocabulary;

    use super::*;

    fn parse(cluster: &str, steps: &str) -> Plan {
        let text = format!(
            "reenact = 1\nscenario = \"hand-written\"\nseed = \"7\"\ncluster = {{ {cluster}, release = \"8.1.0\" }}\nsteps = [{steps}]\n"
        );
        Plan::parse(&text, &Vocabulary::of::<crate::Store>())
            .unwrap_or_else(|error| panic!("{}", error.render("test", &text)))
    }

    fn excess(cluster: &str, replicas: u64, steps: &str) -> (usize, usize, u64) {
        let mut plan = parse(cluster, steps);
        plan.knobs.set(knobs::PD_REPLICAS, replicas);
        let Excess { voters, stores, tiflash, .. } = Excess::of(&plan);
        (voters, stores, tiflash)
    }

    #[test]
    fn losses_beyond_the_promise_are_counted() {
        let lose = |number| format!(r#"{{ at = "1s", do = "lose", node = "store-{number}" }}, "#);
        let recover = r#"{ at = "2s", do = "unsafe-recover", stores = ["store-1", "store-2"] }, "#;
        let restart = r#"{ at = "0s", do = "restart", node = "store-4" }, "#;
        let table = r#"{ at = "0s", do = "set-tiflash-replica", count = 2 }, "#;
        let tiflash = r#"{ at = "1s", do = "lose", node = "tiflash-1" }, "#;
        let remove = r#"{ at = "1s", do = "remove-store", node = "store-1" }, "#;
        let up = r#"{ at = "2s", do = "up-store", node = "store-1" }, "#;
        let (one, two) = (lose(1), lose(1) + &lose(2));
        for (cluster, steps, expected) in [
            ("stores = 1", String::new(), (0, 0, 0)),
            ("stores = 4", one.clone(), (0, 0, 0)),
            ("stores = 3", one.clone(), (0, 1, 0)),
            ("stores = 3, spare = 1", one.clone(), (0, 1, 0)),
            ("stores = 3, spare = 1", restart.to_owned() + &one, (0, 0, 0)),
            ("stores = 4", two.clone(), (1, 1, 0)),
            ("stores = 3", two.clone() + recover, (0, 0, 0)),
            ("stores = 2", two.clone() + recover, (1, 0, 0)),
            ("stores = 3", lose(2) + recover, (0, 1, 0)),
            ("stores = 3", lose(2) + &lose(3) + recover, (1, 2, 0)),
            ("stores = 3", r#"{ at = "1s", do = "wipe", node = "store-1" }"#.to_owned(), (0, 0, 0)),
            ("stores = 3", remove.to_owned(), (0, 1, 0)),
            ("stores = 3", remove.to_owned() + up, (0, 0, 0)),
            ("stores = 3, tiflash = 2", table.to_owned() + tiflash, (0, 0, 1)),
            ("stores = 3, tiflash = 3", table.to_owned() + tiflash, (0, 0, 0)),
            ("stores = 3, tiflash = 2", two.clone() + recover + table + tiflash, (0, 0, 0)),
        ] {
            assert_eq!(excess(cluster, 3, &steps), expected, "{cluster}: {steps}");
        }
        // A sole voter on the remaining store needs no recovery, so its region keeps the lost TiFlash replica.
        assert_eq!(excess("stores = 3, tiflash = 2", 1, &(two + recover + table + tiflash)), (0, 0, 1));
    }

    #[test]
    fn shrinking_keeps_the_end_of_a_fault_before_a_recovery() {
        let filter = r#"{ at = "0s", do = "filter", action = "drop", message = "append" }, "#;
        let heal = r#"{ at = "1s", do = "heal" }, "#;
        let recover = r#"{ at = "1s", do = "lose", node = "store-1" }, { at = "1s", do = "lose", node = "store-2" },
            { at = "2s", do = "unsafe-recover", stores = ["store-1", "store-2"] }"#;
        let excess = |steps: &[&str]| Excess::of(&parse("stores = 3", &steps.concat()));
        let original = excess(&[filter, heal, recover]);
        assert!(excess(&[recover]).is_within(&original));
        assert!(!excess(&[filter, recover]).is_within(&original));
        assert!(excess(&[filter, recover]).is_within(&excess(&[heal, filter, recover])));

        let link = r#"from = "store-3", to = "pd""#;
        for fault in [
            format!(r#""lossy", {link}, drop = "90%""#),
            format!(r#""slow-link", {link}, delay = "20s""#),
            r#""disk-fault", node = "store-3", kind = "stall", delay = "20s""#.to_owned(),
        ] {
            let fault = &format!(r#"{{ at = "0s", do = {fault} }}, "#);
            assert!(!excess(&[fault, recover]).is_within(&excess(&[fault, heal, recover])), "{fault}");
            // A mild fault during the recovery does not let the end of another fault go.
            let original = excess(&[filter, heal, fault, recover]);
            assert!(!excess(&[filter, fault, recover]).is_within(&original), "{fault}");
            assert!(!excess(&[filter, recover]).is_within(&original), "{fault}");
        }
        let lift = r#"{ at = "1s", do = "lift" }, "#;
        assert!(!excess(&[filter, recover]).is_within(&excess(&[filter, lift, recover])));
        let [pause, resume] = ["pause", "resume"].map(|it| format!(r#"{{ at = "0s", do = "{it}", node = "pd" }}, "#));
        assert!(!excess(&[&pause, recover]).is_within(&excess(&[&pause, &resume, recover])));

        let stop = r#"{ at = "0s", do = "stop", node = "store-3" }, "#;
        let restart = r#"{ at = "1s", do = "restart", node = "store-3" }, "#;
        assert!(!excess(&[stop, recover]).is_within(&excess(&[stop, restart, recover])));
    }

    /// A bug of sorted_vector_map. Once it is mended, [`Losses::has_unrecovered`] can be shorter.
    #[test]
    #[should_panic(expected = "{1} is a subset of {1, 2}")]
    #[expect(clippy::disallowed_methods, reason = "the test shows why the method is forbidden")]
    fn a_set_confuses_its_subsets() {
        let (small, large) = (SortedVectorSet::from_iter([1]), SortedVectorSet::from_iter([1, 2]));
        assert!(small.is_subset(&large), "{small:?} is a subset of {large:?}");
    }
}
