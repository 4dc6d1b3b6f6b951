//! The names of the engine's files, and the deletion of obsolete files.
//!
//! The owner of the last reference to a file adds its path to [`ObsoleteFiles`], and one task
//! deletes the files. After a crash, the next start deletes the files that were left over.

use std::{sync::Arc, time::Duration};

use failpoints::{defect, mark, point};
use parking_lot::Mutex;
use release::test_defects;
use tokio::sync::Notify;

use crate::{env::Env, fact::Fact, site, state::Shared};

/// The file that names the current manifest.
pub(crate) fn current(dir: &str) -> String {
    format!("{dir}/CURRENT")
}

/// The next `CURRENT`, before its rename.
pub(crate) fn current_new(dir: &str) -> String {
    format!("{dir}/CURRENT.tmp")
}

pub(crate) fn manifest(dir: &str, number: u64) -> String {
    format!("{dir}/MANIFEST-{number:06}")
}

pub(crate) fn segment(dir: &str, number: u64) -> String {
    format!("{dir}/{number:06}.log")
}

/// A rewritten segment, before its rename.
pub(crate) fn segment_new(dir: &str) -> String {
    format!("{dir}/log.new")
}

pub(crate) fn table(dir: &str, number: u64) -> String {
    format!("{dir}/{number:06}.table")
}

pub(crate) fn blob(dir: &str, number: u64) -> String {
    format!("{dir}/{number:06}.blob")
}

/// The directory that contains `path`.
pub(crate) fn parent(path: &str) -> &str {
    path.rsplit_once('/').map_or("", |(dir, _)| dir)
}

/// A parsed file name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Name {
    Current,
    CurrentNew,
    Manifest(u64),
    Segment(u64),
    Table(u64),
    Blob(u64),
}

impl Name {
    pub(crate) fn parse(name: &str) -> Option<Name> {
        let number = |digits: &str| digits.bytes().all(|byte| byte.is_ascii_digit()).then(|| digits.parse().ok())?;
        match name {
            "CURRENT" => Some(Name::Current),
            "CURRENT.tmp" => Some(Name::CurrentNew),
            _ => {
                if let Some(digits) = name.strip_prefix("MANIFEST-") {
                    return number(digits).map(Name::Manifest);
                }
                let (digits, kind) = name.split_once('.')?;
                match kind {
                    "log" => number(digits).map(Name::Segment),
                    "table" => number(digits).map(Name::Table),
                    "blob" => number(digits).map(Name::Blob),
                    _ => None,
                }
            }
        }
    }
}

/// Paths of files to delete.
#[derive(Default)]
pub(crate) struct ObsoleteFiles {
    paths: Mutex<Vec<String>>,
    pub(crate) wake: Notify,
}

impl ObsoleteFiles {
    /// Schedules the deletion of a file.
    pub(crate) fn add(&self, path: String) {
        self.paths.lock().push(path);
        self.wake.notify_one();
    }

    fn take(&self) -> Vec<String> {
        std::mem::take(&mut self.paths.lock())
    }
}

/// Deletes a file. If this fails, the next start deletes it; nothing depends on the deletion.
pub(crate) async fn remove(env: &Env, path: String) {
    if point!(env.points, site::BEFORE_REMOVE).await.is_some() {
        return;
    }
    let shared: Arc<str> = path.into();
    env.emit(Fact::Removing { path: shared.clone().into() });
    let _ = env.disk.remove(&shared).await;
}

/// How long a stopping engine goes on with its deletions. On a slow disk, the whole backlog can take minutes.
const STOP_LIMIT: Duration = Duration::from_secs(1);

/// Deletes obsolete files until the engine stops. The next start deletes those that are left.
pub(crate) async fn run(shared: Arc<Shared>) {
    let mut stopping_since = None;
    loop {
        for path in shared.obsolete_files.take() {
            // Keep the files of a failed engine: they may show why it failed.
            if shared.failure().is_some() {
                return;
            }
            if shared.stop_cause().is_some() {
                let now = shared.env.now();
                if now.since(*stopping_since.get_or_insert(now)) > STOP_LIMIT {
                    mark!(shared.env.points, site::STOP_LEAVES_OBSOLETE_FILES);
                    return;
                }
            }
            if !defect!(shared.env.points, test_defects::OBSOLETE_FILES_STAY) {
                remove(&shared.env, path).await;
            }
        }
        if shared.stop_cause().is_some() {
            return;
        }
        shared.obsolete_files.wake.notified().await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn file_names_parse_back() {
        for (path, name) in [
            (current("d"), Name::Current),
            (current_new("d"), Name::CurrentNew),
            (manifest("d", 7), Name::Manifest(7)),
            (segment("d", 1_234_567), Name::Segment(1_234_567)),
            (table("d", 12), Name::Table(12)),
            (blob("d", 13), Name::Blob(13)),
        ] {
            assert_eq!(Name::parse(path.strip_prefix("d/").expect("the path is in `d`")), Some(name));
            assert_eq!(parent(&path), "d");
        }
        assert_eq!(["x", "1.sst", "a.log", "MANIFEST-x"].map(Name::parse), [None; 4]);
    }
}
