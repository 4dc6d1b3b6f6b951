//! Reports a process's facts and log lines to the run.
//!
//! A node prints each fact as a line of JSON, so a step that waits for it acts before its thread goes on. The output of
//! other processes is no log, so they use the file of the Antithesis SDK.

use std::{
    cell::RefCell,
    fs::File,
    io::{self, Write as _},
    sync::{
        OnceLock,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
};

use cluster::{
    Definition,
    traced::{Line, RuledOut},
};
use env::{EventSink, event::Facts};
use runs::{plan::FactSpec, run::HIDDEN_FACT};
use serde_json::{Map, Value, json};
use tracing_core::{Event, Interest, Level, LevelFilter, Metadata, Subscriber, dispatcher, span};
use tracing_log::{LogTracer, NormalizeEvent as _};
use tracing_subscriber::{Layer, layer::Context};

use super::{failpoints, variable};

/// The field with the name of the client that reported a fact. Several may share a machine.
pub const CLIENT_FIELD: &str = "reenact-client";

/// The field with the name of a node's fact.
const NAME_FIELD: &str = "reenact-fact";

static REPORTER: OnceLock<Reporter> = OnceLock::new();

thread_local! {
    static RULED_OUT: RefCell<RuledOut> = RefCell::default();
}

struct Reporter {
    /// The facts that `tracing` events can be.
    traced_kinds: Vec<FactSpec>,
    /// For each of them, whether the run knows that it may be hidden.
    is_suspected: Vec<AtomicBool>,
    /// The crate that defines the facts.
    crate_name: &'static str,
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
    let traced_kinds = if cluster.has_traced_facts { F::kinds() } else { Vec::new() };
    let reporter = REPORTER.get_or_init(|| Reporter {
        is_suspected: traced_kinds.iter().map(|_| AtomicBool::new(false)).collect(),
        traced_kinds,
        crate_name: cluster.crate_name,
        client: client.map(|name| (name, open())),
    });
    if !has_own_subscriber {
        if dispatcher::set_global_default(Printer(reporter).into()).is_err() {
            let why = "the test's body installs a subscriber, which hides it; remove that, or call `own_subscriber`";
            (0..reporter.traced_kinds.len()).for_each(|position| reporter.suspect(position, why));
        }
        let _ = LogTracer::init_with_filter(log::LevelFilter::Info);
    }
}

impl Reporter {
    /// A client may use the node's library, whose events are then no facts of the cluster.
    fn is_source_of_facts(&self, metadata: &Metadata<'_>) -> bool {
        let crate_name = metadata.module_path().and_then(|path| path.split("::").next());
        self.client.is_none() || crate_name == Some(self.crate_name)
    }

    fn may_be_fact(&self, metadata: &Metadata<'_>) -> bool {
        // A thread may log while its variables are destroyed.
        let may_be_fact = |places: &RefCell<RuledOut>| places.borrow().may_be_fact(metadata, &self.traced_kinds);
        !self.traced_kinds.is_empty()
            && self.is_source_of_facts(metadata)
            && RULED_OUT.try_with(may_be_fact).unwrap_or(true)
    }

    /// Reports an event if it is a fact, and otherwise returns its contents.
    fn take_fact(&self, event: &Event<'_>) -> Option<Line> {
        let line = Line::of(event);
        if !self.is_source_of_facts(event.metadata()) {
            return Some(line);
        }
        let _ = RULED_OUT.try_with(|places| places.borrow_mut().note(event.metadata(), &line, &self.traced_kinds));
        if self.traced_kinds.iter().any(|kind| kind.name == line.message) {
            self.report(&line.message, line.fields);
            return None;
        }
        for (position, _) in self.traced_kinds.iter().enumerate().filter(|(_, kind)| line.resembles(kind)) {
            self.suspect(position, &format!("a node logs `{}` instead", line.message));
        }
        Some(line)
    }

    /// Tells the run that the search must see this fact, because something may hide it.
    fn suspect(&self, position: usize, why: &str) {
        if self.client.is_none() && !self.is_suspected[position].swap(true, Relaxed) {
            let line = json!({ HIDDEN_FACT: [self.traced_kinds[position].name, why] });
            let _ = io::stderr().write_all(format!("\n{line}\n").as_bytes());
        }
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
        if let Some(reporter) = REPORTER.get().filter(|reporter| reporter.may_be_fact(event.metadata())) {
            reporter.take_fact(event);
        }
    }
}

/// The subscriber of a process that has none of its own. It ignores spans.
struct Printer(&'static Reporter);

impl Subscriber for Printer {
    fn register_callsite(&self, metadata: &'static Metadata<'static>) -> Interest {
        if metadata.is_span() { Interest::never() } else { Interest::sometimes() }
    }

    /// The question of `enabled!` has no message, so it may guard a fact.
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        !metadata.is_span() && (*metadata.level() <= Level::INFO || self.0.may_be_fact(metadata))
    }

    fn max_level_hint(&self) -> Option<LevelFilter> {
        Some(if self.0.traced_kinds.is_empty() { LevelFilter::INFO } else { LevelFilter::TRACE })
    }

    fn event(&self, event: &Event<'_>) {
        let normalized = event.normalized_metadata();
        let metadata = normalized.as_ref().unwrap_or(event.metadata());
        if let Some(line) = self.0.take_fact(event).filter(|_| *metadata.level() <= Level::INFO) {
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
