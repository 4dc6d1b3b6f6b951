//! Names the host files that changed between two runs of a plan, because a build or a package installation makes runs
//! differ without any fault of the simulator.

use std::{
    collections::BTreeSet,
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use crate::{any::AnyPlan, outcome::Outcome};

/// An installation can change hundreds of files.
const NAMED_FILES_MAX: usize = 5;

/// Adds a line to the verdict of `result` if any of the `used` files changed after `start`.
pub fn add_to_verdict(result: &mut Outcome, plan: &AnyPlan, used: &[String], start: SystemTime) {
    let mut paths = BTreeSet::new();
    for name in used {
        let path = plan.system.backend.host_path(plan, name);
        // Programs list directories, as Python does for imports. Reenact itself writes into those of the project.
        let is_outside_project = path == Path::new(name);
        if is_outside_project {
            paths.extend(path.parent().map(PathBuf::from));
        }
        paths.insert(path);
    }
    let changed: Vec<_> = paths.iter().filter(|path| has_changed_after(path, start)).collect();
    if changed.is_empty() {
        return;
    }

    let mut names: Vec<_> = changed.iter().take(NAMED_FILES_MAX).map(|path| path.display().to_string()).collect();
    if changed.len() > NAMED_FILES_MAX {
        names.push(format!("{} more", changed.len() - NAMED_FILES_MAX));
    }
    let mut verdict = result.verdict.clone();
    verdict.detail += &format!(
        "\nfiles of the host changed during these runs: {}; repeat the command after the build or installation",
        names.join(", ")
    );
    result.set_verdict(verdict);
}

/// Uses the change time, because package managers preserve modification times.
fn has_changed_after(path: &Path, start: SystemTime) -> bool {
    let Ok(file) = path.metadata() else { return false };
    UNIX_EPOCH + Duration::new(file.ctime().max(0) as u64, file.ctime_nsec() as u32) >= start
}
