//! Builds the files of a snapshot from an engine snapshot.
//!
//! Apply takes the engine snapshot when it has written everything up to the snapshot's index, so
//! files and index agree. If complete files with the same key exist, they are used again. New files
//! have temporary names until they are complete. The temporary meta file also serves as a lock
//! against a second builder.
//!
//! After a failure the written files are deleted. The caller decides whether to try again.

use std::{
    io,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use failpoints::{defect, point};

use super::{
    Error, FAMILIES, Files, Key, Manager, Meta, Registration, Side, Use,
    content::{Content, Hasher},
    fail_if_fired, file,
    rate_limit::RateLimit,
    site,
};
use crate::{
    defects,
    engine::{Family, Snapshot, table},
    env::{File, Open},
    fact::{Digest, Text},
    key,
    region::Region,
    store::fact::snapshot::Fact,
};

/// The builder checks for cancellation and limits its rate each time it has written this many
/// bytes.
const STEP_BYTES: u64 = 64 << 10;

#[derive(Clone, Debug)]
pub struct Built {
    pub key: Key,
    pub meta: Meta,
    /// Whether the files existed before.
    pub reused: bool,
}

/// Builds the snapshot `key` of `region` from `view`, or finds its files.
pub async fn build(
    manager: &Manager,
    region: &Region,
    key: Key,
    view: &Snapshot,
    cancelled: &AtomicBool,
) -> Result<Built, Error> {
    let env = &manager.inner.env;
    // Register the snapshot before looking at its files, so that files that exist are not deleted.
    // The defect registers it too late.
    let late = defect!(env.points, defects::TIKV_2923);
    let mut registration: Option<Registration> = None;
    if !late {
        registration = Some(manager.register(key, Use::Generating)?);
    }
    let files = manager.files(Side::Generated, key);
    let found = manager.exists(Side::Generated, key).await?;
    let _ = point!(env.points, site::AFTER_LISTING).await;
    if found {
        match reuse(manager, &files).await {
            Ok(meta) => return Ok(Built { key, meta, reused: true }),
            Err(error) => {
                if let Error::Vanished { path } = &error {
                    env.emit(Fact::FileVanished { region: key.region, path: Text::from(path.clone()) });
                    if late {
                        panic!("called `Result::unwrap()` on an `Err` value: {error}");
                    }
                }
                manager.delete(Side::Generated, key, true, "failed").await?;
                return Err(error);
            }
        }
    }
    if registration.is_none() {
        registration = Some(manager.register(key, Use::Generating)?);
    }
    let lock_path = file::temporary(&files.meta());
    let lock = env.disk.open(&lock_path, Open::CreateNew).await.map_err(|error| match error.kind() {
        io::ErrorKind::AlreadyExists => Error::BuildLocked { path: lock_path.clone() },
        _ => Error::io("create", &lock_path, error),
    })?;
    let result = write(manager, region, &files, view, cancelled, lock).await;
    match result {
        Ok(_) => manager.sync_dir().await?,
        Err(_) => manager.discard(&files).await,
    }
    drop(registration);
    result.map(|meta| Built { key, meta, reused: false })
}

/// Checks the files of a complete snapshot against its meta file.
pub(super) async fn reuse(manager: &Manager, files: &Files) -> Result<Meta, Error> {
    let meta = manager.meta(files).await?;
    verify(manager, files, &meta).await?;
    Ok(meta)
}

/// Compares the tables with the meta file.
pub(super) async fn verify(manager: &Manager, files: &Files, meta: &Meta) -> Result<(), Error> {
    for (family, table) in FAMILIES.into_iter().zip(&meta.tables) {
        let path = files.table(family);
        let bytes = manager.read(&path).await?;
        if bytes.len() as u64 != table.bytes || crc32c::crc32c(&bytes) != table.checksum {
            return Err(Error::Corrupt { path, detail: "its length or checksum differs from the meta file".into() });
        }
    }
    Ok(())
}

async fn write(
    manager: &Manager,
    region: &Region,
    files: &Files,
    view: &Snapshot,
    cancelled: &AtomicBool,
    lock: Arc<dyn File>,
) -> Result<Meta, Error> {
    let env = &manager.inner.env;
    let mut rate_limit = RateLimit::new(env, region.id, manager.inner.options.build_rate);
    let mut tables = Vec::with_capacity(FAMILIES.len());
    let mut hasher = Hasher::default();
    for family in FAMILIES {
        fail_if_fired(point!(env.points, site::BEFORE_BUILD_TABLE).await)?;
        let path = files.table(family);
        let temporary = file::temporary(&path);
        let mut writer = table::Writer::create(&*env.disk, &temporary).await?;
        let mut entries = view.iter(family, key::range_start(&region.start), key::range_end(&region.end));
        let mut step = 0;
        while let Some((key, value)) = entries.next().await? {
            if family == Family::Write {
                hasher.take(view, &key, &value).await?;
            }
            step += (key.len() + value.len()) as u64;
            writer.add(key, &value).await?;
            if step >= STEP_BYTES {
                check_cancelled(cancelled)?;
                rate_limit.wait(step).await;
                step = 0;
            }
        }
        tables.push(writer.finish().await?.into());
        rate_limit.wait(step).await;
        check_cancelled(cancelled)?;
        manager.rename(&temporary, &path).await?;
    }
    fail_if_fired(point!(env.points, site::BEFORE_META).await)?;
    let Content { digest: Digest(digest), keys } = hasher.content();
    let meta = Meta { region: region.clone(), tables, digest, keys };
    manager.commit(files, &meta, &*lock).await?;
    Ok(meta)
}

/// Returns an error if the work is no longer needed.
pub(super) fn check_cancelled(cancelled: &AtomicBool) -> Result<(), Error> {
    if cancelled.load(Ordering::Acquire) { Err(Error::Cancelled) } else { Ok(()) }
}
