//! Decides which kinds of faults random plans may inject into a system.
//!
//! The answer depends on the `faults` key in `[run]`, and on the system itself. For example, a partition needs two
//! machines, and an upgrade needs a second release.

use harness::system::Setup as _;
use machine::disk::DiskModel;

use super::{SystemFile, settings::SearchPart, steps::Kind};

/// The faults that random plans inject only if the `faults` key lists them. Few programs guarantee to survive these.
const OPT_IN_FAULTS: [Kind; 3] = [Kind::DiskFault, Kind::DiskFull, Kind::KillProcess];

// RENAME OF_LINKS -> LINK_FAULTS
/// The network faults whose steps name links or the sides of a partition, instead of one target machine.
pub const OF_LINKS: [Kind; 5] = [Kind::Partition, Kind::Cut, Kind::SlowLink, Kind::Reset, Kind::Forget];

// RENAME suitable -> applicable_faults
/// Returns the kinds of faults that the system file enables and that can apply to its machines.
///
/// This treats `faults = []` like an absent key, so callers must also check `has_faults`.
pub fn suitable(system: &SystemFile) -> Vec<Kind> {
    let has_one_machine = system.endpoints().len() < 2;
    // The first arm that matches decides.
    let applies = |kind: &Kind| match *kind {
        kind if kind == Kind::Admin || kind.is_passive() => false,
        kind if has_one_machine && OF_LINKS.contains(&kind) => false,
        Kind::Hold | Kind::Sweep | Kind::Damage | Kind::FailedCall if system.has_only_operations() => false,
        Kind::FailedCall if !system.searches_with(SearchPart::FailedCalls) => false,
        Kind::Upgrade if system.nodes.iter().all(|node| node.upgrade.is_none()) => false,
        Kind::Isolate if system.nodes.len() < 2 => false,

        // These are enabled by another setting, even if the `faults` key omits them.
        Kind::Upgrade if system.paths.upgrade.is_some() => true,
        Kind::Isolate if is_asked(system, Kind::Partition) => true,
        Kind::Sweep if is_asked(system, Kind::PowerLoss) => true,
        Kind::Damage => system.holders().len() > 2 && system.nodes.iter().any(|node| !node.damage.is_empty()),

        kind if system.limits.faults.is_empty() => !OPT_IN_FAULTS.contains(&kind),
        kind => is_asked(system, kind),
    };
    Kind::ALL.iter().copied().filter(applies).collect()
}

// RENAME drawn -> expected_step_kinds
/// Returns the kinds of fault and admin steps that a large campaign is expected to generate for this system.
///
/// `hold`, `sweep`, `failed-call` and passive steps such as `mark` are excluded, because a system may offer no
/// opportunity for them.
pub fn drawn(system: &SystemFile) -> Vec<Kind> {
    let mut kinds = suitable(system);
    kinds.retain(|kind| system.has_faults && ![Kind::Hold, Kind::Sweep, Kind::FailedCall].contains(kind));
    if system.operator.admins.iter().any(|admin| admin.is_drawn) {
        kinds.push(Kind::Admin);
    }
    kinds
}

// RENAME is_asked -> is_listed_in_faults
/// Whether the `faults` key in `[run]` explicitly lists this kind of step.
pub fn is_asked(system: &SystemFile, kind: Kind) -> bool {
    system.limits.faults.iter().any(|listed| listed == kind.as_str())
}

// RENAME disk_of -> effective_disk_model
/// Returns the disk model for a `power-loss` step: the one that the step sets, or else the system file's.
pub fn disk_of(system: &SystemFile, from_step: Option<DiskModel>) -> DiskModel {
    from_step.unwrap_or(system.limits.disk)
}
