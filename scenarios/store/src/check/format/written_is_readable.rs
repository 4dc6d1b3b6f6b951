//! Checks that a store writes only formats that all its rollback targets can read.
//!
//! The checker examines each write, because an unreadable file is a defect even if no rollback follows. The release
//! table lists the allowed rollbacks and the formats that each release reads. The store reports the version of each
//! format that it writes. The writing release must be able to read the file, too.

use node::{engine::fact as engine, fact::Fact, release::Release};

use harness::verdict::Class;

use super::super::{Check, CheckContext, CheckSpec, Judged, Store, Violation};
use crate::event::{Body, Event, Topic};

pub const WRITTEN_IS_READABLE: CheckSpec<Store> = CheckSpec {
    name: "written-is-readable",
    family: "format",
    class: Class::Safety,
    property: "Every release that a store may be rolled back to can read what the store writes.",
    source: "tikv#18003 (titan#323)",
    topics: &[Topic::Engine],
    make: || Box::new(WrittenIsReadable { judged: 0 }),
};

/// The manifest tag of a removed file. Every release knows it.
const TAG_REMOVED: u64 = 12;

struct WrittenIsReadable {
    judged: u64,
}

impl Check<Store> for WrittenIsReadable {
    fn on(&mut self, event: &Event, context: &CheckContext) -> Judged {
        let Body::Node(Fact::Engine(fact)) = &event.body else { return Ok(()) };
        let (path, format, version, release) = match fact {
            engine::Fact::BlobWritten { path, header, release, .. } => (path, "blob header", *header, release),
            engine::Fact::EditWritten { path, tag, release, .. } if *tag != TAG_REMOVED => {
                (path, "manifest tag", *tag, release)
            }
            _ => return Ok(()),
        };
        self.judged += 1;
        let Ok(writer) = Release::parse(release.as_str()) else { return Ok(()) };
        let targets = writer.may_roll_back_to.iter().filter_map(|name| Release::parse(name).ok());
        let reads = |reader: &Release| {
            let all = if format == "blob header" { reader.blob_headers_read } else { reader.manifest_tags_read };
            all.iter().any(|known| u64::from(*known) == version)
        };
        let Some(reader) = targets.chain([writer]).find(|reader| !reads(reader)) else { return Ok(()) };
        let detail = format!(
            "{} runs release {writer} and writes {path} with {format} {version}, which release {reader} cannot read",
            context.node_name(event.node)
        );
        Err(Violation::new("unreadable-after-rollback", detail).at(format))
    }

    fn reached(&self) -> u64 {
        self.judged
    }
}
