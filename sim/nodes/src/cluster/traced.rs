//! Reports the `tracing` events of a process as its facts.

use std::rc::Rc;

use cluster::traced::{self, Line};
use env::{Env, event::Facts};

use crate::{
    Handle,
    task::{outside_process, spans},
};

/// Watches the events of an incarnation that is starting.
pub(super) fn watch<F: Facts>(handle: &Handle, env: &Env<F>) {
    outside_process(|| {
        let (env, kinds) = (env.clone(), F::kinds());
        let report = move |event: &tracing::Event<'_>| {
            if !traced::may_be_fact(event.metadata(), &kinds) {
                return;
            }
            let Line { message, fields } = Line::of(event);
            if let Some(kind) = kinds.iter().find(|kind| kind.name == message) {
                env.emit(traced::to_fact::<F>(kind, fields).unwrap_or_else(|mistake| panic!("{mistake}")));
            }
        };
        spans::watch_events(handle.id(), Rc::new(report));
    });
}
