//! Checker test cases for file formats that another release has to read.

use node::{engine::fact as engine, store::fact::lifecycle};
use scenarios::event::SimulatorEvent;

use super::{Case, passes, violates};

fn written(header: u64, release: &'static str) -> engine::Fact {
    engine::Fact::BlobWritten {
        path: "engine/000007.blob".into(),
        header,
        release: release.into(),
        entries: 3,
        bytes: 900,
    }
}

fn manifest_edited(tag: u64, release: &'static str) -> engine::Fact {
    engine::Fact::EditWritten { path: "engine/MANIFEST-000003".into(), tag, release: release.into(), files: 1 }
}

fn refused(format: &'static str, version: u64, release: &'static str) -> lifecycle::Fact {
    let path = "engine/000007.blob".into();
    lifecycle::Fact::FormatRefused { path, format: format.into(), version, release: release.into() }
}

fn called_corrupt() -> engine::Fact {
    engine::Fact::Corruption { path: "engine/000007.blob".into(), detail: "its header is too short".into() }
}

fn has_unknown_flags() -> engine::Fact {
    engine::Fact::FormatUnknown { path: "engine/000007.blob".into(), what: "a blob header with flags 0x7".into() }
}

pub fn cases() -> Vec<Case> {
    vec![
        violates("written-is-readable", "unreadable-after-rollback", "an old release cannot read the header", |run| {
            run.fact(1, written(3, "8.1.2-pre"));
        }),
        violates("written-is-readable", "unreadable-after-rollback", "an old release cannot read a tag", |run| {
            run.fact(1, written(2, "8.1.2")).fact(1, manifest_edited(14, "8.1.2"));
        }),
        passes("written-is-readable", "each release writes formats that its rollback targets read", |run| {
            run.fact(1, written(2, "8.1.2-pre"))
                .fact(1, manifest_edited(13, "8.1.2-pre"))
                .fact(1, manifest_edited(12, "8.1.2-pre"));
            run.fact(2, written(3, "8.5.0")).fact(2, manifest_edited(14, "8.5.0"));
            run.fact(3, written(1, "4.0.16")).fact(3, manifest_edited(11, "4.0.16"));
        }),
        violates("opened-is-readable", "shipped-format-refused", "a release refuses a header that it reads", |run| {
            run.fact(1, refused("blob-header", 3, "7.5.6"));
        }),
        violates("opened-is-readable", "shipped-format-misread", "a release calls a good blob file corrupt", |run| {
            run.fact(1, called_corrupt());
        }),
        violates("opened-is-readable", "shipped-format-misread", "a release does not know the flags", |run| {
            run.fact(1, has_unknown_flags());
        }),
        passes("opened-is-readable", "unknown formats and damaged files may be refused", |run| {
            run.fact(1, engine::Fact::BlobOpened { path: "engine/000007.blob".into(), header: 2 });
            run.fact(1, refused("manifest-tag", 14, "8.1.0")).fact(2, refused("raft-log", 2, "5.4.0"));
            run.simulator(3, SimulatorEvent::DiskFault { kind: "rot".into(), path: "engine/000007.blob".into() });
            run.fact(3, called_corrupt()).fact(3, has_unknown_flags());
        }),
    ]
}
