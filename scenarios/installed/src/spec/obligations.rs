//! Obligations: the things that a system file declares, and that at least one run must therefore exercise.
//!
//! If a file describes a restore, a pass should mean that a restore actually ran. This module lists the obligations of
//! a file. Runs record evidence for them, and the summary reports those that no run met.
//!
//! The tests in `keys` require every system file key to have an obligation, or a stated reason why it needs none.

#[cfg(test)]
mod keys;

use harness::evidence::Term;

use super::{SystemFile, faults, operations, operator::Property, steps::Kind, terms::Why};

pub use super::terms::Sort;

/// Something that a system file declares, and that at least one run must exercise, such as an admin table or a kind of
/// fault.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Obligation {
    // RENAME sort -> kind
    pub sort: Sort,
    /// The name of the thing to exercise, such as an admin table or a pattern. It is empty if the kind says it all.
    pub name: String,
    // RENAME of -> qualifier
    /// A second name that narrows down `name`, or an empty string. Examples are the workload of a function, the node
    /// table of a `logs` pattern, and the property of an invariant.
    pub of: String,
}

impl Sort {
    /// Returns the obligation of this kind for the thing called `name`.
    pub fn named(self, name: &str) -> Obligation {
        self.of(name, "")
    }

    // RENAME of -> qualified
    /// Returns the obligation of this kind for the thing called `name`, narrowed down by a second name, such as a
    /// function's workload or an invariant's property.
    pub fn of(self, name: &str, qualifier: &str) -> Obligation {
        Obligation { sort: self, name: name.to_owned(), of: qualifier.to_owned() }
    }
}

impl Obligation {
    /// Returns the term (a kind plus names) that identifies this obligation in a run's evidence. Trailing empty names
    /// are omitted.
    pub fn term(&self) -> Term {
        let names = [self.name.as_str(), self.of.as_str()];
        let used = names.iter().rposition(|name| !name.is_empty()).map_or(0, |last| last + 1);
        self.sort.with(&names[..used])
    }

    // RENAME lack -> default_unmet_reason
    /// Returns the reason to report for this obligation if a run recorded nothing about it.
    pub fn lack(&self) -> Why {
        match self.sort {
            Sort::Workload if self.name == operations::NAME => Why::NoChange,
            Sort::Workload | Sort::Input => Why::NotDrawn,
            Sort::Function => Why::NoLaterSuccess,
            Sort::Exclusion => Why::NeverHeld,
            Sort::Pair => Why::NotTogether,
            Sort::Comparison => Why::NoRefusal,
            Sort::Dump | Sort::Copies => Why::NotCompared,
            Sort::Verify | Sort::Test | Sort::OwnTest | Sort::Recording | Sort::Situation => Why::NotReached,
            Sort::Admin => Why::NotFinished,
            Sort::Invariant if self.of == Property::NeverFalls.as_str() => Why::NoTwoNumbers,
            Sort::Invariant if self.of == Property::EqualAtRest.as_str() => Why::NoTwoAnswers,
            Sort::Invariant if self.of == Property::AtMostOne.as_str() => Why::NoClaim,
            Sort::Invariant if self.of == Property::Survives.as_str() => Why::NoTwoStates,
            Sort::Invariant => Why::NoAnswer,
            Sort::Role => Why::NoMachine,
            Sort::Logs => Why::NoFile,
            Sort::Pattern => Why::NotSearched,
            Sort::Damage => Why::NotDamaged,
            Sort::Spare => Why::NotStarted,
            Sort::Upgrade => Why::NeverReady,
            Sort::Rollback => Why::NoRollback,
            Sort::Folder => Why::NotUpgraded,
            Sort::Template => Why::NoEnd,
            Sort::Command => Why::Unfinished,
            Sort::Fault => Why::NoEffect,
            Sort::Focus => Why::NothingToFocus,
        }
    }
}

/// Returns the obligations that follow from the system file alone.
///
/// A run adds those that become known only when its programs run: the functions that clients implement, the commands in
/// test templates, and the combinations of each workload with admin tables and upgrades.
pub fn declared(system: &SystemFile) -> Vec<Obligation> {
    let mut obligations: Vec<Obligation> =
        system.workloads.iter().flat_map(|workload| workload.obligations(system)).collect();

    let operator = &system.operator;
    obligations.extend(operator.admins.iter().map(|admin| Sort::Admin.named(&admin.name)));
    obligations.extend(operator.roles.iter().map(|(name, _)| Sort::Role.named(name)));
    for invariant in operator.all_invariants() {
        for property in &invariant.holds {
            obligations.push(Sort::Invariant.of(&invariant.name, property.as_str()));
        }
    }

    for node in &system.nodes {
        obligations.extend(node.logs.iter().map(|pattern| Sort::Logs.of(pattern, &node.kind)));
        for pattern in &node.damage {
            obligations.push(Sort::Pattern.of(pattern, &node.kind));
            obligations.push(Sort::Damage.of(pattern, &node.kind));
        }
        if node.is_spare {
            obligations.push(Sort::Spare.named(&node.kind));
        } else if node.upgrade.is_some() {
            obligations.push(Sort::Upgrade.named(&node.kind));
            if system.has_rollback {
                obligations.push(Sort::Rollback.named(&node.kind));
            }
        }
    }
    obligations.extend(system.paths.all().map(|directory| Sort::Folder.named(directory)));

    let expected_kinds = faults::drawn(system);
    for kind in Kind::ALL {
        let is_expected = expected_kinds.contains(kind);
        // Admin tables, and the upgrades and damage that plans can generate, got more specific obligations above.
        let is_covered = *kind == Kind::Admin || (is_expected && matches!(kind, Kind::Upgrade | Kind::Damage));
        if (is_expected || faults::is_asked(system, *kind)) && !is_covered && !kind.is_passive() {
            obligations.push(Sort::Fault.named(kind.as_str()));
        }
    }
    obligations
}
