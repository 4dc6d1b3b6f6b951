//! Obligations: the things that a system file declares, and that at least one run must therefore exercise.
//!
//! If a file describes a restore, a pass should mean that a restore actually ran. This module lists the obligations of
//! a file. Runs record evidence for them, and the summary reports those that no run met.
//!
//! The tests in `keys` require every system file key to have an obligation, or a stated reason why it needs none.
//!
//! A default search owes an item only if it includes a scenario that can meet it. That is `faults` for faults,
//! failpoints and roles, also their own scenario for admin tables and upgrades, and any scenario for properties and
//! workloads.

#[cfg(test)]
mod keys;

use harness::{evidence::Term, obligations::CAMPAIGN_RUNS};

use super::{
    Node, SystemFile, faults, operations,
    operator::{Admin, EventInvariant, Property, UPGRADE_SCENARIO},
    steps::StepKind,
    terms::UnmetReason,
};

pub use super::terms::ObligationKind;

/// Something that a system file declares, such as an admin command or a kind of fault. A pass counts only if at least
/// one run exercised it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Obligation {
    pub kind: ObligationKind,
    /// The name of the thing to exercise, such as an admin table or a pattern. It is empty if the kind says it all.
    pub name: String,
    /// A second name that narrows down `name`, or an empty string. Examples are the workload of a function, the node
    /// table of a `logs` pattern, and the property of an invariant.
    pub qualifier: String,
}

impl ObligationKind {
    /// Returns the obligation (the requirement that some run exercises it) for the thing of this kind called `name`.
    pub fn named(self, name: &str) -> Obligation {
        self.qualified(name, "")
    }

    /// Returns the obligation (the requirement that some run exercises it) for the thing of this kind called `name`.
    /// `qualifier` narrows the name down, for example to a function's workload or an invariant's property.
    pub fn qualified(self, name: &str, qualifier: &str) -> Obligation {
        Obligation { kind: self, name: name.to_owned(), qualifier: qualifier.to_owned() }
    }
}

impl Obligation {
    /// Returns the term (a kind plus names) under which runs record whether they exercised this part of the system
    /// file. Trailing empty names are omitted.
    pub fn term(&self) -> Term {
        let names = [self.name.as_str(), self.qualifier.as_str()];
        let used = names.iter().rposition(|name| !name.is_empty()).map_or(0, |last| last + 1);
        self.kind.with(&names[..used])
    }

    /// If a default search owes this obligation, returns how many runs like this one it needs for that. `subject` is
    /// the run's scenario, unless that is the general one.
    pub fn runs_granted(&self, system: &SystemFile, subject: Option<&str>) -> Option<u64> {
        let operator = &system.operator;
        let is_general = subject.is_none();
        let is_expected = |kind| faults::expected_step_kinds(system).contains(&kind);
        let is_drawn =
            |table: &Admin| table.is_in_random_plans && system.members().count() as u64 >= table.machines_min;
        let is_member_table = |applies: fn(&Node) -> bool| {
            system.members().map(|node| &system.nodes[node]).any(|node| node.kind == self.qualifier && applies(node))
        };
        let is_required = match self.kind {
            ObligationKind::Workload | ObligationKind::Verify | ObligationKind::Property => true,
            ObligationKind::Sometimes => return Some(CAMPAIGN_RUNS),
            ObligationKind::Dump | ObligationKind::ReplicaCount => system.client.has_program(),
            // Another scenario concentrates on a few faults.
            ObligationKind::Fault => is_general && faults::named_faults(system).any(|name| name == self.name),
            // An invariant with several properties still checks something in a run with one machine.
            ObligationKind::Invariant => {
                let compares =
                    [Property::EqualAtRest, Property::AtMostOne].iter().any(|it| it.as_str() == self.qualifier);
                let has_others = operator.all_invariants().any(|it| it.name == self.name && it.properties.len() > 1);
                !(compares && has_others && system.data_nodes().len() < 2)
            }
            ObligationKind::Role => {
                is_general && operator.roles.iter().any(|(name, role)| *name == self.name && role.fact().is_some())
            }
            ObligationKind::Admin if !is_general => subject == Some(&self.name),
            ObligationKind::Admin => operator.admins.iter().any(|table| table.name == self.name && is_drawn(table)),
            // Any table may be the one that starts it.
            ObligationKind::Spare => operator.admins.is_empty() || (is_general && operator.admins.iter().all(is_drawn)),
            ObligationKind::Upgrade | ObligationKind::Rollback => {
                is_expected(StepKind::Upgrade) && subject.is_none_or(|subject| subject == UPGRADE_SCENARIO)
            }
            ObligationKind::Failpoint => {
                is_general
                    && is_expected(StepKind::Failpoint)
                    && is_member_table(|node| faults::has_opted_in(node, StepKind::Failpoint))
            }
            ObligationKind::Damage => {
                is_general
                    && system.has_faults
                    && !faults::is_removed(system, StepKind::Damage)
                    && is_member_table(|node| !node.damage.is_empty())
            }
            _ => false,
        };
        is_required.then_some(1)
    }

    /// Whether this is a check of the system's results, as opposed to a fault or an operation.
    pub fn is_property(&self) -> bool {
        use ObligationKind::{Dump, Invariant, Property, Verify, Workload};
        matches!(self.kind, Workload | Verify | Property | Invariant | Dump)
    }

    /// Returns the reason that the summary prints if no run exercised this part of the system file, and none recorded a
    /// more specific reason.
    pub fn default_unmet_reason(&self) -> UnmetReason {
        match self.kind {
            ObligationKind::Workload if self.name == operations::NAME => UnmetReason::NoChange,
            ObligationKind::Workload | ObligationKind::Input => UnmetReason::NotDrawn,
            ObligationKind::Function => UnmetReason::NoLaterSuccess,
            ObligationKind::Exclusion => UnmetReason::NeverHeld,
            ObligationKind::Pair => UnmetReason::NotTogether,
            ObligationKind::Comparison => UnmetReason::NoRefusal,
            ObligationKind::Dump | ObligationKind::ReplicaCount => UnmetReason::NotCompared,
            ObligationKind::Verify
            | ObligationKind::CheckUnderFaults
            | ObligationKind::OwnTest
            | ObligationKind::Recording
            | ObligationKind::Situation => UnmetReason::NotReached,
            ObligationKind::Shuffle => UnmetReason::SameOrder,
            ObligationKind::Admin => UnmetReason::NotFinished,
            ObligationKind::Invariant if self.qualifier == Property::NeverFalls.as_str() => UnmetReason::NoTwoNumbers,
            ObligationKind::Invariant if self.qualifier == Property::EqualAtRest.as_str() => UnmetReason::NoTwoAnswers,
            ObligationKind::Invariant if self.qualifier == Property::AtMostOne.as_str() => UnmetReason::NoClaim,
            ObligationKind::Invariant if self.qualifier == Property::Survives.as_str() => UnmetReason::NoTwoStates,
            ObligationKind::Invariant if self.qualifier == EventInvariant::PROPERTY => UnmetReason::NotReached,
            ObligationKind::Invariant => UnmetReason::NoAnswer,
            ObligationKind::Property => UnmetReason::NoEvent,
            ObligationKind::Sometimes => UnmetReason::NeverTrue,
            ObligationKind::Fact => UnmetReason::NeverReported,
            ObligationKind::Role => UnmetReason::NoMachine,
            ObligationKind::Logs => UnmetReason::NoFile,
            ObligationKind::DamagePattern => UnmetReason::NotSearched,
            ObligationKind::Damage => UnmetReason::NotDamaged,
            ObligationKind::Failpoint => UnmetReason::NeverOn,
            ObligationKind::Spare => UnmetReason::NotStarted,
            ObligationKind::Upgrade => UnmetReason::NeverReady,
            ObligationKind::Rollback => UnmetReason::NoRollback,
            ObligationKind::ReleaseDirectory => UnmetReason::NotUpgraded,
            ObligationKind::Template => UnmetReason::NoEnd,
            ObligationKind::Command => UnmetReason::Unfinished,
            ObligationKind::Fault => UnmetReason::NoEffect,
            ObligationKind::Focus => UnmetReason::NothingToFocus,
        }
    }
}

/// Returns the obligations of a system file: the things in it that some run must exercise before a pass counts.
///
/// This includes only those that follow from the file alone. A run adds those that become known when its programs run:
/// the functions that clients implement, the Antithesis test commands, and the combinations of each workload with
/// operator tasks and upgrades.
pub fn declared(system: &SystemFile) -> Vec<Obligation> {
    let mut obligations: Vec<Obligation> =
        system.workloads.iter().flat_map(|workload| workload.obligations(system)).collect();

    let operator = &system.operator;
    obligations.extend(operator.admins.iter().map(|admin| ObligationKind::Admin.named(&admin.name)));
    obligations.extend(operator.roles.iter().map(|(name, _)| ObligationKind::Role.named(name)));
    obligations.extend(system.facts.iter().map(|name| ObligationKind::Fact.named(name)));
    for invariant in operator.all_invariants() {
        for property in &invariant.properties {
            obligations.push(ObligationKind::Invariant.qualified(&invariant.name, property.as_str()));
        }
    }

    for invariant in &operator.event_invariants {
        obligations.push(ObligationKind::Invariant.qualified(&invariant.name, EventInvariant::PROPERTY));
    }

    for node in &system.nodes {
        obligations
            .extend(node.failpoints.iter().map(|point| ObligationKind::Failpoint.qualified(&point.name, &node.kind)));
        obligations.extend(node.logs.iter().map(|pattern| ObligationKind::Logs.qualified(pattern, &node.kind)));
        for pattern in &node.damage {
            obligations.push(ObligationKind::DamagePattern.qualified(pattern, &node.kind));
            obligations.push(ObligationKind::Damage.qualified(pattern, &node.kind));
        }
        if node.is_spare {
            obligations.push(ObligationKind::Spare.named(&node.kind));
        } else if node.upgrade.is_some() {
            obligations.push(ObligationKind::Upgrade.named(&node.kind));
            if system.has_rollback {
                obligations.push(ObligationKind::Rollback.named(&node.kind));
            }
        }
    }
    obligations.extend(system.paths.directories().map(|directory| ObligationKind::ReleaseDirectory.named(directory)));

    let expected_kinds = faults::expected_step_kinds(system);
    for kind in StepKind::ALL {
        let is_expected = expected_kinds.contains(kind);
        // Admin tables, and the upgrades and damage that plans can generate, got more specific obligations above.
        let is_covered =
            *kind == StepKind::Admin || (is_expected && matches!(kind, StepKind::Upgrade | StepKind::Damage));
        if (is_expected || faults::is_listed_in_faults(system, *kind)) && !is_covered && !kind.is_passive() {
            obligations.push(ObligationKind::Fault.named(kind.as_str()));
        }
    }
    obligations
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_default_search_owes_the_declarations_of_a_file() {
        let node = "[node.db]\ncount = 2\ncommand = 'a'\nupgrade = 'b'\ndamage = ['x', 'y']\n";
        let granted = |rest: &str, kind, scenario| {
            let system = SystemFile::parse_for_plan(&format!("{node}{rest}"), ".").expect("the file is valid");
            let obligation = declared(&system).into_iter().find(|it| it.kind == kind).expect("the file declares it");
            obligation.runs_granted(&system, scenario)
        };
        let verify = "[client]\nverify = 'c'\n";
        for (kind, scenario) in [
            (ObligationKind::Verify, None),
            (ObligationKind::Upgrade, Some(UPGRADE_SCENARIO)),
            (ObligationKind::Upgrade, None),
            (ObligationKind::Rollback, None),
            (ObligationKind::Damage, None),
        ] {
            assert_eq!(granted(verify, kind, scenario), Some(1), "{kind:?} in {scenario:?}");
        }
        assert_eq!(granted(&format!("{verify}[run]\nfaults = ['kill']"), ObligationKind::Upgrade, None), None);
    }
}
