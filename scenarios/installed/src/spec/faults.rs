//! The kinds of faults that a system file asks for.

use harness::system::Setup as _;
use machine::disk::DiskModel;

use super::{SystemFile, settings::SearchPart, steps::Kind};

/// The faults that plans have only if the system file names them. Few programs guarantee that they survive these.
const ON_DEMAND: [Kind; 3] = [Kind::DiskFault, Kind::DiskFull, Kind::KillProcess];

pub const OF_LINKS: [Kind; 5] = [Kind::Partition, Kind::Cut, Kind::SlowLink, Kind::Reset, Kind::Forget];

/// The kinds of faults that a system can take, of those that its file names.
pub fn suitable(system: &SystemFile) -> Vec<Kind> {
    let is_alone = system.endpoints().len() < 2;
    let suits = |kind: &Kind| match *kind {
        kind if kind == Kind::Admin || kind.is_passive() => false,
        kind if is_alone && OF_LINKS.contains(&kind) => false,
        Kind::Hold | Kind::Sweep | Kind::Damage | Kind::FailedCall if system.has_only_operations() => false,
        Kind::FailedCall if !system.searches_with(SearchPart::FailedCalls) => false,
        Kind::Upgrade if system.nodes.iter().all(|node| node.upgrade.is_none()) => false,
        Kind::Upgrade if system.paths.upgrade.is_some() => true,
        Kind::Isolate if system.nodes.len() < 2 => false,
        Kind::Isolate if is_asked(system, Kind::Partition) => true,
        Kind::Sweep if is_asked(system, Kind::PowerLoss) => true,
        Kind::Damage => system.holders().len() > 2 && system.nodes.iter().any(|node| !node.damage.is_empty()),
        kind if system.limits.faults.is_empty() => !ON_DEMAND.contains(&kind),
        kind => is_asked(system, kind),
    };
    Kind::ALL.iter().copied().filter(suits).collect()
}

/// The kinds of steps that a large campaign must reach. A system may offer no opportunity for `hold`, `sweep`,
/// `failed-call` and `mark`.
pub fn drawn(system: &SystemFile) -> Vec<Kind> {
    let is_sure = |kind: &Kind| system.has_faults && ![Kind::Hold, Kind::Sweep, Kind::FailedCall].contains(kind);
    let faults = suitable(system).into_iter().filter(is_sure);
    faults.chain(system.operator.admins.iter().any(|admin| admin.is_drawn).then_some(Kind::Admin)).collect()
}

/// Whether the key `faults` names a kind.
pub fn is_asked(system: &SystemFile, kind: Kind) -> bool {
    system.limits.faults.iter().any(|asked| asked == kind.as_str())
}

/// The rules for what a power loss leaves, if the step does not say it.
pub fn disk_of(system: &SystemFile, asked: Option<DiskModel>) -> DiskModel {
    asked.unwrap_or(system.limits.disk)
}
