//! The table of releases: the formats that each release writes and reads, and its rollback targets.
//!
//! A process runs as one release. All code that depends on a format asks this table; no other code
//! compares version numbers. The rule: a release writes a format only if all its rollback targets
//! can read it.
//!
//! A store's directory can move to another release in two ways: by a rollback that the table lists,
//! or by an upgrade to a later release that can read everything. [`Release::change_from`] tells
//! which one applies.
//!
//! The defects `titan-323` and `titan-329` change the formats in the engine, not in this table.

pub mod defects;
pub mod test_defects;

/// The disk and wire formats of one release.
#[derive(Debug, PartialEq, Eq)]
pub struct Release {
    pub name: &'static str,
    /// The version of the blob file header that it writes.
    pub blob_header_written: u8,
    /// The versions of the blob file header that it reads.
    pub blob_headers_read: &'static [u8],
    /// The manifest tag that it writes for a new blob file.
    pub manifest_tag_written: u8,
    /// The manifest tags of blob files that it reads.
    pub manifest_tags_read: &'static [u8],
    pub raft_log: RaftLogLayout,
    /// The newest version of the protocol between stores that it speaks. It also speaks all older
    /// ones.
    pub wire: u8,
    /// The releases to which it can be rolled back.
    pub may_roll_back_to: &'static [&'static str],
}

/// The first version of the protocol between stores: one message per frame.
pub const WIRE_SINGLE: u8 = 1;
/// A frame holds many messages.
pub const WIRE_BATCHED: u8 = 2;

/// How a store's directory moves to another release.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Change {
    /// The release stays the same.
    Same,
    /// A later release opens the directory.
    Upgrade,
    /// An earlier release opens the directory.
    Rollback,
}

/// A release must not open the directory of another release.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("release {to} cannot open a directory of release {from}: {why}")]
pub struct IncompatibleRelease {
    /// The release that wrote the directory.
    pub from: &'static str,
    /// The release that should open it.
    pub to: &'static str,
    pub why: &'static str,
}

/// The location of the raft log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RaftLogLayout {
    /// In the old directory.
    Old,
    /// In the new directory. The release cannot import an old one.
    New,
    /// In the new directory. The release imports an old one, and exports the log for a rollback.
    NewImportingOld,
}

const V1: &[u8] = &[1];
const V2: &[u8] = &[1, 2];
const V3: &[u8] = &[1, 2, 3];
const TAG_11: &[u8] = &[11];
const TAG_13: &[u8] = &[11, 13];
const TAG_14: &[u8] = &[11, 13, 14];

const fn release(
    name: &'static str,
    blob: (u8, &'static [u8]),
    tag: (u8, &'static [u8]),
    raft_log: RaftLogLayout,
    wire: u8,
    may_roll_back_to: &'static [&'static str],
) -> Release {
    Release {
        name,
        blob_header_written: blob.0,
        blob_headers_read: blob.1,
        manifest_tag_written: tag.0,
        manifest_tags_read: tag.1,
        raft_log,
        wire,
        may_roll_back_to,
    }
}

use RaftLogLayout::{New, NewImportingOld, Old};

/// All releases. 4.0.16 is in the table because it writes the oldest formats.
pub const RELEASES: &[Release] = &[
    release("7.5.5", (3, V3), (14, TAG_14), New, WIRE_BATCHED, &[]),
    release("7.5.6", (2, V3), (13, TAG_14), New, WIRE_BATCHED, &["7.5.5"]),
    release("8.1.0", (2, V2), (13, TAG_13), New, WIRE_BATCHED, &[]),
    release("8.1.2-pre", (2, V3), (13, TAG_14), New, WIRE_BATCHED, &["8.1.0"]),
    release("8.1.2", (2, V3), (13, TAG_14), New, WIRE_BATCHED, &["8.1.0", "8.1.2-pre"]),
    release("8.5.0", (3, V3), (14, TAG_14), New, WIRE_BATCHED, &["8.1.2"]),
    release("5.4.0", (2, V2), (13, TAG_13), Old, WIRE_SINGLE, &[]),
    release("4.0.16", (1, V1), (11, TAG_11), Old, WIRE_SINGLE, &[]),
    release("6.1.0", (2, V2), (13, TAG_13), NewImportingOld, WIRE_BATCHED, &["5.4.0"]),
];

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("unknown release `{name}`; known releases are {}", names())]
pub struct UnknownRelease {
    /// The requested name.
    pub name: String,
}

fn names() -> String {
    RELEASES.iter().map(|release| release.name).collect::<Vec<_>>().join(", ")
}

impl Release {
    /// The release that a process runs as by default.
    pub const DEFAULT: &'static str = "8.5.0";

    pub fn parse(name: &str) -> Result<&'static Release, UnknownRelease> {
        let found = RELEASES.iter().find(|release| release.name == name);
        found.ok_or_else(|| UnknownRelease { name: name.to_owned() })
    }

    /// The release that a process runs as by default.
    pub fn newest() -> &'static Release {
        Release::parse(Release::DEFAULT).expect("the default release is in the table")
    }

    /// Sort key of releases: the version numbers, then final releases after their previews.
    fn order(&self) -> ([u32; 3], bool) {
        let (numbers, is_preliminary) = match self.name.strip_suffix("-pre") {
            Some(numbers) => (numbers, true),
            None => (self.name, false),
        };
        let mut order = [0; 3];
        for (place, number) in order.iter_mut().zip(numbers.split('.')) {
            *place = number.parse().expect("a release name has three numbers");
        }
        (order, !is_preliminary)
    }

    pub fn is_later_than(&self, other: &Release) -> bool {
        self.order() > other.order()
    }

    /// Whether this release reads the blob files and manifest tags that `other` writes.
    pub fn reads_blobs_of(&self, other: &Release) -> bool {
        self.blob_headers_read.contains(&other.blob_header_written)
            && self.manifest_tags_read.contains(&other.manifest_tag_written)
    }

    /// How a directory that `from` wrote moves to this release.
    pub fn change_from(&self, from: &Release) -> Result<Change, IncompatibleRelease> {
        let refused = |why| Err(IncompatibleRelease { from: from.name, to: self.name, why });
        if self.name == from.name {
            Ok(Change::Same)
        } else if from.may_roll_back_to(self) {
            Ok(Change::Rollback)
        } else if !self.is_later_than(from) {
            refused("it is older and not a rollback target")
        } else if !self.reads_blobs_of(from) {
            refused("it cannot read the blob files of the older release")
        } else if from.raft_log == RaftLogLayout::Old && self.raft_log == RaftLogLayout::New {
            refused("it does not import the raft log of the older release")
        } else {
            Ok(Change::Upgrade)
        }
    }

    /// Whether stores of both releases can be in one cluster: one of them can open the directory of
    /// the other.
    pub fn is_compatible_with(&self, other: &Release) -> bool {
        self.change_from(other).is_ok() || other.change_from(self).is_ok()
    }

    /// Whether the raft log must move back to the old directory before `to` can open the directory.
    pub fn exports_raft_log_to(&self, to: &Release) -> bool {
        self.raft_log == RaftLogLayout::NewImportingOld && to.raft_log == RaftLogLayout::Old
    }

    /// Whether this release can be rolled back to `other`.
    pub fn may_roll_back_to(&self, other: &Release) -> bool {
        self.may_roll_back_to.contains(&other.name)
    }
}

impl std::fmt::Display for Release {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(self.name)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_rollback_target_reads_what_a_release_writes() {
        for from in RELEASES {
            assert_eq!(Release::parse(from.name), Ok(from));
            let targets = from
                .may_roll_back_to
                .iter()
                .map(|name| Release::parse(name).expect("rollback targets are in the table"));
            for to in targets.chain([from]) {
                assert!(to.blob_headers_read.contains(&from.blob_header_written), "{from} to {to}");
                assert!(to.manifest_tags_read.contains(&from.manifest_tag_written), "{from} to {to}");
            }
        }
    }

    #[test]
    fn upgrades_need_readable_formats_and_rollbacks_an_entry_in_the_table() {
        let change = |from: &str, to: &str| {
            let (from, to) = (
                Release::parse(from).expect("the release is in the table"),
                Release::parse(to).expect("the release is in the table"),
            );
            to.change_from(from).map_err(|refused| refused.why)
        };
        assert_eq!(change("8.1.0", "8.1.0"), Ok(Change::Same));
        for (from, to) in [
            ("7.5.5", "7.5.6"),
            ("8.1.0", "8.1.2-pre"),
            ("8.1.2-pre", "8.1.2"),
            ("8.1.0", "8.5.0"),
            ("4.0.16", "5.4.0"),
            ("5.4.0", "6.1.0"),
            ("6.1.0", "8.1.0"),
        ] {
            assert_eq!(change(from, to), Ok(Change::Upgrade), "{from} to {to}");
        }
        for (from, to) in [("8.1.2-pre", "8.1.0"), ("8.5.0", "8.1.2"), ("6.1.0", "5.4.0"), ("7.5.6", "7.5.5")] {
            assert_eq!(change(from, to), Ok(Change::Rollback), "{from} to {to}");
        }
        for (from, to) in [("8.5.0", "8.1.0"), ("7.5.5", "8.1.0"), ("5.4.0", "7.5.5"), ("5.4.0", "4.0.16")] {
            assert!(change(from, to).is_err(), "{from} to {to}");
        }
        let [old, new] = ["8.1.0", "8.5.0"].map(|name| Release::parse(name).expect("the release is in the table"));
        assert!(old.is_compatible_with(new) && new.is_compatible_with(old));
    }

    #[test]
    fn an_unknown_release_error_lists_all_releases() {
        let error = Release::parse("9.9").expect_err("release 9.9 does not exist");
        assert!(error.to_string().contains("`9.9`") && error.to_string().contains("8.1.2-pre"), "{error}");
        assert!(!Release::newest().may_roll_back_to(Release::parse("8.1.0").expect("the release is in the table")));
    }
}
