//! An open file of a process.

use std::{
    io,
    sync::{Arc, atomic::Ordering},
};

use bytes::Bytes;

use super::{Call, Disk, Errno, Inode, fault::Fault, file::Content, names::NameStatus};
use crate::{event::DiskOp, lock::Mutex, process::Injected, trace};

/// An open file. It stays usable when its name is renamed or removed.
#[derive(Clone)]
pub struct File {
    pub(crate) disk: Disk,
    pub(super) inode: Arc<Inode>,
    pub(super) path: Arc<str>,
    pub(super) writable: bool,
    /// The status of the path, and the version of the names for which it was computed.
    pub(super) status: Arc<Mutex<(u64, NameStatus)>>,
}

impl File {
    /// The path by which the file was opened.
    pub fn path(&self) -> &Arc<str> {
        &self.path
    }

    /// Reads up to `len` bytes at `offset`. Returns fewer bytes at the end of the file, and after
    /// an injected short read.
    pub async fn read_at(&self, offset: u64, len: usize) -> io::Result<Bytes> {
        let mut call = self.begin(DiskOp::Read, offset, len as u64).await;
        let result = self.disk.injected_error(&call).map(|()| self.read_now(&mut call, offset, len as u64));
        self.finish(call, result)
    }

    fn read_now(&self, call: &mut Call, offset: u64, len: u64) -> Bytes {
        let cell = &self.disk.cell;
        let mut bytes = self.inode.content.lock().range(offset, len);
        if cell.faulty.load(Ordering::Relaxed) > 0 {
            let is_patched = self.inode.patches.lock().apply(offset, &mut bytes);
            if cell.faults.rot(&self.path, self.inode.number, offset, &mut bytes) || is_patched {
                call.event.faulted = true;
                self.disk.incarnation.injected.add(Injected::Damage, self.disk.core.queue.now_ns());
            }
            if matches!(call.hit.fault, Some((_, Fault::ShortRead))) && bytes.len() > 1 {
                bytes.truncate(1 + cell.faults.short(bytes.len() as u64 - 1) as usize);
                call.event.faulted = true;
            }
        }
        call.event.done = bytes.len() as u64;
        cell.read_bytes.fetch_add(bytes.len() as u64, Ordering::Relaxed);
        bytes.into()
    }

    /// Writes all of `data` at `offset`. A gap before it reads as zeros.
    pub async fn write_at(&self, offset: u64, data: impl AsRef<[u8]>) -> io::Result<()> {
        let data = data.as_ref();
        let mut call = self.begin(DiskOp::Write, offset, data.len() as u64).await;
        let result = self.write_or_fail(&mut call, Some(offset), data);
        self.finish(call, result.map(drop))
    }

    /// Writes all of `data` at the end of the file and returns the offset of its first byte.
    pub async fn append(&self, data: impl AsRef<[u8]>) -> io::Result<u64> {
        let data = data.as_ref();
        let mut call = self.begin(DiskOp::Append, 0, data.len() as u64).await;
        let result = self.write_or_fail(&mut call, None, data);
        self.finish(call, result)
    }

    /// Like Linux, a write that fails may have stored a prefix of its bytes.
    fn write_or_fail(&self, call: &mut Call, at: Option<u64>, data: &[u8]) -> Result<u64, Errno> {
        if !self.writable && !data.is_empty() {
            return Err(Errno(libc::EBADF));
        }
        let result = self.disk.injected_error(call).and_then(|()| self.write_now(call, at, data));
        if result.is_err() && self.disk.cell.faults.short(2) == 0 {
            let prefix = &data[..self.disk.cell.faults.short(data.len() as u64) as usize];
            // The prefix may not fit either.
            let _ = self.write_now(call, at, prefix);
        }
        result
    }

    fn write_now(&self, call: &mut Call, at: Option<u64>, data: &[u8]) -> Result<u64, Errno> {
        let cell = &self.disk.cell;
        let len = data.len() as u64;
        let mut content = self.inode.content.lock();
        let offset = at.unwrap_or(content.len());
        let end = if len == 0 { 0 } else { offset.checked_add(len).ok_or(Errno(libc::EFBIG))? };
        cell.reserve(content.len(), content.len().max(end))?;
        if cell.faulty.load(Ordering::Relaxed) > 0 {
            let mut patches = self.inode.patches.lock();
            let cover = |content: &Content| {
                let mut old = content.range(offset, len);
                old.resize(data.len(), 0);
                old
            };
            match call.hit.fault {
                Some((rule, Fault::LostWrite)) => {
                    patches.cover(rule, offset, cover(&content));
                    call.event.faulted = true;
                }
                Some((rule, Fault::MisdirectedWrite)) => {
                    patches.cover(rule, offset, cover(&content));
                    patches.cover(rule, cell.faults.misdirect(len, content.len()), data.to_vec());
                    call.event.faulted = true;
                }
                _ => patches.uncover(offset, len),
            }
        }
        self.inode.write(&mut content, cell.next_sequence(), offset, data);
        cell.written_bytes.fetch_add(len, Ordering::Relaxed);
        call.event.offset = offset;
        call.event.done = len;
        if self.disk.core.hashing {
            call.event.digest = trace::digest(data);
        }
        Ok(offset)
    }

    /// Sets the length of the file. New bytes are zero.
    pub async fn truncate(&self, len: u64) -> io::Result<()> {
        let call = self.begin(DiskOp::Truncate, len, 0).await;
        let result = self.disk.injected_error(&call).and_then(|()| {
            if !self.writable {
                return Err(Errno(libc::EINVAL));
            }
            let mut content = self.inode.content.lock();
            self.disk.cell.reserve(content.len(), len)?;
            if self.disk.cell.faulty.load(Ordering::Relaxed) > 0 {
                self.inode.patches.lock().uncover(len, u64::MAX - len);
            }
            self.inode.truncate(&mut content, self.disk.cell.next_sequence(), len);
            Ok(())
        });
        self.finish(call, result)
    }

    /// The length of the file in bytes.
    pub async fn len(&self) -> io::Result<u64> {
        let mut call = self.begin(DiskOp::Metadata, 0, 0).await;
        let result = self.disk.injected_error(&call).map(|()| self.inode.content.lock().len());
        call.event.done = *result.as_ref().unwrap_or(&0);
        self.finish(call, result)
    }

    /// Makes all writes before this call durable.
    pub async fn sync(&self) -> io::Result<()> {
        let mark = self.disk.cell.next_sequence();
        let mut call = self.begin(DiskOp::Sync, 0, 0).await;
        let result = self.disk.injected_error(&call);
        match call.hit.fault {
            Some((_, Fault::Error(_))) => self.inode.content.lock().mark_lost(mark),
            Some((_, Fault::FalseSync)) => call.event.faulted = true,
            _ => {
                self.inode.content.lock().sync(mark);
                self.disk.cell.progress.commit(self.inode.journaled.load(Ordering::Relaxed).min(mark));
            }
        }
        self.finish(call, result)
    }

    async fn begin(&self, op: DiskOp, offset: u64, len: u64) -> Call {
        let mut call = self.disk.begin(op, &self.path, None, offset, len).await;
        call.event.inode = self.inode.number;
        call
    }

    fn finish<T>(&self, mut call: Call, result: Result<T, Errno>) -> io::Result<T> {
        call.event.durable_len = self.inode.content.lock().durable_len();
        if matches!(call.event.op, DiskOp::Sync | DiskOp::Metadata) {
            let NameStatus { visible, durable } = self.status();
            (call.event.visible, call.event.durable) = (visible, durable);
        }
        self.disk.record(call, result)
    }

    /// Returns whether the path of this file exists and is durable. The result is cached, because
    /// syncs are frequent and changes of names are rare.
    fn status(&self) -> NameStatus {
        let names = self.disk.cell.names.lock();
        let mut known = self.status.lock();
        if known.0 != names.version() {
            *known = (names.version(), names.status(&self.path));
        }
        known.1
    }
}
