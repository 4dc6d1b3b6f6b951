//! The content of one file, with an undo log of all changes since the last sync.
//!
//! The stored bytes are always the newest ones, and each unsynced change saves the bytes that it replaced. A write
//! therefore costs one copy, and a sync only drops the log. A crash undoes all unsynced changes, newest first, and the
//! `disks` crate decides which of them survive.

use disks::{Contents, DiskModel, Synced};

/// The disk writes a sector completely or not at all.
pub const SECTOR_BYTES: u64 = 512;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Status {
    Pending,
    Durable,
    /// A sync of it failed. The process can still read it, but it never becomes durable.
    Lost,
}

/// A change, with the bytes that it replaced.
#[derive(Debug)]
enum Kind {
    Write { offset: u64, len: u64, len_before: u64, overwritten: Vec<u8> },
    Truncate { len: u64, before: Contents },
}

#[derive(Debug)]
struct Change {
    sequence: u64,
    status: Status,
    kind: Kind,
}

/// The content of one file.
#[derive(Default, Debug)]
pub(crate) struct Content {
    bytes: Contents,
    changes: Vec<Change>,
    durable_len: u64,
}

impl Content {
    pub(crate) fn len(&self) -> u64 {
        self.bytes.length()
    }

    /// The synced length.
    pub(crate) fn durable_len(&self) -> u64 {
        self.durable_len
    }

    /// Copies a range. It ends at the end of the file.
    pub(crate) fn range(&self, offset: u64, len: u64) -> Vec<u8> {
        self.bytes.read(offset, len)
    }

    pub(crate) fn write(&mut self, sequence: u64, offset: u64, data: &[u8]) {
        if data.is_empty() {
            return;
        }
        let len = data.len() as u64;
        let kind = Kind::Write { offset, len, len_before: self.len(), overwritten: self.range(offset, len) };
        self.changes.push(Change { sequence, status: Status::Pending, kind });
        self.bytes.write(offset, data);
    }

    pub(crate) fn truncate(&mut self, sequence: u64, len: u64) {
        let kind = Kind::Truncate { len, before: self.bytes.clone() };
        self.changes.push(Change { sequence, status: Status::Pending, kind });
        self.bytes.set_length(len);
    }

    /// Makes the changes before number `mark` durable.
    pub(crate) fn sync(&mut self, mark: u64) {
        for change in self.changes.iter_mut().take_while(|change| change.sequence < mark) {
            if change.status == Status::Pending {
                change.status = Status::Durable;
                self.durable_len = change.kind.len_after(self.durable_len);
            }
        }
        let forgotten = self.changes.iter().take_while(|change| change.status == Status::Durable).count();
        self.changes.drain(..forgotten);
        if self.changes.is_empty() {
            self.durable_len = self.bytes.length();
        }
    }

    /// Records that a sync failed: the changes before number `mark` never become durable.
    pub(crate) fn mark_lost(&mut self, mark: u64) {
        for change in self.changes.iter_mut().take_while(|change| change.sequence < mark) {
            if change.status == Status::Pending {
                change.status = Status::Lost;
            }
        }
    }

    /// Whether a crash may lose something.
    pub(crate) fn is_pending(&self) -> bool {
        !self.changes.is_empty()
    }

    /// Tells the model about the durable bytes and all changes since then. `written` is the number of the last
    /// change that the disk has written by itself. Leaves the durable bytes.
    pub(crate) fn follow(&mut self, inode: u64, replaced: u64, written: u64, disk: &mut disks::Disk) {
        let mut changes = std::mem::take(&mut self.changes);
        let mut data: Vec<Vec<u8>> = changes.iter_mut().rev().map(|change| self.undo(change)).collect();
        disk.has_file(inode, false, self.bytes.clone(), replaced);
        let mut before = Status::Durable;
        for change in &changes {
            let status = match change.status {
                Status::Pending if change.sequence <= written => Status::Durable,
                status => status,
            };
            settle(inode, before, status, disk);
            before = status;
            disk.begin(change.sequence);
            let data = data.pop().expect("each change has its bytes");
            match change.kind {
                Kind::Write { offset, .. } => disk.write_all(inode, offset, &data),
                Kind::Truncate { len, .. } => disk.set_length(inode, len),
            }
        }
        settle(inode, before, Status::Pending, disk);
    }

    /// The file has these bytes, which are durable.
    pub(crate) fn replace(&mut self, bytes: &Contents) {
        *self = Self { bytes: bytes.clone(), changes: Vec::new(), durable_len: bytes.length() };
    }

    /// Undoes a change and returns the bytes that it had written.
    fn undo(&mut self, change: &mut Change) -> Vec<u8> {
        match &mut change.kind {
            Kind::Write { offset, len, len_before, overwritten } => {
                let written = self.range(*offset, *len);
                self.bytes.write(*offset, overwritten);
                self.bytes.set_length(*len_before);
                written
            }
            Kind::Truncate { before, .. } => {
                self.bytes = std::mem::take(before);
                Vec::new()
            }
        }
    }
}

/// The changes so far had this status, and the next ones have another.
fn settle(inode: u64, before: Status, now: Status, disk: &mut disks::Disk) {
    match before {
        _ if before == now => {}
        Status::Durable => disk.sync(inode, &Synced::Data, DiskModel::Posix),
        Status::Lost => disk.fail_sync(inode),
        Status::Pending => {}
    }
}

impl Kind {
    fn len_after(&self, before: u64) -> u64 {
        match *self {
            Kind::Write { offset, len, .. } => before.max(offset + len),
            Kind::Truncate { len, .. } => len,
        }
    }
}
