//! Checks that the engine does no unnecessary work: compactions stop when no new data arrives, and only large values go
//! to blob files.
//!
//! Other checkers would miss an engine that compacts forever. It keeps making progress, so it misses no deadline, and
//! its results are correct.

use harness::verdict::Class;
use node::{engine::fact as engine, fact::Fact};
use sorted_vector_map::SortedVectorMap;

use super::super::{Check, CheckContext, CheckSpec, Judged, Store, Violation};
use crate::{
    event::{Body, Event, NodeId, Topic},
    plan::knobs,
};

pub const ENGINE_WORK_HAS_REASONS: CheckSpec<Store> = CheckSpec {
    name: "engine-work-has-reasons",
    family: "process",
    class: Class::Liveness,
    property: "Compactions end when no new data comes, and only large values go to blob files.",
    source: "bounded write amplification",
    topics: &[Topic::Engine],
    make: || Box::new(EngineWorkHasReasons::default()),
};

/// Without new data, a table moves down each level once, and may be rewritten once for its blob files.
const COMPACTIONS_PER_FILE: u64 = 8;

/// Room for the compactions that a plan asks for.
const COMPACTIONS_MIN: u64 = 64;

#[derive(Default)]
struct EngineWorkHasReasons {
    engines: SortedVectorMap<NodeId, Engine>,
    judged: u64,
}

/// The work of an engine since it last got new data.
#[derive(Default)]
struct Engine {
    compactions: u64,
    files_max: u64,
}

impl Check<Store> for EngineWorkHasReasons {
    fn on(&mut self, event: &Event, context: &CheckContext) -> Judged {
        let (Body::Node(Fact::Engine(fact)), Some(knobs)) = (&event.body, context.knobs()) else { return Ok(()) };
        let (engine, name) = (self.engines.entry(event.node).or_default(), context.node_name(event.node));
        match fact {
            engine::Fact::Opened { .. } | engine::Fact::Flushed { .. } | engine::Fact::Ingested { .. } => {
                engine.compactions = 0;
            }
            engine::Fact::VersionInstalled { tables, blobs } => engine.files_max = engine.files_max.max(tables + blobs),
            engine::Fact::Compacted { .. } => {
                (self.judged, engine.compactions) = (self.judged + 1, engine.compactions + 1);
                let Engine { compactions, files_max } = *engine;
                if compactions > COMPACTIONS_MIN + COMPACTIONS_PER_FILE * files_max {
                    let detail = format!("{name} compacts {files_max} files {compactions} times without any new data");
                    return Err(Violation::new("endless-compaction", detail));
                }
            }
            engine::Fact::BlobWritten { path, entries, bytes, .. } => {
                self.judged += 1;
                let threshold = knobs.get(knobs::ENGINE_BLOB_THRESHOLD).0;
                if *bytes < entries * threshold {
                    let detail = format!(
                        "{path} on {name} has {entries} values in {bytes} bytes, but blobs begin at {threshold}"
                    );
                    return Err(Violation::new("small-blobs", detail));
                }
            }
            _ => {}
        }
        Ok(())
    }

    fn reached(&self) -> u64 {
        self.judged
    }
}
