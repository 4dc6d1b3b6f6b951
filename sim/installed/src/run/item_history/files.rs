//! Lists the files that a fault truncated, lost or interrupted.

use std::collections::BTreeMap;

use harness::{Body, outcome::cause::Place, plan::Nanos};
use machine::{
    cluster::HostId,
    disk::FileLoss,
    kernel::{failable::Failable, fault::Effect as DiskEffect},
};

use super::{Fault, TERMINATING_STEPS};
use crate::{
    facts::{Fact, path_pattern},
    run::{
        components::missing_files::mentions_file,
        state::{FileChange, RunState},
    },
    spec::steps::{Action, DiskFault, StepKind},
};

/// A crash counts as an interruption of the work on a file if it comes at most this long after a change to it.
const INTERRUPTION_AGE_MAX: Nanos = Nanos::millis(1);

/// A file that a fault affected.
pub struct AffectedFile {
    /// The file's path. For a failed call that concerns no file, this is its size or port.
    pub path: String,
    pub effect: Effect,
}

/// The way in which a fault affected a file.
pub enum Effect {
    /// A power loss undid changes to it.
    Lost(FileLoss),
    /// A system call on it failed at these times.
    FailedCall { call: String, times_ns: Vec<u64> },
    /// A `damage` step corrupted it at this offset.
    Corrupted(u64),
    /// The server was stopped just before this system call on it.
    StoppedBefore(String),
    /// The server was stopped just after this change to it.
    StoppedAfter(FileChange),
}

/// Returns the files on `node` that `fault` affected.
pub fn affected_by(run: &RunState<'_>, fault: &Fault, node: usize) -> Vec<AffectedFile> {
    let kind = fault.action.step_kind();
    let is_crash = TERMINATING_STEPS.contains(&kind);
    let mut files = with_disk_errors(run, fault, node);
    if kind == StepKind::PowerLoss {
        for (path, loss) in run.cluster.lost_files(node as HostId, fault.at_ns) {
            files.push(AffectedFile { path: path.clone(), effect: Effect::Lost(loss.clone()) });
        }
    }

    let simultaneous = run.journal.entries().iter().filter(|entry| entry.at_ns == fault.at_ns && entry.host == node);
    let from_event = simultaneous.rev().find_map(|entry| {
        let Body::Node(fact) = &entry.body else { return None };
        let (path, effect) = match (fact, kind) {
            (Fact::CallFailed { call, of }, StepKind::FailedCall) => {
                (of, Effect::FailedCall { call: call.to_string(), times_ns: vec![fault.at_ns] })
            }
            (Fact::Damaged { path, offset }, StepKind::Damage) => (path, Effect::Corrupted(*offset)),
            (Fact::Calls { call, of }, _) if is_crash => (of, Effect::StoppedBefore(call.to_string())),
            _ => return None,
        };
        Some(AffectedFile { path: path.to_string(), effect })
    });
    files.extend(from_event);

    if let Some(last) = run.journal.last_file_change(fault.position)
        && is_crash
        && last.at_ns + INTERRUPTION_AGE_MAX.0 >= fault.at_ns
        && files.iter().all(|file| file.path != last.path)
    {
        files.push(AffectedFile { path: last.path.clone(), effect: Effect::StoppedAfter(last.change) });
    }
    files.retain(|file| !file.path.is_empty());
    files.sort_by_key(AffectedFile::rank);
    files
}

/// Returns the files for which a `disk-full` or `disk-fault` step made a call fail, in the order of their first errors.
fn with_disk_errors(run: &RunState<'_>, fault: &Fault, node: usize) -> Vec<AffectedFile> {
    let (kind, count, until_ns) = match fault.action {
        Action::DiskFull { .. } => (DiskFault::NoSpace, usize::MAX, fault.ends_ns),
        Action::DiskFault { kind, count, .. } => (kind, count as usize, u64::MAX),
        _ => return Vec::new(),
    };
    let (wanted, call) = match kind {
        DiskFault::NoSpace => (DiskEffect::DiskIsFull, "write"),
        DiskFault::WriteEio => (DiskEffect::WriteFails, "write"),
        DiskFault::SyncEio => (DiskEffect::SyncFails, "fsync"),
        DiskFault::Stall => return Vec::new(),
    };

    let errors = run.cluster.disk_errors(node as HostId).iter();
    let own_errors = errors.filter(|(at_ns, effect, _)| *effect == wanted && (fault.at_ns..=until_ns).contains(at_ns));
    let mut times_by_path = BTreeMap::<&String, Vec<u64>>::new();
    for (at_ns, _, path) in own_errors.take(count) {
        times_by_path.entry(path).or_default().push(*at_ns);
    }
    let mut files = Vec::new();
    for (path, times_ns) in times_by_path {
        files.push(AffectedFile { path: path.clone(), effect: Effect::FailedCall { call: call.to_owned(), times_ns } });
    }
    files.sort_by_key(|file| file.error_times_ns()[0]);
    files
}

impl AffectedFile {
    /// Returns the times at which the fault made a call on the file fail.
    pub fn error_times_ns(&self) -> &[u64] {
        if let Effect::FailedCall { times_ns, .. } = &self.effect { times_ns } else { &[] }
    }

    /// Ranks the effect, the most harmful first. A lost rename or name takes away a whole file, whereas most programs
    /// expect to lose the unsynced end of one, or to find one that they had removed.
    fn rank(&self) -> u8 {
        match self.effect {
            Effect::Lost(FileLoss::Rename { .. }) => 0,
            Effect::Lost(FileLoss::Name) => 1,
            Effect::Lost(FileLoss::Tail { .. } | FileLoss::Writes)
            | Effect::FailedCall { .. }
            | Effect::Corrupted(_) => 2,
            Effect::Lost(FileLoss::Removal) => 3,
            Effect::StoppedBefore(_) | Effect::StoppedAfter(_) => 4,
        }
    }

    /// Whether a power loss took away the whole file.
    pub fn is_gone(&self) -> bool {
        matches!(self.effect, Effect::Lost(FileLoss::Rename { .. } | FileLoss::Name))
    }

    /// Whether a power loss brought back a removed file.
    pub fn is_leftover(&self) -> bool {
        matches!(self.effect, Effect::Lost(FileLoss::Removal))
    }

    /// Returns the file and the effect in a form that is the same in other runs with this bug.
    pub fn place(&self) -> Place {
        let effect = match &self.effect {
            Effect::Lost(FileLoss::Name) => "loss".to_owned(),
            Effect::Lost(FileLoss::Removal) => "lost removal".to_owned(),
            Effect::Lost(FileLoss::Rename { .. }) => "lost rename".to_owned(),
            Effect::Lost(FileLoss::Tail { .. } | FileLoss::Writes) => "lost writes".to_owned(),
            Effect::FailedCall { call, .. } => format!("failed {call}"),
            Effect::Corrupted(_) => "corruption".to_owned(),
            Effect::StoppedBefore(_) | Effect::StoppedAfter(_) => "interrupted update".to_owned(),
        };
        Place::File { file: self.pattern(), effect }
    }

    /// Returns the file's path in a form that is the same in other runs.
    pub fn pattern(&self) -> String {
        // Different operations may replace the same file, and only their temporary names tell them apart.
        let path = if let Effect::Lost(FileLoss::Rename { from }) = &self.effect { from } else { &self.path };
        path_pattern(path)
    }

    /// Whether the fault certainly changed or withheld data. A mere interruption often does no harm.
    pub fn is_damaged(&self) -> bool {
        match self.effect {
            Effect::Lost(_) | Effect::FailedCall { .. } | Effect::Corrupted(_) => true,
            Effect::StoppedAfter(change) => change == FileChange::Truncated,
            Effect::StoppedBefore(_) => false,
        }
    }

    /// Whether an error message names the file, or the name that it had before a lost rename.
    pub fn is_named_in(&self, text: &str) -> bool {
        names_path(text, &self.path)
            || matches!(&self.effect, Effect::Lost(FileLoss::Rename { from }) if names_path(text, from))
    }

    /// Whether an error message names another file in the same directory. A top-level directory does not count,
    /// because it usually contains all of a server's files.
    pub fn has_sibling_in(&self, text: &str) -> bool {
        let Some((directory, _)) = self.path.rsplit_once('/') else { return false };
        directory.contains('/') && text.contains(&format!("{directory}/"))
    }

    /// Returns the report's clause about the file.
    pub fn describe(&self) -> String {
        let path = &self.path;
        match &self.effect {
            Effect::Lost(FileLoss::Name) => format!("`{path}` is lost, because its directory was not synced"),
            Effect::Lost(FileLoss::Removal) => format!("the removal of `{path}` is undone"),
            Effect::Lost(FileLoss::Rename { from }) => format!("the rename of `{from}` to `{path}` is undone"),
            Effect::Lost(FileLoss::Tail { kept, length }) => format!("`{path}` keeps {kept} of {length} bytes"),
            Effect::Lost(FileLoss::Writes) => {
                format!("`{path}` loses unsynced writes, which leaves old bytes or zeros")
            }
            Effect::FailedCall { call, .. } if call == Failable::Allocate.name() => {
                format!("`{call}` of {path} of memory fails")
            }
            Effect::FailedCall { call, .. } => format!("`{call}` of `{path}` fails"),
            Effect::Corrupted(offset) => format!("`{path}` is corrupted at byte {offset}"),
            Effect::StoppedBefore(call) => format!("it comes just before `{call}` of `{path}`"),
            Effect::StoppedAfter(change) => {
                let verb = match change {
                    FileChange::Created => "created",
                    FileChange::Written => "written",
                    FileChange::Truncated => "truncated",
                    FileChange::Renamed => "renamed into place",
                    FileChange::Removed => "removed",
                };
                format!("it comes just after `{path}` is {verb}")
            }
        }
    }
}

/// Whether `text` names the file at `path`. A name such as `log` or `12` is also an ordinary word, so it counts only
/// in quotes or as the end of a path.
fn names_path(text: &str, path: &str) -> bool {
    let name = path.rsplit('/').next().unwrap_or(path);
    let is_word = name.chars().all(char::is_alphanumeric);
    let has_name = text.match_indices(name).any(|(at, _)| !is_word || text[..at].ends_with(['/', '\'', '"']));
    has_name && mentions_file(text, path)
}
