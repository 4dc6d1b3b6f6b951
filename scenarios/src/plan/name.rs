//! Names and words that only plans of the store use.

use bytes::Bytes;

harness::checked_names! {
    /// A release that a process runs as.
    Release, "release", |spot| spot.listed("release")?, |draw| draw.word("release");

    /// A key of the store.
    Key, "key", |spot| {
        let key = spot.text("a key such as \"k0042\"")?;
        if key.is_empty() {
            return Err(spot.wrong_value("a key is not empty"));
        }
        key
    }, |draw| format!("k{:04}", draw.stream.below(128));
}

harness::closed_list! {
    /// Which unsynced bytes and names a power loss keeps.
    Keep, "choice", "nothing|prefix|sectors|everything|ext4|seeded" {
        /// Only what was synced.
        Nothing = "nothing",
        /// The oldest writes, up to a random point, perhaps in the middle of a write.
        Prefix = "prefix",
        /// A random subset of the sectors.
        Sectors = "sectors",
        /// Everything: the process dies, but the machine does not.
        Everything = "everything",
        /// A random part that ext4 can keep.
        Ext4 = "ext4",
        /// One of the others, drawn from the run's seed.
        Seeded = "seeded",
    }

    /// A fault of a disk.
    DiskFault, "kind of disk fault",
        "read-eio|short-read|stall|write-eio|sync-eio|name-eio|enospc|rot|misdirected-write|lost-write|false-sync" {
        /// A read fails with EIO.
        ReadEio = "read-eio",
        /// A read returns fewer bytes than requested.
        ShortRead = "short-read",
        /// Calls wait.
        Stall = "stall",
        /// A write fails with EIO.
        WriteEio = "write-eio",
        /// A sync fails with EIO.
        SyncEio = "sync-eio",
        /// A call that creates, renames or removes a file, or syncs a directory, fails with EIO.
        NameEio = "name-eio",
        /// A write fails with ENOSPC.
        NoSpace = "enospc",
        /// A read returns altered bytes.
        Rot = "rot",
        /// A write goes to another place in its file.
        MisdirectedWrite = "misdirected-write",
        /// A write succeeds but never happens.
        LostWrite = "lost-write",
        /// A sync succeeds but makes nothing durable.
        FalseSync = "false-sync",
    }
}

impl Key {
    /// The key with this number in a workload: `k0042`.
    pub fn numbered(number: u64) -> Self {
        Self::new(format!("k{number:04}"))
    }

    pub fn bytes(&self) -> Bytes {
        Bytes::copy_from_slice(self.as_str().as_bytes())
    }
}

impl DiskFault {
    /// Whether a store stops when it meets the fault.
    pub fn stops_store(self) -> bool {
        matches!(self, Self::ReadEio | Self::WriteEio | Self::SyncEio | Self::NameEio | Self::NoSpace)
    }
}

harness::name_lists! {
    /// Keys in a list: `["k0042", "k0099"]`.
    Keys of Key, "list of keys";
}
