//! Reports a process's facts and log lines to the run.
//!
//! A node prints each fact as a line of JSON, so a step that waits for it acts before its thread goes on. The output of
//! other processes is no log, so they use the file of the Antithesis SDK.

use std::{
    fs::File,
    io::{self, Write as _},
    sync::OnceLock,
};

use cluster::{
    Definition,
    traced::{self, Line},
};
use env::{EventSink, event::Facts};
use runs::plan::FactSpec;
use serde_json::{Map, Value, json};
use tracing_core::{Event, Level, LevelFilter, Metadata, Subscriber, dispatcher, span};
use tracing_log::{LogTracer, NormalizeEvent as _};
use tracing_subscriber::{Layer, layer::Context};

use super::{failpoints, variable};

/// The field with the name of the client that reported a fact. Several may share a machine.
pub const CLIENT_FIELD: &str = "reenact-client";

/// The field with the name of a node's fact.
const NAME_FIELD: &str = "reenact-fact";

static REPORTER: OnceLock<Reporter> = OnceLock::new();

struct Reporter {
    kinds: Vec<FactSpec>,
    has_traced_facts: bool,
    /// The name of a client, and the file of the SDK.
    client: Option<(String, File)>,
}

/// Returns a `tracing` layer that reports events as facts, for a node with a subscriber of its own.
///
/// It does nothing outside of a real process of a `Cluster`.
pub fn layer<S: Subscriber>() -> impl Layer<S> {
    FactsLayer
}

pub(super) fn begin<F: Facts>(cluster: &Definition<F>, client: Option<String>) {
    let has_own_subscriber = cluster.has_own_subscriber && client.is_none();
    let open = || File::options().append(true).open(variable("ANTITHESIS_SDK_LOCAL_OUTPUT")).expect("each run has it");
    // A client may use the node's library, whose events are no facts of the cluster.
    let has_traced_facts = cluster.has_traced_facts && client.is_none();
    let reporter = REPORTER.get_or_init(|| Reporter {
        kinds: F::kinds(),
        has_traced_facts,
        client: client.map(|name| (name, open())),
    });
    if !has_own_subscriber {
        // The body of the test may have installed others, and a fact that they hide shows as a gap.
        let _ = dispatcher::set_global_default(Printer(reporter).into());
        let _ = LogTracer::init_with_filter(log::LevelFilter::Info);
    }
}

impl Reporter {
    fn is_fact(&self, line: &Line) -> bool {
        self.has_traced_facts && self.kinds.iter().any(|kind| kind.name == line.message)
    }

    fn report(&self, name: &str, mut fields: Map<String, Value>) {
        let written = match &self.client {
            Some((client, file)) => {
                fields.insert(CLIENT_FIELD.to_owned(), client.as_str().into());
                { file }.write_all(format!("{}\n", json!({ name: fields })).as_bytes())
            }
            None => {
                fields.insert(NAME_FIELD.to_owned(), name.into());
                // The line break ends any line that the node has left open.
                io::stderr().write_all(format!("\n{}\n", Value::Object(fields)).as_bytes())
            }
        };
        written.expect("the run reads all facts");
        failpoints::poll();
    }
}

/// Receives the facts of `Env::emit`.
pub(super) struct Emitted;

impl<F: Facts> EventSink<F> for Emitted {
    fn emit(&self, fact: F) {
        let Ok(Value::Object(mut fields)) = serde_json::to_value(&fact) else { panic!("{fact:?} is no JSON object") };
        fields.remove("fact");
        REPORTER.get().expect("the process has begun").report(fact.kind().1, fields);
    }
}

struct FactsLayer;

impl<S: Subscriber> Layer<S> for FactsLayer {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        if let Some(reporter) = REPORTER.get().filter(|it| traced::may_be_fact(event.metadata(), &it.kinds)) {
            let line = Line::of(event);
            if reporter.is_fact(&line) {
                reporter.report(&line.message, line.fields);
            }
        }
    }
}

/// The subscriber of a process that has none of its own. It ignores spans.
struct Printer(&'static Reporter);

impl Subscriber for Printer {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        traced::may_be_fact(metadata, if self.0.has_traced_facts { &self.0.kinds } else { &[] })
    }

    fn max_level_hint(&self) -> Option<LevelFilter> {
        Some(if self.0.has_traced_facts { LevelFilter::TRACE } else { LevelFilter::INFO })
    }

    fn event(&self, event: &Event<'_>) {
        let (line, normalized) = (Line::of(event), event.normalized_metadata());
        let metadata = normalized.as_ref().unwrap_or(event.metadata());
        if self.0.is_fact(&line) {
            self.0.report(&line.message, line.fields);
        } else if *metadata.level() <= Level::INFO {
            let mut text = format!("{} {}: {}", metadata.level(), metadata.target(), line.message);
            text.extend(line.fields.iter().map(|(name, value)| format!(" {name}={value}")));
            let _ = io::stderr().write_all((text + "\n").as_bytes());
        }
    }

    fn new_span(&self, _: &span::Attributes<'_>) -> span::Id {
        span::Id::from_u64(1)
    }

    fn record(&self, _: &span::Id, _: &span::Record<'_>) {}

    fn record_follows_from(&self, _: &span::Id, _: &span::Id) {}

    fn enter(&self, _: &span::Id) {}

    fn exit(&self, _: &span::Id) {}
}
