//! Decides which unsynced changes survive a power loss. All simulated disks use this rule.
//!
//! Synced changes always survive. A real disk may have written any part of the rest: none, everything up to some point,
//! or an arbitrary subset. Each disk then restricts this to the combinations that its file system can leave behind.

use std::fmt;

use seeds::Stream;
use serde::{Deserialize, Serialize};

/// The file system, and the ways in which it may fail a program. The safest comes first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum DiskModel {
    /// Only the process dies. The disk keeps everything.
    Kill,
    /// ext4 as it is mounted by default.
    Ext4,
    /// Names and lengths as on ext4, but bytes survive in any pieces of 512 bytes.
    Rough,
    /// As little as POSIX promises: a sync covers the bytes of one file, or the names in one
    /// directory. Everything else survives in any combination.
    Posix,
}

impl DiskModel {
    /// Every model, from the safest on.
    pub const ALL: &[Self] = &[Self::Kill, Self::Ext4, Self::Rough, Self::Posix];

    /// The name in plans.
    pub const fn as_str(self) -> &'static str {
        ["kill", "ext4", "rough", "posix"][self as usize]
    }
}

impl fmt::Display for DiskModel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// The changes that survive one power loss. Changes have ascending numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Survivors {
    /// None.
    Nothing,
    /// All changes before this one, and perhaps this one.
    Before(u64),
    /// Each change with a probability of one half.
    Half,
    /// All.
    Everything,
    /// Each change with a probability of seven eighths.
    Most,
    /// All names and lengths, and half of the written bytes.
    Names,
    /// All written bytes, and half of the names and lengths.
    Bytes,
}

impl Survivors {
    /// Whether a change survives. `is_name` distinguishes names and lengths from written bytes.
    pub fn contain(self, change: u64, is_name: bool, stream: &mut Stream) -> bool {
        match self {
            Self::Nothing => false,
            Self::Before(cut) => change < cut || (change == cut && stream.ratio(1, 2)),
            Self::Half => stream.ratio(1, 2),
            Self::Everything => true,
            Self::Most => stream.ratio(7, 8),
            Self::Names => is_name || stream.ratio(1, 2),
            Self::Bytes => !is_name || stream.ratio(1, 2),
        }
    }
}
