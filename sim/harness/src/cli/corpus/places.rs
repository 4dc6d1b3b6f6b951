//! Decides whether a corpus keeps a failing run, and in which directory.
//!
//! If a system's fingerprints tell all causes apart, the corpus keeps one plan for each fingerprint, and a better plan
//! replaces it. A fingerprint of installed programs can stand for many bugs, as that of a lost write or a null pointer
//! does. So each of their plans gets a directory of its own, and none is replaced. The *ingredients* of a plan are its
//! kinds of steps, its crash points and its choices. Those that are left after shrinking are its *cause*.

use std::path::PathBuf;

use super::{
    failure::{self, Failure, Record},
    folder::Folder,
    reader::{self, Reader},
};
use crate::system::KnownEntry;

/// The most plans that a campaign keeps which have all ingredients of one cause. Further plans mostly have that cause,
/// too.
const KEPT_PER_CAUSE: usize = 4;

/// The most plans that a campaign keeps for one fingerprint, among those that no known cause explains.
const UNEXPLAINED_MAX: usize = 32;

/// The decision whether a corpus keeps a failing run, and where.
pub enum Place {
    /// The corpus keeps the run in this directory, which has no usable failure yet.
    Free(PathBuf),
    /// The run replaces this failure, whose plan is worse.
    Replaces(Box<Failure>),
    /// The corpus does not keep the run, because the failure in this directory stands for it.
    Like(PathBuf),
}

impl Folder {
    /// The failures with a fingerprint.
    pub fn kin(&self, fingerprint: &str, reader: &mut Reader) -> anyhow::Result<Vec<Failure>> {
        let (mut all, mut paths) = (Vec::new(), reader::paths_in(&self.failures_dir())?);
        paths.retain(|path| failure::is_folder_of(path, fingerprint) && path.is_dir());
        for path in paths {
            all.extend(Failure::read(self.systems, &path, reader)?.filter(|it| it.record.fingerprint == fingerprint));
        }
        Ok(all)
    }

    /// Returns an unused directory for a failure. `kin` are the kept failures with the same fingerprint.
    pub fn free_place(&self, record: &Record, kin: &[Failure]) -> PathBuf {
        let first = self.failures_dir().join(failure::folder_name(&record.fingerprint));
        let further = |turn: u64| {
            let hash = super::hash(&format!("{} {} {turn}", record.build, record.seed));
            PathBuf::from(format!("{}-{:08x}", first.display(), (hash ^ (hash >> 32)) as u32))
        };
        let mut all = std::iter::once(first.clone()).chain((0..).map(further));
        all.find(|path| kin.iter().all(|known| known.folder != *path)).expect("there are more names than failures")
    }

    /// Decides whether the corpus keeps a failing run, and where. `entries` are the failures that the team knows.
    pub fn place(&self, record: &Record, entries: &[KnownEntry], reader: &mut Reader) -> anyhow::Result<Place> {
        let kin = self.kin(&record.fingerprint, reader)?;
        Ok(match standing_for(record, &kin, entries) {
            None => Place::Free(self.free_place(record, &kin)),
            Some((known, true)) if known.yields_to(record) => Place::Replaces(Box::new(known.clone())),
            Some((known, _)) => Place::Like(known.folder.clone()),
        })
    }
}

/// The kept failure that stands for a run, and whether the run may replace it.
fn standing_for<'a>(record: &Record, kin: &'a [Failure], entries: &[KnownEntry]) -> Option<(&'a Failure, bool)> {
    if record.ingredients.is_none() {
        return Some((kin.first()?, true));
    }
    if let Some(empty) = kin.iter().find(|known| known.plans().next().is_none()) {
        return Some((empty, true));
    }
    if record.is_accepted(entries) {
        let is_alike =
            |known: &&Failure| entries.chunks(1).any(|it| record.is_accepted(it) && known.record.is_accepted(it));
        return Some((kin.iter().find(is_alike)?, false));
    }
    let recent: Vec<&Failure> = kin.iter().filter(|known| known.record.campaign == record.campaign).collect();
    let explained = |by: &Failure| recent.iter().filter(|other| by.record.explains(&other.record)).count();
    let is_unexplained = |record: &Record| recent.iter().all(|by| !by.record.explains(record));
    let is_crowded = recent.iter().filter(|known| is_unexplained(&known.record)).count() >= UNEXPLAINED_MAX;
    let equal = recent.iter().filter(|known| known.record.ingredients == record.ingredients).count();
    let stands = |known: &&&Failure| {
        known.record.ingredients == record.ingredients && (equal >= KEPT_PER_CAUSE || known.record.seed == record.seed)
            || known.record.explains(record) && explained(known) >= KEPT_PER_CAUSE
            || is_crowded
    };
    Some((recent.iter().find(stands)?, false))
}
