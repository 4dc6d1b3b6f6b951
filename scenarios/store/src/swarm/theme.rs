//! Themes: areas of the store on which a plan concentrates.
//!
//! Some states can be reached only with a particular cluster, particular knobs and several related steps together.
//! Independent random choices rarely produce all of them, so most plans have a theme, which chooses them together. The
//! other plans mix everything.
//!
//! Some themes mix related steps. Others contain situations that take seconds, such as an interrupted snapshot. Other
//! steps would often interfere with these situations, so such themes include few of them.

use harness::Seed;

use super::topology::TopologyChange::{self, *};
use crate::{
    plan::{Knobs, Setup},
    situations::settings::{self, Setting},
};

/// An area on which a plan concentrates.
#[derive(Debug)]
pub struct Theme {
    /// Situations that take seconds. They begin one after the other, and few other steps interfere
    /// with them.
    situations: &'static [&'static str],
    /// The kinds of steps that occur in most plans of the theme. Other kinds are rare.
    kinds: &'static [&'static str],
    /// The topology changes that may occur.
    changes: &'static [TopologyChange],
    setting: Setting,
}

/// The themes that plans take in turn.
const THEMES: &[Theme] = &[
    Theme { setting: settings::TWO_VOTERS, situations: &["unfinished-change"; 3], ..EMPTY },
    Theme { setting: settings::ONE_VOTER, situations: &["power-loss-in-an-election"], changes: &[Table], ..EMPTY },
    Theme { setting: settings::OLD_ANSWERS, situations: &["old-answers"; 2], ..EMPTY },
    Theme {
        setting: settings::EARLY_ELECTIONS,
        situations: &[
            "restart-before-an-election",
            "lead-and-lose",
            "restart-before-an-election",
            "lead-and-lose",
            "restart-before-an-election",
        ],
        kinds: &["clock-drift"],
        ..EMPTY
    },
    Theme { setting: settings::SLOW_SUCCESSORS, situations: &["slow-successor"; 2], ..EMPTY },
    Theme {
        setting: settings::SNAPSHOTS,
        situations: &["interrupted-merge", "interrupted-snapshot", "repeated-snapshot"],
        ..EMPTY
    },
    Theme {
        setting: settings::CACHES,
        situations: &[
            "split-before-a-load",
            "loads-between-writes",
            "long-cached-reads",
            "snapshot-of-a-cached-region",
            "load-in-a-cancelled-merge",
        ],
        ..EMPTY
    },
    Theme {
        setting: settings::SPLITS,
        situations: &["late-splits", "overtaken-splits", "splits-on-a-slow-log"],
        ..EMPTY
    },
    Theme {
        setting: settings::LAGGING_REPLICAS,
        kinds: &["fall-behind", "replace-peer", "add-peer", "split", "slow-link"],
        changes: &[Join, Table, Recover],
        ..EMPTY
    },
    Theme { setting: settings::NEW_STORE, changes: &[Join, Table, Recover], ..EMPTY },
    Theme { setting: settings::LAST_REPLICAS, changes: &[RecoverLastReplicas], ..EMPTY },
    Theme { setting: settings::REMOVALS, changes: &[Table, Tombstone], ..EMPTY },
    Theme { setting: settings::RESTORES, situations: &["move-learners"], changes: &[Table, Restore], ..EMPTY },
    Theme { setting: settings::UPGRADES, changes: &[Upgrade], ..EMPTY },
    Theme { setting: settings::NEIGHBOURS, changes: &[Table, RecoverDiverged], ..EMPTY },
];

/// Each theme replaces the setting.
const EMPTY: Theme = Theme { situations: &[], kinds: &[], changes: &[], setting: settings::UPGRADES };

/// After one plan of each theme, this many plans mix everything.
const MIXED: usize = 5;

impl Theme {
    /// The theme of a plan, or `None` if the plan mixes everything. Successive seeds take the
    /// themes in turn, so that a few dozen seeds cover all of them.
    pub(super) fn of(seed: u64) -> Option<&'static Theme> {
        THEMES.get(seed as usize % (THEMES.len() + MIXED))
    }

    /// Whether few other steps interfere with the situations or the topology changes.
    pub(super) fn is_undisturbed(&self) -> bool {
        !self.situations.is_empty() || self.kinds.is_empty()
    }

    /// The places of a kind in the sequence of situations, each as a fraction of the plan.
    pub(super) fn rounds(&self, kind: &str) -> impl Iterator<Item = (u64, u64)> {
        let all = self.situations.len() as u64;
        (0..).zip(self.situations).filter(move |(_, situation)| **situation == kind).map(move |(at, _)| (at, all))
    }

    /// The topology changes that may occur.
    pub(super) fn changes(&self) -> &'static [TopologyChange] {
        self.changes
    }

    /// The share of plans that contain each of these changes, as a fraction.
    pub(super) fn change_chance(&self) -> (u64, u64) {
        if self.is_undisturbed() { (1, 1) } else { (7, 8) }
    }

    /// The share of plans that contain this kind of step, as a fraction.
    pub(super) fn step_chance(&self, kind: &str) -> (u64, u64) {
        match self.kinds.contains(&kind) {
            true => (2, 3),
            false if self.is_undisturbed() => (1, 80),
            false => (1, 40),
        }
    }

    /// Whether steps of this kind occur often, so that they meet each other.
    pub(super) fn repeats(&self, kind: &str) -> bool {
        self.situations.is_empty() && self.kinds.contains(&kind)
    }

    pub(super) fn shape(&self, setup: &mut Setup, root: Seed) {
        (self.setting.shape)(setup, &mut root.split("theme-shape").stream());
        setup.cluster.regions = setup.cluster.regions.min(setup.workload.keys);
    }

    pub(super) fn tune(&self, knobs: &mut Knobs, root: Seed) {
        let mut stream = root.split("theme-knobs").stream();
        // Unusual knobs can prevent a situation.
        if self.is_undisturbed() && stream.ratio(2, 3) {
            *knobs = Knobs::default();
        }
        (self.setting.tune)(knobs, &mut stream);
    }
}

#[cfg(test)]
mod tests {
    use super::{super::kinds::KINDS, *};

    #[test]
    fn themes_name_existing_kinds() {
        for name in THEMES.iter().flat_map(|theme| theme.situations.iter().chain(theme.kinds)) {
            assert!(KINDS.iter().any(|kind| kind.name == *name), "`{name}`");
        }
    }
}
