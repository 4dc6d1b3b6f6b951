//! Sees the polls of the tasks that a process spawns through madsim-tokio.
//!
//! madsim has no hook for polls, but it enters a `tracing` span around each. So every simulation has this subscriber,
//! which takes those spans, and passes everything else on to the run's log or the user's own subscriber.
//!
//! `tracing` evaluates a line's arguments only if it is enabled, and they may allocate or have other effects. So the
//! subscriber can enable all of a node's lines, and drop the unwanted ones later.

use std::{
    cell::{Cell, RefCell},
    collections::BTreeMap,
    rc::Rc,
};

use tracing::{
    Dispatch, Event, Metadata, Subscriber, dispatcher,
    level_filters::LevelFilter,
    span::{Attributes, Id, Record},
    subscriber::{DefaultGuard, Interest},
};
use tracing_core::span::Current;
use tracing_log::{LogTracer, NormalizeEvent as _};

use super::{TaskId, outside_process};
use crate::{entropy, process::ProcessId, sim_env::SPAN_TARGET};

/// The target of madsim's spans for nodes and tasks. Its events speak of nodes that mean nothing to users.
const EXECUTOR: &str = "madsim::sim::task";

/// The target of the spans of `madsim::fs`.
const FILES: &str = "madsim::sim::fs";

/// The highest 16 bits in the id of a task's span. The others hold its process and its incarnation.
const TASK_MARK: u64 = 0xffff;

/// The id of all spans that are enabled only to evaluate their fields.
const UNWANTED: u64 = 0xfffe << 48;

thread_local! {
    static SPAWNS_OWN_TASK: Cell<bool> = const { Cell::new(false) };
    static WATCHERS: RefCell<BTreeMap<ProcessId, Watcher>> = const { RefCell::new(BTreeMap::new()) };
}

type Watcher = Rc<dyn Fn(&Event<'_>)>;

/// Passes all further events of a process to `watcher`, instead of to an earlier one.
pub(crate) fn watch_events(process: ProcessId, watcher: Watcher) {
    WATCHERS.with_borrow_mut(|watchers| watchers.insert(process, watcher));
}

/// Subscribes on this thread until the guard is dropped. Without a `log`, the current subscriber gets the log lines.
pub(crate) fn subscribe(log: Option<Dispatch>, evaluates_all: bool) -> DefaultGuard {
    if evaluates_all || log.is_some() {
        // This fails if the program has its own logger for the `log` crate, which then keeps those lines.
        let _ = LogTracer::init();
    }
    let log = log.unwrap_or_else(|| dispatcher::get_default(Dispatch::clone));
    dispatcher::set_default(&Dispatch::new(TaskSpans { log, evaluates_all }))
}

/// Calls `spawn`, whose task needs no span, because it never runs.
pub(crate) fn without_span<T>(spawn: impl FnOnce() -> T) -> T {
    let before = SPAWNS_OWN_TASK.replace(true);
    let spawned = spawn();
    SPAWNS_OWN_TASK.set(before);
    spawned
}

struct TaskSpans {
    log: Dispatch,
    evaluates_all: bool,
}

fn task_of(span: &Id) -> Option<TaskId> {
    let bits = span.into_u64();
    (bits >> 48 == TASK_MARK).then(|| TaskId {
        process: ProcessId::from_index(usize::from((bits >> 32) as u16)),
        incarnation: bits as u32,
        name: "",
    })
}

fn is_of_log(span: &Id) -> bool {
    span.into_u64() < UNWANTED
}

impl TaskSpans {
    /// Whether a line is enabled even if the log does not want it. The simulator's own lines have no effects.
    fn evaluates(&self, metadata: &Metadata<'_>) -> bool {
        self.evaluates_all && metadata.target() != SPAN_TARGET && !metadata.target().starts_with("madsim::")
    }

    fn forward(&self, span: &Id, call: impl FnOnce(&Dispatch)) {
        if is_of_log(span) {
            outside_process(|| call(&self.log));
        }
    }
}

impl Subscriber for TaskSpans {
    fn register_callsite(&self, metadata: &'static Metadata<'static>) -> Interest {
        match metadata.target() {
            EXECUTOR | FILES if metadata.is_span() => Interest::sometimes(),
            EXECUTOR => Interest::never(),
            _ => {
                let interest = outside_process(|| self.log.register_callsite(metadata));
                if self.evaluates(metadata) { Interest::always() } else { interest }
            }
        }
    }

    fn max_level_hint(&self) -> Option<LevelFilter> {
        // The log is registered too, and adds its own level.
        Some(if self.evaluates_all { LevelFilter::TRACE } else { LevelFilter::INFO })
    }

    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        match metadata.target() {
            EXECUTOR => metadata.name() == "task" && !SPAWNS_OWN_TASK.get() && super::polled().is_some(),
            FILES => {
                entropy::refuse_madsim_fs();
                false
            }
            _ => self.evaluates(metadata) || outside_process(|| self.log.enabled(metadata)),
        }
    }

    fn new_span(&self, span: &Attributes<'_>) -> Id {
        match super::polled().filter(|_| span.metadata().target() == EXECUTOR) {
            Some(TaskId { process, incarnation, .. }) => {
                Id::from_u64(TASK_MARK << 48 | u64::from(process.number()) << 32 | u64::from(incarnation))
            }
            None => outside_process(|| match self.evaluates(span.metadata()) && !self.log.enabled(span.metadata()) {
                true => Id::from_u64(UNWANTED),
                false => self.log.new_span(span),
            }),
        }
    }

    fn enter(&self, span: &Id) {
        match task_of(span) {
            Some(task) => super::enter(task),
            None => self.forward(span, |log| log.enter(span)),
        }
    }

    fn exit(&self, span: &Id) {
        match task_of(span) {
            Some(_) => super::leave(),
            None => self.forward(span, |log| log.exit(span)),
        }
    }

    fn event(&self, event: &Event<'_>) {
        let process = super::polled().filter(|_| super::is_in_process()).map(|task| task.process);
        outside_process(|| {
            if !self.evaluates_all || self.log.enabled(event.normalized_metadata().as_ref().unwrap_or(event.metadata()))
            {
                self.log.event(event);
            }
            if let Some(watcher) = WATCHERS.with_borrow(|watchers| watchers.get(&process?).cloned()) {
                watcher(event);
            }
        });
    }

    fn record(&self, span: &Id, values: &Record<'_>) {
        self.forward(span, |log| log.record(span, values));
    }

    fn record_follows_from(&self, span: &Id, follows: &Id) {
        if is_of_log(follows) {
            self.forward(span, |log| log.record_follows_from(span, follows));
        }
    }

    fn clone_span(&self, span: &Id) -> Id {
        if is_of_log(span) { outside_process(|| self.log.clone_span(span)) } else { span.clone() }
    }

    fn try_close(&self, span: Id) -> bool {
        is_of_log(&span) && outside_process(|| self.log.try_close(span))
    }

    fn current_span(&self) -> Current {
        outside_process(|| self.log.current_span())
    }
}
