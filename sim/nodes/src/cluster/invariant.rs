//! Runs the closures that state a cluster's properties.

use std::time::Duration;

use cluster::{
    Checked, Event,
    property::{Closure, Property},
};
use env::event::Facts;
use harness::{
    Body,
    check::{Check, Judged, Violation},
    event::{Header, SimulatorEvent},
};

use super::system::{Declared, installed};
use crate::panics;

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
        let event = Event::new((node, incarnation, time), (fact, simulator), &self.nodes);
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
