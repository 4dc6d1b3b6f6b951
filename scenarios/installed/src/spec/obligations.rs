//! The obligations of a system file: all that it declares, and that runs must show to have happened.
//!
//! Each key of the reference has a sort of obligation in `keys`, or a reason to have none.

#[cfg(test)]
mod keys;

use harness::evidence::Term;

use super::{SystemFile, faults, operations, operator::Property, steps::Kind, terms::Why};

pub use super::terms::Sort;

/// Something that must happen in some run.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Obligation {
    pub sort: Sort,
    /// The name of the thing, and that of the table or the kind of machine to which it belongs.
    pub name: String,
    pub of: String,
}

impl Sort {
    pub fn named(self, name: &str) -> Obligation {
        self.of(name, "")
    }

    pub fn of(self, name: &str, of: &str) -> Obligation {
        Obligation { sort: self, name: name.to_owned(), of: of.to_owned() }
    }
}

impl Obligation {
    /// The term for this obligation in the evidence.
    pub fn term(&self) -> Term {
        let names = [&self.name[..], &self.of];
        self.sort.with(&names[..names.iter().rposition(|name| !name.is_empty()).map_or(0, |last| last + 1)])
    }

    /// The reason that a run gives if it has no evidence about this obligation.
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

/// The obligations that the text of a system file shows. A run adds those that only its programs show: the functions of
/// clients, the commands of templates, and the pairs of what has happened with each workload.
pub fn declared(system: &SystemFile) -> Vec<Obligation> {
    let operator = &system.operator;
    let mut all: Vec<Obligation> = system.workloads.iter().flat_map(|workload| workload.obligations(system)).collect();
    all.extend(operator.admins.iter().map(|admin| Sort::Admin.named(&admin.name)));
    all.extend(operator.roles.iter().map(|(name, _)| Sort::Role.named(name)));
    for invariant in operator.all_invariants() {
        all.extend(invariant.holds.iter().map(|property| Sort::Invariant.of(&invariant.name, property.as_str())));
    }
    for own in &system.nodes {
        all.extend(own.logs.iter().map(|pattern| Sort::Logs.of(pattern, &own.kind)));
        all.extend(
            own.damage.iter().flat_map(|pattern| [Sort::Pattern, Sort::Damage].map(|sort| sort.of(pattern, &own.kind))),
        );
        all.extend(own.is_spare.then(|| Sort::Spare.named(&own.kind)));
        let releases = [Sort::Upgrade].into_iter().chain(system.has_rollback.then_some(Sort::Rollback));
        all.extend(releases.filter(|_| own.upgrade.is_some() && !own.is_spare).map(|sort| sort.named(&own.kind)));
    }
    all.extend(system.paths.all().map(|folder| Sort::Folder.named(folder)));
    let drawn = faults::drawn(system);
    // Admin steps and upgrades have obligations of their own, and so has damage that a pattern names.
    let has_own = |kind: &Kind| {
        drawn.contains(kind) && matches!(kind, Kind::Upgrade | Kind::Damage)
            || *kind == Kind::Admin
            || kind.is_passive()
    };
    let kinds =
        Kind::ALL.iter().filter(|kind| (drawn.contains(kind) || faults::is_asked(system, **kind)) && !has_own(kind));
    all.extend(kinds.map(|kind| Sort::Fault.named(kind.as_str())));
    all
}
