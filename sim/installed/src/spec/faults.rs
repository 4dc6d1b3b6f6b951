//! Decides which kinds of faults random plans may inject into a system.
//!
//! The answer depends on the `faults` key in `[run]`, and on the system itself. For example, a partition needs two
//! machines, and an upgrade needs a second release.

use harness::system::Setup as _;
use machine::disk::DiskModel;

use super::{Limits, Node, SystemFile, settings::SearchPart, steps::StepKind};

/// The faults that random plans inject only if the `faults` key lists them. Few programs guarantee to survive these.
pub const OPT_IN_FAULTS: [StepKind; 3] = [StepKind::DiskFault, StepKind::DiskFull, StepKind::KillProcess];

/// The network faults whose steps name links or the sides of a partition, instead of one target machine.
pub const LINK_FAULTS: [StepKind; 5] =
    [StepKind::Partition, StepKind::Cut, StepKind::SlowLink, StepKind::Reset, StepKind::Forget];

/// Returns the kinds of faults that the system file enables and that can apply to its machines.
///
/// This treats `faults = []` like an absent key, so callers must also check `has_faults`.
pub fn applicable_faults(system: &SystemFile) -> Vec<StepKind> {
    let has_one_machine = system.endpoints().len() < 2;
    // The first arm that matches decides.
    let applies = |kind: &StepKind| match *kind {
        kind if kind == StepKind::Admin || kind == StepKind::Start || kind.is_passive() => false,
        kind if is_removed(system, kind) => false,
        // A sweep crashes all machines.
        StepKind::Sweep if system.limits.out_max.is_some() => false,
        kind if has_one_machine && LINK_FAULTS.contains(&kind) => false,
        StepKind::Hold | StepKind::Sweep | StepKind::Damage | StepKind::FailedCall if system.has_only_operations() => {
            false
        }
        StepKind::FailedCall if !system.searches_with(SearchPart::FailedCalls) => false,
        StepKind::Upgrade if system.nodes.iter().all(|node| node.upgrade.is_none()) => false,
        StepKind::Isolate if system.nodes.len() < 2 => false,

        // These are enabled by another setting, even if the `faults` key omits them.
        StepKind::Upgrade if system.paths.upgrade.is_some() => true,
        StepKind::Isolate if is_listed_in_faults(system, StepKind::Partition) => true,
        StepKind::Sweep if is_listed_in_faults(system, StepKind::PowerLoss) => true,
        StepKind::Damage => system.data_nodes().len() > 2 && system.nodes.iter().any(|node| !node.damage.is_empty()),
        StepKind::Failpoint | StepKind::NewAddress => {
            system.members().any(|node| has_opted_in(&system.nodes[node], *kind))
        }

        kind if names(&system.limits.added_faults, kind) => true,
        kind if system.limits.faults.is_empty() => !OPT_IN_FAULTS.contains(&kind),
        kind => is_listed_in_faults(system, kind),
    };
    StepKind::ALL.iter().copied().filter(applies).collect()
}

/// Whether random plans inject faults, but not all of those that the `faults` key must list.
pub fn lacks_optional_faults(system: &SystemFile) -> bool {
    let is_decided = |kind: StepKind| {
        let Limits { faults, added_faults, removed_faults, .. } = &system.limits;
        [faults, added_faults, removed_faults].iter().any(|list| names(list, kind))
    };
    system.has_faults && !OPT_IN_FAULTS.into_iter().all(is_decided)
}

/// Whether a node has the key that lets random plans inject `failpoint` or `new-address` steps. It does not need one
/// for any other kind.
pub fn has_opted_in(node: &Node, kind: StepKind) -> bool {
    match kind {
        StepKind::Failpoint => !node.failpoints.is_empty() && !node.is_kept_up,
        StepKind::NewAddress => node.has_dynamic_address && !node.is_kept_up,
        _ => true,
    }
}

/// Returns the kinds of fault and admin steps that a large campaign is expected to generate for this system.
///
/// The result omits `hold`, `sweep` and `failed-call`, because a system may offer no opportunity for them. It also
/// omits the steps that only wait or check, such as `mark`.
pub fn expected_step_kinds(system: &SystemFile) -> Vec<StepKind> {
    let mut kinds = applicable_faults(system);
    kinds.retain(|kind| system.has_faults && ![StepKind::Hold, StepKind::Sweep, StepKind::FailedCall].contains(kind));
    if system.operator.admins.iter().any(|admin| admin.is_in_random_plans) {
        kinds.push(StepKind::Admin);
    }
    kinds
}

/// Whether the `faults` key in `[run]` explicitly lists this kind of step.
pub fn is_listed_in_faults(system: &SystemFile, kind: StepKind) -> bool {
    names(&system.limits.faults, kind)
}

/// Whether `without-faults` lists this kind of step.
pub fn is_removed(system: &SystemFile, kind: StepKind) -> bool {
    names(&system.limits.removed_faults, kind)
}

/// Returns the faults that `faults` and `with-faults` list.
pub fn named_faults(system: &SystemFile) -> impl Iterator<Item = &str> {
    system.limits.faults.iter().chain(&system.limits.added_faults).map(String::as_str)
}

fn names(list: &[String], kind: StepKind) -> bool {
    list.iter().any(|listed| listed == kind.as_str())
}

/// Returns the disk model for a `power-loss` step: the one that the step sets, or else the system file's.
pub fn effective_disk_model(system: &SystemFile, from_step: Option<DiskModel>) -> DiskModel {
    from_step.unwrap_or(system.limits.disk)
}
