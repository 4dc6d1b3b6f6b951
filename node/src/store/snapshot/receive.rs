//! Receives a snapshot from another store.
//!
//! The receiver writes temporary files, compares their checksums, gives them their names, and
//! writes the meta file last. Then the raft loop gets the raft message from the snapshot's header.
//! After a failure the receiver deletes the files and refuses the snapshot. The sender's raft-rs
//! tries again later.

use std::sync::Arc;

use bytes::Bytes;
use failpoints::{mark, point};
use prost::Message;

use super::{Error, FAMILIES, Files, Key, Manager, Meta, Side, Use, build, fail_if_fired, file, site};
use crate::{
    env::{Connection, File, FrameReceiver, Open},
    fact::Text,
    rpc,
    store::fact::snapshot::Fact,
    wire::transfer::{Ack, Chunk, Frame, Header, Part},
};

/// Gives the raft message of a complete snapshot to the raft loop. Returns false if the store does
/// not accept it.
pub type Deliver = Arc<dyn Fn(Header) -> bool + Send + Sync>;

/// Serves a connection on which another store sends a snapshot. `first` is the body of the first
/// frame.
pub async fn session(manager: Manager, first: Bytes, connection: Connection, deliver: Deliver) {
    let Connection { sender, mut receiver } = connection;
    let refusal = match Frame::decode(first).map(|frame| frame.part) {
        Ok(Some(Part::Header(header))) => {
            let key = Key { region: header.meta.region.id, term: header.term, index: header.index };
            let result = receive(&manager, key, header, &mut *receiver, &deliver).await;
            let Key { region, term, index } = key;
            result.err().map(|error| {
                let cause = error.to_string();
                let text = Text::from(cause.clone());
                manager.inner.env.emit(Fact::ReceiveFailed { region, term, index, cause: text });
                cause
            })
        }
        _ => Some("the first frame is not a header".to_owned()),
    };
    let ack = Ack { refusal: refusal.unwrap_or_default() };
    if sender.send(ack.encode_to_vec().into()).is_ok() {
        // The connection closes when the sender is dropped. Wait until the other store has read the
        // answer.
        let _ = manager.inner.env.timeout(manager.inner.options.timeout, receiver.recv()).await;
    }
}

async fn receive(
    manager: &Manager,
    key: Key,
    header: Header,
    from: &mut dyn FrameReceiver,
    deliver: &Deliver,
) -> Result<(), Error> {
    let env = &manager.inner.env;
    let _slot = ReceiveSlot::take(manager)?;
    let registration = manager.register(key, Use::Receiving)?;
    let Key { region, term, index } = key;
    env.emit(Fact::Receiving { region, term, index, from_store: header.from_store });
    let files = manager.files(Side::Received, key);
    if header.meta.tables.len() != FAMILIES.len() {
        return Err(Error::Transfer("the header does not list one table per column family".to_owned()));
    }
    let is_present = is_present(manager, &files, &header.meta).await?;
    if !is_present {
        let lock_path = file::temporary(&files.meta());
        let lock = env.disk.open(&lock_path, Open::CreateNew).await;
        let lock = lock.map_err(|error| match error.kind() {
            std::io::ErrorKind::AlreadyExists => Error::BuildLocked { path: lock_path.clone() },
            _ => Error::io("create", &lock_path, error),
        })?;
        if let Err(error) = receive_tables(manager, &files, &header, from, &*lock).await {
            manager.discard(&files).await;
            return Err(error);
        }
    }
    // Files that were present need this sync, too: it may have failed for them.
    mark!(env.points, site::SNAPSHOT_ARRIVES_AGAIN, is_present);
    manager.sync_dir().await?;
    env.emit(Fact::Received { region, term, index });
    let _ = point!(env.points, site::BEFORE_DELIVER).await;
    if !deliver(header) {
        return Err(Error::Transfer("the store does not accept the snapshot".to_owned()));
    }
    drop(registration);
    Ok(())
}

/// Whether the files exist with this content. They may, if the sender missed the last answer or another replica has
/// sent them. The peer may be about to apply them, so only damaged files are received again.
async fn is_present(manager: &Manager, files: &Files, sent: &Meta) -> Result<bool, Error> {
    if !manager.exists(files.side, files.key).await? {
        return Ok(false);
    }
    match build::reuse(manager, files).await {
        Ok(meta) => Ok(meta.digest == sent.digest && meta.region == sent.region),
        Err(error @ Error::Io { .. }) => {
            mark!(manager.inner.env.points, site::RECEIVED_SNAPSHOT_IS_UNREADABLE);
            Err(error)
        }
        Err(_) => Ok(false),
    }
}

/// A table that is being received.
struct IncomingTable {
    path: String,
    file: Arc<dyn File>,
    bytes: u64,
    sum: u32,
}

async fn receive_tables(
    manager: &Manager,
    files: &Files,
    header: &Header,
    from: &mut dyn FrameReceiver,
    lock: &dyn File,
) -> Result<(), Error> {
    let env = &manager.inner.env;
    let mut tables = Vec::with_capacity(FAMILIES.len());
    for family in FAMILIES {
        let path = files.table(family);
        let temporary = file::temporary(&path);
        let made = env.disk.open(&temporary, Open::Truncate).await;
        let file = made.map_err(|error| Error::io("create", &temporary, error))?;
        tables.push(IncomingTable { path, file, bytes: 0, sum: 0 });
    }
    loop {
        let frame = env.timeout(manager.inner.options.timeout, from.recv()).await;
        let frame = frame.ok_or_else(|| Error::Transfer("the sender has timed out".to_owned()))?;
        let frame = frame.map_err(|error| Error::Transfer(error.to_string()))?;
        let part = rpc::parse(frame).and_then(|envelope| Frame::decode(envelope.body).ok()?.part);
        match part {
            Some(Part::Chunk(Chunk { table, offset, data })) => {
                let table = tables.get_mut(table as usize);
                let table = table.filter(|table| table.bytes == offset);
                let table = table.ok_or_else(|| Error::Transfer("unexpected chunk".to_owned()))?;
                table.bytes += data.len() as u64;
                table.sum = crc32c::crc32c_append(table.sum, &data);
                table.file.append(data).await.map_err(|error| Error::io("write", &table.path, error))?;
            }
            Some(Part::Finish(_)) => break,
            Some(Part::Header(_)) | None => return Err(Error::Transfer("unexpected frame".to_owned())),
        }
    }
    for (table, meant) in tables.iter().zip(&header.meta.tables) {
        if table.bytes != meant.bytes || table.sum != meant.checksum {
            let detail = "its length or checksum differs from the header".to_owned();
            return Err(Error::Corrupt { path: table.path.clone(), detail });
        }
        table.file.sync().await.map_err(|error| Error::io("sync", &table.path, error))?;
        manager.rename(&file::temporary(&table.path), &table.path).await?;
    }
    fail_if_fired(point!(env.points, site::BEFORE_RECEIVED).await)?;
    manager.commit(files, &header.meta, lock).await
}

/// Counts a snapshot that is being received. The number is limited.
struct ReceiveSlot<'a>(&'a Manager);

impl ReceiveSlot<'_> {
    fn take(manager: &Manager) -> Result<ReceiveSlot<'_>, Error> {
        let mut state = manager.inner.state.lock();
        if state.receives >= manager.inner.options.receives_max {
            return Err(Error::Busy);
        }
        state.receives += 1;
        Ok(ReceiveSlot(manager))
    }
}

impl Drop for ReceiveSlot<'_> {
    fn drop(&mut self) {
        self.0.inner.state.lock().receives -= 1;
    }
}
