//! Runs the closures that state a cluster's properties.

use std::{sync::Arc, time::Duration};

use env::event::Facts;
use harness::{
    Body,
    check::{Check, Judged, Violation},
    event::{Header, SimulatorEvent},
};

use super::system::{Declared, installed};
use crate::panics;

/// The result of a property for one event: `None` if the event does not concern it, or else [`check!`](super::check).
pub type Checked = Option<Result<(), String>>;

/// Tests a condition in the closure of an invariant. The remaining arguments describe a violation, as for `format!`.
#[doc(hidden)]
#[macro_export]
macro_rules! __check {
    ($condition:expr $(,)?) => {
        $crate::__check!($condition, "`{}` is false", stringify!($condition))
    };
    ($condition:expr, $($message:tt)+) => {
        ::core::option::Option::Some(if $condition { Ok(()) } else { Err(format!($($message)+)) })
    };
}

/// An event, as an invariant sees it.
#[derive(Debug)]
#[non_exhaustive]
pub struct Event<'a, F> {
    /// The process that the event is about.
    pub node: &'static str,
    /// For a fact, the number of times that the process has started.
    pub incarnation: u32,
    /// The true time since the run began.
    pub time: Duration,
    /// The fact, if the process reported one.
    pub fact: Option<&'a F>,
    /// The simulator's event otherwise, such as a start, an exit or a file operation.
    pub simulator: Option<&'a SimulatorEvent>,
    /// The nodes of this run, without those that are lost for good.
    pub nodes: &'a [&'static str],
}

type Closure<F> = Box<dyn FnMut(Event<'_, F>) -> Checked + Send>;

/// A named closure, with the constructor of its state.
pub(super) struct Property<F> {
    pub(super) name: &'static str,
    create: Box<dyn Fn() -> Closure<F> + Send + Sync>,
}

impl<F: Facts> Property<F> {
    pub(super) fn new<T: Send + 'static>(
        name: &'static str,
        state: impl Fn() -> T + Send + Sync + 'static,
        check: impl Fn(&mut T, Event<'_, F>) -> Checked + Send + Sync + 'static,
    ) -> Self {
        let check = Arc::new(check);
        let create = move || -> Closure<F> {
            let (mut state, check) = (state(), check.clone());
            Box::new(move |event| check(&mut state, event))
        };
        Self { name, create: Box::new(create) }
    }
}

/// The closure of a property in one run.
pub(super) struct Running<F> {
    closure: Closure<F>,
    /// The names of all processes, by number.
    names: Vec<&'static str>,
    nodes: Vec<&'static str>,
}

impl<F: Facts> Running<F> {
    pub(super) fn new(property: &Property<F>, header: &Header) -> Self {
        let installed = installed::<F>();
        let names: Vec<_> = header.nodes.iter().map(|name| installed.static_name(name)).collect();
        let nodes = names.iter().copied().filter(|name| installed.is_node(name)).collect();
        Self { closure: (property.create)(), names, nodes }
    }

    /// A failed assertion in the closure is a violation, and not a panic of the process that reported the event.
    pub(super) fn on(&mut self, event: &harness::Event<Declared<F>>) -> Checked {
        let node = *self.names.get(usize::from(event.node))?;
        let (fact, simulator) = match &event.body {
            Body::Node(fact) => (Some(fact), None),
            Body::Simulator(simulator) => (None, Some(simulator)),
            Body::Client(_) => return None,
        };
        if matches!(simulator, Some(SimulatorEvent::FaultInjected { kind }) if kind.as_str() == "lose") {
            self.nodes.retain(|other| *other != node);
        }
        let (incarnation, time) = (event.incarnation, Duration::from_nanos(event.time_ns));
        let event = Event { node, incarnation, time, fact, simulator, nodes: &self.nodes };
        panics::catch(|| (self.closure)(event))
            .unwrap_or_else(|panic| Some(Err(format!("panicked at {}: {}", panic.location, panic.message))))
    }
}

/// The checker of the invariant at one position.
pub(super) struct Invariant<F> {
    position: usize,
    running: Option<Running<F>>,
    reached: u64,
}

impl<F: Facts> Invariant<F> {
    pub(super) fn make(position: usize) -> Box<dyn Check<Declared<F>>> {
        Box::new(Self { position, running: None, reached: 0 })
    }
}

impl<F: Facts> Check<Declared<F>> for Invariant<F> {
    fn begin(&mut self, header: &Header) {
        self.running = Some(Running::new(&installed::<F>().cluster.invariants[self.position], header));
    }

    fn on(&mut self, event: &harness::Event<Declared<F>>, (): &()) -> Judged {
        let Some(result) = self.running.as_mut().and_then(|running| running.on(event)) else { return Ok(()) };
        self.reached += 1;
        result.map_err(|detail| Violation::new("violated", detail))
    }

    fn reached(&self) -> u64 {
        self.reached
    }
}
