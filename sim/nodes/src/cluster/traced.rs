//! Reports the `tracing` events of a process as its facts.

use std::{cell::RefCell, rc::Rc};

use cluster::traced::{self, Line, RuledOut};
use env::{Env, event::Facts};

use super::{obligations::Subject, system::Declared};
use crate::{
    Handle,
    run::Run,
    task::{outside_process, spans},
};

/// Watches the events of an incarnation that is starting.
pub(super) fn watch<F: Facts>(run: &Run<Declared<F>>, handle: &Handle, env: &Env<F>) {
    outside_process(|| {
        let (env, kinds, recorder) = (env.clone(), F::kinds(), run.recorder.clone());
        let ruled_out = RefCell::new(RuledOut::default());
        let report = move |event: &tracing::Event<'_>| {
            if !ruled_out.borrow().may_be_fact(event.metadata(), &kinds) {
                return;
            }
            let line = Line::of(event);
            ruled_out.borrow_mut().note(event.metadata(), &line, &kinds);
            if let Some(kind) = kinds.iter().find(|kind| kind.name == line.message) {
                env.emit(traced::to_fact::<F>(kind, line.fields).unwrap_or_else(|mistake| panic!("{mistake}")));
                return;
            }
            for kind in kinds.iter().filter(|kind| line.resembles(kind)) {
                recorder.note(Subject::Fact.required(kind.name));
            }
        };
        spans::watch_events(handle.id(), Rc::new(report));
    });
}
