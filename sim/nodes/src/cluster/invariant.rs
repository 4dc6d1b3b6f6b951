//! Runs the closures that state a cluster's properties.

use std::{cell::Cell, time::Duration};

use cluster::{
    Checked, Event,
    property::{Closure, Property},
};
use env::event::Facts;
use harness::{
    Body,
    check::{Check, CheckSpec, Judged, Violation},
    event::{Header, SimulatorEvent},
    system::Context,
};

use super::system::{Declared, installed};
use crate::panics;

/// The closure of a property in one run.
pub(super) struct Running<F> {
    closure: Closure<F>,
    /// The names of all processes, by number.
    names: Vec<&'static str>,
    /// The nodes have the numbers below this.
    node_count: usize,
    nodes: Vec<&'static str>,
}

impl<F: Facts> Running<F> {
    pub(super) fn new(property: &Property<F>, header: &Header) -> Self {
        let installed = installed::<F>();
        let names: Vec<_> = header.nodes.iter().map(|name| installed.static_name(name)).collect();
        let nodes: Vec<_> = names.iter().copied().filter(|name| installed.is_node(name)).collect();
        Self { closure: (property.create)(), names, node_count: nodes.len(), nodes }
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

/// The number of clients' facts that each invariant has checked.
pub(super) struct ClientFacts(Vec<Cell<u64>>);

impl ClientFacts {
    pub(super) fn counts(&self) -> Vec<u64> {
        self.0.iter().map(Cell::get).collect()
    }
}

impl<F: Facts> Context<Declared<F>> for ClientFacts {
    fn new(_: &Header, _: &[&'static CheckSpec<Declared<F>>]) -> Self {
        Self(vec![Cell::new(0); installed::<F>().cluster.invariants.len()])
    }

    fn on(&mut self, _: &harness::Event<Declared<F>>) {}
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

    fn on(&mut self, event: &harness::Event<Declared<F>>, checked: &ClientFacts) -> Judged {
        let Some(running) = &mut self.running else { return Ok(()) };
        let Some(result) = running.on(event) else { return Ok(()) };
        self.reached += 1;
        if matches!(event.body, Body::Node(_)) && usize::from(event.node) >= running.node_count {
            checked.0[self.position].update(|count| count + 1);
        }
        result.map_err(|detail| Violation::new("violated", detail))
    }

    fn reached(&self) -> u64 {
        self.reached
    }
}
